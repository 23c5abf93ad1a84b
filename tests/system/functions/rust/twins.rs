//! One application in Python and in Rust gets the same records on real nodes, and gives the same results.
//!
//! Each line of `tests/golden/languages.jsonl` is a case. It has the outcome in `both` languages, or marks a
//! difference with `python` and `rust`. docs/reference/rust.md lists the differences.
//!
//! | input | outcome |
//! |---|---|
//! | a `payload` for a parameter, or one `set` on a field | the value, `None`, `skipped` or `dead letter` |
//! | a `cell` of CSV for a field | the value, or `refused` |
//! | `readings` with their times | each closed window's start, count, first, last, mean and weighted mean |
//!
//! `state export` must have the published value as its cell, unless the case says what is `exported`.

use std::collections::BTreeMap;
use std::path::Path;

use fogfun::jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::functions::classes::{Home, replace_by_app, wait_subscribed};
use crate::functions::objects::{run, topics, wait_topic};
use crate::support::node::{self, DeadLetter, Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::wait_until;

const CASES: &str = include_str!("../../../golden/languages.jsonl");
const ROOMS: [&str; 4] = ["hall", "bath", "attic", "Küche 2"];
const REPORTS: usize = 200;

#[derive(Clone, Copy)]
enum Language {
    Python,
    Rust,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    #[serde(rename = "type", default)]
    type_name: String,
    payload: Option<String>,
    set: Option<String>,
    cell: Option<String>,
    readings: Option<Vec<(String, f64)>>,
    both: Option<String>,
    python: Option<String>,
    rust: Option<String>,
    exported: Option<String>,
}

impl Case {
    fn expected(&self, language: Language) -> &str {
        let own = match language {
            Language::Python => &self.python,
            Language::Rust => &self.rust,
        };
        self.both.as_ref().or(own.as_ref()).unwrap()
    }
}

struct Twin {
    node: Node,
    home: Home,
}

impl Twin {
    fn start(language: Language) -> Option<Self> {
        let home = Home::new("#")?;
        let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &[]);
        home.prepare(&mut node);
        match language {
            Language::Python => replace_by_app(&node, include_str!("../classes/twins.py")),
            Language::Rust => {
                node.set_binary(&node::example("twins"));
                std::fs::remove_file(node.module_path()).unwrap();
            }
        }
        node.start();
        wait_subscribed(&node);
        Some(Self { node, home })
    }

    fn send(&self, records: Vec<(String, String)>) {
        let to_publish = |(topic, payload): (String, String)| ToPublish {
            topic,
            payload: payload.into(),
            properties: Vec::new(),
        };
        let records = records.into_iter().map(to_publish).collect();
        publish(Pace::new(self.home.broker.port, 1000), records).join().unwrap();
    }

    /// Returns when the probe `id` has handled all earlier records, and has published its fields.
    fn finish(&self, id: &str) {
        self.send(vec![(format!("end/{id}"), String::new())]);
        wait_topic(&self.home.out, &format!("done/{id}"), "true");
    }

    /// Returns whether the import has succeeded.
    fn import(&self, id: &str, field: &str, cell: &str) -> bool {
        let table = format!("id,{field}\n{id},\"{}\"\n", cell.replace('"', "\"\""));
        let path = self.node.write_file("table.csv", &table);
        run(&self.node, &format!("state import twin/probe {}", path.display())).0 == Some(0)
    }

    /// Returns the probes' cells by their id and column.
    fn export(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let table = self.node.command(&["state", "export", "twin/probe"]).stdout;
        let mut reader = csv::Reader::from_reader(&table[..]);
        let rows = reader.deserialize::<BTreeMap<String, String>>().map(Result::unwrap);
        rows.map(|row| (row["id"].clone(), row)).collect()
    }

    /// Returns the payloads of each topic below `room/`, in their order.
    fn room_topics(&self) -> BTreeMap<String, Vec<String>> {
        let mut payloads = BTreeMap::<String, Vec<String>>::new();
        for record in self.home.out.records().iter().filter(|record| record.topic.starts_with("room/")) {
            payloads.entry(record.topic.clone()).or_default().push(record.text().to_owned());
        }
        payloads
    }
}

#[test]
fn python_has_the_outcomes_of_the_table() {
    check_table(Language::Python);
}

#[test]
fn rust_has_the_outcomes_of_the_table() {
    check_table(Language::Rust);
}

