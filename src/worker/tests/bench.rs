//! A test bench: workers whose channels, node, log and base the test drives. There is no broker.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::admin::{AdminReply, AdminRequest, WorkerStatus};
use fogfun_core::compute::ComputeMode;
use fogfun_core::compute::helper::HelperFunctions;
use fogfun_core::compute::message::HelperOutcome;
use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::io::{ConnectorNotice, DriverMessage, SocketRequest};
use fogfun_core::fake::endpoint::wire;
use fogfun_core::function::{Context, FunctionError, StatefulFunction};
use fogfun_core::limits::{SizeLimits, WorkerLimits};
use fogfun_core::remote::call::{CallAttempt, CallOutcome};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::read_sections;
use fogfun_core::state::key::Key;
use fogfun_core::support::DataFeatures;
use fogfun_core::value::key_group::Placement;
use fogfun_core::value::message::Message;
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_core::wiring::DeadLetterOverflowPolicy;
use fogfun_core::wiring::Wiring;
use fogfun_http::config::HttpConfig;
use fogfun_http::connector::{AcceptRequest, PostedRecord};
use fogfun_module::{Application, Module, Specification};
use fogfun_mqtt::client::session::{ConnectionNumber, ConnectorInput, ReceivedPublish, SessionStart};
use fogfun_mqtt::config::{DiscoveryEntity, EgressConfig, PayloadFormat, Qos, Role, TopicTemplate};
use fogfun_mqtt::connector::records;
use fogfun_store::BaseWriter;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use prost::Message as _;

use crate::NoMonitor;
use crate::io::{
    Broadcast, ChannelItem, ConnectorIndex, OperationNumber, ShellRequest, WorkerIndex, WorkerInput,
    WorkerOutput,
};
use crate::{Worker, WorkerConfig, WorkerStartInfo};

pub(super) const OUT: TypeName = TypeName::from_static("test/out");

/// A frame's keys as text, each with `true` for a put and `false` for a delete.
pub(super) type Frame = BTreeMap<String, bool>;

pub(super) struct Bench {
    pub(super) now: Instant,
    /// The seed of the next start.
    pub(super) seed: u64,
    pub(super) workers: Vec<Worker<SimBase, NoMonitor>>,
    pub(super) events: Vec<(&'static str, String)>,
    pub(super) fold_wanted: bool,
    /// The number of entries that sessions have appended to the log.
    pub(super) session_entries: usize,
    /// The session entries that are not durable, each with the answer to its worker.
    unsynced: Vec<(usize, WorkerInput, Vec<u8>, Vec<u8>)>,
    pub(super) sockets: Vec<(ConnectorIndex, SocketRequest)>,
    pub(super) application: Arc<Application>,
    pub(super) sessions: SessionStart,
    pub(super) limits: WorkerLimits,
    pub(super) base: SimBase,
    log: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    channels: BTreeMap<(usize, usize), VecDeque<ChannelItem>>,
    sections: Vec<Option<Vec<u8>>>,
    answers: Vec<AdminReply>,
    pub(super) broadcasts: Vec<Broadcast>,
    pub(super) journal: Vec<u8>,
    /// The bytes of the keys and values of all epochs.
    pub(super) committed_bytes: usize,
    /// What went to the shell's HTTP ports.
    over_http: Vec<ShellRequest>,
    committed: Epoch,
    /// Whether the next start finds the log full.
    pub(super) is_log_full: bool,
    /// Whether the next start is that of a cluster's new leader.
    pub(super) is_shared: bool,
    /// The board's `epoch_late_ms` at the next start.
    pub(super) late: embassy_time::Duration,
    /// What all boards understand at the next start.
    pub(super) features: DataFeatures,
    pub(super) requests: u64,
    /// Calls that are out, by worker, in the order made.
    pub(super) calls: Vec<(usize, CallAttempt)>,
    compute: ComputeMode,
    /// Open requests for helpers in the order made: worker, number, request.
    pub(super) jobs: VecDeque<(usize, u64, Vec<u8>)>,
    /// Running operations with their worker, in the order begun.
    pub(super) operations: Vec<(usize, OperationNumber)>,
}

pub(super) fn with_effects(effects_bytes: usize) -> SizeLimits {
    SizeLimits { effects_bytes, ..SizeLimits::DEFAULT }
}

pub(super) fn limits() -> WorkerLimits {
    WorkerLimits {
        memory_bytes: 4 * 1024 * 1024,
        epoch_bytes: 1024 * 1024,
        sizes: with_effects(64 * 1024),
        calls_bytes: 16 * 1024 * 1024,
        usual_reply_bytes: 512 * 1024,
        channel_bytes: 64 * 1024,
        messages_max: 100_000,
        dead_letters_max: 10_000,
        dead_letter_bytes_max: 16 * 1024 * 1024,
        dead_letter_share_bytes: 0,
        backlog_bytes_max: 16 * 1024 * 1024,
        attempts_max: 3,
        backoff_min: Duration::from_millis(100),
        backoff_max: Duration::from_millis(300),
    }
}

impl Bench {
    pub(super) fn new(workers: usize, limits: WorkerLimits, module: Module) -> Self {
        Self::with_application(workers, limits, linked(module))
    }

