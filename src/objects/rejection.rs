//! [`reject`] and [`refuse`], by which a method declines a message for a reason of its own.

use std::error::Error;
use std::fmt;

use fogfun_core::FunctionError;
use fogfun_core::connector::replies::is_status_of_refusal;

use crate::Result;

/// Refuses a message, and undoes what its method has done. An object or HTTP client that waits for the answer
/// gets the reason, and `status` raises no alarm. Any other message becomes a dead letter at once.
///
/// A `#[then]` method that must clean up after the method that has asked uses [`refuse`]. If it rejects after
/// a change or a message, that also becomes a dead letter.
///
/// ```no_run,standalone_crate
/// # extern crate self as fogfun;
/// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
/// # fn main() {}
/// # #[derive(Default, State)]
/// # struct Account { balance: i64 }
/// # #[function("home/account")]
/// # impl Account {
/// # const BANK: Service<i64, u64> = Service::post("home/bank", "https://bank.example");
/// #[on("account/{id}/withdraw")]
/// fn withdraw(&mut self, cx: &mut Cx<Self>, cents: i64) -> Result {
///     self.balance -= cents;
///     if self.balance < 0 {
///         // This undoes the subtraction.
///         return reject("the balance is too low");
///     }
///     cx.ask(Self::BANK.with(cents), Duration::from_secs(60), cx.me().paid_out(cents));
///     Ok(())
/// }
///
/// #[then]
/// fn paid_out(&mut self, receipt: Answer<u64>, cents: i64) -> Result {
///     if receipt.is_err_and(|failed| failed.is_rejected) {
///         // `refuse` keeps this refund.
///         self.balance += cents;
///         return refuse(402, "the bank has refused");
///     }
///     Ok(())
/// }
/// # }
/// ```
///
/// # Errors
/// Always.
pub fn reject<T>(reason: impl Into<String>) -> Result<T> {
    Err(rejection(reason.into()))
}

/// Answers a waiting HTTP client with a status from 400 to 499, or 503, and **keeps what the method has
/// done**.
///
/// An object or an operator that waits gets the reason as a failure. Without a caller, it is dropped like any
/// value that a method returns.
///
/// The status 503 says that running the method again is harmless, so a repeat with the same key does that.
///
/// # Errors
/// Always.
pub fn refuse<T>(status: u16, reason: impl Into<String>) -> Result<T> {
    if !is_status_of_refusal(status) {
        return Err(FunctionError::terminal(format!(
            "`refuse` takes a status from 400 to 499, or 503, not {status}"
        )));
    }
    Err(FunctionError::caused_by("", Rejection { reason: reason.into(), status: Some(status) })
        .into_terminal())
}

pub(crate) fn rejection(reason: String) -> FunctionError {
    FunctionError::caused_by("", Rejection { reason, status: None }).into_terminal()
}

/// Whether the error comes from `reject` or `refuse`. Other errors may quote a service or the node, and are
/// meant for the operator.
pub(crate) fn is_rejection(error: &FunctionError) -> bool {
    rejection_in(error).is_some()
}

/// Returns the status, if the error comes from `refuse`.
pub(crate) fn refused_status(error: &FunctionError) -> Option<u16> {
    rejection_in(error)?.status
}

fn rejection_in(error: &FunctionError) -> Option<&Rejection> {
    std::iter::successors(error.source(), |cause| (*cause).source()).find_map(|cause| cause.downcast_ref())
}

#[derive(Debug)]
struct Rejection {
    reason: String,
    status: Option<u16>,
}

impl fmt::Display for Rejection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.reason)
    }
}

impl Error for Rejection {}
