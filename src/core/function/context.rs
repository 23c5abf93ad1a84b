//! The [`Context`] of an invocation: it reads state and collects effects, which apply when the invocation
//! ends.
//!
//! Invariants:
//! - Effects keep the order in which the function requested them.
//! - An invocation reads its own writes: a read checks staged changes, newest first, before stored state.
//! - An effect that cannot be delivered or stored fails when it is requested, not after the invocation.
//! - In steady state an invocation allocates nothing: names are static, short values inline, buffers reused.
//!
//! Reads scan the staged changes linearly, so n changes cost n² / 2 name comparisons. Typical invocations
//! change a handful of entries.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use smol_str::SmolStr;

use crate::function::effects::{
    Change, DelayedEffect, Effects, Mutation, OperationEffect, StateAccess, StateValue,
};
use crate::function::kinds::{StateKind, StateKinds};
use crate::function::{Expiration, FunctionError, StatefulFunction};
use crate::limits::{DELAY_MS_MAX, SizeLimits, TABLE_KEY_BYTES_MAX, TOKEN_BYTES_MAX, TooLarge};
use crate::support::{DataFeature, DataFeatures};
use crate::value::message::{EgressRecord, Headers, Message};
use crate::value::payload::Payload;
use crate::value::question::Question;
use crate::value::{Address, TypeName};
use crate::value::{TypedValue, UnknownFields};

/// A state write replaces an earlier change of the same entry only if that is among this many latest changes.
/// So a state that is written in a loop becomes one change, and filling a table takes linear time.
const REPLACE_LOOKBACK: usize = 8;
/// The lookback for a state that is not a table or buffer. Chosen: a loop may add to a window for each of a
/// logger's channels.
const VALUE_REPLACE_LOOKBACK: usize = 128;
/// A call keeps repeated changes of a timer until it has made this many changes, because the tests of
/// applications compare their list. Chosen: that many are far below the limit on a call's effects.
const UNMERGED_TIMER_CHANGES_MAX: usize = 256;

/// The functions, egresses and operations that the application binds.
#[doc(hidden)]
pub trait Directory {
    /// Whether a function is bound to this type or to its namespace.
    fn binds_function(&self, function_type: &TypeName) -> bool;

    /// Whether an egress has this name.
    fn has_egress(&self, egress: &TypeName) -> bool;

    /// Whether an operation has this name.
    fn has_operation(&self, operation: &TypeName) -> bool;

    /// The `valueType` with which the records of this topic reach the function.
    fn value_type(&self, _function_type: &TypeName, _topic: &str) -> Option<SmolStr> {
        None
    }

    /// Returns a bound function type with a similar name, to suggest for a misspelt one.
    fn nearest_function(&self, _function_type: &TypeName) -> Option<TypeName> {
        None
    }

    /// Returns an egress with a similar name, to suggest for a misspelt one.
    fn nearest_egress(&self, _egress: &TypeName) -> Option<TypeName> {
        None
    }
}

/// The wall clock of an invocation. The context reads it only if the function asks for the time.
#[doc(hidden)]
pub struct CallClock<'a> {
    pub unix_ms: &'a dyn Fn() -> u64,
    pub zone: &'a TimeZone,
}

/// A function's view of one invocation: its address, caller, time, state and effects.
pub struct Context<'a> {
    self_address: &'a Address,
    caller: Option<&'a Address>,
    headers: Option<&'a Headers>,
    now_ms: u64,
    /// `None` in a context that only collects the effects of a call that ran elsewhere.
    clock: Option<CallClock<'a>>,
    /// Caches the first reading of `clock`, so that the time is constant within the invocation.
    wall_time: OnceCell<Timestamp>,
    effects: &'a mut Effects,
    effects_bytes: usize,
    timer_changes: usize,
    sizes: SizeLimits,
    node_features: Option<DataFeatures>,
    is_of_ended_object: bool,
    state: &'a mut dyn StateAccess,
    directory: &'a dyn Directory,
    /// Which kind of state (value, table or buffer) the function has used each name for. The function object
    /// lends this list to each invocation, to avoid an allocation per call.
    pub(super) kinds: Option<StateKinds>,
    remark: Option<InvocationNote>,
    /// Whether the message is a closed window that a stored removal follows.
    pub(super) is_last_window: bool,
}

