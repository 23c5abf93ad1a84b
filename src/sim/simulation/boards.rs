//! The state of each simulated board, and how its process starts, crashes and stops.

use std::collections::BTreeMap;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_cluster::MemberInput;
use fogfun_cluster::repair::RepairHistory;
use fogfun_cluster::scheduler::io::ComputeInput;
use fogfun_core::connector::io::SocketRequest;
use fogfun_core::journal::{GapCause, JournalEntry};
use fogfun_core::limits::SizeLimits;
use fogfun_core::limits::channel_bytes_max;
use fogfun_core::support::{ClusterCapabilities, DataFeatures};
use fogfun_core::value::key_group::Placement;
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_engine::start::{EngineConfig, LogReplay, WorkerBlueprint};
use fogfun_engine::{Engine, RoutedInput};
use fogfun_mqtt::fake_broker::BrokerInput;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::{CrashMode, SimDisk};
use fogfun_store::{RecoveredState, Store};
use fogfun_worker::Worker;
use fogfun_worker::io::{Broadcast, ShellRequest, WorkerIndex, WorkerInput};

use super::copies::DurableLog;
use super::event::{BoardEvent, BoardIndex, SupervisorHost};
use super::helpers::HelperProcesses;
use super::invocations::{InvocationTracker, SimMonitor};
use super::members::{ClusterMachines, LeaderAction};
use super::planted_mistakes::{MistakeState, PlantedMistake};
use super::programs::Programs;
use super::{Event, PipeId, Simulation, WALL_MS, below};
use crate::watch::DurabilityChecker;

/// One board: its storage, its clock, and its process if one is running.
pub(super) struct SimBoard {
    pub(super) disk: SimDisk,
    pub(super) base: SimBase,
    /// A complete copy of another board's base, which the next start adopts.
    pub(super) arrived: Option<SimBase>,
    /// What the base held at an earlier time.
    pub(super) older: Option<SimBase>,
    pub(super) programs: Option<Programs>,
    /// The store, for as long as the process runs.
    pub(super) store: Option<Store<SimDisk, SimBase>>,
    /// The process's cluster state machines; `None` on a single board.
    pub(super) member: Option<ClusterMachines>,
    /// The scheduler and its helpers; `None` with `--compute leader`.
    pub(super) helpers: Option<HelperProcesses>,
    /// Node and workers; `None` on a standby.
    pub(super) running: Option<ActiveNode>,
    /// The part of the replicated log that is on this board's disk.
    pub(super) copy: DurableLog,
    /// The identity of the data directory, as of the last start.
    pub(super) identity: u64,
    /// The periods in which the cluster had a leader, passed from one process to the next.
    pub(super) served: Vec<(Instant, Instant)>,
    pub(super) repairs: RepairHistory,
    /// Whether the board waits with a restored state, because other boards still had that cluster.
    pub(super) waits: bool,
    /// Counts starts, so that events in transit at a crash are dropped.
    pub(super) start: u64,
    is_stopping: bool,
    /// Whether the board is switched off and does not start.
    pub(super) is_off: bool,
    /// The events that arrived while the process is suspended; `None` while it runs.
    pub(super) frozen: Option<Vec<BoardEvent>>,
    /// A virtual time, and the board's runtime time at that moment.
    clock: (Instant, Instant),
    /// The kernel's wall clock at virtual time 0, in Unix milliseconds.
    pub(super) wall_ms: u64,
    /// Whether the power has failed since the last node was built.
    pub(super) has_rebooted: bool,
    pub(super) invocations: InvocationTracker,
    pub(super) watch: DurabilityChecker,
    /// Sessions that the broker has lost since the last complete fold.
    pub(super) sessions_lost: u64,
    /// The largest backlog for brokers that a failed fold has met since the last complete fold.
    pub(super) backlog_bytes: u64,
    pub(super) mistake_state: MistakeState,
}

/// The state machines of an active board.
pub(super) struct ActiveNode {
    pub(super) machines: Engine<SimBase, SimMonitor>,
    /// Bytes that each worker recovered at its start and still holds. After a start with more workers this
    /// may exceed the worker's share; it may then grow only by what waits in its channels.
    recovered_bytes: Vec<usize>,
}

