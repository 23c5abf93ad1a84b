//! Promise: a node reports faults, keeps its guarantees, and recovers by itself where it can.
//!
//! A real node runs with a real Mosquitto, a publisher, and a subscriber that keeps duplicates. The faulty
//! functions are in the example `trouble`. The tests add external faults: signals, a full disk, a flipped
//! bit, a restrictive broker.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use fogfun::admin::AdminRequest;
use fogfun::host::operator::admin;

use crate::support::connection::Connection;
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::publisher::{Pace, Published, publish};
use crate::support::segments;
use crate::support::small_disk::{SmallDisk, fill};
use crate::support::trouble::{Rig, message, script, session_in, sessions};
use crate::support::wait_until;
use crate::support::wire::{self, Publish, Qos, Received, Version};

/// A board file with fast retries.
const HASTY: &str = "attempts_max = 3\nretry_first_ms = 10\nretry_max_ms = 20\n";

fn joined(publishing: std::thread::JoinHandle<Published>) -> Published {
    publishing.join().unwrap()
}

#[test]
fn a_stop_under_load_ends_in_time_and_repeats_nothing() {
    let Some(mut rig) = Rig::start(HASTY) else { return };
    let (script, expected) = script(2_000, 0);
    // Each round gets records of its own, however long the restart before it took.
    let allowance = Arc::new(AtomicUsize::new(0));
    let publishing = publish(Pace { allowance: Some(Arc::clone(&allowance)), ..rig.pace(1_000) }, script);
    for _ in 0..3 {
        let before = rig.subscriber.count();
        allowance.fetch_add(600, Ordering::Relaxed);
        wait_until("records flow", WAIT_MAX, || before + 100 < rig.subscriber.count());
        let begin = Instant::now();
        rig.node.stop();
        assert!(begin.elapsed() < Duration::from_secs(6), "{:?}", begin.elapsed());
        rig.node.start();
    }
    allowance.store(usize::MAX, Ordering::Relaxed);
    joined(publishing);
    rig.assert_right(&expected);
}

#[test]
fn a_backlog_many_times_the_receive_maximum_is_taken_in() {
    let Some(mut rig) = Rig::start_with(HASTY, "", |text| {
        text.replace("clientId: counting-in\n", "clientId: counting-in\n  receiveMaximum: 50\n")
    }) else {
        return;
    };
    rig.node.kill();
    let (script, expected) = script(3_000, 0);
    joined(publish(rig.pace(10_000), script));
    rig.node.start();
    rig.assert_right(&expected);
}

#[test]
fn a_second_sigterm_ends_at_once() {
    let Some(mut rig) = Rig::start(HASTY) else { return };
    rig.send(&[("a", "1")]);
    rig.wait_records("a", &["1 1"]);

    // A stop waits for open handshakes. The result that is made after the freeze can get no answer, whereas
    // the answer to an earlier one may be in the socket already.
    rig.broker.freeze();
    let record =
        AdminRequest::RecordSend { topic: "in/a".to_owned(), payload: "2".to_owned(), receiver: None };
    admin::ask(&rig.node.data(), &record).unwrap().expect("the node runs");
    wait_until("the broker owes an answer", WAIT_MAX, || results_in_flight(&rig.node.status().0) > 0);

    rig.node.ask_to_stop();
    // Two signals that are pending together count as one.
    wait_until("the first is handled", WAIT_MAX, || rig.node.log().contains("stopping\n"));
    assert!(rig.node.wait_end(Duration::from_millis(300)).is_none(), "{}", rig.node.log_tail());
    rig.node.ask_to_stop();
    let ended = rig.node.wait_end(Duration::from_secs(1)).expect("the second ends it");
    assert_eq!(ended.code(), Some(1), "{}", rig.node.log_tail());
    std::mem::forget(rig.subscriber);
}

