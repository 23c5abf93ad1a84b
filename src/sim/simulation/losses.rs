//! Permanent losses: of one board's disk, and of the majority of boards.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::Duration;
use fogfun_cluster::{BoardId, Members};
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use fogfun_store::{ReplicatedEntry, Store};

use super::boards::LoadedState;
use super::event::BoardIndex;
use super::members::ClusterMachines;
use super::mistaken_recovery::MistakenRecovery;
use super::{Event, Simulation, below};

/// Tracks recoveries from the loss of a majority.
#[derive(Default)]
pub(super) struct MajorityRecoveries {
    /// The latest branch in which a board has been active.
    pub(super) branch: u64,
    /// The state with which the first leader of that branch started.
    kept: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Boards that have returned with their old data and have not yet learned of the recovery. Faults are
    /// suspended meanwhile, because only the recovered boards can inform them.
    pub(super) returning: BTreeSet<BoardIndex>,
    pub(super) mistaken: Option<MistakenRecovery>,
}

impl Simulation {
    /// Checks that a newly active board belongs to the original cluster and its latest branch.
    pub(super) fn note_cluster(&mut self, index: BoardIndex, members: &Members) {
        if self.is_mistaken(index) {
            return;
        }
        if self.cluster == 0 {
            self.cluster = members.cluster;
        }
        if (self.cluster, self.recovery.branch.max(members.branch())) != (members.cluster, members.branch()) {
            let text = "a board serves that the others have gone on without";
            self.boards[index.0].watch.violation(text.to_owned());
        }
    }

    /// Records the state with which the first leader of a branch starts.
    pub(super) fn note_kept(&mut self, index: BoardIndex, branch: u64, read: &LoadedState) {
        if self.recovery.branch < branch && !self.is_mistaken(index) {
            let values = read.values.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
            self.recovery.kept = values.collect();
            self.recovery.branch = branch;
        }
    }

    /// Whether a leader has committed a membership in which all boards vote. Only then may a disk be lost.
    pub(super) fn is_whole(&self) -> bool {
        let all: BTreeSet<BoardId> = self.all_boards().map(|board| self.id_of(board)).collect();
        let knows = |board: &BoardIndex| {
            let board = &self.boards[board.0];
            let (Some(ClusterMachines { machine, lead: Some(_), .. }), Some(store)) =
                (&board.member, &board.store)
            else {
                return false;
            };
            let Some(status) = machine.membership().status() else { return false };
            let log = store.shared_log();
            let committed = status.committed;
            let entries = (log.position.entry + 1..=committed).zip(&log.entries).map(|(_, entry)| entry);
            let last = entries.filter(|entry| entry.kind == ReplicatedEntry::MEMBERS).last();
            let members = last.map_or(&log.position.members, |entry| &entry.payload);
            Members::decode(members).is_some_and(|members| members.voters == all)
                && status.members.voters == all
        };
        self.boards.iter().all(|board| !board.is_off) && self.all_boards().any(|board| knows(&board))
    }

    /// Replaces the board's disk with an empty one.
    pub(super) fn lose_disk(&mut self, index: BoardIndex) {
        self.trace.remark(self.now, &format!("board {} has an empty disk", index.0));
        let board = &mut self.boards[index.0];
        board.disk = SimDisk::default();
        board.base = SimBase::new(&board.disk);
        // A leader may still count the acknowledgements that the lost disk has given.
        self.lost.push((BoardId(board.identity), std::mem::take(&mut board.copy)));
        board.arrived = None;
        board.identity = 0;
    }

    /// Handles a board without which the others have recovered: the operator gives it an empty disk.
    pub(super) fn leave_behind(&mut self, index: BoardIndex) {
        if let Some(MistakenRecovery { board, .. }) =
            self.recovery.mistaken.take_if(|mistaken| mistaken.board == index)
        {
            self.trace.remark(self.now, &format!("board {} gives way", board.0));
        } else if self.recovery.mistaken.is_some() {
            let text = "boards served all the while, and go on no more";
            self.boards[index.0].watch.violation(text.to_owned());
        }
        self.replace(index, "was left behind");
        self.recovery.returning.remove(&index);
        self.lose_disk(index);
    }

    /// Cuts off a follower for some seconds. If it is the survivor of a [recovery](Self::recover) meanwhile,
    /// it lacks entries whose results consumers have seen.
    pub fn let_follower_fall_behind(&mut self) {
        self.run_for_condition(Self::is_whole);
        let follower = self.all_boards().find(|board| !self.leads(*board));
        if let Some(follower) = follower {
            self.isolate(follower, self.now + Duration::from_secs(10));
        }
    }

