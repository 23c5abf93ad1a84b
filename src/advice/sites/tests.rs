use super::*;
use crate::health::judge;
use crate::metrics::{self, HostSensors};

const NOW_MS: u64 = 100 * 3_600_000;
const AWAY_MAX_MS: u64 = 600_000;

/// The connected session of a site that has just reported no alarm, with these changes.
fn session(user: &str, changes: &Value) -> Value {
    let mut session = json!({
        "id": format!("{user}-shop-hub"), "user": user, "is_site": true, "has_connected": true,
        "queued_bytes_max": 1_000, "report": { "headline": "All is well" }, "reported_ms": NOW_MS,
    });
    for (name, value) in changes.as_object().unwrap() {
        session[name] = value.clone();
    }
    session
}

fn hub(declared: &[Value], left_out: &[Value]) -> Status {
    let sites = json!({ "away_max_ms": AWAY_MAX_MS, "left_out": left_out });
    let listener = json!({ "declared": declared, "sites": sites, "received": 1 });
    let workers = json!([{ "sessions": [{ "connection": "connected", "listener": listener }] }]);
    json!({ "node": { "serving": true, "runtime_ms": NOW_MS }, "workers": workers }).into()
}

/// The health and the detail of a site whose sessions have these changes.
fn judged(changes: &[Value]) -> String {
    let sessions: Vec<_> = changes.iter().map(|changes| session("north", changes)).collect();
    let status = hub(&sessions, &[]);
    let sites = summarise(&status).unwrap();
    format!("{} {}", sites[0].health().as_str(), sites[0].detail())
}

fn stalled() -> Value {
    let alarms = json!([{ "kind": "latched", "text": "Cannot write to storage" }]);
    json!({ "report": { "headline": "Stalled", "alarms": alarms, "free_bytes": 0 } })
}

fn rival(first_ago_ms: u64, last_ago_ms: u64) -> Value {
    json!({ "rival": {
        "address": "10.0.0.2", "holder_address": "10.0.0.1",
        "first_refused_ms": NOW_MS - first_ago_ms, "last_refused_ms": NOW_MS - last_ago_ms,
    } })
}

fn taken(ago_ms: u64) -> Value {
    let mut changes = rival(ago_ms, ago_ms);
    changes["rival"]["taken_ms"] = (NOW_MS - ago_ms).into();
    changes
}

#[test]
fn each_fault_makes_a_site_sick_for_as_long_as_it_lasts() {
    for (changes, expected) in [
        (json!({}), "well All is well"),
        (json!({ "report": null, "reported_ms": null }), "unknown has not reported"),
        (json!({ "reported_ms": NOW_MS - 26 * 3_600_000 }), "unknown has not reported for 26 hours"),
        (json!({ "away_since_ms": NOW_MS - AWAY_MAX_MS }), "well All is well"),
        (json!({ "away_since_ms": NOW_MS - AWAY_MAX_MS - 1 }), "sick has been offline for 10 minutes"),
        (stalled(), "sick reports: Cannot write to storage"),
        (json!({ "unwritable": "a" }), "sick sends to `a`, which the access list refuses"),
        (json!({ "unrouted": "a" }), "sick sends to `a`, which no ingress or client subscribes to"),
        (json!({ "queued_bytes": 500 }), "sick has a queue that is 50 % full"),
        (rival(4_000, 0), "well All is well"),
        (rival(60_000, 30_000), "sick runs on two boards, at 10.0.0.1 and 10.0.0.2"),
        (rival(60_000, 45_000), "well All is well"),
        (taken(599_000), "sick ran on two boards, at 10.0.0.1 and 10.0.0.2, and both used its session"),
        (taken(600_000), "well All is well"),
        (json!({ "report": { "skipping": "`m` of a/f" } }), "skipping skips the records for `m` of a/f"),
        (
            json!({ "report": null, "has_invalid_report": true }),
            "unknown sent a report that is not JSON of at most 4 KiB with a `headline`",
        ),
    ] {
        assert_eq!(judged(&[changes]), expected);
    }
}

#[test]
fn a_session_that_a_site_does_not_use_changes_nothing() {
    let unused = |since_ms| json!({ "has_connected": false, "away_since_ms": since_ms, "report": null, "reported_ms": null });
    let mut refused = unused(0);
    refused["refusal"] = "wrong password".into();
    assert_eq!(judged(&[json!({}), refused]), "well All is well");
    let away = json!({ "away_since_ms": NOW_MS - 3_600_000 });
    assert_eq!(judged(&[away, unused(NOW_MS)]), "sick has been offline for 1 hour");
}

#[test]
fn a_removed_site_needs_the_operator_only_if_records_wait_or_it_still_tries_to_log_in() {
    let mut removed = json!({ "away_since_ms": 0, "expires_ms": NOW_MS + 3_600_000 });
    let detail = "is not in `usersFile`, so its queue expires in 1 hour";
    assert_eq!(judged(&[removed.clone()]), format!("removed {detail}"));
    let mut with_records = removed.clone();
    with_records["queued"] = 2.into();
    assert_eq!(judged(&[with_records]), format!("sick {detail}; was removed with 2 records in its queue"));
    removed["refusal"] = "wrong password".into();
    assert_eq!(judged(&[removed.clone(), removed]), format!("sick {detail}; cannot log in: wrong password"));
}

#[test]
fn a_site_with_another_client_id_is_connected_and_has_one_need_that_names_both_ids() {
    let mut status = hub(&[session("north", &json!({ "has_connected": false, "away_since_ms": 0 }))], &[]);
    let client = json!({ "id": "north-store-hub", "user": "north", "address": "10.0.0.1:1" });
    let listener = status.workers[0].connectors[0].listener.as_mut().unwrap();
    listener.undeclared.push(serde_json::from_value(client).unwrap());
    assert!(summarise(&status).unwrap()[0].is_connected);
    let texts: Vec<_> = judge(&status, 0).problems.into_iter().map(|problem| problem.text).collect();
    assert_eq!(
        texts,
        ["The site `north` connects as `north-store-hub`, but `sites` declares `north-shop-hub`"]
    );
}

