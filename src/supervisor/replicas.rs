//! Probes `fogfun replica` servers, picks one for each call, and decides whether a failure is the server's.
//!
//! A call goes to the replica with the fewest calls in flight, so a slow board gets fewer. Each replica has
//! its own supervisor, which applies the endpoint's timeouts and finds the call that crashes a process.

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, EventText, ReplicaStatus};
use fogfun_core::backoff::ticks;
use fogfun_core::remote::call::{AttemptFailureKind, CallOutcome, EndpointIndex};
use fogfun_core::remote::config::RetryPolicy;
use fogfun_core::remote::extension::{BatchStop, StopCause};
use fogfun_core::remote::outcome::judge;
use fogfun_core::remote::program::ProcessIndex;
use fogfun_core::remote::url::Url;

use crate::calls::{CallQueue, FirstFailure, PendingCall, RunningCall};
use crate::io::{AttemptNumber, CallTarget, OutputQueue, ProbeResult, ReplicaUrls, SupervisorOutput};

pub(crate) struct Replicas {
    pub(crate) calls: CallQueue,
    all: Vec<Replica>,
    endpoints: Vec<EndpointIndex>,
    /// Whether any replica was able to accept calls when the last input was handled.
    has_usable: bool,
    /// Whether to send `SupervisorOutput::Serving` when a replica next passes a probe, because a caller may
    /// be waiting for that after a failure.
    owes_notice: bool,
}

struct Replica {
    peer: Arc<ReplicaUrls>,
    availability: Availability,
    probe: ProbeState,
    /// Whether the host name no longer resolves to this replica's address. The replica then finishes its
    /// calls and gets no new ones.
    is_retired: bool,
    calls: u64,
    /// The number of the last attempt sent here. Among equally busy replicas, the lowest number is chosen, so
    /// they take turns.
    latest_attempt: Option<AttemptNumber>,
    answered: Option<Instant>,
    strikes: Option<ReplicaFailures>,
}

enum Availability {
    Unprobed,
    Up,
    Down { why: String, since: Instant },
}

#[derive(Clone, Copy)]
enum ProbeState {
    Due(Instant),
    Began(Instant),
}

/// Counts the calls that failed on one replica but then succeeded on another. It is reset when the first
/// replica handles messages successfully.
struct ReplicaFailures {
    count: u32,
    first: Instant,
    latest: Instant,
    error: String,
}

impl Replicas {
    pub(crate) fn new(endpoints: Vec<EndpointIndex>) -> Self {
        Self {
            calls: CallQueue::default(),
            all: Vec::new(),
            endpoints,
            has_usable: false,
            owes_notice: false,
        }
    }

    pub(crate) fn advance(&mut self, now: Instant, outputs: &mut OutputQueue) {
        self.all.retain(|replica| !replica.is_retired || replica.attempts(&self.calls).next().is_some());
        self.has_usable = self.all.iter().any(|replica| replica.is_usable(now));
        if self.has_usable {
            while let Some(pending) = self.calls.next(now) {
                self.send(now, pending, outputs);
            }
        } else if !self.all.is_empty()
            && !self.all.iter().any(|it| matches!(it.availability, Availability::Unprobed))
        {
            // Keep the calls whose connection has broken. If they failed, their callers would resend them
            // concurrently, and crash the next replica too.
            for pending in self.calls.withdraw(&|pending| pending.breaks == 0) {
                self.give_up(pending, outputs);
            }
        }
    }

    pub(crate) fn on_found(&mut self, now: Instant, named: &Url, urls: Vec<Url>) {
        for replica in self.all.iter_mut().filter(|replica| replica.peer.named == *named) {
            replica.is_retired = !urls.contains(&replica.peer.url);
        }
        for peer in urls.into_iter().map(|url| ReplicaUrls { url, named: named.clone() }) {
            if self.position(&peer).is_none() {
                self.all.push(Replica::new(now, peer));
            }
        }
    }

