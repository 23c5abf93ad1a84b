//! Thread 0: passes events to worker 0 and the coordinator, and executes their outputs.
//!
//! One turn: handle the pending events → read from sockets → timeouts → invoke → write to sockets → wait for
//! the next event, input or timeout. The shell never inspects the content of a message.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use embassy_time::Instant;
use fogfun_cluster::scheduler::io::{ComputeInput, HelperJob};
use fogfun_cluster::{MemberInput, MemberOutput, RaftEvent, RaftInput, ReplicatedInput, ReplicatedOutput};
use fogfun_core::admin::status::{ClusterStatus, HostStatus};
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest, AlarmKind, EventText};
use fogfun_core::backoff::ticks;
use fogfun_core::connector::flink_move::FunctionsMovedNotice;
use fogfun_core::connector::io::{
    ClockSyncStatus, ConnectionNumber, ConnectorInput, ConnectorNotice, DriverMessage, SocketRequest,
};
use fogfun_core::limits::SizeLimits;
use fogfun_core::support::ClusterCapabilities;
use fogfun_core::value::key_group::Placement;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_disk::base::LmdbReader;
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_engine::leadership_check::LeadershipCheck;
use fogfun_engine::{Engine, RoutedInput};
use fogfun_journal::Journal;
use fogfun_module::Application;
use fogfun_objects::refresh::RefreshInput;
use fogfun_process::clock::{self, ClockAnchor};
use fogfun_process::failpoint;
use fogfun_process::inbox::Inbox;
use fogfun_process::notify::ServiceManager;
use fogfun_process::signals::{self, ReloadCheck};
use fogfun_worker::Suspect;
use fogfun_worker::io::{Broadcast, ConnectorIndex, OperationNumber, ShellRequest, WorkerIndex, WorkerInput};
use smol::LocalExecutor;
use smol::channel::{Receiver, Sender};

use self::wait::WorkState;
use super::error::RunError;
use super::refresh::FieldRefreshTask;
use super::threads::{StoreHandle, StoreJob, invoke_for_a_turn};
use super::usage::UnusedStateTask;
use super::watchdog::WatchdogWaker;
use super::{operations, snapshot};
use crate::clock_file;
use crate::cluster::member::{MemberCommand, MemberInbox};
use crate::compute::ComputeHandle;
use crate::connections::driver::{ConnectorDriver, DriverContext};
use crate::connections::listener::relay::RelayState;
use crate::connections::listener::{self, Ports};
use crate::connections::network::{BrokerConnections, peer_of_session};
use crate::connections::reactor::Reactor;
use crate::connections::session_cleanup::SessionCleanup;
use crate::connections::timeout::ReusedTimer;
use crate::connections::tls::expiry::CertificateWatch;
use crate::crash_markers::CrashMarkerWriter;
use crate::debug_log;
use crate::dev::DevModeUsage;
use crate::drivers::DRIVERS;
use crate::event::{Inboxes, ShellEvent};
use crate::node::wall_clock::WallClockReader;
use crate::operator::alarms::Alarms;
use crate::operator::metrics::MetricsPort;
use crate::operator::ready::{StartProgress, StartStep};
use crate::operator::{admin, metrics, reports};
use crate::programs::ProgramRunner;
use crate::room::RoomWatch;

/// The time that sessions get to end cleanly after SIGTERM. More lets more handshakes finish, but delays a
/// shutdown.
pub const STOP_TIME_MAX: Duration = Duration::from_secs(5);
/// The time after [`STOP_TIME_MAX`] in which workers may still report that they have stopped.
pub const STOP_GRACE: Duration = Duration::from_secs(1);

pub struct ShellConfig {
    /// `None` in a cluster, whose boards gossip whether they are short of room.
    pub room: Option<RoomWatch>,
    /// The worker that owns each connector.
    pub connector_workers: Vec<WorkerIndex>,
    pub application: Arc<Application>,
    /// This board's limits.
    pub sizes: SizeLimits,
    /// A random number that identifies this run of the node.
    pub boot: u64,
    /// Whether the kernel has reported its clock as synchronised.
    pub is_clock_synchronised: bool,
    /// The directory of the admin socket. `None` in an offline command, which uses no sockets or signals.
    pub data: Option<PathBuf>,
    pub journal: Journal,
    /// The constant fields of `status`: version, identity, and the result of recovery.
    pub host_status: HostStatus,
    pub certificates: CertificateWatch,
    pub(crate) dev_use: DevModeUsage,
    pub supervisor: ServiceManager,
    /// Whether the node runs inside another program, which handles the signals.
    pub is_embedded: bool,
    pub reload: Option<ReloadCheck>,
    /// The port for metrics and health probes. `None` in a cluster, where the caller owns it, because it is
    /// open on a standby too.
    pub metrics: Option<MetricsPort>,
    /// The address of the live page.
    pub page: Option<SocketAddr>,
    /// The listener's ports, if they were already bound during startup.
    pub ports: Option<Ports>,
    pub snapshots: snapshot::SnapshotSource,
    /// Set if helper processes may invoke functions.
    pub compute: Option<ComputeHandle>,
    /// Set if the board is part of a cluster.
    pub member: Option<PromotionResources>,
}

