//! The file `served`, which has the fingerprints of the programs that have served on a data directory.
//!
//! A program is *unproven* until its fingerprint is in the file `served`. Health checks fail until then,
//! which stops the rollout of a version that cannot start. The file distinguishes that case from a later
//! failure, even after a restart.
//!
//! | event | outcome |
//! |---|---|
//! | the node ends before the file is replaced | the program is unproven until it serves again |
//! | the file is missing or damaged | each program is unproven until it serves again |
//! | the file cannot be written | the program counts as proven until the node ends |
//! | a rollback brings an earlier version back | its fingerprint is still there |

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use fogfun_disk::files::{read_small_text, replace_file};
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use smol::{LocalExecutor, Timer};

use super::child::ChildProcess;
use super::fingerprint::hash_application;
use super::{ProgramRunner, role_of};
use crate::event::ShellEvent;

/// The most fingerprints in the file `served`. Chosen: enough for the programs of many versions, and they fit
/// in one disk sector.
const FINGERPRINTS_MAX: usize = 30;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl ProgramRunner {
    /// Starts the programs of a node, and adds each new one's fingerprint to the file `served` when all its
    /// processes serve.
    pub(crate) fn start_for_node(
        application: &Application,
        data: Option<&Path>,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: &Arc<Inbox<ShellEvent>>,
    ) -> Rc<Self> {
        let programs = Self::start(application, role_of(application), data, executor, inbox);
        if let Some(data) = data {
            executor.spawn(prove_all(Rc::clone(&programs), data.join("served"))).detach();
        }
        programs
    }
}

async fn prove_all(programs: Rc<ProgramRunner>, file: PathBuf) {
    for processes in programs.children.chunk_by(|one, next| one.process.program == next.process.program) {
        prove(processes, &file).await;
    }
}

async fn prove(processes: &[ChildProcess], file: &Path) {
    // Compute the fingerprint separately for the lookup and for the write, because the program's files may be
    // corrected while the node waits for it to serve.
    let with_fingerprint = |step: fn(&Path, &str) -> bool| {
        let program = Arc::clone(&processes[0].process.program);
        let file = PathBuf::from(file);
        unblock(move || step(&file, &format!("{:016x}", hash_application(&program))))
    };
    if !with_fingerprint(contains).await {
        while !processes.iter().all(|child| child.listens.get() > 0) {
            Timer::after(POLL_INTERVAL).await;
        }
        if !with_fingerprint(add).await {
            log::warn!("cannot write {}: check whether the disk is full or read-only", file.display());
        }
    }
    processes.iter().for_each(|child| child.is_proven.set(true));
}

fn contains(file: &Path, fingerprint: &str) -> bool {
    read_small_text(file).is_ok_and(|text| text.contains(fingerprint))
}

/// Adds `fingerprint` to the file, and drops the oldest one if the file is full. Returns whether the write
/// succeeded.
fn add(file: &Path, fingerprint: &str) -> bool {
    let earlier = read_small_text(file).unwrap_or_default();
    let earlier: String = earlier.split_inclusive('\n').take(FINGERPRINTS_MAX - 1).collect();
    replace_file(file, &format!("{fingerprint}\n{earlier}")).is_ok()
}
