//! The waits between the attempts at something that keeps failing.
//!
//! [`Backoff`] is the schedule. Its caller keeps the number of failures or the previous wait, and adds jitter
//! if it needs any. [`DecorrelatedBackoff`] draws each wait at random between the schedule's bounds.

use embassy_time::Duration;

/// Exponential backoff: the wait begins at `first`, and doubles with each failure up to `max`.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first: Duration,
    pub max: Duration,
}

impl Backoff {
    pub const fn millis(first: u64, max: u64) -> Self {
        Self { first: Duration::from_millis(first), max: Duration::from_millis(max) }
    }

    pub fn configured(first: std::time::Duration, max: std::time::Duration) -> Self {
        Self { first: ticks(first), max: ticks(max) }
    }

    /// The wait after this many failures in a row.
    pub fn nth(self, failures: u32) -> Duration {
        let factor = 2_u64.saturating_pow(failures.saturating_sub(1));
        Duration::from_ticks(self.first.as_ticks().saturating_mul(factor)).min(self.max)
    }

    /// An upper bound for the sum of the waits between this many attempts.
    pub fn total(self, attempts: u32) -> Duration {
        let uncapped = Self { max: YEAR, ..self }.nth(attempts);
        let capped = self.max.as_ticks().saturating_mul(u64::from(attempts));
        uncapped.min(Duration::from_ticks(capped))
    }

    /// The wait that follows `previous`.
    pub fn after(self, previous: Duration) -> Duration {
        (previous * 2).min(self.max)
    }

    pub fn decorrelated(self, seed: u64) -> DecorrelatedBackoff {
        DecorrelatedBackoff { bounds: self, random: fastrand::Rng::with_seed(seed), previous: self.first }
    }
}

/// Converts a configured wait to the `Duration` type of the state machines. It is capped at a year, so no
/// instant overflows.
pub fn ticks(wait: std::time::Duration) -> Duration {
    Duration::try_from(wait).map_or(YEAR, |wait| wait.min(YEAR))
}

/// Backoff with decorrelated jitter: each pause is drawn between `first` and three times the previous pause,
/// and capped at `max`. Clients that failed together therefore return at different times.
#[derive(Debug)]
pub struct DecorrelatedBackoff {
    bounds: Backoff,
    random: fastrand::Rng,
    previous: Duration,
}

impl DecorrelatedBackoff {
    pub fn pause(&mut self) -> Duration {
        let low = self.bounds.first.as_micros();
        let high = (self.previous.as_micros() * 3).max(low + 1);
        self.previous = Duration::from_micros(self.random.u64(low..high)).min(self.bounds.max);
        self.previous
    }

    /// Returns to short pauses after a success.
    pub fn reset(&mut self) {
        self.previous = self.bounds.first;
    }
}

pub const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::millis(100, 30_000);

    #[test]
    fn waits_double_up_to_the_cap() {
        let waits = [0, 1, 2, 9, 10, u32::MAX].map(|failures| BACKOFF.nth(failures).as_millis());
        assert_eq!(waits, [100, 100, 200, 25_600, 30_000, 30_000]);
        assert!((1..100).all(|failures| BACKOFF.after(BACKOFF.nth(failures)) == BACKOFF.nth(failures + 1)));
    }

    #[test]
    fn no_configured_time_overflows() {
        assert_eq!(Backoff::configured(std::time::Duration::MAX, std::time::Duration::MAX).nth(99), YEAR);
    }

    #[test]
    fn random_pauses_grow_to_the_cap_and_repeat_from_a_seed() {
        let pauses = |seed| {
            let mut backoff = BACKOFF.decorrelated(seed);
            (0..50).map(|_| backoff.pause()).collect::<Vec<_>>()
        };
        assert_eq!(pauses(1), pauses(1));
        assert_ne!(pauses(1), pauses(2));
        assert!(pauses(1).iter().all(|pause| (BACKOFF.first..=BACKOFF.max).contains(pause)));
        assert!(pauses(1)[20..].iter().any(|pause| *pause > BACKOFF.max / 4));
    }
}
