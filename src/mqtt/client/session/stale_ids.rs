//! Frees the packet ids that the broker still holds after the node lost its data, and keeps the session.
//!
//! The broker would mistake a new record with such an id for a repeat, and drop it. An egress with its own
//! session starts clean instead, but in a session shared with an ingress, that would also discard the queued
//! incoming records. So a shared session first uses one connection to send a PUBREL for every packet id. A
//! hub that has declared the session needs no such PUBRELs, because it compares message ids.
//!
//! The progress of freeing the ids is not stored. After a crash, the node's data is still missing or
//! outdated, so the session starts freeing them again.

use super::super::outbound::{PACKET_IDS, packet_id};
use super::super::wire::OutputBuffer;
use crate::codec::Packet;

#[derive(Debug, Default)]
pub(super) struct StaleIdRelease {
    /// The number of ids whose PUBREL was sent, and of those that the broker has answered.
    sent: u64,
    answered: u64,
    /// How many connections in a row have had no PUBCOMP from the broker.
    unanswered: u32,
}

impl StaleIdRelease {
    /// Resumes sending PUBRELs on a new connection, from the first packet id that the broker has not
    /// answered.
    pub(super) fn connected(&mut self, wire: &mut OutputBuffer) {
        self.unanswered += 1;
        self.sent = self.answered;
        self.send_batch(wire);
    }

    pub(super) fn on_pubcomp(&mut self, wire: &mut OutputBuffer) {
        self.unanswered = 0;
        self.answered += 1;
        if self.answered == self.sent {
            self.send_batch(wire);
        }
    }

    pub(super) fn are_free(&self) -> bool {
        self.answered >= PACKET_IDS
    }

    /// Whether the broker seems to reject a PUBREL for an unknown packet id. The only option then is a clean
    /// start.
    pub(super) fn are_refused(&self) -> bool {
        self.unanswered >= UNANSWERED_MAX
    }

    fn send_batch(&mut self, wire: &mut OutputBuffer) {
        let end = PACKET_IDS.min(self.sent + BATCH);
        for number in self.sent..end {
            wire.send(&Packet::PubRel { id: packet_id(number), reason: 0 });
        }
        self.sent = end;
    }
}

/// How many PUBRELs are sent at a time. They take 16 KiB.
const BATCH: u64 = 4_096;
/// After this many connections in a row without a PUBCOMP, the session discards the broker's session instead
/// (chosen: more than a bad link explains, and few enough to take only seconds).
const UNANSWERED_MAX: u32 = 5;
