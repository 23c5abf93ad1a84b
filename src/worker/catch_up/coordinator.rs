//! Opens the rounds of a catch-up, and decides how far each one releases timers and ticks.
//!
//! ```text
//!  TimerHold::Everything       TimerHold::After(first due)  TimerHold::After(next due)
//!  round, round … settled ───▶ round, round … settled ───▶ …                    ───▶ Over
//! ```
//! A *step* consists of the rounds with one hold. It is settled when no message is left, or when its messages
//! have had [`ROUNDS_MAX`] rounds to pass from function to function.
//!
//! Invariant: the timers and ticks that a step releases are in their mailboxes before the next step begins.

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::TimerHold;

use crate::io::{CatchUpItem, CatchUpRound, RoundReport, WorkerIndex};

#[derive(Debug)]
pub(super) struct CatchUpCoordinator {
    /// The longest time that timers and ticks wait for the records from a downtime: `catchUp` in the module.
    time_max: Duration,
    /// `None` between two catch-ups.
    progress: Option<CatchUpProgress>,
    /// The number of the open round.
    number: u64,
    /// Each worker's report for the open round; `None` until it arrives.
    reports: Vec<Option<RoundReport>>,
    /// The messages that each worker had sent to each worker by its last report.
    sent: Vec<Vec<u64>>,
    items: VecDeque<(WorkerIndex, CatchUpItem)>,
    warning: Option<String>,
}

#[derive(Debug)]
struct CatchUpProgress {
    /// The time at which the catch-up stops waiting for the records from the downtime.
    deadline: Instant,
    waits_for_records: bool,
    hold: TimerHold,
    /// How many rounds of worker reports have finished since the last release of timers and ticks.
    rounds: u32,
    steps: u32,
    /// The time at which the catch-up exceeded [`EXACT_STEPS_MAX`] steps. Timers and ticks that are due later
    /// are not ordered, so that a fast schedule cannot prolong the catch-up.
    last_due_ms: Option<i64>,
}

impl CatchUpCoordinator {
    pub(super) fn new(workers: usize, time_max: Duration) -> Self {
        Self {
            time_max,
            progress: None,
            number: 0,
            reports: vec![None; workers],
            sent: vec![vec![0; workers]; workers],
            items: VecDeque::new(),
            warning: None,
        }
    }

    /// Starts a catch-up. If one is already running, it restarts and keeps its deadline.
    pub(super) fn on_wanted(&mut self, now: Instant) {
        let deadline = self.progress.as_ref().map_or(now + self.time_max, |progress| progress.deadline);
        self.progress = Some(CatchUpProgress {
            deadline,
            waits_for_records: now < deadline,
            hold: TimerHold::Everything,
            rounds: 0,
            steps: 0,
            last_due_ms: None,
        });
        self.open_round();
    }

    pub(super) fn on_report(&mut self, now: Instant, from: WorkerIndex, report: RoundReport) {
        if report.number != self.number || self.progress.is_none() {
            return;
        }
        self.reports[from.0] = Some(report);
        if self.reports.iter().all(Option::is_some) {
            let reports: Vec<RoundReport> = self.reports.iter_mut().filter_map(Option::take).collect();
            self.end_round(now, &reports);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let progress = self.progress.as_ref()?;
        Some(if progress.waits_for_records { progress.deadline } else { progress.deadline + ORDERING_MAX })
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        let is_due = self.poll_timeout().is_some_and(|due| due <= now);
        if !is_due {
            return;
        }
        let Some(progress) = &mut self.progress else { return };
        if progress.waits_for_records {
            progress.waits_for_records = false;
            progress.deadline = now;
            progress.rounds = 0;
            self.open_round();
        } else {
            let text = "the functions did not handle their overdue timers and ticks in time, so the \
                        remaining ones may arrive out of order";
            self.warning = Some(text.to_owned());
            self.finish();
        }
    }

    pub(super) fn poll_item(&mut self) -> Option<(WorkerIndex, CatchUpItem)> {
        self.items.pop_front()
    }

    /// Returns a text for the log, if a bound has cut the catch-up short.
    pub(super) fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.progress.is_none() && self.items.is_empty()
    }

