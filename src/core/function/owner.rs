//! The key `owner`, by which a failed continuation names the object that has asked.
//!
//! Such a continuation is a message of its own, which may run long after its object has ended. The object
//! counts these messages in its open questions, under a name that no other object of its id has. If one is
//! dropped, the worker sends a short message in its place, so that the object stops waiting.
//!
//! The key stands first, or behind a [`rejection`], so that it is read without the other keys.

use serde::{Deserialize, Serialize};

use super::rejection;
use crate::admin::questions::CONTINUATION_TYPENAME;
use crate::value::{TypedValue, json};

const BEGINNING: &[u8] = br#"{"owner":"#;

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Begins with a time, as a ticket does.
    pub name: String,
    /// Whether the ending of the object waits for this continuation.
    #[serde(default)]
    pub holds: bool,
    /// Whether the message only says that the continuation was dropped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_dropped: bool,
}

impl Owner {
    /// Returns `None` unless the message is a continuation that names its object.
    pub fn read(message: &TypedValue) -> Option<Self> {
        if message.typename != CONTINUATION_TYPENAME {
            return None;
        }
        let plain = rejection::split(message).map(|(_, plain)| plain);
        let rest = plain.as_ref().unwrap_or(message).bytes().strip_prefix(BEGINNING)?;
        serde_json::Deserializer::from_slice(rest).into_iter().next()?.ok()
    }

    /// Returns the message that tells the object that its continuation was dropped.
    pub fn into_release(self) -> TypedValue {
        let owner = json::encode(CONTINUATION_TYPENAME, &Self { is_dropped: true, ..self });
        TypedValue::new(CONTINUATION_TYPENAME, [BEGINNING, &owner, b"}"].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_is_read_from_a_continuation_of_python_and_from_its_release() {
        let json = br#"{"rejection": "no", "owner": {"name": "1-2", "holds": true}, "answers": [NaN]}"#;
        let owner = Owner::read(&TypedValue::new(CONTINUATION_TYPENAME, json.to_vec())).unwrap();
        assert_eq!(owner, Owner { name: "1-2".to_owned(), holds: true, is_dropped: false });

        let release = owner.clone().into_release();
        assert_eq!(Owner::read(&release), Some(Owner { is_dropped: true, ..owner }));
        assert_eq!(Owner::read(&TypedValue::new("fogfun.types/json", release.bytes().to_vec())), None);
    }
}
