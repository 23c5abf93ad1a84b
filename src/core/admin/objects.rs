//! The requests that an operator can send to an object, and what an application declares about its classes.
//!
//! docs/internals/protocols/objects.md is the protocol.

mod choices;
mod kind;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::choices::Choice;
pub use self::kind::Kind;
use super::AdminValue;
use crate::limits::VALUE_BYTES_DEFAULT;
use crate::value::TypedValue;
use crate::value::call::CALL_TYPENAME;

/// New values, as text, for some fields of an object, keyed by the fields' state names. `None` empties a
/// field.
pub type FieldTexts = BTreeMap<String, Option<String>>;

/// An operator's request to an object of a class. It is encoded like a method call, with a name that no
/// method of a class can have.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(tag = "method", content = "kwargs")]
pub enum ObjectRequest {
    /// Sets one field, and publishes it even if it is unchanged.
    #[serde(rename = "fogfun.correct")]
    Correct {
        state: String,
        /// `None` sets the field to `None`.
        text: Option<String>,
        /// The field's stored bytes as the operator last saw them, in base64. The request fails if they have
        /// changed.
        #[serde(default, skip_serializing_if = "ExpectedValue::is_any")]
        expected: ExpectedValue,
    },
    /// Sets fields, and publishes those that change.
    #[serde(rename = "fogfun.import")]
    Import { values: FieldTexts },
    /// Validates the rows of an import, and reports the first text that is invalid for its field. Any object
    /// of the class can answer this request.
    #[serde(rename = "fogfun.check")]
    Check { rows: Vec<FieldTexts> },
    /// Publishes the current values of these fields again, except a default that was never published.
    #[serde(rename = "fogfun.refresh")]
    Refresh { states: Vec<String> },
    /// Announces the entities of these fields without a value, if the object exists or has the class's fixed
    /// id. Each state has the discovery topics of the entities that the current ones replace.
    #[serde(rename = "fogfun.announce")]
    Announce { states: BTreeMap<String, Vec<String>> },
    #[serde(rename = "fogfun.remove")]
    Remove {},
    #[serde(rename = "fogfun.call")]
    Call(OperatorCall),
}

/// What a state must hold for a change to apply. In JSON it is a text, `null`, or absent.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(untagged)]
pub enum ExpectedValue {
    Value(String),
    /// The state has no value, and no default either.
    None,
    /// The change overwrites whatever the state holds.
    #[default]
    #[serde(skip)]
    Any,
}

impl ExpectedValue {
    pub fn is_any(&self) -> bool {
        *self == Self::Any
    }
}

/// A field's values before and after a correction, both read in the object's turn. A field that is not stored
/// has its default, or else `None`.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct CorrectedValues {
    pub before: Option<AdminValue>,
    pub after: Option<AdminValue>,
}

impl CorrectedValues {
    /// The largest value that an object reports. Two such values in base64 fit into its answer.
    pub const VALUE_BYTES_MAX: usize = 64 * 1024;
}

const _: () = assert!(3 * CorrectedValues::VALUE_BYTES_MAX < VALUE_BYTES_DEFAULT);

/// Runs a method as a question of another object does.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct OperatorCall {
    /// The method's name in the source code.
    pub name: String,
    pub arguments: ArgumentTexts,
    /// Whether the method also runs if the object has no state.
    pub may_create: bool,
}