fn results_in_flight(status: &serde_json::Value) -> u64 {
    sessions(status).map(|session| session["outbox_in_flight"].as_u64().unwrap()).sum()
}

#[test]
fn a_message_that_aborts_the_process_is_a_dead_letter_after_three_deaths() {
    let Some(mut rig) = Rig::start(HASTY) else { return };
    rig.send(&[("a", "abort"), ("a", "1"), ("b", "1")]);
    rig.survive_aborts(3);
    rig.wait_records("a", &["1 1"]);
    rig.wait_records("b", &["1 1"]);
    let letter = rig.wait_dead_letter("a");
    assert_eq!(letter.function_type, "trouble/count");
    assert!(letter.reason.contains("ended the process too often"), "{}", letter.reason);
    // A fixed version of the function handles the same message normally.
    rig.cure();
    rig.retry(&letter.key);
    rig.wait_records("a", &["1 1", "2 abort"]);
    assert!(rig.node.dead_letters().is_empty());
}

#[test]
fn a_first_try_that_only_fails_acquits_no_killer() {
    let Some(mut rig) = Rig::start(HASTY) else { return };
    rig.send(&[("a", "fail-then-abort"), ("b", "1")]);
    rig.survive_aborts(3);
    rig.wait_records("b", &["1 1"]);
    let letter = rig.wait_dead_letter("a");
    assert!(letter.reason.contains("ended the process too often"), "{}", letter.reason);
}

#[test]
fn an_endless_loop_is_a_dead_letter_after_three_deaths() {
    let Some(mut rig) = Rig::start(&format!("{HASTY}invocation_max_ms = 500\n")) else { return };
    rig.send(&[("a", "loop"), ("b", "1")]);
    rig.survive_aborts(3);
    rig.wait_records("b", &["1 1"]);
    let letter = rig.wait_dead_letter("a");
    assert!(letter.reason.contains("ended the process too often"), "{}", letter.reason);
    assert!(rig.node.log().contains("`trouble/count` took longer than 500ms"), "{}", rig.node.log_tail());
}

#[test]
fn what_fails_or_panics_is_a_dead_letter_and_can_be_retried() {
    let Some(mut rig) = Rig::start(HASTY) else { return };
    rig.send(&[("a", "fail"), ("b", "panic"), ("c", "1"), ("a", "1"), ("b", "1")]);
    let panic = "it panicked: the fridge is on fire (tests/applications/trouble.rs, line ";
    for (id, reason) in [("a", "the fridge is open"), ("b", panic)] {
        let letter = rig.wait_dead_letter(id);
        assert!(letter.reason.contains(reason), "{}", letter.reason);
        rig.wait_records(id, &["1 1"]);
    }
    rig.wait_records("c", &["1 1"]);
    rig.cure();
    rig.retry("trouble/count/a");
    rig.wait_records("a", &["1 1", "2 fail"]);
    let letter = rig.wait_dead_letter("b");
    rig.retry(&letter.key);
    rig.wait_records("b", &["1 1", "2 panic"]);
    assert!(rig.node.dead_letters().is_empty());
}

#[test]
fn a_record_that_cannot_be_decoded_is_a_dead_letter_of_its_ingress() {
    let Some(rig) = Rig::start(HASTY) else { return };
    let mut unreadable = message("a", "");
    unreadable.payload = vec![0xFF, 0xFE].into();
    joined(publish(rig.pace(1_000), vec![unreadable, message("a", "1")]));
    rig.wait_records("a", &["1 1"]);
    let letter = rig.wait_dead_letter("counting/in");
    assert_eq!(letter.function_type, "fogfun/session");
    assert!(letter.reason.contains("UTF-8"), "{}", letter.reason);
    assert_eq!(letter.topic, "in/a");
    assert!(rig.node.log().contains("counting/in: in/a: "), "{}", rig.node.log_tail());
}

