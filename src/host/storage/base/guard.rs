//! Turns a memory fault inside LMDB into an error message and exit code 1.
//!
//! LMDB trusts the offsets, sizes and flags in its pages, and the checksums cover only keys and values. So a
//! page that breaks after its [check](super::checks) can raise SIGSEGV, and a sector that becomes unreadable
//! SIGBUS. The process cannot continue after either, but it can say why it ends. The next start checks again.
//!
//! The base is blamed if any thread is using it. Elsewhere, safe code faults only by a stack overflow, and
//! the handler of std reports that first.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// While one exists, a memory fault is blamed on the base.
pub(super) struct Guard(());

impl Guard {
    pub(super) fn enter() -> Self {
        GUARDS.fetch_add(1, Ordering::SeqCst);
        Self(())
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        GUARDS.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Installs the handler, once for the process.
#[expect(unsafe_code, reason = "signal libraries refuse faults, and do not use the alternate stack")]
pub(super) fn install() {
    // SAFETY: an action is plain data, valid if zeroed. The handler is async-signal-safe. With `SA_SIGINFO`,
    // the previous handler has the type `Handler`, unless it is the default or ignores the signal.
    let replace = |signal| unsafe {
        let [mut action, mut previous]: [libc::sigaction; 2] = std::mem::zeroed();
        action.sa_sigaction = on_fault as Handler as libc::sighandler_t;
        // The alternate stack lets the handler run after a stack overflow.
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigaction(signal, &raw const action, &raw mut previous);
        let address = previous.sa_sigaction;
        let is_handler =
            previous.sa_flags & libc::SA_SIGINFO != 0 && ![libc::SIG_DFL, libc::SIG_IGN].contains(&address);
        is_handler.then(|| std::mem::transmute::<libc::sighandler_t, Handler>(address))
    };
    PREVIOUS.get_or_init(|| [libc::SIGSEGV, libc::SIGBUS].map(replace));
}

#[expect(unsafe_code, reason = "a signal handler may only make system calls")]
extern "C" fn on_fault(signal: libc::c_int, info: *mut libc::siginfo_t, context: *mut libc::c_void) {
    let previous = PREVIOUS.get().and_then(|handlers| handlers[usize::from(signal == libc::SIGBUS)]);
    if let Some(handler) = previous {
        handler(signal, info, context);
    }
    // SAFETY: the kernel passes a valid `info`. The calls are async-signal-safe, and the texts are static.
    unsafe {
        let is_from_kernel = 0 < (*info).si_code;
        if is_from_kernel && 0 < GUARDS.load(Ordering::SeqCst) {
            for text in ["error: ", ADVICE, "\n"] {
                libc::write(libc::STDERR_FILENO, text.as_ptr().cast(), text.len());
            }
            libc::_exit(1);
        }
        if previous.is_none() {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
}

type Handler = extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void);

static GUARDS: AtomicUsize = AtomicUsize::new(0);
/// The handlers of SIGSEGV and SIGBUS that `install` replaced.
static PREVIOUS: OnceLock<[Option<Handler>; 2]> = OnceLock::new();

pub(super) const ADVICE: &str = "base/data.mdb in the data directory has a damaged or unreadable page. Replace \
    the storage. Then restore a snapshot, or keep what can be read with `fogfun doctor --accept`; a board of a \
    cluster gets a copy if it starts with an empty directory";
