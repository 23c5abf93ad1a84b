//! Publishes each room's average temperature of the last hour, and whether its thermometer has gone silent.
//!
//! There is one logical function per thermometer, `home/thermostat` with the device's name as its id.
//! Readings come from Zigbee2MQTT, Tasmota and ESPHome as they are. Home Assistant shows average and silence
//! by itself. How to try it is in `README.md`.

use std::time::Duration;

use fogfun::{
    Address, Context, Downstream, ErrorContext, Expiration, FunctionError, Handlers, IngressRecord, Module,
    PersistedTable, PersistedValue, TypeName, json_value,
};
use serde::{Deserialize, Serialize};

const THERMOMETERS: TypeName = TypeName::from_static("home/thermometers");
const THERMOSTAT: TypeName = TypeName::from_static("home/thermostat");
const AVERAGE: TypeName = TypeName::from_static("home/average");
const SILENT: TypeName = TypeName::from_static("home/silent");

const HOUR: Duration = Duration::from_secs(3_600);
/// A thermometer that is silent for this long is broken, or its battery is empty.
const PATIENCE: Duration = Duration::from_secs(30 * 60);
/// Readings within this interval share a table entry, so an hour has 12 entries at any reporting rate.
const SHARE_MS: u64 = 5 * 60 * 1_000;

/// The last hour's readings, by five-minute interval.
const LAST_HOUR: PersistedTable<u64, Share> =
    PersistedTable::with_expiration("hour", Expiration::AfterWrite(HOUR));
const WATCH: PersistedValue<Watch> = PersistedValue::new("watch");

const YAML: &str = include_str!("module.yaml");

fn main() -> std::process::ExitCode {
    fogfun::run(module().specification_embedded(YAML))
}

fn module() -> Module {
    Module::new()
        .bind_router(THERMOMETERS, route)
        .bind(THERMOSTAT, Handlers::new().on(on_json).on(on_reading).on(on_look))
}

