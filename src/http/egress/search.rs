//! Finds the bad InfluxDB points of a refused batch, in a separate queue so that newer points are not held
//! up.
//!
//! Servers refuse a whole request because of one bad point, and have no common format to say which one. So
//! the points of such a batch become *suspects*, and each further refusal halves their batch. Good points may
//! be sent twice during the search, which is harmless because they overwrite themselves.
//!
//! Some servers also answer 400 to a wrong path or a missing parameter, which would make a dead letter of
//! every point. So when a single point is refused, the egress sends an empty batch as a test. If the test
//! gets the same answer, the settings are at fault, and the point waits. Otherwise the point becomes a dead
//! letter.
//!
//! A server may also accept an empty batch and refuse every point. So after many dead letters in a row, the
//! test request has a copy of the newest point instead of no point, and the refused point waits until the
//! server accepts that copy.
//!
//! A 500 may concern the point or the server. If a request with a single point gets a 500, that point moves
//! behind the other suspects, and is sent alone from then on. It becomes a dead letter if it keeps failing
//! while the server accepts other points.

use std::collections::{BTreeMap, VecDeque};

use super::batches::AdaptiveBatcher;
use super::lanes::{REFUSALS_MAX, RecordDisposition};
use super::outcome::{FailureCause, RequestFailure, RequestOutcome};
use super::record::NumberedRecord;

pub(super) struct BadPointSearch {
    batches: AdaptiveBatcher,
    /// The outbox number of the first point in the last batch that was sent.
    first: u64,
    /// Set if the server refused a batch with only the point `first`. The next request tests whether the
    /// point or the egress's settings caused the refusal.
    refusal: Option<RequestFailure>,
    /// The number of points that the server has refused since it last accepted one.
    refused: usize,
    /// The number of batches that the server has accepted, both ordinary ones and those of the search.
    taken: u64,
    /// The points that got a 500 when they were sent alone, by their outbox numbers.
    strikes: BTreeMap<u64, PointFailures>,
}

#[derive(Default)]
struct PointFailures {
    count: u32,
    /// The number of accepted batches ([`BadPointSearch::taken`]) when this point last got the status 500.
    taken: u64,
}

impl BadPointSearch {
    pub(super) const NEW: Self = Self {
        batches: AdaptiveBatcher::NEW,
        first: 0,
        refusal: None,
        refused: 0,
        taken: 0,
        strikes: BTreeMap::new(),
    };

    /// Starts a search after a batch of this many points failed.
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
    pub(super) fn judge(&mut self, outcome: RequestOutcome) -> RecordDisposition {
        if let Some(refusal) = self.refusal.take() {
            let disposition = if self.batches.sent() > 0 {
                self.judge_newest(refusal, outcome)
            } else {
                judge_empty(refusal, outcome)
            };
            self.refused += usize::from(matches!(disposition, RecordDisposition::Dead(..)));
            return disposition;
        }
        let failure = match outcome {
            RequestOutcome::Failed(failure) if failure.may_be_of_point() => failure,
            other => return self.batches.judge(other),
        };
        self.batches.halve(self.batches.sent());
        match failure.cause {
            _ if self.batches.sent() > 1 => RecordDisposition::Again,
            FailureCause::Listed => RecordDisposition::Dead(1, failure),
            FailureCause::Refused => {
                self.refusal = Some(failure);
                RecordDisposition::Again
            }
            _ => self.strike(failure),
        }
    }

    pub(super) fn on_taken(&mut self) {
        self.taken += 1;
        self.refused = 0;
    }

    /// Forgets a point that was delivered or given up. Cancels the test request that is due after its
    /// refusal, which would otherwise blame the next point.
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

    fn strike(&mut self, failure: RequestFailure) -> RecordDisposition {
        let strikes = self.strikes.entry(self.first).or_default();
        strikes.count = strikes.count.saturating_add(1);
        let takes_others = self.taken > strikes.taken;
        strikes.taken = self.taken;
        if strikes.count >= STRIKES_MAX && takes_others {
            RecordDisposition::Dead(1, failure)
        } else {
            RecordDisposition::Defer(failure)
        }
    }

    fn refuses_all(&self) -> bool {
        self.refused >= REFUSALS_MAX
    }

    fn judge_newest(&mut self, refusal: RequestFailure, outcome: RequestOutcome) -> RecordDisposition {
        match outcome {
            RequestOutcome::Taken => {
                self.refused = 0;
                RecordDisposition::Dead(1, refusal)
            }
            RequestOutcome::Failed(failure) if failure.cause.is_refusal() => {
                RecordDisposition::after_refusals(refusal)
            }
            RequestOutcome::Failed(failure) => RecordDisposition::Wait(failure),
        }
    }
}

fn judge_empty(refusal: RequestFailure, outcome: RequestOutcome) -> RecordDisposition {
    match outcome {
        RequestOutcome::Failed(failure) if !failure.cause.is_refusal() => RecordDisposition::Wait(failure),
        RequestOutcome::Failed(failure) if is_alike(&failure.text, &refusal.text) => {
            RecordDisposition::Wait(RequestFailure { cause: FailureCause::Denied, status: None, ..failure })
        }
        // Some servers refuse every empty batch, but with a different error text.
        RequestOutcome::Failed(_) | RequestOutcome::Taken => RecordDisposition::Dead(1, refusal),
    }
}

/// Ignores digits, because an answer may name the client's port or the time.
fn is_alike(one: &str, other: &str) -> bool {
    let is_kept = |byte: &u8| !byte.is_ascii_digit();
    one.bytes().filter(is_kept).eq(other.bytes().filter(is_kept))
}

/// How many times a point that is sent alone must get a 500 before it can become a dead letter. Chosen: more
/// than a brief server fault explains.
const STRIKES_MAX: u32 = 5;
