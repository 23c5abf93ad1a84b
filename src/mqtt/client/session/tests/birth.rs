//! The subscription of an egress to Home Assistant's birth message, which must never hinder its records.

use super::bench::*;
use super::*;
use crate::config::DiscoveryEntity;

const STATUS: &str = "homeassistant/status";

/// An egress with one entity, whose SUBSCRIBE is not answered yet.
fn announcer(protocol: Protocol, prefix: Option<&str>) -> Bench {
    let mut config = egress(protocol, Qos::AtLeastOnce);
    let Role::Egress(egress) = &mut config.role else { unreachable!() };
    egress
        .home_assistant
        .push(DiscoveryEntity { prefix: prefix.map(str::to_owned), ..DiscoveryEntity::default() });
    let mut bench = Bench::new(config);
    bench.connack(false);
    if protocol == Protocol::V311 {
        // The first connection only discards an old session.
        bench.connack(false);
    }
    bench.sync();
    bench.events.clear();
    bench
}

fn subscribed(bench: &mut Bench) -> Vec<String> {
    let filters = |packet| if let Packet::Subscribe { filters, .. } = packet { filters } else { Vec::new() };
    bench.said().into_iter().flat_map(filters).map(|filter| filter.filter).collect()
}

#[test]
fn an_egress_subscribes_to_the_status_under_each_prefix() {
    assert_eq!(subscribed(&mut announcer(Protocol::V5, None)), [STATUS]);
    assert_eq!(subscribed(&mut announcer(Protocol::V311, Some("ha"))), ["ha/status", STATUS]);
}

#[test]
fn an_egress_without_entities_ends_the_subscription() {
    let mut bench = announcer(Protocol::V5, None);
    bench.receive(&Packet::SubAck { id: 65_535, reasons: vec![1] });
    let mut bench = Bench::recover(egress(Protocol::V5, Qos::AtLeastOnce), SessionStart::Resume, bench.log);
    bench.connack(true);
    assert!(bench.said().contains(&Packet::Unsubscribe { id: 65_535, filters: vec![STATUS.to_owned()] }));
}

#[test]
fn a_closed_intake_holds_no_birth_message_and_each_is_acknowledged_after_the_commit() {
    let mut bench = announcer(Protocol::V5, None);
    bench.receive(&Packet::SubAck { id: 65_535, reasons: vec![1] });
    bench.input(ConnectorInput::Intake(IntakeState::Closed));
    bench.said();
    (1..=100)
        .for_each(|id| bench.receive(&Packet::Publish(publish(id, Qos::AtLeastOnce, false, STATUS, "x"))));
    assert_eq!((bench.published.len(), bench.session.held_bytes(), bench.said()), (100, 0, vec![]));
    assert!(bench.session.wants_bytes());
    bench.commit();
    assert_eq!(bench.said().iter().filter(|packet| matches!(packet, Packet::PubAck { .. })).count(), 100);
    assert_eq!(bench.session.status().received, 0, "they are no records");
}

#[test]
fn a_lower_qos_for_the_birth_message_is_no_error() {
    let mut bench = announcer(Protocol::V311, None);
    bench.receive(&Packet::SubAck { id: 65_535, reasons: vec![0] });
    assert!(bench.events.is_empty(), "{:?}", bench.events);
}

#[test]
fn however_a_broker_refuses_the_egress_goes_on_and_does_not_ask_again() {
    let refusals: [fn(&mut Bench); 3] = [
        |bench| bench.receive(&Packet::SubAck { id: 65_535, reasons: vec![0x80] }),
        |bench| {
            while !bench.said().contains(&Packet::PingReq) {
                bench.timeout();
            }
            bench.receive(&Packet::PingResp);
        },
        |bench| {
            bench.lose_connection();
            bench.connack(true);
        },
    ];
    for protocol in [Protocol::V5, Protocol::V311] {
        for refuse in refusals {
            let mut bench = announcer(protocol, None);
            assert_eq!(subscribed(&mut bench), [STATUS]);
            refuse(&mut bench);
            bench.events.retain(|kind| *kind != "disconnected");
            assert_eq!(bench.events, ["home-assistant-unheard"]);
            assert!(bench.session.status().subscriptions_refused.is_empty(), "it raises no alarm");
            bench.send(out(Qos::AtLeastOnce, "x"));
            bench.commit();
            assert_eq!(publishes(&bench.sent).len(), 1);
            bench.now += Duration::from_secs(3600);
            bench.lose_connection();
            bench.connack(true);
            assert!(subscribed(&mut bench).is_empty());
        }
    }
}
