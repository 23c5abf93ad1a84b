//! Promise: a line of the log begins with its priority only if it goes to systemd's journal.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::support::module_yaml;
use crate::support::node::Node;

/// Runs a node whose `JOURNAL_STREAM` names this file of its folder, and returns its log.
fn log_with_journal_at(name: &str) -> String {
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module_yaml::quiet(9), &[]);
    let journal = node.write_file(name, "").metadata().unwrap();
    node.start_with(&[("JOURNAL_STREAM", &format!("{}:{}", journal.dev(), journal.ino()))]);
    node.wait_ready();
    node.stop();
    node.log()
}

#[test]
fn the_journal_gets_priorities() {
    let log = log_with_journal_at("node.log");
    assert!(log.lines().any(|line| line.starts_with("<6>")), "{log}");
}

#[test]
fn the_journal_of_a_parent_process_changes_no_line() {
    let log = log_with_journal_at("other.log");
    assert!(!log.is_empty() && !log.lines().any(|line| line.starts_with('<')), "{log}");
}
