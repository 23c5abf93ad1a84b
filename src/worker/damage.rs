//! Reads an LMDB base that may have lost data. A damaged key group is stopped, and all other groups go on.
//!
//! Startup only [peeks](BaseRead::peek) at pending work, because checking every key group for damage would
//! read the whole base. So a group is *unchecked* until the worker first acts in it, and then either sound or
//! stopped.
//!
//! | in a stopped group | what happens |
//! |---|---|
//! | an address | is not invoked; its messages are accepted, stored and wait |
//! | stored timers, unsent messages, operations and backlogs | stay where they are |
//! | a connector, if the start sees the damage | opens only [without storage]; records join its backlog |
//! | a record whose message id cannot be looked up | is stored as the backlog of its ingress |
//!
//! Invariants:
//! - Damage makes no dead letter and deletes nothing.
//! - A damaged key group stays stopped as long as this worker lives, because its recovery may be incomplete.
//!
//! [without storage]: fogfun_core::connector::ConnectorConfig::open_without_storage

use std::ops::ControlFlow;

use fogfun_core::state::base::EntryVisitor;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::Key;

/// A view of the LMDB base that reads without verifying the key group first, so that a start need not read
/// the whole base.
pub(super) struct UncheckedReader<'b, B>(pub(super) &'b B);

impl<B: BaseRead> BaseRead for UncheckedReader<'_, B> {
    fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, BaseError> {
        let mut is_found = false;
        value.clear();
        self.seek(key, &mut |first, stored| {
            is_found = first == key;
            value.extend_from_slice(if is_found { stored } else { &[] });
            ControlFlow::Break(())
        })?;
        Ok(is_found)
    }

    fn seek(&self, from: &[u8], visit: &mut EntryVisitor<'_>) -> Result<(), BaseError> {
        self.0.peek(from, visit)
    }
}

/// A view of the LMDB base that returns what can still be read of a damaged key group. A seek treats its
/// first key as a prefix.
pub(super) struct SurvivingEntries<'b, B>(pub(super) &'b B);

impl<B: BaseRead> BaseRead for SurvivingEntries<'_, B> {
    fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, BaseError> {
        self.0.get(key, value)
    }

    fn seek(&self, prefix: &[u8], visit: &mut EntryVisitor<'_>) -> Result<(), BaseError> {
        self.0.read_surviving(prefix, visit);
        Ok(())
    }
}

/// Visits every key with a prefix in the LMDB base, without verifying its key group. `visit` returns `None`
/// for an entry that it cannot decode, which ends the scan with a damage error.
pub(super) fn scan<B: BaseRead>(
    base: &B,
    prefix: &[u8],
    mut visit: impl FnMut(Key<'_>, &[u8]) -> Option<()>,
) -> Result<(), BaseError> {
    let mut damage = Ok(());
    base.peek(prefix, &mut |bytes, value| {
        if !bytes.starts_with(prefix) {
            return ControlFlow::Break(());
        }
        match Key::decode(bytes).and_then(|key| visit(key, value)) {
            Some(()) => ControlFlow::Continue(()),
            None => {
                damage = Err(damaged(bytes));
                ControlFlow::Break(())
            }
        }
    })?;
    damage
}

/// Turns the failure of a read in a damaged group into `None`. The base has recorded the damage.
pub(super) fn unless_damaged<T>(read: Result<T, BaseError>) -> Result<Option<T>, BaseError> {
    match read {
        Err(BaseError::GroupDamaged { .. }) => Ok(None),
        read => read.map(Some),
    }
}

pub(super) fn damaged(key: &[u8]) -> BaseError {
    BaseError::Damaged { key: key.escape_ascii().to_string() }
}
