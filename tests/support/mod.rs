//! Helpers for tests and benchmarks that run real processes: a broker, independent clients and nodes.
//!
//! - [`mosquitto`]: a real Mosquitto on a free loopback port, in its own directory, ended by its process id.
//! - [`wire`] and [`connection`]: MQTT packets on a socket, using only rumqttc's codecs.
//! - [`http`]: a minimal server for remote functions.
//! - [`publisher`]: publishes messages at a fixed rate, exactly or at least once, across broker restarts.
//! - [`subscriber`]: records deliveries in order. It **keeps** duplicates, because the tests look for them.
//! - [`node`]: a node as a child process that can be killed, stopped and restarted, and its failpoints.
//! - [`ingress`]: a node with one ingress, and records for it.
//! - [`boards`]: nodes that form a cluster.
//! - [`network`]: a network whose links can be cut.
//! - [`small_disk`]: disks that fill up or stall.
//! - [`fetched`]: servers in other languages, from their registries.
//! - [`environment`]: keeps the shell's variables away from the programs under test.
//! - [`effort`]: how many seeds and rounds a test takes.
//! - [`skipped`]: reports that a test cannot run on this machine.
//! - [`trouble`]: a rig of broker, node and subscriber.
//! - [`worn`]: a node with a history of folds, for tests that damage its files.
//! - [`books`]: compares received records with the expected ones.
//!
//! These helpers share no code with `src/mqtt`, so they cannot repeat its misreadings of the protocol.

#![allow(dead_code, unreachable_pub, missing_docs, reason = "each test binary uses another part of it")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test that cannot go on says so by a panic"
)]

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

pub mod boards;
pub mod books;
pub mod connection;
pub mod effort;
pub mod environment;
pub mod fetched;
pub mod http;
pub mod ingress;
pub mod module_yaml;
pub mod mosquitto;
pub mod network;
pub mod node;
pub mod publisher;
pub mod segments;
pub mod skipped;
pub mod small_disk;
pub mod subscriber;
pub mod trouble;
pub mod wire;
pub mod worn;

/// Polls `holds` until it is true. Panics with `what` after `within`.
pub fn wait_until(what: &str, within: Duration, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    loop {
        let look = Instant::now();
        if holds() {
            return;
        }
        assert!(start.elapsed() < within, "waited {within:?} in vain: {what}");
        pause_after(look);
    }
}

/// Sleeps after a look that began at `look`. A look that starts a process would otherwise keep a core busy.
pub fn pause_after(look: Instant) {
    let pause = look.elapsed() * 5;
    std::thread::sleep(pause.clamp(Duration::from_millis(5), Duration::from_millis(200)));
}

/// Prints to stderr, bypassing the test runner's capture of output.
pub fn say(text: &str) {
    let mut stderr = std::io::stderr();
    let _ = writeln!(stderr, "{text}");
}

/// Whether to run the nightly form: longer, with more kills.
pub fn nightly() -> bool {
    std::env::var("FOGFUN_NIGHTLY").is_ok_and(|value| value == "1")
}

/// Creates a temporary directory whose path is short enough for a UNIX socket.
pub fn scratch(name: &str) -> tempfile::TempDir {
    tempfile::Builder::new().prefix(&format!("fogfun-{name}-")).tempdir().unwrap()
}

/// Writes an executable script.
///
/// A child process writes it. A file that this process opened would stay open in the children that other
/// tests are starting, and could not be executed until they have all started: `Text file busy`.
pub fn write_script(path: &Path, text: &str) {
    let write = r#"printf %s "$1" >"$0" && chmod 755 "$0""#;
    assert!(Command::new("sh").args(["-c", write]).arg(path).arg(text).status().unwrap().success());
}

/// Whether strace is installed, and may trace a process here.
pub fn can_trace() -> bool {
    let traced = std::process::Command::new("strace").args(["-D", "-f", "-o", "/dev/null", "true"]).output();
    traced.is_ok_and(|output| output.status.success())
}

/// The program's path if it is installed where Debian puts it or on `PATH`.
pub fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin", "/usr/bin"].map(PathBuf::from))
        .map(|directory| directory.join(name))
        .find(|candidate| candidate.is_file())
}

/// A seeded random number generator.
pub struct Seeded(pub fastrand::Rng);

impl Seeded {
    /// Seeds from the variable `SEED`, or else `default`. Prints the seed, so that a failure can be repeated.
    pub fn from_environment(default: u64) -> Self {
        let seed = std::env::var("SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(default);
        eprintln!("SEED={seed}");
        Self(fastrand::Rng::with_seed(seed))
    }

    pub fn next(&mut self) -> u64 {
        self.0.u64(..)
    }

    /// At least `low`, less than `high`.
    pub fn within(&mut self, low: u64, high: u64) -> u64 {
        self.0.u64(low..high)
    }
}
