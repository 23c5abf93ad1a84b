//! Answers admin requests about a worker's states, dead letters and status.
//!
//! Writes go through an epoch like any other change. An answer leaves when the epoch that it reflects is
//! committed, so clients see only committed data. Only the status is answered at once.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use data_encoding::{BASE64, HEXLOWER};
use embassy_time::Instant;

use crate::admin::{
    AdminReply, AdminRequest, AdminValue, DeadLetterEntry, DeadLetterFilter, DeadLetterSummary,
    NewestDeadLetter, WorkerStatus,
};
use crate::function::effects::{Change, Mutation, StateValue};
use crate::limits::{STATE_NAME_BYTES_MAX, VALUE_BYTES_MAX};
use crate::module::Application;
use crate::state::key::{Key, Kind, address_of, group_of, kind_prefix};
use crate::state::value::{DeadLetter, decode_dead_letter};
use crate::store::BaseRead;
use crate::value::key_group::KeyGroup;
use crate::value::{Address, TypeName, UnknownFields};

use super::channels::{credit_of, join};
use super::damage::unless_damaged;
use super::dead_letters::topic_of;
use super::delayed::Place;
use super::instances::Status;
use super::io::ShellRequest;
use super::states::Deletes;
use super::{Behind, Notes, REPLAYED, SESSION_TYPE, Worker};
use find::Wanted;

mod find;
mod messages;
mod set;
mod show;

impl<B: BaseRead, N: Notes> Worker<B, N> {
    pub(crate) fn handle_admin(&mut self, now: Instant, request: u64, question: AdminRequest) {
        let reply = self.answer_despite_damage(question, |worker, question| {
            worker.answer(now, question).unwrap_or_else(|text| AdminReply::Error { text })
        });
        let is_of_the_moment = matches!(reply, AdminReply::Status(_));
        let shell_request = ShellRequest::Admin { request, reply };
        if is_of_the_moment { self.shell_request(shell_request) } else { self.promise(shell_request) }
    }

    fn answer(&mut self, now: Instant, question: AdminRequest) -> Result<AdminReply, String> {
        match question {
            AdminRequest::Status => Ok(AdminReply::Status(Box::new(self.status()?))),
            AdminRequest::StateList { states, after, entries_max } => {
                let after = decode_hex(after.as_deref().unwrap_or_default())?;
                self.list_state(now, &Wanted::of(states), &after, count(entries_max))
            }
            AdminRequest::IdList { ids, after, entries_max } => {
                let after = decode_hex(after.as_deref().unwrap_or_default())?;
                self.list_ids(now, &Wanted::of(ids), &after, count(entries_max))
            }
            AdminRequest::Why { function_type: Some(function_type), id: Some(id) } => {
                self.why(now, &function_type, &id)
            }
            AdminRequest::Why { .. } => Ok(self.last_calls(now)),
            AdminRequest::Timers { function_type, id, after, entries_max } => {
                let after = Place::from_bytes(decode_hex(after.as_deref().unwrap_or_default())?);
                let (function_type, id) = (function_type.as_deref(), id.as_deref());
                self.list_timers(now, function_type, id, &after, count(entries_max))
            }
            AdminRequest::StateGet { function_type, id, name } => {
                self.read_state(now, [&function_type, &id, &name])
            }
            AdminRequest::StateSet { function_type, id, name, value, expected } => {
                self.set_state(now, [&function_type, &id, &name], &value, expected.as_ref())
            }
            AdminRequest::StateDelete { function_type, id, name } => {
                if self.entries_of(now, [&function_type, &id, &name], 1)?.is_empty() {
                    return Ok(AdminReply::Done { count: 0 });
                }
                self.change_state(now, &function_type, &id, &name, Change::Clear)?;
                Ok(AdminReply::Done { count: 1 })
            }
            AdminRequest::DeadLetterList { letters, after, entries_max } => {
                let after = decode_hex(after.as_deref().unwrap_or_default())?;
                self.list_dead_letters(&letters, &after, count(entries_max))
            }
            AdminRequest::DeadLetterGroups => self.group_dead_letters(),
            AdminRequest::DeadLetterCount { letters } => {
                Ok(AdminReply::Done { count: self.find_dead_letters(&letters)?.len() as u64 })
            }
            AdminRequest::DeadLetterRetry { letters } => self.retry_dead_letters(now, &letters),
            AdminRequest::DeadLetterDrop { letters } => {
                let found = self.find_dead_letters(&letters)?;
                let count = found.len() as u64;
                for key in found {
                    if let Some(dead) = self.read_dead_letter(&key)? {
                        self.forget_dead_letter(now, key, &dead);
                    }
                }
                Ok(AdminReply::Done { count })
            }
            AdminRequest::MessageCount { function_type, id } => {
                self.count_messages(&function_type, id.as_deref())
            }
            AdminRequest::MessageDrop { function_type, id } => {
                self.drop_messages(now, &function_type, id.as_deref())
            }
            AdminRequest::AcceptDegraded | AdminRequest::Snapshot => {
                Err("the store answers this, not a worker".to_owned())
            }
            AdminRequest::BeginAnew | AdminRequest::AddBoards | AdminRequest::RemoveBoards { .. } => {
                Err("this board has no others beside it".to_owned())
            }
        }
    }

