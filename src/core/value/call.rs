//! The call of a Python method as text.

use serde_json::Value;

pub const CALL_TYPENAME: &str = "fogfun.types/call";

/// Formats a call as `remind(3, loud=true)`.
pub fn call_text(bytes: &[u8]) -> Option<String> {
    let call = serde_json::from_slice(bytes).ok()?;
    text_of_built_in(&call).or_else(|| text_of_call(&call))
}

/// Describes an operator's request to an object, or the question for a list. The arguments of a `check`
/// request are not shown, because they contain other objects' values.
fn text_of_built_in(call: &Value) -> Option<String> {
    let argument = |name: &str| call["kwargs"][name].as_str();
    Some(match call["method"].as_str()?.strip_prefix("fogfun.")? {
        "correct" => format!("set {} to {}", argument("state")?, argument("text").unwrap_or("None")),
        "import" => text_of_import(&call["kwargs"]["values"]),
        "check" => "check the rows of a table".to_owned(),
        "refresh" => "publish fields again".to_owned(),
        "announce" => "announce entities".to_owned(),
        "remove" => "remove the object".to_owned(),
        "list" => argument("text")?.to_owned(),
        "call" => {
            let arguments = call["kwargs"]["arguments"].as_object()?.iter();
            let texts = arguments.map(|(name, text)| Some(format!("{name}={}", text.as_str()?)));
            format!("call {}({})", argument("name")?, texts.collect::<Option<Vec<_>>>()?.join(", "))
        }
        _ => return None,
    })
}

/// A single field without a text is reset, as by `state delete`.
fn text_of_import(values: &Value) -> String {
    let mut fields = values.as_object().into_iter().flatten();
    match (fields.next(), fields.next()) {
        (Some((state, Value::Null)), None) => format!("reset {state}"),
        _ => "import a row".to_owned(),
    }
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
