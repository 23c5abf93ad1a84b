//! The Raft state machine of one board.
//!
//! A majority decides which entries are committed and which board may append. The machine has no clock,
//! socket or disk: its inputs are messages and completed writes, and its outputs say what to send and write.
//!
//! ```text
//!              election timeout, or the leader's connection closes
//!  follower ───────────────▶ pre-vote ──majority──▶ candidate ──majority──▶ leader
//!     ▲                         │                       │                      │
//!     └─────────────────────────┴───────────────────────┴──────────────────────┘
//!       another leader, a higher term, or no contact with a majority
//! ```
//! Invariants, named here and in assertions as in the Raft paper (Ongaro and Ousterhout, 2014):
//!
//! - *Election Safety*: at most one leader in a term.
//! - *Leader Append-Only*: a leader never truncates its log.
//! - *Log Matching*: two logs that have an entry with the same index and term are the same up to it.
//! - *Leader Completeness*: what is committed is in the log of every later leader.
//! - *State Machine Safety*: no two boards ever have different entries committed at one index.
//!
//! A follower does not track which acknowledgements it owes. It knows how far its log matches the leader's
//! and how far it is durable, and reports the smaller index. Only votes and vote requests wait for a specific
//! sync.
//!
//! Left to other modules: the meaning of entries, folds (log compaction), copying a base (Raft's snapshot
//! transfer), and choosing the members. docs/internals/protocols/replication.md describes the protocol and
//! the schedules that would break it.

mod election;
mod follower;
mod leader;
mod term_recovery;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use election::Candidate;
use embassy_time::{Duration, Instant};
use fogfun_core::limits::Limit;
use fogfun_store::{ReplicatedEntry, TermAndVote};
use follower::Follower;
use leader::Leader;

use super::disk::{DurabilityTracker, LogWrite};
use super::log::{EntryPosition, FoldedPrefix, RaftLog};
use super::members::{BoardId, Members};
use super::message::{ElectionKind, RaftMessage, Rpc};
use super::runtime::RuntimeClock;

/// The persistent state, as read from disk at startup.
#[derive(Clone, Debug)]
pub struct RaftStart {
    pub id: BoardId,
    pub term_and_vote: TermAndVote,
    /// The prefix of the log that has been applied to the database. Empty for a board that has never been a
    /// member.
    pub folded: FoldedPrefix,
    /// The log entries after the compacted prefix, `folded`.
    pub entries: Vec<ReplicatedEntry>,
    /// If damage has shortened the log: the last position that it may have had. [`EntryPosition::ANY`] if the
    /// whole log is lost, and the term and vote with it.
    pub lost_end: Option<EntryPosition>,
    /// Seeds the randomised election timeouts.
    pub seed: u64,
}

#[derive(Debug)]
pub enum RaftInput {
    Message {
        from: BoardId,
        message: RaftMessage,
    },
    /// A link to the peer `board` has opened, possibly replacing an earlier link.
    Opened {
        board: BoardId,
    },
    /// The last link to the peer `board` has closed.
    Closed {
        board: BoardId,
    },
    /// Bytes have arrived from `board`, which shows that it is alive, even if no message is complete yet.
    Heard {
        board: BoardId,
    },
    /// The copy of a database that [`RaftEvent::Copy`] requested is durable here. If the store's log had the
    /// copy's last entry in the same term, the store has kept the entries after it; otherwise its log is
    /// empty.
    Copied(FoldedPrefix),
    /// Checks that this board still leads (ReadIndex). Question numbers ascend, and an answer covers all
    /// earlier questions. There is no answer if the leadership ends.
    Confirm {
        question: u64,
    },
    /// A new leader's node has started, and reports the time on its runtime clock. See [`Raft::runtime_ms`].
    Runtime {
        runtime_ms: u64,
    },
    /// Transfers leadership to the peer `board`, if that peer catches up soon.
    HandOverTo {
        board: BoardId,
    },
    /// Transfers leadership to the most up-to-date voter. If none catches up soon, this board remains the
    /// leader.
    HandOver,
    /// Sets the wanted voters. Any board accepts this, acts on it while it leads, and forgets it on restart.
    Members {
        wanted: BTreeSet<BoardId>,
    },
    /// Raises the generation of this branch of the log above `generation`, so that it wins against a rival
    /// branch. Any board accepts this, and acts on it while it leads.
    RaiseAbove {
        generation: u64,
    },
}

