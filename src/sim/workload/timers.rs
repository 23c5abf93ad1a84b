//! Checks that no timer fires and no state expires early, whenever a board's clock is synchronised.
//!
//! Each record starts a timer and writes a state that expires. When the timer fires, the function publishes
//! whether the state exists. The subscriber measures in virtual time, which runs on during power cuts.
//!
//! Some records also check that a cancelled timer never fires. They make a [`door`] cancel and replace
//! timers that have fallen due behind a slow message. Others give a [`meter`] a backlog, which its closed
//! windows must overtake.

use std::collections::BTreeMap;
use std::time::Duration as StdDuration;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::windows::MESSAGE_TYPENAME;
use fogfun_core::function::{Context, Expiration, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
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
    let mut plan = case.plan(case.seed ^ 0xc10c);
    // A wall clock that is wrong and counts as synchronised does end durations early.
    plan.faults.clock_jumps = false;
    plan.faults.syncs_late = !case.leaves_out(Trouble::ClockJump);
    // A new board would replace one that is only off for long.
    plan.faults.outage_max = Duration::from_secs(20);
    plan.faults.disks_lost_one_in = 0;
    if plan.crash_one_in == 0 && !case.leaves_out(Trouble::Crash) {
        plan.crash_one_in = CRASH_ONE_IN;
    }
    plan.limits.attempts_max = u32::MAX;
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let module = Module::new().function("timers/alarm", || alarm).function("timers/door", || door);
    let application = linked(module.function("timers/meter", || meter), MODULE);
    let mut simulation = Simulation::new(plan, application, vec![Client::connect("publisher"), subscriber]);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0xa1a);
    let mut pending = PendingTimers::default();
    for number in 0..case.records {
        let seconds = random.u64(1..LIFE_SECONDS);
        pending.0.insert(format!("out/{number}"), (simulation.now(), seconds));
        let topic = format!("in/{number}");
        let text = seconds.to_string();
        simulation.client(PUBLISHER).publish(&topic, text.as_bytes(), Qos::ExactlyOnce, vec![]);
        if number % RECORDS_PER_DOOR == 0 {
            pending.0.insert(format!("out/door-{number}"), (simulation.now(), 1));
            let topic = format!("doors/door-{number}");
            simulation.client(PUBLISHER).publish(&topic, b"open", Qos::ExactlyOnce, vec![]);
        }
        if number % RECORDS_PER_METER == 1 {
            pending.0.insert(format!("out/meter-{number}"), (simulation.now(), 0));
            let topic = format!("meters/meter-{number}");
            simulation.client(PUBLISHER).publish(&topic, b"begin", Qos::ExactlyOnce, vec![]);
        }
        pending.watch(&mut simulation, random.u64(0..3_000))?;
    }
    simulation.heal();
    pending.watch(&mut simulation, 1_000 * LIFE_SECONDS)?;
    let mut received = Ok(());
    settle(&mut simulation, 0, |simulation| {
        received = received.clone().and_then(|()| pending.receive(simulation));
        received.clone()?;
        pending.0.keys().next().map_or(Ok(()), |topic| Err(format!("{topic}: the timer never fires")))
    })?;
    Ok(simulation)
}

/// The timers that have not fired, by topic: when the record was published, and the delay in seconds.
#[derive(Default)]
struct PendingTimers(BTreeMap<String, (Instant, u64)>);

impl PendingTimers {
    fn watch(&mut self, simulation: &mut Simulation, time_ms: u64) -> Result<(), String> {
        (0..=time_ms / POLL_INTERVAL.as_millis()).try_for_each(|_| {
            simulation.run_until(simulation.now() + POLL_INTERVAL);
            self.receive(simulation)
        })
    }

    fn receive(&mut self, simulation: &mut Simulation) -> Result<(), String> {
        for publish in simulation.client(SUBSCRIBER).take_received() {
            let topic = String::from_utf8_lossy(&publish.topic).into_owned();
            if publish.payload[..] == *b"stale" {
                return Err(format!("{topic}: a timer has fired although it was cancelled or replaced"));
            }
            if publish.payload[..] == *b"misplaced" {
                return Err(format!("{topic}: a closed window is late, lost or repeated"));
            }
            let (set_at, seconds) = self.0.remove(&topic).ok_or_else(|| format!("{topic}: fired twice"))?;
            let age_ms = (simulation.now() - set_at).as_millis();
            if age_ms < 1_000 * seconds {
                return Err(format!("{topic}: a timer of {seconds} s has fired after {age_ms} ms"));
            }
            if publish.payload[..] == *b"false" && age_ms < 1_000 * LIFE_SECONDS {
                return Err(format!("{topic}: a state of {LIFE_SECONDS} s is gone after {age_ms} ms"));
            }
        }
        Ok(())
    }
}

