//! The id by which a consumer detects repeats: data directory identity, key group and the message's sequence
//! number in that group.
//!
//! The id is stored inline, so it costs an outgoing record no allocation.

use std::fmt;

use crate::value::key_group::KeyGroup;

/// The id of an outgoing record: at most [`MessageId::BYTES_MAX`] bytes of text. Empty means no id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct MessageId {
    length: u8,
    bytes: [u8; Self::BYTES_MAX],
}

impl MessageId {
    /// Two numbers of 16 digits, a key group of 2 digits, and two hyphens.
    pub const BYTES_MAX: usize = 36;

    pub const NONE: Self = Self { length: 0, bytes: [0; Self::BYTES_MAX] };

    /// Returns the prefix of all ids of a data directory and key group: `{:016x}-{:02x}-`.
    pub fn stem(identity: u64, group: KeyGroup) -> Self {
        let mut id = Self::NONE;
        id.push_hexadecimal(identity, 16);
        id.push(b'-');
        id.push_hexadecimal(u64::from(group.number()), 2);
        id.push(b'-');
        id
    }

    /// Appends the message's sequence number in its key group, formatted as `{:x}`, to a
    /// [`stem`](Self::stem).
    pub fn with(mut self, arrival: u64) -> Self {
        self.push_hexadecimal(arrival, 1);
        self
    }

    /// Returns the arrival number that [`with`](Self::with) has appended to this prefix to make `id`. Returns
    /// `None` if `id` has another prefix.
    pub fn arrival_of(self, id: Self) -> Option<u64> {
        u64::from_str_radix(id.as_str().strip_prefix(self.as_str())?, 16).ok()
    }

    /// Reads a stored id. Returns `None` if the text is too long.
    pub fn from_text(text: &str) -> Option<Self> {
        let mut id = Self::NONE;
        id.bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        id.length = u8::try_from(text.len()).ok()?;
        Some(id)
    }

    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }

    pub fn as_str(&self) -> &str {
        let text = std::str::from_utf8(self.as_bytes());
        debug_assert!(text.is_ok(), "made of text or of digits");
        text.unwrap_or_default()
    }

    fn push_hexadecimal(&mut self, mut number: u64, digits_min: u32) {
        let digits = (u64::BITS - number.leading_zeros()).div_ceil(4).max(digits_min);
        let start = usize::from(self.length);
        let end = start + digits as usize;
        for byte in self.bytes[start..end].iter_mut().rev() {
            *byte = DIGITS[(number & 15) as usize];
            number >>= 4;
        }
        #[expect(clippy::cast_possible_truncation, reason = "within the bytes that there are")]
        (self.length = end as u8);
    }

    fn push(&mut self, byte: u8) {
        self.bytes[usize::from(self.length)] = byte;
        self.length += 1;
    }
}

impl fmt::Debug for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

const DIGITS: [u8; 16] = *b"0123456789abcdef";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_id_is_what_format_writes() {
        for (identity, arrival) in [(0, 0), (1, 1), (u64::MAX, u64::MAX), (0x0123_4567_89ab_cdef, 0x10_0000)]
        {
            for group in KeyGroup::all() {
                let expected = format!("{identity:016x}-{:02x}-{arrival:x}", group.number());
                let id = MessageId::stem(identity, group).with(arrival);
                assert_eq!(id.as_str(), expected);
                assert_eq!(MessageId::stem(identity, group).arrival_of(id), Some(arrival));
                assert_eq!(MessageId::stem(!identity, group).arrival_of(id), None);
                assert_eq!(MessageId::from_text(&expected), Some(id));
            }
        }
    }

    #[test]
    fn an_overlong_text_is_not_an_id() {
        assert_eq!(MessageId::from_text(""), Some(MessageId::NONE));
        assert_eq!(MessageId::from_text(&"x".repeat(MessageId::BYTES_MAX + 1)), None);
    }
}
