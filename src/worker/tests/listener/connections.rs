//! How connections begin and end.

use super::*;
use crate::io::Broadcast;

#[test]
fn a_busy_node_admits_a_client_once_its_login_is_checked() {
    let mut rig = Rig::new();
    rig.close_intake(true);
    let client = rig.open();
    // The shell takes a minute to check the login.
    let received =
        ListenerInput::Received { connection: ConnectionNumber(0), bytes: clean("a").encode().into() };
    rig.bench.tell(
        0,
        WorkerInput::DriverMessage {
            connector: ConnectorIndex(2),
            message: DriverMessage::new(vec![received]),
        },
    );
    rig.bench.heard_over_http();
    rig.wait(60_000);
    assert_eq!(rig.heard(client), NOTHING, "no CONNACK says what a deposed leader believes");
    rig.input(ListenerInput::Admitted { connection: ConnectionNumber(0), is_login_right: true });
    assert_eq!(rig.heard(client), ["CONNACK"]);
}

#[test]
fn a_device_of_mqtt_3_1_is_served() {
    let mut rig = Rig::new();
    let hello = Hello { level: 3, ..persistent("a-client-id-of-more-than-23-bytes") };
    let client = rig.connect(hello);
    rig.wait(3_600_000);
    rig.send(client, ack(PUBREL | DUP, 1));
    assert_eq!(rig.hears(client), ["PUBCOMP 1"]);
    let again = rig.begin(hello);
    assert_eq!(rig.hears(again), ["CONNACK"], "in MQTT 3.1 the flag `present` is reserved");
}

#[test]
fn the_check_of_the_shared_address_is_refused_without_a_trace() {
    let mut rig = Rig::new();
    let before = rig.status();
    for (id, is_reported) in [("fogfun-address-check", false), ("another-long-id", true)] {
        let client = rig.open();
        rig.send(
            client,
            [b"\x10\x8c\x02\0\x04MQTT\x04\x02\0\x05\x01\0", format!("{id:256}").as_bytes()].concat(),
        );
        assert_eq!(rig.heard(client), ["CONNACK 0x02", "closed"]);
        assert_eq!(rig.status() != before, is_reported);
    }
}

#[test]
fn a_login_is_ignored_without_a_users_file() {
    let mut rig = Rig::new();
    let client = rig.begin(Hello { login: Some(("DVES_USER", "wrong")), ..clean("a") });
    assert_eq!(rig.heard(client), ["CONNACK"]);
}

#[test]
fn with_users_only_a_right_login_gets_in_and_a_session_is_its_users() {
    let mut rig = Rig::with(|config| config.users_file = Some("users".into()));
    let of = |user, password| Hello { login: Some((user, password)), ..persistent("a") };
    for (hello, answer) in [
        (persistent("a"), "0x05"),
        (persistent("a").v5(), "0x87"),
        (of("ada", "wrong"), "0x04"),
        (of("ada", "wrong").v5(), "0x86"),
    ] {
        let client = rig.begin(hello);
        assert_eq!(rig.heard(client), [&format!("CONNACK {answer}"), "closed"]);
    }
    assert!(rig.trouble("login-refused").contains("`ada`"));
    rig.connect(of("ada", "right"));
    rig.crash();
    for (user, answer) in [("ada", "CONNACK present"), ("bob", "CONNACK")] {
        let client = rig.begin(of(user, "right"));
        assert_eq!(rig.hears(client), [answer]);
    }
    let mut rig = Rig::with(|config| {
        config.users_file = Some("users".into());
        config.is_login_optional = true;
    });
    rig.connect(clean("a"));
}

#[test]
fn a_replaced_connection_is_read_no_further() {
    let mut rig = Rig::new();
    let watcher = rig.subscriber(clean("watcher"), "will", 0);
    let old = rig.connect(Hello { will: Some(("will", &[])), ..persistent("a").v5() });
    rig.close_intake(true);
    rig.send(old, publish_5(QOS_1, 1, "in/a", &[], "once"));
    let new = rig.connect(persistent("a"));
    assert_eq!(rig.heard(old), ["DISCONNECT 0x8e", "closed"]);
    rig.close_intake(false);
    rig.send(old, publish_5(QOS_1, 2, "in/a", &[], "late"));
    rig.send(new, publish(QOS_1 | DUP, 1, "in/a", "once"));
    assert_eq!(rig.hears(new), ["PUBACK 1"]);
    assert_eq!(
        (rig.ear.take(), rig.heard(watcher)),
        (vec!["a once".to_owned()], vec!["will gone".to_owned()])
    );
}

