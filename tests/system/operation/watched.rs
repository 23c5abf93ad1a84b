//! Promise: a service manager, a health check and Prometheus can monitor a node.
//!
//! The tests use a real node and a datagram socket in place of systemd's. A node needs no broker to be ready.

use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::support::module_yaml;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;

/// Returns the next notification to the service manager, skipping `STATUS`.
fn heard(socket: &UnixDatagram) -> String {
    loop {
        let mut bytes = [0; 1024];
        let length = socket.recv(&mut bytes).unwrap();
        let text = String::from_utf8(bytes[..length].to_vec()).unwrap();
        if !text.starts_with("STATUS=") {
            return text;
        }
    }
}

#[test]
fn a_node_without_a_broker_is_ready_lives_reloads_and_stops() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let broker = free_port();
    let metrics = free_port().to_string();
    let arguments = ["--metrics", &metrics, "--workers", "2"];
    let mut node =
        Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module_yaml::quiet(broker), &arguments);
    assert_eq!(node.command(&["status", "--healthy"]).status.code(), Some(1), "nothing runs");

    node.start_with(&[("NOTIFY_SOCKET", path.to_str().unwrap()), ("WATCHDOG_USEC", "1500000")]);
    let mut first = heard(&socket);
    while first == "WATCHDOG=1" {
        first = heard(&socket);
    }
    assert_eq!(first, "READY=1", "{}", node.log_tail());
    for _ in 0..4 {
        assert_eq!(heard(&socket), "WATCHDOG=1", "two idle workers turn");
    }
    assert_eq!(node.command(&["status", "--healthy"]).status.code(), Some(0), "{}", node.log_tail());

    let page = get(&metrics, "/metrics");
    assert!(page.starts_with("HTTP/1.1 200 OK\r\n"), "{page}");
    assert!(
        page.contains("\nfogfun_serving 1\n") && page.contains("\nfogfun_memory_bytes{worker=\"1\"} "),
        "{page}"
    );
    assert!(page.contains("\nfogfun_session_connected{session=\"a/in\"} 0\n"), "{page}");
    for path in ["/healthz", "/readyz"] {
        assert!(get(&metrics, path).starts_with("HTTP/1.1 200"), "{path}");
    }
    assert_eq!(node.command(&["status", "--ready"]).stdout, b"the node runs\n");
    assert!(get(&metrics, "/").starts_with("HTTP/1.1 404"));

    node.set_module("kind: [");
    // The socket holds only a few notifications, and the node drops those that do not fit.
    socket.set_nonblocking(true).unwrap();
    while socket.recv(&mut [0; 1024]).is_ok() {}
    socket.set_nonblocking(false).unwrap();
    hang_up(&node);
    let words: Vec<String> =
        std::iter::repeat_with(|| heard(&socket)).take_while(|word| word != "READY=1").collect();
    assert!(words.iter().any(|word| word.starts_with("RELOADING=1\nMONOTONIC_USEC=")), "{words:?}");
    let log = node.log();
    assert!(log.contains("a restart would fail") && log.contains("has changed: restart needed"), "{log}");

    node.ask_to_stop();
    wait_until("it says that it stops", WAIT_MAX, || heard(&socket).starts_with("STOPPING=1"));
    assert!(node.wait_end(WAIT_MAX).is_some_and(|status| status.success()), "{}", node.log_tail());
}

#[test]
fn a_node_that_is_frozen_says_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module_yaml::quiet(free_port()), &[]);
    node.start_with(&[("NOTIFY_SOCKET", path.to_str().unwrap()), ("WATCHDOG_USEC", "300000")]);
    // The node does not handle SIGTERM before it is ready.
    while heard(&socket) != "READY=1" {}
    while heard(&socket) != "WATCHDOG=1" {}
    node.freeze();
    // Each thread runs on until it gets to handle the signal.
    wait_until("all threads stand still", WAIT_MAX, || is_frozen(&node));
    socket.set_nonblocking(true).unwrap();
    while socket.recv(&mut [0; 1024]).is_ok() {}
    std::thread::sleep(Duration::from_millis(600));
    assert!(socket.recv(&mut [0; 1024]).is_err());
    node.thaw();
    node.stop();
}

