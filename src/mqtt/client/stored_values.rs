//! The values that a session stores under its keys, and their recovery at a start.
//!
//! The values outlive upgrades, so they are minicbor maps with numbered fields
//! (docs/internals/formats/keys.md).

use std::collections::BTreeMap;

use fogfun_core::connector::StoredEntries;
use fogfun_core::state::key::{ConnectorKind, Direction, Key};
use fogfun_core::state::value::encode;
use minicbor::{Decode, Encode};

use super::content::MessageIdHash;
use super::io::{MessageId, OutboxRecord};
use super::location::SessionLocation;
use super::progress::{HandshakeProgress, HandshakeStage};
use crate::config::Qos;
use crate::entry_history::StoredEntry;

/// What an MQTT session stores about itself under its `Session` key. It is written to the log outside of
/// epochs.
#[derive(Encode, Decode, Clone, PartialEq, Debug, Default)]
#[cbor(map)]
pub(super) struct SessionValue {
    /// The sequence number of the current session at the broker, or 0 before the first.
    #[n(0)]
    pub(super) incarnation: u64,
    /// The subscriptions that the broker holds, by filter.
    #[n(1)]
    pub(super) held: Vec<ConfirmedSubscription>,
    /// Whether the broker picks the lowest free packet id instead of the next one.
    #[cbor(n(2), skip_if = "std::ops::Not::not")]
    pub(super) reuses_ids: bool,
    /// Whether the node's stored state is older than what the broker has seen. Cleared when the session
    /// starts over.
    #[cbor(n(3), skip_if = "std::ops::Not::not")]
    pub(super) is_outdated: bool,
    /// The session's broker and client id.
    #[n(4)]
    pub(super) location: Option<SessionLocation>,
    /// The former brokers and client ids whose sessions must still be discarded.
    #[cbor(n(5), skip_if = "Vec::is_empty")]
    pub(super) left: Vec<SessionLocation>,
    /// Whether the broker's session must be discarded, as after a run whose module.yaml omitted it: another
    /// session may already have applied the records that the broker has queued for it since.
    #[cbor(n(6), skip_if = "std::ops::Not::not")]
    pub(super) is_left: bool,
    /// Whether the broker is a hub whose module.yaml declares this session, so that it never expires.
    #[cbor(n(7), skip_if = "std::ops::Not::not")]
    pub(super) is_declared: bool,
    /// The number of results that are sent again because of a restore. Set until the operator accepts that.
    #[n(8)]
    pub(super) repeated: Option<u64>,
    /// The entries of an ingress's `topics`. Versions up to 0.1.5 have stored none.
    #[cbor(n(9), skip_if = "Vec::is_empty")]
    pub(super) entries: Vec<StoredEntry>,
    /// The number of the first QoS 2 record that the newest of the `entries` could get, unless that is 0.
    #[n(10)]
    pub(super) entries_since: Option<u64>,
}

/// A session that the module does not name any more.
pub struct AbandonedSession {
    /// The `Session` value to store now, with `is_left` set. It is `None` if that flag was already set.
    pub marked: Option<Vec<u8>>,
    /// The brokers and client ids whose sessions must be discarded.
    pub locations: Vec<SessionLocation>,
    /// The `Session` value to store once all those brokers have discarded the session.
    pub ended: Vec<u8>,
}

/// Marks a `Session` value as outdated, for a store restored to an older state. Returns `None` if the value
/// cannot be decoded.
pub fn outdated(session: &[u8]) -> Option<Vec<u8>> {
    let session: SessionValue = minicbor::decode(session).ok()?;
    let mut bytes = Vec::new();
    encode(&SessionValue { is_outdated: true, ..session }, &mut bytes);
    Some(bytes)
}

/// Like [`outdated`], and notes that `results` results are sent again because of the restore. Returns `None`
/// unless a hub declares the session.
pub fn repeating(session: &[u8], results: u64) -> Option<Vec<u8>> {
    let session = minicbor::decode(session).ok().filter(|it: &SessionValue| it.is_declared)?;
    let mut bytes = Vec::new();
    encode(&SessionValue { is_outdated: true, repeated: Some(results), ..session }, &mut bytes);
    Some(bytes)
}

/// A subscription that the broker has confirmed.
#[derive(Encode, Decode, Clone, PartialEq, Debug)]
#[cbor(map)]
pub(super) struct ConfirmedSubscription {
    #[n(0)]
    pub(super) filter: String,
    /// The QoS that was asked for.
    #[n(1)]
    pub(super) asked: u8,
    /// The QoS that was granted.
    #[n(2)]
    pub(super) granted: u8,
    /// MQTT 3.1.1 only: whether the broker may still be sending retained records in response to the first
    /// SUBSCRIBE.
    #[cbor(n(3), skip_if = "std::ops::Not::not")]
    pub(super) is_unanswered: bool,
    /// MQTT 3.1.1 only: whether the subscription began within the current broker session. If so, a retained
    /// record that the session does not remember is certainly new.
    #[cbor(n(4), skip_if = "std::ops::Not::not")]
    pub(super) is_followed: bool,
}