    fn status(&mut self) -> Result<WorkerStatus, String> {
        let mut unbound = BTreeMap::<String, u64>::new();
        let cost =
            |at| (self.offload.cost(at).measured_us(), self.offload.is_sent_out(self.config.compute, at));
        let mut functions = self.functions.status(cost);
        let (mut spilled, mut retrying) = (0, 0);
        for (_, instance) in self.instances.iter() {
            spilled += instance.mailbox.spilled_count();
            if let Some(function) = functions.get_mut(instance.address.function_type().as_str()) {
                let is_calling = instance.status == Status::Calling;
                function.num_backlog += instance.mailbox.count();
                function.inflight_async_ops += u64::from(is_calling);
                function.ids += 1;
                function.ids_failing += u64::from(0 < instance.failures);
                function.num_blocked_address += u64::from(is_calling || instance.status == Status::Held);
            }
            match instance.status {
                Status::Unbound => {
                    let function_type = instance.address.function_type().to_string();
                    *unbound.entry(function_type).or_default() += instance.mailbox.count();
                }
                Status::Retrying { .. } => retrying += 1,
                Status::Idle | Status::Queued | Status::Held | Status::Calling => {}
                Status::WaitingForMemory | Status::Damaged => {}
            }
        }
        let mut counters: Vec<(String, u64)> =
            self.counters.iter().map(|(&kind, &count)| (kind.to_owned(), count)).collect();
        counters.push(("invocations".to_owned(), self.invocations));
        Ok(WorkerStatus {
            worker: self.config.index.0,
            error: None,
            working_epoch: self.epochs.working.0,
            committed_epoch: self.epochs.committed.0,
            memory_bytes: self.memory_used() as u64,
            memory_bytes_max: self.account.limit() as u64,
            instances: self.instances.count() as u64,
            messages_waiting: self.instances.held().envelopes,
            messages_spilled: spilled,
            messages_unsent: self.channels.iter().map(|channel| channel.unsent_count() as u64).sum(),
            messages_delayed: self.delayed.count() as u64,
            messages_unbound: unbound.into_iter().collect(),
            records_without_session: self.connectors.orphans()?,
            dead_letters: self.dead_letters.count(),
            dead_letter_piles: self.dead_letter_piles(),
            addresses_retrying: retrying,
            calls_out: (self.remote.calls_out() + self.offload.calls_out()) as u64,
            addresses_held: (self.remote.held() + self.offload.held()) as u64,
            endpoints: self.remote.status(),
            operations_running: self.operations.running_count() as u64,
            operations_waiting: self.operations.waiting_count() as u64,
            saturated: self.is_saturated(),
            intake_closed: self.intake_status(),
            stopped: self.stopped_status(),
            functions: functions.into_values().collect(),
            flows: self.flows.status(&self.connectors.flow_names(), &self.functions.names()),
            next_timers: self.next_timers()?,
            sessions: self.connectors.status(),
            counters,
        })
    }

