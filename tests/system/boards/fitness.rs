//! Promise: every board reports what would keep one from serving, and a board that can serve is active. A
//! damaged board gets a copy by itself.

use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Duration;

use crate::support::boards::{self, serving, wait_for_equal_copies};
use crate::support::module_yaml::ModuleYaml;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, publish};
use crate::support::skipped::skipped;
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{self, trouble, wait_until};

const PROGRAM: &str =
    "---\nkind: io.statefun.endpoints.v2/http\nspec:\n  functions: other/*\n  program: python3 f.py\n";
/// Listens until the file `broken` appears. It is never called.
const LISTENS: &str = "import os, socket, sys, time
assert not os.path.exists('broken')
server = socket.socket(socket.AF_UNIX)
server.bind(os.environ['FOGFUN_SOCKET'])
server.listen()
while not os.path.exists('broken'):
    time.sleep(0.1)
sys.exit(1)
";

#[test]
fn a_board_whose_program_is_broken_is_reported_and_does_not_serve() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    if support::program("python3").is_none() {
        return skipped("python3 is not installed");
    }
    let mut boards = cluster(&(module(broker.port) + PROGRAM));
    boards.iter().for_each(|board| drop(board.write_file("f.py", LISTENS)));
    boards.iter_mut().for_each(Node::start);
    wait_until_well(&boards);
    let broken = serving(&boards, None);
    let takeovers = |board: &Node| board.log().matches("this board takes over").count();
    let before = takeovers(&boards[broken]);

    let marker = boards[broken].write_file("broken", "");
    wait_until_told(&boards, "The functions in `python3 f.py` do not run");
    let second = serving(&boards, Some(broken));
    wait_until_told(&boards, "cannot serve. The functions in `python3 f.py` do not run");
    let third = outlive_with_the_longest_log(&mut boards, broken, second);
    assert_eq!(serving(&boards, None), third, "{}", boards::logs(&boards));
    assert_eq!(takeovers(&boards[broken]), before);

    std::fs::remove_file(marker).unwrap();
    boards[second].write_file("f.py", &format!("{LISTENS}# another\n"));
    boards[second].start();
    wait_until("the other program is reported, and nothing else", 2 * WAIT_MAX, || {
        boards
            .iter()
            .map(status)
            .all(|(text, code)| code == Some(0) && text.contains("runs a different f.py"))
    });
    boards.iter_mut().for_each(Node::kill);
}

#[test]
fn an_outage_of_all_replicas_stalls_the_cluster_and_moves_no_leadership() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = cluster(&(module(broker.port).replace("counting/count", "other/f") + PROGRAM));
    let replicas = format!("http://127.0.0.1:{}", free_port());
    for board in &mut boards {
        board.write_file("f.py", LISTENS);
        board.add_arguments(&["--replicas", &replicas]);
        board.start();
    }
    wait_until_told(&boards, "No replica serves");
    wait_until("the ingress is subscribed", WAIT_MAX, || broker.has_subscription("counting-in", "in/+"));
    let takeovers = |boards: &[Node]| -> usize {
        boards.iter().map(|board| board.log().matches("this board takes over").count()).sum()
    };
    let active = serving(&boards, None);
    let before = takeovers(&boards);
    let records = ["attic", "cellar"].map(|id| trouble::message(id, "x"));
    publish(Pace::new(broker.port, 100), records.into()).join().unwrap();
    wait_until("the cluster is stalled", 2 * WAIT_MAX, || {
        boards[active].command(&["status"]).stdout.starts_with(b"Stalled")
    });
    assert_eq!(takeovers(&boards), before, "{}", boards::logs(&boards));
    boards.iter_mut().for_each(Node::kill);
}

#[test]
fn a_board_that_has_missed_a_deployment_is_named_although_its_program_is_the_same() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    if support::program("python3").is_none() {
        return skipped("python3 is not installed");
    }
    let mut boards = cluster(&(module(broker.port) + PROGRAM));
    for (board, version) in boards.iter_mut().zip(["new", "new", "old"]) {
        board.write_file("f.py", LISTENS);
        board.write_file(".deployed", version);
        board.start();
    }
    wait_until("the other version is reported", 2 * WAIT_MAX, || {
        boards.iter().map(status).all(|(text, _)| text.contains("runs a different deployment"))
    });
    boards.iter_mut().for_each(Node::kill);
}

#[test]
fn a_standby_with_a_wrong_password_is_reported_until_it_is_corrected() {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
    broker.stop();
    let files = support::scratch("passwords");
    let users = files.path().join("users");
    let made = Command::new("mosquitto_passwd").args(["-b", "-c"]).arg(&users).args(["me", "right"]).status();
    assert!(made.unwrap().success());
    broker.configure(&format!("password_file {}\n", users.display()));
    broker.start_again();
    let login = "  user: me\n  passwordFile: password\n  topics:";
    let mut boards = cluster(&module(broker.port).replace("  topics:", login));
    boards.iter().for_each(|board| drop(board.write_file("password", "right")));
    boards.iter_mut().for_each(Node::start);
    let standby = (serving(&boards, None) + 1) % 3;

    boards[standby].kill();
    boards[standby].write_file("password", "wrong");
    boards[standby].start();
    wait_until_told(&boards, "cannot serve. There is no connection to the broker");
    wait_until_told(&boards, "not authorized");
    boards[standby].write_file("password", "right");
    wait_until_well(&boards);
    boards.iter_mut().for_each(Node::kill);
}

