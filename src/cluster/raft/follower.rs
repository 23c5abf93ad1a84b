//! The follower: accepts the leader's entries, and acknowledges what is durable.

use embassy_time::Instant;
use fogfun_store::ReplicatedEntry;

use super::{ANSWER_AGAIN_AFTER, ElectionKind, Raft, RaftEvent, RaftOutput, Role};
use crate::log::{EntryPosition, FoldedPrefix, RaftLog};
use crate::members::BoardId;
use crate::message::Rpc;

#[derive(Clone, Debug)]
pub(super) struct Follower {
    pub(super) leader: Option<BoardId>,
    /// The last contact with the leader.
    pub(super) heard: Instant,
    /// When this follower last received a message that it answers, or last repeated its answer to the leader.
    answered: Instant,
    /// The log matches that of this term's leader up to this index.
    matched: u64,
    /// The highest heartbeat round received.
    round: u64,
    /// A vote that this follower has granted, but sends only once the vote is durable.
    pub(super) owes_vote: Option<ElectionKind>,
    /// Whether this follower has requested a copy of the leader's database.
    copies: bool,
    /// The leader lacks entries that are committed here.
    is_contradicted: bool,
}

impl Follower {
    /// Creates a follower whose log counts as matching up to `committed`, since every later leader has those
    /// entries (*Leader Completeness*).
    pub(super) fn new(leader: Option<BoardId>, now: Instant, committed: u64) -> Self {
        Self {
            leader,
            heard: now,
            answered: now,
            matched: committed,
            round: 0,
            owes_vote: None,
            copies: false,
            is_contradicted: false,
        }
    }
}

impl Raft {
    /// Accepts `leader` as the leader of the current term.
    pub(super) fn follow(&mut self, now: Instant, leader: BoardId) {
        self.reset_election_timeout(now, leader);
        match &mut self.role {
            Role::Follower(follower) if follower.leader == Some(leader) => follower.heard = now,
            Role::Follower(follower) => {
                assert_eq!(
                    follower.leader, None,
                    "Election Safety: two leaders in term {}",
                    self.term_and_vote.term
                );
                follower.leader = Some(leader);
                follower.heard = now;
                follower.copies = false;
                self.emit(RaftEvent::Follows { leader: Some(leader) });
            }
            Role::Candidate(_) => {
                self.set_role(Role::Follower(Follower::new(Some(leader), now, self.committed)));
            }
            Role::Leader(_) => {
                unreachable!("Election Safety: another leader in term {}", self.term_and_vote.term)
            }
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.answered = now;
        }
    }

    pub(super) fn on_heard(&mut self, now: Instant, board: BoardId) {
        match &mut self.role {
            Role::Follower(follower) if follower.leader == Some(board) => {
                follower.heard = now;
                // While a large entry is arriving, heartbeats are stuck behind it, so repeat the last
                // acknowledgement. Otherwise the leader would step down, and so would each successor that
                // sends the same entry.
                let is_overdue = now >= follower.answered + ANSWER_AGAIN_AFTER;
                if is_overdue && !follower.copies && !follower.is_contradicted {
                    follower.answered = now;
                    self.acknowledge();
                }
                self.reset_election_timeout(now, board);
            }
            Role::Leader(lead) => lead.note_contact(now, board),
            Role::Follower(_) | Role::Candidate(_) => {}
        }
    }

    pub(super) fn on_append_entries(
        &mut self,
        from: BoardId,
        mut previous: EntryPosition,
        is_oldest: bool,
        committed: u64,
        round: u64,
        mut entries: Vec<ReplicatedEntry>,
    ) {
        if matches!(&self.role, Role::Follower(follower) if follower.is_contradicted) {
            return;
        }

        let before = self.log.before();
        if previous.index < before.index {
            // Skip the entries that this board has already compacted into its database: they are committed,
            // so they match the leader's. But terms ascend, so a term above that of the last compacted entry
            // proves a conflict.
            let known = usize::try_from(before.index - previous.index).unwrap_or(usize::MAX);
            let terms = std::iter::once(previous.term).chain(entries.iter().map(|entry| entry.term));
            let mut folded = (previous.index..=before.index).zip(terms);
            if let Some((index, _)) = folded.find(|(_, term)| *term > before.term) {
                return self.on_contradiction(&SafetyViolation { index });
            }
            entries.drain(..known.min(entries.len()));
            previous = before;
        }

        let last = previous.index + entries.len() as u64;
        let merged = match self.log.position(previous.index) {
            Some(position) if position == previous => self.merge_entries(previous.index, entries),
            Some(_) if previous.index <= self.last_committed() => {
                self.search_contradiction(previous.index, is_oldest)
            }
            _ => Ok(false),
        };
        let has_matched = match merged {
            Ok(has_matched) => has_matched,
            Err(contradiction) => return self.on_contradiction(&contradiction),
        };

        let Role::Follower(follower) = &mut self.role else { return };
        let is_new_round = follower.round < round;
        follower.round = follower.round.max(round);

        if has_matched && !follower.copies {
            follower.matched = follower.matched.max(last);
            // `lost_end` is where the log may have ended before it was damaged. Lower it to the commit index:
            // a leader whose log matches no longer counts this board's acknowledgements of lost entries, so
            // only committed entries still depend on this board. A `lost_end` of an earlier term needs no
            // change, since the first entry of a later term is beyond it anyway.
            if let Some(end) = self.lost_end.as_mut().filter(|end| end.term == self.term_and_vote.term) {
                end.index = end.index.min(committed);
            }
            // Answer each heartbeat even while the disk is busy, so that the leader keeps its majority.
            if is_new_round || last <= self.disk.synced {
                self.acknowledge();
            }
            return;
        }

        if is_oldest && !std::mem::replace(&mut follower.copies, true) {
            self.outputs.push_back(RaftOutput::Event(RaftEvent::Copy { from }));
        }
        let is_short = previous.index > self.log.last().index;
        let common = if is_short { self.log.last().index } else { follower.matched };
        self.send(from, Rpc::LogMismatch { common, round });
    }

