//! `fogfun.mqtt.v1/egress`: how records leave over MQTT.

use fogfun_core::connector::expiry::{AGE_MAX, AGE_MIN};
use fogfun_mqtt::codec::RECEIVE_MAXIMUM_V311;
use fogfun_mqtt::config::{EgressConfig, PayloadFormat, Protocol, Role, SessionConfig};

use super::mqtt_one_session::has_qos_2;
use super::{Specification, home_assistant, mqtt, result_sources};
use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader};
use crate::keys;
use crate::settings::DeclaredSettings;
use crate::yaml::Yaml;

pub(super) fn read(spec: &Yaml, errors: &mut ErrorCollector) -> Option<DeclaredSettings<SessionConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.mqtt.v1/egress`", errors)?;
    let topic_node = fields.optional("topic");
    let topic = topic_node.and_then(|node| mqtt::template(node, errors));
    let has_key_of_topic = KEYS_OF_TOPIC.iter().any(|key| fields.optional(key).is_some());
    if let Some(node) = topic_node.filter(|_| topic.is_some() && !has_key_of_topic) {
        mqtt::reject_unexplained_variable(node, errors);
    }
    let qos = mqtt::qos(&mut fields, errors);
    let retain = fields.optional("retain").and_then(|node| fields::boolean(node, errors));

    // `format` is required only with `topic`. Without one, each record brings its own topic and encoded
    // payload.
    let format_node = match topic_node {
        Some(_) => fields.required("format", "number"),
        None => fields.optional("format"),
    };
    let format = format_node.and_then(|node| keys::format(node, errors));
    if let (None, Some(node)) = (topic_node, format_node) {
        let message = "`format` requires the egress to have a `topic`";
        errors.add(node.place, message, "add `topic: …`, or leave `format` out".to_owned());
    }

    let entity_node = fields.optional("homeAssistant");
    let home_assistant = match (entity_node, &topic) {
        (Some(node), Some(topic)) => home_assistant::read(node, topic, errors),
        (Some(node), None) if topic_node.is_none() => {
            let message = "`homeAssistant` requires the egress to have a `topic`";
            errors.add(node.place, message, "add `topic: …`".to_owned());
            Vec::new()
        }
        _ => Vec::new(),
    };

    let keyed =
        fields.optional("keyedTopics").and_then(|node| fields::items(node, errors)).unwrap_or_default();
    let keyed_topics =
        keyed.iter().filter_map(|node| fields::text(node, errors)).map(str::to_owned).collect();
    let role = Role::Egress(EgressConfig {
        topic,
        keyed_topics,
        qos,
        // Without retain, Home Assistant has no value after each of its starts until the next record.
        retain: retain.unwrap_or(!home_assistant.is_empty()),
        format: format.unwrap_or(PayloadFormat::Raw),
        home_assistant,
        give_up_after: fields.duration("giveUpAfter", AGE_MIN, AGE_MAX, errors),
        spacing: keys::spacing(&mut fields, "records", errors),
        source_topic: result_sources::read(&mut fields, errors),
    });

    let session = mqtt::session(&mut fields, role, errors);
    reject_url_arguments(&mut fields, errors);
    fields.finish(errors);
    session.map(|(config, files)| DeclaredSettings::new(config, spec, files))
}

impl Specification {
    /// Warns once if results with QoS 2 use MQTT 3.1.1. Only these stay in flight at Mosquitto.
    pub(crate) fn warn_of_assumed_window(&self, errors: &mut ErrorCollector) {
        let mut egresses = self.mqtt().filter(|session| has_qos_2(session) && !session.broker.is_listener());
        let Some(egress) = egresses.find(|egress| egress.broker.protocol == Protocol::V311) else { return };

        let message = format!(
            "with MQTT 3.1.1, Mosquitto silently drops results if its `max_inflight_messages` is below \
             {RECEIVE_MAXIMUM_V311}"
        );
        let help =
            "keep that setting at its default or higher, or use MQTT 5, where the broker states its limit";
        errors.warn(egress.place(&["protocol"]), message, help.to_owned());
    }

    pub(crate) fn warn_of_unused_expiry(&self, errors: &mut ErrorCollector) {
        let retains = |role: &Role| matches!(role, Role::Egress(egress) if egress.retain);
        for node in
            self.at_listener.iter().filter(|it| retains(&it.role)).filter_map(|it| it.explicit("giveUpAfter"))
        {
            let key = if errors.is_wiring(node.place) { "give_up_after" } else { "giveUpAfter" };
            let message =
                format!("`{key}` has no effect at the listener, because these results are retained");
            let help =
                "a device still gets the last result when it returns; to prevent that, do not retain it";
            errors.warn(node.place, message, help.to_owned());
        }
    }
}

/// Reports the arguments of an `Output` that only an HTTP egress has, in the spelling of Python and Rust.
fn reject_url_arguments(fields: &mut MappingReader<'_>, errors: &mut ErrorCollector) {
    for (key, argument) in URL_ARGUMENTS {
        if let Some(place) = fields.key_place(key)
            && errors.is_wiring(place)
        {
            let message = format!("`{argument}` is only for an output to a URL");
            errors.add(
                place,
                message,
                "remove it, because this output publishes to an MQTT topic".to_owned(),
            );
            fields.skip(&[key]);
        }
    }
}

/// The keys that show that an `Output` is meant for a topic, and not for a URL.
const KEYS_OF_TOPIC: [&str; 4] = ["qos", "retain", "broker", "homeAssistant"];

/// Each key of module.yaml with the argument that sets it.
const URL_ARGUMENTS: [(&str, &str); 6] = [
    ("method", "method"),
    ("headers", "headers"),
    ("delivered", "delivered"),
    ("refused", "refused"),
    ("timeout", "timeout"),
    ("requestsMax", "requests_max"),
];
