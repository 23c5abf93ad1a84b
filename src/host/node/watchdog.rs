//! The watchdog: a thread that aborts the process when an invocation exceeds its time limit.
//!
//! The watchdog checks four times per invocation time limit, on CLOCK_MONOTONIC, and sleeps while all workers
//! are idle. Time in which the watchdog itself could not run, because the process was suspended or starved,
//! does not count.
//!
//! The watchdog also detects hangs outside invocations. It notifies the service manager three times per
//! `WATCHDOG_USEC`, but only if every worker has run its loop since the last check; it wakes idle workers for
//! that. A worker inside an invocation counts as alive, since the time limit covers it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use fogfun_process::clock::monotonic_micros;
use fogfun_process::notify::ServiceManager;
use fogfun_process::spawn_thread;

use crate::crash_markers::CrashMarkerFile;

/// Keep-alive notifications per watchdog interval of the service manager, so that it may miss one or two.
pub const FEEDS_PER_INTERVAL: u32 = 3;

/// Lets workers wake a sleeping watchdog.
///
/// Each side sets its own flag and then reads the other's, with sequential consistency. So either the
/// watchdog sees the busy worker, or the worker sees that the watchdog is asleep.
#[derive(Debug)]
pub struct WatchdogWaker {
    busy: AtomicUsize,
    turns: Vec<AtomicU64>,
    asleep: AtomicBool,
    is_ending: AtomicBool,
    lock: Mutex<()>,
    wake: Condvar,
}

impl WatchdogWaker {
    /// Starts the watchdog thread. `wake_up` must make every worker run its loop once, even if it has nothing
    /// to do.
    pub fn start(
        markers: Arc<CrashMarkerFile>,
        workers: usize,
        invocation_max: Duration,
        supervisor: ServiceManager,
        wake_up: impl Fn() + Send + 'static,
    ) -> std::io::Result<(Arc<Self>, JoinHandle<()>)> {
        let watchdog = Arc::new(Self::new(workers));
        let own = Arc::clone(&watchdog);
        let feeder = ServiceWatchdogFeeder::new(supervisor, workers);
        let body = move || own.watch(&markers, invocation_max, feeder, &wake_up);
        Ok((watchdog, spawn_thread("watchdog", body)?))
    }

    /// Ends the thread that [`start`](Self::start) returned.
    pub fn end(&self, thread: JoinHandle<()>) {
        self.is_ending.store(true, Ordering::SeqCst);
        let _kept_awake = self.busy(0);
        thread.thread().unpark();
        let _ended = thread.join();
    }

    fn new(workers: usize) -> Self {
        Self {
            busy: AtomicUsize::new(0),
            turns: (0..workers).map(|_| AtomicU64::new(0)).collect(),
            asleep: AtomicBool::new(false),
            is_ending: AtomicBool::new(false),
            lock: Mutex::new(()),
            wake: Condvar::new(),
        }
    }

