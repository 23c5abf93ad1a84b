//! A Kafka ingress: reads all partitions of its topics, and commits their offsets in the node's log,
//! atomically with the records' effects (I1).
//!
//! ```text
//! start position or stored offset ─▶ fetch ─▶ queue ─ a slice per turn ─▶ worker ─▶ frame ─▶ group's offset
//! ```
//! Invariants:
//! - A partition has at most one request in flight, or one answer in the queue, apart from a query that
//!   only measures its lag.
//! - `next` moves past a record in the epoch that accepts it.
//! - I6: the queue is emptied when the worker stops accepting records, and fetched again later.

use std::collections::{BTreeMap, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, ConnectorProblem, ConnectorStatus, WorkerStatus};
use fogfun_core::connector::io::{ConnectorInput, ConnectorNotice, IntakeState};
use fogfun_core::connector::{Connector, ConnectorCondition, MemoryUse, StoredEntries, WorkerApi};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::value::{Envelope, encode};
use fogfun_core::value::TypeName;
use smol_str::SmolStr;

use super::batch::{BatchError, FetchedRecords, Record};
use super::brokers::{BrokerResponse, Brokers};
use super::config::{EARLIEST, IngressConfig, LATEST, StartPosition, TopicConfig};
use super::offsets::describe_gap;
use super::values::{RecordFingerprint, partition_key, position_of, topic_number};
use super::wire::{PartitionEntry, PartitionRequestKind, TopicPartition, code};

mod held_topics;
mod identity;
mod lag;
mod pace;
mod partition;
mod records;
mod requests;
mod skip;
#[cfg(test)]
mod tests;

use held_topics::HeldTopics;
use identity::TopicRecreationDetector;
use lag::{LagMonitor, MEASURE_EVERY};
use pace::{IngressThrottle, TopicScheduler};
use partition::{EndOffsetKind, Partition, SeekTarget};

/// Where and how a record was read.
#[derive(Clone, Copy)]
pub(super) struct RecordOrigin {
    partition: i32,
    pub(super) is_transactional: bool,
    /// Whether the record was already in its partition at the first fetch after the node's start.
    is_queued: bool,
}

/// A callback that consumes one fetched record, given its topic and origin. Returns about how many bytes of
/// memory the record now uses.
type RecordHandler<'a> = dyn FnMut(&TopicConfig, RecordOrigin, &Record, &mut dyn WorkerApi) -> usize + 'a;

pub(super) struct Consumer {
    /// The id under which the offsets are stored.
    name: TypeName,
    config: IngressConfig,
    brokers: Brokers,
    partitions: BTreeMap<TopicPartition, Partition>,
    /// The partitions that no longer exist, whose stored offsets the next commit deletes.
    removed: Vec<TopicPartition>,
    /// Fetched records that have not been passed to the worker yet: the partition, its records, and the index
    /// of its topic in `config.topics`.
    queue: VecDeque<(TopicPartition, FetchedRecords, usize)>,
    /// The offsets that were stored with each epoch that is not committed yet. They are reported to Kafka
    /// only after the commit.
    cuts: VecDeque<(Epoch, TopicPartition, i64)>,
    intake: IntakeState,
    pace: IngressThrottle,
    held: HeldTopics,
    turns: TopicScheduler,
    /// The time of the last `flush` call, for methods that are not passed the time.
    now: Instant,
    /// The earliest time for the next offset commit to the consumer group; `None` once it has passed.
    report_at: Option<Instant>,
    /// When to commit the offsets to the consumer group again although they have not changed. An operator may
    /// have reset them, and Kafka drops them after a week.
    repeat_at: Option<Instant>,
    /// The earliest time at which to query the partitions' end offsets again, to measure the lag.
    measure_at: Option<Instant>,
    backlog: LagMonitor,
    /// Randomly chooses the partition that comes first in a fetch.
    random: fastrand::Rng,
    stop_deadline: Option<Instant>,
    /// The last report of records that Kafka deleted before they were read.
    gap: Option<ConnectorProblem>,
    /// The last report of a partition that has lost records which the ingress had read.
    shrinkage: Option<ConnectorProblem>,
    tombstones_ignored: u64,
}

