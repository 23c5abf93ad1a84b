//! Promise: records count exactly once, whichever of three boards fails.
//!
//! Three nodes with their own data directories form a cluster beside a real Mosquitto. While records arrive
//! at a steady rate, the active board is repeatedly killed, stopped or suspended, and brought back.
//! Afterwards every count and the order of all results must be correct. The nightly form (`FOGFUN_NIGHTLY=1`)
//! runs six times as long; `SEED` repeats a run's choice of faults.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::mpsc::{self, TryRecvError};
use std::time::{Duration, Instant};

use fogfun::state::base::BaseRead;
use fogfun::state::key::Key;
use fogfun::store::BaseWriter;
use fogfun_disk::base::LmdbBase;

use crate::support;
use crate::support::boards::{self, serving, wait_for_equal_copies};
use crate::support::effort::quick_or_thorough;
use crate::support::module_yaml::ModuleYaml;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{self, Node};
use crate::support::publisher::{Pace, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{Seeded, books, nightly, trouble, wait_until};

const MESSAGES_PER_SECOND: u32 = 500;
const TROUBLES: [&str; 6] = ["killed", "killed", "stopped", "frozen", "frozen, then stopped", "all killed"];
/// The interval between faults of the active board. It gives the previous one time to catch up.
const TROUBLE_EVERY: Duration = Duration::from_millis(1_500);

#[test]
fn whichever_board_dies_every_record_counts_once() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut seeded = Seeded::from_environment(7);
    let (mut boards, subscriber) = begin(&broker);

    let seconds = if nightly() { 60 } else { quick_or_thorough(5, 10) };
    let (script, expected) = trouble::script(u64::from(MESSAGES_PER_SECOND) * seconds, 1);
    let total = script.len();
    let publishing = publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script);
    let mut pauses = Vec::new();
    while !publishing.is_finished() {
        std::thread::sleep(TROUBLE_EVERY);
        let old = serving(&boards, None);
        let begin = Instant::now();
        let trouble = TROUBLES[usize::try_from(seeded.within(0, TROUBLES.len() as u64)).unwrap()];
        match trouble {
            "killed" => boards[old].kill(),
            "stopped" => boards[old].stop(),
            "all killed" => boards.iter_mut().for_each(|board| {
                board.kill();
                board.start();
            }),
            _ => boards[old].freeze(),
        }
        serving(&boards, if trouble == "all killed" { None } else { Some(old) });
        pauses.push((trouble, begin.elapsed()));
        match trouble {
            "all killed" => {}
            // The board finds itself deposed and restarts as a follower.
            "frozen" => boards[old].thaw(),
            "frozen, then stopped" => {
                boards[old].ask_to_stop();
                boards[old].thaw();
                let status = boards[old].wait_end(node::WAIT_MAX);
                assert!(status.is_some_and(|status| status.success()), "{}", boards[old].log_tail());
                boards[old].start();
            }
            _ => boards[old].start(),
        }
    }
    publishing.join().unwrap();
    let records = subscriber.wait_for(total, Duration::from_secs(60), Duration::from_secs(2));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards::logs(&boards));

    // Every board has a complete copy.
    wait_for_equal_copies(&boards);
    boards::stop_together(&mut boards);
    support::say(&format!("another board served after {pauses:?}"));
}

