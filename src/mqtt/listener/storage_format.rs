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
//! A *session number* is a number from 1 on that no other stored session has. Session number 0 has
//! the filters of ingresses, the roster, and the records that wait for the dispatcher.

use fogfun_core::state::key::{Kind, PREFIX_BYTES, listener_key};
use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::xxh3_128;

#[derive(Encode, Decode, Default)]
pub(super) struct StoredSession<'a> {
    #[n(0)]
    pub(super) session_number: u64,
    #[b(1)]
    pub(super) user: Option<&'a str>,
    #[n(2)]
    pub(super) expiry_s: u32,
    /// In milliseconds of runtime time; `None` while the client is connected, or has a `will`. With a
    /// `declaration`, this is the time at which the site's user was removed.
    #[n(3)]
    pub(super) absent_since_ms: Option<u64>,
    /// No record of the queue has had this number or a higher one; `None` if there was no record.
    #[n(4)]
    pub(super) unused_number: Option<u64>,
    /// When the last connection reached a board, in milliseconds of runtime time. Older versions omit it.
    #[n(5)]
    pub(super) reached_ms: Option<u64>,
    /// `Some(true)` if the client is absent only because the node has ended.
    #[n(6)]
    pub(super) is_expected: Option<bool>,
    /// The client's will, if it is retained. Older versions delete it when they start.
    #[b(7)]
    pub(super) will: Option<StoredWill<'a>>,
    /// `Some(true)` if the session is clean, and stored only for its will. To older versions it has expired.
    #[n(8)]
    pub(super) is_clean: Option<bool>,
    /// `Some(true)` if no ingress has taken a record of this session. Older versions omit it.
    #[n(9)]
    pub(super) has_fed_no_ingress: Option<bool>,
    /// Set if module.yaml has declared the session. Older versions delete it when they start.
    #[b(10)]
    pub(super) declaration: Option<StoredDeclaration<'a>>,
}

#[derive(Encode, Decode)]
pub(super) struct StoredDeclaration<'a> {
    /// Replaces the session's own `absent_since_ms`. So a leader whose module does not declare the session
    /// counts the absence from the leader's start, and does not expire the session at once.
    #[n(0)]
    pub(super) absent_since_ms: Option<u64>,
    #[n(1)]
    pub(super) has_connected: bool,
    #[b(2)]
    pub(super) topics: Vec<&'a str>,
    #[n(3)]
    pub(super) lost_in_restore: Option<u64>,
}

/// Takes the place of a declared session whose queue a restore has emptied. No version decodes it as a
/// [`StoredSession`], because its first field is null.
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
    /// The key behind which retained values are still to be read; `None` if all are.
    #[b(3)]
    pub(super) retained_after: Option<&'a ByteSlice>,
    /// The hashes of the topics behind that key whose values were sent ahead of their turn.
    #[n(4)]
    pub(super) sent_ahead: Option<Vec<u64>>,
}

#[derive(Encode, Decode, Default)]
pub(super) struct StoredDelivery<'a> {
    /// `None` if only PUBREL is left to send.
    #[b(0)]
    pub(super) record: Option<&'a ByteSlice>,
    #[n(1)]
    pub(super) qos: u8,
    #[n(2)]
    pub(super) retain: bool,
    /// The subscription identifiers, as properties on the wire.
    #[cbor(b(3), with = "minicbor::bytes")]
    pub(super) identifiers: &'a [u8],
    /// Only under session number 0: the last persistent session that has received its copy. It is set once
    /// all other receivers have the record.
    #[n(4)]
    pub(super) served: Option<u64>,
}

pub(super) const DISPATCHER: u64 = 0;
/// No packet has this id. An older version treats its key as a handshake that the client has forgotten.
pub(super) const INTERRUPTED_ID: u16 = 0;

pub(super) fn client_key(id: &str) -> Vec<u8> {
    listener_key(Kind::Client, &[id.as_bytes()])
}

pub(super) fn filter_key(session_number: u64, filter: &str) -> Vec<u8> {
    listener_key(Kind::Filter, &[&session_number.to_be_bytes(), &xxh3_128(filter.as_bytes()).to_be_bytes()])
}

pub(super) fn roster_key(client_hash: u64) -> Vec<u8> {
    [&roster_prefix()[..], &client_hash.to_be_bytes()].concat()
}

pub(super) fn roster_prefix() -> Vec<u8> {
    listener_key(Kind::Filter, &[&DISPATCHER.to_be_bytes(), b"\0\0roster"])
}

pub(super) fn held_key(session_number: u64, id: u16) -> Vec<u8> {
    listener_key(Kind::Held, &[&session_number.to_be_bytes(), &id.to_be_bytes()])
}

pub(super) fn queued_key(session_number: u64, number: u64) -> Vec<u8> {
    listener_key(Kind::Queued, &[&session_number.to_be_bytes(), &number.to_be_bytes()])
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
    listener_key(Kind::Retained, &[&start.as_bytes()[..start.len().min(TOPIC_BYTES_IN_KEY)]])
}

pub(super) fn session_prefix(kind: Kind, session_number: u64) -> Vec<u8> {
    listener_key(kind, &[&session_number.to_be_bytes()])
}

/// The session number in a key of kind Filter, Held or Queued.
pub(super) fn session_number_of(key: &[u8]) -> u64 {
    key.get(PREFIX_BYTES..).and_then(<[u8]>::first_chunk).map_or(DISPATCHER, |it| u64::from_be_bytes(*it))
}

/// The number at the end of a key of kind Queued or of the roster.
pub(super) fn number_of(bytes: &[u8]) -> u64 {
    bytes.last_chunk().map_or(0, |number| u64::from_be_bytes(*number))
}

const TOPIC_BYTES_IN_KEY: usize = 480;
const _: () = assert!(PREFIX_BYTES + TOPIC_BYTES_IN_KEY + 16 <= fogfun_core::limits::BASE_KEY_BYTES_MAX);
/// The longest client id, in bytes. It is part of a key.
pub const CLIENT_ID_BYTES_MAX: usize = 255;
/// The bytes that are read from storage at a time (chosen: two writes to a socket).
pub(super) const PAGE_BYTES: usize = 32 * 1024;
