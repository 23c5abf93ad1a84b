//! Tests the server against loopback clients that each misbehave in one way. The tests act as the workers.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::OfferOutcome;
use fogfun_core::function::testing::Nothing;
use fogfun_http::connector::{AcceptRequest, PostedRecord};
use fogfun_http::server::{HEAD_BYTES_MAX, Timeouts};
use fogfun_module::{Module, Specification};
use smol::Timer;

use super::*;

const YAML: &str = "\
kind: fogfun.http.v1/ingress
spec: {id: test/records, port: 1, payloadBytesMax: 4000, waitMax: 10 min}
---
kind: io.statefun.playground.v1/egress
spec: {port: 2, topics: [greetings]}
---
kind: fogfun.http.v1/ingress
spec: {id: test/webhooks, port: 3, allowGet: true, payloadBytesMax: 4000}
";

/// A timeout that a passing test never reaches, even on a slow machine.
const LONG: Duration = Duration::from_secs(30);
const SHORT: Duration = Duration::from_millis(100);

const LONG_TIMEOUTS: Timeouts = Timeouts { head: LONG, body: LONG, write: LONG, commit: LONG };

/// A server, its inbox, and where it listens.
struct Rig {
    executor: Rc<LocalExecutor<'static>>,
    inbox: Arc<Inbox<ShellEvent>>,
    server: HttpPorts,
    ports: Vec<u16>,
    events: VecDeque<ShellEvent>,
}

impl Rig {
    fn new(times: Timeouts) -> Self {
        let specification = Specification::parse("module.yaml", YAML, &|_| None);
        let module = Module::new().function("test/fridge", || Nothing);
        let linked = specification.and_then(|specification| Application::link(module, specification));
        let application = Arc::new(linked.unwrap_or_else(|errors| panic!("{errors}")));
        let executor = Rc::new(LocalExecutor::new());
        let inbox = Arc::new(Inbox::default());
        let mut server =
            HttpPorts::new(Arc::clone(&application), SizeLimits::DEFAULT, 7, &executor, Arc::clone(&inbox));
        let shared = Rc::get_mut(&mut server.shared).unwrap();
        Rc::get_mut(&mut shared.server).unwrap().times = times;
        let mut ports = Vec::new();
        for (_, config) in &application.connectors_of_kind::<HttpConfig>() {
            let listener = Async::<TcpListener>::bind(([127, 0, 0, 1], 0)).unwrap();
            ports.push(listener.get_ref().local_addr().unwrap().port());
            server.serve(Arc::clone(config), listener);
        }
        Self { executor, inbox, server, ports, events: VecDeque::new() }
    }

    /// Runs the server until `holds` returns true.
    fn run_until(&mut self, mut holds: impl FnMut(&mut Self) -> bool) {
        let begin = std::time::Instant::now();
        while !holds(self) {
            assert!(begin.elapsed() < LONG, "{:?}", self.server.status());
            let executor = Rc::clone(&self.executor);
            smol::block_on(executor.run(async { Timer::after(Duration::from_millis(1)).await }));
            self.inbox.take(&mut self.events);
        }
    }

    fn next_taken(&mut self) -> (u64, PostedRecord) {
        let mut found = None;
        self.run_until(|rig| {
            while let Some(event) = rig.events.pop_front() {
                if let ShellEvent::DriverMessage { message, .. } = event {
                    let AcceptRequest { request, record } = message.get().unwrap();
                    found = Some((*request, record.clone()));
                    return true;
                }
            }
            false
        });
        found.unwrap()
    }

