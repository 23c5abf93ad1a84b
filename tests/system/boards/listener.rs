//! Promise: three boards need no broker. Each takes connections, and a takeover costs clients a reconnect and
//! no record.
//!
//! The boards share this machine, so each has a port of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::boards::{self, logs, serving, wait_for_equal_copies};
use crate::support::connection::{Connection, Gone};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{self, Acknowledge, Publish, Qos, Received, Version};
use crate::support::{books, wait_until};

const MODULE: &str = "kind: fogfun.mqtt.v1/listener
spec: {address: 127.0.0.1, port: '${PORT}', anonymous: true, usersFile: users}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: counting/in
  address: listener
  topics: [{topic: 'in/{id}', qos: 2, format: text, targets: [counting/count]}]
---
kind: fogfun.mqtt.v1/egress
spec: {id: counting/out, address: listener, topic: 'out/{caller.id}', qos: 2, format: text}
";

#[test]
fn books_balance_with_clients_on_every_board_though_each_board_is_killed() {
    const ROUND: usize = 100;
    let mut cluster = Cluster::start();
    let versions = [Version::Mqtt5, Version::Mqtt311, Version::Mqtt5];
    let allowance = Arc::new(AtomicUsize::new(0));
    let mut subscribers = Vec::new();
    let mut publishers = Vec::new();
    for (port, version) in cluster.ports.into_iter().zip(versions) {
        subscribers.push(Subscriber::start(
            port,
            version,
            &format!("hears-{port}"),
            "out/#",
            Qos::ExactlyOnce,
        ));
        let client_id = format!("says-{port}");
        let allowance = Some(Arc::clone(&allowance));
        let pace = Pace { version, client_id, allowance, window: 5, ..Pace::new(port, 1_000) };
        let record = |number: usize| ToPublish {
            topic: format!("in/{port}"),
            payload: number.to_string().into(),
            properties: Vec::new(),
        };
        publishers.push(publish(pace, (1..=6 * ROUND).map(record).collect()));
    }
    let wait_for_rounds = |rounds: usize| {
        wait_until("all clients are served", WAIT_MAX, || {
            subscribers.iter().all(|subscriber| 3 * rounds * ROUND <= subscriber.count())
        });
    };
    allowance.fetch_add(ROUND, Ordering::Relaxed);
    wait_for_rounds(1);
    // Each board in turn, and then the leader, which may have been spared so far.
    for (round, victim) in (1..).zip([Some(0), Some(1), Some(2), None]) {
        let victim = victim.unwrap_or_else(|| serving(&cluster.boards, None));
        let other = &subscribers[(victim + 1) % 3];
        allowance.fetch_add(ROUND, Ordering::Relaxed);
        wait_until("records are under way", WAIT_MAX, || 3 * round * ROUND + 10 < other.count());
        cluster.boards[victim].kill();
        wait_until("the living boards' clients are served", WAIT_MAX, || {
            let all_of = |port: &&u16| {
                let topic = format!("out/{port}");
                other.records().iter().filter(|record| record.topic == topic).count() == (round + 1) * ROUND
            };
            cluster.ports.iter().filter(all_of).count() >= 2
        });
        cluster.boards[victim].start();
        wait_for_rounds(round + 1);
        wait_for_equal_copies(&cluster.boards);
    }
    allowance.fetch_add(ROUND, Ordering::Relaxed);
    let expected = BTreeMap::from(cluster.ports.map(|port| (format!("out/{port}"), 6 * ROUND as u64)));
    for subscriber in &subscribers {
        let records = subscriber.wait_for(18 * ROUND, WAIT_MAX, Duration::from_millis(200));
        books::check(&records, &expected).unwrap_or_else(|why| panic!("{why}\n{}", logs(&cluster.boards)));
    }
    assert!(publishers.into_iter().all(|publisher| publisher.join().unwrap().reconnects > 0));
}

#[test]
fn status_names_a_passed_client_by_its_own_address_and_a_board_with_other_users() {
    let cluster = Cluster::start();
    wait_until("the leader names the client, and a follower counts it", WAIT_MAX, || {
        let (leader, follower) = cluster.roles();
        let Ok((client, _)) = cluster.connect(follower) else { return false };
        let address = format!("\"127.0.0.1:{}\"", client.port());
        let passed = "Forwards   1 client";
        cluster.says(leader, &["status", "--json"], &address) && cluster.says(follower, &["status"], passed)
    });
    let differs = || cluster.says(0, &["status", "--all"], "a different `usersFile`");
    assert!(!differs());
    cluster.boards[1].write_file("users", "\n");
    wait_until("status names the board with other users", WAIT_MAX, differs);
    cluster.boards[1].write_file("users", "");
    wait_until("the files are equal again", WAIT_MAX, || !differs());
}