/// The state that a start reads from base and log.
pub(super) struct LoadedState {
    placement: Placement,
    replayed: LogReplay,
    pub(super) values: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl LoadedState {
    fn new(workers: usize, base: &SimBase) -> Self {
        let placement = Placement::new(workers);
        let values = base.values().into_iter().map(|(key, value)| (key, Some(value))).collect();
        Self { placement, replayed: LogReplay::new(placement), values }
    }

    pub(super) fn take(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.values.insert(key.to_vec(), value.map(<[u8]>::to_vec));
        self.replayed.take(key, value);
    }
}

impl SimBoard {
    pub(super) fn new() -> Self {
        let disk = SimDisk::default();
        Self {
            base: SimBase::new(&disk),
            disk,
            arrived: None,
            older: None,
            programs: None,
            store: None,
            member: None,
            helpers: None,
            running: None,
            copy: DurableLog::default(),
            identity: 0,
            served: Vec::new(),
            repairs: RepairHistory::default(),
            waits: false,
            start: 0,
            is_stopping: false,
            is_off: false,
            frozen: None,
            clock: (Instant::MIN, Instant::MIN),
            wall_ms: super::WALL_MS,
            has_rebooted: false,
            invocations: InvocationTracker::default(),
            watch: DurabilityChecker::default(),
            sessions_lost: 0,
            backlog_bytes: 0,
            mistake_state: MistakeState::default(),
        }
    }

    /// The current number of workers; 0 while the board is down.
    pub(super) fn workers(&self) -> usize {
        self.running.as_ref().map_or(0, |running| running.machines.workers.len())
    }

    pub(super) fn violations(&self) -> impl Iterator<Item = String> {
        let own = self.invocations.violation().into_iter().chain(self.base.violation());
        self.watch.violations().into_iter().chain(own)
    }

    /// Keys and values as of entry `last`, which must be on disk and not before the last folded entry.
    pub(super) fn state_at(&self, last: u64) -> Option<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut values = self.base.values();
        self.store.as_ref()?.read(last, &mut |key, value| {
            match value {
                Some(value) => values.insert(key.to_vec(), value.to_vec()),
                None => values.remove(key),
            };
        });
        Some(values)
    }

    /// The board's runtime time. With a single board and sound clocks it equals virtual time.
    pub(super) fn runtime(&self, now: Instant) -> Instant {
        self.clock.1 + (now - self.clock.0)
    }

    pub(super) fn set_runtime(&mut self, now: Instant, runtime: Instant) {
        self.clock = (now, runtime);
    }

    /// The next timeout of node and workers, in virtual time.
    fn timer(&self) -> Option<Instant> {
        let (at, runtime) = self.clock;
        let due = self.running.as_ref()?.machines.poll_timeout()?;
        Some(if due < runtime { at } else { at + (due - runtime) })
    }

    fn has_stopped(&self) -> bool {
        let is_stopped = |running: &ActiveNode| running.machines.coordinator.is_stopped();
        // A board that has just been elected may build its node after it has begun to exit.
        let is_ending = self.member.as_ref().is_some_and(|member| member.is_ending);
        self.is_stopping && (is_ending || self.running.as_ref().is_none_or(is_stopped))
    }

    /// Returns false if there was no process.
    fn end_process(&mut self) -> bool {
        self.running = None;
        self.member = None;
        self.helpers = None;
        self.frozen = None;
        self.programs = None;
        self.base.reopen();
        self.store.take().is_some()
    }
}

impl Simulation {
    /// Stops every board, as SIGTERM does. Each restarts after a pause.
    pub fn stop(&mut self) {
        for board in self.all_boards() {
            self.stop_board(board);
        }
    }

    /// Kills or stops the active board, so that another one may take over.
    pub fn end_active_board(&mut self) {
        match self.serving() {
            Some(board) if self.random.bool() => self.crash(board),
            Some(board) => self.stop_board(board),
            None => {}
        }
    }

    /// Changes the limits on sizes, as a change of the cluster's smallest member does.
    pub(crate) fn change_sizes(&mut self, sizes: SizeLimits) {
        self.plan.limits.sizes = sizes;
        for board in self.all_boards() {
            for worker in (0..self.boards[board.0].workers()).map(WorkerIndex) {
                let input = WorkerInput::Broadcast(Broadcast::Support(ClusterCapabilities::newest(sizes)));
                self.schedule_for(board, self.now, BoardEvent::Worker { worker, input });
            }
        }
    }

