//! The renames that the module declares, compared with the former names that are stored.
//!
//! | declared | stored | the function |
//! |---|---|---|
//! | yes | no, or unsettled | waits for the migration. Its messages wait under the former type |
//! | yes | settled | runs, and also gets the messages for its former type |
//! | no | yes | does not run under the former name, where old code would find no state |
//!
//! A class also waits while its state only seems renamed. The shell decides that, and nothing is stored.
//!
//! Invariants:
//! - Nothing is stored before all members have the module.
//! - If a program serves the function, the migration begins and the function runs only after that program has
//!   confirmed the new name. Each start asks again, because the code may have gone back without the module.
//! - A former name is stored with the first stage of its migration, and marked *settled* when that ends.
//! - No message waits under a settled name. So a module without the rename unsettles it in its first epoch.
//!
//! | a board with the old module takes over | and |
//! |---|---|
//! | before the migration is stored | handles the messages that have waited, with the old code and states |
//! | during the migration | finishes it, and keeps the messages for the former name |
//! | after the migration | keeps those messages. The new module repeats the migration, which moves them |

use fogfun_core::admin::{Action, Migration, NameCheck, Rename, RenameStatus};
use fogfun_core::state::migration::RenameProgress;
use fogfun_core::value::TypeName;

use super::plan::MigrationPlan;
use crate::instances::migration_pause::RenameRedirections;
use crate::instances::{Instances, SchedulingState};

#[derive(Default)]
pub(super) struct Renames {
    /// The module's renames, those of function types first, because a state's rename refers to the new type.
    /// `None` if no function runs here: for an offline command, or after a move to Flink.
    declared: Option<Vec<Rename>>,
    stored: Vec<RenameProgress>,
    has_changed: bool,
    /// The module's renames for which the program has not confirmed that it uses the new name.
    unconfirmed: Vec<(Rename, NameCheck)>,
    /// The function types whose state seems renamed.
    suspected: Vec<TypeName>,
}

impl Renames {
    pub(super) fn declare(&mut self, mut declared: Vec<Rename>) {
        declared.sort_by_key(|rename| rename.name.is_some());
        for former in self.stored.iter_mut().filter(|former| !declared.contains(&former.rename)) {
            self.has_changed |= former.is_settled;
            former.is_settled = false;
        }
        self.declared = Some(declared);
    }

    pub(super) fn set_name_check(&mut self, rename: &Rename, check: NameCheck) {
        self.unconfirmed.retain(|(other, _)| other != rename);
        if check != NameCheck::Passed && self.is_declared(rename) {
            self.unconfirmed.push((rename.clone(), check));
        }
    }

    /// Returns whether the types have changed.
    pub(super) fn set_suspected(&mut self, function_types: Vec<TypeName>) -> bool {
        let has_changed = self.suspected != function_types;
        self.suspected = function_types;
        has_changed
    }

    pub(super) fn stored(&self) -> &[RenameProgress] {
        &self.stored
    }

    pub(super) fn set_stored(&mut self, stored: Vec<RenameProgress>) {
        self.stored = stored;
    }

    /// Returns whether the list of former names has changed since the last call, so that it must be stored.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// The next rename to migrate, unless its program has yet to confirm the new name.
    pub(super) fn next_pending(&self) -> Option<&Rename> {
        let next = self.declared().find(|rename| !self.is_settled(rename))?;
        self.unconfirmed.iter().all(|(rename, _)| rename != next).then_some(next)
    }

    pub(super) fn is_pending(&self, migration: &Migration) -> bool {
        migration.rename().is_some_and(|rename| self.is_declared(&rename) && !self.is_settled(&rename))
    }

    /// The declared rename that the migration would undo, by moving states back to its former name.
    pub(super) fn undone_by(&self, migration: &Migration) -> Option<&Rename> {
        let rename = migration.rename()?;
        self.declared().find(|declared| declared.retires(rename.present()))
    }

    /// Notes that a migration has passed its stage `Check`, and so begins to change data.
    pub(super) fn on_begun(&mut self, migration: &Migration) {
        if let Some(rename) = migration.rename().filter(|rename| self.is_declared(rename)) {
            self.put(RenameProgress { rename, is_settled: false });
        }
    }

