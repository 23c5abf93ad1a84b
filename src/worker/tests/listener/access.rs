//! What an access list keeps from clients, and keeps them from.

use fogfun_mqtt::listener::AccessList;

use super::*;

const LIST: &str = "
user lamp
topic read cmnd/lamp
topic write stat/lamp
topic write in/lamp
user home
topic #
";

fn list(text: &str) -> ListenerInput {
    ListenerInput::Access(Arc::new(AccessList::read(text.as_bytes()).unwrap()))
}

pub(super) fn guarded() -> Rig {
    let mut rig = Rig::with(|config| {
        config.users_file = Some("users".into());
        config.access_file = Some("access".into());
    });
    assert!(!rig.is_ready, "it would serve without its list");
    rig.input(list(LIST));
    rig
}

pub(super) fn login(user: &str) -> Hello<'_> {
    Hello { login: Some((user, "right")), ..clean(user) }
}

#[test]
fn a_subscription_to_everything_is_granted_and_brings_only_what_may_be_read() {
    let mut rig = guarded();
    let home = rig.connect(login("home"));
    let both =
        |flags| [publish(flags, 1, "cmnd/door", "open"), publish(flags, 2, "cmnd/lamp", "on")].concat();
    rig.send(home, both(RETAIN));
    let lamp = rig.subscriber(login("lamp"), "#", 0);
    rig.send(home, [both(0), both(QOS_1)].concat());
    assert_eq!(rig.hears(lamp), ["cmnd/lamp on retain", "cmnd/lamp on", "cmnd/lamp on"]);
}

#[test]
fn a_forbidden_record_is_refused_in_its_turn_and_reaches_nothing() {
    let mut rig = guarded();
    let home = rig.subscriber(login("home"), "#", 0);
    let lamp = rig.connect(login("lamp").v5());
    rig.send(lamp, publish_5(QOS_1, 1, "in/lamp", &[], "allowed"));
    rig.send(lamp, publish_5(QOS_1 | RETAIN, 2, "in/door", &[], "open"));
    rig.send(lamp, publish_5(QOS_2, 3, "in/door", &[], "open"));
    rig.send(lamp, publish_5(RETAIN, 0, "in/door", &[], "open"));
    assert_eq!(rig.hears(lamp), ["PUBACK 1", "PUBACK 2 0x87", "PUBREC 3 0x87"]);
    assert_eq!(rig.heard(home), ["in/lamp allowed", "out/lamp allowed"]);
    assert_eq!((rig.status().forbidden, rig.status().retained, rig.ear.take().len()), (3, 0, 1));
    assert!(rig.trouble("record-forbidden").contains("the user `lamp`, may not publish to `in/door`"));
}

#[test]
fn a_client_cannot_have_others_answer_on_a_topic_that_it_may_not_write() {
    let mut rig = guarded();
    let lamp = rig.connect(login("lamp").v5());
    for (id, response_topic) in [(1, "cmnd/door"), (2, "stat/lamp")] {
        let properties = [vec![8], text(response_topic)].concat();
        rig.send(lamp, publish_5(QOS_1, id, "in/lamp", &properties, "question"));
    }
    assert_eq!(rig.hears(lamp), ["PUBACK 1 0x87", "PUBACK 2"]);
}

#[test]
fn a_will_needs_the_right_to_its_topic() {
    for (topic, expected) in [("cmnd/door", vec![]), ("stat/lamp", vec!["stat/lamp gone"])] {
        let mut rig = guarded();
        let home = rig.subscriber(login("home"), "#", 0);
        let lamp = rig.connect(Hello { will: Some((topic, &[])), ..login("lamp") });
        rig.hang_up(lamp);
        assert_eq!(rig.hears(home), expected);
    }
}

#[test]
fn a_changed_list_applies_to_clients_that_are_connected() {
    let mut rig = guarded();
    let lamp = rig.subscriber(login("lamp"), "#", 0);
    let home = rig.connect(login("home"));
    rig.input(list(&LIST.replace("cmnd/lamp", "cmnd/all")));
    rig.send(home, [publish(0, 0, "cmnd/lamp", "on"), publish(0, 0, "cmnd/all", "off")].concat());
    assert_eq!(rig.hears(lamp), ["cmnd/all off"]);
}

#[test]
fn the_clients_of_a_revoked_user_are_disconnected_and_no_others() {
    let mut rig = guarded();
    let lamp = rig.connect(login("lamp"));
    let home = rig.connect(login("home"));
    rig.hears(lamp);
    rig.hears(home);
    rig.input(ListenerInput::Revoked(vec!["lamp".to_owned()]));
    assert_eq!(rig.hears(lamp), ["closed"]);
    assert!(rig.hears(home).is_empty());
    assert!(rig.trouble("client-revoked").contains("`lamp`"));
}

#[test]
fn a_foreign_origin_needs_a_checked_login() {
    for (has_users, hello, is_let_in) in [
        (false, clean("page"), false),
        (false, login("any"), false),
        (true, clean("page"), false),
        (true, login("home"), true),
    ] {
        let mut rig = Rig::with(|config| {
            config.users_file = has_users.then(|| "users".into());
            config.is_login_optional = true;
        });
        let page = rig.open();
        let connection = ConnectionNumber(page as u64);
        rig.input(ListenerInput::ForeignOrigin { connection, origin: "https://other.example".to_owned() });
        rig.send(page, [hello.encode(), publish(0, 0, "in/a", "x")].concat());
        if is_let_in {
            assert_eq!((rig.hears(page), rig.ear.take().len()), (vec!["CONNACK".to_owned()], 1));
        } else {
            assert_eq!(
                (rig.hears(page).join(", "), rig.ear.take().len()),
                ("CONNACK 0x05, closed".to_owned(), 0)
            );
            assert!(rig.trouble("login-refused").contains("`origins`"));
        }
    }
}

#[test]
fn a_page_with_the_origin_null_is_not_advised_to_list_it() {
    let mut rig = Rig::new();
    let page = rig.open();
    rig.input(ListenerInput::ForeignOrigin {
        connection: ConnectionNumber(page as u64),
        origin: "null".to_owned(),
    });
    rig.send(page, clean("page").encode());
    assert_eq!(rig.hears(page), ["CONNACK 0x05", "closed"]);
    let advice = rig.trouble("login-refused");
    assert!(advice.contains("`usersFile`") && !advice.contains("`origins`"), "{advice}");
}
