//! The columns of the page's table: which ones a class has, their units, and the search in them.

use std::collections::BTreeMap;

use fogfun_advice::value::shown;
use fogfun_core::admin::objects::{Declarations, Field, Kind};
use fogfun_core::admin::{IdEntry, StateFilter};
use fogfun_module::Application;
use fogfun_mqtt::config::{DiscoveryEntity, Role};
use serde_json::{Value, json};

use super::cells;

/// The units of the entities of Home Assistant, by the topic of their egress. A topic whose entities have
/// different units has `None`.
#[derive(Default)]
pub struct UnitsByTopic(BTreeMap<String, Option<String>>);

impl UnitsByTopic {
    pub fn new(application: &Application) -> Self {
        let mut units = Self::default();
        for session in application.mqtt() {
            if let Role::Egress(egress) = &session.role
                && let Some(topic) = &egress.topic
            {
                units.add(&topic.text, &egress.home_assistant);
            }
        }
        units
    }

    fn add(&mut self, topic: &str, entities: &[DiscoveryEntity]) {
        for unit in entities.iter().filter_map(unit_of) {
            let known = self.0.entry(topic.to_owned()).or_insert_with(|| Some(unit.to_owned()));
            known.take_if(|known| known != unit);
        }
    }

    fn unit_for(&self, field: &Field) -> Option<&str> {
        self.0.get(&field.topic_of("{caller.id}")?)?.as_deref()
    }
}

/// An entity with a template shows another value than the published one, so its unit does not count.
fn unit_of(entity: &DiscoveryEntity) -> Option<&str> {
    let key = |long: &str, short: &str| entity.discovery.get(long).or_else(|| entity.discovery.get(short));
    if entity.value_template.is_some() || key("value_template", "val_tpl").is_some() {
        return None;
    }
    key("unit_of_measurement", "unit_of_meas")?.as_str()
}

/// Describes a field for the API.
pub(super) fn field(field: &Field, units: &UnitsByTopic) -> Value {
    let default = field.default_value();
    json!({
        "name": field.name,
        "state": field.state,
        "kind": field.kind,
        "unit": units.unit_for(field),
        "default": default.as_ref().map(shown),
        "default_cell": default.as_ref().map(cells::format_value),
    })
}

/// Whether the row of an id shows `text`, in upper or lower case. A number also matches without its commas.
/// The row of an object has its fields, and none of the states that its class keeps for itself.
pub fn shows(entry: &IdEntry, declared: &Declarations, units: &UnitsByTopic, text: &str) -> bool {
    let text = text.to_lowercase();
    let is_in = |shown: &str| shown.to_lowercase().contains(&text);
    let is_in_cell = |cell: String| is_in(&cell) || is_in(&cell.replace(',', ""));
    if StateFilter::is_in_address(&text, &entry.function_type, &entry.id)
        || entry.trouble.as_deref().is_some_and(is_in)
        || entry.ended.as_ref().is_some_and(|step| is_in(&format!("ended: {step}")))
    {
        return true;
    }
    let text_of = |field| member_name(field, entry, declared).or_else(|| cell_of(field, entry, units));
    match declared.objects.get(&entry.function_type) {
        Some(class) => class.fields.iter().filter_map(text_of).any(is_in_cell),
        None => entry.states.iter().map(cells::format_state).any(is_in_cell),
    }
}

/// Returns the name of an enum's member, which the page shows instead of the cell.
fn member_name(field: &Field, entry: &IdEntry, declared: &Declarations) -> Option<String> {
    if !matches!(field.kind, Kind::Enum) {
        return None;
    }

    let value = match entry.states.iter().find(|state| state.name == field.state) {
        Some(state) => shown(&state.value),
        None => shown(&field.default_value()?),
    };
    let plain = value.get("json").unwrap_or(&value["text"]);
    let choices = declared.choices(&entry.function_type, field)?;
    let member = choices.into_iter().find(|choice| choice.value == *plain && !plain.is_null())?;
    Some(member.label)
}

/// Returns the cell of a field with its unit; `None` if it is empty.
fn cell_of(field: &Field, entry: &IdEntry, units: &UnitsByTopic) -> Option<String> {
    let cell = match entry.states.iter().find(|state| state.name == field.state) {
        Some(state) => cells::format_state(state),
        None => cells::format_value(&field.default_value()?),
    };
    match units.unit_for(field) {
        _ if cell.is_empty() => None,
        Some(unit) => Some(format!("{cell} {unit}")),
        None => Some(cell),
    }
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::AdminValue;
    use fogfun_core::admin::objects::Class;
    use fogfun_core::value::json::JSON_TYPENAME;

    use super::*;

    fn unit(discoveries: &[Value]) -> Option<String> {
        let entity = |keys: &Value| DiscoveryEntity {
            discovery: keys.as_object().unwrap().clone(),
            ..DiscoveryEntity::default()
        };
        let mut units = UnitsByTopic::default();
        units.add("out/{caller.id}", &discoveries.iter().map(entity).collect::<Vec<_>>());
        units.unit_for(&Field { topic: Some("out/{id}".to_owned()), ..Field::default() }).map(str::to_owned)
    }

    #[test]
    fn an_enum_is_found_by_the_name_of_its_member() {
        let modes = json!(["enum", ["ECO", 1], ["COMFORT", 2]]);
        let classes = json!({ "a/f": { "fields": { "mode": { "type": modes } } } });
        let typename = JSON_TYPENAME.to_owned();
        let field = Field { state: "mode".into(), typename, kind: Kind::Enum, ..Field::default() };
        let objects = [("a/f".to_owned(), Class { fields: vec![field], ..Class::default() })].into();
        let declared = Declarations { classes, objects, ..Declarations::default() };

        let state = json!({ "name": "mode", "value": AdminValue::new(JSON_TYPENAME, b"2") });
        let entry = json!({ "key": "", "function_type": "a/f", "id": "x", "states": [state] });
        let entry: IdEntry = serde_json::from_value(entry).unwrap();
        let finds = |text| shows(&entry, &declared, &UnitsByTopic::default(), text);
        assert!(finds("comfort"));
        assert!(!finds("eco"));
    }

    #[test]
    fn an_id_is_found_as_the_list_writes_it() {
        let entry = json!({ "key": "", "function_type": "home/meter", "id": "Flat 12", "states": [] });
        let entry: IdEntry = serde_json::from_value(entry).unwrap();
        let finds = |text| shows(&entry, &Declarations::default(), &UnitsByTopic::default(), text);
        assert_eq!(["flat 12", "meter/flat 12", "Home/Meter/FLAT", "meter/"].map(finds), [true; 4]);
        assert_eq!(["meter", "home", "meter/12", "room/flat 12"].map(finds), [false; 4]);
    }

    #[test]
    fn a_field_has_the_unit_on_which_its_entities_without_a_template_agree() {
        let litres = json!({ "unit_of_measurement": "L" });
        let converted = json!({ "unit_of_measurement": "m³", "value_template": "{{ value / 1000 }}" });
        assert_eq!(unit(&[converted.clone(), litres.clone(), json!({})]).as_deref(), Some("L"));
        assert_eq!(unit(&[converted]), None);
        assert_eq!(unit(&[litres.clone(), json!({ "unit_of_meas": "gal" }), litres]), None);
    }
}
