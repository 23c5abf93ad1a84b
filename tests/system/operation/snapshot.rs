//! Promise: a snapshot is the whole state at one moment, and a node can continue from it.
//!
//! A real node runs with a real Mosquitto and clients. `counting/relay` counts each record under two ids,
//! usually on two workers, so an inconsistent snapshot would have different counts for them.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::Duration;

use crate::support::effort::quick_or_thorough;
use crate::support::fetched::{Server, is_there, with_packages};
use crate::support::module_yaml::{self, ModuleYaml, NODE_MESSAGE_ID_PROPERTY};
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{self, Node, WAIT_MAX, example};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::small_disk::SmallDisk;
use crate::support::subscriber::{Record, Subscriber};
use crate::support::wire::{Qos, Version};
use crate::support::{Seeded, scratch, wait_until};

const BINARY: &str = env!("CARGO_BIN_EXE_fogfun");
const IDS: u64 = 50;

/// Records that send each of `texts` to every id, in order.
fn records(texts: impl Iterator<Item = String>) -> Vec<ToPublish> {
    let to_all = |text: String| {
        (0..IDS).map(move |id| ToPublish {
            topic: format!("in/{id}"),
            payload: text.clone().into(),
            properties: Vec::new(),
        })
    };
    texts.flat_map(to_all).collect()
}

/// Publishes rounds of records until the channel closes, and then some more. Returns the number of rounds.
fn keep_busy(port: u16, until: &Receiver<()>) -> u64 {
    let mut rounds: u64 = 0;
    loop {
        let is_last = until.try_recv() == Err(TryRecvError::Disconnected);
        let texts = (rounds + 1..=rounds + 40).map(|round| round.to_string());
        publish(Pace::new(port, 2_000), records(texts)).join().unwrap();
        rounds += 40;
        if is_last {
            return rounds;
        }
    }
}

/// Splits a result into its count and its text.
fn parts(record: &Record) -> (u64, &str) {
    let (count, text) = record.text().split_once(' ').unwrap();
    (count.parse().unwrap(), text)
}

/// The count that came with this text on each topic. The text must have arrived exactly once.
fn counts(records: &[Record], text: &str) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for record in records.iter().filter(|record| parts(record).1 == text) {
        let other = counts.insert(record.topic.clone(), parts(record).0);
        assert_eq!(other, None, "{}: `{text}` came twice", record.topic);
    }
    assert_eq!(counts.len() as u64, 2 * IDS, "`{text}`");
    counts
}

fn create(node: &Node, directory: &Path) -> PathBuf {
    let output = node.command(&["snapshot", "create", directory.to_str().unwrap()]);
    assert!(output.status.success(), "{}\n{}", String::from_utf8_lossy(&output.stderr), node.log_tail());
    PathBuf::from(String::from_utf8(output.stdout).unwrap().trim())
}

/// The error of `snapshot inspect`, or `None` if the snapshot is intact.
fn complaint(file: &Path) -> Option<String> {
    let output = Command::new(BINARY).args(["snapshot", "inspect"]).arg(file).output().unwrap();
    (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
}

#[test]
fn a_node_goes_on_from_a_snapshot_made_under_load() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let module = ModuleYaml {
        port: broker.port,
        version: Version::Mqtt5,
        qos: Qos::ExactlyOnce,
        target: "counting/relay",
        message_ids: false,
    };
    let start = |node: &mut Node| {
        node.start();
        wait_until("the ingress is subscribed", node::WAIT_MAX, || {
            broker.has_subscription("counting-in", "in/+")
        });
    };
    let directory = scratch("snapshots");
    let arguments = ["--workers", "3"];
    let mut first = Node::new(&example("counting"), &module.text(), &arguments);
    start(&mut first);
    let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce);
    let port = broker.port;
    let (load, until) = mpsc::channel();
    let publishing = std::thread::spawn(move || keep_busy(port, &until));
    wait_until("records come out", WAIT_MAX, || subscriber.count() > 2_000);
    let before = subscriber.records();
    let snapshot = create(&first, directory.path());
    assert!(!publishing.is_finished(), "the snapshot was to be made under load");
    drop(load);
    assert_eq!(complaint(&snapshot), None);
    let rounds = publishing.join().unwrap();
    let total = usize::try_from(2 * rounds * IDS).unwrap();
    assert_eq!(subscriber.wait_for(total, WAIT_MAX, Duration::ZERO).len(), total);
    first.kill();

    // While no node runs, the broker keeps what comes.
    publish(Pace::new(broker.port, 10_000), records(["queued".to_owned()].into_iter())).join().unwrap();
    let mut second = Node::new(&example("counting"), &module.text(), &arguments);
    let restored = second.command(&["snapshot", "restore", snapshot.to_str().unwrap()]);
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    start(&mut second);
    publish(Pace::new(broker.port, 10_000), records(["last".to_owned()].into_iter())).join().unwrap();
    let has_come = || subscriber.records().iter().filter(|record| record.text().ends_with(" last")).count();
    wait_until("the restored node answers", WAIT_MAX, || has_come() as u64 == 2 * IDS);

    let records = subscriber.records();
    let queued = counts(&records, "queued");
    let last = counts(&records, "last");
    for (topic, count) in &queued {
        assert_eq!(last[topic], count + 1, "{topic}");
        assert_eq!(queued.get(&format!("{topic}-passed-on")).unwrap_or(count), count, "{topic}");
        assert!(*count <= rounds + 1, "{topic}: {count}");
    }
    for record in &before {
        let (count, _) = parts(record);
        assert!(count < queued[&record.topic], "{}: {count} had come out before the snapshot", record.topic);
    }
    let mut by_id = BTreeMap::new();
    for record in &records {
        let id = record.property(NODE_MESSAGE_ID_PROPERTY).expect("each record has an id");
        let known = by_id.entry(id).or_insert((&record.topic, record.text()));
        assert_eq!(*known, (&record.topic, record.text()), "{id} stands for two records");
    }
    second.stop();
}

