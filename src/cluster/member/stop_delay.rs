//! Delays a requested stop until the other boards can continue without this one.
//!
//! Docker Swarm updates one board, sees its new container healthy, and stops the next, although the first may
//! still lack much of the log. So the next board keeps running until the first has caught up. A board that
//! has already stopped is missing like any other: it may come back, as in a rolling restart.
//!
//! If the whole cluster stops, the leader goes first. It needs a majority for its last commit, which has the
//! records whose commit was late.
//!
//! A board that is asked to stop sends `Leave`, and relies only on boards that answer with `Stay`. So two
//! boards that are stopped in the same instant cannot rely on each other, and none relies on one that hangs.
//! A board that stops while this one waits is part of the same stop, so this one does not wait for its
//! return.

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};

use super::io::{MemberOutput, OperatorNotice};
use crate::members::BoardId;
use crate::membership::Membership;

#[derive(Default)]
pub(super) struct StopDelay {
    is_requested: bool,
    /// The deadline of the wait, once a stop has been requested.
    until: Option<Instant>,
    /// When to tell the operator about the wait, if it still lasts.
    notice_at: Option<Instant>,
    /// The connected boards that were asked to stop, and those that have stopped while this one waits.
    others: BTreeSet<BoardId>,
    /// The connected boards that have answered this board's `Leave` with `Stay`.
    answered: BTreeSet<BoardId>,
}

impl StopDelay {
    pub(super) fn due(&self) -> Option<Instant> {
        self.notice_at.or(self.until)
    }

    /// Whether this board was asked to stop.
    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Whether another board was asked to stop.
    pub(super) fn includes(&self, board: BoardId) -> bool {
        self.others.contains(&board)
    }

    /// Whether this board or another one was asked to stop.
    pub(super) fn is_any_requested(&self) -> bool {
        self.is_requested || !self.others.is_empty()
    }

    /// Whether a connected voter other than `own` keeps running, and so could take over.
    pub(super) fn has_successor(&self, own: BoardId, membership: &Membership) -> bool {
        let may_hang = |board| self.is_requested && !self.answered.contains(&board);
        let stays = |board| membership.is_here(board) && !self.includes(board) && !may_hang(board);
        let voters = membership.member().into_iter().flat_map(|member| &member.members().voters);
        voters.copied().any(|board| board != own && stays(board))
    }

    pub(super) fn handle_leave(&mut self, board: BoardId) {
        self.others.insert(board);
    }

    pub(super) fn handle_stay(&mut self, board: BoardId) {
        self.answered.insert(board);
    }

    /// Forgets what a board has said, because the new link may lead to another process.
    pub(super) fn handle_opened(&mut self, board: BoardId) {
        self.others.remove(&board);
        self.answered.remove(&board);
    }

    pub(super) fn handle_closed(&mut self, board: BoardId) {
        self.answered.remove(&board);
        if !self.is_requested {
            self.others.remove(&board);
        }
    }

    /// Handles the request to stop.
    pub(super) fn begin(&mut self, now: Instant) {
        self.is_requested = true;
        self.until = Some(now + WAIT_MAX);
        self.notice_at = Some(now + NOTICE_DELAY);
    }

    /// Returns [`MemberOutput::MayStop`] once, when the others can continue without this board or the wait
    /// has timed out. Before that, it may return a notice of the wait.
    pub(super) fn poll_output(
        &mut self,
        now: Instant,
        own: BoardId,
        membership: &Membership,
    ) -> Option<MemberOutput> {
        let until = self.until?;
        if until <= now || self.may_leave(own, membership) {
            self.until = None;
            self.notice_at = None;
            return Some(MemberOutput::MayStop);
        }

        self.notice_at.take_if(|at| *at <= now)?;
        Some(MemberOutput::Notice(OperatorNotice::WaitsToStop { seconds: WAIT_MAX.as_secs() }))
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
        stay.filter(has_all).filter(|board| self.answered.contains(board)).count() >= majority
    }
}

/// The longest delay of a requested stop. It is shorter than the stop timeouts of the systemd unit and the
/// Swarm stack.
const WAIT_MAX: Duration = Duration::from_secs(50);
/// Every stop waits for the answers of the other boards, so only a longer wait is worth a line in the log.
const NOTICE_DELAY: Duration = Duration::from_secs(1);
