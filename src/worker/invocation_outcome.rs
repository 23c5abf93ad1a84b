//! The outcome of an attempt to invoke an address with its first message.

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
    /// The message asks for a list of objects, which the worker itself answers.
    List,
    Failed(FunctionError),
    Poisoned,
    /// The message is a timer that was cancelled while it waited.
    Cancelled,
    /// The function has moved to Flink, and failed there with this message.
    GivenUp(Box<DeadLetter>),
    /// The function has moved to Flink, so the message goes to the gateway.
    Left,
    Unbound,
    /// The message exceeds the size limit, which was higher when it was stored.
    TooLarge(TooLarge),
    NothingWaits,
}
