//! What `check` says of an edit. Each case that both languages can express is written in both.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use fogfun::Module;
use fogfun::jiff::Timestamp;
use fogfun::jiff::civil::{Date, DateTime};
use fogfun::objects::edits::{Rename, compare};
use fogfun::objects::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::HOUR;
use crate::functions::stage::python;
use crate::support::scratch;

const METER: &str = include_str!("meter.py.txt");
/// Prints the declarations of each text in its input.
pub(super) const DECLARE: &str = "
import json, pathlib, sys
from fogfun._checks.schema import declarations
def declare(number, source):
    pathlib.Path(f'app{number}.py').write_text(source)
    names = {}
    exec(compile(source, f'app{number}.py', 'exec'), names)
    return json.dumps(declarations(names['app']))
print(json.dumps([declare(*pair) for pair in enumerate(json.loads(sys.argv[1]))]))
";

/// Returns the declarations of a `Meter` with these fields, methods and further items.
macro_rules! meter {
    ({ $($fields:tt)* } $({ $($methods:tt)* })? $(, $($items:item)*)?) => {{
        $($($items)*)?
        #[derive(Default, State)]
        struct Meter { $($fields)* }
        #[function("home/meter", id = "main")]
        impl Meter { $($($methods)*)? }
        declarations::<Meter>()
    }};
}

