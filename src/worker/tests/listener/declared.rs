//! The sessions that module.yaml declares. The heads of the listener's `server/declared_sessions.rs`,
//! `hub/connect.rs` and `hub/publish.rs` describe these schedules.

use fogfun_core::admin::DeclaredStatus;
use fogfun_core::connector::io::SessionStart;
use fogfun_core::state::key::{Key, KeyKind};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_mqtt::listener::AccessList;

use super::*;

const NORTH: &str = "{clientId: site, user: north, topics: ['to/north/#']}";
const SITE: Hello<'static> = Hello { login: Some(("north", "right")), ..persistent("site") };
const NEW_CARD: Hello<'static> = Hello { is_clean: true, ..SITE };

fn hub_module(sessions: &str) -> String {
    let keys = format!("usersFile: users, anonymous: true, sessionExpiry: 100 s, sessions: [{sessions}]");
    format!("{MODULE}---\nkind: fogfun.mqtt.v1/listener\nspec: {{{keys}}}")
}

fn hub(sessions: &str) -> Rig {
    Rig::with_settings(1, limits(), &hub_module(sessions), |_| ())
}

impl Rig {
    pub(super) fn declared(&mut self) -> DeclaredStatus {
        self.status().declared.remove(0)
    }

    pub(super) fn send_north(&mut self, payloads: &str) {
        payloads.split(' ').for_each(|payload| self.publish("to/north/a", payload, 0));
    }

    /// Connects, takes the whole queue, and leaves.
    pub(super) fn fetch(&mut self, hello: Hello<'_>) -> String {
        let client = self.connect(hello);
        let payloads = self.drain(client).join(" ");
        self.wait(2_000);
        self.hang_up(client);
        payloads
    }
}

#[test]
fn records_wait_for_a_client_that_has_never_connected() {
    let mut rig = hub(NORTH);
    rig.send_north("1 2");
    rig.crash();
    rig.send_north("3");
    let waiting = rig.declared();
    assert_eq!((waiting.has_connected, waiting.queued), (false, 3));
    assert_eq!(rig.fetch(SITE), "1 2 3");
}

#[test]
fn an_absence_may_be_longer_than_any_expiry_and_keeps_its_beginning() {
    let mut rig = hub(NORTH);
    // This client asks for a session that ends with its connection.
    let client = rig.connect(Hello { level: 5, ..SITE });
    assert_eq!(rig.declared().away_since_ms, None);
    rig.hang_up(client);
    let left_ms = rig.bench.now.as_millis();
    for payload in ["1", "2"] {
        rig.send_north(payload);
        rig.wait(200_000);
        rig.crash();
    }
    assert_eq!(rig.declared().away_since_ms, Some(left_ms));
    assert_eq!((rig.fetch(SITE), rig.status().dropped), ("1 2".to_owned(), 0));
}

#[test]
fn only_the_first_connack_says_no_session_and_it_waits_for_its_commit() {
    let mut rig = hub(NORTH);
    rig.live();
    let client = rig.begin(SITE);
    assert_eq!(rig.heard(client), NOTHING);
    rig.crash();
    for connack in ["CONNACK", "CONNACK present"] {
        let client = rig.begin(SITE);
        assert_eq!(rig.hears(client), [connack]);
        rig.crash();
    }
}

#[test]
fn a_new_card_keeps_the_queue_and_may_use_the_old_packet_ids() {
    for crashes in [false, true] {
        let mut rig = hub(NORTH);
        let old = rig.connect(SITE);
        rig.send(old, publish(QOS_2, 1, "in/a", "x"));
        assert_eq!(rig.hears(old), ["PUBREC 1"]);
        rig.hang_up(old);
        rig.send_north("1 2");
        let mut new = rig.begin(NEW_CARD);
        assert_eq!(rig.hears(new)[0], "CONNACK");
        assert_eq!(rig.ear.take(), ["a x"]);
        if crashes {
            rig.crash();
        }
        new = rig.connect(SITE);
        assert_eq!(rig.drain(new), ["1", "2"]);
        rig.send(new, publish(QOS_2, 1, "in/a", "x"));
        assert_eq!(rig.hears(new), ["PUBREC 1"]);
        assert_eq!(rig.ear.take(), ["a x"], "it is no repeat of the old card's record");
    }
}

#[test]
fn a_new_card_gets_what_the_old_one_has_not_confirmed_and_no_release() {
    let mut rig = hub(NORTH);
    let old = rig.connect(SITE);
    let sender = rig.connect(clean("sender"));
    rig.send(sender, [publish(QOS_2, 1, "to/north/a", "1"), publish(QOS_2, 2, "to/north/a", "2")].concat());
    assert_eq!(rig.hears(old), ["to/north/a 1 q2 #1", "to/north/a 2 q2 #2"]);
    rig.send(old, ack(PUBREC, 1));
    assert_eq!(rig.hears(old), ["PUBREL 1"]);
    let new = rig.begin(NEW_CARD);
    let heard = rig.hears(new);
    assert!(
        matches!(&heard[..], [first, second] if first == "CONNACK" && second.contains("a 2")),
        "{heard:?}"
    );
}

