//! Turns a memory fault inside LMDB into an error message and exit code 1.
//!
//! LMDB trusts the offsets, sizes and flags in its pages, and the checksums cover only keys and values. So a
//! page that breaks after its [check](super::checks) can raise SIGSEGV, and a sector that becomes unreadable
//! can raise SIGBUS. The process cannot continue after either signal, but it can report why it exits. The
//! next start checks the pages again.
//!
//! A fault is reported as database damage if any thread is using LMDB. Elsewhere, safe code faults only by a
//! stack overflow, and the handler of std reports that first.
//!
//! In a debug build LMDB has assertions, which abort at some damaged pages. An abort has other causes too, so
//! it is reported as database damage only if the aborting thread is using LMDB.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Marks that a thread is using LMDB. While a guard exists, any memory fault, and an abort of the guard's
/// thread, is reported as a damaged database.
pub(super) struct LmdbGuard {
    /// The slot of [`USERS`] that holds the id of this guard's thread.
    user: Option<&'static AtomicUsize>,
}

impl LmdbGuard {
    pub(super) fn enter() -> Self {
        GUARDS.fetch_add(1, Ordering::SeqCst);
        let claims = |user: &&AtomicUsize| {
            user.compare_exchange(0, this_thread(), Ordering::SeqCst, Ordering::SeqCst).is_ok()
        };
        Self { user: USERS.iter().find(claims) }
    }
}

impl Drop for LmdbGuard {
    fn drop(&mut self) {
        GUARDS.fetch_sub(1, Ordering::SeqCst);
        if let Some(user) = self.user {
            user.store(0, Ordering::SeqCst);
        }
    }
}

/// Identifies the calling thread by the address of its `errno`, which a signal handler may ask for.
#[expect(unsafe_code, reason = "the thread ids of std are not async-signal-safe")]
fn this_thread() -> usize {
    // SAFETY: the function has no preconditions.
    unsafe { libc::__errno_location().addr() }
}

/// Installs the handlers, once for the process.
#[expect(unsafe_code, reason = "signal libraries refuse faults, and do not use the alternate stack")]
pub(super) fn install() {
    // SAFETY: an action is plain data, valid if zeroed. The handlers are async-signal-safe. With
    // `SA_SIGINFO`, the previous handler has the type `Handler`, unless it is the default or ignores the
    // signal.
    let replace = |signal, handler: Handler| unsafe {
        let [mut action, mut previous]: [libc::sigaction; 2] = std::mem::zeroed();
        action.sa_sigaction = handler as libc::sighandler_t;
        // The alternate stack lets the handler run after a stack overflow.
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigaction(signal, &raw const action, &raw mut previous);
        let address = previous.sa_sigaction;
        let is_handler =
            previous.sa_flags & libc::SA_SIGINFO != 0 && ![libc::SIG_DFL, libc::SIG_IGN].contains(&address);
        is_handler.then(|| std::mem::transmute::<libc::sighandler_t, Handler>(address))
    };
    PREVIOUS.get_or_init(|| {
        if LMDB_ASSERTS {
            replace(libc::SIGABRT, on_abort);
        }
        [libc::SIGSEGV, libc::SIGBUS].map(|signal| replace(signal, on_fault))
    });
}

#[expect(unsafe_code, reason = "a signal handler may only make system calls")]
extern "C" fn on_fault(signal: libc::c_int, info: *mut libc::siginfo_t, context: *mut libc::c_void) {
    let previous = PREVIOUS.get().and_then(|handlers| handlers[usize::from(signal == libc::SIGBUS)]);
    if let Some(handler) = previous {
        handler(signal, info, context);
    }
    // SAFETY: the kernel passes a valid `info`. The calls are async-signal-safe.
    unsafe {
        let is_from_kernel = (*info).si_code > 0;
        if is_from_kernel && GUARDS.load(Ordering::SeqCst) > 0 {
            exit_with_advice();
        }
        if previous.is_none() {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
}

#[expect(unsafe_code, reason = "a signal handler may only make system calls")]
extern "C" fn on_abort(signal: libc::c_int, info: *mut libc::siginfo_t, _context: *mut libc::c_void) {
    // SAFETY: the kernel passes a valid `info`. The calls are async-signal-safe.
    unsafe {
        // Tell an `abort` call, which signals its own thread, from systemd's watchdog, which signals the
        // whole process.
        let is_own = (*info).si_code == libc::SI_TKILL;
        if is_own && USERS.iter().any(|user| user.load(Ordering::SeqCst) == this_thread()) {
            exit_with_advice();
        }
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

#[expect(unsafe_code, reason = "a signal handler may only make system calls")]
fn exit_with_advice() -> ! {
    // SAFETY: the calls are async-signal-safe, and the texts are static.
    unsafe {
        for text in ["error: ", ADVICE, "\n"] {
            libc::write(libc::STDERR_FILENO, text.as_ptr().cast(), text.len());
        }
        libc::_exit(1)
    }
}

type Handler = extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void);

/// Whether LMDB has assertions, which abort on some damaged pages. Its crate compiles them in debug builds
/// only.
const LMDB_ASSERTS: bool = cfg!(debug_assertions);
/// The number of slots in `USERS`: enough for a few nested guards on each thread of a node.
const USERS_MAX: usize = if LMDB_ASSERTS { 64 } else { 0 };

static GUARDS: AtomicUsize = AtomicUsize::new(0);
/// The ids of the threads that are using LMDB; 0 marks a free slot. If a thread finds no free slot, its abort
/// is not reported as a damaged database.
static USERS: [AtomicUsize; USERS_MAX] = [const { AtomicUsize::new(0) }; USERS_MAX];
/// The handlers of SIGSEGV and SIGBUS that `install` replaced.
static PREVIOUS: OnceLock<[Option<Handler>; 2]> = OnceLock::new();

pub(super) const ADVICE: &str = "base/data.mdb in the data directory has a damaged or unreadable page. Replace \
    the storage. Then restore a snapshot, or keep what can be read with `fogfun doctor --accept`; a board of \
    a cluster copies the data from another board if it starts with an empty directory";

#[cfg(all(test, debug_assertions))]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    use super::*;

    #[expect(unsafe_code, reason = "only a copy of this process can show how an abort ends it")]
    fn end_of_abort(is_in_base: bool) -> ExitStatus {
        install();
        let mut status = 0;
        // SAFETY: the child makes only async-signal-safe calls, and never returns.
        unsafe {
            let child = libc::fork();
            if child == 0 {
                libc::close(libc::STDERR_FILENO);
                libc::prctl(libc::PR_SET_DUMPABLE, 0);
                let _guard = is_in_base.then(LmdbGuard::enter);
                libc::abort();
            }
            assert_eq!(libc::waitpid(child, &raw mut status, 0), child);
        }
        ExitStatus::from_raw(status)
    }

    #[test]
    fn an_abort_is_blamed_on_the_base_only_in_a_thread_that_uses_it() {
        assert_eq!(end_of_abort(true).code(), Some(1));
        assert_eq!(end_of_abort(false).signal(), Some(libc::SIGABRT));
    }
}
