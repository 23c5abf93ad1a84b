//! What a search makes of writes that leave a state as it was.

use fogfun_core::admin::AdminValue;
use fogfun_core::admin::objects::Declarations;
use fogfun_core::value::Value as _;
use fogfun_core::value::json::JSON_TYPENAME;
use serde_json::json;

use super::*;

/// A call that writes these values to `power`, one after the other.
fn writes(second: u64, before: Option<&str>, values: &[&str]) -> Vec<u8> {
    call(second, None, "x", "", values.iter().map(|value| state("power", value, None, before)).collect())
}

/// `power` is `true` in the seconds of `on`, and each second has a call that assigns it.
fn relay(seconds: u64, on: impl Fn(u64) -> bool) -> Vec<u8> {
    let text = |second| on(second).to_string();
    (1..=seconds).flat_map(|second| writes(second, Some(&text(second - 1)), &[&text(second)])).collect()
}

/// Declares the bool `relay`, which is stored as `power` and `false` by default, the enum `mode`, whose
/// default is `None`, and the number `limit`.
fn declare(data: &Data) {
    let off = AdminValue::new(JSON_TYPENAME, b"false").bytes;
    let fields = json!([
        { "name": "relay", "state": "power", "typename": JSON_TYPENAME, "default": off },
        { "name": "mode", "state": "mode", "typename": JSON_TYPENAME },
        { "name": "limit", "state": "limit", "typename": JSON_TYPENAME, "default": "NQ==" },
    ]);
    let shapes =
        json!({ "power": { "type": ["bool"] }, "mode": { "type": ["enum", ["ECO", 1], ["COMFORT", 2]] } });
    let declared =
        json!({ "objects": { "a/f": { "fields": fields } }, "classes": { "a/f": { "fields": shapes } } });
    fs::write(data.path().join(Declarations::FILE_NAME), declared.to_string()).unwrap();
}

fn last_change(data: &Data, name: &str) -> IdCalls {
    search(data, None, CallQuery { last_change_of: Some(name.into()), ..CallQuery::default() })
}

fn gap(second: u64) -> Vec<u8> {
    let busy = Some(OmittedAddress { address: address("x"), is_too_large: Some(true) });
    let event =
        JournalEvent::Gap(JournalGap { until_unix_ms: second * 1000, cause: GapCause::Overload, busy });
    let mut bytes = Vec::new();
    JournalEntry { runtime_us: second * 1_000_000, unix_ms: second * 1000, event }.append_to(&mut bytes);
    bytes
}

#[test]
fn a_text_finds_a_change_and_no_write_of_the_same_value() {
    let data = stored(vec![
        writes(0, Some("false"), &["true"]),
        writes(1, Some("true"), &["true"]),
        writes(2, Some("true"), &["false", "true"]),
    ]);
    let find =
        |text: &str| search(&data, None, CallQuery { text: Some(text.into()), ..CallQuery::default() });
    assert_eq!(seconds(&find("power: true")), [0]);
    assert_eq!(seconds(&find("power: false")), [0; 0]);

    let all = search(&data, None, CallQuery::default());
    let marks: Vec<_> = all.calls.iter().map(|call| call.changes[0].is_unchanged).collect();
    assert_eq!(marks, [true, true, false]);
}

#[test]
fn a_text_finds_a_change_in_the_words_of_the_page_and_of_the_terminal() {
    let write =
        |second, name, before, after| call(second, None, "x", "", vec![state(name, after, None, before)]);
    let data = stored(vec![
        write(0, "mode", None, "1"),
        write(1, "mode", Some("1"), "2"),
        write(2, "mode", Some("2"), "2"),
        write(3, "power", Some("false"), "true"),
        write(4, "limit", Some("3"), "null"),
    ]);
    declare(&data);

    for (texts, second) in [
        (&["None → ECO", "mode: 1"][..], 0),
        (&["mode: COMFORT", "mode: 2", "eco → comfort", "mode COMFORT", "mode ECO → COMFORT"], 1),
        (&["power: true", "relay: yes", "relay no → yes"], 3),
        (&["limit: null", "limit None"], 4),
    ] {
        for text in texts {
            let found = search(&data, None, CallQuery { text: Some((*text).into()), ..CallQuery::default() });
            assert_eq!(seconds(&found), [second], "{text}");
        }
    }
}

#[test]
fn values_are_compared_whole_and_whatever_their_encoding() {
    let long = |end| format!("{}{end}", "x".repeat(2_000));
    let data = stored(vec![writes(0, Some(&long(1)), &[&long(2)]), writes(1, Some(&long(2)), &[&long(2)])]);
    assert_eq!(seconds(&last_change(&data, "power")), [0]);

    let zero = |bytes: &[u8]| StateValue {
        typename: i64::TYPENAME.into(),
        value: bytes.into(),
        expires_at_ms: None,
        unknown_fields: UnknownFields::NONE,
    };
    assert!(crate::changes::is_same(Some(&zero(&[])), Some(&zero(&[9, 0, 0, 0, 0, 0, 0, 0, 0]))));
}

#[test]
fn the_last_change_is_found_behind_ten_thousand_writes() {
    let data = stored(vec![relay(10_020, |second| second == 5 || second >= 20)]);
    assert_eq!(seconds(&last_change(&data, "power")), [20]);
    assert_eq!(seconds(&last_change(&data, "other")), [0; 0]);
}