#[test]
fn the_listener_starts_for_the_first_time_while_a_known_board_is_dead() {
    let without_listener = "kind: fogfun.http.v1/ingress\nspec: {id: counting/in, port: '${PORT}'}";
    let mut cluster = Cluster::start_with(without_listener);
    wait_until("each board has stored what all support", WAIT_MAX, || {
        let stored = |board: &Node| std::fs::read_to_string(board.data().join("older-board")).ok();
        cluster.boards.iter().all(|board| stored(board).is_some_and(|it| !["", "0"].contains(&it.trim())))
    });
    wait_for_equal_copies(&cluster.boards);

    for board in &mut cluster.boards {
        board.kill();
    }
    cluster.boards.pop();
    for board in &mut cluster.boards {
        board.set_module(MODULE);
        board.start();
    }
    cluster.client_at(|(leader, _)| leader);
}

#[test]
fn a_spare_passes_its_clients_on() {
    let mut cluster = Cluster::start();
    wait_for_equal_copies(&cluster.boards);
    let (_, spare) = cluster.roles();
    // The listener first serves when it has heard of all boards.
    cluster.client_at(|(leader, _)| leader);
    cluster.boards[spare].kill();
    std::fs::remove_dir_all(cluster.boards[spare].data()).unwrap();
    cluster.boards[spare].start();
    wait_until("the board is a spare", WAIT_MAX, || cluster.says(spare, &["status"], "is a spare"));
    wait_until("every board knows that it has come back", WAIT_MAX, || {
        (0..3).all(|board| {
            cluster.boards[board].status().0["node"]["cluster"]["replacement"]["has_returned"] == true
        })
    });
    wait_until("the session is served through it", WAIT_MAX, || {
        cluster.connect(spare).is_ok_and(|(_, is_present)| is_present)
    });
    wait_until("its status counts them", WAIT_MAX, || cluster.says(spare, &["status"], "Forwards"));
}

#[test]
fn a_follower_closes_its_clients_connections_when_the_leader_freezes() {
    let cluster = Cluster::start();
    let (leader, mut client) = cluster.client_at(|(_, follower)| follower);
    // Like a board without power, a suspended process closes nothing.
    cluster.boards[leader].freeze();
    wait_until("the follower closes the connection", WAIT_MAX, || client.pump(TICK).is_err());
    wait_until("the session is at the next leader", WAIT_MAX, || {
        cluster.connect((leader + 1) % 3).is_ok_and(|(_, is_present)| is_present)
    });
}

#[test]
fn a_leader_without_a_majority_closes_its_clients_connections() {
    let cluster = Cluster::start();
    let (leader, mut client) = cluster.client_at(|(leader, _)| leader);
    cluster.freeze_all_but(leader);
    wait_until("the leader closes the connection", WAIT_MAX, || client.pump(TICK).is_err());
}

#[test]
fn a_leader_without_a_majority_sends_no_connack() {
    let cluster = Cluster::start();
    let (leader, mut witness) = cluster.client_at(|(leader, _)| leader);
    cluster.freeze_all_but(leader);
    // If the board has given up already, its port is closed for a moment.
    let Ok(mut client) = Connection::open(cluster.ports[leader], Version::Mqtt5) else { return };
    wire::connect(Version::Mqtt5, "late", false, 10, &mut client.out);
    wait_until("the leader gives up", WAIT_MAX, || {
        let _ended = client.pump(TICK);
        witness.pump(TICK).is_err()
    });
    let _ended = client.pump(TICK);
    assert_eq!(client.packet(), None);
}

