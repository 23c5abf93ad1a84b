//! Parses the module documents `io.statefun.kafka.v1/ingress` and `…/egress`, as StateFun's users write them.
//!
//! StateFun ignores keys that it does not know, so modules in the field have some. Here they are warnings.

use std::sync::Arc;

use fogfun_core::connector::format::{PayloadFormat, PayloadReader, RECORD_TYPENAME};
use fogfun_core::connector::{ConnectorConfig, LeftoverKeys, SessionCleanupPlan};
use fogfun_core::limits::KAFKA_TOPICS_MAX;
use fogfun_core::state::key::{ConnectorKind, Key};
use fogfun_document::error::ErrorCollector;
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::keys;
use fogfun_document::protocol::ConnectorProtocol;
use fogfun_document::settings::DeclaredSettings;
use fogfun_document::yaml::{Value, Yaml};
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use smol_str::SmolStr;

use crate::config::{
    EARLIEST, EgressConfig, IngressConfig, KafkaConfig, LATEST, Role, StartPosition, TopicConfig, check_topic,
};
use crate::offsets;

pub mod cluster;
pub mod properties;
mod stored_ids;

use properties::UnreadProperties;

pub const INGRESS: &str = "io.statefun.kafka.v1/ingress";
pub const EGRESS: &str = "io.statefun.kafka.v1/egress";

pub struct KafkaProtocol;

impl ConnectorProtocol for KafkaProtocol {
    fn kinds(&self) -> &[&'static str] {
        &[INGRESS, EGRESS]
    }

    fn read(
        &self,
        kind: &str,
        spec: &Yaml,
        errors: &mut ErrorCollector,
    ) -> Option<DeclaredSettings<dyn ConnectorConfig>> {
        let read = if kind == INGRESS { read_ingress } else { read_egress };
        read(spec, errors).map(DeclaredSettings::erase)
    }

    fn adjust(&self, documents: &mut [Yaml], errors: &mut ErrorCollector) {
        separate_ids(documents, errors);
    }

    fn check(&self, module: &[DeclaredSettings<dyn ConnectorConfig>], errors: &mut ErrorCollector) {
        stored_ids::check(module, errors);
    }

    fn refusals(&self, module: &[Arc<dyn ConnectorConfig>], stored: &[(String, u64)]) -> Vec<String> {
        offsets::refusals(module, stored)
    }

    fn owns(&self, key: &Key<'_>) -> bool {
        key.writer() == Some(ConnectorKind::Kafka)
    }

    fn retire(&self, leftover: LeftoverKeys<'_>) -> SessionCleanupPlan {
        offsets::retire(leftover)
    }
}

fn read_ingress(spec: &Yaml, errors: &mut ErrorCollector) -> Option<DeclaredSettings<KafkaConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `io.statefun.kafka.v1/ingress`", errors)?;
    let mut properties = UnreadProperties::read(fields.optional("properties"), errors);
    let group = fields.optional("consumerGroupId").or(properties.take("group.id"));
    let group = group.and_then(|node| cluster::name(node, errors));
    let reset = fields.optional("autoOffsetResetPosition").or(properties.take("auto.offset.reset"));
    let reset = reset.and_then(|node| word(node, &[("earliest", EARLIEST), ("latest", LATEST)], errors));
    let isolations = [("read_committed", true), ("read_uncommitted", false)];
    let isolation = properties.take("isolation.level").and_then(|node| word(node, &isolations, errors));
    let start = fields.optional("startupPosition").and_then(|node| start(node, group.is_some(), errors));
    let topics =
        fields.required("topics", "[{topic: names, valueType: example/name, targets: [example/greeter]}]");
    let ingress = IngressConfig {
        topics: topics.map(|node| self::topics(node, errors)).unwrap_or_default(),
        group,
        start: start.unwrap_or(StartPosition::Time(LATEST)),
        stored_as: fields.optional("storedAs").and_then(|node| fields::type_name(node, errors)),
        reset: reset.unwrap_or(LATEST),
        skips_after_gap: reset == Some(LATEST),
        is_read_committed: isolation.unwrap_or(true),
        partition_bytes_max: properties.size("max.partition.fetch.bytes", errors).unwrap_or(usize::MAX),
    };
    finish(spec, fields, properties, Role::Ingress(ingress), errors)
}

