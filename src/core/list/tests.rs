use jiff::tz::{TimeZone, offset};
use serde_json::{Value, json};

use super::*;
use crate::admin::objects::Kind;
use crate::state::value::StateValue;
use crate::value::UnknownFields;
use crate::value::json::JSON_TYPENAME;

const ZONE: TimeZone = TimeZone::fixed(offset(1));

fn assert_ascending(kind: &Kind, values: &[&str]) {
    let keys: Vec<_> = values.iter().map(|json| SortKey::new(kind, json, &ZONE).expect(json)).collect();
    assert!(keys.is_sorted_by(|one, next| one < next), "{keys:?}");
}

/// Lists objects whose ids are their positions, and whose field `x` has these values.
fn list(kind: &str, values: &[Value], mut selection: Value) -> Result<Value, ListError> {
    selection["fields"] = json!({"x": {"state": "x", "kind": kind, "element_kind": "int"}});
    let mut scan = ListScan::new(serde_json::from_value(selection).unwrap(), &ZONE)?;
    for (id, value) in values.iter().enumerate() {
        let stored = StateValue {
            typename: JSON_TYPENAME.into(),
            value: value.to_string().into_bytes().into(),
            expires_at_ms: None,
            unknown_fields: UnknownFields::NONE,
        };
        scan.add(&id.to_string(), &[("x".into(), stored)])?;
    }
    Ok(serde_json::from_str(scan.finish()?.get()).unwrap())
}

fn ids(found: &Value) -> Vec<&str> {
    found["rows"].as_array().unwrap().iter().map(|row| row["id"].as_str().unwrap()).collect()
}

fn condition(operator: &str, value: Value) -> Value {
    json!({"conditions": [{"field": "x", "operator": operator, "value": value}]})
}

#[test]
fn numbers_compare_exactly() {
    assert_ascending(&Kind::Int, &["-10", "-9", "0", "9007199254740992", "9007199254740993", "null"]);
    assert_ascending(&Kind::Float, &["-inf", "-1e300", "-0.25", "1e-7", "0.5", "2", "10.0", "inf", "NaN"]);
    assert_ascending(&Kind::Decimal, &[r#""0.1""#, r#""0.10000000000000000001""#, "9", r#""1E+1""#]);

    let key = |json| SortKey::new(&Kind::Decimal, json, &ZONE);
    assert_eq!(key(r#""12.50""#), key("12.5"));
    assert_eq!(key("-0.0"), key("0"));
}

#[test]
fn times_compare_as_instants_and_one_without_an_offset_is_in_the_zone() {
    let times = [r#""2027-10-31T02:30:00+02:00""#, r#""2027-10-31T02:00:00""#, r#""2027-10-31T01:10:00Z""#];
    assert_ascending(&Kind::Timestamp, &times);
    assert_ascending(&Kind::Time, &[r#""07:30:00""#, r#""07:30:00.25""#, r#""07:30:00.5""#]);
    assert_ascending(&Kind::Span, &[r#""PT90S""#, r#""PT2M""#, r#""P1D""#]);
}

#[test]
fn numbers_and_numbered_names_are_ordered_by_value() {
    let keys = ["-3", "9.5", "10", "010", "hall", "M2", "m2", "m2a", "m10", "nan"].map(SortKey::from_text);
    assert!(keys.is_sorted_by(|one, next| one < next));
}

#[test]
fn only_equality_matches_none_and_it_sorts_last_in_both_directions() {
    let values = [json!(null), json!(1), json!(2)];
    for (operator, value, expected) in [
        ("==", json!(null), &["0"][..]),
        ("!=", json!(1), &["0", "2"]),
        (">=", json!(1), &["1", "2"]),
        ("<", json!(2), &["1"]),
    ] {
        assert_eq!(ids(&list("int", &values, condition(operator, value)).unwrap()), expected);
    }
    assert_eq!(ids(&list("int", &values, json!({"order": "x"})).unwrap()), ["1", "2", "0"]);
    let descending = json!({"order": "x", "is_descending": true});
    assert_eq!(ids(&list("int", &values, descending).unwrap()), ["2", "1", "0"]);
}

#[test]
fn contains_finds_a_part_an_element_or_a_key() {
    for (kind, values, value) in [
        ("str", [json!("Ada"), json!("Jürgen"), json!(null)], json!("ÜR")),
        ("list", [json!([12]), json!([3, 2]), json!(null)], json!(2)),
        ("dict", [json!({"1": 2}), json!({"2": 1}), json!(null)], json!(2)),
    ] {
        assert_eq!(ids(&list(kind, &values, condition("contains", value)).unwrap()), ["1"], "{kind}");
    }
}

#[test]
fn a_compared_value_of_an_old_type_fails_the_list() {
    let values = [json!(1), json!("2")];
    for selection in [condition("!=", json!(5)), json!({"order": "x"})] {
        assert!(matches!(list("int", &values, selection), Err(ListError::OldType { id, .. }) if id == "1"));
    }
    assert_eq!(list("int", &values, json!({"columns": ["x"]})).unwrap()["total"], 2);
}

#[test]
fn a_list_beyond_its_bounds_fails_and_a_page_of_it_does_not() {
    let values = vec![json!("x".repeat(1_000)); 1_500];
    let page = |skip: usize, limit: Option<usize>| {
        list("str", &values, json!({"columns": ["x"], "skip": skip, "limit": limit}))
    };

    assert_eq!(page(0, None), Err(ListError::TooLarge));
    assert_eq!(page(0, Some(200)), Err(ListError::TooLarge));
    assert_eq!(page(1_400, Some(1)), Err(ListError::TooDeep));
    assert_eq!(list("str", &[], json!({"skip": 9_999, "limit": 2})), Err(ListError::TooDeep));
    assert_eq!(ids(&page(99, Some(2)).unwrap()), ["99", "100"]);
    assert_eq!(page(0, Some(0)).unwrap(), json!({"total": 1_500, "rows": []}));
}