#[derive(Clone, Debug)]
pub enum RaftOutput {
    Event(RaftEvent),
    /// Make this durable, then call [`Raft::handle_written`]. One write is in flight at a time.
    Write(LogWrite),
    /// The commit index has advanced.
    Committed {
        index: u64,
    },
    /// This board leads. All entries through `up_to`, the first of its term, are committed and on its disk.
    Leads {
        term: u64,
        up_to: u64,
        /// Committed entries may be missing: disks have lost synced data, or this board was recovered alone.
        is_degraded: bool,
    },
}

/// The outputs that the layers around [`Raft`] pass on to the code that does the I/O.
#[derive(Clone, Debug)]
pub enum RaftEvent {
    Send {
        to: BoardId,
        message: RaftMessage,
    },
    /// Another board leads, or the leader is unknown. This board's leadership, if any, is over.
    Follows {
        leader: Option<BoardId>,
    },
    /// Answers `RaftInput::Confirm`: this board was still the leader after the check numbered `question` was
    /// requested.
    Confirmed {
        question: u64,
    },
    /// The log again has every entry that this board may have acknowledged. Forget [`RaftStart::lost_end`].
    LogRepaired,
    /// Copy the database of `from`, because that board no longer has the log entries that this one needs, or
    /// to repair damage. Raft asks again only after `Copied`, or after a change of the leader.
    Copy {
        from: BoardId,
    },
    /// The leader is missing at least `entries` entries that are committed here, because other disks have
    /// lost synced data. This board keeps those entries, and accepts nothing more from this leader.
    Contradicted {
        entries: u64,
    },
}

/// The Raft core. After each input and timeout, drain [`poll_output`](Self::poll_output).
#[derive(Clone, Debug)]
pub struct Raft {
    id: BoardId,
    random: fastrand::Rng,
    term_and_vote: TermAndVote,
    log: RaftLog,
    /// The last position that the log may have had before damage shortened it. Until the durable log reaches
    /// it again, the board votes as if its log ended there.
    lost_end: Option<EntryPosition>,
    /// Set while this board, having lost its whole log, asks the others for their terms: the boards that have
    /// answered.
    term_reporters: Option<BTreeSet<BoardId>>,
    disk: DurabilityTracker,
    role: Role,
    committed: u64,
    /// The entries up to this index were committed before this process started.
    committed_earlier: u64,
    /// The highest commit index that any board has reported.
    committed_known: u64,
    /// The highest committed index known to have been on each board's disk. A shorter log means data loss.
    had: BTreeMap<BoardId, u64>,
    /// How many committed entries each board lacked when a leader last reported on it.
    lacks: BTreeMap<BoardId, u64>,
    /// Every entry up to this index has been applied to this board's database.
    folded: u64,
    open: BTreeSet<BoardId>,
    wanted: Option<BTreeSet<BoardId>>,
    /// The generation of a rival branch of the log, which the leader must raise its own above; 0 if there is
    /// none.
    raises_above: u64,
    /// When the election timeout expires.
    election_at: Instant,
    /// Consecutive elections without a winner.
    elections: u32,
    /// When the last input or timeout was handled.
    awake_at: Instant,
    runtime: RuntimeClock,
    outputs: VecDeque<RaftOutput>,
}

#[derive(Clone, Debug)]
enum Role {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Leader),
}