fn read_egress(spec: &Yaml, errors: &mut ErrorCollector) -> Option<DeclaredSettings<KafkaConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `io.statefun.kafka.v1/egress`", errors)?;
    let mut properties = UnreadProperties::read(fields.optional("properties"), errors);
    // Delivery is exactly once whichever semantic is set, and uses no transaction that could time out.
    if let Some(node) = fields.optional("deliverySemantic")
        && let Some(mut semantic) = MappingReader::new(node, "`deliverySemantic`", errors)
    {
        let types = [("exactly-once", ()), ("at-least-once", ()), ("none", ())];
        semantic.optional("type").and_then(|node| word(node, &types, errors));
        semantic.skip(&["transactionTimeout", "transactionTimeoutMillis"]);
        semantic.finish_leniently(hint, errors);
    }
    let bytes_max = properties.size("max.request.size", errors).unwrap_or(usize::MAX);
    let egress = EgressConfig {
        topic: fields.optional("topic").and_then(|node| topic_name(node, errors)),
        format: fields
            .optional("format")
            .and_then(|node| keys::format(node, errors))
            .unwrap_or(PayloadFormat::Raw),
        batch_bytes_max: bytes_max.min(BATCH_BYTES_MAX),
    };
    finish(spec, fields, properties, Role::Egress(egress), errors)
}

/// Parses the keys that ingress and egress have in common, and reports the keys and properties that were not
/// used.
fn finish<'n>(
    spec: &Yaml,
    mut fields: MappingReader<'n>,
    mut properties: UnreadProperties<'n>,
    role: Role,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSettings<KafkaConfig>> {
    let name = fields.required("id", "example/orders").and_then(|node| fields::type_name(node, errors));
    let mut files = Vec::new();
    let cluster = cluster::read(&mut fields, &mut properties, &mut files, errors);
    fields.finish_leniently(hint, errors);
    properties.finish(errors);
    Some(DeclaredSettings::new(KafkaConfig { name: name?, cluster, role }, spec, files))
}

/// Renames each Kafka ingress that has the id of an egress. StateFun allows that; stored keys do not.
fn separate_ids(documents: &mut [Yaml], errors: &mut ErrorCollector) {
    let id_of = |document: &Yaml, kind: &str| {
        let id = document.find("spec")?.find("id")?.text()?;
        (document.find("kind")?.text()? == kind).then(|| id.to_owned())
    };
    let egresses: Vec<String> = documents.iter().filter_map(|document| id_of(document, EGRESS)).collect();
    for document in documents {
        if let Some(id) = id_of(document, INGRESS).filter(|id| egresses.contains(id))
            && let Some(node) = document.find_mut("spec").and_then(|spec| spec.find_mut("id"))
        {
            let message = format!("an egress has the id `{id}` too, so this ingress is called `{id}-in`");
            errors.warn(
                node.place,
                message,
                format!("write `id: {id}-in`: its offsets are stored under that name"),
            );
            node.value = Value::Text(format!("{id}-in"));
        }
    }
}

fn topics(node: &Yaml, errors: &mut ErrorCollector) -> Vec<TopicConfig> {
    let Some(nodes) = fields::items(node, errors) else {
        return Vec::new();
    };
    let mut topics = Vec::<TopicConfig>::new();
    if !(1..=KAFKA_TOPICS_MAX).contains(&nodes.len()) {
        errors.add(node.place, format!("an ingress needs 1 to {KAFKA_TOPICS_MAX} topics"), None);
    }
    for node in nodes.iter().take(KAFKA_TOPICS_MAX) {
        let Some(topic) = topic(node, errors) else { continue };
        if topics.iter().any(|earlier| earlier.name == topic.name) {
            let message = format!(
                "the topic `{}` appears again; as in StateFun, only the last entry counts",
                topic.name
            );
            errors.warn(node.begin(), message, "list all `targets` in one entry".to_owned());
        }
        topics.push(topic);
    }
    topics
}

