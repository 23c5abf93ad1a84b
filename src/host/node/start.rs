//! Starts a node on a data directory. Only this file assembles store, LMDB base, workers and node.
//!
//! ```text
//! DIR/log/        the epoch log's segments, the manifest and the lock
//! DIR/base/       the base (LMDB)
//! DIR/journal/    the past calls, for `why` and `replay`
//! DIR/notes       the invocations in progress
//! DIR/clock       runtime time by the kernel's boot clock
//! DIR/served      the versions of the programs that have served here
//! DIR/admin.sock  the admin socket
//! DIR/dev-only    exists while only `dev` has used the directory
//! ```

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use fogfun_cluster::BoardId;
use fogfun_cluster::scheduler::io::ComputeInput;
use fogfun_core::admin::status::HostStatus;
use fogfun_core::admin::wording::with_data;
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest};
use fogfun_core::state::base::BaseError;
use fogfun_core::support::ClusterCapabilities;
use fogfun_core::value::key_group::Placement;
use fogfun_disk::base::{DATA, LmdbBase, LmdbReader};
use fogfun_disk::dev_mark;
use fogfun_disk::files::{self, FileDisk, LOCK_WAIT_MAX, PathError, create_directory};
use fogfun_disk::survey::{DamageSurvey, DeploymentKind, survey};
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_engine::start::{EngineConfig, LogReplay, WorkerBlueprint};
use fogfun_engine::time::StartupClocks;
use fogfun_engine::{Engine, RoutedInput};
use fogfun_journal::Journal;
use fogfun_module::Application;
use fogfun_process::clock::{ClockAnchor, proven_wall_ms};
use fogfun_process::inbox::Inbox;
use fogfun_process::notify::{ServiceManager, StartTimeoutExtender};
use fogfun_process::platform::platform;
use fogfun_process::signals::ReloadCheck;
use fogfun_process::{SpawnError, allocator, failpoint, runtime};
use fogfun_store::{OpenError, RecoveredState, Store, StoreCommand, StoreEvent, StoreLimits};

use super::error::{MissingDataError, RunError};
use super::pause::PauseForRepairFlag;
use super::shell::{PromotionResources, Shell, ShellConfig};
use super::snapshot::{self, SnapshotSource};
use super::snapshot_status::SnapshotStatus;
use super::threads::{self, NodeWorker, StoreHandle, Teardown};
use super::view::SnapshotView;
use super::watchdog::WatchdogWaker;
use super::{aside, closing};
use crate::clock_file;
use crate::cluster::{copy, exclusion_markers};
use crate::compute::{self, ComputeHandle, ComputeReport};
use crate::connections::listener::Ports;
use crate::connections::tls::expiry::CertificateWatch;
use crate::crash_markers::{CrashMarkerFile, CrashMarkerWriter};
use crate::dev::{DevModeUsage, is_under_dev};
use crate::event::{Inboxes, ShellEvent};
use crate::operator::admin;
use crate::operator::metrics::MetricsPort;
use crate::ram;
use crate::room::RoomWatch;
use fogfun_worker::io::Broadcast;

pub struct StartOptions {
    pub application: Arc<Application>,
    pub board: fogfun_module::BoardProfile,
    pub data: PathBuf,
    pub reload: Option<ReloadCheck>,
    /// The address of the port for metrics and probes.
    pub metrics: Option<std::net::SocketAddr>,
    /// The address of the live page.
    pub page: Option<std::net::SocketAddr>,
    /// The status of periodic snapshots.
    pub kept: SnapshotStatus,
    pub compute: compute::ComputeOptions,
    /// Set if the node runs inside another program, which owns the signals and the service manager.
    pub embedded: Option<Teardown>,
}

impl StartOptions {
    /// A node without live page, metrics, periodic snapshots or helper processes.
    pub fn new(application: Arc<Application>, board: fogfun_module::BoardProfile, data: PathBuf) -> Self {
        Self {
            application,
            board,
            data,
            reload: None,
            metrics: None,
            page: None,
            kept: SnapshotStatus::default(),
            compute: compute::ComputeOptions::default(),
            embedded: None,
        }
    }

