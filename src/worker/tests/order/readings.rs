//! Which results for a broker are readings, and how many of them may wait for a late commit.

use super::*;

const WATTS: &str = "homeAssistant: {component: sensor, unit: W}";
const POWER: &str = "topic: 'house/{caller.id}/power', source: field";

/// A board with late commits, whose egress `power` has these keys and has announced its entities.
fn house(of_broker: &str, keys: &str, workers: usize) -> Linked {
    let function = module(|context, text| {
        let (name, number) = text.split_once(' ').unwrap();
        context.egress(&TypeName::parse(&format!("test/{name}")).unwrap(), number)
    });
    let application = application(&(yaml(of_broker) + &egress("power", keys)), function);
    let mut bench = Bench::with_application(workers, limits(), application);
    bench.commit_late();

    let mut house = Linked::at(BrokerSettings::default(), bench);
    house.wait(MINUTE);
    send(&mut house, 0..1, |_| "power");
    house.wait(MINUTE);
    house
}

fn plain_house(of_broker: &str, workers: usize) -> Linked {
    house(of_broker, &format!("{POWER}, {WATTS}"), workers)
}

fn measure(house: &mut Linked, numbers: Range<usize>) {
    house.bench.handle_unacknowledged("a", numbers.map(|number| format!("power {number}")));
}

fn powers(house: &Linked) -> Vec<usize> {
    house.heard_on("house/a/power").iter().map(|text| text.parse().unwrap()).collect()
}

#[test]
fn only_the_values_of_sensors_with_a_unit_or_a_state_class_are_readings() {
    let with_entities = |entities: &str| format!("{POWER}, homeAssistant: {entities}");
    for (keys, is_reading) in [
        (with_entities("{component: sensor, unit: W}"), true),
        (with_entities("{component: sensor, stateClass: measurement}"), true),
        (with_entities("[{component: sensor, unit: W}, {component: sensor, unit: A, suffix: a}]"), true),
        (with_entities("[{component: sensor, unit: W}, {component: binary_sensor, suffix: on}]"), false),
        (with_entities("{component: sensor}"), false),
        (with_entities("{component: binary_sensor}"), false),
        (with_entities("{component: number, unit: W, discovery: {command_topic: set}}"), false),
        (POWER.to_owned(), false),
        (format!("{POWER}, {WATTS}, qos: 0"), true),
        (format!("{POWER}, {WATTS}, giveUpAfter: 60 s"), true),
        (format!("{POWER}, {WATTS}, giveUpAfter: 59 s"), false),
    ] {
        let mut house = house(DEFAULT, &keys, 1);
        measure(&mut house, 1..2);
        assert_eq!(house.bench.is_deferrable(), is_reading, "{keys}");
    }
}

#[test]
fn a_sensor_to_which_the_application_subscribes_has_no_readings() {
    for (topic, is_reading) in [("in/power", false), ("{caller.id}/power", false), ("in/{caller.id}/w", true)]
    {
        let mut house = house(DEFAULT, &format!("topic: '{topic}', {WATTS}"), 1);
        measure(&mut house, 1..2);
        assert_eq!(house.bench.is_deferrable(), is_reading, "{topic}");
    }
}

#[test]
fn a_session_whose_rate_commands_share_has_no_readings() {
    for (of_broker, is_reading) in [(ONE, false), (DEFAULT, true)] {
        let mut house = house(of_broker, &format!("{POWER}, {WATTS}, rate: 10/s"), 1);
        measure(&mut house, 1..2);
        assert_eq!(house.bench.is_deferrable(), is_reading, "`{of_broker}`");
    }
}

#[test]
fn a_board_without_late_commits_has_no_readings() {
    let mut house = plain_house(DEFAULT, 1);
    house.bench.late = embassy_time::Duration::MIN;
    house.restart(1);
    house.wait(MINUTE);
    measure(&mut house, 1..2);
    assert!(house.bench.workers[0].epochs.has_result());
}

#[test]
fn readings_wait_in_any_session_until_a_command_takes_them_along() {
    for of_broker in [DEFAULT, ONE, SEPARATE] {
        for workers in [1, 4] {
            let mut house = plain_house(of_broker, workers);
            measure(&mut house, 1..4);
            assert!(house.bench.is_deferrable(), "`{of_broker}`, {workers} workers");
            house.live();

            let texts = ["power 4", "lamp 5"].map(str::to_owned);
            house.bench.handle_unacknowledged("a", texts);
            assert!(!house.bench.is_deferrable(), "`{of_broker}`, {workers} workers");
            house.live();
            assert_eq!(powers(&house), [0, 1, 2, 3, 4]);
        }
    }
}

#[test]
fn status_counts_each_commit_that_an_output_needs_at_once() {
    let mut house = plain_house(DEFAULT, 1);
    for _ in 0..3 {
        house.bench.handle_unacknowledged("a", ["power 1", "lamp 2", "lamp 3"].map(str::to_owned));
        house.live();
    }

    let flows = house.bench.status(0).flows;
    let counts: Vec<_> =
        flows.iter().map(|flow| (flow.to.as_str(), flow.count, flow.prompt_commits)).collect();
    assert_eq!(counts, [("out:test/lamp", 6, 3), ("out:test/power", 4, 0)]);
}

#[test]
fn status_counts_no_commit_that_is_needed_without_the_output() {
    let mut house = plain_house(DEFAULT, 1);
    // The message itself makes its epoch awaited, as a record with QoS 1 does.
    house.bench.send(&address("test/a", "a"), "lamp 1");
    house.bench.settle();

    let flows = house.bench.status(0).flows;
    assert_eq!((flows[0].to.as_str(), flows[0].count, flows[0].prompt_commits), ("out:test/lamp", 1, 0));
}

#[test]
fn the_announcement_of_a_new_sensor_is_not_late() {
    let mut house = plain_house(DEFAULT, 1);
    house.bench.handle_unacknowledged("new", ["power 1".to_owned()]);
    assert!(!house.bench.is_deferrable());
}

#[test]
fn three_windows_of_readings_end_the_wait() {
    for of_broker in [DEFAULT, ONE, SEPARATE] {
        for (count, may_wait) in [(59, true), (60, false)] {
            let mut house = plain_house(of_broker, 1);
            measure(&mut house, 0..count);
            assert_eq!(house.bench.is_deferrable(), may_wait, "`{of_broker}`, {count} readings");

            house.live();
            measure(&mut house, 0..1);
            assert!(house.bench.is_deferrable(), "the count begins anew in each epoch");
        }
    }
}

#[test]
fn readings_for_an_absent_broker_wait_too_and_arrive_once() {
    let mut house = plain_house(DEFAULT, 1);
    house.cut();
    house.live();
    measure(&mut house, 1..100);
    assert!(house.bench.is_deferrable());
    house.reconnect();
    assert_eq!(powers(&house), Vec::from_iter(0..100));
}

#[test]
fn a_value_that_misses_the_cut_of_another_worker_is_not_late() {
    for of_broker in [DEFAULT, ONE, SEPARATE] {
        for worker in 0..4 {
            let mut house = plain_house(of_broker, 4);
            let lamp = address("test/a", &id_of(worker, 4));
            house.bench.send(&lamp, "lamp 1");
            house.bench.run(worker, 1);
            for worker in 0..4 {
                house.bench.cut_at(worker);
            }
            let is_late = keys_of_kind(&house.bench.gather(), "outbox").0.is_empty();
            house.bench.tell_committed();

            assert_eq!(house.bench.is_deferrable(), !is_late, "`{of_broker}`, worker {worker}");
        }
    }
}
