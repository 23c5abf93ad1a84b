//! One worker's share of one stage of a migration: a list of tasks, each done a page at a time.
//!
//! | stage | tasks |
//! |---|---|
//! | `Check` | counts the old states, and those of them that exist under the new name too |
//! | `Prepare` | deletes the states to be replaced; readdresses timers; joins each id's two mailboxes |
//! | `Move` | moves messages, dead letters and states to the new name, or deletes the states |
//!
//! A single state is also counted, renamed and deleted within the ended objects of its type.
//!
//! Messages can only be appended to a mailbox. So the messages of the new type are first appended to the
//! earlier ones of the old type, and then all of them move to the new type. A stored message cannot be
//! changed in place either. So if a state of time windows is renamed, each mailbox with one of their messages
//! moves to a temporary type and back.
//!
//! Invariant: while memory is short, a page of entries is migrated only after the previous one is folded into
//! the LMDB base.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use embassy_time::Instant;
use fogfun_core::admin::Action;
use fogfun_core::admin::ended::{self, overtakes};
use fogfun_core::admin::windows;
use fogfun_core::connector::flink_move::{IS_MOVING, MovePhase};
use fogfun_core::function::effects::{Change, Mutation, StateValue};
use fogfun_core::function::steps;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::{Key, address_of};
use fogfun_core::state::migration::MigrationStage;
use fogfun_core::state::value::TimerCancellationTag;
use fogfun_core::value::payload::Payload;
use fogfun_core::value::{Address, TypeName};

use super::plan::{MigrationPlan, StateScope};
use super::tokens;
use crate::WorkerConfig;
use crate::admin::StateSearch;
use crate::channels::WorkerChannels;
use crate::dead_letters::DeadLetters;
use crate::delayed::{DelayedMessage, TimerKey, Timers, entry_bytes};
use crate::downtime::DowntimeAdjustment;
use crate::epochs::EpochTracker;
use crate::instances::migration_pause::{TypeRename, with_type};
use crate::instances::{Instance, InstanceIndex, Instances, SchedulingState};
use crate::io::MigrationReport;
use crate::mailbox::{WaitingMessage, key_of};
use crate::memory::MemoryAccount;
use crate::offload::OffloadedCalls;
use crate::outputs::OutputQueue;
use crate::remote::RemoteCalls;
use crate::storage::Storage;
use crate::task_error::TaskError;

/// The parts of the worker that a step of a migration reads and changes.
pub(crate) struct MigrationContext<'a, B> {
    pub(crate) now: Instant,
    pub(crate) config: &'a WorkerConfig,
    pub(crate) account: &'a MemoryAccount,
    pub(crate) storage: &'a mut Storage<B>,
    pub(crate) instances: &'a mut Instances,
    pub(crate) timers: &'a mut Timers,
    pub(crate) dead_letters: &'a mut DeadLetters,
    pub(crate) remote: &'a mut RemoteCalls,
    pub(crate) offload: &'a mut OffloadedCalls,
    pub(crate) downtime: Option<&'a mut DowntimeAdjustment>,
    pub(crate) epochs: &'a mut EpochTracker,
    pub(crate) channels: &'a mut WorkerChannels,
    pub(crate) outputs: &'a mut OutputQueue,
    pub(crate) phase: MovePhase,
    pub(crate) is_offline: bool,
    /// Whether memory use is well below the level at which the worker stops accepting records.
    pub(crate) has_spare_memory: bool,
}

pub(super) struct MigrationSweep {
    plan: MigrationPlan,
    stage: MigrationStage,
    tasks: VecDeque<SweepTask>,
    /// The key of the last state or timer that the current task has examined.
    cursor: Vec<u8>,
    /// The id and the name of the last old state that was counted.
    counted: Option<(String, String)>,
    /// The last epoch in which the migration wrote a page of entries.
    written: Epoch,
    waits_for_fold: bool,
    report: MigrationReport,
}

#[derive(Clone)]
enum SweepTask {
    Count,
    ClearTargets(StateScope),
    ReaddressTimers,
    JoinMailboxes(TypeRename),
    MoveMessages(TypeRename),
    MoveDeadLetters(TypeRename),
    MoveStates,
    /// Counts or changes the state with this name in the ended objects.
    VisitEnded(String),
}

