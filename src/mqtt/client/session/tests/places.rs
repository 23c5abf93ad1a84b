//! A session that module.yaml moves, or does not name for a while.

use super::bench::*;
use super::*;

fn listener_at(host: &str, protocol: Protocol) -> SessionConfig {
    let mut config = ingress(protocol, Qos::ExactlyOnce, &["in/+"]);
    config.broker.host = host.into();
    config
}

fn recover(host: &str, protocol: Protocol, log: &[(Vec<u8>, Option<Vec<u8>>)]) -> Bench {
    Bench::recover(listener_at(host, protocol), SessionStart::Resume, log.to_vec())
}

fn hosts(left: &[SessionLocation]) -> Vec<&str> {
    left.iter().map(|place| &*place.host).collect()
}

#[test]
fn a_moved_session_is_ended_at_its_old_broker_and_starts_clean_if_it_returns_first() {
    for protocol in [Protocol::V5, Protocol::V311] {
        let mut first = recover("one", protocol, &[]);
        first.ready(false);
        let mut moved = recover("two", protocol, &first.log);
        moved.ready(false);
        assert_eq!(hosts(&moved.left), ["one"]);
        // The old session has not been ended yet, so the next start asks again.
        let mut same = recover("two", protocol, &moved.log);
        same.ready(true);
        assert_eq!(hosts(&same.left), ["one"]);
        let mut back = recover("one", protocol, &same.log);
        back.connack(false);
        assert!(matches!(&back.said()[0], Packet::Connect(connect) if connect.clean_start));
        if protocol == Protocol::V311 {
            back.connack(false);
        }
        back.sync();
        back.receive(&Packet::SubAck { id: 65_535, reasons: vec![2] });
        assert_eq!(hosts(&back.left), ["two"]);
        back.input(ConnectorInput::Left);
        let mut again = recover("one", protocol, &back.log);
        again.ready(true);
        assert!(again.left.is_empty(), "it is done");
    }
}

#[test]
fn another_address_of_the_same_broker_is_no_other_place() {
    let mut first = recover("one", Protocol::V5, &[]);
    first.ready(false);
    let mut moved = recover("two", Protocol::V5, &first.log);
    moved.ready(true);
    assert!(moved.left.is_empty());
    let mut back = recover("one", Protocol::V5, &moved.log);
    back.connack(true);
    assert!(
        matches!(&back.said()[0], Packet::Connect(connect) if !connect.clean_start),
        "records wait there"
    );
}

#[test]
fn a_session_that_was_not_named_for_a_while_starts_clean_once() {
    let mut first = recover("one", Protocol::V5, &[]);
    first.ready(false);
    let mut recovered = RecoveredSession::default();
    for (key, value) in &first.log {
        recovered.take(&Key::decode(key).unwrap(), value.as_deref());
    }
    let marked = recovered.abandon().marked.unwrap();
    first.log.push((Key::Session { id: "test/in" }.to_vec(), Some(marked)));
    for is_clean in [true, false] {
        let mut back = recover("one", Protocol::V5, &first.log);
        back.connack(!is_clean);
        assert!(matches!(&back.said()[0], Packet::Connect(connect) if connect.clean_start == is_clean));
        first.log = back.log;
    }
}

#[test]
fn a_corrected_password_is_for_the_next_login() {
    let config = SessionConfig { user: Some("me".into()), ..listener_at("one", Protocol::V5) };
    let mut bench = Bench::new(config);
    bench.connack(false);
    bench.lose_connection();
    bench.input(ConnectorInput::Password(Secret("right".into())));
    bench.connack(false);
    let login = Some(("me".to_owned(), "right".to_owned()));
    assert!(matches!(&bench.said()[0], Packet::Connect(connect) if connect.login == login));
}
