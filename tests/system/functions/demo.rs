//! Promise: the demo does what it claims. The tests run it for a few seconds, with only its own binary.

use std::process::{Command, Output};

use rustix::process::{Pid, Signal, kill_process};

fn demo(arguments: &[&str], temporary: &tempfile::TempDir) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_fogfun"));
    command.arg("demo").args(arguments).env("TMPDIR", temporary.path());
    command
}

fn texts(output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    (text(&output.stdout), text(&output.stderr))
}

fn is_empty(directory: &tempfile::TempDir) -> bool {
    directory.path().read_dir().unwrap().next().is_none()
}

#[test]
fn books_balance_though_the_node_is_killed() {
    let temporary = tempfile::tempdir().unwrap();
    let output = demo(&["--seconds", "5", "--kills", "4", "--json"], &temporary).output().unwrap();
    let (stdout, stderr) = texts(&output);
    assert_eq!(output.status.code(), Some(0), "{stdout}{stderr}");
    let result: serde_json::Value = serde_json::from_str(&stdout).unwrap();
    // 8 fridges, 20 times a second.
    assert_eq!(result["sent"], 800, "{result}");
    assert_eq!(result["counted"], 800, "{result}");
    assert_eq!(result["kills"], 4, "{result}");
    assert_eq!(result["balanced"], true, "{result}");
    assert_eq!(result["dropped_by_broker"], 0, "{result}");
    assert!(!result["restart_ms"].as_array().unwrap().is_empty(), "{result}");
    assert!(is_empty(&temporary), "something was left behind");
}

#[test]
fn books_balance_though_the_board_that_serves_is_killed() {
    let temporary = tempfile::tempdir().unwrap();
    let arguments = ["--seconds", "5", "--kills", "3", "--boards", "3", "--json"];
    let output = demo(&arguments, &temporary).output().unwrap();
    let (stdout, stderr) = texts(&output);
    assert_eq!(output.status.code(), Some(0), "{stdout}{stderr}");
    let result: serde_json::Value = serde_json::from_str(&stdout).unwrap();
    assert_eq!((&result["counted"], &result["kills"]), (&800.into(), &3.into()), "{result}");
    assert!(is_empty(&temporary), "something was left behind");
}

#[test]
fn with_qos_1_state_is_right_and_repeats_are_told_by_their_id() {
    let temporary = tempfile::tempdir().unwrap();
    let arguments = ["--seconds", "4", "--kills", "3", "--qos", "1", "--plain"];
    let output = demo(&arguments, &temporary).output().unwrap();
    let (stdout, stderr) = texts(&output);
    assert_eq!(output.status.code(), Some(0), "{stdout}{stderr}");
    let last = stdout.lines().last().unwrap();
    assert!(last.starts_with("The counts match: 640 events sent, 640 counted"), "{last}");
}

#[test]
fn the_plain_output_is_in_order_and_repeats_no_line() {
    let temporary = tempfile::tempdir().unwrap();
    let output = demo(&["--seconds", "4", "--kills", "1", "--plain"], &temporary).output().unwrap();
    let (stdout, stderr) = texts(&output);
    assert_eq!(output.status.code(), Some(0), "{stdout}{stderr}");
    let lines: Vec<_> = stdout.lines().filter_map(|line| line.trim_start().split_once(" s  ")).collect();
    assert!(lines.is_sorted_by_key(|(seconds, _)| seconds.parse::<f64>().unwrap()), "{stdout}");
    assert_eq!(stdout.matches("counted 640, in flight 0; 1 kill, 0 miscounts").count(), 1, "{stdout}");
    // The demo has no page if other tests hold all of its ports.
    assert_eq!(stdout.matches("/#key=").count(), stdout.matches("page is at").count(), "{stdout}");
    assert!(stdout.contains("for staying too warm"), "{stdout}");
}

#[test]
fn the_benchmark_sends_800_events_a_second_and_exits_by_its_verdict() {
    let temporary = tempfile::tempdir().unwrap();
    let output = demo(&["--benchmark", "--seconds", "3", "--json"], &temporary).output().unwrap();
    let (stdout, stderr) = texts(&output);
    let result: serde_json::Value = serde_json::from_str(&stdout).expect(&stderr);
    assert_eq!((&result["counted"], &result["kills"]), (&2_400.into(), &0.into()), "{result}");
    let figures = &result["benchmark"];
    for name in ["delay_median_us", "cpu_ms", "peak_memory_bytes"] {
        assert!(figures[name].as_u64().unwrap() > 0, "{result}");
    }
    assert_eq!(stderr.contains("this is a debug build"), cfg!(debug_assertions), "{stderr}");
    // A busy machine may not keep up.
    assert_eq!(figures["keeps_up"], output.status.success(), "{result}");
    assert!(is_empty(&temporary), "something was left behind");
}

#[test]
fn an_interrupted_demo_leaves_nothing_behind() {
    let temporary = tempfile::tempdir().unwrap();
    let child = demo(&["--plain"], &temporary).stdout(std::process::Stdio::piped()).spawn().unwrap();
    while is_empty(&temporary) {
        std::thread::yield_now();
    }
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    assert_eq!(child.wait_with_output().unwrap().status.code(), Some(130));
    assert!(is_empty(&temporary), "something was left behind");
}

#[test]
fn a_node_that_cannot_start_is_explained() {
    let temporary = tempfile::tempdir().unwrap();
    let deep = temporary.path().join("d".repeat(200));
    std::fs::create_dir(&deep).unwrap();
    // The path of the node's admin socket is longer than the system allows.
    let output = demo(&["--plain"], &temporary).env("TMPDIR", &deep).output().unwrap();
    let (_, stderr) = texts(&output);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains("the node exited unexpectedly"), "{stderr}");
}

#[test]
fn options_that_make_no_sense_are_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let output = demo(&["--qos", "0"], &temporary).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
}
