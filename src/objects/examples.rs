//! Makes up a JSON payload that fits the declared parameters of a method, for the examples of `fogfun dev`.

use serde_json::{Map, Value, json};

use crate::declarations::{Declarations, DeclaredParameter, Language};
use crate::shape::{Kind, Shape, Structs};

/// The input through which a payload reaches a method.
#[derive(Clone, Copy, Debug)]
pub enum ExampleInput<'a> {
    /// A record on a topic with these captures. They fill the parameters of the same names.
    Topic {
        captures: &'a [&'a str],
    },
    Request,
}

/// Returns a payload for the method with this stored name, or `None` if the declarations name none of its
/// fields or choices. `declarations` is JSON.
pub fn payload(
    declarations: &str,
    function_type: &str,
    method: &str,
    input: ExampleInput<'_>,
) -> Option<Value> {
    let declarations: Declarations = serde_json::from_str(declarations).ok()?;
    let class = declarations.classes.get(function_type)?;
    let mut parameters: Vec<_> = class.methods.get(method)?.parameters.iter().collect();
    if let ExampleInput::Topic { captures } = input {
        parameters.retain(|parameter| !captures.contains(&parameter.key.as_str()));
    }

    let is_field = |parameter: &DeclaredParameter| match (class.language, input) {
        (Language::Python, _) => !parameter.is_positional || parameter.key != parameter.name,
        (Language::Rust, ExampleInput::Topic { .. }) => false,
        (Language::Rust, ExampleInput::Request) => {
            parameters.len() > 1 || !matches!(parameter.shape.present(), Shape::Struct(_) | Shape::Map(..))
        }
    };
    let mut fields = Map::new();
    for parameter in &parameters {
        match example(&parameter.shape, &declarations.dataclasses, &[]) {
            value if is_field(parameter) => fields.extend([(parameter.key.clone(), value)]),
            Value::Object(attributes) => fields.extend(attributes),
            list @ Value::Array(_) => return Some(list),
            member if matches!(parameter.shape.present(), Shape::Choice(_) | Shape::Enum(_)) => {
                return Some(member);
            }
            _ => {}
        }
    }
    (!fields.is_empty()).then_some(Value::Object(fields))
}

/// Returns a value of this shape. `within` names the structs that contain it: a struct that contains itself
/// ends there, with `null` or an empty list.
fn example(shape: &Shape, structs: &Structs, within: &[&str]) -> Value {
    let part = |shape: &Shape| example(shape, structs, within);
    match shape {
        Shape::Any | Shape::AnyNumber | Shape::Tagged(_) => json!(1),
        Shape::Scalar(_) => scalar(&shape.kind()),
        Shape::Optional(shape) | Shape::Named { shape, .. } => part(shape),
        Shape::List(item) | Shape::Set(item) => match part(item) {
            Value::Null => json!([]),
            item => json!([item]),
        },
        Shape::Map(..) => json!({}),
        Shape::Tuple(items) => items.iter().map(part).collect(),
        Shape::Union(options) => options.iter().map(part).find(|it| !it.is_null()).unwrap_or_default(),
        Shape::Choice(values) => values.first().cloned().unwrap_or_default(),
        Shape::Enum(members) => members.first().map(|(_, value)| value.clone()).unwrap_or_default(),
        Shape::Struct(name) if within.contains(&name.as_str()) => Value::Null,
        Shape::Struct(name) => {
            let within = [within, &[name.as_str()]].concat();
            let mut fields = Map::new();
            for (key, attribute) in structs.get(name).into_iter().flatten() {
                fields.insert(key.clone(), example(&attribute.shape, structs, &within));
            }
            Value::Object(fields)
        }
    }
}

fn scalar(kind: &Kind) -> Value {
    match kind {
        Kind::Unit => Value::Null,
        Kind::Bool => json!(true),
        Kind::Float | Kind::Decimal => json!(21.5),
        Kind::Text | Kind::Char | Kind::ParsedText => json!("a"),
        Kind::Bytes => json!("00"),
        Kind::Base64 => json!("AA=="),
        Kind::Date => json!("2026-05-01"),
        Kind::Time => json!("12:00:00"),
        Kind::Timestamp => json!("2026-05-01T12:00:00"),
        Kind::Span => json!("PT1S"),
        Kind::IpAddress => json!("192.0.2.1"),
        Kind::Uuid => json!("00000000-0000-0000-0000-000000000000"),
        _ => json!(1),
    }
}
