//! The HTTP egress as a [`Connector`]: it stores the unsent records, and coordinates the other parts.
//!
//! Senders finish their records in any order, and a [`DurableQueue`] removes entries only from its front. So
//! the durable queue holds a record only until its commit, and then hands it to its sender's queue. A record
//! that keeps failing therefore pins nothing of the other senders in memory.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::sentences::{DROPPED_BY_OPERATOR, GIVEN_UP_BY_OPERATOR};
use fogfun_core::admin::wording::count;
use fogfun_core::admin::{
    AlarmKind, ConnectionStatus, ConnectorProblem, ConnectorStatus, Counter, DeadLetterKind,
};
use fogfun_core::backoff::ticks;
use fogfun_core::connector::durable_queue::DurableQueue;
use fogfun_core::connector::io::{ConnectorInput, ConnectorNotice, DriverMessage};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorStart, DeadLetterReason, MemoryUse, OutgoingValue, SendError,
    SenderOutboxUsage, WorkerApi,
};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Direction, HTTP_OUTBOX, Key};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;
use fogfun_core::value::question::QUESTION_TYPENAME;

use super::batches::AdaptiveBatcher;
use super::config::BodyFormat;
use super::expiry::OutboxExpiry;
use super::lane_settings::{LanePeer, LaneSettings};
use super::lanes::{EgressFacts, QuestionDeadline, RecordDisposition, RemovedRecords, SendTurn, SenderLanes};
use super::outcome::{FailureCause, RequestFailure, RequestOutcome, RequestReport};
use super::pace::RequestPacer;
use super::point_times::TimestampAllocator;
use super::question_call::{ONLY_QUESTIONS, QuestionCall};
use super::questions::{OpenQuestions, RecordOutcome};
use super::record::{NumberedRecord, QueuedRecord, SenderKey};
use super::recovery::RecoveredOutbox;
use super::request::{AbortRequest, OutgoingRequest};
use super::search::BadPointSearch;
use super::shutdown::ShutdownDeadlines;
use super::silence::ServerSilence;
use super::stamp::RecordSendMetadata;
use super::tally::UnfinishedTotals;

pub(super) struct Egress {
    settings: LaneSettings,
    facts: EgressFacts,
    /// Numbers, stores and deletes the records.
    outbox: DurableQueue<Box<QueuedRecord>>,
    tally: UnfinishedTotals,
    /// The number of records that have left the outbox undelivered since the node started.
    undelivered: u64,
    /// The server's refusal or the function's failure for which a record was last given up.
    given_up: Option<Failure>,
    /// Whether the outbox had no room for the last value and no record has finished since. All senders then
    /// wait.
    is_full: bool,
    lanes: SenderLanes,
    batches: AdaptiveBatcher,
    search: BadPointSearch,
    expiry: OutboxExpiry,
    questions: OpenQuestions,
    silence: ServerSilence,
    /// Set while the functions cannot accept answers, during a move to Flink. The egress then neither starts
    /// nor finishes a request.
    is_paused: bool,
    /// The random [salt](RecordSendMetadata::salt) that keeps the `Idempotency-Key` of new results unique
    /// after a restore.
    salt: u64,
    times: TimestampAllocator,
    /// The time at which the worker last called `flush`.
    now: Instant,
    answers: Vec<RequestReport>,
    stop: Option<ShutdownDeadlines>,
    /// The problem to report if the outbox has stored results that this egress cannot read.
    stranded: Option<ConnectorProblem>,
}