#[test]
fn a_first_write_of_the_default_is_no_last_change() {
    let json = |text: &str| StateValue {
        typename: JSON_TYPENAME.into(),
        value: text.as_bytes().into(),
        expires_at_ms: None,
        unknown_fields: UnknownFields::NONE,
    };
    for (text, expected) in [("false", vec![]), ("true", vec![1])] {
        let write = RecordedEffect::State {
            name: "power".into(),
            subkey: None,
            before: None,
            after: Some(json(text)),
        };
        let data = stored(vec![call(1, None, "x", "", vec![write])]);
        declare(&data);
        assert_eq!(seconds(&last_change(&data, "power")), expected);
    }
}

#[test]
fn the_last_change_has_its_causes_and_only_the_gaps_and_expiries_after_it() {
    let effects = vec![state("power", "true", Some(3_500), None), state("other", "1", Some(3_500), None)];
    let data = stored(vec![
        [gap(0), baseline("x")].concat(),
        causes::caused(&call(1, None, "door", "open", sends("x", "on", None)), 1, None),
        causes::caused(&call(2, Some("door"), "x", "on", effects), 2, Some(1)),
        reading(3),
        gap(4),
        reading(5),
    ]);
    data.set_now(ClockReading { unix_ms: 6_000, boot_ms: 6_000 });

    let found = last_change(&data, "power");
    assert_eq!((seconds(&found), found.calls[0].causes[0].id.as_str()), (vec![2], "door"));
    assert_eq!(found.gaps.iter().map(|gap| gap.from_unix_ms).collect::<Vec<_>>(), [4_000]);
    assert_eq!(found.expired.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["power"]);
}

/// The points of `power`, oldest first, as seconds and values. Its default is `false`.
fn steps(body: Vec<u8>, until_second: u64) -> Vec<(u64, bool)> {
    let off = AdminValue::new("a/json", b"false");
    let query = CallQuery {
        since_unix_ms: Some(0),
        until_unix_ms: Some(until_second * 1000),
        has_series: true,
        ..CallQuery::default()
    };
    let data = stored(vec![body]);
    declare(&data);
    data.set_now(ClockReading { unix_ms: until_second * 1000, boot_ms: until_second * 1000 });
    let found = search(&data, None, query);
    let points = found.steps[0].points.iter().rev();
    points.map(|point| (point.unix_ms / 1000, point.value.as_ref().unwrap().bytes != off.bytes)).collect()
}

#[test]
fn steps_keep_a_short_pulse_among_thousands_of_writes() {
    let pulse = relay(3_000, |second| second == 1_234);
    assert_eq!(steps(pulse, 3_000), [(1, false), (1_234, true), (1_235, false), (3_000, false)]);
}

#[test]
fn steps_span_all_calls_and_begin_with_the_default_when_the_object_is_created() {
    let creation = call(1, None, "x", "", vec![state("room", "\"hall\"", None, None)]);
    let body = [reading(0), creation, writes(5, None, &["true"]), reading(9)].concat();
    assert_eq!(steps(body, 10), [(1, false), (5, true), (9, true)]);
}

/// A call that sets `power` to `true` for two seconds.
fn pulse(second: u64, before: Option<&str>) -> Vec<u8> {
    call(second, None, "x", "", vec![state("power", "true", Some((second + 2) * 1000), before)])
}

#[test]
fn an_expiry_is_a_step_to_the_default_unless_a_write_has_renewed_the_state() {
    let body = [pulse(1, None), pulse(2, Some("true")), pulse(7, None)].concat();
    let expected = [(1, false), (1, true), (4, false), (7, true), (9, false), (9, false)];
    assert_eq!(steps(body.clone(), 10), expected);
    assert_eq!(steps(body, 8)[3..], [(7, true), (7, true)]);
}

#[test]
fn a_gap_after_the_last_write_leaves_its_expiry_open() {
    assert_eq!(steps([pulse(1, None), gap(2)].concat(), 10), [(1, false), (1, true), (1, true)]);
}

#[test]
fn a_switch_in_a_gap_lies_between_the_last_call_and_the_end_of_the_gap() {
    let before_gap = relay(5, |second| second >= 3);
    let after_gap = [writes(8, Some("false"), &["false"]), writes(9, Some("false"), &["false"])].concat();
    let points = steps([before_gap, gap(6), after_gap].concat(), 10);
    assert_eq!(points, [(1, false), (3, true), (5, true), (6, false), (9, false)]);
}

#[test]
fn the_steps_of_a_flapping_relay_are_bounded_and_cover_the_span() {
    let points = steps(relay(10_000, |second| second % 2 == 0), 10_000);
    assert!((400..=610).contains(&points.len()), "{}", points.len());
    assert_eq!((points[0].0, points.last()), (1, Some(&(10_000, true))));
}

#[test]
fn the_steps_of_a_flapping_relay_have_the_same_bound_for_any_span() {
    for seconds in [1_500, 3_200, 6_500, 13_000] {
        let points = steps(relay(seconds, |second| second % 2 == 0), seconds);
        assert!((400..=610).contains(&points.len()), "{} in {seconds} s", points.len());
        // The first point is the value before the first call.
        assert!(points[1..].iter().all(|(second, is_on)| *is_on == (second % 2 == 0)));
    }
}
