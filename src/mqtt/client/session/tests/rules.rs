//! One test for each rule of the session. The test acts as the broker.

use super::bench::*;
use super::*;

#[test]
fn an_incarnation_is_durable_before_subscribe() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]));
    bench.connack(false);
    assert!(matches!(bench.said()[..], [Packet::Connect(_)]));
    bench.sync();
    assert!(matches!(bench.said()[..], [Packet::Subscribe { id: 65_535, .. }]));
}

#[test]
fn an_incarnation_is_durable_before_subscribe_on_the_next_connection_too() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]));
    bench.connack(false);
    bench.lose_connection();
    bench.connack(true);
    assert!(matches!(bench.said()[..], [Packet::Connect(_)]));
    bench.sync();
    assert!(matches!(bench.said()[..], [Packet::Subscribe { id: 65_535, .. }]));
}

#[test]
fn a_release_that_the_broker_does_not_know_is_reported_if_it_was_before_the_start() {
    let mut first = speaker_that_released();
    // Without a restart or an unanswered CONNECT, a lost session would be noticed. So only PUBCOMP was lost.
    let mut same =
        Bench::recover(egress(Protocol::V5, Qos::ExactlyOnce), SessionStart::Resume, first.log.clone());
    first.lose_connection();
    first.connack(true);
    first.receive(&Packet::PubComp { id: 1, reason: 0x92 });
    assert!(!first.events.contains(&"release-unproven"));
    same.connack(true);
    let pubrel = |id| Packet::PubRel { id, reason: 0 };
    assert_eq!(same.said()[1..], [pubrel(65_535), pubrel(1)]);
    same.receive(&Packet::PubComp { id: 65_535, reason: 0x92 });
    same.receive(&Packet::PubComp { id: 1, reason: 0x92 });
    assert_eq!(same.events, ["release-unproven"]);
    assert_eq!(same.session.status().outbox_entries, 0, "it is not sent again");
}

#[test]
fn behind_a_connect_that_nothing_answers_the_session_may_be_another() {
    let mut egress = speaker_that_released();
    let mut ingress = listener();
    for bench in [&mut egress, &mut ingress] {
        bench.connect_in_vain();
        bench.said();
        bench.connack(true);
    }
    egress.receive(&Packet::PubComp { id: 1, reason: 0x92 });
    assert!(egress.events.contains(&"release-unproven"));
    assert!(matches!(ingress.said()[..], [Packet::Connect(_), Packet::Subscribe { .. }]));
}

#[test]
fn a_connect_that_nothing_answered_may_arrive_behind_the_next_one() {
    let mut egress = speaker_that_released();
    let mut ingress = listener();
    for bench in [&mut egress, &mut ingress] {
        bench.connect_in_vain();
        for _ in 0..2 {
            bench.connack(true);
            bench.lose_connection();
        }
        bench.said();
        bench.connack(true);
    }
    egress.receive(&Packet::PubComp { id: 1, reason: 0x92 });
    assert!(egress.events.contains(&"release-unproven"));
    assert!(matches!(ingress.said()[..], [Packet::Connect(_), Packet::Subscribe { .. }]));
}

#[test]
fn dropped_subscriptions_are_unsubscribed() {
    let first = listener();
    let mut other =
        Bench::recover(ingress(Protocol::V5, Qos::ExactlyOnce, &["new"]), SessionStart::Resume, first.log);
    other.connack(true);
    let filters = vec!["in/+".to_owned()];
    assert_eq!(other.said()[1..], [Packet::Unsubscribe { id: 65_535, filters }]);
    other.receive(&Packet::UnsubAck { id: 65_535, reasons: vec![0] });
    assert!(matches!(&other.said()[..], [Packet::Subscribe { filters, .. }] if filters[0].filter == "new"));
}

#[test]
fn a_refused_subscription_is_reported_and_asked_again_later() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["a", "b"]));
    bench.connack(false);
    bench.sync();
    bench.said();
    bench.receive(&Packet::SubAck { id: 65_535, reasons: vec![0x87, 1] });
    assert_eq!(bench.events, ["subscription-refused", "qos-granted-lower"]);
    let status = bench.session.status();
    assert_eq!(status.subscriptions_refused.len(), 1, "{status:?}");
    assert!(status.last_error.unwrap().contains("QoS 1 instead of 2"));
    assert_eq!(bench.said(), []);
    for _ in 0..20 {
        bench.receive(&Packet::PingResp);
        bench.timeout();
    }
    assert!(bench.said().iter().any(|packet| matches!(packet,
        Packet::Subscribe { filters, .. } if filters.len() == 1 && filters[0].filter == "a")));
}

