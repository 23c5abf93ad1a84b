//! Checks that a catch-up holds no more than it must.
//!
//! Each live reading passes through one function to a valve, which opens and sets a timer to close before the
//! next reading. An unrelated remote function always has a message. If it hangs, each catch-up lasts as long
//! as it may, and the valves must close meanwhile. If it fails, each catch-up must end before that.

use std::collections::BTreeMap;
use std::time::Duration as StdDuration;

use embassy_time::Duration;
use fogfun_core::fake::endpoint::{Endpoint, HANGS};
use fogfun_core::function::{Context, FunctionError, StatefulFunction};
use fogfun_core::value::message::Headers;
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::record::MqttRecord;

use super::{OUT, SENSORS, check_catch_ups, plan};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation};
use crate::workload::SimulationCase;
use crate::workload::books::{PUBLISHER, SUBSCRIBER};

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let module =
        Module::new().function("downtime/relay", || relay).function("downtime/valve", OpenValves::default);
    let clients = vec![Client::connect("publisher"), subscriber];
    let mut plan = plan(case);
    plan.faults.endpoint_fails_one_in = 0;
    let endpoint = Endpoint::new(|_| Some(Box::new(bystander)), Vec::new());
    let mut simulation = Simulation::new(plan, linked(module, MODULE), clients).with_endpoint(endpoint);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    let hangs = case.seed.is_multiple_of(2);
    let error = if hangs { HANGS } else { "a bug" };
    simulation.client(PUBLISHER).publish("errors/x", error.as_bytes(), Qos::ExactlyOnce, vec![]);
    for _ in 0..case.records {
        for sensor in 0..SENSORS {
            simulation.client(PUBLISHER).publish(&format!("in/{sensor}"), b"open", Qos::ExactlyOnce, vec![]);
        }
        simulation.run_until(simulation.now() + Duration::from_secs(1));
        if let Some(publish) = simulation.client(SUBSCRIBER).take_received().first() {
            let valve = String::from_utf8_lossy(&publish.payload);
            return Err(format!("{valve} stays open, although a live record has set its timer"));
        }
    }
    if hangs { Ok(simulation) } else { check_catch_ups(simulation) }
}

fn relay(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
    if context.headers().is_some_and(Headers::is_queued) {
        return Ok(());
    }
    let id = format!("valve {}", context.self_address().id());
    context.send(Address::new(TypeName::from_static("downtime/valve"), &id)?, "open")
}

fn bystander(_: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    Err(FunctionError::new(message.get::<String>()?))
}

/// The open valves by id. A crash forgets them, because it may rightly delay their timers.
#[derive(Default)]
struct OpenValves(BTreeMap<String, OpenValve>);

struct OpenValve {
    opened_ms: i64,
    /// The timers that were overdue when the next reading replaced them.
    missed: u32,
}

impl StatefulFunction for OpenValves {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let own = context.self_address().clone();
        if message.get::<String>()? == "close" {
            self.0.remove(own.id());
            return Ok(());
        }
        let now_ms = context.now().timestamp().as_millisecond();
        let valve = self.0.entry(own.id().to_owned()).or_insert(OpenValve { opened_ms: now_ms, missed: 0 });
        valve.missed += u32::from(now_ms - valve.opened_ms > OVERDUE_MS);
        valve.opened_ms = now_ms;
        if valve.missed > MISSED_MAX {
            context.egress(&OUT, MqttRecord::new("out/stuck", own.id().to_owned()))?;
        }
        context.send_after_with_token(OPEN_FOR, own, "close", "close")
    }
}

const OPEN_FOR: StdDuration = StdDuration::from_millis(300);
const OVERDUE_MS: i64 = 800;
/// The first messages after a start may be from before it, so their timers are rightly held.
const MISSED_MAX: u32 = 2;
const MODULE: &str = r"
kind: io.statefun.endpoints.v2/http
spec: {functions: remote/*, urlPathTemplate: 'http://functions/', onFailure: block}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: downtime/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [downtime/relay]}
    - {topic: 'errors/{id}', qos: 2, format: text, targets: [remote/bystander]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: downtime/out, address: mqtt://broker, qos: 2}
";
