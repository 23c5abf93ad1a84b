//! Promise: every external fault has the outcome that docs/reference/faults.md describes.
//!
//! The node, Mosquitto and the faults are real: suspended processes, full and read-only disks, lost sessions,
//! clock jumps. A test reports a skip if this machine does not permit its fault.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::support;
use crate::support::connection::Connection;
use crate::support::module_yaml::{ModuleYaml, at_listener};
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::publisher::publish;
use crate::support::skipped::skipped;
use crate::support::small_disk::fill;
use crate::support::subscriber::Subscriber;
use crate::support::trouble::{Rig, script};
use crate::support::wait_until;
use crate::support::wire::{self, Publish, Qos, Received, Version};

/// Allows a short keep-alive, which must be at least twice the longest invocation.
const HASTY: &str = "invocation_max_ms = 500\n";
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// Long enough for a disconnect: the timeout is 1.5 keep-alives, and Mosquitto checks it every five seconds.
const STANDSTILL: Duration = Duration::from_secs(10);
const SMALL_LOG: &str = "segment_bytes = 1_048_576\nlog_bytes_max = 4_194_304\nbase_bytes = 16_777_216\n";

fn with_keep_alive(module: String) -> String {
    let short = format!("keepAlive: {} s\n", KEEP_ALIVE.as_secs());
    let module = module.replace("clientId: counting-in\n", &format!("clientId: counting-in\n  {short}"));
    module.replace("clientId: counting-out\n", &format!("clientId: counting-out\n  {short}"))
}

fn wait_flow(rig: &Rig) {
    let before = rig.subscriber.count();
    wait_until("records flow", WAIT_MAX, || before + 100 < rig.subscriber.count());
}

#[test]
fn a_node_that_stands_still_longer_than_its_keep_alive_goes_on() {
    let Some(rig) = Rig::start_with(HASTY, "", with_keep_alive) else { return };
    let (script, expected) = script(3_000, 0);
    let publishing = publish(rig.pace(1_000), script);
    wait_flow(&rig);
    rig.node.freeze();
    // A fixed sleep, because the keep-alive has to expire.
    std::thread::sleep(STANDSTILL);
    wait_until("the broker gives the node up", WAIT_MAX, || rig.broker.log().contains("exceeded timeout"));
    rig.node.thaw();
    publishing.join().unwrap();
    rig.assert_right(&expected);
    for session in ["counting/in", "counting/out"] {
        assert_eq!(rig.session(session)["incarnation"], 1, "the broker kept the session");
    }
}

#[test]
fn a_broker_that_stands_still_longer_than_the_keep_alive_is_left_and_found_again() {
    let Some(rig) = Rig::start_with(HASTY, "", with_keep_alive) else { return };
    let (script, expected) = script(1_500, 0);
    let publishing = publish(rig.pace(1_000), script);
    wait_flow(&rig);
    rig.broker.freeze();
    rig.wait_status("disconnected", |status| {
        support::trouble::session_in(status, "counting/in")["connection"] != "connected"
    });
    rig.broker.thaw();
    publishing.join().unwrap();
    rig.assert_right(&expected);
}

#[test]
fn a_broker_that_forgets_its_sessions_is_served_anew() {
    let Some(Rig { mut broker, node, subscriber }) = Rig::start("").inspect(|rig| {
        rig.send(&[("a", "1"), ("b", "1")]);
        rig.wait_records("a", &["1 1"]);
        rig.wait_records("b", &["1 1"]);
        rig.wait_status("all handshakes are done", |status| {
            support::trouble::session_in(status, "counting/out")["outbox_entries"] == 0
        });
    }) else {
        return;
    };
    drop(subscriber);
    broker.kill();
    broker.forget();
    broker.start_again();
    let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce);
    let rig = Rig { broker, node, subscriber };
    rig.wait_status("a new incarnation", |status| {
        ["counting/in", "counting/out"].iter().all(|name| {
            let session = support::trouble::session_in(status, name);
            session["connection"] == "connected" && session["incarnation"] == 2
        })
    });
    let (status, _) = rig.node.status();
    assert!(status["node"]["events"]["session-lost"].is_u64(), "{status}");
    wait_until("it is subscribed again", WAIT_MAX, || {
        rig.broker.log().lines().filter(|line| line.ends_with("in/+")).count() >= 2
    });
    rig.send(&[("a", "2"), ("b", "2")]);
    rig.wait_records("a", &["2 2"]);
    rig.wait_records("b", &["2 2"]);
}

