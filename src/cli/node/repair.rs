//! `fogfun doctor --accept` on a data directory without a running node: rebuilds a damaged database, gives up
//! a lost write-ahead log, and ends the degraded state.
//!
//! ```text
//! base/data.mdb ─ salvage ─▶ base.rebuilt/data.mdb ─ rename ─▶ base/data.mdb
//!       └─ link ─▶ damaged-TIME/data.mdb, beside damaged-TIME/lost.txt
//! ```
//! The rename comes last, so a power cut leaves the damaged database or the new one, and the command can be
//! repeated. A board of a cluster is never rebuilt: its database would differ from those of the other boards.

use std::error::Error;
use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fogfun_core::value::key_group::KeyGroup;
use fogfun_disk::base::{DATA, LmdbBase};
use fogfun_disk::files::{
    self, DirectoryError, FileDisk, OwnerError, PathError, private, sync_directory, unless_missing,
};
use fogfun_disk::salvage::{Salvage, SalvageError};
use fogfun_disk::survey::{DamageSurvey, DeploymentKind, survey};
use fogfun_host::node::error::MissingDataError;
use fogfun_host::node::{start, threads};
use fogfun_module::BoardProfile;
use fogfun_module::renew;
use fogfun_process::clock::{utc, wall_ms};
use fogfun_store::{BaseWriter, Store, give_up_log};

/// What `doctor` finds in the database of a stopped node.
pub(crate) enum DatabaseCondition {
    Sound,
    /// The LMDB base is damaged, and [`accept`] can rebuild it. Holds the descriptions of what would be lost.
    Repairable(Vec<String>),
    /// The database is damaged, and the board needs a copy from the other boards.
    NeedsCopy,
    /// No segment of the log is left.
    LogLost,
}

/// The data loss that the operator has accepted with `doctor --accept`.
pub(crate) struct AcceptedDamage {
    /// The description of the losses that the store itself had recorded.
    pub(crate) lost: Option<String>,
    pub(crate) rebuilt: Option<DatabaseRebuildPaths>,
}

pub(crate) struct DatabaseRebuildPaths {
    /// The directory in which the damaged database file is kept.
    pub(crate) kept: PathBuf,
    /// The file that lists the losses; `None` if nothing is lost.
    pub(crate) list: Option<PathBuf>,
}

/// Reads the whole database and changes nothing. Damaged data cannot crash the process.
pub(crate) fn examine(data: &Path) -> Result<DatabaseCondition, ExamineError> {
    if !data.join("log").exists() && data.join("base").is_dir() {
        return Ok(DatabaseCondition::LogLost);
    }
    let mut disk = FileDisk::open_read_only(&data.join("log"))?;
    Ok(match survey(data, &mut disk)? {
        DamageSurvey { is_log_lost: true, .. } => DatabaseCondition::LogLost,
        DamageSurvey { salvage: None, .. } => DatabaseCondition::Sound,
        DamageSurvey { boards: DeploymentKind::Several, .. } => DatabaseCondition::NeedsCopy,
        DamageSurvey { salvage: Some(salvage), .. } => DatabaseCondition::Repairable(salvage.losses()),
    })
}

/// Whether the database is damaged, or the log is lost.
pub(crate) fn is_damaged(data: &Path) -> bool {
    examine(data).is_ok_and(|condition| !matches!(condition, DatabaseCondition::Sound))
}

/// Whether the database is damaged, and other boards have the state.
pub(crate) fn needs_copy(data: &Path) -> bool {
    matches!(examine(data), Ok(DatabaseCondition::NeedsCopy))
}

/// Rebuilds the database if it is damaged, and accepts all data loss. Waits up to `wait_max` for a node to
/// stop.
pub(crate) fn accept(data: &Path, wait_max: Duration) -> Result<AcceptedDamage, AcceptError> {
    if !data.join("base").is_dir() {
        start::require_data(data)?;
    }
    files::become_owner(data)?;
    let failed = |source: Box<dyn Error>| AcceptError::Storage { data: data.to_owned(), source };
    let mut disk = lock(data, wait_max)?;
    let DamageSurvey { salvage, boards, is_log_lost, degraded } =
        survey(data, &mut disk).map_err(|error| failed(error.into()))?;

    let without_log = || AcceptError::LogOfMemberLost(data.to_owned());
    let mut outdated: Vec<KeyGroup> = salvage.iter().flat_map(Salvage::doubtful_groups).collect();
    let rebuilt = match (salvage, boards) {
        (_, DeploymentKind::Several) if is_log_lost => return Err(without_log()),
        (None, _) => None,
        (Some(_), DeploymentKind::Several) => {
            return Err(AcceptError::BaseOfMemberDamaged(data.to_owned()));
        }
        (Some(salvage), DeploymentKind::One) => Some(rebuild(data, &salvage).map_err(|error| {
            let _left_behind = fs::remove_dir_all(data.join(REBUILT));
            AcceptError::Rebuild { data: data.to_owned(), source: error }
        })?),
    };

    let board = BoardProfile::default();
    let opened = LmdbBase::open(&data.join("base"), start::map_bytes(&board));
    let (base, reader) = opened.map_err(|error| failed(error.into()))?;
    if is_log_lost {
        let position = base.position().map_err(|error| failed(error.into()))?.unwrap_or_default();
        if !position.members.is_empty() {
            return Err(without_log());
        }
        give_up_log(&mut disk, &position, start::entropy()?).map_err(|error| failed(error.into()))?;
    }

    let limits = start::store_limits(&board, &reader);
    let entropy = start::entropy()?;
    let opened = match boards {
        DeploymentKind::One => Store::open(disk, base, limits, entropy, &mut |_, _| ()),
        DeploymentKind::Several => Store::open_shared(disk, base, limits, entropy),
    };
    let (mut store, recovered) = opened.map_err(|error| failed(error.into()))?;

    let mut status = store.status();
    // The rebuild's list of losses is more precise than the store's own damage report, so that is dropped.
    status.damaged.take_if(|_| rebuilt.as_ref().is_some_and(|rebuilt| rebuilt.list.is_some()));
    let lost = status.lost();
    let is_log_damaged = recovered.damaged_entries > 0 && store.shared_log().lost_end.is_some();
    if lost.is_none() && is_log_damaged {
        return Err(AcceptError::LogOfMemberDamaged(data.to_owned()));
    }

    if recovered.degraded != degraded {
        // No node has started since this loss, so the brokers' sessions are ahead of the store.
        outdated = KeyGroup::all().collect();
    }
    if !outdated.is_empty() {
        // Message ids are advanced and sessions restarted, or new records would be taken for duplicates. The
        // rebuild has done so too, but the log may have newer values of the same keys.
        let random = files::random().map(u32::from_le_bytes).map_err(|error| failed(error.into()))?;
        let renewed = store.fold_all().and_then(|base| renew(base, &reader, outdated.into_iter(), random));
        renewed.map_err(|error| failed(error.into()))?;
    }

    store.forget_damage().and_then(|()| store.accept_degraded()).map_err(|error| failed(error.into()))?;
    threads::close(&mut store);
    Ok(AcceptedDamage { lost, rebuilt })
}

