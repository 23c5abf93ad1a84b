//! Renames a function type in the tokens of the timers that Python's classes set.
//!
//! Such a token begins with the types of its sender and its target (`src/python/fogfun/_classes`). A
//! renamed class cancels by its new type, so its timers need that too. All other tokens stay as they are.

use fogfun_core::limits::TOKEN_BYTES_MAX;
use fogfun_core::state::value::TimerCancellationTag;
use fogfun_core::value::{Address, TypedValue};
use serde_json::Value;
use smol_str::{SmolStr, format_smolstr};

use crate::instances::migration_pause::TypeRename;

/// The beginning of the tokens of the timers that `sender` sets for `target`.
pub(super) fn prefix(sender: &Address, target: &Address) -> SmolStr {
    if sender == target {
        return sender.function_type().as_str().into();
    }
    format_smolstr!("{}>{}", sender.function_type(), target.function_type())
}

/// Returns the token with its prefix `old` replaced by `new`, if `message` is the call of a method.
pub(super) fn renamed(token: &str, message: &TypedValue, old: &str, new: &str) -> Option<SmolStr> {
    if message.typename != CALL_TYPENAME {
        return None;
    }
    let renamed = format_smolstr!("{new}{}", token.strip_prefix(old)?);
    (renamed.len() <= TOKEN_BYTES_MAX).then_some(renamed)
}

/// For a fired timer that waits in its sender's mailbox, returns the hash of its cancellation token under the
/// new function type.
///
/// A tag is only a hash, so the token, `TYPE.method` or `TYPE.method:key`, must be guessed. That works only
/// if it has no key, or if its key is one of the call's arguments.
pub(super) fn renamed_tag(
    tag: TimerCancellationTag,
    message: &TypedValue,
    renaming: &TypeRename,
) -> Option<TimerCancellationTag> {
    if message.typename != CALL_TYPENAME {
        return None;
    }
    let call: Value = serde_json::from_slice(message.bytes()).ok()?;
    let method = call["method"].as_str()?;
    let by_position = call["args"].as_array().into_iter().flatten();
    let by_name = call["kwargs"].as_object().into_iter().flat_map(|arguments| arguments.values());
    let keyed = by_position.chain(by_name).map(|argument| match argument {
        Value::String(key) => format!(".{method}:{key}"),
        key => format!(".{method}:{key}"),
    });
    let mut rests = std::iter::once(format!(".{method}")).chain(keyed);
    let rest =
        rests.find(|rest| TimerCancellationTag::from_token(&format!("{}{rest}", renaming.old)) == tag)?;
    Some(TimerCancellationTag::from_token(&format!("{}{rest}", renaming.new)))
}

const CALL_TYPENAME: &str = "fogfun.types/call";
