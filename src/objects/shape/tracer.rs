//! Finds the [`Shape`] of a Rust type, with one [`probe`] for each of its parts.
//!
//! Whether a field is required, and which names are aliases, shows only when the type reads a value. So each
//! part also yields a *sample*, which is JSON that it accepts. What cannot be found out counts as
//! [`Shape::Any`] or as optional, and so causes no warning.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::probe::{NamedType, PathStep, ProbeResult, RequestedForm, probe};
use super::{Attribute, Kind, Shape, Structs};

/// Discovers the shapes of types through serde, and collects the structs that occur in them.
#[derive(Default)]
pub struct ShapeTracer {
    pub(crate) structs: Structs,
    /// The shape of each struct and enum by its serde visitor's type name. It has no sample JSON yet while
    /// its parts are traced.
    known: BTreeMap<&'static str, TracedType>,
    has_found_zone: bool,
}

#[derive(Clone)]
struct TracedType {
    shape: Shape,
    sample: Option<String>,
}

/// One type, and the path to the part that is being traced.
struct TypeWalk<'a> {
    tracer: &'a mut ShapeTracer,
    probe: fn(&[PathStep], Option<&str>) -> ProbeResult,
    path: Vec<PathStep>,
}

/// Types nested deeper than this count as `Any`, which stops the tracing of a list that contains itself.
/// Chosen: deeper than stored data is nested.
const DEPTH_MAX: usize = 16;
/// A longer tuple is an array, whose items all have the type of the first.
const TUPLE_LENGTH_MAX: usize = 16;
/// The kinds of types that are stored as text, each with a text that no earlier kind accepts.
const TEXTS: [(Kind, &str); 8] = [
    (Kind::Text, "any text"),
    (Kind::Date, "2000-01-01"),
    // A duration also reads a time of day.
    (Kind::Span, "PT1S"),
    (Kind::Time, "07:30:00"),
    (Kind::Timestamp, "2000-01-01T00:00:00Z"),
    (Kind::Decimal, "1"),
    (Kind::IpAddress, "127.0.0.1"),
    (Kind::Uuid, "00000000-0000-0000-0000-000000000000"),
];

impl ShapeTracer {
    pub fn shape_of<T: DeserializeOwned>(&mut self) -> Shape {
        TypeWalk { tracer: self, probe: probe::<T>, path: Vec::new() }.trace().shape
    }

    /// Says what is wrong with the types that were traced since the last call.
    pub(crate) fn take_mistake(&mut self) -> Option<&'static str> {
        std::mem::take(&mut self.has_found_zone).then_some(
            "has a `ZonedDateTime`, whose zone could not be read back. Use a `Timestamp`, such as \
             `cx.now().timestamp()`",
        )
    }

    /// Adds an empty struct to the table, and returns its unique name. The `#r` keeps it apart from Python's
    /// names.
    fn add_struct(&mut self, name: &str) -> String {
        let unique = format!("{name}#r{}", self.structs.len());
        self.structs.insert(unique.clone(), BTreeMap::new());
        unique
    }
}