#[test]
fn a_qos_2_record_counts_once_across_a_killed_leader() {
    let mut cluster = Cluster::start();
    let mut record = Publish { pkid: 7, ..Publish::new("in/a", Qos::ExactlyOnce, "once", None) };
    let (leader, follower) = cluster.roles();
    let out = Subscriber::start(cluster.ports[follower], Version::Mqtt5, "out", "out/#", Qos::ExactlyOnce);
    let taken = Received::PubRec { id: 7, failed: None };
    cluster.exchange(leader, &|out| wire::publish(Version::Mqtt5, &record, out), &taken);
    cluster.boards[leader].kill();
    record.dup = true;
    cluster.exchange(follower, &|out| wire::publish(Version::Mqtt5, &record, out), &taken);
    cluster.exchange(
        follower,
        &|out| wire::acknowledge(Acknowledge::Rel, 7, out),
        &Received::PubComp { id: 7 },
    );
    // The id is free again.
    record.dup = false;
    cluster.exchange(follower, &|out| wire::publish(Version::Mqtt5, &record, out), &taken);
    let records = out.wait_for(2, WAIT_MAX, Duration::from_millis(200));
    assert_eq!(records.iter().map(|record| record.text()).collect::<Vec<_>>(), ["1 once", "2 once"]);
}

#[test]
fn a_connection_that_waited_at_a_frozen_standby_counts_nothing_twice() {
    let cluster = Cluster::start();
    let (leader, _) = cluster.client_at(|(leader, _)| leader);
    let standby = (leader + 1) % 3;
    let out = Subscriber::start(cluster.ports[leader], Version::Mqtt5, "out", "out/#", Qos::ExactlyOnce);
    let record = Publish { pkid: 7, ..Publish::new("in/a", Qos::ExactlyOnce, "once", None) };
    cluster.freeze(standby);
    // The connection stays open, so only its age shows that it is outdated.
    let mut outdated = Connection::open(cluster.ports[standby], Version::Mqtt5).unwrap();
    wire::connect(Version::Mqtt5, "client", false, 10, &mut outdated.out);
    wire::publish(Version::Mqtt5, &record, &mut outdated.out);
    assert!(outdated.pump(Duration::from_millis(300)).is_ok());
    let taken = Received::PubRec { id: 7, failed: None };
    cluster.exchange(leader, &|out| wire::publish(Version::Mqtt5, &record, out), &taken);
    cluster.exchange(
        leader,
        &|out| wire::acknowledge(Acknowledge::Rel, 7, out),
        &Received::PubComp { id: 7 },
    );
    cluster.boards[standby].thaw();
    assert!(answer(&mut outdated).is_err(), "the outdated connection is closed without CONNACK");
    let records = out.wait_for(1, WAIT_MAX, Duration::from_millis(200));
    assert_eq!(records.iter().map(|record| record.text()).collect::<Vec<_>>(), ["1 once"]);
}

#[test]
fn a_standby_that_stops_publishes_no_will_but_a_client_that_vanishes_does() {
    let mut cluster = Cluster::start();
    wait_for_equal_copies(&cluster.boards);
    let (leader, _) = cluster.client_at(|(leader, _)| leader);
    let stopping = (leader + 1) % 3;
    let staying = (leader + 2) % 3;
    let wills = Subscriber::start(cluster.ports[leader], Version::Mqtt5, "w", "will/#", Qos::ExactlyOnce);
    let _passed = cluster.client_with_will(stopping, b'a');
    cluster.boards[stopping].stop();
    let _returned = cluster.client_with_will(staying, b'a');
    drop(cluster.client_with_will(staying, b'b'));
    let records = wills.wait_for(1, WAIT_MAX, Duration::from_millis(200));
    assert_eq!(records.iter().map(|record| &record.topic).collect::<Vec<_>>(), ["will/b"]);
}

#[test]
fn a_client_that_leaves_a_frozen_standby_for_another_board_publishes_no_will() {
    let cluster = Cluster::start();
    wait_for_equal_copies(&cluster.boards);
    let (leader, _) = cluster.client_at(|(leader, _)| leader);
    let freezing = (leader + 1) % 3;
    let staying = (leader + 2) % 3;
    let wills = Subscriber::start(cluster.ports[leader], Version::Mqtt5, "w", "will/#", Qos::ExactlyOnce);
    let _passed = cluster.client_with_will(freezing, b'a');
    cluster.boards[freezing].freeze();
    let _returned = cluster.client_with_will(staying, b'a');
    drop(cluster.client_with_will(staying, b'b'));
    let records = wills.wait_for(1, WAIT_MAX, Duration::from_millis(200));
    assert_eq!(records.iter().map(|record| &record.topic).collect::<Vec<_>>(), ["will/b"]);
}

const TICK: Duration = Duration::from_millis(10);

struct Cluster {
    boards: Vec<Node>,
    ports: [u16; 3],
}

