//! Devices with bad habits publish to the listener, and others subscribe there.
//!
//! ```text
//! in/i ─▶ counter ─▶ out/i (retained)
//!            └─▶ our own egress session ─▶ hop/i ─▶ our own ingress session ─▶ mirror ─▶ back/i
//! ```
//! Each device's records carry 1, 2, 3 …. A result carries the count, that number, and the number of its
//! invocation, so a result that was heard before its commit differs from the one that stays.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use embassy_time::Duration;
use fogfun_core::admin::AdminReply;
use fogfun_core::function::{Context, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::{Application, Module};
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::config::{Protocol, Qos};

use super::books::{state_of, status};
use super::{FaultSelection, SimulationCase, settle};
use crate::counting::linked;
use crate::device::{Device, DeviceBehaviour};
use crate::simulation::planted_mistakes::{ListenerMistake, PlantedMistake};
use crate::simulation::{RecentEvents, Simulation, below};
use crate::swarm::Trouble;

const OLD: DeviceBehaviour = DeviceBehaviour { protocol: Protocol::V311, ..DeviceBehaviour::GOOD };
const PUBLISHERS: [(&str, DeviceBehaviour, Qos); 6] = [
    ("rebooting", DeviceBehaviour { window: 2, ..OLD }, Qos::ExactlyOnce),
    ("good", DeviceBehaviour::GOOD, Qos::ExactlyOnce),
    ("always-dup", DeviceBehaviour { window: 1, dup: Some(true), ..OLD }, Qos::ExactlyOnce),
    (
        "never-dup",
        DeviceBehaviour { dup: Some(false), reads_late: true, ..DeviceBehaviour::GOOD },
        Qos::ExactlyOnce,
    ),
    ("plain", OLD, Qos::AtLeastOnce),
    ("clean", DeviceBehaviour { is_persistent: false, ..DeviceBehaviour::GOOD }, Qos::ExactlyOnce),
];
const REBOOTING: usize = 0;
/// A subscriber with a persistent session and QoS 2, which must get everything once.
const WITNESS: usize = PUBLISHERS.len();
/// A subscriber with a clean session and QoS 0, which may miss records but must end with the last values.
const GLANCER: usize = WITNESS + 1;
const FLOODER: usize = GLANCER + 1;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x1157);
    let mut plan = case.plan(case.seed ^ 0x1157);
    plan.faults.broker_restart_one_in = 0;
    if case.manner != FaultSelection::Swarm {
        plan.crash_one_in = 300;
    }
    if case.manner != FaultSelection::Swarm && case.boards > 1 {
        // Another board takes over while the leader is suspended, and devices connect to both.
        plan.crash_one_in = 3_000;
        plan.faults.freezes_one_in = 200;
    }
    if case.mistake == PlantedMistake::Listener(ListenerMistake::PublishesUncommitted) {
        plan.mistake = PlantedMistake::AnswersBeforeSync;
    }
    let has_sessions = case.manner == FaultSelection::Swarm && random.bool();
    let mut simulation = Simulation::new(plan, application(has_sessions), Vec::new());
    simulation.set_recorder(recorder);
    simulation.use_listener_as_broker();
    if !case.leaves_out(Trouble::Disconnect) {
        simulation.delay_connections();
    }
    PUBLISHERS.iter().for_each(|(id, behaviour, _)| simulation.add_device(Device::new(id, *behaviour)));
    let late =
        DeviceBehaviour { reads_late: true, ..if random.bool() { OLD } else { DeviceBehaviour::GOOD } };
    simulation.add_device(Device::new("witness", late).subscribing("+/+", Qos::ExactlyOnce));
    let glancer = Device::new("glancer", DeviceBehaviour { is_persistent: false, ..late });
    simulation.add_device(glancer.subscribing("out/#", Qos::AtMostOnce));
    simulation.add_device(Device::new("flooder", DeviceBehaviour::GOOD));
    await_start(&mut simulation, has_sessions)?;

    let mut sent = [0_u64; PUBLISHERS.len()];
    for step in 0..case.records {
        let at = below(&mut random, PUBLISHERS.len() as u64);
        let (id, _, qos) = PUBLISHERS[at];
        for _ in 0..random.u8(1..5) {
            sent[at] += 1;
            simulation.device(at).publish(&format!("in/{id}"), sent[at].to_string(), qos);
        }
        if step == case.records / 3 && !case.leaves_out(Trouble::Flood) {
            (0..40).for_each(|_| simulation.device(FLOODER).publish("out", vec![0; 4_000], Qos::AtMostOnce));
        }
        let pause_us_max = [2_000, 40_000, 400_000][below(&mut random, 3)];
        simulation.run_until(simulation.now() + Duration::from_micros(random.u64(0..pause_us_max)));
        if random.u8(0..4) == 0 && !case.leaves_out(Trouble::Disconnect) {
            let device = [at, WITNESS, GLANCER][below(&mut random, 3)];
            simulation.unplug_device(device);
            if device == REBOOTING {
                simulation.device(device).forget_flights();
            }
        }
    }
    simulation.heal();
    settle(&mut simulation, 0, |simulation| check(simulation, has_sessions))?;
    Ok(simulation)
}

