//! The cost of a remote function: compares a node with its HTTP client alone, on the same endpoint.
//!
//! `cargo bench --bench remote` prints, for trivial endpoints in this process:
//! - invocations per second of a board without MQTT and of the client alone ([`calls`]), with batches of 1
//!   and of up to 10; bytes on the wire; and the ratio. `-- --batch 1` or `-- --batch 10` runs only that
//!   case.
//! - calls per second of the client, and records per second through a whole node with a broker (QoS 1).
//!
//! `-- --python PORT` repeats the broker case for a process that serves `bench/count` with StateFun's Python
//! SDK (`benches/support/functions.py`), and adds latencies at 100 and 500 records per second with QoS 2.
//! `-- --program` only measures Python functions that the node starts: records per second, and CPU time per
//! record of program and node. `-- --program OLD NEW` compares virtual environments, each with a wheel
//! installed. `-- --socket` only compares the node's own socket with HTTP on loopback.
//! Figures are medians of `FOGFUN_BENCH_RUNS` (5) runs.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a benchmark that cannot go on says so"
)]

mod bed;
mod calls;
#[path = "../tests/support/mod.rs"]
mod rig;
mod support;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use calls::endpoint::Endpoint as TrivialEndpoint;
use calls::{Figures, Load as CallLoad, bare, node};
use fogfun::fake::endpoint::Endpoint;
use fogfun::remote::request::encode_request;
use fogfun::state::value::{Envelope, StateValue};
use fogfun::{Address, Context, FunctionError, MqttRecord, PersistedValue, TypeName, TypedValue, Value};
use rig::fetched::{Server, python_sdk};
use rig::mosquitto::{Mosquitto, Tuning};
use rig::wire::Qos;
use support::load::Load;
use support::median;
use support::relay::{FUNCTIONS, Installation, Kind, Relay};

const RECORDS: u64 = 20_000;
/// Short turns keep the two sides of a comparison close in time.
const PROGRAM_RECORDS: u64 = 5_000;
/// One record for each id, so that all have state.
const PROGRAM_WARM_UP: u64 = 1_000;
/// The functions of `functions.py`.
const PROGRAM_FUNCTIONS: [&str; 3] = ["sdk", "json", "async"];
const WARM_UP: u64 = 2_000;
const UNDER_WAY: u64 = 500;
const LOADS: [CallLoad; 2] = [CallLoad { batch: 1, calls: 100_000 }, CallLoad { batch: 10, calls: 50_000 }];
const PACES: [(u32, u32); 2] = [(100, 500), (500, 2_500)];

const COUNT: PersistedValue<i64> = PersistedValue::new("count");
const OUT: TypeName = TypeName::from_static("bench/out");

/// Counts, and publishes the count with the message.
fn count(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    let topic = format!("out/{}", context.self_address().id());
    context.egress(&OUT, MqttRecord::new(topic, format!("{count} {}", message.get::<String>()?)))
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let port = |at: usize| arguments[at + 1].parse().expect("--python takes a port");
    let python = arguments.iter().position(|argument| argument == "--python").map(port);
    let runs = support::runs();
    if let Some(at) = arguments.iter().position(|argument| argument == "--program") {
        let environments = arguments[at + 1..].iter().take_while(|argument| !argument.starts_with('-'));
        return programs(
            environments.map(|path| Installation::in_environment(Path::new(path))).collect(),
            runs,
        );
    }
    if arguments.iter().any(|argument| argument == "--socket") {
        return socket_beside_http(runs);
    }
    let endpoint = TrivialEndpoint::start();
    let only = arguments.iter().position(|argument| argument == "--batch").map(|at| &arguments[at + 1]);
    for load in LOADS {
        if only.is_none_or(|batch| *batch == load.batch.to_string()) {
            in_process(&endpoint, load, runs);
        }
    }
    if only.is_some() {
        return;
    }
    let trivial = rig::http::serve_functions(|| {
        Endpoint::new(|_| Some(Box::new(count)), vec![("count", i64::TYPENAME)])
    });
    throughput("trivial", trivial, runs);
    if let Some(port) = python {
        throughput("Python", port, runs);
        latency(port, runs);
    }
}