#[test]
fn a_site_whose_records_the_hub_skips_needs_the_owner_unless_another_method_takes_them() {
    let mut status = hub(&[session("north", &json!({})), session("south", &json!({}))], &[]);
    let ids = json!([{ "id": "north", "reason": "t: why" }]);
    let method = json!({ "function_type": "a/f", "name": "m", "has_taken_record": true, "skipped_ids": ids });
    status.workers[0].endpoints.push(serde_json::from_value(json!({ "methods": [method] })).unwrap());
    let sites = summarise(&status).unwrap();
    assert_eq!(summary(&sites), "1 of 2 sites is well, 1 has its records skipped");
    assert_eq!(sites[0].detail(), "sends records that `m` of a/f skips, for example on t: why");
    let headline = judge(&status, 0).headline;
    assert_eq!(headline, "Running, and waiting for a record of the site `north` that is not skipped");
    status.workers[0].endpoints[0].methods[0].skipped_ids[0].is_kept = true;
    let problems = judge(&status, 0).problems;
    assert_eq!(
        problems[0].text,
        "The site `north` sends records that `m` of a/f skips, for example on t: why"
    );
}

#[test]
fn the_worst_sites_come_first_and_are_named_among_thousands() {
    let mut sessions: Vec<_> = (0..2_000).map(|number| session(&format!("a{number}"), &json!({}))).collect();
    sessions.push(session("new", &json!({ "report": null })));
    sessions.push(session("x", &stalled()));
    sessions.push(session("y", &json!({ "away_since_ms": 0 })));
    let status = hub(&sessions, &[json!({ "user": "z", "why": "no room" })]);
    let sites = summarise(&status).unwrap();
    assert_eq!(
        summary(&sites),
        "2,000 of 2,004 sites are well, 1 is unknown, 3 need attention: `z`, `y`, `x`"
    );
    assert_eq!(sites[3].name, "new");
    let texts: Vec<_> = judge(&status, 0).problems.into_iter().map(|problem| problem.text).collect();
    assert_eq!(
        texts,
        [
            "The site `z` is left out: no room",
            "The site `y` has been offline for 4 days",
            "The site `x` reports: Cannot write to storage"
        ]
    );
}

#[test]
fn many_stalled_sites_are_one_need_and_leave_the_hub_healthy() {
    let sessions: Vec<_> = (0..100).map(|number| session(&number.to_string(), &stalled())).collect();
    let status = hub(&sessions, &[]);
    let report = judge(&status, 0);
    assert_eq!(report.headline, "Running, but 1 problem needs attention");
    assert!(report.problems[0].text.ends_with("; and 97 more") && !report.problems[0].is_of_board());
    assert!(crate::health_check::check(&status, &report).is_ok());
}

#[test]
fn the_metrics_have_the_facts_of_the_table() {
    let status = hub(&[session("north", &stalled()), session("south", &json!({}))], &[]);
    let page = metrics::page(&status, &HostSensors::default());
    for line in [
        r#"fogfun_sites{health="well"} 1"#,
        r#"fogfun_sites{health="unknown"} 0"#,
        r#"fogfun_site_info{site="north",health="sick",fogfun="",application=""} 1"#,
        r#"fogfun_site_problems{site="north",kind="site-alarm"} 1"#,
        r#"fogfun_site_alarms{site="north",kind="latched"} 1"#,
        r#"fogfun_site_free_bytes{site="north"} 0"#,
        r#"fogfun_site_away_seconds{site="south"} 0"#,
    ] {
        assert!(page.lines().any(|other| other == line), "{line}\n{page}");
    }
    assert!(!page.contains(r#"fogfun_site_free_bytes{site="south"}"#));
}

#[test]
fn many_sites_do_not_crowd_the_other_metrics_out_of_mqtt() {
    let sessions: Vec<_> = (0..200).map(|number| session(&number.to_string(), &json!({}))).collect();
    let values = metrics::values(&hub(&sessions, &[]), &HostSensors::default());
    assert!(values.len() < 200 && values.get("fogfun_sites/well") == Some(&200.0));
}

#[test]
fn lost_results_are_a_need_for_a_day_and_leave_the_hub_healthy() {
    let named = "Results reached no site and no subscriber, most recently on `set/north` (24 hours ago)";
    for (hours, expected) in [(24, Some(named)), (26, None)] {
        let mut status = hub(&[session("north", &json!({}))], &[]);
        let lost = json!([{ "topic": "set/north", "at_ms": NOW_MS - hours * 3_600_000 }]);
        let listener = status.workers[0].connectors[0].listener.as_mut().unwrap();
        listener.sites.as_mut().unwrap().lost_results = serde_json::from_value(lost).unwrap();
        let report = judge(&status, 0);
        assert_eq!(report.problems.first().map(|problem| problem.text.as_str()), expected);
        assert!(crate::health_check::check(&status, &report).is_ok());
    }
}

#[test]
fn a_hub_is_not_well_while_it_keeps_results_that_have_reached_nothing() {
    let mut status = hub(&[session("north", &json!({}))], &[]);
    let listener = status.workers[0].connectors[0].listener.as_mut().unwrap();
    listener.sites.as_mut().unwrap().awaited_topic = Some("set/north".to_owned());
    assert_eq!(
        judge(&status, 0).headline,
        "Running, and waiting for a former subscriber of `set/north` to return before its results are lost"
    );
}
