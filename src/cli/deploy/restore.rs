//! Finds the snapshot of `deploy --restore`, and verifies one on this computer before any board changes.

use std::fs::File;
use std::path::{Path, PathBuf};

use fogfun_host::node::snapshot::Incoming;
use fogfun_host::snapshots::place::Destination;

use crate::cli::{Failure, print};

pub(super) enum Snapshot {
    Here(PathBuf),
    /// A path on the first board, or a file in a bucket. That board verifies the snapshot as it restores it.
    There(String),
}

impl Snapshot {
    /// A directory stands for its newest snapshot.
    pub(super) fn find(name: &str) -> Result<Self, Failure> {
        let mut path = PathBuf::from(name);
        if !path.exists() && (path.is_absolute() || name.starts_with("s3://")) {
            return Ok(Self::There(name.to_owned()));
        }
        if path.is_dir() {
            let newest = Destination::Directory(path.clone()).list()?.pop();
            path.push(newest.ok_or_else(|| format!("--restore: {name} has no snapshot"))?.0);
            print(&format!("The newest snapshot is {}.", path.display()));
        }
        verify(&path).map_err(|Failure(_, why)| format!("--restore: {}: {why}", path.display()))?;
        Ok(Self::Here(path))
    }
}

fn verify(path: &Path) -> Result<(), Failure> {
    if let Some(lacks) = Incoming::open(&mut File::open(path)?)?.read(&mut |_, _| Ok(()))? {
        print(&format!("warning: the snapshot is not whole: {lacks}"));
    }
    Ok(())
}