    pub(super) fn with_application(
        workers: usize,
        limits: WorkerLimits,
        application: Arc<Application>,
    ) -> Self {
        let mut bench = Self {
            now: Instant::from_millis(1_000),
            seed: 1,
            workers: Vec::new(),
            events: Vec::new(),
            fold_wanted: false,
            session_entries: 0,
            unsynced: Vec::new(),
            sockets: Vec::new(),
            application,
            sessions: SessionStart::Resume,
            limits,
            base: SimBase::new(&SimDisk::default()),
            log: Vec::new(),
            channels: BTreeMap::new(),
            sections: Vec::new(),
            answers: Vec::new(),
            broadcasts: Vec::new(),
            journal: Vec::new(),
            committed_bytes: 0,
            over_http: Vec::new(),
            committed: Epoch(0),
            is_log_full: false,
            is_shared: false,
            late: embassy_time::Duration::MIN,
            features: DataFeatures::ALL,
            requests: 0,
            calls: Vec::new(),
            compute: ComputeMode::Leader,
            jobs: VecDeque::new(),
            operations: Vec::new(),
        };
        bench.start(workers);
        bench
    }

    /// Discards everything except the log and the base, and recovers this many workers from them.
    pub(super) fn restart(&mut self, workers: usize) {
        self.broadcasts.clear();
        self.workers.clear();
        self.channels.clear();
        self.answers.clear();
        self.calls.clear();
        self.jobs.clear();
        self.operations.clear();
        self.over_http.clear();
        self.unsynced.clear();
        self.sockets.clear();
        self.fold_wanted = false;
        self.base.reopen();
        self.start(workers);
    }

    pub(super) fn restart_with(&mut self, workers: usize, module: Module) {
        self.application = linked(module);
        self.restart(workers);
    }

    /// Restarts as a board with late commits.
    pub(super) fn commit_late(&mut self) {
        self.late = embassy_time::Duration::from_secs(2);
        self.restart(self.workers.len());
    }

    /// Restarts with `--compute all`.
    pub(super) fn with_helpers(mut self) -> Self {
        self.compute = ComputeMode::All;
        self.restart(self.workers.len());
        self
    }

    /// Answers the oldest request for a helper, by default with a real helper's response.
    pub(super) fn end_job(&mut self, outcome: Option<HelperOutcome>) {
        let (worker, number, request) = self.jobs.pop_front().expect("a request is open");
        let respond = || {
            HelperOutcome::Returned(HelperFunctions::default().respond(&*self.application, &request, &|| 0))
        };
        let outcome = outcome.unwrap_or_else(respond);
        self.tell(worker, WorkerInput::Computed { number, outcome });
    }

    /// Restarts with [`DeadLetterOverflowPolicy::Wait`].
    pub(super) fn wait_when_full(&mut self) {
        let workers = self.workers.len();
        self.workers.clear();
        Arc::get_mut(&mut self.application).unwrap().specification.when_full = DeadLetterOverflowPolicy::Wait;
        self.restart(workers);
    }

