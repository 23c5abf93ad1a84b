//! Promise: a program in Python that follows the last release's manual runs, and passes its tests.
//!
//! The programs are what `fogfun new` of that release wrote, with and without `--app`.

use std::io::{BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use super::{LAST_RELEASE, read_of_last_release, released, unpack};
use crate::support::effort::is_thorough;
use crate::support::fetched::{is_there, python_sdk};
use crate::support::http::{read_request, response};
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

pub(super) const MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/python");

/// Returns a `PATH` whose `python3` has StateFun's SDK.
pub(super) fn path_with_sdk() -> Option<String> {
    let python = is_there("the python SDK", python_sdk())?;
    Some(format!("{}:{}", python.parent().unwrap().display(), std::env::var("PATH").unwrap()))
}

#[test]
fn released_tests_pass() {
    let Some(python) = is_there("the python SDK", python_sdk()) else { return };
    for folder in ["new/function", "new/class"] {
        let output = Command::new(&python)
            .args(["-B", "-m", "unittest"])
            .current_dir(released(LAST_RELEASE).join(folder))
            .env("PYTHONPATH", MODULE)
            .env("FOGFUN", env!("CARGO_BIN_EXE_fogfun"))
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && !said.contains("Ran 0 tests"), "{folder}: {said}");
    }
}

#[test]
fn a_released_application_runs() {
    let Some(python) = is_there("the python SDK", python_sdk()) else { return };
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let module =
        read_of_last_release("new/function/module.yaml").replace("python3", python.to_str().unwrap());
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module, &["--page", "off"]);
    node.write_file("functions.py", &read_of_last_release("new/function/functions.py"));
    node.start_with(&[("PYTHONPATH", MODULE), ("BROKER", &format!("127.0.0.1:{}", broker.port))]);
    node.wait_ready();
    let identity = node.status().0["node"]["identity"].as_str().unwrap().to_owned();
    wait_until("the ingress has subscribed", WAIT_MAX, || {
        broker.has_subscription(&format!("fogfun-example-readings-{identity}"), "example/+/temperature")
    });

    let reports = Subscriber::start(broker.port, Version::Mqtt5, "s", "example/+/report", Qos::ExactlyOnce);
    let topic = "example/kitchen/temperature".to_owned();
    let reading = ToPublish { topic, payload: "21.5".into(), properties: Vec::new() };
    publish(Pace::new(broker.port, 10), vec![reading]).join().unwrap();
    let reports = reports.wait_for(1, WAIT_MAX, Duration::from_millis(100));
    let texts: Vec<&str> = reports.iter().map(|report| report.text()).collect();
    assert_eq!(texts, ["reading 1: 21.5 °C"], "{}", node.log_tail());
    node.stop();
}

/// The program of each archive was ended by SIGKILL. Twenty results and a point wait for HTTP egresses, and a
/// window is open. A test in `src/mqtt/listener/records/will.rs` reads its will, which is due only after
/// a minute.
#[test]
fn waiting_requests_and_an_open_window_are_whole() {
    let Some(python) = is_there("the python SDK", python_sdk()) else { return };
    assert_home_is_whole("0b7a19d/home", &python);
    assert_home_is_whole("ef6d19e/home", &python);
    assert_home_is_whole("b7648e9/home", &python);
    assert_home_is_whole("8ab88cc/home", &python);
    assert_home_is_whole("0d7a165/home", &python);
    assert_home_is_whole("da97ada/home", &python);
    assert_home_is_whole("8a4b1a8/home", &python);
    assert_home_is_whole("54eec73/home", &python);
    assert_home_is_whole("fab3bac/home", &python);
    assert_home_is_whole("5141983/home", &python);
    assert_home_is_whole("9552750/home", &python);
}

/// The node gives the client a minute to reconnect, so only a thorough run waits for the will.
#[test]
fn a_stored_will_is_published() {
    if !is_thorough() {
        return;
    }
    let Some(python) = is_there("the python SDK", python_sdk()) else { return };
    std::thread::scope(|scope| {
        for archive in [
            "0d7a165/home",
            "da97ada/home",
            "8a4b1a8/home",
            "54eec73/home",
            "fab3bac/home",
            "5141983/home",
            "9552750/home",
        ] {
            scope.spawn(|| assert_will_is_published(archive, &python));
        }
    });
}

fn assert_will_is_published(archive: &str, python: &Path) {
    let port = free_port();
    let mut node = start_home(archive, python, port, free_port());
    let wills = Subscriber::start(port, Version::Mqtt5, "s", "lamp/state", Qos::ExactlyOnce);
    wait_until("the will is published", 6 * WAIT_MAX, || {
        wills.records().iter().any(|record| record.text() == "offline")
    });
    node.stop();
}

fn start_home(archive: &str, python: &Path, port: u16, web: u16) -> Node {
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &["--page", "off"]);
    unpack(archive, &node);
    let module = std::fs::read_to_string(node.module_path()).unwrap();
    node.set_module(&module.replace("python3", python.to_str().unwrap()));
    node.start_with(&[("PYTHONPATH", MODULE), ("PORT", &port.to_string()), ("WEB", &web.to_string())]);
    node.wait_ready();
    node
}

fn assert_home_is_whole(archive: &str, python: &Path) {
    let port = free_port();
    let (web, bodies) = serve_web();
    let mut node = start_home(archive, python, port, web);

    // The second reading confirms the first, which leaps if this machine's clock is behind that of the data.
    let readings = [21, 22].map(|number| ToPublish {
        topic: "sensor/attic".to_owned(),
        payload: format!(r#"{{"n": {number}, "time": "2026-06-01T13:00:00Z"}}"#).into(),
        properties: Vec::new(),
    });
    publish(Pace::new(port, 10), readings.into()).join().unwrap();
    let lines = (0..24).map_while(|_| bodies.recv_timeout(WAIT_MAX).ok());
    let (points, results): (Vec<String>, Vec<String>) = lines.partition(|line| line.starts_with("hours"));
    assert_eq!(results, Vec::from_iter((1..=22).map(|number| number.to_string())), "{}", node.log_tail());
    assert_eq!(points, ["hours sum=55.0 1780308000000000000", "hours sum=155.0 1780315200000000000"]);
    assert!(node.dead_letters().is_empty() && node.status().0["node"]["degraded"].is_null());
    node.stop();
}

/// Accepts every request. Returns the port, and the lines of the bodies.
fn serve_web() -> (u16, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let sender = sender.clone();
            std::thread::spawn(move || {
                let mut reader = BufReader::new(&stream);
                while let Ok(Some(body)) = read_request(&mut reader) {
                    for line in String::from_utf8(body).unwrap().lines() {
                        _ = sender.send(line.to_owned());
                    }
                    _ = (&stream).write_all(&response(204, "text/plain", b""));
                }
            });
        }
    });
    (port, lines)
}