/// What is stored of a received QoS 2 record, to recognise a repeat. It is the value of an `Accepted` key.
#[derive(Encode, Decode, Clone, PartialEq, Debug)]
#[cbor(map)]
pub(super) struct AcceptedValue {
    #[n(0)]
    pub(super) packet_id: u16,
    /// The hash of topic and payload, for the duplicate filter.
    #[n(1)]
    pub(super) hash: u64,
    /// If this entry merges many finished records (a page): the packet id and 32-bit hash of each but the
    /// last.
    #[cbor(n(2), with = "minicbor::bytes", skip_if = "Vec::is_empty")]
    pub(super) earlier: Vec<u8>,
    /// The hash of each record's message id, with this entry's own last. It is empty if none has one.
    #[cbor(n(3), with = "minicbor::bytes", skip_if = "Vec::is_empty")]
    message_ids: Vec<u8>,
}

impl AcceptedValue {
    pub(super) fn new(packet_id: u16, hash: u64, earlier: Vec<u8>, message_ids: &[MessageIdHash]) -> Self {
        let mut bytes = Vec::new();
        if message_ids.iter().any(|id| id.0 != 0) {
            bytes.extend(message_ids.iter().flat_map(|id| id.0.to_be_bytes()));
        }
        Self { packet_id, hash, earlier, message_ids: bytes }
    }

    /// Returns the message id hash of the record at this position in a merged entry. A single record has
    /// position 0.
    pub(super) fn message_id(&self, position: usize) -> MessageIdHash {
        let (ids, _) = self.message_ids.as_chunks();
        MessageIdHash(ids.get(position).map_or(0, |bytes| u32::from_be_bytes(*bytes)))
    }
}

/// The value of an `Outbox` key.
#[derive(Encode, Decode)]
#[cbor(map)]
struct OutboxValue<'a> {
    #[b(0)]
    topic: &'a str,
    #[cbor(b(1), with = "minicbor::bytes")]
    payload: &'a [u8],
    #[n(2)]
    qos: u8,
    #[n(3)]
    retain: bool,
    #[b(4)]
    message_id: &'a str,
    #[b(5)]
    properties: Vec<(&'a str, &'a str)>,
    #[n(6)]
    expires_at_ms: Option<std::num::NonZeroU64>,
}

pub(crate) fn encode_outbox(record: &OutboxRecord, out: &mut Vec<u8>) {
    let value = OutboxValue {
        topic: &record.topic,
        payload: &record.payload,
        qos: record.qos as u8,
        retain: record.retain,
        message_id: record.message_id.as_str(),
        properties: record.properties.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect(),
        expires_at_ms: record.expires_at_ms,
    };
    encode(&value, out);
}

pub(crate) fn decode_outbox(bytes: &[u8]) -> Option<OutboxRecord> {
    let value: OutboxValue<'_> = minicbor::decode(bytes).ok()?;
    Some(OutboxRecord {
        topic: value.topic.into(),
        payload: value.payload.into(),
        qos: Qos::from_number(value.qos)?,
        retain: value.retain,
        expires_at_ms: value.expires_at_ms,
        message_id: MessageId::from_text(value.message_id)?,
        properties: value
            .properties
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
    })
}

/// The stored state of one session, collected key by key.
#[derive(Default, Debug)]
pub struct RecoveredSession {
    pub(super) session: SessionValue,
    pub(super) progress: BTreeMap<(u64, Direction), HandshakeProgress>,
    pub(super) accepted: BTreeMap<(u64, u64), AcceptedValue>,
    pub(super) outbox: BTreeMap<(u64, u64), OutboxRecord>,
    /// The number of values that could not be decoded. The session logs it.
    pub(super) unreadable: u64,
    /// The number of unsent results that a Kafka or HTTP egress has stored under the same name.
    pub(crate) of_other_kind: u64,
}

impl RecoveredSession {
    /// Decodes stored entries. Each is freed as it is decoded, which avoids a second copy of all of them.
    pub fn from_entries(stored: StoredEntries) -> Self {
        let mut recovered = Self::default();
        for (key, value) in stored {
            if let Some(key) = Key::decode(&key) {
                recovered.take(&key, Some(&value));
            }
        }
        recovered
    }

    /// The sequence number of the current session at the broker, or 0 if the client has never been connected.
    pub(crate) fn incarnation(&self) -> u64 {
        self.session.incarnation
    }

