//! Tests how `deploy` judges a version by its outputs to functions and URLs.

use std::time::Duration;

use fogfun_core::admin::Status;
use serde_json::{Value, json};

use crate::cli::commands::deploy::watch::{Baseline, UpdateVerdict};

const TYPO: &str = "NameError: name 'sale' is not defined (app.py, line 6, in write: insert(sale))";
const DOWN: &str = "OperationalError: port 5432 is closed (app.py, line 5, in write: connect(URL))";

/// A node that started at 40 s, and whose method works. `output` has the further fields of its output.
fn node(mut output: Value, letters: &Value) -> Status {
    output["name"] = "a/write".into();
    output["connection"] = "connected".into();
    output["is_on_demand"] = true.into();
    let functions = json!([{ "function_type": "a/f", "in": 9 }]);
    let worker = json!({ "functions": functions, "sessions": [output], "dead_letter_piles": letters });
    json!({ "node": { "runtime_ms": 100_000, "uptime_ms": 60_000 }, "workers": [worker] }).into()
}

fn delivering(published: u64) -> Status {
    node(json!({ "calls_function": true, "published": published }), &json!([]))
}

fn failing(published: u64, error: &str) -> Status {
    let text = format!("results wait, because the call of the function failed: {error}");
    let problems = json!([{ "kind": "http-failing", "text": text }]);
    let failures = json!([{ "cause": error }]);
    let output =
        json!({ "calls_function": true, "published": published, "problems": problems, "failures": failures });
    node(output, &json!([]))
}

fn having_given_up(error: &str) -> Status {
    node(json!({ "calls_function": true, "failures": [{ "cause": error }] }), &json!([]))
}

/// A board of an earlier version, which names no failures.
fn with_old_refusal(at_ms: u64) -> Status {
    let letters =
        json!([{ "of": "a/write", "kind": "refused", "newest": { "reason": "no", "at_ms": at_ms } }]);
    node(json!({ "calls_function": true }), &letters)
}

fn verdict(baseline: &Baseline, now: &Status) -> UpdateVerdict {
    let kept = Baseline::decode(&baseline.encode());
    (0..).find_map(|seconds| kept.judge(now, Duration::from_secs(seconds), 0)).unwrap()
}

fn blames(before: &Status, now: &Status) -> bool {
    matches!(verdict(&Baseline::new(before), now), UpdateVerdict::Fails(_))
}

#[test]
fn a_function_that_fails_in_a_new_way_blames_the_update() {
    assert!(blames(&delivering(9), &failing(0, TYPO)));
    assert!(blames(&failing(9, DOWN), &failing(0, TYPO)));
    assert!(!blames(&failing(9, DOWN), &delivering(9)));
}

#[test]
fn a_database_that_was_down_before_does_not_blame_the_update() {
    let moved = failing(0, &DOWN.replace("line 5", "line 8"));
    assert!(!blames(&failing(9, DOWN), &moved));
    assert!(!blames(&having_given_up(DOWN), &moved));
}

#[test]
fn a_refusal_by_the_new_version_blames_it() {
    assert!(blames(&delivering(9), &having_given_up(TYPO)));
}

#[test]
fn an_output_that_has_failed_for_an_unknown_reason_since_the_start_blames_no_update() {
    let blames_typo = |at_ms| blames(&with_old_refusal(at_ms), &failing(0, TYPO));
    assert_eq!([50_000, 30_000].map(blames_typo), [false, true]);
}

#[test]
fn a_first_call_that_hangs_blames_the_update_unless_the_function_failed_before() {
    let in_call = |published: u64| {
        node(json!({ "calls_function": true, "outbox_in_flight": 1, "published": published }), &json!([]))
    };
    assert_eq!(verdict(&Baseline::default(), &in_call(0)), UpdateVerdict::Hangs("a/write".to_owned()));
    assert_eq!(verdict(&Baseline::default(), &in_call(1)), UpdateVerdict::Works);
    assert_eq!(verdict(&Baseline::new(&failing(9, DOWN)), &in_call(0)), UpdateVerdict::Works);
}

#[test]
fn a_version_whose_function_only_fails_after_its_watch_is_no_excuse_for_the_next() {
    let passed = Baseline::new(&delivering(9)).accepting(&delivering(0));
    let of_fix = passed.review(&failing(0, TYPO)).unwrap();
    assert!(matches!(verdict(&of_fix, &failing(0, TYPO)), UpdateVerdict::Fails(_)));
}

#[test]
fn a_version_that_has_delivered_still_works_while_its_database_is_down() {
    assert_eq!(Baseline::default().review(&failing(9, DOWN)), None);

    let after_restart = failing(0, DOWN);
    assert_eq!(Baseline::default().accepting(&delivering(9)).review(&after_restart), None);
    assert_eq!(Baseline::default().accepting(&failing(0, DOWN)).review(&after_restart), None);
}

#[test]
fn a_url_blames_the_update_only_if_it_is_refused_in_a_new_way() {
    let refusing = |site: &str, cause: &str| {
        let problems = json!([{ "kind": "http-held" }]);
        node(json!({ "problems": problems, "failures": [{ "cause": cause, "site": site }] }), &json!([]))
    };
    let well = node(json!({}), &json!([]));
    let refused = refusing("191", "401 Unauthorized: request abc");
    assert!(blames(&well, &refused));
    assert!(blames(&refusing("194", "404 Not Found"), &refused));
    assert!(!blames(&refusing("191", "401 Unauthorized: request def"), &refused));
    assert!(!blames(&well, &node(json!({ "problems": [{ "kind": "http-failing" }] }), &json!([]))));
}