    /// Restarts with an egress whose topics are Home Assistant entities.
    pub(super) fn show_in_home_assistant(&mut self, unit: &str) {
        self.show_entities(vec![DiscoveryEntity {
            component: "sensor".to_owned(),
            discovery: [("unit_of_measurement".to_owned(), unit.into())].into_iter().collect(),
            availability_topic: Some("$fogfun/kitchen/status".to_owned()),
            ..DiscoveryEntity::default()
        }]);
    }

    pub(super) fn show_entities(&mut self, entities: Vec<DiscoveryEntity>) {
        self.show_entities_on("out/{caller.id}", entities);
    }

    pub(super) fn show_entities_on(&mut self, topic: &str, entities: Vec<DiscoveryEntity>) {
        let workers = self.workers.len();
        self.workers.clear();
        let sessions = &mut Arc::get_mut(&mut self.application).unwrap().specification.at_brokers;
        let connector = sessions.iter_mut().find(|connector| connector.name == OUT).unwrap();
        Arc::make_mut(&mut connector.config).role = Role::Egress(EgressConfig {
            topic: TopicTemplate::parse(topic).ok(),
            retain: true,
            home_assistant: entities,
            ..EgressConfig::new(Qos::ExactlyOnce, PayloadFormat::Text)
        });
        self.restart(workers);
    }

    fn start(&mut self, workers: usize) {
        for index in 0..workers {
            let config = WorkerConfig {
                index: WorkerIndex(index),
                placement: Placement::new(workers),
                application: Arc::clone(&self.application) as _,
                limits: self.limits.clone(),
                seed: self.seed,
                suspects: Vec::new(),
                compute: self.compute,
                renames: self.application.renames(),
            };
            let mut worker = Worker::new(config, self.base.clone(), NoMonitor);
            if self.is_shared {
                worker.expect_short_fold();
                worker.await_same_module();
            }
            for (key, value) in &self.log {
                worker.replay(key, value.as_deref()).unwrap();
            }
            let sessions = Some(self.sessions);
            let epoch = self.committed;
            let is_log_full = self.is_log_full;
            worker
                .start(
                    self.now,
                    WorkerStartInfo {
                        epoch,
                        identity: 1,
                        ids: 0,
                        sessions,
                        is_log_full,
                        features: self.features,
                        late: self.late,
                    },
                )
                .unwrap();
            worker.start_journal();
            self.workers.push(worker);
        }
        self.sections = vec![None; workers];
        for worker in 0..workers {
            self.drain(worker);
        }
        // Delivers the initial credit.
        self.pass_some();
    }

    /// Connects the egress to a broker that acknowledges no record.
    pub(super) fn connect_egress(&mut self) {
        self.accept_egress(false);
    }

    /// Connects the egress to such a broker that has kept its session.
    pub(super) fn resume_egress(&mut self) {
        self.accept_egress(true);
    }

    fn accept_egress(&mut self, session_present: bool) {
        let worker = self.placement().owner_of(OUT.as_str()).0;
        let connector = ConnectorIndex(self.application.egress(&OUT).unwrap());
        let connection = ConnectionNumber(1);
        let bytes = Bytes::from(vec![0x20, 3, u8::from(session_present), 0, 0]);
        for input in
            [ConnectorInput::Connected { connection }, ConnectorInput::Received { connection, bytes }]
        {
            self.tell(worker, WorkerInput::Connector { connector, input });
        }
    }

    /// Restarts with one more ingress or egress.
    pub(super) fn restart_with_kind(
        &mut self,
        module: Module,
        config: impl ConnectorConfig,
    ) -> ConnectorIndex {
        let mut specification = self.application.specification.clone();
        specification.add_built(config);
        let connector = ConnectorIndex(specification.connectors().len() - 1);
        self.application = Arc::new(Application::link(module, specification).unwrap());
        self.restart(self.workers.len());
        connector
    }

