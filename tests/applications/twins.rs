//! The objects of tests/system/functions/classes/twins.py, for the tests that compare the two languages.

use fogfun::jiff::Timestamp;
use fogfun::jiff::civil::Date;
use fogfun::objects::prelude::*;
use serde::{Deserialize, Serialize};

fn main() -> std::process::ExitCode {
    let app = App::new("twin").zone("Europe/Berlin");
    fogfun::run(app.with::<Probe>().with::<Meter>().with::<Thermostat>().into())
}

#[derive(Default, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Mode {
    #[default]
    Off,
    Heat,
}

#[derive(Serialize, Deserialize)]
struct Phase {
    watts: f64,
    #[serde(default)]
    volts: i64,
}

/// Reads and writes what the `Decimal` of the crate `rust_decimal` does, and also has no shape.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "serde_json::Value")]
struct Decimal(String);

impl TryFrom<serde_json::Value> for Decimal {
    type Error = &'static str;

    fn try_from(json: serde_json::Value) -> Result<Self, Self::Error> {
        let text = json.as_str().map_or_else(|| json.to_string(), str::to_owned);
        if text.parse().is_ok_and(f64::is_finite) { Ok(Self(text)) } else { Err("invalid decimal") }
    }
}

/// A JSON object whose field `v` has the value.
#[derive(Deserialize)]
struct Keyed<T> {
    v: T,
}

/// Each method stores its argument in the field of that type.
#[derive(Default, State)]
struct Probe {
    #[publish("out/{id}/number", settable)]
    number: Option<f64>,
    #[publish("out/{id}/integer")]
    integer: Option<i64>,
    #[publish("out/{id}/flag", settable)]
    flag: Option<bool>,
    #[publish("out/{id}/text")]
    text: Option<String>,
    #[publish("out/{id}/mode")]
    mode: Option<Mode>,
    #[publish("out/{id}/time")]
    time: Option<Timestamp>,
    #[publish("out/{id}/day")]
    day: Option<Date>,
    #[publish("out/{id}/price")]
    price: Option<Decimal>,
    #[publish("out/{id}/phases")]
    phases: Option<Vec<Phase>>,
    got_none: bool,
    #[publish("done/{id}")]
    is_done: bool,
}

#[function("twin/probe")]
impl Probe {
    #[on("in/number/{id}")]
    fn read_number(&mut self, value: f64) {
        self.number = Some(value);
    }

    #[on("in/optional-number/{id}")]
    fn read_optional_number(&mut self, value: Option<f64>) {
        self.number = value;
        self.got_none = value.is_none();
    }

    #[on("in/integer/{id}")]
    fn read_integer(&mut self, value: i64) {
        self.integer = Some(value);
    }

    #[on("in/optional-integer/{id}")]
    fn read_optional_integer(&mut self, value: Option<i64>) {
        self.integer = value;
        self.got_none = value.is_none();
    }

    #[on("in/flag/{id}")]
    fn read_flag(&mut self, value: bool) {
        self.flag = Some(value);
    }

    #[on("in/optional-flag/{id}")]
    fn read_optional_flag(&mut self, value: Option<bool>) {
        self.flag = value;
        self.got_none = value.is_none();
    }

    #[on("in/text/{id}")]
    fn read_text(&mut self, value: String) {
        self.text = Some(value);
    }

    #[on("in/mode/{id}")]
    fn read_mode(&mut self, value: Mode) {
        self.mode = Some(value);
    }

    #[on("in/time/{id}")]
    fn read_time(&mut self, value: Timestamp) {
        self.time = Some(value);
    }

    #[on("in/day/{id}")]
    fn read_day(&mut self, value: Date) {
        self.day = Some(value);
    }

    #[on("in/price/{id}")]
    fn read_price(&mut self, value: Decimal) {
        self.price = Some(value);
    }

    #[on("in/phases/{id}")]
    fn read_phases(&mut self, value: Vec<Phase>) {
        self.phases = Some(value);
    }

    #[on("in/json-number/{id}")]
    fn read_json_number(&mut self, json: Keyed<f64>) {
        self.read_number(json.v);
    }

    #[on("in/json-optional-number/{id}")]
    fn read_json_optional_number(&mut self, json: Keyed<Option<f64>>) {
        self.read_optional_number(json.v);
    }

