//! The value for `valueType: fogfun.types/record`: a record's payload and origin as one JSON object.
//!
//! ```json
//! {"topic": "home/kitchen/humidity", "captures": {"room": "kitchen"}, "retained": false, "qos": 2,
//!  "properties": [["unit", "%"]], "format": "number", "payload": 47.5}
//! ```
//! It is an ordinary value, so every SDK can read it. `payload` depends on `format`: a number, a string, the
//! JSON as received, or base64 for `raw`. `responseTopic` and `correlationData` (base64) are present if the
//! publisher sent them. `queued` is present if it is true.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::connector::format::{PayloadFormat, RECORD_TYPENAME};
use fogfun_core::value::TypedValue;
use serde::Serialize;

use crate::publish::ReceivedPublish;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RecordJson<'a> {
    topic: &'a str,
    captures: BTreeMap<&'a str, &'a str>,
    retained: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    queued: bool,
    qos: u8,
    properties: &'a [(String, String)],
    #[serde(skip_serializing_if = "Option::is_none")]
    response_topic: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_data: Option<String>,
    format: &'a str,
}

/// Builds the JSON object. `payload` is the payload of `publish`, decoded according to `format`.
pub(super) fn described<'a>(
    publish: &'a ReceivedPublish,
    captures: impl Iterator<Item = (&'a str, &'a str)>,
    format: PayloadFormat,
    payload: &TypedValue,
) -> TypedValue {
    let (format, payload) = match format {
        PayloadFormat::Raw => ("raw", text(&BASE64_STANDARD.encode(payload.bytes()))),
        PayloadFormat::Json => ("json", payload.bytes().to_vec()),
        PayloadFormat::Text => ("text", text(&payload.get::<String>().unwrap_or_default())),
        PayloadFormat::Number => (
            "number",
            serde_json::Value::from(payload.get::<f64>().unwrap_or_default()).to_string().into_bytes(),
        ),
    };

    // `collect` would allocate a vector for each record, to sort it.
    let mut by_name = BTreeMap::new();
    by_name.extend(captures);
    let described = RecordJson {
        topic: &publish.topic,
        captures: by_name,
        retained: publish.retain,
        queued: publish.is_queued,
        qos: publish.qos as u8,
        properties: &publish.user_properties,
        response_topic: publish.response_topic.as_deref(),
        correlation_data: publish.correlation_data.as_ref().map(|data| BASE64_STANDARD.encode(data)),
        format,
    };
    let Ok(mut json) = serde_json::to_vec(&described) else {
        unreachable!("names and strings always encode")
    };

    // Append the payload verbatim, to avoid parsing it.
    json.pop();
    json.extend_from_slice(b",\"payload\":");
    json.extend_from_slice(&payload);
    json.push(b'}');
    TypedValue::new(RECORD_TYPENAME, json)
}

fn text(text: &str) -> Vec<u8> {
    serde_json::Value::from(text).to_string().into_bytes()
}
