//! Starts a node in a cluster: the board follows until it is elected, then serves as after any restart.
//!
//! ```text
//! read the log ─▶ follow: replicate, pass clients on ─▶ lead: read base and log, build workers ─▶ serve
//!      ▲                                                                                            │
//!      └──────────────── re-execute the process ◀──────────────── leadership is lost ───────────────┘
//! ```

mod follower;
mod open;
mod reports;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use embassy_time::Instant;
use fogfun_cluster::peer_info::PeerInfo;
use fogfun_cluster::{
    BoardId, Member, MemberInput, MemberSettings, NewLeaderContext, RaftInput, ReplicatedInput, membership,
};
use fogfun_core::admin::status::HostStatus;
use fogfun_core::backoff::ticks;
use fogfun_core::support::ClusterCapabilities;
use fogfun_core::value::key_group::Placement;
use fogfun_disk::base::{LmdbBase, LmdbReader};
use fogfun_disk::files::FileDisk;
use fogfun_module::Application;
use fogfun_process::clock::{ClockAnchor, now, wall_ms};
use fogfun_process::inbox::Inbox;
use fogfun_process::notify::{ServiceManager, StartTimeoutExtender};
use fogfun_process::signals::ReloadCheck;
use fogfun_process::{AbortOnPanic, SpawnError, last_addresses, spawn_thread};
use fogfun_store::{RecoveredState, Store};
use fogfun_worker::Suspect;
use smol::LocalExecutor;
use smol::future::or;

use self::follower::FollowerLoop;
use self::open::{BoardResources, MemberStartupState, seconds};
use self::reports::ReportRouter;
use super::error::RunError;
use super::shell::{PromotionResources, open_signals_and_admin};
use super::snapshot::SnapshotSource;
use super::start::{self, EarlyServices, StartOptions};
use super::threads::{self, StoreHandle, StoreJob};
use super::{closing, readiness};
use crate::cluster::copy::{self, DatabaseCopier};
use crate::cluster::key::ClusterKey;
use crate::cluster::member::{
    BoardNames, MemberCommand, MemberInbox, MemberThread, MemberWiring, StoredCapabilities,
};
use crate::cluster::{exclusion_markers, reexec};
use crate::connections::listener::Ports;
use crate::connections::listener::relay::RelayState;
use crate::connections::relay_probe::{RelayActivity, probe};
use crate::http::ingress::relay::HttpRelay;
use crate::operator::admin;
#[cfg(feature = "page")]
use crate::operator::page::standby::StandbyPage;
use crate::programs::ProgramRunner;
use crate::room::RoomWatch;
use crate::{clock_file, compute, sensors};

/// The cluster options of this board.
pub struct ClusterOptions {
    pub key: ClusterKey,
    /// Names or addresses of the boards, possibly including this one.
    pub peers: Vec<String>,
    /// The port on which this board listens for the others.
    pub port: u16,
    /// The number of boards that form the initial cluster.
    pub boards: usize,
    /// A fingerprint of the module. `status` reports boards whose fingerprints differ.
    pub module: u64,
    /// A new board may replace a member that has been away for this long.
    pub replace_after: Duration,
    /// The interval between checkpoints, at which the boards compare their data.
    pub compare_every: Duration,
    /// Closes all sockets and then re-executes or exits the process when this board loses the leadership,
    /// unless the process is already stopping.
    pub replace: fn(why: &str),
    /// Tests whether a data directory that failed to open belongs to a cluster member with a damaged LMDB
    /// base, which must then be copied from another board.
    pub needs_copy: fn(data: &Path) -> bool,
}

