//! The [`Shape`] of a stored type, in the form that Rust and Python objects both declare.
//!
//! In JSON a shape is a list of its kind and its parts, such as `["list", ["int"]]`. A struct is only named,
//! and a table of [`Structs`] has its attributes. So a struct may contain itself.

mod probe;
mod tracer;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
pub(crate) use tracer::Tracer;

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
pub enum Shape {
    /// Any value, or a type that does not tell its form.
    Any,
    /// Python's name of the type, such as `int` or `datetime`, or else Rust's, such as `u8`.
    Scalar(String),
    Optional(Box<Shape>),
    List(Box<Shape>),
    Set(Box<Shape>),
    Map(Box<Shape>, Box<Shape>),
    Tuple(Vec<Shape>),
    Union(Vec<Shape>),
    /// The struct's name, `#`, and what makes the name unique.
    Struct(String),
    /// One of these values.
    Choice(Vec<Value>),
    /// Python's `Enum`, as the name and the value of each member.
    Enum(Vec<(String, Value)>),
}

/// The attributes of each struct, by their stored keys.
pub(crate) type Structs = BTreeMap<String, BTreeMap<String, Attribute>>;

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Attribute {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) shape: Shape,
    pub(crate) is_required: bool,
}

impl Shape {
    pub(crate) fn scalar(name: &str) -> Self {
        Self::Scalar(name.to_owned())
    }

    /// Returns the type within an `Option`, or else this one.
    pub(crate) fn present(&self) -> &Self {
        match self {
            Self::Optional(inner) => inner,
            other => other,
        }
    }

    pub(crate) fn is_optional(&self) -> bool {
        matches!(self, Self::Optional(_))
    }

    pub(crate) fn is_bytes(&self) -> bool {
        matches!(self, Self::List(item) if **item == Self::scalar("u8"))
    }

    /// The name of the kind, in which all integers are `int` and all other numbers `float`.
    pub(crate) fn kind(&self) -> &str {
        match self {
            Self::Any => "Any",
            Self::Scalar(name) if integer_range(name).is_some() => "int",
            Self::Scalar(name) if name == "f32" => "float",
            Self::Scalar(name) if name == "DateTime" => "datetime",
            Self::Scalar(name) => name,
            Self::Optional(_) => "optional",
            Self::List(_) => "list",
            Self::Set(_) => "set",
            Self::Map(..) => "dict",
            Self::Tuple(_) => "tuple",
            Self::Union(_) => "union",
            Self::Struct(_) => "dataclass",
            Self::Choice(_) => "choice",
            Self::Enum(_) => "enum",
        }
    }
}

/// The lowest and the highest value of an integer type. Python stores an `int` in 64 bits.
pub(crate) fn integer_range(name: &str) -> Option<(i128, i128)> {
    let name = if name == "int" { "i64" } else { name };
    let (sign, bits) = name.split_at_checked(1)?;
    let bits: u32 = bits.parse().ok().filter(|bits| (8..=128).contains(bits))?;
    match sign {
        "i" => Some((i128::MIN >> (128 - bits), i128::MAX >> (128 - bits))),
        "u" => Some((0, i128::MAX >> 127_u32.saturating_sub(bits))),
        _ => None,
    }
}

impl From<Shape> for Value {
    fn from(shape: Shape) -> Self {
        let mut list = vec![json!(shape.kind())];
        match shape {
            Shape::Any => {}
            Shape::Scalar(name) => return json!([name]),
            Shape::Optional(item) | Shape::List(item) | Shape::Set(item) => list.push((*item).into()),
            Shape::Map(key, item) => list.extend([Self::from(*key), Self::from(*item)]),
            Shape::Tuple(parts) | Shape::Union(parts) => list.extend(parts.into_iter().map(Self::from)),
            Shape::Struct(name) => list.push(name.into()),
            Shape::Choice(values) => list.extend(values),
            Shape::Enum(members) => list.extend(members.into_iter().map(|member| json!(member))),
        }
        list.into()
    }
}

impl From<Value> for Shape {
    fn from(json: Value) -> Self {
        let Some((Value::String(kind), parts)) = json.as_array().and_then(|list| list.split_first()) else {
            return Self::Any;
        };
        let shapes = || parts.iter().cloned().map(Self::from).collect();
        let boxed = |part: &Value| Box::new(Self::from(part.clone()));
        let member = |pair: &Value| (pair[0].as_str().unwrap_or_default().to_owned(), pair[1].clone());
        match (kind.as_str(), parts) {
            ("Any", _) => Self::Any,
            ("optional", [item]) => Self::Optional(boxed(item)),
            ("list", [item]) => Self::List(boxed(item)),
            ("set", [item]) => Self::Set(boxed(item)),
            ("dict", [key, item]) => Self::Map(boxed(key), boxed(item)),
            ("tuple", _) => Self::Tuple(shapes()),
            ("union", _) => Self::Union(shapes()),
            ("dataclass", [Value::String(name)]) => Self::Struct(name.clone()),
            ("choice", _) => Self::Choice(parts.to_vec()),
            ("enum", _) => Self::Enum(parts.iter().map(member).collect()),
            _ => Self::Scalar(kind.clone()),
        }
    }
}
