//! Extracts facts from the sentences that the data formats of released versions hold instead of typed fields.
//!
//! The status, gossip, Flink's acknowledgements, marker files and dead letters hold some facts only as text.
//! Boards of earlier versions write that text too, so its wording is fixed. The tests below pin it.
//!
//! Only text that comes from another process or from storage belongs here. Within a process, the producer
//! builds a type of [`reasons`](super::reasons).

use super::read::LineError;
use super::reasons::{Exclusion, LinkFailure, NOTHING_TO_SAVE, OTHER_KEY};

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

/// Returns the cause in a session's `last_error`, without the leading address of its peer, `host:port`.
pub fn connection_cause<'a>(last_error: &'a str, peer: &str) -> &'a str {
    let port = peer.rsplit(':').next().unwrap_or_default();
    last_error.split_once(&format!(":{port}: ")).map_or(last_error, |(_, cause)| cause)
}

/// The reason of a result or a question that `dlq add` has ended.
pub const GIVEN_UP_BY_OPERATOR: &str = "the operator gave it up";
/// The reason of a question that `messages drop` has ended.
pub const DROPPED_BY_OPERATOR: &str = "the operator dropped it";

/// Whether a question has failed because of `dlq add` or `messages drop`.
pub fn is_ended_by_operator(reason: &str) -> bool {
    [GIVEN_UP_BY_OPERATOR, DROPPED_BY_OPERATOR].iter().any(|words| reason.starts_with(words))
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
    fault.rsplit_once(" is damaged: ").map_or(fault, |(_, what)| what)
}

/// Splits the text with which Flink refused a test state or timer at its first colon: into what was tested,
/// and the reason with the colon.
pub fn trial_and_rest(refusal: &str) -> (&str, &str) {
    refusal.split_at(refusal.find(": ").unwrap_or(0))
}

/// Removes the test's id from the address in the text with which Flink refused a test state or timer.
pub fn without_trial_id(refusal: &str, id: &str) -> String {
    refusal.replacen(&format!("/{id}:"), ":", 1)
}

/// Returns why a program skipped a record, without the record's `topic` if the reason begins with it.
pub fn skip_cause<'a>(reason: &'a str, topic: Option<&str>) -> &'a str {
    topic.and_then(|topic| reason.strip_prefix(topic)?.strip_prefix(": ")).unwrap_or(reason)
}

/// Whether `program` is the command that runs an application of Python classes.
pub fn serves_classes(program: &str) -> bool {
    program.starts_with("python3 -m fogfun ")
}

/// Returns the error with which a node answers a request that it cannot decode.
pub fn invalid_request(error: &LineError) -> String {
    format!("invalid request: {error}")
}

/// Whether a node's error says that its version does not know this kind of request.
pub fn is_unknown_request(error: &str) -> bool {
    error.starts_with("invalid request: unknown variant")
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use serde::Serialize;
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;
    use crate::admin::AdminRequest;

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
    fn a_detail_is_read_out_of_its_sentence() {
        assert_eq!(connection_cause("10.0.0.7:1883: refused", "attic:1883"), "refused");
        assert_eq!(cause_and_remedy("no module; install it", "; install it"), ("no module", "; install it"));
        assert_eq!(cause_and_remedy("signal: 11", "; install it"), ("signal: 11", ""));
        assert_eq!(damage("the base is damaged: a/f/1"), "a/f/1");
        assert_eq!(damage("the node's database is damaged: a/f/1"), "a/f/1");
        assert_eq!(trial_and_rest("a/f: no endpoint"), ("a/f", ": no endpoint"));
        assert_eq!(without_trial_id("a/f/trial: no endpoint", "trial"), "a/f: no endpoint");
        assert_eq!(skip_cause("in/1: no number", Some("in/1")), "no number");
        assert_eq!(skip_cause("in/12: no number", Some("in/1")), "in/12: no number");
    }

    #[test]
    fn the_decoders_errors_tell_an_unknown_request_from_a_malformed_one() {
        let error = |line: &str| invalid_request(&AdminRequest::decode(line.as_bytes()).unwrap_err());
        let status = serde_json::to_string(&AdminRequest::Status).unwrap();

        let unknown = error(&status.replace("status", "newer"));
        assert!(is_unknown_request(&unknown), "{unknown}");

        let malformed = error(&status.replace('}', r#","newer":1}"#));
        assert_eq!(malformed, "invalid request: unknown field `newer`");
        assert!(!is_unknown_request(&malformed));

        assert!(!is_unknown_request("the node is stopping"));
    }
}
