//! What the listener stores, and what becomes of it over starts and upgrades.

mod combined_faults;

use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::SessionStart;
use fogfun_core::state::key::{Key, KeyKind};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_mqtt::listener::HOME_ID;
use fogfun_store::BaseWriter;

use super::*;

pub(super) fn stored(rig: &mut Rig, kind: KeyKind) -> Vec<(Vec<u8>, Vec<u8>)> {
    rig.wait(11_000);
    rig.bench.fold();
    rig.bench.base.values().into_iter().filter(|(key, _)| key[..3] == [0, 0, kind as u8]).collect()
}

#[test]
fn the_listener_lives_in_key_group_0() {
    assert_eq!(KeyGroup::from_id(HOME_ID), KeyGroup::FIRST);
}

#[test]
fn stored_values_have_these_bytes() {
    let mut rig = Rig::new();
    let client = rig.subscriber(persistent("a"), "t", 2);
    rig.send(client, publish(QOS_2 | RETAIN, 7, "t", "x"));
    let hex = |rig: &mut Rig, kind| {
        let (key, value) = stored(rig, kind).pop().unwrap();
        [key, value].map(|bytes| hex::encode(&bytes)).join(" ")
    };
    let all = [KeyKind::Client, KeyKind::Filter, KeyKind::Held, KeyKind::Queued, KeyKind::Retained]
        .map(|kind| hex(&mut rig, kind));
    let golden = [
        "00001061 8a01f61a00093a80f618401903e8f6f6f6f5",
        "0000110000000000000001190e8fcdd645bb7c76033e85f0acf92d 8361740200",
        "00001200000000000000010007 033b0f3338bd0adc",
        "00001300000000000000010000000000000000 8451866174417802f5401be6c632b61e964e1f02f440",
        "00001474 866174417802f5401be6c632b61e964e1f",
    ];
    assert_eq!(all, golden);
}

#[test]
fn a_session_that_an_older_version_has_stored_is_resumed() {
    let mut rig = Rig::new();
    let [key, value] = ["00001061", "8501f61a00093a80f61840"].map(|text| hex::decode(text).unwrap());
    rig.bench.base.apply(&mut std::iter::once((&key[..], Some(&value[..]))), None).unwrap();
    rig.crash();
    let client = rig.begin(persistent("a"));
    assert_eq!(rig.hears(client), ["CONNACK present"]);
}

#[test]
fn a_session_with_a_will_is_stored_as_connected_so_that_an_older_version_writes_it_anew() {
    let mut rig = Rig::new();
    rig.connect(Hello { will: Some(("lwt", &[])), will_flags: RETAIN, ..persistent("plug") });
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(embassy_time::Instant::MAX)));
    rig.live();
    rig.crash();
    let (_, value) = stored(&mut rig, KeyKind::Client).pop().unwrap();
    let mut fields = minicbor::Decoder::new(&value);
    assert_eq!(fields.array().unwrap(), Some(12));
    for _ in 0..3 {
        fields.skip().unwrap();
    }
    assert_eq!(
        fields.datatype().unwrap(),
        minicbor::data::Type::Null,
        "the fourth says since when it is absent"
    );
    for _ in 0..4 {
        fields.skip().unwrap();
    }
    assert_eq!(fields.datatype().unwrap(), minicbor::data::Type::Array, "the will is the eighth field");
    for _ in 0..4 {
        fields.skip().unwrap();
    }
    assert_eq!(
        fields.u64().unwrap(),
        0xb297_a195_6542_9fff,
        "later versions must compute this device key too"
    );
}

#[test]
fn a_clean_session_writes_nothing() {
    let mut rig = Rig::new();
    let subscriber = rig.subscriber(clean("s"), "t", 1);
    let client = rig.connect(clean("a"));
    rig.send(client, [publish(QOS_2, 1, "t", "x"), ack(PUBREL, 1), DISCONNECT.to_vec()].concat());
    assert_eq!(rig.heard(client), ["PUBREC 1", "PUBCOMP 1", "closed"]);
    assert_eq!(rig.drain(subscriber), ["x"]);
    // A subscriber that stays for 10 s enters the roster, but a publisher never does.
    rig.wait(9_000);
    rig.hang_up(subscriber);
    rig.connect(clean("sensor"));
    rig.wait(60_000);
    assert_eq!(rig.bench.log_bytes(), 0);
}

