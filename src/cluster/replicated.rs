//! The replicated store: sits between a board's coordinator and its local store, and commits through Raft.
//!
//! ```text
//!  Coordinator ── Append, Fold ──▶ ReplicatedStore ── Write, Fold, Rewrite ──▶ Store (local disk)
//!    ◀── what is committed ─────────── │  ◀────────────── what is synced ───────┘
//!                                      └── messages ⇄ links ⇄ other boards
//! ```
//! The node gets the same events whether one disk or a majority commits. A follower runs no node and no
//! workers: it writes the leader's entries, and its store applies them to the database.
//!
//! The caller creates this state machine from the log entries that are not in the database yet. After each
//! input and timeout it drains [`poll_output`](ReplicatedStore::poll_output). `now` must come from a
//! monotonic clock.
//!
//! ```text
//!  Leads{up_to} ─▶ the shell builds node and workers from base and log ─▶ Built ─▶ the node's commands come
//!                  and sends Confirm before a session connects                     here until Deposed
//! ```
//! - The node counts only its own entries, from `up_to` on. This machine translates them to Raft indexes.
//! - After [`Deposed`](ReplicatedOutput::Deposed) the node gets no answers, and its commands are ignored.
//! - No fold starts between `Leads` and `Built`, and no fold that ends before `up_to` is reported as
//!   complete.
//! - The leader's own disk need not be in the majority. Its lag is bounded; if it hangs, the leader hands
//!   over.
//! - A board that is elected while a [fitter](super::fitness) one is connected passes the leadership on, and
//!   builds no node. If that takes too long, it serves after all.
//! - Boards take turns compacting their logs, to keep a majority of the disks fast. A full log or a request
//!   overrides that.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::backoff::Backoff;
use fogfun_core::limits::ENTRIES_UNDER_WAY;
use fogfun_core::limits::Limit;
use fogfun_core::state::epoch::Epoch;
use fogfun_store::{
    LogEntry, LogFill, LostEpochs, RecoveredState, ReplicatedEntry, ReplicatedLog, StoreCommand, StoreEvent,
};

use super::checkpoint::CheckpointHash;
use super::commit_index::proven_committed;
use super::disk::LogWrite;
use super::log::{EntryPosition, FoldedPrefix};
use super::members::{BoardId, Members};
use super::raft::{Raft, RaftEvent, RaftInput, RaftOutput, RaftStart};
use super::runtime::RuntimeClock;

#[derive(Debug)]
pub enum ReplicatedInput {
    /// The node's [`StoreCommand::Append`] or [`StoreCommand::Fold`], one at a time. Each is answered by one
    /// [`ReplicatedOutput::Coordinator`], unless the leadership ends first.
    Coordinator(StoreCommand),
    /// The store's answer to the last write, rewrite or compaction of the log.
    Store(StoreEvent),
    Raft(RaftInput),
    /// The caller has built the node and workers, as [`ReplicatedOutput::Leads`] asked.
    Built,
    /// Makes a follower fold all committed entries into its database, even if it is not its turn for disk
    /// work. On a leader, the node requests folds instead.
    FoldWanted,
    /// This board is damaged, and must copy the database of `from`. During the copy it folds its log only if
    /// the log is full.
    Repair {
        from: BoardId,
    },
    /// The connected voters that could serve better than this board.
    Fitter(BTreeSet<BoardId>),
}

impl From<RaftInput> for ReplicatedInput {
    fn from(input: RaftInput) -> Self {
        Self::Raft(input)
    }
}

#[derive(Debug)]
pub enum ReplicatedOutput {
    /// The answer to the node's last command: an append is committed, or a step of log compaction is done.
    Coordinator(StoreEvent),
    /// A write, a rewrite or a compaction step of the log, for the local store. One is in flight at a time.
    Store(StoreCommand),
    Raft(RaftEvent),
    /// Asks the node to compact its log although it has room, because the boards are due to compare their
    /// databases.
    FoldWanted,
    /// This board leads. Build the node from exactly the entries through `up_to`, which are committed.
    Leads {
        up_to: u64,
        leader_context: NewLeaderContext,
    },
    /// The leadership that began with [`Leads`](Self::Leads) is over. Restart the process so that its
    /// functions and connectors send nothing more.
    Deposed,
}

