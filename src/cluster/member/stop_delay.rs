//! Delays a requested stop until the other boards can continue without this one.
//!
//! Docker Swarm updates one board, sees its new container healthy, and stops the next, although the first may
//! still lack much of the log. So the next board keeps running until the first has caught up. A board that
//! has already stopped is missing like any other: it may come back, as in a rolling restart.
//!
//! If the whole cluster stops, the leader goes first. It needs a majority for its last commit, which has the
//! records whose commit was late.

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};

use crate::members::BoardId;
use crate::membership::Membership;

#[derive(Default)]
pub(super) struct StopDelay {
    is_requested: bool,
    /// The deadline of the wait, once a stop has been requested.
    until: Option<Instant>,
    /// The connected boards that were asked to stop.
    others: BTreeSet<BoardId>,
}

impl StopDelay {
    pub(super) fn due(&self) -> Option<Instant> {
        self.until
    }

    /// Whether this board was asked to stop.
    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Whether another board was asked to stop.
    pub(super) fn includes(&self, board: BoardId) -> bool {
        self.others.contains(&board)
    }

    /// Whether a connected voter other than `own` keeps running, and so could take over.
    pub(super) fn has_successor(&self, own: BoardId, membership: &Membership) -> bool {
        let voters = membership.member().into_iter().flat_map(|member| &member.members().voters);
        voters.copied().any(|board| board != own && membership.is_here(board) && !self.includes(board))
    }

    pub(super) fn handle_leave(&mut self, board: BoardId) {
        self.others.insert(board);
    }

    /// Forgets a board's request to stop, because its link has closed or was replaced.
    pub(super) fn forget(&mut self, board: BoardId) {
        self.others.remove(&board);
    }

    /// Handles the request to stop. Returns the longest wait, if the board must wait.
    pub(super) fn begin(&mut self, now: Instant, own: BoardId, membership: &Membership) -> Option<Duration> {
        self.is_requested = true;
        self.until = Some(now + WAIT_MAX);
        (!self.may_leave(own, membership)).then_some(WAIT_MAX)
    }

    /// Returns true once, when this board may stop: the others can continue without it, or the wait has timed
    /// out.
    pub(super) fn finish(&mut self, now: Instant, own: BoardId, membership: &Membership) -> bool {
        let is_over = self.until.is_some_and(|until| until <= now || self.may_leave(own, membership));
        self.until.take_if(|_| is_over).is_some()
    }

    fn may_leave(&self, own: BoardId, membership: &Membership) -> bool {
        let Some(status) = membership.status() else { return true };
        let voters = status.members.voters.iter().copied();
        let majority = status.members.majority();
        let here = voters.clone().filter(|board| membership.is_here(*board)).count();
        if here < majority {
            return true;
        }

        let stay = voters.filter(|board| *board != own && !self.includes(*board));
        if stay.clone().count() < majority {
            return !membership.leader().is_some_and(|leader| leader != own && membership.is_here(leader));
        }

        let has_all = |board: &BoardId| membership.is_here(*board) && status.has_all(*board);
        stay.filter(has_all).count() >= majority
    }
}

/// The longest delay of a requested stop. It is shorter than the stop timeouts of the systemd unit and the
/// Swarm stack.
const WAIT_MAX: Duration = Duration::from_secs(50);
