//! An in-memory base for the store: a sorted map with a position, changed in atomic transactions.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::base::{EntryVisitor, bounds_of, group_in};
use fogfun_core::value::key_group::KeyGroup;

use super::disk::{DiskFault, SimDisk};
use crate::audit::{ChecksumTally, GroupChecksums, KnownDamage, fails_checksum, seal, seek_checked, unseal};
use crate::{BaseWriter, LogPosition};

/// An in-memory base. Clones share their content, as the writer and its readers do.
///
/// A transaction counts as one operation of the disk. If the power fails during a transaction, it takes
/// effect only if its number is odd. Deletes always fit, as in LMDB, where the store reserves room for them;
/// puts must fit into the [space](Self::set_space).
#[derive(Clone, Debug)]
pub struct SimBase {
    disk: SimDisk,
    content: Rc<RefCell<BaseContent>>,
    checks: Rc<RefCell<CheckState>>,
}

/// What the process knows of the base.
#[derive(Default, Debug)]
struct CheckState {
    /// A bit for each key group that a reader has checked.
    trusted: u128,
    damage: KnownDamage,
    /// The number of key groups that the audit has checked.
    audited: usize,
    /// A planted mistake: readers trust every group.
    is_gullible: bool,
}

#[derive(Clone, Default, Debug)]
struct BaseContent {
    /// Values with their checksums, as they are stored on disk.
    values: BTreeMap<Vec<u8>, Vec<u8>>,
    audit: GroupChecksums,
    position: Option<LogPosition>,
    transactions: u64,
    keys_max: usize,
    space: Option<usize>,
    is_worn: bool,
}

impl BaseContent {
    fn used(&self) -> usize {
        self.values.iter().map(|(key, value)| key.len() + value.len()).sum()
    }

    fn fits(&self, changes: &[(&[u8], Option<&[u8]>)], space: usize) -> bool {
        let puts = changes.iter().filter_map(|(key, value)| Some((*key, value.as_ref()?)));
        let mut put = 0;
        let mut replaced = 0;
        for (key, value) in puts {
            put += key.len() + value.len() + CHECKSUM_BYTES;
            replaced += self.values.get(key).map_or(0, |old| key.len() + old.len());
        }
        put <= replaced || self.used() + put <= space + replaced
    }
}

impl SimBase {
    pub fn new(disk: &SimDisk) -> Self {
        Self { disk: disk.clone(), content: Rc::default(), checks: Rc::default() }
    }

    /// Returns an independent copy of this base on another disk.
    pub fn copied(&self, disk: &SimDisk) -> Self {
        Self { content: Rc::new(RefCell::new(self.content.borrow().clone())), ..Self::new(disk) }
    }

    /// Returns all undamaged keys and values.
    pub fn values(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let content = self.content.borrow();
        let whole = content.values.iter().filter_map(|(key, sealed)| {
            let value = unseal(key, sealed).ok()?;
            Some((key.clone(), value.to_vec()))
        });
        whole.collect()
    }

    /// Flips one bit of a key, as a worn SD card does; `number` selects key and bit. Returns the original
    /// key, or `None` if the base is empty.
    pub fn rot(&self, number: usize) -> Option<Vec<u8>> {
        let mut content = self.content.borrow_mut();
        let place = number % content.values.len().max(1);
        let key = content.values.keys().nth(place)?.clone();
        let sealed = content.values.remove(&key)?;
        let mut rotten = key.clone();
        rotten[number / 8 % key.len()] ^= 1 << (number % 8);
        content.values.insert(rotten, sealed);
        Some(key)
    }

    /// Damages a key or a value, or makes a key group read as in `older`. Returns the groups that differ now.
    pub fn wear(&self, random: &mut fastrand::Rng, older: Option<&Self>) -> BTreeSet<KeyGroup> {
        let before = self.content.borrow().values.clone();
        let number = usize::from(random.u16(..));
        let Some(key) = before.keys().nth(number % before.len().max(1)) else { return BTreeSet::new() };
        match (random.u8(0..3), older) {
            (0, Some(older)) => self.read_as(older, |other| group_in(other) == group_in(key)),
            (1, _) => self.damage(|other| other == key),
            _ => drop(self.rot(number)),
        }
        let BaseContent { values, is_worn, .. } = &mut *self.content.borrow_mut();
        let changed = before.keys().chain(values.keys()).filter(|key| before.get(*key) != values.get(*key));
        let groups: BTreeSet<KeyGroup> = changed.map(|key| group_in(key)).collect();
        *is_worn |= !groups.is_empty();
        groups
    }

