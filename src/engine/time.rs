//! Decides from which value runtime time, the node's own monotonic clock, continues when a node starts.
//!
//! Runtime time is set once, before the node runs, and then follows the kernel's boot clock. So a duration
//! that begins while the node runs is independent of the wall clock. The best clock that is available at
//! startup decides how much of the time since the log's last frame counts:
//!
//! | the start knows | runtime time continues |
//! |---|---|
//! | a clock that ran on: the kernel's within one boot, or another board's | by that clock |
//! | a synchronised wall clock, and the last frame has a proven pair | by the wall clock |
//! | neither | where it stopped |
//!
//! If the node starts without either clock, the wall clock may be synchronised later. The node then tells the
//! workers the [downtime](downtime_ms), and they subtract it from the durations that began before the start.
//!
//! **Invariant.** A frame has a proven pair (runtime time and synchronised Unix time, read together) only if
//! the process that wrote the frame read that pair. With an older pair, a later start would subtract a
//! downtime from durations that began after that downtime. So a node that writes a frame, and ends before its
//! clock is synchronised, [loses the downtime](StartupClocks::has_lost_downtime).

use embassy_time::Instant;
use fogfun_core::state::epoch::EpochTimestamp;

/// The clock readings that are available when a node starts, apart from the time stamp in the log.
#[derive(Clone, Copy, Debug, Default)]
pub struct StartupClocks {
    /// The current runtime time, according to a clock that kept running while the node was down.
    pub continued: Option<Instant>,
    /// A value that the node's own clock (runtime time) had reached before a reboot, in milliseconds; 0 if
    /// none is known.
    pub reached_ms: u64,
    /// The Unix time in milliseconds, if the kernel reports its clock as synchronised.
    pub wall_ms: Option<u64>,
    /// The proven pair from which the previous start had yet to compute its downtime.
    pub awaited: Option<(u64, u64)>,
    /// Whether an earlier run on this data directory is known to have had a synchronised clock.
    pub was_synchronised: bool,
}

impl StartupClocks {
    /// Returns the runtime time at which the node resumes, and sets the last frame's `stamp` to it. The stamp
    /// keeps its wall-clock reading (`proven`) only if the downtime is unknown and must be computed later.
    pub fn resume(self, stamp: &mut EpochTimestamp) -> Instant {
        let stopped_ms = stamp.runtime_ms.max(self.reached_ms);
        let now = match (self.continued, self.wall_ms.zip(stamp.proven)) {
            (Some(continued), _) => continued.max(Instant::from_millis(stamp.runtime_ms)),
            (None, Some((wall_ms, proven))) => {
                Instant::from_millis(stopped_ms + downtime_ms(proven, (stopped_ms, wall_ms)))
            }
            (None, None) => Instant::from_millis(stopped_ms),
        };
        stamp.runtime_ms = now.as_millis();

        let is_counted = match self.continued {
            // If the previous start has written no frame, its downtime can still be computed.
            Some(_) => stamp.proven != self.awaited,
            None => self.wall_ms.is_some(),
        };
        if is_counted {
            stamp.proven = None;
        }
        now
    }

    /// Whether a downtime can never be counted, because the last frame was written before the clock was
    /// synchronised. Call this before [`resume`](Self::resume) changes the `stamp`.
    pub fn has_lost_downtime(self, stamp: EpochTimestamp) -> bool {
        let has_rebooted = self.continued.is_none();
        stamp.proven.is_none() && (self.awaited.is_some() || has_rebooted && self.was_synchronised)
    }
}

/// Returns by how many milliseconds the wall clock advanced more than runtime time. Each argument is a pair
/// of runtime time and Unix time.
pub fn downtime_ms(earlier: (u64, u64), later: (u64, u64)) -> u64 {
    let counted_ms = later.0.saturating_sub(earlier.0);
    let passed_ms = later.1.saturating_sub(earlier.1);
    passed_ms.saturating_sub(counted_ms + ROUNDING_MS)
}

/// The most that rounding the clock readings to milliseconds adds to a computed downtime. It is subtracted so
/// that no timer fires early.
const ROUNDING_MS: u64 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    const WALL_MS: u64 = 1_700_000_000_000;
    const PROVEN: Option<(u64, u64)> = Some((400, WALL_MS));

    fn resumed(readings: StartupClocks, proven: Option<(u64, u64)>) -> (u64, Option<(u64, u64)>) {
        let mut stamp = EpochTimestamp { runtime_ms: 900, proven };
        assert_eq!(readings.resume(&mut stamp).as_millis(), stamp.runtime_ms);
        (stamp.runtime_ms, stamp.proven)
    }

    fn synchronised(wall_ms: u64) -> StartupClocks {
        StartupClocks { wall_ms: Some(wall_ms), ..StartupClocks::default() }
    }

    #[test]
    fn a_synchronised_start_counts_the_downtime() {
        assert_eq!(resumed(synchronised(WALL_MS + 60_000), PROVEN), (60_400 - ROUNDING_MS, None));
        assert_eq!(resumed(synchronised(WALL_MS + 60_000), None), (900, None));
    }

    #[test]
    fn a_wall_clock_that_is_behind_turns_nothing_back() {
        assert_eq!(resumed(synchronised(WALL_MS - 60_000), PROVEN), (900, None));
    }

    #[test]
    fn a_clock_that_ran_on_overrules_the_wall_clock() {
        for (continued_ms, expected_ms) in [(5_000, 5_000), (100, 900)] {
            let continued = Some(Instant::from_millis(continued_ms));
            let readings = StartupClocks { continued, ..synchronised(WALL_MS + 60_000) };
            assert_eq!(resumed(readings, PROVEN), (expected_ms, None));
        }
    }

    #[test]
    fn a_restart_awaits_the_downtime_of_a_start_that_has_written_no_frame() {
        let continued = Some(Instant::from_millis(5_000));
        let readings = StartupClocks { continued, awaited: PROVEN, ..StartupClocks::default() };

        assert_eq!(resumed(readings, PROVEN), (5_000, PROVEN));
        assert_eq!(resumed(readings, Some((800, WALL_MS + 60_000))), (5_000, None));
    }

    #[test]
    fn a_downtime_is_lost_if_a_run_has_ended_before_its_clock_was_synchronised() {
        let reboot = StartupClocks { was_synchronised: true, ..synchronised(WALL_MS) };
        let restart = StartupClocks { continued: Some(Instant::from_millis(5_000)), ..reboot };

        for (case, readings, proven, is_lost) in [
            ("a second power cut", StartupClocks { awaited: PROVEN, ..reboot }, None, true),
            ("a second power cut, and another leader", reboot, None, true),
            ("a restart before the clock is set", StartupClocks { awaited: PROVEN, ..restart }, None, true),
            ("the clock was set in time", StartupClocks { awaited: Some((1, 1)), ..reboot }, PROVEN, false),
            ("a restart while the time server is away", restart, None, false),
            ("a new directory", synchronised(WALL_MS), None, false),
            ("a clock that was never synchronised", StartupClocks::default(), None, false),
        ] {
            assert_eq!(
                readings.has_lost_downtime(EpochTimestamp { runtime_ms: 900, proven }),
                is_lost,
                "{case}"
            );
        }
    }

    #[test]
    fn an_unsynchronised_start_continues_where_the_node_stopped_and_awaits_the_downtime() {
        assert_eq!(resumed(StartupClocks::default(), PROVEN), (900, PROVEN));
        assert_eq!(
            resumed(StartupClocks { reached_ms: 7_000, ..StartupClocks::default() }, PROVEN),
            (7_000, PROVEN)
        );
    }
}
