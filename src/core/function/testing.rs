//! A [`Harness`] tests one function with in-memory state and a manual clock, without node or broker.
//!
//! It applies state changes as the runtime does. It returns messages, delayed messages and records for
//! inspection instead of delivering them. It accepts every function type and egress as a target. On
//! request it delivers the timers that an address has set for itself, and the messages of windows.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use smol_str::SmolStr;

use crate::function::effects::{Change, DelayedEffect, Effects, Mutation, StateAccess, StateValue};
use crate::function::{
    CallClock, Context, Directory, FunctionError, IntoFunction, StatefulFunction, TableKey, Tick, WithKinds,
    windows,
};
use crate::state::base::BaseError;
use crate::state::key::CONNECTOR_TYPE;
use crate::value::message::Message;
use crate::value::payload::Payload;
use crate::value::question::RawAnswer;
use crate::value::{Address, TypeName, TypedValue, Value, ValueError};

/// One function with the state of all its ids.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::testing::Harness;
/// use fogfun::{Address, Context, FunctionError, PersistedValue, TypeName};
///
/// const COUNTER: TypeName = TypeName::from_static("example/counter");
/// const TOTALS: TypeName = TypeName::from_static("example/totals");
/// const COUNT: PersistedValue<i64> = PersistedValue::new("count");
///
/// fn counter(context: &mut Context<'_>, step: i64) -> Result<(), FunctionError> {
///     let count = COUNT.update(context, |count| count.unwrap_or(0) + step)?;
///     context.egress(&TOTALS, count)
/// }
///
/// let mut harness = Harness::of(counter);
/// let address = Address::new(COUNTER, "a")?;
/// harness.invoke(&address, 3_i64)?;
/// let effects = harness.invoke(&address, 4_i64)?;
/// assert_eq!(effects.egress[0].value.get::<i64>()?, 7);
/// assert_eq!(harness.value::<i64>(&address, "count")?, Some(7));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Harness<F> {
    function: WithKinds<F>,
    states: BTreeMap<Address, MemoryState>,
    effects: Effects,
    own_messages: OwnMessages,
    now_ms: u64,
    unix_ms: u64,
    zone: TimeZone,
}

impl<F: StatefulFunction> Harness<F> {
    /// A harness at runtime time 0, without any state. Its wall clock shows the beginning of 2026 in UTC.
    #[must_use]
    pub fn new(function: F) -> Self {
        Self {
            function: WithKinds::new(function),
            states: BTreeMap::new(),
            effects: Effects::default(),
            own_messages: OwnMessages::default(),
            now_ms: 0,
            unix_ms: FIRST_UNIX_MS,
            zone: TimeZone::UTC,
        }
    }

    /// Like [`new`](Self::new), for anything that `Module::bind` takes, such as a
    /// handler.
    #[must_use]
    pub fn of<Form>(function: impl IntoFunction<Form, Function = F>) -> Self {
        Self::new(function.make())
    }

    /// Invokes the function at `target` with a tick of the schedule of this name. The tick's time is that of
    /// the harness's wall clock.
    ///
    /// # Errors
    /// If the function fails; state is then unchanged.
    pub fn tick(&mut self, target: &Address, schedule: &str) -> Result<&Effects, FunctionError> {
        let time = Timestamp::from_millisecond(i64::try_from(self.unix_ms)?)?;
        self.deliver(&Tick::message(target.clone(), schedule, &time.to_zoned_datetime(self.zone.clone()))?)
    }

    /// Invokes the function at `target` with an HTTP egress's answer to the request that it sent with
    /// `Context::ask` under this ticket. `response` has the status and the body, or is `None` for a timeout.
    /// Any status but 2xx is a rejection.
    ///
    /// # Errors
    /// If the function fails; state is then unchanged.
    pub fn answer(
        &mut self,
        target: &Address,
        egress: &TypeName,
        ticket: &str,
        response: Option<(u16, &str)>,
    ) -> Result<&Effects, FunctionError> {
        let answer =
            RawAnswer { ticket: ticket.to_owned(), ..RawAnswer::default() }.complete_for_test(response);
        let caller = Some(Address::new(CONNECTOR_TYPE, egress.as_str())?);
        self.deliver(&Message { target: target.clone(), caller, argument: answer.to_value(), headers: None })
    }