    /// The highest incarnation in any key. Only after damage can it exceed that of the `Session` value.
    pub(super) fn highest_incarnation(&self) -> u64 {
        let of_records = self.accepted.keys().chain(self.outbox.keys()).map(|(incarnation, _)| *incarnation);
        let of_progress = self.progress.keys().map(|(incarnation, _)| *incarnation);
        of_records.chain(of_progress).fold(self.incarnation(), u64::max)
    }

    pub(crate) fn client_id(&self) -> Option<&str> {
        self.session.location.as_ref().map(|location| location.client_id.as_str())
    }

    /// Whether the outbox has undelivered records that the broker may have got.
    pub(crate) fn may_have_sent(&self) -> bool {
        self.incarnation() > 0 && self.waiting() as u64 > self.of_other_kind
    }

    /// Returns the number of outbox records that are not yet delivered to the broker.
    pub fn waiting(&self) -> usize {
        let is_done = |incarnation: u64, number: u64| {
            let progress = self.progress.get(&(incarnation, Direction::Out));
            progress.is_some_and(|progress| progress.mark(number) == HandshakeStage::Done)
        };
        let own = self.outbox.keys().filter(|(incarnation, number)| !is_done(*incarnation, *number));
        own.count() + usize::try_from(self.of_other_kind).unwrap_or(0)
    }

    /// Returns the outbox records that are not yet delivered to the broker, in order, and the incarnation
    /// and number of each stored one.
    pub(crate) fn into_outbox(self) -> (Vec<OutboxRecord>, Vec<(u64, u64)>) {
        let mut records = Vec::new();
        let mut stored = Vec::new();
        for ((incarnation, number), record) in self.outbox {
            let progress = self.progress.get(&(incarnation, Direction::Out));
            records
                .extend(progress.is_none_or(|it| it.mark(number) != HandshakeStage::Done).then_some(record));
            stored.push((incarnation, number));
        }
        (records, stored)
    }

    /// Returns the values to store and the brokers to contact, to discard a session that the module no longer
    /// names.
    pub fn abandon(&self) -> AbandonedSession {
        let value = |session: &SessionValue| {
            let mut bytes = Vec::new();
            encode(session, &mut bytes);
            bytes
        };
        let session = &self.session;
        let marked = SessionValue { is_left: true, ..session.clone() };
        let ended = SessionValue { location: None, left: Vec::new(), ..marked.clone() };
        AbandonedSession {
            marked: (!session.is_left).then(|| value(&marked)),
            locations: session.left.iter().chain(&session.location).cloned().collect(),
            ended: value(&ended),
        }
    }

    /// Loads one key of kind `Session`, `Progress`, `Accepted` or `Outbox`, and ignores other kinds. Pass the
    /// database's values first, then the log's in order: a later value replaces an earlier one, and `None` or
    /// an empty value deletes.
    pub fn take(&mut self, key: &Key<'_>, value: Option<&[u8]>) {
        let value = value.filter(|value| !value.is_empty());
        let unreadable = &mut self.unreadable;
        match *key {
            _ if matches!(key.writer(), Some(ConnectorKind::Kafka | ConnectorKind::Http)) => {
                self.of_other_kind += u64::from(value.is_some() && matches!(key, Key::Outbox { .. }));
            }
            Key::Session { .. } => {
                self.session =
                    read(value, unreadable, |bytes| minicbor::decode(bytes).ok()).unwrap_or_default();
            }
            Key::Progress { incarnation, direction, .. } => replace(
                &mut self.progress,
                (incarnation, direction),
                read(value, unreadable, HandshakeProgress::decode),
            ),
            Key::Accepted { incarnation, number, .. } => replace(
                &mut self.accepted,
                (incarnation, number),
                read(value, unreadable, |bytes| minicbor::decode(bytes).ok()),
            ),
            Key::Outbox { incarnation, number, .. } => {
                replace(&mut self.outbox, (incarnation, number), read(value, unreadable, decode_outbox))
            }
            _ => {}
        }
    }
}

fn read<T>(value: Option<&[u8]>, unreadable: &mut u64, decode: impl FnOnce(&[u8]) -> Option<T>) -> Option<T> {
    let bytes = value?;
    let decoded = decode(bytes);
    *unreadable += u64::from(decoded.is_none());
    decoded
}