/// The state of the local store at startup.
#[derive(Clone, Debug)]
pub struct MemberStart {
    pub raft: RaftStart,
    pub log: LogFill,
    /// The hash of the database at startup, if known.
    pub checkpoint: Option<CheckpointHash>,
    /// Interval between checkpoints. An idle cluster skips them.
    pub checkpoint_every: Duration,
    /// An index that an earlier process knew to be committed; 0 if there is none.
    pub committed: u64,
    /// The last entry whose values the database may hold.
    pub base_reaches: u64,
    /// Why the store could not write to the disk at startup; `None` if it could.
    pub write_blocked: Option<String>,
}

impl MemberStart {
    /// Builds the start state from a store that was opened with a replicated log. `None` if a newer version
    /// wrote the member list.
    pub fn new(recovered: &RecoveredState, log: ReplicatedLog, seed: u64) -> Option<Self> {
        let ReplicatedLog {
            term_and_vote,
            position: base,
            digest,
            entries,
            committed,
            lost_end,
            write_blocked,
        } = log;
        let lost_end = lost_end.map(|(term, index)| EntryPosition { term, index });
        let members =
            if base.members.is_empty() { Members::default() } else { Members::decode(&base.members)? };
        let position = EntryPosition { term: base.term, index: base.entry };
        let folded = FoldedPrefix { position, members };
        let raft =
            RaftStart { id: BoardId(recovered.identity), term_and_vote, folded, entries, lost_end, seed };
        let runtime_ms = base.time.runtime_ms;
        let checkpoint = digest.map(|digest| CheckpointHash { position, digest, runtime_ms });
        Some(Self {
            raft,
            log: recovered.log,
            checkpoint,
            checkpoint_every: CHECKPOINT_EVERY,
            committed,
            base_reaches: base.later.unwrap_or(base.entry),
            write_blocked,
        })
    }

    /// The id of the cluster that this board last belonged to; 0 if none.
    pub fn cluster(&self) -> u64 {
        let entries = self.raft.entries.iter().rev().filter(|entry| entry.kind == ReplicatedEntry::MEMBERS);
        let newest = entries.filter_map(|entry| Members::decode(&entry.payload)).next();
        newest.map_or(self.raft.folded.members.cluster, |members| members.cluster)
    }
}

/// What a new leader's node needs besides the contents of the local store.
#[derive(Clone, Debug)]
pub struct NewLeaderContext {
    pub term: u64,
    pub members: Members,
    /// The clock from which the node's runtime time continues.
    pub runtime: RuntimeClock,
    /// Committed entries may be missing: disks have lost synced data, or this board was recovered alone.
    pub is_degraded: bool,
    /// The operator has just recovered this board, and so has accepted that entries may be missing.
    pub is_recovered: bool,
}

impl NewLeaderContext {
    /// Sets the cluster's id, and whether entries may have been lost, in the state that was read from the
    /// local store.
    pub fn adopt(&self, recovered: &mut RecoveredState) {
        recovered.identity = self.members.cluster;
        recovered.ids = self.members.ids(self.term);
        recovered.is_alone = self.members.is_alone();
        if self.is_degraded {
            let next = recovered.epoch.next();
            let text = "the last records that the boards confirmed may be missing";
            recovered.degraded.get_or_insert_with(|| LostEpochs::new(next, next, text.to_owned()));
        }
    }
}

/// A member's state, for `status` and gossip.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberStatus {
    pub term: u64,
    pub leader: Option<BoardId>,
    pub members: Members,
    /// The index of the entry that set the members.
    pub members_index: u64,
    pub committed: u64,
    /// The last index that has been applied to this board's database.
    pub folded: u64,
    /// The hash of this board's database at the last checkpoint.
    pub checkpoint: Option<CheckpointHash>,
    /// The last durable index of each member, as far as this board knows.
    pub synced: BTreeMap<BoardId, u64>,
    /// On a follower: how many committed entries each member lacks, as the leader sees it.
    pub lacks: BTreeMap<BoardId, u64>,
    /// The log may lack entries that this board has acknowledged.
    pub is_log_damaged: bool,
    /// Why the store cannot write.
    pub write_blocked: Option<String>,
    /// When the write in flight began.
    pub writes_since: Option<Instant>,
}