#[test]
fn a_board_that_was_away_for_too_long_gets_a_copy() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let (mut boards, subscriber) = begin(&broker);
    let away = (serving(&boards, None) + 1) % 3;
    // The log holds each record's payload, and the other boards keep only 16 MiB of folded entries.
    let (mut script, expected) = trouble::script(4_500, 8_000);
    let rest = script.split_off(4_400);
    boards[away].kill();
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND * 4), script).join().unwrap();
    let records = subscriber.wait_for(4_400, Duration::from_secs(60), Duration::ZERO);
    assert_eq!(records.len(), 4_400);

    boards[away].start();
    wait_for_equal_copies(&boards);
    let log = boards[away].log();
    assert!(log.contains("has copied another board's state"), "{}", boards[away].log_tail());

    // With the copy, the board can take over like any other.
    loop {
        let old = serving(&boards, None);
        if old == away {
            break;
        }
        // Of two equal logs the lower id stands first, so the third board must miss an entry.
        let third = 3 - away - old;
        boards[third].kill();
        boards[old].command(&["state", "set", "counting/count", "a", "b", "1", "--type", "int"]);
        boards[old].kill();
        boards[third].start();
        serving(&boards, Some(old));
        boards[old].start();
        wait_for_equal_copies(&boards);
    }
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), rest).join().unwrap();
    let records = subscriber.wait_for(4_500, Duration::from_secs(60), Duration::from_millis(500));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards[away].log_tail());
}

#[test]
fn a_new_board_takes_the_place_of_a_lost_one() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let (mut boards, subscriber) = begin(&broker);
    let lost = (serving(&boards, None) + 1) % 3;
    let (mut script, expected) = trouble::script(400, 1);
    let rest = script.split_off(200);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    boards[lost].kill();
    std::fs::remove_dir_all(boards[lost].data()).unwrap();
    boards[lost].start();
    wait_for_equal_copies(&boards);

    // The new board must count towards the majority once another board is down.
    let other = (0..3).find(|index| *index != lost && *index != serving(&boards, None)).unwrap();
    boards[other].kill();
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), rest).join().unwrap();
    let records = subscriber.wait_for(400, Duration::from_secs(20), Duration::from_millis(500));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards[lost].log_tail());
}

#[test]
fn a_spare_replaces_a_lost_board_at_once_when_that_is_removed() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = boards::<3>(broker.port);
    for board in &mut boards {
        let mut arguments = board.set_arguments::<&str>(&[]);
        let time = arguments.iter().position(|argument| argument == "--replace-after").unwrap() + 1;
        arguments[time] = "1d".to_owned();
        board.set_arguments(&arguments);
        board.start();
    }
    let lost = (serving(&boards, None) + 1) % 3;
    wait_for_equal_copies(&boards);
    boards[lost].kill();
    std::fs::remove_dir_all(boards[lost].data()).unwrap();
    boards[lost].start();
    wait_until("the spare to be let in", node::WAIT_MAX, || {
        let active = &boards[serving(&boards, None)];
        let name = &active.status().0["node"]["cluster"]["replacement"]["lost"];
        name.as_str().is_some_and(|name| active.command(&["cluster", "remove", name]).status.success())
    });
    let is_ready = |board: &Node| board.command(&["status", "--ready"]).status.success();
    wait_until("three ready boards", node::WAIT_MAX, || boards.iter().all(is_ready));
    let voters = || boards[lost].status().0["node"]["cluster"]["boards"].as_array().unwrap().len();
    wait_until("the lost board to have left", node::WAIT_MAX, || voters() == 3);
}

#[test]
fn a_board_that_ran_alone_becomes_the_first_of_three_and_goes_on_serving() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = boards::<3>(broker.port);
    let arguments = boards[0].set_arguments::<&str>(&[]);
    boards[0].start();
    let subscriber = subscribe(&broker);
    let (mut script, expected) = trouble::script(1_200, 1);
    let last = script.split_off(900);
    let meanwhile = script.split_off(200);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    boards[0].stop();
    boards[0].set_arguments(&arguments);
    boards[0].start();
    assert_eq!(serving(&boards[..1], None), 0, "it does not wait for its peers");
    let publishing = publish(Pace::new(broker.port, MESSAGES_PER_SECOND), meanwhile);
    boards[1..].iter_mut().for_each(Node::start);
    publishing.join().unwrap();
    wait_for_equal_copies(&boards);
    let has_served = boards[0].log().matches("this board takes over").count();
    assert_eq!(has_served, 1, "it goes on while the others join\n{}", boards[0].log_tail());

    // The state survives the board that brought it.
    boards[0].kill();
    serving(&boards, Some(0));
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), last).join().unwrap();
    let records = subscriber.wait_for(1_200, Duration::from_secs(20), Duration::from_millis(500));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards[1].log_tail());
}

