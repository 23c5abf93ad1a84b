//! The state `_ended`, which keeps the ended objects of an id until their last methods have run.
//!
//! Each object is a line of JSON, followed by the contents of its values. The messages that an ended object
//! sends to itself have the same form. docs/internals/protocols/endings.md describes both.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::objects::is_overtaking_correction;
use super::{questions, windows};
use crate::value::call::text_of_call;
use crate::value::{TypedValue, json};

pub const STATE: &str = "_ended";
/// The type of the state, and of the messages.
pub const TYPENAME: &str = "fogfun.types/ended";

#[derive(Serialize, Deserialize, Default, Debug, PartialEq)]
#[serde(default)]
pub struct Ended {
    /// Begins with the time of the ending. The note about objects in dead letters has no name.
    #[serde(skip_serializing_if = "is_default")]
    pub name: String,
    #[serde(skip)]
    pub states: BTreeMap<SmolStr, TypedValue>,
    /// The closed windows and the failed continuations that have yet to run.
    #[serde(skip)]
    pub waiting: Vec<TypedValue>,
    /// How many of its `Windows` have had their turn.
    #[serde(skip_serializing_if = "is_default")]
    pub turn: usize,
    #[serde(skip_serializing_if = "is_default")]
    pub asks_left: usize,
    /// Whether `on_forget` has yet to run.
    #[serde(skip_serializing_if = "is_default")]
    pub calls_last: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub awaits: Option<MarkerPlace>,
    /// `None` in the state, and in a message that is the whole object.
    #[serde(skip_serializing_if = "is_default")]
    pub role: Option<Role>,
    /// Whether the object is too large for `_ended`. Its states then stay where they were.
    #[serde(skip_serializing_if = "is_default")]
    pub in_place: bool,
    /// Present in a step that stands for a timer, and must become a dead letter instead of running.
    #[serde(skip_serializing_if = "is_default")]
    pub letter: Option<TimerLetter>,
    /// In the note, how many objects with open questions are dead letters.
    #[serde(skip_serializing_if = "is_default")]
    pub away: usize,
    /// In the note, the times of their first and their last question.
    #[serde(skip_serializing_if = "is_default")]
    pub asked: Option<(u64, u64)>,
}

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct TimerLetter {
    pub reason: String,
    pub is_quiet: bool,
}

/// What the marker that is under way follows.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum MarkerPlace {
    Step,
    /// The windows that have closed before the ending, where they do not overtake.
    Windows,
}

#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// One waiting message, with a copy of the fields.
    Step,
    Marker,
}

