//! The layout of keys: which bytes name a state, a waiting message, an outbox entry.
//!
//! Log entries, their in-memory overlay and the LMDB base share one key layout, so recovery, log compaction,
//! spilling to disk and snapshots share one code path. Keys sort by key group, then by kind, then by id.
//!
//! ```text
//! group u16 BE │ kind u8 │ rest
//!
//! kind               rest                                         value
//!  1 Session         id                                           incarnation, subscriptions …
//!  2 Progress        id │ incarnation │ direction (0 in, 1 out)   progress of a handshake
//!  3 Counter         (nothing)                                    next arrival number of the group
//!  4 Mailbox         id │ type │ arrival number                   a waiting message
//!  5 Unsent          number                                       a message that waits for its channel
//!  6 Delayed         due ms │ id │ type │ number                  a delayed message, under its sender
//!  7 (reserved, never written)
//!  8 Outbox          id │ incarnation │ s                         an egress record
//!  9 Accepted        id │ incarnation │ a                         packet id and hash of a QoS 2 PUBLISH
//! 10 Seen            id │ scope                                   the last message ids of that scope
//! 11 AsyncOperation  id │ type │ number                           an unfinished operation
//! 12 DeadLetter      id │ type │ number                           a message or record that failed
//! 13 State           id │ type │ name │ subkey                    a persisted value, entry or element
//! 14 Dropped         of │ kind                                    drop count of a dead-letter group
//! 15 Announced       id │ topic                                   a topic's Home Assistant announcement
//! 16 to 20           the listener's sessions, queues and retained values; all in group 0
//! 21 LetterIndex     see the worker's index of dead letters
//! ```
//! `id`, `type`, `name`, `of` and `kind` are a length byte and that many bytes. Scope and subkey are
//! the rest of the key. `direction` is a u8, and all other fields are u64 BE; `topic` is the XXH3-64 of a
//! topic. The kinds with pending work come first, and recovery seeks to them without scanning state.

use crate::value::key_group::KeyGroup;
use crate::value::{Address, TypeName};

/// The kind of a storage key: see the module's table. Keys of kind `Session` and `Progress` are written by
/// separate log entries outside the epochs, except for sessions that were removed from `module.yaml`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum KeyKind {
    Session = 1,
    Progress = 2,
    Counter = 3,
    Mailbox = 4,
    Unsent = 5,
    Delayed = 6,
    // 7 is reserved.
    Outbox = 8,
    Accepted = 9,
    Seen = 10,
    AsyncOperation = 11,
    DeadLetter = 12,
    State = 13,
    Dropped = 14,
    Announced = 15,
    Client = 16,
    Filter = 17,
    Held = 18,
    Queued = 19,
    Retained = 20,
    LetterIndex = 21,
}

impl KeyKind {
    /// Every kind, in key order.
    pub const ALL: [Self; 20] = [
        Self::Session,
        Self::Progress,
        Self::Counter,
        Self::Mailbox,
        Self::Unsent,
        Self::Delayed,
        Self::Outbox,
        Self::Accepted,
        Self::Seen,
        Self::AsyncOperation,
        Self::DeadLetter,
        Self::State,
        Self::Dropped,
        Self::Announced,
        Self::Client,
        Self::Filter,
        Self::Held,
        Self::Queued,
        Self::Retained,
        Self::LetterIndex,
    ];

    fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// A decoded key, which borrows from the encoded bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Key<'a> {
    Session { id: &'a str },
    Progress { id: &'a str, incarnation: u64, direction: Direction },
    Counter { group: KeyGroup },
    Mailbox { id: &'a str, function_type: &'a str, arrival: u64 },
    Unsent { group: KeyGroup, number: u64 },
    Delayed { due_ms: u64, id: &'a str, function_type: &'a str, number: u64 },
    Outbox { id: &'a str, incarnation: u64, number: u64 },
    Accepted { id: &'a str, incarnation: u64, number: u64 },
    Seen { id: &'a str, scope: &'a [u8] },
    AsyncOperation { id: &'a str, function_type: &'a str, number: u64 },
    DeadLetter { id: &'a str, function_type: &'a str, number: u64 },
    State { id: &'a str, function_type: &'a str, name: &'a str, subkey: &'a [u8] },
    Dropped { group: KeyGroup, of: &'a str, kind: &'a str },
    Announced { id: &'a str, topic: u64 },
    // A key of the MQTT listener. Only the listener knows the layout of `rest`.
    Listener { kind: KeyKind, rest: &'a [u8] },
    // A key of the index of dead letters. Only that index knows the layout of `rest`.
    LetterIndex { group: KeyGroup, rest: &'a [u8] },
}

/// Which way a connector's records, or an MQTT session's QoS handshakes, go.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Direction {
    /// From the peer to the node.
    In = 0,
    /// From the node to the peer.
    Out = 1,
}

/// The kind of connector that wrote a key. Connectors of two kinds may have had the same name, so each kind
/// uses a separate range of the key's `incarnation` field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectorKind {
    /// An ingress or egress without a remote session that could be lost, such as a schedule. Its storage keys
    /// have the incarnation number 0.
    Plain,
    /// An MQTT session. It writes the keys of kind `Session` and `Progress`, and those with incarnation
    /// numbers from 1 on. The number grows whenever the broker has lost the session.
    Mqtt,
    /// A Kafka connector. Its keys have incarnation numbers from [`HASHED_INCARNATIONS`] on.
    Kafka,
    /// An HTTP egress. Its `Outbox` keys have the incarnation number [`HTTP_OUTBOX`].
    Http,
}

/// The value of the `incarnation` field in the outbox keys of an HTTP egress. It is not 0, because an MQTT
/// egress uses that until its first connection. Versions without the HTTP egress treat these keys as Kafka's,
/// and keep them without reading them.
pub const HTTP_OUTBOX: u64 = u64::MAX - 1;

/// From this value on, a key's `incarnation` field is a hash, as Kafka connectors write it, instead of a
/// count of MQTT sessions. Such `Accepted` keys may hold Kafka offsets.
pub const HASHED_INCARNATIONS: u64 = 1 << 63;

impl<'a> Key<'a> {
    /// Appends the key to `out`. Names were checked against [`limits`](crate::limits) on input.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        match *self {
            Key::Session { id } => head_with_id(out, KeyKind::Session, id),
            Key::Progress { id, incarnation, direction } => {
                head_with_id(out, KeyKind::Progress, id);
                out.extend_from_slice(&incarnation.to_be_bytes());
                out.push(direction as u8);
            }
            Key::Counter { group } => head(out, group, KeyKind::Counter),
            Key::Mailbox { id, function_type, arrival } => {
                addressed(out, KeyKind::Mailbox, id, function_type, arrival)
            }
            Key::Unsent { group, number } => {
                head(out, group, KeyKind::Unsent);
                out.extend_from_slice(&number.to_be_bytes());
            }
            Key::Delayed { due_ms, id, function_type, number } => {
                head(out, KeyGroup::from_id(id), KeyKind::Delayed);
                out.extend_from_slice(&due_ms.to_be_bytes());
                short(out, id);
                short(out, function_type);
                out.extend_from_slice(&number.to_be_bytes());
            }
            Key::Outbox { id, incarnation, number } => {
                numbered(out, KeyKind::Outbox, id, incarnation, number)
            }
            Key::Accepted { id, incarnation, number } => {
                numbered(out, KeyKind::Accepted, id, incarnation, number)
            }
            Key::Seen { id, scope } => {
                head_with_id(out, KeyKind::Seen, id);
                out.extend_from_slice(scope);
            }
            Key::AsyncOperation { id, function_type, number } => {
                addressed(out, KeyKind::AsyncOperation, id, function_type, number);
            }
            Key::DeadLetter { id, function_type, number } => {
                addressed(out, KeyKind::DeadLetter, id, function_type, number);
            }
            Key::State { id, function_type, name, subkey } => {
                head_with_id(out, KeyKind::State, id);
                short(out, function_type);
                short(out, name);
                out.extend_from_slice(subkey);
            }
            Key::Dropped { group, of, kind } => {
                head(out, group, KeyKind::Dropped);
                short(out, of);
                short(out, kind);
            }
            Key::Announced { id, topic } => {
                head_with_id(out, KeyKind::Announced, id);
                out.extend_from_slice(&topic.to_be_bytes());
            }
            Key::Listener { kind, rest } => {
                head(out, KeyGroup::FIRST, kind);
                out.extend_from_slice(rest);
            }
            Key::LetterIndex { group, rest } => {
                head(out, group, KeyKind::LetterIndex);
                out.extend_from_slice(rest);
            }
        }

        assert!(
            out.len() - start <= crate::limits::BASE_KEY_BYTES_MAX,
            "a key longer than the database takes"
        );
    }

    pub fn to_vec(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        self.encode(&mut out);
        out
    }

    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let group = group_of(bytes)?;
        let kind = KeyKind::from_byte(*bytes.get(2)?)?;
        let mut rest = KeyReader(&bytes[PREFIX_BYTES..]);

        let key = match kind {
            KeyKind::Session => Key::Session { id: rest.short()? },
            KeyKind::Progress => {
                Key::Progress { id: rest.short()?, incarnation: rest.number()?, direction: rest.direction()? }
            }
            KeyKind::Counter => Key::Counter { group },
            KeyKind::Mailbox => {
                Key::Mailbox { id: rest.short()?, function_type: rest.short()?, arrival: rest.number()? }
            }
            KeyKind::Unsent => Key::Unsent { group, number: rest.number()? },
            KeyKind::Delayed => Key::Delayed {
                due_ms: rest.number()?,
                id: rest.short()?,
                function_type: rest.short()?,
                number: rest.number()?,
            },
            KeyKind::Outbox => {
                Key::Outbox { id: rest.short()?, incarnation: rest.number()?, number: rest.number()? }
            }
            KeyKind::Accepted => {
                Key::Accepted { id: rest.short()?, incarnation: rest.number()?, number: rest.number()? }
            }
            KeyKind::Seen => Key::Seen { id: rest.short()?, scope: rest.take_all() },
            KeyKind::AsyncOperation => Key::AsyncOperation {
                id: rest.short()?,
                function_type: rest.short()?,
                number: rest.number()?,
            },
            KeyKind::DeadLetter => {
                Key::DeadLetter { id: rest.short()?, function_type: rest.short()?, number: rest.number()? }
            }
            KeyKind::State => Key::State {
                id: rest.short()?,
                function_type: rest.short()?,
                name: rest.short()?,
                subkey: rest.take_all(),
            },
            KeyKind::Dropped => Key::Dropped { group, of: rest.short()?, kind: rest.short()? },
            KeyKind::Announced => Key::Announced { id: rest.short()?, topic: rest.number()? },
            KeyKind::Client | KeyKind::Filter | KeyKind::Held | KeyKind::Queued | KeyKind::Retained => {
                Key::Listener { kind, rest: rest.take_all() }
            }
            KeyKind::LetterIndex => Key::LetterIndex { group, rest: rest.take_all() },
        };

        (rest.0.is_empty() && key.group() == group).then_some(key)
    }

    /// The address or the connector to which the key belongs, in words.
    pub fn owner(&self) -> Option<String> {
        let of_address = |(function_type, id): (&str, &str)| {
            format!("{} {}", function_type.escape_debug(), id.escape_debug())
        };
        if let Key::Listener { .. } = self {
            return Some("the listener".to_owned());
        }
        let what = match self.writer() {
            Some(ConnectorKind::Plain | ConnectorKind::Kafka | ConnectorKind::Http) => {
                "the ingress or egress"
            }
            Some(ConnectorKind::Mqtt) | None => "MQTT session",
        };
        let session = self.session().map(|name| format!("{what} {}", name.escape_debug()));
        session.or_else(|| self.address().map(of_address))
    }

    /// The kind of connector that wrote the key. `None` unless the key is of a kind from which a connector is
    /// restored at startup: `Session`, `Progress`, `Outbox` or `Accepted`.
    pub fn writer(&self) -> Option<ConnectorKind> {
        match *self {
            Key::Session { .. } | Key::Progress { .. } => Some(ConnectorKind::Mqtt),
            Key::Outbox { incarnation: HTTP_OUTBOX, .. } => Some(ConnectorKind::Http),
            Key::Outbox { incarnation, .. } | Key::Accepted { incarnation, .. } => Some(match incarnation {
                0 => ConnectorKind::Plain,
                HASHED_INCARNATIONS.. => ConnectorKind::Kafka,
                _ => ConnectorKind::Mqtt,
            }),
            _ => None,
        }
    }

    /// Whether the key still matters once its connector is removed or renamed, as Kafka's offsets do.
    pub fn outlasts_connector(&self) -> bool {
        matches!(self, Key::Accepted { .. }) && self.writer() == Some(ConnectorKind::Kafka)
    }

    /// The name of the connector (MQTT session, other ingress or egress) to which the key belongs.
    pub fn session(&self) -> Option<&'a str> {
        match *self {
            Key::Session { id }
            | Key::Progress { id, .. }
            | Key::Outbox { id, .. }
            | Key::Accepted { id, .. }
            | Key::Seen { id, .. }
            | Key::Announced { id, .. } => Some(id),
            _ => self.address().and_then(|(of, id)| (of == CONNECTOR_TYPE.as_str()).then_some(id)),
        }
    }

    /// The function type and the id.
    fn address(&self) -> Option<(&'a str, &'a str)> {
        match *self {
            Key::State { id, function_type, .. }
            | Key::Mailbox { id, function_type, .. }
            | Key::Delayed { id, function_type, .. }
            | Key::AsyncOperation { id, function_type, .. }
            | Key::DeadLetter { id, function_type, .. } => Some((function_type, id)),
            _ => None,
        }
    }

    pub fn group(&self) -> KeyGroup {
        match *self {
            Key::Counter { group }
            | Key::Unsent { group, .. }
            | Key::Dropped { group, .. }
            | Key::LetterIndex { group, .. } => group,
            Key::Listener { .. } => KeyGroup::FIRST,
            Key::Session { id }
            | Key::Progress { id, .. }
            | Key::Mailbox { id, .. }
            | Key::Delayed { id, .. }
            | Key::Outbox { id, .. }
            | Key::Accepted { id, .. }
            | Key::Seen { id, .. }
            | Key::AsyncOperation { id, .. }
            | Key::DeadLetter { id, .. }
            | Key::State { id, .. }
            | Key::Announced { id, .. } => KeyGroup::from_id(id),
        }
    }
}

/// Describes the stored entry with this key for an operator. If the key's id does not hash to its key group,
/// the id is damaged and is not shown.
pub fn describe(bytes: &[u8]) -> String {
    let Some(key) = Key::decode(bytes) else { return "an entry with a damaged key".to_owned() };
    let what = match key {
        Key::State { name, .. } => &format!("the state `{}`", name.escape_debug()),
        Key::Mailbox { .. } | Key::Unsent { .. } => "a message",
        Key::Delayed { .. } => "a timer",
        Key::AsyncOperation { .. } => "an operation",
        Key::DeadLetter { .. } => "a dead letter",
        Key::Outbox { .. } | Key::Listener { kind: KeyKind::Queued, .. } => "an unpublished record",
        Key::Listener { kind: KeyKind::Retained, .. } => "a retained value",
        Key::Listener { .. } => "a part of a session",
        Key::Counter { .. } | Key::Dropped { .. } => "a counter",
        Key::LetterIndex { .. } => "a part of the index of dead letters",
        Key::Session { .. }
        | Key::Progress { .. }
        | Key::Accepted { .. }
        | Key::Seen { .. }
        | Key::Announced { .. } => "an entry",
    };
    key.owner().map_or_else(|| what.to_owned(), |owner| format!("{what} of {owner}"))
}

/// The group number in a key's first two bytes, clamped to the last group. An empty key is in group 0.
pub fn group_number(key: &[u8]) -> u16 {
    key.first_chunk().copied().map_or(0, u16::from_be_bytes).min(crate::limits::KEY_GROUPS - 1)
}

pub fn group_of(key: &[u8]) -> Option<KeyGroup> {
    KeyGroup::from_number(u16::from_be_bytes(*key.first_chunk()?))
}

/// The common prefix of all keys of one kind in one group.
pub fn kind_prefix(group: KeyGroup, kind: KeyKind) -> [u8; PREFIX_BYTES] {
    let [high, low] = group.number().to_be_bytes();
    [high, low, kind as u8]
}

/// The common prefix of an address's keys of one kind: its mailbox, dead letters or operations, or with
/// `name` the entries of one state.
pub fn address_prefix(kind: KeyKind, address: &Address, name: Option<&str>) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    head(&mut out, address.key_group(), kind);
    short(&mut out, address.id());
    short(&mut out, address.function_type().as_str());
    if let Some(name) = name {
        short(&mut out, name);
    }
    out
}

