//! Answers admin requests about a worker's states, dead letters and status.
//!
//! Writes go through an epoch like any other change. An answer leaves when the epoch that it reflects is
//! committed, so clients see only committed data. Only answers that show no data are given at once: the
//! status, the listener's clients, counts of states, and the progress of a migration that is running.

use std::collections::BTreeMap;

use embassy_time::Instant;
use find::SearchFilter;
pub(super) use find::StateSearch;
use fogfun_core::admin::ended;
use fogfun_core::admin::wording;
use fogfun_core::admin::{
    AdminReply, AdminRequest, AdminValue, AlarmKind, Counter, EventText, IdCalls, QueueKind, Stopped,
    WorkerStatus,
};
use fogfun_core::function::effects::{Change, Mutation};
use fogfun_core::function::owner::Owner;
use fogfun_core::limits::STATE_NAME_BYTES_MAX;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::Headers;
use fogfun_core::value::payload::Payload;
use fogfun_core::value::{Address, TypeName, TypedValue};
use letter_commands::LetterAction;
pub(super) use letter_commands::LetterCommands;
use letters::DeadLetterView;

use super::channels::credit_of;
use super::delayed::TimerKey;
use super::dropped_continuations::release_for;
use super::instances::{Instance, InstanceIndex, Instances, SchedulingState};
use super::io::AddressedEnvelope;
use super::io::ShellRequest;
use super::refresh::{ENTITY_SETTINGS, UNRELATED_NAMES};
use super::states::EntriesToDelete;
use super::task_error::TaskError;
use super::{CONNECTOR_TYPE, InvocationMonitor, Worker, refresh};