#[test]
fn pubrec_waits_for_the_commit_and_pubcomp_for_the_sync() {
    let mut bench = listener();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    assert!(bench.session.is_dirty());
    bench.cut();
    assert_eq!(bench.said(), []);
    bench.input(ConnectorInput::Committed { epoch: Epoch(1) });
    assert_eq!(bench.said(), [PUBREC_7]);
    bench.receive(&PUBREL_7);
    assert_eq!(bench.said(), []);
    bench.sync();
    assert_eq!(bench.said(), [PUBCOMP_7]);
    assert!(!bench.session.is_dirty());
}

#[test]
fn pubrel_waits_50_ms_unless_half_the_window_is_owed() {
    let mut bench = listener();
    for id in 1..=5 {
        bench.publish_in(id, Qos::ExactlyOnce, false, "x");
    }
    bench.commit();
    for id in 1..=5 {
        bench.receive(&Packet::PubRel { id, reason: 0 });
        let wait = if id < 5 { Duration::from_millis(50) } else { Duration::from_ticks(0) };
        assert_eq!(bench.records.last().unwrap().1, bench.now + wait, "id {id}");
    }
}

#[test]
fn a_repeat_of_an_accepted_id_is_not_processed_again() {
    for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let mut bench = listener();
        bench.publish_in(7, qos, false, "x");
        bench.lose_connection();
        bench.commit();
        assert_eq!(bench.said(), [], "the PUBLISH has not come on this connection");
        bench.connack(true);
        bench.said();
        bench.publish_in(7, qos, true, "x");
        assert_eq!(bench.published.len(), 1);
        let expected = if qos == Qos::ExactlyOnce { PUBREC_7 } else { Packet::PubAck { id: 7, reason: 0 } };
        assert_eq!(bench.said(), [expected]);
    }
}

#[test]
fn a_repeat_of_a_record_that_is_not_committed_is_not_acknowledged() {
    for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let mut bench = listener();
        bench.publish_in(7, qos, false, "x");
        bench.lose_connection();
        bench.connack(true);
        bench.said();

        bench.publish_in(7, qos, true, "x");
        assert_eq!(bench.said(), [], "a crash would lose the record");

        bench.commit();
        let expected = if qos == Qos::ExactlyOnce { PUBREC_7 } else { Packet::PubAck { id: 7, reason: 0 } };
        assert_eq!(bench.said(), [expected]);
        assert_eq!(bench.published.len(), 1);
    }
}

#[test]
fn an_unknown_pubrel_is_answered_not_found() {
    let mut bench = listener();
    bench.receive(&PUBREL_7);
    assert_eq!(bench.said(), [Packet::PubComp { id: 7, reason: 0x92 }]);
    assert!(!bench.closed);
}

#[test]
fn the_duplicate_filter_drops_a_repeat_until_the_broker_has_our_pubcomp() {
    let mut bench = listener();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    bench.commit();
    bench.receive(&PUBREL_7);
    bench.sync();
    bench.lose_connection();
    bench.connack(true);
    bench.publish_in(7, Qos::ExactlyOnce, true, "x");
    assert_eq!((bench.published.len(), bench.events.last()), (1, Some(&"guard-hit")));
    bench.receive(&PUBREL_7);
    bench.said();
    let completed = bench.now;
    while !bench.said().contains(&Packet::PingReq) {
        bench.timeout();
    }
    assert_eq!(bench.now, completed + Duration::from_millis(500));
    bench.receive(&Packet::PingResp);
    bench.publish_in(7, Qos::ExactlyOnce, true, "x");
    assert_eq!(bench.published.len(), 2, "an equal reading is not swallowed");
}

#[test]
fn a_pingresp_does_not_prove_a_pubcomp_that_was_repeated_after_its_pingreq() {
    let mut bench = listener();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    bench.commit();
    bench.receive(&PUBREL_7);
    bench.sync();
    while !bench.said().contains(&Packet::PingReq) {
        bench.timeout();
    }

    bench.receive(&PUBREL_7);
    bench.receive(&Packet::PingResp);
    bench.publish_in(7, Qos::ExactlyOnce, true, "x");
    assert_eq!(bench.published.len(), 1);
}

