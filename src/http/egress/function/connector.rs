//! An output to a function as a [`Connector`]: it stores the records, and passes the committed ones to its
//! queue.

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::sentences::GIVEN_UP_BY_OPERATOR;
use fogfun_core::admin::wording::duration;
use fogfun_core::admin::{AlarmKind, ConnectionStatus, ConnectorProblem, ConnectorStatus, DeadLetterKind};
use fogfun_core::backoff::ticks;
use fogfun_core::connector::durable_queue::DurableQueue;
use fogfun_core::connector::expiry::OutboxExpiry;
use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::connector::io::{ConnectorInput, ConnectorNotice, DriverMessage};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorStart, DeadLetterReason, MemoryUse, MessageId, OutgoingValue,
    SendError, WorkerApi,
};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Direction, HTTP_OUTBOX};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::topic_records::{KAFKA_PRODUCER_RECORD, MQTT_RECORD, NOTHING_AT};

use super::config::FunctionEgressConfig;
use super::kept_key;
use super::pace::CallPacer;
use super::queue::{CallEnd, CallMembership, DeliveryOutcome, DeliveryQueue};
use crate::egress::config::BodyFormat;
use crate::egress::record::{NumberedRecord, QueuedRecord};
use crate::egress::recovery::RecoveredOutbox;
use crate::egress::shutdown::ShutdownDeadlines;
use crate::egress::stamp::RecordSendMetadata;

pub(super) struct FunctionEgress {
    config: Arc<FunctionEgressConfig>,
    /// Numbers, stores and deletes the records. It holds a record only until its commit.
    outbox: DurableQueue<UncommittedRecord>,
    queue: DeliveryQueue,
    /// How long a reading may wait for its call; zero without late commits.
    late: Duration,
    /// The number of records in `outbox` and `queue`, and their bytes in memory.
    unfinished: u64,
    unfinished_bytes: usize,
    /// The number of records that have left the outbox undelivered since the node started.
    undelivered: u64,
    /// The failure for which a record was last given up.
    given_up: Option<Failure>,
    expiry: OutboxExpiry,
    /// The random [salt](RecordSendMetadata::salt) that keeps the keys of new results unique after a restore.
    salt: u64,
    /// The time at which the worker last called `flush`.
    now: Instant,
    outcome: Option<DeliveryOutcome>,
    stop: Option<ShutdownDeadlines>,
    /// The problem to report if the outbox has stored results that a function cannot get.
    stranded: Option<ConnectorProblem>,
}

struct UncommittedRecord {
    record: Box<QueuedRecord>,
    /// Until when the record may wait for further ones that share its call.
    due: Instant,
}

impl FunctionEgress {
    pub(super) fn new(now: Instant, config: Arc<FunctionEgressConfig>, start: &ConnectorStart<'_>) -> Self {
        let recovered = RecoveredOutbox::new(&start.stored, QueuedRecord::is_plain_json);
        let mut egress = Self {
            outbox: DurableQueue::new(Direction::Out, recovered.next),
            queue: DeliveryQueue::new(config.batch, ticks(config.spacing), CallPacer::new(start.late)),
            late: start.late,
            unfinished: 0,
            unfinished_bytes: 0,
            undelivered: 0,
            given_up: None,
            expiry: OutboxExpiry::new(now, config.give_up_after.map(ticks)),
            salt: start.seed,
            now,
            outcome: None,
            stop: None,
            stranded: ConnectorProblem::from_other_kind(recovered.of_other_kind, now.as_millis()),
            config,
        };

        for record in recovered.records {
            egress.count(&record.1);
            egress.enqueue(record, Instant::MIN);
        }
        egress
    }

    fn count(&mut self, record: &QueuedRecord) {
        self.unfinished += 1;
        self.unfinished_bytes += record.memory_bytes();
    }

    fn enqueue(&mut self, record: NumberedRecord, due: Instant) {
        self.expiry.watch(record.1.age());
        self.queue.push(record, if self.stop.is_some() { Instant::MIN } else { due });
    }

    fn on_committed(&mut self, epoch: Epoch) {
        while self.outbox.pop_committed(epoch).is_some() {
            while let Some((number, UncommittedRecord { record, due })) = self.outbox.take_durable() {
                self.enqueue((number, record), due);
            }
        }
    }

    fn on_outcome(&mut self, outcome: DeliveryOutcome, worker: &mut dyn WorkerApi) {
        self.expiry.on_request_ended(self.now);
        match self.queue.end(self.now, outcome) {
            CallEnd::Delivered(records) => records.iter().for_each(|record| self.delete(record)),
            CallEnd::Refused(record, error) => {
                let letter = self.take_letter(record);
                let cause = format!("the function refused it: {}", error.cause);
                let failure = Failure { cause, ..error.clone() };
                self.given_up = Some(error);
                worker.dead_letter(letter, DeadLetterReason { kind: DeadLetterKind::Refused, failure });
            }
            CallEnd::Failed(reason) => worker.event(AlarmKind::HttpRetry, &reason),
            CallEnd::Undecided => {}
        }
    }

