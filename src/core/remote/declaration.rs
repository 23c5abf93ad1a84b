//! Asks a program which states a function declares, without running the function.
//!
//! The request has no states and no messages, so an SDK answers that all declared states are missing. For a
//! function that it does not have, an SDK returns only an unspecific error. So the request begins with a
//! field that SDKs skip, and that `fogfun.serve` answers:
//!
//! ```text
//! ToFunction     1100 describe, true · 100 invocation
//! FromFunction   1100 description: 1 is_served · 2 state_name, …
//! ```

use std::iter;

use bytes::Bytes;

use super::request::encode_request;
use super::specs::StateSpec;
use crate::value::Address;
use crate::value::protobuf::{Reader, put_bool};

/// What a program says about a function type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FunctionDeclaration {
    NotServed,
    /// The names of all states that the function declares.
    States(Vec<String>),
}

impl FunctionDeclaration {
    pub fn request(target: &Address) -> Bytes {
        let mut body = Vec::new();
        put_bool(DESCRIPTION, true, &mut body);
        body.extend_from_slice(&encode_request(target, iter::empty(), iter::empty()));
        body.into()
    }

    /// Decodes a program's answer to the request for a function's states. Returns `None` if the reply
    /// declares nothing, as when a program uses no SDK and asks for its states only once it gets a message.
    pub fn decode(reply: &[u8]) -> Option<Self> {
        let mut fields = Reader::new(reply);
        let field = fields.next()?.ok()?;
        if fields.next().is_some() {
            return None;
        }
        match field.number {
            DESCRIPTION => Self::from_description(field.bytes().ok()?),
            INCOMPLETE_CONTEXT => Self::from_missing_states(field.bytes().ok()?),
            _ => None,
        }
    }

    fn from_description(message: &[u8]) -> Option<Self> {
        let mut is_served = false;
        let mut names = Vec::new();
        for field in Reader::new(message) {
            let field = field.ok()?;
            match field.number {
                IS_SERVED => is_served = field.bool().ok()?,
                STATE_NAME => names.push(field.text().ok()?.to_owned()),
                _ => {}
            }
        }
        Some(if is_served { Self::States(names) } else { Self::NotServed })
    }

    fn from_missing_states(message: &[u8]) -> Option<Self> {
        let mut names = Vec::new();
        for field in Reader::new(message) {
            let field = field.ok()?;
            if field.number == MISSING_VALUES {
                names.push(StateSpec::decode(field.bytes().ok()?).ok()?.name.to_string());
            }
        }
        (!names.is_empty()).then_some(Self::States(names))
    }
}

const DESCRIPTION: u32 = 1100;
const IS_SERVED: u32 = 1;
const STATE_NAME: u32 = 2;
const INCOMPLETE_CONTEXT: u32 = 101;
const MISSING_VALUES: u32 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_declares_by_a_description_or_by_the_states_that_it_misses() {
        let only_a = Some(FunctionDeclaration::States(vec!["a".to_owned()]));
        assert_eq!(FunctionDeclaration::decode(b"\xe2\x44\x05\x08\x01\x12\x01a"), only_a);
        assert_eq!(FunctionDeclaration::decode(b"\xaa\x06\x05\x0a\x03\x0a\x01a"), only_a);
        assert_eq!(
            FunctionDeclaration::decode(b"\xe2\x44\x02\x08\x01"),
            Some(FunctionDeclaration::States(Vec::new()))
        );
        assert_eq!(FunctionDeclaration::decode(b"\xe2\x44\x00"), Some(FunctionDeclaration::NotServed));
    }

    #[test]
    fn any_other_reply_declares_nothing() {
        for reply in [&b""[..], b"\xa2\x06\x00", b"\xaa\x06\x00", b"\xe2\x44\x05\x08", b"<html>"] {
            assert_eq!(FunctionDeclaration::decode(reply), None, "{}", reply.escape_ascii());
        }
    }
}
