//! The file `clock`, which lets the node's monotonic clock (runtime time) advance while no node runs.
//!
//! An idle node appends nothing to its log, so the log lacks its latest runtime time. The file pairs one
//! reading of runtime time with one of the kernel's boot clock. Within the same boot, the current runtime
//! time is calculated from that pair. After a reboot, the file gives the runtime time of the last clean stop.
//!
//! The file also tells the next start whether a downtime was lost. It is synced only by a start that does not
//! know its downtime. If it is missing, damaged or belongs to another node, the time in the log is used.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use embassy_time::Instant;
use fogfun_disk::files::{private, read_small};
use fogfun_engine::time::StartupClocks;
use fogfun_process::clock::{ClockAnchor, boot_name, proven_wall_ms};
use fogfun_process::spawn_thread;
use fogfun_store::sealed_block::{seal, unseal};

#[derive(minicbor::Encode, minicbor::Decode)]
#[cbor(map)]
struct SavedClock {
    /// The identity of the data directory, or of its cluster.
    #[n(0)]
    identity: u64,
    #[n(1)]
    boot: Option<String>,
    #[n(2)]
    clock: ClockAnchor,
    /// See [`StartupClocks::awaited`].
    #[n(3)]
    awaited: Option<(u64, u64)>,
    #[cbor(n(4), default)]
    was_synchronised: bool,
}

impl SavedClock {
    fn load(data: &Path) -> Option<Self> {
        unseal(&read_small(&data.join(NAME)).ok()?, MAGIC)
    }

    /// Calculates the node's monotonic time (runtime time) from the saved clock. `None` if the machine has
    /// rebooted since.
    fn now(&self) -> Option<Instant> {
        (self.boot.is_some() && self.boot == boot_name()).then(|| self.clock.now())
    }
}

/// Reads the saved runtime time from the clock file. Returns no readings if the file is missing, damaged, or
/// belongs to another node than `identity`.
pub fn read(data: &Path, identity: u64) -> StartupClocks {
    let Some(saved) = SavedClock::load(data).filter(|saved| saved.identity == identity) else {
        return StartupClocks::default();
    };
    StartupClocks {
        continued: saved.now(),
        reached_ms: saved.clock.started().as_millis(),
        wall_ms: None,
        awaited: saved.awaited,
        was_synchronised: saved.was_synchronised,
    }
}

/// `awaited` is the proven pair from which this start has yet to compute its downtime.
pub fn save(data: &Path, identity: u64, clock: ClockAnchor, awaited: Option<(u64, u64)>) {
    let was_synchronised =
        awaited.is_some() || proven_wall_ms().is_some() || read(data, identity).was_synchronised;
    let path = data.join(NAME);
    let mut bytes = Vec::new();
    seal(&mut bytes, MAGIC, &SavedClock { identity, boot: boot_name(), clock, awaited, was_synchronised });

    // Overwrite the file in place, because that also works on a full disk.
    let opened = private().create(true).truncate(false).open(&path);
    let written = opened.and_then(|file| {
        file.write_all_at(&bytes, 0)?;
        if awaited.is_some() { file.sync_data() } else { Ok(()) }
    });
    if let Err(error) = written {
        log::warn!("{}: {error}; after a restart, timers may fire late", path.display());
    }
}

/// Records the node's monotonic clock (runtime time), so that it continues from there after a reboot.
pub fn note_stop(data: &Path) {
    if let Some(saved) = SavedClock::load(data)
        && let Some(now) = saved.now()
    {
        save(data, saved.identity, ClockAnchor::start(now), saved.awaited);
    }
}

/// Keeps a standby's clock file in step with the leader's runtime time, because any board may become the
/// leader after all boards restart.
pub struct ClockFileUpdater {
    data: PathBuf,
    saved: Mutex<Option<ClockAnchor>>,
    has_seen_synchronised: AtomicBool,
}

impl ClockFileUpdater {
    pub fn new(data: &Path) -> Self {
        Self { data: data.to_owned(), saved: Mutex::default(), has_seen_synchronised: AtomicBool::new(false) }
    }

    /// Saves the leader's time `runtime` if the file differs from it by more than `DRIFT_MS_MAX`. A separate
    /// thread writes the file, because the disk may hang.
    pub fn follow(&self, identity: u64, runtime: Instant) {
        let mut saved = self.saved.lock().unwrap_or_else(PoisonError::into_inner);
        // The file must also record that this board's clock has been synchronised.
        if !self.has_seen_synchronised.load(Ordering::Relaxed) && proven_wall_ms().is_some() {
            self.has_seen_synchronised.store(true, Ordering::Relaxed);
            *saved = None;
        }

        if saved.is_none_or(|saved| saved.now().as_millis().abs_diff(runtime.as_millis()) > DRIFT_MS_MAX) {
            let data = self.data.clone();
            let clock = ClockAnchor::start(runtime);
            *saved = spawn_thread(NAME, move || save(&data, identity, clock, None)).ok().map(|_| clock);
        }
    }
}

const NAME: &str = "clock";
const MAGIC: [u8; 8] = *b"FOGFUNCK";
/// A standby rewrites its clock file when the file differs from the leader's time by more than this. Chosen:
/// more than a heartbeat's usual delay.
const DRIFT_MS_MAX: u64 = 250;

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Instant = Instant::from_secs(3_600);

    #[test]
    fn time_continues_within_a_boot_and_only_for_the_same_node() {
        let data = tempfile::tempdir().unwrap();
        let clock = ClockAnchor::start(HOUR);
        save(data.path(), 7, clock, None);
        let before = clock.now();
        let continued = read(data.path(), 7).continued.unwrap();
        assert!(before <= continued && continued <= clock.now());
        let other = read(data.path(), 8);
        assert_eq!((other.continued, other.reached_ms), (None, 0));
    }

    #[test]
    fn an_awaited_downtime_outlasts_a_stop_and_a_synchronisation_outlasts_all_starts() {
        let data = tempfile::tempdir().unwrap();
        save(data.path(), 7, ClockAnchor::start(HOUR), Some((1, 2)));
        note_stop(data.path());
        assert_eq!(read(data.path(), 7).awaited, Some((1, 2)));

        save(data.path(), 7, ClockAnchor::start(HOUR), None);
        let readings = read(data.path(), 7);
        assert_eq!((readings.awaited, readings.was_synchronised), (None, true));
    }

    #[test]
    fn after_a_reboot_the_file_says_what_was_reached_unless_it_is_damaged() {
        let data = tempfile::tempdir().unwrap();
        let mut bytes = Vec::new();
        let boot = Some("an earlier boot".to_owned());
        seal(
            &mut bytes,
            MAGIC,
            &SavedClock {
                identity: 7,
                boot,
                clock: ClockAnchor::start(HOUR),
                awaited: None,
                was_synchronised: false,
            },
        );
        for reached_ms in [HOUR.as_millis(), 0] {
            std::fs::write(data.path().join(NAME), &bytes).unwrap();
            let readings = read(data.path(), 7);
            assert_eq!((readings.continued, readings.reached_ms), (None, reached_ms));
            *bytes.last_mut().unwrap() ^= 1;
        }
    }
}
