//! The one deserializer for replies and the status, which may come from a node of another version.
//!
//! A value that is missing or of an unexpected type reads as zero or empty, so one changed field does not
//! hide the others. A struct is visited as the sequence of its fields, so that missing fields are visited
//! too. That rules out `#[serde(alias)]`, which adds a name to that sequence.
//!
//! It supports only what replies and the status consist of: unsigned integers, flags, strings, options,
//! lists, maps, and enums without data.

use serde::Deserialize;
use serde::de::value::{MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, IntoDeserializer, SeqAccess, Visitor};
use serde_json::{Error, Result, Value};

pub(super) fn read<T: DeserializeOwned>(json: &Value) -> Result<T> {
    T::deserialize(Lenient(json))
}

/// Reads one field of a reply leniently, for `#[serde(deserialize_with)]`.
pub(super) fn field<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> std::result::Result<T, D::Error> {
    let json = Value::deserialize(deserializer)?;
    read(&json).map_err(serde::de::Error::custom)
}

/// Like [`field`], for a field that must be a list.
pub(super) fn list<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> std::result::Result<Vec<T>, D::Error> {
    let entries = Vec::<Value>::deserialize(deserializer)?;
    read(&Value::Array(entries)).map_err(serde::de::Error::custom)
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

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_str(self.0.as_str().unwrap_or_default())
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_string(visitor)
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
        let fields = self.0.as_object().into_iter().flatten();
        visitor.visit_map(MapDeserializer::new(fields.map(|(name, value)| (name.as_str(), Lenient(value)))))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_seq(StructReader(self.0, names))
    }

    /// Reads an enum from its keyword. An unknown keyword reads as the first variant. A variant with fields
    /// is read strictly.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        words: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        if self.0.is_object() {
            return self.0.deserialize_enum(name, words, visitor);
        }
        let word = words.iter().find(|word| self.0.as_str() == Some(**word)).or(words.first());
        visitor.visit_enum(StrDeserializer::new(word.copied().unwrap_or_default()))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char bytes byte_buf unit unit_struct newtype_struct
        tuple_struct identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, Error> for Lenient<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// A JSON object that is being read as a struct, and the names of the fields that are still to be read.
struct StructReader<'a>(&'a Value, &'static [&'static str]);

impl<'a> StructReader<'a> {
    fn next_field(&mut self) -> Lenient<'a> {
        Lenient(self.1.split_off_first().map_or(&Value::Null, |name| &self.0[name]))
    }
}

impl<'de> SeqAccess<'de> for StructReader<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        seed.deserialize(self.next_field()).map(Some)
    }
}
