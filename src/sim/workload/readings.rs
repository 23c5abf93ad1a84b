//! Checks what a crash may take from epochs that are cut late.
//!
//! In each round, meters send readings with QoS 0 until the budget of cuts is used up. Then comes one
//! [`RoundEvent`], more readings follow, and the active board is killed. The seed draws whether the meters
//! use the broker or the listener, and whether the function is remote. In half of the runs, each record also
//! makes its meter send its count to a sensor and to a batched function, whose values share the late cuts.
//!
//! With an even seed nothing else fails. A reading may then be lost only if it came after that event, and
//! within the plan's `late` before the crash. An odd seed adds all faults that it draws, which lose QoS 0 on
//! the way too. No reading may count twice then, and no count that has left the node may be taken back.
//! Each count that survives must reach the sensor's subscriber and the function's table once, and in order.

use std::time::Duration as StdDuration;

use embassy_time::{Duration, Instant};
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue, Value};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;

use super::books::{PUBLISHER, SUBSCRIBER, count_of};
use super::database::never_run;
use super::{SimulationCase, settle};
use crate::client::Client;
use crate::counting::{ENDPOINT, linked};
use crate::device::{Device, DeviceBehaviour};
use crate::simulation::{RecentEvents, Simulation, SimulationPlan, below};
use crate::swarm::Trouble;

/// What happens amid the readings of a round. All but `Nothing` commit the readings before them.
#[derive(Clone, Copy, Debug)]
enum RoundEvent {
    Nothing,
    /// A record whose text tells the [`meter`] what to do.
    Record(&'static str, Qos),
    Command,
    Stop,
}

const OCCASIONS: [RoundEvent; 9] = [
    RoundEvent::Nothing,
    RoundEvent::Record("reading", Qos::ExactlyOnce),
    RoundEvent::Record("report", Qos::AtMostOnce),
    RoundEvent::Record("set", Qos::AtMostOnce),
    RoundEvent::Record("cancel", Qos::AtMostOnce),
    RoundEvent::Record("hasten", Qos::AtMostOnce),
    RoundEvent::Record("replace", Qos::AtMostOnce),
    RoundEvent::Command,
    RoundEvent::Stop,
];

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x1a7e);
    let mut home = ReadingsRun::new(case, &mut random);
    home.simulation.set_recorder(recorder);
    home.await_subscriptions()?;
    for _ in 0..case.records {
        let occasion = OCCASIONS[below(&mut random, OCCASIONS.len() as u64)];
        let durable_until = home.play_round(occasion, &mut random);
        if is_calm(case) {
            home.check_losses(durable_until).map_err(|error| format!("after {occasion:?}: {error}"))?;
        }
    }

    let ReadingsRun { mut simulation, meters, has_listener, .. } = home;
    simulation.heal();
    settle(&mut simulation, 0, |simulation| {
        for meter in &meters {
            meter.check(simulation)?;
            if has_sensors(case) {
                meter.check_outputs(simulation, has_listener)?;
            }
        }
        Ok(())
    })?;
    Ok(simulation)
}

fn is_calm(case: &SimulationCase) -> bool {
    case.seed.is_multiple_of(2)
}

fn has_sensors(case: &SimulationCase) -> bool {
    case.seed % 4 >= 2
}

fn plan(case: &SimulationCase) -> SimulationPlan {
    let mut case = case.clone();
    if is_calm(&case) {
        case.without.extend(Trouble::ALL.into_iter().filter(|trouble| *trouble != Trouble::ManyWorkers));
    }
    let plan = case.plan(case.seed ^ 0x1a7e);
    let delay_max = if is_calm(&case) { plan.delay_max.min(CALM_DELAY_MAX) } else { plan.delay_max };
    SimulationPlan { late: LATE, delay_max, ..plan }
}

struct ReadingsRun {
    simulation: Simulation,
    has_listener: bool,
    meters: [Meter; 3],
}

struct Meter {
    id: &'static str,
    /// When each record was published that is not known to be lost.
    published: Vec<Instant>,
}

