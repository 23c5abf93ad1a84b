//! Promise: the page's API reports the node's state only after a login, and accepts changes only from the
//! page itself.
//!
//! The tests talk to a real `examples/visitors` over sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::support::fetched::is_there;
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::wait_until;

struct Visitors {
    node: Node,
    /// The port of the HTTP ingress.
    port: u16,
    page: u16,
}

impl Visitors {
    fn start(arguments: &[&str]) -> Self {
        let [port, playground_in, playground_out] = [0; 3].map(|_| free_port());
        let text = include_str!("../../../examples/visitors/module.yaml")
            .replace("${PORT:-8090}", &port.to_string())
            .replace("${PLAYGROUND_IN:-8091}", &playground_in.to_string())
            .replace("${PLAYGROUND_OUT:-8092}", &playground_out.to_string());
        let arguments = [&["--workers", "2"], arguments].concat();
        let mut node = Node::new(&node::example("visitors"), &text, &arguments);
        node.start();
        let page = page_port(&node);
        Self { node, port, page }
    }

    fn get(&self, path: &str) -> Value {
        let answer = self.ask("GET", path, &[], "");
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        serde_json::from_str(&answer.body).unwrap()
    }

    fn ask(&self, method: &str, path: &str, headers: &[&str], body: &str) -> Answer {
        ask_with_key(&self.node, method, path, headers, body)
    }

    /// Sends a request as another account on the board would.
    fn ask_as_stranger(&self, method: &str, path: &str, headers: &[&str]) -> Answer {
        ask(self.page, method, path, &[&["host: localhost"], headers].concat(), "")
    }

    fn token(&self) -> String {
        format!("fogfun-token: {}", self.get("/v1/me")["token"].as_str().unwrap())
    }

    fn visit(&self, id: &str) {
        let headers = ["host: localhost", "content-type: text/plain"];
        let answer = ask(self.port, "POST", &format!("/visitors/greeter/{id}"), &headers, "hi");
        assert_eq!(answer.status, 202, "{answer:?}");
    }
}

/// The page's port, from the log of the node's last start.
fn page_port(node: &Node) -> u16 {
    let log = node.log();
    let (_, behind) = log.rsplit_once("the page is at http://127.0.0.1:").expect(&log);
    behind.split('/').next().unwrap().parse().unwrap()
}

fn key(node: &Node) -> String {
    std::fs::read_to_string(node.data().join("page-key")).unwrap().trim().to_owned()
}

fn key_header(node: &Node) -> String {
    format!("fogfun-key: {}", key(node))
}

/// Sends a request to the node's page, as its owner does.
pub(crate) fn ask_with_key(node: &Node, method: &str, path: &str, headers: &[&str], body: &str) -> Answer {
    ask(page_port(node), method, path, &[&["host: localhost", &key_header(node)], headers].concat(), body)
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: String,
}

fn open(port: u16, method: &str, path: &str, headers: &[&str], body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let length = body.len();
    write!(stream, "{method} {path} HTTP/1.1\r\n{headers}content-length: {length}\r\n\r\n{body}").unwrap();
    stream
}

pub(crate) fn ask(port: u16, method: &str, path: &str, headers: &[&str], body: &str) -> Answer {
    let mut stream = open(port, method, path, headers, body);
    let head = head(&mut stream);
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).unwrap();
    Answer { status, head, body: String::from_utf8(body).unwrap() }
}

fn head(stream: &mut TcpStream) -> String {
    let mut text = String::new();
    let mut byte = [0];
    while !text.ends_with("\r\n\r\n") {
        stream.read_exact(&mut byte).unwrap();
        text.push(char::from(byte[0]));
    }
    text
}

const GREETER: &str = "visitors/greeter";
const ANY_PORT: [&str; 2] = ["--page", "127.0.0.1:0"];

