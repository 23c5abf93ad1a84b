//! Home Assistant's MQTT discovery: one retained record per egress topic, from which it creates an entity.
//!
//! ```text
//! homeassistant/sensor/fogfun/home_kitchen_average/config
//! {"name":"average","state_topic":"home/kitchen/average","device":{"name":"kitchen",…},…}
//! ```
//! An announcement depends only on the topic and the settings, so a topic is announced once, whichever
//! function sends to it. It uses only keys that every version of Home Assistant supports.

use serde_json::{Map, Value, json};
use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64;

use super::config::{Component, EgressConfig, Entity, Role, SessionConfig};
use super::format::outbox;
use super::io::OutboxRecord;
use crate::value::Address;
use crate::value::payload::Payload;

/// Returns the announcement of a topic to which `caller` has sent, or `None` if the topic does not come from
/// the egress's template.
pub fn announcement(config: &SessionConfig, caller: Option<&Address>, topic: &str) -> Option<OutboxRecord> {
    let Role::Egress(EgressConfig { topic: Some(template), home_assistant: Some(entity), qos, .. }) =
        &config.role
    else {
        return None;
    };
    if template.fill(caller).ok()? != topic {
        return None;
    }
    let device = match &entity.device {
        Some(device) => device.fill(caller).ok()?,
        None => config.name.namespace().into(),
    };
    let name = entity.name.clone().unwrap_or_else(|| config.name.name().replace(['-', '_'], " "));
    let mut discovery = Map::new();
    let mut set = |key: &str, value: Value| discovery.insert(key.to_owned(), value);
    set("name", name.into());
    set("unique_id", format!("fogfun/{topic}").into());
    set("state_topic", topic.into());
    set("qos", (*qos as u8).into());
    let identifiers = [format!("fogfun/{device}")];
    set("device", json!({ "identifiers": identifiers, "name": device.as_str(), "manufacturer": "FogFun" }));
    if entity.component == Component::BinarySensor {
        // The egress formats publish a bool as `true` or `false`.
        set("payload_on", "true".into());
        set("payload_off", "false".into());
    }
    let Entity { device_class, unit, state_class, value_template, availability_topic, .. } = entity.as_ref();
    for (key, text) in [
        ("device_class", device_class),
        ("unit_of_measurement", unit),
        ("state_class", state_class),
        ("value_template", value_template),
        ("availability_topic", availability_topic),
    ] {
        if let Some(text) = text {
            set(key, text.as_str().into());
        }
    }
    let topic = format!("homeassistant/{}/fogfun/{}/config", entity.component.word(), object_id(topic));
    Some(retained(topic.into(), Value::Object(discovery).to_string().into_bytes().into(), config))
}

/// Returns the record that withdraws an announcement.
pub fn withdrawal(config: &SessionConfig, announced_at: &str) -> OutboxRecord {
    retained(announced_at.into(), Payload::EMPTY, config)
}

fn retained(topic: SmolStr, payload: Payload, config: &SessionConfig) -> OutboxRecord {
    let Role::Egress(egress) = &config.role else { unreachable!("an ingress announces nothing") };
    OutboxRecord { retain: true, ..outbox(egress, topic, payload) }
}

/// Returns the topic with `_` for `/`. Home Assistant allows only letters, digits, `-` and `_` in an object
/// id. A hash is appended if two topics could otherwise get the same id.
fn object_id(topic: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    let is_unique =
        topic.len() <= OBJECT_CHARS_MAX && topic.chars().all(|letter| is_plain(letter) || letter == '/');
    let letters = topic.chars().take(OBJECT_CHARS_MAX);
    let cleaned: String = letters.map(|letter| if is_plain(letter) { letter } else { '_' }).collect();
    if is_unique { cleaned } else { format!("{cleaned}_{:016x}", xxh3_64(topic.as_bytes())) }
}

/// The topic is truncated to this length in an object id, to keep ids readable.
const OBJECT_CHARS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::mqtt::config::{Broker, Format, Protocol, Qos, TopicTemplate};
    use crate::value::TypeName;

    fn session() -> SessionConfig {
        let entity = Entity {
            component: Component::Sensor,
            name: None,
            device: TopicTemplate::parse("{caller.id}").ok(),
            device_class: Some("temperature".to_owned()),
            unit: Some("°C".to_owned()),
            state_class: None,
            value_template: None,
            availability_topic: None,
        };
        SessionConfig {
            name: TypeName::from_static("home/mean-value"),
            broker: Broker { host: "b".to_owned(), port: 1883, protocol: Protocol::V5, tls: None },
            client_id: "c".to_owned(),
            session_expiry: Duration::from_secs(3600),
            user: None,
            password: None,
            keep_alive: Duration::from_secs(60),
            receive_maximum: 100,
            packet_bytes_max: 1000,
            role: Role::Egress(EgressConfig {
                topic: TopicTemplate::parse("home/{caller.id}/average").ok(),
                qos: Qos::ExactlyOnce,
                retain: true,
                format: Format::Number,
                home_assistant: Some(Box::new(entity)),
            }),
        }
    }

    fn announced(id: &str, topic: &str) -> Option<(String, Value)> {
        let caller = Address::new(TypeName::from_static("home/thermostat"), id).unwrap();
        let record = announcement(&session(), Some(&caller), topic)?;
        assert!(record.retain);
        Some((record.topic.to_string(), serde_json::from_slice(&record.payload).unwrap()))
    }

    #[test]
    fn two_lines_make_an_entity_of_a_device() {
        let (topic, discovery) = announced("kitchen", "home/kitchen/average").unwrap();
        assert_eq!(topic, "homeassistant/sensor/fogfun/home_kitchen_average/config");
        let device =
            json!({ "identifiers": ["fogfun/kitchen"], "name": "kitchen", "manufacturer": "FogFun" });
        let expected = json!({
            "name": "mean value", "unique_id": "fogfun/home/kitchen/average", "state_topic": "home/kitchen/average",
            "qos": 2, "device": device, "device_class": "temperature", "unit_of_measurement": "°C",
        });
        assert_eq!(discovery, expected);
    }

    #[test]
    fn a_record_that_names_its_own_topic_makes_none() {
        assert_eq!(announced("kitchen", "somewhere/else"), None);
    }

    #[test]
    fn any_topic_has_an_object_of_its_own() {
        let ids = ["a/b", "a_b", "a b", "küche/1", &"x".repeat(300), &"x".repeat(301)].map(object_id);
        assert_eq!(ids[0], "a_b");
        for (place, id) in ids.iter().enumerate() {
            assert!(id.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter)), "{id}");
            assert!(id.len() <= OBJECT_CHARS_MAX + 17 && !ids[..place].contains(id), "{ids:?}");
        }
    }
}
