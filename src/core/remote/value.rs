//! Encodes and decodes `TypedValue` and `Address` in StateFun's wire format.
//!
//! ```text
//! Address      1 namespace · 2 type · 3 id
//! TypedValue   1 typename · 2 has_value · 3 value · others: preserved, and written after the known ones
//! ```
//! As in protobuf, the last occurrence of a field wins, and repeated parts of a nested message are merged.
//! Output is canonical: ascending field numbers, no default values.
//!
//! Values are copied out of a response body, so that a small state does not keep the whole body in memory.

use smol_str::SmolStrBuilder;

use crate::limits::{FUNCTION_TYPE_BYTES_MAX, ID_BYTES_MAX};
use crate::state::value::StateValue;
use crate::value::payload::Payload;
use crate::value::protobuf::{Reader, WireError, bool_length, bytes_length, put_bool, put_bytes};
use crate::value::{Address, NameError, TypeName};
use crate::value::{TypedValue, UnknownFields};

/// A `TypedValue` that borrows from the encoded message.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct WireValue<'a> {
    pub typename: &'a str,
    /// Whether there is a value. An empty `value` does not mean absent: 0, `false` and `""` have no bytes
    /// either.
    pub has_value: bool,
    pub value: &'a [u8],
    pub unknown_fields: Vec<u8>,
}

impl<'a> WireValue<'a> {
    /// Merges in a `TypedValue` message or a further part of one. An error may leave `self` partly updated.
    pub fn merge(&mut self, message: &'a [u8]) -> Result<(), WireError> {
        for field in Reader::new(message) {
            let field = field?;
            match field.number {
                1 => self.typename = field.text()?,
                2 => self.has_value = field.bool()?,
                3 => self.value = field.bytes()?,
                _ => self.unknown_fields.extend_from_slice(field.raw),
            }
        }
        Ok(())
    }

    /// Converts to the value that a function or egress gets. If `has_value` is false, any bytes are ignored,
    /// as in StateFun's SDKs.
    pub fn to_typed_value(&self) -> TypedValue {
        TypedValue {
            typename: self.typename.into(),
            value: self.has_value.then(|| Payload::copy_from(self.value)),
            unknown_fields: UnknownFields::copy_from(&self.unknown_fields),
        }
    }

    /// Converts to a state's value, for which `has_value` is ignored.
    pub fn to_state_value(&self, expires_at_ms: Option<u64>) -> StateValue {
        StateValue {
            typename: self.typename.into(),
            value: Payload::copy_from(self.value),
            expires_at_ms,
            unknown_fields: UnknownFields::copy_from(&self.unknown_fields),
        }
    }
}

/// A `TypedValue` that is about to be written.
#[derive(Clone, Copy, Debug)]
pub struct ValueToWrite<'a> {
    typename: &'a str,
    value: Option<&'a [u8]>,
    unknown_fields: &'a UnknownFields,
}

impl<'a> From<&'a TypedValue> for ValueToWrite<'a> {
    fn from(value: &'a TypedValue) -> Self {
        Self {
            typename: &value.typename,
            value: value.value.as_deref(),
            unknown_fields: &value.unknown_fields,
        }
    }
}

impl<'a> From<&'a StateValue> for ValueToWrite<'a> {
    fn from(state: &'a StateValue) -> Self {
        Self { typename: &state.typename, value: Some(&state.value), unknown_fields: &state.unknown_fields }
    }
}

impl ValueToWrite<'_> {
    /// Bytes that [`put`](Self::put) appends.
    pub fn length(&self) -> usize {
        bytes_length(1, self.typename.as_bytes())
            + bool_length(2, self.value.is_some())
            + bytes_length(3, self.value.unwrap_or_default())
            + self.unknown_fields.bytes().len()
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        put_bytes(1, self.typename.as_bytes(), out);
        put_bool(2, self.value.is_some(), out);
        put_bytes(3, self.value.unwrap_or_default(), out);
        out.extend_from_slice(self.unknown_fields.bytes());
    }
}

/// An `Address`, or the two halves of an egress's name, that borrows from the encoded message.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct WireAddress<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    pub id: &'a str,
}

impl<'a> WireAddress<'a> {
    /// Merges in an `Address` message or a further part of one. An error may leave `self` partly updated.
    pub fn merge(&mut self, message: &'a [u8]) -> Result<(), WireError> {
        for field in Reader::new(message) {
            let field = field?;
            match field.number {
                1 => self.namespace = field.text()?,
                2 => self.name = field.text()?,
                3 => self.id = field.text()?,
                _ => {}
            }
        }
        Ok(())
    }

    pub fn to_address(self) -> Result<Address, NameError> {
        if self.id.len() > ID_BYTES_MAX {
            return Err(NameError::TooLong { name: clipped(self.id), bytes_max: ID_BYTES_MAX });
        }
        Address::new(self.type_name()?, self.id)
    }

