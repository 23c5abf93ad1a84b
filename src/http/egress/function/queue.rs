//! Queues the committed records of an output to a function, and decides which of them each call gets.
//!
//! A failed call does not say which of its records is the cause. So its records become *suspects*, and each
//! further call gets the first half of the suspects that are left:
//!
//! ```text
//! 1 2 3 4 5 6 7 8   fails
//! 1 2 3 4           returns
//!         5 6       fails
//!         5         returns
//!           6       fails alone: a refusal makes it a dead letter, and any other failure is retried
//!             7 8 9 …
//! ```
//! Refused records tend to come in groups, and a search costs more the larger its first batch is. So each
//! refused record halves the size of the next batches, and each full batch that is accepted doubles it again.
//!
//! Invariant: the records of the running call are the first ones of the queue, as far as they are left.

use std::collections::VecDeque;

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::admin::failure::Failure;
use fogfun_core::connector::queue::shrink;
use fogfun_core::limits::Limit;

use super::pace::CallPacer;
use crate::egress::lanes::{REFUSALS_MAX, RETRY_BACKOFF};
use crate::egress::record::{NumberedRecord, QueuedRecord};

pub(super) struct DeliveryQueue {
    records: VecDeque<NumberedRecord>,
    /// The most records in the next call. It is less than `batch_max` only after refusals.
    batch: usize,
    batch_max: usize,
    running: Option<RunningCall>,
    /// The number of the last record in the last call that failed.
    last_suspect: Option<u64>,
    streak: Option<FailureStreak>,
    /// How many records the function has refused since it last accepted one, or `dlq add` removed one.
    refusals: usize,
    /// The time that `rate` leaves between two calls, and when the current such interval ends.
    spacing: Duration,
    spaced_until: Instant,
    pacer: CallPacer,
}

/// The connector's order to the host to call the function. The host replies with one [`DeliveryOutcome`].
#[derive(Clone, Debug, PartialEq)]
pub struct DeliveryCall {
    /// A JSON array with one object `{"key": …, "id": …, "value": …}` for each result.
    pub deliveries: Bytes,
}

/// The host's report to the connector on how a [`DeliveryCall`] ended.
#[derive(Clone, Debug, PartialEq)]
pub enum DeliveryOutcome {
    Returned,
    /// The function will never accept one of the results.
    Refused(Failure),
    /// The function has failed, or could not be called.
    Failed(Failure),
}

/// What the end of a call means for its records.
pub(super) enum CallEnd {
    Delivered(Vec<NumberedRecord>),
    /// The record becomes a dead letter, because of this error.
    Refused(NumberedRecord, Failure),
    /// The records wait for a retry, for this reason.
    Failed(String),
    /// There is nothing to report: the search for a refused record goes on, or the records were removed.
    Undecided,
}

#[derive(Clone, Copy)]
struct RunningCall {
    began: Instant,
    /// The number of its last record.
    last: u64,
}

/// The failed calls since a call last finished a record.
pub(super) struct FailureStreak {
    pub(super) since: Instant,
    /// Why the last call failed.
    pub(super) reason: String,
    /// The function's own part of `reason`.
    pub(super) failure: Failure,
    /// The number of the record that was alone in the last call.
    culprit: Option<u64>,
    /// How many of the calls had a single record. Only these lengthen the wait, so that a search is quick.
    single_failures: u32,
    retry_at: Instant,
}

impl DeliveryQueue {
    pub(super) fn new(batch_max: usize, spacing: Duration, pacer: CallPacer) -> Self {
        Self {
            records: VecDeque::new(),
            batch: batch_max,
            batch_max,
            running: None,
            last_suspect: None,
            streak: None,
            refusals: 0,
            spacing,
            spaced_until: Instant::MIN,
            pacer,
        }
    }

    /// Adds a record, which may wait for further ones until `due`.
    pub(super) fn push(&mut self, record: NumberedRecord, due: Instant) {
        self.records.push_back(record);
        self.pacer.call_by(due);
    }

    /// Lets the records in the queue wait for no further ones.
    pub(super) fn hurry(&mut self) {
        self.pacer.call_by(Instant::MIN);
    }

    /// When the next call may start. `None` while a call runs or no record waits.
    pub(super) fn next_start(&self) -> Option<Instant> {
        if self.running.is_some() || self.records.is_empty() {
            return None;
        }
        let retry_at = self.streak.as_ref().map_or(Instant::MIN, |streak| streak.retry_at);
        let gathered_at = if self.records.len() < self.batch { self.pacer.next_call() } else { Instant::MIN };
        Some(retry_at.max(self.spaced_until).max(gathered_at))
    }

    /// Starts a call, if one is due.
    pub(super) fn start(&mut self, now: Instant) -> Option<DeliveryCall> {
        if self.next_start()? > now {
            return None;
        }
        let count_max = match self.count_up_to(self.last_suspect) {
            0 => self.batch,
            suspects => suspects.div_ceil(2),
        };

        let mut json = Vec::new();
        for (number, record) in self.records.iter().take(count_max) {
            if !json.is_empty() && json.len() + record.body.len() > CALL_BYTES_MAX.get() {
                break;
            }
            json.push(if json.is_empty() { b'[' } else { b',' });
            record.write_delivery(&mut json);
            self.running = Some(RunningCall { began: now, last: *number });
        }
        json.push(b']');

        self.spaced_until = now + self.spacing;
        self.pacer.on_call(now, self.records.len() - self.in_call());
        Some(DeliveryCall { deliveries: json.into() })
    }

