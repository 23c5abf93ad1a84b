//! The lines with which `dev` shows how to send a first record.

use fogfun_core::admin::objects::Declarations;
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::value::percent::percent_encoded;
use fogfun_http::config::{AllowedTargets, HttpConfig, HttpRole, RequestFormat};
use fogfun_mqtt::config::{IdPart, IdSource, PayloadFormat, Subscription};
use fogfun_objects::examples::{self as declared, ExampleInput};
use serde_json::{Value, json};

/// Returns a line that sends a record to `subscription`. `declarations` are those of the running code.
pub(super) fn record(subscription: &Subscription, declarations: &str) -> String {
    let topic = subscription.pattern.example();
    let declared = declared_json(subscription, declarations);
    match (subscription.format, &declared) {
        (PayloadFormat::Text, Some(Value::String(choice))) => return format!("{topic} {choice}"),
        (_, Some(Value::Number(choice))) => return format!("{topic} {choice}"),
        (PayloadFormat::Number, _) => return format!("{topic} {}", subscription.example_number()),
        _ => {}
    }
    // A method may take its text as a bool or as an optional number, and `1` fits those too.
    if subscription.format == PayloadFormat::Text && subscription.method.is_some() {
        return format!("{topic} 1");
    }
    if subscription.format != PayloadFormat::Json {
        return format!("{topic} {}", payload(&topic, subscription.format));
    }

    let mut json = declared.unwrap_or_else(|| guessed_json(&topic));
    add_id_fields(&mut json, &subscription.id);
    format!("{topic} {}", spaced(&json))
}

/// Returns a payload with the fields that the subscription's method declares.
fn declared_json(subscription: &Subscription, declarations: &str) -> Option<Value> {
    let function_type = subscription.targets.first()?.as_str();
    let method = subscription.method.as_deref()?;
    let captures: Vec<&str> = subscription.pattern.capture_names().collect();
    declared::payload(declarations, function_type, method, ExampleInput::Topic { captures: &captures })
}

/// Returns a `curl` command that sends a record to `http`, if that is an ingress with FogFun's own HTTP API.
/// It addresses a class's fixed id, if `declarations` have one.
pub(super) fn webhook(http: &HttpConfig, declarations: &str) -> Option<String> {
    let HttpRole::Ingress(ingress) = &http.role else { return None };
    let function = match &ingress.targets {
        AllowedTargets::Listed(listed) => match listed.first()? {
            ServedTypes::Function(function) => function.to_string(),
            ServedTypes::Namespace(namespace) => format!("{namespace}/NAME"),
        },
        AllowedTargets::Every => "NAMESPACE/NAME".to_owned(),
    };
    let method = ingress.methods_of(&function).first().copied();
    let json = method.and_then(|it| declared::payload(declarations, &function, it, ExampleInput::Request));
    let body = match json {
        Some(json) => format!("--json {}", shell_quoted(&spaced(&json))),
        None => "-d your_field=1".to_owned(),
    };

    let method = method.map(|method| format!("/{method}")).unwrap_or_default();
    let fixed_id = Declarations::parse(declarations).objects.remove(&function).and_then(|class| class.id);
    let id = percent_encoded(fixed_id.as_deref().unwrap_or("kitchen"));

    let listen = http.listen;
    let path = &ingress.path;
    let place = if listen.ip().is_unspecified() {
        format!("localhost:{}", listen.port())
    } else {
        listen.to_string()
    };
    (ingress.dialect == RequestFormat::Fogfun)
        .then(|| format!("curl {body} http://{place}{path}/{function}/{id}{method}"))
}

/// Returns a payload for a function that declares nothing about it.
pub(super) fn payload(topic: &str, format: PayloadFormat) -> String {
    match format {
        PayloadFormat::Number => "21.5".to_owned(),
        PayloadFormat::Text | PayloadFormat::Raw => "hello".to_owned(),
        PayloadFormat::Json => spaced(&guessed_json(topic)),
    }
}

/// Returns a payload for a function that declares no fields. It has `your_field`, or `temperature` for the
/// topic that `fogfun new` writes.
fn guessed_json(topic: &str) -> Value {
    if topic.ends_with("temperature") { json!({ "temperature": 21.5 }) } else { json!({ "your_field": 1 }) }
}

fn spaced(json: &Value) -> String {
    json.to_string().replace("\":", "\": ").replace(",\"", ", \"")
}

/// Adds the fields from which the id is read, unless `json` has them.
fn add_id_fields(json: &mut Value, id: &IdSource) {
    match id {
        IdSource::JsonPointer(pointer) => add_field(json, pointer),
        IdSource::Template(parts) => {
            for part in parts {
                if let IdPart::JsonPointer(pointer) = part {
                    add_field(json, pointer);
                }
            }
        }
        _ => {}
    }
}