#[test]
fn one_board_of_three_goes_on_without_the_others_and_they_never_serve_again() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let (mut boards, subscriber) = begin(&broker);
    let (mut script, _) = trouble::script(600, 1);
    let last = script.split_off(300);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    subscriber.wait_for(300, Duration::from_secs(20), Duration::ZERO);
    wait_for_equal_copies(&boards);
    let first = serving(&boards, None);
    boards.swap(0, first);
    let recover = |board: &Node| board.command(&["cluster", "recover", "--yes"]).status.success();
    assert!(boards.iter().all(|board| !recover(board)), "nothing is lost");

    // The leader dies last. Otherwise the survivor may win an election in between, and restart later.
    boards[..2].iter_mut().rev().for_each(Node::kill);
    let left = 2;
    let lost = 0..2;
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), last).join().unwrap();
    let exit = |board: &Node| board.command(&["cluster", "status"]).status.code();
    wait_until("no board to be active", node::WAIT_MAX, || exit(&boards[left]) == Some(1));
    // Without a majority the command fails at once instead of waiting.
    let snapshot = boards[left].command(&["snapshot", "create", "."]);
    assert!(String::from_utf8_lossy(&snapshot.stderr).contains("no board is active"), "{snapshot:?}");
    boards[left].stop();
    boards[left].start();
    let early = boards[left].command(&["cluster", "recover"]);
    assert!(String::from_utf8_lossy(&early.stderr).contains("may still be starting"), "{early:?}");
    wait_until("the board to go on", node::WAIT_MAX, || recover(&boards[left]));
    // Results in flight may be repeated, but none is missing and each record counted once.
    let first_of_each = || {
        let records = subscriber.records();
        let told: BTreeSet<_> = records.iter().map(|record| (record.topic.clone(), record.text())).collect();
        told.len()
    };
    wait_until("all records", node::WAIT_MAX, || first_of_each() >= 600);
    assert_eq!(first_of_each(), 600, "{}", boards[left].log_tail());
    let log = boards[left].log();
    assert!(log.contains("recovered: the last records") && !log.contains("degraded"), "{log}");

    // The returning boards are a majority of the old membership.
    boards[lost.clone()].iter_mut().for_each(Node::start);
    for board in &boards[lost.clone()] {
        // The board restarts before it answers.
        let status = || serde_json::from_slice(&board.command(&["status", "--json"]).stdout).ok();
        let is_out = || {
            status().is_some_and(|status: serde_json::Value| status["node"]["cluster"]["outside"].is_string())
        };
        wait_until("the others to know", node::WAIT_MAX, is_out);
    }
    assert_eq!(serving(&boards, None), left);
    for board in &mut boards[lost] {
        board.stop();
        std::fs::remove_dir_all(board.data()).unwrap();
        board.start();
    }
    wait_for_equal_copies(&boards);
    wait_until("all to be well", node::WAIT_MAX, || exit(&boards[left]) == Some(0));
}

#[test]
fn a_named_standby_takes_over_unless_it_is_away() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let (mut boards, subscriber) = begin(&broker);
    let hand_over =
        |boards: &[Node], name: &str| boards[serving(boards, None)].command(&["cluster", "hand-over", name]);
    let name_of = |board: &Node| board.status().0["node"]["cluster"]["own_name"].as_str().unwrap().to_owned();
    wait_for_equal_copies(&boards);
    let names: Vec<String> = boards.iter().map(name_of).collect();

    let (script, expected) = trouble::script(1000, 1);
    let publisher = publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script);
    for (at, name) in names.iter().enumerate() {
        wait_until("the named board to be active", node::WAIT_MAX, || {
            hand_over(&boards, name).status.success() && serving(&boards, None) == at
        });
    }
    publisher.join().unwrap();
    let records = subscriber.wait_for(1000, node::WAIT_MAX, Duration::from_millis(500));
    books::check(&records, &expected).unwrap();

    boards[0].stop();
    for (name, refusal) in [(names[0].as_str(), "cannot take over"), ("shed", "not one of the other boards")]
    {
        wait_until(refusal, node::WAIT_MAX, || {
            let output = hand_over(&boards[1..], name);
            assert!(!output.status.success());
            String::from_utf8_lossy(&output.stderr).contains(refusal)
        });
    }
}

