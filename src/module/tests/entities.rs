//! From `homeAssistant` in a module.yaml to the announcements and warnings.

use fogfun_core::value::{Address, TypeName};
use fogfun_mqtt::config::{DiscoveryEntity, Role, SessionConfig};
use fogfun_mqtt::home_assistant::announcement;
use serde_json::{Value, json};

use super::parse;

const TOPIC: &str = "home/kitchen/average";

fn egress(name: &str, entities: &str) -> String {
    let spec = "address: 'mqtt://b', topic: 'home/{caller.id}/average', format: json";
    format!(
        "---\nkind: fogfun.mqtt.v1/egress\nspec: {{id: home/{name}, {spec},\n  homeAssistant: {entities}}}\n"
    )
}

fn entities_of(session: &SessionConfig) -> &[DiscoveryEntity] {
    let Role::Egress(egress) = &session.role else { panic!("an ingress") };
    &egress.home_assistant
}

/// Returns the discovery topics and announcements for a record from `kitchen` to `topic`.
fn announced(entities: &str, topic: &str) -> Vec<(String, Value)> {
    let module = parse(&egress("mean-value", entities)).unwrap();
    assert_eq!(module.warnings, []);
    let caller = Address::new(TypeName::from_static("home/thermostat"), "kitchen").unwrap();
    let session = &module.at_brokers[0];
    entities_of(session)
        .iter()
        .filter_map(|entity| announcement(session, entity, Some(&caller), topic))
        .inspect(|record| assert!(record.retain))
        .map(|record| (record.topic.to_string(), serde_json::from_slice(&record.payload).unwrap()))
        .collect()
}