    fn dead_letter_piles(&self) -> Vec<DeadLetterSummary> {
        let mut value = Vec::new();
        let mut piles = self.dead_letters.status(self.config.application.when_full);
        for (pile, newest) in &mut piles {
            // Storage damage is reported elsewhere.
            let found =
                newest.and_then(|key| Some((key, self.overlay.read(&self.base, key, &mut value).ok()?)));
            let Some((key, true)) = found else { continue };
            if let (Some(Key::DeadLetter { id, .. }), Some(dead)) =
                (Key::decode(key), decode_dead_letter(&value))
            {
                pile.newest = Some(NewestDeadLetter {
                    id: id.to_owned(),
                    topic: topic_of(&dead.letter).map(str::to_owned),
                    reason: dead.reason,
                    at_ms: dead.at_ms,
                });
            }
        }
        piles.into_iter().map(|(pile, _)| pile).collect()
    }

    fn change_state(
        &mut self,
        now: Instant,
        function_type: &str,
        id: &str,
        name: &str,
        change: Change,
    ) -> Result<(), String> {
        let function_type = TypeName::parse(function_type).map_err(|error| error.to_string())?;
        let address = Address::new(function_type, id).map_err(|error| error.to_string())?;
        if name.is_empty() || STATE_NAME_BYTES_MAX < name.len() {
            return Err(format!("a state's name has 1 to {STATE_NAME_BYTES_MAX} bytes"));
        }
        if !self.owns(address.key_group()) {
            return Err(format!("{address} lives on another worker"));
        }
        self.base.check(address.key_group()).map_err(|error| error.to_string())?;
        let at = self.instances.find_or_insert(&address);
        // The result of a call in flight rests on the old state, and would overwrite this change.
        self.offload.discard_response(at);
        self.remote.outdate(at);
        let has_room = self.is_at_rest || self.fits(0);
        let (mut deletes, mut is_complete) = (Deletes::default(), true);
        let states = &mut self.instances.at(at).states;
        if change == Change::Clear {
            let base = Behind { logged: &self.logged, base: &self.base };
            // A small state can be deleted even while memory is full.
            let bytes_max =
                if has_room { self.account.clear_bytes_max() / 2 } else { self.account.page_bytes() };
            let prepared = states.prepare_clear(&address, &base, name, &mut deletes, bytes_max);
            is_complete = prepared.map_err(|error| error.to_string())?;
        }
        self.account.add_dirty(deletes.bytes);
        states.delete(&address, deletes);
        if is_complete {
            states.apply(&address, Mutation { name: name.into(), change }, self.account.limit());
        }
        self.touch(at);
        self.mark_dirty(now);
        is_complete.then_some(()).ok_or_else(|| {
            format!("`{name}` is too large to delete at once; a part is deleted: repeat the command")
        })
    }

    fn list_dead_letters(
        &self,
        letters: &DeadLetterFilter,
        after: &[u8],
        entries_max: usize,
    ) -> Result<AdminReply, String> {
        let (mut found, mut is_cut) = (Vec::<DeadLetterEntry>::new(), false);
        self.visit_dead_letters(letters, after, &mut |key, dead| {
            is_cut = entries_max <= found.len();
            if is_cut {
                return ControlFlow::Break(());
            }
            found.push(shown(key, dead));
            ControlFlow::Continue(())
        })?;
        let next = found.last().filter(|_| is_cut).map(|last| last.key.clone());
        Ok(AdminReply::DeadLetters { letters: found, next })
    }

