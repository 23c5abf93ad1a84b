//! The key `rejection`, with which a continuation becomes a dead letter without running again.
//!
//! The call that closes a question must succeed, or else the timeout would continue that question again. So
//! the reason of a failure travels as the first key of a message's JSON:
//!
//! 1. The worker adds the key to an answer, a timeout or a task's outcome that it gives up.
//! 2. The object closes the question, and sends itself the continuation with the key. A Python class also
//!    does that if the continuation has raised `Reject`.
//! 3. The object rejects that message. Its dead letter lacks the key, so `dlq retry` runs the continuation.
//!
//! The other keys keep their bytes, because Python's JSON may have numbers that `serde_json` would change or
//! refuse.

use super::OperationResult;
use crate::admin::questions::{CONTINUATION_TYPENAME, TASK_TYPENAME, TIMEOUT_TYPENAME};
use crate::value::TypedValue;
use crate::value::question::{ANSWER_TYPENAME, RawAnswer};

const BEGINNING: &[u8] = br#"{"rejection":"#;

/// Whether the message may close a question, so that its call runs a continuation.
pub fn may_close_question(message: &TypedValue) -> bool {
    // Of the continuations, only the timer of a carried question has a ticket.
    json_of(message).is_some_and(|json| RawAnswer::ticket_of(&json).is_some())
}

/// Returns the message with this reason. `None` if it does not belong to a question, or has a reason already.
pub fn add(message: &TypedValue, reason: &str) -> Option<TypedValue> {
    let json = json_of(message).filter(|json| !json.bytes().starts_with(BEGINNING))?;
    let other_keys = json.bytes().strip_prefix(b"{")?;
    let reason = serde_json::to_vec(reason).ok()?;
    Some(with_json(message, [BEGINNING, &reason, b",", other_keys].concat()))
}

/// Returns the reason that a message has, and the message without it.
pub fn split(message: &TypedValue) -> Option<(String, TypedValue)> {
    let json = json_of(message)?;
    let rest = json.bytes().strip_prefix(BEGINNING)?;
    let mut reader = serde_json::Deserializer::from_slice(rest).into_iter::<String>();
    let reason = reader.next()?.ok()?;

    let other_keys = rest.get(reader.byte_offset()..)?.strip_prefix(b",")?.trim_ascii_start();
    Some((reason, with_json(message, [b"{", other_keys].concat())))
}

/// Returns the part of a question's message that is JSON. In a task's outcome, that is the request.
fn json_of(message: &TypedValue) -> Option<TypedValue> {
    match &*message.typename {
        ANSWER_TYPENAME | TIMEOUT_TYPENAME | CONTINUATION_TYPENAME => Some(message.clone()),
        _ => Some(outcome_of(message)?.request),
    }
}

fn with_json(message: &TypedValue, json: Vec<u8>) -> TypedValue {
    match outcome_of(message) {
        Some(outcome) => OperationResult { request: TypedValue::new(TASK_TYPENAME, json), ..outcome }.into(),
        None => TypedValue::new(message.typename.clone(), json),
    }
}

fn outcome_of(message: &TypedValue) -> Option<OperationResult> {
    message.get::<OperationResult>().ok().filter(|outcome| outcome.request.typename == TASK_TYPENAME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_rejection_of_a_continuation_is_removed() {
        let rejected = br#"{"rejection": "a \", b", "answers": [NaN]}"#.to_vec();
        let (reason, letter) = split(&TypedValue::new(CONTINUATION_TYPENAME, rejected.clone())).unwrap();

        assert_eq!((reason.as_str(), letter.bytes()), ("a \", b", &br#"{"answers": [NaN]}"#[..]));
        assert!(split(&letter).is_none());
        assert!(split(&TypedValue::new("fogfun.types/json", rejected)).is_none());
    }

    #[test]
    fn a_message_takes_one_reason() {
        let answer = TypedValue::new(ANSWER_TYPENAME, br#"{"ticket": "7.0"}"#.to_vec());
        let rejected = add(&answer, "a \" b").unwrap();

        assert!(add(&rejected, "again").is_none());
        assert_eq!(split(&rejected), Some(("a \" b".to_owned(), answer)));
    }
}
