//! Counts from MQTT to two outputs to functions, while their database fails, hangs and is away.
//!
//! Each record makes its id send its count to an output with batches, and to one without. The database
//! refuses the results of some records. Each table must have all others once and in order, and each refused
//! result must be a dead letter.
//!
//! In a third of the runs, the calls of one output hang until the other has delivered everything.

use std::collections::BTreeMap;

use embassy_time::Duration;
use fogfun_core::admin::{AdminReply, AdminRequest, DeadLetterFilter};
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;

use super::books::PUBLISHER;
use super::{FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation};
use crate::swarm::Trouble;

/// The payloads for each id, in order.
type PayloadsById = BTreeMap<u8, Vec<&'static str>>;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut plan = case.plan(case.seed ^ SEED_MASK);
    if case.manner != FaultSelection::Swarm {
        plan.crash_one_in = 300;
        plan.faults.endpoint_fails_one_in = 3;
    }
    let module = Module::new()
        .function("sim/counter", || count)
        .operation(BATCHED, never_run)
        .operation(SINGLE, never_run);
    let mut simulation = Simulation::new(plan, linked(module, MODULE), vec![Client::connect("publisher")]);
    simulation.set_recorder(recorder);

    let has_lock = case.seed.is_multiple_of(3);
    simulation.database().locked = has_lock.then_some(SINGLE);
    simulation.database().refuses = Some(BAD);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    let published = publish(case, &mut simulation);

    simulation.heal();
    if has_lock {
        settle(&mut simulation, 0, |simulation| check_table(simulation, BATCHED, &published))?;
        simulation.database().locked = None;
    }
    settle(&mut simulation, 0, |simulation| {
        check_table(simulation, BATCHED, &published)?;
        check_table(simulation, SINGLE, &published)?;
        check_dead_letters(simulation, &published)
    })?;
    Ok(simulation)
}

fn publish(case: &SimulationCase, simulation: &mut Simulation) -> PayloadsById {
    let mut random = fastrand::Rng::with_seed(case.seed ^ SEED_MASK);
    let mut published = PayloadsById::new();
    for step in 0..case.records {
        let is_flood = step == case.records / 2 && !case.leaves_out(Trouble::Flood);
        let records = if is_flood { FLOOD_RECORDS } else { random.u32(1..4) };
        for _ in 0..records {
            let id = random.u8(0..IDS);
            let text = if random.u8(0..30) == 0 && !case.leaves_out(Trouble::Garbage) { BAD } else { "good" };
            published.entry(id).or_default().push(text);
            let topic = format!("in/{id}");
            simulation.client(PUBLISHER).publish(&topic, text.as_bytes(), Qos::ExactlyOnce, vec![]);
        }
        simulation.run_until(simulation.now() + Duration::from_millis(random.u64(0..600)));
    }
    published
}

fn check_table(simulation: &mut Simulation, table: &str, published: &PayloadsById) -> Result<(), String> {
    let mut found: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for row in simulation.database().rows(table) {
        found.entry(&row.id).or_default().push(row.value.as_str().unwrap_or("not a text"));
    }

    for (id, payloads) in published {
        let good = (1_u64..).zip(payloads).filter(|(_, text)| **text != BAD);
        let expected: Vec<String> = good.map(|(count, text)| format!("{count} {text}")).collect();
        let values = found.remove(id.to_string().as_str()).unwrap_or_default();
        if values != expected {
            return Err(format!(
                "the rows of id {id} in {table} are {values:?}, but it has sent {expected:?}"
            ));
        }
    }
    if found.is_empty() { Ok(()) } else { Err(format!("{table} has rows of unknown ids: {found:?}")) }
}

fn check_dead_letters(simulation: &mut Simulation, published: &PayloadsById) -> Result<(), String> {
    let refused = 2 * published.values().flatten().filter(|text| **text == BAD).count();
    let letters = DeadLetterFilter::default();
    match simulation.ask(&AdminRequest::DeadLetterList { letters, after: None, entries_max: u32::MAX }) {
        Some(AdminReply::DeadLetters { letters, .. }) if letters.len() == refused => Ok(()),
        other => Err(format!("{refused} results were refused, but the dead letters are {other:?}")),
    }
}

fn count(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    let value = format!("{count} {}", message.get::<String>()?);
    context.egress(&TypeName::from_static(BATCHED), value.clone())?;
    context.egress(&TypeName::from_static(SINGLE), value)
}

/// The module must bind the function of each output, but the simulated database takes its place.
pub(super) fn never_run(_: &TypedValue) -> Result<TypedValue, FunctionError> {
    unreachable!("the simulator calls no function of an output")
}

const MODULE: &str = "
kind: fogfun.mqtt.v1/ingress
spec:
  id: sim/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [sim/counter]}
---
kind: fogfun.http.v1/egress
spec: {id: sim/batched, function: sim/batched, batch: 20, timeout: 2 s}
---
kind: fogfun.http.v1/egress
spec: {id: sim/single, function: sim/single, timeout: 2 s}
";
const BATCHED: &str = "sim/batched";
const SINGLE: &str = "sim/single";
const BAD: &str = "bad";
/// Gives this workload other faults than the others have with the same seed.
const SEED_MASK: u64 = 0xda7a;
/// Enough for each worker to own some.
const IDS: u8 = 12;
/// Their results exceed a small worker's memory.
const FLOOD_RECORDS: u32 = 150;
