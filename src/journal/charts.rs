//! Charts the numbers, bools and enums of one function instance over time, while its calls are read
//! backwards.
//!
//! A chart has a point wherever the value changes: by a write, by an expiry, or by the removal of the object.
//! A field that is not stored has its default, as long as its object exists. All charts end at the newest
//! call, or at a later expiry. They begin at the oldest call, with the values of the writes before it, or
//! else of the baseline. So does each section after a gap, because the gap may hide any write. A state whose
//! value is unknown there has no line.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_advice::declared_fields::DeclaredField;
use fogfun_core::admin::objects::Kind;
use fogfun_core::admin::{AdminValue, IdCalls, Point, Series, Step, Steps, ended};
use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::{
    EARLIER_VALUES_MAX, JournalEntry, JournalEvent, JournalGap, RecordedCall, RecordedEffect,
};
use fogfun_core::value::{Builtin, Value as _};

use super::chart_line::{ChartLine, ChartPoint, ChartValue};
use super::gaps::GapCollector;

/// The most charts in a reply. Full ones take about 1 MiB together, as the listed calls do.
const CHARTS_MAX: usize = 24;
/// The most states that a reply names because they have no chart.
const UNCHARTED_MAX: usize = 100;
/// A longer value is neither a number nor the name of an enum, and would make a reply large.
const VALUE_BYTES_MAX: usize = 128;

pub(super) struct ChartBuilder {
    /// The time of the newest call.
    newest_ms: Option<u64>,
    /// `None` before the first call.
    beginning: Option<ChartBeginning>,
    /// The time of the oldest call so far that has stored a state. It re-creates a removed object.
    stored_ms: Option<u64>,
    /// The runtime time up to which the journal has all writes of the states that are not in `states` yet.
    known_until_ms: u64,
    /// The end of the oldest gap so far that a call follows.
    resumed_ms: Option<u64>,
    states: Vec<ChartedState>,
    uncharted: BTreeSet<String>,
    gaps: GapCollector,
}

/// The oldest call so far, and what the entries before it say about its object.
struct ChartBeginning {
    time: EntryTime,
    known_until_ms: u64,
    /// The last earlier write of each state. `None` is a delete.
    values: BTreeMap<String, Option<StateValue>>,
    /// Whether the object is known to have existed, so that its other fields had their defaults.
    exists: bool,
    /// Whether a baseline, a removal or a gap has ended the search for earlier writes.
    is_complete: bool,
}

#[derive(Clone, Copy)]
struct EntryTime {
    unix_ms: u64,
    runtime_ms: u64,
}

struct ChartedState {
    name: String,
    kind: ChartKind,
    line: ChartLine,
    /// The value before the oldest write so far, if it is known.
    earlier: Option<ChartValue>,
    /// Set if the state may have had another value before this time, because an unseen write has expired.
    earlier_since_ms: Option<u64>,
    /// Whether the oldest write so far found no stored value.
    was_absent: bool,
    /// The next older write has expired if its expiry is not after this runtime time.
    absent_at_ms: u64,
    /// Whether a gap lies between the line so far and the next older write.
    follows_gap: bool,
    /// The time after a gap from which the value is unknown. It becomes a point if an older one follows.
    unknown_since_ms: Option<u64>,
}

#[derive(Clone, Copy)]
enum ChartKind {
    Number,
    /// A bool or an enum.
    Choice,
}

/// A call's last write of a state that is neither a table nor a list.
struct StateWrite<'a> {
    name: &'a str,
    field: Option<&'a DeclaredField>,
    before: Option<&'a StateValue>,
    /// If false, the call has so many writes that the journal may have left out `before`.
    is_before_known: bool,
    after: Option<&'a StateValue>,
}

impl ChartBuilder {
    /// `until_runtime_ms` is the end of the queried period.
    pub(super) fn new(until_runtime_ms: u64) -> Self {
        Self {
            newest_ms: None,
            beginning: None,
            stored_ms: None,
            known_until_ms: until_runtime_ms,
            resumed_ms: None,
            states: Vec::new(),
            uncharted: BTreeSet::new(),
            gaps: GapCollector::default(),
        }
    }

    /// Handles a gap in the journal, which may hide a call that has changed or renewed a state.
    pub(super) fn add_gap(&mut self, from_unix_ms: u64, gap: &JournalGap, fields: &[DeclaredField]) {
        // No call lies between the end of the gap and the next call, so the values held since then.
        if let Some(beginning) = &mut self.beginning {
            let idle_ms = beginning.time.unix_ms.saturating_sub(gap.until_unix_ms);
            beginning.time.unix_ms -= idle_ms;
            beginning.time.runtime_ms = beginning.time.runtime_ms.saturating_sub(idle_ms);
            self.begin_section(fields);
        } else if self.resumed_ms.is_some_and(|resumed_ms| gap.until_unix_ms < resumed_ms) {
            // Nothing tells the values between two gaps.
            self.resumed_ms = Some(gap.until_unix_ms);
            self.states.iter_mut().for_each(|state| state.unknown_since_ms = self.resumed_ms);
        }

        self.known_until_ms = 0;
        self.gaps.add(from_unix_ms, gap, 0);
    }

