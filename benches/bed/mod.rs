//! A board without sockets: the real workers, node and store, with a mock broker that only acknowledges.
//!
//! The store has its own thread, as in a node. All workers run on the caller's thread. The broker exchanges
//! real MQTT packets.

#![allow(dead_code, unreachable_pub, reason = "each bench and test uses its part")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a benchmark that cannot go on says so"
)]

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use bytes::{Bytes, BytesMut};
use embassy_time::{Duration, Instant};
use fogfun::Module;
use fogfun::connector::io::{DriverMessage, SocketRequest};
use fogfun::engine::coordinator::CoordinatorInput;
use fogfun::engine::start::{EngineConfig, LogReplay};
use fogfun::engine::{Engine, RoutedInput};
use fogfun::http::config::HttpConfig;
use fogfun::http::connector::{AcceptRequest, PostedRecord};
use fogfun::module::{self, Application, Specification};
use fogfun::mqtt::client::session::{ConnectionNumber, ConnectorInput};
use fogfun::mqtt::codec::{ConnAck, Packet, PublishRef, write, write_publish};
use fogfun::mqtt::config::{Protocol, Qos};
use fogfun::remote::call::{CallAttempt, CallNumber, CallOutcome};
use fogfun::store::{Store, StoreCommand, StoreEvent, StoreLimits};
use fogfun::value::key_group::Placement;
use fogfun::worker::NoMonitor;
use fogfun::worker::io::{Broadcast, ConnectorIndex, ShellRequest, WorkerIndex, WorkerInput};
use fogfun_disk::base::{LmdbBase, LmdbReader};
use fogfun_disk::files::FileDisk;

pub struct Plan {
    pub workers: usize,
    pub pause: Duration,
    /// If false, [`Bed::set_now`] sets the time, and the store runs on the caller's thread.
    pub is_real_time: bool,
}

#[derive(Default, Clone, Copy, Debug)]
pub struct Counts {
    pub committed: u64,
    pub folds: u64,
    pub section_bytes: u64,
    pub published: u64,
    pub acknowledged: u64,
    pub replied: u64,
    pub events: u64,
}

enum StoreSide {
    Thread(Sender<StoreCommand>, Receiver<StoreEvent>),
    Here(Box<Store<FileDisk, LmdbBase>>),
}

pub struct Bed {
    pub board: Engine<LmdbReader, NoMonitor>,
    pub base: LmdbReader,
    store: StoreSide,
    application: Arc<Application>,
    connections: Vec<Option<ConnectionNumber>>,
    /// The broker's pending responses, by session.
    answers: Vec<BytesMut>,
    clock: std::time::Instant,
    now: Instant,
    is_real_time: bool,
    pub counts: Counts,
    /// Calls that workers have requested, for a benchmark with an HTTP client.
    pub calls: Vec<(WorkerIndex, CallAttempt)>,
}

pub fn application(module: Module, yaml: &str) -> Arc<Application> {
    let specification = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
    Arc::new(Application::link(module, specification).unwrap())
}

/// The store's limits on this board.
pub fn store_limits(board: &module::BoardProfile) -> StoreLimits {
    StoreLimits {
        segment_bytes: u32::try_from(board.segment_bytes).unwrap(),
        log_bytes_max: board.log_bytes_max,
        fold_keys: usize::try_from(board.fold_keys).unwrap(),
        compression: board.log_compression(),
    }
}

impl Bed {
    pub fn start(directory: &Path, application: Arc<Application>, plan: &Plan) -> Self {
        Self::start_with(directory, application, plan, || {})
    }