fn in_process(endpoint: &TrivialEndpoint, load: CallLoad, runs: usize) {
    let mut of_node = Vec::new();
    let mut of_bare = Vec::new();
    for _ in 0..runs {
        let (figures, requests) = node::run(endpoint, load);
        of_node.push(figures);
        of_bare.push(bare::run(endpoint, load, &requests));
    }
    println!(
        "at most {} invocations a call, without sockets but the client's, medians of {runs}:",
        load.batch
    );
    for (name, figures) in [("node", &of_node), ("bare", &of_bare)] {
        let of = |field: fn(&Figures) -> f64| median(&mut figures.iter().map(field).collect::<Vec<_>>());
        println!(
            "  {name}: {:.0} invocations/s, {:.0} calls/s, {:.2} invocations a call, {:.0} B out and {:.0} B in an invocation; \
             {:.2} µs of its thread each, {:.2} of a CPU, the endpoint {:.2}",
            of(|run| run.invocations_per_second),
            of(|run| run.calls_per_second),
            of(|run| run.invocations_per_call),
            of(|run| run.bytes_sent),
            of(|run| run.bytes_received),
            of(|run| run.own_micros),
            of(|run| run.own_share),
            of(|run| run.endpoint_share),
        );
    }
    let ratios = |of: fn(&Figures, &Figures) -> f64| -> Vec<f64> {
        of_node.iter().zip(&of_bare).map(|(node, bare)| of(node, bare)).collect()
    };
    let speeds = ratios(|node, bare| node.invocations_per_second / bare.invocations_per_second);
    let mut times = ratios(|node, bare| bare.own_micros / node.own_micros);
    println!(
        "  ratio {:.2}, of time on a CPU {:.2} (all: {speeds:.2?})",
        median(&mut speeds.clone()),
        median(&mut times)
    );
}

fn throughput(name: &str, port: u16, runs: usize) {
    let mut bare = Vec::new();
    let mut node = Vec::new();
    let mut ratios = Vec::new();
    let mut bytes = 0.0;
    for _ in 0..runs {
        let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
        let (calls, bytes_of_call) = bare_calls(port);
        let relay = Relay::start(Kind::Remote(port), &broker, Qos::AtLeastOnce);
        let mut load = Load::connect(broker.port, Qos::AtLeastOnce);
        load.closed_loop(WARM_UP, UNDER_WAY);
        let took = load.closed_loop(RECORDS, UNDER_WAY);
        drop(relay);
        let records = RECORDS as f64 / took.as_secs_f64();
        bare.push(calls);
        node.push(records);
        ratios.push(records / calls);
        bytes = bytes_of_call;
    }
    println!(
        "{name}: bare {:.0} calls/s ({bytes:.0} B of bodies each), node {:.0} records/s, ratio {:.2}",
        median(&mut bare),
        median(&mut node),
        median(&mut ratios)
    );
}

/// Alternates the installations, so that all meet the same background load. Ratios are to the first.
fn programs(mut installations: Vec<Installation>, runs: usize) {
    if installations.is_empty() {
        installations.push(this_checkout());
    }
    let installations = &*installations.leak();
    for function in PROGRAM_FUNCTIONS {
        let round = |_| installations.iter().map(|it| Turn::take(Kind::Program(it, function))).collect();
        let rounds: Vec<Vec<Turn>> = (0..runs).map(round).collect();
        println!("function `{function}`, medians of {runs}:");
        for (index, installation) in installations.iter().enumerate() {
            let of = |figure: fn(&Turn, &Turn) -> f64| {
                median(&mut rounds.iter().map(|turns| figure(&turns[index], &turns[0])).collect::<Vec<_>>())
            };
            println!(
                "  {}: {:.0} records/s (ratio {:.2}); CPU per record: program {:.0} µs (ratio {:.2}), node {:.0} µs",
                installation.python.display(),
                of(|turn, _| turn.records_per_second),
                of(|turn, first| turn.records_per_second / first.records_per_second),
                of(|turn, _| turn.program_micros),
                of(|turn, first| turn.program_micros / first.program_micros),
                of(|turn, _| turn.node_micros),
            );
        }
    }
}

