//! Charts the bools and enums of one function instance over time, as the points at which they switch.

use fogfun_core::admin::{AdminValue, Step, Steps};
use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::{JournalEntry, RecordedCall, RecordedEffect};
use fogfun_core::value::Value as _;

use super::declared_fields::DeclaredField;
use super::series::{SERIES_MAX, bucket_ms};

/// The most points in one time bucket. Three show a short pulse, and the value after it.
const POINTS_PER_BUCKET: usize = 3;
/// The most points per state. A query without a time span needs this limit, because each of its buckets is
/// only a millisecond.
const POINTS_MAX: usize = 1_000;
/// A longer value is left out. It is no name of an enum, and would make a reply large.
const VALUE_BYTES_MAX: usize = 128;

pub(super) struct StepsBuilder {
    bucket_ms: u64,
    /// The times of the newest and the oldest call so far.
    newest_ms: Option<u64>,
    oldest_ms: u64,
    /// The runtime time up to which the journal has all writes of the states that are not in `states` yet.
    known_until_ms: u64,
    states: Vec<SteppedState>,
}

struct SteppedState {
    steps: Steps,
    /// The value before the oldest call that wrote the state.
    earlier: Option<AdminValue>,
    /// The next older write has expired if its expiry is not after this runtime time.
    absent_at_ms: u64,
}

impl StepsBuilder {
    /// `until_runtime_ms` is the end of the span.
    pub(super) fn new(span_ms: u64, until_runtime_ms: u64) -> Self {
        Self {
            bucket_ms: bucket_ms(span_ms),
            newest_ms: None,
            oldest_ms: 0,
            known_until_ms: until_runtime_ms,
            states: Vec::new(),
        }
    }

    /// Handles a gap in the journal, which may hide a call that has renewed a state.
    pub(super) fn on_gap(&mut self) {
        self.known_until_ms = 0;
    }

    /// Adds the bools and enums that a call wrote. Calls must be passed from the newest to the oldest.
    /// `field_of` finds the declared field of a state.
    pub(super) fn add<'a>(
        &mut self,
        entry: &JournalEntry,
        call: &RecordedCall,
        field_of: &dyn Fn(&str) -> Option<&'a DeclaredField>,
    ) {
        let newest_ms = *self.newest_ms.get_or_insert(entry.unix_ms);
        self.oldest_ms = entry.unix_ms;

        // Only a call's last write of a state counts.
        let mut added = Vec::new();
        for effect in call.effects().iter().rev() {
            let RecordedEffect::State { name, subkey, before, after } = effect else { continue };
            let is_entry = subkey.as_ref().is_some_and(|subkey| !subkey.is_empty());
            let values = || before.iter().chain(after);
            let field = field_of(name);
            let is_stepped = field.is_some_and(|field| !field.choices.is_empty())
                || values().any(|it| it.typename == bool::TYPENAME);
            let is_long = values().any(|it| it.value.len() > VALUE_BYTES_MAX);
            if !is_stepped || is_entry || is_long || added.contains(&name) {
                continue;
            }

            let bucket_ms = self.bucket_ms;
            let Some(state) = self.state(name) else { continue };
            let expires_at_ms = after.as_ref().and_then(|after| after.expires_at_ms);
            if let Some(at_ms) = expires_at_ms.filter(|at_ms| *at_ms <= state.absent_at_ms) {
                let unix_ms = entry.unix_ms + at_ms.saturating_sub(entry.runtime_ms());
                let expiry = Step { unix_ms, value: value_of(field, None) };
                state.add_write(expiry, value_of(field, after.as_ref()), newest_ms, bucket_ms);
            }

            let write = Step { unix_ms: entry.unix_ms, value: value_of(field, after.as_ref()) };
            state.add_write(write, value_of(field, before.as_ref()), newest_ms, bucket_ms);
            state.absent_at_ms = if before.is_none() { entry.runtime_ms() } else { 0 };
            added.push(name);
        }
    }

    pub(super) fn finish(self) -> Vec<Steps> {
        let mut all = Vec::new();
        for mut state in self.states {
            if let Some(earlier) = state.earlier.take() {
                state.add(Step { unix_ms: self.oldest_ms, value: Some(earlier) }, self.bucket_ms);
            }
            all.push(state.steps);
        }
        all
    }

    /// Finds or adds a state. Returns `None` if there are too many.
    fn state(&mut self, name: &str) -> Option<&mut SteppedState> {
        if self.states.len() < SERIES_MAX && self.states.iter().all(|state| state.steps.name != name) {
            let steps = Steps { name: name.to_owned(), points: Vec::new() };
            self.states.push(SteppedState { steps, earlier: None, absent_at_ms: self.known_until_ms });
        }
        self.states.iter_mut().find(|state| state.steps.name == name)
    }
}

impl SteppedState {
    /// Adds an older write or expiry, which has replaced the value `before`. `newest_ms` is the time of the
    /// newest call.
    fn add_write(&mut self, step: Step, before: Option<AdminValue>, newest_ms: u64, bucket_ms: u64) {
        let precedes_unrecorded_switch = self.began_without_change() && self.earlier != step.value;
        if self.steps.points.is_empty() {
            self.steps.points.push(Step { unix_ms: newest_ms.max(step.unix_ms), value: step.value.clone() });
        }
        self.add(step, bucket_ms);
        if precedes_unrecorded_switch {
            self.mark_last_seen();
        }
        self.earlier = before;
    }

    /// Whether the oldest write so far found the value that it wrote.
    fn began_without_change(&self) -> bool {
        self.steps.points.last().is_some_and(|oldest| oldest.value == self.earlier)
    }

    /// Repeats the oldest point, so that it keeps its time when older writes of its value follow. A repeated
    /// value tells the reader that the switch happened at some time between this point and the next.
    fn mark_last_seen(&mut self) {
        let points = &mut self.steps.points;
        if points.len() < POINTS_MAX {
            points.extend(points.last().cloned());
        }
    }

    /// Adds an older point. The first point stays as it is, because it marks the end of the chart.
    fn add(&mut self, step: Step, bucket_ms: u64) {
        let points = &mut self.steps.points;
        if points.len() == POINTS_MAX {
            return;
        }

        let switches = &mut points[1..];
        let is_in_bucket = |point: &&Step| point.unix_ms / bucket_ms == step.unix_ms / bucket_ms;
        let is_bucket_full = switches.iter().rev().take_while(is_in_bucket).count() >= POINTS_PER_BUCKET;
        match switches.last_mut() {
            Some(last) if last.value == step.value || is_bucket_full => *last = step,
            _ => points.push(step),
        }
    }
}

/// A field that is not stored has its default.
fn value_of(field: Option<&DeclaredField>, state: Option<&StateValue>) -> Option<AdminValue> {
    let state = state.or(field.and_then(|field| field.default.as_ref()))?;
    Some(AdminValue::new(&state.typename, &state.value))
}