#[test]
fn a_shared_client_id_delays_the_connack_by_two_seconds() {
    let mut rig = Rig::new();
    let last = (0..6).map(|_| rig.connect(clean("twin"))).last().unwrap();
    let braked = rig.begin(clean("twin"));
    rig.wait(1_900);
    assert_eq!([rig.heard(last), rig.heard(braked)], [NOTHING, NOTHING]);
    rig.wait(200);
    assert_eq!([rig.heard(last), rig.heard(braked)], [["closed"], ["CONNACK"]]);
    let text = rig.trouble("client-id-shared");
    assert!(text.contains("10.0.0.5") && text.contains("10.0.0.6"), "{text}");
}

#[test]
fn a_session_that_a_clean_start_ended_stays_ended() {
    let mut rig = Rig::new();
    rig.subscriber(persistent("a"), "t", 1);
    let first = rig.begin(clean("a"));
    let second = rig.begin(persistent("a"));
    assert_eq!((rig.heard(first), rig.heard(second)), (vec!["closed".to_owned()], vec![]));
    assert_eq!(rig.hears(second), ["CONNACK"]);
    rig.publish("in/a", "other work", 0);
    let busy = rig.connect(clean("busy"));
    rig.send(busy, publish(QOS_1, 1, "in/a", "uncommitted"));
    let other = rig.begin(persistent("b"));
    assert_eq!(rig.heard(other), ["CONNACK"], "no other CONNACK waits");
}

#[test]
fn a_suspension_of_the_node_does_not_count_as_silence() {
    let mut rig = Rig::new();
    let client = rig.connect(Hello { keep_alive: 10, ..clean("a").v5() });
    rig.suspend(60);
    rig.wait(14_900);
    assert_eq!(rig.heard(client), NOTHING);
    // The PINGREQ lies in the socket when the time is over.
    rig.wait(150);
    rig.send(client, PINGREQ);
    rig.wait(14_900);
    assert_eq!(rig.heard(client), ["PINGRESP"]);
    rig.wait(500);
    assert_eq!(rig.heard(client), ["DISCONNECT 0x8d", "closed"]);
    assert!(rig.trouble("client-silent").contains("`a`"));
}

fn camera_hello() -> Hello<'static> {
    Hello { keep_alive: 10, will: Some(("will", &[])), ..clean("camera") }
}

/// A watcher of wills, and a camera that has not been read for `ms`, because its picture waits.
fn stalled(ms: u64) -> (Rig, usize, usize) {
    let mut rig = Rig::new();
    let watcher = rig.subscriber(clean("watcher"), "will", 0);
    let camera = rig.connect(camera_hello());
    rig.close_intake(true);
    rig.send(camera, publish(QOS_1, 1, "in/a", &"x".repeat(30_000)));
    rig.wait(ms);
    assert!(rig.sockets[camera].is_paused);
    (rig, watcher, camera)
}

#[test]
fn a_client_that_was_not_read_and_reconnects_leaves_no_will() {
    for (ms, wills) in [(20_000, 0), (100, 1)] {
        let (mut rig, watcher, _) = stalled(ms);
        rig.connect(camera_hello());
        rig.close_intake(false);
        assert_eq!(rig.hears(watcher).len(), wills, "after {ms} ms");
    }
}

#[test]
fn a_client_that_was_not_read_and_hangs_up_has_its_keep_alive_to_return() {
    for returns in [true, false] {
        let (mut rig, watcher, camera) = stalled(20_000);
        rig.close_intake(false);
        rig.live();
        rig.send(camera, PINGREQ);
        rig.hang_up(camera);
        rig.wait(14_000);
        assert_eq!((rig.heard(watcher).len(), rig.ear.take().len()), (0, 1));
        if returns {
            rig.connect(camera_hello());
        }
        rig.wait(2_000);
        assert_eq!(rig.heard(watcher).len(), usize::from(!returns));
    }
}

#[test]
fn a_client_that_has_outlasted_a_stall_leaves_its_will_at_once() {
    let (mut rig, watcher, camera) = stalled(20_000);
    rig.close_intake(false);
    for _ in 0..2 {
        rig.wait(10_000);
        rig.send(camera, PINGREQ);
    }
    rig.hang_up(camera);
    assert_eq!(rig.hears(watcher), ["will gone"]);
}

#[test]
fn an_announced_length_reserves_no_memory() {
    let mut rig = Rig::new();
    let [greedy, slow] = ["greedy", "slow"].map(|id| rig.connect(clean(id).v5()));
    rig.send(greedy, [0x30, 0xFF, 0xFF, 0xFF, 0x7F]);
    assert_eq!(rig.heard(greedy), ["DISCONNECT 0x95", "closed"]);
    rig.send(slow, &publish_5(0, 0, "t", &[], &"x".repeat(1_000_000))[..20_000]);
    assert!(rig.status().memory_bytes < 30_000);
}

