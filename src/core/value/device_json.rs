//! Reads the imperfect JSON that devices and web services send.
//!
//! It removes a byte order mark, and treats `nan` and `inf` as missing values. A string that is not UTF-8 is
//! no text, and becomes `["not UTF-8",[…]]` with its bytes. So it costs no other value, each reader of a text
//! refuses it, and no byte is lost.
//!
//! A key must be a string, so one that is not UTF-8 stays as it is. Every reader of JSON refuses it, unless
//! it has [marked](mark_keys) such keys, and found that it needs none of them.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::text::without_bom;

/// Whether `nan` and `inf` in a device's JSON are replaced by `null` or rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NonFinitePolicy {
    Null,
    Refused,
}

/// Checks the syntax. Returns corrected JSON if the payload needs that.
pub(crate) fn check(payload: &[u8], no_numbers: NonFinitePolicy) -> serde_json::Result<Option<Bytes>> {
    // This does not look at the encoding of strings.
    let read = |json: &[u8]| serde_json::from_slice::<IgnoredAny>(json);
    let json = without_bom(payload);
    let error = read(json).err();
    if error.is_none() && str::from_utf8(json).is_ok() {
        return Ok((json.len() < payload.len()).then(|| Bytes::copy_from_slice(json)));
    }

    let corrected = correct(json, no_numbers);
    read(&corrected).map_err(|remaining| error.unwrap_or(remaining))?;
    Ok(Some(corrected.into()))
}

fn correct(json: &[u8], no_numbers: NonFinitePolicy) -> Vec<u8> {
    let mut out = Vec::with_capacity(json.len());
    for (token, is_key) in tokens(json) {
        match garbled_string(token) {
            Some(bytes) if !is_key => out.extend(serde_json::json!(["not UTF-8", bytes]).to_string().bytes()),
            _ if no_numbers == NonFinitePolicy::Null && is_no_number(token) => out.extend(b"null"),
            _ => out.extend_from_slice(token),
        }
    }
    out
}

/// Returns the first key that is not UTF-8, with its bytes escaped.
pub(crate) fn first_garbled_key(json: &[u8]) -> Option<String> {
    let key = tokens(json).filter(|(_, is_key)| *is_key).find_map(|(token, _)| garbled_string(token))?;
    Some(key.escape_ascii().to_string())
}

/// Replaces each key that is not UTF-8 by one that [`garbled_key`] recognises. Returns `None` if there is
/// none.
pub fn mark_keys(json: &[u8]) -> Option<Vec<u8>> {
    if str::from_utf8(json).is_ok() {
        return None;
    }

    let mut out = Vec::with_capacity(json.len());
    for (token, is_key) in tokens(json) {
        match garbled_string(token).filter(|_| is_key) {
            Some(key) => out.extend(Value::from(format!("{MARK}{}", key.escape_ascii())).to_string().bytes()),
            None => out.extend_from_slice(token),
        }
    }
    (out != json).then_some(out)
}

/// Returns the escaped bytes of a key that [`mark_keys`] has replaced.
pub fn garbled_key(key: &str) -> Option<&str> {
    key.strip_prefix(MARK)
}

/// Returns each token, and whether a colon follows it.
fn tokens(mut json: &[u8]) -> impl Iterator<Item = (&[u8], bool)> {
    std::iter::from_fn(move || {
        json.first()?;
        let token = json.split_off(..token_length(json))?;
        Some((token, token[0] == b'"' && json.trim_ascii_start().starts_with(b":")))
    })
}

/// Returns the bytes of a string that is not UTF-8.
fn garbled_string(token: &[u8]) -> Option<&[u8]> {
    token.strip_prefix(b"\"")?.strip_suffix(b"\"").filter(|bytes| str::from_utf8(bytes).is_err())
}

/// Returns the length of the string, word or single byte with which `json` begins.
fn token_length(json: &[u8]) -> usize {
    if json[0] != b'"' {
        let is_in_word = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        return json.iter().take_while(is_in_word).count().max(1);
    }

    let mut length = 1;
    while let Some(&byte) = json.get(length) {
        length += if byte == b'\\' { 2 } else { 1 };
        if byte == b'"' {
            break;
        }
    }
    length.min(json.len())
}

fn is_no_number(word: &[u8]) -> bool {
    NO_NUMBERS.iter().any(|none| word.eq_ignore_ascii_case(none))
}

const MARK: &str = "\0not UTF-8: ";
const NO_NUMBERS: [&[u8]; 8] =
    [b"nan", b"-nan", b"inf", b"-inf", b"+inf", b"infinity", b"-infinity", b"+infinity"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_a_sensor_does_not_have_costs_no_other() {
        let fix = |text: &str| String::from_utf8(correct(text.as_bytes(), NonFinitePolicy::Null)).unwrap();
        let json = r#"{"Temperature":nan,"a\"nan":[-inf, NaN],"Humidity":-4.5e+1,"text":"nan \\"}"#;
        let expected = r#"{"Temperature":null,"a\"nan":[null, null],"Humidity":-4.5e+1,"text":"nan \\"}"#;
        assert_eq!(fix(json), expected);
        for unchanged in [r#"{"a":"nan","nano":1}"#, "{nano:1", "\"\\"] {
            assert_eq!(fix(unchanged), unchanged);
        }
    }
}
