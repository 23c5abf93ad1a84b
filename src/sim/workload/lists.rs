//! Members join a club one after another, and each asks for the list of all members as it joins.
//!
//! Every member must get exactly one list. That list must have the member itself, and every member whose own
//! list had arrived before it joined. It must have no member twice, and none that has not joined.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_module::Module;
use fogfun_mqtt::config::Qos;
use fogfun_objects::prelude::*;
use serde::Deserialize;

use super::books::{PUBLISHER, SUBSCRIBER};
use super::{FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation};

/// A question outlasts every fault.
const PATIENCE: Duration = Duration::from_hours(24 * 365);

type Members = BTreeSet<u64>;

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x115);
    let mut plan = case.plan(case.seed ^ 0x115);
    if case.manner != FaultSelection::Swarm {
        plan.crash_one_in = 100;
    }
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let module = Module::from(App::new("sim").zone("UTC").with::<Member>());
    let yaml = module.with_wiring("kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://broker'}\n");
    let clients = vec![Client::connect("publisher"), subscriber];
    let mut simulation = Simulation::new(plan, linked(module, &yaml), clients);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }

    let mut confirmed_before = BTreeMap::new();
    for member in 0..case.records {
        confirmed_before
            .insert(member, lists(&mut simulation).into_iter().map(|(member, _)| member).collect());
        simulation.client(PUBLISHER).publish(&format!("in/{member}"), b"", Qos::ExactlyOnce, vec![]);
        if random.bool() {
            simulation.run_until(simulation.now() + embassy_time::Duration::from_millis(random.u64(0..900)));
        }
    }

    simulation.heal();
    settle(&mut simulation, 0, |simulation| check(simulation, &confirmed_before))?;
    Ok(simulation)
}

/// Returns each list that has arrived, with the member that has asked for it.
fn lists(simulation: &mut Simulation) -> Vec<(u64, String)> {
    let received = simulation.client(SUBSCRIBER).received().iter();
    let list_of = |topic: &[u8], payload: &[u8]| {
        let member = str::from_utf8(topic).ok()?.strip_prefix("out/")?.parse().ok()?;
        Some((member, String::from_utf8_lossy(payload).into_owned()))
    };
    received.filter_map(|record| list_of(&record.topic, &record.payload)).collect()
}

fn check(simulation: &mut Simulation, confirmed_before: &BTreeMap<u64, Members>) -> Result<(), String> {
    let lists = lists(simulation);
    for (member, confirmed) in confirmed_before {
        let own: Vec<_> = lists.iter().filter(|(asker, _)| asker == member).map(|(_, list)| list).collect();
        let [list] = own[..] else { return Err(format!("member {member} has the lists {own:?}")) };

        let listed: Vec<u64> = list.split(' ').filter_map(|id| id.parse().ok()).collect();
        let is_complete = confirmed.iter().chain([member]).all(|wanted| listed.contains(wanted));
        let has_joined = listed.iter().all(|listed| confirmed_before.contains_key(listed));
        if !is_complete || !has_joined || !listed.is_sorted_by(|one, next| one < next) {
            return Err(format!("member {member} has the list `{list}` after the members {confirmed:?}"));
        }
    }
    Ok(())
}

#[derive(Default, State)]
struct Member {
    is_active: bool,
}

#[derive(Deserialize)]
struct Row {
    id: String,
}

#[function("sim/member")]
impl Member {
    const LIST: Output<String> = Output::new("out/{id}");

    #[on("in/{id}")]
    fn join(&mut self, cx: &mut Cx<Self>) {
        self.is_active = true;
        cx.ask(Self::all(&[]).filter("is_active", "==", true), PATIENCE, cx.me().found());
    }

    #[then]
    fn found(&self, cx: &mut Cx<Self>, members: Answer<Found<Row>>) {
        let text = match members {
            Ok(found) => Vec::from_iter(found.rows.into_iter().map(|row| row.id)).join(" "),
            Err(failed) => failed.reason,
        };
        cx.publish(Self::LIST, text);
    }
}
