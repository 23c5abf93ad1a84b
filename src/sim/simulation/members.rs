//! Drives the cluster state machines of each board, and builds the node of a new leader.
//!
//! ```text
//!  node and workers ⇄ Member ⇄ Store    on each board: the production code
//!                       ⇅
//!                     cables            delayed, cut in one direction or both, closed
//! ```
//! A new leader reads its state as the host does. A deposed leader restarts from its disk.

use embassy_time::{Duration, Instant};
use fogfun_cluster::checkpoint::CheckpointHash;
use fogfun_cluster::membership::MembershipSettings;
use fogfun_cluster::peer_info::PeerInfo;
use fogfun_cluster::scheduler::io::ComputeInput;
use fogfun_cluster::twins::TwinDetector;
use fogfun_cluster::{
    BoardId, Member, MemberInput, MemberOutput, MemberSettings, MemberStart, Membership, NewLeaderContext,
    OperatorNotice, RaftEvent, RaftInput, ReplicatedInput, ReplicatedOutput, RestartReason,
};
use fogfun_core::admin::reasons::Exclusion;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_engine::leadership_check::LeadershipCheck;
use fogfun_mqtt::client::session::{ConnectionNumber, ConnectorInput};
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use fogfun_store::part::truncate_contradicted;
use fogfun_store::{OpenError, RecoveredState, Store, StoreCommand, StoreEvent, StoreLimits};
use fogfun_worker::io::{ConnectorIndex, OperationNumber, WorkerIndex, WorkerInput};

use super::copying::DatabaseDownload;
use super::event::{BoardEvent, BoardIndex, PeerMessage};
use super::planted_mistakes::PlantedMistake;
use super::{PipeId, Simulation};

/// The state machines that a board's process runs only in a cluster.
pub(super) struct ClusterMachines {
    pub(super) machine: Member,
    pub(super) twins: TwinDetector,
    pub(super) download: Option<DatabaseDownload>,
    leadership_check: LeadershipCheck<HeldAction>,
    /// Whether the board is stopping and has told its member so.
    pub(super) is_ending: bool,
    /// While the board leads: its term, and the last entry that is on the disks of a majority.
    pub(super) lead: Option<(u64, u64)>,
    /// The last checkpoint that the board has reported.
    pub(super) compared: Option<CheckpointHash>,
}

/// An action that waits for a leadership check.
struct HeldAction {
    /// The runtime time at which the check began.
    asked_ms: u64,
    /// The latest runtime time of any answer before the check. This answer must not go back behind it.
    shown_ms: u64,
    held: LeaderAction,
}

pub(super) enum LeaderAction {
    Connect {
        connector: ConnectorIndex,
        connection: ConnectionNumber,
    },
    Event(Box<BoardEvent>),
    /// The admission of a client of the listener. `is_late`: another board had taken over before its CONNECT.
    Admit {
        event: Box<BoardEvent>,
        is_late: bool,
    },
    /// An operation. `is_late`: another board had taken over before the worker requested it.
    Operate {
        worker: WorkerIndex,
        number: OperationNumber,
        operation: TypeName,
        request: TypedValue,
        is_late: bool,
    },
}

impl ClusterMachines {
    fn new(machine: Member, twins: TwinDetector) -> Self {
        let leadership_check = LeadershipCheck::default();
        Self {
            machine,
            twins,
            download: None,
            leadership_check,
            is_ending: false,
            lead: None,
            compared: None,
        }
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        self.machine.poll_timeout()
    }

    pub(super) fn membership(&self) -> &Membership {
        self.machine.membership()
    }

    pub(super) fn checkpoint(&self) -> Option<CheckpointHash> {
        self.membership().member()?.checkpoint()
    }
}

