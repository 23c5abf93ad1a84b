//! Reads text as editors and shells on Windows write it.

/// Removes the byte order mark of UTF-8.
pub fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)
}

/// Decodes UTF-16 or UTF-8, and reads bytes that are not UTF-8 as Windows-1252. Returns `None` for broken
/// UTF-16.
pub fn decode(bytes: &[u8]) -> Option<String> {
    match utf16_order(bytes) {
        Some((rest, unit)) => utf16(rest, unit),
        None => Some(utf8_or_windows_1252(without_bom(bytes))),
    }
}

/// Decodes UTF-16 or UTF-8 strictly, because a secret must not be guessed. Returns `None` for other bytes.
pub fn decode_unicode(bytes: &[u8]) -> Option<String> {
    match utf16_order(bytes) {
        Some((rest, unit)) => utf16(rest, unit),
        None => str::from_utf8(without_bom(bytes)).ok().map(str::to_owned),
    }
}

/// Decodes UTF-8, and reads invalid bytes as Windows-1252, which includes Latin-1.
pub(crate) fn utf8_or_windows_1252(bytes: &[u8]) -> String {
    let characters = bytes
        .utf8_chunks()
        .flat_map(|chunk| chunk.valid().chars().chain(chunk.invalid().iter().copied().map(windows_1252)));
    characters.collect()
}

/// Reads a code unit of UTF-16 in one byte order.
type ReadUnit = fn([u8; 2]) -> u16;

/// If the bytes are UTF-16, returns them without the byte order mark, and a reader for their byte order.
fn utf16_order(bytes: &[u8]) -> Option<(&[u8], ReadUnit)> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => Some((rest, u16::from_le_bytes)),
        [0xfe, 0xff, rest @ ..] => Some((rest, u16::from_be_bytes)),
        // Without a byte order mark, UTF-16 is recognised as in YAML: the first character is ASCII, so one of
        // its two bytes is zero.
        [1..=0x7f, 0, ..] => Some((bytes, u16::from_le_bytes)),
        [0, 1..=0x7f, ..] => Some((bytes, u16::from_be_bytes)),
        _ => None,
    }
}

fn utf16(bytes: &[u8], unit: ReadUnit) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

fn windows_1252(byte: u8) -> char {
    /// The characters of the Windows-1252 bytes 0x80 to 0x9F. Only in this range does it differ from Latin-1.
    const DIFFERING: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
    byte.checked_sub(0x80).and_then(|at| DIFFERING.chars().nth(at.into())).unwrap_or(byte.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "a: 21 °C, 3 € Ÿ";

    #[test]
    fn every_encoding_gives_the_same_text() {
        for text in [TEXT.to_owned(), format!("\u{feff}{TEXT}")] {
            assert_eq!(decode(text.as_bytes()).unwrap(), TEXT);
            for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes: Vec<u8> = text.encode_utf16().flat_map(bytes_of).collect();
                assert_eq!(decode(&bytes).unwrap(), TEXT);
                assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
            }
        }
        assert_eq!(decode(b"a: 21 \xb0C, 3 \x80 \x9f").unwrap(), TEXT);
        assert_eq!(decode(b"a: 21 \xc2\xb0C, 3 \x80 \x9f").unwrap(), TEXT, "two editors have written it");
    }
}
