//! Non-standard behaviour of brokers other than Mosquitto, taken from their source or documentation.

use super::bench::*;
use super::*;
use crate::effort::quick_or_thorough;
use crate::fake_broker::BrokerSettings;

const PACKET_ID_IN_USE: u8 = 0x91;

/// EMQX 6.2 (`emqx_session_mem.erl`, `publish/3`) acknowledges and drops a DUP with an unknown packet id, and
/// answers a PUBLISH without DUP whose id is in use with PUBREC 0x91.
#[test]
fn qos_2_is_exactly_once_at_a_broker_that_trusts_dup() {
    for protocol in [Protocol::V5, Protocol::V311] {
        for seed in 0..quick_or_thorough(15, 150) {
            let faults = Faults { breaks: 20, crashes: 30, restarts: 5, ..Faults::default() };
            let settings = BrokerSettings { trusts_dup: true, ..BrokerSettings::default() };
            let mut world = World::with_broker(seed, protocol, Qos::ExactlyOnce, faults, settings);
            assert_eq!(world.run(60), expected(), "seed {seed}");
        }
    }
}

#[test]
fn records_that_never_left_come_without_dup_after_a_restart() {
    let mut bench = speaker();
    bench.lose_connection();
    for payload in ["a", "b"] {
        bench.send(out(Qos::ExactlyOnce, payload));
    }
    bench.commit();
    let mut again = restarted(bench);
    again.connack(true);
    assert_eq!(publishes(&again.said()), [(false, 1, "a".into()), (false, 2, "b".into())]);
}

#[test]
fn a_packet_id_in_use_is_the_record_itself_if_it_may_have_been_sent_before() {
    let sent = || {
        let mut bench = speaker();
        bench.send(out(Qos::ExactlyOnce, "a"));
        bench.commit();
        bench
    };
    let mut same = sent();
    same.lose_connection();
    for mut bench in [same, restarted(sent())] {
        bench.connack(true);
        bench.said();
        bench.receive(&Packet::PubRec { id: 1, reason: PACKET_ID_IN_USE });
        bench.sync();
        assert_eq!(bench.said(), [Packet::PubRel { id: 1, reason: 0 }]);
        assert!(bench.refused.is_empty());
    }
}

#[test]
fn a_packet_id_in_use_is_another_record_if_this_one_is_sent_for_the_first_time() {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.commit();
    bench.receive(&Packet::PubRec { id: 1, reason: PACKET_ID_IN_USE });
    assert_eq!(bench.refused, ["the broker says 0x91, packet identifier in use"]);
    // This also holds in a new session, where a packet id in use belongs to another record.
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "a"));
    bench.commit();
    bench.lose_connection();
    bench.ready(false);
    bench.commit();
    bench.receive(&Packet::PubRec { id: 1, reason: PACKET_ID_IN_USE });
    assert_eq!(bench.refused.len(), 1);
}

/// AWS IoT Core and Azure IoT Hub, and Mosquitto with `max_qos 1`.
#[test]
fn a_3_1_1_broker_that_ends_connections_for_qos_2_gets_qos_1() {
    let mut bench = speaker_v311();
    for payload in ["a", "b", "c"] {
        bench.send(out(Qos::ExactlyOnce, payload));
    }
    bench.commit();
    let taken = play(&mut bench, |publish| publish.qos != Qos::ExactlyOnce);
    assert_eq!(taken, ["a", "b", "c"]);
    assert!(bench.refused.is_empty(), "{:?}", bench.refused);
    assert!(bench.session.status().last_error.unwrap().contains("write `qos: 1`"));
}

#[test]
fn a_record_that_ends_connections_with_any_qos_is_refused_and_the_others_keep_theirs() {
    let mut bench = speaker_v311();
    for payload in ["bad", "b", "c"] {
        bench.send(out(Qos::ExactlyOnce, payload));
    }
    bench.commit();
    let taken = play(&mut bench, |publish| *publish.payload != *b"bad");
    assert_eq!(taken, ["b", "c"]);
    assert_eq!(bench.refused.len(), 1);
    bench.send(out(Qos::ExactlyOnce, "d"));
    bench.commit();
    assert!(matches!(&bench.said()[..], [Packet::Publish(publish)] if publish.qos == Qos::ExactlyOnce));
}

