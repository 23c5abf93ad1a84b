//! A mistaken recovery: the operator recovers an isolated board while the majority is still active.
//!
//! When the network heals, the majority continues and the isolated board rejoins as a new member. What it did
//! alone is discarded. The other boards must lose neither data nor their sessions at the broker.

use embassy_time::{Duration, Instant};

use super::event::BoardIndex;
use super::members::ClusterMachines;
use super::{Simulation, below};

/// The board that was recovered by mistake, until it reaches the others again.
#[derive(Clone, Copy)]
pub(super) struct MistakenRecovery {
    pub(super) board: BoardIndex,
    branch: u64,
    began: Instant,
}

impl Simulation {
    /// Isolates a follower and recovers it. Does nothing if other faults leave no opportunity.
    pub fn recover_by_mistake(&mut self) {
        if (0..TRIES_MAX).any(|_| self.try_to_recover()) {
            // The majority is promised to win only if it serves for a while in the next minute. So no new
            // fault begins until it has; a fault that has already begun may still depose its leader.
            self.recovery.returning.insert(BoardIndex(0));
            self.let_majority_serve();
            self.recovery.returning.remove(&BoardIndex(0));
        }
    }

    fn let_majority_serve(&mut self) {
        let Some(MistakenRecovery { board, began, .. }) = self.recovery.mistaken else { return };
        let step = Duration::from_millis(250);
        let mut served = Duration::MIN;
        while served < Duration::from_secs(6) && self.now < began + Duration::from_secs(60) {
            self.keep_isolated(board, self.now + 2 * step);
            self.run_until(self.now + step);
            let serves = |other: BoardIndex| self.leads(other) && self.boards[other.0].frozen.is_none();
            if self.all_boards().any(|other| other != board && serves(other)) {
                served += step;
            }
        }
    }

    fn try_to_recover(&mut self) -> bool {
        self.run_until(self.now + Duration::from_secs(1));
        let follows = |board: &BoardIndex| self.is_member(*board) && !self.leads(*board);
        let followers: Vec<BoardIndex> = self.all_boards().filter(follows).collect();
        followers.len() + 1 == self.boards.len() && {
            let board = followers[below(&mut self.random, followers.len() as u64)];
            self.recover_cut_off(board)
        }
    }

    fn recover_cut_off(&mut self, board: BoardIndex) -> bool {
        self.isolate(board, self.now + CUT_OFF_MIN);
        let until = self.now + CUT_OFF_MIN;
        while self.now + Duration::from_secs(2) < until {
            self.run_until(self.now + Duration::from_secs(1));
            let now = self.now;
            let at_seconds = self.wall_seconds(board);
            let are_well =
                self.all_boards().filter(|other| *other != board).all(|other| self.is_member(other));
            let is_served = are_well && self.all_boards().any(|other| other != board && self.leads(other));
            let Some(ClusterMachines { machine, .. }) = &mut self.boards[board.0].member else { continue };
            if is_served
                && machine.recover(now, at_seconds).is_ok()
                && let Some(member) = machine.membership().member()
            {
                let branch = member.members().branch();
                self.trace.remark(now, &format!("board {} goes on alone, and others serve", board.0));
                self.recovery.mistaken = Some(MistakenRecovery { board, branch, began: now });
                let time = Duration::from_millis(self.random.u64(10_000..CUT_OFF_MS_MAX));
                self.keep_isolated(board, now + time);
                self.drain_board(board);
                return true;
            }
        }
        false
    }

    /// Whether this board is on the branch of a mistaken recovery.
    pub(super) fn is_mistaken(&self, board: BoardIndex) -> bool {
        let branch = |mistaken: &MistakenRecovery| {
            let member = self.boards[board.0].member.as_ref()?.membership().member()?;
            Some(member.members().branch() == mistaken.branch)
        };
        self.recovery.mistaken.as_ref().and_then(branch) == Some(true)
    }

    /// Whether no other board remembers that the cluster had a leader during the mistaken recovery. If this
    /// board forgot it too, the mistaken branch would win, which the guarantee does not rule out.
    pub(super) fn is_last_witness(&self, board: BoardIndex) -> bool {
        let Some(MistakenRecovery { board: mistaken, began, .. }) = self.recovery.mistaken else {
            return false;
        };
        let ago_ms = (self.now - began).as_millis();
        let remembers = |other: BoardIndex| {
            let member = &self.boards[other.0].member;
            member
                .as_ref()
                .is_some_and(|cluster_machines| cluster_machines.membership().had_leader(self.now, ago_ms))
        };
        board != mistaken
            && !self.all_boards().any(|other| ![board, mistaken].contains(&other) && remembers(other))
    }

    /// Decides whether a board crashes now. The caller then drops what the board was doing, so the last
    /// witness, which must survive, is never chosen.
    pub(super) fn draws_crash(&mut self, board: BoardIndex, one_in: u32) -> bool {
        self.chance(one_in) && !self.is_last_witness(board)
    }

    pub(super) fn leads(&self, board: BoardIndex) -> bool {
        let member = self.boards[board.0].member.as_ref();
        member.is_some_and(|member| {
            member.lead.is_some() && member.membership().leader() == Some(self.id_of(board))
        })
    }

    /// The board's wall clock, in Unix seconds.
    pub(super) fn wall_seconds(&self, board: BoardIndex) -> u32 {
        let wall_ms = self.boards[board.0].wall_ms + self.now.as_millis();
        u32::try_from(wall_ms / 1000).unwrap_or(u32::MAX)
    }
}

/// How often the simulation looks for a board to isolate.
const TRIES_MAX: u32 = 5;
/// How long the operator keeps trying to recover the isolated board.
const CUT_OFF_MIN: Duration = Duration::from_secs(20);
/// The longest isolation after the recovery, in milliseconds.
const CUT_OFF_MS_MAX: u64 = 60_000;

#[cfg(test)]
mod tests {
    use crate::simulation::planted_mistakes::PlantedMistake;
    use crate::workload::SimulationCase;

    /// Otherwise the planted mistake would be "found" whether or not it has any effect.
    #[test]
    fn the_majority_wins_unless_a_mistake_is_planted() {
        for seed in 0..crate::effort::quick_or_thorough(2, 10) {
            let case = SimulationCase {
                mistake: PlantedMistake::None,
                ..SimulationCase::planted(seed, PlantedMistake::MistakeWins)
            };
            assert_eq!(case.run().err(), None, "seed {seed}");
        }
    }
}
