//! Promise: `doctor --accept` brings one board back from any damage to its base, and lists what that costs.

use std::path::Path;

use crate::support::connection::Connection;
use crate::support::mosquitto::free_port;
use crate::support::node::{WAIT_MAX, example};
use crate::support::wire::Version;
use crate::support::worn::{BLOCK_BYTES, IDS, Worn, is_listed, key, places};
use crate::support::{segments, wait_until};

fn zero_the_blocks_of(file: &mut [u8], number: usize) {
    places(file, number).into_iter().for_each(|at| file[at - at % BLOCK_BYTES..][..BLOCK_BYTES].fill(0));
}

/// Accepts the loss. Returns the output, and the number of ids that do not have `count` visits.
fn accept(worn: &Worn, count: u64) -> (String, usize) {
    let (code, said) = worn.command(&["doctor", "--accept"]);
    assert!(code == Some(0) && said.starts_with("accepted: "), "{said}");
    let counts = worn.counts();
    let wrong: Vec<usize> = (0..IDS).filter(|number| counts[*number] != count).collect();
    assert!(wrong.iter().all(|number| is_listed(&said, *number)), "{wrong:?}: {said}");
    assert_eq!(worn.node.status().1, Some(0));
    (said, wrong.len())
}

fn kept_file(data: &Path) -> Vec<u8> {
    let entries = std::fs::read_dir(data).unwrap().map(Result::unwrap);
    let mut kept = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("damaged-"));
    std::fs::read(kept.next().unwrap().path().join("data.mdb")).unwrap()
}

#[test]
fn doctor_advises_a_repair_that_keeps_all_other_ids() {
    let (mut worn, _) = Worn::after(1);
    let damaged = worn.change_base(|file| zero_the_blocks_of(file, 7));
    let before = worn.files();
    let (code, said) = worn.command(&["doctor"]);
    assert!(code == Some(4) && said.contains("FAIL  base: damaged: key group"), "{said}");
    assert!(said.contains("`fogfun doctor --accept") && worn.files() == before, "{said}");
    let (said, wrong) = accept(&worn, 1);
    assert!((1..IDS / 4).contains(&wrong), "{wrong}: {said}");
    assert!(kept_file(&worn.node.data()) == damaged);
    let (_, said) = worn.command(&["doctor", "--accept"]);
    assert!(said.starts_with("nothing was lost in storage"), "{said}");
    assert!(said.contains("losses of a restore, run this while the node is running"), "{said}");
    worn.node.start();
    assert_eq!(worn.command(&["doctor", "--accept"]).1.trim_end(), "nothing was lost");
    assert_eq!(worn.visit([7], 10), [Some(1)]);
}

#[test]
fn a_base_without_headers_or_without_any_byte_is_rebuilt() {
    let (mut worn, _) = Worn::after(1);
    let whole = worn.files();
    worn.change_base(|file| file[..2 * BLOCK_BYTES].fill(0));
    assert_eq!(accept(&worn, 1).1, 0);
    for length in [whole[Path::new("base/data.mdb")].len() / 2, 0] {
        worn.put(&whole);
        worn.change_base(|file| file.truncate(length));
        let (said, wrong) = accept(&worn, 1);
        assert_eq!(wrong == IDS, length == 0, "{said}");
        worn.node.start();
        assert!(worn.visit([7], 10)[0].is_some());
        worn.node.stop();
    }
}

#[test]
fn a_repair_also_ends_the_sessions_that_are_only_in_the_log() {
    let (mut worn, _) = Worn::after(1);
    let port = free_port();
    let module = std::fs::read_to_string(worn.node.module_path()).unwrap();
    let listener = format!("spec: {{address: 127.0.0.1, port: {port}, anonymous: true}}");
    worn.node.set_module(&format!("{module}---\nkind: fogfun.mqtt.v1/listener\n{listener}\n"));
    let has_session = || {
        let mut is_present = None;
        wait_until("the listener answers", WAIT_MAX, || {
            is_present = Connection::session(port, Version::Mqtt5, "device", false, 10).ok().map(|it| it.1);
            is_present.is_some()
        });
        is_present == Some(true)
    };
    worn.node.start();
    assert!(!has_session());
    assert!(has_session());
    worn.node.stop();

    worn.change_base(Vec::clear);
    accept(&worn, 1);

    worn.node.start();
    assert!(!has_session(), "the device would not subscribe again\n{}", worn.node.log_tail());
}

#[test]
fn a_running_node_pauses_for_the_repair_and_keeps_its_process() {
    let (mut worn, _) = Worn::after(1);
    worn.change_base(|file| places(file, 7).into_iter().for_each(|at| file[at + 5] ^= 0x11));
    worn.node.start();
    let snapshots = crate::support::scratch("snapshots");
    wait_until("the node finds the damage", WAIT_MAX, || {
        worn.command(&["state", "set", "visitors/greeter", "id-008", "visits", "1"]);
        worn.command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
        worn.node.status().1 == Some(4)
    });
    let (code, said) = worn.command(&["doctor"]);
    assert!(code == Some(4) && said.contains("FAIL  degraded: "), "{said}");
    let stopped = said.lines().skip_while(|line| !line.starts_with("FAIL  key-groups-stopped: "));
    assert!(stopped.skip(1).take(1).any(|advice| advice.contains("`fogfun doctor --accept")), "{said}");
    let (said, wrong) = accept(&worn, 1);
    assert_eq!(wrong, 1, "{said}");
    assert!(said.contains(&format!("(key group {})", key(7)[1])), "{said}");
    assert_eq!(worn.node.status().0["node"]["pid"], worn.node.pid().unwrap());
    assert_eq!(worn.visit([7, 8], 10), [Some(1), Some(2)]);
    worn.node.stop();
}

