//! A simulated endpoint: the SDK's side of the remote protocol, wrapped around embedded functions.
//!
//! One application can thus run embedded or remote, and must produce the same results. The encoding is
//! derived from field numbers ([`wire`]), independently of the code under test.

pub mod wire;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use prost::Message as _;
use smol_str::SmolStr;

use crate::admin::ended::overtakes;
use crate::function::effects::{Change, DelayedEffect, Effects, Mutation, StateValue};
use crate::function::testing::{AcceptAllDirectory, MemoryState};
use crate::function::{Context, StatefulFunction};
use crate::remote::call::{AttemptFailureKind, CallAttempt, CallOutcome};
use crate::value::message::Message;
use crate::value::payload::Payload;
use crate::value::{Address, TypeName, TypedValue, UnknownFields};

/// A process with functions, all of which declare the same persisted values.
pub struct Endpoint {
    make: fn(&TypeName) -> Option<Box<dyn StatefulFunction>>,
    functions: BTreeMap<TypeName, Box<dyn StatefulFunction>>,
    /// Name and type name of each persisted value.
    states: Vec<(&'static str, &'static str)>,
    /// Whether it takes the offer of a partial reply, as `fogfun.serve` does.
    replies_in_part: bool,
    pub answered: u64,
    /// Batches answered with the names of missing states.
    pub negotiated: u64,
}

impl Endpoint {
    pub fn new(
        make: fn(&TypeName) -> Option<Box<dyn StatefulFunction>>,
        states: Vec<(&'static str, &'static str)>,
    ) -> Self {
        Self { make, functions: BTreeMap::new(), states, replies_in_part: false, answered: 0, negotiated: 0 }
    }

    #[must_use]
    pub fn replying_in_part(self) -> Self {
        Self { replies_in_part: true, ..self }
    }

    pub fn restart(&mut self) {
        self.functions.clear();
    }

    /// Answers a request as an SDK and its web framework do. A function's error becomes status 500, or closes
    /// the connection if its text is [`CLOSES`].
    pub fn answer(&mut self, body: &[u8]) -> CallOutcome {
        match self.run(body) {
            Err(text) if text == CLOSES => {
                CallOutcome::Failed { failure: AttemptFailureKind::Broken, text: "closed".to_owned() }
            }
            Err(text) if text == HANGS => CallOutcome::Failed { failure: AttemptFailureKind::TimedOut, text },
            Ok(reply) => answered(200, Some("application/octet-stream"), reply.encode_to_vec()),
            Err(text) => answered(500, Some("text/plain"), text.into_bytes()),
        }
    }

    fn run(&mut self, body: &[u8]) -> Result<wire::FromFunction, String> {
        let request = wire::ToFunction::decode(body).map_err(|error| error.to_string())?;
        let batch = request.invocation.ok_or("no invocation")?;
        let target = batch.target.and_then(|address| address.into_address()).ok_or("no target")?;
        self.answered += 1;
        let is_missing = |name: &str| batch.state.iter().all(|state| state.state_name != name);
        let missing: Vec<_> = self.states.iter().filter(|(name, _)| is_missing(name)).collect();
        if !missing.is_empty() {
            self.negotiated += 1;
            let missing_values = missing
                .iter()
                .map(|(name, typename)| wire::PersistedValueSpec {
                    state_name: (*name).to_owned(),
                    type_typename: (*typename).to_owned(),
                })
                .collect();
            let context = wire::IncompleteInvocationContext { missing_values };
            return Ok(wire::FromFunction {
                incomplete_invocation_context: Some(context),
                ..Default::default()
            });
        }
        let function_type = target.function_type();
        if !self.functions.contains_key(function_type) {
            let made = (self.make)(function_type).ok_or("no such function")?;
            self.functions.insert(function_type.clone(), made);
        }
        let function = self.functions.get_mut(function_type).ok_or("no such function")?;
        let mut state = MemoryState::default();
        for wire::PersistedValue { state_name, state_value } in batch.state {
            let Some(value) = state_value.filter(|value| value.has_value) else { continue };
            let value = StateValue {
                typename: value.typename.into(),
                value: value.value.into(),
                expires_at_ms: None,
                unknown_fields: UnknownFields::NONE,
            };
            let change = Change::Put { subkey: Payload::EMPTY, value };
            state.apply(&[Mutation { name: state_name.into(), change }]);
        }
        let mut response = wire::InvocationResponse::default();
        let mut changed = BTreeMap::new();
        let may_stop = self.replies_in_part && batch.extension.is_some_and(|offer| offer.takes_partial_reply);
        let mut stop = None;
        let mut has_closed_window = false;
        for (handled, invocation) in (0..).zip(batch.invocations) {
            if may_stop && has_closed_window {
                stop = Some(wire::BatchStop { handled, is_for_window: true, ..wire::BatchStop::default() });
                break;
            }
            let caller = invocation.caller.and_then(wire::Address::into_address);
            let argument = invocation.argument.map(wire::TypedValue::into_value).unwrap_or_default();
            let mut effects = Effects::default();
            let context = Context::new(&target, caller.as_ref(), None, 0, &mut effects, &mut state, &SDK);
            let ran = catch_unwind(AssertUnwindSafe(|| context.run(&mut **function, &argument)));
            has_closed_window = effects.messages.iter().any(|sent| overtakes(&sent.argument));
            if let Err(error) = ran.map_err(|_| "it panicked".to_owned())? {
                let error = error.to_string();
                let is_rejection = error == REJECTS;
                if may_stop && (handled > 0 || is_rejection) {
                    stop = Some(wire::BatchStop { handled, error, is_rejection, is_for_window: false });
                    break;
                }
                return Err(error);
            }
            merge(effects, &mut state, &mut changed, &mut response);
        }
        response.state_mutations = changed
            .into_iter()
            .map(|(name, value): (SmolStr, Option<StateValue>)| wire::PersistedValueMutation {
                mutation_type: i32::from(value.is_some()),
                state_name: name.into(),
                state_value: value.map(|value| wire::TypedValue {
                    typename: value.typename.into(),
                    has_value: true,
                    value: value.value.to_bytes(),
                }),
            })
            .collect();
        Ok(wire::FromFunction { invocation_result: Some(response), stop, ..Default::default() })
    }
}

