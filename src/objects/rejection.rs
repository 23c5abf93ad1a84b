//! [`reject`], by which a method refuses a message for a reason of its own.

use std::error::Error;
use std::fmt;

use fogfun_core::FunctionError;

use crate::Result;

/// Refuses a message, and undoes what its method has done. An object or HTTP client that waits for the answer
/// gets the reason, and `status` raises no alarm. Any other message becomes a dead letter at once.
///
/// A `#[then]` method keeps its changes and makes no dead letter, because it must be able to clean up after
/// the method that has asked.
///
/// # Errors
/// Always.
pub fn reject<T>(reason: impl Into<String>) -> Result<T> {
    Err(rejection(reason.into()))
}

pub(crate) fn rejection(reason: String) -> FunctionError {
    FunctionError::caused_by("", Rejection(reason)).into_terminal()
}

/// Whether the error comes from `reject`. Other errors may quote a service or the node, and are meant for the
/// operator.
pub(crate) fn is_rejection(error: &FunctionError) -> bool {
    std::iter::successors(error.source(), |cause| (*cause).source()).any(|cause| cause.is::<Rejection>())
}

#[derive(Debug)]
struct Rejection(String);

impl fmt::Display for Rejection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl Error for Rejection {}
