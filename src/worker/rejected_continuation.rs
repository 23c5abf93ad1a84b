//! Prepares the dead letter of a Python continuation that has raised `Reject`.
//!
//! The call that closes a question must succeed. So it sends a rejected continuation to its own object, with
//! the reason under the first key, `rejection`. The program rejects such a message without running it. The
//! dead letter lacks that key, so `dlq retry` runs the continuation.

use fogfun_core::admin::questions::CONTINUATION_TYPENAME;
use fogfun_core::value::TypedValue;

/// Returns the value for the dead letter, if this is the message of a rejected continuation. The other keys
/// keep their bytes, because Python's JSON may have numbers that `serde_json` would change or refuse.
pub(crate) fn without_rejection(value: &TypedValue) -> Option<TypedValue> {
    if value.typename != CONTINUATION_TYPENAME {
        return None;
    }

    let rest = value.bytes().strip_prefix(br#"{"rejection":"#)?;
    let mut reader = serde_json::Deserializer::from_slice(rest).into_iter::<String>();
    let _reason = reader.next()?.ok()?;
    let other_keys = rest.get(reader.byte_offset()..)?.strip_prefix(b",")?.trim_ascii_start();

    Some(TypedValue::new(CONTINUATION_TYPENAME, [b"{", other_keys].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_rejection_of_a_continuation_is_removed() {
        let rejected = br#"{"rejection": "a \", b", "answers": [NaN]}"#.to_vec();
        let letter = without_rejection(&TypedValue::new(CONTINUATION_TYPENAME, rejected.clone())).unwrap();

        assert_eq!(letter.bytes(), br#"{"answers": [NaN]}"#);
        assert!(without_rejection(&letter).is_none());
        assert!(without_rejection(&TypedValue::new("fogfun.types/json", rejected)).is_none());
    }
}
