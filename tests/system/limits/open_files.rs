//! Promise: a node raises its limit of open files, and connections leave some of them to storage.

use std::fs;
use std::net::TcpStream;

use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::{scratch, wait_until};

/// Starts a node with an HTTP port, under these limits of `prlimit`.
fn start(limits: &str, port: u16) -> Node {
    let module =
        format!("kind: io.statefun.playground.v1/ingress\nspec: {{port: {port}, address: 127.0.0.1}}");
    let mut node = Node::new(&node::example("counting"), &module, &[]);
    node.start_through(&["prlimit", &format!("--nofile={limits}")]);
    node.start();
    node.wait_ready();
    node
}

#[test]
fn the_soft_limit_rises_to_the_hard_one() {
    let node = start("200:900", free_port());
    let limits = fs::read_to_string(format!("/proc/{}/limits", node.pid().unwrap())).unwrap();
    let numbers = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
    assert_eq!(Vec::from_iter(numbers.split_whitespace()), ["900", "900", "files"]);
}

#[test]
fn a_node_whose_connections_have_used_up_their_files_can_still_write_a_snapshot() {
    let port = free_port();
    let node = start("72:72", port);
    let _clients: Vec<_> = (0..64).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    wait_until("a client is refused", WAIT_MAX, || node.log().contains("the limit of 72 open files"));
    let snapshots = scratch("snapshots");
    let output = node.command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
    assert!(!node.log().contains("Too many open files"), "{}", node.log_tail());
}
