//! Decodes ingress records, validates egress results and evaluates lists for Python's test harness, with the
//! code that a node uses.
//!
//! With the variable `FOGFUN_HARNESS`, `check --describe` first [reads the wiring](read_wiring), and goes
//! on after the description. Each further line of its input is a [`Request`] in JSON, and gets one line as
//! its answer. Bytes are base64. An answer with the key `error` says why a node would make a dead letter.
//! `src/python/fogfun/testing/_pipe.py` is the other end.

use std::collections::BTreeMap;
use std::io::Write as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use fogfun_core::connector::format::{DecodeError, PayloadFormat};
use fogfun_core::connector::id::{DeduplicationKey, IdMatch, SeenMessageIds};
use fogfun_core::connector::{IngressTopic, MessageId, OutgoingValue};
use fogfun_core::list::{ListScan, Selection};
use fogfun_core::state::value::{Envelope, StateValue};
use fogfun_core::value::question::Question;
use fogfun_core::value::{Address, TypeName, TypedValue, UnknownFields};
use fogfun_module::{DeclaredSettings, Specification, has_same_broker};
use fogfun_mqtt::config::{Qos, Role, SessionConfig, Subscription};
use fogfun_mqtt::format::{Undecoded, decode_for_entry, explained, outbox_of};
use fogfun_mqtt::publish::ReceivedPublish;
use serde::Deserialize;
use serde_json::{Value, json};

type Answer = Result<Value, Box<dyn std::error::Error>>;

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Request {
    /// Decodes a record as its ingress would. The answer has the resulting message's `typename` and `value`,
    /// and for MQTT its `id` and `messageId`. It is `null` if the entry ignores the record.
    Decode(InputRecord),
    /// Remembers a `messageId`. The answer says why the record does not count, or is `null`.
    Remember(RememberedId),
    /// Encodes a result as its egress would. For MQTT, the answer has the record, and the `entries` that get
    /// it.
    Judge(EgressResult),
    /// Evaluates a list of objects. The answer is the one that its question gets.
    List(ListQuestion),
}

#[derive(Deserialize)]
struct ListQuestion {
    /// The JSON of the question.
    question: String,
    /// The type name and the bytes of each state of the listed class, by id and name.
    objects: BTreeMap<String, BTreeMap<String, (String, String)>>,
}

#[derive(Deserialize)]
struct RememberedId {
    /// Several harnesses share this process.
    harness: u64,
    now_ms: u64,
    ingress: String,
    key: DeduplicationKey,
}

