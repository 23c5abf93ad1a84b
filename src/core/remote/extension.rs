//! What FogFun adds to StateFun's protocol for a whole batch. Its fields have numbers that the SDKs skip.
//!
//! ```text
//! InvocationBatchRequest   1000 extension: Extension
//! Extension                1 takes_partial_reply · 2 zone_name · 3 zone_rules
//!                          · 4 value_bytes · 5 states_bytes · 6 takes_window_stop · 7 removes_rejection
//!                          · 8 takes_carried_continuations · 9 takes_short_tickets · 10 takes_endings
//!                          · 11 takes_failure · 12 features
//! FromFunction             1000 stop: Stop · 1001 skipped · 1002 elapsed_us · 1003 skip: Skip, …
//!                          · 1004 unused_attribute: UnusedAttribute, … · 1005 unread: UndecodedAnswer, …
//! Stop                     1 handled · 2 error · 3 is_rejection · 4 is_for_window · 5 place · 6 site
//!                          · 7 traceback
//! Skip                     1 position, … · 2 method · 3 reason · 4 is_kept
//! UnusedAttribute          1 state · 2 attribute
//! UndecodedAnswer          1 position · 2 asked · 3 reason · 4 is_own
//! ```
//! The zone's rules are a TZif file, or a rule as in the variable `TZ`. With `removes_rejection`, the node
//! can retry a rejected continuation.
//!
//! A reply with a `BatchStop` is *partial*. Its result has the effects of the first `handled` messages, the
//! next message has failed, and the rest did not run. A caller that skips the field would take all messages
//! as handled, so a function sends it only if the request has `takes_partial_reply`. With
//! `takes_window_stop`, it also stops after a message that has closed a time window, and then no message has
//! failed. With `takes_failure`, it stops at a failed first message too, and the line of code is in `place`
//! instead of `error`.

use smol_str::SmolStr;

use super::outcome::printable;
use crate::admin::failure::Failure;
use crate::support::DataFeatures;
use crate::value::protobuf::{Reader, WireError, put_bool, put_bytes, put_number};

/// The time zone that a module names, in a form that needs no zone files where the function runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamedZone {
    /// The IANA name.
    pub name: String,
    /// A TZif file, or a rule as in the variable `TZ`.
    pub rules: Vec<u8>,
}

/// FogFun's extension of StateFun's protocol, encoded as a protobuf field that is appended to each request to
/// an endpoint. It is empty by default.
#[derive(Clone, Default, Debug)]
pub struct RequestExtension {
    /// The encoded protobuf fields that are the same in every request.
    fields: Vec<u8>,
    limits: Option<StateLimits>,
    encoded: Vec<u8>,
}

/// The most bytes of one state, and of all states of an id together. A Python class needs them to limit how
/// many of its unanswered requests it stores.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateLimits {
    pub value_bytes: usize,
    pub states_bytes: usize,
    /// The kinds of data that a function may store, because every board understands them.
    pub features: DataFeatures,
}

impl RequestExtension {
    /// The extension for a program that the node runs. It allows replies that cover only part of a batch, and
    /// passes the time zone.
    pub fn for_program(zone: Option<&NamedZone>) -> Self {
        let mut fields = Vec::new();
        put_bool(TAKES_PARTIAL_REPLY, true, &mut fields);
        put_bool(REMOVES_REJECTION, true, &mut fields);
        Self::with_zone(fields, zone)
    }

    /// The extension for an endpoint at a URL. It is empty, so requests are plain StateFun, unless the module
    /// sets a time zone.
    pub fn for_url(zone: Option<&NamedZone>) -> Self {
        Self::with_zone(Vec::new(), zone)
    }

    fn with_zone(mut fields: Vec<u8>, zone: Option<&NamedZone>) -> Self {
        if let Some(zone) = zone {
            put_bytes(ZONE_NAME, zone.name.as_bytes(), &mut fields);
            put_bytes(ZONE_RULES, &zone.rules, &mut fields);
        }
        let mut encoded = Vec::new();
        // `put_bytes` omits the field if it is empty.
        put_bytes(EXTENSION, &fields, &mut encoded);
        Self { fields, limits: None, encoded }
    }

