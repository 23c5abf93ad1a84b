//! The order of results across outputs, and the shared outboxes. The names begin with the schedules of
//! docs/internals/protocols/shared-session.md.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::connector::io::{ClockSyncStatus, ConnectorNotice, SessionStart, WallClock};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_core::value::TypeName;
use fogfun_module::Application;
use fogfun_mqtt::fake_broker::BrokerSettings;

use super::bench::*;
use super::draw::rounds;
use super::linked::*;
use crate::io::{Broadcast, WorkerInput};

mod moves;
mod readings;
mod set_points;
mod slow_broker;

const MINUTE: Duration = Duration::from_secs(60);
const DEFAULT: &str = "";
const ONE: &str = ", oneSession: true";
const SEPARATE: &str = ", oneSession: false";
const OUTPUTS: [&str; 4] = ["valve", "pump", "heater", "lamp"];
/// About as many results as a shared outbox of `start` holds, and a page of its backlogs.
const PAGE_RESULTS: usize = 30;

fn yaml(of_broker: &str) -> String {
    let head = format!(
        "kind: fogfun.mqtt.v1/broker\nspec: {{address: 'mqtt://local'{of_broker}}}\n---\n\
         kind: fogfun.mqtt.v1/ingress\n\
         spec: {{id: test/in, topics: [{{topic: 'in/{{id}}', format: text, targets: [test/a]}}]}}\n"
    );
    let outputs = OUTPUTS.map(|name| egress(name, &format!("topic: out/{name}, source: output")));
    head + &outputs.concat() + &egress("level", "topic: level, source: field")
}

fn egress(name: &str, keys: &str) -> String {
    format!("---\nkind: fogfun.mqtt.v1/egress\nspec: {{id: test/{name}, format: text, {keys}}}\n")
}

/// The message `NAME N` sends N and 500 blanks to the egress NAME.
fn plant_of(yaml: &str) -> Arc<Application> {
    let function = module(|context, text| {
        let (name, number) = text.split_once(' ').unwrap();
        let egress = TypeName::parse(&format!("test/{name}")).unwrap();
        context.egress(&egress, format!("{number}{}", " ".repeat(500)))
    });
    application(yaml, function)
}

fn start(yaml: &str) -> Linked {
    let limits = WorkerLimits {
        memory_bytes: 512 * 1024,
        channel_bytes: 8_000,
        dead_letters_max: 10,
        backlog_bytes_max: 1 << 40,
        ..limits()
    };
    let mut plant = Linked::at(BrokerSettings::default(), Bench::with_application(1, limits, plant_of(yaml)));
    plant.live();
    plant
}

fn change(plant: &mut Linked, yaml: &str) {
    plant.bench.application = plant_of(yaml);
    plant.restart(1);
}

fn output_of(number: usize) -> &'static str {
    OUTPUTS[fastrand::Rng::with_seed(number as u64).usize(..OUTPUTS.len())]
}

/// Sends each number through its output. Nothing crosses the link yet.
fn call(plant: &mut Linked, numbers: Range<usize>) {
    send(plant, numbers, output_of);
}

fn send(plant: &mut Linked, numbers: Range<usize>, egress_of: fn(usize) -> &'static str) {
    for number in numbers {
        plant.bench.send(&address("test/a", "a"), format!("{} {number}", egress_of(number)));
    }
    plant.bench.live();
}

fn step(plant: &mut Linked, steps: usize) {
    for _ in 0..steps {
        plant.step();
    }
}

/// Ends an outage, and stops as soon as a result has arrived.
fn begin_drain(plant: &mut Linked) {
    let before = plant.heard.len();
    plant.uncut();
    plant.bench.pass_time(MINUTE);
    while plant.heard.len() == before {
        assert!(plant.step());
    }
}

/// The numbers on the topics of all outputs, in the order of their arrival.
fn heard(plant: &Linked) -> Vec<usize> {
    let commands = plant.heard.iter().filter(|publish| publish.topic.starts_with(b"out/"));
    commands.map(|publish| str::from_utf8(&publish.payload).unwrap().trim().parse().unwrap()).collect()
}