#[test]
fn another_user_is_refused_and_does_not_disturb_the_client() {
    let mut rig = hub(NORTH);
    let site = rig.connect(SITE);
    for login in [Some(("south", "right")), None] {
        let other = rig.begin(Hello { login, ..NEW_CARD }.v5());
        assert_eq!(rig.hears(other), ["CONNACK 0x87", "closed"]);
    }
    assert!(rig.trouble("login-refused").contains("another user"));
    rig.send_north("1");
    assert_eq!(rig.drain(site), ["1"]);
}

#[test]
fn a_refused_login_is_in_the_status_only_while_it_may_explain_the_absence() {
    let mut rig = hub(NORTH);
    for (login, why) in [(("north", "wrong"), "wrong password"), (("nroth", "right"), "another user")] {
        let hello = Hello { login: Some(login), ..SITE };
        rig.begin(hello);
        rig.live();
        assert!(rig.declared().refusal.unwrap().contains(why));
        let site = rig.connect(SITE);
        rig.begin(hello);
        rig.live();
        assert_eq!(rig.declared().refusal, None);
        rig.hang_up(site);
        assert_eq!(rig.declared().refusal, None);
    }
}

#[test]
fn connack_tells_the_client_that_its_session_never_expires() {
    const SESSION_EXPIRY_NEVER: [u8; 5] = [0x11, 0xff, 0xff, 0xff, 0xff];
    let mut rig = hub(NORTH);
    let site = rig.begin(SITE.v5());
    rig.live();
    let connack = rig.sockets[site].bytes.to_vec();
    assert!(connack.windows(5).any(|property| property == SESSION_EXPIRY_NEVER), "{connack:?}");
}

#[test]
fn the_client_cannot_leave_or_weaken_a_declared_topic() {
    let mut rig = hub(NORTH);
    let site = rig.connect(SITE);
    rig.send(site, [subscribe(&[("to/north/#", 0)]), packet(0xA2, &[&[0, 2], &text("to/north/#")])].concat());
    rig.live();
    rig.hang_up(site);
    rig.send_north("1");
    assert_eq!(rig.fetch(SITE), "1");
}

#[test]
fn damaged_keys_keep_the_client_out() {
    let mut rig = hub(NORTH);
    rig.send_north("1");
    rig.bench.fold();
    rig.bench.damage(|key| matches!(key, Key::Listener { kind: KeyKind::Queued, .. }));
    rig.crash();
    let site = rig.begin(SITE.v5());
    assert_eq!(rig.hears(site), ["CONNACK 0x88", "closed"]);
}

#[test]
fn a_declaration_takes_over_an_ordinary_session_and_leaves_one_behind() {
    let mut rig = hub("");
    let client = rig.subscriber(SITE, "own", 1);
    rig.hang_up(client);
    rig.publish("own", "1", 0);
    rig.change_module(&hub_module(NORTH));
    rig.wait(200_000);
    rig.send_north("2");
    rig.change_module(&hub_module(""));
    rig.wait(90_000);
    let client = rig.begin(SITE);
    assert_eq!(rig.hears(client), ["CONNACK present", "own 1 q1 #1 dup", "to/north/a 2 q1 #2 dup"]);
    rig.hang_up(client);
    rig.wait(101_000);
    assert!(rig.trouble("client-expired").contains("2 records"));
}

#[test]
fn a_changed_topic_keeps_the_queue_and_a_changed_user_ends_it() {
    let mut rig = hub(NORTH);
    rig.send_north("1");
    rig.change_module(&hub_module(&NORTH.replace("to/north/#", "new")));
    rig.send_north("2");
    rig.publish("new", "3", 0);
    assert_eq!(rig.fetch(SITE), "1 3");
    rig.publish("new", "4", 0);
    rig.change_module(&hub_module(&NORTH.replace("user: north", "user: south")));
    assert!(rig.trouble("client-session-replaced").contains("loses 1 record"));
    assert!(!rig.trouble("client-session-replaced").contains("1 records"));
    assert_eq!(rig.fetch(Hello { login: Some(("south", "right")), ..SITE }), "");
}

#[test]
fn after_a_restore_the_session_is_new_and_the_loss_is_said() {
    for is_restored in [false, true] {
        let mut rig = hub(NORTH);
        rig.fetch(SITE);
        rig.send_north("1");
        rig.bench.fold();
        if is_restored {
            let reader = rig.bench.base.clone();
            fogfun_module::renew(&mut rig.bench.base, &reader, KeyGroup::all(), 1).unwrap();
        } else {
            rig.bench.sessions = SessionStart::Clean;
        }
        rig.crash();
        rig.send_north("2");
        assert!(rig.trouble("client-sessions-ended").contains("1 queued"));
        let site = rig.begin(SITE);
        assert_eq!(rig.hears(site), ["CONNACK", "to/north/a 2 q1 #1"]);
    }
}

