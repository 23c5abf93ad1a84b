//! Reads the wall clock for connectors, and determines how far it can be trusted.
//!
//! Many machines never report a synchronised clock although theirs is right, and a board without a battery
//! boots with a time that is only a guess. The first row of this table that applies gives the clock's source:
//!
//! | evidence | source |
//! |---|---|
//! | the kernel reports the clock as synchronised | `Synchronised` |
//! | it did so earlier in this boot, and the clock has not been set since | `OnceSynchronised` |
//! | a hardware clock shows the same time | `Battery` |
//! | the machine has a slot for an SD card, or has reported a synchronised clock before | `Guess` |
//! | none of these | `Host` |
//!
//! The file `clock-set` in the data directory remembers a synchronisation. It is never synced.

use std::path::{Path, PathBuf};

use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::{ClockSyncStatus, WallClock};
use fogfun_disk::files::read_small_text;
use fogfun_process::clock::{ClockAnchor, boot_micros, boot_name, proven_wall_ms, wall_ms};
use fogfun_process::spawn_thread;

pub(super) struct WallClockReader {
    pub(super) due: Instant,
    evidence: ClockEvidence,
    file: Option<PathBuf>,
    boot: String,
}

/// A *boot time* is the Unix time minus the boot clock, in milliseconds. It changes only if the clock is set.
#[derive(Default, Clone, Copy)]
struct ClockEvidence {
    /// The Unix time of this boot according to the synchronised clock, if the clock has been synchronised
    /// since the boot.
    synchronised_ms: Option<u64>,
    /// The Unix time of this boot according to the hardware clock.
    hardware_ms: Option<u64>,
    expects_synchronisation: bool,
}

impl WallClockReader {
    pub(super) fn new(data: Option<&Path>) -> Self {
        let file = data.map(|data| data.join(NAME));
        let boot = boot_name().unwrap_or_default();
        let saved = file.as_deref().and_then(|file| read_small_text(file).ok());
        let of_this_boot =
            |text: &str| if boot.is_empty() { None } else { text.strip_prefix(&boot)?.parse().ok() };
        let hardware = std::fs::read_to_string("/sys/class/rtc/rtc0/since_epoch").unwrap_or_default();
        let has_card_slot =
            std::fs::read_dir("/sys/class/mmc_host").is_ok_and(|mut all| all.next().is_some());
        let evidence = ClockEvidence {
            synchronised_ms: saved.as_deref().and_then(of_this_boot),
            hardware_ms: hardware
                .trim()
                .parse()
                .ok()
                .map(|seconds: u64| boot_time(seconds.saturating_mul(1000))),
            expects_synchronisation: has_card_slot || saved.is_some(),
        };
        Self { due: Instant::MIN, evidence, file, boot }
    }

    pub(super) fn read(&mut self, clock: &ClockAnchor) -> WallClock {
        // Read the wall clock first. If the thread is suspended between the two readings, a schedule tick
        // then fires late instead of early.
        let (source, unix_ms) = self.judge();
        let at = clock.now();
        self.due = at + INTERVAL;
        WallClock { at, unix_ms, source }
    }

    /// Returns how far the wall clock can be trusted, and its Unix time in milliseconds. If the clock is
    /// synchronised, records that in the data directory.
    pub(super) fn judge(&mut self) -> (ClockSyncStatus, u64) {
        let is_synchronised = proven_wall_ms().is_some();
        let unix_ms = wall_ms();
        let boot_ms = boot_time(unix_ms);
        let known = &mut self.evidence;
        let source = known.source(boot_ms);
        if is_synchronised && source != ClockSyncStatus::OnceSynchronised {
            known.synchronised_ms = Some(boot_ms);
            known.expects_synchronisation = true;
            let file = self.file.clone();
            let text = format!("{}{boot_ms}", self.boot);
            // Write on another thread, because the disk may hang. If the write fails, the node only forgets
            // this synchronisation at its next restart.
            let _detached = spawn_thread("clock", move || drop(file.map(|file| std::fs::write(file, text))));
        }
        (if is_synchronised { ClockSyncStatus::Synchronised } else { source }, unix_ms)
    }
}

impl ClockEvidence {
    /// Decides how far to trust a wall clock that the kernel does not report as synchronised. `boot_ms` is
    /// the Unix time of the boot according to that clock.
    fn source(self, boot_ms: u64) -> ClockSyncStatus {
        let agrees = |other: Option<u64>| other.is_some_and(|other| other.abs_diff(boot_ms) <= AGREES_MS);
        match self {
            _ if agrees(self.synchronised_ms) => ClockSyncStatus::OnceSynchronised,
            _ if agrees(self.hardware_ms) => ClockSyncStatus::Battery,
            Self { expects_synchronisation: true, .. } => ClockSyncStatus::Guess,
            _ => ClockSyncStatus::Host,
        }
    }
}

fn boot_time(unix_ms: u64) -> u64 {
    unix_ms.saturating_sub(boot_micros() / 1000)
}

const NAME: &str = "clock-set";
/// How often the wall clock is read, and so how soon a change of the clock takes effect.
const INTERVAL: Duration = Duration::from_secs(1);
/// Two clocks count as agreeing if they differ by at most this much. Chosen: two quartz clocks drift this far
/// apart in some months.
const AGREES_MS: u64 = 5 * 60_000;

#[cfg(test)]
mod tests {
    use super::*;

    const BOOT_MS: u64 = 1_790_000_000_000;
    const BOARD: ClockEvidence =
        ClockEvidence { synchronised_ms: None, hardware_ms: None, expects_synchronisation: true };

    #[test]
    fn a_board_guesses_unless_a_battery_or_an_earlier_synchronisation_agrees() {
        assert_eq!(BOARD.source(BOOT_MS), ClockSyncStatus::Guess);
        // A Raspberry Pi 5 without a battery has a hardware clock that starts in 1970.
        assert_eq!(ClockEvidence { hardware_ms: Some(0), ..BOARD }.source(BOOT_MS), ClockSyncStatus::Guess);
        assert_eq!(
            ClockEvidence { hardware_ms: Some(BOOT_MS + 900), ..BOARD }.source(BOOT_MS),
            ClockSyncStatus::Battery
        );
        let offline = ClockEvidence { synchronised_ms: Some(BOOT_MS), ..BOARD };
        assert_eq!(offline.source(BOOT_MS), ClockSyncStatus::OnceSynchronised);
        assert_eq!(offline.source(BOOT_MS + 3_600_000), ClockSyncStatus::Guess);
    }

    #[test]
    fn a_machine_that_never_reports_a_synchronisation_is_believed() {
        assert_eq!(ClockEvidence::default().source(BOOT_MS), ClockSyncStatus::Host);
    }

    #[test]
    fn a_synchronisation_counts_only_in_its_own_boot() {
        let data = tempfile::tempdir().unwrap();
        for (boot, expected) in [(boot_name().unwrap(), Some(7)), ("an earlier boot\n".to_owned(), None)] {
            std::fs::write(data.path().join(NAME), format!("{boot}7")).unwrap();
            let evidence = WallClockReader::new(Some(data.path())).evidence;
            assert_eq!((evidence.synchronised_ms, evidence.expects_synchronisation), (expected, true));
        }
    }
}