fn assert_each_output_is_exact(plant: &Linked, numbers: Range<usize>) {
    for name in OUTPUTS {
        let own = numbers.clone().filter(|number| output_of(*number) == name);
        assert_eq!(plant.heard_on(&format!("out/{name}")), Vec::from_iter(own.map(|it| it.to_string())));
    }
}

fn without_valve(numbers: Range<usize>) -> Vec<usize> {
    numbers.filter(|number| output_of(*number) != "valve").collect()
}

#[test]
fn o1_outputs_keep_their_order_live_after_an_outage_and_while_the_backlogs_drain() {
    for (of_broker, connections) in [(DEFAULT, 3), (ONE, 1)] {
        let mut plant = start(&yaml(of_broker));
        call(&mut plant, 0..10);
        plant.live();
        call(&mut plant, 10..100);
        plant.live();
        plant.cut();
        call(&mut plant, 100..300);
        begin_drain(&mut plant);
        for number in 300..340 {
            call(&mut plant, number..number + 1);
            plant.step();
        }
        plant.live();
        assert_eq!(heard(&plant), Vec::from_iter(0..340));
        assert_eq!(plant.connections_max, connections);
        assert_eq!(status(&mut plant).records_out(), 340);
        assert_eq!(problems(&mut plant), [""; 0]);
    }
}

#[test]
fn o2_a_field_and_an_output_of_one_topic_keep_their_order() {
    for of_broker in [DEFAULT, ONE] {
        let mut plant =
            start(&(yaml(of_broker) + &egress("state", "topic: 'out/{caller.id}', source: field")));
        plant.cut();
        send(&mut plant, 0..20, |number| ["state", "lamp"][number % 2]);
        plant.reconnect();
        assert_eq!(heard(&plant), Vec::from_iter(0..20));
    }
}

#[test]
fn o3_a_crash_or_a_takeover_at_any_step_of_a_drain_keeps_the_order() {
    for (of_broker, sessions) in
        [(DEFAULT, SessionStart::Resume), (DEFAULT, SessionStart::TakeOver), (ONE, SessionStart::Resume)]
    {
        let mut plant = start(&yaml(of_broker));
        plant.bench.sessions = sessions;
        for steps in 0..12 {
            plant.cut();
            call(&mut plant, steps * 40..(steps + 1) * 40);
            plant.uncut();
            plant.restart(1);
            step(&mut plant, steps);
            plant.restart(1);
        }
        plant.reconnect();
        assert_eq!(heard(&plant), Vec::from_iter(0..480));
    }
}

#[test]
fn o3_each_output_is_exact_for_any_backlog_any_workers_and_a_crash_at_any_step() {
    for mut draw in rounds(12) {
        let mut plant = start(&yaml(draw.one_of("broker", &[DEFAULT, ONE, SEPARATE])));
        plant.delay_steps = draw.delay_steps();
        plant.restart(draw.workers());
        plant.live();

        let mut sent = 0;
        for _ in 0..3 {
            let results = draw.around("results", PAGE_RESULTS);
            plant.cut();
            call(&mut plant, sent..sent + results);
            plant.live();
            sent += results;
            if draw.one_of("fold", &[false, true]) {
                plant.bench.fold();
            }

            begin_drain(&mut plant);
            step(&mut plant, draw.number("steps before the crash", 0..=12));
            plant.restart(draw.workers());
        }

        plant.reconnect();
        assert_each_output_is_exact(&plant, 0..sent);
    }
}

#[test]
fn o4_the_order_outlasts_restarts_in_an_outage_and_a_new_output() {
    let mut plant = start(&yaml(DEFAULT));
    plant.cut();
    call(&mut plant, 0..20);
    plant.bench.fold();
    change(&mut plant, &(yaml(DEFAULT) + &egress("fan", "topic: out/fan, source: output")));
    send(&mut plant, 20..22, |_| "fan");
    call(&mut plant, 22..40);
    plant.restart(1);
    call(&mut plant, 40..60);
    plant.reconnect();
    assert_eq!(heard(&plant), Vec::from_iter(0..60));
}

