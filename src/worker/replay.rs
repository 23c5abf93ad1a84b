//! Runs new code over a journal, and compares its results and states with the recorded ones.
//!
//! The journal gives the order and the time of the calls, and a real worker makes them:
//!
//! | a recorded message | what the worker gets at that time |
//! |---|---|
//! | that no replayed call has sent, such as a record | that message, as the new ingress reads it |
//! | from a function | the new code's next message from that sender, if there is one |
//! | from a timer | the new code's *counterpart*: its timer with that target, token and due time |
//! | the answer of an egress | that answer, if the new code has asked the same |
//!
//! A message that only the new code sends is handled at once, and a timer without a counterpart when it is
//! due. So unchanged code gets the recorded messages in the recorded order, however they had raced.
//!
//! An address is *loaded* with its recorded states and timers at its first use. After that, a baseline only
//! changes what no recorded call explains, such as an operator's edit. A gap starts a new worker, or only
//! unloads the address that it concerns.
//!
//! The wall clock may go back and forth within a journal. It only decides at which call the replay begins.
//!
//! docs/internals/decisions/0026-journal-and-replay.md has the reasons.

mod questions;
mod recorded_state;
mod renames;
mod report;
mod results;
mod routes;
mod sandbox;

use std::collections::{BTreeSet, VecDeque};

use fogfun_core::admin::{Rename, windows};
use fogfun_core::journal::{
    GapCause, JournalEntry, JournalEvent, JournalGap, RecordRefusal, RecordedCall, RecordedOutcome,
    StateBaseline,
};
use fogfun_core::limits::Limit;
use fogfun_core::remote::call::{self, CallOutcome};
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;

use self::questions::QuestionMatcher;
use self::recorded_state::{RecordedState, RecordedTimer, States};
use self::report::is_same_state;
pub use self::report::{ComparisonSide, DifferentResult, DifferentState, ReplayReport, TruncatedList};
use self::results::{ComparedCalls, ResultMatcher};
use self::routes::RouteComparison;
use self::sandbox::Sandbox;
use super::delayed::{DelayedMessage, TimerKey};
use super::{InvocationMonitor, Worker};

/// Journal entries of different workers are out of order, so the replay sorts them within a window of this
/// length (chosen: an epoch on a disk that stalls).
const SORTING_US: u64 = 60_000_000;
/// If the new code causes more calls than this within one millisecond, they count as an endless loop.
const CALLS_AT_ONCE_MAX: Limit<u32> = Limit { real: 100_000, tiny: 1_000 };

/// The I/O of a replay.
pub trait ReplayShell {
    /// Calls a function in another process, and sends it `unix_us` as the current time if it supports that.
    fn call(&mut self, call: &call::CallAttempt, unix_us: u64) -> CallOutcome;

    /// Receives the next entry of the journal that the new code would have written.
    fn record(&mut self, entry: &JournalEntry);

    /// Converts a recorded input record for `target` as the new code's ingress would, or returns why it is
    /// refused. `None` leaves the record as it is.
    fn convert(
        &mut self,
        _target: &Address,
        _record: &Envelope,
    ) -> Option<Result<Envelope, (RecordRefusal, String)>> {
        None
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("the replay stopped because {address} cannot be called: {why}")]
    Down { address: String, why: String },
    #[error("the replay stopped because {address} waits for its program or for memory; try a shorter period")]
    Stuck { address: String },
    #[error("the replay stopped because {address} keeps getting messages; look for a loop in the new code")]
    Loop { address: String },
    #[error("the replay stopped because a recorded call of {address} has an impossible time")]
    Damaged { address: String },
}

/// A replay, which receives a journal's entries through [`push`](Self::push). Entries before the replay's
/// start time only supply states and timers.
pub struct Replay<'a, B, N> {
    start_unix_ms: u64,
    renames: Vec<Rename>,
    /// Creates the worker that runs the new code. It owns all key groups, has no stored data, and is not
    /// started.
    new_worker: &'a dyn Fn() -> Box<Worker<B, N>>,
    shell: &'a mut dyn ReplayShell,
    waiting: VecDeque<JournalEntry>,
    past: RecordedState,
    sandbox: Sandbox<B, N>,
    loaded: BTreeSet<Address>,
    routes: RouteComparison,
    questions: QuestionMatcher,
    results: ResultMatcher,
    /// The [cause time](results) of the calls that run now.
    cause_ms: u64,
    /// The Unix time minus the runtime time of the last entry, in milliseconds.
    offset_ms: i64,
    calls_at_once: u32,
    has_begun: bool,
    report: ReplayReport,
}

