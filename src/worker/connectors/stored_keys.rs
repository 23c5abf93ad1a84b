//! The connectors' stored entries during startup: the replayed log, laid over the LMDB base.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use fogfun_core::connector::StoredEntries;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{CONNECTOR_TYPE, Key, KeyKind, id_prefix, kind_prefix, lasting_prefix};
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;

use crate::damage::{SurvivingEntries, scan, unless_damaged};

#[derive(Default, Debug)]
pub(crate) struct StoredConnectors {
    /// The newest value of each key; `None` hides a key of the base.
    entries: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The connectors that may have a backlog.
    backlogs: BTreeSet<Address>,
}

impl StoredConnectors {
    /// Applies a replayed log record to a connector's key. A delete is remembered only if `hides` is set,
    /// which means that the LMDB base may still have the key.
    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>, hides: bool) {
        if value.is_some() || hides {
            self.entries.insert(key.to_vec(), value.map(<[u8]>::to_vec));
        } else {
            self.entries.remove(key);
        }
    }

    pub(crate) fn note_backlog(&mut self, of: Address) {
        self.backlogs.insert(of);
    }

    /// The address of the connector with this name, if it may have a backlog.
    pub(super) fn backlog_of(&self, name: &str) -> Option<&Address> {
        self.backlogs.iter().find(|address| address.id() == name)
    }

    /// Removes and returns all that the connector with this name has stored.
    pub(super) fn take(&mut self, base: &impl BaseRead, name: &str) -> Result<StoredEntries, BaseError> {
        for kind in [KeyKind::Session, KeyKind::Progress, KeyKind::Outbox, KeyKind::Accepted] {
            self.read(base, &id_prefix(kind, name, None), |_| true)?;
        }
        let entries = self.entries.extract_if(.., |key, _| name_of(key) == Some(name));
        Ok(entries.filter_map(live).collect())
    }

    /// Removes and returns what these key groups store for connectors that the module does not declare.
    pub(super) fn take_unnamed(
        &mut self,
        base: &impl BaseRead,
        groups: impl Iterator<Item = KeyGroup>,
        is_named: impl Fn(&str) -> bool,
    ) -> Result<BTreeMap<String, StoredEntries>, BaseError> {
        let unnamed_of = |key: &[u8]| name_of(key).filter(|name| !is_named(name)).map(str::to_owned);
        for group in groups {
            for kind in [KeyKind::Session, KeyKind::Progress, KeyKind::Outbox] {
                unless_damaged(self.read(base, &kind_prefix(group, kind), |key| unnamed_of(key).is_some()))?;
            }
            unless_damaged(self.read_lasting(base, group, &is_named))?;
            if base.is_damaged(group) {
                self.read_surviving(&SurvivingEntries(base), group)?;
            }
        }
        let with_backlog = self.backlogs.iter().map(Address::id).filter(|name| !is_named(name));
        let mut unnamed: BTreeMap<_, _> =
            with_backlog.map(|name| (name.to_owned(), StoredEntries::new())).collect();
        for entry in std::mem::take(&mut self.entries) {
            if let Some(name) = unnamed_of(&entry.0) {
                unnamed.entry(name).or_default().extend(live(entry));
            }
        }
        Ok(unnamed)
    }

    /// Adds the `Accepted` keys that are kept after their connector was removed from the module, and skips
    /// all other keys.
    fn read_lasting(
        &mut self,
        base: &impl BaseRead,
        group: KeyGroup,
        is_named: &dyn Fn(&str) -> bool,
    ) -> Result<(), BaseError> {
        let prefix = kind_prefix(group, KeyKind::Accepted);
        let mut next = Some(prefix.to_vec());
        while let Some(from) = next.take() {
            base.peek(&from, &mut |key, value| {
                let own = if key.starts_with(&prefix) && *from <= *key { Key::decode(key) } else { None };
                let Some(Key::Accepted { id, .. }) = own else { return ControlFlow::Break(()) };
                if !own.is_some_and(|key| key.outlasts_connector()) {
                    next = Some(lasting_prefix(id));
                    return ControlFlow::Break(());
                }
                if !is_named(id) {
                    self.entries.entry(key.to_vec()).or_insert_with(|| Some(value.to_vec()));
                }
                ControlFlow::Continue(())
            })?;
        }
        Ok(())
    }

    /// Adds the sessions and backlogs that can still be read in a damaged group, for the status.
    fn read_surviving(&mut self, base: &impl BaseRead, group: KeyGroup) -> Result<(), BaseError> {
        for kind in [KeyKind::Session, KeyKind::Progress, KeyKind::Outbox] {
            self.read(base, &kind_prefix(group, kind), |_| true)?;
        }
        scan(base, &kind_prefix(group, KeyKind::Mailbox), |key, _| {
            self.backlogs.extend(key.session().and_then(|name| Address::new(CONNECTOR_TYPE, name).ok()));
            Some(())
        })
    }

    /// Adds the LMDB base's keys with this prefix, unless the log has replaced them.
    fn read(
        &mut self,
        base: &impl BaseRead,
        prefix: &[u8],
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<(), BaseError> {
        scan(base, prefix, |key, value| {
            let key = key.to_vec();
            if is_wanted(&key) {
                self.entries.entry(key).or_insert_with(|| Some(value.to_vec()));
            }
            Some(())
        })
    }
}

/// Returns an entry unless it is deleted. A session entry deletes with an empty value.
fn live((key, value): (Vec<u8>, Option<Vec<u8>>)) -> Option<(Vec<u8>, Vec<u8>)> {
    Some((key, value.filter(|value| !value.is_empty())?))
}

fn name_of(key: &[u8]) -> Option<&str> {
    Key::decode(key).filter(|key| key.writer().is_some())?.session()
}
