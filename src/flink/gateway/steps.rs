//! The steps by which an application's state and timers move from the node to Flink.
//!
//! ```text
//! Here ─▶ Check ─▶ Rest ─▶ States ─▶ Timers ─▶ Moved
//!   ▲───────┴───────┴────────┘  a refusal, or `--cancel`
//! ```
//! Invariants:
//! - One commit stores the [`MoveProgress`], the records that it counts as sent, and the offsets of the
//!   receipts that it counts as arrived. So a restarted node continues from there. Only the check begins
//!   again.
//! - M1: nothing runs on Flink before every state has its receipt.
//! - A move gets past the step `Check` only if every board could continue the move as the leader.
//! - M4: no queued message moves to Flink. All of them have run on the node before the first state leaves.
//!
//! Once the application has moved, the [guard](super::guard) decides whether Flink's results may pass.
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::sentences::{trial_and_rest, without_trial_id};
use fogfun_core::admin::{AlarmKind, ConnectorProblem, FlinkStatus, FlinkStep};
use fogfun_core::connector::WorkerApi;
use fogfun_core::connector::flink_move::{
    FENCE_KEY, MovePhase, MoveQuery, MoveReport, PHASE_KEY, RemainingCounts,
};
use fogfun_core::state::frame::FrameBuilder;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::guard::JobStateVerdict;
use super::hellos::HelloTracker;
use super::progress::{MoveProgress, MoveStep};
use super::refusal::{self, AbortReason};
use super::survey::{self, StateExporter, StatePage};
use crate::parcel::{Hello, HelloReply, MovedStates, Parcel, TransferReceipt};
use crate::{DOOR, FlinkConfig, order};

pub(super) struct MoveDriver {
    config: Arc<FlinkConfig>,
    identity: u64,
    progress: MoveProgress,
    is_dirty: bool,
    step: MoveStepFindings,
    /// The phase of the move that the workers were last told.
    told: MovePhase,
    /// Whether the workers have been asked for a page of state or a count of their messages, and have not
    /// answered yet.
    is_asking: bool,
    /// The workers' answer to the last query, kept until the next [`advance`](Self::advance) handles it.
    pub(super) report: Option<MoveReport>,
    /// The records that the gateway must write to Flink's input topic, each with the id that becomes its
    /// Kafka key.
    pub(super) parcels: Vec<(String, Parcel)>,
    hellos: HelloTracker,
    /// The problem with Flink or `serve` that the answer to the last hello (test record) revealed, if any.
    trouble: Option<String>,
    /// Why other boards could not continue a move to Flink if they became the leader, one text per board.
    /// `None` until the host has reported that.
    pub(super) lagging: Option<Vec<String>>,
    /// Whether Flink has written results although this node's application has not moved.
    pub(super) has_missed_move: bool,
    /// The number of partitions of the topic to Flink; 0 while it is unknown.
    pub(super) partitions: usize,
    /// The events that have not been logged yet, each with its alarm kind.
    events: Vec<(AlarmKind, String)>,
    timeout: Option<Instant>,
}

/// What the move has learned during its current step. It is not stored, so it begins empty after a restart.
#[derive(Default)]
struct MoveStepFindings {
    /// Whether the pending query to the workers was made in this step. An answer from an earlier step is
    /// ignored.
    has_asked: bool,
    /// The earliest time at which the workers may be queried again.
    ask_at: Option<Instant>,
    deadline: Option<Instant>,
    remaining: Option<RemainingCounts>,
    /// Whether Flink has answered the hello (test record) that this step waits for.
    is_welcome: bool,
    /// Whether the check found state that rules the move out even with `--yes`, such as a value that is too
    /// large for Flink.
    is_refused: bool,
    survey: StateExporter,
}

