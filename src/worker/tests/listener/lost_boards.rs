//! What subscribers see of a device's will when the board through which it is connected fails.
//!
//! The first tests are the rows of the table in docs/internals/protocols/listener.md. Each runs through
//! all [`LOSSES`].

use std::net::Ipv4Addr;

use ClientRoute::Direct;

use super::*;

/// One way in which a board loses its devices, as the listener sees it.
struct Loss {
    name: &'static str,
    /// The routes of a device before and after the loss.
    old: ClientRoute,
    new: ClientRoute,
    /// What becomes of the old connection at the loss, and after the device has returned.
    at_once: Fate,
    later: Fate,
}

#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Silent,
    Interrupted,
    /// The standby wakes up, and passes on a ping that had waited there.
    Thawed,
    /// As `Thawed`, but the device's close follows.
    ThawedAndClosed,
    /// The active board ends, and with it all connections.
    LeaderCrashes,
    LeaderStops,
}

const ATTIC: ClientRoute = ClientRoute::Standby(1);
const ATTIC_AGAIN: ClientRoute = ClientRoute::Standby(2);
const CELLAR: ClientRoute = ClientRoute::Standby(3);

#[rustfmt::skip]
const LOSSES: [Loss; 14] = {
    use Fate::*;
    [
        loss("a standby loses its power", ATTIC, Silent, CELLAR, Silent),
        loss("a standby gives the address to the active board", ATTIC, Silent, Direct, Silent),
        loss("a standby loses its power, and boots", ATTIC, Silent, CELLAR, Interrupted),
        loss("a standby boots before its device returns", ATTIC, Silent, ATTIC_AGAIN, Interrupted),
        loss("a standby is cut off, and its resets are lost", ATTIC, Silent, ATTIC_AGAIN, Silent),
        loss("a standby freezes, and the address moves", ATTIC, Silent, CELLAR, Thawed),
        loss("a standby freezes, and the device gives it up", ATTIC, Silent, CELLAR, ThawedAndClosed),
        loss("a standby stops", ATTIC, Interrupted, CELLAR, Silent),
        loss("a standby is updated", ATTIC, Interrupted, ATTIC_AGAIN, Silent),
        loss("the active board gives up the address", Direct, Silent, ATTIC, Silent),
        loss("the active board loses its power", Direct, LeaderCrashes, Direct, Silent),
        loss("the active board is lost behind a standby", ATTIC, LeaderCrashes, ATTIC_AGAIN, Silent),
        loss("the active board is updated", Direct, LeaderStops, CELLAR, Silent),
        loss("a standby is lost, and then the active board", ATTIC, Silent, CELLAR, LeaderCrashes),
    ]
};

const fn loss(name: &'static str, old: ClientRoute, at_once: Fate, new: ClientRoute, later: Fate) -> Loss {
    Loss { name, old, new, at_once, later }
}

const PUMP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 2, 0, 1));
const VALVE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 2, 0, 2));

/// Adds a retained will, which is due after 90 s of silence.
fn device(hello: Hello<'_>) -> Hello<'_> {
    Hello { will: Some(("lwt", &[])), will_flags: QOS_1 | RETAIN, keep_alive: 60, ..hello }
}

/// A listener, and a subscriber that gets all wills.
struct Home {
    rig: Rig,
    watcher: usize,
    /// The connections that send pings.
    living: Vec<usize>,
}

impl Home {
    fn new() -> Self {
        Self::from_rig(Rig::new())
    }

    fn from_rig(mut rig: Rig) -> Self {
        let watcher = rig.subscriber(persistent("watcher"), "lwt", 1);
        Self { rig, watcher, living: Vec::new() }
    }

    fn connect(&mut self, address: IpAddr, route: ClientRoute, hello: Hello<'_>) -> usize {
        let client = self.rig.open_from(address, self.rig.bench.now, route);
        self.rig.send(client, hello.encode());
        self.rig.wait(100);
        self.living.push(client);
        client
    }

    /// Connects a device that says that it is online.
    fn announce(&mut self, address: IpAddr, route: ClientRoute, hello: Hello<'_>) -> usize {
        let client = self.connect(address, route, hello);
        self.rig.send(client, publish(QOS_1 | RETAIN, 1, "lwt", "online"));
        client
    }

    /// Lets this many seconds pass, and returns the payloads that the subscriber has got.
    fn seen_within(&mut self, seconds: u64) -> Vec<String> {
        // The subscriber acknowledges early, so that a later crash repeats none of these records.
        let mut seen = self.rig.drain(self.watcher);
        for _ in 0..seconds / 5 {
            self.rig.wait(5_000);
            for &client in &self.living {
                self.rig.send(client, PINGREQ);
            }
        }
        seen.extend(self.rig.drain(self.watcher));
        seen
    }

    fn suffer(&mut self, fate: Fate, clients: &[usize]) {
        self.living.retain(|client| !clients.contains(client));
        for &client in clients {
            if fate == Fate::Interrupted {
                self.rig.input(ListenerInput::Interrupted { connection: ConnectionNumber(client as u64) });
            }
            if matches!(fate, Fate::Thawed | Fate::ThawedAndClosed) {
                self.rig.send(client, PINGREQ);
            }
            if fate == Fate::ThawedAndClosed {
                self.rig.hang_up(client);
            }
        }

        if fate == Fate::LeaderStops {
            self.rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(embassy_time::Instant::MAX)));
            self.rig.live();
        }
        if matches!(fate, Fate::LeaderCrashes | Fate::LeaderStops) {
            self.rig.crash();
            self.watcher = self.rig.connect(persistent("watcher"));
        }
    }

    /// Loses the `old` connections. The pump returns as `hello` after 5 s. Returns all that the subscriber
    /// sees from the loss on.
    fn seen_after(&mut self, loss: &Loss, old: &[usize], hello: Hello<'_>) -> Vec<String> {
        self.seen_within(15);
        self.suffer(loss.at_once, old);
        let mut seen = self.seen_within(5);
        self.announce(PUMP, loss.new, hello);
        seen.extend(self.seen_within(15));
        self.suffer(loss.later, old);
        if loss.later == Fate::LeaderCrashes {
            self.connect(PUMP, Direct, hello);
        }
        seen.extend(self.seen_within(120));
        seen
    }
}

