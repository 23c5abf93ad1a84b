//! A clone: the operator starts one more board with a copy of a standby's disk.
//!
//! The clone misses the original at its start, because the original is suspended, or because the two cannot
//! reach each other at all. It takes the original's links, and receives entries. Once both run, exactly one
//! must be shut out. The operator then takes the additional board away.
//!
//! Other faults are suspended meanwhile: nothing is promised about an election in which both twins vote.

use embassy_time::{Duration, Instant};
use fogfun_cluster::MemberInput;
use fogfun_cluster::twins::{ConnectionDecision, TwinDetector};

use super::boards::SimBoard;
use super::event::{BoardEvent, BoardIndex};
use super::planted_mistakes::PlantedMistake;
use super::{Event, Simulation, below};

/// The two boards with one identity, while the clone is in the rack.
#[derive(Clone, Copy)]
pub(super) struct TwinBoards {
    original: BoardIndex,
    clone: BoardIndex,
}

impl Simulation {
    /// Runs a clone beside a standby. Does nothing if the cluster does not become whole.
    pub fn start_clone(&mut self) -> Result<(), String> {
        let clone = BoardIndex(self.boards.len());
        self.recovery.returning.insert(clone);
        let result = match self.settled_standby() {
            Some(original) => self.run_twins(TwinBoards { original, clone }),
            None => Ok(()),
        };
        self.recovery.returning.remove(&clone);
        result
    }

    /// Creates what a starting process knows about twins.
    pub(super) fn new_twins(&self, board: BoardIndex) -> TwinDetector {
        // Each start schedules events, so no two have the same sequence number.
        let process = fastrand::Rng::with_seed(self.sequence).u64(..);
        TwinDetector::new(self.now, self.id_of(board), process)
    }

    /// Lets two boards that connect introduce themselves. Returns whether the connection becomes a link.
    pub(super) fn introduce(&mut self, one: BoardIndex, other: BoardIndex) -> bool {
        // A process that is suspended while its twin runs must not answer.
        let is_frozen = |board: BoardIndex| self.boards[board.0].frozen.is_some();
        if self.twin_boards.is_some() && (is_frozen(one) || is_frozen(other)) {
            return false;
        }
        if self.plan.mistake == PlantedMistake::SeeksTwinOnlyAtStart {
            return self.id_of(one) != self.id_of(other);
        }
        let admissions = [self.hear(one, other), self.hear(other, one)];
        admissions == [Some(ConnectionDecision::Link); 2]
    }

    /// Handles a process that has yielded to its twin. It stays out.
    pub(super) fn shut_out(&mut self, board: BoardIndex) {
        if self.twin_boards.is_some_and(|twins| [twins.original, twins.clone].contains(&board)) {
            self.boards[board.0].is_off = true;
        } else {
            self.boards[board.0].watch.violation("a board without a twin is shut out".to_owned());
        }
        self.replace(board, "is shut out");
    }

    fn hear(&mut self, listener: BoardIndex, speaker: BoardIndex) -> Option<ConnectionDecision> {
        let introduction = self.boards[speaker.0].member.as_ref()?.twins.introduce(self.now);
        let twins = &mut self.boards[listener.0].member.as_mut()?.twins;
        let admission = twins.handle_introduction(self.now, self.now, &introduction);
        if admission == ConnectionDecision::Yield {
            self.send_to_member(listener, MemberInput::ShutOut { why: "it has a twin".to_owned() });
        }
        Some(admission)
    }

    /// Waits until earlier faults are over, and draws a standby.
    fn settled_standby(&mut self) -> Option<BoardIndex> {
        self.restore_cables();
        for _ in 0..TRIES_MAX {
            self.run_until(self.now + SETTLING_TIME);
            let is_standby = |board: &BoardIndex| self.is_member(*board) && !self.leads(*board);
            let standbys: Vec<BoardIndex> = self.all_boards().filter(is_standby).collect();
            if self.is_whole() && standbys.len() + 1 == self.boards.len() {
                return Some(standbys[below(&mut self.random, standbys.len() as u64)]);
            }
        }
        None
    }

    fn run_twins(&mut self, twins: TwinBoards) -> Result<(), String> {
        let TwinBoards { original, clone } = twins;
        self.trace.remark(self.now, &format!("board {} gets a copy of board {}'s disk", clone.0, original.0));
        self.boards.push(SimBoard::new());
        self.copy_disk(original, clone);
        self.twin_boards = Some(twins);
        let stall = Duration::from_millis(self.random.u64(0..STALL_MS_MAX));
        let end = self.now + stall + FINDING_TIME_MAX;
        self.boards[original.0].frozen.get_or_insert_default();
        self.schedule_for(original, self.now + stall, BoardEvent::Thaw);
        if self.random.bool() {
            self.partition_until([(original, clone), (clone, original)], end);
        }
        self.schedule_at(self.now, Event::Start(clone));
        self.run_until(end);
        match (self.boards[original.0].is_off, self.boards[clone.0].is_off) {
            (false, false) => return Err("two boards keep running with one identity".to_owned()),
            (true, true) => return Err("both twins are shut out".to_owned()),
            (false, true) => {}
            // The original has restarted meanwhile, so the clone's disk takes its place.
            (true, false) => {
                self.boards[clone.0].is_off = true;
                self.replace(clone, "is switched off");
                self.copy_disk(clone, original);
                self.boards[original.0].is_off = false;
                self.schedule_at(self.now, Event::Start(original));
            }
        }
        self.remove_clone(twins)
    }

    fn copy_disk(&mut self, from: BoardIndex, to: BoardIndex) {
        let source = &self.boards[from.0];
        let disk = source.disk.copied();
        let base = source.base.copied(&disk);
        let wall_ms = source.wall_ms;
        let target = &mut self.boards[to.0];
        target.disk = disk;
        target.base = base;
        target.arrived = None;
        target.wall_ms = wall_ms;
    }

    fn remove_clone(&mut self, TwinBoards { original, clone }: TwinBoards) -> Result<(), String> {
        // Events for the clone may be under way.
        self.run_until(self.now + SETTLING_TIME);
        // The end of the clone's links may have reached a board after the original's new link.
        self.isolate(original, Instant::MIN);
        self.twin_boards = None;
        self.events.retain(|_, event| !concerns(event, clone));
        let violation = self.boards.pop().and_then(|board| board.violations().next());
        violation.map_or(Ok(()), Err)
    }
}

fn concerns(event: &Event, clone: BoardIndex) -> bool {
    match event {
        Event::Start(board) | Event::Board { board, .. } => *board == clone,
        Event::Dial(one, other) | Event::Silence { of: one, to: other } => [*one, *other].contains(&clone),
        _ => false,
    }
}

/// How often the simulation looks for a whole cluster.
const TRIES_MAX: u32 = 5;
/// Longer than a suspension or a hanging disk that has already begun.
const SETTLING_TIME: Duration = Duration::from_secs(12);
/// The longest suspension of the original, in milliseconds.
const STALL_MS_MAX: u64 = 5_000;
/// The time within which one twin must be shut out once both run.
const FINDING_TIME_MAX: Duration = Duration::from_secs(5);
