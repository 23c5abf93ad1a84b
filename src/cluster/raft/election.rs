//! Leader election: pre-votes, votes and election timeouts.

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};
use fogfun_store::{ReplicatedEntry, TermAndVote};

use super::follower::Follower;
use super::{ELECTION_TIMEOUT, ElectionKind, Raft, Role};
use crate::log::EntryPosition;
use crate::members::BoardId;
use crate::message::{RaftMessage, Rpc};
use crate::raft::{RaftEvent, RaftOutput};

#[derive(Clone, Debug)]
pub(super) struct Candidate {
    election: ElectionKind,
    votes: BTreeSet<BoardId>,
    /// Whether the vote requests have been sent: immediately in a pre-vote, otherwise once the log and this
    /// board's own vote are durable.
    has_asked: bool,
}

impl Raft {
    /// Starts a pre-vote, which changes no term, or an election.
    pub(super) fn campaign(&mut self, now: Instant, election: ElectionKind) {
        if !self.may_stand() || matches!(self.role, Role::Leader(_)) {
            return;
        }
        self.postpone_election(now);
        if election != ElectionKind::PreVote {
            self.elections += 1;
            self.term_and_vote = TermAndVote { term: self.term_and_vote.term + 1, vote: self.id.0 };
        }
        let votes = BTreeSet::from([self.id]);
        self.set_role(Role::Candidate(Candidate { election, votes, has_asked: false }));
        if election == ElectionKind::PreVote {
            self.request_votes(now);
        }
    }

    /// Requests votes once the log and this board's own vote are durable. Otherwise a late vote could elect a
    /// log that a crash has shortened.
    pub(super) fn request_votes_if_durable(&mut self, now: Instant) {
        let is_settled =
            self.disk.term_and_vote == self.term_and_vote && self.disk.synced == self.log.last().index;
        if is_settled && matches!(&self.role, Role::Candidate(candidate) if !candidate.has_asked) {
            self.request_votes(now);
        }
    }

    fn request_votes(&mut self, now: Instant) {
        let Role::Candidate(candidate) = &mut self.role else { return };
        candidate.has_asked = true;
        let term = self.term_and_vote.term + u64::from(candidate.election == ElectionKind::PreVote);
        let rpc = Rpc::RequestVote { election: candidate.election, last: self.log.last() };
        for to in self.log.members().voters.iter().copied().filter(|board| *board != self.id) {
            let message = RaftMessage { term, rpc: rpc.clone() };
            self.outputs.push_back(RaftOutput::Event(RaftEvent::Send { to, message }));
        }
        self.count_votes(now);
    }

    pub(super) fn on_request_vote(
        &mut self,
        now: Instant,
        from: BoardId,
        term: u64,
        election: ElectionKind,
        last: EntryPosition,
    ) {
        if term < self.term_and_vote.term {
            return self.send(from, Rpc::StaleTerm);
        }
        if election != ElectionKind::HandedOver && self.hears_leader(now, from) {
            return;
        }

        if election != ElectionKind::PreVote && term > self.term_and_vote.term {
            self.enter_term(now, term);
        }

        if last < self.log.last().max(self.lost_end.unwrap_or_default()) || self.has_lost(from, last) {
            // Refuse the vote. This board is the better candidate, so it shortens its election timeout to
            // campaign soon.
            if matches!(self.role, Role::Follower(_)) {
                self.election_at = self.election_at.min(now + ELECTION_MIN);
            }
            return;
        }
        if self.term_and_vote.term == term && ![0, from.0].contains(&self.term_and_vote.vote) {
            // This board has voted for another in this term. Say so, because a pre-candidate may not know
            // that the term is in use.
            return self.send(from, Rpc::StaleTerm);
        }

        if election == ElectionKind::PreVote {
            // Granting a pre-vote means that the leader is silent. Forget that leader, or `status` would keep
            // showing it if the candidate never wins.
            self.forget_leader();
            // Give the candidate time to win before competing with it.
            self.election_at = self.election_at.max(now + self.election(now));
            let rpc = self.vote(now, election, self.log.last());
            let message = RaftMessage { term, rpc };
            return self.emit(RaftEvent::Send { to: from, message });
        }

        self.term_and_vote.vote = from.0;
        self.postpone_election(now);
        if let Role::Follower(follower) = &mut self.role {
            follower.owes_vote = Some(election);
        }
        self.send_durable_replies(now);
    }

    pub(super) fn on_vote_granted(
        &mut self,
        now: Instant,
        from: BoardId,
        term: u64,
        election: ElectionKind,
        last: EntryPosition,
        committed: u64,
    ) {
        let asked = self.term_and_vote.term + u64::from(election == ElectionKind::PreVote);
        let has_lost = self.has_lost(from, last);
        let Role::Candidate(candidate) = &mut self.role else { return };
        if term == asked && election == candidate.election && !has_lost {
            self.committed_known = self.committed_known.max(committed);
            candidate.votes.insert(from);
            self.count_votes(now);
        }
    }

