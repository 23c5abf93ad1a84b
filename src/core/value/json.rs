//! Values that are JSON: the types of [`json_value!`](crate::json_value), and `serde_json::Value`.
//!
//! JSON is *plain* if it has no type name of its own, like a record of an ingress with `format: json` and no
//! `valueType`. Each type here can be read from plain JSON.
//!
//! The functions are public only for the macro.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::value::payload::Payload;
use crate::value::text::without_bom;
use crate::value::{Value, ValueError};

/// The type name of plain JSON.
pub const JSON_TYPENAME: &str = "fogfun.types/json";
/// The beginning of a long history or deque, which is stored as an array with one item in each line.
pub const JSON_LINES_BEGIN: &str = "[\t\n";
/// The type name of the JSON array of results that the node passes to the function of an output.
#[doc(hidden)]
pub const DELIVERIES_TYPENAME: &str = "fogfun.types/deliveries";
/// The type name of plain JSON that has arrived over HTTP.
const HTTP_TYPENAME: &str = "application/json";

/// Makes a serde type a [`Value`]: a message, a record, a timer or a state, encoded as JSON.
///
/// The type name is stored with each value, so keep it once it is in use. The bytes are those of
/// [`Json<T>`](crate::value::Json).
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::TypedValue;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Reading {
///     celsius: f64,
/// }
///
/// fogfun::json_value!(Reading, "home/reading");
///
/// let value = TypedValue::from(Reading { celsius: 4.5 });
/// assert_eq!(value.bytes(), br#"{"celsius":4.5}"#);
/// assert_eq!(value.get::<Reading>()?.celsius, 4.5);
/// # Ok::<(), fogfun::FunctionError>(())
/// ```
///
/// # An earlier form
/// With `from`, a type declares its earlier form. States, timers and waiting messages of that form are
/// converted with [`From`] when a function reads them. The earlier form may have an earlier one in turn.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::TypedValue;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct BalanceInEuros {
///     euros: i64,
/// }
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Balance {
///     cents: i64,
/// }
///
/// impl From<BalanceInEuros> for Balance {
///     fn from(earlier: BalanceInEuros) -> Self {
///         Self { cents: 100 * earlier.euros }
///     }
/// }
///
/// fogfun::json_value!(BalanceInEuros, "shop/balance");
/// fogfun::json_value!(Balance, "shop/balance-2", from BalanceInEuros);
///
/// let stored = TypedValue::from(BalanceInEuros { euros: 3 });
/// assert_eq!(stored.get::<Balance>()?.cents, 300);
/// # Ok::<(), fogfun::FunctionError>(())
/// ```
///
/// If the new and the earlier type have the same type name, JSON is read as the earlier type only if it does
/// not fit the new one.
#[macro_export]
macro_rules! json_value {
    ($type:ty, $typename:expr $(, from $earlier:ty)? $(,)?) => {
        impl $crate::Value for $type {
            const TYPENAME: &'static str = $typename;
            const IS_JSON: bool = true;

            fn encode(&self) -> $crate::value::payload::Payload {
                $crate::value::json::encode($typename, self)
            }

            fn decode(bytes: &[u8]) -> ::core::result::Result<Self, $crate::value::ValueError> {
                <Self as $crate::Value>::decode_named($typename, bytes)
            }

            fn has_typename(typename: &str) -> bool {
                typename == $typename $(|| <$earlier as $crate::Value>::has_typename(typename))?
            }

            #[inline]
            fn decode_named(
                typename: &str,
                bytes: &[u8],
            ) -> ::core::result::Result<Self, $crate::value::ValueError> {
                $crate::value::json::decode_named::<Self>(typename, bytes)
                    $(.or_else(|error| $crate::value::json::convert::<$earlier, Self>(typename, bytes, error)))?
            }
        }
    };
}

/// Plain JSON of any shape.
impl Value for serde_json::Value {
    const TYPENAME: &'static str = JSON_TYPENAME;
    const IS_JSON: bool = true;

    fn encode(&self) -> Payload {
        encode(Self::TYPENAME, self)
    }

    fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        decode(Self::TYPENAME, bytes)
    }

    fn has_typename(typename: &str) -> bool {
        is_plain(typename)
    }
}

/// Whether values with this type name are JSON without a name of its own.
#[inline]
pub fn is_plain(typename: &str) -> bool {
    typename == JSON_TYPENAME || typename == HTTP_TYPENAME
}

/// # Panics
/// If the type's `Serialize` fails, for example for a map whose keys are not strings. Inside an invocation
/// the panic fails only that invocation.
#[expect(clippy::panic, reason = "a Serialize that fails is a mistake in the program")]
pub fn encode<T: Serialize>(typename: &'static str, value: &T) -> Payload {
    match serde_json::to_vec(value) {
        Ok(bytes) => Payload::from(bytes),
        Err(error) => panic!("a value of type `{typename}` cannot be JSON: {error}"),
    }
}

pub(super) fn decode<T: DeserializeOwned>(typename: &'static str, bytes: &[u8]) -> Result<T, ValueError> {
    serde_json::from_slice(without_bom(bytes)).map_err(|error| ValueError::malformed(typename, error))
}

/// Decodes a value that has the type's own name, or is plain JSON.
#[inline]
pub fn decode_named<T: Value + DeserializeOwned>(typename: &str, bytes: &[u8]) -> Result<T, ValueError> {
    if typename != T::TYPENAME && !is_plain(typename) {
        return Err(ValueError::OtherType { expected: T::TYPENAME, found: typename.into() });
    }
    decode(T::TYPENAME, bytes)
}

/// Decodes a value as the `Earlier` version of its type and converts it, after decoding it as `Current` has
/// failed with `error`.
pub fn convert<Earlier: Value, Current: From<Earlier>>(
    typename: &str,
    bytes: &[u8],
    error: ValueError,
) -> Result<Current, ValueError> {
    let is_named_as_earlier =
        matches!(error, ValueError::OtherType { .. }) && Earlier::has_typename(typename);
    match Earlier::decode_named(typename, bytes) {
        Ok(earlier) => Ok(Current::from(earlier)),
        Err(earlier_error) if is_named_as_earlier => Err(earlier_error),
        Err(_) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::value::{Json, JsonType, TypedValue};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Euros {
        euros: i64,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Cents {
        cents: i64,
    }

    impl From<i64> for Euros {
        fn from(euros: i64) -> Self {
            Self { euros }
        }
    }

    impl From<Euros> for Cents {
        fn from(earlier: Euros) -> Self {
            Self { cents: 100 * earlier.euros }
        }
    }

    json_value!(Euros, "test/balance", from i64);
    json_value!(Cents, "test/balance", from Euros);

    impl JsonType for Cents {
        const TYPENAME: &'static str = "test/balance";
    }

    fn json(typename: &str, text: &str) -> TypedValue {
        TypedValue::new(typename, text.as_bytes())
    }

    #[test]
    fn a_type_has_the_same_bytes_with_and_without_the_wrapper() {
        assert_eq!(TypedValue::from(Cents { cents: 5 }), TypedValue::from(Json(Cents { cents: 5 })));
    }

    #[test]
    fn each_earlier_form_is_converted() {
        for stored in [TypedValue::from(3_i64), Euros { euros: 3 }.into(), Cents { cents: 300 }.into()] {
            assert!(stored.is::<Cents>());
            assert_eq!(stored.get::<Cents>().unwrap(), Cents { cents: 300 });
        }
    }

    #[test]
    fn plain_json_is_read_in_any_form() {
        for typename in [JSON_TYPENAME, HTTP_TYPENAME] {
            assert_eq!(json(typename, r#"{"cents":7}"#).get::<Cents>().unwrap(), Cents { cents: 7 });
            assert_eq!(json(typename, r#"{"euros":7}"#).get::<Cents>().unwrap(), Cents { cents: 700 });
            assert_eq!(json(typename, "[1]").get::<serde_json::Value>().unwrap(), serde_json::json!([1]));
        }
    }

    #[test]
    fn the_wrapper_reads_no_plain_json() {
        let read = json(JSON_TYPENAME, r#"{"cents":7}"#).get::<Json<Cents>>();
        assert!(matches!(read, Err(ValueError::OtherType { .. })));
    }

    #[test]
    fn an_error_is_about_the_form_that_the_name_stands_for() {
        let error = |value: TypedValue| value.get::<Cents>().unwrap_err().to_string();
        assert!(error(json("test/balance", "{}")).contains("missing field `cents`"));
        assert!(error(json(i64::TYPENAME, "x")).contains("malformed value of type `io.statefun.types/long`"));
        assert!(error(true.into()).starts_with("expected a value of type `test/balance`"));
    }
}
