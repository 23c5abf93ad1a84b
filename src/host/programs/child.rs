//! Runs one process of a program, and watches its socket and its output.

use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child as Shim, ChildStdout, Command};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use fogfun_core::admin::ProgramState;
use fogfun_core::admin::sentences::serves_classes;
use fogfun_core::admin::status::ProgramStatus;
use fogfun_core::remote::frames;
use fogfun_core::remote::program::{Program, ProgramProcess, SOCKET_VARIABLE};
use fogfun_core::remote::url::{ServerAddress, Url};
use fogfun_disk::files::unless_missing;
use fogfun_process::unblock;
use fogfun_supervisor::SupervisorInput;
use smol::io::AsyncReadExt;
use smol::{Async, Timer};

use super::edits::{DECLARATIONS_VARIABLE, EditWatch};
use super::interpreter;
use super::link::FrameConnection;
use super::load::CpuLoad;
use super::output::{self, OutputTail};
use super::shim::{ProgramExit, SHIM_COMMAND, STOP_TIMEOUT};
use crate::connections::reactor::Reactor;
use crate::connections::timeout::timeout;

/// The interval at which the socket of a starting program is polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long output is read after an exit. The limit is needed because a descendant process that cannot be
/// killed may keep the pipe open.
const LAST_WORDS_TIME_MAX: Duration = Duration::from_millis(200);
/// Linux's limit on the path of a UNIX socket.
const SOCKET_PATH_BYTES_MAX: usize = 107;

pub(super) struct ChildProcess {
    pub(super) process: ProgramProcess,
    /// `None` unless the current process accepts calls in frames.
    pub(super) link: RefCell<Option<FrameConnection>>,
    /// Whether this version of the program has ever [served](super::proven_programs) on the data directory.
    pub(super) is_proven: Cell<bool>,
    /// The number of times that a started process has begun to listen on its socket.
    pub(super) listens: Cell<u64>,
    socket: PathBuf,
    /// The socket to the shim (the wrapper process around the program), until the program has exited. Closing
    /// it stops the program.
    shim: RefCell<Option<UnixStream>>,
    has_listened: Cell<bool>,
    /// When the node asked the current process to exit.
    ending_since: Cell<Option<Instant>>,
    load: RefCell<CpuLoad>,
    output: RefCell<OutputTail>,
    /// The advice that is appended to the description of the last exit.
    remedy: Cell<&'static str>,
}

impl ChildProcess {
    pub(super) fn new(process: ProgramProcess, socket: PathBuf) -> Self {
        Self {
            output: RefCell::new(OutputTail::new(process.to_string())),
            process,
            link: RefCell::default(),
            is_proven: Cell::new(false),
            listens: Cell::new(0),
            socket,
            shim: RefCell::default(),
            has_listened: Cell::new(false),
            ending_since: Cell::new(None),
            load: RefCell::default(),
            remedy: Cell::default(),
        }
    }

    /// Prepares a start, and returns the socket pair between node and wrapper process for [`run`](Self::run).
    /// From now on, a call of [`end`](Self::end) stops that run.
    pub(super) fn prepare(&self) -> io::Result<(UnixStream, UnixStream)> {
        self.output.borrow_mut().begin();
        self.has_listened.set(false);
        self.ending_since.set(None);
        let (own, of_shim) = UnixStream::pair()?;
        self.shim.replace(Some(own.try_clone()?));
        Ok((own, of_shim))
    }

    /// Runs the program once, and returns why it exited.
    pub(super) async fn run(
        &self,
        pair: io::Result<(UnixStream, UnixStream)>,
        edits: Option<&EditWatch>,
        on_listening: &dyn Fn(),
    ) -> String {
        let watched = self.watch(pair, edits, on_listening).await;
        let exit = watched.unwrap_or_else(|error| ProgramExit { text: error.to_string(), code: None });
        self.link.take();
        self.shim.take();
        // A leftover socket file is harmless: the next start replaces it.
        let _left_behind = std::fs::remove_file(&self.socket);
        self.describe_exit(&exit)
    }