    /// The last entry that is known to be committed, from this process or an earlier one.
    fn last_committed(&self) -> u64 {
        self.committed.max(self.committed_earlier)
    }

    /// The leader's log differs at the committed entry `index`. If both logs reach further back, asks the
    /// leader for its earlier entries, to find the first entry that differs.
    fn search_contradiction(&mut self, index: u64, is_oldest: bool) -> Result<bool, SafetyViolation> {
        let before = self.log.before().index;
        if is_oldest || index <= before {
            return Err(SafetyViolation { index });
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.matched = follower.matched.min(before);
        }
        Ok(false)
    }

    fn on_contradiction(&mut self, contradiction: &SafetyViolation) {
        if let Role::Follower(follower) = &mut self.role {
            follower.is_contradicted = true;
            follower.matched = 0;
        }
        self.emit(RaftEvent::Contradicted { entries: self.last_committed() + 1 - contradiction.index });
    }

    /// Appends the leader's entries after `index`, where the logs match. Truncates conflicting entries.
    fn merge_entries(
        &mut self,
        index: u64,
        mut entries: Vec<ReplicatedEntry>,
    ) -> Result<bool, SafetyViolation> {
        let is_here = |(index, entry): (u64, &ReplicatedEntry)| {
            self.log.position(index).is_some_and(|position| position.term == entry.term)
        };
        let known = (index + 1..).zip(&entries).take_while(|both| is_here(*both)).count();
        if known < entries.len() {
            let first = index + 1 + known as u64;
            if first <= self.last_committed() {
                return Err(SafetyViolation { index: first });
            }
            if first <= self.log.last().index {
                self.log.cut(first);
                self.disk.cut(first - 1);
            }
            entries.drain(known..).for_each(|entry| self.log.push(entry));
        }
        Ok(true)
    }

    pub(super) fn commit_with_leader(&mut self, committed: u64) {
        let Role::Follower(follower) = &self.role else { return };
        let index = committed.min(follower.matched);
        if index > self.committed {
            self.commit(index);
        }
    }

    /// Sends a pending vote if it is durable, and acknowledges the durable entries.
    pub(super) fn send_durable_replies(&mut self, now: Instant) {
        let Role::Follower(follower) = &mut self.role else { return };
        if self.disk.term_and_vote == self.term_and_vote
            && let Some(election) = follower.owes_vote.take()
        {
            let rpc = self.vote(now, election, self.last_durable());
            self.send(BoardId(self.term_and_vote.vote), rpc);
        }
        self.acknowledge();
    }

    pub(super) fn vote(&self, now: Instant, election: ElectionKind, last: EntryPosition) -> Rpc {
        Rpc::VoteGranted {
            election,
            last: last.max(self.lost_end.unwrap_or_default()),
            committed: self.committed_known,
            runtime_ms: self.runtime.encode(now),
            runtime_term: self.runtime.term(),
        }
    }

    fn acknowledge(&mut self) {
        let Role::Follower(Follower { leader: Some(leader), matched, round, .. }) = self.role else { return };
        // Until this term is durable, the board might follow an older leader after a power cut, and truncate
        // entries that the current leader has counted.
        let knows_term = self.disk.term_and_vote.term == self.term_and_vote.term;
        let synced = if knows_term { self.disk.synced.min(matched) } else { 0 };
        self.send(leader, Rpc::AppendAck { synced, held: matched, round });
    }

    /// Continues the log after a database that was copied from another board. If the log has the copy's last
    /// entry, later entries stay, since the leader may have counted them.
    pub(super) fn on_copied(&mut self, copy: FoldedPrefix) {
        let index = copy.position.index;
        if let Role::Follower(follower) = &mut self.role {
            follower.copies = false;
            follower.matched = follower.matched.max(index);
        }
        if index <= self.committed {
            return;
        }
        if self.log.position(index) != Some(copy.position) {
            assert!(!matches!(self.role, Role::Leader(_)), "Leader Completeness: entry {index} is not here");
            self.log = RaftLog::new(copy, Vec::new());
            self.disk.restart(index);
            self.folded = index;
        }
        self.commit(index);
    }
}

/// A violation of *State Machine Safety*: the leader's log conflicts with an entry that is committed here.
/// Only disks that lose synced data can cause it.
struct SafetyViolation {
    /// The first entry that is known to differ.
    index: u64,
}