fn replace<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_these_bytes() {
        let mut out = Vec::new();
        let held = vec![ConfirmedSubscription {
            filter: "a/+".into(),
            asked: 2,
            granted: 1,
            is_unanswered: false,
            is_followed: false,
        }];
        let mut session = SessionValue { incarnation: 3, held, ..SessionValue::default() };
        encode(&session, &mut out);
        assert_eq!(out, b"\xA2\x00\x03\x01\x81\xA3\x00\x63a/+\x01\x02\x02\x01");
        assert_eq!(minicbor::decode::<SessionValue>(&out).unwrap(), session);
        out.clear();
        session.reuses_ids = true;
        encode(&session, &mut out);
        assert_eq!(out, b"\xA3\x00\x03\x01\x81\xA3\x00\x63a/+\x01\x02\x02\x01\x02\xF5");
        assert_eq!(minicbor::decode::<SessionValue>(&out).unwrap(), session);
        out.clear();
        session.reuses_ids = false;
        session.held[0].is_unanswered = true;
        session.held[0].is_followed = true;
        encode(&session, &mut out);
        assert_eq!(out, b"\xA2\x00\x03\x01\x81\xA5\x00\x63a/+\x01\x02\x02\x01\x03\xF5\x04\xF5");
        assert_eq!(minicbor::decode::<SessionValue>(&out).unwrap(), session);
        out.clear();
        let mut accepted = AcceptedValue::new(513, 7, vec![], &[MessageIdHash(0)]);
        encode(&accepted, &mut out);
        assert_eq!(out, [0xA2, 0, 0x19, 2, 1, 1, 7]);
        assert_eq!(minicbor::decode::<AcceptedValue>(&out).unwrap(), accepted);
        out.clear();
        accepted.earlier = vec![2, 0, 1, 2, 3, 4];
        encode(&accepted, &mut out);
        assert_eq!(out, [0xA3, 0, 0x19, 2, 1, 1, 7, 2, 0x46, 2, 0, 1, 2, 3, 4]);
        out.clear();
        encode(&AcceptedValue::new(513, 7, vec![], &[MessageIdHash(9)]), &mut out);
        assert_eq!(out, [0xA3, 0, 0x19, 2, 1, 1, 7, 3, 0x44, 0, 0, 0, 9]);
        out.clear();
        let record = OutboxRecord {
            topic: "t".into(),
            payload: b"xy"[..].into(),
            qos: Qos::ExactlyOnce,
            retain: true,
            message_id: MessageId::from_text("m").unwrap(),
            properties: vec![("a".into(), "b".into())],
            expires_at_ms: None,
        };
        encode_outbox(&record, &mut out);
        assert_eq!(out, b"\xA6\x00\x61t\x01\x42xy\x02\x02\x03\xF5\x04\x61m\x05\x81\x82\x61a\x61b");
        assert_eq!(decode_outbox(&out), Some(record));
    }

    #[test]
    fn an_abandoned_session_says_where_it_is_until_that_is_ended() {
        let location = |client_id: &str| SessionLocation {
            client_id: client_id.into(),
            host: "broker".into(),
            port: 1883,
            is_3_1_1: true,
            has_tls: false,
            web_socket_path: None,
        };
        let session = SessionValue {
            incarnation: 3,
            location: Some(location("b")),
            left: vec![location("a")],
            ..SessionValue::default()
        };
        let mut bytes = Vec::new();
        encode(&session, &mut bytes);
        assert_eq!(minicbor::decode::<SessionValue>(&bytes).unwrap(), session);
        let mut recovered = RecoveredSession::default();
        recovered.take(&Key::Session { id: "s" }, Some(&bytes));
        let AbandonedSession { marked, locations, ended } = recovered.abandon();
        assert_eq!(locations, [location("a"), location("b")]);
        recovered.take(&Key::Session { id: "s" }, marked.as_deref());
        assert_eq!(recovered.abandon().marked, None);
        let ended: SessionValue = minicbor::decode(&ended).unwrap();
        assert_eq!(ended, SessionValue { incarnation: 3, is_left: true, ..SessionValue::default() });
    }

    #[test]
    fn what_kafka_has_stored_is_of_another_kind_and_not_damaged() {
        let mut recovered = RecoveredSession::default();
        recovered.take(&Key::Outbox { id: "s", incarnation: u64::MAX, number: 0 }, Some(&[0xFF]));
        recovered.take(&Key::Accepted { id: "s", incarnation: 1 << 63, number: 0 }, Some(&[0xFF]));
        assert_eq!((recovered.of_other_kind, recovered.unreadable), (1, 0));
    }

    #[test]
    fn later_calls_win_and_none_deletes() {
        let mut recovered = RecoveredSession::default();
        let key = Key::Accepted { id: "s", incarnation: 1, number: 4 };
        recovered.take(&key, Some(&[0xA2, 0, 1, 1, 7]));
        recovered.take(&key, Some(&[0xA2, 0, 2, 1, 7]));
        assert_eq!(recovered.accepted[&(1, 4)].packet_id, 2);
        recovered.take(&key, None);
        assert!(recovered.accepted.is_empty());
        recovered.take(&key, Some(&[0xFF]));
        assert_eq!(recovered.unreadable, 1);
    }
}