impl ReadingsRun {
    fn new(case: &SimulationCase, random: &mut fastrand::Rng) -> Self {
        let has_listener = random.bool();
        let address = if has_listener { "listener" } else { "mqtt://broker" };
        let mut yaml = MODULE.replace("ADDRESS", address);
        let mut module = Module::new();
        if has_sensors(case) {
            yaml += &SENSOR_MODULE.replace("ADDRESS", address);
            module = module.operation(HISTORY, never_run);
        }
        let application = match (random.bool(), has_sensors(case)) {
            (true, _) => linked(module, &(yaml + ENDPOINT)),
            (false, true) => linked(module.function(METER, || meter_with_sensor), &yaml),
            (false, false) => linked(module.function(METER, || meter), &yaml),
        };

        let mut subscriber = Client::connect("subscriber");
        subscriber.subscribe("out/#");
        let clients = vec![Client::connect("publisher"), subscriber];
        let states = vec![("count", i64::TYPENAME)];
        let endpoint = if has_sensors(case) {
            Endpoint::new(|_| Some(Box::new(meter_with_sensor)), states)
        } else {
            Endpoint::new(|_| Some(Box::new(meter)), states)
        };
        let mut simulation = Simulation::new(plan(case), application, clients).with_endpoint(endpoint);
        if has_listener {
            simulation.add_device(Device::new("publisher", DeviceBehaviour::GOOD));
        }
        if has_listener && has_sensors(case) {
            let subscriber = Device::new("subscriber", DeviceBehaviour::GOOD);
            simulation.add_device(subscriber.subscribing("out/#", Qos::ExactlyOnce));
        }
        let meters = ["gas", "power", "water"].map(|id| Meter { id, published: Vec::new() });
        Self { simulation, has_listener, meters }
    }

    fn await_subscriptions(&mut self) -> Result<(), String> {
        if !self.simulation.run_until_subscribed() {
            return Err("the ingress never subscribes".to_owned());
        }
        for _ in 0..SUBSCRIBE_SECONDS_MAX {
            if self.simulation.devices().skip(SUBSCRIBER).all(Device::is_idle) {
                return Ok(());
            }
            self.wait(Duration::from_secs(1));
        }
        Err("the subscriber never subscribes".to_owned())
    }

    /// Returns the time until which all readings must have survived the round.
    fn play_round(&mut self, occasion: RoundEvent, random: &mut fastrand::Rng) -> Instant {
        self.publish(0, "report", Qos::AtMostOnce);
        self.read_meters(0, random.u64(40..70), random);
        self.publish(0, "reading", Qos::AtMostOnce);
        self.wait(COMMIT_TIME);
        let mut durable_until = self.simulation.now();
        match occasion {
            RoundEvent::Nothing => durable_until = Instant::MIN,
            RoundEvent::Record(text, qos) => self.publish(0, text, qos),
            RoundEvent::Command => {
                for meter in &self.meters {
                    count_of(&mut self.simulation, METER, meter.id);
                }
            }
            RoundEvent::Stop => self.simulation.stop_active(),
        }
        if !matches!(occasion, RoundEvent::Stop) {
            self.wait(COMMIT_TIME);
            // A reading of the first meter would set its timer again, and so make up for a missing commit.
            self.read_meters(1, random.u64(0..10), random);
            self.simulation.kill_active();
        }
        durable_until = durable_until.max(self.simulation.now() - LATE - COMMIT_TIME);
        self.wait(RESTART_TIME);
        durable_until
    }

    /// Publishes `count` readings of the meters from the index `first` on.
    fn read_meters(&mut self, first: u8, count: u64, random: &mut fastrand::Rng) {
        for _ in 0..count {
            self.publish(random.u8(first..3).into(), "reading", Qos::AtMostOnce);
            self.wait(Duration::from_millis(random.u64(20..150)));
        }
    }

    fn publish(&mut self, meter: usize, text: &'static str, qos: Qos) {
        let meter = &mut self.meters[meter];
        meter.published.push(self.simulation.now());
        let topic = format!("in/{}", meter.id);
        if self.has_listener {
            self.simulation.device(PUBLISHER).publish(&topic, text, qos);
        } else {
            self.simulation.client(PUBLISHER).publish(&topic, text.as_bytes(), qos, Vec::new());
        }
    }

    fn wait(&mut self, time: Duration) {
        self.simulation.run_until(self.simulation.now() + time);
    }

    fn check_losses(&mut self, durable_until: Instant) -> Result<(), String> {
        for Meter { id, published } in &mut self.meters {
            let count = usize::try_from(count_of(&mut self.simulation, METER, id)).unwrap_or(0);
            let allowed = published.partition_point(|at| *at <= durable_until)..=published.len();
            if !allowed.contains(&count) {
                return Err(format!("{id} must count {allowed:?}, but counts {count}"));
            }
            self.simulation.counts.readings_lost += (published.len() - count) as u64;
            published.truncate(count);
        }
        Ok(())
    }
}

