//! Checks that each tick of a schedule counts once, for one id and for all ids, whatever the clocks do.
//!
//! Records give ids a state while the schedules run. The function publishes each tick. On every topic, each
//! tick must follow the one before by one period plus one for each that it reports as missed.

use std::collections::BTreeMap;

use embassy_time::Duration;
use fogfun_core::connector::format::JSON_TYPENAME;
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::record::MqttRecord;

use super::books::{PUBLISHER, SUBSCRIBER};
use super::{SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::planted_mistakes::PlantedMistake;
use crate::simulation::{RecentEvents, Simulation};
use crate::swarm::Trouble;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut plan = case.plan(case.seed ^ 0x71c5);
    plan.faults.syncs_late = !case.leaves_out(Trouble::ClockJump);
    // A new board would replace one that is only off for long.
    plan.faults.outage_max = Duration::from_secs(20);
    plan.faults.disks_lost_one_in = 0;
    if plan.crash_one_in == 0 && !case.leaves_out(Trouble::Crash) {
        plan.crash_one_in = CRASH_ONE_IN;
    }
    // With jumps, a clock that counts as synchronised is wrong.
    plan.faults.clock_jumps &= case.mistake == PlantedMistake::None;
    let mut books = TickChecker { are_clocks_right: !plan.faults.clock_jumps, ..TickChecker::default() };
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let application = linked(Module::new().function("ticks/clock", || function), MODULE);
    let mut simulation = Simulation::new(plan, application, vec![Client::connect("publisher"), subscriber]);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x1d5);
    for number in 0..case.records {
        simulation.client(PUBLISHER).publish(&format!("in/{number}"), b"new", Qos::ExactlyOnce, vec![]);
        simulation.run_until(simulation.now() + Duration::from_millis(random.u64(0..2_000)));
        books.receive(&mut simulation)?;
    }
    simulation.heal();
    let mut received = Ok(());
    // Many jumps may have set the clocks back by an hour.
    settle(&mut simulation, 1_000, |simulation| {
        received = received.clone().and_then(|()| books.receive(simulation));
        received.clone().and_then(|()| books.check_end(simulation))
    })?;
    Ok(simulation)
}

#[derive(Default)]
struct TickChecker {
    are_clocks_right: bool,
    /// The last tick on each topic, in seconds of the day. `None` if the topic only must get the last tick.
    last: BTreeMap<String, Option<u64>>,
}

impl TickChecker {
    fn receive(&mut self, simulation: &mut Simulation) -> Result<(), String> {
        let now = simulation.true_wall_ms() / 1000 % 86_400;
        for publish in simulation.client(SUBSCRIBER).take_received() {
            let topic = String::from_utf8_lossy(&publish.topic).into_owned();
            let Some((time, missed)) = read_tick(&publish.payload) else {
                if self.are_clocks_right && now < LAST_TICK {
                    self.last.entry(topic).or_default();
                }
                continue;
            };
            if self.are_clocks_right && now < time {
                return Err(format!("{topic}: the tick of second {time} has come at second {now}"));
            }
            let period = if topic == "out/one" { 2 } else { 10 };
            match self.last.insert(topic.clone(), Some(time)).flatten() {
                Some(last) if time != last + period * (1 + missed) || topic == "out/one" && missed > 0 => {
                    return Err(format!("{topic}: second {time} with {missed} missed follows second {last}"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_end(&self, simulation: &Simulation) -> Result<(), String> {
        if simulation.true_wall_ms() / 1000 % 86_400 <= LAST_TICK {
            return Err("the schedules have not ended".to_owned());
        }
        let end = |topic: &str| if topic == "out/one" { LAST_TICK + 8 } else { LAST_TICK };
        let short = self.last.iter().find(|(topic, last)| **last != Some(end(topic)));
        short.map_or(Ok(()), |(topic, last)| Err(format!("{topic}: the ticks end at second {last:?}")))
    }
}

/// Returns a tick's second of the day, and its number of missed ticks.
fn read_tick(payload: &[u8]) -> Option<(u64, u64)> {
    let tick: serde_json::Value = serde_json::from_slice(payload).ok()?;
    let mut parts = tick["time"].as_str()?.get(11..19)?.split(':');
    let second = parts.try_fold(0, |sum, part| Some(60 * sum + part.parse::<u64>().ok()?))?;
    Some((second, tick["missed"].as_u64()?))
}

fn function(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    if message.typename != JSON_TYPENAME {
        PersistedValue::<bool>::new("exists").set(context, true)?;
    }
    let record = MqttRecord::new(format!("out/{}", context.self_address().id()), message.bytes().to_vec());
    context.egress(&TypeName::from_static("ticks/out"), record)
}

/// The rate of crashes if the seed has drawn none.
const CRASH_ONE_IN: u32 = 300;
/// 14:14:50 UTC. A run begins at 14:13:20.
const LAST_TICK: u64 = (14 * 60 + 14) * 60 + 50;
const MODULE: &str = r"
kind: fogfun.schedule.v1/ingress
spec:
  id: ticks/clock
  timeZone: UTC
  schedules:
    - {cron: '*/2 13-14 14 * * *', targets: [ticks/clock], id: one, missed: all}
    - {cron: '*/10 13-14 14 * * *', targets: [ticks/clock], ids: all}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: ticks/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [ticks/clock]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: ticks/out, address: mqtt://broker, qos: 2}
";
