//! Limits the number of ids with waiting messages, so that the worker has enough memory to finish their work.
//!
//! An id with a message keeps its instance in memory, and no fold frees that. So everything that *wakes* ids,
//! by giving them a first message, has a bound:
//!
//! | source | waits |
//! |---|---|
//! | timers, `dlq retry` | above [`MemoryShare::WaitingIds`]. One passes for every two consumed messages |
//! | timers that [overtake](super::overtaking) | above their type's part of [`MemoryShare::OvertakingIds`] |
//! | a function's messages, other workers | above [`MemoryShare::WaitingIdsMax`] |
//! | records | while the intake is closed |
//! | ticks for all ids | until the functions have taken [the last page](super::connectors) |
//!
//! Invariants:
//! - Waiting ids never keep each other from running. If they still fill the account, as after a start with
//!   less memory, the worker *overdraws* it: it stops counting some of their bytes, enough to leave a tenth
//!   of the account for the effects of invocations.
//! - The limit holds back functions and other workers only while this worker has work that it can finish.

use fogfun_core::admin::Counter;
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::function::effects::Effects;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::value::Address;

use super::channels::WorkerChannels;
use super::instances::{INSTANCE_BYTES, InstanceIndex, Instances, SchedulingState};
use super::memory::{MemoryAccount, MemoryShare, MemoryWatermark};
use super::{CONNECTOR_TYPE, InvocationMonitor, Worker};

#[derive(Default)]
pub(super) struct AdmissionControl {
    /// The addresses that are suspended because their messages would wake too many ids. The newest resumes
    /// first, so that a tree of messages is processed depth first.
    senders: Vec<InstanceIndex>,
    /// The suspended sender that was resumed last. Its next effects are applied even if their messages exceed
    /// the limit on ids with waiting messages.
    turn: Option<InstanceIndex>,
    /// Consumed messages that have not yet been exchanged for a timer. While too many ids have waiting
    /// messages, each `CONSUMED_PER_TIMER` of them let one due timer fire.
    consumed: u32,
    /// The number of consecutive folds whose eviction has left too little memory to run any address.
    vain_folds: u32,
    /// The epoch of the last such fold.
    vainly_folded: Epoch,
    /// The memory of ids with waiting messages that is exempt from the memory limit, so that a stuck worker
    /// can run them. The value only decreases, until the worker is stuck again.
    overdraft_bytes: usize,
}

impl AdmissionControl {
    pub(super) fn on_applied(&mut self, index: InstanceIndex, messages: u32) {
        self.turn.take_if(|turn| *turn == index);
        self.vain_folds = 0;
        self.consumed = self.consumed.saturating_add(messages).min(CONSUMED_MAX);
    }

    /// Whether an invocation that consumes `envelopes` messages must wait, because its own messages would go
    /// to idle ids while too many ids already have waiting messages.
    #[inline]
    pub(super) fn wakes_too_many(
        &self,
        index: InstanceIndex,
        envelopes: u32,
        effects: &Effects,
        instances: &Instances,
        channels: &WorkerChannels,
        account: &MemoryAccount,
    ) -> bool {
        if effects.messages.is_empty() || self.turn == Some(index) {
            return false;
        }
        if woken_bytes(instances, channels) < account.share(MemoryShare::WaitingIdsMax) {
            return false;
        }
        let Some(sender) = instances.peek(index) else { return false };
        let is_finished = sender.mailbox.count() <= u64::from(envelopes);
        let wakes = |target: &Address| {
            if *target == sender.address { is_finished } else { may_be_idle(target, instances) }
        };
        let woken = effects.messages.iter().filter(|message| wakes(&message.target)).count();
        woken > usize::from(is_finished)
    }

    /// The bytes by which a stuck worker may exceed its memory limit when it applies an invocation's effects.
    #[inline]
    pub(super) fn overdraft_bytes(&self) -> usize {
        self.overdraft_bytes
    }

