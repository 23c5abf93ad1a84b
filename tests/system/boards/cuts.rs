//! Promise: a cluster of three boards counts each record exactly once, even under simultaneous faults.
//!
//! Each board has its own network namespace, link and disk. While records arrive at a steady rate, boards are
//! killed and suspended, links are cut in one direction or both, and disks stall. The faults are random, may
//! overlap, and hit the active board most often. After they end, every record must have counted once and in
//! order, and all boards must have the same states.
//!
//! `SEED` repeats a run's choice of faults. `FOGFUN_CUTS_SECONDS` sets its length.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::support;
use crate::support::boards::{self, Rack, wait_for_equal_copies};
use crate::support::effort::quick_or_thorough;
use crate::support::network::{self, HERE};
use crate::support::node::Node;
use crate::support::publisher::{Pace, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{Seeded, books, trouble};

const MESSAGES_PER_SECOND: u32 = 200;
/// The most records in flight from publisher to subscriber. Mosquitto delivers a long backlog ever more
/// slowly, and eventually drops it.
const UNDER_WAY_MAX: usize = 2_000;
const BOARDS: [usize; 3] = [1, 2, 3];

#[test]
fn whatever_happens_to_three_boards_every_record_counts_once() {
    every_record_counts_once("leader");
}

#[test]
fn whatever_happens_while_all_boards_compute_every_record_counts_once() {
    every_record_counts_once("all");
}

fn every_record_counts_once(compute: &str) {
    let Some(mut rack) = Rack::build() else { return };
    rack.boards.iter_mut().for_each(|board| board.add_arguments(&["--compute", compute]));
    rack.start();
    let seconds =
        std::env::var("FOGFUN_CUTS_SECONDS").map_or(quick_or_thorough(8, 30), |text| text.parse().unwrap());
    let mut world = World::new(rack);
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    let subscriber = Subscriber::start(world.rack.broker.port, version, "subscriber", "out/#", qos);
    let (script, expected) = trouble::script(u64::from(MESSAGES_PER_SECOND) * seconds, 1);
    let total = script.len();
    let allowance = Arc::new(AtomicUsize::new(0));
    let pace = Pace::new(world.rack.broker.port, MESSAGES_PER_SECOND);
    let publishing = publish(Pace { allowance: Some(Arc::clone(&allowance)), ..pace }, script);
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut trouble_at = Instant::now();
    while !publishing.is_finished() {
        allowance.store(subscriber.count() + UNDER_WAY_MAX, Ordering::Relaxed);
        std::thread::sleep(Duration::from_millis(10));
        let now = Instant::now();
        if end <= now {
            world.heal_all();
            let is_late = now >= end + Duration::from_secs(60 + seconds);
            assert!(!is_late, "{} of {total} records came\n{}", subscriber.count(), world.told());
            continue;
        }
        world.heal(now);
        if trouble_at <= now {
            world.fault();
            trouble_at = now + Duration::from_millis(world.seeded.within(0, 3_000));
        }
    }
    // A publisher that was never held up finishes just before `end`.
    world.heal_all();
    publishing.join().unwrap();
    let records = subscriber.wait_for(total, Duration::from_secs(60), Duration::from_secs(2));
    support::say(&world.summary());
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), world.told());
    wait_for_equal_copies(&world.rack.boards);
    boards::stop_together(&mut world.rack.boards);
    let states = |board: &Node| board.ask(&["state", "list", "--max", "100"]);
    let all: Vec<_> = world.rack.boards.iter().map(states).collect();
    assert!(
        all[0]["entries"].as_array().is_some_and(|entries| entries.len() == expected.len()),
        "{}",
        all[0]
    );
    assert!(all.iter().all(|states| *states == all[0]), "{all:?}\n{}", world.told());
}

struct World {
    seed: u64,
    seeded: Seeded,
    rack: Rack,
    /// The active faults, and when each ends.
    faults: Vec<(Instant, Fault)>,
    began: Instant,
    counts: BTreeMap<&'static str, u32>,
    story: String,
}

/// A fault. Boards are numbered from 1.
#[derive(PartialEq, Debug)]
enum Fault {
    Dead(usize),
    Frozen(usize),
    /// The directions (from, to) in which packets are dropped.
    Cut(Vec<(usize, usize)>),
}

impl World {
    fn new(rack: Rack) -> Self {
        let seeded = Seeded::from_environment(7);
        Self {
            seed: seeded.0.get_seed(),
            seeded,
            rack,
            faults: Vec::new(),
            began: Instant::now(),
            counts: BTreeMap::new(),
            story: String::new(),
        }
    }

