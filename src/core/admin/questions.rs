//! Formats questions to services, their answers, and what a Python class waits for, as text for the operator.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::value::call::text_of_call;
use crate::value::question::{ANSWER_TYPENAME, QUESTION_TYPENAME, Question, RawAnswer};
use crate::value::request::{HttpRequest, REQUEST_TYPENAME};

pub const STATE: &str = "_questions";
pub const STATE_TYPENAME: &str = "fogfun.types/questions";
pub const TASKS_STATE: &str = "_tasks";
pub const TASKS_TYPENAME: &str = "fogfun.types/tasks";
/// The type name of the request with which a task is started as an async operation.
pub const TASK_TYPENAME: &str = "fogfun.types/task";
pub const TIMEOUT_TYPENAME: &str = "fogfun.types/timeout";
pub const CONTINUATION_TYPENAME: &str = "fogfun.types/continuation";
/// The prefix of the cancellation tokens of the timers that time out questions.
pub const TOKEN_PREFIX: &str = "fogfun.question:";
/// The entry of the open questions that stands for all those that carry their continuation.
pub const CARRIED_ENTRY: &str = "carried";
/// The entry of the open questions that counts the [failed continuations](crate::function::owner).
pub const FAILED_ENTRY: &str = "failed";

/// The answers of one function type that keep arriving after their questions have ended.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct LateAnswers {
    pub asked: String,
    pub count: u64,
}

/// The recently failed questions (requests that await an answer) to one egress or function type.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct FailedQuestions {
    pub asked: String,
    pub count: u64,
    /// Why the last question failed.
    pub reason: String,
    /// When the last question failed, in milliseconds of runtime time.
    pub last_ms: u64,
    pub cause: QuestionFailure,
    /// Whether the last failed question timed out although its server was answering other questions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_crowded: bool,
    /// Whether the last failed question was given up because calls of its function fail.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_raised: bool,
}

/// How a question ended, classified for `status`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuestionEnd {
    /// The service answered, or declined for a business reason, as with status 402.
    Ordinary,
    /// The service rejected the request as invalid, as with 400. This is reported if it happens to most
    /// questions.
    Refused,
    Unanswered,
    /// The question timed out at a server that answered other questions.
    Crowded,
    /// The question was given up because calls of its function fail.
    Raised,
    /// The question waited too long in the queue before it could be sent.
    Overload,
    /// An asked function returned a value of a wrong type, or too large a value.
    Unread,
}

#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[serde(rename_all = "kebab-case")]
pub enum QuestionFailure {
    /// The service or the function did not answer. `status` reports this until it answers again.
    #[default]
    Unanswered,
    /// The questions waited too long in the queue, while other questions were answered.
    Overload,
    /// The answers arrived, but the functions that asked could not read them.
    Unread,
}

/// Whether the content of a state lists this ticket, series of carried questions, or owner.
pub fn has_name(content: &[u8], name: &str) -> bool {
    std::str::from_utf8(content).is_ok_and(|text| text.contains(&format!("\"{name}\"")))
}

/// Describes a question, an answer, an HTTP request or a related internal value for the operator. Returns
/// `None` for a value of any other type. `bytes` may be truncated.
pub fn text(typename: &str, bytes: &[u8]) -> Option<String> {
    let json = || serde_json::from_slice::<Value>(bytes).ok();
    let (text, kind) = match typename {
        QUESTION_TYPENAME => (question(bytes), "a question"),
        REQUEST_TYPENAME => (HttpRequest::parse(bytes).ok().map(|it| it.text()), "a request"),
        ANSWER_TYPENAME => (answer(bytes), "an answer"),
        TIMEOUT_TYPENAME => (json().and_then(|it| timeout(&it)), "a timeout"),
        CONTINUATION_TYPENAME => (json().and_then(|it| continuation(&it)), "a continuation"),
        STATE_TYPENAME => (json().and_then(|it| state(&it)), "open questions"),
        TASKS_TYPENAME => (json().and_then(|it| tasks(&it)), "tasks"),
        _ => return None,
    };
    let text = text.unwrap_or_else(|| kind.to_owned());
    Some(text.replace(char::is_control, " "))
}

fn question(bytes: &[u8]) -> Option<String> {
    let question = Question::parse(bytes)?;
    Some(format!("asks {}", question.text()).trim_end().to_owned())
}

fn answer(bytes: &[u8]) -> Option<String> {
    let answer = serde_json::from_slice(bytes).ok().or_else(|| beginning_of_answer(bytes))?;
    let RawAnswer { question, failure, rejected, status, body, base64, value, .. } = answer;
    let question = if question.is_empty() { "the question" } else { &question };
    let result = body.or(base64).or_else(|| Some(value?.get().to_owned()));
    Some(match (failure, status) {
        (Some(reason), _) if rejected => format!("rejects {question}: {reason}"),
        (Some(reason), _) => format!("has no answer to {question}: {reason}"),
        (None, Some(status)) => format!("answers {question} with {status} {}", result.unwrap_or_default()),
        (None, None) => format!("answers {question} with {}", result.as_deref().unwrap_or("null")),
    })
}

