//! A virtual network for up to nine boards: a switch, and links that can be cut in one direction or both.
//!
//! The namespaces belong to the creating thread and its child processes, and disappear with them.

use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::process::{Command, Stdio};

use rustix::thread::{UnshareFlags, move_into_link_name_space, unshare_unsafe};

use super::skipped::skipped;

/// The host number of the test and its broker. Boards count from 1; host `n` is at `10.0.0.<n + 1>`.
pub const HERE: usize = 0;

/// Proof that this thread has its own network and mount namespaces.
pub struct Network {
    boards: usize,
}

impl Network {
    /// Creates the network. Reports a skip and returns `None` if this machine does not permit it.
    pub fn enter(boards: usize) -> Option<Self> {
        #[expect(unsafe_code, reason = "a process would do, and the test would have to begin again in it")]
        // SAFETY: the flags do not include `FILES`, so the table of file descriptors stays shared.
        let entered = unsafe { unshare_unsafe(UnshareFlags::NEWNET | UnshareFlags::NEWNS) };
        if entered.is_err() || !prepare_namespaces() {
            skipped(
                "cables that can be cut need root with all rights, and ip (Debian: apt install iproute2)",
            );
            return None;
        }
        let mut commands = "link set lo up\nlink add switch type bridge\n".to_owned();
        commands +=
            &format!("link set switch address {} up\naddr add {}/24 dev switch\n", card(HERE), address(HERE));
        for board in 1..=boards {
            let name = name(board);
            commands += &format!(
                "netns add {name}\nlink add {name} type veth peer name eth0 address {} netns {name}\n",
                card(board)
            );
            commands += &format!("link set {name} master switch up\n");
        }
        run("ip", &["-batch", "-"], &commands);
        for board in 1..=boards {
            let commands =
                format!("link set lo up\naddr add {}/24 dev eth0\nlink set eth0 up\n", address(board));
            run("ip", &["-n", &name(board), "-batch", "-"], &commands);
        }
        let network = Self { boards };
        let all = || 0..=boards;
        all().for_each(|from| all().filter(|to| *to != from).for_each(|to| network.heal(from, to)));
        Some(network)
    }

    /// Silently drops all packets from `from` to `to`.
    pub fn cut(&self, from: usize, to: usize) {
        self.send_to_card(from, to, "02:00:00:00:00:ff");
    }

    pub fn heal(&self, from: usize, to: usize) {
        self.send_to_card(from, to, &card(to));
    }

    /// Calls `each` for both directions between `board` and every other host.
    pub fn all_ways(&self, board: usize, each: fn(&Self, usize, usize)) {
        for other in (HERE..=self.boards).filter(|other| *other != board) {
            each(self, board, other);
            each(self, other, board);
        }
    }

    fn send_to_card(&self, from: usize, to: usize, card: &str) {
        let name = name(from);
        let address = address(to);
        let (place, device) = if from == HERE { (&[][..], "switch") } else { (&["-n", &name][..], "eth0") };
        let words = ["neigh", "replace", &address, "lladdr", card, "dev", device, "nud", "permanent"];
        run("ip", &[place, &words].concat(), "");
    }
}

/// Gives this thread its own /run, where `ip netns` keeps its names. Returns whether the machine permits that
/// and each kind of link. Root in a container often has only some of these rights.
fn prepare_namespaces() -> bool {
    let script = "mount --make-rprivate /
        mount -t tmpfs tmpfs /run
        ip netns add probe
        nsenter --net=/run/netns/probe ip link add switch type bridge
        nsenter --net=/run/netns/probe ip link add cable type veth
        ip netns delete probe";
    Command::new("sh").args(["-ec", script]).output().is_ok_and(|output| output.status.success())
}

pub fn address(board: usize) -> String {
    format!("10.0.0.{}", board + 1)
}

/// The command prefix that runs a program in this board's namespace.
pub fn on_board(board: usize) -> [String; 2] {
    ["nsenter".to_owned(), format!("--net={}", namespace_path(board))]
}

/// Runs `connect` in this board's namespace. Its sockets stay there, so they reach the board's loopback.
pub fn connect_on_board<T: Send>(board: usize, connect: impl FnOnce() -> T + Send) -> T {
    let namespace = std::fs::File::open(namespace_path(board)).unwrap();
    let enter_and_connect = || {
        move_into_link_name_space(namespace.as_fd(), None).unwrap();
        connect()
    };
    std::thread::scope(|scope| scope.spawn(enter_and_connect).join().unwrap())
}

fn namespace_path(board: usize) -> String {
    format!("/run/netns/{}", name(board))
}

fn name(board: usize) -> String {
    format!("board-{board}")
}

/// The MAC address of a host's network card.
fn card(board: usize) -> String {
    format!("02:00:00:00:00:0{board}")
}

fn run(program: &str, arguments: &[&str], input: &str) {
    let mut child = Command::new(program).args(arguments).stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success(), "{program} {arguments:?}\n{input}");
}
