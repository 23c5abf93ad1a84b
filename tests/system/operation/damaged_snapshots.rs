//! Promise: a snapshot of a damaged base says what it lacks, and never pushes out the last whole one.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::node::{self, WAIT_MAX};
use crate::support::worn::{IDS, Worn, is_listed, key, places};
use crate::support::{scratch, wait_until};

/// A stopped node with a whole snapshot in `snapshots`, and then a damaged key of id 7.
fn damaged(snapshots: &Path) -> (Worn, PathBuf) {
    let mut worn = Worn::new();
    let whole = worn.round(snapshots);
    worn.change_base(|file| places(file, 7).into_iter().for_each(|at| file[at + 5] ^= 0x11));
    (worn, whole)
}

fn inspect(file: &Path) -> (Option<i32>, String) {
    let output =
        Command::new(node::example("visitors")).args(["snapshot", "inspect"]).arg(file).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_snapshot_says_what_it_lacks_and_a_restore_withholds_it() {
    let snapshots = scratch("snapshots");
    let (worn, whole) = damaged(snapshots.path());
    assert!(matches!(inspect(&whole), (Some(0), said) if said.contains("intact yes")));
    let group = format!("key group {}: ", key(7)[1]);
    let (code, said) = worn.command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
    assert!(code == Some(4) && said.contains(&group), "{said}");
    let file = said.lines().next().unwrap();
    let (code, said) = inspect(Path::new(file));
    assert!(code == Some(4) && said.contains("intact no") && said.contains(&group), "{said}");

    let mut restored = Worn::new();
    let (code, said) = restored.command(&["snapshot", "restore", file]);
    assert!(code == Some(0) && said.contains(&group), "{said}");
    assert!(said.contains("queued after this snapshot are lost, and cannot be counted"), "{said}");
    let (_, said) = restored.command(&["status"]);
    assert_eq!(said.matches("was incomplete").count(), 1, "{said}");
    restored.node.start();
    let (status, code) = restored.node.status();
    assert!(code == Some(4) && status["node"]["degraded"].as_str().unwrap().contains(&group), "{status}");
    let again = restored.command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
    assert!(again.0 == Some(4) && again.1.contains(&group), "{again:?}");
    assert_eq!(again.1.matches(&group).count(), 1, "{again:?}");
    let other = (0..IDS).find(|number| key(*number)[1] != key(7)[1]).unwrap();
    assert_eq!((restored.visit([7], 1), restored.visit([other], 10)), (vec![None], vec![Some(2)]));
    let (code, said) = restored.command(&["doctor", "--accept"]);
    assert!(code == Some(0) && is_listed(&said, 7) && !is_listed(&said, other), "{said}");
    wait_until("the visit that has waited counts", WAIT_MAX, || restored.counts()[7] == 1);
    let counts = restored.counts();
    let is_right = |number: usize| counts[number] == 1 + u64::from(number == other);
    assert!((0..IDS).all(|number| is_right(number) || key(number)[1] == key(7)[1]), "{counts:?}");
}

#[test]
fn a_snapshot_has_the_log_and_leaves_a_damaged_base_to_its_repair() {
    let snapshots = scratch("snapshots");
    let (mut worn, _) = damaged(snapshots.path());
    let other = (0..IDS).find(|number| key(*number)[1] != key(7)[1]).unwrap();
    let base = |worn: &Worn| std::fs::read(worn.node.data().join("base/data.mdb")).unwrap();
    let count_in_snapshot = |worn: &Worn| {
        let (code, said) = worn.command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
        assert!(code == Some(4) && said.contains(&format!("key group {}: ", key(7)[1])), "{said}");
        let restored = Worn::new();
        assert_eq!(restored.command(&["snapshot", "restore", said.lines().next().unwrap()]).0, Some(0));
        assert_eq!(restored.command(&["doctor", "--accept"]).0, Some(0));
        restored.counts()[other]
    };
    let before = base(&worn);
    worn.node.start();
    assert_eq!(worn.visit([other], 10), [Some(2)]);
    assert_eq!(count_in_snapshot(&worn), 2);
    assert_eq!(worn.visit([other], 10), [Some(3)]);
    worn.node.stop();
    assert!(base(&worn) == before, "the running node has folded");
    let before = worn.files();
    assert_eq!(count_in_snapshot(&worn), 3);
    assert!(worn.files() == before, "the command has changed the stopped node's files");
}

#[test]
fn the_last_whole_snapshot_outlives_any_number_of_others() {
    let snapshots = scratch("snapshots");
    let (mut worn, whole) = damaged(snapshots.path());
    let place = snapshots.path().to_str().unwrap();
    worn.node.add_arguments(&["--snapshots", place, "--every", "100ms", "--keep", "1"]);
    worn.node.start();
    let other = (0..IDS).find(|number| key(*number)[1] != key(7)[1]).unwrap();
    wait_until("three further snapshots", WAIT_MAX, || {
        worn.visit([other], 10);
        worn.node.log().matches("is incomplete").count() >= 3
    });
    let files = || std::fs::read_dir(place).unwrap().count();
    wait_until("the others are removed", WAIT_MAX, || files() == 2);
    assert_eq!(inspect(&whole).0, Some(0));
}
