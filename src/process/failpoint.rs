//! Failpoints: named points at which a test can make the process kill itself.
//!
//! `FOGFUN_FAILPOINT=name[:n]` raises SIGKILL the `n`th time (default: the first) that the process passes the
//! point after the node is ready. The process first appends the name to the file `FOGFUN_FAILPOINT_LOG`, so
//! that the test can verify the hit.
//!
//! Failpoints exist with `debug_assertions`, or with the feature `failpoints` (to test a release build).
//! Otherwise they are empty functions: an environment variable must not kill a node in production.

use std::io::Write;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailPoint {
    /// An entry is written to the log and not yet synced.
    AfterWrite,
    /// An entry is synced, and the store has not reported it yet.
    AfterSync,
    BeforePubrec,
    AfterPubrec,
    /// Before each transaction of a fold, which compacts the log into LMDB.
    DuringFold,
    /// Before a segment of the log is renamed or removed.
    AtSegmentRelease,
}

/// Whether this build has failpoints.
pub const IS_BUILT_IN: bool = cfg!(any(debug_assertions, feature = "failpoints"));

static ARMED: OnceLock<Option<ArmedPoint>> = OnceLock::new();

struct ArmedPoint {
    point: FailPoint,
    name: String,
    passings_left: AtomicU64,
}

/// Enables the failpoint that the environment names.
pub fn arm() {
    if !IS_BUILT_IN {
        return;
    }
    ARMED.get_or_init(|| {
        let text = std::env::var("FOGFUN_FAILPOINT").ok()?;
        let (name, passings) = text.split_once(':').unwrap_or((text.as_str(), "1"));
        let Some(point) = named(name) else {
            log::error!("FOGFUN_FAILPOINT is not a known failpoint: {name}");
            return None;
        };
        let passings_left = AtomicU64::new(passings.parse().unwrap_or(1));
        Some(ArmedPoint { point, name: name.to_owned(), passings_left })
    });
}

/// Kills the process if this point is armed and its count is reached.
pub fn pass(point: FailPoint) {
    let Some(Some(armed)) = IS_BUILT_IN.then(|| ARMED.get()).flatten() else { return };
    if armed.point == point && armed.passings_left.fetch_sub(1, Ordering::Relaxed) == 1 {
        die(&armed.name);
    }
}

pub fn is_armed(point: FailPoint) -> bool {
    IS_BUILT_IN && matches!(ARMED.get(), Some(Some(armed)) if armed.point == point)
}

fn named(name: &str) -> Option<FailPoint> {
    Some(match name {
        "after-write" => FailPoint::AfterWrite,
        "after-sync" => FailPoint::AfterSync,
        "before-pubrec" => FailPoint::BeforePubrec,
        "after-pubrec" => FailPoint::AfterPubrec,
        "during-fold" => FailPoint::DuringFold,
        "at-segment-release" => FailPoint::AtSegmentRelease,
        _ => return None,
    })
}

fn die(name: &str) {
    if let Some(path) = std::env::var_os("FOGFUN_FAILPOINT_LOG") {
        let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
        let written = file.and_then(|mut file| file.write_all(format!("{name}\n").as_bytes()));
        if let Err(error) = written {
            log::error!("FOGFUN_FAILPOINT_LOG cannot be written: {error}");
        }
    }
    let _never_returns =
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
}
