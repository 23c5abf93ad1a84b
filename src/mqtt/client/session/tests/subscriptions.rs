//! SUBSCRIBE on every connection, and the retained records that the broker sends in response.

use super::bench::*;
use super::*;
use crate::codec::{Filter, RetainHandling};

fn subscribed(bench: &mut Bench) -> Vec<Filter> {
    let subscribe = |packet| match packet {
        Packet::Subscribe { filters, .. } => Some(filters),
        _ => None,
    };
    bench.said().into_iter().filter_map(subscribe).flatten().collect()
}

fn grant(bench: &mut Bench, reasons: Vec<u8>) {
    bench.receive(&Packet::SubAck { id: 65_535, reasons });
}

fn retained(id: u16, dup: bool, topic: &'static str, payload: &'static str) -> Packet {
    Packet::Publish(Publish { retain: true, ..publish(id, Qos::ExactlyOnce, dup, topic, payload) })
}

/// A 3.1.1 ingress that is connected, with the SUBACK of its first SUBSCRIBE.
fn older_listener() -> Bench {
    let mut bench = Bench::new(ingress(Protocol::V311, Qos::ExactlyOnce, &["in/+"]));
    bench.ready(false);
    bench
}

/// Answers the PINGREQ that proves that all retained records for the first SUBSCRIBE have arrived.
fn answer_probe(bench: &mut Bench) {
    while !bench.said().contains(&Packet::PingReq) {
        bench.timeout();
    }
    bench.receive(&Packet::PingResp);
    bench.sync();
}

/// The payloads that were applied since the last call.
fn applied(bench: &mut Bench) -> Vec<String> {
    let payload = |publish: ReceivedPublish| String::from_utf8(publish.payload.to_vec()).unwrap();
    std::mem::take(&mut bench.published).into_iter().map(payload).collect()
}

#[test]
fn a_broker_that_kept_the_session_is_asked_for_every_subscription_again() {
    for protocol in [Protocol::V5, Protocol::V311] {
        let filters = ["in/+", "$share/boards/meter/+"];
        let config = || ingress(protocol, Qos::ExactlyOnce, &filters);
        let mut first = Bench::new(config());
        first.connack(false);
        first.sync();
        let asked = subscribed(&mut first);
        assert!(asked.iter().all(|filter| filter.retain_handling != RetainHandling::Never));
        grant(&mut first, vec![2, 2]);
        let restarted = Bench::recover(config(), SessionStart::Resume, first.log.clone());
        first.lose_connection();
        for mut bench in [first, restarted] {
            for _ in 0..3 {
                bench.now += Duration::from_secs(3600);
                bench.connack(true);
                let again = subscribed(&mut bench);
                assert_eq!(again.iter().map(|filter| &*filter.filter).collect::<Vec<_>>(), filters);
                let is_retained = |filter: &Filter| filter.retain_handling != RetainHandling::Never;
                assert!(!(protocol == Protocol::V5 && again.iter().any(is_retained)));
                let records = bench.records.len();
                grant(&mut bench, vec![2, 2]);
                assert_eq!(bench.records.len(), records, "nothing has changed, so nothing is written");
                bench.lose_connection();
            }
        }
    }
}