impl MemberStatus {
    /// Whether `board` counts as up to date: as far as this board knows, it is missing at most
    /// `ENTRIES_UNDER_WAY` committed entries.
    pub fn has_all(&self, board: BoardId) -> bool {
        self.lacks_of(board) <= ENTRIES_UNDER_WAY
    }

    /// How many committed entries `board` lacks, as far as this board knows.
    pub fn lacks_of(&self, board: BoardId) -> u64 {
        let behind = self.committed.saturating_sub(self.synced.get(&board).copied().unwrap_or(0));
        self.lacks.get(&board).copied().unwrap_or(behind)
    }
}

/// Connects the node, Raft and the local store. Each member has one.
pub struct ReplicatedStore {
    raft: Raft,
    lead: Option<LeaderState>,
    store: StorePhase,
    /// A write that Raft has requested and the store has not been given yet.
    write: Option<LogWrite>,
    log: LogFill,
    /// While the log is being folded into the database: the index at which that fold ends.
    fold: Option<u64>,
    /// See [`MemberStart::base_reaches`].
    base_reaches: u64,
    checkpoint: Option<CheckpointHash>,
    checkpoint_every: Duration,
    is_fold_wanted: bool,
    /// Set while this board's damaged database is being replaced by a copy of another board's.
    repairs: Option<RepairSource>,
    /// When to retry a failed log compaction.
    fold_retry: Option<Instant>,
    write_blocked: Option<String>,
    /// When this board last handed over the leadership because its disk hung.
    handed_over: Option<Instant>,
    fitter: BTreeSet<BoardId>,
    outputs: VecDeque<ReplicatedOutput>,
}

struct RepairSource {
    from: BoardId,
    /// Whether the shell has been told to start copying the database of `from`.
    is_asked: bool,
}

/// The state that exists only while this board leads.
struct LeaderState {
    term: u64,
    /// The new leader's node and workers are built from the log entries up to this index.
    up_to: u64,
    phase: LeadPhase,
    /// The number of the last entry that the node appended. The node counts only its own entries, so this is
    /// not a Raft index.
    entry: u64,
    epoch: Epoch,
    /// For each uncommitted append, its last entry's Raft index and the node's number for that entry.
    proposed: VecDeque<(u64, u64)>,
    /// Entries from the node that Raft has not accepted yet, for example during a leadership transfer.
    waiting: Option<Vec<ReplicatedEntry>>,
    wants_fold: bool,
    /// When to append the next checkpoint entry, at which the boards compare their databases.
    checkpoint_at: Instant,
    /// The index of the last checkpoint that this leader appended.
    checkpoint: u64,
    /// The index of the last checkpoint entry up to which the node was asked to compact the log.
    fold_requested: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LeadPhase {
    /// This board was elected, but has not output `Leads` yet: the node cannot be built while a step of log
    /// compaction is changing the database.
    New {
        is_degraded: bool,
        since: Instant,
    },
    Building,
    Built,
}

/// What the local store is doing.
#[derive(Debug)]
enum StorePhase {
    Idle,
    Writing,
    Folding,
    WriteBlocked { retry_at: Instant, wait: Duration },
    Rewriting { wait: Duration },
}

impl ReplicatedStore {
    pub fn new(now: Instant, start: MemberStart) -> Self {
        let proven = proven_committed(start.raft.folded.position.index, &start.raft.entries);
        let mut raft = Raft::new(now, start.raft);
        raft.note_committed_earlier(proven.max(start.committed));
        let mut store = StorePhase::Idle;
        if start.write_blocked.is_some() {
            raft.note_unwritten(now);
            store = StorePhase::WriteBlocked { retry_at: now + RETRY.first, wait: RETRY.first };
        }
        Self {
            raft,
            lead: None,
            store,
            write: None,
            log: start.log,
            fold: None,
            base_reaches: start.base_reaches,
            checkpoint: start.checkpoint,
            checkpoint_every: start.checkpoint_every,
            is_fold_wanted: false,
            repairs: None,
            fold_retry: None,
            write_blocked: start.write_blocked,
            handed_over: None,
            fitter: BTreeSet::new(),
            outputs: VecDeque::new(),
        }
    }

