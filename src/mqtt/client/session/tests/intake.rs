//! PUBLISHes that are oversized, or that arrive while the intake is closed or paused.

use super::bench::*;
use super::*;

#[test]
fn a_closed_intake_holds_publishes_and_handles_the_rest() {
    let mut bench = listener();
    bench.publish_in(1, Qos::ExactlyOnce, false, "x");
    bench.commit();
    bench.input(ConnectorInput::Intake(IntakeState::Closed));
    bench.publish_in(2, Qos::ExactlyOnce, false, "y");
    bench.receive(&Packet::PubRel { id: 1, reason: 0 });
    bench.sync();
    assert_eq!(bench.said()[1..], [Packet::PubComp { id: 1, reason: 0 }]);
    assert_eq!((bench.published.len(), bench.session.is_dirty()), (1, false));
    for _ in 0..20 {
        bench.publish_in(0, Qos::AtMostOnce, false, "z");
    }
    assert!(bench.events.contains(&"qos-0-dropped"));
    bench.input(ConnectorInput::Intake(IntakeState::Open));
    assert_eq!(bench.published.len(), 1 + 10);
}

#[test]
fn a_paused_intake_drops_nothing() {
    let mut bench = listener();
    bench.input(ConnectorInput::Intake(IntakeState::Paused));
    for _ in 0..20 {
        bench.publish_in(0, Qos::AtMostOnce, false, "z");
    }
    assert_eq!((bench.published.len(), bench.session.wants_bytes()), (0, false));
    // This was already in transit when reading stopped. Receive Maximum does not limit QoS 0.
    bench.publish_in(1, Qos::ExactlyOnce, false, "x");
    bench.input(ConnectorInput::Intake(IntakeState::Open));
    assert_eq!((bench.published.len(), bench.session.wants_bytes()), (21, true));
    assert!(bench.events.is_empty());
}

#[test]
fn dropped_qos_0_records_are_reported() {
    let forget: [fn(&mut Bench); 2] = [
        |bench| bench.lose_connection(),
        |bench| bench.input(ConnectorInput::Stop { deadline: bench.now + Duration::from_secs(10) }),
    ];
    for forget in forget {
        let mut bench = listener();
        bench.input(ConnectorInput::Intake(IntakeState::Paused));
        bench.publish_in(1, Qos::ExactlyOnce, false, "x");
        bench.publish_in(0, Qos::AtMostOnce, false, "z");
        forget(&mut bench);
        assert!(bench.events.contains(&"qos-0-dropped"));
    }
}

#[test]
fn an_answer_that_was_not_read_while_the_intake_was_paused_is_waited_for() {
    let mut bench = listener();
    while bench.session.poll_timeout().is_some() && !bench.sent.contains(&Packet::PingReq) {
        bench.timeout();
    }
    bench.input(ConnectorInput::Intake(IntakeState::Paused));
    for _ in 0..20 {
        bench.publish_in(0, Qos::AtMostOnce, false, "z");
    }
    assert!(!bench.session.wants_bytes());
    bench.now += Duration::from_secs(3600);
    bench.input(ConnectorInput::Intake(IntakeState::Open));
    bench.session.handle_timeout(bench.now);
    bench.receive(&Packet::PingResp);
    assert!(!bench.closed);
}

#[test]
fn a_3_1_1_broker_beyond_the_window_is_not_read() {
    let mut bench = Bench::new(ingress(Protocol::V311, Qos::ExactlyOnce, &["in/+"]));
    bench.ready(false);
    bench.input(ConnectorInput::Intake(IntakeState::Closed));
    for id in 1..=25 {
        assert_eq!(bench.session.wants_bytes(), id <= 20);
        bench.publish_in(id, Qos::AtLeastOnce, false, "x");
    }
    assert!(!bench.closed);
    bench.input(ConnectorInput::Intake(IntakeState::Open));
    assert_eq!((bench.published.len(), bench.session.wants_bytes()), (25, true));
}

#[test]
fn a_backlog_far_beyond_our_receive_maximum_is_taken() {
    let mut bench = listener();
    for id in 1..=100 {
        bench.publish_in(id, Qos::ExactlyOnce, false, "x");
    }
    assert_eq!((bench.published.len(), bench.closed, bench.session.wants_bytes()), (100, false, true));
    assert!(bench.events.is_empty(), "it is how Mosquitto 2.0 hands over any backlog: {:?}", bench.events);
}

#[test]
fn a_backlog_far_beyond_our_receive_maximum_is_not_read_while_the_intake_is_closed() {
    let mut bench = listener();
    bench.input(ConnectorInput::Intake(IntakeState::Closed));
    for id in 1..=25 {
        assert_eq!(bench.session.wants_bytes(), id <= 20);
        bench.publish_in(id, Qos::ExactlyOnce, false, "x");
    }
    assert!(!bench.closed);
    bench.input(ConnectorInput::Intake(IntakeState::Open));
    assert_eq!((bench.published.len(), bench.session.wants_bytes()), (25, true));
}

#[test]
fn large_records_wait_in_the_broker_once_the_reserve_is_used() {
    let mut bench = listener();
    bench.input(ConnectorInput::Intake(IntakeState::Closed));
    // The reserve is 10 × 16 KiB, so the second record exceeds it.
    let payload: &str = "x".repeat(90_000).leak();
    for id in 1..=2 {
        assert!(bench.session.wants_bytes());
        bench.publish_in(id, Qos::ExactlyOnce, false, payload);
    }
    assert!(!bench.session.wants_bytes());
    // This was already in transit when reading stopped.
    bench.publish_in(3, Qos::ExactlyOnce, false, payload);
    for _ in 1..=3 {
        bench.input(ConnectorInput::Intake(IntakeState::Open));
    }
    assert_eq!((bench.published.len(), bench.closed, bench.session.wants_bytes()), (3, false, true));
    assert!(bench.oversized.is_empty());
}

