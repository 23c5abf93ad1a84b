//! Checks that a lower limit on sizes costs no message, and holds up only the ids with a larger value.
//!
//! Each id counts its records, and publishes the count. Half of the ids also rewrite a large state with each
//! record. The limits go down and up while records arrive, as when a small board joins and leaves a cluster.

use std::collections::BTreeMap;

use embassy_time::Duration;
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::function::{Context, FunctionError, PersistedValue, StatefulFunction};
use fogfun_core::limits::SizeLimits;
use fogfun_core::value::{TypeName, TypedValue, Value};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::record::MqttRecord;

use super::books::{PUBLISHER, SUBSCRIBER};
use super::{SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation};
use crate::swarm::Trouble;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x512e5);
    let mut simulation = simulation(case, &mut random);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    // Under the lower limit, the first write of a large state would rightly be a dead letter.
    let mut books = RecordCounts::default();
    for number in 0..IDS {
        books.publish(&mut simulation, &format!("{LARGE}{number}"));
    }
    let mut is_lower = false;
    for _ in 0..case.records {
        let kind = if random.bool() { LARGE } else { SMALL };
        books.publish(&mut simulation, &format!("{kind}{}", random.u64(0..IDS)));
        simulation.run_until(simulation.now() + Duration::from_millis(random.u64(0..200)));
        books.receive(&mut simulation)?;
        if books.has_each_large_id() && random.u8(0..4) == 0 {
            is_lower = !is_lower;
            simulation.change_sizes(if is_lower { LOWER } else { HIGHER });
        }
    }
    simulation.heal();
    if is_lower {
        settle(&mut simulation, 0, |simulation| books.balance(simulation, SMALL))?;
        simulation.change_sizes(HIGHER);
    }
    settle(&mut simulation, 0, |simulation| books.balance(simulation, ""))?;
    Ok(simulation)
}

fn simulation(case: &SimulationCase, random: &mut fastrand::Rng) -> Simulation {
    let mut plan = case.plan(case.seed ^ 0x512e);
    plan.limits.memory_bytes = plan.limits.memory_bytes.max(MEMORY_BYTES_MIN);
    plan.limits.sizes = HIGHER;
    plan.limits.usual_reply_bytes = [16, 64 * 1024][random.usize(0..2)];
    plan.limits.calls_bytes = [1, 16 * 1024, 1024 * 1024][random.usize(0..3)];
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let clients = vec![Client::connect("publisher"), subscriber];
    if random.bool() || case.leaves_out(Trouble::RemoteFunction) {
        let application = linked(Module::new().function("sizes/counter", || counter), MODULE);
        return Simulation::new(plan, application, clients);
    }
    let make = |_: &_| Some(Box::new(counter) as Box<dyn StatefulFunction>);
    let endpoint = Endpoint::new(make, vec![("ballast", String::TYPENAME), ("count", i64::TYPENAME)]);
    let application = linked(Module::new(), &format!("{MODULE}{ENDPOINT}"));
    Simulation::new(plan, application, clients).with_endpoint(endpoint)
}

/// The records of each id that were published, and those whose result has arrived.
#[derive(Default)]
struct RecordCounts {
    published: BTreeMap<String, u64>,
    counted: BTreeMap<String, u64>,
    violation: Option<String>,
}

impl RecordCounts {
    fn publish(&mut self, simulation: &mut Simulation, id: &str) {
        *self.published.entry(id.to_owned()).or_default() += 1;
        simulation.client(PUBLISHER).publish(&format!("in/{id}"), b"count", Qos::ExactlyOnce, vec![]);
    }

    fn receive(&mut self, simulation: &mut Simulation) -> Result<(), String> {
        for publish in simulation.client(SUBSCRIBER).take_received() {
            let topic = String::from_utf8_lossy(&publish.topic);
            let count = self.counted.entry(topic.trim_start_matches("out/").to_owned()).or_default();
            *count += 1;
            if publish.payload[..] != *count.to_string().as_bytes() {
                self.violation.get_or_insert(format!("{topic}: result {count} is {:?}", publish.payload));
            }
        }
        self.violation.clone().map_or(Ok(()), Err)
    }

    fn has_each_large_id(&self) -> bool {
        self.counted.keys().filter(|id| id.starts_with(LARGE)).count() as u64 == IDS
    }

    /// Checks that the ids with this prefix have counted all their records.
    fn balance(&mut self, simulation: &mut Simulation, prefix: &str) -> Result<(), String> {
        self.receive(simulation)?;
        for (id, published) in self.published.iter().filter(|(id, _)| id.starts_with(prefix)) {
            let counted = self.counted.get(id).unwrap_or(&0);
            if counted != published {
                return Err(format!("{id} has counted {counted} of {published} records"));
            }
        }
        Ok(())
    }
}

fn counter(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
    let id = context.self_address().id();
    if id.starts_with(LARGE) {
        let ballast = PersistedValue::<String>::new("ballast");
        ballast.update(context, |stored| stored.unwrap_or_else(|| "x".repeat(BALLAST_BYTES)))?;
    }
    let counted = PersistedValue::<i64>::new("count");
    let count = counted.get_or_default(context)? + 1;
    counted.set(context, count)?;
    let record = MqttRecord::new(format!("out/{id}"), count.to_string());
    context.egress(&TypeName::from_static("sizes/out"), record)
}

/// The number of large ids, and of small ones.
const IDS: u64 = 6;
const LARGE: &str = "large-";
const SMALL: &str = "small-";
const BALLAST_BYTES: usize = 6 * 1024;
const HIGHER: SizeLimits = SizeLimits { value_bytes: 8 * 1024, body_bytes: 0, effects_bytes: 64 * 1024 };
const LOWER: SizeLimits = SizeLimits { value_bytes: 1024, ..HIGHER };
/// A large state takes a 43rd of this memory. On a real board it takes a 128th at most.
const MEMORY_BYTES_MIN: usize = 256 * 1024;

const MODULE: &str = r"
kind: fogfun.mqtt.v1/ingress
spec:
  id: sizes/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [sizes/counter]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: sizes/out, address: mqtt://broker, qos: 2}
";

const ENDPOINT: &str = r"
---
kind: io.statefun.endpoints.v2/http
spec:
  functions: sizes/*
  urlPathTemplate: http://endpoint/
  transport: {call: 2s, payload_max_bytes: 16384}
  retry: {attempts: 100, backoff: 1ms, backoffMax: 50ms}
";
