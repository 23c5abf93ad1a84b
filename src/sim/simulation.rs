//! Runs boards with their disks and clocks, a broker and clients in one thread, from one seed.
//!
//! It is a second shell around the production code: `Worker`, `EpochCoordinator`, `Session`, and `Store` with
//! its recovery. Every output passes through an event queue in virtual time, with its own delay. A board may
//! crash at every output and during every write. The seed decides everything, so equal seeds give equal
//! traces. Several boards form a cluster (`members`).
//!
//! A run has two phases, as in TigerBeetle's VOPR: faults while records arrive, then no faults. At the end:
//!
//! - every sequence that an independent subscriber received is 1, 2, 3 … without gaps, duplicates or
//!   reordering;
//! - every state equals the model.
//!
//! [`violations`](Simulation::violations) lists other broken invariants: outputs before their commit,
//! concurrent invocations of an address, and memory beyond its bound.

mod asked_functions;
mod boards;
mod cables;
mod clocks;
mod clones;
mod copies;
mod copying;
mod deliveries;
mod event;
mod faults;
mod helpers;
mod invocations;
mod kafka;
mod listener;
mod log_ends;
mod losses;
mod members;
mod mistaken_recovery;
mod outages;
pub mod planted_mistakes;
mod plants;
mod posts;
mod programs;
mod questions;
mod replicas;
mod requests;
mod routes;
mod sessions;
mod slow_peer;
mod snapshot_restore;
mod trace;
mod wear;

use std::collections::BTreeMap;
use std::sync::Arc;

use asked_functions::{AskedRoutes, AskedStep};
use boards::SimBoard;
use bytes::Bytes;
use cables::ClusterNetwork;
use copies::DurableLog;
use deliveries::{DatabaseRoutes, DeliveryStep};
use embassy_time::{Duration, Instant};
use event::{BoardEvent, BoardIndex};
pub use faults::FaultPlan;
use fogfun_cluster::BoardId;
use fogfun_core::admin::AdminReply;
use fogfun_core::compute::ComputeMode;
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::limits::WorkerLimits;
use fogfun_core::value::key_group::Placement;
use fogfun_module::Application;
use fogfun_mqtt::client::session::ConnectionNumber;
use fogfun_mqtt::config::Role;
use fogfun_mqtt::fake_broker::{Broker, BrokerInput};
use fogfun_store::StoreLimits;
use fogfun_worker::io::{ConnectorIndex, WorkerIndex};
use helpers::HelperFaults;
use kafka::{KafkaRequest, KafkaRoutes};
use listener::ListenerNetwork;
use losses::MajorityRecoveries;
use outages::Outages;
use planted_mistakes::PlantedMistake;
use posts::HttpPosts;
use requests::{WebRequest, WebRoutes};
pub use trace::RecentEvents;
use trace::Trace;

use crate::client::Client;
use crate::device::Device;

/// The parameters of a simulation, usually drawn from its seed.
#[derive(Clone, Debug)]
pub struct SimulationPlan {
    pub seed: u64,
    /// The number of boards. Several boards form a cluster.
    pub boards: usize,
    pub compute: ComputeMode,
    /// The range from which each start draws its number of workers: a data directory opens with any number.
    pub workers: std::ops::RangeInclusive<usize>,
    /// Each worker's limits at the highest number of workers. Fewer workers share the same total memory.
    pub limits: WorkerLimits,
    pub store: StoreLimits,
    /// The minimum time between cuts.
    pub pause: Duration,
    /// How late an epoch may be cut if nothing waits for it.
    pub late: Duration,
    /// One in this many outputs crashes the board; 0 means never.
    pub crash_one_in: u32,
    /// One in this many store commands is interrupted by a crash; 0 means never.
    pub store_crash_one_in: u32,
    /// One in this many packets of a session breaks its connection; 0 means never.
    pub disconnect_one_in: u32,
    /// The maximum delay of a delivery.
    pub delay_max: Duration,
    pub faults: FaultPlan,
    pub mistake: PlantedMistake,
}