#[test]
fn a_record_that_ends_each_connection_is_refused_although_no_other_follows_it() {
    let mut bench = speaker();
    bench.send(out(Qos::AtLeastOnce, "forbidden"));
    bench.commit();
    for _ in 0..20 {
        if bench.refused.is_empty() {
            bench.lose_connection();
            bench.connack(true);
            bench.wait(Duration::from_secs(2));
        }
    }
    assert_eq!(bench.refused.len(), 1);
}

#[test]
fn an_equal_reading_under_a_reused_id_is_not_swallowed() {
    let mut bench = listener();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    bench.commit();
    bench.receive(&PUBREL_7);
    bench.sync();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    assert_eq!(bench.published.len(), 2);
}

#[test]
fn a_crash_brings_back_no_handshake_whose_packet_id_was_reused() {
    let mut bench = listener();
    for payload in ["x", "y"] {
        bench.publish_in(7, Qos::ExactlyOnce, false, payload);
        bench.commit();
    }
    let ingress = || ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
    let mut restarted = Bench::recover(ingress(), SessionStart::Resume, bench.log);
    assert_eq!(restarted.session.inbound.window.count(), 1);

    restarted.ready(true);
    restarted.publish_in(7, Qos::ExactlyOnce, true, "y");
    restarted.commit();
    assert_eq!(restarted.published.len(), 0);
    let is_deletion = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
        value.is_none() && matches!(Key::decode(key).unwrap(), Key::Accepted { number: 0, .. })
    };
    assert!(restarted.log.iter().any(is_deletion));

    let again = Bench::recover(ingress(), SessionStart::Resume, restarted.log);
    assert_eq!((again.session.inbound.window.count(), again.session.status().accepted_unfinished), (1, 1));
}

#[test]
fn nothing_is_published_before_its_commit_and_pubrel_waits_for_the_sync() {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "x"));
    bench.send(out(Qos::AtMostOnce, "y"));
    bench.cut();
    assert_eq!(bench.said(), []);
    bench.input(ConnectorInput::Committed { epoch: Epoch(1) });
    let said = bench.said();
    assert_eq!(publishes(&said), [(false, 1, "x".into()), (false, 0, "y".into())]);
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    assert_eq!(bench.said(), []);
    assert_eq!(bench.records.last().unwrap().1, bench.now, "PUBREC is urgent");
    bench.sync();
    assert_eq!(bench.said(), [Packet::PubRel { id: 1, reason: 0 }]);
    bench.receive(&Packet::PubComp { id: 1, reason: 0 });
    assert_eq!(bench.session.status().outbox_entries, 0);
}

#[test]
fn a_restart_continues_each_entry_where_it_was() {
    let mut bench = speaker();
    for payload in ["a", "b", "c"] {
        bench.send(out(Qos::ExactlyOnce, payload));
    }
    bench.commit();
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    bench.sync();
    bench.receive(&Packet::PubComp { id: 1, reason: 0 });
    bench.receive(&Packet::PubRec { id: 2, reason: 0 });
    let config = egress(Protocol::V5, Qos::ExactlyOnce);
    let mut again = Bench::recover(config, SessionStart::Resume, bench.log);
    again.connack(true);
    let said = again.said();
    let pubrel = |id| Packet::PubRel { id, reason: 0 };
    assert_eq!(said[1..3], [pubrel(65_535), pubrel(2)]);
    assert_eq!(publishes(&said), [(false, 3, "c".into())]);
    assert_eq!(said.len(), 4);
}

#[test]
fn a_restart_keeps_the_numbers_behind_an_entry_that_was_finished_early() {
    let mut bench = speaker();
    for payload in ["a", "b", "c"] {
        bench.send(out(Qos::AtLeastOnce, payload));
    }
    bench.commit();
    bench.receive(&Packet::PubAck { id: 2, reason: 0 });
    // The session entry is written, but the frame that deletes the outbox entry is not.
    bench.timeout();
    let config = egress(Protocol::V5, Qos::AtLeastOnce);
    let mut again = Bench::recover(config, SessionStart::Resume, bench.log);
    again.connack(true);
    assert_eq!(publishes(&again.said()), [(false, 1, "a".into()), (false, 3, "c".into())]);
}

