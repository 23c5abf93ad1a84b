//! Decodes requests and replies from a line of JSON.
//!
//! A request is read strictly: an unknown field is an error, as is a field of the wrong type. The entries of
//! a reply are read [leniently](super::lenient), because the node may be of another version.

use serde::Deserialize;
use serde_json::Value;

use super::{AdminReply, AdminRequest};

impl AdminRequest {
    /// Decodes a request from a line of JSON. The error is a message for the operator.
    pub fn decode(line: &[u8]) -> Result<Self, LineError> {
        let given = read_object(line)?;
        let request = Self::deserialize(&given)?;

        // Unknown fields are detected by hand, because serde's `deny_unknown_fields` does not apply to enum
        // variants without fields.
        let known = serde_json::to_value(&request)?;
        let mut names = given.as_object().into_iter().flat_map(|fields| fields.keys());
        match names.find(|name| known.get(name.as_str()).is_none()) {
            Some(name) => Err(LineError::UnknownField(name.clone())),
            None => Ok(request),
        }
    }
}

impl AdminReply {
    /// Decodes the reply to any request except the status.
    pub fn decode(line: &[u8]) -> Result<Self, LineError> {
        Ok(Self::deserialize(read_object(line)?)?)
    }
}

fn read_object(line: &[u8]) -> Result<Value, LineError> {
    let value: Value = serde_json::from_slice(line)?;
    if !value.is_object() {
        return Err(LineError::NoObject(value));
    }
    Ok(value)
}

/// Why a line is not a valid request or reply.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("`{0}` is not an object")]
    NoObject(Value),
    #[error("unknown field `{0}`")]
    UnknownField(String),
}

#[cfg(test)]
mod tests {
    use crate::admin::*;

    fn text(word: &str) -> String {
        word.to_owned()
    }

    fn value() -> AdminValue {
        AdminValue { typename: text("io.statefun.types/int"), bytes: text("CAE="), is_cut: false }
    }

    fn id_entry() -> IdEntry {
        let states = vec![
            IdState { name: text("n"), value: value(), entries: None },
            IdState { name: text("t"), value: value(), entries: Some(2) },
        ];
        let key = text("k");
        let function_type = text("a/b");
        let id = text("1");
        IdEntry {
            key,
            function_type,
            id,
            last_at_ms: Some(9),
            trouble: Some(text("fails")),
            states,
            ended: None,
        }
    }

    fn calls() -> IdCalls {
        let cut = AdminValue { is_cut: true, ..value() };
        let call = CallEntry {
            function_type: text("a/b"),
            id: text("1"),
            at_ms: 9,
            first_at_ms: 8,
            times: 2,
            topic: Some(text("in/1")),
            is_timer: true,
            value: cut,
            changes: vec![ChangeEntry {
                name: text("n"),
                subkey: text("AA=="),
                before: None,
                after: Some(value()),
                fields: Vec::new(),
                is_unchanged: true,
            }],
            sent: vec![SentEntry {
                to: text("a/b/2"),
                value: value(),
                delay_ms: Some(7),
                ..SentEntry::default()
            }],
            cancelled: vec![text("token")],
            left_out: 1,
            took_us: Some(31),
            attempt: 1,
            ..CallEntry::default()
        };
        let waiting = WaitingEntry { caller: Some(text("a/b/2")), topic: None, value: value() };
        IdCalls {
            now_ms: 10,
            since_ms: Some(1),
            calls: vec![call],
            waiting: vec![waiting],
            ..IdCalls::default()
        }
    }

    fn timer() -> TimerEntry {
        TimerEntry {
            key: text("k"),
            due_ms: 9,
            function_type: text("a/b"),
            id: text("1"),
            caller: text("a/b/1"),
            token: Some(text("t")),
            value: value(),
        }
    }

    fn group() -> DeadLetterGroup {
        DeadLetterGroup {
            key: text("k"),
            function_type: text("a/b"),
            id: None,
            topic: Some(text("in/1")),
            pattern: None,
            failure: crate::admin::failure::Failure::new("no"),
            newest_id: text("1"),
            kind: text("failed"),
            count: 2,
            first_at_ms: 1,
            last_at_ms: 2,
            value: value(),
        }
    }

