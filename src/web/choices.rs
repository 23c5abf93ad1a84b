//! The possible values of a field that is a bool, an `Enum` or a `Literal`.
//!
//! They come from the field's type in the declarations, which Python and Rust write alike: see
//! `src/objects/shape.rs`.

use std::collections::BTreeMap;

use fogfun_advice::table::default_of;
use fogfun_core::admin::AdminValue;
use fogfun_core::admin::objects::{Declarations, Field};
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::{Builtin, Value as _};
use serde_json::{Value, json};

/// Returns each possible value with its `label`, and with the `text` that corrects the field to it. Returns
/// `None` for a field of any other type.
pub fn choices_of(declared: &Declarations, function_type: &str, field: &Field) -> Option<Vec<Value>> {
    // The declarations do not have the stored form of other values, such as bytes.
    if field.typename != JSON_TYPENAME && Builtin::decode(&field.typename, &[]).is_none() {
        return None;
    }

    let shape = &declared.classes[function_type]["fields"][&field.state]["type"];
    let is_optional = shape[0] == "optional";
    let (kind, parts) = if is_optional { &shape[1] } else { shape }.as_array()?.split_first()?;
    let mut labelled: Vec<(String, &Value)> = match kind.as_str()? {
        "bool" => vec![("no".to_owned(), &Value::Bool(false)), ("yes".to_owned(), &Value::Bool(true))],
        "choice" => parts.iter().map(|value| (label_of(value), value)).collect(),
        "enum" => parts.iter().map(|member| (label_of(&member[0]), &member[1])).collect(),
        _ => return None,
    };

    // The declared type leaves out a `None` that is the default.
    let allows_none = is_optional || field.default.is_none();
    if allows_none && labelled.iter().all(|(_, value)| !value.is_null()) {
        labelled.push((label_of(&Value::Null), &Value::Null));
    }

    let choice = |(label, value): (String, &Value)| {
        let text = match value {
            Value::String(text) if field.typename == String::TYPENAME => text.clone(),
            _ => value.to_string(),
        };
        json!({ "label": label, "value": value, "text": text })
    };
    Some(labelled.into_iter().map(choice).collect())
}

/// Returns the state names of a class's fields that have choices, each with its default.
pub fn stepped_states(declared: &Declarations, function_type: &str) -> BTreeMap<String, Option<AdminValue>> {
    let fields = declared.objects.get(function_type).into_iter().flat_map(|class| &class.fields);
    let stepped = fields.filter(|field| choices_of(declared, function_type, field).is_some());
    stepped.map(|field| (field.state.clone(), default_of(field))).collect()
}

fn label_of(value: &Value) -> String {
    match value {
        Value::Null => "None".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each choice as `label=text`. `default` is `None` if the field is empty by default.
    fn choices(shape: &Value, typename: &str, default: Option<&str>) -> Option<String> {
        let classes = json!({ "a/f": { "fields": { "x": { "type": shape } } } });
        let declared = Declarations { classes, ..Declarations::default() };
        let default = default.map(str::to_owned);
        let field = Field { state: "x".into(), typename: typename.into(), default, ..Field::default() };
        let told = |it: &Value| format!("{}={}", it["label"].as_str().unwrap(), it["text"].as_str().unwrap());
        Some(choices_of(&declared, "a/f", &field)?.iter().map(told).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_choice_has_the_text_that_its_field_reads_and_none_only_where_it_is_allowed() {
        let modes = json!(["enum", ["ECO", "eco"], ["OFF", "off"]]);
        for (shape, typename, default, expected) in [
            (json!(["bool"]), bool::TYPENAME, Some(""), "no=false yes=true"),
            (json!(["bool"]), bool::TYPENAME, None, "no=false yes=true None=null"),
            (modes.clone(), String::TYPENAME, Some(""), "ECO=eco OFF=off"),
            (json!(["optional", modes]), JSON_TYPENAME, Some(""), r#"ECO="eco" OFF="off" None=null"#),
            (json!(["choice", 1, 2]), i64::TYPENAME, Some(""), "1=1 2=2"),
            (json!(["optional", ["choice", "a", null]]), JSON_TYPENAME, Some(""), r#"a="a" None=null"#),
        ] {
            assert_eq!(choices(&shape, typename, default).as_deref(), Some(expected));
        }
    }

    #[test]
    fn other_types_have_no_choices() {
        assert_eq!(choices(&json!(["str"]), String::TYPENAME, None), None);
        assert_eq!(choices(&json!(["list", ["bool"]]), JSON_TYPENAME, None), None);
        assert_eq!(choices(&json!(["choice", "b'a'"]), "fogfun.types/bytes", None), None);
        assert_eq!(choices(&Value::Null, bool::TYPENAME, None), None);
    }
}
