//! Promise: `timers cancel` stops a timer that sets itself in a fast loop.
//!
//! A scripted node gives the replies of the unluckiest timing, which a real node gives only by chance.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::process::{Command, Output};
use std::sync::mpsc;

use fogfun_core::admin::{AdminReply, AdminRequest, TimerEntry};
use fogfun_disk::files::FileDisk;
use fogfun_host::operator::admin::{socket_path, to_line};

use crate::support::scratch;

const KEY: &str = "0f";
const TOKEN: &str = "a/f.blink";

#[test]
fn a_timer_is_cancelled_although_it_is_absent_at_times_and_changes_its_key() {
    let replies = vec![absent(), listed(Some(TOKEN)), cancelled(0), cancelled(0), cancelled(1)];
    let (output, keys) = cancel_with(replies);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("had just been set again"), "{output:?}");
    assert_eq!(keys, [KEY, TOKEN, TOKEN]);
}

#[test]
fn a_timer_that_has_fired_and_is_not_set_again_is_not_found() {
    for token in [Some(TOKEN), None] {
        let (output, _) = cancel_with(vec![listed(token)]);
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("has just fired"), "{output:?}");
    }
}

fn absent() -> AdminReply {
    AdminReply::Timers { now_ms: 0, timers: Vec::new(), next: None }
}

fn listed(token: Option<&str>) -> AdminReply {
    let timer = TimerEntry {
        key: KEY.to_owned(),
        caller: "a/f/x".to_owned(),
        token: token.map(str::to_owned),
        ..TimerEntry::default()
    };
    AdminReply::Timers { now_ms: 0, timers: vec![timer], next: None }
}

fn cancelled(count: u64) -> AdminReply {
    AdminReply::Done { count }
}

/// Runs the command against a node that gives these replies, and cancels nothing after them. Returns the
/// command's output, and the keys of its cancellations.
fn cancel_with(replies: Vec<AdminReply>) -> (Output, Vec<String>) {
    let data = scratch("looping");
    let _locked = FileDisk::open(&data.path().join("log")).unwrap();
    let node = UnixListener::bind(socket_path(data.path())).unwrap();

    let (key_sender, keys) = mpsc::channel();
    std::thread::spawn(move || {
        for reply in replies.into_iter().chain(std::iter::repeat(cancelled(0))) {
            let (mut stream, _) = node.accept().unwrap();
            let mut line = String::new();
            BufReader::new(&stream).read_line(&mut line).unwrap();
            if let AdminRequest::TimerCancel { key, .. } = AdminRequest::decode(line.as_bytes()).unwrap() {
                key_sender.send(key).unwrap();
            }
            writeln!(stream, "{}", to_line(&reply)).unwrap();
        }
    });

    let mut command = Command::new(env!("CARGO_BIN_EXE_fogfun"));
    let output = command.args(["timers", "cancel", "a/f", "x", "--data"]).arg(data.path()).output().unwrap();
    (output, keys.try_iter().collect())
}
