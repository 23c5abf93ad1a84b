//! The audit of the base: sums up the stored entries and compares them with the sums that transactions keep.
//!
//! LMDB has no checksums. [`seal`] appends a checksum of key and value to each value, so a reader detects a
//! corrupted value. Two faults remain: a corrupted key, which no lookup finds any more, and a stale page that
//! the disk returns instead of the current one. To detect these, each key group has a **sum**: the sum of
//! XXH3-64(key, the value's checksum as seed) over its entries, modulo 2^64. A transaction subtracts the old
//! entry and adds the new one. The sums depend neither on the order of writes nor on the page layout, so
//! boards with equal entries have equal sums. The sums detect accidents, not tampering.
//!
//! An [`Audit`] reads the base incrementally, in key order, and wraps around at the end. Transactions may run
//! between its steps: a change below the audit's position also updates the sum of what the audit has read.

use std::ops::ControlFlow;

use crate::limits::KEY_GROUPS;

use super::BaseError;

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

/// Passes a sealed entry to the visitor of [`BaseRead::seek`](super::BaseRead::seek). Breaks with the result
/// of the seek.
pub fn show(
    key: &[u8],
    sealed: &[u8],
    visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
) -> ControlFlow<Result<(), BaseError>> {
    match unseal(key, sealed) {
        Ok(value) => visit(key, value).map_break(Ok),
        Err(_) if visit(key, &[]).is_break() => ControlFlow::Break(Ok(())),
        Err(damaged) => ControlFlow::Break(Err(damaged)),
    }
}

fn checksum(key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), value)
}

/// The sums of a base, and the position of the audit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Audit {
    sums: [u64; GROUPS],
    /// The key group that is being read.
    group: u16,
    /// The entries of `group` below this key have been read.
    from: Vec<u8>,
    /// The sum of the entries of `group` that have been read.
    read: u64,
    /// The number of entries of `group` that failed their checksum.
    damaged: u64,
    first_damaged: String,
}

impl Default for Audit {
    fn default() -> Self {
        let sums = [0; GROUPS];
        Self { sums, group: 0, from: vec![0, 0], read: 0, damaged: 0, first_damaged: String::new() }
    }
}

impl Audit {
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

    /// Appends the sums, in the order of groups.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.sums.iter().flat_map(|sum| sum.to_le_bytes()));
    }

    /// A hash of all sums. Boards with equal entries have equal digests.
    pub fn digest(&self) -> u64 {
        let mut sums = Vec::with_capacity(size_of_val(&self.sums));
        self.encode(&mut sums);
        xxhash_rust::xxh3::xxh3_64(&sums)
    }

    /// Accounts for a changed entry. `old` and `new` are sealed values, or `None` if absent.
    pub fn change(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let weight = |sealed: Option<&[u8]>| sealed.map_or(0, |sealed| weight(key, sealed));
        let difference = weight(new).wrapping_sub(weight(old));
        let group = group_at(key);
        let sum = &mut self.sums[usize::from(group)];
        *sum = sum.wrapping_add(difference);
        if group == self.group && key < self.from.as_slice() {
            self.read = self.read.wrapping_add(difference);
        }
    }

    /// The key at which the entries for the next [`read_on`](Self::read_on) must start.
    pub fn from(&self) -> Vec<u8> {
        self.from.clone()
    }

    /// Reads sealed entries until `bytes_max` is reached or the entries end, but at least one. Returns a
    /// description of each damaged key group. A wrong sum is reported once: the sum that was read replaces
    /// it.
    pub fn read_on<'e>(
        &mut self,
        bytes_max: usize,
        entries: impl Iterator<Item = Result<(&'e [u8], &'e [u8]), BaseError>>,
    ) -> Vec<String> {
        let mut damage = Vec::new();
        let mut bytes = 0;
        for entry in entries {
            let (key, sealed) = match entry {
                Ok(entry) => entry,
                Err(error) => {
                    damage.push(format!("key group {} cannot be read: {error}", self.group));
                    self.begin(self.group + 1);
                    return damage;
                }
            };
            let is_whole = unseal(key, sealed).is_ok();
            // A damaged key may name any group, so it does not end the current one.
            while is_whole && self.group < group_at(key) {
                self.compare(&mut damage);
            }
            self.read = self.read.wrapping_add(weight(key, sealed));
            if !is_whole {
                if self.damaged == 0 {
                    self.first_damaged = key.escape_ascii().to_string();
                }
                self.damaged += 1;
            }
            bytes += key.len() + sealed.len();
            if is_whole && bytes_max <= bytes {
                self.from = [key, &[0]].concat();
                return damage;
            }
        }
        while self.compare(&mut damage) {}
        damage
    }

    /// Finishes the current group. Returns whether another group follows.
    fn compare(&mut self, damage: &mut Vec<String>) -> bool {
        let group = self.group;
        let sum = std::mem::replace(&mut self.sums[usize::from(group)], self.read);
        if 0 < self.damaged {
            let (count, first) = (self.damaged, &self.first_damaged);
            damage.push(format!(
                "key group {group}: {count} entries fail their checksum, the first is {first}"
            ));
        } else if sum != self.read {
            damage.push(format!("key group {group}: entries are missing, or older than what was written"));
        }
        self.begin(group + 1);
        self.group != 0
    }

    fn begin(&mut self, group: u16) {
        self.group = group % KEY_GROUPS;
        self.from = self.group.to_be_bytes().to_vec();
        self.read = 0;
        self.damaged = 0;
        self.first_damaged.clear();
    }
}

