//! Queues each sender's committed records in a *lane*, and decides which lane sends the next request.
//!
//! ```text
//!              ┌───────────────── progress, or no connection ─────────────────┐
//! first record ┴▶ ready ── a connection is free, and the pace allows ───▶ in flight ─ last record ─▶ removed
//!                   ▲                                                        │
//!                   └────────── its wait is over ────── resting ◀─ failure ──┘
//! ```
//! Invariants:
//! - A lane has at least one record. It is either ready, in flight, resting or parked.
//! - Points that overwrite each other are in one lane, and keep their order there.
//!
//! Lanes that retry a failed request wait in a separate queue. The two queues take turns, and retries leave
//! one connection free. So the wait of a healthy sender does not grow with the number of stuck senders.
//!
//! An error of an asked function slows only the retries, so that a healthy id does not wait for a pause after
//! each id that raises. That is no busy loop, because each question has only one first attempt.
//!
//! A 403 or 404 may concern the whole egress or one id. It is blamed on the id only if the server accepts a
//! request of another sender in the meantime, and afterwards refuses this sender again.
//!
//! Some servers answer 400 to a wrong token. That would turn a whole backlog into dead letters, of which the
//! node keeps only so many. So after many refusals in a row the egress holds the records, until the server
//! accepts one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::backoff::Backoff;
use fogfun_core::connector::queue::shrink;

use super::outcome::{FailureCause, RequestFailure, RequestOutcome};
use super::pace::RequestPacer;
use super::places::{InFlightLimit, InFlightPermit, PermitRenewer};
use super::record::{NumberedRecord, QueuedRecord, SenderKey};

#[derive(Debug)]
pub(super) struct SenderLanes {
    lanes: BTreeMap<SenderKey, SenderLane>,
    /// The ready lanes whose last request did not fail. `ready_again` has the lanes that wait to retry.
    ready: VecDeque<SenderKey>,
    ready_again: VecDeque<SenderKey>,
    /// Whether the most recently started request was a retry. Retries and first attempts take turns.
    was_repeat: bool,
    resting: BTreeSet<(Instant, SenderKey)>,
    /// The senders that are due to send, but must wait until the wall clock is trusted.
    parked: Vec<SendTurn>,
    in_flight: BTreeMap<u64, RequestAttempt>,
    places: InFlightLimit,
    renewals: PermitRenewer,
    /// The requests in flight whose records were removed. They are listed until the host is told to abort
    /// them.
    abandoned: Vec<u64>,
    pace: RequestPacer,
    /// Spaces the retries while an asked function raises errors.
    retry_pace: RequestPacer,
    /// The number of requests that have started, and the number that the server has accepted.
    started: u64,
    taken: u64,
    /// The number of records that the server has refused since it last accepted one.
    refused: usize,
    /// The number of senders whose first record is failing, which are the lanes with a `streak`.
    failing: usize,
    /// Why the last attempt could not connect to the server.
    unreachable: Option<String>,
    /// How many InfluxDB points from failed batches wait for each [row](QueuedRecord::row), which is a series
    /// and a time.
    suspected: BTreeMap<u64, u64>,
}

#[derive(Debug, Default)]
struct SenderLane {
    records: VecDeque<NumberedRecord>,
    streak: Option<Box<FailureStreak>>,
    has_succeeded: bool,
    /// Set at a 403 or 404. Once the server's count of accepted requests exceeds this number, the egress's
    /// settings are known to be right, so the failure concerns only this sender.
    missing_at: Option<u64>,
}

impl SenderLane {
    fn last_failure(&self) -> Option<&String> {
        self.streak.as_ref().map(|streak| &streak.last.text)
    }

    fn has_raised(&self) -> bool {
        self.streak.as_ref().is_some_and(|streak| streak.last.cause == FailureCause::Raised)
    }

    fn extract(&mut self, chosen: &mut dyn FnMut(&NumberedRecord) -> bool) -> Vec<NumberedRecord> {
        let mut records = Vec::from(std::mem::take(&mut self.records));
        let extracted = records.extract_if(.., |record| chosen(record)).collect();
        self.records = records.into();
        extracted
    }
}

