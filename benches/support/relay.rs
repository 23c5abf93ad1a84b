//! The relay between `in/` and `out/`: the echo or a node, in its own process so that its CPU time is known.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::echo;
use super::storage::Marks;
use crate::rig::module_yaml::ModuleYaml;
use crate::rig::mosquitto::Mosquitto;
use crate::rig::node::{self, Node};
use crate::rig::wait_until;
use crate::rig::wire::{Qos, Version};

pub const FUNCTIONS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/support/functions.py");
const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Echo,
    Node,
    /// A node whose function is behind this port.
    Remote(u16),
    /// A node that starts [`FUNCTIONS`], and the name of the function to serve.
    Program(&'static Installation, &'static str),
}

/// A node's binary and a Python for its program.
#[derive(Debug, PartialEq, Eq)]
pub struct Installation {
    pub fogfun: PathBuf,
    pub python: PathBuf,
    /// The directory with the module `fogfun`; empty if the Python has it installed.
    pub python_path: &'static str,
}

impl Installation {
    pub fn from_this_checkout(python: PathBuf) -> Self {
        Self {
            fogfun: FOGFUN.into(),
            python,
            python_path: concat!(env!("CARGO_MANIFEST_DIR"), "/src/python"),
        }
    }

    /// What pip has installed into a virtual environment.
    pub fn in_environment(directory: &Path) -> Self {
        let bin = std::path::absolute(directory.join("bin")).expect("there is a current directory");
        Self { fogfun: bin.join("fogfun"), python: bin.join("python"), python_path: "" }
    }
}

/// A relay that runs and is subscribed; ended when dropped.
pub enum Relay {
    Echo(Child),
    Node(Box<Node>),
}

impl Relay {
    pub fn start(kind: Kind, broker: &Mosquitto, qos: Qos) -> Self {
        Self::start_with(kind, broker, qos, None)
    }

    pub fn start_with(kind: Kind, broker: &Mosquitto, qos: Qos, board: Option<&str>) -> Self {
        let remote = |binary: &Path, python_path: &str, endpoint: String| {
            let mut node = Node::new(binary, &remote_module(broker.port, &endpoint, qos), &[]);
            node.start_with(&[("PYTHONPATH", python_path), ("PYTHONDONTWRITEBYTECODE", "1")]);
            node.wait_ready();
            (Self::Node(Box::new(node)), "remote-in", "in/+")
        };
        let (relay, client_id, filter) = match kind {
            Kind::Echo => {
                let mut command = Command::new(std::env::current_exe().expect("this program has a path"));
                command.args(["echo", &broker.port.to_string(), &(qos as u8).to_string()]);
                command.stdin(Stdio::null());
                (Self::Echo(command.spawn().expect("this program can be run")), echo::CLIENT_ID, echo::FILTER)
            }
            Kind::Node => {
                let module = ModuleYaml {
                    port: broker.port,
                    version: Version::Mqtt5,
                    qos,
                    target: "counting/count",
                    message_ids: false,
                };
                let mut node = Node::new(&node::example("counting"), &module.text(), &[]);
                if let Some(board) = board {
                    let path = node.write_file("board.toml", board);
                    node.set_arguments(&["--board", path.to_str().expect("a path of ours is text")]);
                }
                node.start();
                (Self::Node(Box::new(node)), "counting-in", "in/+")
            }
            Kind::Remote(port) => {
                remote(Path::new(FOGFUN), "", format!("urlPathTemplate: 'http://127.0.0.1:{port}/'"))
            }
            Kind::Program(Installation { fogfun, python, python_path }, function) => {
                remote(fogfun, python_path, format!("program: [{python:?}, {FUNCTIONS:?}, {function}]"))
            }
        };
        wait_until("the relay is subscribed", Duration::from_secs(20), || {
            broker.has_subscription(client_id, filter)
        });
        relay
    }

    /// Anonymous resident memory now, in kB.
    pub fn anonymous_kb(&self) -> u64 {
        read_process_figure(self.pid(), "smaps_rollup", "Anonymous")
    }

    pub fn marks(&self) -> Marks {
        match self {
            Self::Echo(child) => Marks::now(child.id(), &std::env::temp_dir(), 0),
            Self::Node(node) => {
                let syncs =
                    node.status().0["node"]["store"]["syncs"].as_u64().expect("status tells of syncs");
                Marks::now(self.pid(), &node.data(), syncs)
            }
        }
    }

    fn pid(&self) -> u32 {
        match self {
            Self::Echo(child) => child.id(),
            Self::Node(node) => node.pid().expect("the node runs"),
        }
    }

    /// How often the threads have left a CPU so far: the first thread to wait, the others to wait, and all of
    /// them by preemption.
    pub fn switches(&self) -> [u64; 3] {
        let mut switches = [0; 3];
        for task in std::fs::read_dir(format!("/proc/{}/task", self.pid())).expect("the relay runs").flatten()
        {
            let task = task.file_name().display().to_string();
            let count = |field| read_process_figure(self.pid(), &format!("task/{task}/status"), field);
            switches[usize::from(task != self.pid().to_string())] += count("voluntary_ctxt_switches");
            switches[2] += count("nonvoluntary_ctxt_switches");
        }
        switches
    }

    /// Time on a CPU so far, of all threads.
    pub fn cpu(&self) -> Duration {
        cpu_of(self.pid())
    }

    /// Time on a CPU so far, of the programs that the node has started.
    pub fn cpu_of_programs(&self) -> Duration {
        descendants(self.pid()).into_iter().map(cpu_of).sum()
    }
}

/// A module like that of the counting example, with a remote function.
fn remote_module(broker: u16, endpoint: &str, qos: Qos) -> String {
    let qos = qos as u8;
    format!(
        "kind: io.statefun.endpoints.v2/http
spec: {{functions: bench/*, {endpoint}}}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: bench/in
  address: mqtt://127.0.0.1:{broker}
  clientId: remote-in
  topics:
    - {{topic: \"in/{{id}}\", qos: {qos}, format: text, id: {{capture: id}}, targets: [bench/count]}}
---
kind: fogfun.mqtt.v1/egress
spec:
  id: bench/out
  address: mqtt://127.0.0.1:{broker}
  clientId: remote-out
  qos: {qos}
"
    )
}

fn descendants(pid: u32) -> Vec<u32> {
    let mut found = Vec::new();
    for task in std::fs::read_dir(format!("/proc/{pid}/task")).expect("the relay runs").flatten() {
        let children = std::fs::read_to_string(task.path().join("children")).unwrap_or_default();
        for child in children.split_whitespace().map(|child| child.parse().expect("a process id")) {
            found.push(child);
            found.extend(descendants(child));
        }
    }
    found
}

/// Time on a CPU so far, of all threads of a process.
pub fn cpu_of(pid: u32) -> Duration {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).expect("the relay runs");
    tasks.map(|task| on_cpu(&task.expect("readable").path())).sum()
}

/// Time on a CPU of a thread, by its directory in `/proc`.
pub fn on_cpu(task: &Path) -> Duration {
    let text = std::fs::read_to_string(task.join("schedstat")).unwrap_or_default();
    let nanoseconds = text.split(' ').next().and_then(|number| number.parse().ok());
    Duration::from_nanos(nanoseconds.unwrap_or(0))
}

/// A field of a file in a process's directory of `/proc`, in its unit.
pub fn read_process_figure(pid: u32, file: &str, field: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}")).expect("the relay runs");
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.expect("the kernel tells it")
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Self::Echo(child) = self {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