    /// Gives each chart its value at the oldest call so far, which follows a gap or is the oldest of all.
    fn begin_section(&mut self, fields: &[DeclaredField]) {
        let Some(beginning) = self.beginning.take() else { return };
        self.add_first_values(&beginning, fields);

        for state in &mut self.states {
            let field = fields.iter().find(|field| field.state == state.name);
            let default = beginning.exists.then(|| state.kind.value_of(field, None));
            state.begin_section(beginning.time, default);
        }
        self.resumed_ms = Some(beginning.time.unix_ms);
        self.stored_ms = None;
    }

    pub(super) fn lacks_first_values(&self) -> bool {
        self.beginning.as_ref().is_some_and(|beginning| !beginning.is_complete)
    }

    /// Takes the next older baseline, or a call before the charted period.
    pub(super) fn add_earlier(&mut self, entry: &JournalEntry, fields: &[DeclaredField]) {
        let Some(beginning) = self.beginning.as_mut().filter(|beginning| !beginning.is_complete) else {
            return;
        };
        match &entry.event {
            JournalEvent::Call(call) if is_removal(call, fields) => beginning.is_complete = true,
            JournalEvent::Call(call) => {
                for write in last_writes(call, fields) {
                    beginning.add(write.name, write.after);
                }
            }
            JournalEvent::Baseline(baseline) => {
                for state in baseline.states.iter().flatten().filter(|state| state.subkey.is_empty()) {
                    beginning.add(&state.name, Some(&state.value));
                }
                beginning.is_complete = true;
            }
            JournalEvent::Gap(_) => {}
        }
    }

    /// Adds the next older call. `fields` are those of its class.
    pub(super) fn add(&mut self, entry: &JournalEntry, call: &RecordedCall, fields: &[DeclaredField]) {
        if call.omitted_effects.is_some() {
            return;
        }

        self.newest_ms.get_or_insert(entry.unix_ms);
        let time = EntryTime { unix_ms: entry.unix_ms, runtime_ms: entry.runtime_ms() };
        self.beginning = Some(ChartBeginning {
            time,
            known_until_ms: self.known_until_ms,
            values: BTreeMap::new(),
            exists: false,
            is_complete: false,
        });

        let writes = last_writes(call, fields);
        let is_removal = is_removal(call, fields);
        for write in &writes {
            self.add_write(time, write, is_removal);
        }

        if is_removal {
            self.stored_ms = None;
        } else if writes.iter().any(|write| write.after.is_some()) {
            self.stored_ms = Some(entry.unix_ms);
        }
    }

    fn add_write(&mut self, time: EntryTime, write: &StateWrite<'_>, is_removal: bool) {
        let end_ms = self.newest_ms.unwrap_or(time.unix_ms);
        let stored_ms = self.stored_ms;
        let Some(state) = self.state_of(write) else { return };
        let kind = state.kind;
        let value = |stored| kind.value_of(write.field, stored);

        let expires_at_ms = write.after.and_then(|after| after.expires_at_ms);
        if let Some(at_ms) = expires_at_ms.filter(|at_ms| *at_ms <= state.absent_at_ms) {
            let unix_ms = time.unix_ms + at_ms.saturating_sub(time.runtime_ms);
            state.add_change(ChartPoint { unix_ms, value: value(None) }, Some(value(write.after)), end_ms);
        }
        if is_removal
            && let Some(unix_ms) = stored_ms
            && !state.skips_default(unix_ms)
        {
            state.add_change(ChartPoint { unix_ms, value: value(None) }, Some(ChartValue::Absent), end_ms);
        }

        let after = if is_removal { ChartValue::Absent } else { value(write.after) };
        let before = write.is_before_known.then(|| value(write.before));
        state.add_change(ChartPoint { unix_ms: time.unix_ms, value: after }, before, end_ms);

        let was_absent = write.is_before_known && write.before.is_none();
        state.was_absent = was_absent;
        state.absent_at_ms = if was_absent { time.runtime_ms } else { 0 };
        state.earlier_since_ms = (was_absent && expires_at_ms.is_some()).then_some(time.unix_ms);
    }

