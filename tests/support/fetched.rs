//! Third-party programs that tests fetch from registries, cache between runs, and start as servers.

use std::ffi::OsStr;
use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use super::environment::tool;
use super::mosquitto::free_port;
use super::node::WAIT_MAX;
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

/// Returns a Python interpreter with StateFun's SDK. A download that fails is not repeated for other tests.
pub fn python_sdk() -> Result<PathBuf, String> {
    static FETCHED: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    FETCHED.get_or_init(fetch_python_sdk).clone()
}

fn fetch_python_sdk() -> Result<PathBuf, String> {
    // The SDK asks for a protobuf below 4.
    let packages = ["apache-flink-statefun==3.3.0", "protobuf==3.20.3"];
    let python = with_packages("sdk-python", "statefun", &packages)?;

    // The tests' Pythons write no bytecode, and would spend half of each start on compiling the package.
    let package = concat!(env!("CARGO_MANIFEST_DIR"), "/src/python/fogfun");
    let _only_slower_if_it_fails = ran(Command::new(&python).args(["-m", "compileall", "-q", package]));
    Ok(python)
}

/// Returns a `node_modules` directory with StateFun's SDK.
pub fn javascript_sdk() -> Result<PathBuf, String> {
    static FETCHED: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    FETCHED.get_or_init(fetch_javascript_sdk).clone()
}

fn fetch_javascript_sdk() -> Result<PathBuf, String> {
    // The tests use `node --test`, which older versions lack.
    ran(Command::new("node").args(["-e", "require('node:test')"]))
        .map_err(|_| "Node.js 18 or newer is not installed")?;
    let _alone = lock("sdk-javascript");
    let directory = kept("sdk-javascript");
    let modules = directory.join("node_modules");
    if !modules.join("apache-flink-statefun").is_dir() {
        let npm = program("npm").ok_or("npm is not installed")?;
        std::fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
        let arguments = ["install", "--silent", "--no-save", "--prefix"];
        ran(tool(npm).args(arguments).arg(&directory).arg("apache-flink-statefun@3.3.0"))?;
    }
    Ok(modules)
}

/// Returns a Python interpreter that can import `module`, after installing `packages` if necessary.
pub fn with_packages(name: &str, module: &str, packages: &[&str]) -> Result<PathBuf, String> {
    let _alone = lock(name);
    let directory = kept(name);
    let interpreter = directory.join("bin/python");
    let import = || ran(Command::new(&interpreter).args(["-c", &format!("import {module}")]));
    if import().is_err() {
        let python = program("python3").ok_or("python3 is not installed")?;
        // With `-I`, a package on the developer's `PYTHONPATH` does not count as installed.
        ran(tool(python).args(["-I", "-m", "venv", "--clear"]).arg(&directory))
            .map_err(|_| "Python cannot make a virtual environment (Debian: apt install python3-venv)")?;
        ran(tool(&interpreter).args(["-I", "-m", "pip", "install", "--quiet"]).args(packages))?;
        import()?;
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

/// The error leaves out the command's variables, which may be secret.
pub fn ran(command: &mut Command) -> Result<(), String> {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let shown = Vec::from_iter(words.map(OsStr::to_string_lossy)).join(" ");
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{shown}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(format!("{shown}: {}: {}", output.status, said.lines().last().unwrap_or_default()))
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
            assert!(start.elapsed() < WAIT_MAX, "the server does not listen");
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
