//! The function types that a migration has paused, and the order of their messages meanwhile.
//!
//! While a function type is renamed, an id's mailboxes under the old and the new type are one queue. A
//! message for either type joins the end of that queue, so it overtakes none that is still to be moved.

use std::sync::Arc;

use fogfun_core::state::value::Envelope;
use fogfun_core::value::{Address, TypeName};

use super::{InstanceIndex, Instances, SchedulingState};
use crate::REPLY_TYPE;

#[derive(Clone, Debug)]
pub(crate) enum MigrationPause {
    /// These types are paused, and each mailbox receives only the messages addressed to it.
    Apart(Vec<TypeName>),
    Joined(TypeRename, EarlierMessagesLocation),
}

/// Which function types are blocked, and which messages are redirected, because of renames in `module.yaml`.
/// This also applies while no migration runs.
#[derive(Default, Debug)]
pub(crate) struct RenameRedirections {
    /// The types that must not run.
    pub(crate) held: Vec<TypeName>,
    /// The namespaces of rename targets that may be misspelt. No function type in them may run, because it
    /// may be the intended target.
    pub(crate) held_namespaces: Vec<String>,
    /// The types that must not run, because their state seems renamed although the module has no such rename.
    pub(crate) suspected: Vec<TypeName>,
    /// The renames that are not migrated yet. Messages for the new type wait under the old one, where a board
    /// with the old module finds them.
    pub(crate) pending: Vec<TypeRename>,
    /// The completed renames. Messages for the old type are redirected to the new one.
    pub(crate) settled: Vec<TypeRename>,
}

impl RenameRedirections {
    fn has_rename(&self) -> bool {
        !self.held.is_empty() || !self.settled.is_empty()
    }

    fn holds(&self, function_type: &TypeName) -> bool {
        self.held.contains(function_type)
            || self.suspected.contains(function_type)
            || self.held_namespaces.iter().any(|namespace| namespace == function_type.namespace())
    }
}

/// The two names of a function type.
#[derive(Clone, Debug)]
pub(crate) struct TypeRename {
    pub(crate) old: TypeName,
    pub(crate) new: TypeName,
}

/// While a function type is renamed, whether an id's earlier messages are in its mailbox under the old or the
/// new type.
#[derive(Clone, Copy, Debug)]
pub(crate) enum EarlierMessagesLocation {
    Old,
    New,
}

impl TypeRename {
    /// If an address has the old function type, changes it to the new one. Returns whether it did.
    pub(crate) fn apply(&self, address: &mut Address) -> bool {
        let is_old = *address.function_type() == self.old;
        if is_old {
            *address = with_type(address, &self.new);
        }
        is_old
    }

    /// If a message's caller has the old function type, changes it to the new one, so that replies reach it.
    /// Returns whether it did.
    pub(crate) fn apply_to_caller(&self, envelope: &mut Envelope) -> bool {
        envelope.caller.as_mut().is_some_and(|caller| self.apply(caller))
    }
}

impl Instances {
    pub(crate) fn pause_for_migration(&mut self, pause: MigrationPause) {
        self.migration_pause = Some(pause);
    }

    pub(crate) fn set_redirections(&mut self, redirections: RenameRedirections) {
        let is_any = redirections.has_rename() || !redirections.suspected.is_empty();
        self.redirections = is_any.then_some(redirections);
    }

    /// Ends the pause, and queues the addresses that were paused.
    pub(crate) fn resume_after_migration(&mut self) {
        self.migration_pause = None;
        let paused =
            self.iter().filter(|(_, instance)| instance.status == SchedulingState::PausedForMigration);
        for index in paused.map(|(index, _)| index).collect::<Vec<_>>() {
            self.queue_next(index);
        }
    }

    #[inline]
    pub(crate) fn has_migration_pause(&self) -> bool {
        self.migration_pause.is_some()
    }

    #[inline]
    pub(crate) fn pauses_or_redirects(&self) -> bool {
        self.has_migration_pause() || self.redirections.is_some()
    }

    /// Whether a migration runs, or a rename of the module pauses or redirects a function type. A suspected
    /// rename does not count, because it moves no message and concerns no other type.
    pub(crate) fn migrates_or_redirects(&self) -> bool {
        self.has_migration_pause() || self.redirections.as_ref().is_some_and(RenameRedirections::has_rename)
    }