    /// Restarts with a module that has no MQTT egress.
    pub(super) fn remove_egress(&mut self) {
        let workers = self.workers.len();
        self.workers.clear();
        let sessions = &mut Arc::get_mut(&mut self.application).unwrap().specification.at_brokers;
        sessions.retain(|connector| connector.name != OUT);
        self.restart(workers);
    }

    /// Delivers a message without a caller.
    pub(super) fn send(&mut self, target: &Address, value: impl Into<TypedValue>) {
        let message = Message { target: target.clone(), caller: None, argument: value.into(), headers: None };
        let worker = self.owner(target);
        self.workers[worker].deliver(self.now, target.key_group(), message.into());
        self.workers[worker].settle(self.now);
        self.drain(worker);
    }

    /// Routes a record of the MQTT ingress, which worker 0 must own.
    pub(super) fn receive(&mut self, publish: &ReceivedPublish) {
        let ingress = &self.application.at_brokers[0];
        self.workers[0].drive(self.now, ConnectorIndex(0), |_, port| records::accept(ingress, publish, port));
    }

    /// Submits a record as over HTTP, and returns its request number.
    pub(super) fn take(&mut self, record: PostedRecord) -> u64 {
        self.requests += 1;
        let request = self.requests;
        let worker = self.owner(&record.target);
        let connector = self.application.connectors_of_kind::<HttpConfig>().last().unwrap().0;
        self.tell(
            worker,
            WorkerInput::DriverMessage {
                connector,
                message: DriverMessage::new(AcceptRequest { request, record }),
            },
        );
        request
    }

    /// The output for HTTP clients and the playground since the last call.
    pub(super) fn heard_over_http(&mut self) -> Vec<ShellRequest> {
        std::mem::take(&mut self.over_http)
    }

    fn placement(&self) -> Placement {
        Placement::new(self.workers.len())
    }

    pub(super) fn owner(&self, address: &Address) -> usize {
        self.placement().owner(address.key_group()).0
    }

    fn drain(&mut self, worker: usize) {
        while let Some(output) = self.workers[worker].poll_output() {
            match output {
                WorkerOutput::Channel { to, items } => {
                    self.channels.entry((worker, to.0)).or_default().extend(items);
                }
                WorkerOutput::Section { epoch, sections } => {
                    assert_eq!(epoch, self.committed.next());
                    assert!(self.sections[worker].replace(sections).is_none());
                }
                WorkerOutput::Broadcast(broadcast) => self.broadcasts.push(broadcast),
                WorkerOutput::FoldWanted => self.fold_wanted = true,
                WorkerOutput::SessionEntry { connector, number, key, value, .. } => {
                    self.session_entries += 1;
                    self.unsynced.push((
                        worker,
                        WorkerInput::Synced { connector, record: number },
                        key,
                        value,
                    ));
                }
                WorkerOutput::ShellRequest(shell_request) => self.run_request(worker, shell_request),
                _ => {}
            }
        }
    }

    fn run_request(&mut self, worker: usize, shell_request: ShellRequest) {
        match shell_request {
            ShellRequest::Admin { reply, .. } => self.answers.push(reply),
            ShellRequest::Event { kind, text } => self.events.push((kind.as_str(), text.to_string())),
            ShellRequest::Note(_) => {}
            ShellRequest::Journal(entries) => self.journal.extend(entries.bytes),
            ShellRequest::Socket { connector, request } => self.sockets.push((connector, request)),
            ShellRequest::Call(call) => self.calls.push((worker, call)),
            ShellRequest::Compute { number, request } => self.jobs.push_back((worker, number, request)),
            ShellRequest::Operate { number, .. } => self.operations.push((worker, number)),
            ShellRequest::DriverMessage { .. } | ShellRequest::Replied { .. } => {
                self.over_http.push(shell_request);
            }
            _ => {}
        }
    }

    pub(super) fn tell(&mut self, worker: usize, input: WorkerInput) {
        self.workers[worker].handle_input(self.now, input);
        self.drain(worker);
    }

    /// Runs at most `invocations` on one worker. Returns whether more are runnable.
    pub(super) fn run(&mut self, worker: usize, invocations: usize) -> bool {
        let more = self.workers[worker].run(self.now, invocations);
        self.drain(worker);
        more
    }