    fn is_turn_under_way(&self, instances: &Instances) -> bool {
        let sender = self.turn.and_then(|index| instances.peek(index));
        sender.is_some_and(|it| {
            matches!(it.status(), SchedulingState::Queued | SchedulingState::Held | SchedulingState::Calling)
        })
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Returns whether one more due timer or retried dead letter may be delivered.
    pub(super) fn admit_stored_message(&mut self) -> bool {
        // If the ids with waiting messages make no progress, as with a broken function, apply the higher
        // memory limit, so that the timers of other functions still fire.
        let is_draining = self.is_finishing_work() || self.channels.unsent_count() > 0;
        let share = if is_draining { MemoryShare::WaitingIds } else { MemoryShare::WaitingIdsMax };
        if woken_bytes(&self.instances, &self.channels) < self.account.share(share) {
            return true;
        }
        // Above the limit, still admit one timer per `CONSUMED_PER_TIMER` consumed messages, so that a steady
        // overload of records does not block all timers.
        let has_earned = self.admission.senders.is_empty() && self.admission.consumed >= CONSUMED_PER_TIMER;
        if has_earned {
            self.admission.consumed -= CONSUMED_PER_TIMER;
        }
        has_earned
    }

    /// Whether other workers must stop sending until fewer of this worker's ids have waiting messages.
    pub(super) fn is_full_of_ids(&self) -> bool {
        has_most_waiting_ids(&self.instances, &self.account) && self.is_finishing_work()
    }

    /// Suspends an address whose effects [wake too many ids](AdmissionControl::wakes_too_many).
    pub(super) fn wait_for_fewer_ids(&mut self, index: InstanceIndex) {
        self.outputs.count(Counter::WaitedForMemory);
        self.instances.suspend(index, self.epochs.folded());
        self.admission.senders.push(index);
    }

    /// Resumes one sender that was suspended for messaging too many ids, if there is room again. Also shrinks
    /// the memory overdraft as ids finish their messages.
    #[inline]
    pub(super) fn balance_waiting_ids(&mut self) {
        if self.admission.overdraft_bytes > 0 {
            let excess = excess_of_waiting_ids(&self.instances, &self.account);
            self.admission.overdraft_bytes = self.admission.overdraft_bytes.min(excess);
        }
        if !self.admission.senders.is_empty() && self.has_room_for_sender() {
            self.admission.turn = self.admission.senders.pop();
            if let Some(index) = self.admission.turn {
                self.instances.requeue(index);
            }
        }
    }

    /// Lets the worker exceed its memory limit if evictions leave no room to run any address. Only running
    /// them can free the memory of their waiting messages.
    pub(super) fn overdraw_if_stuck(&mut self) {
        let lacks_room = self.instances.awaited_bytes().is_some_and(|bytes| !self.fits(bytes));
        if !lacks_room || self.is_finishing_work() {
            return;
        }

        // Only a fold lets an eviction free more than the last one.
        let folded = self.epochs.folded();
        if std::mem::replace(&mut self.admission.vainly_folded, folded) != folded {
            self.admission.vain_folds += 1;
        }

        // Further evictions cannot help once all changes are committed and folded into the LMDB base.
        let is_final = !self.epochs.can_fold() && self.epochs.uncommitted().is_none();
        if is_final || self.admission.vain_folds >= VAIN_FOLDS_MAX {
            let awaited_bytes = self.instances.awaited_bytes().unwrap_or(0);
            let wanted = (self.memory_used() + awaited_bytes)
                .saturating_sub(self.account.stage(MemoryWatermark::CloseIntake));
            self.admission.overdraft_bytes =
                wanted.min(excess_of_waiting_ids(&self.instances, &self.account));
        }
    }

    fn has_room_for_sender(&self) -> bool {
        // Resume no sender while messages for other workers are unsent. Those are the last sender's work, and
        // will give more ids waiting messages.
        if self.channels.unsent_count() > 0 {
            return false;
        }
        if self.is_finishing_work() {
            return !has_most_waiting_ids(&self.instances, &self.account)
                && !self.admission.is_turn_under_way(&self.instances);
        }
        // Count the memory of waiting ids without the suspended senders, or those would wait for each other
        // forever. Any other id waits for its function, or for memory.
        let of_senders = self.admission.senders.len() * INSTANCE_BYTES;
        let of_others = self.instances.held().waiting_bytes.saturating_sub(of_senders);
        of_others < self.account.stage(MemoryWatermark::CloseIntake)
    }

    fn is_finishing_work(&self) -> bool {
        self.instances.has_runnable()
            || self.remote.calls().in_flight() + self.offload.calls().in_flight() > 0
    }
}

/// Whether the next fold would free much memory, by evicting the instances that have no message.
pub(super) fn has_many_finished_ids(instances: &Instances, account: &MemoryAccount) -> bool {
    let held = instances.held();
    let needed_bytes = held.waiting_bytes + held.envelope_bytes + held.state_bytes;
    instances.memory_bytes().saturating_sub(needed_bytes) > account.share(MemoryShare::WaitingIds)
}

fn excess_of_waiting_ids(instances: &Instances, account: &MemoryAccount) -> usize {
    instances.held().waiting_bytes.saturating_sub(account.share(MemoryShare::WaitingIds))
}

fn has_most_waiting_ids(instances: &Instances, account: &MemoryAccount) -> bool {
    instances.held().waiting_bytes >= account.share(MemoryShare::WaitingIdsMax)
}

/// The memory of the ids with waiting messages, and of the unsent messages for ids on other workers.
fn woken_bytes(instances: &Instances, channels: &WorkerChannels) -> usize {
    instances.held().waiting_bytes + channels.memory_bytes()
}

/// Whether the address is a function with an empty mailbox, or a function on another worker.
fn may_be_idle(address: &Address, instances: &Instances) -> bool {
    let function_type = address.function_type();
    *function_type != CONNECTOR_TYPE && *function_type != REPLY_TYPE && !instances.has_messages(address)
}

/// While too many ids have waiting messages, one due timer may fire per this many consumed messages. Timers
/// then get half of the functions' time, and the waiting ids from a burst of timers decrease.
const CONSUMED_PER_TIMER: u32 = 2;
/// Caps the count of consumed messages, so that at most eight timers are admitted at once.
const CONSUMED_MAX: u32 = 8 * CONSUMED_PER_TIMER;
/// After this many folds in a row that free too little, the worker exceeds its memory limit even if
/// changes are still uncommitted or unfolded, because writes may never cease (chosen: two folds cover every
/// earlier call).
const VAIN_FOLDS_MAX: u32 = 3;
