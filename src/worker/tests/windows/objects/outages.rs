//! Windows that wait through an outage: on every worker, in a replay, and at a bounded cost.

use std::sync::Arc;

use super::{ChargerNode, MINUTE};
use crate::tests::bench::{address, id_of};
use crate::tests::journal::replay_application;

/// The cost grows in proportion to their number, so a few meters are enough.
const METERS: u64 = 20;

#[test]
fn the_windows_of_all_workers_wait() {
    let mut node = ChargerNode::new();
    node.0.restart(3);
    node.0.live();
    let topics = [0, 1, 2].map(|worker| format!("in/{}", id_of(worker, 3)));
    for topic in &topics {
        node.0.publish(topic, "hours 0".to_owned());
    }
    node.0.live();

    node.0.cut();
    for topic in &topics {
        node.0.publish(topic, "hours 7".to_owned());
    }
    node.pass_minutes(70);
    node.0.reconnect();
    assert_eq!(node.wait(60), ["hour 2"; 3]);
}

#[test]
fn a_window_waits_while_the_node_refuses_records() {
    let mut node = ChargerNode::new();
    node.handle(&["hours 0"]);

    node.0.bench.workers[0].config.limits.messages_max = 0;
    node.pass_minutes(1);
    node.0.publish("in/x", "hours 7".to_owned());
    assert!(node.wait(70).is_empty());

    node.0.bench.workers[0].config.limits.messages_max = node.0.bench.limits.messages_max;
    assert_eq!(node.wait(60), ["hour 2"]);
}

#[test]
fn a_replay_waits_where_the_recorded_windows_have_waited() {
    let mut node = ChargerNode::new();
    node.handle(&["hours 0"]);
    node.0.cut();
    node.pass_minutes(70);
    node.handle(&["hours 7"]);
    node.0.reconnect();
    assert_eq!(node.wait(60), ["hour 2"]);

    // The node fires this window's timer before it is due, but after other calls.
    node.handle(&["hours 126"]);
    node.0.cut();
    node.pass_minutes(70);
    for _ in 0..3 {
        node.handle(&["bill"]);
        node.pass_minutes(3);
    }
    node.0.reconnect();
    assert_eq!(node.wait(4), ["bill 2", "bill 2", "bill 2", "hour 3"]);

    let bench = &mut node.0.bench;
    let (application, limits) = (Arc::clone(&bench.application), bench.limits.clone());
    let report = replay_application(0, bench, application, limits).unwrap();
    assert!(report.calls > 5);
    assert_eq!((report.results.count, report.states.count), (0, 0));
}

fn send_readings(node: &mut ChargerNode, minute: u32) {
    for meter in 0..METERS {
        node.0.bench.send(&address("test/charger", &meter.to_string()), format!("days {minute}").as_str());
        node.0.live();
    }
}

/// A node whose meters have each sent a reading in the last minute of a day.
fn before_midnight() -> ChargerNode {
    let mut node = ChargerNode::new();
    node.0.live();
    node.0.bench.pass_time(1439 * MINUTE);
    node.0.wait(MINUTE / 2);
    send_readings(&mut node, 1439);
    node
}

#[test]
fn waiting_windows_close_soon_after_the_outage_although_the_node_has_restarted() {
    for is_folded in [false, true] {
        let mut node = before_midnight();
        node.0.cut();
        node.pass_minutes(10);
        if is_folded {
            node.0.bench.fold();
        }
        node.0.restart(2);
        node.pass_minutes(10);
        let timers =
            |node: &mut ChargerNode| node.stored().iter().filter(|it| it.starts_with("timer")).count();
        assert_eq!(timers(&mut node) as u64, METERS);

        node.0.reconnect();
        assert_eq!(node.wait(4).len() as u64, METERS);
        assert_eq!(timers(&mut node), 0);
    }
}

/// Returns the calls and the logged bytes of an hour in which each meter either sends a reading every 15
/// minutes, or has a window that waits.
fn cost_of_an_hour(is_cut: bool) -> (u64, usize) {
    let mut node = before_midnight();
    if is_cut {
        node.0.cut();
    }

    let totals = |node: &ChargerNode| (node.0.bench.invocations(), node.0.bench.committed_bytes);
    let (calls_before, bytes_before) = totals(&node);
    for minute in (1440..1500).step_by(15) {
        if !is_cut {
            send_readings(&mut node, minute);
        }
        node.pass_minutes(15);
    }
    let (calls, bytes) = totals(&node);
    (calls - calls_before, bytes - bytes_before)
}

#[test]
fn waiting_costs_one_call_an_hour_and_less_than_the_readings() {
    let (waiting_calls, waiting_bytes) = cost_of_an_hour(true);
    let (reading_calls, reading_bytes) = cost_of_an_hour(false);
    assert_eq!(waiting_calls, METERS);
    assert!(waiting_calls < reading_calls);
    assert!(waiting_bytes < reading_bytes, "{waiting_bytes} and {reading_bytes} bytes");
}
