//! Distinguishes a bad message from a broken function, which fails for several addresses and succeeds for
//! none.
//!
//! A message becomes a dead letter only while the function succeeds for others, or no other message fails. A
//! run of bad messages also looks like a broken function. To keep such a run from blocking the function
//! forever, one message becomes a dead letter from time to time anyway. If the messages were at fault, a good
//! one then succeeds, and each message is judged individually again.

use embassy_time::{Duration, Instant};

/// The health of one function, inferred from its answers.
#[derive(Clone, Copy, Default, Debug)]
pub struct FunctionHealth {
    /// When a call last succeeded.
    answered: Option<Instant>,
    /// When the first call began that has failed since then, and the hash of its address.
    failed: Option<(Instant, u64)>,
    outage: Option<Outage>,
}

/// A period in which the function fails for all addresses.
#[derive(Clone, Copy, Debug)]
struct Outage {
    since: Instant,
    /// The earliest time at which another failing message may become a dead letter during this outage.
    grace_until: Instant,
}

impl FunctionHealth {
    /// Records a success. If the function had been failing for all addresses, returns for how long.
    pub fn answered(&mut self, now: Instant) -> Option<Duration> {
        self.answered = Some(now);
        self.failed = None;
        self.outage.take().map(|outage| now - outage.since)
    }

    /// Records a failed call that began at `began`. Returns for how long every call has failed, unless the
    /// first of them was for this address too.
    pub fn failed(&mut self, now: Instant, began: Instant, address_hash: u64) -> Option<Duration> {
        let began = self.answered.map_or(began, |answered| answered.max(began));
        let (since, first_hash) = *self.failed.get_or_insert((began, address_hash));
        (first_hash != address_hash).then(|| now - since)
    }

    /// Returns since when the function has been failing for all addresses, if it is.
    pub fn fails_since(&self) -> Option<Instant> {
        self.outage.map(|outage| outage.since)
    }

    /// Returns whether any call has succeeded since `moment`.
    pub fn has_answered_since(&self, moment: Instant) -> bool {
        self.answered.is_some_and(|answered| moment <= answered)
    }

    pub fn fails_for_all(&mut self, now: Instant) {
        self.outage(now);
    }

    /// Returns whether one message may become a dead letter now, although the function fails for all
    /// addresses. The first may after [`OUTAGE_GRACE`], and later ones at growing intervals.
    #[must_use]
    pub fn gives_one_up(&mut self, now: Instant) -> bool {
        let outage = self.outage(now);
        let is_due = outage.grace_until <= now;
        if is_due {
            outage.grace_until = now + OUTAGE_GRACE.max((now - outage.since) / 8);
        }
        is_due
    }

    fn outage(&mut self, now: Instant) -> &mut Outage {
        self.outage.get_or_insert(Outage { since: now, grace_until: now + OUTAGE_GRACE })
    }
}

/// How long a function may fail for all addresses before one of its messages becomes a dead letter (chosen:
/// longer than a restart or a quick fix).
pub const OUTAGE_GRACE: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_that_is_broken_for_a_weekend_costs_few_messages_and_for_a_moment_none() {
        let mut health = FunctionHealth::default();
        let given_up = |health: &mut FunctionHealth, seconds: std::ops::Range<u64>| {
            seconds.filter(|&second| health.gives_one_up(Instant::from_secs(second))).count()
        };
        assert_eq!(given_up(&mut health, 100..130), 0);
        assert_eq!(given_up(&mut health, 130..300), 6);
        assert!(given_up(&mut health, 300..200_000) < 100);
        assert_eq!(health.answered(Instant::from_secs(200_100)), Some(Duration::from_secs(200_000)));
        assert!(health.has_answered_since(Instant::from_secs(200_100)));
        assert!(!health.has_answered_since(Instant::from_secs(200_101)));
        assert_eq!(given_up(&mut health, 200_200..200_230), 0);
    }
}