    /// The bytes in the logs and bases of all boards.
    pub fn stored_bytes(&self) -> usize {
        self.boards.iter().map(|board| board.disk.used() + board.base.used()).sum()
    }

    pub(super) fn all_boards(&self) -> impl Iterator<Item = BoardIndex> + use<> {
        (0..self.boards.len()).map(BoardIndex)
    }

    /// Returns the active board, if any. The result may be a deposed leader that has not noticed yet.
    pub(super) fn serving(&mut self) -> Option<BoardIndex> {
        let serves = |board: &BoardIndex| self.boards[board.0].running.is_some() && !self.is_mistaken(*board);
        let serving: Vec<BoardIndex> = self.all_boards().filter(serves).collect();
        match serving[..] {
            [] | [_] => serving.first().copied(),
            _ => Some(serving[below(&mut self.random, serving.len() as u64)]),
        }
    }

    /// Kills the board's process, possibly by a power failure. The board restarts after a pause.
    pub(super) fn crash(&mut self, board: BoardIndex) {
        if self.is_last_witness(board) {
            return;
        }
        let may_lose = self.boards.len() > 1 && self.recovery.mistaken.is_none();
        let loses_disk = may_lose && self.chance(self.plan.faults.disks_lost_one_in) && self.is_whole();
        if !self.boards[board.0].end_process() {
            return;
        }
        self.counts.crashes += 1;
        let crash = match self.random.u8(0..4) {
            0 => CrashMode::KillsProcess,
            1 => CrashMode::LosesUnsynced,
            2 if self.plan.faults.garbles_sectors => CrashMode::Garbles(self.random.u64(..)),
            _ => CrashMode::Tears(self.random.u64(..)),
        };
        self.trace.remark(self.now, &format!("board {} dies: {crash:?}", board.0));
        for link in self.take_links(board) {
            self.lose_tail(link);
            self.hang_up(link);
        }
        self.restart(board, crash);
        if loses_disk {
            self.lose_disk(board);
        }
        // The whole rack loses power.
        if self.boards.len() > 1 && self.chance(RACK_ONE_IN) {
            self.all_boards().for_each(|other| self.crash(other));
        }
    }

    /// Asks a board to stop. A member decides when its node may.
    pub(super) fn stop_board(&mut self, board: BoardIndex) {
        match self.boards[board.0].member {
            Some(_) => self.send_to_member(board, MemberInput::Leave),
            None => self.stop_node(board),
        }
    }

    pub(super) fn stop_node(&mut self, board: BoardIndex) {
        if self.is_last_witness(board) {
            let again = BoardEvent::Member(MemberInput::Leave);
            return self.schedule_for(board, self.now + Duration::from_secs(1), again);
        }
        let stopping = &mut self.boards[board.0];
        if stopping.store.is_none() || stopping.is_stopping {
            return;
        }
        stopping.is_stopping = true;
        let time = Duration::from_millis(self.random.u64(0..STOP_MS_MAX));
        let is_undisturbed = self.is_healing;
        let deadline = self.boards[board.0].runtime(self.now) + time;
        self.schedule_for(board, self.now, BoardEvent::Coordinator(CoordinatorInput::Stop { deadline }));

        // A disk that has begun to hang before the faults have ended may hang beyond the deadline.
        let mut end = self.now + time;
        if is_undisturbed && let Some(disk_answers_at) = self.pipes.get(&PipeId::Store(board)) {
            end = end.max(*disk_answers_at);
        }
        self.schedule_for(board, end + STOP_GRACE, BoardEvent::End { is_undisturbed });
    }

    /// Ends the process cleanly: bytes that it has written to its sockets still arrive.
    pub(super) fn end(&mut self, board: BoardIndex) {
        self.counts.stops += 1;
        if let SimBoard { store: Some(store), member: Some(_), .. } = &mut self.boards[board.0] {
            let _like_a_crash_if_it_fails = store.close();
        }
        self.replace(board, "has stopped");
        self.boards[board.0].served.clear();
    }

