//! A worker's part in a migration: the rename or the deletion of states for all ids.
//!
//! An id's states, messages and timers belong to one key group under any function type. So each worker
//! migrates its own data, a page at a time, as ordinary changes of its working epoch. One worker also
//! coordinates: it stores the stage, and begins the next when all workers have reported the end of theirs.
//!
//! ```text
//! coordinator ─ Run(Check) ─▶ ◀─ Report ─ Run(Prepare) ─▶ ◀─ Report ─ Run(Move) ─▶ ◀─ Report ─ End ─▶
//! stored        nothing                   Prepare                     Move                     nothing
//! ```
//! Invariants:
//! - The function types are paused from the check to the end, and from a start that finds a stored stage. So
//!   a function sees all states as they were before the migration, or all as they are after it.
//! - Migration orders and reports never overtake epoch barriers. So a worker acts on a stage in no earlier
//!   epoch than the one that stores it, and a stage is stored in no earlier epoch than the last change of the
//!   previous.
//! - One epoch deletes an entry under its old name and writes it under the new one.
//! - Each stage can be repeated from its beginning, so no cursor is stored.
//!
//! | a crash or takeover | leaves | and the next start |
//! |---|---|---|
//! | before `Prepare` is committed | no change | runs the functions; the operator repeats the command |
//! | in `Prepare` | all old states, a part of the replaced ones | repeats `Prepare` |
//! | in `Move` | each entry under exactly one name | repeats `Move`, which clears nothing |
//! | after the end is committed | the new names | runs the functions |
//!
//! A migration begins with a command, or because the module declares a [rename](renames).

mod coordinator;
mod plan;
mod renames;
mod sweep;
mod tokens;
pub(crate) mod windows;

use std::collections::{BTreeMap, VecDeque};

use coordinator::{MigrationCoordinator, StageDecision};
use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, MIGRATION_ID, Migration, MigrationStatus, NameCheck, RenameStatus};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::Key;
use fogfun_core::state::migration::{
    FORMER_NAMES_KEY, MIGRATION_KEY, MigrationStage, decode_former_names, decode_migration,
    encode_former_names, encode_migration, is_migration_key,
};
use fogfun_core::value::TypeName;
use plan::MigrationPlan;
use renames::Renames;
pub(super) use sweep::MigrationContext;
use sweep::{MigrationSweep, StepOutcome};

use super::WorkerConfig;
use super::damage::{UncheckedReader, damaged, unless_damaged};
use super::instances::Instances;
use super::io::{ChannelItem, MigrationItem, WorkerIndex};

#[derive(Default)]
pub(super) struct Migrator {
    /// The replayed log's values for the keys of the stored migration and the former names. They override the
    /// LMDB base during the start.
    logged: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    renames: Renames,
    /// Whether the module's renames must wait, because another board of the cluster may have a different
    /// module.
    awaits_boards: bool,
    /// Why the next of the module's renames was refused. It is tried again after each command.
    refusal: Option<String>,
    /// Whether the running migration is a rename from the module, so that no command waits for its progress.
    is_unattended: bool,
    /// Set on the coordinating worker, from the beginning of a migration to its end.
    coordinator: Option<MigrationCoordinator>,
    /// The outcome of the last migration, for a command that polls its progress.
    outcome: Option<MigrationStatus>,
    /// This worker's share of the current stage, until it is done.
    sweep: Option<MigrationSweep>,
    /// The migration orders and reports for the next `step`, each with the worker that sent it.
    inbox: VecDeque<(WorkerIndex, MigrationItem)>,
    due: Option<Instant>,
}