impl Cluster {
    fn start() -> Self {
        Self::start_with(MODULE)
    }

    fn start_with(module: &str) -> Self {
        let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        let mut boards = boards::new("counting", module, &places);
        let ports = [(); 3].map(|()| free_port());
        for (board, port) in boards.iter_mut().zip(ports) {
            // A spare stays one only until it replaces the lost board.
            let mut arguments = board.set_arguments::<&str>(&[]);
            let time = arguments.iter().position(|argument| argument == "--replace-after").unwrap() + 1;
            arguments[time] = "600".to_owned();
            board.set_arguments(&arguments);
            board.write_file("users", "");
            board.start_through(&["env", &format!("PORT={port}")]);
            board.start();
        }
        serving(&boards, None);
        Self { boards, ports }
    }

    /// The leader and one follower.
    fn roles(&self) -> (usize, usize) {
        let leader = serving(&self.boards, None);
        (leader, (leader + 1) % 3)
    }

    /// Connects a client with a persistent session to the chosen board, and returns its leader.
    fn client_at(&self, choose: fn((usize, usize)) -> usize) -> (usize, Connection) {
        let mut found = None;
        // On a busy machine the leadership may move at any time.
        wait_until("a client is served", WAIT_MAX, || {
            let roles = self.roles();
            let Ok((mut client, _)) = self.connect(choose(roles)) else { return false };
            // The answer waits until the session is stored.
            wire::subscribe(Version::Mqtt5, "news", Qos::AtLeastOnce, &mut client.out);
            if answer(&mut client).is_ok() && self.roles() == roles {
                found = Some((roles.0, client));
            }
            found.is_some()
        });
        found.unwrap()
    }

    /// Also returns whether the session was present.
    fn connect(&self, board: usize) -> Result<(Connection, bool), Gone> {
        let mut client = Connection::open(self.ports[board], Version::Mqtt5)?;
        wire::connect(Version::Mqtt5, "client", false, 10, &mut client.out);
        match answer(&mut client)? {
            Received::Connected { session_present, .. } => Ok((client, session_present)),
            other => panic!("{other:?}"),
        }
    }

    /// Connects a client whose id is this letter, and whose will has the topic `will/` and the letter.
    fn client_with_will(&self, board: usize, id: u8) -> Connection {
        let connect =
            [&b"\x10\x18\0\x04MQTT\x04\x0e\0\0\0\x01"[..], &[id], b"\0\x06will/", &[id], b"\0\x01x"];
        let mut found = None;
        wait_until("a client with a will is served", WAIT_MAX, || {
            let Ok(mut client) = Connection::open(self.ports[board], Version::Mqtt311) else { return false };
            client.out.extend_from_slice(&connect.concat());
            found = answer(&mut client).is_ok().then_some(client);
            found.is_some()
        });
        found.unwrap()
    }

    /// Sends one packet on a new connection, again if that breaks, and checks the answer.
    fn exchange(&self, board: usize, write: &dyn Fn(&mut bytes::BytesMut), expected: &Received) {
        wait_until("the packet is answered", WAIT_MAX, || {
            let Ok((mut client, _)) = self.connect(board) else { return false };
            write(&mut client.out);
            answer(&mut client).inspect(|answer| assert_eq!(answer, expected)).is_ok()
        });
    }

    fn freeze_all_but(&self, spared: usize) {
        (0..self.boards.len()).filter(|board| *board != spared).for_each(|board| self.freeze(board));
    }

    /// Returns when all threads of the board have stopped.
    fn freeze(&self, board: usize) {
        let board = &self.boards[board];
        board.freeze();
        wait_until("the board is suspended", WAIT_MAX, || {
            let threads = std::fs::read_dir(format!("/proc/{}/task", board.pid().unwrap())).unwrap();
            let mut states = threads.flatten().flat_map(|it| std::fs::read_to_string(it.path().join("stat")));
            states.all(|state| state.contains(") T "))
        });
    }

    fn says(&self, board: usize, command: &[&str], text: &str) -> bool {
        String::from_utf8_lossy(&self.boards[board].command(command).stdout).contains(text)
    }
}

fn answer(client: &mut Connection) -> Result<Received, Gone> {
    let mut answer = None;
    wait_until("the client is answered or closed", WAIT_MAX, || {
        let pumped = client.pump(TICK);
        answer = client.packet().map(Ok).or(pumped.err().map(Err));
        answer.is_some()
    });
    answer.unwrap()
}