#[test]
fn a_record_that_is_too_large_is_skipped_and_the_next_one_comes() {
    for protocol in [Protocol::V5, Protocol::V311] {
        let mut bench = Bench::new(ingress(protocol, Qos::ExactlyOnce, &["in/+"]));
        bench.ready(false);
        let mut bytes = BytesMut::new();
        let large = Publish {
            payload: vec![b'x'; 200_000].into(),
            ..publish(1, Qos::ExactlyOnce, false, "in/x", "")
        };
        codec::write(&Packet::Publish(large), protocol, &mut bytes);
        let length = bytes.len();
        codec::write(
            &Packet::Publish(publish(2, Qos::ExactlyOnce, false, "in/y", "y")),
            protocol,
            &mut bytes,
        );
        let connection = bench.connection;
        for piece in bytes.chunks(1500).flat_map(|piece| [&piece[..1], &piece[1..]]) {
            let bytes = Bytes::copy_from_slice(piece);
            bench.input(ConnectorInput::Received { connection, bytes });
            assert!(bench.session.memory_bytes() < 10_000, "the payload is not kept");
        }
        assert_eq!(bench.oversized, [("in/x".to_owned(), length)]);
        assert_eq!(bench.published.len(), 1);
        bench.commit();
        let pubrec = |id| Packet::PubRec { id, reason: 0 };
        assert_eq!(bench.said(), [pubrec(1), pubrec(2)], "it is acknowledged like any other");
    }
}

#[test]
fn a_record_that_is_too_large_is_not_taken_before_the_intake_opens_nor_before_its_end() {
    let mut bench = listener();
    bench.input(ConnectorInput::Intake(IntakeState::Closed));
    let large =
        Publish { payload: vec![b'x'; 200_000].into(), ..publish(1, Qos::ExactlyOnce, false, "in/x", "") };
    let mut bytes = BytesMut::new();
    codec::write(&Packet::Publish(large), Protocol::V5, &mut bytes);
    let connection = bench.connection;
    bench.input(ConnectorInput::Received { connection, bytes: Bytes::copy_from_slice(&bytes[..150_000]) });
    bench.lose_connection();
    bench.connack(true);
    let connection = bench.connection;
    bench.input(ConnectorInput::Received { connection, bytes: bytes.freeze() });
    assert_eq!(bench.oversized, []);
    bench.input(ConnectorInput::Intake(IntakeState::Open));
    assert_eq!(bench.oversized.len(), 1);
}

#[test]
fn connect_announces_no_maximum_packet_size() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]));
    bench.connack(false);
    assert!(matches!(&bench.said()[0], Packet::Connect(connect) if connect.packet_bytes_max.is_none()));
}

#[test]
fn what_is_held_counts_with_what_it_takes() {
    let properties = |count, name: &str, value: &str| vec![(name.to_owned(), value.to_owned()); count];
    let plain = publish(0, Qos::AtLeastOnce, false, "in/x", "x");
    for held in [
        plain.clone(),
        Publish { user_properties: properties(1_030, "", ""), ..plain.clone() },
        Publish { user_properties: properties(1_030, "a", "b"), ..plain.clone() },
        Publish { correlation_data: Some(vec![0; 9_000].into()), ..plain.clone() },
        Publish { response_topic: Some("x".repeat(9_000)), ..plain },
    ] {
        let mut bench = listener();
        bench.input(ConnectorInput::Intake(IntakeState::Closed));
        let before = bench.session.memory_bytes();
        let taken = allocation_counter::measure(|| {
            for id in 1..=10 {
                bench.receive(&Packet::Publish(Publish { id, ..held.clone() }));
            }
        });
        let counted = i64::try_from(bench.session.memory_bytes() - before).unwrap();
        // Allow for the overhead of each allocation and the spare capacity of queues.
        let taken = taken.bytes_current + 16 * taken.count_current - 4_096;
        assert!(taken <= counted, "{taken} bytes are taken, {counted} are counted");
        bench.input(ConnectorInput::Intake(IntakeState::Open));
        bench.catch_up();
        assert_eq!(bench.session.held_bytes(), 0);
    }
}

#[test]
fn what_is_held_is_released_in_parts_that_the_worker_can_stop() {
    let mut bench = listener();
    bench.input(ConnectorInput::Intake(IntakeState::Paused));
    let large =
        Publish { payload: vec![0; 20_000].into(), ..publish(0, Qos::AtLeastOnce, false, "in/x", "") };
    for id in 1..=10 {
        bench.receive(&Packet::Publish(Publish { id, ..large.clone() }));
    }
    bench.input(ConnectorInput::Intake(IntakeState::Open));
    assert_eq!(bench.published.len(), 4);
    // The epoch is full.
    bench.input(ConnectorInput::Intake(IntakeState::Paused));
    bench.catch_up();
    assert_eq!(bench.published.len(), 4);
    bench.input(ConnectorInput::Intake(IntakeState::Open));
    bench.catch_up();
    assert_eq!((bench.published.len(), bench.session.held_bytes()), (10, 0));
}
