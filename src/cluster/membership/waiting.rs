//! Keeps a board from serving if it started with data that its peers have too, for example after a restore.
//!
//! Only this board or its peers may continue with the state that both have. The operator decides, by
//! restarting the peers with empty directories or by declaring the peers lost. This board waits until all
//! expected peers are connected and none of them has the state.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::reasons::Exclusion;

use super::{BoardId, MemberList};

pub struct StartupHold {
    pub why: Exclusion,
    /// The cluster id of this board's state, which is also its identity at the brokers.
    pub cluster: u64,
    /// For each connected board, whether it runs with the same state as this board.
    here: BTreeMap<BoardId, bool>,
    /// When to restart and check the peers again.
    pub(super) recheck_at: Option<Instant>,
}

impl StartupHold {
    pub(super) fn new(why: Exclusion, cluster: u64) -> Self {
        Self { why, cluster, here: BTreeMap::new(), recheck_at: None }
    }

    /// Whether a connected board runs with the same state as this board, which therefore must not use its
    /// copy.
    pub fn is_state_elsewhere(&self) -> bool {
        self.here.values().any(|has_it| *has_it)
    }

    pub(super) fn handle_opened(&mut self, now: Instant, board: BoardId, boards: usize) {
        self.here.insert(board, false);
        self.judge(now, boards);
    }

    pub(super) fn handle_closed(&mut self, now: Instant, board: BoardId, boards: usize) {
        self.here.remove(&board);
        self.judge(now, boards);
    }

    pub(super) fn handle_member_list(
        &mut self,
        now: Instant,
        from: BoardId,
        member_list: &MemberList,
        boards: usize,
    ) {
        if let Some(has_it) = self.here.get_mut(&from) {
            *has_it = member_list.is_founded && member_list.members.cluster == self.cluster;
        }
        self.judge(now, boards);
    }

    /// Stops waiting for absent boards, at the operator's request, and schedules a restart. Returns false and
    /// does nothing if a connected board runs with the same state.
    pub(super) fn give_up_absent(&mut self, now: Instant) -> bool {
        let is_free = !self.is_state_elsewhere();
        if is_free {
            self.recheck_at = Some(now + ANSWER_TIME);
        }
        is_free
    }

    fn judge(&mut self, now: Instant, boards: usize) {
        let is_free = self.here.len() + 1 >= boards && !self.is_state_elsewhere();
        self.recheck_at = is_free.then(|| now + MEMBER_LIST_TIME);
    }
}

/// How long to wait for a newly connected board's member list. A board that runs with this board's state
/// sends the list immediately.
const MEMBER_LIST_TIME: Duration = Duration::from_secs(1);
/// The delay of the restart after `cluster recover`, so that the command's reply reaches the operator first.
const ANSWER_TIME: Duration = Duration::from_millis(200);