impl Consumer {
    pub(super) fn new(
        now: Instant,
        name: TypeName,
        config: IngressConfig,
        brokers: Brokers,
        stored: StoredEntries,
    ) -> Self {
        let mut partitions = BTreeMap::new();
        for (key, value) in stored {
            if let Some((number, partition, position)) = position_of(&key, &value)
                && let Some(topic) = config.topics.iter().find(|topic| topic_number(&topic.name) == number)
            {
                let of = TopicPartition { topic: topic.name.clone(), partition };
                partitions.insert(of, Partition::stored(&position));
            }
        }

        let shrinkage = partitions.iter().find(|(_, partition)| partition.has_shrunk).map(|(of, _)| {
            let text = format!(
                "partition {} of `{}` has lost records that the node had read, or its topic was created again",
                of.partition, of.topic
            );
            ConnectorProblem { kind: AlarmKind::KafkaShrunk.into(), text, since_ms: now.as_millis() }
        });

        let gap = missed(&partitions).map(describe_gap);
        let gap = gap.map(|text| ConnectorProblem {
            kind: AlarmKind::KafkaGap.into(),
            text,
            since_ms: now.as_millis(),
        });

        let intake = IntakeState::Open;
        let random = fastrand::Rng::with_seed(0);
        Self {
            turns: TopicScheduler::new(config.topics.len()),
            name,
            config,
            brokers,
            partitions,
            removed: Vec::new(),
            queue: VecDeque::new(),
            cuts: VecDeque::new(),
            intake,
            pace: IngressThrottle::default(),
            held: HeldTopics::default(),
            now,
            report_at: None,
            repeat_at: None,
            measure_at: None,
            backlog: LagMonitor::default(),
            random,
            stop_deadline: None,
            gap,
            shrinkage,
            tombstones_ignored: 0,
        }
    }

    pub(super) fn flush_into(
        &mut self,
        now: Instant,
        worker: &mut dyn WorkerApi,
        take: &mut RecordHandler<'_>,
    ) {
        self.now = now;
        while let Some(answer) = self.brokers.poll_answer() {
            match answer {
                BrokerResponse::Metadata => self.discover(worker),
                BrokerResponse::Part { action, asked, part } => self.on_part(&action, asked, part, worker),
                BrokerResponse::ProducerId(..)
                | BrokerResponse::GroupRights(_)
                | BrokerResponse::Topic(..) => {}
            }
        }
        self.observe_backlog();
        self.accept_slice(worker, take);
        self.observe_backlog();
        if self.backlog.is_empty() {
            self.held.on_all_read();
        }
        self.brokers.advance(now);
        self.ask_coordinator();
        if self.stop_deadline.is_none() {
            self.ask_for_ends();
            self.ask_leaders();
        }
        self.brokers.flush(worker);
    }

    /// Whether each partition is read to its end, or no topic exists.
    pub(super) fn has_read_all(&self) -> bool {
        let is_read = |partition: &Partition| partition.end.is_some_and(|end| partition.next >= end);
        self.brokers.topics.values().all(|topic| topic.error == code::UNKNOWN_TOPIC)
            || !self.partitions.is_empty() && self.partitions.values().all(is_read)
    }

    /// Whether the ingress has read what its topics held when the node started. A topic that is missing or
    /// forbidden counts as empty.
    fn has_caught_up(&self) -> bool {
        self.brokers.topics.iter().all(|(topic, metadata)| match metadata.error {
            0 | code::LEADER_NOT_AVAILABLE => {
                let mut partitions = self.partitions.iter().filter(|(of, _)| of.topic == *topic);
                !metadata.leaders.is_empty() && partitions.all(|(_, partition)| partition.has_caught_up())
            }
            _ => true,
        })
    }

    /// Closes the connections, and returns all storage keys that the ingress may have written, so that the
    /// caller can delete them.
    pub(super) fn close(self, worker: &mut dyn WorkerApi) -> Vec<Vec<u8>> {
        self.brokers.close(worker);
        let all = self.partitions.keys().chain(&self.removed);
        all.map(|of| partition_key(self.name.as_str(), of).to_vec()).collect()
    }

