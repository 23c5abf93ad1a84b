//! Decodes ingress records and validates egress results for Python's test harness, with the code that a node
//! uses.
//!
//! With the variable `FOGFUN_HARNESS`, `check --describe` goes on after the description. Each line of its
//! input is then a [`Request`] in JSON, and gets one line as its answer. Bytes are base64. An answer with
//! the key `error` says why a node would make a dead letter. `src/python/fogfun/testing/_pipe.py` is the
//! other end.

use std::io::Write as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use fogfun_core::connector::format::DecodeError;
use fogfun_core::connector::{IngressTopic, MessageId, OutgoingValue};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_module::Specification;
use fogfun_mqtt::config::{Qos, Role, Subscription};
use fogfun_mqtt::format::{explained, outbox_of, record_of};
use fogfun_mqtt::publish::ReceivedPublish;
use serde::Deserialize;
use serde_json::{Value, json};

type Answer = Result<Value, Box<dyn std::error::Error>>;

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Request {
    /// Decodes a record as its ingress would. The answer has the resulting message's `typename` and `value`,
    /// and for MQTT its `id`. For a method with `message_id`, it also has `messageId`.
    Decode(InputRecord),
    Judge(EgressResult),
}

#[derive(Deserialize)]
struct InputRecord {
    /// The index of the matching topic in `mqttTopics` followed by `kafkaTopics`, as `check --describe`
    /// prints them.
    entry: usize,
    topic: String,
    payload: String,
    retained: bool,
    queued: bool,
    properties: Vec<(String, String)>,
}

#[derive(Deserialize)]
struct EgressResult {
    egress: String,
    function: String,
    id: String,
    typename: String,
    value: Option<String>,
}

/// Answers requests until the input ends.
pub(super) fn serve_harness(module: &Specification) -> std::io::Result<()> {
    for line in std::io::stdin().lines() {
        let answer = match serde_json::from_slice(line?.as_bytes()) {
            Ok(Request::Decode(record)) => decode(module, record),
            Ok(Request::Judge(result)) => judge(module, &result),
            Err(error) => Err(error.into()),
        };
        let answer = answer.unwrap_or_else(|error| json!({"error": error.to_string()}));
        writeln!(std::io::stdout(), "{answer}")?;
    }
    Ok(())
}

fn decode(module: &Specification, record: InputRecord) -> Answer {
    let payload = bytes_of(&record.payload)?;
    let subscriptions: Vec<_> = module.mqtt().flat_map(|session| session.subscriptions()).collect();
    let Some(&subscription) = subscriptions.get(record.entry) else {
        return decode_from_kafka(module, record.entry - subscriptions.len(), &record.topic, &payload);
    };
    // The test harness ignores a `messageId` of module.yaml, so its records need none.
    let message_id = if subscription.has_method_scope() { subscription.message_id.clone() } else { None };
    let subscription = Subscription { message_id, ..subscription.clone() };
    let publish = ReceivedPublish {
        topic: record.topic.into(),
        payload,
        qos: Qos::ExactlyOnce,
        retain: record.retained,
        is_queued: record.queued,
        user_properties: record.properties,
        response_topic: None,
        correlation_data: None,
        subscription_ids: Vec::new(),
        had_by: Vec::new(),
    };
    let decoded = record_of(&subscription, &publish).map_err(|error| refusal(&publish.topic, &error))?;

    // Several harnesses share this process, so each of them remembers its own message ids.
    let mut answer = message(decoded.id.as_deref(), &decoded.value);
    if let Some(key) = decoded.repeat_key {
        answer["messageId"] = json!({
            "payload_hash": key.payload_hash,
            "scope": String::from_utf8(key.scope)?,
            "id": String::from_utf8(key.id)?,
            "remembered": key.remembered,
        });
    }
    Ok(answer)
}

fn decode_from_kafka(module: &Specification, position: usize, topic: &str, payload: &Bytes) -> Answer {
    let connectors = module.connectors();
    let source = connectors.iter().flat_map(|config| config.sources()).nth(position);
    let IngressTopic { format, value_type, .. } = source.ok_or("the module has no such topic")?;
    let refuse = |error| refusal(topic, &error);
    let corrected = format.check(payload, value_type.map(|name| name.as_str())).map_err(refuse)?;
    let value = format.decode(corrected.as_ref().unwrap_or(payload), value_type.cloned()).map_err(refuse)?;
    Ok(message(None, &value))
}

/// Returns why a record is refused. Users' tests may match `is not` and the format's name, so keep those
/// words.
fn refusal(topic: &str, error: &DecodeError) -> String {
    match error {
        DecodeError::NotJson { cause } => format!("the payload on `{topic}` is not json: {cause}"),
        DecodeError::NotNumber { .. } => format!("the payload on `{topic}` is not number: {error}"),
        DecodeError::NotUtf8 => format!("the payload on `{topic}` is not text: it is not UTF-8"),
        _ => format!("the record on `{topic}` would be a dead letter: {}", explained(error)),
    }
}

fn message(id: Option<&str>, value: &TypedValue) -> Value {
    json!({"id": id, "typename": value.typename.as_str(), "value": BASE64_STANDARD.encode(value.bytes())})
}

fn judge(module: &Specification, result: &EgressResult) -> Answer {
    let caller = Address::new(TypeName::parse(&result.function)?, &result.id)?;
    let mut value = TypedValue::new(result.typename.as_str(), Vec::new());
    value.value = result.value.as_deref().map(bytes_of).transpose()?.map(Into::into);
    let session = module.mqtt().find(|session| session.name.as_str() == result.egress);
    if let Some(Role::Egress(egress)) = session.map(|session| &session.role) {
        outbox_of(egress, Some(&caller), &value, MessageId::NONE)?;
    } else if let Some(egress) = module.connectors().iter().find(|it| it.name().as_str() == result.egress) {
        let envelope = Envelope { caller: Some(caller), value, headers: None };
        egress.show(&OutgoingValue { envelope: &envelope, message_id: MessageId::NONE, has_room: true })?;
    }
    Ok(json!({}))
}

fn bytes_of(base64: &str) -> Result<Bytes, String> {
    BASE64_STANDARD.decode(base64).map(Bytes::from).map_err(|error| error.to_string())
}
