//! Keeps a timer for `forget` from dropping the windows that a downtime has delayed.
//!
//! An object's own removal waits for those windows as a timer, which the object can still cancel. Another
//! object could not cancel such a timer, which would then remove the next session. So its removal closes the
//! windows at once, and follows them as a message that overtakes as they do.
//!
//! docs/internals/protocols/python.md has the table of outcomes.

use std::time::Duration;

use fogfun_core::function::removals::{REMOVAL_MARGIN, close_overdue, removal_delay, removal_message};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::{Context, TypedValue};
use smol_str::SmolStr;

use crate::Result;
use crate::call::{CallMessage, StoredCall};
use crate::class::Method;
use crate::encoding::json_value;
use crate::questions::QUESTIONS_STATE;
use crate::served_class::ServedClass;

/// The key of the timer that removes the object if the message behind its windows does not.
const FALLBACK_KEY: &str = "windows";

/// When the method `forget` is to run.
#[derive(PartialEq, Eq)]
pub(crate) enum RemovalTime {
    Now,
    /// A timer or a message brings the removal again.
    Later,
}

/// Handles a call of `forget`, which has a `key` if it is a timer of another object.
pub(crate) fn handle_removal(
    context: &mut Context<'_>,
    served: &ServedClass,
    key: Option<&str>,
) -> Result<RemovalTime> {
    if context.caller() == Some(context.self_address()) {
        if let Some(delay) = longest_delay(context, served)? {
            set_timer(context, key.unwrap_or_default(), delay)?;
            return Ok(RemovalTime::Later);
        }
    } else if key.is_some() && close_next_windows(context, served)? {
        // This timer acts if a question is open, or if a board with version 0.1.3 ignores the message.
        set_timer(context, FALLBACK_KEY, REMOVAL_MARGIN)?;
        return Ok(RemovalTime::Later);
    }
    Ok(RemovalTime::Now)
}

/// Handles the message behind the closed windows.
///
/// The method of one window may close another. So the message goes one round for each `Windows`, of which
/// `rounds` are left.
pub(crate) fn follow_windows(
    context: &mut Context<'_>,
    served: &ServedClass,
    rounds: usize,
) -> Result<RemovalTime> {
    if close_next_windows(context, served)? {
        return Ok(RemovalTime::Later);
    }
    if rounds > 0 {
        send_removal(context, served, rounds - 1)?;
        return Ok(RemovalTime::Later);
    }
    if context.stored(&SmolStr::new_static(QUESTIONS_STATE), |_| ())?.is_some() {
        return Ok(RemovalTime::Later);
    }

    // An object's own method `forget` may leave its timers alone, and must not run twice.
    context.cancel(&own_timer(context, FALLBACK_KEY).token(context.self_address()))?;
    Ok(RemovalTime::Now)
}

/// Returns the message that calls `forget`.
pub(crate) fn forget_message(key: &str) -> Result<TypedValue> {
    Ok(json_value(CALL_TYPENAME, &serde_json::to_vec(&stored_call(key))?))
}

fn longest_delay(context: &mut Context<'_>, served: &ServedClass) -> Result<Option<Duration>> {
    let mut longest = None;
    for name in window_names(served) {
        longest = longest.max(removal_delay(context, name)?);
    }
    Ok(longest)
}

fn close_next_windows(context: &mut Context<'_>, served: &ServedClass) -> Result<bool> {
    let has_closed = close_overdue(context, window_names(served))?;
    if has_closed {
        send_removal(context, served, window_names(served).count() - 1)?;
    }
    Ok(has_closed)
}

/// If an edit has removed all windows, it sends nothing, and the timer removes the object.
fn send_removal(context: &mut Context<'_>, served: &ServedClass, rounds: usize) -> Result {
    let Some(name) = window_names(served).next() else { return Ok(()) };
    context.send(context.self_address().clone(), removal_message(name, rounds))
}

fn set_timer(context: &mut Context<'_>, key: &str, delay: Duration) -> Result {
    let timer = own_timer(context, key);
    let token = timer.token(context.self_address());
    context.send_after_with_token(delay, timer.to, forget_message(key)?, &token)
}

fn own_timer(context: &Context<'_>, key: &str) -> CallMessage {
    CallMessage { to: context.self_address().clone(), call: stored_call(key), key: SmolStr::new(key) }
}

fn stored_call(key: &str) -> StoredCall {
    let key = (!key.is_empty()).then(|| SmolStr::new(key));
    StoredCall { method: SmolStr::new_static("forget"), key, ..StoredCall::default() }
}

fn window_names(served: &ServedClass) -> impl Iterator<Item = &'static str> {
    served.class.methods.iter().filter_map(Method::windows)
}
