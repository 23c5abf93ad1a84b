//! Delays a requested stop until the other boards can continue without this one.
//!
//! Docker Swarm updates one board, sees its new container healthy, and stops the next, although the first may
//! still lack much of the log. So the next board keeps running until the first has caught up. It does not
//! wait if the others are stopping too.

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};

use super::{LEAVE, MemberOutput, MemberThread, frame, now};
use crate::cluster::BoardId;

#[derive(Default)]
pub(super) struct Leaving {
    /// The deadline of the wait, once a stop has been requested.
    until: Option<Instant>,
    /// Other boards that were asked to stop. A board is removed when it reconnects.
    others: BTreeSet<BoardId>,
}

impl Leaving {
    pub(super) fn due(&self) -> Option<Instant> {
        self.until
    }

    /// Whether another board was asked to stop.
    pub(super) fn includes(&self, board: BoardId) -> bool {
        self.others.contains(&board)
    }

    pub(super) fn handle_leave(&mut self, board: BoardId) {
        self.others.insert(board);
    }

    pub(super) fn handle_opened(&mut self, board: BoardId) {
        self.others.remove(&board);
    }
}

impl MemberThread {
    /// Handles the request to stop.
    pub(super) fn begin_to_leave(&mut self) {
        self.leaving.until = Some(now() + WAIT_MAX);
        self.say_leaving();
        if !self.may_leave() {
            log::info!(
                "waiting up to {} s until the other boards can continue without this one",
                WAIT_MAX.as_secs()
            );
        }
    }

    pub(super) fn say_leaving(&mut self) {
        for board in self.links.boards().into_iter().filter(|_| self.leaving.until.is_some()) {
            self.links.send(board, frame(LEAVE, &[]));
        }
    }

    pub(super) fn leave_if_possible(&mut self) {
        if self.leaving.until.is_some_and(|until| until <= now() || self.may_leave()) {
            self.leaving.until = None;
            (self.emit)(MemberOutput::MayStop);
        }
    }

    fn may_leave(&self) -> bool {
        let Some(status) = self.membership.status() else { return true };
        let here = status.members.voters.iter().filter(|board| self.is_here(**board)).count();
        let has_all = |board: &&BoardId| self.is_here(**board) && status.has_all(**board);
        let stay = status
            .members
            .voters
            .iter()
            .filter(|board| **board != self.own() && !self.leaving.others.contains(board));
        let (stay, majority) = (stay.collect::<Vec<_>>(), status.members.majority());
        // Waiting is pointless without a majority.
        here < majority || stay.len() < majority || majority <= stay.into_iter().filter(has_all).count()
    }
}

/// Shorter than the stop timeouts of the systemd unit and the Swarm stack.
const WAIT_MAX: Duration = Duration::from_secs(50);
