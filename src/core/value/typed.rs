//! Typed values: bytes with a type name, opaque to the engine.
//!
//! Functions decode them through [`Value`], a Rust type with a type name and an encoding.
//! [`value`](crate::value) lists the built-in types, JSON and CBOR.

use std::error::Error;

use smol_str::SmolStr;

use crate::value::payload::{Payload, allocation_bytes, text_heap_bytes};

/// StateFun's `TypedValue`: a type name and, unless absent, bytes.
///
/// Present-but-empty is not absent: the StateFun built-ins encode 0, `false` and `""` as no bytes at all.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::value::{TypedValue, ValueError};
///
/// let value = TypedValue::of(&7_i64);
/// assert!(value.is::<i64>());
/// assert_eq!(value.get::<i64>().unwrap(), 7);
/// assert!(matches!(value.get::<String>(), Err(ValueError::OtherType { .. })));
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TypedValue {
    /// The type, usually `namespace/name`; StateFun does not check its form and neither do we.
    pub typename: SmolStr,
    /// The bytes; `None` is StateFun's `has_value = false`.
    pub value: Option<Payload>,
    /// Protobuf fields that a remote function added; they are passed on unchanged.
    pub unknown_fields: UnknownFields,
}

/// Unknown fields of StateFun's `TypedValue` message, as raw bytes including tags. They are sent and stored
/// with the value, so that remote functions get them back.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UnknownFields(Option<std::sync::Arc<Vec<u8>>>);

impl UnknownFields {
    /// No unknown fields.
    pub const NONE: Self = Self(None);

    /// Copies the concatenated encodings of fields.
    #[must_use]
    pub fn copy_from(bytes: &[u8]) -> Self {
        Self((!bytes.is_empty()).then(|| std::sync::Arc::new(bytes.to_vec())))
    }

    /// The concatenated encodings of the fields.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }

    /// The heap size in bytes. Shared bytes count in full for each holder.
    #[must_use]
    #[inline]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.0
            .as_ref()
            .map_or(0, |bytes| allocation_bytes(size_of::<Vec<u8>>()) + allocation_bytes(bytes.len()))
    }
}

impl TypedValue {
    /// A value from its type's name and its bytes, as they are.
    #[must_use]
    pub fn new(typename: impl Into<SmolStr>, value: impl Into<Payload>) -> Self {
        Self { typename: typename.into(), value: Some(value.into()), ..Self::default() }
    }

    /// A value of a Rust type. Allocates only if the encoding is longer than a [`Payload`] holds in place.
    #[must_use]
    pub fn of<T: Value>(value: &T) -> Self {
        Self {
            typename: SmolStr::new_static(T::TYPENAME),
            value: Some(value.encode()),
            unknown_fields: UnknownFields::NONE,
        }
    }

    /// Whether the type name is that of `T` or of an earlier version of `T` that it converts from, even if
    /// the value is absent.
    #[must_use]
    pub fn is<T: Value>(&self) -> bool {
        T::has_typename(&self.typename)
    }

    /// The value as a Rust type.
    ///
    /// # Errors
    /// If the value is of another type, absent, or malformed.
    pub fn get<T: Value>(&self) -> Result<T, ValueError> {
        match &self.value {
            Some(bytes) => T::decode_named(&self.typename, bytes),
            None if self.is::<T>() => Err(ValueError::Absent { expected: T::TYPENAME }),
            None => Err(ValueError::OtherType { expected: T::TYPENAME, found: self.typename.clone() }),
        }
    }

    /// The bytes; none if the value is absent.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.value.as_deref().unwrap_or_default()
    }

    /// The heap size of the bytes, the unknown fields and a long type name.
    #[must_use]
    #[inline]
    #[doc(hidden)]
    pub fn heap_bytes(&self) -> usize {
        text_heap_bytes(&self.typename)
            + self.value.as_ref().map_or(0, Payload::heap_bytes)
            + self.unknown_fields.heap_bytes()
    }
}

/// Lets `context.send(target, 7_i64)` take any [`Value`].
impl<T: Value> From<T> for TypedValue {
    fn from(value: T) -> Self {
        Self::of(&value)
    }
}