/// What to do about a damaged database or log on a board of a cluster.
pub(crate) fn advice_for_member(data: &Path) -> String {
    let data = data.display();
    format!(
        "this board belongs to a cluster: start it on {data} while the other boards run, and it copies the \
         data from them automatically. If it does not, start it with an empty data directory"
    )
}

fn lock(data: &Path, wait_max: Duration) -> Result<FileDisk, DirectoryError> {
    let begin = Instant::now();
    loop {
        match FileDisk::open(&data.join("log")) {
            Err(DirectoryError::InUse { .. }) if begin.elapsed() < wait_max => std::thread::sleep(LOCK_PAUSE),
            locked => return locked,
        }
    }
}

fn rebuild(data: &Path, salvage: &Salvage) -> Result<DatabaseRebuildPaths, SalvageError> {
    let base = data.join("base");
    let new = data.join(REBUILT);
    unless_missing(fs::remove_dir_all(&new))?;
    let losses = salvage.losses();
    fill(&new, salvage, &losses)?;
    let kept = create_numbered(data, &format!("damaged-{}", utc(wall_ms())))?;
    let list = (!losses.is_empty()).then(|| kept.join(LIST));
    list.iter().try_for_each(|list| fs::rename(new.join(LIST), list))?;
    // Keeps the damaged file through a hard link, or through a rename on FAT, which has no links.
    let damaged = base.join(DATA);
    let aside = kept.join(DATA);
    unless_missing(fs::hard_link(&damaged, &aside).or_else(|_| fs::rename(&damaged, &aside)))?;
    sync_directory(&kept)?;
    files::create_directory(&base)?;
    fs::rename(new.join(DATA), damaged)?;
    sync_directory(&base)?;
    fs::remove_dir_all(&new)?;
    Ok(DatabaseRebuildPaths { kept, list })
}

/// Writes the rebuilt LMDB base and the list of losses into `directory`, and syncs both.
fn fill(directory: &Path, salvage: &Salvage, losses: &[String]) -> Result<(), SalvageError> {
    let (mut base, reader) = LmdbBase::open(directory, start::map_bytes(&BoardProfile::default()))?;
    let mut list = BufWriter::new(private().create_new(true).open(directory.join(LIST))?);
    losses.iter().try_for_each(|line| writeln!(list, "{line}"))?;
    salvage.copy(&mut base, &mut list)?;
    list.into_inner().map_err(io::Error::from)?.sync_all()?;
    renew(&mut base, &reader, salvage.doubtful_groups(), u32::from_le_bytes(files::random()?))?;
    // LMDB keeps its last two commits, so two empty commits make sure that both contain all the data.
    Ok((0..2).try_for_each(|_| base.apply(&mut std::iter::empty(), Some(salvage.position())))?)
}

/// Creates a directory with this name, or with a number appended. The name contains the time, which may
/// repeat on a board without a clock battery.
fn create_numbered(parent: &Path, name: &str) -> io::Result<PathBuf> {
    let names = std::iter::once(name.to_owned()).chain((2_u32..).map(|number| format!("{name}-{number}")));
    let path = names.map(|name| parent.join(name)).find(|path| !path.exists()).unwrap_or_default();
    files::create_directory(&path).map(|()| path)
}

const LIST: &str = "lost.txt";
/// The directory of a database that is being rebuilt.
const REBUILT: &str = "base.rebuilt";
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// Why a database cannot be examined.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExamineError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Survey(#[from] SalvageError),
}

/// Why `doctor --accept` fails on a data directory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AcceptError {
    #[error(transparent)]
    NoData(#[from] MissingDataError),
    #[error(transparent)]
    Owner(#[from] OwnerError),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Entropy(#[from] PathError),
    #[error("the log is lost; {}", advice_for_member(.0))]
    LogOfMemberLost(PathBuf),
    #[error("the log is damaged; {}", advice_for_member(.0))]
    LogOfMemberDamaged(PathBuf),
    #[error("the node's database is damaged; {}", advice_for_member(.0))]
    BaseOfMemberDamaged(PathBuf),
    #[error("{data}: cannot rebuild the database, which needs room for a second copy: {source}")]
    Rebuild { data: PathBuf, source: SalvageError },
    #[error("{data}: {source}")]
    Storage { data: PathBuf, source: Box<dyn Error> },
}