    #[on("in/json-integer/{id}")]
    fn read_json_integer(&mut self, json: Keyed<i64>) {
        self.read_integer(json.v);
    }

    #[on("in/json-flag/{id}")]
    fn read_json_flag(&mut self, json: Keyed<bool>) {
        self.read_flag(json.v);
    }

    #[on("in/json-text/{id}")]
    fn read_json_text(&mut self, json: Keyed<String>) {
        self.read_text(json.v);
    }

    #[on("in/json-optional-mode/{id}")]
    fn read_json_optional_mode(&mut self, json: Keyed<Option<Mode>>) {
        self.mode = json.v;
        self.got_none = json.v.is_none();
    }

    #[on("in/json-optional-price/{id}")]
    fn read_json_optional_price(&mut self, json: Keyed<Option<Decimal>>) {
        self.got_none = json.v.is_none();
        self.price = json.v;
    }

    #[on("in/json-time/{id}")]
    fn read_json_time(&mut self, json: Keyed<Timestamp>) {
        self.read_time(json.v);
    }

    #[on("end/{id}")]
    fn end(&mut self) {
        self.is_done = true;
    }
}

#[derive(Deserialize)]
struct Measurement {
    time: String,
    watts: f64,
}

#[derive(Default, State)]
struct Meter {
    #[publish("windows/{id}")]
    report: String,
}

#[function("twin/meter")]
impl Meter {
    const HOURS: Windows = Windows::tumbling("hours", Duration::from_secs(3600))
        .with_lateness(Duration::from_secs(300))
        .with_silence(Duration::from_secs(86_400))
        .weighted();

    #[on("meter/{id}")]
    fn reading(&self, cx: &mut Cx<Self>, measurement: Measurement) -> Result {
        let time = Self::HOURS.parse_time(cx, &measurement.time)?;
        Ok(Self::HOURS.add_at(cx, time, measurement.watts)?)
    }

    #[on_window(Self::HOURS)]
    fn hours(&mut self, hour: Window) {
        let start = hour.start.strftime("%H:%M%z");
        let summary = &hour.value;
        let weighted = hour.weighted_mean.unwrap_or_default();
        let readings = format!("{} {} {}", summary.count, summary.first, summary.last);
        self.report += &format!("[{start} {readings} {:.1} {weighted:.1}]", summary.mean());
    }
}

/// What Zigbee2MQTT publishes for a radiator valve.
#[derive(Deserialize)]
struct Report {
    local_temperature: Option<f64>,
    current_heating_setpoint: Option<f64>,
    system_mode: Option<Mode>,
    window_open: Option<bool>,
    battery: Option<u8>,
    last_seen: Option<Timestamp>,
}

#[derive(Default, State)]
struct Thermostat {
    #[publish("room/{id}/celsius")]
    celsius: Option<f64>,
    #[publish("room/{id}/target")]
    target: Option<f64>,
    #[publish("room/{id}/mode")]
    mode: Mode,
    #[publish("room/{id}/window")]
    is_window_open: bool,
    #[publish("room/{id}/battery")]
    battery: Option<u8>,
    #[publish("room/{id}/seen")]
    seen: Option<i64>,
    is_heating: bool,
    #[publish("room/{id}/reports")]
    reports: i64,
}

#[function("twin/thermostat")]
impl Thermostat {
    const BOILER: Output<bool> = Output::new("room/{id}/boiler");

    #[on("zigbee2mqtt/{id}")]
    fn report(&mut self, cx: &mut Cx<Self>, report: Report) {
        self.reports += 1;
        self.celsius = report.local_temperature.or(self.celsius);
        self.target = report.current_heating_setpoint.or(self.target);
        self.mode = report.system_mode.unwrap_or(self.mode);
        self.is_window_open = report.window_open.unwrap_or(self.is_window_open);
        self.battery = report.battery.or(self.battery);
        self.seen = report.last_seen.map(Timestamp::as_second).or(self.seen);
        let is_cold = self.celsius.zip(self.target).is_some_and(|(celsius, target)| celsius < target);
        let needs_heat = is_cold && self.mode == Mode::Heat && !self.is_window_open;
        if needs_heat != self.is_heating {
            self.is_heating = needs_heat;
            cx.publish(Self::BOILER, needs_heat);
        }
    }
}
