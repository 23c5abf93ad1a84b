//! Third-party programs that tests fetch from registries, cache between runs, and start as servers.

use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::mosquitto::free_port;
use super::node::PATIENCE;
use super::program;
use super::skipped::skipped;

/// Unwraps a download. If it failed, the test is skipped, or fails with `FOGFUN_REQUIRE_SDKS=1`.
pub fn is_there<T>(what: &str, fetched: Result<T, String>) -> Option<T> {
    let reason = match fetched {
        Ok(fetched) => return Some(fetched),
        Err(reason) => reason,
    };
    let required = std::env::var("FOGFUN_REQUIRE_SDKS").is_ok_and(|value| value == "1");
    assert!(!required, "FOGFUN_REQUIRE_SDKS=1, but: {reason}");
    skipped(&format!("{what}: {reason}"));
    None
}

/// Returns a Python interpreter with StateFun's SDK, and the protobuf that the SDK asks for.
pub fn python_sdk() -> Result<PathBuf, String> {
    with_packages("sdk-python", "statefun", &["apache-flink-statefun==3.3.0", "protobuf<4"])
}

/// Returns a `node_modules` directory with StateFun's SDK.
pub fn javascript_sdk() -> Result<PathBuf, String> {
    let _alone = lock("sdk-javascript");
    let directory = kept("sdk-javascript");
    let modules = directory.join("node_modules");
    if !modules.join("apache-flink-statefun").is_dir() {
        let npm = program("npm").ok_or("npm is not installed")?;
        std::fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
        let arguments = ["install", "--silent", "--no-save", "--prefix"];
        ran(Command::new(npm).args(arguments).arg(&directory).arg("apache-flink-statefun@3.3.0"))?;
    }
    Ok(modules)
}

/// Returns a Python interpreter that can import `module`, after installing `packages` if necessary.
pub fn with_packages(name: &str, module: &str, packages: &[&str]) -> Result<PathBuf, String> {
    let _alone = lock(name);
    let directory = kept(name);
    let interpreter = directory.join("bin/python");
    let import = format!("import {module}");
    let found = Command::new(&interpreter).args(["-c", &import]).stderr(Stdio::null()).status();
    if !found.is_ok_and(|status| status.success()) {
        let python = program("python3").ok_or("python3 is not installed")?;
        ran(Command::new(python).args(["-m", "venv", "--clear"]).arg(&directory))?;
        ran(Command::new(&interpreter).args(["-m", "pip", "install", "--quiet"]).args(packages))?;
    }
    Ok(interpreter)
}

/// Keeps other tests from using or replacing a download that is under way, until the result is dropped.
fn lock(name: &str) -> File {
    let file = File::create(kept(&format!("{name}.lock"))).unwrap();
    file.lock().unwrap();
    file
}

pub fn kept(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(name)
}

pub fn ran(command: &mut Command) -> Result<(), String> {
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{command:?}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(format!("{command:?}: {}: {}", output.status, said.lines().last().unwrap_or_default()))
}

/// A third-party server process that keeps its port across restarts.
pub struct Server {
    command: Command,
    pub port: u16,
    child: Option<Child>,
}

impl Server {
    /// `command` takes the port as its last argument.
    pub fn new(mut command: Command) -> Self {
        let port = free_port();
        command.arg(port.to_string()).stdin(Stdio::null());
        Self { command, port, child: None }
    }

    pub fn start(&mut self) {
        self.child = Some(self.command.spawn().unwrap());
        let start = Instant::now();
        while TcpStream::connect(("127.0.0.1", self.port)).is_err() {
            let ended = self.child.as_mut().and_then(|child| child.try_wait().unwrap());
            assert!(ended.is_none(), "the server ended: {ended:?}");
            assert!(start.elapsed() < PATIENCE, "the server does not listen");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}
