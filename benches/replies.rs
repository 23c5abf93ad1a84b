//! Whether stored replies expire at the rate at which they came, and what memory they take.
//!
//! `cargo bench --bench replies` sends a million requests a day for three days, each with a new idempotency
//! key. `-- 10000` sends that many a day. The worker, the log and LMDB are real, and the time is virtual.

#![allow(clippy::unwrap_used, reason = "a benchmark that cannot go on says so")]

mod bed;

use bed::{Bed, Plan, application, read_process_figure};
use embassy_time::Duration;
use fogfun::http::connector::PostedRecord;
use fogfun::state::base::BaseRead;
use fogfun::state::key::{Key, KeyKind, kind_prefix};
use fogfun::value::key_group::KeyGroup;
use fogfun::{Address, Context, FunctionError, Module, TypeName};

const ECHO: TypeName = TypeName::from_static("bench/echo");
const MODULE: &str = "kind: fogfun.http.v1/ingress\nspec: {id: bench/http, port: 8090}";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const DAYS: u64 = 3;
const ROWS_PER_DAY: u64 = 2;
const IDS: u64 = 1_000;
/// The requests that share a commit.
const CLIENTS: u64 = 50;
/// The default of `idempotencyKeys`.
const KEYS_PER_ID: u16 = 32;

fn main() {
    let per_day = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(1_000_000);
    let pause = Duration::from_micros(DAY.as_micros() * CLIENTS / per_day);

    let directory = tempfile::tempdir().unwrap();
    let plan = Plan { workers: 1, pause: Duration::MIN, is_real_time: false };
    let mut bed = Bed::start(directory.path(), application(Module::new().bind(ECHO, echo), MODULE), &plan);
    bed.settle();

    println!("| hours | requests | replies in LMDB | the process's own memory |\n|---|---|---|---|");
    for row in 1..=DAYS * ROWS_PER_DAY {
        while bed.counts.replied < row * per_day / ROWS_PER_DAY {
            bed.set_now(bed.now() + pause);
            send_requests(&mut bed);
        }

        let hours = 24 * row / ROWS_PER_DAY;
        let memory_mb = read_process_figure("status", "RssAnon") / 1_000;
        println!("| {hours} | {} | {} | {memory_mb} MB |", bed.counts.replied, stored_replies(&bed));
    }
}

fn echo(context: &mut Context<'_>, text: String) -> Result<(), FunctionError> {
    context.reply(text)
}

/// Sends a request from each client, and runs the board until all have their reply.
fn send_requests(bed: &mut Bed) {
    let numbers = bed.counts.replied..bed.counts.replied + CLIENTS;
    for number in numbers.clone() {
        bed.post(number, request(number));
    }

    let deadline = bed.now() + Duration::from_secs(60);
    while bed.counts.replied < numbers.end {
        assert!(bed.now() < deadline, "a request among {numbers:?} has no reply");
        bed.turn(256);
        bed.set_now(bed.now() + Duration::from_micros(100));
    }
}

fn request(number: u64) -> PostedRecord {
    let record = PostedRecord {
        target: Address::new(ECHO, &(number % IDS).to_string()).unwrap(),
        value: format!("rental {number}").into(),
        headers: None,
        idempotency: Some((number.to_string().into_bytes(), KEYS_PER_ID)),
        reply_to: None,
    };
    PostedRecord { reply_to: record.keyed_client(), ..record }
}

fn stored_replies(bed: &Bed) -> u64 {
    let mut count = 0;
    let mut visit = |key: &[u8], _: &[u8]| {
        count += u64::from(matches!(Key::decode(key), Some(Key::Seen { scope: b"reply", .. })));
    };
    for group in KeyGroup::all() {
        bed.base.visit_prefix(&kind_prefix(group, KeyKind::Seen), &mut visit).unwrap();
    }
    count
}