    pub fn handle_input(&mut self, now: Instant, input: ReplicatedInput) {
        match input {
            ReplicatedInput::Coordinator(command) => return self.on_coordinator(now, command),
            ReplicatedInput::Store(event) => return self.on_store(now, event),
            ReplicatedInput::Raft(input) => self.raft.handle_input(now, input),
            ReplicatedInput::Built => {
                if let Some(lead) = &mut self.lead {
                    lead.phase = LeadPhase::Built;
                    // Schedule the first checkpoint entry early, or a series of short-lived leaders would
                    // never compare the boards' databases.
                    lead.checkpoint_at = now + self.checkpoint_every / 10;
                }
            }
            ReplicatedInput::FoldWanted => self.is_fold_wanted = true,
            ReplicatedInput::Fitter(boards) => self.fitter = boards,
            ReplicatedInput::Repair { from } => self.repairs = Some(RepairSource { from, is_asked: false }),
        }
        self.advance(now);
    }

    /// Whether the database was copied while it changed, and the log has not caught up with its newest part.
    /// It then mixes the states of several epochs, so this board must not continue alone.
    pub fn has_mixed_base(&self) -> bool {
        self.raft.last().index < self.base_reaches
    }

    /// Continues without the other boards. See [`Raft::recover`].
    pub fn recover(&mut self, now: Instant, at_seconds: u32) -> bool {
        let has_begun = self.raft.recover(now, at_seconds);
        self.advance(now);
        has_begun
    }

    pub fn poll_output(&mut self) -> Option<ReplicatedOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        let store = match self.store {
            StorePhase::WriteBlocked { retry_at, .. } => Some(retry_at),
            _ => None,
        };
        self.raft.poll_timeout().into_iter().chain(store).min()
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if self.raft.poll_timeout().is_some_and(|due| due <= now) {
            self.raft.handle_timeout(now);
        }
        self.advance(now);
    }

    pub fn runtime(&self) -> RuntimeClock {
        self.raft.runtime()
    }

    /// The approximate time on the leader's runtime clock, which functions and timers use.
    pub fn runtime_ms(&self, now: Instant) -> u64 {
        self.raft.runtime_ms(now)
    }

    /// The hash of this board's database at the last checkpoint.
    pub fn checkpoint(&self) -> Option<CheckpointHash> {
        self.checkpoint
    }

    /// The latest members in this board's log, committed or not.
    pub fn members(&self) -> &Members {
        self.raft.members()
    }

    pub fn leader(&self) -> Option<BoardId> {
        self.raft.leader()
    }

    pub fn term(&self) -> u64 {
        self.raft.term()
    }

    pub fn status(&self) -> MemberStatus {
        MemberStatus {
            term: self.raft.term(),
            leader: self.raft.leader(),
            members: self.raft.members().clone(),
            members_index: self.raft.members_index(),
            committed: self.raft.committed(),
            folded: self.raft.folded(),
            checkpoint: self.checkpoint,
            synced: self.raft.copies(),
            lacks: self.raft.lacks(),
            is_log_damaged: self.raft.is_log_damaged(),
            write_blocked: self.write_blocked.clone(),
            writes_since: self.raft.writes_since(),
        }
    }

    fn advance(&mut self, now: Instant) {
        self.propose(now);
        self.compare(now);
        self.hand_over_if_disk_hangs(now);
        self.drain_raft(now);
        if self.passes_on(now) {
            self.raft.pass_on(now, &self.fitter);
            self.drain_raft(now);
        } else {
            self.announce_lead();
        }
        self.answer_node(now);
        self.feed_store(now);
    }

    fn drain_raft(&mut self, now: Instant) {
        while let Some(output) = self.raft.poll_output() {
            self.on_raft(now, output);
        }
    }

