//! The network between the boards of a cluster.
//!
//! Each direction is FIFO. A cable may be cut for a while, in one direction or both: nothing arrives, and
//! neither end gets an error. When a connection closes, both ends notice. A board that loses power just goes
//! silent.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_cluster::{BoardId, Frame, MemberInput, RaftInput};
use fogfun_store::fake::disk::CrashMode;

use super::event::PeerMessage;
use super::{BoardEvent, BoardIndex, Event, PipeId, Simulation, below};

#[derive(Default)]
pub(super) struct ClusterNetwork {
    /// The connections that each board considers open, with the peer's id. A new disk gives a board a new id.
    open: BTreeMap<(BoardIndex, BoardIndex), BoardId>,
    /// The time until which each direction is cut.
    partition: BTreeMap<(BoardIndex, BoardIndex), Instant>,
}

impl ClusterNetwork {
    fn is_partitioned(&self, now: Instant, from: BoardIndex, to: BoardIndex) -> bool {
        self.partition.get(&(from, to)).is_some_and(|until| now < *until)
    }
}

impl Simulation {
    pub(super) fn index_of(&self, id: BoardId) -> Option<BoardIndex> {
        self.all_boards().find(|board| self.id_of(*board) == id)
    }

    pub(super) fn id_of(&self, board: BoardIndex) -> BoardId {
        BoardId(self.boards[board.0].identity)
    }

    /// Schedules an attempt of two boards to connect.
    pub(super) fn dial(&mut self, one: BoardIndex, other: BoardIndex) {
        let after = Duration::from_micros(self.random.u64(0..DIAL_US_MAX));
        self.schedule_at(self.now + after, Event::Dial(one, other));
    }

    pub(super) fn connect(&mut self, one: BoardIndex, other: BoardIndex) {
        let is_up = |board: BoardIndex| self.boards[board.0].member.is_some();
        let is_open = [(one, other), (other, one)].iter().all(|way| self.cables.open.contains_key(way));
        // The board that starts later dials.
        if is_open || !is_up(one) || !is_up(other) {
            return;
        }
        if self.cables.is_partitioned(self.now, one, other)
            || self.cables.is_partitioned(self.now, other, one)
            || !self.introduce(one, other)
        {
            return self.dial(one, other);
        }
        for (from, to) in [(one, other), (other, one)] {
            let board = self.id_of(from);
            self.displace_twin(from, to);
            self.send_over_cable(from, to, BoardEvent::Member(RaftInput::Opened { board }.into()));
            if let Some(gone) = self.cables.open.insert((to, from), board).filter(|gone| *gone != board) {
                let closed = BoardEvent::Member(RaftInput::Closed { board: gone }.into());
                self.schedule_for(to, self.now + SILENCE_MAX, closed);
            }
        }
    }

    /// Closes the link of `to` to a twin of `from`, since a board has one link for each id.
    fn displace_twin(&mut self, from: BoardIndex, to: BoardIndex) {
        let board = self.id_of(from);
        let is_twin = |twin: &BoardIndex| *twin != from && self.cables.open.get(&(to, *twin)) == Some(&board);
        let Some(twin) = self.all_boards().find(is_twin) else { return };
        self.cables.open.remove(&(to, twin));
        self.send_over_cable(from, to, BoardEvent::Member(RaftInput::Closed { board }.into()));
        self.close_end(to, twin);
        self.dial(twin, to);
    }

    /// The peers that a board considers connected.
    pub(super) fn connected(&self, board: BoardIndex) -> Vec<BoardId> {
        let open = self.cables.open.range((board, BoardIndex(0))..=(board, BoardIndex(usize::MAX)));
        open.map(|(_, other)| *other).collect()
    }

    pub(super) fn send_frame(&mut self, from: BoardIndex, to: BoardId, frame: Frame) {
        let input = MemberInput::Received { from: self.id_of(from), frame };
        self.carry(from, to, BoardEvent::Member(input));
    }

    pub(super) fn send_to_peer(&mut self, from: BoardIndex, to: BoardId, message: PeerMessage) {
        self.carry(from, to, BoardEvent::PeerMessage { from: self.id_of(from), message });
    }

    fn carry(&mut self, from: BoardIndex, to: BoardId, event: BoardEvent) {
        let is_linked =
            |other: &BoardIndex| self.id_of(*other) == to && self.cables.open.contains_key(&(from, *other));
        let Some(to) = self.all_boards().find(is_linked) else { return };
        if self.chance(self.plan.faults.cables_fail_one_in) {
            self.fail_cable(from, to);
        }
        match self.cables.partition.get(&(from, to)).filter(|until| self.now < **until) {
            None => self.send_over_cable(from, to, event),
            // Raft resends lost messages. Other traffic relies on the connection, so it is only delayed.
            Some(_)
                if matches!(
                    event,
                    BoardEvent::Member(MemberInput::Received { frame: Frame::Raft(_), .. })
                ) => {}
            Some(&until) => {
                let last = self.pipes.entry(PipeId::Between(from, to)).or_insert(until);
                *last = until.max(*last);
                self.send_over_cable(from, to, event);
            }
        }
    }