impl<'a, B: BaseRead, N: InvocationMonitor> Replay<'a, B, N> {
    pub fn new(
        start_unix_ms: u64,
        new_worker: &'a dyn Fn() -> Box<Worker<B, N>>,
        shell: &'a mut dyn ReplayShell,
    ) -> Self {
        let sandbox = Sandbox::new(new_worker());
        Self {
            start_unix_ms,
            renames: sandbox.renames(),
            new_worker,
            shell,
            waiting: VecDeque::new(),
            past: RecordedState::default(),
            sandbox,
            loaded: BTreeSet::new(),
            routes: RouteComparison::default(),
            questions: QuestionMatcher::default(),
            results: ResultMatcher::default(),
            cause_ms: 0,
            offset_ms: 0,
            calls_at_once: 0,
            has_begun: false,
            report: ReplayReport::default(),
        }
    }

    pub fn push(&mut self, mut entry: JournalEntry) -> Result<(), ReplayError> {
        renames::apply(&self.renames, &mut entry);
        // A gap between journal blocks has no runtime time to be sorted by, so handle all buffered entries
        // first.
        if matches!(&entry.event, JournalEvent::Gap(gap) if gap.cause != GapCause::Overload) {
            self.handle_before(u64::MAX)?;
            return self.handle(entry);
        }
        self.handle_before(entry.runtime_us.saturating_sub(SORTING_US))?;
        entry.sort_into(&mut self.waiting);
        Ok(())
    }

    /// Finishes the replay and returns its report. It first fires the new code's timers that are due by
    /// `end_unix_ms`, by the wall clock of the last entry.
    pub fn finish(mut self, end_unix_ms: u64) -> Result<ReplayReport, ReplayError> {
        self.handle_before(u64::MAX)?;
        self.pass_time(end_unix_ms.saturating_sub_signed(self.offset_ms))?;
        self.compare_states();
        self.results.finish(&mut self.report);
        Ok(self.report)
    }

    fn handle_before(&mut self, runtime_us: u64) -> Result<(), ReplayError> {
        while let Some(entry) = self.waiting.pop_front_if(|entry| entry.runtime_us < runtime_us) {
            self.handle(entry)?;
        }
        Ok(())
    }

    fn handle(&mut self, entry: JournalEntry) -> Result<(), ReplayError> {
        if let JournalEvent::Gap(gap) = &entry.event {
            self.on_gap(&entry, gap);
            return Ok(());
        }
        let now_ms = entry.runtime_ms();
        self.offset_ms = entry.unix_ms.wrapping_sub(now_ms).cast_signed();
        self.pass_time(now_ms)?;
        self.cause_ms = now_ms;
        self.has_begun |= entry.unix_ms >= self.start_unix_ms;
        match entry.event {
            JournalEvent::Baseline(baseline) => self.on_baseline(now_ms, baseline),
            JournalEvent::Call(ref call)
                if self.has_begun && call.refusal == Some(RecordRefusal::Undecodable) =>
            {
                self.on_refused(&entry, call)?;
            }
            // The next baseline has the result of an edit.
            JournalEvent::Call(
                RecordedCall { outcome: RecordedOutcome::Failed(_), .. }
                | RecordedCall { is_edit: Some(_), .. }
                | RecordedCall { omitted_effects: Some(_), .. },
            )
            | JournalEvent::Gap(_) => {}
            JournalEvent::Call(call) if self.has_begun => self.on_call(now_ms, &call)?,
            JournalEvent::Call(call) => self.pass_over(now_ms, &call),
        }
        Ok(())
    }

    fn on_gap(&mut self, entry: &JournalEntry, gap: &JournalGap) {
        if self.has_begun || gap.until_unix_ms > self.start_unix_ms {
            match entry.address() {
                Some(address) => self.report.busy.push_once(address),
                None => self.report.gaps.push_gap(entry.unix_ms, gap),
            }
            self.shell.record(entry);
        }
        if let Some(address) = entry.address() {
            return self.unload(address);
        }
        self.compare_states();
        self.results.finish(&mut self.report);
        self.sandbox = Sandbox::new((self.new_worker)());
        self.routes = RouteComparison::default();
        self.questions = QuestionMatcher::default();
        if gap.cause != GapCause::Overload {
            self.past = RecordedState::default();
        }
    }