#[test]
fn an_entry_of_the_roster_has_these_bytes() {
    let mut rig = Rig::new();
    rig.subscriber(clean("a"), "t", 0);
    let (key, value) = stored(&mut rig, KeyKind::Filter).remove(0);
    assert_eq!(
        [key, value].map(hex::encode),
        ["00001100000000000000000000726f73746572578964e524385cb8", "83600000"]
    );
}

#[test]
fn a_session_expires_also_over_a_crash_and_leaves_no_key() {
    let mut rig = Rig::with(|config| config.session_expiry = Duration::from_secs(100));
    let client = rig.subscriber(persistent("s"), "t", 1);
    rig.send(client, publish(QOS_2, 1, "u", "held"));
    rig.hang_up(client);
    (0..30).for_each(|_| rig.publish("t", "x", 0));
    rig.wait(60_000);
    rig.crash();
    rig.wait(39_900);
    assert_eq!(rig.status().absent, 1);
    // The node dies between two slices of the keys.
    rig.suspend(1);
    rig.bench.commit();
    assert!(rig.trouble("client-expired").contains("30 records") && rig.status().dropped == 30);
    rig.crash();
    let left = [KeyKind::Client, KeyKind::Held, KeyKind::Queued].map(|kind| stored(&mut rig, kind).len());
    assert_eq!((left, rig.status().absent), ([0; 3], 0));
}

#[test]
fn a_queue_that_ends_with_its_session_or_connection_is_counted() {
    let mut rig = Rig::with(|config| {
        config.users_file = Some("users".into());
        config.is_login_optional = true;
    });
    let other = Hello { login: Some(("bob", "right")), ..persistent("s") };
    for (hello, how, dropped) in [(clean("s"), "new session", 2), (other, "another user", 4)] {
        let client = rig.subscriber(persistent("s"), "t", 1);
        rig.hang_up(client);
        (0..2).for_each(|_| rig.publish("t", "x", 0));
        rig.connect(hello);
        assert!(rig.trouble("client-session-replaced").contains(how) && rig.status().dropped == dropped);
    }
    let client = rig.subscriber(clean("brief"), "u", 1);
    rig.publish("u", "unanswered", 0);
    rig.hang_up(client);
    assert_eq!((rig.status().discarded, rig.status().dropped), (1, 4));
}

#[test]
fn a_restore_ends_the_sessions_of_clients() {
    for is_restored in [false, true] {
        let mut rig = Rig::new();
        rig.subscriber(persistent("s"), "t", 1);
        rig.publish("t", "x", RETAIN);
        rig.bench.fold();
        if is_restored {
            let reader = rig.bench.base.clone();
            fogfun_module::renew(&mut rig.bench.base, &reader, KeyGroup::all(), 1).unwrap();
        } else {
            rig.bench.sessions = SessionStart::Clean;
        }
        rig.crash();
        let client = rig.begin(persistent("s"));
        assert_eq!((rig.hears(client), rig.status().retained), (vec!["CONNACK".to_owned()], 1));
        assert!(rig.trouble("client-sessions-ended").contains("1 queued") && rig.status().dropped == 1);
        assert_eq!(stored(&mut rig, KeyKind::Queued), []);
    }
}