    /// Invokes the function at `target` with a message that has no caller and no headers.
    ///
    /// # Errors
    /// If the function fails; state is then unchanged.
    pub fn invoke(
        &mut self,
        target: &Address,
        value: impl Into<TypedValue>,
    ) -> Result<&Effects, FunctionError> {
        self.deliver(&Message { target: target.clone(), caller: None, argument: value.into(), headers: None })
    }

    /// Invokes the function with a message, applies its changes of state, and returns all its effects.
    ///
    /// # Errors
    /// If the function fails; state is then unchanged.
    pub fn deliver(&mut self, message: &Message) -> Result<&Effects, FunctionError> {
        self.own_messages.remove(message);
        self.call(message)
    }

    fn call(&mut self, message: &Message) -> Result<&Effects, FunctionError> {
        self.effects.clear();
        let state = self.states.entry(message.target.clone()).or_default();
        state.expire(self.now_ms);
        let unix_ms = || self.unix_ms;
        let context = Context::new(
            &message.target,
            message.caller.as_ref(),
            message.headers.as_deref(),
            self.now_ms,
            &mut self.effects,
            state,
            &AcceptAllDirectory { has_operations: true },
        )
        .with_clock(CallClock { unix_ms: &unix_ms, zone: &self.zone });
        context.run(&mut self.function, &message.argument)?;
        state.apply(&self.effects.mutations);
        self.own_messages.note(&message.target, &self.effects, self.now_ms);
        Ok(&self.effects)
    }

    /// Lets time pass, in runtime time and on the wall clock. No timer fires: those that fall due wait for
    /// [`advance_timers`](Self::advance_timers).
    pub fn advance(&mut self, time: Duration) {
        let time_ms = milliseconds(time);
        self.now_ms = self.now_ms.saturating_add(time_ms);
        self.unix_ms = self.unix_ms.saturating_add(time_ms);
    }

    /// Lets time pass as [`advance`](Self::advance) does, but also fires the timers of
    /// [`Windows`](crate::Windows), and passes each closed window to its handler. Returns the effects of all
    /// these calls.
    ///
    /// # Errors
    /// If the function fails. Time then stops at that call, and its message is dropped.
    pub fn advance_windows(&mut self, time: Duration) -> Result<Effects, FunctionError> {
        self.advance_delivering(time, is_of_windows)
    }

    /// Does what [`advance_windows`](Self::advance_windows) does, and also fires the timers that addresses
    /// have set for themselves. Such a timer takes at least a millisecond. As on a node, it can be cancelled
    /// or replaced until its call begins, even if it is overdue.
    ///
    /// # Errors
    /// If the function fails. Time then stops at that call, and its message is dropped.
    pub fn advance_timers(&mut self, time: Duration) -> Result<Effects, FunctionError> {
        self.advance_delivering(time, |_| true)
    }

    fn advance_delivering(
        &mut self,
        time: Duration,
        is_wanted: fn(&Message) -> bool,
    ) -> Result<Effects, FunctionError> {
        let end_ms = self.now_ms.saturating_add(milliseconds(time));
        let mut total = Effects::default();
        while let Some(next) = self.own_messages.pop_due(end_ms, is_wanted) {
            self.advance(Duration::from_millis(next.due_ms.saturating_sub(self.now_ms)));
            let Effects { messages, delayed, egress, operations, mutations } =
                self.call(&next.message)?.clone();
            total.messages.extend(messages);
            total.delayed.extend(delayed);
            total.egress.extend(egress);
            total.operations.extend(operations);
            total.mutations.extend(mutations);
        }
        self.advance(Duration::from_millis(end_ms - self.now_ms));
        Ok(total)
    }

    /// Sets the wall clock and the time zone of [`Context::now`]. Runtime time stays as it is. A time before
    /// 1970 counts as the beginning of that year.
    pub fn set_now(&mut self, now: &ZonedDateTime) {
        self.unix_ms = now.timestamp().as_millisecond().try_into().unwrap_or(0);
        self.zone = now.time_zone().clone();
    }