/// Alternates the two ways to serve one Python function, so that both meet the same background load.
fn socket_beside_http(runs: usize) {
    let installation = &*Box::leak(Box::new(this_checkout()));
    let mut command = Command::new(&installation.python);
    command.arg(FUNCTIONS);
    let mut server = Server::new(command);
    server.start();
    let rate = |kind| Turn::take(kind).records_per_second;
    let mut ratios = Vec::new();
    for _ in 0..runs {
        let socket = rate(Kind::Program(installation, "sdk"));
        let http = rate(Kind::Remote(server.port));
        println!("Python: {socket:.0} records/s over the node's socket, {http:.0} over HTTP on loopback");
        ratios.push(socket / http);
    }
    println!("ratio of socket to HTTP {:.2}", median(&mut ratios));
}

fn this_checkout() -> Installation {
    Installation::from_this_checkout(python_sdk().expect("the Python SDK can be installed"))
}

/// The figures of a new node under full load. The µs are CPU time per record.
struct Turn {
    records_per_second: f64,
    program_micros: f64,
    node_micros: f64,
}

impl Turn {
    fn take(kind: Kind) -> Self {
        let broker = Mosquitto::start(Tuning::Tuned).expect("Mosquitto is installed");
        let relay = Relay::start(kind, &broker, Qos::AtLeastOnce);
        let mut load = Load::connect(broker.port, Qos::AtLeastOnce);
        load.closed_loop(PROGRAM_WARM_UP, UNDER_WAY);
        let program = relay.cpu_of_programs();
        let node = relay.cpu();
        let took = load.closed_loop(PROGRAM_RECORDS, UNDER_WAY);
        let micros = |cpu: Duration| cpu.as_secs_f64() * 1e6 / PROGRAM_RECORDS as f64;
        Self {
            records_per_second: PROGRAM_RECORDS as f64 / took.as_secs_f64(),
            program_micros: micros(relay.cpu_of_programs() - program),
            node_micros: micros(relay.cpu() - node),
        }
    }
}

fn latency(port: u16, runs: usize) {
    let mut halves = vec![Vec::new(); PACES.len()];
    let mut tails = vec![Vec::new(); PACES.len()];
    for _ in 0..runs {
        let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
        let _relay = Relay::start(Kind::Remote(port), &broker, Qos::ExactlyOnce);
        let mut load = Load::connect(broker.port, Qos::ExactlyOnce);
        load.closed_loop(WARM_UP, UNDER_WAY);
        for (index, (per_second, count)) in PACES.into_iter().enumerate() {
            let latencies = load.open_loop(per_second, count);
            halves[index].push(latencies[latencies.len() / 2].as_secs_f64() * 1e3);
            tails[index].push(latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e3);
        }
    }
    for (index, (per_second, _)) in PACES.into_iter().enumerate() {
        let half = median(&mut halves[index]);
        let tail = median(&mut tails[index]);
        println!("Python, QoS 2 both ways, {per_second}/s: p50 {half:.2} ms, p99 {tail:.2} ms");
    }
}

/// Returns the client's calls per second with the board's concurrency, and the body bytes of one call.
fn bare_calls(port: u16) -> (f64, f64) {
    let target = Address::new(TypeName::from_static("bench/count"), "500").unwrap();
    let state = StateValue {
        typename: i64::TYPENAME.into(),
        value: 7_i64.encode(),
        expires_at_ms: None,
        unknown_fields: Default::default(),
    };
    let argument = TypedValue::from("1234567890123");
    let letter = Envelope::new(None, argument, None);
    let body = encode_request(&target, [("count", Some(&state))].into_iter(), std::iter::once(&letter));
    let mut begin = None;
    let mut rate = 0.0;
    let mut bytes = 0;
    bare::ask(port, std::slice::from_ref(&body), WARM_UP, RECORDS, |_, reply_bytes| {
        let begin = begin.get_or_insert_with(Instant::now);
        rate = RECORDS as f64 / begin.elapsed().as_secs_f64();
        bytes = body.len() + reply_bytes;
    });
    (rate, bytes as f64)
}