fn check_table(language: Language) {
    let Some(twin) = Twin::start(language) else { return };
    // Python serves once its first object has answered.
    twin.finish("first");
    let cases: Vec<Case> = CASES.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut refused = Vec::new();
    for (line, case) in (1..).zip(&cases) {
        let id = format!("line{line}");
        if case.cell.as_ref().is_some_and(|cell| !twin.import(&id, &case.type_name, cell)) {
            refused.push(id.clone());
        }
        twin.send(records_of(case, &id));
        if case.readings.is_some() {
            wait_topic(&twin.home.out, &format!("windows/{id}"), case.expected(language));
        } else {
            twin.finish(&id);
        }
    }

    let published = topics(&twin.home.out);
    let exported = twin.export();
    let dead_letters = twin.node.dead_letters();
    let mut wrong = Vec::new();
    for (line, case) in (1..).zip(&cases).filter(|(_, case)| case.readings.is_none()) {
        let id = format!("line{line}");
        let field = case.type_name.rsplit('-').next().unwrap();
        let value = published.get(&format!("out/{id}/{field}"));
        let is_of_case = |letter: &DeadLetter| letter.id == id || letter.topic.ends_with(&format!("/{id}"));
        let outcome = match value {
            Some(value) => value,
            None if refused.contains(&id) => "refused",
            None if dead_letters.iter().any(is_of_case) => "dead letter",
            None if exported[&id]["got_none"] == "true" => "None",
            None => "skipped",
        };
        if outcome != case.expected(language) {
            wrong.push(format!("line {line}: expected `{}`, got `{outcome}`", case.expected(language)));
        }
        let cell = &exported[&id][field];
        if case.exported.as_ref().or(value).is_some_and(|expected| cell != expected) {
            wrong.push(format!("line {line}: `{outcome}` is exported as `{cell}`"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn records_of(case: &Case, id: &str) -> Vec<(String, String)> {
    let mut records = Vec::new();
    if let Some(payload) = &case.payload {
        records.push((format!("in/{}/{id}", case.type_name), payload.clone()));
    }
    if let Some(payload) = &case.set {
        records.push((format!("out/{id}/{}/set", case.type_name), payload.clone()));
    }
    for (time, watts) in case.readings.iter().flatten() {
        records.push((format!("meter/{id}"), json!({"time": time, "watts": watts}).to_string()));
    }
    records
}

#[test]
fn a_thermostat_publishes_the_same_values_in_both_languages() {
    let Some(python) = Twin::start(Language::Python) else { return };
    let Some(rust) = Twin::start(Language::Rust) else { return };
    let mut random = fastrand::Rng::with_seed(1);
    let report = |number: usize| {
        (format!("zigbee2mqtt/{}", ROOMS[number % ROOMS.len()]), report_of_valve(&mut random).to_string())
    };
    let reports: Vec<_> = (0..REPORTS).map(report).collect();
    for twin in [&python, &rust] {
        twin.send(reports.clone());
        for room in ROOMS {
            wait_topic(&twin.home.out, &format!("room/{room}/reports"), &(REPORTS / ROOMS.len()).to_string());
        }
    }
    // The output has a session of its own, so its last values may follow those of the fields.
    wait_until("both have published the same", WAIT_MAX, || python.room_topics() == rust.room_topics());
    assert!(rust.room_topics()["room/hall/boiler"].len() > 2);
}

/// Draws a report with the spellings of several makers and of Zigbee2MQTT's settings for `last_seen`.
fn report_of_valve(random: &mut fastrand::Rng) -> Value {
    let celsius = f64::from(random.u8(160..240)) / 10.0;
    let target = random.u8(18..24);
    let battery = random.u8(5..=100);
    let seen = Timestamp::from_second(1_780_000_000 + random.i64(0..86_400)).unwrap();
    let local = seen.strftime("%Y-%m-%dT%H:%M:%S").to_string();
    let spellings = [
        ("local_temperature", json!([celsius, celsius, celsius.to_string(), null, "NaN"])),
        ("current_heating_setpoint", json!([target, f64::from(target) + 0.5, target.to_string()])),
        ("system_mode", json!(["heat", "heat", "heat", "off", "", null])),
        ("window_open", json!([false, "OFF", 0, 0.0, "false", true, "ON", 1])),
        ("battery", json!([battery, f64::from(battery), null])),
        (
            "last_seen",
            json!([seen, seen.as_millisecond(), seen.as_second(), local, format!("{local}+02:00")]),
        ),
        ("child_lock", json!(["LOCK", "UNLOCK"])),
        ("update", json!([{"state": "idle", "installed_version": -1}])),
    ];
    let mut report = json!({"linkquality": random.u8(..)});
    for (key, values) in spellings {
        if random.u8(0..5) > 0 {
            report[key] = random.choice(values.as_array().unwrap()).unwrap().clone();
        }
    }
    report
}
