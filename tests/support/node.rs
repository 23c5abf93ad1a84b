//! A node as a child process with a data directory, which a test can kill at a failpoint and restart.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::process::{Pid, Signal, kill_process};

use super::environment::tool;
use super::scratch;

/// How long a node may take to start, end or answer on a busy machine.
pub const WAIT_MAX: Duration = Duration::from_secs(30);

/// How long `cluster recover` watches for signs of life, instead of 30 s.
const RECOVER_WATCH_MS: &str = "2000";

/// A named point of the program at which it can be made to kill itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Failpoint {
    /// A frame is written to the log, not synced.
    AfterWrite,
    /// A frame is synced; nothing of it has been acknowledged.
    AfterSync,
    /// The bytes of a PUBREC are about to be written to the socket.
    BeforePubrec,
    /// The PUBREC has been written, but not the PUBCOMP.
    AfterPubrec,
    /// One transaction of a fold is committed, more are to come.
    DuringFold,
    /// A log segment whose epochs are all in the base is about to be freed.
    AtSegmentRelease,
}

impl Failpoint {
    /// The failpoint's name in `FOGFUN_FAILPOINT`.
    pub fn name(self) -> &'static str {
        match self {
            Self::AfterWrite => "after-write",
            Self::AfterSync => "after-sync",
            Self::BeforePubrec => "before-pubrec",
            Self::AfterPubrec => "after-pubrec",
            Self::DuringFold => "during-fold",
            Self::AtSegmentRelease => "at-segment-release",
        }
    }
}

#[derive(Clone, Debug)]
pub struct DeadLetter {
    pub function_type: String,
    pub id: String,
    pub key: String,
    pub reason: String,
    /// Empty if it is not known.
    pub topic: String,
}

/// An application binary with its module and data directory. [`start`](Self::start) runs it as a process.
pub struct Node {
    binary: PathBuf,
    /// A wrapper command with its arguments; empty if the binary runs directly.
    through: Vec<String>,
    directory: tempfile::TempDir,
    arguments: Vec<String>,
    child: Option<Child>,
    /// How many entries the failpoint log must have after the next failpoint kill.
    deaths_asked_for: usize,
    /// How long the node may take to start or end.
    wait_max: Duration,
}

impl Node {
    /// A node that has not been started. `arguments` follow `run module.yaml --data DIR`.
    pub fn new(binary: &Path, module_yaml: &str, arguments: &[&str]) -> Self {
        let node = Self {
            binary: binary.to_owned(),
            through: Vec::new(),
            directory: scratch("node"),
            arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect(),
            child: None,
            deaths_asked_for: 0,
            wait_max: WAIT_MAX,
        };
        node.set_module(module_yaml);
        node
    }

    /// Replaces [`PATIENCE`] as the time that the node may take to start or end.
    pub fn set_wait_max(&mut self, wait_max: Duration) {
        self.wait_max = wait_max;
    }

    /// Replaces the program for the next start and the next commands.
    pub fn set_binary(&mut self, binary: &Path) {
        self.binary = binary.to_owned();
    }

    /// Replaces module.yaml; read at the next start.
    pub fn set_module(&self, module_yaml: &str) {
        std::fs::write(self.module_path(), module_yaml).unwrap();
    }

    pub fn module_path(&self) -> PathBuf {
        self.directory.path().join("module.yaml")
    }

    /// Replaces the arguments and returns the previous ones.
    pub fn set_arguments<T: AsRef<str>>(&mut self, arguments: &[T]) -> Vec<String> {
        let arguments = arguments.iter().map(|argument| argument.as_ref().to_owned()).collect();
        std::mem::replace(&mut self.arguments, arguments)
    }

    pub fn add_arguments(&mut self, arguments: &[&str]) {
        self.arguments.extend(arguments.iter().map(|argument| (*argument).to_owned()));
    }

    /// Makes later starts use a wrapper, such as `nsenter`, that executes the binary in its own place.
    pub fn start_through(&mut self, program: &[&str]) {
        self.through = program.iter().map(|word| (*word).to_owned()).collect();
    }

    /// Writes a file beside the data directory, such as a board, and returns its path.
    pub fn write_file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    /// Starts the node and waits until its admin socket is ready.
    pub fn start(&mut self) {
        self.start_with(&[]);
        self.wait_ready();
    }

