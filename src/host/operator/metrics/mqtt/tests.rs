//! Tests the publisher against a broker on loopback that each test plays packet by packet.

use std::cell::Cell;
use std::collections::VecDeque;

use fogfun_core::backoff::Backoff;
use fogfun_module::Specification;
use fogfun_mqtt::config::Protocol;

use super::*;
use crate::connections::mqtt_client::tests::{ACCEPTED, MockBroker, NOT_AUTHORIZED, Peer, run};
use crate::operator::metrics::root;

const DOLLAR: &str = "$fogfun/kitchen/status";
const PLAIN: &str = "fogfun/kitchen/status";
const SHORT: Duration = Duration::from_millis(1);

fn puback(reason: u8) -> Option<Packet> {
    Some(Packet::PubAck { id: 1, reason })
}

fn disconnect(reason: u8) -> Option<Packet> {
    Some(Packet::Disconnect { reason })
}

/// A broker, and the settings and surroundings of a publisher.
struct World {
    mock: MockBroker,
    inbox: Arc<Inbox<ShellEvent>>,
    root: MetricsRoot,
    interval: Duration,
    backoff: Backoff,
    /// The number of metrics. The first counts the readings, and the others stay 0.
    metrics: usize,
    readings: Cell<u32>,
}

impl World {
    fn new() -> Self {
        Self {
            mock: MockBroker::new(Protocol::V5),
            inbox: Arc::default(),
            root: MetricsRoot::Dollar,
            interval: Duration::from_secs(3_600),
            backoff: Backoff::millis(1, 1),
            metrics: 2,
            readings: Cell::new(0),
        }
    }

    /// Runs a publisher until `broker` has played its part.
    fn play(&self, broker: impl Future<Output = ()>) {
        let port = self.mock.broker.port;
        let yaml = format!("kind: fogfun.metrics.v1/mqtt\nspec: {{address: 'mqtt://127.0.0.1:{port}'}}\n");
        let mut declared = Specification::parse("m", &yaml, &|_| None).unwrap().metrics.unwrap();
        let config = Arc::make_mut(&mut declared.config);
        config.root = self.root;
        config.interval = self.interval;
        let mut publisher =
            MetricsPublisher::new(&declared, "kitchen".into(), self.mock.directory.path(), 1, &self.inbox);
        publisher.backoff = self.backoff.decorrelated(1);
        let read = async || {
            self.readings.set(self.readings.get() + 1);
            let value = |at| (format!("m{at}"), if at == 0 { self.readings.get().into() } else { 0.0 });
            Some((0..self.metrics).map(value).collect())
        };
        run(smol::future::or(broker, publisher.run(read)));
    }

    /// Expects a test of `topic`. Sends `answer`, or else closes the connection.
    async fn test(&self, topic: &str, answer: Option<Packet>) {
        let (mut peer, _) = self.mock.answer(ACCEPTED).await;
        assert!(!peer.transcript.ends_with(b"offline"), "a test has no will");
        let test = Packet::Publish(Publish::new(topic.to_owned(), "offline", Qos::AtLeastOnce));
        assert_eq!(peer.receive().await, Some(test));
        if let Some(answer) = answer {
            peer.send(&answer).await;
            assert_eq!(peer.receive().await, None);
        }
    }

    /// Expects a connection with its will on `topic`, which says `online`.
    async fn online(&self, topic: &str) -> Peer {
        let (mut peer, connect) = self.mock.answer(ACCEPTED).await;
        assert!(
            connect.clean_start && peer.transcript.ends_with(format!("{topic}\0\u{7}offline").as_bytes())
        );
        assert_eq!(peer.receive().await, Some(retained(topic.into(), "online".into(), Qos::AtLeastOnce)));
        peer
    }

    async fn accepted(&self) -> Peer {
        self.test(DOLLAR, puback(0)).await;
        self.online(DOLLAR).await
    }

    /// The events since the last call, as `kind: text`.
    fn events(&self) -> Vec<String> {
        let mut events = VecDeque::new();
        self.inbox.take(&mut events);
        let line = |event| match event {
            ShellEvent::Alarm { kind, text } => format!("{kind}: {text}"),
            ShellEvent::Deliver(RoutedInput::EveryWorker(Broadcast::Notice(
                ConnectorNotice::PlainMetrics,
            ))) => "plain".to_owned(),
            _ => panic!("another event"),
        };
        events.into_iter().map(line).collect()
    }
}

/// The next metric, which must be retained, as `name=payload`.
async fn value(peer: &mut Peer) -> String {
    let Some(Packet::Publish(publish)) = peer.receive().await else { panic!("no PUBLISH") };
    assert!(publish.retain && publish.qos == Qos::AtMostOnce);
    let [topic, payload] = [&publish.topic, &publish.payload].map(|bytes| String::from_utf8_lossy(bytes));
    format!("{}={payload}", topic.strip_prefix("$fogfun/kitchen/").unwrap())
}

