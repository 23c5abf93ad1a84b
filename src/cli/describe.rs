//! `check --describe`: what functions can address in a module, as JSON. Python's test harness reads it.

use serde_json::{Value, json};

use crate::kafka::config::Role as KafkaRole;
use crate::module::Specification;
use crate::mqtt::config::{Format, Role};
use crate::remote::config::{Served, UrlTemplate};
use crate::schedule::SchedulesConfig;
use crate::state::key::Direction;
use crate::value::TypeName;

pub(super) fn describe(module: &Specification) -> Value {
    let endpoints = module.endpoints.iter().map(|endpoint| {
        let functions = match &endpoint.functions {
            Served::Function(name) => name.to_string(),
            Served::Namespace(namespace) => format!("{namespace}/*"),
        };
        let server = match &endpoint.url {
            UrlTemplate::Text(url) => url.clone(),
            UrlTemplate::Program(program) => program.to_string(),
        };
        json!({"functions": functions, "server": server, "bodyBytesMax": endpoint.transport.payload_bytes_max})
    });
    let egresses = module.named(Direction::Out);
    let egresses: Vec<_> = egresses.iter().map(|(_, config)| config.name().as_str()).collect();
    let (mut subscriptions, mut publishers) = (Vec::new(), Vec::new());
    for session in module.mqtt() {
        match &session.role {
            Role::Ingress { subscriptions: own } => subscriptions.extend(
                own.iter().map(|subscription| topic_in(&subscription.pattern.text, &subscription.targets)),
            ),
            Role::Egress(egress) => {
                let topic = egress.topic.as_ref().map(|topic| topic.text.as_str());
                publishers.push(topic_out(&session.name, topic, egress.format));
            }
        }
    }
    let (mut kafka_topics, mut producers) = (Vec::new(), Vec::new());
    for kafka in &module.kafka {
        for topic in kafka.topics_read() {
            kafka_topics.push(topic_in(&topic.name, &topic.targets));
        }
        if let KafkaRole::Egress(egress) = &kafka.role {
            producers.push(topic_out(&kafka.name, egress.topic.as_deref(), egress.format));
        }
    }
    let mut schedules = Vec::new();
    for (_, config) in module.of_kind::<SchedulesConfig>() {
        let zone = config.zone.file.as_ref().and_then(|file| file.to_str());
        for schedule in &config.schedules {
            let targets: Vec<_> = schedule.targets.iter().map(|target| target.as_str()).collect();
            let id = schedule.id.as_deref();
            schedules.push(json!({"name": schedule.name, "targets": targets, "id": id, "zoneFile": zone}));
        }
    }
    let targets = module.target_functions();
    json!({
        "schedules": schedules,
        "targets": targets.iter().map(|target| target.as_str()).collect::<Vec<_>>(),
        "endpoints": endpoints.collect::<Vec<_>>(),
        "egresses": egresses,
        "mqttEgresses": publishers,
        "mqttTopics": subscriptions,
        "kafkaEgresses": producers,
        "kafkaTopics": kafka_topics,
    })
}

fn topic_in(topic: &str, targets: &[TypeName]) -> Value {
    json!({"topic": topic, "targets": targets.iter().map(|target| target.as_str()).collect::<Vec<_>>()})
}

fn topic_out(egress: &TypeName, topic: Option<&str>, format: Format) -> Value {
    json!({"id": egress.as_str(), "topic": topic, "format": name_of(format)})
}

fn name_of(format: Format) -> &'static str {
    match format {
        Format::Raw => "raw",
        Format::Text => "text",
        Format::Json => "json",
        Format::Number => "number",
    }
}
