//! Which new incarnations are logged as `session-lost`.

use super::bench::*;
use super::*;

fn listening() -> SessionConfig {
    ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"])
}

fn speaking() -> SessionConfig {
    egress(Protocol::V5, Qos::ExactlyOnce)
}

fn speaker_with_a_record() -> Bench {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "x"));
    bench.commit();
    bench
}

/// Restarts from the log of `before`, and returns the events up to CONNACK.
fn events(
    before: Bench,
    config: SessionConfig,
    start: SessionStart,
    session_present: bool,
) -> Vec<&'static str> {
    let mut bench = Bench::recover(config, start, before.log);
    bench.connack(session_present);
    bench.events
}

#[test]
fn a_forgotten_session_is_lost_only_if_records_may_be_affected() {
    assert_eq!(events(listener(), listening(), SessionStart::Resume, false), ["session-lost"]);
    assert_eq!(events(listener(), listening(), SessionStart::Clean, false), ["session-lost"]);
    assert_eq!(events(speaker_with_a_record(), speaking(), SessionStart::Resume, false), ["session-lost"]);
    assert_eq!(events(speaker(), speaking(), SessionStart::Resume, false), ["session-renewed"]);
}

#[test]
fn records_that_were_never_sent_cannot_arrive_twice() {
    let mut bench = Bench::recover(speaking(), SessionStart::Resume, speaker().log);
    bench.send(out(Qos::ExactlyOnce, "x"));
    bench.commit();
    bench.connack(false);
    assert_eq!(bench.events, ["session-renewed"]);
}

#[test]
fn a_broker_is_silent_from_a_publish_until_its_next_packet() {
    assert_eq!(speaker().session.status().silent_since_ms, None);
    let mut bench = speaker_with_a_record();
    assert_eq!(bench.session.status().silent_since_ms, Some(bench.now.as_millis()));
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    assert_eq!(bench.session.status().silent_since_ms, None, "the release waits for the disk");
}

#[test]
fn the_outage_of_a_silent_broker_counts_from_its_silence() {
    let mut bench = speaker_with_a_record();
    let since = bench.now.as_millis();
    while bench.session.status().is_connected() {
        bench.timeout();
    }
    assert!(since < bench.now.as_millis());
    assert_eq!(bench.session.status().away_since_ms, Some(since));
}

#[test]
fn a_session_that_the_node_replaces_is_not_lost() {
    assert_eq!(events(listener(), listening(), SessionStart::Clean, true), ["session-renewed"]);
    assert_eq!(events(speaker_with_a_record(), speaking(), SessionStart::Clean, false), ["session-renewed"]);
    let renamed = SessionConfig { client_id: "another".into(), ..listening() };
    assert_eq!(events(listener(), renamed, SessionStart::Resume, false), ["session-renewed"]);
}

#[test]
fn listening_first_does_not_hide_a_lost_session() {
    let mut bench = Bench::recover(listening(), SessionStart::Alone { is_clean: false }, listener().log);
    bench.connack(false);
    let first = bench.connection;
    while bench.connection == first {
        bench.timeout();
    }
    bench.connack(true);
    assert_eq!(bench.events, ["session-lost"]);
}

#[test]
fn dropped_records_leave_no_packet_id_at_the_broker() {
    for is_restarted in [false, true] {
        let mut bench = speaker_with_a_record();
        assert_eq!(bench.session.drop_unsent(bench.now), 1);
        bench.drain();
        bench.sync();
        bench.commit();
        if is_restarted {
            bench = Bench::recover(speaking(), SessionStart::Resume, bench.log);
        } else {
            bench.lose_connection();
        }
        bench.connack(false);
        assert!(matches!(&bench.sent[0], Packet::Connect(connect) if connect.clean_start));
        bench.sync();
        bench.send(out(Qos::ExactlyOnce, "new"));
        bench.commit();
        assert_eq!(publishes(&bench.said()), [(false, 1, "new".to_owned())]);
    }
}

#[test]
fn status_has_the_period_of_a_lost_session_only_for_an_ingress_with_qos_1_or_2() {
    let with_qos_0 = ingress(Protocol::V5, Qos::AtMostOnce, &["in/+"]);
    for (config, is_reported) in [(listening(), true), (with_qos_0, false), (speaking(), false)] {
        let mut bench = Bench::new(config);
        bench.connack(false);
        bench.sync();
        bench.lose_connection();
        bench.connack(true);
        assert_eq!(bench.session.status().lost_session, None);
        let heard_ms = bench.now.as_millis();
        for _ in 0..2 {
            bench.now += Duration::from_secs(20);
            bench.connect_in_vain();
            bench.connack(false);
            let period = bench.session.status().lost_session.map(|lost| (lost.from_ms, lost.until_ms));
            assert_eq!(period, is_reported.then_some((Some(heard_ms), bench.now.as_millis())));
        }
    }
}

#[test]
fn a_released_result_survives_a_lost_session_that_a_crash_follows() {
    let mut first = speaker_that_released();
    first.lose_connection();
    first.connack(false);
    first.sync();

    // The log has the new session, but no commit has moved the result into it.
    let mut bench = Bench::recover(egress(Protocol::V5, Qos::ExactlyOnce), SessionStart::Resume, first.log);
    bench.connack(true);
    bench.sync();
    bench.commit();
    assert_eq!(publishes(&bench.said()), [(false, 1, "x".into())]);
}