    /// Adds the partitions that the metadata shows. I2: only those that a topic has when it is first seen
    /// begin at the start position. A partition that is added later is read from its beginning.
    fn discover(&mut self, worker: &mut dyn WorkerApi) {
        if let Some(id) = &self.config.stored_as
            && self.partitions.is_empty()
        {
            let text =
                format!("`storedAs: {id}` has no stored offsets, so reading begins at `startupPosition`");
            worker.event(AlarmKind::KafkaNoOffsets, &text);
        }

        for topic in self.forget_replaced_topics() {
            let text =
                format!("`{topic}` was replaced after its offsets were stored; it is read from the start");
            worker.event(AlarmKind::KafkaNewTopic, &text);
        }

        for (topic, metadata) in &self.brokers.topics {
            let of = |partition| TopicPartition { topic: topic.clone(), partition };
            let is_new = self.partitions.get(&of(0)).map(|first| first.is_new);
            let is_missing = [code::UNKNOWN_TOPIC, code::LEADER_NOT_AVAILABLE].contains(&metadata.error);
            if is_missing && is_new.is_none() && !matches!(self.config.start, StartPosition::Time(0..)) {
                self.partitions.insert(of(0), Partition { is_dirty: true, ..Partition::at(EARLIEST) });
            }

            for (index, _) in (0..).zip(&metadata.leaders) {
                let partition = self.partitions.entry(of(index)).or_insert_with(|| match is_new {
                    Some(is_new) => Partition { is_new, ..Partition::at(EARLIEST) },
                    None => Partition { is_new: true, ..start_of(&self.config, &of(index), worker) },
                });
                if partition.topic_id == 0 {
                    partition.topic_id = half(metadata.id);
                }
            }
        }

        self.store_starts();
    }

    /// Drops the offsets of each topic that was deleted and created again, as its new topic id shows. Returns
    /// those topics.
    fn forget_replaced_topics(&mut self) -> Vec<SmolStr> {
        let mut replaced = Vec::new();
        for (topic, metadata) in &self.brokers.topics {
            let first = TopicPartition { topic: topic.clone(), partition: 0 };
            let topic_id = half(metadata.id);
            if topic_id == 0
                || self.partitions.get(&first).is_none_or(|it| [0, topic_id].contains(&it.topic_id))
            {
                continue;
            }
            let before = missed(&self.partitions).unwrap_or(0);
            self.queue.retain(|(of, ..)| of.topic != *topic);
            self.cuts.retain(|(_, of, _)| of.topic != *topic);
            self.removed.extend(self.partitions.keys().filter(|of| of.topic == *topic).cloned());
            self.partitions.retain(|of, _| of.topic != *topic);
            let missed = Some(before - missed(&self.partitions).unwrap_or(0)).filter(|count| *count > 0);
            self.partitions
                .insert(first, Partition { topic_id, missed, is_dirty: true, ..Partition::at(EARLIEST) });
            replaced.push(topic.clone());
        }
        self.removed.iter().for_each(|of| self.brokers.clear_problem(of));
        replaced
    }

    /// Marks a new topic's start offsets for storing, once they are known for all its partitions.
    fn store_starts(&mut self) {
        let seeking = self.partitions.iter().filter(|(_, it)| it.is_new && it.seek.is_some());
        let seeking: Vec<_> = seeking.map(|(of, _)| of.topic.clone()).collect();
        for (_, partition) in
            self.partitions.iter_mut().filter(|(of, it)| it.is_new && !seeking.contains(&of.topic))
        {
            partition.is_new = false;
            partition.is_dirty = true;
        }
    }

