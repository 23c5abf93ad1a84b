//! `homeAssistant` of an egress: how Home Assistant displays the published values.

use std::sync::Arc;

use fogfun_mqtt::config::{CallerAddressPart, DiscoveryEntity, Role, SessionConfig, TopicTemplate};
use serde_json::{Map, Number, Value as Json};

use super::{Specification, mqtt};
use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::yaml::{MappingEntry, Value, Yaml};

mod vocabulary;

/// The entity keys that module.yaml accepts outside `discovery`, each with its name in Home Assistant.
const SHORTHANDS: [(&str, &str); 4] = [
    ("name", "name"),
    ("deviceClass", "device_class"),
    ("unit", "unit_of_measurement"),
    ("stateClass", "state_class"),
];

/// Reads one entity or a list of them. `topic` is the egress's topic, which carries their values.
pub(super) fn read(node: &Yaml, topic: &TopicTemplate, errors: &mut ErrorCollector) -> Vec<DiscoveryEntity> {
    let nodes = if let Value::Sequence(items) = &node.value { items } else { std::slice::from_ref(node) };
    let mut entities: Vec<DiscoveryEntity> = Vec::new();
    for node in nodes {
        let Some(entity) = entity(node, topic, errors) else { continue };
        if entities.iter().any(|earlier| earlier.suffix == entity.suffix) {
            let help = "for example `suffix: peak`".to_owned();
            errors.add(node.begin(), "this entity needs a `suffix` that is unique in the list", help);
        }
        entities.push(entity);
    }
    entities
}

fn entity(node: &Yaml, topic: &TopicTemplate, errors: &mut ErrorCollector) -> Option<DiscoveryEntity> {
    let mut fields = MappingReader::new(node, "`homeAssistant`", errors)?;
    let component = fields.required("component", "sensor").and_then(|node| component(node, errors));
    let prefix = fields.optional("discoveryPrefix").and_then(|node| prefix(node, errors));

    let device = fields.optional("device").and_then(|node| device(node, topic, errors));
    let is_of_each = topic.placeholders().any(|of_caller| of_caller == CallerAddressPart::Id);
    let of_each = || if is_of_each { TopicTemplate::parse("{caller.id}").ok() } else { None };

    let given =
        fields.optional("discovery").filter(|node| MappingReader::new(node, "`discovery`", errors).is_some());
    let mut discovery = mapping(given.map_or(&[], Yaml::entries), topic, errors);
    let mut text = |key| fields.optional(key).and_then(|node| fields::text(node, errors)).map(str::to_owned);
    for (shorthand, key) in SHORTHANDS {
        if let Some(text) = text(shorthand) {
            discovery.entry(key).or_insert(text.into());
        }
    }

    let suffix = text("suffix");
    let value_template = text("valueTemplate");
    fields.finish(errors);

    let component = component?.to_owned();
    let device = device.or_else(of_each);
    let entity = DiscoveryEntity {
        component,
        prefix,
        suffix,
        device,
        value_template,
        discovery,
        ..DiscoveryEntity::default()
    };
    vocabulary::check(&entity, &mut |key, message, help| errors.warn(place_of(node, key), message, help));
    Some(entity)
}

/// Returns the position at which an entity sets this Home Assistant discovery key, or else the entity's
/// start.
fn place_of(entity: &Yaml, key: &str) -> Span {
    let shorthand = SHORTHANDS.iter().find(|(_, long)| *long == key).map_or(key, |(short, _)| short);
    let given = entity.find("discovery").and_then(|discovery| discovery.find(key));
    given.or(entity.find(shorthand)).map_or(entity.begin(), |node| node.place)
}

/// Reads `component`, which becomes one level of the discovery topic.
fn component<'n>(node: &'n Yaml, errors: &mut ErrorCollector) -> Option<&'n str> {
    let text = fields::text(node, errors)?;
    if text.len() <= COMPONENT_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
    {
        return Some(text);
    }
    fields::expected(node.place, "a component such as `sensor` or `binary_sensor`", &node.value, errors)
}

/// The longest `component`, in bytes. Chosen: three times the longest component name in Home Assistant.
const COMPONENT_BYTES_MAX: usize = 57;

/// Reads `discoveryPrefix`, which begins the discovery topic.
fn prefix(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let text = fields::text(node, errors)?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_level = |level: &str| !level.is_empty() && level.bytes().all(is_plain);
    if text.len() <= PREFIX_BYTES_MAX && text.split('/').all(is_level) {
        return Some(text.to_owned());
    }
    fields::expected(node.place, "a short topic such as `homeassistant`", &node.value, errors)
}

/// The longest `discoveryPrefix`, in bytes. Chosen: room for a few topic levels.
const PREFIX_BYTES_MAX: usize = 64;

