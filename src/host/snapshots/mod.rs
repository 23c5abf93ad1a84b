//! Snapshot files: creates them on request or periodically, and restores a data directory from one.
//!
//! The process that requests a snapshot writes the file, with its own permissions. If no node runs, a thread
//! of that process reads the data directory in the node's place.
//!
//! A restored state is outdated: the node has since used further ids, which brokers and consumers have seen.
//! So [`restore`] advances the message ids and makes every session start clean.

mod bucket;
pub mod place;
mod writers;

use std::error::Error;
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fogfun_cluster::BoardId;
use fogfun_cluster::peer_info::{BoardFault, SnapshotsInfo, StoredSnapshot};
use fogfun_core::admin::{AdminRequest, Status};
use fogfun_core::connector::flink_move::{MovePhase, PHASE_KEY};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_disk::base::LmdbBase;
use fogfun_disk::files::{
    self, DirectoryError, FileDisk, OwnerError, PathError, create_directory, unless_missing,
};
use fogfun_module::{RestoreImpact, renew};
use fogfun_process::platform::platform;
use fogfun_process::spawn_thread;
use fogfun_store::audit::GroupChecksums;
use fogfun_store::{BaseWriter, LogDirectory, LogPosition, OpenError, found, set_aside};

use self::place::{Destination, DestinationError, SavedSnapshot, name_end};
use self::writers::delay_in;
use crate::node::snapshot::{IncomingSnapshot, ReadError, WAIT_MAX, spawn};
use crate::node::snapshot_status::SnapshotStatus;
use crate::node::start;
use crate::operator::admin;

/// Returns the stream of a new snapshot of a data directory, which its node writes if one runs.
pub fn request(data: &Path) -> Result<UnixStream, RequestError> {
    match ask(data)? {
        Some(stream) => Ok(stream),
        None => Ok(ask_offline(data)?),
    }
}

/// Requests a snapshot from the node; `None` if no node runs.
fn ask(data: &Path) -> Result<Option<UnixStream>, PathError> {
    let asked = admin::once_started(data, || admin::open(data, &AdminRequest::Snapshot, WAIT_MAX));
    asked.map_err(PathError::at(&admin::socket_path(data)))
}

fn ask_offline(data: &Path) -> io::Result<UnixStream> {
    let (ours, theirs) = UnixStream::pair()?;
    let data = data.to_owned();
    // Read the data directory on a separate thread. Only that thread switches to the directory's owner, so
    // this one still writes the snapshot with the caller's permissions.
    spawn(theirs, move |to| start::snapshot_offline(&data, to))?;
    Ok(ours)
}

/// Makes periodic snapshots, through the admin socket like any other client.
pub struct SnapshotTask {
    pub data: PathBuf,
    pub place: Destination,
    pub every: Duration,
    /// The number of snapshots to keep. The newest complete snapshot is always kept too.
    pub keep: usize,
}

/// What a [`SnapshotTask`] remembers from one attempt to the next.
#[derive(Default)]
struct TaskState {
    /// When this board first knew its position in the order in which the boards write snapshots.
    start: Option<Instant>,
    newest: Option<StoredSnapshot>,
    /// Whether the last attempt failed because this board did not know that position.
    lacks_cluster: bool,
}

impl SnapshotTask {
    /// Runs on its own thread until the process ends, so that a destination that hangs cannot block the node.
    pub fn spawn(self, kept: SnapshotStatus) -> io::Result<()> {
        kept.begin(self.every);
        let mut progress = TaskState::default();
        let body = move || {
            loop {
                if let Err(error) = self.take_turn(&mut progress, &kept) {
                    log::warn!("cannot create a snapshot: {error}");
                    kept.note(Err(error));
                    self.pause_after_failure(&progress);
                }
            }
        };
        spawn_thread("snapshots", body).map(drop)
    }

    /// Makes a snapshot if one is due and no other board has written it, reports the outcome, and sleeps
    /// until the next one may be due.
    fn take_turn(&self, progress: &mut TaskState, kept: &SnapshotStatus) -> Result<(), String> {
        let late = self.waits_for_others();
        progress.lacks_cluster = late.is_err();
        let Some(late) = late? else {
            kept.note(Ok(()));
            std::thread::sleep(START_POLL_INTERVAL);
            return Ok(());
        };
        let made = self.make(late, progress, kept).map_err(|error| error.to_string());
        let failure = made.as_ref().err().map(|text| text.chars().take(BoardFault::TEXT_CHARS_MAX).collect());
        kept.gossip(SnapshotsInfo { has_destination: true, failure, newest: progress.newest.clone() });
        let pause = made?;
        kept.note(Ok(()));
        self.wait(pause, late);
        Ok(())
    }

