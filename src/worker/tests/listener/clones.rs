//! Two boards that run as one site. The heads of the listener's `hub/probe.rs` and
//! `sessions/interrupted_records.rs` list these schedules.

use fogfun_core::state::key::KeyKind;
use fogfun_mqtt::codec::message_id_of;
use fogfun_mqtt::fake_broker::BrokerSettings;

use super::sites::{NORTH, hub};
use super::stored::stored;
use super::*;
use crate::tests::bench::address;
use crate::tests::linked::{self, Linked};

const PROBE: &str = "PUBREL 65535";

fn user_property(name: &str, value: &str) -> Vec<u8> {
    [vec![0x26], text(name), text(value)].concat()
}

/// A result of a site, which differs from the others of its topic only in its message id.
fn result(packet_id: u16, topic: &str, message_id: &str) -> Vec<u8> {
    publish_5(QOS_2, packet_id, topic, &user_property("fogfun-message-id", message_id), "sold")
}

fn message_ids(board: &str, count: u16) -> String {
    Vec::from_iter((0..count).map(|number| format!("{board}{number}"))).join(" ")
}

impl Rig {
    /// Sends results with the packet ids from 1 on. Returns how many of them the hub has taken as new.
    fn sell(&mut self, client: usize, message_ids: &str) -> u64 {
        let before = self.status().received;
        for (message_id, packet_id) in message_ids.split(' ').zip(1..) {
            self.send(client, result(packet_id, "in/a", message_id));
            assert_eq!(self.hears(client), [format!("PUBREC {packet_id}")]);
        }
        self.status().received - before
    }

    /// Like `sell`, on a connection that ends before any PUBREL.
    fn sell_and_vanish(&mut self, message_ids: &str) -> u64 {
        let client = self.connect(NORTH.v5());
        let taken = self.sell(client, message_ids);
        self.hang_up(client);
        taken
    }

    fn release(&mut self, client: usize, count: u16) {
        for packet_id in 1..=count {
            self.send(client, ack(PUBREL, packet_id));
        }
        assert_eq!(self.hears(client).len(), usize::from(count));
    }

    /// Connects with a run id, unless that is `-`.
    fn connect_run(&mut self, run_id: &str) -> usize {
        let properties = if run_id == "-" { Vec::new() } else { user_property("fogfun-run-id", run_id) };
        self.connect(Hello { properties: &properties, ..NORTH.v5() })
    }

    fn visit_with_new_card(&mut self) {
        let client = self.connect(Hello { is_clean: true, ..NORTH }.v5());
        self.hang_up(client);
    }
}

#[test]
fn records_in_flight_count_once_whatever_a_clone_does_with_the_session() {
    for deed in ["starts clean", "frees the ids", "uses the ids", "has the same records", "stays long"] {
        for has_crashes in [false, true] {
            let mut rig = hub("north");
            assert_eq!(rig.sell_and_vanish("a b"), 2);
            if has_crashes {
                rig.crash_with("north");
            }
            let clone = rig.connect(Hello { is_clean: deed == "starts clean", ..NORTH }.v5());
            match deed {
                "frees the ids" => rig.release(clone, 2),
                "uses the ids" => assert_eq!(rig.sell(clone, "x y"), 2),
                "has the same records" => {
                    assert_eq!(rig.sell(clone, "a b"), 0);
                    rig.release(clone, 2);
                }
                "stays long" => rig.wait(100_000),
                _ => {}
            }
            rig.hang_up(clone);
            if has_crashes {
                rig.crash_with("north");
            }
            assert_eq!(rig.sell_and_vanish("a b c"), 1, "the clone {deed}; crashes: {has_crashes}");
        }
    }
}

#[test]
fn two_boards_that_take_turns_with_full_windows_repeat_nothing() {
    let mut rig = hub("north");
    let window = rig.bench.application.listener.as_ref().unwrap().receive_maximum;
    let ids = |board| message_ids(board, window);
    let taken = ["a", "b", "a", "b", "a"].map(|board| rig.sell_and_vanish(&ids(board)));
    assert_eq!(taken, [window.into(), window.into(), 0, 0, 0]);
    rig.sell_and_vanish(&ids("c"));
    rig.visit_with_new_card();
    assert_eq!(stored(&mut rig, KeyKind::Held)[0].1.len(), 2 * 8 * usize::from(window));
    assert_eq!(rig.sell_and_vanish(&ids("a")), 0, "the records of `b` have made room");
}

