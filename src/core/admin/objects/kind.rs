//! The [`Kind`] of a declared type.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

/// A declared type without its parts.
///
/// Its spelling is stored with the declarations, and Python writes it too. It is Python's name of the type,
/// or Rust's if Python has no such type.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The state of a function without a class.
    #[default]
    #[serde(rename = "")]
    Undeclared,
    #[serde(rename = "Any")]
    Any,
    #[serde(rename = "None")]
    Unit,
    Bool,
    /// Python's `int`, which is stored in 64 bits, or `i64`.
    Int,
    I8,
    I16,
    I32,
    I128,
    U8,
    U16,
    U32,
    U64,
    U128,
    /// Python's `float`, or `f64`.
    Float,
    F32,
    #[serde(rename = "Decimal")]
    Decimal,
    #[serde(rename = "str")]
    Text,
    Char,
    /// Python's `bytes`, which are hexadecimal within JSON.
    Bytes,
    Base64,
    Date,
    Time,
    /// Python's `datetime`, or an instant in Rust, such as `Timestamp`.
    #[serde(rename = "datetime")]
    Timestamp,
    /// A date and a time without a zone in Rust.
    #[serde(rename = "DateTime")]
    CivilDateTime,
    Timedelta,
    #[serde(rename = "Span")]
    Span,
    #[serde(rename = "IpAddr")]
    IpAddress,
    #[serde(rename = "Uuid")]
    Uuid,
    /// Any other type that Rust parses from a text.
    #[serde(rename = "parsed text")]
    ParsedText,
    Optional,
    List,
    Set,
    #[serde(rename = "dict")]
    Map,
    Tuple,
    Union,
    #[serde(rename = "dataclass")]
    Struct,
    Choice,
    Enum,
    /// A kind that this version does not know.
    #[serde(untagged)]
    Other(String),
}

impl Kind {
    /// The values of an integer type, as far as an `i128` can hold them.
    #[must_use]
    pub fn integer_range(&self) -> Option<RangeInclusive<i128>> {
        Some(match self {
            Self::I8 => i8::MIN.into()..=i8::MAX.into(),
            Self::I16 => i16::MIN.into()..=i16::MAX.into(),
            Self::I32 => i32::MIN.into()..=i32::MAX.into(),
            Self::Int => i64::MIN.into()..=i64::MAX.into(),
            Self::I128 => i128::MIN..=i128::MAX,
            Self::U8 => 0..=u8::MAX.into(),
            Self::U16 => 0..=u16::MAX.into(),
            Self::U32 => 0..=u32::MAX.into(),
            Self::U64 => 0..=u64::MAX.into(),
            Self::U128 => 0..=i128::MAX,
            _ => return None,
        })
    }
}

/// Writes the stored spelling.
impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_released_spelling_is_known_and_written_back() {
        let of_python = "Any None bool int float Decimal str bytes base64 date time datetime timedelta optional \
                         list set dict tuple union dataclass choice enum";
        let of_rust = "i8 i16 i32 i128 u8 u16 u32 u64 u128 f32 char DateTime Span IpAddr Uuid";
        for spelling in of_python.split(' ').chain(of_rust.split(' ')).chain(["parsed text"]) {
            let kind: Kind = serde_json::from_value(spelling.into()).unwrap();
            assert!(!matches!(kind, Kind::Other(_)), "{spelling}");
            assert_eq!(kind.to_string(), spelling);
        }
    }

    #[test]
    fn the_kind_of_a_later_version_keeps_its_spelling() {
        let kind: Kind = serde_json::from_str(r#""Fraction""#).unwrap();
        assert_eq!(kind.to_string(), "Fraction");
    }
}
