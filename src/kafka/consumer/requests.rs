//! What a consumer asks next of its group's coordinator and of the leaders of its partitions.

use std::collections::BTreeMap;

use embassy_time::Duration;
use fogfun_core::connector::io::IntakeState;

use super::Consumer;
use super::lag::MEASURE_EVERY;
use super::partition::{EndOffsetKind, Partition, SeekTarget};
use crate::config::LATEST;
use crate::wire::{PartitionEntry, PartitionRequestKind, TopicPartition};

impl Consumer {
    /// Fetches start offsets from the consumer group, or commits to it the offsets that the node has stored.
    pub(super) fn ask_coordinator(&mut self) {
        let Some(group) = &self.config.group else { return };
        let seeks = |partition: &Partition| partition.seek == Some(SeekTarget::Group) && !partition.is_busy;
        let is_seeking = self.partitions.values().any(seeks);
        let is_due =
            self.report_at.is_none() && self.partitions.values().any(|it| it.committed != it.reported);
        if !is_seeking && !is_due {
            return;
        }
        let Some(id) = self.brokers.idle_coordinator(self.now, group) else { return };
        let mut parts = Vec::new();
        for (of, partition) in &mut self.partitions {
            if seeks(partition) {
                partition.is_busy = true;
                parts.push(PartitionEntry::at(of, 0));
            } else if let (false, Some(committed)) = (is_seeking, partition.committed) {
                parts.push(PartitionEntry::at(of, committed));
            }
        }
        let action =
            if is_seeking { PartitionRequestKind::OffsetFetch } else { PartitionRequestKind::OffsetCommit };
        self.brokers.ask_about(self.now, id, action(group.clone()), parts);
        if !is_seeking {
            self.repeat_at = Some(self.now + REPEAT_EVERY);
            self.report_at =
                Some(self.now + if self.stop_deadline.is_some() { LAST_REPORT_EVERY } else { REPORT_EVERY });
        }
    }

    /// Queries the partitions' ends at intervals, while the worker does not keep up with the fetches.
    pub(super) fn ask_for_ends(&mut self) {
        let is_closed = self.intake == IntakeState::Closed;
        let is_due = self.measure_at.is_none() && self.partitions.values().all(|it| it.asked_end.is_none());
        if is_due && (is_closed || !self.queue.is_empty()) {
            self.measure_at = Some(self.now + MEASURE_EVERY);
            for partition in self.partitions.values_mut() {
                partition.wanted_end = Some(EndOffsetKind::HighWatermark);
            }
        }
        for end in [EndOffsetKind::LastStable, EndOffsetKind::HighWatermark] {
            let mut led = BTreeMap::<i32, Vec<PartitionEntry>>::new();
            for (of, partition) in &mut self.partitions {
                if partition.wanted_end == Some(end)
                    && partition.asked_end.is_none()
                    && partition.seek.is_none()
                    && let Some(id) = self.brokers.idle_leader(of)
                {
                    partition.asked_end = partition.wanted_end.take();
                    led.entry(id).or_default().push(PartitionEntry::at(of, LATEST));
                }
            }
            for (id, parts) in led {
                let action =
                    PartitionRequestKind::ListOffsets { is_read_committed: end == EndOffsetKind::LastStable };
                self.brokers.ask_about(self.now, id, action, parts);
            }
        }
    }