#[test]
fn three_boards_become_five_and_three_again() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = boards::<5>(broker.port);
    boards[..3].iter_mut().for_each(Node::start);
    serving(&boards[..3], None);
    let subscriber = subscribe(&broker);
    let (mut script, expected) = trouble::script(400, 1);
    let last = script.split_off(200);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    boards[3..].iter_mut().for_each(Node::start);
    let change = |boards: &[Node], words: &[&str]| {
        boards[serving(boards, None)].command(&[&["cluster"], words].concat()).status.success()
    };
    wait_until("a spare that is not ready", node::WAIT_MAX, || is_unready(&boards[3], "is not a member"));
    wait_until("the new boards to be let in", node::WAIT_MAX, || change(&boards, &["add"]));
    wait_for_equal_copies(&boards);
    let is_ready = |board: &Node| board.command(&["status", "--ready"]).status.success();
    wait_until("five ready boards", node::WAIT_MAX, || boards.iter().all(is_ready));

    // Any two may be lost now.
    let mut lost = Vec::new();
    for _ in 0..2 {
        let old = serving(&boards, None);
        boards[old].kill();
        lost.push(boards.swap_remove(old));
    }
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), last).join().unwrap();
    let records = subscriber.wait_for(400, Duration::from_secs(20), Duration::from_millis(500));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards[0].log_tail());

    let cluster = || boards[serving(&boards, None)].status().0["node"]["cluster"].clone();
    let is_away = |board: &&serde_json::Value| board["away_ms"].is_u64();
    let boards_told = cluster()["boards"].as_array().unwrap().clone();
    let away: Vec<&str> =
        boards_told.iter().filter(is_away).map(|board| board["name"].as_str().unwrap()).collect();
    assert_eq!(boards[0].command(&["cluster", "remove"]).status.code(), Some(2), "no names");
    assert!(!change(&boards, &["remove", away[0]]), "four bear no more losses than three");
    assert!(change(&boards, &["remove", away[0], away[1]]));
    let has_three = || cluster()["boards"].as_array().unwrap().len() == 3;
    wait_until("three to be left", node::WAIT_MAX, has_three);
    // The leader lists the new members before the others have them.
    wait_for_equal_copies(&boards);

    // The removed boards return with their old data.
    lost.iter_mut().for_each(Node::start);
    let is_outside = |board: &Node| is_unready(board, "is not in the cluster");
    wait_until("both to know of their removal", node::WAIT_MAX, || lost.iter().all(is_outside));
    let snapshot = lost[0].command(&["snapshot", "create", "-"]).stderr;
    assert!(String::from_utf8_lossy(&snapshot).contains("make the snapshot on a member"));
    let refusal = boards[serving(&boards, None)].command(&["cluster", "add"]).stderr;
    assert!(String::from_utf8_lossy(&refusal).contains("cannot join with its old data"));
    let old = serving(&boards, None);
    boards[old].kill();
    serving(&boards, Some(old));
}

/// Whether `status --ready` fails, and gives this reason.
fn is_unready(board: &Node, why: &str) -> bool {
    let output = board.command(&["status", "--ready"]);
    output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(why)
}