fn wait_handshakes(rig: &Rig) {
    rig.wait_status("all handshakes are done", |status| {
        let session = |name| support::trouble::session_in(status, name);
        session("counting/in")["accepted_unfinished"] == 0 && session("counting/out")["outbox_entries"] == 0
    });
}

/// The state of the node's records when the broker saves its sessions.
enum Save {
    WhileUnderWay,
    WhileQueued,
}

#[derive(PartialEq)]
enum Death {
    OfBroker,
    OfBoth,
}

/// After a power failure Mosquitto restores its last save, and redelivers records that have completed since.
fn restored(save: Save, death: Death) {
    let Some(mut rig) = Rig::start("") else { return };
    rig.send(&[("a", "1")]);
    rig.wait_records("a", &["1 1"]);
    match save {
        Save::WhileQueued => rig.node.stop(),
        Save::WhileUnderWay => rig.node.freeze(),
    }
    rig.send(&[("a", "2"), ("a", "3"), ("b", "same"), ("b", "same")]);
    rig.broker.save();
    match save {
        Save::WhileQueued => rig.node.start(),
        Save::WhileUnderWay => rig.node.thaw(),
    }
    rig.wait_records("b", &["1 same", "2 same"]);
    // The crash makes the broker forget that it has used these packet ids, so it will reuse them.
    rig.send(&[("c", "1")]);
    rig.wait_records("c", &["1 1"]);
    wait_handshakes(&rig);
    // Completed handshakes are durable after a second. Before that, the node would republish their records.
    std::thread::sleep(Duration::from_millis(1_500));
    if death == Death::OfBoth {
        // The sync may take longer. A change is answered once it and all earlier epochs are committed.
        let set = ["state", "set", "trouble/count", "z", "count", "1", "--type", "io.statefun.types/long"];
        let (code, text) = rig.command(&set);
        assert_eq!(code, Some(0), "{text}");
        rig.node.kill();
    }
    rig.broker.kill();
    let Rig { mut broker, mut node, subscriber } = rig;
    drop(subscriber);
    broker.start_again();
    let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "listener", "out/#", Qos::ExactlyOnce);
    if death == Death::OfBoth {
        node.start();
    }
    let rig = Rig { broker, node, subscriber };
    wait_until("the broker gave its records again", WAIT_MAX, || {
        let (status, _) = rig.node.status();
        let count = |kind: &str| status["node"]["events"][kind].as_u64().unwrap_or(0);
        // The last handshake may not have been recorded as done.
        count("given-again") + count("repeat-suspected") + count("guard-hit") >= 4
    });
    // A new record must not be mistaken for an equal old one.
    std::thread::sleep(Duration::from_secs(2));
    rig.send(&[("c", "1"), ("a", "4"), ("b", "same")]);
    rig.wait_records("c", &["2 1"]);
    rig.wait_records("a", &["4 4"]);
    rig.wait_records("b", &["3 same"]);
}

#[test]
fn what_a_broker_gives_again_from_an_older_save_counts_once() {
    restored(Save::WhileUnderWay, Death::OfBroker);
    restored(Save::WhileQueued, Death::OfBroker);
}

#[test]
fn what_a_broker_gives_again_counts_once_though_the_node_lost_power_too() {
    restored(Save::WhileUnderWay, Death::OfBoth);
    restored(Save::WhileQueued, Death::OfBoth);
}

