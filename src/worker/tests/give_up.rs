//! `giveUpAfter` and `rate` at an MQTT egress.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::{AdminReply, AdminRequest, DeadLetterFilter};
use fogfun_core::connector::io::SocketRequest;
use fogfun_core::connector::io::{ClockSyncStatus, ConnectorNotice, WallClock};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::{CONNECTOR_TYPE, Key};
use fogfun_core::value::Address;
use fogfun_core::wiring::Wiring;
use fogfun_module::{Application, Specification};

use super::bench::*;
use crate::io::{Broadcast, ConnectorIndex, WorkerInput};

const MODULE: &str = "
kind: fogfun.time.v1/settings
spec: {catchUp: 0}
---
kind: fogfun.mqtt.v1/ingress
spec: {id: test/in, address: 'mqtt://local', topics: [{topic: 'in/{id}', format: text, targets: [test/a]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: test/out, address: 'mqtt://hub', topic: t, format: text, giveUpAfter: 1 h}";
const MINUTE: Duration = Duration::from_secs(60);

/// Each message publishes a kilobyte. The account has 64 KiB, and the backlog room for 100 results.
fn site() -> Bench {
    site_of(MODULE)
}

fn site_of(yaml: &str) -> Bench {
    site_with(1, yaml)
}

fn site_with(workers: usize, yaml: &str) -> Bench {
    let function = module(|context, _| context.egress(&OUT, "x".repeat(1_000)));
    let specification = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
    let limits = WorkerLimits {
        memory_bytes: 64 * 1024,
        channel_bytes: 2_000,
        backlog_bytes_max: 110_000,
        ..limits()
    };
    Bench::with_application(workers, limits, Arc::new(Application::link(function, specification).unwrap()))
}

fn publish(bench: &mut Bench, results: usize) {
    for _ in 0..results {
        bench.send(&address("test/a", "a"), "");
        bench.live();
    }
}

/// The session may publish once its session entry is durable.
fn connect(bench: &mut Bench) {
    bench.connect_egress();
    let connector = ConnectorIndex(bench.application.egress(&OUT).unwrap());
    bench.tell(0, WorkerInput::Synced { connector, record: u64::MAX });
}

fn wait(bench: &mut Bench, time: Duration) {
    bench.pass_time(time);
    bench.live();
}

fn show_clock(bench: &mut Bench, unix_ms: u64) {
    let clock = WallClock { at: bench.now, unix_ms, source: ClockSyncStatus::Synchronised };
    bench.tell(0, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::Clock(clock))));
}

/// Returns the numbers of results that wait, of those in the outbox among them, and of dead letters.
fn books(bench: &mut Bench) -> (u64, usize, usize) {
    bench.live();
    bench.fold();
    let outbox = bench.stored(|key| matches!(key, Key::Outbox { .. }));
    let question = AdminRequest::DeadLetterList { letters: <_>::default(), after: None, entries_max: 1_000 };
    let AdminReply::DeadLetters { letters, .. } = bench.ask_all(question) else { panic!() };
    assert!(letters.iter().all(|letter| letter.reason.contains("`giveUpAfter`")));
    let waiting = bench.status(0).connectors.iter().map(|connector| connector.outbox_entries).sum();
    (waiting, outbox, letters.len())
}

#[test]
fn each_result_expires_at_its_own_time_also_over_a_restart() {
    let mut bench = site();
    publish(&mut bench, 3);
    wait(&mut bench, 30 * MINUTE);
    publish(&mut bench, 2);
    bench.restart(1);
    wait(&mut bench, 29 * MINUTE);
    assert_eq!(books(&mut bench), (5, 0, 0));
    wait(&mut bench, 2 * MINUTE);
    assert_eq!(books(&mut bench), (2, 0, 3));
    // The bench can answer only the first connection of a start.
    bench.restart(1);
    connect(&mut bench);
    assert_eq!(books(&mut bench), (2, 2, 3));
}