    /// Opens the port for metrics and health probes. Call this before the data is read, so that the probes
    /// are answered during recovery.
    pub(super) fn open_metrics(&self) -> Option<MetricsPort> {
        self.metrics.map(|address| MetricsPort::new(address, self.board.invocation_max()))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartPurpose {
    Serve,
    /// Answer an offline request that changes data.
    Change,
    /// Answer an offline request without writing anything.
    Read,
    /// Answer an offline `status` request. Like `Read`, but logs no warning about lost data, because the
    /// status reports that itself.
    Status,
}

/// Runs a node until a signal stops it.
pub fn serve(start: StartOptions) -> Result<(), RunError> {
    if let Ok(Some((owner, _))) = files::other_owner(&start.data) {
        let data = start.data.display();
        log::warn!(
            "{data} belongs to user {owner}, who cannot open files that root creates; run the node as that user"
        );
    }
    let data = start.data.clone();
    let pause = PauseForRepairFlag::new();
    let (shell, store) = assemble(start, StartPurpose::Serve, Some(pause.clone()))?;
    let served = shell.run();
    let closed = closing::wait_for_store(&store);
    served.and(closed).map(|()| pause.resume(&data))
}

/// Answers an admin request on a data directory without a running node, by running the state machines without
/// sockets. Also returns whether the directory has a data loss that the operator has not accepted.
///
/// A read-only request leaves the directory unchanged. For other requests, a process that runs as root first
/// switches to the user who owns the directory.
pub fn ask_offline(
    board: fogfun_module::BoardProfile,
    data: &Path,
    request: AdminRequest,
) -> Result<(String, bool), RunError> {
    let first = request.clone();
    let (line, is_degraded) = with_offline_node(board, data, &first, move |ask| ask(request))?;
    Ok((line.ok_or(RunError::NoAnswer)?, is_degraded))
}

/// Like [`ask_offline`], for a `client` that sends several requests. `request` decides whether the directory
/// is opened for writing, so no other request may need more access.
pub fn with_offline_node<T: Send + 'static>(
    board: fogfun_module::BoardProfile,
    data: &Path,
    request: &AdminRequest,
    client: impl FnOnce(&dyn Fn(AdminRequest) -> Option<String>) -> T + Send + 'static,
) -> Result<(T, bool), RunError> {
    require_data(data)?;
    let purpose = match request {
        AdminRequest::Status => StartPurpose::Status,
        request if request.only_reads() => StartPurpose::Read,
        _ => StartPurpose::Change,
    };
    if purpose == StartPurpose::Change {
        files::become_owner(data)?;
    }
    let start = StartOptions::new(Arc::new(Application::at_rest()), board, data.to_owned());
    let (shell, store) = assemble(start, purpose, None)?;
    let main = shell.inbox();
    let is_degraded = shell.is_degraded();
    let client = std::thread::spawn(move || {
        let result = client(&|request| ask_until_found(&main, request));
        main.push(ShellEvent::Stop);
        result
    });
    shell.run()?;
    // The store holds the directory's lock, which the command's next request needs.
    let _aborts_on_panic = store.join();
    client.join().ok().map(|result| (result, is_degraded)).ok_or(RunError::NoAnswer)
}

/// Returns the reply. Pages through a state listing until a page has entries, because each further offline
/// request would have to replay the log again.
fn ask_until_found(main: &Inbox<ShellEvent>, mut request: AdminRequest) -> Option<String> {
    loop {
        let answer = smol::block_on(admin::request(main, request.clone()))?;
        match (&mut request, answer) {
            (
                AdminRequest::StateList { after, .. },
                AdminAnswer::Reply(AdminReply::State { entries, next }),
            ) if entries.is_empty() && next.is_some() => *after = next,
            (_, answer) => return Some(admin::encode(answer)),
        }
    }
}

/// Returns the shell, and the store's thread, which ends after the shell has run.
pub(crate) fn assemble(
    start: StartOptions,
    purpose: StartPurpose,
    pause: Option<PauseForRepairFlag>,
) -> Result<(Shell, JoinHandle<()>), RunError> {
    let placement = Placement::new(usize::from(start.board.workers));
    let mut replayed = LogReplay::new(placement);
    let is_served = purpose == StartPurpose::Serve;
    let supervisor = if is_served && start.embedded.is_none() {
        ServiceManager::from_environment()
    } else {
        ServiceManager::default()
    };

    // Ignore a failure to bind, because the previous process may still hold the port. The listener tries
    // again when it starts, and reports the error then.
    let listener = if is_served { start.application.listener.as_ref() } else { None };
    let ports = listener.and_then(|listener| Ports::bind(listener).ok());
    let metrics = start.open_metrics();

    let mut progress = StartTimeoutExtender::new(&supervisor);
    let mut replay = |key: &[u8], value: Option<&[u8]>| {
        progress.step();
        replayed.take(key, value);
    };
    let (store, mut recovered, reader) = open_store(&start.board, &start.data, purpose, &mut replay)?;

    let found = store.status();
    if let Some(why) = &found.needs_copy
        && purpose != StartPurpose::Status
    {
        log::error!(
            "degraded: {why}; this board belongs to a cluster, and copies the state from another \
            board when you start it"
        );
    } else if let Some(lost) = found.lost()
        && purpose != StartPurpose::Status
    {
        log::error!(
            "degraded: {lost}; check your data, then run `{}`",
            with_data("fogfun doctor --accept", &start.data)
        );
    }
    if purpose == StartPurpose::Read && recovered.has_members {
        warn_of_old_copy();
    }

    let is_embedded = start.embedded.is_some();
    let mut services = EarlyServices { ports, metrics, ..EarlyServices::new(start, is_served, supervisor)? };
    services.start_compute(None, drop)?;
    if let Some(compute) = &services.compute {
        compute.push(ComputeInput::Lead { term: 0 });
    }

    let main = Arc::clone(&services.inboxes.main);
    let path = StoreHandle { pause, is_embedded, ..StoreHandle::default() };
    let shell = services.build(&mut recovered, replayed, &reader, path.clone(), None)?;
    let answered = Arc::clone(&main);
    let answer = move |event| {
        answered.push(ShellEvent::Deliver(RoutedInput::Coordinator(CoordinatorInput::Store(event))))
    };
    Ok((
        shell,
        threads::spawn_store(store, is_served.then_some(&reader), path, main, answer).map_err(SpawnError)?,
    ))
}

/// Warns only once, although a command opens the data directory for each page that it reads.
fn warn_of_old_copy() {
    static WARNING: std::sync::Once = std::sync::Once::new();
    WARNING.call_once(|| {
        log::warn!("this board of a cluster is stopped, so its values may be old: ask the active board");
    });
}

/// The parts of a node that exist before its state is read.
pub(crate) struct EarlyServices {
    start: StartOptions,
    is_served: bool,
    dev_use: DevModeUsage,
    pub(crate) supervisor: ServiceManager,
    pub(crate) journal: Journal,
    pub(crate) markers: Arc<CrashMarkerFile>,
    pub(crate) inboxes: Inboxes,
    pub(crate) watchdog: Arc<WatchdogWaker>,
    pub(crate) compute: Option<ComputeHandle>,
    pub(crate) ports: Option<Ports>,
    metrics: Option<MetricsPort>,
}

impl EarlyServices {
    pub(crate) fn new(
        start: StartOptions,
        is_served: bool,
        supervisor: ServiceManager,
    ) -> Result<Self, RunError> {
        let dev_use = DevModeUsage::new(&start.data);
        if is_served && !is_under_dev() {
            dev_mark::remove(&start.data).map_err(PathError::at(&start.data))?;
        }
        if is_served
            && !start.application.is_dry
            && let Some(warning) = ram::warning(&start.data)
        {
            log::warn!("{warning}");
        }

        let markers = if is_served {
            let runtime =
                if start.embedded.is_none() { runtime::directory(&start.data) } else { start.data.clone() };
            CrashMarkerFile::open(&runtime)
                .map_err(|source| RunError::Notes { directory: runtime, source })?
        } else {
            CrashMarkerFile::at_rest()
        };

        let workers = usize::from(start.board.workers);
        let inboxes = Inboxes::new(workers);
        let own = Arc::clone(&markers);
        let watched = supervisor.clone();
        let woken = inboxes.clone();
        let bound = start.board.invocation_max();
        let (watchdog, thread) = WatchdogWaker::start(own, workers, bound, watched, move || woken.wake_up())
            .map_err(SpawnError)?;
        if let Some(teardown) = &start.embedded {
            let watchdog = Arc::clone(&watchdog);
            teardown.defer(move || watchdog.end(thread));
        }

        Ok(Self {
            journal: Journal::new(
                &start.data,
                start.board.journal_bytes,
                start.application.specification.renames(),
            ),
            start,
            is_served,
            dev_use,
            supervisor,
            markers,
            inboxes,
            watchdog,
            compute: None,
            ports: None,
            metrics: None,
        })
    }