    fn on_part(
        &mut self,
        action: &PartitionRequestKind,
        asked: i64,
        part: PartitionEntry,
        worker: &mut dyn WorkerApi,
    ) {
        let now = self.now;
        let reset = Some(SeekTarget::Time(self.config.reset));
        let Some(partition) = self.partitions.get_mut(&part.of) else { return };

        if let PartitionRequestKind::OffsetCommit(_) = action {
            // Do not blame the consumer group for a missing or forbidden topic: the metadata or a fetch
            // reports that. The offsets are committed again later.
            let error = if code::OF_TOPIC.contains(&part.error) { 0 } else { part.error };
            partition.reported = (error == 0).then_some(asked);
            return self.brokers.note_group(now, error);
        }
        if let PartitionRequestKind::ListOffsets { .. } = action
            && let Some(end) = partition.asked_end.take()
        {
            return self.on_end(end, &part);
        }

        partition.is_busy = false;
        match &mut self.brokers.quota {
            Some(quota) if part.error == code::THROTTLED => quota.on_fetch_refused(now),
            Some(quota) if !part.records.is_empty() => quota.on_records(),
            _ => {}
        }

        match (action, part.error, partition.seek) {
            (PartitionRequestKind::OffsetFetch(_), error, seek) => {
                self.brokers.note_group(now, error);
                match (error, seek) {
                    (0, Some(SeekTarget::Group)) if part.offset < 0 => {
                        partition.seek = reset;
                        warn_if_left_out(&self.config, &part.of, worker);
                    }
                    (0, Some(SeekTarget::Group)) => self.move_to(&part.of, part.offset, worker),
                    _ => {}
                }
            }
            (PartitionRequestKind::ListOffsets { .. }, 0, Some(SeekTarget::Time(time))) if time == asked => {
                match part.offset {
                    // The offset `next` was out of range, but not below the partition's start. So the
                    // partition may have shrunk: look up its end.
                    start @ 0.. if time == EARLIEST && start <= partition.next => {
                        partition.seek = Some(SeekTarget::Back)
                    }
                    0.. if time == EARLIEST && partition.next >= 0 && self.config.skips_after_gap => {
                        partition.seek = Some(SeekTarget::Time(LATEST));
                    }
                    0.. => self.move_to(&part.of, part.offset, worker),
                    // No record is at or after the start date, so reading begins at the end.
                    _ if time >= 0 => partition.seek = Some(SeekTarget::Time(LATEST)),
                    _ => self.brokers.retry(now, &part),
                }
            }
            (PartitionRequestKind::ListOffsets { .. }, 0, Some(SeekTarget::Back))
                if asked == LATEST && part.offset >= 0 =>
            {
                partition.end = Some(part.offset);
                let offset = part.offset.min(partition.next);
                self.move_to(&part.of, offset, worker);
            }
            // Ignore an offset that is no longer wanted, because its topic was replaced after the request.
            (PartitionRequestKind::ListOffsets { .. }, 0, _) => {}
            (PartitionRequestKind::Fetch { .. }, _, None)
                if partition.identity.unchecked_offset() == Some(asked) =>
            {
                self.check_witness(part, worker);
            }
            (PartitionRequestKind::Fetch { .. }, _, seek) if seek.is_some() || asked != partition.next => {}
            (PartitionRequestKind::Fetch { .. }, 0, _) if part.last_epoch.is_some() => {
                partition.last_epoch = part.last_epoch;
                let offset = part.offset.min(partition.next);
                self.move_to(&part.of, offset, worker);
            }
            (PartitionRequestKind::Fetch { .. }, 0, _) => self.on_fetched(part),
            (PartitionRequestKind::Fetch { .. }, code::OFFSET_OUT_OF_RANGE, _) => {
                partition.seek = Some(SeekTarget::Time(EARLIEST));
                partition.last_epoch = None;
                // Refresh the metadata, because the topic may have been deleted and created again.
                self.brokers.forget_leader(&part.of);
            }
            (PartitionRequestKind::Fetch { .. }, code::MESSAGE_TOO_LARGE, _) if !partition.is_suspect => {
                partition.is_suspect = true
            }
            (PartitionRequestKind::Fetch { .. }, code::MESSAGE_TOO_LARGE, _) => {
                let error = BatchError::TooLarge(self.brokers.sockets.answer_bytes_max);
                self.on_unreadable_batch(&part.of, &error, None, worker);
            }
            _ => {
                if part.error != code::THROTTLED {
                    partition.identity.doubt();
                }
                self.brokers.retry(now, &part);
            }
        }
    }

