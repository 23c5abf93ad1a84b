//! What the removal of an object needs of its windows: to close them first, or to wait for the delayed ones.

use std::time::Duration;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use smol_str::SmolStr;

use super::state::State;
use super::{Message, apply, encode};
use crate::admin::windows::is_closed_window;
use crate::function::{Context, FunctionError};
use crate::value::TypedValue;

/// How long after a window a removal's timer follows. Chosen: far above the rounding of delays.
pub const REMOVAL_MARGIN: Duration = Duration::from_millis(REMOVAL_MARGIN_MS.unsigned_abs());
const REMOVAL_MARGIN_MS: i64 = 1_000;

/// A removal that follows its object's closed windows.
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

/// Whether closed windows overtake the waiting messages, which they do only on a node.
pub fn do_windows_overtake(context: &Context<'_>) -> bool {
    context.is_on_node()
}

/// Whether the call handles a closed window that its object's removal follows.
pub fn is_last_window(context: &Context<'_>) -> bool {
    context.is_last_window
}

/// Closes all windows of the next `Windows`, and sends the removal behind them. Returns whether it has.
///
/// `by_size` names the states of the object's windows. Shorter windows come first, because their handler may
/// add to longer ones. Each state gets one turn, so a handler that adds to its own windows cannot hold the
/// removal up. Windows that the call itself has closed come before any turn.
pub fn close_for_removal(
    context: &mut Context<'_>,
    by_size: &[&'static str],
    removal: Removal,
) -> Result<bool, FunctionError> {
    let Some(&shortest) = by_size.first() else { return Ok(false) };
    let mut turns = by_size.iter().skip(by_size.len().saturating_sub(removal.rounds));
    let mut closed = context.take_messages(is_closed_window);
    while closed.is_empty() {
        let Some(name) = turns.next() else { return Ok(false) };
        close_all(context, name)?;
        closed = context.take_messages(is_closed_window);
    }

    let address = context.self_address();
    for window in &closed {
        let window: Message<Box<RawValue>> = serde_json::from_slice(window.bytes())?;
        context.send(address.clone(), encode(&Message { is_last: true, ..window }))?;
    }
    let removal = Removal { rounds: turns.len(), ..removal };
    context.send(address.clone(), encode(&RemovalMessage { windows: shortest.into(), due: 0, removal }))?;

    // What the call has sent to its own address is meant for the next object, so it follows the removal.
    context.move_messages_first(closed.len() + 1);
    Ok(true)
}

/// If a downtime or an outage has delayed a window in the state `name`, returns how long a timed removal must
/// wait for it.
pub fn removal_delay(
    context: &mut Context<'_>,
    name: &'static str,
) -> Result<Option<Duration>, FunctionError> {
    let state = readable_state::<IgnoredAny>(context, name)?;
    let now_ms = context.now().timestamp().as_millisecond();
    let Some(due_ms) = state.and_then(|state| state.overdue_timer_ms(now_ms)) else { return Ok(None) };

    // A timer whose time has passed was cancelled by the operator, or has become a dead letter.
    let delay_ms = due_ms + REMOVAL_MARGIN_MS - now_ms;
    Ok((delay_ms > 0).then(|| Duration::from_millis(delay_ms.unsigned_abs())))
}

fn close_all(context: &mut Context<'_>, name: &'static str) -> Result<(), FunctionError> {
    let Some(mut state) = readable_state::<Box<RawValue>>(context, name)? else { return Ok(()) };
    let closed = state.close_all();
    if closed.is_empty() { Ok(()) } else { apply(name, context, state, closed, None) }
}

/// An unreadable state counts as absent, because it must not prevent its own removal.
fn readable_state<A: DeserializeOwned>(
    context: &mut Context<'_>,
    name: &'static str,
) -> Result<Option<State<A>>, FunctionError> {
    let read = context.stored(&SmolStr::new_static(name), |stored| serde_json::from_slice(&stored.value))?;
    Ok(read.and_then(Result::ok))
}
