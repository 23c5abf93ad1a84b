//! Runs a script as root on a board, through the system's `ssh` and `sudo`.
//!
//! ```text
//! login shell ─► sh ─► sudo ─► bash      standard input: [password\n] MARK\n script\0 the script's input
//! ```
//! Any login shell works: it gets only words in single quotes, without a backslash or a `!`. No file and no
//! secret is part of a command line. All calls to one board share a connection, so ssh asks for its password
//! only once. The password for `sudo` is asked for once too, and stays in this process's memory.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::wording::shell_quoted;

use super::calls::ScriptCall;
use super::frame::{ReadProgress, ScriptOutputReader};
use super::password::{self, SudoPasswords, SudoResponse};
use crate::cli::application::temporary::TemporaryDirectory;
use crate::cli::commands::deploy::BackendChoice;
use crate::cli::commands::deploy::console::Console;
use crate::cli::{Exit, Failure, print_error};

/// The shell command that runs as the SSH user, and starts [`AS_ROOT`] (its `$0`) as root. `$1` is the random
/// marker around the output. `SUDO` is replaced by the sudo command line.
const AS_USER: &str = r#"[ "$(id -u)" = 0 ] && exec bash -c "$0" "$1" "$SSH_CONNECTION"; command -v sudo >/dev/null || exit 78; SUDO bash -c "$0" "$1" "$SSH_CONNECTION" || exit 77"#;
/// The command that runs as root. It skips a password that sudo left unread on standard input, reads the
/// script from there, and runs it between the two markers of a [`ScriptOutputReader`].
const AS_ROOT: &str = r#"until [ "$line" = "$0" ]; do read -r line || exit; done; IFS= read -r -d "" script || exit; echo "$0"; (connection=$1; eval "$script"); echo "$0 $?""#;
/// With `-k`, sudo reads the password each time, and remembers nothing.
const SUDO_WITH_PASSWORD: &str = r#"sudo -S -k -p """#;
/// Tests a sudo password. It prints the prompt `$0` and its own process id, and then executes sudo under that
/// id, so that the caller can kill sudo.
const TRY_PASSWORD: &str = r#"echo "$0$$" >&2; exec sudo -S -k -p "$0" bash -c :"#;
/// Runs the script `$1`, which is in Base64, on a terminal. `$2` may name a pipe with the password.
const ON_TERMINAL: &str = r#"[ "$(id -u)" = 0 ] && exec bash -c "$0" "$1"; [ -z "$2" ] || sudo -S -p "" -v <"$2"; exec sudo bash -c "$0" "$1""#;
/// Decodes and runs the script. Without the trap, ssh would report Ctrl-C as a connection failure.
const DECODE: &str = r#"trap "exit 130" INT; eval "$(echo "$0" | base64 -d)""#;
/// Passes standard input through the named pipe `$0`, so that the password is never written to disk.
const THROUGH_PIPE: &str =
    r#"mkfifo -m 600 "$0" || exit; echo "$0"; timeout 60 dd of="$0" conv=nocreat 2>/dev/null; rm -f "$0""#;

/// The exit code with which ssh reports a failure of its own.
const NO_CONNECTION: i32 = 255;
/// The exit codes of [`AS_USER`] if sudo refuses, and if there is none.
const SUDO_REFUSES: i32 = 77;
const NO_SUDO: i32 = 78;
/// The number of password attempts, as in sudo.
const TRIES_MAX: usize = 3;
/// Chosen: far more than PAM's delay after a wrong password. The timeout stops a sudo that waits at a prompt
/// which is not recognised.
const TRY_TIME_MAX: Duration = Duration::from_secs(60);

pub(crate) struct Ssh {
    /// Shows the output of the deployment's steps.
    pub(crate) console: Console,
    /// Selects the scripts for systemd or for Swarm. It is `None` for `--on`, which needs neither.
    mode: Option<BackendChoice>,
    sockets: TemporaryDirectory,
    /// The boards that may have a connection. A board's index here is the name of its control socket.
    logins: Mutex<Vec<String>>,
    passwords: Arc<SudoPasswords>,
}

/// The standard input of a script on a board.
#[derive(Clone, Copy)]
pub(crate) enum ScriptStdin<'i> {
    None,
    Text(&'i str),
    File(&'i Path),
    /// The standard input of this process.
    Own,
}

/// Where the standard error of a script on a board goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StderrTarget {
    Shown,
    Returned,
}

