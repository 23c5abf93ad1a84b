//! Promise: any user with read access can query a stopped node's data directory without harming it.
//!
//! The tests run a real process without a broker. `sudo fogfun status` is often an operator's first command.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use fogfun::state::key::Key;

use crate::support;
use crate::support::module_yaml;
use crate::support::node::Node;
use crate::support::small_disk::{SmallDisk, fill};

const BINARY: &str = env!("CARGO_BIN_EXE_fogfun");
/// The user id of a service. It has no account on this machine.
const OWNER: u32 = 10_001;
/// Read-only commands.
const READING: [&[&str]; 5] = [
    &["status"],
    &["state", "list"],
    &["state", "get", "a/f", "x", "count"],
    &["dlq", "list"],
    &["status", "--json"],
];

fn node(binary: &Path) -> Node {
    // No broker listens on this port, and the tests need none.
    let mut node = Node::new(binary, &module_yaml::quiet(9), &[]);
    node.start();
    set(&node, "1");
    node
}

fn set(node: &Node, count: &str) {
    answer(node, &["state", "set", "a/f", "x", "count", count, "--type", "io.statefun.types/long"]);
}

/// Runs a command as the test's user and returns its output. The command must succeed.
fn answer(node: &Node, arguments: &[&str]) -> String {
    let output = Command::new(BINARY).args(arguments).arg("--data").arg(node.data()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {}\n{text}{complaint}", output.status);
    text
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut files = vec![directory.to_owned()];
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { files.extend(self::files(&path)) } else { files.push(path) }
    }
    files
}

/// Every file's last change, by name.
fn changes(directory: &Path) -> BTreeMap<PathBuf, (i64, i64, u64)> {
    let change = |path: PathBuf| {
        let metadata = path.metadata().unwrap();
        (path, (metadata.ctime(), metadata.ctime_nsec(), metadata.len()))
    };
    files(directory).into_iter().map(change).collect()
}

#[test]
fn a_question_changes_nothing() {
    let mut node = node(Path::new(BINARY));
    node.kill();
    let before = changes(&node.data());
    for question in READING {
        answer(&node, question);
    }
    assert!(answer(&node, READING[2]).contains('1'));
    assert_eq!(changes(&node.data()), before);
}

#[test]
fn what_an_administrator_does_stays_the_owners() {
    let directory = support::scratch("owner");
    open_to_all(directory.path());
    let binary = directory.path().join("as-owner");
    if !write_as_owner(&binary) {
        return;
    }
    let mut node = Node::new(&binary, &module_yaml::quiet(9), &[]);
    open_to_all(node.data().parent().unwrap());
    open_to_all(&node.module_path());
    std::fs::create_dir(node.data()).unwrap();
    std::os::unix::fs::chown(node.data(), Some(OWNER), Some(OWNER)).unwrap();
    node.start();
    set(&node, "1");
    node.stop();
    for question in READING {
        answer(&node, question);
    }
    set(&node, "2");
    answer(&node, &["doctor", "--accept"]);
    for file in files(&node.data()) {
        let metadata = file.metadata().unwrap();
        assert_eq!((metadata.uid(), metadata.gid()), (OWNER, OWNER), "{}", file.display());
        assert!(metadata.is_dir() || metadata.mode() & 0o077 == 0, "{} is not private", file.display());
    }
    node.start();
    assert!(answer(&node, READING[2]).contains('2'));
    node.stop();
}

/// Writes a script that runs the node as another user. Returns whether this machine permits that.
fn write_as_owner(path: &Path) -> bool {
    let owner = format!("setpriv --reuid {OWNER} --regid {OWNER} --clear-groups");
    let copy = path.with_extension("binary");
    assert!(Command::new("cp").arg(BINARY).arg(&copy).status().unwrap().success());
    open_to_all(&copy);
    crate::support::write_script(path, &format!("#!/bin/sh\nexec {owner} {} \"$@\"\n", copy.display()));
    let tried =
        Command::new("sh").args(["-c", &format!("{owner} test -x \"$0\"")]).arg(&copy).output().unwrap();
    if !tried.status.success() {
        support::skipped::skipped("a node of another user needs root, setpriv and a public TMPDIR");
    }
    tried.status.success()
}

fn open_to_all(path: &Path) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn a_full_disk_answers() {
    let mut node = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    std::fs::create_dir(node.data()).unwrap();
    let Some(_small) = SmallDisk::mount(&node.data(), "16m") else { return };
    node.start();
    set(&node, "1");
    node.kill();
    // A copied directory may lack the files that only a running node needs.
    std::fs::remove_file(node.data().join("base/lock.mdb")).unwrap();
    std::fs::remove_file(node.data().join("notes")).unwrap();
    fill(&node.data().join("filler"));
    assert!(answer(&node, READING[2]).contains('1'));
    node.start_with(&[]);
    let ended = node.wait_end(support::node::WAIT_MAX).expect("a start without room ends");
    assert_eq!(ended.code(), Some(1), "{}", node.log_tail());
    assert!(node.log().contains("No space left"), "{}", node.log_tail());
}

