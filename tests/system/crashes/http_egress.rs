//! Promise: a server that honours the `Idempotency-Key` gets each result of an HTTP egress once and in order,
//! and no secret of the egress shows anywhere.
//!
//! The tests run `tests/applications/counting` against a server on loopback that shares no code with it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::wait_until;

#[derive(Clone, Debug)]
struct Request {
    /// The method and the target.
    line: String,
    headers: BTreeMap<String, String>,
    body: String,
}

struct Server {
    port: u16,
    requests: Arc<Mutex<Vec<Request>>>,
    connections: Arc<AtomicUsize>,
}

impl Server {
    /// `answer` returns the bytes of a response. If they are none, the server closes the connection.
    fn start(answer: impl Fn(&Request) -> String + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = Self { port, requests: Arc::default(), connections: Arc::default() };
        let shared = Arc::new((Arc::clone(&server.requests), answer));
        let connections = Arc::clone(&server.connections);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                connections.fetch_add(1, Ordering::Relaxed);
                let shared = Arc::clone(&shared);
                std::thread::spawn(move || serve(&stream, &shared.0, &shared.1));
            }
        });
        server
    }

    fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    /// The requests whose keys were new.
    fn firsts(&self) -> Vec<Request> {
        let mut keys = BTreeSet::new();
        self.requests().into_iter().filter(|it| keys.insert(it.headers["Idempotency-Key"].clone())).collect()
    }
}

fn serve(
    stream: &TcpStream,
    requests: &Mutex<Vec<Request>>,
    answer: &dyn Fn(&Request) -> String,
) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let mut lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let line = lines.next()?.strip_suffix(" HTTP/1.1")?.to_owned();
        let header =
            |line: String| line.split_once(": ").map(|(name, value)| (name.to_owned(), value.to_owned()));
        let headers: BTreeMap<_, _> = lines.filter_map(header).collect();
        let mut body = vec![0; headers.get("Content-Length").map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body).ok()?;
        let request = Request { line, headers, body: String::from_utf8(body).unwrap() };
        requests.lock().unwrap().push(request.clone());
        let response = Some(answer(&request)).filter(|response| !response.is_empty())?;
        reader.get_mut().write_all(response.as_bytes()).ok()?;
    }
}

fn response(status: u16, header: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\n{header}content-length: {}\r\n\r\n{body}", body.len())
}

struct Counting {
    node: Node,
    port: u16,
}

impl Counting {
    /// `spec` has the keys of the egress, apart from `id` and `format`.
    fn new(spec: &str) -> Self {
        let port = free_port();
        let yaml = format!(
            "kind: fogfun.http.v1/ingress\nspec: {{id: counting/in, port: {port}}}\n---\n\
             kind: fogfun.http.v1/egress\nspec: {{id: counting/out, format: text, {spec}}}\n"
        );
        Self { node: Node::new(&node::example("counting"), &yaml, &[]), port }
    }

    fn start(spec: &str) -> Self {
        let mut counting = Self::new(spec);
        counting.node.start();
        counting
    }

    fn send(&self, id: &str, text: &str) {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        let head = "host: localhost\r\ncontent-type: text/plain\r\nconnection: close";
        let length = text.len();
        write!(
            stream,
            "POST /counting/count/{id} HTTP/1.1\r\n{head}\r\ncontent-length: {length}\r\n\r\n{text}"
        )
        .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 202"), "{answer}");
    }