#[test]
fn what_is_outstanding_spans_at_most_the_window() {
    let mut bench = speaker();
    for _ in 0..30 {
        bench.send(out(Qos::AtLeastOnce, "x"));
    }
    bench.commit();
    assert_eq!(publishes(&bench.said()).len(), 20);
    bench.receive(&Packet::PubAck { id: 2, reason: 0 });
    assert_eq!(bench.said(), [], "the first is unfinished");
    bench.receive(&Packet::PubAck { id: 1, reason: 0 });
    assert_eq!(publishes(&bench.said()).len(), 2);
}

#[test]
fn a_refused_entry_is_a_dead_letter_of_the_working_epoch_and_stalls_nothing() {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.send(out(Qos::ExactlyOnce, "b"));
    bench.commit();
    bench.receive(&Packet::PubRec { id: 1, reason: 0x87 });
    assert_eq!(bench.refused, ["the broker says 0x87, not authorized"]);
    assert!(bench.session.is_dirty());
    bench.said();
    bench.receive(&Packet::PubRec { id: 2, reason: 0 });
    bench.sync();
    assert_eq!(bench.said(), [Packet::PubRel { id: 2, reason: 0 }]);
    let log_before = bench.log.len();
    bench.cut();
    let deleted: Vec<_> = bench.log[log_before..].iter().filter(|(_, value)| value.is_none()).collect();
    assert_eq!(deleted.len(), 1);
    let config = egress(Protocol::V5, Qos::ExactlyOnce);
    let again = Bench::recover(config, SessionStart::Resume, bench.log);
    assert_eq!(again.session.status().outbox_entries, 1, "only b is left");
}

#[test]
fn what_the_broker_cannot_take_is_refused_unsent_or_lowered() {
    let mut bench = Bench::new(egress(Protocol::V5, Qos::ExactlyOnce));
    bench.connack_with(false, 20, Qos::AtLeastOnce, Some(60));
    bench.sync();
    bench.said();
    let long = "0123456789012345678901234567890123456789012345678901234567890123456789";
    bench.send(out(Qos::ExactlyOnce, long));
    bench.send(out(Qos::ExactlyOnce, "b"));
    bench.commit();
    assert_eq!(publishes(&bench.said()), [(false, 2, "b".into())]);
    assert_eq!(bench.refused.len(), 1);
    bench.receive(&Packet::PubAck { id: 2, reason: 0 });
    bench.commit();
    assert_eq!(bench.session.status().outbox_entries, 0);
}

#[test]
fn what_no_packet_can_carry_is_refused_wherever_it_came_from() {
    let long = "x".repeat(65_536);
    let of = |topic: &str, name: &str, value: &str| OutboxRecord {
        properties: vec![(name.into(), value.into())],
        ..OutboxRecord::new(topic, b"a", Qos::ExactlyOnce)
    };
    let records = [
        of(&long, "name", "value"),
        of("out", &long, "value"),
        of("out", "name", &long),
        of("out", "response-topic", &long),
        of("out", "correlation-data", &long),
    ];
    let mut bench = speaker();
    for record in records.clone() {
        bench.send(record);
    }
    bench.send(out(Qos::ExactlyOnce, "b"));
    bench.cut();
    // An older version wrote these records to the log, and the next start recovers them.
    let config = egress(Protocol::V5, Qos::ExactlyOnce);
    let mut again = Bench::recover(config, SessionStart::Resume, bench.log);
    again.connack(true);
    assert_eq!(again.refused.len(), records.len());
    assert_eq!(publishes(&again.said()), [(false, 6, "b".into())]);
}