    #[test]
    fn every_question_is_read_as_it_was_written() {
        let function_type = text("a/b");
        let id = text("1");
        let name = text("n");
        let all = [
            AdminRequest::Status,
            AdminRequest::StateList {
                states: StateFilter { function_type: Some(text("a/b")), ..StateFilter::default() },
                after: None,
                entries_max: 7,
            },
            AdminRequest::IdList {
                ids: StateFilter {
                    id_prefix: Some(text("1")),
                    text: Some(text("x")),
                    ..StateFilter::default()
                },
                after: Some(text("k")),
                entries_max: 7,
            },
            AdminRequest::Why { function_type: Some(text("a/b")), id: Some(text("")), query: None },
            AdminRequest::Why { function_type: None, id: None, query: Some(CallQuery::default()) },
            AdminRequest::JournalFlush,
            AdminRequest::JournalErase,
            AdminRequest::Timers {
                function_type: None,
                id: Some(text("1")),
                after: Some(text("k")),
                entries_max: 7,
            },
            AdminRequest::Migrate {
                migration: Migration {
                    function_type: text("a/b"),
                    name: Some(text("n")),
                    action: Action::Rename { to: text("m"), replace: true },
                },
            },
            AdminRequest::MigrationProgress,
            AdminRequest::StoredStates { after: Some(text("k")), only: Some(text("a/f")) },
            AdminRequest::DeadLetterGroups,
            AdminRequest::DeadLetterNewest { group: text("0f"), entries_max: 1 },
            AdminRequest::StateGet { function_type: text("a/b"), id: text("1"), name: text("n") },
            AdminRequest::StateSet {
                function_type: text("a/b"),
                id: text("1"),
                name: text("n"),
                value: value(),
                expected: Some(value()),
            },
            AdminRequest::StateDelete { function_type, id, name },
            AdminRequest::DeadLetterList {
                letters: DeadLetterFilter::default(),
                after: Some(text("k")),
                entries_max: u32::MAX,
            },
            AdminRequest::DeadLetterCount { letters: DeadLetterFilter::from_key("k") },
            AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::from_key("k") },
            AdminRequest::DeadLetterDrop {
                letters: DeadLetterFilter {
                    key: None,
                    function_type: Some(text("a/b")),
                    id: Some(text("1")),
                    reason: Some(text("not-json")),
                    group: Some(text("0f")),
                    command: Some(7),
                },
            },
            AdminRequest::DeadLetterAdd { egress: text("a/web") },
            AdminRequest::Objects {
                function_type: text("a/f"),
                asks: vec![objects::ObjectAsk { id: text("1"), request: objects::ObjectRequest::Remove {} }],
            },
            AdminRequest::ObjectDelete { function_type: text("a/f"), id: text("1") },
            AdminRequest::TimerCancel { function_type: text("a/f"), id: text("1"), key: text("k") },
            AdminRequest::CorrectionCancel { function_type: text("a/f"), id: text("1") },
            AdminRequest::UnrelatedNamesGet,
            AdminRequest::UnrelatedNamesSet { json: text("[]") },
            AdminRequest::EntitySettingsGet,
            AdminRequest::EntitySettingsSet { json: text("{}") },
            AdminRequest::RetainedList { after: Some(text("k")) },
            AdminRequest::ClientList { clients: ClientQuery::default() },
            AdminRequest::Binds { function_type: text("a/f") },
            AdminRequest::RecordSend {
                topic: text("a/1"),
                payload: text("21"),
                receiver: Some(text("a/f/1")),
            },
            AdminRequest::MessageSetAside { function_type: text("a/f") },
            AdminRequest::MessageCount { function_type: text("a/b"), id: None },
            AdminRequest::MessageDrop { function_type: text("a/b"), id: Some(text("1")) },
            AdminRequest::ClientQueueCount { name: text("north") },
            AdminRequest::ClientQueueDrop { name: text("north") },
            AdminRequest::MessageSend {
                function_type: text("a/b"),
                id: text("1"),
                value: AdminValue::new("a/c", b"{}"),
            },
            AdminRequest::Trigger { ingress: text("a/clock"), name: text("sunset") },
            AdminRequest::AcceptDegraded,
            AdminRequest::Recover,
            AdminRequest::AddBoards,
            AdminRequest::HandOver { name: text("attic") },
            AdminRequest::RemoveBoards { names: vec![text("attic")] },
        ];
        for request in all {
            let line = serde_json::to_vec(&request).unwrap();
            assert_eq!(AdminRequest::decode(&line).unwrap(), request);
        }
    }

    #[test]
    fn every_answer_but_the_status_is_read_as_it_was_written() {
        let entry = StateEntry {
            key: text("k"),
            function_type: text("a/b"),
            id: text("1"),
            name: text("n"),
            subkey: String::new(),
            value: value(),
            expires_in_ms: Some(9),
        };
        let letter = DeadLetterEntry {
            key: text("k"),
            function_type: text("a/b"),
            id: text("1"),
            caller: None,
            topic: Some(text("a/b")),
            reason: text("\"why\""),
            kind: text("failed"),
            attempts: 3,
            at_ms: u64::MAX,
            value: value(),
        };
        let all = [
            AdminReply::State { entries: vec![entry], next: Some(text("k")) },
            AdminReply::DeadLetters { letters: vec![letter], next: None },
            AdminReply::Ids { ids: vec![id_entry()], next: None },
            AdminReply::Why(Box::new(calls())),
            AdminReply::Timers { now_ms: 7, timers: vec![timer()], next: Some(text("k")), is_firing: false },
            AdminReply::DeadLetterGroups { groups: vec![group()] },
            AdminReply::LetterBatch { count: 2, has_more: true, refusal: Some(text("no")) },
            AdminReply::Migration { status: Some(Box::default()) },
            AdminReply::Migration { status: None },
            AdminReply::Objects { answers: vec![objects::ObjectAnswer::default()] },
            AdminReply::StoredStates { states: vec![StoredStates::default()], next: Some(text("k")) },
            AdminReply::StoredJson { json: text("{}") },
            AdminReply::Retained { records: vec![text("AA==")], next: None },
            AdminReply::Clients { clients: vec![ClientEntry::default()] },
            AdminReply::Done { count: 2 },
            AdminReply::Damaged { groups: vec![3], rest: Some(Box::new(AdminReply::Done { count: 1 })) },
            AdminReply::Damaged { groups: vec![3], rest: None },
            AdminReply::Error { text: text("no") },
        ];
        for answer in all {
            let line = serde_json::to_vec(&answer).unwrap();
            assert_eq!(AdminReply::decode(&line).unwrap(), answer);
        }
    }

    #[test]
    fn an_answer_of_another_version_keeps_the_fields_that_this_one_knows() {
        let line = br#"{"answer":"ids","new":1,"ids":[{"id":"1","last_at_ms":"soon","new":[]}]}"#;
        let Ok(AdminReply::Ids { ids, next: None }) = AdminReply::decode(line) else { panic!("not read") };
        assert_eq!(ids[0].id, "1");
        assert!(ids[0].states.is_empty());
    }

    #[test]
    fn a_question_with_a_mistake_is_refused_and_the_mistake_named() {
        for (line, named) in [
            (r#"{"ask":"stauts"}"#, "stauts"),
            (r#"{"ask":"status","id":"1"}"#, "`id`"),
            (r#"{"ask":"dead-letter-drop"}"#, "`letters`"),
            (r#"{"ask":"dead-letter-drop","letters":{"key":4}}"#, "`4`, expected a string"),
            (r#"{"ask":"dead-letter-drop","letters":{"type":"a/b"}}"#, "`type`"),
            (r#"{"ask":"dead-letter-list","letters":{},"entries_max":-1}"#, "`-1`, expected u32"),
            (r#"{"ask":"dead-letter-list","letters":{},"entries_max":4294967296}"#, "`4294967296`"),
            (r#"{"ask":"state-list","states":{"ids":"1"},"entries_max":1}"#, "`ids`"),
            (r#"{"ask":"state-set","function_type":"a/b","id":"1","name":"n","value":{}}"#, "`typename`"),
            (r#"{"ask":"state-set","value":{"type":"a/b"}}"#, "`type`"),
            (r#"{"id":"1"}"#, "`ask`"),
            ("[]", "not an object"),
            ("{", "EOF"),
        ] {
            let error = AdminRequest::decode(line.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(named), "{line}: {error}");
        }
    }
}
