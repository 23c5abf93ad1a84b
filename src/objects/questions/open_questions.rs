//! The state `_questions`, which has each open question of an object under the question's id, its ticket.
//!
//! While a question has a long list of answers, the state has the layout of
//! `src/python/fogfun/_questions/open_questions.py`. An answer is then put in without reading the others.
//!
//! Invariants:
//! - An object without open questions has no state `_questions`.
//! - The state keeps room for a short failure in place of each answer that has yet to come.

use std::collections::BTreeMap;
use std::ops::Range;

use fogfun_core::admin::carried::short_ticket;
use fogfun_core::admin::objects::{OBJECT_ANSWER_TYPENAME, ObjectAnswer};
use fogfun_core::admin::questions::{CONTINUATION_TYPENAME, STATE_TYPENAME};
use fogfun_core::connector::replies::{FAILURE_TYPENAME, FINAL_FAILURE, REPLY_TYPE, refusal};
use fogfun_core::function::owner::Owner;
use fogfun_core::value::question::RawAnswer;
use fogfun_core::{Address, Context, TypeName, TypedValue};
use memchr::{memchr, memchr_iter, memmem};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use smol_str::SmolStr;

use crate::Result;
use crate::call::StoredCall;
use crate::encoding::{json_value, on_one_line, pack};

pub(crate) const QUESTIONS_STATE: &str = fogfun_core::admin::questions::STATE;
pub(super) const TIMED_OUT: &str = "the timeout has passed";
const STATE: SmolStr = SmolStr::new_static(QUESTIONS_STATE);
/// The bytes reserved for each pending answer: enough to replace `null` by the longest failure that the
/// asking object itself stores, such as a timeout.
const FAILURE_BYTES: usize = 100;
const LONG_LIST: usize = 16;

pub(super) struct OpenQuestions(pub(super) BTreeMap<String, StoredQuestion>);

#[derive(Serialize, Deserialize, Default)]
pub(crate) struct StoredQuestion {
    /// Set only in the message of a continuation that has failed. The worker expects it as the first key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<Owner>,
    /// The continuation, without its first argument.
    pub(crate) then: StoredCall,
    /// One entry for each object, service or task that was asked. It is `None` until the answer arrives.
    pub(crate) answers: Vec<Option<RawAnswer>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_list: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reply: Option<ReplyTo>,
    /// Set only in the timer of a [carried](super::carried) question.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ticket: Option<String>,
}

/// The object, the HTTP client or the operator that waits for what a method returns.
#[derive(Serialize, Deserialize, Clone)]
pub(crate) struct ReplyTo {
    /// The caller's function type and id.
    to: [SmolStr; 2],
    #[serde(default, skip_serializing_if = "String::is_empty")]
    ticket: String,
    /// The beginning of the text of the caller's question, which `fogfun why` shows with the answer.
    #[serde(default)]
    question: String,
}

impl OpenQuestions {
    pub(super) fn load(context: &mut Context<'_>) -> Result<Self> {
        let stored = context.stored(&STATE, |stored| serde_json::from_slice(&stored.value))?;
        Ok(Self(stored.transpose()?.unwrap_or_default()))
    }

    /// Reads the content of a state `_questions`, which is empty if there is none.
    pub(super) fn parse(stored: &[u8]) -> Result<Self> {
        Ok(Self(if stored.is_empty() { BTreeMap::new() } else { serde_json::from_slice(stored)? }))
    }

    pub(super) fn awaited(&self) -> usize {
        self.0.values().flat_map(|open| &open.answers).filter(|answer| answer.is_none()).count()
    }

    pub(super) fn stored_bytes(context: &mut Context<'_>) -> Result<usize> {
        Ok(context.stored(&STATE, |stored| stored.value.len())?.unwrap_or(0))
    }

