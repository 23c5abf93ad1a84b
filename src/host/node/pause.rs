//! A single board releases its data directory to `fogfun doctor --accept`, which rebuilds a damaged base.
//!
//! LMDB's file cannot be replaced under the workers that read it. So the node stops as after SIGTERM, waits
//! until `doctor --accept` has locked the directory, and re-executes itself. The restarted node waits for
//! that lock. The process id stays, so the service manager and a container do not see the process exit.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use fogfun_core::admin::AdminReply;
use fogfun_disk::files::FileDisk;

use crate::cluster::reexec;

/// What a running node with a damaged base answers to `doctor --accept`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairRequestReply {
    /// The node stops and releases its data directory, so that the command can rebuild the base. It restarts
    /// afterwards.
    Pauses,
    /// The node runs inside another program, so it cannot stop and restart itself. The operator must stop
    /// that program first.
    CannotPause,
    /// The board belongs to a cluster, so it copies another board's LMDB base instead of rebuilding its own.
    /// A rebuilt base would lack data that the other boards still have.
    GetsCopy,
}

impl RepairRequestReply {
    pub fn encode(self) -> AdminReply {
        AdminReply::Error { text: self.text().to_owned() }
    }

    fn text(self) -> &'static str {
        match self {
            // `doctor --accept` of every release recognises this text, so it must not change.
            Self::Pauses => {
                "the node's database is damaged: the node pauses, so that `fogfun doctor --accept` can rebuild it"
            }
            Self::CannotPause => {
                "the node's database is damaged and must be rebuilt: stop the program that runs the node, and repeat \
                 this command"
            }
            Self::GetsCopy => {
                "this board belongs to a cluster, so its damaged base is not rebuilt: it gets a copy from \
                 an undamaged board automatically. If all boards are damaged, run `fogfun snapshot create`, \
                 restore the snapshot into an empty data directory, and repeat this command there"
            }
        }
    }
}

/// A shared flag that makes a stopping node restart afterwards, once `doctor --accept` has rebuilt its
/// damaged base.
#[derive(Clone, Default, Debug)]
pub struct PauseForRepairFlag(Arc<AtomicBool>);

impl PauseForRepairFlag {
    /// Cleans up in case this process was re-executed after a pause: unblocks the stop signals, and reaps the
    /// old child processes.
    pub(super) fn new() -> Self {
        reexec::take_signals();
        reexec::reap_children();
        Self::default()
    }

    /// Begins a pause. The caller must then stop the node. A stop signal that arrives from now on cancels the
    /// restart.
    pub(super) fn begin(&self) {
        reexec::hold_signals();
        self.0.store(true, Ordering::SeqCst);
    }

    /// Re-executes the process if a pause has begun. The store must be closed.
    pub(super) fn resume(&self, data: &Path) {
        if self.0.load(Ordering::SeqCst) {
            wait_at_most(COMMAND_WAIT_MAX, || FileDisk::open_read_only(&data.join("log")).is_err());
            reexec::replace_process("`fogfun doctor --accept` rebuilds the database");
        }
    }
}

pub(super) fn wait_at_most(time: Duration, is_done: impl Fn() -> bool) {
    let begin = Instant::now();
    while !is_done() && begin.elapsed() < time {
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// How long the node waits for `doctor --accept` to lock the directory. If the command has exited, the node
/// restarts after this time, with its base still damaged.
const COMMAND_WAIT_MAX: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_announced_in_the_words_that_released_commands_expect() {
        let text = "the node's database is damaged: the node pauses, so that `fogfun doctor --accept` can rebuild it";
        assert_eq!(RepairRequestReply::Pauses.encode(), AdminReply::Error { text: text.to_owned() });
    }
}
