//! A target id written as text: fixed (`hall`), or with captures and JSON fields (`"{room}/{/sensor/id}"`).

use fogfun_core::limits::ID_BYTES_MAX;
use fogfun_mqtt::config::{IdPart, PayloadFormat, TopicPattern};

use crate::error::{ErrorCollector, help_or};
use crate::fields;
use crate::yaml::Yaml;

/// Parses literal text, and capture names or JSON pointers in braces. `format` is `None` if the topic's
/// `format` key has an error.
pub(super) fn read(
    node: &Yaml,
    pattern: &TopicPattern,
    format: Option<PayloadFormat>,
    errors: &mut ErrorCollector,
) -> Option<Vec<IdPart>> {
    let text = fields::text(node, errors)?;
    if !text.contains('{') {
        check_fixed(node, text, pattern, errors);
    }
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some((before, behind)) = rest.split_once('{') {
        let Some((name, behind)) = behind.split_once('}') else {
            return errors.reject(node.place, format!("`{text}` has a brace that is not closed"), None);
        };
        let part = if name.starts_with('/') {
            IdPart::JsonPointer(json_pointer(node, name, format, errors)?)
        } else {
            IdPart::Capture(capture(node, name, pattern, errors)?)
        };
        parts.extend([IdPart::Text(before.to_owned()), part]);
        rest = behind;
    }
    parts.push(IdPart::Text(rest.to_owned()));
    parts.retain(|part| *part != IdPart::Text(String::new()));
    Some(parts)
}

/// Rejects a fixed id that looks like forgotten braces, which would merge the states of all devices.
fn check_fixed(node: &Yaml, id: &str, pattern: &TopicPattern, errors: &mut ErrorCollector) {
    let remedy = if pattern.capture_names().any(|capture| capture == id) {
        Some("for a fixed id, rename the capture")
    } else {
        id.starts_with('/').then_some("a fixed id cannot begin with `/`")
    };
    if let Some(remedy) = remedy {
        let message = format!("without braces, all records of this topic would go to the one id `{id}`");
        errors.add(node.place, message, format!("did you mean `\"{{{id}}}\"`? Otherwise: {remedy}"));
    } else if id.len() > ID_BYTES_MAX {
        let message = format!("an id may have at most {ID_BYTES_MAX} bytes, but this one has {}", id.len());
        errors.add(node.place, message, None);
    }
}

/// Checks that the topic has the capture `name`.
pub(super) fn capture(
    node: &Yaml,
    name: &str,
    pattern: &TopicPattern,
    errors: &mut ErrorCollector,
) -> Option<String> {
    let names: Vec<&str> = pattern.capture_names().collect();
    if names.contains(&name) {
        return Some(name.to_owned());
    }
    let message = format!("the topic `{}` has no capture `{name}`", pattern.text);
    let remedy = format!("write `{{{name}}}` as one level of the topic");
    errors.reject(node.place, message, help_or(name, &names, &remedy))
}

/// Checks a JSON pointer (RFC 6901); `""` is the whole document.
pub(super) fn json_pointer(
    node: &Yaml,
    pointer: &str,
    format: Option<PayloadFormat>,
    errors: &mut ErrorCollector,
) -> Option<String> {
    let escapes_end_well = pointer.split('~').skip(1).all(|behind| behind.starts_with(['0', '1']));
    if !(pointer.is_empty() || pointer.starts_with('/')) || !escapes_end_well {
        let message = format!("`{pointer}` is not a JSON pointer");
        let help = format!(
            "for example `/{}`; `~0` stands for `~` and `~1` for `/`",
            pointer.replace(['~', '.', '$', '/'], "")
        );
        return errors.reject(node.place, message, help);
    }
    if format.is_some_and(|format| format != PayloadFormat::Json) {
        return errors.reject(node.place, "a JSON pointer needs `format: json`", None);
    }
    Some(pointer.to_owned())
}
