//! Promise: the brokers that `docs/reference/brokers.md` lists as tested give the guarantees it states.
//!
//! Each real broker runs with a publisher, a node and a subscriber. While records flow, node and broker are
//! killed and restarted, alternately and together. Every record must then have been counted and delivered as
//! often as the broker's QoS promises. The tests fetch the brokers from their registries. `.ci/nightly` runs
//! them: `.ci/nightly brokers`.

mod kinds;
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use kinds::{Ends, Kind, Promise};
use process::Running;
use rustix::process::Signal;

use crate::support;
use crate::support::fetched::is_there;
use crate::support::module_yaml::ModuleYaml;
use crate::support::node::{self, Failpoint, Node};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::{Record, Session, Subscriber};
use crate::support::{Seeded, books, nightly, say};

#[test]
#[ignore = "nightly"]
fn mosquitto_of_debian() {
    keeps_its_promises(&kinds::MOSQUITTO_DEBIAN);
}

#[test]
#[ignore = "nightly: fetches the broker"]
fn mosquitto_newest() {
    keeps_its_promises(&kinds::MOSQUITTO_NEWEST);
}

#[test]
#[ignore = "nightly: fetches the broker"]
fn hivemq() {
    keeps_its_promises(&kinds::HIVEMQ);
}

#[test]
#[ignore = "nightly: fetches the broker"]
fn activemq() {
    keeps_its_promises(&kinds::ACTIVEMQ);
}

#[test]
#[ignore = "nightly: needs rabbitmq-server"]
fn rabbitmq() {
    keeps_its_promises(&kinds::RABBITMQ);
}

/// In each round the node is killed, the broker ends, or both.
fn rounds() -> u64 {
    if nightly() { 20 } else { 8 }
}

/// Records that may be published in each round.
const RECORDS: u64 = 500;
const IDS: u64 = 50;

#[derive(Default)]
struct Deaths {
    node: u32,
    killed: u32,
    stopped: u32,
}

/// One at a time: two cores are shared by the broker, the clients and the node.
static ALONE: Mutex<()> = Mutex::new(());

fn keeps_its_promises(kind: &Kind) {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    for (promise, ends) in kind.promises {
        let Some((version, begin)) = is_there(kind.name, (kind.install)()) else { return };
        holds(kind, &version, Running::start(begin), *promise, ends);
    }
}

fn holds(kind: &Kind, version: &str, mut broker: Running, promise: Promise, ends: Ends) {
    let module = ModuleYaml {
        port: broker.port,
        version: kind.protocol,
        qos: kind.qos,
        target: "counting/count",
        message_ids: false,
    };
    let mut node = Node::new(&node::example("counting"), &module.text(), &[]);
    let session = match promise {
        Promise::ExactlyOnce => Session::MustBeKept,
        Promise::AtLeastOnce => Session::MayBeDenied,
    };
    let subscriber =
        Subscriber::start_with(broker.port, kind.protocol, "subscriber", "out/#", kind.qos, session);
    node.start();
    wait_for_the_subscription(kind, broker.port, &subscriber);

    let (script, expected) = script();
    let allowance = Arc::new(AtomicUsize::new(0));
    let pace = Pace {
        version: kind.protocol,
        qos: kind.qos,
        window: 100,
        allowance: Some(Arc::clone(&allowance)),
        ..Pace::new(broker.port, 1_000)
    };
    let publishing = publish(pace, script);
    let mut deaths = Deaths::default();
    let mut seeded = Seeded::from_environment(21);
    for round in 1..=rounds() {
        allowance.store(usize::try_from(round * RECORDS).unwrap(), Ordering::Relaxed);
        die(ends, round, &mut node, &mut broker, &mut seeded, &mut deaths);
    }
    allowance.store(usize::MAX, Ordering::Relaxed);
    support::wait_until("the broker has every record", WAIT_MAX, || publishing.is_finished());
    publishing.join().unwrap();

    let total = usize::try_from(rounds() * RECORDS).unwrap();
    // Repeats can fill the count while the node still waits to reconnect. The verdict names what never came.
    let deadline = Instant::now() + WAIT_MAX;
    while at_least_once(&subscriber.records(), &expected).is_err() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(200));
    }
    let records = subscriber.wait_for(total, WAIT_MAX, Duration::from_secs(5));
    let records: Vec<Record> = records.into_iter().filter(|record| record.topic != PROBED).collect();
    let verdict = match promise {
        Promise::ExactlyOnce => books::check(&records, &expected),
        Promise::AtLeastOnce => at_least_once(&records, &expected),
    };
    let Deaths { node: of_node, killed, stopped } = deaths;
    let said = format!(
        "{} {version} ({:?}, {:?}): {promise:?}, {total} records, {of_node} kills of the node, {killed} kills and {stopped} clean \
         restarts of the broker",
        kind.name, kind.protocol, kind.qos
    );
    assert!(verdict.is_ok(), "{said}\n{}\n{}\n{}", verdict.unwrap_err(), node.log_tail(), broker.log_tail());
    say(&format!("TESTED {said}"));
    node.stop();
}

