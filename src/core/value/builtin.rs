//! The encoding of StateFun's built-in types: protobuf messages with the single field 1 (see
//! [`value`](crate::value)).
//!
//! Use [`Value`] if the type is known at compile time, and [`Builtin`] if only its name is, as in an egress.

use std::fmt;

use crate::value::payload::Payload;
use crate::value::protobuf::{Field, Reader, WireError, bytes_length, put_bytes};
use crate::value::{TypedValue, Value, ValueError};

// Field 1 with each wire type: `1 << 3 | wire type`.
const TAG_VARINT: u8 = 0x08;
const TAG_FIXED64: u8 = 0x09;
const TAG_BYTES: u8 = 0x0a;
const TAG_FIXED32: u8 = 0x0d;

/// The longest string whose protobuf encoding fits into a `Payload` without an allocation. Its length takes
/// one byte.
const SHORT_STRING_BYTES_MAX: usize = 36;

impl Value for bool {
    const TYPENAME: &'static str = "io.statefun.types/bool";

    fn encode(&self) -> Payload {
        if *self { Payload::copy_from(&[TAG_VARINT, 1]) } else { Payload::EMPTY }
    }

    fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        read(Self::TYPENAME, bytes, Field::bool)
    }
}

/// Implements StateFun's encoding of a fixed-width number: no bytes if all its bits are zero, else the
/// protobuf tag and the little-endian bytes.
macro_rules! fixed {
    ($number:ty, $typename:literal, $tag:ident, $field:path) => {
        impl Value for $number {
            const TYPENAME: &'static str = $typename;

            fn encode(&self) -> Payload {
                let number = self.to_le_bytes();
                if number.iter().all(|byte| *byte == 0) {
                    return Payload::EMPTY;
                }
                let mut bytes = [$tag; 1 + size_of::<Self>()];
                bytes[1..].copy_from_slice(&number);
                Payload::copy_from(&bytes)
            }

            fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
                // Fast path for the canonical encoding.
                if let [$tag, number @ ..] = bytes
                    && let Ok(number) = number.try_into()
                {
                    return Ok(Self::from_le_bytes(number));
                }
                read(Self::TYPENAME, bytes, |field| $field(field).map(Self::from_le_bytes))
            }
        }
    };
}

fixed!(i32, "io.statefun.types/int", TAG_FIXED32, Field::fixed32);
fixed!(i64, "io.statefun.types/long", TAG_FIXED64, Field::fixed64);
fixed!(f32, "io.statefun.types/float", TAG_FIXED32, Field::fixed32);
fixed!(f64, "io.statefun.types/double", TAG_FIXED64, Field::fixed64);

/// Encodes a `u64` as decimal digits, because StateFun has no unsigned type. Digits are valid text and valid
/// JSON, so every SDK can read them.
///
/// A `long` that is not negative is read too, so a state may change from `i64` to `u64`.
impl Value for u64 {
    const TYPENAME: &'static str = "fogfun.types/u64";

    fn encode(&self) -> Payload {
        Payload::copy_from(itoa::Buffer::new().format(*self).as_bytes())
    }

    fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        let digits =
            std::str::from_utf8(bytes).map_err(|error| ValueError::malformed(Self::TYPENAME, error))?;
        digits.parse().map_err(|error| ValueError::malformed(Self::TYPENAME, error))
    }

    fn has_typename(typename: &str) -> bool {
        typename == Self::TYPENAME || typename == i64::TYPENAME
    }

    fn decode_named(typename: &str, bytes: &[u8]) -> Result<Self, ValueError> {
        match typename {
            Self::TYPENAME => Self::decode(bytes),
            i64::TYPENAME => {
                let long = i64::decode(bytes)?;
                let negative = |_| ValueError::malformed(Self::TYPENAME, format!("{long} is negative"));
                Self::try_from(long).map_err(negative)
            }
            _ => Err(ValueError::OtherType { expected: Self::TYPENAME, found: typename.into() }),
        }
    }
}

impl Value for String {
    const TYPENAME: &'static str = "io.statefun.types/string";

    fn encode(&self) -> Payload {
        encode_string(self)
    }

    fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        decode_string(bytes).map(str::to_owned)
    }
}

/// Encodes like a `String`, without allocating one.
impl From<&str> for TypedValue {
    fn from(text: &str) -> Self {
        Self::new(smol_str::SmolStr::new_static(String::TYPENAME), encode_string(text))
    }
}

fn encode_string(text: &str) -> Payload {
    if text.is_empty() {
        return Payload::EMPTY;
    }
    if let Ok(length) = u8::try_from(text.len())
        && text.len() <= SHORT_STRING_BYTES_MAX
    {
        let mut bytes = [0; SHORT_STRING_BYTES_MAX + 2];
        bytes[..2].copy_from_slice(&[TAG_BYTES, length]);
        bytes[2..2 + text.len()].copy_from_slice(text.as_bytes());
        return Payload::copy_from(&bytes[..2 + text.len()]);
    }
    let mut bytes = Vec::with_capacity(bytes_length(1, text.as_bytes()));
    put_bytes(1, text.as_bytes(), &mut bytes);
    Payload::from(bytes)
}

