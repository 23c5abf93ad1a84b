//! The senders whose records a backlog holds back, so that the records of other senders can pass them.
//!
//! ```text
//! backlog   a · a · · b a · b │ c a d b c        a, b: held back     ·: has left
//!           ▲         ▲       │ ▲
//!           a's first b's     │ the main queue, which is read in order
//! ```
//! A read of the main queue skips a record if its sender has used up its [`SenderAllowance`] of the outbox,
//! or is held back already. When half of the allowance is free again, a read begins at that sender's first
//! record. It also serves the other held senders that it meets, so senders that recover together share their
//! reads.
//!
//! Invariants:
//! - All records of a held sender from its first one on are in the backlog. The base may still have records
//!   that have left, but only before that one.
//! - Every record before the main queue belongs to a held sender.
//! - The main queue is read only while every held sender uses half of its allowance, and the outbox is within
//!   its share. That bounds the number of held senders to about twice [`STILL_PARTS`].
//!
//! Which senders are held is not stored. After a restart, the whole backlog counts as unread.

use std::collections::BTreeMap;

use fogfun_core::connector::SenderOutboxUsage;
use fogfun_core::value::Address;

/// The senders whose records stay in the backlog while those of other senders pass. The key `None` stands for
/// records from routers, which have no sender address.
#[derive(Default, Debug)]
pub(super) struct HeldSenders(BTreeMap<Option<Address>, HeldSender>);

#[derive(Debug)]
struct HeldSender {
    /// A lower bound of the arrival numbers of the sender's records in the backlog.
    first: u64,
    /// Whether the current read of the backlog may move this sender's records to the outbox. It is false once
    /// the read has skipped one of them, to keep their order.
    is_served: bool,
}

impl HeldSenders {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, sender: Option<&Address>) -> bool {
        !self.is_empty() && self.0.contains_key(&sender.cloned())
    }

    pub(super) fn hold(&mut self, sender: Option<&Address>, arrival: u64) {
        self.0.entry(sender.cloned()).or_insert(HeldSender { first: arrival, is_served: false });
    }

    /// The arrival number at which to read the backlog for the held senders that `are_due` accepts; `None` if
    /// it accepts none.
    pub(super) fn first_of(&self, are_due: impl Fn(Option<&Address>) -> bool) -> Option<u64> {
        self.0.iter().filter(|(sender, _)| are_due(sender.as_ref())).map(|(_, held)| held.first).min()
    }

    pub(super) fn begin_read(&mut self, from: u64) {
        for held in self.0.values_mut() {
            held.is_served = held.first >= from;
        }
    }

    /// Returns whether a held sender's record may move from the backlog to the outbox. If not, the sender's
    /// later records stay in the backlog too.
    pub(super) fn take(&mut self, sender: Option<&Address>, arrival: u64, room: AllowanceLeft) -> bool {
        let held = self.0.get_mut(&sender.cloned());
        let Some(held) = held.filter(|held| held.is_served && held.first <= arrival) else { return false };
        held.first = arrival;
        held.is_served = room != AllowanceLeft::Used;
        held.is_served
    }

    /// Finishes a read that has visited all records below `end`. Stops holding the senders that have no more
    /// records below `main_queue_start`, where the unread part of the backlog begins.
    pub(super) fn end_read(&mut self, end: u64, main_queue_start: u64) {
        for held in self.0.values_mut().filter(|held| held.is_served) {
            held.first = held.first.max(end);
        }
        self.0.retain(|_, held| held.first < main_queue_start);
    }
}

/// The part of an egress's outbox memory that the records of one sender may take.
#[derive(Clone, Copy)]
pub(super) enum SenderAllowance {
    /// The large allowance, for a sender whose records are being delivered. It lets a burst pass without
    /// being written to the backlog.
    Moving,
    /// The small allowance, for a sender whose records fail or may fail, so that it cannot fill the outbox.
    Still,
}

/// How much of its allowance of outbox memory a sender has left.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AllowanceLeft {
    Half,
    Little,
    Used,
}

impl SenderAllowance {
    /// How much of this allowance a sender's queued records leave. A sender without records always has room,
    /// however large its next one is.
    pub(super) fn room(self, queue: SenderOutboxUsage, share_bytes: usize) -> AllowanceLeft {
        let bytes_max = match self {
            Self::Moving => share_bytes / MOVING_PARTS,
            Self::Still => share_bytes / STILL_PARTS,
        };
        match queue.bytes {
            bytes if bytes <= bytes_max / 2 => AllowanceLeft::Half,
            bytes if bytes <= bytes_max => AllowanceLeft::Little,
            _ => AllowanceLeft::Used,
        }
    }
}

/// A sender whose records are being delivered may use the outbox's memory divided by this number. Chosen:
/// three senders that get stuck at full speed leave room for the others.
const MOVING_PARTS: usize = 4;
/// A sender whose records fail may use the outbox's memory divided by this number. Chosen: that still holds
/// some dozens of small records.
const STILL_PARTS: usize = 64;
