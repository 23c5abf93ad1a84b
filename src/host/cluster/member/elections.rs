//! Writes the steps of elections to the debug log.

use fogfun_cluster::{BoardId, ElectionKind, Frame, RaftMessage, Rpc};

use super::MemberThread;

impl MemberThread {
    /// Logs a frame for the board `to` if it asks for a vote, grants one, or hands the leadership over.
    pub(super) fn log_vote(&self, to: BoardId, frame: &Frame) {
        let Frame::Raft(RaftMessage { term, rpc }) = frame else { return };
        let vote = |kind: &ElectionKind| if *kind == ElectionKind::PreVote { "pre-vote" } else { "vote" };
        let step = match rpc {
            Rpc::RequestVote { election, .. } => format!("asks for the {} of", vote(election)),
            Rpc::VoteGranted { election, .. } => format!("grants its {} to", vote(election)),
            Rpc::TimeoutNow => "hands the leadership over to".to_owned(),
            _ => return,
        };
        log::debug!("election: in term {term}, this board {step} {}", self.view().name_of(to));
    }

    /// Logs the term and its leader, if one of them has changed.
    pub(super) fn log_leader(&mut self) {
        let Some(status) = self.member.membership().status() else { return };
        let leadership = (status.term, status.leader);
        if self.logged_leadership.replace(leadership) == Some(leadership) {
            return;
        }

        let leader = status.leader.map_or_else(|| "unknown".to_owned(), |board| self.view().name_of(board));
        log::debug!("election: the leader of term {} is {leader}", status.term);
    }
}
