//! Sends the calls of one process, and decides which call is the cause if the process exits or hangs.
//!
//! An exit or a hang affects all calls in flight, but only one call is the cause. So a call is blamed only if
//! no other call can be the cause. A call that timed out or was cancelled is a possible cause too, because it
//! may still be running.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::status::ProgramStatus;
use fogfun_core::remote::call::{AttemptFailureKind, CallKind, CallNumber, CallOutcome, EndpointIndex};

use crate::calls::{CallQueue, PendingCall, RunningCall};
use crate::io::{AttemptNumber, CallTarget, OutputQueue, SupervisorOutput, SupervisorRole};
use crate::life::ProcessLifecycle;

/// One process of a program, with the calls for it. Calls are in flight only while the process serves.
pub(crate) struct SupervisedProcess {
    pub(crate) life: ProcessLifecycle,
    pub(crate) endpoints: Vec<EndpointIndex>,
    pub(crate) calls: CallQueue,
    answered: Option<Instant>,
    /// When the current process first refused a connection since its last answer.
    refused: Option<Instant>,
    /// No call is sent before this time, because the process has just refused a connection.
    resumes_at: Option<Instant>,
    /// Whether the current process may still be running a call that timed out or was cancelled.
    has_abandoned: bool,
    /// Whether the last process that served was crashed by a suspect: a call that was already involved in an
    /// earlier crash or timeout.
    was_ended_by_suspect: bool,
    /// Whether the current start has taken so long that the calls which waited for it have been failed.
    is_late: bool,
    /// How often the process was replaced because it hung, since it last answered a call.
    hangs_in_a_row: u32,
    /// Whether the current process has asked for extra calls on its present connection. Another would run
    /// them all at once.
    knows_extra_calls: bool,
}

impl SupervisedProcess {
    pub(crate) fn new(life: ProcessLifecycle, endpoints: Vec<EndpointIndex>) -> Self {
        Self {
            life,
            endpoints,
            calls: CallQueue::default(),
            answered: None,
            refused: None,
            resumes_at: None,
            has_abandoned: false,
            was_ended_by_suspect: false,
            is_late: false,
            hangs_in_a_row: 0,
            knows_extra_calls: false,
        }
    }

    pub(crate) fn advance(&mut self, now: Instant, outputs: &mut OutputQueue) {
        self.resumes_at.take_if(|at| *at <= now);
        self.is_late = self.life.late_at().is_some_and(|at| at <= now);
        if let Some(why) = self.life.long_absence(now) {
            for pending in self.calls.withdraw(&|_| true) {
                pending.fail(AttemptFailureKind::Unreachable, why.to_owned(), outputs);
            }
        } else if self.is_late {
            // Keep the calls whose connection has broken. If they failed, their callers would resend them
            // concurrently after each slow start, and the cause would never be isolated.
            for pending in self.calls.withdraw(&|pending| pending.breaks == 0) {
                pending.fail(AttemptFailureKind::Unreachable, self.life.lateness(now), outputs);
            }
        } else if self.life.is_serving() && self.resumes_at.is_none() {
            while let Some(pending) = self.calls.next(now) {
                if pending.call.is_extra && !self.knows_extra_calls {
                    pending.end(CallOutcome::DECLINED, outputs);
                    continue;
                }
                if pending.has_messages() {
                    self.life.restarts.on_messages();
                }
                let timeout = pending.timeout();
                let attempt =
                    self.calls.send(now, pending, CallTarget::Process(self.life.number), timeout, outputs);
                attempt.is_fair = !self.has_abandoned;
            }
        }
    }

    pub(crate) fn on_listening(&mut self, now: Instant, outputs: &mut OutputQueue) {
        let Some(start_time) = self.life.on_listening(now) else { return };
        self.refused = None;
        self.has_abandoned = false;
        self.knows_extra_calls = false;
        if std::mem::take(&mut self.was_ended_by_suspect) {
            self.calls.reserve(now, start_time);
        }
        for endpoint in &self.endpoints {
            outputs.push(SupervisorOutput::Serving(*endpoint, self.life.process.index));
        }
    }