pub(super) enum StepOutcome {
    /// The step made progress, and updated the report.
    Made,
    /// The step failed, and the report describes the problem. The next step tries again.
    Failed,
    NoRoom,
}

/// Whether a migration task has another page of entries to process.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TaskProgress {
    More,
    Nothing,
}

/// An entry of a state.
struct StateEntry {
    address: Address,
    name: String,
    subkey: Payload,
    value: StateValue,
}

impl MigrationSweep {
    pub(super) fn new(plan: MigrationPlan, stage: MigrationStage) -> Self {
        let mut tasks = VecDeque::new();
        if stage != MigrationStage::Prepare {
            tasks.extend(plan.source.name.clone().map(SweepTask::VisitEnded));
        }
        match stage {
            MigrationStage::Check => tasks.push_back(SweepTask::Count),
            MigrationStage::Prepare => {
                if matches!(plan.action, Action::Rename { replace: true, .. }) {
                    tasks.extend(plan.target.clone().map(SweepTask::ClearTargets));
                }
                tasks.push_back(SweepTask::ReaddressTimers);
                tasks.extend(plan.mailboxes().map(SweepTask::JoinMailboxes));
            }
            MigrationStage::Move => {
                tasks.extend(plan.mailboxes().map(SweepTask::MoveMessages));
                tasks.extend(plan.renaming().map(SweepTask::MoveDeadLetters));
                tasks.push_back(SweepTask::MoveStates);
            }
        }
        Self {
            plan,
            stage,
            tasks,
            cursor: Vec::new(),
            counted: None,
            written: Epoch(0),
            waits_for_fold: false,
            report: MigrationReport::default(),
        }
    }

    pub(super) fn report(&self) -> &MigrationReport {
        &self.report
    }

    pub(super) fn waits_for_fold(&self) -> bool {
        self.waits_for_fold
    }

    pub(super) fn step(&mut self, context: &mut MigrationContext<'_, impl BaseRead>) -> StepOutcome {
        self.waits_for_fold = !context.has_spare_memory && context.epochs.folded() < self.written;
        // A delete continues even if storage is full, because it makes room.
        let is_storage_full = context.account.is_storage_full() && self.plan.action != Action::Delete;
        if self.stage != MigrationStage::Check
            && (self.waits_for_fold || is_storage_full || context.epochs.is_full())
        {
            return StepOutcome::NoRoom;
        }
        self.report.problem = self.run_task(context).err().map(|error| error.to_string());
        // A problem during the check aborts the migration. A later stage cannot be undone, so it is retried.
        self.report.is_done = match self.report.problem {
            Some(_) => self.stage == MigrationStage::Check,
            None => self.tasks.is_empty(),
        };
        if self.report.problem.is_some() && !self.report.is_done {
            StepOutcome::Failed
        } else {
            StepOutcome::Made
        }
    }

    fn run_task(&mut self, context: &mut MigrationContext<'_, impl BaseRead>) -> Result<(), TaskError> {
        if self.stage == MigrationStage::Check && context.phase != MovePhase::Here {
            return Err(TaskError::refused(IS_MOVING));
        }
        context.require_sound_storage()?;
        let rest = match self.tasks.front().cloned() {
            None => TaskProgress::Nothing,
            Some(SweepTask::Count) => self.count(context)?,
            Some(SweepTask::ClearTargets(target)) => self.clear_targets(context, &target)?,
            Some(SweepTask::ReaddressTimers) => self.readdress_timers(context)?,
            Some(SweepTask::JoinMailboxes(renaming)) => self.join_mailboxes(context, &renaming)?,
            Some(SweepTask::MoveMessages(renaming)) => self.move_messages(context, &renaming)?,
            Some(SweepTask::MoveDeadLetters(renaming)) => self.move_dead_letters(context, &renaming)?,
            Some(SweepTask::MoveStates) => self.move_states(context)?,
            Some(SweepTask::VisitEnded(name)) => self.visit_ended(context, &name)?,
        };
        // A read skips a group that it finds damaged, and that group stays stopped until the next start.
        context.require_sound_storage()?;
        if rest == TaskProgress::Nothing {
            self.tasks.pop_front();
            self.cursor.clear();
        }
        Ok(())
    }

