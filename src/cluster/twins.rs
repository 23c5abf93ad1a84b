//! Finds *twins*, two processes that run with copies of one data directory, and decides which is shut out.
//!
//! Twins have one board id, so they could vote twice, and give two leaders a majority each. Each process has
//! a random number, and introduces itself on every connection. That reveals twins in two ways:
//!
//! ```text
//!  they meet                        a third board, the witness, meets them in turn
//!  original ◀──▶ clone              original ──▶ witness    the original has started
//!                                   clone ─────▶ witness    the clone runs after that
//!                                   original ──▶ witness    the original still runs: this was no restart
//! ```
//! The process that started later is shut out. Boards give it no link, and pass the verdict on in their
//! introductions, so the process learns it from any board that knows it.
//!
//! Invariants:
//! - Silence proves nothing. A verdict needs answers which show that both processes ran at the same time, so
//!   a restart is never mistaken for a twin, however late an introduction arrives.
//! - Boards agree on which twin is shut out, because they decide only if the processes' ages differ by more
//!   than network delays can explain. Twins that started within a round trip of each other are the exception:
//!   at worst both are shut out.
//!
//! The shell carries the introductions, and closes the links of processes that are shut out.

use std::collections::VecDeque;

use embassy_time::Instant;

use super::members::BoardId;

/// Detects two processes that run with copies of one data directory, and decides which is shut out of the
/// cluster. `now` must come from a monotonic clock.
pub struct TwinDetector {
    board: BoardId,
    process: u64,
    began: Instant,
    is_checking: bool,
    /// The running processes that have introduced themselves, the most recently met one last.
    met: VecDeque<KnownProcess>,
    /// The random ids of the processes that are shut out of the cluster as duplicates, the most recent last.
    shut_out: VecDeque<u64>,
}

/// What a process says about itself at the start of each connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessIntroduction {
    pub board: BoardId,
    /// A random number that identifies the process, and tells apart two processes with the same board id.
    pub process: u64,
    /// The process has just started, and checks for another process with its board id before it joins the
    /// cluster.
    pub is_checking: bool,
    /// How long the process has run.
    pub age_us: u64,
    /// The random ids of the processes that the sender knows to be shut out of the cluster as duplicates.
    pub shut_out: Vec<u64>,
}

/// What to do with a connection, once the process at its other end has introduced itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionDecision {
    Link,
    /// Do not use this connection as a link, for example because one side is still checking for a duplicate
    /// of itself. A later connection may become a link.
    NoLink,
    /// The sender has the same board id, is also in its startup check, and is the one that must yield. It may
    /// not have noticed this process, so this process should prolong its check until the sender has decided.
    AwaitDecision,
    /// Refuse the connection: the sender is shut out as a duplicate of a board. It learns that from this
    /// process's next introduction.
    Refuse,
    /// Another process keeps this board's id, so this one must never take part in the cluster again. Returned
    /// once.
    Yield,
}

/// What this process has learned from another process's introductions, as of their latest connection.
#[derive(Clone, Copy)]
struct KnownProcess {
    board: BoardId,
    process: u64,
    /// When the first introduction arrived. The process had started by then.
    first_heard: Instant,
    /// When the connection began. The process ran, and stated its age, between `opened` and `heard`.
    opened: Instant,
    heard: Instant,
    age_us: u64,
    /// How many connections with the process have failed to show whether it started before or after its
    /// duplicate.
    ties: u32,
}

impl TwinDetector {
    pub fn new(now: Instant, board: BoardId, process: u64) -> Self {
        Self {
            board,
            process,
            began: now,
            is_checking: false,
            met: VecDeque::new(),
            shut_out: VecDeque::new(),
        }
    }

    /// Begins the startup check for a duplicate. Until `end_check`, this process gets no link, and yields to
    /// any running process with the same board id.
    pub fn begin_check(&mut self) {
        self.is_checking = true;
    }

    pub fn end_check(&mut self) {
        self.is_checking = false;
    }

    pub fn introduce(&self, now: Instant) -> ProcessIntroduction {
        ProcessIntroduction {
            board: self.board,
            process: self.process,
            is_checking: self.is_checking,
            age_us: (now - self.began).as_micros(),
            shut_out: self.shut_out.iter().copied().collect(),
        }
    }

