//! Gives a replayed function each record as its new ingress would read it.
//!
//! The journal of calls has a record's decoded value, and not its raw payload. But the payload can often be
//! rebuilt from the value:
//!
//! | the recorded value | its payload |
//! |---|---|
//! | text, JSON, bytes, or a record that was refused | is known |
//! | a number | is known but for its spelling, which matters only if the new code takes text or bytes |
//! | a whole record, with its topic | is not read back |

use std::any::Any;
use std::cell::OnceCell;
use std::sync::Arc;

use bytes::Bytes;
use fogfun_core::connector::format::{DecodeError, JSON_TYPENAME, PayloadFormat, RECORD_TYPENAME};
use fogfun_core::connector::{ConnectorConfig, IngressTopic};
use fogfun_core::journal::{JournalEvent, RecordRefusal};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::message::METHOD;
use fogfun_core::value::{Address, Builtin, TypedValue, Value};
use fogfun_core::wiring::Wiring;
use fogfun_journal::recording::Recording;
use fogfun_module::Application;
use fogfun_mqtt::config::{RetainedPolicy, SessionConfig, Subscription};
use fogfun_mqtt::connector::journal_records::decode_again;

const NOTES_MAX: usize = 20;

pub(super) struct JournalConversion<'a> {
    recording: &'a Recording,
    /// The ingresses without routers. A router can turn a record into any value, so its payload cannot be
    /// rebuilt.
    ingresses: Vec<Arc<dyn ConnectorConfig>>,
    all: Vec<Arc<dyn ConnectorConfig>>,
    /// The pairs of function type and method that received a record in the recording.
    recorded_methods: OnceCell<Vec<(String, String)>>,
    /// Notes for the user about records that the replay could not convert exactly.
    pub(super) notes: Vec<String>,
    /// Only the first topic to which the new code no longer subscribes gets a note.
    has_noted_lost_topic: bool,
}

/// The subscription or other source with which the new code would read a recorded record.
#[derive(Clone, Copy)]
enum MatchingIngressSource<'a> {
    Mqtt(&'a Subscription),
    Other(IngressTopic<'a>),
}

type ConversionResult = Result<Envelope, (RecordRefusal, String)>;

impl<'a> JournalConversion<'a> {
    pub(super) fn new(application: &Application, recording: &'a Recording) -> Self {
        let all = application.connectors();
        let ingresses =
            all.iter().filter(|it| application.make_routers(it.name()).is_empty()).cloned().collect();
        Self {
            recording,
            ingresses,
            all,
            recorded_methods: OnceCell::new(),
            notes: Vec::new(),
            has_noted_lost_topic: false,
        }
    }

    /// Decodes a recorded record again with the new code's ingress settings. Returns `None` if the recorded
    /// value is used unchanged.
    pub(super) fn convert(&mut self, target: &Address, record: &Envelope) -> Option<ConversionResult> {
        if record.caller.is_some() {
            return None;
        }
        let topic = record.topic()?;
        let mut note = None;
        let converted = match self.reader(target, topic, record) {
            Some(reader) => reader.convert(record, &mut note),
            None => {
                let is_unheard = header(record, "qos").is_some()
                    && self.all.iter().all(|it| it.pattern_of(topic).is_none());
                if is_unheard && !self.has_noted_lost_topic {
                    self.has_noted_lost_topic = true;
                    note = Some(format!(
                        "This application no longer subscribes to `{topic}`; the replay still delivers those \
                         records, but a running node would not."
                    ));
                }
                None
            }
        };
        if let Some(note) = note
            && self.notes.len() < NOTES_MAX
            && !self.notes.contains(&note)
        {
            self.notes.push(note);
        }
        converted
    }

    /// Returns the new code's subscription for a recorded record, or `None` if there is no single clear
    /// match.
    fn reader(&self, target: &Address, topic: &str, record: &Envelope) -> Option<MatchingIngressSource<'_>> {
        let function_type = target.function_type();
        let is_mqtt = header(record, "offset").is_none();
        let mut readers = Vec::new();
        for ingress in &self.ingresses {
            let any: &dyn Any = &**ingress;
            if is_mqtt && let Some(session) = any.downcast_ref::<SessionConfig>() {
                let takes =
                    |it: &&Subscription| it.targets.contains(function_type) && it.pattern.matches(topic);
                readers.extend(session.subscriptions().iter().filter(takes).map(MatchingIngressSource::Mqtt));
            } else if !is_mqtt {
                let takes = |it: &IngressTopic<'_>| it.targets.contains(function_type) && it.topic == topic;
                readers.extend(ingress.sources().into_iter().filter(takes).map(MatchingIngressSource::Other));
            }
        }

        if let Some(route) = header(record, "route") {
            readers.retain(
                |reader| matches!(reader, MatchingIngressSource::Mqtt(it) if it.route_name() == route),
            );
        } else if let Some(method) = header(record, METHOD) {
            let is_kept = readers.iter().any(|reader| reader.method() == Some(method));
            // If the recorded method is gone, a method that got no record in the recording is assumed to be
            // its new name.
            let is_new = |other| {
                !self.recorded_methods().iter().any(|it| it.0 == function_type.as_str() && it.1 == other)
            };
            readers.retain(|it| {
                if is_kept { it.method() == Some(method) } else { it.method().is_some_and(is_new) }
            });
        }

        let is_unclear =
            readers.iter().any(|it| it.has_type_of(record) || it.method() != readers[0].method());
        if readers.len() > 1 && is_unclear { None } else { readers.first().copied() }
    }

    fn recorded_methods(&self) -> &[(String, String)] {
        self.recorded_methods.get_or_init(|| {
            let mut methods = Vec::new();
            for entry in self.recording.entries().flatten() {
                let JournalEvent::Call(call) = &entry.event else { continue };
                for method in call.messages.iter().filter_map(|message| header(message, METHOD)) {
                    let pair = (call.address.function_type().to_string(), method.to_owned());
                    if !methods.contains(&pair) {
                        methods.push(pair);
                    }
                }
            }
            methods
        })
    }
}

