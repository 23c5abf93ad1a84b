//! Batches of points, and the search for bad ones.

use super::*;

#[test]
fn one_bad_point_does_not_lose_its_batch() {
    let mut rig = Rig::new(INFLUX);
    let points: Vec<_> = (0..100).map(point).collect();
    let open = rig.commit(&points.iter().map(|point| ("a", point.as_str())).collect::<Vec<_>>());
    let is_bad = |request: &OutgoingRequest| has_text(request, "v=37 ");
    let mut requests = rig.serve(open, 1, |request| status(if is_bad(request) { 400 } else { 204 }));
    assert!(requests.len() < 30, "{}", requests.len());
    requests.retain(|request| !is_bad(request));
    let good = (0..100).filter(|value| *value != 37).map(|value| line(value, value as u64));
    assert_eq!(bodies(&requests).concat(), good.collect::<String>());
    assert_eq!(bodies(&rig.retry_dead_letters()), [line(37, 37)], "the dead letter keeps its time");
}

#[test]
fn points_and_their_deletes_wait_for_a_late_commit_unless_they_expire_soon() {
    for (spec, may_wait) in [
        (INFLUX.to_owned(), true),
        (format!("{INFLUX}, giveUpAfter: 59 s"), false),
        (SHARED.to_owned(), false),
    ] {
        let mut rig = Rig::new(&spec);
        rig.bench.commit_late();
        rig.show_clock(NOON_MS);
        rig.bench.handle_unacknowledged("a", [point(1)]);
        assert_eq!(rig.bench.is_deferrable(), may_wait, "{spec}");
        assert_eq!(rig.requests(), []);

        let open = rig.commit(&[]);
        rig.end(&open[0], status(204));
        assert_eq!(rig.bench.is_deferrable(), may_wait, "{spec}");
    }
}

#[test]
fn a_400_for_every_batch_holds_the_points() {
    let mut rig = Rig::new(INFLUX);
    let open = rig.commit(&[("a", &point(1)), ("a", &point(2))]);
    rig.serve(open, 20, |_| answer(Response::builder().status(400), "database is required"));
    assert_eq!(rig.dead_letters(), [""; 0]);
    assert!(rig.alarms()[0].starts_with("http-held") && rig.alarms()[0].ends_with("database is required"));
}

#[test]
fn a_server_that_refuses_empty_batches_still_gets_past_a_bad_point() {
    let mut rig = Rig::new(INFLUX);
    let open = rig.commit(&[("a", &point(1))]);
    let why = |request: &OutgoingRequest| if request.body.is_empty() { "no points" } else { "bad point" };
    rig.serve(open, 1, |request| answer(Response::builder().status(400), why(request)));
    assert_eq!(rig.dead_letters(), ["the server answers 400 Bad Request: bad point"]);
}

#[test]
fn points_that_wait_on_storage_keep_the_time_at_which_they_were_sent() {
    let mut rig = Rig::with(WorkerLimits { memory_bytes: 256 * 1024, ..limits() }, INFLUX);
    let open = rig.commit(&[("a", &point(0))]);
    rig.end(&open[0], failed(FailureCause::Unreachable));
    for value in 1..500 {
        rig.commit(&[("a", &point(value))]);
    }
    rig.bench.fold();
    assert!(rig.bench.stored(|key| matches!(key, Key::Mailbox { .. })) > 0);
    rig.show_clock(NOON_MS + 86_400_000);
    let requests = rig.serve(Vec::new(), 20, |_| status(204));
    assert_eq!(
        bodies(&requests).concat(),
        (0..500).map(|value| line(value, value as u64)).collect::<String>()
    );
}

#[test]
fn a_value_that_is_no_point_is_a_dead_letter_at_once() {
    let mut rig = Rig::new(INFLUX);
    assert_eq!(rig.commit(&[("a", "21.5")]), []);
    assert!(rig.dead_letters()[0].contains("needs a JSON object"));
}

