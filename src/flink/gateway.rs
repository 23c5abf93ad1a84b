//! The node's connector to Flink: it runs the [move](steps) there, then relays messages via two Kafka topics.
//!
//! Until a move begins it writes and stores nothing. It only *looks* once through Flink's output topic: a
//! result there shows that the node's data dates from before a move to Flink. An aborted move deletes its
//! outbox and offsets, so that none of its parcels can reach the topics of a later move.

use std::ops::ControlFlow;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, ConnectorStatus, DeadLetterKind};
use fogfun_core::connector::flink_move::{
    BoardsUnreadyForMove, FAILED, FunctionsMovedNotice, GATEWAY, OPERATION, PHASE_KEY, RELAYED, TIMER,
};
use fogfun_core::connector::io::{self, ConnectorInput, ConnectorNotice, IntakeState, SessionStart};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorStart, DeadLetterReason, MessageId, OutgoingValue, REPLY_TYPE,
    SendError, StoredEntries, UNDECODED_TYPENAME, WorkerApi,
};
use fogfun_core::limits::VALUE_BYTES_DEFAULT;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{CONNECTOR_TYPE, Key};
use fogfun_core::state::value::{Envelope, decode_unsent};
use fogfun_core::value::TypedValue;
use fogfun_core::value::message::{Headers, Message};
use fogfun_core::value::question::QUESTION_TYPENAME;
use fogfun_core::value::topic_records::{KAFKA_PRODUCER_RECORD, KafkaRecord};
use fogfun_kafka::pair::{PairConfig, ProducerConsumer};

use super::parcel::{Parcel, key_of};
use super::{FlinkConfig, order};

mod answers;
mod guard;
mod hellos;
mod marks;
mod progress;
mod refusal;
mod steps;
mod survey;

pub use progress::outdated;
use steps::MoveDriver;

pub(super) struct Gateway {
    config: Arc<FlinkConfig>,
    steps: MoveDriver,
    kafka: Option<ProducerConsumer>,
    look: StartupScan,
    /// Whether the other connectors were last told that Flink does not answer.
    is_flink_away: bool,
    /// Whether the host was told that the functions have moved to Flink, so that it stops their programs.
    has_told_shell: bool,
    /// The storage keys of the Kafka producer and consumer of an aborted move, which the next commit deletes.
    discarded: Vec<Vec<u8>>,
    /// Set while the operator's order to discard Flink's held-back results is pending: when that order
    /// expires.
    skip_until: Option<Instant>,
    pairs: u64,
    intake: IntakeState,
    is_stopping: bool,
    memory_bytes: usize,
    seed: u64,
}

/// The state of the one-time scan of Flink's topic for results, which runs at startup and after an aborted
/// move.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StartupScan {
    Due,
    /// The scan is running. Nothing is written to Kafka, and the offsets are not stored.
    UnderWay,
    Done,
}

impl Gateway {
    pub(super) fn new(now: Instant, config: Arc<FlinkConfig>, connector_start: ConnectorStart<'_>) -> Self {
        let ConnectorStart { mut stored, start, identity, memory_bytes, seed, .. } = connector_start;
        let progress = stored.iter().position(|(key, _)| Key::decode(key) == Some(PHASE_KEY));
        let progress = progress.map(|position| stored.remove(position).1).unwrap_or_default();
        let mut gateway = Self {
            steps: MoveDriver::recover(now, Arc::clone(&config), identity, &progress),
            config,
            kafka: None,
            look: StartupScan::Due,
            is_flink_away: false,
            has_told_shell: false,
            discarded: Vec::new(),
            skip_until: None,
            pairs: 0,
            intake: IntakeState::Open,
            is_stopping: false,
            memory_bytes,
            seed,
        };
        gateway.steps.lagging = (start != SessionStart::TakeOver).then(Vec::new);
        if gateway.steps.has_begun() {
            gateway.connect(now, stored);
        }
        gateway
    }

    fn connect(&mut self, now: Instant, stored: StoredEntries) {
        let named = self.config.named(self.steps.name());
        let config = PairConfig {
            name: GATEWAY,
            cluster: &self.config.cluster,
            written: named.topic_in().into(),
            read: named.topic_out().into(),
            memory_bytes: self.memory_bytes,
            seed: self.seed,
            earlier: self.pairs,
        };
        self.kafka = Some(ProducerConsumer::open(now, config, stored));
        self.pairs += 1;
    }

    /// Opens and closes the Kafka producer and consumer, as the move and the scan of Flink's topic require.
    fn keep_pair(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        let MoveDriver { has_missed_move, .. } = self.steps;
        let has_begun = self.steps.has_begun();
        if self.look == StartupScan::UnderWay {
            if let Some(kafka) = self.kafka.take_if(|it| has_begun || has_missed_move || it.has_read_all()) {
                kafka.close(worker);
                self.look = StartupScan::Done;
                if has_missed_move {
                    worker.event(AlarmKind::FlinkMovedOn, MOVED_ON);
                }
            }
        } else if let Some(kafka) = self.kafka.take_if(|_| !has_begun) {
            self.discarded = kafka.close(worker);
            self.look = StartupScan::Due;
        }
        let is_wanted = has_begun || self.look == StartupScan::Due;
        if is_wanted && self.kafka.is_none() && self.discarded.is_empty() && !self.is_stopping {
            self.look = if has_begun { StartupScan::Done } else { StartupScan::UnderWay };
            self.connect(now, StoredEntries::new());
        }
    }

