//! Sends a question to each of its recipients, sets its timeout, and stores it among the open questions.

use std::time::Duration;

use fogfun_core::admin::ended;
use fogfun_core::admin::questions::{CONTINUATION_TYPENAME, TIMEOUT_TYPENAME, TOKEN_PREFIX};
use fogfun_core::function::effects::{DelayedEffect, StateValue};
use fogfun_core::value::HttpRequest;
use fogfun_core::value::call::call_text;
use fogfun_core::value::question::{QUESTION_TYPENAME, RawAnswer};
use fogfun_core::{Context, FunctionError, TypedValue};
use serde::Serialize;
use serde_json::json;

use super::open_questions::{OpenQuestions, ReplyTo, StoredQuestion, TIMED_OUT};
use super::tasks::{self, TaskCall};
use super::types::{Part, PartKind};
use super::{carried, lists};
use crate::Result;
use crate::call::StoredCall;
use crate::egress::Egresses;
use crate::encoding::json_value;
use crate::outputs::QuestionTarget;

/// The most answers that one object may wait for. Chosen: that many open questions with small arguments fit a
/// state.
const AWAITED_MAX: usize = 1000;
/// From this many stored answers on, a question to one object or service is [carried]. Most of the state
/// then stays free for the questions that cannot be carried.
const CROWDED_ANSWERS: usize = 100;
/// From this size of the state on, such a question is carried too.
const CROWDED_BYTES: usize = 64 * 1024;
/// An egress normally times out its own questions: it reports the reason in the commit that stops their
/// retries. The asker's timer is only a fallback, so it fires this much later.
const EGRESS_GRACE: Duration = Duration::from_secs(2);
/// Added to the error about too many answers if some kind of question cannot be carried.
const WITHOUT_CARRYING: &str = ". Each question may count on Flink";
const TEXT_CHARACTERS_MAX: usize = 200;

pub(crate) struct Question {
    pub(crate) parts: Vec<Part>,
    pub(crate) is_list: bool,
    pub(crate) timeout: Duration,
    pub(crate) then: StoredCall,
    pub(crate) reply: Option<ReplyTo>,
}

#[derive(Serialize)]
struct QuestionToObject<'a> {
    ticket: &'a str,
    call: &'a StoredCall,
}

pub(crate) fn ask(context: &mut Context<'_>, egresses: &Egresses, question: Question) -> Result {
    let Question { mut parts, is_list, timeout, then, mut reply } = question;
    if timeout.is_zero() {
        return Err(FunctionError::terminal("the timeout of a question must be above zero"));
    }

    if let Some(reply) = &mut reply {
        reply.shorten(context);
        reply.note_deferred(context)?;
    }

    let answers = parts.iter().map(|_| None).collect();
    let open = StoredQuestion { owner: None, then, answers, is_list, reply, ticket: None };
    let mut questions = OpenQuestions::load(context)?;
    let as_text = |stored: &StateValue| String::from_utf8_lossy(&stored.value).into_owned();
    let others = context.stored(&ended::STATE.into(), as_text)?.unwrap_or_default();
    let ticket = new_ticket(context, &questions, &open, &others)?;
    if !is_list
        && may_carry(context, &questions, &parts[0])?
        && let Some(continuation) = carried::encode(&open)?
    {
        let ticket = carried::open(&mut questions, ticket, &others)?;
        let delay = timer_delay(&parts, timeout);
        // An egress takes only a short ticket. The worker restores the continuation from the timer.
        let suffix = if is_to_service(&parts[0]) { "0" } else { &continuation };
        send(context, egresses, parts.remove(0), &format!("{ticket}.{suffix}"), timeout)?;
        set_timer(context, delay, carried_timer(open, &ticket)?, &ticket)?;
    } else {
        send_stored(context, egresses, parts, &ticket, timeout, &open.then)?;
        questions.0.insert(ticket, open);
    }

    check_limits(context, &questions)?;
    questions.store(context)
}

/// Whether the call has sent a question.
pub(crate) fn has_asked(context: &Context<'_>) -> bool {
    context.effects().delayed.iter().any(is_timeout)
}

/// Whether an effect sets the timer of a question.
pub(crate) fn is_timeout(effect: &DelayedEffect) -> bool {
    matches!(effect, DelayedEffect::Send { token: Some(token), .. } if token.starts_with(TOKEN_PREFIX))
}

fn may_carry(context: &mut Context<'_>, questions: &OpenQuestions, part: &Part) -> Result<bool> {
    // The object stores each question to a task anyway, until that task runs.
    if matches!(part.0, PartKind::Outside { asked: QuestionTarget::Task(_), .. }) {
        return Ok(false);
    }

    let awaited = questions.awaited();
    let is_crowded = awaited >= CROWDED_ANSWERS || OpenQuestions::stored_bytes(context)? >= CROWDED_BYTES;
    Ok(is_crowded && awaited < AWAITED_MAX && context.is_on_node())
}

/// The timer is the continuation with a failure, because it is the question's timeout.
fn carried_timer(mut open: StoredQuestion, ticket: &str) -> Result<TypedValue> {
    open.answers = vec![Some(RawAnswer::default().unknown(TIMED_OUT))];
    open.ticket = Some(ticket.to_owned());
    Ok(json_value(CONTINUATION_TYPENAME, &serde_json::to_vec(&open)?))
}

