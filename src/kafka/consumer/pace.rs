//! Leaves a backlog in Kafka while the functions are busy with what the worker already has.
//!
//! Otherwise the ingress fills the worker's memory, and the worker copies the rest of the topic to storage.
//! Copying is needed only if a function is stuck, so that the records for other functions can overtake its
//! records.
//!
//! Topics take [turns](TopicScheduler), so that a slow function's backlog in one topic does not hold up the
//! others.

use embassy_time::{Duration, Instant};

/// Holds the ingress back while too many messages wait for the worker's functions.
///
/// Each such pause that lasts for [`HOLD_MAX`] doubles the number of messages that may wait beyond
/// [`WAITING_MAX`]. So a function that stalls briefly costs little memory, and one that is stuck delays the
/// others by only a few pauses.
#[derive(Default)]
pub(super) struct IngressThrottle {
    /// The number of messages that may wait beyond [`WAITING_MAX`].
    extra: u64,
    held_until: Option<Instant>,
}

impl IngressThrottle {
    /// Pauses or resumes the ingress, given the number of messages that wait for the worker's functions.
    pub(super) fn update(&mut self, now: Instant, waiting: u64) {
        let Some(beyond) = waiting.checked_sub(WAITING_MAX) else {
            *self = Self::default();
            return;
        };
        let raised = 2 * beyond + EXTRA_STEP;
        self.extra = self.extra.min(raised);
        if beyond < self.extra {
            if self.held_until.take().is_some() {
                self.extra = self.extra.saturating_sub(EXTRA_DECAY);
            }
        } else if now >= *self.held_until.get_or_insert(now + HOLD_MAX) {
            *self = Self { extra: raised, held_until: None };
        }
    }

    pub(super) fn held_until(&self) -> Option<Instant> {
        self.held_until
    }
}

/// Shares the ingress's time between its topics, which are known by their positions in the module.
///
/// If a topic's records held the ingress back for some time, the other topics have priority for the same
/// length of time.
pub(super) struct TopicScheduler {
    /// For each topic, the time at which it is due again. The topic with the earliest time passes its records
    /// to the worker next.
    due: Vec<Instant>,
    /// The index of the topic whose records were last passed to the worker, and when.
    last: Option<(usize, Instant)>,
}

impl TopicScheduler {
    pub(super) fn new(topics: usize) -> Self {
        Self { due: vec![Instant::MIN; topics], last: None }
    }

    /// Chooses which of the `waiting` topics passes records to the worker next, and returns its position
    /// among them. Call it as soon as the ingress is not paused, even if no topic waits, since it times the
    /// previous topic's turn.
    pub(super) fn take(&mut self, now: Instant, waiting: impl Iterator<Item = usize>) -> Option<usize> {
        if let Some((topic, since)) = self.last.take() {
            self.due[topic] = now + now.saturating_duration_since(since);
        }
        let (position, topic) = waiting.enumerate().min_by_key(|(_, topic)| self.due[*topic])?;
        self.last = Some((topic, now));
        Some(position)
    }
}

/// The number of waiting messages at which the ingress is held back. This many small messages use 4.5 MiB,
/// and as much again in the store. A lower limit would make the batches of remote calls smaller.
const WAITING_MAX: u64 = 8_000;
/// If the ingress has been paused for `HOLD_MAX`, at least this many more messages may wait for the
/// functions.
const EXTRA_STEP: u64 = 1_000;
/// How much the allowance `extra` shrinks when a pause of the ingress ends before its timeout: about a tenth
/// of the small records that are passed to the worker at a time.
const EXTRA_DECAY: u64 = 8;
/// The longest pause of the ingress. If the functions have not made room by then, they count as stuck, and
/// more messages may wait.
const HOLD_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_mailboxes_hold_the_ingress_back_unless_they_stay_full() {
        let mut pace = IngressThrottle::default();
        let full = WAITING_MAX;
        let steps = [
            (0, full - 1),
            (0, full),
            (999, full),
            (999, 0),
            (1_500, full),
            (2_500, full),
            (9_000, full),
            (9_000, 0),
            (9_000, full),
        ];
        let held = steps.map(|(ms, waiting)| {
            pace.update(Instant::from_millis(ms), waiting);
            pace.held_until().is_some()
        });
        assert_eq!(held, [false, true, true, false, true, false, false, false, true]);
    }

    /// Reads an endless topic for functions that handle `handled(ms)` messages in each millisecond. Returns
    /// the number of waiting messages at each, until the intake would close at a million.
    fn waiting_by_ms(duration_ms: u64, handled: impl Fn(u64) -> u64) -> Vec<u64> {
        let mut pace = IngressThrottle::default();
        let mut waiting = 0_u64;
        let step = |ms| {
            waiting = waiting.saturating_sub(handled(ms));
            loop {
                pace.update(Instant::from_millis(ms), waiting);
                if pace.held_until().is_some() || waiting >= 1_000_000 {
                    break waiting;
                }
                waiting += SLICE;
            }
        };
        (0..duration_ms).map(step).collect()
    }

    const SLICE: u64 = 80;

    #[test]
    fn a_pause_of_the_functions_leaves_the_backlog_in_kafka() {
        let waiting = waiting_by_ms(10_000, |ms| if (1_000..2_500).contains(&ms) { 0 } else { 10 });
        assert!(waiting.iter().all(|count| *count < WAITING_MAX + 2 * EXTRA_STEP));
        assert!(waiting[9_999] <= WAITING_MAX + SLICE);
    }

    #[test]
    fn a_million_messages_for_a_stuck_function_delay_the_records_behind_them_by_ten_holds() {
        assert!(waiting_by_ms(10_001, |_| 0)[10_000] >= 1_000_000);
    }

    #[test]
    fn a_slow_topic_and_a_fast_one_get_the_same_time_however_many_partitions_they_have() {
        let mut turns = TopicScheduler::new(2);
        let mut now = Instant::MIN;
        let mut used_ms = [0, 0];
        let waiting = [0, 0, 0, 1];
        let slice_ms = [500, 10];
        while now < Instant::from_secs(10) {
            let topic = waiting[turns.take(now, waiting.into_iter()).unwrap()];
            used_ms[topic] += slice_ms[topic];
            now += Duration::from_millis(slice_ms[topic]);
        }
        assert!(used_ms.iter().all(|ms| (4_500..=5_500).contains(ms)), "{used_ms:?}");
    }
}
