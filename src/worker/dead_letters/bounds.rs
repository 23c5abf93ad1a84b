//! How many dead letters a worker keeps.
//!
//! | group | bound |
//! |---|---|
//! | refused results, which wait in their backlog instead | what is indexed in memory, within the floor |
//! | quiet letters, expired results | the floor |
//! | any other, while a board is short of room | the floor, or its present size if that is more |
//! | any other | the share that these groups have together, and at least the floor |

use fogfun_core::admin::DeadLetterKind;
use fogfun_core::limits::{DEAD_LETTERS_FIRST, VALUE_BYTES_DEFAULT, WorkerLimits};

use super::LetterGroupKey;
use super::group::LetterGroup;

#[derive(Debug)]
pub(super) struct LetterBounds {
    in_memory_max: usize,
    floor_bytes: u64,
    share_bytes: u64,
    is_short_of_room: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum GroupBound {
    Memory,
    Floor,
    Share,
}

impl LetterBounds {
    pub(super) fn new(limits: &WorkerLimits) -> Self {
        Self {
            in_memory_max: limits.dead_letters_max,
            floor_bytes: limits.dead_letter_bytes_max as u64,
            share_bytes: limits.dead_letter_share_bytes,
            is_short_of_room: false,
        }
    }

    pub(super) fn set_short_of_room(&mut self, is_short_of_room: bool) {
        self.is_short_of_room = is_short_of_room;
    }

    /// How many of a group's oldest letters are never dropped.
    pub(super) fn protected(&self) -> usize {
        DEAD_LETTERS_FIRST.min(self.in_memory_max / 2)
    }

    /// Whether a group's next letter needs a stored index.
    pub(super) fn outgrows_memory(&self, name: &LetterGroupKey, group: &LetterGroup) -> bool {
        self.bound_of(name) != GroupBound::Memory && group.total().letters >= self.in_memory_max as u64
    }

    pub(super) fn uses_share(&self, name: &LetterGroupKey) -> bool {
        self.bound_of(name) == GroupBound::Share
    }

    /// Fixes the size of a group while a board is short of room. Must precede the addition of a letter.
    pub(super) fn freeze_if_short(&self, group: &mut LetterGroup) {
        let frozen_bytes = group.frozen_bytes.unwrap_or(group.total().floor_bytes);
        group.frozen_bytes = self.is_short_of_room.then_some(frozen_bytes);
    }

    /// Whether a group may have no room for another letter. `shared_bytes` is the used part of the share.
    pub(super) fn is_full(&self, name: &LetterGroupKey, group: &LetterGroup, shared_bytes: u64) -> bool {
        let letter_bytes = VALUE_BYTES_DEFAULT as u64;
        let fills_floor = group.total().floor_bytes + letter_bytes > self.floor_bytes;
        match self.bound_of(name) {
            GroupBound::Memory => fills_floor || group.total().letters >= self.in_memory_max as u64,
            GroupBound::Floor => fills_floor,
            GroupBound::Share => {
                fills_floor && (self.is_short_of_room || self.exceeds_share(shared_bytes + letter_bytes))
            }
        }
    }

    /// Whether a group exceeds a bound of its own, which does not depend on other groups.
    pub(super) fn exceeds_own_bound(&self, name: &LetterGroupKey, group: &LetterGroup) -> bool {
        match self.bound_of(name) {
            GroupBound::Memory => {
                self.exceeds_floor(group) || group.total().letters > self.in_memory_max as u64
            }
            GroupBound::Floor => self.exceeds_floor(group),
            GroupBound::Share => {
                self.exceeds_floor(group)
                    && group.frozen_bytes.is_some_and(|bytes| group.total().floor_bytes > bytes)
            }
        }
    }

    /// The protected letters and the newest one never exceed the floor, whatever their size.
    pub(super) fn exceeds_floor(&self, group: &LetterGroup) -> bool {
        group.total().floor_bytes > self.floor_bytes && group.total().letters > self.protected() as u64 + 1
    }

    pub(super) fn exceeds_share(&self, shared_bytes: u64) -> bool {
        shared_bytes > self.share_bytes
    }

    fn bound_of(&self, name: &LetterGroupKey) -> GroupBound {
        if self.share_bytes == 0 || DeadLetterKind::Refused == name.kind.as_str() {
            GroupBound::Memory
        } else if name.is_quiet() || DeadLetterKind::Expired == name.kind.as_str() {
            GroupBound::Floor
        } else {
            GroupBound::Share
        }
    }
}
