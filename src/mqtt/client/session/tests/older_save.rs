//! The broker or the node restarts from an older save. docs/internals/protocols/mqtt-session.md has the
//! schedules.

use fogfun_core::connector::shared_session::EgressSourceKind;

use super::bench::*;
use super::*;
use crate::codec::{MESSAGE_ID_PROPERTY, Publish};
use crate::config::{SessionSharingMode, SharedSessionMembership};

/// Records 1 to `count` with the same content, all of them finished.
fn listener_that_finished(count: u16) -> Bench {
    let mut bench = listener();
    for id in 1..=count {
        bench.publish_in(id, Qos::ExactlyOnce, false, "x");
        bench.commit();
        bench.receive(&Packet::PubRel { id, reason: 0 });
        bench.sync();
    }
    end_handshakes(&mut bench);
    assert_eq!((bench.published.len(), bench.session.status().accepted_unfinished), (usize::from(count), 0));
    bench.published.clear();
    bench
}

/// Proves that the broker has every PUBCOMP, and writes that to the log.
fn end_handshakes(bench: &mut Bench) {
    answer_ping(bench);
    bench.timeout();
    bench.sync();
    bench.commit();
}

fn answer_ping(bench: &mut Bench) {
    bench.said();
    while !bench.said().contains(&Packet::PingReq) {
        bench.timeout();
    }
    bench.receive(&Packet::PingResp);
}

#[test]
fn what_a_broker_gives_again_from_an_older_save_is_not_applied_again() {
    for (count, dup, event) in
        [(3, true, "given-again"), (3, false, "repeat-suspected"), (30, true, "given-again")]
    {
        let mut bench = listener_that_finished(count);
        let ingress = ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
        let restarted = Bench::recover(ingress, SessionStart::Resume, bench.log.clone());
        bench.lose_connection();
        for mut bench in [bench, restarted] {
            // The broker may crash again before its next save.
            for _ in 0..2 {
                bench.connack(true);
                bench.events.clear();
                for id in 1..=count {
                    bench.publish_in(id, Qos::ExactlyOnce, dup, "x");
                    assert_eq!(bench.said().last(), Some(&Packet::PubRec { id, reason: 0 }));
                    bench.receive(&Packet::PubRel { id, reason: 0 });
                }
                assert_eq!((bench.published.len(), &bench.events), (0, &vec![event; usize::from(count)]));
                bench.lose_connection();
            }
        }
    }
}

#[test]
fn repeats_from_an_older_save_are_still_dropped_after_a_closed_intake() {
    let mut bench = listener_that_finished(3);
    bench.lose_connection();
    bench.input(ConnectorInput::Intake(IntakeState::Closed));
    bench.connack(true);

    // The broker may hold its repeats back until this record is acknowledged, so a PINGRESP proves nothing.
    bench.publish_in(9, Qos::AtLeastOnce, true, "new");
    for _ in 0..4 {
        answer_ping(&mut bench);
    }

    bench.input(ConnectorInput::Intake(IntakeState::Open));
    for id in 1..=3 {
        bench.publish_in(id, Qos::ExactlyOnce, true, "x");
    }
    let payloads: Vec<_> = bench.published.iter().map(|publish| publish.payload.clone()).collect();
    assert_eq!(payloads, ["new"]);
}

#[test]
fn what_was_open_when_the_node_died_is_remembered_once_it_is_finished() {
    let config = || ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
    let mut first = listener_that_finished(2);
    for id in 3..=5 {
        first.publish_in(id, Qos::ExactlyOnce, false, "x");
    }
    first.commit();
    let mut bench = Bench::recover(config(), SessionStart::Resume, first.log);
    bench.connack(true);
    for id in 3..=5 {
        bench.publish_in(id, Qos::ExactlyOnce, true, "x");
        bench.receive(&Packet::PubRel { id, reason: 0 });
    }
    bench.sync();
    end_handshakes(&mut bench);
    bench.publish_in(6, Qos::ExactlyOnce, false, "x");
    bench.lose_connection();
    bench.connack(true);
    for id in 1..=6 {
        bench.publish_in(id, Qos::ExactlyOnce, true, "x");
    }
    assert_eq!(bench.published.len(), 1, "the sixth is the only one that this start took in");
}

#[test]
fn an_equal_record_under_an_old_packet_id_is_new_if_its_message_id_is() {
    let offer = |bench: &mut Bench, id: u16, message_id: &str| {
        let user_properties = vec![(MESSAGE_ID_PROPERTY.to_owned(), format!("{message_id}-{id}"))];
        let publish = Publish::new("in/a", "open", Qos::ExactlyOnce);
        bench.receive(&Packet::Publish(Publish { id, user_properties, ..publish }));
        bench.commit();
    };
    // With 30 records, the first ones are in a page. The last one is not released.
    let mut bench = listener();
    for id in 1..30 {
        offer(&mut bench, id, "old");
        bench.receive(&Packet::PubRel { id, reason: 0 });
        bench.sync();
    }
    end_handshakes(&mut bench);
    offer(&mut bench, 30, "old");
    for (message_id, applied) in [("old", 0), ("new", 1)] {
        for id in [1, 29, 30] {
            let ingress = ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
            let mut restarted = Bench::recover(ingress, SessionStart::Resume, bench.log.clone());
            restarted.connack(true);
            offer(&mut restarted, id, message_id);
            assert_eq!(restarted.published.len(), applied, "{message_id} {id}");
        }
    }
}