/// RabbitMQ over 3.1.1.
#[test]
fn a_puback_for_qos_2_says_that_the_broker_takes_qos_1() {
    let mut bench = speaker_v311();
    for payload in ["a", "b"] {
        bench.send(out(Qos::ExactlyOnce, payload));
        bench.commit();
        let qos = bench.said().into_iter().find_map(|packet| match packet {
            Packet::Publish(publish) => Some((publish.id, publish.qos)),
            _ => None,
        });
        let (id, qos) = qos.unwrap();
        assert_eq!(qos, if payload == "a" { Qos::ExactlyOnce } else { Qos::AtLeastOnce });
        bench.receive(&Packet::PubAck { id, reason: 0 });
    }
    assert_eq!(bench.session.status().outbox_entries, 0);
}

/// EMQX before 5.6 allows 100 records in flight without announcing it.
#[test]
fn a_broker_that_takes_fewer_at_a_time_than_it_says_gets_fewer() {
    let mut bench = Bench::new(egress(Protocol::V5, Qos::ExactlyOnce));
    bench.connack_with(false, u16::MAX, Qos::ExactlyOnce, None);
    bench.sync();
    bench.said();
    for _ in 0..300 {
        bench.send(out(Qos::ExactlyOnce, "x"));
    }
    bench.commit();
    assert_eq!(publishes(&bench.said()).len(), 300);
    for expected in [20, 10] {
        bench.receive(&Packet::Disconnect { reason: 0x93 });
        let connection = bench.connection;
        while bench.connection == connection {
            bench.timeout();
        }
        bench.connack_with(true, u16::MAX, Qos::ExactlyOnce, None);
        assert_eq!(publishes(&bench.said()).len(), expected);
    }
    assert!(bench.refused.is_empty());
}

#[test]
fn a_broker_that_speaks_only_3_1_1_is_named_with_the_setting_to_write() {
    let answers: [&'static [u8]; 2] = [&[0x20, 2, 0, 1], &[]];
    for answer in answers {
        let mut bench = Bench::new(egress(Protocol::V5, Qos::ExactlyOnce));
        let connection = bench.connection;
        bench.input(ConnectorInput::Connected { connection });
        bench.input(ConnectorInput::Received { connection, bytes: Bytes::from_static(answer) });
        bench.input(ConnectorInput::Disconnected { connection, cause: "closed".into() });
        let error = bench.session.status().last_error.unwrap();
        assert!(error.contains("write `protocol: 3.1.1`"), "{error}");
    }
}

fn restarted(bench: Bench) -> Bench {
    Bench::recover(egress(bench.protocol, Qos::ExactlyOnce), SessionStart::Resume, bench.log)
}

fn speaker_v311() -> Bench {
    let mut bench = Bench::new(egress(Protocol::V311, Qos::ExactlyOnce));
    // The first connection only ends the broker's old session.
    bench.connack(false);
    bench.ready(false);
    bench
}

/// Acknowledges each PUBLISH for which `borne` is true, and disconnects at any other. Returns the accepted
/// records once the outbox is empty.
fn play(bench: &mut Bench, borne: impl Fn(&Publish) -> bool) -> Vec<String> {
    let mut taken = Vec::new();
    for _ in 0..1_000 {
        if bench.session.status().outbox_entries == 0 {
            return taken;
        }
        let said = bench.said();
        if said.is_empty() {
            bench.timeout();
            bench.sync();
            bench.commit();
        }
        for packet in said {
            match packet {
                Packet::Connect(_) => {}
                Packet::Publish(publish) if !borne(&publish) => {
                    bench.lose_connection();
                    bench.connack(true);
                    break;
                }
                Packet::Publish(publish) => {
                    let id = publish.id;
                    let reason = 0;
                    taken.push(String::from_utf8_lossy(&publish.payload).into_owned());
                    match publish.qos {
                        Qos::ExactlyOnce => bench.receive(&Packet::PubRec { id, reason }),
                        _ => bench.receive(&Packet::PubAck { id, reason }),
                    }
                    bench.sync();
                }
                Packet::PubRel { id, .. } => bench.receive(&Packet::PubComp { id, reason: 0 }),
                Packet::PingReq => bench.receive(&Packet::PingResp),
                other => panic!("{other:?}"),
            }
        }
    }
    panic!("something waits for ever: {:?}", bench.session.status());
}