    pub(crate) fn on_outcome(
        &mut self,
        now: Instant,
        number: AttemptNumber,
        outcome: CallOutcome,
        outputs: &mut OutputQueue,
    ) {
        let Some(attempt) = self.calls.take(number) else { return };
        match outcome {
            CallOutcome::Failed { failure: AttemptFailureKind::TimedOut, text } => {
                self.on_timeout(now, attempt, text, outputs);
            }
            CallOutcome::Failed { failure: AttemptFailureKind::Unreachable, .. } => {
                self.on_refusal(now, attempt.pending, outputs);
            }
            _ => {
                self.answered = Some(now);
                self.refused = None;
                self.hangs_in_a_row = 0;
                self.knows_extra_calls |= outcome.takes_extra_calls();
                if attempt.pending.has_messages() {
                    self.life.restarts.on_answer();
                }
                self.calls.answer(now, attempt.pending, outcome, outputs);
            }
        }
    }

    /// Records a broken connection, and waits briefly before failing the call. A report that the process
    /// exited may follow, and gives a better reason.
    pub(crate) fn on_break(&mut self, now: Instant, number: AttemptNumber, why: String) {
        if let Some(attempt) = self.calls.get_mut(number) {
            self.knows_extra_calls = false;
            attempt.broken = Some(why);
            attempt.deadline = now + END_REPORT_TIME_MAX;
        }
    }

    pub(crate) fn on_end(&mut self, now: Instant, why: String, outputs: &mut OutputQueue) {
        self.calls.isolates |= self.life.is_serving();
        self.calls.end_reservation(now);
        let attempts = self.calls.abandon(&|_| true, outputs);
        let running = attempts.iter().filter(|attempt| attempt.pending.has_messages()).count();
        for RunningCall { mut pending, .. } in attempts {
            let others = running - usize::from(pending.has_messages());
            let is_cause = others == 0 && !self.has_abandoned;
            if is_cause || !pending.is_repeatable() {
                self.was_ended_by_suspect |= pending.is_suspect;
                pending.fail(AttemptFailureKind::Broken, format!("the program ended: {why}"), outputs);
            } else {
                pending.breaks += 1;
                self.calls.repeat_as_suspect(now, pending);
            }
        }
        self.life.on_end(now, why, outputs);
    }

    pub(crate) fn cancel(&mut self, number: CallNumber, outputs: &mut OutputQueue) {
        self.has_abandoned |= self.calls.cancel(number, outputs);
    }

    pub(crate) fn reload(&mut self, now: Instant, outputs: &mut OutputQueue) {
        self.interrupt(now, CallQueue::repeat, outputs);
        self.life.replace(now, outputs);
    }

