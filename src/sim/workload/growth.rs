//! Checks that timers, expiring state and records for an absent broker may exceed the memory account.
//!
//! Each record makes a device publish a long record, start a long timer, renew a long table entry, append to
//! a buffer, and greet a new id whose state expires. A device fails if it reads an entry that has expired, or
//! misses one that has not. Its count is then too low.

use std::collections::BTreeMap;
use std::time::Duration as StdDuration;

use embassy_time::Duration;
use fogfun_core::function::{
    Context, Expiration, FunctionError, PersistedAppendingBuffer, PersistedTable, PersistedValue,
};
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::record::MqttRecord;

use super::books::{PUBLISHER, SUBSCRIBER, count_of, state_of};
use super::{SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation, SimulationPlan, below};

#[cfg(test)]
mod tests;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x6207);
    let mut plan = case.plan(case.seed ^ 0x620);
    plan.workers = 1..=*plan.workers.end().min(&2);
    // Either the node must finish its work without the broker, or it drains its backlog during faults.
    let stays_away = random.bool();
    if !stays_away && random.bool() {
        plan.limits.backlog_bytes_max = MEMORY_BYTES as u64 / 2;
    }
    let life = StdDuration::from_millis([200, 2_000, 30_000][below(&mut random, 3)]);
    let mut site = GrowthRun::new(plan, life, recorder)?;
    let leaves_at = if stays_away { 0 } else { random.u64(0..=case.records / 4) };
    for number in 0..case.records {
        if number == leaves_at {
            site.simulation.set_absent_broker(Some(EGRESS));
        }
        if !stays_away && number == case.records * 4 / 5 {
            site.wait(Duration::from_secs(5));
            site.simulation.set_absent_broker(None);
        }
        site.publish(random.u64(0..DEVICES), number);
        let pause_ms = if number < case.records * 4 / 5 { 40 } else { 1_000 };
        site.wait(Duration::from_millis(random.u64(0..pause_ms)));
    }
    site.simulation.heal();
    if stays_away {
        settle(&mut site.simulation, 0, |simulation| check_states(simulation, &site.published))?;
    }
    site.finish()
}

/// A simulation with its books.
struct GrowthRun {
    simulation: Simulation,
    /// Records by device.
    published: BTreeMap<String, i64>,
    /// The last count that the subscriber has received of each device.
    received: BTreeMap<String, i64>,
}

impl GrowthRun {
    /// `life` is both the lifetime of states and the delay of timers.
    fn new(
        mut plan: SimulationPlan,
        life: StdDuration,
        recorder: Option<RecentEvents>,
    ) -> Result<Self, String> {
        plan.limits.memory_bytes = MEMORY_BYTES;
        plan.limits.attempts_max = 1;
        plan.fit_memory();
        // A device measures ages by `now_ms`, which excludes a downtime that is learnt late.
        plan.faults.syncs_late = false;
        let device = move |context: &mut Context<'_>, message: &TypedValue| device(context, message, life);
        let guest = move |context: &mut Context<'_>, _: &TypedValue| {
            PersistedValue::with_expiration("present", Expiration::AfterWrite(life)).set(context, true)
        };
        let module = Module::new().function(DEVICE, move || device).function(GUEST, move || guest);
        let mut subscriber = Client::connect("subscriber");
        subscriber.subscribe("out/#");
        let clients = vec![Client::connect("publisher"), subscriber];
        let mut simulation = Simulation::new(plan, linked(module, MODULE), clients);
        simulation.set_recorder(recorder);
        if !simulation.run_until_subscribed() {
            return Err("the ingress never subscribes".to_owned());
        }
        Ok(Self { simulation, published: BTreeMap::new(), received: BTreeMap::new() })
    }

    /// Each record has its own topic, and so its own scope of message ids.
    fn publish(&mut self, device: u64, number: u64) {
        let topic = format!("in/{device}/{number:06}");
        let guest = format!("{number:06}");
        let properties = vec![("n".to_owned(), guest.clone())];
        self.simulation.client(PUBLISHER).publish(&topic, guest.as_bytes(), Qos::AtLeastOnce, properties);
        *self.published.entry(device.to_string()).or_default() += 1;
    }

    fn wait(&mut self, time: Duration) {
        self.simulation.run_until(self.simulation.now() + time);
    }

    /// Brings the broker back, and waits until the books balance.
    fn finish(self) -> Result<Simulation, String> {
        let Self { mut simulation, published, mut received } = self;
        simulation.set_absent_broker(None);
        let mut order = Ok(());
        settle(&mut simulation, 0, |simulation| {
            order = order.clone().and_then(|()| receive(simulation, &mut received));
            order.clone()?;
            check_states(simulation, &published)?;
            (received == published)
                .then_some(())
                .ok_or_else(|| format!("received {received:?} of {published:?}"))
        })?;
        Ok(simulation)
    }
}