impl MoveDriver {
    /// Restores the move's progress at startup. `stored` is the value of [`PHASE_KEY`], or empty if there is
    /// none.
    pub(super) fn recover(now: Instant, config: Arc<FlinkConfig>, identity: u64, stored: &[u8]) -> Self {
        let told = MovePhase::decode(stored);
        // The fallback for progress that a later version wrote. An application that has moved must not return
        // to the node only because its progress is unreadable.
        let unread = || MoveProgress::at(if told.has_left() { MoveStep::Moved } else { MoveStep::Here });
        let mut steps = Self {
            config,
            identity,
            progress: MoveProgress::from_stored(stored).unwrap_or_else(unread),
            is_dirty: false,
            step: MoveStepFindings::default(),
            told,
            is_asking: false,
            report: None,
            parcels: Vec::new(),
            hellos: HelloTracker::default(),
            trouble: None,
            lagging: None,
            has_missed_move: false,
            partitions: 0,
            events: Vec::new(),
            timeout: None,
        };

        match steps.progress.step {
            MoveStep::Check if !steps.progress.is_outdated => {
                let name = steps.name().to_owned();
                steps.begin(now, steps.progress.may_leave);
                steps.progress.name = name;
            }
            MoveStep::Rest => steps.step.deadline = Some(now + STEP_TIMEOUT),
            _ => {}
        }
        steps
    }

    pub(super) fn has_begun(&self) -> bool {
        self.progress.step != MoveStep::Here
    }

    pub(super) fn has_left(&self) -> bool {
        self.progress.step >= MoveStep::Timers
    }

    pub(super) fn name(&self) -> &str {
        if self.has_begun() && !self.progress.name.is_empty() {
            &self.progress.name
        } else {
            &self.config.name
        }
    }

    pub(super) fn is_held(&self) -> bool {
        self.progress.guard.is_held() || self.progress.is_outdated
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.progress.is_outdated
    }

    /// Whether the application has moved and Flink does not answer, so that messages for its functions would
    /// pile up in Kafka or on the node.
    pub(super) fn is_flink_away(&self, now: Instant) -> bool {
        self.has_left() && self.hellos.is_silent(now)
    }

    pub(super) fn on_order(&mut self, now: Instant, name: &str) {
        match name {
            order::MOVE | order::MOVE_ANYWAY if !self.has_begun() => {
                self.begin(now, name == order::MOVE_ANYWAY)
            }
            order::MOVE_ANYWAY if self.is_held() => {
                self.events
                    .push((AlarmKind::FlinkDecided, "the operator released the held results".to_owned()));
                self.progress.guard.release(now);
                self.progress.is_outdated = false;
                self.is_dirty = true;
                self.hellos.hasten();
            }
            order::CANCEL => self.refuse(AbortReason::Other("the move was cancelled")),
            _ => {}
        }
    }

    /// Whether the operator may discard Flink's held-back results. Not before the move is complete, because
    /// until then the held records include acknowledgements that the move needs.
    pub(super) fn may_discard(&self) -> bool {
        self.progress.step == MoveStep::Moved && self.progress.guard.is_held() && !self.is_outdated()
    }

    pub(super) fn on_discarded(&mut self) {
        self.events.push((AlarmKind::FlinkDecided, "the operator discarded the held results".to_owned()));
        self.progress.guard.on_discarded();
        self.is_dirty = true;
        self.hellos.heard = None;
        self.hellos.hasten();
    }

    fn begin(&mut self, now: Instant, may_leave: bool) {
        let number = xxh3_64_with_seed(&now.as_micros().to_be_bytes(), self.identity ^ self.progress.number);
        self.progress = MoveProgress::default();
        self.progress.number = number;
        self.progress.may_leave = may_leave;
        self.progress.name = self.config.name.clone();
        self.hellos = HelloTracker::default();
        self.trouble = None;
        self.enter(now, MoveStep::Check);
        let config = Arc::clone(&self.config);
        self.progress.findings.clone_from(&config.outline.incompatibilities);
        self.step.is_refused = !config.outline.incompatibilities.is_empty();
        for function_type in &config.outline.functions {
            self.send_states(
                now,
                MovedStates { trial: Some(0), ..survey::parcel(function_type.as_str(), TRIAL_ID) },
            );
        }
    }

    fn enter(&mut self, now: Instant, step: MoveStep) {
        let has_pages = matches!(step, MoveStep::Check | MoveStep::States);
        self.progress.step = step;
        self.progress.cursor = has_pages.then(|| Vec::new().into());
        let deadline = matches!(step, MoveStep::Check | MoveStep::Rest).then(|| now + STEP_TIMEOUT);
        self.step = MoveStepFindings { deadline, ..MoveStepFindings::default() };
        self.is_dirty = true;
        if has_pages {
            self.hellos.hasten();
        }
    }

