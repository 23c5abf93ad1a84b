//! A question and its answer, as they travel between a function and an egress or another function.
//!
//! ```json
//! {"ticket": "7", "timeout_ms": 60000, "value": {"cents": 990}}
//! {"ticket": "7", "question": "{\"cents\": 990}", "status": 201, "body": "{\"id\": \"ch_1\"}"}
//! ```
//! Both are JSON, so that every SDK can write and read them. docs/reference/http.md#questions has their
//! fields, and docs/internals/protocols/questions.md the rules.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::call::call_text;
use super::{Builtin, TypedValue};
use crate::limits::{DELAY_MS_MAX, TOKEN_BYTES_MAX, VALUE_BYTES_DEFAULT};

pub const QUESTION_TYPENAME: &str = "fogfun.types/question";
pub const ANSWER_TYPENAME: &str = "fogfun.types/answer";

/// The longest body of an answer. Chosen: as a text in JSON it may double, and must still fit a message on
/// the smallest board.
pub const BODY_BYTES_MAX: usize = 120 * 1024;
/// How much of a question and of a failure an answer repeats, in bytes.
const QUOTE_BYTES_MAX: usize = 120;
const FAILURE_BYTES_MAX: usize = 1_000;
/// JSON may write one byte of a ticket, a quote or a failure as six.
const TEXTS_BYTES_MAX: usize = 6 * (TOKEN_BYTES_MAX + QUOTE_BYTES_MAX + FAILURE_BYTES_MAX);
const _: () = assert!(2 * BODY_BYTES_MAX + TEXTS_BYTES_MAX + 1024 < VALUE_BYTES_DEFAULT);

#[derive(Serialize, Deserialize, Default, Debug)]
pub struct Question {
    /// The asker's own name for the question, which the answer repeats.
    pub ticket: String,
    /// Only a question for an egress has this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
    /// Stands for a `value` that is bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
    /// Only a question for a Python class has this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    call: Option<Box<RawValue>>,
}

/// Why an egress cannot ask a question.
#[derive(Debug, thiserror::Error)]
pub enum InvalidQuestion {
    #[error("the question is malformed: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("the ticket of a question may have at most {TOKEN_BYTES_MAX} bytes")]
    Ticket,
    #[error("a question needs a timeout between 1 ms and 100 years")]
    Timeout,
    #[error("the question's `base64` is malformed")]
    Base64,
}

impl Question {
    /// Makes a question for an egress. A built-in value becomes JSON, and JSON stays as it is.
    pub fn new(ticket: &str, timeout_ms: u64, value: &TypedValue) -> Result<Self, InvalidQuestion> {
        let mut question =
            Self { ticket: ticket.to_owned(), timeout_ms: Some(timeout_ms), ..Self::default() };
        question.check()?;
        let Some(bytes) = &value.value else { return Ok(question) };
        match Builtin::decode(&value.typename, bytes) {
            Some(Ok(Builtin::Text(text))) => question.value = Some(serde_json::value::to_raw_value(text)?),
            Some(Ok(other)) => question.value = Some(RawValue::from_string(other.to_string())?),
            _ => match serde_json::from_slice::<Box<RawValue>>(bytes) {
                Ok(json) if json.get().len() == bytes.len() => question.value = Some(json),
                _ => question.base64 = Some(BASE64_STANDARD.encode(&**bytes)),
            },
        }
        Ok(question)
    }

    /// Reads a value as far as an answer needs it. Returns `None` if it is no question.
    pub fn of(value: &TypedValue) -> Option<Self> {
        if value.typename != QUESTION_TYPENAME {
            return None;
        }
        let question: Self = serde_json::from_slice(value.bytes()).ok()?;
        (question.ticket.len() <= TOKEN_BYTES_MAX).then_some(question)
    }

    /// Reads a question that an egress can ask.
    pub fn for_egress(bytes: &[u8]) -> Result<Self, InvalidQuestion> {
        let question: Self = serde_json::from_slice(bytes)?;
        question.check()?;
        Ok(question)
    }

    fn check(&self) -> Result<(), InvalidQuestion> {
        if self.ticket.len() > TOKEN_BYTES_MAX {
            return Err(InvalidQuestion::Ticket);
        }
        if !self.timeout_ms.is_some_and(|timeout_ms| (1..=DELAY_MS_MAX).contains(&timeout_ms)) {
            return Err(InvalidQuestion::Timeout);
        }
        self.bytes().map(drop)
    }

