//! `fogfun.mqtt.v1/ingress`: which records come in over MQTT, and to which functions they go.

use fogfun_core::limits::{INGRESS_TOPICS_MAX, MESSAGE_IDS_REMEMBERED_MAX};
use fogfun_mqtt::config::IngressTopics;
use fogfun_mqtt::config::{
    IdScope, IdSource, MessageIdSource, PayloadFormat, Protocol, RetainedPolicy, Role, SessionConfig,
    Subscription, TopicPattern,
};
use fogfun_mqtt::routes;
use smol_str::SmolStr;

use super::{id_template, mqtt};
use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::keys;
use crate::settings::DeclaredSettings;
use crate::yaml::{Value, Yaml};

pub(super) fn read(spec: &Yaml, errors: &mut ErrorCollector) -> Option<DeclaredSettings<SessionConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.mqtt.v1/ingress`", errors)?;
    let topics_node =
        fields.required("topics", "[{topic: \"fridge/{id}\", format: number, targets: [example/fridge]}]");
    let method_keys = fields.optional("methodKeys");
    let role = Role::Ingress { subscriptions: IngressTopics::default() };
    let session = mqtt::session(&mut fields, role, errors);
    fields.finish(errors);
    let protocol = session.as_ref().map_or(Protocol::V5, |(config, _)| config.broker.protocol);
    let mut subscriptions = Vec::new();
    let mut places = Vec::new();
    for node in topics_node.and_then(|node| topic_nodes(node, errors)).unwrap_or_default() {
        if let Some(Topic { subscription, place }) = Topic::read(node, protocol, errors) {
            subscriptions.push(subscription);
            places.push(place);
        }
    }
    if let Some(node) = method_keys {
        add_taken_keys(node, &mut subscriptions, errors);
    }
    check_repeats(&subscriptions, &places, errors);
    if protocol == Protocol::V311 {
        check_overlaps(&subscriptions, &places, errors);
    }
    let (mut config, files) = session?;
    config.role = Role::Ingress { subscriptions: subscriptions.into() };
    Some(DeclaredSettings::new(config, spec, files))
}

/// Reads `methodKeys`, in which the wiring of objects lists the keys that each method with a message id
/// takes.
fn add_taken_keys(node: &Yaml, subscriptions: &mut [Subscription], errors: &mut ErrorCollector) {
    for method in node.entries() {
        let items = fields::items(&method.value, errors).unwrap_or_default();
        let keys: Vec<_> = items.iter().filter_map(|key| key.text()).map(str::to_owned).collect();
        for entry in subscriptions.iter_mut() {
            if let ([target], Some(name), Some(id)) =
                (&entry.targets[..], &entry.method, &mut entry.message_id)
                && method.key == format!("{target}/{name}")
            {
                id.taken_keys = Some(keys.clone());
            }
        }
    }
}

fn topic_nodes<'n>(node: &'n Yaml, errors: &mut ErrorCollector) -> Option<&'n [Yaml]> {
    let nodes = fields::items(node, errors)?;
    if nodes.is_empty() {
        errors.add(node.place, "an ingress needs at least one topic", None);
    }
    if nodes.len() > INGRESS_TOPICS_MAX {
        let message = format!(
            "an ingress may have at most {INGRESS_TOPICS_MAX} topics, but this one has {}",
            nodes.len()
        );
        return errors.reject(node.place, message, "use wildcards, or several ingresses".to_owned());
    }
    Some(nodes)
}

fn check_repeats(topics: &[Subscription], places: &[Span], errors: &mut ErrorCollector) {
    let names: Vec<String> = topics.iter().map(Subscription::route_name).collect();
    for (index, name) in names.iter().enumerate() {
        if let Some(first) = names[..index].iter().position(|earlier| earlier == name) {
            let message = format!("`{}` appears twice with the same targets", topics[index].pattern.text);
            errors.add(places[index], message, format!("the first is in {}", errors.line(places[first])));
        }
    }
}

/// Rejects subscriptions that overlap. A broker may deliver a record once per matching filter, and MQTT 3.1.1
/// cannot tell the copies apart.
fn check_overlaps(topics: &[Subscription], places: &[Span], errors: &mut ErrorCollector) {
    let mut filters = routes::filters(topics);
    filters.retain(|filter| !filter.pattern.is_shared());
    for (position, filter) in filters.iter().enumerate() {
        for earlier in filters[..position].iter().filter(|earlier| earlier.pattern.overlaps(filter.pattern)) {
            let line = errors.line(places[earlier.index]);
            let message = format!("`{}` overlaps `{}` in {line}", filter.pattern.text, earlier.pattern.text);
            let help = "under MQTT 3.1.1 a record that matches both may count twice; use `protocol: 5`, or \
                add a topic filter that covers both";
            errors.add(places[filter.index], message, help.to_owned());
        }
    }
}

struct Topic {
    subscription: Subscription,
    place: Span,
}

impl Topic {
    fn read(node: &Yaml, protocol: Protocol, errors: &mut ErrorCollector) -> Option<Self> {
        let mut fields = MappingReader::new(node, "a topic", errors)?;
        let topic_node = fields.required("topic", "fridge/{id}/temperature");
        let pattern = topic_node.and_then(|node| pattern(node, errors));
        let qos = mqtt::qos(&mut fields, errors);
        let retained_words = [("taken", RetainedPolicy::Taken), ("ignored", RetainedPolicy::Ignored)];
        let retained = fields.one_of("retained", &retained_words, errors);
        let format =
            fields.optional("format").map_or(Some(PayloadFormat::Raw), |node| keys::format(node, errors));
        let value_type = keys::value_type(&mut fields, format, errors);
        let targets = keys::targets(fields.optional("targets"), errors);
        let method = fields.optional("method").and_then(|node| fields::text(node, errors)).map(SmolStr::from);
        let context = IdSourceContext { pattern: pattern.as_ref(), format, protocol };
        let id = id(&mut fields, &context, !targets.is_empty(), errors);
        let message_id = fields.optional("messageId").and_then(|node| message_id(node, &context, errors));
        fields.finish(errors);
        Some(Self {
            place: topic_node?.place,
            subscription: Subscription {
                pattern: pattern?,
                qos,
                retained: retained.unwrap_or(RetainedPolicy::Taken),
                format: format.unwrap_or(PayloadFormat::Raw),
                value_type,
                targets,
                method,
                id,
                message_id,
            },
        })
    }
}

/// The topic's settings against which the source of an id (a capture, JSON pointer or property) is validated.
/// A field is `None` if it already has an error.
struct IdSourceContext<'a> {
    pattern: Option<&'a TopicPattern>,
    format: Option<PayloadFormat>,
    protocol: Protocol,
}

fn pattern(node: &Yaml, errors: &mut ErrorCollector) -> Option<TopicPattern> {
    let text = fields::text(node, errors)?;
    TopicPattern::parse(text)
        .map_err(|error| errors.add(node.place, format!("`{text}` is not a valid topic: {error}"), None))
        .ok()
}

fn id(
    fields: &mut MappingReader<'_>,
    context: &IdSourceContext<'_>,
    needed: bool,
    errors: &mut ErrorCollector,
) -> IdSource {
    if let Some(node) = fields.optional("id") {
        if node.text().is_some() {
            let read = |pattern| id_template::read(node, pattern, context.format, errors);
            return context.pattern.and_then(read).map_or(IdSource::None, IdSource::Template);
        }
        let written = SourceKey { what: "`id`", beside: &[] };
        let Some((source, fields)) = source(node, &written, context, errors) else {
            return IdSource::None;
        };
        fields.finish(errors);
        return source;
    }

    let Some(pattern) = context.pattern else {
        return IdSource::None;
    };
    let mut names = pattern.capture_names();
    match (names.next(), names.next()) {
        (Some(only), None) => IdSource::Capture(only.to_owned()),
        (first, _) if needed => {
            let message = match first {
                None => "`id` is required for the targets, because the topic has no capture",
                Some(_) => "`id` is required for the targets, because the topic has several captures",
            };
            let help =
                "for example `id: {capture: name}`, `id: {jsonPointer: /name}` or `id: {property: name}`";
            let all: Vec<String> = pattern.capture_names().map(|name| format!("{{{name}}}")).collect();
            let help = match first {
                Some(_) => format!("to join all captures, write `id: \"{}\"`, or {help}", all.join("/")),
                None => {
                    "for example a fixed `id: hall`, `id: {jsonPointer: /name}` or `id: {property: name}`"
                        .to_owned()
                }
            };
            errors.add(fields.place(), message, help);
            IdSource::None
        }
        _ => IdSource::None,
    }
}

