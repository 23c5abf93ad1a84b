//! The calls of one process, or of all replicas, and the order in which they are sent.
//!
//! A *suspect* is a call that has timed out before, or was under way when a failure hit all calls. Suspects
//! go one at a time. If the last failure hit all calls, they are also *isolated*: a suspect waits until the
//! calls under way have ended, and new calls wait for the suspect. Each wait lasts one *head start* at most.
//!
//! ```text
//!        the waiting calls have gone       no call is under way, or a head start has passed
//!   Open ───────────────────────────▶ Draining ───────────────────────────▶ Taken
//!     ▲                                  ▲                                    │
//!     │                                  └─ it is answered, or is repeated ───┤
//!     └────────── the suspect fails, or a call has waited for a head start ───┘
//! ```
//!
//! After an already suspected call has crashed a process, the next process is `Reserved` for the other calls
//! before it is `Open`.

use std::collections::VecDeque;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::backoff::ticks;
use fogfun_core::remote::call::{AttemptFailureKind, CallAttempt, CallKind, CallNumber, CallOutcome};
use fogfun_core::remote::config::EndpointConfig;

use crate::io::{AttemptNumber, CallTarget, Caller, OutputQueue, ReplicaUrls, SupervisorOutput};

#[derive(Default)]
pub(crate) struct CallQueue {
    /// Whether the last failure, such as a crash, affected all calls in flight. The calls suspected of
    /// causing it then run with no other call beside them.
    pub(crate) isolates: bool,
    waiting: VecDeque<PendingCall>,
    suspects: VecDeque<PendingCall>,
    /// The calls in flight, in the order of their attempt numbers.
    attempts: VecDeque<RunningCall>,
    turn: DispatchMode,
}

#[derive(Clone, Copy, Default)]
enum DispatchMode {
    #[default]
    Open,
    /// After the program's restart, only ordinary calls are sent until this time. Calls that may have caused
    /// the crash wait.
    Reserved {
        until: Instant,
    },
    Draining {
        until: Instant,
    },
    /// A suspect (a call that may have caused a crash or hang) is in flight, and new calls wait until this
    /// time.
    Taken {
        until: Instant,
    },
}

/// A call that is queued or in flight, and whose caller has not got an outcome yet.
pub(crate) struct PendingCall {
    caller: Caller,
    pub(crate) call: CallAttempt,
    pub(crate) config: Arc<EndpointConfig>,
    pub(crate) since: Instant,
    pub(crate) is_suspect: bool,
    /// How often this call's connection broke while another call may have been the cause.
    pub(crate) breaks: u32,
    /// The `fogfun replica` servers that have failed or refused this call.
    pub(crate) tried: Vec<Arc<ReplicaUrls>>,
    pub(crate) failure: Option<Box<FirstFailure>>,
    /// The response of a proxy that has refused this call.
    pub(crate) refusal: Option<String>,
}

/// A call's failure at one replica, which a second replica has yet to confirm.
pub(crate) struct FirstFailure {
    pub(crate) peer: Arc<ReplicaUrls>,
    pub(crate) began: Instant,
    pub(crate) ended: Instant,
    pub(crate) outcome: CallOutcome,
    pub(crate) error: String,
}

/// A call that is under way.
pub(crate) struct RunningCall {
    pub(crate) number: AttemptNumber,
    pub(crate) pending: PendingCall,
    pub(crate) place: CallTarget,
    pub(crate) began: Instant,
    pub(crate) deadline: Instant,
    /// Whether no earlier call could interfere when this attempt began: its process had no abandoned call, or
    /// its replica was idle.
    pub(crate) is_fair: bool,
    /// Why the attempt's connection broke. The attempt then waits for a report that its process exited.
    pub(crate) broken: Option<String>,
}

impl CallQueue {
    pub(crate) fn push(&mut self, pending: PendingCall) {
        if pending.is_suspect { self.suspects.push_back(pending) } else { self.waiting.push_back(pending) }
    }

    /// Removes and returns the next call to send, or `None` if no call may be sent now.
    pub(crate) fn next(&mut self, now: Instant) -> Option<PendingCall> {
        match self.turn {
            DispatchMode::Reserved { until } if until <= now => {
                self.turn = DispatchMode::Open;
                self.next(now)
            }
            DispatchMode::Open if self.waiting.is_empty() => {
                self.turn = DispatchMode::Draining { until: now + self.head_start(self.suspects.front()?) };
                self.next(now)
            }
            DispatchMode::Draining { .. } if self.suspects.is_empty() => {
                self.turn = DispatchMode::Open;
                self.next(now)
            }
            DispatchMode::Draining { until } if until <= now || self.attempts.is_empty() => {
                self.suspects.pop_front()
            }
            DispatchMode::Draining { .. } => None,
            DispatchMode::Taken { until } if now < until => None,
            DispatchMode::Open | DispatchMode::Reserved { .. } | DispatchMode::Taken { .. } => {
                self.waiting.pop_front()
            }
        }
    }