#[test]
fn a_broker_that_went_back_uses_its_packet_ids_again_for_new_records() {
    // The record equals a finished one with the same id.
    let mut bench = listener_that_finished(3);
    bench.lose_connection();
    bench.connack(true);
    answer_ping(&mut bench);
    for id in 2..=3 {
        bench.publish_in(id, Qos::ExactlyOnce, false, "x");
    }
    assert_eq!(bench.published.len(), 2);
    // The record equals an accepted one that was not released.
    for qos in [Qos::ExactlyOnce, Qos::AtLeastOnce] {
        let mut bench = listener();
        bench.publish_in(7, qos, false, "x");
        bench.lose_connection();
        bench.commit();
        bench.connack(true);
        if qos == Qos::ExactlyOnce {
            answer_ping(&mut bench);
        }
        bench.publish_in(7, qos, false, "x");
        assert_eq!(bench.published.len(), 2);
        bench.said();
        bench.commit();
        assert_eq!(bench.said().len(), 1);
    }
}

#[test]
fn the_first_new_record_shows_that_a_broker_has_given_all_it_had() {
    let mut bench = listener_that_finished(5);
    bench.lose_connection();
    bench.connack(true);
    bench.publish_in(2, Qos::ExactlyOnce, true, "x");
    bench.publish_in(3, Qos::ExactlyOnce, false, "another");
    bench.publish_in(4, Qos::ExactlyOnce, false, "x");
    assert_eq!(bench.published.len(), 2);
}

#[test]
fn a_broker_that_takes_the_lowest_free_id_says_nothing_by_it() {
    let mut bench = listener_that_finished(1);
    for _ in 0..2 {
        bench.publish_in(1, Qos::ExactlyOnce, false, "x");
        bench.commit();
        bench.receive(&Packet::PubRel { id: 1, reason: 0 });
        bench.sync();
        end_handshakes(&mut bench);
    }
    let ingress = ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
    let restarted = Bench::recover(ingress, SessionStart::Resume, bench.log.clone());
    bench.lose_connection();
    for mut bench in [bench, restarted] {
        bench.published.clear();
        bench.connack(true);
        // This record was first sent on the broken connection, and is new despite its DUP flag.
        bench.publish_in(1, Qos::ExactlyOnce, true, "x");
        assert_eq!(bench.published.len(), 1);
    }
}

#[test]
fn success_proves_a_release_only_if_the_broker_says_what_it_does_not_know() {
    let first = speaker_that_released();
    for (protocol, reason, events) in [
        (Protocol::V5, 0x92, &[][..]),
        (Protocol::V5, 0, &["release-unproven"]),
        (Protocol::V311, 0, &["release-unproven"]),
    ] {
        let config = egress(protocol, Qos::ExactlyOnce);
        let mut bench = Bench::recover(config, SessionStart::Resume, first.log.clone());
        bench.connack(true);
        bench.receive(&Packet::PubComp { id: 65_535, reason });
        bench.receive(&Packet::PubComp { id: 1, reason: 0 });
        assert_eq!(bench.events, events);
    }
}

#[test]
fn a_broker_that_could_not_be_reached_may_have_gone_back() {
    let mut bench = speaker_that_released();
    bench.lose_connection();
    bench.lose_connection();
    bench.connack(true);
    bench.receive(&Packet::PubComp { id: 65_535, reason: 0 });
    bench.receive(&Packet::PubComp { id: 1, reason: 0 });
    assert!(bench.events.contains(&"release-unproven"));
}

/// Returns the log of a store that was restored to an older state.
fn set_back(bench: &Bench) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let mut log = bench.log.clone();
    for (key, value) in &mut log {
        if let (Some(Key::Session { .. }), Some(bytes)) = (Key::decode(key), value.as_mut()) {
            *bytes = outdated(bytes).unwrap();
        }
    }
    log
}

#[test]
fn a_store_that_was_set_back_takes_nothing_for_known() {
    let mut bench = listener_that_finished(3);
    bench.publish_in(4, Qos::ExactlyOnce, false, "x");
    bench.commit();
    let ingress = || ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
    let mut again = Bench::recover(ingress(), SessionStart::Resume, set_back(&bench));
    again.connack(true);
    assert!(
        matches!(&again.said()[0], Packet::Connect(connect) if !connect.clean_start),
        "records wait there"
    );
    again.sync();
    for id in 1..=4 {
        again.publish_in(id, Qos::ExactlyOnce, id == 4, "x");
    }
    assert_eq!(again.published.len(), 4);
    again.commit();
    let mut later = Bench::recover(ingress(), SessionStart::Resume, again.log);
    later.connack(true);
    later.publish_in(4, Qos::ExactlyOnce, true, "x");
    assert_eq!(later.published.len(), 0, "known from now on");
}

#[test]
fn a_store_that_was_set_back_has_the_broker_forget_an_egress() {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.commit();
    let egress = egress(Protocol::V5, Qos::ExactlyOnce);
    let mut again = Bench::recover(egress, SessionStart::Resume, set_back(&bench));
    again.connack(false);
    assert!(matches!(&again.said()[0], Packet::Connect(connect) if connect.clean_start));
    again.sync();
    again.commit();
    assert_eq!(publishes(&again.said()), [(false, 1, "a".into())]);
}

#[test]
fn a_new_card_frees_its_packet_ids_unless_the_hub_declares_its_session() {
    for is_declared in [false, true] {
        let config = ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]);
        let shared = SharedSessionMembership {
            owner: config.name.clone(),
            sharing: SessionSharingMode::OneSession,
            source: EgressSourceKind::Output,
            spacing: Default::default(),
            has_qos_2: true,
        };
        let mut bench = Bench::new(SessionConfig { shared: Some(shared), ..config });
        bench.is_declared = is_declared;
        bench.connack(true);
        bench.sync();
        assert_eq!(bench.said().contains(&Packet::PubRel { id: 1, reason: 0 }), !is_declared);
        assert_eq!(bench.session.is_ready(), is_declared);
    }
}
