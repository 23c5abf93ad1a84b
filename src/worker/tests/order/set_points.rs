//! Which results leave an egress that has both a `rate` and `giveUpAfter`.

use super::*;

mod outcomes;

const BLIND: &str = "rate: 1/s, giveUpAfter: 3 s";

/// The egress `valve` has these keys, and a topic for each id.
fn start_paced(of_broker: &str, keys: &str, workers: usize) -> Linked {
    let yaml = yaml(of_broker).replace("out/valve", &format!("'out/{{caller.id}}', {keys}"));
    let limits = WorkerLimits { dead_letters_max: 1_000, backlog_bytes_max: 1 << 40, ..limits() };
    let mut plant =
        Linked::at(BrokerSettings::default(), Bench::with_application(workers, limits, plant_of(&yaml)));
    plant.live();
    plant
}

/// Sends the numbers from 0 on. Each letter is the id that sends the next one.
fn send_from(plant: &mut Linked, ids: &str) {
    for (number, id) in ids.chars().enumerate() {
        plant.bench.send(&address("test/a", &id.to_string()), format!("valve {number}"));
        plant.bench.live();
    }
}

fn run_for(plant: &mut Linked, milliseconds: u64) {
    plant.live();
    for _ in 0..milliseconds / 50 {
        plant.bench.pass_time(Duration::from_millis(50));
        plant.live();
    }
}

#[test]
fn o15_the_last_set_point_leaves_in_time_with_any_qos() {
    for (of_broker, workers) in [(DEFAULT, 1), (ONE, 1), (ONE, 3)] {
        for qos in 0..=2 {
            let mut plant = start_paced(of_broker, &format!("{BLIND}, qos: {qos}"), workers);
            send(&mut plant, 0..10, |_| "valve");
            run_for(&mut plant, 3_000);

            assert_eq!(heard(&plant), [0, 8, 9], "{of_broker}, {workers} workers, QoS {qos}");
            assert_eq!(plant.dead_letters(), ["expired"; 7]);
        }
    }
}

#[test]
fn o15_only_a_result_with_a_newer_one_on_its_topic_yields() {
    for (ids, expected) in [
        ("aaaa", vec![0, 1, 2, 3]),
        ("abcdef", vec![0, 1, 2, 3]),
        ("abaaaaaa", vec![0, 1, 6, 7]),
        ("abbaaaaa", vec![0, 2, 6, 7]),
        ("aaaabbbb", vec![0, 3, 6, 7]),
        ("aaaabb", vec![0, 3, 4, 5]),
        ("abcabcabc", vec![0, 6, 7, 8]),
    ] {
        let mut plant = start_paced(DEFAULT, "rate: 1/s, giveUpAfter: 3500 ms", 1);
        send_from(&mut plant, ids);
        run_for(&mut plant, 6_000);

        assert_eq!(heard(&plant), expected, "{ids}");
        assert_eq!(plant.dead_letters().len(), ids.len() - expected.len(), "{ids}");
    }
}

#[test]
fn o15_a_burst_loses_only_its_excess_and_spares_the_next_burst() {
    let mut plant = start_paced(DEFAULT, "rate: 1/s, giveUpAfter: 10 s", 1);
    send(&mut plant, 0..20, |_| "valve");
    run_for(&mut plant, 10_000);
    assert_eq!(heard(&plant), [0, 11, 12, 13, 14, 15, 16, 17, 18, 19]);

    send(&mut plant, 20..30, |_| "valve");
    run_for(&mut plant, 10_000);
    assert_eq!(heard(&plant)[10..], Vec::from_iter(20..30));
}

#[test]
fn o15_an_outage_just_above_the_limit_costs_only_the_oldest_results() {
    let mut plant = start_paced(DEFAULT, "rate: 20/s, giveUpAfter: 1 min", 1);
    plant.cut();
    for number in 0..65 {
        send(&mut plant, number..number + 1, |_| "valve");
        plant.wait(Duration::from_secs(1));
    }
    plant.uncut();
    plant.restart(1);
    run_for(&mut plant, 4_000);

    assert_eq!(heard(&plant), Vec::from_iter(6..65));
}

