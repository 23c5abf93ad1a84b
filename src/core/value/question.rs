//! A question and its answer, as they travel between a function and an egress or another function.
//!
//! ```json
//! {"ticket": "7", "timeout_ms": 60000, "value": {"cents": 990}}
//! {"ticket": "7", "question": "{\"cents\": 990}", "status": 201, "body": "{\"id\": \"ch_1\"}"}
//! ```
//! Both are JSON, so that every SDK can write and read them. docs/reference/http.md#questions has their
//! fields, and docs/internals/protocols/questions.md the rules.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::TypedValue;
use super::call::call_text;
use super::request::{HttpRequest, InvalidRequest, json_value};
use crate::limits::{DELAY_MS_MAX, TOKEN_BYTES_MAX, VALUE_BYTES_DEFAULT};

pub const QUESTION_TYPENAME: &str = "fogfun.types/question";
pub const ANSWER_TYPENAME: &str = "fogfun.types/answer";

/// The size limit for the body of a web service's answer. Chosen: escaping it in JSON may double its size,
/// and it must still fit into a message on the smallest board.
pub const BODY_BYTES_MAX: usize = 120 * 1024;
/// The largest continuation that a ticket carries. It has room for a record's fields, but takes little of a
/// message.
pub const CARRIED_BYTES_MAX: usize = 4096;
/// The longest ticket of a question to an object, whose continuation is in Base64.
const CALL_TICKET_BYTES_MAX: usize = TOKEN_BYTES_MAX + 4 * CARRIED_BYTES_MAX.div_ceil(3);
/// An answer quotes at most this many bytes of the question that it answers.
const QUOTE_BYTES_MAX: usize = 120;
const FAILURE_BYTES_MAX: usize = 1_000;
/// The most bytes that an answer's JSON needs for its ticket, its quote of the question and its failure text.
/// JSON may escape one byte as six.
const TEXTS_BYTES_MAX: usize = 6 * (TOKEN_BYTES_MAX + QUOTE_BYTES_MAX + FAILURE_BYTES_MAX);
// The worker may put a carried continuation into the ticket of a service's answer.
const _: () =
    assert!(2 * BODY_BYTES_MAX + TEXTS_BYTES_MAX + CALL_TICKET_BYTES_MAX + 1024 < VALUE_BYTES_DEFAULT);

#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Question {
    /// The identifier that the asking function gave the question. The answer repeats it.
    pub ticket: String,
    /// How long the egress may try to get an answer. `None` if the question is a method call on an object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// How the node decodes the body of the answer. The default is text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_format: Option<AnswerFormat>,
    /// The HTTP request to send. serde cannot read raw JSON in a flattened field, so [`parse`](Self::parse)
    /// reads this field separately.
    #[serde(flatten, skip_deserializing)]
    pub request: HttpRequest,
    /// The method call, in a question to an object. `None` in a question to an egress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    call: Option<Box<RawValue>>,
}

#[derive(Serialize, Deserialize, Default, Debug, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum AnswerFormat {
    /// The raw bytes, whatever charset the service declares.
    Raw,
    #[default]
    Text,
    /// JSON, with the corrections that devices' JSON gets, such as `null` for `nan`.
    Json,
}

/// Why a value is not a valid question for an HTTP egress.
#[derive(Debug, thiserror::Error)]
pub enum InvalidQuestion {
    #[error("the question is malformed: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("the ticket of a question may have at most {TOKEN_BYTES_MAX} bytes")]
    Ticket,
    #[error("a question needs a timeout between 1 ms and 100 years")]
    Timeout,
    #[error(transparent)]
    Request(#[from] InvalidRequest),
}

impl Question {
    /// Makes a question for an HTTP egress. `value` is either the body, or an [`HttpRequest`].
    pub fn new(ticket: &str, timeout_ms: u64, value: &TypedValue) -> Result<Self, InvalidQuestion> {
        let request = HttpRequest::from_typed_value(value)?;
        let question =
            Self { ticket: ticket.to_owned(), timeout_ms: Some(timeout_ms), request, ..Self::default() };
        question.check()?;
        Ok(question)
    }

    /// Decodes a question, even if its HTTP request is malformed, so that it can still be answered. Returns
    /// `None` if the value is not a question, or its ticket is too long.
    pub fn from_value(value: &TypedValue) -> Option<Self> {
        if value.typename != QUESTION_TYPENAME {
            return None;
        }
        let question = Self::parse(value.bytes())?;
        let bytes_max = if question.call.is_some() { CALL_TICKET_BYTES_MAX } else { TOKEN_BYTES_MAX };
        (question.ticket.len() <= bytes_max).then_some(question)
    }

