//! Starts one process of a program, and restarts it when it exits.
//!
//! ```text
//!     ┌──────────── it has ended ──────────── Replaced ◀─┐ it hangs, or is reloaded
//!     ▼        it listens                                │
//! Starting ──────────────────▶ Serving ──────────────────┤
//!     ▲                                                  │ it ends
//!     └──────── the pause is over ─────────── Away ◀─────┘
//! ```

use embassy_time::{Duration, Instant};
use fogfun_core::admin::status::ProgramStatus;
use fogfun_core::admin::{AlarmKind, EventText, ProgramState};
use fogfun_core::backoff::{YEAR, ticks};
use fogfun_core::remote::config::TransportSettings;
use fogfun_core::remote::program::{ProgramProcess, SOCKET_VARIABLE};

use crate::io::{OutputQueue, ProcessNumber, SupervisorOutput, SupervisorRole};
use crate::restarts::{PAUSE_MAX, RestartCounter};

pub(crate) struct ProcessLifecycle {
    pub(crate) role: SupervisorRole,
    pub(crate) number: ProcessNumber,
    pub(crate) process: ProgramProcess,
    pub(crate) restarts: RestartCounter,
    /// How long a call waits for the process to listen.
    pub(crate) connect_timeout: Duration,
    start_timeout: Duration,
    state: ProcessState,
    /// When the state began.
    since: Instant,
    starts: u64,
    has_served: bool,
    /// The cause of the last exit and the pause after it. Cleared when the program serves again.
    ended: Option<(String, Duration)>,
    /// When the current series of timed-out starts began.
    silent_since: Option<Instant>,
    /// Whether the start that is under way follows an exit or a hang that a message may have caused.
    restarts_after_message: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProcessState {
    Starting,
    Serving,
    Replaced,
    Away { until: Instant },
    Stopped,
}

impl ProcessLifecycle {
    pub(crate) fn start(
        now: Instant,
        role: SupervisorRole,
        number: ProcessNumber,
        process: ProgramProcess,
        transport: &TransportSettings,
        outputs: &mut OutputQueue,
    ) -> Self {
        outputs.push(SupervisorOutput::Start(number));
        Self {
            role,
            number,
            process,
            restarts: RestartCounter::default(),
            connect_timeout: ticks(transport.connect.min(transport.call)),
            start_timeout: START_TIMEOUT_MIN.max(ticks(transport.call)),
            state: ProcessState::Starting,
            since: now,
            starts: 1,
            has_served: false,
            ended: None,
            silent_since: None,
            restarts_after_message: false,
        }
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.state == ProcessState::Serving
    }

    /// Marks the process as serving, and returns how long its start took. Returns `None`, and does nothing,
    /// if the process is already being stopped.
    pub(crate) fn on_listening(&mut self, now: Instant) -> Option<Duration> {
        if self.state != ProcessState::Starting {
            return None;
        }
        let start_time = now - self.since;
        if self.restarts.keeps_ending(Duration::MIN).is_none() {
            log::info!("`{}` is serving", self.process);
        }
        self.enter(now, ProcessState::Serving);
        self.has_served = true;
        self.restarts_after_message = false;
        self.ended = None;
        self.silent_since = None;
        Some(start_time)
    }

    pub(crate) fn on_end(&mut self, now: Instant, why: String, outputs: &mut OutputQueue) {
        let served = match self.state {
            ProcessState::Replaced => return self.start_afresh(now, outputs),
            ProcessState::Away { .. } | ProcessState::Stopped => return,
            ProcessState::Starting => None,
            ProcessState::Serving => Some(now - self.since),
        };
        self.restarts_after_message = self.has_had_messages();
        let mut pause = self.restarts.on_end(served, &why);
        if served.is_none() && self.role == SupervisorRole::Dev {
            // Under `fogfun dev`, use the longest pause after a failed start. The developer must fix a file
            // first, and repeated tracebacks would only flood the terminal.
            pause = PAUSE_MAX;
        }
        self.report(AlarmKind::ProgramEnded, &why, outputs);
        if served.is_some() && self.restarts.keeps_ending(Duration::MIN).is_some() {
            self.report(AlarmKind::ProgramKeepsEnding, &why, outputs);
        }
        self.enter(now, ProcessState::Away { until: now + pause });
        self.ended = Some((why, pause));
        self.silent_since = None;
    }

    /// Ends the process, and starts the next one without a pause.
    pub(crate) fn replace(&mut self, now: Instant, outputs: &mut OutputQueue) {
        if self.state == ProcessState::Stopped {
            return;
        }
        outputs.push(SupervisorOutput::End(self.number));
        match self.state {
            ProcessState::Away { .. } => self.start_afresh(now, outputs),
            _ => self.enter(now, ProcessState::Replaced),
        }
    }