/// Runs a node until it is asked to stop.
pub fn serve(start: StartOptions, others: ClusterOptions) -> Result<(), RunError> {
    // Block the stop signals before any thread starts, so that all threads inherit the mask. Only the member
    // thread unblocks them.
    reexec::hold_signals();
    let supervisor = ServiceManager::from_environment();
    let _progress = StartTimeoutExtender::new(&supervisor);
    last_addresses::keep_in(&start.data);
    let mut metrics = start.open_metrics();
    let BoardResources { ports, store, recovered, reader, standing } =
        open::open(&start, &others, &supervisor)?;

    let reload = start.reload.clone();
    #[cfg(feature = "page")]
    let page = start.page.and_then(|address| StandbyPage::open(address, &start.data));
    // The page keeps its port when this board becomes the active one.
    let page_address = cfg_select! {
        feature = "page" => page.as_ref().map(StandbyPage::address),
        _ => None,
    };
    let start = StartOptions { page: page_address.or(start.page), ..start };
    let host_status = HostStatus { page: page_address, ..start::host_status(&recovered, &start.board) };
    let store_path = StoreHandle::default();
    let snapshots =
        SnapshotSource::new(store_path.clone(), reader.clone(), recovered.identity, start.kept.clone());

    let (mut services, board) = BoardContext::start(start, &supervisor, store_path, reader)?;
    if let Some(port) = &mut metrics {
        port.attach(&services.inboxes.main).map_err(RunError::Part)?;
    }
    let commands = Arc::clone(&board.commands);
    snapshots.kept.report_to(Box::new(move |outcome| commands.input(MemberInput::Snapshots(outcome))));

    board.start_compute(&mut services, BoardId(standing.links.board()))?;
    board.listen_to_operator(&services, reload.as_ref())?;
    let store_thread = board.spawn_store(&services, store)?;
    let member_thread = board.spawn_member(&services, &others, &recovered, standing, page_address)?;
    supervisor.ready();

    let follower = FollowerLoop::new(&board, &services, snapshots, host_status);
    let serving_page = async {
        #[cfg(feature = "page")]
        if let Some(page) = page {
            page.serve(&services.inboxes.main).await;
        }
        std::future::pending().await
    };
    let serving_http = async { match or(board.http_relay.run(), serving_page).await {} };
    let relaying = or(board.pass_clients_on(ports.as_ref()), serving_http);
    let following = or(follower.wait_for_lead(), or(relaying, board.probe_relays()));
    let elected = smol::block_on(board.executor.run(following));
    let served = match elected {
        Ok(Some(lead)) => {
            // This board's listener now accepts the clients that wait in the ports' backlogs.
            services.ports = ports;
            board.take_over(services, lead)
        }
        Ok(None) => Ok(()),
        Err(text) => Err(RunError::Part(text)),
    };
    let closed = board.stop(member_thread, &store_thread);
    served.and(closed)
}

/// What a board keeps from its start to its end, as a follower and as the leader.
struct BoardContext {
    relay: Arc<RelayState>,
    http_relay: Rc<HttpRelay>,
    /// The inbox of the member thread.
    commands: Arc<Inbox<MemberCommand>>,
    programs: Rc<ProgramRunner>,
    executor: Rc<LocalExecutor<'static>>,
    store: StoreHandle,
    reader: LmdbReader,
    application: Arc<Application>,
    data: PathBuf,
    placement: Placement,
    map_bytes: usize,
    worker_memory_bytes: u64,
}

/// What a newly elected board needs to build its node.
struct LeaderStartupState {
    up_to: u64,
    leader_context: NewLeaderContext,
    suspects: Vec<Suspect>,
    support: ClusterCapabilities,
    is_takeover: bool,
}

impl BoardContext {
    /// Starts the watchdog and the module's programs.
    fn start(
        start: StartOptions,
        supervisor: &ServiceManager,
        store: StoreHandle,
        reader: LmdbReader,
    ) -> Result<(EarlyServices, Self), RunError> {
        let application = Arc::clone(&start.application);
        let data = start.data.clone();
        let placement = Placement::new(usize::from(start.board.workers));
        let map_bytes = start::map_bytes(&start.board);
        let worker_memory_bytes = start.board.worker_memory_bytes();
        let services = EarlyServices::new(start, true, supervisor.clone())?;
        reexec::reap_children();

        let main = &services.inboxes.main;
        let executor = Rc::new(LocalExecutor::new());
        let programs = ProgramRunner::start_for_node(&application, Some(&data), &executor, main);
        let commands = Arc::<Inbox<MemberCommand>>::default();
        readiness::watch(&application, &executor, main, &commands);
        let room = RoomWatch { data: data.clone(), base: reader.clone(), base_bytes: map_bytes as u64 };
        let member = Arc::clone(&commands);
        room.start(&executor, move |room| member.input(MemberInput::Room(room)));
        let relay = RelayState::new(Arc::clone(main));
        let http_relay = Rc::new(HttpRelay::new(http_ports(&application), Arc::clone(main)));
        let board = Self {
            relay,
            http_relay,
            commands,
            programs,
            executor,
            store,
            reader,
            application,
            data,
            placement,
            map_bytes,
            worker_memory_bytes,
        };
        Ok((services, board))
    }