    fn output(&self, arguments: &[&str]) -> String {
        let output = self.node.command(arguments);
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn wait_for_status(&self, text: &str) {
        wait_until(text, WAIT_MAX, || self.output(&["status", "--json"]).contains(text));
    }
}

#[test]
fn each_result_arrives_once_and_in_order_through_kills_and_bad_answers() {
    let turn = AtomicUsize::new(0);
    let server = Server::start(move |_| match turn.fetch_add(1, Ordering::Relaxed) % 23 {
        5 => String::new(),
        11 => "this is not HTTP\r\n\r\n".to_owned(),
        17 => response(503, "retry-after: 0\r\n", "later"),
        _ => response(200, "", "fine"),
    });
    let mut counting = Counting::start(&format!("url: 'http://127.0.0.1:{}/{{caller.id}}'", server.port));
    for number in 0..120 {
        counting.send(&(number % 4).to_string(), "x");
        if number % 30 == 29 {
            counting.node.kill();
            counting.node.start();
        }
    }
    wait_until("all results arrive", WAIT_MAX, || server.firsts().len() >= 120);
    for id in 0..4 {
        let bodies =
            server.firsts().into_iter().filter(|it| it.line == format!("POST /{id}")).map(|it| it.body);
        assert_eq!(
            bodies.collect::<Vec<_>>(),
            (1..=30).map(|count| format!("{count} x")).collect::<Vec<_>>()
        );
    }
}

#[test]
fn requests_share_a_connection_and_a_stop_repeats_none() {
    let server = Server::start(|_| response(200, "", "fine"));
    let url = format!("http://127.0.0.1:{}/to/{{caller.id}}?v={{value}}", server.port);
    let mut counting =
        Counting::start(&format!("url: '{url}', method: PUT, headers: {{Title: 'Of {{caller.id}}'}}"));
    (0..20).for_each(|_| counting.send("a%2Fb", "&"));
    wait_until("the results arrive", WAIT_MAX, || server.requests().len() == 20);
    counting.node.stop();
    assert_eq!(server.connections.load(Ordering::Relaxed), 1);
    counting.node.start();
    counting.send("a%2Fb", "last");
    wait_until("the last result arrives", WAIT_MAX, || server.requests().len() > 20);
    let requests = server.requests();
    assert_eq!(requests[20].body, "21 last");
    assert_eq!(requests[0].line, "PUT /to/a%2Fb?v=1%20%26");
    assert_eq!(requests[0].headers["Title"], "Of a/b");
    assert_eq!(requests[0].headers["Content-Type"], "text/plain; charset=utf-8");
}

#[test]
fn a_wrong_token_holds_the_results_and_never_shows_although_the_server_echoes_it() {
    let server = Server::start(|request| match request.headers["Authorization"].as_str() {
        "Bearer right" if request.body.ends_with("good") => response(204, "", ""),
        "Bearer right" => response(400, "", &format!("refused {request:?}")),
        _ => response(401, "", &format!("who is {} {}?", request.line, request.headers["Authorization"])),
    });
    let url = format!("http://127.0.0.1:{}/${{HOOK}}?p=inquery", server.port);
    let mut counting =
        Counting::new(&format!("url: '{url}', headers: {{Authorization: 'Bearer {{file:token}}'}}"));
    let token = counting.node.write_file("token", "infile\n");
    counting.node.start_with(&[("HOOK", "invariable")]);
    counting.node.wait_ready();
    counting.send("a", "bad");
    counting.send("a", "good");
    counting.wait_for_status("401 Unauthorized: who is POST /***?p=*** Bearer ***?");
    let mut shown = counting.output(&["status", "--json"]) + &counting.output(&["status", "--all"]);

    std::fs::remove_file(token).unwrap();
    counting.wait_for_status("token` cannot be read: No such file");

    counting.node.write_file("token", "right\n");
    wait_until("the results leave", WAIT_MAX, || server.requests().iter().any(|it| it.body == "2 good"));
    wait_until("the refused result is a dead letter", WAIT_MAX, || counting.node.dead_letters().len() == 1);
    shown += &(counting.output(&["dlq", "list", "--json"]) + &counting.node.log());
    for secret in ["infile", "invariable", "inquery"] {
        assert!(!shown.contains(secret), "{secret}: {shown}");
    }
}

#[test]
fn the_operator_sets_a_failing_result_aside_and_the_list_names_its_sender() {
    let server =
        Server::start(|request| response(if request.body == "1 poison" { 500 } else { 200 }, "", ""));
    let counting = Counting::start(&format!("url: 'http://127.0.0.1:{}/'", server.port));
    let add = || counting.output(&["dlq", "add", "counting/out"]);
    assert!(add().contains("no result of `counting/out` is failing"));
    counting.send("a", "poison");
    counting.send("a", "good");
    wait_until("the result is repeated", WAIT_MAX, || server.requests().len() >= 2);
    assert!(add().starts_with("new dead letters: 1"));
    wait_until("the next result leaves", WAIT_MAX, || server.requests().iter().any(|it| it.body == "2 good"));
    let list = counting.output(&["dlq", "list"]);
    assert!(list.contains("(from counting/count/a)"), "{list}");
}

#[test]
fn a_redirect_is_followed_only_within_its_server() {
    let other = Server::start(|_| response(200, "", ""));
    let elsewhere = format!("location: http://127.0.0.1:{}/\r\n", other.port);
    let server = Server::start(move |request| match request.line.as_str() {
        "POST /near" => response(308, "location: /new\r\n", ""),
        "POST /far" => response(307, &elsewhere, ""),
        _ => response(200, "", ""),
    });
    let url = format!("http://127.0.0.1:{}/{{caller.id}}", server.port);
    let counting = Counting::start(&format!("url: '{url}', headers: {{X-Key: hidden}}"));
    counting.send("near", "x");
    counting.send("far", "x");
    counting.wait_for_status(&format!("307 Temporary Redirect: to http://127.0.0.1:{}/", other.port));
    wait_until("the redirect is followed", WAIT_MAX, || {
        server
            .requests()
            .iter()
            .any(|it| it.line == "POST /new" && it.body == "1 x" && it.headers["X-Key"] == "hidden")
    });
    assert_eq!(other.connections.load(Ordering::Relaxed), 0);
}

#[test]
fn a_200_counts_whatever_its_body_does() {
    let server = Server::start(|request| match request.body.as_str() {
        "1 x" => response(200, "", &"long".repeat(100_000)),
        _ => "HTTP/1.1 200 X\r\ncontent-length: 9\r\n\r\nstalls".to_owned(),
    });
    let counting = Counting::start(&format!("url: 'http://127.0.0.1:{}/'", server.port));
    (0..3).for_each(|_| counting.send("a", "x"));
    wait_until("the results arrive", WAIT_MAX, || server.requests().len() >= 3);
    assert_eq!(server.requests().into_iter().map(|it| it.body).collect::<Vec<_>>(), ["1 x", "2 x", "3 x"]);
}

#[test]
fn a_status_line_decides_whatever_follows_it() {
    let server = Server::start(|request| match request.body.as_str() {
        "1 x" => response(200, "Content-Type : text/plain\r\nno colon\r\n", "ok"),
        "2 x" => response(200, "Content-Length: many\r\n", "ok"),
        _ => "HTTP/1.2  200 OK\n".to_owned(),
    });
    let counting = Counting::start(&format!("url: 'http://127.0.0.1:{}/'", server.port));
    (0..4).for_each(|_| counting.send("a", "x"));
    wait_until("the results arrive", WAIT_MAX, || server.requests().len() >= 4);
    assert_eq!(server.requests()[3].body, "4 x");
}

#[test]
fn a_repeat_has_a_new_connection_and_the_modules_own_headers_until_it_is_dropped() {
    let server = Server::start(|_| response(500, "", ""));
    let headers = r#"{API-key: a, Idempotency-Key: '"{idempotencyKey}"'}"#;
    let counting = Counting::start(&format!("url: 'http://127.0.0.1:{}/', headers: {headers}", server.port));
    counting.send("a", "x");
    wait_until("the result is repeated", WAIT_MAX, || server.requests().len() >= 2);
    assert!(server.connections.load(Ordering::Relaxed) >= 2);
    let headers = &server.requests()[1].headers;
    assert!(headers["API-key"] == "a" && headers["Idempotency-Key"].starts_with('"'), "{headers:?}");
    assert!(counting.output(&["messages", "drop", "counting/out"]).starts_with("waiting results: 1;"));
    let for_one_id = counting.output(&["messages", "drop", "counting/out", "--id", "a", "--yes"]);
    assert!(for_one_id.contains("leave out --id"), "{for_one_id}");
    assert_eq!(counting.output(&["messages", "drop", "counting/out", "--yes"]), "dropped: 1\n");
    assert!(counting.output(&["messages", "drop", "counting/out"]).contains("no such messages"));
}