    /// Parses a question's JSON. If the HTTP request in it is malformed, that request is left empty.
    pub fn parse(json: &[u8]) -> Option<Self> {
        let question: Self = serde_json::from_slice(json).ok()?;
        Some(Self { request: HttpRequest::parse(json).unwrap_or_default(), ..question })
    }

    /// Decodes a question for an HTTP egress, and validates its request, ticket and timeout.
    pub fn for_egress(json: &[u8]) -> Result<Self, InvalidQuestion> {
        let question: Self = serde_json::from_slice(json)?;
        question.check()?;
        Ok(Self { request: HttpRequest::parse(json)?, ..question })
    }

    fn check(&self) -> Result<(), InvalidQuestion> {
        if self.ticket.len() > TOKEN_BYTES_MAX {
            return Err(InvalidQuestion::Ticket);
        }
        if !self.timeout_ms.is_some_and(|timeout_ms| (1..=DELAY_MS_MAX).contains(&timeout_ms)) {
            return Err(InvalidQuestion::Timeout);
        }
        Ok(())
    }

    pub fn to_value(&self) -> TypedValue {
        json_value(QUESTION_TYPENAME, self)
    }

    /// The JSON of the method call, in a question to an object or for a list.
    pub fn call(&self) -> Option<&RawValue> {
        self.call.as_deref()
    }

    /// Describes the question for the operator: its method call, or its HTTP request without the secrets. The
    /// text may be empty.
    pub fn text(&self) -> String {
        match &self.call {
            Some(call) => call_text(call.get().as_bytes()).unwrap_or_default(),
            None => self.request.text(),
        }
    }

    /// Creates the answer to this question, still without a result or a failure.
    pub fn answer(&self) -> RawAnswer {
        let question = beginning(&self.text(), QUOTE_BYTES_MAX);
        RawAnswer { ticket: self.ticket.clone(), question, ..RawAnswer::default() }
    }
}

/// An answer to a question, with its body not decoded. The long fields come last, because the operator's
/// lists truncate long values.
#[derive(Serialize, Deserialize, Default, Debug)]
#[serde(default)]
pub struct RawAnswer {
    pub ticket: String,
    /// The beginning of the question's text, which `fogfun why` shows.
    pub question: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Whether the question is known to have had no effect.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rejected: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// The body in base64, used instead of `body` if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
    /// The egress that answered. This field and `bytes` are set only for an answer stored in an object's
    /// state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub egress: Option<String>,
    /// The size of an answer that was too large to be stored in the asking object's state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<usize>,
    /// What the method of an object has returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Box<RawValue>>,
}

impl RawAnswer {
    /// Returns `None` if the value is not an answer.
    pub fn from_value(value: &TypedValue) -> Option<Self> {
        if value.typename != ANSWER_TYPENAME {
            return None;
        }
        serde_json::from_slice(value.bytes()).ok()
    }

    /// Reads only the ticket of an answer.
    pub fn ticket_of(value: &TypedValue) -> Option<String> {
        #[derive(Deserialize)]
        struct Ticket {
            ticket: String,
        }
        Some(serde_json::from_slice::<Ticket>(value.bytes()).ok()?.ticket)
    }

    /// Marks the answer as a failure in which the question had no effect.
    #[must_use]
    pub fn rejected(self, reason: &str) -> Self {
        Self { rejected: true, ..self.unknown(reason) }
    }

    /// Marks the answer as a failure in which the question may have had its effect.
    #[must_use]
    pub fn unknown(self, reason: &str) -> Self {
        Self { failure: Some(beginning(reason, FAILURE_BYTES_MAX)), ..self }
    }

    /// Adds the JSON of a result, or rejects the question with an error.
    #[must_use]
    pub fn with_result(self, result: Result<Box<RawValue>, impl ToString>) -> Self {
        match result {
            Ok(json) => Self { value: Some(json), ..self },
            Err(error) => self.rejected(&error.to_string()),
        }
    }

    /// Adds a web service's response. A body above the size limit is left out, and the answer becomes a
    /// failure.
    #[must_use]
    pub fn with_response(self, status: u16, body: &[u8]) -> Self {
        Self { status: Some(status), ..self.with_body(body) }
    }

