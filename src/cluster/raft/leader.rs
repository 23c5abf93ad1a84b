//! The leader: replicates entries, advances the commit index, and confirms its leadership.
//!
//! Until the leader knows where a follower's log matches its own, it probes with heartbeats. From the
//! matching index on, it pipelines entries up to a bound.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::limits::Limit;
use fogfun_store::ReplicatedEntry;

use super::{ELECTION_TIMEOUT, HEARTBEAT_EVERY, Raft, RaftEvent, RaftOutput, Role};
use crate::members::{BoardId, Members, MembershipChange};
use crate::message::Rpc;

#[derive(Clone, Debug)]
pub(super) struct Leader {
    /// The index of this term's first entry. Committing it commits all earlier entries.
    begins: u64,
    /// Whether this leader has announced itself with [`RaftOutput::Leads`].
    is_announced: bool,
    is_degraded: bool,
    peers: BTreeMap<BoardId, FollowerProgress>,
    /// The number of the latest heartbeat.
    round: u64,
    heartbeat_at: Instant,
    /// The number of the leadership check (ReadIndex) in progress, and the heartbeat round that a majority
    /// must answer to confirm it.
    question: Option<(u64, u64)>,
    /// The number of the latest leadership check (ReadIndex) that waits for the next heartbeat round.
    check_next: Option<u64>,
    successor: Option<TransferTarget>,
}

/// The leader's view of one follower.
#[derive(Clone, Debug)]
struct FollowerProgress {
    /// The index of the next entry to send.
    next: u64,
    /// Whether the follower's log is known to match. If not, the leader is probing.
    is_matched: bool,
    /// The last index that is durable on the follower.
    synced: u64,
    heard: Instant,
    round: u64,
}

/// The target of a leadership transfer. The leader appends nothing while the target catches up.
#[derive(Clone, Debug)]
struct TransferTarget {
    board: BoardId,
    until: Instant,
    is_asked: bool,
}

impl Leader {
    pub(super) fn may_propose(&self) -> bool {
        self.is_announced && self.successor.is_none()
    }

    pub(super) fn due(&self) -> Instant {
        self.successor.as_ref().map_or(self.heartbeat_at, |successor| successor.until.min(self.heartbeat_at))
    }

    pub(super) fn note_contact(&mut self, now: Instant, board: BoardId) {
        if let Some(peer) = self.peers.get_mut(&board) {
            peer.heard = now;
        }
    }

    pub(super) fn discount(&mut self, slept: Duration) {
        self.peers.values_mut().for_each(|peer| peer.heard += slept);
    }
}

impl Raft {
    pub(super) fn become_leader(&mut self, now: Instant) {
        let last = self.log.last().index;
        self.elections = 0;
        self.set_role(Role::Leader(Leader {
            begins: last + 1,
            is_announced: false,
            is_degraded: last < self.committed_known || self.lost_end.is_some() || self.log.is_new_branch(),
            peers: BTreeMap::new(),
            round: 0,
            heartbeat_at: now,
            question: None,
            check_next: None,
            successor: None,
        }));
        self.append(
            now,
            vec![ReplicatedEntry {
                term: self.term_and_vote.term,
                kind: ReplicatedEntry::LEADS,
                payload: Bytes::new(),
            }],
        );
    }

    /// Appends entries to the log and sends them to all followers.
    pub(super) fn append(&mut self, now: Instant, entries: Vec<ReplicatedEntry>) {
        entries.into_iter().for_each(|entry| self.log.push(entry));
        let Role::Leader(lead) = &mut self.role else {
            unreachable!("Leader Append-Only: only leaders append")
        };
        let members = self.log.members();
        let next = self.log.last().index + 1;
        lead.peers.retain(|board, _| members.all().any(|member| member == *board));
        for board in members.all().filter(|board| *board != self.id) {
            let new = FollowerProgress { next, is_matched: false, synced: 0, heard: now, round: 0 };
            lead.peers.entry(board).or_insert(new);
        }
        self.replicate_all(now, false);
    }

    /// Does the leader's work after each input and timeout.
    pub(super) fn lead(&mut self, now: Instant) {
        let Role::Leader(lead) = &mut self.role else { return };
        lead.successor.take_if(|successor| successor.until <= now);
        let is_due = lead.heartbeat_at <= now;
        let is_asked = lead.question.is_none() && lead.check_next.is_some();
        if is_due && !self.is_heard(now) {
            return self.step_down(now);
        }
        if is_due || is_asked {
            self.heartbeat(now);
        }
        self.advance_commit();
        self.answer_check();
        self.ask_successor();
        self.reconfigure(now);
    }

    /// Whether a majority has been in contact within the election timeout (CheckQuorum).
    fn is_heard(&self, now: Instant) -> bool {
        let Role::Leader(lead) = &self.role else { return false };
        let members = self.log.members();
        let is_heard =
            |board: &BoardId| lead.peers.get(board).is_none_or(|peer| now < peer.heard + ELECTION_TIMEOUT);
        members.voters.iter().filter(|board| is_heard(board)).count() >= members.majority()
    }