fn message_id(
    node: &Yaml,
    context: &IdSourceContext<'_>,
    errors: &mut ErrorCollector,
) -> Option<MessageIdSource> {
    if let Some(text) = node.text() {
        let message = format!("expected a mapping, found `{text}`");
        return errors.reject(node.place, message, format!("did you mean `{{property: {text}}}`?"));
    }
    let written = SourceKey { what: "`messageId`", beside: &["scope", "remembered"] };
    let (source, mut fields) = source(node, &written, context, errors)?;
    if let IdSource::Capture(_) = source {
        let help = "use `jsonPointer` or `property`; a capture can be the `scope`".to_owned();
        errors.add(
            node.place,
            "a capture cannot be a message id: it is the same for every message of a topic",
            help,
        );
    }
    let scope = fields.optional("scope").map_or(Some(IdScope::Topic), |node| scope(node, context, errors));
    let count = |node| fields::number(node, 1, MESSAGE_IDS_REMEMBERED_MAX, errors);
    let remembered = fields.optional("remembered").map_or(Some(MESSAGE_IDS_REMEMBERED), count);
    fields.finish(errors);
    Some(MessageIdSource { source, scope: scope?, remembered: remembered?, taken_keys: None })
}

fn scope(node: &Yaml, context: &IdSourceContext<'_>, errors: &mut ErrorCollector) -> Option<IdScope> {
    if let Value::Mapping(_) = node.value {
        let mut fields = MappingReader::new(node, "`scope`", errors)?;
        let capture = fields.required("capture", "id").and_then(|node| capture(node, context, errors));
        fields.finish(errors);
        return capture.map(IdScope::Capture);
    }
    match &node.value {
        Value::Text(text) if text == "topic" => Some(IdScope::Topic),
        Value::Text(text) if text == "ingress" => Some(IdScope::Ingress),
        Value::Text(text) if text == "method" => Some(IdScope::Method),
        other => fields::expected(node.place, "`topic`, `ingress` or `{capture: name}`", other, errors),
    }
}