    /// Loses the majority of boards, and recovers the cluster on a survivor, as `cluster recover` does. The
    /// lost boards return later, with an empty disk or their old data. Returns whether the survivor became
    /// active.
    pub fn recover(&mut self) -> bool {
        let mut boards: Vec<BoardIndex> = self.all_boards().collect();
        self.random.shuffle(&mut boards);
        let can_continue = |simulation: &Self, board: &BoardIndex| {
            simulation.is_member(*board)
                && !simulation.is_cut_off(*board)
                && !simulation.has_mixed_base(*board)
        };
        let on = loop {
            if let Some(on) = boards.iter().position(|board| can_continue(self, board)) {
                break boards.remove(on);
            }
            self.run_until(self.now + Duration::from_secs(1));
        };
        let most = self.boards.len() / 2 + 1;
        boards.truncate(most + below(&mut self.random, (boards.len() - most + 1) as u64));
        self.trace.remark(self.now, &format!("but for board {}, these are lost for good: {boards:?}", on.0));
        for board in &boards {
            self.boards[board.0].is_off = true;
            self.crash(*board);
        }
        // All boards that knew the latest runtime time may be lost.
        self.shown_ms = 0;
        let before = self.recovery.branch;
        for _ in 0..TRIES_MAX {
            self.run_until(self.now + Duration::from_secs(1));
            let now = self.now;
            let at_seconds = self.wall_seconds(on);
            let Some(ClusterMachines { machine, .. }) = &mut self.boards[on.0].member else { continue };
            // The operator repeats the command until it has worked.
            if before < self.recovery.branch {
                break;
            }
            let _refused = machine.recover(now, at_seconds);
            self.drain_board(on);
        }
        for board in boards {
            self.boards[board.0].is_off = false;
            let after = Duration::from_millis(self.random.u64(0..AWAY_MS_MAX));
            if self.random.bool() {
                self.lose_disk(board);
                self.schedule_at(self.now + after, Event::Start(board));
            } else {
                self.boards[board.0].is_off = true;
                self.schedule_at(self.now + after, Event::Return(board));
            }
        }
        before < self.recovery.branch
    }

    /// The keys and values with which the recovered board started.
    pub fn kept(&self) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        &self.recovery.kept
    }

    pub(super) fn is_member(&self, board: BoardIndex) -> bool {
        let member = self.boards[board.0]
            .member
            .as_ref()
            .and_then(|cluster_machines| cluster_machines.membership().member());
        member.is_some_and(|member| member.members().voters.contains(&self.id_of(board)))
    }

    fn has_mixed_base(&self, board: BoardIndex) -> bool {
        let machines = self.boards[board.0].member.as_ref();
        machines.and_then(|it| it.membership().member()).is_some_and(|member| member.has_mixed_base())
    }

    /// Whether another board has, or may have, a later term where this board's log ends. A recovery on this
    /// board would repeat the effects of its overwritten entries, and the checker could not bound them.
    fn is_cut_off(&self, board: BoardIndex) -> bool {
        let log = |board: BoardIndex| self.boards[board.0].store.as_ref().map(Store::shared_log);
        let Some(own) = log(board) else { return true };
        let last = own.position.entry + own.entries.len() as u64;
        let last_term = own.entries.last().map_or(own.position.term, |entry| entry.term);
        self.all_boards().filter_map(log).any(|other| {
            let behind_position =
                usize::try_from(last.saturating_sub(other.position.entry)).unwrap_or(usize::MAX);
            let same = behind_position
                .checked_sub(1)
                .map_or(Some(other.position.term), |place| other.entries.get(place).map(|entry| entry.term));
            same.is_some_and(|term| last_term < term)
        })
    }

    /// Brings back a lost board with its old data, once the others are up to inform it of the recovery.
    pub(super) fn return_board(&mut self, board: BoardIndex) {
        let others = self.all_boards().filter(|other| !self.boards[other.0].is_off);
        let are_well = others.into_iter().all(|other| {
            let other = &self.boards[other.0];
            other.member.is_some() && other.frozen.is_none()
        });
        if !are_well {
            return self.schedule_at(self.now + Duration::from_millis(100), Event::Return(board));
        }
        self.trace.remark(self.now, &format!("board {} is back with what it had", board.0));
        self.restore_cables();
        self.boards[board.0].is_off = false;
        self.recovery.returning.insert(board);
        self.schedule_at(self.now, Event::Start(board));
    }
}

/// How often the operator attempts a recovery. Some boards take long to start.
pub(super) const TRIES_MAX: u32 = 120;
/// The longest time until lost boards return after the recovery, in milliseconds.
const AWAY_MS_MAX: u64 = 10_000;