#[test]
fn a_lost_session_is_a_new_incarnation_and_unfinished_output_is_put_again() {
    let mut bench = speaker();
    for payload in ["a", "b"] {
        bench.send(out(Qos::ExactlyOnce, payload));
    }
    bench.commit();
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    bench.sync();
    bench.receive(&Packet::PubComp { id: 1, reason: 0 });
    bench.lose_connection();
    bench.connack(false);
    bench.sync();
    assert!(bench.events.contains(&"session-lost"));
    assert_eq!(publishes(&bench.said()), [], "not before it is committed under the new number");
    // Both before and after that commit, a restart knows what is unfinished.
    let config = || egress(Protocol::V5, Qos::ExactlyOnce);
    let mut early = Bench::recover(config(), SessionStart::Resume, bench.log.clone());
    early.connack(true);
    early.commit();
    assert_eq!(publishes(&early.said()), [(false, 1, "b".into())]);
    bench.commit();
    assert_eq!(publishes(&bench.said()), [(false, 1, "b".into())]);
    let late = Bench::recover(config(), SessionStart::Resume, bench.log);
    assert_eq!(late.session.status().outbox_entries, 1);
}

#[test]
fn a_lost_session_forgets_what_was_accepted() {
    let mut bench = listener();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    bench.commit();
    bench.lose_connection();
    bench.ready(false);
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    assert_eq!(bench.published.len(), 2);
    bench.commit();
    let again =
        Bench::recover(ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]), SessionStart::Resume, bench.log);
    assert_eq!(again.session.status().accepted_unfinished, 1);
}

#[test]
fn a_clean_start_reuses_no_forgotten_number() {
    let mut bench = listener();
    for id in [7, 8] {
        bench.publish_in(id, Qos::ExactlyOnce, false, "x");
    }
    bench.commit();
    let ingress = || ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
    let mut clean = Bench::recover(ingress(), SessionStart::Clean, bench.log);
    clean.ready(true);
    for id in [9, 10, 11] {
        clean.publish_in(id, Qos::ExactlyOnce, false, "y");
    }
    clean.commit();
    let again = Bench::recover(ingress(), SessionStart::Resume, clean.log);
    assert_eq!(again.session.status().accepted_unfinished, 3);
}

/// The log after damage that has taken only the `Session` value.
fn without_session_value(mut bench: Bench) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    bench.log.retain(|(key, _)| !matches!(Key::decode(key), Some(Key::Session { .. })));
    bench.log
}

#[test]
fn an_ingress_that_has_lost_its_incarnation_does_not_reuse_it() {
    let mut bench = listener();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    bench.commit();
    let ingress = || ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);

    let mut repaired = Bench::recover(ingress(), SessionStart::Clean, without_session_value(bench));
    repaired.ready(true);
    repaired.publish_in(8, Qos::ExactlyOnce, false, "y");
    repaired.commit();

    let status = Bench::recover(ingress(), SessionStart::Resume, repaired.log).session.status();
    assert_eq!((status.incarnation, status.accepted_unfinished), (2, 1));
}

#[test]
fn an_egress_that_has_lost_its_incarnation_does_not_reuse_it() {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.commit();
    let egress = egress(Protocol::V5, Qos::ExactlyOnce);

    let mut repaired = Bench::recover(egress, SessionStart::Clean, without_session_value(bench));
    repaired.ready(false);
    repaired.commit();

    assert_eq!(publishes(&repaired.said()), [(false, 1, "a".into())]);
    assert_eq!(repaired.session.status().incarnation, 2);
}

#[test]
fn a_session_that_has_lost_its_progress_does_not_go_through_all_earlier_numbers() {
    let number = 1 << 60;
    let renumbered = |bench: Bench| {
        let entries = bench.log.into_iter().filter_map(|(key, value)| match Key::decode(&key)? {
            Key::Accepted { id, incarnation, .. } => {
                Some((Key::Accepted { id, incarnation, number }.to_vec(), value))
            }
            Key::Outbox { id, incarnation, .. } => {
                Some((Key::Outbox { id, incarnation, number }.to_vec(), value))
            }
            _ => None,
        });
        entries.collect()
    };

    let mut bench = listener();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    bench.commit();
    let ingress = ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
    let repaired = Bench::recover(ingress, SessionStart::Clean, renumbered(bench));
    assert_eq!(repaired.session.status().accepted_unfinished, 0);

    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.commit();
    let egress = egress(Protocol::V5, Qos::ExactlyOnce);
    let mut repaired = Bench::recover(egress, SessionStart::Clean, renumbered(bench));
    repaired.ready(false);
    repaired.commit();
    assert_eq!(publishes(&repaired.said()), [(false, 1, "a".into())]);
}

