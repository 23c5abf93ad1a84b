//! Detects damage in the LMDB base, by a checksum in each value and a stored sum for each key group.
//!
//! LMDB has no checksums. [`seal`] appends a checksum of key and value to each value, so a reader detects a
//! corrupted value. Two faults remain: a corrupted key, which no lookup finds any more, and a stale page that
//! the disk returns instead of the current one. To detect these, each key group has a **sum**: the sum of
//! XXH3-64(key, the value's checksum as seed) over its entries, modulo 2^64. A transaction subtracts the old
//! entry and adds the new one. The sums depend neither on the order of writes nor on the page layout, so
//! boards with equal entries have equal sums. The sums detect accidents, not tampering.
//!
//! A *check* of a key group reads all of its entries into a [`ChecksumTally`] and compares the sum. A wrong
//! sum stays as it is stored, so every later start finds the damage again until the base is replaced.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::state::base::{BaseError, BaseRead, EntryVisitor, group_in};
use fogfun_core::state::key::describe;
use fogfun_core::value::key_group::{KeyGroup, named};

/// Appends the checksum of key and value to the value.
pub fn seal(key: &[u8], value: &mut Vec<u8>) {
    let checksum = checksum(key, value);
    value.extend_from_slice(&checksum.to_le_bytes());
}

pub fn unseal<'v>(key: &[u8], sealed: &'v [u8]) -> Result<&'v [u8], BaseError> {
    match sealed.split_last_chunk() {
        Some((value, stored)) if checksum(key, value) == u32::from_le_bytes(*stored) => Ok(value),
        _ => Err(BaseError::Damaged { key: key.escape_ascii().to_string() }),
    }
}

/// Implements [`BaseRead::seek`] over `entries`, which begin at `from` and whose values end with their
/// checksums. Checks each key group for damage before it visits or skips it. `note` records damage, and
/// returns the error for it.
pub fn seek_checked(
    reader: &impl BaseRead,
    note: &dyn Fn(KeyGroup, String) -> BaseError,
    from: &[u8],
    entries: &mut dyn FnMut(&mut EntryVisitor<'_>) -> Result<(), CheckError>,
    visit: &mut EntryVisitor<'_>,
) -> Result<(), BaseError> {
    let first = group_in(from);
    reader.check(first)?;
    let mut group = first;
    let mut damage = None;
    let mut is_ended = false;
    let enter = |group: &mut KeyGroup, last: KeyGroup| {
        while let Some(next) = KeyGroup::from_number(group.number() + 1).filter(|next| *next <= last) {
            *group = next;
            reader.check(next)?;
        }
        Ok(())
    };
    let read = entries(&mut |key, sealed| {
        let value = enter(&mut group, group_in(key))
            .and_then(|()| unseal(key, sealed).map_err(|_| note(group, fails_checksum(key))));
        match value {
            Ok(value) => visit(key, value).map_break(|()| is_ended = true),
            Err(error) => ControlFlow::Break(()).map_break(|()| damage = Some(error)),
        }
    });
    let damage = match (read, damage) {
        (Err(error), _) => Err(note(group, error.to_string())),
        (Ok(()), Some(error)) => Err(error),
        (Ok(()), None) if is_ended => Ok(()),
        (Ok(()), None) => enter(&mut group, group_in(&[u8::MAX])),
    };
    let is_wanted = |_: &BaseError| group == first || visit(&group.number().to_be_bytes(), &[]).is_continue();
    damage.err().filter(is_wanted).map_or(Ok(()), Err)
}

pub fn fails_checksum(key: &[u8]) -> String {
    format!("{} fails its checksum", describe(key))
}

fn checksum(key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), value)
}

/// For each key group of the LMDB base, the sum of its entries' hashes. It reveals missing or outdated
/// entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupChecksums {
    sums: [u64; GROUPS],
}

impl Default for GroupChecksums {
    fn default() -> Self {
        Self { sums: [0; GROUPS] }
    }
}

impl GroupChecksums {
    pub fn decode(sums: &[u8]) -> Option<Self> {
        let mut audit = Self::default();
        if sums.len() != GROUPS * size_of::<u64>() {
            return None;
        }
        for (sum, bytes) in audit.sums.iter_mut().zip(sums.as_chunks().0) {
            *sum = u64::from_le_bytes(*bytes);
        }
        Some(audit)
    }

