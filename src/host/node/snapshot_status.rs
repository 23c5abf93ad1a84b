//! The outcome of the periodic snapshots, on its way from their thread to `status` and to gossip.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fogfun_cluster::peer_info::SnapshotsInfo;
use fogfun_core::admin::status::SnapshotsStatus;

/// Chosen: more than a NAS needs to start its disks.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Default)]
pub struct SnapshotStatus(Arc<Mutex<SharedStatus>>);

#[derive(Default)]
struct SharedStatus {
    /// `None` if periodic snapshots are off.
    schedule: Option<SnapshotHealth>,
    /// The callback that tells the other boards the outcome of each snapshot. `None` outside a cluster.
    gossip: Option<Box<dyn Fn(SnapshotsInfo) + Send>>,
}

struct SnapshotHealth {
    every: Duration,
    /// When the last snapshot succeeded, or when the schedule began if none has.
    well: Instant,
    error: Option<String>,
    /// Since when the thread has been waiting for the destination's newest snapshot.
    asked: Option<Instant>,
}

impl SnapshotStatus {
    pub fn begin(&self, every: Duration) {
        self.lock().schedule = Some(SnapshotHealth { every, well: Instant::now(), error: None, asked: None });
    }

    /// Tells `gossip` at once whether snapshots are on, and later each outcome.
    pub(super) fn report_to(&self, gossip: Box<dyn Fn(SnapshotsInfo) + Send>) {
        let mut shared = self.lock();
        gossip(SnapshotsInfo { has_destination: shared.schedule.is_some(), ..SnapshotsInfo::default() });
        shared.gossip = Some(gossip);
    }

    pub(crate) fn gossip(&self, snapshots: SnapshotsInfo) {
        if let Some(gossip) = &self.lock().gossip {
            gossip(snapshots);
        }
    }

    /// Runs a small read of the destination. If that hangs, its thread cannot report it, so `status` does.
    pub(crate) fn watch<T>(&self, read: impl FnOnce() -> T) -> T {
        self.set_asked(Some(Instant::now()));
        let answer = read();
        self.set_asked(None);
        answer
    }

    fn set_asked(&self, asked: Option<Instant>) {
        if let Some(schedule) = &mut self.lock().schedule {
            schedule.asked = asked;
        }
    }

    pub fn note(&self, done: Result<(), String>) {
        if let Some(schedule) = &mut self.lock().schedule {
            schedule.error = done.err();
            if schedule.error.is_none() {
                schedule.well = Instant::now();
            }
        }
    }

    /// Returns the snapshots' part of `status`.
    pub fn status(&self) -> Option<SnapshotsStatus> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let shared = self.lock();
        let SnapshotHealth { every, well, error, asked } = shared.schedule.as_ref()?;
        let hangs = asked.is_some_and(|asked| asked.elapsed() > ANSWER_TIME_MAX);
        Some(SnapshotsStatus {
            every_ms: millis(*every),
            age_ms: millis(well.elapsed()),
            error: if hangs { Some("the destination does not answer".to_owned()) } else { error.clone() },
        })
    }

    fn lock(&self) -> MutexGuard<'_, SharedStatus> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