    pub(crate) fn on_probed(
        &mut self,
        now: Instant,
        peer: &ReplicaUrls,
        result: ProbeResult,
        outputs: &mut OutputQueue,
    ) {
        let Some(at) = self.position(peer) else { return };
        let replica = &mut self.all[at];
        let ProbeState::Began(began) = replica.probe else { return };
        replica.probe = ProbeState::Due(now + PROBE_INTERVAL);
        match result {
            ProbeResult::Passed => self.on_up(now, at, outputs),
            ProbeResult::Refused(why) => replica.take_down(now, why, outputs),
            // Ignore an unanswered probe if the replica has answered a call since the probe began. The probe
            // may only have waited behind large calls.
            ProbeResult::Unanswered(_) if replica.answered.is_some_and(|answered| answered >= began) => {}
            ProbeResult::Unanswered(why) => {
                replica.take_down(now, why.clone(), outputs);
                for RunningCall { pending, .. } in self.calls.abandon(&|it| replica.has(it), outputs) {
                    if pending.is_repeatable() {
                        self.calls.repeat(now, pending);
                    } else {
                        pending.fail(AttemptFailureKind::Broken, why.clone(), outputs);
                    }
                }
            }
        }
    }

    pub(crate) fn on_outcome(
        &mut self,
        now: Instant,
        number: AttemptNumber,
        outcome: CallOutcome,
        outputs: &mut OutputQueue,
    ) {
        let Some(mut attempt) = self.calls.take(number) else { return };
        let replica = self.replica_of(&attempt);

        match outcome {
            CallOutcome::Failed { failure: AttemptFailureKind::Unreachable, text } => {
                replica.take_down(now, text, outputs);
                // Exclude this replica for the call, unless the call's connection broke earlier. Such a call
                // may wait for this replica to return if there is no other.
                if attempt.pending.breaks == 0 {
                    attempt.pending.tried.push(Arc::clone(&replica.peer));
                }
                self.calls.repeat(now, attempt.pending);
            }
            CallOutcome::Failed { failure: AttemptFailureKind::Refused, text } => {
                attempt.pending.tried.push(Arc::clone(&replica.peer));
                attempt.pending.refusal = Some(text);
                self.calls.repeat(now, attempt.pending);
            }
            _ => {
                replica.answered = Some(now);
                if let CallOutcome::Failed {
                    failure: AttemptFailureKind::TimedOut | AttemptFailureKind::Hung,
                    text,
                } = &outcome
                {
                    replica.report(AlarmKind::ProgramHung, text, outputs);
                }
                self.calls.isolates &= !matches!(outcome, CallOutcome::Failed { .. });
                self.judge(now, attempt, outcome, outputs);
            }
        }
    }