    /// Starts a client that sends `request` and reads until the connection closes.
    fn client(&self, port: usize, request: impl Into<Vec<u8>>) -> Client {
        let port = self.ports[port];
        let request = request.into();
        let (sender, came) = mpsc::channel();
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(LONG)).unwrap();
        // The socket holds the whole request before the server runs, so no short timeout can precede it.
        stream.write_all(&request).unwrap();
        let thread = std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = stream.read(&mut bytes) {
                if sender.send(String::from_utf8_lossy(&bytes[..count]).into_owned()).is_err() {
                    return;
                }
            }
        });
        Client { came, heard: String::new(), thread: Some(thread) }
    }

    fn hears(&mut self, client: &mut Client, text: &str) {
        self.run_until(|_| {
            client.heard.extend(client.came.try_iter());
            client.heard.contains(text) || client.thread.as_ref().unwrap().is_finished()
        });
        client.heard.extend(client.came.try_iter());
        assert!(client.heard.contains(text), "`{text}` is not in: {}", client.heard);
    }

    fn sees_the_end(&mut self, client: &mut Client) {
        self.run_until(|_| client.thread.as_ref().unwrap().is_finished());
        client.heard.extend(client.came.try_iter());
    }

    fn count(&self, name: &str) -> u64 {
        serde_json::json!(self.server.status())[name].as_u64().unwrap()
    }
}

struct Client {
    came: mpsc::Receiver<String>,
    heard: String,
    thread: Option<JoinHandle<()>>,
}

const PATH: &str = "/test/fridge/1";

fn post(path: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("POST {path} HTTP/1.1\r\nhost: x\r\ncontent-length: {length}\r\n{headers}\r\n{body}")
}

const TEXT: &str = "content-type: text/plain\r\n";
const WAIT: &str = "content-type: text/plain\r\nprefer: wait=20\r\n";

#[test]
fn a_record_is_accepted_when_its_worker_says_so_and_not_before() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let mut client = rig.client(0, post(PATH, TEXT, "hi"));
    let (request, record) = rig.next_taken();
    assert_eq!(record.target.to_string(), "test/fridge/1");
    assert_eq!((record.value, record.reply_to, record.headers), ("hi".into(), None, None));
    rig.run_until(|rig| rig.count("requests_under_way") == 1);
    assert!(client.came.try_recv().is_err(), "the worker has not answered yet");
    assert_eq!(rig.count("body_bytes_under_way"), 2);
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    rig.hears(&mut client, "HTTP/1.1 202 Accepted\r\n");
    assert!(client.heard.ends_with("\r\n\r\n{\"status\":\"accepted\"}\n"), "{}", client.heard);
    assert_eq!((rig.count("accepted"), rig.count("requests_under_way")), (1, 0));
    assert_eq!(rig.count("body_bytes_under_way"), 0);
}

#[test]
fn a_webhook_arrives_as_json_and_counts_at_that_size() {
    const FORM: &str = "content-type: application/x-www-form-urlencoded\r\n";
    let json = r#"{"hum":"45","temp":"21.38"}"#;
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let get = format!("GET {PATH}?hum=45&temp=21.38 HTTP/1.0\r\ncontent-length: 0\r\n\r\n");
    for request in [get, post(PATH, FORM, "hum=45&temp=21.38")] {
        let mut client = rig.client(2, request);
        let (request, record) = rig.next_taken();
        assert_eq!(record.value, TypedValue::new("application/json", json.as_bytes()));
        assert_eq!(rig.count("body_bytes_under_way"), json.len() as u64);
        exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
        rig.hears(&mut client, "202 Accepted");
    }
    let mut client = rig.client(2, post(PATH, FORM, &format!("a={}", "%01".repeat(1000))));
    rig.hears(&mut client, "the limit is 4000 bytes");
    let mut client = rig.client(2, format!("PUT {PATH} HTTP/1.0\r\n\r\n"));
    rig.hears(&mut client, "allow: GET, POST\r\n");
}

#[test]
fn repeats_and_refusals_are_reported() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let request = post(PATH, &format!("{TEXT}idempotency-key: k\r\n"), "");
    let mut client = rig.client(0, [request.as_str(), &request].concat());
    let (first, record) = rig.next_taken();
    assert_eq!(record.idempotency, Some((b"k".to_vec(), 32)));
    exchange::taken(&rig.server.shared, first, OfferOutcome::Repeated);
    rig.hears(&mut client, "{\"status\":\"repeated\"}");
    let (second, _) = rig.next_taken();
    exchange::taken(&rig.server.shared, second, OfferOutcome::Refused("the account is full".into()));
    rig.hears(&mut client, "503 Service Unavailable");
    rig.hears(&mut client, "the account is full");
    assert!(client.heard.contains("retry-after: 1\r\n"), "{}", client.heard);
    assert_eq!(rig.count("connections_opened"), 1, "it is kept alive");
}