#[test]
fn records_above_the_packet_size_are_dead_letters_and_the_next_one_comes() {
    for version in [Version::Mqtt5, Version::Mqtt311] {
        let small = |module: String| {
            let module = module.replace(
                "clientId: counting-in\n",
                "clientId: counting-in\n  receiveMaximum: 3\n  packetBytesMax: 1000\n",
            );
            if version == Version::Mqtt5 { module } else { module.replace("protocol: 5", "protocol: 3.1.1") }
        };
        let Some(rig) = Rig::start_with("", "", small) else { return };
        let large = "x".repeat(200_000);
        rig.send(&[("a", &large), ("a", &large), ("a", &large), ("a", &large), ("a", "1")]);
        rig.wait_records("a", &["1 1"]);
        let letters = rig.node.dead_letters();
        assert_eq!(letters.len(), 4);
        assert!(letters[0].reason.contains("`in/a` is 2000"), "{letters:?}");
        wait_handshakes(&rig);
    }
}

#[test]
fn a_card_that_becomes_read_only_is_a_state_and_the_next_start_has_all() {
    let Some(mut rig) = Rig::start(SMALL_LOG) else { return };
    rig.node.stop();
    let Some(card) = Card::mount(&rig.node.data()) else { return };
    rig.node.start();
    let (script, expected) = script(2_000, 500);
    let publishing = publish(rig.pace(500), script);
    wait_flow(&rig);
    card.become_read_only();
    let write_blocked = |rig: &Rig| rig.node.status().0["node"]["store"]["latched"].clone();
    // A write that is under way at that moment may fail with another error first.
    let says_read_only = |text: &str| text.to_lowercase().contains("read-only");
    wait_until("status says so", WAIT_MAX, || write_blocked(&rig).as_str().is_some_and(says_read_only));
    std::thread::sleep(Duration::from_secs(1));
    rig.node.kill();
    // On a read-only disk the start fails with the reason.
    rig.node.start_with(&[]);
    let ended = rig.node.wait_end(WAIT_MAX).expect("a start that is refused ends");
    assert_eq!(ended.code(), Some(1), "{}", rig.node.log_tail());
    assert!(rig.node.log().to_lowercase().contains("read-only"), "{}", rig.node.log_tail());
    card.become_writable();
    let durable: u64 = rig.node.counts_of("trouble/count").values().sum();
    assert!(rig.subscriber.count() as u64 <= durable, "what is not durable is not told");
    rig.node.start();
    publishing.join().unwrap();
    rig.assert_right(&expected);
    rig.node.stop();
}

#[test]
fn a_card_that_becomes_read_only_under_a_quiet_node_ends_no_process() {
    let Some(mut rig) = Rig::start(SMALL_LOG) else { return };
    rig.node.stop();
    let Some(card) = Card::mount(&rig.node.data()) else { return };
    rig.node.start();
    rig.send(&[("a", "1")]);
    rig.wait_records("a", &["1 1"]);
    // Once the mapped pages are clean, the next change to them involves the file system again.
    std::thread::sleep(Duration::from_secs(2));
    assert!(card.run("sync", &["-f"]));
    card.become_read_only();
    rig.send(&[("a", "2")]);
    let write_blocked = |rig: &Rig| rig.node.status().0["node"]["store"]["latched"].clone();
    wait_until("status says so", WAIT_MAX, || write_blocked(&rig).is_string());
    wait_until("the log says so", WAIT_MAX, || rig.node.log().contains("latched: cannot write to storage"));
    rig.node.kill();
    card.become_writable();
    rig.node.start();
    rig.wait_records("a", &["1 1", "2 2"]);
    rig.node.stop();
}

#[test]
fn a_start_on_a_full_disk_loses_nothing() {
    let Some(mut rig) = Rig::start(SMALL_LOG) else { return };
    rig.node.stop();
    let Some(_card) = Card::mount(&rig.node.data()) else { return };
    rig.node.start();
    let (script, expected) = script(500, 0);
    publish(rig.pace(1_000), script).join().unwrap();
    wait_flow_of(&rig, &expected);
    rig.node.kill();
    let filler = rig.node.data().join("filler");
    fill(&filler);
    rig.node.start();
    rig.node.kill();
    std::fs::remove_file(&filler).unwrap();
    rig.node.start();
    rig.assert_right(&expected);
    let (status, code) = rig.node.status();
    assert_eq!(code, Some(0), "{status}");
    rig.node.stop();
}

