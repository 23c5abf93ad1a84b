//! A board's membership: founding a cluster, admitting boards, ignoring foreign peers, and deciding between
//! branches.
//!
//! ```text
//!  empty disk ─▶ Founding ── all agree, or a leader ──▶ Member ── a newer branch wins ──▶ LeftBehind
//!                            sends entries
//!  a state that peers have too ─▶ Waiting ── no peer has it any more, or ──▶ restart and check again
//!                                            the operator gives them up
//! ```
//! The log defines the members. Boards that do not receive the log learn them from a [`MemberList`], which a
//! member sends when a link opens and when the members change. A board that is not in the list asks to join,
//! and the leader admits it when there is room. From a board of another cluster or branch, only member lists
//! are accepted.
//!
//! [`Membership`] is driven like every state machine. It contains the [`ReplicatedStore`], and passes that
//! machine's inputs and outputs through.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::reasons::Exclusion;
use fogfun_store::{ReplicatedEntry, StoreCommand, StoreEvent, TermAndVote};
use waiting::StartupHold;

use super::founding::{Founding, MemberList};
use super::leader_periods::LeaderPeriods;
use super::members::{BoardId, Members, MembershipRelation};
use super::message::Rpc;
use super::raft::RaftInput;
use super::replicated::{MemberStart, MemberStatus, ReplicatedInput, ReplicatedOutput, ReplicatedStore};

pub mod waiting;

#[derive(Debug)]
pub enum MembershipInput {
    /// Passed to the [`ReplicatedStore`] if this board is a member, except messages from ignored peers.
    Member(ReplicatedInput),
    MemberList {
        from: BoardId,
        member_list: MemberList,
    },
    /// A peer asks to join.
    Join {
        from: BoardId,
    },
}

#[derive(Debug)]
pub enum MembershipOutput {
    Member(ReplicatedOutput),
    /// Send this list to every connected board.
    MemberList(MemberList),
    /// Ask the peer `to` to admit this board to its cluster.
    Join {
        to: BoardId,
    },
    /// Writing the cluster's first entry failed. A restart tries again.
    NotFounded {
        why: String,
    },
    /// The other boards were recovered or restored without this one. Keep this board's data, but never serve
    /// it again.
    LeftBehind {
        why: String,
    },
    /// This board is in a [`StartupHold`] because peers had the same state, and no connected peer has it now.
    /// Restart, and check again.
    Recheck,
    /// The operator recovered this board although the others never stopped serving. Set its data aside, then
    /// restart and join them as a new board.
    GivesWay {
        why: String,
    },
}

/// The operator's options, and what earlier processes have recorded.
pub struct MembershipSettings {
    /// The wanted number of voters. This many empty boards found a cluster.
    pub boards: usize,
    /// A new board may replace a member that has been away for this long.
    pub replace_after: Duration,
    /// Why the board must not serve: an earlier [`MembershipOutput::LeftBehind`], or peers have its state.
    pub left_behind: Option<Exclusion>,
    /// If this board ran alone or was restored, and so brings data into the cluster: the identity that this
    /// data uses at the brokers.
    pub brings: Option<u64>,
    /// The Unix time.
    pub at_seconds: u32,
    /// The periods in which the cluster had a leader: the result of [`Membership::served`] in the previous
    /// process.
    pub served: Vec<(u64, u64)>,
}

/// Founds or joins a cluster, admits new boards, and notices when the others were recovered or restored
/// without this board. Each process has one.
pub struct Membership {
    own: BoardId,
    stage: MembershipStage,
    boards: usize,
    replace_after: Duration,
    /// The connected boards.
    here: BTreeSet<BoardId>,
    began: Instant,
    /// When the last link to each other board closed.
    lost_at: BTreeMap<BoardId, Instant>,
    /// Boards that have asked to join.
    joining: BTreeSet<BoardId>,
    foreign_peers: BTreeSet<BoardId>,
    /// Members that the operator recovered alone although the others kept serving. They never return under
    /// their old ids, so a new board may replace them at once.
    gone: BTreeSet<BoardId>,
    /// The peers whose latest member list omits this voter, which means that it was removed. Another peer's
    /// list that includes this voter does not clear the set, because that peer may have been removed too.
    omitted_by: BTreeSet<BoardId>,
    at_seconds: u32,
    /// If this process has run a recovery: the id of the branch that it started, and when.
    has_begun: Option<(u64, Instant)>,
    served: LeaderPeriods,
    /// The highest generation of a rival branch that was rejected, because it started while this branch had a
    /// leader. The leader must raise its own generation above it.
    refused: Option<u64>,
    /// Set while it is unknown whether this branch had a leader when a rival branch with a higher generation
    /// started. That decides which of the two wins.
    conflict: Option<BranchConflict>,
    /// When to check next whether a board can be admitted.
    admit_at: Option<Instant>,
    /// When to send the member list after a membership change.
    member_list_at: Option<Instant>,
    outputs: VecDeque<MembershipOutput>,
}

