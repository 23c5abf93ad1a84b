//! What subscribers get, and in which order.

use super::*;

#[test]
fn a_result_leaves_after_its_commit_with_any_number_of_workers() {
    for workers in 1..=4 {
        let mut rig = Rig::with_settings(workers, limits(), MODULE, |_| ());
        let subscriber = rig.subscriber(persistent("s"), "out/+", 2);
        let client = rig.connect(clean("a"));
        rig.send(
            client,
            (1..=50).flat_map(|id| publish(QOS_1, id, "in/a", &id.to_string())).collect::<Vec<_>>(),
        );
        rig.bench.settle();
        assert_eq!(rig.heard(subscriber), NOTHING);
        assert_eq!(rig.drain(subscriber), (1..=50).map(|it| it.to_string()).collect::<Vec<_>>());
        let sessions = rig.bench.statuses().into_iter().flat_map(|worker| worker.connectors);
        assert_eq!(sessions.fold((0, 0), |sum, it| (sum.0 + it.received, sum.1 + it.published)), (50, 50));
    }
}

#[test]
fn filters_match_as_the_standard_says() {
    let topics = ["a", "a/b", "a/b/c", "a/", "/a", "ab"];
    for (filter, expected) in [
        ("#", &topics[..]),
        ("a/#", &topics[..4]),
        ("+", &["a", "ab"]),
        ("a/+", &["a/b", "a/"]),
        ("+/+", &["a/b", "a/", "/a"]),
        ("a/+/#", &["a/b", "a/b/c", "a/"]),
        ("a", &["a"]),
        ("$SYS/#", &[]),
    ] {
        let mut rig = Rig::new();
        let live = rig.subscriber(clean("live"), filter, 0);
        topics.iter().for_each(|topic| rig.publish(topic, topic, RETAIN));
        assert_eq!(rig.drain(live), expected, "{filter}");
        let late = rig.subscriber(clean("late"), filter, 0);
        let mut sorted = expected.to_vec();
        sorted.sort_unstable();
        assert_eq!(rig.drain(late), sorted, "{filter}");
    }
}

#[test]
fn a_forwarded_record_keeps_its_subscription_identifiers() {
    let mut rig = Rig::new();
    rig.publish("a/b", "old", RETAIN);
    let client = rig.connect(clean("ha").v5());
    rig.send(client, [subscribe_5(&[11, 7], &[("a/#", 0)]), subscribe_5(&[11, 9], &[("+/b", 2)])].concat());
    assert_eq!(
        rig.hears(client),
        ["SUBACK [0]", "SUBACK [2]", "a/b old retain [11, 7]", "a/b old q1 #1 retain [11, 9]"]
    );
    rig.publish("a/b", "new", RETAIN);
    let heard = rig.heard(client);
    assert!(
        heard == ["a/b new q1 #2 [11, 7, 11, 9]"] || heard == ["a/b new q1 #2 [11, 9, 11, 7]"],
        "{heard:?}"
    );
}

#[test]
fn properties_pass_and_a_record_expires() {
    let mut rig = Rig::new();
    let absent = rig.connect(persistent("s").v5());
    rig.send(absent, [subscribe_5(&[], &[("t", 1)]), DISCONNECT.to_vec()].concat());
    let client = rig.connect(clean("a").v5());
    rig.send(client, publish_5(QOS_1 | RETAIN, 1, "t", &[2, 0, 0, 0, 5], "brief"));
    rig.send(client, publish_5(QOS_1, 2, "t", &[3, 0, 1, 120, 2, 0, 0, 0, 60, 35, 0, 1], "long"));
    rig.wait(10_000);
    let back = rig.connect(persistent("s").v5());
    rig.send(back, subscribe_5(&[], &[("t", 1)]));
    assert_eq!(rig.hears(back), ["t long q1 #2 [2, 0, 0, 0, 50, 3, 0, 1, 120]", "SUBACK [1]"]);
    assert_eq!((rig.status().discarded, rig.status().retained), (1, 0));
}

