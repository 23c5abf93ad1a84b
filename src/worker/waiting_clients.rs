//! Finds the HTTP clients that wait for a method or a continuation, and fails them if it will not run.
//!
//! An object that asks has a timeout, but a client with an idempotency key repeats its request until it has a
//! reply. Only the request, and then the continuation of its question, have the client's address.

use std::collections::BTreeMap;

use embassy_time::Instant;
use fogfun_core::admin::ended::{self, Ended};
use fogfun_core::admin::questions::{self, CONTINUATION_TYPENAME, TIMEOUT_TYPENAME};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::message::METHOD;
use fogfun_core::value::question::RawAnswer;
use fogfun_core::value::{Address, TypedValue};
use serde::Deserialize;

use crate::admin::StateSearch;
use crate::delayed::{DelayedMessage, TimerKey};
use crate::task_error::TaskError;
use crate::{InvocationMonitor, Worker};

/// The clients of an id's open questions, by the tickets of those questions.
type ClientsByTicket = BTreeMap<String, Address>;

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Fails the client that waits for this message to `target`, if there is one. None waits for an answer,
    /// because the timeout still continues its question.
    pub(crate) fn reply_with_failure(&mut self, now: Instant, target: &Address, failed: &Envelope) {
        let is_request = failed.headers.as_ref().is_some_and(|headers| headers.bytes(METHOD).is_some());
        let client = if is_request {
            // Clients of other functions get no reply, because they rely on HTTP status 202.
            failed.caller.clone().filter(|caller| *caller.function_type() == REPLY_TYPE)
        } else if failed.value.typename == TIMEOUT_TYPENAME {
            self.client_of_timeout(now, target, &failed.value)
        } else {
            client_of_continuation(&failed.value)
        };

        if let Some(client) = client {
            self.fail_client(now, client);
        }
    }

    /// An error counts as no client, since the base reports its damage itself.
    fn client_of_timeout(&self, now: Instant, asker: &Address, timeout: &TypedValue) -> Option<Address> {
        self.clients_in_states(now, asker).ok()?.remove(&RawAnswer::ticket_of(timeout)?)
    }

    /// Returns the clients of all open questions of an id, which has these timers.
    pub(crate) fn waiting_clients(
        &self,
        now: Instant,
        address: &Address,
        timers: &[(TimerKey, DelayedMessage)],
    ) -> Result<Vec<Address>, TaskError> {
        Ok(self.clients_in_states(now, address)?.into_values().chain(clients_of_timers(timers)).collect())
    }

    /// Returns the clients whose continuations will not run if an id loses this state.
    pub(crate) fn clients_of_state(
        &self,
        now: Instant,
        address: &Address,
        name: &str,
    ) -> Result<Vec<Address>, TaskError> {
        if !is_state_with_questions(name) {
            return Ok(Vec::new());
        }
        let content = StateSearch::new(now, &self.storage, &self.instances).content(address, name)?;
        if name == ended::STATE {
            let of_object = |object: Ended| clients_of_questions(object.questions()).into_values();
            return Ok(ended::objects(&content).flat_map(of_object).collect());
        }

        let timers = self.timers.sent_by(self.storage.base(), address)?;
        Ok(clients_of_questions(&content).into_values().chain(clients_of_timers(&timers)).collect())
    }

    /// Returns the clients of the questions that an id and its ended objects have in their states.
    fn clients_in_states(&self, now: Instant, address: &Address) -> Result<ClientsByTicket, TaskError> {
        let states = StateSearch::new(now, &self.storage, &self.instances);
        let mut clients = clients_of_questions(&states.content(address, questions::STATE)?);
        for object in ended::objects(&states.content(address, ended::STATE)?) {
            clients.extend(clients_of_questions(object.questions()));
        }
        Ok(clients)
    }
}

/// Returns the client that waits for a continuation, also for one in a step of an ended object.
pub(crate) fn client_of_continuation(value: &TypedValue) -> Option<Address> {
    match &*value.typename {
        CONTINUATION_TYPENAME => serde_json::from_slice::<Continuation>(value.bytes()).ok()?.client(),
        ended::TYPENAME => {
            let (step, _) = Ended::decode(value.bytes()).filter(|(it, _)| it.role.is_some())?;
            client_of_continuation(step.waiting.first()?)
        }
        _ => None,
    }
}

/// A question of a backlog keeps its continuation in its timer.
pub(crate) fn clients_of_timers(timers: &[(TimerKey, DelayedMessage)]) -> impl Iterator<Item = Address> {
    timers.iter().filter_map(|(_, timer)| client_of_continuation(&timer.envelope.value))
}

/// Reads the content of the state `_questions`, which is empty if no question is open.
pub(crate) fn clients_of_questions(content: &[u8]) -> ClientsByTicket {
    let questions: BTreeMap<String, Continuation> = serde_json::from_slice(content).unwrap_or_default();
    questions.into_iter().filter_map(|(ticket, question)| Some((ticket, question.client()?))).collect()
}

#[derive(Deserialize)]
struct Continuation {
    reply: Option<ReplyTo>,
}

#[derive(Deserialize)]
struct ReplyTo {
    to: [String; 2],
    /// An object or an operator has a ticket, and a client has none.
    ticket: Option<String>,
}

impl Continuation {
    fn client(self) -> Option<Address> {
        let ReplyTo { to: [function_type, id], ticket } = self.reply?;
        if function_type != REPLY_TYPE.as_str() || ticket.is_some() {
            return None;
        }
        Address::new(REPLY_TYPE, &id).ok()
    }
}

/// Whether an object keeps its open questions in this state, or those of the ended objects of its id.
pub(super) fn is_state_with_questions(name: &str) -> bool {
    name == questions::STATE || name == ended::STATE
}
