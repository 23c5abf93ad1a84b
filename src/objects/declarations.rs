//! What an application declares of its stored data, in Python or in Rust.
//!
//! The node keeps the declarations that last ran, as JSON. `src/python/fogfun/_checks/schema.py` writes those
//! of Python. The same JSON has the key `objects` for the CLI and the live page; `src/core/admin/objects.rs`
//! reads that key.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::objects as for_operator;
use fogfun_core::value::Builtin;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::shape::{Shape, Structs};

pub(crate) const VERSION: u32 = 1;

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct Declarations {
    pub(crate) version: u32,
    /// The name of the application.
    pub(crate) name: String,
    pub(crate) language: Language,
    /// The source file and line, as in each `place` below. Empty if an earlier version wrote the JSON.
    pub(crate) place: String,
    /// The application's classes, by function type.
    pub(crate) classes: BTreeMap<String, DeclaredClass>,
    pub(crate) dataclasses: Structs,
    /// The function types that are not classes.
    pub(crate) functions: Vec<String>,
    /// The earlier form of the classes that wait: see `edits/kept.rs`.
    #[serde(skip_serializing)]
    pub(crate) unconfirmed: BTreeMap<String, Option<DeclaredClass>>,
}

impl Declarations {
    pub(crate) fn parse(json: &str) -> Result<Self, serde_json::Error> {
        let mut value = serde_json::from_str(json)?;
        take_named_types(&mut value);
        let mut declarations: Self = serde_json::from_value(value)?;
        for (function_type, object) in for_operator::Declarations::parse(json).objects {
            let Some(class) = declarations.classes.get_mut(&function_type) else { continue };
            for field in object.fields {
                if let Some(declared) = class.fields.get_mut(&field.state) {
                    declared.default = default_of(&field).map(|default| default.to_string());
                }
            }
        }
        Ok(declarations)
    }
}

/// Replaces each `type` by the `named_type` beside it, which earlier versions skip.
fn take_named_types(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(take_named_types),
        Value::Object(keys) => {
            if let Some(named) = keys.get("named_type").filter(|it| it.is_array()).cloned() {
                keys.insert("type".to_owned(), named);
            }
            keys.values_mut().for_each(take_named_types);
        }
        _ => {}
    }
}

fn default_of(field: &for_operator::Field) -> Option<Value> {
    let Some(default) = &field.default else { return Some(Value::Null) };
    let bytes = BASE64_STANDARD.decode(default).ok()?;
    let Some(builtin) = Builtin::decode(&field.typename, &bytes) else {
        return Some(serde_json::from_slice(&bytes).unwrap_or_else(|_| bytes.into()));
    };
    Some(match builtin.ok()? {
        Builtin::Bool(truth) => truth.into(),
        Builtin::Int(number) => number.into(),
        Builtin::Long(number) => number.into(),
        Builtin::Unsigned(number) => number.into(),
        Builtin::Float(number) => number.into(),
        Builtin::Double(number) => number.into(),
        Builtin::Text(text) => text.into(),
    })
}

#[derive(Serialize, Deserialize, Default, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Language {
    #[default]
    Python,
    Rust,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct DeclaredClass {
    pub(crate) name: String,
    pub(crate) language: Language,
    pub(crate) place: String,
    /// The id of a class with only one object.
    pub(crate) id: Option<String>,
    /// The fixed ids that the class's inputs name.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) input_ids: BTreeSet<String>,
    /// The class's fields, by the name of the state that stores each.
    pub(crate) fields: BTreeMap<String, DeclaredField>,
    /// For each state that stores windows: true if they hold results of the user's `reduce`, false for the
    /// built-in summaries.
    pub(crate) windows: BTreeMap<String, bool>,
    /// The result type of each state of windows with `reduce`. Only Rust declares it.
    pub(crate) window_types: BTreeMap<String, Shape>,
    /// A checksum of the code of each `reduce`, by the state of its windows. Each language has its own
    /// checksums. Rust has one only for the calls within the object's `#[function]` block.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) reducers: BTreeMap<String, u32>,
    /// The tables and buffers of an object in Rust, by the name of the state that stores each.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tables: BTreeMap<String, DeclaredTable>,
    /// The class's methods, by the name under which their calls are stored.
    pub(crate) methods: BTreeMap<String, DeclaredMethod>,
    /// The topics whose records the class's methods handle.
    pub(crate) topics: BTreeSet<String>,
    /// The dataclasses of the earlier form of a class, which replace those of the application.
    #[serde(skip_serializing)]
    pub(crate) dataclasses: Option<Structs>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct DeclaredField {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) place: String,
    /// The field's type. It omits `None` if that is the default, because such a `None` is never stored.
    #[serde(rename = "type")]
    pub(crate) shape: Shape,
    /// How long after its assignment the field expires, in milliseconds. Zero means never.
    pub(crate) expires: f64,
    pub(crate) topic: Option<String>,
    /// Whether the field is an entity of Home Assistant; `None` if an earlier version wrote the JSON.
    pub(crate) has_entity: Option<bool>,
    /// The `unique_id`s that the code gives the field's entities. Other entities are identified by the topic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) unique_ids: Vec<String>,
    /// The field's default as JSON; `None` if it is unknown. [`Declarations::parse`] takes it from `objects`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) default: Option<String>,
    /// The field's line in Python, as it would be with `name=…`.
    #[serde(default, skip_serializing)]
    pub(crate) renamed_line: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct DeclaredTable {
    /// The name of the constant.
    pub(crate) name: String,
    pub(crate) place: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct DeclaredMethod {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) place: String,
    /// Whether the method handles an input, so that stored records or schedule ticks may be waiting for it.
    pub(crate) is_input: bool,
    /// Whether code calls the method, so that stored messages or timers may be waiting for it.
    pub(crate) is_sent: bool,
    /// For the timers that call this method, whether they are set with a key. Empty or both values if that is
    /// unknown.
    pub(crate) timer_keys: Vec<bool>,
    pub(crate) parameters: Vec<DeclaredParameter>,
}

#[derive(Serialize, Deserialize, PartialEq)]
pub(crate) struct DeclaredParameter {
    pub(crate) name: String,
    /// The name under which a stored call holds this argument.
    pub(crate) key: String,
    #[serde(rename = "type")]
    pub(crate) shape: Shape,
    pub(crate) is_required: bool,
    pub(crate) is_positional: bool,
    /// Whether some call in the code passes it as a keyword argument.
    pub(crate) is_named: bool,
    /// The parameter in Python, as it would be with `Key(…)`.
    #[serde(default, skip_serializing)]
    pub(crate) renamed_line: Option<String>,
}