    /// Passes the next item of a channel, if there is one.
    pub(super) fn pass(&mut self, from: usize, to: usize) -> bool {
        let item = self.channels.get_mut(&(from, to)).and_then(VecDeque::pop_front);
        let Some(item) = item else { return false };
        self.tell(to, WorkerInput::Channel { from: WorkerIndex(from), items: vec![item] });
        true
    }

    pub(super) fn under_way(&self, from: usize, to: usize) -> usize {
        self.channels.get(&(from, to)).map_or(0, VecDeque::len)
    }

    fn pass_some(&mut self) -> bool {
        let channels: Vec<(usize, usize)> = self.channels.keys().copied().collect();
        channels.into_iter().fold(false, |any, (from, to)| self.pass(from, to) || any)
    }

    /// Runs and passes until nothing happens any more, without a cut.
    pub(super) fn settle(&mut self) {
        for _ in 0..STEPS_MAX {
            let before = self.invocations();
            let mut any = self.pass_some();
            for worker in 0..self.workers.len() {
                any |= self.run(worker, 16);
            }
            if !any && before == self.invocations() {
                return;
            }
        }
        panic!("it never settles");
    }

    /// Settles, and returns whether the working epoch may wait for a late commit.
    pub(super) fn is_deferrable(&mut self) -> bool {
        self.settle();
        let mut epochs = self.workers.iter().map(|worker| &worker.epochs);
        epochs.all(|epochs| epochs.is_deferrable() || epochs.first_effect().is_none())
    }

    /// Lets `test/a` handle these texts in an epoch that nothing else has made awaited.
    pub(super) fn handle_unacknowledged(&mut self, id: &str, texts: impl IntoIterator<Item = String>) {
        for text in texts {
            self.send(&address("test/a", id), text);
        }
        self.commit();
        self.settle();
    }

    pub(super) fn invocations(&self) -> u64 {
        self.workers.iter().map(|worker| worker.functions.invocations()).sum()
    }

    /// Appends the waiting session entries to the log. Returns whether there were any.
    pub(super) fn sync_entries(&mut self) -> bool {
        let entries = std::mem::take(&mut self.unsynced);
        let has_any = !entries.is_empty();
        for (worker, synced, key, value) in entries {
            self.log.push((key, (!value.is_empty()).then_some(value)));
            self.tell(worker, synced);
        }
        has_any
    }

    pub(super) fn is_timeout_due(&self) -> bool {
        self.workers.iter().filter_map(Worker::poll_timeout).any(|due| due <= self.now)
    }

    /// Advances the time and handles the timeouts.
    pub(super) fn pass_time(&mut self, by: Duration) {
        self.now += embassy_time::Duration::from_micros(u64::try_from(by.as_micros()).unwrap());
        for worker in 0..self.workers.len() {
            self.workers[worker].handle_timeout(self.now);
            self.drain(worker);
        }
    }

    pub(super) fn cut(&mut self) {
        self.cut_at(0);
    }

    pub(super) fn cut_at(&mut self, worker: usize) {
        self.tell(worker, WorkerInput::Cut { epoch: self.committed.next() });
    }

    /// Passes channel items until the frame is complete and durable, without notifying the workers.
    pub(super) fn gather(&mut self) -> Frame {
        while self.sections.iter().any(Option::is_none) {
            assert!(self.pass_some(), "a section does not come");
        }
        let mut frame = Frame::new();
        for sections in &mut self.sections {
            let sections = sections.take().unwrap();
            read_sections(&sections, |key, value| {
                frame.insert(words(key), value.is_some());
                self.committed_bytes += key.len() + value.map_or(0, <[u8]>::len);
                self.log.push((key.to_vec(), value.map(<[u8]>::to_vec)));
            })
            .unwrap();
        }
        self.committed = self.committed.next();
        frame
    }

