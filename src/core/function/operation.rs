//! Async operations: a function registers slow work, continues, and later receives the outcome as a message.
//!
//! ```text
//! register ─ epoch committed ─→ runs on its own thread ─→ Success or Failure ─→ a message to the address
//!               └─ the process ends before that message is durable ─→ Unknown, at the next start
//! ```
//! - An operation starts only after its registration is committed, so a crash cannot hide that it started.
//! - The address receives exactly one result. [`OperationOutcome::Unknown`] means that the work may or may
//!   not have been done. The function decides what to do, for example to retry with the same idempotency key.
//! - Meanwhile the address handles other messages. Operations complete in any order.
//!
//! This follows StateFun's `registerAsyncOperation`, except that StateFun takes a future that is already
//! running.

use std::fmt;

use minicbor::{Decode, Encode};

use crate::function::FunctionError;
use crate::value::TypeName;
use crate::value::payload::Payload;
use crate::value::{Builtin, TypedValue, UnknownFields, Value, ValueError};

/// Slow work that a `Module` binds by name. Closures implement this trait.
pub trait AsyncOperation: Send + Sync {
    /// Runs the operation on its own thread. It may block, and has no access to state or context.
    ///
    /// # Errors
    /// If the operation fails. The address receives the error's text.
    fn run(&self, request: &TypedValue) -> Result<TypedValue, FunctionError>;
}

impl<F> AsyncOperation for F
where
    F: Fn(&TypedValue) -> Result<TypedValue, FunctionError> + Send + Sync,
{
    fn run(&self, request: &TypedValue) -> Result<TypedValue, FunctionError> {
        self(request)
    }
}

/// The message that reports an operation's outcome. Its caller is the receiving address itself.
#[derive(Clone, PartialEq, Debug)]
pub struct OperationResult {
    /// The name under which the module binds the operation.
    pub operation: TypeName,
    /// The request that the function registered, which identifies the result.
    pub request: TypedValue,
    /// How the operation ended.
    pub outcome: OperationOutcome,
}

/// Says how the operation ended, as `fogfun why` and the node's live web page show it.
impl fmt::Display for OperationResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operation = &self.operation;
        match &self.outcome {
            OperationOutcome::Success(value) => match Builtin::decode(&value.typename, value.bytes()) {
                Some(Ok(builtin)) => write!(f, "{operation} returned {builtin}"),
                _ => write!(f, "{operation} returned {}", String::from_utf8_lossy(value.bytes())),
            },
            OperationOutcome::Failure(text) => write!(f, "{operation} failed: {text}"),
            OperationOutcome::Unknown => write!(f, "{operation} was interrupted, and its outcome is unknown"),
        }
    }
}

/// How an operation ended.
#[derive(Clone, PartialEq, Debug)]
pub enum OperationOutcome {
    /// The operation returned this value.
    Success(TypedValue),
    /// The operation failed or panicked with this message.
    Failure(String),
    /// The node stopped or crashed before the outcome was durable.
    Unknown,
}

/// ```text
/// result: CBOR [0 operation, 1 request, 2 status, 3 value or null, 4 text]
/// value:  CBOR [0 type name, 1 bytes or null, 2 unknown fields]
/// ```
impl Value for OperationResult {
    const TYPENAME: &'static str = "fogfun.types/operation-result";

    fn encode(&self) -> Payload {
        let (status, value, text) = match &self.outcome {
            OperationOutcome::Success(value) => (SUCCESS, Some(value.into()), ""),
            OperationOutcome::Failure(text) => (FAILURE, None, text.as_str()),
            OperationOutcome::Unknown => (UNKNOWN, None, ""),
        };
        let encoded = EncodedOutcome {
            operation: self.operation.as_str(),
            request: (&self.request).into(),
            status,
            value,
            text,
        };
        match minicbor::to_vec(encoded) {
            Ok(bytes) => bytes.into(),
            Err(error) => unreachable!("a vector takes every byte: {error}"),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        let malformed = |what: String| ValueError::malformed(Self::TYPENAME, what);
        let encoded: EncodedOutcome<'_> =
            minicbor::decode(bytes).map_err(|error| malformed(error.to_string()))?;
        let operation = TypeName::parse(encoded.operation).map_err(|error| malformed(error.to_string()))?;
        let outcome = match (encoded.status, encoded.value) {
            (SUCCESS, Some(value)) => OperationOutcome::Success(value.into()),
            (FAILURE, _) => OperationOutcome::Failure(encoded.text.to_owned()),
            (UNKNOWN, _) => OperationOutcome::Unknown,
            (status, _) => return Err(malformed(format!("status {status}"))),
        };
        Ok(Self { operation, request: encoded.request.into(), outcome })
    }
}

const SUCCESS: u8 = 0;
const FAILURE: u8 = 1;
const UNKNOWN: u8 = 2;

#[derive(Encode, Decode)]
#[cbor(array)]
struct EncodedOutcome<'a> {
    #[b(0)]
    operation: &'a str,
    #[b(1)]
    request: EncodedValue<'a>,
    #[n(2)]
    status: u8,
    #[b(3)]
    value: Option<EncodedValue<'a>>,
    #[b(4)]
    text: &'a str,
}

#[derive(Encode, Decode)]
#[cbor(array)]
struct EncodedValue<'a> {
    #[b(0)]
    typename: &'a str,
    #[cbor(b(1), with = "minicbor::bytes")]
    value: Option<&'a [u8]>,
    #[cbor(b(2), with = "minicbor::bytes")]
    unknown_fields: &'a [u8],
}

impl<'a> From<&'a TypedValue> for EncodedValue<'a> {
    fn from(value: &'a TypedValue) -> Self {
        Self {
            typename: &value.typename,
            value: value.value.as_deref(),
            unknown_fields: value.unknown_fields.bytes(),
        }
    }
}

impl From<EncodedValue<'_>> for TypedValue {
    fn from(encoded: EncodedValue<'_>) -> Self {
        Self {
            typename: encoded.typename.into(),
            value: encoded.value.map(Payload::copy_from),
            unknown_fields: UnknownFields::copy_from(encoded.unknown_fields),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_outcome_comes_back() {
        for outcome in [
            OperationOutcome::Success(7_i64.into()),
            OperationOutcome::Success(TypedValue { typename: "a/b".into(), ..TypedValue::default() }),
            OperationOutcome::Failure("no".into()),
            OperationOutcome::Unknown,
        ] {
            let operation = TypeName::from_static("example/charge");
            let result = OperationResult { operation, request: "card".into(), outcome };
            assert_eq!(OperationResult::decode(&result.encode()).unwrap(), result);
        }
    }

    proptest::proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn any_bytes_are_a_result_or_an_error(bytes: Vec<u8>) {
            let _ = OperationResult::decode(&bytes);
        }
    }
}
