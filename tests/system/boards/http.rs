//! Promise: every board takes records over HTTP, and a request that is repeated with its key counts once.
//!
//! The boards share this machine, so each has a port of its own, unless a test says otherwise.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::support::boards::{self, logs, serving, wait_for_equal_copies};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;

const MODULE: &str = "kind: fogfun.http.v1/ingress
spec: {id: counting/in, port: '${PORT}'}
---
kind: fogfun.mqtt.v1/listener
spec: {address: 127.0.0.1, port: '${MQTT}', anonymous: true}
---
kind: fogfun.mqtt.v1/egress
spec: {id: counting/out, address: listener, topic: 'out/{caller.id}', qos: 0, format: text}
";

#[test]
fn requests_at_every_board_count_once_though_the_active_board_is_killed() {
    let ports = [(); 3].map(|()| free_port());
    let mut boards = start(ports);
    let is_done = AtomicBool::new(false);
    let sent = [0, 0, 0].map(AtomicU64::new);
    let send = |board: usize| {
        while !is_done.load(Ordering::Relaxed) {
            let number = sent[board].load(Ordering::Relaxed) + 1;
            wait_until("a record is accepted", WAIT_MAX, || {
                post(ports[board], board, number).contains(" 202 ")
            });
            sent[board].store(number, Ordering::Relaxed);
        }
    };
    let wait_for_more = |board: usize| {
        let before = sent[board].load(Ordering::Relaxed);
        wait_until("a board takes records", WAIT_MAX, || before + 5 < sent[board].load(Ordering::Relaxed));
    };
    std::thread::scope(|scope| {
        for board in 0..3 {
            scope.spawn(move || send(board));
        }
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            (0..3).for_each(wait_for_more);
            let leader = serving(&boards, None);
            boards[leader].kill();
            (0..3).filter(|board| *board != leader).for_each(wait_for_more);
            boards[leader].start();
            (0..3).for_each(wait_for_more);
        }));
        is_done.store(true, Ordering::Relaxed);
        assert!(outcome.is_ok(), "{}", logs(&boards));
    });
    let leader = serving(&boards, None);
    wait_until("each record has counted once", WAIT_MAX, || {
        let counts = boards[leader].counts_of("counting/count");
        counts.into_values().eq(sent.iter().map(|sent| sent.load(Ordering::Relaxed)))
    });

    let standby = (leader + 1) % 3;
    assert!(says(&boards[standby], &["status"]).contains("forwarded to the active board"));
    assert!(says(&boards[standby], &["doctor", "--accept"]).contains("run this command on that board"));
    for command in [&["state", "list"][..], &["dlq", "list"], &["top"]] {
        let text = says(&boards[standby], command);
        assert!(text.contains("run this on the active board, 127.0.0.1:"), "{command:?}: {text}");
    }

    boards[leader].kill();
    boards[(leader + 2) % 3].kill();
    wait_until("the last board refuses", WAIT_MAX, || {
        let answer = post(ports[standby], standby, 0);
        answer.contains("retry-after: 1") && answer.ends_with("no board is active\n")
    });
}

#[test]
fn boards_on_one_machine_leave_a_common_port_to_the_active_one() {
    let port = free_port();
    let mut boards = start([port; 3]);
    wait_until("a record is accepted", WAIT_MAX, || post(port, 0, 1).contains(" 202 "));
    wait_for_equal_copies(&boards);
    let leader = serving(&boards, None);
    assert!(says(&boards[(leader + 1) % 3], &["status"]).contains("another board on this machine needs"));
    boards[leader].kill();
    wait_until("the next board has the port", WAIT_MAX, || post(port, 0, 1).contains("repeated"));
}

fn start(ports: [u16; 3]) -> Vec<Node> {
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", MODULE, &places);
    for (board, port) in boards.iter_mut().zip(ports) {
        board.start_through(&["env", &format!("PORT={port}"), &format!("MQTT={}", free_port())]);
        board.start();
    }
    serving(&boards, None);
    boards
}

/// Sends the record `number` of an id, with that number as its key. Returns as much of the answer as comes.
fn post(port: u16, id: usize, number: u64) -> String {
    let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)) else { return String::new() };
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let body = number.to_string();
    let request = format!(
        "POST /counting/count/{id} HTTP/1.1\r\nhost: x\r\nconnection: close\r\nidempotency-key: {number}\r\n\
         content-type: text/plain\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut answer = Vec::new();
    let _broken = stream.write_all(request.as_bytes()).and_then(|()| stream.read_to_end(&mut answer));
    String::from_utf8(answer).unwrap()
}

fn says(board: &Node, command: &[&str]) -> String {
    let output = board.command(command);
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}
