//! Promise: a node spreads its calls over replicas, and no replica's trouble costs a message.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::asked_functions::CUSTOMERS;
use super::stage::{Stage, python};
use crate::support::mosquitto::free_port;
use crate::support::node::WAIT_MAX;
use crate::support::{scratch, wait_until};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");
const SECRET: &str = "a-secret-of-the-replicas";
const APP: &str = "
import os
from fogfun import App, Function, Reject, on_request
app = App('home', processes=2)
class Till(Function, app=app):
    total: int = 0
    @on_request
    def add(self, text: str) -> str:
        Till.of(self.id).book(int(text))
        Till.of(self.id).book(-1)
        Till.of(self.id).book(int(text))
        return os.environ['NAME']
    def book(self, cents: int):
        if cents < 0:
            raise Reject('no refunds')
        self.total += cents
    @on_request
    def sum(self) -> str:
        return str(self.total)
";

/// A replica with its own copy of the stage's folder.
struct Replica {
    folder: tempfile::TempDir,
    port: u16,
    process: Option<Child>,
}

impl Replica {
    fn new(stage: &Stage) -> Self {
        let folder = scratch("replica");
        stage.node.write_file("secret", SECRET);
        for name in ["module.yaml", "functions.py", "app.py", "secret"] {
            let _absent = fs::copy(stage.node.module_path().with_file_name(name), folder.path().join(name));
        }
        Self { folder, port: free_port(), process: None }
    }

    fn start(&mut self, environment: &[(&str, &str)]) {
        self.start_as(Command::new(FOGFUN).arg("replica").envs(environment.iter().copied()));
    }

    fn start_as(&mut self, command: &mut Command) {
        let log = fs::File::create(self.folder.path().join("log")).unwrap();
        command
            .args(["--listen", &self.port.to_string(), "--secret", "secret"])
            .current_dir(self.folder.path())
            .env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python"))
            .env("TMPDIR", self.folder.path())
            .stderr(log);
        self.process = Some(command.spawn().unwrap());
        wait_until("the replica listens", WAIT_MAX, || {
            assert!(self.process.as_mut().unwrap().try_wait().unwrap().is_none(), "{}", self.read("log"));
            TcpStream::connect(("127.0.0.1", self.port)).is_ok()
        });
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.process.as_ref().unwrap()), signal).unwrap();
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).unwrap_or_default()
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.kill();
    }
}

fn start_node(stage: &mut Stage, replicas: &[Replica]) {
    let urls: Vec<String> = replicas.iter().map(|it| format!("http://localhost:{}", it.port)).collect();
    let secret = stage.node.module_path().with_file_name("secret");
    stage.node.add_arguments(&["--replicas", &urls.join(","), "--replica-secret", secret.to_str().unwrap()]);
    stage.start(&[]);
}

/// A stage whose node has found all its sound replicas. `more` has further keys of the endpoint.
fn with_replicas<const COUNT: usize>(more: &str) -> Option<(Stage, [Replica; COUNT])> {
    let mut stage = Stage::with_python(more)?;
    let mut replicas = [(); COUNT].map(|()| Replica::new(&stage));
    replicas.iter_mut().for_each(|replica| replica.start(&[]));
    start_node(&mut stage, &replicas);
    ask_until(&stage, "each replica has had a call", || {
        replicas.iter().all(|it| status_of(&stage, it)["calls"] != 0)
    });
    Some((stage, replicas))
}

fn status_of(stage: &Stage, replica: &Replica) -> Value {
    let url = format!("http://127.0.0.1:{}/", replica.port);
    let all = stage.node.status().0["node"]["replicas"].as_array().cloned().unwrap_or_default();
    all.into_iter().find(|status| status["url"] == url).unwrap_or_else(|| serde_json::json!({ "calls": 0 }))
}

fn has_trouble(stage: &Stage, replica: &Replica, words: &str) -> bool {
    status_of(stage, replica)["trouble"].as_str().is_some_and(|trouble| trouble.contains(words))
}

/// Keeps calling, and checks that each call counts once.
fn ask_until(stage: &Stage, what: &str, holds: impl Fn() -> bool) {
    let mut count: u64 = stage.ask("counter/steady", "count").parse().unwrap();
    wait_until(what, WAIT_MAX, || {
        count += 1;
        assert_eq!(stage.ask("counter/steady", "count"), count.to_string());
        holds()
    });
}

