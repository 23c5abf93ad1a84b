//! Worn storage: while a board is off, some entries of its base change, vanish or become older.

use std::collections::BTreeSet;

use fogfun_core::value::key_group::KeyGroup;

use super::event::BoardIndex;
use super::planted_mistakes::PlantedMistake;
use super::{SimBoard, Simulation, below};

impl Simulation {
    /// Remembers what each base holds now. A stale read will return it.
    pub fn remember_bases(&mut self) {
        self.boards.iter_mut().for_each(|board| board.older = Some(board.base.copied(&board.disk)));
    }

    /// Cuts a board's power and damages its base. Returns the key groups that differ now. In a cluster it
    /// does nothing while a board is still damaged.
    pub fn wear(&mut self) -> BTreeSet<KeyGroup> {
        let index = BoardIndex(below(&mut self.random, self.boards.len() as u64));
        if self.boards.len() > 1 && (self.has_damage() || !self.is_whole()) {
            return BTreeSet::new();
        }
        self.crash(index);
        let SimBoard { base, older, .. } = &self.boards[index.0];
        let groups = base.wear(&mut self.random, older.as_ref());
        if self.plan.mistake == PlantedMistake::TrustsBase {
            base.skip_checks();
        }
        self.counts.groups_damaged += groups.len() as u64;
        self.trace.remark(self.now, &format!("board {} has damage in {groups:?}", index.0));
        groups
    }

    pub fn has_damage(&self) -> bool {
        self.boards.iter().any(|board| board.base.has_damage())
    }

    /// Records what readers have found in a worn base. Now and then the audit checks all of it.
    pub(super) fn audit(&mut self, index: BoardIndex) {
        if let SimBoard { store: Some(store), base, .. } = &mut self.boards[index.0]
            && base.is_worn()
        {
            store.audit(if self.random.u8(0..4) == 0 { usize::MAX } else { 0 });
        }
    }
}
