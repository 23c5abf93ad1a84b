//! Promise: a function gets the state that was committed, or it is not invoked. Damage stops only the key
//! groups that it has hit.

use std::os::unix::fs::FileExt as _;

use fogfun::state::key::Key;
use fogfun::value::key_group::KeyGroup;

use super::page::ask_with_key;
use crate::support::node::WAIT_MAX;
use crate::support::trouble::Rig;
use crate::support::wait_until;

const BOARD: &str = "segment_bytes = 1_048_576\nlog_bytes_max = 4_194_304\nbase_bytes = 33_554_432\n";

#[test]
fn a_blank_page_stops_its_ids_alone_through_folds_and_restarts() {
    let Some(mut rig) = Rig::start(BOARD) else { return };
    let ids: Vec<String> = (0..200).map(|id| format!("id-{id:03}")).collect();
    let send_to_all =
        |rig: &Rig, text: &str| rig.send(&ids.iter().map(|id| (&id[..], text)).collect::<Vec<_>>());
    let results = |rig: &Rig, count| {
        wait_until(&format!("{count} results"), WAIT_MAX, || count <= rig.subscriber.count())
    };
    // Long states spread the key groups over many pages.
    send_to_all(&rig, &format!("keep{}", "x".repeat(600)));
    results(&rig, ids.len());
    fold(&rig);
    rig.node.stop();

    let path = rig.node.data().join("base/data.mdb");
    let whole = std::fs::read(&path).unwrap();
    let (victim, at) = ids.iter().find_map(|id| Some((id, page_of(&whole, id)?))).unwrap();
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    file.write_all_at(&vec![0; PAGE_BYTES], at as u64).unwrap();

    rig.node.add_arguments(&["--page", "127.0.0.1:0"]);
    rig.node.start();
    rig.wait_status("degraded", |status| status["node"]["degraded"].is_string());
    let (code, list) = rig.command(&["state", "list", "--max", "1000"]);
    assert!(code == Some(4) && list.contains("is left out") && !list.contains(victim), "{list}");
    let spared = ids.iter().filter(|id| list.contains(*id)).count();
    assert!(ids.len() - 20 < spared, "{spared}");
    assert_eq!(rig.command(&["state", "get", "trouble/count", victim, "count"]).0, Some(4));
    let get = |path: &str| ask_with_key(&rig.node, "GET", path, &[], "");
    let ids_page = get("/v1/ids");
    assert!(ids_page.body.contains("\"lacks\""), "{ids_page:?}");
    assert_eq!(get(&format!("/v1/state/trouble/count/{victim}")).status, 500);
    for round in 1..=2 {
        send_to_all(&rig, "1");
        results(&rig, ids.len() + round * spared);
        fold(&rig);
        rig.node.kill();
        rig.node.start();
    }
    // Each start finds the damaged key groups anew.
    rig.wait_status("stopped key groups", |status| status["workers"][0]["stopped"].is_object());
    let (code, text) = rig.command(&["status"]);
    assert!(code == Some(4) && text.contains("Damaged data blocks the ids in key group"), "{text}");
    assert_eq!(rig.subscriber.count(), ids.len() + 2 * spared);

    // The storage returns the page again, so the repair loses nothing.
    rig.node.stop();
    file.write_all_at(&whole[at..at + PAGE_BYTES], at as u64).unwrap();
    let (code, text) = rig.command(&["doctor", "--accept"]);
    assert_eq!(code, Some(0), "{text}");
    rig.node.start();
    results(&rig, 3 * ids.len());
    ids.iter().for_each(|id| rig.wait_records(id, &["1 1", "2 1", "3 1"]));
    assert!(rig.node.dead_letters().is_empty());
}

#[test]
fn status_counts_an_egress_that_damage_keeps_closed_and_the_results_for_it() {
    let Some(mut rig) = Rig::start(BOARD) else { return };
    rig.send(&[("a", "1")]);
    rig.wait_records("a", &["1 1"]);
    fold(&rig);
    rig.node.stop();
    let path = rig.node.data().join("base/data.mdb");
    let mut file = std::fs::read(&path).unwrap();
    let key = Key::Session { id: "counting/out" }.to_vec();
    let places: Vec<usize> = (0..file.len()).filter(|&at| file[at..].starts_with(&key)).collect();
    places.into_iter().for_each(|at| file[at + key.len()] ^= 1);
    std::fs::write(path, file).unwrap();

    rig.node.start();
    rig.send(&[("a", "2"), ("a", "3")]);
    // The results are in the log at first, and then in the base.
    for _ in 0..2 {
        wait_until("status counts the egress and its results", WAIT_MAX, || {
            let (_, text) = rig.command(&["status"]);
            text.contains("1 of 2 MQTT sessions connected") && text.contains("2 results to send")
        });
        fold(&rig);
        rig.node.stop();
        let (code, text) = rig.command(&["status"]);
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(code == Some(4) && text.contains("counting/out does not connect"), "{text}");
        assert!(text.contains("2 results to send"), "{text}");
        rig.node.start();
    }
    let (code, said) = rig.command(&["doctor", "--accept"]);
    assert!(code == Some(0) && said.contains("an entry of MQTT session counting/out fails"), "{said}");
    rig.wait_records("a", &["1 1", "2 2", "3 3"]);
}

/// The offset of the only page with an id's count, if it is far from the key groups that the test needs.
fn page_of(file: &[u8], id: &str) -> Option<usize> {
    let group = |id: &str| KeyGroup::from_id(id).number();
    if ["counting/in", "counting/out", FILLER].iter().any(|other| group(other).abs_diff(group(id)) < 12) {
        return None;
    }
    let key = Key::State { id, function_type: "trouble/count", name: "count", subkey: b"" }.to_vec();
    let places: Vec<usize> = (0..file.len()).filter(|&at| file[at..].starts_with(&key)).collect();
    let [at] = places[..] else { return None };
    Some(at - at % PAGE_BYTES)
}

/// Writes until the log has been folded.
fn fold(rig: &Rig) {
    let large = "x".repeat(120_000);
    let folds = || rig.node.status().0["node"]["control"]["folds"].as_u64().unwrap();
    let before = folds();
    wait_until("a fold", WAIT_MAX, || {
        let set =
            ["state", "set", "trouble/count", FILLER, "text", &large, "--type", "io.statefun.types/string"];
        assert_eq!(rig.command(&set).0, Some(0));
        before < folds()
    });
}

const FILLER: &str = "filler";
/// LMDB's page on most machines; where pages are larger, the test blanks a part of one.
const PAGE_BYTES: usize = 4096;