impl Egress {
    pub(super) fn new(now: Instant, settings: LaneSettings, start: ConnectorStart<'_>) -> Self {
        let pacer = RequestPacer::new(ticks(settings.spacing), settings.answers);
        let lanes = SenderLanes::new(pacer, settings.places);
        let expiry = OutboxExpiry::new(now, settings.give_up_after.map(ticks));

        let can_send = if settings.calls_function() { QueuedRecord::is_json_question } else { |_: &_| true };
        let RecoveredOutbox { records, next, of_other_kind } = RecoveredOutbox::new(&start.stored, can_send);
        let times = start.stored.iter().find(|(key, _)| Key::decode(key) == Some(times_key(&settings)));
        let times = TimestampAllocator::new(now, times.map(|(_, value)| value.as_slice()));

        let mut egress = Self {
            facts: EgressFacts { varies_by_record: settings.varies_by_record(), recovered: next },
            settings,
            outbox: DurableQueue::new(Direction::Out, next),
            tally: UnfinishedTotals::default(),
            undelivered: 0,
            given_up: None,
            is_full: false,
            lanes,
            batches: AdaptiveBatcher::NEW,
            search: BadPointSearch::NEW,
            expiry,
            questions: OpenQuestions::new(now, next),
            silence: ServerSilence::new(now, 0),
            is_paused: false,
            salt: start.seed,
            times,
            now,
            answers: Vec::new(),
            stop: None,
            stranded: ConnectorProblem::from_other_kind(of_other_kind, now.as_millis()),
        };

        for (number, record) in records {
            egress.tally.add(&record);
            egress.queue(now, number, record);
        }
        egress
    }

    fn on_committed(&mut self, now: Instant, epoch: Epoch) {
        while self.outbox.pop_committed(epoch).is_some() {
            while let Some((number, record)) = self.outbox.take_durable() {
                self.queue(now, number, record);
            }
        }
    }

    fn queue(&mut self, now: Instant, number: u64, record: Box<QueuedRecord>) {
        self.expiry.watch(record.age());
        self.questions.on_queued(now, number, &record);
        self.lanes.push(number, record);
    }

    fn on_answer(&mut self, answered: RequestReport, worker: &mut dyn WorkerApi) {
        self.expiry.on_request_ended(self.now);
        if !matches!(answered.outcome, RequestOutcome::Failed(RequestFailure { status: None, .. })) {
            self.lanes.on_response(self.now, answered.number);
            self.silence = ServerSilence::new(self.now, self.questions.count());
        }

        // Ignore the answer if the operator removed the record while its request was in flight.
        let Some(sender) = self.lanes.sender_of(answered.number) else { return };
        self.questions.on_attempt_ended(self.now, self.lanes.records_of(sender)[0].0, &answered);

        let RequestReport { number, outcome, reply, .. } = answered;
        let disposition = match (sender, outcome) {
            (SenderKey::Points, RequestOutcome::Failed(failure)) if failure.may_be_of_point() => {
                if !self.lanes.has_suspects() {
                    self.search.begin(self.batches.sent());
                }
                RecordDisposition::Suspect(self.batches.sent())
            }
            (SenderKey::Points, outcome) => self.batches.judge(outcome),
            (SenderKey::Suspects, outcome) => self.search.judge(outcome),
            (
                SenderKey::Caller(_),
                RequestOutcome::Failed(RequestFailure { cause: FailureCause::SeeOther, text, .. }),
            ) => {
                worker.event(AlarmKind::HttpSeeOther, &format!("{text}. The result counts as delivered"));
                RecordDisposition::Taken(1)
            }
            (SenderKey::Caller(_), outcome) => self.lanes.judge(number, outcome, &self.facts),
        };

        if let RecordDisposition::Wait(failure) | RecordDisposition::Defer(failure) = &disposition {
            worker.event(AlarmKind::HttpRetry, &failure.text);
            self.tally.on_failure(sender);
        }

        let finished = self.lanes.end(self.now, number, &disposition);
        match disposition {
            RecordDisposition::Dead(_, failure) => {
                let is_unfit = failure.cause == FailureCause::Unfit;
                let kind = if is_unfit { DeadLetterKind::NotPublishable } else { DeadLetterKind::Refused };
                if !is_unfit && finished.iter().any(|(_, record)| !record.is_question()) {
                    self.given_up = Some(failure.value());
                }
                self.delete(&finished, RecordOutcome::Refused(&failure, reply.as_ref()));
                self.dead_letter(finished, kind, &failure.text, worker);
            }
            RecordDisposition::Taken(_) => {
                self.search.on_taken();
                self.delete(&finished, RecordOutcome::Taken(reply.as_ref()));
            }
            _ => {}
        }
    }

