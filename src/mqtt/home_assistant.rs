//! Home Assistant's MQTT discovery: each entity of an egress topic is announced by a retained record.
//!
//! ```text
//! homeassistant/sensor/fogfun/home_kitchen_average/config
//! {"name":"average","state_topic":"home/kitchen/average","device":{"name":"kitchen",…},…}
//! ```
//! An announcement depends only on the topic and the settings, so a topic is announced once, whichever
//! function sends to it. FogFun derives only keys that every version of Home Assistant supports.

mod template;

use std::collections::BTreeSet;

use fogfun_core::value::Address;
use fogfun_core::value::payload::Payload;
use serde_json::{Map, Value, json};
use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64;

use self::template::{announces_bools, state_template};
use super::config::{DiscoveryEntity, EgressConfig, Role, SessionConfig};
use super::format::outbox;
use super::publish::{OutboxRecord, ReceivedPublish};

/// Returns the announcement of an entity on a topic to which `caller` has sent, or `None` if the topic does
/// not come from the egress's template.
pub fn announcement(
    config: &SessionConfig,
    entity: &DiscoveryEntity,
    caller: Option<&Address>,
    topic: &str,
) -> Option<OutboxRecord> {
    let Role::Egress(EgressConfig { topic: Some(template), qos, format, .. }) = &config.role else {
        return None;
    };
    if template.fill(caller).ok()? != topic {
        return None;
    }

    let device = match &entity.device {
        Some(device) => device.fill(caller).ok()?,
        None => config.name.namespace().into(),
    };
    let id = entity_id(entity, topic);
    let name = entity.suffix.as_deref().unwrap_or(config.name.name()).replace(['-', '_'], " ");

    let mut discovery = Map::new();
    let mut set = |key: &str, value: Value| discovery.insert(key.to_owned(), value);
    set("name", name.into());
    set("unique_id", format!("fogfun/{id}").into());
    set("state_topic", topic.into());
    set("qos", (*qos as u8).into());
    let identifiers = [format!("fogfun/{device}")];
    set("device", json!({ "identifiers": identifiers, "name": device.as_str(), "manufacturer": "FogFun" }));

    if announces_bools(entity) {
        // The egress formats publish a bool as `true` or `false`.
        set("payload_on", "true".into());
        set("payload_off", "false".into());
    }
    if entity.component == "cover" && entity.discovery.get("payload_open").is_some_and(|it| it == "true") {
        // A bool has no third value, so Home Assistant must not offer to stop the cover.
        set("payload_stop", Value::Null);
    }
    if let Some((key, template)) = state_template(entity, *format) {
        set(key, template.into());
    }
    // Omit `availability_topic` if the user has set `availability`: Home Assistant refuses an entity with
    // both.
    if let Some(topic) = &entity.availability_topic
        && !entity.discovery.contains_key("availability")
    {
        set("availability_topic", topic.as_str().into());
    }

    merge(&mut discovery, &entity.discovery, caller);
    let topic = discovery_topic(entity, topic);
    Some(retained(topic.into(), Value::Object(discovery).to_string().into_bytes().into(), config))
}

/// Whether a record of `caller` makes the egress announce an entity on the topic `announced_at`.
pub fn announces(egress: &EgressConfig, caller: Option<&Address>, announced_at: &str) -> bool {
    let Some(Ok(topic)) = egress.topic.as_ref().map(|template| template.fill(caller)) else { return false };
    egress.home_assistant.iter().any(|entity| discovery_topic(entity, &topic) == announced_at)
}

/// Whether Home Assistant sends commands for this entity.
pub fn is_control(entity: &DiscoveryEntity) -> bool {
    entity.discovery.contains_key("command_topic")
}

/// Whether the entity is a sensor with a unit or a state class, for which Home Assistant demands numbers.
pub fn is_measurement(entity: &DiscoveryEntity) -> bool {
    let has = |key: &str| entity.discovery.get(key).is_some_and(|value| !value.is_null());
    let is_numeric = ["unit_of_measurement", "unit_of_meas", "state_class", "stat_cla"].into_iter().any(has);
    entity.component == "sensor" && is_numeric && !is_control(entity)
}