/// An entry's contribution to its group's sum. Reads only the checksum at the end of the value, so a long
/// value costs one page.
pub fn weight(key: &[u8], sealed: &[u8]) -> u64 {
    let checksum = sealed.last_chunk().copied().map_or(0, u32::from_le_bytes);
    xxhash_rust::xxh3::xxh3_64_with_seed(key, u64::from(checksum))
}

/// The group in a key's first two bytes, clamped to the last group so that every key belongs to one.
pub(super) fn group_at(key: &[u8]) -> u16 {
    key.first_chunk().copied().map_or(0, u16::from_be_bytes).min(KEY_GROUPS - 1)
}

const GROUPS: usize = KEY_GROUPS as usize;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::state::key::Key;

    type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

    fn read(audit: &mut Audit, entries: &Entries, bytes_max: usize) -> Vec<String> {
        let from = entries.range(audit.from()..);
        audit.read_on(bytes_max, from.map(|(key, sealed)| Ok((key.as_slice(), sealed.as_slice()))))
    }

    fn change(audit: &mut Audit, entries: &mut Entries, random: &mut fastrand::Rng) {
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
    fn changes_while_it_reads_are_no_damage_and_damage_is_reported_once() {
        let (mut audit, mut entries) = (Audit::default(), Entries::new());
        let mut random = fastrand::Rng::with_seed(3);
        for _ in 0..20_000 {
            change(&mut audit, &mut entries, &mut random);
            assert_eq!(read(&mut audit, &entries, random.usize(0..400)), Vec::<String>::new());
        }
        // The disk returns a stale page.
        let old = entries.clone();
        for _ in 0..20 {
            change(&mut audit, &mut entries, &mut random);
        }
        let damage: Vec<String> = (0..2).flat_map(|_| read(&mut audit, &old, usize::MAX)).collect();
        assert!((1..=20).contains(&damage.len()) && damage[0].contains("older"), "{damage:?}");
        assert!(read(&mut audit, &old, usize::MAX).is_empty());
    }

    #[test]
    fn sums_do_not_depend_on_how_the_entries_came() {
        let (mut audit, mut entries) = (Audit::default(), Entries::new());
        let mut random = fastrand::Rng::with_seed(4);
        (0..2_000).for_each(|_| change(&mut audit, &mut entries, &mut random));
        let mut anew = Audit::default();
        entries.iter().rev().for_each(|(key, sealed)| anew.change(key, None, Some(sealed)));
        assert_eq!((&audit, audit.digest()), (&anew, anew.digest()));
        let (key, sealed) = entries.first_key_value().unwrap();
        anew.change(key, Some(sealed), None);
        assert_ne!(audit.digest(), anew.digest());
        let mut bytes = Vec::new();
        audit.encode(&mut bytes);
        assert_eq!(Audit::decode(&bytes), Some(audit));
        assert_eq!(Audit::decode(&bytes[1..]), None);
    }

    #[test]
    fn what_an_entry_adds_is_fixed() {
        let mut audit = Audit::default();
        let mut sealed = b"value".to_vec();
        seal(&[0, 1, 2], &mut sealed);
        audit.change(&[0, 1, 2], None, Some(&sealed));
        assert_eq!(audit.sums[1], GOLDEN);
    }

    const GOLDEN: u64 = 5_604_287_904_680_886_544;
}