#[test]
fn a_retained_record_that_comes_again_does_not_count_again() {
    let mut bench = older_listener();
    for (id, topic) in [(1, "in/a"), (2, "in/b")] {
        bench.receive(&retained(id, false, topic, "a"));
        bench.commit();
        bench.receive(&Packet::PubRel { id, reason: 0 });
        bench.sync();
    }
    answer_probe(&mut bench);
    assert_eq!(applied(&mut bench), ["a", "a"]);
    let config = ingress(Protocol::V311, Qos::ExactlyOnce, &["in/+"]);
    let restarted = Bench::recover(config, SessionStart::Resume, bench.log.clone());
    bench.lose_connection();
    for mut bench in [bench, restarted] {
        // Records queued during a disconnect arrive before the next SUBACK, and retained records after it.
        for (id, change) in [(10, "b"), (20, "c")] {
            bench.connack(true);
            // The value changed meanwhile. The change arrives first, without RETAIN.
            bench.receive(&Packet::Publish(publish(id, Qos::ExactlyOnce, false, "in/a", change)));
            grant(&mut bench, vec![2]);
            bench.said();
            bench.receive(&retained(id + 1, false, "in/a", change));
            bench.receive(&retained(id + 2, false, "in/b", "a"));
            let pubrec = |id| Packet::PubRec { id, reason: 0 };
            assert_eq!(bench.said(), [pubrec(id + 1), pubrec(id + 2)], "nothing of them has to be durable");
            bench.receive(&Packet::PubRel { id: id + 1, reason: 0 });
            assert_eq!(bench.said().len(), 1);
            assert_eq!(applied(&mut bench), [change]);
            bench.commit();
            bench.lose_connection();
        }
    }
}

#[test]
fn a_retained_record_that_changed_while_the_broker_had_forgotten_the_subscription_counts() {
    let mut bench = older_listener();
    bench.receive(&retained(1, false, "in/a", "a"));
    bench.commit();
    bench.receive(&Packet::PubRel { id: 1, reason: 0 });
    bench.sync();
    answer_probe(&mut bench);
    bench.lose_connection();
    bench.connack(true);
    grant(&mut bench, vec![2]);
    bench.receive(&retained(2, false, "in/a", "b"));
    assert_eq!(applied(&mut bench), ["a", "b"]);
    // QoS 0 and 1 records are not remembered, so a change looks like a repeat.
    let again = Publish { retain: true, ..publish(0, Qos::AtMostOnce, false, "in/a", "c") };
    bench.receive(&Packet::Publish(again));
    assert_eq!((applied(&mut bench).len(), bench.events.last()), (0, Some(&"retained-again")));
}

#[test]
fn a_record_that_is_certainly_new_reaches_the_entries_that_have_had_its_topic() {
    let mut before = older_listener();
    answer_probe(&mut before);
    let config = ingress(Protocol::V311, Qos::ExactlyOnce, &["in/+", "in/a"]);
    let mut bench = Bench::recover(config, SessionStart::Resume, before.log.clone());
    for (id, payload, skipping) in [(1, "a", 1), (2, "b", 0)] {
        bench.connack(true);
        grant(&mut bench, vec![2]);
        bench.receive(&retained(id, false, "in/a", payload));
        bench.commit();
        bench.receive(&Packet::PubRel { id, reason: 0 });
        bench.sync();
        assert_eq!(bench.published.pop().unwrap().had_by.len(), skipping);
        answer_probe(&mut bench);
        bench.lose_connection();
    }
}

#[test]
fn a_retained_record_that_never_came_is_not_taken_for_a_repeat() {
    // When the connection breaks, one record is finished, one is in flight, and one is still queued.
    let mut bench = older_listener();
    bench.receive(&retained(1, false, "in/a", "a"));
    bench.receive(&retained(2, false, "in/b", "b"));
    bench.commit();
    bench.receive(&Packet::PubRel { id: 1, reason: 0 });
    bench.sync();
    assert_eq!(applied(&mut bench), ["a", "b"]);
    let config = ingress(Protocol::V311, Qos::ExactlyOnce, &["in/+"]);
    let restarted = Bench::recover(config, SessionStart::Resume, bench.log.clone());
    bench.lose_connection();
    for mut bench in [bench, restarted] {
        bench.connack(true);
        bench.receive(&retained(2, true, "in/b", "b"));
        bench.receive(&retained(3, false, "in/c", "c"));
        grant(&mut bench, vec![2]);
        for (id, topic, payload) in [(4, "in/a", "a"), (5, "in/b", "b"), (6, "in/c", "c")] {
            bench.receive(&retained(id, false, topic, payload));
        }
        assert_eq!(applied(&mut bench), ["c"]);
    }
}