#[test]
fn a_clean_start_empties_what_the_broker_knows_of_an_egress() {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.commit();
    let mut clean = Bench::recover(egress(Protocol::V5, Qos::ExactlyOnce), SessionStart::Clean, bench.log);
    clean.connack(false);
    assert!(matches!(&clean.said()[0], Packet::Connect(connect) if connect.clean_start));
    clean.sync();
    clean.commit();
    assert_eq!(publishes(&clean.said()), [(false, 1, "a".into())]);
    let mut old = Bench::new(egress(Protocol::V311, Qos::ExactlyOnce));
    old.connack(false);
    assert!(old.closed, "a clean session of 3.1.1 is thrown away first");
    old.connack(false);
    let said = old.said();
    assert!(matches!(said.last(), Some(Packet::Connect(connect)) if !connect.clean_start));
}

#[test]
fn a_clean_start_is_clean_until_the_broker_has_answered() {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.commit();
    let egress = || egress(Protocol::V5, Qos::ExactlyOnce);
    let mut clean = Bench::recover(egress(), SessionStart::Clean, bench.log);
    // The first frame is durable, and the board crashes before it reaches the broker.
    clean.commit();
    let mut again = Bench::recover(egress(), SessionStart::Resume, clean.log);
    again.connack(false);
    assert!(matches!(&again.said()[0], Packet::Connect(connect) if connect.clean_start));
}

#[test]
fn a_pubrel_that_comes_again_before_the_release_is_durable_is_answered_in_the_end() {
    let mut bench = listener();
    bench.publish_in(1, Qos::ExactlyOnce, false, "x");
    bench.commit();
    bench.receive(&Packet::PubRel { id: 1, reason: 0 });
    bench.lose_connection();
    bench.connack(true);
    bench.receive(&Packet::PubRel { id: 1, reason: 0 });
    // The sync is slow, and a PINGRESP arrives meanwhile. It proves nothing about a PUBCOMP not yet sent.
    bench.now += Duration::from_secs(2);
    bench.session.handle_timeout(bench.now);
    bench.receive(&Packet::PingResp);
    bench.said();
    bench.sync();
    assert_eq!(bench.said(), [Packet::PubComp { id: 1, reason: 0 }]);
    assert_eq!(bench.session.status().accepted_unfinished, 1, "nor is it finished before the next answer");
}

#[test]
fn an_alias_stands_for_its_topic() {
    let mut bench = listener();
    let named = Publish { alias: Some(3), ..publish(1, Qos::AtLeastOnce, false, "in/x", "a") };
    let mut bytes = BytesMut::new();
    // Written by hand: topic, id, properties (alias 3).
    bytes.extend_from_slice(b"\x32\x0D\x00\x04in/x\x00\x01\x03\x23\x00\x03a");
    bytes.extend_from_slice(b"\x32\x09\x00\x00\x00\x02\x03\x23\x00\x03b");
    let connection = bench.connection;
    bench.input(ConnectorInput::Received { connection, bytes: bytes.freeze() });
    let topics: Vec<&str> = bench.published.iter().map(|publish| &*publish.topic).collect();
    assert_eq!(topics, [std::str::from_utf8(&named.topic).unwrap(); 2]);
}

#[test]
fn a_session_taken_over_is_not_fought_for() {
    let mut bench = listener();
    bench.receive(&Packet::Disconnect { reason: 0x8E });
    assert!(bench.closed && bench.events.contains(&"session-taken-over"));
    assert_eq!(bench.session.status().connection, "taken-over");
    assert!(bench.now + Duration::from_secs(60) <= bench.session.poll_timeout().unwrap());
}

#[test]
fn an_elected_leader_never_gives_up_its_sessions() {
    let config = ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
    let mut bench = Bench::recover(config, SessionStart::TakeOver, Vec::new());
    bench.ready(false);
    bench.receive(&Packet::Disconnect { reason: 0x8E });
    assert!(bench.closed && !bench.events.contains(&"session-taken-over"));
    assert!(bench.session.poll_timeout().unwrap() < bench.now + Duration::from_secs(1));
}

#[test]
fn a_broker_that_speaks_out_of_turn_is_left_and_what_it_said_is_not_repeated() {
    let mut early = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]));
    let connection = early.connection;
    early.input(ConnectorInput::Connected { connection });
    early.publish_in(1, Qos::AtLeastOnce, false, "secret");
    let mut client = listener();
    client.receive(&Packet::PingReq);
    for (bench, text) in
        [(early, "the broker sent PUBLISH before CONNACK"), (client, "the broker sent an unexpected PINGREQ")]
    {
        assert!(bench.closed && bench.events.contains(&"broker-broke-protocol"));
        assert_eq!(bench.session.status().last_error.as_deref(), Some(text));
    }
}

