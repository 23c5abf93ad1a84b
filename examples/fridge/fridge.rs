//! The fridge function keeps temperature statistics, and raises an alarm when a fridge stays warm.
//!
//! There is one logical function per fridge, `example/fridge` with the fridge's name as its id. It receives
//! - a reading in degrees Celsius from the ingress, for which it updates and publishes the statistics;
//! - [`StillWarm`], from itself: sent with a delay when the fridge becomes warm, cancelled when it is cold
//!   again. If it arrives, the fridge was warm all that time.
//!
//! Statistics, alarm and timer change together or not at all, and once for every reading, whatever crashes.

use std::time::Duration;

use fogfun::{Context, FunctionError, Handlers, PersistedValue, TypeName, json_value};
use serde::{Deserialize, Serialize};

pub(crate) const FRIDGE: TypeName = TypeName::from_static("example/fridge");

/// Above this many degrees Celsius food spoils.
pub(crate) const WARM_CELSIUS: f64 = 8.0;

const STATISTICS: PersistedValue<Statistics> = PersistedValue::new("statistics");
const WARMTH: PersistedValue<Warmth> = PersistedValue::new("warmth");
const ALARMS: PersistedValue<i64> = PersistedValue::new("alarms");

const STATISTICS_OUT: TypeName = TypeName::from_static("example/statistics");
pub(crate) const ALARMS_OUT: TypeName = TypeName::from_static("example/alarms");
/// The cancellation token of the delayed message. Tokens are scoped to the id.
pub(crate) const TOKEN: &str = "still-warm";

/// The statistics of one fridge, in degrees Celsius.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Statistics {
    pub(crate) count: u64,
    pub(crate) minimum: f64,
    pub(crate) maximum: f64,
    pub(crate) mean: f64,
    pub(crate) last: f64,
}

/// The alarm state of a fridge. No stored value means that it is cold.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Warmth {
    /// [`StillWarm`] is on its way.
    Warm,
    /// The alarm was raised and waits for its all-clear.
    Alarmed,
}

/// The timer that a fridge sends to itself, due when it has been warm for too long.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StillWarm;

json_value!(Statistics, "example/statistics");
json_value!(Warmth, "example/warmth");
json_value!(StillWarm, "example/still-warm");

/// A function that raises an alarm once a fridge has been warm for `patience`, so that a briefly opened door
/// raises none.
pub(crate) fn fridge(patience: Duration) -> Handlers {
    Handlers::new()
        .on(move |context, celsius: f64| on_reading(context, celsius, patience))
        .on(move |context, _: StillWarm| on_still_warm(context, patience))
}

fn on_reading(context: &mut Context<'_>, celsius: f64, patience: Duration) -> Result<(), FunctionError> {
    let mut statistics = STATISTICS.get_or_default(context)?;
    statistics.add(celsius);
    STATISTICS.set(context, statistics.clone())?;
    context.egress(&STATISTICS_OUT, statistics)?;

    match (celsius > WARM_CELSIUS, WARMTH.get(context)?) {
        (true, None) => {
            WARMTH.set(context, Warmth::Warm)?;
            let fridge = context.self_address().clone();
            context.send_after_with_token(patience, fridge, StillWarm, TOKEN)
        }
        (false, Some(Warmth::Warm)) => {
            WARMTH.clear(context)?;
            context.cancel(TOKEN)
        }
        (false, Some(Warmth::Alarmed)) => {
            WARMTH.clear(context)?;
            let alarms = ALARMS.get_or_default(context)?;
            context.egress(&ALARMS_OUT, format!("all clear {alarms}: {celsius} °C"))
        }
        (true, Some(_)) | (false, None) => Ok(()),
    }
}

fn on_still_warm(context: &mut Context<'_>, patience: Duration) -> Result<(), FunctionError> {
    // On Flink, a timer that is already due can no longer be cancelled.
    if WARMTH.get(context)? != Some(Warmth::Warm) {
        return Ok(());
    }

    WARMTH.set(context, Warmth::Alarmed)?;
    let alarms = ALARMS.update(context, |alarms| alarms.unwrap_or(0) + 1)?;
    let celsius = STATISTICS.get_or_default(context)?.last;
    let seconds = patience.as_secs();
    context.egress(&ALARMS_OUT, format!("alarm {alarms}: {celsius} °C, warm for {seconds} s"))
}

impl Statistics {
    fn add(&mut self, celsius: f64) {
        let is_first = self.count == 0;
        self.count += 1;
        self.minimum = if is_first { celsius } else { self.minimum.min(celsius) };
        self.maximum = if is_first { celsius } else { self.maximum.max(celsius) };
        self.mean += (celsius - self.mean) / self.count as f64;
        self.last = celsius;
    }
}