/// Records that were removed from a sender's queue before the server accepted or refused them.
pub(super) struct RemovedRecords {
    pub(super) sender: SenderKey,
    pub(super) records: Vec<NumberedRecord>,
    /// The last failure that prevented the delivery of `records`.
    pub(super) failure: Option<String>,
    /// Whether the last attempt of their sender ended with an error of the asked function.
    pub(super) has_raised: bool,
}

/// The consecutive failed attempts to send the first record in a sender's queue.
#[derive(Debug)]
pub(super) struct FailureStreak {
    /// When the first of the failed requests began.
    pub(super) since: Instant,
    pub(super) last: RequestFailure,
    failures: u32,
    conflicts: u32,
    /// Whether the server may still be processing one of the failed attempts.
    is_in_doubt: bool,
    /// Whether the retry delay was already shortened once, to fit a last attempt before the question's
    /// timeout.
    has_hurried: bool,
}

/// A sender's turn to send a request. Its lane has left the ready queue, so the caller must start, skip or
/// park it.
#[derive(Debug)]
pub(super) struct SendTurn {
    pub(super) sender: SenderKey,
    is_repeat: bool,
}

#[derive(Debug)]
struct RequestAttempt {
    sender: SenderKey,
    place: InFlightPermit,
    is_repeat: bool,
    /// Set if the record is a question.
    deadline: Option<QuestionDeadline>,
    /// The egress's pause and the number of accepted requests when this attempt started.
    pause: Duration,
    taken: u64,
    /// The pause between retries when this attempt started, if it is a retry.
    retry_pause: Option<Duration>,
}

/// The time limit of a question.
#[derive(Clone, Copy, Debug)]
pub(super) struct QuestionDeadline {
    /// The time at which the question times out.
    pub(super) at: Instant,
    /// How long the server has lately needed for an answer.
    pub(super) answer_time: Duration,
}

impl QuestionDeadline {
    /// The longest retry delay that still leaves time for an answer before the deadline. `took` is the
    /// duration of the failed attempt.
    fn wait_max(self, now: Instant, took: Duration) -> Duration {
        let left = self.at.saturating_duration_since(now);
        let needed = (self.answer_time.max(took) * 2).max(left / 4);
        left.checked_sub(needed).unwrap_or_default().max(RETRY_BACKOFF.first)
    }
}

/// What happens to the first records in a sender's queue (its lane) once their request has finished.
#[derive(Debug, PartialEq)]
pub(super) enum RecordDisposition {
    /// The server accepted this many records.
    Taken(usize),
    /// This many records become dead letters, with the failure as their reason.
    Dead(usize, RequestFailure),
    /// The lane sends another request immediately.
    Again,
    /// The lane tries again later.
    Wait(RequestFailure),
    /// The batch is retried later, and its first InfluxDB point moves to the end of the queue.
    Defer(RequestFailure),
    /// This many InfluxDB points move to the queue that is searched for bad points. The others continue at
    /// once.
    Suspect(usize),
}

impl RecordDisposition {
    /// Keeps a refused record waiting instead of making it a dead letter. After [`REFUSALS_MAX`] refusals in
    /// a row, the egress's settings are probably at fault.
    pub(super) fn after_refusals(refusal: RequestFailure) -> Self {
        let text = format!("{}. It has refused the last {REFUSALS_MAX} results too", refusal.text);
        Self::Wait(RequestFailure { cause: FailureCause::Denied, text, ..refusal })
    }
}

/// Facts about the whole egress that are needed to judge the failure of a single record.
pub(super) struct EgressFacts {
    /// Whether the URL or a header depends on the record, so that a 403 or 404 may concern only one sender.
    pub(super) varies_by_record: bool,
    /// Records below this number were stored before the node started, so the server may have received them
    /// already.
    pub(super) recovered: u64,
}

