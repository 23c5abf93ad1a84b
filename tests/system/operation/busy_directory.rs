//! Promise: a command on the data directory of a stopped node ends soon, and no start fails because of one.

use std::fs::File;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use fogfun_disk::files::LOCK_WAIT_MAX;

use crate::support::module_yaml::{self, ModuleYaml};
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{self, Node};
use crate::support::publisher::{Pace, publish};
use crate::support::wire::{Qos, Version};
use crate::support::{trouble, wait_until};

const BINARY: &str = env!("CARGO_BIN_EXE_fogfun");

#[test]
fn messages_that_wait_for_a_function_keep_no_command_waiting() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    // The endpoint accepts connections and never answers.
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    let module = ModuleYaml { port: broker.port, version, qos, target: "slow/function", message_ids: false };
    let endpoint = format!(
        "---\nkind: io.statefun.endpoints.v2/http\nspec:\n  functions: slow/*\n  urlPathTemplate: http://{}/\n",
        server.local_addr().unwrap()
    );
    let mut node = Node::new(Path::new(BINARY), &(module.text() + &endpoint), &[]);
    node.start();
    publish(Pace::new(broker.port, 500), trouble::script(100, 1).0).join().unwrap();
    node.stop();
    for words in [&["status"][..], &["status", "--json"], &["state", "list"], &["dlq", "list"], &["timers"]] {
        let begin = Instant::now();
        let output = node.command(words);
        let lasted = begin.elapsed();
        assert!(output.status.success(), "{words:?}: {output:?}");
        assert!(lasted < Duration::from_secs(3), "{words:?} took {lasted:?}");
    }
    node.start();
    node.stop();
}

#[test]
fn a_start_waits_for_a_command_as_long_as_that_takes() {
    let mut node = Node::new(Path::new(BINARY), &module_yaml::quiet(free_port()), &[]);
    node.start();
    node.stop();
    // Takes the shared lock, as a read-only command does.
    let lock = File::open(node.data().join("log/lock")).unwrap();
    lock.lock_shared().unwrap();
    node.start_with(&[]);
    wait_until("the start waits", node::WAIT_MAX, || node.log().contains("waiting for it"));
    std::thread::sleep(LOCK_WAIT_MAX + Duration::from_secs(1));
    assert!(node.command(&["status"]).status.success(), "others may read, too");
    lock.unlock().unwrap();
    node.wait_ready();
    node.stop();
}