#[test]
fn dead_letters_are_retried_and_dropped_by_type_id_and_reason_after_a_count() {
    let Some(mut rig) = Rig::start(HASTY) else { return };
    rig.send(&[("a", "fail"), ("b", "fail"), ("b", "panic")]);
    wait_until("all are dead letters", WAIT_MAX, || rig.node.dead_letters().len() == 3);
    rig.cure();
    let said = |arguments: &[&str]| {
        let (code, text) = rig.command(&[&["dlq"], arguments].concat());
        (code.unwrap(), text.trim_end().to_owned())
    };
    let of_type = ["retry", "--type", "trouble/count", "--reason", "is open"];
    assert_eq!(said(&of_type), (0, "dead letters: 2; add --yes to send them again".to_owned()));
    assert_eq!(rig.node.dead_letters().len(), 3);
    assert_eq!(said(&[&of_type[..], &["--yes"]].concat()), (0, "sent again: 2".to_owned()));
    rig.wait_records("a", &["1 fail"]);
    rig.wait_records("b", &["1 fail"]);
    assert_eq!(said(&["drop", "--id", "b", "--yes"]), (0, "dropped: 1".to_owned()));
    let (code, text) = said(&["drop", "--id", "b", "--yes"]);
    assert!(code == 3 && text.starts_with("not found: no dead letter matches"), "{code}: {text}");
    assert_eq!(said(&["drop", "--yes"]).0, 2, "all is never meant by saying nothing");
}

#[test]
fn messages_for_a_function_that_is_not_bound_wait_for_a_version_that_binds_it() {
    let Some(mut rig) = Rig::start(HASTY) else { return };
    rig.node.stop();
    rig.node.start_with(&[("TROUBLE_LATER", "1")]);
    rig.node.wait_ready();
    rig.send(&[("a", "later"), ("b", "later"), ("a", "later"), ("c", "1")]);
    rig.wait_records("c", &["1 1"]);
    rig.node.stop();
    rig.node.start();
    let unbound = |rig: &Rig| rig.node.status().0["workers"][0]["messages_unbound"].clone();
    let expected = serde_json::json!([["trouble/later", 3]]);
    rig.wait_status("three messages wait", |status| status["workers"][0]["messages_unbound"] == expected);
    // The status shows the working epoch. The result of a later record proves that it is committed.
    rig.send(&[("d", "1")]);
    rig.wait_records("d", &["1 1"]);
    rig.node.kill();
    rig.node.start();
    // A start counts an address's messages only at its first turn.
    rig.wait_status("they outlive the process", |status| {
        status["workers"][0]["messages_unbound"] == expected
    });
    rig.node.stop();
    rig.node.start_with(&[("TROUBLE_LATER", "1")]);
    rig.node.wait_ready();
    rig.wait_records("a", &["1 later", "2 later"]);
    rig.wait_records("b", &["1 later"]);
    assert_eq!(unbound(&rig), serde_json::json!([]));
}

#[test]
fn a_full_disk_is_a_state_that_ends_by_itself() {
    const BOARD: &str = "segment_bytes = 1_048_576\nlog_bytes_max = 4_194_304\nbase_bytes = 16_777_216\n";
    let Some(mut rig) = Rig::start(BOARD) else { return };
    rig.node.stop();
    let Some(_small) = SmallDisk::mount(&rig.node.data(), "16m") else { return };
    rig.node.start();
    let filler = rig.node.data().join("filler");
    fill(&filler);
    let (script, expected) = script(1_000, 8_000);
    let publishing = publish(rig.pace(10_000), script);
    let write_blocked = |rig: &Rig| rig.node.status().0["node"]["store"]["latched"].clone();
    wait_until("status says that the disk is full", WAIT_MAX, || write_blocked(&rig).is_string());
    assert!(write_blocked(&rig).as_str().unwrap().contains("space"), "{}", write_blocked(&rig));
    let (code, text) = rig.command(&["status"]);
    assert!(code == Some(4) && text.starts_with("Stalled"), "{code:?}: {text}");
    let received = rig.subscriber.count();
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(rig.subscriber.count(), received, "what is not durable is not told");
    for reading in [&["why"][..], &["why", "--since", "1h"], &["dlq", "list"], &["state", "list"]] {
        let said = String::from_utf8(rig.node.command(reading).stderr).unwrap();
        assert!(said.contains("space") && said.contains("may not be committed"), "{reading:?}: {said}");
    }
    std::fs::remove_file(&filler).unwrap();
    joined(publishing);
    rig.assert_right(&expected);
    assert!(write_blocked(&rig).is_null(), "{}", write_blocked(&rig));
    assert_eq!(rig.node.command(&["dlq", "list"]).stderr, b"");
    rig.node.stop();
}