impl SenderLanes {
    pub(super) fn new(pace: RequestPacer, places: InFlightLimit) -> Self {
        Self {
            lanes: BTreeMap::new(),
            ready: VecDeque::new(),
            ready_again: VecDeque::new(),
            was_repeat: false,
            resting: BTreeSet::new(),
            parked: Vec::new(),
            in_flight: BTreeMap::new(),
            places,
            renewals: PermitRenewer::default(),
            abandoned: Vec::new(),
            pace,
            retry_pace: RequestPacer::new(Duration::MIN, true),
            started: 0,
            taken: 0,
            refused: 0,
            failing: 0,
            unreachable: None,
            suspected: BTreeMap::new(),
        }
    }

    pub(super) fn push(&mut self, number: u64, record: Box<QueuedRecord>) {
        let mut sender = record.sender();
        if sender == SenderKey::Points
            && let Some(count) = self.suspected.get_mut(&record.row)
        {
            *count += 1;
            sender = SenderKey::Suspects;
        }
        let lane = self.lanes.entry(sender).or_insert_with_key(|sender| {
            self.ready.push_back(sender.clone());
            SenderLane::default()
        });
        lane.records.push_back((number, record));
    }

    /// Returns the sender that sends next, if a request may start now.
    pub(super) fn next_turn(&mut self, now: Instant) -> Option<SendTurn> {
        while self.resting.first().is_some_and(|(until, _)| *until <= now) {
            self.ready_again.extend(self.resting.pop_first().map(|(_, sender)| sender));
        }
        if self.next_turn_at().is_none_or(|at| now < at) {
            return None;
        }
        let may_repeat = self.next_repeat_at().is_some_and(|at| at <= now);
        let is_repeat = may_repeat && (!self.was_repeat || self.ready.is_empty());
        let queue = if is_repeat { &mut self.ready_again } else { &mut self.ready };
        let sender = queue.pop_front()?;
        shrink(queue);
        Some(SendTurn { sender, is_repeat })
    }

    /// Starts a request, and returns its number. `deadline` is that of a question.
    pub(super) fn start(&mut self, now: Instant, turn: SendTurn, deadline: Option<QuestionDeadline>) -> u64 {
        let SendTurn { sender, is_repeat } = turn;
        self.was_repeat = is_repeat;
        self.started += 1;
        let pause = self.pace.on_start(now);
        let retry_pause = if is_repeat { Some(self.retry_pace.on_start(now)) } else { None };
        let attempt = RequestAttempt {
            sender,
            place: InFlightPermit::new(now),
            is_repeat,
            deadline,
            pause,
            taken: self.taken,
            retry_pause,
        };
        self.in_flight.insert(self.started, attempt);
        self.started
    }

    /// Removes the first record of a lane without sending it.
    pub(super) fn skip(&mut self, SendTurn { sender, .. }: SendTurn) -> RemovedRecords {
        let Some(lane) = self.lanes.get_mut(&sender) else { unreachable!("a turn has a lane") };
        let failure = self.unreachable.as_ref().or(lane.last_failure()).cloned();
        let has_raised = lane.has_raised();
        let records: Vec<_> = lane.records.drain(..1).collect();
        self.go_on(sender.clone(), &records);
        if self.lanes.is_empty() {
            self.unreachable = None;
        }
        RemovedRecords { sender, records, failure, has_raised }
    }

    pub(super) fn park(&mut self, turn: SendTurn) {
        self.parked.push(turn);
    }

    pub(super) fn unpark(&mut self) {
        for turn in std::mem::take(&mut self.parked) {
            self.requeue(turn.sender, turn.is_repeat);
        }
    }