fn warnings(yaml: &str) -> String {
    parse(yaml).unwrap().warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn two_lines_make_an_entity_of_a_device() {
    let expected = json!({
        "name": "mean value", "unique_id": "fogfun/home/kitchen/average", "state_topic": TOPIC, "qos": 2,
        "device": { "identifiers": ["fogfun/kitchen"], "name": "kitchen", "manufacturer": "FogFun" },
        "device_class": "temperature", "unit_of_measurement": "°C",
        "value_template": "{% if value in ('', 'null') %}None{% else %}\
                           {{ value_json if value_json is string else value }}{% endif %}",
    });
    let found = announced("{component: sensor, deviceClass: temperature, unit: °C}", TOPIC);
    assert_eq!(found, [("homeassistant/sensor/fogfun/home_kitchen_average/config".to_owned(), expected)]);
}

#[test]
fn a_record_that_names_its_own_topic_makes_none() {
    assert_eq!(announced("{component: sensor}", "somewhere/else"), []);
}

#[test]
fn a_bool_or_a_word_from_a_template_is_spelt_like_the_payload() {
    let door = |more: &str| {
        let entity =
            format!("{{component: binary_sensor, valueTemplate: '{{{{ value_json.open }}}}'{more}}}");
        announced(&entity, TOPIC).remove(0).1
    };
    let expected = "{% if value in ('', 'null') %}None{% else %}\
                    {% set word %}{{ value_json.open }}{% endset %}\
                    {{ {\"0\":\"false\",\"1\":\"true\",\"false\":\"false\",\"off\":\"false\",\
                    \"on\":\"true\",\"true\":\"true\"}.get(word | trim | lower, word) }}{% endif %}";
    assert_eq!([&door("")["value_template"], &door("")["payload_on"]], [expected, "true"]);
    let own = door(", discovery: {payload_on: True, payload_off: False}");
    let expected = "{% if value in ('', 'null') %}None{% else %}{{ value_json.open }}{% endif %}";
    assert_eq!([&own["value_template"], &own["payload_on"]], [expected, "True"]);
}

#[test]
fn a_bool_is_the_state_of_every_component_that_is_on_or_off() {
    let entity = |component: &str, keys: &str| {
        announced(&format!("{{component: {component}, discovery: {{command_topic: a, {keys}}}}}"), TOPIC)
            .remove(0)
            .1
    };
    let has = |template: &Value, words: &str| template.as_str().unwrap().contains(words);
    for component in ["fan", "humidifier", "light", "siren"] {
        let plain = entity(component, if component == "humidifier" { "hum_cmd_t: b" } else { "" });
        assert!(has(&plain["state_value_template"], r#""off":"OFF","on":"ON","true":"ON"}"#), "{plain}");
        assert!(plain["payload_on"].is_null() && plain["value_template"].is_null(), "{plain}");
    }
    let own_words = entity("switch", "payload_on: open, payload_off: shut");
    assert!(has(&own_words["value_template"], r#"{"false":"shut","true":"open"}"#), "{own_words}");
    let inverted = entity("light", "payload_on: 'false', payload_off: 'true'");
    assert!(!has(&inverted["state_value_template"], ".get("), "{inverted}");
    assert!(entity("light", "schema: json")["state_value_template"].is_null());
}

fn value_template(component: &str, keys: &str) -> String {
    let entity = format!("{{component: {component}, discovery: {{{keys}}}}}");
    announced(&entity, TOPIC)[0].1["value_template"].as_str().unwrap().to_owned()
}

#[test]
fn an_absent_value_is_unknown_unless_the_component_can_show_an_empty_text() {
    for component in
        ["lock", "cover", "valve", "alarm_control_panel", "device_tracker", "date", "datetime", "time"]
    {
        let template = value_template(component, "command_topic: a");
        assert!(template.starts_with("{% if value in ('', 'null') %}None{% else %}"), "{component}");
    }
    assert!(!value_template("text", "command_topic: a").contains("None"));
}

#[test]
fn an_absent_value_becomes_the_users_reset_payload() {
    let template = value_template("lock", "command_topic: a, payload_reset: gone");
    assert!(template.starts_with(r#"{% if value in ('', 'null') %}{{ "gone" }}{% else %}"#), "{template}");
}

#[test]
fn a_bool_is_the_state_of_a_lock_a_cover_and_a_valve() {
    for (component, keys, words) in [
        ("lock", "command_topic: a", r#"{"false":"UNLOCKED","true":"LOCKED"}"#),
        ("cover", "", r#"{"false":"closed","true":"open"}"#),
        ("valve", "", r#"{"false":"closed","true":"open"}"#),
        ("valve", "state_open: flowing", r#"{"false":"closed","true":"flowing"}"#),
    ] {
        let template = value_template(component, keys);
        assert!(template.contains(words), "{template}");
    }
    assert!(!value_template("valve", "state_open: 'false', state_closed: 'true'").contains(".get("));
}

#[test]
fn a_json_string_loses_its_quotes_unless_the_user_expects_them() {
    let unquotes = |component: &str, keys: &str| {
        let entity = format!("{{component: {component}, discovery: {{command_topic: a, {keys}}}}}");
        let found = announced(&entity, TOPIC).remove(0).1;
        found["value_template"].as_str().is_some_and(|template| template.contains("value_json is string"))
    };
    assert!(unquotes("select", "options: [eco, comfort]"));
    assert!(unquotes("text", "max: 9"));
    assert!(unquotes("switch", "payload_on: OPEN"));
    assert!(!unquotes("select", r#"options: ['"eco"', '"comfort"']"#));
    assert!(!unquotes("switch", r#"payload_on: '"OPEN"'"#));
    assert!(!unquotes("light", "schema: json"));
}

#[test]
fn a_suffix_makes_a_second_entity_on_a_topic() {
    let found = announced("[{component: sensor}, {component: sensor, suffix: peak}]", TOPIC);
    let [(first_at, first), (second_at, second)] = &found[..] else { panic!("{found:?}") };
    assert_eq!(first_at, "homeassistant/sensor/fogfun/home_kitchen_average/config");
    assert!(second_at.starts_with("homeassistant/sensor/fogfun/home_kitchen_average_peak_"), "{second_at}");
    assert_eq!(first["unique_id"], "fogfun/home/kitchen/average");
    assert_eq!(second["unique_id"], "fogfun/home/kitchen/average#peak");
    assert_eq!([&second["name"], &second["state_topic"]], ["peak", TOPIC]);
}

#[test]
fn egresses_whose_entities_overwrite_each_other_get_a_warning() {
    let module = |second| egress("mean", "{component: sensor}") + &egress("peak", second);
    let same = module("{component: sensor}");
    assert!(warnings(&same).contains("`home/mean` and `home/peak` overwrite each other"));
    assert!(parse(&same).unwrap().at_brokers.iter().all(|session| entities_of(session)[0].is_contested));
    for second in ["{component: sensor, suffix: peak}", "{component: binary_sensor}"] {
        assert_eq!(warnings(&module(second)), "");
    }
}

#[test]
fn the_discovery_prefix_can_be_another_topic() {
    let found = announced("{component: sensor, discoveryPrefix: site/ha}", TOPIC);
    assert_eq!(found[0].0, "site/ha/sensor/fogfun/home_kitchen_average/config");
    for wrong in ["ha/", "ha/#", "'{caller.id}'", "$share/a"] {
        let entity = format!("{{component: sensor, discoveryPrefix: {wrong} }}");
        assert!(parse(&egress("mean", &entity)).is_err(), "{wrong}");
    }
}

#[test]
fn any_key_reaches_the_announcement() {
    let keys = "command_topic: 'home/{caller.id}/set', options: [1, true], expire_after: 300, retain: true, \
                payload_available: true, name: null, device: {model: '{caller.id} 2', sw_version: 1.10}, \
                value_template: '{{ value }}'";
    let (topic, found) = announced(&format!("{{component: select, discovery: {{{keys}}}}}"), TOPIC).remove(0);
    assert_eq!(topic, "homeassistant/select/fogfun/home_kitchen_average/config");
    let expected = json!({
        "name": null, "unique_id": "fogfun/home/kitchen/average", "state_topic": TOPIC, "qos": 2,
        "command_topic": "home/kitchen/set", "options": ["1", "true"], "expire_after": 300, "retain": true,
        "payload_available": "true", "value_template": "{{ value }}",
        "device": {
            "identifiers": ["fogfun/kitchen"], "name": "kitchen", "manufacturer": "FogFun",
            "model": "kitchen 2", "sw_version": "1.10",
        },
    });
    assert_eq!(found, expected);
}

#[test]
fn settings_that_home_assistant_would_drop_get_a_warning() {
    for (settings, expected) in [
        ("sensor, deviceClass: temperature, unit: C", "use `K` or `°C` or `°F`"),
        ("sensor, deviceClass: timestamp, unit: s", "leave the unit out"),
        ("sensor, deviceClass: temprature", "did you mean `temperature`?"),
        ("sensor, discovery: {device_class: door}", "the device class `door`"),
        ("sensor, stateClass: total-increasing", "did you mean `total_increasing`?"),
        ("binary_sensor, deviceClass: humidity", "the device class `humidity`"),
        ("binary_sensor, unit: W", "ignores the unit"),
        ("senser", "did you mean `sensor`?"),
        ("switch", "without `command_topic`"),
        ("event", "an `event` without `event_types`"),
        ("alarm_control_panel", "an `alarm_control_panel` without"),
        ("humidifier, deviceClass: Dehumidifier", "the device class `Dehumidifier`"),
        ("sensor, deviceClass: Power, unit: V", "refuses the unit `V`"),
        ("humidifier, discovery: {command_topic: a}", "without `target_humidity_command_topic`"),
        ("humidifier, deviceClass: humidity", "the device class `humidity`"),
        ("cover, deviceClass: garage_door", "the device class `garage_door`"),
        ("valve, deviceClass: heat", "the device class `heat`"),
        ("button, deviceClass: reboot", "the device class `reboot`"),
        ("event, deviceClass: door", "the device class `door`"),
        ("update, deviceClass: software", "the device class `software`"),
        ("sensor, deviceClass: current, unit: \u{b5}A", "or `\u{3bc}A`"),
        ("sensor, stateClass: measurement_angle", "add `unit: °`"),
        ("sensor, discovery: {icon: fan}", "`mdi:fan`"),
        ("sensor, discovery: {entity_category: config}", "only be `diagnostic`"),
        ("sensor, discovery: {options: [a, b]}", "add `deviceClass: enum`"),
        ("sensor, discovery: {object_id: hall}", "add `default_entity_id: sensor.hall`"),
        (
            "number, deviceClass: date, discovery: {command_topic: a}",
            "does not create a `number` with this `device_class`",
        ),
    ] {
        let found = warnings(&egress("a", &format!("{{component: {settings}}}")));
        assert!(found.starts_with("module.yaml:4:") && found.contains(expected), "{settings}: {found}");
    }
    for settings in [
        "pm25, unit: \u{b5}g/m³",
        "pm25, unit: \u{3bc}g/m³",
        "monetary, unit: EUR",
        "aqi",
        "wind_direction, stateClass: measurement_angle, unit: °",
        "enum, discovery: {options: [a], icon: 'mdi:fan', entity_category: diagnostic}",
        "aqi, discovery: {object_id: hall, default_entity_id: sensor.hall}",
    ] {
        assert_eq!(warnings(&egress("a", &format!("{{component: sensor, deviceClass: {settings}}}"))), "");
    }
}

#[test]
fn a_cover_and_a_valve_have_device_classes_of_their_own() {
    for entity in ["{component: cover, deviceClass: garage}", "{component: valve, deviceClass: water}"] {
        assert_eq!(warnings(&egress("a", entity)), "");
    }
}

#[test]
fn a_device_class_may_have_capital_letters() {
    assert_eq!(warnings(&egress("a", "{component: cover, deviceClass: Damper}")), "");
}

#[test]
fn settings_that_cannot_be_announced_are_errors() {
    for (entities, expected) in [
        ("{component: a/b}", "expected a component"),
        ("[{component: sensor}, {component: binary_sensor}]", "needs a `suffix`"),
        ("{component: sensor, discovery: icon}", "expected a mapping"),
        ("{component: sensor, discovery: {icon: '{caller.type}'}}", "`{caller.type}` is not in the topic"),
        ("{component: sensor, discovery: {value_template: '{caller.id}'}}", "would run it as code"),
    ] {
        let found = parse(&egress("a", entities)).unwrap_err();
        assert!(found.contains(expected), "{entities}: {found}");
    }
}
