//! Notifications to the service manager: `sd_notify(3)` datagrams to the socket that `NOTIFY_SOCKET` names.
//!
//! ```text
//! recovering ─ EXTEND_TIMEOUT_USEC ─→ READY ─┬─ WATCHDOG, while every worker runs ─→ STOPPING
//!              while the log is read         └─ SIGHUP: RELOADING ─→ READY
//! ```
//! - The node never waits for the service manager: it drops a datagram that cannot be sent at once.
//! - Without `NOTIFY_SOCKET` the node sends nothing.

use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use super::clock::monotonic_micros;
use super::logger::printable;

/// The extra time that the node requests: repeatedly while a start makes progress, and once when a stop waits
/// for other boards. A longer extension delays the detection of a hang.
pub const EXTENSION: Duration = Duration::from_secs(60);
/// Longest status line, in bytes; the rest is cut off.
pub const STATUS_BYTES_MAX: usize = 200;

/// The service manager, if there is one.
#[derive(Debug, Clone, Default)]
pub struct ServiceManager {
    socket: Option<Arc<(UnixDatagram, SocketAddr)>>,
    watchdog: Option<Duration>,
}

impl ServiceManager {
    pub fn from_environment() -> Self {
        let word = |name: &str| std::env::var(name).ok();
        let socket = std::env::var_os("NOTIFY_SOCKET").and_then(|name| open(&name));
        let watchdog = watchdog_interval(word("WATCHDOG_USEC").as_deref(), word("WATCHDOG_PID").as_deref());
        Self { watchdog: if socket.is_some() { watchdog } else { None }, socket }
    }

    /// The service manager at this socket. Tests pass their own, instead of setting variables.
    pub fn at(socket: &OsStr, watchdog: Option<Duration>) -> Self {
        Self { socket: open(socket), watchdog }
    }

    /// The watchdog timeout of the service manager, if it has one.
    pub fn watchdog(&self) -> Option<Duration> {
        self.watchdog
    }

    pub fn ready(&self) {
        self.notify("READY=1");
    }

    /// Sets the line that `systemctl status` shows.
    pub fn status(&self, line: &str) {
        let line = printable(line.split('\n').next().unwrap_or_default(), &[]);
        let end = line.floor_char_boundary(STATUS_BYTES_MAX);
        self.notify(&format!("STATUS={}", line.get(..end).unwrap_or_default()));
    }

    /// Reports that every worker is responsive.
    pub fn alive(&self) {
        self.notify("WATCHDOG=1");
    }

    /// Reports that the node rereads its files; [`ready`](Self::ready) must follow.
    pub fn reloading(&self) {
        self.notify(&format!("RELOADING=1\nMONOTONIC_USEC={}", monotonic_micros()));
    }

    pub fn stopping(&self) {
        self.notify("STOPPING=1\nSTATUS=stopping: committing the accepted records");
    }

    pub fn extend(&self) {
        self.notify(&format!("EXTEND_TIMEOUT_USEC={}", EXTENSION.as_micros()));
    }

    fn notify(&self, words: &str) {
        if let Some(socket) = &self.socket {
            // Best effort: the node does not depend on the service manager.
            let _lost = socket.0.send_to_addr(words.as_bytes(), &socket.1);
        }
    }
}

/// Periodically asks the service manager for more time while a start makes progress.
#[derive(Debug)]
pub struct StartTimeoutExtender {
    supervisor: ServiceManager,
    steps: u32,
    notified_at: u64,
}

impl StartTimeoutExtender {
    pub fn new(supervisor: &ServiceManager) -> Self {
        supervisor.status("recovering: reading the log");
        Self { supervisor: supervisor.clone(), steps: 0, notified_at: monotonic_micros() }
    }

