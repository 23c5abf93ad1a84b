//! Promise: the processes of a program share its ids, and none of them holds up the ids of another.

use std::collections::BTreeSet;

use fogfun_core::value::key_group::KeyGroup;

use super::stage::{FRAMES, HTTP, Stage};
use crate::support::node::WAIT_MAX;
use crate::support::wait_until;

/// The ids that one of two processes serves.
fn ids_of(process: usize) -> impl Iterator<Item = String> {
    (0..).map(|id: u32| id.to_string()).filter(move |id| KeyGroup::from_id(id).index() % 2 == process)
}

fn starts(stage: &Stage) -> [u64; 2] {
    let programs = &stage.node.status().0["node"]["programs"];
    [0, 1].map(|process| programs[process]["starts"].as_u64().unwrap())
}

#[test]
fn an_id_stays_with_one_process() {
    for transport in [FRAMES, HTTP] {
        let Some(mut stage) = Stage::with_python("processes: 2") else { return };
        stage.node.add_arguments(&["--workers", "2"]);
        stage.start(&[transport]);
        let pids_of = |process| {
            let mut pids = BTreeSet::new();
            for id in ids_of(process).take(5) {
                assert_eq!([0; 2].map(|_| stage.ask(&format!("counter/{id}"), "note")), ["1", "2"]);
                pids.extend(stage.read(&format!("note-{id}")).lines().map(str::to_owned));
            }
            pids
        };
        let pids = [pids_of(0), pids_of(1)];
        assert!(pids[0].len() == 1 && pids[1].len() == 1 && pids[0] != pids[1], "{pids:?}");
        assert!(stage.says(&["status"]).contains("Processes 2 of 2 serve"));
        assert!(stage.says(&["top"]).contains("functions.py #2` uses"));
    }
}

#[test]
fn a_frozen_process_with_more_waiting_ids_than_permits_holds_up_no_id_of_another() {
    let Some(mut stage) = Stage::with_python("processes: 2, transport: {call: 10min}") else { return };
    stage.node.add_arguments(&["--workers", "1"]);
    stage.start(&[]);
    let mut frozen = ids_of(0);
    stage.send(&format!("counter/{}", frozen.next().unwrap()), "stop-once");
    wait_until("the process is frozen", WAIT_MAX, || {
        stage.node.module_path().with_file_name("stopped").exists()
    });
    frozen.take(100).for_each(|id| stage.send(&format!("counter/{id}"), "count"));
    for id in ids_of(1).take(5) {
        assert_eq!(stage.ask(&format!("counter/{id}"), "count"), "1");
    }
}

#[test]
fn a_message_that_ends_or_hangs_its_process_restarts_no_other() {
    for (text, reason) in [("end", "the program ended"), ("block 1000", "the program hung")] {
        let more = "processes: 2, transport: {call: 2s}, retry: {attempts: 2, backoffMax: 200ms}";
        let Some(mut stage) = Stage::with_python(more) else { return };
        stage.start(&[]);
        let ids: Vec<String> = ids_of(1).take(2).collect();
        stage.send(&format!("counter/{}", ids[0]), text);
        stage.send(&format!("counter/{}", ids[1]), "count");
        wait_until("a message is given up", 3 * WAIT_MAX, || !stage.node.dead_letters().is_empty());
        assert_eq!(stage.ask(&format!("counter/{}", ids[1]), "count"), "2");
        let letters = stage.node.dead_letters();
        assert!(letters.len() == 1 && letters[0].id == ids[0], "{letters:?}");
        assert!(letters[0].reason.contains(reason) && letters[0].reason.contains("#2"), "{letters:?}");
        assert!(matches!(starts(&stage), [1, restarts] if restarts > 1), "{}", stage.node.log_tail());
    }
}

#[test]
fn a_process_that_computes_is_seen_to_use_a_core() {
    let Some(mut stage) = Stage::with_python("transport: {call: 10min}") else { return };
    stage.start(&[]);
    stage.send("counter/a", "spin 100000000000");
    wait_until("its CPU time shows", WAIT_MAX, || stage.program()["cpu_percent"].as_u64() > Some(5));
    assert!(stage.says(&["doctor"]).contains("% of a core"));
}