    fn count(&mut self, context: &MigrationContext<'_, impl BaseRead>) -> Result<TaskProgress, TaskError> {
        let (page, next) = context.read_states(&self.plan.source, &self.cursor)?;
        for entry in &page {
            if self.count_entry(entry)
                && let Some(target) = &self.plan.target
                && context.has_counterpart(entry, target)?
            {
                self.report.counts.conflicts += 1;
                self.report.conflict.get_or_insert_with(|| {
                    let address = with_type(&entry.address, &target.function_type);
                    format!("the state `{}` of {address}", target.name_for(&entry.name))
                });
            }
        }
        Ok(self.go_on(next))
    }

    /// Counts an entry of an old state. Returns whether it is the first of its state.
    fn count_entry(&mut self, entry: &StateEntry) -> bool {
        let counted = self.counted.as_ref().filter(|(id, _)| id == entry.address.id());
        self.report.counts.entries += 1;
        self.report.counts.ids += u64::from(counted.is_none());
        let is_first = counted.is_none_or(|(_, name)| *name != entry.name);
        if is_first {
            self.counted = Some((entry.address.id().to_owned(), entry.name.clone()));
        }
        is_first
    }

    /// Deletes each state under the new name that the rename will overwrite, so that the entries of two
    /// tables do not mix.
    fn clear_targets(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        target: &StateScope,
    ) -> Result<TaskProgress, TaskError> {
        let (page, next) = context.read_states(target, &self.cursor)?;
        for state in page.chunk_by(|one, other| one.address == other.address && one.name == other.name) {
            if context.has_counterpart(&state[0], &self.plan.source)? {
                context.take_step(&state[0])?;
                for entry in state {
                    context.change(
                        &entry.address,
                        &entry.name,
                        Change::Delete { subkey: entry.subkey.clone() },
                    );
                }
                self.written = context.epochs.working();
            }
        }
        Ok(self.go_on(next))
    }

    fn move_states(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
    ) -> Result<TaskProgress, TaskError> {
        let (page, next) = context.read_states(&self.plan.source, &self.cursor)?;
        for entry in page {
            self.count_entry(&entry);
            let deletes_ended = self.plan.action == Action::Delete && entry.name == ended::STATE;
            if deletes_ended && self.plan.source.name.is_some() && ended::has_one_in_place(&entry.value.value)
            {
                context.clear_states(&entry.address)?;
            }

            // The step of open windows moves with its function type, but not with their name.
            let step = if self.plan.source.name.is_some() { context.take_step(&entry)? } else { None };
            let StateEntry { address, name, subkey, mut value } = entry;
            if let Some(joined) = step.and_then(|step| steps::with_step(&value.value, &step.value)) {
                value.value = joined.into();
            }

            context.change(&address, &name, Change::Delete { subkey: subkey.clone() });
            if let Some(target) = &self.plan.target {
                let address = with_type(&address, &target.function_type);
                context.change(&address, target.name_for(&name), Change::Put { subkey, value });
            }
            self.written = context.epochs.working();
        }
        Ok(self.go_on(next))
    }

    fn visit_ended(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        name: &str,
    ) -> Result<TaskProgress, TaskError> {
        let scope = StateScope { name: Some(ended::STATE.to_owned()), ..self.plan.source.clone() };
        let (page, next) = context.read_states(&scope, &self.cursor)?;
        for entry in page {
            let Some(content) = self.plan.change_ended(&entry.value.value, name) else { continue };
            // An id whose present object has the state is counted with that.
            if !context.has_counterpart(&entry, &self.plan.source)? {
                self.count_entry(&entry);
            }
            if self.stage == MigrationStage::Move {
                let value = StateValue { value: content.into(), ..entry.value };
                context.change(&entry.address, &entry.name, Change::Put { subkey: entry.subkey, value });
                self.written = context.epochs.working();
            }
        }
        Ok(self.go_on(next))
    }

