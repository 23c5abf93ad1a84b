//! Checks the rule of docs/internals/protocols/objects.md against a model, after each of random events.

use std::collections::BTreeMap;
use std::time::Duration;

use fogfun_advice::table::reset_of;
use fogfun_core::admin::objects::ObjectRequest;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::Value;

use super::home::{Home, Records, Version, values};
use crate::effort::quick_or_thorough;

#[derive(Clone, Debug)]
enum Event {
    Reading(Id),
    Correction(Id, State),
    Reset(Id, State),
    Removal(Id),
    Restart {
        workers: usize,
    },
    /// The node crashes after this many requests with the first version, and then runs the second.
    Edit(Version, usize, Version),
    BrokerForgets,
    HomeAssistantStarts,
    FortyDaysPass,
}

type Id = &'static str;
type State = &'static str;

struct Model {
    home: Home,
    version: Version,
    /// Whether the broker has lost the sessions since the last start.
    has_lost_sessions: bool,
    /// The values that calls and operators have given.
    objects: BTreeMap<Id, BTreeMap<State, String>>,
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_thorough(12, 300), ..crate::properties::seeded() })]

    #[test]
    fn the_broker_shows_exactly_what_the_objects_hold(events in prop::collection::vec(event(), 1..30)) {
        let version = Version::First;
        let home = Home::new(version.app(), "");
        let mut model = Model { home, version, has_lost_sessions: false, objects: BTreeMap::new() };
        for (number, event) in (1..).zip(events) {
            model.apply(&event, &number.to_string());
            model.check_values();
            model.check_entities();
        }
        assert_eq!(model.home.linked.dead_letters(), [""; 0]);
    }
}

fn event() -> impl Strategy<Value = Event> {
    let id = || select(&["a", "b", "c"]);
    let state = || select(&["total", "limit"]);
    let version = || select(&[Version::Sensors, Version::UpTo25, Version::UpTo30]);
    prop_oneof![
        3 => id().prop_map(Event::Reading),
        2 => (id(), state()).prop_map(|(id, state)| Event::Correction(id, state)),
        1 => (id(), state()).prop_map(|(id, state)| Event::Reset(id, state)),
        2 => id().prop_map(Event::Removal),
        1 => (1..3_usize).prop_map(|workers| Event::Restart { workers }),
        3 => (version(), 0..8_usize, version()).prop_map(|(first, steps, then)| Event::Edit(first, steps, then)),
        1 => Just(Event::BrokerForgets),
        1 => Just(Event::HomeAssistantStarts),
        1 => Just(Event::FortyDaysPass),
    ]
}

impl Model {
    fn apply(&mut self, event: &Event, value: &str) {
        match *event {
            Event::Reading(id) => self.read(id, value),
            Event::Correction(id, state) => {
                self.home.correct(id, state, value);
                self.objects.entry(id).or_default().insert(state, value.to_owned());
            }
            Event::Reset(id, state) => self.reset(id, state),
            Event::Removal(id) => {
                self.home.ask_object(id, ObjectRequest::Remove {});
                self.objects.remove(id);
            }
            Event::Restart { workers } => self.restart_unchanged(workers),
            Event::Edit(first, steps, then) => self.edit(first, steps, then),
            Event::BrokerForgets => {
                self.home.forget();
                self.has_lost_sessions = true;
                self.check_repeated();
            }
            Event::HomeAssistantStarts => {
                assert_eq!(values(self.home.publish("homeassistant/status", "online")), []);
            }
            Event::FortyDaysPass => {
                self.home.pass_40_days();
                self.restart_unchanged(1);
            }
        }
        self.home.rest();
    }

    fn read(&mut self, id: Id, value: &str) {
        self.home.publish(&format!("in/{id}"), value);
        let added = (self.version != Version::First).then_some("added");
        for state in ["last", "total"].into_iter().chain(added) {
            self.objects.entry(id).or_default().insert(state, value.to_owned());
        }
    }

    /// Leaves an object's last state alone, because the node does not list an object without states.
    fn reset(&mut self, id: Id, state: State) {
        let Some(object) = self.objects.get_mut(id).filter(|object| object.len() > 1) else { return };
        match state {
            "limit" => object.remove(state),
            _ => object.insert(state, "0".to_owned()),
        };
        self.home.ask_object(id, reset_of(self.home.classes["test/meter"].field(state).unwrap()));
    }

    /// The topic without an id may still have the value of an object that was removed since the last start.
    fn restart_unchanged(&mut self, workers: usize) {
        self.home.restart(self.version.app(), workers);
        let mut heard = self.check_repeated();
        heard.retain(|(topic, _)| !topic.contains("last"));
        // An egress announces its topics once more in each new session, at the latest when the node starts.
        if std::mem::take(&mut self.has_lost_sessions) {
            heard = values(heard);
        }
        assert_eq!(heard, []);
    }

    fn edit(&mut self, first: Version, steps: usize, then: Version) {
        self.home.restart(first.app(), 1);
        self.home.linked.wait(Duration::from_secs(1));
        for _ in 0..steps {
            self.home.step();
        }
        self.home.restart(then.app(), 1);
        self.version = then;
        self.has_lost_sessions = false;
        self.check_repeated();
    }

    /// Checks what a start or a reconnect publishes, and returns it.
    fn check_repeated(&mut self) -> Records {
        let heard = self.home.rest();
        let mut given = self.values();
        if let [only] = Vec::from_iter(self.objects.values())[..]
            && let Some(last) = only.get("last")
        {
            assert_eq!(self.home.retained.get("m/last"), Some(last));
            given.push(("m/last".to_owned(), last.clone()));
        }
        for record in values(heard.clone()) {
            assert!(given.contains(&record), "{record:?} is not in {given:?}");
        }
        heard
    }

    /// The values of the topics with an id.
    fn values(&self) -> Records {
        let mut records = Records::new();
        for (id, object) in &self.objects {
            let with_id = object.iter().filter(|(state, _)| **state != "last");
            records.extend(with_id.map(|(state, value)| (format!("m/{id}/{state}"), value.clone())));
        }
        records
    }

    fn check_values(&self) {
        let mut retained = values(self.home.retained.clone());
        retained.retain(|(topic, _)| topic != "m/last");
        assert_eq!(retained, self.values());
    }

    fn check_entities(&self) {
        let mut announced = self.home.retained.clone();
        announced.retain(|topic, _| topic.ends_with("/config") && !topic.contains("last"));
        for (id, object) in &self.objects {
            for state in ["total", "limit", "added"] {
                let Some((component, max)) = self.entity_of(state) else { continue };
                let topic = format!("homeassistant/{component}/fogfun/m_{id}_{state}/config");
                match announced.remove(&topic) {
                    Some(json) => {
                        assert_eq!(serde_json::from_str::<Value>(&json).unwrap()["max"].as_u64(), max)
                    }
                    None => {
                        assert!(component == "sensor" && !object.contains_key(state), "{topic} is missing")
                    }
                }
            }
        }
        assert!(announced.is_empty(), "no object has {:?}", announced.keys());
    }

    /// Returns the component and the maximum of the entity of a state, or of its topic.
    fn entity_of(&self, name: &str) -> Option<(&'static str, Option<u64>)> {
        match (self.version, name.rsplit('/').next()?) {
            (Version::First, "total" | "added") => None,
            (Version::UpTo25, "total" | "limit") => Some(("number", Some(25))),
            (Version::UpTo30, "total" | "limit") => Some(("number", Some(30))),
            _ => Some(("sensor", None)),
        }
    }
}