/// Adds one invocation's effects to its batch. Messages keep their order; each state keeps its last value.
fn merge(
    effects: Effects,
    state: &mut MemoryState,
    changed: &mut BTreeMap<SmolStr, Option<StateValue>>,
    response: &mut wire::InvocationResponse,
) {
    for message in effects.messages {
        response.outgoing_messages.push(sent(message));
    }
    for effect in effects.delayed {
        response.delayed_invocations.push(match effect {
            DelayedEffect::Send { delay, message, token } => {
                let wire::SentMessage { target, argument } = sent(message);
                let cancellation_token = token.map(String::from).unwrap_or_default();
                wire::DelayedInvocation {
                    delay_in_ms: i64::try_from(delay.as_millis()).unwrap_or(i64::MAX),
                    target,
                    argument,
                    is_cancellation_request: false,
                    cancellation_token,
                }
            }
            DelayedEffect::Cancel { token } => wire::DelayedInvocation {
                is_cancellation_request: true,
                cancellation_token: token.into(),
                ..Default::default()
            },
        });
    }
    for record in effects.egress {
        response.outgoing_egresses.push(wire::EgressMessage {
            egress_namespace: record.egress.namespace().to_owned(),
            egress_type: record.egress.name().to_owned(),
            argument: Some(record.value.into()),
        });
    }
    state.apply(&effects.mutations);
    for mutation in effects.mutations {
        let value = match mutation.change {
            Change::Put { value, .. } => Some(value),
            Change::Delete { .. } | Change::Clear => None,
        };
        changed.insert(mutation.name, value);
    }
}

fn sent(message: Message) -> wire::SentMessage {
    wire::SentMessage { target: Some((&message.target).into()), argument: Some(message.argument.into()) }
}

/// Counts the messages of a request.
pub fn messages_in(body: &[u8]) -> u64 {
    let batch = wire::ToFunction::decode(body).ok().and_then(|request| request.invocation);
    batch.map_or(0, |batch| batch.invocations.len() as u64)
}

pub fn answered(status: u16, content_type: Option<&str>, body: Vec<u8>) -> CallOutcome {
    CallOutcome::Answered {
        status,
        content_type: content_type.map(str::to_owned),
        body: body.into(),
        unix_us: None,
        takes_extra_calls: false,
    }
}

/// Refuses an answer that is longer than its call allows, as the node's client does.
pub fn bounded(call: &CallAttempt, outcome: CallOutcome) -> CallOutcome {
    match (&outcome, call.reply_bytes_max) {
        (CallOutcome::Answered { body, .. }, Some(limit)) if body.len() > limit => {
            let text = format!("it is {} bytes long; the limit is {limit}", body.len());
            CallOutcome::Failed { failure: AttemptFailureKind::TooLarge, text }
        }
        _ => outcome,
    }
}

/// An error with this text closes the connection, as an exception does in Python's own HTTP server.
pub const CLOSES: &str = "closes the connection";

/// An error with this text stands for a function that never returns.
pub const HANGS: &str = "hangs";

/// An error with this text stands for `fogfun.Reject`.
pub const REJECTS: &str = "rejected";

/// An SDK does not know what the module binds, and has no async operations.
const SDK: AcceptAllDirectory = AcceptAllDirectory { has_operations: false };

impl From<TypedValue> for wire::TypedValue {
    fn from(value: TypedValue) -> Self {
        Self {
            typename: value.typename.into(),
            has_value: value.value.is_some(),
            value: value.value.as_ref().map(Payload::to_bytes).unwrap_or_default(),
        }
    }
}

impl wire::TypedValue {
    fn into_value(self) -> TypedValue {
        TypedValue {
            typename: self.typename.into(),
            value: self.has_value.then(|| self.value.into()),
            unknown_fields: UnknownFields::NONE,
        }
    }
}

impl From<&Address> for wire::Address {
    fn from(address: &Address) -> Self {
        Self {
            namespace: address.function_type().namespace().to_owned(),
            name: address.function_type().name().to_owned(),
            id: address.id().to_owned(),
        }
    }
}

impl wire::Address {
    fn into_address(self) -> Option<Address> {
        let function_type = TypeName::parse(&format!("{}/{}", self.namespace, self.name)).ok()?;
        Address::new(function_type, &self.id).ok()
    }
}
