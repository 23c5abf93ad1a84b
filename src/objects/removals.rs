//! Lets the removal of an object follow its open windows.
//!
//! The call that removes an object closes its windows, and sends the removal as a message that overtakes as
//! they do. So the windows' methods find the old fields, and the next record finds a new object.
//!
//! A timer for `forget` may find windows that a downtime or an outage has delayed. The object's own timer
//! waits for them, and can still be cancelled. Another object could not cancel such a timer, which would then
//! remove the next session. So its timer closes the windows at once.
//!
//! docs/internals/protocols/python.md has the table of outcomes.

use std::time::Duration;

use fogfun_core::function::removals::{
    REMOVAL_MARGIN, Removal, close_for_removal, do_windows_overtake, removal_delay,
};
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

/// When a removal, or the method `forget`, is to run.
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
    let Some(delay) = longest_delay(context, served)? else { return Ok(RemovalTime::Now) };
    if context.caller() == Some(context.self_address()) {
        set_timer(context, key.unwrap_or_default(), delay)?;
        return Ok(RemovalTime::Later);
    }

    let by_size = windows_by_size(served);
    let removal = Removal { rounds: by_size.len(), is_decided: false };
    if key.is_some() && close_for_removal(context, &by_size, removal)? {
        // This timer acts if a question is open.
        set_timer(context, FALLBACK_KEY, REMOVAL_MARGIN)?;
        return Ok(RemovalTime::Later);
    }
    Ok(RemovalTime::Now)
}

/// Ends a call that has asked for the removal of its object: removes it now, or else behind its windows.
pub(crate) fn remove(context: &mut Context<'_>, served: &ServedClass) -> Result<RemovalTime> {
    let by_size = windows_by_size(served);
    let removal = Removal { rounds: by_size.len(), is_decided: true };
    // A removal that cannot overtake would remove the next session.
    if do_windows_overtake(context) && close_for_removal(context, &by_size, removal)? {
        return Ok(RemovalTime::Later);
    }
    served.forget(context)?;
    Ok(RemovalTime::Now)
}

/// Handles the message behind the closed windows. Returns whether the method `forget` is to run now.
pub(crate) fn follow_windows(
    context: &mut Context<'_>,
    served: &ServedClass,
    removal: Removal,
) -> Result<bool> {
    if close_for_removal(context, &windows_by_size(served), removal)? {
        return Ok(false);
    }
    if removal.is_decided {
        served.forget(context)?;
        return Ok(false);
    }
    if context.stored(&SmolStr::new_static(QUESTIONS_STATE), |_| ())?.is_some() {
        return Ok(false);
    }

    // An object's own method `forget` may leave its timers alone, and must not run twice.
    context.cancel(&own_timer(context, FALLBACK_KEY).token(context.self_address()))?;
    Ok(true)
}

/// Returns the message that calls `forget`.
pub(crate) fn forget_message(key: &str) -> Result<TypedValue> {
    Ok(json_value(CALL_TYPENAME, &serde_json::to_vec(&stored_call(key))?))
}

fn longest_delay(context: &mut Context<'_>, served: &ServedClass) -> Result<Option<Duration>> {
    let mut longest = None;
    for name in served.class.methods.iter().filter_map(Method::windows) {
        longest = longest.max(removal_delay(context, name)?);
    }
    Ok(longest)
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

/// The states of the object's windows, the shortest windows first.
fn windows_by_size(served: &ServedClass) -> Vec<&'static str> {
    let mut windows: Vec<_> = served.class.methods.iter().filter_map(Method::declared_windows).collect();
    windows.sort_by_key(|windows| windows.size_ms);
    windows.iter().map(|windows| windows.state).collect()
}
