//! Promise: a node's memory follows `memory_bytes`, and input beyond a bound is refused with a reason.
//!
//! Real processes, a real Mosquitto.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use fogfun::module::BoardProfile;

use crate::support;
use crate::support::module_yaml;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::trouble::{Rig, message};
use crate::support::wait_until;
use crate::support::wire::Qos;

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");
const BOARD: &str = include_str!("../../../boards/rpi3bplus.toml");
/// A board with a quarter of the memory of [`BOARD`].
const SMALL_BOARD: &str = "memory_bytes = 16_777_216\nlog_bytes_max = 4_194_304\nsegment_bytes = 1_048_576\n\
    epoch_bytes = 1_048_576\nepoch_pause_ms = 40\nreceive_maximum = 250\n";

/// A module document that binds `remote/*` to a listener that never answers.
fn endpoint(silent: &TcpListener) -> String {
    let address = silent.local_addr().unwrap();
    format!(
        "---\nkind: io.statefun.endpoints.v2/http\n\
         spec: {{functions: remote/*, urlPathTemplate: 'http://{address}/'}}\n"
    )
}

/// Publishes the records, and checks the node's anonymous memory until `is_done`.
fn assert_memory_is_bounded(rig: &Rig, board: &str, records: Vec<ToPublish>, is_done: impl Fn() -> bool) {
    let path = format!("/proc/{}/status", rig.node.pid().unwrap());
    let publishing = publish(Pace { qos: Qos::AtLeastOnce, ..rig.pace(100_000) }, records);
    let mut peak_kib = 0;
    wait_until("the node has handled all records", 10 * WAIT_MAX, || {
        let is_done = is_done();
        for _ in 0..100 {
            let status = std::fs::read_to_string(&path).unwrap();
            let kib = status.split("RssAnon:").nth(1).unwrap().split_whitespace().next().unwrap();
            peak_kib = peak_kib.max(kib.parse().unwrap());
            std::thread::sleep(Duration::from_millis(10));
        }
        is_done
    });
    publishing.join().unwrap();
    println!("peak: {peak_kib} KiB");
    let memory_bytes = BoardProfile::parse("board", board).unwrap().memory_bytes;
    assert!(1024 * peak_kib <= memory_bytes * 13 / 10, "{peak_kib} KiB");
}

#[test]
fn memory_is_bounded_while_large_records_wait_for_an_endpoint() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let remote = |module: String| module.replace("trouble/count", "remote/count") + &endpoint(&silent);
    let Some(rig) = Rig::start_with(BOARD, "", remote) else { return };
    let text = "x".repeat(16_000);
    let records = (0..2_500).map(|at| message(&(at % 10).to_string(), &text)).collect();
    assert_memory_is_bounded(&rig, BOARD, records, || rig.session("counting/in")["received"] == 2_500);
}

#[test]
fn memory_is_bounded_with_many_new_ids_and_a_stopped_node_searches_them_all() {
    let (board, ids) = if support::nightly() { (BOARD, 50_000) } else { (SMALL_BOARD, 12_500) };
    let fast = |module: String| module.replace("\n  qos: 2", "\n  qos: 0");
    let Some(mut rig) = Rig::start_with(board, "", fast) else { return };
    let records = (0..ids).map(|id| message(&format!("id-{id}"), "1")).collect();
    let has_state = |id: &str| rig.command(&["state", "get", "trouble/count", id]).0 == Some(0);
    assert_memory_is_bounded(&rig, board, records, || {
        has_state(&format!("id-{}", ids - 1)) && has_state("id-12345")
    });
    rig.node.stop();
    let found = rig.node.ask(&["state", "list", "--find", "id-12345"]);
    assert_eq!(found["entries"][0]["id"], "id-12345", "{found}");
    let found = rig.node.ask(&["state", "list", "--find", "absent", "--max", "0"]);
    assert!(found["entries"][0].is_null() && found["next"].is_null(), "{found}");
}

#[test]
fn an_oversized_module_or_board_file_is_refused() {
    let large = tempfile::NamedTempFile::new().unwrap();
    large.as_file().set_len(100_000_000).unwrap();
    for arguments in [&["check"][..], &["check", "examples/fridge/module.yaml", "--board"]] {
        let output = Command::new(FOGFUN).args(arguments).arg(large.path()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && text.contains("larger than 1048576 bytes"), "{text}");
    }
}

#[test]
fn json_that_is_nested_too_deeply_is_called_that() {
    let pointed = |module: String| {
        module.replace("capture: id", "jsonPointer: /id").replacen(
            "format: text",
            "format: json\n      valueType: a/b",
            1,
        )
    };
    let Some(rig) = Rig::start_with("", "", pointed) else { return };
    let nested =
        |levels: usize| format!(r#"{{"id":"a","x":{}{}}}"#, "[".repeat(levels - 1), "]".repeat(levels - 1));
    rig.send(&[("a", &nested(127)), ("a", &nested(128))]);
    // The first reaches the function, which takes no JSON.
    rig.wait_dead_letter("a");
    let reason = rig.wait_dead_letter("counting/in").reason;
    assert!(reason.contains("nested too deeply"), "{reason}");
}

/// Sends a request, and returns a response whose body has the length that its head announces.
fn response(address: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    let _may_end_with_a_reset = stream.read_to_string(&mut text);
    let (head, body) = text.split_once("\r\n\r\n").expect("a response");
    assert!(head.ends_with(&format!("content-length: {}", body.len())), "{text}");
    text
}

#[test]
fn page_and_metrics_say_why_they_refuse_a_client() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let ports = ["--page", "127.0.0.1:0", "--metrics", "127.0.0.1:0"];
    let module = module_yaml::quiet(silent.local_addr().unwrap().port());
    let mut node = Node::new(Path::new(FOGFUN), &module, &ports);
    node.start();
    for (words, clients_max) in [("page is at http://", 32), ("metrics at http://", 16)] {
        wait_until("the port is open", WAIT_MAX, || node.log().contains(words));
        let log = node.log();
        let address = log.split(words).nth(1).unwrap().split('/').next().unwrap();
        let headers = format!("x: {}\r\n", "y".repeat(100)).repeat(101);
        let text = response(address, &format!("GET / HTTP/1.1\r\n{headers}\r\n"));
        assert!(text.starts_with("HTTP/1.1 431") && text.contains("too long headers"), "{text}");
        let _idle: Vec<_> = (0..clients_max).map(|_| TcpStream::connect(address).unwrap()).collect();
        let text = response(address, "GET / HTTP/1.1\r\n\r\n");
        assert!(text.starts_with("HTTP/1.1 503") && text.contains("all connections are in use"), "{text}");
    }
}
