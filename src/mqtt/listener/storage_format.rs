//! The listener's keys and values (docs/internals/formats/keys.md). All lie in key group 0.
//!
//! | kind | rest of the key | value |
//! |---|---|---|
//! | Client | client id | [`StoredSession`] |
//! | Filter | session number · XXH3-128 of the filter | [`StoredFilter`] |
//! | Held | session number · packet id | a fingerprint, if any · the hash of topic and payload, u64 BE |
//! | Held | session number · 0 | the fingerprints of a site's interrupted records |
//! | Queued | session number · number | [`StoredDelivery`] |
//! | Retained | topic; beyond 480 bytes: those, and its XXH3-128 | a [record](super::records::record) |
//!
//! A *session number* is 1 or higher, and unique among the stored sessions. The listener uses session number
//! 0 for its own data: the filters of ingresses, the list of connected subscribers, and the records that have
//! not reached all subscribers yet.

use fogfun_core::state::key::{KeyKind, PREFIX_BYTES, listener_key};
use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::xxh3_128;

use crate::entry_history::StoredEntry;

#[derive(Encode, Decode, Default)]
pub(super) struct StoredSession<'a> {
    #[n(0)]
    pub(super) session_number: u64,
    #[b(1)]
    pub(super) user: Option<&'a str>,
    #[n(2)]
    pub(super) expiry_s: u32,
    /// When the client disconnected, in milliseconds on the node's runtime clock; `None` while it is
    /// connected, or has a `will`. With a `declaration`, this is instead the time at which the client's login
    /// was removed from `usersFile`.
    #[n(3)]
    pub(super) absent_since_ms: Option<u64>,
    /// A record number above all that the session's queue has used; `None` if it never had a record.
    #[n(4)]
    pub(super) unused_number: Option<u64>,
    /// When the client's last connection first arrived at any board, in milliseconds on the node's runtime
    /// clock. Older versions omit it.
    #[n(5)]
    pub(super) reached_ms: Option<u64>,
    /// `Some(true)` if the client is disconnected only because the node stopped.
    #[n(6)]
    pub(super) is_expected: Option<bool>,
    /// The client's will, if it is retained.
    #[b(7)]
    pub(super) will: Option<StoredWill<'a>>,
    /// `Some(true)` if the session is clean, and stored only for its will.
    #[n(8)]
    pub(super) is_clean: Option<bool>,
    /// `Some(true)` if the client has never published a record to an ingress. Older versions omit it.
    #[n(9)]
    pub(super) has_fed_no_ingress: Option<bool>,
    /// Set if module.yaml has declared the session.
    #[b(10)]
    pub(super) declaration: Option<StoredDeclaration<'a>>,
    /// The `DeviceKey` that belongs to `will`. Versions up to 0.1.4 have stored none.
    #[n(11)]
    pub(super) device: Option<u64>,
}

#[derive(Encode, Decode)]
pub(super) struct StoredDeclaration<'a> {
    /// When the client disconnected. It is stored here and not in `StoredSession::absent_since_ms`, so a
    /// leader whose module.yaml does not declare the session counts the absence from its own start, and does
    /// not expire it at once.
    #[n(0)]
    pub(super) absent_since_ms: Option<u64>,
    #[n(1)]
    pub(super) has_connected: bool,
    #[b(2)]
    pub(super) topics: Vec<&'a str>,
    #[n(3)]
    pub(super) lost_in_restore: Option<u64>,
}

/// Stored in place of a declared session whose queue a restore has discarded, with the number of lost
/// records. No version mistakes it for a [`StoredSession`], because its first field is null.
#[derive(Encode, Decode)]
pub(super) struct StoredLoss {
    #[n(1)]
    pub(super) records: u64,
}

#[derive(Encode, Decode)]
pub(super) struct StoredWill<'a> {
    #[cbor(b(0), with = "minicbor::bytes")]
    pub(super) record: &'a [u8],
    #[n(1)]
    pub(super) delay_s: u32,
    #[n(2)]
    pub(super) expiry_s: Option<u32>,
    #[n(3)]
    pub(super) keep_alive_s: u16,
}

