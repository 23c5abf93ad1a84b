//! The message that invokes a method of a function written as a Python class, at once or as a timer.
//!
//! ```json
//! {"method": "remind", "args": [3], "kwargs": {"loud": true}}
//! ```

use std::sync::Arc;

use serde::Deserialize;
use smol_str::SmolStr;

use crate::state::value::Envelope;
pub use crate::value::call::{CALL_TYPENAME, call_text};
use crate::value::question::QUESTION_TYPENAME;

/// Returns the name of the Python method to which a record is routed. A record from Kafka has no `method`
/// header, so its topic is returned instead.
pub fn find_in_record(record: &Envelope) -> Option<&str> {
    let headers = record.headers.as_ref()?;
    match headers.text("method") {
        None if headers.bytes("qos").is_none() => headers.text("topic"),
        method => method,
    }
}

/// Returns the name of the Python method that a message is for. The message may be a record, a schedule's
/// tick, a method call, a timer or a question (a method call that expects an answer).
pub fn find_in_message(message: &Envelope) -> Option<SmolStr> {
    #[derive(Deserialize)]
    struct Call {
        method: String,
    }

    #[derive(Deserialize)]
    struct Question {
        call: Call,
    }

    if message.value.typename == QUESTION_TYPENAME {
        return serde_json::from_slice(message.value.bytes()).ok().map(|it: Question| it.call.method.into());
    }
    if message.value.typename == CALL_TYPENAME {
        return serde_json::from_slice(message.value.bytes()).ok().map(|call: Call| call.method.into());
    }
    find_in_record(message).or_else(|| message.headers.as_ref()?.text("schedule")).map(SmolStr::new)
}

/// Adds a timer's cancellation token as a header, unless the timer is a method call. A timer that was set
/// before its function became a class names no method, so the class identifies it by the token.
pub fn pass_token(timer: &mut Envelope, token: &str) {
    if timer.value.typename != CALL_TYPENAME {
        Arc::make_mut(timer.headers.get_or_insert_default()).push("token", token.as_bytes());
    }
}
