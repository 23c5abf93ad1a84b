//! Classifies the outcome of an attempt as a reply to apply, or as an [`AttemptFailure`].
//!
//! | the attempt ended with | result |
//! |---|---|
//! | 200–299 and content type `application/octet-stream` | reply |
//! | one of the endpoint's `down_statuses` | `Unreachable` |
//! | any other status (3xx too), another content type or none | `BadResponse` |
//! | no valid response | the failure that the transport reports |
//!
//! As in StateFun, the whole content type must match, without a parameter such as `; charset=…` and even if
//! the body is empty. Any other response probably comes from a proxy, not from the function.

use bytes::Bytes;

use super::call::{AttemptFailure, AttemptFailureKind, CallOutcome};
use super::config::RetryPolicy;
use crate::admin::failure::Failure;

/// The result of an attempt. It contains all that a caller needs from the [`CallOutcome`].
pub type AttemptResult = Result<EncodedReply, AttemptFailure>;

/// The reply of a function, which has not been read yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncodedReply {
    /// A `FromFunction` message.
    pub body: Bytes,
    /// The wall clock time that was passed to the function, if the transport passes one.
    pub unix_us: Option<u64>,
}

pub fn judge(outcome: &CallOutcome, retry: &RetryPolicy) -> AttemptResult {
    match outcome {
        CallOutcome::Answered { status, content_type, body, unix_us, .. } => {
            check_response(*status, content_type.as_deref(), body, retry)?;
            Ok(EncodedReply { body: body.clone(), unix_us: *unix_us })
        }
        CallOutcome::Failed { failure, text } => Err(AttemptFailure::new(*failure, describe(*failure, text))),
    }
}

/// Formats a transport failure as text: what kind of failure it is, then its cause.
fn describe(failure: AttemptFailureKind, cause: &str) -> String {
    match failure {
        AttemptFailureKind::Unreachable => format!("no connection: {cause}"),
        AttemptFailureKind::Declined => "the program is busy".to_owned(),
        AttemptFailureKind::Refused => cause.to_owned(),
        AttemptFailureKind::TimedOut => format!("no answer in time: {cause}"),
        AttemptFailureKind::Hung => format!("the program hung, and was replaced: {cause}"),
        AttemptFailureKind::Broken => format!("the connection broke: {cause}"),
        AttemptFailureKind::TooLarge => format!("the answer is too long: {cause}"),
        AttemptFailureKind::BadResponse => format!("the answer is not valid HTTP: {cause}"),
    }
}

/// Fails unless the response's status and content type show that its body is a function's reply.
fn check_response(
    status: u16,
    content_type: Option<&str>,
    body: &[u8],
    retry: &RetryPolicy,
) -> Result<(), AttemptFailure> {
    if retry.down_statuses.contains(&status) {
        return Err(AttemptFailure::new(
            AttemptFailureKind::Unreachable,
            format!("status {status}{}", excerpt(body)),
        ));
    }
    let text = match (status, content_type) {
        (200..300, Some(content_type)) if content_type.eq_ignore_ascii_case(CONTENT_TYPE) => return Ok(()),
        (200..300, Some(other)) => format!(
            "status {status} with content type `{}`, not `{CONTENT_TYPE}`{}",
            printable(other.as_bytes()),
            excerpt(body)
        ),
        (200..300, None) => {
            format!("status {status} without a content type; expected `{CONTENT_TYPE}`{}", excerpt(body))
        }
        (300..400, _) => format!("status {status}, a redirection that is not followed{}", excerpt(body)),
        // A 500 with a text body is a function's exception. Its text comes first, because `fogfun status`
        // shows only the beginning of an error.
        (500, Some(content_type)) if content_type.starts_with("text/plain") && !body.is_empty() => {
            return Err(AttemptFailure::raised(Failure::new(printable(body)).with_detail("status 500")));
        }
        _ => format!("status {status}{}", excerpt(body)),
    };
    Err(AttemptFailure::new(AttemptFailureKind::BadResponse, text))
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
            takes_extra_calls: false,
        };
        judge(&outcome, &retry())
    }

    fn reply(body: &'static [u8]) -> AttemptResult {
        Ok(EncodedReply { body: Bytes::from_static(body), unix_us: None })
    }

    fn text_of_bad_response(result: AttemptResult) -> String {
        let failure = result.unwrap_err();
        assert_eq!(failure.kind, AttemptFailureKind::BadResponse, "{}", failure.text);
        failure.text
    }

    #[test]
    fn a_reply_is_2xx_with_the_content_type() {
        for (status, content_type) in
            [(200, CONTENT_TYPE), (201, CONTENT_TYPE), (299, "Application/OCTET-stream")]
        {
            assert_eq!(answered(status, Some(content_type), b"x"), reply(b"x"));
        }
        assert_eq!(answered(200, Some(CONTENT_TYPE), b""), reply(b""));
        for content_type in
            [None, Some("text/html"), Some("application/octet-stream; charset=utf-8"), Some("")]
        {
            for body in [&b""[..], b"hello"] {
                let text = text_of_bad_response(answered(200, content_type, body));
                assert!(text.contains("content type") && text.contains(CONTENT_TYPE), "{text}");
            }
        }
    }

    #[test]
    fn down_and_failed_are_told_apart() {
        for status in DOWN_STATUSES {
            let failure = answered(status, Some(CONTENT_TYPE), b"").unwrap_err();
            assert_eq!(failure.kind, AttemptFailureKind::Unreachable, "{status}");
        }
        for status in [100, 199, 300, 307, 400, 404, 409, 500, 501, 599, 999] {
            let failure = answered(status, Some(CONTENT_TYPE), b"x").unwrap_err();
            assert_eq!(failure.kind, AttemptFailureKind::BadResponse, "{status}");
        }
        for (failure, is_down, text) in [
            (AttemptFailureKind::Unreachable, true, "no connection: why"),
            (AttemptFailureKind::TimedOut, true, "no answer in time: why"),
            (AttemptFailureKind::Broken, false, "the connection broke: why"),
            (AttemptFailureKind::TooLarge, false, "the answer is too long: why"),
            (AttemptFailureKind::BadResponse, false, "the answer is not valid HTTP: why"),
        ] {
            let outcome = CallOutcome::Failed { failure, text: "why".into() };
            assert_eq!(judge(&outcome, &retry()), Err(AttemptFailure::new(failure, text)));
            assert_eq!(failure.is_down(), is_down, "{failure:?}");
        }
    }

    #[test]
    fn an_error_is_reported_in_one_line() {
        let body = b"Traceback (most recent call last):\n\r\n   \x1b[31mValueError\xff: \x00 no\n";
        let text = text_of_bad_response(answered(500, Some("text/plain"), body));
        assert_eq!(text, "Traceback (most recent call last): [31mValueError: no (status 500)");
        let text = text_of_bad_response(answered(500, None, b""));
        assert_eq!(text, "status 500");
        let text = text_of_bad_response(answered(500, None, "é ".repeat(10_000).as_bytes()));
        assert_eq!(text.chars().count(), "status 500: ".len() + EXCERPT_CHARS + 1);
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn what_is_reported_is_short_and_printable(status in 100_u16..1000, content_type: Option<String>, body: Vec<u8>) {
            if let Err(AttemptFailure { text, .. }) = answered(status, content_type.as_deref(), &body) {
                prop_assert!(text.chars().count() <= 2 * EXCERPT_CHARS + 100);
                prop_assert!(!text.chars().any(char::is_control));
            }
        }
    }
}
