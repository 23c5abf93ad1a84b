//! QoS 0 between clients leaves at once, and goes on whatever storage and functions do.
//!
//! Storage is stuck in these tests for as long as the rig does not live.

use fogfun_core::state::key::{Key, KeyKind};

use super::*;

/// A lamp that hears everything with QoS 1, and a switch.
fn house(lamp: Hello<'_>) -> (Rig, usize, usize) {
    let mut rig = Rig::new();
    let lamp = rig.subscriber(lamp, "#", 1);
    let switch = rig.connect(clean("switch"));
    (rig, lamp, switch)
}

#[test]
fn qos_0_passes_the_uncommitted_records_of_other_topics() {
    for lamp in [clean("lamp"), persistent("lamp")] {
        let (mut rig, lamp, switch) = house(lamp);
        rig.send(switch, [publish(QOS_1 | RETAIN, 1, "meter", "1"), publish(0, 0, "lamp", "on")].concat());
        assert_eq!(rig.heard(lamp), ["lamp on"]);
        assert_eq!(rig.hears(lamp), ["meter 1 q1 #1"]);
    }
}

#[test]
fn online_never_overtakes_the_will_of_its_topic() {
    for (hello, qos) in [(clean("ha"), 0), (clean("ha"), 1), (persistent("ha"), 1)] {
        let mut rig = Rig::new();
        let subscriber = rig.subscriber(hello, "lwt", qos);
        let device = Hello { will: Some(("lwt", &[])), will_flags: QOS_1 | RETAIN, ..clean("device") };
        rig.connect(device);
        let back = rig.begin(device);
        rig.send(back, publish(RETAIN, 0, "lwt", "online"));
        assert_eq!(rig.heard(subscriber), NOTHING);
        assert_eq!(rig.drain(subscriber), ["gone", "online"]);
        let late = rig.subscriber(clean("late"), "lwt", 0);
        assert_eq!(rig.drain(late), ["online"]);
    }
}

#[test]
fn qos_0_waits_behind_a_record_of_its_topic_that_the_intake_holds() {
    let (mut rig, lamp, switch) = house(clean("lamp"));
    rig.close_intake(true);
    rig.send(
        switch,
        [publish(QOS_1, 1, "a", "1"), publish(0, 0, "a", "2"), publish(0, 0, "b", "3")].concat(),
    );
    assert_eq!(rig.hears(lamp), ["b 3"]);
    rig.close_intake(false);
    assert_eq!(rig.drain(lamp), ["1", "2"]);
}

#[test]
fn qos_0_keeps_its_place_among_the_held_records_of_other_clients() {
    let (mut rig, lamp, switch) = house(clean("lamp"));
    let [home, phone] = ["home", "phone"].map(|id| rig.connect(clean(id)));
    rig.close_intake(true);
    // The switch and the phone wait first, so they have the first turns later.
    rig.send(phone, publish(QOS_1, 1, "other", "a"));
    rig.send(switch, publish(QOS_1, 1, "other", "b"));
    rig.send(home, publish(QOS_1 | RETAIN, 1, "lamp", "1"));
    rig.send(switch, [publish(RETAIN, 0, "lamp", "2"), publish(0, 0, "fan", "on")].concat());
    rig.send(phone, publish(QOS_1 | RETAIN, 2, "lamp", "3"));
    assert_eq!(rig.hears(lamp), ["fan on"]);
    rig.close_intake(false);
    rig.wait(10);
    assert_eq!(rig.drain(lamp), ["a", "b", "1", "2", "3"]);
}

#[test]
fn qos_0_goes_on_once_the_held_record_before_it_is_gone() {
    let (mut rig, lamp, switch) = house(clean("lamp"));
    let [home, phone] = ["home", "phone"].map(|id| rig.connect(clean(id)));
    rig.close_intake(true);
    rig.send(home, publish(QOS_1, 1, "in/lamp", "1"));
    rig.send(switch, publish(0, 0, "in/lamp", "2"));
    rig.send(phone, publish(0, 0, "in/lamp", "3"));
    assert_eq!(rig.hears(lamp), NOTHING);
    rig.begin(clean("home"));
    rig.wait(10);
    assert_eq!(rig.hears(lamp), ["in/lamp 2", "in/lamp 3"]);
    rig.close_intake(false);
    rig.wait(10);
    assert_eq!(rig.ear.take().len(), 2);
}

