//! What the view of one id shows of the inside of a state: the last items of a list, and its ended objects.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_advice::value::{parts_with_times, shown, text_of};
use fogfun_core::admin::ended::{self, Ended};
use fogfun_core::admin::{AdminValue, StateEntry};
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::{Builtin, TypedValue};
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// The items of a list, and the ended objects, that the view shows at first.
const LAST_MAX: usize = 10;

/// Whether the entry may be a list, or has ended objects. Its value may be cut.
pub fn is_listed(StateEntry { value, subkey, .. }: &StateEntry) -> bool {
    let is_list = || text_of(value).is_some_and(|text| text.starts_with('['));
    let is_builtin = Builtin::decode(&value.typename, &[]).is_some();
    subkey.is_empty() && (value.typename == ended::TYPENAME || !is_builtin && is_list())
}

/// Adds `items` or `ended` to those states of an id's `answer` whose whole values are in `entries`.
pub fn add(answer: &mut Value, entries: &[StateEntry]) {
    for state in answer["states"].as_array_mut().into_iter().flatten() {
        let Some(StateEntry { value, .. }) = entries.iter().find(|entry| state["name"] == entry.name) else {
            continue;
        };
        if value.typename == ended::TYPENAME {
            state["ended"] = ended_objects(value).into();
        } else {
            state["items"] = last_items(value).into();
        }
    }
}

/// A short list of plain items fits into one line, and needs none.
fn last_items(value: &AdminValue) -> Option<Value> {
    let text = text_of(value)?;
    let items: Vec<&RawValue> = serde_json::from_str(&text).ok()?;
    let is_plain = |item: &&RawValue| !item.get().starts_with(['[', '{']);
    if items.len() <= 8 && items.iter().all(is_plain) {
        return None;
    }

    let last = items.iter().rev().take(LAST_MAX);
    let last: Vec<_> =
        last.map(|item| shown(&AdminValue::short(JSON_TYPENAME, item.get().as_bytes()))).collect();
    Some(json!({ "count": items.len(), "last": last }))
}

/// The newest comes first.
fn ended_objects(value: &AdminValue) -> Vec<Value> {
    let field = |name: &str, value: &TypedValue| json!({ "name": name, "value": shown(&AdminValue::short(&value.typename, value.bytes())) });
    let describe = |object: &Ended| {
        Some(json!({
            "at_ms": object.ended_ms()?,
            "waits_for": { "call_parts": parts_with_times(|time| object.next_step(time)) },
            "states": object.fields().map(|(name, value)| field(name, value)).collect::<Vec<_>>(),
        }))
    };

    let bytes = BASE64_STANDARD.decode(&value.bytes).unwrap_or_default();
    let objects: Vec<_> = ended::objects(&bytes).collect();
    objects.iter().rev().filter_map(describe).take(LAST_MAX).collect()
}
