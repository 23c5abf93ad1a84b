//! Promise: `serve` and `flink` do what docs/reference/flink.md says, as far as that needs no Flink.
//!
//! `examples/flink/run` has the rest.

use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStderr, Command, Stdio};

use fogfun::remote::request::encode_request;
use fogfun::state::value::Envelope;
use fogfun::{Address, TypeName};

use super::stage::python;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX, example};
use crate::support::wait_until;

/// A node that has not been started, and whose Kafka is a port without a server.
fn node(has_document: bool) -> Node {
    let kafka = format!("address: '127.0.0.1:{}'", free_port());
    let mut module = format!(
        "kind: io.statefun.kafka.v1/ingress\nspec:\n  id: counting/in\n  {kafka}\n  \
         topics: [{{topic: in, format: text, targets: [counting/count]}}]\n---\n\
         kind: io.statefun.kafka.v1/egress\nspec: {{id: counting/out, {kafka}, topic: out, format: text}}\n"
    );
    if has_document {
        module += &format!(
            "---\nkind: fogfun.flink.v1/cluster\nspec: {{name: home, {kafka}, functions: 'http://f:1'}}"
        );
    }
    Node::new(&example("counting"), &module, &["--page", "off"])
}

fn started(has_document: bool) -> Node {
    let mut node = node(has_document);
    node.start();
    wait_until("the node serves", WAIT_MAX, || node.command(&["status", "--serves"]).status.success());
    node
}

/// Returns the exit code, and all that the command has printed.
fn says(node: &Node, arguments: &[&str]) -> (i32, String) {
    let output = node.command(arguments);
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// The list of differences in the guide's limits.
fn differences() -> &'static str {
    let (_, list) = include_str!("../../../docs/guide/flink.md").split_once("print this list:\n\n").unwrap();
    list.split_once("\n\n").unwrap().0
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A running `serve`, and the lines of its log that are unread.
struct Serve {
    _process: Running,
    address: String,
    log: Lines<BufReader<ChildStderr>>,
}

impl Serve {
    fn start(mut command: Command, module: &Path, options: &[&str]) -> Self {
        command.arg("serve").arg(module).args(["--listen", &free_port().to_string()]).args(options);
        let child = command.env("TMPDIR", module.with_file_name("")).stderr(Stdio::piped()).spawn();
        let mut process = Running(child.unwrap());
        let mut log = BufReader::new(process.0.stderr.take().unwrap()).lines();
        let address = log.find_map(|line| Some(line.unwrap().split_once("http://")?.1.to_owned())).unwrap();
        Self { _process: process, address, log }
    }

    fn ask(&self, head: &str, length: usize, body: &[u8]) -> String {
        let Self { address, .. } = self;
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(6 * WAIT_MAX)).unwrap();
        let head =
            format!("{head}\r\nhost: {address}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
        stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        String::from_utf8_lossy(&answer).into_owned()
    }

    /// Sends these texts to one address of `counting/count`, as Flink would.
    fn call(&self, texts: &[&str]) -> String {
        let target = Address::new(TypeName::from_static("counting/count"), "a").unwrap();
        let message = |text: &&str| Envelope::new(None, (*text).to_owned().into(), None);
        let messages: Vec<_> = texts.iter().map(message).collect();
        let body = encode_request(&target, [("fogfun_state", None)].into_iter(), messages.iter());
        self.ask("POST /0 HTTP/1.1", body.len(), &body)
    }
}

#[test]
fn serve_listens_on_loopback_and_bounds_what_it_takes() {
    let node = node(false);
    let mut serve =
        Serve::start(Command::new(example("counting")), &node.module_path(), &["--request-mib", "5"]);
    assert!(serve.address.starts_with("127.0.0.1:"), "{}", serve.address);
    let answer = serve.call(&["hello", "hello"]);
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("2 hello"), "{answer}");
    assert!(serve.ask("POST / HTTP/1.1", 4, b"junk").starts_with("HTTP/1.1 400"));
    assert!(serve.ask("POST / HTTP/1.1", 5 << 20, &vec![0; 5 << 20]).starts_with("HTTP/1.1 400"));
    let answer = serve.ask("POST / HTTP/1.1", (5 << 20) + 1, b"");
    assert!(answer.starts_with("HTTP/1.1 413") && answer.contains("--request-mib"), "{answer}");
    assert!(serve.log.any(|line| line.unwrap().contains("--request-mib")));
    assert!(serve.ask("GET / HTTP/1.1", 0, b"").starts_with("HTTP/1.1 405"));
    assert!(serve.ask("POST / HTTP/1.1\r\norigin: http://example.org", 0, b"").starts_with("HTTP/1.1 403"));
    assert!(!node.data().exists());
}

/// A node that has not been started, and whose functions are in a program.
fn with_program() -> Option<Node> {
    let node = node(false);
    node.write_file("functions.py", include_str!("../../trials/flink/functions.py"));
    let module = std::fs::read_to_string(node.module_path()).unwrap();
    node.set_module(&format!(
        "{module}---\nkind: io.statefun.endpoints.v2/http\n\
         spec: {{functions: counting/*, program: {} functions.py}}\n",
        python()?.display()
    ));
    Some(node)
}

fn with_python_module() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_fogfun"));
    command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python"));
    command
}

