//! A record of the HTTP egress: a value that a function has sent, as stored in the outbox.
//!
//! The outbox stores the value and its format instead of the body, so that a dead letter has what the
//! function sent. It stores no URL and no header: those may hold secrets, and the operator may correct them.
//! Only the parameters that the function has sent for them are part of the value.
//! docs/internals/formats/keys.md has the layout.

use std::num::NonZeroU64;

use fogfun_core::connector::format::{JSON_TYPENAME, PayloadFormat, PayloadReader};
use fogfun_core::connector::{MessageId, SendError};
use fogfun_core::state::value::{Envelope, encode};
use fogfun_core::value::message::Headers;
use fogfun_core::value::payload::{Payload, text_heap_bytes};
use fogfun_core::value::question::{QUESTION_TYPENAME, Question};
use fogfun_core::value::request::{HttpRequest, REQUEST_TYPENAME};
use fogfun_core::value::topic_records::{KAFKA_PRODUCER_RECORD, MQTT_RECORD, NOTHING_AT};
use fogfun_core::value::{Address, TypeName, TypedValue};
use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::config::BodyFormat;
use super::expiry::{RecordLifetime, SentAt};
use super::form;
use super::influx::Point;
use super::request::OutgoingRequest;

#[derive(Debug)]
pub(super) struct QueuedRecord {
    caller: Option<Address>,
    value: TypedValue,
    format: BodyFormat,
    message_id: MessageId,
    /// The time that the egress has given to a point without one, in Unix milliseconds.
    pub(super) time_ms: Option<u64>,
    /// The body of its request, or its line in a batch.
    pub(super) body: Payload,
    /// When the function sent the record. Set only for a question, or if the egress has `giveUpAfter`.
    pub(super) sent: Option<SentAt>,
    /// The timeout, if the record is a question. A question always has a `caller`.
    timeout_ms: Option<NonZeroU64>,
    /// Whether the value has parameters for named placeholders.
    has_parameters: bool,
    /// A hash of a point's series and time. Points with the same one overwrite each other.
    pub(super) row: u64,
    /// The number of a point's fields that its line leaves out.
    pub(super) left_out: u16,
}

/// A committed record, with its sequence number in the outbox.
pub(super) type NumberedRecord = (u64, Box<QueuedRecord>);

/// Identifies a group of records that are delivered in order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SenderKey {
    /// All InfluxDB points (`format: influx`), whichever function sent them, because they are batched
    /// together.
    Points,
    /// The InfluxDB points of failed batches, which are searched for bad points, and later points that would
    /// overwrite them.
    Suspects,
    /// The records of one function instance, or those of routers.
    Caller(Option<Address>),
}

#[derive(Encode, Decode)]
struct StoredRecord<'a> {
    #[n(0)]
    version: u8,
    #[b(1)]
    format: &'a str,
    #[b(2)]
    message_id: &'a str,
    /// The function type and the id.
    #[b(3)]
    caller: Option<(&'a str, &'a str)>,
    #[b(4)]
    typename: &'a str,
    #[b(5)]
    value: Option<&'a ByteSlice>,
    #[n(6)]
    time_ms: Option<u64>,
    #[n(7)]
    sent_runtime_ms: Option<u64>,
    #[n(8)]
    sent_unix_ms: Option<u64>,
}

impl QueuedRecord {
    /// Makes a record of a value that a function has sent. `time_of` returns the time for an InfluxDB point
    /// without one, given its series.
    pub(super) fn new(
        format: BodyFormat,
        Envelope { caller, value: argument, .. }: &Envelope,
        message_id: MessageId,
        time_of: impl FnOnce(u64) -> Option<u64>,
    ) -> Result<Self, SendError> {
        if [KAFKA_PRODUCER_RECORD, MQTT_RECORD, NOTHING_AT].contains(&argument.typename.as_str()) {
            return Err(SendError::Unfit(HAS_TOPIC.to_owned()));
        }
        let (request, timeout_ms) = match argument.typename.as_str() {
            QUESTION_TYPENAME if caller.is_none() => return Err(unfit(NO_CALLER)),
            QUESTION_TYPENAME if format == BodyFormat::Influx => return Err(unfit(NO_ANSWERS)),
            QUESTION_TYPENAME => {
                let question = Question::for_egress(argument.bytes()).map_err(unfit)?;
                (Some(question.request), question.timeout_ms.and_then(NonZeroU64::new))
            }
            REQUEST_TYPENAME if format == BodyFormat::Influx => return Err(unfit(NO_PARAMETERS)),
            REQUEST_TYPENAME => (Some(HttpRequest::parse(argument.bytes()).map_err(unfit)?), None),
            _ => (None, None),
        };
        let body = body_of(format, argument, request.as_ref())?;
        let mut record = Self {
            caller: caller.clone(),
            value: argument.clone(),
            format,
            message_id,
            time_ms: None,
            body,
            sent: None,
            timeout_ms,
            has_parameters: request.is_some_and(|request| request.has_parameters()),
            row: 0,
            left_out: 0,
        };
        if format == BodyFormat::Influx {
            let point = record.parse_point().map_err(SendError::Unfit)?;
            let time_ns = match point.time_ns {
                Some(own) => own,
                None => {
                    record.time_ms = time_of(point.series);
                    let given = record.time_ms.ok_or(SendError::NoRoom { time_ms: None })?;
                    given.cast_signed().saturating_mul(1_000_000)
                }
            };
            record.row = xxh3_64_with_seed(&time_ns.to_le_bytes(), point.series);
            record.left_out = point.left_out.try_into().unwrap_or(u16::MAX);
            record.body = point.into_line(time_ns).into();
        }
        Ok(record)
    }