/// The line of JSON. Each value has a name, a type and a length. A waiting message has no name.
#[derive(Serialize, Deserialize)]
struct Head<E> {
    #[serde(flatten)]
    ended: E,
    values: Vec<(SmolStr, SmolStr, usize)>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Ended {
    pub fn encode(&self) -> Vec<u8> {
        let states = self.states.iter().filter(|_| !self.in_place).map(|(name, value)| (name.clone(), value));
        let all: Vec<_> =
            states.chain(self.waiting.iter().map(|value| (SmolStr::default(), value))).collect();
        let values =
            all.iter().map(|(name, it)| (name.clone(), it.typename.clone(), it.bytes().len())).collect();

        let mut bytes = json::encode(TYPENAME, &Head { ended: self, values }).to_vec();
        bytes.push(b'\n');
        for (_, value) in all {
            bytes.extend_from_slice(value.bytes());
        }
        bytes
    }

    /// Returns the first object and the bytes behind it. `None` if they are empty, truncated or malformed.
    pub fn decode(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (line, mut rest) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\n')? + 1);
        let Head::<Self> { mut ended, values } = serde_json::from_slice(line).ok()?;
        for (name, typename, length) in values {
            let content = rest.split_off(..length)?;
            let value =
                TypedValue { typename, value: Some(content.to_vec().into()), ..TypedValue::default() };
            if name.is_empty() {
                ended.waiting.push(value);
            } else {
                ended.states.insert(name, value);
            }
        }
        Some((ended, rest))
    }

    /// When the object ended, in Unix milliseconds. `None` for the note about objects in dead letters.
    pub fn ended_ms(&self) -> Option<u64> {
        Some(time_of(&self.name)? / 1000)
    }

    /// The fields that the object keeps for its last methods.
    pub fn fields(&self) -> impl Iterator<Item = (&SmolStr, &TypedValue)> {
        self.states.iter().filter(|(name, _)| !name.starts_with('_'))
    }

    /// Says what the object waits for. `time` formats Unix milliseconds.
    pub fn next_step(&self, time: &dyn Fn(u64) -> String) -> String {
        let tell = |value: &TypedValue| {
            let typename = value.typename.as_str();
            let bytes = value.bytes();
            let text = windows::text(typename, bytes, time).or_else(|| questions::text(typename, bytes));
            text.or_else(|| {
                Some(format!("the timer {}", text_of_call(&serde_json::from_slice(bytes).ok()?)?))
            })
        };
        let next = self.waiting.first().or_else(|| self.states.get(questions::STATE)).and_then(tell);
        next.unwrap_or_else(|| match (self.role, self.awaits) {
            (Some(Role::Marker), _) => "the next step".to_owned(),
            (_, Some(_)) => "a method is due".to_owned(),
            (None, None) if self.in_place => "it keeps the id until its questions are answered".to_owned(),
            (_, None) => "on_forget".to_owned(),
        })
    }

    /// Whether the timer with this token is the timeout of one of its questions.
    pub fn has_timeout(&self, token: Option<&str>) -> bool {
        let Some(ticket) = token.and_then(|token| token.strip_prefix(questions::TOKEN_PREFIX)) else {
            return false;
        };
        let series = ticket.rsplit_once('-').map_or(ticket, |(series, _)| series);
        questions::has_name(self.questions(), ticket) || questions::has_name(self.questions(), series)
    }

    /// The content of the state `_questions`, which is empty unless a question is open.
    pub fn questions(&self) -> &[u8] {
        self.states.get(questions::STATE).map_or(&[], TypedValue::bytes)
    }
}

/// Decodes the objects in the content of `_ended`, up to the first that is malformed.
pub fn objects(mut content: &[u8]) -> impl Iterator<Item = Ended> {
    std::iter::from_fn(move || {
        let (ended, rest) = Ended::decode(content)?;
        content = rest;
        Some(ended)
    })
}

/// Whether the content of `_ended` has an object whose states are still those of its id.
pub fn has_one_in_place(content: &[u8]) -> bool {
    // The search is much quicker than decoding hundreds of objects for each record.
    memchr::memmem::find(content, b"\"in_place\"").is_some() && objects(content).any(|it| it.in_place)
}

/// If a message stands for a timer of an ended object, returns why, and the message that a retry sends.
#[inline]
pub fn split_letter(message: &TypedValue) -> Option<(TimerLetter, TypedValue)> {
    if message.typename != TYPENAME {
        return None;
    }
    let (mut step, _) = Ended::decode(message.bytes())?;
    let letter = step.letter.take()?;
    Some((letter, TypedValue::new(TYPENAME, step.encode())))
}

/// Returns the Unix microseconds with which a ticket or the name of an ended object begins.
pub fn time_of(name: &str) -> Option<u64> {
    u64::from_str_radix(name.split_once('-')?.0, 16).ok()
}

/// Whether a node delivers a message before the others that wait for its address.
#[inline]
pub fn overtakes(message: &TypedValue) -> bool {
    windows::is_closed_window(message) || message.typename == TYPENAME || is_overtaking_correction(message)
}

/// Describes the state or a message of ended objects, or else [of windows](windows::text), for the operator.
pub fn text(typename: &str, bytes: &[u8], time: &dyn Fn(u64) -> String) -> Option<String> {
    if typename != TYPENAME {
        return windows::text(typename, bytes, time);
    }

    let mut texts = Vec::new();
    let mut rest = bytes;
    while let Some((ended, after)) = Ended::decode(rest) {
        texts.push(text_of(&ended, time));
        rest = after;
    }
    if !rest.is_empty() {
        texts.push(if texts.is_empty() { "an ended object" } else { "more ended objects" }.to_owned());
    }
    Some(texts.join("; "))
}

fn text_of(ended: &Ended, time: &dyn Fn(u64) -> String) -> String {
    match ended.ended_ms() {
        Some(ms) => format!("ended at {}: {}", time(ms), ended.next_step(time)),
        None => format!("dead letters have {} of the ended objects", ended.away),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As Python writes it. The content of `cents` is no text, and has a line break.
    const CART: &[u8] = b"{\"name\": \"f4240-1f\", \"asks_left\": 110, \"calls_last\": true, \"values\": \
        [[\"_questions\", \"fogfun.types/questions\", 55], [\"cents\", \"io.statefun.types/long\", 2]]}\n\
        {\"1-2\":{\"then\":{\"method\":\"priced\"},\"answers\":[null]}  }\xff\n";

    #[test]
    fn an_object_of_python_is_read_and_written_without_escapes() {
        let two = [CART, CART].concat();
        let (cart, rest) = Ended::decode(&two).unwrap();
        assert_eq!(rest, CART);
        assert_eq!(cart.states["cents"].bytes(), b"\xff\n");
        assert!(cart.encode().len() <= CART.len());
        assert_eq!(Ended::decode(&cart.encode()), Some((cart, &[][..])));
    }

    #[test]
    fn the_text_says_what_each_object_waits_for_as_far_as_the_bytes_go() {
        let told = |bytes: &[u8]| text(TYPENAME, bytes, &|ms| format!("{ms} ms")).unwrap();
        let two = [CART, CART].concat();
        assert_eq!(told(CART), "ended at 1000 ms: priced() waits for an answer");
        assert_eq!(told(&two[..two.len() - 1]), format!("{}; more ended objects", told(CART)));
        assert_eq!(told(&CART[..40]), "an ended object");
    }
}
