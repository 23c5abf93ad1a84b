//! Promise: runtime time does not go back or jump, and no timer fires early.
//!
//! Real processes. No test changes a clock.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use fogfun::{Context, Module, TypedValue};

use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::skipped::skipped;
use crate::support::{self, boards, module_yaml, wait_until};

/// Longer than a start takes, so that a time that has begun anew is behind.
const IDLE_MS: u64 = 4_000;

fn runtime_ms(node: &Node) -> u64 {
    node.status().0["node"]["runtime_ms"].as_u64().unwrap()
}

/// The active board and its time. A pause may depose a board at any moment, and a standby tells no time.
fn active_with_time(boards: &[Node]) -> (usize, u64) {
    let mut found = None;
    wait_until("the active board tells its time", WAIT_MAX, || {
        let index = boards::serving(boards, None);
        found = boards[index].status().0["node"]["runtime_ms"].as_u64().map(|time_ms| (index, time_ms));
        found.is_some()
    });
    found.unwrap()
}

fn idle_node() -> Node {
    Node::new(&node::example("counting"), &module_yaml::quiet(free_port()), &[])
}

#[test]
fn time_runs_on_while_an_idle_node_is_away() {
    let mut node = idle_node();
    node.start();
    wait_until("time passes", WAIT_MAX, || runtime_ms(&node) > 1_000);
    for end in [Node::kill, Node::stop] {
        let asked = Instant::now();
        let before_ms = runtime_ms(&node);
        let answered = Instant::now();
        end(&mut node);
        node.start();
        let least = answered.elapsed();
        let after_ms = runtime_ms(&node);
        let most = asked.elapsed();
        let counted = u128::from(after_ms.saturating_sub(before_ms));
        assert!(
            least.as_millis() <= counted + 2 && counted <= most.as_millis() + 2,
            "{counted} ms of {least:?}"
        );
    }
}

#[test]
fn time_does_not_go_back_when_all_idle_boards_restart_and_a_standby_leads() {
    let places = [0; 3].map(|_| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", &module_yaml::quiet(free_port()), &places);
    boards.iter_mut().for_each(Node::start);
    wait_until("time passes, and each board has saved it", WAIT_MAX, || {
        let has_saved = |board: &Node| board.data().join("clock").metadata().is_ok_and(|file| file.len() > 0);
        active_with_time(&boards).1 > IDLE_MS && boards.iter().all(has_saved)
    });
    let (first, before_ms) = active_with_time(&boards);
    boards.iter_mut().for_each(Node::kill);
    boards.remove(first);
    boards.iter_mut().for_each(Node::start);
    let (_, after_ms) = active_with_time(&boards);
    assert!(before_ms <= after_ms, "{before_ms} ms, then {after_ms} ms");
}

/// The node asks for the clock's state every 30 s. `strace` answers in the kernel's place.
#[test]
#[ignore = "takes half a minute: .ci/nightly clocks"]
fn a_late_synchronisation_tells_the_downtime_and_leaves_runtime_time_alone() {
    let mut node = idle_node();
    let clock = |node: &Node| node.status().0["node"]["control"].clone();
    node.start();
    if clock(&node)["clock"] == "proven" || support::program("strace").is_none() {
        return skipped("a late synchronisation needs strace, and a machine whose clock is not synchronised");
    }
    let restart = |node: &mut Node, from_call: u8| {
        let inject = format!("inject=adjtimex,clock_adjtime:retval=0:when={from_call}+");
        let trace = "trace=adjtimex,clock_adjtime";
        node.start_through(&["strace", "-D", "-f", "-qq", "-o", "/dev/null", "-e", trace, "-e", &inject]);
        node.start();
    };
    node.kill();
    restart(&mut node, 1);
    node.command(&["state", "set", "counting/count", "a", "count", "1", "--type", "io.statefun.types/long"]);
    wait_until("time passes", WAIT_MAX, || runtime_ms(&node) > IDLE_MS);
    node.kill();
    // Without the file, the start is like one after a power cut.
    std::fs::remove_file(node.data().join("clock")).unwrap();
    restart(&mut node, 2);
    let asked = Instant::now();
    let before_ms = runtime_ms(&node);
    wait_until("the clock is proven", 2 * WAIT_MAX, || {
        std::thread::sleep(Duration::from_millis(500));
        clock(&node)["clock"] == "proven"
    });
    assert!(u128::from(runtime_ms(&node) - before_ms) <= asked.elapsed().as_millis() + 2);
    assert!(before_ms + clock(&node)["late_downtime_ms"].as_u64().unwrap() >= IDLE_MS, "{}", clock(&node));
}

#[test]
fn a_delay_counts_from_the_end_of_a_slow_invocation() {
    const DELAY: Duration = Duration::from_micros(20_900);
    let (times, heard) = mpsc::channel();
    let function = move |context: &mut Context<'_>, _: &TypedValue| {
        if context.caller().is_none() {
            std::thread::sleep(DELAY / 2);
            context.send_after(DELAY, context.self_address().clone(), true)?;
        }
        times.send(Instant::now()).unwrap();
        Ok(())
    };
    let directory = support::scratch("clock");
    let port = free_port();
    let file = directory.path().join("module.yaml");
    std::fs::write(&file, format!("kind: fogfun.http.v1/ingress\nspec: {{id: a/in, port: {port}}}")).unwrap();
    let module = Module::new().function("a/f", move || function.clone());
    let _node =
        fogfun::Node::builder(module, directory.path().join("data")).module_file(file).start().unwrap();
    let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let request = "POST /a/f/x HTTP/1.1\r\nhost: a\r\ncontent-type: text/plain\r\ncontent-length: 1\r\n\r\n1";
    client.write_all(request.as_bytes()).unwrap();
    let [sent, fired] = [0; 2].map(|_| heard.recv_timeout(WAIT_MAX).unwrap());
    assert!(fired - sent >= DELAY, "{:?}", fired - sent);
}
