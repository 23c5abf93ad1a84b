//! Messages that are partly in the base and partly in the log when a worker starts.

use std::time::Duration;

use embassy_time::Instant;
use fogfun_core::admin::{AdminReply, AdminRequest, WorkerStatus};
use fogfun_core::connector::io::SessionStart;
use fogfun_core::limits::{SizeLimits, WorkerLimits};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::{Envelope, encode_envelope};
use fogfun_core::support::DataFeatures;
use fogfun_core::value::TypedValue;
use fogfun_core::value::key_group::Placement;
use fogfun_store::BaseWriter;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use fogfun_worker::NoMonitor;
use fogfun_worker::io::WorkerOutput;
use fogfun_worker::io::{ShellRequest, WorkerIndex, WorkerInput};
use fogfun_worker::{Worker, WorkerConfig, WorkerStartInfo};

use crate::counting::counting;

const ID: &str = "a";

fn worker(base: &SimBase) -> Worker<SimBase, NoMonitor> {
    let config = WorkerConfig {
        index: WorkerIndex(0),
        placement: Placement::new(1),
        application: counting(2, 2),
        limits: WorkerLimits {
            memory_bytes: 1024 * 1024,
            epoch_bytes: 1024 * 1024,
            sizes: SizeLimits { effects_bytes: 16 * 1024, ..SizeLimits::DEFAULT },
            calls_bytes: 16 * 1024 * 1024,
            usual_reply_bytes: 512 * 1024,
            channel_bytes: 4096,
            messages_max: 1000,
            dead_letters_max: 10_000,
            dead_letter_bytes_max: 16 * 1024 * 1024,
            dead_letter_share_bytes: 0,
            backlog_bytes_max: 16 * 1024 * 1024,
            attempts_max: 3,
            backoff_min: Duration::from_millis(1),
            backoff_max: Duration::from_millis(50),
        },
        seed: 1,
        renames: Vec::new(),
        suspects: Vec::new(),
        compute: fogfun_core::compute::ComputeMode::Leader,
    };
    Worker::new(config, base.clone(), NoMonitor)
}

fn envelope_key(arrival: u64) -> Vec<u8> {
    let key = Key::Mailbox { id: ID, function_type: "sim/counter", arrival };
    key.to_vec()
}

fn letter() -> Vec<u8> {
    let mut bytes = Vec::new();
    let letter = Envelope::new(None, TypedValue::from("counts"), None);
    encode_envelope(&letter, &mut bytes);
    bytes
}

/// Starts a worker with messages of one address in the base and in the unfolded log.
fn started(in_base: &[u64], in_log: &[(u64, bool)]) -> Worker<SimBase, NoMonitor> {
    let mut base = SimBase::new(&SimDisk::default());
    let held: Vec<(Vec<u8>, Vec<u8>)> =
        in_base.iter().map(|&arrival| (envelope_key(arrival), letter())).collect();
    let mut changes = held.iter().map(|(key, value)| (&key[..], Some(&value[..])));
    base.apply(&mut changes, None).unwrap();
    let mut worker = worker(&base);
    for &(arrival, is_put) in in_log {
        let value = letter();
        worker.replay(&envelope_key(arrival), is_put.then_some(&value[..])).unwrap();
    }
    let sessions = Some(SessionStart::Resume);
    let start = WorkerStartInfo {
        epoch: Epoch(10),
        identity: 1,
        ids: 0,
        sessions,
        is_log_full: false,
        features: DataFeatures::ALL,
        late: embassy_time::Duration::MIN,
    };
    worker.start(Instant::from_millis(1), start).unwrap();
    worker
}

fn status(worker: &mut Worker<SimBase, NoMonitor>) -> WorkerStatus {
    let input = WorkerInput::Admin { request: 1, admin_request: AdminRequest::Status };
    worker.handle_input(Instant::from_millis(1), input);
    loop {
        match worker.poll_output() {
            Some(WorkerOutput::ShellRequest(ShellRequest::Admin {
                reply: AdminReply::Status(status),
                ..
            })) => {
                return *status;
            }
            Some(_) => {}
            None => panic!("no status"),
        }
    }
}

/// Returns how many messages wait after the start, and how many the address then consumes.
fn waits_and_invocations(in_base: &[u64], in_log: &[(u64, bool)]) -> (u64, u64) {
    let mut worker = started(in_base, in_log);
    let at_start = status(&mut worker).messages_waiting;
    while worker.run(Instant::from_millis(2), 10) {}
    let status = status(&mut worker);
    assert_eq!(status.messages_waiting, 0);
    let invocations = status.counters.iter().find(|(name, _)| name == "invocations");
    // Each message to a counter also invokes a mirror once.
    (at_start, invocations.map_or(0, |(_, count)| count / 2))
}

#[test]
fn a_letter_put_late_and_folded_hides_no_older_one() {
    // After the cut of epoch 9, message 5 arrives locally, then 6 arrives ahead of its channel's barrier. So
    // 6 is in frame 9, which is folded, and 5 is in frame 10, which is in the log.
    assert_eq!(waits_and_invocations(&[6], &[(5, true)]), (2, 2));
    assert_eq!(waits_and_invocations(&[3, 6, 8], &[(5, true), (7, true), (9, true)]), (6, 6));
}

#[test]
fn a_letter_in_log_and_base_is_one() {
    assert_eq!(waits_and_invocations(&[3, 4], &[(3, true), (4, true), (5, true)]), (3, 3));
}

#[test]
fn a_letter_consumed_in_the_log_is_gone_from_the_base() {
    assert_eq!(waits_and_invocations(&[3, 4, 5], &[(3, false), (4, false)]), (1, 1));
}

#[test]
fn a_mailbox_longer_than_a_page_is_read_page_by_page() {
    let in_base: Vec<u64> = (1..=200).collect();
    assert_eq!(waits_and_invocations(&in_base, &[(201, true)]), (201, 201));
}