    /// Handles a successful fetch: notes where the partition ends, and queues its records for the worker.
    fn on_fetched(&mut self, part: PartitionEntry) {
        let now = self.now;
        let Some(partition) = self.partitions.get_mut(&part.of) else { return };

        partition.end = Some(part.high_watermark);
        partition.set_readable_end(part.offset);
        partition.wanted_end = None;
        partition.is_suspect = false;
        partition.end_at_start = Some(partition.end_at_start.unwrap_or(part.offset).min(part.offset));
        let since = partition.held_up.filter(|it| it.0 == part.offset).map_or(now, |it| it.1);
        partition.held_up = (part.offset < part.high_watermark).then_some((part.offset, since));

        if part.records.is_empty() && partition.held_up.is_some() && now >= since + TRANSACTION_TIME {
            let text = format!(
                "an open transaction blocks partition {} of `{}` at offset {}",
                part.of.partition, part.of.topic, part.offset
            );
            self.brokers.report(now, &part.of, AlarmKind::KafkaTransaction, text);
        } else if part.records.is_empty() {
            self.brokers.clear_problem(&part.of);
        } else if self.intake != IntakeState::Closed
            && self.stop_deadline.is_none()
            && let Some(index) = self.config.topics.iter().rposition(|it| it.name == part.of.topic)
        {
            partition.is_busy = true;
            self.queue.push_back((part.of, FetchedRecords::new(part.records, part.aborted), index));
        }
    }

    /// Handles the answer to a query that measures the lag.
    fn on_end(&mut self, end: EndOffsetKind, part: &PartitionEntry) {
        // The interval counts from the answer, so that a slow broker has time for fetches too.
        self.measure_at = Some(self.now + MEASURE_EVERY);
        let Some(partition) = self.partitions.get_mut(&part.of) else { return };
        if part.error != 0 {
            // Only a fetch reports a partition's error, because only a fetch clears the report.
            partition.identity.doubt();
            return match part.error {
                code::NETWORK | code::THROTTLED => self.brokers.retry(self.now, part),
                _ => self.brokers.forget_leader(&part.of),
            };
        }
        if end == EndOffsetKind::HighWatermark {
            partition.end = Some(part.offset);
        }
        if end == EndOffsetKind::HighWatermark && self.config.is_read_committed {
            partition.wanted_end.get_or_insert(EndOffsetKind::LastStable);
        } else {
            partition.set_readable_end(part.offset);
        }
    }

    /// Updates the backlog. It begins anew after an outage of Kafka, which has its own alarm.
    fn observe_backlog(&mut self) {
        if self.brokers.failure().is_some() {
            self.backlog = LagMonitor::default();
        } else {
            self.backlog.observe(self.now, self.partitions.values());
        }
    }

    /// Reports a partition whose last read record (its *witness*) has been replaced by a different record at
    /// the same offset.
    fn check_witness(&mut self, part: PartitionEntry, worker: &mut dyn WorkerApi) {
        if ![0, code::OFFSET_OUT_OF_RANGE, code::MESSAGE_TOO_LARGE].contains(&part.error) {
            return self.brokers.retry(self.now, &part);
        }
        let Some(partition) = self.partitions.get_mut(&part.of) else { return };
        let fetched = FetchedRecords::new(part.records, Vec::new());
        if let Some(offset) = partition.identity.check(fetched, self.brokers.sockets.answer_bytes_max) {
            partition.has_shrunk = true;
            partition.is_dirty = true;
            let text = format!(
                "partition {} of `{}` has a different record at offset {} than when the node read it: the \
                 topic was created again, or has lost records. Reading continues at {}, and skips the new \
                 records before that offset",
                part.of.partition, part.of.topic, offset, partition.next
            );
            self.report_shrinkage(text, worker);
        }
    }

    fn report_shrinkage(&mut self, text: String, worker: &mut dyn WorkerApi) {
        worker.event(AlarmKind::KafkaShrunk, &text);
        self.shrinkage = Some(ConnectorProblem {
            kind: AlarmKind::KafkaShrunk.into(),
            text,
            since_ms: self.now.as_millis(),
        });
    }

