//! The worker of a replay, which has an empty base, virtual time, and no open connector.
//!
//! The worker keeps states and timers as usual. Its messages and results are not delivered, only recorded in
//! its journal.

use std::ops::ControlFlow;

use embassy_time::Instant;
use fogfun_core::admin::Rename;
use fogfun_core::function::effects::{Change, Mutation, StateValue};
use fogfun_core::journal::{JournalEntry, TIME_MS_MAX};
use fogfun_core::remote::call::{CallAttempt, CallOutcome};
use fogfun_core::remote::outcome::judge;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::value::Envelope;
use fogfun_core::support::DataFeatures;
use fogfun_core::value::Address;

use super::recorded_state::{self, RecordedTimer, States};
use super::{ReplayError, ReplayShell};
use crate::admin::StateSearch;
use crate::connectors::complete_answer;
use crate::delayed::{DelayedMessage, TimerKey};
use crate::epochs::EpochTracker;
use crate::instances::{InstanceIndex, SchedulingState};
use crate::io::AddressedEnvelope;
use crate::io::{ShellRequest, WorkerOutput};
use crate::link_waits::LinkWaits;
use crate::{InvocationMonitor, Worker};

pub(super) struct Sandbox<B, N> {
    worker: Box<Worker<B, N>>,
    now: Instant,
}

impl<B: BaseRead, N: InvocationMonitor> Sandbox<B, N> {
    pub(super) fn new(mut worker: Box<Worker<B, N>>) -> Self {
        worker.epochs = EpochTracker::after(Epoch(0), worker.config.limits.epoch_bytes);
        worker.journal.start();
        worker.link_waits = LinkWaits::Replaying;
        worker.connectors.set_features(DataFeatures::ALL);
        Self { worker, now: Instant::MIN }
    }

    pub(super) fn set_time(&mut self, runtime_ms: u64, unix_us: u64) {
        self.now = self.now.max(Instant::from_millis(runtime_ms));
        self.worker.journal.replay_at(unix_us);
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now.as_millis()
    }

    pub(super) fn states(&self, address: &Address) -> States {
        let search = StateSearch::new(self.now, &self.worker.storage, &self.worker.instances);
        recorded_state::index(search.states_of(address, usize::MAX).unwrap_or_default())
    }

    pub(super) fn set_state(
        &mut self,
        address: &Address,
        name: &str,
        subkey: &[u8],
        value: Option<&StateValue>,
    ) {
        let subkey = subkey.into();
        let change = match value {
            Some(value) => Change::Put { subkey, value: value.clone() },
            None => Change::Delete { subkey },
        };
        let Worker { instances, account, journal, .. } = &mut *self.worker;
        let index = instances.find_or_insert(address);
        instances.at(index).states.apply(address, Mutation { name: name.into(), change }, account.limit());
        instances.touch(index);
        journal.outdate_baselines();
    }

    pub(super) fn set_timer(&mut self, RecordedTimer { sender, due_ms, sent }: &RecordedTimer) {
        let due_ms = TIME_MS_MAX.min(*due_ms);
        let key = TimerKey::new(due_ms, sender, self.worker.storage.next_arrival(sender.key_group()));
        let envelope = Envelope::new(Some(sender.clone()), sent.value.clone(), None);
        let token = sent.token.as_deref().map(Into::into);
        self.worker.timers.insert(
            key,
            DelayedMessage { target: sent.target.clone(), envelope, token, persisted: Epoch(0) },
        );
    }

    /// Deletes the states of an address, and the timers that it has set.
    pub(super) fn forget(&mut self, address: &Address) {
        for (name, subkey) in self.states(address).keys() {
            self.set_state(address, name, subkey, None);
        }
        let is_own = |_: &TimerKey, timer: &DelayedMessage| timer.envelope.caller.as_ref() == Some(address);
        while let Some((key, delayed)) = self.find_timer(u64::MAX, &is_own) {
            self.worker.timers.take_shown(&key, &delayed, &mut self.worker.epochs);
        }
        self.worker.journal.outdate_baselines();
    }

    pub(super) fn renames(&self) -> Vec<Rename> {
        self.worker.config.application.renames()
    }

