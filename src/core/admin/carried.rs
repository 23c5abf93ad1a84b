//! The tickets of questions that carry their continuation, and their short form.
//!
//! ```text
//! whole ticket    SERIES-NUMBER.CONTINUATION, the last as JSON in Base64
//! short ticket    SERIES-NUMBER.0
//! ```
//! An object that replies later stores its asker's ticket, and whole tickets would fill its state. So it
//! stores the short one, and answers with that. A question to a web service leaves with the short one. The
//! asker's timer has the continuation too, so the worker restores the whole ticket before the answer enters
//! the asker's mailbox.
//!
//! A short ticket has the form of a stored question's. So an answer that is not restored counts as late, and
//! the timer continues its question with a failure.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::questions::{CONTINUATION_TYPENAME, TOKEN_PREFIX};
use crate::value::TypedValue;
use crate::value::question::{ANSWER_TYPENAME, RawAnswer};

/// The beginning of each continuation, `{"then`, in Base64.
const CONTINUATION_START: &str = "eyJ0aGVu";

#[derive(Serialize, Deserialize)]
struct Continuation {
    then: Box<RawValue>,
    /// The timer has a failure here, and the ticket `null`.
    #[serde(skip_deserializing)]
    answers: [(); 1],
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reply: Option<Box<RawValue>>,
}

/// Returns the short form of a ticket, or `None` if the ticket carries no continuation.
pub fn short_ticket(ticket: &str) -> Option<String> {
    let (question, suffix) = ticket.rsplit_once('.')?;
    suffix.starts_with(CONTINUATION_START).then(|| format!("{question}.0"))
}

/// Returns the token of the timer that would time out this answer's question, or `None` for any other value.
pub fn timer_token(answer: &TypedValue) -> Option<String> {
    let ticket = ticket_of(answer)?;
    let (question, _) = ticket.rsplit_once('.')?;
    Some(format!("{TOKEN_PREFIX}{question}"))
}

/// Returns the answer with its whole ticket, if it has a short one. `timer` is the value of its timer.
pub fn restored_answer(answer: &TypedValue, timer: &TypedValue) -> Option<TypedValue> {
    if timer.typename != CONTINUATION_TYPENAME {
        return None;
    }
    let short = ticket_of(answer)?;
    let question = short.strip_suffix(".0")?;

    let continuation: Continuation = serde_json::from_slice(timer.bytes()).ok()?;
    let suffix = BASE64_STANDARD.encode(serde_json::to_vec(&continuation).ok()?);
    replace_ticket(answer, &short, &format!("{question}.{suffix}"))
}

/// Undoes [`restored_answer`]. Returns `None` unless the value is an answer with a whole ticket.
pub fn shortened_answer(answer: &TypedValue) -> Option<TypedValue> {
    let whole = ticket_of(answer)?;
    replace_ticket(answer, &whole, &short_ticket(&whole)?)
}

fn ticket_of(value: &TypedValue) -> Option<String> {
    if value.typename != ANSWER_TYPENAME {
        return None;
    }
    RawAnswer::ticket_of(value)
}

/// Keeps all other bytes as they are. The ticket is the first field of an answer, and needs no escapes.
fn replace_ticket(answer: &TypedValue, old: &str, new: &str) -> Option<TypedValue> {
    let json = std::str::from_utf8(answer.bytes()).ok()?;
    Some(TypedValue::new(ANSWER_TYPENAME, json.replacen(old, new, 1).into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(ticket: &str) -> TypedValue {
        let json = format!(r#"{{"ticket": "{ticket}", "question": "a-7.0", "value": null}}"#);
        TypedValue::new(ANSWER_TYPENAME, json.into_bytes())
    }

    #[test]
    fn the_timer_restores_the_whole_ticket_and_nothing_else_changes() {
        let timer =
            r#"{"then": {"method": "m"}, "answers": [{"failure": "x"}], "reply": 1, "ticket": "a-7"}"#;
        let timer = TypedValue::new(CONTINUATION_TYPENAME, timer.as_bytes());
        let continuation = BASE64_STANDARD.encode(r#"{"then":{"method": "m"},"answers":[null],"reply":1}"#);
        let whole = answer(&format!("a-7.{continuation}"));

        assert_eq!(restored_answer(&answer("a-7.0"), &timer).as_ref(), Some(&whole));
        assert_eq!(restored_answer(&whole, &timer), None);
        assert_eq!(shortened_answer(&whole), Some(answer("a-7.0")));
    }

    #[test]
    fn only_a_ticket_with_a_continuation_has_a_short_form() {
        for ticket in ["17", "a-b.3", "order.first"] {
            assert_eq!(short_ticket(ticket), None);
        }
    }
}