    /// Starts the node so that it kills itself on its `passing`th pass of `point`, even before it is ready.
    pub fn start_to_die(&mut self, point: Failpoint, passing: u64) {
        self.deaths_asked_for = self.failpoints().len() + 1;
        let specification = format!("{}:{passing}", point.name());
        let log = self.failpoint_log().to_str().unwrap().to_owned();
        self.start_with(&[("FOGFUN_FAILPOINT", &specification), ("FOGFUN_FAILPOINT_LOG", &log)]);
    }

    /// Starts the node with these environment variables, without waiting.
    pub fn start_with(&mut self, environment: &[(&str, &str)]) {
        assert!(self.child.is_none(), "the node runs");
        let log = std::fs::File::options().create(true).append(true).open(self.log_path()).unwrap();
        let mut words = self.through.iter().map(OsStr::new).chain([self.binary.as_os_str()]);
        let mut command = Command::new(words.next().unwrap());
        command
            .args(words)
            .arg("run")
            .arg(self.directory.path().join("module.yaml"))
            .arg("--data")
            .arg(self.data())
            .args(&self.arguments)
            .env("FOGFUN_RECOVER_WATCH_MS", RECOVER_WATCH_MS)
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.child = Some(command.spawn().unwrap());
    }

    /// Waits until the admin socket answers.
    pub fn wait_ready(&mut self) {
        let start = Instant::now();
        while UnixStream::connect(self.data().join("admin.sock")).is_err() {
            if let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().unwrap()) {
                panic!("the node ended before it was ready: {status}\n{}", self.log_tail());
            }
            assert!(
                start.elapsed() < self.wait_max,
                "the node is not ready after {:?}\n{}",
                self.wait_max,
                self.log_tail()
            );
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Sends SIGKILL, which is like a power failure that spares the page cache.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        let status = self.wait_end(self.wait_max).expect("a killed process ends");
        assert_eq!(status.signal(), Some(9), "the node had ended by itself: {status}\n{}", self.log_tail());
    }