/// A function's note on how it handled its message. It appears in the call journal and `fogfun status`, and
/// does not change the call's effects.
#[doc(hidden)]
pub enum InvocationNote {
    /// The function could not decode the answer that it got from `asked`, an egress or a function type.
    Unread { asked: String, reason: String },
    /// The background task (blocking Rust code) named `asked` failed, or did not finish in time.
    Unanswered { asked: String, reason: String },
    /// The function skipped the message, for this reason.
    Skipped(String),
}

impl<'a> Context<'a> {
    /// Creates the context for one invocation of `self_address`. It collects into `effects`, which must be
    /// empty.
    #[must_use]
    #[doc(hidden)]
    pub fn new(
        self_address: &'a Address,
        caller: Option<&'a Address>,
        headers: Option<&'a Headers>,
        now_ms: u64,
        effects: &'a mut Effects,
        state: &'a mut dyn StateAccess,
        directory: &'a dyn Directory,
    ) -> Self {
        assert!(effects.is_empty(), "effects of another invocation");
        Self {
            self_address,
            caller,
            headers,
            now_ms,
            clock: None,
            wall_time: OnceCell::new(),
            effects,
            effects_bytes: 0,
            timer_changes: 0,
            sizes: SizeLimits::DEFAULT,
            node_features: None,
            is_of_ended_object: false,
            state,
            directory,
            kinds: None,
            remark: None,
            is_last_window: false,
        }
    }

    #[must_use]
    #[doc(hidden)]
    pub fn with_clock(self, clock: CallClock<'a>) -> Self {
        Self { clock: Some(clock), ..self }
    }

    #[doc(hidden)]
    pub fn note_unread(&mut self, asked: &str, reason: &str) {
        self.remark = Some(InvocationNote::Unread { asked: asked.to_owned(), reason: reason.to_owned() });
    }

    #[doc(hidden)]
    pub fn note_unanswered(&mut self, asked: &str, reason: &str) {
        self.remark = Some(InvocationNote::Unanswered { asked: asked.to_owned(), reason: reason.to_owned() });
    }

    #[doc(hidden)]
    pub fn note_skipped(&mut self, reason: String) {
        self.remark = Some(InvocationNote::Skipped(reason));
    }

    #[doc(hidden)]
    pub fn take_remark(&mut self) -> Option<InvocationNote> {
        self.remark.take()
    }

    /// The most bytes of one value, with its type name.
    #[must_use]
    #[doc(hidden)]
    pub fn value_bytes_max(&self) -> usize {
        self.sizes.value_bytes
    }

    /// Declares that a node makes this call, and neither Flink nor another caller of a URL.
    #[must_use]
    #[doc(hidden)]
    pub fn on_node(self, features: DataFeatures) -> Self {
        Self { node_features: Some(features), ..self }
    }

    #[cfg(test)]
    pub(super) fn pretend_node(&mut self) {
        self.node_features = Some(DataFeatures::ALL);
    }

    /// Only a node restores short tickets and carried continuations, and lets closed windows overtake.
    #[must_use]
    #[doc(hidden)]
    pub fn is_on_node(&self) -> bool {
        self.node_features.is_some()
    }

    /// Whether the caller is a node, and every board of its cluster understands this feature.
    #[must_use]
    #[doc(hidden)]
    pub fn node_has(&self, feature: DataFeature) -> bool {
        self.node_features.is_some_and(|features| features.has(feature))
    }