    pub fn to_value(&self) -> TypedValue {
        json_value(QUESTION_TYPENAME, self)
    }

    /// The body for a service that takes JSON.
    pub fn json_body(&self) -> Result<Vec<u8>, InvalidQuestion> {
        self.value.as_ref().map_or_else(|| self.bytes(), |json| Ok(json.get().into()))
    }

    /// The body for any other service, which gets a text without its quotes.
    pub fn plain_body(&self) -> Result<Vec<u8>, InvalidQuestion> {
        match self.value.as_ref().map(|json| serde_json::from_str::<String>(json.get())) {
            Some(Ok(text)) => Ok(text.into()),
            _ => self.json_body(),
        }
    }

    fn bytes(&self) -> Result<Vec<u8>, InvalidQuestion> {
        BASE64_STANDARD.decode(self.base64.as_deref().unwrap_or_default()).or(Err(InvalidQuestion::Base64))
    }

    /// Says what is asked: a call, a value, or nothing.
    pub fn text(&self) -> Cow<'_, str> {
        match (&self.call, &self.value) {
            (Some(call), _) => call_text(call.get().as_bytes()).unwrap_or_default().into(),
            (None, Some(value)) => value.get().into(),
            (None, None) => self.base64.as_deref().unwrap_or_default().into(),
        }
    }

    /// Begins the answer, which has neither a result nor a failure yet.
    pub fn answer(&self) -> RawAnswer {
        let question = beginning(&self.text(), QUOTE_BYTES_MAX);
        RawAnswer { ticket: self.ticket.clone(), question, ..RawAnswer::default() }
    }
}

/// An answer whose body is not decoded. The long fields come last, because lists show only a beginning.
#[derive(Serialize, Deserialize, Default, Debug)]
#[serde(default)]
pub struct RawAnswer {
    pub ticket: String,
    /// The beginning of the question's text, for `why`.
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
    /// Stands for a `body` that is no text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
    /// What a method of a Python class has returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Box<RawValue>>,
}

impl RawAnswer {
    /// Returns `None` if the value is no answer.
    pub fn of(value: &TypedValue) -> Option<Self> {
        if value.typename != ANSWER_TYPENAME {
            return None;
        }
        serde_json::from_slice(value.bytes()).ok()
    }

    /// The question has had no effect.
    #[must_use]
    pub fn rejected(self, reason: &str) -> Self {
        Self { rejected: true, ..self.unknown(reason) }
    }

    /// The question may have had its effect.
    #[must_use]
    pub fn unknown(self, reason: &str) -> Self {
        Self { failure: Some(beginning(reason, FAILURE_BYTES_MAX)), ..self }
    }

    /// Adds what a web service has said. A body beyond its limit is left out, which is a failure.
    #[must_use]
    pub fn with_response(mut self, status: u16, body: &[u8]) -> Self {
        self.status = Some(status);
        let is_binary = |letter: char| letter.is_control() && !matches!(letter, '\n' | '\r' | '\t');
        match std::str::from_utf8(body) {
            _ if body.len() > BODY_BYTES_MAX => {
                let limit =
                    format!("the body of the answer has more than {BODY_BYTES_MAX} bytes: ask for less");
                self.failure.get_or_insert(limit);
            }
            Ok(text) if !text.contains(is_binary) => self.body = Some(text.to_owned()),
            _ => self.base64 = Some(BASE64_STANDARD.encode(body)),
        }
        self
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

fn json_value(typename: &'static str, value: &impl Serialize) -> TypedValue {
    let Ok(json) = serde_json::to_vec(value) else { unreachable!("the fields are texts, numbers and JSON") };
    TypedValue::new(typename, json)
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
    fn a_body_is_the_value_as_the_service_takes_it() {
        let bodies = |value: TypedValue| {
            let question =
                Question::for_egress(Question::new("", 1, &value).unwrap().to_value().bytes()).unwrap();
            [question.json_body(), question.plain_body()].map(|body| body.unwrap().escape_ascii().to_string())
        };
        assert_eq!(bodies("on".into()), [r#"\"on\""#, "on"]);
        assert_eq!(bodies(21.5_f64.into()), ["21.5", "21.5"]);
        assert_eq!(bodies(TypedValue::new("a/b", &b"\xff 1"[..])), [r"\xff 1", r"\xff 1"]);
        assert_eq!(bodies(TypedValue::new("a/b", &b"1\n"[..])), [r"1\n", r"1\n"]);
        assert_eq!(bodies(TypedValue::default()), ["", ""]);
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
