//! Promise: an application of Python classes loses nothing through crashes, takeovers and edits.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use fogfun_core::admin::Status;

use super::stage::{Stage, python};
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{boards, books, ingress, wait_until};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");
const COUNTER: &str = include_str!("classes/counter.py");
const SHOP: &str = include_str!("classes/shop.py");
const DEVICES: &str = include_str!("classes/devices.py");
const COPIED_METHOD: &str = "
from fogfun import on
class Cellar(Function, app=app):
    @on('leak/{id}')
    def changed(self): ...
    def changed(self): ...
";
const PUMP: &str = "
from fogfun import App, Function, Output, on
app = App('plant')
class Pump(Function, app=app):
    valve = Output('out/valve', int)
    motor = Output('out/{part}', int)
    @on('in/{id}')
    def water(self, count: int):
        for number in range(0, count, 2):
            self.valve(number)
            self.motor(number + 1, part='motor')
";
/// The page that has the door with StateFun's SDK, its module, and the door as a class.
const CONVERSION: &str = include_str!("../../../docs/guide/statefun-sdk.md");
/// The records of one round, for each of two devices.
const ROUND: u64 = 20;

#[test]
fn each_method_counts_once_through_a_kill_and_a_start_with_broken_code() {
    let Some(home) = Home::new("out/#") else { return };
    let mut node = Node::new(Path::new(FOGFUN), "", &[]);
    home.prepare(&mut node);
    replace_by_app(&node, COUNTER);
    node.start();
    wait_subscribed(&node);
    home.publish_around(|| node.kill());

    node.write_file("app.py", "import nothing_like_this");
    node.start();
    wait_received(&node, 2 * ROUND);
    assert!(node.log().contains("egresses of its last start"), "{}", node.log_tail());
    let hint = "Fix the application: the node keeps trying to start it. Restart the node only if";
    assert!(node.log().contains(hint), "{}", node.log_tail());
    node.kill();

    node.write_file("app.py", COUNTER);
    node.start();
    home.check_books(&node);
}

#[test]
fn another_of_three_boards_continues_the_counts() {
    let Some(home) = Home::new("out/#") else { return };
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::with_binary(Path::new(FOGFUN), "", &places);
    for board in &mut boards {
        home.prepare(board);
        replace_by_app(board, COUNTER);
        board.start_with(&[]);
    }
    boards.iter_mut().for_each(Node::wait_ready);
    boards::wait_for_equal_copies(&boards);
    let first = boards::serving(&boards, None);
    wait_subscribed(&boards[first]);
    home.publish_around(|| boards[first].kill());
    home.check_books(&boards[boards::serving(&boards, Some(first))]);
}

#[test]
fn the_door_becomes_a_class_with_its_count_its_timer_and_its_queued_records() {
    let Some(home) = Home::new("alert/#") else { return };
    let open = |door: &str| ingress::send(home.broker.port, &format!("door/{door}"), "open", false);
    let module = block("yaml", "home/doors").replace("localhost", "${BROKER}");
    let mut node = Node::new(Path::new(FOGFUN), &module, &[]);
    home.prepare(&mut node);
    // The old program never finishes a timer or the second door, however slow this test is.
    let old = block("python", "fogfun.serve").replace("context, 10,", "context, 3,").replace(
        "    if event == \"open\":",
        "    if event == \"timeout\" or context.address.id == \"stored\":\n        \
         __import__(\"time\").sleep(600)\n    if event == \"open\":",
    );
    node.write_file("functions.py", &old);
    node.start();
    wait_subscribed(&node);
    open("front");
    wait_until("the door is counted", WAIT_MAX, || {
        node.command(&["state", "get", "home/door", "front"]).status.success()
    });
    open("stored");
    wait_received(&node, 2);
    node.kill();
    open("queued");

    replace_by_app(&node, &block("python", "@stored").replace("after(10)", "after(0)"));
    node.start();
    home.out.wait_for(3, WAIT_MAX, Duration::ZERO);
    open("front");
    let alerts = home.out.wait_for(4, WAIT_MAX, Duration::ZERO);
    let mut alerts: Vec<_> = alerts.iter().map(|alert| format!("{} {}", alert.topic, alert.text())).collect();
    alerts.sort();
    let expected = [("front", 1), ("front", 2), ("queued", 1), ("stored", 1)];
    let expected = expected.map(|(door, count)| format!("alert/{door} still open (opening {count})"));
    assert_eq!(alerts, expected, "{}", node.log_tail());
}

#[test]
fn a_client_that_waits_hears_that_its_method_has_failed() {
    let Some(mut stage) = Stage::with_app(SHOP) else { return };
    stage.start(&[]);
    let response = stage.post("shop/all/share", "prefer: wait=30\r\n", "many");
    assert!(response.starts_with("HTTP/1.1 422") && response.contains("`guests` must be"), "{response}");
    assert_eq!(stage.node.ask(&["dlq", "list"])["letters"], serde_json::json!([]));

    let response = stage.post("shop/all/share", "prefer: wait=30\r\n", "0");
    assert!(response.starts_with("HTTP/1.1 500") && response.contains("dlq list"), "{response}");
    assert_eq!(stage.ask("shop/all/share", "4"), "3");
    assert!(!stage.node.log().contains("`ids: all`"), "a class may have the id `all`");
}