/// Starts a node that has some state and gets no records.
fn quiet() -> Node {
    let mut node = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    node.start();
    for id in 0..40 {
        set(&node, &id.to_string());
    }
    node
}

fn set(node: &Node, id: &str) {
    let value = "x".repeat(20_000);
    let set = node.command(&["state", "set", "a/f", id, "s", &value, "--type", "io.statefun.types/string"]);
    assert!(set.status.success(), "{}", String::from_utf8_lossy(&set.stderr));
}

#[test]
fn a_snapshot_at_rest_is_restored_into_an_empty_directory_only() {
    let directory = scratch("snapshots");
    let mut node = quiet();
    node.stop();
    let snapshot = create(&node, directory.path());
    let file = snapshot.to_str().unwrap();
    let refused = node.command(&["snapshot", "restore", file]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("already contains state"));
    let mut other = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    assert!(other.command(&["snapshot", "restore", file]).status.success());
    assert_eq!(other.ask(&["state", "list"]), node.ask(&["state", "list"]));
    let before = node.status().0;
    let after = other.status().0;
    assert_eq!(
        before["node"]["identity"], after["node"]["identity"],
        "the broker knows it by its client ids"
    );
    other.start();
    set(&other, "new");
    other.stop();
}

#[test]
fn a_restore_names_the_queue_that_it_loses_and_how_to_accept_that() {
    let port = free_port();
    let session = "{clientId: site, topics: ['in/#']}";
    let listener = format!("kind: fogfun.mqtt.v1/listener\nspec: {{port: {port}, sessions: [{session}]}}");
    let mut node = Node::new(Path::new(BINARY), &listener, &[]);
    node.start();
    publish(Pace::new(port, 1_000), records(std::iter::once("1".to_owned()))).join().unwrap();
    node.stop();
    let directory = scratch("snapshots");
    let snapshot = create(&node, directory.path());
    let other = Node::new(Path::new(BINARY), &listener, &[]);
    let restored = other.command(&["snapshot", "restore", snapshot.to_str().unwrap()]);
    let said = String::from_utf8_lossy(&restored.stdout);
    assert!(said.contains(&format!("the listener's client `site` loses {IDS} queued records")), "{said}");
    assert!(said.contains("`status` reports this until you run `fogfun doctor --accept"), "{said}");
}

