//! Classifies the outcome of an attempt: a reply to apply, an endpoint that is down, or an error response.
//!
//! | the attempt ended with | result |
//! |---|---|
//! | 200–299 and content type `application/octet-stream` | reply |
//! | no connection, no complete response in time, a proxy's refusal | down |
//! | a broken connection; a program that was replaced | broken; hung |
//! | an oversized response | too long |
//! | one of the endpoint's `down_statuses` | down |
//! | any other status (3xx too), another content type or none, a non-HTTP response | failed |
//!
//! *Down* is not the message's fault, so its address waits indefinitely. *Failed* counts against the message.
//! As in StateFun, the whole content type must match, without a parameter such as `; charset=…` and even if
//! the body is empty. Any other response probably comes from a proxy, not from the function.

use bytes::Bytes;

use super::call::{CallFailure, CallOutcome};
use super::config::RetryPolicy;

/// The result of an attempt. Texts are for the operator: lower case, without full stop, function or URL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AttemptResult {
    /// The function answered: a `FromFunction` message.
    Reply(Bytes),
    /// The endpoint is unavailable, which is not the message's fault.
    Down(String),
    /// The connection broke. Either the endpoint went down, or the message crashed it.
    Broken(String),
    /// The program was replaced. Either it hangs on every request, or the message made it hang.
    Hung(String),
    /// The response exceeds the size limit. A smaller batch may succeed.
    TooLong(String),
    /// The endpoint answered with an error. A retry may fail the same way.
    Failed(String),
}

impl AttemptResult {
    /// What went wrong; empty for a reply.
    pub fn text(&self) -> &str {
        match self {
            Self::Reply(_) => "",
            Self::Down(text)
            | Self::Broken(text)
            | Self::Hung(text)
            | Self::TooLong(text)
            | Self::Failed(text) => text,
        }
    }
}

pub fn judge(outcome: &CallOutcome, retry: &RetryPolicy) -> AttemptResult {
    match outcome {
        CallOutcome::Answered { status, content_type, body, .. } => {
            judge_answer(*status, content_type.as_deref(), body, retry)
        }
        CallOutcome::Failed { failure, text } => match failure {
            CallFailure::Unreachable => AttemptResult::Down(format!("no connection: {text}")),
            CallFailure::Refused => AttemptResult::Down(text.clone()),
            CallFailure::TimedOut => AttemptResult::Down(format!("no answer in time: {text}")),
            CallFailure::Hung => AttemptResult::Hung(format!("the program hung, and was replaced: {text}")),
            CallFailure::Broken => AttemptResult::Broken(format!("the connection broke: {text}")),
            CallFailure::TooLarge => AttemptResult::TooLong(format!("the answer is too long: {text}")),
            CallFailure::BadResponse => {
                AttemptResult::Failed(format!("the answer is not valid HTTP: {text}"))
            }
        },
    }
}

fn judge_answer(status: u16, content_type: Option<&str>, body: &Bytes, retry: &RetryPolicy) -> AttemptResult {
    if retry.down_statuses.contains(&status) {
        return AttemptResult::Down(format!("status {status}{}", excerpt(body)));
    }
    match (status, content_type) {
        (200..300, Some(content_type)) if content_type.eq_ignore_ascii_case(CONTENT_TYPE) => {
            AttemptResult::Reply(body.clone())
        }
        (200..300, Some(other)) => AttemptResult::Failed(format!(
            "status {status} with content type `{}`, not `{CONTENT_TYPE}`{}",
            printable(other.as_bytes()),
            excerpt(body)
        )),
        (200..300, None) => AttemptResult::Failed(format!(
            "status {status} without a content type; expected `{CONTENT_TYPE}`{}",
            excerpt(body)
        )),
        (300..400, _) => AttemptResult::Failed(format!(
            "status {status}, a redirection that is not followed{}",
            excerpt(body)
        )),
        // A function's exception. Its text comes first, because `status` quotes only the beginning.
        (500, Some(content_type)) if content_type.starts_with("text/plain") && !body.is_empty() => {
            AttemptResult::Failed(format!("{} (status 500)", printable(body)))
        }
        _ => AttemptResult::Failed(format!("status {status}{}", excerpt(body))),
    }
}

/// Returns a colon and the start of the body, or an empty string if nothing in it is printable.
fn excerpt(body: &[u8]) -> String {
    let text = printable(body);
    if text.is_empty() { text } else { format!(": {text}") }
}

