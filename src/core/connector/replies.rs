//! The addresses of HTTP clients that wait for a reply, and the replies that are no plain value.

use std::borrow::Cow;

use crate::state::key::Key;
use crate::value::key_group::KeyGroup;
use crate::value::{TypeName, TypedValue};

/// The function type to which functions send replies for waiting HTTP clients. The id identifies the client;
/// only the I/O shell knows whether it still waits.
pub const REPLY_TYPE: TypeName = TypeName::from_static("fogfun/http");

/// The type name of the reply that tells a waiting client that its request has become a dead letter.
pub const FAILURE_TYPENAME: &str = "fogfun.types/request-failed";
/// The type name of the reply that tells a waiting client why its request was refused. The value is text.
/// Any status but 422 precedes it as the byte `FF` and three digits.
pub const REFUSAL_TYPENAME: &str = "fogfun.types/request-refused";
/// The status of a refusal that names none.
pub const REFUSED: u16 = 422;
/// The status of a refusal which says that running the method again is harmless.
pub const UNAVAILABLE: u16 = 503;
/// The value of a failure that a method has returned, and that therefore has no dead letter.
pub const FINAL_FAILURE: &[u8] = b"final";

/// The id of a client whose reply is stored begins with this letter. That of any other begins with a digit
/// of a hexadecimal number.
const KEYED: char = 'k';

/// Returns the id of a client with an idempotency key. It is in the key group of the request's target, so
/// one worker has the key, the call and the reply.
pub fn keyed_client(request_hash: u128, group: KeyGroup) -> String {
    id_in_group(format!("{KEYED}{request_hash:032x}-"), group)
}

/// The key under which the reply for a client with an idempotency key is stored.
pub fn reply_key(client: &str) -> Key<'_> {
    Key::Seen { id: client, scope: b"reply" }
}

pub fn is_keyed_client(id: &str) -> bool {
    id.starts_with(KEYED)
}

/// Appends the least number that makes an id of this key group.
pub fn id_in_group(mut id: String, group: KeyGroup) -> String {
    let length = id.len();
    // This takes 128 tries on average, for each request with a key, so it avoids the cost of `write!`.
    let mut digits = itoa::Buffer::new();
    for number in 0_u32.. {
        id.truncate(length);
        id.push_str(digits.format(number));
        if KeyGroup::from_id(&id) == group {
            break;
        }
    }
    id
}

pub fn refusal(status: u16, reason: &str) -> TypedValue {
    let head = if status == REFUSED { Vec::new() } else { [&[0xFF], status.to_string().as_bytes()].concat() };
    TypedValue::new(REFUSAL_TYPENAME, [&head, reason.as_bytes()].concat())
}

pub fn is_status_of_refusal(status: u16) -> bool {
    (400..500).contains(&status) || status == UNAVAILABLE
}

/// Whether a stored reply lets a repeat of its request run the method again.
pub fn invites_repeat(reply: &TypedValue) -> bool {
    reply.typename == REFUSAL_TYPENAME && read_refusal(reply.bytes()).0 == UNAVAILABLE
}

/// Returns the status and the reason of a refusal.
pub fn read_refusal(bytes: &[u8]) -> (u16, Cow<'_, str>) {
    let with_status = || {
        let (digits, reason) = bytes.strip_prefix(&[0xFF])?.split_at_checked(3)?;
        let status = str::from_utf8(digits).ok()?.parse().ok().filter(|it| is_status_of_refusal(*it))?;
        Some((status, reason))
    };
    let (status, reason) = with_status().unwrap_or((REFUSED, bytes));
    (status, String::from_utf8_lossy(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_its_status_and_the_usual_one_is_plain_text() {
        assert_eq!(refusal(422, "404 no").bytes(), b"404 no");
        assert_eq!(read_refusal(b"404 no"), (422, "404 no".into()));
        assert_eq!(read_refusal(refusal(404, "no").bytes()), (404, "no".into()));
        assert_eq!(read_refusal(b"\xff502 no").0, 422);
        assert!(invites_repeat(&refusal(503, "later")) && !invites_repeat(&refusal(429, "later")));
    }

    #[test]
    fn a_keyed_client_is_in_the_group_of_its_target() {
        for group in KeyGroup::all() {
            let id = keyed_client(7, group);
            assert!(is_keyed_client(&id) && KeyGroup::from_id(&id) == group, "{id}");
        }
    }
}
