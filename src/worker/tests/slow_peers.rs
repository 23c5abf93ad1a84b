//! What a slow peer holds up, and what it does not. Each test is a row of the table in
//! docs/internals/decisions/0005-memory-shares.md.

use std::collections::VecDeque;
use std::ops::Range;

use fogfun_advice::health::{HealthReport, judge};
use fogfun_core::admin::Status;
use fogfun_core::connector::io::{ClockSyncStatus, ConnectorNotice, DriverMessage, WallClock};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_core::wiring::Wiring;
use fogfun_http::egress::{DeliveryCall, DeliveryOutcome, OutgoingRequest, RequestOutcome, RequestReport};
use fogfun_mqtt::fake_broker::BrokerSettings;
use serde_json::{Value, json};

use super::bench::*;
use super::kafka::KafkaLink;
use super::linked::{Linked, application};
use super::symptoms::SECOND;
use crate::io::{Broadcast, ConnectorIndex, ShellRequest, WorkerInput};

const PEER: TypeName = TypeName::from_static("test/peer");
const INGRESS: &str = "kind: fogfun.http.v1/ingress\nspec: {id: test/posts, port: 8090}\n---\n";
const FUNCTION: &str = "kind: fogfun.http.v1/egress\nspec: {id: test/peer, function: test/books, batch: 10}";
const SERVICE: &str = "kind: fogfun.http.v1/egress\nspec: {id: test/peer, url: 'http://web/', format: json}";
const BROKER: &str =
    "kind: fogfun.mqtt.v1/egress\nspec: {id: test/peer, address: 'mqtt://cloud', topic: out, format: text}";
const TOPICS: &str = "
---
kind: io.statefun.kafka.v1/ingress
spec:
  id: test/kafka
  address: kafka:9092
  startupPosition: {type: earliest}
  topics:
    - {topic: meters, format: text, targets: [test/meter]}
    - {topic: relays, format: text, targets: [test/relay]}
    - {topic: doors, format: text, targets: [test/door]}
";
const MEMORY_BYTES: usize = 2 * 1024 * 1024;
/// So many results take more than the whole memory.
const FLOOD: usize = 2_500;

/// A meter sends each number to the peer, with a kilobyte of blanks. A relay passes it to a meter. A counter
/// sends it to the peer, and the next one to itself. A door only rings.
fn bench(documents: &str, workers: usize, bell: &Ear) -> Bench {
    let bell = bell.clone();
    let functions = module(move |context, text| {
        let own = context.self_address().clone();
        let result = format!("{text:1000}");
        let number: usize = text.parse().unwrap();
        match own.function_type().as_str() {
            "test/meter" => context.egress(&PEER, result),
            "test/relay" => context.send(address("test/meter", "far"), text),
            "test/counter" if number < FLOOD => {
                context.egress(&PEER, result)?;
                context.send(own, (number + 1).to_string())
            }
            "test/door" => {
                bell.hear(context, text);
                Ok(())
            }
            _ => Ok(()),
        }
    });
    let functions = functions.operation("test/books", |_: &TypedValue| Ok(TypedValue::default()));
    let limits = WorkerLimits { memory_bytes: MEMORY_BYTES, ..limits() };
    Bench::with_application(workers, limits, application(&format!("{INGRESS}{documents}"), functions))
}

/// Has twenty meters send these numbers, and checks that the intake stays open.
fn measure(bench: &mut Bench, numbers: Range<usize>) {
    for number in numbers {
        bench.send(&address("test/meter", &(number % 20).to_string()), number.to_string());
        if number % 20 == 19 {
            bench.live();
            assert!(bench.statuses().iter().all(|it| it.intake_closed.is_none()), "closed at {number}");
        }
    }
}

fn assert_door_rings(bench: &mut Bench, bell: &Ear) {
    bench.send(&address("test/door", "main"), "1");
    bench.live();
    assert_eq!(bell.take().len(), 1);
}

/// Checks that each of these numbers has arrived once, and that each of twenty meters has kept its order.
fn assert_each_meter_is_exact(mut received: Vec<usize>, numbers: Range<usize>) {
    let mut sent = Vec::from_iter(numbers);
    sent.sort_by_key(|number| number % 20);
    received.sort_by_key(|number| number % 20);
    assert_eq!(received, sent);
}

/// A node whose peer is a function or a web service, which the test answers by hand.
struct Site {
    bench: Bench,
    bell: Ear,
    kafka: KafkaLink,
    /// The open calls or requests, each with its results and its answer.
    open: VecDeque<(Vec<usize>, DriverMessage)>,
    received: Vec<usize>,
    /// The most bytes that have waited in backlogs.
    stored_bytes_max: u64,
}