#[test]
fn a_new_session_gives_retained_records_that_count() {
    let mut bench = older_listener();
    answer_probe(&mut bench);
    bench.lose_connection();
    bench.connack(false);
    bench.sync();
    grant(&mut bench, vec![2]);
    bench.receive(&retained(1, false, "in/a", "a"));
    assert_eq!(applied(&mut bench), ["a"]);
}

#[test]
fn a_broker_that_flags_every_record_is_heard_once_it_has_answered() {
    let mut bench = older_listener();
    answer_probe(&mut bench);
    bench.lose_connection();
    bench.connack(true);
    grant(&mut bench, vec![2]);
    bench.now += Duration::from_secs(10);
    answer_probe(&mut bench);
    bench.receive(&retained(1, false, "in/a", "a"));
    assert_eq!(applied(&mut bench), ["a"]);
}

#[test]
fn a_subscribe_has_at_most_8_filters_and_the_qos_that_connack_allows() {
    let filters: Vec<String> = (0..20).map(|number| format!("in/{number}")).collect();
    let filters: Vec<&str> = filters.iter().map(String::as_str).collect();
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &filters));
    bench.connack_with(false, 20, Qos::AtLeastOnce, None);
    bench.sync();
    for count in [8, 8, 4, 0] {
        let asked = subscribed(&mut bench);
        assert!(asked.iter().all(|filter| filter.qos == Qos::AtLeastOnce));
        assert_eq!(asked.len(), count);
        if count > 0 {
            grant(&mut bench, vec![1; count]);
        }
    }
    let text = "in/19: the broker granted QoS 1 instead of 2, so records may be lost or count twice; \
                check its maximum QoS";
    assert_eq!(bench.session.status().last_error.as_deref(), Some(text));
}

#[test]
fn the_status_shows_a_subscription_until_the_broker_grants_or_refuses_it() {
    for reason in [1, 0x87] {
        let mut bench = Bench::new(ingress(Protocol::V5, Qos::AtLeastOnce, &["in/+"]));
        bench.connack(false);
        bench.sync();
        assert_eq!(subscribed(&mut bench).len(), 1);
        let status = bench.session.status();
        assert!(status.is_connected() && status.subscribing);
        bench.receive(&Packet::SubAck { id: 65_535, reasons: vec![reason] });
        assert!(!bench.session.status().subscribing);
    }
}

#[test]
fn a_broker_that_does_not_answer_for_qos_2_is_asked_for_qos_1() {
    let mut bench = Bench::new(ingress(Protocol::V311, Qos::ExactlyOnce, &["in/+"]));
    bench.connack(false);
    bench.sync();
    assert_eq!(subscribed(&mut bench)[0].qos, Qos::ExactlyOnce);
    let asked = bench.now;
    answer_probe(&mut bench);
    assert_eq!(bench.now, asked + Duration::from_secs(5));
    assert!(bench.session.status().last_error.unwrap().contains("does not answer SUBSCRIBE with QoS 2"));
    assert_eq!(subscribed(&mut bench)[0].qos, Qos::AtLeastOnce);
    grant(&mut bench, vec![1]);
    assert!(bench.events.ends_with(&["subscribe-unanswered", "qos-granted-lower"]));
    bench.lose_connection();
    bench.connack(true);
    assert_eq!(subscribed(&mut bench)[0].qos, Qos::AtLeastOnce, "it is not asked in vain again");
}

#[test]
fn a_subscribe_that_is_never_answered_is_reported_and_asked_again_later() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::AtLeastOnce, &["in/+"]));
    bench.connack(false);
    bench.sync();
    assert_eq!(subscribed(&mut bench).len(), 1);
    answer_probe(&mut bench);
    assert_eq!(bench.session.status().subscriptions_refused, ["in/+"]);
    let told = bench.now;
    loop {
        let said = bench.said();
        if said.iter().any(|packet| matches!(packet, Packet::Subscribe { .. })) {
            break;
        }
        if said.contains(&Packet::PingReq) {
            bench.receive(&Packet::PingResp);
        }
        bench.timeout();
    }
    assert_eq!(bench.now, told + Duration::from_secs(60));
}