    fn unload(&mut self, address: &Address) {
        if self.loaded.remove(address) {
            self.compare_states_of(address);
            self.sandbox.forget(address);
        }
        self.questions.forget(address);
        self.past.forget(address);
    }

    /// Delivers a record that the ingress refused during the recording, if the new ingress accepts it.
    fn on_refused(&mut self, entry: &JournalEntry, call: &RecordedCall) -> Result<(), ReplayError> {
        let converted = call.messages.first().and_then(|record| self.shell.convert(&call.address, record));
        let Some(Ok(message)) = converted else {
            self.shell.record(entry);
            return Ok(());
        };
        self.report.calls += 1;
        self.report.inputs += 1;
        self.calls_at_once = 0;
        self.load(&call.address);
        self.sandbox.set_time(entry.runtime_ms(), entry.unix_ms * 1000);
        self.sandbox.deliver(&call.address, message);
        self.run_out_of_turn(None, &call.address)?;
        self.settle()
    }

    fn on_baseline(&mut self, now_ms: u64, StateBaseline { address, states, timers }: StateBaseline) {
        let is_loaded = self.loaded.contains(&address);
        let Some(states) = states.map(recorded_state::index) else {
            // The journal has no snapshot of these states, because they were too large. They are unknown from
            // here on, unless the replay already tracks the address through its calls.
            if !is_loaded {
                self.past.states.remove(&address);
            }
            return;
        };
        if is_loaded {
            let explained = self.past.states.remove(&address).unwrap_or_default();
            self.change_states(now_ms, &address, [&explained, &states]);
        } else {
            self.past.replace_timers(now_ms, &address, &timers);
        }
        self.past.states.insert(address, states);
    }

    fn change_states(&mut self, now_ms: u64, address: &Address, old_and_new: [&States; 2]) {
        recorded_state::compare(now_ms, old_and_new, |name, subkey, [old, new]| {
            if old != new {
                self.sandbox.set_state(address, name, subkey, new);
            }
        });
    }

    /// Tracks the states and timers of a call that precedes the replayed period, without running it.
    fn pass_over(&mut self, now_ms: u64, call: &RecordedCall) {
        for Envelope { caller, value, .. } in &call.messages {
            if let Some(sender) = caller {
                self.past.take_timer(now_ms, call, sender, value);
            }
        }
        self.past.apply(now_ms, call);
    }

    fn on_call(&mut self, now_ms: u64, call: &RecordedCall) -> Result<(), ReplayError> {
        let Some(states) = self.past.states.get(&call.address) else {
            self.report.calls_left_out += 1;
            return Ok(());
        };

        let began_ms = now_ms.saturating_sub(call.took_us.unwrap_or(0).div_ceil(1000));
        let has_expired_meanwhile =
            states.values().any(|it| it.is_expired(now_ms) && !it.is_expired(began_ms));

        self.report.calls += 1;
        self.calls_at_once = 0;
        self.load(&call.address);

        let mut new = Vec::new();
        for (message, unix_us) in call.messages.iter().zip(&call.unix_us) {
            self.sandbox.set_time(now_ms, *unix_us);
            let converted = self.shell.convert(&call.address, message);
            match converted.unwrap_or_else(|| Ok(message.clone())) {
                Ok(message) => self.deliver_in_turn(now_ms, call, message)?,
                Err((refusal, reason)) => {
                    let refused = RecordedCall::refused(
                        call.address.clone(),
                        message.clone(),
                        *unix_us,
                        refusal,
                        &reason,
                    );
                    new.push(self.refuse(refused, *unix_us / 1000, reason));
                }
            }
            new.extend(self.run(&call.address)?);
        }

        self.past.apply(now_ms, call);
        self.routes.add_recorded(call, self.cause_ms);
        self.questions.add_recorded(call);

        self.report.note_skipped(call, &new);
        self.compare_results(Some(call), &new, has_expired_meanwhile);
        self.settle()
    }

