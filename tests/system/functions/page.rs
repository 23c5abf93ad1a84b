//! Promise: the page's API has all that the table of objects and the view of one object show.

use std::path::Path;

use serde_json::{Value, json};

use super::classes::{Home, replace_by_app, wait_subscribed};
use super::objects::{expect, wait_topic};
use crate::operation::page::ask_with_key;
use crate::support::ingress;
use crate::support::node::{self, Node};

const METER: &str = r#"
from datetime import datetime
from typing import Optional
from fogfun import App, Field, Function, Window, on, on_window

app = App("city")

class Meter(Function, app=app):
    litres: int = Field(0, publish="out/{id}/litres", home_assistant={"unit": "L"})
    tariff: float = 0.3
    seal: str = "intact"
    seen: Optional[datetime] = None

    @on("in/{id}")
    def reading(self, litres: int):
        self.litres += litres
        self.hours.add(987654321)
        self.after(3600).remind()
        self.after(3 * 3600).alarm()

    @on("many/{id}")
    def many(self, count: int):
        self.litres = count
        for number in range(count):
            self.after(2 * 3600, key=str(number)).report()

    @on_window(10 * 86400)
    def hours(self, hour: Window): pass
    def remind(self): pass
    def report(self): pass
    def alarm(self): pass
"#;

/// Starts a node whose meter `007` has had a reading of 1284. It serves `app`, or else the meter in Rust.
fn with_meter(app: Option<&str>) -> Option<(Home, Node)> {
    let home = Home::new("out/#")?;
    let binary = app.map_or_else(|| node::example("objects"), |_| env!("CARGO_BIN_EXE_fogfun").into());
    let mut node = Node::new(Path::new(&binary), "", &[]);
    home.prepare(&mut node);
    node.set_arguments(&["--page", "127.0.0.1:0"]);
    match app {
        Some(app) => replace_by_app(&node, app),
        None => std::fs::remove_file(node.module_path()).unwrap(),
    }
    node.start();
    wait_subscribed(&node);
    ingress::send(home.broker.port, "in/007", "1284", false);
    wait_topic(&home.out, "out/007/litres", "1284");
    Some((home, node))
}

fn get(node: &Node, path: &str) -> Value {
    let answer = ask_with_key(node, "GET", path, &[], "");
    assert_eq!(answer.status, 200, "{path}: {answer:?}");
    serde_json::from_str(&answer.body).unwrap()
}

/// Returns what `pointer` selects in each item of a list.
fn each(list: &Value, pointer: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item.pointer(pointer).unwrap().clone()).collect()
}

#[test]
fn a_field_has_its_unit_and_kind_in_both_languages() {
    for app in [Some(METER), None] {
        let Some((_home, node)) = with_meter(app) else { return };
        let answer = get(&node, "/v1/ids?shown=1,284+l");
        let fields = answer["classes"]["city/meter"]["fields"].as_array().unwrap();
        let described = |name: &str| {
            let field = fields.iter().find(|field| field["name"] == name).unwrap();
            json!([field["kind"], field["unit"], field["default_cell"]])
        };
        assert_eq!(described("litres"), json!(["int", "L", "0"]));
        assert_eq!(described("tariff"), json!(["float", null, "0.3"]));
        let states = answer["ids"][0]["states"].as_array().unwrap();
        assert_eq!(states.iter().find(|state| state["name"] == "litres").unwrap()["cell"], "1,284");
    }
}

#[test]
fn shown_searches_the_columns_and_find_searches_the_stored_values() {
    let Some((_home, node)) = with_meter(Some(METER)) else { return };
    expect(&node, "state set city/meter 007 seen 2026-12-31T09:00:07.555666+01:00", 0, "set to");
    expect(&node, "state set city/meter Hall tariff 0.5", 0, "set to");
    let found = |query: &str| each(&get(&node, &format!("/v1/ids?sort=id&{query}"))["ids"], "/id");
    for hidden in ["555666", "987654321"] {
        assert_eq!(found(&format!("find={hidden}")), json!(["007"]), "{hidden}");
        assert_eq!(found(&format!("shown={hidden}")), json!([]), "{hidden}");
    }
    assert_eq!(found("shown=12-31+09:00"), json!(["007"]));
    assert_eq!(found("shown=1284"), json!(["007"]));
    assert_eq!(found("shown=hAL"), json!(["Hall"]));
    assert_eq!(found("shown=0.3"), json!(["007"]), "a default is shown");
    assert_eq!(found("find=intact"), json!([]));
    assert_eq!(get(&node, "/v1/ids?shown=0.&max=1")["matches"], 2);
    let by_tariff = get(&node, "/v1/ids?sort=tariff");
    assert_eq!(each(&by_tariff["ids"], "/id"), json!(["007", "Hall"]), "a default is sorted");
}

#[test]
fn an_object_has_all_its_timers_among_thousands_or_says_where_the_list_ends() {
    let Some((home, node)) = with_meter(Some(METER)) else { return };
    for id in ["a", "b", "c", "d", "e"] {
        ingress::send(home.broker.port, &format!("many/{id}"), "900", false);
        wait_topic(&home.out, &format!("out/{id}/litres"), "900");
    }
    let meter = get(&node, "/v1/state/city/meter/007");
    let calls = each(&meter["timers"], "/value/call");
    let has = |call: &str| calls.as_array().unwrap().contains(&json!(call));
    assert!(has("remind()") && has("alarm()"), "{calls}");
    assert_eq!(meter.get("timers_next"), Some(&Value::Null));

    let busy = get(&node, "/v1/state/city/meter/e");
    assert_eq!(busy["timers"].as_array().unwrap().len(), 500);
    let after = busy["timers_next"].as_str().unwrap();
    let rest = get(&node, &format!("/v1/timers?type=city/meter&id=e&max=500&after={after}"));
    assert_eq!(rest["timers"].as_array().unwrap().len(), 400);
}