#[test]
fn a_record_that_is_repeated_while_it_waits_counts_once() {
    let (mut rig, _, switch) = house(clean("lamp"));
    rig.close_intake(true);
    rig.send(
        switch,
        [publish(QOS_1, 7, "in/a", "x"), publish(QOS_1 | DUP, 7, "in/a", "x").repeat(30)].concat(),
    );
    rig.close_intake(false);
    rig.wait(10);
    assert_eq!((rig.ear.take().len(), rig.status().repeats), (1, 30));
}

#[test]
fn qos_0_waits_behind_a_record_of_its_topic_whose_copies_take_several_epochs() {
    let mut rig = Rig::with_settings(1, WorkerLimits { epoch_bytes: 100_000, ..limits() }, MODULE, |_| ());
    let subscribers: Vec<_> = (0..8).map(|it| rig.subscriber(persistent(&it.to_string()), "+", 1)).collect();
    let [camera, switch] = ["camera", "switch"].map(|id| rig.connect(clean(id)));
    rig.send(camera, publish(QOS_1, 1, "t", &"x".repeat(60_000)));
    rig.send(switch, [publish(0, 0, "t", "later"), publish(0, 0, "other", "now")].concat());
    assert_eq!(rig.heard(subscribers[7]), ["other now"]);
    assert_eq!(rig.drain(subscribers[7]).iter().map(String::len).collect::<Vec<_>>(), [60_000, 5]);
}

#[test]
fn qos_0_does_not_wait_for_a_full_window() {
    let yaml = MODULE.replace("qos: 1}", "qos: 0}");
    let mut rig = Rig::with_settings(1, limits(), &yaml, |_| ());
    let lamp = rig.connect(Hello { properties: &[33, 0, 1], ..clean("lamp").v5() });
    rig.send(lamp, subscribe_5(&[], &[("t", 1), ("lamp", 0), ("out/#", 0)]));
    ["1", "2"].iter().for_each(|payload| rig.publish("t", payload, 0));
    let switch = rig.connect(clean("switch"));
    rig.send(switch, [publish(0, 0, "lamp", "on"), publish(0, 0, "in/a", "result")].concat());
    let heard = rig.hears(lamp);
    assert_eq!(heard[1..3], ["t 1 q1 #1", "lamp on"]);
    assert!(heard[3].starts_with("out/a result") && heard.len() == 4, "{heard:?}");
}

#[test]
fn a_closed_intake_stops_no_lamp_and_costs_only_what_exceeds_the_connection() {
    let (mut rig, lamp, switch) = house(clean("lamp"));
    rig.close_intake(true);
    let mut heard = Vec::new();
    for number in 0..1_000 {
        rig.send(switch, publish(0, 0, "in/switch", &number.to_string()));
        rig.wait(10);
        heard.extend(rig.heard(lamp));
    }
    assert_eq!(heard, (0..1_000).map(|number| format!("in/switch {number}")).collect::<Vec<_>>());
    assert!(rig.trouble("qos-0-dropped").contains("`switch`"));
    rig.close_intake(false);
    rig.live();
    let invoked = rig.ear.take();
    assert_eq!(invoked.len() as u64 + rig.status().dropped, 1_000);
    assert!(invoked.len() > 100 && invoked.last().unwrap().ends_with("999"), "{invoked:?}");
}

#[test]
fn qos_0_passes_up_to_256_kib_of_its_own_clients_waiting_records() {
    let (mut rig, lamp, switch) = house(clean("lamp"));
    let readings = |ids: std::ops::Range<u16>| -> Vec<u8> {
        ids.flat_map(|id| publish(QOS_1, id, "meter", &"x".repeat(1_000))).collect()
    };
    rig.close_intake(true);
    rig.send(switch, [publish(0, 0, "lamp", "on"), readings(1..201), publish(0, 0, "lamp", "off")].concat());
    rig.wait(1_200);
    assert_eq!(rig.heard(lamp), ["lamp on", "lamp off"]);
    assert_eq!(rig.status().unacknowledged, 200);

    rig.send(switch, readings(201..301));
    assert!(rig.sockets[switch].is_paused);
    rig.close_intake(false);
    rig.wait(10);
    assert_eq!(rig.heard(switch).len(), 300);
    assert_eq!(rig.drain(lamp).len(), 300);
}

#[test]
fn readings_for_an_ingress_push_out_no_value_that_its_subscribers_lack() {
    let (mut rig, lamp, switch) = house(clean("lamp"));
    let home = rig.connect(clean("home"));
    rig.close_intake(true);
    rig.send(home, publish(QOS_1 | RETAIN, 1, "mode", "old"));
    rig.send(switch, publish(RETAIN, 0, "mode", "new"));
    rig.send(switch, publish(0, 0, "in/switch", &"x".repeat(1_000)).repeat(100));
    rig.wait(1_200);
    assert_eq!(rig.heard(lamp).len(), 100);
    rig.close_intake(false);
    rig.wait(10);
    let late = rig.subscriber(clean("late"), "mode", 0);
    assert_eq!(rig.drain(late), ["new"]);
}

