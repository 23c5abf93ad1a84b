//! The files of the call journal, and their limits of size and age. Nothing here calls fsync, and the
//! directory is the only state.

use std::fs::{self, DirBuilder};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use fogfun_disk::files::{private, unless_missing};

use super::block::{BLOCK_BYTES, Block, BlockHeader};

pub(super) const DAY_MS: u64 = 24 * 3600 * 1000;
/// A journal file is deleted this long after its last block was written. A file spans at most one day.
const AGE_MS_MAX: u64 = 7 * DAY_MS;
/// The size at which a new file begins. A sixteenth of the journal's size limit is used if that is smaller.
const FILE_BYTES: u64 = 1024 * 1024;
/// The disk space that the call journal leaves free for the state store (chosen: twice the size at which the
/// store's log is full by default).
const RESERVE_BYTES: u64 = 128 * 1024 * 1024;

pub(super) struct JournalDirectory {
    data: PathBuf,
}

pub(super) struct JournalFile {
    pub(super) number: u64,
    path: PathBuf,
    pub(super) bytes: u64,
    pub(super) written_unix_ms: u64,
}

/// Why a block is not stored.
#[derive(Debug, thiserror::Error)]
pub(super) enum BlockWriteError {
    #[error("`journal_bytes` is 0")]
    Off,
    #[error("the disk is nearly full")]
    DiskFull,
    #[error("function calls for very many ids have used up the `journal_bytes` budget")]
    OverBudget,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl JournalDirectory {
    pub(super) fn new(data: &Path) -> Self {
        Self { data: data.to_owned() }
    }

    pub(super) fn directory(&self) -> PathBuf {
        self.data.join("journal")
    }

    /// Returns the files, oldest first.
    pub(super) fn list(&self) -> io::Result<Vec<JournalFile>> {
        let mut files = Vec::<JournalFile>::new();
        let entries = match fs::read_dir(self.directory()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
            entries => entries?,
        };
        for file in entries.flatten().filter_map(|entry| JournalFile::from_entry(&entry)) {
            files.insert(files.partition_point(|other| other.number < file.number), file);
        }
        Ok(files)
    }

    pub(super) fn check_room(&self, bytes_max: u64) -> Result<(), BlockWriteError> {
        if bytes_max == 0 {
            return Err(BlockWriteError::Off);
        }
        if self.is_disk_full() { Err(BlockWriteError::DiskFull) } else { Ok(()) }
    }

    /// Appends encoded blocks, and keeps the list of `files` up to date.
    pub(super) fn append(
        &self,
        files: &mut Vec<JournalFile>,
        bytes: &[u8],
        bytes_max: u64,
        now_ms: u64,
    ) -> io::Result<()> {
        let takes_more = |file: &mut JournalFile| {
            file.written_unix_ms / DAY_MS == now_ms / DAY_MS && file.bytes < FILE_BYTES.min(bytes_max / 16)
        };
        let number = files.last().map_or(1, |last| last.number.saturating_add(1));
        let path = self.directory().join(format!("{number:08}"));
        let mut file = files.pop_if(takes_more).unwrap_or(JournalFile {
            number,
            path,
            bytes: 0,
            written_unix_ms: now_ms,
        });
        if !self.directory().is_dir() {
            DirBuilder::new().mode(0o700).create(self.directory())?;
        }
        let written =
            private().append(true).create(true).open(&file.path).and_then(|mut it| it.write_all(bytes));
        file.bytes += bytes.len() as u64;
        files.push(file);
        written
    }

    /// Deletes the oldest files while the journal is too large, they are too old, or the disk is nearly full.
    /// Returns the remaining bytes. Age is ignored unless `settled_unix_ms` gives a trustworthy time.
    pub(super) fn prune(
        &self,
        files: &[JournalFile],
        bytes_max: u64,
        settled_unix_ms: Option<u64>,
    ) -> io::Result<u64> {
        let expired = settled_unix_ms.map_or(0, |now_ms| count_expired(files, now_ms));
        let mut bytes = files.iter().map(|file| file.bytes).sum();
        for (position, file) in files.iter().enumerate() {
            if bytes > bytes_max || position < expired || self.is_disk_full() {
                unless_missing(fs::remove_file(&file.path))?;
                bytes -= file.bytes;
            }
        }
        Ok(bytes)
    }

    pub(super) fn erase(&self) -> io::Result<()> {
        self.list()?.iter().try_for_each(|file| unless_missing(fs::remove_file(&file.path)))
    }

    fn is_disk_full(&self) -> bool {
        rustix::fs::statvfs(&self.data)
            .is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < RESERVE_BYTES)
    }
}

/// Returns how many files have expired, counted from the first. Files expire only in order: a file with an
/// old date is kept while an earlier file is young, and a file dated in the future expires with the next.
fn count_expired(files: &[JournalFile], now_ms: u64) -> usize {
    let mut count = 0;
    for (position, file) in files.iter().enumerate() {
        match now_ms.checked_sub(file.written_unix_ms) {
            Some(age_ms) if age_ms > AGE_MS_MAX => count = position + 1,
            Some(_) => break,
            None => {}
        }
    }
    count
}

impl JournalFile {
    fn from_entry(entry: &fs::DirEntry) -> Option<Self> {
        let number = entry.file_name().to_str()?.parse().ok()?;
        let metadata = entry.metadata().ok().filter(fs::Metadata::is_file)?;
        let written_unix_ms = u64::try_from(metadata.mtime()).unwrap_or(0).saturating_mul(1000);
        Some(Self { number, path: entry.path(), bytes: metadata.len(), written_unix_ms })
    }

    /// Returns the header of the first intact block. Usually this reads only the start of the file.
    pub(super) fn first_head(&self) -> Option<BlockHeader> {
        let first = |bytes_max| Some(self.blocks_within(bytes_max).first()?.head);
        first(BLOCK_BYTES as u64).or_else(|| first(self.bytes))
    }

    /// Returns the blocks that the file had when it was listed, as far as they can be read.
    pub(super) fn blocks(&self) -> Vec<Block> {
        self.blocks_within(self.bytes)
    }

    fn blocks_within(&self, bytes_max: u64) -> Vec<Block> {
        let mut bytes = Vec::new();
        let _shows_as_gap =
            fs::File::open(&self.path).and_then(|it| it.take(bytes_max).read_to_end(&mut bytes));
        Block::all_in(&bytes)
    }
}
