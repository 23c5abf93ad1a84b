//! Checks that the results of several outputs reach the broker in the order of their calls.
//!
//! Each record names some outputs, and the function sends its next number through each of them. It then
//! publishes the last number as a field. Even seeds use the shared outboxes, and odd seeds `oneSession`.
//!
//! A seed also draws the broker's window, whether the valve's results expire, and whether the broker loses
//! the shared sessions. `checks` says which exceptions those allow.

mod checks;

use std::sync::Arc;

use checks::{ExpectedOutputs, SentResult};
use embassy_time::Duration;
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::{Application, Module};
use fogfun_mqtt::config::Qos;

use super::books::PUBLISHER;
use super::{SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation, below};
use crate::swarm::Trouble;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut case = case.clone();
    // Outputs keep their mutual order only on one worker.
    case.without.insert(Trouble::ManyWorkers);
    let mut plan = case.plan(case.seed ^ 0x02de);
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x5e55_02de);
    plan.faults.broker.receive_maximum = [1, 3, 20][below(&mut random, 3)];
    let give_up_after = [None, None, Some(1), Some(4)][below(&mut random, 4)].map(Duration::from_secs);
    let loses_sessions = random.bool() && !case.leaves_out(Trouble::LostSession);
    let has_true_time = case.boards == 1 && !plan.faults.clock_jumps;

    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let clients = vec![Client::connect("publisher"), subscriber];
    let application =
        linked(Module::new().function("order/plant", || plant), &module_of(&case, give_up_after));
    let mut simulation = Simulation::new(plan, Arc::clone(&application), clients);
    simulation.set_recorder(recorder);
    wait_for_subscription(&mut simulation)?;

    let expiry = give_up_after.map(|age| (VALVE, age));
    let mut expected = ExpectedOutputs { expiry, has_true_time, commands: Vec::new(), values: Vec::new() };
    let of_outputs = session_of(&application, &VALVE);
    let of_field = session_of(&application, &FIELD);
    for _ in 0..case.records {
        publish(&mut simulation, &mut random, &mut expected);
        match random.u8(..16) {
            // The sessions reconnect at different times, so results enter the backlogs.
            0 | 1 => simulation.restart_broker(),
            2 if give_up_after.is_some() => {
                simulation.set_absent_broker(Some(of_outputs));
                simulation.run_until(simulation.now() + Duration::from_millis(random.u64(..6_000)));
            }
            3 | 4 => simulation.set_absent_broker(None),
            5 | 6 if loses_sessions => {
                let session = if random.bool() { of_outputs } else { of_field };
                lose_session(&mut simulation, &application, session, &mut expected)?;
            }
            _ => {}
        }
        simulation.run_until(simulation.now() + Duration::from_millis(random.u64(..300)));
    }

    simulation.set_absent_broker(None);
    simulation.heal();
    settle(&mut simulation, 0, |simulation| expected.check(simulation))?;
    Ok(simulation)
}

fn publish(simulation: &mut Simulation, random: &mut fastrand::Rng, expected: &mut ExpectedOutputs) {
    let now = simulation.now();
    // Each payload is unique, because an ingress may take an equal one for a repeat after a lost session.
    let mut payload = format!("{} ", expected.values.len());
    for _ in 0..random.u8(1..=5) {
        let output = below(random, 4);
        payload += &output.to_string();
        expected.commands.push(SentResult::new(now, &OUTPUTS[output], expected.commands.len() + 1));
    }
    expected.values.push(SentResult::new(now, &FIELD, expected.commands.len()));

    simulation.client(PUBLISHER).publish("in/plant", payload.as_bytes(), Qos::ExactlyOnce, vec![]);
}

/// Has the broker lose a session. With `oneSession` that would also lose the records in its queue, and those
/// before the next subscription, so the publisher waits.
fn lose_session(
    simulation: &mut Simulation,
    application: &Application,
    session: usize,
    expected: &mut ExpectedOutputs,
) -> Result<(), String> {
    let ingress = session_of(application, &TypeName::from_static("order/in"));
    simulation.set_absent_broker(None);
    let is_taken = simulation.run_until_taken(ingress);
    if session == ingress && !is_taken {
        return Ok(());
    }

    simulation.lose_session(session);
    for result in expected.commands.iter_mut().chain(&mut expected.values) {
        if session_of(application, &result.egress) == session {
            result.sessions_lost += 1;
        }
    }

    if session == ingress { wait_for_subscription(simulation) } else { Ok(()) }
}

fn wait_for_subscription(simulation: &mut Simulation) -> Result<(), String> {
    if simulation.run_until_subscribed() { Ok(()) } else { Err("the ingress never subscribes".to_owned()) }
}

/// Returns the index of the connector that owns the session of this ingress or egress.
fn session_of(application: &Application, name: &TypeName) -> usize {
    let Some(index) = application.at_brokers.iter().position(|session| session.name == *name) else {
        unreachable!("the module lacks {name}")
    };
    application.at_brokers[index].owner().map_or(index, |owner| session_of(application, owner))
}

fn plant(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    let mut count = COUNT.get_or_default(context)?;
    let text = message.get::<String>()?;
    let (_, outputs) = text.split_once(' ').unwrap_or_default();
    for digit in outputs.bytes() {
        count += 1;
        context.egress(&OUTPUTS[usize::from(digit - b'0')], count.to_string())?;
    }
    COUNT.set(context, count)?;
    context.egress(&FIELD, count.to_string())
}

fn module_of(case: &SimulationCase, give_up_after: Option<Duration>) -> String {
    let sharing = if case.seed.is_multiple_of(2) { "" } else { ", oneSession: true" };
    let mut module =
        format!("{INGRESS}kind: fogfun.mqtt.v1/broker\nspec: {{address: 'mqtt://broker'{sharing}}}\n");
    for (id, source) in OUTPUTS.map(|id| (id, "output")).into_iter().chain([(FIELD, "field")]) {
        let expiry = match give_up_after {
            Some(age) if id == VALVE => format!(", giveUpAfter: {} s", age.as_secs()),
            _ => String::new(),
        };
        module += "---\nkind: fogfun.mqtt.v1/egress\n";
        module += &format!("spec: {{id: {id}, topic: out/{id}, format: text, source: {source}{expiry}}}\n");
    }
    module
}

const VALVE: TypeName = TypeName::from_static("order/valve");
const OUTPUTS: [TypeName; 4] = [
    VALVE,
    TypeName::from_static("order/pump"),
    TypeName::from_static("order/heater"),
    TypeName::from_static("order/lamp"),
];
const FIELD: TypeName = TypeName::from_static("order/count");
const INGRESS: &str = "
kind: fogfun.mqtt.v1/ingress
spec: {id: order/in, topics: [{topic: 'in/{id}', format: text, targets: [order/plant]}]}
---
";
