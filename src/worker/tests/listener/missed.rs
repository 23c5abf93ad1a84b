//! What a client gets of the results that were published between a start or an interruption and its return.

use fogfun_mqtt::listener::AccessList;

use super::*;

/// Returns a node that has crashed while this client was subscribed.
fn crashed_with(hello: Hello<'_>, qos: u8) -> Rig {
    let mut rig = Rig::new();
    rig.subscriber(hello, "out/#", qos);
    rig.wait(10_000);
    rig.crash();
    rig
}

fn stop(rig: &mut Rig) {
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(embassy_time::Instant::MAX)));
    rig.live();
}

fn interrupt(rig: &mut Rig, client: usize) {
    rig.input(ListenerInput::Interrupted { connection: ConnectionNumber(client as u64) });
}

/// Connects and subscribes to all results. Returns the payloads that come.
fn on_return(rig: &mut Rig, hello: Hello<'_>) -> Vec<String> {
    let client = rig.subscriber(hello, "out/#", 1);
    rig.drain(client)
}

#[test]
fn a_client_that_returns_gets_the_results_since_the_start_before_live_ones() {
    let mut rig = crashed_with(clean("lamp"), 1);
    rig.publish("in/a", "1", 0);
    rig.publish("in/b", "2", 0);
    rig.wait(59_000);
    assert_eq!((rig.status().expected, rig.status().kept_results), (1, 2));
    let lamp = rig.subscriber(clean("lamp"), "out/#", 1);
    rig.publish("in/a", "3", 0);
    assert_eq!(rig.hears(lamp), ["out/a 1 q1 #1", "out/b 2 q1 #2", "out/a 3 q1 #3"]);
    rig.wait(1_000);
    assert_eq!((rig.status().kept_results, rig.status().unheard), (0, 0));
}

#[test]
fn no_further_filter_connection_or_start_brings_a_missed_result_again() {
    let mut rig = crashed_with(clean("lamp"), 0);
    rig.publish("in/a", "1", 0);
    rig.publish("in/b", "2", 0);
    let lamp = rig.connect(clean("lamp"));
    rig.send(lamp, subscribe(&[("out/a", 0), ("+/a", 0)]));
    assert_eq!(rig.hears(lamp), ["SUBACK [0, 0]", "out/a 1"]);
    rig.send(lamp, subscribe(&[("out/a", 0), ("out/#", 0)]));
    assert_eq!(rig.hears(lamp), ["SUBACK [0, 0]", "out/b 2"]);
    assert_eq!(on_return(&mut rig, clean("lamp")), NOTHING);
    rig.crash();
    assert_eq!(on_return(&mut rig, clean("lamp")), NOTHING);
}

#[test]
fn a_filter_that_is_removed_and_added_brings_no_missed_result_again() {
    let mut rig = crashed_with(clean("lamp"), 0);
    rig.publish("in/a", "off", 0);
    let lamp = rig.subscriber(clean("lamp"), "config", 0);
    let unsubscribe = |filter| packet(0xA2, &[&[0, 1], &text(filter)]);
    for (removed, results) in [("config", 1), ("out/a", 0)] {
        rig.send(lamp, [unsubscribe(removed), subscribe(&[("out/a", 0)])].concat());
        assert_eq!(rig.hears(lamp).iter().filter(|packet| *packet == "out/a off").count(), results);
    }
}

#[test]
fn a_missed_result_waits_for_its_commit() {
    let mut rig = crashed_with(clean("lamp"), 0);
    let lamp = rig.connect(clean("lamp"));
    rig.send(lamp, publish(0, 0, "in/a", "off"));
    rig.bench.settle();
    rig.send(lamp, subscribe(&[("out/a", 0)]));
    assert_eq!(rig.heard(lamp), ["SUBACK [0]"]);
    assert_eq!(rig.hears(lamp), ["out/a off"]);
}