    /// Sleeps until the next attempt. If only an active board was missing, as while the containers of a Swarm
    /// start, the alarm must not outlast that.
    fn pause_after_failure(&self, progress: &TaskState) {
        let pause = self.every.min(RETRY_AFTER);
        let begin = Instant::now();
        while let Some(rest) = pause.checked_sub(begin.elapsed()) {
            std::thread::sleep(rest.min(START_POLL_INTERVAL));
            if progress.lacks_cluster && self.waits_for_others().is_ok() {
                return;
            }
        }
    }

    /// Sleeps for `pause`. Its last part, `late`, is the time that other boards get to write the snapshot
    /// before this one does. Returns early if one of those boards drops out.
    fn wait(&self, pause: Duration, late: Duration) {
        let begin = Instant::now();
        std::thread::sleep(pause.saturating_sub(late));
        while let Some(rest) = pause.checked_sub(begin.elapsed()) {
            if matches!(self.waits_for_others(), Ok(Some(delay)) if delay < late) {
                return;
            }
            std::thread::sleep(rest.min(ORDER_POLL_INTERVAL));
        }
    }

    /// Makes a snapshot, unless the newest is recent or has the current state. Returns the time until the
    /// next is due.
    fn make(
        &self,
        late: Duration,
        progress: &mut TaskState,
        kept: &SnapshotStatus,
    ) -> Result<Duration, Box<dyn Error>> {
        let since_start = progress.start.get_or_insert_with(Instant::now).elapsed();
        let Some(mut input) = ask(&self.data)? else { return Ok(START_POLL_INTERVAL) };
        let incoming = IncomingSnapshot::open(&mut input)?;
        let end = name_end(incoming.head.identity);
        let made_ms = incoming.head.made_ms;

        let mut own: Vec<String> =
            kept.watch(|| self.place.list())?.into_iter().map(|(name, _)| name).collect();
        own.retain(|name| name.ends_with(&end));
        let newest = match own.last().map(|newest| kept.watch(|| self.place.open(newest))).transpose() {
            // Another board wrote this snapshot to the shared folder under a different user id, so it is
            // unreadable. This board then follows its own schedule.
            Err(DestinationError::Failed { source, .. })
                if source.kind() == io::ErrorKind::PermissionDenied =>
            {
                None
            }
            newest => newest?,
        };
        let newest = newest.and_then(|mut newest| {
            let IncomingSnapshot { head, position, .. } = IncomingSnapshot::open(&mut *newest).ok()?;
            Some((head, position))
        });
        progress.newest = own.last().zip(newest.as_ref()).map(|(name, (head, _))| StoredSnapshot {
            name: name.clone(),
            made_ms: head.made_ms,
            writer: head.board.map(BoardId),
        });

        // If there is no snapshot yet, the first board in the order of writers makes one now. The others wait
        // their delay `late`, counted from their start.
        let rest = match &newest {
            Some((head, _)) => rest(made_ms, head.made_ms, self.every, late),
            None => late.checked_sub(since_start),
        };
        if let Some(rest) = rest.filter(|rest| !rest.is_zero()) {
            return Ok(rest);
        }
        if newest.is_some_and(|(head, position)| {
            position == incoming.position && head.lacks == incoming.head.lacks
        }) {
            return Ok(self.every);
        }

        let writer = incoming.head.board.map(BoardId);
        let made = self.place.save(incoming)?;
        progress.newest = Some(StoredSnapshot { name: made.name.clone(), made_ms, writer });

        own.retain(|name| *name != made.name);
        self.prune(own, &made)?;
        Ok(self.every)
    }

    /// Removes the oldest of the `earlier` snapshots. The new one counts towards `keep`.
    ///
    /// [Foreign](Destination::is_foreign) snapshots do not count. So files that this board cannot remove do
    /// not stop its pruning, and files with invented names displace no backup.
    fn prune(&self, earlier: Vec<String>, made: &SavedSnapshot) -> Result<(), DestinationError> {
        let (foreign, own): (Vec<String>, Vec<String>) =
            earlier.into_iter().partition(|name| self.place.is_foreign(name, &made.name));
        let mut old = own[..(own.len() + 1).saturating_sub(self.keep.max(1))].to_vec();
        let newest_old = old.last().cloned();
        if let Some(lacks) = &made.lacks {
            log::warn!("{} is incomplete: {lacks}", self.place.show(&made.name));
            self.spare_last_whole(&own, &mut old);
        }
        old.iter().try_for_each(|name| self.place.remove(name))?;

        // The directory's owner also removes what other boards have left, unless that may be the last
        // complete snapshot.
        if let Some(newest_old) = newest_old
            && made.lacks.is_none()
        {
            for name in foreign.iter().filter(|name| **name < newest_old) {
                let _not_the_owner = self.place.remove(name);
            }
        }
        Ok(())
    }

