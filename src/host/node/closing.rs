//! The last step of a stop: the store records the end of its log, and the process waits for that.

use std::thread::JoinHandle;
use std::time::Duration;

use fogfun_process::notify::ServiceManager;

use super::error::RunError;
use super::pause::wait_at_most;

/// Waits for the store's thread, which has been told to end. Fails if the disk hangs.
pub(super) fn wait_for_store(store: &JoinHandle<()>) -> Result<(), RunError> {
    wait(|| store.is_finished(), USUAL_TIME_MAX, EXTRA_TIME_MAX)
}

fn wait(is_closed: impl Fn() -> bool, usual: Duration, extra: Duration) -> Result<(), RunError> {
    wait_at_most(usual, &is_closed);
    if is_closed() {
        return Ok(());
    }
    let seconds = extra.as_secs();
    log::warn!("the disk is slow: waiting up to {seconds} s more to record the end of the log");
    ServiceManager::from_environment().extend();
    wait_at_most(extra, &is_closed);
    if is_closed() { Ok(()) } else { Err(RunError::DiskHangs) }
}

/// How long a stop waits for the store to close before it reports a slow disk. Closing takes two fsyncs, for
/// which a healthy disk needs less.
const USUAL_TIME_MAX: Duration = Duration::from_secs(3);
/// How much longer a stop waits for a slow disk: less than the extension that the service manager grants.
const EXTRA_TIME_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_stop_fails_if_the_store_never_closes() {
        assert!(matches!(wait(|| false, Duration::ZERO, Duration::ZERO), Err(RunError::DiskHangs)));
    }

    #[test]
    fn a_stop_waits_for_a_store_that_closes_late() {
        let looks = Cell::new(0);
        let is_closed = || looks.replace(looks.get() + 1) > 5;
        wait(is_closed, Duration::ZERO, Duration::from_secs(600)).unwrap();
    }
}