/// Returns a hash that changes when the announcements of an egress change, or go to another broker.
pub fn settings_hash(config: &SessionConfig) -> u64 {
    let mut bytes = config.broker.place().into_bytes();
    let caller = Address::new(config.name.clone(), "id").ok();
    if let Role::Egress(EgressConfig { topic: Some(template), home_assistant, .. }) = &config.role
        && let Ok(topic) = template.fill(caller.as_ref())
    {
        for record in home_assistant.iter().filter_map(|it| announcement(config, it, caller.as_ref(), &topic))
        {
            bytes.extend_from_slice(record.topic.as_bytes());
            bytes.extend_from_slice(&record.payload);
        }
    }
    xxh3_64(&bytes)
}

/// Returns the topic on which the entity of the state topic `topic` is announced.
pub fn discovery_topic(entity: &DiscoveryEntity, topic: &str) -> String {
    let object = object_id(&entity_id(entity, topic));
    format!("{}/{}/fogfun/{object}/config", prefix_of(entity), entity.component)
}

/// Returns an id that is unique among the entities of one kind: the topic, plus `#` and the entity's suffix
/// if it has one. No topic contains `#`, so two ids cannot collide.
pub fn entity_id(entity: &DiscoveryEntity, topic: &str) -> String {
    entity.suffix.as_ref().map_or_else(|| topic.to_owned(), |suffix| format!("{topic}#{suffix}"))
}

/// Returns the topics on which Home Assistant may publish [`BIRTH`]: `homeassistant/status`, and the same
/// under a custom discovery prefix. The two settings are independent, but users who change one often change
/// both.
pub fn birth_topics(egress: &EgressConfig) -> BTreeSet<String> {
    let prefixes = egress.home_assistant.iter().flat_map(|entity| [PREFIX, prefix_of(entity)]);
    prefixes.map(|prefix| format!("{prefix}/status")).collect()
}

/// The payload with which Home Assistant reports that it has started or reconnected.
pub const BIRTH: &[u8] = b"online";

/// Whether this record says that Home Assistant has just come online. A retained one does not count, because
/// it is old and may arrive on each connection.
pub(crate) fn is_birth(status: &ReceivedPublish) -> bool {
    status.payload == BIRTH && !status.retain
}

fn prefix_of(entity: &DiscoveryEntity) -> &str {
    entity.prefix.as_deref().unwrap_or(PREFIX)
}

/// Merges the user's discovery settings into the derived ones. A mapping, such as `device`, is merged key by
/// key.
fn merge(discovery: &mut Map<String, Value>, given: &Map<String, Value>, caller: Option<&Address>) {
    for (key, value) in given {
        if let (Some(Value::Object(derived)), Value::Object(given)) = (discovery.get_mut(key), value) {
            merge(derived, given, caller);
        } else {
            let mut value = value.clone();
            if let Some(caller) = caller {
                fill(&mut value, caller);
            }
            discovery.insert(key.clone(), value);
        }
    }
}

/// Replaces the placeholders in all texts. Other braces stay, because templates and JSON have them.
fn fill(value: &mut Value, caller: &Address) {
    match value {
        // Replace `{caller.id}` last, so that an id that itself contains a placeholder stays unchanged.
        Value::String(text) => {
            *text = text
                .replace("{caller.namespace}", caller.function_type().namespace())
                .replace("{caller.type}", caller.function_type().name())
                .replace("{caller.id}", caller.id());
        }
        Value::Array(items) => items.iter_mut().for_each(|item| fill(item, caller)),
        Value::Object(entries) => entries.values_mut().for_each(|value| fill(value, caller)),
        _ => {}
    }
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

/// Home Assistant's default discovery prefix.
const PREFIX: &str = "homeassistant";
/// The topic is truncated to this length in an object id, to keep ids readable.
const OBJECT_CHARS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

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