    /// Whether this newly elected board passes the leadership to a fitter board instead of serving. A leader
    /// that may lack committed entries serves anyway, because its successor would not know of the loss.
    fn passes_on(&self, now: Instant) -> bool {
        let Some(LeaderState { phase: LeadPhase::New { is_degraded: false, since }, .. }) = self.lead else {
            return false;
        };
        !self.fitter.is_empty() && now < since + PASS_ON_MAX
    }

    fn on_coordinator(&mut self, now: Instant, command: StoreCommand) {
        // Ignore a node whose leadership has ended.
        let Some(lead) = &mut self.lead else { return };
        match command {
            StoreCommand::Append(entries) => {
                for entry in &entries {
                    if let LogEntry::Frame { epoch, .. } = entry {
                        assert!(*epoch > lead.epoch, "epochs ascend: {epoch} after {}", lead.epoch);
                        lead.epoch = *epoch;
                    }
                }
                lead.entry += entries.len() as u64;
                lead.waiting =
                    Some(entries.iter().map(|entry| ReplicatedEntry::new(lead.term, entry)).collect());
            }
            StoreCommand::Fold => lead.wants_fold = true,
            StoreCommand::Rewrite => {
                unreachable!("a node in a cluster never sees a failed write")
            }
            StoreCommand::Write { .. } | StoreCommand::FoldUpTo { .. } => {
                unreachable!("only the replicated store issues these commands")
            }
        }
        self.advance(now);
    }

    fn propose(&mut self, now: Instant) {
        let Some(lead) = &mut self.lead else { return };
        if let Some(entries) = &lead.waiting
            && let Some(index) = self.raft.propose(now, entries.clone())
        {
            lead.waiting = None;
            lead.proposed.push_back((index, lead.entry));
        }
    }

    /// Appends a checkpoint entry periodically if the log has grown, and asks the node to compact the log up
    /// to it, so that the boards can compare their databases.
    fn compare(&mut self, now: Instant) {
        let Some(lead) = &mut self.lead else { return };
        if lead.phase != LeadPhase::Built {
            return;
        }
        if lead.checkpoint_at <= now {
            lead.checkpoint_at = now + self.checkpoint_every;
            let entry =
                ReplicatedEntry { term: lead.term, kind: ReplicatedEntry::CHECKPOINT, payload: Bytes::new() };
            let has_others = self.raft.members().majority() > 1;
            if has_others
                && lead.checkpoint < self.raft.last().index
                && let Some(index) = self.raft.propose(now, vec![entry])
            {
                lead.checkpoint = index;
            }
        }
        let end = self.raft.fold_end();
        let is_compared = self.raft.next_checkpoint() == Some(end);
        if lead.fold_requested < end && is_compared && self.raft.has_turn(now) {
            lead.fold_requested = end;
            self.outputs.push_back(ReplicatedOutput::FoldWanted);
        }
    }

    /// Hands over if the leader's disk hangs, while the followers still have the whole log.
    fn hand_over_if_disk_hangs(&mut self, now: Instant) {
        let hangs = self.raft.writes_since().is_some_and(|since| now >= since + DISK_WAIT_MAX);
        let may_again = self.handed_over.is_none_or(|last| now >= last + HAND_OVER_EVERY);
        if self.lead.is_some() && hangs && may_again {
            self.handed_over = Some(now);
            self.raft.handle_input(now, RaftInput::HandOver);
        }
    }

    fn on_raft(&mut self, now: Instant, output: RaftOutput) {
        match output {
            RaftOutput::Write(write) => {
                assert_eq!(self.write.replace(write), None, "Raft requests one write at a time");
            }
            // Nothing to do here: `answer_node` reads the commit index from Raft.
            RaftOutput::Committed { .. } => {}
            RaftOutput::Leads { term, up_to, is_degraded } => {
                self.lead = Some(LeaderState {
                    term,
                    up_to,
                    phase: LeadPhase::New { is_degraded, since: now },
                    entry: up_to,
                    epoch: Epoch::default(),
                    proposed: VecDeque::new(),
                    waiting: None,
                    wants_fold: false,
                    checkpoint_at: Instant::MAX,
                    checkpoint: 0,
                    fold_requested: 0,
                });
            }
            RaftOutput::Event(event) => {
                let ended = self.lead.take_if(|_| matches!(event, RaftEvent::Follows { .. }));
                if ended.is_some_and(|lead| !matches!(lead.phase, LeadPhase::New { .. })) {
                    self.outputs.push_back(ReplicatedOutput::Deposed);
                }
                self.outputs.push_back(ReplicatedOutput::Raft(event));
            }
        }
    }

