//! Sizes the batches of InfluxDB points. A failed request may halve the next batch, and a success doubles it.

use fogfun_core::limits::Limit;

use super::lanes::RecordDisposition;
use super::outcome::{FailureCause, RequestOutcome};
use super::record::NumberedRecord;

pub(super) struct AdaptiveBatcher {
    points_max: usize,
    /// The number of points in the last request.
    sent: usize,
}

impl AdaptiveBatcher {
    pub(super) const NEW: Self = Self { points_max: POINTS_MAX, sent: 0 };

    /// Returns the body of the next request, which contains as many of the leading `points` as fit.
    pub(super) fn form(&mut self, points: &mut dyn Iterator<Item = &NumberedRecord>) -> Vec<u8> {
        self.sent = 0;
        let mut body = Vec::new();
        for (_, point) in points.take(self.points_max) {
            if self.sent > 0 && body.len() + point.body.len() > BYTES_MAX.get() {
                break;
            }
            body.extend_from_slice(&point.body);
            self.sent += 1;
        }
        body
    }

    /// Decides what happens to the last batch, and adjusts the batch size. Must not be called for a failure
    /// that suggests a bad point.
    pub(super) fn judge(&mut self, outcome: RequestOutcome) -> RecordDisposition {
        let RequestOutcome::Failed(failure) = outcome else {
            self.points_max = (2 * self.points_max).min(POINTS_MAX);
            return RecordDisposition::Taken(self.sent);
        };
        match failure.cause {
            FailureCause::Unfit => return RecordDisposition::Dead(self.sent, failure),
            // Halve the batch, because a slow link or a gateway may have timed out on this many points.
            FailureCause::Unanswered | FailureCause::Failing => self.halve(self.sent),
            _ => {}
        }
        RecordDisposition::Wait(failure)
    }

    /// Limits the next batch to half of this many points.
    pub(super) fn halve(&mut self, points: usize) {
        self.points_max = points.div_ceil(2).max(1);
    }

    pub(super) fn sent(&self) -> usize {
        self.sent
    }
}

/// The most points in a request. InfluxDB's documentation recommends 5,000.
const POINTS_MAX: usize = 5_000;
/// The largest body, in bytes, unless it contains a single point. Chosen: half of what nginx accepts by
/// default.
const BYTES_MAX: Limit<usize> = Limit { real: 512 * 1024, tiny: 4 * 1024 };