#[test]
fn a_handshake_outlasts_the_expiry_of_its_record() {
    let mut rig = Rig::new();
    let subscriber = rig.connect(persistent("s").v5());
    let client = rig.connect(clean("a").v5());
    rig.send(subscriber, subscribe_5(&[], &[("t", 2)]));
    rig.send(client, publish_5(QOS_2, 1, "t", &[2, 0, 0, 0, 5], "brief"));
    assert_eq!(rig.hears(subscriber), ["SUBACK [2]", "t brief q2 #1 [2, 0, 0, 0, 5]"]);
    rig.hang_up(subscriber);
    rig.wait(10_000);
    rig.send(client, ack(PUBREL, 1));
    assert_eq!(rig.hears(client), ["PUBREC 1", "PUBCOMP 1"]);
    let back = rig.connect(persistent("s").v5());
    rig.send(back, ack(PUBREC, 1));
    assert_eq!(rig.hears(back), ["t brief q2 #1 dup [2, 0, 0, 0, 0]", "PUBREL 1"]);
}

#[test]
fn a_client_gets_no_more_and_no_larger_records_than_it_allows() {
    let mut rig = Rig::new();
    let client = rig.connect(Hello { properties: &[33, 0, 2, 39, 0, 0, 0, 40], ..clean("s").v5() });
    rig.send(client, subscribe_5(&[], &[("t", 1)]));
    ["1", &"x".repeat(40), "2", "3"].iter().for_each(|payload| rig.publish("t", payload, 0));
    assert_eq!(rig.heard(client), ["SUBACK [1]", "t 1 q1 #1", "t 2 q1 #3"]);
    rig.send(client, ack(PUBACK, 3));
    assert_eq!(rig.heard(client), ["t 3 q1 #4"]);
}

#[test]
fn an_invalid_filter_is_refused_alone() {
    let mut rig = Rig::new();
    let filters = [("a\tb", 0), ("t", 1), ("a/#/b", 0), ("a+", 0), ("", 0), ("$share/g/t", 0)];
    let [old, new] = [clean("old"), clean("new").v5()].map(|hello| rig.connect(hello));
    rig.send(old, subscribe(&filters));
    rig.send(new, [subscribe_5(&[], &filters), packet(0xA2, &[&[0, 2, 0], &text("t"), &text("t")])].concat());
    rig.publish("t", "x", 0);
    assert_eq!(rig.heard(old), ["SUBACK [80, 1, 80, 80, 80, 80]", "t x q1 #1"]);
    assert_eq!(rig.heard(new), ["SUBACK [8f, 1, 8f, 8f, 8f, 9e]", "UNSUBACK [0, 11]"]);
    assert!(rig.trouble("filter-refused").contains("$share"));
}

#[test]
fn a_subscription_is_durable_before_its_suback() {
    let mut rig = Rig::new();
    let client = rig.connect(persistent("s"));
    rig.send(client, [subscribe(&[("t", 1), ("u", 1)]), publish(0, 0, "t", "at once")].concat());
    assert_eq!(rig.heard(client), NOTHING);
    assert_eq!(rig.hears(client), ["SUBACK [1, 1]", "t at once"]);
    rig.send(client, packet(0xA2, &[&[0, 2], &text("u")]));
    assert_eq!([rig.heard(client), rig.hears(client)], [vec![], vec!["UNSUBACK []"]]);
    rig.crash();
    let client = rig.connect(persistent("s"));
    ["u", "t"].iter().for_each(|topic| rig.publish(topic, "later", 0));
    assert_eq!(rig.heard(client), ["t later q1 #1"]);
}