/// The time allowed for records that are in flight at the last kill.
const WAIT_MAX: Duration = Duration::from_secs(120);

const PROBE: &str = "in/probe";
const PROBED: &str = "out/probe";

/// Publishes probes until one comes through, because brokers have no common way to list subscriptions.
fn wait_for_the_subscription(kind: &Kind, port: u16, subscriber: &Subscriber) {
    support::wait_until("a record comes through", node::WAIT_MAX, || {
        let pace = Pace {
            version: kind.protocol,
            qos: kind.qos,
            client_id: "probe".to_owned(),
            ..Pace::new(port, 1_000)
        };
        let probe = ToPublish { topic: PROBE.to_owned(), payload: "probe".into(), properties: Vec::new() };
        publish(pace, vec![probe]).join().unwrap();
        std::thread::sleep(Duration::from_millis(200));
        subscriber.count() > 0
    });
}

fn die(
    ends: Ends,
    round: u64,
    node: &mut Node,
    broker: &mut Running,
    seeded: &mut Seeded,
    deaths: &mut Deaths,
) {
    std::thread::sleep(Duration::from_millis(seeded.within(50, 400)));
    let round = if ends.is_empty() { 1 } else { round };
    if round % 2 == 0 {
        let end = ends[usize::try_from(round / 2).unwrap() % ends.len()];
        broker.end(end);
        if end == Signal::KILL {
            deaths.killed += 1;
        } else {
            deaths.stopped += 1;
        }
    }
    if round % 4 != 0 {
        node.kill();
        deaths.node += 1;
    }
    if round % 2 == 0 {
        broker.start_again();
    }
    if round % 4 == 1 {
        let points =
            [Failpoint::AfterWrite, Failpoint::AfterSync, Failpoint::BeforePubrec, Failpoint::AfterPubrec];
        let point = points[usize::try_from(seeded.within(0, 4)).unwrap()];
        node.start_to_die(point, seeded.within(1, 5));
        if node.wait_death(point, Duration::from_secs(5)) {
            deaths.node += 1;
        } else {
            node.kill();
        }
    }
    if round % 4 != 0 {
        node.start();
    }
}

/// Returns round-robin messages for all ids, and the expected number of records per output topic.
fn script() -> (Vec<ToPublish>, BTreeMap<String, u64>) {
    let message = |index: u64| ToPublish {
        topic: format!("in/{}", index % IDS),
        payload: (1 + index / IDS).to_string().into(),
        properties: Vec::new(),
    };
    let expected = (0..IDS).map(|id| (format!("out/{id}"), rounds() * RECORDS / IDS));
    ((0..rounds() * RECORDS).map(message).collect(), expected.collect())
}

/// Checks that every record has a result. Records may have been counted and delivered more than once.
fn at_least_once(records: &[Record], expected: &BTreeMap<String, u64>) -> Result<(), String> {
    let mut missing = Vec::new();
    for (topic, count) in expected {
        let of_topic = records.iter().filter(|record| record.topic == *topic);
        let got: BTreeSet<&str> =
            of_topic.filter_map(|record| record.text().split_once(' ')).map(|(_, number)| number).collect();
        missing.extend(
            (1..=*count)
                .filter(|number| !got.contains(&number.to_string()[..]))
                .map(|number| format!("{topic}: {number}")),
        );
    }
    if missing.is_empty() { Ok(()) } else { Err(format!("{} are missing: {missing:?}", missing.len())) }
}

#[test]
fn what_is_missing_is_found_among_repeats() {
    let record = |text: &str| Record {
        topic: "out/1".to_owned(),
        payload: text.to_owned().into(),
        qos: 1,
        dup: false,
        retain: false,
        properties: Vec::new(),
    };
    let expected = BTreeMap::from([("out/1".to_owned(), 2)]);
    assert!(at_least_once(&[record("1 1"), record("2 1"), record("3 2")], &expected).is_ok());
    assert!(at_least_once(&[record("1 1"), record("2 1")], &expected).is_err());
}
