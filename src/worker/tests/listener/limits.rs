//! The listener's bounds: each has an event, and costs only the client that reaches it.

use super::*;

#[test]
fn connections_without_a_connect_are_few_and_short() {
    let mut rig = Rig::new();
    let silent = rig.open();
    for _ in 0..65 {
        let client = rig.open();
        rig.send(client, [0x10]);
    }
    assert_eq!(rig.sockets.iter().position(|socket| socket.is_closed), Some(1));
    assert_eq!(rig.sockets.iter().filter(|socket| socket.is_closed).count(), 1);
    rig.wait(5_100);
    assert!(rig.sockets[silent].is_closed && rig.trouble("connect-late").contains("10.0.0."));
    rig.input(ListenerInput::TurnedAway { peer: ([10, 0, 0, 9], 1).into(), connections_max: 7 });
    assert!(rig.trouble("listener-full").contains("7 are connected"));
}

#[test]
fn a_client_with_tls_has_twenty_seconds_for_its_connect() {
    let mut rig = Rig::new();
    let slow = rig.open();
    rig.input(ListenerInput::Encrypted { connection: ConnectionNumber(slow as u64) });
    rig.wait(19_000);
    assert!(!rig.sockets[slow].is_closed);
    rig.wait(1_500);
    assert!(rig.sockets[slow].is_closed && rig.trouble("connect-late").contains("TLS handshake"));
}

#[test]
fn large_packets_that_are_incomplete_share_a_bound() {
    let mut rig = Rig::with(|config| config.memory_bytes = 4 << 20);
    let part = &publish_5(0, 0, "t", &[], &"x".repeat(1_000_000))[..900_000];
    let heard = ["a", "b", "c"].map(|id| {
        let client = rig.connect(clean(id).v5());
        rig.send(client, part);
        rig.heard(client)
    });
    assert_eq!(heard, [vec![], vec![], vec!["DISCONNECT 0x97", "closed"]]);
}

#[test]
fn a_pause_within_a_large_packet_ends_a_connection_only_if_another_needs_the_memory() {
    let mut rig = Rig::with(|config| config.memory_bytes = 4 << 20);
    let packet = publish_5(QOS_1, 1, "t", &[], &"x".repeat(1_000_000));
    let [first, second, third] = ["a", "b", "c"].map(|id| rig.connect(clean(id).v5()));
    rig.send(first, &packet[..900_000]);
    rig.wait(14_000);
    rig.send(second, &packet[..900_000]);
    assert!(rig.heard(first).is_empty());
    rig.send(third, &packet[..900_000]);
    assert_eq!(rig.heard(first), ["DISCONNECT 0x8d", "closed"]);
    assert!(rig.trouble("client-silent").contains("while other clients need the memory"));
    rig.wait(14_000);
    rig.send(second, &packet[900_000..]);
    assert!(rig.hears(second)[0].starts_with("PUBACK 1"));
}

#[test]
fn a_slow_subscriber_costs_only_itself() {
    for memory_bytes in [16 << 20, 1 << 20] {
        let mut rig = Rig::with(|config| config.memory_bytes = memory_bytes);
        let [slow, quick] = ["slow", "quick"].map(|id| rig.subscriber(clean(id), "t", 0));
        rig.sockets[slow].is_stalled = true;
        let publisher = rig.connect(clean("a"));
        for id in 1..=100 {
            rig.send(publisher, publish(QOS_1, id, "t", &format!("{id:050000}")));
            assert!(rig.status().memory_bytes <= memory_bytes.min(2_200_000) as u64);
        }
        assert_eq!([rig.hears(publisher).len(), rig.heard(quick).len()], [100, 100]);
        let status = rig.status();
        assert_eq!((&*status.clients[0].id, status.clients[0].dropped), ("slow", status.dropped));
        rig.sockets[slow].is_stalled = false;
        let payloads = rig.drain(slow);
        assert!(payloads.len() as u64 + status.dropped == 100 && payloads.last().unwrap().ends_with("100"));
        assert!(rig.status().memory_bytes < 10_000);
    }
}

#[test]
fn a_client_that_never_reads_its_answers_is_not_read() {
    let mut rig = Rig::new();
    let client = rig.connect(Hello { keep_alive: 10, ..clean("a") });
    rig.sockets[client].is_stalled = true;
    while !rig.sockets[client].is_paused {
        rig.send(client, PINGREQ.repeat(8_000));
        assert!(rig.sockets[client].bytes.len() < 400_000);
    }
    rig.wait(16_000);
    assert!(rig.sockets[client].is_closed);
}

