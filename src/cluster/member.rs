//! The outermost state machine of a board in a cluster. The host and the simulator both drive it.
//!
//! ```text
//!            ┌ Member ──────────────────────────────────────────────┐
//!  frames ─▶ │ Membership ⊃ ReplicatedStore ⊃ Raft                  │ ─▶ frames, commands for the store
//!  node   ─▶ │      ▲ hand over · pass on · repair                  │ ─▶ answers for the node
//!  probes ─▶ │ BrokerFailover, Fitness, Repair, Leaving ◀── gossip  │ ─▶ leads · restart · may stop
//!            └──────────────────────────────────────────────────────┘
//! ```
//! Once a second `Member` runs a round of gossip, and then decides from the gossip whether to hand over the
//! leadership or to repair its database. It also decides when a board may stop, and whether the operator may
//! change the members.
//!
//! A message that crashes the process would crash each board in turn. So a new leader learns how often other
//! boards have crashed on it. Once a leader has served for [`SUSPECT_LIFETIME`], all boards clear those
//! suspects, so that an identical later message is not blamed.
//!
//! This state machine does not know sockets, files, the boards' names, or what a probe does.

mod faults;
mod io;
mod lag;
mod life_watch;
mod stop_delay;
mod takeovers;

use std::collections::{BTreeSet, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::FaultKind;
use fogfun_store::StoreStatus;

pub use self::io::{CommandRefusal, MemberInput, MemberOutput, OperatorNotice, RestartReason};
use self::lag::LaggingVoters;
pub use self::life_watch::MissingMemberWatch;
use self::stop_delay::StopDelay;
use self::takeovers::TakeoverStreak;
use super::broker_failover::{BrokerFailover, BrokerFailoverOutput, ClusterView};
use super::fitness::{FitnessOutput, FitnessTracker, fitter, obstacles_of};
use super::frame::Frame;
use super::members::{BoardId, MEMBERS_MAX, Members};
use super::membership::{self, Membership, MembershipInput, MembershipOutput, MembershipStage};
use super::peer_info::{BoardFault, GossipTable, PeerInfo};
use super::raft::{RaftEvent, RaftInput};
use super::repair::{RepairHistory, RepairOutput, RepairPolicy, RepairView};
use super::replicated::{MemberStart, MemberStatus, ReplicatedInput, ReplicatedOutput};

/// The operator's options, and what earlier processes have recorded.
pub struct MemberSettings {
    pub membership: membership::MembershipSettings,
    /// When and how often this board's database was repaired, from the last [`RestartReason::Copied`].
    pub repairs: RepairHistory,
    /// How the functions failed when this board last led: the previous process's [`Member::failure`].
    pub failure: Option<String>,
    /// How many leaders have followed each other within seconds: the previous process's
    /// [`Member::takeovers`].
    pub takeovers: u64,
    /// The part of this board's gossip that is known at startup.
    pub about: PeerInfo,
    /// The number of MQTT sessions in the module that need a broker.
    pub sessions: usize,
    /// The Unix time.
    pub wall_ms: u64,
}

/// The outermost state machine of a board in a cluster: membership, replication, gossip and handovers. Each
/// process has one. After each call, drain [`poll_output`](Self::poll_output). `now` must come from a
/// monotonic clock.
pub struct Member {
    own: BoardId,
    membership: Membership,
    about: PeerInfo,
    table: GossipTable,
    broker_failover: BrokerFailover,
    fitness: FitnessTracker,
    repair: RepairPolicy,
    leaving: StopDelay,
    /// The last [`MemberOutput::BoardStops`] since this board took the lead; `None` until it leads.
    reported_stop: Option<bool>,
    lag: LaggingVoters,
    takeovers: TakeoverStreak,
    /// When to forget the messages that are suspected of crashing boards, because the leader has survived
    /// them.
    clear_suspects_at: Option<Instant>,
    /// When this board last knew that another one leads.
    followed_at: Option<Instant>,
    /// The end of the startup period in which silence from the other boards is normal. `None` once this board
    /// has known a leader.
    starts_until: Option<Instant>,
    /// Since when this board has known no leader.
    leaderless_since: Option<Instant>,
    /// After [`MemberInput::End`]: the time at which the process may exit even if no other board has taken
    /// over.
    ends_at: Option<Instant>,
    /// The commit index that was last reported in a [`MemberOutput::Committed`].
    committed: u64,
    outputs: VecDeque<MemberOutput>,
}

impl Member {
    pub fn new(now: Instant, start: MemberStart, settings: MemberSettings) -> Self {
        let MemberSettings { membership, repairs, failure, takeovers, about, sessions, wall_ms } = settings;
        let mut member = Self {
            own: start.raft.id,
            table: GossipTable::new(now, start.raft.id, wall_ms, about.clone()),
            membership: Membership::new(now, start, membership),
            about,
            broker_failover: BrokerFailover::new(sessions),
            fitness: FitnessTracker::new(now, failure),
            repair: RepairPolicy::new(repairs),
            leaving: StopDelay::default(),
            reported_stop: None,
            lag: LaggingVoters::default(),
            takeovers: TakeoverStreak::new(now, takeovers),
            clear_suspects_at: None,
            followed_at: None,
            starts_until: Some(now + START_TIME),
            leaderless_since: Some(now),
            ends_at: None,
            committed: 0,
            outputs: VecDeque::new(),
        };
        member.drain(now);
        member
    }

    pub fn handle_input(&mut self, now: Instant, input: MemberInput) {
        match input {
            MemberInput::Received { from, frame } => self.on_frame(now, from, frame),
            MemberInput::Replicated(input) => self.on_replicated(now, input),
            MemberInput::Session { session, is_reached } => {
                self.broker_failover.handle_session(now, session, is_reached)
            }
            MemberInput::Probed { asked_ms, sessions } => {
                self.broker_failover.handle_probed(asked_ms, sessions)
            }
            MemberInput::Unreachable(obstacles) => self.fitness.handle_probed(now, obstacles),
            MemberInput::Seen(obstacles) => self.fitness.handle_seen(obstacles),
            MemberInput::Code(code) => self.about.code = Some(code),
            MemberInput::Users(hash) => self.about.users = Some(hash),
            MemberInput::RelayFailure(why) => self.about.relay_failure = why,
            MemberInput::Load(load) => self.about.compute = Some(load),
            MemberInput::Snapshots(snapshots) => self.about.snapshots = Some(snapshots),
            MemberInput::Room(room) => {
                self.about.is_short_of_room = room.is_short.then_some(true);
                self.about.free_bytes = room.free_bytes.map(rounded_down);
            }
            MemberInput::Twins(twins) => self.about.twins = Some(twins).filter(|twins| !twins.is_empty()),
            MemberInput::Admission(admission) => self.about.admission = admission,
            MemberInput::ShutOut { why } => {
                self.membership.stay_out(why.clone());
                self.emit(MemberOutput::Restart(RestartReason::ShutOut(why)));
            }
            MemberInput::Copied { wall_ms } => {
                self.emit(MemberOutput::Restart(RestartReason::Copied(self.repair.handle_copied(wall_ms))));
            }
            MemberInput::Leave => {
                self.emit(MemberOutput::Broadcast(Frame::Leave));
                self.leaving.begin(now);
            }
            MemberInput::End => self.end(now),
        }

        self.advance(now);
    }

    pub fn poll_output(&mut self) -> Option<MemberOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Instant {
        let due = [self.membership.poll_timeout(), self.clear_suspects_at, self.ends_at, self.leaving.due()];
        due.into_iter().flatten().fold(self.table.poll_timeout(), Instant::min)
    }

    /// Handles the timers that are due. `store` returns the store's latest status, and is called only for a
    /// round of gossip.
    pub fn handle_timeout(
        &mut self,
        now: Instant,
        wall_ms: u64,
        store: impl FnOnce() -> Option<StoreStatus>,
    ) {
        if self.membership.poll_timeout().is_some_and(|due| due <= now) {
            self.membership.handle_timeout(now);
            self.drain(now);
        }
        if self.clear_suspects_at.take_if(|due| *due <= now).is_some() {
            self.table.clear_suspect();
            self.about.died_on.clear();
            // Only a follower forgets the messages that crashed it. The leader keeps its crash notes until it
            // has consumed those messages.
            if !self.leads() {
                self.emit(MemberOutput::SuspectsCleared);
            }
        }
        if self.table.poll_timeout() <= now {
            self.gossip(now, wall_ms, store().as_ref());
            self.report_committed();
        }
        self.advance(now);
    }

    /// Whether the process may exit, after [`MemberInput::End`].
    pub fn has_ended(&self, now: Instant) -> bool {
        self.ends_at.is_some_and(|at| at <= now || !self.leads())
    }

    /// Whether this board has been without a leader for longer than an election takes.
    pub fn is_leaderless(&self, now: Instant) -> bool {
        self.leaderless_since.is_some_and(|since| now >= since + ELECTION_TIME_MAX)
    }

    /// How many leaders have followed each other within seconds. Pass it to the next process.
    pub fn takeovers(&self, now: Instant) -> u64 {
        self.takeovers.in_a_row(now)
    }

    /// Whether leaders follow each other too quickly to get work done.
    pub fn is_unsettled(&self, now: Instant) -> bool {
        self.takeovers.are_too_many(now)
    }

    /// Whether `board` is missing committed entries, and has stored no new entry for a long time although it
    /// was connected.
    pub fn is_stuck(&self, board: BoardId) -> bool {
        self.lag.is_stuck(board)
    }

    /// Whether this process has had too little time to find the other boards.
    pub fn is_starting(&self, now: Instant) -> bool {
        self.starts_until.is_some_and(|until| now < until)
    }

    /// Whether this board was asked to stop.
    pub fn is_stopping(&self) -> bool {
        self.leaving.is_requested()
    }

    /// Whether this board is so far behind that it must copy another board's database before it can follow
    /// the leader's log.
    pub fn is_copying(&self) -> bool {
        self.repair.is_behind()
    }

    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    pub fn table(&self) -> &GossipTable {
        &self.table
    }

    /// The part of this board's gossip that the caller has supplied through settings and inputs.
    pub fn about(&self) -> &PeerInfo {
        &self.about
    }

    /// How the functions fail on this board, or failed when it last led. Pass it to the next process.
    pub fn failure(&self) -> Option<&str> {
        self.fitness.failure()
    }

    /// The free space that bounds what the cluster may store, and the board that has it. That is this board,
    /// unless no majority has as much. It is `None` unless this board leads.
    pub fn least_free_bytes(&self) -> Option<(u64, BoardId)> {
        let own = self.about.free_bytes.map(|bytes| (bytes, self.own));
        let members = self.members_to_change().ok()?;
        let of_majority = self.table.free_bytes_of_majority(members, |board| self.membership.is_here(board));
        own.into_iter().chain(of_majority).min_by_key(|(bytes, _)| *bytes)
    }

    /// The connected boards that have a link to `board`.
    pub fn heard_by(&self, board: BoardId) -> impl Iterator<Item = BoardId> {
        let hears = move |(other, row): &(BoardId, &PeerInfo)| {
            self.membership.is_here(*other) && row.hears.contains(&board)
        };
        self.table.others().filter(hears).map(|(other, _)| other)
    }

    /// The current members, for a command that changes them. Fails unless this board leads.
    pub fn members_to_change(&self) -> Result<&Members, CommandRefusal> {
        let member = self.membership.member().ok_or(CommandRefusal::NotMember)?;
        if self.leads() { Ok(member.members()) } else { Err(CommandRefusal::NotLeader) }
    }

    /// Admits the boards that ask to join. Returns their number.
    pub fn add_boards(&mut self, now: Instant) -> Result<usize, CommandRefusal> {
        let wanted = self.members_to_change()?.with_new(MEMBERS_MAX, &self.membership.joining(), |_| false);
        self.set_voters(now, wanted.ok_or(CommandRefusal::NoNewBoards)?)
    }

    /// Asks Raft to change the voters to `wanted`, whose number must be odd. Returns how many boards join or
    /// leave.
    pub fn set_voters(&mut self, now: Instant, wanted: BTreeSet<BoardId>) -> Result<usize, CommandRefusal> {
        let count = wanted.symmetric_difference(&self.members_to_change()?.voters).count();
        if wanted.len().is_multiple_of(2) {
            return Err(CommandRefusal::EvenNumber);
        }
        self.pass(now, RaftInput::Members { wanted }.into());
        Ok(count)
    }

    /// Starts to transfer the leadership to `board`, if that could serve and would not pass it on.
    pub fn hand_over(&mut self, now: Instant, board: BoardId) -> Result<(), CommandRefusal> {
        self.members_to_change()?;
        let mut candidates = self.candidates();
        let has_all = self.membership.status().is_some_and(|status| status.has_all(board));
        let is_able = has_all && candidates.contains(&board);
        candidates.insert(self.own);
        if !is_able || !fitter(board, &self.table, &candidates).is_empty() {
            return Err(CommandRefusal::CannotLead { board });
        }
        let why = "the operator asked for it".to_owned();
        self.emit(MemberOutput::Notice(OperatorNotice::HandsOver { to: board, why }));
        self.pass(now, RaftInput::HandOverTo { board }.into());
        Ok(())
    }

    /// Continues without the other boards, unless a majority is alive. Returns the number of boards given up.
    /// `at_seconds` is the Unix time.
    pub fn recover(&mut self, now: Instant, at_seconds: u32) -> Result<usize, CommandRefusal> {
        let boards = match self.membership.stage() {
            MembershipStage::Founding(_) | MembershipStage::LeftBehind { .. } => {
                return Err(CommandRefusal::NotMember);
            }
            MembershipStage::Waiting(_) => self.membership.boards(),
            MembershipStage::Member(member) if member.has_mixed_base() => {
                return Err(CommandRefusal::MixedBase);
            }
            MembershipStage::Member(member) => {
                let voters = member.members().voters.iter().copied();
                let (here, mut away): (Vec<_>, Vec<_>) = voters.partition(|it| self.membership.is_here(*it));
                away.retain(|board| self.heard_by(*board).next().is_some());
                if !away.is_empty() && here.len() + away.len() >= member.members().majority() {
                    return Err(CommandRefusal::HeardByOthers { away: away[0] });
                }
                member.members().voters.len()
            }
        };
        if !self.membership.recover(now, at_seconds) {
            return Err(self
                .membership
                .leader()
                .map_or(CommandRefusal::MajorityMayRun, |_| CommandRefusal::HasLeader));
        }
        self.drain(now);
        Ok(boards - 1)
    }

    /// Hands the leadership over, unless the other boards are stopping too: they wait for this one to go.
    fn end(&mut self, now: Instant) {
        self.report_committed();
        if self.leaving.has_successor(self.own, &self.membership) {
            self.ends_at = Some(now + HAND_OVER_TIME_MAX);
            self.pass(now, RaftInput::HandOver.into());
        } else {
            self.ends_at = Some(now);
        }
    }

    fn on_frame(&mut self, now: Instant, from: BoardId, frame: Frame) {
        match frame {
            Frame::MemberList(member_list) => {
                self.membership.handle_input(now, MembershipInput::MemberList { from, member_list });
            }
            _ if !self.membership.hears(from) => {}
            Frame::Join => self.membership.handle_input(now, MembershipInput::Join { from }),
            Frame::Raft(message) => self.pass(now, RaftInput::Message { from, message }.into()),
            Frame::Gossip(rows) => self.on_gossip(now, from, &rows),
            Frame::Leave => {
                self.leaving.handle_leave(from);
                if !self.leaving.is_requested() {
                    self.emit(MemberOutput::Send { to: from, frame: Frame::Stay });
                }
                self.note_fitter(now);
            }
            Frame::Stay => self.leaving.handle_stay(from),
            Frame::Copy(_) | Frame::Compute(_) => unreachable!("the shell handles these frames"),
        }
        self.drain(now);
    }

    fn on_replicated(&mut self, now: Instant, input: ReplicatedInput) {
        match input {
            ReplicatedInput::Raft(RaftInput::Opened { board }) => {
                // `Membership` must see the new link first: it sends the member list, which must be the
                // link's first frame.
                self.pass(now, input);
                self.leaving.handle_opened(board);
                if self.leaving.is_requested() {
                    self.emit(MemberOutput::Send { to: board, frame: Frame::Leave });
                }
                self.table.handle_opened(board);
                self.send_gossip();
            }
            ReplicatedInput::Raft(RaftInput::Closed { board }) => {
                self.pass(now, input);
                self.leaving.handle_closed(board);
                self.note_fitter(now);
            }
            ReplicatedInput::Built => {
                self.broker_failover.handle_built(now);
                self.fitness.handle_built();
                self.pass(now, input);
            }
            _ => self.pass(now, input),
        }
    }

    fn on_gossip(&mut self, now: Instant, from: BoardId, rows: &[u8]) {
        let before = self.died_on();
        if let Err(error) = self.table.handle_gossip(rows) {
            return self
                .emit(MemberOutput::Notice(OperatorNotice::Malformed { from, why: error.to_string() }));
        }
        let died_on = self.died_on();
        if !died_on.is_empty() && died_on != before {
            self.clear_suspects_soon(now);
        }
        self.note_fitter(now);
    }

    fn gossip(&mut self, now: Instant, wall_ms: u64, store: Option<&StoreStatus>) {
        let status = self.membership.status();
        let successor = self.choose_successor(now, status.as_ref());

        let hears = self.membership.connected().clone();
        let mut row = PeerInfo { hears, reach: self.broker_failover.peer_info(), ..self.about.clone() };
        if let Some(status) = &status {
            self.lag.handle_round(status, |board| self.membership.is_here(board));
            row.synced = status.synced.get(&self.own).copied().unwrap_or(0);
            row.folded = status.folded;
            row.checkpoint = status.checkpoint;
            row.is_log_damaged = status.is_log_damaged.then_some(true);
            row.has_calls = row.has_calls.or((status.leader == Some(self.own)).then_some(true));
            row.leads_in = (row.has_ports() && status.leader == Some(self.own)).then_some(status.term);
            row.given_up = store.and_then(|store| store.given_up);
            row.faults = faults::detect(now, store, status);
            row.obstacles = Some(self.obstacles(store, &status.members));
        }

        let members = status.map(|status| status.members).unwrap_or_default();
        self.table.handle_timeout(now, row, &members);
        self.send_gossip();

        self.note_fitter(now);
        if let Some((to, why)) = successor {
            self.emit(MemberOutput::Notice(OperatorNotice::HandsOver { to, why }));
            self.pass(now, RaftInput::HandOverTo { board: to }.into());
        }
        self.repair_if_needed(now, wall_ms, &members);

        if let Some(member) = self.membership.member()
            && self.follows()
            && let Some(runtime) = member.runtime().read(now)
        {
            self.emit(MemberOutput::Runtime { cluster: members.cluster, runtime });
        }
    }

    fn report_committed(&mut self) {
        let Some(status) = self.membership.status() else { return };
        let index = status.committed.min(status.synced.get(&self.own).copied().unwrap_or(0));
        // Report only an index above the log's compacted prefix. Compacted entries are known to be committed
        // anyway, and reporting their index could lower the index that an earlier process stored.
        if index > self.committed.max(status.folded) {
            self.committed = index;
            self.emit(MemberOutput::Committed { index });
        }
    }

    fn send_gossip(&mut self) {
        while let Some((to, rows)) = self.table.poll_output() {
            self.emit(MemberOutput::Send { to, frame: Frame::Gossip(rows.into()) });
        }
    }

    fn obstacles(&self, store: Option<&StoreStatus>, members: &Members) -> Vec<BoardFault> {
        let whole = self.table.checkpoints().whole(members);
        let differs = whole.is_some_and(|whole| whole.other.contains(&self.own));
        let found = store.and_then(|store| store.damaged.as_deref());
        self.fitness.obstacles(found.or(differs.then_some("this board's state differs from the majority's")))
    }

    /// Advances [`BrokerFailover`] and [`FitnessTracker`]. Returns the board to hand over to after this
    /// round, and why.
    fn choose_successor(&mut self, now: Instant, status: Option<&MemberStatus>) -> Option<(BoardId, String)> {
        let mut successors = self.candidates();
        successors.retain(|board| status.is_some_and(|status| status.has_all(*board)));
        let runtime_ms = self.membership.member().map_or(0, |member| member.runtime_ms(now));
        let own = self.own;
        let leader = self.membership.leader();
        let view = ClusterView { own, leader, runtime_ms, table: &self.table, successors };
        self.broker_failover.handle_turn(now, &view);
        self.fitness.handle_turn(now, &view, &mut self.broker_failover);
        let mut successor = None;
        while let Some(output) = self.broker_failover.poll_output() {
            match output {
                BrokerFailoverOutput::Probe { asked_ms } => {
                    self.emit(MemberOutput::ProbeBrokers { asked_ms })
                }
                BrokerFailoverOutput::HandOver { to } => {
                    successor = Some((to, "it reaches a broker that this board cannot reach".to_owned()));
                }
            }
        }
        while let Some(output) = self.fitness.poll_output() {
            match output {
                FitnessOutput::Probe { with_brokers } => self.emit(MemberOutput::Probe { with_brokers }),
                FitnessOutput::HandOver { to } => {
                    let why = obstacles_of(&self.table, own).first().map_or("", |obstacle| &obstacle.text);
                    successor = Some((to, format!("this board cannot serve: {why}")));
                }
            }
        }
        successor
    }

    /// The boards that could take over once they have caught up.
    fn candidates(&self) -> BTreeSet<BoardId> {
        // A board with a fault cannot take over, except with `Degraded`, which does not stop it from
        // replicating the log.
        let keeps_copy =
            |row: &PeerInfo| row.faults.iter().flatten().all(|fault| fault.kind == FaultKind::Degraded);
        let is_candidate = |board: &BoardId| {
            self.membership.connected().contains(board)
                && !self.leaving.includes(*board)
                && self.table.get(*board).is_some_and(keeps_copy)
        };
        let voters = self.membership.member().into_iter().flat_map(|member| &member.members().voters);
        voters.copied().filter(is_candidate).collect()
    }

    /// Tells the replicated store which boards could serve better than this one. If this board is elected, it
    /// passes the leadership to one of them.
    fn note_fitter(&mut self, now: Instant) {
        self.pass(now, ReplicatedInput::Fitter(fitter(self.own, &self.table, &self.candidates())));
    }

    fn repair_if_needed(&mut self, now: Instant, wall_ms: u64, members: &Members) {
        let own = self.own;
        let leader = self.membership.leader();
        match self.repair.handle_turn(&RepairView { own, leader, members, table: &self.table, wall_ms }) {
            None => {}
            Some(RepairOutput::Fold) if self.leads() => {
                self.emit(MemberOutput::Replicated(ReplicatedOutput::FoldWanted));
            }
            Some(RepairOutput::Fold) => self.pass(now, ReplicatedInput::FoldWanted),
            Some(RepairOutput::CatchUp { from }) => {
                let copy = RaftEvent::Copy { from };
                self.emit(MemberOutput::Replicated(ReplicatedOutput::Raft(copy)));
            }
            Some(RepairOutput::Copy { from, is_again }) => {
                let damage = obstacles_of(&self.table, own)
                    .iter()
                    .find(|obstacle| obstacle.kind == FaultKind::Damaged);
                let damage = damage.map(|damage| damage.text.clone()).unwrap_or_default();
                self.emit(MemberOutput::Notice(OperatorNotice::Repairs { from, damage, is_again }));
                self.pass(now, ReplicatedInput::Repair { from });
            }
        }
    }

    fn advance(&mut self, now: Instant) {
        self.leaderless_since =
            if self.membership.leader().is_none() { self.leaderless_since.or(Some(now)) } else { None };
        self.starts_until.take_if(|_| self.membership.leader().is_some());
        if let Some(member) = self.membership.member().filter(|member| member.leader().is_some()) {
            self.takeovers.handle_leader(now, member.term());
        }
        if self.follows() {
            self.followed_at = Some(now);
        }

        let is_any_stopping = self.leaving.is_any_requested();
        if self.reported_stop == Some(!is_any_stopping) {
            self.reported_stop = Some(is_any_stopping);
            self.emit(MemberOutput::BoardStops(is_any_stopping));
        }
        if let Some(output) = self.leaving.poll_output(now, self.own, &self.membership) {
            self.emit(output);
        }
    }

    fn pass(&mut self, now: Instant, input: ReplicatedInput) {
        self.membership.handle_input(now, MembershipInput::Member(input));
        self.drain(now);
    }

    fn drain(&mut self, now: Instant) {
        while let Some(output) = self.membership.poll_output() {
            let output = match output {
                MembershipOutput::Member(output) => self.translate(now, output),
                MembershipOutput::MemberList(list) => MemberOutput::Broadcast(Frame::MemberList(list)),
                MembershipOutput::Join { to } => MemberOutput::Send { to, frame: Frame::Join },
                MembershipOutput::NotFounded { why } => MemberOutput::Failed { text: why },
                MembershipOutput::LeftBehind { why } => MemberOutput::Restart(RestartReason::LeftBehind(why)),
                MembershipOutput::GivesWay { why } => MemberOutput::Restart(RestartReason::GivesWay(why)),
                MembershipOutput::Recheck => MemberOutput::Restart(RestartReason::Recheck),
            };
            self.emit(output);
        }
    }

    fn translate(&mut self, now: Instant, output: ReplicatedOutput) -> MemberOutput {
        match output {
            ReplicatedOutput::Raft(RaftEvent::Send { to, message }) => {
                MemberOutput::Send { to, frame: Frame::Raft(message) }
            }
            ReplicatedOutput::Raft(RaftEvent::Follows { .. }) => {
                self.clear_suspects_soon(now);
                self.repair.handle_behind(None);
                MemberOutput::Replicated(output)
            }
            ReplicatedOutput::Raft(RaftEvent::Contradicted { entries }) => {
                MemberOutput::Restart(RestartReason::GivesUp { entries })
            }
            ReplicatedOutput::Raft(RaftEvent::Copy { from }) => {
                self.repair.handle_behind(Some(from));
                MemberOutput::Replicated(output)
            }
            ReplicatedOutput::Leads { up_to, leader_context } => {
                self.clear_suspects_soon(now);
                self.reported_stop = Some(false);
                let is_takeover = self.followed_at.is_some_and(|at| now < at + TAKEOVER_TIME_MAX);
                MemberOutput::Leads { up_to, leader_context, died_on: self.died_on(), is_takeover }
            }
            ReplicatedOutput::Deposed => MemberOutput::Restart(RestartReason::Deposed),
            _ => MemberOutput::Replicated(output),
        }
    }

    fn clear_suspects_soon(&mut self, now: Instant) {
        self.clear_suspects_at = self.membership.leader().map(|_| now + SUSPECT_LIFETIME);
    }

    /// The messages on which other boards have crashed.
    fn died_on(&self) -> Vec<(u64, u64, u64)> {
        self.table.others().flat_map(|(_, row)| row.died_on.iter().copied()).collect()
    }

    fn leads(&self) -> bool {
        self.membership.leader() == Some(self.own)
    }

    fn follows(&self) -> bool {
        self.membership.leader().is_some_and(|leader| leader != self.own)
    }

    fn emit(&mut self, output: MemberOutput) {
        self.outputs.push_back(output);
    }
}

/// Keeps the six leading bits of a size. Otherwise each file that the system writes would cause gossip.
fn rounded_down(bytes: u64) -> u64 {
    let dropped_bits = bytes.checked_ilog2().unwrap_or(0).saturating_sub(5);
    bytes >> dropped_bits << dropped_bits
}

/// How long a leader must serve before all boards forget the messages that are suspected of crashing a board.
/// This covers a new leader's first attempt at such a message, and a retry some seconds later.
pub const SUSPECT_LIFETIME: Duration = Duration::from_secs(30);
/// A new leader counts as taking over only if another board led within this time. A longer gap is an outage,
/// in which a broker may have crashed and restarted unnoticed.
const TAKEOVER_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a board may be without a leader before it counts as leaderless. Even an election on slow disks
/// takes less.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(5);
/// The time after a start within which all running boards connect: they dial at least once a second.
const START_TIME: Duration = Duration::from_secs(5);
/// How long an exiting leader waits for another board to take over.
const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;