    /// Runs a part of this invocation on the states of an ended object. Returns its result and its effects,
    /// which it leaves to the caller.
    #[doc(hidden)]
    pub fn on_other_states<T>(
        &mut self,
        state: &mut dyn StateAccess,
        part: impl FnOnce(&mut Context<'_>) -> T,
    ) -> (T, Effects) {
        let mut effects = Effects::default();
        let Self { self_address, caller, headers, now_ms, directory, sizes, node_features, .. } = *self;
        let mut inner = Context {
            clock: self.clock.as_ref().map(|clock| CallClock { unix_ms: clock.unix_ms, zone: clock.zone }),
            wall_time: OnceCell::from(self.wall_time()),
            sizes,
            node_features,
            is_of_ended_object: true,
            ..Context::new(self_address, caller, headers, now_ms, &mut effects, state, directory)
        };
        let result = part(&mut inner);
        self.remark = inner.remark.take();
        (result, effects)
    }

    /// Takes over the effects of [`on_other_states`](Self::on_other_states), except its changes of state.
    #[doc(hidden)]
    pub fn adopt(&mut self, other: Effects) {
        self.effects.messages.extend(other.messages);
        self.effects.delayed.extend(other.delayed);
        self.effects.egress.extend(other.egress);
        self.effects.operations.extend(other.operations);
    }

    /// Returns the effects so far, for [`restore`](Self::restore).
    #[doc(hidden)]
    pub fn checkpoint(&self) -> (Effects, usize) {
        (self.effects.clone(), self.effects_bytes)
    }

    /// Takes back all effects since a checkpoint.
    #[doc(hidden)]
    pub fn restore(&mut self, (effects, bytes): (Effects, usize)) {
        *self.effects = effects;
        self.effects_bytes = bytes;
    }

    /// Moves the latest record for an egress before all others.
    #[doc(hidden)]
    pub fn move_record_first(&mut self) {
        self.effects.egress.rotate_right(1);
    }

    /// In a long loop, drops the timers or cancellations that the latest one repeats. The token must belong
    /// to this function type alone, because a dropped cancellation frees no token.
    #[doc(hidden)]
    pub fn drop_repeated_timer_changes(&mut self) {
        self.timer_changes += 1;
        if self.timer_changes <= UNMERGED_TIMER_CHANGES_MAX {
            return;
        }

        let Some(latest) = self.effects.delayed.pop() else { return };
        let is_repeated = |it: &mut DelayedEffect| {
            discriminant(it) == discriminant(&latest) && it.token() == latest.token()
        };
        for dropped in self.effects.delayed.extract_if(.., is_repeated) {
            self.effects_bytes -= size_of::<DelayedEffect>();
            if let DelayedEffect::Send { message, .. } = dropped {
                self.effects_bytes -= message.argument.heap_bytes();
            }
        }
        self.effects.delayed.push(latest);
    }

    /// Replaces the default limits by those of the node.
    #[must_use]
    #[doc(hidden)]
    pub fn with_sizes(self, sizes: SizeLimits) -> Self {
        Self { sizes, ..self }
    }

    /// Records which kind of state (value, table or buffer) this name is used for. Fails if the function has
    /// used it for another kind.
    #[inline]
    pub(super) fn note_kind(&mut self, name: &SmolStr, kind: StateKind) -> Result<(), FunctionError> {
        if self.is_of_ended_object && !matches!(kind, StateKind::Value) {
            return Err(FunctionError::terminal(format!(
                "an ended object has no tables and buffers: copy what its last methods need of `{name}` into a \
                 field before `forget()`"
            )));
        }
        match &mut self.kinds {
            Some(kinds) => kinds.note(name, kind),
            None => Ok(()),
        }
    }

    /// Invokes `function` and discards its effects if it fails. After a panic the caller must discard them.
    ///
    /// # Errors
    /// If the function fails.
    pub(crate) fn run<F: StatefulFunction + ?Sized>(
        mut self,
        function: &mut F,
        message: &TypedValue,
    ) -> Result<(), FunctionError> {
        let result = function.invoke(&mut self, message);
        if result.is_err() {
            self.effects.clear();
        }
        result
    }

    /// Sends `value` to `target`. Two messages from here to one address arrive in the order sent.
    ///
    /// # Errors
    /// If no function is bound to the target's type or the value is too long.
    pub fn send(&mut self, target: Address, value: impl Into<TypedValue>) -> Result<(), FunctionError> {
        let message = self.message(target, value.into())?;
        self.effects.messages.push(message);
        Ok(())
    }

    /// Sends `value` to the caller.
    ///
    /// # Errors
    /// If the message has no caller because it came from an ingress; otherwise as [`send`](Self::send).
    pub fn reply(&mut self, value: impl Into<TypedValue>) -> Result<(), FunctionError> {
        let Some(caller) = self.caller else {
            return Err("no caller to reply to: the message came from an ingress".into());
        };
        self.send(caller.clone(), value)
    }

    /// Sends `value` to `target` once `delay` has passed. It waits durably, across restarts; a zero delay is
    /// legal.
    ///
    /// # Errors
    /// If the delay is longer than 100 years; else as [`send`](Self::send).
    pub fn send_after(
        &mut self,
        delay: Duration,
        target: Address,
        value: impl Into<TypedValue>,
    ) -> Result<(), FunctionError> {
        self.delay(delay, target, value.into(), None)
    }

    /// Sends a delayed message that functions with the same id can cancel by `token`. It replaces this
    /// function's pending message with that token. If another function type holds the token at this id, the
    /// invocation fails when its effects are applied.
    ///
    /// # Errors
    /// If the token is empty or too long; else as [`send_after`](Self::send_after).
    pub fn send_after_with_token(
        &mut self,
        delay: Duration,
        target: Address,
        value: impl Into<TypedValue>,
        token: &str,
    ) -> Result<(), FunctionError> {
        let token = checked_token(token)?;
        self.delay(delay, target, value.into(), Some(token))
    }

    /// Sends `value` to `target` at `time`, or at once if that has passed. The time is converted to a delay
    /// from [`now`](Self::now), so later changes of the wall clock do not affect the message.
    ///
    /// # Errors
    /// As [`send_after`](Self::send_after).
    pub fn send_at(
        &mut self,
        time: impl Into<Timestamp>,
        target: Address,
        value: impl Into<TypedValue>,
    ) -> Result<(), FunctionError> {
        self.send_after(self.delay_until(time.into()), target, value)
    }

    /// Sends a message at `time`, as [`send_at`](Self::send_at) does, under a token that cancels or replaces
    /// it.
    ///
    /// # Errors
    /// As [`send_after_with_token`](Self::send_after_with_token).
    pub fn send_at_with_token(
        &mut self,
        time: impl Into<Timestamp>,
        target: Address,
        value: impl Into<TypedValue>,
        token: &str,
    ) -> Result<(), FunctionError> {
        self.send_after_with_token(self.delay_until(time.into()), target, value, token)
    }

    /// Cancels the delayed message with this `token`, if there is one. On a node, a message to the sender
    /// itself can be cancelled until its call begins. Any other message can be cancelled until it enters its
    /// mailbox.
    ///
    /// # Errors
    /// If the token is empty or too long.
    pub fn cancel(&mut self, token: &str) -> Result<(), FunctionError> {
        let token = checked_token(token)?;
        self.account(size_of::<DelayedEffect>())?;
        self.effects.delayed.push(DelayedEffect::Cancel { token });
        Ok(())
    }

    /// Sends `value` out through `egress`, but only once this invocation's effects are durably committed.
    ///
    /// # Errors
    /// If there is no such egress or the value is too long.
    pub fn egress(&mut self, egress: &TypeName, value: impl Into<TypedValue>) -> Result<(), FunctionError> {
        let value = value.into();
        check_size(&value, &self.sizes)?;
        if !self.directory.has_egress(egress) {
            let nearest = self.directory.nearest_egress(egress);
            return Err(unknown("egress", egress, nearest));
        }
        self.account(size_of::<EgressRecord>() + value.heap_bytes())?;
        self.effects.egress.push(EgressRecord { egress: egress.clone(), value });
        Ok(())
    }

    /// Sends `value` to an HTTP egress with `answers: true`, which retries the HTTP request until `timeout`
    /// has passed. This address receives exactly one [`Answer`](crate::Answer), identified by `ticket`. An
    /// [`HttpRequest`](crate::value::HttpRequest) as the value also fills the egress's named placeholders.
    ///
    /// # Errors
    /// If the ticket is longer than 128 bytes, or the timeout is zero or longer than 100 years; else as
    /// [`egress`](Self::egress).
    pub fn ask(
        &mut self,
        egress: &TypeName,
        value: impl Into<TypedValue>,
        ticket: &str,
        timeout: Duration,
    ) -> Result<(), FunctionError> {
        let timeout_ms = u64::try_from(timeout.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        let question = Question::new(ticket, timeout_ms, &value.into());
        self.egress(egress, question.map_err(|error| FunctionError::terminal(error.to_string()))?.to_value())
    }

    /// Starts an async operation once this invocation's effects are durably committed. This address receives
    /// exactly one [`OperationResult`](crate::function::OperationResult), which contains `request`.
    ///
    /// # Errors
    /// If the module binds no such operation or the value is too long.
    pub fn register_operation(
        &mut self,
        operation: &TypeName,
        request: impl Into<TypedValue>,
    ) -> Result<(), FunctionError> {
        let request = request.into();
        // The request must fit the size limit of a value, because the operation's result message will contain
        // it.
        check_size(&request, &self.sizes)?;
        if !self.directory.has_operation(operation) {
            return Err(unknown("operation", operation, None));
        }
        self.account(size_of::<OperationEffect>() + request.heap_bytes())?;
        self.effects.operations.push(OperationEffect { operation: operation.clone(), request });
        Ok(())
    }

    /// The address that is invoked: its id says whose state this is.
    #[must_use]
    pub fn self_address(&self) -> &'a Address {
        self.self_address
    }

    /// The sender of the message; `None` if it came from an ingress.
    #[must_use]
    pub fn caller(&self) -> Option<&'a Address> {
        self.caller
    }