#[test]
fn a_retained_value_follows_the_suback() {
    let mut rig = Rig::new();
    rig.publish("t", "x", RETAIN);
    let client = rig.connect(persistent("s"));
    rig.send(client, subscribe(&[("t", 0)]));
    assert_eq!([rig.heard(client), rig.hears(client)], [vec![], vec!["SUBACK [0]", "t x retain"]]);
}

#[test]
fn a_resent_record_has_the_dup_flag() {
    let mut rig = Rig::new();
    let client = rig.subscriber(persistent("s"), "t", 1);
    rig.publish("t", "sent", 0);
    rig.hang_up(client);
    rig.publish("t", "unsent", 0);
    let client = rig.connect(persistent("s"));
    assert_eq!(rig.heard(client), ["t sent q1 #1 dup", "t unsent q1 #2"]);
    rig.send(client, ack(PUBACK, 1));
    rig.wait(1_100);
    rig.crash();
    let client = rig.connect(persistent("s"));
    assert_eq!(rig.heard(client), ["t unsent q1 #2 dup"]);
}

#[test]
fn uses_packet_ids_again_after_a_start() {
    let mut rig = Rig::new();
    let mut client = rig.subscriber(persistent("s"), "t", 1);
    for id in [1, 65, 129] {
        rig.publish("t", "x", 0);
        assert_eq!(rig.heard(client), [format!("t x q1 #{id}")]);
        rig.send(client, ack(PUBACK, id));
        rig.wait(1_100);
        rig.crash();
        rig.crash();
        client = rig.connect(persistent("s"));
    }
}

#[test]
fn no_publish_follows_its_pubrel() {
    let mut rig = Rig::new();
    let client = rig.subscriber(persistent("s"), "t", 2);
    let publisher = rig.connect(clean("a"));
    rig.send(publisher, publish(QOS_2, 1, "t", "x"));
    assert_eq!(rig.hears(client), ["t x q2 #1"]);
    rig.send(client, ack(PUBREC, 1));
    assert_eq!([rig.heard(client), rig.hears(client)], [vec![], vec!["PUBREL 1"]]);
    rig.crash();
    let client = rig.connect(persistent("s"));
    assert_eq!(rig.heard(client), ["PUBREL 1"]);
    rig.send(client, ack(PUBCOMP, 1));
    assert_eq!(rig.status().queued, 0);
}

#[test]
fn records_behind_a_large_one_all_arrive() {
    let mut rig = Rig::new();
    let client = rig.subscriber(persistent("ha"), "t", 1);
    let publisher = rig.connect(clean("z2m"));
    rig.sockets[client].is_stalled = true;
    let payloads: Vec<_> =
        ["x".repeat(400_000)].into_iter().chain((1..2_000).map(|it| format!("{it:0200}"))).collect();
    for (payload, id) in payloads.iter().zip(1..) {
        rig.send(publisher, publish(if id % 3 == 0 { 0 } else { QOS_1 }, id, "t", payload));
        if id == 1 {
            // The large record fills the socket.
            rig.live();
        }
    }
    rig.live();
    assert!(rig.sockets[client].bytes.len() < 400_100);
    rig.sockets[client].is_stalled = false;
    assert!(rig.drain(client) == payloads);
}

#[test]
fn a_result_right_after_a_start_reaches_a_stored_subscription() {
    let mut rig = Rig::new();
    rig.subscriber(persistent("s"), "out/#", 1);
    let client = rig.connect(clean("a"));
    rig.send(client, publish(QOS_1, 1, "in/a", "x"));
    rig.bench.commit();
    rig.bench.restart(1);
    rig.live();
    let client = rig.connect(persistent("s"));
    assert_eq!(rig.drain(client), ["x"]);
}

/// 30 absent subscribers, and a record of which two copies fill an epoch.
fn crowd() -> (Rig, usize) {
    let mut rig = Rig::with_settings(1, WorkerLimits { epoch_bytes: 100_000, ..limits() }, MODULE, |_| ());
    for number in 0..30 {
        let client = rig.subscriber(persistent(&number.to_string()), "t", 1);
        rig.hang_up(client);
    }
    let client = rig.connect(clean("a"));
    rig.send(client, publish(QOS_1, 1, "t", &"x".repeat(60_000)));
    (rig, client)
}

