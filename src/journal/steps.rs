//! Charts the bools and enums of one function instance over time, as the points at which they switch.

use std::collections::BTreeMap;

use fogfun_core::admin::{AdminValue, Step, Steps};
use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::{RecordedCall, RecordedEffect};
use fogfun_core::value::Value as _;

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
    /// The fields that have few possible values, by their state names, each with its default.
    declared: BTreeMap<String, Option<AdminValue>>,
    /// The times of the newest and the oldest call so far.
    newest_ms: Option<u64>,
    oldest_ms: u64,
    states: Vec<SteppedState>,
}

struct SteppedState {
    steps: Steps,
    /// The value before the oldest call that wrote the state.
    earlier: Option<AdminValue>,
}

impl StepsBuilder {
    pub(super) fn new(span_ms: u64, declared: BTreeMap<String, Option<AdminValue>>) -> Self {
        Self { bucket_ms: bucket_ms(span_ms), declared, newest_ms: None, oldest_ms: 0, states: Vec::new() }
    }

    /// Adds the bools and enums that a call wrote. Calls must be passed from the newest to the oldest.
    pub(super) fn add(&mut self, unix_ms: u64, call: &RecordedCall) {
        let newest_ms = *self.newest_ms.get_or_insert(unix_ms);
        self.oldest_ms = unix_ms;

        // Only a call's last write of a state counts.
        let mut added = Vec::new();
        for effect in call.effects().iter().rev() {
            let RecordedEffect::State { name, subkey, before, after } = effect else { continue };
            let is_entry = subkey.as_ref().is_some_and(|subkey| !subkey.is_empty());
            let values = || before.iter().chain(after);
            let is_stepped =
                self.declared.contains_key(name) || values().any(|it| it.typename == bool::TYPENAME);
            let is_long = values().any(|it| it.value.len() > VALUE_BYTES_MAX);
            if !is_stepped || is_entry || is_long || added.contains(&name) {
                continue;
            }

            let [before, after] = [before, after].map(|state| self.value_of(name, state.as_ref()));
            let bucket_ms = self.bucket_ms;
            let Some(state) = self.state(name) else { continue };
            let precedes_unrecorded_switch = state.began_without_change() && state.earlier != after;
            if state.steps.points.is_empty() {
                state.steps.points.push(Step { unix_ms: newest_ms, value: after.clone() });
            }
            state.add(Step { unix_ms, value: after }, bucket_ms);
            if precedes_unrecorded_switch {
                state.mark_last_seen();
            }
            state.earlier = before;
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

    /// A field that is not stored has its default.
    fn value_of(&self, name: &str, state: Option<&StateValue>) -> Option<AdminValue> {
        match state {
            Some(state) => Some(AdminValue::new(&state.typename, &state.value)),
            None => self.declared.get(name)?.clone(),
        }
    }

    /// Finds or adds a state. Returns `None` if there are too many.
    fn state(&mut self, name: &str) -> Option<&mut SteppedState> {
        if self.states.len() < SERIES_MAX && self.states.iter().all(|state| state.steps.name != name) {
            let steps = Steps { name: name.to_owned(), points: Vec::new() };
            self.states.push(SteppedState { steps, earlier: None });
        }
        self.states.iter_mut().find(|state| state.steps.name == name)
    }
}

impl SteppedState {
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
