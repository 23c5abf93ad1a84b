//! Promise: with `--compute`, helper processes on all boards invoke the functions, each record still counts
//! once, and a function that aborts or hangs ends only its helper.

use std::time::Duration;

use serde_json::Value;

use crate::support::boards::{self, serving, wait_for_equal_copies};
use crate::support::module_yaml::ModuleYaml;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::trouble::{self, Rig, message};
use crate::support::wire::{Qos, Version};
use crate::support::{books, wait_until};

/// A broker, three boards and a subscriber to their results.
struct Cluster {
    broker: Mosquitto,
    boards: Vec<Node>,
    subscriber: Subscriber,
}

impl Cluster {
    fn start(example: &str, target: &'static str, board_file: &str) -> Option<Self> {
        let broker = Mosquitto::start(Tuning::Tuned)?;
        let places = [0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port()));
        let mut boards = boards::new(example, &module(&broker, target), &places);
        for board in &mut boards {
            let file = board.write_file("board.toml", board_file);
            board.add_arguments(&["--compute", "all", "--board", file.to_str().unwrap()]);
            board.start();
        }
        let subscriber = subscribe(&broker);
        wait_for_equal_copies(&boards);
        Some(Self { broker, boards, subscriber })
    }

    fn send(&self, script: Vec<ToPublish>) {
        publish(Pace::new(self.broker.port, 1_000), script).join().unwrap();
    }
}

fn module(broker: &Mosquitto, target: &'static str) -> String {
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    ModuleYaml { port: broker.port, version, qos, target, message_ids: false }.text()
}

fn subscribe(broker: &Mosquitto) -> Subscriber {
    wait_until("the ingress is subscribed", WAIT_MAX, || broker.has_subscription("counting-in", "in/+"));
    Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce)
}

/// The process ids of a node's children, including those that have ended and were not collected.
fn helpers(node: &Node) -> Vec<u32> {
    let is_child = |pid: &u32| stat(*pid).is_some_and(|(_, parent)| Some(parent) == node.pid());
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(is_child).collect()
}

/// The state and the parent of a process.
fn stat(pid: u32) -> Option<(String, u32)> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    Some((fields.next()?.to_owned(), fields.next()?.parse().ok()?))
}

fn output(node: &Node, arguments: &[&str]) -> String {
    String::from_utf8_lossy(&node.command(arguments).stdout).into_owned()
}

#[test]
fn all_boards_compute_and_may_leave_and_join_under_load() {
    let Some(mut cluster) = Cluster::start("counting", "counting/count", "") else { return };
    let port = cluster.broker.port;
    let mut sent = 0;
    let mut load = |meanwhile: &mut dyn FnMut()| {
        let script = trouble::script(sent + 300, 1).0.split_off(sent.try_into().unwrap());
        let publishing = publish(Pace::new(port, 300), script);
        sent += 300;
        std::thread::sleep(Duration::from_millis(300));
        meanwhile();
        publishing.join().unwrap();
    };
    for after_leader in [1, 0] {
        let leaving = (serving(&cluster.boards, None) + after_leader) % 3;
        load(&mut || cluster.boards[leaving].kill());
        load(&mut || cluster.boards[leaving].start());
        wait_until("the board that has returned shows all three computing", 2 * WAIT_MAX, || {
            load(&mut || ());
            output(&cluster.boards[leaving], &["cluster", "status"]).matches("counting/count").count() == 3
        });
    }
    let records = cluster.subscriber.wait_for(sent.try_into().unwrap(), WAIT_MAX, Duration::from_secs(1));
    let verdict = books::check(&records, &trouble::script(sent, 1).1);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards::logs(&cluster.boards));
    boards::stop_together(&mut cluster.boards);
}

#[test]
fn a_message_that_aborts_or_hangs_has_three_tries_and_ends_no_board() {
    // The limit includes the start of a helper, and its abort.
    let Some(mut cluster) = Cluster::start("trouble", "trouble/count", "invocation_max_ms = 6_000") else {
        return;
    };
    let texts = [("a", "abort"), ("b", "loop"), ("a", "1"), ("b", "1"), ("c", "1")];
    cluster.send(texts.map(|(id, text)| message(id, text)).into());
    let records = cluster.subscriber.wait_for(3, 2 * WAIT_MAX, Duration::ZERO);
    let topics: Vec<_> = records.iter().map(|record| (record.topic.as_str(), record.text())).collect();
    assert_eq!(topics.last(), Some(&("out/b", "1 1")), "{topics:?}\n{}", boards::logs(&cluster.boards));
    let mut letters = cluster.boards[serving(&cluster.boards, None)].dead_letters();
    letters.sort_by_key(|letter| letter.id.clone());
    let [aborted, hung] = &letters[..] else { panic!("{letters:?}") };
    assert!(aborted.reason.contains("3 times: signal: 6"), "{aborted:?}");
    assert!(hung.reason.contains("3 times: no response within 6000 ms"), "{hung:?}");
    assert!(cluster.boards.iter_mut().all(|board| board.wait_end(Duration::ZERO).is_none()));
}

#[test]
fn a_slow_function_holds_up_only_its_id_and_helpers_end_with_their_node() {
    let Some(mut rig) = Rig::start("invocation_max_ms = 15_000") else { return };
    rig.node.stop();
    rig.node.add_arguments(&["--compute", "all"]);
    rig.node.start();
    rig.send(&[("a", "loop"), ("a", "1"), ("b", "1"), ("b", "2")]);
    rig.wait_records("b", &["1 1", "2 2"]);
    rig.wait_records("a", &[]);
    rig.wait_status("it is busy", |status| status["node"]["compute"]["busy_percent"].as_u64() > Some(0));
    assert!(output(&rig.node, &["status"]).contains("% busy"));
    let helpers = helpers(&rig.node);
    assert!(helpers.len() >= 2, "{helpers:?}");
    rig.node.kill();
    wait_until("the helpers end", WAIT_MAX, || {
        helpers.iter().all(|pid| stat(*pid).is_none_or(|(state, _)| state == "Z"))
    });
}

#[test]
fn auto_sends_a_function_out_while_it_is_costly() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let module = module(&broker, "costly/count");
    let mut node = Node::new(&node::example("costly"), &module, &["--compute", "auto"]);
    node.start();
    let subscriber = subscribe(&broker);
    let mut sent = 0;
    for (id, in_helpers) in [("0us-a", false), ("2000us-a", true), ("0us-a", false)] {
        wait_until(&format!("{id} has moved the function"), WAIT_MAX, || {
            publish(Pace::new(broker.port, 2_000), vec![message(id, "-"); 200]).join().unwrap();
            sent += 200;
            assert_eq!(subscriber.wait_for(sent, WAIT_MAX, Duration::ZERO).len(), sent);
            let status = node.status().0;
            (status["workers"][0]["functions"][0]["in_helpers"] == Value::Bool(true)) == in_helpers
        });
        assert!(!in_helpers || !helpers(&node).is_empty());
    }
    assert!(output(&node, &["doctor"]).contains("compute: costly/count takes "));
    node.stop();
}