fn add_field(mut json: &mut Value, pointer: &str) {
    for key in pointer.split('/').skip(1) {
        if !json.is_object() {
            *json = Value::Null;
        }
        json = &mut json[key.replace("~1", "/").replace("~0", "~").as_str()];
    }
    if json.is_null() {
        *json = "a".into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_a_fraction_only_if_its_type_accepts_one() {
        for (keys, expected) in [
            ("", " 21.5"),
            ("valueType: io.statefun.types/float,", " 21.5"),
            ("valueType: io.statefun.types/int,", " 21"),
            ("valueType: fogfun.types/json,", " 21"),
        ] {
            let yaml = format!(
                "kind: fogfun.mqtt.v1/ingress\nspec: {{id: a/in, address: 'mqtt://b', \
                 topics: [{{topic: 'in/{{id}}', format: number, {keys} targets: [a/f]}}]}}"
            );
            let module = fogfun_module::Specification::parse("m", &yaml, &|_| None).unwrap();
            let line = record(&module.at_brokers[0].subscriptions()[0], "");
            assert!(line.ends_with(expected), "{line}");
        }
    }

    #[test]
    fn the_text_for_a_method_fits_a_number_and_a_bool() {
        let yaml = "kind: fogfun.mqtt.v1/ingress\nspec: {id: a/in, address: 'mqtt://b', \
                    topics: [{topic: 'in/{id}', format: text, method: level, targets: [a/f]}]}";
        let module = fogfun_module::Specification::parse("m", yaml, &|_| None).unwrap();
        assert_eq!(record(&module.at_brokers[0].subscriptions()[0], ""), "in/kitchen 1");
    }

    #[test]
    fn only_a_topic_of_temperatures_gets_a_temperature() {
        assert_eq!(payload("home/kitchen/temperature", PayloadFormat::Json), r#"{"temperature": 21.5}"#);
        assert_eq!(payload("home/kitchen/door", PayloadFormat::Json), r#"{"your_field": 1}"#);
    }

    /// Returns the declarations of a class `a/f`, whose method `m` has these parameters.
    fn declarations(language: &str, parameters: &[Value]) -> String {
        let method = json!({
            "name": "m", "is_input": true, "is_sent": false, "timer_keys": [], "parameters": parameters,
        });
        let attribute = |shape: Value| json!({ "name": "", "type": shape, "is_required": true });
        let tree = json!({
            "on": attribute(json!(["bool"])),
            "parts": attribute(json!(["list", ["dataclass", "Tree"]])),
        });
        let class = json!({ "language": language, "methods": { "m": method } });
        json!({ "classes": { "a/f": class }, "dataclasses": { "Tree": tree } }).to_string()
    }

    fn positional(name: &str, shape: &Value) -> Value {
        json!({
            "name": name, "key": name, "type": shape,
            "is_required": true, "is_positional": true, "is_named": false,
        })
    }

    fn keyword(name: &str, shape: &Value) -> Value {
        let mut parameter = positional(name, shape);
        parameter["is_positional"] = false.into();
        parameter
    }

    fn record_for(id: &str, declarations: &str) -> String {
        let yaml = format!(
            "kind: fogfun.mqtt.v1/ingress\nspec: {{id: a/in, address: 'mqtt://b', \
             topics: [{{topic: 'in/{{room}}', id: '{id}', format: json, method: m, targets: [a/f]}}]}}"
        );
        let module = fogfun_module::Specification::parse("m", &yaml, &|_| None).unwrap();
        record(&module.at_brokers[0].subscriptions()[0], declarations)
    }

    #[test]
    fn the_payload_has_the_fields_that_the_method_declares() {
        let humidity = keyword("humidity", &json!(["optional", ["float"]]));
        let mode = keyword("mode", &json!(["enum", ["ECO", "eco"], ["OFF", "off"]]));
        let capture = keyword("room", &json!(["str"]));
        let tree = positional("tree", &json!(["dataclass", "Tree"]));
        let any_keys = positional("all", &json!(["dict", ["str"], ["Any"]]));
        for (language, parameters, expected) in [
            ("python", vec![humidity, mode, capture], r#"{"humidity": 21.5, "mode": "eco"}"#),
            ("python", vec![tree.clone()], r#"{"on": true, "parts": []}"#),
            ("rust", vec![tree], r#"{"on": true, "parts": []}"#),
            ("rust", vec![positional("levels", &json!(["list", ["u8"]]))], "[1]"),
            ("python", vec![any_keys], r#"{"your_field": 1}"#),
            ("python", vec![], r#"{"your_field": 1}"#),
        ] {
            let line = record_for("{room}", &declarations(language, &parameters));
            assert_eq!(line, format!("in/kitchen {expected}"));
        }
    }

    #[test]
    fn a_payload_that_is_an_enum_or_a_literal_is_one_of_its_values() {
        let choices =
            [(json!(["choice", "up", "down"]), "text", "up"), (json!(["enum", ["LOW", 3]]), "number", "3")];
        for (shape, format, expected) in choices {
            let yaml = format!(
                "kind: fogfun.mqtt.v1/ingress\nspec: {{id: a/in, address: 'mqtt://b', \
                 topics: [{{topic: 'in/{{id}}', format: {format}, method: m, targets: [a/f]}}]}}"
            );
            let module = fogfun_module::Specification::parse("m", &yaml, &|_| None).unwrap();
            let declarations = declarations("python", &[positional("x", &shape)]);
            let line = record(&module.at_brokers[0].subscriptions()[0], &declarations);
            assert_eq!(line, format!("in/kitchen {expected}"));
        }
    }

    #[test]
    fn a_field_that_holds_the_id_keeps_its_declared_type() {
        let declarations = declarations("python", &[keyword("unit", &json!(["int"]))]);
        assert_eq!(record_for("{/model}-{/unit}", &declarations), r#"in/kitchen {"model": "a", "unit": 1}"#);
    }

    #[test]
    fn a_request_to_an_object_in_rust_names_the_parameters() {
        let declarations = declarations("rust", &[positional("litres", &json!(["u32"]))]);
        let json = declared::payload(&declarations, "a/f", "m", ExampleInput::Request);
        assert_eq!(json, Some(json!({ "litres": 1 })));
    }
}