    /// When [`next_turn`](Self::next_turn) has something to do, unless an answer comes first.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let rested = self.resting.first().map(|(until, _)| *until);
        rested.into_iter().chain(self.next_turn_at()).min()
    }

    /// When a lane that is ready may start its request, unless another request must end first.
    fn next_turn_at(&self) -> Option<Instant> {
        let ready_at = if self.ready.is_empty() { self.next_repeat_at()? } else { Instant::MIN };
        let free_at = self.places.free_at(self.in_flight.values().map(|attempt| attempt.place), 0)?;
        Some(ready_at.max(free_at).max(self.pace.next_start()))
    }

    fn next_repeat_at(&self) -> Option<Instant> {
        if self.ready_again.is_empty() {
            return None;
        }
        let repeats = self.in_flight.values().filter(|attempt| attempt.is_repeat);
        let free_at = self.places.free_at(repeats.map(|attempt| attempt.place), 1)?;
        Some(free_at.max(self.retry_pace.next_start()))
    }

    /// Puts a lane back at the end of the ready queue that it came from.
    fn requeue(&mut self, sender: SenderKey, is_repeat: bool) {
        let queue = if is_repeat { &mut self.ready_again } else { &mut self.ready };
        queue.push_back(sender);
    }

    pub(super) fn sender_of(&self, request: u64) -> Option<&SenderKey> {
        self.in_flight.get(&request).map(|attempt| &attempt.sender)
    }

    /// Decides from the outcome of a single-record request whether the record is delivered, retried or a dead
    /// letter.
    pub(super) fn judge(
        &self,
        request: u64,
        outcome: RequestOutcome,
        facts: &EgressFacts,
    ) -> RecordDisposition {
        let RequestOutcome::Failed(failure) = outcome else { return RecordDisposition::Taken(1) };
        let attempt = &self.in_flight[&request];
        let lane = &self.lanes[&attempt.sender];
        let streak = lane.streak.as_deref();
        let is_question = lane.records[0].1.is_question();
        let is_final = match failure.cause {
            cause if is_question && cause.ends_question() => true,
            FailureCause::Refused if self.refused >= REFUSALS_MAX => {
                return RecordDisposition::after_refusals(failure);
            }
            FailureCause::Refused | FailureCause::Listed | FailureCause::Unfit => true,
            cause if cause.may_be_of_url() => {
                facts.varies_by_record && lane.missing_at.is_some_and(|taken| taken < attempt.taken)
            }
            FailureCause::Conflict => {
                let is_in_doubt =
                    lane.records[0].0 < facts.recovered || streak.is_some_and(|it| it.is_in_doubt);
                !is_in_doubt || streak.is_some_and(|it| it.conflicts >= CONFLICTS_MAX)
            }
            _ => false,
        };
        if is_final { RecordDisposition::Dead(1, failure) } else { RecordDisposition::Wait(failure) }
    }

    /// Notes that the server has responded to a request, with any status.
    pub(super) fn on_response(&mut self, now: Instant, request: u64) {
        let Some(answered) = self.in_flight.get(&request).map(|attempt| attempt.place) else { return };
        self.renewals.on_answer(now, answered, self.in_flight.values_mut().map(|attempt| &mut attempt.place));
    }

    /// When the oldest request in flight began.
    pub(super) fn oldest_start(&self) -> Option<Instant> {
        self.in_flight.values().next().map(|attempt| attempt.place.began)
    }

    /// Ends a request. Returns the records that it has finished.
    pub(super) fn end(
        &mut self,
        now: Instant,
        request: u64,
        disposition: &RecordDisposition,
    ) -> Vec<NumberedRecord> {
        let Some(attempt) = self.in_flight.remove(&request) else {
            unreachable!("the caller has its sender")
        };
        let Some(lane) = self.lanes.get_mut(&attempt.sender) else { unreachable!("a request has a lane") };

        let count = match disposition {
            RecordDisposition::Wait(failure) => {
                self.on_failure(now, attempt, failure);
                return Vec::new();
            }
            RecordDisposition::Defer(failure) => {
                let row = lane.records[0].1.row;
                let deferred = lane.extract(&mut |(_, record)| record.row == row);
                lane.records.extend(deferred);
                self.on_failure(now, attempt, failure);
                return Vec::new();
            }
            RecordDisposition::Suspect(count) => {
                self.suspect(*count);
                return Vec::new();
            }
            RecordDisposition::Again => {
                self.requeue(attempt.sender, attempt.is_repeat);
                return Vec::new();
            }
            RecordDisposition::Taken(count) => {
                self.taken += 1;
                self.refused = 0;
                lane.has_succeeded = true;
                lane.missing_at = None;
                *count
            }
            RecordDisposition::Dead(count, failure) => {
                self.refused += usize::from(failure.cause == FailureCause::Refused);
                *count
            }
        };

        let finished: Vec<_> = lane.records.drain(..count).collect();
        self.pace.on_progress(now);
        self.retry_pace.on_progress(now);
        self.unreachable = None;
        self.go_on(attempt.sender, &finished);
        finished
    }

    /// Moves the first `count` InfluxDB points to the queue that is searched for bad points. Later points
    /// with the same series and time move too, so that they stay in order.
    fn suspect(&mut self, count: usize) {
        let Some(lane) = self.lanes.remove(&SenderKey::Points) else { unreachable!("a request has a lane") };
        self.failing -= usize::from(lane.streak.is_some());
        self.unreachable = None;
        for (_, point) in lane.records.range(..count) {
            self.suspected.insert(point.row, 0);
        }
        for (number, point) in lane.records {
            self.push(number, point);
        }
    }

    /// Removes the `chosen` records. If a queue loses its first record or any InfluxDB point, its retry delay
    /// is reset and its request in flight is aborted.
    pub(super) fn remove(
        &mut self,
        now: Instant,
        chosen: &mut dyn FnMut(&SenderKey, &NumberedRecord) -> bool,
    ) -> Vec<RemovedRecords> {
        let mut all = Vec::new();
        let mut restarted = BTreeSet::new();
        for (sender, lane) in &mut self.lanes {
            let first = lane.records[0].0;
            let records = lane.extract(&mut |record| chosen(sender, record));
            let Some((first_removed, _)) = records.first() else { continue };
            if *first_removed == first || !matches!(sender, SenderKey::Caller(_)) {
                restarted.insert(sender.clone());
            }
            let failure = self.pace.asked_pause(now).or(self.unreachable.as_ref()).or(lane.last_failure());
            let has_raised = lane.has_raised();
            all.push(RemovedRecords {
                sender: sender.clone(),
                records,
                failure: failure.cloned(),
                has_raised,
            });
        }
        self.ready.retain(|sender| !restarted.contains(sender));
        self.ready_again.retain(|sender| !restarted.contains(sender));
        self.resting.retain(|(_, sender)| !restarted.contains(sender));
        self.parked.retain(|turn| !restarted.contains(&turn.sender));
        let abandoned = self.in_flight.extract_if(.., |_, attempt| restarted.contains(&attempt.sender));
        self.abandoned.extend(abandoned.map(|(request, _)| request));
        for removed in all.iter().filter(|removed| restarted.contains(&removed.sender)) {
            self.go_on(removed.sender.clone(), &removed.records);
        }
        // Without records there is no further attempt that could clear the "unreachable" alarm.
        if self.lanes.is_empty() {
            self.unreachable = None;
        }
        all
    }

    /// Makes a lane ready again after the `removed` records have left it, or deletes the lane if it is empty.
    /// The lane must not be ready, in flight or resting.
    fn go_on(&mut self, sender: SenderKey, removed: &[NumberedRecord]) {
        let Some(lane) = self.lanes.get_mut(&sender) else { unreachable!("the sender has a lane") };
        self.failing -= usize::from(lane.streak.take().is_some());
        for (_, record) in removed {
            if let Some(count @ 2..) = self.suspected.remove(&record.row) {
                self.suspected.insert(record.row, count - 1);
            }
        }
        shrink(&mut lane.records);
        if lane.records.is_empty() {
            self.lanes.remove(&sender);
        } else {
            self.ready.push_back(sender);
        }
    }

    fn on_failure(&mut self, now: Instant, attempt: RequestAttempt, failure: &RequestFailure) {
        self.slow_down(now, &attempt, failure);
        if failure.cause == FailureCause::Unreachable {
            self.unreachable = Some(failure.text.clone());
            return self.requeue(attempt.sender, attempt.is_repeat);
        }

        self.unreachable = None;
        let Some(lane) = self.lanes.get_mut(&attempt.sender) else { unreachable!("a request has a lane") };
        if failure.cause.may_be_of_url() {
            // If this sender succeeded before, the server's configuration has probably changed. Requests that
            // are still in flight may predate that change, so their success proves nothing.
            let after_change = self.taken + self.in_flight.len() as u64;
            lane.missing_at.get_or_insert(if lane.has_succeeded { after_change } else { attempt.taken });
        }

        let streak = lane.streak.get_or_insert_with(|| {
            self.failing += 1;
            Box::new(FailureStreak {
                since: attempt.place.began,
                last: failure.clone(),
                failures: 0,
                conflicts: 0,
                is_in_doubt: false,
                has_hurried: false,
            })
        });
        streak.last = failure.clone();
        streak.failures = streak.failures.saturating_add(1);
        streak.conflicts =
            streak.conflicts.saturating_add(u32::from(failure.cause == FailureCause::Conflict));
        streak.is_in_doubt |= matches!(failure.cause, FailureCause::Unanswered | FailureCause::Failing);

        let mut rest = RETRY_BACKOFF.nth(streak.failures);
        if let Some(deadline) = attempt.deadline
            && let wait_max = deadline.wait_max(now, now - attempt.place.began)
            && wait_max < rest
            && !streak.has_hurried
        {
            rest = wait_max;
            streak.has_hurried = true;
        }
        self.resting.insert((now + rest, attempt.sender));
    }

    fn slow_down(&mut self, now: Instant, attempt: &RequestAttempt, failure: &RequestFailure) {
        if failure.cause != FailureCause::Raised {
            return self.pace.on_failure(now, attempt.pause, failure);
        }

        // The function has run, so its program works.
        self.pace.on_progress(now);
        if let Some(pause) = attempt.retry_pause {
            self.retry_pace.on_failure(now, pause, failure);
        }
    }

    /// Whether records are delayed by a retry, a search for bad points or rate limiting, and not only by the
    /// server's response time.
    pub(super) fn is_held_up(&self) -> bool {
        let is_slowed = self.pace.is_slowed() && !self.lanes.is_empty();
        self.unreachable.is_some() || self.failing > 0 || self.has_suspects() || is_slowed
    }

    pub(super) fn has_suspects(&self) -> bool {
        !self.suspected.is_empty()
    }

    pub(super) fn next_start(&self) -> Instant {
        self.pace.next_start()
    }

    pub(super) fn records_of(&self, sender: &SenderKey) -> &VecDeque<NumberedRecord> {
        &self.lanes[sender].records
    }

    pub(super) fn all_records(&self) -> impl ExactSizeIterator<Item = &VecDeque<NumberedRecord>> {
        self.lanes.values().map(|lane| &lane.records)
    }

    pub(super) fn unreachable(&self) -> Option<&String> {
        self.unreachable.as_ref()
    }

    pub(super) fn failure_streaks(&self) -> impl Iterator<Item = (&SenderKey, &FailureStreak)> {
        self.lanes.iter().filter_map(|(sender, lane)| Some((sender, lane.streak.as_deref()?)))
    }

    pub(super) fn in_flight(&self) -> impl ExactSizeIterator<Item = &SenderKey> {
        self.in_flight.values().map(|attempt| &attempt.sender)
    }

    pub(super) fn take_abandoned(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.abandoned)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.lanes.len() * LANE_BYTES
            + self.failing * FAILURE_STREAK_BYTES
            + self.suspected.len() * SUSPECT_BYTES
    }
}

/// The delay before a sender retries a failed request.
pub(super) const RETRY_BACKOFF: Backoff = Backoff::millis(250, 30_000);
/// How many times a 409 is retried, on the assumption that an earlier attempt is still running. The retries
/// last about a minute.
const CONFLICTS_MAX: u32 = 8;
/// How many records a server may refuse in a row before further refused ones wait instead of becoming dead
/// letters. Chosen: half of the dead letters that a node keeps per function type.
pub(super) const REFUSALS_MAX: usize = 500;
/// Approximate bytes of a lane, with its entries in the map and in a queue.
const LANE_BYTES: usize = 2 * size_of::<(SenderKey, SenderLane)>() + size_of::<SenderKey>();
/// Approximate bytes of a [`FailureStreak`], with its excerpt of the server's response.
const FAILURE_STREAK_BYTES: usize = 512;
/// Approximate bytes of bookkeeping for one InfluxDB point that is suspected of failing a batch.
const SUSPECT_BYTES: usize = 64;
