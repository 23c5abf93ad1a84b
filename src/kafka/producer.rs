//! A Kafka egress: sorts results by partition, and sends each partition one numbered batch at a time.
//!
//! ```text
//! value ─▶ its topic, until the partitions are known ─▶ lane of a partition ─▶ batch ─ commit ─▶ leader
//! ```
//! A batch is formed when an epoch ends, so the log entry that stores a result usually stores its batch too,
//! and one fsync serves both. [`lane`] has the rules that make a batch arrive once.
//!
//! The outbox is not a [`DurableQueue`](fogfun_core::connector::durable_queue::DurableQueue), because records
//! leave in any order: a partition without a leader, or a missing topic, does not hold up the others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use embassy_time::Instant;
use fogfun_core::admin::{AlarmKind, ConnectorProblem, ConnectorStatus, DeadLetterKind};
use fogfun_core::connector::io::{ClockSyncStatus, ConnectorInput, ConnectorNotice, WallClock};
use fogfun_core::connector::{
    Connector, ConnectorCondition, DeadLetterReason, MemoryUse, MessageId, OutgoingValue, SendError,
    StoredEntries, WorkerApi,
};
use fogfun_core::limits::Limit;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::encode;
use fogfun_core::value::TypeName;
use smol_str::SmolStr;

use super::batch::ProducerStamp;
use super::brokers::{BrokerResponse, Brokers};
use super::config::{EgressConfig, LATEST};
use super::quota::ThrottledPeriod;
use super::values::{OUTBOX, StoredBatch, partition_key};
use super::wire::{PartitionEntry, PartitionRequestKind, TopicPartition, code, describe};

mod lane;
mod record;

use lane::{LaneRequestKind, PartitionLane};
use record::Record;
pub(crate) use record::shown_record;
pub use record::{RecordError, partition_of, producer_record};

pub(super) struct Producer {
    name: TypeName,
    config: EgressConfig,
    brokers: Brokers,
    /// The records of topics whose partitions are not known, oldest first.
    unsorted: BTreeMap<SmolStr, VecDeque<Record>>,
    lanes: BTreeMap<TopicPartition, PartitionLane>,
    /// Kafka's producer id and epoch for new batches. E5: they are never stored, so new ones are requested
    /// after each restart.
    producer: Option<(i64, i16)>,
    /// The outbox number of the next record. Records numbered `cut` or higher have not been stored yet.
    next: u64,
    cut: u64,
    /// The outbox numbers of the records that are finished with, and that the next epoch deletes from
    /// storage.
    finished: Vec<u64>,
    /// `count` and `bytes`: the number and total size of the records in the outbox.
    count: u64,
    bytes: usize,
    /// How many records Kafka has refused or the operator has dropped since the node started.
    refused: u64,
    /// Unix time minus the node's monotonic time, in milliseconds; `None` if the wall clock is only a guess.
    clock_ms: Option<i64>,
    /// Whether a broker has refused a batch's timestamp since the node started. Records are then sent without
    /// one.
    is_time_refused: bool,
    /// The time of the last `flush` call, for methods that are not passed the time.
    now: Instant,
    /// Whether a batch must be formed, stored or deleted when the current epoch ends, as of the last `flush`.
    has_lane_changes: bool,
    stop_deadline: Option<Instant>,
    /// The problem to report if stored results under this egress's id cannot be sent, because they are not
    /// Kafka records.
    stranded: Option<ConnectorProblem>,
}

impl Producer {
    pub(super) fn new(
        now: Instant,
        name: TypeName,
        config: EgressConfig,
        brokers: Brokers,
        stored: StoredEntries,
    ) -> Self {
        let mut producer = Self {
            name,
            config,
            brokers,
            unsorted: BTreeMap::new(),
            lanes: BTreeMap::new(),
            producer: None,
            next: 0,
            cut: 0,
            finished: Vec::new(),
            count: 0,
            bytes: 0,
            refused: 0,
            clock_ms: None,
            is_time_refused: false,
            now,
            has_lane_changes: false,
            stop_deadline: None,
            stranded: None,
        };
        producer.recover(stored);
        producer
    }

