//! What clients publish, and when they hear that it counts.

use fogfun_core::value::key_group::Placement;

use super::*;
use crate::tests::bench::id_of;

#[test]
fn a_record_is_acknowledged_only_after_its_commit() {
    for workers in 1..=4 {
        let mut rig = Rig::with_settings(workers, limits(), MODULE, |_| ());
        let client = rig.connect(clean("a"));
        rig.send(client, [publish(QOS_1, 1, "in/a", "21.5"), PINGREQ.to_vec()].concat());
        assert_eq!(rig.heard(client), ["PINGRESP"]);
        // The record is still on its way to its function at the cut.
        rig.bench.commit();
        assert_eq!((rig.heard(client), rig.ear.take()), (vec!["PUBACK 1".to_owned()], vec![]));
        rig.crash_to(5 - workers);
        rig.live();
        assert_eq!(rig.ear.take(), ["a 21.5"]);
    }
}

#[test]
fn start_lets_newer_records_overtake_those_that_left_their_ingress() {
    let ingress = Placement::new(4).owner_of("test/in").0;
    let id = id_of(ingress % 3 + 1, 4);
    let mut rig = Rig::with_settings(4, WorkerLimits { channel_bytes: 1, ..limits() }, MODULE, |_| ());
    let client = rig.connect(clean("a"));
    (1..=40).for_each(|number| {
        rig.send(client, publish(QOS_1, number, &format!("in/{id}"), &number.to_string()))
    });
    for _ in 0..20 {
        rig.bench.pass(0, ingress);
        rig.bench.pass(ingress, 0);
    }
    rig.bench.commit();
    assert!(ingress != 0 && [0, ingress].iter().all(|at| rig.bench.workers[*at].channels.unsent_count() > 0));
    rig.crash_to(1);
    rig.live();
    assert_eq!(rig.ear.take(), Vec::from_iter((1..=40).map(|number| format!("{id} {number}"))));
}

#[test]
fn a_cut_without_a_commit_acknowledges_nothing() {
    let mut rig = Rig::new();
    let client = rig.connect(clean("a"));
    rig.send(client, publish(QOS_1 | RETAIN, 1, "t", "21.5"));
    rig.bench.cut();
    rig.bench.gather();
    rig.suspend(60);
    assert_eq!(rig.heard(client), NOTHING);
    rig.bench.tell_committed();
    assert_eq!(rig.heard(client), ["PUBACK 1"]);
}

#[test]
fn a_new_connection_inherits_no_acknowledgements() {
    let mut rig = Rig::new();
    let old = rig.connect(persistent("a"));
    rig.send(old, publish(QOS_1, 7, "in/a", "first"));
    let new = rig.begin(persistent("a"));
    assert_eq!(
        (rig.hears(new), rig.heard(old)),
        (vec!["CONNACK present".to_owned()], vec!["closed".to_owned()])
    );
}

#[test]
fn the_nearest_topic_is_the_one_that_was_misspelt() {
    let mut rig = Rig::new();
    for (topic, nearest) in [("number/a/b", "number/{id}"), ("im/a", "in/{id}"), ("numbr/a", "number/{id}")] {
        rig.publish(topic, "1", 0);
        assert_eq!(rig.status().nearest_topic.as_deref(), Some(nearest));
    }
}

#[test]
fn a_retained_record_is_unrouted_only_if_its_topic_looks_misspelt() {
    let mut rig = Rig::new();
    rig.publish("tele/plug/LWT", "online", RETAIN);
    assert_eq!(rig.status().unrouted, 0);

    rig.publish("numbr/a", "1", RETAIN);
    let status = rig.status();
    assert_eq!((status.unrouted, &*status.unrouted_topic, status.retained), (1, "`numbr/a`", 2));
}

#[test]
fn an_unrelated_topic_replaces_a_misspelt_one_only_after_ten_minutes() {
    let mut rig = Rig::new();
    rig.publish("numbr/a", "1", 0);
    rig.publish("tele/plug/STATE", "1", 0);
    let status = rig.status();
    assert_eq!((status.unrouted, &*status.unrouted_topic), (2, "`numbr/a`"));

    rig.wait(601_000);
    rig.publish("tele/plug/STATE", "1", 0);
    assert_eq!(rig.status().unrouted_topic, "`tele/plug/STATE`");
}