    /// Runtime time in milliseconds.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns the [`PersistedValue`](crate::function::PersistedValue) `name` of `address`, without
    /// postponing its expiry.
    ///
    /// # Errors
    /// If it is of another type or malformed.
    pub fn value<T: Value>(&mut self, address: &Address, name: &str) -> Result<Option<T>, ValueError> {
        let Some(state) = self.states.get_mut(address) else {
            return Ok(None);
        };
        state.expire(self.now_ms);
        let entry = state.0.get(name).and_then(|entries| entries.get(&Payload::EMPTY));
        entry.map(crate::function::value::decode).transpose()
    }

    /// Returns the entries of the [`PersistedTable`](crate::function::PersistedTable) `name` of `address`, in
    /// the order of their keys, without postponing their expiry.
    ///
    /// # Errors
    /// If a key or value is of another type or malformed.
    pub fn table<K: TableKey, V: Value>(
        &mut self,
        address: &Address,
        name: &str,
    ) -> Result<Vec<(K, V)>, ValueError> {
        let entries = self.state(address).get(name).into_iter().flatten();
        entries
            .map(|(key, value)| Ok((K::decode_subkey(key)?, crate::function::value::decode(value)?)))
            .collect()
    }

    /// All state of `address` that has not expired: by name, then by subkey.
    #[must_use]
    pub fn state(&mut self, address: &Address) -> &BTreeMap<SmolStr, BTreeMap<Payload, StateValue>> {
        let state = self.states.entry(address.clone()).or_default();
        state.expire(self.now_ms);
        &state.0
    }
}

/// 2026-01-01T00:00:00Z.
pub const FIRST_UNIX_MS: u64 = 1_767_225_600_000;

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The timers and closed windows that wait for delivery, in the order in which they were sent.
#[derive(Debug, Default)]
struct OwnMessages(Vec<WaitingMessage>);

#[derive(Debug)]
struct WaitingMessage {
    due_ms: u64,
    token: Option<SmolStr>,
    message: Message,
}

impl OwnMessages {
    fn note(&mut self, sender: &Address, effects: &Effects, now_ms: u64) {
        for message in effects.messages.iter().filter(|message| is_of_windows(message)) {
            // As on a node, a closed window comes before the overdue timers.
            self.0.push(WaitingMessage { due_ms: 0, token: None, message: message.clone() });
        }
        for effect in &effects.delayed {
            if let Some(token) = effect.token() {
                self.0
                    .retain(|it| it.token.as_deref() != Some(token) || it.message.target.id() != sender.id());
            }
            if let DelayedEffect::Send { delay, message, token } = effect
                && message.target == *sender
            {
                // A timer is delayed by at least 1 ms. Otherwise a timer that renews itself without a delay
                // would keep the test's clock from advancing.
                let delay_ms_min = if is_of_windows(message) { 0 } else { 1 };
                let due_ms = now_ms.saturating_add(milliseconds(*delay).max(delay_ms_min));
                self.0.push(WaitingMessage { due_ms, token: token.clone(), message: message.clone() });
            }
        }
    }

    /// Removes a waiting message that the test has delivered by hand, so that it is not delivered twice.
    fn remove(&mut self, message: &Message) {
        if message.caller.is_some()
            && let Some(index) = self.0.iter().position(|waiting| waiting.message == *message)
        {
            self.0.remove(index);
        }
    }

    fn pop_due(&mut self, end_ms: u64, is_wanted: fn(&Message) -> bool) -> Option<WaitingMessage> {
        let wanted = self.0.iter().enumerate().filter(|(_, waiting)| is_wanted(&waiting.message));
        let (index, next) = wanted.min_by_key(|(_, waiting)| waiting.due_ms)?;
        (next.due_ms <= end_ms).then(|| self.0.remove(index))
    }
}

fn is_of_windows(message: &Message) -> bool {
    message.argument.typename == windows::MESSAGE_TYPENAME
}

/// The state of one address in memory.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct MemoryState(BTreeMap<SmolStr, BTreeMap<Payload, StateValue>>);