    /// Adds the cluster's size limits to the requests that a program gets from a worker. They also offer what
    /// only a worker can do: deliver a closed window before the rest of the batch, restore continuations, and
    /// keep a traceback.
    pub fn set_limits(&mut self, limits: StateLimits) {
        if self.limits.replace(limits) == Some(limits) {
            return;
        }
        let mut fields = self.fields.clone();
        put_number(VALUE_BYTES, limits.value_bytes as u64, &mut fields);
        put_number(STATES_BYTES, limits.states_bytes as u64, &mut fields);
        put_bool(TAKES_WINDOW_STOP, true, &mut fields);
        put_bool(TAKES_CARRIED_CONTINUATIONS, true, &mut fields);
        put_bool(TAKES_SHORT_TICKETS, true, &mut fields);
        put_bool(TAKES_ENDINGS, true, &mut fields);
        put_bool(TAKES_FAILURE, true, &mut fields);
        put_number(FEATURES, limits.features.0.into(), &mut fields);
        self.encoded.clear();
        put_bytes(EXTENSION, &fields, &mut self.encoded);
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.encoded
    }
}

/// Where and why a remote function stopped handling a batch of messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BatchStop {
    /// How many messages at the start of the batch succeeded. The batch has at least one more.
    pub handled: u32,
    /// The error of the first message that did not succeed.
    pub error: Failure,
    pub cause: StopCause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopCause {
    /// The message failed. This uses up one of its attempts.
    Failure,
    /// The function wants the message to become a dead letter at once.
    Rejection,
    /// The message has not run, because the one before it has closed a time window.
    ClosedWindow,
}

/// Why a reply that covers only part of its batch is invalid. None of its effects are applied.
#[derive(Debug, thiserror::Error)]
pub enum InvalidBatchStop {
    #[error("the reply is not a valid FromFunction message: in its `stop` field: {0}")]
    Malformed(#[from] WireError),
    #[error("invalid reply: it stops after {handled} messages at a failed one, but only {sent} were sent")]
    BeyondBatch { handled: u64, sent: u32 },
}

impl BatchStop {
    /// Reads from a reply where the function stopped in a batch of `sent` messages. Returns `None` if it
    /// handled all of them.
    pub fn read(body: &[u8], sent: u32) -> Result<Option<Self>, InvalidBatchStop> {
        let mut encoded = None;
        for field in Reader::new(body) {
            let field = field?;
            if field.number == STOP {
                encoded = Some(field.bytes()?);
            }
        }
        encoded.map(|encoded| Self::decode(encoded, sent)).transpose()
    }

    fn decode(encoded: &[u8], sent: u32) -> Result<Self, InvalidBatchStop> {
        let mut handled = 0;
        let mut error = Failure::default();
        let mut cause = StopCause::Failure;
        for field in Reader::new(encoded) {
            let field = field?;
            match field.number {
                HANDLED => handled = field.varint()?,
                ERROR => error.cause = printable(field.bytes()?),
                PLACE => error = error.with_detail(printable(field.bytes()?)),
                SITE => error.site = Some(field.varint()?),
                TRACEBACK => error.traceback = Some(printable_lines(field.bytes()?)),
                IS_REJECTION if field.bool()? => cause = StopCause::Rejection,
                IS_FOR_WINDOW if field.bool()? => cause = StopCause::ClosedWindow,
                _ => {}
            }
        }
        // A reply that makes no progress must use up an attempt.
        if cause == StopCause::ClosedWindow && handled == 0 {
            cause = StopCause::Failure;
        }
        match u32::try_from(handled) {
            Ok(handled) if handled < sent => Ok(Self { handled, error, cause }),
            _ => Err(InvalidBatchStop::BeyondBatch { handled, sent }),
        }
    }
}

fn printable_lines(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes.get(..TRACEBACK_BYTES_MAX).unwrap_or(bytes));
    text.chars().filter(|letter| *letter == '\n' || !letter.is_control()).collect()
}