    /// Removes the newest complete snapshot in `own` from the deletion list `old`. Also keeps newer snapshots
    /// that cannot be read now, since one of them may be complete.
    fn spare_last_whole(&self, own: &[String], old: &mut Vec<String>) {
        for name in own.iter().rev() {
            let lacks = self.place.lacks(name);
            old.retain(|old| old != name || matches!(lacks, Ok(Some(_))));
            if matches!(lacks, Ok(None)) {
                return;
            }
        }
    }

    /// This board's extra delay. Boards that share a destination are staggered, so that a board writes a
    /// snapshot only if the boards before it did not. `None` while the node starts or joins.
    fn waits_for_others(&self) -> Result<Option<Duration>, String> {
        let status = admin::ask(&self.data, &AdminRequest::Status).map_err(|error| error.to_string())?;
        let Some(status) = status else { return Ok(None) };
        let cluster = Status::decode(&status).map_err(|error| error.to_string())?.node.cluster;
        cluster.map_or(Ok(Some(Duration::ZERO)), |cluster| delay_in(&cluster))
    }
}

/// Returns the time until the newest snapshot is older than `every + late`; `None` if it already is.
/// `made_ms` may be slightly in the future, because the boards' clocks differ.
fn rest(now_ms: u64, made_ms: u64, every: Duration, late: Duration) -> Option<Duration> {
    let ahead = Duration::from_millis(made_ms.saturating_sub(now_ms));
    let age = Duration::from_millis(now_ms.saturating_sub(made_ms));
    // A snapshot dated far in the future was made with a wrong clock that has since been corrected, so treat
    // it as too old.
    if ahead <= every { (every + late).checked_sub(age) } else { None }
}

/// Restores a snapshot into a data directory that has no state. No node starts after an interrupted restore,
/// and the next restore replaces its remains. `file` names the input in errors.
///
/// Until the operator accepts the loss of what is missing from the snapshot, the directory is degraded. Its
/// incomplete key groups count as damaged, so their ids are not invoked.
pub fn restore(input: &mut dyn Read, file: &str, data: &Path) -> Result<RestoreOutcome, RestoreError> {
    let incoming = IncomingSnapshot::open(input)
        .map_err(|source| RestoreError::Read { file: file.to_owned(), source })?;
    let base = data.join("base");
    let log = data.join("log");
    if base.exists() || log.exists() {
        require_no_state(data, FileDisk::open_read_only(&log).ok().as_mut())?;
    }

    create_directory(data).map_err(PathError::at(data))?;
    files::become_owner(data)?;
    let identity = incoming.head.identity;
    // Clear the Raft term and the member list, so that the restored node starts as a single board.
    let position = LogPosition { term: 0, members: Default::default(), ..incoming.position.clone() };
    let mut disk = FileDisk::open(&log)?;
    let failed = |error| RestoreError::Directory(PathError::at(data)(error));

    // Check again that the directory has no state: another process may have used it before this one got the
    // lock.
    require_no_state(data, Some(&mut disk))?;
    unless_missing(std::fs::remove_dir_all(&base)).map_err(failed)?;

    let is_set_aside = matches!(fogfun_store::identity(&mut disk), Err(OpenError::RestoreUnfinished));
    let reserved = if is_set_aside { Ok(()) } else { set_aside(&mut disk, identity) };
    let done =
        reserved.map_err(failed).and_then(|()| fill(incoming, file, &base, &position)).and_then(|restored| {
            let noted =
                restored.lacks.as_ref().map(|lacks| format!("the restored snapshot was incomplete: {lacks}"));
            found(&mut disk, identity, noted).map(|()| restored).map_err(failed)
        });

    if done.is_err() {
        // Clean up, so that the restore can be repeated.
        for directory in [&base, &log] {
            let _left_behind = std::fs::remove_dir_all(directory);
        }
    }
    done
}

