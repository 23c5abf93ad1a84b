//! Checks that `cargo test`, `tests/run-slow` and `.ci/run` together run each target's tests exactly once.

use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use super::{files_under, read, root};

#[test]
fn each_target_with_tests_belongs_to_one_command() {
    let metadata = metadata();
    let slow = String::from_utf8(run_slow_with(r#"echo cargo "$@""#).stdout).unwrap();
    let scripts = slow + &read(&root().join(".ci/run"));
    let calls = scripts.lines().filter(|line| line.trim_start().starts_with("cargo test "));
    let words: Vec<&str> = calls.flat_map(str::split_whitespace).collect();
    let mut wrong = Vec::new();
    for package in metadata["packages"].as_array().unwrap() {
        let is_default = metadata["workspace_default_members"].as_array().unwrap().contains(&package["id"]);
        for target in package["targets"].as_array().unwrap().iter().filter(|target| has_tests(target)) {
            let selector = selector_of(package, target);
            let in_scripts = words.windows(2).filter(|pair| pair.join(" ") == selector).count();
            let in_cargo_test = usize::from(is_default && target["test"] == true);
            let runs = in_scripts + in_cargo_test;
            if runs != 1 {
                wrong.push(format!("the tests of `{selector}` run {runs} times"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_summary_of_skipped_tests_comes_last() {
    let output = run_slow_with(r#"echo ok; printf 'no broker\t%s\n' kill http >>"$FOGFUN_SKIP_LOG""#);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "ok\nok\nNOT RUN: tests of http, kill: no broker\n");
}

#[test]
fn the_slow_tests_fail_if_one_part_fails_and_do_not_retry_it() {
    for part in ["--lib", "--test"] {
        let output = run_slow_with(&format!("echo ran; [[ $* != *{part}* ]]"));
        assert!(!output.status.success(), "{output:?}");
        assert_eq!(output.stdout, b"ran\nran\n");
    }
}

/// Runs `tests/run-slow` with this body of a Bash function in place of cargo.
fn run_slow_with(cargo: &str) -> Output {
    let script = format!(r#"cargo() {{ {cargo}; }}; . "$0""#);
    Command::new("bash").args(["-c", &script]).arg(root().join("tests/run-slow")).output().unwrap()
}

fn metadata() -> Value {
    let arguments = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn has_tests(target: &Value) -> bool {
    let path = Path::new(target["src_path"].as_str().unwrap());
    let has_test = |path: &Path| read(path).contains("#[test]");
    if target["kind"][0] == "test" {
        true
    } else if path.ends_with("lib.rs") || path.ends_with("main.rs") {
        files_under(path.parent().unwrap(), "rs").any(|path| has_test(&path))
    } else {
        has_test(path)
    }
}

/// Returns the option by which a script selects the target.
fn selector_of(package: &Value, target: &Value) -> String {
    match target["kind"][0].as_str().unwrap() {
        "lib" | "proc-macro" => format!("--package {}", package["name"].as_str().unwrap()),
        kind => format!("--{kind} {}", target["name"].as_str().unwrap()),
    }
}
