//! Re-executes the process, which drops all its sockets, calls, operations and clients at once.
//!
//! The process id stays, so this works under systemd and as process 1 of a container. [`hold_signals`] blocks
//! the stop signals in every thread except the one that calls [`replace_process`], which blocks them just
//! before `execve`. A signal that arrives later stays pending for the new program. One that arrived earlier
//! stops the old program cleanly.

use std::ffi::{CString, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use fogfun_process::clock::monotonic_micros;

/// Set when a stop signal has arrived.
static IS_TO_END: AtomicBool = AtomicBool::new(false);
/// The value that [`served`] reads after the process is re-executed.
static SERVED: Mutex<String> = Mutex::new(String::new());
/// The value that [`failure`] reads after the process is re-executed.
static FAILURE: Mutex<String> = Mutex::new(String::new());
/// The value that [`takeovers`] reads after the process is re-executed.
static TAKEOVERS: Mutex<String> = Mutex::new(String::new());

/// Saves the periods in which the cluster had a leader, so that the process still knows them after it is
/// re-executed. Each span is a start and an end, in milliseconds before now.
pub fn keep_served(spans: &[(u64, u64)]) {
    let at = |ago_ms: u64| (monotonic_micros() / 1000).saturating_sub(ago_ms);
    let spans: Vec<String> =
        spans.iter().map(|(begin, end)| format!("{}-{}", at(*begin), at(*end))).collect();
    *SERVED.lock().unwrap_or_else(PoisonError::into_inner) = spans.join(",");
}

/// The periods that [`keep_served`] saved before the process was re-executed.
pub fn served() -> Vec<(u64, u64)> {
    let ago = |at: &str| Some((monotonic_micros() / 1000).saturating_sub(at.parse().ok()?));
    let span = |span: &str| span.split_once('-').and_then(|(begin, end)| Some((ago(begin)?, ago(end)?)));
    std::env::var(VARIABLE).unwrap_or_default().split(',').filter_map(span).collect()
}

/// Saves the error with which functions keep failing on this board, so that the process still knows it after
/// it re-executes itself. A restart by the operator forgets it.
pub fn keep_failure(text: Option<&str>) {
    *FAILURE.lock().unwrap_or_else(PoisonError::into_inner) = text.unwrap_or_default().replace('\0', " ");
}

/// The text that [`keep_failure`] saved before the process was re-executed.
pub fn failure() -> Option<String> {
    std::env::var(FAILURE_VARIABLE).ok().filter(|text| !text.is_empty())
}

/// Saves the number of leader changes that followed each other within seconds, for the re-executed process.
pub fn keep_takeovers(count: u64) {
    *TAKEOVERS.lock().unwrap_or_else(PoisonError::into_inner) = count.to_string();
}

/// The count that [`keep_takeovers`] saved before the process was re-executed.
pub fn takeovers() -> u64 {
    std::env::var(TAKEOVERS_VARIABLE).ok().and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// Collects the exit status of the previous program's child processes, which exited when the process was
/// re-executed.
pub fn reap_children() {
    if std::env::var_os(VARIABLE).is_some() {
        while let Ok(Some(_)) = rustix::process::wait(rustix::process::WaitOptions::NOHANG) {}
    }
}

/// The environment variable that passes the periods with a leader to the re-executed process. A file is not
/// used, because the disk may hang.
const VARIABLE: &str = "FOGFUN_SERVED";
const FAILURE_VARIABLE: &str = "FOGFUN_FAILURE";
const TAKEOVERS_VARIABLE: &str = "FOGFUN_TAKEOVERS";

/// Blocks SIGTERM, SIGINT and SIGHUP in this thread and all threads that it starts. Also installs a handler
/// that records a stop signal immediately, since the thread that acts on it may be busy. Handlers that are
/// installed later run in addition.
#[expect(unsafe_code, reason = "only a handler knows at once")]
pub fn hold_signals() {
    extern "C" fn note(_signal: libc::c_int) {
        IS_TO_END.store(true, Ordering::Relaxed);
    }
    mask_signals(libc::SIG_BLOCK);
    for signal in [libc::SIGTERM, libc::SIGINT] {
        // SAFETY: the handler only stores into an atomic.
        unsafe { libc::signal(signal, note as extern "C" fn(libc::c_int) as libc::sighandler_t) };
    }
}

/// Unblocks the signals in this thread. Call it once their handlers are installed.
pub fn take_signals() {
    mask_signals(libc::SIG_UNBLOCK);
}

/// Shuts down all sockets and re-executes the program with the same arguments. Returns instead if a stop
/// signal has arrived.
///
/// Sockets are shut down first, because `execve` waits for all threads, and one may hang on a bad disk.
pub fn replace_process(why: &str) {
    mask_signals(libc::SIG_BLOCK);
    if IS_TO_END.load(Ordering::Relaxed) {
        return take_signals();
    }
    log::warn!("{why}; restarting");
    // Turn logging off: other threads would log socket errors that only this shutdown causes.
    log::set_max_level(log::LevelFilter::Off);
    shut_down_sockets();
    let arguments: Result<Vec<CString>, _> =
        std::env::args_os().map(|argument| CString::new(argument.as_bytes())).collect();
    let error = match arguments {
        Ok(arguments) => re_execute(&arguments),
        Err(error) => error.into(),
    };
    log::set_max_level(log::LevelFilter::Error);
    log::error!("cannot restart: {error}");
    std::process::exit(1);
}

/// Shuts down all sockets and exits, for a program that must not be re-executed. Its supervisor restarts it.
pub fn end_process(why: &str) {
    log::warn!("{why}; exiting, so that the service manager restarts the node");
    log::set_max_level(log::LevelFilter::Off);
    shut_down_sockets();
    std::process::exit(1);
}

#[expect(unsafe_code, reason = "std's exec clears the signal mask, which must be kept")]
fn re_execute(arguments: &[CString]) -> io::Error {
    let pointers = |texts: &[CString]| -> Vec<*const libc::c_char> {
        texts.iter().map(|text| text.as_ptr()).chain([std::ptr::null()]).collect()
    };
    let environment = environment();
    let arguments = pointers(arguments);
    let variables = pointers(&environment);
    // SAFETY: the path and the null-terminated lists of strings outlive the call. `/proc/self/exe` refers to
    // the running program even after an upgrade.
    unsafe { libc::execve(c"/proc/self/exe".as_ptr(), arguments.as_ptr(), variables.as_ptr()) };
    io::Error::last_os_error()
}

fn environment() -> Vec<CString> {
    let saved = [(VARIABLE, &SERVED), (FAILURE_VARIABLE, &FAILURE), (TAKEOVERS_VARIABLE, &TAKEOVERS)];
    let kept = saved.map(|(name, value)| {
        (name.into(), value.lock().unwrap_or_else(PoisonError::into_inner).clone().into())
    });
    let others = std::env::vars_os().filter(|(name, _)| saved.iter().all(|(own, _)| name != *own));
    let variables = others.chain(kept);
    let text = |(name, value): (OsString, OsString)| {
        CString::new([name.as_bytes(), b"=", value.as_bytes()].concat())
    };
    variables.filter_map(|variable| text(variable).ok()).collect()
}

#[expect(unsafe_code, reason = "the sockets belong to other threads, which may hang")]
fn shut_down_sockets() {
    let files = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let numbers = files.filter_map(|file| file.file_name().to_str()?.parse().ok());
    // Keep the standard streams, which are sockets when they go to the journal.
    for number in numbers.filter(|number| *number > libc::STDERR_FILENO) {
        // SAFETY: `shutdown` touches no memory, and merely fails on a descriptor that is not a socket.
        unsafe { libc::shutdown(number, libc::SHUT_RDWR) };
    }
}

#[expect(unsafe_code, reason = "neither std nor rustix can set a thread's signal mask")]
fn mask_signals(how: libc::c_int) {
    // SAFETY: a signal set is plain data, and is initialised here.
    unsafe {
        let mut set: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP] {
            libc::sigaddset(&raw mut set, signal);
        }
        libc::pthread_sigmask(how, &raw const set, std::ptr::null_mut());
    }
}