    fn end_round(&mut self, now: Instant, reports: &[RoundReport]) {
        let Some(progress) = &mut self.progress else { return };
        let first_timer_ms = reports.iter().filter_map(|report| report.first_timer_ms).min();
        let first_tick_ms = reports.iter().filter_map(|report| report.first_tick_ms).min();
        if let Some(awaited) = reports.iter().find_map(|report| report.given_up.as_ref())
            && (first_timer_ms.is_some() || first_tick_ms.is_some())
        {
            let seconds = self.time_max.as_secs();
            self.warning =
                Some(format!("timers and ticks waited {seconds} s for {awaited}; they now fire anyway"));
        }
        let sent: Vec<Vec<u64>> = reports.iter().map(|report| report.sent.clone()).collect();
        let is_quiet = sent == self.sent && reports.iter().all(|report| !report.has_messages);
        self.sent = sent;
        progress.rounds += 1;
        let rounds_max = if progress.waits_for_records { ROUNDS_MAX } else { ROUNDS_TO_ARRIVE };
        if is_quiet || progress.rounds >= rounds_max {
            let Some(due_ms) = progress.next_step(now, first_timer_ms, first_tick_ms) else {
                return self.finish();
            };
            progress.hold = TimerHold::After(due_ms);
            progress.rounds = 0;
        }
        self.open_round();
    }

    fn open_round(&mut self) {
        let Some(CatchUpProgress { hold, waits_for_records, .. }) = self.progress else { return };
        self.number += 1;
        self.reports.fill(None);
        for to in 0..self.reports.len() {
            let sent_here = self.sent.iter().map(|sent| sent[to]).collect();
            let round = CatchUpRound { number: self.number, hold, waits_for_records, sent_here };
            self.items.push_back((WorkerIndex(to), CatchUpItem::Round(round)));
        }
    }

    fn finish(&mut self) {
        self.progress = None;
        self.items.extend((0..self.reports.len()).map(|to| (WorkerIndex(to), CatchUpItem::Over)));
    }
}

impl CatchUpProgress {
    /// Returns the due time up to which overdue timers and ticks are released next, given the first of each.
    /// `None` means that all the rest may be released at once.
    fn next_step(&mut self, now: Instant, timer_ms: Option<i64>, tick_ms: Option<i64>) -> Option<i64> {
        self.steps += 1;
        if self.steps <= EXACT_STEPS_MAX {
            return timer_ms.into_iter().chain(tick_ms).min();
        }
        let last_due_ms = *self.last_due_ms.get_or_insert(now.as_millis().cast_signed());
        let tick_ms = tick_ms.filter(|tick_ms| *tick_ms <= last_due_ms)?;
        let has_earlier_timer = timer_ms.is_some_and(|timer_ms| timer_ms < tick_ms);
        Some(if has_earlier_timer { tick_ms - 1 } else { tick_ms })
    }
}

/// While messages keep arriving, the next overdue timers are released after this many rounds at the latest.
/// Chosen: a record may need two rounds to reach its function's worker, and may be passed on twice.
const ROUNDS_MAX: u32 = 5;
/// The rounds between two releases of timers once the catch-up no longer waits for records: one round sends
/// the released timers and ticks, and the next waits until they have arrived.
const ROUNDS_TO_ARRIVE: u32 = 2;
/// How many distinct due times a catch-up releases one by one, in exact order. After that, it releases all
/// timers before the next tick together, ordered only within each worker. Chosen: about a second with a
/// Python function on a Raspberry Pi.
const EXACT_STEPS_MAX: u32 = 100;
/// How long overdue timers and ticks are still released in order after the module's `catchUp` time has
/// passed. Without this limit, a function that is down would never handle its ticks, and would block all
/// later timers.
const ORDERING_MAX: Duration = Duration::from_secs(5);
