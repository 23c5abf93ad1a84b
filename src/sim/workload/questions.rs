//! Questions to a web service, while the service is slow, forgets and answers garbage. Or questions to a
//! function that charges that service, while the function fails and hangs.
//!
//! Each record makes its id ask with a new number as the ticket, and the id publishes each answer. Every
//! ticket must have exactly one answer. A result must be the server's answer to that very question, the
//! server must not have taken a rejected one, and none may be a dead letter.

use std::collections::BTreeMap;
use std::time::Duration as StdDuration;

use embassy_time::Duration;
use fogfun_core::admin::{AdminReply, AdminRequest, DeadLetterFilter};
use fogfun_core::function::{Answer, Context, FunctionError, Handlers, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;

use super::books::{PUBLISHER, SUBSCRIBER};
use super::{FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{RecentEvents, Simulation};

pub(super) fn of_service(
    case: &SimulationCase,
    recorder: Option<RecentEvents>,
) -> Result<Simulation, String> {
    run(case, recorder, Module::new(), "url: 'http://web/charges/{caller.id}', format: text, timeout: 2 s")
}

pub(super) fn of_function(
    case: &SimulationCase,
    recorder: Option<RecentEvents>,
) -> Result<Simulation, String> {
    // The module must bind the function, but the simulator takes its place.
    let never_run = |_: &TypedValue| -> Result<TypedValue, FunctionError> {
        unreachable!("the simulator calls no asked function")
    };
    let requests_max = if case.seed.is_multiple_of(2) { 1 } else { 4 };
    let keys = format!("function: sim/bank, requestsMax: {requests_max}");
    run(case, recorder, Module::new().operation("sim/bank", never_run), &keys)
}

/// `bank_keys` are the keys of the asked egress that depend on its kind.
fn run(
    case: &SimulationCase,
    recorder: Option<RecentEvents>,
    module: Module,
    bank_keys: &str,
) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0xa5c);
    let mut plan = case.plan(case.seed ^ 0xa5c);
    if case.manner != FaultSelection::Swarm {
        plan.crash_one_in = 100;
        plan.faults.endpoint_fails_one_in = 3;
    }
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let module = module.bind(ORDER, Handlers::new().on(ask).on_answer(&BANK, publish));
    let yaml = MODULE.replace("BANK_KEYS", bank_keys);
    let clients = vec![Client::connect("publisher"), subscriber];
    let mut simulation = Simulation::new(plan, linked(module, &yaml), clients);
    simulation.set_recorder(recorder);
    simulation.web_server().refuses = Some(BAD);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    let mut asked = QuestionsById::new();
    for _ in 0..case.records {
        for _ in 0..random.u32(1..4) {
            let id = random.u8(0..IDS);
            let text = [BAD, HASTY, HASTY, PATIENT, PATIENT, PATIENT][random.usize(0..6)];
            asked.entry(id).or_default().push(text);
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
    settle(&mut simulation, 0, |simulation| check(simulation, &asked))?;
    Ok(simulation)
}

/// The texts of each id's questions, in the order of their tickets.
type QuestionsById = BTreeMap<u8, Vec<&'static str>>;

fn check(simulation: &mut Simulation, asked: &QuestionsById) -> Result<(), String> {
    for (id, texts) in asked {
        let topic = format!("out/{id}");
        let published =
            simulation.client(SUBSCRIBER).received().iter().filter(|it| it.topic == topic.as_bytes());
        let answers: Vec<_> = published.map(|it| String::from_utf8_lossy(&it.payload).into_owned()).collect();
        let taken = simulation.web_server().taken(&format!("http://web/charges/{id}"));
        for (ticket, text) in (1..).zip(texts) {
            let body = format!("{ticket} {text}");
            let times_taken = taken.iter().filter(|it| **it == body.as_bytes()).count();
            let own: Vec<_> =
                answers.iter().filter_map(|it| it.strip_prefix(&format!("{ticket}: "))).collect();
            let is_right = match own[..] {
                [REJECTED] => times_taken == 0,
                [UNKNOWN] => times_taken <= 1 && *text != PATIENT,
                [receipt] => times_taken == 1 && receipt == format!("receipt for {body}"),
                _ => false,
            };
            if !is_right {
                return Err(format!(
                    "the question `{body}` of id {id} has the answers {own:?}, and was taken {times_taken} times"
                ));
            }
        }
    }
    let letters = DeadLetterFilter::default();
    match simulation.ask(&AdminRequest::DeadLetterList { letters, after: None, entries_max: u32::MAX }) {
        Some(AdminReply::DeadLetters { letters, .. }) if letters.is_empty() => Ok(()),
        other => Err(format!("no question may be a dead letter, but those are {other:?}")),
    }
}

fn ask(context: &mut Context<'_>, text: String) -> Result<(), FunctionError> {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    let ticket = COUNT.update(context, |count| count.unwrap_or(0) + 1)?.to_string();
    let timeout =
        if text == HASTY { StdDuration::from_millis(1_500) } else { StdDuration::from_hours(24 * 365) };
    context.ask(&BANK, format!("{ticket} {text}"), &ticket, timeout)
}

fn publish(context: &mut Context<'_>, answer: Answer<String>) -> Result<(), FunctionError> {
    let text = match answer.result {
        Ok(receipt) => receipt,
        Err(failed) if failed.is_rejected => REJECTED.to_owned(),
        Err(_) => UNKNOWN.to_owned(),
    };
    context.egress(&TypeName::from_static("sim/out"), format!("{}: {text}", answer.ticket))
}

const ORDER: TypeName = TypeName::from_static("sim/order");
const BANK: TypeName = TypeName::from_static("sim/bank");
const MODULE: &str = "
kind: fogfun.mqtt.v1/ingress
spec:
  id: sim/in
  address: mqtt://broker
  topics:
    - {topic: 'in/{id}', qos: 2, format: text, targets: [sim/order]}
---
kind: fogfun.http.v1/egress
spec: {id: sim/bank, BANK_KEYS, answers: true}
---
kind: fogfun.mqtt.v1/egress
spec: {id: sim/out, address: mqtt://broker, topic: 'out/{caller.id}', format: text, qos: 2}
";
/// The server refuses this question.
const BAD: &str = "bad";
/// The timeout of this question is shorter than that of a request.
const HASTY: &str = "hasty";
/// This question outlasts every fault.
const PATIENT: &str = "patient";
const REJECTED: &str = "rejected";
const UNKNOWN: &str = "unknown";
/// More senders than an egress has requests in flight.
const IDS: u8 = 12;
