//! How an ingress finds the end of the broker's queue.

use super::bench::*;
use super::*;

fn catching_up() -> Bench {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::AtLeastOnce, &["in/+"]));
    bench.input(ConnectorInput::Notice(ConnectorNotice::Hold(TimerHold::Everything)));
    bench.ready(false);
    bench
}

/// Waits for the next probe, and answers it after the records with these packet ids.
fn answer_probe(bench: &mut Bench, ids: std::ops::Range<u16>) {
    bench.said();
    bench.timeout();
    assert_eq!(bench.said(), [Packet::PingReq]);
    for id in ids {
        bench.publish_in(id, Qos::AtLeastOnce, false, "x");
    }
    bench.receive(&Packet::PingResp);
    bench.commit();
}

#[test]
fn an_empty_queue_ends_after_200_ms() {
    let mut bench = catching_up();
    let begun = bench.now;
    while bench.session.awaits_queue() {
        answer_probe(&mut bench, 0..0);
    }
    assert_eq!(bench.now - begun, Duration::from_millis(200));
}

#[test]
fn a_full_window_is_no_end_but_a_steady_sensor_is() {
    let mut bench = catching_up();
    for _ in 0..20 {
        answer_probe(&mut bench, 1..11);
    }
    for _ in 0..4 {
        assert!(bench.session.awaits_queue());
        answer_probe(&mut bench, 1..2);
    }
    assert!(!bench.session.awaits_queue());
}

#[test]
fn a_window_of_one_record_is_no_end() {
    let mut bench = catching_up();
    for _ in 0..20 {
        answer_probe(&mut bench, 1..2);
    }
    assert!(bench.session.awaits_queue());
}

#[test]
fn a_broker_that_waits_for_a_slow_commit_has_not_ended() {
    let mut bench = catching_up();
    bench.publish_in(1, Qos::AtLeastOnce, false, "x");
    for _ in 0..20 {
        bench.timeout();
        bench.receive(&Packet::PingResp);
    }
    assert!(bench.session.awaits_queue());
}

#[test]
fn silence_without_an_answer_is_no_end() {
    let mut bench = catching_up();
    bench.timeout();
    bench.now += Duration::from_secs(4);
    bench.catch_up();
    assert!(bench.session.awaits_queue());
}

#[test]
fn records_that_wait_for_the_intake_are_no_end() {
    let mut bench = catching_up();
    bench.input(ConnectorInput::Intake(IntakeState::Closed));
    bench.publish_in(1, Qos::AtLeastOnce, false, "x");
    for _ in 0..20 {
        answer_probe(&mut bench, 0..0);
    }
    assert!(bench.session.awaits_queue());
}

#[test]
fn the_probes_end_with_the_hold() {
    let mut bench = catching_up();
    bench.input(ConnectorInput::Notice(ConnectorNotice::Hold(TimerHold::Nothing)));
    bench.now += Duration::from_millis(300);
    bench.catch_up();
    assert_eq!(bench.said(), []);
}

#[test]
fn a_steady_sensor_is_an_end_although_a_record_is_always_in_flight() {
    let mut bench = catching_up();
    for _ in 0..4 {
        bench.publish_in(1, Qos::AtLeastOnce, false, "x");
        bench.timeout();
        bench.receive(&Packet::PingResp);
        bench.publish_in(2, Qos::AtLeastOnce, false, "x");
        bench.commit();
    }
    answer_probe(&mut bench, 1..2);
    assert!(!bench.session.awaits_queue());
}

#[test]
fn a_record_that_follows_each_acknowledgement_is_no_end() {
    let mut bench = catching_up();
    for _ in 0..20 {
        bench.publish_in(1, Qos::AtLeastOnce, false, "x");
        answer_probe(&mut bench, 0..0);
    }
    assert!(bench.session.awaits_queue());
}