impl Simulation {
    pub(super) fn start_member(&mut self, index: BoardIndex) {
        let is_copied = self.settle_copy(index);
        let (mut store, recovered) = self.open_store(index, Store::open_shared);
        if is_copied {
            let _repaired_again_if_it_fails = store.forget_damage();
        }
        let brings = (!recovered.is_shared).then_some(recovered.identity);
        let left_behind =
            brings.and_then(|_| self.bring(index, &mut store, &recovered)).map(Exclusion::MayHaveOwnData);
        let cut = truncate_contradicted(&mut store);
        assert_eq!(cut, Ok(()), "seed {}: a power cut is no reason not to start", self.plan.seed);
        let Some(mut start) = MemberStart::new(&recovered, store.shared_log(), self.random.u64(..)) else {
            unreachable!("seed {}: the log says who the members are", self.plan.seed)
        };
        start.checkpoint_every = COMPARE_EVERY;
        if start.raft.lost_end.is_some() && self.counts.log_ends_lost == 0 {
            self.boards[index.0].watch.violation("a log counts as damaged, and has lost nothing".to_owned());
        }
        self.plant_in_start(&mut start);
        // The restarted board may have been the only one that knew the latest runtime time.
        self.shown_ms = 0;
        let boards = self.plan.boards;
        let at_seconds = self.wall_seconds(index);
        let twins = self.new_twins(index);
        let sessions = self.compared_sessions();
        let wall_ms = self.wall_ms(index);
        let board = &mut self.boards[index.0];
        let served = std::mem::take(&mut board.served);
        let ago = |at: Instant| (self.now - at).as_millis();
        let served = served.into_iter().map(|(begin, end)| (ago(begin), ago(end))).collect();
        let membership = MembershipSettings {
            boards,
            replace_after: REPLACE_AFTER,
            left_behind,
            brings,
            at_seconds,
            served,
        };
        let repairs = board.repairs;
        let about = PeerInfo::default();
        let settings =
            MemberSettings { membership, repairs, failure: None, takeovers: 0, about, sessions, wall_ms };
        board.member = Some(ClusterMachines::new(Member::new(self.now, start, settings), twins));
        board.store = Some(store);
        self.note_copy(index);
        self.start_helpers(index);
        for other in self.all_boards().filter(|other| *other != index) {
            self.dial(index, other);
        }
    }

    pub(super) fn open_store<S>(
        &mut self,
        index: BoardIndex,
        open: impl FnOnce(SimDisk, SimBase, StoreLimits, u64) -> Result<(S, RecoveredState), OpenError>,
    ) -> (S, RecoveredState) {
        let board = &mut self.boards[index.0];
        board.disk.lie(self.plan.mistake.lie_at_start());
        let disk = board.disk.clone();
        let base = board.base.clone();
        let entropy = self.random.u64(..);
        let (store, recovered) = open(disk, base, self.plan.store, entropy).unwrap_or_else(|error| {
            unreachable!("seed {}: a power cut is no reason not to start: {error}", self.plan.seed)
        });
        board.identity = recovered.identity;
        (store, recovered)
    }

    pub(super) fn handle_member(&mut self, index: BoardIndex, input: MemberInput) {
        if let MemberInput::Replicated(ReplicatedInput::Coordinator(StoreCommand::Append(entries))) = &input {
            self.boards[index.0].watch.handed(entries.clone());
        }
        if let Some(input) = self.plant_in_member_input(index, input)
            && let Some(member) = &mut self.boards[index.0].member
        {
            member.machine.handle_input(self.now, input);
        }
        self.compare(index);
    }

    /// Handles a message of another board's scheduler or copier.
    pub(super) fn receive(&mut self, index: BoardIndex, from: BoardId, message: PeerMessage) {
        match message {
            _ if self.boards[index.0].member.as_ref().is_none_or(|it| !it.membership().hears(from)) => {}
            PeerMessage::Compute(message) => self.receive_compute(index, from, message),
            PeerMessage::Ask { from_key } => self.read_part_soon(index, from, from_key),
            PeerMessage::Part { from_key, position, part } => {
                self.take_part(index, from, &from_key, position, part)
            }
        }
    }

    pub(super) fn fire_member_timer(&mut self, index: BoardIndex) {
        let now = self.now;
        let wall_ms = self.wall_ms(index);
        if self.boards[index.0].member.as_ref().is_some_and(|it| it.machine.table().poll_timeout() <= now) {
            self.draw_lost_route(index);
            self.audit(index);
        }
        let board = &mut self.boards[index.0];
        let (Some(member), store) = (&mut board.member, &board.store) else { return };
        if member.poll_timeout() <= now {
            let status = || match self.plan.mistake {
                PlantedMistake::HidesDamage => None,
                _ => store.as_ref().map(Store::status),
            };
            member.machine.handle_timeout(now, wall_ms, status);
        }
    }

