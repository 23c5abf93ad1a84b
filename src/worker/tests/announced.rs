//! Home Assistant announcements of an egress's topics.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use fogfun_core::connector::io::{ConnectionNumber, ConnectorInput, ConnectorNotice};
use fogfun_core::state::key::Key;
use fogfun_core::value::TypeName;
use fogfun_mqtt::codec::{self, Packet, Publish};
use fogfun_mqtt::config::{DiscoveryEntity, Protocol, Qos};

use super::bench::*;
use crate::io::{Broadcast, ConnectorIndex, WorkerInput};

/// Sends a record to `id`, and returns how many announcements and records its frame puts.
fn put(bench: &mut Bench, id: &str) -> (usize, usize) {
    bench.send(&address("test/a", id), "1");
    bench.settle();
    let frame = bench.commit();
    (keys_of_kind(&frame, "Announced").0.len(), keys_of_kind(&frame, "outbox").0.len())
}

#[test]
fn a_topic_is_announced_with_its_first_record_and_when_the_settings_change() {
    let mut bench = Bench::new(1, limits(), module(|context, text| context.egress(&OUT, text.to_owned())));
    bench.show_in_home_assistant("°C");
    assert_eq!(put(&mut bench, "x"), (1, 2));
    assert_eq!(put(&mut bench, "x"), (0, 1));
    for id in ["y", "z"] {
        assert_eq!(put(&mut bench, id), (1, 2), "{id}");
    }
    assert_eq!(put(&mut bench, "x"), (0, 1), "more topics than are known at a time");
    bench.restart(1);
    assert_eq!(put(&mut bench, "x"), (0, 1), "the log has it");
    bench.fold();
    bench.restart(1);
    assert_eq!(put(&mut bench, "x"), (0, 1), "the base has it");
    bench.show_in_home_assistant("°F");
    assert_eq!(put(&mut bench, "x"), (1, 2));
    assert_eq!(put(&mut bench, "x"), (0, 1));
}

#[test]
fn a_topic_is_announced_again_when_the_status_of_the_node_has_moved() {
    let mut bench = Bench::new(1, limits(), module(|context, text| context.egress(&OUT, text.to_owned())));
    bench.show_in_home_assistant("°C");
    assert_eq!(put(&mut bench, "x"), (1, 2));
    bench.tell(0, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::PlainMetrics)));
    assert_eq!(put(&mut bench, "x"), (1, 2));
    bench.tell(0, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::PlainMetrics)));
    assert_eq!(put(&mut bench, "x"), (0, 1), "it has moved already");
}

fn sensor(suffix: Option<&str>) -> DiscoveryEntity {
    DiscoveryEntity {
        component: "sensor".to_owned(),
        suffix: suffix.map(str::to_owned),
        ..DiscoveryEntity::default()
    }
}

#[test]
fn each_entity_of_a_topic_is_announced_once() {
    let mut bench = Bench::new(1, limits(), module(|context, text| context.egress(&OUT, text.to_owned())));
    bench.show_entities(vec![sensor(None)]);
    assert_eq!(put(&mut bench, "x"), (1, 2));
    bench.show_entities(vec![sensor(Some("peak")), sensor(None)]);
    assert_eq!(put(&mut bench, "x"), (1, 2), "only the new one, and nothing is withdrawn");
    assert_eq!(put(&mut bench, "y"), (2, 3));
    bench.show_entities(vec![sensor(None), sensor(Some("peak"))]);
    assert_eq!(put(&mut bench, "x"), (0, 1), "the order does not matter");
}

#[test]
fn an_entity_is_announced_again_when_no_other_egress_overwrites_it_any_more() {
    let mut bench = Bench::new(1, limits(), module(|context, text| context.egress(&OUT, text.to_owned())));
    bench.show_entities(vec![DiscoveryEntity { is_contested: true, ..sensor(None) }]);
    assert_eq!(put(&mut bench, "x"), (1, 2));
    bench.show_entities(vec![sensor(None)]);
    assert_eq!(put(&mut bench, "x"), (1, 2));
}

const EGRESS: ConnectorIndex = ConnectorIndex(1);

/// A worker whose egress has announced this many topics, and is connected.
fn with_topics(count: usize) -> Bench {
    let mut bench = Bench::new(1, limits(), module(|context, text| context.egress(&OUT, text.to_owned())));
    bench.show_entities(vec![sensor(None)]);
    (0..count).for_each(|id| assert_eq!(put(&mut bench, &format!("hall/{id}")), (1, 2)));
    bench.connect_egress();
    bench
}

fn hear(bench: &mut Bench, status: &'static str, retain: bool) {
    let publish = Publish {
        dup: false,
        qos: Qos::AtMostOnce,
        retain,
        id: 0,
        topic: Bytes::from_static(b"homeassistant/status"),
        alias: None,
        payload: Bytes::from_static(status.as_bytes()),
        response_topic: None,
        correlation_data: None,
        user_properties: Vec::new(),
        subscription_ids: Vec::new(),
    };
    let mut bytes = BytesMut::new();
    codec::write(&Packet::Publish(publish), Protocol::V5, &mut bytes);
    let input = ConnectorInput::Received { connection: ConnectionNumber(1), bytes: bytes.freeze() };
    bench.tell(0, WorkerInput::Connector { connector: EGRESS, input });
}

fn birth(bench: &mut Bench) {
    hear(bench, "online", false);
}

