//! Finds a record that makes the broker close the connection.
//!
//! Connections end for many reasons, so a record is blamed only after it has been tested alone:
//!
//! 1. If several consecutive connections end with records in flight and none acknowledged, those records
//!    become suspects.
//! 2. Suspects are sent one at a time on a connection that has proved stable. Nothing else is published
//!    meanwhile.
//! 3. If a connection ends with no record in flight, it had another cause, and all suspects are cleared.
//! 4. A record is refused if the connection repeatedly ends before its acknowledgement.
//!
//! A connection that this node ends is no evidence.

/// The evidence against the records of one session. It is forgotten at a restart.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    /// Consecutive connections that ended with records in flight and none acknowledged.
    breaks: u32,
    /// Entries below this number are sent one at a time.
    end: u64,
    /// The suspect that is in flight.
    alone: Option<u64>,
    /// Consecutive connections that ended while the current suspect was in flight.
    strikes: u32,
    /// Whether the next suspect waits for the connection to prove stable.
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

impl Suspects {
    pub(super) fn admit(&mut self, number: u64, is_quiet: bool) -> bool {
        if self.alone.is_some() {
            return false;
        }
        let is_suspect = number < self.end;
        self.waits_for_quiet = is_suspect && !is_quiet;
        if is_suspect && is_quiet {
            self.alone = Some(number);
        }
        !self.waits_for_quiet
    }

    /// Returns whether a suspect is in flight, so that nothing else may be published.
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

    /// Handles a connection closed by the broker. `unanswered` is one past the last entry that was published
    /// on it without an acknowledgement, if any.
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

/// Broken connections after which records become suspects. A broker restart breaks only one.
const BREAKS_MAX: u32 = 3;
/// Broken connections with one record in flight after which it is refused. On a link that breaks once a
/// second and answers in 0.2 s, this hits one harmless record in a million.
pub(super) const STRIKES_MAX: u32 = 5;