/// The resources that a board takes over from its time as a follower when it becomes the leader.
pub struct PromotionResources {
    /// The executor that already serves signals and the admin socket.
    pub executor: Rc<LocalExecutor<'static>>,
    pub programs: Rc<ProgramRunner>,
    pub relay: Arc<RelayState>,
    /// The open HTTP ports, by their addresses in the module. Clients may wait in their backlogs.
    pub http_ports: Vec<(SocketAddr, std::net::TcpListener)>,
    /// The inbox of the cluster thread, which connects the coordinator, the store and the other boards.
    pub commands: Arc<Inbox<MemberCommand>>,
    /// The messages that other boards were handling when they crashed, and that may have caused those
    /// crashes.
    pub suspects: Vec<Suspect>,
    /// The features and size limits that all members of the cluster support.
    pub support: ClusterCapabilities,
    /// Whether another board was active a moment ago.
    pub is_takeover: bool,
    /// The cluster's monotonic clock (runtime time); `None` if all boards have just started.
    pub clock: Option<ClockAnchor>,
}

pub struct Shell {
    config: ShellConfig,
    clock: Arc<ClockAnchor>,
    /// The coordinator and worker 0.
    engine: Engine<LmdbReader, CrashMarkerWriter>,
    watchdog: Arc<WatchdogWaker>,
    inboxes: Inboxes,
    store: StoreHandle,
    /// This thread's own `ppoll` loop, which needs fewer system calls. Set only if the application uses
    /// nothing but MQTT. Without it, the thread always waits in smol's reactor.
    reactor: Option<Rc<Reactor>>,
    network: BrokerConnections,
    /// For each connector, whether its login takes the session at its broker away from any other board.
    has_session: Vec<bool>,
    session_cleanup: SessionCleanup,
    programs: Rc<ProgramRunner>,
    drivers: Vec<Box<dyn ConnectorDriver>>,
    /// Notifies the live page of a commit. The capacity is one, so notifications coalesce.
    page_commits: Sender<()>,
    /// The address at which the live page listens, which may differ from the configured one.
    page_address: Option<SocketAddr>,
    executor: Rc<LocalExecutor<'static>>,
    admin_requests: HashMap<u64, PendingAdminRequest>,
    admin_requests_sent: u64,
    /// `None` in an offline command, which knows no functions.
    usage: Option<UnusedStateTask>,
    refresh: Option<FieldRefreshTask>,
    alarms: Alarms,
    start: StartProgress,
    started: std::time::Instant,
    /// When to check again whether the wall clock is synchronised, and pass its time to the coordinator.
    clock_proof_due: Instant,
    /// Reads the wall clock for connectors that depend on the time of day, such as schedules. `None` if there
    /// are none.
    wall_clock: Option<WallClockReader>,
    leadership_check: LeadershipCheck<DeferredLeaderAction>,
    /// Whether the board lost leadership while stopping. Another board has all data, so this one exits at
    /// once.
    is_deposed: bool,
    /// The time at which a stopping node exits even if work remains.
    stop_deadline: Option<Instant>,
    failure: Option<RunError>,
}

/// An admin request that is waiting for replies from workers.
struct PendingAdminRequest {
    request: AdminRequest,
    answers: BTreeMap<usize, AdminReply>,
    answers_due: usize,
    answer: Sender<AdminAnswer>,
    /// The cluster's part of `status`.
    cluster: Option<ClusterStatus>,
    /// Why commits are failing. It is set when the workers are told to answer this request without waiting
    /// for a commit.
    commit_failure: Option<String>,
}

/// An action that is deferred until a majority of the boards has confirmed that this board still leads.
enum DeferredLeaderAction {
    Connect { connector: ConnectorIndex, connection: ConnectionNumber },
    Input { connector: ConnectorIndex, input: ConnectorInput },
    DriverMessage { connector: ConnectorIndex, message: DriverMessage },
    Admin { request: AdminRequest, answer: Sender<AdminAnswer> },
    Operate { worker: WorkerIndex, number: OperationNumber, operation: TypeName, request: TypedValue },
}