    /// Ends the search for a partition's position, and continues reading at `offset`. I5: reports it if that
    /// skips records which Kafka has deleted, or goes back because the partition has shrunk.
    fn move_to(&mut self, of: &TopicPartition, offset: i64, worker: &mut dyn WorkerApi) {
        let Some(partition) = self.partitions.get_mut(of) else { return };
        let from = std::mem::replace(&mut partition.next, offset);
        let is_new = partition.is_new;
        partition.seek = None;
        partition.identity = TopicRecreationDetector::default();
        partition.is_dirty = !is_new;

        let has_skipped = self.config.skips_after_gap && from >= 0;
        // I2: a partition that was added to a known topic should be read from offset 0, so count any records
        // before `offset` as missed.
        let from = if is_new { from } else { from.max(0) };
        if offset < from {
            partition.has_shrunk = true;
            let text = format!(
                "partition {} of `{}` has shrunk: the node was at offset {from}, and continues at {offset}",
                of.partition, of.topic
            );
            self.report_shrinkage(text, worker);
        } else if from >= 0 && offset > from {
            partition.missed = Some(partition.missed.unwrap_or(0).saturating_add(offset - from));
            let place = if has_skipped {
                "its end, as set by `autoOffsetResetPosition`"
            } else if self.config.skips_after_gap {
                "its beginning"
            } else {
                "its beginning, unless `autoOffsetResetPosition` is `latest`"
            };
            let since_ms = self.gap.as_ref().map_or(self.now.as_millis(), |it| it.since_ms);
            let all = missed(&self.partitions).unwrap_or(0);
            let text = format!(
                "partition {} of `{}` no longer has offset {from}, so reading continues at {offset} ({place}); \
                 up to {all} records were missed in all",
                of.partition, of.topic
            );
            worker.event(AlarmKind::KafkaGap, &text);
            self.gap = Some(ConnectorProblem { kind: AlarmKind::KafkaGap.into(), text, since_ms });
        }

        if is_new {
            self.store_starts();
        }
    }

    /// Passes a limited number of bytes of the fetched records to the worker, which then decides whether it
    /// can accept more.
    fn accept_slice(&mut self, worker: &mut dyn WorkerApi, take: &mut RecordHandler<'_>) {
        let bytes_max = self.brokers.sockets.answer_bytes_max;
        let mut room = (bytes_max / 4).min(SLICE_BYTES_MAX);
        self.pace.update(self.now, worker.functions().messages_waiting());
        // A retried dead letter may have led to an outrun egress, which says nothing about the next topic.
        worker.functions().take_outrun_egress();

        while self.intake == IntakeState::Open
            && self.pace.held_until().is_none()
            && room > 0
            && let Some(position) = self.next_in_queue()
            && let Some((of, mut fetched, index)) = self.queue.remove(position)
            && let Some(partition) = self.partitions.get_mut(&of)
            && let Some(topic) = self.config.topics.get(index)
        {
            let before = partition.next;
            let mut last = None;
            let end = loop {
                match fetched.read(&mut partition.next, bytes_max) {
                    Ok(Some(record)) if record.value.is_none() && topic.ignores_tombstones => {
                        self.tombstones_ignored += 1;
                        last = Some(record);
                    }
                    Ok(Some(record)) => {
                        let origin = RecordOrigin {
                            partition: of.partition,
                            is_transactional: fetched.is_transactional(),
                            is_queued: partition.end_at_start.is_some_and(|end| record.offset < end),
                        };
                        let bytes = take(topic, origin, &record, worker);
                        room = room.saturating_sub(bytes);
                        last = Some(record);
                    }
                    end => break Some(end),
                }
                if room == 0 {
                    break None;
                }
            };

            if before != partition.next {
                partition.last_epoch = fetched.leader_epoch;
            }
            if let Some(last) = last {
                let witness = (partition.topic_id == 0).then(|| RecordFingerprint::new(&last));
                partition.identity = TopicRecreationDetector::just_read(witness);
            }
            partition.is_busy = end.is_none();
            partition.is_dirty |= before != partition.next;
            if let Some(egress) = worker.functions().take_outrun_egress() {
                self.held.hold(index, egress);
            }

            match end {
                None => self.queue.push_front((of, fetched, index)),
                Some(Ok(_)) => self.brokers.clear_problem(&of),
                Some(Err(error)) => self.on_unreadable_batch(&of, &error, fetched.batch_end, worker),
            }
        }
    }