impl Migrator {
    /// Remembers a replayed log record if it holds the stored migration or the former names. Every worker
    /// does so, not only the key's owner.
    pub(super) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) {
        if is_migration_key(key) {
            self.logged.insert(key.to_vec(), value.map(<[u8]>::to_vec));
        }
    }

    /// Pauses the function types of a stored migration. It goes on with [`resume`](Self::resume).
    pub(super) fn recover(
        &mut self,
        config: &WorkerConfig,
        base: &impl BaseRead,
        instances: &mut Instances,
    ) -> Result<(), BaseError> {
        let key = FORMER_NAMES_KEY.to_vec();
        if let Some(value) = self.take_stored(base, &key)? {
            self.renames.set_stored(decode_former_names(&value).ok_or_else(|| damaged(&key))?);
        }
        let key = MIGRATION_KEY.to_vec();
        let Some(value) = self.take_stored(base, &key)? else { return Ok(()) };
        let (migration, stage) = decode_migration(&value).ok_or_else(|| damaged(&key))?;
        let plan = MigrationPlan::new(&migration).map_err(|_| damaged(&key))?;
        if let Some(pause) = plan.pause(stage) {
            instances.pause_for_migration(pause);
        }
        if coordinator_of(config) == config.index {
            self.coordinator =
                Some(MigrationCoordinator::new(migration, stage, config.placement.worker_count()));
        }
        Ok(())
    }

    fn take_stored(&mut self, base: &impl BaseRead, key: &[u8]) -> Result<Option<Vec<u8>>, BaseError> {
        if let Some(logged) = self.logged.remove(key) {
            return Ok(logged);
        }
        let mut value = Vec::new();
        let is_found = unless_damaged(UncheckedReader(base).get(key, &mut value))? == Some(true);
        Ok(is_found.then_some(value))
    }

    /// Compares the module's renames with the stored former names, blocks or redirects the affected function
    /// types, and begins a pending rename if it can. Must be called before the first message.
    pub(super) fn declare(&mut self, context: &mut MigrationContext<'_, impl BaseRead>) {
        if context.phase.has_left() {
            return;
        }
        self.renames.declare(context.config.renames.clone());
        self.renames.set_suspected(context.config.application.held_types());
        for rename in &context.config.renames {
            if rename.present_type().is_some_and(|new| context.config.application.is_in_program(&new)) {
                self.renames.set_name_check(rename, NameCheck::Unanswered);
            }
        }
        context.instances.set_redirections(self.renames.redirections());
        if coordinator_of(context.config) == context.config.index {
            self.store_former_names(context);
        }
        self.begin_declared(context);
    }

    pub(super) fn await_same_module(&mut self) {
        self.awaits_boards = true;
    }

    pub(super) fn on_same_module(&mut self, now: Instant) {
        self.awaits_boards = false;
        self.due = Some(now);
    }

    pub(super) fn on_name_checked(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        index: usize,
        check: NameCheck,
    ) {
        self.renames.set_name_check(&context.config.renames[index], check);
        self.apply_holds(context);
    }

    /// Replaces the function types that wait because their state seems renamed.
    pub(super) fn hold(&mut self, context: &mut MigrationContext<'_, impl BaseRead>, types: Vec<TypeName>) {
        if !context.phase.has_left() && self.renames.set_suspected(types) {
            self.apply_holds(context);
        }
    }

    fn apply_holds(&mut self, context: &mut MigrationContext<'_, impl BaseRead>) {
        context.instances.set_redirections(self.renames.redirections());
        // Resume the paused functions, unless a migration is running, which resumes them when it ends.
        if !context.instances.has_migration_pause() {
            context.instances.resume_after_migration();
        }
        self.due = Some(context.now);
    }

    /// Starts the module's next rename, if this worker is the coordinator and nothing blocks the rename.
    fn begin_declared(&mut self, context: &mut MigrationContext<'_, impl BaseRead>) {
        if self.can_begin(context.config)
            && !self.awaits_boards
            && self.refusal.is_none()
            && let Some(rename) = self.renames.next_pending()
        {
            let workers = context.config.placement.worker_count();
            self.coordinator =
                Some(MigrationCoordinator::new(rename.migration(), MigrationStage::Check, workers));
            self.is_unattended = true;
            self.resume(context);
        }
    }

    fn can_begin(&self, config: &WorkerConfig) -> bool {
        coordinator_of(config) == config.index && self.coordinator.is_none()
    }

    /// On the coordinating worker, tells all workers to run the migration's current stage, unless they were
    /// told already.
    pub(super) fn resume(&mut self, context: &mut MigrationContext<'_, impl BaseRead>) {
        if let Some(item) = self.coordinator.as_mut().and_then(MigrationCoordinator::announce) {
            self.send_to_all(context, &item);
        }
    }

    /// Begins a migration on the coordinating worker, or goes on with it if it has begun. The error is a text
    /// for the operator.
    pub(super) fn begin(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        migration: Migration,
    ) -> Result<(), String> {
        let plan = MigrationPlan::new(&migration)?;
        match self.running().map(|running| running.command) {
            Some(command) if command == migration.command() => {}
            Some(command) => {
                return Err(format!("a rename or delete of states is unfinished: run `{command}` first"));
            }
            None if self.awaits_boards && self.renames.is_pending(&migration) => {
                return Err("this rename runs automatically once every board has the new module".to_owned());
            }
            None => {
                if let Some(rename) = self.renames.undone_by(&migration) {
                    return Err(format!("module.yaml renames {rename}: remove that rename first"));
                }
                if let Some(new) = plan.renaming().map(|renaming| renaming.new)
                    && !context.is_offline
                    && context.config.application.binding(&new).is_none()
                {
                    return Err(format!(
                        "no function is bound to the type `{new}`: correct the name, or start the version that \
                         has the function, or rename while the node is stopped"
                    ));
                }
                let workers = context.config.placement.worker_count();
                self.coordinator = Some(MigrationCoordinator::new(migration, MigrationStage::Check, workers));
            }
        }
        self.is_unattended = false;
        self.resume(context);
        Ok(())
    }

    pub(super) fn running(&self) -> Option<MigrationStatus> {
        self.coordinator.as_ref().map(MigrationCoordinator::status)
    }

    /// The migration whose progress a command can poll: the running one, or else the last one since the
    /// worker started.
    pub(super) fn latest(&self) -> Option<MigrationStatus> {
        let running = if self.is_unattended { None } else { self.running() };
        running.or_else(|| self.outcome.clone())
    }

    pub(super) fn rename_status(&self, config: &WorkerConfig, instances: &Instances) -> Vec<RenameStatus> {
        let mut status = self.renames.missed(instances);
        status.extend(self.renames.unconfirmed(instances));
        if self.can_begin(config)
            && let Some(rename) = self.renames.next_pending()
        {
            status.push(RenameStatus {
                rename: rename.clone(),
                is_declared: true,
                problem: self.refusal.clone(),
                name_check: NameCheck::Passed,
            });
        }
        status
    }

    /// Queues a migration order or report from worker `from`, to be handled by the next `step`.
    pub(super) fn receive(&mut self, now: Instant, from: WorkerIndex, item: MigrationItem) {
        self.inbox.push_back((from, item));
        self.due = Some(now);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Whether the migration's next page of entries must wait for a fold of the log to free memory.
    pub(super) fn waits_for_fold(&self) -> bool {
        self.sweep.as_ref().is_some_and(MigrationSweep::waits_for_fold)
    }

    /// Handles the queued orders and reports from the workers, and migrates one page of entries.
    pub(super) fn step(&mut self, context: &mut MigrationContext<'_, impl BaseRead>) {
        // Wait for the epoch barriers of all workers. A message that precedes one is stored with the epoch
        // being committed, so the mailboxes must not change before it arrives.
        if context.channels.awaits_barrier() {
            self.due = Some(context.now + STEP_PAUSE);
            return;
        }

        self.begin_declared(context);
        while let Some((from, item)) = self.inbox.pop_front() {
            self.handle_item(context, from, item);
        }

        self.due = None;
        let Some(sweep) = &mut self.sweep else { return };
        let pause = match sweep.step(context) {
            StepOutcome::NoRoom => {
                self.due = Some(context.now + NO_ROOM_PAUSE);
                return;
            }
            StepOutcome::Made => STEP_PAUSE,
            StepOutcome::Failed => RETRY_PAUSE,
        };

        let report = sweep.report().clone();
        if report.is_done {
            self.sweep = None;
        } else {
            self.due = Some(context.now + pause);
        }

        let coordinator = coordinator_of(context.config);
        if coordinator == context.config.index {
            // Send the report in the next step, so that a read that keeps failing does not cause a busy loop.
            self.inbox.push_back((coordinator, MigrationItem::Report(report)));
            self.due = Some(context.now + pause);
        } else {
            self.send(context, coordinator, MigrationItem::Report(report));
        }
    }

    fn handle_item(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        from: WorkerIndex,
        item: MigrationItem,
    ) {
        match item {
            MigrationItem::Run(migration, stage) => {
                let Ok(plan) = MigrationPlan::new(&migration) else {
                    unreachable!("the coordinator has checked it")
                };
                if let Some(pause) = plan.pause(stage) {
                    context.instances.pause_for_migration(pause);
                }
                self.sweep = Some(MigrationSweep::new(plan, stage));
            }
            MigrationItem::Report(report) => {
                let Some(coordinator) = &mut self.coordinator else {
                    unreachable!("a migration ends only after the last report")
                };
                match coordinator.handle_report(from, report) {
                    StageDecision::Wait => {}
                    StageDecision::Advance(migration, stage) => {
                        store(context, &MIGRATION_KEY, Some(encode_migration(&migration, stage)));
                        self.renames.on_begun(&migration);
                        self.store_former_names(context);
                        self.resume(context);
                    }
                    StageDecision::EndUnchanged(outcome) => self.end(context, outcome),
                    StageDecision::Finish(outcome) => {
                        let text = describe_done(coordinator.migration());
                        store(context, &MIGRATION_KEY, None);
                        if !self.has_found_nothing(&outcome) {
                            context.outputs.event(AlarmKind::StatesMigrated, text);
                        }
                        self.end(context, outcome);
                    }
                }
            }
            MigrationItem::End(former_names) => {
                self.renames.set_stored(former_names);
                context.instances.set_redirections(self.renames.redirections());
                context.instances.resume_after_migration();
                self.begin_declared(context);
            }
        }
    }

    /// Whether a rename that the module declares has found no states, as happens if its former name is
    /// misspelt.
    fn has_found_nothing(&self, outcome: &MigrationStatus) -> bool {
        self.is_unattended && outcome.found.entries == 0
    }

    fn end(&mut self, context: &mut MigrationContext<'_, impl BaseRead>, mut outcome: MigrationStatus) {
        if let Some(coordinator) = self.coordinator.take()
            && outcome.problem.is_none()
        {
            outcome.has_freed_name = self.renames.on_done(coordinator.migration());
            self.store_former_names(context);
        }
        if self.is_unattended {
            if let Some(problem) = &outcome.problem {
                context
                    .outputs
                    .event(AlarmKind::MigrationUnfinished, format!("`{}`: {problem}", outcome.command));
            } else if self.has_found_nothing(&outcome) {
                let text = format!(
                    "`{}` found no states to move; if there should be some, check `formerly` in module.yaml",
                    outcome.command
                );
                context.outputs.event(AlarmKind::StatesMigrated, text);
            }
            self.refusal = outcome.problem;
        } else {
            self.refusal = None;
            self.outcome = Some(outcome);
        }
        self.send_to_all(context, &MigrationItem::End(self.renames.stored().to_vec()));
    }

    fn store_former_names(&mut self, context: &mut MigrationContext<'_, impl BaseRead>) {
        if self.renames.take_change() {
            let names = self.renames.stored();
            store(context, &FORMER_NAMES_KEY, (!names.is_empty()).then(|| encode_former_names(names)));
        }
    }

    fn send_to_all(&mut self, context: &mut MigrationContext<'_, impl BaseRead>, item: &MigrationItem) {
        for worker in context.config.placement.workers() {
            self.send(context, worker, item.clone());
        }
    }

    fn send(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        to: WorkerIndex,
        item: MigrationItem,
    ) {
        if to == context.config.index {
            self.receive(context.now, to, item);
        } else {
            context.channels.pass(to, ChannelItem::Migration(Box::new(item)));
        }
    }
}

fn coordinator_of(config: &WorkerConfig) -> WorkerIndex {
    config.placement.owner_of(MIGRATION_ID)
}

/// Describes a finished migration without naming a command, because the module may have declared it.
fn describe_done(migration: &Migration) -> String {
    let function_type = &migration.function_type;
    match (migration.rename(), &migration.name) {
        (Some(rename), _) => format!("the rename of {rename} is done"),
        (None, Some(name)) => format!("the state `{name}` of {function_type} is deleted for all ids"),
        (None, None) => format!("the states of {function_type} are deleted for all ids"),
    }
}

/// Writes or deletes a key in the working epoch.
fn store(context: &mut MigrationContext<'_, impl BaseRead>, key: &Key<'_>, value: Option<Vec<u8>>) {
    context.storage.write(key.to_vec(), value);
    context.epochs.mark_dirty(context.now);
}

/// The pause between two pages of a migration, which leaves time for connectors, commits and other functions.
const STEP_PAUSE: Duration = Duration::from_millis(1);
/// The pause while memory, the epoch or the log is full.
const NO_ROOM_PAUSE: Duration = Duration::from_millis(10);
/// The pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