#[test]
fn an_old_image_of_the_card_may_use_message_ids_again() {
    let mut rig = hub("north");
    rig.sell_and_vanish("7 8");
    rig.visit_with_new_card();
    assert_eq!(rig.sell_and_vanish("6 7 8"), 3);
}

#[test]
fn a_run_that_has_sent_a_new_record_repeats_none_after_it_reconnects() {
    let mut rig = hub("north");
    for (run_id, message_id) in [("a", "7"), ("b", "6"), ("b", "7")] {
        let client = rig.connect_run(run_id);
        assert_eq!(rig.sell(client, message_id), 1);
        rig.hang_up(client);
    }
}

#[test]
fn a_fingerprint_that_is_forgotten_repeats_only_its_own_record() {
    let mut rig = hub("north");
    let window = rig.bench.application.listener.as_ref().unwrap().receive_maximum;
    for ids in [message_ids("a", window), message_ids("b", window), message_ids("c", 1)] {
        rig.sell_and_vanish(&ids);
    }
    assert_eq!(rig.sell_and_vanish(&message_ids("a", window)), 1);
}

#[test]
fn a_refused_record_among_the_resent_ones_repeats_no_other() {
    let mut rig = hub("north");
    for _ in 0..2 {
        let north = rig.connect(NORTH.v5());
        rig.send(north, [result(1, "door/a", "a"), result(2, "in/a", "b")].concat());
        assert_eq!(rig.hears(north), ["PUBREC 1 0x90", "PUBREC 2"]);
        rig.hang_up(north);
        rig.visit_with_new_card();
    }
    assert_eq!(rig.status().repeats, 1);
}

#[test]
fn a_record_without_a_message_id_is_new_after_a_clean_start() {
    let mut rig = hub("north");
    for _ in 0..2 {
        let north = rig.connect(Hello { is_clean: true, ..NORTH }.v5());
        rig.send(north, publish_5(QOS_2, 1, "in/a", &[], "sold"));
        rig.live();
        rig.hang_up(north);
    }
    assert_eq!(rig.status().received, 2);
}

#[test]
fn an_interrupted_record_has_these_bytes() {
    let mut rig = hub("north");
    rig.sell_and_vanish("a");
    rig.connect(NORTH.v5());
    rig.wait(11_000);
    let held = stored(&mut rig, KeyKind::Held).into_iter();
    let held = held.map(|(key, value)| format!("{} {}", hex::encode(key), hex::encode(value)));
    assert_eq!(
        Vec::from_iter(held),
        [
            "00001200000000000000010000 31110accfba4c206",
            "00001200000000000000010001 31110accfba4c206b8a3c473fbe85a47"
        ]
    );
}

#[test]
fn a_second_board_is_refused_while_the_first_answers_and_gets_no_record() {
    let mut rig = hub("north");
    let first = rig.connect(NORTH);
    for _ in 0..2 {
        let second = rig.begin(Hello { is_clean: true, ..NORTH }.v5());
        assert_eq!(rig.hears(first), [PROBE]);
        rig.send(first, ack(PUBCOMP, 65_535));
        assert_eq!(rig.hears(second), ["CONNACK 0x85", "closed"]);
        rig.wait(6_000);
    }
    let rival = rig.declared().rival.unwrap();
    assert_eq!((rival.last_refused_ms - rival.first_refused_ms, &*rival.holder_address), (6_000, "10.0.0.0"));
    rig.send_north("1");
    assert_eq!(rig.drain(first), ["1"]);
}

#[test]
fn a_site_that_has_lost_its_connection_gets_its_session_and_is_no_rival() {
    for (is_reset, wait_ms) in [(true, 200), (false, 3_200)] {
        let mut rig = hub("north");
        let old = rig.connect(NORTH);
        let new = rig.begin(NORTH);
        // These bytes have been under way since before the probe.
        rig.send(old, PINGREQ);
        assert_eq!(rig.hears(new), NOTHING);
        if is_reset {
            rig.hang_up(old);
        }
        rig.wait(wait_ms);
        assert_eq!((rig.hears(new), rig.declared().rival), (vec!["CONNACK present".to_owned()], None));
    }
}

