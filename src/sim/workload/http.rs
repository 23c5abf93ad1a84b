//! Counts from MQTT to two HTTP egresses, while their server is slow, forgets and answers garbage.
//!
//! Each record makes its id send its count as a request, and as a point without a time. The server refuses
//! the results of some records. It must take all others once and in order, and each point at a time of its
//! own. Each refused result must be a dead letter.
//!
//! In a third of the runs, the server fails for one id until the requests of all other ids have arrived.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::Duration;
use fogfun_core::admin::{AdminReply, AdminRequest, DeadLetterFilter};
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;
use serde_json::json;

use super::books::PUBLISHER;
use super::{FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation};
use crate::swarm::Trouble;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x4779);
    let mut plan = case.plan(case.seed ^ 0x4779);
    if case.manner != FaultSelection::Swarm {
        plan.crash_one_in = 300;
        plan.faults.endpoint_fails_one_in = 3;
    }
    let application = linked(Module::new().function("sim/counter", || count), MODULE);
    let mut simulation = Simulation::new(plan, application, vec![Client::connect("publisher")]);
    simulation.set_recorder(recorder);
    simulation.web_server().refuses = Some(BAD);
    let stuck = case.seed.is_multiple_of(3).then_some(0);
    simulation.web_server().fails_for = stuck.map(url_of);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    let mut published = PayloadsById::new();
    for step in 0..case.records {
        let is_flood = step == case.records / 2 && !case.leaves_out(Trouble::Flood);
        for _ in 0..if is_flood { FLOOD_RECORDS } else { random.u32(1..4) } {
            let id = random.u8(0..IDS);
            let text = if random.u8(0..30) == 0 && !case.leaves_out(Trouble::Garbage) { BAD } else { "good" };
            published.entry(id).or_default().push(text);
            simulation.client(PUBLISHER).publish(
                &format!("in/{id}"),
                text.as_bytes(),
                Qos::ExactlyOnce,
                vec![],
            );
        }
        simulation.run_until(simulation.now() + Duration::from_millis(random.u64(0..600)));
    }
    simulation.heal();
    if stuck.is_some() {
        let others = published.iter().filter(|(id, _)| Some(**id) != stuck);
        settle(&mut simulation, 0, |simulation| {
            others.clone().try_for_each(|(id, payloads)| check_requests(simulation, *id, payloads))
        })?;
        simulation.web_server().fails_for = None;
    }
    settle(&mut simulation, 0, |simulation| check(simulation, &published))?;
    Ok(simulation)
}

/// The payloads for each id, in order.
type PayloadsById = BTreeMap<u8, Vec<&'static str>>;

fn check(simulation: &mut Simulation, published: &PayloadsById) -> Result<(), String> {
    let lines = taken(simulation, "http://web/write");
    for (id, payloads) in published {
        check_requests(simulation, *id, payloads)?;
        let counts = good_counts(payloads);
        let series = format!("m,id={id} count=");
        let points =
            lines.iter().filter_map(|line| line.strip_prefix(&series)?.split_once(",text=\"good\" "));
        let (values, times): (Vec<_>, BTreeSet<_>) = points.unzip();
        if !values.iter().map(|value| value.parse().ok()).eq(counts.iter().copied().map(Some)) {
            return Err(format!("the points of id {id} are {values:?}, but its counts are {counts:?}"));
        }
        if times.len() < values.len() {
            return Err(format!("the {} points of id {id} have {} times", values.len(), times.len()));
        }
    }
    let refused = 2 * published.values().flatten().filter(|text| **text == BAD).count();
    let letters = DeadLetterFilter::default();
    match simulation.ask(&AdminRequest::DeadLetterList { letters, after: None, entries_max: u32::MAX }) {
        Some(AdminReply::DeadLetters { letters, .. }) if letters.len() == refused => Ok(()),
        other => Err(format!("{refused} results were refused, but the dead letters are {other:?}")),
    }
}

fn check_requests(simulation: &mut Simulation, id: u8, payloads: &[&str]) -> Result<(), String> {
    let counts = good_counts(payloads);
    let bodies = taken(simulation, &url_of(id));
    if !bodies.iter().cloned().eq(counts.iter().map(|count| format!("{count} good"))) {
        return Err(format!("the requests of id {id} are {bodies:?}, but its counts are {counts:?}"));
    }
    Ok(())
}

fn good_counts(payloads: &[&str]) -> Vec<u64> {
    (1..).zip(payloads).filter(|(_, text)| **text != BAD).map(|(count, _)| count).collect()
}

fn taken(simulation: &mut Simulation, url: &str) -> Vec<String> {
    simulation.web_server().taken(url).iter().map(|body| String::from_utf8_lossy(body).into_owned()).collect()
}

fn url_of(id: u8) -> String {
    format!("http://web/out/{id}")
}

fn count(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    let text = message.get::<String>()?;
    context.egress(&TypeName::from_static("sim/out"), format!("{count} {text}"))?;
    let tags = json!({"id": context.self_address().id()});
    let point = json!({"measurement": "m", "tags": tags, "fields": {"count": count, "text": text}});
    context.egress(&TypeName::from_static("sim/points"), point)
}

const MODULE: &str = "
kind: fogfun.mqtt.v1/ingress
spec:
  id: sim/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [sim/counter]}
---
kind: fogfun.http.v1/egress
spec: {id: sim/out, url: 'http://web/out/{caller.id}', format: text, timeout: 2 s}
---
kind: fogfun.http.v1/egress
spec: {id: sim/points, url: 'http://web/write', format: influx, timeout: 2 s}
";
const BAD: &str = "bad";
/// More senders than an egress has requests in flight.
const IDS: u8 = 12;
/// Their results exceed a small worker's memory.
const FLOOD_RECORDS: u32 = 150;
