//! Checks that the results of several outputs reach the broker in the order of their calls.
//!
//! Each record names some outputs, and the function sends its next number through each of them. It then
//! publishes the last number as a field. Even seeds use the shared outboxes, and odd seeds `oneSession`.

use embassy_time::Duration;
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::config::Qos;

use super::books::{PUBLISHER, SUBSCRIBER};
use super::{Case, settle};
use crate::client::Client;
use crate::counting::linked;
use crate::simulation::{Recorder, Simulation};
use crate::swarm::Trouble;

pub(super) fn run(case: &Case, recorder: Option<Recorder>) -> Result<Simulation, String> {
    let mut case = case.clone();
    // Outputs keep their mutual order only on one worker.
    case.without.insert(Trouble::ManyWorkers);
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    let application = linked(Module::new().function("order/plant", || plant), &module_of(&case));
    let clients = vec![Client::connect("publisher"), subscriber];
    let mut simulation = Simulation::new(case.plan(case.seed ^ 0x02de), application, clients);
    simulation.set_recorder(recorder);
    if !simulation.run_until_subscribed() {
        return Err("the ingress never subscribes".to_owned());
    }
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x02de);
    let mut expected = Numbers::default();
    for _ in 0..case.records {
        let outputs: Vec<u8> = (0..random.u8(1..=5)).map(|_| random.u8(b'0'..b'4')).collect();
        simulation.client(PUBLISHER).publish("in/plant", &outputs, Qos::ExactlyOnce, vec![]);
        let before = expected.commands.len();
        expected.commands.extend(before + 1..=before + outputs.len());
        expected.values.push(expected.commands.len());
        if random.u8(..RESTARTS_ONE_IN) == 0 {
            simulation.restart_broker();
        }
        simulation.run_until(simulation.now() + Duration::from_millis(random.u64(..300)));
    }
    simulation.heal();
    let mut heard = Numbers::default();
    settle(&mut simulation, 0, |simulation| {
        heard.receive(simulation);
        if heard == expected {
            Ok(())
        } else {
            Err(format!("a result is lost, repeated or overtaken: {heard:?}"))
        }
    })?;
    Ok(simulation)
}

/// The payloads of all outputs, and those of the field.
#[derive(Default, PartialEq, Debug)]
struct Numbers {
    commands: Vec<usize>,
    values: Vec<usize>,
}

impl Numbers {
    fn receive(&mut self, simulation: &mut Simulation) {
        for publish in simulation.client(SUBSCRIBER).take_received() {
            let numbers =
                if publish.topic == "out/order/count" { &mut self.values } else { &mut self.commands };
            numbers.push(String::from_utf8_lossy(&publish.payload).parse().unwrap_or(0));
        }
    }
}

fn plant(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    let mut count = COUNT.get_or_default(context)?;
    for digit in message.get::<String>()?.bytes() {
        count += 1;
        context.egress(&OUTPUTS[usize::from(digit - b'0')], count.to_string())?;
    }
    COUNT.set(context, count)?;
    context.egress(&FIELD, count.to_string())
}

fn module_of(case: &Case) -> String {
    let sharing = if case.seed.is_multiple_of(2) { "" } else { ", oneSession: true" };
    let mut module =
        format!("{INGRESS}kind: fogfun.mqtt.v1/broker\nspec: {{address: 'mqtt://broker'{sharing}}}\n");
    for (id, source) in OUTPUTS.map(|id| (id, "output")).into_iter().chain([(FIELD, "field")]) {
        module += "---\nkind: fogfun.mqtt.v1/egress\n";
        module += &format!("spec: {{id: {id}, topic: out/{id}, format: text, source: {source}}}\n");
    }
    module
}

const OUTPUTS: [TypeName; 4] = [
    TypeName::from_static("order/valve"),
    TypeName::from_static("order/pump"),
    TypeName::from_static("order/heater"),
    TypeName::from_static("order/lamp"),
];
const FIELD: TypeName = TypeName::from_static("order/count");
/// After a restart of the broker the sessions reconnect at different times, so results enter the backlogs.
const RESTARTS_ONE_IN: u8 = 8;
const INGRESS: &str = "
kind: fogfun.mqtt.v1/ingress
spec: {id: order/in, topics: [{topic: 'in/{id}', format: text, targets: [order/plant]}]}
---
";