/// Reads `device`. A topic belongs to one device, so the name may use only the topic's placeholders.
fn device(node: &Yaml, topic: &TopicTemplate, errors: &mut ErrorCollector) -> Option<TopicTemplate> {
    let device = mqtt::template(node, errors)?;
    if let Some(missing) =
        device.placeholders().find(|missing| topic.placeholders().all(|other| other != *missing))
    {
        let name = missing.name();
        let topic = &topic.text;
        let message =
            format!("`{{{name}}}` is not in the topic `{topic}`, so several devices would share one topic");
        return errors.reject(
            node.place,
            message,
            "put the placeholder into `topic`, too, or leave it out here".to_owned(),
        );
    }
    Some(device)
}

fn mapping(
    entries: &[MappingEntry],
    topic: &TopicTemplate,
    errors: &mut ErrorCollector,
) -> Map<String, Json> {
    let mut mapping = Map::new();
    for MappingEntry { key, value, .. } in entries {
        // Home Assistant compares these with payloads, and would turn a bool into `True`.
        let is_text = key.starts_with("payload_") || key.starts_with("state_");
        let typed = if is_text { None } else { value.text().and_then(typed) };
        mapping.insert(key.clone(), typed.unwrap_or_else(|| json(key, value, topic, errors)));
    }
    mapping
}

/// Returns the bool or number that JSON writes exactly as `text`.
fn typed(text: &str) -> Option<Json> {
    let number = || text.parse::<Number>().ok().filter(|number| number.to_string() == text);
    text.parse().ok().map(Json::Bool).or_else(|| number().map(Json::Number))
}

/// Converts the value of `key`. Scalars in a list stay text, as the `options` of a `select` must.
fn json(key: &str, node: &Yaml, topic: &TopicTemplate, errors: &mut ErrorCollector) -> Json {
    match &node.value {
        Value::Null | Value::Broken => Json::Null,
        Value::Text(text) => {
            check_placeholders(key, text, node.place, topic, errors);
            text.as_str().into()
        }
        Value::Sequence(items) => items.iter().map(|item| json(key, item, topic, errors)).collect(),
        Value::Mapping(entries) => mapping(entries, topic, errors).into(),
    }
}

fn check_placeholders(
    key: &str,
    text: &str,
    place: Span,
    topic: &TopicTemplate,
    errors: &mut ErrorCollector,
) {
    for rest in text.split("{caller.").skip(1) {
        let name = format!("caller.{}", rest.split('}').next().unwrap_or(rest));
        if key.ends_with("template") || key.ends_with("tpl") {
            let message = format!("a template cannot have `{{{name}}}`: Home Assistant would run it as code");
            errors.add(place, message, "put the placeholder into a topic".to_owned());
        } else if topic.placeholders().all(|known| known.name() != name) {
            let message = format!("`{{{name}}}` is not in the topic `{}`", topic.text);
            let help = "put the placeholder into `topic`, too, or leave it out here";
            errors.add(place, message, help.to_owned());
        }
    }
}

impl Specification {
    /// Warns if two egresses give a Home Assistant entity the same id. That is not an error, because the
    /// egresses may publish for different function instances, and so never share a topic.
    pub(crate) fn check_entities(&mut self, errors: &mut ErrorCollector) {
        let mut contested = Vec::new();
        for (index, session) in self.at_brokers.iter().enumerate() {
            for (other, rival) in self.at_brokers.iter().enumerate().take(index) {
                if !share_an_entity(session, rival) {
                    continue;
                }
                let first = &rival.name;
                let second = &session.name;
                let message = format!(
                    "the entities of `{first}` and `{second}` overwrite each other on a topic that both send to"
                );
                let help = "give this one a `suffix`, for example `suffix: peak`".to_owned();
                errors.warn(session.place(&["homeAssistant"]), message, help);
                contested.extend([index, other]);
                break;
            }
        }
        for (_, session) in self.at_brokers.iter_mut().enumerate().filter(|(at, _)| contested.contains(at)) {
            if let Role::Egress(egress) = &mut Arc::make_mut(&mut session.config).role {
                egress.home_assistant.iter_mut().for_each(|entity| entity.is_contested = true);
            }
        }
    }
}

fn share_an_entity(one: &SessionConfig, other: &SessionConfig) -> bool {
    let (Role::Egress(ours), Role::Egress(theirs)) = (&one.role, &other.role) else { return false };
    let is_theirs = |our: &DiscoveryEntity| {
        theirs.home_assistant.iter().any(|their| {
            (&our.prefix, &our.component, &our.suffix) == (&their.prefix, &their.component, &their.suffix)
        })
    };
    ours.topic == theirs.topic
        && one.broker.place() == other.broker.place()
        && ours.home_assistant.iter().any(is_theirs)
}