#[test]
fn o4_only_the_results_of_several_workers_lose_their_mutual_order() {
    let mut plant = start(&yaml(DEFAULT));
    plant.cut();
    for (round, workers) in [1, 4, 1].into_iter().enumerate() {
        plant.restart(workers);
        call(&mut plant, round * 30..(round + 1) * 30);
    }
    plant.reconnect();
    assert_eq!(heard(&plant)[..30], Vec::from_iter(0..30));
    assert_eq!(heard(&plant)[60..], Vec::from_iter(60..90));
    plant.restart(4);
    call(&mut plant, 90..200);
    plant.reconnect();
    assert_each_output_is_exact(&plant, 0..200);
}

#[test]
fn o5_first_arrivals_stay_in_order_if_the_broker_loses_the_session() {
    for steps in 0..4 {
        let mut plant = start(&yaml(DEFAULT));
        plant.cut();
        call(&mut plant, 0..120);
        begin_drain(&mut plant);
        step(&mut plant, steps);
        plant.broker.lose_session(plant.bench.now, "fogfun-test-mqtt-outputs-0000000000000001");
        plant.reconnect();
        let mut seen = std::collections::BTreeSet::new();
        let mut first_arrivals = heard(&plant);
        first_arrivals.retain(|number| seen.insert(*number));
        assert_eq!(first_arrivals, Vec::from_iter(0..120));
        assert_eq!(plant.connector("test/valve").incarnation, 2);
    }
}

#[test]
fn o6_a_forbidden_output_holds_up_no_other() {
    let mut plant = start(&yaml(DEFAULT).replace("out/valve", "refused/valve"));
    plant.cut();
    call(&mut plant, 0..200);
    plant.reconnect();
    call(&mut plant, 200..220);
    plant.live();
    assert_eq!(heard(&plant), without_valve(0..220));
    assert_eq!(plant.dead_letters().len(), 10);
    plant.broker.set_refusal(0);
    plant.wait(2 * MINUTE);
    let held = (0..220).filter(|number| output_of(*number) == "valve").skip(10);
    assert_eq!(plant.heard_on("refused/valve"), Vec::from_iter(held.map(|it| it.to_string())));
}

#[test]
fn o6_expired_dropped_or_damaged_results_hold_up_no_other() {
    let expire: fn(&mut Linked) = |plant| plant.wait(3 * MINUTE);
    let drop = |plant: &mut Linked| _ = plant.bench.drop_results(&TypeName::from_static("test/valve"));
    let damage = |plant: &mut Linked| {
        plant.bench.fold();
        plant.bench.damage(|key| matches!(key, Key::Mailbox { id: "test/valve", .. }));
        plant.restart(1);
    };
    for remove in [expire, drop, damage] {
        let mut plant = start(&yaml(DEFAULT).replace("out/valve", "out/valve, giveUpAfter: 2 min"));
        plant.cut();
        call(&mut plant, 0..40);
        remove(&mut plant);
        plant.reconnect();
        assert_eq!(heard(&plant), without_valve(0..40));
    }
}

/// The node has restarted without a clock and has connected. Of its results 0 to 2, result 1 can expire.
fn waiting_for_the_clock() -> Linked {
    let mut plant = start(&yaml(DEFAULT).replace("out/valve", "out/valve, giveUpAfter: 1 h"));
    let clock =
        WallClock { at: plant.bench.now, unix_ms: 1_800_000_000_000, source: ClockSyncStatus::Synchronised };
    plant.bench.tell(0, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::Clock(clock))));
    plant.cut();
    send(&mut plant, 0..3, |number| ["pump", "valve", "pump"][number]);
    plant.restart(1);
    plant.reconnect();
    plant
}

