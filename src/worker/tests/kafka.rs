//! A Kafka ingress whose function is slower than its topic: Kafka's rows in the table of `tests::symptoms`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use fogfun_core::admin::{QueueKind, Status};
use fogfun_core::connector::io::{ConnectorInput, SocketRequest};
use fogfun_core::limits::WorkerLimits;
use fogfun_kafka::fake_broker::{FakeKafka, PORT, RequestContext};

use super::bench::*;
use super::symptoms::{NONE, after, alarms, status_of};
use crate::io::WorkerInput;

const INGRESS: &str = "
---
kind: io.statefun.kafka.v1/ingress
spec:
  id: test/kafka
  address: kafka:9092
  startupPosition: {type: earliest}
  properties: [isolation.level: read_committed]
  topics: [{topic: in, format: text, targets: [test/a]}]
";
/// The records that the function handles in a second.
const HANDLED: usize = 200;

/// A Kafka that answers the requests of a bench's only connector with sockets.
#[derive(Default)]
pub(super) struct KafkaLink {
    kafka: FakeKafka,
    /// The broker of each connection.
    brokers: BTreeMap<u64, i32>,
}

impl KafkaLink {
    pub(super) fn write(&mut self, topic: &str, numbers: Range<usize>) {
        let records: Vec<_> = numbers.map(|number| ("x".to_owned(), number.to_string())).collect();
        let partition = &mut self.kafka.topic(topic)[0];
        for batch in records.chunks(999) {
            partition.write(batch, None);
        }
    }

    pub(super) fn serve(&mut self, bench: &mut Bench) {
        for (connector, request) in std::mem::take(&mut bench.sockets) {
            let input = match request {
                SocketRequest::Open { connection, peer } => {
                    self.brokers.insert(connection.0, i32::from(peer.port - PORT));
                    ConnectorInput::Connected { connection }
                }
                SocketRequest::Transmit { connection, bytes } => {
                    let caller = RequestContext {
                        broker: self.brokers[&connection.0],
                        link: connection.0,
                        wall_ms: 0,
                    };
                    ConnectorInput::Received { connection, bytes: self.kafka.answer(caller, bytes).frame }
                }
                _ => continue,
            };
            let worker = bench.workers.iter().position(|it| it.connectors.is_open(connector)).unwrap();
            bench.tell(worker, WorkerInput::Connector { connector, input });
        }
    }
}

struct Rig {
    bench: Bench,
    link: KafkaLink,
}

impl Rig {
    fn new(backlog: usize) -> Self {
        let limits = WorkerLimits { memory_bytes: 64 << 20, epoch_bytes: 16 << 20, ..limits() };
        let bench = Bench::with_application(1, limits, linked_with(module(|_, _| Ok(())), INGRESS));
        let mut rig = Self { bench, link: KafkaLink::default() };
        rig.write(backlog);
        rig
    }

    fn write(&mut self, records: usize) {
        self.link.write("in", 0..records);
    }

    /// Lives for a second in which this many records arrive.
    fn second(&mut self, arriving: usize) -> Status {
        self.write(arriving);
        for _ in 0..10 {
            self.link.serve(&mut self.bench);
            self.bench.run(0, HANDLED / 10);
            self.bench.pass_time(Duration::from_millis(100));
            while self.bench.is_timeout_due() {
                self.bench.pass_time(Duration::ZERO);
            }
        }
        self.bench.commit();
        status_of(&mut self.bench)
    }
}

fn lag(status: &Status) -> u64 {
    status.connectors().find_map(|connector| connector.lag).unwrap()
}

fn readable(status: &Status) -> u64 {
    status.queues().iter().find(|queue| queue.kind == QueueKind::Kafka).unwrap().length
}

#[test]
fn a_backlog_in_kafka_is_reported_while_it_grows_and_not_while_it_drains() {
    let mut rig = Rig::new(30_000);
    let before = after(10, || rig.second(HANDLED + 20));
    let grown = after(60, || rig.second(HANDLED + 20));
    assert_eq!(alarms(&grown), ["function-behind"]);
    assert!(lag(&grown) > lag(&before), "{} after {}", lag(&grown), lag(&before));
    after(50, || rig.second(HANDLED - 20));
    for _ in 0..10 {
        assert_eq!(alarms(&rig.second(HANDLED - 20)), NONE);
    }
}

#[test]
fn records_behind_an_open_transaction_count_as_lag_but_not_as_late_work() {
    let mut rig = Rig::new(15_000);
    rig.link.kafka.topic("in")[0].open_from = Some(15_000);
    after(3, || rig.second(0));
    rig.write(500);
    let status = after(7, || rig.second(0));
    assert!(readable(&status) > 0);
    assert_eq!(lag(&status), readable(&status) + 500);
}
