//! The admin socket, `admin.sock` in the data directory: one line of JSON per request and reply. Its mode is
//! 0600, so only a user who may write the data may connect.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_cluster::MissingMemberWatch;
use fogfun_core::admin::busy::{BUSY, CLIENTS_MAX};
use fogfun_core::admin::sentences::invalid_request;
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest};
use fogfun_disk::files::{DirectoryError, FileDisk, LOCK_POLL_INTERVAL, LOCK_WAIT_MAX, unless_missing};
use fogfun_process::inbox::Inbox;
use smol::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt};
use smol::{Async, LocalExecutor};

use crate::connections::accept::serve_clients;
use crate::event::ShellEvent;

/// The longest request in bytes: twice the largest value in base64. A longer one is refused.
pub const REQUEST_BYTES_MAX: u64 = 1024 * 1024;
/// How long a command waits before it repeats a request that a busy node refused.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// The JSON field that marks a reply as sent without waiting for a commit. It holds the reason why commits
/// fail.
const UNCOMMITTED: &str = "uncommitted";
/// How long a command waits for a reply. A change is answered once it is durable, and a disk may stall.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
/// Linux's limit on the path of a UNIX socket.
const SOCKET_PATH_BYTES_MAX: usize = 107;

pub fn socket_path(data: &Path) -> PathBuf {
    data.join("admin.sock")
}

/// Returns the socket's path, unless Linux would refuse it.
fn usable_socket_path(data: &Path) -> io::Result<PathBuf> {
    let path = socket_path(data);
    let excess = path.as_os_str().len().saturating_sub(SOCKET_PATH_BYTES_MAX);
    if excess == 0 {
        return Ok(path);
    }
    let text = format!(
        "--data is {excess} bytes too long: the path of a socket has at most {SOCKET_PATH_BYTES_MAX} bytes. \
         Give a shorter path, a relative one, or a symbolic link"
    );
    Err(io::Error::new(io::ErrorKind::InvalidInput, text))
}

/// Posts every request as a [`ShellEvent::Admin`]. Replaces a socket left by a killed process, which is safe
/// because the caller holds the directory's lock.
pub fn listen(
    data: &Path,
    executor: &Rc<LocalExecutor<'static>>,
    inbox: &Arc<Inbox<ShellEvent>>,
) -> io::Result<()> {
    let path = usable_socket_path(data)?;
    unless_missing(std::fs::remove_file(&path))?;
    let listener = UnixListener::bind(&path)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    let listener = Async::new(listener)?;
    let inbox = Arc::clone(inbox);
    let serve = move |stream| {
        let inbox = Arc::clone(&inbox);
        async move { serve(stream, &inbox).await }
    };
    let accept = async move || listener.accept().await.map(|(stream, _)| stream);
    // The buffer of a new socket has room for one line.
    let on_full = |stream: Async<UnixStream>| drop(stream.get_ref().write_all(busy_line().as_bytes()));
    serve_clients("admin socket", &Rc::default(), CLIENTS_MAX, executor, accept, serve, on_full).detach();
    Ok(())
}

async fn serve(stream: Async<UnixStream>, inbox: &Inbox<ShellEvent>) -> io::Result<()> {
    let mut lines = smol::io::BufReader::new(&stream);
    loop {
        let mut line = Vec::new();
        (&mut lines).take(REQUEST_BYTES_MAX).read_until(b'\n', &mut line).await?;
        if line.is_empty() {
            return Ok(());
        }

        let mut text = match AdminRequest::decode(&line) {
            Ok(AdminRequest::Snapshot) => {
                drop(lines);
                let to = stream.into_inner()?;
                to.set_nonblocking(false)?;
                inbox.push(ShellEvent::Snapshot { to });
                return Ok(());
            }
            Ok(AdminRequest::Recover) => {
                // `cluster recover` first watches for other running boards, which takes long. If the operator
                // disconnects, it stops and changes nothing.
                let hang_up = async {
                    if lines.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty()) {
                        std::future::pending::<()>().await;
                    }
                    None
                };
                let answer = smol::future::or(request(inbox, AdminRequest::Recover), hang_up).await;
                answer.map_or_else(|| error_line("the node is stopping"), encode)
            }
            Ok(decoded) => {
                request(inbox, decoded).await.map_or_else(|| error_line("the node is stopping"), encode)
            }
            Err(error) => error_line(&invalid_request(&error)),
        };

        text.push('\n');
        (&stream).write_all(text.as_bytes()).await?;
    }
}