    /// The store's thread calls `wake_up` after each event.
    pub fn start_with(
        directory: &Path,
        application: Arc<Application>,
        plan: &Plan,
        wake_up: impl Fn() + Send + 'static,
    ) -> Self {
        let board = module::BoardProfile::default();
        let map_bytes = usize::try_from(board.mapped_base_bytes()).unwrap();
        let (base, reader) = LmdbBase::open(&directory.join("base"), map_bytes).unwrap();
        let disk = FileDisk::open(&directory.join("log")).unwrap();
        let mut limits = board.worker_limits(0);
        limits.memory_bytes /= plan.workers;
        let blueprint = EngineConfig {
            application: Arc::clone(&application) as _,
            placement: Placement::new(plan.workers),
            limits,
            features: fogfun_core::support::DataFeatures::ALL,
            pause: plan.pause,
            late: Duration::MIN,
            epoch_age: Duration::from_micros(board.epoch_age_us),
            seed: 1,
            suspects: Vec::new(),
            compute: fogfun::compute::ComputeMode::Leader,
            is_served: true,
        };
        let mut replay = LogReplay::new(blueprint.placement);
        let mut take = |key: &[u8], value: Option<&[u8]>| replay.take(key, value);
        let (store, recovered) = Store::open(disk, base, store_limits(&board), 7, &mut take).unwrap();
        let now = Instant::from_millis(recovered.time.runtime_ms + 1_000);
        let coordinator = blueprint.coordinator(&recovered, now);
        let workers = blueprint.workers(&recovered, replay);
        let workers = workers.map(|seed| seed.build(now, reader.clone(), NoMonitor).unwrap()).collect();
        let sessions = application.at_brokers.len();
        Self {
            board: Engine { coordinator, workers },
            base: reader,
            store: if plan.is_real_time {
                on_thread(store, wake_up)
            } else {
                StoreSide::Here(Box::new(store))
            },
            application,
            connections: vec![None; sessions],
            answers: vec![BytesMut::new(); sessions],
            clock: std::time::Instant::now() - std::time::Duration::from_micros(now.as_micros()),
            now,
            is_real_time: plan.is_real_time,
            counts: Counts::default(),
            calls: Vec::new(),
        }
    }

    pub fn now(&self) -> Instant {
        self.now
    }

    pub fn set_now(&mut self, now: Instant) {
        self.now = now;
    }

    /// What [`now`](Self::now) will be at the next turn, in real time.
    pub fn wall_now(&self) -> Instant {
        Instant::from_micros(u64::try_from(self.clock.elapsed().as_micros()).unwrap())
    }

    /// The time of the next timeout.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.board.poll_timeout()
    }

    pub fn called(&mut self, worker: WorkerIndex, call: CallNumber, outcome: CallOutcome) {
        self.tell(worker, WorkerInput::Called { call, outcome });
        self.drain();
    }

    /// Runs every component once, each worker for at most `invocations_max`. Returns whether work remains.
    pub fn turn(&mut self, invocations_max: usize) -> bool {
        if self.is_real_time {
            self.now = self.wall_now();
        }
        let now = self.now;
        if let StoreSide::Thread(_, events) = &self.store
            && let Ok(event) = events.try_recv()
        {
            self.hear_store(event);
        }
        for connector in 0..self.answers.len() {
            if !self.answers[connector].is_empty() {
                let bytes = self.answers[connector].split().freeze();
                self.receive(connector, bytes);
            }
        }
        self.board.handle_timeout(now);
        let is_runnable = self.board.run(now, invocations_max);
        self.drain();
        is_runnable || self.answers.iter().any(|bytes| !bytes.is_empty())
    }

    pub fn receive(&mut self, connector: usize, bytes: Bytes) {
        let Some(connection) = self.connections[connector] else {
            return;
        };
        let input = ConnectorInput::Received { connection, bytes };
        let input = WorkerInput::Connector { connector: ConnectorIndex(connector), input };
        let name = &self.application.at_brokers[connector].name;
        let owner = Placement::new(self.board.workers.len()).owner_of(name.as_str());
        self.tell(owner, input);
    }

    /// Passes a request to the HTTP ingress, as its server does.
    pub fn post(&mut self, request: u64, record: PostedRecord) {
        let (connector, _) = self.application.connectors_of_kind::<HttpConfig>()[0];
        let owner = Placement::new(self.board.workers.len()).owner_of(record.target.id());
        let message = DriverMessage::new(AcceptRequest { request, record });
        self.tell(owner, WorkerInput::DriverMessage { connector, message });
    }

    /// Goes on until ingress and egress are connected and nothing is left to commit.
    pub fn settle(&mut self) {
        for _ in 0..200 {
            self.turn(1_000);
            if self.is_real_time {
                std::thread::sleep(std::time::Duration::from_millis(1));
            } else {
                self.now += Duration::from_millis(5);
            }
        }
    }

    fn hear_store(&mut self, event: StoreEvent) {
        self.board.coordinator.handle_input(self.now, CoordinatorInput::Store(event));
    }

    pub fn drain(&mut self) {
        while let Some(delivery) = self.board.poll_delivery() {
            if let RoutedInput::Coordinator(CoordinatorInput::Section { sections, .. }) = &delivery {
                self.counts.section_bytes += sections.len() as u64;
            }
            match self.board.deliver(self.now, delivery) {
                Some(RoutedInput::EveryWorker(Broadcast::Committed(_))) => self.counts.committed += 1,
                Some(RoutedInput::EveryWorker(Broadcast::Folded(_))) => self.counts.folds += 1,
                Some(RoutedInput::Store(command)) => match &mut self.store {
                    StoreSide::Thread(commands, _) => commands.send(command).unwrap(),
                    StoreSide::Here(store) => {
                        let event = store.handle(command);
                        self.hear_store(event);
                    }
                },
                Some(RoutedInput::ShellRequest(worker, shell_request)) => {
                    self.run_request(worker, shell_request)
                }
                _ => {}
            }
        }
    }

    fn run_request(&mut self, worker: WorkerIndex, shell_request: ShellRequest) {
        match shell_request {
            ShellRequest::Socket { connector, request: SocketRequest::Connect { connection } } => {
                self.connections[connector.0] = Some(connection);
                let input = ConnectorInput::Connected { connection };
                self.tell(worker, WorkerInput::Connector { connector, input });
            }
            ShellRequest::Socket { connector, request: SocketRequest::Transmit { bytes, .. } } => {
                answer(&bytes, &mut self.answers[connector.0], &mut self.counts);
            }
            ShellRequest::Replied { .. } => self.counts.replied += 1,
            ShellRequest::Call(call) => self.calls.push((worker, call)),
            ShellRequest::Event { kind, text } => {
                self.counts.events += 1;
                if self.counts.events < 10 {
                    eprintln!("event {kind}: {text}");
                }
            }
            _ => {}
        }
    }

    fn tell(&mut self, worker: WorkerIndex, input: WorkerInput) {
        let outside = self.board.deliver(self.now, RoutedInput::Worker(worker, input));
        assert!(outside.is_none(), "every worker lives here");
    }
}

