//! Detects from the order of Flink's answers to hellos (test records) whether its job lost state (M7).
//!
//! All hellos share a partition and an address, so a job that keeps its checkpoints answers each once, in
//! order. A hello is known by its time alone, because an older `serve` repeats no other field.
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use embassy_time::Instant;
use minicbor::{Decode, Encode};

use crate::parcel::Hello;

/// Tracks which hellos (test records) Flink's job has answered. Each is identified by the time at which it
/// was sent.
#[derive(Default, Encode, Decode)]
pub(super) struct AnsweredHellos {
    /// The timestamp of the last hello (test record) that was sent to Flink.
    #[n(0)]
    asked_ms: Option<u64>,
    /// The timestamps of the first and the last hello (test record) that Flink's job has answered since this
    /// move claimed it.
    #[n(1)]
    claimed_ms: Option<u64>,
    #[n(2)]
    answered_ms: Option<u64>,
    /// The value of `answered_ms` when the operator last discarded Flink's held-back results.
    #[n(3)]
    before_discard_ms: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HelloVerdict {
    InOrder,
    /// Flink's job has answered this hello (test record) before, so it has gone back to an older checkpoint.
    Repeated,
    /// Flink's job has not read the hello (test record) by which this move claimed it. After a move, this
    /// means that the job started without state and is reading its topic again.
    Unclaimed,
    /// Flink's job started without state, at an offset after the hello (test record) by which this move
    /// claimed it. So it has not read the states that were moved either.
    StateLost,
}

impl AnsweredHellos {
    /// Returns a timestamp for a new hello (test record) that is later than those of all earlier hellos.
    pub(super) fn stamp(&mut self, now: Instant) -> u64 {
        let least_ms = self.asked_ms.map_or(0, |asked_ms| asked_ms + 1);
        *self.asked_ms.insert(now.as_millis().max(least_ms))
    }

    /// Classifies Flink's answer to `hello`, and records it if it is in order. `owner` is the number of the
    /// move that has claimed the job, according to the answer.
    pub(super) fn judge(&mut self, hello: &Hello, owner: Option<u64>) -> HelloVerdict {
        if owner != Some(hello.number) {
            let is_behind_claim = self.claimed_ms.is_some_and(|claimed_ms| claimed_ms <= hello.sent_ms);
            return if is_behind_claim { HelloVerdict::StateLost } else { HelloVerdict::Unclaimed };
        }
        if self.answered_ms.is_some_and(|answered_ms| hello.sent_ms <= answered_ms) {
            return HelloVerdict::Repeated;
        }
        self.continue_from(hello);
        HelloVerdict::InOrder
    }

    /// Records `hello` (a test record) as answered by Flink, so that from now on only answers to later hellos
    /// are in order.
    pub(super) fn continue_from(&mut self, hello: &Hello) {
        self.claimed_ms.get_or_insert(hello.sent_ms);
        self.answered_ms = Some(hello.sent_ms);
    }

    pub(super) fn on_discarded(&mut self) {
        self.before_discard_ms = self.answered_ms;
    }

    /// Forgets the answers since the operator last discarded results. They came from a job with the wrong
    /// checkpoint, and the right job will give them again.
    pub(super) fn forget_since_discard(&mut self) {
        self.answered_ms = self.before_discard_ms;
    }

    pub(super) fn is_last(&self, hello: &Hello) -> bool {
        self.asked_ms == Some(hello.sent_ms)
    }

    pub(super) fn has_seen_claim(&self) -> bool {
        self.claimed_ms.is_some()
    }
}