/// The result of a script that ran to its end.
pub(crate) struct ScriptExit {
    pub(crate) code: i32,
    errors: String,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SshError {
    #[error("cannot run ssh: {0}\n    sudo apt install openssh-client")]
    NoClient(io::Error),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error(
        "{login}: no connection: {why}\nCheck that the board is on, and that this logs in:\n    ssh {login}"
    )]
    NoConnection { login: String, why: String },
    #[error(
        "{login}: the login does not run commands. {why}\nCheck that this prints a version:\n    \
         ssh {login} bash --version"
    )]
    NoShell { login: String, why: String },
    #[error("{login}: FogFun needs root, and the board has no sudo. Install sudo, or log in as root.")]
    NoSudo { login: String },
    #[error(
        "{login}: FogFun needs root, and sudo needs a password ({why}).\n\
         Run this command on a terminal, where it asks for the password. In a script, log in as root or as a \
         user whose sudo needs no password."
    )]
    NeedsPassword { login: String, why: String },
    #[error("{login}: FogFun needs root, and sudo refuses ({why}). Check this:\n    ssh -t {login} sudo id")]
    Refused { login: String, why: String },
    #[error("No password was given.")]
    Interrupted,
    #[error("{login}: the step failed. {why}")]
    Failed { login: String, why: String },
}

impl Ssh {
    pub(crate) fn new(
        mode: Option<BackendChoice>,
        console: Console,
        passwords: Arc<SudoPasswords>,
    ) -> Result<Self, String> {
        let sockets = TemporaryDirectory::guarded()?;
        Ok(Self { console, mode, sockets, logins: Mutex::default(), passwords })
    }

    /// Runs the script for `call` on the board over SSH, and returns its output.
    pub(crate) fn ask(&self, login: &str, call: &ScriptCall<'_>) -> Result<String, SshError> {
        Ok(String::from_utf8_lossy(&self.fetch(login, call)?).into_owned())
    }

    pub(crate) fn fetch(&self, login: &str, call: &ScriptCall<'_>) -> Result<Vec<u8>, SshError> {
        let mut bytes = Vec::new();
        let mut keep = |output: &mut dyn Read| output.read_to_end(&mut bytes).map(drop);
        self.call(login, call, ScriptStdin::None, StderrTarget::Returned, &mut keep)?
            .require_success(login)?;
        Ok(bytes)
    }

    /// Runs the script for `call` on the board, and shows its output below the line that names the step.
    pub(crate) fn step(
        &self,
        login: &str,
        call: &ScriptCall<'_>,
        input: ScriptStdin<'_>,
    ) -> Result<(), SshError> {
        let mut show = |output: &mut dyn Read| {
            for line in BufReader::new(output).split(b'\n') {
                self.console.say(&format!("    {}", String::from_utf8_lossy(&line?)));
            }
            Ok(())
        };
        self.call(login, call, input, StderrTarget::Returned, &mut show)?.require_success(login)
    }

    /// Runs the script for `call` on the board, and lets `take` read its output. If sudo needs a password,
    /// gets one and tries again.
    pub(crate) fn call(
        &self,
        login: &str,
        call: &ScriptCall<'_>,
        input: ScriptStdin<'_>,
        errors: StderrTarget,
        take: &mut dyn FnMut(&mut dyn Read) -> io::Result<()>,
    ) -> Result<ScriptExit, SshError> {
        let script = call.script(self.mode, login);
        match self.run(login, &script, input, errors, take) {
            Err(SshError::Refused { why, .. }) if self.passwords.get(login).is_none() => {
                self.find_password(login, why)?;
                self.run(login, &script, input, errors, take)
            }
            ended => ended,
        }
    }

    /// Runs the script for `call` on the board, attached to this process's terminal, and returns its exit
    /// code. An earlier call must have obtained the sudo password.
    pub(crate) fn call_on_terminal(
        &self,
        login: &str,
        call: &ScriptCall<'_>,
    ) -> Result<Option<i32>, SshError> {
        let mut pipe = String::new();
        let mut feeder = None;
        if let Some(password) = self.passwords.get(login) {
            pipe = format!("/tmp/{}", new_mark());
            let mut child =
                self.start(login, &[THROUGH_PIPE, &pipe], line(&password), StderrTarget::Shown)?;
            // Waits until the board has created the pipe for the password. Without it, sudo prompts by
            // itself.
            let lines = child.stdout.as_mut().map(|output| BufReader::new(output).split(b'\n'));
            lines.into_iter().flatten().map_while(Result::ok).find(|line| line.ends_with(pipe.as_bytes()));
            feeder = Some(child);
        }
        let script = BASE64_STANDARD.encode(call.script(self.mode, login));
        let mut command = self.command(login, "-qt");
        let status = command.arg(for_any_shell(&[ON_TERMINAL, DECODE, &script, &pipe])).status();
        if let Some(feeder) = feeder {
            feeder.wait_with_output()?;
        }
        Ok(status.map_err(SshError::NoClient)?.code())
    }

