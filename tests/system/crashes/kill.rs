//! Promise: exactly once from MQTT to MQTT, whenever the node is killed.
//!
//! A counting application runs as a child process with a real Mosquitto, a steady publisher, and a subscriber
//! that keeps duplicates. It is killed at failpoints of the commit, each with an epoch in flight, and at
//! random times, and restarts on the same data directory. Afterwards every count and the order of all results
//! must be correct. The nightly form (`FOGFUN_NIGHTLY=1`) runs for a minute, with twenty failpoint
//! kills; `SEED` repeats a run's choice of kills.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::support::books;
use crate::support::effort::quick_or_thorough;
use crate::support::module_yaml::{MESSAGE_ID_PROPERTY, ModuleYaml, NODE_MESSAGE_ID_PROPERTY};
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{self, Failpoint, Node};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::segments;
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{Seeded, nightly, wait_until};

const IDS: u64 = 100;

/// What varies between the tests.
#[derive(Clone, Copy)]
struct Case {
    version: Version,
    qos: Qos,
    workers: u8,
    /// `counting/count`, or `counting/relay`, which makes two records out of one across workers.
    target: &'static str,
    /// Clean restarts of the broker, spread over the run.
    broker_restarts: u32,
    /// The failpoints to use, in turn. Every third round adds a kill at a random time.
    points: &'static [Failpoint],
    log: Log,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Log {
    OfTheBoard,
    /// So small that it is folded constantly.
    Tiny,
    /// The settings of the Raspberry Pi 3B+, whose frames are large and compressed.
    Compressed,
}

const COMMIT: &[Failpoint] =
    &[Failpoint::AfterWrite, Failpoint::AfterSync, Failpoint::BeforePubrec, Failpoint::AfterPubrec];

const QOS_2: Case = Case {
    version: Version::Mqtt5,
    qos: Qos::ExactlyOnce,
    workers: 1,
    target: "counting/count",
    broker_restarts: 0,
    points: COMMIT,
    log: Log::OfTheBoard,
};

#[test]
fn one_worker_loses_and_doubles_nothing() {
    run(QOS_2);
}

#[test]
fn three_workers_lose_and_double_nothing() {
    run(Case { workers: 3, ..QOS_2 });
}

#[test]
fn messages_between_workers_are_neither_lost_nor_doubled() {
    run(Case { workers: 3, target: "counting/relay", ..QOS_2 });
}

#[test]
fn a_clean_restart_of_the_broker_under_way_changes_nothing() {
    run(Case { workers: 3, broker_restarts: 2, ..QOS_2 });
}

#[test]
fn a_death_during_a_fold_or_at_a_segments_release_changes_nothing() {
    run(Case { points: &[Failpoint::DuringFold, Failpoint::AtSegmentRelease], log: Log::Tiny, ..QOS_2 });
}

#[test]
fn a_compressed_log_loses_and_doubles_nothing() {
    run(Case { log: Log::Compressed, ..QOS_2 });
}

#[test]
fn mqtt_3_1_1_is_exactly_once_too() {
    run(Case { version: Version::Mqtt311, ..QOS_2 });
}

#[test]
fn message_ids_make_quality_1_count_once() {
    run(Case {
        qos: Qos::AtLeastOnce,
        points: &[Failpoint::AfterWrite, Failpoint::AfterSync],
        workers: 3,
        ..QOS_2
    });
}

fn run(case: Case) {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else {
        return;
    };
    let (seconds, deaths) = length();
    let mut seeded = Seeded::from_environment(0x0F06_F00D);
    let mut node = node_of(case, broker.port);

    // The first start makes the broker keep the session from here on.
    node.start();
    wait_until("the ingress is subscribed", node::WAIT_MAX, || {
        broker.has_subscription("counting-in", "in/+")
    });
    let subscriber = Subscriber::start(broker.port, case.version, "subscriber", "out/#", case.qos);
    let (script, expected) = script(case);
    let allowance = Arc::new(AtomicUsize::new(0));
    let pace = Pace {
        port: broker.port,
        version: case.version,
        client_id: "publisher".to_owned(),
        qos: case.qos,
        per_second: u32::try_from(messages(case) / seconds).unwrap(),
        window: 500,
        allowance: Some(Arc::clone(&allowance)),
    };
    let publishing = publish(pace, script);

    let begin = Instant::now();
    let random_deaths = die_under_way(case, &mut node, &mut broker, &mut seeded, &allowance, &subscriber);
    assert_eq!(node.failpoints().len(), deaths as usize);
    assert!(!publishing.is_finished(), "the deaths were to fall into the publishing, which is over");
    allowance.store(usize::MAX, Ordering::Relaxed);
    let published = publishing.join().unwrap();
    assert!(Duration::from_secs(seconds) <= published.took + Duration::from_millis(100));

    let total = usize::try_from(expected.values().sum::<u64>()).unwrap();
    let records = subscriber.wait_for(total, Duration::from_secs(60), Duration::from_secs(2));
    let judged = match case.qos {
        Qos::AtLeastOnce => books::without_repeats(&records, NODE_MESSAGE_ID_PROPERTY),
        _ => records,
    };
    let verdict = books::check(&judged, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), node.log_tail());
    counts_are_right(&node, &expected);
    node.stop();
    assert_eq!(segments::has_compressed_frame(&node.data().join("log")), case.log == Log::Compressed);
    counts_are_right(&node, &expected);
    eprintln!(
        "{} deaths at named points ({:?}), {} at random instants; {} records out in {:?}",
        deaths,
        node.failpoints(),
        random_deaths,
        total,
        begin.elapsed()
    );
}

