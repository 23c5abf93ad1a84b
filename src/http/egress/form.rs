//! Writes a JSON object as the body of a form.
//!
//! | JSON | form |
//! |---|---|
//! | `{"a": "x y", "b": true, "c": null}` | `a=x%20y&b=true` |
//! | `{"a": [1, 2]}` | `a=1&a=2`, as browsers send a choice of several |
//! | `{"a": {"b": 1}, "c": [{"d": 2}]}` | `a[b]=1&c[0][d]=2`, as PHP, Rails and Stripe read it |

use fogfun_core::value::percent::encode_component;
use serde_json::{Map, Value};

/// The value is not a JSON object.
#[derive(Debug, thiserror::Error)]
#[error("`format: form` needs a dictionary as the value")]
pub(super) struct NotAnObject;

/// Encodes a JSON object as a form. Empty input gives an empty form.
pub(super) fn encode(json: &[u8]) -> Result<Vec<u8>, NotAnObject> {
    if json.is_empty() {
        return Ok(Vec::new());
    }
    let object: Map<String, Value> = serde_json::from_slice(json).or(Err(NotAnObject))?;
    let mut form = String::new();
    for (name, value) in &object {
        add(name, value, &mut form);
    }
    Ok(form.into())
}

fn add(name: &str, value: &Value, form: &mut String) {
    match value {
        Value::Null => {}
        Value::Object(fields) => {
            for (key, field) in fields {
                add(&format!("{name}[{key}]"), field, form);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                if item.is_object() || item.is_array() {
                    add(&format!("{name}[{index}]"), item, form);
                } else {
                    add(name, item, form);
                }
            }
        }
        Value::String(text) => add_field(name, text, form),
        Value::Bool(_) | Value::Number(_) => add_field(name, &value.to_string(), form),
    }
}

fn add_field(name: &str, text: &str, form: &mut String) {
    if !form.is_empty() {
        form.push('&');
    }
    form.extend(encode_component(name.as_bytes()));
    form.push('=');
    form.extend(encode_component(text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(json: &str) -> String {
        String::from_utf8(encode(json.as_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn a_text_cannot_add_a_field() {
        assert_eq!(form(r#"{"a&": "x=ü&b", "b": true, "c": null}"#), "a%26=x%3D%C3%BC%26b&b=true");
    }

    #[test]
    fn a_list_repeats_its_name_and_an_object_has_brackets() {
        let encoded = form(r#"{"a": [1, 2], "b": {"c": 1.5}, "d": [{"e": ""}]}"#);
        assert_eq!(encoded.replace("%5B", "[").replace("%5D", "]"), "a=1&a=2&b[c]=1.5&d[0][e]=");
    }

    #[test]
    fn only_an_object_is_a_form() {
        assert!(encode(b"a=1").is_err() && encode(b"[1]").is_err());
        assert_eq!(form(""), "");
    }
}