/// Returns a stopped node whose base has the id `kitchen`.
fn node_with_base() -> Node {
    let mut node = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    let board = "segment_bytes = 1_048_576\nlog_bytes_max = 4_194_304\nbase_bytes = 16_777_216\n";
    let board = node.write_file("board.toml", board);
    node.set_arguments(&["--board", board.to_str().unwrap()]);
    node.start();
    answer(&node, &["state", "set", "a/f", "kitchen", "n", "1", "--type", "io.statefun.types/long"]);
    fold(&node);
    node.stop();
    node
}

fn fold(node: &Node) {
    let large = "x".repeat(100_000);
    let folds = || node.status().0["node"]["control"]["folds"].as_u64().unwrap();
    let write = || {
        answer(node, &["state", "set", "a/f", "large", "text", &large, "--type", "io.statefun.types/string"]);
    };
    let before = folds();

    // These fill a segment of the log, which may take a busy machine longer than the wait allows.
    for _ in 0..10 {
        write();
    }
    support::wait_until("a fold", support::node::WAIT_MAX, || {
        write();
        before < folds()
    });
}

#[test]
fn a_key_that_storage_changed_is_told_until_accepted() {
    let mut node = node_with_base();
    let doctor = |node: &Node| {
        let output = node.command(&["doctor", "--json"]);
        let findings: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let findings = findings["findings"].as_array().unwrap();
        findings.iter().find(|finding| finding["check"] == "base").unwrap()["verdict"].clone()
    };
    assert_eq!(doctor(&node), "ok");
    let file = node.data().join("base/data.mdb");
    let mut bytes = std::fs::read(&file).unwrap();
    let places: Vec<usize> = (0..bytes.len()).filter(|&at| bytes[at..].starts_with(b"kitchen")).collect();
    places.iter().for_each(|&place| bytes[place] ^= 1);
    std::fs::write(&file, bytes).unwrap();
    assert_eq!(doctor(&node), "fail");
    node.start();
    fold(&node);
    let (status, code) = node.status();
    let degraded = status["node"]["degraded"].as_str().unwrap_or_default();
    assert!(code == Some(4) && degraded.starts_with("the node's database is damaged"), "{status}");
    assert!(status["node"]["events"]["base-damaged"].is_u64(), "{status}");
    node.stop();
    answer(&node, &["doctor", "--accept"]);
    assert_eq!(doctor(&node), "ok");
    assert_eq!(node.status().1, Some(0));
}

/// In a page of LMDB, four `u16` precede each key: the two halves of the value's size, flags, and the key's
/// size.
#[test]
fn a_page_that_would_make_lmdb_fault_is_damage_and_ends_no_process() {
    let mut node = node_with_base();
    let key = Key::State { id: "kitchen", function_type: "a/f", name: "n", subkey: b"" }.to_vec();
    let file = node.data().join("base/data.mdb");
    let whole = std::fs::read(&file).unwrap();
    let places: Vec<usize> = (0..whole.len()).filter(|&at| whole[at..].starts_with(&key)).collect();
    assert!(!places.is_empty());
    // The value ends behind the file (SIGBUS); the key claims to have several values (SIGSEGV).
    for (before_key, bit) in [(6, 0x80), (4, 0x04)] {
        let mut bytes = whole.clone();
        places.iter().for_each(|&place| bytes[place - before_key] ^= bit);
        std::fs::write(&file, bytes).unwrap();
        let get = ["state", "get", "a/f", "kitchen", "n"];
        let assert_refused = |node: &Node| {
            for question in [&get[..], &["state", "list", "a/f"]] {
                let output = node.command(question);
                let text = String::from_utf8_lossy(&output.stderr);
                assert!(output.status.code() == Some(4) && text.contains("storage is damaged"), "{text}");
            }
        };
        assert_refused(&node);
        assert!(String::from_utf8_lossy(&node.command(&["doctor"]).stdout).contains("FAIL  base: damaged"));
        node.start();
        assert_refused(&node);
        assert_eq!(node.status().1, Some(4));
        node.stop();
    }
}

#[test]
fn a_fault_elsewhere_is_not_blamed_on_the_base() {
    let mut node = node(Path::new(BINARY));
    let process = rustix::process::Pid::from_raw(node.pid().unwrap().try_into().unwrap()).unwrap();
    // The handler of std consumes the first signal, and expects the fault to repeat.
    support::wait_until("the node ends", support::node::WAIT_MAX, || {
        rustix::process::kill_process(process, rustix::process::Signal::SEGV).unwrap();
        let ended = node.wait_end(Duration::from_millis(100));
        ended.inspect(|status| assert_eq!(status.signal(), Some(libc::SIGSEGV))).is_some()
    });
    assert!(!node.log().contains("data.mdb"), "{}", node.log_tail());
}