    fn readdress_timers(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
    ) -> Result<TaskProgress, BaseError> {
        let mut page = Vec::new();
        let mut room = context.account.page_bytes();
        let mut next = None;
        let after = TimerKey::from_bytes(self.cursor.clone());
        context.timers.visit(context.storage.base(), &after, &mut |timer, delayed| {
            page.push((timer.clone(), delayed.clone()));
            room = room.saturating_sub(entry_bytes(timer, delayed));
            if room > 0 {
                return ControlFlow::Continue(());
            }
            next = Some(timer.bytes().to_vec());
            ControlFlow::Break(())
        })?;

        for (timer, delayed) in page {
            let Some(mut sender) = timer.sender() else { continue };
            let mut renamed = DelayedMessage { persisted: Epoch(0), ..delayed.clone() };
            if !self.readdress(&mut sender, &mut renamed) {
                continue;
            }

            // The renamed class may have run already and set a timer with the new token. That timer replaces
            // this one.
            let is_replaced = renamed.token != delayed.token && context.recall_token(&sender, &renamed)?;
            context.timers.take_shown(&timer, &delayed, context.epochs);
            context.epochs.add_dirty(entry_bytes(&timer, &delayed));
            context.epochs.mark_dirty(context.now);
            self.written = context.epochs.working();
            if !is_replaced {
                let number = context.storage.next_arrival(timer.group());
                context.timers.insert(TimerKey::new(timer.due_ms(), &sender, number), renamed);
                self.report.counts.timers += 1;
            }
        }

        Ok(self.go_on(next))
    }

    /// Rewrites the function types or the window name in a timer for a rename. Returns whether the timer has
    /// changed.
    fn readdress(&self, sender: &mut Address, timer: &mut DelayedMessage) -> bool {
        if let Some(message) = self.plan.rename_windows(timer.target.function_type(), &timer.envelope.value) {
            timer.envelope.value = message;
            // Drop the token, which contains the old name. Time windows ignore an outdated timer, so they
            // need no token to replace it.
            timer.token = None;
            return true;
        }
        let Some(renaming) = self.plan.renaming() else { return false };
        let old_prefix = tokens::prefix(sender, &timer.target);
        renaming.apply_to_caller(&mut timer.envelope);
        let is_from_old = renaming.apply(sender);
        let is_for_old = renaming.apply(&mut timer.target);
        // A token belongs to the sender's id, so it stays valid under another type, unless it names the type.
        let new_prefix = tokens::prefix(sender, &timer.target);
        if let Some(token) = &mut timer.token
            && let Some(renamed) = tokens::renamed(token, &timer.envelope.value, &old_prefix, &new_prefix)
        {
            *token = renamed;
        }
        is_from_old || is_for_old
    }

    fn join_mailboxes(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        renaming: &TypeRename,
    ) -> Result<TaskProgress, BaseError> {
        let instances = &*context.instances;
        let moves: Vec<_> = mailboxes(instances, &renaming.new, &renaming.old)
            .filter(|(new, old)| instances.has_messages(old) || self.may_name_windows(instances, new))
            .take(MAILBOXES_MAX)
            .collect();
        let moved = self.transfer(context, renaming, &moves)?;
        Ok(if moved == 0 { TaskProgress::Nothing } else { TaskProgress::More })
    }

    /// Whether an address may have a message from the time windows whose state is being renamed: it has one
    /// in memory, or it has messages that are only on storage.
    fn may_name_windows(&self, instances: &Instances, address: &Address) -> bool {
        let Some(Instance { mailbox, .. }) = instances.get(address) else { return false };
        let names_them = |waiting: &WaitingMessage| {
            self.plan.rename_windows(address.function_type(), &waiting.envelope.value).is_some()
        };
        self.plan.source.name.is_some()
            && (mailbox.spilled_count() > 0 || mailbox.in_memory().any(names_them))
    }

    fn move_messages(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        renaming: &TypeRename,
    ) -> Result<TaskProgress, BaseError> {
        let moves: Vec<_> =
            mailboxes(context.instances, &renaming.old, &renaming.new).take(MAILBOXES_MAX).collect();
        let moved = self.transfer(context, renaming, &moves)?;
        self.report.counts.messages += moved;
        Ok(if moved == 0 { TaskProgress::Nothing } else { TaskProgress::More })
    }

