//! Retained wills outlast the node, and are published only for a client that stays away.

use super::*;

fn plug(hello: Hello<'_>) -> Hello<'_> {
    Hello { will: Some(("lwt", &[])), will_flags: QOS_1 | RETAIN, ..hello }
}

/// Connects a plug that says that it is online.
fn online(rig: &mut Rig, hello: Hello<'_>) -> usize {
    let client = rig.connect(plug(hello));
    rig.send(client, publish(RETAIN, 0, "lwt", "online"));
    client
}

fn restart(rig: &mut Rig) {
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(embassy_time::Instant::MAX)));
    rig.live();
    rig.crash();
}

fn power_cut(rig: &mut Rig) {
    rig.wait(10_100);
    rig.crash();
}

#[test]
fn the_will_of_a_client_that_never_returns_is_published_after_a_minute_and_once() {
    for (hello, end) in [
        (clean("plug"), restart as fn(&mut Rig)),
        (clean("plug"), power_cut),
        (persistent("plug"), restart),
        (persistent("plug"), power_cut),
    ] {
        let mut rig = Rig::new();
        online(&mut rig, hello);
        end(&mut rig);
        let watcher = rig.subscriber(clean("ha"), "lwt", 0);
        rig.wait(59_000);
        assert_eq!(rig.heard(watcher), ["lwt online retain"]);
        rig.wait(2_000);
        assert_eq!(rig.heard(watcher), ["lwt gone"]);
        assert_eq!((rig.status().absent, rig.status().troubles), (u64::from(!hello.is_clean), vec![]));
        rig.crash();
        let watcher = rig.subscriber(clean("ha"), "lwt", 0);
        rig.wait(120_000);
        assert_eq!(rig.heard(watcher), ["lwt gone retain"]);
    }
}

#[test]
fn a_restart_makes_no_device_blink() {
    for hello in [clean("plug"), persistent("plug")] {
        let mut rig = Rig::new();
        rig.subscriber(persistent("ha"), "lwt", 1);
        online(&mut rig, hello);
        restart(&mut rig);
        let watcher = rig.connect(persistent("ha"));
        rig.wait(30_000);
        rig.connect(plug(hello));
        rig.wait(600_000);
        assert_eq!(rig.heard(watcher), NOTHING);
    }
}

#[test]
fn the_will_of_an_old_client_id_does_not_overwrite_the_new_ones_online() {
    let mut rig = Rig::new();
    online(&mut rig, clean("mqttjs_1"));
    power_cut(&mut rig);
    // The rig gives each connection another IP address, so only the record shows that the device is back.
    online(&mut rig, clean("mqttjs_2"));
    let watcher = rig.subscriber(clean("ha"), "lwt", 0);
    rig.wait(120_000);
    assert_eq!(rig.heard(watcher), ["lwt online retain"]);
    assert_eq!(rig.status().clients.len(), 2);
}

#[test]
fn no_will_is_published_while_the_network_is_away() {
    let mut rig = Rig::new();
    online(&mut rig, clean("plug"));
    power_cut(&mut rig);
    rig.wait(3_600_000);
    rig.crash();
    rig.wait(3_600_000);
    let watcher = rig.subscriber(clean("ha"), "lwt", 0);
    rig.wait(59_000);
    assert_eq!(rig.heard(watcher), ["lwt online retain"]);
    rig.wait(2_000);
    assert_eq!(rig.heard(watcher), ["lwt gone"]);
}

#[test]
fn a_long_keep_alive_lengthens_the_wait_even_beyond_the_sessions_expiry() {
    let mut rig = Rig::with(|config| config.session_expiry = Duration::from_secs(5));
    online(&mut rig, Hello { keep_alive: 200, ..persistent("plug") });
    power_cut(&mut rig);
    let watcher = rig.subscriber(clean("ha"), "lwt", 0);
    rig.wait(299_000);
    assert_eq!(rig.heard(watcher), ["lwt online retain"]);
    rig.wait(2_000);
    assert_eq!(rig.heard(watcher), ["lwt gone"]);
}

#[test]
fn a_will_is_not_stored_once_its_client_has_left_or_if_it_is_not_retained() {
    let mut rig = Rig::new();
    let polite = online(&mut rig, clean("polite"));
    rig.connect(Hello { will_flags: QOS_1, ..plug(clean("unretained")) });
    rig.wait(10_100);
    rig.send(polite, DISCONNECT);
    power_cut(&mut rig);
    let watcher = rig.subscriber(clean("ha"), "lwt", 0);
    rig.wait(120_000);
    assert_eq!(rig.heard(watcher), ["lwt online retain"]);
}

#[test]
fn a_will_that_found_no_room_is_stored_at_its_clients_next_packet() {
    let mut rig = Rig::with_settings(1, WorkerLimits { epoch_bytes: 10_000, ..limits() }, MODULE, |_| ());
    let camera = rig.connect(clean("camera"));
    rig.send(camera, publish(QOS_1 | RETAIN, 1, "picture", &"x".repeat(15_000)));
    let client = rig.begin(plug(clean("plug")));
    rig.live();
    rig.send(client, PINGREQ);
    power_cut(&mut rig);
    let watcher = rig.subscriber(clean("ha"), "lwt", 0);
    rig.wait(61_000);
    assert_eq!(rig.heard(watcher), ["lwt gone"]);
}