    /// Updates the list of former names after a finished migration. Returns whether a name was removed from
    /// the list, so that it may be used again.
    pub(super) fn on_done(&mut self, migration: &Migration) -> bool {
        let Some(rename) = migration.rename() else {
            let name = (migration.function_type.as_str(), migration.name.as_deref());
            return migration.action == Action::Delete && !self.declares_former(name) && self.free(name);
        };
        let has_freed = self.free(rename.present());
        if self.is_declared(&rename) {
            self.put(RenameProgress { rename, is_settled: true });
        }
        has_freed
    }

    pub(super) fn redirections(&self) -> RenameRedirections {
        let mut redirections =
            RenameRedirections { suspected: self.suspected.clone(), ..RenameRedirections::default() };
        for rename in self.declared().chain(self.undeclared()) {
            let Ok(plan) = MigrationPlan::new(&rename.migration()) else { continue };
            if !self.is_declared(rename) {
                redirections.held.push(plan.source.function_type);
            } else if self.is_settled(rename) {
                redirections.settled.extend(plan.renaming());
            } else {
                redirections.pending.extend(plan.renaming());
                redirections.held.push(plan.source.function_type);
                redirections.held.extend(plan.target.map(|target| target.function_type));
            }
        }
        for (rename, _) in &self.unconfirmed {
            let Some(function_type) = rename.present_type() else { continue };
            if rename.name.is_none() && !self.is_settled(rename) {
                redirections.held_namespaces.push(function_type.namespace().to_owned());
            }
            redirections.held.push(function_type);
        }
        redirections
    }

    /// The renames that wait for their programs to confirm the new name. A program that has not answered is
    /// reported only while messages wait.
    pub(super) fn unconfirmed(&self, instances: &Instances) -> Vec<RenameStatus> {
        let holds_messages =
            || instances.iter().any(|(_, instance)| instance.status() == SchedulingState::PausedForMigration);
        let mut status = Vec::new();
        for (rename, name_check) in self.unconfirmed.iter().cloned() {
            if name_check == NameCheck::Failed || holds_messages() {
                status.push(RenameStatus { rename, is_declared: true, problem: None, name_check });
            }
        }
        status
    }

    /// The stored renames that are missing from the module, if messages wait because of that.
    pub(super) fn missed(&self, instances: &Instances) -> Vec<RenameStatus> {
        let holds_messages = |rename: &&Rename| {
            let mut paused = instances
                .iter()
                .filter(|(_, instance)| instance.status() == SchedulingState::PausedForMigration);
            paused.any(|(_, instance)| instance.address.function_type().as_str() == rename.function_type)
        };
        let is_being_undone = |rename: &Rename| {
            self.declared()
                .any(|declared| declared.present() == rename.former() && !self.is_settled(declared))
        };
        let missed = self.undeclared().filter(|rename| !is_being_undone(rename)).filter(holds_messages);
        missed
            .map(|rename| RenameStatus {
                rename: rename.clone(),
                is_declared: false,
                ..RenameStatus::default()
            })
            .collect()
    }

    fn declared(&self) -> impl Iterator<Item = &Rename> {
        self.declared.iter().flatten()
    }

    fn undeclared(&self) -> impl Iterator<Item = &Rename> {
        let stored = self.stored.iter().map(|former| &former.rename);
        stored.filter(|rename| self.declared.is_some() && !self.declares_former(rename.former()))
    }

    fn is_declared(&self, rename: &Rename) -> bool {
        self.declared().any(|declared| declared == rename)
    }

    fn declares_former(&self, name: (&str, Option<&str>)) -> bool {
        self.declared().any(|declared| declared.retires(name))
    }

    fn is_settled(&self, rename: &Rename) -> bool {
        self.stored.iter().any(|former| former.rename == *rename && former.is_settled)
    }

    fn put(&mut self, former: RenameProgress) {
        self.free(former.rename.former());
        self.stored.push(former);
        self.has_changed = true;
    }

    fn free(&mut self, name: (&str, Option<&str>)) -> bool {
        let Some(index) = self.stored.iter().position(|former| former.rename.former() == name) else {
            return false;
        };
        self.stored.remove(index);
        self.has_changed = true;
        true
    }
}
