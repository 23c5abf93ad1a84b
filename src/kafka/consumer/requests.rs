//! What a consumer asks next of its group's coordinator and of the leaders of its partitions.

use std::collections::BTreeMap;

use embassy_time::Duration;
use fogfun_core::connector::io::Intake;

use super::Consumer;
use super::partition::{Partition, Seek};
use crate::config::LATEST;
use crate::wire::{Action, Part, TopicPartition};

impl Consumer {
    /// Asks the group for start offsets, or tells it the committed ones.
    pub(super) fn ask_coordinator(&mut self) {
        let Some(group) = &self.config.group else { return };
        let seeks = |partition: &Partition| partition.seek == Some(Seek::Group) && !partition.is_busy;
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
                parts.push(Part::at(of, 0));
            } else if let (false, Some(committed)) = (is_seeking, partition.committed) {
                parts.push(Part::at(of, committed));
            }
        }
        let action = if is_seeking { Action::OffsetFetch } else { Action::OffsetCommit };
        self.brokers.ask_about(self.now, id, action(group.clone()), parts);
        if !is_seeking {
            self.repeat_at = Some(self.now + REPEAT_EVERY);
            self.report_at =
                Some(self.now + if self.stop_deadline.is_some() { LAST_REPORT_EVERY } else { REPORT_EVERY });
        }
    }

    /// Gives each idle leader one request: for offsets if any are missing, else for records. A fetch waits
    /// until the leader's last answer is used up. While the ingress is held back, it still fetches the topics
    /// that have no answer waiting.
    pub(super) fn ask_leaders(&mut self) {
        let mut led = BTreeMap::<i32, Vec<(&TopicPartition, &mut Partition)>>::new();
        for (of, partition) in &mut self.partitions {
            if let Some(id) = self.brokers.idle_leader(of) {
                led.entry(id).or_default().push((of, partition));
            }
        }
        let is_read_committed = self.config.is_read_committed;
        let measures = self.intake == Intake::Closed && self.measure_at.is_none();
        // All leaders together are asked for at most a quarter of `answer_bytes_max`. Only a single oversized
        // batch can make a response larger.
        let bytes_max = (self.brokers.sockets.answer_bytes_max / 4).min(FETCH_BYTES_MAX)
            / self.brokers.channels.range(0..).count().max(1);
        let has_room = self.queue.iter().map(|it| it.1.memory_bytes()).sum::<usize>()
            < self.brokers.sockets.answer_bytes_max / 2;
        for (id, mut partitions) in led {
            let time_of = |partition: &Partition| match partition.seek {
                _ if partition.is_busy => None,
                Some(Seek::Time(time)) => Some(time),
                Some(Seek::Back) => Some(LATEST),
                seek => (measures && seek.is_none()).then_some(LATEST),
            };
            let is_partial = partitions.iter().any(|(_, partition)| partition.is_busy);
            let action = if partitions.iter().any(|(_, partition)| time_of(partition).is_some()) {
                partitions.retain(|(_, partition)| time_of(partition).is_some());
                self.measure_at = Some(self.now + REPORT_EVERY);
                // The lag includes open transactions.
                let seeks = partitions.iter().any(|(_, partition)| partition.seek.is_some());
                Action::ListOffsets { is_read_committed: is_read_committed && seeks }
            } else if self.intake != Intake::Closed
                && has_room
                && (!is_partial || self.pace.held_until().is_some() && keep_idle_topics(&mut partitions))
            {
                partitions.retain(|(_, partition)| partition.is_readable());
                // A witness is fetched alone too, so that the answer has its whole batch.
                let suspect = partitions
                    .iter()
                    .position(|(_, it)| it.is_suspect || it.identity.unchecked_offset().is_some());
                // Only the first partition with records may exceed the size, so each must come first in turn.
                let turn = self.random.u32(..) as usize % partitions.len().max(1);
                partitions.rotate_left(suspect.unwrap_or(turn));
                partitions.truncate(if suspect.is_some() { 1 } else { usize::MAX });
                // All topics' partial fetches together are no larger than a whole one.
                let (wait_ms, bytes_max) = if is_partial {
                    (PARTIAL_FETCH_WAIT_MS, bytes_max / self.config.topics.len())
                } else {
                    (FETCH_WAIT_MS, bytes_max)
                };
                let wait_ms = if suspect.is_some() { 0 } else { wait_ms };
                let partition_bytes_max = self.config.partition_bytes_max.min(bytes_max);
                Action::Fetch { wait_ms, bytes_max, partition_bytes_max, is_read_committed }
            } else {
                continue;
            };
            let part = |(of, partition): (&TopicPartition, &mut Partition)| {
                let part = match (time_of(partition), partition.identity.unchecked_offset()) {
                    (Some(time), _) => Part::at(of, time),
                    (None, Some(offset)) => Part::at(of, offset),
                    (None, None) => Part { last_epoch: partition.last_epoch, ..Part::at(of, partition.next) },
                };
                partition.is_busy = true;
                part
            };
            self.brokers.ask_about(self.now, id, action, partitions.into_iter().map(part).collect());
        }
    }
}

/// Removes the topics that have a busy partition. Returns whether any other is left.
pub(super) fn keep_idle_topics(partitions: &mut Vec<(&TopicPartition, &mut Partition)>) -> bool {
    while let Some(&(busy, _)) = partitions.iter().find(|(_, partition)| partition.is_busy) {
        partitions.retain(|(of, _)| of.topic != busy.topic);
    }
    !partitions.is_empty()
}

/// The bytes to ask all leaders for at a time. More would be wasted, because fetched records are discarded
/// whenever the intake closes.
const FETCH_BYTES_MAX: usize = 1024 * 1024;
/// How long a leader holds a fetch back while it has no records. Other requests wait as long for its channel.
const FETCH_WAIT_MS: i32 = 500;
/// A fetch for only some topics must free the channel before the functions have emptied their mailboxes.
const PARTIAL_FETCH_WAIT_MS: i32 = 100;
/// How often the group's offsets are updated, and how often the lag is measured while the intake is closed.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// How often the group gets offsets that have not changed (chosen).
const REPEAT_EVERY: Duration = Duration::from_secs(30);
const LAST_REPORT_EVERY: Duration = Duration::from_millis(100);