#[test]
fn o6_a_result_that_waits_for_the_clock_is_not_overtaken() {
    let mut plant = waiting_for_the_clock();
    assert_eq!(heard(&plant), [0]);
    assert_eq!(problems(&mut plant), [""; 0]);
    plant.wait(MINUTE);
    assert_eq!(heard(&plant), [0, 1, 2]);
}

#[test]
fn o7_an_alarm_waits_at_most_for_one_outbox_of_field_values() {
    for of_broker in [DEFAULT, ONE] {
        let mut plant = start(&yaml(of_broker));
        plant.cut();
        send(&mut plant, 0..600, |_| "level");
        send(&mut plant, 0..1, |_| "lamp");
        begin_drain(&mut plant);
        step(&mut plant, 6);
        let heard_before = plant.heard.len();
        send(&mut plant, 1..2, |_| "pump");
        plant.live();
        let position = |topic: &str| plant.heard.iter().position(|it| it.topic == topic).unwrap();
        assert!(position("out/lamp") < 70, "{}", position("out/lamp"));
        assert!(heard_before < 400 && position("out/pump") < heard_before + 70, "{heard_before}");
        assert_eq!(plant.heard_on("level"), numbers(0..600));
    }
}

#[test]
fn o8_former_sessions_finish_through_a_crash_and_later_results_keep_their_order() {
    for steps in 0..10 {
        let mut plant = start(&yaml(SEPARATE));
        call(&mut plant, 0..20);
        plant.step();
        plant.cut();
        call(&mut plant, 20..90);
        change(&mut plant, &yaml(DEFAULT));
        plant.uncut();
        call(&mut plant, 90..110);
        step(&mut plant, steps);
        plant.restart(1);
        plant.reconnect();
        assert_each_output_is_exact(&plant, 0..110);
        assert!(heard(&plant).into_iter().filter(|number| *number >= 90).is_sorted());
        assert_eq!(plant.connections(), 3);
    }
}

#[test]
fn o8_a_shared_outbox_without_egresses_sends_its_last_results_and_then_stays_away() {
    for (of_broker, connections) in [(SEPARATE, 6), (ONE, 1)] {
        let mut plant = start(&yaml(DEFAULT));
        call(&mut plant, 0..60);
        plant.step();
        change(&mut plant, &yaml(of_broker));
        plant.reconnect();
        assert_eq!(plant.connections(), connections);
        assert_eq!(problems(&mut plant), [""; 0]);
        plant.restart(1);
        plant.reconnect();
        let mut heard = heard(&plant);
        heard.sort_unstable();
        assert_eq!(heard, Vec::from_iter(0..60));
        assert_eq!(plant.connections(), connections);
        assert_eq!(status(&mut plant).connectors().count(), 6);
        assert_eq!(problems(&mut plant), [""; 0]);
    }
}

#[test]
fn home_assistants_birth_reaches_a_field_through_its_shared_outbox() {
    let mut plant =
        start(&yaml(DEFAULT).replace("topic: level", "topic: level, homeAssistant: {component: sensor}"));
    send(&mut plant, 0..2, |_| "level");
    plant.live();
    plant.publish("homeassistant/status", "online".to_owned());
    plant.reconnect();
    assert_eq!(plant.heard_on("homeassistant/sensor/fogfun/level/config").len(), 2);
}

#[test]
fn results_with_qos_0_that_an_outage_drops_do_not_count_as_sent() {
    let mut plant = start(&yaml(DEFAULT).replace("source: output", "source: output, qos: 0"));
    call(&mut plant, 0..10);
    plant.live();
    plant.cut();
    call(&mut plant, 10..20);
    plant.reconnect();
    assert_eq!(heard(&plant), Vec::from_iter(0..10));
    assert_eq!(status(&mut plant).records_out(), 10);
}