    /// Aborts the move, unless the application has already moved to Flink.
    fn refuse(&mut self, refusal: AbortReason<'_>) {
        if !self.has_begun() || self.has_left() {
            return;
        }
        if self.progress.step != MoveStep::Check {
            self.progress.findings.clear();
        }
        self.progress.findings.truncate(FINDINGS_MAX);
        self.progress.findings.extend(refusal.text());
        if matches!(refusal, AbortReason::Used) {
            self.progress.findings.push(refusal::BEGIN_ANEW.to_owned());
        } else if self.progress.step == MoveStep::States {
            self.progress
                .findings
                .push(format!("Flink may have a part of the state: {}", refusal::BEGIN_ANEW));
        }
        self.parcels.clear();
        self.progress.is_outdated = false;
        self.enter(Instant::MIN, MoveStep::Here);
    }

    pub(super) fn on_welcome(&mut self, now: Instant, welcome: HelloReply, is_transactional: bool) {
        let HelloReply { hello, owner, fingerprint, now_ms, trouble } = welcome;
        if hello.number != self.progress.number || !self.has_begun() {
            return;
        }
        self.hellos.on_answer(now, hello.sent_ms);
        let on_time = hello.sent_ms.saturating_sub(SKEW_MS_MAX)..=now.as_millis() + SKEW_MS_MAX;
        let refusal = match owner {
            // M3: refuse a job that writes without transactions. Flink does that, with only a warning, if
            // checkpoints are off.
            _ if !is_transactional => Some(AbortReason::Other(refusal::NO_CHECKPOINTS)),
            Some(owner) if owner != hello.number => Some(AbortReason::Used),
            _ if fingerprint != self.config.outline.fingerprint => {
                Some(AbortReason::Other(refusal::OTHER_MODULE))
            }
            _ if !on_time.contains(&now_ms) && self.progress.step == MoveStep::Check => {
                Some(AbortReason::Other(refusal::OTHER_CLOCK))
            }
            _ => None,
        };
        let check = self.progress.guard.judge_hello(&hello, owner);
        self.on_job_check(check);
        let trouble = trouble.map(|text| without_trial_id(&text, TRIAL_ID));
        let reported = if self.is_held() { None } else { refusal };
        self.trouble = reported.and_then(AbortReason::text).or(trouble);
        self.step.is_welcome |= self.progress.step == MoveStep::Check || owner == Some(hello.number);
        if let Some(refusal) = refusal {
            self.refuse(refusal);
        }
    }

    fn on_job_check(&mut self, check: JobStateVerdict) {
        self.is_dirty = true;
        match check {
            JobStateVerdict::Pass => {}
            JobStateVerdict::WentBack => {
                self.hold();
                self.refuse(AbortReason::Other(refusal::JOB_WENT_BACK));
            }
            JobStateVerdict::WrongJob => self.hold(),
            JobStateVerdict::FirstGap => {
                self.events.extend(self.gap().map(|gap| (AlarmKind::KafkaGap, gap.text)))
            }
        }
    }

    /// M8: the problem to show if Flink has skipped records of its input topic, until the operator accepts
    /// that.
    pub(super) fn gap(&self) -> Option<ConnectorProblem> {
        let since_ms = self.progress.guard.gap_ms()?;
        let text = format!(
            "Flink has skipped records of `{}.in`, most likely because Kafka deleted them while Flink was down",
            self.name()
        );
        Some(ConnectorProblem { kind: AlarmKind::KafkaGap.into(), text, since_ms })
    }

    pub(super) fn accept_gap(&mut self) {
        self.is_dirty |= self.progress.guard.accept_gap();
    }

    /// The number that marks (test records after a move) carry instead of the move's number. It keeps Flink's
    /// answers to them apart from its answers to the trial states sent before the move.
    fn number_of_marks(&self) -> u64 {
        !self.progress.number
    }

    pub(super) fn on_receipt(&mut self, now: Instant, receipt: TransferReceipt) {
        let TransferReceipt { number, trial, refusal, first_mark } = receipt;
        if let Some(trial) = trial
            && number == self.number_of_marks()
        {
            let check = self.progress.guard.judge_mark(now, trial, first_mark);
            return self.on_job_check(check);
        }
        let is_own = number == self.progress.number && self.progress.awaited > 0;
        if trial.is_some() && !(is_own && self.progress.step == MoveStep::Check) {
            return;
        }
        if !is_own {
            return self.on_foreign();
        }
        self.progress.awaited -= 1;
        self.is_dirty = true;
        match (trial, refusal) {
            (_, None) => {}
            (None, Some(refusal)) => self.refuse(AbortReason::Other(&refusal)),
            (Some(kind), Some(refusal)) => {
                self.progress.left.push(kind);
                self.add_finding(refusal);
            }
        }
    }