#[test]
fn classes_at_a_url_keep_their_methods_and_the_effects_of_each_message() {
    let Some((mut stage, python)) = Stage::with_app(APP).zip(python()) else { return };
    let mut replicas = [Replica::new(&stage)];
    let mut command = Command::new(python);
    replicas[0].start_as(command.args(["-m", "fogfun", "app.py"]).env("FOGFUN", FOGFUN).env("NAME", "attic"));
    start_node(&mut stage, &replicas);
    for _ in 0..5 {
        assert_eq!(stage.ask("till/a/add", "7"), "attic");
    }
    wait_until("all is booked", WAIT_MAX, || stage.ask("till/a/sum", "") == "70");
    assert_eq!(stage.node.dead_letters().len(), 5);
    let why = stage.says(&["why", "home/till", "a"]);
    assert!(why.contains("book(7)") && why.contains("63") && why.contains("70"), "{why}");
    assert!(stage.node.status().0["node"]["programs"].is_null());
    assert!(stage.says(&["status"]).contains("Replicas 1 of 1 serve"));
}

#[test]
fn all_records_count_once_while_a_replica_is_killed_twice() {
    let Some((stage, mut replicas)) = with_replicas::<3>("retry: {attempts: 1}") else { return };
    for round in 0..30 {
        (0..10).for_each(|id| stage.send(&format!("counter/{id}"), "block 0.02"));
        if round % 10 == 9 && round < 29 {
            replicas[0].kill();
            replicas[0].start(&[]);
        }
    }
    (0..10).for_each(|id| assert_eq!(stage.ask(&format!("counter/{id}"), "count"), "31"));
    assert!(stage.node.dead_letters().is_empty());
}

#[test]
fn the_call_of_a_silent_replica_moves_long_before_its_timeout() {
    let Some((stage, replicas)) = with_replicas::<2>("transport: {call: 10min}") else { return };
    replicas[0].signal(Signal::STOP);
    ask_until(&stage, "the silence is reported", || has_trouble(&stage, &replicas[0], "no answer"));
    replicas[0].signal(Signal::CONT);
    let calls = status_of(&stage, &replicas[0])["calls"].clone();
    ask_until(&stage, "the replica is back", || status_of(&stage, &replicas[0])["calls"] != calls);
}

#[test]
fn a_call_that_holds_the_interpreter_stays_with_its_replica() {
    let Some((stage, replicas)) = with_replicas::<2>("") else { return };
    assert_eq!(stage.ask("counter/slow", "hold 4"), "1");
    let runs: usize = replicas.iter().map(|replica| replica.read("note-slow").lines().count()).sum();
    assert_eq!(runs, 1, "{}", stage.node.log_tail());
}

#[test]
fn a_sick_replica_makes_no_dead_letter_and_a_bad_message_still_does() {
    let Some((stage, mut replicas)) = with_replicas::<3>("retry: {attempts: 1}") else { return };
    replicas[0].kill();
    replicas[0].start(&[("SICK", "1")]);
    ask_until(&stage, "the sickness is reported", || has_trouble(&stage, &replicas[0], "this board is sick"));
    stage.send("counter/bad", "raise");
    assert_eq!(stage.ask("counter/bad", "count"), "1");
    let letters = stage.node.dead_letters();
    assert!(letters.len() == 1 && letters[0].reason.contains("as asked"), "{letters:?}");
}

#[test]
fn a_message_that_ends_or_hangs_each_replica_is_the_only_dead_letter() {
    for (text, reason) in [("end", "the program ended"), ("block 1000", "the program hung")] {
        let more = "transport: {call: 2s}, retry: {attempts: 2, backoffMax: 200ms}";
        let Some((stage, _replicas)) = with_replicas::<2>(more) else { return };
        stage.send("counter/bad", text);
        let mut count = 0;
        wait_until("a message is given up", 4 * WAIT_MAX, || {
            count += 1;
            assert_eq!(stage.ask("counter/good", "count"), count.to_string());
            !stage.node.dead_letters().is_empty()
        });
        let letters = stage.node.dead_letters();
        assert!(letters.len() == 1 && letters[0].id == "bad", "{letters:?}");
        assert!(letters[0].reason.contains(reason), "{letters:?}");
    }
}