/// The common prefix of an id's keys of one kind, such as a session's outbox. `incarnation` narrows it
/// further.
pub fn id_prefix(kind: KeyKind, id: &str, incarnation: Option<u64>) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    head_with_id(&mut out, kind, id);
    if let Some(incarnation) = incarnation {
        out.extend_from_slice(&incarnation.to_be_bytes());
    }
    out
}

/// The prefix of an id's keys that [outlast its connector](Key::outlasts_connector).
pub fn lasting_prefix(id: &str) -> Vec<u8> {
    id_prefix(KeyKind::Accepted, id, Some(HASHED_INCARNATIONS))
}

/// A storage key of the node's own MQTT server (the listener), or a prefix of such keys.
pub fn listener_key(kind: KeyKind, parts: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::with_capacity(PREFIX_BYTES + parts.iter().map(|part| part.len()).sum::<usize>());
    head(&mut out, KeyGroup::FIRST, kind);
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

/// Rebuilds the address of a decoded key. `None` if the type or id is invalid.
pub fn address_of(function_type: &str, id: &str) -> Option<Address> {
    Address::new(TypeName::parse(function_type).ok()?, id).ok()
}

fn head(out: &mut Vec<u8>, group: KeyGroup, kind: KeyKind) {
    out.extend_from_slice(&kind_prefix(group, kind));
}

#[inline]
fn short(out: &mut Vec<u8>, text: &str) {
    assert!(text.len() <= 255, "names are bounded where they come in");
    #[expect(clippy::cast_possible_truncation, reason = "asserted above")]
    out.push(text.len() as u8);
    out.extend_from_slice(text.as_bytes());
}

/// Writes the start of a key that belongs to an id: its key group, the kind and the id.
fn head_with_id(out: &mut Vec<u8>, kind: KeyKind, id: &str) {
    head(out, KeyGroup::from_id(id), kind);
    short(out, id);
}

fn addressed(out: &mut Vec<u8>, kind: KeyKind, id: &str, function_type: &str, number: u64) {
    head_with_id(out, kind, id);
    short(out, function_type);
    out.extend_from_slice(&number.to_be_bytes());
}

fn numbered(out: &mut Vec<u8>, kind: KeyKind, id: &str, incarnation: u64, number: u64) {
    head_with_id(out, kind, id);
    out.extend_from_slice(&incarnation.to_be_bytes());
    out.extend_from_slice(&number.to_be_bytes());
}

struct KeyReader<'a>(&'a [u8]);

