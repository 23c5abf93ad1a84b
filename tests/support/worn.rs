//! A node of `examples/visitors` with a history of folds, and ways to damage its data directory.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use fogfun::state::key::Key;

use super::mosquitto::free_port;
use super::node::{self, Node, WAIT_MAX};
use super::scratch;

pub const IDS: usize = 300;
pub const BLOCK_BYTES: usize = 4096;

/// The files of a data directory, by their paths in it.
pub type Files = BTreeMap<PathBuf, Vec<u8>>;

pub struct Worn {
    pub node: Node,
    pub port: u16,
}

impl Worn {
    pub fn new() -> Self {
        let port = free_port();
        let module = format!("kind: fogfun.http.v1/ingress\nspec:\n  id: visitors/in\n  port: {port}\n");
        let mut node = Node::new(&node::example("visitors"), &module, &[]);
        let board = node.write_file("board.toml", "workers = 2\nsegment_bytes = 1_048_576\n");
        node.set_arguments(&["--board", board.to_str().unwrap(), "--page", "off"]);
        Self { node, port }
    }

    /// Lets each id visit once, folds the log, and stops the node. The next start frees the log.
    pub fn round(&mut self, snapshots: &Path) -> PathBuf {
        self.node.start();
        assert!(self.visit(0..IDS, 10).iter().all(Option::is_some), "{}", self.node.log_tail());
        let (code, file) = self.command(&["snapshot", "create", snapshots.to_str().unwrap()]);
        assert_eq!(code, Some(0), "{file}");
        self.node.stop();
        file.trim().into()
    }

    /// A stopped node whose base alone has `rounds` visits of each id. Also returns each round's files.
    pub fn after(rounds: usize) -> (Self, Vec<Files>) {
        let mut worn = Self::new();
        let snapshots = scratch("snapshots");
        let round = |_| {
            worn.round(snapshots.path());
            worn.files()
        };
        let history = (0..rounds).map(round).collect();
        worn.node.start();
        worn.node.stop();
        (worn, history)
    }

    /// Lets these ids visit, several at a time. Returns each id's count, if it came within `wait_s`.
    pub fn visit(&self, ids: impl IntoIterator<Item = usize>, wait_s: u32) -> Vec<Option<u64>> {
        let ids: Vec<usize> = ids.into_iter().collect();
        ids.chunks(25).flat_map(|ids| visits(self.port, ids, wait_s)).map(|count| count.ok()?).collect()
    }

    pub fn counts(&self) -> Vec<u64> {
        counts(&self.node)
    }

    /// The exit code, and both outputs.
    pub fn command(&self, arguments: &[&str]) -> (Option<i32>, String) {
        let output = self.node.command(arguments);
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    pub fn files(&self) -> Files {
        files_in(&self.node.data())
    }

    /// Replaces the data directory.
    pub fn put(&self, files: &Files) {
        let data = self.node.data();
        std::fs::remove_dir_all(&data).unwrap();
        ["base", "log"].iter().for_each(|name| std::fs::create_dir_all(data.join(name)).unwrap());
        files.iter().for_each(|(path, bytes)| std::fs::write(data.join(path), bytes).unwrap());
    }

    /// Changes the base's file, and returns its new bytes.
    pub fn change_base(&self, change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let path = self.node.data().join("base/data.mdb");
        let mut bytes = std::fs::read(&path).unwrap();
        change(&mut bytes);
        std::fs::write(path, &bytes).unwrap();
        bytes
    }
}

/// Lets these ids visit at once. Returns each id's count, if it came within `wait_s`, or an error if no node
/// listens.
pub fn visits(port: u16, ids: &[usize], wait_s: u32) -> Vec<std::io::Result<Option<u64>>> {
    let post = |number: &usize| {
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(WAIT_MAX))?;
        let head = format!("POST /visitors/greeter/{} HTTP/1.1\r\nhost: h\r\nconnection: close", id(*number));
        let rest =
            format!("content-type: text/plain\r\nprefer: wait={wait_s}\r\ncontent-length: 2\r\n\r\nhi");
        stream.write_all(format!("{head}\r\n{rest}").as_bytes()).map(|()| stream)
    };
    let answer = |mut stream: TcpStream| {
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        text.strip_suffix('!')?.rsplit_once("visit ")?.1.parse().ok()
    };
    let posted: Vec<_> = ids.iter().map(post).collect();
    posted.into_iter().map(|stream| stream.map(answer)).collect()
}

/// The stored count of each id, in a node whose functions have no other state; 0 if the id has none.
pub fn counts(node: &Node) -> Vec<u64> {
    let output = node.command(&["state", "list", "--max", "10000"]);
    assert!(output.status.success(), "{}\n{}", String::from_utf8_lossy(&output.stderr), node.log_tail());
    let mut counts = vec![0; IDS];
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        if let [_, id, _, count, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
            && let Some(number) = id.strip_prefix("id-")
        {
            counts[number.parse::<usize>().unwrap()] = count.parse().unwrap();
        }
    }
    counts
}

/// Reads a data directory. Leaves out the files that a running node renames meanwhile.
pub fn files_in(data: &Path) -> Files {
    let entries =
        ["", "base", "log"].into_iter().flat_map(|name| std::fs::read_dir(data.join(name)).unwrap());
    let paths = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    paths
        .filter_map(|path| Some((path.strip_prefix(data).ok()?.to_owned(), std::fs::read(&path).ok()?)))
        .collect()
}

pub fn id(number: usize) -> String {
    format!("id-{number:03}")
}

pub fn key(number: usize) -> Vec<u8> {
    Key::State { id: &id(number), function_type: "visitors/greeter", name: "visits", subkey: &[] }.to_vec()
}

/// Where this id's entry stands in a base's file, in leaf pages of any age. LMDB leaves old bytes in the free
/// middle of a page, so the key may also stand in a page that has no such entry, such as that of the sums.
pub fn places(file: &[u8], number: usize) -> Vec<usize> {
    const LEAF: usize = 2;
    let is_entry = |at: usize| {
        // After a page's number come padding, flags, and the two bounds of its free middle.
        let head = &file[at - at % BLOCK_BYTES + size_of::<usize>()..];
        let field = |index: usize| usize::from(u16::from_ne_bytes([head[2 * index], head[2 * index + 1]]));
        field(1) == LEAF && field(3) <= at % BLOCK_BYTES
    };
    let key = key(number);
    (0..file.len()).filter(|&at| file[at..].starts_with(&key) && is_entry(at)).collect()
}

/// Whether the output of `doctor --accept` lists this id's key group, or all of them.
pub fn is_listed(said: &str, number: usize) -> bool {
    is_group_listed(said, key(number)[1].into())
}

pub fn is_group_listed(said: &str, group: u16) -> bool {
    let lines = said.lines().filter_map(|line| line.strip_prefix("key group")?.split_once(": "));
    let mut runs = lines.flat_map(|(groups, _)| groups.trim_start_matches('s').trim().split(", "));
    said.contains("all key groups are doubtful")
        || runs.any(|run| {
            let (first, last) = run.split_once(" to ").unwrap_or((run, run));
            (first.parse::<u16>().unwrap()..=last.parse().unwrap()).contains(&group)
        })
}