#[test]
fn a_device_that_returns_with_its_client_id_leaves_no_will() {
    for loss in &LOSSES {
        for hello in [clean("pump"), persistent("pump")] {
            let mut home = Home::new();
            // The address does not matter, since the client id identifies the device.
            let old = home.announce(VALVE, loss.old, device(hello));
            assert_eq!(home.seen_after(loss, &[old], device(hello)), ["online"], "{}", loss.name);
        }
    }
}

#[test]
fn a_device_that_returns_without_a_client_id_or_with_a_new_one_stays_online() {
    for loss in &LOSSES {
        for [first, second] in [[clean(""), clean("")], [clean("1"), clean("2")], ["1", "2"].map(persistent)]
        {
            let mut home = Home::new();
            let old = home.announce(PUMP, loss.old, device(first));
            assert_eq!(home.seen_after(loss, &[old], device(second)), ["online"], "{}", loss.name);
        }
    }
}

#[test]
fn a_device_that_shares_its_wills_topic_and_dies_leaves_its_will() {
    for loss in &LOSSES {
        // The dead device differs in its address or, as behind a gateway, in its payload.
        for (address, will_payload) in [(VALVE, "gone"), (PUMP, "valve-gone")] {
            for [pump, valve] in [["pump", "valve"], ["", ""]] {
                let mut home = Home::new();
                let old = [
                    home.announce(PUMP, loss.old, device(clean(pump))),
                    home.announce(address, loss.old, Hello { will_payload, ..device(clean(valve)) }),
                ];
                let seen = home.seen_after(loss, &old, device(clean(pump)));
                assert_eq!(seen, ["online", will_payload], "{}", loss.name);
            }
        }
    }
}

#[test]
fn a_device_that_does_not_return_leaves_its_will_when_it_is_due() {
    for loss in &LOSSES {
        let due_s = if loss.at_once == Fate::Interrupted { 30 } else { 90 };
        let mut home = Home::new();
        let old = home.announce(PUMP, loss.old, device(clean("pump")));
        home.seen_within(15);
        home.suffer(loss.at_once, &[old]);
        assert_eq!(home.seen_within(due_s - 5), NOTHING, "{}", loss.name);
        assert_eq!(home.seen_within(10), ["gone"], "{}", loss.name);
    }
}

#[test]
fn a_device_that_returns_through_the_same_healthy_board_leaves_its_will() {
    for route in [Direct, ATTIC] {
        let reboot = loss("the device reboots", route, Fate::Silent, route, Fate::Silent);
        for (id, seen) in [("pump", ["gone", "online"]), ("", ["online", "gone"])] {
            let mut home = Home::new();
            let old = home.announce(PUMP, route, device(clean(id)));
            assert_eq!(home.seen_after(&reboot, &[old], device(clean(id))), seen, "{route:?}");
        }
    }
}

#[test]
fn a_device_that_has_returned_leaves_one_will_when_it_dies() {
    for id in ["pump", ""] {
        let mut home = Home::new();
        let old = home.announce(PUMP, ATTIC, device(clean(id)));
        home.suffer(Fate::Silent, &[old]);
        let new = home.announce(PUMP, CELLAR, device(clean(id)));
        home.suffer(Fate::Silent, &[new]);
        assert_eq!(home.seen_within(120), ["online", "online", "gone"]);
    }
}

#[test]
fn a_connection_that_waited_at_a_frozen_standby_leaves_no_will_in_either_order() {
    for is_living_first in [true, false] {
        let mut home = Home::new();
        let reached = home.rig.bench.now;
        home.rig.wait(5_000);
        let first = is_living_first.then(|| home.announce(PUMP, CELLAR, device(clean(""))));
        let given_up = home.rig.open_from(PUMP, reached, ATTIC);
        home.rig.send(given_up, device(clean("")).encode());
        let living = first.unwrap_or_else(|| home.announce(PUMP, CELLAR, device(clean(""))));
        home.suffer(Fate::Silent, &[living]);
        // The only will is that of the later connection, which has died.
        assert_eq!(home.seen_within(120), ["online", "gone"]);
    }
}

