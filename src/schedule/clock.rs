//! The time that schedules use: the host's last reading of the wall clock, and whether it is trusted.

use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::{ClockSyncStatus, WallClock};

/// Which clocks the module trusts: the key `clock`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockTrust {
    /// Trusts the wall clock if there is any evidence that it is right, such as NTP or a hardware clock.
    Auto,
    Synchronised,
    Always,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct WallClockState {
    reading: WallClock,
    pub(super) is_trusted: bool,
    /// The Unix time since which the clock has been trusted, or untrusted, as it is now. Earlier ticks count
    /// as missed.
    pub(super) since_ms: u64,
}

impl WallClockState {
    /// Applies a new reading of the wall clock. An untrusted reading is raised to at least the time of the
    /// clock `before`, or to `reached_ms` if there is none.
    pub(super) fn follow(
        before: Option<Self>,
        mut reading: WallClock,
        trust: ClockTrust,
        reached_ms: u64,
    ) -> Self {
        let is_trusted = reading.unix_ms >= EARLIEST_MS
            && match reading.source {
                ClockSyncStatus::Synchronised | ClockSyncStatus::OnceSynchronised => true,
                ClockSyncStatus::Battery | ClockSyncStatus::Host => trust != ClockTrust::Synchronised,
                ClockSyncStatus::Guess => trust == ClockTrust::Always,
            };
        if !is_trusted {
            let reached_ms = before.map_or(reached_ms, |before| before.unix_ms(reading.at));
            reading.unix_ms = reading.unix_ms.max(reached_ms);
        }
        let same = before.filter(|before| before.is_trusted == is_trusted);
        let since_ms = same.map_or(reading.unix_ms, |same| same.since_ms.min(reading.unix_ms));
        Self { reading, is_trusted, since_ms }
    }

    pub(super) fn unix_ms(self, now: Instant) -> u64 {
        self.reading.unix_ms + now.saturating_duration_since(self.reading.at).as_millis()
    }

    pub(super) fn last_reading_ms(self) -> u64 {
        self.reading.unix_ms
    }

    /// The runtime time at which the clock shows `unix_ms`.
    pub(super) fn instant(self, unix_ms: u64) -> Instant {
        self.reading.at + Duration::from_millis(unix_ms.saturating_sub(self.reading.unix_ms))
    }

    /// The runtime time at which the clock showed `unix_ms`, in milliseconds. It may be negative.
    pub(super) fn runtime_ms(self, unix_ms: u64) -> i64 {
        let ahead_ms = unix_ms.cast_signed() - self.reading.unix_ms.cast_signed();
        self.reading.at.as_millis().cast_signed() + ahead_ms
    }

    /// For `status`: why the clock is trusted, or that it is not.
    pub(super) fn describe(self) -> &'static str {
        match self.reading.source {
            _ if !self.is_trusted => "not synchronised: time-of-day schedules wait",
            ClockSyncStatus::Synchronised => "synchronised",
            ClockSyncStatus::OnceSynchronised => "synchronised earlier, and running since",
            ClockSyncStatus::Battery => "not synchronised, but kept by a battery",
            ClockSyncStatus::Host => {
                "never reported as synchronised on this machine, but assumed to be right"
            }
            ClockSyncStatus::Guess => "not synchronised, but module.yaml trusts it",
        }
    }
}

/// The beginning of 2026. A clock that shows an earlier time was never set.
pub const EARLIEST_MS: u64 = 1_767_225_600_000;
