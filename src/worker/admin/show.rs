//! Admin views other than state: calls, waiting messages, timers, and grouped dead letters.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use data_encoding::HEXLOWER;
use embassy_time::Instant;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::admin::{
    AdminReply, AdminValue, CALLS_LISTED_MAX, DeadLetterFilter, DeadLetterGroup, IdCalls, TimerEntry,
    WaitingEntry,
};
use crate::module::Application;
use crate::state::epoch::Epoch;
use crate::state::key::Key;
use crate::state::value::DeadLetter;
use crate::store::BaseRead;
use crate::value::{Address, TypeName, TypedValue};
use crate::worker::dead_letters::topic_of;
use crate::worker::delayed::{Delayed, Place};
use crate::worker::instances::{Instance, Status};
use crate::worker::{Notes, SESSION_TYPE, Worker};

/// Waiting messages that are shown per id.
const WAITING_SHOWN_MAX: usize = 10;
/// Delayed messages in the status.
const NEXT_TIMERS: usize = 3;
/// Delayed messages that one request examines before it returns a cursor. Chosen: 10 ms on a Raspberry Pi 3.
const TIMERS_LOOKED_AT_MAX: usize = if cfg!(test) { 10 } else { 2_000 };
/// A shorter id could appear in a reason by chance, as part of a word.
const ID_IN_TEXT_BYTES_MIN: usize = 3;

impl<B: BaseRead, N: Notes> Worker<B, N> {
    pub(super) fn why(&self, now: Instant, function_type: &str, id: &str) -> Result<AdminReply, String> {
        let function_type = TypeName::parse(function_type).map_err(|error| error.to_string())?;
        let address = Address::new(function_type, id).map_err(|error| error.to_string())?;
        let instance = self.instances.find(&address).and_then(|at| self.instances.seen(at));
        let letters = self.dead_letters.by_address();
        let letters = letters.get(&(address.function_type().as_str(), id)).copied();
        let waiting = instance.into_iter().flat_map(|instance| instance.mailbox.in_memory());
        let waiting = waiting.take(WAITING_SHOWN_MAX).map(|waiting| WaitingEntry {
            caller: waiting.envelope.caller.as_ref().map(ToString::to_string),
            topic: topic_of(&waiting.envelope).map(str::to_owned),
            value: short(&waiting.envelope.argument),
        });
        Ok(AdminReply::Why(Box::new(IdCalls {
            now_ms: now.as_millis(),
            since_ms: self.calls.since_ms().filter(|_| !self.is_at_rest),
            last_at_ms: self.calls.of(&address).next().map(|call| call.at_ms),
            trouble: trouble(instance, letters),
            calls: self.calls.of(&address).cloned().collect(),
            waiting: waiting.collect(),
            waiting_count: instance.map_or(0, |instance| instance.mailbox.count()),
        })))
    }

    pub(super) fn last_calls(&self, now: Instant) -> AdminReply {
        AdminReply::Why(Box::new(IdCalls {
            now_ms: now.as_millis(),
            since_ms: self.calls.since_ms().filter(|_| !self.is_at_rest),
            calls: self.calls.iter().take(CALLS_LISTED_MAX).cloned().collect(),
            ..IdCalls::default()
        }))
    }

    pub(super) fn list_timers(
        &self,
        now: Instant,
        function_type: Option<&str>,
        id: Option<&str>,
        after: &Place,
        entries_max: usize,
    ) -> Result<AdminReply, String> {
        let is_wanted = |target: &Address| {
            function_type.is_none_or(|wanted| wanted == target.function_type().as_str())
                && id.is_none_or(|wanted| wanted == target.id())
        };
        let (mut timers, mut last, mut looked_at, mut is_cut) = (Vec::new(), None, 0, false);
        let visited = self.delayed.visit(&self.base, after, &mut |place, delayed| {
            is_cut = entries_max <= timers.len() || TIMERS_LOOKED_AT_MAX <= looked_at;
            if is_cut {
                return ControlFlow::Break(());
            }
            looked_at += 1;
            last = Some(place.clone());
            timers.extend(is_wanted(&delayed.target).then(|| timer(place, delayed)));
            ControlFlow::Continue(())
        });
        visited.map_err(|error| error.to_string())?;
        let next = last.filter(|_| is_cut).map(|last| HEXLOWER.encode(last.bytes()));
        Ok(AdminReply::Timers { now_ms: now.as_millis(), timers, next })
    }