#[test]
fn the_listener_starts_on_a_full_disk_and_passes_qos_0() {
    let port = free_port();
    let connect = |id| Connection::session(port, Version::Mqtt5, id, true, 10).unwrap().0;
    let mut node = Node::new(&node::example("counting"), &at_listener(port), &[]);
    std::fs::create_dir_all(node.data()).unwrap();
    let Some(_card) = Card::mount(&node.data()) else { return };
    node.start();
    node.wait_ready();
    let retained =
        |value| Publish { pkid: 1, retain: true, ..Publish::new("mode", Qos::AtLeastOnce, value, None) };
    let mut switch = connect("switch");
    wire::publish(Version::Mqtt5, &retained("home"), &mut switch.out);
    switch.wait_packet().unwrap();
    let filler = node.data().join("filler");

    for _restart in 0..2 {
        node.kill();
        fill(&filler);
        let refused =
            node.command(&["state", "set", "a/f", "id", "n", "1", "--type", "io.statefun.types/long"]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains("No space left"), "{refused:?}");
        node.start();
        node.wait_ready();
        wait_until("status says so", WAIT_MAX, || node.status().0["node"]["store"]["latched"].is_string());
        let mut lamp = connect("lamp");
        wire::subscribe(Version::Mqtt5, "#", Qos::AtMostOnce, &mut lamp.out);
        lamp.wait_packet().unwrap();
        assert!(matches!(lamp.wait_packet().unwrap(), Received::Publish(it) if it.payload[..] == *b"home"));
        switch = connect("switch");
        wire::publish(Version::Mqtt5, &retained("away"), &mut switch.out);
        wire::publish(Version::Mqtt5, &Publish::new("lamp", Qos::AtMostOnce, "on", None), &mut switch.out);
        switch.write().unwrap();
        assert!(matches!(lamp.wait_packet().unwrap(), Received::Publish(it) if it.payload[..] == *b"on"));
    }

    std::fs::remove_file(&filler).unwrap();
    switch.wait_packet().expect("the record is acknowledged once there is room");
    node.stop();
}

fn wait_flow_of(rig: &Rig, expected: &BTreeMap<String, u64>) {
    let count = usize::try_from(expected.values().sum::<u64>()).unwrap();
    wait_until("all is answered", WAIT_MAX, || count <= rig.subscriber.count());
}