fn alarm(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let life = Expiration::AfterWrite(StdDuration::from_secs(LIFE_SECONDS));
    let is_set = PersistedValue::<bool>::with_expiration("set", life);
    let own = context.self_address();
    if context.caller().is_some() {
        let text = is_set.get_or_default(context)?.to_string();
        let record = MqttRecord::new(format!("out/{}", own.id()), text);
        return context.egress(&TypeName::from_static("timers/out"), record);
    }
    let seconds = message.get::<String>()?.parse().map_err(|_| FunctionError::new("not a number"))?;
    is_set.set(context, true)?;
    context.send_after(StdDuration::from_secs(seconds), own.clone(), true)
}

/// Sets two timers, and ends both in a message that is ahead of them in the mailbox. The slow messages around
/// that one leave time for commits and crashes. Each timer that fires is published.
fn door(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let own = context.self_address();
    if let Ok(busy_until_ms) = message.get::<i64>() {
        let is_busy = context.now_ms().cast_signed() < busy_until_ms;
        return if is_busy { Err(FunctionError::new("still busy")) } else { Ok(()) };
    }
    match message.get::<String>()?.as_str() {
        "open" => {
            let now_ms = context.now_ms().cast_signed();
            context.send(own.clone(), now_ms + BUSY_MS)?;
            context.send(own.clone(), "closed")?;
            context.send(own.clone(), now_ms + 2 * BUSY_MS)?;
            context.send_after_with_token(StdDuration::ZERO, own.clone(), "stale", "cancelled")?;
            context.send_after_with_token(StdDuration::ZERO, own.clone(), "stale", "replaced")
        }
        "closed" => {
            context.cancel("cancelled")?;
            context.send_after_with_token(StdDuration::from_secs(1), own.clone(), "fresh", "replaced")
        }
        timer => {
            let record = MqttRecord::new(format!("out/{}", own.id()), timer.to_owned());
            context.egress(&TypeName::from_static("timers/out"), record)
        }
    }
}

/// Sends itself the readings 0, 3, 6 and 9 at once. Each but the last closes two slow windows with the next
/// two numbers, so all numbers must arrive in order.
fn meter(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let own = context.self_address();
    let began_ms = PersistedValue::<u64>::new("began");
    if context.caller().is_none() {
        began_ms.set(context, context.now_ms())?;
        return (0..=LAST_READING).step_by(3).try_for_each(|number| context.send(own.clone(), number));
    }

    let is_window = message.typename == MESSAGE_TYPENAME;
    let number: u64 = if is_window {
        String::from_utf8_lossy(message.bytes()).trim_matches(|it: char| !it.is_ascii_digit()).parse()?
    } else {
        message.get()?
    };
    if is_window && context.now_ms() < began_ms.get_or_default(context)? + number * WINDOW_MS {
        return Err(FunctionError::new("still busy"));
    }

    let count = PersistedValue::<u64>::new("count").update(context, |count| count.unwrap_or(0) + 1)?;
    let is_misplaced = count != number + 1;
    if is_misplaced || number == LAST_READING {
        let verdict = if is_misplaced { "misplaced" } else { "complete" };
        let record = MqttRecord::new(format!("out/{}", own.id()), verdict.to_owned());
        return context.egress(&TypeName::from_static("timers/out"), record);
    }
    if !is_window {
        for next in [number + 1, number + 2] {
            let window = format!(r#"{{"windows":"hours","closed":{{"value":{next}}}}}"#);
            context.send(own.clone(), TypedValue::new(MESSAGE_TYPENAME, window.into_bytes()))?;
        }
    }
    Ok(())
}

const RECORDS_PER_METER: u64 = 5;
const LAST_READING: u64 = 9;
/// How long a window of a meter keeps failing, which leaves time for commits and crashes.
const WINDOW_MS: u64 = 150;
const RECORDS_PER_DOOR: u64 = 3;
/// How long a slow message of a door keeps failing.
const BUSY_MS: i64 = 300;
/// The life of a state, which is longer than every timer.
const LIFE_SECONDS: u64 = 40;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The rate of crashes if the seed has drawn none.
const CRASH_ONE_IN: u32 = 300;
const MODULE: &str = r"
kind: fogfun.mqtt.v1/ingress
spec:
  id: timers/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [timers/alarm]}
    - {topic: 'doors/{id}', qos: 2, format: text, targets: [timers/door]}
    - {topic: 'meters/{id}', qos: 2, format: text, targets: [timers/meter]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: timers/out, address: mqtt://broker, qos: 2}
";
