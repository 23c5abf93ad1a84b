//! The file `committed`: the last log entry that this cluster member knew to be committed.
//!
//! With this file, a member that restarts can distinguish a committed last entry from one that a leader may
//! truncate. The file is never synced, so it adds no latency. It is only a lower bound, and a start works
//! without it.

use std::io;

use super::LogDirectory;
use super::sealed_block::{seal, unseal};
use super::segment::SegmentBytes;

#[derive(minicbor::Encode, minicbor::Decode, Clone, Copy, PartialEq, Eq, Debug)]
#[cbor(map)]
pub(super) struct CommitNote {
    /// The term of `entry`.
    #[n(0)]
    pub(super) term: u64,
    #[n(1)]
    pub(super) entry: u64,
}

impl CommitNote {
    /// Reads the file `committed`; `None` if it is missing or damaged.
    pub(super) fn read<D: LogDirectory>(disk: &mut D) -> Option<Self> {
        let mut file = SegmentBytes::default();
        file.read(disk, NAME).ok()?;
        unseal(&file.bytes, MAGIC)
    }

    pub(super) fn write<D: LogDirectory>(self, disk: &mut D) -> io::Result<()> {
        let mut bytes = Vec::new();
        seal(&mut bytes, MAGIC, &self);
        let mut file = disk.open(NAME).or_else(|_| disk.create(NAME))?;
        disk.write(&mut file, 0, &bytes)
    }
}

const NAME: &str = "committed";
const MAGIC: [u8; 8] = *b"FOGFUNCM";