    /// Holds back the suspects (calls that may have caused a crash) after a restart, so that the other calls
    /// can catch up. The hold lasts as long as the restart took, up to `HEAD_START_MAX`.
    pub(crate) fn reserve(&mut self, now: Instant, start_time: Duration) {
        self.turn = DispatchMode::Reserved { until: now + start_time.min(HEAD_START_MAX) };
    }

    /// Ends the period after a restart in which suspects (calls that may have caused a crash) are held back,
    /// and lets them go next. Otherwise new calls that crash every process would keep them waiting for ever.
    pub(crate) fn end_reservation(&mut self, now: Instant) {
        if matches!(self.turn, DispatchMode::Reserved { .. }) && !self.suspects.is_empty() {
            self.turn = DispatchMode::Draining { until: now };
        }
    }

    /// Sends a call that [`next`](Self::next) has returned.
    pub(crate) fn send(
        &mut self,
        now: Instant,
        pending: PendingCall,
        place: CallTarget,
        time_max: Duration,
        outputs: &mut OutputQueue,
    ) -> &mut RunningCall {
        if pending.is_suspect {
            self.turn = DispatchMode::Taken { until: now + self.head_start(&pending) };
        }
        let number = outputs.send(place.clone(), pending.call.clone());
        let deadline = now + time_max;
        let attempt =
            RunningCall { number, pending, place, began: now, deadline, is_fair: true, broken: None };
        self.attempts.push_back_mut(attempt)
    }

    pub(crate) fn has(&self, number: AttemptNumber) -> bool {
        self.position(number).is_some()
    }

    pub(crate) fn get_mut(&mut self, number: AttemptNumber) -> Option<&mut RunningCall> {
        self.attempts.get_mut(self.position(number)?)
    }

    /// Removes an attempt from those in flight. If its call was a suspect (one that may have caused a crash
    /// or hang), the ordinary waiting calls go next.
    pub(crate) fn take(&mut self, number: AttemptNumber) -> Option<RunningCall> {
        let attempt = self.attempts.remove(self.position(number)?)?;
        if attempt.pending.is_suspect {
            self.turn = DispatchMode::Open;
        }
        Some(attempt)
    }

    /// Removes and returns the attempts that `chosen` picks, and tells the host to abandon them.
    pub(crate) fn abandon(
        &mut self,
        chosen: &dyn Fn(&RunningCall) -> bool,
        outputs: &mut OutputQueue,
    ) -> Vec<RunningCall> {
        let numbers: Vec<_> = self.attempts.iter().filter(|it| chosen(it)).map(|it| it.number).collect();
        numbers.iter().for_each(|number| outputs.push(SupervisorOutput::Abandon(*number)));
        numbers.into_iter().filter_map(|number| self.take(number)).collect()
    }

    /// Hands a call's answer to its caller. If the call was a suspect (one that may have caused a crash or
    /// hang), the next suspect is sent next, unless an ordinary call has already waited as long as
    /// `head_start`.
    pub(crate) fn answer(
        &mut self,
        now: Instant,
        pending: PendingCall,
        outcome: CallOutcome,
        outputs: &mut OutputQueue,
    ) {
        if pending.is_suspect {
            let held_since = self.waiting.front().map_or(now, |first| first.since);
            let until = held_since + self.head_start(&pending);
            if now < until {
                self.turn = DispatchMode::Draining { until };
            }
        }
        pending.end(outcome, outputs);
    }

    /// Queues a call again. A suspect (a call that may have caused a crash or hang) goes to the front, and is
    /// sent next.
    pub(crate) fn repeat(&mut self, now: Instant, pending: PendingCall) {
        if pending.is_suspect {
            self.turn = DispatchMode::Draining { until: now + self.head_start(&pending) };
            self.suspects.push_front(pending);
        } else {
            self.waiting.push_back(pending);
        }
    }