    pub(super) fn drain_member(&mut self, board: BoardIndex) {
        while let Some(member) = &mut self.boards[board.0].member
            && let Some(output) = member.machine.poll_output()
        {
            if self.draws_crash(board, self.plan.crash_one_in) {
                return self.crash(board);
            }
            if let Some(output) = self.plant_in_member(board, output) {
                self.carry_out(board, output);
            }
            if self.chance(self.plan.faults.freezes_one_in) {
                self.freeze(board);
            }
        }
    }

    /// Ends the process of a board whose node has stopped. A member decides when.
    pub(super) fn exit(&mut self, board: BoardIndex) {
        let Some(member) = &mut self.boards[board.0].member else { return self.end(board) };
        if !std::mem::replace(&mut member.is_ending, true) {
            member.machine.handle_input(self.now, MemberInput::End);
            self.drain_member(board);
        }
        if self.boards[board.0].member.as_ref().is_some_and(|member| member.machine.has_ended(self.now)) {
            self.end(board);
        }
    }

    /// Suspends the board's process for a random time. Its events queue up.
    fn freeze(&mut self, index: BoardIndex) {
        let time = Duration::from_micros(self.random.u64(0..FREEZE_US_MAX));
        let board = &mut self.boards[index.0];
        if board.store.is_some() && board.frozen.is_none() {
            board.frozen = Some(Vec::new());
            self.trace.remark(self.now, &format!("board {} stands still for {time}", index.0));
            self.schedule_for(index, self.now + time, BoardEvent::Thaw);
        }
    }

    pub(super) fn thaw(&mut self, board: BoardIndex) {
        for event in self.boards[board.0].frozen.take().unwrap_or_default() {
            if self.boards[board.0].store.is_none() {
                // The board has crashed at an earlier event.
                break;
            }
            self.handle_board(board, event);
            self.drain_board(board);
        }
    }

    fn carry_out(&mut self, board: BoardIndex, output: MemberOutput) {
        match output {
            MemberOutput::Send { to, frame } => self.send_frame(board, to, frame),
            MemberOutput::Broadcast(frame) => {
                self.connected(board).into_iter().for_each(|to| self.send_frame(board, to, frame.clone()));
            }
            MemberOutput::Replicated(output) => self.carry_out_replicated(board, output),
            MemberOutput::Leads { up_to, leader_context, .. } => {
                if leader_context.is_degraded && leader_context.members.branch() == 0 {
                    let text = "a leader lacks what is committed, and no disk has lost anything";
                    self.boards[board.0].watch.violation(text.to_owned());
                }
                let at = self.arrival(PipeId::FromMember(board));
                self.schedule_for(board, at, BoardEvent::Lead { up_to, leader_context });
            }
            MemberOutput::Restart(RestartReason::Deposed) => self.replace(board, "leads no more"),
            MemberOutput::Restart(RestartReason::Copied(repairs)) => {
                self.boards[board.0].repairs = repairs.unwrap_or(self.boards[board.0].repairs);
                self.replace(board, "has another's base");
            }
            MemberOutput::Restart(RestartReason::LeftBehind(_) | RestartReason::GivesWay(_)) => {
                self.leave_behind(board)
            }
            MemberOutput::Restart(RestartReason::ShutOut(_)) => self.shut_out(board),
            MemberOutput::Restart(restart @ RestartReason::GivesUp { .. }) => {
                self.boards[board.0].watch.violation(restart.to_string());
            }
            MemberOutput::Restart(RestartReason::Recheck) => self.recheck(board),
            MemberOutput::Failed { .. } => self.replace(board, "has not written the first entry"),
            MemberOutput::MayStop => self.stop_node(board),
            MemberOutput::BoardStops(is_stopping) => {
                let at = self.arrival(PipeId::FromMember(board));
                self.schedule_for(
                    board,
                    at,
                    BoardEvent::Coordinator(CoordinatorInput::BoardStops(is_stopping)),
                );
            }
            MemberOutput::ProbeBrokers { asked_ms } => self.probe(board, BoardEvent::Tried { asked_ms }),
            MemberOutput::Probe { with_brokers } => self.probe(board, BoardEvent::Probed { with_brokers }),
            MemberOutput::Notice(notice @ OperatorNotice::Malformed { .. }) => {
                self.boards[board.0]
                    .watch
                    .violation(format!("no disk or link has failed like this: {notice:?}"));
            }
            MemberOutput::Notice(notice) => {
                self.trace.remark(self.now, &format!("board {}: {notice:?}", board.0))
            }
            MemberOutput::Committed { index } => {
                if let Some(store) = &mut self.boards[board.0].store {
                    store.note_committed(index);
                }
            }
            MemberOutput::SuspectsCleared | MemberOutput::Runtime { .. } => {}
        }
    }

