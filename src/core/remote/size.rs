//! Adapts the size of batches to the limits on a response's size and on a call's time.
//!
//! | limit | scope | shrinks | grows |
//! |---|---|---|---|
//! | [`BatchSizeEstimator`] | function | by half at an oversized response | by 1/16 after a run that fits |
//! | [`AdaptiveBatchSize`] | address | to what the last call's speed allows | up to eightfold per call |
//! | [`BatchSplit`] | the messages of a failed batch | to what the failure demands | when they are consumed |

use std::time::Duration;

/// Estimates how many messages a batch may have so that its response stays within the size limit.
#[derive(Clone, Copy, Debug)]
pub struct BatchSizeEstimator {
    most: u32,
    now: u32,
    /// How many batches in a row had the current maximum size and a response within the size limit.
    fitting: u32,
}

impl BatchSizeEstimator {
    /// Starts at `most`, which is also the upper limit.
    pub fn new(most: u32) -> Self {
        Self { most, now: most, fitting: 0 }
    }

    /// Returns how many messages the next request may have, at least one.
    pub fn now(&self) -> u32 {
        self.now
    }

    /// Records that the response to a batch of this size was too large.
    pub fn too_long(&mut self, messages: u32) {
        self.now = self.now.min(messages / 2).max(1);
        self.fitting = 0;
    }

    /// Records that the response to a batch of this size was within the size limit.
    pub fn fits(&mut self, messages: u32) {
        if messages < self.now || self.now == self.most {
            return;
        }
        self.fitting += 1;
        if self.fitting == FITTING_TO_GROW {
            self.now = (self.now + self.now.div_ceil(16)).min(self.most);
            self.fitting = 0;
        }
    }
}

/// How many messages of one address fit into a call that finishes well within its timeout. It is tracked per
/// address, because the ids of one function may differ in speed.
#[derive(Clone, Copy, Debug)]
pub struct AdaptiveBatchSize(u16);

/// An address whose speed is unknown sends one message.
impl Default for AdaptiveBatchSize {
    fn default() -> Self {
        Self(1)
    }
}

impl AdaptiveBatchSize {
    pub fn now(self) -> u32 {
        self.0.into()
    }

    /// Records the time that a successful call with this many messages took.
    pub fn measured(&mut self, messages: u32, took_us: u64, timeout: Duration) {
        let aim_us = u64::try_from((timeout / 4).min(AIM_MAX).as_micros()).unwrap_or(u64::MAX);
        let in_time = u64::from(messages) * aim_us / took_us.max(1);
        let tried = (u64::from(messages) * GROWTH).max(self.0.into());
        self.0 = u16::try_from(in_time.min(tried).max(1)).unwrap_or(u16::MAX);
    }
}

/// After a batch has failed, makes the worker resend its messages in smaller batches.
#[derive(Clone, Copy, Default, Debug)]
pub struct BatchSplit {
    /// How many messages of the failed batch remain to be sent in smaller batches.
    left: u32,
    size: u32,
}

impl BatchSplit {
    /// Returns how many messages the next request may have, or `None` if no split is in force.
    pub fn now(self) -> Option<u32> {
        (self.left > 0).then_some(self.size)
    }

    /// Limits batches to `size` until the next `messages` messages are consumed. If an earlier split covers
    /// more messages, the new size applies to those too.
    pub fn begin(&mut self, messages: u32, size: u32) {
        *self = Self { left: self.left.max(messages), size };
    }

    pub fn consumed(&mut self, messages: u32) {
        self.left = self.left.saturating_sub(messages);
    }
}

/// A call should take a quarter of its timeout, and at most this long. Chosen: a batch's results appear only
/// at its end, and `status` reports a call that takes 10 s.
const AIM_MAX: Duration = Duration::from_secs(5);
/// The largest factor by which the batch size grows per call, because one quick message says little about the
/// next thousand. Chosen: the fifth call may have 1,000 messages.
const GROWTH: u64 = 8;
/// After this many full batches in a row whose replies fit the size limit, the batch size grows. Chosen: the
/// retries then waste one invocation in sixteen if only single messages fit, and far fewer otherwise.
const FITTING_TO_GROW: u32 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_takes_a_quarter_of_the_timeout_and_at_most_five_seconds() {
        let sizes = |message_us: u64, timeout_s| {
            let mut size = AdaptiveBatchSize::default();
            [(); 5].map(|()| {
                size.measured(size.now(), u64::from(size.now()) * message_us, Duration::from_secs(timeout_s));
                size.now()
            })
        };
        assert_eq!(sizes(0, 120), [8, 64, 512, 4_096, 32_768]);
        assert_eq!(sizes(500_000, 120), [8, 10, 10, 10, 10]);
        assert_eq!(sizes(100_000, 2), [5; 5]);
        assert_eq!(sizes(1_900_000, 2), [1; 5]);
    }

    #[test]
    fn few_runs_are_in_vain_and_what_fits_again_is_used_again() {
        for fits in [1, 7, 100, 999] {
            let mut size = BatchSizeEstimator::new(1_000);
            let mut done = 0;
            let mut in_vain = 0;
            while done < 1_000_000 {
                if size.now() <= fits {
                    done += size.now();
                    size.fits(size.now());
                } else {
                    in_vain += size.now();
                    size.too_long(size.now());
                }
            }
            assert!(in_vain < 100_000, "{fits}: {in_vain}");
            for _ in 0..100_000 {
                size.fits(size.now());
            }
            assert_eq!(size.now(), 1_000);
        }
    }
}