#[test]
fn the_doctor_finds_the_broker_that_is_not_there() {
    let node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module_yaml::quiet(free_port()), &[]);
    let output = node.command(&["doctor", node.module_path().to_str().unwrap(), "--json"]);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{report}");
    let verdict = |check: &str| {
        let findings = report["findings"].as_array().unwrap();
        findings.iter().find(|finding| finding["check"] == check).map(|finding| finding["verdict"].clone())
    };
    assert_eq!(verdict("broker a/in").unwrap(), "fail");
    for check in [
        "node",
        "clock",
        "memory-cgroup",
        "temperature",
        "power",
        "page-size",
        "file-descriptors",
        "free-space",
        "storage",
    ] {
        assert!(verdict(check).is_some(), "{check} is not in {report}");
    }
}

#[test]
fn the_doctor_takes_module_and_variables_from_the_running_node() {
    let port = free_port();
    let module = module_yaml::quiet(port).replace(&format!(":{port}"), ":${PORT_OF_NODE}");
    // This program has another module built in.
    let mut node = Node::new(&crate::support::node::example("fridge"), &module, &[]);
    node.start_with(&[("PORT_OF_NODE", &port.to_string())]);
    node.wait_ready();
    let report = String::from_utf8(node.command(&["doctor"]).stdout).unwrap();
    let is_broker = |line: &str| line.contains("broker a/in: ") && line.contains(&format!(":{port}"));
    assert!(report.lines().any(is_broker), "{report}");
    node.stop();
}

#[test]
fn the_doctor_accepts_a_tuned_mosquitto_and_one_as_installed() {
    for tuning in [Tuning::Tuned, Tuning::Stock] {
        let Some(broker) = Mosquitto::start(tuning) else { return };
        let node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module_yaml::quiet(broker.port), &[]);
        let output = node.command(&["doctor", node.module_path().to_str().unwrap(), "--json"]);
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let findings = report["findings"].as_array().unwrap();
        let found: Vec<_> = findings.iter().filter(|finding| finding["check"] == "broker a/in").collect();
        let [found] = found[..] else { panic!("{report}") };
        assert_eq!(found["verdict"], "ok", "{report}");
        assert!(found["text"].as_str().unwrap().contains("mosquitto version"), "{found}");
    }
}

#[test]
fn a_start_waits_a_little_for_a_reader_of_its_directory() {
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module_yaml::quiet(free_port()), &[]);
    node.start();
    node.stop();
    let lock = OpenOptions::new().write(true).open(node.data().join("log/lock")).unwrap();
    lock.lock().unwrap();
    node.start_with(&[]);
    wait_until("it waits", WAIT_MAX, || node.log().contains(": waiting for it, "));
    lock.unlock().unwrap();
    node.wait_ready();
    node.stop();

    lock.lock().unwrap();
    node.start_with(&[]);
    let status = node.wait_end(WAIT_MAX).expect("it gives up");
    assert_eq!(status.code(), Some(1));
    let log = node.log();
    // The process id in the lock file is that of the stopped node.
    assert!(log.trim_end().lines().last().unwrap().contains("is in use by another process"), "{log}");
    assert!(log.contains("uses this directory. Stop it, or use another `--data`"), "{log}");
}

fn is_frozen(node: &Node) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid().unwrap())).unwrap();
    let mut statuses = threads.flatten().map(|thread| std::fs::read_to_string(thread.path().join("status")));
    statuses.all(|status| status.is_ok_and(|status| status.contains("State:\tT")))
}

fn hang_up(node: &Node) {
    let pid = node.pid().and_then(|pid| Pid::from_raw(i32::try_from(pid).unwrap())).unwrap();
    kill_process(pid, Signal::HUP).unwrap();
}

fn get(port: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn a_board_that_has_a_copy_tells_of_strangers_once() {
    let binary = Path::new(env!("CARGO_BIN_EXE_fogfun"));
    let mut node = Node::new(binary, &module_yaml::quiet(9), &[]);
    let key = Command::new(binary).args(["cluster", "key"]).output().unwrap().stdout;
    let key = node.write_file("cluster.key", &String::from_utf8(key).unwrap());
    let port = free_port();
    let peers = "127.0.0.1:1,127.0.0.1:2";
    let arguments = ["--peers", peers, "--boards", "3", "--cluster-key", key.to_str().unwrap()];
    node.set_arguments(&[&arguments[..], &["--cluster-port", &port.to_string()]].concat());
    node.start();
    for _ in 0..30 {
        let mut stranger = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stranger.write_all(&[0xff; 64]).unwrap();
        let _until_it_is_closed = stranger.read_to_end(&mut Vec::new());
    }
    wait_until("a stranger is told", WAIT_MAX, || node.log().contains("stranger: "));
    // The node logs each reason once, and a connection can end for several reasons.
    assert!(node.log().matches("stranger: ").count() <= 4, "{}", node.log());
}
