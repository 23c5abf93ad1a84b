//! Converts a query string and a form body (`application/x-www-form-urlencoded`) into one JSON object.
//!
//! `temp=21.5&note=a+b&tag=x&tag=y` becomes `{"note":"a b","tag":["x","y"],"temp":"21.5"}`. Values stay
//! strings, because a form has no types: a serial number such as `0012E4` only looks like a number.

use hyper::StatusCode;
use serde_json::{Map, Value};

use super::{ErrorResponse, TYPE_HELP, percent_decoded};

/// The most fields of a request. A weather station with all its sensors sends some hundred. Each field takes
/// about 150 bytes during the conversion.
const FIELDS_MAX: usize = 1_024;

/// Returns the fields of `query` and `body` as JSON text.
pub(super) fn json_of(query: &str, body: &[u8]) -> Result<String, ErrorResponse> {
    // `curl -d` declares every body as a form, including text and JSON.
    if matches!(body.first(), Some(b'{' | b'[')) || !body.is_empty() && !body.contains(&b'=') {
        let text = format!("the body is not a form of `name=value` fields: {TYPE_HELP}");
        return Err(ErrorResponse::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    let not_utf8 = |_| ErrorResponse::new(StatusCode::BAD_REQUEST, "the form is not UTF-8");
    let body = std::str::from_utf8(body).map_err(not_utf8)?.trim_end_matches(['\r', '\n']);
    let mut object = Map::new();
    for (name, value) in decoded_fields(&[query, body], FIELDS_MAX)? {
        let value = Value::String(value);
        match object.entry(name).or_insert(Value::Null) {
            unset @ Value::Null => *unset = value,
            Value::Array(values) => values.push(value),
            first => *first = Value::Array(vec![first.take(), value]),
        }
    }
    Ok(Value::Object(object).to_string())
}

/// Returns the name and value of each field of these query strings or forms, which may have at most
/// `count_max` fields in total.
pub(super) fn decoded_fields(
    texts: &[&str],
    count_max: usize,
) -> Result<Vec<(String, String)>, ErrorResponse> {
    let bad = |text: String| ErrorResponse::new(StatusCode::BAD_REQUEST, text);
    let mut fields = Vec::new();
    for (number, field) in (1..).zip(texts.iter().flat_map(|text| fields_of(text))) {
        if number > count_max {
            return Err(bad(format!("this request may have at most {count_max} fields")));
        }
        let undecodable =
            || bad(format!("field {number} is not valid percent-encoded UTF-8; a `%` is written `%25`"));
        fields.push(field.ok_or_else(undecodable)?);
    }
    Ok(fields)
}

/// The name and value of each field of a query string or form; `None` for one that cannot be decoded.
pub fn fields_of(text: &str) -> impl Iterator<Item = Option<(String, String)>> {
    let decoded = |text: &str| percent_decoded(&text.replace('+', " "));
    text.split('&').filter(|field| !field.is_empty()).map(move |field| {
        let (name, value) = field.split_once('=').unwrap_or((field, ""));
        decoded(name).zip(decoded(value))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn read(query: &str, body: &[u8]) -> Result<Value, u16> {
        let json = json_of(query, body).map_err(|refusal| refusal.status.as_u16())?;
        Ok(serde_json::from_str(&json).unwrap())
    }

    #[test]
    fn fields_become_strings_and_a_repeated_name_a_list() {
        assert_eq!(read("", b""), Ok(json!({})));
        let station = json!({"dateutc": "2024-03-01 12:00:00", "tempf": "39.70"});
        assert_eq!(read("", b"dateutc=2024-03-01+12:00%3A00&tempf=39.70\r\n"), Ok(station));
        assert_eq!(read("on&&a=1&a=%2B", b"a=x=y"), Ok(json!({"on": "", "a": ["1", "+", "x=y"]})));
    }

    #[test]
    fn what_is_not_a_form_is_refused() {
        assert_eq!(read("", b"hi"), Err(415));
        assert_eq!(read("", br#"{"a": "b=c"}"#), Err(415));
        assert_eq!(read("", b"a=\xff"), Err(400));
        assert_eq!(read("a=100%", b""), Err(400));
        assert!(read(&"a=1&".repeat(FIELDS_MAX), b"").is_ok());
        assert_eq!(read(&"a=1&".repeat(FIELDS_MAX), b"b=1"), Err(400));
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn any_fields_can_be_sent(fields in prop::collection::btree_map("(?s).{0,8}", "(?s).{0,8}", 0..6)) {
            let encoded = |text: &str| text.bytes().map(|byte| format!("%{byte:02X}")).collect::<String>();
            let form: Vec<_> =
                fields.iter().map(|(name, value)| [encoded(name), encoded(value)].join("=")).collect();
            prop_assert_eq!(read(&form.join("&"), b""), Ok(json!(fields)));
            prop_assert_eq!(read("", form.join("&").as_bytes()), Ok(json!(fields)));
        }

        #[test]
        fn any_bytes_are_an_object_or_refused(
            query in "[a0F%&=+\"ä]{0,12}",
            body in prop::collection::vec(prop::sample::select(b"a0F%&==+{\\\0\n\xc3\xa4".to_vec()), 0..12),
        ) {
            prop_assert!(matches!(read(&query, &body), Ok(Value::Object(_)) | Err(400 | 415)));
        }
    }
}