/// What Zigbee2MQTT or Tasmota says: JSON with a temperature somewhere in it, or without one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Reading(serde_json::Value);

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Share {
    sum: f64,
    count: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Watch {
    last_ms: u64,
    is_silent: bool,
}

/// The timer that checks whether a reading has arrived meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Look;

json_value!(Reading, "home/reading");
json_value!(Share, "home/share");
json_value!(Watch, "home/watch");
json_value!(Look, "home/look");

impl Reading {
    /// Zigbee2MQTT has `temperature` at the top, Tasmota `Temperature` in the part of the sensor.
    fn celsius(&self) -> Option<f64> {
        let parts = self.0.as_object().into_iter().flat_map(serde_json::Map::values);
        let of_sensors = parts.filter_map(|part| part["Temperature"].as_f64());
        self.0["temperature"].as_f64().into_iter().chain(of_sensors).next()
    }
}

/// The router sends each reading to the function of its device. Lamps and switches report on the same topics,
/// so it drops the records without a temperature, which then cost no invocation.
fn route(record: &IngressRecord, downstream: &mut Downstream<'_>) -> Result<(), FunctionError> {
    if record.value.is::<Reading>() && record.value.get::<Reading>()?.celsius().is_none() {
        return Ok(());
    }
    let device = record.headers.text("capture.id").context("the topic names no device")?;
    downstream.forward(Address::new(THERMOSTAT, device)?, record.value.clone())
}

fn on_json(context: &mut Context<'_>, reading: Reading) -> Result<(), FunctionError> {
    match reading.celsius() {
        Some(celsius) => on_reading(context, celsius),
        None => Ok(()),
    }
}

fn on_reading(context: &mut Context<'_>, celsius: f64) -> Result<(), FunctionError> {
    let now_ms = context.now_ms();
    let share = now_ms / SHARE_MS;
    let mut newest = LAST_HOUR.get(context, &share)?.unwrap_or_default();
    newest = Share { sum: newest.sum + celsius, count: newest.count + 1 };
    LAST_HOUR.set(context, &share, newest)?;

    let all = LAST_HOUR.values(context)?;
    let sum: f64 = all.iter().map(|share| share.sum).sum();
    let count: u32 = all.iter().map(|share| share.count).sum();
    context.egress(&AVERAGE, (sum / f64::from(count) * 100.0).round() / 100.0)?;

    let before = WATCH.get(context)?;
    WATCH.set(context, Watch { last_ms: now_ms, is_silent: false })?;
    if before.is_none_or(|watch| watch.is_silent) {
        context.egress(&SILENT, false)?;
        return look_again(context, PATIENCE);
    }
    Ok(())
}

/// One timer covers many readings: cancelling and sending one per reading would write more.
fn on_look(context: &mut Context<'_>, _: Look) -> Result<(), FunctionError> {
    let Some(watch) = WATCH.get(context)? else { return Ok(()) };
    let quiet = Duration::from_millis(context.now_ms().saturating_sub(watch.last_ms));
    if quiet < PATIENCE {
        return look_again(context, PATIENCE - quiet);
    }
    WATCH.set(context, Watch { is_silent: true, ..watch })?;
    context.egress(&SILENT, true)
}

fn look_again(context: &mut Context<'_>, wait: Duration) -> Result<(), FunctionError> {
    let own = context.self_address().clone();
    context.send_after(wait, own, Look)
}

#[cfg(test)]
mod tests {
    use fogfun::testing::{Outcome, Run, Trouble};

    use super::*;

    const ZIGBEE: &str =
        r#"{"battery":97,"humidity":45.2,"linkquality":105,"pressure":1013,"temperature":21,"voltage":3005}"#;
    const TASMOTA: &str =
        r#"{"Time":"2024-03-01T12:00:00","DS18B20":{"Id":"0316A2795AE7","Temperature":22.5},"TempUnit":"C"}"#;

    fn run() -> Run {
        Run::new(module(), YAML).unwrap().without(Trouble::ClockJump)
    }

    #[test]
    fn each_kind_of_device_is_understood_whatever_crashes() {
        run()
            .publish("zigbee2mqtt/kitchen", ZIGBEE)
            .publish("tele/cellar/SENSOR", TASMOTA)
            .publish("attic/sensor/temperature/state", "19.5")
            .publish("zigbee2mqtt/lamp", r#"{"state":"ON","brightness":254}"#)
            .expect("home/kitchen/average", ["21"])
            .expect("home/cellar/average", ["22.5"])
            .expect("home/attic/average", ["19.5"])
            .expect("home/lamp/average", [""; 0])
            .seeds(0..10)
            .unwrap();
    }

    #[test]
    fn silence_is_told_after_half_an_hour_and_taken_back() {
        run()
            .publish("attic/sensor/temperature/state", "19")
            .wait(Duration::from_secs(20 * 60))
            .publish("attic/sensor/temperature/state", "21")
            .wait(Duration::from_secs(60 * 60))
            .publish("attic/sensor/temperature/state", "20")
            .check(|outcome| match &outcome.texts("home/attic/silent")[..] {
                [first, silent, back, ..] if [first, silent, back] == ["false", "true", "false"] => Ok(()),
                other => Err(format!("{other:?}")),
            })
            .seeds(0..10)
            .unwrap();
    }

    /// Each topic is announced with its first value, once, whatever crashes; unless the broker forgets what
    /// it knew, or Home Assistant restarts.
    #[test]
    fn home_assistant_is_told_of_each_topic_once() {
        let is_told_once = |outcome: &mut Outcome<'_>| {
            let told = outcome.texts("homeassistant/sensor/fogfun/home_kitchen_average/config");
            match &told[..] {
                [only] if only.contains(r#""state_topic":"home/kitchen/average""#) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        };

        let run = run().without(Trouble::LostSession);
        let run = (0..20).fold(run, |run, _| run.publish("zigbee2mqtt/kitchen", ZIGBEE));
        run.check(is_told_once).seeds(0..30).unwrap();
    }
}
