//! Compares the rate of an HTTP egress with that of a bare client that sends the same requests.
//!
//! ```text
//! node   orders → function → [worker, epochs, store, outbox] → egress ⇄ server
//! bare           the bytes of those requests, on as many connections ⇄ server
//! ```
//! The function is an endpoint in this process, and answers each order with a fixed reply of many records.
//! The bare client has a thread for each connection. It encodes nothing and stores nothing.
//!
//! `FOGFUN` names another binary than this build's. The file uses only the standard library, so
//! `rustc -O --edition 2024` compiles it in seconds for such a run.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a benchmark that cannot go on says so")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

const POINT: &str =
    r#"{"measurement":"climate","tags":{"room":"kitchen"},"fields":{"celsius":20.5,"humidity":48}}"#;
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Orders whose records are under way at once. Each goes to an id of its own.
const ORDERS_AHEAD: usize = 32;

#[derive(Clone, Copy)]
struct Load {
    format: &'static str,
    /// The time that the server takes for a request.
    delay: Duration,
    orders: usize,
    records_per_order: usize,
}

const LOADS: [Load; 3] = [
    Load { format: "json", delay: Duration::ZERO, orders: 300, records_per_order: 100 },
    Load { format: "json", delay: Duration::from_millis(5), orders: 50, records_per_order: 100 },
    Load { format: "influx", delay: Duration::ZERO, orders: 400, records_per_order: 500 },
];

fn main() {
    let runs = std::env::var("FOGFUN_BENCH_RUNS").map_or(5, |runs| runs.parse().unwrap());
    println!("| format | server's delay | records/s | bare client | ratio | records per request |");
    println!("|---|---|---|---|---|---|");
    for load in LOADS {
        let figures: Vec<Figures> = (0..runs).map(|_| compare(load)).collect();
        println!(
            "| `{}` | {} ms | {:.0} | {:.0} | {:.2} | {:.0} |",
            load.format,
            load.delay.as_millis(),
            median(&figures, |run| run.node_per_second),
            median(&figures, |run| run.bare_per_second),
            median(&figures, |run| run.node_per_second / run.bare_per_second),
            median(&figures, |run| run.records_per_request),
        );
    }
}

struct Figures {
    node_per_second: f64,
    bare_per_second: f64,
    records_per_request: f64,
}

