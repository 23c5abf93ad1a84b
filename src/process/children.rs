//! Child processes: which descriptors they inherit, and how they and the orphans among them end.
//!
//! The kernel hands an orphan to the nearest subreaper, or else to process 1. A program's shim (its wrapper
//! process) is a subreaper, and in a container the node is process 1. Both find their children in `/proc`.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, getpid, getppid, kill_process,
    set_parent_process_death_signal, wait, waitid, waitpid,
};
use smol::Timer;

/// How long process 1 waits before it reaps a zombie, because the code that started that child may want its
/// exit status.
const REAP_DELAY: Duration = Duration::from_secs(1);
/// The time that killed children get to exit before `kill_descendants` looks for further ones.
const KILL_INTERVAL: Duration = Duration::from_millis(5);

/// Sets close-on-exec on the descriptors whose path is selected, so that child programs do not inherit them.
/// The standard streams are left unchanged.
#[expect(unsafe_code, reason = "the descriptors belong to other code")]
pub fn close_on_exec(is_selected: impl Fn(&Path) -> bool) {
    for entry in fs::read_dir("/proc/self/fd").into_iter().flatten().flatten() {
        if let Some(number) = number_of(&entry)
            && number > libc::STDERR_FILENO
            && fs::read_link(entry.path()).is_ok_and(|path| is_selected(&path))
        {
            // SAFETY: the call touches no memory, and merely fails on a descriptor that is closed by now.
            unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
    }
}

/// Makes the kernel send `signal` to the process of `command` when the thread that spawns it ends.
///
/// The parent-death signal is set before `exec`: a program that set it itself would miss a parent that is
/// killed while the program starts.
#[expect(unsafe_code, reason = "std has no parent-death signal")]
pub fn end_with_parent(command: &mut Command, signal: Signal) {
    let parent = getpid();
    // SAFETY: the closure only makes system calls and does not allocate, so it is safe between fork and exec.
    unsafe {
        command.pre_exec(move || {
            // Reset the signal to its default action. Until the exec, the handler inherited from the parent
            // would swallow it.
            libc::signal(signal.as_raw(), libc::SIG_DFL);
            set_parent_process_death_signal(Some(signal))?;
            if getppid() == Some(parent) { Ok(()) } else { Err(Errno::SRCH.into()) }
        });
    }
}

/// Kills and reaps all descendants of a subreaper. It works in rounds: each round kills the children that the
/// previous round orphaned. Gives up after `time_max`, because a process may belong to another user or hang
/// in the kernel.
pub fn kill_descendants(time_max: Duration) {
    let since = Instant::now();
    while since.elapsed() < time_max {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) => {
                for child in children() {
                    let _not_permitted = kill_process(child.pid, Signal::KILL);
                }
                std::thread::sleep(KILL_INTERVAL);
            }
            Err(_no_children) => return,
        }
    }
}

/// Reaps orphans for ever if this is process 1, and returns otherwise.
pub(super) async fn reap_orphans() {
    let mut zombies = Vec::new();
    while getpid().is_init() {
        Timer::after(REAP_DELAY).await;
        for zombie in zombies.drain(..) {
            let _reaped_by_its_owner = waitpid(Some(zombie), WaitOptions::NOHANG);
        }
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        if let Ok(Some(_)) = waitid(WaitId::All, peek) {
            zombies.extend(children().iter().filter(|child| child.is_zombie).map(|child| child.pid));
        }
    }
}

struct Child {
    pid: Pid,
    is_zombie: bool,
}

fn children() -> Vec<Child> {
    let own = getpid().as_raw_nonzero().to_string();
    // Find no children if `/proc` belongs to another PID namespace, because its process ids would be wrong
    // here.
    if !fs::read_link("/proc/self").is_ok_and(|number| number == Path::new(&own)) {
        return Vec::new();
    }
    let child = |entry: fs::DirEntry| {
        let pid = Pid::from_raw(number_of(&entry)?)?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        // State and parent follow the name, which is in parentheses and may contain any byte.
        let mut fields = stat.rsplit(|byte| *byte == b')').next()?.split(|byte| *byte == b' ').skip(1);
        let state = fields.next()?;
        let parent = fields.next()?;
        (parent == own.as_bytes()).then_some(Child { pid, is_zombie: state == b"Z" })
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
}

fn number_of(entry: &fs::DirEntry) -> Option<i32> {
    entry.file_name().to_str()?.parse().ok()
}
