//! Where snapshots are kept: a directory, or a bucket of an S3-compatible store.

use std::error::Error;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use fogfun_disk::files::{private, sync_directory, unless_missing};
use fogfun_process::clock::utc;

use super::bucket::Bucket;
pub use super::bucket::BucketError;
use crate::node::snapshot::{IncomingSnapshot, SnapshotHeader};

pub enum Destination {
    Directory(PathBuf),
    Bucket(Box<Bucket>),
}

/// A snapshot that is complete and durable.
pub struct SavedSnapshot {
    pub name: String,
    /// What the snapshot lacks of the committed state, because the node's storage was damaged.
    pub lacks: Option<String>,
}

impl Destination {
    /// `s3://BUCKET/PREFIX`, or a directory.
    pub fn parse(text: &str) -> Result<Self, BucketError> {
        Self::parse_with(text, &|name| std::env::var(name).ok())
    }

    /// Like [`Self::parse`], but takes a bucket's keys from `variable` instead of the environment.
    pub fn parse_with(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, BucketError> {
        let Some(place) = text.strip_prefix("s3://") else { return Ok(Self::Directory(text.into())) };
        Bucket::new(place, variable).map(|bucket| Self::Bucket(Box::new(bucket)))
    }

    /// Splits the path or URL of a snapshot into its place and name.
    pub fn from_text(text: &str) -> Result<(Self, String), BucketError> {
        let (place, name) = match text.rsplit_once('/') {
            Some(("", name)) => ("/", name),
            Some(parts) => parts,
            None => (".", text),
        };
        Ok((Self::parse(place)?, name.to_owned()))
    }

    /// The path or URL of a snapshot, as the command line accepts it.
    pub fn show(&self, name: &str) -> String {
        match self {
            Self::Directory(directory) => directory.join(name).display().to_string(),
            Self::Bucket(bucket) => bucket.show(name),
        }
    }

    /// The names and sizes of the snapshots, oldest first.
    pub fn list(&self) -> Result<Vec<(String, u64)>, DestinationError> {
        let listed = match self {
            Self::Directory(directory) => std::fs::read_dir(directory).and_then(|entries| {
                let mut files = Vec::new();
                for entry in entries {
                    let entry = entry?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    // Another writer may have renamed or removed the file meanwhile.
                    unless_missing(entry.metadata().map(|file| files.push((name, file.len()))))?;
                }
                Ok(files)
            }),
            Self::Bucket(bucket) => bucket.list().map_err(io::Error::other),
        };
        let mut names = self.with_path("", listed)?;
        names.retain(|(name, _)| name.ends_with(EXTENSION));
        names.sort();
        Ok(names)
    }

    pub fn open<'p>(&'p self, name: &'p str) -> Result<Box<dyn Read + 'p>, DestinationError> {
        match self {
            Self::Directory(directory) => {
                let opened = File::open(directory.join(name));
                Ok(Box::new(self.with_path(name, opened)?))
            }
            Self::Bucket(bucket) => Ok(Box::new(bucket.open(name))),
        }
    }

    pub fn remove(&self, name: &str) -> Result<(), DestinationError> {
        let removed = match self {
            Self::Directory(directory) => std::fs::remove_file(directory.join(name)),
            Self::Bucket(bucket) => bucket.remove(name).map_err(io::Error::other),
        };
        self.with_path(name, removed)
    }

    /// Whether the snapshot `name` belongs to another user than the snapshot `own`, in a directory with the
    /// sticky bit. Only that user and the directory's owner can remove it, and any account may have put it
    /// there.
    pub(super) fn is_foreign(&self, name: &str, own: &str) -> bool {
        let Self::Directory(directory) = self else { return false };
        let is_sticky = directory.metadata().is_ok_and(|found| found.mode() & STICKY_BIT != 0);
        let owner = |name| directory.join(name).symlink_metadata().ok().map(|file| file.uid());
        is_sticky && owner(name) != owner(own)
    }

    /// Describes the data that is missing from a saved snapshot; `None` if it is complete. Reads the whole
    /// snapshot, unless its header already records a loss.
    pub(super) fn lacks(&self, name: &str) -> Result<Option<String>, Box<dyn Error>> {
        let mut input = self.open(name)?;
        let incoming = IncomingSnapshot::open(&mut *input)?;
        match incoming.head.lacks.clone() {
            Some(lacks) => Ok(Some(lacks)),
            None => Ok(incoming.read(&mut |_, _| Ok(()))?),
        }
    }

    /// Saves a snapshot. Its name appears only when it is complete and durable.
    pub fn save(&self, incoming: IncomingSnapshot<'_>) -> Result<SavedSnapshot, DestinationError> {
        let SnapshotHeader { identity, made_ms, board, .. } = incoming.head;
        // The name has milliseconds, because several snapshots may be made in the same second.
        let time = utc(made_ms);
        let millis = made_ms % 1000;
        let name = format!("fogfun-{}.{millis:03}Z{}", time.trim_end_matches('Z'), name_end(identity));
        let saved = match self {
            Self::Directory(directory) => save_file(incoming, directory, board.unwrap_or(identity), &name),
            Self::Bucket(bucket) => {
                let mut upload = bucket.upload(&name);
                let lacks = incoming
                    .read(&mut |block, _| upload.write(block).map_err(io::Error::other))
                    .map_err(io::Error::other);
                lacks.and_then(|lacks| upload.finish().map(|()| lacks).map_err(io::Error::other))
            }
        };
        self.with_path("", saved).map(|lacks| SavedSnapshot { name, lacks })
    }

    /// Prefixes an error with the path or URL.
    fn with_path<T>(&self, name: &str, done: io::Result<T>) -> Result<T, DestinationError> {
        done.map_err(|source| match self {
            Self::Directory(directory) if directory.try_exists().is_ok_and(|exists| !exists) => {
                DestinationError::NoDirectory(directory.clone())
            }
            _ => DestinationError::Failed { place: self.show(name), source },
        })
    }
}

fn save_file(
    incoming: IncomingSnapshot<'_>,
    directory: &Path,
    board: u64,
    name: &str,
) -> io::Result<Option<String>> {
    let unfinished = directory.join(format!("fogfun-{board:016x}.part"));
    let mut file = open_unfinished(&unfinished)?;
    let written = incoming
        .read(&mut |block, _| file.write_all(block))
        .map_err(io::Error::other)
        .and_then(|lacks| file.sync_all().map(|()| lacks));
    let lacks = written.inspect_err(|_| drop(std::fs::remove_file(&unfinished)))?;
    std::fs::rename(&unfinished, directory.join(name))?;
    match sync_directory(directory) {
        // Some network file systems cannot sync a directory.
        Err(error) if error.kind() != ErrorKind::InvalidInput => Err(error),
        _ => Ok(lacks),
    }
}

/// Opens, locks and empties the file, waiting for any other writer to finish.
fn open_unfinished(path: &Path) -> io::Result<File> {
    loop {
        // In a directory that is open to all accounts, a link with this name could lead to a snapshot.
        let file = private().create(true).truncate(false).custom_flags(libc::O_NOFOLLOW).open(path)?;
        // Some network file systems have no locks.
        let _has_none = file.lock();
        // Another writer may have finished meanwhile and renamed this file.
        let identity = |file: &Metadata| (file.dev(), file.ino());
        let ours = file.metadata()?;
        if std::fs::metadata(path).is_ok_and(|named| identity(&named) == identity(&ours)) {
            // Empty the file if it has the remains of an interrupted snapshot.
            if ours.len() > 0 {
                file.set_len(0)?;
            }
            return Ok(file);
        }
    }
}

/// The suffix of the names of one node's snapshots. The time precedes it, so that names sort by time.
pub fn name_end(identity: u64) -> String {
    format!("-{identity:016x}{EXTENSION}")
}

const EXTENSION: &str = ".snapshot";
const STICKY_BIT: u32 = 0o1000;

/// Why an operation on a [`Destination`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum DestinationError {
    #[error("{0}: no such directory; create it, or mount its disk")]
    NoDirectory(PathBuf),
    #[error("{place}: {source}")]
    Failed { place: String, source: io::Error },
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use fogfun_disk::base::LmdbBase;

