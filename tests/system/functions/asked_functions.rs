//! Promise: a question to a Python function is continued once, and counts as rejected only if no call can
//! have had an effect.

use std::collections::BTreeSet;
use std::fs;

use super::stage::Stage;
use crate::support::node::WAIT_MAX;
use crate::support::wait_until;

pub(super) const CUSTOMERS: &str = include_str!("classes/customers.py");

/// The keys of the function's calls with this tag.
fn keys_of(stage: &Stage, tag: &str) -> Vec<String> {
    let calls = stage.read("calls");
    calls.lines().filter_map(|line| line.strip_prefix(&format!("{tag} "))).map(str::to_owned).collect()
}

#[test]
fn each_end_of_a_call_reaches_the_continuation() {
    let Some(mut stage) = Stage::with_app(CUSTOMERS) else { return };
    stage.start(&[]);
    for (tag, beginning, calls) in [
        ("ada", "owner of ada", 1),
        ("stranger", "rejected, None: unknown tag", 1),
        ("list", "unknown, None: the function's answer does not fit its type", 1),
        ("large", "unknown, None: the function's answer has more than 122880 bytes", 1),
        // The first call ends its process, and may have had an effect before.
        ("exit", "unknown, None: unknown tag", 2),
    ] {
        let answer = stage.ask("charger/a/look", &format!("{tag} 600"));
        assert!(answer.starts_with(beginning), "{answer}");
        assert_eq!(keys_of(&stage, tag).len(), calls, "{tag}");
    }
    assert_eq!(stage.node.dead_letters().len(), 0);
}

#[test]
fn questions_keep_their_keys_and_their_order_through_an_outage_and_a_kill() {
    let Some(mut stage) = Stage::with_app(CUSTOMERS) else { return };
    let down = stage.node.write_file("down", "");
    stage.start(&[]);
    stage.ask("charger/a/plug", "ada");
    stage.ask("charger/a/plug", "bob");
    let mut status = String::new();
    wait_until("status quotes the exception", WAIT_MAX, || {
        status = stage.says(&["status"]);
        status.contains("ConnectionError: the database is down (app.py, line 17, in find")
    });
    assert!(["HTTP", "URL", "server", "dead letter."].iter().all(|it| !status.contains(it)), "{status}");

    stage.node.kill();
    fs::remove_file(down).unwrap();
    stage.start(&[]);
    let heard = || stage.ask("charger/a/read", "all");
    wait_until("both are answered", WAIT_MAX, || heard().contains("bob"));
    assert_eq!(heard(), "owner of ada;owner of bob;");
    assert_eq!(BTreeSet::from_iter(keys_of(&stage, "ada")).len(), 1);
}

#[test]
fn the_operator_fails_a_question_and_its_reason_quotes_no_code() {
    let Some(mut stage) = Stage::with_app(CUSTOMERS) else { return };
    stage.node.write_file("down", "");
    stage.start(&[]);
    stage.ask("charger/a/plug", "ada");
    wait_until("the call has failed", WAIT_MAX, || stage.says(&["status"]).contains("the database is down"));
    let said = stage.says(&["dlq", "add", "home/find"]);
    assert!(said.starts_with("failed questions: 1") && !said.contains("dlq list"), "{said}");

    let heard = || stage.ask("charger/a/read", "all");
    wait_until("the continuation has run", WAIT_MAX, || heard().contains("the operator gave it up"));
    assert!(heard().ends_with("the database is down (app.py, line 17, in find);"), "{}", heard());
    assert_eq!(stage.node.dead_letters().len(), 0);
}

#[test]
fn no_call_runs_beside_one_that_hangs_and_its_late_answer_is_dropped() {
    let Some(mut stage) = Stage::with_app(CUSTOMERS) else { return };
    let hang = stage.node.write_file("hang", "");
    stage.start(&[]);
    stage.ask("charger/warm/look", "warm 600");
    let hung = stage.ask("charger/stuck/look", "hang 10");
    assert_eq!(hung, "unknown, None: the timeout has passed, because the function has not returned");

    stage.ask("charger/b/plug", "bob");
    wait_until("status names the call in the way", WAIT_MAX, || {
        let status = stage.says(&["status"]);
        status.contains("its call for home/charger/stuck has not returned")
            && status.contains("`requests_max`")
    });
    assert_eq!(keys_of(&stage, "bob").len(), 0);

    fs::remove_file(hang).unwrap();
    wait_until("the other id is answered", WAIT_MAX, || {
        stage.ask("charger/b/read", "all") == "owner of bob;"
    });
    assert_eq!(stage.ask("charger/stuck/read", "all"), format!("{hung};"));
}