/// Sends a question whose continuation is stored, and sets its timer.
fn send_stored(
    context: &mut Context<'_>,
    egresses: &Egresses,
    parts: Vec<Part>,
    ticket: &str,
    timeout: Duration,
    then: &StoredCall,
) -> Result {
    let delay = timer_delay(&parts, timeout);

    let mut texts = Vec::new();
    for (number, part) in parts.into_iter().enumerate() {
        texts.push(send(context, egresses, part, &format!("{ticket}.{number}"), timeout)?);
    }

    let timer = json!({"ticket": ticket, "waits_for": waits_for(&texts, &text_of(then)?)});
    let timer = json_value(TIMEOUT_TYPENAME, timer.to_string().as_bytes());
    if texts.is_empty() {
        return context.send(context.self_address().clone(), timer);
    }
    set_timer(context, delay, timer, ticket)
}

fn timer_delay(parts: &[Part], timeout: Duration) -> Duration {
    if parts.iter().any(is_to_service) { timeout.saturating_add(EGRESS_GRACE) } else { timeout }
}

fn is_to_service(part: &Part) -> bool {
    matches!(part.0, PartKind::Outside { asked: QuestionTarget::Service(_), .. })
}

fn set_timer(context: &mut Context<'_>, delay: Duration, timer: TypedValue, ticket: &str) -> Result {
    let token = format!("{TOKEN_PREFIX}{ticket}");
    context.send_after_with_token(delay, context.self_address().clone(), timer, &token)
}

/// Derives a question's id, its ticket, from the time and a checksum, so that it needs no stored counter and
/// a replay gets the same ticket. The checksum includes the function type, because all function types with
/// the same id share their timer tokens. So do its other objects, whose tickets are in `others`.
fn new_ticket(
    context: &Context<'_>,
    questions: &OpenQuestions,
    open: &StoredQuestion,
    others: &str,
) -> Result<String> {
    let time_us = context.now().timestamp().as_microsecond();
    let function_type = context.self_address().function_type().as_str();
    let of_type = crc32c::crc32c_append(crc32c::crc32c(others.as_bytes()), function_type.as_bytes());
    let mut checksum = u64::from(crc32c::crc32c_append(of_type, &serde_json::to_vec(open)?));
    loop {
        let ticket = format!("{time_us:x}-{checksum:x}");
        if !questions.0.contains_key(&ticket) && !others.contains(&ticket) {
            return Ok(ticket);
        }
        checksum += 1;
    }
}

/// Sends a question to one object, service or task, and returns a description of it as text.
fn send(
    context: &mut Context<'_>,
    egresses: &Egresses,
    part: Part,
    ticket: &str,
    timeout: Duration,
) -> Result<String> {
    match part.0 {
        PartKind::Object(message) => {
            let text =
                format!("{}/{} {}", message.to.function_type(), message.to.id(), text_of(&message.call)?);
            let question = serde_json::to_vec(&QuestionToObject { ticket, call: &message.call })?;
            context.send(message.to, json_value(QUESTION_TYPENAME, &question))?;
            Ok(text)
        }
        PartKind::List(selection) => {
            lists::send(context, &selection, ticket)?;
            Ok(selection.to_string())
        }
        PartKind::Outside { asked: QuestionTarget::Service(destination), body, placeholders } => {
            let egress = egresses.find(&destination)?;
            let value = egress.value(context.self_address().id(), body.get().as_bytes(), &placeholders)?;
            let text = format!("{} {}", egress.id, HttpRequest::new(value.clone())?.text());
            context.ask(&egress.id, value, ticket, timeout)?;
            Ok(text)
        }
        PartKind::Outside { asked: QuestionTarget::Task(task), body, .. } => {
            let text = format!("{task} {body}");
            tasks::add(context, TaskCall { ticket: ticket.to_owned(), task: task.to_owned(), value: body })?;
            Ok(text)
        }
    }
}

fn check_limits(context: &Context<'_>, questions: &OpenQuestions) -> Result {
    let awaited = questions.awaited();
    if awaited > AWAITED_MAX {
        let cause = if context.is_on_node() { "" } else { WITHOUT_CARRYING };
        return Err(FunctionError::terminal(format!(
            "this id would wait for {awaited} answers; the limit is {AWAITED_MAX}. Ask fewer at a time, use more \
             ids, or send two plain messages as in docs/guide/questions.md{cause}"
        )));
    }
    match questions.excess(context)? {
        0 => Ok(()),
        excess => Err(FunctionError::terminal(format!(
            "the open questions of this id would exceed the limit on a state by {excess} bytes. Ask fewer at a \
             time, pass less to the continuation, or spread the work over more ids"
        ))),
    }
}

fn text_of(call: &StoredCall) -> Result<String> {
    Ok(call_text(&serde_json::to_vec(call)?).unwrap_or_default())
}

fn waits_for(asked: &[String], then: &str) -> String {
    let first = shortened(asked.first().map_or("", |text| text.trim_end()));
    let more = if asked.len() > 1 { format!(" and {} more", asked.len() - 1) } else { String::new() };
    format!("{first}{more}, then {}", shortened(then))
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(TEXT_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