    /// Whether [`wear`](Self::wear) has ever changed this base.
    pub fn is_worn(&self) -> bool {
        self.content.borrow().is_worn
    }

    /// Whether an audit would find damage now. A fold may have overwritten a damaged value.
    pub fn has_damage(&self) -> bool {
        self.is_worn() && self.copied(&SimDisk::default()).audit(usize::MAX).is_ok_and(|it| !it.is_empty())
    }

    /// Forgets all checks and findings, as a new process has none.
    pub fn reopen(&self) {
        self.checks.replace_with(|old| CheckState { is_gullible: old.is_gullible, ..CheckState::default() });
    }

    /// Plants a mistake: readers trust every key group without a check.
    pub fn skip_checks(&self) {
        self.checks.borrow_mut().is_gullible = true;
    }

    /// Makes the matching keys read as they do in `other`, as a stale page does. The sums stay.
    pub fn read_as(&self, other: &Self, is_it: impl Fn(&[u8]) -> bool) {
        let values = &mut self.content.borrow_mut().values;
        values.retain(|key, _| !is_it(key));
        values.extend(other.content.borrow().values.clone().into_iter().filter(|(key, _)| is_it(key)));
    }

    /// Flips a bit in the value of each matching key.
    pub fn damage(&self, is_it: impl Fn(&[u8]) -> bool) {
        let mut content = self.content.borrow_mut();
        let found = content.values.iter_mut().filter(|(key, _)| is_it(key));
        found.for_each(|(_, sealed)| sealed[0] ^= 1);
    }

    /// Checks the audit on a copy: it must pass as it is, and report damage after a key was changed.
    #[must_use]
    pub fn violation(&self) -> Option<String> {
        if self.is_worn() {
            return None;
        }
        let mut copy = self.copied(&SimDisk::default());
        if let Some(text) = copy.audit(usize::MAX).unwrap_or_default().first() {
            return Some(format!("an audit of the base reports damage without a fault: {text}"));
        }
        let number = usize::try_from(self.transactions().0).unwrap_or_default();
        let rotten = copy.rot(number)?;
        let is_found = copy.audit(usize::MAX).is_ok_and(|damage| !damage.is_empty());
        (!is_found).then(|| format!("the audit misses that the key {} changed", rotten.escape_ascii()))
    }

    /// Checks a group, and records any damage. Returns the bytes of its entries.
    fn check_now(&self, group: KeyGroup) -> usize {
        let content = self.content.borrow();
        let mut tally = ChecksumTally::default();
        let entries =
            content.values.range(bounds_of(group).0..).take_while(|(key, _)| group_in(key) == group);
        entries.for_each(|(key, sealed)| tally.take(key, sealed));
        if let Err(why) = tally.compare(Some(content.audit.get(group))) {
            self.note(group, why.to_string());
        }
        tally.bytes()
    }

    fn note(&self, group: KeyGroup, why: String) -> BaseError {
        self.checks.borrow_mut().damage.note(group, why)
    }

    /// Limits keys and values to this many bytes. Existing content stays even if it is larger.
    pub fn set_space(&self, bytes: Option<usize>) {
        self.content.borrow_mut().space = bytes;
    }

    /// Bytes that keys and values take.
    pub fn used(&self) -> usize {
        self.content.borrow().used()
    }

    /// Returns the number of transactions so far, and the number of keys in the largest.
    pub fn transactions(&self) -> (u64, usize) {
        let content = self.content.borrow();
        (content.transactions, content.keys_max)
    }
}

