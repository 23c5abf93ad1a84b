//! Removes an object as 0.1.6 does, until every board knows `_ended`. It also finishes such a removal.
//!
//! The call closes the windows, and sends the removal as a message that overtakes as they do. Open questions
//! are dropped.

use fogfun_core::function::removals::{Removal, close_for_removal};
use fogfun_core::{Context, TypedValue};

use crate::Result;
use crate::endings::{self, forget_message, own_timer};
use crate::served_class::ServedClass;

/// The key of the timer by which 0.1.6 removes an object if the message behind its windows does not.
const FALLBACK_KEY: &str = "windows";

/// What the message behind the closed windows leaves to be called.
pub(crate) enum Rest {
    Nothing,
    /// This message for the method `forget`, since it stands for another object's timer.
    Forget(TypedValue),
    /// The method with `#[on_forget]`, after which the object goes.
    LastMethod(usize),
}

/// Ends a call that has asked for the end of its object, in the way that every board knows.
pub(crate) fn end_or_remove(context: &mut Context<'_>, served: &ServedClass) -> Result {
    if context.has_endings() {
        return endings::end(context, served);
    }
    let by_size = served.windows_by_size();
    let is_needed = served.last_method().is_some() && served.exists(context)?;
    if close_for_removal(context, &by_size, by_size.len(), is_needed)? {
        Ok(())
    } else {
        served.forget(context)
    }
}

pub(crate) fn follow_windows(
    context: &mut Context<'_>,
    served: &ServedClass,
    removal: Removal,
) -> Result<Rest> {
    if !removal.is_decided {
        // An object's own method `forget` may leave its timers alone, and must not run twice.
        context.cancel(&own_timer(context, FALLBACK_KEY).token(context.self_address()))?;
        return Ok(Rest::Forget(forget_message("")?));
    }

    if context.has_endings() {
        endings::end(context, served)?;
    } else if !close_for_removal(context, &served.windows_by_size(), removal.rounds, false)? {
        if let Some(index) = served.last_method() {
            return Ok(Rest::LastMethod(index));
        }
        served.forget(context)?;
    }
    Ok(Rest::Nothing)
}