#[test]
fn a_reused_key_gets_422() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let mut client = rig.client(0, post(PATH, &format!("{TEXT}idempotency-key: k\r\n"), ""));
    let (request, _) = rig.next_taken();
    exchange::taken(&rig.server.shared, request, OfferOutcome::Reused);
    rig.hears(&mut client, "422 Unprocessable Entity");
    rig.hears(&mut client, "give each new request a new key");
}

#[test]
fn a_waiting_client_gets_the_reply() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    for reply_first in [false, true] {
        let mut client = rig.client(0, post(PATH, WAIT, "hi"));
        let (request, record) = rig.next_taken();
        let waiter = record.reply_to.unwrap();
        assert_eq!(waiter.function_type(), &REPLY_TYPE);
        if reply_first {
            // The replying worker learns of the commit before the accepting worker does.
            rig.server.handle_reply(waiter.id(), &"hello".into());
            rig.hears(&mut client, "HTTP/1.1 200 OK\r\n");
            exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
        } else {
            exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
            rig.run_until(|rig| rig.count("requests_under_way") == 1);
            rig.server.handle_reply(waiter.id(), &"hello".into());
            rig.hears(&mut client, "HTTP/1.1 200 OK\r\n");
        }
        rig.hears(&mut client, "\r\n\r\nhello");
        assert!(client.heard.contains("preference-applied: wait=20\r\n"), "{}", client.heard);
        rig.run_until(|rig| rig.count("requests_under_way") == 0);
        rig.server.handle_reply(waiter.id(), &"again".into());
    }
    rig.server.handle_reply("0000000000000008-0", &"of another start".into());
    rig.server.handle_reply("nonsense", &"".into());
    assert_eq!((rig.count("replied"), rig.count("replies_unclaimed")), (2, 4));
    assert_eq!(rig.count("answers_unheard"), 0);
}

#[test]
fn a_waiting_client_gets_202_if_no_reply_comes() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let mut client = rig.client(0, post(PATH, &WAIT.replace("20", "1"), "hi"));
    let (request, _) = rig.next_taken();
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    rig.hears(&mut client, "HTTP/1.1 202 Accepted\r\n");
    assert!(client.heard.contains("preference-applied: wait=1\r\n"), "{}", client.heard);
    assert_eq!(rig.count("requests_under_way"), 0);
}

#[test]
fn a_waiting_client_that_hangs_up_frees_its_connection() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let mut stream = TcpStream::connect(("127.0.0.1", rig.ports[0])).unwrap();
    stream.write_all(post(PATH, &WAIT.replace("20", "600"), "hi").as_bytes()).unwrap();
    let (request, _) = rig.next_taken();
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);

    drop(stream);
    rig.run_until(|rig| rig.count("connections_open") == 0);
    assert_eq!((rig.count("accepted"), rig.count("requests_under_way")), (1, 0));
}

#[test]
fn a_request_times_out_if_the_store_stalls() {
    let mut rig = Rig::new(Timeouts { commit: SHORT, ..LONG_TIMEOUTS });
    let mut client = rig.client(0, post(PATH, TEXT, "hi"));
    let (request, _) = rig.next_taken();
    rig.hears(&mut client, "503 Service Unavailable");
    rig.hears(&mut client, "idempotency-key");
    assert_eq!(rig.count("requests_under_way"), 1, "its worker still owes an answer");
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    assert_eq!((rig.count("requests_under_way"), rig.count("answers_unheard")), (0, 1));
}

#[test]
fn a_client_that_goes_away_leaves_nothing_behind() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let stream = TcpStream::connect(("127.0.0.1", rig.ports[0])).unwrap();
    (&stream).write_all(post(PATH, WAIT, "hi").as_bytes()).unwrap();
    let (request, record) = rig.next_taken();
    drop(stream);
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    rig.server.handle_reply(record.reply_to.unwrap().id(), &"hello".into());
    rig.run_until(|rig| rig.count("connections_open") == 0);
    assert_eq!((rig.count("requests_under_way"), rig.count("body_bytes_under_way")), (0, 0));
}