#[test]
fn messages_that_keep_ending_the_replicas_cost_no_good_message_an_attempt() {
    let Some((stage, _replicas)) = with_replicas::<2>("retry: {attempts: 1, backoffMax: 200ms}") else {
        return;
    };
    // The good calls are slow, so that each end finds some of them under way.
    for round in 0..4 {
        (0..4).for_each(|id| stage.send(&format!("counter/good{id}"), "block 0.2"));
        (0..2).for_each(|id| stage.send(&format!("counter/bad{round}{id}"), "end"));
    }
    let why = |id: &str| stage.says(&["why", "home/counter", id]);
    for id in ["good0", "good1", "good2", "good3"] {
        wait_until("all good ones are counted", 4 * WAIT_MAX, || why(id).contains("→ 4"));
        assert!(!why(id).contains("the connection broke"), "{}", why(id));
    }
    assert!(stage.node.dead_letters().iter().all(|letter| letter.id.starts_with("bad")));
}

#[test]
fn a_frozen_program_behind_a_live_replica_is_named() {
    let Some((stage, replicas)) = with_replicas::<2>("") else { return };
    fs::write(replicas[1].folder.path().join("stopped"), "").unwrap();
    // Idle replicas take turns, so one of these calls reaches the first.
    wait_until("the program is frozen", WAIT_MAX, || {
        stage.send("counter/a", "stop-once");
        replicas[0].folder.path().join("stopped").exists()
    });
    let named = format!("calls wait at the replica http://127.0.0.1:{}/", replicas[0].port);
    wait_until("the replica is named", WAIT_MAX, || stage.says(&["status"]).contains(&named));
}

#[test]
fn a_call_that_a_proxy_refuses_waits_alone_and_is_named() {
    let Some(mut stage) = Stage::with_python("retry: {attempts: 1, backoffMax: 200ms}") else { return };
    let mut replica = Replica::new(&stage);
    replica.start(&[]);
    let bytes_max = Arc::new(AtomicUsize::new(5_000));
    replica.port = start_proxy(replica.port, Arc::clone(&bytes_max));
    start_node(&mut stage, std::slice::from_ref(&replica));
    stage.send("counter/large", &"x".repeat(10_000));
    ask_until(&stage, "the refusal is named", || {
        stage.says(&["status"]).contains("refuses a call: status 413")
    });
    bytes_max.store(usize::MAX, Ordering::Relaxed);
    assert_eq!(stage.ask("counter/large", "count"), "2");
    let log = stage.node.log();
    assert!(!log.lines().any(|line| line.contains("replica-down") && line.contains("413")), "{log}");
    assert!(stage.node.dead_letters().is_empty());
}

/// Starts a proxy that refuses requests with a longer body than `bytes_max`, and returns its port.
fn start_proxy(port: u16, bytes_max: Arc<AtomicUsize>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own_port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let bytes_max = bytes_max.load(Ordering::Relaxed);
            std::thread::spawn(move || pass_request(&client, port, bytes_max));
        }
    });
    own_port
}

fn pass_request(mut client: &TcpStream, port: u16, bytes_max: usize) -> io::Result<()> {
    let (head, body) = read_request(&mut BufReader::new(client))?;
    if body.len() > bytes_max {
        return client.write_all(b"HTTP/1.1 413 Too Large\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
    }
    client.write_all(&response_of(port, &head, &body)?)
}

fn read_request(reader: &mut BufReader<&TcpStream>) -> io::Result<(String, Vec<u8>)> {
    let mut head = String::new();
    let mut length = 0;
    for line in reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
        length = line.strip_prefix("content-length: ").map_or(length, |text| text.parse().unwrap());
        head += &format!("{line}\r\n");
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    if head.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok((head, body)) }
}

fn response_of(port: u16, head: &str, body: &[u8]) -> io::Result<Vec<u8>> {
    let mut replica = TcpStream::connect(("127.0.0.1", port))?;
    replica.write_all(&[head.as_bytes(), b"connection: close\r\n\r\n", body].concat())?;
    let mut response = Vec::new();
    replica.read_to_end(&mut response)?;
    Ok(response)
}

