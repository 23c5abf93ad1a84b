//! Shared sessions at a broker that has a small window, or that disconnects at a forbidden topic.

use fogfun_advice::health::judge;

use super::*;

const STEP_TIME: Duration = Duration::from_millis(250);

/// Starts at a broker with a window of 1, where a result takes three steps.
fn start_narrow(yaml: &str, workers: usize) -> Linked {
    let settings = BrokerSettings { receive_maximum: 1, ..BrokerSettings::default() };
    let limits = WorkerLimits { dead_letters_max: 1_000, backlog_bytes_max: 1 << 40, ..limits() };
    let mut plant = Linked::at(settings, Bench::with_application(workers, limits, plant_of(yaml)));
    plant.live();
    plant
}

fn run_slowly(plant: &mut Linked, seconds: u64) {
    for _ in 0..seconds * 4 {
        plant.step();
        plant.bench.pass_time(STEP_TIME);
    }
}

fn with_valve(of_broker: &str, keys: &str) -> String {
    yaml(of_broker).replace("out/valve", &format!("out/valve, {keys}"))
}

#[test]
fn o13_an_expiring_command_behind_a_flood_becomes_a_dead_letter() {
    for (of_broker, flooded) in [(DEFAULT, (|_| "pump") as fn(_) -> _), (ONE, |_| "level")] {
        for workers in 1..=4 {
            let mut plant = start_narrow(&with_valve(of_broker, "giveUpAfter: 5 s"), workers);
            send(&mut plant, 0..20, flooded);
            send(&mut plant, 20..21, |_| "valve");
            send(&mut plant, 21..22, |_| "lamp");
            run_slowly(&mut plant, 30);

            assert_eq!(plant.dead_letters(), ["expired"], "{of_broker}, {workers} workers");
            assert_eq!(plant.heard_on("out/valve"), numbers(0..0));
            assert_eq!(plant.heard.len(), 21);
        }
    }
}

#[test]
fn o13_two_expiring_outputs_on_different_workers_both_expire_behind_a_flood() {
    let yaml = with_valve(DEFAULT, "giveUpAfter: 5 s").replace("out/lamp", "out/lamp, giveUpAfter: 5 s");

    // The workers of the outbox and of its two outputs differ with the number of workers.
    for workers in 3..=8 {
        let mut plant = start_narrow(&yaml, workers);
        send(&mut plant, 0..20, |_| "pump");
        send(&mut plant, 20..22, |number| ["valve", "lamp"][number % 2]);
        run_slowly(&mut plant, 30);

        assert_eq!(plant.dead_letters(), ["expired"; 2], "{workers} workers");
        assert_eq!(heard(&plant), Vec::from_iter(0..20));
    }
}

#[test]
fn o13_it_keeps_its_place_if_the_flood_ends_in_time() {
    let mut plant = start_narrow(&with_valve(DEFAULT, "giveUpAfter: 5 s"), 1);
    call(&mut plant, 0..60);
    plant.live();
    assert_eq!(heard(&plant), Vec::from_iter(0..60));
}

#[test]
fn o13_a_short_limit_still_lets_four_windows_queue() {
    let mut plant = start_narrow(&with_valve(DEFAULT, "giveUpAfter: 1 s"), 1);
    send(&mut plant, 0..20, |_| "valve");
    assert_eq!(plant.connector("test/valve").outbox_in_flight, 1 + 4);
}

#[test]
fn o13_a_rate_sends_only_the_results_whose_turn_comes_in_time() {
    for of_broker in [DEFAULT, ONE] {
        let mut plant = start_narrow(&with_valve(of_broker, "giveUpAfter: 5 s, rate: 30/min"), 1);
        send(&mut plant, 0..8, |_| "valve");
        plant.wait(MINUTE);

        assert_eq!(heard(&plant), [0, 6, 7]);
        assert_eq!(plant.dead_letters(), ["expired"; 5]);
    }
}

#[test]
fn o13_the_current_pause_of_a_rate_counts_too() {
    let mut plant = start_narrow(&with_valve(DEFAULT, "giveUpAfter: 5 s, rate: 1/min"), 1);
    for (number, seconds) in [10, 47, 90].into_iter().enumerate() {
        send(&mut plant, number..number + 1, |_| "valve");
        plant.wait(Duration::from_secs(seconds));
    }

    assert_eq!(heard(&plant), [0, 2]);
    assert_eq!(plant.dead_letters(), ["expired"]);
}

#[test]
fn a_command_that_the_broker_has_does_not_expire_there() {
    let mut plant = start(&with_valve(DEFAULT, "giveUpAfter: 5 s, retain: true"));
    send(&mut plant, 0..1, |_| "valve");
    plant.wait(MINUTE);

    plant.heard.clear();
    plant.subscribe_to_retained("out/valve");
    assert_eq!(heard(&plant), [0]);
    assert_eq!(plant.dead_letters(), [""; 0]);
}

#[test]
fn o14_a_result_that_ends_connection_and_session_becomes_a_dead_letter() {
    let mut plant = start(&yaml(DEFAULT).replace("out/valve", "refused/valve"));
    plant.closes_at_refusal = true;
    send(&mut plant, 0..7, |_| "pump");
    plant.live();

    send(&mut plant, 7..12, |number| if number == 9 { "valve" } else { "pump" });
    for _ in 0..40 {
        plant.wait(Duration::from_secs(1));
        assert!(!problems(&mut plant).concat().contains("taken-over"));
    }

    assert_eq!(heard(&plant), Vec::from_iter((0..12).filter(|number| *number != 9)));
    assert_eq!(plant.dead_letters().len(), 1);

    let problems = judge(&status(&mut plant), 0).problems;
    let setting = "`mqtt.disconnect_on_unauthorized = false`";
    assert!(problems.iter().any(|problem| problem.text.contains(setting)), "{problems:?}");
}

#[test]
fn status_names_the_window_once_if_it_makes_the_results_of_a_session_late() {
    let mut plant = start_narrow(&yaml(DEFAULT), 1);
    for second in 0..150 {
        call(&mut plant, second * 4..(second + 1) * 4);
        run_slowly(&mut plant, 1);
    }

    let problems = judge(&status(&mut plant), 0).problems;
    let [problem] = problems.as_slice() else { panic!("{problems:?}") };
    assert!(problem.text.contains("fogfun/outputs may have only 1"), "{}", problem.text);
    assert!(problem.advice.contains("max_inflight_messages") && problem.advice.contains("oneSession: false"));
}