impl<'a> MatchingIngressSource<'a> {
    fn convert(self, record: &Envelope, note: &mut Option<String>) -> Option<ConversionResult> {
        let recorded = &record.value;
        recorded.value.as_ref()?;
        let (pattern, format, _) = self.settings();
        let has_same_type = self.has_type_of(record);
        if recorded.typename == RECORD_TYPENAME {
            if !has_same_type {
                *note = Some(format!(
                    "The records of `{pattern}` were recorded with their topics, and are not converted to the new type."
                ));
            }
            return None;
        }

        // With `format: raw`, a payload is the encoded value even if its type is built in.
        let (payload, is_number) = match format {
            PayloadFormat::Raw if has_same_type => (Bytes::copy_from_slice(recorded.bytes()), false),
            _ => payload_of(recorded),
        };
        if is_number && matches!(format, PayloadFormat::Text | PayloadFormat::Raw) {
            *note = Some(format!(
                "The payloads of `{pattern}` were recorded as numbers, so their text may have differed, as 1.50 does from 1.5."
            ));
        }

        if let Some(reason) = self.why_ignored(record, &payload) {
            return Some(Err((RecordRefusal::Ignored, format!("{pattern}: {reason}"))));
        }
        Some(match self.decode(record, payload) {
            Ok(message) if has_same_type => Ok(Envelope { value: recorded.clone(), ..message }),
            Ok(message) => Ok(message),
            Err(error) => Err((RecordRefusal::Undecodable, error.to_string())),
        })
    }

    /// Returns the configured topic pattern, the payload format and the name of the value's type.
    fn settings(self) -> (&'a str, PayloadFormat, Option<&'a str>) {
        match self {
            Self::Mqtt(it) => (&it.pattern.text, it.format, it.value_type.as_deref()),
            Self::Other(it) => (it.topic, it.format, it.value_type.map(|name| name.as_str())),
        }
    }

    fn has_type_of(self, record: &Envelope) -> bool {
        let (_, format, value_type) = self.settings();
        let default = if format == PayloadFormat::Number { f64::TYPENAME } else { String::TYPENAME };
        record.value.typename == value_type.unwrap_or(default)
    }

    fn why_ignored(self, record: &Envelope, payload: &[u8]) -> Option<&'static str> {
        let Self::Mqtt(subscription) = self else { return None };
        if subscription.retained == RetainedPolicy::Ignored && header(record, "retained") == Some("true") {
            return Some("the record is retained");
        }
        (payload.is_empty() && matches!(subscription.format, PayloadFormat::Number | PayloadFormat::Json))
            .then_some("the payload is empty")
    }

    fn decode(self, record: &Envelope, payload: Bytes) -> Result<Envelope, DecodeError> {
        match self {
            Self::Mqtt(subscription) => decode_again(subscription, record, payload),
            Self::Other(IngressTopic { format, reader, value_type, .. }) => {
                let corrected = format.check(&payload, value_type.map(|name| name.as_str()), reader)?;
                let value = format.decode(&corrected.unwrap_or(payload), value_type.cloned())?;
                Ok(Envelope { value, ..record.clone() })
            }
        }
    }

    fn method(self) -> Option<&'a str> {
        match self {
            Self::Mqtt(subscription) => subscription.method.as_deref(),
            Self::Other(_) => None,
        }
    }
}

/// Rebuilds a record's payload from its decoded value. Also returns whether the value is a number.
fn payload_of(value: &TypedValue) -> (Bytes, bool) {
    match Builtin::decode(&value.typename, value.bytes()) {
        Some(Ok(builtin)) => (builtin.to_string().into(), !matches!(builtin, Builtin::Text(_))),
        _ => {
            let is_number =
                matches!(value.bytes(), [b'0'..=b'9' | b'-', ..]) && value.typename == JSON_TYPENAME;
            (Bytes::copy_from_slice(value.bytes()), is_number)
        }
    }
}

fn header<'e>(record: &'e Envelope, name: &str) -> Option<&'e str> {
    record.headers.as_ref()?.text(name)
}