#[test]
fn a_shared_record_counts_once() {
    let mut rig = Rig::with(|config| config.memory_bytes = 2 << 20);
    let clients: Vec<_> = (0..20).map(|it| rig.subscriber(clean(&it.to_string()), "t", 0)).collect();
    clients.iter().for_each(|client| rig.sockets[*client].is_stalled = true);
    (0..2).for_each(|_| rig.publish("t", &"x".repeat(500_000), 0));
    assert_eq!((rig.status().dropped, rig.status().queued), (0, 20));
}

#[test]
fn full_storage_costs_the_longest_queue_and_new_retained_topics() {
    let mut rig = Rig::with(|config| config.stored_bytes_max = 10_000);
    for (id, filter) in [("long", "t/#"), ("short", "t/0")] {
        let client = rig.subscriber(persistent(id), filter, 1);
        rig.hang_up(client);
    }
    (0..20).for_each(|number| rig.publish(&format!("t/{number}"), &"x".repeat(1_000), RETAIN));
    let status = rig.status();
    assert!(status.queued_bytes <= 10_000 && status.retained == 9, "{status:?}");
    assert_eq!(status.clients.iter().map(|it| it.dropped > 0).collect::<Vec<_>>(), [true, false]);
    assert!(rig.trouble("retained-full").contains("`t/19`"));
}

#[test]
fn queues_and_retained_values_leave_as_much_of_the_disk_free_as_they_take() {
    let mut rig = Rig::new();
    let tell_free =
        |rig: &mut Rig, bytes| rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::DiskFree { bytes }));
    let publish = |rig: &mut Rig, numbers: std::ops::Range<u32>| {
        numbers.for_each(|number| rig.publish(&format!("t/{number}"), &"x".repeat(100_000), RETAIN));
    };
    let laptop = rig.subscriber(persistent("laptop"), "t/#", 1);
    rig.hang_up(laptop);

    tell_free(&mut rig, 0);
    publish(&mut rig, 0..10);
    assert_eq!((rig.status().queued, rig.status().retained), (10, 10), "short queues need no free space");

    tell_free(&mut rig, 11_000_000);
    publish(&mut rig, 10..100);
    let status = rig.status();
    assert!((5_500_000..6_100_000).contains(&status.queued_bytes) && status.retained == 59, "{status:?}");

    // Dropping records would free no space, so a disk that others fill costs none.
    tell_free(&mut rig, 0);
    tell_free(&mut rig, 0);
    rig.publish("t/small", "x", 0);
    assert_eq!(rig.status().dropped, status.dropped);
    assert_eq!(rig.bench.counter(0, "intake-closed"), 0);
}

#[test]
fn full_memory_takes_no_persistent_session_and_no_further_filter_but_a_clean_device() {
    let mut rig = Rig::with(|config| config.memory_bytes = 8_000);
    let client = rig.connect(persistent("a").v5());
    rig.send(client, (0..40).flat_map(|it| subscribe_5(&[], &[(&it.to_string(), 0)])).collect::<Vec<_>>());
    let heard = rig.hears(client);
    assert!(heard[0] == "SUBACK [0]" && heard[39] == "SUBACK [97]", "{heard:?}");
    rig.subscriber(clean("device"), "cmnd/device/#", 0);
    let other = rig.begin(persistent("b").v5());
    assert_eq!(rig.hears(other), ["CONNACK 0x97", "closed"]);
    assert!(rig.trouble("listener-memory").contains("`b`"));
    rig.connect(persistent("a"));
}

#[test]
fn abandoned_sessions_make_room_but_an_acknowledged_queue_never_does() {
    let mut rig = Rig::new();
    let visit = |rig: &mut Rig, id: &str, filter: &str| {
        let client = rig.subscriber(persistent(id), filter, 1);
        rig.hang_up(client);
        rig.suspend(1);
    };
    visit(&mut rig, "phone", "alarm");
    rig.publish("alarm", "smoke", 0);
    (0..1_100).for_each(|number| visit(&mut rig, &number.to_string(), "all"));
    assert_eq!(rig.status().absent, 1_024);
    assert!(rig.trouble("client-session-evicted").contains("`76`"));
    rig.publish("all", "x", 0);
    let newcomer = rig.begin(persistent("newcomer").v5());
    assert_eq!(rig.hears(newcomer), ["CONNACK 0x97", "closed"]);
    assert!(rig.trouble("listener-sessions-full").contains("`newcomer`"));
    rig.subscriber(clean("sensor"), "cmnd", 0);
    let phone = rig.connect(persistent("phone"));
    assert_eq!(rig.drain(phone), ["smoke"]);
}

