//! After a start, timers wait for the persistent sessions that were connected.

use fogfun_core::value::message::Headers;

use super::*;

/// A rig whose function says `silent` when an id has had no record for a second. It hears the text `live`
/// as `queued` if the record is.
fn watching(workers: usize) -> Rig {
    let mut rig = Rig::with_settings(workers, limits(), MODULE, |_| ());
    let ear = rig.ear.clone();
    let watch = module(move |context, text| {
        let is_queued = context.headers().is_some_and(Headers::is_queued);
        ear.hear(context, if text == "live" && is_queued { "queued" } else { text });
        if text == "silent" {
            return Ok(());
        }
        let own = context.self_address().clone();
        context.send_after_with_token(Duration::from_secs(1), own, "silent", "watch")
    });
    let specification = rig.bench.application.specification.clone();
    rig.bench.application = Arc::new(Application::link(watch, specification).unwrap());
    rig.crash();
    rig
}

/// Connects the device, and returns its socket after its first record.
fn device(rig: &mut Rig, hello: Hello<'_>) -> usize {
    let client = rig.connect(hello);
    rig.send(client, publish(QOS_1, 1, "in/x", "reading"));
    rig.live();
    assert_eq!(rig.ear.take(), ["x reading"]);
    client
}

fn crash_for_a_minute(rig: &mut Rig) {
    rig.bench.now += embassy_time::Duration::from_secs(60);
    rig.crash();
}

fn is_waiting(rig: &mut Rig) -> bool {
    rig.bench.statuses().iter().any(|status| status.timers_wait_for.is_some())
}

#[test]
fn a_device_that_returns_with_a_record_cancels_its_timer() {
    for workers in [1, 3] {
        let mut rig = watching(workers);
        device(&mut rig, persistent("sensor"));
        crash_for_a_minute(&mut rig);
        rig.wait(10_000);
        let awaited = rig.bench.status(0).timers_wait_for.unwrap();
        assert!(awaited.contains("clients that were connected"), "{awaited}");
        device(&mut rig, persistent("sensor"));
        rig.wait(300);
        assert!(!is_waiting(&mut rig));
        assert_eq!(rig.ear.take(), NOTHING);
    }
}

#[test]
fn a_device_is_awaited_after_a_clean_stop_and_a_second_start() {
    let mut rig = watching(1);
    device(&mut rig, persistent("sensor"));
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(rig.bench.now)));
    rig.live();
    for _ in 0..2 {
        crash_for_a_minute(&mut rig);
        rig.wait(20_000);
        assert_eq!(rig.ear.take(), NOTHING);
    }
}

#[test]
fn a_device_that_is_gone_delays_only_one_start() {
    let mut rig = watching(1);
    device(&mut rig, persistent("sensor"));
    crash_for_a_minute(&mut rig);
    rig.wait(29_000);
    assert_eq!(rig.ear.take(), NOTHING);
    rig.wait(20_000);
    assert_eq!(rig.ear.take(), ["x silent"]);
    assert_eq!(rig.bench.events_of("catch-up-incomplete").len(), 1);
    crash_for_a_minute(&mut rig);
    rig.wait(1);
    assert!(!is_waiting(&mut rig));
}

#[test]
fn a_device_that_returns_with_a_clean_session_is_awaited_no_longer() {
    let mut rig = watching(1);
    device(&mut rig, persistent("sensor"));
    crash_for_a_minute(&mut rig);
    rig.wait(1_000);
    assert!(is_waiting(&mut rig));

    rig.connect(clean("sensor"));
    rig.wait(300);
    assert!(!is_waiting(&mut rig));
}

#[test]
fn a_clean_session_is_not_awaited() {
    let mut rig = watching(1);
    device(&mut rig, clean("sensor"));
    crash_for_a_minute(&mut rig);
    rig.wait(1);
    assert_eq!(rig.ear.take(), ["x silent"]);
}