mod find;
mod letter_commands;
mod letters;
mod set;
mod show;
mod test_records;

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    pub(crate) fn handle_admin(&mut self, now: Instant, request: u64, admin_request: AdminRequest) {
        let is_refused = self.connectors.phase().refusal(&admin_request).is_some();
        if let AdminRequest::Objects { function_type, asks } = &admin_request
            && !is_refused
            && let Ok(function_type) = TypeName::parse(function_type)
        {
            return self.ask_objects(now, request, &function_type, asks);
        }
        let reply = self.answer_despite_damage(now, admin_request);
        let is_of_the_moment = match &reply {
            AdminReply::Status(_) | AdminReply::StoredStates { .. } | AdminReply::Clients { .. } => true,
            AdminReply::Migration { status } => status.as_ref().is_none_or(|status| status.is_running),
            _ => false,
        };
        let awaited = if is_of_the_moment { None } else { self.epochs.await_commit(now) };
        self.outputs.promise(awaited, ShellRequest::Admin { request, reply });
    }

    fn answer(&mut self, now: Instant, request: AdminRequest) -> Result<AdminReply, TaskError> {
        if let Some(refusal) = self.connectors.phase().refusal(&request) {
            return Err(TaskError::refused(refusal));
        }

        match request {
            AdminRequest::Status => Ok(AdminReply::Status(Box::new(self.status(now)?))),
            AdminRequest::StateList { states, after, entries_max } => {
                let (entries, next) = self.search(now).list_state(
                    &SearchFilter::new(states),
                    &cursor(after)?,
                    count(entries_max),
                )?;
                Ok(AdminReply::State { entries, next })
            }
            AdminRequest::IdList { ids, after, entries_max } => {
                let wanted = SearchFilter::new(ids);
                let after = cursor(after)?;
                let ids_max = count(entries_max);
                self.search(now).list_ids(&wanted, &after, ids_max, &self.dead_letters, &self.journal)
            }
            AdminRequest::Why { function_type, id, .. } => self.why(now, function_type.zip(id)),
            // The host flushes the journal of past calls. This answer tells it that the worker has passed on
            // all its journal entries.
            AdminRequest::JournalFlush => Ok(AdminReply::Done { count: 0 }),
            AdminRequest::JournalErase => {
                self.journal.outdate_baselines();
                Ok(AdminReply::Done { count: 0 })
            }
            AdminRequest::Timers { function_type, id, after, entries_max } => {
                let after = TimerKey::from_bytes(cursor(after)?);
                let target = [function_type.as_deref(), id.as_deref()];
                let base = self.storage.base();
                Ok(show::list_timers(
                    now,
                    &self.timers,
                    &self.instances,
                    base,
                    target,
                    &after,
                    count(entries_max),
                )?)
            }
            AdminRequest::StateGet { function_type, id, name } => {
                self.search(now).read_state([&function_type, &id, &name], &self.account)
            }
            AdminRequest::StateSet { function_type, id, name, value, expected } => {
                self.set_state(now, [&function_type, &id, &name], &value, expected.as_ref())
            }
            AdminRequest::StateDelete { function_type, id, name } => {
                if self.search(now).entries([&function_type, &id, &name], 1)?.is_empty() {
                    return Ok(AdminReply::Done { count: 0 });
                }
                let address = parse_address(&function_type, &id)?;
                let clients = self.clients_of_state(now, &address, &name)?;
                let owns_all_states = name == ended::STATE && self.search(now).ends_in_place(&address)?;
                self.replace_state(now, [&function_type, &id, &name], Change::Clear)?;
                if owns_all_states {
                    self.delete_object(now, &address)?;
                }
                for client in clients {
                    self.fail_client(now, client);
                }
                Ok(AdminReply::Done { count: 1 })
            }
            AdminRequest::Objects { function_type, .. } => {
                Err(TaskError::Refused(format!("`{function_type}` is not a function type")))
            }
            AdminRequest::EntitySettingsGet => refresh::read_json(ENTITY_SETTINGS, &self.storage),
            AdminRequest::EntitySettingsSet { json } => {
                Ok(refresh::write_json(now, ENTITY_SETTINGS, &json, &mut self.storage, &mut self.epochs))
            }
            AdminRequest::UnrelatedNamesGet => refresh::read_json(UNRELATED_NAMES, &self.storage),
            AdminRequest::UnrelatedNamesSet { json } => {
                Ok(refresh::write_json(now, UNRELATED_NAMES, &json, &mut self.storage, &mut self.epochs))
            }
            AdminRequest::RetainedList { after } => {
                Ok(refresh::list_retained(&cursor(after)?, &self.storage)?)
            }
            AdminRequest::ClientList { clients } => {
                let listed = self.connectors.listener().map(|listener| listener.clients(&clients));
                Ok(AdminReply::Clients { clients: listed.unwrap_or_default() })
            }
            AdminRequest::ObjectDelete { function_type, id } => {
                Ok(AdminReply::Done { count: self.delete_object(now, &parse_address(&function_type, &id)?)? })
            }
            AdminRequest::TimerCancel { function_type, id, key } => {
                let sender = parse_address(&function_type, &id)?;
                Ok(AdminReply::Done { count: self.cancel_timer(now, &sender, &key)?.into() })
            }
            AdminRequest::CorrectionCancel { function_type, id } => Ok(AdminReply::Done {
                count: self.cancel_corrections(now, &parse_address(&function_type, &id)?),
            }),
            AdminRequest::Binds { function_type } => {
                let is_bound = self.config.index.0 == 0 && self.config.application.binds(&function_type);
                Ok(AdminReply::Done { count: is_bound.into() })
            }
            AdminRequest::RecordSend { topic, payload, receiver } => {
                self.send_record(now, &topic, &payload, receiver.as_deref())
            }
            AdminRequest::Migrate { migration } => {
                self.with_migrator(now, |migrator, context| migrator.begin(context, migration))
                    .map_err(TaskError::Refused)?;
                Ok(AdminReply::Migration { status: self.passes.migrator.latest().map(Box::new) })
            }
            AdminRequest::MigrationProgress => {
                Ok(AdminReply::Migration { status: self.passes.migrator.latest().map(Box::new) })
            }
            AdminRequest::StoredStates { after, only } => {
                self.search(now).count_stored(&*self.config.application, only, &cursor(after)?)
            }
            AdminRequest::DeadLetterList { letters, after, entries_max } => {
                self.letters().list(&letters, &cursor(after)?, count(entries_max))
            }
            AdminRequest::DeadLetterGroups => self.letters().group(&self.dead_letters),
            AdminRequest::DeadLetterNewest { group, entries_max } => {
                self.letters().newest(&self.dead_letters, &group, count(entries_max))
            }
            AdminRequest::DeadLetterCount { letters } => {
                self.run_letter_command(now, LetterAction::Count, &letters)
            }
            AdminRequest::DeadLetterRetry { letters } => {
                self.run_letter_command(now, LetterAction::Retry, &letters)
            }
            AdminRequest::DeadLetterDrop { letters } => {
                self.run_letter_command(now, LetterAction::Drop, &letters)
            }
            AdminRequest::DeadLetterAdd { egress } => {
                Ok(AdminReply::Done { count: self.set_aside(now, &egress).map_err(TaskError::Refused)? })
            }
            AdminRequest::MessageCount { function_type, id: Some(egress) }
                if function_type == CONNECTOR_TYPE.as_str() =>
            {
                Ok(AdminReply::Done { count: self.connectors.count_results(&egress) })
            }
            AdminRequest::MessageDrop { function_type, id: Some(egress) }
                if function_type == CONNECTOR_TYPE.as_str() =>
            {
                Ok(AdminReply::Done { count: self.drop_results(now, &egress)? })
            }
            AdminRequest::MessageCount { function_type, id } => {
                let mailboxes = self.instances.mailboxes(&function_type, id.as_deref())?;
                Ok(AdminReply::Done { count: mailboxes.iter().map(|(_, count)| count).sum() })
            }
            AdminRequest::MessageDrop { function_type, id } => {
                self.drop_messages(now, &function_type, id.as_deref())
            }
            AdminRequest::ClientQueueCount { name } => {
                Ok(AdminReply::Done { count: self.connectors.count_queued(&name) })
            }
            AdminRequest::ClientQueueDrop { name } => {
                Ok(AdminReply::Done { count: self.drop_queued(now, &name).map_err(TaskError::Refused)? })
            }
            AdminRequest::MessageSetAside { function_type } => self.set_aside_failing(now, &function_type),
            AdminRequest::MessageSend { function_type, id, value } => {
                self.send_test_message(now, parse_address(&function_type, &id)?, &value)
            }
            AdminRequest::Trigger { ingress, name } => match self.trigger(now, &ingress, name) {
                true => Ok(AdminReply::Done { count: 1 }),
                false => Err(TaskError::Refused(format!("the ingress `{ingress}` is not running"))),
            },
            AdminRequest::AcceptDegraded | AdminRequest::Snapshot => {
                Err(TaskError::refused("this request must go to the store, not to a worker"))
            }
            AdminRequest::Recover
            | AdminRequest::AddBoards
            | AdminRequest::RemoveBoards { .. }
            | AdminRequest::HandOver { .. } => Err(TaskError::refused("this board is not part of a cluster")),
        }
    }

    /// Reports what waits for one function type and id. The host adds its past calls from the journal file.
    fn why(&self, now: Instant, address: Option<(String, String)>) -> Result<AdminReply, TaskError> {
        let mut calls = IdCalls { now_ms: now.as_millis(), ..IdCalls::default() };
        if let Some((function_type, id)) = address {
            let address = parse_address(&function_type, &id)?;
            let letters = self.dead_letters.count_at(&address, &self.storage);
            calls = show::why(calls, &address, &self.journal, &self.instances, letters);
        }
        Ok(AdminReply::Why(Box::new(calls)))
    }

    fn status(&self, now: Instant) -> Result<WorkerStatus, TaskError> {
        let mut unbound = BTreeMap::<String, u64>::new();
        let cost = |index| {
            (self.offload.cost(index).measured_us(), self.offload.is_sent_out(self.config.compute, index))
        };
        let mut functions = self.functions.status(cost);
        let mut messages_waiting = 0;
        let mut spilled = 0;
        let mut retrying = 0;
        for (_, instance) in self.instances.iter() {
            let waiting = instance.mailbox.waiting_count();
            messages_waiting += waiting;
            spilled += instance.mailbox.spilled_count();
            if let Some(function) = functions.get_mut(instance.address.function_type().as_str()) {
                let is_calling = instance.status() == SchedulingState::Calling;
                function.num_backlog += waiting;
                function.inflight_async_ops += u64::from(is_calling);
                function.ids += 1;
                function.ids_failing += u64::from(instance.failures > 0);
                function.num_blocked_address +=
                    u64::from(is_calling || instance.status() == SchedulingState::Held);
            }
            match instance.status() {
                SchedulingState::Unbound => {
                    let function_type = instance.address.function_type().to_string();
                    *unbound.entry(function_type).or_default() += waiting;
                }
                SchedulingState::Retrying { .. } | SchedulingState::WaitingForLimit { .. } => retrying += 1,
                SchedulingState::Idle
                | SchedulingState::Queued
                | SchedulingState::Held
                | SchedulingState::Calling => {}
                SchedulingState::WaitingForMemory
                | SchedulingState::WaitingForPeer
                | SchedulingState::Damaged
                | SchedulingState::PausedForMigration => {}
            }
        }

        let queues = self.queue_status(now, functions.keys().map(String::as_str));
        for queue in queues.iter().filter(|queue| queue.kind == QueueKind::Mailboxes) {
            if let Some(function) = functions.get_mut(&queue.name) {
                function.lag_seconds = queue.age_ms / 1000;
            }
        }

        let invocations = (Counter::Invocations.to_string(), self.functions.invocations());
        let status = WorkerStatus {
            queues,
            worker: self.config.index.0,
            failed_questions: self.connectors.failed_questions(),
            working_epoch: self.epochs.working().0,
            committed_epoch: self.epochs.committed().0,
            memory_bytes: self.memory_used() as u64,
            memory_bytes_max: self.account.limit() as u64,
            instances: self.instances.count() as u64,
            messages_waiting,
            messages_spilled: spilled,
            messages_unsent: self.channels.unsent_count() as u64,
            messages_delayed: self.timers.count() as u64,
            timers_wait_for: self.lifecycle.catch_up().and_then(|catch_up| catch_up.status()),
            timers_held: self
                .lifecycle
                .catch_up()
                .is_some_and(|it| it.holds_any(now, &self.timers, &self.connectors)),
            messages_unbound: unbound.into_iter().collect(),
            late_answers: self.late_answers.status(now),
            large_states: self.large_states.status(now),
            too_large: self.too_large.status(&self.instances),
            dead_letters: self.dead_letters.count(),
            dead_letter_piles: self.dead_letters.status(&self.storage),
            waiting_endings: self.waiting_endings(now),
            addresses_retrying: retrying,
            calls_out: (self.remote.calls().in_flight() + self.offload.calls().in_flight()) as u64,
            addresses_held: (self.remote.held() + self.offload.held()) as u64,
            endpoints: self.remote.status(&self.instances),
            operations_running: self.operations.running_count() as u64,
            operations_waiting: self.operations.waiting_count() as u64,
            saturated: self.instances.is_saturated(),
            stopped: self.stopped_status(),
            migration: self.passes.migrator.running(),
            renames: self.passes.migrator.rename_status(&self.config, &self.instances),
            functions: functions.into_values().collect(),
            flows: self.functions.flow_status(&self.connectors.flow_names()),
            next_timers: show::next_timers(&self.timers, self.storage.base(), self.epochs.committed())?,
            intake_closed: self.intake_status(),
            counters: self.outputs.counters().chain([invocations]).collect(),
            ..WorkerStatus::default()
        };

        // The connectors keep their error from the start for later requests, so only its text is passed on.
        self.connectors.add_status(now, status).map_err(TaskError::refused)
    }

    pub(super) fn change_state(
        &mut self,
        now: Instant,
        state: [&str; 3],
        change: Change,
    ) -> Result<(), TaskError> {
        let [function_type, id, name] = state;
        let address = parse_address(function_type, id)?;
        if name.is_empty() || name.len() > STATE_NAME_BYTES_MAX {
            return Err(TaskError::Refused(format!(
                "a state's name must have 1 to {STATE_NAME_BYTES_MAX} bytes"
            )));
        }
        if !self.storage.owns(address.key_group()) {
            return Err(TaskError::Refused(format!("{address} belongs to another worker")));
        }
        if self.instances.is_paused_for_migration(address.function_type()) {
            return Err(TaskError::Refused(format!(
                "the states of {function_type} are being renamed or deleted: see `fogfun status`"
            )));
        }
        self.storage.base().check(address.key_group())?;

        let index = self.instances.find_or_insert(&address);
        // The result of a call in flight is based on the old state, and would overwrite this change.
        self.forbid_repeat_of_call(now, index);
        self.offload.discard_response(index);
        self.remote.outdate(index);
        self.too_large.look_again(index, &mut self.instances);
        self.journal.outdate_baselines();

        let has_room = self.lifecycle.is_offline() || self.fits(0);
        let mut deletes = EntriesToDelete::default();
        let mut is_complete = true;
        if change == Change::Clear {
            let states = &mut self.instances.at(index).states;
            // A small state can be deleted even while memory is full.
            let bytes_max =
                if has_room { self.account.clear_bytes_max() / 2 } else { self.account.page_bytes() };
            is_complete =
                states.prepare_clear(&address, self.storage.states(), name, &mut deletes, bytes_max)?;
        }

        let mutation = Mutation { name: name.into(), change };
        if is_complete {
            self.context(now, index).0.record_edit(&mutation);
        }

        let states = &mut self.instances.at(index).states;
        self.epochs.add_dirty(deletes.bytes);
        states.delete(&address, deletes);
        if is_complete {
            let bytes_max = self.config.limits.sizes.value_bytes;
            self.large_states.note_change(now, &address, &mutation, bytes_max, &mut self.outputs);
            self.large_states.note_total(now, &address, None, &mut self.outputs);
            states.apply(&address, mutation, self.account.limit());
        }
        self.instances.touch(index);
        self.epochs.mark_dirty(now);

        if !is_complete {
            return Err(TaskError::Refused(format!(
                "`{name}` is too large to delete at once; only a part was deleted: repeat the command"
            )));
        }
        Ok(())
    }

    fn set_state(
        &mut self,
        now: Instant,
        [function_type, id, name]: [&str; 3],
        value: &AdminValue,
        expected: Option<&AdminValue>,
    ) -> Result<AdminReply, TaskError> {
        // Two entries suffice to tell a table state from a single-value state.
        let before = self.search(now).entries([function_type, id, name], 2)?;
        if expected.is_some() && expected != before.first().map(|entry| &entry.value) {
            return Err(TaskError::Refused(format!("`{name}` has changed since it was read")));
        }
        if before.is_empty() && !self.config.application.binds(function_type) {
            return Err(TaskError::Refused(if self.lifecycle.is_offline() {
                format!(
                    "there is no state `{name}` yet, and only a running node knows whether the function \
                     `{function_type}` would read it: start the node first"
                )
            } else {
                format!("no function is bound to the type `{function_type}`")
            }));
        }
        let mut value = set::decode_value(value).map_err(TaskError::Refused)?;
        set::check(&before, name, &value).map_err(TaskError::Refused)?;
        let expires_in_ms = before.first().and_then(|entry| entry.expires_in_ms);
        value.expires_at_ms = expires_in_ms.map(|after| now.as_millis().saturating_add(after));
        let change = Change::Put { subkey: Payload::EMPTY, value };
        self.replace_state(now, [function_type, id, name], change)?;
        Ok(AdminReply::State { entries: before, next: None })
    }

    /// Sets or deletes a state. If it has open windows, their step goes with them.
    fn replace_state(&mut self, now: Instant, state: [&str; 3], change: Change) -> Result<(), TaskError> {
        let [function_type, id, _] = state;
        let step = self.search(now).step_of(state)?;
        self.change_state(now, state, change)?;
        step.map_or(Ok(()), |(name, _)| self.change_state(now, [function_type, id, &name], Change::Clear))
    }

    /// Sends an operator's message to a function. It is refused whenever the node would not accept a record.
    fn send_test_message(
        &mut self,
        now: Instant,
        target: Address,
        value: &AdminValue,
    ) -> Result<AdminReply, TaskError> {
        let function_type = target.function_type();
        if !self.config.application.binds(function_type.as_str()) {
            return Err(TaskError::Refused(format!("no function is bound to the type `{function_type}`")));
        }
        if !self.storage.owns(target.key_group()) {
            return Err(TaskError::Refused(format!("{target} belongs to another worker")));
        }
        self.check_takes_messages()?;
        let value = set::decode_value(value).map_err(TaskError::Refused)?;
        let argument = TypedValue::new(value.typename, value.value);
        // A function in an external program expects record headers on every message that has no caller.
        let mut headers = None;
        if self.config.application.is_in_program(function_type)
            && let Some(time_ms) = self.monitor.wall_ms()
        {
            // With the header `manual`, a Python class picks the method that fits the value. It never does
            // that for a client's record.
            let mut marked = Headers::new();
            marked.push("manual", b"true".as_slice());
            headers = Some(marked.into());
            Headers::stamp(&mut headers, time_ms);
        }
        let message = AddressedEnvelope { target, envelope: Envelope::new(None, argument, headers) };
        self.epochs.add_dirty(credit_of(&message) as usize);
        self.deliver(now, message.target.key_group(), message);
        Ok(AdminReply::Done { count: 1 })
    }

    fn check_takes_messages(&self) -> Result<(), TaskError> {
        if self.intake_status().is_some() || self.lifecycle.is_stopping() {
            return Err(TaskError::refused(
                "the node is not accepting messages right now: see `fogfun status`",
            ));
        }
        Ok(())
    }

    /// Drops the waiting messages of a function type or of one id, for `messages drop`. Drops at least one,
    /// and stops when the epoch is full. Damaged mailboxes are skipped.
    fn drop_messages(
        &mut self,
        now: Instant,
        function_type: &str,
        id: Option<&str>,
    ) -> Result<AdminReply, TaskError> {
        let mut count = 0;
        let mut unread = None;
        let mut releases = Vec::new();
        for (index, _) in self.instances.mailboxes(function_type, id)? {
            while count == 0 || !self.epochs.is_full() {
                match self.drop_first(now, index, &mut releases) {
                    Ok(Some(dropped)) => count += dropped,
                    Ok(None) => break,
                    Err(error) => {
                        unread = Some(error);
                        break;
                    }
                }
            }
        }
        for release in releases {
            self.release_owner(now, release);
        }

        if count > 0 {
            let what = format!("the operator dropped {}", wording::count(count, "message"));
            self.outputs.event(AlarmKind::MessagesDropped, EventText::about(function_type, &what));
        } else if let Some(error) = unread {
            return Err(error.into());
        }
        Ok(AdminReply::Done { count })
    }

    /// Drops the first message in an address's mailbox, if there is one. Returns how many waiting messages
    /// that was: 0 for a cancelled one. A failed continuation leaves a message for its object in `releases`,
    /// which the next drop passes on without counting it.
    fn drop_first(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        releases: &mut Vec<AddressedEnvelope>,
    ) -> Result<Option<u64>, BaseError> {
        let group = self.instances.at(index).group;
        if !self.storage.check_sound(group) {
            return Ok(None);
        }
        let Instance { address, mailbox, .. } = self.instances.at(index);
        if mailbox.first(address, self.storage.base(), self.account.page_bytes())?.is_none() {
            return Ok(None);
        }
        mailbox.end_overtaking();
        let mut was_waiting = mailbox.first_arrival().is_some_and(|arrival| !mailbox.is_cancelled(arrival));

        self.remote.drop_batch(index, &mut self.instances);
        self.offload.discard_response(index);
        self.too_large.look_again(index, &mut self.instances);
        self.consume_first(now, index);
        if let Some(dropped) = self.instances.at(index).mailbox.pop().filter(|_| was_waiting) {
            let address = self.instances.at(index).address.clone();
            self.reply_with_failure(now, &address, &dropped.envelope);
            if let Some(owner) = Owner::read(&dropped.envelope.value) {
                was_waiting = !owner.is_dropped;
                releases.push(release_for(address, owner));
            }
        }
        let instance = self.instances.at(index);
        if instance.status() == SchedulingState::Unbound && instance.mailbox.is_empty() {
            self.instances.set_status(index, SchedulingState::Idle);
        }
        Ok(Some(u64::from(was_waiting)))
    }

    /// Answers a request, and reports which of the requested key groups are left out because they are
    /// damaged.
    fn answer_despite_damage(&mut self, now: Instant, request: AdminRequest) -> AdminReply {
        let answer = |worker: &mut Self, request| {
            worker.answer(now, request).unwrap_or_else(|error| AdminReply::Error { text: error.to_string() })
        };
        if request == AdminRequest::Status || request.is_of_journal() {
            return answer(self, request);
        }
        let only = request.key_group();
        let groups = self.storage.groups(&[]).filter(|group| only.is_none_or(|only| only == *group));
        let groups: Vec<KeyGroup> = groups.collect();
        // Other lists check each group as they read it. A list of timers reads only the groups in which the
        // start found timers, so all groups are checked here.
        if only.is_some() || matches!(request, AdminRequest::Timers { .. }) {
            groups.iter().for_each(|group| self.storage.check(*group));
        }
        let stopped = |worker: &Self| -> Vec<u16> {
            let damaged = groups.iter().filter(|group| worker.storage.is_damaged(**group));
            damaged.map(|group| group.number()).collect()
        };
        let rest = (only.is_none() || stopped(self).is_empty()).then(|| answer(self, request));
        match (stopped(self), rest) {
            (groups, Some(reply)) if groups.is_empty() => reply,
            (groups, rest) => {
                AdminReply::Damaged { groups, rest: if only.is_none() { rest.map(Box::new) } else { None } }
            }
        }
    }

    /// The work that waits for a repair; `None` if damage has stopped none of this worker's key groups.
    fn stopped_status(&self) -> Option<Stopped> {
        let groups = self.storage.groups(&[]).filter(|group| self.storage.is_damaged(*group));
        let groups: Vec<u16> = groups.map(KeyGroup::number).collect();
        if groups.is_empty() {
            return None;
        }
        let waiting = self.instances.iter().filter(|(_, instance)| self.storage.is_damaged(instance.group));
        let messages: u64 = waiting.map(|(_, instance)| instance.mailbox.waiting_count()).sum();
        let mut stopped = Stopped { groups, messages, ..Stopped::default() };
        self.connectors.add_stopped(&mut stopped);
        Some(stopped)
    }

    fn search(&self, now: Instant) -> StateSearch<'_, B> {
        StateSearch::new(now, &self.storage, &self.instances)
    }

    fn letters(&self) -> DeadLetterView<'_, B> {
        DeadLetterView { storage: &self.storage, application: &*self.config.application }
    }
}