    /// Finds or adds the chart of a written state. Returns `None` if the state gets no chart.
    fn state_of(&mut self, write: &StateWrite<'_>) -> Option<&mut ChartedState> {
        if let Some(position) = self.states.iter().position(|state| state.name == write.name) {
            return self.states.get_mut(position);
        }

        let kind = ChartKind::from_write(write)?;
        if self.states.len() == CHARTS_MAX {
            if self.uncharted.len() < UNCHARTED_MAX {
                self.uncharted.insert(write.name.to_owned());
            }
            return None;
        }
        self.states.push(ChartedState {
            name: write.name.to_owned(),
            kind,
            line: ChartLine::default(),
            earlier: None,
            earlier_since_ms: None,
            was_absent: false,
            absent_at_ms: self.known_until_ms,
            follows_gap: self.resumed_ms.is_some(),
            unknown_since_ms: self.resumed_ms,
        });
        self.states.last_mut()
    }

    /// Begins each chart that does not know its first value with the one from before the period.
    fn add_first_values(&mut self, beginning: &ChartBeginning, fields: &[DeclaredField]) {
        self.known_until_ms = beginning.known_until_ms;
        for (name, value) in &beginning.values {
            let is_alive = value.as_ref().is_some_and(|value| !value.is_expired(beginning.time.runtime_ms));
            let expires = value.as_ref().is_some_and(|value| value.expires_at_ms.is_some());
            let state = self.states.iter().find(|state| state.name == *name);
            if is_alive && state.is_none_or(|state| state.earlier.is_none() || state.was_absent && expires) {
                let field = fields.iter().find(|field| field.state == *name);
                let write =
                    StateWrite { name, field, before: None, is_before_known: false, after: value.as_ref() };
                self.add_write(beginning.time, &write, false);
            }
        }
        if beginning.exists {
            return;
        }

        // A default begins with the call that created the object.
        for state in self.states.iter_mut().filter(|state| state.was_absent) {
            match self.stored_ms.filter(|created_ms| !state.skips_default(*created_ms)) {
                Some(created_ms) => state.earlier_since_ms = state.earlier_since_ms.or(Some(created_ms)),
                None => state.earlier = None,
            }
        }
    }

    /// Puts the charts into the reply.
    pub(super) fn finish(mut self, fields: &[DeclaredField], found: &mut IdCalls) {
        self.begin_section(fields);

        for ChartedState { name, kind, line, .. } in self.states {
            let points = line.finish().into_iter();
            match kind {
                ChartKind::Number => {
                    found.series.push(Series { name, points: points.map(number_point).collect() })
                }
                ChartKind::Choice => {
                    found.steps.push(Steps { name, points: points.map(choice_point).collect() })
                }
            }
        }
        found.uncharted = self.uncharted.into_iter().collect();
        found.chart_gaps = self.gaps.found;
    }
}

impl ChartBeginning {
    /// Takes the next older write.
    fn add(&mut self, name: &str, value: Option<&StateValue>) {
        self.exists |= value.is_some_and(|value| value.typename != ended::TYPENAME);
        if !self.values.contains_key(name) {
            self.values.insert(name.to_owned(), value.cloned());
        }
    }
}

impl ChartedState {
    /// Whether the call that created the object has set this number. It has then never had its default, which
    /// would stretch the range of a room's temperature down to zero.
    fn skips_default(&self, created_ms: u64) -> bool {
        let is_set_at_once = self.line.oldest().is_some_and(|oldest| oldest.unix_ms == created_ms);
        matches!(self.kind, ChartKind::Number) && is_set_at_once
    }

    /// Adds an older write, expiry or removal, which has replaced the value `before`. The chart ends at
    /// `end_ms`, unless its newest change is later.
    fn add_change(&mut self, point: ChartPoint, before: Option<ChartValue>, end_ms: u64) {
        if self.line.oldest().is_none() {
            let value =
                if self.unknown_since_ms.is_some() { ChartValue::Absent } else { point.value.clone() };
            self.line.add(ChartPoint { unix_ms: end_ms.max(point.unix_ms), value });
        }

        self.add_point(point);
        self.earlier = before;
        self.follows_gap = false;
    }

    fn add_point(&mut self, point: ChartPoint) {
        if let Some(unix_ms) = self.unknown_since_ms.take() {
            self.line.add(ChartPoint { unix_ms, value: ChartValue::Absent });
        }

        // The journal has missed the switch if it lies in a gap, or if the next write kept another value.
        let is_unrecorded =
            |next: &ChartPoint| self.follows_gap || self.earlier.as_ref() == Some(&next.value);
        let precedes_unrecorded_switch =
            self.line.oldest().is_some_and(|next| next.value != point.value && is_unrecorded(next));
        self.line.add(point);
        if precedes_unrecorded_switch {
            self.line.mark_last_seen();
        }
    }

