//! The state that a snapshot reads: the LMDB base, and the changes of the log if they were not folded into
//! it.
//!
//! Folding the log into the LMDB base overwrites older pages and frees the log, and the repair of a damaged
//! base needs both. So a single board does not fold into a damaged base for a snapshot. Of a damaged key
//! group, the view has only the changes of the log.

use std::ops::ControlFlow;

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::state::base::EntryVisitor;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::frame::encode_record;
use fogfun_core::state::key::group_number;
use fogfun_disk::base::{LmdbReader, encode_position};
use fogfun_store::PendingFold;
use fogfun_store::audit::{GroupChecksums, seal};
use fogfun_store::part::{BaseChunk, PART_BYTES};

#[derive(Debug)]
pub struct SnapshotView {
    /// The LMDB base. It must not change while this view is read.
    pub base: LmdbReader,
    pub pending: Option<PendingFold>,
}

impl From<LmdbReader> for SnapshotView {
    fn from(base: LmdbReader) -> Self {
        Self { base, pending: None }
    }
}

impl SnapshotView {
    pub(super) fn encoded_position(&self) -> Result<Vec<u8>, BaseError> {
        self.pending
            .as_ref()
            .map_or_else(|| self.base.encoded_position(), |pending| Ok(encode_position(&pending.position)))
    }

    /// Returns the checksum of each key group, with the log's changes applied. The checksum of a damaged
    /// group still includes the entries that cannot be read.
    pub(super) fn sums(&self) -> Result<Vec<u8>, BaseError> {
        let mut sums = self.base.sums()?;
        let Some(mut audit) = GroupChecksums::decode(&sums) else { return Ok(sums) };
        for (key, new) in (0..KEY_GROUPS).flat_map(|group| self.changes(group)) {
            let sealed = |value: &[u8]| {
                let mut sealed = value.to_vec();
                seal(key, &mut sealed);
                sealed
            };
            let mut old = None;
            let _damaged = self.base.seek(key, &mut |found, value| {
                old = (found == key).then(|| sealed(value));
                ControlFlow::Break(())
            });
            audit.change(key, old.as_deref(), new.map(sealed).as_deref());
        }
        sums.clear();
        audit.encode(&mut sums);
        Ok(sums)
    }

    /// Reads the next part of a snapshot, from `from_key` on. If a key group turns out to be damaged,
    /// discards what was read of it from the base, and keeps only its changes in the log.
    pub(super) fn read_part(&self, mut from_key: Vec<u8>) -> Result<BaseChunk, BaseError> {
        let mut part = BaseChunk { records: Vec::new(), next_key: Vec::new() };
        for group in group_number(&from_key)..KEY_GROUPS {
            let before = part.records.len();
            let of_base = |visit: &mut EntryVisitor<'_>| {
                self.base.seek(&from_key, &mut |key, value| {
                    if group < group_number(key) { ControlFlow::Break(()) } else { visit(key, value) }
                })
            };
            if self.fill(&mut part, &from_key, &of_base).is_err() {
                // Distinguish damage from a read transaction that has ended: only in the second case does
                // reading the base's log position fail too.
                self.base.encoded_position()?;
                part.records.truncate(before);
                part.next_key.clear();
                self.fill(&mut part, &from_key, &|_| Ok(()))?;
            }
            if !part.next_key.is_empty() {
                break;
            }
            from_key = (group + 1).to_be_bytes().to_vec();
        }
        Ok(part)
    }

    /// Adds the base's entries that `of_base` visits to `part`, merged with the log's changes to their key
    /// group, until the part is full.
    fn fill(
        &self,
        part: &mut BaseChunk,
        from_key: &[u8],
        of_base: &dyn Fn(&mut EntryVisitor<'_>) -> Result<(), BaseError>,
    ) -> Result<(), BaseError> {
        let mut add = |key: &[u8], value: Option<&[u8]>| {
            if part.next_key.is_empty() && part.records.len() >= PART_BYTES && from_key < key {
                part.next_key = key.to_vec();
            }
            if !part.next_key.is_empty() {
                return ControlFlow::Break(());
            }
            if value.is_some() {
                encode_record(&mut part.records, key, value);
            }
            ControlFlow::Continue(())
        };
        let mut changes =
            self.changes(group_number(from_key)).skip_while(|(key, _)| *key < from_key).peekable();
        of_base(&mut |key, value| {
            while let Some((newer, change)) = changes.next_if(|(newer, _)| *newer < key) {
                add(newer, change)?;
            }
            add(key, changes.next_if(|(newer, _)| *newer == key).map_or(Some(value), |(_, change)| change))
        })?;
        let _is_full = changes.try_for_each(|(key, change)| add(key, change));
        Ok(())
    }

    fn changes(&self, group: u16) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.pending.iter().flat_map(move |pending| pending.changes(group))
    }
}
