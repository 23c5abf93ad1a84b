//! What the removal of an object needs of its windows: to close them first, or to wait for the delayed ones.

use std::time::Duration;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use smol_str::SmolStr;

use super::state::State;
use super::{Message, encode};
use crate::admin::windows::is_closed_window;
use crate::function::effects::StateValue;
use crate::function::{Context, FunctionError};
use crate::value::TypedValue;

/// How long after a window a removal's timer follows. Chosen: far above the rounding of delays.
const REMOVAL_MARGIN_MS: i64 = 1_000;

/// A removal in the way of 0.1.6, which follows its object's closed windows.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Removal {
    /// How many `Windows` have yet to get their turn.
    pub rounds: usize,
    /// Whether a method has removed the object. Otherwise the removal stands for another object's timer,
    /// whose method `forget` has yet to run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_decided: bool,
}

/// The message of a [`Removal`]. It ends as a closed window does, so it overtakes too.
#[derive(Serialize, Deserialize)]
struct RemovalMessage {
    windows: SmolStr,
    due: i64,
    removal: Removal,
}

impl Removal {
    /// Reads a message of windows. Returns `None` for a timer or a closed window.
    pub fn from_message(message: &TypedValue) -> Option<Self> {
        Some(serde_json::from_slice::<RemovalMessage>(message.bytes()).ok()?.removal)
    }
}

/// Whether the call handles a closed window that its object's removal follows.
pub fn is_last_window(context: &Context<'_>) -> bool {
    context.is_last_window
}

/// Removes as 0.1.6 does: closes the next `Windows`, and sends the removal behind them.
///
/// Returns whether it has. `by_size` names the states of the object's windows. With `is_needed`, the removal
/// is sent without any.
pub fn close_for_removal(
    context: &mut Context<'_>,
    by_size: &[&'static str],
    rounds: usize,
    is_needed: bool,
) -> Result<bool, FunctionError> {
    let mut turns = by_size.iter().skip(by_size.len().saturating_sub(rounds));
    let mut closed = context.take_messages(is_closed_window);
    while closed.is_empty()
        && let Some(name) = turns.next()
    {
        let state = SmolStr::new_static(name);
        closed = context.stored(&state, |stored| last_messages(name, &stored.value))?.unwrap_or_default();
        context.store(&state, None)?;
    }
    if closed.is_empty() && !is_needed {
        return Ok(false);
    }

    let address = context.self_address();
    for window in &closed {
        let window: Message<Box<RawValue>> = serde_json::from_slice(window.bytes())?;
        context.send(address.clone(), encode(&Message { is_last: true, ..window }))?;
    }
    let removal = Removal { rounds: turns.len(), is_decided: true };
    context.send(address.clone(), encode(&RemovalMessage { windows: "".into(), due: 0, removal }))?;

    // What the call has sent to its own address is meant for the next object, so it follows the removal.
    context.move_messages_first(closed.len() + 1);
    Ok(true)
}

/// Returns a message for each window in the state of an ended object. An unreadable state has none, because
/// it must not prevent its own removal.
pub fn last_messages(name: &str, stored: &[u8]) -> Vec<TypedValue> {
    let closed = serde_json::from_slice(stored).map(State::<Box<RawValue>>::close_last).unwrap_or_default();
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