/// Waits for all subscriptions, because only later records are queued for them.
fn await_start(simulation: &mut Simulation, has_sessions: bool) -> Result<(), String> {
    for _ in 0..START_SECONDS_MAX {
        simulation.run_until(simulation.now() + Duration::from_secs(1));
        if !simulation.devices().all(Device::is_idle) {
            continue;
        }
        if !has_sessions || simulation.device(WITNESS).received().iter().any(|it| it.topic == "back/probe") {
            return Ok(());
        }
        simulation.device(FLOODER).publish("hop/probe", "0", Qos::ExactlyOnce);
    }
    Err("the subscriptions are never made".to_owned())
}

fn check(simulation: &mut Simulation, has_sessions: bool) -> Result<(), String> {
    for reply in status(simulation) {
        let AdminReply::Status(status) = reply else { continue };
        if let Some(it) = status.connectors.into_iter().find_map(|session| session.listener)
            && it.memory_bytes > it.memory_bytes_max
        {
            return Err(format!("the listener takes {} bytes", it.memory_bytes));
        }
    }
    if let Some(letters) = simulation.logged.get("dead-letter") {
        return Err(format!("dead letters: {letters:?}"));
    }
    let count_of = |(id, ..): (&'static str, _, _)| {
        (id, state_of::<i64>(simulation, "sim/counter", id, "count").unwrap_or(0).unsigned_abs())
    };
    let state_counts = BTreeMap::from(PUBLISHERS.map(count_of));
    let devices: Vec<&Device> = simulation.devices().collect();
    if let Some(violation) = devices.iter().find_map(|device| device.violation.clone()) {
        return Err(violation);
    }
    if let Some(device) = devices.iter().find(|device| !device.is_idle()) {
        return Err(format!("{} is not answered", device.id));
    }
    let witnessed = by_topic(devices[WITNESS].received());
    let glanced = by_topic(devices[GLANCER].received());
    for (device, (id, behaviour, qos)) in devices.iter().zip(PUBLISHERS) {
        let on = |all: &Numbers, level: &str| all.get(&format!("{level}/{id}")).cloned().unwrap_or_default();
        let results = on(&witnessed, "out");
        let glances = on(&glanced, "out");
        let mut by_count = BTreeMap::new();
        let mut heard = results.iter().chain(&glances);
        if let Some(other) = heard.find(|result| *by_count.entry(result[0]).or_insert(*result) != *result) {
            return Err(format!("{id}: one of {:?} and {other:?} is not committed", by_count[&other[0]]));
        }
        let count = state_counts[id];
        if !results.iter().map(|result| result[0]).eq(1..=count) {
            return Err(format!("{id} has counted {count}, but the witness got {results:?}"));
        }
        let is_exact = behaviour.is_persistent && qos == Qos::ExactlyOnce;
        let acknowledged: Vec<u64> =
            device.acknowledged.iter().flat_map(|payload| numbers(payload)).collect();
        check_records(&results.iter().map(|result| result[1]).collect::<Vec<_>>(), &acknowledged, is_exact)
            .map_err(|text| format!("{id}, in the state: {text}"))?;
        check_records(&on(&witnessed, "in").concat(), &acknowledged, is_exact)
            .map_err(|text| format!("{id}, at a subscriber: {text}"))?;
        if !glances.is_sorted() {
            return Err(format!("{id}: an older value follows a newer one: {glances:?}"));
        }
        if glances.last() != results.last() {
            return Err(format!("{id}: the last value is {:?}, not {:?}", glances.last(), results.last()));
        }
        if has_sessions && on(&witnessed, "back") != results {
            return Err(format!("{id}: {:?} came back, not {results:?}", on(&witnessed, "back")));
        }
    }
    Ok(())
}