impl BaseWriter for SimBase {
    fn apply(
        &mut self,
        changes: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>,
        position: Option<&LogPosition>,
    ) -> Result<(), BaseError> {
        let failed = |error: std::io::Error| BaseError::Failed(error.to_string());
        let fault = self.disk.begin_operation().map_err(failed)?;
        let mut content = self.content.borrow_mut();
        content.transactions += 1;
        match fault {
            Some(DiskFault::Fails(std::io::ErrorKind::StorageFull)) => {
                return Err(BaseError::Full { text: "simulated".to_owned(), is_disk_full: false });
            }
            Some(DiskFault::Fails(_)) => return Err(BaseError::Failed("simulated".to_owned())),
            Some(DiskFault::Crash) if content.transactions.is_multiple_of(2) => {
                self.disk.lose_power();
                return Err(BaseError::Failed("simulated power loss".to_owned()));
            }
            _ => {}
        }
        let changes: Vec<_> = changes.collect();
        if content.space.is_some_and(|space| !content.fits(&changes, space)) {
            return Err(BaseError::Full { text: "simulated".to_owned(), is_disk_full: false });
        }
        let keys = changes.len();
        let BaseContent { values, audit, .. } = &mut *content;
        for (key, value) in changes {
            let sealed = value.map(|value| {
                let mut sealed = value.to_vec();
                seal(key, &mut sealed);
                sealed
            });
            audit.change(key, values.get(key).map(Vec::as_slice), sealed.as_deref());
            match sealed {
                Some(sealed) => values.insert(key.to_vec(), sealed),
                None => values.remove(key),
            };
        }
        content.keys_max = content.keys_max.max(keys);
        if let Some(position) = position {
            content.position = Some(position.clone());
        }
        if fault == Some(DiskFault::Crash) {
            self.disk.lose_power();
            return Err(BaseError::Failed("simulated power loss".to_owned()));
        }
        Ok(())
    }

    fn position(&self) -> Result<Option<LogPosition>, BaseError> {
        Ok(self.content.borrow().position.clone())
    }

    fn first_key(&self, from: &[u8]) -> Result<Option<Vec<u8>>, BaseError> {
        let content = self.content.borrow();
        let mut keys = content.values.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        Ok(keys.next().map(|(key, _)| key.clone()))
    }

    fn audit(&mut self, bytes_max: usize) -> Result<Vec<String>, BaseError> {
        let audited = self.checks.borrow().audited;
        let mut bytes = 0;
        let groups: Vec<KeyGroup> = KeyGroup::all().collect();
        for group in groups.iter().cycle().skip(audited % groups.len()).take(groups.len()) {
            if bytes >= bytes_max {
                break;
            }
            bytes += self.check_now(*group);
            self.checks.borrow_mut().audited += 1;
        }
        Ok(self.checks.borrow().damage.lines())
    }

    fn digest(&self) -> u64 {
        self.content.borrow().audit.digest()
    }
}

impl BaseRead for SimBase {
    fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, BaseError> {
        value.clear();
        self.check(group_in(key))?;
        let content = self.content.borrow();
        let found = content.values.get(key);
        if let Some(found) = found {
            value.extend_from_slice(
                unseal(key, found).map_err(|_| self.note(group_in(key), fails_checksum(key)))?,
            );
        }
        Ok(found.is_some())
    }

    fn seek(&self, from: &[u8], visit: &mut EntryVisitor<'_>) -> Result<(), BaseError> {
        let content = self.content.borrow();
        let mut entries = |visit: &mut EntryVisitor<'_>| {
            let mut entries = content.values.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
            let _ended = entries.try_for_each(|(key, sealed)| visit(key, sealed));
            Ok(())
        };
        seek_checked(self, &|group, why| self.note(group, why), from, &mut entries, visit)
    }

    fn check(&self, group: KeyGroup) -> Result<(), BaseError> {
        let CheckState { trusted, is_gullible, .. } = *self.checks.borrow();
        if trusted >> group.number() & 1 == 0 && !is_gullible {
            self.checks.borrow_mut().trusted |= 1 << group.number();
            self.check_now(group);
        }
        self.checks.borrow().damage.check(group)
    }

    fn is_damaged(&self, group: KeyGroup) -> bool {
        self.checks.borrow().damage.check(group).is_err()
    }

    fn peek(&self, from: &[u8], visit: &mut EntryVisitor<'_>) -> Result<(), BaseError> {
        let content = self.content.borrow();
        let group = group_in(from);
        self.checks.borrow().damage.check(group)?;
        for (key, sealed) in
            content.values.range(from.to_vec()..).take_while(|(key, _)| group_in(key) == group)
        {
            let value = unseal(key, sealed).map_err(|_| self.note(group, fails_checksum(key)))?;
            if visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// Bytes that sealing adds to a value.
const CHECKSUM_BYTES: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_base_that_forgets_its_sums_is_found_out() {
        let mut base = SimBase::new(&SimDisk::default());
        base.apply(&mut [(&b"\0\0a"[..], Some(&b"1"[..])), (b"\0\x01b", Some(b"2"))].into_iter(), None)
            .unwrap();
        assert_eq!(base.violation(), None);
        let forgetful = base.copied(&SimDisk::default());
        forgetful.content.borrow_mut().audit = GroupChecksums::default();
        assert!(forgetful.violation().is_some_and(|text| text.contains("without a fault")));
    }
}