    use super::*;
    use crate::node::snapshot;

    /// A reader that calls `meanwhile` when only `left` bytes remain.
    struct Slow<'b, F> {
        bytes: &'b [u8],
        left: usize,
        meanwhile: Option<F>,
    }

    impl<F: FnOnce()> Read for Slow<'_, F> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            if let Some(meanwhile) = self.meanwhile.take_if(|_| self.bytes.len() <= self.left) {
                meanwhile();
            }
            self.bytes.read(buffer)
        }
    }

    #[test]
    fn a_link_in_place_of_the_unfinished_file_empties_no_snapshot() {
        let directory = tempfile::tempdir().unwrap();
        let snapshot = directory.path().join("fogfun-1.snapshot");
        let unfinished = directory.path().join("fogfun-1.part");
        std::fs::write(&snapshot, "state").unwrap();
        std::os::unix::fs::symlink(&snapshot, &unfinished).unwrap();
        open_unfinished(&unfinished).unwrap_err();
        assert_eq!(std::fs::read_to_string(snapshot).unwrap(), "state");
    }

    #[test]
    fn two_snapshots_in_one_second_are_both_there() {
        let directory = tempfile::tempdir().unwrap();
        let (_base, reader) = LmdbBase::open(directory.path(), 1 << 20).unwrap();
        let mut bytes = Vec::new();
        snapshot::write(&reader.into(), 7, None, &mut bytes).unwrap();
        let save = |made_ms: u64, input: &mut dyn Read| {
            let mut incoming = IncomingSnapshot::open(input).unwrap();
            incoming.head.made_ms = made_ms;
            Destination::Directory(directory.path().to_owned()).save(incoming).map(|saved| saved.name)
        };
        let mut behind_head = &bytes[..];
        IncomingSnapshot::open(&mut behind_head).unwrap();
        let (done, second) = mpsc::channel();
        let done = &done;
        let save = &save;
        let bytes = &bytes[..];
        let first = std::thread::scope(|scope| {
            // The second snapshot starts while the first is being written, and must still finish.
            let meanwhile = || {
                scope.spawn(move || done.send(save(1_002, &mut &*bytes)));
                let _is_there_already = second.recv_timeout(Duration::from_millis(100));
            };
            save(1_001, &mut Slow { bytes, left: behind_head.len(), meanwhile: Some(meanwhile) })
        });
        assert_eq!(first.unwrap(), "fogfun-19700101T000001.001Z-0000000000000007.snapshot");
        let place = Destination::Directory(directory.path().to_owned());
        let names = place.list().unwrap();
        assert_eq!(names.len(), 2, "{names:?}");
        for (name, _) in names {
            let mut input = place.open(&name).unwrap();
            IncomingSnapshot::open(&mut *input).unwrap().read(&mut |_, _| Ok(())).unwrap();
        }
    }
}