#[test]
fn a_late_answer_shows_that_two_boards_have_had_the_session() {
    for is_alive in [true, false] {
        let mut rig = hub("north");
        let slow = rig.connect(NORTH);
        let second = rig.begin(NORTH);
        rig.wait(3_200);
        assert_eq!(rig.hears(second), ["CONNACK present"]);
        rig.send(slow, publish(QOS_1, 1, "in/a", "late"));
        assert_eq!(rig.hears(slow), [PROBE]);
        if is_alive {
            rig.send(slow, ack(PUBCOMP, 65_535));
        } else {
            rig.wait(21_000);
        }
        assert_eq!((rig.hears(slow), rig.status().received), (vec!["closed".to_owned()], 0));
        assert_eq!(rig.declared().rival.is_some_and(|rival| rival.taken_ms.is_some()), is_alive);
    }
}

#[test]
fn a_refused_board_that_gets_the_session_later_is_known_by_its_address() {
    let mut rig = hub("north");
    let first = rig.connect(NORTH);
    let knock = |rig: &mut Rig| {
        let second = rig.sockets.len();
        rig.sockets.push(Socket::default());
        let connection = ConnectionNumber(second as u64);
        let reached = rig.bench.now;
        rig.input(ListenerInput::Opened {
            connection,
            peer: ([10, 0, 1, 1], 1_000).into(),
            reached,
            route: ClientRoute::Direct,
        });
        rig.send(second, NORTH.encode());
        rig.live();
    };
    for _ in 0..2 {
        knock(&mut rig);
        rig.send(first, ack(PUBCOMP, 65_535));
        rig.wait(6_000);
    }
    assert_eq!(rig.declared().rival.unwrap().taken_ms, None);
    rig.hang_up(first);
    knock(&mut rig);
    assert!(rig.declared().rival.unwrap().taken_ms.is_some());
}

#[test]
fn only_a_run_that_returns_after_another_shows_two_boards() {
    for (run_ids, rival) in [
        ("a a b b c", None),
        ("- a - -", None),
        ("a b a", Some("10.0.0.1")),
        ("a - a", None),
        ("a b - a", Some("10.0.0.1")),
        ("a b c c a a", Some("10.0.0.3")),
        // The hub remembers eight runs.
        ("a b c d e f g h a", Some("10.0.0.7")),
        ("a b c d e f g h i a", None),
    ] {
        let mut rig = hub("north");
        for run_id in run_ids.split(' ') {
            let client = rig.connect_run(run_id);
            rig.hang_up(client);
            rig.wait(60_000);
        }
        let taken = rig.declared().rival.filter(|rival| rival.has_taken(rig.bench.now.as_millis()));
        assert_eq!(taken.map(|rival| rival.address).as_deref(), rival, "{run_ids}");
    }
}

#[test]
fn the_bad_link_of_one_run_takes_no_room_among_the_interrupted_records() {
    let mut rig = hub("north");
    for (run_id, message_id) in [("a", "1"), ("b", "2"), ("b", "3"), ("b", "4")] {
        let client = rig.connect_run(run_id);
        rig.sell(client, message_id);
        rig.hang_up(client);
    }
    assert_eq!(stored(&mut rig, KeyKind::Held)[0].1.len(), 8);
    let first = rig.connect_run("a");
    assert_eq!(rig.sell(first, "1"), 0);
}

#[test]
fn two_copies_of_a_site_give_their_new_results_different_ids() {
    let first_id = |report: bool, seed: u64| {
        let yaml = format!(
            "kind: fogfun.http.v1/ingress\nspec: {{id: test/in, port: 8090}}\n---\n\
             kind: fogfun.mqtt.v1/broker\nspec: {{name: hub, address: 'mqtt://hub', report: {report}}}\n---\n\
             kind: fogfun.mqtt.v1/egress\nspec: {{id: test/out, broker: hub, topic: up, format: text}}"
        );
        let function = module(|context, text| context.egress(&OUT, text));
        let mut bench = Bench::with_application(1, limits(), linked::application(&yaml, function));
        bench.seed = seed;
        bench.restart(1);
        let mut site = Linked::at(BrokerSettings::default(), bench);
        site.bench.send(&address("test/a", "a"), "sold");
        site.live();
        message_id_of(&site.heard[0]).unwrap().to_owned()
    };
    assert_ne!(first_id(true, 2), first_id(true, 3));
    assert_ne!(first_id(false, 2), first_id(false, 3));
}