fn on_thread(mut store: Store<FileDisk, LmdbBase>, wake_up: impl Fn() + Send + 'static) -> StoreSide {
    let (commands, taken) = channel();
    let (told, events) = channel();
    std::thread::spawn(move || {
        while let Ok(command) = taken.recv() {
            if told.send(store.handle(command)).is_err() {
                return;
            }
            wake_up();
        }
    });
    StoreSide::Thread(commands, events)
}

/// Writes the broker's responses to these packets. The broker accepts everything and stores nothing.
fn answer(mut packets: &[u8], out: &mut BytesMut, counts: &mut Counts) {
    while let Some((&first, rest)) = packets.split_first() {
        let mut length = 0_usize;
        let mut shift = 0;
        let mut at = 0;
        loop {
            let byte = rest[at];
            length |= usize::from(byte & 0x7f) << shift;
            shift += 7;
            at += 1;
            if byte < 0x80 {
                break;
            }
        }
        let body = &rest[at..at + length];
        packets = &rest[at + length..];
        let word = |at: usize| u16::from_be_bytes([body[at], body[at + 1]]);
        let packet = match first >> 4 {
            1 => Packet::ConnAck(ConnAck {
                session_present: false,
                reason: 0,
                receive_maximum: None,
                qos_max: Qos::ExactlyOnce,
                retain_available: true,
                subscription_ids_available: true,
                packet_bytes_max: None,
                session_expiry_seconds: None,
                keep_alive_seconds: None,
                wants_reports: false,
                is_declared: false,
            }),
            3 => {
                counts.published += 1;
                if first & 0b110 == 0 {
                    continue;
                }
                // A PUBACK, encoded by hand for speed.
                let id = word(2 + usize::from(word(0))).to_be_bytes();
                out.extend_from_slice(&[0x40, 2, id[0], id[1]]);
                continue;
            }
            4 => {
                counts.acknowledged += 1;
                continue;
            }
            8 => Packet::SubAck { id: word(0), reasons: vec![1] },
            12 => Packet::PingResp,
            _ => continue,
        };
        write(&packet, Protocol::V5, out);
    }
}

pub fn publish(topic: &str, payload: &[u8], qos: Qos, id: u16, out: &mut BytesMut) {
    let packet = PublishRef {
        dup: false,
        qos,
        retain: false,
        id,
        topic: topic.as_bytes(),
        payload,
        response_topic: None,
        correlation_data: None,
        user_properties: &[],
        message_id: None,
        expiry_s: None,
    };
    write_publish(&packet, Protocol::V5, out);
}

/// A field of one of our files in `/proc/self`, in its unit.
pub fn read_process_figure(file: &str, field: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/self/{file}")).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(field)).unwrap_or("0");
    line.trim_start_matches(':').split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or(0)
}
