//! Extracts facts from the sentences that the data formats of released versions hold instead of typed fields.
//!
//! The status, gossip, Flink's acknowledgements, marker files and dead letters hold some facts only as text.
//! Boards of earlier versions write that text too, so its wording is fixed. The tests below pin it.
//!
//! Only text that comes from another process or from storage belongs here. Within a process, the producer
//! builds a type of [`reasons`](super::reasons).

use super::reasons::{Exclusion, FailedCall, LinkFailure, NOTHING_TO_SAVE, OTHER_KEY};

impl From<String> for Exclusion {
    fn from(sentence: String) -> Self {
        match sentence.strip_suffix(&format!(", {NOTHING_TO_SAVE}")) {
            Some(what) => Self::NothingToSave(what.to_owned()),
            None => Self::MayHaveOwnData(sentence),
        }
    }
}

impl From<String> for LinkFailure {
    fn from(sentence: String) -> Self {
        match sentence.strip_suffix(&format!(": {OTHER_KEY}")) {
            Some(address) => Self::OtherKey { address: address.to_owned() },
            None => Self::Other(sentence),
        }
    }
}

impl From<String> for FailedCall {
    fn from(sentence: String) -> Self {
        failed_call(&sentence).unwrap_or(Self { call: String::new(), cause: sentence })
    }
}

/// Reads `<address> at <URL>, attempt <n>: <cause>`. One split at a colon is not enough, because an id or a
/// function's own error may contain one.
fn failed_call(sentence: &str) -> Option<FailedCall> {
    let (target, rest) = sentence.split_once(", attempt ")?;
    let (address, url) = target.split_once(" at ")?;
    let (attempt, cause) = rest.split_once(": ")?;
    Some(FailedCall::new(address, url, attempt.parse().ok()?, cause))
}

/// Returns the stored reason of a dead letter, with the cause of a failed call before its URL.
pub fn cause_first(reason: &str) -> String {
    FailedCall::from(reason.to_owned()).cause_first()
}

/// Returns the cause in a session's `last_error`, without the leading address of its peer, `host:port`.
pub fn connection_cause<'a>(last_error: &'a str, peer: &str) -> &'a str {
    let port = peer.rsplit(':').next().unwrap_or_default();
    last_error.split_once(&format!(":{port}: ")).map_or(last_error, |(_, cause)| cause)
}

/// Splits the text about a program's exit into the cause and FogFun's `remedy`, if the text ends with
/// `remedy`.
pub fn cause_and_remedy<'a>(ended: &'a str, remedy: &'a str) -> (&'a str, &'a str) {
    match ended.strip_suffix(remedy) {
        Some(cause) => (cause, remedy),
        None => (ended, ""),
    }
}

/// Returns what is damaged, from the text of a storage fault that a board gossips, by removing the fixed
/// prefix.
pub fn damage(fault: &str) -> &str {
    fault.trim_start_matches("the base is damaged: ")
}

/// Splits the text with which Flink refused a test state or timer at its first colon: into what was tested,
/// and the reason with the colon.
pub fn trial_and_rest(refusal: &str) -> (&str, &str) {
    refusal.split_at(refusal.find(": ").unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use serde::Serialize;
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;

    fn assert_json<T: Serialize + DeserializeOwned + PartialEq + Debug>(reason: T, sentence: &str) {
        assert_eq!(serde_json::from_value::<T>(json!(sentence)).unwrap(), reason);
        assert_eq!(serde_json::to_value(reason).unwrap(), json!(sentence));
    }

    #[test]
    fn an_exclusion_is_the_sentence_of_released_versions() {
        assert_json(
            Exclusion::NothingToSave("the other boards stayed active without this one".to_owned()),
            "the other boards stayed active without this one, which has no data that they lack",
        );
        let replaced = "the other boards have replaced this one";
        assert_json(Exclusion::MayHaveOwnData(replaced.to_owned()), replaced);
    }

    #[test]
    fn a_link_failure_is_the_sentence_of_released_versions() {
        assert_json(
            LinkFailure::OtherKey { address: "10.0.0.3:7077".to_owned() },
            "10.0.0.3:7077: it has another cluster key",
        );
        let refused = "10.0.0.3:7077: refused";
        assert_json(LinkFailure::Other(refused.to_owned()), refused);
    }

    #[test]
    fn a_failed_call_is_the_sentence_of_released_versions() {
        assert_json(
            FailedCall::new("a/f/1", "http://b/f", 3, "TypeError: no"),
            "a/f/1 at http://b/f, attempt 3: TypeError: no",
        );
        assert_json(FailedCall { call: String::new(), cause: "too hot".to_owned() }, "too hot");
    }

    #[test]
    fn the_cause_comes_before_the_url() {
        let error = "a/f/1 at http://b/f, attempt 3: TypeError: no";
        assert_eq!(cause_first(error), "TypeError: no (a/f/1 at http://b/f, attempt 3)");
        assert_eq!(cause_first("login, attempt 3: refused"), "login, attempt 3: refused");
    }

    #[test]
    fn a_colon_in_an_id_does_not_begin_the_cause() {
        let error = "a/f/room: 1 at http://b/f, attempt 3: no";
        assert_eq!(cause_first(error), "no (a/f/room: 1 at http://b/f, attempt 3)");
    }

    #[test]
    fn a_detail_is_read_out_of_its_sentence() {
        assert_eq!(connection_cause("10.0.0.7:1883: refused", "attic:1883"), "refused");
        assert_eq!(cause_and_remedy("no module; install it", "; install it"), ("no module", "; install it"));
        assert_eq!(cause_and_remedy("signal: 11", "; install it"), ("signal: 11", ""));
        assert_eq!(damage("the base is damaged: a/f/1"), "a/f/1");
        assert_eq!(trial_and_rest("a/f: no endpoint"), ("a/f", ": no endpoint"));
    }
}
