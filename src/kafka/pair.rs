//! A producer and a consumer that work for one connector, which interprets their records itself.
//!
//! Producer and consumer store their state under that connector's name, so one log entry commits both the
//! offsets that were read and the records that were written in response.

use std::ops::ControlFlow;
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::ConnectorStatus;
use fogfun_core::connector::format::{PayloadFormat, PayloadReader};
use fogfun_core::connector::io::ConnectorInput;
use fogfun_core::connector::{Connector, ConnectorCondition, MemoryUse, MessageId, StoredEntries, WorkerApi};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::value::TypeName;
use smol_str::SmolStr;

use super::batch::Record;
use super::brokers::Brokers;
use super::config::{
    ClusterConfig, EARLIEST, EgressConfig, IngressConfig, KafkaConfig, Role, StartPosition, TopicConfig,
};
use super::consumer::Consumer;
use super::producer::Producer;
pub use super::producer::partition_of;
use super::values::topic_number;
use super::{BATCH_BYTES_LEAST, BATCH_BYTES_MOST};

pub struct ProducerConsumer {
    producer: Producer,
    consumer: Consumer,
    written: SmolStr,
}

pub struct PairConfig<'a> {
    pub name: TypeName,
    pub cluster: &'a ClusterConfig,
    pub written: SmolStr,
    /// The topic to read. Reading starts at its beginning, and leaves out the records of open and aborted
    /// transactions.
    pub read: SmolStr,
    pub memory_bytes: usize,
    pub seed: u64,
    /// How many producer-consumer pairs the connector has opened before this one. It keeps this pair's
    /// connection numbers distinct from theirs.
    pub earlier: u64,
}

impl ProducerConsumer {
    pub fn open(now: Instant, config: PairConfig<'_>, stored: StoredEntries) -> Self {
        let PairConfig { name, cluster, written, read, memory_bytes, seed, earlier } = config;
        let is_offset = |(key, _): &(Vec<u8>, _)| matches!(Key::decode(key), Some(Key::Accepted { incarnation, .. }) if incarnation == topic_number(&read));
        let (offsets, outbox) = stored.into_iter().partition(is_offset);

        let brokers = |role, side| {
            let config = Arc::new(KafkaConfig { name: name.clone(), cluster: cluster.clone(), role });
            let bytes_max = (memory_bytes / 8).clamp(BATCH_BYTES_LEAST, BATCH_BYTES_MOST);
            let mut brokers = Brokers::new(now, config, bytes_max, seed ^ side);
            brokers.sockets.connections = 2 * earlier * CONSUMER + side;
            // Do not let a broker create a missing topic: it would use its default number of partitions,
            // which must never change later.
            brokers.may_create = false;
            brokers
        };

        let egress = EgressConfig {
            topic: Some(written.clone()),
            format: PayloadFormat::Raw,
            batch_bytes_max: 512 * 1024,
        };
        let ingress = IngressConfig {
            topics: vec![TopicConfig {
                reader: PayloadReader::Function,
                name: read,
                format: PayloadFormat::Raw,
                value_type: None,
                targets: Vec::new(),
                ignored: Vec::new(),
                skip_to: Vec::new(),
                ignores_tombstones: false,
            }],
            group: None,
            stored_as: None,
            start: StartPosition::Time(EARLIEST),
            reset: EARLIEST,
            skips_after_gap: false,
            is_read_committed: true,
            partition_bytes_max: usize::MAX,
        };

        let writing = Role::Egress(egress.clone());
        let reading = Role::Ingress(ingress.clone());
        Self {
            producer: Producer::new(now, name.clone(), egress, brokers(writing, 0), outbox),
            consumer: Consumer::new(now, name.clone(), ingress, brokers(reading, CONSUMER), offsets),
            written,
        }
    }