#[test]
fn a_refusal_keeps_its_place_among_the_acknowledgements() {
    let mut rig = Rig::new();
    let client = rig.connect(clean("a").v5());
    let records = [(QOS_1, "in/a"), (QOS_2, "$SYS/a"), (QOS_1, "im/a"), (QOS_1, "a\tb")];
    let records =
        records.into_iter().zip(1..).flat_map(|((flags, topic), id)| publish_5(flags, id, topic, &[], "x"));
    rig.send(client, [records.collect(), subscribe_5(&[], &[("$SYS/#", 0)])].concat());
    assert_eq!(rig.heard(client), ["SUBACK [0]"]);
    assert_eq!(rig.hears(client), ["PUBACK 1", "PUBREC 2 0x90", "PUBACK 3 0x10", "PUBACK 4 0x90"]);
    let status = rig.status();
    assert_eq!(
        (status.unrouted, &*status.unrouted_topic, status.nearest_topic),
        (1, "`im/a`", Some("in/{id}".into()))
    );
    assert!(rig.trouble("topic-refused").contains("`a\\tb`"));
    rig.send(client, publish_5(QOS_2, 2, "in/a", &[], "the id is free"));
    rig.live();
    assert_eq!(rig.ear.take(), ["a x", "a the id is free"]);
}

#[test]
fn a_release_is_durable_before_its_pubcomp() {
    let mut rig = Rig::new();
    let client = rig.connect(persistent("a"));
    rig.send(client, publish(QOS_2, 1, "in/a", "21.5"));
    assert_eq!(rig.hears(client), ["PUBREC 1"]);
    rig.send(client, ack(PUBREL, 1));
    assert_eq!(rig.heard(client), NOTHING);
    assert_eq!(rig.hears(client), ["PUBCOMP 1"]);
    rig.crash();
    let client = rig.connect(persistent("a"));
    rig.send(client, publish(QOS_2, 1, "in/a", "21.5"));
    rig.live();
    assert_eq!(rig.ear.take(), ["a 21.5"; 2]);
}

#[test]
fn a_qos_2_handshake_survives_a_takeover() {
    let mut rig = Rig::new();
    let client = rig.connect(persistent("a").v5());
    rig.send(client, publish_5(QOS_2, 1, "in/a", &[], "once"));
    rig.live();
    rig.bench.fold();
    rig.bench.sessions = fogfun_core::connector::io::SessionStart::TakeOver;
    rig.crash();
    let client = rig.connect(persistent("a").v5());
    rig.send(client, [publish_5(QOS_2, 1, "in/a", &[], "once"), ack(PUBREL, 1), ack(PUBREL, 1)].concat());
    assert_eq!(rig.hears(client), ["PUBREC 1", "PUBCOMP 1", "PUBCOMP 1 0x92"]);
    assert_eq!((rig.ear.take(), rig.status().repeats_without_dup), (vec!["a once".to_owned()], 1));
}

#[test]
fn a_new_record_under_a_used_packet_id_is_no_repeat() {
    let mut rig = Rig::new();
    let client = rig.connect(persistent("a"));
    rig.send(
        client,
        [(1, "one"), (1, "same connection"), (2, "two")]
            .map(|(id, it)| publish(QOS_2, id, "in/a", it))
            .concat(),
    );
    assert_eq!(rig.hears(client), ["PUBREC 1", "PUBREC 1", "PUBREC 2"]);
    let rebooted = rig.connect(persistent("a"));
    rig.send(rebooted, publish(QOS_2 | DUP, 1, "in/a", "new"));
    rig.wait(61_000);
    rig.send(rebooted, publish(QOS_2, 2, "in/a", "two"));
    rig.live();
    assert_eq!(rig.ear.take(), ["a one", "a two", "a new", "a two"]);
}