#[test]
fn what_it_says_is_what_was_sent() {
    let visitors = Visitors::start(&ANY_PORT);
    for _ in 0..3 {
        ["Ada", "Bob", "a%2Fb"].iter().for_each(|id| visitors.visit(id));
    }
    let wires = json!([{ "from": "in:http", "to": "fn:visitors/greeter", "a_minute": 9, "total": 9 }]);
    wait_until("all are greeted", WAIT_MAX, || visitors.get("/v1/now")["flow"]["wires"] == wires);
    wait_until("the ids are counted", WAIT_MAX, || {
        let now = visitors.get("/v1/now");
        now["flow"]["places"].as_array().unwrap().iter().any(|place| place["detail"] == "3 ids")
    });
    let now = visitors.get("/v1/now");
    assert_eq!(now["flow"]["places"][0]["key"], "in:http", "{now}");
    let ids = visitors.get("/v1/ids?find=ada&type=visitors/greeter");
    assert_eq!(
        (&ids["ids"][0]["id"], &ids["ids"][1], &ids["next"]),
        (&json!("Ada"), &json!(null), &json!(null))
    );
    assert_eq!(ids["ids"][0]["states"][0]["value"]["json"], 3);
    let why = visitors.get("/v1/why/visitors/greeter/Ada");
    let call = &why["calls"][0];
    let calls = why["calls"].as_array().unwrap().len();
    assert_eq!((&call["times"], &call["message"]["text"], calls), (&json!(1), &json!("hi"), 3));
    let change = &call["changes"][0];
    assert_eq!((&change["was"]["text"], &change["now"]["text"]), (&json!("2"), &json!("3")));
    assert!(call["took_us"].is_u64() && call["from"] == json!({}), "{call}");
    let id = visitors.get("/v1/state/visitors/greeter/a%2Fb");
    assert_eq!((&id["id"], &id["states"][0]["value"]["text"]), (&json!("a/b"), &json!("3")));
    assert_eq!(visitors.get("/v1/state/visitors/greeter/%00")["states"], json!([]));
    let long = visitors.ask("GET", &format!("/v1/why/visitors/greeter/{}", "x".repeat(500)), &[], "");
    assert_eq!(long.status, 400, "{long:?}");
    assert_eq!(visitors.get(&format!("/v1/ids?find={}", "x".repeat(500)))["ids"], json!([]));
}

#[test]
fn only_its_own_page_changes_anything_and_only_what_it_saw() {
    let visitors = Visitors::start(&ANY_PORT);
    visitors.visit("Ada");
    let path = format!("/v1/state/{GREETER}/Ada/visits");
    let token = visitors.token();
    let body = r#"{"text": "41", "was": "1"}"#;
    let key = key_header(&visitors.node);
    let put = |headers: &[&str]| ask(visitors.page, "PUT", &path, &[headers, &[&key]].concat(), body).status;
    let own = format!("origin: http://localhost:{}", visitors.page);
    let host = format!("host: localhost:{}", visitors.page);
    assert_eq!(put(&[&host]), 403, "without the token");
    assert_eq!(put(&[&host, &token, "origin: http://evil.example"]), 403);
    assert_eq!(put(&["host: evil.example", &token]), 403, "DNS rebinding");
    assert_eq!(visitors.get(&path)["value"]["text"], "1");
    assert_eq!(put(&[&host, &token, &own]), 200);
    assert_eq!(put(&[&host, &token, &own]), 409, "it is not 1 any more");
    assert_eq!(visitors.get(&path)["value"]["json"], 41);
    visitors.visit("Ada");
    assert_eq!(visitors.get(&path)["value"]["json"], 42);
    let send = |headers: &[&str]| {
        let message = r#"{"text": "hi", "type": "io.statefun.types/string"}"#;
        visitors.ask("POST", &format!("/v1/messages/{GREETER}/Ada"), headers, message).status
    };
    assert_eq!(send(&[]), 403, "a test message without the token");
    assert_eq!(send(&[&token]), 200);
    wait_until("the test message counts", WAIT_MAX, || visitors.get(&path)["value"]["json"] == 43);
    let gone = visitors.ask("DELETE", &path, &[&token], "");
    assert_eq!((gone.status, visitors.ask("GET", &path, &[], "").status), (200, 404), "{gone:?}");
    assert!(gone.head.contains("content-security-policy: default-src 'none'"), "{gone:?}");
}

