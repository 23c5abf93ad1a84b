//! Turns the bytes of a file into text, without guessing their encoding.
//!
//! A file is UTF-8, or UTF-16 if its byte order mark says so. Other bytes become U+FFFD, so a comment may
//! contain any bytes. A reader must refuse each part that it uses if that part [`is_garbled`].

use std::borrow::Cow;

/// A line of a file has bytes of another encoding. The message does not quote it, since it may be secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not UTF-8: {SAVE_AS_UTF_8}")]
pub struct NotUtf8 {
    pub line: usize,
}

pub const SAVE_AS_UTF_8: &str = "save the file as UTF-8";

/// Decodes a file that may have comments.
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    encoding_rs::UTF_8.decode(bytes).0
}

/// Decodes a file in which every character counts, such as a table or a secret.
pub fn decode_whole(bytes: &[u8]) -> Result<Cow<'_, str>, NotUtf8> {
    let (text, _, has_replaced) = encoding_rs::UTF_8.decode(bytes);
    // In a valid file, U+FFFD is the user's own text.
    if has_replaced {
        refuse_line(&text, is_garbled)?;
    }
    check_no_nul(&text)?;
    Ok(text)
}

/// Whether a decoded text was in another encoding. UTF-16 without a byte order mark shows as NUL characters.
pub fn is_garbled(text: &str) -> bool {
    text.contains([char::REPLACEMENT_CHARACTER, '\0'])
}

/// Splits a file at LF, CRLF or a lone CR. With `str::lines`, a comment that ends in CR would hide the rest.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    // If files were joined with `cat`, a later line may begin with a byte order mark too.
    lines.map(|line| line.trim_start_matches('\u{feff}'))
}

/// Refuses UTF-16 without a byte order mark, in which not even the comments can be told from the rest.
pub fn check_no_nul(text: &str) -> Result<(), NotUtf8> {
    refuse_line(text, |line| line.contains('\0'))
}

/// Fails at the first line that `is_wrong`.
pub fn refuse_line(text: &str, is_wrong: impl Fn(&str) -> bool) -> Result<(), NotUtf8> {
    match lines(text).position(is_wrong) {
        Some(index) => Err(NotUtf8 { line: index + 1 }),
        None => Ok(()),
    }
}

/// Removes the byte order mark of UTF-8.
pub fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "a: 21 °C\nb: żółty \u{fffd}";

    fn utf_16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn a_byte_order_mark_chooses_the_encoding() {
        let marked = format!("\u{feff}{TEXT}");
        let little = utf_16(&marked, u16::to_le_bytes);
        let big = utf_16(&marked, u16::to_be_bytes);

        for bytes in [TEXT.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes), TEXT);
            assert_eq!(decode_whole(bytes).unwrap(), TEXT);
        }
    }

    #[test]
    fn another_encoding_is_never_guessed() {
        let polish = b"id\r\n\xbf\xf3\xb3ty\r\n".to_vec();
        let appended = [b"id\n".to_vec(), utf_16("hall\n", u16::to_le_bytes)].concat();
        let of_old_mac = b"id\rK\x9fche\r".to_vec();
        let cut_short = b"\xff\xfea\0\n\0b".to_vec();

        for bytes in [polish, appended, of_old_mac, cut_short] {
            assert!(is_garbled(&decode(&bytes)));
            assert_eq!(decode_whole(&bytes), Err(NotUtf8 { line: 2 }));
        }
    }
}
