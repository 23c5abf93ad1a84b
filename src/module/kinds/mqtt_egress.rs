//! `fogfun.mqtt.v1/egress`: how records leave over MQTT.

use fogfun_core::connector::expiry::{AGE_MAX, AGE_MIN};
use fogfun_mqtt::config::{EgressConfig, Format, Role, SessionConfig};

use super::{home_assistant, mqtt, result_sources};
use crate::error::Report;
use crate::fields::{self, Fields};
use crate::keys;
use crate::settings::Declared;
use crate::yaml::Yaml;

pub(super) fn read(spec: &Yaml, report: &mut Report) -> Option<Declared<SessionConfig>> {
    let mut fields = Fields::of(spec, "`spec` of `fogfun.mqtt.v1/egress`", report)?;
    let topic_node = fields.optional("topic");
    let topic = topic_node.and_then(|node| mqtt::template(node, report));
    let qos = mqtt::qos(&mut fields, report);
    let retain = fields.optional("retain").and_then(|node| fields::boolean(node, report));
    // `format` is required only with `topic`. Without one, each record brings its own topic and encoded
    // payload.
    let format_node = match topic_node {
        Some(_) => fields.required("format", "number"),
        None => fields.optional("format"),
    };
    let format = format_node.and_then(|node| keys::format(node, report));
    if let (None, Some(node)) = (topic_node, format_node) {
        let message = "`format` requires the egress to have a `topic`";
        report.add(node.place, message, "add `topic: …`, or leave `format` out".to_owned());
    }
    let entity_node = fields.optional("homeAssistant");
    let home_assistant = match (entity_node, &topic) {
        (Some(node), Some(topic)) => home_assistant::read(node, topic, report),
        (Some(node), None) if topic_node.is_none() => {
            let message = "`homeAssistant` requires the egress to have a `topic`";
            report.add(node.place, message, "add `topic: …`".to_owned());
            Vec::new()
        }
        _ => Vec::new(),
    };
    let keyed =
        fields.optional("keyedTopics").and_then(|node| fields::items(node, report)).unwrap_or_default();
    let keyed_topics =
        keyed.iter().filter_map(|node| fields::text(node, report)).map(str::to_owned).collect();
    let role = Role::Egress(EgressConfig {
        topic,
        keyed_topics,
        qos,
        // Without retain, Home Assistant has no value after each of its starts until the next record.
        retain: retain.unwrap_or(!home_assistant.is_empty()),
        format: format.unwrap_or(Format::Raw),
        home_assistant,
        give_up_after: fields.duration("giveUpAfter", AGE_MIN, AGE_MAX, report),
        spacing: keys::spacing(&mut fields, "records", report),
    });
    let session = mqtt::session(&mut fields, role, report);
    result_sources::check(&mut fields, report);
    reject_url_arguments(&mut fields, report);
    fields.finish(report);
    session.map(|(config, files)| Declared::new(config, spec, files))
}

/// Reports the arguments of an `Output` that only an HTTP egress has, in the spelling of Python and Rust.
fn reject_url_arguments(fields: &mut Fields<'_>, report: &mut Report) {
    for (key, argument) in URL_ARGUMENTS {
        if let Some(place) = fields.key_place(key)
            && report.is_wiring(place)
        {
            let message = format!("`{argument}` is only for an output to a URL");
            report.add(
                place,
                message,
                "remove it, because this output publishes to an MQTT topic".to_owned(),
            );
            fields.skip(&[key]);
        }
    }
}

/// Each key of module.yaml with the argument that sets it.
const URL_ARGUMENTS: [(&str, &str); 6] = [
    ("method", "method"),
    ("headers", "headers"),
    ("delivered", "delivered"),
    ("refused", "refused"),
    ("timeout", "timeout"),
    ("requestsMax", "requests_max"),
];