#[test]
fn the_age_of_a_result_counts_while_it_waits_for_another_worker() {
    let mut bench = site_with(2, MODULE);
    let of_egress = bench.owner(&Address::new(CONNECTOR_TYPE, "test/out").unwrap());
    let sender = address("test/a", &id_of(1 - of_egress, 2));
    bench.live();

    // The egress's worker stands still while its backlog is full, and grants no credit.
    bench.tell(of_egress, WorkerInput::Broadcast(Broadcast::DiskFree { bytes: 0 }));
    for _ in 0..10 {
        bench.send(&sender, "");
        bench.live();
    }
    assert!(bench.status(1 - of_egress).messages_unsent > 0);

    wait(&mut bench, 61 * MINUTE);
    wait(&mut bench, MINUTE);
    assert_eq!(bench.status(of_egress).dead_letters, 10);
}

#[test]
fn an_outage_of_any_length_does_not_stop_the_functions() {
    let mut bench = site();
    for _ in 0..10 {
        publish(&mut bench, 40);
        wait(&mut bench, 35 * MINUTE);
        assert_eq!(bench.status(0).messages_waiting, 0);
    }
}

#[test]
fn a_broker_that_takes_nothing_does_not_stop_them_either() {
    let mut bench = site();
    connect(&mut bench);
    publish(&mut bench, 100);
    assert_eq!((bench.status(0).messages_waiting, bench.status(0).intake_closed), (0, None));
}

#[test]
fn results_that_a_rate_holds_up_wait_on_storage_with_any_qos() {
    for keys in ["rate: 1/min, qos: 0", "rate: 1/min, qos: 1"] {
        let mut bench = site_of(&MODULE.replace("giveUpAfter: 1 h", keys));
        connect(&mut bench);
        publish(&mut bench, 100);
        assert_eq!((bench.status(0).messages_waiting, bench.status(0).intake_closed), (0, None), "{keys}");
        let (waiting, _, dead_letters) = books(&mut bench);
        assert!(waiting >= 99 && dead_letters == 0, "{keys}: {waiting} wait");
    }
}

#[test]
fn a_result_that_the_broker_may_have_is_not_given_up() {
    let mut bench = site();
    connect(&mut bench);
    publish(&mut bench, 2);
    bench.restart(1);
    wait(&mut bench, 120 * MINUTE);
    assert_eq!(books(&mut bench), (2, 2, 0));
}

#[test]
fn after_a_start_the_backlog_waits_for_a_clock_that_knows_the_downtime() {
    for (clock_ms, expected) in [(Some(7_200_000), (0, 0, 2)), (Some(60_000), (2, 2, 0)), (None, (2, 2, 0))] {
        let mut bench = site();
        show_clock(&mut bench, 0);
        publish(&mut bench, 2);
        bench.restart(1);
        bench.live();
        connect(&mut bench);
        assert_eq!(books(&mut bench), (2, 0, 0));
        match clock_ms {
            Some(unix_ms) => show_clock(&mut bench, unix_ms),
            None => wait(&mut bench, MINUTE),
        }
        assert_eq!(books(&mut bench), expected, "{clock_ms:?}");
    }
}

#[test]
fn a_retried_dead_letter_has_its_full_time_again() {
    let mut bench = site();
    publish(&mut bench, 1);
    wait(&mut bench, 61 * MINUTE);
    bench.ask_worker(0, AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
    bench.live();
    wait(&mut bench, 59 * MINUTE);
    assert_eq!(books(&mut bench), (1, 0, 0));
}

#[test]
fn a_result_carries_its_time_left_to_the_broker_unless_it_is_retained() {
    for (retain, has_expiry) in [(false, true), (true, false)] {
        let mut bench = site_of(&MODULE.replace("topic: t,", &format!("topic: t, retain: {retain},")));
        publish(&mut bench, 1);
        wait(&mut bench, 10 * MINUTE);
        bench.restart(1);
        bench.sockets.clear();
        connect(&mut bench);
        bench.live();

        let written = |(_, request): &(_, SocketRequest)| match request {
            SocketRequest::Transmit { bytes, .. } => bytes.to_vec(),
            _ => Vec::new(),
        };
        let bytes: Vec<u8> = bench.sockets.iter().flat_map(written).collect();
        let fifty_minutes = [&[2][..], &3_000_u32.to_be_bytes()].concat();
        assert!(bytes.ends_with(b"xxxx"));
        assert_eq!(bytes.windows(5).any(|it| it == fifty_minutes), has_expiry);
    }
}