    /// Adds a line `what: why` about a state that Flink refused. States that were refused for the same reason
    /// share one line.
    fn add_finding(&mut self, text: String) {
        let (what, why) = trial_and_rest(&text);
        let findings = &mut self.progress.findings;
        match findings.iter_mut().find(|it| it.ends_with(why) && it.len() < FINDING_BYTES) {
            Some(finding) => finding.insert_str(finding.len() - why.len(), &format!(", {what}")),
            None => findings.push(text),
        }
    }

    /// M6: handles a record from Flink that this move did not ask for, which shows that another move used the
    /// job. Aborts the move, or holds the results if the application has already moved.
    pub(super) fn on_foreign(&mut self) {
        self.hold();
        self.refuse(AbortReason::Used);
    }

    fn hold(&mut self) {
        if self.has_left() {
            self.progress.guard.hold();
            self.is_dirty = true;
        }
    }

    /// Converts a timer that a worker has handed over into a record for Flink, and counts it as sent. `None`
    /// if `bytes` is too short.
    pub(super) fn timer(&mut self, bytes: &[u8]) -> Option<Parcel> {
        let (due_ms, delayed) = bytes.split_first_chunk()?;
        self.progress.timers += 1;
        self.progress.awaited += 1;
        self.is_dirty = true;
        Some(Parcel::Timer(self.progress.number, u64::from_be_bytes(*due_ms), delayed.to_vec().into()))
    }

    pub(super) fn note_heard(&mut self, now: Instant) {
        self.hellos.heard = Some(now);
    }

    pub(super) fn note_traffic(&mut self) {
        self.hellos.on_message();
        self.progress.guard.on_message();
    }

    /// Advances the move to Flink as far as is possible now. `has_room` says whether the outbox may grow.
    pub(super) fn advance(&mut self, now: Instant, has_room: bool, worker: &mut dyn WorkerApi) {
        if let Some(report) = self.report.take() {
            self.is_asking = false;
            if self.step.has_asked {
                self.on_report(now, report);
            }
        }
        self.end_step(now);

        self.hellos.has_traffic |= self.progress.awaited > 0;
        self.hellos.forget_round_trip(now);
        let may_send_hello = self.has_begun() && has_room && !self.is_outdated();
        if may_send_hello && self.hellos.due() <= now {
            self.send_hello(now);
        }
        if self.marks_due(has_room).is_some_and(|due| due <= now) {
            self.send_marks(now);
        }

        if self.progress.guard.take_new_hold(now) {
            self.is_dirty = true;
            worker.event(AlarmKind::FlinkRestarted, self.status().restart_words().0);
        }
        for (kind, text) in self.events.drain(..) {
            worker.event(kind, &text);
        }

        self.step.ask_at.take_if(|at| *at <= now);
        if !self.is_asking
            && self.step.ask_at.is_none()
            && let Some(query) = self.next_query(has_room)
        {
            self.told = self.phase();
            self.is_asking = true;
            self.step.has_asked = true;
            worker.gateway().ask(query);
        }

        let hello_due = may_send_hello.then(|| self.hellos.due());
        let times = [self.step.ask_at, self.step.deadline, hello_due, self.marks_due(has_room)];
        self.timeout = times.into_iter().flatten().min();
    }

    fn send_hello(&mut self, now: Instant) {
        let MoveProgress { step, number, guard, .. } = &mut self.progress;
        let claims = *step == MoveStep::States || guard.wants_claim();
        let hello = Hello { number: *number, sent_ms: guard.stamp_hello(now), claims };
        self.parcels.push(("hello".to_owned(), Parcel::Hello(hello)));
        self.hellos.on_sent(now);
        self.is_dirty = true;
    }

    fn marks_due(&self, has_room: bool) -> Option<Instant> {
        let may_send = self.phase() == MovePhase::Away && self.partitions > 0;
        if may_send { self.progress.guard.marks_due(has_room) } else { None }
    }

    fn send_marks(&mut self, now: Instant) {
        let number = self.number_of_marks();
        for (key, trial) in self.progress.guard.send_marks(now, self.partitions) {
            let mark = MovedStates { number, trial: Some(trial), ..survey::parcel(DOOR.as_str(), &key) };
            self.parcels.push((key, Parcel::States(mark)));
        }
        self.is_dirty = true;
    }

