//! Renames a state of time windows in the messages that the windows send to their own id: timers, and closed
//! windows.
//!
//! Such a message is a JSON object whose first member names the state that holds the time windows. All other
//! bytes stay as they are, because a closed window holds a user's value.

use fogfun_core::admin::windows::MESSAGE_TYPENAME as TYPENAME;
use fogfun_core::value::TypedValue;

/// If the message belongs to the time windows whose state is named `old`, returns it with the name `new`.
pub(crate) fn renamed(message: &TypedValue, old: &str, new: &str) -> Option<TypedValue> {
    if message.typename != TYPENAME {
        return None;
    }
    let members = message.bytes().strip_prefix(HEAD)?;
    let mut strings = serde_json::Deserializer::from_slice(members).into_iter::<String>();
    if strings.next()?.ok()? != old {
        return None;
    }
    let name = serde_json::to_vec(new).ok()?;
    let rest = members.get(strings.byte_offset()..)?;
    Some(TypedValue::new(TYPENAME, [HEAD, &name, rest].concat()))
}

const HEAD: &[u8] = br#"{"windows":"#;