    /// Starts the compute thread if `--compute` asks for helper processes. `board` is `None` outside a
    /// cluster.
    pub(crate) fn start_compute(
        &mut self,
        board: Option<BoardId>,
        report: impl Fn(ComputeReport) + Send + 'static,
    ) -> Result<(), RunError> {
        let main = Arc::clone(&self.inboxes.main);
        let limit = self.start.board.invocation_max();
        let answer = move |answers| main.push(ShellEvent::Computed(answers));
        let spawned = ComputeHandle::spawn(&self.start.compute, board, limit, answer, report);
        self.compute = spawned.map_err(RunError::Compute)?;
        Ok(())
    }

    /// Builds the node, its workers and the shell from the recovered state.
    pub(crate) fn build(
        self,
        recovered: &mut RecoveredState,
        replayed: LogReplay,
        reader: &LmdbReader,
        store: StoreHandle,
        member: Option<PromotionResources>,
    ) -> Result<Shell, RunError> {
        reader.distrust();
        let last_stamp = recovered.time;
        let (clock, readings) = self.resume_clock(recovered, member.as_ref());
        let has_lost_downtime = self.is_served && readings.has_lost_downtime(last_stamp);

        let Self { start, is_served, markers, inboxes, watchdog, .. } = self;
        let StartOptions {
            application,
            board,
            data,
            reload,
            metrics: _,
            page,
            kept,
            compute: options,
            embedded,
        } = start;
        let placement = Placement::new(usize::from(board.workers));
        let connector_workers =
            application.connectors().iter().map(|config| placement.owner_of(config.home_id())).collect();
        let mut suspects = markers.suspects();
        suspects.extend(member.iter().flat_map(|joined| &joined.suspects));
        let support =
            member.as_ref().map_or(ClusterCapabilities::newest(board.sizes()), |joined| joined.support);

        if support.is_short_of_room {
            inboxes.main.push(ShellEvent::Deliver(RoutedInput::EveryWorker(Broadcast::Support(support))));
        }
        let room =
            RoomWatch { data: data.clone(), base: reader.clone(), base_bytes: board.mapped_base_bytes() };

        let config = ShellConfig {
            room: member.is_none().then_some(room),
            connector_workers,
            sizes: board.sizes(),
            application: Arc::clone(&application),
            boot: entropy()?,
            is_clock_synchronised: readings.wall_ms.is_some(),
            journal: self.journal,
            data: is_served.then_some(data),
            host_status: host_status(recovered, &board),
            certificates: CertificateWatch::start(application.certificate_files()),
            dev_use: self.dev_use,
            supervisor: self.supervisor,
            is_embedded: embedded.is_some(),
            reload,
            metrics: self.metrics,
            page,
            ports: self.ports,
            snapshots: SnapshotSource::new(store.clone(), reader.clone(), recovered.identity, kept),
            compute: self.compute,
            member,
        };

        let of_listener = application.listener.as_ref().map_or(0, |listener| listener.memory_bytes);
        let mut limits = board.worker_limits(of_listener);
        limits.sizes = support.sizes.within(limits.memory_bytes);
        let engine_config = EngineConfig {
            application,
            placement,
            limits,
            features: support.features,
            pause: embassy_time::Duration::from_millis(board.epoch_pause_ms),
            late: embassy_time::Duration::from_millis(board.late_cut_ms()),
            epoch_age: embassy_time::Duration::from_micros(board.epoch_age_us),
            seed: entropy()?,
            suspects,
            compute: options.mode,
            is_served,
        };

        let coordinator = engine_config.coordinator(recovered, clock.now());
        let mut builds = engine_config.workers(recovered, replayed).map(|seed| {
            let index = seed.index();
            let base = reader.clone();
            let markers = markers.writer_for(seed.index()).with_clock(*clock);
            let build = move |now| -> Result<NodeWorker, String> {
                let mut worker = build_worker(seed, now, base, markers)?;
                if has_lost_downtime {
                    worker.report_lost_downtime();
                }
                Ok(worker)
            };
            (index, build)
        });
        let Some((_, first)) = builds.next() else { unreachable!("a board has a worker at least") };

        for (index, build) in builds {
            let thread = threads::spawn_worker(
                index,
                inboxes.clone(),
                Arc::clone(&clock),
                Arc::clone(&watchdog),
                build,
            )
            .map_err(SpawnError)?;
            if let Some(teardown) = &embedded {
                let inboxes = inboxes.clone();
                teardown.defer(move || {
                    inboxes.close();
                    let _aborts_on_panic = thread.join();
                });
            }
        }

        // Worker 0 is built here while the other workers are built on their threads.
        let board = Engine { coordinator, workers: vec![first(clock.now()).map_err(RunError::Part)?] };
        allocator::return_free_pages();
        Ok(Shell::new(config, clock, board, watchdog, inboxes, store))
    }