/// The arguments of a call as an operator has typed them, keyed by the names of the parameters.
pub type ArgumentTexts = BTreeMap<String, String>;

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ObjectAsk {
    pub id: String,
    pub request: ObjectRequest,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ObjectAnswer {
    pub id: String,
    /// Identifies the request. It is the number that its message got in the object's mailbox.
    pub ticket: u64,
    /// Why the request was not delivered to the object. It will not be delivered later either.
    pub unanswered: Option<String>,
    /// Why the object refused the request. A refused request changes nothing, unless it `has_run`.
    pub error: Option<String>,
    /// The state that the error is about. For a `Check` request, `row` says in which row.
    pub state: Option<String>,
    pub row: usize,
    /// Whether the request failed because the field no longer holds the `expected` value.
    pub is_conflict: bool,
    /// What a correction has replaced, and by what. After a conflict, both are the field's value. It is
    /// `None` if a value is too large, or if a program of an earlier version has answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub corrected: Option<CorrectedValues>,
    /// Whether the object had no state before.
    pub is_new: bool,
    /// The names of the object's states whose value an import changed.
    pub changed: Vec<String>,
    /// The JSON of what a called method has returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Whether a called method has run, and its effects stay even if there is an `error`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_run: bool,
    /// Whether the error is about the name or the arguments of a call.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_invalid: bool,
    /// Whether the worker has passed a call on to its function, and has got no answer. With an `error`, the
    /// worker has given the call up. Without one, the call's effects may still be applied.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_begun: bool,
    /// Whether the request is `unanswered` because it has waited behind messages that fail.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_behind_failures: bool,
    /// Whether the request is `unanswered` because no object runs: the node is stopped, or lacks the class.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_no_object: bool,
}

impl ObjectAnswer {
    /// Whether a called method has left its reply to the continuation of a question.
    pub fn is_deferred(&self) -> bool {
        self.has_run && self.value.is_none() && self.error.is_none()
    }
}

/// The beginning of a correction that passes the waiting messages of its object. An earlier version ignores
/// the key, and keeps the order.
pub const OVERTAKING_BEGINNING: &[u8] = br#"{"overtakes":true,"#;

/// Whether a message is a correction that passes the waiting messages of its object.
#[inline]
pub fn is_overtaking_correction(message: &TypedValue) -> bool {
    message.typename == CALL_TYPENAME && message.bytes().starts_with(OVERTAKING_BEGINNING)
}

/// Says that a correction has had no effect, given why it is `unanswered`.
pub fn not_corrected(why: &str) -> String {
    format!(
        "nothing was changed, because {why}. Try again later. To write a field without its class, stop the node"
    )
}

/// For this long after `dlq add`, the failing messages that hold up an import or a call become dead letters
/// at once. Chosen: long enough to repeat the command.
pub const SET_ASIDE_MINUTES: u64 = 5;
/// The header that marks a message as an operator's request to an object. Its value is the ticket that
/// identifies the request.
pub const OPERATOR_HEADER: &str = "operator";
/// The type of an [`ObjectAnswer`], which an object sends to the function type `fogfun/http` under its own
/// id.
pub const OBJECT_ANSWER_TYPENAME: &str = "fogfun.types/object-answer";
/// An object removes itself by cancelling this delayed-message token. The node deletes the timers that the
/// object has set, and all its states except those that the same call writes.
pub const FORGET_TOKEN: &str = "fogfun.forget";
/// Acts as [`FORGET_TOKEN`], but spares the state `_ended` and the timeouts of questions.
pub const END_TOKEN: &str = "fogfun.end";
/// A value of this type tells an MQTT egress to clear the sender's topic, and to withdraw the topic's Home
/// Assistant entities.
pub const FORGET_TYPENAME: &str = "fogfun.types/forget";
/// A value of this type tells an MQTT egress to announce the entities of the sender's topic, and to publish
/// nothing on that topic. Each line of the value is the discovery topic of an entity to withdraw.
pub const ANNOUNCE_TYPENAME: &str = "fogfun.types/announce";
/// The id under which a node stores the settings with which its entities were last announced.
pub const ENTITY_SETTINGS_ID: &str = "fogfun/entities";

/// The part of an application's stored declarations that the commands and the page use.
#[derive(Deserialize, Debug, Default)]
#[serde(default)]
pub struct Declarations {
    /// The namespace of the application.
    pub name: String,
    /// Describes each class for an operator. Earlier versions did not write this field.
    pub objects: BTreeMap<String, Class>,
    /// The application's functions that are not classes.
    pub functions: Vec<String>,
    /// What each class stores. Only the types of the fields are read from it.
    pub classes: serde_json::Value,
}

impl Declarations {
    /// The file of the data directory in which each start saves the declarations.
    pub const FILE_NAME: &str = "declarations";

    /// Returns empty declarations if `json` is empty or invalid.
    pub fn parse(json: &str) -> Self {
        serde_json::from_str(json).unwrap_or_default()
    }
}

#[derive(Serialize, Deserialize, Debug, Default, Clone)]
#[serde(default)]
pub struct Class {
    /// The object id that the class's topics and schedules have by default.
    pub id: Option<String>,
    pub fields: Vec<Field>,
    /// The state names of the tables and buffers of an object in Rust.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<String>,
    /// The retained topics that are cleared when an object is removed; `other_topics` are those that cannot
    /// be. `{id}` stands for the object's id.
    pub own_topics: Vec<String>,
    pub other_topics: Vec<String>,
    /// The methods that an operator can call; `None` if an earlier version has written the declarations.
    pub methods: Option<Vec<Method>>,
    /// The continuations that take a list of objects, which Flink cannot give.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub list_continuations: Vec<String>,
}

#[derive(Serialize, Deserialize, Debug, Default, Clone)]
#[serde(default)]
pub struct Method {
    pub name: String,
    pub parameters: Vec<Parameter>,
}

#[derive(Serialize, Deserialize, Debug, Default, Clone)]
#[serde(default)]
pub struct Parameter {
    pub name: String,
    pub is_required: bool,
}

#[derive(Serialize, Deserialize, Debug, Default, Clone)]
#[serde(default)]
pub struct Field {
    pub name: String,
    pub state: String,
    /// The type of the stored value.
    pub typename: String,
    /// The kind of the field's declared type, or of the type within its `Option`.
    pub kind: Kind,
    /// The stored bytes of the field's default in base64; `None` if the field is empty by default.
    pub default: Option<String>,
    pub topic: Option<String>,
    /// Whether the field declares explicitly on which broker its topic is published.
    pub has_broker: bool,
    /// Whether the field declares an entity of Home Assistant.
    pub has_entity: bool,
}

impl Class {
    /// Finds a field by the name of its state or of its attribute.
    pub fn field(&self, name: &str) -> Option<&Field> {
        let by_state = self.fields.iter().find(|field| field.state == name);
        by_state.or_else(|| self.fields.iter().find(|field| field.name == name))
    }

    /// Refuses an id that cannot be a part of the fields' topics.
    pub fn check_id(&self, id: &str) -> Result<(), String> {
        let mut topics = self.fields.iter().filter_map(|field| field.topic.as_ref());
        match topics.find(|topic| topic.contains("{id}")) {
            _ if id.is_empty() => Err("the id is empty".to_owned()),
            Some(topic) if id.contains(['+', '#']) => {
                Err(format!("`{id}` contains a wildcard, which is not allowed in the topic {topic}"))
            }
            _ => Ok(()),
        }
    }

    /// The warning after an object was removed directly in storage, which leaves its retained topics in
    /// place. `why` is the reason that the object was not called.
    pub fn uncleared(&self, why: &str) -> Option<String> {
        (!self.own_topics.is_empty())
            .then(|| format!("retained topics and Home Assistant entities were not cleared, because {why}"))
    }
}

impl Field {
    /// Returns the value that the field has while it is not stored.
    pub fn default_value(&self) -> Option<AdminValue> {
        Some(AdminValue { typename: self.typename.clone(), bytes: self.default.clone()?, is_cut: false })
    }

    pub fn topic_of(&self, id: &str) -> Option<String> {
        Some(self.topic.as_ref()?.replace("{id}", id))
    }

    /// Validates the text for a field that is edited directly in storage, without calling the class. Only a
    /// `Decimal` needs this, because it is stored as plain text.
    pub fn check_text(&self, text: &str) -> Result<(), String> {
        if self.kind == Kind::Decimal && text.parse::<f64>().is_err() {
            return Err(format!("`{}` must be a `Decimal`, such as 12.50", self.name));
        }
        Ok(())
    }

    /// The warning after a field was edited directly in storage, which neither validates nor publishes the
    /// value. `why` is the reason that the object was not called.
    pub fn unchecked(&self, id: &str, why: &str) -> String {
        match self.topic_of(id) {
            Some(topic) => format!("the value was neither checked nor published to {topic}, because {why}"),
            None => format!("the value was not checked, because {why}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_expected_none_differs_from_empty_bytes_and_from_no_expectation() {
        for (expected, kwargs) in [
            (ExpectedValue::Any, json!({ "state": "a", "text": null })),
            (ExpectedValue::None, json!({ "state": "a", "text": null, "expected": null })),
            (ExpectedValue::Value(String::new()), json!({ "state": "a", "text": null, "expected": "" })),
        ] {
            let request = ObjectRequest::Correct { state: "a".to_owned(), text: None, expected };
            let encoded = json!({ "method": "fogfun.correct", "kwargs": kwargs });
            assert_eq!(json!(request), encoded);
            assert_eq!(serde_json::from_value::<ObjectRequest>(encoded).unwrap(), request);
        }
    }
}
