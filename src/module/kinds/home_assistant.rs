//! `homeAssistant` of an egress: how Home Assistant displays the published values.

use super::mqtt;
use crate::module::error::Report;
use crate::module::fields::{self, Fields};
use crate::module::yaml::Yaml;
use crate::mqtt::config::{Component, Entity, OfCaller, TopicTemplate};

/// Reads the entity. `topic` is the egress's topic, which carries the entity's values.
pub(super) fn read(node: &Yaml, topic: &TopicTemplate, report: &mut Report) -> Option<Entity> {
    let mut fields = Fields::of(node, "`homeAssistant`", report)?;
    let components =
        [Component::Sensor, Component::BinarySensor].map(|component| (component.word(), component));
    let component =
        fields.required("component", "sensor").and_then(|node| fields::one_of(node, &components, report));
    let device = fields.optional("device").and_then(|node| device(node, topic, report));
    let is_of_each = topic.placeholders().any(|of_caller| of_caller == OfCaller::Id);
    let of_each = || TopicTemplate::parse("{caller.id}").ok().filter(|_| is_of_each);
    let mut text = |key| fields.optional(key).and_then(|node| fields::text(node, report)).map(str::to_owned);
    let entity = Entity {
        component: component.unwrap_or(Component::Sensor),
        name: text("name"),
        device: device.or_else(of_each),
        device_class: text("deviceClass"),
        unit: text("unit"),
        state_class: text("stateClass"),
        value_template: text("valueTemplate"),
        availability_topic: None,
    };
    fields.finish(report);
    Some(entity)
}

/// Reads `device`. A topic belongs to one device, so the name may use only the topic's placeholders.
fn device(node: &Yaml, topic: &TopicTemplate, report: &mut Report) -> Option<TopicTemplate> {
    let device = mqtt::template(node, report)?;
    if let Some(missing) =
        device.placeholders().find(|missing| topic.placeholders().all(|other| other != *missing))
    {
        let (name, topic) = (missing.name(), &topic.text);
        let message =
            format!("`{{{name}}}` is not in the topic `{topic}`, so several devices would share one topic");
        return report.reject(
            node.place,
            message,
            "put it into `topic`, too, or leave it out here".to_owned(),
        );
    }
    Some(device)
}