#[test]
fn results_that_waited_for_a_broker_reach_the_listener() {
    let at_listener = MODULE.replace("qos: 1}", "qos: 1, homeAssistant: {component: sensor}}");
    let at_broker = at_listener.replace("test/out, address: listener", "test/out, address: 'mqtt://broker'");
    let mut rig = Rig::with_settings(1, limits(), &at_broker, |_| ());
    rig.subscriber(persistent("s"), "out/#", 1);
    ["1", "2"].iter().for_each(|payload| rig.publish("in/a", payload, 0));
    for _ in 0..2 {
        rig.change_module(&at_listener);
        rig.live();
    }
    let client = rig.connect(persistent("s"));
    let home = rig.subscriber(clean("ha"), "homeassistant/#", 0);
    assert_eq!(rig.drain(client), ["1", "2"]);
    let announcements = rig.drain(home);
    let [moved, of_review] = &announcements[..] else { panic!("{announcements:?}") };
    assert_eq!(moved, of_review, "the start announces the entity to its new server");
    rig.publish("in/a", "3", 0);
    assert_eq!(rig.drain(home).len(), 0, "the topic's next record need not announce it");
    rig.bench.fold();
    assert_eq!(rig.bench.stored(|key| matches!(key, Key::Outbox { .. })), 0);
}

/// A node that has moved to the listener while the results `1` and `2` waited for its broker.
fn moved(workers: usize) -> Rig {
    let at_broker = MODULE.replace("test/out, address: listener", "test/out, address: 'mqtt://broker'");
    let mut rig = Rig::with_settings(workers, limits(), &at_broker, |_| ());
    ["1", "2"].iter().for_each(|payload| rig.publish("in/a", payload, 0));
    rig.change_module(MODULE);
    rig.live();
    rig
}

#[test]
fn moved_results_wait_for_their_subscriber() {
    for workers in [1, 3] {
        let mut rig = moved(workers);
        rig.publish("in/a", "3", 0);
        rig.wait(200_000);
        rig.crash();
        rig.subscriber(clean("other"), "t", 1);
        rig.subscriber(clean("watcher"), "#", 0);
        rig.wait(10);
        let client = rig.subscriber(persistent("s"), "out/#", 1);
        rig.wait(10);
        assert_eq!((rig.drain(client).join(" "), rig.status().dropped), ("1 2 3".to_owned(), 0));
    }
}

#[test]
fn the_moved_backlog_of_an_output_waits_for_its_subscriber() {
    let output = MODULE.replace("test/out, address: listener", "test/out, source: output");
    let at = |address| format!("{output}\n---\nkind: fogfun.mqtt.v1/broker\nspec: {{address: '{address}'}}");
    let mut rig = Rig::with_settings(1, limits(), &at("mqtt://broker"), |_| ());
    rig.publish("in/a", "1", 0);
    rig.change_module(&at("listener"));
    rig.live();
    rig.publish("in/a", "2", 0);
    rig.wait(10_000);
    let client = rig.subscriber(persistent("s"), "out/#", 1);
    rig.wait(10);
    assert_eq!(rig.drain(client), ["1", "2"]);
}

#[test]
fn moved_results_without_a_subscriber_are_counted() {
    let mut rig = moved(1);
    let is_held = |rig: &mut Rig| rig.bench.status(0).connectors.iter().any(|it| !it.problems.is_empty());
    assert!(is_held(&mut rig));
    rig.wait(301_000);
    assert!(rig.trouble("results-unheard").contains("`out/a`") && !is_held(&mut rig));
    rig.bench.fold();
    assert_eq!((rig.status().dropped, rig.bench.stored(|key| matches!(key, Key::Outbox { .. }))), (2, 0));
}

#[test]
fn later_results_without_a_subscriber_are_counted_for_five_minutes_after_a_move() {
    let mut rig = Rig::new();
    // The egress has had a session at a broker, in its first incarnation and without subscriptions.
    let key = Key::Session { id: "test/out" }.to_vec();
    let connector = [0xA2, 0, 1, 1, 0x80];
    rig.bench.base.apply(&mut std::iter::once((&key[..], Some(&connector[..]))), None).unwrap();
    rig.crash();
    for (pause_ms, dropped) in [(0, 1), (290_000, 2), (20_000, 2)] {
        rig.wait(pause_ms);
        rig.publish("in/a", "x", 0);
        assert_eq!(rig.status().dropped, dropped);
    }
    assert!(rig.trouble("results-unheard").contains("`out/a`"));
}