    fn announce_lead(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        let is_folding = matches!(self.store, StorePhase::Folding);
        if let LeadPhase::New { is_degraded, .. } = lead.phase
            && !is_folding
        {
            lead.phase = LeadPhase::Building;
            let members = self.raft.members().clone();
            let runtime = self.raft.runtime();
            let is_recovered = self.raft.is_new_branch();
            let leader_context =
                NewLeaderContext { term: lead.term, members, runtime, is_degraded, is_recovered };
            self.outputs.push_back(ReplicatedOutput::Leads { up_to: lead.up_to, leader_context });
        }
    }

    /// Reports commits to the local node, which runs the functions. Withholds them while the local disk lags
    /// too far, which stalls the node.
    fn answer_node(&mut self, now: Instant) {
        let log = self.log_for_node(now);
        let Some(lead) = &mut self.lead else { return };
        let is_far_behind = self.raft.bytes_to_write() > DISK_LAG_BYTES_MAX.get();
        let committed = if is_far_behind { 0 } else { self.raft.committed() };
        while let Some((_, entry)) = lead.proposed.pop_front_if(|(index, _)| *index <= committed) {
            self.outputs
                .push_back(ReplicatedOutput::Coordinator(StoreEvent::Appended { synced: entry, log }));
        }
    }

    /// How full the log is, as reported to the node. `FoldDue` is hidden until it is this board's turn for
    /// disk work; `Full` is always reported.
    fn log_for_node(&self, now: Instant) -> LogFill {
        match self.log {
            LogFill::FoldDue if !self.raft.has_turn(now) => LogFill::Room,
            log => log,
        }
    }

    fn on_store(&mut self, now: Instant, event: StoreEvent) {
        let before = std::mem::replace(&mut self.store, StorePhase::Idle);
        match event {
            StoreEvent::Appended { log, .. } => {
                self.log = log;
                self.write_blocked = None;
                self.raft.handle_written(now);
            }
            StoreEvent::Failed { failure, text } => {
                self.write_blocked = Some(format!("{failure:?}: {text}"));
                let wait = match before {
                    StorePhase::Rewriting { wait } => RETRY.after(wait),
                    _ => RETRY.first,
                };
                self.store = StorePhase::WriteBlocked { retry_at: now + wait, wait };
            }
            StoreEvent::Folded { epoch, complete, log, damage, digest } => {
                self.log = log;
                let end = self.fold.take_if(|_| complete);
                if let Some(index) = end {
                    self.is_fold_wanted = false;
                    self.fold_retry = None;
                    self.write_blocked = None;
                    if self.raft.next_checkpoint() == Some(index)
                        && let Some(position) = self.raft.position(index)
                    {
                        let runtime_ms = self.raft.runtime_ms(now);
                        self.checkpoint =
                            digest.map(|digest| CheckpointHash { position, digest, runtime_ms });
                    }
                    self.raft.handle_folded(now, index);
                }

                // Report the log compaction as complete only if it reaches `up_to`, the index from which the
                // node was built. Otherwise workers would drop values from memory that the database does not
                // have yet.
                let log = self.log_for_node(now);
                self.answer_fold(|lead| {
                    let complete = end.is_some_and(|end| lead.up_to <= end);
                    StoreEvent::Folded { epoch, complete, log, damage, digest }
                });
            }
            StoreEvent::NotFolded { text } => {
                self.fold = None;
                self.fold_retry = Some(now + RETRY.max);
                if self.is_full() {
                    self.write_blocked = Some(text.clone());
                }
                self.answer_fold(|_| StoreEvent::NotFolded { text });
            }
        }

        self.advance(now);
    }

