//! Addresses, typed values and messages: the types that all other modules share.
//!
//! An [`Address`] names a function instance; the hash of its id selects the worker. A [`TypedValue`] is bytes
//! with a type name, and a [`Message`](message::Message) carries one to an address. The first six types
//! are StateFun's, byte for byte. Custom types use JSON or CBOR:
//!
//! | Rust | type name | bytes | StateFun's message |
//! |---|---|---|---|
//! | `bool` | `io.statefun.types/bool` | `08 01`; `false` is none | `BooleanWrapper`, bool |
//! | `i32` | `io.statefun.types/int` | `0d` + 4 LE; 0 is none | `IntWrapper`, sfixed32 |
//! | `i64` | `io.statefun.types/long` | `09` + 8 LE; 0 is none | `LongWrapper`, sfixed64 |
//! | `f32` | `io.statefun.types/float` | `0d` + 4 LE; +0.0 is none | `FloatWrapper`, float |
//! | `f64` | `io.statefun.types/double` | `09` + 8 LE; +0.0 is none | `DoubleWrapper`, double |
//! | `String` | `io.statefun.types/string` | `0a` + varint length + UTF-8; `""` is none | `StringWrapper` |
//! | `u64` | `fogfun.types/u64` | decimal digits | a custom type |
//! | `serde_json::Value` | `fogfun.types/json` | UTF-8 JSON | a custom type |
//! | [`json_value!`](crate::json_value), [`Json<T>`] | the type's own | UTF-8 JSON | a custom type |
//! | [`Cbor<T>`] | the type's own | CBOR | a custom type |
//!
//! Lengths are checked once, where a name or value is created. All functions of one id share a key group.
//!
//! Encoders write canonical proto3 (no default values, no other fields), because StateFun's Java SDK reads
//! nothing else. Decoders accept any proto3 encoding: they skip unknown fields, and the last occurrence of a
//! field wins.

mod address;
#[doc(hidden)]
pub mod asked_function;
mod builtin;
#[doc(hidden)]
pub mod call;
#[doc(hidden)]
pub mod canonical_json;
#[doc(hidden)]
pub mod credentials;
mod custom;
#[doc(hidden)]
pub mod device_json;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod key_group;
pub mod message;
pub mod payload;
#[doc(hidden)]
pub mod percent;
#[doc(hidden)]
pub mod protobuf;
#[doc(hidden)]
pub mod question;
#[doc(hidden)]
pub mod request;
#[doc(hidden)]
pub mod suggest;
#[doc(hidden)]
pub mod text;
#[doc(hidden)]
pub mod time_text;
#[doc(hidden)]
pub mod topic_records;
mod typed;

pub use address::{Address, NameError, TypeName};
#[doc(hidden)]
pub use builtin::Builtin;
pub use custom::{Cbor, CborType, Json, JsonType};
pub use request::{HttpRequest, InvalidRequest};
pub use typed::{TypedValue, UnknownFields, Value, ValueError};

/// The type of bytes that have no encoding, as Python's `bytes` are stored and passed.
#[doc(hidden)]
pub const BYTES_TYPENAME: &str = "fogfun.types/bytes";