#[test]
fn a_question_whose_first_call_a_proxy_has_lost_does_not_count_as_rejected() {
    for instead in ["HTTP/1.1 504 Gateway Timeout\r\ncontent-length: 0\r\n\r\n", ""] {
        let Some((mut stage, python)) = Stage::with_app(CUSTOMERS).zip(python()) else { return };
        let mut replicas = [Replica::new(&stage)];
        let mut command = Command::new(python);
        replicas[0].start_as(command.args(["-m", "fogfun", "app.py"]).env("FOGFUN", FOGFUN));
        replicas[0].port = start_losing_proxy(replicas[0].port, instead);
        start_node(&mut stage, &replicas);

        assert_eq!(stage.ask("charger/a/look", "stranger 600"), "unknown, None: unknown tag", "{instead}");
        assert_eq!(replicas[0].read("calls").lines().count(), 2);
        assert_eq!(stage.ask("charger/a/look", "stranger 600"), "rejected, None: unknown tag");
    }
}

/// Starts a proxy that keeps its connections open, and returns its port. It passes the first call of an asked
/// function on, but then sends `instead` of the response, and closes that connection.
fn start_losing_proxy(port: u16, instead: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own_port = listener.local_addr().unwrap().port();
    let has_lost = Arc::new(AtomicBool::new(false));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let has_lost = Arc::clone(&has_lost);
            std::thread::spawn(move || pass_or_lose(&client, port, instead, &has_lost));
        }
    });
    own_port
}

fn pass_or_lose(mut client: &TcpStream, port: u16, instead: &str, has_lost: &AtomicBool) -> io::Result<()> {
    const CLOSE: &[u8] = b"connection: close\r\n";
    let mut reader = BufReader::new(client);
    loop {
        let (head, body) = read_request(&mut reader)?;
        let mut response = response_of(port, &head, &body)?;
        if head.contains("fogfun-unrepeatable") && !has_lost.swap(true, Ordering::Relaxed) {
            return client.write_all(instead.as_bytes());
        }
        if let Some(at) = response.windows(CLOSE.len()).position(|bytes| bytes == CLOSE) {
            response.drain(at..at + CLOSE.len());
        }
        client.write_all(&response)?;
    }
}

#[test]
fn messages_wait_for_a_replica_with_the_code_and_the_secret_of_the_node() {
    let Some(mut stage) = Stage::with_python("retry: {attempts: 1, backoff: 1h}") else { return };
    let mut replicas = [(); 3].map(|()| Replica::new(&stage));
    fs::write(replicas[0].folder.path().join("older.py"), "").unwrap();
    fs::write(replicas[1].folder.path().join("secret"), "another-secret-of-replicas").unwrap();
    replicas[..2].iter_mut().for_each(|replica| replica.start(&[]));
    start_node(&mut stage, &replicas);
    stage.send("counter/a", "count");
    wait_until("both are named", WAIT_MAX, || {
        let said = stage.says(&["status", "--all"]);
        said.contains("does not use the replica")
            && said.contains("other code")
            && said.contains("another secret")
    });
    replicas[2].start(&[]);
    assert_eq!(stage.ask("counter/a", "count"), "2");
    assert!(replicas[..2].iter().all(|replica| status_of(&stage, replica)["calls"] == 0));
}

#[test]
fn a_replica_whose_process_has_started_again_with_edited_code_counts_as_down() {
    let Some((stage, replicas)) = with_replicas::<2>("retry: {attempts: 1, backoff: 10ms}") else { return };
    fs::write(replicas[0].folder.path().join("newer.py"), "").unwrap();
    stage.send("counter/bad", "end");
    ask_until(&stage, "it is named", || has_trouble(&stage, &replicas[0], "has changed since it started"));
}

#[test]
fn a_replica_beyond_loopback_needs_a_secret_and_one_whose_program_fails_ends() {
    let stage = Stage::new("program: [sh, -c, 'echo broken; exit 3']");
    let said = |arguments: &[&str]| {
        let mut command = Command::new(Path::new(FOGFUN));
        let output = command.arg("replica").arg(stage.node.module_path()).args(arguments).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let (code, text) = said(&["--listen", "192.0.2.1:8000"]);
    assert!(code == 2 && text.contains("needs --secret"), "{text}");
    let (code, text) = said(&["--listen", &free_port().to_string()]);
    assert!(code == 1 && text.contains("does not start: broken"), "{text}");
}