    fn heartbeat(&mut self, now: Instant) {
        let Role::Leader(lead) = &mut self.role else { return };
        lead.round += 1;
        lead.heartbeat_at = now + HEARTBEAT_EVERY;
        if lead.question.is_none() {
            lead.question = lead.check_next.take().map(|question| (question, lead.round));
        }
        self.note_had(Some((self.id, self.disk.synced.min(self.committed))));
        self.forget();
        self.replicate_all(now, true);
    }

    fn replicate_all(&mut self, now: Instant, is_heartbeat: bool) {
        let Role::Leader(lead) = &self.role else { return };
        for board in lead.peers.keys().copied().collect::<Vec<_>>() {
            self.replicate(now, board, is_heartbeat);
        }
    }

    /// Sends a follower new entries, up to the in-flight bound. With `is_heartbeat`, sends at least a
    /// heartbeat.
    fn replicate(&mut self, now: Instant, board: BoardId, mut is_heartbeat: bool) {
        let runtime_ms = self.runtime.encode(now);
        loop {
            let Role::Leader(lead) = &mut self.role else { return };
            let Some(peer) = lead.peers.get_mut(&board) else { return };

            peer.next = peer.next.max(self.log.before().index + 1);
            let in_flight = self.log.bytes_between(peer.synced, peer.next - 1);
            let has_entries = peer.is_matched
                && peer.next <= self.log.last().index
                && in_flight < IN_FLIGHT_BYTES_MAX.get();
            if !has_entries && !is_heartbeat {
                return;
            }

            let Some(previous) = self.log.position(peer.next - 1) else {
                unreachable!("the log has no gaps")
            };
            let entries =
                if has_entries { self.log.from(peer.next, MESSAGE_BYTES_MAX.get()) } else { Vec::new() };
            peer.next += entries.len() as u64;

            // Each heartbeat carries the durable index of one member, in turn.
            let turn = lead.round % self.had.len().max(1) as u64;
            let had = self.had.iter().zip(0..).find(|(_, place)| is_heartbeat && *place == turn);
            let had = had.map(|((other, had), _)| (*other, *had));

            let rpc = Rpc::AppendEntries {
                previous,
                is_oldest: previous == self.log.before(),
                committed: self.committed,
                round: lead.round,
                runtime_ms,
                had,
                entries,
            };
            self.send(board, rpc);
            is_heartbeat = false;
        }
    }

    pub(super) fn on_append_ack(&mut self, now: Instant, from: BoardId, synced: u64, held: u64, round: u64) {
        let last = self.log.last().index;
        let Role::Leader(lead) = &mut self.role else { return };
        let Some(peer) = lead.peers.get_mut(&from) else { return };
        if last < synced.max(held) {
            // The follower holds entries that were committed, but that a majority has lost. Probe from the
            // end of this log, so that the follower detects the conflict.
            peer.is_matched = false;
            peer.next = last + 1;
            return;
        }
        peer.heard = now;
        peer.round = peer.round.max(round);
        peer.synced = peer.synced.max(synced);
        if !std::mem::replace(&mut peer.is_matched, true) {
            peer.next = held + 1;
        }
        let had = peer.synced.min(self.committed);
        self.note_had(Some((from, had)));
        self.replicate(now, from, false);
    }

    pub(super) fn on_log_mismatch(&mut self, now: Instant, from: BoardId, common: u64, round: u64) {
        let before = self.log.before().index;
        let Role::Leader(lead) = &mut self.role else { return };
        let Some(peer) = lead.peers.get_mut(&from) else { return };
        peer.heard = now;
        peer.round = peer.round.max(round);
        peer.is_matched = false;
        // Entries that the follower has acknowledged and then lost no longer count.
        peer.synced = peer.synced.min(common);
        let next = common.max(before) + 1;
        // Retry at once only if the search for the matching entry has moved back. Otherwise wait for the next
        // heartbeat, or two conflicting logs would flood the link.
        if next < peer.next {
            peer.next = next;
            self.replicate(now, from, true);
        }
    }

    pub(super) fn on_opened(&mut self, now: Instant, board: BoardId) {
        self.open.insert(board);
        self.ask_for_term(board);
        let Role::Leader(lead) = &mut self.role else { return };
        let Some(peer) = lead.peers.get_mut(&board) else { return };
        // Messages that were in flight on the old link are lost.
        peer.is_matched = false;
        peer.next = peer.synced.max(self.log.before().index) + 1;
        self.replicate(now, board, true);
    }

    fn advance_commit(&mut self) {
        let Role::Leader(lead) = &self.role else { return };
        let synced = |board: BoardId| lead.peers.get(&board).map_or(self.disk.synced, |peer| peer.synced);
        let reached = self.log.members().reached(synced);
        // Entries of earlier terms are never committed by counting copies, only with one of this term.
        if reached >= lead.begins && reached > self.committed {
            self.commit(reached);
        }
        let Role::Leader(lead) = &mut self.role else { return };
        if !lead.is_announced && self.committed.min(self.disk.synced) >= lead.begins {
            lead.is_announced = true;
            let Leader { begins: up_to, is_degraded, .. } = *lead;
            self.outputs.push_back(RaftOutput::Leads { term: self.term_and_vote.term, up_to, is_degraded });
        }
    }