    fn recover(&mut self, stored: StoredEntries) {
        let mut records = BTreeMap::new();
        let mut stranded = 0;

        // One pass is enough: the stored records sort before the stored batches that refer to them.
        for (key, value) in stored {
            match Key::decode(&key) {
                Some(Key::Outbox { incarnation, number, .. }) => {
                    if incarnation == OUTBOX {
                        self.next = number + 1;
                    }
                    match Record::decode(number, &value) {
                        Some((topic, record)) if incarnation == OUTBOX => {
                            self.add(&topic, &record);
                            records.insert(number, (topic, record));
                        }
                        _ => stranded += 1,
                    }
                }
                Some(Key::Accepted { number, .. }) => {
                    let (Ok(partition), Ok(batch)) = (number.try_into(), minicbor::decode(&value)) else {
                        continue;
                    };
                    let StoredBatch { topic, producer, epoch, sequence, floor, numbers } = batch;
                    // After damage, the batch may name records that are lost.
                    self.next = numbers.iter().map(|number| number + 1).fold(self.next, u64::max);
                    let own =
                        numbers.iter().filter_map(|number| records.remove(number)).map(|it| it.1).collect();
                    let lane =
                        PartitionLane::recovered(ProducerStamp { producer, epoch, sequence }, floor, own);
                    self.lanes.insert(TopicPartition { topic: topic.into(), partition }, lane);
                }
                _ => {}
            }
        }

        for (topic, record) in records.into_values() {
            self.unsorted.entry(topic).or_default().push_back(record);
        }
        self.cut = self.next;
        self.stranded = ConnectorProblem::from_other_kind(stranded, self.now.as_millis());
    }

    /// Adds a record that comes from the connector itself, not from a function.
    pub(super) fn push(&mut self, topic: SmolStr, key: &[u8], value: Vec<u8>, message_id: MessageId) {
        self.enqueue(topic, Record::new(self.next, key, value, message_id));
    }

    /// The number of a topic's partitions; 0 while it is unknown.
    pub(super) fn partitions(&self, topic: &SmolStr) -> usize {
        self.brokers.topics.get(topic).map_or(0, |metadata| metadata.leaders.len())
    }

    fn enqueue(&mut self, topic: SmolStr, record: Record) {
        self.next += 1;
        self.add(&topic, &record);
        self.sort(topic, record);
    }

    /// Closes the connections, and returns all storage keys that the egress may have written, so that the
    /// caller can delete them.
    pub(super) fn close(mut self, worker: &mut dyn WorkerApi) -> Vec<Vec<u8>> {
        self.brokers.close(worker);
        self.lanes.values_mut().for_each(PartitionLane::dissolve);
        let records = self.lanes.values().map(|lane| &lane.queue).chain(self.unsorted.values()).flatten();
        let id = self.name.as_str();
        let numbers = records.map(|record| record.number).chain(self.finished);
        let keys = numbers.map(|number| Key::Outbox { id, incarnation: OUTBOX, number });
        keys.chain(self.lanes.keys().map(|of| partition_key(id, of))).map(|key| key.to_vec()).collect()
    }

    fn add(&mut self, topic: &SmolStr, record: &Record) {
        self.brokers.watch(topic);
        self.count += 1;
        self.bytes += record.memory_bytes();
    }

    fn finish(&mut self, record: &Record) {
        self.finished.push(record.number);
        self.count -= 1;
        self.bytes -= record.memory_bytes();
    }

    /// Queues a record for its partition, or in `unsorted` while the partitions of its topic are unknown.
    fn sort(&mut self, topic: SmolStr, record: Record) {
        let (id, count) = self.brokers.topics.get(&topic).map_or((0, 0), |it| (it.id, it.leaders.len()));
        match record.partition(count) {
            Some(partition) if !self.unsorted.contains_key(&topic) => {
                let lane = self.lanes.entry(TopicPartition { topic, partition }).or_default();
                lane.topic_id = id;
                lane.queue.push_back(record);
            }
            _ => self.unsorted.entry(topic).or_default().push_back(record),
        }
    }

    fn on_metadata(&mut self, worker: &mut dyn WorkerApi) {
        self.dissolve_lost_lanes(worker);
        for (topic, records) in std::mem::take(&mut self.unsorted) {
            records.into_iter().for_each(|record| self.sort(topic.clone(), record));
        }
        self.forget_unused_topics();
    }