#[test]
fn a_repeat_that_waits_for_the_intake_ends_with_its_release() {
    let mut rig = Rig::new();
    let client = rig.connect(clean("a"));
    rig.send(client, publish(QOS_2, 1, "in/a", "once"));
    rig.live();
    rig.close_intake(true);
    rig.send(client, [publish(QOS_2 | DUP, 1, "in/a", "once"), ack(PUBREL, 1)].concat());
    rig.close_intake(false);
    assert_eq!(
        (rig.hears(client), rig.ear.take().len()),
        (vec!["PUBREC 1".to_owned(), "PUBCOMP 1".to_owned()], 1)
    );
}

#[test]
fn a_clean_start_forgets_unreleased_packet_ids() {
    let mut rig = Rig::new();
    for hello in [persistent("a"), clean("a"), clean("a")] {
        let client = rig.connect(hello);
        rig.send(client, publish(QOS_2, 1, "in/a", "same"));
        rig.live();
        assert_eq!(rig.status().clients[0].is_kept, !hello.is_clean, "a clean start ends the stored session");
    }
    assert_eq!(rig.ear.take(), ["a same"; 3]);
    assert!(rig.status().clients.iter().any(|client| client.uses_qos_2 && !client.is_kept));
    assert!(rig.status().clean_with_qos_2.is_some());
}

#[test]
fn unreleased_records_do_not_stall_their_client() {
    let mut rig = Rig::with(|config| config.receive_maximum = 5);
    let client = rig.connect(clean("a"));
    rig.send(client, (1..=300).flat_map(|id| publish(QOS_2, id, "in/a", "x")).collect::<Vec<_>>());
    rig.bench.commit();
    assert_eq!(rig.heard(client).len(), 5);
    assert_eq!(rig.hears(client).len(), 295);
    rig.send(client, (1..=300).flat_map(|id| ack(PUBREL, id)).collect::<Vec<_>>());
    assert_eq!((rig.hears(client).len(), rig.ear.take().len()), (300, 300));
}

#[test]
fn a_resumed_session_may_resend_its_whole_backlog() {
    let mut rig = Rig::with(|config| config.receive_maximum = 5);
    for last in ["closed", "PUBREC 60"] {
        let client = rig.connect(persistent("bridge").v5());
        rig.send(client, (1..=60).flat_map(|id| publish_5(QOS_2, id, "in/a", &[], "x")).collect::<Vec<_>>());
        let heard = rig.hears(client);
        assert!(
            heard.last().unwrap() == last && (last != "closed" || heard.contains(&"DISCONNECT 0x93".into())),
            "{heard:?}"
        );
    }
    assert_eq!(rig.ear.take().len(), 60);
}

#[test]
fn with_qos_1_a_record_is_a_repeat_until_its_puback() {
    let mut rig = Rig::new();
    let client = rig.connect(clean("a"));
    for _ in 0..2 {
        rig.send(client, [QOS_1, QOS_1 | DUP].map(|flags| publish(flags, 1, "in/a", "x")).concat());
        assert_eq!((rig.hears(client), rig.ear.take().len()), (vec!["PUBACK 1".to_owned()], 1));
    }
}

#[test]
fn an_alias_is_resolved_when_its_record_is_read() {
    let mut rig = Rig::new();
    let client = rig.connect(clean("a").v5());
    rig.close_intake(true);
    rig.send(
        client,
        [("in/a", "1"), ("", "2"), ("in/b", "3")]
            .map(|(topic, it)| publish_5(0, 0, topic, &[35, 0, 16], it))
            .concat(),
    );
    rig.send(client, DISCONNECT);
    rig.close_intake(false);
    rig.live();
    let mut heard = rig.ear.take();
    heard.sort();
    assert_eq!(heard, ["a 1", "a 2", "b 3"]);
}

