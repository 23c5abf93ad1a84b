//! A hub's sites. The heads of the listener's `hub/users.rs` and `hub/connect.rs` list these schedules.

use std::collections::BTreeSet;

use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_core::state::key::KeyKind;
use fogfun_mqtt::listener::AccessList;

use super::*;

pub(super) const PATTERN: &str =
    "sites: {except: office, sessions: [{clientId: '%u-hub', topics: ['to/%u/#']}]}";
pub(super) const NORTH: Hello<'static> = site("north-hub", "north");

const fn site<'a>(id: &'a str, user: &'a str) -> Hello<'a> {
    Hello { login: Some((user, "right")), ..persistent(id) }
}

pub(super) fn hub_module(keys: &str) -> String {
    let access = if keys.contains("sites:") { "accessFile: access," } else { "" };
    let keys = format!("usersFile: users, {access} anonymous: true, sessionExpiry: 100 s, {keys}");
    format!("{MODULE}---\nkind: fogfun.mqtt.v1/listener\nspec: {{{keys}}}")
}

pub(super) fn hub(users: &str) -> Rig {
    let mut rig = Rig::with_settings(1, limits(), &hub_module(PATTERN), |_| ());
    rig.set_users(users);
    rig
}

fn names(users: &str) -> Arc<BTreeSet<String>> {
    Arc::new(users.split_whitespace().map(str::to_owned).collect())
}

impl Rig {
    fn set_users(&mut self, users: &str) {
        self.input(ListenerInput::Users(names(users)));
        self.live();
    }

    pub(super) fn crash_with(&mut self, users: &str) {
        self.crash();
        self.set_users(users);
    }

    fn site_ids(&mut self) -> Vec<String> {
        self.status().declared.into_iter().filter(|it| it.is_site).map(|it| it.id).collect()
    }

    fn left_out(&mut self) -> Vec<String> {
        let left_out = self.status().sites.unwrap().left_out;
        left_out.into_iter().map(|site| format!("{}: {}", site.user, site.why)).collect()
    }

    fn lost_results(&mut self) -> String {
        let lost = self.status().sites.unwrap().lost_results;
        Vec::from_iter(lost.into_iter().map(|result| result.topic)).join(" ")
    }

    /// Returns the answers.
    fn publish_v5(&mut self, client: usize, flags: u8, topic: &str, payload: &str) -> Vec<String> {
        self.send(client, publish_5(flags, 1, topic, &[], payload));
        self.hears(client)
    }
}

#[test]
fn a_hub_serves_once_it_knows_its_users() {
    let mut rig = Rig::with_settings(1, limits(), &hub_module(PATTERN), |_| ());
    rig.live();
    assert!(!rig.is_ready);
    rig.set_users("north office south");
    assert!(rig.is_ready);
    assert_eq!(rig.site_ids(), ["north-hub", "south-hub"]);
}

#[test]
fn a_queue_exists_as_soon_as_its_user_does() {
    for input in [ListenerInput::Users, ListenerInput::SomeUsers] {
        let mut rig = hub("south");
        rig.input(input(names("north south")));
        rig.send_north("1");
        rig.crash_with("north south");
        rig.wait(200_000);
        assert_eq!(rig.fetch(NORTH), "1");
    }
}

#[test]
fn a_half_written_file_removes_no_site() {
    let mut rig = hub("north");
    rig.input(ListenerInput::SomeUsers(names("")));
    assert_eq!(rig.declared().expires_ms, None);
}

#[test]
fn a_user_that_returns_in_time_finds_its_queue_and_keeps_it() {
    for vanishes_at_start in [false, true] {
        let mut rig = hub("north");
        rig.send_north("1");
        rig.wait(500_000);
        if vanishes_at_start {
            rig.crash();
        }
        rig.set_users("");
        rig.send_north("2");
        rig.wait(90_000);
        rig.set_users("north");
        rig.crash_with("north");
        rig.wait(500_000);
        assert_eq!(rig.fetch(NORTH), "1 2");
    }
}

#[test]
fn the_queue_of_a_removed_user_ends_after_the_expiry_even_through_restarts() {
    let mut rig = hub("north");
    rig.send_north("1");
    rig.set_users("");
    let expires_ms = rig.bench.now.as_millis() + 100_000;
    for _ in 0..3 {
        rig.wait(30_000);
        rig.crash_with("");
        assert_eq!(rig.declared().expires_ms, Some(expires_ms));
    }
    rig.wait(11_000);
    assert!(rig.trouble("client-expired").contains("1 record queued") && rig.site_ids().is_empty());
    assert!(rig.trouble("site-removed").contains("north-hub"));
}