    /// Records that the new code's ingress refuses a record. Returns the call to compare with the recorded
    /// one: a dead letter, or a skipped call if the record is only ignored.
    fn refuse(&mut self, call: RecordedCall, unix_ms: u64, reason: String) -> RecordedCall {
        self.report.inputs += 1;
        let event = JournalEvent::Call(call.clone());
        self.shell.record(&JournalEntry { runtime_us: self.sandbox.now_ms() * 1000, unix_ms, event });
        match call.refusal {
            Some(RecordRefusal::Ignored) => RecordedCall { skipped: Some(reason), ..call },
            _ => RecordedCall { outcome: RecordedOutcome::GivenUp(reason), ..call },
        }
    }

    /// Delivers the new code's counterpart of a recorded message to the worker.
    fn deliver_in_turn(
        &mut self,
        now_ms: u64,
        call: &RecordedCall,
        message: Envelope,
    ) -> Result<(), ReplayError> {
        if let Some(sender) = &message.caller {
            if !call.is_timer
                && let Some(turn) = self.routes.take_turn(sender, &call.address, &message.value)
            {
                self.cause_ms = turn.cause_ms;
                if let Some(new) = turn.new {
                    self.sandbox.deliver(&call.address, new);
                }
                return Ok(());
            }
            if self.past.states.contains_key(sender) {
                self.load(sender);
                if let Some(timer) = self.past.take_timer(now_ms, call, sender, &message.value) {
                    self.cause_ms = timer.due_ms;
                    self.fire_counterpart(&timer, &message);
                    return Ok(());
                }
            }
        }

        self.report.inputs += 1;
        let Some((target, message)) = self.questions.translate(&call.address, message) else { return Ok(()) };
        self.sandbox.deliver(&target, message);
        if target != call.address {
            self.run_out_of_turn(None, &target)?;
        }
        Ok(())
    }

    /// `fired` is the message that the recorded timer has become.
    fn fire_counterpart(&mut self, timer: &RecordedTimer, fired: &Envelope) {
        let is_equal = |key: &_, new: &DelayedMessage| {
            is_counterpart(timer, key, new) && new.envelope.value == timer.sent.value
        };
        let equal = self.sandbox.find_timer(timer.due_ms, &is_equal);
        let counterpart = equal
            .or_else(|| self.sandbox.find_timer(timer.due_ms, &|key, new| is_counterpart(timer, key, new)));
        if let Some((key, mut delayed)) = counterpart {
            // A replay has no connections, so only the journal knows of an outage.
            if windows::is_away(fired.headers.as_deref()) {
                windows::mark_away(&mut delayed.envelope.headers);
            }
            self.sandbox.fire(&key, delayed);
        }
    }

    /// Advances the replay to this runtime time. It times out the new code's questions and fires its timers,
    /// as far as they have no recorded counterpart.
    fn pass_time(&mut self, until_ms: u64) -> Result<(), ReplayError> {
        loop {
            let step_ms = self.questions.first_due_ms().map_or(until_ms, |due_ms| due_ms.min(until_ms));
            self.fire_new_timers(step_ms)?;
            let Some((due_ms, asker, answer)) = self.questions.pop_due(step_ms) else { return Ok(()) };
            self.advance_to(due_ms);
            self.sandbox.deliver(&asker, answer);
            self.run_out_of_turn(None, &asker)?;
            self.settle()?;
        }
    }

    fn advance_to(&mut self, due_ms: u64) {
        if due_ms > self.sandbox.now_ms() {
            self.calls_at_once = 0;
        }
        self.cause_ms = due_ms;
        let now_ms = due_ms.max(self.sandbox.now_ms());
        // Both clocks are rounded down, and a timer must not see an earlier time than it was set for.
        let unix_ms = now_ms.saturating_add_signed(self.offset_ms).saturating_add(1);
        self.sandbox.set_time(now_ms, unix_ms.saturating_mul(1000));
    }

    /// Fires the new code's timers that are due by this runtime time and have no recorded counterpart.
    fn fire_new_timers(&mut self, until_ms: u64) -> Result<(), ReplayError> {
        while let Some((key, delayed)) =
            self.sandbox.find_timer(until_ms, &|key, new| !self.has_counterpart(key, new))
        {
            self.advance_to(key.due_ms());
            let target = delayed.target.clone();
            self.load(&target);
            self.sandbox.fire(&key, delayed);
            self.run_out_of_turn(None, &target)?;
            self.settle()?;
        }
        Ok(())
    }

