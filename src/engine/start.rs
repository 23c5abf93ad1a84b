//! Builds the state machines from a recovered store.
//!
//! ```text
//!  Store::open ── log entries beyond the base ──▶ LogReplay, by owner ──┐
//!       └── Recovered ──▶ EngineConfig::coordinator                     ├──▶ WorkerSeed::build,
//!                    └──▶ EngineConfig::workers ────────────────────────┘    on the worker's thread
//! ```
//! The number of workers may change between starts: each entry goes to the current owner of its key group.
//! Only three keys go to all workers: the phase of a transfer to Flink, the stage of a migration, and the old
//! names of renamed states.

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::compute::ComputeMode;
use fogfun_core::connector::flink_move::is_phase_key;
use fogfun_core::connector::io::SessionStart;
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::frame;
use fogfun_core::state::key::group_of;
use fogfun_core::state::migration::is_migration_key;
use fogfun_core::support::DataFeatures;
use fogfun_core::value::key_group::{Placement, WorkerIndex};
use fogfun_core::wiring::Wiring;
use fogfun_store::{LogFill, RecoveredState, StoreEvent, StoreFailure};
use fogfun_worker::{InvocationMonitor, Suspect, Worker, WorkerConfig, WorkerStartInfo};

use super::coordinator::{CoordinatorConfig, CoordinatorInput, EpochCoordinator, Pacing};

/// The configuration of an engine, independent of the stored data.
pub struct EngineConfig {
    pub application: Arc<dyn Wiring>,
    pub placement: Placement,
    pub limits: WorkerLimits,
    pub features: DataFeatures,
    pub pause: Duration,
    pub late: Duration,
    pub epoch_age: Duration,
    /// Seeds jitter; differs at each start.
    pub seed: u64,
    pub suspects: Vec<Suspect>,
    pub compute: ComputeMode,
    /// False for a CLI command on a stopped node's directory: the engine then only answers admin requests.
    pub is_served: bool,
}

/// The log entries that are not in the base yet, grouped by owning worker.
pub struct LogReplay {
    placement: Placement,
    /// The log entries of each worker, by worker index.
    records: Vec<EncodedRecords>,
}

/// Records as [`frame::encode_record`] writes them. A worker frees each chunk that it has replayed, so that a
/// start does not hold the whole log beside all that is built from it.
#[derive(Clone, Default)]
struct EncodedRecords(Vec<Vec<u8>>);

impl LogReplay {
    pub fn new(placement: Placement) -> Self {
        Self { placement, records: vec![EncodedRecords::default(); placement.worker_count()] }
    }

    /// Adds a log entry from [`Store::open`](fogfun_store::Store::open) to the list of the worker that owns
    /// its key. Entries about a migration or a move to Flink go to all workers.
    pub fn take(&mut self, key: &[u8], value: Option<&[u8]>) {
        if is_phase_key(key) || is_migration_key(key) {
            self.records.iter_mut().for_each(|records| records.push(key, value));
        } else if let Some(group) = group_of(key) {
            self.records[self.placement.owner(group).0].push(key, value);
        }
    }
}

impl EncodedRecords {
    fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        let mut chunk = self.0.pop_if(|last| last.len() < CHUNK_BYTES).unwrap_or_default();
        frame::encode_record(&mut chunk, key, value);
        self.0.push(chunk);
    }
}

impl EngineConfig {
    pub fn coordinator(&self, recovered: &RecoveredState, now: Instant) -> EpochCoordinator {
        let config = CoordinatorConfig {
            workers: self.placement.worker_count(),
            pause: self.pause,
            pacing: if self.application.has_listener() { Pacing::Budget } else { Pacing::Fixed },
            late: self.late,
            epoch_age: self.epoch_age,
            entry: recovered.entry,
            epoch: recovered.epoch,
            view: recovered.view.max(1),
            time: recovered.time,
            // A CLI command on a stopped node must not trigger a log compaction.
            log: if self.is_served { recovered.log } else { LogFill::Room },
            is_read_only: recovered.is_read_only,
        };
        let mut coordinator = EpochCoordinator::new(config, now);
        if let Some(text) = recovered.disk_full.clone() {
            let failed = StoreEvent::Failed { failure: StoreFailure::DiskFull, text };
            coordinator.handle_input(now, CoordinatorInput::Store(failed));
        }
        coordinator
    }