#[test]
fn a_client_that_was_mistaken_for_another_gets_its_will_back_by_talking_on() {
    for fate in [Fate::Silent, Fate::LeaderCrashes] {
        let mut home = Home::new();
        let first = home.connect(PUMP, ATTIC, device(clean("first")));
        let second = home.connect(PUMP, CELLAR, device(clean("second")));
        home.seen_within(15);
        home.rig.send(second, DISCONNECT);
        home.seen_within(15);
        home.suffer(fate, &[first]);
        assert_eq!(home.seen_within(120), ["gone"]);
    }
}

#[test]
fn a_known_client_id_discards_only_its_own_will() {
    for loss in LOSSES.iter().filter(|loss| loss.old == ATTIC && loss.later == Fate::Silent) {
        let mut home = Home::new();
        let old = ["pump", "twin"].map(|id| home.connect(PUMP, loss.old, device(clean(id))));
        home.seen_within(15);
        home.suffer(loss.at_once, &old);
        home.connect(PUMP, loss.new, device(clean("pump")));
        assert_eq!(home.seen_within(120), ["gone"], "{}", loss.name);
    }
}

#[test]
fn of_three_equal_devices_each_that_returns_discards_one_will() {
    for fate in [Fate::Silent, Fate::Interrupted] {
        for returned in 0..=3 {
            let mut home = Home::new();
            let old = [""; 3].map(|id| home.connect(PUMP, ATTIC, device(clean(id))));
            home.suffer(fate, &old);
            for route in [CELLAR, Direct, CELLAR].into_iter().take(returned) {
                home.connect(PUMP, route, device(clean("")));
            }
            assert_eq!(home.seen_within(120), vec!["gone"; 3 - returned]);
        }
    }
}

#[test]
fn a_device_that_returns_again_discards_no_further_will() {
    for id in ["", "pump"] {
        for fate in [Fate::Silent, Fate::Interrupted] {
            let mut home = Home::new();
            let old = [id, "", ""].map(|id| home.connect(PUMP, ATTIC, device(clean(id))));
            home.suffer(fate, &old);
            for _ in 0..2 {
                let brief = home.connect(PUMP, CELLAR, device(clean(id)));
                home.rig.send(brief, DISCONNECT);
                home.suffer(Fate::Silent, &[brief]);
            }
            home.connect(PUMP, CELLAR, device(clean(id)));
            assert_eq!(home.seen_within(120), ["gone"; 2], "{id}");
        }
    }
}

#[test]
fn a_brief_connection_gives_back_the_will_of_a_client_that_was_never_interrupted() {
    for (fate, wills) in [(Fate::Silent, 1), (Fate::Interrupted, 0)] {
        let mut home = Home::new();
        let idle = home.connect(PUMP, ATTIC, device(clean("idle")));
        home.suffer(fate, &[idle]);
        let brief = home.connect(PUMP, CELLAR, device(clean("brief")));
        home.rig.send(brief, DISCONNECT);
        home.suffer(Fate::Silent, &[brief]);
        assert_eq!(home.seen_within(120), vec!["gone"; wills]);
    }
}

#[test]
fn another_user_discards_no_will() {
    for id in ["pump", ""] {
        let mut home = Home::from_rig(Rig::with(|config| {
            config.users_file = Some("users".into());
            config.is_login_optional = true;
        }));
        let old = home.connect(PUMP, ATTIC, Hello { login: Some(("pump", "right")), ..device(clean(id)) });
        home.suffer(Fate::Silent, &[old]);
        home.connect(PUMP, CELLAR, Hello { login: Some(("guest", "right")), ..device(clean(id)) });
        assert_eq!(home.seen_within(120), ["gone"]);
    }
}

#[test]
fn a_device_that_returns_during_its_wills_delay_leaves_no_will() {
    let delayed =
        |hello: Hello<'static>| Hello { will: Some(("lwt", &[24, 0, 0, 0, 60])), ..device(hello.v5()) };
    for returned in [clean("pump"), persistent("other")] {
        let mut home = Home::new();
        let old = home.connect(PUMP, ATTIC, delayed(persistent("pump")));
        home.suffer(Fate::Silent, &[old]);
        assert_eq!(home.seen_within(100), NOTHING);
        home.connect(PUMP, CELLAR, delayed(returned));
        assert_eq!(home.seen_within(120), NOTHING);
    }
}

#[test]
fn a_device_is_recognised_although_the_active_board_sees_its_address_as_ipv6() {
    let mut home = Home::new();
    let old = home.connect(PUMP, ATTIC, device(clean("")));
    home.suffer(Fate::Silent, &[old]);
    home.connect("::ffff:10.2.0.1".parse().unwrap(), Direct, device(clean("")));
    assert_eq!(home.seen_within(120), NOTHING);
}