    /// Queues a call again as a suspect, because it may have caused a crash or hang. A probe runs no
    /// function, so it is queued as an ordinary call.
    pub(crate) fn repeat_as_suspect(&mut self, now: Instant, mut pending: PendingCall) {
        // A suspect runs alone. If it were declined, it would return among other calls and crash them too.
        pending.call.is_extra = false;
        if pending.is_suspect {
            return self.repeat(now, pending);
        }
        pending.is_suspect = pending.has_messages();
        self.push(pending);
    }

    /// Removes the calls that `chosen` picks among those that are not under way.
    pub(crate) fn withdraw(&mut self, chosen: &dyn Fn(&PendingCall) -> bool) -> Vec<PendingCall> {
        let queued = std::mem::take(&mut self.waiting).into_iter().chain(std::mem::take(&mut self.suspects));
        let (withdrawn, kept): (Vec<_>, Vec<_>) = queued.partition(chosen);
        kept.into_iter().for_each(|pending| self.push(pending));
        withdrawn
    }

    /// Drops a call that a task of the host has cancelled. Returns whether it was in flight.
    pub(crate) fn cancel(&mut self, number: CallNumber, outputs: &mut OutputQueue) -> bool {
        let is_cancelled =
            |pending: &PendingCall| pending.caller == Caller::Shell && pending.call.number == number;
        self.withdraw(&is_cancelled);
        !self.abandon(&|attempt| is_cancelled(&attempt.pending), outputs).is_empty()
    }

    pub(crate) fn attempts(&self) -> impl Iterator<Item = &RunningCall> {
        self.attempts.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.suspects.len() + self.attempts.len()
    }

    pub(crate) fn first_deadline(&self) -> Option<Instant> {
        self.attempts.iter().map(|attempt| attempt.deadline).min()
    }

    /// Returns the time at which queued calls stop being held back, so that [`next`](Self::next) may return a
    /// call even if no attempt has finished.
    pub(crate) fn next_turn(&self) -> Option<Instant> {
        match self.turn {
            DispatchMode::Draining { until } => Some(until),
            DispatchMode::Reserved { until } if !self.suspects.is_empty() => Some(until),
            DispatchMode::Taken { until } if !self.waiting.is_empty() => Some(until),
            DispatchMode::Open | DispatchMode::Reserved { .. } | DispatchMode::Taken { .. } => None,
        }
    }

    fn position(&self, number: AttemptNumber) -> Option<usize> {
        self.attempts.binary_search_by_key(&number, |attempt| attempt.number).ok()
    }

    /// How long a suspect (a call that may have caused a crash or hang) has its process to itself. The time
    /// doubles each time its connection breaks again, so that a slow suspect eventually runs alone for its
    /// whole call.
    fn head_start(&self, suspect: &PendingCall) -> Duration {
        if !self.isolates {
            return Duration::MIN;
        }
        let doublings = suspect.breaks.saturating_sub(1).min(DOUBLINGS_MAX);
        HEAD_START_MAX.min(suspect.timeout() / 4) * (1 << doublings)
    }
}

impl PendingCall {
    pub(crate) fn new(now: Instant, caller: Caller, config: Arc<EndpointConfig>, call: CallAttempt) -> Self {
        Self {
            caller,
            is_suspect: matches!(call.kind, CallKind::Suspect | CallKind::Suspects),
            call,
            config,
            since: now,
            breaks: 0,
            tried: Vec::new(),
            failure: None,
            refusal: None,
        }
    }

    pub(crate) fn has_messages(&self) -> bool {
        self.call.kind != CallKind::Probe
    }

    /// Whether the call may be sent again although a program may have run it.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.call.kind != CallKind::Unrepeatable
    }

    pub(crate) fn timeout(&self) -> Duration {
        ticks(self.config.transport.work_time_max())
    }

    pub(crate) fn end(self, outcome: CallOutcome, outputs: &mut OutputQueue) {
        outputs.push(SupervisorOutput::Called(self.caller, self.call.number, outcome));
    }

    pub(crate) fn fail(self, failure: AttemptFailureKind, text: String, outputs: &mut OutputQueue) {
        self.end(CallOutcome::Failed { failure, text }, outputs);
    }
}

/// How long a call that is suspected of a crash or hang first has its process to itself, unless a quarter of
/// the timeout is shorter. Chosen: the time that one batch of messages is meant to take.
const HEAD_START_MAX: Duration = Duration::from_secs(5);
/// How often the time that a suspected call runs alone may double. It then exceeds an hour or the call's
/// timeout.
const DOUBLINGS_MAX: u32 = 10;