#[test]
fn o15_a_result_yields_to_a_newer_one_beyond_its_page() {
    let mut plant = start_paced(DEFAULT, "rate: 1/s, giveUpAfter: 3500 ms", 1);
    send_from(&mut plant, &format!("a{}", format!("b{}", "a".repeat(79)).repeat(4)));
    run_for(&mut plant, 4_000);

    assert_eq!(heard(&plant), [0, 241, 319, 320]);
}

#[test]
fn o15_a_steady_overload_serves_every_topic_and_ends_at_the_newest_results() {
    for (ids, period, gap_max) in [("xyz", 1, 8), ("stuvwxyz", 4, 28)] {
        let mut plant = start_paced(DEFAULT, "rate: 1/s, giveUpAfter: 10 s", 1);
        for second in (0..=60).step_by(period) {
            for id in ids.chars() {
                plant.bench.send(&address("test/a", &id.to_string()), format!("valve {second}"));
                plant.bench.live();
            }
            run_for(&mut plant, period as u64 * 1_000);
        }
        run_for(&mut plant, 10_000);

        for id in ids.chars() {
            let heard = plant.heard_on(&format!("out/{id}"));
            let mut last = 0;
            for second in heard.iter().map(|it| it.trim().parse::<usize>().unwrap()) {
                assert!(second - last <= gap_max, "{id} of {ids}: {heard:?}");
                last = second;
            }
            assert_eq!(last, 60, "{id} of {ids}: {heard:?}");
        }
    }
}

#[test]
fn o15_the_last_set_point_of_several_pages_leaves() {
    for keys in [BLIND, "rate: 20/s, giveUpAfter: 1 s"] {
        let mut plant = start_paced(DEFAULT, keys, 1);
        send(&mut plant, 0..300, |_| "valve");
        run_for(&mut plant, 3_000);

        let heard = heard(&plant);
        assert!(heard.is_sorted() && heard.ends_with(&[299]), "{keys}: {heard:?}");
    }
}

#[test]
fn o15_a_backlog_from_before_a_restart_yields_to_each_topics_newest_result() {
    let mut plant = start_paced(DEFAULT, "rate: 1/s, giveUpAfter: 10 s", 1);
    send_from(&mut plant, &["a", "b", "c"].map(|id| id.repeat(100)).concat());
    plant.restart(1);
    run_for(&mut plant, 11_000);

    let heard = heard(&plant);
    assert!([99, 199, 299].iter().all(|newest| heard.contains(newest)), "{heard:?}");
}

#[test]
fn o15_a_slider_that_keeps_moving_uses_every_turn() {
    let mut plant = start_paced(DEFAULT, BLIND, 1);
    for number in 0..30 {
        send(&mut plant, number..number + 1, |_| "valve");
        run_for(&mut plant, 200);
    }
    assert_eq!(heard(&plant).len(), 7);

    run_for(&mut plant, 2_800);
    assert_eq!(heard(&plant).last(), Some(&29));
}

#[test]
fn o15_a_restart_neither_loses_nor_repeats_a_result() {
    for milliseconds in [0, 800, 1_500] {
        let mut plant = start_paced(DEFAULT, BLIND, 1);
        send(&mut plant, 0..10, |_| "valve");
        run_for(&mut plant, milliseconds);
        plant.restart(1);
        run_for(&mut plant, 4_000);

        assert_eq!(heard(&plant).last(), Some(&9), "{milliseconds}");
        assert_eq!(heard(&plant).len() + plant.dead_letters().len(), 10, "{milliseconds}");
    }
}

#[test]
fn o15_the_backlog_of_another_egress_does_not_take_all_turns() {
    for (age, expected) in [("1 h", 0..10), ("15 s", 9..10)] {
        let mut plant = start_paced(ONE, &format!("rate: 1/s, giveUpAfter: {age}"), 1);
        send(&mut plant, 100..160, |_| "pump");
        plant.live();
        send(&mut plant, 0..10, |_| "valve");
        run_for(&mut plant, 30_000);

        assert_eq!(plant.heard_on("out/a"), numbers(expected), "{age}");
    }
}

#[test]
fn o15_the_wait_for_a_turn_is_not_a_problem() {
    for of_broker in [DEFAULT, ONE] {
        let mut plant = start_paced(of_broker, "rate: 1/min, giveUpAfter: 1 h", 1);
        send(&mut plant, 0..2, |_| "valve");
        plant.wait(Duration::from_secs(58));
        assert_eq!(problems(&mut plant), [""; 0]);
    }
}
