//! What the module and the operator can tell the egress, and what a result keeps while it waits.

use super::*;

/// Sends two results to a server that always gives this answer. Returns how many are delivered, dead and
/// held.
fn fates(keys: &str, code: u16, body: &'static str) -> (u64, usize, u64) {
    let mut rig = Rig::new(SHARED);
    let open = rig.commit(&[("a", "1"), ("a", "2")]);
    let outcome = told(keys, code, body);
    rig.serve(open, 1, |_| outcome.clone());
    (rig.status().published, rig.dead_letters().len(), rig.status().outbox_entries)
}

fn told(keys: &str, code: u16, body: &'static str) -> RequestOutcome {
    let response = Response::builder().status(code).header("location", "/done").body(body.into()).unwrap();
    let meaning = config(&format!("{SHARED}, {keys}")).meaning;
    RequestOutcome::from_response(&response, &meaning, &SecretMask::new(std::iter::empty()), 0)
}

fn expiring() -> Rig {
    Rig::with(WorkerLimits { memory_bytes: 1024 * 1024, ..limits() }, &format!("{PER_ID}, giveUpAfter: 1 h"))
}

const HOUR_MS: u64 = 3_600_000;

#[test]
fn only_what_fits_delivered_is_a_delivery() {
    assert_eq!(fates("delivered: [2xx, 302]", 302, ""), (2, 0, 0));
    assert_eq!(fates("delivered: 302", 200, ""), (0, 0, 2));
    assert_eq!(fates("delivered: 200", 303, ""), (0, 0, 2));
    assert_eq!(fates("delivered: {field: ok}", 200, r#"{"ok":true}"#), (2, 0, 0));
    assert_eq!(fates("delivered: {field: ok}", 200, r#"{"ok":false}"#), (0, 0, 2));
    assert_eq!(fates("delivered: {field: ok}, refused: 200", 200, "<html>"), (0, 2, 0));
    assert_eq!(fates("delivered: {field: /a/b, equals: 1}", 200, r#"{"a":{"b":1}}"#), (2, 0, 0));
}

#[test]
fn a_status_under_refused_makes_dead_letters_however_often_it_comes() {
    let mut rig = Rig::new(SHARED);
    let open = rig.commit(&[("a", "x"); 600]);
    let outcome = told("refused: [403]", 403, "");
    assert_eq!(rig.serve(open, 1, |_| outcome.clone()).len(), 600);
    assert_eq!((rig.status().published, rig.status().outbox_entries), (0, 0));
}

#[test]
fn the_rate_counts_retries_and_neither_stops_functions_nor_counts_as_a_stall() {
    let limits = WorkerLimits { memory_bytes: 256 * 1024, ..limits() };
    let mut rig = Rig::with(limits, &format!("{PER_ID}, rate: 1/min"));
    rig.flood("a", 0..3_000);
    assert!(rig.bench.status(0).intake_closed.is_none());
    let first = rig.requests();
    rig.end(&first[0], status(500));
    assert_eq!(rig.wait(59_999), []);
    let again = rig.wait(1);
    assert_eq!(rig.end(&again[0], status(200)), []);
    assert_eq!(rig.wait(59_999), []);
    let is_of_backlog =
        |alarm: &String| alarm.starts_with("backlog-filling") || alarm.starts_with("results-late");
    assert!(rig.alarms().iter().all(is_of_backlog), "{:?}", rig.alarms());
    assert_eq!(bodies(&rig.wait(1)), ["1"]);
}

#[test]
fn one_success_does_not_end_the_pause_for_a_busy_server() {
    let mut rig = Rig::new(PER_ID);
    let open = rig.commit(&[("a", "x"); 50]);
    rig.serve(open, 10, |_| status(429));
    assert!(rig.alarms()[0].ends_with("Set `rate` to the server's limit"));
    assert_eq!(rig.serve(Vec::new(), 8, |_| status(200)).len(), 1);
    assert_eq!(rig.serve(Vec::new(), 20, |_| status(200)).len(), 49);
}

#[test]
fn h14_after_an_image_is_put_back_only_new_results_have_new_keys() {
    let [one, other] = [2, 3].map(|seed| {
        let mut rig = Rig::small();
        rig.flood("a", 0..200);
        assert!(rig.bench.stored(|key| matches!(key, Key::Mailbox { .. })) > 0);
        rig.bench.seed = seed;
        rig.bench.restart(1);
        rig.flood("a", 200..201);
        Vec::from_iter(rig.serve_all_but("", 5).into_iter().map(|request| request.key))
    });
    assert_eq!(one[..200], other[..200]);
    assert_ne!(one[200], other[200]);
}

#[test]
fn h15_a_result_keeps_its_age_in_the_backlog_and_through_a_restart() {
    let mut rig = expiring();
    rig.flood("a", 0..200);
    rig.wait(HOUR_MS - 1);
    rig.flood("a", 200..201);
    rig.bench.restart(1);
    rig.show_clock(NOON_MS);
    let first = rig.requests();
    rig.end(&first[0], failed(FailureCause::Unreachable));
    assert_eq!(bodies(&rig.serve_all_but("", 10)), ["200"]);
    assert_eq!(
        rig.dead_letters()[0],
        "it waited longer than `giveUpAfter` (`give_up_after`); the last error: no way"
    );
    assert_eq!(bodies(&rig.retry_dead_letters()), ["0"], "a retry is a new result");
}

#[test]
fn h16_a_start_without_a_clock_waits_a_minute_to_learn_the_downtime() {
    let mut rig = expiring();
    rig.commit(&[("a", "on")]);
    rig.bench.restart(1);
    assert_eq!(rig.wait(59_999), []);
    assert_eq!(bodies(&rig.wait(1)), ["on"]);
    rig.bench.restart(1);
    rig.show_clock(NOON_MS + 2 * HOUR_MS);
    assert_eq!((rig.requests().len(), rig.dead_letters().len()), (0, 1));
}

#[test]
fn a_result_in_flight_expires_only_if_its_request_fails() {
    let mut rig = expiring();
    let open = rig.commit(&[("a", "1"), ("a", "2"), ("b", "3")]);
    rig.wait(HOUR_MS);
    assert_eq!(rig.end(&open[0], status(200)), []);
    rig.end(&open[1], failed(FailureCause::Unreachable));
    assert_eq!((rig.status().published, rig.dead_letters().len()), (1, 2));
    assert!(rig.status().is_connected(), "nothing waits for the server");
}

#[test]
fn h18_dropped_results_stay_away_and_a_late_answer_finishes_no_other() {
    let mut rig = Rig::with_stuck_sender();
    rig.flood("good", 0..100);
    rig.serve_all_but("stuck", 5);
    let late = rig.wait(30_000);
    assert_eq!(rig.bench.drop_results(&WEB), 2_000);
    rig.commit(&[("stuck", "new")]);
    rig.end(&late[0], status(200));
    rig.bench.commit();
    rig.bench.restart(1);
    assert_eq!(bodies(&rig.serve_all_but("", 1)), ["new"]);
}