    /// The record's metadata, such as its topic; `None` if the message did not come from an ingress.
    #[must_use]
    pub fn headers(&self) -> Option<&'a Headers> {
        self.headers
    }

    /// Runtime time in milliseconds, not the wall clock. It is monotonic, and constant within an invocation.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// The wall clock at this call, in the module's time zone or else the system's. It is constant within an
    /// invocation. The clock may be set between two invocations, so measure durations with
    /// [`now_ms`](Self::now_ms).
    #[must_use]
    pub fn now(&self) -> ZonedDateTime {
        let zone = self.clock.as_ref().map_or(TimeZone::UTC, |clock| clock.zone.clone());
        self.wall_time().to_zoned_datetime(zone)
    }

    fn wall_time(&self) -> Timestamp {
        *self.wall_time.get_or_init(|| {
            let unix_ms = self.clock.as_ref().map_or(self.now_ms, |clock| (clock.unix_ms)());
            let time = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
            time.unwrap_or(Timestamp::MAX)
        })
    }

    /// The delay until `time`, or zero if that has passed.
    fn delay_until(&self, time: Timestamp) -> Duration {
        Duration::try_from(self.wall_time().duration_until(time)).unwrap_or(Duration::ZERO)
    }

    fn delay(
        &mut self,
        delay: Duration,
        target: Address,
        value: TypedValue,
        token: Option<SmolStr>,
    ) -> Result<(), FunctionError> {
        if delay.as_millis() > u128::from(DELAY_MS_MAX) {
            return Err("a delay is longer than 100 years".into());
        }
        let message = self.message(target, value)?;
        self.account(size_of::<DelayedEffect>() - size_of::<Message>())?;
        self.effects.delayed.push(DelayedEffect::Send { delay, message, token });
        Ok(())
    }

    fn message(&mut self, target: Address, value: TypedValue) -> Result<Message, FunctionError> {
        check_size(&value, &self.sizes)?;
        check_target(self.directory, &target)?;
        self.account(size_of::<Message>() + value.heap_bytes())?;
        Ok(Message { target, caller: Some(self.self_address.clone()), argument: value, headers: None })
    }

    /// Charges an effect to the invocation's size limit. A rejected effect is not charged.
    #[inline]
    fn account(&mut self, bytes: usize) -> Result<(), FunctionError> {
        let effects_bytes = self.effects_bytes + bytes;
        self.sizes.check_effects(effects_bytes).map_err(too_many_effects)?;
        self.effects_bytes = effects_bytes;
        Ok(())
    }
}