    /// Restarts a process that has exited by itself.
    pub(super) fn replace(&mut self, board: BoardIndex, why: &str) {
        let served = self.boards[board.0].member.as_ref().map(|member| member.membership().served(self.now));
        if !self.boards[board.0].end_process() {
            return;
        }
        let at = |ago_ms| self.now - Duration::from_millis(ago_ms);
        let spans = served.unwrap_or_default().into_iter().map(|(begin, end)| (at(begin), at(end)));
        self.boards[board.0].served = spans.collect();
        self.trace.remark(self.now, &format!("board {} {why}", board.0));
        for link in self.take_links(board) {
            self.hang_up(link);
        }
        self.restart(board, CrashMode::KillsProcess);
    }

    /// Removes and returns the board's connections to the broker.
    fn take_links(&mut self, board: BoardIndex) -> Vec<u64> {
        self.links.extract_if(.., |_, link| link.board == board).map(|(link, _)| link).collect()
    }

    pub(super) fn hang_up(&mut self, link: u64) {
        let at = self.arrival(PipeId::ToBroker(link));
        self.schedule_at(at, Event::Broker(BrokerInput::Closed { connection: link }));
    }

    fn restart(&mut self, board: BoardIndex, crash: CrashMode) {
        let ended = &mut self.boards[board.0];
        ended.is_stopping = false;
        ended.start += 1;
        let is_power_cut = !matches!(crash, CrashMode::KillsProcess);
        ended.has_rebooted |= is_power_cut;
        ended.disk.crash(crash);
        ended.disk.set_space(None);
        ended.disk.set_read_only(false);
        ended.base.set_space(None);
        ended.mistake_state.crash();
        self.leave_others(board, crash);
        let pause = Duration::from_millis(self.random.u64(1..500));
        let outage = if is_power_cut { self.draw_outage() } else { Duration::MIN };
        self.schedule_at(self.now + pause + outage, Event::Start(board));
    }

    pub(super) fn start_board(&mut self, index: BoardIndex) {
        if self.boards.len() > 1 {
            return self.start_member(index);
        }
        let mut read = self.begin_reading(index);
        let (store, mut recovered) = self.open_store(index, |disk, base, limits, entropy| {
            Store::open(disk, base, limits, entropy, &mut |key, value| read.take(key, value))
        });
        let board = &mut self.boards[index.0];
        assert!(recovered.degraded.is_none(), "seed {}: a power cut is no corruption", self.plan.seed);
        let runtime = board.runtime(self.now);
        assert!(recovered.time.runtime_ms <= runtime.as_millis(), "a stamp of a time that never was");
        board.store = Some(store);
        let has_lost_time = board.has_rebooted && self.are_clocks_faulty();
        self.start_clock(index, (!has_lost_time).then_some(runtime), &mut recovered.time);
        self.start_helpers(index);
        self.send_to_scheduler(index, ComputeInput::Lead { term: 0 });
        self.serve(index, &recovered, read);
    }

    /// Draws the number of workers for this start, and reads the base.
    pub(super) fn begin_reading(&mut self, board: BoardIndex) -> LoadedState {
        let least = *self.plan.workers.start();
        let most = *self.plan.workers.end();
        let workers = least + below(&mut self.random, (most - least) as u64 + 1);
        LoadedState::new(workers, &self.boards[board.0].base)
    }