    /// The next committed timers. Others are left out, because the status does not wait for a commit.
    pub(super) fn next_timers(&self) -> Result<Vec<TimerEntry>, String> {
        let committed = self.epochs.committed.max(super::REPLAYED);
        let mut timers = Vec::new();
        let visited = self.delayed.visit(&self.base, &Place::default(), &mut |place, delayed| {
            if delayed.persisted != Epoch(0) && delayed.persisted <= committed {
                timers.push(timer(place, delayed));
            }
            if timers.len() < NEXT_TIMERS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        visited.map_err(|error| error.to_string())?;
        Ok(timers)
    }

    pub(super) fn group_dead_letters(&self) -> Result<AdminReply, String> {
        let mut groups = BTreeMap::<u64, DeadLetterGroup>::new();
        self.visit_dead_letters(&DeadLetterFilter::default(), &[], &mut |key, dead| {
            let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(key) else {
                return ControlFlow::Continue(());
            };
            let application = &self.config.application;
            let number = group_of(application, function_type, id, &dead);
            let topic = topic_of(&dead.letter);
            let letter = DeadLetterGroup {
                key: format!("{number:016x}"),
                function_type: function_type.to_owned(),
                id: Some(id.to_owned()),
                topic: topic.map(str::to_owned),
                pattern: pattern_of(application, &dead),
                value: short(&dead.letter.argument),
                reason: dead.reason,
                kind: dead.kind.into(),
                count: 1,
                first_at_ms: dead.at_ms,
                last_at_ms: dead.at_ms,
            };
            match groups.get_mut(&number) {
                Some(group) => group.add(letter),
                None => drop(groups.insert(number, letter)),
            }
            ControlFlow::Continue(())
        })?;
        Ok(AdminReply::DeadLetterGroups { groups: groups.into_values().collect() })
    }
}

/// Hashes the cause of a dead letter: its reason, its topic pattern, and its function type, ingress or
/// egress. Parts of the reason that vary between records (the id, a value, a number) are ignored.
pub(super) fn group_of(application: &Application, function_type: &str, id: &str, dead: &DeadLetter) -> u64 {
    let session = if function_type == SESSION_TYPE.as_str() { id } else { "" };
    let pattern = pattern_of(application, dead);
    let topic = pattern.as_deref().or(topic_of(&dead.letter)).unwrap_or_default();
    let parts = [function_type, session, topic, &common_reason(&dead.reason, id)];
    parts.iter().fold(0, |hash, part| xxh3_64_with_seed(part.as_bytes(), hash))
}

/// The topic pattern of module.yaml that matches a dead letter's topic.
fn pattern_of(application: &Application, dead: &DeadLetter) -> Option<String> {
    let topic = topic_of(&dead.letter)?;
    application.connectors().iter().find_map(|config| config.pattern_of(topic)).map(str::to_owned)
}

/// Strips quoted text, the id and digits from a reason.
fn common_reason(reason: &str, id: &str) -> String {
    let mut common = String::new();
    // Every second part is inside quotes.
    for (place, part) in reason.split(['`', '"', '“', '”']).enumerate() {
        if place % 2 == 0 {
            let part = if id.len() < ID_IN_TEXT_BYTES_MIN { part.into() } else { part.replace(id, "") };
            common.extend(part.chars().filter(|letter| !letter.is_ascii_digit()));
        }
    }
    common
}

/// Describes why an id's messages wait or have failed. `letters` is its number of dead letters.
pub(super) fn trouble(instance: Option<&Instance>, letters: Option<u64>) -> Option<String> {
    let status = instance.and_then(|instance| match instance.status {
        Status::Damaged => Some("waits for the repair of damaged storage"),
        _ if 0 < instance.failures => Some("fails"),
        Status::Unbound => Some("has no function"),
        Status::WaitingForMemory => Some("waits for memory"),
        Status::Idle | Status::Queued | Status::Retrying { .. } | Status::Held | Status::Calling => None,
    });
    match (status, letters) {
        (Some(status), _) => Some(status.to_owned()),
        (None, Some(letters)) => Some(format!("{letters} set aside")),
        (None, None) => None,
    }
}

fn timer(place: &Place, delayed: &Delayed) -> TimerEntry {
    TimerEntry {
        // Sorts in firing order, also across workers.
        key: HEXLOWER.encode(place.bytes()),
        due_ms: place.due_ms(),
        function_type: delayed.target.function_type().to_string(),
        id: delayed.target.id().to_owned(),
        caller: place.sender().map_or_else(String::new, |sender| sender.to_string()),
        token: delayed.token.as_ref().map(ToString::to_string),
        value: short(&delayed.envelope.argument),
    }
}

fn short(value: &TypedValue) -> AdminValue {
    AdminValue::short(&value.typename, value.bytes())
}