    /// Chooses the queue's entry whose records are passed to the worker next.
    fn next_in_queue(&mut self) -> Option<usize> {
        let topics = self.queue.iter().map(|it| it.2).enumerate();
        let mut ready = topics.filter(|(_, topic)| !self.held.contains(*topic));
        let turn = self.turns.take(self.now, ready.clone().map(|(_, topic)| topic))?;
        ready.nth(turn).map(|(position, _)| position)
    }

    fn clear_queue(&mut self) {
        for (of, ..) in self.queue.drain(..) {
            self.partitions.entry(of).and_modify(|partition| partition.is_busy = false);
        }
    }

    /// The number of offsets that the ingress has yet to read, over all partitions. `None` until it has begun
    /// to read every partition, and while Kafka is unreachable.
    fn lag(&self) -> Option<u64> {
        let mut lag = 0_u64;
        for partition in self.partitions.values().filter(|it| it.is_new || it.next >= 0) {
            let behind = partition.committed.and(partition.end)?.saturating_sub(partition.next);
            lag = lag.saturating_add(behind.try_into().unwrap_or(0));
        }
        (!self.partitions.is_empty() && self.brokers.failure().is_none()).then_some(lag)
    }
}

fn missed(partitions: &BTreeMap<TopicPartition, Partition>) -> Option<i64> {
    partitions.values().filter_map(|partition| partition.missed).reduce(i64::saturating_add)
}

/// The lower 64 bits of a Kafka topic id. Only these are stored with the offsets.
fn half(id: u128) -> u64 {
    u64::try_from(id & u128::from(u64::MAX)).unwrap_or(0)
}

/// The initial state of a partition whose topic the ingress sees for the first time: it starts at the
/// configured `startupPosition`.
fn start_of(config: &IngressConfig, of: &TopicPartition, worker: &mut dyn WorkerApi) -> Partition {
    let seek = match &config.start {
        StartPosition::Time(time) => SeekTarget::Time(*time),
        StartPosition::Offsets(all) => {
            match all.iter().rfind(|it| (&it.0, it.1) == (&of.topic, of.partition)) {
                Some((.., offset)) => return Partition::at(*offset),
                None if config.group.is_some() => SeekTarget::Group,
                None => {
                    warn_if_left_out(config, of, worker);
                    SeekTarget::Time(config.reset)
                }
            }
        }
    };
    Partition { seek: Some(seek), ..Partition::at(EARLIEST) }
}

/// Reports a partition that has an offset neither in `specific-offsets` nor in the group.
fn warn_if_left_out(config: &IngressConfig, of: &TopicPartition, worker: &mut dyn WorkerApi) {
    if matches!(&config.start, StartPosition::Offsets(all) if !all.is_empty()) {
        let place = if config.reset == LATEST { "end, and skips its existing records" } else { "beginning" };
        let text = format!(
            "`specific-offsets` leaves out partition {} of `{}`, so the ingress starts at its {place}",
            of.partition, of.topic
        );
        worker.event(AlarmKind::KafkaLeftOut, &text);
    }
}