    /// Builds node and workers from what was read.
    pub(super) fn serve(&mut self, index: BoardIndex, recovered: &RecoveredState, read: LoadedState) {
        let LoadedState { placement, replayed, values } = read;
        let workers = placement.worker_count();
        let mut limits = self.plan.limits.clone();
        limits.memory_bytes = match self.plan.mistake {
            PlantedMistake::SharesNoMemory => limits.memory_bytes * self.plan.workers.end(),
            _ => self.memory_share(workers),
        };
        let board = &mut self.boards[index.0];
        board.invocations.started();
        board.watch.started(recovered.epoch, values);
        let engine_config = EngineConfig {
            application: Arc::clone(&self.application) as _,
            placement,
            limits,
            features: DataFeatures::ALL,
            pause: self.plan.pause,
            late: self.plan.late,
            epoch_age: Duration::from_millis(1),
            seed: if self.plan.mistake == PlantedMistake::IdsAgain { 0 } else { self.random.u64(..) },
            suspects: Vec::new(),
            compute: self.plan.compute,
            is_served: true,
        };
        let runtime = board.runtime(self.now);
        let coordinator = engine_config.coordinator(recovered, runtime);
        let build = |seed: WorkerBlueprint| {
            let monitor = board.invocations.monitor(seed.index());
            seed.build(runtime, board.base.clone(), monitor).unwrap_or_else(|error| {
                unreachable!("seed {}: the store holds unreadable data: {error}", self.plan.seed)
            })
        };
        let mut board_workers: Vec<_> = engine_config.workers(recovered, replayed).map(build).collect();
        if let Some(journals) = &mut self.journals {
            board_workers.iter_mut().for_each(Worker::start_journal);
            JournalEntry::gap(WALL_MS, WALL_MS, GapCause::Interrupted).append_to(&mut journals[index.0]);
        }
        let recovered_bytes = board_workers.iter().map(Worker::memory_bytes).collect();
        let machines = Engine { coordinator, workers: board_workers };
        board.running = Some(ActiveNode { machines, recovered_bytes });
        self.post_all_again();
        self.tell_gateway(index, Vec::new());
        self.show_wall_clock(index);
        for worker in 0..workers {
            self.schedule_run(index, WorkerIndex(worker));
        }
    }

    pub(super) fn handle_board(&mut self, board: BoardIndex, event: BoardEvent) {
        if let Some(frozen) = &mut self.boards[board.0].frozen
            && !matches!(event, BoardEvent::Thaw)
        {
            return frozen.push(event);
        }
        if !self.must_wait(board, &event) {
            return self.dispatch(board, event);
        }
        self.confirm(board, LeaderAction::Event(Box::new(event)));
    }

    /// Handles an event that has passed the leadership check or needs none.
    pub(super) fn dispatch(&mut self, board: BoardIndex, event: BoardEvent) {
        let now = self.boards[board.0].runtime(self.now);
        let SimBoard { running, mistake_state, .. } = &mut self.boards[board.0];
        match (event, running) {
            (BoardEvent::Store(command), _) => self.handle_store(board, command),
            (BoardEvent::Member(input), _) => self.handle_member(board, input),
            (BoardEvent::Compute(input), _) => self.send_to_scheduler(board, input),
            (BoardEvent::Program(event), _) => self.handle_program(SupervisorHost::Board(board), event),
            (BoardEvent::Lead { up_to, leader_context }, _) => self.lead(board, up_to, leader_context),
            (BoardEvent::PeerMessage { from, message }, _) => self.receive(board, from, message),
            (BoardEvent::ReadPart { to, from_key }, _) => self.read_part(board, to, from_key),
            (BoardEvent::Unanswered { asked }, _) => self.ask_again(board, asked),
            (BoardEvent::Confirmed { question }, _) => self.release_confirmed(board, question),
            (BoardEvent::Tried { asked_ms }, _) => self.note_broker_probe(board, asked_ms),
            (BoardEvent::Probed { with_brokers }, _) => self.note_obstacles(board, with_brokers),
            (BoardEvent::Synchronised, _) => self.prove_clock(board),
            (BoardEvent::Thaw, _) => self.thaw(board),
            // The other events are for a running node.
            (_, None) => {}
            (BoardEvent::Worker { worker, mut input }, Some(running)) => {
                let working = running.machines.workers[worker.0].working_epoch();
                mistake_state.note_delivery(self.plan.mistake, worker, working, &mut input);
                let outside = running.machines.deliver(now, RoutedInput::Worker(worker, input));
                assert!(outside.is_none(), "every worker lives here");
                self.schedule_run(board, worker);
            }
            (BoardEvent::Run { worker }, Some(running)) => {
                let batch = 1 + below(&mut self.random, 19);
                if running.machines.workers[worker.0].run(now, batch) {
                    self.schedule_run(board, worker);
                }
            }
            (BoardEvent::Coordinator(input), Some(running)) => {
                running.machines.coordinator.handle_input(now, input)
            }
            (BoardEvent::End { is_undisturbed }, Some(_)) => {
                if is_undisturbed && !self.boards[board.0].has_stopped() {
                    let text = "nothing fails, and the board does not stop in time";
                    self.boards[board.0].watch.violation(text.to_owned());
                }
                self.end(board);
            }
        }
    }