impl Shell {
    /// Creates the shell. Worker 0 and the other threads must already have started.
    pub fn new(
        mut config: ShellConfig,
        clock: Arc<ClockAnchor>,
        engine: Engine<LmdbReader, CrashMarkerWriter>,
        watchdog: Arc<WatchdogWaker>,
        inboxes: Inboxes,
        store: StoreHandle,
    ) -> Self {
        let executor = config.member.as_ref().map(|member| Rc::clone(&member.executor)).unwrap_or_default();
        let application = &config.application;
        let inbox = &inboxes.main;
        let brokers = application.at_brokers.iter().map(|it| peer_of_session(it, it.password_file()));
        let network = BrokerConnections::new(brokers.collect(), Rc::clone(&executor), Arc::clone(inbox));
        let reactor = application.is_mqtt_only().then(Reactor::new).and_then(Result::ok).map(Rc::new);
        let programs = match &config.member {
            Some(member) => Rc::clone(&member.programs),
            None => ProgramRunner::start_for_node(application, config.data.as_deref(), &executor, inbox),
        };

        let http_ports = config.member.as_mut().map(|member| std::mem::take(&mut member.http_ports));
        let http_ports = &http_ports.unwrap_or_default();
        let node = DriverContext {
            application,
            sizes: config.sizes,
            boot: config.boot,
            executor: &executor,
            inbox,
            http_ports,
        };
        let relay = config.member.as_ref().map(|member| Arc::clone(&member.relay));
        let listener = listener::start(&node, config.ports.take(), relay.clone(), Arc::clone(&clock));
        let drivers = DRIVERS.iter().map(|driver| (driver.start)(&node)).chain(listener);
        #[cfg(feature = "http")]
        let drivers = drivers.chain([
            crate::function_egress::start(&node, &programs),
            crate::asked_function::start(&node, &programs),
        ]);
        let drivers = drivers.collect();

        let start = StartProgress::new(application);
        let has_session = application.connectors().iter().map(|config| config.has_session()).collect();
        let is_takeover = config.member.as_ref().is_some_and(|member| member.is_takeover);
        let clock_proof_due = clock.now() + ticks(clock::CLOCK_PROOF_INTERVAL);
        let wall_clock = application.follows_clock().then(|| WallClockReader::new(config.data.as_deref()));

        Self {
            config,
            clock,
            engine,
            watchdog,
            inboxes,
            store,
            reactor,
            network,
            has_session,
            session_cleanup: SessionCleanup::new(relay),
            programs,
            drivers,
            page_commits: smol::channel::bounded(1).0,
            page_address: None,
            executor,
            admin_requests: HashMap::new(),
            admin_requests_sent: 0,
            usage: None,
            refresh: None,
            alarms: if is_takeover { Alarms::after_takeover() } else { Alarms::default() },
            start,
            started: std::time::Instant::now(),
            clock_proof_due,
            wall_clock,
            leadership_check: LeadershipCheck::default(),
            is_deposed: false,
            stop_deadline: None,
            failure: None,
        }
    }

    pub fn inbox(&self) -> Arc<Inbox<ShellEvent>> {
        Arc::clone(&self.inboxes.main)
    }

    pub fn run(self) -> Result<(), RunError> {
        self.run_with(&|| ())
    }

    /// Runs until the node stops. Calls `on_listening` once all ports are open.
    pub(super) fn run_with(mut self, on_listening: &dyn Fn()) -> Result<(), RunError> {
        let executor = Rc::clone(&self.executor);
        self.failure = self.listen().err();
        if self.failure.is_none() {
            on_listening();
            self.run_until_stopped(&executor);
        }
        // Tell the call journal whether it ends with the last calls made on the stored state. In a cluster it
        // does not, because another board continues.
        let is_last = self.config.member.is_none() && self.engine.coordinator.is_stopped();
        self.config.journal.close(is_last, || self.programs.end(&executor));
        if let Some(data) = &self.config.data {
            // A leftover socket file is harmless: the next start replaces it.
            let _left_behind = std::fs::remove_file(admin::socket_path(data));
            clock_file::note_stop(data);
        }
        self.inboxes.close();
        // In a cluster, the other boards may still need this board's store.
        if self.config.member.is_none() {
            self.store.jobs.push(StoreJob::End);
        }
        self.failure.map_or(Ok(()), Err)
    }