#[test]
fn a_removed_site_has_these_bytes() {
    let mut rig = hub("north");
    rig.wait(1_000);
    rig.set_users("");
    rig.wait(11_000);
    rig.bench.fold();
    let values = rig.bench.base.values();
    let (_, value) = values.iter().find(|(key, _)| key[..3] == [0, 0, KeyKind::Client as u8]).unwrap();
    assert_eq!(
        hex::encode(value),
        "8b01656e6f72746818641907d0f6f6f6f6f6f5831903e8f4816a746f2f6e6f7274682f23"
    );
}

#[test]
fn a_change_between_a_list_and_the_pattern_keeps_each_queue() {
    let list = "sessions: [{clientId: north-hub, user: north, topics: ['to/north/#']}]";
    let mut rig = Rig::with_settings(1, limits(), &hub_module(list), |_| ());
    rig.send_north("1");
    for (keys, payload) in [(PATTERN, "2"), (&format!("{PATTERN}, {list}"), "3"), (list, "4")] {
        rig.change_module(&hub_module(keys));
        rig.set_users("north");
        rig.wait(200_000);
        rig.send_north(payload);
        assert_eq!((rig.status().declared.len(), rig.declared().is_site), (1, keys != list));
    }
    assert_eq!(rig.fetch(NORTH), "1 2 3 4");
}

#[test]
fn a_stop_of_the_hub_is_no_absence_of_a_site() {
    let mut rig = hub("north");
    rig.connect(NORTH);
    rig.wait(11_000);
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(rig.bench.now)));
    rig.live();
    rig.suspend(3_600);
    rig.crash_with("north");
    assert_eq!(rig.declared().away_since_ms, Some(rig.bench.now.as_millis()));
}

#[test]
fn sites_beyond_the_limit_are_refused_with_the_setting_and_displace_none() {
    let users = |first: usize| Vec::from_iter((first..1_024).map(|it| format!("shop{it}"))).join(" ");
    let mut rig = hub(&users(0));
    rig.crash_with(&format!("north {}", users(0)));
    assert_eq!(rig.left_out(), ["north: the listener has room for 1024 sessions, so raise `connectionsMax`"]);
    let north = rig.begin(NORTH.v5());
    assert_eq!(rig.hears(north), ["CONNACK 0x97", "closed"]);
    rig.set_users(&format!("north {}", users(1)));
    assert!(rig.left_out().is_empty() && rig.site_ids().contains(&"north-hub".to_owned()));
}

#[test]
fn no_name_gets_the_topics_or_the_session_of_another_site() {
    let pattern = PATTERN.replace("]}]", "]}, {clientId: '%u-b-hub'}]");
    let mut rig = Rig::with_settings(1, limits(), &hub_module(&pattern), |_| ());
    rig.set_users("a-b");
    rig.publish("to/a-b/x", "1", 0);
    rig.crash_with("+ a a-b a/b");
    let left_out = rig.left_out();
    assert_eq!(Vec::from_iter(left_out.iter().map(|it| it.split_once(':').unwrap().0)), ["+", "a", "a/b"]);
    assert_eq!(rig.fetch(site("a-b-hub", "a-b")), "1");
}

