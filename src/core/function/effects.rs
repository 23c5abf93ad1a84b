//! The [`Effects`] of an invocation: a value that the worker applies atomically.
//!
//! Embedded functions, remote functions and tests all produce this value. The worker changes state first,
//! since only that step can fail. Then it applies messages, delayed sends and cancellations, operations, and
//! egress records.

use std::collections::BTreeMap;
use std::time::Duration;

use smol_str::SmolStr;

use crate::admin::ended;
use crate::admin::objects::{END_TOKEN, FORGET_TOKEN};
use crate::admin::questions::TOKEN_PREFIX;
use crate::function::FunctionError;
use crate::state::base::BaseError;
pub use crate::state::value::StateValue;
use crate::value::TypeName;
use crate::value::TypedValue;
use crate::value::message::{EgressRecord, Message};
use crate::value::payload::Payload;

/// The effects of one invocation. The worker reuses the buffers, so steady state needs no allocation.
#[derive(Default, Debug, Clone, PartialEq)]
pub struct Effects {
    /// Messages to send now, in order; `caller` is the invoked address.
    pub messages: Vec<Message>,
    /// Delayed sends and cancellations, in the order in which the function asked for them.
    pub delayed: Vec<DelayedEffect>,
    /// Records to send out, in order.
    pub egress: Vec<EgressRecord>,
    /// Async operations to start, in order, once these effects are durably committed.
    pub operations: Vec<OperationEffect>,
    /// State changes, in order. The last change of a (name, subkey) wins.
    pub mutations: Vec<Mutation>,
}

impl Effects {
    /// Adds 999 µs to each delay of a remote function, so that no timer fires early. The protocol has only
    /// whole milliseconds, so the SDK may have rounded the delay down.
    #[doc(hidden)]
    pub fn round_delays_up(&mut self) {
        for effect in &mut self.delayed {
            if let DelayedEffect::Send { delay, .. } = effect {
                *delay += Duration::from_micros(999);
            }
        }
    }

    /// The bytes of the largest value among the effects.
    #[doc(hidden)]
    pub fn value_bytes_max(&self) -> usize {
        let timers = self.delayed.iter().filter_map(|effect| match effect {
            DelayedEffect::Send { message, .. } => Some(message),
            DelayedEffect::Cancel { .. } => None,
        });
        let sent = self.messages.iter().chain(timers).map(|message| &message.argument);
        let sent = sent.chain(self.egress.iter().map(|record| &record.value));
        let sent = sent.chain(self.operations.iter().map(|operation| &operation.request));
        let stored = self.mutations.iter().filter_map(|mutation| match &mutation.change {
            Change::Put { value, .. } => Some(value.value.len()),
            Change::Delete { .. } | Change::Clear => None,
        });
        sent.map(|value| value.bytes().len()).chain(stored).max().unwrap_or(0)
    }

    /// Whether there are no effects.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
            && self.delayed.is_empty()
            && self.egress.is_empty()
            && self.operations.is_empty()
            && self.mutations.is_empty()
    }

    /// Removes all effects and keeps the capacity.
    pub fn clear(&mut self) {
        if self.is_empty() {
            return;
        }
        self.messages.clear();
        self.delayed.clear();
        self.egress.clear();
        self.operations.clear();
        self.mutations.clear();
    }
}

/// An operation to begin.
#[derive(Debug, Clone, PartialEq)]
pub struct OperationEffect {
    /// The name under which the module binds the operation.
    pub operation: TypeName,
    /// The operation's input, which is returned with its outcome.
    pub request: TypedValue,
}

/// A delayed send or a cancellation.
#[derive(Debug, Clone, PartialEq)]
pub enum DelayedEffect {
    /// Send `message` when `delay` of runtime time has passed.
    Send {
        /// The delay; may be zero.
        delay: Duration,
        /// The message, with the sender as its caller.
        message: Message,
        /// A token by which functions with the same id can cancel the message. It is unique among that id's
        /// pending messages.
        token: Option<SmolStr>,
    },
    /// Cancel the pending message with this token, if there is one.
    Cancel {
        /// The token given to the send.
        token: SmolStr,
    },
}

impl DelayedEffect {
    #[doc(hidden)]
    pub fn token(&self) -> Option<&str> {
        match self {
            Self::Send { token, .. } => token.as_deref(),
            Self::Cancel { token } => Some(token),
        }
    }

    /// Whether a function asks by this effect to delete its id's states and its own timers.
    #[doc(hidden)]
    pub fn is_removal(&self) -> bool {
        matches!(self, Self::Cancel { token } if token == FORGET_TOKEN || token == END_TOKEN)
    }

    /// Whether this is a removal that deletes the state with this name, unless its call writes that.
    #[doc(hidden)]
    pub fn clears(&self, state: &str) -> bool {
        self.is_removal() && !(state == ended::STATE && self.token() == Some(END_TOKEN))
    }

    /// Whether this is a removal that cancels the object's own timer with this token.
    #[doc(hidden)]
    pub fn removes(&self, timer: Option<&str>) -> bool {
        let is_timeout = timer.is_some_and(|token| token.starts_with(TOKEN_PREFIX));
        self.is_removal() && !(is_timeout && self.token() == Some(END_TOKEN))
    }
}

/// A change of one persisted state: of one of its entries, or of all its entries.
#[derive(Debug, Clone, PartialEq)]
pub struct Mutation {
    /// The name under which the function declares the state.
    pub name: SmolStr,
    /// The change to apply.
    pub change: Change,
}

/// What happens to a state.
///
/// A persisted value is one entry with an empty subkey. A table has an entry per encoded key. An appending
/// buffer has an entry per element, whose subkey is its number as a big-endian u64.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    /// Sets the entry.
    Put {
        /// The entry's key within the state.
        subkey: Payload,
        /// The value, with its type and the time at which it expires.
        value: StateValue,
    },
    /// Removes the entry.
    Delete {
        /// The entry's key within the state.
        subkey: Payload,
    },
    /// Removes all entries.
    Clear,
}

/// Read access to an address's state as it was before the invocation, without expired entries.
#[doc(hidden)]
pub trait StateAccess {
    /// One entry; a persisted value is the entry with an empty subkey.
    ///
    /// # Errors
    /// If storage cannot be read.
    fn entry(&mut self, name: &str, subkey: &[u8]) -> Result<Option<&StateValue>, BaseError>;

    /// All entries of a table or buffer, by subkey.
    ///
    /// # Errors
    /// If storage cannot be read, or the entries do not fit in memory.
    fn entries(&mut self, name: &str) -> Result<BTreeMap<Payload, StateValue>, FunctionError>;

    /// Whether a table or buffer has an entry.
    ///
    /// # Errors
    /// As [`entries`](Self::entries).
    fn has_entries(&mut self, name: &str) -> Result<bool, FunctionError> {
        Ok(!self.entries(name)?.is_empty())
    }

    /// An upper bound of a buffer's subkeys. `None` implies that the buffer is empty.
    ///
    /// # Errors
    /// If storage cannot be read.
    fn last(&mut self, name: &str) -> Result<Option<Payload>, BaseError>;
}