impl Connector for Consumer {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Committed { epoch } => {
                while let Some((_, of, next)) = self.cuts.pop_front_if(|(cut, ..)| *cut <= epoch) {
                    self.partitions.entry(of).and_modify(|partition| partition.committed = Some(next));
                }
            }
            ConnectorInput::Notice(ConnectorNotice::LossAccepted) => {
                self.partitions.values_mut().for_each(Partition::accept_loss);
                self.gap = None;
                self.shrinkage = None;
            }
            ConnectorInput::Notice(ConnectorNotice::CaughtUp { egress }) => self.held.on_caught_up(egress),
            ConnectorInput::Intake(intake) => self.intake = intake,
            ConnectorInput::Stop { deadline } => {
                self.stop_deadline = Some(deadline);
                self.report_at = None;
            }
            input => self.brokers.handle_input(now, input),
        }
        if self.intake == IntakeState::Closed || self.stop_deadline.is_some() {
            self.clear_queue();
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let has_records = self.queue.iter().any(|(.., topic)| !self.held.contains(*topic));
        let slice = (self.intake == IntakeState::Open && has_records)
            .then(|| self.pace.held_until().unwrap_or(self.now));
        let stop = self.stop_deadline.filter(|deadline| self.now < *deadline);
        let own = [slice, stop, self.report_at, self.repeat_at, self.measure_at, self.brokers.poll_timeout()];
        self.partitions.values().map(|partition| partition.stopped_until).chain(own).flatten().min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        if self.repeat_at.take_if(|at| *at <= now).is_some() {
            self.partitions.values_mut().for_each(|partition| partition.reported = None);
        }
        let stopped = self.partitions.values_mut().map(|partition| &mut partition.stopped_until);
        stopped
            .chain([&mut self.report_at, &mut self.measure_at])
            .for_each(|time| _ = time.take_if(|at| *at <= now));
        self.brokers.handle_timeout(now);
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.flush_into(now, worker, &mut records::accept);
    }

    fn accept_again(&mut self, undecoded: &Envelope, worker: &mut dyn WorkerApi) {
        records::accept_again(&self.config.topics, undecoded, worker);
    }

    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        for of in self.removed.drain(..).filter(|of| self.partitions.get(of).is_none_or(|it| !it.is_dirty)) {
            frame.delete(&partition_key(self.name.as_str(), &of));
        }
        for (of, partition) in self.partitions.iter_mut().filter(|(_, partition)| partition.is_dirty) {
            let position = partition.position();
            frame.put(&partition_key(self.name.as_str(), of), |out| encode(&position, out));
            self.cuts.extend((position.next >= 0).then(|| (epoch, of.clone(), position.next)));
            partition.is_dirty = false;
        }
    }

    fn condition(&self) -> ConnectorCondition {
        let held =
            self.brokers.memory_bytes() + self.queue.iter().map(|it| it.1.memory_bytes()).sum::<usize>();
        let is_away = self.brokers.failure().is_some();
        // A stop waits until the last offsets are committed to the consumer group, if that is possible, so
        // that another reader can continue there.
        let may_report = self.config.group.is_some() && !is_away && !self.brokers.is_refused();
        let is_unreported = |it: &Partition| it.next >= 0 && !it.is_new && it.reported != Some(it.next);
        ConnectorCondition {
            bytes: MemoryUse { all: held, held, outbox: 0 },
            is_dirty: self.partitions.values().any(|partition| partition.is_dirty),
            is_away,
            is_closed: false,
            delays_stop: self.stop_deadline.is_some_and(|deadline| self.now < deadline)
                && may_report
                && self.partitions.values().any(is_unreported),
        }
    }

    fn awaited(&self) -> Option<&'static str> {
        (!self.has_caught_up()).then_some("the records in Kafka")
    }

    fn add_progress(&self, now: Instant, status: &mut WorkerStatus) {
        status.queues.push(self.backlog.status(now, self.brokers.sockets.config.name.as_str()));
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let mut status = self.brokers.status(ConnectorStatus { lag: self.lag(), ..general });
        status.held_by = self.held.cause_of_lag().map(TypeName::to_string);
        status.tombstones_ignored = (self.tombstones_ignored > 0).then_some(self.tombstones_ignored);
        status.problems.extend(self.gap.iter().chain(&self.shrinkage).cloned());
        Some(status)
    }
}

/// How long a transaction may hold up a partition without an alarm: the default timeout of Java's producer.
const TRANSACTION_TIME: Duration = Duration::from_secs(60);
/// The bytes of messages that are passed to the worker between two checks of its memory.
const SLICE_BYTES_MAX: usize = 64 * 1024;