    pub(super) fn on_confirm(&mut self, question: u64) {
        if let Role::Leader(lead) = &mut self.role {
            lead.check_next = Some(question);
        }
    }

    fn answer_check(&mut self) {
        let Role::Leader(lead) = &mut self.role else { return };
        let answered = |board: BoardId| lead.peers.get(&board).map_or(lead.round, |peer| peer.round);
        let answered = self.log.members().reached(answered);
        let is_due = self.committed >= lead.begins;
        if let Some((question, _)) = lead.question.take_if(|(_, round)| is_due && *round <= answered) {
            self.emit(RaftEvent::Confirmed { question });
        }
    }

    pub(super) fn hand_over(&mut self, now: Instant) {
        self.choose_successor(now, |_| true);
    }

    /// Starts a leadership transfer to one of `boards`, unless a transfer is in progress.
    pub fn pass_on(&mut self, now: Instant, boards: &BTreeSet<BoardId>) {
        if matches!(&self.role, Role::Leader(lead) if lead.successor.is_none()) {
            self.choose_successor(now, |board| boards.contains(&board));
            self.ask_successor();
        }
    }

    /// Starts a leadership transfer to the most up-to-date voter that is live, wanted and `may_lead`.
    pub(super) fn choose_successor(&mut self, now: Instant, may_lead: impl Fn(BoardId) -> bool) {
        let until = now + HAND_OVER_MAX;
        let Role::Leader(lead) = &mut self.role else { return };
        let is_wanted = |board: &BoardId| self.wanted.as_ref().is_none_or(|wanted| wanted.contains(board));
        let voters = self.log.members().voters.iter().filter(|board| is_wanted(board) && may_lead(**board));
        let successors = voters.filter_map(|board| lead.peers.get(board).map(|peer| (peer, *board)));
        let heard = successors.filter(|(peer, _)| now < peer.heard + ELECTION_TIMEOUT);
        let successor = heard.max_by_key(|(peer, _)| peer.synced).map(|(_, board)| board);
        lead.successor = successor.map(|board| TransferTarget { board, until, is_asked: false });
    }

    fn ask_successor(&mut self) {
        let Role::Leader(lead) = &mut self.role else { return };
        let Some(successor) = &mut lead.successor else { return };
        let has_all =
            lead.peers.get(&successor.board).is_some_and(|peer| peer.synced == self.log.last().index);
        if has_all && !std::mem::replace(&mut successor.is_asked, true) {
            let board = successor.board;
            self.send(board, Rpc::TimeoutNow);
        }
    }

    /// Takes the next step towards the wanted voters and generation, once the last change is committed.
    fn reconfigure(&mut self, now: Instant) {
        let Role::Leader(lead) = &self.role else { return };
        if !lead.may_propose() || self.committed < self.log.members_index().max(lead.begins) {
            return;
        }
        if self.log.members().generation < self.raises_above {
            return self.change_members(now, &self.log.members().raised_above(self.raises_above));
        }
        let Some(wanted) = &self.wanted else { return };
        let is_near = |board: BoardId| {
            lead.peers.get(&board).is_some_and(|peer| {
                now < peer.heard + ELECTION_TIMEOUT
                    && peer.synced >= self.log.before().index
                    && self.log.bytes_between(peer.synced, self.committed) < NEAR_BYTES.get()
            })
        };
        match self.log.members().step(self.id, wanted, is_near) {
            MembershipChange::To(members) => self.change_members(now, &members),
            MembershipChange::Wait => {}
            MembershipChange::HandOver => self.hand_over(now),
            MembershipChange::Done => self.wanted = None,
        }
    }

    fn change_members(&mut self, now: Instant, members: &Members) {
        let payload = members.encode().into();
        self.append(
            now,
            vec![ReplicatedEntry { term: self.term_and_vote.term, kind: ReplicatedEntry::MEMBERS, payload }],
        );
    }
}

/// Unacknowledged bytes of entries per follower. They take 40 ms at 100 Mbit/s, so no vote queues for long.
const IN_FLIGHT_BYTES_MAX: Limit<u64> = Limit { real: 512 * 1024, tiny: 16 * 1024 };
/// Bytes of entries in one message, unless it has a single entry.
const MESSAGE_BYTES_MAX: Limit<u64> = Limit { real: 128 * 1024, tiny: 2 * 1024 };
/// A follower that is missing fewer bytes of committed entries than this has nearly caught up, so it may
/// become a voter.
const NEAR_BYTES: Limit<u64> =
    Limit { real: IN_FLIGHT_BYTES_MAX.real / 2, tiny: IN_FLIGHT_BYTES_MAX.tiny / 2 };
/// How long a leadership transfer may block proposals.
const HAND_OVER_MAX: Duration = Duration::from_millis(500);