    /// Bytes of keys and values that are not folded yet.
    pub(super) fn log_bytes(&self) -> usize {
        self.log.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len)).sum()
    }

    pub(super) fn tell_committed(&mut self) {
        for worker in 0..self.workers.len() {
            self.tell(worker, WorkerInput::Broadcast(Broadcast::Committed(self.committed)));
        }
    }

    /// Cuts and commits an epoch, and returns its frame.
    pub(super) fn commit(&mut self) -> Frame {
        self.cut();
        let frame = self.gather();
        self.tell_committed();
        frame
    }

    pub(super) fn log_records(&self) -> usize {
        self.log.len()
    }

    /// Folds this many of the log's oldest records, without notifying the workers.
    pub(super) fn fold_first(&mut self, records: usize) {
        let log: Vec<_> = self.log.drain(..records).collect();
        self.base.apply(&mut newest_values(&log).into_iter(), None).unwrap();
    }

    pub(super) fn fold(&mut self) {
        self.fold_first(self.log_records());
        self.fold_wanted = false;
        for worker in 0..self.workers.len() {
            self.tell(worker, WorkerInput::Broadcast(Broadcast::Folded(self.committed)));
        }
    }

    /// How many such keys the base holds.
    pub(super) fn stored(&self, is_it: impl Fn(&Key<'_>) -> bool) -> usize {
        self.base.values().keys().filter(|key| Key::decode(key).is_some_and(|key| is_it(&key))).count()
    }

    /// Corrupts the values of the matching keys.
    pub(super) fn damage(&mut self, is_it: impl Fn(&Key<'_>) -> bool) {
        self.base.damage(|key| Key::decode(key).is_some_and(|key| is_it(&key)));
    }

    /// An interrupted fold: the base gets some of the newest values, and the log keeps all.
    pub(super) fn begin_fold(&mut self, is_in_base: impl Fn(usize) -> bool) {
        let newest = newest_values(&self.log);
        let some = newest.into_iter().enumerate().filter(|(at, _)| is_in_base(*at)).map(|(_, change)| change);
        self.base.apply(&mut some.collect::<Vec<_>>().into_iter(), None).unwrap();
    }

    /// Acts as a node until no work is left: runs, commits, and folds on request.
    pub(super) fn live(&mut self) {
        for _ in 0..STEPS_MAX {
            self.spread_source_notices();
            let mut any = self.live_a_little();
            while !self.jobs.is_empty() {
                self.end_job(None);
                any = true;
            }
            if self.workers.iter().any(|worker| worker.epochs.first_effect().is_some()) {
                self.commit();
                any = true;
            }
            if self.fold_wanted {
                self.fold();
                any = true;
            }
            if !any {
                return;
            }
        }
        panic!("it lives for ever: {:?}", self.statuses());
    }

    /// Tells all workers which ingresses have reached or lost their peers, and which intakes are closed.
    fn spread_source_notices(&mut self) {
        let is_it = |it: &mut Broadcast| {
            matches!(it, Broadcast::Notice(ConnectorNotice::Source { .. }) | Broadcast::Intake { .. })
        };
        for broadcast in self.broadcasts.extract_if(.., is_it).collect::<Vec<_>>() {
            for worker in 0..self.workers.len() {
                self.tell(worker, WorkerInput::Broadcast(broadcast));
            }
        }
    }

    fn live_a_little(&mut self) -> bool {
        let mut any = false;
        for _ in 0..50 {
            any |= self.pass_some();
            for worker in 0..self.workers.len() {
                any |= self.run(worker, 4);
            }
        }
        any
    }

    /// Ends the oldest call in flight, and returns its request.
    pub(super) fn end_call(
        &mut self,
        end: impl FnOnce(&Bytes) -> CallOutcome,
    ) -> wire::InvocationBatchRequest {
        let (worker, call) = self.calls.remove(0);
        let outcome = end(&call.body);
        self.tell(worker, WorkerInput::Called { call: call.number, outcome });
        wire::ToFunction::decode(call.body).unwrap().invocation.unwrap()
    }

    /// Asks the owner of `id`. Returns the answer if it comes at once.
    pub(super) fn ask(&mut self, id: &str, admin_request: AdminRequest) -> Option<AdminReply> {
        let worker = self.placement().owner_of(id).0;
        self.ask_worker(worker, admin_request)
    }

    pub(super) fn ask_worker(&mut self, worker: usize, admin_request: AdminRequest) -> Option<AdminReply> {
        self.requests += 1;
        self.tell(worker, WorkerInput::Admin { request: self.requests, admin_request });
        self.answer()
    }

    /// Asks every worker, commits, and merges the answers as a node does.
    pub(super) fn ask_all(&mut self, admin_request: AdminRequest) -> AdminReply {
        self.answers.clear();
        self.requests += 1;
        for worker in 0..self.workers.len() {
            self.tell(
                worker,
                WorkerInput::Admin { request: self.requests, admin_request: admin_request.clone() },
            );
        }
        self.settle();
        self.commit();
        assert_eq!(self.answers.len(), self.workers.len());
        admin_request.merge(std::mem::take(&mut self.answers))
    }

    pub(super) fn answer(&mut self) -> Option<AdminReply> {
        self.answers.pop()
    }

    pub(super) fn status(&mut self, worker: usize) -> WorkerStatus {
        match self.ask_worker(worker, AdminRequest::Status) {
            Some(AdminReply::Status(status)) => *status,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn statuses(&mut self) -> Vec<WorkerStatus> {
        (0..self.workers.len()).map(|worker| self.status(worker)).collect()
    }

    pub(super) fn counter(&mut self, worker: usize, name: &str) -> u64 {
        let status = self.status(worker);
        status.counters.iter().find(|(counter, _)| counter == name).map_or(0, |(_, count)| *count)
    }

    pub(super) fn events_of(&self, kind: &str) -> Vec<&str> {
        self.events.iter().filter(|(told, _)| *told == kind).map(|(_, text)| text.as_str()).collect()
    }
}

/// The newest value of each key, which a fold writes to the base. `None` is a delete.
fn newest_values(log: &[(Vec<u8>, Option<Vec<u8>>)]) -> BTreeMap<&[u8], Option<&[u8]>> {
    log.iter().map(|(key, value)| (key.as_slice(), value.as_deref())).collect()
}

/// More than any scenario takes.
const STEPS_MAX: usize = 200_000;

pub(super) fn linked(module: Module) -> Arc<Application> {
    linked_with(module, "")
}

pub(super) fn linked_with(module: Module, documents: &str) -> Arc<Application> {
    let yaml = format!("{MODULE}{ENDPOINT}{documents}");
    let specification = Specification::parse("module.yaml", &yaml, &|_| None);
    match specification.and_then(|specification| Application::link(module, specification)) {
        Ok(application) => Arc::new(application),
        Err(errors) => panic!("{errors}"),
    }
}

/// A module with one function for every type of the namespace `test`; `invoke` is called with its text.
pub(super) fn module<F>(invoke: F) -> Module
where
    F: Fn(&mut Context<'_>, &str) -> Result<(), FunctionError> + Clone + Send + Sync + 'static,
{
    Module::new().namespace("test", move |_| Box::new(OfText(invoke.clone())))
}

struct OfText<F>(F);

impl<F> StatefulFunction for OfText<F>
where
    F: Fn(&mut Context<'_>, &str) -> Result<(), FunctionError>,
{
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        self.0(context, &message.get::<String>()?)
    }
}

/// Records the messages that a test's functions receive. Restarts do not roll it back.
#[derive(Clone, Default)]
pub(super) struct Ear(Arc<Mutex<Vec<String>>>);

impl Ear {
    pub(super) fn hear(&self, context: &Context<'_>, text: &str) {
        self.0.lock().unwrap().push(format!("{} {text}", context.self_address().id()));
    }

    /// Sets an ear that is used as a flag.
    pub(super) fn tell(&self) {
        self.0.lock().unwrap().push(String::new());
    }

    pub(super) fn is_told(&self) -> bool {
        !self.0.lock().unwrap().is_empty()
    }

    /// The messages recorded since the last call.
    pub(super) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

pub(super) fn address(function_type: &'static str, id: &str) -> Address {
    Address::new(TypeName::parse(function_type).unwrap(), id).unwrap()
}

/// The ids among `0`, `1` … that `worker` owns.
pub(super) fn ids_of(worker: usize, workers: usize) -> impl Iterator<Item = String> {
    (0..)
        .map(|number: u64| number.to_string())
        .filter(move |id| Placement::new(workers).owner_of(id).0 == worker)
}

pub(super) fn id_of(worker: usize, workers: usize) -> String {
    ids_of(worker, workers).next().unwrap()
}

fn words(key: &[u8]) -> String {
    match Key::decode(key).unwrap() {
        Key::Mailbox { id, function_type, arrival } => format!("letter {function_type}/{id} {arrival}"),
        Key::Unsent { number, .. } => format!("unsent {number}"),
        Key::Counter { group } => format!("counter {}", group.number()),
        Key::Delayed { due_ms, id, number, .. } => format!("delayed {id} {due_ms} {number}"),
        Key::State { id, name, subkey, .. } => format!("state {id} {name} {}", subkey.escape_ascii()),
        Key::DeadLetter { id, .. } => format!("dead {id}"),
        Key::Outbox { number, .. } => format!("outbox {number}"),
        other => format!("{other:?}"),
    }
}

/// The put keys and the deleted keys of a frame that begin with `kind`.
pub(super) fn keys_of_kind(frame: &Frame, kind: &str) -> (Vec<String>, Vec<String>) {
    let (put, deleted): (Vec<_>, Vec<_>) =
        frame.iter().filter(|(key, _)| key.starts_with(kind)).partition(|(_, put)| **put);
    let keys = |found: Vec<(&String, &bool)>| found.into_iter().map(|(key, _)| key.clone()).collect();
    (keys(put), keys(deleted))
}

/// No broker answers the ingress, so timers do not wait for its queue.
const MODULE: &str = r"
kind: fogfun.time.v1/settings
spec: {catchUp: 0}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: test/in
  address: mqtt://broker
  topics:
    - topic: in/{id}
      qos: 2
      format: text
      id: {capture: id}
      targets: [test/a]
    - {topic: 'number/{id}', format: number, targets: [test/a]}
    - {topic: 'json/{id}', format: json, targets: [test/a], messageId: {jsonPointer: /n}}
    - {topic: 'stamped/{id}', format: text, targets: [test/a], messageId: {property: time}}
    - {topic: 'flat/{id}_motion', format: text, targets: [test/a], messageId: {property: time}}
    - {topic: 'flat/hall_{id}', format: text, targets: [test/a], messageId: {property: time}}
    - {topic: 'flat/{id}_level', format: number, targets: [test/a]}
    - {topic: '$share/g/flat/hall_{id}', format: text, targets: [test/a]}
---
kind: fogfun.mqtt.v1/egress
spec:
  id: test/out
  address: mqtt://broker
  qos: 2
---
kind: io.statefun.playground.v1/egress
spec: {port: 8091, topics: [greetings]}
---
kind: fogfun.http.v1/ingress
spec: {id: test/posts, port: 8090}
";

const ENDPOINT: &str = r"
---
kind: io.statefun.endpoints.v2/http
spec:
  functions: remote/*
  urlPathTemplate: http://endpoint/{function.name}
  transport:
    type: io.statefun.transports.v1/async
    pool_size: 2
    payload_max_bytes: 65536
  batch: {invocations: 3}
  retry: {attempts: 3, backoff: 100ms, backoffMax: 400ms}
---
kind: io.statefun.endpoints.v2/http
spec:
  functions: remote/blocking
  urlPathTemplate: http://endpoint/blocking
  retry: {attempts: 1, backoff: 100ms, backoffMax: 400ms}
  onFailure: block
---
kind: io.statefun.endpoints.v2/http
spec: {functions: program/*, program: [any]}
---
kind: io.statefun.endpoints.v2/http
spec:
  functions: shared/*
  urlPathTemplate: http://endpoint/shared
  transport:
    type: io.statefun.transports.v1/async
    pool_size: 8
    payload_max_bytes: 131072
  retry: {attempts: 3, backoff: 100ms, backoffMax: 400ms}
";