fn decode_string(bytes: &[u8]) -> Result<&str, ValueError> {
    read(String::TYPENAME, bytes, Field::text)
}

/// Reads field 1 of any proto3 encoding. It skips other fields; the last occurrence wins; absent means
/// default.
fn read<'a, T: Default>(
    typename: &'static str,
    message: &'a [u8],
    value_of: impl Fn(&Field<'a>) -> Result<T, WireError>,
) -> Result<T, ValueError> {
    let malformed = |error| ValueError::malformed(typename, error);
    let mut value = T::default();
    for field in Reader::new(message) {
        let field = field.map_err(malformed)?;
        if field.number == 1 {
            value = value_of(&field).map_err(malformed)?;
        }
    }
    Ok(value)
}

/// A borrowed built-in value whose type is known only at run time.
#[derive(Debug, Clone, Copy, PartialEq)]
#[doc(hidden)]
pub enum Builtin<'a> {
    Bool(bool),
    Int(i32),
    Long(i64),
    Unsigned(u64),
    Float(f32),
    Double(f64),
    Text(&'a str),
}

impl<'a> Builtin<'a> {
    /// `None` if the type is not built in, `Some(Err(_))` if the bytes are not of that type.
    pub fn decode(typename: &str, bytes: &'a [u8]) -> Option<Result<Self, ValueError>> {
        Some(match typename {
            bool::TYPENAME => bool::decode(bytes).map(Self::Bool),
            i32::TYPENAME => i32::decode(bytes).map(Self::Int),
            i64::TYPENAME => i64::decode(bytes).map(Self::Long),
            u64::TYPENAME => u64::decode(bytes).map(Self::Unsigned),
            f32::TYPENAME => f32::decode(bytes).map(Self::Float),
            f64::TYPENAME => f64::decode(bytes).map(Self::Double),
            String::TYPENAME => decode_string(bytes).map(Self::Text),
            _ => return None,
        })
    }

    /// False for infinity and NaN, which JSON cannot represent.
    pub fn is_finite(&self) -> bool {
        match self {
            Self::Float(value) => value.is_finite(),
            Self::Double(value) => value.is_finite(),
            Self::Bool(_) | Self::Int(_) | Self::Long(_) | Self::Unsigned(_) | Self::Text(_) => true,
        }
    }
}

/// Plain text: `true`, `-7`, `21.5`, `1e300`, `hi`. Numbers that are neither tiny nor huge have no exponent.
impl fmt::Display for Builtin<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Bool(value) => write!(f, "{value}"),
            Self::Int(value) => write!(f, "{value}"),
            Self::Long(value) => write!(f, "{value}"),
            Self::Unsigned(value) => write!(f, "{value}"),
            Self::Float(value) if is_plain(f64::from(value)) => write!(f, "{value}"),
            Self::Float(value) => write!(f, "{value:e}"),
            Self::Double(value) if is_plain(value) => write!(f, "{value}"),
            Self::Double(value) => write!(f, "{value:e}"),
            Self::Text(value) => f.write_str(value),
        }
    }
}

