//! Retained values: when they are written, what they may take, and that no subscriber ends with an old one.

use super::*;

/// Retains 200 values of 1,000 bytes below `t/`, which are more than a subscriber gets at once.
fn retain_many(rig: &mut Rig) -> usize {
    let publisher = rig.connect(clean("publisher"));
    for number in 100..300 {
        rig.send(publisher, publish(QOS_1 | RETAIN, number, &format!("t/{number}"), &"o".repeat(1_000)));
    }
    rig.live();
    publisher
}

fn last_of(payloads: &[String]) -> Vec<&str> {
    payloads.iter().map(|payload| &payload[..3]).filter(|payload| *payload != "ooo").collect()
}

#[test]
fn a_log_that_is_retained_with_qos_0_is_written_every_ten_seconds() {
    let mut rig = Rig::new();
    let device = rig.connect(clean("esphome"));
    let mut commits = 0;
    for line in 0..250 {
        let before = rig.bench.log_bytes();
        rig.send(device, publish(RETAIN, 0, "debug", &line.to_string()));
        rig.wait(100);
        commits += usize::from(before < rig.bench.log_bytes());
    }
    assert_eq!(commits, 2);
    let late = rig.subscriber(clean("late"), "debug", 0);
    assert_eq!(rig.drain(late), ["249"]);
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(embassy_time::Instant::MAX)));
    rig.live();
    rig.crash();
    let later = rig.subscriber(clean("later"), "debug", 0);
    assert_eq!(rig.drain(later), ["249"]);
}

#[test]
fn an_acknowledged_delete_is_durable_although_qos_0_has_deleted_first() {
    let mut rig = Rig::new();
    rig.publish("t", "x", RETAIN);
    let client = rig.connect(clean("a"));
    rig.send(client, [publish(RETAIN, 0, "t", ""), publish(QOS_1 | RETAIN, 1, "t", "")].concat());
    assert_eq!(rig.hears(client), ["PUBACK 1"]);
    rig.crash();
    assert_eq!(rig.status().retained, 0);
}

#[test]
fn values_wait_in_memory_while_storage_has_no_room() {
    let mut rig = Rig::new();
    ["a", "c", "d"].iter().for_each(|topic| rig.publish(topic, topic, RETAIN));
    rig.bench.fold();
    let client = rig.connect(clean("device"));
    rig.close_intake(true);
    for (topic, payload) in [("b", "B"), ("c", "C"), ("d", ""), ("e", "e"), ("e", ""), ("e", "E")] {
        rig.send(client, publish(RETAIN, 0, topic, payload));
    }
    let during = rig.subscriber(clean("during"), "#", 0);
    assert_eq!(rig.drain(during), ["a", "B", "C", "E"]);
    assert_eq!(rig.status().retained, 4);
    rig.close_intake(false);
    rig.wait(10_100);
    let bytes = rig.status().retained_bytes;
    rig.crash();
    let after = rig.subscriber(clean("after"), "#", 0);
    assert_eq!(rig.drain(after), ["a", "B", "C", "E"]);
    assert_eq!(rig.status().retained_bytes, bytes);
}

#[test]
fn a_burst_of_values_waits_for_storage_unless_that_is_stuck() {
    for (closed_ms, is_whole) in [(900, true), (1_200, false)] {
        let mut rig = Rig::with(|config| config.memory_bytes = 400_000);
        let subscriber = rig.subscriber(clean("s"), "lamp", 0);
        let bridge = rig.connect(clean("bridge"));
        rig.close_intake(true);
        let values = (0..150).flat_map(|it| publish(RETAIN, 0, &format!("t/{it}"), &"x".repeat(1_000)));
        rig.send(bridge, values.chain(publish(0, 0, "lamp", "on")).collect::<Vec<_>>());
        rig.wait(closed_ms);
        assert_eq!(rig.heard(subscriber).is_empty(), is_whole);
        rig.close_intake(false);
        rig.wait(100);
        assert_eq!(rig.status().retained == 150, is_whole);
        assert_eq!(rig.bench.events_of("retained-unwritten").is_empty(), is_whole);
    }
}

#[test]
fn values_that_grow_stay_within_their_quota_and_leave_no_old_value() {
    let mut rig = Rig::with(|config| config.stored_bytes_max = 10_000);
    for payload in ["small".to_owned(), "x".repeat(3_000)] {
        (0..5).for_each(|number| rig.publish(&format!("t/{number}"), &payload, RETAIN));
    }
    assert!(rig.status().retained_bytes <= 10_000 && rig.trouble("retained-full").contains("`t/4`"));
    let late = rig.subscriber(clean("late"), "t/#", 0);
    assert_eq!(rig.drain(late).iter().map(String::len).collect::<Vec<_>>(), [3_000; 3]);
}