/// Asks the node of this process. Returns `None` if it stops without an answer.
pub async fn request(inbox: &Inbox<ShellEvent>, request: AdminRequest) -> Option<AdminAnswer> {
    let (answer, answered) = smol::channel::bounded(1);
    inbox.push(ShellEvent::Admin { request, answer });
    answered.recv().await.ok()
}

fn error_line(text: &str) -> String {
    to_line(&AdminReply::Error { text: text.into() })
}

fn busy_line() -> String {
    error_line(BUSY) + "\n"
}

/// If the JSON reply in `line` was sent without waiting for a commit, returns the reason why commits fail.
pub fn commit_failure(line: &str) -> Option<String> {
    let (_, rest) = line.rsplit_once(&format!(r#","{UNCOMMITTED}":"#))?;
    serde_json::from_str(rest.trim_end().strip_suffix('}')?).ok()
}

/// Asks the node that runs on a data directory; `None` if none runs. Waits while the node is busy.
pub fn ask(data: &Path, request: &AdminRequest) -> io::Result<Option<String>> {
    let answer_time_max = match request {
        AdminRequest::Recover => Duration::from(MissingMemberWatch::TIME) + ANSWER_TIME_MAX,
        // A small board needs a minute or two to search a full journal of past calls.
        AdminRequest::Why { query: Some(query), .. } if query.is_search() => 10 * ANSWER_TIME_MAX,
        _ => ANSWER_TIME_MAX,
    };
    let begin = Instant::now();
    while begin.elapsed() < answer_time_max {
        let Some(stream) = open(data, request, answer_time_max)? else { return Ok(None) };
        let mut answer = String::new();
        BufReader::new(&stream).read_line(&mut answer)?;
        if answer.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if answer != busy_line() {
            return Ok(Some(answer));
        }
        std::thread::sleep(BUSY_PAUSE);
    }
    Err(io::Error::new(io::ErrorKind::ResourceBusy, BUSY))
}

/// Repeats `ask` for up to [`LOCK_WAIT_MAX`] while no node answers and the directory is locked. A node that
/// starts or re-executes itself holds the lock before it listens.
pub fn once_started<T>(data: &Path, ask: impl Fn() -> io::Result<Option<T>>) -> io::Result<Option<T>> {
    let begin = Instant::now();
    loop {
        match ask()? {
            None if begin.elapsed() < LOCK_WAIT_MAX && is_locked(data) => {
                std::thread::sleep(LOCK_POLL_INTERVAL)
            }
            answer => return Ok(answer),
        }
    }
}

/// Whether a node, or a command that writes, holds the data directory.
pub fn is_locked(data: &Path) -> bool {
    matches!(FileDisk::open_read_only(&data.join("log")), Err(DirectoryError::InUse { .. }))
}

/// Sends a request and returns the stream, with `answer_time_max` as its read timeout; `None` if no node
/// runs.
pub fn open(
    data: &Path,
    request: &AdminRequest,
    answer_time_max: Duration,
) -> io::Result<Option<UnixStream>> {
    let mut stream = match UnixStream::connect(usable_socket_path(data)?) {
        Ok(stream) => stream,
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
            return Ok(None);
        }
        Err(error) => return Err(error),
    };
    stream.set_read_timeout(Some(answer_time_max))?;
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    match stream.write_all(&line) {
        // Ignore a broken pipe. A busy node has already sent its answer, and if the node exited, the read
        // finds no data.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(Some(stream)),
    }
}

/// Encodes an answer as one line of JSON.
pub fn encode(answer: AdminAnswer) -> String {
    match answer {
        AdminAnswer::Status(status) => status.encode(),
        AdminAnswer::Reply(reply) => to_line(&reply),
        AdminAnswer::Uncommitted(reply, why) => {
            let mut line = to_line(&reply);
            line.pop();
            format!(r#"{line},"{UNCOMMITTED}":{}}}"#, serde_json::Value::from(why))
        }
    }
}

/// Returns a callback that sends one reply, unless the client has disconnected.
pub fn replier(answer: smol::channel::Sender<AdminAnswer>) -> Box<dyn FnOnce(AdminReply) + Send> {
    Box::new(move |reply| drop(answer.try_send(AdminAnswer::Reply(reply))))
}

pub fn to_line(value: &impl serde::Serialize) -> String {
    match serde_json::to_string(value) {
        Ok(text) => text,
        Err(error) => unreachable!("names and numbers always encode: {error}"),
    }
}
