//! How a node's costs grow with its ids and timers, on the settings of a Raspberry Pi 3B+.
//!
//! `cargo bench --bench growth` grows one node to 5,000, 50,000 and 500,000 ids and prints a Markdown table;
//! `-- 1000 2000` chooses other sizes. The node is a second process of this program. `README.md` in this
//! folder describes the method.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a benchmark that cannot go on says so"
)]

#[path = "../tests/support/mod.rs"]
mod rig;
mod support;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use fogfun::{Address, Context, FunctionError, Module, PersistedValue, TypeName, TypedValue};
use rig::module_yaml::ModuleYaml;
use rig::mosquitto::{Mosquitto, Tuning};
use rig::node::{Node, WAIT_MAX};
use rig::wire::{Qos, Version};
use support::load::Load;
use support::relay::read_process_figure;

const SIZES: [u64; 3] = [5_000, 50_000, 500_000];
const IDS_PER_TIMER: u64 = 25;
/// The id that creates the others, [`IDS_PER_SEED`] for each record that it receives.
const SEED: &str = "seed";
const IDS_PER_SEED: u64 = 1_000;
/// Records of a burst, and how many of them are in flight.
const BURST: (u64, u64) = (10_000, 250);
/// The folds whose writes are counted, and the records between two looks at the node's count of folds.
const FOLDS: u64 = 3;
const RECORDS_PER_LOOK: u64 = 1_000;
/// Records per second and their number while a request is repeated. At a higher rate, a record
/// would wait for the epoch pause after the handshakes of the previous one.
const PROBES: (u32, u32) = (5, 20);
/// Requests to the live page's API.
const REQUESTS: [(&str, &str); 5] = [
    ("status", "now"),
    ("the first 50 ids", "ids?max=50"),
    ("ids by prefix", "ids?prefix=id-999"),
    ("a search without a match", "ids?find=absent"),
    ("the next 50 timers", "timers?max=50"),
];

const FUNCTION: &str = "bench/count";
const COUNT: PersistedValue<i64> = PersistedValue::new("count");

/// The label and the value of each figure at one size.
type Column = Vec<(String, String)>;

fn main() -> ExitCode {
    if std::env::args().any(|argument| argument == "--data") {
        return fogfun::run(Module::new().function(FUNCTION, || count));
    }
    let sizes: Vec<u64> = std::env::args().filter_map(|argument| argument.parse().ok()).collect();
    let sizes = if sizes.is_empty() { &SIZES[..] } else { &sizes };
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return ExitCode::SUCCESS };
    let mut bench = Bench::start(&broker);
    let columns: Vec<Column> = sizes.iter().map(|&ids| bench.measure(ids)).collect();
    for (row, (label, _)) in columns[0].iter().enumerate() {
        let cells: Vec<&str> = columns.iter().map(|column| column[row].1.as_str()).collect();
        println!("| {label} | {} |", cells.join(" | "));
        if row == 0 {
            println!("|---|{}", "---|".repeat(cells.len()));
        }
    }
    ExitCode::SUCCESS
}

/// Counts messages, and echoes those that are records.
fn count(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?.unsigned_abs();
    if context.self_address().id() == SEED {
        for id in (count - 1) * IDS_PER_SEED..count * IDS_PER_SEED {
            let target = Address::new(TypeName::from_static(FUNCTION), &format!("id-{id}"))?;
            if id % IDS_PER_TIMER == 0 {
                context.send_after(Duration::from_secs(86_400 + id), target.clone(), 0_i64)?;
            }
            context.send(target, 0_i64)?;
        }
    }
    let Ok(text) = message.get::<String>() else { return Ok(()) };
    context.egress(&TypeName::from_static("counting/out"), text)
}

struct Bench {
    node: Node,
    load: Load,
    ids: u64,
}

impl Bench {
    fn start(broker: &Mosquitto) -> Self {
        let port = broker.port;
        let qos = Qos::ExactlyOnce;
        let module = ModuleYaml { port, version: Version::Mqtt5, qos, target: FUNCTION, message_ids: false };
        let arguments = ["--board", "rpi3bplus", "--page", "127.0.0.1:0"];
        let mut node = Node::new(&std::env::current_exe().unwrap(), &module.text(), &arguments);
        node.start();
        rig::wait_until("the node is subscribed", WAIT_MAX, || {
            broker.has_subscription("counting-in", "in/+")
        });
        Self { node, load: Load::connect(port, qos), ids: 0 }
    }