impl Site {
    fn new(documents: &str, workers: usize) -> Self {
        let bell = Ear::default();
        let mut bench = bench(documents, workers, &bell);
        let clock = WallClock { at: bench.now, unix_ms: 1 << 40, source: ClockSyncStatus::Synchronised };
        for worker in 0..workers {
            bench.tell(worker, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::Clock(clock))));
        }
        let kafka = KafkaLink::default();
        Self { bench, bell, kafka, open: VecDeque::new(), received: Vec::new(), stored_bytes_max: 0 }
    }

    /// Lives for a second, in which the peer answers for about this many results.
    fn second(&mut self, results: usize) {
        let goal = self.received.len() + results;
        for _ in 0..4 {
            self.kafka.serve(&mut self.bench);
            self.bench.live();
            let stored_bytes = self.bench.workers.iter().map(|worker| worker.backlog_bytes()).sum();
            self.stored_bytes_max = self.stored_bytes_max.max(stored_bytes);
            while self.received.len() < goal && self.answer() {}
            self.bench.pass_time(SECOND / 4);
        }
    }

    fn seconds(&mut self, seconds: usize, results: usize) {
        (0..seconds).for_each(|_| self.second(results));
    }

    fn drain(&mut self, results: usize) {
        for _ in 0..1_000 {
            if self.received.len() < results {
                self.second(500);
            }
        }
    }

    /// Ends the oldest call or request. Returns whether there is one.
    fn answer(&mut self) -> bool {
        let number_in = |value: &Value| value.as_str().unwrap().trim().parse().unwrap();
        for request in self.bench.heard_over_http() {
            let ShellRequest::DriverMessage { message, .. } = request else { continue };
            if let Some(DeliveryCall { deliveries }) = message.get() {
                let batch: Vec<Value> = serde_json::from_slice(deliveries).unwrap();
                let numbers = batch.iter().map(|delivery| number_in(&delivery["value"])).collect();
                self.open.push_back((numbers, DriverMessage::new(DeliveryOutcome::Returned)));
            } else if let Some(OutgoingRequest { number, body, .. }) = message.get() {
                let outcome = RequestOutcome::Taken;
                let report = RequestReport { number: *number, outcome, reply: None, see_other: None };
                let numbers = vec![number_in(&serde_json::from_slice(body).unwrap())];
                self.open.push_back((numbers, DriverMessage::new(report)));
            }
        }

        let Some((numbers, message)) = self.open.pop_front() else { return false };
        self.received.extend(numbers);
        let connector = ConnectorIndex(self.bench.application.egress(&PEER).unwrap());
        let worker = self.bench.workers.iter().position(|it| it.connectors.is_open(connector)).unwrap();
        self.bench.tell(worker, WorkerInput::DriverMessage { connector, message });
        true
    }

    /// The results that the node has made, and that the peer has not taken.
    fn waiting(&mut self) -> u64 {
        self.status().connectors().find(|it| it.name == PEER.as_str()).unwrap().outbox_entries
    }

    fn status(&mut self) -> Status {
        let node = json!({ "serving": true, "runtime_ms": self.bench.now.as_millis() });
        Status::from(json!({ "node": node, "workers": self.bench.statuses() }))
    }

    fn health(&mut self) -> HealthReport {
        judge(&self.status(), 0)
    }
}

#[test]
fn a_slow_or_hanging_function_or_service_stops_no_other_object() {
    for (peer, workers) in [(FUNCTION, 1), (FUNCTION, 3), (SERVICE, 1), (SERVICE, 3)] {
        for results_a_second in [0, 10] {
            let mut site = Site::new(peer, workers);
            for first in (0..FLOOD).step_by(500) {
                measure(&mut site.bench, first..first + 500);
                site.second(results_a_second);
                assert_door_rings(&mut site.bench, &site.bell);
            }

            site.drain(FLOOD);
            assert_each_meter_is_exact(site.received, 0..FLOOD);
        }
    }
}

#[test]
fn a_slow_broker_that_then_fails_stops_no_other_object() {
    for workers in [1, 3] {
        let bell = Ear::default();
        let mut site = Linked::at(BrokerSettings::default(), bench(BROKER, workers, &bell));
        site.live();
        for first in (0..FLOOD).step_by(500) {
            measure(&mut site.bench, first..first + 500);
            site.step();
        }
        assert_door_rings(&mut site.bench, &bell);

        site.cut();
        measure(&mut site.bench, FLOOD..FLOOD + 500);
        assert_door_rings(&mut site.bench, &bell);

        site.reconnect();
        let received = site.heard_on("out").iter().map(|text| text.trim().parse().unwrap()).collect();
        assert_each_meter_is_exact(received, 0..FLOOD + 500);
    }
}