#[test]
fn an_acknowledged_record_reaches_all_queues_after_a_crash() {
    for commits in 1..4 {
        let (mut rig, client) = crowd();
        (0..commits).for_each(|_| drop(rig.bench.commit()));
        assert_eq!(rig.heard(client), ["PUBACK 1"]);
        rig.crash();
        rig.publish("t", "later", 0);
        for number in 0..30 {
            let client = rig.connect(persistent(&number.to_string()));
            assert_eq!(rig.drain(client).iter().map(String::len).collect::<Vec<_>>(), [60_000, 5]);
        }
    }
}

#[test]
fn copies_for_many_subscribers_spread_over_epochs() {
    let (mut rig, _) = crowd();
    assert!(rig.status().queued < 5);
    while rig.status().queued < 30 {
        let before = rig.bench.log_bytes();
        rig.bench.commit();
        assert!(rig.bench.log_bytes() - before < 250_000);
        rig.suspend(1);
    }
}

#[test]
fn an_old_retained_value_never_follows_a_newer_one() {
    let mut rig = Rig::new();
    let publisher = rig.connect(clean("a"));
    for number in 100..400 {
        rig.send(publisher, publish(RETAIN, 0, &format!("t/{number}"), &"o".repeat(1_000)));
    }
    let client = rig.connect(clean("s"));
    rig.sockets[client].is_stalled = true;
    rig.send(client, subscribe(&[("t/#", 0)]));
    assert!(rig.status().memory_bytes < 100_000, "they are read as the socket drains");
    rig.send(publisher, publish(QOS_1 | RETAIN, 1, "t/399", "new"));
    rig.sockets[client].is_stalled = false;
    rig.route();
    assert!(!rig.heard(client).iter().any(|it| it.contains("new")), "it is not committed");
    rig.wait(100);
    let heard = rig.heard(client).into_iter().filter(|it| it.starts_with("t/399")).collect::<Vec<_>>();
    assert_eq!(heard, ["t/399 new", "t/399 new retain"]);
}

#[test]
fn an_unchanged_retained_value_is_not_written_again() {
    let mut rig = Rig::new();
    let long = "t".repeat(600);
    for (payload, writes, retained) in
        [("x", true, 1), ("x", false, 1), ("y", true, 1), ("", true, 0), ("", false, 0)]
    {
        let client = rig.connect(clean("z2m"));
        rig.send(client, [publish(QOS_1 | RETAIN, 1, &long, payload), DISCONNECT.to_vec()].concat());
        assert_eq!((!rig.bench.commit().is_empty(), rig.status().retained), (writes, retained), "{payload}");
    }
}

#[test]
fn topics_under_one_filter_get_each_retained_and_each_live_record_once() {
    let mut rig = Rig::new();
    let publisher = rig.connect(clean("a"));
    rig.send(publisher, publish(RETAIN, 0, "z/hall_motion", "1"));
    rig.wait(10_100);
    let topics = ["z/{id}_motion", "z/{id...}"]
        .map(|it| format!("{{topic: '{it}', format: text, targets: [test/a]}}"));
    let spec = format!("{{id: test/flat, address: listener, topics: [{}]}}", topics.join(", "));
    rig.change_module(&format!("{MODULE}\n---\nkind: fogfun.mqtt.v1/ingress\nspec: {spec}\n"));
    rig.wait(100);
    assert_eq!(rig.ear.take(), ["hall 1", "hall_motion 1"]);
    rig.publish("z/bath_motion", "2", QOS_1);
    assert_eq!(rig.ear.take(), ["bath 2", "bath_motion 2"]);
}