#[test]
fn packets_behind_connect_count_even_if_the_client_is_gone() {
    let mut rig = Rig::new();
    let connection = ConnectionNumber(0);
    let peer = ([10, 0, 0, 1], 1).into();
    let bytes = [clean("").encode(), publish(0, 0, "in/a", "bye"), DISCONNECT.to_vec()].concat().into();
    let inputs = vec![
        ListenerInput::Opened { connection, peer, reached: rig.bench.now, route: ClientRoute::Direct },
        ListenerInput::Received { connection, bytes },
        ListenerInput::Closed { connection },
    ];
    rig.sockets.push(Socket::default());
    rig.bench.tell(
        0,
        WorkerInput::DriverMessage { connector: ConnectorIndex(2), message: DriverMessage::new(inputs) },
    );
    rig.route();
    rig.live();
    assert_eq!((rig.ear.take(), rig.status().connected), (vec!["a bye".to_owned()], 0));
}

#[test]
fn packets_of_a_client_that_leaves_before_its_password_is_checked_are_reported() {
    let mut rig = Rig::with(|config| config.users_file = Some("users".into()));
    let connection = ConnectionNumber(rig.open() as u64);
    let hello = Hello { login: Some(("ada", "right")), ..clean("hasty") };
    let bytes = [hello.encode(), publish(0, 0, "in/a", "bye")].concat().into();
    let inputs = vec![ListenerInput::Received { connection, bytes }, ListenerInput::Closed { connection }];
    rig.bench.tell(
        0,
        WorkerInput::DriverMessage { connector: ConnectorIndex(2), message: DriverMessage::new(inputs) },
    );
    rig.route();
    rig.live();
    assert_eq!(rig.ear.take(), NOTHING);
    assert!(rig.trouble("login-refused").contains("`hasty`"));
}

#[test]
fn a_packet_may_arrive_byte_by_byte_and_an_empty_id_gets_one() {
    let mut rig = Rig::new();
    let client = rig.open();
    for byte in [clean("").encode(), publish(QOS_1, 9, "in/a", &"x".repeat(200))].concat() {
        rig.send(client, [byte]);
    }
    assert_eq!(rig.hears(client), ["CONNACK", "PUBACK 9"]);
    rig.connect(clean(""));
    let ids: Vec<_> = rig.status().clients.into_iter().map(|client| client.id).collect();
    assert!(ids[0] != ids[1] && ids[0].len() == 37, "{ids:?}");
}

#[test]
fn a_will_is_published_unless_the_client_says_goodbye_or_returns_in_time() {
    let mut rig = Rig::new();
    let watcher = rig.subscriber(clean("watcher"), "will/+", 0);
    let polite = rig.connect(Hello { will: Some(("will/polite", &[])), ..clean("polite") });
    rig.send(polite, DISCONNECT);
    let meant = rig.connect(Hello { will: Some(("will/meant", &[])), ..clean("meant").v5() });
    rig.send(meant, [0xE0, 1, 4]);
    let delayed = |id, topic| Hello { will: Some((topic, &[24, 0, 0, 0, 5])), ..persistent(id).v5() };
    for hello in [
        delayed("back", "will/back"),
        delayed("late", "will/late"),
        Hello { will: Some(("in/a", &[])), ..clean("a") },
    ] {
        let client = rig.connect(hello);
        rig.hang_up(client);
    }
    rig.wait(4_000);
    rig.connect(persistent("back").v5());
    assert_eq!(
        (rig.heard(watcher), rig.ear.take()),
        (vec!["will/meant gone".to_owned()], vec!["a gone".to_owned()])
    );
    rig.wait(2_000);
    assert_eq!(rig.heard(watcher), ["will/late gone"]);
}

#[test]
fn a_stop_sends_the_last_acknowledgements_and_no_wills() {
    let mut rig = Rig::new();
    let watcher = rig.subscriber(clean("watcher"), "will", 0);
    let client = rig.connect(Hello { will: Some(("will", &[])), ..clean("a").v5() });
    rig.send(client, publish_5(QOS_1, 1, "in/a", &[], "last"));
    let deadline = rig.bench.now + embassy_time::Duration::from_secs(5);
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(deadline)));
    rig.send(client, publish_5(QOS_1, 2, "in/a", &[], "too late"));
    assert!(rig.heard(client).is_empty() && !rig.bench.workers[0].connectors.are_stopped());
    assert_eq!(rig.hears(client), ["PUBACK 1", "closed"]);
    assert_eq!((rig.heard(watcher), rig.ear.take()), (vec!["closed".to_owned()], vec!["a last".to_owned()]));
    assert!(rig.bench.workers[0].connectors.are_stopped());
}