fn topic(node: &Yaml, errors: &mut ErrorCollector) -> Option<TopicConfig> {
    let mut fields = MappingReader::new(node, "a topic", errors)?;
    let name = fields.required("topic", "names").and_then(|node| topic_name(node, errors));

    let format =
        fields.optional("format").map_or(Some(PayloadFormat::Raw), |node| keys::format(node, errors));
    let value_type = keys::value_type(&mut fields, format, errors);
    if value_type.as_deref() == Some(RECORD_TYPENAME) {
        errors.add(fields.place(), format!("`{RECORD_TYPENAME}` describes MQTT records only"), None);
    }

    let targets = keys::targets(fields.optional("targets"), errors);
    let ignored = fields.optional("ignoreOffsetsOf").and_then(|node| fields::items(node, errors));
    let ignored = ignored.into_iter().flatten().filter_map(|node| fields::type_name(node, errors)).collect();
    let skip_to = fields.optional("skipTo").map(|node| skip_to(node, errors)).unwrap_or_default();
    let ignores_tombstones =
        fields.optional("ignoreTombstones").and_then(|node| fields::boolean(node, errors)).unwrap_or(false);

    // StateFun requires `targets`. If it is missing, an unknown key may be a misspelling of it. Report that
    // key as an error, because the error about missing targets would hide a warning.
    if targets.is_empty() {
        fields.finish(errors);
    } else {
        fields.finish_leniently(hint, errors);
    }

    Some(TopicConfig {
        name: name?,
        format: format?,
        reader: if errors.is_wiring(node.place) { PayloadReader::Method } else { PayloadReader::Function },
        value_type,
        targets,
        ignored,
        skip_to,
        ignores_tombstones,
    })
}

fn skip_to(node: &Yaml, errors: &mut ErrorCollector) -> Vec<(i32, i64)> {
    let mut offsets = Vec::new();
    for entry in properties::pairs(node, errors) {
        let partition = entry.key.strip_prefix("partition-").and_then(|number| number.parse::<u16>().ok());
        let Some(partition) = partition else {
            errors.add(entry.key_place, "expected a partition, like `partition-0`", None);
            continue;
        };
        if let Some(offset) = fields::number(&entry.value, 0, i64::MAX.cast_unsigned(), errors) {
            offsets.push((partition.into(), offset.cast_signed()));
        }
    }
    offsets
}

fn topic_name(node: &Yaml, errors: &mut ErrorCollector) -> Option<SmolStr> {
    let name = fields::text(node, errors)?;
    check_topic(name)
        .map_err(|error| errors.add(node.place, error.to_string(), None))
        .ok()
        .map(|()| name.into())
}

fn start(node: &Yaml, has_group: bool, errors: &mut ErrorCollector) -> Option<StartPosition> {
    if let Some(word @ ("earliest" | "latest" | "group-offsets")) = node.text() {
        let help = format!("write `startupPosition: {{type: {word}}}`");
        return errors.reject(node.place, "`startupPosition` must be a mapping", Some(help));
    }
    let mut fields = MappingReader::new(node, "`startupPosition`", errors)?;
    let types = ["earliest", "latest", "group-offsets", "specific-offsets", "date"].map(|name| (name, name));
    let start = match fields.required("type", "earliest").and_then(|node| word(node, &types, errors)) {
        Some("earliest") => Some(StartPosition::Time(EARLIEST)),
        Some("latest") => Some(StartPosition::Time(LATEST)),
        Some("group-offsets") if has_group => Some(StartPosition::Offsets(Vec::new())),
        Some("group-offsets") => {
            errors.reject(node.begin(), "`group-offsets` requires a `consumerGroupId`", None)
        }
        Some("specific-offsets") => fields
            .required("offsets", "[{names/0: 91}]")
            .map(|node| StartPosition::Offsets(offsets(node, errors))),
        Some(_) => fields.required("date", DATE).and_then(|node| {
            let time = unix_ms(fields::text(node, errors)?).map(StartPosition::Time);
            time.or_else(|| {
                fields::expected(node.place, &format!("a date like `{DATE}`"), &node.value, errors)
            })
        }),
        None => None,
    };
    fields.finish_leniently(hint, errors);
    start
}

