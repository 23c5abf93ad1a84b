//! The fields in which two JSON structures differ.

use fogfun_core::admin::{AdminValue, FieldChange};
use serde_json::Value;

/// The most changed fields to return. It is one more than is displayed, so the display can say that there are
/// more.
const FIELDS_MAX: usize = 13;

/// Lists the fields that differ between two JSON values. The list is empty unless both values are objects, or
/// both are arrays.
pub(super) fn changed(before: &[u8], after: &[u8]) -> Vec<FieldChange> {
    let mut changes = Vec::new();
    if let (Ok(before), Ok(after)) = (serde_json::from_slice(before), serde_json::from_slice(after)) {
        compare("", Some(&before), Some(&after), &mut changes);
    }
    changes
}

fn compare(path: &str, before: Option<&Value>, after: Option<&Value>, changes: &mut Vec<FieldChange>) {
    if before == after || changes.len() == FIELDS_MAX {
        return;
    }
    match (before, after) {
        (Some(Value::Object(before)), Some(Value::Object(after))) => {
            for key in before.keys().chain(after.keys().filter(|key| !before.contains_key(*key))) {
                compare(
                    &format!("{path}.{}", AdminValue::beginning(key)),
                    before.get(key),
                    after.get(key),
                    changes,
                );
            }
        }
        (Some(Value::Array(before)), Some(Value::Array(after))) => {
            compare_items(path, before, after, changes)
        }
        _ if path.is_empty() => {}
        _ => {
            let text = |value: &Value| AdminValue::beginning(&value.to_string()).to_owned();
            changes.push(FieldChange {
                path: path.to_owned(),
                before: before.map(text),
                after: after.map(text),
            });
        }
    }
}

/// Compares two arrays. If items were dropped from the front, as in a list of the latest values, the
/// remaining items do not count as changed.
fn compare_items(path: &str, before: &[Value], after: &[Value], changes: &mut Vec<FieldChange>) {
    let is_kept = |dropped: &usize| after.starts_with(&before[*dropped..]);
    let dropped = (0..before.len().min(FIELDS_MAX)).find(is_kept).unwrap_or(0);
    let (gone, before) = before.split_at(dropped);
    for (index, item) in gone.iter().enumerate() {
        compare(&format!("{path}[{index}]"), Some(item), None, changes);
    }
    for index in 0..before.len().max(after.len()) {
        compare(&format!("{path}[{index}]"), before.get(index), after.get(index), changes);
    }
}

#[cfg(test)]
mod tests {
    fn changed(before: &str, after: &str) -> Vec<String> {
        let changes = super::changed(before.as_bytes(), after.as_bytes());
        let text = |value: Option<String>| value.unwrap_or("-".into());
        changes.into_iter().map(|it| format!("{} {} {}", it.path, text(it.before), text(it.after))).collect()
    }

    #[test]
    fn only_the_fields_that_differ_are_named() {
        let before = r#"{"a":1,"b":{"c":[1,2],"d":"x"},"gone":null}"#;
        let after = r#"{"b":{"d":"x","c":[1,3]},"a":1,"new":{"e":1}}"#;
        assert_eq!(changed(before, after), [".b.c[1] 2 3", ".gone null -", r#".new - {"e":1}"#]);
        assert_eq!(changed("[1,2,3]", "[2,3,4]"), ["[0] 1 -", "[2] - 4"]);
        for (before, after) in [("1", "2"), ("[]", "{}"), ("{", "{}"), (r#"{"a":1}"#, r#"{ "a": 1 }"#)] {
            assert_eq!(changed(before, after), [""; 0]);
        }
    }
}