/// A Rust type that has a type name and an encoding: what a message, a record or a state can hold.
///
/// [`json_value!`](crate::json_value) implements it for a serde type. For another encoding, implement it by
/// hand:
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::value::payload::Payload;
/// use fogfun::value::{Value, ValueError};
///
/// /// Hundredths of a degree.
/// struct Temperature(i16);
///
/// impl Value for Temperature {
///     const TYPENAME: &'static str = "example/temperature";
///
///     fn encode(&self) -> Payload {
///         Payload::copy_from(&self.0.to_le_bytes())
///     }
///
///     fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
///         let bytes = bytes.try_into().map_err(|error| ValueError::malformed(Self::TYPENAME, error))?;
///         let bytes: &[u8; 2] = bytes;
///         Ok(Self(i16::from_le_bytes(*bytes)))
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a FogFun value",
    note = "a serde type of your own crate becomes a value with `fogfun::json_value!(YourType, \"namespace/name\")`",
    note = "a type of another crate, such as a `Vec`, needs a struct of your own around it",
    note = "the handler for a `Tick` is added with `Handlers::on_tick`",
    note = "bool, i32, i64, u64, f32, f64, String and serde_json::Value are values already"
)]
pub trait Value: Sized {
    /// The type name, `namespace/name`. It is stored with every value, so keep it once it is in use.
    const TYPENAME: &'static str;

    /// Whether the encoding is JSON. A handler for such a type may also get JSON that has no type name.
    const IS_JSON: bool = false;

    /// Encodes the value. Equal values should give equal bytes.
    fn encode(&self) -> Payload;

    /// Decodes untrusted bytes.
    ///
    /// # Errors
    /// [`ValueError::Malformed`] if the bytes are not an encoding of this type.
    fn decode(bytes: &[u8]) -> Result<Self, ValueError>;

    /// Whether values with this type name can be read as this type. A type that declares an earlier version
    /// of itself also accepts that version's name.
    #[must_use]
    #[inline]
    fn has_typename(typename: &str) -> bool {
        typename == Self::TYPENAME
    }

    /// Decodes a value that was stored or sent under `typename`. A type that declares an earlier version of
    /// itself converts such values here.
    ///
    /// # Errors
    /// [`ValueError::OtherType`] if the name is that of another type; else as [`decode`](Self::decode).
    #[inline]
    fn decode_named(typename: &str, bytes: &[u8]) -> Result<Self, ValueError> {
        if !Self::has_typename(typename) {
            return Err(ValueError::OtherType { expected: Self::TYPENAME, found: typename.into() });
        }
        Self::decode(bytes)
    }
}

/// A value that cannot be read as the requested type.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ValueError {
    /// The type is right, but there is no value (StateFun's `has_value = false`).
    #[error("expected a value of type `{expected}`, found it absent")]
    Absent {
        /// The type that was asked for.
        expected: &'static str,
    },
    /// The value is of another type. Reading it as the type `found` would succeed.
    #[error("expected a value of type `{expected}`, found one of type `{found}`")]
    OtherType {
        /// The type that was asked for.
        expected: &'static str,
        /// The value's type name.
        found: SmolStr,
    },
    /// The bytes are not an encoding of the value's type.
    #[error("malformed value of type `{typename}`: {source}")]
    Malformed {
        /// The value's type name.
        typename: &'static str,
        /// What the decoder found wrong with the bytes.
        source: Box<dyn Error + Send + Sync>,
    },
}

impl ValueError {
    /// Creates the error for a failed [`Value::decode`]. `what` is a text or an error.
    #[must_use]
    pub fn malformed(typename: &'static str, what: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Malformed { typename, source: what.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_empty_mistyped_and_malformed_are_told_apart() {
        let absent = TypedValue { typename: i64::TYPENAME.into(), ..TypedValue::default() };
        assert!(absent.is::<i64>());
        assert!(matches!(absent.get::<i64>(), Err(ValueError::Absent { .. })));
        assert_eq!(TypedValue::new(i64::TYPENAME, Payload::EMPTY).get::<i64>().unwrap(), 0);
        assert!(matches!(
            TypedValue::from(1_i32).get::<i64>(),
            Err(ValueError::OtherType { expected: i64::TYPENAME, found }) if found == i32::TYPENAME
        ));
        assert!(matches!(
            TypedValue::new(i64::TYPENAME, &[0xff][..]).get::<i64>(),
            Err(ValueError::Malformed { typename: i64::TYPENAME, .. })
        ));
    }

    #[test]
    fn text_is_a_statefun_string() {
        assert_eq!(TypedValue::from("hi"), TypedValue::of(&"hi".to_owned()));
    }
}
