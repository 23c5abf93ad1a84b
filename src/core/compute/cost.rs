//! Estimates how long a function's invocation takes, and whether a helper process pays off for it.

/// A moving average of the time that a function's invocations take.
#[derive(Clone, Copy, Default, Debug)]
pub struct InvocationCost {
    /// The average in microseconds, times [`WINDOW`].
    sum_us: u64,
    samples: u64,
    is_high: bool,
}

impl InvocationCost {
    pub fn observe(&mut self, took_us: u64) {
        // Caps the sample, so that one invocation during which the process was suspended cannot make the
        // function count as slow.
        let took_us = took_us.min(OFFLOAD_THRESHOLD_US * WINDOW / 2 + 4 * self.average_us());
        self.sum_us = (self.sum_us - self.sum_us.div_ceil(WINDOW)).saturating_add(took_us);
        self.samples += 1;
        self.is_high =
            self.average_us() >= if self.is_high { OFFLOAD_THRESHOLD_US / 2 } else { OFFLOAD_THRESHOLD_US };
    }

    /// Whether the function is slow enough for a helper process: its average time has reached
    /// [`OFFLOAD_THRESHOLD_US`], and has not fallen below half of it since.
    pub fn is_high(&self) -> bool {
        self.is_high
    }

    /// The average, once there are enough samples to report it.
    pub fn measured_us(&self) -> Option<u64> {
        (self.samples >= 3 * WINDOW).then(|| self.average_us())
    }

    /// How many messages a helper process is likely to handle within [`BATCH_US`].
    pub fn batch(&self) -> usize {
        usize::try_from(BATCH_US / self.average_us().max(1))
            .unwrap_or(usize::MAX)
            .clamp(1, BATCH_MESSAGES_MAX)
    }

    fn average_us(&self) -> u64 {
        self.sum_us / WINDOW
    }
}

/// `--compute auto` runs a function in helper processes if an invocation takes at least this many
/// microseconds (chosen with benches/compute.rs).
pub const OFFLOAD_THRESHOLD_US: u64 = 250;
/// A helper process stops working on a batch after this time, and leaves the remaining messages for a later
/// call, so that one address's backlog does not delay other addresses.
pub const BATCH_US: u64 = 10_000;
/// The most messages in one call.
const BATCH_MESSAGES_MAX: usize = 64;
/// About this many recent invocations make up the average.
const WINDOW: u64 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    fn after(mut cost: InvocationCost, count: usize, took_us: u64) -> InvocationCost {
        (0..count).for_each(|_| cost.observe(took_us));
        cost
    }

    #[test]
    fn the_line_is_crossed_both_ways_but_not_by_one_outlier() {
        let cheap = after(InvocationCost::default(), 200, 20);
        assert_eq!((cheap.is_high(), cheap.batch()), (false, BATCH_MESSAGES_MAX));
        assert!(!after(cheap, 1, 5_000_000).is_high());
        assert!(after(cheap, 2, 5_000_000).is_high());
        let dear = after(cheap, 300, 1_000);
        assert_eq!((dear.is_high(), dear.batch()), (true, 10));
        assert!(dear.measured_us().is_some_and(|us| (990..=1_000).contains(&us)), "{dear:?}");
        assert!(
            after(dear, 300, OFFLOAD_THRESHOLD_US * 3 / 4).is_high()
                && !after(cheap, 300, OFFLOAD_THRESHOLD_US * 3 / 4).is_high()
        );
        assert!(!after(dear, 100, 20).is_high());
    }
}