    fn next_query(&self, has_room: bool) -> Option<MoveQuery> {
        let remaining = Some(MoveQuery::Remaining(self.phase()));
        let cursor = self.progress.cursor.as_ref();
        match self.progress.step {
            _ if self.told != self.phase() => remaining,
            MoveStep::Check if self.step.remaining.is_none() => remaining,
            MoveStep::Check | MoveStep::States => {
                let may_read = self.progress.step == MoveStep::Check || self.step.is_welcome && has_room;
                if may_read { cursor.map(|after| MoveQuery::States(after.to_vec())) } else { None }
            }
            MoveStep::Rest | MoveStep::Timers => remaining,
            MoveStep::Here | MoveStep::Moved => None,
        }
    }

    fn on_report(&mut self, now: Instant, report: MoveReport) {
        let pause = if matches!(report, MoveReport::States(..)) { PAGE_PAUSE } else { COUNT_PAUSE };
        self.step.ask_at = Some(now + pause);
        match report {
            MoveReport::Obstacle(text) => self.refuse(AbortReason::Other(&text)),
            MoveReport::Remaining(remaining) => self.on_remaining(now, remaining),
            MoveReport::States(page, next) => {
                self.progress.cursor = next.map(Into::into);
                self.on_page(now, page);
            }
        }
    }

    fn on_remaining(&mut self, now: Instant, remaining: RemainingCounts) {
        let before = self.step.remaining.replace(remaining);
        // Workers count their messages at different times. Only two equal counts in a row prove that no
        // message was in transit between workers.
        let is_at_rest =
            before == Some(remaining) && remaining.waiting == 0 && remaining.sent == remaining.received;
        match self.progress.step {
            MoveStep::Rest if is_at_rest => self.enter(now, MoveStep::States),
            MoveStep::Timers if remaining.undelivered == 0 && self.progress.awaited == 0 => {
                self.enter(now, MoveStep::Moved)
            }
            _ => {}
        }
    }

    fn on_page(&mut self, now: Instant, page: StatePage) {
        let parcels = if self.progress.step == MoveStep::Check {
            let before = self.progress.findings.len();
            let trials = self.step.survey.try_out(page, &mut self.progress.findings);
            self.step.is_refused |= self.progress.findings.len() > before;
            trials
        } else {
            self.is_dirty = true;
            survey::pack(page, &self.progress.left)
        };
        for states in parcels {
            self.send_states(now, states);
        }
    }

    fn send_states(&mut self, now: Instant, states: MovedStates) {
        self.progress.states += if states.trial.is_none() { states.entries.len() as u64 } else { 0 };
        self.progress.awaited += 1;
        let states = MovedStates { number: self.progress.number, now_ms: now.as_millis(), ..states };
        self.parcels.push((states.id.clone(), Parcel::States(states)));
    }

    /// Goes on to the move's next step once all state has been read and Flink has acknowledged it. Aborts the
    /// move if the step has failed or timed out.
    fn end_step(&mut self, now: Instant) {
        let MoveProgress { step, cursor, awaited, may_leave, left, .. } = &self.progress;
        let is_complete = cursor.is_none() && *awaited == 0 && self.step.is_welcome;
        let is_late = self.step.deadline.is_some_and(|deadline| now >= deadline);
        let lagging = self.lagging.as_ref().and_then(|boards| boards.first());
        match step {
            MoveStep::Check | MoveStep::Rest | MoveStep::States if self.is_outdated() => {
                self.refuse(AbortReason::Other(refusal::WENT_BACK))
            }
            MoveStep::Check if let Some(why) = lagging => self.refuse(AbortReason::Other(&format!(
                "{why}, but every board must be able to continue the move"
            ))),
            MoveStep::Check if self.step.is_refused && cursor.is_none() => self.refuse(AbortReason::Findings),
            MoveStep::Check if is_complete && !left.is_empty() && !may_leave => {
                self.refuse(AbortReason::Other(refusal::LEAVE_THEM))
            }
            MoveStep::Check if is_complete && self.lagging.is_some() => self.enter(now, MoveStep::Rest),
            MoveStep::Check if is_late => self.refuse(AbortReason::Other(refusal::NO_ANSWER)),
            MoveStep::Rest if is_late => self.refuse(AbortReason::Other(refusal::NO_REST)),
            MoveStep::States if is_complete => self.enter(now, MoveStep::Timers),
            _ => {}
        }
    }

