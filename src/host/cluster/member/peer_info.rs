//! Sends this board's gossip, and acts on the gossip of others.
//!
//! A message that crashes the process would crash each board in turn. So a new leader learns how often other
//! boards have crashed on it. Once a leader has served for [`LIVES_FOR`], all boards clear those suspects, so
//! that an identical later message is not blamed.

use super::{GOSSIP, MemberOutput, MemberThread, Ticks, frame, now};
use crate::admin::judgement::obstacles::DAMAGED;
use crate::cluster::fitness::obstacles_of;
use crate::cluster::peer_info::{PeerInfo, Table};
use crate::cluster::repair::{RepairOutput, RepairView};
use crate::cluster::{BoardId, MemberStatus, Members, ReplicatedInput, ReplicatedOutput};
use crate::host::process::clock::wall_ms;
use crate::worker::Suspect;

impl MemberThread {
    /// Runs a round of gossip.
    pub(super) fn gossip(&mut self) {
        let successor = self.look_for_successor();
        let (peer_info, members) = match self.membership.status() {
            Some(status) => {
                let synced = status.synced.get(&self.own()).copied().unwrap_or(0);
                let (faults, obstacles) = (self.faults(&status), Some(self.obstacles(&status.members)));
                let MemberStatus { folded, checkpoint, members, .. } = status;
                (PeerInfo { synced, folded, checkpoint, faults, obstacles, ..self.about.clone() }, members)
            }
            None => (self.about.clone(), Members::default()),
        };
        let hears = self.links.boards().into_iter().map(BoardId).collect();
        self.table.handle_timeout(
            now(),
            PeerInfo { hears, reach: self.reach.peer_info(), ..peer_info },
            &members,
        );
        self.send_gossip();
        self.note_fitter();
        self.hand_over_to(successor);
        self.repair_if_needed(&members);
        self.tell_runtime();
    }

    fn tell_runtime(&self) {
        if self.membership.leader().is_some_and(|leader| leader != self.own())
            && let Some(member) = self.membership.member()
            && let Some(runtime) = member.runtime().read(now())
        {
            (self.emit)(MemberOutput::Runtime { cluster: member.members().cluster, runtime });
        }
    }

    fn repair_if_needed(&mut self, members: &Members) {
        let (own, leader) = (self.own(), self.membership.leader());
        let view = RepairView { own, leader, members, table: &self.table, wall_ms: wall_ms() };
        let input = match self.repair.handle_turn(&view) {
            None => return,
            Some(RepairOutput::Fold) if leader == Some(own) => {
                return (self.emit)(MemberOutput::Replicated(ReplicatedOutput::FoldWanted));
            }
            Some(RepairOutput::Fold) => ReplicatedInput::FoldWanted,
            Some(RepairOutput::Copy { from, is_again }) => {
                let damage = obstacles_of(&self.table, own).iter().find(|obstacle| obstacle.kind == DAMAGED);
                let (damage, name) = (damage.map_or("", |damage| &damage.text), self.name_of(from));
                let advice =
                    if is_again { ". This is not the first repair today: replace the disk" } else { "" };
                let text = format!("{damage}; copying the state from {name}{advice}");
                (self.emit)(MemberOutput::Happened { kind: "copies-differ", text });
                ReplicatedInput::Repair { from }
            }
        };
        self.handle_replicated(input);
        self.drain();
    }

    pub(super) fn send_gossip(&mut self) {
        while let Some((board, peer_info)) = self.table.poll_output() {
            self.links.send(board.0, frame(GOSSIP, &peer_info));
        }
    }

    pub(super) fn on_gossip(&mut self, from: BoardId, peer_info: &[u8]) {
        let before = suspects(&self.table);
        if let Err(error) = self.table.handle_gossip(peer_info) {
            let text = format!("{}: {error}", self.name_of(from));
            return (self.emit)(MemberOutput::Happened { kind: "message-malformed", text });
        }
        let now = suspects(&self.table);
        if !now.is_empty() && now != before {
            self.clear_suspects_soon();
        }
        self.note_fitter();
        self.look_soon();
    }

    pub(super) fn clear_suspects_soon(&mut self) {
        self.clear_suspects_at = self.membership.leader().is_some().then(|| now() + LIVES_FOR);
    }

    /// Clears the gossiped suspects. The leader keeps its own in its crash notes until they are consumed.
    pub(super) fn clear_suspect(&mut self) {
        self.table.clear_suspect();
        self.about.died_on.clear();
        if self.membership.leader() != Some(self.own()) {
            (self.emit)(MemberOutput::SuspectsCleared);
        }
    }

    /// The names of connected boards that run a different module.
    pub(super) fn of_other_module(&self) -> Vec<String> {
        let others = self
            .table
            .others()
            .filter(|(board, peer_info)| self.is_here(*board) && peer_info.module != self.about.module);
        others.map(|(board, _)| self.name_of(board)).collect()
    }

    /// The code in which a connected board differs from this one.
    pub(super) fn other_code(&self, board: BoardId) -> Vec<String> {
        let other = self.table.of(board).filter(|_| board != self.own() && self.is_here(board));
        other.map(|other| self.about.other_code(other)).unwrap_or_default()
    }

    /// The names of connected boards that have a link to `board`.
    pub(super) fn heard_by(&self, board: BoardId) -> Vec<String> {
        let others = self
            .table
            .others()
            .filter(|(other, peer_info)| self.is_here(*other) && peer_info.hears.contains(&board));
        others.map(|(other, _)| self.name_of(other)).collect()
    }
}

/// The messages on which other boards have crashed.
pub(super) fn suspects(table: &Table) -> Vec<Suspect> {
    let died_on = table.others().flat_map(|(_, peer_info)| peer_info.died_on.iter().copied());
    died_on.map(|(address_hash, message_hash, ends)| Suspect { address_hash, message_hash, ends }).collect()
}

/// Covers a new leader's first attempt at a suspect, and a retry some seconds later.
const LIVES_FOR: Ticks = Ticks::from_secs(30);