    /// If a topic was created again with fewer partitions, all its queued records are assigned to partitions
    /// again. A batch that was already formed is kept if its partition still exists, because it may already
    /// have reached the new topic.
    fn dissolve_lost_lanes(&mut self, worker: &mut dyn WorkerApi) {
        let mut shrunk = BTreeSet::new();
        for (of, lane) in self.lanes.iter_mut().filter(|(_, lane)| !lane.is_empty()) {
            let Some(topic) = self.brokers.topics.get(&of.topic) else { continue };
            if !usize::try_from(of.partition)
                .is_ok_and(|partition| (1..=partition).contains(&topic.leaders.len()))
            {
                continue;
            }

            // The topic's id is unchanged and a topic never loses partitions, so the metadata is stale. Wait
            // for newer metadata.
            if topic.id != 0 && topic.id == lane.topic_id {
                let text = format!("`{}` no longer has the partition {}", of.topic, of.partition);
                self.brokers.report(self.now, of, AlarmKind::KafkaWaits, text);
                continue;
            }

            lane.give_up_reading(self.now);
            if let Some(count) = lane.take_possible_duplicates() {
                let text = format!(
                    "`{}` was created again without partition {}. {count} results are sent to the new topic, \
                     although they may already have reached the deleted one",
                    of.topic, of.partition
                );
                worker.event(AlarmKind::KafkaDoubt, &text);
            }

            lane.dissolve();
            // Get a new producer id, so that the dissolved batch's sequence numbers are not reused for other
            // records.
            self.producer = None;
            self.brokers.clear_problem(of);
            shrunk.insert(of.topic.clone());
        }

        for topic in shrunk {
            let records = self.unsorted.entry(topic.clone()).or_default();
            for (_, lane) in self.lanes.iter_mut().filter(|(of, _)| of.topic == topic) {
                records.append(&mut lane.queue);
            }
            let by_number: BTreeMap<_, _> = records.drain(..).map(|record| (record.number, record)).collect();
            records.extend(by_number.into_values());
        }
    }

    /// Stops tracking topics that have no waiting records: those that Kafka no longer has, or all of them if
    /// more than `TOPICS_KEPT` are tracked.
    fn forget_unused_topics(&mut self) {
        let is_crowded = self.brokers.topics.len() > TOPICS_KEPT;
        let is_used = |topic: &SmolStr| {
            let is_busy = |lane: &PartitionLane| !lane.is_empty() || lane.is_changed || lane.is_asked;
            self.config.topic.as_ref() == Some(topic)
                || self.unsorted.contains_key(topic)
                || self.lanes.iter().any(|(of, lane)| of.topic == *topic && is_busy(lane))
        };
        let topics =
            self.brokers.topics.iter().filter(|(_, it)| is_crowded || it.error == code::UNKNOWN_TOPIC);
        let unused: Vec<_> =
            topics.map(|(topic, _)| topic).filter(|topic| !is_used(topic)).cloned().collect();
        for topic in unused {
            // Dropping a partition's queue loses its sequence number, so get a new producer id.
            self.lanes.retain(|of, _| of.topic != topic);
            self.producer = None;
            self.brokers.unwatch(&topic);
        }
    }