#[test]
fn only_the_same_id_and_user_get_missed_results_and_only_within_their_rights() {
    let mut rig = Rig::with(|config| config.users_file = Some("users".into()));
    let login = |id, user| Hello { login: Some((user, "right")), ..clean(id) };
    rig.subscriber(login("lamp", "ada"), "out/#", 1);
    let gone = rig.subscriber(login("gone", "ada"), "out/#", 1);
    rig.wait(10_000);
    rig.hang_up(gone);
    rig.wait(10_000);
    rig.crash();
    let rights = AccessList::read(b"pattern write in/#\npattern read out/a\n").unwrap();
    rig.input(ListenerInput::Access(Arc::new(rights)));
    let switch = rig.connect(login("switch", "ada"));
    rig.send(switch, [publish(0, 0, "in/a", "off"), publish(0, 0, "in/b", "secret")].concat());
    for other in [login("lamp", "bob"), login("new", "ada"), login("gone", "ada")] {
        assert_eq!(on_return(&mut rig, other), NOTHING);
    }
    assert_eq!(on_return(&mut rig, login("lamp", "ada")), ["off"]);
}

#[test]
fn a_client_that_stays_away_for_a_minute_is_forgotten_and_its_results_are_counted() {
    let mut rig = crashed_with(clean("lamp"), 1);
    rig.publish("in/a", "off", 0);
    rig.wait(70_000);
    let status = rig.status();
    assert_eq!((status.expected, status.unheard, status.memory_bytes), (0, 1, 0));
    rig.crash();
    rig.publish("in/a", "off", 0);
    assert_eq!(on_return(&mut rig, clean("lamp")), NOTHING);
}

#[test]
fn a_client_is_still_expected_after_a_failed_connection_and_a_second_crash() {
    let mut rig = crashed_with(clean("lamp"), 1);
    let failed = rig.connect(clean("lamp"));
    rig.hang_up(failed);
    rig.wait(30_000);
    rig.crash();
    rig.publish("in/a", "off", 0);
    assert_eq!(on_return(&mut rig, clean("lamp")), ["off"]);
}

#[test]
fn a_retained_result_comes_only_as_the_retained_value() {
    let mut rig = crashed_with(clean("lamp"), 0);
    rig.change_module(&MODULE.replace("qos: 1", "qos: 1, retain: true"));
    rig.publish("in/a", "1", 0);
    rig.publish("in/a", "2", 0);
    assert_eq!(on_return(&mut rig, clean("lamp")), ["2"]);
}

#[test]
fn a_missed_result_follows_an_older_retained_value_but_no_newer_one() {
    let mut rig = crashed_with(clean("lamp"), 0);
    rig.publish("in/a", "1", 0);
    rig.publish("out/a", "2", RETAIN);
    rig.publish("in/a", "3", 0);
    rig.publish("out/b", "of-a-client", 0);
    assert_eq!(on_return(&mut rig, clean("lamp")), ["2", "3"]);
}

#[test]
fn a_persistent_session_gets_a_missed_result_once_with_any_qos() {
    for (qos, away_ms, results) in [(0, 5_000, 1), (1, 5_000, 1), (0, 60_000, 0), (1, 60_000, 1)] {
        let mut rig = crashed_with(persistent("lamp"), qos);
        rig.publish("in/a", "off", 0);
        rig.wait(away_ms);
        let lamp = rig.connect(persistent("lamp"));
        rig.send(lamp, subscribe(&[("out/#", qos), ("out/a", qos)]));
        assert_eq!(rig.hears(lamp).iter().filter(|packet| packet.starts_with("out/a off")).count(), results);
    }
}

#[test]
fn a_subscriber_is_stored_with_the_next_result() {
    let mut rig = Rig::new();
    rig.subscriber(clean("lamp"), "out/#", 0);
    assert_eq!(rig.bench.log_bytes(), 0);
    rig.publish("in/a", "on", 0);
    rig.crash();
    rig.publish("in/a", "off", 0);
    assert_eq!(on_return(&mut rig, clean("lamp")), ["off"]);
}

#[test]
fn a_stop_stores_the_subscribers_also_those_that_a_standby_has_just_cut_off() {
    let mut rig = Rig::new();
    for id in ["early", "late"] {
        let client = rig.subscriber(clean(id), "out/#", 0);
        interrupt(&mut rig, client);
        rig.wait(30_000);
    }
    rig.subscriber(clean("lamp"), "out/#", 0);
    stop(&mut rig);
    rig.crash();
    rig.publish("in/a", "off", 0);
    assert_eq!(on_return(&mut rig, clean("lamp")), ["off"]);
    assert_eq!(on_return(&mut rig, clean("late")), ["off"]);
    assert_eq!(on_return(&mut rig, clean("early")), NOTHING);
}

