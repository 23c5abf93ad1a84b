//! Percent-encodes text for a URL, and decodes it.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

/// The bytes that are encoded in one segment of a path, or in one value of a query.
const IN_COMPONENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_COMPONENT.remove(b'/').remove(b':').remove(b'@');

/// Encodes text as one segment of a path, or as one value in a query.
pub fn percent_encoded(text: &str) -> String {
    encode_component(text.as_bytes()).collect()
}

/// Encodes all bytes but letters, digits and `-._~`.
pub fn encode_component(bytes: &[u8]) -> impl Iterator<Item = &str> {
    percent_encode(bytes, IN_COMPONENT)
}

/// Encodes several segments of a path, so that `/`, `:` and `@` stay too.
pub fn encode_path(bytes: &[u8]) -> impl Iterator<Item = &str> {
    percent_encode(bytes, IN_PATH)
}

/// Returns `None` if the result is not UTF-8, or if a `%` is not followed by two hexadecimal digits.
pub fn percent_decoded(text: &str) -> Option<String> {
    // The library would keep such a `%`, and so hide that a client does not encode its ids.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    percent_decode_str(text).decode_utf8().ok().map(String::from)
}