fn offsets(node: &Yaml, errors: &mut ErrorCollector) -> Vec<(SmolStr, i32, i64)> {
    let mut offsets = Vec::new();
    for entry in properties::pairs(node, errors) {
        let place =
            entry.key.rsplit_once('/').and_then(|(topic, number)| Some((topic, number.parse().ok()?)));
        match (place, fields::number(&entry.value, 0, i64::MAX.cast_unsigned(), errors)) {
            (Some((topic, partition)), Some(offset)) => {
                offsets.push((topic.into(), partition, offset.cast_signed()))
            }
            (None, _) => {
                errors.add(entry.key_place, "expected a topic and a partition, like `names/0`", None)
            }
            _ => {}
        }
    }
    offsets
}

/// Parses `yyyy-MM-dd HH:mm:ss.SSS Z`. StateFun's manual writes two decimals, and `Z` for UTC.
fn unix_ms(text: &str) -> Option<i64> {
    let (local, zone) = text.rsplit_once(' ')?;
    let zone: i64 = match zone {
        "Z" => 0,
        _ if zone.len() == 5 => zone.parse::<i16>().ok()?.into(),
        _ => return None,
    };
    let (local, fraction) = local.split_once('.').unwrap_or((local, ""));
    let (year, rest) = local.split_once('-')?;
    let numbers: Vec<i8> =
        rest.split(['-', ' ', ':']).map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let [month, day, hour, minute, second] = numbers[..] else { return None };
    let local = DateTime::new(year.parse().ok()?, month, day, hour, minute, second, 0).ok()?;
    let seconds = TimeZone::UTC.to_timestamp(local).ok()?.as_second() - (zone / 100 * 60 + zone % 100) * 60;
    if fraction.len() > 3 {
        return None;
    }
    let millis = format!("{fraction:0<3}").parse::<u16>().ok()?;
    Some((seconds * 1000 + i64::from(millis)).max(0))
}

/// Reads one of `words` in either case, as Kafka and StateFun do.
fn word<T: Copy>(node: &Yaml, words: &[(&str, T)], errors: &mut ErrorCollector) -> Option<T> {
    let found =
        words.iter().find(|(word, _)| node.text().is_some_and(|text| text.eq_ignore_ascii_case(word)));
    if found.is_none() {
        fields::one_of(node, &words.iter().map(|(word, _)| (*word, ())).collect::<Vec<_>>(), errors);
    }
    found.map(|(_, meaning)| *meaning)
}

/// Says where a key belongs that is often written elsewhere.
fn hint(key: &str) -> Option<&'static str> {
    Some(match key {
        "transactionTimeout" | "transactionTimeoutMillis" => {
            "it belongs under `deliverySemantic` of an egress"
        }
        "deliverySemantic" => "it belongs directly under `spec` of an egress",
        "offsets" | "date" => "it belongs under `startupPosition`, with the `type` that uses it",
        "topic" | "valueType" | "targets" | "format" | "ignoreOffsetsOf" | "skipTo" | "ignoreTombstones" => {
            "it belongs in an entry of an ingress's `topics`"
        }
        "consumerGroupId" | "startupPosition" | "autoOffsetResetPosition" | "storedAs" => {
            "it belongs directly under `spec` of an ingress"
        }
        "topics" => {
            "it belongs directly under `spec` of an ingress. An egress takes the topic from each record"
        }
        "address" | "properties" => "it belongs directly under `spec`",
        "id" => {
            "it belongs only under `spec`, where it identifies the ingress or egress. The record's key is \
             the id of the target function"
        }
        _ if key.contains('.') => "a setting of Kafka's clients belongs under `properties`",
        _ => return None,
    })
}

const DATE: &str = "2026-02-01 04:15:00.000 +0000";
/// An egress's batches have at most this size: half of what a broker accepts by default.
const BATCH_BYTES_MAX: usize = 512 * 1024;
