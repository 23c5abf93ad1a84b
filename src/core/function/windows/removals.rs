//! What a timed removal needs of the windows that a downtime has delayed: to wait for them, or to close them.

use std::time::Duration;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use smol_str::SmolStr;

use super::state::State;
use super::{MESSAGE_TYPENAME, apply};
use crate::function::{Context, FunctionError};
use crate::value::{TypedValue, json};

/// How long after a window a removal's timer follows. Chosen: far above the rounding of delays.
pub const REMOVAL_MARGIN: Duration = Duration::from_millis(REMOVAL_MARGIN_MS.unsigned_abs());
const REMOVAL_MARGIN_MS: i64 = 1_000;

/// The message that removes its object after the closed windows. It ends as a closed window does, so it
/// overtakes too. Version 0.1.3 takes it for an outdated timer of `windows`.
#[derive(Serialize, Deserialize)]
struct RemovalMessage {
    windows: SmolStr,
    due: i64,
    removal: Rounds,
}

#[derive(Serialize, Deserialize)]
struct Rounds {
    rounds: usize,
}

/// Returns the message that removes an object with the windows `name` after that many further rounds.
pub fn removal_message(name: &str, rounds: usize) -> TypedValue {
    let message = RemovalMessage { windows: name.into(), due: 0, removal: Rounds { rounds } };
    TypedValue::new(MESSAGE_TYPENAME, json::encode(MESSAGE_TYPENAME, &message))
}

/// If a message of windows is a [`removal_message`], returns its rounds.
pub fn removal_rounds(message: &TypedValue) -> Option<usize> {
    Some(serde_json::from_slice::<RemovalMessage>(message.bytes()).ok()?.removal.rounds)
}

/// If a downtime has delayed a window in the state `name`, returns how long a timed removal must wait for it.
pub fn removal_delay(
    context: &mut Context<'_>,
    name: &'static str,
) -> Result<Option<Duration>, FunctionError> {
    let Some((due_ms, _)) = overdue_state::<IgnoredAny>(context, name)? else { return Ok(None) };

    // A timer whose time has passed was cancelled by the operator, or has become a dead letter.
    let delay_ms = due_ms + REMOVAL_MARGIN_MS - context.now().timestamp().as_millisecond();
    Ok((delay_ms > 0).then(|| Duration::from_millis(delay_ms.unsigned_abs())))
}

/// Closes the windows that a downtime has delayed, and returns whether it has found any. Of the states
/// `names`, it takes only the one whose timer is next, because its handler may add to the others.
pub fn close_overdue(
    context: &mut Context<'_>,
    names: impl Iterator<Item = &'static str>,
) -> Result<bool, FunctionError> {
    let mut overdue = Vec::new();
    for name in names {
        if let Some((due_ms, state)) = overdue_state::<Box<RawValue>>(context, name)? {
            overdue.push((due_ms, name, state));
        }
    }
    let Some((_, name, mut state)) = overdue.into_iter().min_by_key(|(due_ms, ..)| *due_ms) else {
        return Ok(false);
    };

    let closed = state.close_overdue(context.now().timestamp().as_millisecond());
    apply(name, context, state, closed, None)?;
    Ok(true)
}

/// Returns when the timer of the state `name` is due, and that state, if a downtime has delayed its window.
fn overdue_state<A: DeserializeOwned>(
    context: &mut Context<'_>,
    name: &'static str,
) -> Result<Option<(i64, State<A>)>, FunctionError> {
    let stored = context
        .stored(&SmolStr::new_static(name), |stored| serde_json::from_slice::<State<A>>(&stored.value))?;

    // An unreadable state must not prevent its own removal.
    let Some(Ok(state)) = stored else { return Ok(None) };
    Ok(state.overdue_timer_ms().map(|due_ms| (due_ms, state)))
}
