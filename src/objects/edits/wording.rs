//! The words of a warning that differ between Python and Rust: remedies, and the spelling of types.

use serde_json::Value;

use crate::declarations::Language::{self, Python, Rust};
use crate::declarations::{DeclaredField, DeclaredParameter};
use crate::shape::{Attribute, Kind, Shape};

impl Language {
    /// Returns the former name of a Python application if it was renamed. That name is the namespace of its
    /// classes.
    pub(super) fn lost_application<'a>(self, function_type: &'a str, name: &str) -> Option<&'a str> {
        let (namespace, _) = function_type.split_once('/')?;
        (self == Python && namespace != name).then_some(namespace)
    }

    pub(super) fn class(self, name: &str, function_type: &str) -> String {
        match self {
            Python => format!("the class {name}"),
            Rust => format!("the function `{function_type}`"),
        }
    }

    pub(super) fn keep_class(self, function_type: &str) -> String {
        let name = function_type.split_once('/').map_or(function_type, |(_, name)| name);
        match self {
            Python => format!("add `name=\"{name}\"` after `app=app`"),
            Rust => format!("write `#[function(\"{function_type}\")]`"),
        }
    }

    pub(super) fn id(self, id: &str) -> String {
        match self {
            Python => format!("id=\"{id}\""),
            Rust => format!("id = \"{id}\""),
        }
    }

    /// `heir` is the field that has probably taken the place of the one with this state.
    pub(super) fn keep_field(self, state: &str, heir: Option<&DeclaredField>) -> String {
        let name = format!("name={}", Value::from(state));
        match (self, heir.and_then(|heir| heir.renamed_line.as_ref())) {
            (Python, Some(line)) => {
                format!("write `{}`, with `from fogfun import Field`", line.replace("name=…", &name))
            }
            (Python, None) => format!("add `{name}` to the arguments of its `Field`"),
            (Rust, _) => format!("mark it with `#[stored(\"{state}\")]`"),
        }
    }

    pub(super) fn keep_windows(self, state: &str) -> String {
        match self {
            Python => format!("add `name=\"{state}\"` to `on_window`"),
            Rust => format!("give its `Windows` the name \"{state}\""),
        }
    }

    pub(super) fn keep_table(self, state: &str) -> String {
        match self {
            Python => "A class in Python has no tables, so first move the entries into a field".to_owned(),
            Rust => format!("If you have renamed it, give it the name \"{state}\" again"),
        }
    }

    pub(super) fn keep_method(self, stored: &str) -> String {
        match self {
            Python => format!("mark it with `@stored(name=\"{stored}\")`"),
            Rust => format!("mark it with `#[stored(\"{stored}\")]`"),
        }
    }

    pub(super) fn keep_attribute(self, key: &str, heir: Option<&Attribute>) -> String {
        match self {
            Python => keep_key(key, heir.and_then(|heir| heir.renamed_line.as_deref())),
            Rust => format!("mark it with `#[serde(alias = \"{key}\")]`"),
        }
    }

    pub(super) fn keep_parameter(self, key: &str, heir: Option<&DeclaredParameter>) -> String {
        match self {
            Python => keep_key(key, heir.and_then(|heir| heir.renamed_line.as_deref())),
            Rust => format!("name it `{key}` until the old calls have run"),
        }
    }

    pub(super) fn default_of_parameter(self) -> &'static str {
        match self {
            Python => "Give it a default",
            Rust => "Make it an `Option`",
        }
    }

    pub(super) fn default_of_attribute(self) -> &'static str {
        match self {
            Python => "Give it a default",
            Rust => "If it is new, mark it with `#[serde(default)]`",
        }
    }

    /// Returns the warning for a removed attribute. A Python dataclass keeps its stored values, but a Rust
    /// struct erases them.
    pub(super) fn lost_attribute(
        self,
        name: &str,
        key: &str,
        path: &str,
        heir: Option<&Attribute>,
    ) -> String {
        let harm = match self {
            Python => {
                format!("the attribute `{name}` of {path} is gone, so its stored values would not be read")
            }
            Rust => format!(
                "the field `{key}` of {path} is gone, so its stored values would not be read, and the next \
                 change would erase them"
            ),
        };
        format!("{harm}. If you have renamed it, {}", self.keep_attribute(key, heir))
    }

    pub(super) fn type_text(self, shape: &Shape) -> String {
        let of = |shape: &Shape| self.type_text(shape);
        let all = |shapes: &[Shape], separator| shapes.iter().map(of).collect::<Vec<_>>().join(separator);
        match (self, shape) {
            (_, Shape::Struct(name)) => name.split('#').next().unwrap_or_default().to_owned(),
            (_, Shape::Choice(values)) => self.choices_text(values.iter()),
            (_, Shape::Enum(members)) => self.choices_text(members.iter().map(|(_, value)| value)),
            (_, Shape::Union(options)) => all(options, " | "),
            (_, Shape::Tagged(tag)) => format!("an enum with the tag \"{tag}\""),
            (Python, Shape::Any | Shape::AnyNumber) => "Any".to_owned(),
            (Python, Shape::Scalar(kind)) => kind.to_string(),
            (Python, Shape::Optional(item)) => format!("{} | None", of(item)),
            (Python, Shape::List(item) | Shape::Set(item)) => format!("{}[{}]", shape.kind(), of(item)),
            (Python, Shape::Map(key, item)) => format!("dict[{}, {}]", of(key), of(item)),
            (_, Shape::Named { shape, .. }) => self.type_text(shape),
            (Python, Shape::Tuple(items)) => format!("tuple[{}]", all(items, ", ")),
            (Rust, Shape::Any | Shape::AnyNumber) => "any value".to_owned(),
            (Rust, Shape::Scalar(kind)) => rust_name(kind),
            (Rust, Shape::Optional(item)) => format!("Option<{}>", of(item)),
            (Rust, Shape::List(item)) => format!("Vec<{}>", of(item)),
            (Rust, Shape::Set(item)) => format!("Set<{}>", of(item)),
            (Rust, Shape::Map(key, item)) => format!("Map<{}, {}>", of(key), of(item)),
            (Rust, Shape::Tuple(items)) => format!("({})", all(items, ", ")),
        }
    }

    fn choices_text<'a>(self, values: impl Iterator<Item = &'a Value>) -> String {
        let text = |value: &Value| match (self, value) {
            (Python, Value::String(text)) => format!("'{text}'"),
            (Rust, Value::String(text)) => text.clone(),
            (Python, Value::Bool(true)) => "True".to_owned(),
            (Python, Value::Bool(false)) => "False".to_owned(),
            (_, other) => other.to_string(),
        };
        values.map(text).collect::<Vec<_>>().join(" | ")
    }
}

fn keep_key(key: &str, renamed_line: Option<&str>) -> String {
    let key = format!("Key({})", Value::from(key));
    let edit = match renamed_line {
        Some(line) => format!("write `{}`", line.replace("Key(…)", &key)),
        None => format!("annotate its type with `{key}`"),
    };
    format!("{edit}, with `from typing import Annotated` and `from fogfun import Key`")
}

fn rust_name(kind: &Kind) -> String {
    let name = match kind {
        Kind::Int => "i64",
        Kind::Float => "f64",
        Kind::Text => "String",
        Kind::Date => "Date",
        Kind::Time => "Time",
        Kind::Timestamp => "Timestamp",
        Kind::Unit => "()",
        other => return other.to_string(),
    };
    name.to_owned()
}