#[test]
fn abandoned_filters_make_room_for_those_of_a_connected_client() {
    let mut rig = Rig::with(|config| config.memory_bytes = 200_000);
    let filters: Vec<_> = (0..200).map(|it| format!("sensor/{it}")).collect();
    let filters: Vec<_> = filters.iter().map(|filter| (filter.as_str(), 0)).collect();
    for number in 0..10 {
        let client = rig.connect(persistent(&number.to_string()));
        filters.chunks(20).for_each(|some| rig.send(client, subscribe(some)));
        assert!(rig.hears(client).iter().all(|suback| !suback.contains("80")));
        rig.hang_up(client);
    }
}

#[test]
fn topic_aliases_have_a_bound() {
    let mut rig = Rig::new();
    let client = rig.connect(clean("a").v5());
    for alias in 1..=5 {
        rig.send(client, publish_5(0, 0, &"t".repeat(1_000), &[35, 0, alias], "x"));
    }
    assert_eq!(rig.heard(client), ["DISCONNECT 0x97", "closed"]);
}

#[test]
fn what_a_full_socket_has_not_taken_counts() {
    let mut rig = Rig::new();
    let client = rig.subscriber(clean("s"), "t", 0);
    let before = rig.status().memory_bytes;
    rig.publish("t", &"x".repeat(10_000), 0);
    let connection = ConnectionNumber(client as u64);
    rig.input(ListenerInput::Congested { connection });
    assert!(before + 10_000 <= rig.status().memory_bytes);
    rig.input(ListenerInput::Drained { connection });
    assert!(rig.status().memory_bytes < before + 1_000);
}

#[test]
fn the_limit_of_a_packet_can_be_raised() {
    let mut rig = Rig::with(|config| config.packet_bytes_max = 3 << 20);
    let subscriber = rig.subscriber(clean("s"), "t", 0);
    rig.publish("t", &"x".repeat(3_000_000), 0);
    assert_eq!(rig.drain(subscriber).iter().map(String::len).collect::<Vec<_>>(), [3_000_000]);
    rig.publish("t", &"x".repeat(3_200_000), 0);
    assert!(rig.trouble("packet-too-large").contains("on `t` was dropped: `packetBytesMax` is 3145728"));
}

#[test]
fn an_idle_connection_with_a_filter_and_a_will_takes_under_four_kilobytes() {
    let mut rig = Rig::new();
    rig.subscriber(Hello { will: Some(("tele/lamp/LWT", &[])), ..clean("lamp") }, "cmnd/lamp/#", 1);
    assert!((500..4_000).contains(&rig.status().memory_bytes));
}

#[test]
fn all_invalid_records_of_a_client_are_kept() {
    let mut rig = Rig::new();
    let [noisy, other] = ["noisy", "other"].map(|id| rig.connect(clean(id)));
    rig.send(noisy, publish(0, 0, "number/a", "no number").repeat(150));
    rig.send(other, publish(0, 0, "number/a", "no number"));
    rig.live();
    assert_eq!(rig.bench.status(0).dead_letters, 151);
}

#[test]
fn idle_sessions_get_no_turn() {
    let mut rig = Rig::new();
    (0..200).for_each(|it| _ = rig.subscriber(clean(&it.to_string()), &format!("idle/{it}"), 0));
    let busy = rig.connect(clean("busy"));
    rig.subscriber(clean("reader"), "out/#", 0);
    let before = rig.status().turns;
    rig.send(busy, publish(QOS_1, 1, "in/a", "x"));
    rig.live();
    assert_eq!(
        rig.status().turns - before,
        4,
        "each of the two has a turn before the commit, and one after it"
    );
}

#[test]
fn stored_queues_count_with_their_copy_in_the_store() {
    let mut rig = Rig::with_settings(1, WorkerLimits { memory_bytes: 1_000_000, ..limits() }, MODULE, |_| ());
    let absent = rig.subscriber(persistent("s"), "t", 1);
    let publisher = rig.connect(clean("a"));
    rig.hang_up(absent);
    (1..=50).for_each(|id| rig.send(publisher, publish(QOS_1, id, "t", &"x".repeat(10_000))));
    let queued = rig.status().queued;
    assert!((30..=33).contains(&queued), "the intake closes at 65 %, but {queued} records are in");
    rig.wait(100);
    assert_eq!(rig.status().queued, 50);
}