/// Describes a YAML key that says where in a record an id is found, for error messages.
struct SourceKey {
    what: &'static str,
    /// The other keys allowed in the mapping.
    beside: &'static [&'static str],
}

/// Reads one of `capture`, `jsonPointer` and `property`. The caller reads the mapping's remaining keys.
fn source<'n>(
    node: &'n Yaml,
    written: &SourceKey,
    context: &IdSourceContext<'_>,
    errors: &mut ErrorCollector,
) -> Option<(IdSource, MappingReader<'n>)> {
    let mut fields = MappingReader::new(node, written.what, errors)?;
    let given: Vec<(&'static str, &Yaml)> = ["capture", "jsonPointer", "property"]
        .into_iter()
        .filter_map(|key| Some((key, fields.optional(key)?)))
        .collect();
    let source = match given.as_slice() {
        [("capture", value)] => capture(value, context, errors).map(IdSource::Capture),
        [("jsonPointer", value)] => json_pointer(value, context, errors).map(IdSource::JsonPointer),
        [(_, value)] => property(value, context, errors).map(IdSource::Property),
        _ => {
            fields.skip(written.beside);
            // A misspelt key gets only the "unknown key" error.
            if !given.is_empty() || !fields.has_others() {
                let message =
                    format!("{} needs exactly one of `capture`, `jsonPointer` and `property`", written.what);
                errors.add(fields.place(), message, None);
            }
            None
        }
    };
    if source.is_none() {
        fields.skip(written.beside);
        fields.finish(errors);
        return None;
    }
    Some((source?, fields))
}

fn capture(node: &Yaml, context: &IdSourceContext<'_>, errors: &mut ErrorCollector) -> Option<String> {
    id_template::capture(node, fields::text(node, errors)?, context.pattern?, errors)
}

fn json_pointer(node: &Yaml, context: &IdSourceContext<'_>, errors: &mut ErrorCollector) -> Option<String> {
    let Some(pointer) = node.text() else {
        return fields::expected(node.place, "a JSON pointer", &node.value, errors);
    };
    id_template::json_pointer(node, pointer, context.format, errors)
}

fn property(node: &Yaml, context: &IdSourceContext<'_>, errors: &mut ErrorCollector) -> Option<String> {
    let name = fields::text(node, errors)?;
    if context.protocol == Protocol::V311 {
        return errors.reject(
            node.place,
            "MQTT 3.1.1 has no user properties",
            "use `protocol: 5`".to_owned(),
        );
    }
    Some(name.to_owned())
}

/// How many message ids are remembered by default to detect duplicates: somewhat more than the 20 records
/// that a broker usually has in flight. Each id adds 8 bytes to the list that is written to disk for every
/// record.
const MESSAGE_IDS_REMEMBERED: u16 = 32;