#[derive(Deserialize)]
struct InputRecord {
    /// The index of the matching topic in `mqttTopics` followed by `kafkaTopics`, as `check --describe`
    /// prints them.
    entry: usize,
    topic: String,
    payload: String,
    qos: u8,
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

/// Reads the first line. It has the wiring as a JSON text if the harness has imported an application already,
/// and otherwise `null`.
pub(crate) fn read_wiring() -> std::io::Result<Option<String>> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

/// Answers requests until the input ends.
pub(crate) fn serve_harness(module: &Specification) -> std::io::Result<()> {
    let mut seen = BTreeMap::<u64, SeenMessageIds>::new();
    for line in std::io::stdin().lines() {
        let answer = match serde_json::from_slice(line?.as_bytes()) {
            Ok(Request::Decode(record)) => decode(module, record),
            Ok(Request::Remember(id)) => remember(seen.entry(id.harness).or_default(), &id),
            Ok(Request::Judge(result)) => judge(module, &result),
            Ok(Request::List(asked)) => list(module, &asked),
            Err(error) => Err(error.into()),
        };
        let answer = answer.unwrap_or_else(|error| json!({"error": error.to_string()}));
        writeln!(std::io::stdout(), "{answer}")?;
    }
    Ok(())
}

/// Returns the entries of `mqttTopics`, each with its ingress.
fn mqtt_entries(
    module: &Specification,
) -> impl Iterator<Item = (&DeclaredSettings<SessionConfig>, &Subscription)> {
    module.mqtt().flat_map(|session| session.subscriptions().iter().map(move |entry| (session, entry)))
}

fn decode(module: &Specification, record: InputRecord) -> Answer {
    let payload = bytes_of(&record.payload)?;
    let Some((ingress, entry)) = mqtt_entries(module).nth(record.entry) else {
        let position = record.entry - mqtt_entries(module).count();
        return decode_from_kafka(module, position, &record.topic, &payload);
    };
    let publish = ReceivedPublish {
        topic: record.topic.into(),
        payload,
        qos: ingress.delivered_qos(entry, Qos::from_number(record.qos).ok_or("there is no such QoS")?),
        retain: record.retained,
        is_queued: record.queued,
        user_properties: record.properties,
        response_topic: None,
        correlation_data: None,
        subscription_ids: Vec::new(),
        had_by: Vec::new(),
    };

    let matching = ingress.subscriptions().matching(&publish.topic);
    let position = matching.take_while(|other| !std::ptr::eq(*other, entry)).count();
    let decoded = match decode_for_entry(entry, position, &publish, 0) {
        Ok(decoded) => decoded,
        Err(Undecoded::Ignored(_)) => return Ok(Value::Null),
        Err(Undecoded::Invalid(error)) => return Err(refusal(&publish.topic, &error).into()),
    };

    let mut answer = message(decoded.id.as_deref(), &decoded.value);
    if let Some(key) = decoded.repeat_key {
        answer["messageId"] = json!({"ingress": ingress.name.as_str(), "key": key});
    }
    Ok(answer)
}

fn remember(seen: &mut SeenMessageIds, RememberedId { now_ms, ingress, key, .. }: &RememberedId) -> Answer {
    let had = format!("has had the message id `{}`", String::from_utf8_lossy(&key.id));
    Ok(match seen.insert(*now_ms, ingress, key)? {
        IdMatch::New => Value::Null,
        IdMatch::Repeat => format!("{had} already").into(),
        IdMatch::Reused => format!("{had} with another payload").into(),
    })
}

fn decode_from_kafka(module: &Specification, position: usize, topic: &str, payload: &Bytes) -> Answer {
    let connectors = module.connectors();
    let source = connectors.iter().flat_map(|config| config.sources()).nth(position);
    let IngressTopic { format, reader, value_type, .. } = source.ok_or("the module has no such topic")?;
    // A test has no other way to send a tombstone.
    if payload.is_empty() && matches!(format, PayloadFormat::Number | PayloadFormat::Json) {
        return Ok(Value::Null);
    }

    let refuse = |error| refusal(topic, &error);
    let corrected = format.check(payload, value_type.map(|name| name.as_str()), reader).map_err(refuse)?;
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
    if let Some(session) = session
        && let Role::Egress(egress) = &session.role
    {
        let record = outbox_of(egress, Some(&caller), &value, MessageId::NONE)?;
        let receivers = mqtt_entries(module).enumerate().filter(|(_, (ingress, entry))| {
            has_same_broker(ingress, session) && entry.pattern.matches(&record.topic)
        });
        return Ok(json!({
            "topic": record.topic.as_str(),
            "payload": BASE64_STANDARD.encode(&*record.payload),
            "qos": record.qos as u8,
            "properties": record.properties,
            "entries": receivers.map(|(index, _)| index).collect::<Vec<_>>(),
        }));
    }
    if let Some(egress) = module.connectors().iter().find(|it| it.name().as_str() == result.egress) {
        let envelope = Envelope::new(Some(caller), value, None);
        egress.show(&OutgoingValue { envelope: &envelope, message_id: MessageId::NONE, has_room: true })?;
    }
    Ok(Value::Null)
}

fn list(module: &Specification, asked: &ListQuestion) -> Answer {
    let question = Question::parse(asked.question.as_bytes()).ok_or("the message is not a question")?;
    let selection = Selection::from_question(&question).ok_or("the question is not for a list")?;

    let mut objects = Vec::new();
    for (id, encoded) in &asked.objects {
        let mut states = Vec::new();
        for (name, (typename, base64)) in encoded {
            let value = StateValue {
                typename: typename.into(),
                value: bytes_of(base64)?.into(),
                expires_at_ms: None,
                unknown_fields: UnknownFields::NONE,
            };
            states.push((name.into(), value));
        }
        objects.push((id.as_str(), states));
    }

    // As a text, the answer keeps the digits of its numbers and the order of its keys.
    let found = ListScan::evaluate(selection, module.time.zone.rules(), objects);
    Ok(serde_json::to_string(&question.answer().with_result(found))?.into())
}

fn bytes_of(base64: &str) -> Result<Bytes, String> {
    BASE64_STANDARD.decode(base64).map(Bytes::from).map_err(|error| error.to_string())
}