impl Raft {
    pub fn new(now: Instant, start: RaftStart) -> Self {
        let folded = start.folded.position.index;
        let log = RaftLog::new(start.folded, start.entries);
        let is_log_lost = start.lost_end == Some(EntryPosition::ANY);

        // The term is at least that of the last entry, even a lost one: the entry proves that this board has
        // seen its term.
        let lost_end = if is_log_lost { None } else { start.lost_end };
        let term = log.last().max(lost_end.unwrap_or_default()).term;
        let term_and_vote =
            if start.term_and_vote.term < term { TermAndVote { term, vote: 0 } } else { start.term_and_vote };

        let mut raft = Self {
            id: start.id,
            random: fastrand::Rng::with_seed(start.seed),
            term_and_vote,
            disk: DurabilityTracker::new(log.last().index, start.term_and_vote),
            log,
            lost_end: start.lost_end,
            term_reporters: is_log_lost.then(BTreeSet::new),
            role: Role::Follower(Follower::new(None, now, folded)),
            committed: folded,
            committed_earlier: folded,
            committed_known: folded,
            had: BTreeMap::new(),
            lacks: BTreeMap::new(),
            folded,
            open: BTreeSet::new(),
            wanted: None,
            raises_above: 0,
            election_at: now,
            elections: 0,
            awake_at: now,
            runtime: RuntimeClock::unknown(now),
            outputs: VecDeque::new(),
        };

        raft.end_term_recovery_if_answered();
        // A single voter starts its election immediately.
        if raft.log.members().majority() > 1 {
            raft.postpone_election(now);
        }
        raft
    }

    /// Declares that the entries up to `index` were committed before this process started, so that no leader
    /// may truncate them. Call it before any input.
    pub fn note_committed_earlier(&mut self, index: u64) {
        self.committed_earlier = index;
    }

    /// Declares that the store could not sync the log, term and vote at startup. That write counts as in
    /// flight until [`handle_written`](Self::handle_written). Call it before any input.
    pub fn note_unwritten(&mut self, now: Instant) {
        self.disk =
            DurabilityTracker::unwritten(now, self.folded, self.log.last().index, self.disk.term_and_vote);
    }

    pub fn handle_input(&mut self, now: Instant, input: RaftInput) {
        self.discount_suspension(now);
        match input {
            RaftInput::Message { from, message } if self.term_reporters.is_some() => {
                self.on_message_in_term_recovery(now, from, &message);
            }
            RaftInput::Message { from, message } => self.on_message(now, from, message),
            RaftInput::Opened { board } => self.on_opened(now, board),
            RaftInput::Closed { board } => self.on_closed(now, board),
            RaftInput::Heard { board } => self.on_heard(now, board),
            RaftInput::Copied(folded) => self.on_copied(folded),
            RaftInput::HandOverTo { board } => self.choose_successor(now, |voter| voter == board),
            RaftInput::Confirm { question } => self.on_confirm(question),
            RaftInput::Runtime { runtime_ms } => {
                self.runtime.advance(now, self.term_and_vote.term, runtime_ms)
            }
            RaftInput::HandOver => self.hand_over(now),
            RaftInput::Members { wanted } => self.wanted = Some(wanted),
            RaftInput::RaiseAbove { generation } => self.raises_above = self.raises_above.max(generation),
        }
        self.advance(now);
    }

    /// The last [`RaftOutput::Write`] is durable.
    pub fn handle_written(&mut self, now: Instant) {
        self.discount_suspension(now);
        self.disk.end(now);
        match &self.role {
            Role::Follower(_) => self.send_durable_replies(now),
            Role::Candidate(_) => self.request_votes_if_durable(now),
            // A leader has no reply to send: `advance_commit` counts its disk like any other.
            Role::Leader(_) => {}
        }
        self.advance(now);
    }

    /// Records that every entry up to `index` has been applied to this board's database.
    pub fn handle_folded(&mut self, now: Instant, index: u64) {
        assert!(index <= self.committed.min(self.disk.synced), "only what is committed is folded");
        self.discount_suspension(now);
        self.folded = index;
        self.forget();
        self.advance(now);
    }