#[test]
fn a_large_record_is_a_dead_letter_and_beyond_a_mebibyte_it_is_skipped() {
    let mut rig = Rig::new();
    let watcher = rig.subscriber(clean("watcher"), "in/#", 0);
    let client = rig.connect(clean("a"));
    let records = [(1, 400_000), (2, 3_000_000), (3, 1)]
        .map(|(id, bytes)| publish(QOS_1, id, "in/a", &"x".repeat(bytes)));
    for bytes in records.concat().chunks(100_000) {
        rig.send(client, bytes);
    }
    assert_eq!(rig.hears(client), ["PUBACK 1", "PUBACK 2", "PUBACK 3"]);
    assert_eq!(rig.drain(watcher).iter().map(String::len).collect::<Vec<_>>(), [400_000, 1]);
    assert_eq!((rig.bench.status(0).dead_letters, rig.ear.take()), (2, vec!["a x".to_owned()]));
    assert!(rig.trouble("packet-too-large").contains("`in/a`"));
}

#[test]
fn records_that_the_listener_refuses_count_as_dropped() {
    let mut rig = Rig::new();
    rig.publish("$own", "x", 0);
    rig.publish("t", &"x".repeat(2_000_000), 0);
    assert_eq!(rig.status().dropped, 2);
}

#[test]
fn a_closed_intake_pauses_only_the_client_that_floods() {
    let mut rig = Rig::new();
    let [flood, modest] = ["flood", "modest"].map(|id| rig.connect(Hello { keep_alive: 10, ..clean(id) }));
    rig.close_intake(true);
    rig.send(flood, (1..=500).flat_map(|id| publish(QOS_1, id, "in/a", "x")).collect::<Vec<_>>());
    rig.send(modest, publish(QOS_1, 1, "in/b", "x"));
    for _ in 0..10 {
        rig.wait(10_000);
        rig.send(modest, PINGREQ);
        assert_eq!(rig.heard(modest), ["PINGRESP"]);
    }
    assert!(rig.sockets[flood].is_paused && !rig.sockets[modest].is_paused && rig.ear.take().is_empty());
    rig.close_intake(false);
    assert_eq!(
        (rig.hears(flood).len(), rig.heard(modest).len(), rig.sockets[flood].is_paused),
        (500, 1, false)
    );
}

#[test]
fn a_closed_intake_on_the_worker_of_an_ingress_holds_records_back() {
    let mut rig = Rig::with_settings(4, limits(), MODULE, |_| ());
    let owner = fogfun_core::value::key_group::Placement::new(4).owner_of("test/in").0;
    assert_ne!(owner, 0);
    let client = rig.connect(clean("a"));
    for (is_full, heard) in [(true, 0), (false, 1)] {
        rig.bench.tell(owner, WorkerInput::Broadcast(Broadcast::LogFull(is_full)));
        for broadcast in std::mem::take(&mut rig.bench.broadcasts) {
            rig.bench.tell(0, WorkerInput::Broadcast(broadcast));
        }
        if is_full {
            rig.send(client, publish(QOS_1, 1, "in/a", "x"));
        }
        assert_eq!(rig.hears(client).len(), heard);
    }
}

/// paho sends its whole queue after a reconnection, and again if it has missed the acknowledgements.
#[test]
fn a_resent_queue_with_message_ids_counts_once() {
    const QUEUE: u16 = 1_500;
    let module = MODULE.replace("format: text, targets", "format: text, messageId: {property: n}, targets");
    for (workers, pause_ms) in [(1, 0), (2, 200)] {
        let mut rig = Rig::with_settings(workers, limits(), &module, |_| ());
        for sent in [QUEUE / 2, QUEUE, QUEUE] {
            rig.crash();
            rig.suspend(600);
            let client = rig.connect(clean("till").v5());
            for number in 1..=sent {
                let property = [vec![0x26], text("n"), text(&number.to_string())].concat();
                rig.send(client, publish_5(QOS_1, number, "in/a", &property, "sale"));
                if number % 10 == 0 {
                    rig.wait(pause_ms);
                }
            }
            assert_eq!(rig.heard(client).len(), usize::from(sent));
        }
        assert_eq!(rig.ear.take().len(), usize::from(QUEUE));
    }
}
