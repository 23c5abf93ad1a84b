//! The possible values of a field that is a bool, an `Enum` or a `Literal`.
//!
//! They come from the field's type in the declarations, which Python and Rust write alike: see
//! `src/objects/shape.rs`.

use serde_json::Value;

use super::{Declarations, Field};
use crate::value::json::JSON_TYPENAME;
use crate::value::{Builtin, Value as _};

#[derive(Debug)]
pub struct Choice {
    /// The name that the page shows, such as `yes`, `COMFORT` or `None`.
    pub label: String,
    pub value: Value,
    /// The stored value as text, which also corrects the field to it.
    pub text: String,
}

impl Declarations {
    /// Returns the possible values of a field, or `None` if its type has no choices.
    pub fn choices(&self, function_type: &str, field: &Field) -> Option<Vec<Choice>> {
        // The declarations do not have the stored form of other values, such as bytes.
        if field.typename != JSON_TYPENAME && Builtin::decode(&field.typename, &[]).is_none() {
            return None;
        }

        let shape = self.shape(function_type, field);
        let is_optional = shape[0] == "optional";
        let (kind, parts) = if is_optional { &shape[1] } else { shape }.as_array()?.split_first()?;

        let mut choices = Vec::new();
        let mut add = |label: String, value: &Value| choices.push(Choice::new(field, label, value));
        match kind.as_str()? {
            "bool" => {
                add("no".to_owned(), &Value::Bool(false));
                add("yes".to_owned(), &Value::Bool(true));
            }
            "choice" => parts.iter().for_each(|value| add(label_of(value), value)),
            "enum" => parts.iter().for_each(|member| add(label_of(&member[0]), &member[1])),
            _ => return None,
        }

        if self.allows_none(function_type, field) && choices.iter().all(|choice| !choice.value.is_null()) {
            choices.push(Choice::new(field, label_of(&Value::Null), &Value::Null));
        }
        Some(choices)
    }

    pub fn allows_none(&self, function_type: &str, field: &Field) -> bool {
        // The declared type leaves out a `None` that is the default.
        self.shape(function_type, field)[0] == "optional" || field.default.is_none()
    }

    /// If the field is a list of `NamedTuple`s, returns the names of their items, which are not stored.
    pub fn item_names(&self, function_type: &str, field: &Field) -> Option<Vec<&str>> {
        let shape = &self.classes[function_type]["fields"][field.state.as_str()]["named_type"];
        let list = if shape[0] == "optional" { &shape[1] } else { shape };
        let (_, items) = list[1].as_array()?.split_first()?;
        items.iter().map(|item| if item[0] == "named" { item[1].as_str() } else { None }).collect()
    }

    fn shape(&self, function_type: &str, field: &Field) -> &Value {
        &self.classes[function_type]["fields"][field.state.as_str()]["type"]
    }
}

impl Choice {
    fn new(field: &Field, label: String, value: &Value) -> Self {
        let text = match value {
            Value::String(text) if field.typename == String::TYPENAME => text.clone(),
            _ => value.to_string(),
        };
        Self { label, value: value.clone(), text }
    }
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
    use serde_json::json;

    use super::*;

    /// Each choice as `label=text`. `default` is `None` if the field is empty by default.
    fn choices(shape: &Value, typename: &str, default: Option<&str>) -> Option<String> {
        let classes = json!({ "a/f": { "fields": { "x": { "type": shape } } } });
        let declared = Declarations { classes, ..Declarations::default() };
        let default = default.map(str::to_owned);
        let field = Field { state: "x".into(), typename: typename.into(), default, ..Field::default() };
        let told = |choice: &Choice| format!("{}={}", choice.label, choice.text);
        Some(declared.choices("a/f", &field)?.iter().map(told).collect::<Vec<_>>().join(" "))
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