#[test]
fn a_full_base_is_told_and_left_by_deleting_or_with_a_larger_one() {
    const BOARD: &str =
        "segment_bytes = 1_048_576\nlog_bytes_max = 4_194_304\npacket_bytes_max = 262_144\nbase_bytes = ";
    let Some(mut rig) = Rig::start(&format!("{BOARD}16_777_216\n")) else { return };
    let keep = |ids: std::ops::Range<u32>| {
        ids.map(|id| message(&id.to_string(), &format!("keep{}", "x".repeat(200_000))))
    };
    let is_full = |status: &serde_json::Value| {
        let control = &status["node"]["control"];
        control["log_full"] == true && control["not_folded"].is_string()
    };
    let is_well = |status: &serde_json::Value| {
        let control = &status["node"]["control"];
        control["log_full"] == false && control["not_folded"].is_null()
    };
    // About 75 values fit into the base, and 40 more into the log. The first 60 must be stored before space
    // runs out, because the test deletes them, and a waiting message has no state to delete.
    joined(publish(rig.pace(10_000), keep(0..60).collect()));
    wait_until("60 are kept", WAIT_MAX, || rig.subscriber.count() >= 60);
    let publishing = publish(rig.pace(10_000), keep(60..125).collect());
    rig.wait_status("full", is_full);
    for _ in 0..2 {
        let (status, _) = rig.node.status();
        let text = status["node"]["control"]["not_folded"].as_str().unwrap();
        assert!(text.contains("base_bytes") && text.contains("fogfun state delete"), "{text}");
        rig.wait_status("closed", |status| session_in(status, "counting/in")["intake_open"] == false);
        let (_, findings) = rig.command(&["doctor"]);
        assert!(findings.contains("base_bytes"), "{findings}");
        // A start changes nothing.
        rig.node.stop();
        rig.node.start();
        rig.wait_status("full again", is_full);
    }
    for id in 0..60 {
        let (code, text) = rig.command(&["state", "delete", "trouble/count", &id.to_string(), "kept"]);
        assert_eq!(code, Some(0), "{text}");
    }
    rig.wait_status("well", is_well);
    joined(publishing);
    let publishing = publish(rig.pace(10_000), keep(125..250).collect());
    rig.wait_status("full once more", is_full);
    rig.node.stop();
    rig.node.write_file("board.toml", &format!("{BOARD}67_108_864\n"));
    rig.node.start();
    joined(publishing);
    rig.assert_right(&(0..250).map(|id| (format!("out/{id}"), 1)).collect());
    rig.wait_status("well again", is_well);
}

#[test]
fn another_number_of_workers_finds_the_same_data() {
    let Some(mut rig) = Rig::start("") else { return };
    for (round, workers) in ["3", "1", "4"].into_iter().enumerate() {
        rig.node.stop();
        rig.node.set_arguments(&["--workers", workers]);
        rig.node.start();
        let number = (round + 1).to_string();
        let messages: Vec<_> = (0..30).map(|id| message(&id.to_string(), &number)).collect();
        joined(publish(rig.pace(1_000), messages));
        wait_until("all is answered", WAIT_MAX, || 30 * (round + 1) <= rig.subscriber.count());
    }
    let expected = (0..30).map(|id| (format!("out/{id}"), 3)).collect();
    rig.assert_right(&expected);
}