/// State access, used by `PersistedValue`, `PersistedTable` and `PersistedAppendingBuffer`.
impl Context<'_> {
    /// The `valueType` that the record's topic has now.
    pub(super) fn value_type_of_topic(&self) -> Option<SmolStr> {
        self.directory.value_type(self.self_address.function_type(), self.headers?.text("topic")?)
    }

    /// Calls `read` with the persisted value `name`, whatever its type, if the value exists.
    #[doc(hidden)]
    #[inline]
    pub fn stored<T>(
        &mut self,
        name: &SmolStr,
        read: impl FnOnce(&StateValue) -> T,
    ) -> Result<Option<T>, FunctionError> {
        self.note_kind(name, StateKind::Value)?;
        self.read(name, &Payload::EMPTY, Expiration::None, |value| Ok(read(value)))
    }

    /// Sets a persisted value of any type, or removes it.
    #[doc(hidden)]
    pub fn store(&mut self, name: &SmolStr, value: Option<TypedValue>) -> Result<(), FunctionError> {
        let Some(TypedValue { typename, value: Some(value), unknown_fields }) = value else {
            return self.stage(name, Change::Delete { subkey: Payload::EMPTY });
        };
        self.put_value(
            name,
            Payload::EMPTY,
            StateValue { typename, value, expires_at_ms: None, unknown_fields },
        )
    }

    /// Whether a table or buffer had an entry before this invocation. This renews no expiration.
    #[doc(hidden)]
    pub fn had_entries(&mut self, name: &str) -> Result<bool, FunctionError> {
        self.state.has_entries(name)
    }

    /// Removes all entries of a table or buffer.
    #[doc(hidden)]
    pub fn clear_entries(&mut self, name: &SmolStr) -> Result<(), FunctionError> {
        self.stage(name, Change::Clear)
    }

    /// Reads one entry, including this invocation's writes.
    pub(crate) fn read<T>(
        &mut self,
        name: &SmolStr,
        subkey: &Payload,
        expiration: Expiration,
        decode: impl FnOnce(&StateValue) -> Result<T, FunctionError>,
    ) -> Result<Option<T>, FunctionError> {
        match staged(&self.effects.mutations, name, subkey) {
            StagedValue::Put(value) => return decode(value).map(Some),
            StagedValue::Gone => return Ok(None),
            StagedValue::Untouched => {}
        }
        let Some(value) = self.state.entry(name, subkey)? else {
            return Ok(None);
        };
        let decoded = decode(value)?;
        if let Some(value) = expiration.read_at(self.now_ms, value) {
            let subkey = subkey.clone();
            self.stage(name, Change::Put { subkey, value })?;
        }
        Ok(Some(decoded))
    }

    /// Reads all entries, including this invocation's writes.
    pub(crate) fn read_all(
        &mut self,
        name: &SmolStr,
        expiration: Expiration,
    ) -> Result<BTreeMap<Payload, StateValue>, FunctionError> {
        let since_clear = after_clear(&self.effects.mutations, name);
        let mut entries = match since_clear {
            Some(_) => BTreeMap::new(),
            None => self.state.entries(name)?,
        };
        for mutation in &self.effects.mutations[since_clear.unwrap_or(0)..] {
            match &mutation.change {
                Change::Put { subkey, value } if mutation.name == *name => {
                    entries.insert(subkey.clone(), value.clone());
                }
                Change::Delete { subkey } if mutation.name == *name => {
                    entries.remove(subkey);
                }
                _ => {}
            }
        }
        for (subkey, value) in &entries {
            if let Some(value) = expiration.read_at(self.now_ms, value) {
                let subkey = subkey.clone();
                self.stage(name, Change::Put { subkey, value })?;
            }
        }
        Ok(entries)
    }

    /// Returns the greatest subkey of a state, including this invocation's writes. It ignores deletes of
    /// single entries, so it suits only appending buffers.
    pub(crate) fn last_subkey(&mut self, name: &SmolStr) -> Result<Option<Payload>, FunctionError> {
        let since_clear = after_clear(&self.effects.mutations, name);
        let last_staged = self.effects.mutations[since_clear.unwrap_or(0)..]
            .iter()
            .filter(|mutation| mutation.name == *name)
            .filter_map(|mutation| match &mutation.change {
                Change::Put { subkey, .. } => Some(subkey),
                Change::Delete { .. } | Change::Clear => None,
            })
            .max()
            .cloned();
        let last_before = match since_clear {
            Some(_) => None,
            None => self.state.last(name)?,
        };
        Ok(last_staged.max(last_before))
    }

    /// Encodes one state entry, and adds its write to the invocation's effects, with a new expiry time.
    pub(crate) fn put(
        &mut self,
        name: &SmolStr,
        subkey: Payload,
        expiration: Expiration,
        typename: &'static str,
        value: Payload,
    ) -> Result<(), FunctionError> {
        let value = StateValue {
            typename: SmolStr::new_static(typename),
            value,
            expires_at_ms: expiration.written_at(self.now_ms),
            unknown_fields: UnknownFields::NONE,
        };
        if subkey.len() > TABLE_KEY_BYTES_MAX {
            return Err(FunctionError::new(format!(
                "a key of table `{name}` is {} bytes long; the limit is {TABLE_KEY_BYTES_MAX}",
                subkey.len()
            )));
        }
        self.put_value(name, subkey, value)
    }

    /// Adds the write of one encoded state entry to the invocation's effects.
    pub(crate) fn put_value(
        &mut self,
        name: &SmolStr,
        subkey: Payload,
        value: StateValue,
    ) -> Result<(), FunctionError> {
        let bytes = value.typename.len() + value.value.len() + value.unknown_fields.bytes().len();
        if let Err(size) = self.sizes.check_value(bytes) {
            return Err(FunctionError::terminal(format!(
                "keep less if you can: a value of state `{name}` is {size}"
            )));
        }
        self.stage(name, Change::Put { subkey, value })
    }

    /// The effects that the invocation has requested so far.
    #[doc(hidden)]
    pub fn effects(&self) -> &Effects {
        self.effects
    }

    /// Whether the invocation has written, sent or scheduled anything so far.
    #[doc(hidden)]
    pub fn has_effects(&self) -> bool {
        !self.effects.is_empty()
    }

    /// Discards all effects of a failed invocation.
    #[doc(hidden)]
    pub fn forget_effects(&mut self) {
        self.effects.clear();
        self.effects_bytes = 0;
    }

    /// Takes back the messages that match, so that they can be sent in another form.
    #[doc(hidden)]
    pub fn take_messages(&mut self, is_taken: impl Fn(&TypedValue) -> bool) -> Vec<TypedValue> {
        let messages = self.effects.messages.extract_if(.., |message| is_taken(&message.argument));
        let taken: Vec<_> = messages.map(|message| message.argument).collect();
        for value in &taken {
            self.effects_bytes -= size_of::<Message>() + value.heap_bytes();
        }
        taken
    }

    /// Adds a state change to the invocation's effects. It replaces a recent change of the same entry.
    pub(crate) fn stage(&mut self, name: &SmolStr, change: Change) -> Result<(), FunctionError> {
        let recent = recent_of_same_entry(&mut self.effects.mutations, name, &change);
        if let Some(mutation) = recent {
            let freed = change_bytes(&mutation.change);
            let effects_bytes = self.effects_bytes + change_bytes(&change) - freed;
            self.sizes.check_effects(effects_bytes).map_err(too_many_effects)?;
            self.effects_bytes = effects_bytes;
            mutation.change = change;
            return Ok(());
        }
        self.account(size_of::<Mutation>() + change_bytes(&change))?;
        let name = name.clone();
        self.effects.mutations.push(Mutation { name, change });
        Ok(())
    }
}