/// Returns those of a `Meter` whose field `totals` has these attributes.
macro_rules! totals {
    ($($attributes:tt)*) => {
        meter!({ totals: Totals }, #[derive(Default, Serialize, Deserialize)] struct Totals { $($attributes)* })
    };
}

/// Returns those of a `Meter` whose field `mode` has these variants.
macro_rules! mode {
    ($($variants:tt)*) => {
        meter!({ mode: Option<Mode> }, #[derive(Serialize, Deserialize)] enum Mode { $($variants)* })
    };
}

pub(super) fn declarations<F: Object>() -> String {
    let printed = Module::from(App::new("home").with::<F>()).built_in().objects.unwrap();
    let review: Value = serde_json::from_str(printed.rsplit_once("# review: ").unwrap().1).unwrap();
    review["declarations"].as_str().unwrap().to_owned()
}

#[derive(Default)]
struct Case {
    /// The words of the one warning, between which ` … ` stands. They are empty for a harmless edit.
    words: &'static str,
    /// What the edit replaces in `METER`, by what, and the further words of the warning.
    python: Option<[&'static str; 3]>,
    /// The declarations before and after the edit, and the further words.
    rust: Option<(String, String, &'static str)>,
    renames: Vec<Rename>,
}

fn warns(words: &'static str) -> Case {
    Case { words, ..Case::default() }
}

fn quiet() -> Case {
    Case::default()
}

impl Case {
    fn python(self, old: &'static str, new: &'static str, words: &'static str) -> Self {
        Self { python: Some([old, new, words]), ..self }
    }

    fn rust(self, before: &str, after: String, words: &'static str) -> Self {
        Self { rust: Some((before.to_owned(), after, words)), ..self }
    }

    fn renaming(self, rename: Value) -> Self {
        Self { renames: vec![serde_json::from_value(rename).unwrap()], ..self }
    }

    fn check(&self, before: &str, after: &str, further: &str) {
        let found = compare(before, after, &self.renames).unwrap().warnings;
        assert_eq!(found.len(), usize::from(!self.words.is_empty()), "{}: {found:?}", self.words);
        for words in self.words.split(" … ").chain(further.split(" … ")) {
            assert!(found.concat().contains(words), "`{words}` is not in {found:?}");
        }
    }
}

fn class_cases() -> Vec<Case> {
    #[derive(Default, State)]
    struct Plug {
        count: i64,
    }
    #[function("home/plug", id = "main")]
    impl Plug {}
    #[derive(Default, State)]
    struct Other {
        count: i64,
    }
    #[function("home/meter", id = "all")]
    impl Other {}
    let count = meter!({ count: i64 });
    vec![
        warns("the application `home` is gone").python(
            "App(\"home\")",
            "App(\"house\")",
            ":5: … App(\"home\")",
        ),
        warns("is gone, so its stored fields")
            .python("Meter(", "Plug(", ":10: the class Meter … name=\"meter\"")
            .rust(&count, declarations::<Plug>(), "edits.rs: … write `#[function(\"home/meter\")]`"),
        quiet().python("Meter(Function,", "Plug(Function, name='meter',", ""),
        quiet()
            .renaming(json!({"function": "home/plug", "formerly": "home/meter"}))
            .python("Meter(", "Plug(", "")
            .rust(&count, declarations::<Plug>(), ""),
        warns("are stored under the id `main`")
            .python("id=\"main\"", "id=\"all\"", ":10: … id=\"main\"")
            .rust(&count, declarations::<Other>(), "id = \"main\""),
    ]
}

fn field_cases() -> Vec<Case> {
    let count = meter!({ count: i64 });
    let seen = meter!({ seen: Vec<String> });
    vec![
        warns("the field Meter.count is gone").python("count:", "readings:", ":11: … name=\"count\"").rust(
            &count,
            meter!({ readings: i64 }),
            "#[stored(\"count\")]",
        ),
        quiet().python("count: int = 0", "readings: int = Field(0, name='count')", "").rust(
            &count,
            meter!({ #[stored("count")] readings: i64 }),
            "",
        ),
        quiet()
            .renaming(json!({"function": "home/meter", "state": "readings", "formerly": "count"}))
            .python("count:", "readings:", "")
            .rust(&count, meter!({ readings: i64 }), ""),
        warns("Meter.count now reads the state `old`")
            .python("count: int = 0", "count: int = Field(0, name='old')", "")
            .rust(&count, meter!({ #[stored("old")] count: i64 }), ""),
        warns("Meter.count was … dead letters")
            .python("count: int = 0", "count: str = ''", ":11: … `int` and is now `str`")
            .rust(&count, meter!({ count: String }), "`i64` and is now `String`"),
        warns("was `i64` and is now `u64`").rust(&count, meter!({ count: u64 }), ""),
        quiet().rust(&meter!({ count: u32 }), count.clone(), ""),
        quiet().python("count: int = 0", "count: Optional[float] = 0\n    more: int = 0", "").rust(
            &count,
            meter!({ more: i64, count: Option<f64> }),
            "",
        ),
        quiet().python("count: int = 0", "count: Union[int, str] = 0", ""),
        warns("lose their order").python("list[str] = []", "set[str] = set()", "").rust(
            &seen,
            meter!({ seen: BTreeSet<String> }),
            "",
        ),
        warns("Meter.seen[…] was").python("list[str]", "list[int]", "`str`").rust(
            &seen,
            meter!({ seen: Vec<Timestamp> }),
            "`String` and is now `Timestamp`",
        ),
        quiet().python("Optional[date] = None", "datetime = datetime.min", ""),
        warns("was `Date`").rust(&meter!({ day: Option<Date> }), meter!({ day: Option<Timestamp> }), ""),
        warns("was `DateTime` and is now `Date`").rust(&meter!({ day: DateTime }), meter!({ day: Date }), ""),
        quiet().rust(&meter!({ day: Date }), meter!({ day: DateTime }), ""),
        quiet().rust(&meter!({ by: BTreeMap<u8, u8> }), meter!({ by: BTreeMap<String, u8> }), ""),
        warns("the broker keeps its values on `kept`").rust(
            &meter!({ #[publish("kept")] count: i64 }),
            count.clone(),
            "",
        ),
        warns("Home Assistant keeps the entities of Meter.shown on `shown`")
            .python(", home_assistant={}", "", ":33:")
            .rust(&with_entity(), meter!({ #[publish("shown")] shown: i64 }), ""),
        warns("Meter.kept still expire 60 s").python("Field(0, expires=60)", "0", ""),
        quiet().python("expires=60", "expires=60, publish='kept'", "").rust(
            &count,
            meter!({ #[publish("kept")] count: i64 }),
            "",
        ),
    ]
}

fn with_entity() -> String {
    meter!({ #[publish("shown")] #[home_assistant(unit = "L")] shown: i64 })
}

#[test]
fn an_entity_is_left_behind_unless_a_field_keeps_its_topic() {
    let is_left = |after: String| {
        compare(&with_entity(), &after, &[])
            .unwrap()
            .warnings
            .concat()
            .contains("the entities of Meter.shown on `shown`")
    };
    assert!(is_left(meter!({ count: i64 })));
    assert!(is_left(meter!({ #[publish("moved")] #[home_assistant(unit = "L")] shown: i64 })));
    assert!(!is_left(meter!({ #[publish("shown")] #[home_assistant(unit = "L")] renamed: i64 })));
}

fn inner_type_cases() -> Vec<Case> {
    let totals = totals!(kwh: f64, since: Option<Timestamp>, parts: BTreeMap<u8, (String, Totals)>);
    let small = totals!(kwh: f64);
    let mode = mode!(Eco, Hot { celsius: f64 });
    vec![
        warns("`kwh` of Meter.totals is gone")
            .python("kwh:", "energy:", ":12: … Key(\"kwh\")")
            .rust(&small, totals!(#[serde(default)] energy: f64), "#[serde(alias = \"kwh\")]"),
        quiet()
            .python("kwh: float", "energy: Annotated[float, Key('kwh')]", "")
            .rust(&small, totals!(#[serde(alias = "kwh")] energy: f64), ""),
        quiet().python("kwh: float", "kwh: Annotated[float, Key('Total')]", ""),
        warns("Meter.totals.kwh was")
            .python("kwh: float", "kwh: int", "`float`")
            .rust(&small, totals!(kwh: i64), "`f64`"),
        warns("`parts` of Meter.totals")
            .python("float = 0\n    parts: Optional[list[\"Totals\"]] = None\n", "float = 0\n", "")
            .rust(&totals, totals!(kwh: f64, since: Option<Timestamp>), ""),
        warns("Meter.totals.parts[…][…] was `String`").rust(
            &totals,
            totals!(kwh: f64, since: Option<Timestamp>, parts: BTreeMap<u8, (bool, Totals)>),
            "",
        ),
        warns("lack `volts`")
            .python(
                "    kwh: float = 0\n    parts: Optional[list[\"Totals\"]] = None\nclass Meter(Function, app=app, id=\"main\"):\n    count: int = 0\n    totals: Totals = Totals()",
                "    volts: float\n    kwh: float = 0\n    parts: Optional[list[\"Totals\"]] = None\nclass Meter(Function, app=app, id=\"main\"):\n    count: int = 0\n    totals: Totals = Totals(1)",
                "Give it a default",
            )
            .rust(&totals!(at: Timestamp), totals!(at: Timestamp, volts: f64), "#[serde(default)]"),
        quiet()
            .python("kwh: float = 0", "kwh: float = 0\n    volts: float = 0", "")
            .rust(&small, totals!(#[serde(default)] volts: f64, kwh: f64, note: Option<String>), ""),
        quiet().python("Totals", "Sums", "").rust(
            &small,
            meter!({ totals: Sums }, #[derive(Default, Serialize, Deserialize)] struct Sums { kwh: f64 }),
            "",
        ),
        warns("Meter.mode was").python(", \"hot\"]", "]", ":13:").rust(&mode, mode!(Eco), "`Mode::Hot`"),
        quiet()
            .python(", \"hot\"]", ", \"hot\", \"off\"]", "")
            .rust(&mode, mode!(Off, Eco, Hot { celsius: f64 }), ""),
        warns("renamed a variant").rust(&mode!(Eco, Hot), mode!(Eco, Warm), ""),
        quiet().rust(&mode!(Eco, Hot), mode!(Eco, #[serde(alias = "Hot")] Warm), ""),
        warns("Meter.mode.Hot.celsius was `f64`").rust(&mode, mode!(Eco, Hot { celsius: u8 }), ""),
        warns("the member `HIGH` of Meter.level has another value").python("LOW HIGH", "LOW MID HIGH", ""),
        quiet().python("LOW HIGH", "LOW HIGH TOP", ""),
    ]
}

fn method_cases() -> Vec<Case> {
    let remind = meter!({} { fn remind(&self, _who: String, _what: String) {} });
    let reading = meter!({} { #[on("meter/{id}")] fn reading(&self, _watts: f64) {} });
    vec![
        warns("the method Meter.remind is gone, so timers")
            .python("remind", "nudge", ":21: … @stored(name=\"remind\")")
            .rust(&remind, meter!({} { fn nudge(&self) {} }), "#[stored(\"remind\")]"),
        quiet().python("    def remind", "    @stored(name='remind')\n    def nudge", "").rust(
            &remind,
            meter!({} { #[stored("remind")] fn nudge(&self, _person: String, _what: String, _: Option<u8>) {} }),
            "",
        ),
        warns("Meter.reading is gone, so records").python("def reading", "def power", "").rust(
            &reading,
            meter!({} { #[on("meter/{id}")] fn power(&self, _watts: f64) {} }),
            "",
        ),
        quiet().python("watts: float", "*, power: int", "").rust(
            &reading,
            meter!({} { #[on("meter/{id}")] fn reading(&self, _power: u8) {} }),
            "",
        ),
        warns("would pass their `who` as `what`")
            .python("who: str, what: str", "what: str, who: str", "")
            .rust(&remind, meter!({} { fn remind(&self, _what: String, _who: String) {} }), ""),
        warns("may lack `times`").python("what: str,", "what: str, times: int,", "Give it a default").rust(
            &remind,
            meter!({} { fn remind(&self, _who: String, _what: String, _times: u8) {} }),
            "Make it an `Option`",
        ),
        warns("Meter.remind(what) was")
            .python("what: str", "what: int", "`str`")
            .rust(&remind, meter!({} { fn remind(&self, _who: String, _what: u8) {} }), "`String`"),
        warns("2 positional arguments")
            .python("what: str,", "*, what: str = '',", "")
            .rust(&remind, meter!({} { fn remind(&self, _who: String) {} }), ""),
        warns("may lack `urgent`").python("urgent: bool = False", "urgent: bool", ""),
        warns("`urgent` is gone").python("urgent", "loud", "Key(\"urgent\")"),
        warns("a `key` was added to or removed from the timers of Meter.remind").python("after(60)", "after(60, key='a')", ""),
        warns("Meter.quoted is gone").python("quoted", "held", "name=\"quoted\""),
        warns("Meter.price is gone").python("price", "cost", ""),
        warns("Meter.quoted(tag) was `str` and is now `int`").python("tag: str", "tag: int", ""),
        quiet().python("receipt: Union[str,", "receipt: Union[float,", ""),
        quiet().python("helper", "assistant", ""),
        quiet().python("who", "person", ""),
        quiet().python("urgent: bool = False", "urgent: bool = False, times: int = 1", ""),
    ]
}

fn window_cases() -> Vec<Case> {
    macro_rules! windows {
        ($name:literal, $value:ty) => {
            meter!({} {
                const HOURS: Windows<$value> = Windows::tumbling($name, HOUR);
                #[on_window(Self::HOURS)]
                fn hours(&self, _: Window<$value>) {}
            })
        };
    }
    let hours = windows!("hours", fogfun::Summary);
    vec![
        warns("Meter.hours is gone").python("def hours", "def hourly", "name=\"hours\"").rust(
            &hours,
            windows!("hourly", fogfun::Summary),
            "the name \"hours\"",
        ),
        warns("`reduce` was added or removed").python("(3600)", "(3600, reduce=max, initial=0)", "").rust(
            &hours,
            windows!("hours", f64),
            "",
        ),
        warns("Meter.hours was `f64`").rust(&windows!("hours", f64), windows!("hours", bool), ""),
    ]
}

fn tag_cases() -> Vec<Case> {
    macro_rules! tagged {
        ($($keys:tt)*) => {
            meter!({ mode: Option<Mode> }, #[derive(Serialize, Deserialize)] #[serde($($keys)*)] enum Mode {
                Eco,
                Hot { celsius: f64 },
            })
        };
    }
    let tagged = tagged!(tag = "type");
    let released = tagged.replace(r#"["Any","type"]"#, r#"["Any"]"#);
    assert_ne!(released, tagged);
    let with_key =
        meter!({ mode: Option<Mode> }, #[derive(Serialize, Deserialize)] struct Mode { r#type: String });
    vec![
        warns("Meter.mode was … is now `an enum with the tag \"type\"`").rust(
            &mode!(Eco, Hot { celsius: f64 }),
            tagged.clone(),
            "Keep the old field",
        ),
        warns("was `Eco` and is now").rust(&mode!(Eco), tagged.clone(), ""),
        warns("the tag \"type\" … the tag \"kind\"").rust(&tagged, tagged!(tag = "kind"), ""),
        warns("was `an enum with the tag").rust(&tagged, mode!(Eco), "Keep the old field"),
        warns("Meter.mode was `Eco`").rust(&mode!(Eco), tagged!(tag = "type", content = "value"), ""),
        quiet().rust(&tagged, tagged.clone(), ""),
        quiet().rust(&released, tagged.clone(), ""),
        quiet().rust(&with_key, tagged, ""),
    ]
}

fn table_cases() -> Vec<Case> {
    let seen = meter!({} { const SEEN: PersistedTable<String, i64> = PersistedTable::new("seen"); });
    let known = meter!({} { const SEEN: PersistedTable<String, i64> = PersistedTable::new("known"); });
    let log = meter!({} { const LOG: PersistedAppendingBuffer<i64> = PersistedAppendingBuffer::new("log"); });
    // The release 0d7a165 declared no tables.
    let released = meter!({});
    vec![
        warns("`seen` of Meter is gone").rust(&seen, known.clone(), "edits.rs: … the name \"seen\""),
        warns("`log` of Meter is gone").rust(&log, meter!({}), ""),
        quiet().rust(
            &seen,
            meter!({} { const ALL: PersistedTable<String, i64> = PersistedTable::new("seen"); }),
            "",
        ),
        quiet()
            .renaming(json!({"function": "home/meter", "state": "known", "formerly": "seen"}))
            .rust(&seen, known, ""),
        quiet().rust(&released, seen, ""),
    ]
}

fn cases() -> Vec<Case> {
    [
        class_cases(),
        field_cases(),
        inner_type_cases(),
        tag_cases(),
        method_cases(),
        window_cases(),
        table_cases(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

#[test]
fn each_harmful_edit_in_rust_has_one_warning_and_each_other_none() {
    for case in cases() {
        if let Some((before, after, words)) = &case.rust {
            case.check(before, after, words);
        }
    }
}

#[test]
fn each_harmful_edit_in_python_has_one_warning_and_each_other_none() {
    let Some(python) = python() else { return };
    let cases: Vec<_> = cases().into_iter().filter_map(|case| Some((case.python?, case))).collect();
    let mut sources = vec![METER.to_owned()];
    for ([old, new, _], _) in &cases {
        assert!(METER.contains(old), "{old}");
        sources.push(METER.replace(old, new));
    }
    let folder = scratch("edits");
    let mut command = Command::new(python);
    command.args(["-B", "-c", DECLARE, &json!(sources).to_string()]).current_dir(folder.path());
    let output =
        command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let declared: Vec<String> = serde_json::from_slice(&output.stdout).unwrap();
    for (([.., words], case), after) in cases.iter().zip(&declared[1..]) {
        case.check(&declared[0], after, words);
    }
}