    /// Sends each idle partition leader one request: for offsets if any are missing, else for records. It
    /// fetches only once the leader's last records have been passed to the worker, except that a paused
    /// ingress still fetches the topics that have none queued.
    pub(super) fn ask_leaders(&mut self) {
        let mut led = BTreeMap::<i32, Vec<(&TopicPartition, &mut Partition)>>::new();
        for (of, partition) in &mut self.partitions {
            if partition.asked_end.is_none()
                && let Some(id) = self.brokers.idle_leader(of)
            {
                led.entry(id).or_default().push((of, partition));
            }
        }

        let is_read_committed = self.config.is_read_committed;
        // All leaders together are asked for at most a quarter of `answer_bytes_max`. Only a single oversized
        // batch can make a response larger.
        let bytes_max = (self.brokers.sockets.answer_bytes_max / 4).min(FETCH_BYTES_MAX)
            / self.brokers.channels.range(0..).count().max(1);
        let has_room = self.queue.iter().map(|it| it.1.memory_bytes()).sum::<usize>()
            < self.brokers.sockets.answer_bytes_max / 2;
        let is_paused = self.pace.held_until().is_some() || !self.held.is_empty();

        for (id, mut partitions) in led {
            let is_partial = partitions.iter().any(|(_, partition)| partition.is_busy);
            let action = if partitions.iter().any(|(_, partition)| time_to_look_up(partition).is_some()) {
                partitions.retain(|(_, partition)| time_to_look_up(partition).is_some());
                PartitionRequestKind::ListOffsets { is_read_committed }
            } else if self.intake != IntakeState::Closed
                && has_room
                && (!is_partial || is_paused && keep_idle_topics(&mut partitions))
            {
                partitions.retain(|(_, partition)| partition.is_readable());

                // Fetch a partition alone after an oversized answer, or to compare its last read record, so
                // that the answer has room for the whole batch.
                let suspect = partitions
                    .iter()
                    .position(|(_, it)| it.is_suspect || it.identity.unchecked_offset().is_some());
                // Start at a random partition. Kafka returns an oversized batch only for the first partition
                // with records, so each must come first at times.
                let turn = self.random.u32(..) as usize % partitions.len().max(1);
                partitions.rotate_left(suspect.unwrap_or(turn));
                partitions.truncate(if suspect.is_some() { 1 } else { usize::MAX });

                // A fetch for only some topics gets one topic's fraction of the size, so that such fetches
                // together are no larger than a full one.
                let (wait_ms, bytes_max) = if is_partial {
                    (PARTIAL_FETCH_WAIT_MS, bytes_max / self.config.topics.len())
                } else {
                    (FETCH_WAIT_MS, bytes_max)
                };
                let wait_ms = if suspect.is_some() { 0 } else { wait_ms };
                let partition_bytes_max = self.config.partition_bytes_max.min(bytes_max);
                PartitionRequestKind::Fetch { wait_ms, bytes_max, partition_bytes_max, is_read_committed }
            } else {
                continue;
            };

            let part = |(of, partition): (&TopicPartition, &mut Partition)| {
                let part = request_part(of, partition);
                partition.is_busy = true;
                part
            };
            self.brokers.ask_about(self.now, id, action, partitions.into_iter().map(part).collect());
        }
    }
}

/// The time for which the partition needs an offset from its leader, unless the partition is busy.
fn time_to_look_up(partition: &Partition) -> Option<i64> {
    match partition.seek {
        _ if partition.is_busy => None,
        Some(SeekTarget::Time(time)) => Some(time),
        Some(SeekTarget::Back) => Some(LATEST),
        Some(SeekTarget::Group) | None => None,
    }
}

/// The partition's entry in a request to its leader: a time to look up, or an offset to fetch from.
fn request_part(of: &TopicPartition, partition: &Partition) -> PartitionEntry {
    match (time_to_look_up(partition), partition.identity.unchecked_offset()) {
        (Some(time), _) => PartitionEntry::at(of, time),
        (None, Some(offset)) => PartitionEntry::at(of, offset),
        (None, None) => {
            PartitionEntry { last_epoch: partition.last_epoch, ..PartitionEntry::at(of, partition.next) }
        }
    }
}

/// Removes all partitions of each topic that has a request in flight or records queued. Returns whether any
/// partition is left.
pub(super) fn keep_idle_topics(partitions: &mut Vec<(&TopicPartition, &mut Partition)>) -> bool {
    while let Some(&(busy, _)) = partitions.iter().find(|(_, partition)| partition.is_busy) {
        partitions.retain(|(of, _)| of.topic != busy.topic);
    }
    !partitions.is_empty()
}

/// The most bytes that are fetched from all brokers together at a time. More would be wasted, because fetched
/// records are discarded whenever the worker stops accepting records.
const FETCH_BYTES_MAX: usize = 1024 * 1024;
/// How long a broker may delay its answer to a fetch while it has no records. Other requests to that broker
/// wait as long.
const FETCH_WAIT_MS: i32 = 500;
/// The shorter wait of a fetch for only some topics. It must free the connection for the other topics before
/// the functions run out of messages.
const PARTIAL_FETCH_WAIT_MS: i32 = 100;
/// How often offsets are committed to the consumer group.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// How often unchanged offsets are committed to the consumer group again.
const REPEAT_EVERY: Duration = Duration::from_secs(30);
const LAST_REPORT_EVERY: Duration = Duration::from_millis(100);