    /// Handles a broken connection. The whole replica may have exited, for example a container that ran out
    /// of memory.
    pub(crate) fn on_break(
        &mut self,
        now: Instant,
        number: AttemptNumber,
        text: String,
        outputs: &mut OutputQueue,
    ) {
        let Some(mut attempt) = self.calls.take(number) else { return };
        self.calls.isolates = true;
        let was_alone = attempt.is_fair && self.replica_of(&attempt).latest_attempt == Some(number);
        if was_alone || !attempt.pending.is_repeatable() {
            return self.judge(
                now,
                attempt,
                CallOutcome::Failed { failure: AttemptFailureKind::Broken, text },
                outputs,
            );
        }
        attempt.pending.breaks += 1;
        // Repeat normally after the first break: most exits are not caused by a call, and suspects would slow
        // down all replicas.
        if attempt.pending.breaks == 1 {
            self.calls.repeat(now, attempt.pending);
        } else {
            self.calls.repeat_as_suspect(now, attempt.pending);
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant, outputs: &mut OutputQueue) {
        for replica in self.all.iter_mut().filter(|replica| replica.probe_due().is_some_and(|due| due <= now))
        {
            replica.probe = ProbeState::Began(now);
            outputs.push(SupervisorOutput::Probe(Arc::clone(&replica.peer)));
        }
        // Time out the overdue calls. They were lost between the node and a replica that still passes its
        // health probes.
        for attempt in self.calls.abandon(&|attempt| attempt.deadline <= now, outputs) {
            let text = format!("no answer within {}s", (attempt.deadline - attempt.began).as_secs());
            self.judge(
                now,
                attempt,
                CallOutcome::Failed { failure: AttemptFailureKind::TimedOut, text },
                outputs,
            );
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let turn = if self.has_usable { self.calls.next_turn() } else { None };
        self.all.iter().filter_map(Replica::probe_due).chain(self.calls.first_deadline()).chain(turn).min()
    }

    pub(crate) fn status(&self, now: Instant) -> Vec<ReplicaStatus> {
        let status = |replica: &Replica| {
            let (trouble, since) = replica.trouble().unzip();
            ReplicaStatus {
                url: replica.peer.url.to_string(),
                calls: replica.calls,
                in_flight: replica.attempts(&self.calls).count() as u64,
                oldest_call_ms: replica.attempts(&self.calls).next().map(|it| (now - it.began).as_millis()),
                is_down: matches!(replica.availability, Availability::Down { .. }),
                trouble,
                trouble_ms: since.map_or(0, |since| (now - since).as_millis()),
            }
        };
        self.all.iter().filter(|replica| !replica.is_retired).map(status).collect()
    }

    fn send(&mut self, now: Instant, pending: PendingCall, outputs: &mut OutputQueue) {
        let may_take = |replica: &&mut Replica| {
            // A replica that keeps failing calls which others handle cannot confirm another replica's
            // failure, because it also fails good calls.
            let may_judge = pending.failure.is_none() || replica.sickness().is_none();
            replica.is_usable(now) && may_judge && !pending.tried.contains(&replica.peer)
        };
        let load = |replica: &&mut Replica| (replica.attempts(&self.calls).count(), replica.latest_attempt);
        let Some(replica) = self.all.iter_mut().filter(may_take).min_by_key(load) else {
            return self.give_up(pending, outputs);
        };
        let is_idle = replica.attempts(&self.calls).next().is_none();
        let transport = &pending.config.transport;
        let time_max = ticks(transport.connect) + ticks(transport.call) * TIMEOUTS_MAX;
        let attempt =
            self.calls.send(now, pending, CallTarget::Replica(Arc::clone(&replica.peer)), time_max, outputs);
        attempt.is_fair = is_idle;
        replica.latest_attempt = Some(attempt.number);
        replica.calls += 1;
    }

    /// Passes an attempt's outcome to the caller, unless it is the call's first failure. The call is then
    /// repeated on another replica.
    fn judge(&mut self, now: Instant, attempt: RunningCall, outcome: CallOutcome, outputs: &mut OutputQueue) {
        let replica = self.replica_of(&attempt);
        let RunningCall { mut pending, began, .. } = attempt;
        let Some(error) = error_in(&outcome, &pending.config.retry) else {
            if pending.has_messages() {
                replica.strikes = None;
            }
            if let Some(failure) = pending.failure.take()
                && let Some(at) = self.position(&failure.peer)
            {
                self.all[at].strike(*failure);
            }
            return self.calls.answer(now, pending, outcome, outputs);
        };
        let peer = Arc::clone(&replica.peer);
        if self.believed_failure(&pending).is_some() || !pending.is_repeatable() {
            return self.fail(pending, outcome, outputs);
        }
        pending.tried.push(Arc::clone(&peer));
        pending.failure = Some(Box::new(FirstFailure { peer, began, ended: now, outcome, error }));
        self.calls.repeat(now, pending);
    }

    /// Fails a call for which no replica is left to try: with its earlier failure or refusal, or else as
    /// unreachable.
    fn give_up(&mut self, mut pending: PendingCall, outputs: &mut OutputQueue) {
        let outcome = match (self.believed_failure(&pending).cloned(), pending.refusal.take()) {
            (Some(outcome), _) => outcome,
            (None, Some(text)) => return pending.fail(AttemptFailureKind::Refused, text, outputs),
            (None, None) => {
                let trouble =
                    self.all.iter().find_map(|it| Some(format!("; {}: {}", it.peer.url, it.trouble()?.0)));
                let text = format!("no replica serves{}", trouble.unwrap_or_default());
                CallOutcome::Failed { failure: AttemptFailureKind::Unreachable, text }
            }
        };
        self.fail(pending, outcome, outputs);
    }

    fn fail(&mut self, pending: PendingCall, outcome: CallOutcome, outputs: &mut OutputQueue) {
        self.owes_notice |= matches!(outcome, CallOutcome::Failed { .. });
        pending.end(outcome, outputs);
    }

    /// Returns the call's failure at its first replica, unless that replica is known to fail calls that
    /// others handle.
    fn believed_failure<'p>(&self, pending: &'p PendingCall) -> Option<&'p CallOutcome> {
        let failure = pending.failure.as_ref()?;
        let is_sick = self.position(&failure.peer).is_some_and(|at| self.all[at].sickness().is_some());
        (!is_sick).then_some(&failure.outcome)
    }

    fn on_up(&mut self, now: Instant, at: usize, outputs: &mut OutputQueue) {
        let replica = &mut self.all[at];
        if let Availability::Down { .. } = std::mem::replace(&mut replica.availability, Availability::Up) {
            log::info!("the replica {} is serving", replica.peer.url);
            self.owes_notice = true;
        }
        if replica.is_usable(now) && std::mem::take(&mut self.owes_notice) {
            self.endpoints
                .iter()
                .for_each(|endpoint| outputs.push(SupervisorOutput::Serving(*endpoint, ProcessIndex(0))));
        }
    }

