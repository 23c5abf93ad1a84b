//! Promise: every example's one command does what its README says.
//!
//! Each `examples/<name>/run` starts what it needs, checks its own result and reports it in its exit code. If
//! a required program is missing, it exits with 77. The test is then skipped, or fails with
//! `FOGFUN_REQUIRE_SDKS=1`.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use crate::support::fetched::{is_there, javascript_sdk, python_sdk};
use crate::support::mosquitto::free_port;
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::skipped::skipped;
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{node, wait_until};

#[test]
fn the_fridge_prints_the_readmes_lines_without_a_broker_and_counts_on_after_a_kill() {
    let port = free_port();
    let module = include_str!("../../../examples/fridge/listener.yaml");
    let mut fridge = node::Node::new(&node::example("fridge"), module, &[]);
    fridge.start_through(&["env", &format!("PORT={port}")]);
    fridge.start();
    let subscriber =
        Subscriber::start(port, Version::Mqtt311, "watcher", "fridge/kitchen/+", Qos::ExactlyOnce);
    let send_and_hear = |count| {
        let topic = "fridge/kitchen/temperature".to_owned();
        let reading = ToPublish { topic, payload: "9.5".into(), properties: Vec::new() };
        publish(Pace::new(port, 100), vec![reading]).join().unwrap();
        subscriber.wait_for(count, node::WAIT_MAX, Duration::ZERO)
    };
    let records = send_and_hear(3);
    let lines: String = records[1..].iter().map(|it| format!("{} {}\n", it.topic, it.text())).collect();
    let page = include_str!("../../../examples/README.md");
    assert!(records.len() == 3 && page.contains(&lines), "{lines}");
    fridge.kill();
    fridge.start();
    assert!(send_and_hear(5)[4].text().starts_with(r#"{"count":2,"#));
}

#[test]
fn payment_charges_every_order_once() {
    holds(&run("payment", Application::Embedded, &[]));
}

#[test]
fn a_processor_that_charges_twice_is_found_out() {
    let Some(output) = run("payment", Application::Embedded, &[("PAYMENT_FORGETFUL", "1")]) else {
        return;
    };
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("was charged twice"), "{said}");
}

#[test]
fn the_greeter_counts_once_in_two_languages() {
    let Some(_) = is_there("the javascript SDK", javascript_sdk()) else { return };
    holds(&run("greeter", Application::Remote, &[]));
}

#[test]
fn bandits_learn_and_their_counts_are_right() {
    holds(&run("bandits", Application::Remote, &[]));
}

#[test]
fn every_ride_ends_once_with_a_driver_of_its_own() {
    holds(&run("rides", Application::Embedded, &[]));
}

#[test]
fn an_exception_of_python_functions_is_answered_with_its_reason() {
    let Some(_) = is_there("the python SDK", python_sdk()) else { return };
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new("bash");
    command
        .args(["-c", ". examples/stage.sh; python_with_statefun", "examples/greeter/run"])
        .current_dir(root);
    let Some(output) = output_of(&mut command, "greeter") else { return };
    let python = String::from_utf8(output.stdout).unwrap();
    for name in ["greeter", "bandits"] {
        let port = free_port();
        let functions = root.join("examples").join(name).join("functions.py");
        let mut server = Command::new(python.trim())
            .arg(functions)
            .arg(port.to_string())
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let connect = || TcpStream::connect(("127.0.0.1", port));
        wait_until("the functions listen", node::WAIT_MAX, || connect().is_ok());
        let mut connection = connect().unwrap();
        connection
            .write_all(b"POST / HTTP/1.1\r\nconnection: close\r\ncontent-length: 4\r\n\r\nnone")
            .unwrap();
        let mut answer = String::new();
        let read = connection.read_to_string(&mut answer);
        server.kill().unwrap();
        server.wait().unwrap();
        assert!(read.is_ok() && answer.starts_with("HTTP/1.1 500 "), "{name}: {answer:?}");
        assert!(answer.contains("DecodeError"), "{name}: {answer:?}");
    }
}

/// What the example's node runs.
enum Application {
    /// A program of the example's own.
    Embedded,
    /// The stock binary, with functions elsewhere.
    Remote,
}

/// The exit code of a missing program.
const MISSING: i32 = 77;

/// Runs an example. Reports a skip and returns `None` if a required program is missing.
fn run(name: &str, application: Application, environment: &[(&str, &str)]) -> Option<Output> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new(root.join("examples").join(name).join("run"));
    command.envs(environment.iter().copied());
    match application {
        Application::Embedded => {
            command.env("FOGFUN_EXAMPLES", node::example(name).parent().unwrap());
        }
        Application::Remote => {
            // The script finds the SDKs where the other tests have fetched them.
            is_there("the python SDK", python_sdk())?;
            command.env("FOGFUN", env!("CARGO_BIN_EXE_fogfun"));
        }
    }
    output_of(&mut command, name)
}

fn output_of(command: &mut Command, name: &str) -> Option<Output> {
    // Makes the examples cache their downloads in this test's target/tmp.
    command.env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap());
    let output = command.stdin(Stdio::null()).output().unwrap();
    if output.status.code() == Some(MISSING) {
        let reason = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        let required = std::env::var("FOGFUN_REQUIRE_SDKS").is_ok_and(|value| value == "1");
        assert!(!required, "FOGFUN_REQUIRE_SDKS=1, but: {reason}");
        skipped(&format!("the example {name}: {reason}"));
        return None;
    }
    Some(output)
}

fn holds(output: &Option<Output>) {
    let Some(output) = output else {
        return;
    };
    let said = String::from_utf8_lossy(&output.stdout);
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}\n{said}{complaint}", output.status);
    eprintln!("{said}");
}