    /// Appends entries and returns the index of the last. `None` if this board does not lead in their term,
    /// or is transferring leadership; in the latter case the caller may retry.
    pub fn propose(&mut self, now: Instant, entries: Vec<ReplicatedEntry>) -> Option<u64> {
        let may_propose = matches!(&self.role, Role::Leader(lead) if lead.may_propose());
        if !may_propose || entries.iter().any(|entry| entry.term != self.term_and_vote.term) {
            return None;
        }
        self.append(now, entries);
        self.advance(now);
        Some(self.log.last().index)
    }

    pub fn poll_output(&mut self) -> Option<RaftOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.role {
            Role::Leader(lead) => Some(lead.due()),
            Role::Follower(_) | Role::Candidate(_) => self.may_stand().then_some(self.election_at),
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.discount_suspension(now);
        self.advance(now);
    }

    pub fn term(&self) -> u64 {
        self.term_and_vote.term
    }

    /// The leader of the current term, if known. It may be this board.
    pub fn leader(&self) -> Option<BoardId> {
        match &self.role {
            Role::Follower(follower) => follower.leader,
            Role::Candidate(_) => None,
            Role::Leader(_) => Some(self.id),
        }
    }

    /// Whether another board is known to lead.
    pub fn follows(&self) -> bool {
        matches!(&self.role, Role::Follower(Follower { leader: Some(_), .. }))
    }

    pub fn last(&self) -> EntryPosition {
        self.log.last()
    }

    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// The last index that is durable on this board.
    pub fn synced(&self) -> u64 {
        self.disk.synced
    }

    /// Whether the log may still lack entries that this board has acknowledged.
    pub fn is_log_damaged(&self) -> bool {
        self.lost_end.is_some()
    }

    /// Whether a recovery has begun a new branch of the log, and no entry with application data (a frame) has
    /// been appended to it yet.
    pub fn is_new_branch(&self) -> bool {
        self.log.is_new_branch()
    }

    pub fn members(&self) -> &Members {
        self.log.members()
    }

    /// The index of the entry that set the members.
    pub fn members_index(&self) -> u64 {
        self.log.members_index()
    }

    /// The last durable index of each member, as far as known. For other boards it is capped at the commit
    /// index.
    pub fn copies(&self) -> BTreeMap<BoardId, u64> {
        let mut copies = self.had.clone();
        copies.insert(self.id, self.disk.synced);
        copies
    }

    /// How many committed entries each member lacks, as the leader sees it. Empty unless this board follows.
    ///
    /// A follower cannot derive this from [`copies`](Self::copies): each heartbeat reports on one member
    /// only, and the commit index advances meanwhile.
    pub fn lacks(&self) -> BTreeMap<BoardId, u64> {
        let own = (self.id, self.committed_known.saturating_sub(self.disk.synced));
        if self.follows() { self.lacks.clone().into_iter().chain([own]).collect() } else { BTreeMap::new() }
    }

    /// The last index that has been applied to this board's database.
    pub fn folded(&self) -> u64 {
        self.folded
    }

    /// The index up to which the next fold applies the log to the database. It never passes a checkpoint, so
    /// that all boards hash their databases at the same entry.
    pub fn fold_end(&self) -> u64 {
        let end = self.committed.min(self.disk.synced);
        self.next_checkpoint().map_or(end, |checkpoint| checkpoint.min(end))
    }

    /// The index of the first checkpoint entry that has not been applied to the database, committed or not.
    pub fn next_checkpoint(&self) -> Option<u64> {
        self.log.checkpoint_after(self.folded)
    }

    /// The term and index of the entry at `index`; `None` if that entry is not in memory.
    pub fn position(&self, index: u64) -> Option<EntryPosition> {
        self.log.position(index)
    }

    /// The clock that functions see ("runtime time"). The next leader continues from it, because expired
    /// values would reappear if it went back.
    pub fn runtime(&self) -> RuntimeClock {
        self.runtime
    }

    /// The approximate time on the leader's runtime clock, which functions and timers use.
    pub fn runtime_ms(&self, now: Instant) -> u64 {
        self.runtime.approximate_ms(now)
    }

