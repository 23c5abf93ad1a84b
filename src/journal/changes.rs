//! Tells a change of a state from a write that leaves its value as it was.
//!
//! Ordinary code assigns a field at each reading, and the journal records each of those writes.

use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::{RecordedCall, RecordedEffect};
use fogfun_core::value::Builtin;

/// Whether a state has the same value before and after a write. Its expiration does not count.
pub(super) fn is_same(before: Option<&StateValue>, after: Option<&StateValue>) -> bool {
    let (Some(before), Some(after)) = (before, after) else { return before.is_none() && after.is_none() };
    if before.typename != after.typename {
        return false;
    }
    if before.value == after.value {
        return true;
    }

    // Protobuf has two encodings of a zero, and the SDKs differ in which one they write.
    match [before, after].map(|state| Builtin::decode(&state.typename, &state.value)) {
        [Some(Ok(before)), Some(Ok(after))] => before.to_string() == after.to_string(),
        _ => false,
    }
}

/// Whether the call's effect at `position` changes a state. Each write is recorded against the value before
/// the call, so only the last write of an entry counts.
pub(super) fn is_change(call: &RecordedCall, position: usize) -> bool {
    let mut effects = call.effects().iter().skip(position);
    let Some(RecordedEffect::State { name, subkey, before, after }) = effects.next() else { return false };
    let overwrites = |later: &RecordedEffect| {
        let RecordedEffect::State { name: later_name, subkey: later_subkey, .. } = later else {
            return false;
        };
        let is_whole_state = |subkey: Option<&[u8]>| subkey.is_none_or(<[u8]>::is_empty);
        let [subkey, later_subkey] = [subkey, later_subkey].map(|it| it.as_ref().map(|subkey| &subkey[..]));
        later_name == name && (later_subkey == subkey || is_whole_state(later_subkey))
    };
    !is_same(before.as_ref(), after.as_ref()) && !effects.any(overwrites)
}

/// Whether the call changes the state `wanted`, or one of its entries. A field that is not stored has its
/// `default`, so a first write of that value is no change.
pub(super) fn changes_state(call: &RecordedCall, wanted: &str, default: Option<&StateValue>) -> bool {
    call.effects().iter().enumerate().any(|(position, effect)| {
        let RecordedEffect::State { name, before, after, .. } = effect else { return false };
        name == wanted
            && is_change(call, position)
            && !is_same(before.as_ref().or(default), after.as_ref().or(default))
    })
}