fn is_plain(value: f64) -> bool {
    let size = value.abs();
    size == 0.0 || !value.is_finite() || (1e-6..1e21).contains(&size)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    // Each wrapper as prost writes it.
    #[derive(Clone, PartialEq, prost::Message)]
    struct BooleanWrapper {
        #[prost(bool, tag = "1")]
        value: bool,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct IntWrapper {
        #[prost(sfixed32, tag = "1")]
        value: i32,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct LongWrapper {
        #[prost(sfixed64, tag = "1")]
        value: i64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct FloatWrapper {
        #[prost(float, tag = "1")]
        value: f32,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct DoubleWrapper {
        #[prost(double, tag = "1")]
        value: f64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct StringWrapper {
        #[prost(string, tag = "1")]
        value: String,
    }

    fn protobuf(message: &impl prost::Message) -> Vec<u8> {
        message.encode_to_vec()
    }

    fn golden<T: Value + PartialEq + std::fmt::Debug>(value: T, bytes: &[u8]) {
        assert_eq!(&*value.encode(), bytes, "{value:?}");
        assert_eq!(T::decode(bytes).unwrap(), value);
    }

    #[test]
    fn bytes_are_those_of_statefun() {
        golden(true, &[0x08, 0x01]);
        golden(false, &[]);
        golden(-1_i32, &[0x0d, 0xff, 0xff, 0xff, 0xff]);
        golden(0_i32, &[]);
        golden(7_i64, &[0x09, 7, 0, 0, 0, 0, 0, 0, 0]);
        golden(0_i64, &[]);
        golden(1.5_f32, &[0x0d, 0x00, 0x00, 0xc0, 0x3f]);
        golden(0.0_f32, &[]);
        golden(1.5_f64, &[0x09, 0, 0, 0, 0, 0, 0, 0xf8, 0x3f]);
        golden(0.0_f64, &[]);
        golden("hi".to_owned(), &[0x0a, 0x02, 0x68, 0x69]);
        golden(String::new(), &[]);
    }

    #[test]
    fn an_unsigned_number_has_its_whole_range_and_reads_a_long() {
        golden(u64::MAX, b"18446744073709551615");
        assert_eq!(TypedValue::from(7_i64).get::<u64>().unwrap(), 7);
        assert!(TypedValue::from(-7_i64).get::<u64>().unwrap_err().to_string().ends_with("-7 is negative"));
        assert_eq!(Builtin::decode(u64::TYPENAME, b"7").unwrap().unwrap(), Builtin::Unsigned(7));
    }

    #[test]
    fn negative_zero_is_not_zero() {
        // Java compares the bits: -0.0 is not the default.
        assert_eq!(&*(-0.0_f32).encode(), &[0x0d, 0, 0, 0, 0x80]);
        assert!(f32::decode(&[0x0d, 0, 0, 0, 0x80]).unwrap().is_sign_negative());
        assert!(f64::decode(&(-0.0_f64).encode()).unwrap().is_sign_negative());
    }

    #[test]
    fn any_proto3_encoding_is_read() {
        // An explicit default, a field given twice, an unknown field (number 4, as forks add).
        assert!(!bool::decode(&[0x08, 0x00]).unwrap());
        assert_eq!(i32::decode(&[0x0d, 1, 0, 0, 0, 0x0d, 2, 0, 0, 0]).unwrap(), 2);
        assert_eq!(i32::decode(&[0x22, 1, 0x7a, 0x0d, 2, 0, 0, 0]).unwrap(), 2);
        assert_eq!(String::decode(&[0x0a, 1, b'a', 0x0a, 1, b'b']).unwrap(), "b");
    }

    #[test]
    fn a_value_known_by_name_is_plain_text() {
        let cases: [(TypedValue, &str); 10] = [
            (true.into(), "true"),
            (false.into(), "false"),
            ((-1_i32).into(), "-1"),
            (7_i64.into(), "7"),
            (0.1_f32.into(), "0.1"),
            (21.0_f64.into(), "21"),
            ((-0.0_f64).into(), "-0"),
            (1e21_f64.into(), "1e21"),
            ("hi".into(), "hi"),
            ("".into(), ""),
        ];
        for (value, text) in cases {
            assert_eq!(Builtin::decode(&value.typename, value.bytes()).unwrap().unwrap().to_string(), text);
        }
        assert!(Builtin::decode("example/other", &[]).is_none());
        assert!(Builtin::decode(i32::TYPENAME, &[0x0d]).unwrap().is_err());
    }

    #[test]
    fn garbage_is_an_error() {
        for bytes in [&[0x0d][..], &[0x0d, 1, 2, 3], &[0xff], &[0x08, 0x01]] {
            assert!(matches!(i32::decode(bytes), Err(ValueError::Malformed { .. })), "{bytes:?}");
        }
        assert!(String::decode(&[0x0a, 0x05, b'a']).is_err());
        assert!(String::decode(&[0x0a, 0x01, 0xff]).is_err());
        assert!(String::decode(b"hi!").is_err());
        assert!(f64::decode(&[9, 0, 0, 0, 0, 0, 0, 0, 0, 0]).is_err());
        assert!(bool::decode(&[0x08]).is_err());
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn our_bytes_are_protobufs(boolean: bool, int: i32, long: i64, float: f32, double: f64, text in ".{0,200}") {
            prop_assert_eq!(&*boolean.encode(), protobuf(&BooleanWrapper { value: boolean }));
            prop_assert_eq!(&*int.encode(), protobuf(&IntWrapper { value: int }));
            prop_assert_eq!(&*long.encode(), protobuf(&LongWrapper { value: long }));
            prop_assert_eq!(&*text.encode(), protobuf(&StringWrapper { value: text.clone() }));
            // prost takes -0.0 for the default, which StateFun does not.
            if float != 0.0 {
                prop_assert_eq!(&*float.encode(), protobuf(&FloatWrapper { value: float }));
            }
            if double != 0.0 {
                prop_assert_eq!(&*double.encode(), protobuf(&DoubleWrapper { value: double }));
            }
        }

        #[test]
        fn what_is_written_is_read(int: i32, long: i64, float: f32, double: f64, text in ".{0,200}") {
            prop_assert_eq!(i32::decode(&int.encode()).unwrap(), int);
            prop_assert_eq!(i64::decode(&long.encode()).unwrap(), long);
            prop_assert_eq!(f32::decode(&float.encode()).unwrap().to_bits(), float.to_bits());
            prop_assert_eq!(f64::decode(&double.encode()).unwrap().to_bits(), double.to_bits());
            prop_assert_eq!(String::decode(&text.encode()).unwrap(), text);
        }

        #[test]
        fn no_bytes_make_a_decoder_panic(bytes: Vec<u8>) {
            let _ = (bool::decode(&bytes), i32::decode(&bytes), i64::decode(&bytes));
            let _ = (f32::decode(&bytes), f64::decode(&bytes), String::decode(&bytes));
        }
    }
}