    fn position(&self, peer: &ReplicaUrls) -> Option<usize> {
        self.all.iter().position(|replica| *replica.peer == *peer)
    }

    fn replica_of(&mut self, attempt: &RunningCall) -> &mut Replica {
        let Some(replica) = self.all.iter_mut().find(|replica| replica.has(attempt)) else {
            unreachable!("a replica stays while it has a call")
        };
        replica
    }
}

impl Replica {
    fn new(now: Instant, peer: ReplicaUrls) -> Self {
        Self {
            peer: Arc::new(peer),
            availability: Availability::Unprobed,
            probe: ProbeState::Due(now),
            is_retired: false,
            calls: 0,
            latest_attempt: None,
            answered: None,
            strikes: None,
        }
    }

    fn has(&self, attempt: &RunningCall) -> bool {
        matches!(&attempt.place, CallTarget::Replica(peer) if Arc::ptr_eq(peer, &self.peer))
    }

    fn attempts<'c>(&self, calls: &'c CallQueue) -> impl Iterator<Item = &'c RunningCall> {
        calls.attempts().filter(|attempt| self.has(attempt))
    }

    fn probe_due(&self) -> Option<Instant> {
        if let ProbeState::Due(due) = self.probe { Some(due) } else { None }
    }

    fn is_usable(&self, now: Instant) -> bool {
        let rests = self.sickness().is_some_and(|strikes| now < strikes.latest + COOL_DOWN);
        matches!(self.availability, Availability::Up) && !self.is_retired && !rests
    }

    fn sickness(&self) -> Option<&ReplicaFailures> {
        self.strikes.as_ref().filter(|strikes| strikes.count >= STRIKES_MAX)
    }

    fn trouble(&self) -> Option<(String, Instant)> {
        if let Availability::Down { why, since } = &self.availability {
            return Some((why.clone(), *since));
        }
        let strikes = self.sickness()?;
        Some((format!("it fails calls that other replicas handle: {}", strikes.error), strikes.first))
    }

    fn take_down(&mut self, now: Instant, why: String, outputs: &mut OutputQueue) {
        if let Availability::Down { why: known, .. } = &mut self.availability {
            *known = why;
            return;
        }
        self.report(AlarmKind::ReplicaDown, &why, outputs);
        self.availability = Availability::Down { why, since: now };
    }

    fn strike(&mut self, FirstFailure { began, ended, error, .. }: FirstFailure) {
        match &mut self.strikes {
            // Do not count a failure against the replica if its call overlapped the last counted one, because
            // one fault can fail many calls.
            Some(strikes) if began < strikes.latest => {}
            Some(strikes) => {
                *strikes = ReplicaFailures {
                    count: strikes.count.saturating_add(1),
                    latest: ended,
                    error,
                    ..*strikes
                }
            }
            None => self.strikes = Some(ReplicaFailures { count: 1, first: ended, latest: ended, error }),
        }
    }

    fn report(&self, kind: AlarmKind, text: &str, outputs: &mut OutputQueue) {
        outputs
            .push(SupervisorOutput::Alarm(kind, EventText::about(format_args!("{}", self.peer.url), text)));
    }
}

/// Returns the error in an outcome, if the call might succeed on another replica.
fn error_in(outcome: &CallOutcome, retry: &RetryPolicy) -> Option<String> {
    match judge(outcome, retry) {
        Ok(reply) => {
            let stop = BatchStop::read(&reply.body, u32::MAX).ok()??;
            (stop.cause == StopCause::Failure).then(|| stop.error.to_string())
        }
        Err(failure) if failure.kind == AttemptFailureKind::TooLarge => None,
        Err(failure) => Some(failure.text),
    }
}

/// This interval, plus the second that a probe may take, bounds how long calls wait on a machine that lost
/// power.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The node waits this many times the `call` timeout for a replica's answer. Inside the replica, a call may
/// wait for another call that runs alone, be interrupted, and be repeated.
const TIMEOUTS_MAX: u32 = 3;
/// After failing this many calls in a row that another replica then handles, a replica is paused. Chosen: a
/// function that fails by chance, or one crash, stays below this number.
const STRIKES_MAX: u32 = 3;
/// How long a replica gets no calls after it has repeatedly failed calls that others handle. Chosen: it then
/// causes few repeated calls, and is back in use soon after it is repaired.
const COOL_DOWN: Duration = Duration::from_secs(30);
