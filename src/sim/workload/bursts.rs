//! Checks that a worker finishes a burst of work for more ids than its memory account holds.
//!
//! Each record starts a tree of ids. The seed draws its shape, and whether an id wakes its children with
//! messages or with timers. The timers of one level are all due together. Each leaf reports to a tally.

use std::time::Duration as StdDuration;

use embassy_time::Duration;
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;

use super::books::{PUBLISHER, count_of};
use super::{SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation, below};
use crate::swarm::MEMORY_BYTES_LITTLE;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0xb0057);
    let mut plan = case.plan(case.seed ^ 0xb005);
    plan.workers = 1..=*plan.workers.end().min(&2);
    plan.limits.memory_bytes = MEMORY_BYTES_LITTLE;
    // As on a board, the credit of a channel is small beside the account.
    plan.limits.channel_bytes = 1024;
    plan.limits.attempts_max = u32::MAX;
    plan.fit_memory();
    let (children, levels) = SHAPES[below(&mut random, SHAPES.len() as u64)];
    let tree = MessageTree { children, levels, has_timers: random.bool() };
    let node = move |context: &mut Context<'_>, _: &TypedValue| tree.grow(context);
    let module = Module::new().function(NODE, move || node).function(TALLY, || tally);
    let mut simulation = Simulation::new(plan, linked(module, MODULE), vec![Client::connect("publisher")]);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    for root in 0..case.records {
        simulation.client(PUBLISHER).publish(&format!("in/{root}"), b"grow", Qos::ExactlyOnce, vec![]);
    }
    let time_of_faults = Duration::from_millis(random.u64(0..u64::from(levels + 1) * PERIOD_MS));
    simulation.run_until(simulation.now() + time_of_faults);
    simulation.heal();
    let leaves = (case.records * u64::from(children).pow(levels)).cast_signed();
    settle(&mut simulation, 0, |simulation| match count_of(simulation, TALLY, "all") {
        count if count == leaves => Ok(()),
        count => Err(format!("the tally counts {count} leaves, not {leaves}")),
    })?;
    Ok(simulation)
}

#[derive(Clone, Copy)]
struct MessageTree {
    children: u32,
    levels: u32,
    has_timers: bool,
}

impl MessageTree {
    /// An id is the path from its root, such as `2.0.7`.
    fn grow(self, context: &mut Context<'_>) -> Result<(), FunctionError> {
        let id = context.self_address().id();
        if id.matches('.').count() == self.levels as usize {
            return context.send(Address::new(TypeName::from_static(TALLY), "all")?, true);
        }
        let delay = StdDuration::from_millis(PERIOD_MS - context.now_ms() % PERIOD_MS);
        for child in 0..self.children {
            let child = Address::new(TypeName::from_static(NODE), &format!("{id}.{child}"))?;
            if self.has_timers {
                context.send_after(delay, child, true)?;
            } else {
                context.send(child, true)?;
            }
        }
        Ok(())
    }
}

fn tally(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
    PersistedValue::<i64>::new("count").update(context, |count| count.unwrap_or(0) + 1).map(drop)
}

/// The children of an id, and the levels below the root. An account holds about a hundred ids.
const SHAPES: [(u32, u32); 3] = [(12, 2), (5, 3), (2, 7)];
/// Timers are due at multiples of this time.
const PERIOD_MS: u64 = 1_000;
const NODE: &str = "bursts/node";
const TALLY: &str = "bursts/tally";
const MODULE: &str = r"
kind: fogfun.mqtt.v1/ingress
spec:
  id: bursts/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [bursts/node]}
";
