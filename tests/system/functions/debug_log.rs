//! Promise: the debug log alone tells a slow Python, a slow disk and a full memory account apart, and has no
//! new line for each record.

use super::stage::Stage;
use crate::support::node::WAIT_MAX;
use crate::support::skipped::skipped;
use crate::support::{can_trace, wait_until};

const DEBUG: (&str, &str) = ("FOGFUN_LOG", "debug");
const SMALL_BOARD: &str = "memory_bytes = 16_777_216\nlog_bytes_max = 16_777_216\nepoch_bytes = 1_048_576\n";

/// Waits for a line that begins with `head`, and goes on with at least this many milliseconds.
fn await_duration(stage: &Stage, head: &str, ms_min: u64) {
    let is_long = |rest: &str| rest.split(' ').next().unwrap().parse::<u64>().unwrap() >= ms_min;
    wait_until(head, WAIT_MAX, || stage.node.log().split(head).skip(1).any(is_long));
}

#[test]
fn a_slow_python_is_named_once_for_many_records() {
    let Some(mut stage) = Stage::with_python("") else { return };
    stage.start(&[DEBUG]);
    let began = std::time::Instant::now();
    for _ in 0..20 {
        stage.ask("counter/a", "block 0.1");
    }

    await_duration(&stage, "debug: functions: a call to home/counter took ", 50);
    let log = stage.node.log();
    assert!(log.contains("debug: program: starting `"), "{log}");
    assert!(!log.contains("debug: memory:") && !log.contains("debug: input:"), "{log}");

    // Within each ten seconds, a further line needs twice the time of the one before.
    let lines = log.matches("a call to home/counter").count() as u64;
    assert!(lines <= 10 * (1 + began.elapsed().as_secs() / 10), "{log}");
}

#[test]
fn a_slow_disk_is_named_and_delays_the_commit() {
    let Some(mut stage) = Stage::with_python("") else { return };
    if !can_trace() {
        return skipped("strace delays the syncs, and is not installed or not permitted here");
    }
    let delay = "inject=fdatasync:delay_exit=200000";
    stage.node.start_through(&["strace", "-Dfqq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", delay]);
    stage.start(&[DEBUG]);
    stage.ask("counter/a", "count");

    await_duration(&stage, "debug: disk: a write and sync of the log took ", 100);
    wait_until("the commit is explained", WAIT_MAX, || stage.node.log().contains("ms until it was durable"));
    let latency = &stage.node.status().0["node"]["control"]["effect_to_commit_latency"];
    assert!(latency["sum_us"].as_u64().unwrap() >= 200_000, "{latency}");
}

#[test]
fn a_full_memory_account_is_named_with_its_fold() {
    let Some(mut stage) = Stage::with_python("") else { return };
    let board = stage.node.write_file("small.toml", SMALL_BOARD);
    stage.node.add_arguments(&["--board", board.to_str().unwrap()]);
    stage.start(&[DEBUG]);
    stage.send("counter/a", "block 600");
    for _ in 0..100 {
        stage.send("counter/a", &"x".repeat(100_000));
    }

    wait_until("the fold is logged", WAIT_MAX, || {
        stage.node.log().contains("debug: compaction: the log went")
    });
    assert!(
        stage.node.log().contains("debug: memory: worker 0 asks for a compaction"),
        "{}",
        stage.node.log_tail()
    );
}