#[test]
fn a_live_record_never_overtakes_the_retained_value_of_its_topic() {
    for (hello, qos) in [(clean("s"), 0), (clean("s"), 1), (persistent("s"), 1)] {
        let mut rig = Rig::new();
        let publisher = retain_many(&mut rig);
        rig.publish("t/window", "OLD", RETAIN);
        let client = rig.connect(hello);
        rig.sockets[client].is_stalled = true;
        rig.send(client, subscribe(&[("t/#", qos)]));
        rig.send(
            publisher,
            [publish(0, 0, "t/window", "NEW"), publish(QOS_1, 1, "t/window", "END")].concat(),
        );
        rig.live();
        rig.sockets[client].is_stalled = false;
        rig.sockets[client].bytes.drain(..5);
        let payloads = rig.drain(client);
        assert_eq!((last_of(&payloads), payloads.len()), (vec!["OLD", "NEW", "END"], 203));
    }
}

#[test]
fn a_value_that_was_sent_ahead_does_not_follow_again_after_a_crash() {
    let mut rig = Rig::new();
    retain_many(&mut rig);
    rig.publish("t/window", "OLD", RETAIN);
    let client = rig.subscriber(persistent("s"), "t/#", 1);
    rig.hang_up(client);
    rig.publish("t/window", "NEW", 0);
    rig.crash();
    let client = rig.connect(persistent("s"));
    let payloads = rig.drain(client);
    assert_eq!((last_of(&payloads), payloads.len()), (vec!["OLD", "NEW"], 202));
}

#[test]
fn a_reading_that_too_many_records_overtake_ends_and_says_so() {
    let mut rig = Rig::new();
    let publisher = retain_many(&mut rig);
    let client = rig.connect(clean("s"));
    rig.sockets[client].is_stalled = true;
    rig.send(client, subscribe(&[("t/#", 0)]));
    (290..300).for_each(|number| rig.send(publisher, publish(0, 0, &format!("t/{number}"), "NEW")));
    assert!(rig.trouble("client-queue-full").contains("retained values too slowly"));
    rig.sockets[client].is_stalled = false;
    assert_eq!(rig.drain(client).last().unwrap(), "NEW");
}

#[test]
fn slow_subscribers_share_one_large_value_which_counts() {
    let mut rig = Rig::new();
    rig.publish("devices", &"x".repeat(900_000), RETAIN);
    for number in 0..30 {
        let client = rig.connect(clean(&number.to_string()));
        rig.sockets[client].is_stalled = true;
        rig.send(client, subscribe(&[("devices", 0)]));
    }
    let status = rig.status();
    assert!((900_000..1_000_000).contains(&status.memory_bytes), "{}", status.memory_bytes);
    assert_eq!((status.connected, status.sent), (30, 30));
}

#[test]
fn stalled_readers_of_large_values_make_room_for_one_that_reads() {
    let mut rig = Rig::with(|config| config.memory_bytes = 4 << 20);
    (0..12).for_each(|number| {
        rig.publish(&format!("camera/{number}"), &format!("{number:x}").repeat(900_000), RETAIN)
    });
    for number in 0..12 {
        let client = rig.connect(clean(&number.to_string()));
        rig.sockets[client].is_stalled = true;
        rig.send(client, subscribe(&[(&format!("camera/{number}"), 0)]));
        rig.wait(300);
        assert!(rig.status().memory_bytes <= 4 << 20);
    }
    let reader = rig.subscriber(clean("reader"), "camera/#", 0);
    rig.wait(2_000);
    assert_eq!(rig.drain(reader).len(), 12);
    assert!(rig.trouble("client-too-slow").contains("too slowly"));
}

#[test]
fn a_value_that_is_too_large_removes_the_older_one() {
    let mut rig = Rig::new();
    rig.publish("devices", "old", RETAIN);
    rig.publish("devices", &"x".repeat(2_000_000), RETAIN);
    assert!(rig.trouble("packet-too-large").contains("`devices`"));
    assert_eq!(rig.status().retained, 0);
}

#[test]
fn a_filter_that_overlaps_another_gets_retained_and_new_records_once_and_leaves_the_other_alone() {
    let mut rig = Rig::new();
    rig.publish("in/status", "old", RETAIN);
    rig.live();
    assert_eq!(rig.ear.take(), ["status old"]);

    let overlapping = MODULE.replace("number/{id}', format: number", "{id}/status', format: text");
    // The result `out/status` would match the new filter too.
    rig.change_module(&overlapping.replace("out/{caller.id}", "out/{caller.id}/text"));
    rig.live();
    assert_eq!(rig.ear.take(), ["in old"]);
    rig.publish("in/status", "new", 0);
    rig.live();
    assert_eq!(rig.ear.take(), ["status new", "in new"]);
}