#[test]
fn a_short_closure_of_the_intake_costs_no_record_of_a_burst() {
    let (mut rig, _, switch) = house(clean("lamp"));
    rig.close_intake(true);
    rig.send(switch, publish(0, 0, "in/switch", "x").repeat(1_000));
    rig.wait(900);
    assert!(rig.sockets[switch].is_paused);
    rig.close_intake(false);
    rig.wait(10);
    assert_eq!((rig.ear.take().len(), rig.status().dropped), (1_000, 0));
}

#[test]
fn a_client_that_has_left_during_a_closure_keeps_no_socket_and_loses_no_record() {
    let (mut rig, _, switch) = house(clean("lamp"));
    rig.close_intake(true);
    rig.send(switch, [publish(0, 0, "in/switch", "x"), DISCONNECT.to_vec()].concat());
    rig.wait(1_200);
    assert!(rig.sockets[switch].is_closed);
    rig.close_intake(false);
    rig.live();
    assert_eq!((rig.ear.take().len(), rig.status().connected), (1, 1));
}

#[test]
fn a_new_client_is_served_while_storage_is_stuck() {
    let mut rig = Rig::new();
    rig.publish("state", "old", RETAIN);
    rig.connect(persistent("other"));
    // The end of the other's session is not committed.
    let other = rig.begin(clean("other"));
    let lamp = rig.begin(clean("lamp"));
    rig.send(lamp, subscribe(&[("state", 0)]));
    assert_eq!(rig.heard(lamp), ["CONNACK", "SUBACK [0]", "state old retain"]);
    assert_eq!(rig.heard(other), NOTHING);
}

#[test]
fn an_uncommitted_retained_value_holds_up_no_other_of_its_page() {
    let (mut rig, _, switch) = house(clean("lamp"));
    ["a", "m", "z"].iter().for_each(|topic| rig.publish(topic, "old", RETAIN));
    rig.send(switch, publish(QOS_1 | RETAIN, 1, "m", "new"));
    let home = rig.begin(clean("home"));
    rig.send(home, subscribe(&[("#", 1)]));
    assert_eq!(rig.heard(home)[2..], ["a old q1 #1 retain", "z old q1 #2 retain"]);
}

#[test]
fn a_new_filter_of_a_persistent_session_brings_qos_0_while_the_intake_is_closed() {
    let (mut rig, _, switch) = house(clean("lamp"));
    rig.close_intake(true);
    let plug = rig.begin(persistent("plug"));
    rig.send(plug, subscribe(&[("plug", 0)]));
    rig.send(switch, publish(0, 0, "plug", "on"));
    assert_eq!(rig.heard(plug), ["CONNACK", "plug on"]);
}

#[test]
fn a_persistent_session_returns_to_its_committed_records_and_to_qos_0_while_storage_is_stuck() {
    let (mut rig, lamp, switch) = house(persistent("lamp"));
    rig.hang_up(lamp);
    rig.publish("t", "committed", 0);
    rig.send(switch, publish(QOS_1, 1, "t", "uncommitted"));
    let lamp = rig.begin(persistent("lamp"));
    rig.send(lamp, subscribe(&[("#", 1)]));
    rig.send(switch, [publish(0, 0, "t", "behind"), publish(0, 0, "lamp", "on")].concat());
    assert_eq!(rig.heard(lamp), ["CONNACK present", "t committed q1 #1", "lamp on"]);
    assert_eq!(rig.hears(lamp), ["SUBACK [1]", "t uncommitted q1 #2", "t behind"]);
}

#[test]
fn with_damaged_keys_the_listener_relays_qos_0_and_acknowledges_nothing() {
    let mut rig = Rig::new();
    rig.subscriber(persistent("s"), "t", 1);
    rig.publish("t", "x", 0);
    rig.bench.fold();
    rig.bench.damage(|key| matches!(key, Key::Listener { kind: KeyKind::Queued, .. }));
    rig.crash();
    let log_bytes = rig.bench.log_bytes();
    let lamp = rig.subscriber(persistent("s"), "#", 1);
    let switch =
        rig.connect(Hello { will: Some(("lwt", &[])), will_flags: QOS_1 | RETAIN, ..clean("switch") });
    rig.send(switch, [publish(QOS_1, 1, "t", "waits"), publish(RETAIN, 0, "in/a", "on")].concat());
    rig.wait(20_000);
    assert_eq!([rig.heard(switch), rig.heard(lamp)], [vec![], vec!["in/a on"]]);
    rig.connect(clean("switch"));
    let late = rig.subscriber(clean("late"), "#", 0);
    assert_eq!(rig.drain(late), ["on", "gone"]);
    assert_eq!(rig.bench.log_bytes(), log_bytes);
    assert_eq!(rig.bench.status(0).stopped.unwrap().connectors, ["fogfun/listener"]);
}