    fn carry_out_replicated(&mut self, board: BoardIndex, output: ReplicatedOutput) {
        let event = match output {
            ReplicatedOutput::FoldWanted => {
                BoardEvent::Coordinator(CoordinatorInput::FoldWanted { worker: WorkerIndex(0) })
            }
            ReplicatedOutput::Coordinator(event) => {
                if matches!(event, StoreEvent::Appended { .. }) {
                    // The majority may be smaller than before.
                    self.cover(board);
                }
                BoardEvent::Coordinator(CoordinatorInput::Store(event))
            }
            ReplicatedOutput::Store(command) => return self.send_to_store(board, command),
            ReplicatedOutput::Raft(RaftEvent::Follows { leader }) => {
                let leader = leader.and_then(|leader| self.index_of(leader));
                return self.trace.remark(self.now, &format!("board {} follows {leader:?}", board.0));
            }
            ReplicatedOutput::Raft(RaftEvent::Confirmed { question }) => BoardEvent::Confirmed { question },
            ReplicatedOutput::Raft(RaftEvent::Copy { from }) => return self.begin_copy(board, from),
            ReplicatedOutput::Raft(RaftEvent::LogRepaired) => {
                return drop(self.boards[board.0].store.as_mut().map(Store::forget_lost_end));
            }
            _ => unreachable!("the member handles {output:?}"),
        };
        let at = self.arrival(PipeId::FromMember(board));
        self.schedule_for(board, at, event);
    }

    pub(super) fn send_to_store(&mut self, board: BoardIndex, command: StoreCommand) {
        if self.chance(self.plan.faults.disk_hangs_one_in) {
            self.hang(PipeId::Store(board), DISK_HANGS_MAX);
        } else if !self.is_healing {
            self.hang(PipeId::Store(board), self.plan.faults.disk_time_max);
        }
        let at = self.arrival(PipeId::Store(board));
        self.schedule_for(board, at, BoardEvent::Store(command));
    }

    pub(super) fn send_to_member(&mut self, board: BoardIndex, input: impl Into<MemberInput>) {
        let at = self.arrival(PipeId::Member(board));
        self.schedule_for(board, at, BoardEvent::Member(input.into()));
    }

    /// Builds node and workers from base and log, as a start does.
    pub(super) fn lead(&mut self, index: BoardIndex, up_to: u64, leader_context: NewLeaderContext) {
        let term = leader_context.term;
        self.trace.remark(self.now, &format!("board {} leads in term {term}, from entry {up_to}", index.0));
        self.counts.leads += 1;
        self.note_cluster(index, &leader_context.members);
        let mut read = self.begin_reading(index);
        let board = &mut self.boards[index.0];
        let (Some(store), Some(member)) = (&board.store, &mut board.member) else { return };
        member.lead = Some((term, up_to));
        let mut recovered = store.read(up_to, &mut |key, value| read.take(key, value));
        leader_context.adopt(&mut recovered);
        if self.plan.mistake == PlantedMistake::IdsAgain {
            recovered.ids = 0;
        }
        let continued = match self.plan.mistake {
            PlantedMistake::ForgetsTime => None,
            _ => leader_context.runtime.read(self.now),
        };
        self.start_clock(index, continued, &mut recovered.time);
        let runtime_ms = recovered.time.runtime_ms;
        self.note_kept(index, leader_context.members.branch(), &read);
        self.send_to_scheduler(index, ComputeInput::Lead { term });
        self.serve(index, &recovered, read);
        self.send_to_member(index, ReplicatedInput::Built);
        self.send_to_member(index, RaftInput::Runtime { runtime_ms });
    }

