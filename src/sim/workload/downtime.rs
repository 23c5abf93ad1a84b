//! Checks that a downtime raises no false alarm, and that overdue timers and ticks keep their order.
//!
//! Sensors publish every second, also while the power is cut. Each reading renews a timer that raises an
//! alarm, which therefore must never fire. Readings also set timers for one diary, which two documents of
//! schedules send their ticks to. These events are two seconds apart, and the diary publishes their due
//! times. Every fifth seed runs [`valves`] instead.

mod valves;

use std::time::Duration as StdDuration;

use embassy_time::Duration;
use fogfun_core::connector::format::JSON_TYPENAME;
use fogfun_core::function::{Context, FunctionError};
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::record::MqttRecord;

use super::books::{PUBLISHER, SUBSCRIBER};
use super::{FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::planted_mistakes::PlantedMistake;
use crate::simulation::{RecentEvents, Simulation, SimulationPlan};
use crate::swarm::Trouble;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    if case.seed % 5 == 4 || matches!(case.manner, FaultSelection::Plain(PlantedMistake::HoldsLiveTimers)) {
        return valves::run(case, recorder);
    }
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let module = Module::new().function("downtime/watch", || watch).function("downtime/diary", || diary);
    let clients = vec![Client::connect("publisher"), subscriber];
    let mut simulation = Simulation::new(plan(case), linked(module, MODULE), clients);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    // In a cluster, runtime time may lag behind the wall clock, so timers and ticks have separate orders.
    let mut books = DueTimes { have_one_clock: case.boards == 1, ..DueTimes::default() };
    for second in 0..=case.records {
        let text: &[u8] = if second < case.records { b"reading" } else { b"last" };
        for sensor in 0..SENSORS {
            simulation.client(PUBLISHER).publish(&format!("in/{sensor}"), text, Qos::ExactlyOnce, vec![]);
        }
        simulation.run_until(simulation.now() + Duration::from_secs(1));
        books.receive(&mut simulation)?;
    }
    simulation.heal();
    let end_ms = simulation.true_wall_ms();
    let mut received = Ok(());
    settle(&mut simulation, 0, |simulation| {
        received = received.clone().and_then(|()| books.receive(simulation));
        received.clone()?;
        if end_ms <= books.last_tick_ms { Ok(()) } else { Err("the ticks are held for ever".to_owned()) }
    })?;
    check_catch_ups(simulation)
}

fn check_catch_ups(simulation: Simulation) -> Result<Simulation, String> {
    match simulation.logged.get("catch-up-incomplete") {
        Some(texts) => Err(format!("a catch-up has not found its end: {texts:?}")),
        None => Ok(simulation),
    }
}

/// Draws crashes and power cuts. It leaves out the faults that keep readings from a node that is running,
/// since an alarm is right then.
fn plan(case: &SimulationCase) -> SimulationPlan {
    let mut calm = case.clone();
    calm.without.extend([
        Trouble::Disconnect,
        Trouble::BrokerRestart,
        Trouble::StoreFailure,
        Trouble::DiskRefusal,
        Trouble::RottenBit,
        Trouble::FullBase,
        Trouble::ClockJump,
        Trouble::Cable,
        Trouble::NoBroker,
        Trouble::Freeze,
        Trouble::SlowCard,
        Trouble::HangingConnect,
        Trouble::LostCard,
    ]);
    let mut plan = calm.plan(case.seed ^ 0xd0e7);
    plan.faults.outage_max = Duration::from_secs(20);
    if plan.crash_one_in == 0 && !case.leaves_out(Trouble::Crash) {
        plan.crash_one_in = CRASH_ONE_IN;
    }
    plan
}

/// The due times of the diary's last entries, in Unix milliseconds.
#[derive(Default)]
struct DueTimes {
    have_one_clock: bool,
    last_tick_ms: u64,
    last_timer_ms: u64,
}

impl DueTimes {
    fn receive(&mut self, simulation: &mut Simulation) -> Result<(), String> {
        for publish in simulation.client(SUBSCRIBER).take_received() {
            let text = String::from_utf8_lossy(&publish.payload);
            let latest_ms = self.last_tick_ms.max(self.last_timer_ms);
            let (kind, last_ms) = match &publish.topic[..] {
                b"out/tick" => ("tick", &mut self.last_tick_ms),
                b"out/timer" => ("timer", &mut self.last_timer_ms),
                _ => return Err(format!("sensor {text} has never stopped, but raises its alarm")),
            };
            let due_ms: u64 = text.parse().map_err(|_| format!("`{text}` is no time"))?;
            let before_ms = if self.have_one_clock { latest_ms } else { *last_ms };
            if due_ms < before_ms {
                return Err(format!(
                    "a {kind} arrives after an event that was due {} ms later",
                    before_ms - due_ms
                ));
            }
            *last_ms = due_ms;
        }
        Ok(())
    }
}

fn watch(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let own = context.self_address();
    if context.caller().is_some() {
        return context.egress(&OUT, MqttRecord::new("out/alarm", own.id().to_owned()));
    }
    if message.get::<String>()? == "last" {
        return context.cancel("silence");
    }
    context.send_after_with_token(SILENCE, own.clone(), true, "silence")?;
    // Each sensor chooses another of the next times that lie between two ticks.
    let sensor: u64 = own.id().parse().map_err(|_| "the id is no number")?;
    let now_ms = context.now().timestamp().as_millisecond().cast_unsigned();
    let due_ms = (now_ms / TICK_MS + 1 + sensor) * TICK_MS + TICK_MS / 2;
    let delay = StdDuration::from_millis(due_ms - now_ms);
    let token = due_ms.to_string();
    let diary = Address::new(TypeName::from_static("downtime/diary"), "diary")?;
    context.send_after_with_token(delay, diary, token.clone(), &token)
}

fn diary(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    if message.typename != JSON_TYPENAME {
        return context.egress(&OUT, MqttRecord::new("out/timer", message.get::<String>()?));
    }
    let tick: serde_json::Value = serde_json::from_slice(message.bytes()).map_err(|_| "this is no tick")?;
    let time = tick["time"].as_str().and_then(|time| time.parse::<jiff::Timestamp>().ok());
    let due_ms = time.ok_or("the tick has no time")?.as_millisecond();
    context.egress(&OUT, MqttRecord::new("out/tick", due_ms.to_string()))
}

const OUT: TypeName = TypeName::from_static("downtime/out");
const SENSORS: u64 = 3;
const SILENCE: StdDuration = StdDuration::from_secs(5);
/// The time from a tick of one document to the next tick of the other.
const TICK_MS: u64 = 4_000;
/// The rate of crashes if the seed has drawn none.
const CRASH_ONE_IN: u32 = 1_000;
const MODULE: &str = r"
kind: fogfun.time.v1/settings
spec: {timeZone: UTC, catchUp: 10 min}
---
kind: fogfun.schedule.v1/ingress
spec:
  id: downtime/one
  schedules: [{cron: '0/8 * * * * *', targets: [downtime/diary], id: diary, missed: all}]
---
kind: fogfun.schedule.v1/ingress
spec:
  id: downtime/other
  schedules: [{cron: '4/8 * * * * *', targets: [downtime/diary], id: diary, missed: all}]
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: downtime/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [downtime/watch]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: downtime/out, address: mqtt://broker, qos: 2}
";
