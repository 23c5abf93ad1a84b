//! The API for applications: stateful functions, their context, persisted state and effects.
//!
//! ```text
//! message ─→ StatefulFunction::invoke(context, message) ─→ Effects ─→ (applied together, or not at all)
//!                    │ reads                   ▲ writes
//!                    └── PersistedValue, PersistedTable, PersistedAppendingBuffer
//! ```
//! - Each address has one invocation at a time. A function object serves all ids of its type on one worker,
//!   so data of an id belongs in persisted state, never in the object's fields.
//! - An invocation touches nothing: what it does is collected as [`Effects`](effects::Effects).
//! - An invocation sees its own writes, and no concurrent ones.
//! - An invocation that fails or panics has no effect. After bounded retries its message becomes a dead
//!   letter.
//! - Code may run more than once for a message, but its effects apply once. Other side effects may repeat.
//!
//! `fogfun::guide` explains it step by step. The API follows StateFun's `sdk-embedded`.

mod answer;
mod buffer;
mod context;
pub mod effects;
mod error;
mod expiration;
mod handlers;
mod kinds;
mod operation;
#[doc(hidden)]
pub mod owner;
mod provider;
#[doc(hidden)]
pub mod rejection;
pub mod router;
mod table;
#[doc(hidden)]
pub mod testing;
mod tick;
mod value;
mod windows;

pub use answer::{Answer, Failed};
pub use buffer::PersistedAppendingBuffer;
pub use context::Context;
#[doc(hidden)]
pub use context::{CallClock, Directory, InvocationNote, check_size, too_many_effects};
pub use error::{ErrorContext, FunctionError};
#[doc(hidden)]
pub use error::{panic_text, panicked};
pub use expiration::Expiration;
pub use handlers::Handlers;
pub use operation::{AsyncOperation, OperationOutcome, OperationResult};
pub use provider::IntoFunction;
#[doc(hidden)]
pub use provider::WithKinds;
pub use table::{PersistedTable, Subkey, TableKey};
pub use tick::Tick;
pub use value::PersistedValue;
#[doc(hidden)]
pub use windows::{MESSAGE_TYPENAME as WINDOWS_TYPENAME, removals, sender_of as windows_of, steps};
pub use windows::{Summary, Window, WindowError, Windows};

use crate::value::TypedValue;

/// A function that gets all its messages in one method. Most functions are simpler as [`Handlers`].
///
/// Its provider creates one per worker, which stays on that worker's thread. Closures implement this trait.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::function::{Context, FunctionError, PersistedValue, StatefulFunction};
/// use fogfun::value::TypedValue;
///
/// struct Greeter {
///     seen: PersistedValue<i64>,
/// }
///
/// impl StatefulFunction for Greeter {
///     fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
///         let name: String = message.get()?;
///         let seen = self.seen.update(context, |seen| seen.unwrap_or(0) + 1)?;
///         context.reply(format!("Hello {name}, for the {seen}. time"))
///     }
/// }
/// ```
pub trait StatefulFunction {
    /// Handles one message to `context.self_address()`.
    ///
    /// # Errors
    /// If the message cannot be handled. The invocation then has no effect, and the runtime retries it.
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError>;
}

impl<F> StatefulFunction for F
where
    F: FnMut(&mut Context<'_>, &TypedValue) -> Result<(), FunctionError>,
{
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        self(context, message)
    }
}

#[cfg(test)]
mod tests;