fn median(runs: &[Figures], figure: impl Fn(&Figures) -> f64) -> f64 {
    let mut values: Vec<f64> = runs.iter().map(figure).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn compare(load: Load) -> Figures {
    let records = (load.orders * load.records_per_order) as f64;
    let server = Server::start(load.delay);
    let node_time = run_node(load, &server);
    let connections = server.take_requests();
    let requests: usize = connections.iter().map(Vec::len).sum();
    let bare_time = run_bare(&connections, server.port);
    Figures {
        node_per_second: records / node_time.as_secs_f64(),
        bare_per_second: records / bare_time.as_secs_f64(),
        records_per_request: records / requests as f64,
    }
}

/// Returns the time from the first order until the server has the last record.
fn run_node(load: Load, server: &Server) -> Duration {
    let reply = function_reply(load.records_per_order);
    let function_port = serve(move |_, _| reply.clone());
    let node = Node::start(load.format, function_port, server.port);
    let mut orders = wait_for(|| connect(node.port).ok());
    let begin = Instant::now();
    for order in 0..load.orders {
        server.await_records(order.saturating_sub(ORDERS_AHEAD) * load.records_per_order);
        let request = format!(
            "POST /bench/source/{order} HTTP/1.1\r\nhost: localhost\r\ncontent-type: text/plain\r\n\
             content-length: 2\r\n\r\ngo"
        );
        let answer = exchange(&mut orders, request.as_bytes());
        assert!(answer.starts_with(b"HTTP/1.1 202"), "{}", String::from_utf8_lossy(&answer));
    }
    server.await_records(load.orders * load.records_per_order);
    begin.elapsed()
}

fn run_bare(connections: &[Vec<Vec<u8>>], port: u16) -> Duration {
    let begin = Instant::now();
    thread::scope(|scope| {
        for requests in connections {
            scope.spawn(move || {
                let mut stream = connect(port).unwrap();
                for request in requests {
                    exchange(&mut stream, request);
                }
            });
        }
    });
    begin.elapsed()
}

struct Node {
    process: Child,
    directory: PathBuf,
    port: u16,
}

impl Node {
    fn start(format: &str, function_port: u16, server_port: u16) -> Self {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let directory = std::env::temp_dir().join(format!("fogfun-bench-{}", std::process::id()));
        let module = format!(
            "kind: io.statefun.endpoints.v2/http\n\
             spec: {{functions: bench/source, urlPathTemplate: 'http://127.0.0.1:{function_port}/'}}\n\
             ---\n\
             kind: fogfun.http.v1/ingress\n\
             spec: {{id: bench/in, port: {port}, targets: [bench/source]}}\n\
             ---\n\
             kind: fogfun.http.v1/egress\n\
             spec: {{id: bench/out, format: {format}, url: 'http://127.0.0.1:{server_port}/write'}}\n"
        );
        std::fs::create_dir(&directory).unwrap();
        std::fs::write(directory.join("module.yaml"), module).unwrap();
        let own_build = option_env!("CARGO_BIN_EXE_fogfun").map(String::from);
        let program = std::env::var("FOGFUN").ok().or(own_build).expect("FOGFUN names no binary");
        let mut command = Command::new(program);
        command.arg("run").arg(directory.join("module.yaml")).args(["--page", "off", "--data"]);
        let process = command.arg(directory.join("data")).stderr(Stdio::null()).spawn().unwrap();
        Self { process, directory, port }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        std::fs::remove_dir_all(&self.directory).unwrap();
    }
}

/// The answer of a remote function that sends `POINT` to the egress that many times.
fn function_reply(records: usize) -> Vec<u8> {
    const HAS_VALUE: &[u8] = &[0x10, 1];
    let value = [&field(1, b"application/json"), HAS_VALUE, &field(3, POINT.as_bytes())].concat();
    let egress_message = [field(1, b"bench"), field(2, b"out"), field(3, &value)].concat();
    let from_function = field(100, &field(4, &egress_message).repeat(records));
    let head = format!(
        "HTTP/1.1 200 OK\r\ncontent-type: application/octet-stream\r\ncontent-length: {}\r\n\r\n",
        from_function.len()
    );
    [head.into_bytes(), from_function].concat()
}

/// A field of protobuf that holds bytes or a message.
fn field(number: usize, content: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for mut varint in [number << 3 | 2, content.len()] {
        while varint >= 0x80 {
            encoded.push(varint.to_le_bytes()[0] | 0x80);
            varint >>= 7;
        }
        encoded.push(varint.to_le_bytes()[0]);
    }
    encoded.extend(content);
    encoded
}

/// Answers each request with 204, and keeps it.
struct Server {
    port: u16,
    received: Arc<Mutex<Received>>,
}

#[derive(Default)]
struct Received {
    records: usize,
    requests_by_connection: Vec<Vec<Vec<u8>>>,
}

impl Server {
    fn start(delay: Duration) -> Self {
        let received = Arc::new(Mutex::new(Received::default()));
        let shared = Arc::clone(&received);
        let port = serve(move |connection, request| {
            thread::sleep(delay);
            let records = std::str::from_utf8(&request).unwrap().matches("celsius").count();
            let mut received = shared.lock().unwrap();
            received.records += records;
            let connections = received.requests_by_connection.len().max(connection + 1);
            received.requests_by_connection.resize_with(connections, Vec::new);
            received.requests_by_connection[connection].push(request);
            b"HTTP/1.1 204 No Content\r\n\r\n".to_vec()
        });
        Self { port, received }
    }

    fn await_records(&self, count: usize) {
        wait_for(|| (self.received.lock().unwrap().records >= count).then_some(()));
    }

    fn take_requests(&self) -> Vec<Vec<Vec<u8>>> {
        std::mem::take(&mut self.received.lock().unwrap().requests_by_connection)
    }
}

/// Serves HTTP with a thread for each connection, and returns the port. `answer` gets the connection's
/// number and the request.
fn serve(answer: impl Fn(usize, Vec<u8>) -> Vec<u8> + Clone + Send + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for (connection, stream) in listener.incoming().enumerate() {
            let answer = answer.clone();
            let mut stream = BufReader::new(stream.unwrap());
            stream.get_ref().set_nodelay(true).unwrap();
            thread::spawn(move || {
                while let Some(request) = read_message(&mut stream) {
                    if stream.get_mut().write_all(&answer(connection, request)).is_err() {
                        break;
                    }
                }
            });
        }
    });
    port
}

fn connect(port: u16) -> std::io::Result<BufReader<TcpStream>> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_nodelay(true)?;
    Ok(BufReader::new(stream))
}

fn exchange(stream: &mut BufReader<TcpStream>, request: &[u8]) -> Vec<u8> {
    stream.get_mut().write_all(request).unwrap();
    read_message(stream).expect("the connection has ended")
}

/// Reads head and body of a request or an answer. Returns `None` when the connection has ended.
fn read_message(stream: &mut BufReader<TcpStream>) -> Option<Vec<u8>> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head).ok()? == 0 {
            return None;
        }
    }
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    let length = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"));
    let body_bytes: usize = length.map_or(0, |(_, value)| value.parse().unwrap());
    let head_bytes = head.len();
    let mut message = head.into_bytes();
    message.resize(head_bytes + body_bytes, 0);
    stream.read_exact(&mut message[head_bytes..]).ok()?;
    Some(message)
}

fn wait_for<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(Instant::now() < deadline, "the node does not answer, or its records do not arrive");
        thread::sleep(Duration::from_millis(2));
    }
}
