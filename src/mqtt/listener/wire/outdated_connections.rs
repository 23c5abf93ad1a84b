//! Recognises a delayed connection that its client has abandoned, so that it cannot replace a newer one.
//!
//! ```text
//! client ── CONNECT, PUBLISH 1 ─▶ a frozen standby ················▶ leader: outdated
//!        ── CONNECT, PUBLISH 1, PUBREL 1 ─────────▶ leader: counts
//! ```
//! A connection may wait for any time: in the kernel of a frozen board, at a standby without a leader, or for
//! its password check. It is *outdated* if its client id has had a connection that reached a board later. So
//! each session knows when its last connection did, and a persistent session stores that for the next leader.
//!
//! An outdated connection gets no answer, and affects no session and no will. Its client resends the records
//! with QoS 1 and 2, since they were never acknowledged. Those with QoS 0 are sent only once, so the listener
//! still publishes them.
//!
//! The arrival times cannot always show which connection is newer, because the kernel measures coarsely. A
//! connection then counts as outdated if its client has closed it.

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};
use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64;

use super::handshakes::CompletedConnect;
use crate::codec::cursor::FixedHeader;
use crate::codec::fields::kind;

/// Whether a connection is newer or older than the last one with the same client id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConnectionRecency {
    Newer,
    Older,
    Unknown,
}

impl ConnectionRecency {
    /// Compares a connection's arrival time with `last`, that of the last connection with the same client id.
    /// `last` is `None` for a session that an older version has stored.
    pub(crate) fn new(reached: Instant, last: Option<Instant>, now: Instant) -> Self {
        let has_waited = now > reached + ERROR_MAX;
        if last.is_some_and(|last| last > reached + ERROR_MAX) {
            Self::Older
        } else if has_waited && last.is_none_or(|last| reached < last + ERROR_MAX) {
            Self::Unknown
        } else {
            Self::Newer
        }
    }
}

/// For recently ended sessions: the hash of the client id, and when its last connection arrived at a board.
#[derive(Default)]
pub(crate) struct EndedSessions(VecDeque<(u64, Instant)>);

impl EndedSessions {
    pub(crate) fn insert(&mut self, origin: u64, reached_at: Instant) {
        if self.0.len() >= ENDED_MAX {
            self.0.pop_front();
        }
        self.0.push_back((origin, reached_at));
    }

    pub(crate) fn reached_at(&self, client_id: &str) -> Option<Instant> {
        let wanted = xxh3_64(client_id.as_bytes());
        self.0.iter().rev().find(|(origin, _)| *origin == wanted).map(|(_, reached_at)| *reached_at)
    }
}

/// Reduces an abandoned connection to its QoS 0 records, as a closed connection without client id or will, so
/// that they are published without affecting the client's session. Returns `None` if there are none.
pub(crate) fn only_qos_0(
    mut arrival: CompletedConnect,
    order: ConnectionRecency,
) -> Option<CompletedConnect> {
    let mut records = Vec::new();
    let mut rest = &arrival.bytes[..];
    while let Ok(Some(header)) = FixedHeader::read(rest, arrival.connect.version)
        && let Some((packet, behind)) = rest.split_at_checked(header.end)
    {
        if header.first & !RETAIN == kind::PUBLISH {
            // If the connection is known to be older, clear RETAIN, so that its value cannot replace a newer
            // retained one.
            records.push(if order == ConnectionRecency::Older { kind::PUBLISH } else { header.first });
            records.extend_from_slice(&packet[1..]);
        }
        rest = behind;
    }
    if records.is_empty() {
        return None;
    }
    arrival.bytes = records;
    arrival.is_ended = true;
    arrival.connect.client_id = SmolStr::default();
    arrival.connect.expiry_s = 0;
    arrival.connect.will = None;
    Some(arrival)
}

/// If it is unknown whether a connection is the client's newest, it is delayed this long to see whether it
/// closes. If the client has abandoned it, the close follows right behind its bytes.
pub(crate) const CLOSE_AWAITED: Duration = Duration::from_millis(500);
/// The uncertainty of a connection's arrival time: three readings of a kernel clock that ticks 100 times a
/// second.
const ERROR_MAX: Duration = Duration::from_millis(30);
/// For how many ended sessions the last connection's arrival time is remembered, in 16 KiB (chosen: the
/// default `connectionsMax`).
const ENDED_MAX: usize = 1_024;
/// The retain flag in the first byte of a PUBLISH.
const RETAIN: u8 = 1;