#[test]
fn a_log_that_loses_its_end_after_a_clean_stop_is_a_loss() {
    let mut worn = Worn::new();
    worn.node.start();
    (1..=5).for_each(|count| assert_eq!(worn.visit([0], 10), [Some(count)]));
    worn.node.stop();
    let path = segments::paths(&worn.node.data().join("log")).max().unwrap();
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(&path, &bytes[..segments::payloads(&bytes, segments::KIND_FRAME)[2]]).unwrap();
    let get = |id| ["state", "get", "visitors/greeter", id];
    for command in
        [&["state", "list"][..], &get("id-000"), &get("id-001"), &["timers"], &["dlq", "list"], &["why"]]
    {
        let (code, said) = worn.command(command);
        assert!(code == Some(4) && said.contains("lost epochs"), "{command:?}: {said}");
    }
    assert!(worn.command(&get("id-000")).1.contains("visits"));
    assert!(worn.command(&["status"]).1.contains("not checked: fogfun doctor --data"));
    worn.node.start();
    let (status, code) = worn.node.status();
    assert!(
        code == Some(4) && status["node"]["degraded"].as_str().unwrap().starts_with("lost epochs"),
        "{status}"
    );
}

#[test]
fn a_damaged_base_starts_no_cluster_and_a_member_never_removes_entries() {
    let (mut worn, _) = Worn::after(1);
    let whole = worn.files();
    let damage = |file: &mut Vec<u8>| places(file, 7).into_iter().for_each(|at| file[at + 5] ^= 0x11);
    let key = std::process::Command::new(example("visitors")).args(["cluster", "key"]).output().unwrap();
    let key = worn.node.write_file("cluster.key", &String::from_utf8(key.stdout).unwrap());
    let port = free_port().to_string();
    let peers = format!("127.0.0.1:{port}");
    worn.node.add_arguments(&["--peers", &peers, "--boards", "3", "--cluster-port", &port]);
    worn.node.add_arguments(&["--cluster-key", key.to_str().unwrap()]);
    worn.change_base(damage);
    worn.node.start_with(&[]);
    assert_eq!(worn.node.wait_end(WAIT_MAX).and_then(|status| status.code()), Some(1));
    assert!(worn.node.log().contains("before this board starts a cluster"), "{}", worn.node.log_tail());

    worn.put(&whole);
    worn.node.start();
    worn.node.kill();
    worn.change_base(damage);
    worn.node.start();
    wait_until("the board serves, and finds the damage", WAIT_MAX, || {
        let node = &worn.node.status().0["node"];
        node["serving"] == true && node["degraded"].is_string()
    });
    let (code, said) = worn.command(&["doctor", "--accept"]);
    assert!(code == Some(1) && said.contains("gets a copy from an undamaged board"), "{said}");
    assert_eq!(worn.command(&["state", "get", "visitors/greeter", "id-007", "visits"]).0, Some(4));
}

#[test]
fn a_directory_without_its_log_continues_from_its_base() {
    let (mut worn, _) = Worn::after(1);
    worn.node.start();
    assert_eq!(worn.visit([7], 10), [Some(2)]);
    worn.node.stop();
    let whole = worn.files();
    let log = worn.node.data().join("log");
    let of_segments = || segments::paths(&log).for_each(|path| std::fs::remove_file(path).unwrap());
    for lose in [&of_segments as &dyn Fn(), &|| std::fs::remove_dir_all(&log).unwrap()] {
        worn.put(&whole);
        lose();
        for (command, words) in [("status", "has lost its log"), ("doctor", "FAIL  log: ")] {
            let (code, said) = worn.command(&[command]);
            assert!(
                code == Some(4) && said.contains(words) && said.contains("doctor --accept --data"),
                "{said}"
            );
        }
        let (said, wrong) = accept(&worn, 1);
        assert!(wrong == 0 && said.contains("lost epochs"), "{said}");
        assert!(said.contains("and later: every id's changes since "), "{said}");
        worn.node.start();
        assert_eq!(worn.visit([7], 10), [Some(2)]);
        worn.node.stop();
    }
}

#[test]
fn a_missing_base_is_named_with_its_repair() {
    let (worn, _) = Worn::after(1);
    std::fs::remove_dir_all(worn.node.data().join("base")).unwrap();
    let (code, said) = worn.command(&["status"]);
    assert!(code == Some(4) && said.contains("base/data.mdb in the data directory is missing"), "{said}");
    assert!(said.contains("doctor --accept") && accept(&worn, 1).0.contains("all key groups are doubtful"));
}