    /// The bytes by which the open questions, with room for their missing answers, exceed the size limit on a
    /// state. If they fit, so does the message to each continuation.
    pub(super) fn excess(&self, context: &Context<'_>) -> Result<usize> {
        Ok(excess(context, self.encode()?.len(), self.awaited()))
    }

    pub(super) fn store(&self, context: &mut Context<'_>) -> Result {
        let json = self.encode()?;
        context.store(&STATE, (!self.0.is_empty()).then(|| json_value(STATE_TYPENAME, &json)))
    }

    fn encode(&self) -> Result<Vec<u8>> {
        if self.0.values().all(|open| open.answers.len() < LONG_LIST) {
            return Ok(serde_json::to_vec(&self.0)?);
        }

        let mut lines = Vec::new();
        for (ticket, open) in &self.0 {
            lines.push(line_key(ticket)? + &open.line()?);
        }
        Ok(format!("{{{}\n}}", lines.join(",")).into_bytes())
    }

    /// Stores an answer, and returns true, if it belongs to a long list that waits for others too and has
    /// room.
    pub(super) fn put_answer(
        context: &mut Context<'_>,
        ticket: &str,
        number: usize,
        answer: &RawAnswer,
    ) -> Result<bool> {
        let Some(stored) = context.stored(&STATE, |stored| stored.value.clone())? else { return Ok(false) };
        let Some((place, last_tab)) = find_place(&stored, &line_key(ticket)?, number) else {
            return Ok(false);
        };

        let answer = on_one_line(&serde_json::to_string(answer)?);
        let json = [
            &stored[..place.start],
            answer.as_bytes(),
            &stored[place.end..last_tab],
            &stored[last_tab + 1..],
        ]
        .concat();
        if excess(context, json.len(), memchr_iter(b'\t', &json).count()) > 0 {
            return Ok(false);
        }
        context.store(&STATE, Some(json_value(STATE_TYPENAME, &json)))?;
        Ok(true)
    }
}

fn excess(context: &Context<'_>, bytes: usize, awaited: usize) -> usize {
    (CONTINUATION_TYPENAME.len() + bytes + awaited * FAILURE_BYTES).saturating_sub(context.value_bytes_max())
}

fn line_key(ticket: &str) -> Result<String> {
    Ok(format!("\n{}: ", serde_json::to_string(ticket)?))
}

/// Finds the `null` of an awaited answer and the last tab of its line, unless it is the last awaited one.
fn find_place(stored: &[u8], key: &str, number: usize) -> Option<(Range<usize>, usize)> {
    let start = memmem::find(stored, key.as_bytes())? + key.len();
    let line = &stored[start..start + memchr(b'\n', &stored[start..])?];
    let line = line.strip_suffix(b",").unwrap_or(line);
    let mut returns = memchr_iter(b'\r', line).skip(number.checked_mul(2)?);
    let place = start + returns.next()? + 1..start + returns.next()?;
    (&stored[place.clone()] == b"null" && line.ends_with(b"\t\t")).then_some((place, start + line.len() - 1))
}

impl StoredQuestion {
    /// Returns its JSON with each answer between two carriage returns, and a tab for each awaited one.
    fn line(&self) -> Result<String> {
        let mut others: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(&serde_json::to_vec(self)?)?;
        others.remove("answers");
        let mut others = on_one_line(&serde_json::to_string(&others)?);
        others.pop();

        let mut answers = Vec::new();
        for answer in &self.answers {
            answers.push(format!("\r{}\r", on_one_line(&serde_json::to_string(answer)?)));
        }
        let tabs = "\t".repeat(self.answers.iter().filter(|answer| answer.is_none()).count());
        Ok(format!("{others},\"answers\":[{}]}}{tabs}", answers.join(",")))
    }

    /// Returns the message that runs the `#[then]` method of the fully answered question.
    pub(crate) fn continuation(&self) -> Result<TypedValue> {
        Ok(json_value(CONTINUATION_TYPENAME, &serde_json::to_vec(self)?))
    }
}