    fn measure(&mut self, ids: u64) -> Column {
        self.grow_to(ids);
        let mut column = Column::new();
        let mut add = |label: &str, value| column.push((label.to_owned(), value));
        add("ids / timers", format!("{} / {}", self.ids, self.ids / IDS_PER_TIMER));
        add("written per record", format!("{} B", self.bytes_per_record()));
        // Requests and the restart are to meet ids in memory and entries in the log.
        self.load.closed_loop(BURST.0, BURST.1);
        add("a record's delay, median / longest", self.delay(None));
        for (name, path) in REQUESTS {
            add(&format!("delay during {name}"), self.delay(Some(path)));
        }
        let memory = 1024 * read_process_figure(self.node.pid().unwrap(), "status", "RssAnon");
        add("the process's own memory", megabytes(memory));
        add("base / log on disk", ["base", "log"].map(|name| megabytes(self.disk_bytes(name))).join(" / "));
        add("start to first result", format!("{} ms", self.restart().as_millis()));
        column
    }

    fn grow_to(&mut self, ids: u64) {
        let seeds = ids.saturating_sub(self.ids).div_ceil(IDS_PER_SEED);
        self.load.id_of = Box::new(|_| SEED.to_owned());
        self.load.closed_loop(seeds, 4);
        self.ids += seeds * IDS_PER_SEED;
        let ids = self.ids;
        // A prime stride scatters the records over the pages of the base.
        self.load.id_of = Box::new(move |number| format!("id-{}", number * 7_919 % ids));
    }

    /// The bytes of the log and of the node's own folds, from the end of one fold to the end of a later one.
    fn bytes_per_record(&mut self) -> u64 {
        let (_, before) = self.send_until_folded(1);
        let (records, after) = self.send_until_folded(FOLDS);
        (after - before) / records
    }

    /// Returns the number of records that it has sent, and all bytes that the store has written.
    fn send_until_folded(&mut self, folds: u64) -> (u64, u64) {
        let number = |status: &serde_json::Value, path| status.pointer(path).unwrap().as_u64().unwrap();
        let goal = number(&self.node.status().0, "/node/control/folds") + folds;
        let mut records = 0;
        loop {
            self.load.closed_loop(RECORDS_PER_LOOK, BURST.1);
            records += RECORDS_PER_LOOK;

            let status = self.node.status().0;
            if number(&status, "/node/control/folds") >= goal {
                return (records, number(&status, "/node/store/bytes_written"));
            }
        }
    }

    /// The median and the longest delay of records while a client repeats a request without a pause.
    fn delay(&mut self, path: Option<&str>) -> String {
        self.load.settle();
        let log = self.node.log();
        let address = log.rsplit("page is at http://").next().unwrap().split('/').next().unwrap();
        let key = std::fs::read_to_string(self.node.data().join("page-key")).unwrap();
        let delays = std::thread::scope(|scope| {
            let probes = scope.spawn(|| self.load.open_loop(PROBES.0, PROBES.1));
            while let Some(path) = path
                && !probes.is_finished()
            {
                get(address, key.trim(), path);
            }
            probes.join().unwrap()
        });
        let ms = |at: usize| delays[at].as_secs_f64() * 1e3;
        format!("{:.0} / {:.0} ms", ms(delays.len() / 2), ms(delays.len() - 1))
    }

    fn disk_bytes(&self, name: &str) -> u64 {
        let files = std::fs::read_dir(self.node.data().join(name)).unwrap();
        files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.blocks() * 512).sum()
    }

    fn restart(&mut self) -> Duration {
        self.load.settle();
        self.node.kill();
        let begin = Instant::now();
        self.node.start_with(&[]);
        self.load.closed_loop(1, 1);
        begin.elapsed()
    }
}

fn get(address: &str, key: &str, path: &str) {
    let mut stream = TcpStream::connect(address).unwrap();
    let request = format!(
        "GET /v1/{path} HTTP/1.1\r\nhost: {address}\r\nfogfun-key: {key}\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
}

fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}