    /// Whether another board leads in a later term and has built its node.
    pub(super) fn is_succeeded(&self, board: BoardIndex) -> bool {
        let lead = |board: BoardIndex| {
            if self.is_mistaken(board) {
                return None;
            }
            let member = self.boards[board.0].member.as_ref();
            member.and_then(|member| member.lead).map(|(term, _)| term)
        };
        self.all_boards().map(lead).max().flatten() != lead(board)
    }

    /// Sends all outputs of a board, which may crash at each of them, and checks its memory.
    pub(super) fn drain_board(&mut self, board: BoardIndex) {
        while let Some(running) = &mut self.boards[board.0].running
            && let Some(delivery) = running.machines.poll_delivery()
        {
            // This output stays on the board, so a crash here would equal a crash at the next output.
            if let RoutedInput::ShellRequest(
                _,
                ShellRequest::Socket { connector, request: SocketRequest::Reached { is_reached } },
            ) = delivery
            {
                self.note_reached(board, connector, is_reached);
                continue;
            }
            // Only the log's `ready` line needs this output.
            if let RoutedInput::ShellRequest(
                _,
                ShellRequest::Socket { request: SocketRequest::Subscribed, .. },
            ) = delivery
            {
                continue;
            }
            if self.draws_crash(board, self.plan.crash_one_in) {
                self.crash(board);
                break;
            }
            self.send(board, delivery);
            if self.chance(self.plan.faults.stops_one_in) {
                self.stop_board(board);
            }
        }
        self.drain_member(board);
        self.drain_scheduler(board);
        self.watch_memory(board);
        if self.boards[board.0].has_stopped() {
            self.exit(board);
        }
    }

    pub(super) fn timer(&self) -> Option<Instant> {
        let awake = self.boards.iter().filter(|board| board.frozen.is_none());
        let member = |board: &SimBoard| board.member.as_ref().map(ClusterMachines::poll_timeout);
        let helpers = |board: &SimBoard| board.helpers.as_ref().and_then(HelperProcesses::poll_timeout);
        awake.flat_map(|board| board.timer().into_iter().chain(member(board)).chain(helpers(board))).min()
    }

    pub(super) fn fire_timers(&mut self, board: BoardIndex) {
        if self.boards[board.0].frozen.is_some() {
            return;
        }
        self.fire_member_timer(board);
        self.fire_scheduler_timer(board);
        let now = self.boards[board.0].runtime(self.now);
        let Some(running) = &mut self.boards[board.0].running else { return };
        if running.machines.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        running.machines.handle_timeout(now);
        for worker in 0..self.boards[board.0].workers() {
            self.schedule_run(board, WorkerIndex(worker));
        }
    }

    fn schedule_run(&mut self, board: BoardIndex, worker: WorkerIndex) {
        let is_slow = self.chance(self.plan.faults.slow_one_in);
        let after = Duration::from_ticks(self.random.u64(0..if is_slow { SLOW_US_MAX } else { 50 }));
        self.schedule_for(board, self.now + after, BoardEvent::Run { worker });
    }

    /// Each worker's share of the board's memory, in bytes.
    fn memory_share(&self, workers: usize) -> usize {
        self.plan.limits.memory_bytes * self.plan.workers.end() / workers
    }

    fn watch_memory(&mut self, board: BoardIndex) {
        let share = self.memory_share(self.boards[board.0].workers().max(1));
        let Some(running) = &mut self.boards[board.0].running else { return };
        for (worker, recovered) in running.machines.workers.iter().zip(&mut running.recovered_bytes) {
            let used = worker.memory_bytes();
            *recovered = used.min(*recovered);
            let bound = share.max(*recovered + channel_bytes_max(share, 2) as usize);
            self.memory_percent_max = self.memory_percent_max.max(used * 100 / bound);
        }
    }
}

/// In a cluster, one in this many crashes hits all boards.
const RACK_ONE_IN: u32 = 10;
/// The longest deadline for finishing work after a stop request, in milliseconds. Each stop draws its own.
const STOP_MS_MAX: u64 = 5_000;
/// The time after that deadline within which the workers must report that they have stopped.
const STOP_GRACE: Duration = Duration::from_secs(1);
/// How long a slow function takes at most, in microseconds.
const SLOW_US_MAX: u64 = 300_000;
