//! The demo's node: one child process of this binary per board, killed with SIGKILL and restarted.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use fogfun_core::admin::{AdminRequest, Status};
use fogfun_host::cluster::key::ClusterKey;
use fogfun_host::operator::admin;
use fogfun_host::operator::page_key::{self, PageKey};
use fogfun_process::children::end_with_parent;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use rustix::process::{Pid, Signal, kill_process};

use super::NODE_COMMAND;

/// How long a node may take to stop after SIGTERM.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Gives each board's listener its own port, although all have the same module.
pub(super) const PORT_VARIABLE: &str = "FOGFUN_DEMO_PORT";
/// The number of log lines shown when the node exits unexpectedly.
const LOG_LINES: usize = 12;

/// The node's processes and directory. Dropping this value kills the processes and removes the directory.
pub(super) struct NodeProcesses {
    directory: PathBuf,
    boards: Vec<DemoBoard>,
    /// Sockets that keep other programs from getting a board's ports while it is dead.
    reserved: Vec<OwnedFd>,
}

struct DemoBoard {
    data: PathBuf,
    /// The port of the listener.
    port: u16,
    /// The cluster options; empty for a single board.
    arguments: Vec<String>,
    child: Option<Child>,
}

impl NodeProcesses {
    /// Creates a private directory in `parent`. Starts no process.
    pub(super) fn new(parent: &Path, module_yaml: &str, boards: usize) -> io::Result<Self> {
        let name = format!("fogfun-demo-{}-{:08x}", std::process::id(), fastrand::u32(..));
        let directory = parent.join(name);
        DirBuilder::new().mode(0o700).create(&directory)?;
        let mut node = Self { directory, boards: Vec::new(), reserved: Vec::new() };
        fs::write(node.directory.join("module.yaml"), module_yaml)?;
        let arguments = if boards == 1 {
            vec![Vec::new()]
        } else {
            cluster(&node.directory, boards, &mut node.reserved)?
        };

        // The boards share one key, so that the page stays open when another board takes over.
        let key = PageKey::random().map_err(io::Error::other)?;
        for (number, arguments) in (1..).zip(arguments) {
            let data = node.directory.join(format!("data{number}"));
            fs::create_dir(&data)?;
            key.write(&data).map_err(io::Error::other)?;
            let port = reserve(&mut node.reserved)?;
            node.boards.push(DemoBoard { data, port, arguments, child: None });
        }
        Ok(node)
    }

    /// Returns the port of each board's listener.
    pub(super) fn ports(&self) -> impl Iterator<Item = u16> {
        self.boards.iter().map(|board| board.port)
    }

    /// Returns the process id of the first board.
    pub(super) fn pid(&self) -> Option<u32> {
        Some(self.boards.first()?.child.as_ref()?.id())
    }

    /// Returns how many records the listener has dropped from full client queues since the active board
    /// started.
    pub(super) fn dropped(&self) -> u64 {
        self.boards.iter().filter_map(|board| Some(board.status()?.listener()?.dropped)).sum()
    }