    /// Moves a page of messages, from the first address of each pair to the second. Returns their number.
    fn transfer(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        renaming: &TypeRename,
        moves: &[(Address, Address)],
    ) -> Result<u64, BaseError> {
        let mut room = context.account.page_bytes();
        let mut moved = 0;
        for (from, to) in moves {
            let from = context.instances.find_or_insert(from);
            while let Some((mut waiting, tag)) = context.take_first_message(from)? {
                let bytes = waiting.memory_bytes();
                renaming.apply_to_caller(&mut waiting.envelope);
                if let Some(message) = self.plan.rename_windows(&renaming.new, &waiting.envelope.value) {
                    waiting.envelope.value = message;
                }
                let renamed_tag = |tag| tokens::renamed_tag(tag, &waiting.envelope.value, renaming);
                let tag = tag.map(|tag| renamed_tag(tag).unwrap_or(tag));

                let is_tombstone =
                    tag == Some(TimerCancellationTag::Cancelled) && overtakes(&waiting.envelope.value);
                if !is_tombstone {
                    let arrival = context.storage.next_arrival(to.key_group());
                    let to = context.instances.find_or_insert(to);
                    context.instances.append(waiting.since, to, arrival, waiting.envelope);
                    if let Some(tag) = tag {
                        context.instances.tag_timer(to, arrival, tag);
                    }
                }

                context.epochs.add_dirty(bytes);
                self.written = context.epochs.working();
                moved += 1;
                room = room.saturating_sub(ENTRY_BYTES + bytes);
                if room == 0 {
                    return Ok(moved);
                }
            }
        }
        Ok(moved)
    }

    fn move_dead_letters(
        &mut self,
        context: &mut MigrationContext<'_, impl BaseRead>,
        renaming: &TypeRename,
    ) -> Result<TaskProgress, BaseError> {
        let TypeRename { old, new } = renaming;
        let mut room = context.account.page_bytes();
        while room > 0 {
            let moved =
                context.dead_letters.move_first(context.now, old, new, context.storage, context.epochs);
            let Some(bytes) = moved? else { return Ok(TaskProgress::Nothing) };
            self.report.counts.dead_letters += 1;
            self.written = context.epochs.working();
            room = room.saturating_sub(ENTRY_BYTES + bytes);
        }
        Ok(TaskProgress::More)
    }

    fn go_on(&mut self, next: Option<Vec<u8>>) -> TaskProgress {
        let Some(next) = next else { return TaskProgress::Nothing };
        self.cursor = next;
        TaskProgress::More
    }
}

