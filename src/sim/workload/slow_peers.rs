//! Checks that a slow peer stops no object that does not send to it.
//!
//! The seed draws the kind of the peer, which takes seconds for each answer. Meters send it more results than
//! the memory holds. Their records come from MQTT, from Kafka, and from a meter that feeds itself. A door
//! sends nothing, and must have counted all its records long before the peer has all results. The peer then
//! becomes fast, and must get 1, 2, 3 … from every meter.

use std::collections::BTreeMap;

use embassy_time::Duration;
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_kafka::fake_broker::PartitionLog;
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;

use super::books::{PUBLISHER, SUBSCRIBER, count_of};
use super::{SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation, below};

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let kind = PeerKind::ALL[usize::from(case.seed.to_le_bytes()[0]) % PeerKind::ALL.len()];
    let mut simulation = start(case, kind, recorder)?;
    let mut peer = Peer { kind, published: Vec::new() };

    simulation.set_slow_peer(Some((&PEER, ANSWER_TIME)));
    let sent = publish(case, &mut simulation);
    simulation.heal();

    let mut taken_at_last_ring = None;
    settle(&mut simulation, 0, |simulation| {
        let rings = count_of(simulation, DOOR, "main");
        if rings != case.records.cast_signed() {
            return Err(format!(
                "beside a slow {kind:?}, the door has rung {rings} of {} times",
                case.records
            ));
        }
        taken_at_last_ring.get_or_insert_with(|| peer.results(simulation).len() as u64);
        Ok(())
    })?;
    if let Some(taken) = taken_at_last_ring.filter(|taken| *taken > TAKEN_MAX) {
        return Err(format!("the door has waited until a slow {kind:?} had {taken} results"));
    }

    simulation.set_slow_peer(None);
    settle(&mut simulation, 0, |simulation| check_results(&peer.results(simulation), &sent))?;
    Ok(simulation)
}

fn start(
    case: &SimulationCase,
    kind: PeerKind,
    recorder: Option<RecentEvents>,
) -> Result<Simulation, String> {
    let mut plan = case.plan(case.seed ^ SEED_MASK);
    plan.workers = 1..=*plan.workers.end().min(&2);
    plan.limits.memory_bytes = MEMORY_BYTES;
    plan.faults.broker.queue_max = usize::MAX;
    plan.fit_memory();

    let module = Module::new().function(METER, || meter).function(DOOR, || door).operation(TABLE, never_run);
    let application = linked(module, &format!("{INGRESSES}---\n{}", kind.document()));
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out");
    let mut simulation = Simulation::new(plan, application, vec![Client::connect("publisher"), subscriber]);
    simulation.set_recorder(recorder);

    simulation.kafka().topic("in");
    if simulation.run_until_subscribed() {
        Ok(simulation)
    } else {
        Err("the ingress never subscribes".to_owned())
    }
}

/// Sends the records of the meters and of the door. Returns how many results each meter must send.
fn publish(case: &SimulationCase, simulation: &mut Simulation) -> BTreeMap<String, i64> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ SEED_MASK);
    let mut sent = BTreeMap::from([(LOOP.to_owned(), LOOP_RESULTS)]);
    simulation.client(PUBLISHER).publish(&format!("meter/{LOOP}"), b"go", Qos::ExactlyOnce, vec![]);

    for _ in 0..case.records {
        for _ in 0..READINGS_PER_RING {
            let id = below(&mut random, METERS).to_string();
            simulation.client(PUBLISHER).publish(&format!("meter/{id}"), b"1", Qos::ExactlyOnce, vec![]);
            *sent.entry(id).or_default() += 1;
        }

        simulation.kafka().topic("in")[0].write(&[("kafka".to_owned(), "1".to_owned())], None);
        *sent.entry("kafka".to_owned()).or_default() += 1;

        simulation.client(PUBLISHER).publish("door/main", b"ring", Qos::ExactlyOnce, vec![]);
        simulation.run_until(simulation.now() + Duration::from_millis(random.u64(0..300)));
    }
    sent
}

fn check_results(results: &[String], sent: &BTreeMap<String, i64>) -> Result<(), String> {
    let mut counts = BTreeMap::<String, i64>::new();
    for result in results {
        let (id, number) = result.trim_end().split_once(' ').unwrap_or_default();
        let count = counts.entry(id.to_owned()).or_default();
        *count += 1;
        if number != count.to_string() {
            return Err(format!("result {count} of meter {id} is `{number}`"));
        }
    }
    if counts == *sent { Ok(()) } else { Err(format!("the peer has {counts:?} of {sent:?}")) }
}

