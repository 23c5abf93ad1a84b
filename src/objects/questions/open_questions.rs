//! The state `_questions`, which has each open question of an object under the question's id, its ticket.
//!
//! Invariants:
//! - An object without open questions has no state `_questions`.
//! - The state keeps room for a short failure in place of each answer that has yet to come.

use std::collections::BTreeMap;

use fogfun_core::admin::carried::short_ticket;
use fogfun_core::admin::objects::{OBJECT_ANSWER_TYPENAME, ObjectAnswer};
use fogfun_core::admin::questions::{CONTINUATION_TYPENAME, STATE_TYPENAME};
use fogfun_core::connector::replies::{FAILURE_TYPENAME, REPLY_TYPE, refusal};
use fogfun_core::function::owner::Owner;
use fogfun_core::value::question::RawAnswer;
use fogfun_core::{Address, Context, TypeName, TypedValue};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use smol_str::SmolStr;

use crate::Result;
use crate::call::StoredCall;
use crate::encoding::{json_value, pack};

pub(crate) const QUESTIONS_STATE: &str = fogfun_core::admin::questions::STATE;
pub(super) const TIMED_OUT: &str = "the timeout has passed";
const STATE: SmolStr = SmolStr::new_static(QUESTIONS_STATE);
/// The bytes reserved for each pending answer: enough to replace `null` by the longest failure that the
/// asking object itself stores, such as a timeout.
const FAILURE_BYTES: usize = 100;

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
        let bytes = CONTINUATION_TYPENAME.len() + serde_json::to_vec(&self.0)?.len();
        Ok((bytes + self.awaited() * FAILURE_BYTES).saturating_sub(context.value_bytes_max()))
    }

    pub(super) fn store(&self, context: &mut Context<'_>) -> Result {
        let json = serde_json::to_vec(&self.0)?;
        context.store(&STATE, (!self.0.is_empty()).then(|| json_value(STATE_TYPENAME, &json)))
    }
}

impl StoredQuestion {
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
            json_value(FAILURE_TYPENAME, b"")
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