#[test]
fn a_slow_peer_closes_the_intake_when_the_backlog_is_full() {
    let mut site = Site::new(FUNCTION, 1);
    site.bench.limits.backlog_bytes_max = 1_000_000;
    site.bench.restart(1);
    measure(&mut site.bench, 0..1_000);

    (1_000..1_200).for_each(|number| site.bench.send(&address("test/meter", "0"), number.to_string()));
    site.second(0);
    assert_eq!(site.bench.status(0).intake_closed.unwrap().why, "backlog");
}

#[test]
fn a_kafka_backlog_waits_for_a_slow_peer_and_other_topics_do_not() {
    for (topic, workers) in [("meters", 1), ("meters", 4), ("relays", 1), ("relays", 4)] {
        let mut site = Site::new(&format!("{FUNCTION}{TOPICS}"), workers);
        for name in ["meters", "relays", "doors"] {
            site.kafka.write(name, 0..if name == topic { 2 * FLOOD } else { 0 });
        }
        site.seconds(20, 10);
        assert!((1..1_000).contains(&site.waiting()), "{topic}, {workers}: {}", site.waiting());
        assert!(site.bench.statuses().iter().all(|status| status.messages_waiting == 0));

        site.kafka.write("doors", 0..3);
        site.seconds(2, 10);
        assert_eq!(site.bell.take().len(), 3, "{topic}, {workers}");

        site.drain(2 * FLOOD);
        assert_eq!(site.received, Vec::from_iter(0..2 * FLOOD));
        assert!(site.stored_bytes_max < 1_000_000, "{topic}, {workers}: {}", site.stored_bytes_max);
    }
}

#[test]
fn a_kafka_backlog_for_other_objects_passes_a_slow_peer() {
    let mut site = Site::new(&format!("{FUNCTION}{TOPICS}"), 2);
    measure(&mut site.bench, 0..FLOOD);
    site.kafka.write("doors", 0..FLOOD);
    site.seconds(20, 10);
    assert_eq!(site.bell.take().len(), FLOOD);
}

#[test]
fn an_object_that_feeds_itself_waits_for_a_slow_peer() {
    for (peer, workers) in [(FUNCTION, 1), (FUNCTION, 2), (FUNCTION, 3), (SERVICE, 1)] {
        let mut site = Site::new(peer, workers);
        site.bench.send(&address("test/counter", "a"), "0");
        site.seconds(10, 10);
        assert!((1..250).contains(&site.waiting()), "{}", site.waiting());
        assert_door_rings(&mut site.bench, &site.bell);

        site.drain(FLOOD);
        assert_eq!(site.received, Vec::from_iter(0..FLOOD));
    }
}

#[test]
fn no_work_waits_for_a_function_that_has_outlasted_its_timeout() {
    let mut site = Site::new(&FUNCTION.replace("batch: 10", "timeout: 5 s"), 1);
    site.bench.send(&address("test/counter", "a"), "0");
    site.seconds(4, 0);
    assert!(site.waiting() < 250);
    site.seconds(2, 0);
    assert_eq!(site.waiting(), FLOOD as u64);
}

#[test]
fn results_keep_their_age_on_storage() {
    let mut site = Site::new(&FUNCTION.replace("batch: 10", "batch: 10, giveUpAfter: 10 s"), 1);
    measure(&mut site.bench, 0..1_000);
    site.seconds(12, 10);
    measure(&mut site.bench, 1_000..1_020);
    site.seconds(5, 500);

    assert!(site.stored_bytes_max > 700_000);
    let (old, new) = site.received.split_at(site.received.len() - 20);
    assert!(old.len() <= 130, "{} results are not expired", old.len());
    assert_eq!(new, Vec::from_iter(1_000..1_020));
    assert_eq!(site.bench.status(0).dead_letters, 1_000 - old.len() as u64);
}

#[test]
fn results_keep_their_rate_and_order_on_storage() {
    let mut site = Site::new(&FUNCTION.replace("batch: 10", "rate: 2/s"), 1);
    measure(&mut site.bench, 0..600);
    site.seconds(20, 500);

    assert!(site.stored_bytes_max > 300_000);
    assert_eq!(site.received, Vec::from_iter(0..40));
}

