//! Watches for signs of life from the missing members before `cluster recover` gives them up.
//!
//! A board that is missing at one instant may only be stalling or restarting. So `cluster recover` watches
//! for [`MissingMemberWatch::TIME`], and refuses if a missing member shows up meanwhile, however briefly.
//! Silence for the whole time does not prove that the members are lost, but the command then trusts the
//! operator.
//!
//! The caller times the watch, and also looks for signs of the missing members at the MQTT brokers.

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};

use super::{CommandRefusal, Member};
use crate::members::{BoardId, Members};
use crate::membership::MembershipStage;

/// Watches for missing members before a recovery. Holds when the watch began, and which boards were connected
/// then.
#[derive(Clone, Debug)]
pub struct MissingMemberWatch {
    began: Instant,
    connected: BTreeSet<BoardId>,
}

impl MissingMemberWatch {
    /// How long `cluster recover` watches for missing members: longer than a restart of a node, and than the
    /// stalls of an overloaded board.
    pub const TIME: Duration = Duration::from_secs(30);

    pub fn begin(now: Instant, member: &Member) -> Self {
        Self { began: now, connected: member.membership().connected().clone() }
    }

    /// Fails if this board must not be recovered now, for example because a missing member has shown up since
    /// the watch began.
    pub fn check(&self, member: &Member) -> Result<(), CommandRefusal> {
        let membership = member.membership();
        match membership.stage() {
            MembershipStage::Founding(_) | MembershipStage::LeftBehind { .. } => {
                Err(CommandRefusal::NotMember)
            }
            MembershipStage::Waiting(waiting) if waiting.is_state_elsewhere() => {
                Err(CommandRefusal::MajorityMayRun)
            }
            MembershipStage::Waiting(_) => Ok(()),
            MembershipStage::Member(_) if membership.leader().is_some() => Err(CommandRefusal::HasLeader),
            MembershipStage::Member(_) if membership.reaches_its_successors() => {
                Err(CommandRefusal::NotMember)
            }
            MembershipStage::Member(replicated) if replicated.has_mixed_base() => {
                Err(CommandRefusal::MixedBase)
            }
            MembershipStage::Member(replicated) => self.check_voters(member, replicated.members()),
        }
    }

    fn check_voters(&self, member: &Member, members: &Members) -> Result<(), CommandRefusal> {
        let membership = member.membership();
        let here = members.voters.iter().filter(|board| membership.is_here(**board));
        if here.count() >= members.majority() {
            return Err(CommandRefusal::MajorityMayRun);
        }
        for board in members.voters.iter().copied().filter(|board| *board != member.own) {
            let away_since = membership.away_since(board);
            let has_come_or_gone = match away_since {
                Some(since) => self.began < since,
                None => !self.connected.contains(&board),
            };
            if has_come_or_gone {
                return Err(CommandRefusal::SignOfLife { board });
            }
            if away_since.is_some() && member.heard_by(board).next().is_some() {
                return Err(CommandRefusal::HeardByOthers { away: board });
            }
        }
        Ok(())
    }
}