    fn send_over_cable(&mut self, from: BoardIndex, to: BoardIndex, event: BoardEvent) {
        let at = self.arrival(PipeId::Between(from, to));
        self.schedule_for(to, at, event);
    }

    /// Disconnects a board whose process has ended. Its peers notice at once, or by timeout after a power
    /// failure. HTTP clients that wait for an answer post again.
    pub(super) fn leave_others(&mut self, board: BoardIndex, crash: CrashMode) {
        for other in self.all_boards().filter(|other| *other != board) {
            self.cables.open.remove(&(board, other));
            if crash != CrashMode::KillsProcess {
                self.schedule_at(self.now + SILENCE_MAX, Event::Silence { of: board, to: other });
            } else {
                self.close_end(board, other);
            }
        }
        if self.boards.len() > 1 {
            self.post_all_again();
        }
    }

    /// Times out the connection to a board that lost power, unless that board has reconnected.
    pub(super) fn note_silence(&mut self, of: BoardIndex, to: BoardIndex) {
        if !self.cables.open.contains_key(&(of, to)) {
            self.close_end(of, to);
        }
    }

    /// Reports the closed connection to board `to`, if that board considers it open.
    fn close_end(&mut self, from: BoardIndex, to: BoardIndex) {
        if let Some(board) = self.cables.open.remove(&(to, from)) {
            self.send_over_cable(from, to, BoardEvent::Member(RaftInput::Closed { board }.into()));
        }
    }

    fn fail_cable(&mut self, one: BoardIndex, other: BoardIndex) {
        let others: Vec<BoardIndex> = self.all_boards().filter(|other| *other != one).collect();
        let from = |other| (one, other);
        let to = |other| (other, one);
        match below(&mut self.random, 6) {
            0 => self.partition([from(other)]),
            1 => self.partition([from(other), to(other)]),
            2 => self.partition(others.into_iter().map(from)),
            3 => self.partition(others.into_iter().map(to)),
            4 => self.unplug(one),
            _ => self.close(one, other),
        }
    }

    /// Isolates a board for a random time. Its peers notice at once.
    pub(super) fn unplug(&mut self, board: BoardIndex) {
        let until = self.now + Duration::from_micros(self.random.u64(0..PARTITION_US_MAX));
        self.isolate(board, until);
    }

    /// Closes a board's connections to its peers, and isolates it at least until `until`.
    pub(super) fn isolate(&mut self, board: BoardIndex, until: Instant) {
        let others: Vec<BoardIndex> = self.all_boards().filter(|other| *other != board).collect();
        others.iter().for_each(|other| self.close(board, *other));
        self.keep_isolated(board, until);
    }

    /// Extends the isolation of a board.
    pub(super) fn keep_isolated(&mut self, board: BoardIndex, until: Instant) {
        let others = self.all_boards().filter(|other| *other != board);
        self.partition_until(others.flat_map(|other| [(board, other), (other, board)]), until);
    }

    fn close(&mut self, one: BoardIndex, other: BoardIndex) {
        self.close_end(one, other);
        self.close_end(other, one);
        self.dial(one, other);
    }

    fn partition(&mut self, pairs: impl IntoIterator<Item = (BoardIndex, BoardIndex)>) {
        let until = self.now + Duration::from_micros(self.random.u64(0..PARTITION_US_MAX));
        self.partition_until(pairs, until);
    }

    pub(super) fn partition_until(
        &mut self,
        pairs: impl IntoIterator<Item = (BoardIndex, BoardIndex)>,
        until: Instant,
    ) {
        for (from, to) in pairs {
            self.trace.remark(self.now, &format!("until {until} board {} does not hear {}", to.0, from.0));
            let last = self.cables.partition.entry((from, to)).or_insert(until);
            *last = until.max(*last);
        }
    }

    pub(super) fn restore_cables(&mut self) {
        self.cables.partition.clear();
    }
}

/// The time after which a silent connection counts as closed.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The longest wait before boards try to connect, in microseconds.
const DIAL_US_MAX: u64 = 50_000;
/// The longest time that a cable is cut, in microseconds: longer than an election takes.
const PARTITION_US_MAX: u64 = 3_000_000;