    /// Adds the value at the first call of a section. `default` is that of a state which is known not to be
    /// stored.
    fn begin_section(&mut self, time: EntryTime, default: Option<ChartValue>) {
        let first = if self.follows_gap { default } else { self.earlier.take() };
        let unix_ms = self.earlier_since_ms.take().unwrap_or(time.unix_ms);
        if let Some(value) = first {
            self.add_point(ChartPoint { unix_ms, value });
        }
        if self.line.oldest().is_some_and(|oldest| oldest.unix_ms > time.unix_ms) {
            self.unknown_since_ms = Some(time.unix_ms);
        }

        self.follows_gap = true;
        self.was_absent = false;
        self.absent_at_ms = self.absent_at_ms.min(time.runtime_ms);
    }
}

impl ChartKind {
    fn from_write(write: &StateWrite<'_>) -> Option<Self> {
        let mut values = write.before.into_iter().chain(write.after).peekable();
        // A removal also deletes the states that were never stored.
        let has_default = write.field.is_some_and(|field| field.default.is_some());
        if values.peek().is_none() && !has_default {
            return None;
        }

        let has_choices = write.field.is_some_and(|field| !field.choices.is_empty());
        if has_choices || values.clone().any(|value| value.typename == bool::TYPENAME) {
            return Some(Self::Choice);
        }
        let mut values = values.chain(write.field.and_then(|field| field.default.as_ref()));
        values.any(|value| number_of(write.field, value).is_some()).then_some(Self::Number)
    }

    fn value_of(self, field: Option<&DeclaredField>, stored: Option<&StateValue>) -> ChartValue {
        let state = stored.or(field.and_then(|field| field.default.as_ref()));
        match (self, state.filter(|state| state.value.len() <= VALUE_BYTES_MAX)) {
            (_, None) => ChartValue::Absent,
            (Self::Number, Some(state)) => {
                number_of(field, state).map_or(ChartValue::Absent, ChartValue::Number)
            }
            (Self::Choice, Some(state)) => ChartValue::Choice(AdminValue::new(&state.typename, &state.value)),
        }
    }
}

fn last_writes<'a>(call: &'a RecordedCall, fields: &'a [DeclaredField]) -> Vec<StateWrite<'a>> {
    let mut writes = Vec::<StateWrite<'a>>::new();
    for (position, effect) in call.effects().iter().enumerate().rev() {
        let RecordedEffect::State { name, subkey, before, after } = effect else { continue };
        let is_entry = subkey.as_ref().is_some_and(|subkey| !subkey.is_empty());
        if is_entry || writes.iter().any(|later| later.name == name) {
            continue;
        }
        writes.push(StateWrite {
            name,
            field: fields.iter().find(|field| field.state == *name),
            before: before.as_ref(),
            is_before_known: before.is_some() || position < EARLIER_VALUES_MAX,
            after: after.as_ref(),
        });
    }
    writes.reverse();
    writes
}

/// Whether the call removes its object. Such a call deletes each field, whether it is stored or not.
fn is_removal(call: &RecordedCall, fields: &[DeclaredField]) -> bool {
    let is_deleted = |field: &DeclaredField| {
        let mut values = call.effects().iter().filter_map(|effect| match effect {
            RecordedEffect::State { name, after, .. } if *name == field.state => Some(after),
            _ => None,
        });
        values.next_back().is_some_and(Option::is_none)
    };
    !fields.is_empty() && fields.iter().all(is_deleted)
}

/// Returns `None` unless the value is a finite number. A text of digits is none, except in a `Decimal`.
fn number_of(field: Option<&DeclaredField>, state: &StateValue) -> Option<f64> {
    let kind = field.map(|field| &field.kind);
    let number: f64 = match (Builtin::decode(&state.typename, &state.value), kind) {
        (Some(Ok(Builtin::Text(text))), Some(Kind::Decimal)) => text.parse().ok()?,
        (Some(Ok(Builtin::Text(_)) | Err(_)), _) | (None, Some(Kind::Bytes)) => return None,
        (Some(Ok(builtin)), _) => builtin.to_string().parse().ok()?,
        (None, Some(Kind::Decimal)) => str::from_utf8(&state.value).ok()?.trim_matches('"').parse().ok()?,
        (None, _) => serde_json::from_slice(&state.value).ok()?,
    };
    number.is_finite().then_some(number)
}

fn number_point(ChartPoint { unix_ms, value }: ChartPoint) -> Point {
    Point { unix_ms, number: value.number().map(|number| number.to_string()) }
}

fn choice_point(ChartPoint { unix_ms, value }: ChartPoint) -> Step {
    match value {
        ChartValue::Choice(value) => Step { unix_ms, value: Some(value) },
        ChartValue::Absent | ChartValue::Number(_) => Step { unix_ms, value: None },
    }
}
