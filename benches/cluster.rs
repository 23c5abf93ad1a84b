//! Compares the cost of three boards with one, and measures five slow boards. `-- three` or `five` runs one
//! part.
//!
//! Boards, network and disks are those of `tests/system/boards/cuts.rs`, on this machine. The load is that of
//! `end_to_end`, with QoS 2 both ways. Needs root.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a benchmark that cannot go on says so"
)]

mod five_boards;
#[path = "../tests/support/mod.rs"]
mod rig;
mod support;

use rig::boards::{Rack, serving, wait_for_equal_copies};
use rig::node::Node;
use rig::wire::Qos;
use support::is_wanted;
use support::load::Load;
use support::relay::cpu_of;
use support::storage::{Marks, sync_time};

const RECORDS: u64 = 20_000;
const WARM_UP: u64 = 2_000;
const UNDER_WAY: u64 = 500;
/// Records per second and number of records: `LATENCY` for latency, `STEADY` for CPU and storage.
const LATENCY: (u32, u32) = (500, 5_000);
const STEADY: (u32, u32) = (800, 16_000);

fn main() {
    is_wanted("three").then(three_beside_one);
    is_wanted("five").then(five_boards::compare_brokers);
}

fn three_beside_one() {
    // The single board ends before the three start.
    {
        let Some(mut alone) = Rack::build() else { return };
        alone.keep_one_board();
        alone.start();
        costs("one board", &alone);
    }
    let Some(mut rack) = Rack::build() else { return };
    println!("a sync of 4 KiB takes {:?} (median of 50)", sync_time(&rack.boards[0].data()));
    rack.start();
    wait_for_equal_copies(&rack.boards);
    costs("three boards", &rack);
}

/// Prints the cost of a record on each board, the active one first.
fn costs(name: &str, rack: &Rack) {
    let first = serving(&rack.boards, None);
    let mut boards: Vec<&Node> = rack.boards.iter().collect();
    boards.swap(0, first);
    let cpu =
        || boards.iter().map(|board| cpu_of(board.pid().unwrap()).as_secs_f64() * 1e6).collect::<Vec<_>>();
    let device = || boards.iter().map(|board| Marks::now(board.pid().unwrap(), &board.data(), 0).device);
    let device = || device().map(|bytes| bytes.unwrap_or(0) as f64).collect::<Vec<_>>();
    let each = |now: Vec<f64>, before: Vec<f64>, records: f64| {
        let each: Vec<_> =
            now.iter().zip(before).map(|(now, before)| format!("{:.0}", (now - before) / records)).collect();
        each.join(", ")
    };

    let mut load = Load::connect(rack.broker.port, Qos::ExactlyOnce);
    load.closed_loop(WARM_UP, UNDER_WAY);
    let before = cpu();
    let took = load.closed_loop(RECORDS, UNDER_WAY);
    println!(
        "{name}: {:.0} records/s, {} µs of CPU each",
        RECORDS as f64 / took.as_secs_f64(),
        each(cpu(), before, RECORDS as f64)
    );
    let latencies = load.open_loop(LATENCY.0, LATENCY.1);
    let at = |percent: usize| latencies[latencies.len() * percent / 100].as_secs_f64() * 1e3;
    println!("  at {}/s: p50 {:.2} ms, p99 {:.2} ms", LATENCY.0, at(50), at(99));
    let before = (cpu(), device());
    load.open_loop(STEADY.0, STEADY.1);
    let records = f64::from(STEADY.1);
    println!(
        "  at {}/s: {} µs of CPU each, {} B to each disk",
        STEADY.0,
        each(cpu(), before.0, records),
        each(device(), before.1, records)
    );
}