#[test]
fn each_connection_gets_every_value_and_then_the_changes() {
    let world = World { interval: SHORT, ..World::new() };
    world.play(async {
        let mut peer = world.accepted().await;
        for expected in ["m0=1", "m1=0", "m0=2", "m0=3"] {
            assert_eq!(value(&mut peer).await, expected);
        }
        drop(peer);
        let mut peer = world.online(DOLLAR).await;
        assert!(value(&mut peer).await.starts_with("m0="));
        assert_eq!(value(&mut peer).await, "m1=0");
    });
}

#[test]
fn values_beyond_the_bound_are_left_out_and_counted() {
    let world = World { interval: SHORT, metrics: VALUES_MAX.get() + 1, ..World::new() };
    world.play(async {
        let mut peer = world.accepted().await;
        for expected in ["m0=1", "m1=0", "m2=0", "m0=2"] {
            assert_eq!(value(&mut peer).await, expected);
        }
    });
    assert!(world.events()[0].starts_with("metrics-left-out: only 3 of 4"));
}

#[test]
fn reconnects_cause_no_extra_readings() {
    let world = World::new();
    world.play(async {
        world.accepted().await;
        for _ in 0..5 {
            world.online(DOLLAR).await;
        }
    });
    assert_eq!(world.readings.get(), 1);
}

#[test]
fn a_broker_that_is_away_costs_a_counter_and_a_pause_each_time() {
    let world = World { backoff: Backoff::millis(20, 40), ..World::new() };
    let begin = Instant::now();
    world.play(async {
        for _ in 0..4 {
            world.mock.accept().await;
        }
    });
    let events = world.events();
    assert!(
        events.len() == 3 && events.iter().all(|event| event.starts_with("metrics-disconnected")),
        "{events:?}"
    );
    assert!(begin.elapsed() >= Duration::from_millis(3 * 20));
}

#[test]
fn what_a_broker_forbids_is_reported() {
    let world = World::new();
    world.play(async {
        world.mock.answer(NOT_AUTHORIZED).await;
        let mut peer = world.accepted().await;
        peer.send(&Packet::PubAck { id: 1, reason: 0x87 }).await;
        peer.send(&Packet::Disconnect { reason: 0x8B }).await;
        world.mock.accept().await;
    });
    let expected = [
        "metrics-refused: the broker says 0x87, not authorized",
        "metrics-refused: the broker refuses $fogfun/kitchen/status (0x87); check its access list",
        "metrics-disconnected: the broker says 0x8B, server shutting down",
    ];
    assert_eq!(world.events(), expected);
}

#[test]
fn a_broker_that_refuses_a_dollar_gets_topics_without_it() {
    for (times, refusal) in [(1, puback(0x90)), (1, disconnect(0x82)), (3, disconnect(0x83)), (3, None)] {
        let world = World::new();
        world.play(async {
            for _ in 0..times {
                world.test(DOLLAR, refusal.clone()).await;
            }
            world.test(PLAIN, puback(0)).await;
            world.online(PLAIN).await;
        });
        assert_eq!(root(world.mock.directory.path(), &world.mock.broker), MetricsRoot::Plain);
        let events = world.events();
        assert!(events[times] == "plain" && events[times + 1].starts_with("metrics-moved"), "{events:?}");
    }
    let later = World { root: MetricsRoot::Plain, ..World::new() };
    later.play(async { drop(later.online(PLAIN).await) });
}

#[test]
fn nothing_is_retained_under_a_root_that_cannot_be_stored() {
    let world = World::new();
    std::fs::remove_dir(world.mock.directory.path()).unwrap();
    world.play(async {
        world.test(DOLLAR, puback(0x90)).await;
        world.test(PLAIN, puback(0)).await;
        world.test(PLAIN, puback(0)).await;
    });
    assert!(!world.events().contains(&"plain".to_owned()));
}

#[test]
fn a_broker_that_refuses_both_is_asked_for_each_in_turn() {
    let world = World::new();
    let topics = [DOLLAR, PLAIN].repeat(3);
    world.play(async {
        for topic in &topics {
            world.test(topic, puback(0x87)).await;
        }
    });
    let events = world.events();
    assert_eq!(events.len(), topics.len());
    for (event, topic) in events.iter().zip(topics) {
        assert!(event.starts_with(&format!("metrics-refused: cannot publish to {topic}")), "{event}");
    }
}

#[test]
fn a_broker_that_restarts_refuses_nothing() {
    let world = World::new();
    world.play(async {
        for _ in 0..5 {
            for answer in [None, None, disconnect(0x8B), disconnect(0x8B)] {
                world.test(DOLLAR, answer).await;
            }
            world.mock.accept().await;
        }
        world.accepted().await;
    });
}