#[test]
fn a_restore_tells_the_user_to_start_the_node_unless_deploy_does_that() {
    let directory = scratch("snapshots");
    let mut node = quiet();
    node.stop();
    let snapshot = create(&node, directory.path());
    let restore = |data: &str, variables: &[(&str, &str)]| {
        let mut command = Command::new(BINARY);
        command.args(["snapshot", "restore"]).arg(&snapshot).arg("--data").arg(directory.path().join(data));
        let output = command.envs(variables.iter().copied()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(restore("by-hand", &[]).contains("start the node"));
    assert!(!restore("by-deploy", &[("FOGFUN_IN_DEPLOY", "yes")]).contains("start the node"));
}

#[test]
fn what_is_not_whole_is_refused() {
    let directory = scratch("snapshots");
    let node = quiet();
    let snapshot = create(&node, directory.path());
    let bytes = std::fs::read(&snapshot).unwrap();
    assert!(bytes.len() > 600_000, "several parts: {} bytes", bytes.len());
    let mut seeded = Seeded::from_environment(14);
    let changed = directory.path().join("changed");
    for round in 0..quick_or_thorough(6, 30) {
        let mut bytes = bytes.clone();
        let place = usize::try_from(seeded.within(0, bytes.len() as u64)).unwrap();
        if round % 2 == 0 {
            bytes.truncate(place);
        } else {
            bytes[place] ^= 1 << seeded.within(0, 8);
        }
        std::fs::write(&changed, bytes).unwrap();
        assert!(complaint(&changed).is_some(), "round {round}, byte {place}");
    }
    let other = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    assert!(!other.command(&["snapshot", "restore", changed.to_str().unwrap()]).status.success());
    assert!(other.command(&["snapshot", "restore", snapshot.to_str().unwrap()]).status.success());
}

/// Starts `snapshot COMMAND -` with pipes.
fn piped(command: &str, node: &Node) -> Child {
    let mut process = Command::new(BINARY);
    process.args(["snapshot", command, "-", "--data"]).arg(node.data());
    process.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

#[test]
fn a_snapshot_passes_through_pipes_whole_or_not_at_all() {
    let node = quiet();
    let mut unread = piped("create", &node);
    drop(unread.stdout.take());
    assert_eq!(unread.wait().unwrap().code(), Some(1), "the reader has closed the pipe");
    let created = node.command(&["snapshot", "create", "-"]);
    assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    let bytes = created.stdout;
    let cut_off = &bytes[..bytes.len() - 1];

    let other = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    let fed = |bytes: &[u8]| {
        let restoring = piped("restore", &other);
        restoring.stdin.as_ref().unwrap().write_all(bytes).unwrap();
        restoring
    };
    let error = |bytes: &[u8]| {
        let output = fed(bytes).wait_with_output().unwrap();
        (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
    };
    assert!(error(&[]).unwrap().contains("only with `-i`"));
    assert_eq!(error(cut_off).unwrap(), "standard input: the snapshot is truncated\n");
    assert_eq!(std::fs::read_dir(other.data()).unwrap().count(), 0);

    let mut killed = fed(cut_off);
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert!(other.data().join("base").exists() && !other.command(&["state", "list"]).status.success());
    assert_eq!(error(&bytes), None, "a restore replaces what an interrupted one has left");
    assert_eq!(other.ask(&["state", "list"]), node.ask(&["state", "list"]));
}

#[test]
fn a_restore_says_which_disk_is_full() {
    let directory = scratch("snapshots");
    let node = quiet();
    let snapshot = create(&node, directory.path());
    let other = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    std::fs::create_dir(other.data()).unwrap();
    let Some(_disk) = SmallDisk::mount(&other.data(), "256k") else { return };
    let restored = other.command(&["snapshot", "restore", snapshot.to_str().unwrap()]);
    let said = String::from_utf8(restored.stderr).unwrap();
    assert!(
        said.starts_with(other.data().to_str().unwrap()) && said.ends_with("is the disk full?\n"),
        "{said}"
    );
}

#[test]
fn whatever_is_killed_leaves_whole_snapshots_only() {
    let directory = scratch("snapshots");
    let mut node = quiet();
    let mut seeded = Seeded::from_environment(15);
    for round in 0..quick_or_thorough(6, 20) {
        let mut creating = Command::new(BINARY)
            .args(["snapshot", "create"])
            .arg(directory.path())
            .arg("--data")
            .arg(node.data())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        std::thread::sleep(Duration::from_millis(seeded.within(0, 40)));
        if round % 2 == 0 {
            creating.kill().unwrap();
        } else {
            node.kill();
        }
        creating.wait().unwrap();
        if round % 2 == 1 {
            node.start();
        }
    }
    let snapshot = create(&node, directory.path());
    for entry in std::fs::read_dir(directory.path()).unwrap() {
        let path = entry.unwrap().path();
        if path.extension() == snapshot.extension() {
            assert_eq!(complaint(&path), None, "{}", path.display());
        }
    }
}

#[test]
fn no_node_starts_on_half_a_restored_state() {
    let directory = scratch("snapshots");
    let node = quiet();
    let snapshot = create(&node, directory.path());
    let state = node.ask(&["state", "list"]);
    let mut seeded = Seeded::from_environment(16);
    let mut halves = 0;
    let mut rounds = 0;
    while halves < 5 {
        rounds += 1;
        assert!(rounds < 200, "a restore is never cut short");
        let mut half = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
        let mut restoring = Command::new(BINARY)
            .args([
                "snapshot",
                "restore",
                snapshot.to_str().unwrap(),
                "--data",
                half.data().to_str().unwrap(),
            ])
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        // On a busy machine the start of the process alone takes longer than the restore, and on a slow disk
        // so do the syncs before the base is created.
        while !half.data().join("base").exists() && restoring.try_wait().unwrap().is_none() {
            std::thread::sleep(Duration::from_micros(200));
        }
        std::thread::sleep(Duration::from_micros(seeded.within(0, 30_000)));
        restoring.kill().unwrap();
        if restoring.wait().unwrap().success() {
            assert_eq!(half.ask(&["state", "list"]), state);
        } else if half.data().join("base").exists() {
            halves += 1;
            half.start_with(&[]);
            let mut ended = None;
            wait_until("the node ends or listens", WAIT_MAX, || {
                ended = half.wait_end(Duration::ZERO);
                ended.is_some() || half.data().join("admin.sock").exists()
            });
            let is_whole = || half.ask(&["state", "list"]) == state;
            assert!(ended.is_some_and(|status| !status.success()) || is_whole(), "{}", half.log_tail());
        }
    }
}

/// The snapshots in a directory, the oldest first.
fn snapshots(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
    let mut paths: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|of| of == "snapshot")).collect();
    paths.sort();
    paths
}

fn problems(node: &Node) -> String {
    String::from_utf8(node.command(&["status"]).stdout).unwrap()
}

#[test]
fn a_timer_keeps_the_newest_and_says_when_it_cannot() {
    let place = scratch("snapshots");
    let directory = place.path().join("later");
    let arguments = ["--snapshots", directory.to_str().unwrap(), "--every", "1s", "--keep", "2"];
    let mut node = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &arguments);
    node.start();
    wait_until("it says that it cannot", WAIT_MAX, || {
        problems(&node).contains("The scheduled snapshot was not written")
    });
    assert_eq!(node.command(&["status", "--healthy"]).status.code(), Some(0), "the node goes on");
    std::fs::create_dir(&directory).unwrap();
    let mut all = std::collections::BTreeSet::new();
    for round in 0..4 {
        set(&node, &round.to_string());
        let is_there = |path: &PathBuf| {
            let output = Command::new(BINARY).args(["snapshot", "inspect"]).arg(path).output().unwrap();
            String::from_utf8_lossy(&output.stdout).contains(&format!("a/f: {}", round + 1))
        };
        wait_until("it is in a snapshot", WAIT_MAX, || snapshots(&directory).last().is_some_and(is_there));
        // The node removes the oldest snapshot only after the new one is durable.
        wait_until("the oldest is removed", WAIT_MAX, || snapshots(&directory).len() <= 2);
        assert!(snapshots(&directory).last().is_some_and(is_there), "the newest is kept");
        all.extend(snapshots(&directory));
    }
    assert!(all.len() >= 4, "{all:?}");
    assert!(!problems(&node).contains("snapshot"));
    let before = snapshots(&directory);
    std::thread::sleep(Duration::from_millis(2_500));
    assert_eq!(snapshots(&directory), before, "without news there is none");
    node.stop();
}

#[test]
fn keep_leaves_the_snapshots_of_other_nodes_alone() {
    let directory = scratch("snapshots");
    let foreign = directory.path().join("fogfun-2020-01-01T00:00:00.000Z-0000000000000001.snapshot");
    std::fs::write(&foreign, "the oldest snapshot, but of another node").unwrap();
    let own = || snapshots(directory.path()).into_iter().find(|path| *path != foreign);

    let arguments = ["--snapshots", directory.path().to_str().unwrap(), "--every", "100ms", "--keep", "1"];
    let mut node = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &arguments);
    node.start();
    let mut first = None;
    wait_until("the node has a snapshot", WAIT_MAX, || {
        first = own();
        first.is_some()
    });

    set(&node, "new");
    wait_until("the node removes its first snapshot", WAIT_MAX, || own() != first);
    node.stop();
    assert!(foreign.exists());
}