impl<'a> KeyReader<'a> {
    #[inline]
    fn short(&mut self) -> Option<&'a str> {
        let (&length, rest) = self.0.split_first()?;
        let (text, rest) = rest.split_at_checked(usize::from(length))?;
        self.0 = rest;
        std::str::from_utf8(text).ok()
    }

    fn number(&mut self) -> Option<u64> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_be_bytes(*bytes))
    }

    fn direction(&mut self) -> Option<Direction> {
        let (&byte, rest) = self.0.split_first()?;
        self.0 = rest;
        match byte {
            0 => Some(Direction::In),
            1 => Some(Direction::Out),
            _ => None,
        }
    }

    fn take_all(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }
}

/// The pseudo function type of ingress and egress connectors. Each has an address, so that workers can send
/// it messages.
pub const CONNECTOR_TYPE: TypeName = TypeName::from_static("fogfun/session");
/// The length of every storage key's prefix: key group and kind.
pub const PREFIX_BYTES: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_described_in_words_unless_its_id_is_damaged() {
        let mut key = Key::State { id: "s42", function_type: "home/room", name: "pad", subkey: &[] }.to_vec();
        assert_eq!(describe(&key), "the state `pad` of home/room s42");
        key[PREFIX_BYTES + 1] ^= 1;
        assert_eq!((Key::decode(&key), &describe(&key)[..]), (None, "an entry with a damaged key"));
        assert_eq!(describe(&Key::Session { id: "a/in" }.to_vec()), "an entry of MQTT session a/in");
        let unsent = Key::Outbox { id: "a/out", incarnation: u64::MAX, number: 1 }.to_vec();
        assert_eq!(describe(&unsent), "an unpublished record of the ingress or egress a/out");
        let backlog = Key::Mailbox { id: "a/out", function_type: "fogfun/session", arrival: 1 };
        assert_eq!(describe(&backlog.to_vec()), "a message of MQTT session a/out");
    }
}
