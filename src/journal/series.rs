//! Charts the numeric states of one function instance over time. Each time bucket (`ChartBucket`) keeps its
//! lowest and its highest value, so that a single spike stays visible in the chart of a week.

use fogfun_core::admin::{Point, Series};
use fogfun_core::journal::{RecordedCall, RecordedEffect};

use super::shown_call::text_of;

pub(super) const SERIES_MAX: usize = 8;
const STEPS_PER_SPAN: u64 = 200;
/// The most time steps per state in a chart. A query without a time span needs this limit, because each of
/// its steps is only a millisecond.
const STEPS_MAX: usize = 500;

pub(super) struct ChartBuilder {
    step_ms: u64,
    /// Each state's name and its time buckets, the newest first.
    states: Vec<(String, Vec<ChartBucket>)>,
}

/// Unix milliseconds and a value.
type Sample = (u64, f64);

struct ChartBucket {
    low: Sample,
    high: Sample,
    /// The last sample in this time step. The state keeps that value until the next step.
    last: Sample,
}

/// The duration of one time bucket in a chart of `span_ms`.
pub(super) fn bucket_ms(span_ms: u64) -> u64 {
    (span_ms / STEPS_PER_SPAN).max(1)
}

impl ChartBuilder {
    pub(super) fn new(span_ms: u64) -> Self {
        Self { step_ms: bucket_ms(span_ms), states: Vec::new() }
    }

    /// Adds the numeric values that a call wrote to the chart. Calls must be passed from the newest to the
    /// oldest.
    pub(super) fn add(&mut self, unix_ms: u64, call: &RecordedCall) {
        for effect in call.effects().iter().rev() {
            if let RecordedEffect::State { name, subkey: Some(subkey), after: Some(state), .. } = effect
                && subkey.is_empty()
                && let Ok(number) = text_of(&state.typename, &state.value).parse::<f64>()
                && number.is_finite()
            {
                self.add_sample(name, (unix_ms, number));
            }
        }
    }

    fn add_sample(&mut self, name: &str, sample: Sample) {
        if self.states.len() < SERIES_MAX && self.states.iter().all(|(known, _)| known != name) {
            self.states.push((name.to_owned(), Vec::new()));
        }
        let Some((_, steps)) = self.states.iter_mut().find(|(known, _)| known == name) else { return };
        if let Some(step) =
            steps.last_mut().filter(|step| step.last.0 / self.step_ms == sample.0 / self.step_ms)
        {
            if sample.1 < step.low.1 {
                step.low = sample;
            }
            if sample.1 > step.high.1 {
                step.high = sample;
            }
        } else if steps.len() < STEPS_MAX {
            steps.push(ChartBucket { low: sample, high: sample, last: sample });
        }
    }

    pub(super) fn finish(self) -> Vec<Series> {
        let mut all = Vec::new();
        for (name, steps) in self.states {
            let mut points = Vec::new();
            for ChartBucket { low, high, last } in steps {
                let samples = if low.0 > high.0 { [last, low, high] } else { [last, high, low] };
                points.extend(samples.map(|(unix_ms, number)| Point { unix_ms, number: number.to_string() }));
            }
            points.dedup();
            all.push(Series { name, points });
        }
        all
    }
}
