//! Which edits seem to be renames, in both languages, and that a node holds an object in Rust for one.

use std::process::Command;

use fogfun::Module;
use fogfun::objects::edits::{Rename, compare};
use fogfun::objects::prelude::*;
use fogfun_core::admin::suspected_rename::RenamedPart;
use serde_json::{Value, json};

use super::edits::{DECLARE, declarations};
use crate::functions::stage::{post, python};
use crate::support::mosquitto::free_port;
use crate::support::node::WAIT_MAX;
use crate::support::{scratch, wait_until};

const METER: &str = "from fogfun import *
app = App('home')
class Meter(Function, app=app):
    total: int = Field(0, publish='out/{id}')
    count: int = 0
    fresh: float = Field(0, expires=60)
    @on('meter/{id}')
    def pulse(self, wh: int): pass
    @on_window(60)
    def minutes(self, window): pass
    @on_window(3600, reduce=lambda a, b: a + b, initial=0)
    def hours(self, window): pass
";

const HOUSE: &str = "from dataclasses import dataclass
from typing import Annotated
from fogfun import *
app = App('home')
@dataclass
class Totals:
    kwh: float = 0
    peak: float = 1
class House(Function, app=app, id='main'):
    total: int = Field(0, publish='house/total')
    days: list[Totals] = []
    @on('leak/+')
    def leak(self): pass
";

const MACHINE: &str = "from collections import deque
from typing import NamedTuple
from fogfun import *
app = App('plant')
class Sample(NamedTuple):
    heat: float
    load: float
class Machine(Function, app=app):
    recent: deque[Sample] = deque(maxlen=600)
    @on('machine/{id}')
    def reading(self, sample: Sample): pass
";

/// Replacements in a class's code, and the suspects that they must cause.
type EditCase<'a> = (&'a [(&'a str, &'a str)], &'a str);

/// Returns the declarations of a class with this type, these fields and these methods.
macro_rules! class {
    ($function_type:literal { $($fields:tt)* } $($methods:tt)*) => {{
        #[derive(Default, State)]
        struct Meter { $($fields)* }
        #[function($function_type)]
        impl Meter { $($methods)* }
        declarations::<Meter>()
    }};
}

/// Lists the suspects as `old>new`.
fn suspects(before: &str, now: &str, renames: &[Rename]) -> String {
    let suspects = compare(before, now, renames).unwrap().suspects;
    let texts = suspects.iter().map(|it| match &it.part {
        Some(RenamedPart::Attribute { old, new }) => format!(".{old}>.{}", new.join(",")),
        Some(RenamedPart::Id { old, new }) => format!("id {old}>{new}"),
        Some(RenamedPart::Position { old, new }) => format!("position {old}>{new}"),
        None => format!("{}>{}", it.name.as_ref().unwrap_or(&it.function_type), it.new_names.join(",")),
    });
    texts.collect::<Vec<_>>().join(" ")
}