    fn listen(&mut self) -> Result<(), RunError> {
        let executor = Rc::clone(&self.executor);
        if let Some(data) = &self.config.data {
            let application = &self.config.application;
            let inbox = &self.inboxes.main;
            self.config.journal.start(self.config.boot);

            let start_refresh = |data| FieldRefreshTask::start(application, &executor, inbox, data);
            self.refresh = self.config.data.clone().and_then(start_refresh);
            self.usage =
                Some(UnusedStateTask::start(application, &executor, inbox, Rc::clone(&self.programs)));

            if let Some(port) = &mut self.config.metrics {
                port.attach(inbox).map_err(RunError::Part)?;
            }
            metrics::publish(application, data, self.config.boot, &executor, inbox)
                .map_err(RunError::Part)?;
            reports::start(application, data, &executor, inbox);
            if let Some(room) = self.config.room.take() {
                let main = Arc::clone(inbox);
                let own = ClusterCapabilities::newest(self.config.sizes);
                let tell = move |news| main.push(ShellEvent::Deliver(RoutedInput::EveryWorker(news)));
                let mut was_short = false;
                room.start(&executor, move |room| {
                    if let Some(bytes) = room.free_bytes {
                        tell(Broadcast::DiskFree { bytes });
                    }
                    if std::mem::replace(&mut was_short, room.is_short) != room.is_short {
                        tell(Broadcast::Support(ClusterCapabilities {
                            is_short_of_room: room.is_short,
                            ..own
                        }));
                    }
                });
            }

            self.drivers.iter_mut().try_for_each(|driver| driver.start()).map_err(RunError::Part)?;
            if let Some(address) = self.config.page {
                let (committed, commits) = smol::channel::bounded(1);
                self.page_commits = committed;
                self.page_address = self.serve_page(address, data, commits);
            }

            if self.config.is_embedded {
                admin::listen(data, &executor, inbox).map_err(RunError::AdminSocket)?;
            } else if self.config.member.is_none() {
                let supervisor = &self.config.supervisor;
                let reload = self.config.reload.as_ref();
                let main = Arc::clone(&self.inboxes.main);
                let stop = move || main.push(ShellEvent::Stop);
                open_signals_and_admin(data, &executor, &self.inboxes, stop, supervisor, reload)?;
            }
        }
        Ok(())
    }

    /// Starts the live page's server, which learns of each commit through `commits`. Returns its address.
    #[cfg(feature = "page")]
    fn serve_page(&self, address: SocketAddr, data: &Path, commits: Receiver<()>) -> Option<SocketAddr> {
        use crate::operator::page::{self, PageServerOptions};

        let application = &self.config.application;
        let data = data.to_owned();
        let start = PageServerOptions {
            address,
            application,
            data,
            clock: &self.clock,
            inbox: &self.inboxes.main,
            commits,
        };
        page::listen(start, &self.executor)
            .inspect_err(|why| log::warn!("cannot serve the live page: {why}"))
            .ok()
    }

    /// Logs that this build has no live page. The level is `info` and not a warning, because every start
    /// requests the page unless it has `--page off`.
    #[cfg(not(feature = "page"))]
    fn serve_page(&self, _: SocketAddr, _: &Path, _: Receiver<()>) -> Option<SocketAddr> {
        log::info!("cannot serve the live page: {}", fogfun_core::admin::wording::lacks_feature("page"));
        None
    }

    fn run_until_stopped(&mut self, executor: &LocalExecutor<'static>) {
        if self.config.is_clock_synchronised {
            self.prove_clock(self.clock.now());
        }
        self.drain(self.clock.now());
        loop {
            let reactor = self.usable_reactor().cloned();
            self.programs.wait_in(reactor.as_ref());
            let turns = executor.run(self.turn_in(reactor.as_deref()));
            let flow = match &reactor {
                Some(reactor) => reactor.block_on(turns),
                None => smol::block_on(turns),
            };
            if flow.is_break() {
                return self.programs.wait_in(None);
            }
        }
    }

    /// Returns this thread's own reactor, unless a program is called over HTTP because it does not support
    /// the framed protocol. HTTP is cheaper in smol's reactor.
    fn usable_reactor(&self) -> Option<&Rc<Reactor>> {
        if self.programs.all_take_frames() { self.reactor.as_ref() } else { None }
    }