    /// Deletes finished records from the outbox, and answers those that are questions.
    fn delete(&mut self, records: &[NumberedRecord], end: RecordOutcome<'_>) {
        for (number, record) in records {
            self.questions.finish(*number, record, end);
            self.outbox.delete([(HTTP_OUTBOX, *number)]);
            self.tally.finish(record);
            self.search.forget(*number);
            self.is_full = false;
        }
    }

    /// Makes dead letters of deleted records, unless they are questions.
    fn dead_letter(
        &mut self,
        records: Vec<NumberedRecord>,
        kind: DeadLetterKind,
        text: &str,
        worker: &mut dyn WorkerApi,
    ) {
        for (_, record) in records {
            if !record.is_question() {
                worker.dead_letter(record.into_letter(), DeadLetterReason::new(kind, text));
            }
            self.undelivered += 1;
        }
    }

    /// Deletes records that the server has neither accepted nor refused, and makes dead letters of the
    /// results among them. `what` returns the reason for each record.
    fn give_up(
        &mut self,
        removed: Vec<RemovedRecords>,
        kind: DeadLetterKind,
        what: fn(&QueuedRecord) -> &'static str,
        worker: &mut dyn WorkerApi,
    ) {
        for RemovedRecords { sender, records, failure, has_raised } in removed {
            for record in records {
                let reason = what(&record.1);
                let text = with_failure(reason, &record.1, failure.as_ref());
                let is_held_up = self.settings.calls_function() && !self.questions.has_own_failure(record.0);
                let end = if has_raised {
                    RecordOutcome::Raised { reason: if is_held_up { reason } else { &text }, cause: &text }
                } else if is_held_up {
                    RecordOutcome::HeldUp { reason, cause: &text }
                } else {
                    RecordOutcome::GivenUp(&text)
                };
                self.delete(std::slice::from_ref(&record), end);
                self.dead_letter(vec![record], kind, &text, worker);
            }
            // Count this as a failure of the sender, so that the freed memory does not let it queue more
            // results, which may fail too.
            self.tally.on_failure(&sender);
        }
    }

    fn expire(&mut self, worker: &mut dyn WorkerApi) {
        if !self.expiry.begin_sweep(self.now) {
            return;
        }
        let with_first = |sender: &SenderKey| (sender.clone(), self.lanes.records_of(sender)[0].0);
        let in_flight: BTreeMap<_, _> = self.lanes.in_flight().map(with_first).collect();
        let removed = self.lanes.remove(self.now, &mut |sender, (number, record)| {
            if !self.expiry.sweep(self.now, record.age()) {
                return false;
            }
            // Results do not expire while their sender has a request in flight. A question is spared only
            // while its own request is in flight, which the host aborts at the timeout.
            let is_spared =
                in_flight.get(sender).is_some_and(|first| first == number || !record.is_question());
            if is_spared {
                self.expiry.spare();
            }
            !is_spared
        });
        self.give_up(removed, DeadLetterKind::Expired, expired, worker);
    }

    fn start_requests(&mut self, worker: &mut dyn WorkerApi) {
        if !self.waits_for_clock() {
            self.lanes.unpark();
        }
        while let Some(turn) = self.lanes.next_turn(self.now) {
            let (first, record) = &self.lanes.records_of(&turn.sender)[0];
            let is_new_question = record.is_question() && !self.expiry.may_be_older(record.age());
            let deadline = self.question_ends(record);
            if self.waits_for_clock() && !is_new_question {
                self.lanes.park(turn);
            } else if deadline.is_some_and(|deadline| self.questions.is_too_late(self.now, *first, deadline))
            {
                self.skip(turn, worker);
            } else {
                let request = self.start_request(turn, deadline);
                worker.send_now(self.order_for(request));
            }
        }
    }

