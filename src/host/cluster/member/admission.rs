//! The status of boards that ask to join: the leader gossips whether there is room, and every board shows it.

use fogfun_cluster::BoardId;
use fogfun_cluster::peer_info::{JoinPlan, ReplacementInfo};
use fogfun_core::admin::status::Replacement;

use super::now;
use super::view::StatusView;

impl StatusView<'_> {
    /// Returns the leader's plan for boards that ask to join: whether the cluster is full, and which lost
    /// board is replaced next. `None` unless this board leads and another one asks to join.
    pub(super) fn own_admission(&self) -> Option<JoinPlan> {
        let membership = self.member.membership();
        let voters = &self.member.members_to_change().ok()?.voters;
        if membership.joining().is_subset(voters) {
            return None;
        }
        let replacement = membership.next_replacement().map(|(lost, new, at)| ReplacementInfo {
            lost: self.name_of(lost),
            new,
            has_returned: self.name_of(lost) == self.name_of(new),
            in_seconds: at.saturating_duration_since(now()).as_millis().div_ceil(1000),
        });
        Some(JoinPlan { is_complete: voters.len() >= membership.boards(), replacement })
    }

    pub(super) fn replacement(&self) -> Option<Replacement> {
        let ReplacementInfo { lost, new, has_returned, in_seconds } = self.admission()?.replacement?;
        Some(Replacement { lost, new: self.name_of(new), has_returned, in_seconds })
    }

    /// The names of the connected boards that are not members and do not ask to join.
    pub(super) fn outsiders(&self) -> Vec<String> {
        let membership = self.member.membership();
        let joining = membership.joining();
        let is_member = |board: BoardId| membership.member().is_some_and(|it| it.members().contains(board));
        let connected = membership.connected().iter().copied();
        let outsiders = connected.filter(|board| !is_member(*board) && !joining.contains(board));
        outsiders.map(|board| self.name_of(board)).collect()
    }

    pub(super) fn admission(&self) -> Option<JoinPlan> {
        self.own_admission().or_else(|| self.connected().find_map(|(_, row)| row.admission.clone()))
    }
}
