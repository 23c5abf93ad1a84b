//! A real broker that a test starts itself, on a free port, in a directory of its own.

use std::fmt::Write as _;
use std::net::{Ipv4Addr, TcpStream};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::skipped::skipped_without_broker;
use super::{program, scratch, wait_until};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tuning {
    /// As the documentation recommends: large windows and queues, no Nagle delay, persistence.
    Tuned,
    /// Debian's defaults: 20 records in flight, drops beyond 1,000 queued, Nagle's algorithm, persistence.
    Stock,
}

/// A running broker; ended when dropped.
pub struct Mosquitto {
    pub port: u16,
    program: PathBuf,
    directory: tempfile::TempDir,
    child: Option<Child>,
}

/// How long a broker on this machine may take to listen, or to end when asked to.
const WAIT_MAX: Duration = Duration::from_secs(20);

impl Mosquitto {
    /// Starts a broker. If none is installed, reports a skip, or fails with `FOGFUN_REQUIRE_BROKER=1`.
    pub fn start(tuning: Tuning) -> Option<Self> {
        let Some(program) = program("mosquitto") else {
            skipped_without_broker();
            return None;
        };
        let mut broker = Self { port: free_port(), program, directory: scratch("broker"), child: None };
        broker.write_configuration(tuning);
        broker.start_again();
        Some(broker)
    }

    /// Restarts the broker on the same port and directory after [`stop`](Self::stop) or [`kill`](Self::kill).
    pub fn start_again(&mut self) {
        assert!(self.child.is_none(), "the broker runs");
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.directory.path().join("broker.log"))
            .unwrap();
        let child = Command::new(&self.program)
            .arg("-c")
            .arg(self.directory.path().join("broker.conf"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
        let port = self.port;
        wait_until("the broker listens", WAIT_MAX, || {
            let ended = self.child.as_mut().unwrap().try_wait().unwrap();
            assert!(ended.is_none(), "the broker ended at once: {}", self.log());
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
        });
    }

    /// Sends SIGTERM, and waits until the broker has saved its sessions and exited.
    pub fn stop(&mut self) {
        self.end(Signal::TERM);
    }

    /// Sends SIGKILL: the broker loses everything since its last save.
    pub fn kill(&mut self) {
        self.end(Signal::KILL);
    }

    /// Makes the broker save its sessions, as it does every `autosave_interval`, and waits for the file.
    pub fn save(&self) {
        let child = self.child.as_ref().expect("the broker runs");
        let saved = self.directory.path().join("mosquitto.db");
        let _ = std::fs::remove_file(&saved);
        kill_process(Pid::from_child(child), Signal::USR1).unwrap();
        // The broker renames the file when it is complete.
        wait_until("the broker saves", WAIT_MAX, || saved.exists());
    }

    /// Sends SIGSTOP: the broker's sockets stay open, but it does not answer.
    pub fn freeze(&self) {
        let child = self.child.as_ref().expect("the broker runs");
        kill_process(Pid::from_child(child), Signal::STOP).unwrap();
    }

    /// SIGCONT.
    pub fn thaw(&self) {
        let child = self.child.as_ref().expect("the broker runs");
        kill_process(Pid::from_child(child), Signal::CONT).unwrap();
    }

    /// Deletes the saved sessions of a stopped broker.
    pub fn forget(&self) {
        assert!(self.child.is_none(), "the broker runs");
        let _ = std::fs::remove_file(self.directory.path().join("mosquitto.db"));
    }

    /// Appends to the configuration; read at the next start.
    pub fn configure(&self, text: &str) {
        let path = self.directory.path().join("broker.conf");
        let configuration = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, configuration + text).unwrap();
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the broker runs").id()
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.directory.path().join("broker.log")).unwrap_or_default()
    }

    /// Whether the broker has logged this client's subscription to this filter.
    pub fn has_subscription(&self, client_id: &str, filter: &str) -> bool {
        self.log().lines().any(|line| line.contains(&format!(" {client_id} ")) && line.ends_with(filter))
    }

    fn end(&mut self, signal: Signal) {
        let Some(mut child) = self.child.take() else {
            return;
        };
        // Mosquitto forgets a signal that arrives after it listens and before its main loop begins.
        wait_until("the broker ends", WAIT_MAX, || {
            let _ = kill_process(Pid::from_child(&child), signal);
            child.try_wait().unwrap().is_some()
        });
    }

    fn write_configuration(&self, tuning: Tuning) {
        let directory = self.directory.path().display();
        let mut text = format!(
            "listener {} 127.0.0.1\nallow_anonymous true\npersistence true\npersistence_location {directory}/\n",
            self.port
        );
        // Started as root, Mosquitto would switch to the user `mosquitto`, which cannot write here.
        if rustix::process::geteuid().is_root() {
            text.push_str("user root\n");
        }
        if tuning == Tuning::Tuned {
            text.push_str("max_inflight_messages 1000\nmax_queued_messages 100000\nset_tcp_nodelay true\n");
        }
        writeln!(
            text,
            "log_type error\nlog_type warning\nlog_type notice\nlog_type subscribe\nlog_dest stderr"
        )
        .unwrap();
        std::fs::write(self.directory.path().join("broker.conf"), text).unwrap();
    }
}

impl Drop for Mosquitto {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A free port that stays free while its server restarts.
///
/// The kernel gives no port of this range to other sockets by itself, and this process gives each one once.
pub fn free_port() -> u16 {
    static CLAIMED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut claimed = CLAIMED.lock().unwrap();
    // A trial listener would live on in the children that other threads are starting, so this connects.
    let is_free = |port: &u16| TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).is_err();
    loop {
        match claimed.find(is_free) {
            Some(port) => return port,
            None => *claimed = claim_ports(),
        }
    }
}

/// Ports that no other process of tests takes while this one lives. The claim is the name of a socket.
fn claim_ports() -> Range<u16> {
    const PORTS: u16 = 100;
    let claim = |first: &u16| {
        let name = SocketAddr::from_abstract_name(format!("fogfun-test-ports-{first}")).unwrap();
        UnixDatagram::bind_addr(&name).map(std::mem::forget).is_ok()
    };
    let first = (20_000..32_000).step_by(PORTS.into()).find(claim).expect("ports are left");
    first..first + PORTS
}
