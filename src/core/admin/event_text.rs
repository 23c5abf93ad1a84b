//! The text of an event, and a fingerprint that distinguishes its repeats from other events of its kind.

use std::fmt;

use xxhash_rust::xxh3::xxh3_64;

use crate::value::Address;

/// The text of a logged event, with a fingerprint by which its repeats are recognised. The caller passes
/// subject and reason separately, so the text is never parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventText {
    text: String,
    fingerprint: EventFingerprint,
}

/// Identifies repeats of a logged event: a hash of its subject, and a hash of its reason without the digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventFingerprint {
    pub subject: u64,
    pub reason: u64,
}

impl EventText {
    /// An event about `subject` whose text is only the reason.
    pub fn new(subject: &str, reason: &str) -> Self {
        Self { text: reason.to_owned(), fingerprint: EventFingerprint::new(subject, reason) }
    }

    /// An event about a session, a program or a function type. It reads `subject: reason`.
    pub fn about(subject: impl fmt::Display, reason: &str) -> Self {
        let subject = subject.to_string();
        Self::at(&subject, subject.as_str(), reason)
    }

    /// An event about the function type of `address`. It reads `address: reason`.
    pub fn from_address(address: &Address, reason: &str) -> Self {
        Self::at(address.function_type().as_str(), address, reason)
    }

    /// An event about `subject` that reads `place: reason`. Events that differ only in place are repeats.
    pub fn at(subject: &str, place: impl fmt::Display, reason: &str) -> Self {
        Self { text: format!("{place}: {reason}"), fingerprint: EventFingerprint::new(subject, reason) }
    }

    pub fn fingerprint(&self) -> EventFingerprint {
        self.fingerprint
    }
}

/// Makes a log event without a subject. Only an event with exactly the same text counts as its repeat.
impl From<String> for EventText {
    fn from(text: String) -> Self {
        let fingerprint = EventFingerprint::new(&text, "");
        Self { text, fingerprint }
    }
}

impl fmt::Display for EventText {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl EventFingerprint {
    fn new(subject: &str, reason: &str) -> Self {
        let reason: Vec<u8> = reason.bytes().filter(|byte| !byte.is_ascii_digit()).collect();
        Self { subject: xxh3_64(subject.as_bytes()), reason: xxh3_64(&reason) }
    }
}