impl Meter {
    fn check(&self, simulation: &mut Simulation) -> Result<(), String> {
        let id = self.id;
        let received = simulation.client(SUBSCRIBER).received().iter();
        let reports: Vec<usize> = received
            .filter(|report| report.topic.ends_with(id.as_bytes()))
            .filter_map(|report| String::from_utf8_lossy(&report.payload).parse().ok())
            .collect();
        let count = usize::try_from(count_of(simulation, METER, id)).unwrap_or(0);
        let allowed = reports.last().copied().unwrap_or(0)..=self.published.len();
        if !reports.is_sorted_by(|earlier, later| earlier < later) || !allowed.contains(&count) {
            return Err(format!("{id} has reported {reports:?}, and counts {count} of {allowed:?}"));
        }
        Ok(())
    }

    /// Checks that the sensor and the table have got each count once, and in order.
    fn check_outputs(&self, simulation: &mut Simulation, has_listener: bool) -> Result<(), String> {
        let id = self.id;
        let count = count_of(simulation, METER, id);
        let expected: Vec<String> = (1..=count).map(|count| count.to_string()).collect();

        let rows = simulation.database().rows(HISTORY).iter().filter(|row| row.id == id);
        let rows: Vec<&str> = rows.map(|row| row.value.as_str().unwrap_or("not a text")).collect();
        if rows != expected {
            return Err(format!("{id} counts {count}, but its rows are {rows:?}"));
        }

        let received = if has_listener {
            simulation.device(SUBSCRIBER).received()
        } else {
            simulation.client(SUBSCRIBER).received()
        };
        let topic = format!("out/{id}/count");
        let values = received.iter().filter(|value| value.topic == topic);
        let values: Vec<_> = values.map(|value| String::from_utf8_lossy(&value.payload)).collect();
        if values != expected {
            return Err(format!("{id} counts {count}, but its sensor has shown {values:?}"));
        }
        Ok(())
    }
}

/// A [`meter`] that sends each count as a reading.
fn meter_with_sensor(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    meter(context, message)?;
    if context.caller().is_some() {
        return Ok(());
    }
    let count = COUNT.get(context)?.unwrap_or(0).to_string();
    context.egress(&TypeName::from_static("sim/sensor"), count.clone())?;
    context.egress(&TypeName::from_static(HISTORY), count)
}

/// Counts its records. Each reading postpones a timer.
fn meter(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    if context.caller().is_some() {
        return Ok(());
    }
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    let own = context.self_address().clone();
    match message.get::<String>()?.as_str() {
        "report" => context.egress(&TypeName::from_static("sim/out"), count.to_string()),
        "set" => context.send_after(SILENCE, own, "silent"),
        "cancel" => context.cancel("watchdog"),
        "hasten" => context.send_after_with_token(SILENCE / 2, own, "silent", "watchdog"),
        "replace" => context.send_after_with_token(SILENCE, own, "away", "watchdog"),
        _ => context.send_after_with_token(SILENCE, own, "silent", "watchdog"),
    }
}

const METER: &str = "sim/meter";
const HISTORY: &str = "sim/history";
const COUNT: PersistedValue<i64> = PersistedValue::new("count");
const LATE: Duration = Duration::from_secs(2);
const SILENCE: StdDuration = StdDuration::from_secs(3_600);
/// The longest delay of one delivery in a run without faults.
const CALM_DELAY_MAX: Duration = Duration::from_millis(2);
/// The time in which a record is delivered, handled and committed in a run without faults.
const COMMIT_TIME: Duration = Duration::from_millis(150);
const RESTART_TIME: Duration = Duration::from_secs(15);
const SUBSCRIBE_SECONDS_MAX: u32 = 600;
const MODULE: &str = "
kind: fogfun.mqtt.v1/ingress
spec: {id: sim/in, address: ADDRESS, topics: [{topic: 'in/{id}', qos: 2, format: text, targets: [sim/meter]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: sim/out, address: mqtt://broker, topic: 'out/{caller.id}', format: text, qos: 2}
";
const SENSOR_MODULE: &str = "---
kind: fogfun.mqtt.v1/egress
spec:
  id: sim/sensor
  address: ADDRESS
  topic: 'out/{caller.id}/count'
  format: text
  qos: 2
  retain: false
  homeAssistant: {component: sensor, unit: W}
---
kind: fogfun.http.v1/egress
spec: {id: sim/history, function: sim/history, batch: 100, timeout: 2 s}
";
