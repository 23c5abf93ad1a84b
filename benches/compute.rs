//! What `--compute` gains and costs: throughput by the cost of a function, latency, tables, and the gap in
//! the output when a computing board fails. `-- rates`, `latency`, `tables` or `gaps` runs one part.
//!
//! Boards, network and disks are those of `tests/system/boards/cuts.rs`, on this machine. The load is that of
//! `end_to_end`, with QoS 1 both ways. Needs root.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a benchmark that cannot go on says so"
)]

#[path = "../tests/support/mod.rs"]
mod rig;
mod support;

use std::time::Duration;

use rig::boards::{Rack, serving, wait_for_equal_copies};
use rig::network::{self, Network};
use rig::wire::Qos;
use support::cpu_share::CpuShare;
use support::load::Load;
use support::relay::cpu_of;
use support::{is_wanted, median, runs};

/// The Raspberry Pi's pause between epochs. Without it, committing every few records costs more than they do.
const PAUSE: &str = "epoch_pause_ms = 40";
const UNDER_WAY: u64 = 1_000;

fn main() {
    is_wanted("rates").then(rates);
    is_wanted("latency").then(latency);
    is_wanted("tables").then(tables);
    is_wanted("gaps").then(gaps);
}

/// Starts a cluster of three boards, or one board alone. `shares` may limit their CPU time.
fn start(boards: usize, mode: &str, board_file: &str, shares: &[CpuShare]) -> Option<Rack> {
    let mut rack = Rack::build_of(3, "costly", "costly/count", Qos::AtLeastOnce)?;
    if boards == 1 {
        rack.keep_one_board();
    }
    for board in &mut rack.boards {
        let file = board.write_file("board.toml", board_file);
        board.add_arguments(&["--compute", mode, "--board", file.to_str().unwrap()]);
    }
    for ((board, share), number) in rack.boards.iter_mut().zip(shares).zip(1..) {
        let held = share.prefix();
        let placed = network::on_board(number);
        board.start_through(&held.iter().chain(&placed).map(String::as_str).collect::<Vec<_>>());
    }
    rack.start();
    if boards > 1 {
        wait_for_equal_copies(&rack.boards);
        // The leader learns of a board within a second.
        std::thread::sleep(Duration::from_millis(1_200));
    }
    Some(rack)
}

/// A load whose `ids` ids begin with `cost`, such as `250us`.
fn load(rack: &Rack, cost: String, ids: u64) -> Load {
    let mut load = Load::connect(rack.broker.port, Qos::AtLeastOnce);
    load.id_of = Box::new(move |number| format!("{cost}-{}", number % ids));
    load
}

fn rates() -> Option<()> {
    const COSTS_US: [u64; 4] = [1_000, 250, 100, 20];
    println!("\nrecords/s with 0.4 of a core for each board, and their ratio to the first row");
    println!("{:<28}{}", "", COSTS_US.map(|cost| format!("{cost:>12} µs")).concat());
    let shares = (0..3).map(|board| CpuShare::new(board, 40)).collect::<Option<Vec<_>>>()?;
    let mut alone = None;
    for (boards, mode) in [(1, "leader"), (3, "leader"), (2, "all"), (3, "all"), (3, "auto")] {
        let mut rack = start(boards, mode, PAUSE, &shares)?;
        if boards == 2 {
            let standby = (serving(&rack.boards, None) + 1) % 3;
            rack.boards[standby].kill();
        }
        let rates = COSTS_US.map(|cost_us| {
            let mut load = load(&rack, format!("{cost_us}us"), 1_000);
            let records = 1_200_000 * if mode == "leader" { 1 } else { boards as u64 } / (cost_us + 150);
            load.closed_loop(500, UNDER_WAY);
            let mut rate = |_| records as f64 / load.closed_loop(records, UNDER_WAY).as_secs_f64();
            median(&mut (0..runs()).map(&mut rate).collect::<Vec<_>>())
        });
        let alone = alone.get_or_insert(rates);
        let cells =
            rates.iter().zip(alone).map(|(rate, alone)| format!("{rate:>8.0} ({:.2})", *rate / *alone));
        println!("{:<28}{}", format!("{boards} × --compute {mode}"), cells.collect::<String>());
    }
    Some(())
}

fn latency() -> Option<()> {
    println!("\nmedian latency at 100 records/s on three boards");
    for mode in ["leader", "all"] {
        let rack = start(3, mode, "", &[])?;
        let medians = [1_000, 20].map(|cost_us| {
            let mut load = load(&rack, format!("{cost_us}us"), 1_000);
            load.closed_loop(200, 10);
            format!("{cost_us} µs: {:.2} ms", load.open_loop(100, 500)[250].as_secs_f64() * 1e3)
        });
        println!("--compute {mode:<8}{}", medians.join(", "));
    }
    Some(())
}

fn tables() -> Option<()> {
    const RECORDS: u64 = 5_000;
    println!("\nCPU per record of the active board without its helpers, if the function reads one entry");
    let rack = start(3, "all", PAUSE, &[])?;
    let leader = rack.boards[serving(&rack.boards, None)].pid()?;
    for cost in ["0us", "10entries", "50entries", "100entries", "200entries", "1000entries"] {
        let mut load = load(&rack, cost.to_owned(), 200);
        load.closed_loop(400, 200);
        let before = cpu_of(leader);
        load.closed_loop(RECORDS, 200);
        println!("{cost:<12}{:>6.0} µs", (cpu_of(leader) - before).as_secs_f64() * 1e6 / RECORDS as f64);
    }
    Some(())
}

fn gaps() -> Option<()> {
    println!("\nat 500 records/s of 1 ms, in ms: the longest time without a result / the longest latency");
    let mut rack = start(3, "all", "", &[])?;
    for failure in ["killed", "unplugged", "frozen"] {
        let figures: Vec<_> = (0..runs()).map(|_| gap(&mut rack, failure)).collect();
        println!("a standby is {failure:<10}{}", figures.join(", "));
    }
    Some(())
}

fn gap(rack: &mut Rack, failure: &str) -> String {
    let standby = (serving(&rack.boards, None) + 1) % 3;
    let mut load = load(rack, "1000us".to_owned(), 1_000);
    load.closed_loop(200, 10);
    let latencies = std::thread::scope(|scope| {
        scope.spawn(|| {
            std::thread::sleep(Duration::from_millis(500));
            match failure {
                "killed" => rack.boards[standby].kill(),
                "frozen" => rack.boards[standby].freeze(),
                _ => rack.network.all_ways(standby + 1, Network::cut),
            }
        });
        load.open_loop(500, 1_000)
    });
    match failure {
        "killed" => rack.boards[standby].start(),
        "frozen" => rack.boards[standby].thaw(),
        _ => rack.network.all_ways(standby + 1, Network::heal),
    }
    wait_for_equal_copies(&rack.boards);
    std::thread::sleep(Duration::from_millis(1_200));
    let gap = load.arrivals.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
    format!("{} / {}", gap.as_millis(), latencies.last().unwrap().as_millis())
}