/// This board's standing in the cluster.
pub enum MembershipStage {
    /// The disk has no cluster data yet.
    Founding(JoiningBoard),
    Member(Box<ReplicatedStore>),
    Waiting(StartupHold),
    /// The other boards continue without this one, which keeps its data for the operator to inspect but never
    /// serves it.
    LeftBehind {
        why: Exclusion,
    },
}

/// An undecided conflict with a rival branch of the log that has a higher generation. Until it is decided,
/// this board ignores Raft messages, so that it does not help its own branch to serve.
struct BranchConflict {
    /// The members of the other branch.
    members: Members,
    /// An instant, and the age in milliseconds that the rival branch of the log had then.
    began_ago: (Instant, u64),
    until: Instant,
}

pub struct JoiningBoard {
    pub founding: Founding,
    start: Box<MemberStart>,
    /// The write of the cluster's first entry has been requested.
    is_written: bool,
}

impl Membership {
    pub fn new(now: Instant, start: MemberStart, settings: MembershipSettings) -> Self {
        let own = start.raft.id;
        let is_member = !start.raft.entries.is_empty() || !start.raft.folded.members.voters.is_empty();
        let stage = if let Some(why) = settings.left_behind {
            match settings.brings {
                Some(cluster) => MembershipStage::Waiting(StartupHold::new(why, cluster)),
                None => MembershipStage::LeftBehind { why },
            }
        } else if is_member {
            MembershipStage::Member(Box::new(ReplicatedStore::new(now, start)))
        } else {
            let founding = Founding::new(own, settings.boards);
            MembershipStage::Founding(JoiningBoard { founding, start: Box::new(start), is_written: false })
        };

        let mut membership = Self {
            own,
            stage,
            boards: settings.boards,
            replace_after: settings.replace_after,
            here: BTreeSet::new(),
            began: now,
            lost_at: BTreeMap::new(),
            joining: BTreeSet::new(),
            foreign_peers: BTreeSet::new(),
            gone: BTreeSet::new(),
            omitted_by: BTreeSet::new(),
            at_seconds: settings.at_seconds,
            has_begun: None,
            served: LeaderPeriods::default(),
            refused: None,
            conflict: None,
            admit_at: None,
            member_list_at: None,
            outputs: VecDeque::new(),
        };

        membership.served.learn(now, &settings.served);
        membership.send_member_list(now);
        membership.advance(now);
        membership
    }

    pub fn handle_input(&mut self, now: Instant, input: MembershipInput) {
        match input {
            MembershipInput::Member(input) => self.on_member(now, input),
            MembershipInput::MemberList { from, member_list } => self.on_member_list(now, from, member_list),
            MembershipInput::Join { from } if self.hears(from) => {
                self.joining.insert(from);
                self.admit_at = Some(now);
            }
            MembershipInput::Join { .. } => {}
        }
        self.advance(now);
    }

    /// Continues alone from this board's log, because the other boards are lost for good. Returns false and
    /// changes nothing if this board reaches a majority or knows a leader, or, in `MembershipStage::Waiting`,
    /// if a connected peer has the same state. `at_seconds` is the Unix time.
    pub fn recover(&mut self, now: Instant, at_seconds: u32) -> bool {
        let member = match &mut self.stage {
            MembershipStage::Member(member) => member,
            MembershipStage::Waiting(waiting) => return waiting.give_up_absent(now),
            MembershipStage::Founding(_) | MembershipStage::LeftBehind { .. } => return false,
        };
        let has_begun = member.recover(now, at_seconds);
        if has_begun {
            self.has_begun = Some((member.members().branch(), now));
            self.conflict = None;
            self.served = LeaderPeriods::default();
            self.refused = None;
        }
        self.advance(now);
        has_begun
    }

    /// Stops taking part for good, because another board continues with this board's identity.
    pub fn stay_out(&mut self, why: String) {
        self.stage = MembershipStage::LeftBehind { why: Exclusion::MayHaveOwnData(why) };
    }