    pub fn workers(
        self,
        recovered: &RecoveredState,
        replay: LogReplay,
    ) -> impl Iterator<Item = WorkerBlueprint> {
        let sessions = match recovered.degraded {
            _ if recovered.is_alone => SessionStart::Alone { is_clean: recovered.degraded.is_some() },
            // After data loss, start clean MQTT sessions, because the brokers' sessions may be ahead of the
            // store.
            Some(_) => SessionStart::Clean,
            None if recovered.is_shared => SessionStart::TakeOver,
            None => SessionStart::Resume,
        };

        let start = WorkerStartInfo {
            epoch: recovered.epoch,
            identity: recovered.identity,
            ids: recovered.ids,
            sessions: self.is_served.then_some(sessions),
            is_log_full: self.is_served && recovered.log == LogFill::Full,
            features: self.features,
            late: self.late,
        };

        let awaits_downtime = self.is_served && recovered.time.proven.is_some();
        let is_shared = recovered.is_shared;
        replay.records.into_iter().enumerate().map(move |(index, records)| {
            let config = WorkerConfig {
                index: WorkerIndex(index),
                placement: self.placement,
                application: Arc::clone(&self.application),
                limits: self.limits.clone(),
                seed: self.seed.wrapping_add(index as u64),
                suspects: self.suspects.clone(),
                compute: self.compute,
                renames: self.application.renames(),
            };
            WorkerBlueprint { awaits_downtime, is_shared, config, start, records }
        })
    }
}

/// Everything that is needed to build a worker, except its reader of the LMDB base. It can be sent to the
/// worker's thread.
pub struct WorkerBlueprint {
    awaits_downtime: bool,
    /// Whether the log is replicated to other boards.
    is_shared: bool,
    config: WorkerConfig,
    start: WorkerStartInfo,
    records: EncodedRecords,
}

impl WorkerBlueprint {
    pub fn index(&self) -> WorkerIndex {
        self.config.index
    }

    pub fn build<B: BaseRead, N: InvocationMonitor>(
        self,
        now: Instant,
        base: B,
        monitor: N,
    ) -> Result<Worker<B, N>, BaseError> {
        let mut worker = Worker::new(self.config, base, monitor);
        if self.is_shared {
            worker.expect_short_fold();
            worker.await_same_module();
        }
        for chunk in self.records.0 {
            let mut rest = &chunk[..];
            while let Some((key, value)) = frame::take_record(&mut rest) {
                worker.replay(key, value)?;
            }
            assert!(rest.is_empty(), "what was encoded a moment ago can be decoded");
        }
        worker.start(now, self.start)?;
        if self.awaits_downtime {
            worker.await_downtime(now);
        }
        Ok(worker)
    }
}

/// The size at which a new chunk of replayed log records begins (chosen: large enough that the allocator
/// returns a freed chunk to the kernel).
const CHUNK_BYTES: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_hold_whole_records_in_their_order() {
        let value = vec![7; CHUNK_BYTES / 4];
        let records: Vec<_> = (0..12_u8).map(|key| (key, (key % 4 != 3).then_some(value.len()))).collect();
        let mut chunks = EncodedRecords::default();
        for (key, bytes) in &records {
            chunks.push(&[*key], bytes.map(|_| &value[..]));
        }
        let mut read = Vec::new();
        for chunk in &chunks.0 {
            let mut rest = &chunk[..];
            while let Some((key, value)) = frame::take_record(&mut rest) {
                read.push((key[0], value.map(<[u8]>::len)));
            }
            assert!(rest.is_empty());
        }
        assert_eq!(read, records);
        assert_eq!(chunks.0.len(), 3, "four of the nine values fill a chunk");
    }
}