impl MemoryState {
    pub fn is_empty(&self) -> bool {
        self.0.values().all(BTreeMap::is_empty)
    }

    /// The name and the first entry of each state that has not expired by `now_ms`.
    pub fn first_entries(&self, now_ms: u64) -> Vec<(SmolStr, StateValue)> {
        let first_entry = |(name, entries): (&SmolStr, &BTreeMap<Payload, StateValue>)| {
            let first = entries.values().find(|value| !value.is_expired(now_ms))?;
            Some((name.clone(), first.clone()))
        };
        self.0.iter().filter_map(first_entry).collect()
    }

    /// Deletes the states that a call's removal of its object deletes on a node.
    pub fn apply_removal(&mut self, effects: &Effects) {
        self.0.retain(|name, _| !effects.delayed.iter().any(|effect| effect.clears(name)));
    }

    /// Removes what has expired by `now_ms`.
    pub fn expire(&mut self, now_ms: u64) {
        for entries in self.0.values_mut() {
            entries.retain(|_, value| value.expires_at_ms.is_none_or(|end| now_ms < end));
        }
    }

    /// Applies changes in order.
    pub fn apply(&mut self, mutations: &[Mutation]) {
        for Mutation { name, change } in mutations {
            let entries = self.0.entry(name.clone()).or_default();
            match change {
                Change::Put { subkey, value } => {
                    entries.insert(subkey.clone(), value.clone());
                }
                Change::Delete { subkey } => {
                    entries.remove(subkey);
                }
                Change::Clear => entries.clear(),
            }
        }
    }
}

impl StateAccess for MemoryState {
    fn entry(&mut self, name: &str, subkey: &[u8]) -> Result<Option<&StateValue>, BaseError> {
        Ok(self.0.get(name).and_then(|entries| entries.get(subkey)))
    }

    fn entries(&mut self, name: &str) -> Result<BTreeMap<Payload, StateValue>, FunctionError> {
        Ok(self.0.get(name).cloned().unwrap_or_default())
    }

    fn last(&mut self, name: &str) -> Result<Option<Payload>, BaseError> {
        Ok(self.0.get(name).and_then(|entries| entries.keys().next_back().cloned()))
    }
}

/// A `Directory` for tests, which reports every function type and egress as existing.
pub struct AcceptAllDirectory {
    pub has_operations: bool,
}

impl Directory for AcceptAllDirectory {
    fn binds_function(&self, _: &TypeName) -> bool {
        true
    }

    fn has_egress(&self, _: &TypeName) -> bool {
        true
    }

    fn has_operation(&self, _: &TypeName) -> bool {
        self.has_operations
    }
}

/// A function that ignores every message, for tests of the runtime.
#[doc(hidden)]
pub struct Nothing;

impl StatefulFunction for Nothing {
    fn invoke(&mut self, _: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn door(context: &mut Context<'_>, event: String) -> Result<(), FunctionError> {
        let own = context.self_address().clone();
        match event.as_str() {
            "open" => context.send_after_with_token(MINUTE, own, "timeout", "alarm"),
            "closed" => context.cancel("alarm"),
            _ => context.egress(&TypeName::from_static("home/alarms"), own.id()),
        }
    }

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn an_overdue_timer_can_be_cancelled_and_replaced_until_its_call() {
        let mut harness = Harness::of(door);
        let address = |id| Address::new(TypeName::from_static("home/door"), id).unwrap();
        for id in ["cancelled", "replaced", "kept"] {
            harness.invoke(&address(id), "open").unwrap();
        }
        assert!(harness.advance_windows(2 * MINUTE).unwrap().is_empty());
        harness.invoke(&address("cancelled"), "closed").unwrap();
        harness.invoke(&address("replaced"), "open").unwrap();
        for (time, expected) in [(Duration::ZERO, "kept"), (MINUTE, "replaced")] {
            let alarms = harness.advance_timers(time).unwrap().egress;
            let ids: Vec<String> = alarms.iter().map(|alarm| alarm.value.get().unwrap()).collect();
            assert_eq!(ids, [expected]);
        }
    }
}