    pub fn poll_output(&mut self) -> Option<MembershipOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        let member = self.member().and_then(ReplicatedStore::poll_timeout);
        let conflict = self.conflict.as_ref().map(|conflict| conflict.until);
        let waiting =
            if let MembershipStage::Waiting(waiting) = &self.stage { waiting.recheck_at } else { None };
        [member, self.admit_at, self.member_list_at, conflict, waiting].into_iter().flatten().min()
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if let MembershipStage::Member(member) = &mut self.stage
            && member.poll_timeout().is_some_and(|due| due <= now)
        {
            member.handle_timeout(now);
        }
        if self.admit_at.take_if(|due| *due <= now).is_some() {
            self.admit(now);
        }
        if self.member_list_at.take_if(|due| *due <= now).is_some() {
            match self.leader() {
                Some(_) => self.send_member_list(now),
                None => self.member_list_at = Some(now + MEMBER_LIST_AFTER),
            }
        }
        if let MembershipStage::Waiting(waiting) = &mut self.stage
            && waiting.recheck_at.take_if(|due| *due <= now).is_some()
        {
            self.outputs.push_back(MembershipOutput::Recheck);
        }
        if let Some(BranchConflict { members, .. }) = self.conflict.take_if(|conflict| conflict.until <= now)
        {
            self.leave(&members);
        }
        self.advance(now);
    }

    pub fn stage(&self) -> &MembershipStage {
        &self.stage
    }

    pub fn member(&self) -> Option<&ReplicatedStore> {
        if let MembershipStage::Member(member) = &self.stage { Some(member) } else { None }
    }

    /// The state of Raft and the log, for `status` and gossip. `None` if this board is not a member.
    pub fn status(&self) -> Option<MemberStatus> {
        self.member().map(ReplicatedStore::status)
    }

    pub fn leader(&self) -> Option<BoardId> {
        self.member()?.leader()
    }

    /// The number of voters that the operator wants.
    pub fn boards(&self) -> usize {
        self.boards
    }

    /// The periods with a leader, as start and end in milliseconds ago. Pass them to the next process.
    pub fn served(&self, now: Instant) -> Vec<(u64, u64)> {
        self.served.periods(now)
    }

    /// Whether this branch of the log had a leader `ago_ms` milliseconds ago, as far as this board knows.
    pub fn had_leader(&self, now: Instant, ago_ms: u64) -> bool {
        self.served.had_leader(now, ago_ms)
    }

    pub fn connected(&self) -> &BTreeSet<BoardId> {
        &self.here
    }

    /// Whether `board` is connected, or is this board.
    pub fn is_here(&self, board: BoardId) -> bool {
        board == self.own || self.here.contains(&board)
    }

    /// When `board` disconnected, or else when this process started. `None` if it is connected.
    pub fn away_since(&self, board: BoardId) -> Option<Instant> {
        (!self.is_here(board)).then(|| *self.lost_at.get(&board).unwrap_or(&self.began))
    }

    /// Whether messages other than member lists are accepted from `board`.
    pub fn hears(&self, board: BoardId) -> bool {
        !self.foreign_peers.contains(&board)
    }

    /// Connected boards that belong to another cluster, or to a diverged branch of this cluster's log.
    pub fn foreign_peers(&self) -> &BTreeSet<BoardId> {
        &self.foreign_peers
    }

    /// Whether the cluster has replaced or removed this board.
    pub fn is_replaced(&self) -> bool {
        !self.omitted_by.is_empty()
    }

    /// Whether this board was removed or replaced, and is connected to a member that continues without it.
    pub fn reaches_its_successors(&self) -> bool {
        !self.omitted_by.is_disjoint(&self.here)
    }

    /// Boards that have asked to join, and connected learners.
    pub fn joining(&self) -> BTreeSet<BoardId> {
        let learners = self.member().into_iter().flat_map(|member| &member.members().learners);
        self.joining.iter().chain(learners.filter(|board| self.is_here(**board))).copied().collect()
    }

    /// On the leader: the unreachable voter that is replaced next, the board that gets its place, and when.
    pub fn next_replacement(&self) -> Option<(BoardId, BoardId, Instant)> {
        let members = self.member().filter(|member| member.leader() == Some(self.own))?.members();
        let joining = self.joining();
        let new = *joining.difference(&members.voters).next()?;
        let away = members.voters.iter().filter_map(|board| Some((self.away_since(*board)?, *board)));
        if members.can_grow(self.boards, &joining) {
            return None;
        }
        let (since, lost) = away.min()?;
        Some((lost, new, since + self.replace_after))
    }

    fn on_member(&mut self, now: Instant, input: ReplicatedInput) {
        match &input {
            ReplicatedInput::Raft(RaftInput::Opened { board }) => self.on_opened(now, *board),
            ReplicatedInput::Raft(RaftInput::Closed { board }) => self.on_closed(now, *board),
            ReplicatedInput::Raft(RaftInput::Message { from, message }) => {
                if !self.hears(*from) || self.conflict.is_some() {
                    return;
                }
                // A leader sends entries only to members, so this board has been admitted.
                if matches!(message.rpc, Rpc::AppendEntries { .. }) {
                    self.omitted_by.clear();
                    if matches!(self.stage, MembershipStage::Founding(JoiningBoard { is_written: false, .. }))
                    {
                        self.become_member(now);
                    }
                }
            }
            ReplicatedInput::Store(event) if matches!(self.stage, MembershipStage::Founding(_)) => {
                return self.on_founded(now, event);
            }
            // An excluded board runs no Raft, so it cannot learn what was committed. For `snapshot create` it
            // folds the whole log into the database, including uncommitted entries.
            ReplicatedInput::FoldWanted
            | ReplicatedInput::Store(StoreEvent::Folded { complete: false, .. })
                if matches!(self.stage, MembershipStage::Waiting(_) | MembershipStage::LeftBehind { .. }) =>
            {
                let fold = ReplicatedOutput::Store(StoreCommand::FoldUpTo { last: u64::MAX });
                return self.outputs.push_back(MembershipOutput::Member(fold));
            }
            _ => {}
        }

        if let MembershipStage::Member(member) = &mut self.stage {
            member.handle_input(now, input);
        }
    }

    fn on_opened(&mut self, now: Instant, board: BoardId) {
        self.here.insert(board);
        // Check for boards to admit: the one that has connected may have become a learner under an earlier
        // leader.
        self.admit_at = Some(now);
        match &mut self.stage {
            MembershipStage::Founding(newcomer) => newcomer.founding.handle_opened(board),
            MembershipStage::Waiting(waiting) => waiting.handle_opened(now, board, self.boards),
            MembershipStage::Member(_) | MembershipStage::LeftBehind { .. } => {}
        }
        self.send_member_list(now);
    }

    fn on_closed(&mut self, now: Instant, board: BoardId) {
        self.here.remove(&board);
        self.lost_at.insert(board, now);
        self.joining.remove(&board);
        self.foreign_peers.remove(&board);
        match &mut self.stage {
            MembershipStage::Founding(newcomer) => newcomer.founding.handle_closed(board),
            MembershipStage::Waiting(waiting) => waiting.handle_closed(now, board, self.boards),
            MembershipStage::Member(_) | MembershipStage::LeftBehind { .. } => {}
        }
    }

    fn on_member_list(&mut self, now: Instant, from: BoardId, member_list: MemberList) {
        match &mut self.stage {
            MembershipStage::Founding(JoiningBoard { founding, .. }) => {
                let is_outside = member_list.is_founded && !member_list.members.contains(self.own);
                founding.handle_member_list(from, member_list);
                if is_outside && founding.may_join() {
                    self.outputs.push_back(MembershipOutput::Join { to: from });
                }
                self.found();
            }
            MembershipStage::Member(member) if member_list.is_founded => {
                let relation = member.members().relation(self.own, &member_list.members);
                if relation == MembershipRelation::Replaced {
                    self.omitted_by.insert(from);
                } else {
                    self.omitted_by.remove(&from);
                }
                match relation {
                    MembershipRelation::Same | MembershipRelation::Replaced => {
                        self.on_member_list_of_branch(now, &member_list)
                    }
                    MembershipRelation::Forgotten => {
                        self.outputs.push_back(MembershipOutput::Join { to: from })
                    }
                    MembershipRelation::Foreign => drop(self.foreign_peers.insert(from)),
                    MembershipRelation::LeftBehind => self.on_greater_branch(now, from, member_list),
                }
            }
            MembershipStage::Waiting(waiting) => {
                waiting.handle_member_list(now, from, &member_list, self.boards)
            }
            MembershipStage::Member(_) | MembershipStage::LeftBehind { .. } => {}
        }
    }

    /// Learns from another member of this branch when the branch had a leader and which rival branch it
    /// rejected. That may resolve a [`BranchConflict`].
    fn on_member_list_of_branch(&mut self, now: Instant, member_list: &MemberList) {
        self.served.learn(now, member_list.served.as_deref().unwrap_or_default());
        let is_served = |conflict: &mut BranchConflict| {
            let (at, ago_ms) = conflict.began_ago;
            self.served.had_leader(now, ago_ms.saturating_add((now - at).as_millis()))
                || conflict.members.generation < member_list.members.generation
        };
        let conflicting = self.conflict.take_if(is_served).map(|conflict| conflict.members.generation);
        if let Some(generation) = conflicting.max(member_list.refused) {
            self.refuse(now, generation);
        }
    }

    /// Decides the conflict with a rival branch that has a higher generation. The rival wins at once if this
    /// branch has a single voter, or if the rival reports no age. It is rejected if this branch had a leader
    /// when the rival started; if that is unknown, this board waits for other members.
    fn on_greater_branch(&mut self, now: Instant, from: BoardId, member_list: MemberList) {
        self.foreign_peers.insert(from);
        let are_several = self.member().is_some_and(|member| member.members().majority() > 1);
        let began_ago_ms = if are_several { member_list.began_ago_ms } else { None };
        match began_ago_ms {
            None => self.leave(&member_list.members),
            Some(ago_ms) if self.served.had_leader(now, ago_ms) => {
                self.gone.insert(from);
                self.refuse(now, member_list.members.generation);
            }
            Some(ago_ms) => {
                let members = member_list.members;
                let until = now + CONFLICT_TIME;
                self.conflict.get_or_insert(BranchConflict { members, began_ago: (now, ago_ms), until });
            }
        }
    }

    /// Rejects the rival branch that has `generation`. The leader records that by raising its own generation
    /// above it.
    fn refuse(&mut self, now: Instant, generation: u64) {
        let MembershipStage::Member(member) = &mut self.stage else { return };
        if member.members().generation < generation && self.refused.is_none_or(|refused| refused < generation)
        {
            self.refused = Some(generation);
            member.handle_input(now, RaftInput::RaiseAbove { generation }.into());
            self.send_member_list(now);
        }
    }

    /// Milliseconds since the operator started this branch of the log by a recovery or restore.
    fn began_ago_ms(&self, now: Instant, members: &Members) -> Option<u64> {
        let at_seconds = members.began_at_seconds()?;
        Some(match self.has_begun {
            Some((branch, at)) if branch == members.branch() => (now - at).as_millis(),
            // Use the wall clock. If it has been set back to before the branch's start, the age is unknown.
            _ => match u64::from(self.at_seconds).checked_sub(at_seconds) {
                Some(seconds) => seconds * 1000 + (now - self.began).as_millis(),
                None => u64::MAX,
            },
        })
    }

    /// Sends all peers the members, or the proposed members.
    fn send_member_list(&mut self, now: Instant) {
        let member_list = match &self.stage {
            MembershipStage::Founding(newcomer) => newcomer.founding.member_list(),
            MembershipStage::Member(member) => Some(MemberList {
                members: member.members().clone(),
                is_founded: true,
                began_ago_ms: self.began_ago_ms(now, member.members()),
                served: Some(self.served.periods(now)),
                refused: self.refused,
            }),
            MembershipStage::Waiting(_) | MembershipStage::LeftBehind { .. } => None,
        };
        // Send no list that omits this board: a board that is still joining does not know the members yet.
        let member_list = member_list.filter(|member_list| member_list.members.contains(self.own));
        self.outputs.extend(member_list.map(MembershipOutput::MemberList));
    }

    /// Writes the cluster's first entry once all boards agree. Every founder writes the same entry.
    fn found(&mut self) {
        let MembershipStage::Founding(JoiningBoard { founding, start, is_written: is_written @ false }) =
            &mut self.stage
        else {
            return;
        };
        let Some(members) = founding.founded() else { return };
        *is_written = true;
        let entries = vec![ReplicatedEntry {
            term: 1,
            kind: ReplicatedEntry::MEMBERS,
            payload: members.encode().into(),
        }];
        start.raft.term_and_vote = TermAndVote { term: 1, vote: 0 };
        start.raft.entries.clone_from(&entries);
        let write =
            StoreCommand::Write { follows: 0, entries, term_and_vote: Some(start.raft.term_and_vote) };
        self.outputs.push_back(MembershipOutput::Member(ReplicatedOutput::Store(write)));
    }

    fn on_founded(&mut self, now: Instant, event: &StoreEvent) {
        if let StoreEvent::Failed { text, .. } = event {
            let why = format!("cannot write the cluster's first log entry: {text}");
            return self.outputs.push_back(MembershipOutput::NotFounded { why });
        }
        self.become_member(now);
        // Announce the new cluster, because a peer may have missed that all boards agreed to found it.
        self.send_member_list(now);
    }

    fn become_member(&mut self, now: Instant) {
        let MembershipStage::Founding(newcomer) = &self.stage else { return };
        let mut member = ReplicatedStore::new(now, MemberStart::clone(&newcomer.start));
        for board in &self.here {
            member.handle_input(now, RaftInput::Opened { board: *board }.into());
        }
        self.stage = MembershipStage::Member(Box::new(member));
    }

    /// Stops being a member, because the rival branch of `others` has superseded this board's branch of the
    /// log.
    fn leave(&mut self, others: &Members) {
        let MembershipStage::Member(member) = &self.stage else { return };
        let MemberStatus { committed, synced, members, .. } = member.status();
        let last = synced.get(&self.own).copied().unwrap_or(0).max(committed);
        let gives_way = others.branch_began.is_some() && members.began_at_seconds().is_some();
        // The index at which the later branch diverged.
        let behind = if gives_way { members.behind } else { others.behind };
        let what = match gives_way {
            true => "the other boards stayed active without this one",
            false => "the other boards were recovered or restored without this one",
        };
        let exclusion = match last.saturating_sub(behind) {
            0 => Exclusion::NothingToSave(what.to_owned()),
            entries => {
                Exclusion::MayHaveOwnData(format!("{what}, which has {entries} epochs that they lack"))
            }
        };
        // The periods in which this branch of the log had a leader must not count for another branch.
        self.served = LeaderPeriods::default();
        let why = exclusion.to_string();
        self.stage = MembershipStage::LeftBehind { why: exclusion };
        self.outputs.push_back(match gives_way {
            true => MembershipOutput::GivesWay { why },
            false => MembershipOutput::LeftBehind { why },
        });
    }

    /// Admits joining boards if this board leads and there is room, including an earlier leader's learners.
    fn admit(&mut self, now: Instant) {
        let joining = self.joining();
        self.admit_at = (!joining.is_empty()).then(|| now + ADMIT_EVERY);
        // Only the leader admits boards. A follower may not even know the members yet.
        let Some(member) = self.member().filter(|member| member.leader() == Some(self.own)) else { return };
        let is_away = |board| self.away_since(board).is_some_and(|since| now - since >= self.replace_after);
        let is_gone = |board| is_away(board) || self.gone.contains(&board);
        let is_here = |board| self.is_here(board);
        let wanted = member.members().with_joining(self.boards, &joining, is_here, is_gone);
        if let (MembershipStage::Member(member), Some(wanted)) = (&mut self.stage, wanted) {
            member.handle_input(now, RaftInput::Members { wanted }.into());
        }
    }

    fn advance(&mut self, now: Instant) {
        let MembershipStage::Member(member) = &mut self.stage else { return };
        if member.leader().is_some() {
            self.served.note(now);
        }
        let mut is_raised = false;
        while let Some(output) = member.poll_output() {
            match &output {
                ReplicatedOutput::Store(StoreCommand::Write { entries, .. })
                    if entries.iter().any(|entry| entry.kind == ReplicatedEntry::MEMBERS) =>
                {
                    self.member_list_at.get_or_insert(now + MEMBER_LIST_AFTER);
                    is_raised = self.refused.is_some_and(|refused| refused < member.members().generation);
                }
                ReplicatedOutput::Leads { .. } => self.admit_at = Some(now),
                _ => {}
            }
            self.outputs.push_back(MembershipOutput::Member(output));
        }
        if is_raised {
            // Announce the raised generation at once, so that the rival branch stops. It may be disturbing
            // this branch's sessions at the brokers.
            self.refused = None;
            self.send_member_list(now);
        }
    }
}

/// Interval between checks whether a joining board can be admitted.
const ADMIT_EVERY: Duration = Duration::from_secs(1);
/// After a membership change, the member list is sent with this delay, so that all boards know the leader by
/// then.
const MEMBER_LIST_AFTER: Duration = Duration::from_secs(1);
/// After meeting a rival branch, a board waits this long for a member that remembers whether their own branch
/// had a leader when the rival started. Then the rival wins. Connecting to all members takes less.
const CONFLICT_TIME: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests;
