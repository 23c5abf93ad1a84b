//! Promise: a program that hangs or ends is replaced, and only the message at fault becomes a dead letter.

use super::stage::{FRAMES, HTTP, Stage};
use crate::support::node::WAIT_MAX;
use crate::support::wait_until;

const IMPATIENT: &str = "transport: {call: 2s}, retry: {attempts: 2, backoffMax: 200ms}";

#[test]
fn a_program_that_hangs_once_is_replaced_and_loses_nothing() {
    let Some(mut stage) = Stage::with_python(IMPATIENT) else { return };
    stage.start(&[]);
    assert_eq!(stage.ask("counter/a", "stop-once"), "1");
    assert!(stage.node.log().contains("program-hung"), "{}", stage.node.log_tail());
    assert!(stage.node.dead_letters().is_empty());
}

#[test]
fn only_the_blocking_call_in_a_blocked_event_loop_is_a_dead_letter() {
    let Some(mut stage) = Stage::with_python(IMPATIENT) else { return };
    stage.node.add_arguments(&["--workers", "3"]);
    stage.start(&[("ASYNC", "1")]);
    stage.ask("waiter/first", "count");
    // The harmless calls begin first, and so time out first.
    let ids = ["a", "b", "c", "d"];
    ids.iter().for_each(|id| stage.send(&format!("waiter/{id}"), "count"));
    stage.send("counter/bad", "block 1000");
    only_bad_is_given_up(&stage, "the program hung");
    for id in ids {
        assert_eq!(stage.ask(&format!("waiter/{id}"), "count"), "2");
    }
}

#[test]
fn a_function_that_blocks_the_event_loop_for_every_id_leaves_it_to_the_others() {
    let Some(mut stage) = Stage::with_python(IMPATIENT) else { return };
    stage.node.add_arguments(&["--workers", "1"]);
    stage.start(&[("ASYNC", "1")]);
    (0..8).for_each(|id| stage.send(&format!("counter/{id}"), "block 1000"));
    wait_until("the function is named as failing", 3 * WAIT_MAX, || {
        stage.node.status().0["workers"][0]["endpoints"][0]["failing"][0]["function_type"] == "home/counter"
    });
    let starts = || stage.program()["starts"].as_u64().unwrap();
    let before = starts();
    for count in 1..=10 {
        assert_eq!(stage.ask("waiter/a", "count"), count.to_string());
    }
    assert!(starts() - before < 5, "{}", stage.node.log_tail());
}

#[test]
fn a_message_that_blocks_its_thread_is_a_dead_letter() {
    let Some(mut stage) = Stage::with_python(IMPATIENT) else { return };
    stage.start(&[]);
    stage.send("counter/bad", "block 1000");
    only_bad_is_given_up(&stage, "the program hung");
}

#[test]
fn an_exit_in_a_function_fails_only_its_message() {
    for (is_async, transport) in [("", FRAMES), ("1", FRAMES), ("", HTTP), ("1", HTTP)] {
        let Some(mut stage) = Stage::with_python("retry: {attempts: 2}") else { return };
        stage.start(&[("ASYNC", is_async), transport]);
        stage.send("counter/bad", "exit");
        only_bad_is_given_up(&stage, "SystemExit: 3");
        assert_eq!(stage.program()["starts"], 1);
    }
}

#[test]
fn a_forked_child_ends_when_it_leaves_the_function() {
    for (is_async, transport) in [("", FRAMES), ("1", FRAMES), ("", HTTP), ("1", HTTP)] {
        let Some(mut stage) = Stage::with_python("") else { return };
        stage.start(&[("ASYNC", is_async), transport]);
        for (count, how, code) in [("1", "exit", "7"), ("2", "raise", "1"), ("3", "return", "0")] {
            assert_eq!(stage.ask("counter/a", &format!("fork {how}")), count);
            assert_eq!(stage.read("child"), code);
        }
        assert!(!stage.node.log().contains("failed"), "{}", stage.node.log_tail());
    }
}