#[test]
fn a_move_leaves_the_broker_only_when_the_listener_serves() {
    for workers in [1, 3] {
        // A hub's listener does not serve before it knows its users.
        let mut rig = Rig::unstarted(workers, limits(), &sites::hub_module(sites::PATTERN), |_| ());
        // The ingress has had a session at a broker, in its first incarnation and without subscriptions.
        let key = Key::Session { id: "test/in" }.to_vec();
        let connector = [0xA2, 0, 1, 1, 0x80];
        rig.bench.base.apply(&mut std::iter::once((&key[..], Some(&connector[..]))), None).unwrap();
        rig.bench.restart(workers);
        rig.open_listener();
        rig.wait(600_000);
        assert_eq!(rig.bench.session_entries, 0, "the session is not marked as left");
        rig.input(ListenerInput::Users(Arc::default()));
        rig.wait(10);
        assert_eq!((rig.bench.session_entries, rig.is_ready), (1, true));
    }
}

#[test]
fn a_watcher_does_not_hide_that_moved_results_are_lost() {
    let mut rig = moved(1);
    let watcher = rig.subscriber(clean("watcher"), "#", 0);
    rig.wait(301_000);
    assert_eq!((rig.drain(watcher).join(" "), rig.status().dropped), ("1 2".to_owned(), 2));
    assert!(rig.trouble("results-unheard").contains("`out/a`"));
}

#[test]
fn results_without_a_subscriber_are_counted_at_any_time() {
    for (egress, subscriber_qos, unheard) in [
        ("qos: 1", None, 1),
        ("qos: 1", Some(0), 1),
        ("qos: 2", Some(1), 0),
        ("qos: 0", None, 1),
        ("qos: 0", Some(0), 0),
        ("qos: 1, retain: true", None, 0),
    ] {
        let mut rig = Rig::with_settings(1, limits(), &MODULE.replace("qos: 1", egress), |_| ());
        if let Some(qos) = subscriber_qos {
            rig.subscriber(clean("s"), "out/#", qos);
        }
        ["in/a", "of/a/client"].iter().for_each(|topic| rig.publish(topic, "x", 0));
        let status = rig.status();
        assert_eq!((status.unheard, status.troubles.len()), (unheard, 0), "{egress}, {subscriber_qos:?}");
        assert_eq!(status.unheard_topic == "`out/a`", unheard > 0);
    }
}

#[test]
fn the_listener_knows_its_own_port() {
    let all = ListenerConfig { address: Some([0; 4].into()), ..ListenerConfig::default() };
    for config in [ListenerConfig::default(), all] {
        assert!(config.is_at("localhost", 1883) && config.is_at("127.0.0.1", 1883));
        assert!(!config.is_at("localhost", 1884) && !config.is_at("10.0.0.7", 1883));
    }
}

#[test]
fn an_unread_users_file_is_in_the_status() {
    let mut rig = Rig::new();
    rig.input(ListenerInput::Trouble { kind: AlarmKind::UsersUnread, text: "users: line 1".to_owned() });
    assert_eq!(rig.trouble("users-unread"), "users: line 1");
    rig.input(ListenerInput::TroubleEnded { kind: AlarmKind::UsersUnread });
    assert_eq!(rig.status().troubles, []);
}

#[test]
fn a_module_without_the_listener_leaves_its_keys_alone() {
    let mut rig = Rig::new();
    rig.subscriber(persistent("s"), "t", 1);
    rig.publish("t", "x", 0);
    rig.change_module(&MODULE.replace("address: listener", "address: 'mqtt://broker'"));
    rig.bench.live();
    assert_eq!(rig.bench.status(0).records_without_session, 1);
    rig.bench.fold();
    rig.change_module(MODULE);
    let client = rig.connect(persistent("s"));
    assert_eq!(rig.drain(client), ["x"]);
}