#[test]
fn an_idle_node_writes_nothing() {
    let Some(rig) = Rig::start("") else { return };
    rig.send(&[("a", "1")]);
    rig.wait_records("a", &["1 1"]);
    // Waits for the live page's last two samples after the traffic.
    std::thread::sleep(Duration::from_secs(12));
    let path = format!("/proc/{}/io", rig.node.pid().unwrap());
    let written = || {
        let text = std::fs::read_to_string(&path).unwrap();
        let number = |name| -> u64 {
            text.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap()
        };
        // The thread that measures the free space wakes the others, each with 8 bytes to an eventfd.
        (number("wchar:").wrapping_sub(8 * number("syscw:")), number("write_bytes:"))
    };
    let before = written();
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(written(), before);
}

#[test]
fn state_is_seen_and_changed_while_the_node_runs_and_at_rest() {
    let Some(mut rig) = Rig::start("") else { return };
    rig.send(&[("a", "1"), ("b", "1")]);
    rig.wait_records("a", &["1 1"]);
    rig.wait_records("b", &["1 1"]);
    for value in ["41", "71"] {
        let set = ["state", "set", "trouble/count", "a", "count", value, "--type", "io.statefun.types/long"];
        assert_eq!(rig.command(&set).0, Some(0));
        let (code, text) = rig.command(&["state", "get", "trouble/count", "a", "count"]);
        assert!(code == Some(0) && text.contains(value), "{text}");
        let (code, text) = rig.command(&["state", "list", "trouble/count"]);
        assert!(code == Some(0) && text.lines().count() == 3, "{text}");
        if value == "41" {
            rig.send(&[("a", "2")]);
            rig.wait_records("a", &["1 1", "42 2"]);
            // The remaining commands run on the stopped node's directory.
            rig.node.stop();
        }
    }
    assert_eq!(rig.command(&["state", "delete", "trouble/count", "b", "count"]).0, Some(0));
    assert_eq!(rig.command(&["state", "get", "trouble/count", "b", "count"]).0, Some(3));
    rig.node.start();
    rig.send(&[("a", "3"), ("b", "3")]);
    rig.wait_records("a", &["1 1", "42 2", "72 3"]);
    rig.wait_records("b", &["1 1", "1 3"]);
}

#[test]
fn a_session_that_is_taken_over_is_not_fought_for() {
    let Some(mut rig) = Rig::start("") else { return };
    let broker = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = |port: u16| format!("mqtt://127.0.0.1:{port}");
    let module = std::fs::read_to_string(rig.node.module_path()).unwrap();
    let port = broker.local_addr().unwrap().port();
    // A fake broker accepts the ingress and then sends "session taken over". Mosquitto 2.0 would only close.
    rig.node.set_module(&module.replacen(&address(rig.broker.port), &address(port), 1));
    rig.node.stop();
    rig.node.start_with(&[]);
    let (mut stream, _) = broker.accept().unwrap();
    let connect = std::io::Read::read(&mut stream, &mut [0; 512]).unwrap();
    assert!(connect > 0);
    std::io::Write::write_all(&mut stream, b"\x20\x03\0\0\0\xE0\x01\x8E").unwrap();
    rig.node.wait_ready();
    rig.wait_status("taken over", |status| session_in(status, "counting/in")["connection"] == "taken-over");
    rig.wait_status("connected", |status| session_in(status, "counting/out")["connection"] == "connected");
    assert!(rig.node.log().contains("session-taken-over"), "{}", rig.node.log_tail());
    broker.set_nonblocking(true).unwrap();
    std::thread::sleep(Duration::from_secs(2));
    assert!(broker.accept().is_err(), "it does not come back");
}

