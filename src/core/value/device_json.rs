//! Reads the imperfect JSON that devices and web services send.
//!
//! It removes a byte order mark, and treats `nan` and `inf` as missing values. A string that is not UTF-8 is
//! no text, and becomes `["not UTF-8",[…]]` with its bytes. So it costs no other value, each reader of a text
//! refuses it, and no byte is lost.

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::text::without_bom;

/// Whether `nan` and `inf` in a device's JSON are replaced by `null` or rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NonFinitePolicy {
    Null,
    Refused,
}

#[derive(Debug)]
pub(crate) enum DeviceJsonError {
    Syntax(serde_json::Error),
    /// A key must be a string, so nothing can stand for its bytes.
    KeyNotUtf8(Vec<u8>),
}

/// Checks the syntax. Returns corrected JSON if the payload needs that.
pub(crate) fn check(payload: &[u8], no_numbers: NonFinitePolicy) -> Result<Option<Bytes>, DeviceJsonError> {
    // This does not look at the encoding of strings.
    let read = |json: &[u8]| serde_json::from_slice::<IgnoredAny>(json);
    let json = without_bom(payload);
    let error = read(json).err();
    if error.is_none() && str::from_utf8(json).is_ok() {
        return Ok((json.len() < payload.len()).then(|| Bytes::copy_from_slice(json)));
    }

    let (corrected, wrong_key) = correct(json, no_numbers);
    read(&corrected).map_err(|remaining| DeviceJsonError::Syntax(error.unwrap_or(remaining)))?;
    match wrong_key {
        Some(key) => Err(DeviceJsonError::KeyNotUtf8(key.to_vec())),
        None => Ok(Some(corrected.into())),
    }
}

/// Returns the corrected JSON, and the first key that is not UTF-8.
fn correct(json: &[u8], no_numbers: NonFinitePolicy) -> (Vec<u8>, Option<&[u8]>) {
    let mut out = Vec::with_capacity(json.len());
    let mut wrong_key = None;
    let mut rest = json;
    while !rest.is_empty() {
        let token;
        (token, rest) = rest.split_at(token_length(rest));
        match token {
            [b'"', bytes @ .., b'"'] if str::from_utf8(bytes).is_err() => {
                if rest.trim_ascii_start().starts_with(b":") {
                    wrong_key.get_or_insert(bytes);
                    out.extend_from_slice(token);
                } else {
                    out.extend(serde_json::json!(["not UTF-8", bytes]).to_string().bytes());
                }
            }
            _ if no_numbers == NonFinitePolicy::Null && is_no_number(token) => out.extend(b"null"),
            _ => out.extend_from_slice(token),
        }
    }
    (out, wrong_key)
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

const NO_NUMBERS: [&[u8]; 8] =
    [b"nan", b"-nan", b"inf", b"-inf", b"+inf", b"infinity", b"-infinity", b"+infinity"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_a_sensor_does_not_have_costs_no_other() {
        let fix = |text: &str| String::from_utf8(correct(text.as_bytes(), NonFinitePolicy::Null).0).unwrap();
        let json = r#"{"Temperature":nan,"a\"nan":[-inf, NaN],"Humidity":-4.5e+1,"text":"nan \\"}"#;
        let expected = r#"{"Temperature":null,"a\"nan":[null, null],"Humidity":-4.5e+1,"text":"nan \\"}"#;
        assert_eq!(fix(json), expected);
        for unchanged in [r#"{"a":"nan","nano":1}"#, "{nano:1", "\"\\"] {
            assert_eq!(fix(unchanged), unchanged);
        }
    }
}
