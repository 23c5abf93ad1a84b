//! The operator's commands that change the members or the leader: finds boards by name, and explains
//! refusals.

use std::collections::BTreeSet;

use fogfun_advice::health::THIS_BOARD;
use fogfun_advice::referral;
use fogfun_cluster::{BoardId, CommandRefusal, Member, MissingMemberWatch};
use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_process::clock::wall_ms;
use fogfun_process::platform::platform;

use super::view::StatusView;
use super::{BoardNames, now};
use crate::cluster::links::PeerLinks;

/// Carries out an admin request to add boards, remove boards, hand over or recover the cluster. Replies with
/// the number of boards affected.
pub(super) fn change(
    member: &mut Member,
    links: &PeerLinks,
    known: &BoardNames,
    request: AdminRequest,
) -> AdminReply {
    let changed = match request {
        AdminRequest::Recover => {
            let recovered = member.recover(now(), u32::try_from(wall_ms() / 1000).unwrap_or(u32::MAX));
            if recovered.is_ok() {
                log::warn!("recovering: this board continues without the others");
            }
            recovered
        }
        AdminRequest::RemoveBoards { names } => {
            match StatusView::new(member, links, known).voters_without(&names) {
                Ok(wanted) => member.set_voters(now(), wanted),
                Err(text) => return AdminReply::Error { text },
            }
        }
        AdminRequest::HandOver { name } => match StatusView::new(member, links, known).other_voter(&name) {
            Ok(Some(board)) => member.hand_over(now(), board).map(|()| 1),
            Ok(None) => Ok(0),
            Err(text) => return AdminReply::Error { text },
        },
        _ => member.add_boards(now()),
    };
    match changed {
        Ok(count) => AdminReply::Done { count: count as u64 },
        Err(refusal) => AdminReply::Error { text: StatusView::new(member, links, known).explain(&refusal) },
    }
}

/// Fails with the reason why `cluster recover` is refused, if another board has shown a sign of life since
/// `watch` began, or seems hung.
pub(super) fn check_for_life(
    member: &Member,
    links: &PeerLinks,
    known: &BoardNames,
    watch: &MissingMemberWatch,
) -> Result<(), String> {
    watch.check(member).map_err(|refusal| StatusView::new(member, links, known).explain(&refusal))?;
    if let Some(name) = links.too_old().first() {
        return Err(format!(
            "{name} is not lost, but runs an older FogFun: stop it, upgrade it, and start it again"
        ));
    }
    match links.stalled_peer() {
        Some(name) => Err(format!(
            "{name} accepts connections but does not answer, so it may be hung and not lost: restart it, or \
             switch it off"
        )),
        None => Ok(()),
    }
}

impl StatusView<'_> {
    fn voters_without(&self, names: &[String]) -> Result<BTreeSet<BoardId>, String> {
        let mut voters =
            self.member.members_to_change().map_err(|refusal| self.explain(&refusal))?.voters.clone();
        if names.is_empty() {
            return Err("name the two boards to remove".to_owned());
        }
        for name in names {
            let Some(board) = self.other_voter(name)? else {
                return Err(format!(
                    "{name} is active, and cannot remove itself: stop it, and run this again when another board has taken over"
                ));
            };
            voters.remove(&board);
        }
        voters.extend(self.spare_for(&voters));
        Ok(voters)
    }

    /// Finds the voter with this name. Returns `None` if that is this board, which must lead.
    fn other_voter(&self, name: &str) -> Result<Option<BoardId>, String> {
        let voters = &self.member.members_to_change().map_err(|refusal| self.explain(&refusal))?.voters;
        let others = voters.iter().copied().filter(|board| *board != self.own());
        let (boards, known): (Vec<_>, Vec<_>) = others.map(|board| (board, self.name_of(board))).unzip();
        match known.iter().position(|known| known == name) {
            Some(at) => Ok(Some(boards[at])),
            None if [THIS_BOARD, self.own_name().as_str()].contains(&name) => Ok(None),
            None => Err(format!("{name} is not one of the other boards: {}", known.join(", "))),
        }
    }

    /// Returns a spare board that is waiting to join, if exactly one voter is missing from `left` and that
    /// voter is unreachable. The operator has declared the voter lost, so the cluster need not wait for
    /// `--replace-after`.
    fn spare_for(&self, left: &BTreeSet<BoardId>) -> Option<BoardId> {
        let membership = self.member.membership();
        let voters = &self.member.members_to_change().ok()?.voters;
        let removed: Vec<BoardId> = voters.difference(left).copied().collect();
        match removed[..] {
            [lost] if !membership.is_here(lost) => membership.joining().difference(voters).next().copied(),
            _ => None,
        }
    }

    fn explain(&self, refusal: &CommandRefusal) -> String {
        let state = self.state();
        match refusal {
            CommandRefusal::NotMember => state,
            CommandRefusal::NotLeader => {
                match self.member.membership().status().and_then(|status| status.leader) {
                    Some(leader) => referral::for_command(&platform(), Some(&self.name_of(leader))),
                    None => format!("run this on the active board: {state}"),
                }
            }
            CommandRefusal::NoNewBoards => match &self.outsiders()[..] {
                [] => "start two new boards first, with empty data directories".to_owned(),
                names => format!(
                    "start two new boards first, with empty data directories. A board cannot join with its \
                     old data, which is still on {}",
                    names.join(", ")
                ),
            },
            CommandRefusal::EvenNumber => {
                "remove two boards: an even number of boards tolerates no more failures than the odd \
                 number below it"
                    .to_owned()
            }
            CommandRefusal::CannotLead { board } => {
                format!("{} cannot take over now: `fogfun cluster status` shows why", self.name_of(*board))
            }
            CommandRefusal::HasLeader => format!("no recovery is needed: {state}"),
            CommandRefusal::MixedBase => {
                "this board has copied another board's data and has not caught up, so its states are of \
                 different moments. Recover another board, or restore a snapshot"
                    .to_owned()
            }
            CommandRefusal::MajorityMayRun => {
                format!(
                    "cannot recover while the other boards may be running: {state}; try again in a few \
                     seconds"
                )
            }
            CommandRefusal::SignOfLife { board } => {
                let name = self.name_of(*board);
                format!("{name} was connected a moment ago, so it is not lost: wait for it, or switch it off")
            }
            CommandRefusal::HeardByOthers { away } => {
                let name = self.name_of(*away);
                let others = self.heard_by(*away).join(", ");
                format!("{others} reaches {name}, but this board does not: repair the network between them")
            }
        }
    }
}