#[test]
fn a_probe_keeps_the_leaders_session_if_the_broker_takes_the_user_name_as_the_client_id() {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let port = free_port();
    broker.stop();
    broker.configure(&format!("listener {port} 127.0.0.1\nuse_username_as_clientid true\n"));
    broker.start_again();
    let module = module(port)
        .replace("  topics:", "  user: in\n  topics:")
        .replace("  topic: out", "  user: out\n  topic: out");
    let mut boards = cluster(&module);
    boards.iter_mut().for_each(Node::start);
    let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce);
    // The incarnation of each session, once both are connected. A session that is lost begins a new one.
    let incarnations = |board: &Node| {
        let mut found = Vec::new();
        wait_until("both sessions are connected", WAIT_MAX, || {
            let (status, _) = board.status();
            let workers = status["workers"].as_array().unwrap().iter();
            let sessions = workers.flat_map(|worker| worker["sessions"].as_array().unwrap());
            let connected = sessions.filter(|session| session["connection"] == "connected");
            found = connected.map(|session| session["incarnation"].as_u64().unwrap()).collect();
            found.len() == 2
        });
        found
    };
    wait_until("the ingress is subscribed", WAIT_MAX, || broker.has_subscription("in", "in/+"));
    wait_until_well(&boards);
    let leader = serving(&boards, None);
    let standby = (leader + 1) % 3;
    boards[standby].kill();
    let before = incarnations(&boards[leader]);

    // A board probes when it starts.
    let warnings = |board: &Node| board.log().matches("with the user name").count();
    let earlier = warnings(&boards[standby]);
    boards[standby].start();
    wait_until("the standby notices both logins", WAIT_MAX, || earlier + 2 <= warnings(&boards[standby]));
    publish(Pace::new(broker.port, 100), vec![trouble::message("kitchen", "x")]).join().unwrap();
    assert_eq!(subscriber.wait_for(1, WAIT_MAX, Duration::ZERO).len(), 1, "{}", boards::logs(&boards));
    assert_eq!(incarnations(&boards[leader]), before, "{}", boards::logs(&boards));
    wait_until_well(&boards);
    boards.iter_mut().for_each(Node::kill);
}

#[test]
fn a_damaged_board_gets_a_copy_every_time_and_the_alarm_ends() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut boards = cluster(&module(broker.port));
    boards.iter_mut().for_each(Node::start);
    let damaged = serving(&boards, None);
    wait_until("the ingress is subscribed", WAIT_MAX, || broker.has_subscription("counting-in", "in/+"));
    let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce);
    let count = |id: &str, total: usize| {
        let script = vec![trouble::message(id, "x")];
        publish(Pace::new(broker.port, 100), script).join().unwrap();
        let records = subscriber.wait_for(total, WAIT_MAX, Duration::ZERO);
        assert_eq!(records.len(), total, "{}", boards::logs(&boards));
        records[total - 1].text().to_owned()
    };
    let snapshots = support::scratch("snapshots");
    let fold = || boards[damaged].command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
    count("kitchen", 1);
    // The board leads in the first round, and follows in the second.
    for round in 1..=2 {
        wait_for_equal_copies(&boards);
        fold();
        change_keys(&boards[damaged], b"kitchen");
        count("cellar", 2 * round);
        wait_for_equal_copies(&boards);
        fold();
        let copies = || boards[damaged].log().matches("has copied another board's state").count();
        wait_until("the board has a copy", WAIT_MAX, || copies() == round);
        wait_until_well(&boards);
        assert_ne!(serving(&boards, None), damaged);
        assert_eq!(count("kitchen", 2 * round + 1), format!("{} x", round + 1));
    }

    // The board also gets a copy if its base does not open.
    wait_for_equal_copies(&boards);
    boards[damaged].kill();
    let file = std::fs::File::options().write(true).open(boards[damaged].data().join("base/data.mdb"));
    file.unwrap().set_len(5_000).unwrap();
    for other in (0..3).filter(|other| *other != damaged) {
        boards[other].command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
    }
    boards[damaged].start();
    wait_until_well(&boards);
    assert_eq!(boards[damaged].log().matches("has copied another board's state").count(), 3);
    boards.iter_mut().for_each(Node::kill);
}

/// Makes `winner` the only board that can win the next election, and kills the `leader`. Returns the third.
fn outlive_with_the_longest_log(boards: &mut [Node], winner: usize, leader: usize) -> usize {
    let third = 3 - winner - leader;
    boards[third].kill();
    assert!(
        boards[leader]
            .command(&["state", "set", "counting/count", "a", "b", "1", "--type", "int"])
            .status
            .success()
    );
    boards[leader].kill();
    boards[third].start();
    third
}

/// Flips a bit wherever the base of a running board has `id`.
fn change_keys(board: &Node, id: &[u8]) {
    let path = board.data().join("base/data.mdb");
    let bytes = std::fs::read(&path).unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    let places: Vec<usize> = (0..bytes.len()).filter(|&at| bytes[at..].starts_with(id)).collect();
    assert!(!places.is_empty(), "the base lacks the id\n{}", board.log_tail());
    places.into_iter().for_each(|at| file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap());
}

fn cluster(module: &str) -> Vec<Node> {
    boards::new("counting", module, &[0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port())))
}

fn module(port: u16) -> String {
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    ModuleYaml { port, version, qos, target: "counting/count", message_ids: false }.text()
}

/// The output of `cluster status` on one line, and its exit code.
fn status(board: &Node) -> (String, Option<i32>) {
    let output = board.command(&["cluster", "status"]);
    let text = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
    (text, output.status.code())
}

fn wait_until_told(boards: &[Node], words: &str) {
    wait_until(words, WAIT_MAX, || {
        boards.iter().map(status).all(|(text, code)| code == Some(4) && text.contains(words))
    });
}

fn wait_until_well(boards: &[Node]) {
    let is_well = |(text, code): (String, Option<i32>)| code == Some(0) && !text.contains(" need");
    wait_until("all boards are well", WAIT_MAX, || boards.iter().map(status).all(is_well));
}
