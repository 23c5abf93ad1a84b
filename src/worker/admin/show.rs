//! Admin views other than state: waiting messages and timers.

use std::ops::ControlFlow;

use embassy_time::Instant;
use fogfun_core::admin::{AdminReply, AdminValue, IdCalls, TimerEntry, WaitingEntry, wording};
use fogfun_core::limits::Limit;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::address_of;
use fogfun_core::value::{Address, TypedValue};

use crate::REPLAYED;
use crate::delayed::{DelayedMessage, TimerKey, Timers};
use crate::instances::{Instance, Instances, SchedulingState};
use crate::journal_buffer::JournalBuffer;

/// The most waiting messages that `why` shows for one id.
const WAITING_SHOWN_MAX: usize = 10;
/// How many of the next timers `status` shows.
const NEXT_TIMERS: usize = 3;
/// Delayed messages that one request examines before it returns a cursor. Chosen: 10 ms on a Raspberry Pi 3.
const TIMERS_LOOKED_AT_MAX: Limit<usize> = Limit { real: 2_000, tiny: 10 };

/// Fills in `calls`, the reply to `why`, with an address's current situation, such as its waiting messages.
/// `letters` is the number of its dead letters.
pub(super) fn why(
    calls: IdCalls,
    address: &Address,
    journal: &JournalBuffer,
    instances: &Instances,
    letters: Option<u64>,
) -> IdCalls {
    let instance = instances.get(address);
    let waiting = instance.into_iter().flat_map(|Instance { mailbox, .. }| {
        mailbox.in_memory().filter(|waiting| !mailbox.is_cancelled(waiting.arrival))
    });
    let waiting = waiting.take(WAITING_SHOWN_MAX).map(|waiting| WaitingEntry {
        caller: waiting.envelope.caller.as_ref().map(ToString::to_string),
        topic: waiting.envelope.topic().map(str::to_owned),
        value: short(&waiting.envelope.value),
    });
    IdCalls {
        last_at_ms: instance.and_then(|instance| journal.last_call_ms(instance.hash)),
        trouble: trouble(instance, letters),
        is_calling: instance.is_some_and(|instance| instance.status() == SchedulingState::Calling),
        waiting: waiting.collect(),
        waiting_count: instance.map_or(0, |instance| instance.mailbox.waiting_count()),
        ..calls
    }
}

pub(super) fn list_timers(
    now: Instant,
    pending: &Timers,
    instances: &Instances,
    base: &impl BaseRead,
    [function_type, id]: [Option<&str>; 2],
    after: &TimerKey,
    entries_max: usize,
) -> Result<AdminReply, BaseError> {
    let is_wanted = |target: &Address| {
        function_type.is_none_or(|wanted| wanted == target.function_type().as_str())
            && id.is_none_or(|wanted| wanted == target.id())
    };
    let mut timers = Vec::new();
    let mut last = None;
    let mut looked_at = 0;
    let mut is_cut = false;
    let mut visit = |key: &TimerKey, delayed: &DelayedMessage| {
        is_cut = timers.len() >= entries_max || looked_at >= TIMERS_LOOKED_AT_MAX.get();
        if is_cut {
            return ControlFlow::Break(());
        }
        looked_at += 1;
        last = Some(key.clone());
        timers.extend(is_wanted(&delayed.target).then(|| timer(key, delayed)));
        ControlFlow::Continue(())
    };
    match id {
        Some(id) => pending.visit_near_target(base, id, after, &mut visit)?,
        None => pending.visit(base, after, &mut visit)?,
    }
    let next = if is_cut { last.map(|last| hex::encode(last.bytes())) } else { None };

    let address = function_type.zip(id).and_then(|(function_type, id)| address_of(function_type, id));
    let instance = address.and_then(|address| instances.get(&address));
    let is_firing = instance.is_some_and(|instance| instance.mailbox.timer_tags().next().is_some());
    Ok(AdminReply::Timers { now_ms: now.as_millis(), timers, next, is_firing })
}

/// The next timers to fire, for `status`. Uncommitted timers are left out, because the status is sent without
/// waiting for a commit.
pub(super) fn next_timers(
    pending: &Timers,
    base: &impl BaseRead,
    committed: Epoch,
) -> Result<Vec<TimerEntry>, BaseError> {
    let committed = committed.max(REPLAYED);
    let mut timers = Vec::new();
    pending.visit(base, &TimerKey::default(), &mut |key, delayed| {
        if delayed.persisted != Epoch(0) && delayed.persisted <= committed {
            timers.push(timer(key, delayed));
        }
        if timers.len() < NEXT_TIMERS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(timers)
}

/// Describes why an id's messages wait or have failed. `letters` is its number of dead letters.
pub(super) fn trouble(instance: Option<&Instance>, letters: Option<u64>) -> Option<String> {
    let status = instance.and_then(|instance| match instance.status() {
        SchedulingState::Damaged => Some("waits for the repair of damaged storage"),
        SchedulingState::PausedForMigration => Some("waits until states are renamed or deleted"),
        SchedulingState::WaitingForLimit { .. } => Some("waits for a limit to be raised"),
        _ if instance.failures > 0 => Some("fails"),
        SchedulingState::Unbound => Some("has no function"),
        SchedulingState::WaitingForMemory => Some("waits for memory"),
        SchedulingState::WaitingForPeer => Some("waits until an egress has sent its results"),
        SchedulingState::Retrying { .. } => Some("waits for a retry"),
        SchedulingState::Idle
        | SchedulingState::Queued
        | SchedulingState::Held
        | SchedulingState::Calling => None,
    });
    match (status, letters) {
        (Some(status), _) => Some(status.to_owned()),
        (None, Some(letters)) => Some(wording::count(letters, "dead letter")),
        (None, None) => None,
    }
}

fn timer(key: &TimerKey, delayed: &DelayedMessage) -> TimerEntry {
    TimerEntry {
        // Sorts in firing order, also across workers.
        key: hex::encode(key.bytes()),
        due_ms: key.due_ms(),
        function_type: delayed.target.function_type().to_string(),
        id: delayed.target.id().to_owned(),
        caller: key.sender().map_or_else(String::new, |sender| sender.to_string()),
        token: delayed.token.as_ref().map(ToString::to_string),
        value: short(&delayed.envelope.value),
    }
}

pub(super) fn short(value: &TypedValue) -> AdminValue {
    AdminValue::short(&value.typename, value.bytes())
}