#[test]
fn a_damaged_retained_value_is_reported_when_it_is_replaced() {
    let mut rig = Rig::new();
    rig.publish("t", "old", RETAIN);
    let lamp = rig.subscriber(clean("lamp"), "t", 0);
    assert_eq!(rig.drain(lamp), ["old"]);
    rig.bench.fold();
    rig.bench.damage(|key| matches!(key, Key::Listener { kind: KeyKind::Retained, .. }));

    rig.publish("t", "new", RETAIN);
    assert_eq!(rig.bench.events_of("listener-unread").len(), 1);
    assert_eq!(rig.drain(lamp), ["new"]);
}

#[test]
fn records_between_clients_count_as_traffic() {
    let (mut rig, _, switch) = house(clean("lamp"));
    rig.send(switch, [publish(0, 0, "lamp", "on"), publish(0, 0, "in/a", "x")].concat());
    let status = rig.status();
    assert_eq!((status.received, status.without_ingress, status.relayed), (2, 1, 2));
}

#[test]
fn metrics_are_retained_in_memory_and_only_for_filters_that_name_them() {
    let (mut rig, lamp, switch) = house(clean("lamp"));
    let live = rig.subscriber(clean("live"), "$fogfun/#", 0);
    rig.input(ListenerInput::Metrics(vec![("$fogfun/pi/status".to_owned(), "online".to_owned())]));
    rig.send(switch, publish(RETAIN, 0, "$fogfun/pi/status", "forged"));
    let late = rig.subscriber(clean("late"), "$fogfun/+/status", 0);
    let other = rig.subscriber(clean("other"), "+/+/status", 0);
    assert_eq!(rig.heard(live), ["$fogfun/pi/status online"]);
    assert_eq!(rig.heard(late), ["$fogfun/pi/status online retain"]);
    assert_eq!([rig.heard(lamp), rig.heard(other)], [NOTHING; 2]);
    rig.wait(20_000);
    rig.bench.fold();
    assert_eq!(rig.bench.stored(|key| matches!(key, Key::Listener { kind: KeyKind::Retained, .. })), 0);
}

#[test]
fn qos_0_keeps_its_place_when_a_full_queue_drops_the_record_before_it() {
    let mut rig = Rig::with(|config| config.queue_bytes_max = 4_096);
    let lamp = rig.subscriber(persistent("lamp"), "#", 1);
    let switch = rig.connect(clean("switch"));
    rig.sockets[lamp].is_stalled = true;
    rig.send(switch, publish(0, 0, "fills/socket", &"x".repeat(200_000)));
    rig.send(switch, publish(QOS_1, 1, "dropped", &"x".repeat(3_000)));
    rig.send(switch, publish(0, 0, "lamp", "old"));
    rig.send(switch, publish(QOS_1, 2, "lamp", &"n".repeat(1_500)));
    rig.live();
    rig.sockets[lamp].is_stalled = false;
    assert_eq!(rig.drain(lamp).iter().map(String::len).collect::<Vec<_>>(), [200_000, 3, 1_500]);
}

#[test]
fn wills_take_bounded_memory_while_storage_is_stuck() {
    let limits = WorkerLimits { epoch_bytes: 10_000, ..limits() };
    let mut rig = Rig::with_settings(1, limits, MODULE, |config| config.memory_bytes = 1 << 20);
    for number in 0..400 {
        let topic = format!("{number}/{}", "x".repeat(1_000));
        let device = rig.begin(Hello { will: Some((&topic, &[])), will_flags: QOS_1 | RETAIN, ..clean("") });
        rig.hang_up(device);
    }
    let status = rig.status();
    assert_eq!(status.retained + status.dropped, 400);
    assert!((100..250).contains(&status.retained), "{}", status.retained);
    assert!(rig.trouble("listener-memory").contains("a will on"));
    let home = rig.begin(clean("home"));
    rig.send(home, subscribe(&[("lwt", 0)]));
    let device = rig.begin(Hello { will: Some(("lwt", &[])), will_flags: 0, ..clean("device") });
    rig.hang_up(device);
    assert_eq!(rig.heard(home)[2..], ["lwt gone"], "a will with QoS 0 waits for nothing");
}
