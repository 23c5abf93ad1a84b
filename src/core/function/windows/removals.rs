//! What the removal of an object needs of its windows: to close them, or to wait for the delayed ones.

use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use smol_str::SmolStr;

use super::state::State;
use super::steps::take_state;
use super::{Message, encode};
use crate::admin::ended::Ended;
use crate::function::effects::StateValue;
use crate::function::{Context, FunctionError};
use crate::value::TypedValue;

/// How long after a window a removal's timer follows. Chosen: far above the rounding of delays.
const REMOVAL_MARGIN_MS: i64 = 1_000;

/// A removal that a version up to 0.1.7 has stored behind its object's closed windows.
#[derive(Clone, Copy, Deserialize)]
pub struct Removal {
    /// Whether a method has removed the object. Otherwise the removal stands for another object's timer,
    /// whose method `forget` has yet to run.
    #[serde(default)]
    pub is_decided: bool,
}

impl Removal {
    /// Reads a message of windows. Returns `None` for a timer or a closed window.
    pub fn from_message(message: &TypedValue) -> Option<Self> {
        #[derive(Deserialize)]
        struct RemovalMessage {
            removal: Removal,
        }
        Some(serde_json::from_slice::<RemovalMessage>(message.bytes()).ok()?.removal)
    }
}

/// Whether the call handles a closed window that its object's removal follows.
pub fn is_last_window(context: &Context<'_>) -> bool {
    context.is_last_window
}

/// Takes the windows `name` out of an ended object, and returns a message for each. An unreadable state has
/// none, because it must not prevent its own removal.
pub fn last_messages(name: &str, ended: &mut Ended) -> Vec<TypedValue> {
    let Some(stored) = take_state(ended, name) else { return Vec::new() };
    let closed =
        serde_json::from_slice(stored.bytes()).map(State::<Box<RawValue>>::close_last).unwrap_or_default();
    closed.into_iter().map(|window| encode(&Message { closed: Some(window), ..Message::new(name) })).collect()
}

/// If a downtime or an outage has delayed a window in the state `name`, returns how long a timed removal must
/// wait for it.
pub fn removal_delay(
    context: &mut Context<'_>,
    name: &'static str,
) -> Result<Option<Duration>, FunctionError> {
    let read = |stored: &StateValue| serde_json::from_slice::<State<IgnoredAny>>(&stored.value).ok();
    let state = context.stored(&SmolStr::new_static(name), read)?.flatten();
    let now_ms = context.now().timestamp().as_millisecond();
    let Some(due_ms) = state.and_then(|state| state.overdue_timer_ms(now_ms)) else { return Ok(None) };

    // A timer whose time has passed was cancelled by the operator, or has become a dead letter.
    let delay_ms = due_ms + REMOVAL_MARGIN_MS - now_ms;
    Ok((delay_ms > 0).then(|| Duration::from_millis(delay_ms.unsigned_abs())))
}
