mod bench;
mod birth;
mod brokers;
mod catch_up;
mod combined_faults;
mod done;
mod expiry;
mod intake;
mod older_save;
mod places;
mod reconnections;
mod renewal;
mod reports;
mod rules;
mod shared_client_id;
mod slow_links;
mod subscriptions;
mod throttling;
mod world;

use bytes::BytesMut;
use fogfun_core::state::key::Key;
use world::{Faults, World};

use super::*;
use crate::codec::{self, Publish};
use crate::config::Role;
use crate::config::{
    BrokerConfig as BrokerPlace, EgressConfig, IdSource, PayloadFormat, RetainedPolicy, Subscription,
    TopicPattern,
};
use crate::effort::quick_or_thorough;

pub(super) fn config(name: &'static str, protocol: Protocol, role: Role) -> SessionConfig {
    SessionConfig {
        name: fogfun_core::value::TypeName::from_static(name),
        broker: BrokerPlace {
            host: "broker".into(),
            port: 1883,
            protocol,
            tls: None,
            web_socket_path: None,
            alpn: None,
        },
        client_id: name.into(),
        session_expiry: std::time::Duration::from_secs(3600),
        user: None,
        password: None,
        keep_alive: std::time::Duration::from_secs(30),
        receive_maximum: 10,
        packet_bytes_max: 100_000,
        role,
        shared: None,
        is_at_hub: false,
    }
}

pub(super) fn ingress(protocol: Protocol, qos: Qos, filters: &[&str]) -> SessionConfig {
    let subscriptions = filters.iter().map(|filter| Subscription {
        pattern: TopicPattern::parse(filter).unwrap(),
        qos,
        retained: RetainedPolicy::Taken,
        format: PayloadFormat::Raw,
        value_type: None,
        targets: vec![],
        method: None,
        id: IdSource::None,
        message_id: None,
    });
    let subscriptions: Vec<_> = subscriptions.collect();
    config("test/in", protocol, Role::Ingress { subscriptions: subscriptions.into() })
}

pub(super) fn egress(protocol: Protocol, qos: Qos) -> SessionConfig {
    let role = Role::Egress(EgressConfig::new(qos, PayloadFormat::Raw));
    config("test/out", protocol, role)
}

/// Publishes records through a relay, and returns what the subscriber receives.
fn relay(seed: u64, protocol: Protocol, qos: Qos, faults: Faults, mistake: bool) -> Vec<String> {
    const RECORDS: usize = 60;
    let mut world = World::new(seed, protocol, qos, faults, mistake);
    let seen = world.run(RECORDS);
    let mut distinct = seen.clone();
    distinct.sort();
    distinct.dedup();
    assert_eq!(distinct.len(), RECORDS, "seed {seed}: lost a record: {seen:?}");
    seen
}

fn expected() -> Vec<String> {
    (0..60).map(|number| format!("{number:03}")).collect()
}

#[test]
fn qos_2_is_exactly_once_and_in_order_when_connections_break() {
    for protocol in [Protocol::V5, Protocol::V311] {
        for seed in 0..quick_or_thorough(15, 150) {
            let faults = Faults { breaks: 30, ..Faults::default() };
            assert_eq!(relay(seed, protocol, Qos::ExactlyOnce, faults, false), expected(), "seed {seed}");
        }
    }
}

#[test]
fn qos_2_is_exactly_once_and_in_order_across_crashes() {
    for protocol in [Protocol::V5, Protocol::V311] {
        for seed in 0..quick_or_thorough(30, 300) {
            let faults = Faults { breaks: 10, crashes: 30, restarts: 5, ..Faults::default() };
            assert_eq!(relay(seed, protocol, Qos::ExactlyOnce, faults, false), expected(), "seed {seed}");
        }
    }
}

#[test]
fn the_duplicate_filter_tolerates_a_broker_that_publishes_after_pubrel() {
    for seed in 0..quick_or_thorough(30, 300) {
        let faults = Faults { breaks: 30, crashes: 10, ..Faults::default() };
        assert_eq!(relay(seed, Protocol::V5, Qos::ExactlyOnce, faults, true), expected(), "seed {seed}");
    }
}

#[test]
fn qos_1_loses_nothing_across_crashes() {
    for protocol in [Protocol::V5, Protocol::V311] {
        for seed in 0..quick_or_thorough(15, 150) {
            let faults = Faults { breaks: 10, crashes: 30, restarts: 5, ..Faults::default() };
            relay(seed, protocol, Qos::AtLeastOnce, faults, false);
        }
    }
}

#[test]
fn qos_1_without_faults_is_in_order_and_once() {
    assert_eq!(relay(1, Protocol::V5, Qos::AtLeastOnce, Faults::default(), false), expected());
}