    fn order_for(&self, request: OutgoingRequest) -> DriverMessage {
        match self.settings.peer {
            LanePeer::Server { .. } => DriverMessage::new(request),
            LanePeer::Function => {
                DriverMessage::new(QuestionCall::from_request(request, self.settings.places.count()))
            }
        }
    }

    /// Fails a question without sending it. If earlier attempts failed, the answer reports the last failure,
    /// as it would at the question's timeout.
    fn skip(&mut self, turn: SendTurn, worker: &mut dyn WorkerApi) {
        let skipped = self.lanes.skip(turn);
        if skipped.failure.is_some() {
            return self.give_up(
                vec![skipped],
                DeadLetterKind::Expired,
                |_| "too little time is left for a retry",
                worker,
            );
        }
        self.delete(&skipped.records, RecordOutcome::TooLate);
        self.undelivered += 1;
    }

    fn start_request(&mut self, turn: SendTurn, question_ends: Option<Instant>) -> OutgoingRequest {
        let sender = turn.sender.clone();
        let deadline =
            question_ends.map(|at| QuestionDeadline { at, answer_time: self.questions.answer_time() });
        let number = self.lanes.start(self.now, turn, deadline);
        let records = self.lanes.records_of(&sender);
        match sender {
            SenderKey::Caller(_) => {
                let (first, record) = &records[0];
                let see_other = self.questions.on_start(self.now, *first);
                OutgoingRequest { question_ends, see_other, ..record.request(number) }
            }
            SenderKey::Points => {
                OutgoingRequest::from_points(number, self.batches.form(&mut records.iter()).into())
            }
            SenderKey::Suspects => OutgoingRequest::from_points(number, self.search.form(records).into()),
        }
    }

    fn question_ends(&self, record: &QueuedRecord) -> Option<Instant> {
        if record.is_question() { self.expiry.deadline(record.age()) } else { None }
    }

    fn may_start(&self) -> bool {
        !self.is_paused && self.stop.is_none_or(|stop| self.now < stop.last_start)
    }

    fn waits_for_clock(&self) -> bool {
        self.now < self.expiry.held_until()
    }

    /// The time until which `status` does not count waiting records as a stall. If only questions wait, this
    /// includes the timeouts of the questions in flight.
    fn waits_until(&self) -> Instant {
        let until = self.lanes.next_start().max(self.expiry.held_until());
        if self.questions.count() < self.tally.count() {
            return until;
        }
        let in_flight = self.lanes.in_flight().map(|sender| &self.lanes.records_of(sender)[0].1);
        in_flight.filter_map(|record| self.question_ends(record)).fold(until, Ord::max)
    }

    /// Reports a server at which questions pile up without any answer.
    fn hang(&self, origin: &str) -> Option<ConnectorProblem> {
        let open = self.questions.count();
        if open <= self.settings.places.count() as u64 || self.now >= self.silence.hangs_until() {
            return None;
        }
        Some(ConnectorProblem {
            kind: AlarmKind::ResultsLate.into(),
            text: format!("{origin} answers no question, and {open} have piled up"),
            since_ms: self.silence.since().as_millis(),
        })
    }

    /// Reports a call of an asked function that seems to hang, or a slow one behind which other senders wait.
    fn slow_call(&self) -> Option<ConnectorProblem> {
        let began = self.lanes.oldest_start().filter(|began| *began + SLOW_CALL <= self.now)?;
        let Some(SenderKey::Caller(Some(asker))) = self.lanes.in_flight().next() else {
            unreachable!("a question has an asker")
        };

        let running = self.lanes.in_flight().len();
        let waiting = self.lanes.all_records().len() - running;
        let text = if running >= self.settings.places.count() && waiting > 0 {
            format!("the slow call for {asker} holds up {}", count(waiting as u64, "other caller"))
        } else if began + HUNG_CALL <= self.now {
            format!("the call for {asker} has not returned within {} s", HUNG_CALL.as_secs())
        } else {
            return None;
        };
        Some(ConnectorProblem { kind: AlarmKind::ResultsLate.into(), text, since_ms: began.as_millis() })
    }