#[test]
fn a_message_that_kills_does_not_kill_each_board_three_times() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = boards_of::<3>("trouble", "trouble/count", broker.port);
    boards.iter_mut().for_each(Node::start);
    serving(&boards, None);
    let subscriber = subscribe(&broker);
    let messages = [("a", "abort"), ("a", "1"), ("b", "1")].map(|(id, text)| trouble::message(id, text));
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), messages.into()).join().unwrap();
    let mut deaths = 0;
    let begin = Instant::now();
    while subscriber.records().len() < 2 {
        for board in &mut boards {
            if board.wait_end(Duration::ZERO).is_some() {
                deaths += 1;
                board.start_with(&[]);
            }
        }
        assert!(begin.elapsed() < 2 * node::WAIT_MAX, "{deaths} deaths\n{}", boards[0].log_tail());
    }
    assert!((3..=5).contains(&deaths), "{deaths} deaths");
    support::say(&format!("{deaths} deaths"));
}

#[test]
fn a_slow_function_costs_no_vote() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = boards_of::<3>("trouble", "trouble/count", broker.port);
    boards.iter_mut().for_each(Node::start);
    let subscriber = subscribe(&broker);
    wait_for_equal_copies(&boards);
    let old = serving(&boards, None);
    let term = cluster(&boards[old])["term"].clone();
    let begin = Instant::now();
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), vec![trouble::message("a", "slow")]).join().unwrap();
    assert_eq!(subscriber.wait_for(1, Duration::from_secs(20), Duration::ZERO).len(), 1);
    assert!(begin.elapsed() > Duration::from_secs(3));
    assert_eq!(cluster(&boards[old])["term"], term, "{}", boards::logs(&boards));
    assert!(term.is_u64());
}

#[test]
fn a_board_that_follows_writes_a_snapshot() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let (mut boards, subscriber) = begin(&broker);
    let follower = (serving(&boards, None) + 1) % 3;
    let directory = support::scratch("snapshots");
    // The load lasts until `loading` is dropped, however long the snapshot takes.
    let (loading, end) = mpsc::channel::<()>();
    let port = broker.port;
    let publishing = std::thread::spawn(move || {
        let mut sent = 0_usize;
        while end.try_recv() == Err(TryRecvError::Empty) {
            publish(Pace::new(port, MESSAGES_PER_SECOND), trouble::script(500, 1).0).join().unwrap();
            sent += 500;
        }
        sent
    });
    wait_until("records come out", node::WAIT_MAX, || subscriber.count() > 200);
    let create = |board: &Node| {
        let output = board.command(&["snapshot", "create", directory.path().to_str().unwrap()]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    create(&boards[follower]);
    assert!(!publishing.is_finished(), "under load");
    drop(loading);
    let sent = publishing.join().unwrap();
    assert_eq!(subscriber.wait_for(sent, node::WAIT_MAX, Duration::ZERO).len(), sent);
    wait_for_equal_copies(&boards);
    let leader = serving(&boards, None);
    let state = boards[leader].ask(&["state", "list"]);
    // A follower's snapshot ends at the last commit that it has heard of.
    let committed = |board: &Node| cluster(board)["committed"].as_u64();
    let last = committed(&boards[leader]);
    wait_until("all to know the last commit", node::WAIT_MAX, || {
        boards.iter().all(|board| last <= committed(board))
    });
    for board in (0..3).filter(|board| *board != leader) {
        let alone = Node::new(&node::example("counting"), &support::module_yaml::quiet(9), &[]);
        let file = create(&boards[board]);
        assert!(alone.command(&["snapshot", "restore", &file]).status.success());
        assert_eq!(alone.ask(&["state", "list"]), state);
    }
    boards.iter_mut().for_each(Node::kill);
}

#[test]
fn one_of_several_boards_with_one_card_s_copy_goes_on() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = boards::<3>(broker.port);
    let arguments = boards[0].set_arguments::<&str>(&[]);
    boards[0].start();
    let subscriber = subscribe(&broker);
    let (mut script, expected) = trouble::script(900, 1);
    let mut last = script.split_off(300);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    subscriber.wait_for(300, Duration::from_secs(20), Duration::ZERO);
    boards[0].stop();
    boards[0].set_arguments(&arguments);
    boards[1..].iter().for_each(|board| copy(&boards[0], board));
    boards.iter_mut().for_each(Node::start);
    let first = serving(&boards, None);
    let rest = last.split_off(300);
    let copies = (0..3).filter(|board| *board != first);
    copies
        .clone()
        .for_each(|board| wait_until("a copy to be told", node::WAIT_MAX, || is_outside(&boards[board])));
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), last).join().unwrap();

    // As documented, the boards join once their directories are empty. A copy of a member's disk is detected
    // too.
    for board in copies.clone() {
        boards[board].stop();
        std::fs::remove_dir_all(boards[board].data()).unwrap();
        boards[board].start();
    }
    wait_for_equal_copies(&boards);
    let [member, lost] = [0, 1].map(|index| copies.clone().nth(index).unwrap());
    boards[member].stop();
    boards[lost].kill();
    std::fs::remove_dir_all(boards[lost].data()).unwrap();
    copy(&boards[member], &boards[lost]);
    boards[member].start();
    wait_until("it is back", node::WAIT_MAX, || {
        boards[member].command(&["status", "--healthy"]).status.success()
    });
    boards[lost].start();
    wait_until("the other copy to be told", node::WAIT_MAX, || is_outside(&boards[lost]));
    assert!(!boards[lost].command(&["cluster", "recover", "--yes"]).status.success(), "the others live");
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), rest).join().unwrap();
    let records = subscriber.wait_for(900, Duration::from_secs(20), Duration::from_millis(500));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards::logs(&boards));
}