    /// Counts an iteration of `worker`'s loop as a sign of life, and marks the worker as busy until the guard
    /// is dropped.
    pub fn busy(&self, worker: usize) -> BusyGuard<'_> {
        if let Some(turns) = self.turns.get(worker) {
            turns.fetch_add(1, Ordering::Relaxed);
        }
        self.busy.fetch_add(1, Ordering::SeqCst);
        if self.asleep.load(Ordering::SeqCst) {
            let _guard = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
            self.asleep.store(false, Ordering::SeqCst);
            self.wake.notify_one();
        }
        BusyGuard(self)
    }

    fn watch(
        &self,
        markers: &CrashMarkerFile,
        invocation_max: Duration,
        mut feeder: Option<ServiceWatchdogFeeder>,
        wake_up: &dyn Fn(),
    ) {
        let mut since: BTreeMap<usize, (u64, u64)> = BTreeMap::new();
        let bound = u64::try_from(invocation_max.as_micros()).unwrap_or(u64::MAX);
        let mut watched = WatchdogClock { passed: 0, checked_at: monotonic_micros(), gap_max: bound / 2 };

        while !self.is_ending.load(Ordering::SeqCst) {
            let now = watched.check(monotonic_micros());
            for worker in 0..self.turns.len() {
                let Some((sequence, _)) = markers.running(worker) else {
                    since.remove(&worker);
                    continue;
                };
                let seen = since.entry(worker).or_insert((sequence, now));
                if seen.0 != sequence {
                    *seen = (sequence, now);
                }
                if now - seen.1 >= bound {
                    let function = markers.function_of(worker).unwrap_or_default();
                    log::error!(
                        "an invocation of `{function}` took longer than {invocation_max:?}: aborting \
                         the process"
                    );
                    std::process::abort();
                }
            }

            let next = feeder.as_mut().map(|feeder| {
                let feed = |worker: usize| WorkerProgress {
                    turns: self.turns.get(worker).map_or(0, |turns| turns.load(Ordering::Relaxed)),
                    is_invoking: markers.running(worker).is_some(),
                };
                feeder.turn(monotonic_micros(), feed, wake_up)
            });

            if since.is_empty() {
                self.sleep_while_idle(next);
            }
            let check = invocation_max / 4;
            std::thread::park_timeout(next.map_or(check, |next| check.min(next)));
        }
    }

    fn sleep_while_idle(&self, wait_max: Option<Duration>) {
        let guard = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
        self.asleep.store(true, Ordering::SeqCst);
        let is_idle =
            |_: &mut ()| self.asleep.load(Ordering::SeqCst) && self.busy.load(Ordering::SeqCst) == 0;
        let _guard = self.wake.wait_timeout_while(guard, wait_max.unwrap_or(Duration::MAX), is_idle);
        self.asleep.store(false, Ordering::SeqCst);
    }
}

/// The time during which the watchdog was able to run, in microseconds.
struct WatchdogClock {
    passed: u64,
    checked_at: u64,
    /// The most time that is counted between two checks: twice their normal interval. A longer gap means that
    /// the watchdog could not run.
    gap_max: u64,
}

impl WatchdogClock {
    /// Records a check at `now`, and returns the total watched time.
    fn check(&mut self, now: u64) -> u64 {
        self.passed += now.saturating_sub(self.checked_at).min(self.gap_max);
        self.checked_at = now;
        self.passed
    }
}

#[derive(Debug)]
pub struct BusyGuard<'a>(&'a WatchdogWaker);

impl Drop for BusyGuard<'_> {
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Ordering::SeqCst);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct WorkerProgress {
    turns: u64,
    is_invoking: bool,
}

/// Notifies the service manager while every worker makes progress.
#[derive(Debug)]
struct ServiceWatchdogFeeder {
    supervisor: ServiceManager,
    interval: Duration,
    due: u64,
    /// Each worker's number of loop iterations at the last check.
    seen: Vec<u64>,
}

impl ServiceWatchdogFeeder {
    fn new(supervisor: ServiceManager, workers: usize) -> Option<Self> {
        let interval = supervisor.watchdog()? / FEEDS_PER_INTERVAL;
        Some(Self { supervisor, interval, due: 0, seen: vec![0; workers] })
    }

    /// Sends the notification if it is due and all workers are alive. Returns the time until the next one.
    fn turn(&mut self, now: u64, mark: impl Fn(usize) -> WorkerProgress, wake_up: &dyn Fn()) -> Duration {
        if now < self.due {
            return Duration::from_micros(self.due - now);
        }
        self.due = now.saturating_add(u64::try_from(self.interval.as_micros()).unwrap_or(u64::MAX));
        if self.check_workers(mark) {
            self.supervisor.alive();
        }
        wake_up();
        self.interval
    }