    /// Handles the introduction on a connection that began at `opened`. Afterwards the shell must close each
    /// link for which [`allows_link`](Self::allows_link) is false.
    pub fn handle_introduction(
        &mut self,
        now: Instant,
        opened: Instant,
        other: &ProcessIntroduction,
    ) -> ConnectionDecision {
        if other.process == self.process && other.board == self.board || self.is_shut_out(self.process) {
            return ConnectionDecision::NoLink;
        }
        for process in &other.shut_out {
            self.note_verdict(*process);
        }
        let is_twin = other.board == self.board;
        if self.is_checking && is_twin && !self.is_shut_out(other.process) {
            if other.is_checking && other.process < self.process {
                return ConnectionDecision::AwaitDecision;
            }
            self.note_verdict(self.process);
        } else if !self.is_checking && !other.is_checking {
            self.meet(now, opened, other);
        }
        if self.is_shut_out(self.process) {
            ConnectionDecision::Yield
        } else if self.is_shut_out(other.process) {
            ConnectionDecision::Refuse
        } else if is_twin || self.is_checking || other.is_checking {
            ConnectionDecision::NoLink
        } else {
            ConnectionDecision::Link
        }
    }

    /// Whether a link to `process` is allowed: neither it nor this process is shut out as a duplicate.
    pub fn allows_link(&self, process: u64) -> bool {
        !self.is_shut_out(process) && !self.is_shut_out(self.process)
    }

    /// Remembers a running process. If another one runs with the same board id, shuts out the one that
    /// started later.
    fn meet(&mut self, now: Instant, opened: Instant, other: &ProcessIntroduction) {
        let is_same = |met: &KnownProcess| met.board == other.board && met.process == other.process;
        let earlier = self.met.iter().position(is_same).and_then(|at| self.met.remove(at));
        let mut met = KnownProcess {
            board: other.board,
            process: other.process,
            first_heard: earlier.map_or(now, |earlier| earlier.first_heard),
            opened,
            heard: now,
            age_us: other.age_us,
            ties: earlier.map_or(0, |earlier| earlier.ties),
        };
        if let Some(twin) = self.twin_of(now, &met) {
            match later_of(now, &met, &twin) {
                Some(process) => self.note_verdict(process),
                None if met.ties >= TIES_MAX => self.note_verdict(met.process.min(twin.process)),
                None => met.ties += 1,
            }
        }
        if self.met.len() == MET_MAX {
            self.met.pop_front();
        }
        self.met.push_back(met);
    }

    /// Returns a process that ran at the same time as `met` under the same board id, unless one of the two is
    /// already shut out.
    fn twin_of(&self, now: Instant, met: &KnownProcess) -> Option<KnownProcess> {
        if self.is_shut_out(met.process) {
            return None;
        }
        if met.board == self.board {
            return Some(self.own(now));
        }
        let is_twin = |other: &&KnownProcess| {
            let have_overlapped = other.first_heard < met.opened && met.first_heard < other.opened;
            other.board == met.board && have_overlapped && !self.is_shut_out(other.process)
        };
        self.met.iter().find(is_twin).copied()
    }

    fn own(&self, now: Instant) -> KnownProcess {
        KnownProcess {
            board: self.board,
            process: self.process,
            first_heard: self.began,
            opened: now,
            heard: now,
            age_us: (now - self.began).as_micros(),
            ties: 0,
        }
    }

    fn note_verdict(&mut self, process: u64) {
        if self.is_shut_out(process) {
            return;
        }
        if self.shut_out.len() == VERDICTS_MAX {
            self.shut_out.pop_front();
        }
        self.shut_out.push_back(process);
    }

    fn is_shut_out(&self, process: u64) -> bool {
        self.shut_out.contains(&process)
    }
}

/// Of two processes with the same board id, returns the one that started later; `None` if network delays
/// leave that open.
fn later_of(now: Instant, one: &KnownProcess, other: &KnownProcess) -> Option<u64> {
    let age_now = |age_us: u64, stated: Instant| age_us.saturating_add((now - stated).as_micros());
    if age_now(one.age_us, one.opened) < age_now(other.age_us, other.heard) {
        Some(one.process)
    } else if age_now(other.age_us, other.opened) < age_now(one.age_us, one.heard) {
        Some(other.process)
    } else {
        None
    }
}

/// How many shut-out processes a process remembers and reports, at 8 bytes each. A duplicate that is
/// forgotten is detected again (chosen: more than a cluster has boards).
const VERDICTS_MAX: usize = 16;
/// How many other processes a process remembers in order to detect duplicates, at 64 bytes each (chosen:
/// several for each board).
const MET_MAX: usize = 64;
/// If this many connections fail to show which of two duplicate processes started later, the one with the
/// lower random id is shut out.
const TIES_MAX: u32 = 5;

#[cfg(test)]
mod tests;