#[test]
fn a_burst_within_the_memory_for_outboxes_is_written_once_however_many_egresses_are_idle() {
    let idle = (0..9).map(|number| format!("\n---\n{}", SERVICE.replace("peer", &format!("idle{number}"))));
    let mut site = Site::new(&format!("{FUNCTION}{}", String::from_iter(idle)), 1);
    measure(&mut site.bench, 0..80);
    site.drain(80);
    assert_eq!((site.received.len(), site.stored_bytes_max), (80, 0));
}

#[test]
fn an_object_that_waits_for_its_peer_writes_each_result_once() {
    let mut site = Site::new(FUNCTION, 1);
    site.bench.send(&address("test/counter", "a"), "0");
    site.drain(FLOOD);
    assert_eq!((site.received.len(), site.stored_bytes_max), (FLOOD, 0));
}

#[test]
fn status_names_a_slow_peer_after_five_seconds() {
    for peer in [FUNCTION, SERVICE] {
        let mut site = Site::new(peer, 1);
        measure(&mut site.bench, 0..FLOOD);
        site.seconds(4, 10);
        assert_eq!(site.health().headline, "All is well");

        site.seconds(2, 10);
        let problems = site.health().problems;
        let [problem] = &problems[..] else { panic!("{problems:?}") };
        assert!(problem.text.contains("wait for test/peer"), "{}", problem.text);
        assert!(
            problem.advice.contains("faster") && !problem.advice.contains("_bytes"),
            "{}",
            problem.advice
        );
    }
}

#[test]
fn status_blames_the_peer_for_the_work_that_waits_for_it() {
    let mut site = Site::new(&format!("{FUNCTION}{TOPICS}"), 1);
    site.bench.send(&address("test/counter", "a"), "0");
    site.seconds(7, 1);
    assert_eq!(site.health().headline, "Running, and waiting for test/peer to send its results");

    for second in 0..100 {
        site.kafka.write("meters", second * 100..(second + 1) * 100);
        site.second(1);
    }
    let problems = site.health().problems;
    assert!(problems.iter().any(|problem| problem.text.contains("test/kafka")), "{problems:?}");
    for problem in problems {
        assert!(problem.text.contains("test/peer") && problem.advice.contains("`batch`"), "{problem:?}");
    }
}

#[test]
fn status_names_a_slow_peer_whose_backlog_only_shrinks() {
    let mut site = Site::new(&FUNCTION.replace("batch: 10", "batch: 10, timeout: 5 s"), 1);
    measure(&mut site.bench, 0..FLOOD);
    site.seconds(7, 0);
    site.seconds(7, 10);
    for _ in 0..80 {
        site.second(10);
        assert_eq!(site.health().headline, "Running, and waiting for test/peer to send its results");
    }

    site.drain(FLOOD);
    assert_eq!(site.health().headline, "All is well");
}

#[test]
fn status_names_a_hanging_peer_right_after_a_restart() {
    for (peer, results) in [(FUNCTION, 1), (FUNCTION, 2), (FUNCTION, 300), (SERVICE, 1)] {
        let mut site = Site::new(peer, 1);
        site.second(0);
        measure(&mut site.bench, 0..results);
        site.second(0);
        assert_eq!(site.health().headline, "All is well", "new results get their time");

        site.open.clear();
        site.bench.restart(1);
        site.bench.live();
        assert_eq!(site.health().headline, "Running, and waiting for test/peer to send its results");

        site.drain(results);
        assert_eq!(site.health().headline, "All is well");
    }
}

#[test]
fn status_names_the_peer_all_the_time_that_an_object_waits_for_it() {
    for results_a_second in [10, 40] {
        let mut site = Site::new(FUNCTION, 1);
        site.bench.send(&address("test/counter", "a"), "0");
        site.seconds(7, results_a_second);
        for _ in 0..30 {
            site.second(results_a_second);
            assert_eq!(site.health().headline, "Running, and waiting for test/peer to send its results");
        }
    }
}

#[test]
fn status_says_what_a_full_backlog_stops_also_after_an_outage() {
    let mut site = Site::new(&FUNCTION.replace("batch: 10", "batch: 10, timeout: 5 s"), 1);
    site.bench.limits.backlog_bytes_max = 1_000_000;
    site.bench.restart(1);
    measure(&mut site.bench, 0..1_000);
    (1_000..1_600).for_each(|number| site.bench.send(&address("test/meter", "0"), number.to_string()));

    for outage_seconds in [0, 7] {
        site.seconds(outage_seconds, 0);
        site.seconds(7, 10);
        let problems = site.health().problems;
        let problem = problems.iter().find(|it| it.kind == "backlog-filling").unwrap();
        let outlook = "100 % of its storage. So all functions stop, and the node accepts no records";
        assert!(problem.text.contains(outlook) && problem.advice.contains("too slow"), "{problem:?}");
    }
}
