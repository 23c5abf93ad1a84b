//! FogGuru's load of 800 events a second on five slow boards, behind Mosquitto and with the listener.
//!
//! Each board has the settings of a Pi 3B+, a share of one core, and slow syncs. The load connects to a
//! standby, the *entry*. That board either shares its CPU time with Mosquitto, or passes the load's bytes on
//! to the active board's listener. Needs strace.

use std::time::Duration;

use crate::rig::boards::{Rack, serving, wait_for_equal_copies};
use crate::rig::connection::Connection;
use crate::rig::node::{Node, WAIT_MAX};
use crate::rig::skipped::skipped;
use crate::rig::wire::{Qos, Version};
use crate::rig::{module_yaml, network, program, wait_until};
use crate::support::cpu_share::CpuShare;
use crate::support::load::Load;
use crate::support::relay::{cpu_of, read_process_figure};
use crate::support::storage::{Marks, slow_syncs};
use crate::support::{median, milliseconds, runs};

const BOARDS: usize = 5;
/// Chosen: five boards and the load fit on two cores.
const CORE_PERCENT: u32 = 25;
/// Chosen, and not measured on a card.
const SYNC_DELAY: Duration = Duration::from_millis(20);
const LISTENER_PORT: u16 = 1883;

const WARM_UP_EVENTS: u32 = 2_000;
const STEADY_PER_SECOND: u32 = 800;
const STEADY_EVENTS: u32 = 30 * STEADY_PER_SECOND;
const BURST_EVENTS: u32 = 20_000;
const UNDER_WAY: u64 = 1_000;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Broker {
    Mosquitto,
    Listener,
}

/// The name and the value of each figure of one run.
type Figures = Vec<(String, f64)>;

pub(crate) fn compare_brokers() -> Option<()> {
    if program("strace").is_none() {
        skipped("slow syncs need strace");
        return None;
    }
    let shares = (0..BOARDS).map(|board| CpuShare::new(board, CORE_PERCENT)).collect::<Option<Vec<_>>>()?;

    // The brokers take turns, so that a change in the machine's speed affects both.
    let mut with_mosquitto = Vec::new();
    let mut with_listener = Vec::new();
    for _ in 0..runs() {
        with_mosquitto.push(SlowCluster::start(Broker::Mosquitto, &shares)?.measure());
        with_listener.push(SlowCluster::start(Broker::Listener, &shares)?.measure());
    }

    println!("\nfive boards, each with {CORE_PERCENT} % of a core and syncs that take {SYNC_DELAY:?} longer");
    print_medians(Broker::Mosquitto, &with_mosquitto);
    print_medians(Broker::Listener, &with_listener);
    Some(())
}

fn print_medians(broker: Broker, runs: &[Figures]) {
    println!("{broker:?} at {STEADY_PER_SECOND} events/s: median of {} runs, and each run", runs.len());
    for (index, (name, _)) in runs[0].iter().enumerate() {
        let values = Vec::from_iter(runs.iter().map(|figures| figures[index].1));
        println!("  {name:<44}{:>8.1}  {values:.1?}", median(&mut values.clone()));
    }
}

struct SlowCluster {
    rack: Rack,
    broker: Broker,
    /// The index of the active board.
    active: usize,
    load: Load,
}

impl SlowCluster {
    fn start(broker: Broker, shares: &[CpuShare]) -> Option<Self> {
        let mut rack = Rack::build_of(BOARDS, "counting", "counting/count", Qos::ExactlyOnce)?;
        if rack.disks.len() < BOARDS {
            return None;
        }

        for (index, board) in rack.boards.iter_mut().enumerate() {
            // strace comes first, so that it stays outside the board's share.
            let mut prefix = slow_syncs(SYNC_DELAY).to_vec();
            prefix.extend(shares[index].prefix());
            prefix.extend(network::on_board(index + 1));
            board.start_through(&Vec::from_iter(prefix.iter().map(String::as_str)));
            board.add_arguments(&["--board", "rpi3bplus"]);
        }

        match broker {
            Broker::Mosquitto => rack.start(),
            Broker::Listener => start_with_listener(&mut rack),
        }
        wait_for_equal_copies(&rack.boards);

        let active = serving(&rack.boards, None);
        let entry = (active + 1) % BOARDS;
        let load = match broker {
            Broker::Mosquitto => {
                shares[entry].add(rack.broker.pid());
                Load::connect(rack.broker.port, Qos::ExactlyOnce)
            }
            Broker::Listener => network::connect_on_board(entry + 1, connect_to_listener),
        };
        Some(Self { rack, broker, active, load })
    }