#[test]
fn a_silent_broker_is_left() {
    let mut bench = listener();
    while !bench.closed {
        assert!(bench.now < Instant::from_secs(300));
        bench.timeout();
    }
    assert!(bench.said().contains(&Packet::PingReq));
    assert_eq!(bench.session.status().connection, "waiting");
}

#[test]
fn stop_finishes_what_is_committed_and_disconnects() {
    let mut bench = speaker();
    bench.send(out(Qos::AtLeastOnce, "a"));
    let deadline = bench.now + Duration::from_secs(5);
    bench.input(ConnectorInput::Stop { deadline });
    assert!(!bench.stopped);
    bench.commit();
    assert!(!bench.stopped);
    bench.receive(&Packet::PubAck { id: 1, reason: 0 });
    assert!(bench.stopped);
    assert_eq!(bench.said().last(), Some(&Packet::Disconnect { reason: 0 }));
    assert_eq!(bench.session.poll_timeout(), None);
}

#[test]
fn a_session_without_a_connection_stops_only_after_its_outbox_is_committed() {
    let mut bench = speaker();
    bench.lose_connection();
    bench.send(out(Qos::AtLeastOnce, "a"));
    bench.cut();
    bench.input(ConnectorInput::Stop { deadline: bench.now + Duration::from_secs(5) });
    assert!(!bench.stopped);

    bench.input(ConnectorInput::Committed { epoch: Epoch(1) });
    assert!(bench.stopped);
}

#[test]
fn a_handshake_that_finishes_during_a_stop_is_not_resumed() {
    let mut first = speaker_that_released();
    first.input(ConnectorInput::Stop { deadline: first.now + Duration::from_secs(5) });
    first.receive(&Packet::PubComp { id: 1, reason: 0 });
    assert!(first.stopped);
    assert_eq!(first.records.last().unwrap().1, first.now, "the sync is due at once");
    let mut next = Bench::recover(egress(Protocol::V5, Qos::ExactlyOnce), SessionStart::Resume, first.log);
    next.connack(true);
    assert!(matches!(next.said()[..], [Packet::Connect(_)]));
}

#[test]
fn packet_ids_follow_entry_numbers() {
    use crate::client::outbound::packet_id;
    assert_eq!([packet_id(0), packet_id(65_533), packet_id(65_534)], [1, 65_534, 1]);
}

#[test]
fn a_record_that_is_not_durable_releases_nothing() {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.send(out(Qos::ExactlyOnce, "b"));
    bench.commit();
    bench.said();
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    let first = bench.records.last().unwrap().0;
    bench.receive(&Packet::PubRec { id: 2, reason: 0 });
    bench.receive(&Packet::PubRec { id: 2, reason: 0 });
    bench.input(ConnectorInput::Synced { record: first });
    assert_eq!(bench.said(), [Packet::PubRel { id: 1, reason: 0 }]);

    let mut bench = listener();
    bench.publish_in(7, Qos::ExactlyOnce, false, "x");
    bench.publish_in(8, Qos::ExactlyOnce, false, "y");
    bench.commit();
    bench.said();
    bench.receive(&PUBREL_7);
    bench.receive(&PUBREL_7);
    let first = bench.records.last().unwrap().0;
    bench.receive(&Packet::PubRel { id: 8, reason: 0 });
    assert_eq!(bench.said(), []);
    bench.input(ConnectorInput::Synced { record: first });
    let said = bench.said();
    assert!(said.iter().all(|packet| *packet == PUBCOMP_7) && !said.is_empty(), "{said:?}");
}

#[test]
fn an_acknowledgement_waits_until_the_publish_comes_on_this_connection() {
    for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let mut bench = listener();
        bench.publish_in(7, qos, false, "x");
        bench.lose_connection();
        bench.connack(true);
        bench.said();
        bench.commit();
        assert_eq!(bench.said(), []);
        bench.publish_in(7, qos, true, "x");
        assert_eq!((bench.said().len(), bench.published.len()), (1, 1));
    }
}
