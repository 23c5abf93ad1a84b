//! Promise: a program gets nothing of the node's, leaves nothing behind, and cannot occupy the node.

use std::path::Path;
use std::process::Command;

use super::stage::{FUNCTIONS, Stage, python};
use crate::support::fetched::is_there;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::{scratch, wait_until, write_script};

#[test]
fn a_program_inherits_only_its_standard_streams() {
    let mut stage = Stage::new("program: [sh, -c, 'ls -l /proc/self/fd/ >fds; mv fds seen; exec sleep 100']");
    stage.node.start_through(&["sh", "-c", r#"exec "$0" "$@" 7</dev/zero"#]);
    stage.start(&[]);
    wait_until("the program has run", WAIT_MAX, || !stage.read("seen").is_empty());
    let seen = stage.read("seen");
    assert!(!seen.contains("/data/") && !seen.contains("/dev/zero"), "{seen}");
    // Helpers, and commands that embedded functions run, start without a shim.
    let process = format!("/proc/{}", stage.node.pid().unwrap());
    let descriptors = std::fs::read_dir(format!("{process}/fd")).unwrap().flatten();
    let of_base: Vec<_> = descriptors
        .filter(|entry| std::fs::read_link(entry.path()).is_ok_and(|path| path.ends_with("data.mdb")))
        .collect();
    assert!(!of_base.is_empty());
    for entry in of_base {
        let info =
            std::fs::read_to_string(Path::new(&process).join("fdinfo").join(entry.file_name())).unwrap();
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:")).unwrap();
        assert_ne!(i32::from_str_radix(flags.trim(), 8).unwrap() & libc::O_CLOEXEC, 0, "{info}");
    }
}

#[test]
fn a_daemon_that_a_program_starts_ends_with_the_node() {
    let Some(mut stage) = Stage::with_python("") else { return };
    for end in [Node::stop, Node::kill] {
        stage.start(&[]);
        stage.ask("counter/a", "daemon");
        let daemon = Path::new("/proc").join(stage.read("daemon").trim());
        assert!(daemon.join("stat").exists());
        end(&mut stage.node);
        wait_until("the daemon has ended", WAIT_MAX, || !daemon.exists());
    }
}

#[test]
fn as_process_1_the_node_reaps_orphans() {
    const UNSHARE: [&str; 5] = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"];
    let tried = Command::new(UNSHARE[0]).args(&UNSHARE[1..]).arg("true").status();
    let works = tried.is_ok_and(|status| status.success()).then_some(()).ok_or("needs root".to_owned());
    let Some(()) = is_there("a PID namespace", works) else { return };
    let mut stage = Stage::new("program: [sleep, '100']");
    // The shell leaves two children to the node, which does not know them.
    let script = r#"sleep 0.1 & sleep 0.2 & exec "$0" "$@""#;
    stage.node.start_through(&[&UNSHARE[..], &["sh", "-c", script]].concat());
    stage.start(&[]);
    let children = |pid: &str| std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
    let node = children(&stage.node.pid().unwrap().to_string());
    let is_sleep =
        |pid| std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "sleep\n");
    wait_until("the orphans are reaped", WAIT_MAX, || {
        let children = children(node.trim());
        !children.split_whitespace().map(str::to_owned).any(is_sleep)
    });
}

#[test]
fn nodes_with_one_runtime_directory_call_their_own_programs() {
    let runtime = scratch("runtime");
    let mut stages = Vec::new();
    for step in ["1", "1000"] {
        let Some(mut stage) = Stage::with_python("") else { return };
        stage.start(&[("RUNTIME_DIRECTORY", runtime.path().to_str().unwrap()), ("STEP", step)]);
        wait_until("the program serves", WAIT_MAX, || stage.program()["state"] == "serving");
        stages.push(stage);
    }
    assert_eq!([stages[0].ask("counter/a", "count"), stages[1].ask("counter/a", "count")], ["1", "1000"]);
    let own = std::fs::read_dir(runtime.path()).unwrap().flatten();
    assert_eq!(own.filter(|directory| directory.path().join("notes").exists()).count(), 2);
}

#[test]
fn a_python_script_from_windows_runs() {
    let Some(python) = python() else { return };
    for first_line in
        [format!("#!{}", python.display()), format!("\u{feff}#!/usr/bin/env {}", python.display())]
    {
        let stage = with_script(&format!("{first_line}\n{FUNCTIONS}").replace('\n', "\r\n"));
        assert_eq!(stage.ask("counter/a", "count"), "1");
    }
}

#[test]
fn a_script_that_cannot_start_names_the_cause() {
    for (script, cause) in
        [("#!/bin/sh\r\nsleep 1\r\n", "CRLF"), ("#!/no/python\n", "interpreter `/no/python`")]
    {
        let stage = with_script(script);
        wait_until(cause, WAIT_MAX, || stage.program()["ended"].to_string().contains(cause));
    }
}

#[test]
fn a_flood_of_output_is_slowed_and_records_go_on() {
    let Some(mut stage) = Stage::with_python("") else { return };
    stage.start(&[]);
    stage.ask("counter/flood", "flood");
    wait_until("the flood has begun", WAIT_MAX, || stage.program()["output"][29] == "y");
    let read = || {
        let io = std::fs::read_to_string(format!("/proc/{}/io", stage.node.pid().unwrap())).unwrap();
        io.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse::<f64>().unwrap()
    };
    let since = std::time::Instant::now();
    let before = read();
    for count in 1..=20 {
        assert_eq!(stage.ask("counter/a", "count"), count.to_string());
    }
    let bytes = read() - before;
    assert!(bytes < 7e6 * since.elapsed().as_secs_f64() + 1e6, "{bytes} bytes in {:?}", since.elapsed());
}

fn with_script(text: &str) -> Stage {
    let mut stage = Stage::new("program: ./script");
    write_script(&stage.node.module_path().with_file_name("script"), text);
    stage.start(&[]);
    stage
}