    /// Records each worker's progress, and logs those that are stuck. Returns whether all are alive.
    fn check_workers(&mut self, mark: impl Fn(usize) -> WorkerProgress) -> bool {
        let mut all = true;
        for (worker, seen) in self.seen.iter_mut().enumerate() {
            let WorkerProgress { turns, is_invoking } = mark(worker);
            // A worker that has not run its loop yet counts as alive: it is still starting, which the service
            // manager's start timeout covers.
            let is_alive = turns == 0 || is_invoking || turns != *seen;
            if !is_alive {
                log::error!(
                    "worker {worker} is stuck; the service manager will restart the node if this continues"
                );
            }
            all &= is_alive;
            *seen = turns;
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(turns: u64) -> WorkerProgress {
        WorkerProgress { turns, is_invoking: false }
    }

    #[test]
    fn a_worker_that_does_not_turn_starves_the_service_manager() {
        let supervisor = ServiceManager::at("/nowhere".as_ref(), Some(Duration::from_secs(30)));
        let mut feeder = ServiceWatchdogFeeder::new(supervisor, 2).unwrap();
        assert!(feeder.check_workers(|_| mark(0)), "both start");
        assert!(feeder.check_workers(|worker| mark(7 + worker as u64)));
        assert!(!feeder.check_workers(|_| mark(8)), "worker 1 stands still");
        assert!(feeder.check_workers(|_| mark(9)));
        let invoking = |worker| WorkerProgress { turns: 9, is_invoking: worker == 1 };
        assert!(!feeder.check_workers(invoking), "worker 0 is in no invocation");
        let both = |_| WorkerProgress { turns: 9, is_invoking: true };
        assert!(feeder.check_workers(both), "a long invocation is for another to judge");
        assert!(!feeder.check_workers(|_| mark(9)));
    }

    #[test]
    fn it_is_fed_three_times_an_interval_and_idle_workers_are_roused() {
        let directory = tempfile::tempdir().unwrap();
        let markers = CrashMarkerFile::open(directory.path()).unwrap();
        let path = directory.path().join("notify");
        let socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let supervisor = ServiceManager::at(path.as_os_str(), Some(Duration::from_millis(60)));
        let woken = Arc::new(AtomicU64::new(0));
        let own = Arc::clone(&woken);
        let wake_up = move || {
            own.fetch_add(1, Ordering::Relaxed);
        };
        let bound = Duration::from_secs(600);
        let (watchdog, _) = WatchdogWaker::start(markers, 1, bound, supervisor, wake_up).unwrap();
        drop(watchdog.busy(0));
        for _ in 0..3 {
            let mut heard = [0; 64];
            let length = socket.recv(&mut heard).unwrap();
            assert_eq!(&heard[..length], b"WATCHDOG=1");
            drop(watchdog.busy(0));
        }
        assert!(woken.load(Ordering::Relaxed) >= 2);
        socket.set_nonblocking(true).unwrap();
        let wait_for_checks = |checks: u64| {
            let begin = std::time::Instant::now();
            let last = woken.load(Ordering::Relaxed) + checks;
            while woken.load(Ordering::Relaxed) < last {
                assert!(begin.elapsed() < Duration::from_secs(30));
                std::thread::sleep(Duration::from_millis(1));
            }
        };
        // The first check may have begun before the worker's last turn.
        wait_for_checks(2);
        while socket.recv(&mut [0; 64]).is_ok() {}
        wait_for_checks(5);
        assert!(socket.recv(&mut [0; 64]).is_err(), "a stuck worker stops the notifications");
    }

    #[test]
    fn a_process_that_was_stopped_has_not_worked_meanwhile() {
        let mut watched = WatchdogClock { passed: 0, checked_at: 1_000_000, gap_max: 500 };
        assert_eq!(watched.check(1_000_250), 250);
        assert_eq!(watched.check(9_000_000), 750, "stopped");
        assert_eq!(watched.check(9_000_250), 1_000, "an endless loop is found all the same");
    }
}
