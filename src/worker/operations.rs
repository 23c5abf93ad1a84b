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
//! - The last quarter of these places is for addresses that have no running operation. So the blocked
//!   operations of one address stop no other, and neither does their memory: see
//!   [`AsyncOperations::committed`].
//! - The operations of an address begin in the order of their registration.

use std::collections::{BTreeMap, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::function::{OperationOutcome, OperationResult};
use fogfun_core::limits::{OPERATIONS_RUNNING_MAX, SizeLimits};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::encode_operation;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::Message;
use fogfun_core::value::{Address, TypeName, TypedValue};

use super::KeyGroupSet;
use super::io::{OperationNumber, ShellRequest};
use super::outputs::OutputQueue;

#[derive(Default, Debug)]
pub(crate) struct AsyncOperations {
    pending: BTreeMap<OperationKey, PendingOperation>,
    /// Operations that are not in a log frame yet.
    fresh: Vec<OperationKey>,
    /// Operations in the frame of an uncommitted epoch.
    put: VecDeque<(Epoch, OperationKey)>,
    /// The committed operations of each address that has any that are ready or running.
    queues: BTreeMap<Address, OperationQueue>,
    /// The addresses with ready operations, which take turns.
    turns: VecDeque<Address>,
    running: BTreeMap<OperationNumber, OperationKey>,
    begun: u64,
    memory_bytes: usize,
}

/// The committed operations of one address.
#[derive(Debug)]
struct OperationQueue {
    /// The operations that wait for a free slot, each with the time of its commit.
    ready: VecDeque<(Instant, OperationKey)>,
    running: usize,
    /// When an operation of this address last ended, or else when its first was committed. The address counts
    /// as blocked if its operations still wait `BLOCKED_AFTER` later.
    moved: Instant,
}

/// An operation's identity: the group of its address, and a number in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct OperationKey {
    pub(crate) group: KeyGroup,
    pub(crate) number: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct PendingOperation {
    pub(crate) address: Address,
    pub(crate) operation: TypeName,
    pub(crate) request: TypedValue,
}

impl AsyncOperations {
    pub(crate) fn insert(&mut self, key: OperationKey, operation: PendingOperation) {
        self.fresh.push(key);
        self.memory_bytes += operation.memory_bytes();
        self.pending.insert(key, operation);
    }

    /// Writes the operations that are not stored yet into the frame.
    pub(crate) fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder, counters: &mut KeyGroupSet) {
        for key in self.fresh.drain(..) {
            if let Some(PendingOperation { address, operation, request }) = self.pending.get(&key) {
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

    /// Each address whose operations wait for a free slot, with their number and the time of the oldest.
    pub(crate) fn ready(&self) -> impl Iterator<Item = (&Address, u64, Instant)> {
        let queues = self.queues.iter();
        queues
            .filter_map(|(address, queue)| Some((address, queue.ready.len() as u64, queue.ready.front()?.0)))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn assert_sum(&self) {
        debug_assert_eq!(
            self.memory_bytes,
            self.pending.values().map(PendingOperation::memory_bytes).sum::<usize>()
        );
    }

    /// Makes the operations of a committed epoch ready to start. If all operations together use more than
    /// `bytes_max`, refuses the new operations of blocked addresses, and returns them.
    pub(crate) fn committed(
        &mut self,
        now: Instant,
        epoch: Epoch,
        bytes_max: usize,
    ) -> Vec<(OperationKey, PendingOperation)> {
        let mut refused = Vec::new();
        while let Some((_, key)) = self.put.pop_front_if(|(put, _)| *put <= epoch) {
            let address = &self.pending[&key].address;
            let new_queue = || OperationQueue { ready: VecDeque::new(), running: 0, moved: now };
            let queue = self.queues.entry(address.clone()).or_insert_with(new_queue);
            if self.memory_bytes > bytes_max && queue.is_blocked(now) {
                refused.push(self.remove(key));
                continue;
            }
            if queue.ready.is_empty() {
                self.turns.push_back(address.clone());
            }
            queue.ready.push_back((now, key));
        }
        refused
    }

    /// Begins ready operations as far as the bounds allow.
    pub(crate) fn begin(&mut self, outputs: &mut OutputQueue) {
        while let Some(key) = self.next_to_begin() {
            let PendingOperation { operation, request, .. } = self.pending[&key].clone();
            self.begun += 1;
            let number = OperationNumber(self.begun);
            self.running.insert(number, key);
            outputs.request(ShellRequest::Operate { number, operation, request });
        }
    }

    fn next_to_begin(&mut self) -> Option<OperationKey> {
        let places = OPERATIONS_RUNNING_MAX.get();
        if self.running.len() >= places {
            return None;
        }
        let is_reserved = self.running.len() >= places - places / 4;
        let position = self.turns.iter().position(|it| !is_reserved || self.queues[it].running == 0)?;
        let address = self.turns.remove(position)?;
        let queue = self.queues.get_mut(&address)?;
        let (_, key) = queue.ready.pop_front()?;
        queue.running += 1;
        if !queue.ready.is_empty() {
            self.turns.push_back(address);
        }
        Some(key)
    }

    pub(crate) fn end(&mut self, now: Instant, number: OperationNumber) -> (OperationKey, PendingOperation) {
        let Some(key) = self.running.remove(&number) else { unreachable!("an operation ends once") };
        let (key, operation) = self.remove(key);
        let Some(queue) = self.queues.get_mut(&operation.address) else { unreachable!("it has run") };
        queue.running -= 1;
        queue.moved = now;
        if queue.running == 0 && queue.ready.is_empty() {
            self.queues.remove(&operation.address);
        }
        (key, operation)
    }

    fn remove(&mut self, key: OperationKey) -> (OperationKey, PendingOperation) {
        let Some(operation) = self.pending.remove(&key) else { unreachable!("an operation ends once") };
        self.memory_bytes -= operation.memory_bytes();
        (key, operation)
    }
}

impl OperationQueue {
    fn is_blocked(&self, now: Instant) -> bool {
        !self.ready.is_empty() && now >= self.moved + BLOCKED_AFTER
    }
}

impl OperationKey {
    pub(crate) fn stored<'a>(&self, address: &'a Address) -> Key<'a> {
        let id = address.id();
        let function_type = address.function_type().as_str();
        Key::AsyncOperation { id, function_type, number: self.number }
    }
}

impl PendingOperation {
    fn memory_bytes(&self) -> usize {
        2 * size_of::<Self>() + self.request.heap_bytes()
    }

    /// The message that tells the operation's address its outcome.
    pub(crate) fn into_message(self, outcome: OperationOutcome, sizes: &SizeLimits) -> Message {
        let Self { address, operation, request } = self;

        let mut result = OperationResult { operation, request, outcome };
        let mut argument = TypedValue::of(&result);
        if let Err(size) = sizes.check_value(argument.typename.len() + argument.bytes().len()) {
            result.outcome = OperationOutcome::Failure(format!("its result is {size}"));
            argument = TypedValue::of(&result);
        }
        Message { target: address.clone(), caller: Some(address), argument, headers: None }
    }
}

/// The error for a new async operation of an address whose earlier ones make no progress.
pub(crate) const BLOCKED: &str =
    "it was not started: too many operations are waiting, and this id has finished none for a minute";
const BLOCKED_AFTER: Duration = Duration::from_secs(60);