#[test]
fn a_session_that_is_taken_over_without_a_word_is_taken_back_and_loses_nothing() {
    let Some(rig) = Rig::start("") else { return };
    rig.send(&[("a", "1")]);
    let thief = Connection::session(rig.broker.port, Version::Mqtt5, "counting-in", false, 100).unwrap();
    rig.send(&[("a", "2"), ("a", "3")]);
    rig.wait_records("a", &["1 1", "2 2", "3 3"]);
    let (status, _) = rig.node.status();
    assert!(status["node"]["events"]["disconnected"].is_u64(), "{status}");
    drop(thief);
}

#[test]
fn one_of_two_nodes_with_one_client_id_gives_way_and_says_so() {
    let Some(rig) = Rig::start("") else { return };
    let module = std::fs::read_to_string(rig.node.module_path()).unwrap();
    let mut twin = Node::new(&node::example("trouble"), &module, &[]);
    // The session that connects first gives way first, so both must connect before the twin's.
    rig.wait_status("connected", |status| session_in(status, "counting/out")["connection"] == "connected");
    twin.start();
    let is_away = |node: &Node| {
        let (status, _) = node.status();
        sessions(&status).all(|session| session["connection"] == "taken-over")
    };
    // Both nodes are new, so either may yield.
    wait_until("one gives way", 4 * WAIT_MAX, || is_away(&twin) || is_away(&rig.node));
    let logs = twin.log() + &rig.node.log();
    assert!(logs.contains("session-taken-over") && logs.contains("client id `counting-"), "{logs}");
}

#[test]
fn an_id_that_no_topic_can_hold_blocks_no_other_id() {
    let port = free_port();
    let http = format!("---\nkind: fogfun.http.v1/ingress\nspec: {{id: counting/http, port: {port}}}\n");
    let Some(rig) = Rig::start_with("", "", |module| module + &http) else { return };
    for id in ["a%0Ab", "a%C2%85b", "a%EF%BF%BFb", "a"] {
        let head = format!("POST /trouble/count/{id} HTTP/1.1\r\nhost: x\r\ncontent-type: text/plain");
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
        std::io::Write::write_all(&mut stream, format!("{head}\r\ncontent-length: 1\r\n\r\n1").as_bytes())
            .unwrap();
        let mut answer = [0; 12];
        std::io::Read::read_exact(&mut stream, &mut answer).unwrap();
        assert_eq!(&answer, b"HTTP/1.1 202");
    }
    rig.wait_records("a", &["1 1"]);
    // The other ids may belong to other workers.
    wait_until("three dead letters", WAIT_MAX, || rig.node.dead_letters().len() >= 3);
    let letters = rig.node.dead_letters();
    let reasons: Vec<&str> = letters.iter().map(|letter| letter.reason.as_str()).collect();
    assert_eq!(reasons.len(), 3, "{reasons:?}");
    for code in ["U+000A", "U+0085", "U+FFFF"] {
        assert!(reasons.iter().any(|reason| reason.ends_with(code)), "{reasons:?}");
    }
    assert!(rig.node.status().0["node"]["events"]["disconnected"].is_null());
}

#[test]
fn a_shared_subscription_works() {
    let Some(rig) =
        Rig::start_with("", "", |text| text.replace("topic: in/{id}", "topic: $share/group/in/{id}"))
    else {
        return;
    };
    wait_until("it is subscribed", WAIT_MAX, || {
        rig.broker.has_subscription("counting-in", "$share/group/in/+")
    });
    rig.send(&[("a", "1"), ("a", "2")]);
    rig.wait_records("a", &["1 1", "2 2"]);
}