/// Checks that all acknowledged records are among those that came, which are in order.
fn check_records(came: &[u64], acknowledged: &[u64], is_exact: bool) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    let firsts: Vec<u64> = came.iter().copied().filter(|number| seen.insert(*number)).collect();
    match acknowledged.iter().find(|number| !seen.contains(number)) {
        Some(lost) => Err(format!("record {lost} is acknowledged, and lost")),
        None if !firsts.is_sorted() => Err(format!("records overtake each other: {came:?}")),
        None if is_exact && firsts != came => Err(format!("a record counts twice: {came:?}")),
        None => Ok(()),
    }
}

/// For each topic, the numbers in each of its records.
type Numbers = BTreeMap<String, Vec<Vec<u64>>>;

fn by_topic(received: &[Publish]) -> Numbers {
    let mut all = Numbers::new();
    for publish in received {
        let topic = String::from_utf8_lossy(&publish.topic).into_owned();
        all.entry(topic).or_default().push(numbers(&publish.payload));
    }
    all
}

fn numbers(payload: &[u8]) -> Vec<u64> {
    String::from_utf8_lossy(payload).split(' ').filter_map(|word| word.parse().ok()).collect()
}

fn application(has_sessions: bool) -> Arc<Application> {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    let invocations = Arc::new(AtomicU64::new(0));
    let counter = move || {
        let invocations = Arc::clone(&invocations);
        move |context: &mut Context<'_>, message: &TypedValue| {
            let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
            let invocation = invocations.fetch_add(1, Ordering::Relaxed);
            let result = format!("{count} {} {invocation}", message.get::<String>()?);
            if has_sessions {
                context.egress(&TypeName::from_static("sim/hop"), result.clone())?;
            }
            context.egress(&TypeName::from_static("sim/out"), result)
        }
    };
    let mirror = |context: &mut Context<'_>, message: &TypedValue| {
        context.egress(&TypeName::from_static("sim/back"), message.get::<String>()?)
    };
    let module = Module::new().function("sim/counter", counter).function("sim/mirror", move || mirror);
    linked(module, &[MODULE, if has_sessions { SESSIONS } else { "" }].concat())
}

const MODULE: &str = "
kind: fogfun.mqtt.v1/listener
spec: {sessionExpiry: 40000d}
---
kind: fogfun.mqtt.v1/ingress
spec: {id: sim/in, address: listener, topics: [{topic: 'in/{id}', format: text, targets: [sim/counter]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: sim/out, address: listener, topic: 'out/{caller.id}', format: text, qos: 2, retain: true}
";
const SESSIONS: &str = "---
kind: fogfun.mqtt.v1/egress
spec: {id: sim/hop, address: 'mqtt://self', topic: 'hop/{caller.id}', format: text, qos: 2}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: sim/hopped
  address: mqtt://self
  # The most that a node with the smallest memory of a run would load.
  packetBytesMax: 1024
  receiveMaximum: 32
  topics: [{topic: 'hop/{id}', qos: 2, format: text, targets: [sim/mirror]}]
---
kind: fogfun.mqtt.v1/egress
spec: {id: sim/back, address: listener, topic: 'back/{caller.id}', format: text, qos: 2}
";
const START_SECONDS_MAX: u32 = 3_600;