impl<B: BaseRead> MigrationContext<'_, B> {
    fn require_sound_storage(&self) -> Result<(), TaskError> {
        if self.storage.groups(&[]).any(|group| self.storage.is_damaged(group)) {
            return Err(TaskError::refused("storage is damaged: run `fogfun doctor`"));
        }
        Ok(())
    }

    /// Returns the page of entries that follows `after`, and the cursor of the next page if there may be one.
    fn read_states(
        &self,
        scope: &StateScope,
        after: &[u8],
    ) -> Result<(Vec<StateEntry>, Option<Vec<u8>>), TaskError> {
        let mut page = Vec::new();
        let mut room = self.account.page_bytes();
        let search = StateSearch::new(self.now, self.storage, self.instances);
        let next =
            search.visit_of(&scope.function_type, scope.name.as_deref(), after, &mut |key, value| {
                room = room.saturating_sub(ENTRY_BYTES + key.len() + value.value.len());
                if let Some(Key::State { id, function_type, name, subkey }) = Key::decode(key)
                    && let Some(address) = address_of(function_type, id)
                {
                    page.push(StateEntry { address, name: name.to_owned(), subkey: subkey.into(), value });
                }
                if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
        Ok((page, next))
    }

    /// Deletes the fields of an object that ends in place. Its tables have gone already.
    fn clear_states(&mut self, address: &Address) -> Result<(), TaskError> {
        for name in StateSearch::new(self.now, self.storage, self.instances).state_names(address)? {
            self.change(address, &name, Change::Delete { subkey: Payload::EMPTY });
        }
        Ok(())
    }

    /// If the entry has open windows with a step, deletes the state of that step and returns it.
    fn take_step(&mut self, entry: &StateEntry) -> Result<Option<StateValue>, TaskError> {
        if entry.value.typename != windows::STATE_TYPENAME {
            return Ok(None);
        }
        let state = [entry.address.function_type().as_str(), entry.address.id(), &entry.name];
        let step = StateSearch::new(self.now, self.storage, self.instances).step_of(state)?;
        let Some((name, step)) = step else { return Ok(None) };
        self.change(&entry.address, &name, Change::Delete { subkey: Payload::EMPTY });
        Ok(Some(step))
    }

    /// Whether the entry's state also exists, for the same id, under the rename's other name `other`.
    fn has_counterpart(&self, entry: &StateEntry, other: &StateScope) -> Result<bool, TaskError> {
        let state = [other.function_type.as_str(), entry.address.id(), other.name_for(&entry.name)];
        StateSearch::new(self.now, self.storage, self.instances).has_entries(state)
    }

    /// Whether the sender's id has a timer with the token of `timer`.
    fn recall_token(&mut self, sender: &Address, timer: &DelayedMessage) -> Result<bool, BaseError> {
        let Some(token) = &timer.token else { return Ok(false) };
        let found = self.timers.recall(self.storage.base(), sender.id(), token);
        Ok(found?.is_some())
    }

    fn change(&mut self, address: &Address, name: &str, change: Change) {
        let value_bytes = if let Change::Put { value, .. } = &change { value.value.len() } else { 0 };
        let mutation = Mutation { name: name.into(), change };
        if let Some(downtime) = &mut self.downtime {
            downtime.note_written(address, &mutation);
        }
        let index = self.instances.find_or_insert(address);
        // A call from before the pause may finish after it, and its result is based on the old state.
        self.offload.discard_response(index);
        self.remote.outdate(index);
        self.instances.at(index).states.apply(address, mutation, self.account.limit());
        self.instances.touch(index);
        self.epochs.add_dirty(KEY_BYTES + value_bytes);
        self.epochs.mark_dirty(self.now);
    }

    /// Removes an address's first message, and invalidates any call that carries it.
    fn take_first_message(
        &mut self,
        index: InstanceIndex,
    ) -> Result<Option<(WaitingMessage, Option<TimerCancellationTag>)>, BaseError> {
        let group = self.instances.at(index).group;
        if !self.storage.check_sound(group) {
            return Ok(None);
        }
        let Instance { address, mailbox, failures, .. } = self.instances.at(index);
        mailbox.first(address, self.storage.base(), self.account.page_bytes())?;
        let tag = mailbox.first_tag();
        if let Some(arrival) = mailbox.first_key() {
            self.epochs.delete(&key_of(address, arrival));
        }
        let Some(waiting) = mailbox.pop() else { return Ok(None) };
        *failures = 0;
        // A closed window may have left a tombstone.
        self.instances.touch(index);
        self.epochs.mark_dirty(self.now);
        self.remote.drop_batch(index, self.instances);
        self.offload.discard_response(index);
        let instance = self.instances.at(index);
        if instance.mailbox.is_empty()
            && matches!(instance.status(), SchedulingState::Unbound | SchedulingState::PausedForMigration)
        {
            self.instances.set_status(index, SchedulingState::Idle);
        }
        Ok(Some((waiting, tag)))
    }
}

/// For each id that has messages under the function type `from`, returns its addresses under `from` and `to`.
fn mailboxes<'a>(
    instances: &'a Instances,
    from: &'a TypeName,
    to: &'a TypeName,
) -> impl Iterator<Item = (Address, Address)> + 'a {
    instances
        .iter()
        .filter(|(_, instance)| !instance.mailbox.is_empty() && *instance.address.function_type() == *from)
        .map(|(_, instance)| (instance.address.clone(), with_type(&instance.address, to)))
}

/// Approximate memory that an entry or a message takes beyond its bytes, since it may need an instance.
const ENTRY_BYTES: usize = 512;
/// Approximate bytes of a changed entry in a frame, without its value.
const KEY_BYTES: usize = 128;
/// The most mailboxes that one step of a migration searches for. Its page cannot hold the messages of more
/// mailboxes.
const MAILBOXES_MAX: usize = 128;
