//! The operator restores a snapshot on one board while the others keep running with their old data.
//!
//! The restored board waits until the others have restarted with empty disks. Then it becomes active, and
//! they copy its state.

use std::collections::BTreeMap;

use embassy_time::Duration;
use fogfun_cluster::{BoardId, Members};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_module::renew;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use fogfun_store::{BaseWriter, LogPosition, RecoveredState, Store, found, set_aside};

use super::copies::CheckpointDigests;
use super::event::BoardIndex;
use super::losses::TRIES_MAX;
use super::{Event, Simulation, below};

type Snapshot = (BTreeMap<Vec<u8>, Vec<u8>>, LogPosition);

impl Simulation {
    /// Takes a snapshot and restores it, with faults suspended. Returns whether the board became active.
    pub fn restore(&mut self) -> bool {
        self.restore_from(None)
    }

    /// Restores an `older` snapshot, or else a new one.
    pub(crate) fn restore_from(&mut self, older: Option<Snapshot>) -> bool {
        let all: Vec<BoardIndex> = self.all_boards().collect();
        let restored = all[below(&mut self.random, all.len() as u64)];
        self.recovery.returning.insert(restored);
        let Some((values, position)) = older.or_else(|| self.snapshot()) else { return false };
        self.trace
            .remark(self.now, &format!("board {} gets a snapshot of entry {}", restored.0, position.entry));
        for board in &all {
            self.boards[board.0].is_off = true;
            self.replace(*board, "is switched off");
        }
        self.lose_disk(restored);
        self.fill(restored, &values, &position);
        let others: Vec<BoardIndex> = all.into_iter().filter(|board| *board != restored).collect();
        self.run_until(self.now + Duration::from_secs(5));
        self.switch_on(&others);
        self.run_until(self.now + Duration::from_secs(20));
        self.switch_on(&[restored]);
        self.run_until(self.now + Duration::from_secs(20));

        // The operator notices that the other boards are active, and empties their disks.
        for board in &others {
            self.boards[board.0].is_off = true;
            self.replace(*board, "is emptied");
            self.lose_disk(*board);
        }
        // No remaining board knows the latest runtime time or the earlier checkpoints.
        self.shown_ms = 0;
        self.digests = CheckpointDigests::default();
        self.run_until(self.now + Duration::from_secs(5));
        self.switch_on(&others);
        let before = self.recovery.branch;
        for _ in 0..TRIES_MAX {
            self.run_until(self.now + Duration::from_secs(1));
            if before < self.recovery.branch {
                break;
            }
        }
        self.recovery.returning.remove(&restored);
        before < self.recovery.branch
    }

    /// Returns the committed state, as the leader holds it.
    pub(crate) fn snapshot(&mut self) -> Option<Snapshot> {
        for _ in 0..TRIES_MAX {
            self.run_until(self.now + Duration::from_secs(1));
            let Some(board) =
                self.all_boards().find(|board| self.leads(*board)).map(|board| &self.boards[board.0])
            else {
                continue;
            };
            let Some(status) = board.member.as_ref().and_then(|member| member.membership().status()) else {
                continue;
            };
            let (Some(values), Some(store)) = (board.state_at(status.committed), &board.store) else {
                continue;
            };
            let RecoveredState { entry, epoch, view, time, .. } =
                store.read(status.committed, &mut |_, _| ());
            return Some((values, LogPosition { entry, epoch, view, time, ..LogPosition::default() }));
        }
        None
    }

    /// Writes a snapshot to a new disk, as `fogfun snapshot restore` does.
    fn fill(&mut self, index: BoardIndex, values: &BTreeMap<Vec<u8>, Vec<u8>>, position: &LogPosition) {
        let identity = self.cluster;
        let random = self.random.u32(..);
        let mut disk = SimDisk::default();
        let mut base = SimBase::new(&disk);
        let reader = base.clone();
        let mut changes = values.iter().map(|(key, value)| (&key[..], Some(&value[..])));
        let filled = base
            .apply(&mut changes, Some(position))
            .and_then(|()| renew(&mut base, &reader, KeyGroup::all(), random));
        let is_ready = set_aside(&mut disk, identity).and_then(|()| found(&mut disk, identity, None)).is_ok();
        assert!(filled.is_ok() && is_ready, "seed {}: a new disk takes everything", self.plan.seed);
        let board = &mut self.boards[index.0];
        board.disk = disk;
        board.base = base;
    }

    fn switch_on(&mut self, boards: &[BoardIndex]) {
        for board in boards {
            self.boards[board.0].is_off = false;
            self.schedule_at(self.now, Event::Start(*board));
        }
    }

    /// Founds a cluster on a restored state. If other boards still have that cluster, returns why it waits.
    pub(super) fn bring(
        &mut self,
        index: BoardIndex,
        store: &mut Store<SimDisk, SimBase>,
        recovered: &RecoveredState,
    ) -> Option<String> {
        let has_it = |other: &BoardIndex| {
            let member = self.boards[other.0].member.as_ref().and_then(|member| member.membership().member());
            member.is_some_and(|member| member.members().cluster == recovered.identity)
        };
        if self.all_boards().filter(|other| *other != index).any(|other| has_it(&other)) {
            self.boards[index.0].waits = true;
        }
        if self.boards[index.0].waits {
            return Some("another board has it".to_owned());
        }
        let at_seconds = self.wall_seconds(index);
        let members = Members::founder(BoardId(recovered.identity), recovered.entry, at_seconds);
        let shared = store.share(members.encode().into());
        assert!(shared.is_ok(), "seed {}: nothing fails just now", self.plan.seed);
        None
    }

    /// Restarts a waiting board, which then checks again whether other boards have its cluster.
    pub(super) fn recheck(&mut self, index: BoardIndex) {
        self.boards[index.0].waits = false;
        self.replace(index, "looks again");
    }
}