    /// The keys of the matching dead letters, in key order, which for each address is the order of failure.
    fn find_dead_letters(&self, letters: &DeadLetterFilter) -> Result<Vec<Vec<u8>>, String> {
        let mut found = Vec::new();
        self.visit_dead_letters(letters, &[], &mut |key, _| {
            found.push(key.to_vec());
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    fn read_dead_letter(&mut self, key: &[u8]) -> Result<Option<DeadLetter>, String> {
        let Self { overlay, base, scratch, .. } = self;
        let found = overlay.read(base, key, scratch).map_err(|error| error.to_string())?;
        Ok(if found { decode_dead_letter(scratch) } else { None })
    }

    /// Retries dead letters in key order, which is the order of failure within an address. After the first,
    /// stops when memory or the epoch is full. The rest stay.
    fn retry_dead_letters(&mut self, now: Instant, letters: &DeadLetterFilter) -> Result<AdminReply, String> {
        let (mut count, mut error) = (0, None);
        for key in self.find_dead_letters(letters)? {
            let has_room = self.fits(0) && !self.is_epoch_full();
            if 0 < count && !has_room {
                break;
            }
            // A retry that failed again at once may have displaced this dead letter.
            let Some(dead) = self.read_dead_letter(&key)? else { continue };
            let target = match Key::decode(&key) {
                Some(Key::DeadLetter { id, function_type, .. }) => address_of(function_type, id),
                _ => None,
            };
            let Some(target) = target else { continue };
            let is_record = *target.function_type() == SESSION_TYPE;
            if is_record && let Err(text) = self.check_retry(&target, &dead.letter) {
                error.get_or_insert(text);
                continue;
            }
            // Deleting first leaves room in the group if the retry fails.
            self.forget_dead_letter(now, key, &dead);
            if is_record {
                self.retry_record(now, &target, dead.letter);
            } else {
                let message = join(target, dead.letter);
                self.account.add_dirty(credit_of(&message) as usize);
                self.deliver(now, message.target.key_group(), message);
            }
            count += 1;
        }
        match error {
            Some(text) if count == 0 => Err(text),
            _ => Ok(AdminReply::Done { count }),
        }
    }

    /// Visits the matching dead letters after `after` in key order, in this worker's key groups only.
    fn visit_dead_letters(
        &self,
        letters: &DeadLetterFilter,
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], DeadLetter) -> ControlFlow<()>,
    ) -> Result<(), String> {
        let wanted = WantedLetters::parse(letters)?;
        let mut ended = false;
        for group in self.groups_behind(after).filter(|group| wanted.group.is_none_or(|only| only == *group))
        {
            let prefix = kind_prefix(group, Kind::DeadLetter);
            let scanned = self.overlay.scan(&self.base, &prefix, after, &mut |key, value| {
                let dead = if wanted.has_key(key) { decode_dead_letter(value) } else { None };
                match dead.filter(|dead| {
                    wanted.has_reason(dead) && wanted.has_group(&self.config.application, key, dead)
                }) {
                    Some(dead) => {
                        let flow = visit(key, dead);
                        ended = flow.is_break();
                        flow
                    }
                    None => ControlFlow::Continue(()),
                }
            });
            unless_damaged(scanned).map_err(|error| error.to_string())?;
            if ended {
                break;
            }
        }
        Ok(())
    }

    pub(crate) fn groups_behind(&self, after: &[u8]) -> impl Iterator<Item = KeyGroup> + use<B, N> {
        let first = crate::state::key::group_of(after);
        let (placement, index) = (self.config.placement, self.config.index);
        KeyGroup::all().filter(move |group| {
            placement.owner(*group) == index && first.is_none_or(|first| first <= *group)
        })
    }
}

/// A parsed filter for dead letters. `None` matches everything.
struct WantedLetters<'a> {
    key: Option<Vec<u8>>,
    group: Option<KeyGroup>,
    function_type: Option<&'a str>,
    id: Option<&'a str>,
    reason: Option<&'a str>,
    /// The hash that [`show::group_of`] returns.
    letter_group: Option<u64>,
}

