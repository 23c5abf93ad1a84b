//! How an attempt to invoke an address with its first message has ended.

use fogfun_core::function::FunctionError;
use fogfun_core::limits::TooLarge;
use fogfun_core::state::value::DeadLetter;

use super::FunctionIndex;
use super::functions::RemoteIndex;

pub(super) enum InvocationOutcome {
    Succeeded,
    Remote(RemoteIndex),
    /// A helper invokes the function.
    Helper(FunctionIndex),
    Failed(FunctionError),
    Poisoned,
    /// The message is a timer that was cancelled while it waited.
    Cancelled,
    /// The function has left, and has failed with this message where it runs now.
    GivenUp(Box<DeadLetter>),
    /// The function has left, so the message goes to the gateway.
    Left,
    Unbound,
    /// The message was stored under a higher limit.
    TooLarge(TooLarge),
    NothingWaits,
}
