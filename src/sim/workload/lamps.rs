//! Checks that lamps at the listener get the commands that fall due while a downtime keeps them away.
//!
//! In each round a switch causes one command at once, and one by a timer. The commands carry 1, 2, 3 ….
//! Between the two, the active board is stopped or killed. A guest has left before that, and returns last.
//!
//! With an even seed nothing else fails, so each lamp must get every command, and the guest none. An odd seed
//! adds all faults that it draws. A lamp may miss commands then, but gets none twice or out of order.

use embassy_time::Duration;
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::state::key::KeyKind;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::{Protocol, Qos};

use super::{SimulationCase, settle};
use crate::counting::linked;
use crate::device::{Device, DeviceBehaviour};
use crate::simulation::planted_mistakes::{ListenerMistake, PlantedMistake};
use crate::simulation::{RecentEvents, Simulation, SimulationPlan};
use crate::swarm::Trouble;

const CLEAN: DeviceBehaviour = DeviceBehaviour { is_persistent: false, ..DeviceBehaviour::GOOD };
const LAMPS: [(&str, DeviceBehaviour, Qos); 3] = [
    ("plain", DeviceBehaviour { protocol: Protocol::V311, ..CLEAN }, Qos::AtMostOnce),
    ("careful", CLEAN, Qos::AtLeastOnce),
    ("persistent", DeviceBehaviour::GOOD, Qos::AtMostOnce),
];
const GUEST: usize = LAMPS.len();
const SWITCH: usize = GUEST + 1;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x1a3b);
    let module = Module::new().function("lamps/light", || light);
    let mut simulation = Simulation::new(plan(case), linked(module, MODULE), Vec::new());
    simulation.set_recorder(recorder);
    for (id, behaviour, qos) in LAMPS {
        simulation.add_device(Device::new(id, behaviour).subscribing("cmnd/#", qos));
    }
    simulation.add_device(Device::new("guest", CLEAN).subscribing("cmnd/#", Qos::AtLeastOnce));
    simulation.add_device(Device::new("switch", CLEAN));
    if !simulation.run_until_subscribed() {
        return Err("the subscriptions are never made".to_owned());
    }
    for _ in 0..case.records {
        play_round(&mut simulation, &mut random);
    }
    simulation.heal();
    settle(&mut simulation, 0, |simulation| check(simulation, case))?;
    Ok(simulation)
}

fn plan(case: &SimulationCase) -> SimulationPlan {
    let mut case = case.clone();
    if is_calm(&case) {
        case.without.extend(Trouble::ALL.into_iter().filter(|trouble| *trouble != Trouble::ManyWorkers));
    }
    case.mistake = match case.mistake {
        PlantedMistake::Listener(ListenerMistake::ForgetsRoster) => PlantedMistake::Forgets(KeyKind::Filter),
        PlantedMistake::Listener(ListenerMistake::KeepsRoster) => PlantedMistake::Keeps(KeyKind::Filter),
        other => other,
    };
    case.plan(case.seed ^ 0x1a3b)
}

fn is_calm(case: &SimulationCase) -> bool {
    case.seed.is_multiple_of(2)
}

fn play_round(simulation: &mut Simulation, random: &mut fastrand::Rng) {
    let begin = simulation.now();
    let second = |seconds| begin + Duration::from_secs(seconds);
    simulation.device(GUEST).away_until = second(30);
    simulation.unplug_device(GUEST);
    simulation.run_until(second(1));
    simulation.device(SWITCH).publish("switch/hall", "on", Qos::AtLeastOnce);
    simulation.run_until(second(4));
    for lamp in 0..LAMPS.len() {
        simulation.device(lamp).away_until = second(random.u64(4..25));
    }
    if random.bool() {
        simulation.stop_active();
    } else {
        simulation.kill_active();
    }
    // A second connection within the minute must bring nothing again.
    simulation.run_until(second(32));
    for lamp in 0..LAMPS.len() {
        simulation.unplug_device(lamp);
    }
    simulation.run_until(second(35));
}

fn check(simulation: &Simulation, case: &SimulationCase) -> Result<(), String> {
    for (at, device) in simulation.devices().enumerate().take(SWITCH) {
        let id = device.id;
        let texts = device.received().iter().map(|publish| String::from_utf8_lossy(&publish.payload));
        let commands: Vec<u64> = texts.filter_map(|text| text.parse().ok()).collect();
        if !commands.is_sorted_by(|earlier, later| earlier < later) {
            return Err(format!("{id} gets a command twice or out of order: {commands:?}"));
        }
        if is_calm(case) && at == GUEST && !commands.is_empty() {
            return Err(format!("the guest gets old commands: {commands:?}"));
        }
        if is_calm(case) && at != GUEST && !commands.iter().copied().eq(1..=2 * case.records) {
            return Err(format!("{id} misses a command: {commands:?}"));
        }
    }
    Ok(())
}

fn light(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    if context.caller().is_none() {
        let own = context.self_address().clone();
        context.send_after(std::time::Duration::from_secs(5), own, true)?;
    }
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    context.egress(&TypeName::from_static("lamps/out"), count.to_string())
}

const MODULE: &str = "
kind: fogfun.mqtt.v1/ingress
spec: {id: lamps/in, address: listener, topics: [{topic: 'switch/{id}', format: text, targets: [lamps/light]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: lamps/out, address: listener, topic: 'cmnd/{caller.id}', format: text, qos: 1}
";