/// Takes the subscriber's records, and checks that each device's counts are 1, 2, 3 …
fn receive(simulation: &mut Simulation, received: &mut BTreeMap<String, i64>) -> Result<(), String> {
    for publish in simulation.client(SUBSCRIBER).take_received() {
        let device = String::from_utf8_lossy(&publish.topic).replace("out/", "");
        let count = String::from_utf8_lossy(&publish.payload[..DIGITS]).parse().unwrap_or(-1);
        let last = received.insert(device.clone(), count).unwrap_or(0);
        if count != last + 1 {
            return Err(format!("out/{device}: {count} came after {last}"));
        }
    }
    Ok(())
}

fn check_states(simulation: &mut Simulation, published: &BTreeMap<String, i64>) -> Result<(), String> {
    for (id, &records) in published {
        let count = count_of(simulation, DEVICE, id);
        let fired = state_of(simulation, DEVICE, id, "fired").unwrap_or(0);
        if (count, fired) != (records, records) {
            let failure = simulation.logged.get("dead-letter").and_then(|texts| texts.first());
            return Err(format!(
                "{id} counts {count} records and {fired} timers, not {records}; {failure:?}"
            ));
        }
    }
    Ok(())
}

fn device(context: &mut Context<'_>, message: &TypedValue, life: StdDuration) -> Result<(), FunctionError> {
    let increment = |count: Option<i64>| count.unwrap_or(0) + 1;
    if context.caller().is_some() {
        return PersistedValue::new("fired").update(context, increment).map(drop);
    }
    let count = PersistedValue::new("count").update(context, increment)?;
    let text = format!("{count:0DIGITS$}{}", " ".repeat(PADDING_BYTES));
    let slot = count % SLOTS;
    let leases = PersistedTable::<i64, String>::with_expiration("leases", Expiration::AfterWrite(life));
    let renewed = PersistedTable::<i64, i64>::new("renewed");
    let now_ms = context.now_ms().cast_signed();
    let age = renewed.get(context, &slot)?.map(|at_ms| StdDuration::from_millis(now_ms.abs_diff(at_ms)));
    if leases.get(context, &slot)?.is_some() != age.is_some_and(|age| age < life) {
        return Err(FunctionError::new(format!("lease {slot} is wrong at the age of {age:?}")));
    }
    leases.set(context, &slot, text.clone())?;
    renewed.set(context, &slot, now_ms)?;
    let recent = PersistedAppendingBuffer::with_expiration("recent", Expiration::AfterWrite(life));
    recent.append(context, count)?;
    if slot == 0 && !recent.view(context)?.is_sorted_by(|one, next| one + 1 == *next) {
        return Err(FunctionError::new("the buffer has a gap"));
    }
    let own = context.self_address();
    context.send(Address::new(TypeName::from_static(GUEST), &message.get::<String>()?)?, true)?;
    context.send_after(life, own.clone(), text.clone())?;
    context.egress(&TypeName::from_static("growth/out"), MqttRecord::new(format!("out/{}", own.id()), text))
}

/// The account of a worker. A run's timers exceed it, and so do its records for the broker.
const MEMORY_BYTES: usize = 96 * 1024;
const PADDING_BYTES: usize = 1_500;
/// The digits of the count with which a published record begins.
const DIGITS: usize = 6;
const DEVICES: u64 = 5;
/// The entries of a device's table.
const SLOTS: i64 = 4;
const DEVICE: &str = "growth/device";
const GUEST: &str = "growth/guest";
/// The index of the egress in [`MODULE`].
const EGRESS: usize = 1;
const MODULE: &str = r"
kind: fogfun.mqtt.v1/ingress
spec:
  id: growth/in
  address: mqtt://broker
  keepAlive: 1h
  topics:
    - topic: in/{id}/{guest}
      qos: 1
      format: text
      id: {capture: id}
      messageId: {property: n}
      targets: [growth/device]
---
kind: fogfun.mqtt.v1/egress
spec: {id: growth/out, address: mqtt://broker, qos: 2, keepAlive: 1h}
";