#[test]
fn a_bad_connect_gets_its_reason_code() {
    let long = "x".repeat(256);
    let mut flagged = clean("a").v5().encode();
    flagged[9] |= 1;
    for (bytes, is_v5, answer) in [
        (Hello { level: 2, ..clean("a") }.encode(), false, Some("0x01")),
        (Hello { level: 6, ..clean("a") }.encode(), true, Some("0x84")),
        (persistent("").encode(), false, Some("0x02")),
        (clean(&long).v5().encode(), true, Some("0x85")),
        (flagged, true, Some("0x81")),
        (Hello { properties: &[33, 0, 0], ..clean("a").v5() }.encode(), true, Some("0x82")),
        (Hello { properties: &[21, 0, 1, b'x'], ..clean("a").v5() }.encode(), true, Some("0x8c")),
        (Hello { will: Some(("a/#", &[])), ..clean("a").v5() }.encode(), true, Some("0x90")),
        (PINGREQ.to_vec(), false, None),
        (b"GET / HTTP/1.1\r\n".to_vec(), false, None),
    ] {
        let mut rig = Rig::new();
        let client = rig.open();
        rig.sockets[client].is_v5 = is_v5;
        rig.send(client, bytes);
        let expected: Vec<_> =
            answer.map(|code| format!("CONNACK {code}")).into_iter().chain(["closed".into()]).collect();
        assert_eq!(rig.heard(client), expected);
        assert!(rig.trouble("client-refused").contains("10.0.0.0"));
    }
}

#[test]
fn a_malformed_packet_closes_only_its_connection() {
    let mut rig = Rig::new();
    let other = rig.connect(clean("other"));
    for (bytes, code) in [
        (publish_5(QOS_1 | QOS_2, 1, "t", &[], ""), 0x81),
        (publish_5(DUP, 0, "t", &[], ""), 0x81),
        (publish_5(0, 0, "a\0", &[], ""), 0x81),
        (packet(0x30, &[&[0, 1, 0xFF, 0]]), 0x81),
        (publish_5(0, 0, "t", &[17, 0, 0, 0, 1], ""), 0x81),
        (ack(PUBREL & !2, 1), 0x81),
        (vec![0xC0, 1, 0], 0x81),
        (vec![0xC0, 0x80, 0], 0x81),
        (subscribe_5(&[], &[("t", 0x40)]), 0x81),
        (publish_5(QOS_1, 0, "t", &[], ""), 0x82),
        (publish_5(0, 0, "a/+", &[], ""), 0x82),
        (publish_5(0, 0, "", &[], ""), 0x82),
        (publish_5(0, 0, "", &[35, 0, 1], ""), 0x82),
        (publish_5(0, 0, "t", &[1, 0, 1, 0], ""), 0x82),
        (publish_5(0, 0, "t", &[11, 1], ""), 0x82),
        (subscribe_5(&[], &[]), 0x82),
        (subscribe_5(&[11, 0], &[("t", 0)]), 0x82),
        (clean("a").v5().encode(), 0x82),
        (packet(0xE0, &[&[0, 5, 17, 0, 0, 0, 1]]), 0x82),
        (publish_5(0, 0, "t", &[35, 0, 17], ""), 0x94),
    ] {
        let client = rig.connect(clean("").v5());
        rig.send(client, bytes.clone());
        assert_eq!(rig.heard(client), [&format!("DISCONNECT {code:#x}"), "closed"], "{bytes:x?}");
    }
    rig.send(other, PINGREQ);
    assert_eq!(rig.heard(other), ["PINGRESP"]);
}

#[test]
fn an_empty_user_name_is_no_login() {
    for (is_login_optional, expected) in [(true, "CONNACK"), (false, "CONNACK 0x05")] {
        let mut rig = Rig::with(|config| {
            config.users_file = Some("users".into());
            config.is_login_optional = is_login_optional;
        });
        let client = rig.begin(Hello { login: Some(("", "wrong")), ..clean("explorer") });
        assert_eq!(rig.hears(client)[0], expected);
    }
}

#[test]
fn mqtt_3_1_may_set_the_flags_of_a_login_that_it_omits() {
    for (level, name, expected) in [(3, "MQIsdp", "CONNACK"), (4, "MQTT", "closed")] {
        let mut rig = Rig::new();
        let client = rig.open();
        rig.send(client, packet(0x10, &[&text(name), &[level, 0xC2, 0, 0], &text("old")]));
        assert_eq!(rig.hears(client), [expected]);
    }
}

#[test]
fn a_client_is_not_silent_while_its_bytes_move() {
    let mut rig = Rig::new();
    let client = rig.connect(Hello { keep_alive: 10, ..clean("slow") });
    for _ in 0..6 {
        rig.wait(14_000);
        rig.input(ListenerInput::Moved { connection: ConnectionNumber(client as u64) });
    }
    assert_eq!(rig.heard(client), NOTHING);
    rig.wait(16_000);
    assert_eq!(rig.heard(client), ["closed"]);
}
