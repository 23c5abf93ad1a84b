//! Skips records at the operator's request: a batch that cannot be read, or all unread records.

use embassy_time::Duration;
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::WorkerApi;

use super::Consumer;
use super::identity::TopicRecreationDetector;
use super::partition::SeekTarget;
use crate::batch::BatchError;
use crate::wire::TopicPartition;

impl Consumer {
    /// Stops reading the partition, unless `skipTo` gives an offset after the unreadable batch. `batch_end`
    /// is known if the batch's header has arrived. Reading then continues at `batch_end` at the latest, so a
    /// mistyped `skipTo` skips no further records.
    pub(super) fn on_unreadable_batch(
        &mut self,
        of: &TopicPartition,
        error: &BatchError,
        batch_end: Option<i64>,
        worker: &mut dyn WorkerApi,
    ) {
        let Some(partition) = self.partitions.get_mut(of) else { return };
        let TopicPartition { topic, partition: number } = of;
        let text =
            format!("the batch at offset {} in partition {number} of `{topic}` {error}", partition.next);

        let topic = self.config.topics.iter().rfind(|it| it.name == *topic);
        let skip = topic.and_then(|topic| topic.skip_to.iter().find(|(named, _)| named == number));
        let named = skip.map(|(_, offset)| *offset).filter(|offset| partition.next < *offset);
        let target = named.map(|offset| batch_end.map_or(offset, |end| end.min(offset)));

        let text = match (target, partition.end, batch_end) {
            (Some(_), None, _) => {
                partition.seek = Some(SeekTarget::Back);
                return;
            }
            (Some(offset), Some(end), _) if offset <= end => {
                worker.event(
                    AlarmKind::KafkaSkipped,
                    &format!("{text}; reading continues at {offset}, as set by `skipTo`"),
                );
                partition.next = offset;
                partition.last_epoch = None;
                partition.is_dirty = true;
                return;
            }
            (Some(offset), Some(end), _) => {
                format!("{text}; `skipTo` is {offset}, but the partition ends at {end}")
            }
            (None, _, Some(end)) => format!("{text}; `skipTo: {{partition-{number}: {end}}}` skips it"),
            (None, _, None) => text,
        };

        partition.stopped_until = Some(self.now + STOPPED_TIME);
        self.brokers.report(self.now, of, AlarmKind::KafkaBatch, text);
    }

    /// Forgets the partitions' end offsets so that they are queried again. `skip_to_ends` then skips all
    /// records that exist now.
    pub(crate) fn forget_ends(&mut self) {
        self.partitions.values_mut().for_each(|partition| partition.end = None);
        self.measure_at = None;
    }

    /// Skips all unread records, including those of open transactions. Returns false and does nothing while a
    /// partition's end offset is unknown.
    pub(crate) fn skip_to_ends(&mut self) -> bool {
        let are_known = self.partitions.values().all(|it| it.end.is_some() && it.is_readable());
        if self.partitions.is_empty() || !are_known {
            return false;
        }
        self.clear_queue();
        for partition in self.partitions.values_mut() {
            if let Some(end) = partition.end.filter(|end| partition.next < *end) {
                partition.next = end;
                partition.last_epoch = None;
                partition.identity = TopicRecreationDetector::default();
                partition.is_dirty = true;
            }
        }
        true
    }
}

/// The time after which a batch that cannot be read is fetched again.
const STOPPED_TIME: Duration = Duration::from_secs(60);