#[test]
fn a_restored_state_and_the_boards_that_had_it_never_serve_beside_each_other() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let (mut boards, subscriber) = begin(&broker);
    let (mut script, expected) = trouble::script(900, 1);
    let mut last = script.split_off(300);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    subscriber.wait_for(300, Duration::from_secs(20), Duration::ZERO);
    wait_for_equal_copies(&boards);
    let directory = support::scratch("snapshots");
    // A follower may not have heard of the last commit yet.
    let leader = serving(&boards, None);
    let snapshot = boards[leader].command(&["snapshot", "create", directory.path().to_str().unwrap()]);
    let snapshot = String::from_utf8(snapshot.stdout).unwrap().trim().to_owned();
    let restore = |board: &Node| {
        let _not_there = std::fs::remove_dir_all(board.data());
        assert!(board.command(&["snapshot", "restore", &snapshot]).status.success());
    };

    // A replacement disk gets the snapshot instead of staying empty, but the other boards have newer data.
    let lost = (serving(&boards, None) + 1) % 3;
    boards[lost].kill();
    restore(&boards[lost]);
    boards[lost].start();
    wait_until("the restored board to be told", node::WAIT_MAX, || is_outside(&boards[lost]));
    let rest = last.split_off(300);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), last).join().unwrap();
    let records = subscriber.wait_for(600, Duration::from_secs(20), Duration::ZERO);
    assert_eq!(records.len(), 600, "{}", boards::logs(&boards));

    // The operator restores the cluster and forgets to empty two of the directories.
    boards.iter_mut().for_each(Node::kill);
    boards.swap(0, lost);
    restore(&boards[0]);
    boards.iter_mut().for_each(Node::start);
    boards[1..]
        .iter()
        .for_each(|board| wait_until("the others to be told", node::WAIT_MAX, || is_outside(board)));
    assert_eq!(serving(&boards, None), 0);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), rest).join().unwrap();
    // The restored board continues alone from the snapshot.
    let records = subscriber.wait_for(900, Duration::from_secs(20), Duration::from_millis(500));
    for (topic, count) in expected {
        let last = records.iter().rfind(|record| record.topic == topic).unwrap().text().to_owned();
        assert_eq!(last, format!("{} {count}", count - 30), "{topic}\n{}", boards::logs(&boards));
    }
}

/// Copies the data directory of a stopped board, as cloning an SD card does.
fn copy(from: &Node, to: &Node) {
    let copied = std::process::Command::new("cp").arg("-a").args([from.data(), to.data()]).status();
    assert!(copied.unwrap().success());
}

