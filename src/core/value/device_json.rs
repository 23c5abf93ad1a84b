//! Reads the imperfect JSON that devices and web services send.
//!
//! It removes a byte order mark, replaces bytes that are not UTF-8 by U+FFFD, and treats `nan` and `inf` as
//! missing values.

use std::borrow::Cow;

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::text::without_bom;

/// Whether `nan` and `inf` in a device's JSON are replaced by `null` or rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NonFinitePolicy {
    Null,
    Refused,
}

/// Checks the syntax. Returns corrected JSON if the payload needs that.
pub(crate) fn check(payload: &[u8], no_numbers: NonFinitePolicy) -> Result<Option<Bytes>, serde_json::Error> {
    let read = |json: &[u8]| serde_json::from_slice::<IgnoredAny>(json);
    let unmarked = without_bom(payload);
    // Rejecting a record for a `°` in Latin-1 would lose its other fields, although a function may never look
    // at that text. The readers of ids and arguments refuse the texts that they use.
    let text = String::from_utf8_lossy(unmarked);
    let json = text.as_bytes();
    let Err(error) = read(json) else {
        let is_corrected = matches!(text, Cow::Owned(_)) || unmarked.len() < payload.len();
        return Ok(is_corrected.then(|| Bytes::copy_from_slice(json)));
    };
    if no_numbers == NonFinitePolicy::Refused {
        return Err(error);
    }
    Ok(Some(with_nulls(json).filter(|fixed| read(fixed).is_ok()).ok_or(error)?.into()))
}

/// Replaces `nan` and `inf` outside strings by `null`. Returns `None` if there is nothing to replace.
fn with_nulls(json: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(json.len());
    let mut rest = json;
    let mut is_string = false;
    let mut is_replaced = false;
    while let Some((&byte, behind)) = rest.split_first() {
        let is_word = byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'+';
        let length = match byte {
            b'\\' if is_string => 2,
            _ if is_string || !is_word => 1,
            _ => rest.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count(),
        };
        is_string ^= byte == b'"';
        let (word, next) = rest.split_at_checked(length).unwrap_or((rest, &behind[behind.len()..]));
        let is_none = !is_string && NO_NUMBERS.iter().any(|none| word.eq_ignore_ascii_case(none));
        is_replaced |= is_none;
        out.extend_from_slice(if is_none { b"null" } else { word });
        rest = next;
    }
    is_replaced.then_some(out)
}

const NO_NUMBERS: [&[u8]; 8] =
    [b"nan", b"-nan", b"inf", b"-inf", b"+inf", b"infinity", b"-infinity", b"+infinity"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_a_sensor_does_not_have_costs_no_other() {
        let fix = |text: &str| with_nulls(text.as_bytes()).map(|json| String::from_utf8(json).unwrap());
        let json = r#"{"Temperature":nan,"a\"nan":[-inf, NaN],"Humidity":-4.5e+1,"text":"nan \\"}"#;
        let expected = r#"{"Temperature":null,"a\"nan":[null, null],"Humidity":-4.5e+1,"text":"nan \\"}"#;
        assert_eq!(fix(json).as_deref(), Some(expected));
        assert_eq!(fix(r#"{"a":"nan","nano":1}"#), None);
        assert_eq!(fix("{nano:1"), None);
        assert_eq!(fix("\"\\"), None);
    }
}
