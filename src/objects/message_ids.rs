//! Turns `message_id = "…"` and `remembered` of an `#[on]` into the `messageId` of its topic.
//!
//! `src/python/fogfun/_classes/message_ids.py` does the same for Python.

use fogfun_core::limits::MESSAGE_IDS_REMEMBERED_MAX;
use serde_json::{Value, json};

use crate::shape::{Shape, Structs};

/// Rewrites the entry of a topic, which has the keys of the attribute. `reads_json` says whether the method
/// can take a JSON payload.
///
/// # Errors
/// Returns the user's mistake with its remedy.
pub(crate) fn expand_message_id(entry: &mut Value, reads_json: bool) -> Result<(), String> {
    let remembered = entry.as_object_mut().and_then(|keys| keys.remove("remembered"));
    let key = match &entry["messageId"] {
        Value::String(key) => key,
        // The node checks the form of module.yaml, as in `message_id(property = "n")`.
        Value::Null | Value::Object(_) if remembered.is_none() => return Ok(()),
        Value::Null | Value::Object(_) => {
            return Err("`remembered` counts message ids: add `message_id = \"…\"`".to_owned());
        }
        _ => return Err(NO_KEY.to_owned()),
    };
    let pointer = json_pointer(key)?;

    if entry["id"] == format!("{{{pointer}}}") {
        return Err(format!(
            "`{key}` chooses the object, so each object would get only one record: give `message_id` a key \
             whose value differs in each record"
        ));
    }
    if !reads_json {
        return Err("with `message_id` the payload is JSON: let the method take a struct".to_owned());
    }

    let mut message_id = json!({"jsonPointer": pointer, "scope": "method"});
    if let Some(count) = remembered {
        let max = u64::from(MESSAGE_IDS_REMEMBERED_MAX);
        if count.as_u64().is_none_or(|count| !(1..=max).contains(&count)) {
            return Err(format!("`remembered` must be a whole number from 1 to {max}, not {count}"));
        }
        message_id["remembered"] = count;
    }
    entry["messageId"] = message_id;
    Ok(())
}

/// Returns the keys that a method takes from a payload of this shape, or `None` if it may take any.
pub(crate) fn taken_keys(payload: Option<&Shape>, structs: &Structs) -> Option<Vec<String>> {
    match payload.map(Shape::present) {
        None => Some(Vec::new()),
        Some(Shape::Struct(name)) => Some(structs.get(name)?.keys().cloned().collect()),
        Some(_) => None,
    }
}

fn json_pointer(key: &str) -> Result<String, String> {
    if key.is_empty() {
        return Err(NO_KEY.to_owned());
    }
    if key.contains(['{', '}']) {
        return Err("`message_id` is a JSON key or pointer, not a template: remove the braces".to_owned());
    }
    if key.starts_with('/') {
        return Ok(key.to_owned());
    }
    Ok(format!("/{}", key.replace('~', "~0").replace('/', "~1")))
}

const NO_KEY: &str = "`message_id` needs a JSON key or pointer, such as \"uuid\" or \"/meta/uuid\"";