    /// Starts the process's clock where runtime time left off. Also returns the readings that it has used.
    fn resume_clock(
        &self,
        recovered: &mut RecoveredState,
        member: Option<&PromotionResources>,
    ) -> (Arc<ClockAnchor>, StartupClocks) {
        let saved = clock_file::read(&self.start.data, recovered.identity);
        let wall_ms = proven_wall_ms();
        let of_cluster = member.and_then(|joined| joined.clock).map(|clock| clock.now());
        let readings = StartupClocks { continued: of_cluster.or(saved.continued), wall_ms, ..saved };

        let clock = Arc::new(ClockAnchor::start(readings.resume(&mut recovered.time)));
        if self.is_served {
            clock_file::save(&self.start.data, recovered.identity, *clock, recovered.time.proven);
        }
        ClockAnchor::install(Arc::clone(&clock));
        (clock, readings)
    }
}

fn build_worker(
    seed: WorkerBlueprint,
    now: embassy_time::Instant,
    base: LmdbReader,
    markers: CrashMarkerWriter,
) -> Result<NodeWorker, String> {
    let mut worker = seed.build(now, base, markers).map_err(|error| cannot_start(&error))?;
    worker.start_journal();
    Ok(worker)
}

/// Opens the data directory of a cluster member.
pub fn open_shared(
    board: &fogfun_module::BoardProfile,
    data: &Path,
) -> Result<(Store<FileDisk, LmdbBase>, RecoveredState, LmdbReader), RunError> {
    let failed = PathError::at(data);
    create_directory(data).map_err(failed)?;
    let mut locked = FileDisk::open_waiting(&data.join("log"), LOCK_WAIT_MAX)?;
    aside::settle(data, &mut locked).map_err(failed)?;
    exclusion_markers::settle(data).map_err(failed)?;
    copy::settle(data, map_bytes(board)).map_err(failed)?;
    drop(locked);
    open_to_write(board, data, LOCK_WAIT_MAX, |disk, base, limits, entropy| {
        // Keep a replicated log short, because a standby must replay it before it can take over.
        let shared_bytes_max = SHARED_LOG_BYTES_MAX.max(board.sizes().body_bytes as u64);
        let log_bytes_max = limits.log_bytes_max.min(shared_bytes_max);
        Store::open_shared(disk, base, StoreLimits { log_bytes_max, ..limits }, entropy)
    })
}

/// The most bytes of a replicated log that are not yet folded into the LMDB base, unless the limit on a
/// function's reply is higher. More slows a failover; less causes more folds.
const SHARED_LOG_BYTES_MAX: u64 = 8 * 1024 * 1024;

fn open_store(
    board: &fogfun_module::BoardProfile,
    data: &Path,
    purpose: StartPurpose,
    replay: &mut dyn FnMut(&[u8], Option<&[u8]>),
) -> Result<(Store<FileDisk, LmdbBase>, RecoveredState, LmdbReader), RunError> {
    if matches!(purpose, StartPurpose::Serve | StartPurpose::Change) {
        // An offline command does not wait for the lock: if a node runs, that node answers.
        let wait_max = if purpose == StartPurpose::Serve { LOCK_WAIT_MAX } else { Duration::ZERO };
        let (store, recovered, reader) =
            open_to_write(board, data, wait_max, |disk, base, limits, entropy| {
                Store::open(disk, base, limits, entropy, replay)
            })?;
        // On a full disk, a node waits for free space, but an offline command must exit.
        if let Some(error) = &recovered.disk_full
            && purpose == StartPurpose::Change
        {
            return Err(RunError::DiskFull { data: data.to_owned(), why: error.clone() });
        }
        return Ok((store, recovered, reader));
    }
    // Open the log first, because its lock also protects the LMDB base.
    let disk = FileDisk::open_read_only(&data.join("log"))?;
    let opened = LmdbBase::open_read_only(&data.join("base"), map_bytes(board));
    let (base, reader) = opened.map_err(|source| RunError::Base { data: data.to_owned(), source })?;
    let opened = Store::open_read_only(disk, base, store_limits(board, &reader), replay);
    let (store, recovered) = opened.map_err(|source| RunError::Store { data: data.to_owned(), source })?;
    Ok((store, recovered, reader))
}

fn open_to_write(
    board: &fogfun_module::BoardProfile,
    data: &Path,
    wait_max: Duration,
    open: impl FnOnce(
        FileDisk,
        LmdbBase,
        StoreLimits,
        u64,
    ) -> Result<(Store<FileDisk, LmdbBase>, RecoveredState), OpenError>,
) -> Result<(Store<FileDisk, LmdbBase>, RecoveredState, LmdbReader), RunError> {
    create_directory(data).map_err(PathError::at(data))?;
    allocator::return_large_buffers();
    let disk = FileDisk::open_waiting(&data.join("log"), wait_max)?;
    // Opening creates a missing base. A failed start removes it again.
    let base = data.join("base");
    let file = base.join(DATA);
    let is_made = std::fs::metadata(&file).map_or(true, |found| found.len() == 0);
    let (base, reader) = LmdbBase::open(&base, map_bytes(board))
        .map_err(|source| RunError::Base { data: data.to_owned(), source })?;
    let opened = open(disk, base, store_limits(board, &reader), entropy()?);
    if opened.is_err() && is_made {
        let _not_there = std::fs::remove_file(&file);
    }
    let (store, recovered) = opened.map_err(|source| RunError::Store { data: data.to_owned(), source })?;
    Ok((store, recovered, reader))
}

pub fn store_limits(board: &fogfun_module::BoardProfile, base: &LmdbReader) -> StoreLimits {
    // A fold may dirty one page per key, and LMDB never frees those. Limit those pages to an eighth of the
    // memory.
    let fold_keys = u64::from(board.fold_keys).min(board.memory_bytes / 8 / base.page_bytes());
    StoreLimits {
        segment_bytes: u32::try_from(board.segment_bytes).unwrap_or(u32::MAX),
        log_bytes_max: board.log_bytes_max,
        fold_keys: usize::try_from(fold_keys).unwrap_or(usize::MAX),
        compression: board.log_compression(),
    }
}

/// Writes a snapshot of a directory without a running node. Folds the log into the LMDB base first, as the
/// next start would, but leaves a directory that needs a repair unchanged.
///
/// A replicated log is folded into the LMDB base only if this board has left the cluster: a member alone
/// cannot tell which entries are committed.
pub(crate) fn snapshot_offline(data: &Path, to: &mut dyn std::io::Write) -> Result<(), Box<dyn Error>> {
    require_data(data)?;
    files::become_owner(data)?;
    let board = fogfun_module::BoardProfile::default();
    let surveyed = FileDisk::open_read_only(&data.join("log")).map(|mut disk| survey(data, &mut disk));
    if let Ok(Ok(DamageSurvey { salvage: Some(_), boards: DeploymentKind::One, .. })) = surveyed {
        let (store, recovered, base) = open_store(&board, data, StartPurpose::Read, &mut |_, _| ())?;
        let view = SnapshotView { base, pending: store.pending_fold() };
        return Ok(snapshot::write(&view, recovered.identity, store.status().lost(), to)?);
    }
    let (mut store, recovered, reader) = match exclusion_markers::is_outside(data) {
        true => open_to_write(&board, data, Duration::ZERO, Store::open_shared)?,
        false => open_store(&board, data, StartPurpose::Change, &mut |_, _| ())?,
    };
    while !store.is_folded(store.synced()) {
        if let StoreEvent::NotFolded { text } = store.handle(StoreCommand::Fold) {
            return Err(text.into());
        }
    }
    threads::close(&mut store);
    let held = reader.hold()?;
    let lacks = store.status().lost();
    // Release the directory's lock now, so that a node can start while the snapshot is written.
    drop(store);
    Ok(snapshot::write(&held.into(), recovered.identity, lacks, to)?)
}

pub fn map_bytes(board: &fogfun_module::BoardProfile) -> usize {
    usize::try_from(board.mapped_base_bytes()).unwrap_or(usize::MAX)
}

pub fn require_data(data: &Path) -> Result<(), MissingDataError> {
    let path = data.to_owned();
    match data.join("log").metadata() {
        Ok(log) if log.is_dir() => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            Err(MissingDataError::Denied(path))
        }
        _ if data.join("base").is_dir() => Err(MissingDataError::LogLost(path)),
        _ if data.is_dir() => Err(MissingDataError::Unused(path)),
        _ => Err(MissingDataError::Missing(path)),
    }
}

fn cannot_start(error: &BaseError) -> String {
    match error {
        BaseError::Damaged { .. } => format!("{error}; `fogfun doctor --accept` rebuilds the database"),
        error => error.to_string(),
    }
}

pub fn host_status(recovered: &RecoveredState, board: &fogfun_module::BoardProfile) -> HostStatus {
    HostStatus {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        pid: std::process::id().into(),
        platform: platform(),
        board_workers: board.workers.into(),
        identity: format!("{:016x}", recovered.identity),
        damaged_entries: recovered.damaged_entries,
        failpoints: failpoint::IS_BUILT_IN,
        ..HostStatus::default()
    }
}

pub fn entropy() -> Result<u64, PathError> {
    files::random().map(u64::from_le_bytes).map_err(PathError::at(Path::new("/dev/urandom")))
}