    /// Runs the event loop until the node has stopped, or must switch between its own reactor and smol's.
    async fn turn_in(&mut self, reactor: Option<&Reactor>) -> ControlFlow<()> {
        let mut events = VecDeque::new();
        let mut timer = ReusedTimer::default();
        loop {
            self.inboxes.main.take(&mut events);
            let now = self.clock.now();
            for event in events.drain(..) {
                self.on_event(now, event);
                self.drain(now);
            }
            while let Some((connector, connection, bytes)) = self.network.receive() {
                self.on_network(now, connector, ConnectorInput::Received { connection, bytes });
                self.drain(now);
            }
            for at in 0..self.drivers.len() {
                if let Some((connector, message)) = self.drivers[at].receive() {
                    self.execute(now, DeferredLeaderAction::DriverMessage { connector, message });
                    self.drain(now);
                }
            }

            self.on_timeouts(now);
            let work = if self.invoke(now) { WorkState::Runnable } else { WorkState::Done };
            self.drain(now);
            if !self.admin_requests.is_empty() {
                self.hurry_admin_requests(now);
            }

            self.programs.flush();
            self.network.flush();
            self.drivers.iter_mut().for_each(|driver| driver.flush());
            self.report_ready();

            if self.failure.is_some() || self.is_stopped() {
                return ControlFlow::Break(());
            }
            if self.usable_reactor().is_some() != reactor.is_some() {
                return ControlFlow::Continue(());
            }
            self.wait(work, reactor, &mut timer).await;
        }
    }

    fn invoke(&mut self, now: Instant) -> bool {
        let _busy = self.watchdog.busy(0);
        invoke_for_a_turn(
            WorkerIndex(0),
            |invocations| self.engine.run(now, invocations),
            now,
            || self.clock.now(),
        )
    }

    fn on_timeouts(&mut self, now: Instant) {
        if self.engine.poll_timeout().is_some_and(|at| at <= now) {
            self.engine.handle_timeout(now);
            self.drain(now);
        }
        if self.alarms.poll_timeout().is_some_and(|at| at <= now) {
            self.alarms.handle_timeout(now).iter().for_each(|alarm| self.log_alarm(alarm));
        }
        self.start.handle_timeout(now);
        if self.clock_proof_due <= now {
            self.prove_clock(now);
        }
        if let Some(reader) = self.wall_clock.as_mut().filter(|reader| reader.due <= now) {
            let reading = reader.read(&self.clock);
            // When the clock first becomes synchronised, tell the coordinator at the same moment as the
            // schedules. Otherwise timers and schedule ticks that came due during a downtime would fire out
            // of order.
            if reading.source == ClockSyncStatus::Synchronised && !self.config.is_clock_synchronised {
                self.prove_clock(now);
            }
            let notice = Broadcast::Notice(ConnectorNotice::Clock(reading));
            self.deliver(now, RoutedInput::EveryWorker(notice));
            self.drain(now);
        }
    }

    fn prove_clock(&mut self, now: Instant) {
        self.clock_proof_due = now + ticks(clock::CLOCK_PROOF_INTERVAL);
        if let Some(wall_ms) = clock::proven_wall_ms() {
            self.config.is_clock_synchronised = true;
            // Subtract the time that has passed since `now`, because the coordinator pairs the wall time with
            // that instant.
            let wall_ms = wall_ms.saturating_sub((self.clock.now() - now).as_millis());
            self.deliver(now, RoutedInput::Coordinator(CoordinatorInput::ClockProven { wall_ms }));
            self.drain(now);
        }
    }

