//! Promise: a refusal is short and names its cause, and input whose meaning is clear is not refused.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use crate::support::ingress;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::{self, module_yaml, wait_until};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");

/// Runs a command in a directory with this `module.yaml`. Returns the exit code and all output.
fn run(module: impl AsRef<[u8]>, arguments: &[&str]) -> (Option<i32>, String) {
    let directory = support::scratch("refusal");
    std::fs::write(directory.path().join("module.yaml"), module).unwrap();
    let output = Command::new(FOGFUN).current_dir(&directory).args(arguments).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn assert_refused(module: impl AsRef<[u8]>, arguments: &[&str], cause: &str) {
    let (code, said) = run(module, arguments);
    assert!(code != Some(0) && said.len() < 2_000 && said.contains(cause), "{code:?}: {said:.2000}");
}

fn module() -> String {
    module_yaml::quiet(free_port())
}

#[test]
fn a_module_from_windows_is_read() {
    let utf16 = format!("\u{feff}{}", module()).encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [utf16, [module().as_bytes(), b"# 21 \xb0C\r\n"].concat()] {
        let (code, said) = run(bytes, &["check"]);
        assert_eq!(code, Some(0), "{said}");
    }
    for garbled in [&b"\xff\xfek\0i"[..], b"\0k\0i", b"kind: K\xfcche"] {
        assert_refused(garbled, &["check"], "save the file as UTF-8");
    }
}

#[test]
fn the_encoding_of_a_module_is_checked_before_its_reference_to_the_application() {
    let directory = support::scratch("refusal");
    let utf16: Vec<u8> = module().encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(directory.path().join("module.yaml"), utf16).unwrap();
    std::fs::write(directory.path().join("app.py"), "import fogfun\nclass A(Function, app=app): ...")
        .unwrap();

    for file in ["module.yaml", "app.py"] {
        let output = Command::new(FOGFUN).current_dir(&directory).args(["check", file]).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains("module.yaml: line 1 is not UTF-8"), "{said}");
    }
}

#[test]
fn of_many_unknown_keys_only_the_first_are_described() {
    let keys: String = (0..40_000).map(|number| format!("  key{number}: 1\n")).collect();
    let (code, said) = run(module().replacen("---\n", &format!("{keys}---\n"), 1), &["check"]);

    assert_ne!(code, Some(0));
    assert_eq!(said.matches("unknown key").count(), 10, "{said}");
    assert!(said.contains("and 39990 more"), "{said}");
}

#[test]
fn a_huge_key_and_deep_nesting_are_refused_in_few_words() {
    for word in ["k", "k ", "ö"] {
        let key = word.repeat(900_000 / word.len());
        let in_ingress = module().replace("---\n", &format!("  ? {key}\n  : 1\n---\n"));
        assert_refused(in_ingress, &["check"], "unknown key");
    }
    for levels in [33, 1_000] {
        let nested = format!("a: {}{}", "[".repeat(levels), "]".repeat(levels));
        assert_refused(nested, &["check"], "nested more than 32 levels");
    }
}

#[test]
fn a_long_data_directory_and_a_missing_snapshot_directory_are_named() {
    let long = "d".repeat(120);
    for command in [&["run", "--page", "off"][..], &["status"]] {
        assert_refused(module(), &[command, &["--data", &long]].concat(), "--data is 24 bytes too long");
    }
    let mut node = Node::new(Path::new(FOGFUN), &module(), &["--page", "off"]);
    node.start();
    let data = node.data();
    for command in [&["create", "stick", "--data", data.to_str().unwrap()][..], &["list", "stick"]] {
        assert_refused("", &[&["snapshot"], command].concat(), "stick: no such directory; create it");
    }
}

#[test]
fn an_option_in_seconds_takes_a_unit() {
    for option in ["--compare-every", "--replace-after"] {
        // The next check is reached.
        assert_refused(module(), &["run", "--boards", "3", option, "10m"], "a cluster needs --peers");
        assert_refused(module(), &["run", option, "often"], "a duration such as `10min`");
    }
}

#[test]
fn state_set_knows_the_short_names_of_statefuns_types() {
    let mut node = Node::new(Path::new(FOGFUN), &module(), &["--page", "off"]);
    node.start();
    let set = |name| node.command(&["state", "set", "a/f", "x", "n", "5", "--type", name]).status.code();
    assert_eq!(["i64", "io.statefun.types/lung", "long"].map(set), [Some(2), Some(2), Some(0)]);
    let value = &node.ask(&["state", "get", "a/f", "x"])["entries"][0]["value"];
    assert!(value["typename"] == "io.statefun.types/long" && value["bytes"] == "CQUAAAAAAAAA", "{value}");
}

#[test]
fn json_with_a_byte_order_mark_is_accepted_over_http_and_mqtt() {
    const JSON: &str = "\u{feff}{\"a\": 1}";
    let (Some(broker), port) = (Mosquitto::start(Tuning::Tuned), free_port()) else { return };
    let module = module_yaml::quiet(broker.port).replace("format: text", "format: json")
        + &format!("---\nkind: fogfun.http.v1/ingress\nspec: {{id: a/http, port: {port}}}\n");
    let module = module.replace("  topics:", "  clientId: json\n  topics:");
    let mut node = Node::new(Path::new(FOGFUN), &module, &["--page", "off"]);
    node.start();
    wait_until("it is subscribed", WAIT_MAX, || broker.has_subscription("json", "in/+"));
    ingress::send(broker.port, "in/x", JSON, false);
    let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let mut answer = String::new();
    let head = "POST /a/f/y HTTP/1.1\r\nhost: a\r\nconnection: close\r\ncontent-type: application/json";
    write!(client, "{head}\r\ncontent-length: {}\r\n\r\n{JSON}", JSON.len()).unwrap();
    client.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 202"), "{answer}");
    wait_until("both wait for their function", WAIT_MAX, || {
        node.status().0["workers"][0]["messages_waiting"] == 2
    });
}