/// Reads a question's JSON answer that was truncated within its last field.
fn beginning_of_answer(bytes: &[u8]) -> Option<RawAnswer> {
    let text = std::str::from_utf8(bytes).ok()?;
    let splits = [r#""body":""#, r#""base64":""#, r#""value":"#].map(|key| text.split_once(key));
    let (head, rest) = splits.into_iter().flatten().min_by_key(|(head, _)| head.len())?;
    let answer = serde_json::from_str(&format!("{}}}", head.trim_end_matches([',', ' ']))).ok()?;
    Some(RawAnswer { body: Some(rest.replace("\\\"", "\"")), ..answer })
}

fn timeout(timeout: &Value) -> Option<String> {
    Some(format!("the timeout of {}", timeout["waits_for"].as_str()?))
}

fn continuation(question: &Value) -> Option<String> {
    if question["owner"]["is_dropped"] == true {
        return Some("a failed continuation was dropped".to_owned());
    }
    let then = text_of_call(&question["then"])?;
    if question.get("ticket").is_some() {
        return Some(format!("the timeout of a question, then {then}"));
    }
    let answers: Vec<String> = question["answers"].as_array()?.iter().map(stored_answer).collect();
    Some(format!("continues with {then} after {}", answers.join(", ")))
}

fn stored_answer(answer: &Value) -> String {
    if let Some(reason) = answer["failure"].as_str() {
        return format!("the failure `{reason}`");
    }
    match answer["body"].as_str().or(answer["base64"].as_str()) {
        Some(body) => format!("the answer {body}"),
        None => format!("the answer {}", answer["value"]),
    }
}

fn tasks(tasks: &Value) -> Option<String> {
    let (first, waiting) = tasks.as_array()?.split_first()?;
    let more = if waiting.is_empty() { String::new() } else { format!(", then {} more", waiting.len()) };
    Some(format!("runs {} {}{more}", first["task"].as_str()?, first["value"]))
}

fn state(state: &Value) -> Option<String> {
    let mut all = Vec::new();
    for (ticket, question) in state.as_object()? {
        if ticket == CARRIED_ENTRY {
            all.push("further questions, which `fogfun timers` lists".to_owned());
            continue;
        }
        if ticket == FAILED_ENTRY {
            all.push("failed continuations, which `fogfun dlq list` lists".to_owned());
            continue;
        }

        let answers = question["answers"].as_array()?;
        let missing = match answers.iter().filter(|answer| answer.is_null()).count() {
            1 => "an answer".to_owned(),
            count => format!("{count} answers"),
        };
        all.push(format!("{} waits for {missing}", text_of_call(&question["then"])?));
    }
    Some(all.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(typename: &str, json: &str) -> String {
        text(typename, json.as_bytes()).unwrap()
    }

    #[test]
    fn questions_are_told_without_their_tickets() {
        let call = r#"{"method": "reserve", "args": [1]}"#;
        assert_eq!(
            told(QUESTION_TYPENAME, &format!(r#"{{"ticket": "7", "call": {call}}}"#)),
            "asks reserve(1)"
        );
        let state = format!(r#"{{"7": {{"then": {call}, "answers": [null, {{}}, null]}}}}"#);
        assert_eq!(told(STATE_TYPENAME, &state), "reserve(1) waits for 2 answers");
        assert_eq!(told(STATE_TYPENAME, &state[..9]), "open questions");
        let answer = r#"{"ticket": "7", "question": "reserve(1)", "failure": "sold out", "rejected": true}"#;
        assert_eq!(told(ANSWER_TYPENAME, answer), "rejects reserve(1): sold out");
        assert_eq!(text("a/b", answer.as_bytes()), None);
    }

    #[test]
    fn a_continuation_is_told_with_its_answers() {
        let answers = r#"[{"value": 7}, {"status": 200, "body": "ok"}, {"failure": "sold out"}]"#;
        let continuation = format!(r#"{{"then": {{"method": "paid"}}, "answers": {answers}}}"#);
        assert_eq!(
            told(CONTINUATION_TYPENAME, &continuation),
            "continues with paid() after the answer 7, the answer ok, the failure `sold out`"
        );
    }

    #[test]
    fn a_cut_answer_shows_its_question_and_its_beginning() {
        let answer =
            r#"{"ticket":"7","question":"{\"body\":\"a\"}","status":200,"body":"{\"rain\": [1, 2]}"}"#;
        assert_eq!(told(ANSWER_TYPENAME, answer), r#"answers {"body":"a"} with 200 {"rain": [1, 2]}"#);
        let cut = &answer[..answer.len() - 6];
        assert_eq!(told(ANSWER_TYPENAME, cut), r#"answers {"body":"a"} with 200 {"rain": [1,"#);
    }
}
