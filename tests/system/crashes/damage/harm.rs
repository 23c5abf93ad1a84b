//! The ways in which a worn card damages a file.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use fastrand::Rng;

use super::Moment;
use crate::support::segments::{self, KIND_FRAME};
use crate::support::worn::{BLOCK_BYTES, Files, files_in};

#[derive(Clone, Copy, Debug)]
enum Damage {
    FlippedBit,
    ZeroedSector,
    ZeroedBlock,
    OlderBlock,
    MisplacedBlock,
    Truncation,
}

/// What the damage has hit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Hit {
    Base,
    /// One of the last two frames of the log, or what follows them.
    EndOfLog,
    Other,
}

const SECTOR_BYTES: usize = 512;
const BASE: &str = "base/data.mdb";
/// A running node uses these files as shared memory, so a write to them would not stand for its storage.
const MEMORY: [&str; 2] = ["base/lock.mdb", "notes"];

/// Damages the used part of one file in place, and prints how. Older blocks come from `history`.
pub(super) fn inflict(data: &Path, moment: Moment, history: &[Files], random: &mut Rng) -> Hit {
    use Damage::*;
    let mut files = files_in(data);
    let is_memory = |path: &Path| moment == Moment::Running && MEMORY.iter().any(|name| path == *name);
    files.retain(|path, bytes| !bytes.is_empty() && !is_memory(path));
    let newest = files.keys().filter(|path| path.to_string_lossy().contains("/log-")).max().unwrap();
    let path: PathBuf = match random.u8(..10) {
        0..6 => BASE.into(),
        6 | 7 => newest.clone(),
        _ => random.choice(files.keys()).unwrap().clone(),
    };
    let kinds = [FlippedBit, ZeroedSector, ZeroedBlock, OlderBlock, MisplacedBlock, Truncation];
    let kind = random.choice(kinds).unwrap();
    let bytes = &files[&path];
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
    let frames = if path == *newest { segments::payloads(bytes, KIND_FRAME) } else { Vec::new() };
    // A segment that is used again has old entries behind its own.
    let used = frames.last().map_or(used, |last| used.min(last + SECTOR_BYTES));
    let at = random.usize(..used);
    let other = random.usize(..used);
    let older = random.choice(history).unwrap().get(&path).map_or(&[][..], Vec::as_slice);
    let block = |file: &[u8], at: usize| file.get(at - at % BLOCK_BYTES..).unwrap_or_default().to_vec();
    let (size, mut new) = match kind {
        FlippedBit => (1, vec![bytes[at] ^ 1 << random.u8(..8)]),
        ZeroedSector => (SECTOR_BYTES, Vec::new()),
        ZeroedBlock | Truncation => (BLOCK_BYTES, Vec::new()),
        OlderBlock => (BLOCK_BYTES, block(older, at)),
        MisplacedBlock => (BLOCK_BYTES, block(bytes, other)),
    };
    let first = at - at % size;
    new.resize(size.min(bytes.len() - first), 0);
    eprint!("{moment:?}, {kind:?} in {} at {at}: ", path.display());
    // A running node may have renamed the file meanwhile.
    let Ok(file) = std::fs::File::options().write(true).open(data.join(&path)) else { return Hit::Other };
    let end = match kind {
        Truncation => file.set_len(at as u64).map(|()| bytes.len()),
        _ => file.write_all_at(&new, first as u64).map(|()| first + size),
    };
    match end.unwrap() {
        _ if path == Path::new(BASE) => Hit::Base,
        end if path == *newest
            && frames.iter().nth_back(1).is_none_or(|last_but_one| *last_but_one < end) =>
        {
            Hit::EndOfLog
        }
        _ => Hit::Other,
    }
}
