//! Custom value types, encoded as JSON with serde or as CBOR with minicbor.

use std::ops::{Deref, DerefMut};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::value::payload::Payload;
use crate::value::{Value, ValueError, json};

/// A type that is encoded as JSON, and has its own type name.
pub trait JsonType: Serialize + DeserializeOwned {
    /// The type name, `namespace/name`.
    const TYPENAME: &'static str;
}

/// A value encoded as UTF-8 JSON, which people and every SDK can read.
///
/// [`json_value!`](crate::json_value) gives a type the same bytes without this wrapper.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::value::TypedValue;
/// use fogfun::value::{Json, JsonType};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Reading { celsius: f64 }
///
/// impl JsonType for Reading {
///     const TYPENAME: &'static str = "example/reading";
/// }
///
/// let value = TypedValue::of(&Json(Reading { celsius: 4.5 }));
/// assert_eq!(value.bytes(), br#"{"celsius":4.5}"#);
/// assert_eq!(value.get::<Json<Reading>>().unwrap().celsius, 4.5);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Json<T>(pub T);

/// # Panics
/// `encode` panics if the type's `Serialize` fails, for example for a map whose keys are not strings. Inside
/// an invocation the panic fails only that invocation.
impl<T: JsonType> Value for Json<T> {
    const TYPENAME: &'static str = T::TYPENAME;
    const IS_JSON: bool = true;

    fn encode(&self) -> Payload {
        json::encode(T::TYPENAME, &self.0)
    }

    fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        json::decode(T::TYPENAME, bytes).map(Self)
    }
}

/// A type that is encoded as CBOR, and has its own type name.
pub trait CborType: minicbor::Encode<()> + for<'bytes> minicbor::Decode<'bytes, ()> {
    /// The type name, `namespace/name`.
    const TYPENAME: &'static str;
}

/// A value encoded as CBOR, which is compact. Fields are numbered, so you can add some and still read old
/// state.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::value::TypedValue;
/// use fogfun::value::{Cbor, CborType};
///
/// #[derive(minicbor::Encode, minicbor::Decode)]
/// struct Statistics {
///     #[n(0)] count: u64,
///     #[n(1)] sum: f64,
/// }
///
/// impl CborType for Statistics {
///     const TYPENAME: &'static str = "example/statistics";
/// }
///
/// let value = TypedValue::of(&Cbor(Statistics { count: 2, sum: 9.0 }));
/// assert_eq!(value.bytes().len(), 11);
/// assert_eq!(value.get::<Cbor<Statistics>>().unwrap().count, 2);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Cbor<T>(pub T);

/// # Panics
/// `encode` panics if the type's `Encode` says that it failed; see [`Json`].
impl<T: CborType> Value for Cbor<T> {
    const TYPENAME: &'static str = T::TYPENAME;

    #[expect(clippy::panic, reason = "an Encode that fails is a mistake in the program")]
    fn encode(&self) -> Payload {
        match minicbor::to_vec(&self.0) {
            Ok(bytes) => Payload::from(bytes),
            Err(error) => panic!("a value of type `{}` cannot be CBOR: {error}", T::TYPENAME),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        let mut decoder = minicbor::Decoder::new(bytes);
        let value =
            decoder.decode().map_err(|error| ValueError::malformed(T::TYPENAME, error.to_string()))?;
        if decoder.position() < bytes.len() {
            return Err(ValueError::malformed(T::TYPENAME, "bytes follow the value"));
        }
        Ok(Self(value))
    }
}

impl<T> Deref for Json<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Json<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T> Deref for Cbor<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Cbor<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize, minicbor::Encode, minicbor::Decode)]
    struct Pair {
        #[n(0)]
        left: u32,
        #[n(1)]
        right: Option<String>,
    }

    impl JsonType for Pair {
        const TYPENAME: &'static str = "test/json";
    }

    impl CborType for Pair {
        const TYPENAME: &'static str = "test/cbor";
    }

    fn pair() -> Pair {
        Pair { left: 1, right: Some("x".repeat(100)) }
    }

    #[test]
    fn json_and_cbor_go_round() {
        assert_eq!(Json::<Pair>::decode(&Json(pair()).encode()).unwrap().0, pair());
        assert_eq!(Cbor::<Pair>::decode(&Cbor(pair()).encode()).unwrap().0, pair());
    }

    impl JsonType for f64 {
        const TYPENAME: &'static str = "test/double";
    }

    impl JsonType for f32 {
        const TYPENAME: &'static str = "test/float";
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, ..crate::properties::seeded() })]

        #[test]
        fn json_gives_back_the_number_it_was_given(double: f64, float: f32) {
            prop_assert_eq!(Json::<f64>::decode(&Json(double).encode()).unwrap().0.to_bits(), double.to_bits());
            prop_assert_eq!(Json::<f32>::decode(&Json(float).encode()).unwrap().0.to_bits(), float.to_bits());
        }
    }

    #[test]
    fn what_is_torn_or_followed_by_more_is_malformed() {
        let json = Json(pair()).encode();
        let cbor = Cbor(pair()).encode();
        for bytes in [&json[..json.len() - 1], &[&json[..], b"0"].concat(), b""] {
            assert!(matches!(Json::<Pair>::decode(bytes), Err(ValueError::Malformed { .. })));
        }
        for bytes in [&cbor[..cbor.len() - 1], &[&cbor[..], b"0"].concat(), b""] {
            assert!(matches!(Cbor::<Pair>::decode(bytes), Err(ValueError::Malformed { .. })));
        }
    }
}