    fn on_part(&mut self, action: &PartitionRequestKind, part: PartitionEntry, worker: &mut dyn WorkerApi) {
        let now = self.now;
        let of = &part.of;
        let Some(lane) = self.lanes.get_mut(of) else { return };
        lane.is_asked = false;

        let mut delivered = Vec::new();
        match (action, part.error) {
            (PartitionRequestKind::ListOffsets { .. }, 0) if part.offset >= 0 => {
                lane.set_floor(now, part.offset)
            }
            (PartitionRequestKind::Fetch { .. }, 0) => {
                delivered = lane.read_back(now, part.records.clone(), part.offset)
            }
            (
                PartitionRequestKind::Fetch { .. },
                code::OFFSET_OUT_OF_RANGE | code::TOPIC_FORBIDDEN | code::MESSAGE_TOO_LARGE,
            ) => {
                lane.give_up_reading(now);
            }
            (PartitionRequestKind::Fetch { .. }, code::THROTTLED) => {
                let free_at = self.brokers.quota.as_ref().map_or(now, |quota| quota.until);
                lane.on_read_refused(now, free_at);
            }
            (PartitionRequestKind::Produce, 0 | code::DUPLICATE_SEQUENCE) => {
                delivered = lane.acknowledge(now, part.offset)
            }
            (PartitionRequestKind::Produce, code::INVALID_TIMESTAMP) if !self.is_time_refused => {
                worker.event(
                    AlarmKind::KafkaClock,
                    "Kafka refuses this board's timestamps, so records are sent without a timestamp",
                );
                self.is_time_refused = true;
                lane.refuse(part.error);
            }
            (PartitionRequestKind::Produce, error) if lane.is_unfit(error) => {
                if let Some(record) = lane.split() {
                    self.dead_letter(&record, of, error, worker);
                }
            }
            (PartitionRequestKind::Produce, error) if code::STAMP_REFUSED.contains(&error) => {
                lane.dissolve();
                self.producer = None;
                self.brokers.retry(now, &part);
            }
            (PartitionRequestKind::Produce, error) => {
                lane.refuse(error);
                self.brokers.retry(now, &part);
            }
            _ => self.brokers.retry(now, &part),
        }

        if let Some(count) = self.lanes.get_mut(of).and_then(PartitionLane::take_possible_duplicates) {
            let text = format!(
                "partition {} of `{}` may get a batch of {count} results twice: the node could not rule out \
                 that an earlier attempt arrived, and Kafka may no longer detect the duplicate",
                of.partition, of.topic
            );
            worker.event(AlarmKind::KafkaDoubt, &text);
        }

        delivered.iter().for_each(|record| self.finish(record));
        if self.lanes.get(of).is_some_and(|lane| lane.is_empty() || !delivered.is_empty()) {
            self.brokers.clear_problem(of);
        }
    }

    /// Makes a dead letter of a record that Kafka refuses with the code `error`.
    fn dead_letter(&mut self, record: &Record, of: &TopicPartition, error: i16, worker: &mut dyn WorkerApi) {
        let mut text = format!("Kafka refuses the record for `{}`: {}", of.topic, describe(error));
        if error == code::MESSAGE_TOO_LARGE {
            let bytes = record.wire_bytes();
            text += &format!(". Its size is about {bytes} bytes; raise the topic's `max.message.bytes`");
        }

        worker.dead_letter(record.letter(&of.topic), DeadLetterReason::new(DeadLetterKind::Refused, text));
        self.refused += 1;
        self.finish(record);
    }

    /// Sends each idle broker one request for the partitions that it leads. If they need different kinds of
    /// request, the most urgent kind goes first.
    fn ask_leaders(&mut self) {
        let now = self.now;
        let mut led = BTreeMap::<i32, Vec<_>>::new();
        for (of, lane) in &mut self.lanes {
            if let Some(wanted) = lane.next_request(now)
                && let Some(id) = self.brokers.idle_leader(of)
            {
                led.entry(id).or_default().push((wanted, of, lane));
            }
        }

        // E6: a time of -1 means "no timestamp". A broker refuses a time that is far ahead.
        let clock_ms = if self.is_time_refused { None } else { self.clock_ms };
        let time_ms = clock_ms.map_or(-1, |clock_ms| clock_ms + now.as_millis().cast_signed());
        let bytes_max = (self.brokers.sockets.answer_bytes_max / 4).min(REQUEST_BYTES_MAX.get());

        for (id, mut lanes) in led {
            let urgent = if self.brokers.quota.is_some() {
                // While throttled, serve the partition with the oldest record. Otherwise the first partition
                // would get a new batch during each throttle, and starve the others.
                lanes.sort_by_key(|(_, _, lane)| lane.oldest());
                lanes.first().map(|(wanted, ..)| *wanted)
            } else {
                lanes.iter().map(|(wanted, ..)| *wanted).min()
            };
            let Some(urgent) = urgent else { continue };

            let mut parts = Vec::new();
            let mut bytes = 0;
            for (_, of, lane) in lanes.into_iter().filter(|(wanted, ..)| *wanted == urgent) {
                let part = match urgent {
                    LaneRequestKind::Floor => PartitionEntry::at(of, LATEST),
                    LaneRequestKind::Send => {
                        PartitionEntry { records: lane.send(time_ms), ..PartitionEntry::at(of, 0) }
                    }
                    LaneRequestKind::ReadBack => PartitionEntry::at(of, lane.reading_from()),
                };
                lane.is_asked = true;
                bytes += part.records.len();
                parts.push(part);
                // End the request when it is full. A fetch that looks for a sent batch covers one partition,
                // because only the first is sure to get a whole batch.
                if urgent == LaneRequestKind::ReadBack || bytes >= REQUEST_BYTES_MAX.get() {
                    break;
                }
            }
            parts.sort_by(|one, other| one.of.cmp(&other.of));

            let action = match urgent {
                LaneRequestKind::Floor => PartitionRequestKind::ListOffsets { is_read_committed: false },
                LaneRequestKind::Send => PartitionRequestKind::Produce,
                LaneRequestKind::ReadBack => PartitionRequestKind::Fetch {
                    wait_ms: 0,
                    bytes_max,
                    partition_bytes_max: bytes_max,
                    is_read_committed: false,
                },
            };
            self.brokers.ask_about(now, id, action, parts);
        }
    }
}

