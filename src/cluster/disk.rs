//! Tracks how much of the log and of the term and vote is durable on this board's disk, and what is being
//! written.
//!
//! At most one write is in flight. Entries that arrive meanwhile are batched into the next one, so a slow
//! disk gets few large writes.

use embassy_time::{Duration, Instant};
use fogfun_core::limits::Limit;
use fogfun_store::{ReplicatedEntry, TermAndVote};

use super::log::RaftLog;

/// Entries to write after index `follows`. They replace whatever the disk has after that index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogWrite {
    pub follows: u64,
    pub entries: Vec<ReplicatedEntry>,
    /// The term and vote, if they have changed.
    pub term_and_vote: Option<TermAndVote>,
}

#[derive(Clone, Debug)]
pub(super) struct DurabilityTracker {
    /// The durable log matches the log in memory up to this index.
    pub(super) synced: u64,
    pub(super) term_and_vote: TermAndVote,
    /// The last log index that has been handed to the disk. `synced` reaches it when the write in flight
    /// completes.
    given: u64,
    write: Option<WriteInFlight>,
    slowest: Duration,
}

#[derive(Clone, Debug)]
struct WriteInFlight {
    /// The index of this write's last entry. It is lowered if the log is truncated during the write.
    last: u64,
    term_and_vote: TermAndVote,
    began: Instant,
}

impl DurabilityTracker {
    pub(super) fn new(last: u64, term_and_vote: TermAndVote) -> Self {
        Self { synced: last, term_and_vote, given: last, write: None, slowest: Duration::MIN }
    }

    /// The state of a disk that is only known to have the entries up to `folded`. The write of the rest, up
    /// to `last`, and of the term and vote is in flight.
    pub(super) fn unwritten(now: Instant, folded: u64, last: u64, term_and_vote: TermAndVote) -> Self {
        let write = Some(WriteInFlight { last, term_and_vote, began: now });
        Self {
            synced: folded,
            term_and_vote: TermAndVote::default(),
            given: last,
            write,
            slowest: Duration::MIN,
        }
    }

    /// Starts the next write, if there is something to write and no write is in flight.
    pub(super) fn begin(
        &mut self,
        now: Instant,
        log: &RaftLog,
        term_and_vote: TermAndVote,
    ) -> Option<LogWrite> {
        let is_new = log.last().index != self.given || term_and_vote != self.term_and_vote;
        if !is_new || self.write.is_some() {
            return None;
        }
        let follows = self.given;
        let entries = if follows < log.last().index {
            log.from(follows + 1, WRITE_BYTES_MAX.get())
        } else {
            Vec::new()
        };
        self.given += entries.len() as u64;
        self.write = Some(WriteInFlight { last: self.given, term_and_vote, began: now });
        Some(LogWrite {
            follows,
            entries,
            term_and_vote: (term_and_vote != self.term_and_vote).then_some(term_and_vote),
        })
    }

    /// Records that the write in flight is durable.
    pub(super) fn end(&mut self, now: Instant) {
        let Some(write) = self.write.take() else { unreachable!("no write is in flight") };
        self.synced = write.last;
        self.term_and_vote = write.term_and_vote;
        self.slowest = (now - write.began).min(SLOW_MAX).max(self.slowest * 7 / 8);
    }

    /// Records that the log was truncated after this index.
    pub(super) fn cut(&mut self, last: u64) {
        self.synced = self.synced.min(last);
        self.given = self.given.min(last);
        if let Some(write) = &mut self.write {
            write.last = write.last.min(last);
        }
    }

    /// Records that a copy of another board's database was installed, so the log on disk continues after
    /// `last`.
    pub(super) fn restart(&mut self, last: u64) {
        self.synced = last;
        self.given = last;
        if let Some(write) = &mut self.write {
            write.last = last;
        }
    }

    /// The slowest recent sync, including the one in flight. It is capped, so that a disk that was full for
    /// an hour does not count as slow afterwards.
    pub(super) fn slowest(&self, now: Instant) -> Duration {
        let in_flight = self.waits_since().map_or(Duration::MIN, |began| now - began);
        self.slowest.max(in_flight.min(SLOW_MAX))
    }

    pub(super) fn waits_since(&self) -> Option<Instant> {
        self.write.as_ref().map(|write| write.began)
    }
}

/// Bytes of entries in one write, which the store encodes in memory. Further entries wait for the next write.
const WRITE_BYTES_MAX: Limit<u64> = Limit { real: 1024 * 1024, tiny: 8 * 1024 };
/// The cap on a measured sync time. A longer sync means that the disk is stalled or failing (chosen: garbage
/// collection in an SD card takes a second or two).
const SLOW_MAX: Duration = Duration::from_secs(3);
