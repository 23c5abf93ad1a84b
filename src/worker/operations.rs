//! Asynchronous operations. Each is stored with its epoch and begins after the commit. Its outcome is
//! delivered exactly once.
//!
//! ```text
//! fresh ─ cut ─→ in a frame ─ committed ─→ ready ─ room ─→ running ─ ended ─→ deleted, outcome delivered
//! ```
//! Invariants:
//! - Every running operation is durable. After a restart, every stored operation ends with the outcome
//!   `Unknown`, even one that had not begun.
//! - The epoch that delivers an operation's outcome also deletes the operation.
//! - At most [`OPERATIONS_RUNNING_MAX`] run at a time. The others wait, count against the memory account, and
//!   appear in `status`.

use std::collections::{BTreeMap, VecDeque};

use fogfun_core::function::{OperationOutcome, OperationResult};
use fogfun_core::limits::{OPERATIONS_RUNNING_MAX, SizeLimits};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::encode_operation;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::Message;
use fogfun_core::value::{Address, TypeName, TypedValue};

use super::GroupSet;
use super::io::{OperationNumber, ShellRequest};
use super::outputs::Outputs;

#[derive(Default, Debug)]
pub(crate) struct Operations {
    pending: BTreeMap<OperationKey, Operation>,
    /// Operations that no frame holds yet.
    fresh: Vec<OperationKey>,
    /// Operations in the frame of an uncommitted epoch.
    put: VecDeque<(Epoch, OperationKey)>,
    ready: VecDeque<OperationKey>,
    running: BTreeMap<OperationNumber, OperationKey>,
    begun: u64,
    memory_bytes: usize,
}

/// An operation's identity: the group of its address, and a number in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct OperationKey {
    pub(crate) group: KeyGroup,
    pub(crate) number: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct Operation {
    pub(crate) address: Address,
    pub(crate) operation: TypeName,
    pub(crate) request: TypedValue,
}

impl Operations {
    pub(crate) fn insert(&mut self, key: OperationKey, operation: Operation) {
        self.fresh.push(key);
        self.memory_bytes += operation.memory_bytes();
        self.pending.insert(key, operation);
    }

    /// Puts the operations that no frame holds yet.
    pub(crate) fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder, counters: &mut GroupSet) {
        for key in self.fresh.drain(..) {
            if let Some(Operation { address, operation, request }) = self.pending.get(&key) {
                frame.put(&key.stored(address), |out| encode_operation(operation, request, out));
                counters.insert(key.group);
                self.put.push_back((epoch, key));
            }
        }
    }

    pub(crate) fn running_count(&self) -> usize {
        self.running.len()
    }

    /// The number of operations that are registered and have not begun.
    pub(crate) fn waiting_count(&self) -> usize {
        self.pending.len() - self.running.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn assert_sum(&self) {
        debug_assert_eq!(
            self.memory_bytes,
            self.pending.values().map(Operation::memory_bytes).sum::<usize>()
        );
    }

    /// The epoch is durable, so its operations may begin.
    pub(crate) fn committed(&mut self, epoch: Epoch, outputs: &mut Outputs) {
        while let Some((_, key)) = self.put.pop_front_if(|(put, _)| *put <= epoch) {
            self.ready.push_back(key);
        }
        self.begin(outputs);
    }

    /// Begins ready operations as far as the bound allows.
    pub(crate) fn begin(&mut self, outputs: &mut Outputs) {
        while self.running.len() < OPERATIONS_RUNNING_MAX.get()
            && let Some(key) = self.ready.pop_front()
        {
            let Operation { operation, request, .. } = self.pending[&key].clone();
            self.begun += 1;
            let number = OperationNumber(self.begun);
            self.running.insert(number, key);
            outputs.request(ShellRequest::Operate { number, operation, request });
        }
    }

    pub(crate) fn end(&mut self, number: OperationNumber) -> (OperationKey, Operation) {
        let ended = self.running.remove(&number).and_then(|key| self.pending.remove_entry(&key));
        let Some((key, operation)) = ended else { unreachable!("an operation ends once") };
        self.memory_bytes -= operation.memory_bytes();
        (key, operation)
    }
}

impl OperationKey {
    pub(crate) fn stored<'a>(&self, address: &'a Address) -> Key<'a> {
        let id = address.id();
        let function_type = address.function_type().as_str();
        Key::AsyncOperation { id, function_type, number: self.number }
    }
}

impl Operation {
    fn memory_bytes(&self) -> usize {
        2 * size_of::<Self>() + self.request.heap_bytes()
    }

    /// The message that tells the operation's address its outcome.
    pub(crate) fn into_message(self, outcome: OperationOutcome, sizes: &SizeLimits) -> Message {
        let Self { address, operation, request } = self;

        let mut result = OperationResult { operation, request, outcome };
        let mut argument = TypedValue::of(&result);
        if let Err(size) = sizes.check_value(argument.typename.len() + argument.bytes().len()) {
            result.outcome = OperationOutcome::Failure(format!("its result has {size}"));
            argument = TypedValue::of(&result);
        }
        Message { target: address.clone(), caller: Some(address), argument, headers: None }
    }
}