#[test]
fn retained_records_are_taken_or_ignored_as_the_module_says() {
    for (word, expected) in [("taken", &["1 old", "2 new"][..]), ("ignored", &["1 new"])] {
        let Some(mut rig) = Rig::start_with("", "", |text| {
            let retained = format!("in/{{id}}\n      retained: {word}\n");
            text.replace("in/{id}\n", &retained).replace("topic: in/", "topic: other/")
        }) else {
            return;
        };
        publish_retained(rig.broker.port, "in/a", "old");
        rig.node.stop();
        let module = std::fs::read_to_string(rig.node.module_path()).unwrap();
        rig.node.set_module(&module.replace("topic: other/", "topic: in/"));
        rig.node.start();
        wait_until("it is subscribed", WAIT_MAX, || rig.broker.has_subscription("counting-in", "in/+"));
        rig.send(&[("a", "new")]);
        rig.wait_records("a", expected);
    }
}

fn publish_retained(port: u16, topic: &str, text: &str) {
    let (mut connection, ..) = Connection::session(port, Version::Mqtt5, "retainer", true, 10).unwrap();
    let publish = Publish {
        dup: false,
        qos: Qos::AtLeastOnce,
        retain: true,
        topic: topic.to_owned().into(),
        pkid: 1,
        payload: text.to_owned().into(),
        properties: None,
    };
    wire::publish(Version::Mqtt5, &publish, &mut connection.out);
    assert!(matches!(connection.wait_packet(), Ok(Received::PubAck { id: 1, failed: None })));
}

#[test]
fn a_broker_that_grants_less_is_said_and_served() {
    let Some(rig) = Rig::start_with("", "max_qos 1\n", |text| text) else { return };
    let pace = Pace { qos: Qos::AtLeastOnce, ..rig.pace(1_000) };
    joined(publish(pace, vec![message("a", "1"), message("a", "2")]));
    rig.wait_records("a", &["1 1", "2 2"]);
    let error = rig.session("counting/in")["last_error"].clone();
    assert!(error.as_str().is_some_and(|text| text.contains("QoS 1 instead of 2")), "{error}");
    let (status, _) = rig.node.status();
    assert!(status["node"]["events"]["qos-granted-lower"].is_u64(), "{status}");
}

#[test]
fn a_loss_is_said_until_a_person_accepts_it() {
    let Some(mut rig) = Rig::start("") else { return };
    for number in ["1", "2", "3", "4", "5"] {
        rig.send(&[("a", number)]);
        wait_until("it is answered", WAIT_MAX, || number == rig.subscriber.count().to_string());
    }
    rig.node.kill();
    flip_a_bit_of_a_proven_entry(&rig.node.data().join("log"));
    rig.node.start();
    let (status, code) = rig.node.status();
    assert_eq!(code, Some(4), "{status}");
    let text = status["node"]["degraded"].as_str().unwrap_or_else(|| panic!("{status}"));
    assert!(text.starts_with("lost epochs "), "{text}");
    // A degraded node keeps working.
    let before = rig.subscriber.count();
    rig.send(&[("b", "1")]);
    rig.wait_records("b", &["1 1"]);
    assert!(before < rig.subscriber.count());
    let (code, text) = rig.command(&["doctor", "--accept"]);
    assert!(code == Some(0) && text.starts_with("accepted: "), "{text}");
    assert_eq!(rig.node.status().1, Some(0), "at once");
    rig.node.stop();
    assert_eq!(rig.node.status().1, Some(0), "at rest");
    let (code, text) = rig.command(&["doctor", "--accept"]);
    assert!(code == Some(0) && text.starts_with("nothing was lost"), "{text}");
}

/// Flips a bit in the newest segment's fourth frame from the end. Later frames prove that it was synced.
fn flip_a_bit_of_a_proven_entry(log: &std::path::Path) {
    let path = segments::paths(log).max().expect("there is a segment");
    let mut bytes = std::fs::read(&path).unwrap();
    let frames = segments::payloads(&bytes, segments::KIND_FRAME);
    assert!(frames.len() >= 4, "a few epochs");
    bytes[frames[frames.len() - 4]] ^= 1;
    std::fs::write(&path, bytes).unwrap();
}