    /// Appends the key groups' sums to `out` in order, each as a little-endian u64.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.sums.iter().flat_map(|sum| sum.to_le_bytes()));
    }

    /// A hash of all key groups' sums, and so of the whole database. Boards with equal entries have equal
    /// digests.
    pub fn digest(&self) -> u64 {
        let mut sums = Vec::with_capacity(size_of_val(&self.sums));
        self.encode(&mut sums);
        xxhash_rust::xxh3::xxh3_64(&sums)
    }

    /// Updates the key group's sum for a changed entry. `old` and `new` are values with their checksums
    /// appended, or `None` if the key is absent.
    pub fn change(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let weight = |sealed: Option<&[u8]>| sealed.map_or(0, |sealed| weight(key, sealed));
        let difference = weight(new).wrapping_sub(weight(old));
        let sum = &mut self.sums[group_in(key).index()];
        *sum = sum.wrapping_add(difference);
    }

    pub fn get(&self, group: KeyGroup) -> u64 {
        self.sums[group.index()]
    }
}

/// Adds up the entries that a damage check reads from one key group, to compare them with the stored sum.
#[derive(Default, Debug)]
pub struct ChecksumTally {
    sum: u64,
    bytes: usize,
    /// The number of entries that failed their checksum, and the description of the first.
    failed: Option<(u64, String)>,
}

impl ChecksumTally {
    pub fn take(&mut self, key: &[u8], sealed: &[u8]) {
        self.sum = self.sum.wrapping_add(weight(key, sealed));
        self.bytes += key.len() + sealed.len();
        if unseal(key, sealed).is_err() {
            self.failed.get_or_insert_with(|| (0, fails_checksum(key))).0 += 1;
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Fails if an entry failed its checksum, or if the computed sum differs from the `stored` one. `stored`
    /// is `None` for a database of format 1, which has no sums.
    pub fn compare(&self, stored: Option<u64>) -> Result<(), ChecksumMismatch> {
        match &self.failed {
            Some((1, first)) => Err(ChecksumMismatch::One(first.clone())),
            Some((2, first)) => Err(ChecksumMismatch::Two(first.clone())),
            Some((count, first)) => Err(ChecksumMismatch::Many { first: first.clone(), more: count - 1 }),
            None if stored.is_none_or(|stored| stored == self.sum) => Ok(()),
            None => Err(ChecksumMismatch::Sum),
        }
    }
}

/// The known damage in the LMDB base. Only the first finding is kept for each key group, and for the
/// structure.
#[derive(Clone, Default, Debug)]
pub struct KnownDamage {
    groups: BTreeMap<KeyGroup, String>,
    /// Damage that belongs to no key group, such as a wrong list of free pages.
    structure: Option<String>,
}

impl KnownDamage {
    /// Records damage in a group, and returns the error that reads from the group fail with.
    pub fn note(&mut self, group: KeyGroup, why: String) -> BaseError {
        let why = self.groups.entry(group).or_insert(why).clone();
        BaseError::GroupDamaged { group: group.number(), why }
    }

    pub fn note_structure(&mut self, why: String) {
        self.structure.get_or_insert(why);
    }

    /// Fails if the group is damaged.
    pub fn check(&self, group: KeyGroup) -> Result<(), BaseError> {
        let error = |why: &String| Err(BaseError::GroupDamaged { group: group.number(), why: why.clone() });
        self.groups.get(&group).map_or(Ok(()), error)
    }

    pub fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.structure.is_none()
    }

    /// Describes the damage in one line for each cause, with the key groups that it affects.
    pub fn lines(&self) -> Vec<String> {
        let mut causes: Vec<(&str, Vec<u16>)> = Vec::new();
        for (group, why) in &self.groups {
            match causes.iter_mut().find(|(known, _)| known == why) {
                Some((_, groups)) => groups.push(group.number()),
                None => causes.push((why, vec![group.number()])),
            }
        }
        let lines = causes.iter().map(|(why, groups)| format!("{}: {why}", named(groups)));
        lines.chain(self.structure.clone()).collect()
    }
}

/// The hash that an entry adds to its key group's sum. It covers the key and only the checksum at the end of
/// the value, so a long value costs one page read.
pub fn weight(key: &[u8], sealed: &[u8]) -> u64 {
    let checksum = sealed.last_chunk().copied().map_or(0, u32::from_le_bytes);
    xxhash_rust::xxh3::xxh3_64_with_seed(key, u64::from(checksum))
}

/// The message for a key group whose sum is wrong.
pub const SUM_DIFFERS: &str = "entries are missing or outdated";
const GROUPS: usize = KEY_GROUPS as usize;

/// Why a checked read of the LMDB base fails. [`KnownDamage`] groups its findings by these texts.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    // A read has failed.
    #[error("page {page} cannot be read: {source}")]
    Unreadable { page: usize, source: std::io::Error },
    /// LMDB's own error. It is boxed because this crate does not depend on LMDB.
    #[error(transparent)]
    Lmdb(Box<dyn std::error::Error + Send + Sync>),

    // The B-trees are damaged.
    #[error("the first pages do not describe the last transaction")]
    NoHeader,
    #[error("the list of databases is malformed")]
    MalformedDatabases,
    #[error("page {0} does not exist")]
    NoPage(usize),
    #[error("page {0} is blank, or contains another page's data")]
    WrongPage(usize),
    #[error("page {0} is malformed")]
    MalformedPage(usize),
    #[error("page {0} has keys that are out of order, or belong to another page")]
    MisplacedKeys(usize),