    /// Ends the running call.
    pub(super) fn end(&mut self, now: Instant, outcome: DeliveryOutcome) -> CallEnd {
        let Some(call) = self.running.take() else { unreachable!("the host reports each call once") };
        let count = self.count_up_to(Some(call.last));
        if count == 0 {
            return CallEnd::Undecided;
        }

        // The records that this call leaves in the queue have gathered already.
        if outcome != DeliveryOutcome::Returned {
            self.hurry();
        }

        let (introduction, error) = match outcome {
            DeliveryOutcome::Returned => {
                self.refusals = 0;
                if count >= self.batch {
                    self.batch = (2 * self.batch).min(self.batch_max);
                }
                return CallEnd::Delivered(self.finish(count));
            }
            DeliveryOutcome::Refused(_) if count > 1 => {
                self.last_suspect = Some(call.last);
                return CallEnd::Undecided;
            }
            DeliveryOutcome::Refused(error) if self.refusals < REFUSALS_MAX => {
                self.refusals += 1;
                self.batch = self.batch.div_ceil(2);
                return CallEnd::Refused(self.finish(1).remove(0), error);
            }
            // So many refusals suggest a mistake in the function, and the node keeps only so many dead
            // letters.
            DeliveryOutcome::Refused(error) => {
                (format!("the function has refused the last {REFUSALS_MAX} results, and the next too"), error)
            }
            DeliveryOutcome::Failed(error) => ("the call of the function failed".to_owned(), error),
        };
        let reason = format!("{introduction}: {error}");
        self.on_failure(now, call, count, reason.clone(), error);
        CallEnd::Failed(reason)
    }

    fn finish(&mut self, count: usize) -> Vec<NumberedRecord> {
        let finished = self.records.drain(..count).collect();
        shrink(&mut self.records);
        self.streak = None;
        finished
    }

    fn on_failure(
        &mut self,
        now: Instant,
        call: RunningCall,
        count: usize,
        reason: String,
        failure: Failure,
    ) {
        let is_single = count == 1;
        let earlier = self.streak.take();
        let since = earlier.as_ref().map_or(call.began, |streak| streak.since);
        let earlier_failures = earlier.map_or(0, |streak| streak.single_failures);
        let single_failures = earlier_failures.saturating_add(u32::from(is_single));
        let wait = if is_single { RETRY_BACKOFF.nth(single_failures) } else { RETRY_BACKOFF.first };

        let culprit = is_single.then_some(call.last);
        self.streak =
            Some(FailureStreak { since, reason, failure, culprit, single_failures, retry_at: now + wait });
        self.last_suspect = Some(call.last);
    }

    /// Removes the first record, if it was alone in the last call that failed. The operator thereby confirms
    /// the refusals so far, so that further ones become dead letters again.
    pub(super) fn take_culprit(&mut self) -> Option<NumberedRecord> {
        let culprit = self.take_first(self.streak.as_ref()?.culprit?)?;
        self.refusals = 0;
        Some(culprit)
    }

    /// Removes the first record, if it is alone in the running call.
    pub(super) fn take_hanging(&mut self) -> Option<NumberedRecord> {
        self.take_first(self.running?.last)
    }

    fn take_first(&mut self, number: u64) -> Option<NumberedRecord> {
        if self.records.front()?.0 == number { self.finish(1).pop() } else { None }
    }

    /// Removes the `chosen` records. The closure also learns whether the running call has the record.
    pub(super) fn remove(
        &mut self,
        now: Instant,
        chosen: &mut dyn FnMut(&QueuedRecord, CallMembership) -> bool,
    ) -> Vec<NumberedRecord> {
        let first = self.records.front().map(|(number, _)| *number);
        let running = self.running;
        let membership = |number: u64| match running {
            Some(call) if number <= call.last => CallMembership::InCall,
            _ => CallMembership::Waiting,
        };

        let mut records = Vec::from(std::mem::take(&mut self.records));
        let removed: Vec<_> =
            records.extract_if(.., |(number, record)| chosen(record, membership(*number))).collect();
        self.records = records.into();
        shrink(&mut self.records);

        if self.records.is_empty() {
            // Without records there is no further call that could clear the alarm.
            self.streak = None;
        } else if let Some(streak) = &mut self.streak
            && removed.first().map(|(number, _)| *number) == first
        {
            // The removed record may have been the cause.
            streak.retry_at = streak.retry_at.min(now + RETRY_BACKOFF.first);
        }
        removed
    }

    pub(super) fn running_since(&self) -> Option<Instant> {
        self.running.map(|call| call.began)
    }

    /// The number of records in the running call.
    pub(super) fn in_call(&self) -> usize {
        self.count_up_to(self.running.map(|call| call.last))
    }

    pub(super) fn streak(&self) -> Option<&FailureStreak> {
        self.streak.as_ref()
    }

    /// Whether records wait for a retry or for `rate`, and not only for the function.
    pub(super) fn is_held_up(&self) -> bool {
        self.streak.is_some() || self.spacing > Duration::MIN && !self.records.is_empty()
    }

    fn count_up_to(&self, last: Option<u64>) -> usize {
        last.map_or(0, |last| self.records.partition_point(|(number, _)| *number <= last))
    }
}

/// Whether the function is working on a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallMembership {
    InCall,
    Waiting,
}

/// A call takes no further result beyond this many bytes. The node and the function each hold a copy. It is
/// the default limit of a reply, so a proxy in front of replicas already passes that much.
const CALL_BYTES_MAX: Limit<usize> = Limit { real: 512 * 1024, tiny: 4 * 1024 };