#[test]
fn a_topic_that_overlaps_another_leaves_its_queue_alone_and_each_method_gets_a_record_once() {
    let Some(home) = Home::new("out/#") else { return };
    let send = |topic: &str, text: &str| ingress::send(home.broker.port, topic, text, false);
    let mut node = Node::new(Path::new(FOGFUN), "", &[]);
    home.prepare(&mut node);
    replace_by_app(&node, &DEVICES.replace("@on(\"{id}/status\")", ""));
    // The first record is queued without a subscription identifier, and the third with both.
    for (live, queued) in [(None, "1"), (Some("2"), "3")] {
        node.start();
        wait_subscribed(&node);
        if let Some(live) = live {
            send("zigbee/status", live);
            home.out.wait_for(4, WAIT_MAX, Duration::ZERO);
        }
        node.stop();
        send("zigbee/status", queued);
        node.write_file("app.py", DEVICES);
    }
    node.start();
    let results = home.out.wait_for(6, WAIT_MAX, Duration::from_millis(300));
    for topic in ["out/zigbee/text", "out/status/text"] {
        let texts: Vec<_> = results.iter().filter(|it| it.topic == topic).map(|it| it.text()).collect();
        assert_eq!(texts, ["1", "2", "3"], "{topic}\n{}", node.log_tail());
    }
}

#[test]
fn a_method_that_is_not_served_is_only_a_warning_in_a_node() {
    let Some(mut stage) = Stage::with_app(&format!("{SHOP}{COPIED_METHOD}")) else { return };
    stage.start(&[]);
    assert_eq!(stage.ask("shop/all/share", "4"), "3");
    let log = stage.node.log();
    assert!(
        log.lines().any(|line| line.starts_with("warn: app.py:") && line.contains("Cellar.changed")),
        "{log}"
    );
}

#[test]
fn outputs_reach_the_broker_in_the_order_of_their_calls() {
    let Some(home) = Home::new("out/#") else { return };
    let mut node = Node::new(Path::new(FOGFUN), "", &[]);
    home.prepare(&mut node);
    replace_by_app(&node, PUMP);
    node.start();
    wait_subscribed(&node);
    ingress::send(home.broker.port, "in/main", "200", false);
    let heard = home.out.wait_for(200, WAIT_MAX, Duration::ZERO);
    let numbers: Vec<u32> = heard.iter().map(|record| record.text().parse().unwrap()).collect();
    assert_eq!(numbers, Vec::from_iter(0..200));
}

pub(super) struct Home {
    pub(super) out: Subscriber,
    pub(super) broker: Mosquitto,
    /// A `PATH` whose `python3` has StateFun's SDK.
    path: String,
}

impl Home {
    pub(super) fn new(results: &str) -> Option<Self> {
        let path = format!("{}:{}", python()?.parent()?.display(), std::env::var("PATH").unwrap());
        let broker = Mosquitto::start(Tuning::Tuned)?;
        let out = Subscriber::start(broker.port, Version::Mqtt5, "out", results, Qos::ExactlyOnce);
        Some(Self { out, broker, path })
    }

    pub(super) fn prepare(&self, node: &mut Node) {
        let path = format!("PATH={}", self.path);
        let broker = format!("BROKER=127.0.0.1:{}", self.broker.port);
        let module = concat!("PYTHONPATH=", env!("CARGO_MANIFEST_DIR"), "/src/python");
        node.start_through(&["env", &path, &broker, module]);
        node.add_arguments(&["--page", "off"]);
    }

    /// Publishes two rounds. `fault` comes with the first result, and before the second round.
    fn publish_around(&self, fault: impl FnOnce()) {
        let round = || {
            let topics = (0..ROUND).flat_map(|_| ["in/hall_motion", "in/hall_window"]);
            let record =
                |topic: &str| ToPublish { topic: topic.into(), payload: "1".into(), properties: Vec::new() };
            publish(Pace::new(self.broker.port, 100), topics.map(record).collect())
        };
        let first = round();
        wait_until("a result comes", WAIT_MAX, || self.out.count() > 0);
        fault();
        first.join().unwrap();
        round().join().unwrap();
    }

    fn check_books(&self, node: &Node) {
        let expected =
            BTreeMap::from([("out/hall".to_owned(), 2 * ROUND), ("out/all".to_owned(), 4 * ROUND)]);
        let total = usize::try_from(6 * ROUND).unwrap();
        let verdict =
            books::check(&self.out.wait_for(total, WAIT_MAX, Duration::from_millis(300)), &expected);
        assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), node.log_tail());
    }
}

pub(super) fn replace_by_app(node: &Node, code: &str) {
    fs::remove_file(node.module_path()).unwrap();
    node.write_file("app.py", code);
}

pub(super) fn wait_subscribed(node: &Node) {
    wait_until("the ingress is subscribed", WAIT_MAX, || {
        let status = Status::from(node.status().0);
        status.connectors().next().is_some()
            && status.connectors().all(|it| it.is_connected() && !it.subscribing)
    });
}

fn wait_received(node: &Node, count: u64) {
    wait_until("the node takes the records", WAIT_MAX, || {
        Status::from(node.status().0).connectors().any(|connector| connector.received >= count)
    });
}

fn block(language: &str, with: &str) -> &'static str {
    let mut blocks = CONVERSION.split("```").filter_map(|block| block.strip_prefix(language));
    blocks.find(|block| block.contains(with)).unwrap()
}