    /// Adds a body, which without a status is the JSON that an asked function has returned. A body above the
    /// size limit is left out, and the answer becomes a failure.
    #[must_use]
    pub fn with_body(mut self, body: &[u8]) -> Self {
        let is_binary = |letter: char| letter.is_control() && !matches!(letter, '\n' | '\r' | '\t');
        match std::str::from_utf8(body) {
            _ if body.len() > BODY_BYTES_MAX => _ = self.failure.get_or_insert_with(body_too_long),
            Ok(text) if !text.contains(is_binary) => self.body = Some(text.to_owned()),
            _ => self.base64 = Some(BASE64_STANDARD.encode(body)),
        }
        self
    }

    /// Completes the answer for a test harness. `response` has the status and the body, or is `None` for a
    /// timeout.
    #[must_use]
    pub fn complete_for_test(self, response: Option<(u16, &str)>) -> Self {
        match response {
            Some((status @ 200..=299, body)) => self.with_response(status, body.as_bytes()),
            Some((status, body)) => {
                self.rejected(&format!("the server answers {status}")).with_response(status, body.as_bytes())
            }
            None => self.unknown("the timeout has passed"),
        }
    }

    pub fn body_bytes(&self) -> Vec<u8> {
        match (&self.body, &self.base64) {
            (Some(text), _) => text.clone().into(),
            (None, base64) => {
                BASE64_STANDARD.decode(base64.as_deref().unwrap_or_default()).unwrap_or_default()
            }
        }
    }

    pub fn to_value(&self) -> TypedValue {
        json_value(ANSWER_TYPENAME, self)
    }
}

/// Whether an HTTP status shows that the server did not carry out the request. 409 does not show that,
/// because a proxy may have repeated a request that the server had already carried out.
pub fn is_refusal_status(status: u16) -> bool {
    (400..=499).contains(&status) && !matches!(status, 408 | 409 | 425)
}

/// The failure text for an answer whose body exceeds [`BODY_BYTES_MAX`].
pub fn body_too_long() -> String {
    format!("the body of the answer has more than {BODY_BYTES_MAX} bytes: ask for less")
}

fn beginning(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes_max)])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(value: &TypedValue) -> &str {
        std::str::from_utf8(value.bytes()).unwrap()
    }

    #[test]
    fn a_question_and_its_answers_have_their_golden_bytes() {
        let question = Question::new("7", 500, &TypedValue::new("a/b", &br#"{"b":1.50,"a":2}"#[..])).unwrap();
        assert_eq!(text(&question.to_value()), r#"{"ticket":"7","timeout_ms":500,"value":{"b":1.50,"a":2}}"#);
        let question = Question::new("7", 500, &5_i64.into()).unwrap();
        let answer = question.answer().with_response(201, b"ok").to_value();
        assert_eq!(text(&answer), r#"{"ticket":"7","question":"5","status":201,"body":"ok"}"#);
        let answer = question.answer().rejected("no").with_response(400, b"\xff").to_value();
        let golden =
            r#"{"ticket":"7","question":"5","failure":"no","rejected":true,"status":400,"base64":"/w=="}"#;
        assert_eq!(text(&answer), golden);
    }

    #[test]
    fn a_question_has_the_fields_of_its_request_and_its_answer_no_secret() {
        let request = HttpRequest::default().with("page", 2).with_secret("token", "abc");
        let value = Question::new("7", 500, &request.into()).unwrap().to_value();
        let golden = r#"{"ticket":"7","timeout_ms":500,"parameters":{"page":2},"secrets":{"token":"abc"}}"#;
        assert_eq!(text(&value), golden);
        assert_eq!(Question::from_value(&value).unwrap().answer().question, "page=2 token=***");
    }

    #[test]
    fn the_longest_answer_fits_a_message() {
        let question = Question::new(&"\0".repeat(TOKEN_BYTES_MAX), 1, &"\0".repeat(999).into()).unwrap();
        for byte in [b'"', 0, 0xff] {
            let answer = question
                .answer()
                .unknown(&"\0".repeat(9_999))
                .with_response(200, &vec![byte; BODY_BYTES_MAX]);
            assert_eq!(answer.body_bytes().len(), BODY_BYTES_MAX);
            assert!(answer.to_value().bytes().len() + ANSWER_TYPENAME.len() <= VALUE_BYTES_DEFAULT);
        }
        let too_long = question.answer().with_response(200, &vec![b'a'; BODY_BYTES_MAX + 1]);
        assert!(too_long.failure.is_some() && too_long.body.is_none() && !too_long.rejected);
    }
}