#[test]
fn a_complete_request_counts_although_its_client_has_closed() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let whole = post(PATH, TEXT, "hi");
    let send = |bytes: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", rig.ports[0])).unwrap();
        stream.write_all(bytes.as_bytes()).unwrap();
        stream
    };
    drop(send(&whole[..whole.len() - 1]));
    drop(send(&whole));
    let half_closed = send(&whole);
    half_closed.shutdown(std::net::Shutdown::Write).unwrap();
    for _ in 0..2 {
        let (request, _) = rig.next_taken();
        exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    }
    rig.run_until(|rig| rig.count("connections_open") == 0);
    assert_eq!((rig.count("accepted"), rig.count("refused")), (2, 1));
    assert!(std::io::read_to_string(half_closed).unwrap().starts_with("HTTP/1.1 202"));
}

#[test]
fn a_body_beyond_the_bound_is_refused() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let announced = format!("POST {PATH} HTTP/1.1\r\nhost: x\r\ncontent-length: 4001\r\n{TEXT}\r\n");
    let mut client = rig.client(0, announced);
    rig.hears(&mut client, "413 Payload Too Large");
    rig.hears(&mut client, "the limit is 4000 bytes");
    let chunk = format!("800\r\n{}\r\n", "x".repeat(0x800));
    let chunked =
        format!("POST {PATH} HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n{TEXT}\r\n{chunk}{chunk}");
    let mut client = rig.client(0, chunked);
    rig.hears(&mut client, "413 Payload Too Large");
    let mut client = rig.client(0, post(PATH, TEXT, &"x".repeat(4000)));
    let (request, record) = rig.next_taken();
    assert_eq!(record.value.get::<String>().unwrap().len(), 4000);
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    rig.hears(&mut client, "202 Accepted");
    assert_eq!(rig.count("refused"), 2);
}

#[test]
fn a_chunked_body_and_one_that_is_announced_are_read() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let chunked = format!(
        "POST {PATH} HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n{TEXT}\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n"
    );
    let _client = rig.client(0, chunked);
    assert_eq!(rig.next_taken().1.value, "hello".into());
    let expecting =
        format!("POST {PATH} HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\nexpect: 100-continue\r\n{TEXT}\r\n");
    let mut client = rig.client(0, expecting);
    rig.hears(&mut client, "HTTP/1.1 100 Continue");
}

#[test]
fn bodies_under_way_are_bounded() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let body = "x".repeat(4000);
    let mut clients = [0, 1].map(|_| rig.client(0, post(PATH, TEXT, &body)));
    let taken = [rig.next_taken().0, rig.next_taken().0];
    let mut third = rig.client(0, post(PATH, TEXT, &body));
    rig.hears(&mut third, "503 Service Unavailable");
    rig.hears(&mut third, "too many bodies");
    for request in taken {
        exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    }
    for client in &mut clients {
        rig.hears(client, "202 Accepted");
    }
    let mut fourth = rig.client(0, post(PATH, TEXT, &body));
    let (request, _) = rig.next_taken();
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    rig.hears(&mut fourth, "202 Accepted");
    assert_eq!(rig.count("unavailable"), 1);
}

#[test]
fn connections_are_bounded_and_idle_ones_end() {
    let mut rig = Rig::new(Timeouts { head: Duration::from_secs(2), ..LONG_TIMEOUTS });
    let idle: Vec<Client> = (0..CONNECTIONS_MAX.get()).map(|_| rig.client(0, "")).collect();
    rig.run_until(|rig| rig.count("connections_open") == CONNECTIONS_MAX.get() as u64);
    let mut beyond = rig.client(0, "");
    rig.hears(&mut beyond, "HTTP/1.1 503 Service Unavailable\r\n");
    rig.sees_the_end(&mut beyond);
    assert!(beyond.heard.ends_with("\r\n\r\nall connections are in use\n"), "{}", beyond.heard);
    for mut client in idle {
        rig.sees_the_end(&mut client);
    }
    assert_eq!((rig.count("connections_open"), rig.count("connections_refused")), (0, 1));
    assert!(rig.server.status().last_refusal.ends_with("connections are in use"));
}