#[test]
fn the_records_of_a_resumed_session_are_queued_until_the_end_although_no_timer_waits() {
    for is_resumed in [true, false] {
        let mut bench = Bench::new(ingress(Protocol::V5, Qos::AtLeastOnce, &["in/+"]));
        bench.session.mark_queued_records();
        bench.ready(is_resumed);
        assert_eq!(bench.session.catch_up.is_in_queue(), is_resumed);
        for _ in 0..10 {
            bench.timeout();
            bench.receive(&Packet::PingResp);
        }
        assert!(!bench.session.catch_up.is_in_queue());
    }
}

#[test]
fn after_a_freeze_records_are_queued_until_the_end() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::AtLeastOnce, &["in/+"]));
    bench.session.mark_queued_records();
    bench.ready(false);
    bench.input(ConnectorInput::Notice(ConnectorNotice::Frozen));
    for _ in 0..4 {
        assert!(bench.session.catch_up.is_in_queue());
        answer_probe(&mut bench, 0..0);
    }
    assert!(!bench.session.catch_up.is_in_queue());
}

/// An ingress with a Receive Maximum of 100 that has resumed its session, while timers wait.
fn resumed() -> Bench {
    let config = ingress(Protocol::V5, Qos::AtLeastOnce, &["in/+"]);
    let mut bench = Bench::new(SessionConfig { receive_maximum: 100, ..config });
    bench.session.mark_queued_records();
    bench.input(ConnectorInput::Notice(ConnectorNotice::Hold(TimerHold::Everything)));
    bench.ready(true);
    bench
}

fn receive_readings(bench: &mut Bench, count: usize) {
    for _ in 0..count {
        bench.publish_in(0, Qos::AtMostOnce, false, "x");
    }
}

/// Answers probes, each after this many live readings. Returns whether the session reconnects.
fn reconnects(bench: &mut Bench, live: usize) -> bool {
    let connection = bench.connection;
    while bench.connection == connection && bench.session.awaits_queue() {
        receive_readings(bench, live);
        answer_probe(bench, 0..0);
    }
    bench.connection != connection
}

#[test]
fn a_backlog_of_half_the_window_with_a_qos_0_record_needs_a_new_connection() {
    for (readings, sales, is_needed) in [(50, 0, true), (49, 0, false), (1, 49, true), (0, 90, false)] {
        let mut bench = resumed();
        receive_readings(&mut bench, readings);
        answer_probe(&mut bench, 1..1 + sales);
        assert_eq!(reconnects(&mut bench, 0), is_needed, "{readings} readings and {sales} sales");
    }
}

#[test]
fn timers_wait_for_the_last_of_several_backlogs() {
    let mut bench = resumed();
    for _ in 0..3 {
        receive_readings(&mut bench, 100);
        assert!(reconnects(&mut bench, 1));
        assert!(bench.session.awaits_queue());
        bench.ready(true);
    }
    assert!(!reconnects(&mut bench, 1));
}

#[test]
fn steady_traffic_causes_at_most_one_new_connection() {
    for live in [20, 100, 1_000] {
        let mut bench = resumed();
        assert!(reconnects(&mut bench, live));
        bench.ready(true);
        assert!(!reconnects(&mut bench, live), "{live} readings for each probe");
    }
}

#[test]
fn the_broker_has_each_acknowledgement_before_the_session_reconnects() {
    let mut bench = resumed();
    let connection = bench.connection;
    receive_readings(&mut bench, 100);
    answer_probe(&mut bench, 1..11);
    for _ in 0..3 {
        answer_probe(&mut bench, 0..0);
    }

    bench.publish_in(11, Qos::AtLeastOnce, false, "accepted");
    for _ in 0..3 {
        bench.timeout();
        bench.receive(&Packet::PingResp);
    }
    bench.publish_in(12, Qos::AtLeastOnce, false, "left to the next connection");
    assert_eq!(bench.connection, connection);

    bench.said();
    bench.commit();
    assert_eq!(bench.said(), [Packet::PubAck { id: 11, reason: 0 }]);
    assert!(reconnects(&mut bench, 0));
}