#[test]
fn an_interval_without_a_unit_is_accepted_with_a_warning() {
    for (interval, is_warned_of) in [("600", true), ("600ms", false)] {
        let directory = scratch("snapshots");
        let arguments = ["--snapshots", directory.path().to_str().unwrap()];
        let mut node = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &arguments);
        node.start_with(&[("FOGFUN_SNAPSHOTS_EVERY", interval)]);
        node.wait_ready();
        node.stop();
        let log = node.log();
        assert_eq!(log.contains("600 without a unit, which means milliseconds"), is_warned_of, "{log}");
    }
}

#[test]
fn a_directory_that_hangs_does_not_block_the_node() {
    let directory = scratch("snapshots");
    let mut node = quiet();
    let identity = node.status().0["node"]["identity"].as_str().unwrap().to_owned();
    // Writing blocks, because the pipe has no reader.
    let pipe = directory.path().join(format!("fogfun-{identity}.part"));
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    node.stop();
    node.set_arguments(&["--snapshots", directory.path().to_str().unwrap(), "--every", "1s"]);
    node.start();
    let other = scratch("snapshots");
    let create = || node.command(&["snapshot", "create", other.path().to_str().unwrap()]);
    wait_until("one is under way", WAIT_MAX, || {
        String::from_utf8_lossy(&create().stderr).contains("another snapshot is being made")
    });
    for id in 100..110 {
        set(&node, &id.to_string());
    }
    node.stop();
}