#[test]
fn clients_with_keep_alive_leave_a_connection_for_the_others() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let mut kept = Vec::new();
    for _ in 0..2 * CONNECTIONS_MAX.get() {
        let mut client = rig.client(0, post(PATH, TEXT, "hi"));
        let (request, _) = rig.next_taken();
        exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
        rig.hears(&mut client, "\"accepted\"");
        if client.heard.contains("connection: close") {
            rig.sees_the_end(&mut client);
        } else {
            kept.push(client);
        }
    }
    assert_eq!((kept.len(), rig.count("connections_refused")), (CONNECTIONS_MAX.get() / 4 * 3, 0));
}

#[test]
fn a_slow_loris_ends_at_the_head_and_at_the_body() {
    let mut rig = Rig::new(Timeouts { head: SHORT, body: SHORT, ..LONG_TIMEOUTS });
    let mut at_the_head = rig.client(0, "POST /test/fridge/1 HTTP/1.1\r\nhost:");
    rig.sees_the_end(&mut at_the_head);
    let begun = format!("POST {PATH} HTTP/1.1\r\nhost: x\r\ncontent-length: 10\r\n{TEXT}\r\nx");
    let mut at_the_body = rig.client(0, begun);
    rig.hears(&mut at_the_body, "408 Request Timeout");
    rig.sees_the_end(&mut at_the_body);
    assert_eq!((rig.count("connections_open"), rig.count("body_bytes_under_way")), (0, 0));
}

#[test]
fn a_client_that_takes_no_answer_is_closed() {
    let mut rig = Rig::new(Timeouts { write: SHORT, ..LONG_TIMEOUTS });
    let stream = TcpStream::connect(("127.0.0.1", rig.ports[0])).unwrap();
    rustix::net::sockopt::set_socket_recv_buffer_size(&stream, 4096).unwrap();
    let text = "x".repeat(8 << 20);
    (&stream).write_all(post(PATH, WAIT, "hi").as_bytes()).unwrap();
    let (request, record) = rig.next_taken();
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    rig.server.handle_reply(record.reply_to.unwrap().id(), &text.as_str().into());
    rig.run_until(|rig| rig.count("connections_open") == 0);
    assert_eq!(rig.count("connections_closed_for_not_reading"), 1);
    drop(stream);
}

#[test]
fn a_malformed_request_is_rejected() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    for (request, answer) in [
        ("SSH-2.0-OpenSSH\r\n\r\n".to_owned(), "400 Bad Request"),
        (format!("POST {PATH} HTTP/1.1\r\nx: {}\r\n\r\n", "y".repeat(HEAD_BYTES_MAX)), "431"),
        (format!("POST {PATH} HTTP/1.1\r\nhost: x\r\n{}\r\n", "x: y\r\n".repeat(101)), "431"),
        (format!("POST {PATH} HTTP/1.1\r\n{}\r\n", "x: y\r\n".repeat(101)), "too many or too long headers"),
        (format!("GET {PATH} HTTP/1.1\r\nhost: x\r\n\r\n"), "allow: POST\r\n"),
        (format!("POST {PATH}ID=1&a=b HTTP/1.1\r\nhost: x\r\n\r\n"), "without a `?`"),
        (post("/test/frigde/1", TEXT, "hi"), "did you mean `test/fridge`?"),
    ] {
        let mut client = rig.client(0, request);
        rig.hears(&mut client, answer);
    }
    assert_eq!(rig.count("requests_under_way"), 0);
    assert!(
        rig.events.iter().all(|event| matches!(event, ShellEvent::Alarm { .. })),
        "no worker hears of it"
    );
}