    /// Starts every board that is not running, on its existing data directory.
    pub(super) fn start(&mut self) -> io::Result<()> {
        let log = File::options().create(true).append(true).open(self.log_path())?;
        for board in self.boards.iter_mut().filter(|board| board.child.is_none()) {
            let mut command = Command::new(std::env::current_exe()?);
            command
                .arg(NODE_COMMAND)
                .arg(self.directory.join("module.yaml"))
                .arg("--data")
                .arg(&board.data)
                .args(&board.arguments)
                .env(PORT_VARIABLE, board.port.to_string())
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log.try_clone()?)
                // In its own process group the node does not receive Ctrl-C, so the demo decides when it
                // stops.
                .process_group(0);
            end_with_parent(&mut command, Signal::TERM);
            board.child = Some(command.spawn()?);
        }
        Ok(())
    }

    /// Sends SIGKILL to the active board and returns its process id, or `None` if no board is active.
    pub(super) fn kill(&mut self) -> io::Result<Option<u32>> {
        let is_alone = self.boards.len() == 1;
        let Some(board) = self.boards.iter_mut().find(|board| is_alone || board.serves()) else {
            return Ok(None);
        };
        board.kill()
    }

    /// Whether every running board answers, which shows that it has installed its signal handlers.
    pub(super) fn have_started(&self) -> bool {
        self.boards.iter().all(|board| board.child.is_none() || board.status().is_some())
    }

    /// Sends SIGTERM to all boards.
    pub(super) fn stop(&mut self) -> io::Result<()> {
        for child in self.boards.iter().filter_map(|board| board.child.as_ref()) {
            kill_process(Pid::from_child(child), Signal::TERM)?;
        }
        Ok(())
    }

    /// Returns the exit status of a board that failed, or of the last board once all have exited.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        let mut ended = None;
        for board in &mut self.boards {
            if let Some(status) = board.child.as_mut().and_then(|child| child.try_wait().ok().flatten()) {
                board.child = None;
                ended = ended.filter(|before: &ExitStatus| !before.success()).or(Some(status));
            }
        }
        ended.filter(|status| !status.success() || self.running() == 0)
    }

    /// Returns the number of running boards.
    pub(super) fn running(&self) -> usize {
        self.boards.iter().filter(|board| board.child.is_some()).count()
    }

    pub(super) fn last_output(&self) -> String {
        let text = fs::read_to_string(self.log_path()).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        let start = lines.len().saturating_sub(LOG_LINES);
        lines.get(start..).unwrap_or_default().join("\n")
    }

    /// Returns the link to the active board's live page.
    pub(super) fn page(&self) -> Option<String> {
        self.boards.iter().find_map(|board| {
            let status = board.status().filter(|status| !status.is_standby())?;
            Some(page_key::link(status.node.page?, &board.data))
        })
    }

    fn log_path(&self) -> PathBuf {
        self.directory.join("node.log")
    }
}

impl DemoBoard {
    fn serves(&self) -> bool {
        self.status().is_some_and(|status| status.node.serving)
    }

    fn status(&self) -> Option<Status> {
        self.child.as_ref()?;
        Status::decode(&admin::ask(&self.data, &AdminRequest::Status).ok()??).ok()
    }

    fn kill(&mut self) -> io::Result<Option<u32>> {
        let Some(mut child) = self.child.take() else { return Ok(None) };
        child.kill()?;
        child.wait()?;
        Ok(Some(child.id()))
    }
}

impl Drop for NodeProcesses {
    fn drop(&mut self) {
        for board in &mut self.boards {
            let _ = board.kill();
        }
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// Returns each board's options for a cluster on this machine.
fn cluster(directory: &Path, boards: usize, reserved: &mut Vec<OwnedFd>) -> io::Result<Vec<Vec<String>>> {
    let key = directory.join("cluster.key");
    ClusterKey::random()?.write(&key)?;
    let ports = (0..boards).map(|_| reserve(reserved)).collect::<io::Result<Vec<u16>>>()?;
    let peers: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let peers = peers.join(",");
    let boards = boards.to_string();
    let key = key.display().to_string();
    let arguments = |port: u16| {
        let port = port.to_string();
        let words = ["--peers", &peers, "--boards", &boards, "--cluster-key", &key, "--cluster-port", &port];
        words.map(str::to_owned).into()
    };
    Ok(ports.into_iter().map(arguments).collect())
}

/// Returns a free port, and binds a socket to it so that the kernel gives it to no other program. A board can
/// still listen there, because both sockets set `SO_REUSEADDR` and this one does not listen.
fn reserve(reserved: &mut Vec<OwnedFd>) -> io::Result<u16> {
    let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    net::sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let port = SocketAddr::try_from(net::getsockname(&socket)?)?.port();
    reserved.push(socket);
    Ok(port)
}
