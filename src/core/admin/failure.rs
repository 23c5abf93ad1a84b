//! Why a call or a delivery has failed, as a value that can be grouped and compared.

use std::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct Failure {
    /// What went wrong, in one line.
    pub cause: String,
    /// The line of code, the endpoint and the attempt, each in parentheses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The hash of the mistake, if the program has named one. See [`Self::site`].
    #[serde(skip_serializing_if = "Option::is_none", with = "in_hex")]
    pub site: Option<u64>,
    /// Only the journal keeps it.
    #[serde(skip)]
    pub traceback: Option<String>,
}

impl Failure {
    pub fn new(cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), ..Self::default() }
    }

    /// Appends these words to the detail.
    #[must_use]
    pub fn with_detail(self, words: impl fmt::Display) -> Self {
        let earlier = self.detail.as_ref().map_or_else(String::new, |earlier| format!("{earlier} "));
        Self { detail: Some(format!("{earlier}({words})")), ..self }
    }

    /// Says which mistake it is, whatever the values that have met it.
    pub fn site(&self) -> u64 {
        self.site.unwrap_or_else(|| site_of_text(&self.cause))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.detail {
            Some(detail) => write!(f, "{} {detail}", self.cause),
            None => f.write_str(&self.cause),
        }
    }
}

/// Hashes the text of an error without its numbers and its quoted parts.
pub fn site_of_text(text: &str) -> u64 {
    let mut words = String::new();
    let mut closing = None;
    for letter in text.chars() {
        let is_apostrophe = letter == '\'' && words.ends_with(char::is_alphabetic);
        match letter {
            _ if closing.is_some() => closing = closing.filter(|closing| *closing != letter),
            '`' | '"' | '\'' if !is_apostrophe => closing = Some(letter),
            '“' => closing = Some('”'),
            '0'..='9' | '.' | '-' => {}
            _ => words.push(letter),
        }
    }
    xxh3_64(words.as_bytes())
}

/// Many readers of JSON round a number of 64 bits.
mod in_hex {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(super) fn serialize<S: Serializer>(site: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
        site.map(|site| format!("{site:016x}")).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        text.map(|text| u64::from_str_radix(&text, 16).map_err(serde::de::Error::custom)).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_have_one_site_if_only_their_values_differ() {
        for (one, other) in [
            ("KeyError: 'hall'", "KeyError: \"it's\""),
            ("can't read `a` at -1.5", "can't read `b` at 20"),
            ("“warm” is no number", "“” is no number"),
        ] {
            assert_eq!(site_of_text(one), site_of_text(other), "{one}");
        }
        assert_ne!(site_of_text("can't read it"), site_of_text("can't write it"));
    }

    #[test]
    fn a_failure_keeps_all_but_its_traceback_in_json() {
        let failure =
            Failure { site: Some(u64::MAX), ..Failure::new("no").with_detail("a").with_detail("b") };
        let json =
            serde_json::to_string(&Failure { traceback: Some("c".into()), ..failure.clone() }).unwrap();
        assert_eq!(json, r#"{"cause":"no","detail":"(a) (b)","site":"ffffffffffffffff"}"#);
        assert_eq!(serde_json::from_str::<Failure>(&json).unwrap(), failure);
    }
}