    pub(crate) fn stop(&mut self, now: Instant, outputs: &mut OutputQueue) {
        self.interrupt(now, CallQueue::repeat, outputs);
        self.life.stop(now, outputs);
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant, outputs: &mut OutputQueue) {
        self.life.handle_timeout(now, outputs);
        if self.calls.attempts().any(|attempt| attempt.broken.is_some() && attempt.deadline <= now) {
            self.on_break_without_end(now, outputs);
        }
        // One at a time, because a timeout may replace the process, and its other calls are then repeated.
        while let Some(number) = self.first_overdue(now)
            && let Some(attempt) = self.calls.abandon(&|attempt| attempt.number == number, outputs).pop()
        {
            let text =
                format!("no complete answer within {:?}", attempt.pending.config.transport.work_time_max());
            self.on_timeout(now, attempt, text, outputs);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        if self.life.is_serving() {
            let turn = self.resumes_at.or_else(|| self.calls.next_turn());
            return self.calls.first_deadline().into_iter().chain(turn).min();
        }
        let late_at = if self.is_late { None } else { self.life.late_at() };
        self.life.poll_timeout().into_iter().chain(late_at).min()
    }

    pub(crate) fn status(&self, now: Instant) -> Option<ProgramStatus> {
        Some(ProgramStatus { hangs_in_a_row: self.hangs_in_a_row, ..self.life.status(now)? })
    }

    fn first_overdue(&self, now: Instant) -> Option<AttemptNumber> {
        self.calls.attempts().find(|attempt| attempt.deadline <= now).map(|attempt| attempt.number)
    }

    /// Handles broken connections when no exit was reported in time. The process seems to be alive, but
    /// several broken calls may mean that it is exiting slowly.
    fn on_break_without_end(&mut self, now: Instant, outputs: &mut OutputQueue) {
        self.calls.isolates = false;
        let attempts = self.calls.abandon(&|attempt| attempt.broken.is_some(), outputs);
        let is_alone = attempts.len() == 1;
        for RunningCall { mut pending, broken, .. } in attempts {
            if is_alone || pending.is_suspect || !pending.has_messages() || !pending.is_repeatable() {
                pending.fail(AttemptFailureKind::Broken, broken.unwrap_or_default(), outputs);
            } else {
                pending.breaks += 1;
                self.calls.repeat_as_suspect(now, pending);
            }
        }
    }

    fn on_timeout(&mut self, now: Instant, attempt: RunningCall, text: String, outputs: &mut OutputQueue) {
        let RunningCall { pending, is_fair, .. } = attempt;
        let is_silent = self.is_silent(now, &pending);
        let was_alone = self.calls.isolates || self.calls.attempts().next().is_none();
        // If the process still answers other calls, no other call can have blocked this one.
        let is_cause = pending.call.kind == CallKind::Suspect && is_fair && (was_alone || !is_silent);
        // The caller sent this as an ordinary call, but an earlier failure of the process made it a suspect.
        // Its timeout therefore counts as a hang too.
        let was_interrupted = pending.call.kind == CallKind::Ordinary && pending.is_suspect;
        let shows_hang = pending.call.kind.timeout_replaces_process() || was_interrupted;
        let hangs_again = is_silent && self.calls.isolates;
        self.has_abandoned = true;
        if shows_hang || hangs_again || self.life.role == SupervisorRole::Replica {
            self.replace_hung(now, &pending, &text, outputs);
        }
        pending.fail(
            if is_cause { AttemptFailureKind::Hung } else { AttemptFailureKind::TimedOut },
            text,
            outputs,
        );
    }

    /// Handles a refused connection: the process has just exited, or its backlog of connections is full.
    fn on_refusal(&mut self, now: Instant, pending: PendingCall, outputs: &mut OutputQueue) {
        let text = "the program accepts no connection";
        let hangs = now >= *self.refused.get_or_insert(now) + pending.timeout();
        if hangs {
            self.replace_hung(now, &pending, text, outputs);
        }
        if hangs || pending.breaks == 0 && now >= pending.since + self.life.connect_timeout {
            return pending.fail(AttemptFailureKind::Unreachable, text.to_owned(), outputs);
        }
        self.resumes_at = Some(now + CONNECT_INTERVAL);
        self.calls.repeat(now, pending);
    }

    /// Replaces a hung process, and repeats its calls. If it had stopped answering altogether, any of them
    /// may have blocked it, so they are repeated one at a time.
    fn replace_hung(&mut self, now: Instant, witness: &PendingCall, why: &str, outputs: &mut OutputQueue) {
        self.calls.isolates = self.is_silent(now, witness);
        self.hangs_in_a_row = self.hangs_in_a_row.saturating_add(1);
        self.interrupt(
            now,
            if self.calls.isolates { CallQueue::repeat_as_suspect } else { CallQueue::repeat },
            outputs,
        );
        self.life.replace_hung(now, why, outputs);
    }

    fn is_silent(&self, now: Instant, witness: &PendingCall) -> bool {
        self.answered.is_none_or(|answered| now - answered > witness.timeout() / 2)
    }

    fn interrupt(
        &mut self,
        now: Instant,
        repeat: fn(&mut CallQueue, Instant, PendingCall),
        outputs: &mut OutputQueue,
    ) {
        for RunningCall { pending, .. } in self.calls.abandon(&|_| true, outputs) {
            if pending.is_repeatable() {
                repeat(&mut self.calls, now, pending);
            } else {
                pending.fail(AttemptFailureKind::Broken, "the node stopped the program".to_owned(), outputs);
            }
        }
    }
}

/// How long a call with a broken connection waits for the report that its process has ended.
const END_REPORT_TIME_MAX: Duration = Duration::from_millis(500);
/// The interval between two attempts to connect to a process that refuses.
const CONNECT_INTERVAL: Duration = Duration::from_millis(20);
