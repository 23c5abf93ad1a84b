//! What a field stores, when it is written, and what a call allocates.

use std::collections::{BTreeMap, HashSet};

use fogfun::function::effects::Effects;
use fogfun::objects::prelude::*;
use fogfun::testing::Harness as OneFunction;
use fogfun::value::message::Message;
use fogfun::{Address, Context, Headers, PersistedValue, StatefulFunction, TypeName, TypedValue};
use serde::{Deserialize, Serialize};

use super::{assert_says, function_of};

#[derive(Default, Serialize, Deserialize)]
struct Month {
    kwh: f64,
}

#[derive(State)]
struct Meter {
    count: u64,
    lowest: f64,
    name: String,
    last: Option<f64>,
    limit: Option<u8>,
    month: Month,
    seen: HashSet<u32>,
}

impl Default for Meter {
    fn default() -> Self {
        let name = "a \"b\"".to_owned();
        let month = Month::default();
        let seen = (0..20).collect();
        Self { count: 0, lowest: f64::INFINITY, name, last: None, limit: Some(5), month, seen }
    }
}

#[function("home/meter")]
impl Meter {
    #[on("count/{id}")]
    fn count(&mut self, step: u64) {
        self.count += step;
    }

    #[on("reading/{id}")]
    fn reading(&mut self, kwh: f64) {
        self.lowest = self.lowest.min(kwh);
        self.month.kwh += kwh / self.lowest;
    }

    #[on("look/{id}")]
    fn look(&self) {}
}

#[derive(Default, State)]
struct Counter {
    count: i64,
    sum: f64,
}

#[function("home/counter")]
impl Counter {
    const OUT: Output<i64> = Output::new("out/{id}");

    #[on("in/{id}")]
    fn reading(&mut self, cx: &mut Cx<Self>, value: f64) {
        self.count += 1;
        self.sum += value;
        cx.publish(Self::OUT, self.count);
        cx.after(super::HOUR, cx.me().off());
    }

    fn off(&self) {}
}

fn record(function_type: TypeName, method: &str, value: impl Into<TypedValue>) -> Message {
    let mut headers = Headers::new();
    headers.push("method", method.as_bytes());
    let target = Address::new(function_type, "a").unwrap();
    Message { target, caller: None, argument: value.into(), headers: Some(headers.into()) }
}

/// A message without headers stores its JSON as `month`, as an earlier version of the code would.
fn meter() -> OneFunction<impl StatefulFunction> {
    let mut object = function_of::<Meter>();
    OneFunction::new(move |context: &mut Context<'_>, message: &TypedValue| match context.headers() {
        Some(_) => object.invoke(context, message),
        None => PersistedValue::new("month").set(context, message.get::<serde_json::Value>()?),
    })
}

fn written(effects: &Effects) -> Vec<&str> {
    effects.mutations.iter().map(|mutation| mutation.name.as_str()).collect()
}

#[test]
fn a_field_has_the_stored_type_of_its_counterpart_in_python() {
    let mut harness = meter();
    let message = record(Meter::NAME, "count", 7_i64);
    harness.deliver(&message).unwrap();
    let states = harness.state(&message.target).clone();
    let types: BTreeMap<&str, &str> = states
        .iter()
        .flat_map(|(name, entries)| entries.values().map(|value| (name.as_str(), value.typename.as_str())))
        .collect();
    let expected = [
        ("count", "io.statefun.types/long"),
        ("limit", "fogfun.types/json"),
        ("lowest", "io.statefun.types/double"),
        ("month", "fogfun.types/json"),
        ("name", "io.statefun.types/string"),
        ("seen", "fogfun.types/json"),
    ];
    assert_eq!(types, BTreeMap::from(expected));
    assert_eq!(harness.value::<String>(&message.target, "name").unwrap().unwrap(), "a \"b\"");

    harness.deliver(&record(Meter::NAME, "count", u64::MAX - 7)).unwrap();
    harness.deliver(&record(Meter::NAME, "reading", 2.5)).unwrap();
    let count = harness.value::<serde_json::Value>(&message.target, "count").unwrap();
    assert_eq!(count, Some(u64::MAX.into()));
    assert_eq!(harness.value::<f64>(&message.target, "lowest").unwrap(), Some(2.5));
}

#[test]
fn only_a_changed_field_is_written_so_an_unknown_key_stays_until_then() {
    let mut harness = meter();
    let look = record(Meter::NAME, "look", "");
    assert!(harness.deliver(&look).unwrap().is_empty());
    harness.invoke(&look.target, serde_json::json!({"kwh": 1, "unknown": 2})).unwrap();
    assert_eq!(written(harness.deliver(&record(Meter::NAME, "count", 1_i64)).unwrap()), ["count"]);
    assert_eq!(written(harness.deliver(&record(Meter::NAME, "count", 0_i64)).unwrap()), [""; 0]);
}

#[test]
fn a_value_that_cannot_be_read_is_neither_stored_nor_overwritten() {
    let mut harness = meter();
    let zero = record(Meter::NAME, "reading", 0.0);
    assert_says(&harness.deliver(&zero).unwrap_err().to_string(), "`month` could not be read back");
    harness.invoke(&zero.target, serde_json::json!({"kwh": "one"})).unwrap();
    let error = harness.deliver(&record(Meter::NAME, "count", 1_i64)).unwrap_err();
    assert_says(&error.to_string(), "the stored value of `month` does not fit its type");
}

#[test]
fn a_counter_with_a_result_and_a_timer_allocates_nothing() {
    let mut object = function_of::<Counter>();
    let mut allocations = 0;
    let mut harness = OneFunction::new(|context: &mut Context<'_>, message: &TypedValue| {
        allocations = allocation_counter::measure(|| object.invoke(context, message).unwrap()).count_total;
        Ok(())
    });
    for _ in 0..3 {
        assert_eq!(harness.deliver(&record(Counter::NAME, "reading", 0.25)).unwrap().egress.len(), 1);
    }
    drop(harness);
    assert_eq!(allocations, 0);
}

#[derive(Default, Serialize, Deserialize)]
struct Log {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lines: Vec<String>,
}

#[derive(Default, State)]
struct Valve {
    #[publish("valve/{id}/litres")]
    litres: u32,
    log: Option<Log>,
}

#[function("home/valve")]
impl Valve {
    #[on("seen/{id}")]
    fn seen(&self) {}

    #[on("clear/{id}")]
    fn clear(&mut self) {
        self.log = Some(Log::default());
    }

    fn poke(&self) {}
}

#[test]
fn with_a_shared_self_only_an_input_creates_an_object() -> Result {
    let mut harness = Harness::new(App::new("home").with::<Valve>())?;
    assert!(harness.send(Valve::of("a").poke())?.published.is_empty());
    assert_eq!(harness.publish("seen/a", "")?.published, [("valve/a/litres", "0")]);
    Ok(())
}

#[test]
fn a_struct_that_skips_a_key_which_it_needs_is_not_stored() -> Result {
    let mut harness = Harness::new(App::new("home").with::<Valve>())?;
    assert_says(&super::failure(harness.publish("clear/a", "")), "`log` could not be read back");
    Ok(())
}