    fn on_event(&mut self, now: Instant, event: ShellEvent) {
        match event {
            ShellEvent::Worker { deliveries, taken } => {
                for (connector, connection, bytes) in taken {
                    self.network.taken(connector, connection, bytes);
                }
                for delivery in deliveries {
                    self.deliver(now, delivery);
                    self.drain(now);
                }
            }
            ShellEvent::WorkerFailed { worker, text } => {
                self.failure = Some(RunError::Worker { index: worker.0, why: text })
            }
            ShellEvent::Deliver(delivery) => {
                match delivery {
                    RoutedInput::EveryWorker(Broadcast::Serving(..)) => self.on_serving(),
                    RoutedInput::EveryWorker(Broadcast::Reloaded) => self.alarms.on_reload(),
                    _ => {}
                }
                if let (Some(usage), RoutedInput::EveryWorker(broadcast)) = (&self.usage, &delivery) {
                    usage.on_broadcast(*broadcast);
                }
                self.deliver(now, delivery);
            }
            ShellEvent::Hold(types) => {
                for worker in (0..self.worker_count()).map(WorkerIndex) {
                    self.deliver(now, RoutedInput::Worker(worker, WorkerInput::Hold(types.clone())));
                }
            }
            ShellEvent::Member(output) => self.on_member(now, output),
            ShellEvent::Network { connector, input } => self.on_network(now, connector, input),
            ShellEvent::Computed(answers) => {
                for (worker, number, outcome) in answers {
                    self.deliver(now, RoutedInput::Worker(worker, WorkerInput::Computed { number, outcome }));
                }
            }
            ShellEvent::DriverMessage { connector, group, message } => {
                let owner = Placement::new(self.worker_count()).owner(group);
                self.deliver(
                    now,
                    RoutedInput::Worker(owner, WorkerInput::DriverMessage { connector, message }),
                );
            }
            ShellEvent::Confirm { connector, message } => {
                self.confirm(now, None, DeferredLeaderAction::DriverMessage { connector, message })
            }
            // Only wakes the loop, which checks after every turn whether the node may stop.
            ShellEvent::Served => {}
            ShellEvent::Alarm { kind, text } => self.on_counted(now, kind, &text),
            ShellEvent::Admin { request, answer } => self.on_admin_request(now, request, answer, None),
            ShellEvent::Status { cluster, answer } => {
                self.on_admin_request(now, AdminRequest::Status, answer, Some(*cluster));
            }
            ShellEvent::Snapshot { to } => self.config.snapshots.send(to),
            ShellEvent::Stop => self.on_stop(now),
        }
    }

    fn on_serving(&mut self) {
        self.alarms.on_serving();
        if let Some(refresh) = &self.refresh {
            refresh.handle_input(RefreshInput::Serving);
        }
    }

    fn on_network(&mut self, now: Instant, connector: ConnectorIndex, input: ConnectorInput) {
        let has_session = self.has_session[connector.0];
        if self.config.member.is_some() && has_session && self.leadership_check.holds(connector, &input) {
            return self.confirm(now, Some(connector), DeferredLeaderAction::Input { connector, input });
        }
        self.take_from_network(now, connector, input);
    }

    /// Executes `action` once a majority has confirmed this board's leadership, or at once on a single board.
    fn confirm(&mut self, now: Instant, connector: Option<ConnectorIndex>, action: DeferredLeaderAction) {
        match &self.config.member {
            Some(member) => {
                let question = self.leadership_check.hold(connector, action);
                member.commands.input(RaftInput::Confirm { question });
            }
            None => self.execute(now, action),
        }
    }

    fn execute(&mut self, now: Instant, action: DeferredLeaderAction) {
        match action {
            DeferredLeaderAction::Connect { connector, connection } => {
                self.network.connect(connector, connection)
            }
            DeferredLeaderAction::Input { connector, input } => {
                self.take_from_network(now, connector, input);
            }
            DeferredLeaderAction::DriverMessage { connector, message } => {
                self.deliver(
                    now,
                    RoutedInput::Worker(WorkerIndex(0), WorkerInput::DriverMessage { connector, message }),
                );
            }
            DeferredLeaderAction::Admin { request, answer } => self.ask_workers(now, request, answer, None),
            DeferredLeaderAction::Operate { worker, number, operation, request } => {
                let Some(operation) = self.config.application.operations.get(&operation).cloned() else {
                    unreachable!("a context registers only what is bound")
                };
                operations::begin(&self.executor, &self.inboxes.main, worker, number, operation, request);
            }
        }
    }

    fn take_from_network(&mut self, now: Instant, connector: ConnectorIndex, input: ConnectorInput) {
        let received = match &input {
            ConnectorInput::Received { connection, bytes } => Some((*connection, bytes.len())),
            _ => None,
        };
        self.start.on_input(now, connector, &input);
        if let ConnectorInput::Disconnected { connection, cause } = &input {
            log::debug!(
                "session: {} has no connection: {cause}",
                self.config.application.connectors()[connector.0].name()
            );
            self.network.forget(connector, *connection);
        }
        let Some(&worker) = self.config.connector_workers.get(connector.0) else {
            unreachable!("every session has a worker")
        };
        self.deliver(now, RoutedInput::Worker(worker, WorkerInput::Connector { connector, input }));
        // Workers on other threads send their own reports of the received bytes that they have consumed.
        if let (WorkerIndex(0), Some((connection, bytes))) = (worker, received) {
            self.network.taken(connector, connection, bytes);
        }
    }

    /// Executes all pending outputs of the engine.
    fn drain(&mut self, now: Instant) {
        while let Some(delivery) = self.engine.poll_output(now) {
            self.carry_out(now, delivery);
        }
    }