    /// Parses the body as an InfluxDB point. NaN is replaced by `null`, also in the stored value, which
    /// must be valid JSON.
    fn parse_point(&mut self) -> Result<Point, String> {
        Point::parse(&self.body).or_else(|error| {
            let Ok(Some(fixed)) =
                PayloadFormat::Json.check(&self.body.to_bytes(), None, PayloadReader::Function)
            else {
                return Err(error);
            };
            self.value = TypedValue::new(JSON_TYPENAME, fixed);
            Point::parse(self.value.bytes())
        })
    }

    /// Reads a stored record. Returns `None` for one of a later version.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let stored = minicbor::decode::<StoredRecord<'_>>(bytes).ok()?;
        let (_, format) = BodyFormat::ALL.into_iter().find(|(name, _)| *name == stored.format)?;
        let caller = match stored.caller {
            Some((function_type, id)) => Some(Address::new(TypeName::parse(function_type).ok()?, id).ok()?),
            None => None,
        };
        let value = stored.value.map(|bytes| Payload::copy_from(bytes));
        let argument = TypedValue { typename: stored.typename.into(), value, ..TypedValue::default() };
        let envelope = Envelope::new(caller, argument, None);
        let record =
            Self::new(format, &envelope, MessageId::from_text(stored.message_id)?, |_| stored.time_ms)
                .ok()?;
        if stored.version != record.version() {
            return None;
        }
        let sent =
            stored.sent_runtime_ms.map(|runtime_ms| SentAt { runtime_ms, unix_ms: stored.sent_unix_ms });
        Some(Self { sent, ..record })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let is_point = self.format == BodyFormat::Influx;
        let stored = StoredRecord {
            version: self.version(),
            format: self.format.name(),
            message_id: if is_point { "" } else { self.message_id.as_str() },
            caller: self.caller.as_ref().map(|caller| (caller.function_type().as_str(), caller.id())),
            typename: &self.value.typename,
            value: self.value.value.as_deref().map(Into::into),
            time_ms: self.time_ms,
            sent_runtime_ms: self.sent.map(|sent| sent.runtime_ms),
            sent_unix_ms: self.sent.and_then(|sent| sent.unix_ms),
        };
        encode(&stored, out);
    }

    /// The version of the stored format. Questions and records with parameters have higher versions.
    fn version(&self) -> u8 {
        if self.has_parameters || self.value.typename == REQUEST_TYPENAME {
            PARAMETERS_VERSION
        } else if self.is_question() {
            QUESTION_VERSION
        } else {
            VERSION
        }
    }

    pub(super) fn is_question(&self) -> bool {
        self.timeout_ms.is_some()
    }

    /// Returns the asker and the question, if the record is one.
    pub(super) fn question(&self) -> Option<(Address, Question)> {
        self.caller.clone().zip(Question::from_value(&self.value))
    }

    pub(super) fn age(&self) -> RecordLifetime {
        RecordLifetime { sent: self.sent, timeout_ms: self.timeout_ms.map(NonZeroU64::get) }
    }

    pub(super) fn sender(&self) -> SenderKey {
        match self.format {
            BodyFormat::Influx => SenderKey::Points,
            BodyFormat::Single(_) | BodyFormat::Form => SenderKey::Caller(self.caller.clone()),
        }
    }

    /// The request for this record alone.
    pub(super) fn request(&self, number: u64) -> OutgoingRequest {
        let body = self.body.to_bytes();
        let request = if self.has_parameters { HttpRequest::parse(self.value.bytes()).ok() } else { None };
        OutgoingRequest {
            number,
            caller: self.caller.clone(),
            key: Some(self.key()),
            format: self.format,
            body,
            question_ends: None,
            parameters: request.map(|request| request.parameters()).unwrap_or_default(),
            see_other: None,
        }
    }

    /// Whether the body is the value itself as JSON, which a function of the application can get.
    pub(super) fn is_plain_json(&self) -> bool {
        self.format == BodyFormat::Single(PayloadFormat::Json) && self.version() == VERSION
    }

    /// Whether the record is a question whose body is its value as JSON, which an asked function can get.
    pub(super) fn is_json_question(&self) -> bool {
        self.format == BodyFormat::Single(PayloadFormat::Json) && self.version() == QUESTION_VERSION
    }

    /// Appends the JSON object as which a function gets this record. It must be
    /// [plain JSON](Self::is_plain_json).
    pub(super) fn write_delivery(&self, out: &mut Vec<u8>) {
        let id = serde_json::Value::from(self.caller.as_ref().map_or("", Address::id));
        out.extend_from_slice(format!(r#"{{"key":"{}","id":{id},"value":"#, self.key()).as_bytes());
        out.extend_from_slice(if self.body.is_empty() { b"null" } else { &self.body });
        out.push(b'}');
    }

    /// The `Idempotency-Key`: the message id, and a hash of sender and body. The hash distinguishes records
    /// whose ids have no salt.
    fn key(&self) -> String {
        let caller = self.caller.iter().flat_map(|caller| [caller.function_type().as_str(), caller.id()]);
        let hash = caller.fold(xxh3_64(&self.body), |hash, text| xxh3_64_with_seed(text.as_bytes(), hash));
        format!("{}-{:08x}", self.message_id.as_str(), hash >> 32)
    }

    /// The dead letter. A point keeps its time, so that `dlq retry` overwrites any copy that the server
    /// already stored.
    pub(super) fn into_letter(self) -> Envelope {
        let mut headers = None;
        if let Some(time_ms) = self.time_ms {
            Headers::stamp(&mut headers, time_ms);
        }
        Envelope::new(self.caller, self.value, headers)
    }

    pub(super) fn message_id(&self) -> MessageId {
        self.message_id
    }

    /// The bytes that it takes in memory, with its place in a lane.
    pub(super) fn memory_bytes(&self) -> usize {
        let payloads = self.value.value.iter().chain([&self.body]).map(Payload::heap_bytes).sum::<usize>();
        let id = self.caller.as_ref().map_or(0, Address::id_bytes_outside);
        size_of::<Self>() + 3 * size_of::<u64>() + payloads + id + text_heap_bytes(&self.value.typename)
    }
}

/// Formats a value, or the body of its `request` if it is a question or has parameters.
fn body_of(
    format: BodyFormat,
    value: &TypedValue,
    request: Option<&HttpRequest>,
) -> Result<Payload, SendError> {
    let encoding = match format {
        BodyFormat::Single(format) => format,
        // The JSON may also be in a string, which is the easiest way in some SDKs.
        BodyFormat::Form | BodyFormat::Influx => PayloadFormat::Text,
    };
    let body: Payload = match request {
        Some(request) if encoding == PayloadFormat::Json => request.json_body().into(),
        Some(request) => request.plain_body().into(),
        None => encoding.encode(value).map_err(unfit)?,
    };
    if format == BodyFormat::Form { Ok(form::encode(&body).map_err(unfit)?.into()) } else { Ok(body) }
}

fn unfit(reason: impl ToString) -> SendError {
    SendError::Unfit(reason.to_string())
}

const VERSION: u8 = 1;
const QUESTION_VERSION: u8 = 2;
const PARAMETERS_VERSION: u8 = 3;
const NO_PARAMETERS: &str = "`format: influx` has no named placeholders: send the plain value";
const NO_CALLER: &str = "only a function can ask a question, because the HTTP response goes back to it";
const NO_ANSWERS: &str = "`format: influx` does not support questions: send the plain value";
const HAS_TOPIC: &str = "the record names a topic, but an HTTP egress has none: send the plain value";

#[cfg(test)]
mod tests {
    use super::*;

    fn record(format: BodyFormat, id: &str, value: TypedValue) -> QueuedRecord {
        let caller = Address::new(TypeName::from_static("a/b"), id).ok();
        let envelope = Envelope::new(caller, value, None);
        QueuedRecord::new(format, &envelope, MessageId::from_text("1-2-3").unwrap(), |_| Some(1_000)).unwrap()
    }

    fn stored(record: &QueuedRecord) -> Vec<u8> {
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        bytes
    }

    #[test]
    fn a_stored_record_has_its_golden_bytes_and_its_golden_request() {
        let bytes =
            stored(&record(BodyFormat::Single(PayloadFormat::Json), "c", TypedValue::new("t", &b"[1]"[..])));
        assert_eq!(hex::encode(&bytes), "8601646a736f6e65312d322d338263612f6261636174435b315d");
        let request = QueuedRecord::decode(&bytes).unwrap().request(0);
        assert_eq!((request.key.unwrap().as_str(), &*request.body), ("1-2-3-47e53880", &b"[1]"[..]));
    }

    #[test]
    fn a_stored_point_keeps_the_time_that_it_was_given() {
        let json = br#"{"measurement":"m","fields":{"f":1}}"#;
        let bytes = stored(&record(BodyFormat::Influx, "c", TypedValue::new("t", &json[..])));
        let golden = format!("870166696e666c7578608263612f62616361745824{}1903e8", hex::encode(json));
        assert_eq!(hex::encode(&bytes), golden);
        assert_eq!(&*QueuedRecord::decode(&bytes).unwrap().body, b"m f=1 1000000000\n");
    }

    #[test]
    fn an_age_follows_the_fields_that_earlier_versions_read() {
        let mut record =
            record(BodyFormat::Single(PayloadFormat::Json), "c", TypedValue::new("t", &b"[1]"[..]));
        record.sent = Some(SentAt { runtime_ms: 7, unix_ms: Some(8) });
        let bytes = stored(&record);
        assert_eq!(hex::encode(&bytes), "8901646a736f6e65312d322d338263612f6261636174435b315df60708");
        assert_eq!(stored(&QueuedRecord::decode(&bytes).unwrap()), bytes);
    }

    #[test]
    fn a_stored_question_has_its_golden_bytes_and_a_version_that_earlier_ones_leave_unread() {
        let json = br#"{"ticket":"7","timeout_ms":9,"value":"on"}"#;
        let question = TypedValue::new(QUESTION_TYPENAME, &json[..]);
        let bytes = stored(&record(BodyFormat::Single(PayloadFormat::Text), "c", question));
        let typename = hex::encode(QUESTION_TYPENAME);
        let json = hex::encode(json);
        assert_eq!(
            hex::encode(&bytes),
            format!("8602647465787465312d322d338263612f62616375{typename}582a{json}")
        );
        let record = QueuedRecord::decode(&bytes).unwrap();
        assert!(record.is_question());
        assert_eq!(&*record.request(0).body, b"on");
    }

    #[test]
    fn a_stored_request_has_its_golden_bytes_and_a_version_that_earlier_ones_leave_unread() {
        let json = br#"{"parameters":{"page":2},"value":{"a":"b c"}}"#;
        let bytes = stored(&record(BodyFormat::Form, "c", TypedValue::new(REQUEST_TYPENAME, &json[..])));
        let typename = hex::encode(REQUEST_TYPENAME);
        let json = hex::encode(json);
        assert_eq!(
            hex::encode(&bytes),
            format!("860364666f726d65312d322d338263612f6261637819{typename}582d{json}")
        );
        let request = QueuedRecord::decode(&bytes).unwrap().request(0);
        assert_eq!((&*request.body, &*request.parameters[0].name), (&b"a=b%20c"[..], "page"));
    }

    #[test]
    fn a_question_needs_a_function_that_asks_and_a_format_with_answers() {
        let refusal = |format, caller| {
            let json = br#"{"ticket":"7","timeout_ms":9,"value":"on"}"#;
            let value = TypedValue::new(QUESTION_TYPENAME, &json[..]);
            let envelope = Envelope::new(caller, value, None);
            match QueuedRecord::new(format, &envelope, MessageId::from_text("1-2-3").unwrap(), |_| {
                Some(1_000)
            }) {
                Err(SendError::Unfit(reason)) => reason,
                other => panic!("{other:?}"),
            }
        };
        let caller = Address::new(TypeName::from_static("a/b"), "c").ok();
        assert_eq!(refusal(BodyFormat::Single(PayloadFormat::Text), None), NO_CALLER);
        assert_eq!(refusal(BodyFormat::Influx, caller), NO_ANSWERS);
    }

    #[test]
    fn a_record_of_a_later_version_is_not_read() {
        let mut bytes = stored(&record(BodyFormat::Single(PayloadFormat::Text), "c", "on".into()));
        bytes[1] = VERSION + 1;
        assert!(QueuedRecord::decode(&bytes).is_none());
    }

    #[test]
    fn another_record_with_the_same_message_id_has_another_key() {
        let key = |id, text: &str| record(BodyFormat::Single(PayloadFormat::Text), id, text.into()).key();
        assert_ne!(key("c", "on"), key("c", "off"));
        assert_ne!(key("c", "on"), key("d", "on"));
    }
}