    /// Sends SIGTERM, and asserts that the node exits with 0.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        let status = self.wait_end(self.wait_max);
        assert!(
            status.is_some_and(|status| status.success()),
            "the node did not stop as asked: {status:?}\n{}",
            self.log_tail()
        );
    }

    /// SIGTERM; does not wait.
    pub fn ask_to_stop(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGKILL and does not wait, for a test that shares the node with a thread.
    pub fn kill_unreaped(&self) {
        self.signal(Signal::KILL);
    }

    /// Suspends the node with SIGSTOP.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
    }

    /// SIGCONT.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Waits for the end of the process; `None` if it still runs after `within`.
    pub fn wait_end(&mut self, within: Duration) -> Option<ExitStatus> {
        let start = Instant::now();
        loop {
            let ended = self.child.as_mut().expect("the node was started").try_wait().unwrap();
            if ended.is_some() {
                self.child = None;
                return ended;
            }
            if within < start.elapsed() {
                return None;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Waits for the kill that [`start_to_die`](Self::start_to_die) planned. Returns false if the node still
    /// runs after `within`. Panics if it ends in another way, or if the failpoint did not log the kill.
    pub fn wait_death(&mut self, point: Failpoint, within: Duration) -> bool {
        let Some(status) = self.wait_end(within) else {
            return false;
        };
        assert_eq!(status.signal(), Some(9), "the node ended otherwise: {status}\n{}", self.log_tail());
        let signed = self.failpoints();
        assert_eq!(signed.len(), self.deaths_asked_for, "a death was not signed by a named point");
        assert_eq!(signed.last().map(String::as_str), Some(point.name()));
        true
    }

    /// The failpoints that have killed the node, in order.
    pub fn failpoints(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.failpoint_log()).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Runs another command of the same binary on the same data directory.
    pub fn command(&self, arguments: &[&str]) -> Output {
        Command::new(&self.binary)
            .args(arguments)
            .arg("--data")
            .arg(self.data())
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    /// Runs a command with `--json` and parses its output. Panics if the command fails.
    pub fn ask(&self, arguments: &[&str]) -> serde_json::Value {
        let arguments = [arguments, &["--json"]].concat();
        let output = self.command(&arguments);
        let text = String::from_utf8_lossy(&output.stdout);
        let complaint = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {}\n{text}{complaint}", output.status);
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {text}"))
    }

    /// Returns the count of each id of a function whose only state is a StateFun long.
    pub fn counts_of(&self, function_type: &str) -> BTreeMap<String, u64> {
        let answer = self.ask(&["state", "list", function_type, "--max", "1000"]);
        let entries = answer["entries"].as_array().unwrap_or_else(|| panic!("{answer}"));
        let count = |entry: &serde_json::Value| {
            // A long is a tag and eight little-endian bytes, and zero is empty.
            let bytes = BASE64_STANDARD.decode(entry["value"]["bytes"].as_str().unwrap()).unwrap();
            let count = bytes.get(1..9).map_or(0, |bytes| u64::from_le_bytes(bytes.try_into().unwrap()));
            (entry["id"].as_str().unwrap().to_owned(), count)
        };
        entries.iter().map(count).collect()
    }

    /// The output and exit code of `status --json`.
    pub fn status(&self) -> (serde_json::Value, Option<i32>) {
        let output = self.command(&["status", "--json"]);
        let text = String::from_utf8_lossy(&output.stdout);
        let status = serde_json::from_str(&text).unwrap_or_else(|error| panic!("status: {error}: {text}"));
        (status, output.status.code())
    }

    pub fn dead_letters(&self) -> Vec<DeadLetter> {
        let answer = self.ask(&["dlq", "list"]);
        let letters = answer["letters"].as_array().cloned().unwrap_or_default();
        let text = |letter: &serde_json::Value, name: &str| letter[name].as_str().unwrap().to_owned();
        let letter = |letter: &serde_json::Value| DeadLetter {
            function_type: text(letter, "function_type"),
            id: text(letter, "id"),
            key: text(letter, "key"),
            reason: text(letter, "reason"),
            topic: letter["topic"].as_str().unwrap_or_default().to_owned(),
        };
        letters.iter().map(letter).collect()
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    pub fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// The node's log, across all starts.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// The end of the log, for failure messages.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(40)..].join("\n");
        format!("--- the node said:\n{tail}\n---")
    }

    fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().expect("the node was started");
        kill_process(Pid::from_child(child), signal).unwrap();
    }

    fn log_path(&self) -> PathBuf {
        self.directory.path().join("node.log")
    }

    fn failpoint_log(&self) -> PathBuf {
        self.directory.path().join("failpoints")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns the path of an example, which it builds once per test run to keep it current. `FOGFUN_EXAMPLES`
/// names a directory of prebuilt examples instead, such as emulated ones for another processor.
pub fn example(name: &str) -> PathBuf {
    if let Some(ready) = std::env::var_os("FOGFUN_EXAMPLES") {
        return Path::new(&ready).join(name);
    }
    static BUILT: OnceLock<std::sync::Mutex<Vec<String>>> = OnceLock::new();
    let profile = Path::new(env!("CARGO_BIN_EXE_fogfun")).parent().unwrap();
    let mut built = BUILT.get_or_init(Default::default).lock().unwrap();
    if !built.iter().any(|known| known == name) {
        let mut command = tool(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command.args(["build", "--quiet", "--example", name, "--manifest-path"]);
        command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml"));
        // Build scripts would see the test's cargo variables as a change, and rebuild all their dependents.
        let is_of_the_test = |name: &str| {
            ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_CRATE_", "OUT_DIR"]
                .iter()
                .any(|prefix| name.starts_with(prefix))
        };
        let names = command.get_envs().map(|(name, _)| name.to_string_lossy().into_owned());
        for name in Vec::from_iter(names.filter(|name| is_of_the_test(name))) {
            command.env_remove(name);
        }
        // `cargo bench` writes to this directory too, and its node must be compiled like the one that ships.
        if profile.ends_with("release") {
            command.arg("--profile=bench");
        } else if profile.ends_with("trials") {
            command.arg("--profile=trials");
        }
        command.arg("--target-dir").arg(profile.parent().unwrap());
        assert!(command.status().unwrap().success(), "the example {name} does not build");
        built.push(name.to_owned());
    }
    profile.join("examples").join(name)
}