#[test]
fn the_queue_has_its_own_bound_and_counts_what_it_drops() {
    let mut rig = hub(&NORTH.replace("]}", "], queueBytesMax: 4096}"));
    (0..10).for_each(|_| rig.send_north(&"x".repeat(1_000)));
    let full = rig.declared();
    assert!(full.percent() > 70 && full.queued + full.dropped == 10, "{full:?}");
    assert_eq!(rig.fetch(SITE).split(' ').count() as u64, full.queued);
}

#[test]
fn a_declared_topic_that_the_access_list_forbids_is_in_the_status() {
    let mut rig =
        Rig::with_settings(1, limits(), &hub_module(NORTH), |config| config.access_file = Some("a".into()));
    for (allowed, unreadable) in [("to/south/#", 1), ("to/north/#", 0)] {
        let list = format!("user north\ntopic read {allowed}\n");
        rig.input(ListenerInput::Access(Arc::new(AccessList::read(list.as_bytes()).unwrap())));
        assert_eq!(rig.declared().unreadable.len(), unreadable);
    }
}

#[test]
fn a_refused_record_is_in_the_status_until_the_access_list_allows_its_topic() {
    let mut rig =
        Rig::with_settings(1, limits(), &hub_module(NORTH), |config| config.access_file = Some("a".into()));
    let allow = |rig: &mut Rig, topic: &str| {
        let list = format!("user north\ntopic write {topic}\n");
        rig.input(ListenerInput::Access(Arc::new(AccessList::read(list.as_bytes()).unwrap())));
    };
    allow(&mut rig, "form/#");
    let site = rig.connect(SITE);
    assert_eq!(rig.declared().unwritable, None);
    rig.send(site, publish(QOS_1, 1, "from/north", "1"));
    rig.live();
    assert_eq!(rig.declared().unwritable.as_deref(), Some("from/north"));
    allow(&mut rig, "from/#");
    assert_eq!(rig.declared().unwritable, None);
}

#[test]
fn a_record_that_reaches_nothing_is_acknowledged_and_in_the_status() {
    let mut rig = hub(NORTH);
    let site = rig.connect(SITE);
    rig.send(site, publish(QOS_1, 1, "door/a", "1"));
    assert_eq!(rig.hears(site), ["PUBACK 1"]);
    rig.hang_up(site);
    assert_eq!(rig.declared().unrouted.as_deref(), Some("door/a"));
    rig.subscriber(clean("panel"), "door/#", 0);
    assert_eq!(rig.declared().unrouted, None);
}

#[test]
fn a_session_with_the_id_of_a_site_is_undeclared_while_it_is_in_use_however_many_others_there_are() {
    let mut rig = hub(NORTH);
    for number in 0..100 {
        let client = rig.subscriber(persistent(&format!("device{number}")), "to/west", 1);
        rig.hang_up(client);
    }
    let of_west = |id| Hello { login: Some(("west", "right")), ..persistent(id) };
    for (id, topic) in [("west-shop-hub", "to/west"), ("west-shop-old", "other"), ("west-laptop", "to/west")]
    {
        let client = rig.subscriber(of_west(id), topic, 1);
        rig.hang_up(client);
    }
    rig.connect(of_west("west-shop-log"));
    rig.connect(of_west("dashboard"));
    rig.publish("to/west", "1", 0);
    let undeclared = rig.status().undeclared.into_iter().map(|client| (client.id, client.queued));
    assert_eq!(Vec::from_iter(undeclared), [("west-shop-hub".into(), 1), ("west-shop-log".into(), 0)]);
    rig.change_module(&hub_module(""));
    assert_eq!(rig.status().undeclared, []);
}

#[test]
fn a_declared_session_has_these_bytes() {
    let mut rig = hub(NORTH);
    rig.live();
    rig.bench.fold();
    let values = rig.bench.base.values();
    let (_, value) = values.iter().find(|(key, _)| key[..3] == [0, 0, KeyKind::Client as u8]).unwrap();
    assert_eq!(
        hex::encode(value),
        "8b01656e6f7274681afffffffff6f6f6f6f6f6f5831903e8f4816a746f2f6e6f7274682f23"
    );
}

#[test]
fn a_declared_topic_has_the_qos_that_the_module_names_today() {
    let with_qos_1 = NORTH.replace("]}", "], qos: 1}");
    for (before, now, qos) in [(NORTH, with_qos_1.as_str(), " q1 "), (with_qos_1.as_str(), NORTH, " q2 ")] {
        let mut rig = hub(before);
        rig.live();
        rig.change_module(&hub_module(now));
        let publisher = rig.connect(clean("publisher"));
        rig.send(publisher, publish(QOS_2, 1, "to/north/a", "open"));
        rig.live();
        let valve = rig.connect(SITE);
        let heard = rig.hears(valve);
        assert!(heard.len() == 1 && heard[0].contains(qos), "{heard:?}");
    }
}

#[test]
fn a_session_with_qos_1_is_granted_no_more() {
    let mut rig = hub(&NORTH.replace("]}", "], qos: 1}"));
    let valve = rig.connect(SITE);
    rig.send(valve, subscribe(&[("to/north/#", 2), ("other", 2), ("news", 0)]));
    assert_eq!(rig.hears(valve), ["SUBACK [1, 1, 0]"]);
}