    /// Whether the event needs a leadership check: it connects to a broker, or is a read-only request.
    pub(super) fn must_wait(&mut self, board: BoardIndex, event: &BoardEvent) -> bool {
        let Some(cluster_machines) = &mut self.boards[board.0].member else { return false };
        match event {
            // Two mistakes that may be planted.
            BoardEvent::Worker { input: WorkerInput::Connector { .. }, .. }
                if self.plan.mistake == PlantedMistake::ConnectsLate =>
            {
                false
            }
            BoardEvent::Worker { input: WorkerInput::Admin { .. }, .. }
                if self.plan.mistake == PlantedMistake::AnswersAlone =>
            {
                false
            }
            BoardEvent::Worker { input: WorkerInput::Connector { connector, input }, .. } => {
                connector.0 < self.application.at_brokers.len()
                    && cluster_machines.leadership_check.holds(*connector, input)
            }
            BoardEvent::Worker { input: WorkerInput::Admin { admin_request, .. }, .. } => {
                admin_request.only_reads()
            }
            _ => false,
        }
    }

    /// Performs the action after a leadership check, or at once on a single board.
    pub(super) fn confirm(&mut self, board: BoardIndex, held: LeaderAction) {
        let asked_ms = self.boards[board.0].runtime(self.now).as_millis();
        let Some(cluster_machines) = &mut self.boards[board.0].member else {
            return self.release(board, held);
        };
        let connector = if let LeaderAction::Event(event) = &held { event.connector() } else { None };
        let question = cluster_machines
            .leadership_check
            .hold(connector, HeldAction { asked_ms, shown_ms: self.shown_ms, held });
        self.send_to_member(board, RaftInput::Confirm { question });
    }

    pub(super) fn release_confirmed(&mut self, board: BoardIndex, question: u64) {
        while let Some(cluster_machines) = &mut self.boards[board.0].member
            && let Some(HeldAction { asked_ms, shown_ms, held }) =
                cluster_machines.leadership_check.pop_confirmed(question)
        {
            if self.is_mistaken(board) {
                // This board's runtime time is unrelated to that of the others.
                self.release(board, held);
                continue;
            }
            let runtime_ms = self.boards[board.0].runtime(self.now).as_millis();
            let shown_ms = shown_ms.min(self.shown_ms);
            if shown_ms > runtime_ms + CLOCK_BEHIND_MS_MAX {
                let text = format!("it is {runtime_ms} ms, and an answer was given at {shown_ms} ms");
                self.boards[board.0].watch.violation(text);
            }
            self.shown_ms = self.shown_ms.max(asked_ms);
            self.release(board, held);
        }
    }

    pub(super) fn release(&mut self, board: BoardIndex, held: LeaderAction) {
        match held {
            // The isolated board cannot reach the broker either. If it reached the broker some seconds before
            // its peers, it would take over their sessions.
            LeaderAction::Connect { connector, connection } if self.is_mistaken(board) => {
                let input = ConnectorInput::Disconnected { connection, cause: "no network".to_owned() };
                let input = WorkerInput::Connector { connector, input };
                let event = BoardEvent::Worker { worker: self.owner(board, connector), input };
                self.schedule_for(board, self.now, event);
            }
            LeaderAction::Connect { connector, connection } => self.open_link(board, connector, connection),
            LeaderAction::Event(event) => self.dispatch(board, *event),
            LeaderAction::Admit { event, is_late } => {
                if is_late {
                    self.boards[board.0].watch.violation("a deposed leader admits a client".to_owned());
                }
                self.dispatch(board, *event);
            }
            LeaderAction::Operate { worker, number, operation, request, is_late } => {
                if is_late {
                    let text = "an operation begins that another board has told to be unknown";
                    self.boards[board.0].watch.violation(text.to_owned());
                }
                self.operate(board, worker, number, &operation, &request);
            }
        }
    }
}

/// How often boards compare their bases. A run lasts a few virtual minutes.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
/// The absence after which a new board replaces a member: longer than any fault except a lost disk.
const REPLACE_AFTER: Duration = Duration::from_secs(15);
/// The longest stall of a disk: longer than a leader waits for it.
const DISK_HANGS_MAX: Duration = Duration::from_secs(10);
/// How far runtime time may go back at a failover, because a suspended follower learns the time late.
const CLOCK_BEHIND_MS_MAX: u64 = 3_000;
/// The longest suspension of a board, in microseconds: longer than the election timeout.
const FREEZE_US_MAX: u64 = 3_000_000;