#[derive(Encode, Decode, Default)]
pub(super) struct StoredFilter<'a> {
    #[b(0)]
    pub(super) filter: &'a str,
    #[n(1)]
    pub(super) options: u8,
    #[n(2)]
    pub(super) identifier: u32,
    /// The key of the last retained value delivered for this filter; `None` once all are delivered.
    #[b(3)]
    pub(super) retained_after: Option<&'a ByteSlice>,
    /// The hashes of the topics after `retained_after` whose retained values were sent early, and must be
    /// skipped.
    #[n(4)]
    pub(super) sent_ahead: Option<Vec<u64>>,
    /// Only under the empty filter of an ingress: the entries of its `topics`. Versions up to 0.1.5 have
    /// stored none.
    #[n(5)]
    pub(super) entries: Option<Vec<StoredEntry>>,
}

#[derive(Encode, Decode, Default)]
pub(super) struct StoredDelivery<'a> {
    /// The encoded record; `None` if only its PUBREL is left to send.
    #[b(0)]
    pub(super) record: Option<&'a ByteSlice>,
    #[n(1)]
    pub(super) qos: u8,
    #[n(2)]
    pub(super) retain: bool,
    /// The subscription identifiers, as properties on the wire.
    #[cbor(b(3), with = "minicbor::bytes")]
    pub(super) identifiers: &'a [u8],
    /// Only for a record that has not reached all subscribers yet (session number 0): the last persistent
    /// session that has received its copy. It is set once all other receivers have the record.
    #[n(4)]
    pub(super) served: Option<u64>,
}

pub(super) const DISPATCHER: u64 = 0;
/// The packet id under whose key the hashes of a remote node's unfinished QoS 2 records are stored. No real
/// packet has it. An older version treats the key as a handshake that the client has forgotten.
pub(super) const INTERRUPTED_ID: u16 = 0;

pub(super) fn client_key(id: &str) -> Vec<u8> {
    listener_key(KeyKind::Client, &[id.as_bytes()])
}

pub(super) fn filter_key(session_number: u64, filter: &str) -> Vec<u8> {
    listener_key(
        KeyKind::Filter,
        &[&session_number.to_be_bytes(), &xxh3_128(filter.as_bytes()).to_be_bytes()],
    )
}

pub(super) fn roster_key(client_hash: u64) -> Vec<u8> {
    [&roster_prefix()[..], &client_hash.to_be_bytes()].concat()
}

pub(super) fn roster_prefix() -> Vec<u8> {
    listener_key(KeyKind::Filter, &[&DISPATCHER.to_be_bytes(), b"\0\0roster"])
}

pub(super) fn held_key(session_number: u64, id: u16) -> Vec<u8> {
    listener_key(KeyKind::Held, &[&session_number.to_be_bytes(), &id.to_be_bytes()])
}

pub(super) fn queued_key(session_number: u64, number: u64) -> Vec<u8> {
    listener_key(KeyKind::Queued, &[&session_number.to_be_bytes(), &number.to_be_bytes()])
}

pub(super) fn retained_key(topic: &str) -> Vec<u8> {
    let mut key = retained_prefix(topic);
    if topic.len() > TOPIC_BYTES_IN_KEY {
        key.extend_from_slice(&xxh3_128(topic.as_bytes()).to_be_bytes());
    }
    key
}

/// The common prefix of the keys of all topics that begin with `start`.
pub(super) fn retained_prefix(start: &str) -> Vec<u8> {
    listener_key(KeyKind::Retained, &[&start.as_bytes()[..start.len().min(TOPIC_BYTES_IN_KEY)]])
}

pub(super) fn session_prefix(kind: KeyKind, session_number: u64) -> Vec<u8> {
    listener_key(kind, &[&session_number.to_be_bytes()])
}

/// The session number in a key of kind Filter, Held or Queued.
pub(super) fn session_number_of(key: &[u8]) -> u64 {
    key.get(PREFIX_BYTES..).and_then(<[u8]>::first_chunk).map_or(DISPATCHER, |it| u64::from_be_bytes(*it))
}

/// The last eight bytes of a key as a number: a queued record's number, or a listed subscriber's hash.
pub(super) fn number_of(bytes: &[u8]) -> u64 {
    bytes.last_chunk().map_or(0, |number| u64::from_be_bytes(*number))
}

const TOPIC_BYTES_IN_KEY: usize = 480;
const _: () = assert!(PREFIX_BYTES + TOPIC_BYTES_IN_KEY + 16 <= fogfun_core::limits::BASE_KEY_BYTES_MAX);
/// The longest client id, in bytes. It is part of a key.
pub const CLIENT_ID_BYTES_MAX: usize = 255;
/// The bytes that are read from storage at a time (chosen: two writes to a socket).
pub(super) const PAGE_BYTES: usize = 32 * 1024;