impl Connector for Producer {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Committed { epoch } => {
                self.lanes.values_mut().for_each(|lane| lane.commit(epoch))
            }
            ConnectorInput::Notice(ConnectorNotice::Clock(WallClock { at, unix_ms, source })) => {
                let clock_ms = unix_ms.cast_signed() - at.as_millis().cast_signed();
                self.clock_ms = (source != ClockSyncStatus::Guess).then_some(clock_ms);
            }
            ConnectorInput::Stop { deadline } => self.stop_deadline = Some(deadline),
            input => self.brokers.handle_input(now, input),
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let stop = self.stop_deadline.filter(|deadline| self.now < *deadline);
        stop.into_iter().chain(self.brokers.poll_timeout()).min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.brokers.handle_timeout(now);
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.now = now;
        while let Some(answer) = self.brokers.poll_answer() {
            match answer {
                BrokerResponse::Metadata => self.on_metadata(worker),
                BrokerResponse::ProducerId(id, epoch) => self.producer = Some((id, epoch)),
                BrokerResponse::Part { action, part, .. } => self.on_part(&action, part, worker),
                BrokerResponse::GroupRights(_) | BrokerResponse::Topic(..) => {}
            }
        }
        self.brokers.advance(now);
        if self.producer.is_none() && self.count > 0 {
            self.brokers.ask_for_producer_id(now);
        }
        self.ask_leaders();
        self.brokers.flush(worker);
        let changes = |lane: &PartitionLane| lane.is_changed || self.producer.is_some() && lane.can_form(now);
        self.has_lane_changes = self.lanes.values().any(changes);
    }

    fn handle_outgoing(
        &mut self,
        _: Instant,
        value: OutgoingValue<'_>,
        _: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        let (topic, record) = Record::from_value(&self.config, self.next, &value)
            .map_err(|error| SendError::Unfit(error.to_string()))?;
        if !value.has_room {
            return Err(SendError::NoRoom { time_ms: None });
        }
        self.enqueue(topic, record);
        Ok(())
    }

    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        let id = self.name.as_str();
        let key = |number| Key::Outbox { id, incarnation: OUTBOX, number };
        self.finished.drain(..).for_each(|number| frame.delete(&key(number)));
        let queues = self.lanes.iter().map(|(of, lane)| (&of.topic, &lane.queue)).chain(&self.unsorted);
        for (topic, queue) in queues {
            for record in queue.iter().rev().take_while(|record| record.number >= self.cut) {
                frame.put(&key(record.number), |out| record.encode(topic, out));
            }
        }
        // Keep batches small enough to be fetched again, which the egress does to check whether one has
        // arrived.
        let bytes_max = self.config.batch_bytes_max.min(self.brokers.sockets.answer_bytes_max / 2);
        for (of, lane) in &mut self.lanes {
            if let Some(producer) = self.producer
                && lane.can_form(self.now)
            {
                lane.form(self.now, epoch, producer, bytes_max);
            }
            if std::mem::take(&mut lane.is_changed) {
                match lane.stored(&of.topic) {
                    Some(batch) => frame.put(&partition_key(id, of), |out| encode(&batch, out)),
                    None => frame.delete(&partition_key(id, of)),
                }
            }
        }
        self.cut = self.next;
        self.has_lane_changes = false;
    }

    fn condition(&self) -> ConnectorCondition {
        let held = self.brokers.memory_bytes();
        // Treat a missing topic or a tight quota like an unreachable broker, so that the waiting results are
        // spilled from memory to disk.
        let is_away = self.brokers.failure().is_some()
            || self.brokers.problems().next().is_some()
            || self.brokers.quota.as_ref().is_some_and(ThrottledPeriod::is_tight);
        ConnectorCondition {
            bytes: MemoryUse { all: self.bytes + held, held, outbox: self.bytes },
            is_dirty: self.cut < self.next || self.has_lane_changes,
            is_away,
            is_closed: false,
            delays_stop: self.count > 0
                && !is_away
                && self.stop_deadline.is_some_and(|deadline| self.now < deadline),
        }
    }

    fn unsent(&self) -> u64 {
        self.count
    }

    fn drop_unsent(&mut self, _: Instant) -> u64 {
        let mut dropped: Vec<_> = std::mem::take(&mut self.unsorted).into_values().flatten().collect();
        for (of, lane) in &mut self.lanes {
            // A batch in flight stays, because its answer would be mistaken for the answer to the next batch.
            if !lane.is_asked {
                lane.dissolve();
                self.brokers.clear_problem(of);
            }
            dropped.extend(std::mem::take(&mut lane.queue));
        }
        // Get a new producer id, so that a dropped batch's sequence numbers are not reused for other records.
        self.producer = None;
        for record in &dropped {
            self.finish(record);
        }
        self.forget_unused_topics();
        self.refused += dropped.len() as u64;
        dropped.len() as u64
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let outbox_in_flight = self.lanes.values().map(|lane| lane.in_batch() as u64).sum();
        let mut status = self.brokers.status(ConnectorStatus { outbox_in_flight, ..general });
        status.published = status.published.saturating_sub(self.refused);
        status.problems.extend(self.stranded.clone());
        Some(status)
    }
}

