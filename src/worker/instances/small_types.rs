//! Remembers which ids a function type has, if it has few. Keys sort by id before type, so a scan for one
//! type would otherwise read the states of all others each time.
//!
//! Invariants:
//! - A known type's ids include those of all its instances in memory. States are written only through an
//!   instance, so no new object is missed, whatever has created it.
//! - They also include the stored ids, as far as scans have read since the type became known.
//! - They may include ids that have gone. A type that exceeds a bound is forgotten, and the next scan starts
//!   over.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_core::limits::Limit;
use fogfun_core::state::key::{KeyKind, group_of, id_prefix, kind_prefix};
use fogfun_core::value::key_group::KeyGroup;

use crate::KeyGroupSet;

/// The memory for the ids of one type, which is enough for about 2,000.
const BYTES_OF_TYPE_MAX: Limit<usize> = Limit { real: 128 * 1024, tiny: 1024 };
/// The memory for all types.
const BYTES_MAX: Limit<usize> = Limit { real: 512 * 1024, tiny: 2048 };
/// About the memory that an id or a type takes beside its text.
const ID_BYTES: usize = 48;
const TYPE_BYTES: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct SmallTypes {
    types: BTreeMap<String, KnownIds>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct KnownIds {
    /// The prefix of each id's state keys.
    prefixes: BTreeSet<Vec<u8>>,
    /// The key groups whose stored ids are all known.
    whole_groups: KeyGroupSet,
    /// In this key's group, the stored ids are known up to this key.
    read_until: Vec<u8>,
    bytes: usize,
}

impl SmallTypes {
    /// Begins to remember the ids of a type, unless it is known. `in_memory` are those of its instances.
    pub(crate) fn begin<'a>(&mut self, function_type: &str, mut in_memory: impl Iterator<Item = &'a str>) {
        if self.types.contains_key(function_type) {
            return;
        }
        self.types.insert(function_type.to_owned(), KnownIds::default());
        self.grow(function_type, TYPE_BYTES);
        while self.types.contains_key(function_type)
            && let Some(id) = in_memory.next()
        {
            self.note(function_type, id);
        }
    }

    /// Adds an id to its type, if that is known.
    pub(crate) fn note(&mut self, function_type: &str, id: &str) {
        let Some(known) = self.types.get_mut(function_type) else { return };
        let mut prefix = id_prefix(KeyKind::State, id, None);
        prefix.shrink_to_fit();
        if known.prefixes.insert(prefix) {
            self.grow(function_type, ID_BYTES + id.len());
        }
    }

    fn grow(&mut self, function_type: &str, bytes: usize) {
        let Some(known) = self.types.get_mut(function_type) else { return };
        known.bytes += bytes;
        self.bytes += bytes;
        if known.bytes > BYTES_OF_TYPE_MAX.get() || self.bytes > BYTES_MAX.get() {
            self.bytes -= known.bytes;
            self.types.remove(function_type);
        }
    }

    /// Returns the key prefixes of a type's ids in a key group, if they are all known.
    pub(crate) fn in_group(&self, function_type: &str, group: KeyGroup) -> Option<Vec<Vec<u8>>> {
        let known = self.types.get(function_type).filter(|known| known.whole_groups.contains(group))?;
        let first = kind_prefix(group, KeyKind::State);
        let prefixes = known.prefixes.range(first.to_vec()..);
        Some(prefixes.take_while(|prefix| prefix.starts_with(&first)).cloned().collect())
    }

    /// Whether a scan of a key group's keys after `after` leaves no gap in what is known of a type.
    pub(crate) fn learns_from(&self, function_type: &str, group: KeyGroup, after: &[u8]) -> bool {
        let Some(known) = self.types.get(function_type) else { return false };
        let continues = group_of(&known.read_until) == Some(group) && after <= &known.read_until[..];
        !known.whole_groups.contains(group) && (continues || after <= &kind_prefix(group, KeyKind::State)[..])
    }

    /// Records that such a scan has noted the type's ids up to `key`.
    pub(crate) fn on_read_until(&mut self, function_type: &str, key: Vec<u8>) {
        if let Some(known) = self.types.get_mut(function_type) {
            known.read_until = key;
        }
    }

    /// Records that such a scan has reached the end of its key group.
    pub(crate) fn on_group_read(&mut self, function_type: &str, group: KeyGroup) {
        if let Some(known) = self.types.get_mut(function_type) {
            known.whole_groups.insert(group);
        }
    }
}
