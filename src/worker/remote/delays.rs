//! Stops deferring the commit of an epoch when a slow call delays a message.
//!
//! The effects of a message that a slow call holds up are unknown. It may cancel a timer or cause a result,
//! so a crash must not lose it merely because its function is slow or away.

use embassy_time::{Duration, Instant};

use super::RemoteCalls;
use crate::epochs::EpochTracker;
use crate::instances::Instances;

impl RemoteCalls {
    /// Checks for slow calls at intervals, but only while there are calls and the epoch's commit may be
    /// deferred.
    pub(crate) fn watch_delays(&mut self, now: Instant, instances: &Instances, epochs: &mut EpochTracker) {
        if self.calls.is_empty() || !epochs.is_deferrable() {
            self.delay_check = None;
        } else if self.delay_check.take_if(|due| *due <= now).is_some() && self.delays_message(now, instances)
        {
            epochs.mark_dirty(now);
        } else {
            self.delay_check.get_or_insert(now + DELAY_MAX);
        }
    }

    fn delays_message(&self, now: Instant, instances: &Instances) -> bool {
        let mut slow = self.calls.iter().filter(|(_, batch)| now >= batch.began + DELAY_MAX);
        slow.any(|(index, _)| instances.has_unstored_message(index))
    }
}

/// The age at which a call counts as slow, and the time between two checks. Chosen: an ordinary function on a
/// busy board answers sooner, so its commits are still deferred to reduce SD card wear.
const DELAY_MAX: Duration = Duration::from_millis(100);
