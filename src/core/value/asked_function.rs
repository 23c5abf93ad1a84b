//! What the node passes to a function that an object asks, and how that call ends.
//!
//! ```json
//! {"key": "1-2-3-47e53880", "id": "7", "asker": "park/charger", "calls_max": 1, "value": "04A2"}
//! ```
//! The objects of Rust and Python wrap the user's function in code that reads this argument, and returns a
//! [`FunctionVerdict`] as a value. An error in place of that value is an attempt that may have had an effect.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::TypedValue;
use super::payload::Payload;
use super::request::json_value;

/// The type of an [`AskedArgument`]. Only the node sends it.
pub const ASKED_TYPENAME: &str = "fogfun.types/asked";

/// One attempt at a question.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct AskedArgument {
    /// Identifies the question, so it is equal in all its attempts.
    pub key: String,
    /// The id and the function type of the object that asks.
    pub id: String,
    pub asker: String,
    /// The most calls that may run together, including those that the node has given up.
    pub calls_max: usize,
    pub value: Box<RawValue>,
}

impl AskedArgument {
    pub fn to_value(&self) -> TypedValue {
        json_value(ASKED_TYPENAME, self)
    }
}

/// How a call has ended, unless it has failed. A text is the reason, in words for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FunctionVerdict {
    /// The function has returned this JSON.
    Returned(Payload),
    /// The function has run, but what it has returned is no valid answer.
    UnfitAnswer(String),
    /// The function has rejected the question.
    Refused(String),
    /// The function has not run, because the value does not fit its type.
    UnfitQuestion(String),
    /// The function has not run, because earlier calls have not returned.
    Busy(String),
}

impl FunctionVerdict {
    /// Returns `None` if the value is not a verdict.
    pub fn from_value(value: &TypedValue) -> Option<Self> {
        let text = || String::from_utf8_lossy(value.bytes()).into_owned();
        match value.typename.as_str() {
            RETURNED => Some(Self::Returned(value.value.clone()?)),
            UNFIT_ANSWER => Some(Self::UnfitAnswer(text())),
            REFUSED => Some(Self::Refused(text())),
            UNFIT_QUESTION => Some(Self::UnfitQuestion(text())),
            BUSY => Some(Self::Busy(text())),
            _ => None,
        }
    }

    pub fn into_value(self) -> TypedValue {
        match self {
            Self::Returned(json) => TypedValue::new(RETURNED, json),
            Self::UnfitAnswer(text) => TypedValue::new(UNFIT_ANSWER, text.into_bytes()),
            Self::Refused(text) => TypedValue::new(REFUSED, text.into_bytes()),
            Self::UnfitQuestion(text) => TypedValue::new(UNFIT_QUESTION, text.into_bytes()),
            Self::Busy(text) => TypedValue::new(BUSY, text.into_bytes()),
        }
    }
}

// Python's `_classes/asked_functions.py` has the same names.
const RETURNED: &str = "fogfun.asked/returned";
const UNFIT_ANSWER: &str = "fogfun.asked/unfit-answer";
const REFUSED: &str = "fogfun.asked/refused";
const UNFIT_QUESTION: &str = "fogfun.asked/unfit-question";
const BUSY: &str = "fogfun.asked/busy";
