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
const BLINK: &str = "a/f.blink";
const ALARM: &str = "a/f.alarm";

#[test]
fn a_timer_is_cancelled_although_it_is_absent_at_times_and_changes_its_key() {
    let replies = vec![firing(&[]), listed(&[Some(BLINK)]), cancelled(0), cancelled(0), cancelled(1)];
    let (output, keys) = cancel_with(replies, &[]);
    assert_outcome(&output, 0, "had just been set again");
    assert_eq!(keys, [KEY, BLINK, BLINK]);
}

#[test]
fn another_timer_is_not_taken_for_the_only_one_while_the_loop_runs() {
    let replies = vec![firing(&[Some(ALARM)]), listed(&[Some(BLINK), Some(ALARM)])];
    let (output, keys) = cancel_with(replies, &[]);
    assert_outcome(&output, 2, "add one of these timers");
    assert!(keys.is_empty(), "{keys:?}");
}

#[test]
fn a_named_timer_is_cancelled_without_waiting_for_the_loop() {
    let (output, keys) = cancel_with(vec![firing(&[Some(ALARM)]), cancelled(1)], &["alarm"]);
    assert_outcome(&output, 0, "which was due");
    assert_eq!(keys, [KEY]);
}

#[test]
fn a_named_timer_whose_call_runs_is_awaited() {
    let replies =
        vec![firing(&[Some(ALARM)]), firing(&[]), listed(&[Some(BLINK), Some(ALARM)]), cancelled(1)];
    let (output, keys) = cancel_with(replies, &["blink"]);
    assert_outcome(&output, 0, "which was due");
    assert_eq!(keys, [KEY]);
}

#[test]
fn a_call_that_does_not_end_is_reported_and_nothing_is_cancelled() {
    let (output, keys) = cancel_with(vec![firing(&[Some(ALARM)])], &[]);
    assert_outcome(&output, 3, "has not finished the call of a timer");
    assert!(keys.is_empty(), "{keys:?}");
}

#[test]
fn a_timer_without_a_token_that_has_fired_is_not_found() {
    let (output, _) = cancel_with(vec![listed(&[None]), cancelled(0)], &[]);
    assert_outcome(&output, 3, "has just fired");
}

#[track_caller]
fn assert_outcome(output: &Output, code: i32, words: &str) {
    let text = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && text.contains(words), "{output:?}");
}

fn listed(tokens: &[Option<&str>]) -> AdminReply {
    AdminReply::Timers { now_ms: 0, timers: timers(tokens), next: None, is_firing: false }
}

fn firing(tokens: &[Option<&str>]) -> AdminReply {
    AdminReply::Timers { now_ms: 0, timers: timers(tokens), next: None, is_firing: true }
}

fn timers(tokens: &[Option<&str>]) -> Vec<TimerEntry> {
    let timer = |token: &Option<&str>| TimerEntry {
        key: KEY.to_owned(),
        function_type: "a/f".to_owned(),
        caller: "a/f/x".to_owned(),
        token: token.map(str::to_owned),
        ..TimerEntry::default()
    };
    tokens.iter().map(timer).collect()
}

fn cancelled(count: u64) -> AdminReply {
    AdminReply::Done { count }
}

/// Runs the command against a node that gives these replies, and then repeats the last one. Returns the
/// command's output, and the keys of its cancellations.
fn cancel_with(replies: Vec<AdminReply>, name: &[&str]) -> (Output, Vec<String>) {
    let data = scratch("looping");
    let _locked = FileDisk::open(&data.path().join("log")).unwrap();
    let node = UnixListener::bind(socket_path(data.path())).unwrap();

    let last = replies.last().unwrap().clone();
    let (key_sender, keys) = mpsc::channel();
    std::thread::spawn(move || {
        for reply in replies.into_iter().chain(std::iter::repeat(last)) {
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
    command.args(["timers", "cancel", "a/f", "x"]).args(name).arg("--data").arg(data.path());
    let output = command.output().unwrap();
    (output, keys.try_iter().collect())
}