#[test]
fn a_new_ingress_gets_each_retained_value_once() {
    let mut rig = Rig::new();
    let publisher = rig.connect(clean("a"));
    for number in 0..200 {
        rig.send(publisher, publish(RETAIN, 0, &format!("new/{number}"), &"x".repeat(1_000)));
    }
    rig.wait(10_100);
    let with_new = MODULE.replace("in/{id}", "new/{id}");
    rig.change_module(&with_new);
    rig.bench.commit();
    assert!(!rig.is_ready, "a live record would count twice");
    rig.crash();
    rig.wait(100);
    assert_eq!((rig.ear.take().len(), rig.is_ready), (200, true));
    rig.change_module(&with_new);
    rig.wait(100);
    assert_eq!(rig.ear.take(), NOTHING);
}

#[test]
fn a_stored_queue_is_read_as_its_client_drains_it() {
    let mut rig = Rig::new();
    rig.subscriber(persistent("s"), "t", 1);
    rig.crash();
    let publisher = rig.connect(clean("a"));
    let payloads = (0..500).map(|it| format!("{it:02000}")).collect::<Vec<_>>();
    payloads.iter().zip(1..).for_each(|(payload, id)| rig.send(publisher, publish(QOS_1, id, "t", payload)));
    rig.live();
    rig.bench.fold();
    rig.crash();
    let client = rig.connect(persistent("s"));
    assert!(rig.status().memory_bytes < 100_000 && rig.status().queued == 500);
    assert!(rig.drain(client) == payloads);
}

#[test]
fn a_full_queue_completes_the_handshake_in_flight() {
    let mut rig = Rig::with(|config| config.queue_bytes_max = 4_096);
    let client = rig.subscriber(persistent("s"), "t", 2);
    let publisher = rig.connect(clean("a"));
    rig.send(publisher, publish(QOS_2, 1_000, "t", "first"));
    rig.live();
    rig.hang_up(client);
    (1..=200).for_each(|id| rig.send(publisher, publish(QOS_1, id, "t", &id.to_string())));
    let status = rig.status();
    assert!(status.queued_bytes <= 4_096 && status.queued + status.dropped == 201, "{status:?}");
    assert!(rig.trouble("client-queue-full").contains("`s`"));
    let client = rig.connect(persistent("s"));
    assert_eq!(
        rig.heard(client)[..2],
        ["t first q2 #1 dup".to_owned(), format!("t {} q1 #{}", status.dropped + 1, status.dropped + 2)]
    );
    // After a start it is unknown what is in flight, so the packet id is released.
    rig.crash();
    let publisher = rig.connect(clean("a"));
    let queued = rig.status().queued;
    (1..=200).for_each(|id| rig.send(publisher, publish(QOS_1, id, "t", "x")));
    let status = rig.status();
    assert_eq!(status.queued + status.dropped, queued + 200, "what is left of a dropped record is none");
    rig.wait(1_100);
    rig.crash();
    assert_eq!(rig.status().queued, status.queued);
    let client = rig.connect(persistent("s"));
    assert_eq!(rig.heard(client)[0], "PUBREL 1");
}

#[test]
fn a_record_whose_packet_id_is_in_use_waits() {
    let mut rig = Rig::new();
    let client = rig.connect(Hello { properties: &[33, 0, 20], ..clean("s").v5() });
    rig.send(client, subscribe_5(&[], &[("t", 1)]));
    let publisher = rig.connect(clean("a"));
    // The queue drops most of these, and with them their numbers.
    rig.send(publisher, publish(QOS_1, 1, "t", "x").repeat(100_000));
    rig.wait(100);
    let ids = |heard: Vec<String>| {
        heard.iter().filter_map(|it| it.split_once('#')?.1.parse().ok()).collect::<Vec<u16>>()
    };
    let in_flight = ids(rig.heard(client));
    assert_eq!(in_flight.len(), 20);
    rig.send(publisher, publish(QOS_1, 1, "t", "x").repeat(100_000));
    rig.wait(100);
    rig.send(client, in_flight[..19].iter().flat_map(|id| ack(PUBACK, *id)).collect::<Vec<_>>());
    assert_eq!(rig.hears(client), NOTHING);
    rig.send(client, ack(PUBACK, in_flight[19]));
    assert_eq!(rig.hears(client).len(), 20);
}