    /// Whether it is this board's turn for heavy disk work. Members take turns by the leader's runtime time.
    /// Without a leader no board has a turn, because elections need fast disks.
    pub fn has_turn(&self, now: Instant) -> bool {
        let count = self.log.members().all().count().max(1) as u64;
        let turn = self.runtime_ms(now) / DISK_TURN_TIME.as_millis() % count;
        let board = self.log.members().all().zip(0..).find(|(_, place)| *place == turn);
        self.leader().is_some() && board.is_some_and(|(board, _)| board == self.id)
    }

    /// The size of the entries that are not durable on this board yet.
    pub fn bytes_to_write(&self) -> u64 {
        self.log.bytes_between(self.disk.synced, self.log.last().index)
    }

    /// When the write in flight began.
    pub fn writes_since(&self) -> Option<Instant> {
        self.disk.waits_since()
    }

    /// Handles expired timers and starts the next write.
    fn advance(&mut self, now: Instant) {
        if self.lost_end.is_some_and(|end| end <= self.last_durable()) {
            self.lost_end = None;
            self.emit(RaftEvent::LogRepaired);
        }
        match &self.role {
            Role::Leader(_) => self.lead(now),
            Role::Follower(_) | Role::Candidate(_) if self.may_stand() && self.election_at <= now => {
                self.campaign(now, ElectionKind::PreVote);
            }
            Role::Follower(_) | Role::Candidate(_) => {}
        }
        if let Some(write) = self.disk.begin(now, &self.log, self.term_and_vote) {
            self.outputs.push_back(RaftOutput::Write(write));
        }
    }

    fn on_message(&mut self, now: Instant, from: BoardId, RaftMessage { term, rpc }: RaftMessage) {
        match rpc {
            Rpc::RequestVote { election, last } => {
                return self.on_request_vote(now, from, term, election, last);
            }
            Rpc::VoteGranted { election, last, committed, runtime_ms, runtime_term } => {
                // Adopt the voter's runtime clock, so that time does not go back under the new leader. A
                // majority has seen the time of the last answer to a client, so at least one voter knows it.
                // A voter that missed a leader may be ahead of that leader's clock, so its time is ignored.
                let runtime_term = runtime_term.max(last.term);
                if runtime_ms != 0 && self.log.last().term <= runtime_term && self.leader().is_none() {
                    self.runtime.advance(now, runtime_term, runtime_ms);
                }
                return self.on_vote_granted(now, from, term, election, last, committed);
            }
            _ => {}
        }
        let is_of_leader = matches!(rpc, Rpc::AppendEntries { .. });
        if term < self.term_and_vote.term {
            if is_of_leader {
                self.send(from, Rpc::StaleTerm);
            }
            return;
        }
        if term > self.term_and_vote.term {
            self.enter_term(now, term);
        }
        match rpc {
            Rpc::AppendEntries { previous, is_oldest, committed, round, runtime_ms, had, entries } => {
                self.follow(now, from);
                self.runtime.follow(now, term, runtime_ms);
                self.lacks.extend(had.map(|(board, index)| (board, committed.saturating_sub(index))));
                self.note_had(had);
                self.committed_known = self.committed_known.max(committed);
                self.on_append_entries(from, previous, is_oldest, committed, round, entries);
                self.commit_with_leader(committed);
            }
            Rpc::AppendAck { synced, held, round } => self.on_append_ack(now, from, synced, held, round),
            Rpc::LogMismatch { common, round } => self.on_log_mismatch(now, from, common, round),
            Rpc::TimeoutNow => self.campaign(now, ElectionKind::HandedOver),
            Rpc::RequestVote { .. } | Rpc::VoteGranted { .. } | Rpc::StaleTerm => {}
        }
    }

    fn commit(&mut self, index: u64) {
        assert!(
            index <= self.log.last().index,
            "Leader Completeness: entry {index} is committed and not here"
        );
        self.committed = index;
        self.committed_known = self.committed_known.max(index);
        self.outputs.push_back(RaftOutput::Committed { index });
    }