#[test]
fn serve_calls_a_replica_instead_of_starting_its_program() {
    let Some(node) = with_program() else { return };
    let port = free_port();
    let mut replica = with_python_module();
    replica.arg("replica").arg(node.module_path()).args(["--listen", &port.to_string()]);
    let replica = Running(replica.env("TMPDIR", node.module_path().with_file_name("")).spawn().unwrap());
    wait_until("the replica listens", WAIT_MAX, || TcpStream::connect(("127.0.0.1", port)).is_ok());
    let options = ["--replicas", &format!("http://127.0.0.1:{port}")];
    let serve = Serve::start(with_python_module(), &node.module_path(), &options);
    let answer = serve.call(&["hello", "hello"]);
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("2 hello"), "{answer}");
    drop(replica);
    let answer = serve.call(&["hello"]);
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("no replica serves"), "{answer}");
}

/// With pauses that double before each restart, the answer would take five minutes.
#[test]
fn serve_gives_up_several_messages_that_end_its_program() {
    let Some(node) = with_program() else { return };
    let serve = Serve::start(with_python_module(), &node.module_path(), &[]);
    let answer = serve.call(&["exit", "exit", "exit", "exit", "exit", "hello"]);
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("1 hello"), "{answer}");
    assert_eq!(answer.matches("\"reason\"").count(), 5, "{answer}");
}

#[test]
fn the_files_are_written_and_the_users_changes_are_kept() {
    let node = started(true);
    let module = node.module_path();
    let directory = node.module_path().with_file_name("flink");
    let files = ["flink", "files", directory.to_str().unwrap(), module.to_str().unwrap()];
    let (code, text) = says(&node, &files);
    assert!(code == 0 && text.contains("home.in, home.out"), "{text}");
    std::fs::write(directory.join("flink-conf.yaml"), "mine").unwrap();
    let (code, text) = says(&node, &files);
    assert!(code == 0 && text.contains("flink-conf.yaml, which differs"), "{text}");
    assert!(text.contains("compose.yaml\n") && text.contains("to reach 127.0.0.1"), "{text}");
    assert!(says(&node, &["flink", "files", files[3]]).1.contains("must be a directory"));
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    assert!(read("flink-conf.yaml") == "mine" && read("flink-module.yaml").contains("http://f:1/"));
    std::fs::write(directory.join("flink-module.yaml"), "id: \"fogfun/other.out\"").unwrap();
    assert!(says(&node, &files).1.contains("choose a new directory"));
}

#[test]
fn the_files_of_another_attempt_come_from_the_nodes_module_with_all_remaining_steps() {
    let node = started(true);
    let directory = node.module_path().with_file_name("second");
    let (code, text) = says(&node, &["flink", "files", "--again", directory.to_str().unwrap()]);
    assert_eq!(code, 0, "{text}");
    for step in ["its `serve`", "`name: home-2`", "Restart the node", "second/start.sh", "flink move"] {
        assert!(text.contains(step), "{text}");
    }
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    assert!(read("flink-module.yaml").contains("home-2.in"));
    assert!(read("start.sh").contains(node.module_path().to_str().unwrap()));
    assert_eq!(says(&node, &["flink", "move", "--discard"]).0, 3);
}

#[test]
fn a_move_waits_for_flink_until_it_is_cancelled() {
    let node = started(true);
    assert_eq!(says(&node, &["flink", "move", "--cancel"]).0, 3);
    let mut command = Command::new(example("counting"));
    command.args(["flink", "move", "--data"]).arg(node.data()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut moving = Running(command.spawn().unwrap());
    let mut progress = BufReader::new(moving.0.stdout.take().unwrap()).lines();
    assert!(progress.next().unwrap().unwrap().contains("--cancel"));
    assert!(progress.next().unwrap().unwrap().starts_with("step 1 of 4"));
    assert!(says(&node, &["status"]).1.contains("step 1 of 4"));
    let module = node.module_path();
    let directory = node.module_path().with_file_name("flink");
    let (code, text) =
        says(&node, &["flink", "files", directory.to_str().unwrap(), module.to_str().unwrap()]);
    assert!(code == 0 && text.contains("the move waits for them"), "{text}");
    assert!(text.contains(differences()), "{text}");
    assert_eq!(says(&node, &["flink", "move", "--cancel"]).0, 0);
    assert_eq!(moving.0.wait().unwrap().code(), Some(1));
    let notes = std::io::read_to_string(moving.0.stderr.take().unwrap()).unwrap();
    assert!(notes.contains(differences()), "{notes}");
    assert!(says(&node, &["status"]).1.contains("not moved"));
}

#[test]
fn doctor_names_what_flink_cannot_run() {
    for has_document in [true, false] {
        let node = node(has_document);
        let path = node.module_path();
        let endpoint = "urlPathTemplate: 'http://127.0.0.1:1', onFailure: block";
        let module = std::fs::read_to_string(&path).unwrap();
        node.set_module(&format!(
            "kind: io.statefun.endpoints.v2/http\nspec: {{functions: far/*, {endpoint}}}\n---\n{module}"
        ));
        let (_, text) = says(&node, &["doctor", path.to_str().unwrap()]);
        assert!(text.contains("is valid") && text.contains("`onFailure: block`") == has_document, "{text}");
    }
}

#[test]
fn a_node_without_the_document_says_what_a_move_needs() {
    let (code, text) = says(&started(false), &["flink", "move"]);
    assert!(code == 1 && text.contains("fogfun.flink.v1/cluster"), "{text}");
}