    fn has_counterpart(&self, key: &TimerKey, new: &DelayedMessage) -> bool {
        let sender = new.envelope.caller.as_ref();
        sender.is_some_and(|sender| self.past.timers_of(sender).any(|timer| is_counterpart(timer, key, new)))
    }

    /// Handles the messages that only the new code has sent.
    fn settle(&mut self) -> Result<(), ReplayError> {
        while let Some((target, message)) = self.routes.pop_surplus() {
            let sender = message.caller.clone();
            self.load(&target);
            self.sandbox.deliver(&target, message);
            self.run_out_of_turn(sender.as_ref(), &target)?;
        }
        Ok(())
    }

    fn run_out_of_turn(&mut self, sender: Option<&Address>, target: &Address) -> Result<(), ReplayError> {
        self.calls_at_once += 1;
        if self.calls_at_once > CALLS_AT_ONCE_MAX.get() {
            return Err(ReplayError::Loop { address: target.to_string() });
        }
        let due = self.sandbox.find_timer(self.sandbox.now_ms(), &|_, timer| timer.target == *target);
        let is_race = due.is_some() || self.routes.has_rival(sender, target);
        let new = self.run(target)?;
        self.compare_results(None, new.as_slice(), is_race);
        Ok(())
    }

    fn compare_results(&mut self, recorded: Option<&RecordedCall>, new: &[RecordedCall], is_race: bool) {
        let calls = ComparedCalls { recorded, new, cause_ms: self.cause_ms, is_race };
        self.results.compare(&calls, &mut self.report);
    }

    /// Returns the call that has consumed the message for `target`, if one was waiting.
    fn run(&mut self, target: &Address) -> Result<Option<RecordedCall>, ReplayError> {
        let mut first = None;
        for entry in self.sandbox.run(target, self.shell)? {
            self.shell.record(&entry);
            if let JournalEvent::Call(mut call) = entry.event {
                // There is only one attempt, and its error is more informative than the dead letter that
                // follows.
                if let RecordedOutcome::Failed(reason) = call.outcome {
                    call.outcome = RecordedOutcome::GivenUp(reason);
                }
                self.routes.add_new(&call);
                self.questions.add_new(self.sandbox.now_ms(), &call);
                first.get_or_insert(call);
            }
        }
        Ok(first)
    }

    fn load(&mut self, address: &Address) {
        if !self.loaded.insert(address.clone()) {
            return;
        }
        let Some(states) = self.past.states.get(address) else {
            return self.report.unknown.push_once(address);
        };
        for ((name, subkey), value) in states {
            self.sandbox.set_state(address, name, subkey, Some(value));
        }
        for timer in self.past.timers_of(address) {
            self.sandbox.set_timer(timer);
        }
    }

    /// Compares the new code's states with the recorded ones for each address that the replay has loaded.
    /// Each is loaded from the recording again at its next use.
    fn compare_states(&mut self) {
        for address in &std::mem::take(&mut self.loaded) {
            self.compare_states_of(address);
        }
    }

    fn compare_states_of(&mut self, address: &Address) {
        let none = States::new();
        let recorded = self.past.states.get(address).unwrap_or(&none);
        let new = self.sandbox.states(address);
        recorded_state::compare(self.sandbox.now_ms(), [recorded, &new], |name, subkey, [recorded, new]| {
            if !is_same_state(recorded, new) {
                self.report.states.push(DifferentState {
                    unix_ms: self.sandbox.now_ms().saturating_add_signed(self.offset_ms),
                    address: address.clone(),
                    name: name.to_owned(),
                    subkey: subkey.to_vec(),
                    recorded: recorded.cloned(),
                    new: new.cloned(),
                });
            }
        });
    }
}

fn is_counterpart(recorded: &RecordedTimer, key: &TimerKey, new: &DelayedMessage) -> bool {
    // For a time window's timer, compare the value and ignore the token, which contains names that a rename
    // may have changed.
    let is_of_windows =
        new.envelope.value.typename == windows::MESSAGE_TYPENAME && new.envelope.value == recorded.sent.value;
    key.due_ms() == recorded.due_ms
        && new.target == recorded.sent.target
        && (is_of_windows || new.token.as_deref() == recorded.sent.token.as_deref())
        && new.envelope.caller.as_ref() == Some(&recorded.sender)
}