    fn start_compute(&self, services: &mut EarlyServices, id: BoardId) -> Result<(), RunError> {
        let commands = Arc::clone(&self.commands);
        services.start_compute(Some(id), move |report| match report {
            compute::ComputeReport::Send(messages) => commands.push(MemberCommand::Compute(messages)),
            compute::ComputeReport::Load(load) => commands.input(MemberInput::Load(load)),
        })
    }

    /// Opens the admin socket and watches for signals. The member (Raft) thread decides when the board may
    /// stop.
    fn listen_to_operator(
        &self,
        services: &EarlyServices,
        reload: Option<&ReloadCheck>,
    ) -> Result<(), RunError> {
        let commands = Arc::clone(&self.commands);
        let supervisor = services.supervisor.clone();
        let stop = move || {
            supervisor.extend();
            commands.input(MemberInput::Leave);
        };
        open_signals_and_admin(
            &self.data,
            &self.executor,
            &services.inboxes,
            stop,
            &services.supervisor,
            reload,
        )
    }

    fn spawn_store(
        &self,
        services: &EarlyServices,
        store: Store<FileDisk, LmdbBase>,
    ) -> Result<JoinHandle<()>, SpawnError> {
        let main = Arc::clone(&services.inboxes.main);
        let commands = Arc::clone(&self.commands);
        let answer = move |event| commands.input(ReplicatedInput::Store(event));
        threads::spawn_store(store, Some(&self.reader), self.store.clone(), main, answer).map_err(SpawnError)
    }

    /// Starts the member thread, and the thread that copies bases for it.
    fn spawn_member(
        &self,
        services: &EarlyServices,
        others: &ClusterOptions,
        recovered: &RecoveredState,
        standing: MemberStartupState,
        page: Option<SocketAddr>,
    ) -> Result<JoinHandle<()>, SpawnError> {
        let commands = Arc::clone(&self.commands);
        let emit = Box::new(move |output| commands.push(MemberCommand::Copier(output)));
        let copier = DatabaseCopier {
            data: self.data.clone(),
            map_bytes: self.map_bytes,
            reader: self.reader.clone(),
            emit,
        };
        let copy_jobs = copier.spawn().map_err(SpawnError)?;

        let mut settings = self.member_settings(services, others, recovered, &standing);
        settings.about.page = page;
        let router = ReportRouter::new(self, services, copy_jobs);
        let markers = Arc::clone(&services.markers);
        let journal = services.journal.clone();
        let replace_process = others.replace;
        let wiring = MemberWiring {
            inbox: Arc::clone(&self.commands),
            emit: Box::new(move |report| router.route(report)),
            replace: Box::new(move |why: &str| {
                journal.step_down();
                markers.replace();
                replace_process(why);
            }),
            store: Arc::clone(&self.store.summary),
            set_aside: exclusion_markers::set_aside(&self.data),
            names: BoardNames::read(&self.data),
            support: StoredCapabilities::read(&self.data),
        };

        let member = MemberThread::new(Member::new(now(), standing.found, settings), standing.links, wiring);
        let body = move || {
            let _guard = AbortOnPanic;
            reexec::take_signals();
            member.run();
        };
        spawn_thread("member", body).map_err(SpawnError)
    }

    fn member_settings(
        &self,
        services: &EarlyServices,
        others: &ClusterOptions,
        recovered: &RecoveredState,
        standing: &MemberStartupState,
    ) -> MemberSettings {
        let suspects = services.markers.suspects().into_iter();
        let repairs = copy::repairs(&self.data);
        let listener = self.application.listener.as_deref();

        MemberSettings {
            sessions: self.application.brokered_count(),
            wall_ms: wall_ms(),
            membership: membership::MembershipSettings {
                boards: others.boards,
                replace_after: ticks(others.replace_after),
                left_behind: standing.left_behind.clone(),
                brings: (!recovered.is_shared).then_some(recovered.identity),
                at_seconds: seconds(recovered),
                served: reexec::served(),
            },
            repairs,
            failure: reexec::failure(),
            takeovers: reexec::takeovers(),
            about: PeerInfo {
                host: sensors::host_name(),
                version: env!("CARGO_PKG_VERSION").to_owned(),
                module: others.module,
                boards: Some(others.boards as u64),
                died_on: suspects.map(|of| (of.address_hash, of.message_hash, of.ends)).collect(),
                code: Some(Vec::new()),
                repaired_ms: Some(repairs.at_ms),
                has_calls: services.journal.has_files().then_some(true),
                twin_of: standing.is_twin.then_some(BoardId(recovered.identity)),
                listener_port: listener.map(|listener| listener.port),
                listener_address: listener.and_then(|it| it.address).filter(|it| !it.is_unspecified()),
                http_ports: Some(http_ports(&self.application)).filter(|ports| !ports.is_empty()),
                ..PeerInfo::for_this_version(self.worker_memory_bytes)
            },
        }
    }