    pub fn type_name(self) -> Result<TypeName, NameError> {
        let Self { namespace, name, .. } = self;
        if namespace.len() + 1 + name.len() > FUNCTION_TYPE_BYTES_MAX {
            let name = format!("{}/{}", clipped(namespace), clipped(name));
            return Err(NameError::TooLong { name, bytes_max: FUNCTION_TYPE_BYTES_MAX });
        }
        // Short names, the usual case, need no allocation.
        let mut text = SmolStrBuilder::new();
        for part in [namespace, "/", name] {
            text.push_str(part);
        }
        TypeName::parse(&text.finish())
    }

    /// Formats the address for an error message, even if it is invalid.
    #[must_use]
    pub fn to_text(self) -> String {
        format!("{}/{}/{}", clipped(self.namespace), clipped(self.name), clipped(self.id))
    }
}

/// Bytes that [`put_address`] appends.
pub fn address_length(address: &Address) -> usize {
    let function_type = address.function_type();
    bytes_length(1, function_type.namespace().as_bytes())
        + bytes_length(2, function_type.name().as_bytes())
        + bytes_length(3, address.id().as_bytes())
}

pub fn put_address(address: &Address, out: &mut Vec<u8>) {
    let function_type = address.function_type();
    put_bytes(1, function_type.namespace().as_bytes(), out);
    put_bytes(2, function_type.name().as_bytes(), out);
    put_bytes(3, address.id().as_bytes(), out);
}

/// Truncates a name from a reply for an error message.
pub fn clipped(name: &str) -> String {
    match name.char_indices().nth(CLIPPED_CHARS) {
        Some((end, _)) => format!("{}…", name.get(..end).unwrap_or_default()),
        None => name.to_owned(),
    }
}

/// How many characters of a name an error message quotes.
const CLIPPED_CHARS: usize = 80;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn written(value: &TypedValue) -> Vec<u8> {
        let value = ValueToWrite::from(value);
        let mut out = Vec::new();
        value.put(&mut out);
        assert_eq!(out.len(), value.length());
        out
    }

    fn read(bytes: &[u8]) -> TypedValue {
        let mut value = WireValue::default();
        value.merge(bytes).unwrap();
        value.to_typed_value()
    }

    #[test]
    fn absent_present_but_empty_and_zero_lie_apart() {
        let absent = TypedValue { typename: "a/b".into(), ..TypedValue::default() };
        assert_eq!(written(&absent), b"\x0a\x03a/b");
        assert_eq!(written(&TypedValue::new("a/b", Payload::EMPTY)), b"\x0a\x03a/b\x10\x01");
        assert_eq!(written(&TypedValue::new("a/b", &b"x"[..])), b"\x0a\x03a/b\x10\x01\x1a\x01x");
        assert_eq!(written(&TypedValue::default()), b"");
    }

    #[test]
    fn the_last_of_a_field_given_twice_counts_and_unknown_ones_keep_their_order() {
        let value = read(b"\x22\x01p\x0a\x01a\x10\x00\x1a\x01x\x28\x07\x0a\x03a/b\x1a\x01y\x10\x01\x22\x01q");
        assert_eq!((value.typename.as_str(), value.bytes()), ("a/b", &b"y"[..]));
        assert_eq!(value.unknown_fields.bytes(), b"\x22\x01p\x28\x07\x22\x01q");
        assert_eq!(written(&value), b"\x0a\x03a/b\x10\x01\x1a\x01y\x22\x01p\x28\x07\x22\x01q");
    }

    #[test]
    fn an_endless_name_makes_a_short_sentence() {
        let long = "é".repeat(10_000);
        let ids = WireAddress { namespace: "a", name: "b", id: &long };
        assert!(ids.to_address().unwrap_err().to_string().len() < 500);
        let types = WireAddress { namespace: &long, name: &long, id: "" };
        assert!(types.to_address().unwrap_err().to_string().len() < 500);
        assert!(WireAddress::default().to_address().is_err());
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn what_is_written_is_read(
            typename in ".{0,40}",
            bytes: Option<Vec<u8>>,
            unknown in proptest::collection::vec((4_u32..1000, any::<Vec<u8>>()), 0..4),
        ) {
            let mut fields = Vec::new();
            for (number, bytes) in &unknown {
                put_bytes(*number, bytes, &mut fields);
            }
            let value = TypedValue {
                typename: typename.into(),
                value: bytes.map(Payload::from),
                unknown_fields: UnknownFields::copy_from(&fields),
            };
            prop_assert_eq!(read(&written(&value)), value);
        }

        #[test]
        fn addresses_come_back(name in "[a-z.]{1,20}", id in ".{0,30}") {
            let function_type = TypeName::parse(&format!("ns.x/{name}")).unwrap();
            let address = Address::new(function_type, &id).unwrap();
            let mut out = Vec::new();
            put_address(&address, &mut out);
            prop_assert_eq!(out.len(), address_length(&address));
            let mut read = WireAddress::default();
            read.merge(&out).unwrap();
            prop_assert_eq!(read.to_address().unwrap(), address);
        }
    }
}
