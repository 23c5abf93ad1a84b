//! Handshake progress: the first unfinished entry, and whether each later one is open, released or done.
//!
//! Progress is written in separate log entries (*session entries*), never in an epoch's frame. It records
//! what the broker knows, and rolling back an epoch does not change that. So progress only advances.

use std::collections::{BTreeSet, VecDeque};

use fogfun_core::state::value::encode;
use minicbor::{Decode, Encode};

/// The stage of one handshake. Stages are ordered, and a handshake only advances.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum HandshakeStage {
    /// Outbound: the broker may not have the record. Inbound: PUBREL has not arrived.
    Open = 0,
    /// Outbound: PUBREC has arrived. Inbound: PUBREL has arrived, and the record is in the duplicate filter.
    Released = 1,
    /// The handshake is complete.
    Done = 2,
}

/// The stage that each handshake has reached, for the incoming or the outgoing records of one broker session.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct HandshakeProgress {
    first: u64,
    marks: VecDeque<HandshakeStage>,
    /// The outgoing records that have expired without a PUBREC, and are released only to free their packet
    /// ids.
    expired: BTreeSet<u64>,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct StoredProgress {
    #[n(0)]
    first: u64,
    /// The stages of the handshakes from `first` on, run-length encoded: each run is `count * 4 + mark`.
    #[n(1)]
    runs: Vec<u64>,
    #[cbor(n(2), skip_if = "BTreeSet::is_empty")]
    expired: BTreeSet<u64>,
}

impl HandshakeProgress {
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// One past the number of the last handshake whose stage is recorded.
    pub(super) fn end(&self) -> u64 {
        self.first + self.marks.len() as u64
    }

    pub(super) fn mark(&self, number: u64) -> HandshakeStage {
        match number.checked_sub(self.first).map(usize::try_from) {
            None => HandshakeStage::Done,
            Some(Ok(place)) => self.marks.get(place).copied().unwrap_or(HandshakeStage::Open),
            Some(Err(_)) => HandshakeStage::Open,
        }
    }

    /// Advances entry `number` to `mark`. Panics if that is a step back.
    pub(super) fn advance(&mut self, number: u64, mark: HandshakeStage) {
        assert!(self.mark(number) <= mark, "progress goes back at {number}");
        let Some(Ok(place)) = number.checked_sub(self.first).map(usize::try_from) else {
            return;
        };
        if place >= self.marks.len() {
            self.marks.resize(place + 1, HandshakeStage::Open);
        }
        self.marks[place] = mark;
        if mark == HandshakeStage::Done {
            self.expired.remove(&number);
        }
        while self.marks.front() == Some(&HandshakeStage::Done) {
            self.marks.pop_front();
            self.first += 1;
        }
    }

    /// Marks all entries below `number` as done. After damage, that may be billions.
    pub(super) fn finish_below(&mut self, number: u64) {
        while self.first < number && !self.marks.is_empty() {
            self.advance(self.first, HandshakeStage::Done);
        }
        self.first = self.first.max(number);
    }

    pub(super) fn note_expired(&mut self, number: u64) {
        self.expired.insert(number);
    }

    pub(super) fn has_expired(&self, number: u64) -> bool {
        self.expired.contains(&number)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut runs: Vec<u64> = Vec::new();
        for mark in &self.marks {
            match runs.last_mut() {
                Some(run) if *run & 3 == *mark as u64 => *run += 4,
                _ => runs.push(4 + *mark as u64),
            }
        }
        let mut out = Vec::with_capacity(16);
        encode(&StoredProgress { first: self.first, runs, expired: self.expired.clone() }, &mut out);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let stored: StoredProgress = minicbor::decode(bytes).ok()?;
        let mut marks = VecDeque::new();
        for run in stored.runs {
            let mark = match run & 3 {
                0 => HandshakeStage::Open,
                1 => HandshakeStage::Released,
                2 => HandshakeStage::Done,
                _ => return None,
            };
            let count = usize::try_from(run >> 2).ok()?;
            if marks.len().saturating_add(count) > MARKS_MAX {
                return None;
            }
            marks.resize(marks.len() + count, mark);
        }
        Some(Self { first: stored.first, marks, expired: stored.expired })
    }
}

/// The most handshake stages in a stored value. More means corruption, since packet ids have only 16 bits.
const MARKS_MAX: usize = 1 << 17;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_closes_up_behind_the_first_unfinished() {
        let mut progress = HandshakeProgress::default();
        progress.advance(1, HandshakeStage::Released);
        progress.advance(2, HandshakeStage::Done);
        assert_eq!((progress.first(), progress.end()), (0, 3));
        progress.advance(0, HandshakeStage::Done);
        assert_eq!((progress.first(), progress.mark(1)), (1, HandshakeStage::Released));
        progress.advance(1, HandshakeStage::Done);
        assert_eq!((progress.first(), progress.end()), (3, 3));
        assert_eq!((progress.mark(2), progress.mark(3)), (HandshakeStage::Done, HandshakeStage::Open));
    }

    #[test]
    fn progress_has_these_bytes() {
        let mut progress = HandshakeProgress::default();
        for number in 0..300 {
            progress.advance(number, HandshakeStage::Done);
        }
        progress.advance(301, HandshakeStage::Released);
        progress.advance(302, HandshakeStage::Released);
        let bytes = progress.encode();
        assert_eq!(bytes, [0xA2, 0, 0x19, 1, 44, 1, 0x82, 4, 9]);
        assert_eq!(HandshakeProgress::decode(&bytes), Some(progress.clone()));

        progress.note_expired(301);
        let bytes = progress.encode();
        assert_eq!(bytes, [0xA3, 0, 0x19, 1, 44, 1, 0x82, 4, 9, 2, 0x81, 0x19, 1, 45]);
        assert_eq!(HandshakeProgress::decode(&bytes), Some(progress));
        assert_eq!(HandshakeProgress::decode(&[0xA2, 0]), None);
    }
}