#[test]
fn the_operator_can_drop_the_results_in_a_shared_outbox() {
    let mut plant = start(&yaml(DEFAULT));
    call(&mut plant, 0..10);
    plant.cut();
    assert_eq!(status(&mut plant).connectors().map(|it| it.outbox_in_flight).sum::<u64>(), 10);
    assert_eq!(plant.bench.drop_results(&TypeName::from_static("fogfun/outputs")), 10);
    call(&mut plant, 10..20);
    plant.reconnect();
    assert_eq!(heard(&plant), Vec::from_iter(10..20));
    assert!(status(&mut plant).connectors().all(|connector| connector.outbox_entries == 0));
}

#[test]
fn an_egress_uses_the_storage_that_the_others_do_not_need_and_their_sum_is_bounded() {
    let mut plant = start(&yaml(DEFAULT));
    plant.bench.limits.backlog_bytes_max = 100_000;
    plant.cut();
    plant.restart(1);
    send(&mut plant, 0..150, |_| "valve");
    assert!(plant.bench.status(0).intake_closed.is_none());
    send(&mut plant, 150..180, |_| "pump");
    assert!(plant.bench.status(0).intake_closed.is_some());
    let said = problems(&mut plant).concat();
    assert!(said.contains("2 egresses fill 100 % of their storage, and test/valve has the most"), "{said}");
    plant.reconnect();
    assert_eq!(heard(&plant), Vec::from_iter(0..180));
}

#[test]
fn a_field_that_gets_a_qos_keeps_its_waiting_results() {
    for of_broker in [DEFAULT, ONE, SEPARATE] {
        let mut plant = start(&yaml(of_broker));
        send(&mut plant, 0..5, |_| "level");
        plant.cut();
        send(&mut plant, 5..100, |_| "level");

        change(&mut plant, &yaml(of_broker).replace("source: field", "source: field, qos: 1"));
        plant.uncut();
        plant.wait(MINUTE);

        // A broker keeps the order only within one QoS.
        let mut heard = plant.heard_on("level");
        heard.sort_by_key(|number| number.parse::<usize>().unwrap());
        assert_eq!(heard, numbers(0..100), "{of_broker}");
    }
}

#[test]
fn a_shared_outbox_keeps_qos_2_although_its_first_output_has_qos_1() {
    let mut plant = start(&yaml(DEFAULT).replace("out/valve", "out/valve, qos: 1"));
    plant.ignores_qos_2 = true;
    send(&mut plant, 0..3, |_| "pump");
    plant.wait(2 * MINUTE);
    assert_eq!(plant.heard_on("out/pump"), numbers(0..0), "the session has fallen back to QoS 1");

    plant.ignores_qos_2 = false;
    plant.wait(2 * MINUTE);
    assert_eq!(plant.heard_on("out/pump"), numbers(0..3));
}

#[test]
fn an_output_that_can_expire_does_not_pause_the_functions() {
    let mut plant = start(&yaml(DEFAULT).replace("out/valve", "out/valve, giveUpAfter: 1 h"));
    for round in 0..7 {
        send(&mut plant, round * 100..(round + 1) * 100, |_| "valve");
    }

    let status = plant.bench.status(0);
    assert_eq!((status.messages_waiting, status.intake_closed), (0, None));
}

#[test]
fn an_output_that_waits_for_the_clock_does_not_pause_the_functions() {
    let mut plant = waiting_for_the_clock();
    for round in 1..8 {
        send(&mut plant, round * 100..(round + 1) * 100, |_| "pump");
    }

    let status = plant.bench.status(0);
    assert_eq!((status.messages_waiting, status.intake_closed), (0, None));
}

#[test]
fn results_that_outrun_a_connected_broker_through_several_outputs_wait_in_order() {
    let mut plant = start(&yaml(DEFAULT));
    for round in 0..7 {
        call(&mut plant, round * 100..(round + 1) * 100);
    }
    assert_eq!(plant.bench.status(0).messages_waiting, 0);
    plant.reconnect();
    assert_eq!(heard(&plant), Vec::from_iter(0..700));
}
