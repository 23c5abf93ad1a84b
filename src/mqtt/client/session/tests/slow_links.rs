//! Links on which one record takes longer than the keep-alive, which is 30 s here.

use super::bench::*;
use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn uploading() -> Bench {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "large"));
    bench.commit();
    bench
}

fn seconds_until_closed(bench: &mut Bench) -> u64 {
    let start = bench.now;
    bench.closed = false;
    while !bench.closed {
        bench.timeout();
    }
    (bench.now - start).as_secs()
}

#[test]
fn a_connection_lasts_and_is_not_silent_while_its_record_moves() {
    let mut bench = uploading();
    for _ in 0..300 {
        bench.wait(SECOND);
        bench.input(ConnectorInput::Moved { connection: bench.connection });
        let status = bench.session.status();
        let now_ms = Some(bench.now.as_millis());
        assert_eq!((status.silent_since_ms, status.unmoved_since_ms), (now_ms, now_ms));
        assert_eq!(bench.session.last_slow_transfer(), Some(bench.now));
    }
    assert!(!bench.closed);
    assert_eq!(seconds_until_closed(&mut bench), 30);
    assert_eq!(bench.events.last(), Some(&"ping-lost"));
}

#[test]
fn a_session_pings_at_each_keep_alive_while_a_large_record_arrives() {
    let mut bench = listener();
    let mut record = publish(7, Qos::AtLeastOnce, false, "in/x", "");
    record.payload = vec![b'x'; 200].into();
    let mut bytes = BytesMut::new();
    codec::write(&Packet::Publish(record), Protocol::V5, &mut bytes);
    let mut pings = 0;
    let mut pinged_at = bench.now;
    for byte in bytes {
        bench.wait(SECOND);
        bench.input(ConnectorInput::Received { connection: bench.connection, bytes: vec![byte].into() });
        if bench.said().contains(&Packet::PingReq) {
            pings += 1;
            pinged_at = bench.now;
        }
        assert!(bench.now <= pinged_at + SECOND * 30);
    }
    assert_eq!((bench.published.len(), bench.closed), (1, false));
    for _ in 0..pings {
        assert!(bench.session.liveness.is_waiting());
        bench.receive(&Packet::PingResp);
    }
    assert!(!bench.session.liveness.is_waiting());
}

#[test]
fn a_record_that_moves_unseen_gets_more_time_on_the_next_connections() {
    let mut bench = uploading();
    let mut lasted = Vec::new();
    for _ in 0..4 {
        lasted.push(seconds_until_closed(&mut bench));
        bench.lose_connection();
        bench.connack(true);
    }
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    bench.sync();
    lasted.push(seconds_until_closed(&mut bench));
    assert_eq!(lasted.iter().map(|it| it - lasted[0]).collect::<Vec<_>>(), [0, 30, 90, 90, 0]);
    assert!(bench.refused.is_empty());
}

#[test]
fn a_pubrec_is_progress_although_its_record_has_not_left_the_outbox() {
    let mut bench = uploading();
    bench.wait(SECOND);
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    assert_eq!(bench.session.status().unmoved_since_ms, Some(bench.now.as_millis()));
    assert_eq!(bench.session.last_slow_transfer(), None);
}
