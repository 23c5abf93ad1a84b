//! The one deserializer for replies and the status, which may come from a node of another version.
//!
//! A value that is missing or of an unexpected type reads as zero or empty, so one changed field does not
//! hide the others. A struct is only ever visited as the sequence of its fields, so the compiler drops most
//! of the code that serde derives. That rules out `#[serde(alias)]`, which adds a name to that sequence.
//!
//! It supports what those types consist of: unsigned integers, flags, strings, options, lists and maps.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, IntoDeserializer, SeqAccess, Visitor};
use serde_json::{Error, Result, Value};

pub(super) fn read<T: DeserializeOwned>(json: &Value) -> std::result::Result<T, String> {
    T::deserialize(Lenient(json)).map_err(|error| error.to_string())
}

struct Lenient<'a>(&'a Value);

impl<'de> Deserializer<'de> for Lenient<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_u64(self.0.as_u64().unwrap_or(0))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(*self.0 == true)
    }

    #[inline(never)]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_str(self.0.as_str().unwrap_or_default())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let length = self.0.as_array().map_or(0, Vec::len);
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(SeqDeserializer::new((0..length).map(|at| Self(&self.0[at]))))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_map(MapDeserializer::new(fields(self.0)))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_seq(Struct(self.0, names))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct newtype_struct
        tuple_struct enum identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, Error> for Lenient<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// An object, and the names of the fields that are still to be read.
struct Struct<'a>(&'a Value, &'static [&'static str]);

impl<'a> Struct<'a> {
    #[inline(never)]
    fn next_field(&mut self) -> Lenient<'a> {
        Lenient(self.1.split_off_first().map_or(&Value::Null, |name| &self.0[name]))
    }
}

impl<'de> SeqAccess<'de> for Struct<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        seed.deserialize(self.next_field()).map(Some)
    }
}

/// Collected here, so that the walk through the map is not compiled once per type of map.
#[inline(never)]
fn fields(json: &Value) -> std::vec::IntoIter<(&str, Lenient<'_>)> {
    let fields = json.as_object().into_iter().flatten();
    fields.map(|(name, value)| (name.as_str(), Lenient(value))).collect::<Vec<_>>().into_iter()
}
