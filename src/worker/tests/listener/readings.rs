//! Readings that wait for a late commit in the queues of the listener's clients.

use super::*;

/// A board with late commits whose egress is a sensor, and the client that publishes to its function.
fn house(workers: usize) -> (Rig, usize) {
    let yaml = MODULE.replace("qos: 1", "qos: 2, homeAssistant: {component: sensor, unit: W}");
    let limits = WorkerLimits { memory_bytes: 64 << 20, epoch_bytes: 16 << 20, ..limits() };
    let mut rig = Rig::unstarted(workers, limits, &yaml, |_| ());
    rig.bench.commit_late();
    rig.open_listener();

    let plug = rig.connect(clean("plug"));
    rig.send(plug, publish(0, 0, "in/a", "0"));
    rig.wait(60_000);
    (rig, plug)
}

/// Subscribes to the sensor, and acknowledges its retained value.
fn subscriber(rig: &mut Rig, hello: Hello<'_>, qos: u8) -> usize {
    let client = rig.subscriber(hello, "out/#", qos);
    assert_eq!(rig.hears(client).len(), 1);
    let acknowledgements: &[u8] = [&[][..], &[PUBACK], &[PUBREC, PUBCOMP]][usize::from(qos)];
    for kind in acknowledgements {
        rig.send(client, ack(*kind, 1));
        rig.hears(client);
    }
    rig.wait(60_000);
    client
}

fn payloads(packets: Vec<String>) -> Vec<String> {
    packets.iter().map(|packet| packet.split(' ').nth(1).unwrap().to_owned()).collect()
}

#[test]
fn a_reading_waits_for_a_late_commit_and_leaves_only_after_it() {
    for (hello, qos) in [(clean("reader"), 0), (clean("reader"), 2), (persistent("reader"), 2)] {
        for workers in [1, 4] {
            let (mut rig, plug) = house(workers);
            let reader = subscriber(&mut rig, hello, qos);
            rig.send(plug, publish(0, 0, "in/a", "1"));

            assert!(rig.bench.is_deferrable(), "QoS {qos}, {workers} workers");
            assert_eq!(rig.heard(reader), NOTHING);
            assert_eq!(payloads(rig.hears(reader)), ["1"]);
        }
    }
}

#[test]
fn a_crash_loses_a_waiting_reading_with_all_its_effects() {
    let (mut rig, plug) = house(1);
    rig.send(plug, publish(0, 0, "in/a", "1"));
    assert!(rig.bench.is_deferrable());
    rig.crash();

    let reader = rig.subscriber(clean("reader"), "out/#", 0);
    assert_eq!(payloads(rig.hears(reader)), ["0"]);
}

#[test]
fn a_record_with_qos_1_or_2_is_committed_at_once_with_its_reading() {
    for flags in [QOS_1, QOS_2] {
        for workers in [1, 4] {
            let (mut rig, plug) = house(workers);
            rig.send(plug, publish(flags, 1, "in/a", "1"));
            assert!(!rig.bench.is_deferrable());
        }
    }
}

#[test]
fn a_record_with_qos_0_between_clients_passes_the_waiting_readings() {
    for (hello, qos) in [(clean("reader"), 0), (persistent("reader"), 2)] {
        let (mut rig, plug) = house(1);
        let reader = subscriber(&mut rig, hello, qos);
        rig.send(plug, publish(0, 0, "in/a", "1"));
        assert!(rig.bench.is_deferrable());

        rig.send(plug, publish(0, 0, "out/button", "pressed"));
        assert_eq!(payloads(rig.heard(reader)), ["pressed"]);
    }
}

#[test]
fn a_new_subscriber_does_not_wait_for_a_late_retained_value() {
    let (mut rig, plug) = house(1);
    let reader = rig.connect(clean("reader"));
    rig.send(plug, publish(0, 0, "in/a", "1"));
    assert!(rig.bench.is_deferrable());

    rig.send(reader, subscribe(&[("out/#", 0)]));
    assert!(!rig.bench.is_deferrable());
}

#[test]
fn a_subscribers_window_of_readings_ends_the_wait() {
    let (mut rig, plug) = house(1);
    subscriber(&mut rig, persistent("reader"), 2);
    for number in 1..=20 {
        assert!(rig.bench.is_deferrable(), "before reading {number}");
        rig.send(plug, publish(0, 0, "in/a", &number.to_string()));
    }
    assert!(!rig.bench.is_deferrable());

    // The subscriber acknowledges nothing, so its window stays full of committed records.
    rig.live();
    rig.send(plug, publish(0, 0, "in/a", "21"));
    assert!(rig.bench.is_deferrable());
}

#[test]
fn readings_that_pause_the_publishers_end_the_wait() {
    let (mut rig, plug) = house(1);
    subscriber(&mut rig, clean("reader"), 0);
    let large = "1".repeat(50_000);
    let mut sent = 0;
    while rig.bench.is_deferrable() {
        assert!(!rig.sockets[plug].is_paused && sent < 30, "after {sent} readings");
        rig.send(plug, publish(0, 0, "in/a", &large));
        rig.bench.settle();
        sent += 1;
    }
    assert_eq!(sent, ListenerConfig::default().packet_bytes_max.div_ceil(large.len()));
}