    fn expire(&mut self, worker: &mut dyn WorkerApi) {
        if !self.expiry.begin_sweep(self.now) {
            return;
        }
        let reason = self.with_failure("it waited longer than `giveUpAfter` (`give_up_after`)");
        let failure = self.queue.streak().map(|streak| streak.failure.clone());
        let expired = self.queue.remove(self.now, &mut |record, membership| {
            let has_expired = self.expiry.sweep(self.now, record.age());
            // The function may be accepting the record, so it expires only if the call fails.
            if has_expired && membership == CallMembership::InCall {
                self.expiry.spare();
                return false;
            }
            has_expired
        });
        if !expired.is_empty() && failure.is_some() {
            self.given_up = failure;
        }
        for record in expired {
            self.dead_letter(record, DeadLetterKind::Expired, &reason, worker);
        }
    }

    fn delete(&mut self, (number, record): &NumberedRecord) {
        self.outbox.delete([(HTTP_OUTBOX, *number)]);
        self.unfinished -= 1;
        self.unfinished_bytes -= record.memory_bytes();
    }

    /// Makes a dead letter of a record that a failed or a running call may have stored.
    fn dead_letter(
        &mut self,
        record: NumberedRecord,
        kind: DeadLetterKind,
        reason: &str,
        worker: &mut dyn WorkerApi,
    ) {
        let message_id = record.1.message_id();
        let mut letter = self.take_letter(record);
        kept_key::write(message_id, &mut letter);
        worker.dead_letter(letter, DeadLetterReason::new(kind, reason));
    }

    fn take_letter(&mut self, record: NumberedRecord) -> Envelope {
        self.delete(&record);
        self.undelivered += 1;
        record.1.into_letter()
    }

    fn with_failure(&self, what: &str) -> String {
        match self.queue.streak() {
            Some(streak) => format!("{what}; the last error: {}", streak.reason),
            None => what.to_owned(),
        }
    }

    fn may_start(&self) -> bool {
        !self.waits_for_clock() && self.stop.is_none_or(|stop| self.now < stop.last_start)
    }

    fn waits_for_clock(&self) -> bool {
        self.now < self.expiry.held_until()
    }

    /// When the running call begins to count as hung.
    fn hung_at(&self) -> Option<Instant> {
        self.queue.running_since().map(|began| began + ticks(self.config.timeout))
    }

    fn is_hung(&self) -> bool {
        self.hung_at().is_some_and(|at| at <= self.now)
    }

    /// Reports a call that hangs, or else the calls that keep failing.
    fn problem(&self) -> Option<(ConnectorProblem, Failure)> {
        let streak = self.queue.streak();
        let (reason, failure, since) = match self.queue.running_since() {
            Some(began) if self.is_hung() => {
                let timeout = duration(ticks(self.config.timeout).as_millis());
                let reason = format!("the function has not returned within its `timeout` of {timeout}");
                (reason.clone(), Failure::new(reason), streak.map_or(began, |streak| streak.since))
            }
            _ => streak.map(|streak| (streak.reason.clone(), streak.failure.clone(), streak.since))?,
        };
        let text = format!("results wait, because {reason}");
        let kind = AlarmKind::HttpFailing.into();
        Some((ConnectorProblem { kind, text, since_ms: since.as_millis() }, failure))
    }
}

