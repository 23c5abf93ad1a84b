//! The errors of starting, running and stopping a node.

use std::io;
use std::path::PathBuf;

use fogfun_core::admin::wording::with_data_in;
use fogfun_core::state::base::BaseError;
use fogfun_disk::files::{DirectoryError, OwnerError, PathError};
use fogfun_process::SpawnError;
use fogfun_process::platform::platform;
use fogfun_store::OpenError;
use fogfun_store::part::LogTruncationError;

use crate::cluster::member::rescue::FetchError;

/// Why a node does not start, stops by itself, or does not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    // The data directory.
    #[error(transparent)]
    NoData(#[from] MissingDataError),
    #[error(transparent)]
    Owner(#[from] OwnerError),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    File(#[from] PathError),
    #[error("{directory}/notes: {source}")]
    Notes { directory: PathBuf, source: io::Error },
    #[error("{}", with_data_in(source, data))]
    Base { data: PathBuf, source: BaseError },
    #[error("{data}: {}", with_data_in(source, data))]
    Store { data: PathBuf, source: OpenError },
    #[error(transparent)]
    Log(OpenError),
    #[error("{data}: the log cannot be written: {why}; free up space on its disk")]
    DiskFull { data: PathBuf, why: String },
    #[error(
        "the disk hangs, so the end of the log was not recorded. The next start will recover as after a \
         power cut, and cannot detect whether the disk lost the last records. Check the machine's kernel \
         log{}, and replace the disk if this happens again",
        platform().unless_contained(" (`journalctl -k`)")
    )]
    DiskHangs,

    // Threads and sockets.
    #[error(transparent)]
    Thread(#[from] SpawnError),
    #[error("--compute: {0}")]
    Compute(#[source] io::Error),
    #[error("signals: {0}")]
    Signals(#[source] io::Error),
    #[error("admin socket: {0}")]
    AdminSocket(#[source] io::Error),
    #[error("worker {index}: {why}")]
    Worker { index: usize, why: String },
    #[error("the storage thread has stopped")]
    StoreStopped,
    #[error("no answer")]
    NoAnswer,
    /// A part of the node, such as a connector or the member, has described its own failure.
    #[error("{0}")]
    Part(String),

    // A board of a cluster.
    #[error(transparent)]
    NotTruncated(#[from] LogTruncationError),
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error("the database is damaged, and this board cannot get a copy from another board yet: {0}")]
    NoCopyForBase(#[source] Box<RunError>),
    #[error(
        "this board has lost its log, and cannot get a copy yet: {0}. Start it again while the \
         other boards run. If they have replaced it, start it with an empty data directory. If it has \
         never been in a cluster, run `fogfun doctor`"
    )]
    NoCopyForLog(#[source] Box<RunError>),
    #[error(
        "{0}. Nothing here shows that this board belongs to a cluster: if it does, start it with an \
         empty data directory"
    )]
    MembershipUnknown(#[source] Box<RunError>),
    #[error(
        "the database is damaged: {damage}; run `fogfun doctor --accept` before this board starts a cluster"
    )]
    FounderDamaged { damage: String },
    #[error("{data}: {source}")]
    Share { data: PathBuf, source: BaseError },
    #[error("a newer version of FogFun wrote the member list: upgrade this board")]
    NewerMembers,
}

const _: () = assert!(size_of::<RunError>() < 128);

/// Why a command finds no node's data in the given data directory.
#[derive(Debug, thiserror::Error)]
pub enum MissingDataError {
    #[error("{0}: permission denied: {remedy}", remedy = platform().remedy_to_ask())]
    Denied(PathBuf),
    #[error("{0}: {why}", why = with_data_in(&OpenError::ManifestLost, .0))]
    LogLost(PathBuf),
    #[error("{0}: no node has run in this directory yet: start one, or give another --data")]
    Unused(PathBuf),
    #[error("{0}: no such directory: give the node's data directory with --data")]
    Missing(PathBuf),
}