enum StagedValue<'e> {
    Untouched,
    Gone,
    Put(&'e StateValue),
}

fn staged<'e>(mutations: &'e [Mutation], name: &SmolStr, wanted: &Payload) -> StagedValue<'e> {
    for mutation in mutations.iter().rev().filter(|mutation| mutation.name == *name) {
        match &mutation.change {
            Change::Put { subkey, value } if subkey == wanted => return StagedValue::Put(value),
            Change::Delete { subkey } if subkey == wanted => return StagedValue::Gone,
            Change::Clear => return StagedValue::Gone,
            Change::Put { .. } | Change::Delete { .. } => {}
        }
    }
    StagedValue::Untouched
}

/// Finds a recent change that `change` supersedes: of the same entry, with no clear in between.
fn recent_of_same_entry<'e>(
    mutations: &'e mut [Mutation],
    name: &SmolStr,
    change: &Change,
) -> Option<&'e mut Mutation> {
    let is_value = subkey_of(change).is_some_and(|subkey| subkey.is_empty());
    mutations
        .iter_mut()
        .rev()
        .take(if is_value { VALUE_REPLACE_LOOKBACK } else { REPLACE_LOOKBACK })
        .filter(|mutation| mutation.name == *name)
        .take_while(|mutation| mutation.change != Change::Clear)
        .find(|mutation| subkey_of(&mutation.change) == subkey_of(change))
}