    /// When the oldest running call of an asked function next begins to count as slow or as hung.
    fn slow_at(&self) -> Option<Instant> {
        if !self.settings.calls_function() {
            return None;
        }
        let began = self.lanes.oldest_start()?;
        [began + SLOW_CALL, began + HUNG_CALL].into_iter().find(|at| self.now < *at)
    }

    /// Returns the longest-lasting failure that a new version of the application may have caused, and the
    /// last one for which a record was given up. A server that is down is no such failure.
    fn failures(&self) -> Vec<Failure> {
        let streaks = self.lanes.failure_streaks().map(|(_, streak)| streak);
        let own = streaks.filter(|it| it.last.cause.needs_operator() != self.settings.calls_function());
        let oldest = own.min_by_key(|streak| streak.since);
        oldest.map(|streak| streak.last.value()).into_iter().chain(self.given_up.clone()).collect()
    }

    /// Returns up to two problems: the longest-lasting failure that needs the operator, and the
    /// longest-lasting one that does not.
    fn problems(&self) -> impl Iterator<Item = ConnectorProblem> {
        let kinds = [(AlarmKind::HttpHeld, true), (AlarmKind::HttpFailing, false)];
        kinds.into_iter().filter_map(|(kind, needs_operator)| {
            let failure_streaks = || {
                self.lanes
                    .failure_streaks()
                    .filter(|(_, it)| it.last.cause.needs_operator() == needs_operator)
            };
            let (sender, oldest) = failure_streaks().min_by_key(|(_, streak)| streak.since)?;
            let what = if self.lanes.records_of(sender)[0].1.is_question() { "questions" } else { "results" };
            let whose = match (sender, failure_streaks().count() - 1) {
                (SenderKey::Caller(Some(caller)), 0) => format!("the {what} of {caller}"),
                (SenderKey::Caller(Some(caller)), 1) => {
                    format!("the {what} of {caller} and of another sender")
                }
                (SenderKey::Caller(Some(caller)), others) => {
                    format!("the {what} of {caller} and of {others} other senders")
                }
                _ => "results".to_owned(),
            };
            let whose = match sender {
                SenderKey::Caller(_) if self.is_full => format!("{whose} fill the memory, and all {what}"),
                _ => whose,
            };
            let whose = match &self.settings.peer {
                LanePeer::Server { origin, .. } => format!("{whose} for {origin}"),
                LanePeer::Function => whose,
            };
            let text = format!("{whose} wait, because {}{}", oldest.last.text, oldest.last.remedy());
            Some(ConnectorProblem { kind: kind.into(), text, since_ms: oldest.since.as_millis() })
        })
    }
}