/// Boards, a broker, clients and everything between.
pub struct Simulation {
    plan: SimulationPlan,
    application: Arc<Application>,
    /// The application that the board runs after its next start.
    next_application: Option<Arc<Application>>,
    random: fastrand::Rng,
    now: Instant,
    events: BTreeMap<(Instant, u64), Event>,
    sequence: u64,
    /// The arrival time of each pipe's last item, which keeps pipes FIFO.
    pipes: BTreeMap<PipeId, Instant>,
    boards: Vec<SimBoard>,
    cables: ClusterNetwork,
    outages: Outages,
    tampering: HelperFaults,
    /// The cluster's identity, from which its MQTT client ids derive.
    cluster: u64,
    digests: copies::CheckpointDigests,
    recovery: MajorityRecoveries,
    twin_boards: Option<clones::TwinBoards>,
    /// The logs of lost disks. They count towards a majority while their boards are members.
    lost: Vec<(BoardId, DurableLog)>,
    /// The latest runtime time at which a board was confirmed as leader.
    shown_ms: u64,
    broker: Broker,
    /// The connections between sessions and the broker.
    links: BTreeMap<u64, BrokerConnection>,
    next_link: u64,
    kafka: KafkaRoutes,
    web: WebRoutes,
    deliveries: DatabaseRoutes,
    asked: AskedRoutes,
    listener: ListenerNetwork,
    clients: Vec<(u64, Client)>,
    endpoint: Option<Endpoint>,
    is_endpoint_slow: bool,
    slow_peer: Option<slow_peer::SlowPeer>,
    replicas: Vec<replicas::Replica>,
    /// No process or replica falls sick before this time.
    next_sickness: Instant,
    /// No start is slow or fails before this time.
    next_bad_luck: Instant,
    deployment_broken_until: Instant,
    is_healing: bool,
    answers: BTreeMap<WorkerIndex, AdminReply>,
    posts: HttpPosts,
    next_request: u64,
    trace: Trace,
    /// The highest memory use of any worker, in percent of its bound.
    pub memory_percent_max: usize,
    pub counts: EventCounts,
    /// The events that the boards have logged, by kind.
    pub logged: BTreeMap<&'static str, Vec<String>>,
    /// If this is set before the first start, it collects what each board records, and a gap for each start.
    pub journals: Option<Vec<Vec<u8>>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventCounts {
    pub crashes: u64,
    pub stops: u64,
    /// How often a board of a cluster became active.
    pub leads: u64,
    /// How often a board copied another board's base.
    pub copies: u64,
    /// How often a board's base was compared with another's.
    pub comparisons: u64,
    pub groups_damaged: u64,
    /// How often the log of a stopped member lost its end.
    pub log_ends_lost: u64,
    /// Records with QoS 0 that a crash has taken from an epoch that was cut late.
    pub readings_lost: u64,
    /// Results of a shared session that have waited for longer than `giveUpAfter`.
    pub results_expired: usize,
    /// Results that have arrived again because the broker lost a shared session.
    pub results_repeated: usize,
    pub programs_replaced: u64,
    /// How often a process or a replica has ended or hung by itself.
    pub sicknesses: u64,
    /// How often a helper got a request.
    pub helper_calls: u64,
    /// Replies that were late, repeated, or of an earlier term.
    pub replies_ignored: u64,
    pub disconnects: u64,
    pub broker_restarts: u64,
    pub store_failures: u64,
    pub events: u64,
}

struct BrokerConnection {
    board: BoardIndex,
    connector: ConnectorIndex,
    connection: ConnectionNumber,
    /// Bytes that arrived while the session has paused reading; `None` while it reads.
    unread: Option<Vec<Bytes>>,
}

/// Identifies a FIFO queue of items in transit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum PipeId {
    Worker(BoardIndex, WorkerIndex, WorkerIndex),
    Coordinator(BoardIndex, WorkerIndex),
    FromNode(BoardIndex, WorkerIndex),
    Store(BoardIndex),
    FromStore(BoardIndex),
    Member(BoardIndex),
    FromMember(BoardIndex),
    Between(BoardIndex, BoardIndex),
    Copier(BoardIndex),
    Compute(BoardIndex),
    ToBroker(u64),
    FromBroker(u64),
}