    fn count_votes(&mut self, now: Instant) {
        let Role::Candidate(candidate) = &self.role else { return };
        let members = self.log.members();
        if candidate.votes.intersection(&members.voters).count() < members.majority() {
            return;
        }
        match candidate.election {
            ElectionKind::PreVote => self.campaign(now, ElectionKind::Real),
            ElectionKind::Real | ElectionKind::HandedOver => self.become_leader(now),
        }
    }

    /// Whether a board's log lacks committed entries that it once had. Its vote does not count then, since it
    /// might elect a candidate that lacks them too.
    fn has_lost(&self, board: BoardId, last: EntryPosition) -> bool {
        self.had.get(&board).is_some_and(|had| last.index < *had)
    }

    /// Starts a new branch with this board as the only voter, because the others are lost for good. The board
    /// leads once that is durable. Returns false and changes nothing while a majority is connected.
    /// `at_seconds` is the Unix time.
    pub fn recover(&mut self, now: Instant, at_seconds: u32) -> bool {
        let members = self.log.members();
        let here = members.voters.iter().filter(|board| **board == self.id || self.open.contains(board));
        if here.count() >= members.majority() || self.leader().is_some() || members.voters.is_empty() {
            return false;
        }
        let members = members.recovered(self.id, self.log.last().index, at_seconds, self.random.u64(..));
        self.end_term_recovery();
        self.enter_term(now, self.term_and_vote.term + 1);
        let payload = members.encode().into();
        self.log.push(ReplicatedEntry {
            term: self.term_and_vote.term,
            kind: ReplicatedEntry::MEMBERS,
            payload,
        });
        self.election_at = now;
        self.advance(now);
        true
    }

    /// Becomes a follower in a higher term, whose leader is unknown.
    pub(super) fn enter_term(&mut self, now: Instant, term: u64) {
        self.term_and_vote = TermAndVote { term, vote: 0 };
        self.step_down(now);
    }

    pub(super) fn step_down(&mut self, now: Instant) {
        if !matches!(self.role, Role::Follower(_)) {
            self.postpone_election(now);
        }
        self.set_role(Role::Follower(Follower::new(None, now, self.committed)));
    }

    /// Whether this board knows a live leader other than the requester.
    fn hears_leader(&self, now: Instant, asks: BoardId) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Candidate(_) => false,
            Role::Follower(follower) => {
                follower.leader.is_some_and(|leader| leader != asks)
                    && now < follower.heard + ELECTION_TIMEOUT
            }
        }
    }

    pub(super) fn on_closed(&mut self, now: Instant, board: BoardId) {
        self.open.remove(&board);
        if matches!(&self.role, Role::Follower(follower) if follower.leader == Some(board)) {
            self.forget_leader();
            self.election_at = now + self.election_stagger(now, board);
        }
    }

    fn forget_leader(&mut self) {
        if let Role::Follower(follower) = &mut self.role
            && follower.leader.take().is_some()
        {
            self.emit(RaftEvent::Follows { leader: None });
        }
    }

    /// Resets the election timeout after contact with the leader.
    pub(super) fn reset_election_timeout(&mut self, now: Instant, leader: BoardId) {
        self.elections = 0;
        self.election_at = now + ELECTION_TIMEOUT + self.election_stagger(now, leader);
    }

    /// How long this board delays its campaign after losing the leader `gone`. Connected voters with lower
    /// ids campaign first, and each gets time to win.
    fn election_stagger(&self, now: Instant, gone: BoardId) -> Duration {
        let voters = self.log.members().voters.iter().take_while(|board| **board < self.id);
        let before = voters.filter(|board| **board != gone && self.open.contains(board)).count();
        self.election(now) * u32::try_from(before).unwrap_or(u32::MAX)
    }

    /// Postpones this board's next election until the current one can have ended. Each election without a
    /// winner doubles the wait, since another board's disk may be slower.
    pub(super) fn postpone_election(&mut self, now: Instant) {
        let timeout = ELECTION_TIMEOUT.max(self.election(now));
        let random = Duration::from_ticks(self.random.u64(..timeout.as_ticks()));
        self.election_at = now + timeout * (1 << self.elections.min(DOUBLINGS_MAX)) + random;
    }

    /// The expected duration of an election: three consecutive syncs on disks like this board's.
    fn election(&self, now: Instant) -> Duration {
        ELECTION_MIN.max(self.disk.slowest(now) * 3)
    }
}

/// The duration of an election with instant syncs (chosen: about a hundred round trips on a wired LAN).
const ELECTION_MIN: Duration = Duration::from_millis(30);
/// How often the wait between elections doubles: to 3 s on fast disks, so a healed partition recovers soon.
const DOUBLINGS_MAX: u32 = 2;