#[test]
fn a_subscriber_that_skips_one_acknowledgement_keeps_getting_records() {
    let mut rig = Rig::new();
    let client = rig.subscriber(clean("s"), "t", 1);
    let publisher = rig.connect(clean("a"));
    rig.publish("t", "too large for the device", 0);
    assert_eq!(rig.heard(client).len(), 1);
    for _ in 0..67 {
        rig.send(publisher, publish(QOS_1, 1, "t", "x").repeat(1_000));
        assert_eq!(rig.drain(client).len(), 1_000);
    }
    assert_eq!(rig.status().dropped, 1);
    assert!(rig.trouble("record-unacknowledged").contains("`s`"));
}

#[test]
fn in_flight_max_is_the_window_only_of_persistent_sessions_before_mqtt_5() {
    for (spec, window) in [("port: 1883", 20), ("inFlightMax: 1", 1), ("inFlightMax: 50", 50)] {
        let yaml = format!("{MODULE}---\nkind: fogfun.mqtt.v1/listener\nspec: {{{spec}}}\n");
        let mut rig = Rig::with_settings(1, limits(), &yaml, |_| ());
        let logger = rig.subscriber(persistent("logger"), "t", 1);
        let old = rig.subscriber(Hello { level: 3, ..persistent("old") }, "t", 1);
        let display = rig.subscriber(clean("display"), "t", 1);
        let modern = rig.connect(persistent("modern").v5());
        rig.send(modern, subscribe_5(&[], &[("t", 1)]));
        assert_eq!(rig.hears(modern), ["SUBACK [1]"]);

        for _ in 0..60 {
            rig.publish("t", "x", 0);
        }
        let in_flight = [logger, old, display, modern].map(|client| rig.hears(client).len());
        assert_eq!(in_flight, [window, window, 60, 60], "{spec}");
    }
}

#[test]
fn skipped_acknowledgements_do_not_fill_the_window() {
    let mut rig = Rig::new();
    let client = rig.subscriber(persistent("s"), "t", 1);
    let publisher = rig.connect(clean("a"));
    for _ in 0..30 {
        rig.publish("t", "too large for the device", 0);
        assert_eq!(rig.heard(client).len(), 1);
        rig.send(publisher, publish(QOS_1, 1, "t", "x").repeat(100));
        assert_eq!(rig.drain(client).len(), 100);
    }
}

#[test]
fn a_circle_of_records_lets_epochs_commit_and_the_node_stop() {
    let mut rig =
        Rig::with_settings(1, limits(), &MODULE.replace("out/{caller.id}", "in/{caller.id}"), |_| ());
    let client = rig.connect(clean("a"));
    rig.send(client, publish(QOS_1, 1, "in/a", "again"));
    assert!(rig.bench.run(0, 10));
    rig.bench.commit();
    assert_eq!((rig.heard(client), rig.ear.take().len()), (vec!["PUBACK 1".to_owned()], 10));
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(embassy_time::Instant::MAX)));
    rig.live();
    rig.crash();
    assert!(rig.bench.run(0, 10), "the circle has ended with the stop, and goes on after the start");
}

#[test]
fn a_bridge_does_not_get_its_own_records_back() {
    let mut rig = Rig::new();
    let bridge = rig.subscriber(
        Hello { level: 0x84, will: Some(("$SYS/bridge/state", &[])), ..clean("bridge") },
        "#",
        0,
    );
    let plain = rig.subscriber(clean("plain"), "#", 0);
    rig.send(bridge, publish(RETAIN, 0, "t", "of bridge"));
    rig.send(plain, publish(RETAIN, 0, "t", "of plain"));
    assert_eq!(rig.hears(bridge), ["t of plain retain"]);
    assert_eq!(rig.heard(plain), ["t of bridge", "t of plain"]);
}

