//! One attempt at a question to a function of the application, and what its end means.
//!
//! | the call ends with | the question | the attempt may have had an effect |
//! |---|---|---|
//! | a value | is answered | yes |
//! | a value of a wrong type, or too large a value | fails | yes |
//! | a rejection, or an argument that does not fit | fails | no |
//! | an error, a timeout, or the end of its process | is repeated | yes |
//! | earlier calls that still run, or no program | is repeated | no |
//!
//! The table's last column decides whether a failed question counts as rejected.

use embassy_time::Instant;
use fogfun_core::value::asked_function::{AskedArgument, FunctionVerdict};
use serde_json::value::RawValue;

use super::outcome::{FailureCause, RequestFailure, RequestOutcome, RequestReport};
use super::reply::Reply;
use super::request::OutgoingRequest;

/// The connector's order to the host to call the function once. The host replies with one
/// [`report`](Self::report), unless it gets an [`AbortRequest`](super::AbortRequest).
#[derive(Clone, Debug)]
pub struct QuestionCall {
    pub number: u64,
    /// When the asker stops waiting. The host reports by then, and does not begin the call later.
    pub ends: Instant,
    pub argument: AskedArgument,
}

/// How a [`QuestionCall`] has ended. A text is the cause, for the operator.
#[derive(Clone, Debug)]
pub enum QuestionCallEnd {
    Verdict(FunctionVerdict),
    /// The function has raised an error, and its process can take the next call.
    Raised(String),
    /// The function's process has ended, or has given no valid reply in time.
    Failed(String),
    /// No process has got the call.
    Unsent(String),
    /// The function has not returned by the time at which the question ends.
    TimedOut,
}

impl QuestionCall {
    pub(super) fn from_request(request: OutgoingRequest, calls_max: usize) -> Self {
        let OutgoingRequest {
            number, caller: Some(asker), key: Some(key), question_ends: Some(ends), ..
        } = request
        else {
            unreachable!("the record is a question")
        };
        let argument = AskedArgument {
            key,
            id: asker.id().to_owned(),
            asker: asker.function_type().to_string(),
            calls_max,
            // A question with `null` has no body.
            value: serde_json::from_slice(&request.body).unwrap_or_else(|_| RawValue::NULL.to_owned()),
        };
        Self { number, ends, argument }
    }

    pub fn report(&self, end: QuestionCallEnd) -> RequestReport {
        let failure = |cause, text| RequestFailure {
            cause,
            text,
            status: None,
            retry_after: None,
            may_have_effect: false,
        };
        let in_doubt = |cause, text| RequestFailure { may_have_effect: true, ..failure(cause, text) };

        let result = match end {
            QuestionCallEnd::Verdict(verdict) => match verdict {
                FunctionVerdict::Returned(json) => Ok(Reply::from_function(Ok(json.to_bytes()))),
                FunctionVerdict::UnfitAnswer(text) => Ok(Reply::from_function(Err(text))),
                FunctionVerdict::Refused(text) => Err(failure(FailureCause::Listed, text)),
                FunctionVerdict::UnfitQuestion(text) => Err(failure(FailureCause::Unfit, text)),
                FunctionVerdict::Busy(text) => {
                    Err(failure(FailureCause::Failing, format!("the function is busy: {text}")))
                }
            },
            QuestionCallEnd::Raised(text) => {
                Err(in_doubt(FailureCause::Raised, format!("the call of the function failed: {text}")))
            }
            QuestionCallEnd::Failed(text) => {
                Err(in_doubt(FailureCause::Failing, format!("the call of the function failed: {text}")))
            }
            QuestionCallEnd::Unsent(text) => {
                Err(failure(FailureCause::Failing, format!("the function could not be called: {text}")))
            }
            QuestionCallEnd::TimedOut => {
                Err(in_doubt(FailureCause::Unanswered, "the function has not returned".to_owned()))
            }
        };

        let (outcome, reply) = match result {
            Ok(reply) => (RequestOutcome::Taken, Some(reply)),
            Err(failure) => (RequestOutcome::Failed(failure), None),
        };
        RequestReport { number: self.number, outcome, reply, see_other: None }
    }
}

pub(super) const ONLY_QUESTIONS: &str =
    "a function with an answer takes only questions, without placeholders";
