//! Writes the wiring of objects as documents of `module.yaml`, with the ids that Python's classes have.
//!
//! A YAML comment names the line of Rust that each part comes from, for the node's errors. The node also
//! checks the keys that the user has written in attributes.

use std::collections::BTreeMap;
use std::fmt::Write;

use fogfun_core::value::json::JSON_TYPENAME;
use serde_json::{Map, Value, json};

use crate::class::{Class, Input, InputKind};
use crate::egress::{Egress, ValueKind};
use crate::encoding::BYTES_TYPENAME;
use crate::fields::StoredField;
use crate::message_ids::{expand_message_id, taken_keys};
use crate::outputs::DestinationKind;
use crate::served_class::ServedClass;
use crate::shape::{Kind, Shape};

/// The limit, in both directions, announced for a settable number. Home Assistant's default range is 1 to
/// 100, and it refuses values outside the range.
const NUMBER_MAX: i64 = 1_000_000;

/// What an [`App`](crate::App) says about all its objects.
pub(crate) struct AppSettings {
    pub(crate) name: String,
    pub(crate) place: String,
    pub(crate) zone: Option<String>,
    /// The latitude and the longitude.
    pub(crate) position: Option<(f64, f64)>,
    pub(crate) port: u16,
}

/// The entries of an ingress's list, each with its source location.
type Entries = Vec<(Value, &'static str)>;

#[derive(Default)]
pub(crate) struct ModuleYamlBuilder {
    topics: Entries,
    schedules: Entries,
    requests: Entries,
    /// The kind, the spec and the source location of each egress.
    egresses: Vec<(&'static str, Value, &'static str)>,
    /// The keys that tell the node whether an MQTT egress serves an output or only fields, by its id.
    sources: BTreeMap<String, Value>,
    /// The keys of the payload that each method with a message id takes, by `NAMESPACE/NAME/METHOD`.
    method_keys: BTreeMap<String, Vec<String>>,
    pub(crate) mistakes: Vec<String>,
}

impl ModuleYamlBuilder {
    pub(crate) fn add(&mut self, served: &ServedClass) {
        let class = &served.class;
        for (index, method) in class.methods.iter().enumerate() {
            for input in &method.inputs {
                self.add_input(served, index, input);
            }
        }
        for field in served.fields.iter().filter(|field| field.on_set.is_none()) {
            self.add_setter(class, field, Value::Null);
        }
        for egress in &class.egresses {
            let is_its_setter =
                |field: &&StoredField| field.setter.is_some() && field.declared.name == egress.name;
            self.add_egress(egress, served.fields.iter().find(is_its_setter));
            self.add_source(served, egress);
        }
    }

    fn add_input(&mut self, served: &ServedClass, index: usize, Input { kind, place }: &Input) {
        let class = &served.class;
        let method = &class.methods[index];
        let set_by = |topic: &str| {
            let is_set = |field: &&StoredField| {
                field.declared.topic.as_ref().map(|it| it.0) == topic.strip_suffix("/set")
            };
            served.fields.iter().filter(|field| field.on_set == Some(index)).find(is_set)
        };
        match kind {
            InputKind::Topic(topic, keys) if let Some(field) = set_by(topic) => {
                self.add_setter(class, field, module_keys(keys));
            }
            InputKind::Topic(topic, keys) => {
                let payload = method.payloads().next().map(|parameter| &parameter.shape);
                let keys = module_keys(keys);
                if !keys["messageId"].is_null()
                    && let Some(taken) = taken_keys(payload, &served.structs)
                {
                    self.method_keys.insert(format!("{}/{}", class.function_type, method.stored), taken);
                }
                self.add_topic(class, topic, keys, payload, method.stored, place);
            }
            InputKind::Schedule(keys) => {
                let mut entry = json!({"name": method.stored, "targets": [class.function_type.as_str()]});
                let has_state = !served.fields.is_empty()
                    || !class.tables.is_empty()
                    || class.methods.iter().any(|it| it.windows().is_some());
                match keys["id"].as_str().or(class.id.as_deref()) {
                    Some(id) => entry["id"] = id.into(),
                    None if has_state => entry["ids"] = "all".into(),
                    None => self.add_mistake(
                        place,
                        "a struct without fields has no objects to call: add `id = \"…\"`",
                    ),
                }
                self.schedules.push((merged(module_keys(keys), entry), place));
            }
            InputKind::Request => {
                self.requests.push((json!(format!("{}/{}", class.function_type, method.stored)), place))
            }
            InputKind::Message | InputKind::Forget => {}
        }
    }

    /// Subscribes to the topic `…/set` of a settable field. `of_method` has the keys of the user's own method
    /// on that topic, if there is one.
    fn add_setter(&mut self, class: &Class, field: &StoredField, of_method: Value) {
        if let (Some(setter), Some((topic, keys))) = (&field.setter, &field.declared.topic) {
            // Released programs publish a field with QoS 0, and rely on the broker to queue its commands.
            let qos = if keys["qos"] == 0 { &Value::Null } else { &keys["qos"] };
            let keys =
                merged(json!({"retained": "ignored", "broker": keys["broker"], "qos": qos}), of_method);
            self.add_topic(
                class,
                &format!("{topic}/set"),
                keys,
                Some(&field.shape),
                setter,
                field.declared.place,
            );
        }
    }

    fn add_topic(
        &mut self,
        class: &Class,
        topic: &str,
        keys: Value,
        payload: Option<&Shape>,
        method: &str,
        place: &'static str,
    ) {
        let Some(id) = class.id_of_topic(topic, &keys) else {
            let remedy = "write `{id}` in it, or add `id = \"…\"` here or to `#[function]`";
            return self.add_mistake(
                place,
                &format!(
                    "the topic does not say which object gets the record: \
                {remedy}"
                ),
            );
        };
        let has_pointer = id.contains("{/") || keys["messageId"].is_string();
        let (format, value_type) = if has_pointer { ("json", None) } else { decoding(payload) };
        let mut entry =
            json!({"topic": topic, "id": id, "targets": [class.function_type.as_str()], "method": method});
        if keys["format"].is_null() {
            entry = merged(entry, json!({"format": format, "valueType": value_type}));
        }

        let reads_json = keys["format"] == "json" || payload.is_none() || decoding(payload).0 == "json";
        let mut entry = merged(entry, keys);
        match expand_message_id(&mut entry, reads_json) {
            Ok(()) => self.topics.push((entry, place)),
            Err(mistake) => self.add_mistake(place, &mistake),
        }
    }

    /// Equal outputs share an egress.
    fn add_egress(&mut self, egress: &Egress, settable: Option<&StoredField>) {
        let (kind, spec) = match egress.destination.to {
            DestinationKind::Egress(_) => return,
            DestinationKind::Topic(topic) => ("fogfun.mqtt.v1/egress", mqtt_spec(egress, topic)),
            DestinationKind::Function(name) => {
                let answers = egress.has_answers.then_some(true);
                (
                    "fogfun.http.v1/egress",
                    json!({"id": egress.id.as_str(), "function": name, "answers": answers}),
                )
            }
            DestinationKind::Url { method, url, .. } => {
                ("fogfun.http.v1/egress", http_spec(egress, method, url))
            }
        };
        let mut spec = merged(spec, json!({"retain": egress.destination.is_retained.then_some(true)}));
        if !egress.entities.is_empty() {
            let controls = [settable].into_iter().chain(std::iter::repeat(None));
            let entities =
                egress.entities.iter().zip(controls).map(|(keys, field)| entity(egress, keys, field));
            spec["homeAssistant"] = entities.collect();
        }
        let spec = with_caller(merged(spec, module_keys(&egress.keys)));
        match self.egresses.iter().find(|(_, other, _)| other["id"] == spec["id"]) {
            None => self.egresses.push((kind, spec, egress.place)),
            Some((.., place)) if egress.receiver.is_some() => {
                let verb = if egress.has_answers { "ask" } else { "publish to" };
                let text = format!(
                    "the output at {place} has the name {} too: {verb} that constant, or choose another name",
                    egress.id
                );
                self.add_mistake(egress.place, &text);
            }
            Some((_, other, _)) if *other == spec => {}
            Some((.., place)) => {
                let text = format!(
                    "this output differs from the one at {place}, but both would be the egress {}: make them \
                     equal, or give one `#[egress(id = \"…\")]`",
                    egress.id
                );
                self.add_mistake(egress.place, &text);
            }
        }
    }

    fn add_source(&mut self, served: &ServedClass, egress: &Egress) {
        let DestinationKind::Topic(topic) = egress.destination.to else { return };
        let source = self.sources.entry(egress.id.to_string()).or_insert_with(|| json!({"source": "field"}));
        if served.fields.iter().all(|field| field.declared.name != egress.name) {
            let own_topic = (!egress.levels.is_empty()).then_some(topic);
            *source = json!({"source": "output", "sourceTopic": own_topic});
        }
    }

    fn add_mistake(&mut self, place: &str, text: &str) {
        self.mistakes.push(format!("{place}: {text}"));
    }

    pub(crate) fn text(&self, settings: &AppSettings) -> String {
        let AppSettings { name, place, zone, position, port } = settings;
        let mut documents = Vec::new();
        if let Some(zone) = zone {
            documents.push(document("fogfun.time.v1/settings", &json!({"timeZone": zone}), place));
        }
        documents.extend(self.mqtt_ingresses(settings));
        if !self.schedules.is_empty() {
            let (latitude, longitude) = position.unzip();
            let spec =
                json!({"id": format!("{name}/schedules"), "latitude": latitude, "longitude": longitude});
            documents.push(
                document("fogfun.schedule.v1/ingress", &spec, place) + &list("schedules", &self.schedules),
            );
        }
        if !self.requests.is_empty() {
            let paths = self.requests.iter().filter_map(|(path, _)| path.as_str()?.rsplit_once('/'));
            let mut targets: Vec<&str> = paths.map(|(function_type, _)| function_type).collect();
            targets.dedup();
            let spec = json!({"id": format!("{name}/http"), "port": port, "targets": targets});
            documents
                .push(document("fogfun.http.v1/ingress", &spec, place) + &list("methods", &self.requests));
        }
        for (kind, spec, place) in &self.egresses {
            let source = spec["id"].as_str().and_then(|id| self.sources.get(id));
            documents.push(document(kind, &merged(spec.clone(), source.cloned().unwrap_or_default()), place));
        }
        documents.join("---\n")
    }

    /// Returns one `module.yaml` ingress document for each broker.
    fn mqtt_ingresses(&self, AppSettings { name, place, .. }: &AppSettings) -> Vec<String> {
        let mut by_broker = BTreeMap::<Option<String>, Entries>::new();
        for (mut entry, place) in self.topics.clone() {
            let broker = entry["broker"].take().as_str().map(str::to_owned);
            by_broker.entry(broker).or_default().push((merged(json!({}), entry), place));
        }
        let ingress = |(broker, topics): (Option<String>, Entries)| {
            let id = format!("{name}/{}", broker.as_deref().unwrap_or("mqtt"));
            let method_keys = Some(&self.method_keys).filter(|keys| !keys.is_empty());
            let spec = json!({"id": id, "broker": broker, "methodKeys": method_keys});
            let place = if broker.is_some() { topics[0].1 } else { place };
            document("fogfun.mqtt.v1/ingress", &spec, place) + &list("topics", &topics)
        };
        by_broker.into_iter().map(ingress).collect()
    }
}

/// Returns the format and the value type in which the node reads a payload of this shape.
fn decoding(payload: Option<&Shape>) -> (&'static str, Option<&'static str>) {
    match payload {
        Some(shape) if !shape.is_bytes() => match shape.present() {
            // As JSON, an integer of any size stays exact.
            _ if shape.kind() == Kind::Int => ("number", Some(JSON_TYPENAME)),
            _ if shape.kind() == Kind::Float => ("number", None),
            Shape::Scalar(_) | Shape::Choice(_) => ("text", None),
            _ => ("json", None),
        },
        _ => ("raw", Some(BYTES_TYPENAME)),
    }
}

/// If the topic has placeholders besides `{id}`, the egress gets no `topic`: each record carries its own.
fn mqtt_spec(egress: &Egress, topic: &str) -> Value {
    if !egress.levels.is_empty() {
        return json!({"id": egress.id.as_str()});
    }
    let format = if egress.takes == ValueKind::Bytes { "raw" } else { "text" };
    json!({"id": egress.id.as_str(), "topic": topic, "format": format})
}

fn http_spec(egress: &Egress, method: &str, url: &str) -> Value {
    let format = match egress.takes {
        ValueKind::Text => "text",
        ValueKind::Bytes => "raw",
        ValueKind::Bool | ValueKind::Other => "json",
    };
    let answers = egress.has_answers.then_some(true);
    json!({"id": egress.id.as_str(), "url": url, "method": method, "format": format, "answers": answers})
}

/// Completes a Home Assistant entity with what its type implies. The user's keys win.
fn entity(egress: &Egress, keys: &Value, settable: Option<&StoredField>) -> Value {
    let keys = module_keys(keys);
    let name =
        keys["suffix"].as_str().map_or_else(|| egress.name.replace('_', " ").to_lowercase(), str::to_owned);
    let component = if egress.takes == ValueKind::Bool { "binary_sensor" } else { "sensor" };
    let mut entity = json!({"component": component, "name": name});
    if let (Some(field), Some(topic)) = (settable, egress.topic()) {
        entity = merged(entity, control(field.shape.present(), topic, &keys));
    }
    let discovery = merged(entity["discovery"].take(), keys["discovery"].clone());
    merged(merged(entity, keys), json!({"discovery": discovery}))
}

fn control(shape: &Shape, topic: &str, keys: &Value) -> Value {
    let component = keys["component"].as_str().unwrap_or(match shape.kind() {
        Kind::Bool => "switch",
        Kind::Int | Kind::Float | Kind::Decimal => "number",
        Kind::Choice => "select",
        _ => "text",
    });
    let further = match (component, shape) {
        ("number", _) => {
            json!({"min": -NUMBER_MAX, "max": NUMBER_MAX, "step": if shape.kind() == Kind::Int { 1.0 } else { 0.01 }})
        }
        ("select", Shape::Choice(options)) => json!({"options": options}),
        _ if shape.kind() == Kind::Bool => bool_payloads(component, keys),
        _ => Value::Null,
    };
    json!({"component": component, "discovery": merged(json!({"command_topic": format!("{topic}/set")}), further)})
}

/// Returns the discovery keys with which a component's commands and states are `true` and `false`. The node
/// itself announces those of a switch.
fn bool_payloads(component: &str, keys: &Value) -> Value {
    let pair = |of_true: &str, of_false: &str| json!({of_true: "true", of_false: "false"});
    // The user's template yields Home Assistant's own words for the states.
    let has_template = !keys["valueTemplate"].is_null() || !keys["discovery"]["value_template"].is_null();
    let states = |of_true, of_false| if has_template { Value::Null } else { pair(of_true, of_false) };
    match component {
        "fan" | "humidifier" | "light" => pair("payload_on", "payload_off"),
        // Without a template, a siren's command is a JSON object.
        "siren" => merged(pair("payload_on", "payload_off"), json!({"command_template": "{{ value }}"})),
        "lock" => merged(pair("payload_lock", "payload_unlock"), states("state_locked", "state_unlocked")),
        "cover" | "valve" => {
            merged(pair("payload_open", "payload_close"), states("state_open", "state_closed"))
        }
        _ => Value::Null,
    }
}

/// Spells the keys of an attribute as `module.yaml` does: `give_up_after` becomes `giveUpAfter`, and a
/// `Duration` a text. The keys within `headers` or `discovery` stay.
fn module_keys(keys: &Value) -> Value {
    let mut spelled = Map::new();
    for (key, value) in keys.as_object().into_iter().flatten() {
        let mut words = key.split('_');
        let mut name = words.next().unwrap_or_default().to_owned();
        for word in words {
            let mut letters = word.chars();
            name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
            name.extend(letters);
        }
        let value = match serde_json::from_value::<std::time::Duration>(value.clone()) {
            Ok(duration) if value.is_object() => format!("{} ms", duration.as_millis()).into(),
            _ => value.clone(),
        };
        spelled.insert(name, value);
    }
    spelled.into()
}

/// Merges two JSON objects, preferring `winning`. Skips `null` values, and returns `null` if no key is left.
fn merged(base: Value, winning: Value) -> Value {
    let mut all = Map::new();
    for part in [base, winning] {
        if let Value::Object(keys) = part {
            all.extend(keys.into_iter().filter(|(_, value)| !value.is_null()));
        }
    }
    if all.is_empty() { Value::Null } else { all.into() }
}

fn with_caller(value: Value) -> Value {
    match value {
        Value::Object(keys) => keys.into_iter().map(|(key, value)| (key, with_caller(value))).collect(),
        Value::Array(items) => items.into_iter().map(with_caller).collect(),
        Value::String(text) => text.replace("{id}", "{caller.id}").into(),
        other => other,
    }
}

/// Writes the values as JSON, which is valid YAML.
fn document(kind: &str, spec: &Value, place: &str) -> String {
    let mut text = format!("kind: {kind}  # {place}\nspec:\n");
    for (key, value) in spec.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        let _always = writeln!(text, "  {key}: {value}");
    }
    text
}

fn list(key: &str, entries: &Entries) -> String {
    let mut text = format!("  {key}:\n");
    for (entry, place) in entries {
        let _always = writeln!(text, "    - {entry}  # {place}");
    }
    text
}
