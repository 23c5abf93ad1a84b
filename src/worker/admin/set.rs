//! Checks, as far as possible, that a function can read a value that the operator sets.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::{AdminValue, StateEntry};
use fogfun_core::function::effects::StateValue;
use fogfun_core::limits::VALUE_BYTES_DEFAULT;
use fogfun_core::value::{Builtin, UnknownFields};
use serde::de::IgnoredAny;

/// Checks that the function that wrote `before` can read `value`.
pub(super) fn check(before: &[StateEntry], name: &str, value: &StateValue) -> Result<(), String> {
    if before.iter().any(|entry| !entry.subkey.is_empty()) {
        return Err(format!("`{name}` is a table or a list: only its function can change its entries"));
    }
    let typename = &value.typename;
    if let Some(Err(_)) = Builtin::decode(typename, &value.value) {
        return Err(format!("the value is not a valid {typename}"));
    }
    let Some(before) = before.first().map(|entry| &entry.value) else { return Ok(()) };
    if before.typename != *typename {
        return Err(format!(
            "`{name}` holds {}, not {typename}; if its function now reads that type, delete the state first",
            before.typename
        ));
    }
    let is_json = |bytes: &[u8]| serde_json::from_slice::<IgnoredAny>(bytes).is_ok();
    let was_json = BASE64_STANDARD.decode(&before.bytes).is_ok_and(|bytes| is_json(&bytes));
    if was_json && Builtin::decode(typename, &[]).is_none() && !is_json(&value.value) {
        return Err(format!("`{name}` holds JSON, and the new value is not JSON"));
    }
    Ok(())
}

pub(super) fn decode_value(value: &AdminValue) -> Result<StateValue, String> {
    let bytes = BASE64_STANDARD.decode(&value.bytes).map_err(|error| format!("not base64: {error}"))?;
    if bytes.len() > VALUE_BYTES_DEFAULT {
        return Err(format!("a value that you set or send must not exceed {VALUE_BYTES_DEFAULT} bytes"));
    }
    Ok(StateValue {
        typename: value.typename.as_str().into(),
        value: bytes.into(),
        expires_at_ms: None,
        unknown_fields: UnknownFields::NONE,
    })
}