    pub(crate) fn replace_hung(&mut self, now: Instant, why: &str, outputs: &mut OutputQueue) {
        self.restarts_after_message = self.has_had_messages();
        self.report(AlarmKind::ProgramHung, &format!("{why}; starting it again"), outputs);
        self.replace(now, outputs);
    }

    pub(crate) fn stop(&mut self, now: Instant, outputs: &mut OutputQueue) {
        outputs.push(SupervisorOutput::End(self.number));
        self.enter(now, ProcessState::Stopped);
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant, outputs: &mut OutputQueue) {
        if self.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        if self.state != ProcessState::Starting {
            return self.start_again(now, outputs);
        }
        let seconds = self.start_timeout.as_secs();
        self.start_timeout = YEAR.min(self.start_timeout * 2);
        self.silent_since.get_or_insert(self.since);
        self.replace_hung(now, &format!("it does not listen on {SOCKET_VARIABLE} after {seconds}s"), outputs);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        match self.state {
            ProcessState::Starting => Some(self.since + self.start_timeout),
            ProcessState::Away { until } => Some(until),
            ProcessState::Serving | ProcessState::Replaced | ProcessState::Stopped => None,
        }
    }

    /// Returns the reason why calls should fail instead of waiting for the process: it was stopped, or its
    /// next start is more than `SHORT_PAUSE` away.
    pub(crate) fn long_absence(&self, now: Instant) -> Option<&str> {
        match (self.state, &self.ended) {
            (ProcessState::Stopped, _) => Some("the program has been stopped"),
            (ProcessState::Away { until }, Some((why, _))) if until > now + SHORT_PAUSE => Some(why),
            _ => None,
        }
    }

    /// The time at which calls stop waiting for the start that is in progress.
    pub(crate) fn late_at(&self) -> Option<Instant> {
        matches!(self.state, ProcessState::Starting | ProcessState::Replaced)
            .then_some(self.since + self.connect_timeout)
    }

    pub(crate) fn lateness(&self, now: Instant) -> String {
        let seconds = (now - self.since).as_secs();
        format!("the program started {seconds} s ago, but does not listen on {SOCKET_VARIABLE}")
    }

    /// Says why the process does not serve.
    pub(crate) fn absence(&self) -> String {
        match &self.ended {
            Some((why, _)) => format!("`{}` has ended: {why}", self.process.program),
            None => format!("`{}` is starting", self.process.program),
        }
    }

    pub(crate) fn status(&self, now: Instant) -> Option<ProgramStatus> {
        let (state, since) = match self.state {
            ProcessState::Starting | ProcessState::Replaced => {
                (ProgramState::Starting, self.silent_since.or(Some(self.since)))
            }
            ProcessState::Serving => (ProgramState::Serving, Some(self.since)),
            ProcessState::Away { .. } => (ProgramState::Away, None),
            ProcessState::Stopped => return None,
        };
        let served = if self.is_serving() { now - self.since } else { Duration::MIN };
        Some(ProgramStatus {
            program: self.process.to_string(),
            state,
            for_ms: since.map(|since| (now - since).as_millis()),
            starts: self.starts,
            has_never_served: !self.has_served,
            ended: self.ended.as_ref().map(|(why, _)| why.clone()),
            pause_ms: self.ended.as_ref().map(|(_, pause)| pause.as_millis()),
            keeps_ending: self.restarts.keeps_ending(served).map(str::to_owned),
            ends_without_answer: self.restarts.ends_without_answer(),
            restarts_after_message: self.restarts_after_message,
            ..ProgramStatus::default()
        })
    }

    fn has_had_messages(&self) -> bool {
        self.is_serving() && self.restarts.had_messages()
    }

    /// Starts the program as if it had never exited on its own.
    fn start_afresh(&mut self, now: Instant, outputs: &mut OutputQueue) {
        self.restarts = RestartCounter::default();
        self.start_again(now, outputs);
    }

    fn start_again(&mut self, now: Instant, outputs: &mut OutputQueue) {
        self.starts += 1;
        self.enter(now, ProcessState::Starting);
        outputs.push(SupervisorOutput::Start(self.number));
    }

    fn enter(&mut self, now: Instant, state: ProcessState) {
        self.state = state;
        self.since = now;
    }

    fn report(&self, kind: AlarmKind, text: &str, outputs: &mut OutputQueue) {
        outputs
            .push(SupervisorOutput::Alarm(kind, EventText::about(format_args!("`{}`", self.process), text)));
    }
}

/// A call waits for a restart that is due within this time. Otherwise it fails with the cause of the exit.
const SHORT_PAUSE: Duration = Duration::from_secs(1);
/// The least time that a program gets to begin to serve. It gets its endpoint's `call` timeout if that is
/// longer, and twice as much after each start that was too slow. Chosen: the default `connect` timeout.
const START_TIMEOUT_MIN: Duration = Duration::from_secs(20);
