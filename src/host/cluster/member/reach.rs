//! Drives the protocols that move leadership to a board that reaches the brokers and can serve.

use std::collections::BTreeSet;

use super::{MemberOutput, MemberThread, now};
use crate::admin::judgement::DEGRADED;
use crate::cluster::fitness::{FitnessOutput, fitter, obstacles_of};
use crate::cluster::peer_info::Fault;
use crate::cluster::reach::{ReachOutput, View};
use crate::cluster::{BoardId, RaftInput, ReplicatedInput};

impl MemberThread {
    /// Advances the protocols. Returns the board to hand over to after this round of gossip, and why.
    pub(super) fn look_for_successor(&mut self) -> Option<(BoardId, String)> {
        let own = self.own();
        let member = self.membership.member();
        let runtime_ms = member.map_or(0, |member| member.runtime_ms(now()));
        let view = View {
            own,
            leader: self.membership.leader(),
            runtime_ms,
            table: &self.table,
            successors: self.successors(),
        };
        self.reach.handle_turn(now(), &view);
        self.fitness.handle_turn(now(), &view, &mut self.reach);
        let mut successor = None;
        while let Some(output) = self.reach.poll_output() {
            match output {
                ReachOutput::Probe { asked_ms } => (self.emit)(MemberOutput::ProbeBrokers { asked_ms }),
                ReachOutput::HandOver { to } => {
                    successor = Some((to, "it reaches a broker that this board cannot reach".to_owned()));
                }
            }
        }
        while let Some(output) = self.fitness.poll_output() {
            match output {
                FitnessOutput::Probe { with_brokers } => (self.emit)(MemberOutput::Probe { with_brokers }),
                FitnessOutput::HandOver { to } => {
                    let why = obstacles_of(&self.table, own).first().map_or("", |obstacle| &obstacle.text);
                    successor = Some((to, format!("this board cannot serve: {why}")));
                }
            }
        }
        successor
    }

    pub(super) fn hand_over_to(&mut self, successor: Option<(BoardId, String)>) {
        let Some((board, why)) = successor else { return };
        log::warn!("handing over to {}: {why}", self.name_of(board));
        self.handle_replicated(RaftInput::HandOverTo { board }.into());
        self.drain();
    }

    /// Tells the replicated store to which boards it should pass the leadership if this one is elected.
    pub(super) fn note_fitter(&mut self) {
        let fitter = fitter(self.own(), &self.table, &self.candidates());
        self.handle_replicated(ReplicatedInput::Fitter(fitter));
        self.drain();
    }

    /// The boards that could take over immediately.
    fn successors(&self) -> BTreeSet<BoardId> {
        let Some(status) = self.membership.status() else { return BTreeSet::new() };
        self.candidates().into_iter().filter(|board| status.has_all(*board)).collect()
    }

    /// The boards that could take over once they have caught up.
    fn candidates(&self) -> BTreeSet<BoardId> {
        let Some(member) = self.membership.member() else { return BTreeSet::new() };
        // A degraded board still replicates the log.
        let keeps_copy = |fault: &Fault| fault.kind == DEGRADED;
        let is_well = |board: &BoardId| {
            self.table.of(*board).is_some_and(|peer_info| peer_info.faults.iter().flatten().all(keeps_copy))
        };
        let others = member.members().voters.iter().filter(|board| **board != self.own());
        others
            .filter(|board| self.is_here(**board) && !self.leaving.includes(**board) && is_well(board))
            .copied()
            .collect()
    }
}
