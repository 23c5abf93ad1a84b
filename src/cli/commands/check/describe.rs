//! `check --describe`: what functions can address in a module, as JSON. Python's test harness reads it.

use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use fogfun_core::remote::config::{ServedTypes, UrlTemplate};
use fogfun_core::remote::extension::NamedZone;
use fogfun_core::remote::url::without_query;
use fogfun_core::state::key::Direction;
use fogfun_core::value::TypeName;
use fogfun_module::Specification;
use fogfun_mqtt::config::{IdPart, IdSource, PayloadFormat, RetainedPolicy, Role, Subscription};
use fogfun_schedule::SchedulesConfig;
use fogfun_schedule::rule::ScheduleRule;
use fogfun_schedule::zone::Zone;
use serde_json::{Value, json};

/// With a `span` of Unix milliseconds, each schedule lists its ticks within that span, excluding its start.
pub(crate) fn describe(module: &Specification, span: Option<&Range<u64>>) -> Value {
    let endpoints = module.endpoints.iter().map(|endpoint| {
        let functions = match &endpoint.functions {
            ServedTypes::Function(name) => name.to_string(),
            ServedTypes::Namespace(namespace) => format!("{namespace}/*"),
        };
        let server = match &endpoint.url {
            UrlTemplate::Text(url) => without_query(url).to_owned(),
            UrlTemplate::Program(program) => program.to_string(),
        };
        json!({"functions": functions, "server": server, "bodyBytesMax": endpoint.transport.payload_bytes_max})
    });

    let egresses = module.named(Direction::Out);
    let egresses: Vec<_> = egresses.iter().map(|(_, config)| config.name().as_str()).collect();

    let mut subscriptions = Vec::new();
    let mut publishers = Vec::new();
    for session in module.mqtt() {
        let at_broker = |mut entry: Value| {
            if let Some(name) = session.broker_name() {
                entry["broker"] = name.into();
            }
            entry
        };
        match &session.role {
            Role::Ingress { subscriptions: own } => {
                let topics = own.iter().map(|subscription| mqtt_topic(&session.name, subscription));
                subscriptions.extend(topics.map(at_broker));
            }
            Role::Egress(egress) => {
                let topic = egress.topic.as_ref().map(|topic| topic.text.as_str());
                publishers.push(at_broker(topic_out(&session.name, topic, egress.format)));
            }
        }
    }

    let mut schedules = Vec::new();
    for (_, config) in module.connectors_of_kind::<SchedulesConfig>() {
        schedules.extend(describe_schedules(&config, span));
    }

    let targets = module.target_functions();
    let mut all = json!({
        "schedules": schedules,
        "timeZone": module.named_zone().as_ref().map(describe_zone),
        "targets": targets.iter().map(|target| target.as_str()).collect::<Vec<_>>(),
        "endpoints": endpoints.collect::<Vec<_>>(),
        "egresses": egresses,
        "mqttEgresses": publishers,
        "mqttTopics": subscriptions,
        "kafkaEgresses": [],
        "kafkaTopics": [],
        "httpEgresses": [],
    });

    for (list, entry) in module.connectors().iter().flat_map(|config| config.describe()) {
        match &mut all[list] {
            Value::Array(entries) => entries.push(entry),
            absent => *absent = json!([entry]),
        }
    }
    all
}

fn describe_schedules(config: &SchedulesConfig, span: Option<&Range<u64>>) -> Vec<Value> {
    let mut zone = config.zone.clone();
    // As in a node, the system's time zone file overrides the built-in rules of that zone.
    if let Some(content) = zone.file.as_deref().and_then(|path| std::fs::read(path).ok()) {
        zone.load(&content);
    }
    let named = zone.name().and_then(Zone::built_in);
    let mut described = Vec::new();
    for schedule in &config.schedules {
        let mut entry = json!({
            "name": schedule.name,
            "targets": schedule.targets.iter().map(|target| target.as_str()).collect::<Vec<_>>(),
            "id": schedule.id.as_deref(),
            "atStart": matches!(schedule.rule, ScheduleRule::Start),
            "zoneFile": zone.file.as_ref().and_then(|file| file.to_str()),
            "timeZone": named.as_ref().map(describe_zone),
        });
        if let Some(span) = span {
            let times = ticks_in(span, &schedule.rule, &zone);
            let complete_until_ms = times.get(TICKS_MAX - 1).copied().unwrap_or(span.end);
            entry["ticks"] = times.iter().map(|&time_ms| json!([time_ms, zone.format(time_ms)])).collect();
            entry["ticksUntil"] = complete_until_ms.into();
        }
        described.push(entry);
    }
    described
}

fn ticks_in(span: &Range<u64>, rule: &ScheduleRule, zone: &Zone) -> Vec<u64> {
    let next = |after_ms: &u64| rule.next(*after_ms, zone);
    let times = std::iter::successors(next(&span.start), next);
    times.take_while(|time_ms| *time_ms <= span.end).take(TICKS_MAX).collect()
}

fn describe_zone(zone: &NamedZone) -> Value {
    json!({"name": zone.name, "rules": BASE64_STANDARD.encode(&zone.rules)})
}

fn mqtt_topic(ingress: &TypeName, topic: &Subscription) -> Value {
    let mut entry = topic_in(&topic.pattern.text, &topic.targets, topic.format, topic.value_type.as_deref());
    entry["ingress"] = ingress.as_str().into();
    entry["method"] = topic.method.as_deref().into();
    entry["retained"] = (topic.retained == RetainedPolicy::Taken).into();
    entry["id"] = id_parts(&topic.id).into();
    entry
}

/// Describes how a record's id is built, as `[kind, text]` pairs whose values are concatenated.
fn id_parts(source: &IdSource) -> Vec<Value> {
    let pair = |kind: &str, text: &str| json!([kind, text]);
    let of_part = |part: &IdPart| match part {
        IdPart::Text(text) => pair("text", text),
        IdPart::Capture(name) => pair("capture", name),
        IdPart::JsonPointer(pointer) => pair("jsonPointer", pointer),
    };
    match source {
        IdSource::Template(parts) => parts.iter().map(of_part).collect(),
        IdSource::Capture(name) => vec![pair("capture", name)],
        IdSource::JsonPointer(pointer) => vec![pair("jsonPointer", pointer)],
        IdSource::Property(name) => vec![pair("property", name)],
        IdSource::None => Vec::new(),
    }
}

fn topic_in(topic: &str, targets: &[TypeName], format: PayloadFormat, value_type: Option<&str>) -> Value {
    let targets: Vec<_> = targets.iter().map(|target| target.as_str()).collect();
    json!({"topic": topic, "targets": targets, "format": format.name(), "valueType": value_type})
}

fn topic_out(egress: &TypeName, topic: Option<&str>, format: PayloadFormat) -> Value {
    json!({"id": egress.as_str(), "topic": topic, "format": format.name()})
}

/// The most ticks of one schedule in one answer; the harness asks again for more. Chosen: about 200 KB of
/// JSON.
const TICKS_MAX: usize = 5_000;