/// Checks the suspects of each edit of `code`. Returns the declarations of `code`, and then of each edit.
fn check_edits_in_python(code: &str, cases: &[EditCase<'_>]) -> Option<Vec<String>> {
    let edit =
        |edits: &[(&str, &str)]| edits.iter().fold(code.to_owned(), |code, it| code.replace(it.0, it.1));
    let sources: Vec<_> =
        [code.to_owned()].into_iter().chain(cases.iter().map(|case| edit(case.0))).collect();
    let folder = scratch("suspects");
    let mut command = Command::new(python()?);
    command.args(["-B", "-c", DECLARE, &json!(sources).to_string()]).current_dir(folder.path());
    let output =
        command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let declared: Vec<String> = serde_json::from_slice(&output.stdout).unwrap();
    for ((edits, expected), now) in cases.iter().zip(&declared[1..]) {
        assert_eq!(suspects(&declared[0], now, &[]), *expected, "{edits:?}");
    }
    Some(declared)
}

#[test]
fn in_python_a_name_is_suspected_only_if_a_new_one_could_take_its_place() {
    let cases: &[EditCase<'_>] = &[
        (&[("count:", "pulses:")], "count>pulses"),
        (&[("count: int", "pulses: float")], "count>pulses"),
        (&[("count: int = 0", "label: str = ''")], ""),
        (&[("total: int = Field(0", "label: str = Field(''")], "total>label"),
        (&[("count: int = 0", "brightness: int = 80")], ""),
        (&[("count: int = 0", "pulses: float = 0.0")], "count>pulses"),
        (&[("total: int = Field(0", "energy: int = Field(80")], "total>energy"),
        (&[("total:", "extra: int = 0\n    energy:")], "total>energy"),
        (&[("count: int = 0", "pulses: int = Field(0, name='count')")], ""),
        (&[("count: int = 0", "pass")], ""),
        (&[("count:", "extra: int = 0\n    count:")], ""),
        (&[("count: int = 0", "pulses: int | None = None")], "count>pulses"),
        (&[("count: int = 0", "label: str | None = None")], ""),
        (&[("fresh:", "recent:")], ""),
        (&[("def minutes", "def short")], "minutes>short"),
        (&[("def hours", "def long")], "hours>long"),
        (&[("def hours", "def long"), ("a + b", "max(a, b)")], ""),
        (&[("def minutes", "def short"), ("(60)", "(60, reduce=max, initial=0)")], ""),
        (&[("class Meter", "class Plug"), ("meter/", "plug/"), ("out/", "to/")], "home/meter>home/plug"),
        (
            &[("class Meter", "class Plug"), ("count: int = 0", "pass"), ("out/", "to/")],
            "home/meter>home/plug",
        ),
        (
            &[("class Meter", "class Plug"), ("count: int = 0", "pass"), ("meter/", "plug/")],
            "home/meter>home/plug",
        ),
        (
            &[
                ("class Meter", "class Plug"),
                ("count: int = 0", "pass"),
                ("meter/", "plug/"),
                ("out/", "to/"),
            ],
            "",
        ),
        (&[("'home'", "'house'")], "home/meter>house/meter"),
        (&[("total: int = Field(0", "total: int = 0\n    energy: int = Field(0")], ""),
        (&[("    total:", "    pass\nclass Part(Function, app=app):\n    total:")], "total>total"),
    ];
    let Some(declared) = check_edits_in_python(METER, cases) else { return };

    let compared = |case: usize| compare(&declared[0], &declared[case + 1], &[]).unwrap();
    let unfit = compared(3).suspects[0].text();
    assert!(unfit.contains("A new shape for a state") && !unfit.contains("name="), "{unfit}");
    assert!(unfit.contains("`fogfun state release home/meter`"), "{unfit}");
    assert!(!compared(cases.len() - 2).warnings.concat().contains("no longer published"));
    let moved = &compared(cases.len() - 1).suspects[0];
    assert!(moved.holds("home/part") && moved.text().contains("move it back to Meter"), "{moved:?}");
}

#[test]
fn in_python_an_attribute_and_a_fixed_id_are_suspected_like_a_field() {
    let stateless = "    total: int = Field(0, publish='house/total')\n    days: list[Totals] = []\n";
    let cases: &[EditCase<'_>] = &[
        (&[("kwh: float = 0", "energy: float = 0.0")], ".kwh>.energy"),
        (&[("kwh: float = 0", "energy: Annotated[float, Key('kwh')] = 0")], ""),
        (&[("kwh: float = 0", "energy: float | None = None")], ".kwh>.energy"),
        (&[("peak: float = 1", "limit: float | None = None")], ""),
        (&[("kwh: float = 0", "price: float = 0.3")], ""),
        (&[("kwh: float = 0", "label: str = ''")], ""),
        (&[("kwh: float = 0", "kwh: float = 0\n    energy: float = 0")], ""),
        (&[("'main'", "'home'")], "id main>home"),
        (&[("'main'", "'home'"), ("house/total", "{id}/total")], ""),
        (&[("class House", "class Alarm")], "home/house>home/alarm"),
        (&[("class House", "class Alarm"), (stateless, "")], ""),
    ];
    check_edits_in_python(HOUSE, cases);
}

#[test]
fn another_fixed_id_of_an_input_is_suspected_if_its_object_takes_the_topic() {
    let code = HOUSE.replace(", id='main'", "").replace("'leak/+'", "'leak/+', id='main'")
        + "    @on_schedule(every=60, id='main')\n    def tick(self): pass\n";
    let without_ids = [("'leak/+', id='main'", "'leak/+'"), ("60, id='main'", "60")];
    let cases: &[EditCase<'_>] = &[
        (&[("'main'", "'home'")], "id main>home"),
        (&[("'leak/+', id='main'", "'leak/+', id='home'")], "id main>home"),
        (&[("app=app)", "app=app, id='home')"), without_ids[0], without_ids[1]], "id main>home"),
        (&[("app=app)", "app=app, id='main')"), without_ids[0], without_ids[1]], ""),
        (&[("'main'", "'home'"), ("house/total", "{id}/total")], ""),
        (&[("'main'", "'home'"), ("Field(0, publish='house/total')", "0")], ""),
        (&[("leak/+", "water/+")], ""),
    ];
    check_edits_in_python(&code, cases);

    let main =
        class!("home/meter" { #[publish("total")] total: i64 } #[on("in", id = "main")] fn add(&self) {});
    let home =
        class!("home/meter" { #[publish("total")] total: i64 } #[on("in", id = "home")] fn add(&self) {});
    assert_eq!(suspects(&main, &home, &[]), "id main>home");
}

#[test]
fn an_item_of_a_named_tuple_is_suspected_only_if_its_name_has_moved() {
    let cases: &[EditCase<'_>] = &[
        (&[("heat: float\n    load: float", "load: float\n    heat: float")], "position 0>1"),
        (&[("heat: float", "at: float\n    heat: float")], "position 0>1"),
        (&[("heat:", "celsius:")], ""),
        (&[("load: float", "load: float\n    speed: float = 0")], ""),
        (&[("deque[Sample] = deque(maxlen=600)", "list[tuple[float, float]] = []")], ""),
    ];
    check_edits_in_python(MACHINE, cases);
}

#[test]
fn in_rust_a_name_is_suspected_only_if_a_new_one_could_take_its_place() {
    let total = class!("home/meter" { total: i64 });
    for (now, expected) in [
        (class!("home/meter" { energy: i64 }), "total>energy"),
        (class!("home/meter" { #[stored("total")] energy: i64 }), ""),
        (class!("home/meter" { energy: Option<i64> }), "total>energy"),
        (class!("home/meter" { label: String }), ""),
        (class!("home/meter" { total: i64, energy: i64 }), ""),
        (class!("home/plug" { total: i64, extra: bool }), "home/meter>home/plug"),
        (class!("home/plug" { label: String }), ""),
    ] {
        assert_eq!(suspects(&total, &now, &[]), expected, "{now}");
    }

    let listens = class!("home/meter" { total: i64 } #[on("in/{id}")] fn pulse(&mut self) {});
    let replaces = class!("home/plug" { label: String } #[on("in/{id}")] fn pulse(&mut self) {});
    assert_eq!(suspects(&listens, &replaces, &[]), "home/meter>home/plug");
}

#[test]
fn in_rust_windows_with_a_new_name_are_suspected_only_if_their_reduce_is_the_same() {
    macro_rules! reducing {
        ($constant:ident, $name:literal, $($reducer:tt)*) => {
            class!("home/meter" {}
                const $constant: Windows<u32> = Windows::tumbling($name, std::time::Duration::from_secs(3_600));
                #[on("in/{id}")]
                fn pulse(&self, cx: &mut Cx<Self>) -> Result<()> {
                    Ok(Self::$constant.reduce(cx, $($reducer)*)?)
                }
                #[on_window(Self::$constant)]
                fn closed(&self, _: Window<u32>) {}
            )
        };
    }
    let hours = reducing!(HOURS, "hours", |sum| *sum += 1);
    for (now, expected) in [
        (reducing!(HOURS, "long", |sum| *sum += 1), "hours>long"),
        (
            reducing!(LONG, "long", |total: &mut u32| {
                *total += 1;
            }),
            "hours>long",
        ),
        (reducing!(HOURS, "long", |sum| *sum += 2), ""),
        (reducing!(HOURS, "long", |sum| *sum |= 1), ""),
        (reducing!(HOURS, "hours", |sum| *sum += 2), ""),
    ] {
        assert_eq!(suspects(&hours, &now, &[]), expected, "{now}");
    }

    // The checksums of two languages cannot be compared.
    let mut in_python: Value = serde_json::from_str(&hours).unwrap();
    in_python["classes"]["home/meter"]["language"] = "python".into();
    let rewritten = reducing!(HOURS, "long", |sum| *sum += 2);
    assert_eq!(suspects(&in_python.to_string(), &rewritten, &[]), "hours>long");
}

#[test]
fn a_rename_that_the_module_declares_is_not_suspected() {
    let total = class!("home/meter" { total: i64 });
    let rename = |spec: Value| -> Rename { serde_json::from_value(spec).unwrap() };
    let of_type = rename(json!({"function": "home/plug", "formerly": "home/meter"}));
    let of_state = rename(json!({"function": "home/plug", "state": "energy", "formerly": "total"}));
    let now = class!("home/plug" { energy: i64 });
    assert_eq!(suspects(&total, &now, std::slice::from_ref(&of_type)), "total>energy");
    assert_eq!(suspects(&total, &now, &[of_type, of_state]), "");
}

#[test]
fn the_next_edit_of_a_held_class_is_compared_with_the_code_that_ran() {
    let total = class!("home/meter" { total: i64 });
    let energy = class!("home/meter" { energy: i64 });
    let kept = compare(&total, &energy, &[]).unwrap().to_keep;
    assert_eq!(suspects(&kept, &energy, &[]), "total>energy");
    assert_eq!(suspects(&kept, &class!("home/meter" { kwh: i64 }), &[]), "total>kwh");
    assert!(compare(&kept, &total, &[]).unwrap().warnings.is_empty());
}

/// Returns the module of a meter that adds 1 to this field for each request.
macro_rules! counting {
    ($(#[$attribute:meta])? $field:ident) => {{
        #[derive(Default, State)]
        struct Meter { $(#[$attribute])? $field: i64 }
        #[function("home/meter", id = "main")]
        impl Meter {
            #[on_request]
            fn add(&mut self) -> i64 {
                self.$field += 1;
                self.$field
            }
        }
        Module::from(App::new("home").with::<Meter>())
    }};
}

#[test]
fn an_embedded_node_holds_an_object_until_its_field_has_the_stored_name() {
    let folder = scratch("held");
    let data = folder.path().join("data");
    let port = free_port();
    let file = folder.path().join("module.yaml");
    std::fs::write(&file, format!("kind: fogfun.http.v1/ingress\nspec: {{id: home/http, port: {port}}}\n"))
        .unwrap();
    let start = |module| fogfun::Node::builder(module, &data).module_file(&file).start().unwrap();
    let add = |headers: &str| post(port, "meter/main/add", headers, "");
    let add_and_wait = || add("prefer: wait=30\r\n").split_once("\r\n\r\n").unwrap().1.to_owned();

    let node = start(counting!(total));
    assert_eq!(add_and_wait(), "1");
    node.stop().unwrap();

    let node = start(counting!(energy));
    assert!(add("").starts_with("HTTP/1.1 202"));
    wait_until("the object waits", WAIT_MAX, || {
        let status =
            Command::new(env!("CARGO_BIN_EXE_fogfun")).args(["status", "--data"]).arg(&data).output();
        String::from_utf8_lossy(&status.unwrap().stdout).contains("#[stored(\"total\")]")
    });
    node.stop().unwrap();

    let node = start(counting!(
        #[stored("total")]
        energy
    ));
    assert_eq!(add_and_wait(), "3");
    node.stop().unwrap();
}