    /// Whether a migration runs, or a function type or a message waits for one.
    pub(crate) fn awaits_migration(&self) -> bool {
        self.has_migration_pause()
            || self.redirections.as_ref().is_some_and(|redirections| !redirections.pending.is_empty())
            || self.iter().any(|(_, instance)| instance.status == SchedulingState::PausedForMigration)
    }

    pub(crate) fn is_paused_for_migration(&self, function_type: &TypeName) -> bool {
        self.is_migrating(function_type)
            || self.redirections.as_ref().is_some_and(|redirections| redirections.holds(function_type))
    }

    /// Whether a type waits for the operator, because its state seems renamed.
    pub(crate) fn is_suspected(&self, function_type: &TypeName) -> bool {
        self.redirections.as_ref().is_some_and(|redirections| redirections.suspected.contains(function_type))
    }

    fn is_migrating(&self, function_type: &TypeName) -> bool {
        match &self.migration_pause {
            None => false,
            Some(MigrationPause::Apart(types)) => types.contains(function_type),
            Some(MigrationPause::Joined(TypeRename { old, new }, _)) => {
                function_type == old || function_type == new
            }
        }
    }

    /// If a migration or rename has paused the address's function type, marks the address as paused so that
    /// it is not run. Returns whether the type is paused.
    #[cold]
    pub(crate) fn hold_if_paused(&mut self, index: InstanceIndex) -> bool {
        let function_type = self.at(index).address.function_type().clone();
        let is_paused = self.is_paused_for_migration(&function_type);
        if is_paused {
            let instance = self.at(index);
            instance.status = if instance.mailbox.is_empty() {
                SchedulingState::Idle
            } else {
                SchedulingState::PausedForMigration
            };
        }
        is_paused
    }

    pub(crate) fn has_messages(&self, address: &Address) -> bool {
        self.get(address).is_some_and(|instance| !instance.mailbox.is_empty())
    }

    /// Returns the instance whose mailbox is the end of the queue that a message for `index` joins.
    #[cold]
    pub(super) fn end_of_queue(&mut self, index: InstanceIndex, envelope: &mut Envelope) -> InstanceIndex {
        let mut target = self.at(index).address.clone();
        for renaming in self.redirections.iter().flat_map(|redirections| &redirections.settled) {
            renaming.apply(&mut target);
            renaming.apply_to_caller(envelope);
        }
        let end = self.end_of_joined(&target, envelope).or_else(|| self.end_of_pending(&target));
        let end = end.unwrap_or(target);

        // A hold lasts until the operator acts, so its records may be as old as those of a downtime.
        if self.redirections.as_ref().is_some_and(|redirections| redirections.holds(end.function_type())) {
            mark_record_queued(envelope);
        }
        self.find_or_insert(&end)
    }

    fn end_of_joined(&self, target: &Address, envelope: &mut Envelope) -> Option<Address> {
        let Some(MigrationPause::Joined(renaming, front)) = &self.migration_pause else { return None };
        renaming.apply_to_caller(envelope);
        if !self.is_migrating(target.function_type()) {
            return None;
        }
        let old = with_type(target, &renaming.old);
        let new = with_type(target, &renaming.new);
        let ends_with_old = match front {
            EarlierMessagesLocation::Old => self.has_messages(&old) && !self.has_messages(&new),
            EarlierMessagesLocation::New => self.has_messages(&old),
        };
        Some(if ends_with_old { old } else { new })
    }

    fn end_of_pending(&self, target: &Address) -> Option<Address> {
        let pending = &self.redirections.as_ref()?.pending;
        let renaming = pending.iter().find(|renaming| renaming.new == *target.function_type())?;
        (!self.has_messages(target)).then(|| with_type(target, &renaming.old))
    }
}

/// Only a record has headers, and either no caller or a waiting client.
fn mark_record_queued(envelope: &mut Envelope) {
    if envelope.caller.as_ref().is_none_or(|caller| *caller.function_type() == REPLY_TYPE)
        && let Some(headers) = envelope.headers.as_mut().filter(|headers| !headers.is_queued())
    {
        Arc::make_mut(headers).mark_queued();
    }
}

/// The address with the same id and another function type.
pub(crate) fn with_type(address: &Address, function_type: &TypeName) -> Address {
    let Ok(other) = Address::new(function_type.clone(), address.id()) else {
        unreachable!("the id is that of an address")
    };
    other
}
