//! The cause of a call, and the latest calls that the journal has left out, among which it may be.

use std::collections::VecDeque;

use super::{JournalEntry, JournalEvent, RecordedCall, RecordedOutcome};
use crate::connector::REPLY_TYPE;
use crate::state::key::CONNECTOR_TYPE;
use crate::state::value::{CallId, Envelope};
use crate::value::Address;

/// The memory of the omitted calls. Chosen: more than a second of a house with 1,000 readings a second.
const OMITTED_BYTES_MAX: usize = 512 * 1024;
/// The longest chain of causes for one call. A timer that sets itself again would make the chain endless.
pub const CAUSES_MAX: usize = 16;

/// Names the call that has sent a message.
#[derive(Clone, Debug, PartialEq)]
pub struct Cause {
    pub id: CallId,
    pub sender: Address,
}

impl Cause {
    /// The answer of an egress is caused by the receiver's own question.
    pub fn new(receiver: &Address, message: &Envelope) -> Option<Self> {
        let id = message.cause?;
        let is_function = |caller: &&Address| ![REPLY_TYPE, CONNECTOR_TYPE].contains(caller.function_type());
        Some(Self { id, sender: message.caller.as_ref().filter(is_function).unwrap_or(receiver).clone() })
    }
}

/// A call that has sent a message, without its effects.
pub struct OmittedCall {
    pub id: CallId,
    pub runtime_us: u64,
    pub address: Address,
    pub message: Envelope,
    pub is_timer: bool,
    pub effect_count: u64,
}

impl OmittedCall {
    /// Returns `None` unless the entry is a call that has handled one message and sent another.
    pub fn from_entry(entry: JournalEntry) -> Option<Self> {
        let JournalEvent::Call(call) = entry.event else { return None };
        let effect_count = call.omitted_effects.unwrap_or(call.effects().len() as u64);
        let RecordedCall { id, address, messages, is_timer, .. } = call;
        let [message] = messages.try_into().ok()?;
        Some(Self { id: id?, runtime_us: entry.runtime_us, address, message, is_timer, effect_count })
    }

    fn bytes(&self) -> usize {
        let headers = self.message.headers.as_ref().map_or(0, |headers| headers.heap_bytes());
        size_of::<Self>() + self.message.value.heap_bytes() + headers
    }

    fn into_entry(self, unix_ms: u64) -> JournalEntry {
        let Self { id, runtime_us, address, message, is_timer, effect_count } = self;
        let call = RecordedCall {
            id: Some(id),
            is_timer,
            is_rare: Some(true),
            omitted_effects: Some(effect_count),
            ..RecordedCall::new(address, message, unix_ms * 1000, RecordedOutcome::Applied(Vec::new()))
        };
        JournalEntry { runtime_us, unix_ms, event: JournalEvent::Call(call) }
    }
}

#[derive(Default)]
pub struct OmittedCalls {
    calls: VecDeque<OmittedCall>,
    bytes: usize,
}

/// The omitted calls that have led to a rare one.
pub struct OmittedChain {
    pub entries: Vec<JournalEntry>,
    /// The cause of the earliest of them, which is recorded, forgotten, or omitted elsewhere.
    pub rest: Option<Cause>,
}

impl OmittedCalls {
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Keeps a call, and forgets the oldest ones beyond the bound.
    pub fn push(&mut self, call: OmittedCall) {
        self.bytes += call.bytes();
        self.calls.push_back(call);
        while self.bytes > OMITTED_BYTES_MAX {
            self.remove(0);
        }
    }

    /// Takes the call that `cause` names, and those that have led to it. `runtime_us` and `unix_ms` are one
    /// moment, from which the calls get their Unix times.
    pub fn take_chain(&mut self, cause: Cause, runtime_us: u64, unix_ms: u64) -> OmittedChain {
        let mut chain = OmittedChain { entries: Vec::new(), rest: Some(cause) };
        while let Some(Cause { id, sender }) = &chain.rest
            && chain.entries.len() < CAUSES_MAX
            && let Some(position) = self.calls.iter().rposition(|it| it.id == *id && it.address == *sender)
            && let Some(call) = self.remove(position)
        {
            chain.rest = Cause::new(&call.address, &call.message);
            let unix_ms = (unix_ms + call.runtime_us / 1000).saturating_sub(runtime_us / 1000);
            chain.entries.push(call.into_entry(unix_ms));
        }
        chain
    }

    fn remove(&mut self, position: usize) -> Option<OmittedCall> {
        let call = self.calls.remove(position)?;
        self.bytes -= call.bytes();
        Some(call)
    }
}