    /// Starts a random fault of random duration.
    fn fault(&mut self) {
        let board = self.victim();
        let is_off = |fault: &(Instant, Fault)| [Fault::Dead(board), Fault::Frozen(board)].contains(&fault.1);
        let is_off = self.faults.iter().any(is_off);
        let mut time = Duration::from_millis(self.seeded.within(50, 3_000));
        let fault = match self.seeded.within(0, 8) {
            0..3 if !is_off => {
                self.rack.boards[board - 1].kill();
                self.count("deaths");
                Fault::Dead(board)
            }
            3 if !is_off => {
                self.rack.boards[board - 1].freeze();
                self.count("sleeps");
                Fault::Frozen(board)
            }
            4 if self.rack.disks.get_mut(board - 1).is_some_and(|disk| !disk.is_stalled()) => {
                // A leader hands over after 5 s.
                time *= 3;
                self.rack.disks[board - 1].stall(time);
                self.count("stalls");
                return self.tell(&format!("the disk of board {board} stands still for {time:?}"));
            }
            0..5 => return,
            _ => {
                let cut = self.cut(board);
                cut.iter().for_each(|(from, to)| self.rack.network.cut(*from, *to));
                self.count("cuts");
                Fault::Cut(cut)
            }
        };
        self.tell(&format!("{fault:?} for {time:?}"));
        self.faults.push((Instant::now() + time, fault));
    }

    /// Picks a board: half of the time the one that connected to the broker last, otherwise any.
    fn victim(&mut self) -> usize {
        let log = self.rack.broker.log();
        let last =
            log.lines().rev().find(|line| line.contains("New client") && line.contains("as counting-in"));
        let is_last =
            |board: &usize| last.is_some_and(|line| line.contains(&format!("{}:", network::address(*board))));
        let any = usize::try_from(self.seeded.within(1, 4)).unwrap();
        match BOARDS.into_iter().find(is_last) {
            Some(board) if self.seeded.within(0, 2) == 0 => board,
            _ => any,
        }
    }

    fn cut(&mut self, board: usize) -> Vec<(usize, usize)> {
        let other = 1 + (board + usize::from(self.seeded.within(0, 2) == 0)) % 3;
        let others = || BOARDS.into_iter().filter(move |other| *other != board);
        let everybody = || others().chain([HERE]);
        let both = |other| [(board, other), (other, board)];
        match self.seeded.within(0, 7) {
            0 => vec![(board, other)],
            1 => both(other).into(),
            // The board is completely isolated.
            2 => everybody().flat_map(both).collect(),
            // The board cannot receive, or cannot send.
            3 => everybody().map(|other| (other, board)).collect(),
            4 => everybody().map(|other| (board, other)).collect(),
            // The board still reaches the broker.
            5 => others().flat_map(both).collect(),
            _ => both(HERE).into(),
        }
    }

    fn heal_all(&mut self) {
        self.heal(Instant::now() + Duration::from_secs(3_600));
    }

    /// Ends the faults that have expired by `now`.
    fn heal(&mut self, now: Instant) {
        let (over, rest) = std::mem::take(&mut self.faults).into_iter().partition(|(until, _)| *until <= now);
        self.faults = rest;
        for (_, fault) in over {
            match &fault {
                Fault::Dead(board) => self.rack.boards[board - 1].start_with(&[]),
                Fault::Frozen(board) => self.rack.boards[board - 1].thaw(),
                Fault::Cut(ways) => {
                    let is_cut = |way| {
                        self.faults
                            .iter()
                            .any(|(_, other)| matches!(other, Fault::Cut(ways) if ways.contains(way)))
                    };
                    ways.iter()
                        .filter(|way| !is_cut(way))
                        .for_each(|(from, to)| self.rack.network.heal(*from, *to));
                }
            }
            self.tell(&format!("{fault:?} is over"));
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn tell(&mut self, what: &str) {
        writeln!(self.story, "{:8.3} {what}", self.began.elapsed().as_secs_f32()).unwrap();
    }

    fn summary(&self) -> String {
        let counts: Vec<_> = self.counts.iter().map(|(what, count)| format!("{count} {what}")).collect();
        format!("SEED={}: {} in {:.0?}", self.seed, counts.join(", "), self.began.elapsed())
    }

    /// The history of faults and the boards' logs, for failure messages.
    fn told(&self) -> String {
        format!("{}\n{}", self.story, boards::logs(&self.rack.boards))
    }
}
