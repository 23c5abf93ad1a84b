//! Handles answers, task outcomes and timeouts, and closes a question that has all its answers.
//!
//! Each function returns the questions that it has closed, whose continuations the caller runs.

use fogfun_core::admin::questions::{CONTINUATION_TYPENAME, TOKEN_PREFIX};
use fogfun_core::function::{OperationOutcome, OperationResult};
use fogfun_core::state::key::CONNECTOR_TYPE;
use fogfun_core::value::question::{ANSWER_TYPENAME, RawAnswer};
use fogfun_core::{Address, Context, FunctionError, TypedValue};
use serde::Deserialize;
use serde_json::Value;

use super::carried;
use super::open_questions::{OpenQuestions, StoredQuestion, TIMED_OUT};
use super::tasks::{self, TaskCall};
use super::types::too_large;
use crate::Result;

type Closed = Vec<StoredQuestion>;

const NOT_BEGUN: &str = "an earlier task of this object is still running";
const INTERRUPTED: &str = "the node stopped before the task's result was stored";

pub(crate) fn on_answer(context: &mut Context<'_>, caller: &Address, message: &TypedValue) -> Result<Closed> {
    let mut answer =
        RawAnswer::from_value(message).ok_or_else(|| FunctionError::terminal("the answer is malformed"))?;
    let is_egress = *caller.function_type() == CONNECTOR_TYPE;
    answer.egress = is_egress.then(|| caller.id().to_owned());
    take(context, if is_egress { caller.id() } else { caller.function_type().as_str() }, answer)
}

pub(crate) fn on_outcome(context: &mut Context<'_>, result: OperationResult) -> Result<Closed> {
    let TaskCall { ticket, task, .. } = serde_json::from_slice(result.request.bytes())?;
    let refused = tasks::on_ended(context, &ticket)?;
    let answer = RawAnswer { ticket, ..RawAnswer::default() };
    let answer = match result.outcome {
        OperationOutcome::Success(value) => {
            RawAnswer { value: serde_json::from_slice(value.bytes())?, ..answer }
        }
        OperationOutcome::Failure(reason) => {
            context.note_unanswered(&task, &reason);
            answer.unknown(&reason)
        }
        OperationOutcome::Unknown => answer.unknown(INTERRUPTED),
    };
    let mut closed = take(context, &task, answer)?;
    for (TaskCall { ticket, task, .. }, error) in refused {
        let failure = RawAnswer { ticket, ..RawAnswer::default() }.rejected(&error.to_string());
        closed.extend(take(context, &task, failure)?);
    }
    Ok(closed)
}

/// Fails the missing answers of a question that timed out, and closes it. The question may be
/// closed already, because Flink still fires a timer that was cancelled after it fell due.
pub(crate) fn on_timeout(context: &mut Context<'_>, message: &TypedValue) -> Result<Closed> {
    let timer: Value = serde_json::from_slice(message.bytes())?;
    let ticket = timer["ticket"].as_str().unwrap_or_default();
    let mut questions = OpenQuestions::load(context)?;
    let Some(mut open) = questions.0.remove(ticket) else { return Ok(Vec::new()) };
    let withdrawn = tasks::on_timeout(context, ticket)?;
    for (number, answer) in open.answers.iter_mut().enumerate().filter(|(_, answer)| answer.is_none()) {
        let failure = RawAnswer::default();
        let has_not_begun = withdrawn.contains(&format!("{ticket}.{number}"));
        *answer = Some(if has_not_begun { failure.rejected(NOT_BEGUN) } else { failure.unknown(TIMED_OUT) });
    }
    questions.store(context)?;
    Ok(vec![open])
}

/// Closes the carried question of a timer, unless it is closed already.
pub(crate) fn on_carried_timeout(
    context: &mut Context<'_>,
    ticket: &str,
    failed: StoredQuestion,
) -> Result<Closed> {
    let mut questions = OpenQuestions::load(context)?;
    if !carried::close(&mut questions, ticket)? {
        return Ok(Vec::new());
    }
    questions.store(context)?;
    Ok(vec![failed])
}

/// Stores one answer in its open question, or skips it if it is late. `asked` names the egress, function type
/// or task that answered.
fn take(context: &mut Context<'_>, asked: &str, mut answer: RawAnswer) -> Result<Closed> {
    let whole_ticket = std::mem::take(&mut answer.ticket);
    let quote = std::mem::take(&mut answer.question);
    let (ticket, mut suffix) = whole_ticket.rsplit_once('.').unwrap_or_default();
    if let Ok(number) = suffix.parse()
        && OpenQuestions::put_answer(context, ticket, number, &answer)?
    {
        return Ok(Vec::new());
    }

    let bytes = answer.to_value().bytes().len();
    let mut questions = OpenQuestions::load(context)?;

    // From here on, a carried question is handled as a stored one, which its only answer closes.
    if let Some(open) = carried::decode(suffix)
        && carried::close(&mut questions, ticket)?
    {
        questions.0.insert(ticket.to_owned(), open);
        suffix = "0";
    }

    let Some(slot @ None) = slot_of(&mut questions, ticket, suffix) else {
        let question = if quote.is_empty() { "a question" } else { &quote };
        context.note_skipped(format!(
            "the answer of {asked} to {question} arrived after its timeout, or after its object was removed"
        ));
        return Ok(Vec::new());
    };
    *slot = Some(answer);
    if questions.excess(context)? > 0
        && let Some(slot) = slot_of(&mut questions, ticket, suffix)
    {
        *slot = Some(RawAnswer { bytes: Some(bytes), ..RawAnswer::default().unknown("too large") });
        context.note_unread(asked, &too_large(bytes));
    }
    let mut closed = Vec::new();
    if questions.0[ticket].answers.iter().all(Option::is_some)
        && let Some(open) = questions.0.remove(ticket)
    {
        context.cancel(&format!("{TOKEN_PREFIX}{ticket}"))?;
        closed.push(open);
    }
    questions.store(context)?;
    Ok(closed)
}

/// Returns the name under which an object's states list what a message answers: the ticket of a stored
/// question or a task, or the series of a carried question.
pub(crate) fn listed_name(message: &TypedValue) -> String {
    let outcome = message.get::<OperationResult>().ok();
    let json = outcome.as_ref().map_or(message, |outcome| &outcome.request).bytes();
    let Ticket { ticket } = serde_json::from_slice(json).unwrap_or_default();

    let (question, suffix) = ticket.rsplit_once('.').unwrap_or((&ticket, ""));
    let is_carried = match message.typename.as_str() {
        _ if outcome.is_some() => return ticket,
        ANSWER_TYPENAME => suffix.parse::<usize>().is_err(),
        other => other == CONTINUATION_TYPENAME,
    };
    question.rsplit_once('-').filter(|_| is_carried).map_or(question, |(series, _)| series).to_owned()
}

#[derive(Deserialize, Default)]
struct Ticket {
    ticket: String,
}

fn slot_of<'a>(
    questions: &'a mut OpenQuestions,
    ticket: &str,
    number: &str,
) -> Option<&'a mut Option<RawAnswer>> {
    questions.0.get_mut(ticket)?.answers.get_mut(number.parse::<usize>().ok()?)
}