impl TypeWalk<'_> {
    fn trace(&mut self) -> TracedType {
        let found = (self.probe)(&self.path, None);
        let traced = match found.form {
            _ if self.path.len() > DEPTH_MAX => self.any(),
            RequestedForm::Any => self.tagged().unwrap_or_else(|| self.any()),
            RequestedForm::Unit => sampled(Shape::Scalar(Kind::Unit), "null"),
            RequestedForm::Scalar(Kind::Text) => self.text(),
            RequestedForm::Scalar(kind @ Kind::CivilDateTime) => {
                sampled(Shape::Scalar(kind), "\"2000-01-01T00:00:00\"")
            }
            RequestedForm::ZonedDateTime => {
                self.tracer.has_found_zone = true;
                self.any()
            }
            RequestedForm::Scalar(kind @ Kind::Bool) => sampled(Shape::Scalar(kind), "true"),
            RequestedForm::Scalar(kind @ Kind::Char) => sampled(Shape::Scalar(kind), "\"a\""),
            RequestedForm::Scalar(kind) => sampled(Shape::Scalar(kind), "1"),
            RequestedForm::List => {
                sampled(Shape::List(self.part(PathStep::Item(Vec::new())).shape.into()), "[]")
            }
            RequestedForm::Set => {
                sampled(Shape::Set(self.part(PathStep::Item(Vec::new())).shape.into()), "[]")
            }
            RequestedForm::Map => self.map(),
            RequestedForm::Tuple(length) => self.tuple(length),
            RequestedForm::Struct(named) => self.once(&named, Self::structure),
            RequestedForm::Enum(named) => self.once(&named, Self::enumeration),
        };
        if found.is_optional { sampled(Shape::Optional(traced.shape.into()), "null") } else { traced }
    }

    fn part(&mut self, step: PathStep) -> TracedType {
        self.path.push(step);
        let traced = self.trace();
        self.path.pop();
        traced
    }

    /// Returns the error with which the part being traced rejects this JSON; `None` if it accepts it.
    fn refusal(&self, json: &str) -> Option<String> {
        (self.probe)(&self.path, Some(json)).verdict.unwrap_or(Err(String::new())).err()
    }

    fn any(&self) -> TracedType {
        let sample = ["null", "1", "\"1\"", "{}", "[]"].into_iter().find(|it| self.refusal(it).is_none());
        let reads = |json| self.refusal(json).is_none();
        let is_number = reads("1.5") && reads(r#""1.5""#) && !reads(r#""any text""#);
        let shape = if is_number { Shape::AnyNumber } else { Shape::Any };
        TracedType { shape, sample: sample.map(str::to_owned) }
    }

    /// Recognises an enum with `#[serde(tag)]` by serde's errors, which also name the tag.
    fn tagged(&self) -> Option<TracedType> {
        if !self.refusal("1")?.contains("expected internally tagged enum") {
            return None;
        }
        let tag = quoted_after("missing field `", &self.refusal("{}")?)?;
        Some(TracedType { shape: Shape::Tagged(tag), sample: None })
    }

    fn text(&self) -> TracedType {
        let mut samples = TEXTS.into_iter().map(|(kind, text)| (kind, json!(text).to_string()));
        match samples.find(|(_, sample)| self.refusal(sample).is_none()) {
            Some((kind, sample)) => sampled(Shape::Scalar(kind), &sample),
            None => TracedType { shape: Shape::Scalar(Kind::ParsedText), sample: None },
        }
    }

    /// Traces a map's key and value types. A struct with a flattened field also looks like a map, but reveals
    /// no key type, and so counts as `Any`.
    fn map(&mut self) -> TracedType {
        match self.part(PathStep::Key) {
            TracedType { shape: key, sample: Some(sample) } if key.kind() != Kind::Any => {
                sampled(Shape::Map(key.into(), self.part(PathStep::Entry(sample)).shape.into()), "{}")
            }
            _ => self.any(),
        }
    }

    fn tuple(&mut self, length: usize) -> TracedType {
        let mut items: Vec<TracedType> = Vec::new();
        let samples =
            |items: &[TracedType]| items.iter().map(|it| it.sample.clone()).collect::<Option<Vec<_>>>();
        while items.len() < length {
            items.push(match (items.first(), samples(&items)) {
                (Some(first), _) if length > TUPLE_LENGTH_MAX => first.clone(),
                (_, Some(earlier)) => self.part(PathStep::Item(earlier)),
                (_, None) => TracedType { shape: Shape::Any, sample: None },
            });
        }
        let sample = samples(&items).map(|samples| format!("[{}]", samples.join(",")));
        TracedType { shape: Shape::Tuple(items.into_iter().map(|item| item.shape).collect()), sample }
    }

    fn once(&mut self, named: &NamedType, trace: fn(&mut Self, &NamedType) -> TracedType) -> TracedType {
        if let Some(known) = self.tracer.known.get(named.identity) {
            return known.clone();
        }
        let traced = trace(self, named);
        self.tracer.known.insert(named.identity, traced.clone());
        traced
    }

    fn structure(&mut self, named: &NamedType) -> TracedType {
        let name = self.tracer.add_struct(named.name);
        let shape = Shape::Struct(name.clone());
        self.tracer.known.insert(named.identity, TracedType { shape: shape.clone(), sample: None });
        let fields: BTreeMap<&str, TracedType> =
            named.members.iter().map(|key| (*key, self.part(PathStep::Field(key)))).collect();
        let (required, sample) = self.required_fields(&fields);
        let attributes = fields.into_iter().map(|(key, field)| {
            let name = self.field_of_alias(key, &field).unwrap_or_else(|| key.to_owned());
            (
                key.to_owned(),
                Attribute {
                    default: None,
                    renamed_line: None,
                    is_required: required.contains(&name),
                    name,
                    shape: field.shape,
                },
            )
        });
        let attributes = attributes.collect();
        self.tracer.structs.insert(name, attributes);
        TracedType { shape, sample }
    }

    /// Finds a struct's required fields, by adding to an empty JSON object each field that serde reports as
    /// missing. Also returns the accepted object as a sample, if one was found.
    fn required_fields(&self, fields: &BTreeMap<&str, TracedType>) -> (Vec<String>, Option<String>) {
        let mut required = Vec::new();
        let mut pairs = Vec::new();
        loop {
            let object = format!("{{{}}}", pairs.join(","));
            let Some(refusal) = self.refusal(&object) else { return (required, Some(object)) };
            let missing = quoted_after("missing field `", &refusal).filter(|name| !required.contains(name));
            let Some(missing) = missing else { return (required, None) };
            let sample = fields.get(missing.as_str()).and_then(|field| field.sample.as_ref());
            required.push(missing.clone());
            let Some(sample) = sample else { return (required, None) };
            pairs.push(format!("{}:{sample}", json!(missing)));
        }
    }

    /// Finds the field for which `key` may be an alias, by passing the key twice: serde's error then names
    /// the field.
    fn field_of_alias(&self, key: &str, field: &TracedType) -> Option<String> {
        let pair = format!("{}:{}", json!(key), field.sample.as_ref()?);
        quoted_after("duplicate field `", &self.refusal(&format!("{{{pair},{pair}}}"))?)
    }

    /// A variant with content is stored as an object with one key, so it counts as such a struct.
    fn enumeration(&mut self, named: &NamedType) -> TracedType {
        self.tracer.known.insert(named.identity, TracedType { shape: Shape::Any, sample: None });
        let mut names: Vec<Value> = Vec::new();
        let mut options = Vec::new();
        let mut sample = None;
        for &variant in named.members {
            let content = self.part(PathStep::Variant(variant));
            if content.shape == Shape::Scalar(Kind::Unit) {
                names.push(variant.into());
                sample = sample.or(Some(json!(variant).to_string()));
                continue;
            }
            sample = sample.or(content.sample.map(|content| format!("{{{}:{content}}}", json!(variant))));
            let name = self.tracer.add_struct(&format!("{}::{variant}", named.name));
            let attribute = Attribute {
                default: None,
                renamed_line: None,
                name: variant.to_owned(),
                shape: content.shape,
                is_required: true,
            };
            self.tracer.structs.insert(name.clone(), [(variant.to_owned(), attribute)].into());
            options.push(Shape::Struct(name));
        }
        if options.is_empty() {
            return TracedType { shape: Shape::Choice(names), sample };
        }
        if !names.is_empty() {
            options.push(Shape::Choice(names));
        }
        TracedType { shape: Shape::Union(options), sample }
    }
}

fn sampled(shape: Shape, sample: &str) -> TracedType {
    TracedType { shape, sample: Some(sample.to_owned()) }
}

fn quoted_after(prefix: &str, error: &str) -> Option<String> {
    Some(error.strip_prefix(prefix)?.split_once('`')?.0.to_owned())
}
