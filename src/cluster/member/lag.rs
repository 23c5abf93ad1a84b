//! Notices a connected voter whose copy of the log stands still while the cluster commits.
//!
//! Such a board may be frozen, or its network may drop large packets. It reports no fault and its link looks
//! sound, but the cluster has one copy less.
//!
//! The time is counted in rounds of gossip. A round without a leader, or without a link to the board, proves
//! nothing: it does not count, and it does not restart the count either, since a bad link comes and goes.

use std::collections::BTreeMap;

use crate::members::BoardId;
use crate::replicated::MemberStatus;

/// The voters that lack committed entries.
#[derive(Default)]
pub(super) struct LaggingVoters(BTreeMap<BoardId, ReplicationStall>);

struct ReplicationStall {
    /// The last index on the board's disk.
    synced: u64,
    rounds: u32,
}

impl LaggingVoters {
    pub(super) fn handle_round(&mut self, status: &MemberStatus, is_here: impl Fn(BoardId) -> bool) {
        if status.leader.is_none() {
            return;
        }
        let voters = &status.members.voters;
        let synced = |board: BoardId| status.synced.get(&board).copied().unwrap_or(0);
        self.0.retain(|board, standstill| {
            voters.contains(board) && status.lacks_of(*board) > 0 && standstill.synced == synced(*board)
        });
        for &board in voters {
            if is_here(board) && status.lacks_of(board) > 0 {
                let standstill =
                    self.0.entry(board).or_insert(ReplicationStall { synced: synced(board), rounds: 0 });
                standstill.rounds = standstill.rounds.saturating_add(1);
            }
        }
    }

    pub(super) fn is_stuck(&self, board: BoardId) -> bool {
        self.0.get(&board).is_some_and(|standstill| standstill.rounds > ROUNDS_MAX)
    }
}

/// The number of gossip rounds without progress after which a board counts as stuck: about 10 s. A board
/// whose disk hangs reports that itself after 5 s, with more specific advice.
const ROUNDS_MAX: u32 = 10;