/// Whether the board reports that it is no longer a member of the cluster.
fn is_outside(board: &Node) -> bool {
    cluster(board)["outside"].is_string()
}

/// The cluster part of a board's status; null while the board restarts.
fn cluster(board: &Node) -> serde_json::Value {
    let status = serde_json::from_slice::<serde_json::Value>(&board.command(&["status", "--json"]).stdout);
    status.map(|status| status["node"]["cluster"].clone()).unwrap_or_default()
}

#[test]
fn a_board_that_holds_something_else_is_found_and_heals() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = boards::<3>(broker.port);
    for board in &mut boards {
        let arguments = board.set_arguments::<&str>(&[]);
        board.set_arguments(&[arguments, ["--compare-every", "10"].map(str::to_owned).into()].concat());
        board.start();
    }
    serving(&boards, None);
    let subscriber = subscribe(&broker);
    let (script, _) = trouble::script(200, 1);
    publish(Pace::new(broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    subscriber.wait_for(200, Duration::from_secs(20), Duration::ZERO);
    let hold_the_same = |board: &Node| {
        let compared = &cluster(board)["compared"];
        compared["is_newest"] == true && compared["same"].as_array().is_some_and(|boards| boards.len() == 3)
    };
    wait_until("a whole checkpoint", node::WAIT_MAX, || boards.iter().all(hold_the_same));

    // A value changes while its board is down, and all checksums are right.
    let other = (serving(&boards, None) + 1) % 3;
    boards[other].kill();
    change_a_state(&boards[other].data().join("base"));
    boards[other].start();
    let log = |words: &str| boards[other].log().contains(words);
    wait_until("it to be told", node::WAIT_MAX, || log("this board's state differs from the majority's"));
    wait_until("its copy", node::WAIT_MAX, || log("has copied another board's state"));
    wait_until("all to hold the same again", node::WAIT_MAX, || boards.iter().all(hold_the_same));
    let copies = boards.iter().map(|board| board.log().matches("has copied another board's state").count());
    assert_eq!(copies.sum::<usize>(), 1, "{}", boards::logs(&boards));
}

/// Changes a state in the base of a stopped board, with valid checksums.
fn change_a_state(base: &Path) {
    let (mut base, reader) = LmdbBase::open(base, 1 << 30).unwrap();
    let mut found = None;
    let mut take = |key: &[u8], value: &[u8]| {
        found = matches!(Key::decode(key), Some(Key::State { .. })).then(|| (key.to_vec(), value.to_vec()));
        if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    reader.seek(&[], &mut take).unwrap();
    let (key, mut value) = found.expect("the base has states");
    *value.last_mut().unwrap() ^= 1;
    base.apply(&mut std::iter::once((&key[..], Some(&value[..]))), None).unwrap();
}

/// Starts a cluster of three nodes, and a subscriber to its results.
fn begin(broker: &Mosquitto) -> (Vec<Node>, Subscriber) {
    let mut boards = boards::<3>(broker.port);
    boards.iter_mut().for_each(Node::start);
    serving(&boards, None);
    (boards, subscribe(broker))
}

/// Returns once both the ingress and the subscriber have subscribed.
fn subscribe(broker: &Mosquitto) -> Subscriber {
    wait_until("the ingress is subscribed", node::WAIT_MAX, || {
        broker.has_subscription("counting-in", "in/+")
    });
    Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce)
}

fn boards<const COUNT: usize>(broker: u16) -> Vec<Node> {
    boards_of::<COUNT>("counting", "counting/count", broker)
}

/// Creates nodes that list each other as peers. Three of them found the cluster.
fn boards_of<const COUNT: usize>(example: &str, target: &'static str, broker: u16) -> Vec<Node> {
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    let module = ModuleYaml { port: broker, version, qos, target, message_ids: false };
    let places = [0; COUNT].map(|_| format!("127.0.0.1:{}", free_port()));
    boards::new(example, &module.text(), &places)
}