#[test]
fn a_site_reports_only_for_itself_and_to_no_subscriber() {
    let mut rig = hub("north office south");
    let watcher = rig.subscriber(clean("watcher"), "$fogfun/#", 0);
    for hello in [NORTH, site("office-hub", "office"), site("south-laptop", "south"), clean("guest")] {
        let client = rig.connect(hello);
        rig.send(client, publish(0, 0, "$fogfun/report", &format!(r#"{{"headline": "{}"}}"#, hello.id)));
    }
    let headlines = rig.status().declared.into_iter().map(|it| it.report.map(|report| report.headline));
    assert_eq!(Vec::from_iter(headlines), [Some("north-hub".to_owned()), None]);
    assert_eq!(rig.hears(watcher), NOTHING);
}

#[test]
fn only_the_connack_of_a_site_says_that_it_is_declared_and_asks_for_reports() {
    let mut rig = hub("north office");
    for (hello, is_asked) in [(NORTH, true), (site("office-hub", "office"), false)] {
        let client = rig.begin(hello.v5());
        rig.live();
        assert_eq!(
            rig.sockets[client]
                .bytes
                .ends_with(b"\x26\0\x07session\0\x08declared\x26\0\x06report\0\x0e$fogfun/report"),
            is_asked
        );
    }
}

#[test]
fn a_report_passes_a_closed_intake_and_lasts_until_the_next_connection() {
    let mut rig = hub("north");
    let north = rig.connect(NORTH);
    rig.close_intake(true);
    rig.send(north, publish(QOS_1, 1, "in/a", "waits"));
    for payload in [r#"{"headline": "old"}"#, r#"{"headline": "new"}"#] {
        rig.send(north, publish(0, 0, "$fogfun/report", payload));
    }
    rig.close_intake(false);
    rig.hang_up(north);
    assert_eq!(rig.declared().report.unwrap().headline, "new");
    rig.connect(NORTH);
    assert_eq!(rig.declared().report, None);
}

#[test]
fn an_invalid_report_replaces_the_last_one_with_any_qos() {
    for flags in [0, QOS_1, QOS_1 | RETAIN] {
        let mut rig = hub("north");
        let north = rig.connect(NORTH.v5());
        let answers = rig.publish_v5(north, flags, "$fogfun/report", r#"{"headline": "well"}"#);
        assert!(flags == 0 || answers == ["PUBACK 1"]);
        assert_eq!(rig.declared().report.unwrap().headline, "well");
        rig.publish_v5(north, flags, "$fogfun/report", "nonsense");
        assert!(rig.declared().report.is_none() && rig.declared().has_invalid_report);
        assert!(rig.trouble("topic-refused").contains("not JSON"));
    }
}

#[test]
fn a_renamed_site_or_a_copied_card_may_ask_to_end_its_old_session_and_that_keeps_its_queue() {
    let mut rig = hub("north office south");
    rig.send_north("1");
    let clean_start = |user| Hello { is_clean: true, ..site("north-hub", user) }.v5();
    for users in ["north office south", "office south"] {
        rig.set_users(users);
        let client = rig.connect(clean_start("south"));
        assert_eq!((rig.hears(client).len(), rig.declared().refusal), (0, None));
        rig.hang_up(client);
    }
    rig.set_users("north office south");
    for other in [clean_start("office"), site("north-hub", "south").v5()] {
        let client = rig.begin(other);
        assert_eq!(rig.hears(client), ["CONNACK 0x87", "closed"]);
    }
    assert_eq!(rig.fetch(NORTH), "1");
}

#[test]
fn the_operator_can_end_the_queue_of_a_removed_site_and_of_no_other() {
    let mut rig = hub("north");
    rig.send_north("1");
    let drop = |rig: &mut Rig| rig.bench.ask_all(AdminRequest::ClientQueueDrop { name: "north".into() });
    assert!(matches!(drop(&mut rig), AdminReply::Error { text } if text.contains("is still a site")));
    rig.set_users("");
    assert!(matches!(drop(&mut rig), AdminReply::Done { count: 1 }));
    let events = rig.bench.events_of("messages-dropped");
    assert!(matches!(events[..], [event] if event.ends_with("its queue of 1 record")), "{events:?}");
    rig.crash_with("north");
    assert_eq!(rig.fetch(NORTH), "");
}

#[test]
fn a_record_that_would_reach_nothing_is_refused_until_it_has_a_receiver() {
    let mut rig = hub("north office");
    let north = rig.connect(NORTH.v5());
    let office = rig.connect(site("office", "office").v5());
    assert_eq!(rig.publish_v5(office, QOS_1, "door/a", "1"), ["PUBACK 1 0x10"]);
    assert_eq!(rig.publish_v5(north, QOS_1 | RETAIN, "lamp/a", "1"), ["PUBACK 1"]);
    assert_eq!(rig.publish_v5(north, QOS_1, "in/a", "1"), ["PUBACK 1"]);
    assert_eq!(rig.declared().unrouted, None);
    assert_eq!(rig.publish_v5(north, QOS_2, "door/a", "1"), ["PUBREC 1 0x90"]);
    assert_eq!((rig.declared().unrouted.as_deref(), rig.status().unrouted), (Some("door/a"), 2));
    let panel = rig.subscriber(clean("panel"), "door/#", 0);
    assert_eq!(rig.declared().unrouted, None);
    assert_eq!(rig.publish_v5(north, QOS_2, "door/a", "1"), ["PUBREC 1"]);
    assert_eq!(rig.drain(panel), ["1"]);
    assert_eq!(rig.publish_v5(north, 0, "window/a", "1"), NOTHING);
    assert_eq!(rig.declared().unrouted.as_deref(), Some("window/a"));
}

#[test]
fn a_subscriber_that_may_not_read_a_record_is_no_receiver() {
    let mut rig = hub("north south");
    rig.input(ListenerInput::Access(Arc::new(AccessList::read(b"pattern from/%u/#").unwrap())));
    rig.subscriber(site("south-hub", "south"), "#", 1);
    let north = rig.connect(NORTH.v5());
    assert_eq!(rig.publish_v5(north, QOS_1, "from/north/a", "1"), ["PUBACK 1 0x90"]);
}

#[test]
fn a_result_that_reaches_nothing_is_lost_if_it_could_be_meant_for_a_site() {
    for (edit, lost) in [
        (("to/%u/#", "to/%u"), "out/north"),
        (("to/%u/#", "out/%u"), ""),
        (("'to/%u/#'", ""), ""),
        (("qos: 1", "qos: 0"), ""),
        (("qos: 1", "retain: true"), ""),
    ] {
        let mut rig = Rig::with_settings(1, limits(), &hub_module(PATTERN).replace(edit.0, edit.1), |_| ());
        rig.set_users("north");
        rig.publish("in/north", "1", 0);
        assert_eq!(rig.lost_results(), lost, "{edit:?}");
    }
}

#[test]
fn results_are_named_as_lost_until_their_site_has_a_user_and_may_read_them() {
    let access = |list: &str| ListenerInput::Access(Arc::new(AccessList::read(list.as_bytes()).unwrap()));
    let mut rig = Rig::with_settings(1, limits(), &hub_module(&PATTERN.replace("to/%u/#", "out/%u")), |_| ());
    rig.set_users("north");
    rig.publish("in/south", "1", 0);
    rig.publish("in/east", "1", 0);
    let watcher = rig.subscriber(clean("watcher"), "#", 1);
    assert_eq!(rig.lost_results(), "out/east out/south");
    rig.hang_up(watcher);
    rig.set_users("east north");
    assert_eq!(rig.lost_results(), "out/south");
    rig.set_users("east north south");
    assert_eq!(rig.lost_results(), "");
    rig.input(access("topic in/#"));
    rig.publish("in/north", "2", 0);
    assert_eq!(rig.lost_results(), "out/north out/east out/south");
    rig.input(access("pattern read out/%u"));
    assert_eq!(rig.lost_results(), "");
}

#[test]
fn a_hub_names_the_latest_sixteen_topics_of_lost_results_once_each() {
    let mut rig = hub("north");
    for id in (1..=20).chain([20]) {
        rig.publish(&format!("in/{id}"), "1", 0);
    }
    let latest: Vec<_> = (5..=20).rev().map(|id| format!("out/{id}")).collect();
    assert_eq!(rig.lost_results(), latest.join(" "));
}

#[test]
fn a_result_is_not_lost_if_a_panel_with_qos_0_gets_it_live_or_after_a_restart() {
    for (returns, lost) in [(true, ""), (false, "out/b")] {
        let mut rig = hub("north");
        rig.subscriber(clean("panel"), "out/#", 0);
        rig.publish("in/a", "1", 0);
        assert!(rig.bench.events_of("results-unheard").is_empty());
        rig.crash_with("north");
        rig.publish("in/b", "2", 0);
        assert_eq!(rig.lost_results(), "");
        assert_eq!(rig.status().sites.unwrap().awaited_topic.unwrap(), "out/b");
        if returns {
            let panel = rig.subscriber(clean("panel"), "out/#", 0);
            rig.hang_up(panel);
        }
        rig.wait(61_000);
        assert_eq!(rig.lost_results(), lost);
    }
}

#[test]
fn a_retained_result_is_lost_to_a_site_that_has_subscribed_but_may_not_read_it() {
    let mut rig =
        Rig::with_settings(1, limits(), &hub_module(PATTERN).replace("qos: 1", "retain: true"), |_| ());
    rig.set_users("north");
    rig.input(ListenerInput::Access(Arc::new(AccessList::read(b"topic in/#").unwrap())));
    rig.subscriber(NORTH, "out/north", 2);
    rig.publish("in/north", "1", 0);
    assert_eq!(rig.lost_results(), "out/north");
}

#[test]
fn a_hub_without_an_access_list_refuses_only_its_sites_and_keeps_their_queues() {
    let mut rig = hub("north office");
    rig.change_module(&hub_module(PATTERN).replace("accessFile: access,", ""));
    rig.set_users("north office");

    for hello in [NORTH, site("another-id", "north")] {
        let client = rig.begin(hello.v5());
        rig.live();
        assert_eq!(rig.hears(client), ["CONNACK 0x87", "closed"]);
    }
    rig.connect(site("dashboard", "office"));
    rig.publish("to/north/fridge", "3", 1);
    assert!(rig.status().sites.unwrap().lacks_access_list);
    assert!(rig.trouble("access-list-missing").contains("`accessFile`"));

    rig.change_module(&hub_module(PATTERN));
    rig.set_users("north office");
    let north = rig.connect(NORTH);
    assert_eq!(rig.hears(north).len(), 1);
}
