//! Sessions that follow each other under one id, and end while questions and windows are open.
//!
//! Each item is priced by another object, at once or when its window closes. Every session must have exactly
//! one bill, with the sum of its own items.
//!
//! The last digit of a price makes its continuation fail for a while, fail for ever, or reject. An operator
//! retries all dead letters at random times, and drops those of the last two kinds, which no bill then has.

use std::collections::BTreeMap;

use fogfun_core::FunctionError;
use fogfun_core::admin::{AdminRequest, DeadLetterFilter};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;
use fogfun_objects::prelude::*;
use jiff::Timestamp;

use super::books::{PUBLISHER, SUBSCRIBER};
use super::{FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation};

const IDS: u8 = 6;
// The last digits of the prices whose continuations fail.
const BROKEN: u32 = 3;
const REJECTED: u32 = 5;
const FLAKY: u32 = 7;
const HOUR: Duration = Duration::from_hours(1);
/// A question outlasts every fault.
const PATIENCE: Duration = Duration::from_hours(24 * 365);
/// The time of each session's first reading, which lies before every board's clock.
const FIRST_READING: Timestamp = Timestamp::constant(1_000_000_000, 0);

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0xe2d);
    let mut plan = case.plan(case.seed ^ 0xe2d);
    if case.manner != FaultSelection::Swarm {
        plan.crash_one_in = 100;
    }
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let module = Module::from(App::new("sim").zone("UTC").with::<Cart>().with::<Article>());
    let yaml = module.with_wiring("kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://broker'}\n");
    let clients = vec![Client::connect("publisher"), subscriber];
    let mut simulation = Simulation::new(plan, linked(module, &yaml), clients);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }

    let mut bills = BTreeMap::new();
    for session in 0..case.records {
        let topic = format!("in/{}", random.u8(0..IDS));
        let items: Vec<u32> = (0..random.u32(1..4)).map(|_| random.u32(1..100)).collect();
        let steps =
            items.iter().map(|cents| format!("{} {cents}", if random.bool() { "buy" } else { "use" }));
        for step in Vec::from_iter(steps.chain([format!("end {session}")])) {
            simulation.client(PUBLISHER).publish(&topic, step.as_bytes(), Qos::ExactlyOnce, vec![]);

            // A pause lets a continuation fail before the ending, and the operator come before or after it.
            if random.u8(0..8) == 0 {
                simulation
                    .run_until(simulation.now() + embassy_time::Duration::from_millis(random.u64(0..1_500)));
                if random.bool() {
                    retry_letters(&mut simulation)
                } else {
                    drop_hopeless_letters(&mut simulation)
                }
            }
        }
        bills
            .insert(session, items.iter().filter(|cents| ![BROKEN, REJECTED].contains(&(*cents % 10))).sum());
        simulation.run_until(simulation.now() + embassy_time::Duration::from_millis(random.u64(0..600)));
    }

    simulation.heal();
    settle(&mut simulation, 0, |simulation| check(simulation, &bills))?;
    Ok(simulation)
}

fn retry_letters(simulation: &mut Simulation) {
    simulation.ask(&AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
}

fn drop_hopeless_letters(simulation: &mut Simulation) {
    for reason in ["hopeless", "has ended or was removed"] {
        let letters = DeadLetterFilter { reason: Some(reason.to_owned()), ..DeadLetterFilter::default() };
        simulation.ask(&AdminRequest::DeadLetterDrop { letters });
    }
}

fn check(simulation: &mut Simulation, bills: &BTreeMap<u64, u32>) -> Result<(), String> {
    drop_hopeless_letters(simulation);
    retry_letters(simulation);

    let received = simulation.client(SUBSCRIBER).received();
    let published: Vec<_> = received.iter().map(|it| String::from_utf8_lossy(&it.payload)).collect();
    for (session, cents) in bills {
        let own: Vec<_> =
            published.iter().filter_map(|it| it.strip_prefix(&format!("{session}: "))).collect();
        if own != [cents.to_string()] {
            return Err(format!("session {session} has the bills {own:?} instead of {cents}"));
        }
    }
    Ok(())
}

#[derive(Default, State)]
struct Cart {
    session: u32,
    readings: u32,
    cents: u32,
}

#[function("sim/cart")]
impl Cart {
    const BILL: Output<String> = Output::new("out/{id}");
    const HOURS: Windows = Windows::tumbling("hours", HOUR);

    #[on("in/{id}")]
    fn step(&mut self, cx: &mut Cx<Self>, step: String) -> Result {
        let (verb, number) = step.split_once(' ').unwrap_or_default();
        let number: u32 = number.parse()?;
        match verb {
            "buy" => cx.ask(Article::of(number.to_string()).price(number.into()), PATIENCE, cx.me().priced()),
            "use" => {
                // Each reading has a window of its own, so none is late.
                self.readings += 1;
                Self::HOURS.add_at(cx, FIRST_READING + HOUR * self.readings, number.into())?;
            }
            _ => {
                self.session = number;
                cx.forget();
            }
        }
        Ok(())
    }

    #[on_window(Self::HOURS)]
    fn hour(&self, cx: &mut Cx<Self>, hour: Window) {
        cx.ask(Article::of("energy").price(hour.value.sum), PATIENCE, cx.me().priced());
    }

    #[then]
    fn priced(&mut self, cx: &mut Cx<Self>, cents: Answer<u32>) -> Result {
        let cents = cents?;
        self.cents += cents;
        match cents % 10 {
            BROKEN => Err(FunctionError::new("a hopeless bug")),
            REJECTED => reject("a hopeless price"),
            FLAKY if cx.now().second() % 7 < 3 => Err(FunctionError::new("a locked file")),
            _ => Ok(()),
        }
    }

    #[on_forget]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::BILL, format!("{}: {}", self.session, self.cents));
    }
}

#[derive(Default, State)]
struct Article {}

#[function("sim/article")]
impl Article {
    fn price(&self, amount: f64) -> Result<u32> {
        Ok(amount.to_string().parse()?)
    }
}