#[test]
fn a_distant_device_may_send_its_whole_queue_and_a_steady_one_ends_the_wait() {
    for (round_trip_ms, pause_ms, is_still_waiting) in [(80, 80, true), (1, 100, false)] {
        let mut rig = watching(1);
        device(&mut rig, persistent("sensor"));
        crash_for_a_minute(&mut rig);
        let client = rig.connect(persistent("sensor"));
        rig.wait(round_trip_ms);
        for id in 1..20 {
            rig.send(client, publish(QOS_1, id, "in/x", "reading"));
            rig.wait(pause_ms);
        }
        assert_eq!(is_waiting(&mut rig), is_still_waiting);
    }
}

#[test]
fn a_client_that_has_published_to_no_ingress_is_not_awaited() {
    let mut rig = watching(1);
    let dashboard = rig.connect(persistent("dashboard"));
    rig.send(dashboard, publish(QOS_1, 1, "elsewhere", "online"));
    device(&mut rig, clean("sensor"));
    crash_for_a_minute(&mut rig);
    rig.wait(1);
    assert_eq!(rig.ear.take(), ["x silent"]);
}

#[test]
fn steady_traffic_ends_the_wait_and_full_windows_do_not() {
    for (records, pause_ms, is_still_waiting) in [(1, 100, false), (1, 20, false), (10, 100, true)] {
        let mut rig = watching(1);
        device(&mut rig, persistent("sensor"));
        crash_for_a_minute(&mut rig);
        let client = rig.connect(persistent("sensor"));
        for _ in 0..2_500 / pause_ms {
            rig.wait(pause_ms);
            for id in 1..=records {
                rig.send(client, publish(QOS_1, id, "in/x", "reading"));
            }
        }
        assert_eq!(is_waiting(&mut rig), is_still_waiting, "{records} records each {pause_ms} ms");
    }
}

#[test]
fn records_are_queued_until_their_client_pauses_and_only_their_timers_are_held() {
    let mut rig = watching(3);
    device(&mut rig, persistent("gone"));
    device(&mut rig, persistent("sensor"));
    crash_for_a_minute(&mut rig);
    let client = rig.connect(persistent("sensor"));
    rig.send(client, publish(QOS_1, 1, "in/x", "live"));
    rig.wait(300);
    rig.send(client, publish(QOS_1, 2, "in/y", "live"));
    rig.wait(1_100);
    assert_eq!(rig.ear.take(), ["x queued", "y live", "y silent"]);
}

#[test]
fn after_a_freeze_a_connected_device_may_send_its_whole_queue() {
    let mut rig = watching(1);
    let client = device(&mut rig, clean("sensor"));
    rig.bench.pass_time(Duration::from_secs(5));
    for id in 1..50 {
        rig.wait(10);
        rig.send(client, publish(QOS_1, id, "in/y", "reading"));
    }
    rig.send(client, publish(QOS_1, 50, "in/x", "reading"));
    rig.wait(400);
    assert!(!is_waiting(&mut rig));
    assert!(rig.ear.take().iter().all(|text| text.ends_with("reading")));
}

#[test]
fn a_record_that_has_waited_in_its_socket_is_queued_after_a_long_freeze() {
    for (frozen_s, flags, first) in [(40, 0, "x queued"), (40, QOS_1, "x queued"), (3, QOS_1, "x live")] {
        let mut rig = watching(1);
        let client = device(&mut rig, clean("sensor"));
        rig.bench.now += embassy_time::Duration::from_secs(frozen_s);
        for id in [2, 3] {
            rig.send(client, publish(flags, id, "in/x", "live"));
            rig.wait(300);
        }
        assert_eq!(rig.ear.take(), [first, "x live"]);
    }
}

#[test]
fn a_device_that_has_given_a_frozen_node_up_returns_with_queued_records() {
    let mut rig = watching(1);
    let client = device(&mut rig, persistent("sensor"));
    rig.bench.now += embassy_time::Duration::from_secs(40);
    rig.send(client, publish(QOS_1, 2, "in/y", "live"));
    rig.hang_up(client);
    rig.wait(5_000);
    let client = rig.connect(persistent("sensor"));
    rig.send(client, publish(QOS_1, 3, "in/x", "live"));
    rig.live();
    assert_eq!(rig.ear.take(), ["y queued", "x queued"]);
}