    /// Passes `delivery` to its state machine, on this or another thread.
    fn deliver(&mut self, now: Instant, delivery: RoutedInput) {
        if let Some(outside) = self.engine.deliver(now, delivery) {
            self.carry_out(now, outside);
        }
    }

    fn carry_out(&mut self, now: Instant, delivery: RoutedInput) {
        match delivery {
            RoutedInput::Worker(to, input) => self.inboxes.inbox_of(to).push(input),
            RoutedInput::EveryWorker(broadcast) => {
                if debug_log::is_on()
                    && let Broadcast::Committed(_) = broadcast
                    && let Some(timeline) = self.engine.coordinator.last_timeline()
                {
                    debug_log::on_commit(timeline);
                }
                let _pending_or_no_page = self.page_commits.try_send(());
                self.inboxes.workers.iter().for_each(|inbox| inbox.push(WorkerInput::Broadcast(broadcast)));
            }
            RoutedInput::Coordinator(_) => unreachable!("the coordinator lives on this thread"),
            RoutedInput::Store(command) => match &self.config.member {
                Some(member) => member.commands.input(ReplicatedInput::Coordinator(command)),
                None => self.store.jobs.push(StoreJob::Command(command)),
            },
            RoutedInput::ShellRequest(worker, shell_request) => self.run_request(now, worker, shell_request),
        }
    }

    fn run_request(&mut self, now: Instant, worker: WorkerIndex, shell_request: ShellRequest) {
        match shell_request {
            ShellRequest::Socket { connector, request } => self.run_socket_request(now, connector, request),
            ShellRequest::Operate { number, operation, request } => {
                self.confirm(now, None, DeferredLeaderAction::Operate { worker, number, operation, request });
            }
            ShellRequest::Call(call) if self.config.data.is_some() => self.programs.call(worker, call),
            ShellRequest::Leave(leaving) if self.config.data.is_some() => {
                self.session_cleanup.begin(
                    worker,
                    leaving,
                    &self.config.application,
                    &self.executor,
                    &self.inboxes.main,
                );
            }
            // An offline command has no network, so these requests never complete.
            ShellRequest::Call(_) | ShellRequest::Leave(_) => {}
            ShellRequest::Compute { number, request } => {
                let Some(compute) = &self.config.compute else {
                    unreachable!("workers share the coordinator's mode")
                };
                compute.push(ComputeInput::Submit(HelperJob { worker, number, request }));
            }
            ShellRequest::DriverMessage { message, .. }
                if message.get::<FunctionsMovedNotice>().is_some() =>
            {
                self.programs.stop()
            }
            ShellRequest::DriverMessage { connector, message } => {
                self.drivers.iter_mut().for_each(|driver| driver.handle_driver_message(connector, &message));
            }
            ShellRequest::Replied { waiter, value } => {
                self.drivers.iter_mut().for_each(|driver| driver.handle_reply(&waiter, &value));
            }
            ShellRequest::Admin { request, reply } => self.on_answer(worker, request, reply),
            ShellRequest::Journal(entries) => self.config.journal.append(&entries),
            ShellRequest::Note(note) if debug_log::is_on() => debug_log::on_worker_note(worker, &note),
            ShellRequest::Note(_) => {}
            ShellRequest::Event { kind, text } => self.on_counted(now, kind, &text),
        }
    }

    fn run_socket_request(&mut self, now: Instant, connector: ConnectorIndex, request: SocketRequest) {
        if debug_log::is_on() {
            debug_log::on_socket_request(self.config.application.connectors()[connector.0].name(), &request);
        }

        match request {
            SocketRequest::Connect { connection } if self.config.data.is_some() => {
                self.confirm(now, None, DeferredLeaderAction::Connect { connector, connection });
            }
            SocketRequest::Open { connection, peer } if self.config.data.is_some() => {
                self.network.open(connector, connection, *peer);
            }
            SocketRequest::Transmit { connection, bytes } => {
                self.network.transmit(connector, connection, bytes)
            }
            SocketRequest::Read { is_wanted } => self.network.read(connector, is_wanted),
            SocketRequest::Close { connection } => self.network.close(connector, connection),
            SocketRequest::Reached { is_reached } => {
                if is_reached && let Some(refresh) = &self.refresh {
                    refresh.handle_input(RefreshInput::Connected(connector));
                }
                self.start.on_reached(connector, is_reached);
                if let Some(member) = &self.config.member
                    && let Some(session) = self.config.application.brokered_position(connector)
                {
                    member.commands.input(MemberInput::Session { session, is_reached });
                }
            }
            SocketRequest::Subscribed => self.start.on_subscribed(connector),
            // An offline command has no network.
            SocketRequest::Connect { .. } | SocketRequest::Open { .. } => {}
        }
    }