/// Reads from a reply how many of the `handled` messages the function skipped, because they lack a field that
/// it needs.
pub fn skipped(body: &[u8], handled: u32) -> u32 {
    let field = Reader::new(body).map_while(Result::ok).find(|field| field.number == SKIPS);
    let count = field.and_then(|field| u32::try_from(field.varint().ok()?).ok());
    count.unwrap_or(0).min(handled)
}

/// Why a Python class skipped a record instead of running a method. Each text is one printable line.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct SkipReason {
    pub method: SmolStr,
    pub reason: SmolStr,
    /// Whether the record came from a site (another node that connects to this one), and every method skipped
    /// it. The node then keeps it as a dead letter.
    pub is_kept: bool,
}

/// Reads for each of the `handled` messages whether and why it was skipped. The list is empty if the reply
/// lists no skipped message.
pub fn skips(body: &[u8], handled: u32) -> Vec<Option<SkipReason>> {
    let mut skips = Vec::new();
    for encoded in repeats(body, SKIP) {
        let is_kept = Reader::new(encoded).map_while(Result::ok).any(|field| field.number == IS_KEPT);
        let skip = SkipReason {
            method: text(encoded, METHOD).into(),
            reason: text(encoded, REASON).into(),
            is_kept,
        };
        skips.resize(handled as usize, None);
        for field in Reader::new(encoded).map_while(Result::ok).filter(|field| field.number == POSITION) {
            let position = field.varint().ok().and_then(|position| usize::try_from(position).ok());
            if let Some(entry) = position.and_then(|position| skips.get_mut(position)) {
                *entry = Some(skip.clone());
            }
        }
    }
    skips
}

/// Reads the stored attributes that the function's dataclasses no longer declare, as pairs of state name and
/// attribute name.
pub fn unused_attributes(body: &[u8]) -> impl Iterator<Item = (String, String)> {
    repeats(body, UNUSED_ATTRIBUTE).map(|encoded| (text(encoded, STATE), text(encoded, ATTRIBUTE)))
}

/// An answer to a function's request. It arrived but could not be decoded, so the function got a failure
/// instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UndecodedAnswer {
    /// The position of the message in its batch.
    pub position: usize,
    /// The egress or the function type that has answered.
    pub asked: String,
    pub reason: String,
    /// Whether this is instead the function's own answer, which is a failure because the function has reached
    /// a limit on its questions.
    pub is_own: bool,
}

/// Reads from a reply the answers that a Python class could not use, because of their type or their size.
pub fn unread_answers(body: &[u8]) -> Vec<UndecodedAnswer> {
    let read = |encoded| {
        let position = Reader::new(encoded).map_while(Result::ok).find(|field| field.number == POSITION);
        let position = position.and_then(|field| usize::try_from(field.varint().ok()?).ok());
        UndecodedAnswer {
            position: position.unwrap_or(0),
            asked: text(encoded, ASKED),
            reason: text(encoded, REASON),
            is_own: Reader::new(encoded).map_while(Result::ok).any(|field| field.number == IS_OWN),
        }
    };
    repeats(body, UNREAD).map(read).collect()
}

fn repeats(message: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    let fields = Reader::new(message).map_while(Result::ok);
    fields.filter(move |field| field.number == number).filter_map(|field| field.bytes().ok())
}

fn text(message: &[u8], number: u32) -> String {
    repeats(message, number).last().map(printable).unwrap_or_default()
}

/// Reads from a reply when the handling of each further message of the batch began, in microseconds after the
/// first. Empty if the reply has no such times.
pub fn elapsed_us(body: &[u8]) -> Vec<u64> {
    let field = Reader::new(body).map_while(Result::ok).find(|field| field.number == ELAPSED);
    let (numbers, _) = field.and_then(|field| field.bytes().ok()).unwrap_or_default().as_chunks();
    numbers.iter().map(|bytes| u64::from_le_bytes(*bytes)).collect()
}