    /// Forwards the listener's MQTT clients to the active board. Returns only after a permanent failure.
    async fn pass_clients_on(&self, ports: Option<&Ports>) -> Result<Option<LeaderStartupState>, String> {
        let Some((ports, listener)) = ports.zip(self.application.listener.as_deref()) else {
            return std::future::pending().await;
        };
        Err(self.relay.run(ports, listener.connections_max).await)
    }

    /// Repeatedly tests whether the active board's ports, to which this board forwards clients, are
    /// reachable. Never returns.
    async fn probe_relays(&self) -> Result<Option<LeaderStartupState>, String> {
        if self.application.listener.is_none() && self.application.http_ports().is_empty() {
            return std::future::pending().await;
        }
        let look = || {
            let to_listener = if self.application.listener.is_some() { self.relay.leader() } else { None };
            let [_, not_passed] = self.relay.counts();
            RelayActivity {
                routes: to_listener.into_iter().chain(self.http_relay.routes()).collect(),
                not_passed: not_passed + self.http_relay.not_passed(),
            }
        };
        let report = |why| self.commands.input(MemberInput::RelayFailure(why));
        match probe(look, report).await {}
    }

    /// Builds the node and runs it. It continues where the last leader stopped, as after a crash.
    fn take_over(&self, services: EarlyServices, lead: LeaderStartupState) -> Result<(), RunError> {
        self.commands.input(MemberInput::RelayFailure(None));
        readiness::watch_modules(&self.application, &self.executor, &services.inboxes.main, &self.commands);
        readiness::watch_for_gateway(
            &self.application,
            &self.executor,
            &services.inboxes.main,
            &self.commands,
        );

        let joined = PromotionResources {
            executor: Rc::clone(&self.executor),
            programs: Rc::clone(&self.programs),
            relay: Arc::clone(&self.relay),
            http_ports: self.http_relay.take_ports(),
            commands: Arc::clone(&self.commands),
            clock: lead.leader_context.runtime.read(now()).map(ClockAnchor::start),
            suspects: lead.suspects,
            support: lead.support,
            is_takeover: lead.is_takeover,
        };

        let (answer, read) = std::sync::mpsc::sync_channel(1);
        self.store.jobs.push(StoreJob::Read { last: lead.up_to, placement: self.placement, answer });
        let (mut recovered, replayed) = read.recv().map_err(|_| RunError::StoreStopped)?;
        lead.leader_context.adopt(&mut recovered);
        let loss = "the last records that the boards confirmed may be missing";
        if lead.leader_context.is_recovered {
            log::warn!("recovered: {loss}");
        } else if lead.leader_context.is_degraded {
            log::error!("degraded: {loss}");
            self.store.jobs.push(StoreJob::Lacks(loss));
        }

        let shell =
            services.build(&mut recovered, replayed, &self.reader, self.store.clone(), Some(joined))?;
        self.commands.input(ReplicatedInput::Built);
        self.commands.input(RaftInput::Runtime { runtime_ms: Instant::now().as_millis() });
        log::info!("this board takes over after log entry {}", lead.up_to);
        shell.run()
    }

    /// Hands the leadership over, ends the programs, and closes the store.
    fn stop(&self, member_thread: JoinHandle<()>, store_thread: &JoinHandle<()>) -> Result<(), RunError> {
        self.commands.input(MemberInput::End);
        let _aborts_if_it_panics = member_thread.join();
        self.programs.end(&self.executor);
        self.store.jobs.push(StoreJob::End);
        let _left_behind = std::fs::remove_file(admin::socket_path(&self.data));
        let closed = closing::wait_for_store(store_thread);
        clock_file::note_stop(&self.data);
        closed
    }
}

/// The name and the address of each of the module's HTTP ports.
fn http_ports(application: &Application) -> Vec<(String, SocketAddr)> {
    application.http_ports().into_iter().map(|(name, address)| (name.as_str().to_owned(), address)).collect()
}
