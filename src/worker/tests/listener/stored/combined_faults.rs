//! Persistent sessions with QoS 2, while a closed intake, a lost connection or session, and a crash meet.
//!
//! In the seeded test, a sensor publishes numbers, the function repeats them, and a display subscribes to the
//! results. Neither client reads what was sent on a connection that has broken.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::tests::draw::rounds;

#[test]
fn a_qos_2_repeat_that_waits_over_a_minute_at_a_closed_intake_counts_once() {
    let mut rig = Rig::new();
    let client = rig.connect(persistent("a"));
    rig.send(client, publish(QOS_2, 1, "in/a", "once"));
    rig.live();
    rig.hang_up(client);

    rig.close_intake(true);
    let client = rig.connect(persistent("a"));
    rig.send(client, publish(QOS_2 | DUP, 1, "in/a", "once"));
    rig.wait(61_000);

    rig.close_intake(false);
    assert_eq!(rig.hears(client), ["PUBREC 1"]);
    assert_eq!(rig.ear.take(), ["a once"]);
}

#[test]
fn qos_2_is_exactly_once_and_in_order_whichever_faults_meet() {
    for mut draw in rounds(10) {
        let mut home = Home::new(draw.workers());
        for _ in 0..120 {
            let steps: &[Step] = if draw.number("fault", 0..=4) == 0 { &FAULTS } else { &WORK };
            home.take(draw.one_of("step", steps));
        }
        home.settle();

        let received = &home.display.received;
        assert!(received.is_sorted_by(|a, b| a < b), "{received:?}");
        let mut expected = (0..home.sensor.next_number).filter(|it| !home.sensor.given_up.contains(it));
        assert_eq!(expected.find(|number| !received.contains(number)), None, "a record is lost");
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Publish,
    ServeSensor,
    ServeDisplay,
    Commit,
    Live,
    Fold,
    ToggleIntake,
    BreakSensor,
    BreakDisplay,
    LoseSensorSession,
    Crash,
}

const WORK: [Step; 6] =
    [Step::Publish, Step::ServeSensor, Step::ServeDisplay, Step::Commit, Step::Live, Step::Fold];
const FAULTS: [Step; 5] =
    [Step::ToggleIntake, Step::BreakSensor, Step::BreakDisplay, Step::LoseSensorSession, Step::Crash];

struct Home {
    rig: Rig,
    sensor: Sensor,
    display: Display,
    is_intake_closed: bool,
}

impl Home {
    fn new(workers: usize) -> Self {
        let mut rig = Rig::with_settings(workers, limits(), &MODULE.replace("qos: 1", "qos: 2"), |_| ());
        let socket = rig.subscriber(persistent("display"), "out/#", 2);
        let link = Link { socket: Some(socket), is_accepted: true };
        let display = Display { link, ..Display::default() };
        Self { rig, sensor: Sensor::default(), display, is_intake_closed: false }
    }

    fn take(&mut self, step: Step) {
        let Self { rig, sensor, display, is_intake_closed } = self;
        match step {
            Step::Publish => sensor.publish(rig),
            Step::ServeSensor => sensor.serve(rig),
            Step::ServeDisplay => display.serve(rig),
            Step::Commit => drop(rig.bench.commit()),
            Step::Live => rig.wait(10),
            Step::Fold => rig.bench.fold(),
            Step::ToggleIntake => {
                *is_intake_closed = !*is_intake_closed;
                rig.close_intake(*is_intake_closed);
            }
            Step::BreakSensor => sensor.link.hang_up(rig),
            Step::BreakDisplay => display.link.hang_up(rig),
            Step::LoseSensorSession => sensor.lose_session(rig),
            Step::Crash => {
                sensor.link = Link::default();
                display.link = Link::default();
                rig.crash();
                rig.close_intake(*is_intake_closed);
            }
        }
        rig.input(ListenerInput::CheckInvariants);
    }

    /// Ends the faults, publishes a last record, and waits until the display has that record.
    fn settle(&mut self) {
        self.rig.close_intake(false);
        let last = self.sensor.next_number;
        self.take(Step::Publish);

        for _ in 0..100 {
            self.rig.wait(100);
            self.take(Step::ServeSensor);
            self.take(Step::ServeDisplay);
            if self.display.received.contains(&last) {
                return;
            }
        }
        panic!("record {last} does not arrive: {:?}", self.display.received);
    }
}

/// The connection of a client.
#[derive(Default)]
struct Link {
    socket: Option<usize>,
    /// Whether the CONNACK has arrived.
    is_accepted: bool,
}

impl Link {
    /// Connects if necessary, and returns the packets that have arrived, as words.
    fn receive(&mut self, rig: &mut Rig, id: &str) -> Vec<Vec<String>> {
        if self.socket.is_none() && rig.is_ready {
            self.socket = Some(rig.begin(persistent(id)));
        }
        let Some(socket) = self.socket else { return Vec::new() };

        let packets = rig.heard(socket);
        assert!(
            !packets.iter().any(|packet| packet == "closed"),
            "the listener has closed {id}: {packets:?}"
        );
        self.is_accepted |= !packets.is_empty();
        packets.iter().map(|packet| packet.split(' ').map(str::to_owned).collect()).collect()
    }

    /// Sends nothing before the CONNACK.
    fn send(&self, rig: &mut Rig, packet: Vec<u8>) {
        if let Some(socket) = self.socket
            && self.is_accepted
        {
            rig.send(socket, packet);
            rig.input(ListenerInput::CheckInvariants);
        }
    }

    fn hang_up(&mut self, rig: &mut Rig) {
        if let Some(socket) = std::mem::take(self).socket {
            rig.hang_up(socket);
        }
    }
}

#[derive(Default)]
struct Sensor {
    link: Link,
    next_number: usize,
    last_id: u16,
    /// The unfinished handshakes by packet id: the record's number, or `None` after its PUBREC.
    unfinished: BTreeMap<u16, Option<usize>>,
    /// The numbers that had no PUBREC when the session was lost.
    given_up: BTreeSet<usize>,
}

impl Sensor {
    fn publish(&mut self, rig: &mut Rig) {
        self.last_id += 1;
        self.unfinished.insert(self.last_id, Some(self.next_number));
        self.next_number += 1;
        self.send(rig, self.last_id, QOS_2);
    }

    fn serve(&mut self, rig: &mut Rig) {
        for words in self.link.receive(rig, "sensor") {
            match words[0].as_str() {
                "CONNACK" => self.unfinished.keys().for_each(|id| self.send(rig, *id, QOS_2 | DUP)),
                "PUBREC" => {
                    let id = words[1].parse().unwrap();
                    self.unfinished.insert(id, None);
                    self.send(rig, id, QOS_2);
                }
                "PUBCOMP" => {
                    assert_eq!(self.unfinished.remove(&words[1].parse::<u16>().unwrap()), Some(None))
                }
                _ => panic!("{words:?}"),
            }
        }
    }

    /// Sends the PUBLISH with these flags, or the PUBREL if the PUBREC has arrived.
    fn send(&self, rig: &mut Rig, id: u16, flags: u8) {
        let packet = match self.unfinished[&id] {
            Some(number) => publish(flags, id, "in/a", &number.to_string()),
            None => ack(PUBREL, id),
        };
        self.link.send(rig, packet);
    }

    /// Reboots and asks for a clean start, which the next crash may undo. The packet ids begin again.
    fn lose_session(&mut self, rig: &mut Rig) {
        self.link.hang_up(rig);
        self.given_up.extend(std::mem::take(&mut self.unfinished).into_values().flatten());
        self.last_id = 0;

        if rig.is_ready {
            let socket = rig.begin(clean("sensor"));
            rig.hang_up(socket);
        }
    }
}

#[derive(Default)]
struct Display {
    link: Link,
    /// The packet ids that await their PUBREL.
    unreleased: BTreeSet<u16>,
    received: Vec<usize>,
}

impl Display {
    fn serve(&mut self, rig: &mut Rig) {
        for words in self.link.receive(rig, "display") {
            match words[0].as_str() {
                "CONNACK" => assert_eq!(words, ["CONNACK", "present"]),
                "out/a" => {
                    let id = words[3].trim_start_matches('#').parse().unwrap();
                    if self.unreleased.insert(id) {
                        self.received.push(words[1].parse().unwrap());
                    }
                    self.link.send(rig, ack(PUBREC, id));
                }
                "PUBREL" => {
                    let id = words[1].parse().unwrap();
                    self.unreleased.remove(&id);
                    self.link.send(rig, ack(PUBCOMP, id));
                }
                _ => panic!("{words:?}"),
            }
        }
    }
}
