//! The search for bad points. It has a lane of its own, so that newer points go on meanwhile.
//!
//! Servers refuse a whole request for one bad point, and do not say which it is in a form that they share. So
//! the points of such a batch become *suspects*, and each further refusal halves their batch. Good points may
//! arrive twice meanwhile, and overwrite themselves.
//!
//! Some servers also answer 400 to a wrong path or a missing parameter, which would make a dead letter of
//! every point. So an empty batch follows a point that is refused alone. If it gets the same answer, the
//! settings are at fault, and the point waits. Otherwise the point becomes a dead letter.
//!
//! A server may also take an empty batch and refuse every point. So after a long run of dead letters, the
//! test is a copy of the newest point instead, and the refused point waits until the server takes that copy.
//!
//! A 500 may concern the point or the server. A point that gets it alone moves behind the other suspects, and
//! travels alone from then on. It becomes a dead letter if it keeps failing although the server takes others.

use std::collections::{BTreeMap, VecDeque};

use super::batches::Batches;
use super::lanes::{Disposition, NumberedRecord, REFUSALS_MAX};
use super::outcome::{Cause, Failure, Outcome};

pub(super) struct Search {
    batches: Batches,
    /// The number of the first point in the last batch.
    first: u64,
    /// The refusal of that point alone, which the next request puts to the test.
    refusal: Option<Failure>,
    /// The number of points that the server has refused since it last took one.
    refused: usize,
    /// The number of batches that the server has taken, from either lane.
    taken: u64,
    /// The points that have got a 500 alone, by their numbers.
    strikes: BTreeMap<u64, Strikes>,
}

#[derive(Default)]
struct Strikes {
    count: u32,
    /// The value of [`Search::taken`] at the last one.
    taken: u64,
}

impl Search {
    pub(super) const NEW: Self = Self {
        batches: Batches::NEW,
        first: 0,
        refusal: None,
        refused: 0,
        taken: 0,
        strikes: BTreeMap::new(),
    };

    /// The first suspects are a batch of this many points.
    pub(super) fn begin(&mut self, points: usize) {
        self.batches.halve(points);
    }

    /// Returns the body of the next request.
    pub(super) fn form(&mut self, suspects: &VecDeque<NumberedRecord>) -> Vec<u8> {
        if self.refusal.is_some() {
            let newest = if self.refuses_all() { suspects.back() } else { None };
            return self.batches.form(&mut newest.into_iter());
        }
        self.first = suspects[0].0;
        if self.has_failed_alone(self.first) {
            return self.batches.form(&mut suspects.iter().take(1));
        }
        self.batches.form(&mut suspects.iter().take_while(|(number, _)| !self.strikes.contains_key(number)))
    }

    /// Judges the outcome of the last request.
    pub(super) fn judge(&mut self, outcome: Outcome) -> Disposition {
        if let Some(refusal) = self.refusal.take() {
            let disposition = if self.batches.sent() > 0 {
                self.judge_newest(refusal, outcome)
            } else {
                judge_empty(refusal, outcome)
            };
            self.refused += usize::from(matches!(disposition, Disposition::Dead(..)));
            return disposition;
        }
        let failure = match outcome {
            Outcome::Failed(failure) if failure.may_be_of_point() => failure,
            other => return self.batches.judge(other),
        };
        self.batches.halve(self.batches.sent());
        match failure.cause {
            _ if self.batches.sent() > 1 => Disposition::Again,
            Cause::Listed => Disposition::Dead(1, failure),
            Cause::Refused => {
                self.refusal = Some(failure);
                Disposition::Again
            }
            _ => self.strike(failure),
        }
    }

    pub(super) fn on_taken(&mut self) {
        self.taken += 1;
        self.refused = 0;
    }

    /// A point has left in any way, so a test would blame the next one.
    pub(super) fn forget(&mut self, number: u64) {
        self.strikes.remove(&number);
        if number == self.first {
            self.refusal = None;
        }
    }

    pub(super) fn has_failed_alone(&self, number: u64) -> bool {
        self.strikes.contains_key(&number)
    }

    pub(super) fn sent(&self) -> usize {
        self.batches.sent()
    }

    fn strike(&mut self, failure: Failure) -> Disposition {
        let strikes = self.strikes.entry(self.first).or_default();
        strikes.count = strikes.count.saturating_add(1);
        let takes_others = self.taken > strikes.taken;
        strikes.taken = self.taken;
        if strikes.count >= STRIKES_MAX && takes_others {
            Disposition::Dead(1, failure)
        } else {
            Disposition::Defer(failure)
        }
    }

    fn refuses_all(&self) -> bool {
        self.refused >= REFUSALS_MAX
    }

    fn judge_newest(&mut self, refusal: Failure, outcome: Outcome) -> Disposition {
        match outcome {
            Outcome::Taken => {
                self.refused = 0;
                Disposition::Dead(1, refusal)
            }
            Outcome::Failed(failure) if failure.cause.is_refusal() => Disposition::after_refusals(refusal),
            Outcome::Failed(failure) => Disposition::Wait(failure),
        }
    }
}

fn judge_empty(refusal: Failure, outcome: Outcome) -> Disposition {
    match outcome {
        Outcome::Failed(failure) if !failure.cause.is_refusal() => Disposition::Wait(failure),
        Outcome::Failed(failure) if is_alike(&failure.text, &refusal.text) => {
            Disposition::Wait(Failure { cause: Cause::Denied, status: None, ..failure })
        }
        // Some servers refuse an empty batch as such, in other words.
        Outcome::Failed(_) | Outcome::Taken => Disposition::Dead(1, refusal),
    }
}

/// Ignores digits, because an answer may name the client's port or the time.
fn is_alike(one: &str, other: &str) -> bool {
    let is_kept = |byte: &u8| !byte.is_ascii_digit();
    one.bytes().filter(is_kept).eq(other.bytes().filter(is_kept))
}

/// How often a point must get a 500 alone. Chosen: more than a server's bad moments explain.
const STRIKES_MAX: u32 = 5;