    fn on_order(&mut self, now: Instant, name: &str) {
        if name != order::DISCARD {
            return self.steps.on_order(now, name);
        }
        if let Some(kafka) = &mut self.kafka
            && self.steps.may_discard()
        {
            kafka.forget_ends();
            self.skip_until = Some(now + Duration::from_secs(order::DISCARD_SECONDS_MAX));
        }
    }

    /// Carries out a pending order to discard Flink's held-back results, once the topic's end offsets are
    /// known. One commit stores both the new offsets and the end of the hold.
    fn skip_held_results(&mut self, now: Instant) {
        self.skip_until.take_if(|until| *until <= now || !self.steps.may_discard());
        if self.skip_until.is_some() && self.kafka.as_mut().is_some_and(ProducerConsumer::skip_to_ends) {
            self.skip_until = None;
            self.steps.on_discarded();
        }
    }

    /// The Kafka producer and consumer, unless they are open only to scan Flink's topic.
    fn pair(&self) -> Option<&ProducerConsumer> {
        if self.look == StartupScan::UnderWay { None } else { self.kafka.as_ref() }
    }
}

/// Handles a record from Flink.
fn take(
    now: Instant,
    steps: &mut MoveDriver,
    bytes: &[u8],
    is_transactional: bool,
    worker: &mut dyn WorkerApi,
) {
    steps.note_heard(now);
    let refusal = match Parcel::decode(bytes) {
        Ok(Parcel::Welcome(welcome)) => return steps.on_welcome(now, welcome, is_transactional),
        Ok(Parcel::Receipt(receipt)) => return steps.on_receipt(now, receipt),
        parcel if !steps.has_left() => {
            steps.has_missed_move |= matches!(parcel, Ok(Parcel::Message(_)));
            return steps.on_foreign();
        }
        Ok(Parcel::Message(message)) => match for_node(&message) {
            Some(message) => return worker.gateway().deliver(message),
            None => "the parcel has no message for a node",
        },
        Ok(_) => "the parcel is meant for Flink",
        Err(error) => &error.to_string(),
    };
    let argument = TypedValue::new(UNDECODED_TYPENAME, &bytes[..bytes.len().min(VALUE_BYTES_DEFAULT)]);
    worker.dead_letter(
        Envelope::new(None, argument, None),
        DeadLetterReason::new(DeadLetterKind::NotParcel, refusal),
    );
}

fn for_node(bytes: &[u8]) -> Option<Message> {
    let (target, envelope) = decode_unsent(bytes)?;
    let headers = question_headers(&envelope);
    let Envelope { caller, value: argument, .. } = envelope;

    let is_for_node = match target.function_type() {
        egress if *egress == CONNECTOR_TYPE => target.id() != GATEWAY.as_str(),
        client if *client == REPLY_TYPE => true,
        _ => caller.as_ref() == Some(&target) && matches!(&*argument.typename, OPERATION | FAILED),
    };
    is_for_node.then_some(Message { target, caller, argument, headers })
}

/// Keeps the time at which a question was asked, so that its wait in Kafka counts towards its timeout. Other
/// messages keep no headers.
fn question_headers(envelope: &Envelope) -> Option<Arc<Headers>> {
    if envelope.value.typename != QUESTION_TYPENAME {
        return None;
    }

    let mut headers = None;
    Headers::stamp(&mut headers, envelope.time_ms()?);
    Arc::make_mut(headers.as_mut()?).mark_queued();
    headers
}

