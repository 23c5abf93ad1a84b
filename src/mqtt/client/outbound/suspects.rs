//! Finds a record that makes the broker close the connection.
//!
//! Connections end for many reasons, so a record is blamed only after it has been tested alone:
//!
//! 1. If several consecutive connections end with records in flight and none acknowledged, those records
//!    become suspects.
//! 2. Suspects are sent one at a time on a connection that has proved stable. Nothing else is published
//!    meanwhile.
//! 3. If a connection ends with no record in flight, it had another cause, and all suspects are cleared.
//! 4. A suspect becomes a dead letter if the connection repeatedly ends before its acknowledgement.
//!
//! A connection that this node closes itself does not count against any record.

/// Tracks which outgoing records may be making the broker close the connection. It is kept only in memory.
#[derive(Debug, Default)]
pub(super) struct SuspectRecords {
    /// Consecutive connections that ended with records in flight and none acknowledged.
    breaks: u32,
    /// The outbox entries below this number may be causing disconnects, so they are sent one at a time.
    end: u64,
    /// The entry that is being tested as the only record in flight, to see whether the broker disconnects.
    alone: Option<u64>,
    /// How many connections in a row ended while the record under test was the only one in flight.
    strikes: u32,
    /// Whether the next record to be tested alone waits until the connection has lasted a second.
    pub(super) waits_for_quiet: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// There is no evidence against a particular record.
    Nothing,
    /// The record that was in flight alone may be the cause.
    Suspicion,
    Guilty(u64),
}

impl SuspectRecords {
    pub(super) fn contains(&self, number: u64) -> bool {
        number < self.end
    }

    pub(super) fn admit(&mut self, number: u64, is_quiet: bool) -> bool {
        if self.alone.is_some() {
            return false;
        }
        let is_suspect = self.contains(number);
        self.waits_for_quiet = is_suspect && !is_quiet;
        if is_suspect && is_quiet {
            self.alone = Some(number);
        }
        !self.waits_for_quiet
    }

    /// Returns whether a record is being tested as a cause of disconnects. Nothing else may be published
    /// then.
    pub(super) fn is_isolating(&self) -> bool {
        self.alone.is_some()
    }

    /// Notes that the broker answered for this entry, or that the entry was not sent after all.
    pub(super) fn answered(&mut self, number: u64) {
        self.breaks = 0;
        if self.alone == Some(number) {
            self.alone = None;
            self.strikes = 0;
        }
    }

    /// Resets the per-connection state. Called whenever a connection begins or ends.
    pub(super) fn connected(&mut self) {
        self.alone = None;
        self.waits_for_quiet = false;
    }

    /// Keeps the suspects when the entries with these ascending numbers get new numbers from 0 on.
    pub(super) fn renumber(&mut self, numbers: impl Iterator<Item = u64>) {
        self.end = numbers.take_while(|number| self.contains(*number)).count() as u64;
    }

    /// Judges whether a record made the broker close the connection. `unanswered` is one past the last entry
    /// that was published on that connection without an acknowledgement, if any.
    pub(super) fn on_connection_lost(&mut self, unanswered: Option<u64>) -> Verdict {
        if let Some(number) = self.alone.take() {
            self.strikes += 1;
            if self.strikes < STRIKES_MAX {
                return Verdict::Suspicion;
            }
            self.strikes = 0;
            return Verdict::Guilty(number);
        }
        self.end = 0;
        self.strikes = 0;
        self.breaks = unanswered.map_or(0, |_| self.breaks + 1);
        if self.breaks >= BREAKS_MAX {
            self.breaks = 0;
            self.end = unanswered.unwrap_or(0);
        }
        Verdict::Nothing
    }
}

/// After this many connections in a row break with no record acknowledged, the records in flight are tested
/// one at a time. A broker restart breaks only one connection.
const BREAKS_MAX: u32 = 3;
/// A record becomes a dead letter after this many connections broke while only it was in flight. On a link
/// that breaks once a second and answers in 0.2 s, this hits one harmless record in a million.
pub(super) const STRIKES_MAX: u32 = 5;