// A field of InvocationBatchRequest.
const EXTENSION: u32 = 1_000;
// Fields of Extension.
const TAKES_PARTIAL_REPLY: u32 = 1;
const ZONE_NAME: u32 = 2;
const ZONE_RULES: u32 = 3;
const VALUE_BYTES: u32 = 4;
const STATES_BYTES: u32 = 5;
const TAKES_WINDOW_STOP: u32 = 6;
/// Says that the worker removes the key `rejection` from the dead letter of a continuation.
const REMOVES_REJECTION: u32 = 7;
const TAKES_CARRIED_CONTINUATIONS: u32 = 8;
const TAKES_SHORT_TICKETS: u32 = 9;
const TAKES_ENDINGS: u32 = 10;
const TAKES_FAILURE: u32 = 11;
const FEATURES: u32 = 12;
// Fields of FromFunction.
const STOP: u32 = 1_000;
const SKIPS: u32 = 1_001;
const ELAPSED: u32 = 1_002;
const SKIP: u32 = 1_003;
const UNUSED_ATTRIBUTE: u32 = 1_004;
const UNREAD: u32 = 1_005;
// Fields of Skip and of UndecodedAnswer.
const POSITION: u32 = 1;
const METHOD: u32 = 2;
const ASKED: u32 = 2;
const REASON: u32 = 3;
const IS_KEPT: u32 = 4;
const IS_OWN: u32 = 4;
// Fields of UnusedAttribute.
const STATE: u32 = 1;
const ATTRIBUTE: u32 = 2;
// Fields of Stop.
const HANDLED: u32 = 1;
const ERROR: u32 = 2;
const IS_REJECTION: u32 = 3;
const IS_FOR_WINDOW: u32 = 4;
const PLACE: u32 = 5;
const SITE: u32 = 6;
const TRACEBACK: u32 = 7;

/// The Python package cuts a longer traceback in the middle.
const TRACEBACK_BYTES_MAX: usize = 4 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_program_is_offered_a_partial_reply_and_both_learn_the_zone() {
        let zone = NamedZone { name: "UTC".to_owned(), rules: b"UTC0".to_vec() };
        assert_eq!(RequestExtension::for_url(None).bytes(), b"");
        assert_eq!(RequestExtension::for_program(None).bytes(), b"\xc2\x3e\x04\x08\x01\x38\x01");
        assert_eq!(RequestExtension::for_url(Some(&zone)).bytes(), b"\xc2\x3e\x0b\x12\x03UTC\x1a\x04UTC0");
        assert_eq!(
            RequestExtension::for_program(Some(&zone)).bytes(),
            b"\xc2\x3e\x0f\x08\x01\x38\x01\x12\x03UTC\x1a\x04UTC0"
        );
    }

    #[test]
    fn a_stop_names_a_message_of_its_batch() {
        let body = b"\xa2\x06\x00\xc2\x3e\x09\x08\x02\x12\x03a\nb\x18\x01";
        let stop = BatchStop { handled: 2, error: Failure::new("a b"), cause: StopCause::Rejection };
        assert_eq!(BatchStop::read(body, 3).unwrap(), Some(stop));
        assert!(matches!(
            BatchStop::read(body, 2),
            Err(InvalidBatchStop::BeyondBatch { handled: 2, sent: 2 })
        ));
        assert!(matches!(BatchStop::read(&body[..body.len() - 1], 3), Err(InvalidBatchStop::Malformed(_))));
        assert_eq!(BatchStop::read(&body[..3], 3).unwrap(), None);
    }

    #[test]
    fn a_skip_belongs_to_the_handled_messages_that_it_names() {
        let body = b"\xc8\x3e\x02\xda\x3e\x0e\x08\x00\x08\x02\x08\x09\x12\x01m\x1a\x03a\nb";
        let skip = Some(SkipReason { method: "m".into(), reason: "a b".into(), is_kept: false });
        assert_eq!(skips(body, 3), [skip.clone(), None, skip]);
        assert_eq!((skipped(&body[..3], 3), skips(&body[..3], 3)), (2, Vec::new()));
    }

    #[test]
    fn an_unused_attribute_names_its_state() {
        let unused: Vec<_> = unused_attributes(b"\xa2\x06\x00\xe2\x3e\x06\x0a\x01s\x12\x01a").collect();
        assert_eq!(unused, [("s".to_owned(), "a".to_owned())]);
    }
}
