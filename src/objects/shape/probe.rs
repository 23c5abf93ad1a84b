//! A deserializer that leads a type's `Deserialize` to one of its parts, and examines that part.
//!
//! serde has no reflection, and tells the form of a type only to a deserializer. A probe follows a path of
//! [`PathStep`]s, notes what it finds at the end, and then fails. So it needs no values for the other parts,
//! which a type such as a timestamp might refuse.

use std::any::type_name;
use std::cell::RefCell;
use std::marker::PhantomData;

use serde::de::value::{Error, StrDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, Visitor};

use super::Kind;

/// Leads from a type to a part. An `Option` and a newtype need no step.
#[derive(Clone)]
pub(super) enum PathStep {
    Field(&'static str),
    Variant(&'static str),
    /// The list or tuple item that comes after the given items, which are valid JSON samples.
    Item(Vec<String>),
    Key,
    /// The value of a map entry. Holds a valid JSON sample of a key.
    Entry(String),
}

/// What a type asks its deserializer for.
#[derive(Clone, Default)]
pub(super) enum RequestedForm {
    #[default]
    Any,
    Scalar(Kind),
    /// A time with its zone, which can be written but not read back.
    ZonedDateTime,
    Unit,
    List,
    Set,
    Map,
    Tuple(usize),
    Struct(NamedType),
    Enum(NamedType),
}

#[derive(Clone)]
pub(super) struct NamedType {
    pub(super) name: &'static str,
    /// The fields or variants, with their aliases.
    pub(super) members: &'static [&'static str],
    /// The full type name of serde's visitor, which tells two instances of a generic type apart.
    pub(super) identity: &'static str,
}

#[derive(Default)]
pub(super) struct ProbeResult {
    pub(super) form: RequestedForm,
    pub(super) is_optional: bool,
    /// Whether the part has accepted the sample, or why not.
    pub(super) verdict: Option<Result<(), String>>,
    /// How many options and newtypes the probe has passed.
    wrappers: usize,
}

/// The most options and newtypes that a probe unwraps. A type that only wraps itself would never end it.
const WRAPPERS_MAX: usize = 64;

/// Finds the form of the part at `path`. With a `sample` of JSON, finds whether the part accepts that.
pub(super) fn probe<T: DeserializeOwned>(path: &[PathStep], sample: Option<&str>) -> ProbeResult {
    let found = RefCell::default();
    let _always_fails = ProbeDeserializer { path, sample, found: &found }.enter(PhantomData::<T>);
    found.into_inner()
}

#[derive(Clone, Copy)]
struct ProbeDeserializer<'a> {
    path: &'a [PathStep],
    sample: Option<&'a str>,
    found: &'a RefCell<ProbeResult>,
}

impl<'a> ProbeDeserializer<'a> {
    fn enter<S: DeserializeSeed<'a>>(self, seed: S) -> Result<S::Value, Error> {
        let ([], Some(sample)) = (self.path, self.sample) else { return seed.deserialize(self) };
        self.found.borrow_mut().verdict = Some(read(seed, sample).map(drop).map_err(|it| it.to_string()));
        Err(ended())
    }

    /// At the end of the path, records which form the type asked for and stops. Otherwise descends one step
    /// further.
    fn visit<V: Visitor<'a>>(self, form: RequestedForm, visitor: V) -> Result<V::Value, Error> {
        let Some((step, path)) = self.path.split_first() else {
            self.found.borrow_mut().form = form;
            return Err(ended());
        };
        let access = SinglePartAccess { step, inner: Self { path, ..self }, position: 0 };
        match step {
            PathStep::Field(_) | PathStep::Key | PathStep::Entry(_) => visitor.visit_map(access),
            PathStep::Variant(_) => visitor.visit_enum(access),
            PathStep::Item(_) => visitor.visit_seq(access),
        }
    }

    fn pass_wrapper(self) -> Result<Self, Error> {
        let mut found = self.found.borrow_mut();
        found.wrappers += 1;
        if found.wrappers > WRAPPERS_MAX { Err(ended()) } else { Ok(self) }
    }
}

fn read<'a, S: DeserializeSeed<'a>>(seed: S, json: &'a str) -> Result<S::Value, Error> {
    seed.deserialize(&mut serde_json::Deserializer::from_str(json)).map_err(Error::custom)
}

fn ended() -> Error {
    Error::custom("the probe has ended")
}

fn named<V>(name: &'static str, members: &'static [&'static str]) -> NamedType {
    NamedType { name, members, identity: type_name::<V>() }
}

macro_rules! plain_forms {
    ($($method:ident => $form:expr,)*) => {$(
        fn $method<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
            self.visit($form, visitor)
        }
    )*};
}

