//! Checks that random command trees produce their expected sums despite crashes.

use embassy_time::Duration;
use fogfun_core::admin::AdminReply;
use fogfun_mqtt::config::Qos;

use super::books::{PUBLISHER, SUBSCRIBER, count_of, status};
use super::{FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::commands::{self, ExpectedResults};
use crate::counting::check_sequences;
use crate::simulation::{RecentEvents, Simulation};

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut plan = case.plan(case.seed ^ 0x7ee);
    // A cancellation is never given up: its message must not become due, even after a clock jump.
    plan.limits.attempts_max = u32::MAX;
    if case.manner != FaultSelection::Swarm {
        // Another board takes over while operations are about to begin.
        plan.faults.freezes_one_in = 200;
    }
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("tree/#");
    let clients = vec![Client::connect("publisher"), subscriber];
    let mut simulation = Simulation::new(plan, commands::application(), clients);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x7ee5);
    let mut expected = ExpectedResults::default();
    let mut tokens = 0;
    for _ in 0..case.records {
        let id = random.u8(0..commands::IDS);
        let tree = commands::draw(&mut random, 4, &mut tokens);
        expected.add(id, &tree);
        let topic = format!("tree-in/{id}");
        let text = commands::text(&tree);
        simulation.client(PUBLISHER).publish(&topic, text.as_bytes(), Qos::ExactlyOnce, vec![]);
        let pause = Duration::from_micros(random.u64(0..40_000));
        simulation.run_until(simulation.now() + pause);
    }
    simulation.heal();
    settle(&mut simulation, 0, |simulation| check(simulation, &expected))
        .map_err(|error| format!("{error}; {:?}", simulation.counts))?;
    Ok(simulation)
}

fn check(simulation: &mut Simulation, expected: &ExpectedResults) -> Result<(), String> {
    check_sequences(simulation.client(SUBSCRIBER).received(), &expected.emitted)?;
    for (id, &count) in &expected.counts {
        let found = count_of(simulation, "tree/node", &id.to_string());
        if found != count {
            return Err(format!("{id} counts {found}, not {count}"));
        }
    }
    let statuses = status(simulation);
    if statuses.is_empty() {
        return Err("the status request got no answer".to_owned());
    }
    for status in statuses {
        match status {
            AdminReply::Status(status)
                if status.messages_delayed == 0
                    && status.messages_waiting == 0
                    && status.operations_running + status.operations_waiting == 0 => {}
            other => return Err(format!("something waits for ever: {other:?}")),
        }
    }
    Ok(())
}