    /// Drops from memory the entries that are already in the database, but keeps a bounded amount for members
    /// that lag. A member that lags further copies the database, and then needs the entries that were folded
    /// during the copy.
    fn forget(&mut self) {
        let lacks = |board: BoardId| self.had.get(&board).copied().unwrap_or(0);
        let others = self.log.members().all().filter(|board| *board != self.id);
        let kept = others.map(lacks).min().unwrap_or(self.folded).min(self.folded);
        self.log.forget(kept.max(self.log.first_within(KEPT_BYTES_MAX.get(), self.folded)));
    }

    fn note_had(&mut self, had: Option<(BoardId, u64)>) {
        if let Some((board, index)) = had {
            let known = self.had.entry(board).or_default();
            *known = index.max(*known);
            let members = self.log.members();
            self.had.retain(|board, _| members.all().any(|member| member == *board));
            self.lacks.retain(|board, _| self.had.contains_key(board));
        }
    }

    /// Excludes the time for which this process was suspended from all timeouts.
    fn discount_suspension(&mut self, now: Instant) {
        let has_slept = self.poll_timeout().is_some_and(|due| now > due + LATE_MAX);
        let last = std::mem::replace(&mut self.awake_at, now);
        if has_slept {
            let slept = now - last;
            self.election_at += slept;
            match &mut self.role {
                Role::Follower(follower) => follower.heard += slept,
                Role::Candidate(_) => {}
                Role::Leader(lead) => lead.discount(slept),
            }
        }
    }

    /// Changes the role. Reports a lost leadership or a new leader before any later output.
    fn set_role(&mut self, role: Role) {
        let before = self.leader();
        self.role = role;
        let leader = self.leader();
        if leader != before && leader != Some(self.id) {
            self.emit(RaftEvent::Follows { leader });
        }
    }

    fn emit(&mut self, event: RaftEvent) {
        self.outputs.push_back(RaftOutput::Event(event));
    }

    /// Whether this board may stand for election. A voter with a damaged log may be missing committed
    /// entries, so it stands only if it is the only voter.
    fn may_stand(&self) -> bool {
        let voters = &self.log.members().voters;
        voters.contains(&self.id) && (self.lost_end.is_none() || voters.len() == 1)
    }

    fn last_durable(&self) -> EntryPosition {
        self.log.position(self.disk.synced).unwrap_or(self.log.before())
    }

    fn send(&mut self, to: BoardId, rpc: Rpc) {
        let message = RaftMessage { term: self.term_and_vote.term, rpc };
        self.emit(RaftEvent::Send { to, message });
    }
}

/// The election timeout (chosen: a loaded Pi and a switch that relearns addresses pause for less).
pub const ELECTION_TIMEOUT: Duration = Duration::from_millis(600);
/// The heartbeat interval.
const HEARTBEAT_EVERY: Duration = Duration::from_millis(150);
/// A follower that gets bytes from its leader, but no complete message for this long, repeats its last
/// acknowledgement, so that the leader does not step down.
const ANSWER_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Boards take turns at heavy disk work, each for this long: about the time to fold a few MiB of log into the
/// database.
pub const DISK_TURN_TIME: Duration = Duration::from_secs(3);
/// A timeout that is handled this late means that the process was suspended.
const LATE_MAX: Duration = Duration::from_millis(100);
/// Bytes of folded entries kept in memory for a lagging member; one that lags further copies the database.
/// This is a minute of a busy board, which is longer than a restart. It is also twice what a fold removes
/// from the log, so a fold that ends during a copy leaves no gap after the copy.
const KEPT_BYTES_MAX: Limit<u64> = Limit { real: 16 * 1024 * 1024, tiny: 16 * 1024 };

const _: () = assert!(3 * HEARTBEAT_EVERY.as_ticks() < ELECTION_TIMEOUT.as_ticks());

#[cfg(test)]
mod tests;