/// No further batch is added to a produce request once it has this many bytes.
const REQUEST_BYTES_MAX: Limit<usize> = Limit { real: 512 * 1024, tiny: 1024 };
/// If the egress tracks more topics than this, it forgets those without waiting records.
const TOPICS_KEPT: usize = 256;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fogfun_core::connector::format::PayloadFormat;

    use super::*;
    use crate::config::{ClusterConfig, KafkaConfig, Role};

    fn producer(stored: StoredEntries) -> Producer {
        let egress =
            EgressConfig { topic: Some("named".into()), format: PayloadFormat::Raw, batch_bytes_max: 1 };
        let name = TypeName::from_static("a/out");
        let now = Instant::MIN;
        let cluster =
            ClusterConfig { bootstrap: Vec::new(), client_id: String::new(), tls: None, login: None };
        let config = KafkaConfig { name: name.clone(), cluster, role: Role::Egress(egress.clone()) };
        Producer::new(now, name, egress, Brokers::new(now, Arc::new(config), 1, 0), stored)
    }

    #[test]
    fn a_new_record_does_not_join_a_stored_batch_that_has_lost_its_records() {
        let batch =
            StoredBatch { topic: "t", producer: 1, epoch: 2, sequence: 3, floor: 4, numbers: vec![5, 6] };
        let key = partition_key("a/out", &TopicPartition { topic: "t".into(), partition: 0 });

        let producer = producer(vec![(key.to_vec(), minicbor::to_vec(batch).unwrap())]);

        assert_eq!(producer.next, 7);
    }

    #[test]
    fn a_deleted_topic_is_forgotten_unless_the_module_names_it_or_results_wait() {
        let now = Instant::MIN;
        let mut producer = producer(Vec::new());
        producer.unsorted.insert("waiting".into(), VecDeque::new());
        for topic in ["idle", "named", "waiting"] {
            producer.brokers.topics.entry(topic.into()).or_default().error = code::UNKNOWN_TOPIC;
            let of = TopicPartition { topic: topic.into(), partition: -1 };
            producer.brokers.report(now, &of, AlarmKind::KafkaWaits, topic.to_owned());
        }
        producer.forget_unused_topics();
        assert_eq!(producer.brokers.problems().map(|it| &it.text).collect::<Vec<_>>(), ["named", "waiting"]);
    }
}