#[test]
fn an_answer_that_is_late_for_a_backlog_is_waited_for() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]));
    bench.connack(false);
    bench.sync();
    bench.now += Duration::from_secs(6);
    bench.session.handle_timeout(bench.now);
    bench.drain();
    grant(&mut bench, vec![2]);
    bench.receive(&Packet::PingResp);
    assert!(bench.events.is_empty(), "{:?}", bench.events);
}

/// Answers each PINGREQ until the session subscribes, and returns the QoS for which it asks.
fn next_asked_qos(bench: &mut Bench) -> Qos {
    for _ in 0..20 {
        if bench.sent.is_empty() {
            bench.timeout();
            continue;
        }
        match bench.sent.remove(0) {
            Packet::Subscribe { filters, .. } => return filters[0].qos,
            Packet::PingReq => bench.receive(&Packet::PingResp),
            _ => {}
        }
    }
    panic!("the session does not subscribe");
}

#[test]
fn a_slow_broker_that_has_announced_qos_2_is_never_asked_for_less() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]));
    bench.connack(false);
    bench.sync();
    for _ in 0..3 {
        assert_eq!(next_asked_qos(&mut bench), Qos::ExactlyOnce);
    }
}

#[test]
fn a_slow_broker_that_has_granted_qos_2_is_never_asked_for_less() {
    let config = ingress(Protocol::V311, Qos::ExactlyOnce, &["in/+"]);
    let mut bench = Bench::recover(config, SessionStart::Resume, older_listener().log);
    bench.connack(true);
    for _ in 0..3 {
        assert_eq!(next_asked_qos(&mut bench), Qos::ExactlyOnce);
    }
}

#[test]
fn a_slow_broker_that_grants_qos_2_late_is_asked_for_it_again() {
    for is_second_answer_late in [false, true] {
        let mut bench = Bench::new(ingress(Protocol::V311, Qos::ExactlyOnce, &["in/+"]));
        bench.connack(false);
        bench.sync();
        assert_eq!(next_asked_qos(&mut bench), Qos::ExactlyOnce);
        assert_eq!(next_asked_qos(&mut bench), Qos::AtLeastOnce);
        if is_second_answer_late {
            answer_probe(&mut bench);
        }
        grant(&mut bench, vec![2]);
        grant(&mut bench, vec![1]);
        for _ in 0..2 {
            assert_eq!(next_asked_qos(&mut bench), Qos::ExactlyOnce);
        }
        grant(&mut bench, vec![2]);
        assert!(!bench.session.status().subscribing);
    }
}

#[test]
fn an_existing_filter_gets_its_identifier_before_one_that_overlaps_it_is_added() {
    let mut before = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["z/+"]));
    before.ready(false);
    let config = ingress(Protocol::V5, Qos::ExactlyOnce, &["+/status", "z/+"]);
    let mut bench = Bench::recover(config, SessionStart::Resume, before.log.clone());
    bench.connack(true);
    bench.sync();
    for expected in [("z/+", RetainHandling::Never), ("+/status", RetainHandling::WhenNew)] {
        let said = bench.said();
        let ([Packet::Connect(_), Packet::SubscribeIdentified { filters, .. }]
        | [Packet::SubscribeIdentified { filters, .. }]) = &said[..]
        else {
            panic!("{said:?}")
        };
        assert_eq!((filters.len(), (&*filters[0].filter, filters[0].retain_handling)), (1, expected));
        grant(&mut bench, vec![2]);
    }
}

#[test]
fn a_broker_without_subscription_identifiers_gets_none_and_is_reported() {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["+/status", "z/+"]));
    bench.input(ConnectorInput::Connected { connection: bench.connection });
    // A CONNACK whose only property says that subscription identifiers are not available.
    let bytes = Bytes::from_static(b"\x20\x05\x00\x00\x02\x29\x00");
    bench.input(ConnectorInput::Received { connection: bench.connection, bytes });
    bench.sync();
    assert_eq!(subscribed(&mut bench).len(), 2);
    assert!(bench.events.contains(&"qos-granted-lower"), "{:?}", bench.events);
}