    /// Passes the result of a step of log compaction to the node, if the node requested it.
    fn answer_fold(&mut self, event: impl FnOnce(&LeaderState) -> StoreEvent) {
        if let Some(lead) = &mut self.lead
            && std::mem::take(&mut lead.wants_fold)
        {
            self.outputs.push_back(ReplicatedOutput::Coordinator(event(lead)));
        }
    }

    fn feed_store(&mut self, now: Instant) {
        match self.store {
            StorePhase::Idle => {}
            StorePhase::WriteBlocked { retry_at, wait } if retry_at <= now => {
                self.store = StorePhase::Rewriting { wait };
                return self.outputs.push_back(ReplicatedOutput::Store(StoreCommand::Rewrite));
            }
            _ => return,
        }
        let is_full = self.is_full();
        if let Some(LogWrite { follows, entries, term_and_vote }) = self.write.take_if(|_| !is_full) {
            self.store = StorePhase::Writing;
            self.outputs.push_back(ReplicatedOutput::Store(StoreCommand::Write {
                follows,
                entries,
                term_and_vote,
            }));
        } else if self.is_fold_due(now) {
            let up_to = *self.fold.get_or_insert(self.raft.fold_end());
            self.store = StorePhase::Folding;
            self.outputs.push_back(ReplicatedOutput::Store(StoreCommand::FoldUpTo { last: up_to }));
        } else if let Some(RepairSource { from, is_asked: is_asked @ false }) = &mut self.repairs
            && self.fold.is_none()
        {
            *is_asked = true;
            self.outputs.push_back(ReplicatedOutput::Raft(RaftEvent::Copy { from: *from }));
        }
    }

    /// Whether a follower must stop writing because its log is full and cannot be folded; it would otherwise
    /// hold ever more in memory. A leader's node stops its intake instead. Without a leader, writes continue,
    /// because an election may need this board's vote.
    fn is_full(&self) -> bool {
        let cannot_fold = self.fold_retry.is_some() && self.raft.folded() < self.raft.fold_end();
        self.raft.follows() && self.log == LogFill::Full && cannot_fold
    }

    /// A leader compacts its log when its node asks. A follower does so in its turn for disk work, or when
    /// its log is full.
    fn is_fold_due(&self, now: Instant) -> bool {
        match &self.lead {
            Some(lead) => lead.phase == LeadPhase::Built && lead.wants_fold,
            None => {
                let end = self.raft.fold_end();
                let is_compared = self.raft.next_checkpoint() == Some(end);
                let is_due = self.is_fold_wanted
                    || match self.log {
                        LogFill::Full => true,
                        // Start no log compaction during a repair: this board could get further than the
                        // database that it is copying, which would make the copy useless.
                        _ if self.repairs.is_some() && self.fold.is_none() => false,
                        LogFill::FoldDue => self.raft.has_turn(now),
                        LogFill::Room => (self.fold.is_some() || is_compared) && self.raft.has_turn(now),
                    };
                is_due && self.fold_retry.is_none_or(|retry| retry <= now) && self.raft.folded() < end
            }
        }
    }
}

/// The interval between checkpoints, at which the boards compare their databases: short enough to find a
/// divergence before it spreads far. Each needs a log compaction, so more of them would wear SD cards.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(600);
/// A leader hands over if one write takes this long.
const DISK_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a newly elected leader tries to pass the leadership to a healthier board before it serves itself:
/// enough for a restarted board to catch up.
const PASS_ON_MAX: Duration = Duration::from_secs(5);
/// Minimum time between two handovers because of a hanging disk, so that a disk that often stalls does not
/// cause many.
const HAND_OVER_EVERY: Duration = Duration::from_secs(60);
/// How many bytes of entries the leader's own disk may lag before its node is stalled. These entries are in
/// memory twice, and more would slow a restart.
const DISK_LAG_BYTES_MAX: Limit<u64> = Limit { real: 8 * 1024 * 1024, tiny: 4 * 1024 };
/// The growing waits before a failed write is retried. A failed log compaction is always retried after the
/// maximum wait.
const RETRY: Backoff = Backoff::millis(100, 5_000);

#[cfg(test)]
mod tests;
