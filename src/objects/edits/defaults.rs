//! Compares the defaults of two fields or attributes, whose types may differ.

use serde_json::Value;

use crate::shape::{Kind, Shape};

/// Reads a declared default. A decimal becomes a number, although it is stored as a text.
pub(super) fn read_default(json: Option<&str>, shape: &Shape) -> Option<Value> {
    let default: Value = serde_json::from_str(json?).ok()?;
    let is_decimal = matches!(shape.present(), Shape::Scalar(Kind::Decimal) | Shape::AnyNumber);
    match default.as_str().map(str::parse::<f64>) {
        Some(Ok(number)) if is_decimal => Some(number.into()),
        _ => Some(default),
    }
}

/// Whether two defaults are the same value. 0 equals 0.0, and `None` equals what is zero or empty.
pub(super) fn are_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.as_f64() == other.as_f64(),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| are_equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let has_equal = |(key, value)| other.get(key).is_some_and(|other| are_equal(value, other));
            one.len() == other.len() && one.iter().all(has_equal)
        }
        (Value::Null, other) | (other, Value::Null) => is_empty(other),
        _ => one == other,
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(truth) => !truth,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
    }
}