/// Kills and restarts node and broker throughout the publishing. Returns the number of random kills.
fn die_under_way(
    case: Case,
    node: &mut Node,
    broker: &mut Mosquitto,
    seeded: &mut Seeded,
    allowance: &AtomicUsize,
    subscriber: &Subscriber,
) -> u32 {
    let (seconds, deaths) = length();
    let begin = Instant::now();
    let mut random_deaths = 0;
    for death in 0..deaths {
        // Each kill gets its share of the messages, however slow the machine is.
        let share = messages(case) * u64::from(death + 1) / u64::from(deaths + 1);
        allowance.fetch_max(usize::try_from(share).unwrap(), Ordering::Relaxed);
        if case.broker_restarts != 0 && death % (deaths / case.broker_restarts).max(1) == 1 {
            broker.stop();
            broker.start_again();
        }
        if death % 3 == 2 {
            std::thread::sleep(Duration::from_millis(seeded.within(50, 400)));
            node.kill();
            random_deaths += 1;
            node.start();
        }
        // Restarts the node with a failpoint.
        node.kill();
        let point = case.points[death as usize % case.points.len()];
        die_once(node, point, seeded, case, allowance, subscriber);
        node.start();
        // The deaths are spread over the time of publishing.
        let due = begin + Duration::from_secs(seconds) * (death + 1) / (deaths + 1);
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    random_deaths
}

/// The seconds of publishing, and the number of failpoint kills.
fn length() -> (u64, u32) {
    if nightly() { (62, 20) } else { quick_or_thorough((5, 4), (10, 5)) }
}

/// The total number of messages. They go to the ids in round-robin order.
fn messages(case: Case) -> u64 {
    // Folds and compressed frames need more messages than commits do.
    let quick = if case.log == Log::OfTheBoard { 4_000 } else { 10_000 };
    if nightly() { 20_000 } else { quick_or_thorough(quick, 20_000) }
}

/// Starts the node with a failpoint, which it must reach while messages flow.
fn die_once(
    node: &mut Node,
    point: Failpoint,
    seeded: &mut Seeded,
    case: Case,
    allowance: &AtomicUsize,
    subscriber: &Subscriber,
) {
    // A quick run has fewer messages, so it passes each point less often.
    let passing = match (point, case.log) {
        (Failpoint::DuringFold | Failpoint::AtSegmentRelease, _) => seeded.within(1, quick_or_thorough(2, 3)),
        _ => seeded.within(1, quick_or_thorough(30, 60)),
    };
    node.start_to_die(point, passing);
    let mut results = subscriber.count();
    let mut last_result = Instant::now();
    let mut died = false;
    while !died && last_result.elapsed() < node::WAIT_MAX {
        died = node.wait_death(point, Duration::from_millis(100));
        if subscriber.count() > results {
            results = subscriber.count();
            last_result = Instant::now();
        }
        // A backlog takes few commits, so further messages would only join them.
        if results < allowance.load(Ordering::Relaxed) {
            continue;
        }
        // A slow machine may use up its share in too few commits. Allows more, but saves some for the end.
        // Each step may give only one commit, so the steps must outnumber `passing`.
        let more = allowance.load(Ordering::Relaxed) + usize::try_from(messages(case) / 1_000).unwrap();
        allowance.fetch_max(more.min(usize::try_from(messages(case) - IDS).unwrap()), Ordering::Relaxed);
    }
    assert!(died, "the node never came to {point:?} for the {passing}th time\n{}", node.log_tail());
}

fn node_of(case: Case, port: u16) -> Node {
    let module = ModuleYaml {
        port,
        version: case.version,
        qos: case.qos,
        target: case.target,
        message_ids: case.qos == Qos::AtLeastOnce,
    };
    let workers = case.workers.to_string();
    let mut node = Node::new(&node::example("counting"), &module.text(), &["--workers", &workers]);
    let board = match case.log {
        Log::OfTheBoard => return node,
        Log::Tiny => TINY_LOG,
        Log::Compressed => include_str!("../../../boards/rpi3bplus.toml"),
    };
    let board = node.write_file("board.toml", board);
    node.set_arguments(&["--workers", &workers, "--board", board.to_str().unwrap()]);
    node
}

/// The smallest log that a board may have, folded in the smallest transactions.
const TINY_LOG: &str = "segment_bytes = 1_048_576\nlog_bytes_max = 4_194_304\nfold_keys = 100\n";
/// The size to which payloads are padded, so that the tiny log fills many times.
const PADDED_BYTES: usize = 4_000;

/// Returns round-robin messages for all ids, and the expected number of records per output topic.
fn script(case: Case) -> (Vec<ToPublish>, BTreeMap<String, u64>) {
    let mut script = Vec::new();
    let mut expected = BTreeMap::new();
    for index in 0..messages(case) {
        let id = index % IDS;
        let number = 1 + index / IDS;
        let properties = match (case.qos, case.version) {
            (Qos::AtLeastOnce, Version::Mqtt5) => vec![(MESSAGE_ID_PROPERTY.to_owned(), number.to_string())],
            _ => Vec::new(),
        };
        let width = if case.log == Log::Tiny { PADDED_BYTES } else { 0 };
        script.push(ToPublish {
            topic: format!("in/{id}"),
            payload: format!("{number:<width$}").into(),
            properties,
        });
        *expected.entry(format!("out/{id}")).or_insert(0) += 1;
        if case.target == "counting/relay" {
            *expected.entry(format!("out/{id}-passed-on")).or_insert(0) += 1;
        }
    }
    (script, expected)
}

/// Asks the node, or its data directory if it does not run, what every id has counted.
fn counts_are_right(node: &Node, expected: &BTreeMap<String, u64>) {
    let has_relays = expected.keys().any(|topic| topic.ends_with("-passed-on"));
    let counted = node.counts_of("counting/count");
    let relayed = if has_relays { node.counts_of("counting/relay") } else { BTreeMap::new() };
    for (topic, count) in expected {
        let id = topic.strip_prefix("out/").unwrap();
        let is_relay = has_relays && !id.ends_with("-passed-on");
        let counts = if is_relay { &relayed } else { &counted };
        assert_eq!(counts.get(id), Some(count), "{id}: {counts:?}");
    }
}
