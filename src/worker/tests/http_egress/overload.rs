//! More questions than a server can take. Q13 is a schedule of docs/internals/protocols/questions.md.

use super::questions::ASKED;
use super::*;

const STEP_MS: u64 = 50;

/// The fates of questions, from the second half of a run.
#[derive(Default, Debug)]
struct Fates {
    answered: usize,
    rejected: usize,
    unknown: usize,
}

/// Asks 20 questions a second with a timeout of 4 s, for 30 s. `answer_ms` gives the server's time for a
/// request that starts at that millisecond.
fn fates(requests_max: usize, answer_ms: fn(u64) -> u64) -> Fates {
    let mut rig = Rig::asking(1, limits(), &format!("{ASKED}, requestsMax: {requests_max}"));
    let mut in_flight: Vec<(u64, OutgoingRequest)> = Vec::new();
    let begin = rig.bench.now;
    for step in 0..700 {
        let now_ms = step * STEP_MS;
        let mut started = rig.wait(STEP_MS);
        let now = rig.bench.now;
        let has_ended = |(due_ms, request): &mut (u64, OutgoingRequest)| {
            *due_ms <= now_ms || request.question_ends <= Some(now)
        };
        for (due_ms, request) in in_flight.extract_if(.., has_ended).collect::<Vec<_>>() {
            if due_ms <= now_ms {
                started.extend(rig.reply(&request, 200, "paid"));
            } else {
                started.extend(rig.end(&request, failed(FailureCause::Unanswered)));
            }
        }
        if step < 600 {
            started.extend(rig.commit(&[(&step.to_string(), "hasty")]));
        }
        in_flight.extend(started.into_iter().map(|request| (now_ms + answer_ms(now_ms), request)));
        assert!(in_flight.len() <= requests_max, "{} at {}", in_flight.len(), now - begin);
    }
    let mut fates = Fates::default();
    for step in 300..600 {
        match rig.heard(&step.to_string()).concat().split([' ', ':']).nth(1) {
            Some("paid") => fates.answered += 1,
            Some("rejected") => fates.rejected += 1,
            _ => fates.unknown += 1,
        }
    }
    fates
}

#[test]
fn q13_an_overload_fails_the_excess_unsent_and_answers_the_rest() {
    let fates = fates(10, |_| 1_000);
    assert!(fates.answered >= 145 && fates.unknown == 0, "{fates:?}");
}

#[test]
fn q13_the_egress_follows_a_server_that_becomes_slower() {
    let fates = fates(10, |now_ms| if now_ms < 8_000 { 1_000 } else { 2_500 });
    assert!(fates.answered >= 50 && fates.unknown == 0, "{fates:?}");
}

#[test]
fn with_enough_requests_in_flight_no_question_fails() {
    let fates = fates(24, |_| 1_000);
    assert_eq!((fates.answered, fates.rejected), (300, 0));
}

#[test]
fn a_question_that_has_not_waited_leaves_however_slow_the_last_answer_was() {
    let mut rig = Rig::asking(1, limits(), ASKED);
    let first = rig.commit(&[("a", "1")]);
    rig.wait(40_000);
    rig.reply(&first[0], 200, "paid");
    assert_eq!(bodies(&rig.commit(&[("a", "hasty")])), ["hasty"]);
}

#[test]
fn an_overload_stays_in_status_although_other_questions_are_answered() {
    let mut rig = Rig::asking(1, limits(), &format!("{ASKED}, requestsMax: 1"));
    let first = rig.commit(&[("a", "1"), ("b", "hasty"), ("c", "2")]);
    rig.wait(3_000);
    let next = rig.reply(&first[0], 200, "paid");
    rig.reply(&next[0], 200, "paid");
    assert!(rig.heard("b")[0].starts_with("hasty rejected: it waited so long"));
    assert!(rig.alarms().concat().contains(&format!("A question to {WEB} failed")));
}

#[test]
fn a_slow_refusal_of_the_login_is_not_taken_for_an_overload() {
    let mut rig = Rig::asking(1, limits(), ASKED);
    let mut requests = rig.commit(&[("a", "hasty")]);
    for _ in 0..10 {
        let later = rig.wait(900);
        for request in std::mem::replace(&mut requests, later) {
            rig.reply(&request, 401, "");
        }
    }
    assert!(rig.heard("a")[0].contains("because the server answers 401"));
}

#[test]
fn a_question_that_fails_in_a_pause_of_the_server_names_that_pause() {
    let mut rig = Rig::asking(1, limits(), ASKED);
    let first = rig.commit(&[("a", "1")]);
    rig.end(&first[0], answer(Response::builder().status(429).header("retry-after", "600"), ""));
    rig.commit(&[("b", "hasty")]);
    rig.wait(4_000);
    assert!(rig.heard("b")[0].ends_with("429 Too Many Requests, and asks for a pause of 600 s"));
}

#[test]
fn a_single_connection_also_serves_repeats() {
    let mut rig = Rig::asking(1, limits(), &format!("{ASKED}, requestsMax: 1"));
    let first = rig.commit(&[("a", "1")]);
    rig.reply(&first[0], 500, "");
    assert_eq!(bodies(&rig.wait(1_000)), ["1"]);
}

/// Lets this many ids ask with a timeout of ten minutes, and returns the requests that start.
fn ask_patiently(rig: &mut Rig, ids: usize) -> Vec<OutgoingRequest> {
    let ids = numbers(0..ids);
    rig.commit(&ids.iter().map(|id| (id.as_str(), "patient")).collect::<Vec<_>>())
}

#[test]
fn lost_requests_give_up_their_places_up_to_a_bound_and_are_still_answered() {
    let mut rig = Rig::asking(1, limits(), ASKED);
    let first = ask_patiently(&mut rig, 100);
    assert_eq!((first.len(), rig.wait(29_999).len(), rig.wait(1).len()), (8, 0, 8));
    assert_eq!((0..10).flat_map(|_| rig.wait(30_000)).count(), 48);
    rig.reply(&first[0], 200, "paid");
    assert_eq!(rig.heard("0"), ["patient paid"]);
}

#[test]
fn a_limit_that_the_module_sets_counts_old_requests_too() {
    let mut rig = Rig::asking(1, limits(), &format!("{ASKED}, requestsMax: 8"));
    assert_eq!(ask_patiently(&mut rig, 9).len(), 8);
    assert_eq!(rig.wait(300_000), []);
}
