//! The call of a Python method as text.

use serde_json::Value;

/// Formats a call as `remind(3, loud=true)`.
pub fn call_text(bytes: &[u8]) -> Option<String> {
    text_of_call(&serde_json::from_slice(bytes).ok()?)
}

pub(crate) fn text_of_call(call: &Value) -> Option<String> {
    let mut arguments = Vec::new();
    for value in call["args"].as_array().into_iter().flatten() {
        arguments.push(value.to_string());
    }
    for (name, value) in call["kwargs"].as_object().into_iter().flatten() {
        arguments.push(format!("{name}={value}"));
    }
    Some(format!("{}({})", call["method"].as_str()?, arguments.join(", ")))
}
