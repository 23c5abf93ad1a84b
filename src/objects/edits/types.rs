//! Tells whether the stored values of one declared type can be read as another.

use std::ops::RangeInclusive;

use serde_json::Value;

use crate::declarations::Language;
use crate::shape::{Attribute, Kind, Shape, Structs};

pub(super) struct TypeComparison<'a> {
    before: &'a Structs,
    now: &'a Structs,
    /// The language of the old code.
    former: Language,
    /// The language of the new code.
    pub(super) language: Language,
    /// The remedy for a type that no longer fits.
    remedy: &'a str,
    /// The pairs of structs that are being compared, because a struct may contain itself.
    open: Vec<(String, String)>,
}

impl<'a> TypeComparison<'a> {
    pub(super) fn new(
        before: &'a Structs,
        now: &'a Structs,
        languages: [Language; 2],
        remedy: &'a str,
    ) -> Self {
        let [former, language] = languages;
        Self { before, now, former, language, remedy, open: Vec::new() }
    }

    /// Returns a warning for each way in which values stored as `old` do not fit `new`. `path` names the
    /// value in them.
    pub(super) fn problems(&mut self, old: &Shape, new: &Shape, path: &str) -> Vec<String> {
        let inner = format!("{path}[…]");
        let (old, new) = (old.unnamed(), new.unnamed());
        let has_default = |item: &Shape| matches!(item, Shape::Named { is_required: false, .. });
        match (old, new) {
            (_, Shape::Any) => Vec::new(),
            (_, Shape::Tagged(tag)) if self.may_have_key(old, tag) => Vec::new(),
            (_, Shape::Tagged(_)) => vec![self.unfit(old, new, path)],
            (Shape::Enum(old), Shape::Enum(new)) if let Some(member) = changed_member(old, new) => {
                vec![format!(
                    "the member `{member}` of {path} has another value, so stored values would change their \
                     meaning. Give each member its old value"
                )]
            }
            (_, Shape::Optional(new)) => self.problems(old.present(), new, path),
            (Shape::List(old) | Shape::Set(old), Shape::List(new)) | (Shape::Set(old), Shape::Set(new)) => {
                self.problems(old, new, &inner)
            }
            (Shape::Union(options), _) => {
                options.iter().flat_map(|old| self.problems(old, new, path)).collect()
            }
            (_, Shape::Union(options)) if !old.is_optional() => self.compare_union(old, new, options, path),
            (Shape::Struct(old), Shape::Struct(new)) => self.compare_struct(old, new, path),
            // JSON stores every map key as a string, so string keys in Rust fit any old key type. Compare
            // only the values.
            (Shape::Map(_, old), Shape::Map(key, new))
                if key.kind() == Kind::Text && self.language == Language::Rust =>
            {
                self.problems(old, new, &inner)
            }
            (Shape::Map(old_key, old), Shape::Map(new_key, new)) => {
                [self.problems(old_key, new_key, &inner), self.problems(old, new, &inner)].concat()
            }
            (Shape::Tuple(old), Shape::Tuple(new)) if let Some((name, ..)) = Shape::moved_item(old, new) => {
                vec![format!(
                    "`{name}` of {path} has another position, so stored values would change their meaning. Put \
                     it back, and add new items at the end"
                )]
            }
            (Shape::Tuple(old), Shape::Tuple(new))
                if new.get(old.len()..).is_some_and(|it| it.iter().all(has_default)) =>
            {
                old.iter().zip(new).flat_map(|(old, new)| self.problems(old, new, &inner)).collect()
            }
            (Shape::Tuple(old), Shape::List(new)) => {
                old.iter().flat_map(|old| self.problems(old, new, &inner)).collect()
            }
            _ if self.is_wider(old, new) => Vec::new(),
            _ => vec![self.unfit(old, new, path)],
        }
    }

    /// Whether the stored values of `old` may all be JSON objects with this key. That includes `Any`, as
    /// which earlier versions declared an enum with a tag.
    fn may_have_key(&self, old: &Shape, key: &str) -> bool {
        match old {
            Shape::Any | Shape::Map(..) => true,
            Shape::Tagged(tag) => tag == key,
            Shape::Struct(name) => {
                self.before.get(name).is_none_or(|attributes| attributes.contains_key(key))
            }
            Shape::Union(options) => options.iter().all(|option| self.may_have_key(option, key)),
            _ => false,
        }
    }

    /// Returns no problems if any option of the new union type can read `old`. Otherwise returns those of the
    /// option that is written like the old type, or else a general mismatch.
    fn compare_union(&mut self, old: &Shape, new: &Shape, options: &[Shape], path: &str) -> Vec<String> {
        let mut of_alike = None;
        for option in options {
            let problems = self.problems(old, option, path);
            if problems.is_empty() {
                return problems;
            }
            if self.language.type_text(option) == self.language.type_text(old) {
                of_alike.get_or_insert(problems);
            }
        }
        of_alike.unwrap_or_else(|| vec![self.unfit(old, new, path)])
    }