impl<'a> de::Deserializer<'a> for ProbeDeserializer<'a> {
    type Error = Error;

    plain_forms! {
        deserialize_any => RequestedForm::Any,
        deserialize_identifier => RequestedForm::Any,
        deserialize_ignored_any => RequestedForm::Any,
        deserialize_bytes => RequestedForm::Any,
        deserialize_byte_buf => RequestedForm::Any,
        deserialize_unit => RequestedForm::Unit,
        deserialize_map => RequestedForm::Map,
        deserialize_bool => RequestedForm::Scalar(Kind::Bool),
        deserialize_i8 => RequestedForm::Scalar(Kind::I8),
        deserialize_i16 => RequestedForm::Scalar(Kind::I16),
        deserialize_i32 => RequestedForm::Scalar(Kind::I32),
        deserialize_i64 => RequestedForm::Scalar(Kind::Int),
        deserialize_i128 => RequestedForm::Scalar(Kind::I128),
        deserialize_u8 => RequestedForm::Scalar(Kind::U8),
        deserialize_u16 => RequestedForm::Scalar(Kind::U16),
        deserialize_u32 => RequestedForm::Scalar(Kind::U32),
        deserialize_u64 => RequestedForm::Scalar(Kind::U64),
        deserialize_u128 => RequestedForm::Scalar(Kind::U128),
        deserialize_f32 => RequestedForm::Scalar(Kind::F32),
        deserialize_f64 => RequestedForm::Scalar(Kind::Float),
        deserialize_char => RequestedForm::Scalar(Kind::Char),
        deserialize_string => RequestedForm::Scalar(Kind::Text),
    }

    /// Recognises jiff's `DateTime` and `ZonedDateTime` by the visitor's name, because no sample value
    /// distinguishes them from its other time types.
    fn deserialize_str<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        let is_of = |owner: &str| type_name::<V>().contains(&format!("::deserialize::{owner}Visitor"));
        if is_of("ZonedDateTime") {
            return self.visit(RequestedForm::ZonedDateTime, visitor);
        }
        let kind = if is_of("DateTime") { Kind::CivilDateTime } else { Kind::Text };
        self.visit(RequestedForm::Scalar(kind), visitor)
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        self.found.borrow_mut().is_optional |= self.path.is_empty();
        visitor.visit_some(self.pass_wrapper()?)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self.pass_wrapper()?)
    }

    fn deserialize_unit_struct<V: Visitor<'a>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        self.visit(RequestedForm::Unit, visitor)
    }

    /// serde reads a set as a list. Only the name of its visitor tells them apart.
    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        let owner = type_name::<V>().split("::deserialize::").next().unwrap_or_default();
        self.visit(if owner.contains("Set<") { RequestedForm::Set } else { RequestedForm::List }, visitor)
    }

    fn deserialize_tuple<V: Visitor<'a>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.visit(RequestedForm::Tuple(length), visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'a>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.visit(RequestedForm::Tuple(length), visitor)
    }

    fn deserialize_struct<V: Visitor<'a>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.visit(RequestedForm::Struct(named::<V>(name, fields)), visitor)
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.visit(RequestedForm::Enum(named::<V>(name, variants)), visitor)
    }
}

/// Presents serde's visitor with a map, list or enum that leads only to the part which `step` selects.
struct SinglePartAccess<'a> {
    step: &'a PathStep,
    inner: ProbeDeserializer<'a>,
    position: usize,
}

impl<'a> SinglePartAccess<'a> {
    fn key<S: DeserializeSeed<'a>>(&self, seed: S) -> Result<S::Value, Error> {
        match self.step {
            PathStep::Field(name) | PathStep::Variant(name) => seed.deserialize(StrDeserializer::new(name)),
            PathStep::Entry(sample) => read(seed, sample),
            PathStep::Key | PathStep::Item(_) => self.inner.enter(seed),
        }
    }
}

impl<'a> de::MapAccess<'a> for SinglePartAccess<'a> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.key(seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value, Error> {
        // A type that ignores a failure must not ask for the same entry without end.
        self.inner.enter(seed).and(Err(ended()))
    }
}

impl<'a> de::SeqAccess<'a> for SinglePartAccess<'a> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let PathStep::Item(samples) = self.step else { return Err(ended()) };
        self.position += 1;
        match samples.get(self.position - 1) {
            Some(sample) => read(seed, sample).map(Some),
            None => self.inner.enter(seed).and(Err(ended())),
        }
    }
}

impl<'a> de::EnumAccess<'a> for SinglePartAccess<'a> {
    type Error = Error;
    type Variant = ProbeDeserializer<'a>;

    fn variant_seed<S: DeserializeSeed<'a>>(
        self,
        seed: S,
    ) -> Result<(S::Value, ProbeDeserializer<'a>), Error> {
        Ok((self.key(seed)?, self.inner))
    }
}

/// Probes an enum variant's content. Only a newtype variant contains a separate type to descend into.
impl<'a> de::VariantAccess<'a> for ProbeDeserializer<'a> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.found.borrow_mut().form = RequestedForm::Unit;
        Err(ended())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<S::Value, Error> {
        self.enter(seed)
    }

    fn tuple_variant<V: Visitor<'a>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.enter(VariantContentSeed { form: RequestedForm::Tuple(length), visitor })
    }

    fn struct_variant<V: Visitor<'a>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enter(VariantContentSeed { form: RequestedForm::Struct(named::<V>("variant", fields)), visitor })
    }
}

/// Reads the content of a variant as a tuple or a struct.
struct VariantContentSeed<V> {
    form: RequestedForm,
    visitor: V,
}

impl<'a, V: Visitor<'a>> DeserializeSeed<'a> for VariantContentSeed<V> {
    type Value = V::Value;

    fn deserialize<D: de::Deserializer<'a>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        match self.form {
            RequestedForm::Struct(named) => {
                deserializer.deserialize_struct(named.name, named.members, self.visitor)
            }
            RequestedForm::Tuple(length) => deserializer.deserialize_tuple(length, self.visitor),
            _ => deserializer.deserialize_any(self.visitor),
        }
    }
}