    pub(super) fn end(&self) {
        self.output.borrow_mut().forget_start();
        if let Some(shim) = &*self.shim.borrow() {
            let _ended = shim.shutdown(std::net::Shutdown::Write);
            self.ending_since.set(self.ending_since.get().or(Some(Instant::now())));
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.shim.borrow().is_some()
    }

    pub(super) fn url(&self) -> Url {
        Url { tls: false, server: ServerAddress::Unix { path: self.socket.clone() }, path: "/".to_owned() }
    }

    /// Reads the replies that have arrived from the process, and passes them to `report`. Without a
    /// `reactor`, further input wakes `context`.
    pub(super) fn read_replies(
        &self,
        context: &mut Context<'_>,
        reactor: Option<&Reactor>,
        report: &mut dyn FnMut(SupervisorInput),
    ) {
        let mut slot = self.link.borrow_mut();
        while let Some(link) = &mut *slot {
            let readable = match reactor {
                Some(reactor) if reactor.poll_readable(&link.socket) => Poll::Ready(Ok(())),
                Some(_) => Poll::Pending,
                None => link.socket.poll_readable(context),
            };
            let Poll::Ready(readable) = readable else { return };
            match readable.and_then(|()| link.read(report)) {
                Ok(()) => self.on_answer(),
                Err(error) => {
                    if let Some(link) = slot.take() {
                        link.close(&error, report);
                    }
                }
            }
        }
    }

    pub(super) fn on_answer(&self) {
        let now = Instant::now();
        self.output.borrow_mut().on_answer(now);
        self.load.borrow_mut().sample(now);
    }

    /// Adds what the supervisor does not know to `status`: the CPU load, the output, the advice, and whether
    /// this version has ever served.
    pub(super) fn status(&self, status: ProgramStatus) -> ProgramStatus {
        let is_serving = status.state == ProgramState::Serving;
        ProgramStatus {
            cpu_percent: if is_serving { self.load.borrow_mut().percent(Instant::now()) } else { None },
            is_unproven: !self.is_proven.get(),
            remedy: self.remedy.get().to_owned(),
            output: self.output.borrow().lines().map(str::to_owned).collect(),
            ..status
        }
    }

    /// Starts the program under its wrapper process (the shim), calls `on_listening` once it listens, and
    /// returns the shim's description of its exit.
    async fn watch(
        &self,
        pair: io::Result<(UnixStream, UnixStream)>,
        edits: Option<&EditWatch>,
        on_listening: &dyn Fn(),
    ) -> io::Result<ProgramExit> {
        let (own, of_shim) = pair?;
        let mut own = Async::new(own)?;
        let program = Arc::clone(&self.process.program);
        let socket = self.socket.clone();
        let edits = edits.filter(|_| serves_classes(&program.to_string()));
        let declarations = edits.map(|_| self.declarations_file());
        let (mut shim, output) = unblock(move || spawn(&program, &socket, declarations, of_shim)).await?;
        let mut output = Async::new(ChildStdout::from(OwnedFd::from(output)))?;
        let take = |bytes: &[u8]| self.output.borrow_mut().take(bytes);

        let ended = async {
            let mut text = String::new();
            let _broken = own.read_to_string(&mut text).await;
            ProgramExit::parse(text)
        };
        let listening = async {
            while !self.try_connect().await {
                Timer::after(POLL_INTERVAL).await;
            }
            self.has_listened.set(true);
            // The classes that the process would start again from default values must wait before it serves.
            if let Some(edits) = edits {
                edits.on_listening(self.declarations_file()).await;
            }
            self.listens.set(self.listens.get() + 1);
            self.output.borrow_mut().end_start();
            on_listening();
        };
        let meanwhile = async {
            smol::future::zip(output::read(&mut output, take), listening).await;
            std::future::pending().await
        };
        let end = smol::future::or(ended, meanwhile).await;
        self.warn_of_slow_exit();

        // The last output may still be in the pipe.
        timeout(LAST_WORDS_TIME_MAX, output::read(&mut output, take)).await;
        self.output.borrow_mut().end();
        if self.has_listened.get() {
            self.output.borrow_mut().on_exit_after_serving(&end);
        }
        drop(unblock(move || shim.wait()).await);
        Ok(end)
    }

    fn declarations_file(&self) -> PathBuf {
        self.socket.with_extension("declarations")
    }

    /// The shim's SIGKILL may have interrupted the code that releases a pin.
    fn warn_of_slow_exit(&self) {
        if self.ending_since.get().is_some_and(|since| since.elapsed() >= STOP_TIMEOUT) {
            log::warn!(
                "{}: it did not exit within {STOP_TIMEOUT:?} of SIGTERM, so its clean-up, such as Python's \
                 `atexit` handlers, may not have finished",
                self.process
            );
        }
    }

    /// Returns whether the program listens, and if so connects to its socket for framed calls, if it has one.
    /// A program opens that socket before its HTTP socket.
    async fn try_connect(&self) -> bool {
        let Ok(socket) = Async::<UnixStream>::connect(&self.socket).await else { return false };
        self.load.replace(CpuLoad::from_peer(socket.get_ref()));
        drop(socket);
        let path = self.socket.with_extension(frames::SOCKET_EXTENSION);
        let link = Async::<UnixStream>::connect(&path).await.ok().map(FrameConnection::new);
        self.link.replace(link);
        let _absent = std::fs::remove_file(path);
        true
    }

    /// Describes why the program exited: the cause found in its output, if any, and then the exit status.
    fn describe_exit(&self, exit: &ProgramExit) -> String {
        let end = exit.text.as_str();
        if !self.has_listened.get() && exit.is_success() {
            let last_words = self.output.borrow().cause().map(|words| format!("; its last output: {words}"));
            return format!(
                "it exited without serving ({end}); a Python program must end with \
                 `fogfun.serve(functions)`{}",
                last_words.unwrap_or_default()
            );
        }
        let end = if end.is_empty() { "killed, perhaps for lack of memory" } else { end };
        let output = self.output.borrow();
        let advice = output.own_lines().find_map(interpreter::advice).unwrap_or_default();
        self.remedy.set(advice);
        match output.cause() {
            Some(words) => format!("{words} ({end}){advice}"),
            None => end.to_owned(),
        }
    }
}

/// Removes a stale socket and starts the shim of a program. Returns it with the program's output.
/// `declarations` is the file in which the program shall describe its classes.
fn spawn(
    program: &Program,
    socket: &Path,
    declarations: Option<PathBuf>,
    of_shim: UnixStream,
) -> io::Result<(Shim, io::PipeReader)> {
    if socket.as_os_str().len() > SOCKET_PATH_BYTES_MAX {
        let text = format!("{} is too long a path for a socket: choose a shorter --data", socket.display());
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    }
    unless_missing(std::fs::remove_file(socket))?;

    let (output, written) = io::pipe()?;
    let mut command = Command::new("/proc/self/exe");
    command
        .arg(SHIM_COMMAND)
        .args(&program.words)
        .current_dir(&program.directory)
        .env(SOCKET_VARIABLE, socket)
        .env_remove("NOTIFY_SOCKET")
        .stdin(OwnedFd::from(of_shim))
        .stdout(written.try_clone()?)
        .stderr(written)
        // A separate process group keeps Ctrl-C from reaching the program, because the node stops the program
        // itself.
        .process_group(0);

    if let Some(file) = declarations {
        unless_missing(std::fs::remove_file(&file))?;
        command.env(DECLARATIONS_VARIABLE, file);
    }
    command.envs(interpreter::search_path().map(|path| ("PATH", path)));
    command.envs(fogfun_process::cores::threads_variable(program.processes));
    if std::env::var_os(frames::VARIABLE).is_none_or(|value| value != "off") {
        command.env(frames::VARIABLE, frames::VERSION);
        command.env(frames::EXTRA_CALLS_VARIABLE, frames::VERSION);
    }
    // With a fixed seed, a Python `set` has the same order after a restart, on each board and in a replay.
    for (name, value) in [("PYTHONUNBUFFERED", "1"), ("PYTHONHASHSEED", "0")] {
        if std::env::var_os(name).is_none() {
            command.env(name, value);
        }
    }

    Ok((command.spawn()?, output))
}