#[test]
fn the_operator_sets_aside_only_the_point_that_makes_its_server_fail() {
    let mut rig = Rig::new(INFLUX);
    let open = rig.commit(&[("a", &point(0)), ("a", &point(1)), ("a", &point(2))]);
    let answer = |request: &OutgoingRequest| status(if has_text(request, "v=1 ") { 500 } else { 204 });
    rig.serve(open, 0, answer);
    assert_eq!(rig.set_aside(), AdminReply::Done { count: 1 });
    let open = rig.requests();
    assert_eq!(bodies(&rig.serve(open, 2, answer)), [line(2, 2)]);
    assert_eq!(bodies(&rig.retry_dead_letters()), [line(1, 1)]);
}

#[test]
fn a_server_that_refuses_every_point_does_not_use_up_a_backlog() {
    let mut rig = Rig::new(INFLUX);
    let bad = point(1);
    let open = rig.commit(&[("a", bad.as_str()); 600]);
    let answer = |request: &OutgoingRequest| status(if has_text(request, "v=1 ") { 400 } else { 204 });
    rig.serve(open, 10, answer);
    assert_eq!(rig.status().outbox_entries, 100);
    let alarms = rig.alarms();
    assert!(alarms.iter().any(|it| it.starts_with("http-held") && it.contains("the last 500")), "{alarms:?}");

    let open = rig.commit(&[("b", &point(2))]);
    rig.serve(open, 70, answer);
    let status = rig.status();
    assert_eq!((status.outbox_entries, status.published), (0, 1), "a good point ends the hold");
}

fn point_at(value: usize, second: u64) -> String {
    json!({"measurement": "m", "fields": {"v": value}, "time": second}).to_string()
}

#[test]
fn h17_newer_points_pass_a_search_unless_they_would_overwrite_a_suspect() {
    for is_restarted in [false, true] {
        let mut rig = Rig::new(INFLUX);
        let first = rig.commit(&[("a", &point_at(0, 1)), ("a", &point_at(1, 2))]);
        rig.commit(&[("a", &point_at(2, 2))]);
        let mut search = rig.end(&first[0], status(400));
        let newer = rig.commit(&[("a", &point_at(3, 2)), ("a", &point_at(4, 3))]);
        assert_eq!(bodies(&newer), ["m v=4 3000000000\n"]);
        rig.end(&newer[0], status(204));
        if is_restarted {
            rig.bench.commit();
            rig.restart_with(INFLUX);
            search = rig.requests();
        }
        let mut taken = rig.serve(search, 1, |it| status(if has_text(it, "v=0") { 400 } else { 204 }));
        taken.retain(|request| !has_text(request, "v=0"));
        assert_eq!(bodies(&taken).concat(), "m v=1 2000000000\nm v=2 2000000000\nm v=3 2000000000\n");
    }
}

#[test]
fn a_point_that_gets_500_alone_is_set_aside_only_while_others_are_taken() {
    let mut rig = Rig::new(INFLUX);
    let open = rig.commit(&[("a", &point(0)), ("a", &point(1)), ("a", &point(2))]);
    rig.serve(open, 400, |_| status(500));
    assert_eq!(rig.status().outbox_entries, 3);
    let answer = |request: &OutgoingRequest| status(if has_text(request, "v=1 ") { 500 } else { 204 });
    rig.serve(Vec::new(), 70, answer);
    assert_eq!((rig.status().published, rig.status().outbox_entries), (2, 0));
    assert_eq!(bodies(&rig.retry_dead_letters()), [line(1, 1)]);
}

#[test]
fn a_field_without_a_number_is_left_out_and_counted() {
    let mut rig = Rig::new(INFLUX);
    let first = rig.commit(&[("a", r#"{"measurement":"m","fields":{"a":NaN,"b":null,"v":1}}"#)]);
    assert_eq!(bodies(&first), [line(1, 0)]);
    assert_eq!(rig.bench.counter(0, "fields-left-out"), 2);
    rig.restart_with(INFLUX);
    assert_eq!(rig.requests(), first);
}