    fn run(
        &self,
        login: &str,
        script: &str,
        input: ScriptStdin<'_>,
        errors: StderrTarget,
        take: &mut dyn FnMut(&mut dyn Read) -> io::Result<()>,
    ) -> Result<ScriptExit, SshError> {
        let mark = new_mark();
        let password = self.passwords.get(login);
        let as_user =
            AS_USER.replace("SUDO", if password.is_some() { SUDO_WITH_PASSWORD } else { "sudo -n" });
        let head = line(&password.unwrap_or_default()).chain(Cursor::new(format!("{mark}\n{script}\0")));
        let mut child = self.start(login, &[&as_user, AS_ROOT, &mark], head.chain(input.open()?), errors)?;
        let errors = child.stderr.take().map(|pipe| thread::Builder::new().spawn(|| text_of(pipe)));
        let output = child.stdout.take().ok_or(io::Error::from(ErrorKind::BrokenPipe))?;
        let mut frame = ScriptOutputReader::new(output, &mark);
        let progress = take(&mut frame).and_then(|()| frame.finish());
        if progress.is_err() {
            let _has_ended = child.kill();
        }
        let status = child.wait()?;
        let why = errors.transpose()?.and_then(|reader| reader.join().ok()).unwrap_or_default();
        let login = login.to_owned();
        match (progress?, status.code()) {
            (ReadProgress::Ended { code }, _) => Ok(ScriptExit { code, errors: why }),
            (ReadProgress::Begun, _) if why.is_empty() => {
                Err(SshError::NoConnection { login, why: "the answer was cut off".to_owned() })
            }
            (ReadProgress::Begun, _) | (_, Some(NO_CONNECTION) | None) => {
                Err(SshError::NoConnection { login, why })
            }
            (ReadProgress::NotBegun, Some(SUDO_REFUSES)) => Err(SshError::Refused { login, why }),
            (ReadProgress::NotBegun, Some(NO_SUDO)) => Err(SshError::NoSudo { login }),
            (ReadProgress::NotBegun, Some(_)) => Err(SshError::NoShell { login, why }),
        }
    }

    /// Finds the board's sudo password: tries the one that another board accepted last, and then asks the
    /// user.
    fn find_password(&self, login: &str, mut why: String) -> Result<(), SshError> {
        let _search = self.passwords.begin_search();
        if let Some(known) = self.passwords.latest()
            && self.try_password(login, known)?.is_ok()
        {
            return Ok(());
        }
        for _ in 0..TRIES_MAX {
            let typed = match password::ask(&format!("[sudo] password for {login}: ")) {
                Ok(typed) => typed,
                Err(error) if error.kind() == ErrorKind::Interrupted => return Err(SshError::Interrupted),
                Err(_no_terminal) => return Err(SshError::NeedsPassword { login: login.to_owned(), why }),
            };
            match self.try_password(login, typed)? {
                Ok(()) => return Ok(()),
                Err(refusal) => why = refusal,
            }
            print_error(&why);
        }
        Err(SshError::Refused { login: login.to_owned(), why })
    }

