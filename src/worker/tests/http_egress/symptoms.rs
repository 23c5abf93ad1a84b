//! The HTTP egress's rows in the tables of `tests::symptoms`.

use std::collections::VecDeque;

use super::questions::ASKED;
use super::*;
use crate::tests::symptoms::{Gate, Queue, alarms, status_of};

pub(in crate::tests) fn results() -> Queue {
    queue(Rig::new(PER_ID))
}

pub(in crate::tests) fn results_at(rate: &str) -> Queue {
    queue(Rig::new(&format!("{PER_ID}, rate: {rate}")))
}

pub(in crate::tests) fn questions() -> Queue {
    queue(Rig::asking(1, limits(), ASKED))
}

/// Each question comes from a new id, and the server answers none.
pub(in crate::tests) fn questions_of_many_ids() -> Queue {
    let mut rig = Rig::asking(1, limits(), ASKED);
    let mut ids = 0..;
    Box::new(move |arriving, _| {
        for id in ids.by_ref().take(arriving) {
            rig.commit(&[(&id.to_string(), "patient")]);
        }
        rig.wait(1_000);
        status_of(&mut rig.bench)
    })
}

fn queue(mut rig: Rig) -> Queue {
    let mut open = VecDeque::new();
    Box::new(move |arriving, leaving| {
        open.extend(rig.commit(&vec![("a", "patient"); arriving]));
        for _ in 0..leaving {
            let Some(request) = open.pop_front() else { break };
            open.extend(rig.reply(&request, 200, ""));
        }
        rig.bench.settle();
        open.extend(rig.wait(1_000));
        status_of(&mut rig.bench)
    })
}

pub(in crate::tests) fn answering_results_with(code: u16) -> Gate {
    gate(Rig::new(PER_ID), code)
}

pub(in crate::tests) fn answering_questions_with(code: u16) -> Gate {
    gate(Rig::asking(1, limits(), ASKED), code)
}

fn gate(mut rig: Rig, code: u16) -> Gate {
    let mut open = Vec::new();
    Box::new(move |good, bad| {
        open.extend(rig.commit(&[vec![("a", "good"); good], vec![("a", "bad"); bad]].concat()));
        while let Some(request) = open.pop() {
            open.extend(rig.reply(&request, if has_text(&request, "bad") { code } else { 200 }, "why"));
        }
        rig.bench.settle();
        open.extend(rig.wait(1_000));
        status_of(&mut rig.bench)
    })
}

#[test]
fn a_slow_id_is_late_although_the_results_of_others_overtake_its_own() {
    let mut rig = Rig::new(PER_ID);
    let mut slow = rig.commit(&[("slow", "1"), ("slow", "2")]);
    for second in 0..70 {
        for request in rig.commit(&[("quick", "1")]) {
            rig.end(&request, status(200));
        }
        if second == 20 {
            slow = rig.end(&slow[0], status(200));
        }
        rig.wait(1_000);
    }
    let expected = "results-late The results for test/web are 1 minute late, and not catching up (1 waiting)";
    assert_eq!(rig.alarms(), [expected]);
}

#[test]
fn questions_that_time_out_while_others_are_answered_get_the_advice_to_send_fewer() {
    for (answered, is_advised) in [(1, true), (0, false), (2, false)] {
        let mut rig = Rig::asking(1, limits(), ASKED);
        let requests = rig.commit(&[("a", "hasty"), ("b", "hasty"), ("c", "hasty")]);
        rig.wait(1_000);
        requests[..answered].iter().for_each(|request| drop(rig.reply(request, 200, "7")));
        rig.wait(3_000);
        requests[answered..]
            .iter()
            .for_each(|request| drop(rig.end(request, failed(FailureCause::Unanswered))));
        rig.wait(2_000);
        let problems = judge(&status_of(&mut rig.bench), 0).problems;
        assert_eq!(
            problems[0].advice.contains("Lower the egress's `requestsMax`"),
            is_advised,
            "{problems:?}"
        );
    }
}

#[test]
fn the_failed_polls_of_a_device_are_forgotten_when_that_device_answers_again() {
    for (answering, expected) in [("inverter", ""), ("other", "mostly-refused")] {
        let mut rig = Rig::asking(1, limits(), ASKED);
        for _ in 0..20 {
            let poll = rig.commit(&[("inverter", "hasty")]);
            rig.wait(4_000);
            rig.end(&poll[0], failed(FailureCause::Unanswered));
            rig.wait(26_000);
        }
        assert_eq!(alarms(&status_of(&mut rig.bench)), ["questions-failing"]);
        let poll = rig.commit(&[(answering, "hasty")]);
        rig.reply(&poll[0], 200, "7");
        assert_eq!(alarms(&status_of(&mut rig.bench)).concat(), expected);
    }
}

#[test]
fn a_device_that_answers_one_poll_in_four_stays_reported() {
    let mut rig = Rig::asking(1, limits(), ASKED);
    for _ in 0..5 {
        for _ in 0..3 {
            let poll = rig.commit(&[("inverter", "hasty")]);
            rig.wait(4_000);
            rig.end(&poll[0], failed(FailureCause::Unanswered));
            rig.wait(26_000);
        }
        let poll = rig.commit(&[("inverter", "hasty")]);
        rig.reply(&poll[0], 200, "7");
    }
    assert_eq!(alarms(&status_of(&mut rig.bench)), ["mostly-refused"]);
}
