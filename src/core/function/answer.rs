//! The [`Answer`] of a web service, as a handler gets it.

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::function::FunctionError;
use crate::value::TypedValue;
use crate::value::device_json::{self, NonFinitePolicy};
use crate::value::question::RawAnswer;
use crate::value::text::without_bom;

/// The outcome of a question from [`Context::ask`](crate::Context::ask), for
/// [`Handlers::on_answer`](crate::Handlers::on_answer).
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Answer<T> {
    /// The ticket that the function passed to `ask`, which identifies the question.
    pub ticket: String,
    /// The HTTP status, if the service has answered.
    pub status: Option<u16>,
    /// The body, read as JSON. A `String` accepts any text, and `()` accepts an empty body.
    pub result: Result<T, Failed>,
}

/// Why a question has no result.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{reason}")]
#[non_exhaustive]
pub struct Failed {
    /// What happened, as text for people.
    pub reason: String,
    /// Whether the request is known to have had no effect at the service. It is false after a timeout,
    /// because the service may have carried it out.
    pub is_rejected: bool,
    /// The HTTP status, if a web service has answered.
    pub status: Option<u16>,
    /// The body of the service's response; empty if it did not answer.
    pub body: Vec<u8>,
}

impl<T: DeserializeOwned> Answer<T> {
    /// Decodes a message as an answer, for a function without [`Handlers`](crate::Handlers). Returns `None`
    /// if it is not an answer.
    #[must_use]
    pub fn of(message: &TypedValue) -> Option<Self> {
        Some(Self::from_raw(RawAnswer::from_value(message)?, |_| ()))
    }

    /// Decodes a raw answer. If the body of a successful response is not a valid `T`, the result is a
    /// failure, and `on_unread` is called with the reason.
    #[doc(hidden)]
    pub fn from_raw(answer: RawAnswer, on_unread: impl FnOnce(&str)) -> Self {
        let body = answer.body_bytes();
        let read = match answer.failure {
            Some(reason) => Err(reason),
            None => read(&body).map_err(|error| {
                let reason = format!("the body of the answer does not fit its type: {error}");
                on_unread(&reason);
                reason
            }),
        };
        let status = answer.status;
        let result = read.map_err(|reason| Failed { reason, is_rejected: answer.rejected, status, body });
        Self { ticket: answer.ticket, status, result }
    }
}

/// Lets a handler return the error of a failed question (`ask`) with `?`. The message then becomes a dead
/// letter without a retry, because a retry would get the same answer.
impl From<Failed> for FunctionError {
    fn from(failed: Failed) -> Self {
        Self::terminal(failed.reason)
    }
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, serde_json::Error> {
    serde_json::from_slice(without_bom(body)).or_else(|error| {
        let text = std::str::from_utf8(body).ok().map(Value::from);
        let others = body.is_empty().then_some(Value::Null).into_iter().chain(text);
        if let Some(value) = others.map(T::deserialize).find_map(Result::ok) {
            return Ok(value);
        }
        match device_json::check(body, NonFinitePolicy::Null) {
            Ok(Some(corrected)) => serde_json::from_slice(&corrected),
            _ => Err(error),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::function::testing::Harness;
    use crate::function::{Context, FunctionError, Handlers};
    use crate::value::{Address, TypeName};

    const BANK: TypeName = TypeName::from_static("a/bank");
    const OUT: TypeName = TypeName::from_static("a/out");

    fn result<T: DeserializeOwned>(body: &str) -> Result<T, Failed> {
        Answer::of(&RawAnswer::default().with_response(200, body.as_bytes()).to_value()).unwrap().result
    }

    #[test]
    fn a_body_is_read_as_its_type_or_is_a_failure_that_may_have_had_its_effect() {
        assert_eq!(result("[1]"), Ok(vec![1]));
        assert_eq!(result("[1]"), Ok("[1]".to_owned()));
        assert_eq!(result(""), Ok(()));
        assert_eq!(result("[nan, 1]"), Ok(vec![None, Some(1)]));
        assert_eq!(result("[nan, 1]"), Ok("[nan, 1]".to_owned()));
        let failed = result::<u8>("<html>").unwrap_err();
        assert_eq!((failed.is_rejected, &failed.body[..]), (false, &b"<html>"[..]));
    }

    #[test]
    fn an_answer_goes_to_the_handler_of_its_egress() {
        let order = |context: &mut Context<'_>, cents: i64| {
            context.ask(&BANK, cents, "first", Duration::from_secs(5))
        };
        let charged = |context: &mut Context<'_>, answer: Answer<u32>| -> Result<(), FunctionError> {
            let result = answer.result.map_err(|failed| failed.is_rejected);
            context.egress(&OUT, format!("{} {:?} {result:?}", answer.ticket, answer.status))
        };
        let mut harness = Harness::new(Handlers::new().on(order).on_answer(&BANK, charged));
        let address = Address::new(TypeName::from_static("a/order"), "1").unwrap();
        let question = harness.invoke(&address, 990_i64).unwrap().egress[0].value.clone();
        assert_eq!(question.bytes(), br#"{"ticket":"first","timeout_ms":5000,"value":990}"#);
        for (response, expected) in [
            (Some((201, "7")), "first Some(201) Ok(7)"),
            (Some((402, "no")), "first Some(402) Err(true)"),
            (None, "first None Err(false)"),
        ] {
            let effects = harness.answer(&address, &BANK, "first", response).unwrap();
            assert_eq!(effects.egress[0].value.get::<String>().unwrap(), expected);
        }
        let error = harness.answer(&address, &OUT, "first", None).unwrap_err();
        assert_eq!(error.to_string(), "no handler takes the answers of `a/out`; add `on_answer`");
    }
}