/// The index of the first change after the last clear of this state.
fn after_clear(mutations: &[Mutation], name: &SmolStr) -> Option<usize> {
    let cleared = |mutation: &Mutation| mutation.change == Change::Clear && mutation.name == *name;
    mutations.iter().rposition(cleared).map(|at| at + 1)
}

fn subkey_of(change: &Change) -> Option<&Payload> {
    match change {
        Change::Put { subkey, .. } | Change::Delete { subkey } => Some(subkey),
        Change::Clear => None,
    }
}

fn change_bytes(change: &Change) -> usize {
    match change {
        Change::Put { subkey, value } => subkey.heap_bytes() + value.heap_bytes(),
        Change::Delete { subkey } => subkey.heap_bytes(),
        Change::Clear => 0,
    }
}

/// Checks that a function is bound to the target's type. The error suggests a similar name.
pub(crate) fn check_target(directory: &dyn Directory, target: &Address) -> Result<(), FunctionError> {
    let function_type = target.function_type();
    if directory.binds_function(function_type) {
        return Ok(());
    }
    let nearest = directory.nearest_function(function_type);
    Err(unknown("function type", function_type, nearest))
}

/// Checks the value, including its type name, against the size limit.
#[doc(hidden)]
pub fn check_size(value: &TypedValue, sizes: &SizeLimits) -> Result<(), FunctionError> {
    let bytes = value.typename.len() + value.bytes().len() + value.unknown_fields.bytes().len();
    sizes.check_value(bytes).map_err(|size| FunctionError::terminal(format!("a value is {size}")))
}

/// The error of an invocation whose effects have exceeded their limit.
#[doc(hidden)]
#[cold]
pub fn too_many_effects(size: TooLarge) -> FunctionError {
    FunctionError::terminal(format!(
        "the effects of one invocation are at least {size}. Each message and each closed window counts, so split \
         an upload into smaller parts"
    ))
}

fn checked_token(token: &str) -> Result<SmolStr, FunctionError> {
    if token.is_empty() {
        return Err("a cancellation token is empty".into());
    }
    if token.len() > TOKEN_BYTES_MAX {
        return Err(FunctionError::new(format!(
            "a cancellation token is {} bytes long; the limit is {TOKEN_BYTES_MAX}",
            token.len()
        )));
    }
    Ok(token.into())
}

fn unknown(what: &str, name: &TypeName, nearest: Option<TypeName>) -> FunctionError {
    FunctionError::new(match nearest {
        Some(nearest) => format!("unknown {what} `{name}`; did you mean `{nearest}`?"),
        None => format!("unknown {what} `{name}`"),
    })
}

#[cfg(test)]
mod tests;
