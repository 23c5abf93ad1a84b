//! Connections that arrive after their client has given them up, and connections that a standby ends.

use embassy_time::Instant;

use super::*;

fn meter() -> Hello<'static> {
    Hello { will: Some(("will", &[])), ..persistent("meter") }
}

/// Returns the time now, and lets `ms` pass.
fn before(rig: &mut Rig, ms: u64) -> Instant {
    let now = rig.bench.now;
    rig.wait(ms);
    now
}

/// Passes a connection on that is still open.
fn arrives(rig: &mut Rig, reached: Instant, hello: Hello<'_>, packets: &[u8]) -> usize {
    let client = rig.open_since(reached);
    rig.send(client, [&hello.encode()[..], packets].concat());
    client
}

/// Finishes the handshake of one record with QoS 2.
fn publishes_once(rig: &mut Rig, client: usize) {
    rig.send(client, publish(QOS_2 | DUP, 1, "in/a", "once"));
    assert_eq!(rig.hears(client), ["PUBREC 1"]);
    rig.send(client, ack(PUBREL, 1));
    assert_eq!(rig.hears(client), ["PUBCOMP 1"]);
}

fn interrupt(rig: &mut Rig, client: usize) {
    rig.input(ListenerInput::Interrupted { connection: ConnectionNumber(client as u64) });
}

#[test]
fn an_outdated_connection_counts_nothing_twice_and_leaves_no_will() {
    for hello in [meter(), Hello { is_clean: true, ..meter() }] {
        let mut rig = Rig::new();
        let watcher = rig.subscriber(clean("watcher"), "will", 0);
        let reached = before(&mut rig, 1_000);
        let living = rig.connect(hello);
        publishes_once(&mut rig, living);
        let outdated = arrives(&mut rig, reached, hello, &publish(QOS_2, 1, "in/a", "once"));
        rig.wait(60_000);
        assert_eq!(rig.heard(outdated), ["closed"]);
        assert_eq!([rig.heard(living), rig.heard(watcher)], [NOTHING, NOTHING]);
        assert_eq!(rig.ear.take(), ["a once"]);
        assert!(rig.trouble("connection-outdated").contains("`meter`"));
    }
}

#[test]
fn an_outdated_clean_start_leaves_the_queue_alone_even_after_a_takeover() {
    let mut rig = Rig::new();
    let reached = before(&mut rig, 1_000);
    rig.subscriber(persistent("s"), "t", 1);
    rig.publish("t", "queued", 0);
    rig.crash();
    let outdated = arrives(&mut rig, reached, clean("s"), &[]);
    rig.wait(1_000);
    assert_eq!(rig.heard(outdated), ["closed"]);
    let living = rig.connect(persistent("s"));
    assert_eq!(rig.drain(living), ["queued"]);
}

#[test]
fn a_connection_is_outdated_even_if_the_later_session_has_ended() {
    let mut rig = Rig::new();
    let watcher = rig.subscriber(clean("watcher"), "will", 0);
    let hello = Hello { is_clean: true, ..meter() };
    let reached = before(&mut rig, 1_000);
    let living = rig.connect(hello);
    publishes_once(&mut rig, living);
    rig.send(living, DISCONNECT);
    let outdated = arrives(&mut rig, reached, hello, &publish(QOS_2, 1, "in/a", "once"));
    rig.hang_up(outdated);
    rig.wait(60_000);
    assert_eq!(rig.ear.take(), ["a once"]);
    assert_eq!(rig.heard(watcher), NOTHING);
}

