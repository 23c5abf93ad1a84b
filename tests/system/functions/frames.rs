//! Promise: a call has the same effects in a frame as over HTTP, and `why` names the message that caused
//! them.

use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{ChildStdout, Command, Stdio};

use fogfun::remote::frames::{FrameWriter, ReplyReader};
use fogfun::remote::request::encode_request;
use fogfun::{Address, TypeName};

use super::stage::{FRAMES, HTTP, Stage, python};
use crate::support::effort::quick_or_thorough;
use crate::support::node::WAIT_MAX;
use crate::support::{Seeded, wait_until};

#[test]
fn random_requests_have_the_same_effects_on_both_transports() {
    let Some(python) = python() else { return };
    let (mut socket, of_program) = UnixStream::pair().unwrap();
    let seeds: [u64; 2] = [Seeded::from_environment(1).next(), quick_or_thorough(40, 100)];
    let mut program = Command::new(python)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .env("PYTHONPATH", "src/python")
        .arg("tests/system/functions/programs/transports.py")
        .args(seeds.map(|number| number.to_string()))
        .stdin(OwnedFd::from(of_program))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = program.stdout.take().unwrap();
    let is_complete = (0..seeds[1]).all(|_| exchange(&mut output, &mut socket).is_some());
    drop(socket);
    let ended = program.wait_with_output().unwrap();
    assert!(is_complete && ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}

/// Sends the program's next requests back to it in a frame, and reads a reply to each.
fn exchange(output: &mut ChildStdout, socket: &mut UnixStream) -> Option<()> {
    let requests: Vec<Vec<u8>> = std::iter::from_fn(|| next_request(output)).collect();
    let mut frame = FrameWriter::default();
    for (number, request) in (0..).zip(&requests) {
        frame.call(number, 0.0, request);
    }
    socket.write_all(&frame.finish(&[u64::MAX / 2])).ok()?;
    let mut reader = ReplyReader::default();
    let mut answered = 0;
    let mut buffer = [0; 4_096];
    while answered < requests.len() as u64 {
        let count = socket.read(&mut buffer).ok().filter(|count| *count > 0)?;
        let mut input = &buffer[..count];
        while let Some((number, _)) = reader.read(&mut input, &|_| Some(1 << 24)).unwrap() {
            assert_eq!(number, answered);
            answered += 1;
        }
    }
    Some(())
}

fn next_request(output: &mut ChildStdout) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    output.read_exact(&mut length).ok()?;
    let mut request = vec![0; u32::from_le_bytes(length) as usize];
    output.read_exact(&mut request).ok()?;
    (!request.is_empty()).then_some(request)
}

#[test]
fn a_frame_has_each_name_once_until_its_memo_is_full() {
    let target = Address::new(TypeName::parse("home/wide").unwrap(), "x").unwrap();
    let names: Vec<String> = (0..300).map(|number| format!("state_{number:03}")).collect();
    let request = encode_request(&target, names.iter().map(|name| (name.as_str(), None)), [].iter());
    let mut frame = FrameWriter::default();
    frame.call(1, 0.0, &request);
    frame.call(2, 0.0, &request);
    let frame = frame.finish(&[]);
    let count = |name: &str| String::from_utf8_lossy(&frame).matches(name).count();
    assert_eq!(["home", "wide", "state_253", "state_254"].map(count), [1, 1, 1, 2]);
}

/// What `why` says after the messages `b`, `c` and `d` have formed one batch.
fn why_of_a_batch(transport: (&str, &str)) -> Option<String> {
    let mut stage = Stage::with_python("")?;
    stage.start(&[transport]);
    stage.send("counter/x", "batch b c d");
    let why = || stage.says(&["why", "home/counter", "x"]);
    wait_until("all are counted", WAIT_MAX, || why().contains("→ 4"));
    Some(why())
}

#[test]
fn why_shows_each_message_of_a_batch_with_its_own_effects() {
    let Some(why) = why_of_a_batch(FRAMES) else { return };
    for line in ["b count: 1 → 2", "c count: 2 → 3", "d count: 3 → 4"] {
        assert!(why.replace('"', "").contains(line), "{why}");
    }
}

#[test]
fn why_shows_a_batch_of_another_sdk_as_a_batch() {
    let Some(why) = why_of_a_batch(HTTP) else { return };
    assert!(why.replace('"', "").contains("a batch of 3 messages: b, c, d count: 1 → 4"), "{why}");
}

#[test]
fn a_reply_that_is_too_long_or_no_reply_at_all_harms_no_other_message() {
    let Some(mut stage) = Stage::with_python("retry: {attempts: 1}") else { return };
    stage.start(&[FRAMES]);
    stage.send("counter/a", "large");
    assert_eq!(stage.ask("counter/a", "count"), "1");
    assert_eq!(stage.ask("counter/a", "garbage"), "2");
    assert!(stage.node.log().contains("where a reply must begin"), "{}", stage.node.log_tail());
    let letters = stage.node.dead_letters();
    assert!(letters.len() == 1 && letters[0].reason.contains("the answer is too long"), "{letters:?}");
    assert_eq!(stage.program()["starts"], 1);
}

/// Each probe first makes many quick calls. Then all of them block, and note how many calls run at once.
const QUICK_THEN_BLOCKING: &str = r#"
import threading, time
from pathlib import Path
from fogfun import App, Function, on_request

app = App("home")
lock = threading.Lock()
running = finished = most = 0

class Probe(Function, app=app):
    rounds: int = 0

    def work(self):
        global running, finished, most
        self.rounds += 1
        if self.rounds < 10:
            return Probe.of(self.id).work()
        with lock:
            running += 1
            most = max(most, running)
        time.sleep(0.1)
        with lock:
            running -= 1
            finished += 1
            if finished == 200:
                Path("most").write_text(str(most))

class Starter(Function, app=app):
    @on_request
    def start(self):
        for id in range(200):
            Probe.of(str(id)).work()
"#;

#[test]
fn methods_that_begin_to_block_get_no_more_threads_than_the_pool_allows() {
    let Some(mut stage) = Stage::with_app(QUICK_THEN_BLOCKING) else { return };
    stage.start(&[FRAMES]);
    stage.send("starter/x/start", "");

    wait_until("all probes have finished", WAIT_MAX, || !stage.read("most").is_empty());
    let most: usize = stage.read("most").parse().unwrap();
    assert!((2..=24).contains(&most), "{most} calls ran at once");
}