    /// Keeps the password if sudo accepts it, and returns sudo's last line otherwise.
    ///
    /// After a wrong password sudo asks again, and `pam_faillock` would count the end of its input as a
    /// second failure. So the input stays open, and sudo is killed at that prompt.
    fn try_password(&self, login: &str, password: Vec<u8>) -> Result<Result<(), String>, SshError> {
        let prompt = new_mark();
        let (keep_open, end) = mpsc::channel();
        let input = line(&password).chain(DelayedEof(end));
        let mut child = self.start(login, &[TRY_PASSWORD, &prompt], input, StderrTarget::Returned)?;
        let errors = child.stderr.as_mut().ok_or(io::Error::from(ErrorKind::BrokenPipe))?;
        let dialogue = SudoResponse::read(errors, &prompt)?;
        if let Some(process) = dialogue.asks_again {
            let kill = [r#"kill -KILL "$0""#, &process.to_string()];
            self.start(login, &kill, io::empty(), StderrTarget::Returned)?.wait_with_output()?;
        }
        drop(keep_open);
        let why = dialogue.last_line;
        match child.wait_with_output()?.status.code() {
            _ if dialogue.asks_again.is_some() => Ok(Err(why)),
            Some(0) => {
                self.passwords.add(login, password);
                Ok(Ok(()))
            }
            Some(NO_CONNECTION) | None => Err(SshError::NoConnection { login: login.to_owned(), why }),
            Some(_) => Ok(Err(why)),
        }
    }

    /// Starts `sh -c` with these words on a board. A thread writes its input, because the command may write
    /// output before it reads.
    fn start(
        &self,
        login: &str,
        words: &[&str],
        mut input: impl Read + Send + 'static,
        errors: StderrTarget,
    ) -> Result<Child, SshError> {
        let mut command = self.command(login, "-T");
        command.arg(for_any_shell(words)).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(if errors == StderrTarget::Shown { Stdio::inherit() } else { Stdio::piped() });
        let mut child = command.spawn().map_err(SshError::NoClient)?;
        if let Some(mut pipe) = child.stdin.take() {
            thread::Builder::new()
                .spawn(move || io::copy(&mut input, &mut pipe).and_then(|_| pipe.flush()))?;
        }
        Ok(child)
    }

    /// Builds the `ssh` command line for a board, with `option` added. The caller appends the remote command.
    fn command(&self, login: &str, option: &str) -> Command {
        let mut logins = self.logins.lock().unwrap_or_else(PoisonError::into_inner);
        let number = logins.iter().position(|known| known == login).unwrap_or(logins.len());
        if number == logins.len() {
            logins.push(login.to_owned());
        }
        let mut command = Command::new("ssh");
        command.arg("-S").arg(self.sockets.path.join(number.to_string()));
        command.args([
            "-oControlMaster=auto",
            "-oControlPersist=300",
            "-oConnectTimeout=20",
            "-oServerAliveInterval=15",
            // ssh refuses a command if the user's configuration sets a `RemoteCommand`, such as
            // `tmux attach`.
            "-oRemoteCommand=none",
        ]);
        command.args([option, "--", login]);
        command
    }
}

impl Drop for Ssh {
    fn drop(&mut self) {
        let logins = self.logins.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for login in logins {
            let _never_opened = self.command(&login, "-Oexit").output();
        }
    }
}

impl ScriptStdin<'_> {
    fn open(self) -> io::Result<Box<dyn Read + Send>> {
        Ok(match self {
            Self::None => Box::new(io::empty()),
            Self::Text(text) => Box::new(Cursor::new(text.to_owned())),
            Self::File(path) => Box::new(
                File::open(path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?,
            ),
            Self::Own => Box::new(io::stdin()),
        })
    }
}

/// An empty input that ends when its sender is dropped, or after [`TRY_TIME_MAX`].
struct DelayedEof(mpsc::Receiver<()>);

impl Read for DelayedEof {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        let _is_over = self.0.recv_timeout(TRY_TIME_MAX);
        Ok(0)
    }
}

impl SshError {
    pub(crate) fn into_failure(self) -> Failure {
        Failure(
            if matches!(self, Self::Interrupted) { Exit::Interrupted } else { Exit::Failed },
            self.to_string(),
        )
    }
}

impl ScriptExit {
    fn require_success(self, login: &str) -> Result<(), SshError> {
        match self.code {
            0 => Ok(()),
            _ => Err(SshError::Failed { login: login.to_owned(), why: self.errors }),
        }
    }
}

fn new_mark() -> String {
    format!("fogfun-{:032x}", fastrand::u128(..))
}

fn line(password: &[u8]) -> Cursor<Vec<u8>> {
    Cursor::new([password, b"\n"].concat())
}

fn text_of(mut errors: impl Read) -> String {
    let mut bytes = Vec::new();
    let _cut_short = errors.read_to_end(&mut bytes);
    String::from_utf8_lossy(&bytes).trim().replace('\r', "")
}

/// Returns a command for the login shell. The assertion rules out the characters that shells treat
/// differently within quotes.
fn for_any_shell(words: &[&str]) -> String {
    assert!(!words.concat().contains(['\'', '\\', '!', '\n']), "a shell word is unsafe to quote");
    format!("sh -c '{}'", words.join("' '"))
}

/// Returns a command that the user can paste to run `command` on a board. `-t` lets sudo ask for a password.
pub(crate) fn pasteable(login: &str, command: &str) -> String {
    format!("ssh -t {} {}", shell_quoted(login), shell_quoted(command))
}

/// Returns the host name that the user's configuration gives a board. It opens no connection.
pub(crate) fn host_of(login: &str) -> String {
    let output = Command::new("ssh")
        .args(["-G", "--", login])
        .output()
        .map(|output| output.stdout)
        .unwrap_or_default();
    String::from_utf8_lossy(&output)
        .lines()
        .find_map(|line| line.strip_prefix("hostname "))
        .unwrap_or(login)
        .to_owned()
}

/// Whether `name` refers to the SSH destination `login`: in full, without `user@`, or by its real host name.
pub(crate) fn is_named(login: &str, name: &str) -> bool {
    login == name || login.rsplit('@').next() == Some(name) || host_of(login) == name
}