impl Connector for Gateway {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match &input {
            ConnectorInput::Trigger(name) => return self.on_order(now, name),
            ConnectorInput::Notice(ConnectorNotice::LossAccepted) => self.steps.accept_gap(),
            ConnectorInput::Intake(intake) => {
                self.intake = *intake;
                return;
            }
            ConnectorInput::Stop { .. } => self.is_stopping = true,
            _ => {}
        }
        if let Some(kafka) = &mut self.kafka {
            kafka.handle_input(now, input);
        }
    }

    fn handle_driver_message(&mut self, message: &io::DriverMessage, _: &mut dyn WorkerApi) {
        match message.get() {
            Some(BoardsUnreadyForMove(boards)) => self.steps.lagging = Some(boards.clone()),
            None => self.steps.report = message.get().cloned(),
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let own = if self.is_stopping { None } else { self.steps.poll_timeout() };
        own.into_iter().chain(self.kafka.as_ref().and_then(ProducerConsumer::poll_timeout)).min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        if let Some(kafka) = &mut self.kafka {
            kafka.handle_timeout(now);
        }
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.keep_pair(now, worker);

        let steps = &mut self.steps;
        if let Some(kafka) = &mut self.kafka {
            let intake = if steps.is_held() { IntakeState::Closed } else { self.intake };
            kafka.handle_input(now, ConnectorInput::Intake(intake));
            kafka.read(now, worker, &mut |record, is_transactional, worker| {
                take(now, steps, record.value.as_deref().unwrap_or_default(), is_transactional, worker);
                if steps.is_held() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
        }
        self.skip_held_results(now);

        let steps = &mut self.steps;
        steps.partitions = self.kafka.as_ref().map_or(0, ProducerConsumer::partitions);
        let outbox = self.kafka.as_ref().map(ProducerConsumer::condition);
        let bytes_max = OUTBOX_BYTES_MAX.min(self.memory_bytes / 16);
        let has_room = outbox.is_some_and(|outbox| outbox.bytes.outbox < bytes_max);
        if !self.is_stopping {
            steps.advance(now, has_room, worker);
        }

        if let Some(kafka) = &mut self.kafka {
            for (id, parcel) in steps.parcels.drain(..) {
                kafka.write(key_of(&id), parcel.encode(), MessageId::NONE);
            }
            if steps.has_begun() && !steps.is_outdated() {
                kafka.flush_writes(now, worker);
            }
        }

        if steps.has_left() && !std::mem::replace(&mut self.has_told_shell, true) {
            worker.send_now(io::DriverMessage::new(FunctionsMovedNotice));
        }
        let is_away = steps.is_flink_away(now);
        if std::mem::replace(&mut self.is_flink_away, is_away) != is_away {
            worker.posts().notify(ConnectorNotice::Functions { are_away: is_away });
        }

        self.keep_pair(now, worker);
    }

    fn handle_outgoing(
        &mut self,
        _: Instant,
        value: OutgoingValue<'_>,
        _: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        let unfit = || SendError::Unfit("this is not a message for the application on Flink".to_owned());
        if !self.steps.has_left() {
            return Err(unfit());
        }
        let kafka = self.kafka.as_mut().ok_or_else(unfit)?;
        if !value.has_room {
            return Err(SendError::NoRoom { time_ms: None });
        }
        let Envelope { caller, value: argument, .. } = value.envelope;
        let id = caller.as_ref().map_or("", |caller| caller.id());
        let bytes = argument.bytes();
        let (key, parcel) = match &*argument.typename {
            RELAYED => (key_of(id), Parcel::Message(bytes.to_vec().into()).encode()),
            TIMER => (key_of(id), self.steps.timer(bytes).ok_or_else(unfit)?.encode()),
            // A record for Flink that Kafka once refused, and that `dlq retry` now sends again.
            KAFKA_PRODUCER_RECORD => {
                let record = KafkaRecord::decode(bytes).map_err(|_| unfit())?;
                (record.key, record.value.to_vec())
            }
            _ => return Err(unfit()),
        };
        kafka.write(key, parcel, value.message_id);
        self.steps.note_traffic();
        Ok(())
    }

    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        for key in std::mem::take(&mut self.discarded) {
            if let Some(key) = Key::decode(&key) {
                frame.delete(&key);
            }
        }
        self.steps.cut(frame);
        if let Some(kafka) = &mut self.kafka
            && self.look != StartupScan::UnderWay
        {
            kafka.cut(epoch, frame);
        }
    }

    fn condition(&self) -> ConnectorCondition {
        let kafka = self.pair().map(ProducerConsumer::condition).unwrap_or_default();
        let is_dirty = kafka.is_dirty || self.steps.is_dirty() || !self.discarded.is_empty();
        ConnectorCondition { is_dirty, is_away: kafka.is_away && !self.steps.is_outdated(), ..kafka }
    }

    fn unsent(&self) -> u64 {
        self.kafka.as_ref().map_or(0, ProducerConsumer::unsent)
    }

    /// The gateway's status. It reports no published records, because each record is already counted at its
    /// ingress or egress.
    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let mut status = match self.pair() {
            Some(kafka) if !self.steps.is_outdated() => kafka.status(general)?,
            _ => general,
        };
        status.problems.extend(self.steps.gap());
        let mut flink = self.steps.status();
        if flink.has_restarted || flink.awaits_start {
            // In these states the operator stops the job, so its open transaction is expected. The
            // transaction ends when the job starts again.
            status.problems.retain(|problem| problem.kind != AlarmKind::KafkaTransaction);
        }
        flink.round_trip_ms.take_if(|_| !status.is_connected());
        Some(ConnectorStatus { flink: Some(flink), published: 0, outbox_in_flight: 0, ..status })
    }
}

const MOVED_ON: &str =
    "this node's data is older than a move to Flink, and Flink already has results, so results may repeat";
/// A move to Flink reads further state only while the Kafka outbox has fewer bytes than this (chosen: a
/// thousand small states).
const OUTBOX_BYTES_MAX: usize = 256 * 1024;