#[derive(Debug)]
enum Event {
    /// A board starts.
    Start(BoardIndex),
    /// A lost board returns with its data.
    Return(BoardIndex),
    /// A board notices that its connection to another board has gone silent.
    Silence {
        of: BoardIndex,
        to: BoardIndex,
    },
    /// Two boards try to connect.
    Dial(BoardIndex, BoardIndex),
    /// An event for the process of start number `start`. It is dropped if that process has ended.
    Board {
        board: BoardIndex,
        start: u64,
        event: Box<BoardEvent>,
    },
    /// An event for this life of a replica.
    Replica {
        replica: usize,
        life: u64,
        event: Box<event::ProgramEvent>,
    },
    ReplicaStarts(usize),
    Broker(BrokerInput),
    Kafka(KafkaRequest),
    Web(Box<WebRequest>),
    Delivery(Box<DeliveryStep>),
    Asked(Box<AskedStep>),
    /// The device with this index connects to the listener.
    DeviceDials(usize),
    FromBroker {
        link: u64,
        bytes: Bytes,
    },
    BrokerClosed {
        link: u64,
    },
}

impl Simulation {
    /// Creates boards that are about to start for the first time, and a broker with `clients` connected.
    pub fn new(plan: SimulationPlan, application: Arc<Application>, clients: Vec<Client>) -> Self {
        let mut simulation = Self {
            random: fastrand::Rng::with_seed(plan.seed),
            application,
            next_application: None,
            now: Instant::from_millis(1_000),
            events: BTreeMap::new(),
            sequence: 0,
            pipes: BTreeMap::new(),
            boards: std::iter::repeat_with(SimBoard::new).take(plan.boards).collect(),
            cables: ClusterNetwork::default(),
            outages: Outages::default(),
            tampering: HelperFaults::default(),
            cluster: 0,
            digests: copies::CheckpointDigests::default(),
            recovery: MajorityRecoveries::default(),
            twin_boards: None,
            lost: Vec::new(),
            shown_ms: 0,
            broker: Broker::new(plan.faults.broker.clone()),
            links: BTreeMap::new(),
            next_link: 1,
            kafka: KafkaRoutes::default(),
            web: WebRoutes::default(),
            deliveries: DatabaseRoutes::default(),
            asked: AskedRoutes::default(),
            listener: ListenerNetwork::default(),
            clients: Vec::new(),
            endpoint: None,
            is_endpoint_slow: false,
            slow_peer: None,
            replicas: Vec::new(),
            next_sickness: Instant::MIN,
            next_bad_luck: Instant::MIN,
            deployment_broken_until: Instant::from_ticks(0),
            is_healing: false,
            answers: BTreeMap::new(),
            posts: HttpPosts::default(),
            next_request: 0,
            trace: Trace::default(),
            memory_percent_max: 0,
            counts: EventCounts::default(),
            logged: BTreeMap::new(),
            journals: None,
            plan,
        };
        for client in clients {
            let link = simulation.new_link();
            simulation.broker.handle_input(simulation.now, BrokerInput::Accepted { connection: link });
            simulation.clients.push((link, client));
        }
        simulation.flush_clients();
        for board in simulation.all_boards() {
            simulation.schedule_at(simulation.now, Event::Start(board));
        }
        simulation
    }

    /// Sets the endpoint that serves all remote functions.
    #[must_use]
    pub fn with_endpoint(mut self, endpoint: Endpoint) -> Self {
        self.endpoint = Some(endpoint);
        self
    }