impl Connector for FunctionEgress {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Committed { epoch } => self.on_committed(epoch),
            ConnectorInput::Notice(ConnectorNotice::Clock(clock)) => self.expiry.handle_clock(clock),
            ConnectorInput::Stop { deadline } => {
                self.stop.get_or_insert(ShutdownDeadlines::new(now, deadline));
                self.queue.hurry();
            }
            _ => {}
        }
    }

    fn handle_driver_message(&mut self, message: &DriverMessage, _: &mut dyn WorkerApi) {
        let Some(outcome) = message.get::<DeliveryOutcome>() else {
            unreachable!("the shell sends only this")
        };
        self.outcome = Some(outcome.clone());
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let stop = self.stop.into_iter().flat_map(|stop| [stop.last_start, stop.deadline]);
        let changes = stop.chain([self.expiry.held_until()]).chain(self.hung_at());
        let next_start = if self.may_start() { self.queue.next_start() } else { None };
        changes.filter(|at| self.now < *at).chain(next_start).chain(self.expiry.poll_timeout()).min()
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.now = now;
        if let Some(outcome) = self.outcome.take() {
            self.on_outcome(outcome, worker);
        }
        self.expire(worker);
        if self.may_start()
            && let Some(call) = self.queue.start(now)
        {
            worker.send_now(DriverMessage::new(call));
        }
    }

    fn stamp(&self, now: Instant, envelope: &mut Envelope) {
        let sent = self.config.give_up_after.map(|_| self.expiry.sent_at_of(now, envelope));
        let kept_id = kept_key::read(envelope);
        RecordSendMetadata { salt: Some(self.salt), sent }.write(envelope);
        if let Some(message_id) = kept_id {
            kept_key::write(message_id, envelope);
        }
    }

    fn handle_outgoing(
        &mut self,
        now: Instant,
        value: OutgoingValue<'_>,
        worker: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        let stamp = RecordSendMetadata::read(value.envelope);
        let message_id = kept_key::read(value.envelope).unwrap_or_else(|| stamp.salted(value.message_id));
        let mut record = record_of(value.envelope, message_id)?;
        record.sent = stamp.sent;
        if !value.has_room {
            // The outbox may hold less than a batch, so a backlog would crawl if calls waited for more.
            self.queue.hurry();
            return Err(SendError::NoRoom { time_ms: None });
        }

        let due = if worker.is_reading() { now + self.late } else { Instant::MIN };
        self.count(&record);
        self.outbox.push(UncommittedRecord { record: Box::new(record), due });
        Ok(())
    }

    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        self.outbox.cut(epoch, (self.config.name.as_str(), HTTP_OUTBOX), frame, |entry| {
            Some(|out: &mut Vec<u8>| entry.record.encode(out))
        });
    }

    fn condition(&self) -> ConnectorCondition {
        let bytes = self.unfinished_bytes + self.outbox.memory_bytes();
        let is_away = self.is_hung() || self.queue.is_held_up() || self.waits_for_clock();
        let is_calling = self.queue.running_since().is_some() && !self.is_hung();
        let has_work = is_calling || self.unfinished > 0 && !is_away && self.may_start();
        ConnectorCondition {
            bytes: MemoryUse { all: bytes, held: 0, outbox: bytes },
            is_dirty: self.outbox.is_dirty() || self.outbox.has_deletes(),
            is_away,
            is_closed: false,
            delays_stop: has_work && self.stop.is_some_and(|stop| self.now < stop.deadline),
        }
    }

    /// The deletes after a call may be late too: a crash then repeats the call, with the same keys.
    fn may_commit_late(&self) -> bool {
        self.config.has_readings() && self.outbox.count() < self.config.batch
    }

    fn unsent(&self) -> u64 {
        self.unfinished
    }

    fn set_aside(&mut self, worker: &mut dyn WorkerApi) -> bool {
        let reason = self.with_failure(GIVEN_UP_BY_OPERATOR);
        let record = if self.is_hung() { self.queue.take_hanging() } else { self.queue.take_culprit() };
        let Some(record) = record else { return false };
        self.dead_letter(record, DeadLetterKind::Refused, &reason, worker);
        true
    }

    fn drop_unsent(&mut self, now: Instant) -> u64 {
        let dropped = self.queue.remove(now, &mut |_, _| true);
        dropped.iter().for_each(|record| self.delete(record));
        self.undelivered += dropped.len() as u64;
        dropped.len() as u64
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let (problem, failure) = self.problem().unzip();
        // Results that wait for the running call, for `rate` or for the clock are not stuck.
        let waits_until = self.hung_at().or(self.queue.next_start()).unwrap_or(Instant::MIN);
        let waits_until = waits_until.max(self.expiry.held_until());
        Some(ConnectorStatus {
            connection: ConnectionStatus::Connected,
            away_since_ms: None,
            outbox_in_flight: self.queue.in_call() as u64,
            published: general.published.saturating_sub(self.undelivered),
            unmoved_since_ms: self.queue.streak().is_none().then(|| waits_until.as_millis()),
            is_on_demand: true,
            calls_function: true,
            has_expiry: self.config.give_up_after.is_some(),
            problems: problem.into_iter().chain(self.stranded.clone()).collect(),
            failures: failure.into_iter().chain(self.given_up.clone()).collect(),
            ..general
        })
    }
}

/// Makes a record of a value that a function has sent.
pub(super) fn record_of(envelope: &Envelope, message_id: MessageId) -> Result<QueuedRecord, SendError> {
    let not_plain = || SendError::Unfit("an output to a function takes only plain values".to_owned());
    if [KAFKA_PRODUCER_RECORD, MQTT_RECORD, NOTHING_AT].contains(&envelope.value.typename.as_str()) {
        return Err(not_plain());
    }
    let record = QueuedRecord::new(BodyFormat::Single(PayloadFormat::Json), envelope, message_id, |_| None)?;
    if record.is_plain_json() { Ok(record) } else { Err(not_plain()) }
}