impl<'a> WantedLetters<'a> {
    fn parse(letters: &'a DeadLetterFilter) -> Result<Self, String> {
        let DeadLetterFilter { key, function_type, id, reason, group: letter_group } = letters;
        let (mut function_type, mut id) = (function_type.as_deref(), id.as_deref());
        let mut exact = None;
        match key.as_deref().map(|key| (key, decode_hex(key))) {
            None => {}
            Some((_, Ok(key))) => exact = Some(key),
            Some((address, Err(_))) => {
                let parts = split_address(address)?;
                (function_type, id) = (Some(parts.0), Some(parts.1));
            }
        }
        let group = exact.as_deref().and_then(group_of).or_else(|| id.map(KeyGroup::of));
        let number =
            |text: &str| u64::from_str_radix(text, 16).map_err(|_| format!("`{text}` is not a group"));
        let letter_group = letter_group.as_deref().map(number).transpose()?;
        Ok(Self { key: exact, group, function_type, id, reason: reason.as_deref(), letter_group })
    }

    fn has_key(&self, bytes: &[u8]) -> bool {
        let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(bytes) else {
            return false;
        };
        self.key.as_deref().is_none_or(|wanted| wanted == bytes)
            && self.function_type.is_none_or(|wanted| wanted == function_type)
            && self.id.is_none_or(|wanted| wanted == id)
    }

    fn has_reason(&self, dead: &DeadLetter) -> bool {
        self.reason.is_none_or(|wanted| dead.kind == wanted || dead.reason.contains(wanted))
    }

    fn has_group(&self, application: &Application, key: &[u8], dead: &DeadLetter) -> bool {
        self.letter_group.is_none_or(|wanted| match Key::decode(key) {
            Some(Key::DeadLetter { id, function_type, .. }) => {
                show::group_of(application, function_type, id, dead) == wanted
            }
            _ => false,
        })
    }
}

fn shown(key: &[u8], dead: DeadLetter) -> DeadLetterEntry {
    let (function_type, id) = match Key::decode(key) {
        Some(Key::DeadLetter { id, function_type, .. }) => (function_type.to_owned(), id.to_owned()),
        _ => Default::default(),
    };
    let argument = &dead.letter.argument;
    DeadLetterEntry {
        key: HEXLOWER.encode(key),
        function_type,
        id,
        caller: dead.letter.caller.as_ref().map(ToString::to_string),
        topic: topic_of(&dead.letter).map(str::to_owned),
        reason: dead.reason,
        kind: dead.kind.into(),
        attempts: dead.attempts,
        at_ms: dead.at_ms,
        value: AdminValue::new(&argument.typename, argument.bytes()),
    }
}

fn decode_value(value: &AdminValue) -> Result<StateValue, String> {
    let bytes = BASE64.decode(value.bytes.as_bytes()).map_err(|error| format!("not base64: {error}"))?;
    if VALUE_BYTES_MAX < bytes.len() {
        return Err(format!("a value has at most {VALUE_BYTES_MAX} bytes"));
    }
    Ok(StateValue {
        typename: value.typename.as_str().into(),
        value: bytes.into(),
        expires_at_ms: None,
        unknown_fields: UnknownFields::NONE,
    })
}

fn count(entries_max: u32) -> usize {
    usize::try_from(entries_max).unwrap_or(usize::MAX).max(1)
}

fn decode_hex(text: &str) -> Result<Vec<u8>, String> {
    HEXLOWER.decode(text.as_bytes()).map_err(|error| format!("`{text}` is not a valid key: {error}"))
}

/// Function type and id of `namespace/name/id`; the id may hold slashes.
fn split_address(text: &str) -> Result<(&str, &str), String> {
    let mut slashes = text.match_indices('/');
    match (slashes.next(), slashes.next()) {
        (Some(_), Some((end, _))) => Ok((&text[..end], &text[end + 1..])),
        _ => Err(format!("`{text}` is neither a key nor an address `namespace/name/id`")),
    }
}
