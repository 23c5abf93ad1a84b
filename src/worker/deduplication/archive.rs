//! Stores the message ids of a scope's bursts, so that a record costs a few small reads however many there
//! are.
//!
//! The archive is a small log-structured merge tree. Each batch begins as a *run*, and two runs of equal size
//! merge, as the digits of a binary counter carry. So the number of batches alone says which runs exist:
//!
//! ```text
//! 1,101 batches   │ 512 from 0 │ 512 from 512 │ 64 from 1,024 │ 8 │ 4 │ 1 │
//! ```
//! Runs of the largest size do not merge, and only the newest of them stay. A run is divided into *blocks* by
//! the hashes of its ids, so a search reads one block of each run. An id is written about six times in all.
//!
//! A block is a `Seen` key, whose scope is that of the list, the byte `FF`, the number of the run's first
//! batch as u64 BE, and the block's number as u8. Scopes are text, so none contains that byte.

use fogfun_core::connector::id::{BATCH_ENTRIES, IdEntry, IdMatch, RecordHashes};
use fogfun_core::limits::{BASE_KEY_BYTES_MAX, FUNCTION_TYPE_BYTES_MAX, Limit, SCOPE_BYTES_MAX};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{Key, PREFIX_BYTES};
use fogfun_core::state::value::{decode_remembered, encode_remembered};

use crate::storage::Storage;

/// A key, and its new value or `None` for a delete.
pub(super) type BlockWrite = (Vec<u8>, Option<Vec<u8>>);

/// The archive of one scope.
pub(super) struct BurstArchive<'a> {
    /// The stored key of the scope's list.
    pub(super) list_key: &'a [u8],
    /// How many batches have joined the archive.
    pub(super) batches: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Run {
    first_batch: u64,
    /// A power of two.
    batches: u64,
}

impl BurstArchive<'_> {
    pub(super) fn search(
        &self,
        record: RecordHashes,
        storage: &Storage<impl BaseRead>,
    ) -> Result<IdMatch, BaseError> {
        let mut found = IdMatch::New;
        for run in runs(self.batches) {
            let block = storage.read(&self.key(run, run.block_of(record.entry())))?.unwrap_or_default();
            found = found.max(record.search(entries_of(&block)));
            if found == IdMatch::Repeat {
                break;
            }
        }
        Ok(found)
    }

    /// Returns the writes that add a batch, in their order.
    pub(super) fn add(
        &self,
        mut entries: Vec<IdEntry>,
        expires_at_ms: u64,
        storage: &Storage<impl BaseRead>,
    ) -> Result<Vec<BlockWrite>, BaseError> {
        let later_runs: Vec<Run> = runs(self.batches + 1).collect();
        let Some(&merged) = later_runs.last() else { unreachable!("a batch makes a run") };

        let mut writes = Vec::new();
        for run in runs(self.batches).filter(|run| !later_runs.contains(run)) {
            let is_merged = run.first_batch >= merged.first_batch;
            for key in self.keys(run) {
                if is_merged {
                    entries.extend(entries_of(&storage.read(&key)?.unwrap_or_default()));
                }
                writes.push((key, None));
            }
        }

        let mut blocks: Vec<_> = self.keys(merged).map(|key| (key, Vec::new())).collect();
        for entry in entries {
            entry.encode_long(&mut blocks[usize::from(merged.block_of(entry))].1);
        }
        let encoded = |(key, data): (_, Vec<u8>)| (key, Some(encode_remembered(expires_at_ms, &data)));
        writes.extend(blocks.into_iter().map(encoded));
        Ok(writes)
    }

    /// Returns the writes that delete the archive.
    pub(super) fn delete(&self) -> Vec<BlockWrite> {
        runs(self.batches).flat_map(|run| self.keys(run)).map(|key| (key, None)).collect()
    }

    pub(super) fn has_block(&self, key: &[u8]) -> bool {
        runs(self.batches).any(|run| self.keys(run).any(|block| block == key))
    }

    fn keys(&self, run: Run) -> impl Iterator<Item = Vec<u8>> {
        (0..=run.last_block()).map(move |block| self.key(run, block))
    }

    fn key(&self, run: Run, block: u8) -> Vec<u8> {
        [self.list_key, &[BLOCK_MARK], &run.first_batch.to_be_bytes(), &[block]].concat()
    }
}

/// If this is the key of a block, returns the key of its scope's list.
pub(super) fn list_of<'a>(key: &Key<'a>) -> Option<Key<'a>> {
    let Key::Seen { id, scope } = *key else { return None };
    let (scope, &[mark, ..]) = scope.split_last_chunk::<BLOCK_SUFFIX_BYTES>()?;
    (mark == BLOCK_MARK).then_some(Key::Seen { id, scope })
}

/// The runs of an archive that this many batches have joined, the oldest first.
fn runs(batches: u64) -> impl Iterator<Item = Run> {
    let largest = RUN_BATCHES_MAX.get();
    let mut first_batch = (batches / largest).saturating_sub(LARGEST_RUNS_KEPT) * largest;
    std::iter::from_fn(move || {
        let run = Run { first_batch, batches: largest.min(1 << (batches - first_batch).checked_ilog2()?) };
        first_batch += run.batches;
        Some(run)
    })
}

impl Run {
    /// The number of blocks is a power of two, so the last block's number is a mask for the others.
    fn last_block(self) -> u8 {
        u8::try_from((self.batches - 1) / BLOCK_BATCHES).unwrap_or(u8::MAX)
    }

    fn block_of(self, entry: IdEntry) -> u8 {
        entry.first_byte() & self.last_block()
    }
}

fn entries_of(block: &[u8]) -> impl Iterator<Item = IdEntry> {
    IdEntry::decode_long(decode_remembered(block).1)
}

/// The batches in the largest run. Its merge writes 200 KB at once, and smaller runs would cost more reads.
const RUN_BATCHES_MAX: Limit<u64> = Limit { real: 512, tiny: 32 };
/// With this many of the largest runs, an archive has between 0.8 and 1 MB.
const LARGEST_RUNS_KEPT: u64 = 4;
/// A block of this many batches has about 1.5 KB, so that LMDB needs no overflow page for it.
const BLOCK_BATCHES: u64 = 4;

const BLOCK_MARK: u8 = 0xff;
const BLOCK_SUFFIX_BYTES: usize = 1 + size_of::<u64>() + 1;

// No MQTT client or broker can resend more records, because each needs a packet id.
const _: () = assert!(LARGEST_RUNS_KEPT * RUN_BATCHES_MAX.real * BATCH_ENTRIES as u64 >= u16::MAX as u64);
const _: () = assert!(
    PREFIX_BYTES + 1 + FUNCTION_TYPE_BYTES_MAX + SCOPE_BYTES_MAX + BLOCK_SUFFIX_BYTES <= BASE_KEY_BYTES_MAX
);
