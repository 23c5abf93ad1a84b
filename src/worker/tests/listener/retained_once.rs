//! Each entry of an ingress gets a topic's retained record once, whatever becomes of the other entries. The
//! same edits run at the listener and at a broker.

use fogfun_mqtt::config::Protocol;
use fogfun_mqtt::fake_broker::BrokerSettings;

use super::*;
use crate::tests::linked::{self, Linked};

/// An entry of `topics`: its filter, the name of its target, and its method.
type Entry = (&'static str, &'static str, &'static str);

const DOOR: Entry = ("door/{id}", "door", "moved");
const LOG: Entry = ("door/{id...}", "log", "seen");

/// A node whose broker or listener retains the topics `door/front` and `door/side/lock`.
struct Home {
    place: Place,
    ear: Ear,
}

enum Place {
    Listener(Box<Rig>),
    Broker { linked: Box<Linked>, keys: &'static str },
}

impl Home {
    /// Returns a node for each kind of place. None of them has a topic of the doors yet.
    fn all() -> Vec<Self> {
        let mut rig = Rig::new();
        rig.publish("door/front", "open", RETAIN);
        rig.publish("door/side/lock", "open", RETAIN);
        rig.wait(10_100);
        let mut all = vec![Self { place: Place::Listener(Box::new(rig)), ear: Ear::default() }];
        all.extend(Self::at_brokers());
        all
    }

    fn at_brokers() -> [Self; 4] {
        ["", ", protocol: 3.1.1", ", oneSession: true", ", oneSession: true, protocol: 3.1.1"].map(|keys| {
            let ear = Ear::default();
            let application = link(&ear, &broker_document(keys), &[("other/{id}", "other", "other")]);
            let mut linked =
                Linked::at(BrokerSettings::default(), Bench::with_application(1, limits(), application));
            if keys.contains("3.1.1") {
                linked.protocol = Protocol::V311;
            }
            linked.retain("door/front", "open");
            linked.retain("door/side/lock", "open");
            linked.wait(Duration::from_secs(20));
            Self { place: Place::Broker { linked: Box::new(linked), keys }, ear }
        })
    }

    /// Restarts the node with these entries, and returns what their targets get.
    fn run(&mut self, entries: &[Entry]) -> Vec<String> {
        self.restart(entries);
        self.heard()
    }

    fn restart(&mut self, entries: &[Entry]) {
        match &mut self.place {
            Place::Listener(rig) => {
                let document = "kind: fogfun.mqtt.v1/broker\nspec: {address: listener}";
                rig.bench.application = link(&self.ear, document, entries);
                rig.crash();
            }
            Place::Broker { linked, keys } => {
                linked.bench.application = link(&self.ear, &broker_document(keys), entries);
                linked.restart(1);
            }
        }
    }

    fn heard(&mut self) -> Vec<String> {
        match &mut self.place {
            Place::Listener(rig) => rig.wait(20_000),
            Place::Broker { linked, .. } => linked.wait(Duration::from_secs(20)),
        }
        let mut heard = self.ear.take();
        heard.sort();
        heard
    }

    fn close_front_door(&mut self) -> Vec<String> {
        match &mut self.place {
            Place::Listener(rig) => rig.publish("door/front", "closed", RETAIN),
            Place::Broker { linked, .. } => linked.retain("door/front", "closed"),
        }
        self.heard()
    }

    fn linked(&mut self) -> &mut Linked {
        let Place::Broker { linked, .. } = &mut self.place else { panic!() };
        linked
    }
}

fn broker_document(keys: &str) -> String {
    format!("kind: fogfun.mqtt.v1/broker\nspec: {{address: 'mqtt://broker'{keys}}}")
}

/// With `oneSession`, the first ingress owns the session, and passes the doors' records on to the second.
fn link(ear: &Ear, broker: &str, entries: &[Entry]) -> Arc<Application> {
    let mut documents = vec![broker.to_owned()];
    for (id, entries) in [("first", &[("first/{id}", "first", "first")][..]), ("second", entries)] {
        let topic = |(topic, target, method): &Entry| {
            format!("{{topic: '{topic}', format: text, targets: [test/{target}], method: {method}}}")
        };
        let topics = Vec::from_iter(entries.iter().map(topic)).join(", ");
        documents.push(format!("kind: fogfun.mqtt.v1/ingress\nspec: {{id: test/{id}, topics: [{topics}]}}"));
    }

    let ear = ear.clone();
    let functions = module(move |context, _| {
        let function_type = context.self_address().function_type().to_string();
        ear.hear(context, function_type.trim_start_matches("test/"));
        Ok(())
    });
    linked::application(&documents.join("\n---\n"), functions)
}

/// Runs each version in turn at each place, and compares what the targets get. A start without an edit must
/// bring nothing.
fn check(versions: &[(&[Entry], &[&str])]) {
    for (place, mut home) in Home::all().into_iter().enumerate() {
        for (entries, expected) in versions {
            assert_eq!(home.run(entries), *expected, "place {place}: {entries:?}");
            assert_eq!(home.run(entries), NOTHING, "place {place}: {entries:?} again");
        }
    }
}

#[test]
fn a_wider_filter_that_comes_and_goes_brings_records_only_to_its_own_entry() {
    let of_log = &["front log", "side/lock log"];
    check(&[(&[DOOR], &["front door"]), (&[DOOR, LOG], of_log), (&[DOOR], &[]), (&[LOG, DOOR], of_log)]);
}

#[test]
fn a_new_class_or_method_on_an_existing_filter_gets_its_records() {
    let alarm = ("door/{id}", "alarm", "check");
    let method = ("door/{id}", "door", "count");
    check(&[
        (&[LOG], &["front log", "side/lock log"]),
        (&[LOG, DOOR], &["front door"]),
        (&[LOG, DOOR, alarm], &["front alarm"]),
        (&[LOG, DOOR, alarm, method], &["front door"]),
    ]);
}

#[test]
fn a_renamed_method_class_or_capture_gets_nothing() {
    check(&[
        (&[DOOR], &["front door"]),
        (&[("door/{id}", "door", "opened")], &[]),
        (&[("door/{id}", "gate", "opened")], &[]),
        (&[("door/{name}", "gate", "opened")], &[]),
    ]);
}

#[test]
fn a_widened_filter_gets_only_its_new_topics_and_a_narrowed_one_none() {
    check(&[
        (&[("door/fr{id}", "door", "moved")], &["ont door"]),
        (&[DOOR], &[]),
        (&[("door/{id...}", "door", "moved")], &["side/lock door"]),
        (&[DOOR], &[]),
    ]);
}

#[test]
fn a_later_record_reaches_the_old_entry_and_the_new_one() {
    for mut home in Home::all() {
        home.run(&[DOOR]);
        home.run(&[DOOR, LOG]);
        assert_eq!(home.close_front_door(), ["front door", "front log"]);
        assert_eq!(home.run(&[DOOR, LOG]), NOTHING);
    }
}

#[test]
fn a_lost_session_brings_the_records_to_all_entries() {
    for mut home in Home::at_brokers() {
        home.run(&[DOOR]);
        home.run(&[DOOR, LOG]);
        let linked = home.linked();
        linked.cut();
        for client_id in &linked.client_ids {
            linked.broker.lose_session(linked.bench.now, client_id);
        }
        linked.reconnect();
        assert_eq!(home.heard(), ["front door", "front log", "side/lock log"]);
    }
}

#[test]
fn an_entry_that_was_added_while_the_broker_was_away_still_gets_its_records() {
    for mut home in Home::at_brokers() {
        home.run(&[DOOR]);
        home.linked().cut();
        assert_eq!(home.run(&[DOOR, LOG]), NOTHING);
        home.linked().uncut();
        assert_eq!(home.run(&[DOOR, ("door/{id...}", "log", "note")]), ["front log", "side/lock log"]);
    }
}

#[test]
fn a_crash_while_the_listener_reads_for_a_new_entry_neither_repeats_nor_loses_a_value() {
    let mut rig = Rig::new();
    let publisher = rig.connect(clean("a"));
    for number in 0..200 {
        rig.send(publisher, publish(RETAIN, 0, &format!("door/{number}"), &"x".repeat(1_000)));
    }
    rig.wait(10_100);
    let mut home = Home { place: Place::Listener(Box::new(rig)), ear: Ear::default() };
    assert_eq!(home.run(&[DOOR]).len(), 200);

    let entries = [DOOR, ("door/{id}", "alarm", "check")];
    home.restart(&entries);
    let Place::Listener(rig) = &mut home.place else { panic!() };
    rig.bench.commit();
    assert!(!rig.is_ready, "the crash must come before the last value");

    let heard = home.run(&entries);
    assert_eq!(heard.len(), 200);
    assert!(heard.iter().all(|call| call.ends_with(" alarm")));
}

/// The bench commits each call before its step ends, so the ear hears no call that a crash undoes.
#[test]
fn a_crash_at_any_step_after_an_edit_neither_repeats_nor_loses_a_record() {
    let alarm = ("door/{id}", "alarm", "check");
    for (added, expected) in [(alarm, &["front alarm"][..]), (LOG, &["front log", "side/lock log"])] {
        for steps in 0..20 {
            for (place, mut home) in Home::at_brokers().into_iter().enumerate() {
                home.run(&[DOOR]);
                home.linked().delay_steps = 1;
                home.restart(&[DOOR, added]);
                for _ in 0..steps {
                    home.linked().step();
                }
                home.linked().bench.live();
                assert_eq!(home.run(&[DOOR, added]), expected, "place {place}, {steps} steps");
            }
        }
    }
}