    /// Counts one more log entry as read, and periodically asks the service manager to extend the start
    /// timeout.
    pub fn step(&mut self) {
        self.steps = self.steps.wrapping_add(1);
        if self.steps.is_multiple_of(STEPS_PER_CHECK) {
            let now = monotonic_micros();
            if now >= self.notified_at + EXTENSION_INTERVAL_US {
                self.notified_at = now;
                self.supervisor.extend();
            }
        }
    }
}

const STEPS_PER_CHECK: u32 = 1024;
const EXTENSION_INTERVAL_US: u64 = 10_000_000;

/// Opens a socket for the address in `NOTIFY_SOCKET`: a path, or `@` and the name of an abstract socket.
/// Returns `None` for other forms (`vsock:`), which are for virtual machines.
fn open(name: &OsStr) -> Option<Arc<(UnixDatagram, SocketAddr)>> {
    let address = match name.as_bytes() {
        [b'@', abstract_name @ ..] => SocketAddr::from_abstract_name(abstract_name).ok()?,
        [b'/', ..] => SocketAddr::from_pathname(name).ok()?,
        _ => return None,
    };
    let socket = UnixDatagram::unbound().ok()?;
    socket.set_nonblocking(true).ok()?;
    Some(Arc::new((socket, address)))
}

/// The watchdog timeout, unless `WATCHDOG_PID` names another process.
fn watchdog_interval(micros: Option<&str>, pid: Option<&str>) -> Option<Duration> {
    let is_ours = pid.is_none_or(|pid| pid.parse() == Ok(std::process::id()));
    let micros: u64 = micros?.parse().ok()?;
    (is_ours && micros > 0).then_some(Duration::from_micros(micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listen_in(directory: &std::path::Path) -> (UnixDatagram, ServiceManager) {
        let path = directory.join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        (socket, ServiceManager::at(path.as_os_str(), None))
    }

    fn heard(socket: &UnixDatagram) -> String {
        let mut bytes = [0; 1024];
        let length = socket.recv(&mut bytes).unwrap();
        String::from_utf8(bytes[..length].to_vec()).unwrap()
    }

    #[test]
    fn words_arrive_at_a_path_and_at_an_abstract_name() {
        let directory = tempfile::tempdir().unwrap();
        let (socket, supervisor) = listen_in(directory.path());
        supervisor.ready();
        assert_eq!(heard(&socket), "READY=1");
        supervisor.reloading();
        let reloading = heard(&socket);
        let micros = reloading.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").unwrap();
        assert!(micros.parse::<u64>().unwrap() > 0);

        let name = format!("fogfun-test-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let socket = UnixDatagram::bind_addr(&address).unwrap();
        let supervisor = ServiceManager { socket: open(format!("@{name}").as_ref()), watchdog: None };
        supervisor.status(&format!("one\nREADY=1 {}", "ä".repeat(STATUS_BYTES_MAX)));
        assert_eq!(heard(&socket), "STATUS=one", "a status is one line and says nothing else");
        supervisor.status(&"ä".repeat(STATUS_BYTES_MAX));
        assert_eq!(heard(&socket).len(), "STATUS=".len() + STATUS_BYTES_MAX);
    }

    #[test]
    fn a_service_manager_that_does_not_read_blocks_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let (socket, supervisor) = listen_in(directory.path());
        (0..10_000).for_each(|_| supervisor.alive());
        drop(socket);
        supervisor.alive();
        assert!(open("relative".as_ref()).is_none());
        ServiceManager::default().alive();
    }

    #[test]
    fn a_watchdog_is_for_the_process_that_it_names() {
        let own = std::process::id().to_string();
        let half = Some(Duration::from_micros(500_000));
        assert_eq!(watchdog_interval(Some("500000"), None), half);
        assert_eq!(watchdog_interval(Some("500000"), Some(&own)), half);
        assert_eq!(watchdog_interval(Some("500000"), Some("1")), None);
        assert_eq!(watchdog_interval(Some("0"), None), None);
        assert_eq!(watchdog_interval(None, None), None);
    }
}