/// The boot clock may differ at every start, so delays continue from the time stamp in the log.
#[test]
fn a_clock_that_jumps_two_weeks_between_starts_brings_no_delayed_message_forward() {
    const DELAY: Duration = Duration::from_secs(3);
    let Some(Rig { broker, node: unused, subscriber }) = Rig::start("") else { return };
    drop(unused);
    let scripts = support::scratch("clock");
    let shifted = scripts.path().join("shifted");
    let Some(()) = write_shifted(&shifted, &node::example("trouble")) else { return };
    let module = ModuleYaml {
        port: broker.port,
        version: Version::Mqtt5,
        qos: Qos::ExactlyOnce,
        target: "trouble/count",
        message_ids: false,
    };
    let node = Node::new(&shifted, &module.text(), &[]);
    let mut rig = Rig { broker, node, subscriber };
    let start = |rig: &mut Rig, ahead: Duration| {
        let seconds = ahead.as_secs().to_string();
        rig.node.start_with(&[("TROUBLE_LATER", "1"), ("FOGFUN_TEST_AHEAD", &seconds)]);
        rig.node.wait_ready();
    };
    start(&mut rig, Duration::ZERO);
    wait_until("it is subscribed", WAIT_MAX, || rig.broker.has_subscription("counting-in", "in/+"));
    let mut received = 0;
    // Two weeks forward, then two weeks back.
    for (round, ahead) in [(1, Duration::from_secs(14 * 24 * 3600)), (2, Duration::ZERO)] {
        let begin = Instant::now();
        let ids: Vec<String> = (0..20).map(|id| format!("{round}-{id}")).collect();
        let messages: Vec<(&str, &str)> = ids.iter().map(|id| (id.as_str(), "later")).collect();
        rig.send(&messages);
        // After a stall the first may be due already.
        rig.wait_status("twenty wait", |status| {
            status["workers"][0]["messages_delayed"] == 20 || received < rig.subscriber.count()
        });
        rig.node.kill();
        let lived = begin.elapsed();
        // The node's clock runs before the test sees it ready.
        let began = Instant::now();
        start(&mut rig, ahead);
        wait_until("the first is due", WAIT_MAX, || received < rig.subscriber.count());
        // Runtime time pauses while the node is down, so the rest of the delay elapses despite the jump.
        let least = DELAY.saturating_sub(lived + Duration::from_millis(500));
        assert!(least <= began.elapsed(), "{:?} instead of {least:?}", began.elapsed());
        received += 20;
        wait_until("all have come", WAIT_MAX, || rig.subscriber.count() == received);
    }
    rig.node.kill();
}

/// Writes a script that runs the node with its boot clock set ahead. Killing the script kills the node.
fn write_shifted(path: &Path, binary: &Path) -> Option<()> {
    let tried = Command::new("unshare").args(["--time", "--boottime", "60", "--fork", "true"]).output();
    if !tried.is_ok_and(|output| output.status.success()) {
        skipped("a clock that jumps needs the permission to make a time namespace");
        return None;
    }
    let script = format!(
        "#!/bin/sh\nexec unshare --time --boottime \"${{FOGFUN_TEST_AHEAD:-0}}\" --fork --kill-child=KILL -- {} \"$@\"\n",
        binary.display()
    );
    crate::support::write_script(path, &script);
    Some(())
}

/// A file system that can fail like a worn SD card. It is mounted over a directory until dropped.
struct Card {
    mounted: PathBuf,
    image: tempfile::TempDir,
}

impl Card {
    /// Reports a skip and returns `None` if mounting is not permitted.
    fn mount(directory: &Path) -> Option<Self> {
        let card = Self { mounted: directory.to_owned(), image: support::scratch("card") };
        let file = std::fs::File::create(card.path()).unwrap();
        file.set_len(CARD_BYTES).unwrap();
        let made = Command::new("mkfs.ext4").arg("-q").arg(card.path()).output();
        if made.is_ok_and(|output| output.status.success()) && card.try_mount() {
            return Some(card);
        }
        skipped("a failing disk needs mkfs.ext4 and the permission to mount a file as one");
        None
    }

    /// Aborts the file system, as after a failed journal write. Even open files become read-only.
    fn become_read_only(&self) {
        assert!(self.run("mount", &["-o", "remount,abort"]), "the card can fail");
    }

    /// Unmounts the file system and mounts it again, which clears the fault.
    fn become_writable(&self) {
        assert!(self.run("umount", &[]), "the file system is not in use");
        assert!(self.try_mount());
    }

    fn try_mount(&self) -> bool {
        let mounted = Command::new("mount")
            .args(["-o", "loop,errors=remount-ro"])
            .arg(self.path())
            .arg(&self.mounted)
            .output();
        mounted.is_ok_and(|output| output.status.success())
    }

    fn run(&self, program: &str, arguments: &[&str]) -> bool {
        let done = Command::new(program).args(arguments).arg(&self.mounted).output();
        done.is_ok_and(|output| output.status.success())
    }

    fn path(&self) -> PathBuf {
        self.image.path().join("card")
    }
}

impl Drop for Card {
    fn drop(&mut self) {
        let _ = self.run("umount", &["-l"]);
    }
}

const CARD_BYTES: u64 = 32 * 1024 * 1024;