/// Small snapshots are uploaded in one part, larger ones in several.
#[test]
#[ignore = "the server of S3 is a large download: .ci/nightly s3"]
fn an_s3_store_keeps_snapshots() {
    // `moto[server]` would install what all other services need, and compile it.
    let packages = ["--no-compile", "moto[s3]==5.2.7", "flask", "flask-cors"];
    let moto = with_packages("moto", "moto.server", &packages);
    let Some(python) = is_there("moto, which is a server of S3", moto) else { return };
    let mut command = Command::new(python);
    command.args(["-m", "moto.server", "-H", "127.0.0.1", "-p"]).stderr(Stdio::null());
    let mut store = Server::new(command);
    store.start();
    let endpoint = format!("http://127.0.0.1:{}", store.port);
    let variables =
        [("AWS_ENDPOINT_URL", &endpoint[..]), ("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];
    create_bucket(store.port, "attic");

    let mut node = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    let run = |node: &Node, arguments: &[&str], has_data: bool| {
        let mut command = Command::new(BINARY);
        command.arg("snapshot").args(arguments).envs(variables);
        if has_data {
            command.arg("--data").arg(node.data());
        }
        // The node refuses a snapshot while a slow upload of the timer's is under way.
        let mut last = None;
        wait_until("the timer's snapshot is over", WAIT_MAX, || {
            let output = last.insert(command.output().unwrap());
            !String::from_utf8_lossy(&output.stderr).contains("another snapshot is being made")
        });
        let output = last.unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    node.set_arguments(&["--snapshots", "s3://attic/by/timer", "--every", "1s", "--keep", "1"]);
    node.start_with(&variables);
    node.wait_ready();
    set(&node, "first");
    let small = run(&node, &["create", "s3://attic"], true);
    (0..300).for_each(|id| set(&node, &id.to_string()));
    let large = run(&node, &["create", "s3://attic/a dir"], true);
    assert!(run(&node, &["inspect", &small], false).contains("a/f: 1 id\n"));
    assert!(run(&node, &["inspect", &large], false).contains("a/f: 301 ids\n"));
    assert_eq!(run(&node, &["list", "s3://attic"], false).lines().count(), 2, "what is right there");
    wait_until("the timer's newest has all", WAIT_MAX, || {
        let list = run(&node, &["list", "s3://attic/by/timer"], false);
        let newest = list.lines().last().unwrap().split_whitespace().next().unwrap().to_owned();
        let path = format!("s3://attic/by/timer/{newest}");
        // The node may have deleted this snapshot for a newer one.
        let read =
            Command::new(BINARY).args(["snapshot", "inspect", &path]).envs(variables).output().unwrap();
        list.lines().count() == 2 && String::from_utf8_lossy(&read.stdout).contains("a/f: 301 ids\n")
    });
    let other = Node::new(Path::new(BINARY), &module_yaml::quiet(9), &[]);
    run(&other, &["restore", &large], true);
    node.stop();
    assert_eq!(other.ask(&["state", "list"]), node.ask(&["state", "list"]));
}

fn create_bucket(port: u16, name: &str) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let head = format!("host: 127.0.0.1:{port}\r\ncontent-length: 0\r\nconnection: close\r\n");
    write!(stream, "PUT /{name} HTTP/1.1\r\n{head}\r\n").unwrap();
    let answer = std::io::read_to_string(stream).unwrap();
    assert_eq!(answer.split(' ').nth(1), Some("200"), "{answer}");
}
