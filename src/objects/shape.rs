//! The [`Shape`] of a stored type, in the form that Rust and Python objects both declare.
//!
//! In JSON a shape is a list of its kind and its parts, such as `["list", ["int"]]`. A struct is only named,
//! and a table of [`Structs`] has its attributes. So a struct may contain itself.

mod probe;
mod tracer;

use std::collections::BTreeMap;

pub(crate) use fogfun_core::admin::objects::Kind;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
pub(crate) use tracer::ShapeTracer;

const NAMED: &str = "named";

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
pub enum Shape {
    /// Any value, or a type that does not tell its form.
    Any,
    /// An enum with `#[serde(tag)]`, which tells only that key. Its JSON is `["Any", key]`, which earlier
    /// versions read as `Any`.
    Tagged(String),
    /// A type that does not tell its form, but reads only numbers, with or without quotes. The `Decimal` of
    /// the crate `rust_decimal` is one. It is declared as `Any`.
    AnyNumber,
    /// A type without parts, such as a number or a time.
    Scalar(Kind),
    Optional(Box<Shape>),
    List(Box<Shape>),
    Set(Box<Shape>),
    Map(Box<Shape>, Box<Shape>),
    Tuple(Vec<Shape>),
    /// An item of Python's `NamedTuple`, which is stored by its position.
    Named {
        name: String,
        is_required: bool,
        shape: Box<Shape>,
    },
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
    /// The attribute's default as JSON. Only Python declares it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) default: Option<String>,
    /// The attribute's line in Python, as it would be with `Key(…)`.
    #[serde(default, skip_serializing)]
    pub(crate) renamed_line: Option<String>,
}

impl Shape {
    /// Returns the type within an `Option`, or else this one.
    pub(crate) fn present(&self) -> &Self {
        match self {
            Self::Optional(inner) => inner,
            other => other,
        }
    }

    pub(crate) fn unnamed(&self) -> &Self {
        if let Self::Named { shape, .. } = self { shape } else { self }
    }

    fn name(&self) -> Option<&str> {
        if let Self::Named { name, .. } = self { Some(name) } else { None }
    }

    /// Returns the first name of a `NamedTuple` that is now at another position, with both positions.
    pub(crate) fn moved_item<'a>(old: &'a [Self], new: &[Self]) -> Option<(&'a str, usize, usize)> {
        old.iter().enumerate().find_map(|(from, item)| {
            let name = item.name()?;
            let to = new.iter().position(|other| other.name() == Some(name))?;
            (to != from).then_some((name, from, to))
        })
    }

    pub(crate) fn is_optional(&self) -> bool {
        matches!(self, Self::Optional(_))
    }

    pub(crate) fn is_bytes(&self) -> bool {
        matches!(self, Self::List(item) if **item == Self::Scalar(Kind::U8))
    }

    /// Returns the kind by which the node reads a stored value of this type, or of that within its `Option`.
    pub(crate) fn declared_kind(&self) -> Kind {
        if *self.present() == Self::AnyNumber { Kind::Decimal } else { self.present().kind() }
    }

    /// Returns the kind that Python has for this type, in which all integers are `Int`.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Any | Self::AnyNumber | Self::Tagged(_) => Kind::Any,
            Self::Scalar(kind) if kind.integer_range().is_some() => Kind::Int,
            Self::Scalar(Kind::F32) => Kind::Float,
            Self::Scalar(Kind::CivilDateTime) => Kind::Timestamp,
            Self::Scalar(kind) => kind.clone(),
            Self::Optional(_) => Kind::Optional,
            Self::List(_) => Kind::List,
            Self::Set(_) => Kind::Set,
            Self::Map(..) => Kind::Map,
            Self::Tuple(_) => Kind::Tuple,
            Self::Named { shape, .. } => shape.kind(),
            Self::Union(_) => Kind::Union,
            Self::Struct(_) => Kind::Struct,
            Self::Choice(_) => Kind::Choice,
            Self::Enum(_) => Kind::Enum,
        }
    }
}

impl From<Shape> for Value {
    fn from(shape: Shape) -> Self {
        let mut list = vec![json!(shape.kind())];
        match shape {
            Shape::Any | Shape::AnyNumber => {}
            Shape::Scalar(kind) => return json!([kind]),
            Shape::Named { name, is_required, shape } => return json!([NAMED, name, is_required, shape]),
            Shape::Optional(item) | Shape::List(item) | Shape::Set(item) => list.push((*item).into()),
            Shape::Map(key, item) => list.extend([Self::from(*key), Self::from(*item)]),
            Shape::Tuple(parts) | Shape::Union(parts) => list.extend(parts.into_iter().map(Self::from)),
            Shape::Struct(name) | Shape::Tagged(name) => list.push(name.into()),
            Shape::Choice(values) => list.extend(values),
            Shape::Enum(members) => list.extend(members.into_iter().map(|member| json!(member))),
        }
        list.into()
    }
}

impl From<Value> for Shape {
    fn from(json: Value) -> Self {
        let Some((kind, parts)) = json.as_array().and_then(|list| list.split_first()) else {
            return Self::Any;
        };
        let shapes = || parts.iter().cloned().map(Self::from).collect();
        let boxed = |part: &Value| Box::new(Self::from(part.clone()));
        let member = |pair: &Value| (pair[0].as_str().unwrap_or_default().to_owned(), pair[1].clone());
        if let [Value::String(name), Value::Bool(is_required), shape] = parts
            && kind == NAMED
        {
            return Self::Named { name: name.clone(), is_required: *is_required, shape: boxed(shape) };
        }
        match (Kind::deserialize(kind).unwrap_or(Kind::Any), parts) {
            (Kind::Any, [Value::String(tag)]) => Self::Tagged(tag.clone()),
            (Kind::Any, _) => Self::Any,
            (Kind::Optional, [item]) => Self::Optional(boxed(item)),
            (Kind::List, [item]) => Self::List(boxed(item)),
            (Kind::Set, [item]) => Self::Set(boxed(item)),
            (Kind::Map, [key, item]) => Self::Map(boxed(key), boxed(item)),
            (Kind::Tuple, _) => Self::Tuple(shapes()),
            (Kind::Union, _) => Self::Union(shapes()),
            (Kind::Struct, [Value::String(name)]) => Self::Struct(name.clone()),
            (Kind::Choice, _) => Self::Choice(parts.to_vec()),
            (Kind::Enum, _) => Self::Enum(parts.iter().map(member).collect()),
            (kind, _) => Self::Scalar(kind),
        }
    }
}