    /// Returns a client by index. Its packets are sent by the next [`run_until`](Self::run_until).
    pub fn client(&mut self, at: usize) -> &mut Client {
        &mut self.clients[at].1
    }

    pub fn now(&self) -> Instant {
        self.now
    }

    /// A hash of everything that happened so far: equal seeds, equal hashes.
    pub fn trace(&self) -> u64 {
        self.trace.hash()
    }

    /// Sets the recorder that keeps the last events as text.
    pub fn set_recorder(&mut self, recorder: Option<RecentEvents>) {
        self.trace.recorder = recorder;
    }

    /// The invariants broken so far, apart from the workload's checks: outputs before their commit,
    /// concurrent invocations, memory beyond its bound.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        let mut violations: Vec<String> = self.boards.iter().flat_map(SimBoard::violations).collect();
        if self.memory_percent_max > 100 {
            violations.push(format!("a worker's memory: {} % of its bound", self.memory_percent_max));
        }
        violations
    }

    /// Invocations so far, including those whose effects were discarded.
    pub fn invocations(&self) -> u64 {
        self.boards.iter().map(|board| board.invocations.count()).sum()
    }

    pub fn dropped_by_broker(&self) -> u64 {
        self.broker.dropped()
    }

    /// Stops all faults, except that one board of a cluster may stay unable to reach broker or endpoint.
    pub fn heal(&mut self) {
        self.trace.remark(self.now, "from here on nothing fails");
        self.is_healing = true;
        self.restore_cables();
        self.end_outages();
    }

    /// Processes all events that are due before `until`.
    pub fn run_until(&mut self, until: Instant) {
        while self.step(until) {}
        self.now = self.now.max(until);
    }

    /// Runs until every ingress and device has subscribed, because only later records are queued for them.
    /// Returns false on timeout.
    pub fn run_until_subscribed(&mut self) -> bool {
        self.run_until(self.now + Duration::from_secs(20));
        let end = self.now + SUBSCRIBED_MAX;
        let application = Arc::clone(&self.application);
        let ingresses =
            application.at_brokers.iter().filter(|session| matches!(session.role, Role::Ingress { .. }));
        for session in ingresses {
            while !self.broker.is_subscribed(&session.client_id_of(self.identity())) {
                if end < self.now {
                    return false;
                }
                self.run_until(self.now + Duration::from_secs(5));
            }
        }
        while self.now < end && !self.devices().all(Device::is_idle) {
            self.run_until(self.now + Duration::from_secs(5));
        }
        self.devices().all(Device::is_idle)
    }

    /// The identity from which MQTT client ids derive.
    fn identity(&self) -> u64 {
        if self.boards.len() > 1 { self.cluster } else { self.boards[0].identity }
    }

    /// Processes the next event or timer if it is due before `until`.
    fn step(&mut self, until: Instant) -> bool {
        self.flush_clients();
        self.flush_devices();
        self.drain_broker();
        let timer = self.timer();
        let first = self.events.first_key_value().map(|(&(at, _), _)| at);
        let Some(next) = [timer, first].into_iter().flatten().min().filter(|&at| at < until) else {
            return false;
        };
        self.now = self.now.max(next);
        if timer.is_some_and(|timer| timer <= self.now) && first.is_none_or(|first| self.now < first) {
            self.all_boards().for_each(|board| self.fire_timers(board));
        } else if let Some((_, event)) = self.events.pop_first() {
            self.counts.events += 1;
            self.trace.note(self.now, &event);
            self.handle(event);
        }
        self.all_boards().for_each(|board| self.drain_board(board));
        true
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Start(board) => {
                if !self.boards[board.0].is_off {
                    if let Some(application) = self.next_application.take() {
                        self.application = application;
                    }
                    self.start_board(board);
                }
            }
            Event::Return(board) => self.return_board(board),
            Event::Silence { of, to } => self.note_silence(of, to),
            Event::Dial(one, other) => self.connect(one, other),
            Event::Board { board, start, event } => {
                if start == self.boards[board.0].start {
                    self.handle_board(board, *event);
                }
            }
            Event::Replica { replica, life, event } => self.handle_replica(replica, life, *event),
            Event::ReplicaStarts(replica) => self.start_replica(replica),
            Event::DeviceDials(device) => self.dial_listener(device),
            Event::Broker(input) if self.listener.takes(&input) => self.arrive_at_listener(input),
            Event::Broker(input) => {
                let input = self.plant_in_sent(input);
                self.broker.handle_input(self.now, input);
            }
            Event::Kafka(request) => self.handle_kafka(request),
            Event::Web(request) => self.handle_web_request(*request),
            Event::Delivery(step) => self.handle_delivery_step(*step),
            Event::Asked(step) => self.handle_asked_step(*step),
            Event::FromBroker { link, bytes } => {
                self.pass_to_device(link, &bytes);
                self.take_from_broker(link, bytes);
            }
            Event::BrokerClosed { link } => {
                self.disconnect_device(link);
                self.close_link(link, "the broker closed the connection");
            }
        }
    }

    /// Schedules an event for the board's current process.
    fn schedule_for(&mut self, board: BoardIndex, at: Instant, event: BoardEvent) {
        let start = self.boards[board.0].start;
        self.schedule_at(at, Event::Board { board, start, event: Box::new(event) });
    }

    fn schedule_at(&mut self, at: Instant, event: Event) {
        self.sequence += 1;
        self.events.insert((at, self.sequence), event);
    }

    /// Returns the arrival time of an item that enters the pipe now: after a delay and all earlier items.
    fn arrival(&mut self, pipe: PipeId) -> Instant {
        let delay = Duration::from_ticks(self.random.u64(0..=self.plan.delay_max.as_ticks()));
        let last = self.pipes.get(&pipe).copied().unwrap_or(self.now);
        let at = last.max(self.now + delay + self.slowness_of(pipe));
        self.pipes.insert(pipe, at);
        at
    }

    /// Stalls the pipe for a random time of at most `time_max`.
    fn hang(&mut self, pipe: PipeId, time_max: Duration) {
        let until = self.now + Duration::from_ticks(self.random.u64(0..=time_max.as_ticks()));
        let last = self.pipes.entry(pipe).or_insert(until);
        *last = until.max(*last);
    }

    fn new_link(&mut self) -> u64 {
        self.next_link += 1;
        self.next_link
    }

    fn link_of(
        &self,
        of: BoardIndex,
        connector: ConnectorIndex,
        connection: ConnectionNumber,
    ) -> Option<u64> {
        let wanted = (of, connector, connection);
        let mut links = self.links.iter();
        links.find(|(_, link)| (link.board, link.connector, link.connection) == wanted).map(|(&at, _)| at)
    }

    fn owner(&self, board: BoardIndex, connector: ConnectorIndex) -> WorkerIndex {
        let workers = self.boards[board.0].workers();
        let placement = Placement::new(workers.max(1));
        match self.application.at_brokers.get(connector.0) {
            Some(mqtt) => placement.owner_of(mqtt.name.as_str()),
            None => placement.owner_of(self.application.connectors()[connector.0].home_id()),
        }
    }

    fn may_fail(&self) -> bool {
        !self.is_healing && self.recovery.returning.is_empty()
    }

    fn chance(&mut self, one_in: u32) -> bool {
        self.may_fail() && one_in > 0 && self.random.u32(0..one_in) == 0
    }
}

/// The virtual time within which a board must start and subscribe, despite faults.
const SUBSCRIBED_MAX: Duration = Duration::from_secs(3_600);

/// Draws a number below `count`, with the same result on 32-bit and 64-bit machines.
pub(super) fn below(random: &mut fastrand::Rng, count: u64) -> usize {
    usize::try_from(random.u64(0..count)).unwrap_or(0)
}

/// The wall clock at the start of a run: a day in 2026.
pub(crate) const WALL_MS: u64 = 1_790_000_000_000;