    /// Returns the first wanted timer that is due by `until_ms`.
    pub(super) fn find_timer(
        &self,
        until_ms: u64,
        is_wanted: &dyn Fn(&TimerKey, &DelayedMessage) -> bool,
    ) -> Option<(TimerKey, DelayedMessage)> {
        let mut found = None;
        let Worker { timers, storage, .. } = &*self.worker;
        let _all_in_memory = timers.visit(storage.base(), &TimerKey::default(), &mut |key, delayed| {
            if key.due_ms() > until_ms {
                return ControlFlow::Break(());
            }
            found = is_wanted(key, delayed).then(|| (key.clone(), delayed.clone()));
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        found
    }

    pub(super) fn fire(&mut self, key: &TimerKey, delayed: DelayedMessage) {
        self.worker.timers.take_shown(key, &delayed, &mut self.worker.epochs);
        self.worker.fire(self.now, key, DelayedMessage { persisted: Epoch(0), ..delayed });
    }

    pub(super) fn deliver(&mut self, target: &Address, envelope: Envelope) {
        let mut message = AddressedEnvelope { target: target.clone(), envelope };
        complete_answer(&mut message, &mut self.worker.timers, &self.worker.storage);
        self.worker.deliver(self.now, target.key_group(), message);
    }

    /// Makes one attempt at the message that waits for `target`. Returns the resulting journal entries.
    pub(super) fn run(
        &mut self,
        target: &Address,
        shell: &mut dyn ReplayShell,
    ) -> Result<Vec<JournalEntry>, ReplayError> {
        let mut entries = Vec::new();
        while let Some(index) = self.worker.instances.find(target) {
            match self.worker.instances.at(index).status() {
                SchedulingState::Idle => break,
                SchedulingState::Queued => _ = self.worker.run(self.now, 1),
                SchedulingState::Retrying { .. } => self.give_up(index, "the call failed"),
                SchedulingState::WaitingForLimit { .. } => {
                    self.give_up(index, "a value exceeds the limits on sizes")
                }
                SchedulingState::Unbound => self.give_up(index, "the application has no such function"),
                _ => return Err(ReplayError::Stuck { address: target.to_string() }),
            }
            self.drain(target, shell, &mut entries)?;
        }
        let epoch = self.worker.epochs.working();
        self.worker.cut(self.now, epoch, None);
        self.worker.handle_committed(self.now, epoch);
        // Pretend that the epoch was folded, so that the worker forgets its cancelled timers. A replay stores
        // nothing, so they cannot reappear.
        self.worker.timers.folded(epoch);
        self.drain(target, shell, &mut entries)?;
        // The entries carry the recorded times, which may be outside the range that the decoder accepts.
        JournalEntry::decode_all(&entries).ok_or_else(|| ReplayError::Damaged { address: target.to_string() })
    }

    fn drain(
        &mut self,
        target: &Address,
        shell: &mut dyn ReplayShell,
        entries: &mut Vec<u8>,
    ) -> Result<(), ReplayError> {
        while let Some(output) = self.worker.poll_output() {
            match output {
                WorkerOutput::ShellRequest(ShellRequest::Journal(more)) => entries.extend(more.bytes),
                WorkerOutput::ShellRequest(ShellRequest::Call(call)) => {
                    let outcome = shell.call(&call, self.worker.journal.replayed_unix_us().unwrap_or(0));
                    if let Some(why) = self.why_down(&call, &outcome) {
                        return Err(ReplayError::Down { address: target.to_string(), why });
                    }
                    self.worker.handle_called(self.now, call.number, &outcome);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn why_down(&self, call: &CallAttempt, outcome: &CallOutcome) -> Option<String> {
        match judge(outcome, &self.worker.config.application.endpoint(call.endpoint)?.retry) {
            Err(failure) if failure.kind.is_down() => Some(failure.text),
            _ => None,
        }
    }

    /// Drops the address's only message, and records it as a dead letter in the replay's journal.
    fn give_up(&mut self, index: InstanceIndex, reason: &str) {
        let worker = &mut *self.worker;
        worker.instances.retry(Instant::MAX, |_| true);
        worker.instances.pop_runnable();
        worker.abandon_call(self.now, index);
        worker.context(self.now, index).0.record_dead_letter(reason);
        worker.consume_first(self.now, index);
        worker.instances.at(index).mailbox.forget_first();
        worker.instances.queue_next(index);
    }
}