#[test]
fn a_program_that_answers_none_of_several_ids_is_stalled_but_healthy() {
    let Some(mut stage) = Stage::with_python("") else { return };
    stage.start(&[("ASYNC", "1")]);
    stage.ask("counter/first", "count");
    ["a", "b"].iter().for_each(|id| stage.send(&format!("counter/{id}"), "block 1000"));
    wait_until("the node is stalled", 2 * WAIT_MAX, || stage.node.status().1 == Some(4));
    assert!(stage.says(&["status"]).contains("although 2 ids wait"), "{}", stage.says(&["status"]));
    assert!(stage.node.command(&["status", "--healthy"]).status.success());
}

/// With pauses that double before each restart, the twelve ends would hold up all ids for minutes.
#[test]
fn messages_that_end_the_program_hold_up_other_ids_only_briefly() {
    let Some(mut stage) = Stage::with_python("retry: {attempts: 3}") else { return };
    stage.node.add_arguments(&["--workers", "1"]);
    stage.start(&[]);
    let bad = ["a", "b", "c", "d"];
    bad.iter().for_each(|id| stage.send(&format!("counter/{id}"), "end"));
    // A message that breaks together with the bad ones looks like one of them, so it may wait a start for
    // each.
    stage.send("counter/early", "count");
    let why = |id| stage.says(&["why", "home/counter", id]);
    wait_until("the bad ones are known", 3 * WAIT_MAX, || {
        why("early").contains("→ 1") && bad.iter().all(|id| why(id).contains("failed"))
    });
    let mut count = 0;
    wait_until("all are dead letters", 3 * WAIT_MAX, || {
        count += 1;
        assert_eq!(stage.ask("counter/good", "count"), count.to_string());
        bad.len() <= stage.node.dead_letters().len()
    });
    let mut letters: Vec<String> = stage.node.dead_letters().into_iter().map(|letter| letter.id).collect();
    letters.sort();
    assert_eq!(letters, bad);
    assert!(!why("good").contains("failed"), "{}", why("good"));
}

#[test]
fn a_program_that_keeps_ending_is_reported_although_it_serves_in_between() {
    let Some(mut stage) = Stage::with_python("retry: {backoffMax: 200ms}, onFailure: block") else { return };
    stage.start(&[]);
    stage.send("counter/bad", "end");
    wait_until("it has ended often", 3 * WAIT_MAX, || stage.program()["starts"].as_u64() > Some(8));
    wait_until("the status says so", WAIT_MAX, || stage.says(&["status"]).contains("keeps exiting"));
    let lines = |text: &str| stage.node.log().matches(text).count();
    assert!(lines("program-keeps-ending") > 0 && lines("is serving") <= 6, "{}", stage.node.log_tail());
}

#[test]
fn a_program_that_always_hangs_is_unhealthy_and_its_messages_wait() {
    let Some(mut stage) = Stage::with_python("transport: {call: 300ms}, retry: {attempts: 1}") else {
        return;
    };
    let listens = "import os, socket, time\ns = socket.socket(socket.AF_UNIX)\n\
                   s.bind(os.environ['FOGFUN_SOCKET'])\ns.listen(1)\ntime.sleep(1000)\n";
    stage.node.write_file("functions.py", listens);
    stage.start(&[]);
    stage.send("counter/a", "count");
    wait_until("the node is unhealthy", 2 * WAIT_MAX, || {
        let check = stage.node.command(&["status", "--healthy"]);
        check.status.code() == Some(1) && String::from_utf8_lossy(&check.stderr).contains("hangs after")
    });
    assert!(stage.says(&["status"]).contains("answers no call"));
    assert!(stage.node.dead_letters().is_empty());
}

fn only_bad_is_given_up(stage: &Stage, reason: &str) {
    wait_until("there is a dead letter", 3 * WAIT_MAX, || stage.node.log().contains("dead-letter"));
    assert_eq!(stage.ask("counter/bad", "count"), "1");
    let letters = stage.node.dead_letters();
    assert!(
        letters.len() == 1 && letters[0].id == "bad" && letters[0].reason.contains(reason),
        "{letters:?}"
    );
}
