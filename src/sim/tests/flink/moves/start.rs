//! The modules with which a moved node does not start.

use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::compute::ComputeMode;
use fogfun_core::connector::flink_move::{MovePhase, NO_GATEWAY, PHASE_KEY};
use fogfun_core::connector::io::SessionStart;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::value::key_group::{Placement, WorkerIndex};
use fogfun_module::Application;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use fogfun_worker::NoMonitor;
use fogfun_worker::{Worker, WorkerConfig, WorkerStartInfo};

use super::FOR_ALL_IDS;
use crate::swarm::{self, Trouble};
use crate::tests::flink::{KAFKA, application, functions, link};

#[test]
fn a_moved_node_does_not_start_without_the_document_or_with_what_flink_cannot_run() {
    assert_eq!(start_moved(link(functions(), KAFKA)), NO_GATEWAY);
    assert!(start_moved(application(FOR_ALL_IDS)).contains("the schedule `nightly` has `ids: all`"));
}

/// Returns why a moved worker does not start.
fn start_moved(application: Arc<Application>) -> String {
    let limits = swarm::plan(1, &Trouble::ALL.into()).limits;
    let index = WorkerIndex(0);
    let placement = Placement::new(1);
    let config = WorkerConfig {
        index,
        placement,
        application,
        limits,
        seed: 1,
        renames: Vec::new(),
        suspects: Vec::new(),
        compute: ComputeMode::Leader,
    };
    let mut worker = Worker::new(config, SimBase::new(&SimDisk::default()), NoMonitor);
    worker.replay(&PHASE_KEY.to_vec(), Some(&[MovePhase::Away as u8])).unwrap();
    let start = WorkerStartInfo {
        epoch: Epoch(1),
        identity: 1,
        ids: 0,
        sessions: Some(SessionStart::Resume),
        is_log_full: false,
        features: fogfun_core::support::DataFeatures::ALL,
        late: embassy_time::Duration::MIN,
    };
    worker.start(Instant::MIN, start).unwrap_err().to_string()
}