    fn measure(mut self) -> Figures {
        self.load.closed_loop(WARM_UP_EVENTS.into(), UNDER_WAY);
        self.load.settle();
        let mut figures = self.measure_steady_load();

        let time = self.load.closed_loop(BURST_EVENTS.into(), UNDER_WAY);
        figures.push(("highest rate, events/s".to_owned(), f64::from(BURST_EVENTS) / time.as_secs_f64()));

        self.load.settle();
        assert_eq!(serving(&self.rack.boards, None), self.active, "another board has taken over");
        let counted: u64 = self.rack.boards[self.active].counts_of("counting/count").values().sum();
        assert_eq!(counted, u64::from(WARM_UP_EVENTS + STEADY_EVENTS + BURST_EVENTS));
        wait_for_equal_copies(&self.rack.boards);
        figures
    }

    fn measure_steady_load(&mut self) -> Figures {
        let before = self.usage();
        let start = self.load.begin.elapsed();
        self.load.open_loop(STEADY_PER_SECOND, STEADY_EVENTS);
        let time = self.load.begin.elapsed() - start;
        let after = self.usage();

        let mut figures = delays(start, &self.load.arrivals);
        for (after, before) in after.iter().zip(&before) {
            figures.extend(after.since(before, time));
        }
        figures
    }

    fn usage(&self) -> Vec<ProcessUsage> {
        let board = |offset: usize| &self.rack.boards[(self.active + offset) % BOARDS];
        let mut usage = vec![
            ProcessUsage::from_node("active board", board(0)),
            ProcessUsage::from_node("entry", board(1)),
            ProcessUsage::from_node("another standby", board(2)),
        ];
        if self.broker == Broker::Mosquitto {
            usage.push(ProcessUsage::new("Mosquitto", self.rack.broker.pid()));
        }
        usage
    }
}

fn start_with_listener(rack: &mut Rack) {
    let module = module_yaml::at_listener(LISTENER_PORT);
    let module = module.replace("{port:", "{address: 0.0.0.0, anonymous: true, port:");

    rack.broker.stop();
    for board in &mut rack.boards {
        board.set_module(&module);
        board.start();
    }
    serving(&rack.boards, None);
}

fn connect_to_listener() -> Load {
    wait_until("the listener serves", WAIT_MAX, || {
        Connection::session(LISTENER_PORT, Version::Mqtt5, "first", true, 1).is_ok()
    });
    Load::connect(LISTENER_PORT, Qos::ExactlyOnce)
}

/// The n-th result's delay counts from when the n-th event was due. So it includes any time for which the
/// broker held the load back.
fn delays(start: Duration, arrivals: &[Duration]) -> Figures {
    let due_times = (0..).map(|number| start + Duration::from_secs(number) / STEADY_PER_SECOND);
    let mut delays = Vec::from_iter(arrivals.iter().zip(due_times).map(|(arrival, due)| *arrival - due));
    delays.sort_unstable();

    let percentile = |percent: usize| milliseconds(delays[(delays.len() - 1) * percent / 100]);
    [50, 99, 100].map(|percent| (format!("delay p{percent}, ms"), percentile(percent))).into()
}

/// What a process has used since its start.
struct ProcessUsage {
    name: &'static str,
    cpu: Duration,
    peak_memory_bytes: u64,
    /// `None` for Mosquitto, which has no disk of its own.
    disk_bytes: Option<u64>,
}

impl ProcessUsage {
    fn new(name: &'static str, pid: u32) -> Self {
        let peak_memory_bytes = 1024 * read_process_figure(pid, "status", "VmHWM");
        Self { name, cpu: cpu_of(pid), peak_memory_bytes, disk_bytes: None }
    }

    fn from_node(name: &'static str, node: &Node) -> Self {
        let pid = node.pid().unwrap();
        Self { disk_bytes: Marks::now(pid, &node.data(), 0).device, ..Self::new(name, pid) }
    }

    fn since(&self, before: &Self, time: Duration) -> Figures {
        let name = self.name;
        let mut figures = vec![
            (format!("{name}: CPU, % of a core"), 100.0 * (self.cpu - before.cpu).div_duration_f64(time)),
            (format!("{name}: peak resident memory, MB"), self.peak_memory_bytes as f64 / 1e6),
        ];

        if let (Some(now), Some(before)) = (self.disk_bytes, before.disk_bytes) {
            let per_event = (now - before) as f64 / f64::from(STEADY_EVENTS);
            figures.push((format!("{name}: bytes to disk per event"), per_event));
        }
        figures
    }
}