#[test]
fn records_with_qos_0_of_an_outdated_connection_are_heard_but_not_retained() {
    let mut rig = Rig::new();
    let reached = before(&mut rig, 1_000);
    let living = rig.connect(meter());
    rig.send(living, publish(RETAIN, 0, "in/a", "new"));
    rig.live();
    let packets = [publish(QOS_1, 1, "in/a", "repeated"), publish(RETAIN, 0, "in/a", "old")].concat();
    let outdated = arrives(&mut rig, reached, meter(), &packets);
    assert_eq!(rig.hears(outdated), ["closed"]);
    assert_eq!(rig.ear.take(), ["a new", "a old"]);
    assert_eq!((rig.heard(living).len(), rig.status().connected), (0, 1));
    let subscriber = rig.subscriber(clean("s"), "in/a", 0);
    assert_eq!(rig.drain(subscriber), ["new"]);
}

#[test]
fn if_the_times_do_not_decide_a_closed_connection_is_outdated_and_an_open_one_takes_over() {
    let mut rig = Rig::new();
    let reached = before(&mut rig, 5);
    let living = rig.connect(meter());
    publishes_once(&mut rig, living);
    rig.wait(1_000);
    let packets = [publish(QOS_2, 1, "in/a", "once"), publish(0, 0, "in/a", "heard")].concat();
    let closed = arrives(&mut rig, reached, meter(), &packets);
    rig.wait(100);
    rig.hang_up(closed);
    rig.wait(1_000);
    assert_eq!(rig.ear.take(), ["a once", "a heard"]);
    assert_eq!(rig.heard(living), NOTHING);
    let open = arrives(&mut rig, reached, meter(), &[]);
    rig.wait(1_000);
    assert_eq!([rig.heard(living), rig.heard(open)], [["closed"], ["CONNACK present"]]);
}

#[test]
fn a_connection_that_is_overtaken_while_it_is_held_is_outdated() {
    let mut rig = Rig::new();
    let reached = before(&mut rig, 5);
    rig.connect(meter());
    rig.wait(100);
    let held = arrives(&mut rig, reached, meter(), &[]);
    let living = rig.connect(meter());
    rig.wait(1_000);
    assert_eq!((rig.heard(held), rig.heard(living).len()), (vec!["closed".to_owned()], 0));
}

#[test]
fn connections_that_waited_together_count_once_and_leave_no_will_in_either_order() {
    for is_living_first in [true, false] {
        let mut rig = Rig::new();
        let watcher = rig.subscriber(clean("watcher"), "will", 0);
        let times = [before(&mut rig, 2_000), before(&mut rig, 2_000)];
        let record = publish(QOS_2, 1, "in/a", "once");
        let first = is_living_first.then(|| arrives(&mut rig, times[1], meter(), &record));
        let given_up = arrives(&mut rig, times[0], meter(), &record);
        rig.hang_up(given_up);
        rig.wait(1_000);
        let living = first.unwrap_or_else(|| arrives(&mut rig, times[1], meter(), &record));
        rig.wait(60_000);
        assert_eq!(rig.heard(living).last().unwrap(), "PUBREC 1");
        assert_eq!(rig.ear.take(), ["a once"]);
        assert_eq!(rig.heard(watcher), NOTHING);
    }
}

#[test]
fn a_client_whose_standby_stops_leaves_its_will_only_if_it_does_not_return() {
    for (is_clean, keep_alive) in [(true, 0), (false, 2), (true, 600)] {
        for returns in [true, false] {
            let mut rig = Rig::new();
            let watcher = rig.subscriber(clean("watcher"), "will", 0);
            let client = rig.connect(Hello { is_clean, keep_alive, ..meter() });
            interrupt(&mut rig, client);
            rig.wait(29_000);
            assert_eq!(rig.heard(watcher), NOTHING);
            if returns {
                rig.connect(Hello { is_clean, ..meter() });
            }
            rig.wait(2_000);
            assert_eq!(rig.heard(watcher).len(), usize::from(!returns));
            assert_eq!(rig.status().troubles, []);
        }
    }
}

#[test]
fn a_client_without_a_will_is_absent_as_soon_as_its_standby_stops() {
    let mut rig = Rig::new();
    let client = rig.connect(persistent("a"));
    interrupt(&mut rig, client);
    assert_eq!((rig.status().connected, rig.status().absent), (0, 1));
}