    // The list of free pages is damaged.
    #[error("its list of free pages is wrong: {0}")]
    FreeList(#[source] Box<CheckError>),
    #[error("it refers to pages that do not exist")]
    UnknownFreePages,
    #[error("page {0} is not free")]
    PageInUse(usize),

    // The entries are damaged.
    #[error("the stored sums are damaged")]
    DamagedSums,
    #[error(transparent)]
    Entries(#[from] ChecksumMismatch),
}

/// Why a key group fails its check: entries fail their checksums (the text describes the first), or the sum
/// differs.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChecksumMismatch {
    #[error("{0}")]
    One(String),
    #[error("{0}, and so does 1 more")]
    Two(String),
    #[error("{first}, and so do {more} more")]
    Many { first: String, more: u64 },
    #[error("{SUM_DIFFERS}")]
    Sum,
}

#[cfg(test)]
mod tests {
    use fogfun_core::state::key::Key;

    use super::*;

    type Entries = std::collections::BTreeMap<Vec<u8>, Vec<u8>>;

    fn damage(audit: &GroupChecksums, entries: &Entries) -> KnownDamage {
        let mut damage = KnownDamage::default();
        for group in KeyGroup::all() {
            let mut tally = ChecksumTally::default();
            let of_group = entries.iter().filter(|(key, _)| group_in(key) == group);
            of_group.for_each(|(key, sealed)| tally.take(key, sealed));
            if let Err(why) = tally.compare(Some(audit.get(group))) {
                damage.note(group, why.to_string());
            }
        }
        damage
    }

    fn change(audit: &mut GroupChecksums, entries: &mut Entries, random: &mut fastrand::Rng) {
        let id = format!("id-{}", random.u8(..));
        let key = Key::State { id: &id, function_type: "a/b", name: "n", subkey: &[] }.to_vec();
        let sealed = random.bool().then(|| {
            let mut value = vec![random.u8(..); random.usize(0..40)];
            seal(&key, &mut value);
            value
        });
        audit.change(&key, entries.get(&key).map(Vec::as_slice), sealed.as_deref());
        match sealed {
            Some(sealed) => entries.insert(key, sealed),
            None => entries.remove(&key),
        };
    }

    #[test]
    fn older_entries_are_damage_in_their_groups_alone_whatever_is_written_later() {
        let mut audit = GroupChecksums::default();
        let mut entries = Entries::new();
        let mut random = fastrand::Rng::with_seed(3);
        (0..2_000).for_each(|_| change(&mut audit, &mut entries, &mut random));
        assert!(damage(&audit, &entries).is_empty());
        // The disk returns a stale page.
        let mut old = entries.clone();
        (0..20).for_each(|_| change(&mut audit, &mut entries, &mut random));
        let changed = old.keys().chain(entries.keys()).filter(|key| old.get(*key) != entries.get(*key));
        let mut groups: Vec<u16> = changed.map(|key| group_in(key).number()).collect();
        groups.sort_unstable();
        groups.dedup();
        let told = [format!("{}: entries are missing or outdated", named(&groups))];
        assert_eq!(damage(&audit, &old).lines(), told);
        (0..2_000).for_each(|_| change(&mut audit, &mut old, &mut random));
        assert_eq!(damage(&audit, &old).lines(), told);
    }

    #[test]
    fn sums_do_not_depend_on_how_the_entries_came() {
        let mut audit = GroupChecksums::default();
        let mut entries = Entries::new();
        let mut random = fastrand::Rng::with_seed(4);
        (0..2_000).for_each(|_| change(&mut audit, &mut entries, &mut random));
        let mut anew = GroupChecksums::default();
        entries.iter().rev().for_each(|(key, sealed)| anew.change(key, None, Some(sealed)));
        assert_eq!((&audit, audit.digest()), (&anew, anew.digest()));
        let (key, sealed) = entries.first_key_value().unwrap();
        anew.change(key, Some(sealed), None);
        assert_ne!(audit.digest(), anew.digest());
        let mut bytes = Vec::new();
        audit.encode(&mut bytes);
        assert_eq!(GroupChecksums::decode(&bytes), Some(audit));
        assert_eq!(GroupChecksums::decode(&bytes[1..]), None);
    }

    #[test]
    fn what_an_entry_adds_is_fixed() {
        let mut audit = GroupChecksums::default();
        let mut sealed = b"value".to_vec();
        seal(&[0, 1, 2], &mut sealed);
        audit.change(&[0, 1, 2], None, Some(&sealed));
        assert_eq!(audit.sums[1], GOLDEN);
    }

    const GOLDEN: u64 = 5_604_287_904_680_886_544;
}