    fn compare_struct(&mut self, old_name: &str, new_name: &str, path: &str) -> Vec<String> {
        let pair = (old_name.to_owned(), new_name.to_owned());
        let (Some(old), Some(new)) = (self.before.get(old_name), self.now.get(new_name)) else {
            return Vec::new();
        };

        // A recursive type leads back to a pair that is already being compared.
        if self.open.contains(&pair) {
            return Vec::new();
        }
        self.open.push(pair);

        // In Python, an attribute that has just got a `Key` still reads the values stored under its name.
        let with_new_key = || new.iter().filter(|(key, _)| !old.contains_key(*key)).map(|(_, it)| it);
        let reader_of = |key: &String| new.get(key).or_else(|| with_new_key().find(|it| it.name == *key));
        let mut problems = Vec::new();
        for (key, attribute) in old {
            match reader_of(key) {
                Some(reader) => {
                    let path = format!("{path}.{}", reader.name);
                    problems.extend(self.problems(&attribute.shape, &reader.shape, &path));
                }
                None => {
                    let heir = with_new_key().find(|it| it.shape == attribute.shape);
                    problems.push(self.language.lost_attribute(&attribute.name, key, path, heir));
                }
            }
        }

        let stored: Vec<&Attribute> = old.keys().filter_map(reader_of).collect();
        for attribute in new.values().filter(|it| it.is_required && !stored.contains(it)) {
            problems.push(format!(
                "the stored values of {path} lack `{}`, so the calls that read them would become dead letters. {}",
                attribute.name,
                self.language.default_of_attribute()
            ));
        }

        self.open.pop();
        problems
    }

    /// Whether `new` reads each stored value of `old` as it was meant.
    fn is_wider(&self, old: &Shape, new: &Shape) -> bool {
        match (choices(old), choices(new), old, new) {
            (Some(old), Some(new), ..) => old.iter().all(|value| new.contains(value)),
            (Some(old), ..) => old.iter().all(|value| is_of_kind(value, &new.kind())),
            (.., Shape::Struct(_), Shape::Map(key, item)) => key.kind() == Kind::Text && **item == Shape::Any,
            (.., Shape::Scalar(old), Shape::Scalar(new)) => self.is_wider_scalar(old, new),
            (.., Shape::Scalar(old), _) => *old == Kind::Bytes && new.is_bytes(),
            _ => old == new,
        }
    }

    fn is_wider_scalar(&self, old: &Kind, new: &Kind) -> bool {
        if let Some(values) = old.integer_range() {
            let has_range =
                |range: RangeInclusive<i128>| range.contains(values.start()) && range.contains(values.end());
            return new.integer_range().is_some_and(has_range) || matches!(new, Kind::Float | Kind::Decimal);
        }
        match (old, new) {
            (Kind::F32 | Kind::Timedelta, Kind::Float) | (Kind::F32 | Kind::Float, Kind::Decimal) => true,
            (Kind::Date, Kind::Timestamp) => self.language == Language::Python,
            (Kind::Date, Kind::CivilDateTime) | (Kind::Time, Kind::Span) => true,
            // Rust has no `Decimal` or `timedelta`, so a string or float stored by Rust may have meant one.
            (Kind::Text, Kind::Decimal) | (Kind::Float, Kind::Timedelta) => self.former == Language::Rust,
            (
                Kind::Bool
                | Kind::F32
                | Kind::Float
                | Kind::Timedelta
                | Kind::Bytes
                | Kind::Base64
                | Kind::Unit,
                Kind::Text,
            ) => false,
            _ => old == new || *new == Kind::Text,
        }
    }

    fn unfit(&self, old: &Shape, new: &Shape, path: &str) -> String {
        let harm = match (old.kind(), new.kind()) {
            (Kind::List, Kind::Set) => "would lose their order and their duplicates",
            (Kind::Bytes, Kind::Base64) | (Kind::Base64, Kind::Bytes) => "would be misread",
            (Kind::Int | Kind::Float, Kind::Float) => "would lose digits",
            _ => "cause dead letters unless they fit the new type",
        };
        let has_variants = |shape: &Shape| matches!(shape, Shape::Choice(_) | Shape::Union(_));
        let remedy = match self.language {
            Language::Rust if has_variants(new) && (has_variants(old) || old.kind() == Kind::Struct) => {
                "If you have renamed a variant, give it its old name with `#[serde(alias = \"…\")]`"
            }
            _ => self.remedy,
        };
        let [old, new] = [old, new].map(|shape| self.language.type_text(shape));
        format!("{path} was `{old}` and is now `{new}`, so stored values {harm}. {remedy}")
    }
}

/// Returns the first enum member whose value has changed, as happens when a member is inserted among Python's
/// `auto()` values.
fn changed_member<'a>(old: &'a [(String, Value)], new: &[(String, Value)]) -> Option<&'a str> {
    let has_changed = |(name, value): &&(String, Value)| new.iter().any(|it| it.0 == *name && it.1 != *value);
    old.iter().find(has_changed).map(|(name, _)| name.as_str())
}

fn choices(shape: &Shape) -> Option<Vec<&Value>> {
    match shape {
        Shape::Choice(values) => Some(values.iter().collect()),
        Shape::Enum(members) => Some(members.iter().map(|(_, value)| value).collect()),
        _ => None,
    }
}

fn is_of_kind(value: &Value, kind: &Kind) -> bool {
    match kind {
        Kind::Text => value.is_string(),
        Kind::Int => value.is_i64(),
        Kind::Float => value.is_number(),
        Kind::Bool => value.is_boolean(),
        _ => false,
    }
}