    pub fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        use ConnectorInput::*;
        let copy = match &input {
            Connected { connection } | Received { connection, .. } | Disconnected { connection, .. } => {
                if connection.0 & CONSUMER == 0 {
                    return self.producer.handle_input(now, input);
                }
                None
            }
            Committed { epoch } => Some(Committed { epoch: *epoch }),
            Password(password) => Some(Password(password.clone())),
            Notice(notice) => Some(Notice(*notice)),
            Stop { deadline } => Some(Stop { deadline: *deadline }),
            _ => None,
        };
        if let Some(copy) = copy {
            self.producer.handle_input(now, copy);
        }
        self.consumer.handle_input(now, input);
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        self.producer.poll_timeout().into_iter().chain(self.consumer.poll_timeout()).min()
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.producer.handle_timeout(now);
        self.consumer.handle_timeout(now);
    }

    /// Runs the consumer, and passes each fetched record to `take`, with whether it was written in a
    /// transaction. Once `take` returns `Break`, it gets no further record in this call.
    pub fn read(
        &mut self,
        now: Instant,
        worker: &mut dyn WorkerApi,
        take: &mut dyn FnMut(&Record, bool, &mut dyn WorkerApi) -> ControlFlow<()>,
    ) {
        self.consumer.flush_into(now, worker, &mut |_, origin, record, worker| {
            match take(record, origin.is_transactional, worker) {
                ControlFlow::Continue(()) => record.value.as_ref().map_or(0, |it| it.len()) + RECORD_BYTES,
                // Report the record as huge, so that the consumer passes on no further record in this call.
                ControlFlow::Break(()) => usize::MAX,
            }
        });
    }

    pub fn has_read_all(&self) -> bool {
        self.consumer.has_read_all()
    }

    /// Has the partitions' end offsets queried again, as the first step of `skip_to_ends`. They are queried
    /// only while the consumer is told to accept no records.
    pub fn forget_ends(&mut self) {
        self.consumer.forget_ends();
    }

    /// Skips all unread records. Returns false and does nothing until the partitions' end offsets are known.
    pub fn skip_to_ends(&mut self) -> bool {
        self.consumer.skip_to_ends()
    }

    /// The number of partitions of the written topic; 0 while it is unknown.
    pub fn partitions(&self) -> usize {
        self.producer.partitions(&self.written)
    }

    /// Queues a record for the written topic. It is stored with the current epoch, and sent after that is
    /// committed.
    pub fn write(&mut self, key: &[u8], value: Vec<u8>, message_id: MessageId) {
        self.producer.push(self.written.clone(), key, value, message_id);
    }

    pub fn flush_writes(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.producer.flush(now, worker);
    }

    pub fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        self.producer.cut(epoch, frame);
        self.consumer.cut(epoch, frame);
    }

    pub fn condition(&self) -> ConnectorCondition {
        let writing = self.producer.condition();
        let reading = self.consumer.condition();
        let all = writing.bytes.all + reading.bytes.all;
        let held = writing.bytes.held + reading.bytes.held;
        let bytes = MemoryUse { all, held, ..writing.bytes };
        ConnectorCondition { bytes, is_dirty: writing.is_dirty || reading.is_dirty, ..writing }
    }

    pub fn unsent(&self) -> u64 {
        self.producer.unsent()
    }

    pub fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let reading = self.consumer.status(general.clone())?;
        let mut status = self.producer.status(general)?;
        status.problems.extend(reading.problems);
        Some(ConnectorStatus { lag: reading.lag, ..status })
    }

    /// Closes all connections, and returns all storage keys that producer and consumer may have written, so
    /// that the caller can delete them.
    pub fn close(self, worker: &mut dyn WorkerApi) -> Vec<Vec<u8>> {
        let mut keys = self.producer.close(worker);
        keys.extend(self.consumer.close(worker));
        keys
    }
}

/// The bit that is set in the numbers of the consumer's connections.
const CONSUMER: u64 = 1 << 40;
/// About what a record takes in a worker's memory, without its value.
const RECORD_BYTES: usize = 256;