    fn phase(&self) -> MovePhase {
        self.progress.phase()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.timeout
    }

    pub(super) fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    pub(super) fn cut(&mut self, frame: &mut FrameBuilder) {
        if std::mem::take(&mut self.is_dirty) {
            self.progress.findings.truncate(FINDINGS_MAX + 2);
            frame.put(&PHASE_KEY, |out| self.progress.store(out));
            match self.phase() {
                MovePhase::Here => frame.delete(&FENCE_KEY),
                _ => frame.put(&FENCE_KEY, |out| out.push(0)),
            }
        }
    }

    pub(super) fn status(&self) -> FlinkStatus {
        let MoveProgress { step, awaited, states, timers, findings, guard, .. } = &self.progress;
        FlinkStatus {
            step: match step {
                MoveStep::Here => FlinkStep::Here,
                MoveStep::Check => FlinkStep::Check,
                MoveStep::Rest => FlinkStep::Rest,
                MoveStep::States => FlinkStep::States,
                MoveStep::Timers => FlinkStep::Timers,
                MoveStep::Moved => FlinkStep::Moved,
            },
            messages: self.step.remaining.map_or(0, |remaining| remaining.waiting),
            states: *states,
            timers: *timers,
            awaited: *awaited,
            findings: findings.clone(),
            round_trip_ms: self.hellos.round_trip_ms,
            silent_since_ms: if self.has_begun() {
                self.hellos.silent_since.map(|at| at.as_millis())
            } else {
                None
            },
            trouble: if self.has_begun() { self.trouble.clone() } else { None },
            is_renamed: self.name() != self.config.name,
            has_restarted: guard.is_held(),
            held_since_ms: guard.held_ms(),
            has_lost_state: guard.is_held() && guard.has_lost_state(),
            lacks_discarded: guard.lacks_discarded(),
            awaits_start: guard.is_returning() && self.hellos.heard.is_none() && !self.is_held(),
            is_outdated: self.is_outdated(),
            has_missed_move: self.has_missed_move && !self.has_left(),
            lagging_boards: if self.has_begun() {
                Vec::new()
            } else {
                self.lagging.clone().unwrap_or_default()
            },
            unanswered: self.hellos.unanswered,
            heard_ms: self.hellos.heard.map(|at| at.as_millis()),
            name: self.name().to_owned(),
        }
    }
}

/// The move is aborted if its step `Check` (testing Flink) or `Rest` (draining the node's messages) takes
/// longer. A Flink that has just been started answers within this time.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);
/// The pauses between two queries to the workers, for a page of state and for a count of their messages. The
/// workers do their other work in them.
const PAGE_PAUSE: Duration = Duration::from_millis(1);
const COUNT_PAUSE: Duration = Duration::from_millis(20);
/// How far the clock of `serve` may be from the node's. A timer that moves fires early or late by as much.
const SKEW_MS_MAX: u64 = 2_000;
/// The id used to test whether a function exists on Flink, without sending a state. It is removed from error
/// texts for the operator.
const TRIAL_ID: &str = "fogfun-trial";
/// The most problems found by a move's check that are stored and shown to the operator.
const FINDINGS_MAX: usize = 20;
/// Once a line about refused states has this many bytes, no further state names are appended to it.
const FINDING_BYTES: usize = 500;

#[cfg(test)]
mod tests {
    use fogfun_kafka::config::ClusterConfig;

    use super::*;
    use crate::ApplicationSummary;

    #[test]
    fn a_move_keeps_its_name() {
        let config = Arc::new(FlinkConfig {
            name: "new".to_owned(),
            cluster: ClusterConfig::plain("k", 1),
            functions: "http://f:1".to_owned(),
            outline: ApplicationSummary::default(),
        });
        for (step, name) in [(MoveStep::Here, "new"), (MoveStep::Check, "old"), (MoveStep::Moved, "old")] {
            let mut progress = MoveProgress::at(step);
            progress.name = "old".to_owned();
            let mut stored = Vec::new();
            progress.store(&mut stored);
            let status = MoveDriver::recover(Instant::MIN, Arc::clone(&config), 1, &stored).status();
            assert_eq!((&*status.name, status.is_renamed), (name, name == "old"));
        }
    }
}