/// Returns the printable start of `bytes` as one line, with whitespace collapsed.
pub fn printable(bytes: &[u8]) -> String {
    // A character has at most four bytes, so this prefix is enough.
    let begin = bytes.get(..4 * EXCERPT_CHARS).unwrap_or(bytes);
    let text = String::from_utf8_lossy(begin);
    let readable = |c: &char| !c.is_control() && *c != char::REPLACEMENT_CHARACTER;
    let words = text.split_whitespace().map(|word| word.chars().filter(readable).collect::<String>());
    let mut line = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    if let Some((end, _)) = line.char_indices().nth(EXCERPT_CHARS) {
        line.truncate(end);
        line.push('…');
    }
    line
}

/// The content type of requests and replies.
pub const CONTENT_TYPE: &str = "application/octet-stream";

/// How many characters of an error response are quoted: enough for a cause, its remedy and a line of code.
const EXCERPT_CHARS: usize = 500;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::remote::config::DOWN_STATUSES;

    fn retry() -> RetryPolicy {
        RetryPolicy {
            attempts_max: 3,
            backoff_first: Duration::from_millis(10),
            backoff_max: Duration::from_secs(1),
            down_statuses: DOWN_STATUSES.to_vec(),
        }
    }

    fn answered(status: u16, content_type: Option<&str>, body: &[u8]) -> AttemptResult {
        let outcome = CallOutcome::Answered {
            status,
            content_type: content_type.map(str::to_owned),
            body: Bytes::copy_from_slice(body),
            unix_us: None,
        };
        judge(&outcome, &retry())
    }

    #[test]
    fn a_reply_is_2xx_with_the_content_type() {
        for (status, content_type) in
            [(200, CONTENT_TYPE), (201, CONTENT_TYPE), (299, "Application/OCTET-stream")]
        {
            assert_eq!(
                answered(status, Some(content_type), b"x"),
                AttemptResult::Reply(Bytes::from_static(b"x"))
            );
        }
        assert_eq!(answered(200, Some(CONTENT_TYPE), b""), AttemptResult::Reply(Bytes::new()));
        for content_type in
            [None, Some("text/html"), Some("application/octet-stream; charset=utf-8"), Some("")]
        {
            for body in [&b""[..], b"hello"] {
                let AttemptResult::Failed(text) = answered(200, content_type, body) else {
                    panic!("{content_type:?}");
                };
                assert!(text.contains("content type") && text.contains(CONTENT_TYPE), "{text}");
            }
        }
    }

    #[test]
    fn down_and_failed_are_told_apart() {
        for status in DOWN_STATUSES {
            assert!(matches!(answered(status, Some(CONTENT_TYPE), b""), AttemptResult::Down(_)), "{status}");
        }
        for status in [100, 199, 300, 307, 400, 404, 409, 500, 501, 599, 999] {
            assert!(
                matches!(answered(status, Some(CONTENT_TYPE), b"x"), AttemptResult::Failed(_)),
                "{status}"
            );
        }
        for (failure, result) in [
            (CallFailure::Unreachable, AttemptResult::Down("no connection: why".into())),
            (CallFailure::TimedOut, AttemptResult::Down("no answer in time: why".into())),
            (CallFailure::Broken, AttemptResult::Broken("the connection broke: why".into())),
            (CallFailure::TooLarge, AttemptResult::TooLong("the answer is too long: why".into())),
            (CallFailure::BadResponse, AttemptResult::Failed("the answer is not valid HTTP: why".into())),
        ] {
            assert_eq!(judge(&CallOutcome::Failed { failure, text: "why".into() }, &retry()), result);
        }
    }

    #[test]
    fn an_error_is_reported_in_one_line() {
        let body = b"Traceback (most recent call last):\n\r\n   \x1b[31mValueError\xff: \x00 no\n";
        let AttemptResult::Failed(text) = answered(500, Some("text/plain"), body) else { panic!() };
        assert_eq!(text, "Traceback (most recent call last): [31mValueError: no (status 500)");
        let AttemptResult::Failed(text) = answered(500, None, b"") else { panic!() };
        assert_eq!(text, "status 500");
        let AttemptResult::Failed(text) = answered(500, None, "é ".repeat(10_000).as_bytes()) else {
            panic!()
        };
        assert_eq!(text.chars().count(), "status 500: ".len() + EXCERPT_CHARS + 1);
    }

    proptest! {
        #[test]
        fn what_is_reported_is_short_and_printable(status in 100_u16..1000, content_type: Option<String>, body: Vec<u8>) {
            match answered(status, content_type.as_deref(), &body) {
                AttemptResult::Reply(_) | AttemptResult::Broken(_) | AttemptResult::Hung(_) | AttemptResult::TooLong(_) => {}
                AttemptResult::Down(text) | AttemptResult::Failed(text) => {
                    prop_assert!(text.chars().count() <= 2 * EXCERPT_CHARS + 100);
                    prop_assert!(!text.chars().any(char::is_control));
                }
            }
        }
    }
}