impl ReplyTo {
    /// Records where to send the reply. `answer` has the question's ticket (its correlation id) and text,
    /// unless the caller is an HTTP client.
    pub(crate) fn new(caller: &Address, answer: RawAnswer) -> Self {
        let to = [caller.function_type().as_str().into(), caller.id().into()];
        Self { to, ticket: answer.ticket, question: answer.question }
    }

    /// An operator has the function type of an HTTP client, but also a ticket.
    pub(crate) fn operator(context: &Context<'_>, ticket: &str) -> Self {
        let to = [REPLY_TYPE.as_str().into(), context.self_address().id().into()];
        Self { to, ticket: ticket.to_owned(), question: String::new() }
    }

    pub(crate) fn is_client(&self) -> bool {
        self.to[0] == REPLY_TYPE.as_str() && self.ticket.is_empty()
    }

    fn is_operator(&self) -> bool {
        self.to[0] == REPLY_TYPE.as_str() && !self.ticket.is_empty()
    }

    pub(crate) fn send_to_operator(self, context: &mut Context<'_>, answer: ObjectAnswer) -> Result {
        let answer = ObjectAnswer { ticket: self.ticket.parse()?, ..answer };
        self.send(context, json_value(OBJECT_ANSWER_TYPENAME, &serde_json::to_vec(&answer)?))
    }

    /// Drops the continuation that the asker's ticket carries, if the node can restore it.
    pub(super) fn shorten(&mut self, context: &Context<'_>) {
        if context.is_on_node()
            && let Some(short) = short_ticket(&self.ticket)
        {
            self.ticket = short;
        }
    }

    /// Tells an operator that the method has run, and that a continuation will reply.
    pub(super) fn note_deferred(&self, context: &mut Context<'_>) -> Result {
        if !self.is_operator() {
            return Ok(());
        }
        self.clone().send_to_operator(context, ObjectAnswer { has_run: true, ..ObjectAnswer::default() })
    }

    pub(crate) fn send_value(self, context: &mut Context<'_>, json: Box<RawValue>) -> Result {
        if self.is_operator() {
            let value = Some(json.get().to_owned());
            return self
                .send_to_operator(context, ObjectAnswer { value, has_run: true, ..ObjectAnswer::default() });
        }
        let value = if self.is_client() {
            pack(json.get().as_bytes())
        } else {
            RawAnswer { value: Some(json), ..self.answer() }.to_value()
        };
        self.send(context, value)
    }

    /// Tells a waiting HTTP client the status and the reason. Any other caller gets the reason as a failure.
    pub(crate) fn send_refusal(self, context: &mut Context<'_>, status: u16, reason: &str) -> Result {
        if self.is_client() {
            self.send(context, refusal(status, reason))
        } else {
            self.send_failure(context, reason, false)
        }
    }

    /// Tells the caller that the method failed. An object or an operator gets the reason. An HTTP client
    /// gets only the status 500, because the reason may quote another service.
    pub(crate) fn send_failure(self, context: &mut Context<'_>, reason: &str, is_rejected: bool) -> Result {
        if self.is_operator() {
            let error = Some(reason.to_owned());
            return self.send_to_operator(
                context,
                ObjectAnswer { error, has_run: !is_rejected, ..ObjectAnswer::default() },
            );
        }
        let value = if self.is_client() {
            json_value(FAILURE_TYPENAME, FINAL_FAILURE)
        } else {
            RawAnswer { rejected: is_rejected, ..self.answer().unknown(reason) }.to_value()
        };
        self.send(context, value)
    }

    fn answer(&self) -> RawAnswer {
        RawAnswer { ticket: self.ticket.clone(), question: self.question.clone(), ..RawAnswer::default() }
    }

    fn send(self, context: &mut Context<'_>, value: TypedValue) -> Result {
        let [function_type, id] = self.to;
        context.send(Address::new(TypeName::parse(&function_type)?, &id)?, value)
    }
}
