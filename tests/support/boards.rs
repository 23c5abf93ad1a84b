//! Nodes that form a cluster.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::module_yaml::ModuleYaml;
use super::mosquitto::{Mosquitto, Tuning};
use super::network::{self, HERE, Network};
use super::node::{self, Node};
use super::small_disk::SlowDisk;
use super::wire::{Qos, Version};
use super::{pause_after, wait_until};

/// Boards, each with its own network namespace and disk, and a broker on the same switch.
pub struct Rack {
    pub broker: Mosquitto,
    pub network: Network,
    /// Empty if mounting is not permitted. Dropped before the boards, whose directories contain the disks.
    pub disks: Vec<SlowDisk>,
    /// Board `n` of the network has index `n - 1`.
    pub boards: Vec<Node>,
}

impl Rack {
    /// Builds a rack with three stopped boards, and moves this thread into its network. Reports a skip and
    /// returns `None` if this machine does not permit that.
    pub fn build() -> Option<Self> {
        Self::build_of(3, "counting", "counting/count", Qos::ExactlyOnce)
    }

    /// Builds a rack of `size` boards that run `example`, and send every record to the function `target`.
    pub fn build_of(size: usize, example: &str, target: &'static str, qos: Qos) -> Option<Self> {
        let mut broker = Mosquitto::start(Tuning::Tuned)?;
        let network = Network::enter(size)?;
        broker.stop();
        broker.configure(&format!("listener {} {}\n", broker.port, network::address(HERE)));
        broker.start_again();

        let module =
            ModuleYaml { port: broker.port, version: Version::Mqtt5, qos, target, message_ids: false };
        let module = module.text().replace("127.0.0.1", &network::address(HERE));
        let places = Vec::from_iter((1..=size).map(|board| format!("{}:7077", network::address(board))));
        let mut boards = with_size(size, &node::example(example), &module, &places);
        for (board, number) in boards.iter_mut().zip(1..) {
            let [program, argument] = network::on_board(number);
            board.start_through(&[&program, &argument]);
        }
        let disks = boards.iter().map_while(|board| SlowDisk::mount(&board.data())).collect();
        Some(Self { broker, network, disks, boards })
    }

    /// Turns the stopped cluster into one board without peers.
    pub fn keep_one_board(&mut self) {
        self.disks.truncate(1);
        self.boards.truncate(1);
        self.boards[0].set_arguments::<&str>(&[]);
    }

    /// Starts all boards, and returns when one is active and has subscribed.
    pub fn start(&mut self) {
        self.boards.iter_mut().for_each(Node::start);
        serving(&self.boards, None);
        wait_until("the ingress is subscribed", node::WAIT_MAX, || {
            self.broker.has_subscription("counting-in", "in/+")
        });
    }
}

/// Creates stopped nodes for a cluster of three. `places` has each node's address and cluster port.
pub fn new(example: &str, module_yaml: &str, places: &[String]) -> Vec<Node> {
    with_binary(&node::example(example), module_yaml, places)
}

pub fn with_binary(binary: &Path, module_yaml: &str, places: &[String]) -> Vec<Node> {
    with_size(3, binary, module_yaml, places)
}

fn with_size(size: usize, binary: &Path, module_yaml: &str, places: &[String]) -> Vec<Node> {
    let key = Command::new(binary).args(["cluster", "key"]).output().unwrap();
    let key = String::from_utf8(key.stdout).unwrap();
    let peers = places.join(",");
    let board = |place: &String| {
        let mut node = Node::new(binary, module_yaml, &[]);
        let key = node.write_file("cluster.key", &key);
        let (_, port) = place.rsplit_once(':').unwrap();
        node.set_arguments(&[
            "--peers",
            &peers,
            "--boards",
            &size.to_string(),
            "--replace-after",
            "1",
            "--cluster-key",
            key.to_str().unwrap(),
            "--cluster-port",
            port,
        ]);
        node
    };
    places.iter().map(board).collect()
}

/// Waits for an active board other than `but`, and returns its index.
pub fn serving(boards: &[Node], but: Option<usize>) -> usize {
    let begin = Instant::now();
    loop {
        let look = Instant::now();
        for (index, board) in boards.iter().enumerate().filter(|(index, _)| Some(*index) != but) {
            if told(board).is_some_and(|status| status["node"]["serving"] == true) {
                return index;
            }
        }
        assert!(begin.elapsed() < node::WAIT_MAX, "no board serves\n{}", logs(boards));
        pause_after(look);
    }
}

/// Waits until all boards have synced the same entries.
pub fn wait_for_equal_copies(boards: &[Node]) {
    let begin = Instant::now();
    loop {
        let synced: Vec<_> = boards.iter().map(synced).collect();
        if synced[0].is_some() && synced.iter().all(|other| *other == synced[0]) {
            return;
        }
        assert!(begin.elapsed() < node::WAIT_MAX, "the copies differ: {synced:?}\n{}", logs(boards));
        // Polls slowly: if a node is down, `status` takes the lock of its directory.
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Stops all boards at the same time, and asserts that each exits with 0. Stopped one after another, the
/// second would wait for the first to come back.
pub fn stop_together(boards: &mut [Node]) {
    boards.iter().for_each(Node::ask_to_stop);
    for board in boards {
        let status = board.wait_end(node::WAIT_MAX);
        assert!(status.is_some_and(|status| status.success()), "{status:?}\n{}", board.log_tail());
    }
}

/// The end of each board's log, for failure messages.
pub fn logs(boards: &[Node]) -> String {
    boards.iter().map(Node::log_tail).collect::<Vec<_>>().join("\n")
}

/// The board's status; `None` while it restarts.
fn told(board: &Node) -> Option<serde_json::Value> {
    serde_json::from_slice(&board.command(&["status", "--json"]).stdout).ok()
}

/// The last entry that the board has synced.
fn synced(board: &Node) -> Option<u64> {
    let status = told(board)?;
    let boards = status["node"]["cluster"]["boards"].as_array()?;
    boards.iter().find(|board| board["name"] == "this board")?["synced"].as_u64()
}
