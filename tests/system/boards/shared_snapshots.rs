//! Promise: if several boards share a `--snapshots` directory, only one of them writes to it, and all
//! know the newest snapshot.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node};
use crate::support::{boards, module_yaml, pause_after, scratch, wait_until};

const LASTS: Duration = Duration::from_secs(12);

#[test]
fn one_board_writes_for_all() {
    let directory = scratch("snapshots");
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", &module_yaml::quiet(9), &places);
    for board in &mut boards {
        let mut arguments = board.set_arguments::<&str>(&[]);
        let more = ["--snapshots", directory.path().to_str().unwrap(), "--every", "1s", "--keep", "100"];
        arguments.extend(more.map(str::to_owned));
        board.set_arguments(&arguments);
    }
    boards.iter_mut().for_each(Node::start);
    let leader = boards::serving(&boards, None);
    let files = || -> Vec<PathBuf> {
        let paths = std::fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|end| end == "snapshot")).collect()
    };
    wait_until("a board writes", node::WAIT_MAX, || !files().is_empty());
    let begin = Instant::now();
    // A slow disk takes longer for three snapshots.
    while begin.elapsed() < LASTS || (files().len() < 3 && begin.elapsed() < LASTS + node::WAIT_MAX) {
        let began = Instant::now();
        let set = [
            "state",
            "set",
            "a/f",
            "1",
            "s",
            &files().len().to_string(),
            "--type",
            "io.statefun.types/string",
        ];
        let set = boards[leader].command(&set);
        assert!(set.status.success(), "{}", String::from_utf8_lossy(&set.stderr));
        pause_after(began);
    }
    let writers: BTreeSet<[u8; 8]> = files().iter().map(|path| writer(path)).collect();
    assert!(files().len() >= 3, "{:?}", files());
    assert_eq!(writers.len(), 1, "{:?}\n{}", files(), boards::logs(&boards));
    boards.iter_mut().for_each(Node::kill);
}

#[test]
fn every_board_names_the_newest_backup_and_the_board_that_cannot_store_one() {
    let directory = scratch("snapshots");
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", &module_yaml::quiet(9), &places);
    let unmounted = directory.path().join("unmounted");
    boards[0].add_arguments(&["--snapshots", directory.path().to_str().unwrap(), "--every", "1s"]);
    boards[1].add_arguments(&["--snapshots", unmounted.to_str().unwrap(), "--every", "1s"]);
    boards.iter_mut().for_each(Node::start);
    boards::serving(&boards, None);
    for board in &boards {
        wait_until("the board knows", node::WAIT_MAX, || {
            let said = String::from_utf8(board.command(&["cluster", "status"]).stdout).unwrap();
            let name = said.split_whitespace().find(|word| word.ends_with(".snapshot"));
            name.is_some_and(|name| directory.path().join(name).exists())
                && said.contains("cannot store snapshots")
        });
    }
    boards.iter_mut().for_each(Node::kill);
}

/// The board that wrote a snapshot: the last field of its head.
fn writer(path: &Path) -> [u8; 8] {
    let bytes = std::fs::read(path).unwrap();
    let head = bytes.windows(8).position(|window| window == b"FOGFUNPT").unwrap();
    let (key, board) = bytes[head - 10..head].split_at(2);
    assert_eq!(key, [5, 0x1b], "docs/internals/formats/storage.md#snapshot-format-1");
    board.try_into().unwrap()
}
