//! Promise: an output to a Python function that writes to SQLite gives the table one row for each committed
//! value, through kills, outages and hangs.

use std::fs;

use super::stage::Stage;
use crate::support::node::WAIT_MAX;
use crate::support::wait_until;

const BOOKS: &str = include_str!("classes/books.py");

fn wait_for_file(stage: &Stage, name: &str, content: &str) {
    wait_until(&format!("`{name}` has `{content}`"), WAIT_MAX, || stage.read(name) == content);
}

fn wait_for_status(stage: &Stage, words: &str) -> String {
    let mut status = String::new();
    wait_until(&format!("status says `{words}`"), WAIT_MAX, || {
        status = stage.says(&["status"]);
        status.contains(words)
    });
    status
}

#[test]
fn a_hung_function_stalls_nothing_else_and_its_repeat_after_a_kill_adds_no_row() {
    let Some(mut stage) = Stage::with_app(BOOKS) else { return };
    let hang = stage.node.write_file("hang", "");
    stage.start(&[]);
    stage.ask("till/a/sell", "1 2");
    wait_for_file(&stage, "table", "a:1 a:2");

    stage.ask("till/b/sell", "3");
    wait_for_file(&stage, "last", "3");
    let status = wait_for_status(&stage, "home/write: results wait, because the function has not returned");
    assert!(status.split_whitespace().collect::<Vec<_>>().join(" ").contains("restart the node"), "{status}");
    assert_eq!(stage.read("table"), "a:1 a:2");

    stage.node.kill();
    fs::remove_file(hang).unwrap();
    stage.start(&[]);
    wait_for_file(&stage, "table", "a:1 a:2 b:3");
    assert_eq!(stage.node.dead_letters().len(), 0);
}

#[test]
fn a_row_that_was_set_aside_during_a_hang_is_not_stored_again_by_a_retry() {
    let Some(mut stage) = Stage::with_app(BOOKS) else { return };
    let hang = stage.node.write_file("hang", "");
    stage.start(&[]);
    stage.ask("till/a/sell", "1");
    wait_for_status(&stage, "the function has not returned");
    let added = stage.says(&["dlq", "add", "home/write"]);
    assert!(added.contains("keeps its key") && !added.contains("question"), "{added}");

    fs::remove_file(hang).unwrap();
    let retried = stage.says(&["dlq", "retry", "--id", "home/write", "--yes"]);
    assert!(retried.contains("sent again: 1"), "{retried}");
    stage.ask("till/a/sell", "2");
    wait_for_file(&stage, "table", "a:1 a:2");
}

#[test]
fn rows_wait_through_an_outage_and_only_the_refused_one_becomes_a_dead_letter() {
    let Some(mut stage) = Stage::with_app(BOOKS) else { return };
    let down = stage.node.write_file("down", "");
    stage.start(&[]);
    stage.ask("till/a/sell", "1 2 -3 4 5");
    let status = wait_for_status(&stage, "ConnectionError: the database is down (app.py, line 17, in write");
    assert!(["HTTP", "URL", "server", "status 500"].iter().all(|it| !status.contains(it)), "{status}");

    stage.node.kill();
    fs::remove_file(down).unwrap();
    stage.start(&[]);
    wait_for_file(&stage, "table", "a:1 a:2 a:4 a:5");
    wait_until("there is a dead letter", WAIT_MAX, || stage.node.dead_letters().len() == 1);
    let letters = stage.says(&["dlq", "list"]);
    assert!(letters.contains("the function refused it: sqlite3.IntegrityError"), "{letters}");
}

#[test]
fn the_rows_of_a_renamed_function_wait_for_their_name() {
    let Some(mut stage) = Stage::with_app(BOOKS) else { return };
    let down = stage.node.write_file("down", "");
    stage.start(&[]);
    stage.ask("till/a/sell", "1");
    stage.node.kill();

    let renamed = BOOKS.replace("def write(", "def insert(").replace("Output(write,", "Output(insert,");
    stage.node.write_file("app.py", &renamed);
    stage.start(&[]);
    let status = wait_for_status(&stage, "for an egress that is no longer in the module: home/write");
    assert!(status.contains(r#"`name="write"`"#), "{status}");
    stage.node.kill();

    fs::remove_file(down).unwrap();
    stage.node.write_file("app.py", &renamed.replace("batch=50", "batch=50, name='write'"));
    stage.start(&[]);
    wait_for_file(&stage, "table", "a:1");
}
