//! Opens what a board of a cluster needs before it starts a thread: ports, data directory and links to the
//! other boards.

use std::path::Path;
use std::time::Duration;

use fogfun_cluster::peer_info::PeerInfo;
use fogfun_cluster::{BoardId, MemberStart, Members};
use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::reasons::Exclusion;
use fogfun_core::backoff::ticks;
use fogfun_disk::base::{DATA, LmdbBase, LmdbReader};
use fogfun_disk::files::{FileDisk, PathError};
use fogfun_process::clock::wall_ms;
use fogfun_process::notify::ServiceManager;
use fogfun_store::coverage::LogCoverageReader;
use fogfun_store::part::truncate_contradicted;
use fogfun_store::{BaseWriter, RecoveredState, Store};

use super::ClusterOptions;
use crate::cluster::copy;
use crate::cluster::exclusion_markers::{self, LEFT_BEHIND, TWIN};
use crate::cluster::links::{DataDirectoryConflict, PeerLinks};
use crate::cluster::member::rescue::fetch_base;
use crate::connections::listener::Ports;
use crate::node::aside;
use crate::node::error::RunError;
use crate::node::start::{self, StartOptions, entropy};

pub(super) struct BoardResources {
    /// The listener's ports, if the module has the listener.
    pub(super) ports: Option<Ports>,
    pub(super) store: Store<FileDisk, LmdbBase>,
    pub(super) recovered: RecoveredState,
    pub(super) reader: LmdbReader,
    pub(super) standing: MemberStartupState,
}

/// This board's links to its peers, its Raft state, and whether it may take part in the cluster, as
/// determined at startup.
pub(super) struct MemberStartupState {
    pub(super) links: PeerLinks,
    pub(super) found: MemberStart,
    /// Why the board must not serve, if so.
    pub(super) left_behind: Option<Exclusion>,
    /// Whether the board stays out because another one runs with the same identity.
    pub(super) is_twin: bool,
}

pub(super) fn open(
    start: &StartOptions,
    others: &ClusterOptions,
    supervisor: &ServiceManager,
) -> Result<BoardResources, RunError> {
    let listener = start.application.listener.as_deref();
    let early = listener.and_then(|listener| Ports::bind(listener).ok());
    let (mut store, recovered, reader) = open_store(start, others, supervisor)?;
    // Bind the ports again if the first attempt failed: the previous process may have held them until it
    // released the data directory.
    let ports = listener
        .map(|listener| early.map_or_else(|| Ports::bind(listener), Ok))
        .transpose()
        .map_err(RunError::Part)?;
    copy::end_alarm(&start.data, &mut store).map_err(PathError::at(&start.data))?;

    let (links, left_behind) = open_links(&mut store, &recovered, others, &start.data)?;
    truncate_contradicted(&mut store)?;
    let mut found =
        MemberStart::new(&recovered, store.shared_log(), entropy()?).ok_or(RunError::NewerMembers)?;
    if found.raft.lost_end.is_some() {
        log::warn!("log-damaged: this board lost log entries, and fetches them again from the active board");
    }
    // Use the peer links' board id for Raft and gossip. On a board that is barred as a duplicate, this id is
    // random, so that its gossip does not overwrite that of the board with the real id.
    found.raft.id = BoardId(links.board());
    let is_twin = left_behind.is_some() && start.data.join(TWIN).exists();
    found.checkpoint_every = ticks(others.compare_every);

    let standing = MemberStartupState { links, found, left_behind, is_twin };
    Ok(BoardResources { ports, store, recovered, reader, standing })
}

/// Opens the store. If that fails because the log is lost or the LMDB base is damaged, repairs the directory,
/// usually with a copy of another board's base, and tries again.
fn open_store(
    start: &StartOptions,
    others: &ClusterOptions,
    supervisor: &ServiceManager,
) -> Result<(Store<FileDisk, LmdbBase>, RecoveredState, LmdbReader), RunError> {
    let why = match start::open_shared(&start.board, &start.data) {
        Ok(opened) => return Ok(opened),
        Err(why) => why,
    };
    let is_log_lost = FileDisk::open_read_only(&start.data.join("log"))
        .is_ok_and(|mut log| LogCoverageReader::read(&mut log).is_ok_and(|log| log.is_lost()));
    if is_log_lost {
        replace_lost_log(start, others, supervisor, why)?;
    } else if (others.needs_copy)(&start.data) {
        log::warn!("{}: {why}", AlarmKind::BaseDamaged);
        let mut locked = FileDisk::open(&start.data.join("log"))?;
        fetch_copy(start, others, supervisor, &mut locked)
            .map_err(|error| RunError::NoCopyForBase(Box::new(error)))?;
    } else {
        return Err(why);
    }
    start::open_shared(&start.board, &start.data)
}

