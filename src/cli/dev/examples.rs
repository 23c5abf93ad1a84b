//! The lines with which `dev` shows how to send a first record.

use std::path::Path;

use fogfun_core::remote::config::ServedTypes;
use fogfun_core::value::percent::percent_encoded;
use fogfun_http::config::{AllowedTargets, HttpConfig, HttpRole, RequestFormat};
use fogfun_mqtt::config::{IdPart, IdSource, PayloadFormat, Subscription};
use serde_json::Value;

use crate::cli::addresses::class_of;

/// Returns a line that sends a record to `subscription`.
pub(super) fn record(subscription: &Subscription) -> String {
    let topic = subscription.pattern.example();
    if subscription.format == PayloadFormat::Number {
        return format!("{topic} {}", subscription.example_number());
    }
    // A method may take its text as a bool or as an optional number, and `1` fits those too.
    if subscription.format == PayloadFormat::Text && subscription.method.is_some() {
        return format!("{topic} 1");
    }
    format!("{topic} {}", payload(&topic, subscription.format, Some(&subscription.id)))
}

/// Returns a `curl` command that sends a record to `http`, if that is an ingress with FogFun's own HTTP API.
/// It addresses a class's fixed id, if the declarations in `data` have one.
pub(super) fn webhook(http: &HttpConfig, data: &Path) -> Option<String> {
    let HttpRole::Ingress(ingress) = &http.role else { return None };
    let function = match &ingress.targets {
        AllowedTargets::Listed(listed) => match listed.first()? {
            ServedTypes::Function(function) => function.to_string(),
            ServedTypes::Namespace(namespace) => format!("{namespace}/NAME"),
        },
        AllowedTargets::Every => "NAMESPACE/NAME".to_owned(),
    };
    let method = ingress.methods_of(&function).first().map(|method| format!("/{method}")).unwrap_or_default();
    let fixed_id = class_of(data, &function).and_then(|class| class.id);
    let id = percent_encoded(fixed_id.as_deref().unwrap_or("kitchen"));

    let listen = http.listen;
    let path = &ingress.path;
    let place = if listen.ip().is_unspecified() {
        format!("localhost:{}", listen.port())
    } else {
        listen.to_string()
    };
    (ingress.dialect == RequestFormat::Fogfun)
        .then(|| format!("curl -d your_field=1 http://{place}{path}/{function}/{id}{method}"))
}

pub(super) fn payload(topic: &str, format: PayloadFormat, id: Option<&IdSource>) -> String {
    match format {
        PayloadFormat::Number => "21.5".to_owned(),
        PayloadFormat::Text | PayloadFormat::Raw => "hello".to_owned(),
        PayloadFormat::Json => json_with(topic, id),
    }
}

/// Returns an example JSON payload for `topic`, with the fields from which the id is read. The module does
/// not say which other fields a function reads, so it adds `your_field`, or `temperature` for the topic that
/// `fogfun new` writes.
fn json_with(topic: &str, id: Option<&IdSource>) -> String {
    let mut json = Value::Null;
    if topic.ends_with("temperature") {
        json["temperature"] = 21.5.into();
    } else {
        json["your_field"] = 1.into();
    }
    match id {
        Some(IdSource::JsonPointer(pointer)) => add_field(&mut json, pointer),
        Some(IdSource::Template(parts)) => {
            for part in parts {
                if let IdPart::JsonPointer(pointer) = part {
                    add_field(&mut json, pointer);
                }
            }
        }
        _ => {}
    }
    json.to_string().replace("\":", "\": ").replace(",\"", ", \"")
}

fn add_field(mut json: &mut Value, pointer: &str) {
    for key in pointer.split('/').skip(1) {
        if !json.is_object() {
            *json = Value::Null;
        }
        json = &mut json[key.replace("~1", "/").replace("~0", "~").as_str()];
    }
    *json = "a".into();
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
            let line = record(&module.at_brokers[0].subscriptions()[0]);
            assert!(line.ends_with(expected), "{line}");
        }
    }

    #[test]
    fn the_text_for_a_method_fits_a_number_and_a_bool() {
        let yaml = "kind: fogfun.mqtt.v1/ingress\nspec: {id: a/in, address: 'mqtt://b', \
                    topics: [{topic: 'in/{id}', format: text, method: level, targets: [a/f]}]}";
        let module = fogfun_module::Specification::parse("m", yaml, &|_| None).unwrap();
        assert_eq!(record(&module.at_brokers[0].subscriptions()[0]), "in/kitchen 1");
    }

    #[test]
    fn only_a_topic_of_temperatures_gets_a_temperature() {
        assert_eq!(json_with("home/kitchen/temperature", None), r#"{"temperature": 21.5}"#);
        assert_eq!(json_with("home/kitchen/door", None), r#"{"your_field": 1}"#);
    }
}
