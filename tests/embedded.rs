//! Promise: a program can start and stop a [`Node`] repeatedly, and a stopped node leaves nothing behind.
//!
//! This file has a single test, because the test inspects the threads and signal handlers of its process.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests say failure by a panic")]

mod support;

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;

use fogfun::{Context, FunctionError, Module, Node, NodeError, PersistedValue, TypedValue};
use support::mosquitto::free_port;
use support::node::WAIT_MAX;
use support::{scratch, wait_until};

const COUNT: PersistedValue<i64> = PersistedValue::new("count");

#[test]
fn nodes_start_and_stop_inside_a_program() {
    let first = scratch("embedded");
    let second = scratch("embedded");
    let first = first.path();
    let second = second.path();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    assert!(start(first, &ingress(taken.local_addr().unwrap().port())).is_err());
    let program = "kind: io.statefun.endpoints.v2/http\nspec: {functions: b/*, program: none}";
    let error = start(first, &format!("{program}\n---\n{}", ingress(free_port()))).unwrap_err();
    assert!(error.to_string().contains("cannot start a `program`"), "{error}");

    let sockets = open_files("socket:");
    for round in 1..=3 {
        let [stopped, dropped] = [first, second].map(|directory| {
            let port = free_port();
            let node = start(directory, &ingress(port)).unwrap();
            let response = post(port);
            assert!(response.ends_with(&format!("count {round}")), "{response}");
            node
        });
        assert!(stopped.is_running() && !handles_sigterm());
        stopped.stop().unwrap();
        drop(dropped);
        assert_eq!((open_files("fogfun-embedded-"), open_files("socket:")), (0, sockets));
    }
    wait_until("all threads of the nodes have ended", WAIT_MAX, || {
        let name = |task: fs::DirEntry| fs::read_to_string(task.path().join("comm")).unwrap_or_default();
        let mut names = fs::read_dir("/proc/self/task").unwrap().flatten().map(name);
        !names.any(|name| ["fogfun", "worker-1", "store", "journal", "watchdog"].contains(&name.trim()))
    });
}

fn count(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    context.reply(format!("count {count}"))
}

fn start(directory: &Path, yaml: &str) -> Result<Node, NodeError> {
    let file = directory.join("module.yaml");
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    fs::write(&file, yaml).unwrap();
    let builder = Node::builder(Module::new().function("a/count", || count), directory.join("data"));
    builder.module_file(file).workers(2).page(any_port).metrics(any_port).start()
}

fn ingress(port: u16) -> String {
    format!("kind: fogfun.http.v1/ingress\nspec: {{id: a/in, port: {port}}}")
}

fn post(port: u16) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let headers = "content-type: text/plain\r\ncontent-length: 1\r\nprefer: wait=30\r\nconnection: close";
    write!(stream, "POST /a/count/x HTTP/1.1\r\nhost: 127.0.0.1:{port}\r\n{headers}\r\n\r\n1").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

fn open_files(part: &str) -> usize {
    let targets = fs::read_dir("/proc/self/fd").unwrap().flatten().flat_map(|fd| fs::read_link(fd.path()));
    targets.filter(|target| target.to_string_lossy().contains(part)).count()
}

fn handles_sigterm() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
    u64::from_str_radix(mask.trim(), 16).unwrap() & (1 << (libc::SIGTERM - 1)) != 0
}