/// Prepares a directory that has lost its log, and failed to open with the error `why`. It would have opened
/// if it still had both its identity and a base with the member list, so one of these is missing too.
fn replace_lost_log(
    start: &StartOptions,
    others: &ClusterOptions,
    supervisor: &ServiceManager,
    why: RunError,
) -> Result<(), RunError> {
    let mut locked = FileDisk::open(&start.data.join("log"))?;
    if fogfun_store::identity(&mut locked).is_ok() {
        log::warn!("{}: this board has no log, and asks the other boards for a copy", AlarmKind::LogDamaged);
        return fetch_copy(start, others, supervisor, &mut locked)
            .map_err(|error| RunError::NoCopyForLog(Box::new(error)));
    }
    let directory = start.data.join("base");
    if !directory.join(DATA).exists() {
        return Err(why);
    }
    let base = LmdbBase::open_read_only(&directory, start::map_bytes(&start.board));
    let position = base.and_then(|(base, _)| base.position()).ok().flatten();
    if position.is_none_or(|position| position.members.is_empty()) {
        return Err(RunError::MembershipUnknown(Box::new(why)));
    }
    Ok(aside::begin_anew(&start.data).map_err(PathError::at(&start.data))?)
}

/// Copies the LMDB base from a board whose cluster has this board as a voter. The copy is installed when the
/// data directory is next opened.
fn fetch_copy(
    start: &StartOptions,
    others: &ClusterOptions,
    supervisor: &ServiceManager,
    locked: &mut FileDisk,
) -> Result<(), RunError> {
    let own = BoardId(fogfun_store::identity(locked).map_err(RunError::Log)?);
    let links = PeerLinks::open(&others.key, entropy()?, entropy()?, others.port, &others.peers)
        .map_err(RunError::Part)?;
    let begins = LogCoverageReader::read(locked).and_then(|mut log| log.beginning());
    // If this board has no log, the copy must include at least log entry 1, which lists the members.
    let begins = begins.map_err(RunError::Log)?.unwrap_or(1);
    let map_bytes = start::map_bytes(&start.board);
    let folded = begins.max(copy::folded(&start.data.join("base"), map_bytes));
    let version = PeerInfo::for_this_version(start.board.worker_memory_bytes());
    let about = PeerInfo { folded, module: others.module, ..version };
    supervisor.extend();
    fetch_base(links, own, about, &start.data, map_bytes, || supervisor.extend())?;
    log::warn!("this board has copied another board's state");
    Ok(())
}

/// Opens the links to the other boards, and checks whether one runs on a copy of this board's data. Also
/// returns why the board must not serve, if so. Converts the store of a board that ran alone into a
/// replicated one.
fn open_links(
    store: &mut Store<FileDisk, LmdbBase>,
    recovered: &RecoveredState,
    others: &ClusterOptions,
    data: &Path,
) -> Result<(PeerLinks, Option<Exclusion>), RunError> {
    let open = |board| {
        PeerLinks::open(&others.key, board, entropy()?, others.port, &others.peers).map_err(RunError::Part)
    };
    let mut links = open(recovered.identity)?;

    let behind = data.join(LEFT_BEHIND);
    let mut left_behind = std::fs::read_to_string(&behind).ok().map(Exclusion::from);
    if left_behind.is_none() {
        let (brings, wait_max) = match recovered.is_shared {
            true => (None, CLONE_CHECK_TIME_MAX),
            false => (Some(recovered.identity), FIRST_CLONE_CHECK_TIME_MAX),
        };
        links.join(
            MemberStart::new(recovered, store.shared_log(), 0).ok_or(RunError::NewerMembers)?.cluster(),
        );
        left_behind = match links.check_for_clones(brings, wait_max) {
            Some(DataDirectoryConflict::Twin { why }) => {
                exclusion_markers::note_twin(data, &why);
                Some(Exclusion::MayHaveOwnData(why))
            }
            Some(DataDirectoryConflict::Cluster { why }) => {
                exclusion_markers::note(&behind, &why);
                Some(Exclusion::MayHaveOwnData(why))
            }
            None => None,
        };
    }
    if left_behind.is_some() {
        // Use a random board id, so that peers do not confuse this board with its duplicate.
        drop(links);
        return Ok((open(entropy()?)?, left_behind));
    }

    if !recovered.is_shared {
        // Check the whole LMDB base before this board founds a cluster. A cluster member cannot rebuild a
        // damaged base, and no other board could copy it.
        store.audit(usize::MAX);
        if let Some(damage) = store.status().damaged {
            return Err(RunError::FounderDamaged { damage });
        }
        let members = Members::founder(BoardId(recovered.identity), recovered.entry, seconds(recovered));
        store
            .share(members.encode().into())
            .map_err(|source| RunError::Share { data: data.to_owned(), source })?;
        log::info!("this board ran alone and now starts a cluster: the other boards will copy its state");
    }
    Ok((links, None))
}

/// Returns the Unix time in seconds, but no earlier than the last wall time in the log, because a clock
/// without a battery starts in 1970.
pub(super) fn seconds(recovered: &RecoveredState) -> u32 {
    let at_ms = wall_ms().max(recovered.time.proven.map_or(0, |(_, wall_ms)| wall_ms));
    u32::try_from(at_ms / 1000).unwrap_or(u32::MAX)
}

/// How long the startup check for duplicates of this board waits for boards that do not answer. A duplicate
/// that answers later is detected then.
const CLONE_CHECK_TIME_MAX: Duration = Duration::from_millis(500);
/// How long the startup check for duplicates of this board waits when a board that ran alone first brings its
/// data into a cluster.
const FIRST_CLONE_CHECK_TIME_MAX: Duration = Duration::from_secs(3);