#[test]
fn the_state_of_a_bridge_is_counted_and_no_trouble() {
    let mut rig = Rig::new();
    let topic = "$SYS/broker/connection/pi.up/state";
    let bridge = rig.connect(Hello { level: 0x84, will: Some((topic, &[])), ..persistent("pi.up") });
    rig.send(bridge, publish(QOS_1 | RETAIN, 1, topic, "1"));
    assert_eq!(rig.hears(bridge), ["PUBACK 1"]);
    rig.hang_up(bridge);
    let status = rig.status();
    assert_eq!((status.discarded, status.unrouted, status.retained, status.troubles.len()), (2, 0, 0, 0));
}

#[test]
fn entities_are_announced_and_again_when_home_assistant_starts() {
    let yaml = MODULE.replace("qos: 1}", "qos: 1, homeAssistant: {component: sensor}}");
    for workers in [1, 4] {
        let mut rig = Rig::with_settings(workers, limits(), &yaml, |_| ());
        let client = rig.subscriber(clean("ha"), "homeassistant/+/+/+/config", 0);
        ["1", "2"].iter().for_each(|payload| rig.publish("in/a", payload, 0));
        assert_eq!(rig.drain(client).len(), 1);
        rig.publish("homeassistant/status", "online", 0);
        assert_eq!(rig.drain(client).len(), 1);
    }
}

fn rig_whose_results_expire(qos: u8) -> Rig {
    let yaml = MODULE.replace("qos: 1}", &format!("qos: {qos}, giveUpAfter: 1 min}}"));
    Rig::with_settings(1, limits(), &yaml, |_| ())
}

fn show_clock(rig: &mut Rig, unix_ms: u64) {
    use fogfun_core::connector::io::{ClockSyncStatus, ConnectorNotice, WallClock};

    let clock = WallClock { at: rig.bench.now, unix_ms, source: ClockSyncStatus::Synchronised };
    let notice = crate::io::Broadcast::Notice(ConnectorNotice::Clock(clock));
    rig.bench.tell(0, crate::io::WorkerInput::Broadcast(notice));
}

#[test]
fn a_result_expires_in_a_queue_even_if_it_was_in_flight() {
    for (qos, again) in [(1, &[][..]), (2, &["PUBREL 1"])] {
        let mut rig = rig_whose_results_expire(qos);
        let lock = rig.subscriber(persistent("lock"), "out/+", qos);
        rig.publish("in/a", "open", 0);
        assert_eq!(rig.hears(lock).len(), 1);
        rig.hang_up(lock);
        rig.wait(61_000);

        let back = rig.connect(persistent("lock"));
        assert_eq!(rig.hears(back), again);
        let trouble = rig.trouble("results-expired");
        assert!(trouble.contains("test/out on `out/a`") && trouble.contains("lock"), "{trouble}");
    }
}

#[test]
fn a_time_without_power_counts_towards_the_expiry_of_a_result() {
    for (off_ms, expected) in [(30_000, &["open"][..]), (61_000, &[])] {
        let mut rig = rig_whose_results_expire(1);
        show_clock(&mut rig, 1_000_000);
        let lock = rig.subscriber(persistent("lock"), "out/+", 1);
        rig.hang_up(lock);
        rig.publish("in/a", "open", 0);
        rig.live();
        rig.crash();

        let back = rig.connect(persistent("lock"));
        assert_eq!(rig.drain(back), NOTHING);
        show_clock(&mut rig, 1_000_000 + off_ms);
        assert_eq!(rig.drain(back), expected);
    }
}