#[derive(Clone, Copy, Debug)]
enum PeerKind {
    Broker,
    Service,
    Function,
    Kafka,
}

impl PeerKind {
    const ALL: [Self; 4] = [Self::Broker, Self::Service, Self::Function, Self::Kafka];

    fn document(self) -> String {
        let (kind, keys) = match self {
            Self::Broker => {
                ("fogfun.mqtt", "address: 'mqtt://broker', topic: out, format: text, qos: 2, keepAlive: 1h")
            }
            Self::Service => ("fogfun.http", "url: 'http://web/out', format: text"),
            Self::Function => ("fogfun.http", "function: sim/peer, batch: 5"),
            Self::Kafka => ("io.statefun.kafka", "address: 'kafka:9092', topic: out, format: text"),
        };
        format!("kind: {kind}.v1/egress\nspec: {{id: {PEER}, {keys}}}")
    }
}

struct Peer {
    kind: PeerKind,
    /// What the broker's subscriber has received.
    published: Vec<String>,
}

impl Peer {
    /// The results that the peer has, in order.
    fn results(&mut self, simulation: &mut Simulation) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        match self.kind {
            PeerKind::Broker => {
                let received = simulation.client(SUBSCRIBER).take_received();
                self.published.extend(received.iter().map(|publish| text(&publish.payload)));
                self.published.clone()
            }
            PeerKind::Service => {
                simulation.web_server().taken("http://web/out").iter().map(|body| text(body)).collect()
            }
            PeerKind::Function => {
                let rows = simulation.database().rows(TABLE);
                rows.iter().map(|row| row.value.as_str().unwrap_or_default().to_owned()).collect()
            }
            PeerKind::Kafka => {
                let records = simulation.kafka().topic("out").iter().flat_map(PartitionLog::records);
                records.map(|record| text(&record.value.unwrap_or_default())).collect()
            }
        }
    }
}

fn meter(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    let own = context.self_address().clone();
    context.egress(&PEER, format!("{} {count:<RESULT_BYTES$}", own.id()))?;
    if own.id() == LOOP && count < LOOP_RESULTS {
        context.send(own, true)?;
    }
    Ok(())
}

fn door(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
    COUNT.update(context, |count| count.unwrap_or(0) + 1).map(drop)
}

/// The module must bind the function of an output, but the simulated database takes its place.
fn never_run(_: &TypedValue) -> Result<TypedValue, FunctionError> {
    unreachable!("the simulator calls no function of an output")
}

const INGRESSES: &str = "
kind: fogfun.mqtt.v1/ingress
spec:
  id: sim/in
  address: mqtt://broker
  topics:
    - {topic: 'meter/{id}', qos: 2, format: text, targets: [sim/meter]}
    - {topic: 'door/{id}', qos: 2, format: text, targets: [sim/door]}
---
kind: io.statefun.kafka.v1/ingress
spec:
  id: sim/kafka
  address: kafka:9092
  startupPosition: {type: earliest}
  topics: [{topic: in, format: text, targets: [sim/meter]}]
";
const TABLE: &str = "sim/peer";
const PEER: TypeName = TypeName::from_static(TABLE);
const METER: &str = "sim/meter";
const DOOR: &str = "sim/door";
const COUNT: PersistedValue<i64> = PersistedValue::new("count");
/// The id of the meter that feeds itself.
const LOOP: &str = "loop";
const LOOP_RESULTS: i64 = 50;
const METERS: u64 = 5;
const READINGS_PER_RING: u32 = 10;
const RESULT_BYTES: usize = 1_500;
/// The account of a worker. The results of a run take several times as much.
const MEMORY_BYTES: usize = 96 * 1024;
/// It is shorter than the timeouts of all kinds, so the peer counts as connected.
const ANSWER_TIME: Duration = Duration::from_secs(8);
/// The most results that the peer may have when the door has rung for the last time: half of the readings.
const TAKEN_MAX: u64 = 200;
/// Gives this workload other faults than the others have with the same seed.
const SEED_MASK: u64 = 0x510;