impl Instances {
    /// The matching instances that have messages, with the number of them.
    pub(super) fn mailboxes(
        &self,
        function_type: &str,
        id: Option<&str>,
    ) -> Result<Vec<(InstanceIndex, u64)>, TaskError> {
        let function_type = TypeName::parse(function_type).map_err(TaskError::refused)?;
        let matching = self.iter().filter(|(_, Instance { address, mailbox, .. })| {
            *address.function_type() == function_type
                && id.is_none_or(|id| id == address.id())
                && !mailbox.is_empty()
        });
        Ok(matching.map(|(index, instance)| (index, instance.mailbox.waiting_count())).collect())
    }
}

fn count(entries_max: u32) -> usize {
    usize::try_from(entries_max).unwrap_or(usize::MAX).max(1)
}

fn decode_hex(text: &str) -> Result<Vec<u8>, TaskError> {
    hex::decode(text).map_err(|error| TaskError::Refused(format!("`{text}` is not a valid key: {error}")))
}

fn cursor(after: Option<String>) -> Result<Vec<u8>, TaskError> {
    decode_hex(&after.unwrap_or_default())
}

fn parse_address(function_type: &str, id: &str) -> Result<Address, TaskError> {
    let function_type = TypeName::parse(function_type).map_err(TaskError::refused)?;
    Address::new(function_type, id).map_err(TaskError::refused)
}
