//! Reads what a device has sent as Python's classes do, after serde has refused it.
//!
//! The [`Shape`] of the wanted type says what each part of the JSON means. A part in another spelling, such
//! as `"ON"` for a bool, is rewritten in the spelling that serde accepts, and serde then reads the whole
//! value again. So a payload that serde accepts at once never gets here, and neither does a stored value.
//!
//! A type without a shape, such as one with `#[serde(flatten)]`, stays strict. `tests/golden/languages.jsonl`
//! holds both languages to the same cases.

use fogfun_core::value::Builtin;
use fogfun_core::value::text::without_bom;
use fogfun_core::value::time_text::{ParsedTime, seconds_to_ns};
use fogfun_core::{Context, TypedValue};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::{Map, Number, Value};
use serde_path_to_error::{Path, Segment};

use crate::encoding::truth_of;
use crate::shape::{Kind, Shape, Structs};

/// What OPC UA and protobuf write in JSON for a number that is not finite.
const NOT_NUMBERS: [&str; 3] = ["NaN", "Infinity", "-Infinity"];
/// From this magnitude on, a float may have lost digits of the number that the device has written.
const EXACT_FLOAT_MAX: f64 = 9_007_199_254_740_992.0;
/// The end of the year 9999. A larger Unix time counts a finer unit than seconds.
const UNIX_SECONDS_MAX: f64 = 253_402_300_799.0;
const NS_PER_SECOND: u32 = 1_000_000_000;

pub(crate) struct JsonNormaliser<'a> {
    structs: &'a Structs,
    /// The zone of a time without an offset.
    zone: TimeZone,
    scope: NormalisationScope,
}

#[derive(PartialEq, Eq)]
enum NormalisationScope {
    Everything,
    /// Only a `Timestamp` is rewritten, so that an operator's mistake in another value stays an error.
    Timestamps,
}

impl<'a> JsonNormaliser<'a> {
    pub(crate) fn new(structs: &'a Structs, context: &Context<'_>) -> Self {
        Self { structs, zone: context.now().time_zone().clone(), scope: NormalisationScope::Everything }
    }

    pub(crate) fn for_timestamps(structs: &'a Structs, context: &Context<'_>) -> Self {
        Self { scope: NormalisationScope::Timestamps, ..Self::new(structs, context) }
    }

    /// Returns the JSON in the spelling that a type of this shape accepts, as far as it has one.
    pub(crate) fn respelled(&self, mut json: Value, shape: &Shape) -> Value {
        self.respell(&mut json, shape);
        json
    }

    fn respell(&self, json: &mut Value, shape: &Shape) {
        match (shape, json) {
            (Shape::Optional(inner), json) if self.is_absent(json, inner) => *json = Value::Null,
            (Shape::Optional(inner), json) => self.respell(json, inner),
            (Shape::Struct(name), Value::Object(fields)) => self.respell_fields(fields, name),
            (Shape::List(shape) | Shape::Set(shape), Value::Array(items)) => {
                items.iter_mut().for_each(|item| self.respell(item, shape));
            }
            (Shape::Map(_, shape), Value::Object(entries)) => {
                entries.values_mut().for_each(|item| self.respell(item, shape));
            }
            (Shape::Tuple(shapes), Value::Array(items)) => {
                items.iter_mut().zip(shapes).for_each(|(item, shape)| self.respell(item, shape));
            }
            // Each variant with content is a struct with its own key, so at most one of them changes it.
            (Shape::Union(variants), json) => variants.iter().for_each(|shape| self.respell(json, shape)),
            (shape, json) => {
                if let Some(other) = self.scalar(json, shape) {
                    *json = other;
                }
            }
        }
    }

    fn respell_fields(&self, fields: &mut Map<String, Value>, name: &str) {
        for (key, attribute) in self.structs.get(name).into_iter().flatten() {
            let Some(field) = fields.get_mut(key) else { continue };
            let has_default = !attribute.is_required && !attribute.shape.is_optional();
            if has_default && self.is_absent(field, &attribute.shape) {
                fields.remove(key);
            } else {
                self.respell(field, &attribute.shape);
            }
        }
    }

    fn is_absent(&self, json: &Value, shape: &Shape) -> bool {
        self.scope == NormalisationScope::Everything && is_no_value(json, shape)
    }