/// Returns by how many records the outbox grows in each tenth of a second after `cause`.
fn pages<const N: usize>(bench: &mut Bench, cause: impl FnOnce(&mut Bench)) -> [u64; N] {
    let entries =
        |bench: &mut Bench| bench.status(0).connectors.iter().map(|it| it.outbox_entries).sum::<u64>();
    let mut before = entries(bench);
    cause(bench);
    std::array::from_fn(|page| {
        if page > 0 {
            bench.pass_time(Duration::from_millis(100));
        }
        bench.commit();
        let now = entries(bench);
        now - std::mem::replace(&mut before, now)
    })
}

#[test]
fn a_birth_message_announces_every_topic_again_without_a_record() {
    let mut bench = with_topics(6);
    assert_eq!(pages(&mut bench, |bench| hear(bench, "offline", false)), [0, 0]);
    assert_eq!(pages(&mut bench, |bench| hear(bench, "online", true)), [0, 0]);
    bench.fold();
    assert_eq!(pages(&mut bench, birth), [4, 2, 0]);
    assert_eq!(put(&mut bench, "hall/0"), (0, 1));
}

#[test]
fn a_round_goes_on_after_a_crash_and_ends() {
    let mut bench = with_topics(6);
    assert_eq!(pages(&mut bench, birth), [4]);
    bench.sync_entries();
    for expected in [[2, 0], [0, 0]] {
        bench.restart(1);
        assert_eq!(pages(&mut bench, |_| ()), [0, 0], "the broker is away");
        assert_eq!(pages(&mut bench, Bench::resume_egress), expected);
    }
}

#[test]
fn a_round_waits_for_a_broker_that_acknowledges_nothing() {
    let mut bench = with_topics(200);
    assert_eq!(pages(&mut bench, birth), [0; 5]);
}

#[test]
fn entities_that_the_settings_no_longer_have_are_withdrawn_and_left_out_of_rounds() {
    let mut bench = with_topics(0);
    bench.show_entities(vec![sensor(None), sensor(Some("peak")), sensor(Some("mean"))]);
    assert_eq!(put(&mut bench, "x"), (3, 4));
    bench.show_entities(vec![
        sensor(Some("peak")),
        DiscoveryEntity { component: "text".to_owned(), ..sensor(None) },
    ]);
    assert_eq!(pages(&mut bench, Bench::connect_egress), [2, 0]);
    assert_eq!(pages(&mut bench, birth), [3, 0], "Home Assistant may have missed the withdrawals");
    assert_eq!(pages(&mut bench, birth), [1, 0]);
}

#[test]
fn a_changed_topic_withdraws_each_old_entity_once_through_a_crash() {
    let mut bench = with_topics(6);
    bench.show_entities_on("new/{caller.id}", vec![sensor(None)]);
    assert_eq!(pages(&mut bench, Bench::connect_egress), [4]);
    bench.sync_entries();
    for expected in [[0, 2, 0], [0, 0, 0]] {
        bench.restart(1);
        assert_eq!(pages(&mut bench, |_| ()), [0], "the broker is away");
        assert_eq!(pages(&mut bench, Bench::resume_egress), expected);
    }
}

#[test]
fn a_withdrawn_entity_is_announced_again_when_its_topic_returns() {
    let mut bench = with_topics(1);
    bench.show_entities_on("new/{caller.id}", vec![sensor(None)]);
    assert_eq!(pages(&mut bench, Bench::connect_egress), [1]);
    bench.show_entities(vec![sensor(None)]);
    assert_eq!(put(&mut bench, "hall/0"), (1, 2));
}

#[test]
fn an_entity_that_another_egress_announces_is_not_withdrawn() {
    let mut bench = with_topics(1);
    bench.workers.clear();
    let sessions = &mut Arc::get_mut(&mut bench.application).unwrap().specification.at_brokers;
    let mut other = sessions.iter().find(|connector| connector.name == OUT).unwrap().clone();
    Arc::make_mut(&mut other.config).name = TypeName::from_static("test/other");
    sessions.push(other);
    bench.restart(1);
    bench.show_entities(vec![sensor(Some("peak"))]);
    assert_eq!(pages(&mut bench, Bench::connect_egress), [0, 0]);
}

#[test]
fn a_round_keeps_no_topic_from_expiring() {
    let mut bench = with_topics(3);
    bench.pass_time(Duration::from_hours(24 * 20));
    bench.restart(1);
    bench.connect_egress();
    assert_eq!(pages(&mut bench, birth), [3]);
    bench.pass_time(Duration::from_hours(24 * 20));
    for _ in 0..20 {
        bench.commit();
        bench.fold();
    }
    assert_eq!(bench.stored(|key| matches!(key, Key::Announced { topic: 1.., .. })), 0);
}

#[test]
fn a_topic_that_an_earlier_version_announced_joins_the_rounds_with_its_next_record() {
    let mut bench = with_topics(0);
    let key = Key::Announced { id: "test/out", topic: xxhash_rust::xxh3::xxh3_64(b"out/x") };
    let value = b"8 bytes homeassistant/sensor/fogfun/out_x/config";
    bench.workers[0].drive(bench.now, EGRESS, |_, port| drop(port.keys().remember(&key, value)));
    assert_eq!(pages(&mut bench, birth), [0]);
    assert_eq!(put(&mut bench, "x"), (1, 2), "nothing is withdrawn");
    assert_eq!(pages(&mut bench, birth), [1]);
}
