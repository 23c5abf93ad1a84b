use fogfun_core::admin::objects::Declarations;
use fogfun_core::admin::{ended, windows};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::value::json::JSON_TYPENAME;

use super::*;

fn json(text: &str) -> AdminValue {
    AdminValue::new(JSON_TYPENAME, text.as_bytes())
}

fn call() -> CallEntry {
    CallEntry { function_type: "home/tap".into(), id: "x".into(), value: json("1"), ..CallEntry::default() }
}

/// The class has an enum `tap` that is stored as `valve`, and a `limit` whose default is `None`.
fn fields() -> DeclaredFields {
    let declared = json!({
        "objects": { "home/tap": { "fields": [
            { "name": "tap", "state": "valve", "typename": JSON_TYPENAME, "default": "MQ==" },
            { "name": "limit", "state": "limit", "typename": JSON_TYPENAME },
        ] } },
        "classes": { "home/tap": { "fields": { "valve": { "type": ["enum", ["SHUT", 1], ["OPEN", 2]] } } } },
    });
    DeclaredFields::new(&Declarations::parse(&declared.to_string()))
}

fn row(call: &CallEntry) -> CallRow {
    CallRow::new(call, None, &fields())
}

fn changes(name: &str, before: Option<AdminValue>, after: Option<AdminValue>) -> String {
    let changes = vec![ChangeEntry { name: name.to_owned(), before, after, ..ChangeEntry::default() }];
    let lines = row(&CallEntry { changes, ..call() }).changes;
    lines.iter().map(|change| change.line.text()).collect::<Vec<_>>().join("; ")
}

#[test]
fn a_change_names_the_parts_that_differ() {
    for (name, before, after, words) in [
        ("count", None, Some("2345"), "count 2,345"),
        ("count", Some("1"), None, "count cleared"),
        ("watts", Some("7.0001"), Some("7.0002"), "watts 7.0001 → 7.0002"),
        (
            "day",
            Some(r#"{"a":1,"mean":0.12341}"#),
            Some(r#"{"a":1,"mean":0.12342}"#),
            "mean 0.12341 → 0.12342",
        ),
        ("day", Some(r#"{"a":{"b":true}}"#), Some(r#"{"c":""}"#), "a b cleared; c “”"),
        ("rooms", Some("{}"), Some(r#"{"bath":true}"#), "rooms empty → bath yes"),
        ("rooms", Some("[]"), Some("[1,2,3,4,5,6,7,8,9]"), "rooms an empty list → 9 entries"),
        ("valve", Some("1"), Some("2"), "tap SHUT → OPEN"),
        ("limit", Some("5"), None, "limit 5 → None"),
        ("offset", Some("1"), Some("null"), "offset 1 → None"),
    ] {
        assert_eq!(changes(name, before.map(json), after.map(json)), words);
    }
}

#[test]
fn an_ended_object_is_never_shown_as_bytes() {
    let cart = |cents: u8| {
        let head = br#"{"name": "f4240-1f", "values": [["cents", "io.statefun.types/long", 1]]}"#;
        Some(AdminValue::new(ended::TYPENAME, &[&head[..], &[b'\n', cents]].concat()))
    };
    assert_eq!(changes("_ended", cart(1), cart(2)), "_ended ended at …: on_forget → ended at …: on_forget");
}

#[test]
fn the_bounds_of_a_window_travel_as_times() {
    let closed = br#"{"windows":"items","closed":{"start":1000,"end":2000,"value":3}}"#;
    let message =
        row(&CallEntry { value: AdminValue::new(windows::MESSAGE_TYPENAME, closed), ..call() }).message;
    assert_eq!(message.text(), "window items: 3 (from … to …)");
    assert_eq!(json!(message)[1], json!({ "time": 1000 }));
}

#[test]
fn a_result_is_shown_as_its_receiver_sees_it() {
    let to = |to: &str, value| SentEntry { to: to.to_owned(), value, ..SentEntry::default() };
    let off = AdminValue::new(CALL_TYPENAME, br#"{"method": "off"}"#);
    let sent = vec![
        SentEntry {
            topic: Some("heater/set".into()),
            payload: Some(json("ON")),
            ..to("home/out", json("1"))
        },
        SentEntry { delay_ms: Some(1_000), ..to("home/tap/x", off) },
        to("other/out", json("")),
        to("fogfun/http/00-1", json(r#"{"kWh": 1284.0213, "heating": false}"#)),
    ];
    let lines: Vec<_> = row(&CallEntry { sent, ..call() }).sent.iter().map(Line::text).collect();
    assert_eq!(lines[..3], ["to heater/set ON", "to tap/x off() in …", "to other/out no value"]);
    assert!(lines[3].starts_with("to the client ") && lines[3].contains("kWh 1284.0213"), "{}", lines[3]);
}

#[test]
fn an_answer_comes_from_the_one_that_was_asked() {
    let asker = CallEntry { at_ms: 7, ..call() };
    let from = |caller: &str| sender(&CallEntry { caller: Some(caller.to_owned()), ..call() }, Some(&asker));
    assert_eq!(from("fogfun/session/home/weather").text(), "from weather");
    assert_eq!(from("home/stock/a").text(), "from stock/a");
    assert_eq!(json!(from("home/stock/a"))[1]["link"]["order"], Value::Null);
    assert_eq!(json!(from("home/tap/x"))[1]["link"]["order"], 7);
    assert_eq!(from("fogfun/http/00-1").text(), "from outside");
}

#[test]
fn a_call_without_its_effects_does_not_claim_to_have_none() {
    let texts = |call: &CallEntry| row(call).texts().filter(|text| !text.is_empty()).collect::<Vec<_>>();
    assert_eq!(texts(&call())[2..], ["nothing sent", "nothing changed"]);
    assert_eq!(texts(&CallEntry { left_out: 2, ..call() })[2..], ["not recorded"; 2]);
}

#[test]
fn an_expiry_has_the_names_of_its_field_and_its_value() {
    let expiry =
        ExpiryEntry { at_ms: 0, unix_ms: 0, name: "valve".into(), subkey: String::new(), value: json("2") };
    let line = expiry_line(&expiry, fields().find("home/tap", "valve"));
    assert_eq!(line.text(), "tap has expired. It was OPEN.");
}