    /// Returns another spelling of a bool, a number, a text or a time; `None` if it needs or has none.
    fn scalar(&self, json: &Value, shape: &Shape) -> Option<Value> {
        if self.scope == NormalisationScope::Timestamps && *shape != Shape::Scalar(Kind::Timestamp) {
            return None;
        }
        if *shape == Shape::Scalar(Kind::CivilDateTime) {
            let time = self.instant_of(json)?;
            return Some(self.zone.to_datetime(time).to_string().into());
        }
        match (shape.kind(), json) {
            (Kind::Bool, Value::String(text)) if let Some(truth) = truth_of(text.trim()) => {
                Some(truth.into())
            }
            (Kind::Bool, _) => match integer_of(json)?.as_u64()? {
                0 => Some(false.into()),
                1 => Some(true.into()),
                _ => None,
            },
            (Kind::Int, _) => integer_of(json).map(Value::Number),
            (Kind::Float, _) => number_of(json).map(Value::Number),
            (Kind::Text | Kind::Choice, Value::Bool(truth)) => Some(truth.to_string().into()),
            (Kind::Text | Kind::Choice, Value::Number(number)) if is_exact(number) => {
                Some(number.to_string().into())
            }
            (Kind::Timestamp, Value::String(text)) if text.parse::<Timestamp>().is_ok() => None,
            (Kind::Timestamp, _) => {
                let time = self.instant_of(json)?;
                Some(time.display_with_offset(self.zone.to_offset(time)).to_string().into())
            }
            _ => None,
        }
    }

    fn instant_of(&self, json: &Value) -> Option<Timestamp> {
        let unix_ns = match json {
            Value::Number(number) => unix_ns_of(number)?,
            Value::String(text) => match (ParsedTime::parse(text)?, number_of(json)) {
                (ParsedTime::Local(time), _) => return self.zone.to_timestamp(time).ok(),
                (ParsedTime::Exact { .. }, Some(number)) => unix_ns_of(&number)?,
                (ParsedTime::Exact { unix_ns }, None) => unix_ns,
            },
            _ => return None,
        };
        Timestamp::from_nanosecond(unix_ns).ok()
    }
}

/// Shows the part of `json` that serde has refused if it is a list, of which serde says only "sequence". The
/// node makes a list of a text that is not UTF-8.
pub(crate) fn list_at(json: &Value, path: &Path) -> String {
    let part = path.iter().try_fold(json, |json, segment| match segment {
        Segment::Seq { index } => json.get(index),
        Segment::Map { key } | Segment::Enum { variant: key } => json.get(key),
        Segment::Unknown => None,
    });
    part.filter(|part| part.is_array()).map_or_else(String::new, |list| format!(": {:.80}", list.to_string()))
}

/// Returns a payload as JSON; `None` if it is binary.
pub(crate) fn json_of_payload(payload: &TypedValue, shape: &Shape) -> Option<Value> {
    match Builtin::decode(&payload.typename, payload.bytes()) {
        Some(Ok(Builtin::Text(text))) => Some(json_of_text(text, shape)),
        Some(built_in) => serde_json::from_str(&built_in.ok()?.to_string()).ok(),
        None => serde_json::from_slice(without_bom(payload.bytes())).ok(),
    }
}

/// Returns a text as JSON. It is parsed only if the wanted type has parts.
pub(crate) fn json_of_text(text: &str, shape: &Shape) -> Value {
    match shape.present() {
        Shape::Scalar(_) | Shape::Choice(_) => text.into(),
        _ => serde_json::from_str(text).unwrap_or_else(|_| text.into()),
    }
}

/// Whether the JSON says "no reading" in a way that a type of this shape cannot read as a value.
fn is_no_value(json: &Value, shape: &Shape) -> bool {
    match (shape, json) {
        (Shape::Any, _) | (Shape::Scalar(Kind::Text), Value::String(_)) => false,
        (Shape::Choice(values), _) if values.contains(json) => false,
        (Shape::Union(variants), _) => variants.iter().all(|variant| is_no_value(json, variant)),
        (_, Value::String(text)) => text.is_empty() || NOT_NUMBERS.contains(&text.as_str()),
        (_, other) => other.is_null(),
    }
}

fn number_of(json: &Value) -> Option<Number> {
    match json {
        Value::Number(number) => Some(number.clone()),
        Value::String(text) => {
            let word = text.trim();
            let integer = word.parse().ok().and_then(Number::from_i128);
            integer.or_else(|| Number::from_f64(word.parse().ok()?))
        }
        _ => None,
    }
}

fn integer_of(json: &Value) -> Option<Number> {
    let number = number_of(json).filter(is_exact)?;
    if !number.is_f64() {
        return Some(number);
    }
    // Rust prints a whole float without a fraction.
    Number::from_i128(number.as_f64()?.to_string().parse().ok()?)
}

fn is_exact(number: &Number) -> bool {
    !number.is_f64() || number.as_f64().is_some_and(|float| float.abs() < EXACT_FLOAT_MAX)
}

/// Reads a Unix time in the coarsest unit, from seconds to nanoseconds, in which it precedes the year 10000.
fn unix_ns_of(number: &Number) -> Option<i128> {
    let seconds_in = |per_second: u32| Some(number.as_f64()? / f64::from(per_second));
    let mut units = [1, 1000, 1_000_000, NS_PER_SECOND].into_iter();
    let per_second =
        units.find(|unit| seconds_in(*unit).is_some_and(|seconds| seconds <= UNIX_SECONDS_MAX))?;
    match number.as_i128() {
        Some(count) => Some(count * i128::from(NS_PER_SECOND / per_second)),
        None => seconds_in(per_second).map(seconds_to_ns),
    }
}