/// Fails unless the directory has at most the remains of an interrupted restore. `log` is its locked log, or
/// `None` if that does not open.
fn require_no_state(data: &Path, log: Option<&mut FileDisk>) -> Result<(), RestoreError> {
    let has_none = log.is_some_and(|log| match fogfun_store::identity(log) {
        Err(OpenError::RestoreUnfinished) => true,
        // Accept a directory without manifest, base and log segments: a restore was interrupted before it
        // wrote the manifest.
        Err(OpenError::ManifestLost) => {
            !data.join("base").exists()
                && log.list().is_ok_and(|names| names.iter().all(|name| !name.starts_with("log-")))
        }
        _ => false,
    });
    if has_none {
        return Ok(());
    }
    let remedy = match platform().is_contained() {
        true => "stop the node, and restore into an empty volume",
        false => "move its `base` and `log` away, or choose another --data",
    };
    Err(RestoreError::HasState { data: data.to_owned(), remedy })
}

pub struct RestoreOutcome {
    /// Describes the data that is missing from the snapshot because its node's storage was damaged, if any.
    pub lacks: Option<String>,
    /// Whether the application was leaving for Flink, or running there, when the snapshot was made.
    pub has_moved: bool,
    pub impact: RestoreImpact,
}

fn fill(
    incoming: IncomingSnapshot<'_>,
    file: &str,
    directory: &Path,
    position: &LogPosition,
) -> Result<RestoreOutcome, RestoreError> {
    let of_base = |source| RestoreError::Base { directory: directory.to_owned(), source };
    let failed = |error: BaseError| of_base(io::Error::other(error));
    let map_bytes = start::map_bytes(&fogfun_module::BoardProfile::default());
    let (mut base, reader) = LmdbBase::open(directory, map_bytes).map_err(failed)?;
    let committed = GroupChecksums::decode(&incoming.head.sums);
    let read = incoming.read(&mut |_, part| part.put(&mut base, Some(position)).map_err(io::Error::other));
    let lacks = read.map_err(|error| match error {
        ReadError::NotTaken(source) => of_base(source),
        source => RestoreError::Read { file: file.to_owned(), source },
    })?;
    let random = files::random().map(u32::from_le_bytes).map_err(RestoreError::Entropy)?;
    let restored = GroupChecksums::decode(&reader.sums().map_err(failed)?);
    let impact = RestoreImpact::read(&reader).map_err(failed)?;
    renew(&mut base, &reader, KeyGroup::all(), random).map_err(failed)?;
    impact.store(&mut base).map_err(failed)?;
    let mut phase = Vec::new();
    reader.get(&PHASE_KEY.to_vec(), &mut phase).map_err(failed)?;
    let sum = |sums: &Option<GroupChecksums>, group| sums.as_ref().map(|sums| sums.get(group));
    base.withhold(KeyGroup::all().filter(|group| sum(&committed, *group) != sum(&restored, *group)));
    // Commit twice, because a repair may fall back on LMDB's second-to-last commit, which must therefore be
    // complete too.
    (0..2).try_for_each(|_| base.apply(&mut std::iter::empty(), Some(position))).map_err(failed)?;
    Ok(RestoreOutcome { lacks, has_moved: MovePhase::decode(&phase).has_left(), impact })
}

/// While a board waits for other boards to write a snapshot first, it checks this often whether its turn has
/// come earlier.
const ORDER_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The delay before the next attempt while the node is starting.
const START_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after a failure, unless the next snapshot is due sooner.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// Why a snapshot cannot be requested.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error(transparent)]
    Socket(#[from] PathError),
    #[error(transparent)]
    AtRest(#[from] io::Error),
}

/// Why a snapshot is not restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("{file}: {source}")]
    Read { file: String, source: ReadError },
    #[error("{data} already contains state: {remedy}")]
    HasState { data: PathBuf, remedy: &'static str },
    #[error(transparent)]
    Directory(#[from] PathError),
    #[error(transparent)]
    Owner(#[from] OwnerError),
    #[error(transparent)]
    Log(#[from] DirectoryError),
    /// LMDB may report a full disk as an I/O error.
    #[error("{directory}: {source}; is the disk full?")]
    Base { directory: PathBuf, source: io::Error },
    #[error(transparent)]
    Entropy(io::Error),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_snapshot_is_due_though_clocks_differ() {
        let hour = Duration::from_secs(3600);
        let minute = Duration::from_secs(60);
        let rest = |now_s: u64, made_s: u64, late| rest(now_s * 1000, made_s * 1000, hour, late);
        assert_eq!(rest(10_000, 10_000, Duration::ZERO), Some(hour));
        assert_eq!(rest(13_600, 10_000, minute), Some(minute), "another board writes it now");
        assert_eq!(rest(13_661, 10_000, minute), None);
        assert_eq!(
            rest(10_000, 10_300, Duration::ZERO),
            Some(hour),
            "by a board whose clock is five minutes ahead"
        );
        assert_eq!(rest(10_000, 99_999, Duration::ZERO), None, "by a clock that was wrong");
    }
}