#[test]
fn a_result_that_comes_after_a_stop_has_closed_the_connections_waits_for_the_next_start() {
    let mut rig = Rig::new();
    let lamp = rig.subscriber(clean("lamp"), "out/#", 0);
    rig.send(lamp, publish(0, 0, "in/a", "off"));
    stop(&mut rig);
    assert_eq!((rig.heard(lamp), rig.ear.take().len()), (vec!["closed".to_owned()], 1));
    rig.crash();
    assert_eq!(on_return(&mut rig, clean("lamp")), ["off"]);
}

#[test]
fn a_stored_will_shows_a_client_that_an_older_version_has_not_listed() {
    let mut rig = Rig::new();
    rig.connect(Hello { will: Some(("lwt", &[])), will_flags: RETAIN, ..clean("lamp") });
    stop(&mut rig);
    rig.crash();
    rig.publish("in/a", "off", 0);
    assert_eq!(on_return(&mut rig, clean("lamp")), ["off"]);
}

#[test]
fn missed_results_have_a_bound_that_spares_the_last_of_each_topic() {
    let mut rig = Rig::with(|config| config.memory_bytes = 64 * 1024);
    rig.subscriber(clean("lamp"), "out/#", 0);
    stop(&mut rig);
    rig.crash();
    rig.publish("in/lamp", "off", 0);
    for number in 0..40 {
        rig.publish("in/busy", &number.to_string(), 0);
    }
    assert!(rig.trouble("results-not-kept").contains("may miss"));
    let results = on_return(&mut rig, clean("lamp"));
    assert_eq!([&results[0], &results[results.len() - 1]], ["off", "39"]);
    assert_eq!(rig.status().unheard + results.len() as u64, 41);
    for number in 0..40 {
        rig.publish(&format!("in/{number}"), "x", 0);
    }
    assert!(rig.status().kept_results < 20);
}

#[test]
fn without_an_egress_no_subscriber_is_stored() {
    let mut rig = Rig::with_settings(1, limits(), MODULE.split_once("---").unwrap().0, |_| ());
    rig.subscriber(clean("lamp"), "#", 1);
    rig.wait(60_000);
    assert_eq!(rig.bench.log_bytes(), 0);
}

#[test]
fn a_client_that_a_standby_has_cut_off_gets_the_results_since_then_once() {
    for (has_will, away_ms) in [(false, 8_000), (true, 8_000), (true, 40_000)] {
        for (is_persistent, qos) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
            let hello = || {
                let plain = if is_persistent { persistent("lamp") } else { clean("lamp") };
                if has_will { Hello { will: Some(("lwt", &[])), ..plain } } else { plain }
            };
            let mut rig = crashed_with(clean("other"), 0);
            let lamp = rig.subscriber(hello(), "out/#", qos);
            rig.publish("in/a", "on", 0);
            assert_eq!(rig.drain(lamp), ["on"]);
            interrupt(&mut rig, lamp);
            rig.publish("in/a", "off", 0);
            rig.wait(away_ms);
            let lamp = rig.connect(hello());
            rig.send(lamp, subscribe(&[("out/#", qos)]));
            let heard = rig.hears(lamp);
            let count = |start: &str| heard.iter().filter(|packet| packet.starts_with(start)).count();
            let counts = (count("out/a on"), count("out/a off"));
            assert_eq!(counts, (0, 1), "will {has_will}, persistent {is_persistent}, QoS {qos}");
        }
    }
}

#[test]
fn each_client_that_a_standby_has_cut_off_has_its_own_minute() {
    let mut rig = Rig::new();
    for id in ["early", "late"] {
        let client = rig.subscriber(clean(id), "out/#", 0);
        interrupt(&mut rig, client);
        rig.publish("in/a", id, 0);
        rig.wait(40_000);
    }
    assert_eq!((rig.status().expected, rig.status().kept_results), (1, 1));
    assert_eq!(on_return(&mut rig, clean("early")), NOTHING);
    assert_eq!(on_return(&mut rig, clean("late")), ["late"]);
    rig.wait(20_000);
    rig.publish("in/a", "live", 0);
    assert_eq!(rig.status().kept_results, 0);
}