impl Connector for Egress {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Committed { epoch } => self.on_committed(now, epoch),
            ConnectorInput::Notice(ConnectorNotice::Clock(clock)) => {
                self.times.handle_clock(clock);
                self.expiry.handle_clock(clock);
            }
            ConnectorInput::Stop { deadline } => {
                self.stop.get_or_insert(ShutdownDeadlines::new(now, deadline));
            }
            _ => {}
        }
    }

    fn handle_driver_message(&mut self, message: &DriverMessage, _: &mut dyn WorkerApi) {
        let Some(answered) = message.get::<RequestReport>() else {
            unreachable!("the shell sends only this")
        };
        self.answers.push(answered.clone());
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let stop = self.stop.into_iter().flat_map(|stop| [stop.last_start, stop.deadline]);
        let lanes = if self.may_start() { self.lanes.poll_timeout() } else { None };
        let expiry = if self.is_paused { None } else { self.expiry.poll_timeout() };
        let ends = [self.expiry.held_until(), self.silence.hangs_until()];
        stop.chain(ends).chain(self.slow_at()).filter(|at| self.now < *at).chain(lanes).chain(expiry).min()
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.now = now;
        self.is_paused = self.settings.answers && !worker.functions().takes_answers();
        if self.is_paused {
            return;
        }
        while let Some(answer) = self.answers.pop() {
            self.on_answer(answer, worker);
        }
        self.expire(worker);
        for request in self.lanes.take_abandoned() {
            worker.send_now(DriverMessage::new(AbortRequest(request)));
        }
        if self.may_start() {
            self.start_requests(worker);
        }
        self.questions.flush(worker);
        self.silence.observe(now, self.questions.count(), self.lanes.oldest_start());
    }

    fn stamp(&self, now: Instant, envelope: &mut Envelope) {
        let salt = (self.settings.format != BodyFormat::Influx).then_some(self.salt);
        let sent = if envelope.value.typename == QUESTION_TYPENAME {
            Some(self.expiry.asked_at(now, envelope))
        } else {
            self.settings.give_up_after.map(|_| self.expiry.sent_at_of(now, envelope))
        };
        RecordSendMetadata { salt, sent }.write(envelope);
    }

    fn handle_outgoing(
        &mut self,
        now: Instant,
        value: OutgoingValue<'_>,
        worker: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        let OutgoingValue { envelope, message_id, has_room } = value;
        // An InfluxDB point from the backlog or from a retried dead letter keeps the timestamp that it
        // already has.
        let time_of = |series| envelope.time_ms().or_else(|| self.times.next(now, series));
        let stamp = RecordSendMetadata::read(envelope);
        let mut record =
            QueuedRecord::new(self.settings.format, envelope, stamp.salted(message_id), time_of)?;
        if self.settings.calls_function() && !record.is_json_question() {
            return Err(SendError::Unfit(ONLY_QUESTIONS.to_owned()));
        }
        record.sent = stamp.sent;
        // A question has no send time if a commit stored it while it was in transit between two workers. Give
        // it one now.
        if record.is_question() && record.sent.is_none() {
            record.sent = Some(self.expiry.asked_at(now, envelope));
        }
        self.is_full = !has_room;
        if !has_room {
            let new_time_ms = if envelope.time_ms().is_none() { record.time_ms } else { None };
            return Err(SendError::NoRoom { time_ms: new_time_ms });
        }
        for _ in 0..record.left_out {
            worker.count(Counter::FieldsLeftOut);
        }
        self.tally.add(&record);
        self.outbox.push(Box::new(record));
        Ok(())
    }

    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        self.outbox.cut(epoch, (self.settings.name.as_str(), HTTP_OUTBOX), frame, |record| {
            Some(|out: &mut Vec<u8>| record.encode(out))
        });
        if let Some(encode) = self.times.cut() {
            frame.put(&times_key(&self.settings), encode);
        }
    }

    fn condition(&self) -> ConnectorCondition {
        let bytes = self.tally.memory_bytes()
            + self.outbox.memory_bytes()
            + self.lanes.memory_bytes()
            + self.questions.memory_bytes();
        let is_away = self.lanes.is_held_up() || self.waits_for_clock();
        let has_work =
            self.lanes.in_flight().len() > 0 || self.tally.count() > 0 && !is_away && self.may_start();
        ConnectorCondition {
            bytes: MemoryUse { all: bytes, held: 0, outbox: bytes },
            is_dirty: self.outbox.is_dirty() || self.outbox.has_deletes(),
            is_away,
            is_closed: self.settings.format == BodyFormat::Influx && !self.times.has_clock(),
            delays_stop: has_work && self.stop.is_some_and(|stop| self.now < stop.deadline),
        }
    }

    /// The deletes after a request may be late too: a crash then repeats points, which overwrite themselves.
    fn may_commit_late(&self) -> bool {
        self.settings.has_readings()
    }

    fn unsent(&self) -> u64 {
        self.tally.count()
    }

    fn questions_at_peer(&self) -> u64 {
        if self.questions.count() == 0 {
            return 0;
        }
        let in_flight = self.lanes.in_flight().filter_map(|sender| self.lanes.records_of(sender).front());
        in_flight.filter(|(number, _)| self.questions.is_at_server(*number)).count() as u64
    }

    fn records_since_oldest(&self) -> u64 {
        let waits = |number: &u64| !self.questions.is_at_server(*number);
        let firsts = self.lanes.all_records().filter_map(|lane| lane.iter().map(|it| it.0).find(waits));
        firsts.min().map_or(0, |oldest| self.outbox.next() - oldest)
    }

    fn queue_of(&self, sender: Option<&Address>) -> SenderOutboxUsage {
        self.tally.queue_of(&SenderKey::Caller(sender.cloned()))
    }

    fn set_aside(&mut self, worker: &mut dyn WorkerApi) -> bool {
        let Some((sender, _)) = self.lanes.failure_streaks().min_by_key(|(_, streak)| streak.since) else {
            return false;
        };
        let records = self.lanes.records_of(sender);
        let failing =
            records.iter().find(|(number, _)| self.search.has_failed_alone(*number)).unwrap_or(&records[0]).0;
        let removed = self.lanes.remove(self.now, &mut |_, (number, _)| *number == failing);
        self.give_up(removed, DeadLetterKind::Refused, |_| GIVEN_UP_BY_OPERATOR, worker);
        self.expiry.on_request_ended(self.now);
        true
    }

    fn drop_unsent(&mut self, _: Instant) -> u64 {
        let mut count = 0;
        for RemovedRecords { records, .. } in self.lanes.remove(self.now, &mut |_, _| true) {
            self.delete(&records, RecordOutcome::GivenUp(DROPPED_BY_OPERATOR));
            count += records.len() as u64;
        }
        self.undelivered += count;
        count
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let in_flight = self.lanes.in_flight().map(|sender| match sender {
            SenderKey::Points => self.batches.sent() as u64,
            SenderKey::Suspects => self.search.sent() as u64,
            SenderKey::Caller(_) => 1,
        });
        let mut status = ConnectorStatus { outbox_in_flight: in_flight.sum(), is_on_demand: true, ..general };
        status.calls_function = self.settings.calls_function();
        status.answers_questions = self.settings.answers;
        status.has_expiry = self.settings.give_up_after.is_some();
        status.published = status.published.saturating_sub(self.undelivered);
        status.failures = self.failures();
        if self.lanes.unreachable().is_none() && self.lanes.failure_streaks().next().is_none() {
            status.unmoved_since_ms = Some(self.waits_until().as_millis());
        }
        status.last_error = self.lanes.unreachable().cloned();
        if status.last_error.is_none() {
            status.connection = ConnectionStatus::Connected;
            status.away_since_ms = None;
            status.problems.extend(self.problems());
            if status.problems.is_empty() {
                status.problems.extend(match &self.settings.peer {
                    LanePeer::Server { origin, .. } => self.hang(origin),
                    LanePeer::Function => self.slow_call(),
                });
            }
        }
        status.problems.extend(self.stranded.clone());
        Some(status)
    }
}

/// Returns the reason to report for a record that has expired.
fn expired(record: &QueuedRecord) -> &'static str {
    if record.is_question() {
        "the timeout has passed"
    } else {
        "it waited longer than `giveUpAfter` (`give_up_after`)"
    }
}

fn with_failure(what: &str, record: &QueuedRecord, failure: Option<&String>) -> String {
    match failure {
        None => what.to_owned(),
        // A function may quote this text in an error, which `deploy` compares between versions.
        Some(failure) if record.is_question() => format!("{what}, because {failure}"),
        Some(failure) => format!("{what}; the last error: {failure}"),
    }
}

/// The storage key under which this egress saves its [`TimestampAllocator`].
fn times_key(settings: &LaneSettings) -> Key<'_> {
    Key::Accepted { id: settings.name.as_str(), incarnation: 0, number: 0 }
}

/// How long a call of an asked function may hold up other callers before `status` reports it. A failing
/// request is reported after the same time.
const SLOW_CALL: Duration = Duration::from_secs(5);
/// How long any call of an asked function may run before `status` reports it. An output without an answer has
/// the same default `timeout`.
const HUNG_CALL: Duration = Duration::from_secs(30);
