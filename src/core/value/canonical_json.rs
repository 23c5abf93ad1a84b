//! One spelling for the JSON that encoders write in several ways.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::value::RawValue;

/// Deeper values stay as they are written, because each level parses its text again.
const DEPTH_MAX: usize = 16;

/// Returns a JSON object or array with sorted keys, uniform escapes and no white space. Numbers stay as they
/// are written, since a float would make different ones equal. Any other bytes are returned as they are.
pub fn canonical_json(bytes: &[u8]) -> Cow<'_, [u8]> {
    let mut canonical = Vec::new();
    let is_structure = matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'['));
    if is_structure && serde_json::from_slice(bytes).and_then(|json| write(json, 0, &mut canonical)).is_ok() {
        return canonical.into();
    }
    bytes.into()
}

fn write(json: &RawValue, depth: usize, out: &mut Vec<u8>) -> serde_json::Result<()> {
    let text = json.get();
    match text.as_bytes().first() {
        Some(b'{') if depth < DEPTH_MAX => {
            out.push(b'{');
            for (index, (key, value)) in
                serde_json::from_str::<BTreeMap<String, _>>(text)?.into_iter().enumerate()
            {
                if index > 0 {
                    out.push(b',');
                }
                serde_json::to_writer(&mut *out, &key)?;
                out.push(b':');
                write(value, depth + 1, out)?;
            }
            out.push(b'}');
        }
        Some(b'[') if depth < DEPTH_MAX => {
            out.push(b'[');
            for (index, value) in serde_json::from_str::<Vec<_>>(text)?.into_iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                write(value, depth + 1, out)?;
            }
            out.push(b']');
        }
        Some(b'"') if text.contains('\\') => {
            serde_json::to_writer(out, &serde_json::from_str::<String>(text)?)?
        }
        _ => out.extend_from_slice(text.as_bytes()),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn white_space_escapes_and_the_order_of_keys_are_ignored() {
        let written = br#" { "b": [1, {"y": null, "x": "a\/\u00e9"}], "a": 1.50 } "#;
        assert_eq!(canonical_json(written), r#"{"a":1.50,"b":[1,{"x":"a/é","y":null}]}"#.as_bytes());
    }

    #[test]
    fn other_bytes_and_the_digits_of_numbers_stay() {
        for bytes in [&b"{ no"[..], b" 1", b"\xff{}", b"[12345678901234567890123,1e2]", br#"[ "\ud800"]"#] {
            assert_eq!(canonical_json(bytes), bytes);
        }
    }
}