#[test]
fn watchers_that_do_not_read_do_not_lock_others_out() {
    let visitors = Visitors::start(&ANY_PORT);
    let key = key_header(&visitors.node);
    let watch =
        || open(visitors.page, "GET", "/v1/watch?state=visitors/greeter/Ada", &["host: localhost", &key], "");
    let mut reader = watch();
    assert!(head(&mut reader).starts_with("HTTP/1.1 200"), "it watches");
    // With the first watcher, these exceed the limit by one.
    let others: Vec<(TcpStream, String)> = (0..16)
        .map(|_| {
            let mut stream = watch();
            let head = head(&mut stream);
            (stream, head)
        })
        .collect();
    let refused = others.iter().filter(|(_, head)| head.starts_with("HTTP/1.1 503")).count();
    assert_eq!(refused, 1);
    drop(others);
    visitors.visit("Ada");
    let begin = Instant::now();
    let mut told = String::new();
    let mut chunk = [0; 4096];
    while !(told.contains("event: now") && told.contains(r#""text":"1""#)) {
        assert!(begin.elapsed() < WAIT_MAX, "{told}");
        let count = reader.read(&mut chunk).unwrap();
        told.push_str(&String::from_utf8_lossy(&chunk[..count]));
    }
    wait_until("there is room again", WAIT_MAX, || head(&mut watch()).starts_with("HTTP/1.1 200"));
}

#[test]
fn incomplete_bodies_do_not_lock_others_out() {
    let visitors = Visitors::start(&ANY_PORT);
    let half = |headers: &[&str]| {
        let headers = [headers, &["content-length: 9"]].concat().join("\r\n");
        let mut stream = TcpStream::connect(("127.0.0.1", visitors.page)).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        write!(stream, "PUT /v1/state/{GREETER}/Ada/visits HTTP/1.1\r\n{headers}\r\n\r\n{{").unwrap();
        stream
    };
    let mut strangers: Vec<TcpStream> = (0..31).map(|_| half(&["host: evil.example"])).collect();
    strangers.iter_mut().for_each(|stranger| assert!(head(stranger).starts_with("HTTP/1.1 403")));
    let slow = head(&mut half(&["host: localhost", &key_header(&visitors.node), &visitors.token()]));
    assert!(slow.starts_with("HTTP/1.1 408"), "{slow}");
}

#[test]
fn where_there_are_users_only_they_come_in() {
    let visitors = Visitors::start(&ANY_PORT);
    assert_eq!(visitors.ask("GET", "/v1/now", &[], "").status, 200);
    let data = visitors.node.data();
    let mut passwd = Command::new(env!("CARGO_BIN_EXE_fogfun"))
        .args(["passwd", "ada", "--data"])
        .arg(&data)
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    passwd.stdin.take().unwrap().write_all(b"se:cret\n").unwrap();
    assert!(passwd.wait().unwrap().success());
    let refused = visitors.ask("GET", "/v1/now", &[], "");
    assert!(refused.status == 401 && refused.head.contains("www-authenticate: Basic"), "{refused:?}");
    let of_script = visitors.ask_as_stranger("GET", "/v1/now", &["x-requested-with: fetch"]);
    assert!(of_script.status == 401 && !of_script.head.contains("www-authenticate"), "{of_script:?}");
    let with = |credentials: &str| {
        let encoded = BASE64_STANDARD.encode(credentials.as_bytes());
        let answer = visitors.ask("GET", "/v1/me", &[&format!("authorization: Basic {encoded}")], "");
        (answer.status, serde_json::from_str::<Value>(&answer.body).unwrap()["user"].clone())
    };
    assert_eq!(with("ada:secret").0, 401);
    assert_eq!(with("ada:se:cret"), (200, json!("ada")));
    let begin = Instant::now();
    (0..50).for_each(|_| assert_eq!(with("ada:se:cret").0, 200));
    assert!(begin.elapsed() < Duration::from_secs(5), "a password is checked once");

    let users = std::fs::read_to_string(data.join("users")).unwrap();
    std::fs::write(data.join("users"), users.replace("ada:", "#ada:")).unwrap();
    assert_eq!(visitors.ask("GET", "/v1/now", &[], "").status, 200, "the key counts again");
    assert_eq!(visitors.ask_as_stranger("GET", "/v1/now", &[]).status, 401);
}

#[test]
fn a_watch_ends_when_its_user_is_deleted_and_that_of_another_user_goes_on() {
    let visitors = Visitors::start(&ANY_PORT);
    let passwd = |arguments: &[&str]| {
        let output = visitors.node.command(&[&["passwd"], arguments].concat());
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let [mut ada, mut bob] = ["ada", "bob"].map(|name| {
        let password = passwd(&[name, "--random"]);
        let login = BASE64_STANDARD.encode(format!("{name}:{}", password.trim()));
        let headers = ["host: localhost", &format!("authorization: Basic {login}")];
        let mut stream = open(visitors.page, "GET", "/v1/watch?state=visitors/greeter/Ada", &headers, "");
        assert!(head(&mut stream).starts_with("HTTP/1.1 200"), "{password}");
        stream
    });

    passwd(&["ada", "--delete"]);
    // A chunk of length 0 ends the body.
    read_until(&mut ada, "\r\n0\r\n\r\n");
    visitors.visit("Ada");
    read_until(&mut bob, r#""name":"visits""#);
}

fn read_until(stream: &mut TcpStream, end: &str) {
    let begin = Instant::now();
    let mut received = Vec::new();
    let mut byte = [0];
    while !received.ends_with(end.as_bytes()) {
        assert!(begin.elapsed() < WAIT_MAX, "{end:?} does not come");
        stream.read_exact(&mut byte).unwrap();
        received.push(byte[0]);
    }
}

#[test]
fn without_the_key_a_client_gets_only_the_files_of_the_page() {
    let visitors = Visitors::start(&ANY_PORT);
    visitors.visit("Ada");
    let key = key(&visitors.node);
    let token = visitors.token();
    let state = format!("/v1/state/{GREETER}/Ada");
    let in_query = format!("/v1/now?key={key}");
    let requests = [
        ("GET", "/v1/me"),
        ("GET", "/v1/why"),
        ("GET", "/v1/watch"),
        ("GET", "/v1/programs"),
        ("GET", "/v1/retained"),
        ("GET", "/page-key"),
        ("GET", &in_query),
        ("GET", &state),
        ("DELETE", &state),
        ("POST", "/v1/records"),
    ];
    let wrong_logins = [
        "accept: */*".to_owned(),
        "fogfun-key:".to_owned(),
        format!("fogfun-key: {}", &key[..31]),
        format!("fogfun-key: {}", "0".repeat(32)),
        format!("cookie: fogfun-key={key}"),
    ];

    for (method, path) in requests {
        for login in &wrong_logins {
            let answer = visitors.ask_as_stranger(method, path, &[login, &token]);
            assert_eq!(answer.status, 401, "{method} {path}, {login}");
            assert!(answer.body.contains("`fogfun status`") && !answer.body.contains(&key), "{answer:?}");
            assert!(!answer.head.contains("Basic"), "a browser would ask for a password: {answer:?}");
        }
    }
    assert_eq!(visitors.get(&state)["states"][0]["value"]["json"], 1);
    assert_eq!(visitors.get("/v1/programs"), json!({ "programs": [] }));
    for file in ["/", "/page.js"] {
        assert_eq!(visitors.ask_as_stranger("GET", file, &[]).status, 200, "{file}");
    }
}

#[test]
fn the_key_is_private_and_lasts_until_its_file_is_deleted() {
    let mut visitors = Visitors::start(&ANY_PORT);
    let first = key(&visitors.node);
    let file = visitors.node.data().join("page-key");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    visitors.node.kill();
    visitors.node.start();
    assert_eq!(key(&visitors.node), first);

    let me = visitors.ask("GET", "/v1/me", &[], "");
    assert!(me.status == 200 && !me.head.contains("set-cookie"), "{me:?}");
    let mut outputs = vec![visitors.node.log(), me.body];
    for command in ["status", "status --all", "status --json", "doctor --json", "snapshot create -"] {
        let output = visitors.node.command(&command.split(' ').collect::<Vec<_>>());
        assert!(!output.stdout.is_empty(), "{command}: {output:?}");
        outputs.push(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned());
    }
    for output in outputs {
        assert!(!output.contains(&first), "{output}");
    }

    visitors.node.stop();
    std::fs::remove_file(file).unwrap();
    visitors.node.start();
    visitors.page = page_port(&visitors.node);
    assert_eq!(visitors.ask_as_stranger("GET", "/v1/me", &[&format!("fogfun-key: {first}")]).status, 401);
    assert_eq!(visitors.ask("GET", "/v1/me", &[], "").status, 200);
}

#[test]
fn status_prints_the_link_on_a_terminal() {
    let visitors = Visitors::start(&ANY_PORT);
    let status = |variables: &[(&str, &str)]| {
        Command::new("python3")
            .args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])", env!("CARGO_BIN_EXE_fogfun"), "status"])
            .arg("--data")
            .arg(visitors.node.data())
            .envs(variables.iter().copied())
            .output()
            .map(|output| String::from_utf8(output.stdout).unwrap())
            .map_err(|error| error.to_string())
    };
    let Some(here) = is_there("Python", status(&[])) else { return };

    let port = visitors.page;
    let link = format!("http://127.0.0.1:{port}/#key={}\r\n", key(&visitors.node));
    assert!(here.contains(&link) && !here.contains("ssh"), "{here}");

    let remote = status(&[("FOGFUN_ON", "pi@attic")]).unwrap();
    let tunnel = format!("ssh -L {port}:127.0.0.1:{port} pi@attic");
    let is_reachable = visitors.node.status().0["node"]["platform"] == "machine";
    assert_eq!([remote.contains(&link), remote.contains(&tunnel)], [is_reachable; 2], "{remote}");
}

#[test]
fn no_other_account_can_listen_at_the_other_address_of_localhost() {
    let Some(_) = is_there("IPv6", TcpListener::bind("[::1]:0").map_err(|error| error.to_string())) else {
        return;
    };
    let visitors = Visitors::start(&["--page", &free_port().to_string()]);
    assert_eq!(TcpListener::bind(("::1", visitors.page)).unwrap_err().kind(), ErrorKind::AddrInUse);
}

#[test]
fn a_port_that_is_taken_is_no_reason_not_to_run() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let visitors = Visitors::start(&["--page", &port.to_string()]);
    assert!(port < visitors.page && visitors.page <= port + 20, "{port}: {}", visitors.page);
    assert_eq!(visitors.get("/v1/now")["flow"]["wires"], json!([]));
}
