//! Promise: with `fogfun.serve` a failure repeats only its own message, and calls have the module's zone.

use std::process::Command;

use super::stage::{FRAMES, HTTP, Stage, python};
use crate::support::node::WAIT_MAX;
use crate::support::wait_until;

const ZONE: &str = "---\nkind: fogfun.time.v1/settings\nspec: {timeZone: Asia/Kolkata}\n";

/// A node with `programs/timely.py`, on a system whose Python finds no zone files.
fn started(documents: &str, transport: (&str, &str)) -> Option<Stage> {
    let mut stage = Stage::with_python("retry: {attempts: 100, backoff: 10 ms}")?;
    stage.node.set_module(&(stage.read("module.yaml") + ZONE + documents));
    stage.node.write_file("functions.py", include_str!("programs/timely.py"));
    stage.start(&[("PYTHONTZPATH", ""), transport]);
    Some(stage)
}

#[test]
fn a_failure_repeats_only_its_own_message_and_a_rejection_none() {
    for transport in [FRAMES, HTTP] {
        let Some(stage) = started("", transport) else { return };
        stage.send("service/x", "held");
        wait_until("the first message runs", WAIT_MAX, || !stage.read("runs").is_empty());
        for text in ["a", "b", "flaky", "c", "implausible", "d"] {
            stage.send("service/x", text);
        }
        stage.node.write_file("go", "");
        assert_eq!(stage.ask("service/x", "report"), "held a b flaky c d +0530 +0530");
        assert_eq!(stage.read("runs").replace('\n', " "), "held a b flaky flaky c implausible d ");
        let letters = stage.node.dead_letters();
        let reason = "fogfun.Reject: no such reading (functions.py, line";
        assert!(letters.len() == 1 && letters[0].reason.starts_with(reason), "{letters:?}");
        assert!(letters[0].reason.ends_with("attempt 1)"), "{letters:?}");
    }
}

#[test]
fn the_harness_fires_a_schedule_when_a_node_does() {
    let clock = "---\nkind: fogfun.schedule.v1/ingress\n\
                 spec: {id: home/ticks, clock: trusted, \
                 schedules: [{every: 750 ms, missed: all, targets: [home/clock], id: x}]}\n";
    let Some(mut stage) = started(clock, FRAMES) else { return };
    wait_until("the node has sent four ticks", WAIT_MAX, || stage.read("ticks").matches('\n').count() >= 4);
    stage.node.stop();
    let of_node: Vec<String> = stage.read("ticks").lines().take(4).map(String::from).collect();
    let (first, zone) = of_node[0].split_once(' ').unwrap();
    assert!(first.ends_with("+05:30") && zone == "Asia/Kolkata", "{of_node:?}");

    let program = stage.node.write_file("ticks", "").with_file_name("functions.py");
    let mut command = Command::new(python().unwrap());
    command.arg(program).arg(first).env("FOGFUN", env!("CARGO_BIN_EXE_fogfun"));
    let output =
        command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(stage.read("ticks").lines().collect::<Vec<_>>(), of_node);
}

#[test]
fn a_program_that_forgets_to_serve_is_told_the_remedy() {
    let Some(stage) = Stage::with_python("") else { return };
    stage.node.write_file("functions.py", "print('hello')\n");
    let mut check = Command::new(env!("CARGO_BIN_EXE_fogfun"));
    let output = check.args(["check", "--start"]).arg(stage.node.module_path()).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("`fogfun.serve(functions)`"), "{said}");
}