    fn on_member(&mut self, now: Instant, output: MemberOutput) {
        match output {
            MemberOutput::Replicated(ReplicatedOutput::Coordinator(event)) => {
                self.deliver(now, RoutedInput::Coordinator(CoordinatorInput::Store(event)))
            }
            MemberOutput::Replicated(ReplicatedOutput::FoldWanted) => {
                self.deliver(
                    now,
                    RoutedInput::Coordinator(CoordinatorInput::FoldWanted { worker: WorkerIndex(0) }),
                );
            }
            MemberOutput::Replicated(ReplicatedOutput::Raft(RaftEvent::Confirmed { question })) => {
                while let Some(action) = self.leadership_check.pop_confirmed(question) {
                    self.execute(now, action);
                    self.drain(now);
                }
            }
            MemberOutput::BoardStops(is_stopping) => {
                self.deliver(now, RoutedInput::Coordinator(CoordinatorInput::BoardStops(is_stopping)))
            }
            MemberOutput::Restart(_) => self.is_deposed = true,
            MemberOutput::Failed { text } => self.failure = Some(RunError::Part(text)),
            _ => unreachable!("the active board never gets the output {output:?}"),
        }
    }

    fn worker_count(&self) -> usize {
        self.inboxes.workers.len() + 1
    }

    fn on_counted(&mut self, now: Instant, kind: AlarmKind, text: &EventText) {
        if kind == AlarmKind::Latched && self.config.data.is_some() {
            self.config.journal.prune();
        }
        if self.alarms.count_event(now, kind, text) {
            self.log_alarm(&format!("{kind}: {text}"));
        }
    }

    fn log_alarm(&self, alarm: &str) {
        log::warn!("{alarm}");
        self.config.supervisor.status(&format!("serving; last alarm: {alarm}"));
    }

    fn on_stop(&mut self, now: Instant) {
        if self.stop_deadline.is_some() {
            return;
        }
        let deadline = now + ticks(STOP_TIME_MAX);
        self.drivers.iter_mut().for_each(|driver| driver.handle_stop());
        if let Some(member) = &self.config.member {
            member.commands.push(MemberCommand::Stop);
        }
        self.stop_deadline = Some(deadline + ticks(STOP_GRACE));
        self.deliver(now, RoutedInput::Coordinator(CoordinatorInput::Stop { deadline }));
    }

    fn is_stopped(&self) -> bool {
        if self.is_deposed {
            return true;
        }
        let Some(deadline) = self.stop_deadline else {
            return false;
        };
        // An offline command exits at once: its reply is committed, and a node may be waiting for the
        // directory.
        if self.config.data.is_none() {
            return true;
        }
        let is_engine_stopped = self.engine.coordinator.is_stopped();
        let is_serving = self.drivers.iter().any(|driver| driver.delays_stop());
        if self.clock.now() >= deadline {
            log::warn!(
                "the graceful stop timed out; committed data is safe (workers stopped: {is_engine_stopped}, servers busy: {is_serving})"
            );
            return true;
        }
        is_engine_stopped && self.network.outgoing_bytes() == 0 && !is_serving
    }

    fn report_ready(&mut self) {
        if self.config.data.is_none() || self.start.is_over() {
            return;
        }

        while let Some(step) = self.start.poll_step(self.clock.now()) {
            match step {
                StartStep::Serve => {
                    failpoint::arm();
                    self.config.supervisor.status("serving");
                    self.config.supervisor.ready();
                }
                StartStep::LogReady(line) => log::info!("{line}"),
            }
        }
    }
}

/// Installs the signal handlers, then opens the admin socket. In this order, a client may signal the node as
/// soon as the socket answers.
pub(crate) fn open_signals_and_admin(
    data: &Path,
    executor: &Rc<LocalExecutor<'static>>,
    inboxes: &Inboxes,
    stop: impl Fn() + 'static,
    supervisor: &ServiceManager,
    reload: Option<&ReloadCheck>,
) -> Result<(), RunError> {
    signals::watch(executor, stop, supervisor, reload).map_err(RunError::Signals)?;
    admin::listen(data, executor, &inboxes.main).map_err(RunError::AdminSocket)
}

mod status;
mod wait;
pub(crate) use status::common_status;
#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::session as test_session;