#[test]
fn a_refusal_is_logged_and_shown_without_the_fields_of_its_request() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    for (count, (request, expected)) in (1..).zip([
        (post("/test/frigde/1?key=secret", TEXT, "hi"), "`POST /test/frigde/1` got 404: no function"),
        (format!("POST {PATH}KEY=secret&a=b HTTP/1.0\r\n\r\n"), "`POST /test/fridge/1KEY` got 400: fields"),
        (format!("GET {PATH}?at=1 2 HTTP/1.0\r\n\r\n"), "a request cannot be read"),
    ]) {
        let _client = rig.client(0, request);
        rig.run_until(|rig| !rig.events.is_empty());
        let Some(ShellEvent::Alarm { kind: AlarmKind::HttpRefused, text }) = rig.events.pop_front() else {
            panic!("no alarm for {expected}")
        };
        let text = text.to_string();
        assert!(text.starts_with(&format!("test/records: {expected}")) && !text.contains("secret"), "{text}");
        let status = rig.server.status();
        assert_eq!((status.last_refusal, status.refused), (text, count));
    }
}

#[test]
fn a_playground_fetches_each_record_once() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let record = br#"{"topic":"greetings","payload":"hello"}"#;
    let value = TypedValue::new("io.statefun.playground/EgressRecord", &record[..]);
    rig.server.shared.queues.borrow_mut().push(&value).unwrap();
    assert!(rig.server.shared.queues.borrow_mut().push(&"hello".into()).is_err());
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n");
    let mut client = rig.client(1, [get("/greetings"), get("/greetings"), get("/greeting")].concat());
    rig.hears(&mut client, "\r\n\r\nhello");
    rig.hears(&mut client, "no records are waiting in `greetings`");
    rig.hears(&mut client, "did you mean `greetings`?");
    assert!(client.heard.starts_with("HTTP/1.1 200 OK\r\n"), "{}", client.heard);
    assert_eq!(client.heard.matches("HTTP/1.1 404 Not Found\r\n").count(), 2, "{}", client.heard);
    let mut client = rig.client(1, post("/greetings", TEXT, ""));
    rig.hears(&mut client, "404 Not Found");
    assert_eq!((rig.count("fetched"), rig.count("fetchable_dropped")), (1, 1));
}

#[test]
fn a_stop_answers_what_is_under_way_and_closes_the_rest() {
    let mut rig = Rig::new(LONG_TIMEOUTS);
    let mut idle = rig.client(0, "");
    let begun = format!("POST {PATH} HTTP/1.1\r\nhost: x\r\ncontent-length: 10\r\n{TEXT}\r\nx");
    let mut reading = rig.client(0, begun);
    let mut waiting = rig.client(0, post(PATH, WAIT, "hi"));
    let (accepted, _) = rig.next_taken();
    exchange::taken(&rig.server.shared, accepted, OfferOutcome::Accepted);
    let mut uncommitted = rig.client(0, post(PATH, TEXT, "hi"));
    let (request, _) = rig.next_taken();
    rig.run_until(|rig| rig.count("connections_open") == 4 && rig.count("body_bytes_under_way") == 3);
    rig.server.handle_stop();
    rig.hears(&mut reading, "503 Service Unavailable");
    rig.hears(&mut waiting, "202 Accepted");
    for client in [&mut idle, &mut reading, &mut waiting] {
        rig.sees_the_end(client);
    }
    assert!(rig.server.delays_stop() && idle.heard.is_empty());
    exchange::taken(&rig.server.shared, request, OfferOutcome::Accepted);
    rig.hears(&mut uncommitted, "202 Accepted");
    rig.sees_the_end(&mut uncommitted);
    rig.run_until(|rig| !rig.server.delays_stop());
    let ends = |event: &ShellEvent| matches!(event, ShellEvent::Served);
    rig.run_until(|rig| rig.events.iter().any(ends));
    assert!(TcpStream::connect(("127.0.0.1", rig.ports[0])).is_err(), "the port is closed");
}

#[test]
fn a_port_that_is_taken_is_reported_with_what_to_do() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap();
    let error = Async::<TcpListener>::bind(listen).unwrap_err();
    let text = refusal_to_listen("test/records", listen, &error);
    for part in ["`test/records`", &listen.to_string(), "in use", "choose another `port`"] {
        assert!(text.contains(part), "{text}");
    }
}
