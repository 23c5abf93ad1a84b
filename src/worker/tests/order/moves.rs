//! An egress changes its session while the former one still has its results.

use fogfun_advice::health::judge;
use fogfun_store::BaseWriter;

use super::*;

/// The field `state` and the output `alarm` have crossing topics.
fn crossing() -> String {
    let field = egress("state", "topic: 'home/{caller.id}/state', source: field");
    yaml(DEFAULT) + &field + &egress("alarm", "topic: 'home/alarm/{caller.id}', source: output")
}

/// Leaves results in the outbox of `fogfun/outputs`, and then gives each output its own session.
fn separated_while_barred() -> Linked {
    let mut plant = start(&yaml(DEFAULT));
    send(&mut plant, 0..5, |_| "valve");
    plant.barred_id = Some("-outputs-");
    change(&mut plant, &yaml(SEPARATE));

    send(&mut plant, 5..8, |_| "valve");
    send(&mut plant, 0..3, |_| "pump");
    plant.wait(2 * MINUTE);
    plant
}

#[test]
fn o10_each_topic_keeps_its_order_through_a_change_of_session_and_a_crash() {
    let paced = yaml(DEFAULT).replace("out/valve", "out/valve, rate: 100/s");
    let changes = [
        (DEFAULT, yaml(SEPARATE)),
        (DEFAULT, yaml(ONE)),
        (DEFAULT, paced),
        (ONE, yaml(SEPARATE)),
        (ONE, yaml(DEFAULT)),
    ];

    for (before, after) in changes {
        for (workers, steps) in [(1, 0), (1, 4), (1, 7), (1, 10), (3, 0), (3, 7)] {
            let mut plant = start(&yaml(before));
            plant.restart(workers);
            plant.live();
            call(&mut plant, 0..50);

            plant.bench.application = plant_of(&after);
            plant.restart(workers);
            call(&mut plant, 50..60);
            step(&mut plant, steps);
            plant.restart(workers);
            plant.reconnect();

            assert_each_output_is_exact(&plant, 0..60);
            assert_eq!(problems(&mut plant), [""; 0]);
        }
    }
}

#[test]
fn o10_a_crash_repeats_no_result_of_the_former_session_after_a_later_one() {
    let with_qos_1 = |of_broker| yaml(of_broker).replace("out/valve", "out/valve, qos: 1");
    let mut plant = start(&with_qos_1(ONE));
    send(&mut plant, 0..3, |_| "valve");
    change(&mut plant, &with_qos_1(SEPARATE));
    send(&mut plant, 3..4, |_| "valve");
    plant.live();

    plant.restart(1);
    plant.reconnect();
    assert!(heard(&plant).is_sorted() && heard(&plant).ends_with(&[3]), "{:?}", heard(&plant));
}

#[test]
fn o11_a_former_session_that_cannot_connect_holds_up_only_its_own_egresses() {
    let mut plant = separated_while_barred();
    assert_eq!(plant.heard_on("out/valve"), numbers(0..0));
    assert_eq!(plant.heard_on("out/pump"), numbers(0..3));

    plant.barred_id = None;
    plant.reconnect();
    assert_eq!(plant.heard_on("out/valve"), numbers(0..8));
    assert_eq!(problems(&mut plant), [""; 0]);
}

#[test]
fn o11_status_names_that_session_and_the_command_that_ends_the_wait() {
    let mut plant = separated_while_barred();
    let report = judge(&status(&mut plant), 0);
    let problem = report.problems.iter().find(|problem| problem.kind == "former-session").unwrap();
    assert!(problem.text.starts_with("test/valve sends nothing"), "{}", problem.text);
    assert_eq!(problem.command.as_deref(), Some("fogfun messages drop fogfun/outputs"));
    assert!(!report.is_stalled());

    plant.bench.drop_results(&TypeName::from_static("fogfun/outputs"));
    plant.live();
    assert_eq!(plant.heard_on("out/valve"), numbers(5..8));
    assert_eq!(problems(&mut plant), [""; 0]);
}

#[test]
fn o11_no_egress_waits_for_a_damaged_outbox() {
    let mut plant = separated_while_barred();
    plant.bench.fold();
    plant.bench.damage(|key| matches!(key, Key::Outbox { id: "fogfun/outputs", .. }));
    plant.restart(3);
    plant.reconnect();
    assert_eq!(plant.heard_on("out/valve"), numbers(5..8));
}

#[test]
fn o7_an_alarm_does_not_wait_for_a_field_whose_topic_merely_crosses_its_own() {
    let mut plant = start(&crossing());
    send(&mut plant, 0..200, |_| "state");
    send(&mut plant, 0..1, |_| "alarm");
    plant.live();

    let position = plant.heard.iter().position(|it| it.topic == "home/alarm/a").unwrap();
    assert!(position <= 20, "{position}");
    assert_eq!(plant.connections(), 3);
}

/// Leaves three results in the outbox, with the topic under which 0.1.5 has stored those for a URL.
fn with_results_for_a_url(yaml: &str) -> Linked {
    const STAND_IN: &str = "http:-/hook/hush";
    let mut plant = start(&yaml.replace("out/valve", &format!("'{STAND_IN}'")));
    plant.ignores_qos_2 = true;
    send(&mut plant, 0..3, |_| "valve");
    plant.live();
    plant.cut();
    plant.ignores_qos_2 = false;
    plant.bench.fold();

    let mut values = plant.bench.base.values();
    for value in values.values_mut() {
        if let Some(at) = value.windows(STAND_IN.len()).position(|bytes| bytes == STAND_IN.as_bytes()) {
            value[at + "http:".len()] = b'/';
        }
    }
    let mut changes = values.iter().map(|(key, value)| (key.as_slice(), Some(value.as_slice())));
    plant.bench.base.apply(&mut changes, None).unwrap();
    plant
}

#[test]
fn results_that_wait_for_a_url_as_their_topic_become_dead_letters_that_do_not_quote_it() {
    let without_valve = |of_broker| yaml(of_broker).replace("test/valve", "test/other");
    let without_outputs = yaml(DEFAULT).split("---\nkind: fogfun.mqtt.v1/egress").next().unwrap().to_owned();
    for (before, after) in [
        (DEFAULT, yaml(DEFAULT)),
        (DEFAULT, without_valve(DEFAULT)),
        (DEFAULT, without_outputs),
        (SEPARATE, yaml(SEPARATE)),
        (SEPARATE, without_valve(SEPARATE)),
        (ONE, without_valve(ONE)),
    ] {
        let mut plant = with_results_for_a_url(&yaml(before));
        for _ in 0..2 {
            change(&mut plant, &after);
            plant.reconnect();
            assert_eq!(plant.dead_letters(), ["refused"; 3], "{after}");
        }

        plant.bench.fold();
        let stored = plant.bench.base.values().into_values().flatten().collect::<Vec<_>>();
        let said = format!("{:?} {:?} {}", plant.heard, plant.bench.events, stored.escape_ascii());
        assert!(!said.contains("hush") && !said.contains("egress-removed"), "{after}\n{said}");
    }
}
