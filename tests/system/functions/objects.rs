//! Promise: an operator corrects, removes, exports and imports objects, and the broker agrees with the
//! fields.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::thread;

use fogfun_core::admin::objects::{CorrectedValues, ExpectedValue, ObjectAsk, ObjectRequest};
use fogfun_core::admin::{AdminReply, AdminRequest, AdminValue, Status};
use fogfun_core::value::Value as _;
use fogfun_host::operator::admin;

use super::classes::{Home, replace_by_app, wait_subscribed};
use crate::support::effort::HANG;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{boards, ingress, wait_until};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");
const METER: &str = include_str!("classes/meter.py");
const DOORS: &str = include_str!("classes/doors.py");
const DOOR_LOG: &str = "
class Log(Function, app=app, id='all'):
    lines: int = Field(0, publish='out/lines')
    @on('in/#')
    def seen(self, text: str):
        self.lines += 1
";

/// Starts a node whose meter `007` has had one reading.
fn with_meter() -> Option<(Home, Node)> {
    let home = Home::new("#")?;
    let mut node = Node::new(Path::new(FOGFUN), "", &[]);
    home.prepare(&mut node);
    replace_by_app(&node, METER);
    start(&mut node);
    ingress::send(home.broker.port, "in/007", "5", false);
    wait_topic(&home.out, "out/007/litres", "5");
    Some((home, node))
}

fn start(node: &mut Node) {
    let earlier_starts = python_starts(node);
    node.start();
    wait_subscribed(node);
    wait_until("Python has started", WAIT_MAX, || python_starts(node) > earlier_starts);
}

fn wait_serving(node: &Node) {
    wait_subscribed(node);
    wait_until("Python has started", WAIT_MAX, || python_starts(node) > 0);
}

/// The log also has the node's earlier runs.
fn python_starts(node: &Node) -> usize {
    node.log().matches("is serving").count()
}

/// Returns the exit code, and both outputs in one text.
pub(crate) fn run(node: &Node, command: &str) -> (Option<i32>, String) {
    let output = node.command(&command.split(' ').collect::<Vec<_>>());
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[track_caller]
pub(crate) fn expect(node: &Node, command: &str, code: i32, words: &str) {
    let (exit, text) = run(node, command);
    assert!(exit == Some(code) && text.contains(words), "{command}: {exit:?}\n{text}\n{}", node.log_tail());
}

fn export(node: &Node, options: &str) -> Vec<String> {
    let (exit, text) = run(node, &format!("state export city/meter{options}"));
    assert_eq!(exit, Some(0), "{text}");
    let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

pub(super) fn import_of(node: &Node, table: &str) -> String {
    format!("state import city/meter {}", node.write_file("table", table).display())
}

/// The last payload of each topic, unless that is empty.
pub(super) fn topics(subscriber: &Subscriber) -> BTreeMap<String, String> {
    let records = subscriber.records();
    let mut last: BTreeMap<_, _> =
        records.iter().map(|it| (it.topic.clone(), it.text().to_owned())).collect();
    last.retain(|topic, payload| !payload.is_empty() && !topic.starts_with("in/"));
    last
}

pub(super) fn wait_topic(subscriber: &Subscriber, topic: &str, payload: &str) {
    let has_it = || topics(subscriber).get(topic).is_some_and(|last| last == payload);
    wait_until(&format!("{topic} has {payload}"), WAIT_MAX, has_it);
}

/// Checks what a meter in either language reports about corrections, and which it refuses as conflicts.
pub(super) fn check_reports_of_corrections(node: &Node) {
    let correct = |state: &str, text: Option<&str>, expected| {
        let request = ObjectRequest::Correct { state: state.into(), text: text.map(Into::into), expected };
        let asks = vec![ObjectAsk { id: "new".to_owned(), request }];
        let request = AdminRequest::Objects { function_type: "city/meter".to_owned(), asks };
        let line = admin::ask(&node.data(), &request).unwrap().unwrap();
        let Ok(AdminReply::Objects { mut answers }) = serde_json::from_str(&line) else { panic!("{line}") };
        let answer = answers.remove(0);
        assert_eq!((answer.error.is_some(), answer.unanswered), (answer.is_conflict, None), "{line}");
        (answer.is_conflict, answer.corrected)
    };
    let values = |before, after| Some(CorrectedValues { before, after });
    let long = |number: i64| Some(AdminValue::new(i64::TYPENAME, &number.encode()));
    let mean = AdminValue::new(f64::TYPENAME, &2.5_f64.encode());
    let stored = || Some(mean.clone());
    let bytes = |bytes: &str| ExpectedValue::Value(bytes.to_owned());

    correct("litres", Some("5"), ExpectedValue::Any);
    assert_eq!(correct("litres", Some("7"), ExpectedValue::Any), (false, values(long(5), long(7))));
    assert_eq!(correct("mean", Some("2.5"), bytes("")), (true, values(None, None)));
    assert_eq!(correct("mean", Some("2.5"), ExpectedValue::None), (false, values(None, stored())));
    assert_eq!(correct("mean", Some("1"), ExpectedValue::None), (true, values(stored(), stored())));
    assert_eq!(correct("mean", None, bytes(&mean.bytes)), (false, values(stored(), None)));
    expect(node, "state set city/meter new is_open false", 0, "set to false; it was true");

    let large = format!(r#"[{{"street": "{}"}}]"#, "x".repeat(CorrectedValues::VALUE_BYTES_MAX));
    assert_eq!(correct("places", Some(&large), ExpectedValue::Any), (false, None));
    expect(
        node,
        "state set city/meter new places []",
        0,
        "set; the object has not reported the earlier value",
    );
}

#[test]
fn an_object_reports_what_a_correction_has_replaced() {
    let Some((_home, node)) = with_meter() else { return };
    check_reports_of_corrections(&node);
}

#[test]
fn a_correction_is_checked_published_and_shown() {
    let Some((home, mut node)) = with_meter() else { return };
    expect(&node, "state set city/meter/007 tariff 12,50", 2, "`tariff`");
    expect(&node, "state set city/meter/007 litres 70", 0, "set to 70; it was 5");
    wait_topic(&home.out, "out/007/litres", "70");
    expect(&node, "why city/meter/007", 0, "set litres to 70");
    expect(&node, "state set city/meter/007 mean -5", 0, "set to -5");
    expect(&node, "state set city/meter/007 litre 5", 3, "has no field `litre`; its fields are `litres`");
    expect(&node, "state set city/metre/007 litres 5", 3, "no function type `city/metre`");
    expect(&node, "state set city/metre/007 litres 5 --type long", 0, "no function type `city/metre`");
    expect(&node, "state delete city/metre/007 litres", 0, "deleted");
    expect(&node, "timers city/metre", 0, "no function type `city/metre`; it has city/meter");
    expect(&node, "timers cancel city/meter/007 reading", 0, "cancelled: reading(0)");
    expect(&node, "timers cancel city/meter/007 reading", 3, "add one of these timers");

    node.stop();
    expect(&node, "state set city/meter 007 litres 80", 0, "neither checked nor published to out/007/litres");
    node.start();
    wait_topic(&home.out, "out/007/litres", "80");
}

#[test]
fn a_field_is_restored_although_python_starts_after_the_last_attempt() {
    let Some((home, mut node)) = with_meter() else { return };
    node.stop();
    expect(&node, "state set city/meter 007 litres 80", 0, "neither checked nor published");
    let obstacle = node.write_file("obstacle", "");
    let fails = format!("import os\nassert not os.path.exists({obstacle:?})\n");
    node.write_file("app.py", &format!("{METER}\n{fails}"));
    node.start();
    wait_until("the last attempt has failed", HANG, || node.log().contains("cannot compare the published"));
    assert_eq!(python_starts(&node), 1);
    std::fs::remove_file(obstacle).unwrap();
    wait_until("Python has started", HANG, || python_starts(&node) > 1);
    wait_topic(&home.out, "out/007/litres", "80");
}

#[test]
fn a_removed_object_leaves_nothing_and_stays_away() {
    let Some((home, mut node)) = with_meter() else { return };
    wait_until("three values and two entities are there", WAIT_MAX, || topics(&home.out).len() == 5);
    expect(&node, "state delete city/meter 007", 0, "--yes to remove it");
    expect(&node, "state get city/meter 007 litres", 0, "5");
    expect(&node, "state delete city/meter 007 --yes", 0, "removed");
    expect(&node, "state delete city/meter 007 --yes", 3, "has no state and no timer");
    node.kill();
    start(&mut node);
    wait_until("all topics are cleared", WAIT_MAX, || topics(&home.out).is_empty());
    assert_eq!(export(&node, " --json"), [""; 0]);
    assert_eq!(node.ask(&["timers"])["timers"], serde_json::json!([]));

    ingress::send(home.broker.port, "in/007", "2", false);
    wait_topic(&home.out, "out/007/litres", "2");
    wait_until("the entities are back", WAIT_MAX, || topics(&home.out).len() == 5);
}

#[test]
fn all_objects_are_removed_with_their_timers_and_topics() {
    let Some((home, mut node)) = with_meter() else { return };
    expect(&node, "state delete city/meter --all-ids", 0, "city/meter --all-objects --yes");
    expect(&node, "state delete city/meter --all-ids --yes", 0, "city/meter --all-objects --yes");
    expect(&node, "state set city/meter 8 litres 1", 0, "is a new object");
    expect(&node, "state delete city/meter --all-objects", 0, "found: 2 objects");
    node.stop();
    expect(&node, "state delete city/meter --all-objects --yes", 1, "the node is stopped");
    start(&mut node);
    expect(&node, "state delete city/meter --all-objects --yes", 0, "removed: 2 objects");
    expect(&node, "state delete city/meter --all-objects --yes", 3, "has a state or a timer");
    wait_until("all topics are cleared", WAIT_MAX, || topics(&home.out).is_empty());
}

#[test]
fn a_deleted_field_shows_its_default() {
    let Some((home, mut node)) = with_meter() else { return };
    expect(&node, "state delete city/meter 007 litres", 0, "deleted: 1");
    wait_topic(&home.out, "out/007/litres", "0");
    expect(&node, "state delete city/meter 8 litres", 3, "not found");
    expect(&node, "state set city/meter 007 is_open false", 0, "published");
    wait_topic(&home.out, "out/007/open", "false");
    node.stop();
    expect(&node, "state delete city/meter 007 is_open", 0, "not published to out/007/open");
    node.start();
    wait_topic(&home.out, "out/007/open", "true");
}

#[test]
fn the_listener_gets_the_stored_values_and_new_controls_but_no_default() {
    let Some((_home, mut node)) = with_meter() else { return };
    node.stop();
    let port = free_port();
    let listener = format!("kind: fogfun.mqtt.v1/listener\nspec: {{address: 127.0.0.1, port: {port}}}\n");
    node.write_file(
        "module.yaml",
        &format!("kind: fogfun.python.v1/app\nspec: {{file: app.py}}\n---\n{listener}"),
    );
    let fields = r#"
    total: int = Field(0, publish="out/{id}/total", home_assistant={})
    limit: Optional[int] = Field(None, publish="out/{id}/limit", home_assistant={}, settable=True)
"#;
    node.write_file("app.py", &format!("{METER}{fields}"));
    start(&mut node);
    let out = Subscriber::start(port, Version::Mqtt5, "new", "#", Qos::ExactlyOnce);
    wait_topic(&out, "out/007/litres", "5");
    ingress::send(port, "in/8", "1", false);
    for id in ["007", "8"] {
        let control = format!("homeassistant/number/fogfun/out_{id}_limit/config");
        wait_until("the control is announced", WAIT_MAX, || topics(&out).contains_key(&control));
    }
    assert!(out.records().iter().all(|it| it.topic != "out/007/total" && !it.topic.ends_with("/limit")));
}

#[test]
fn a_broker_that_has_lost_its_values_gets_the_fields_again_but_no_output() {
    let Some((Home { out, mut broker, .. }, node)) = with_meter() else { return };
    drop(out);
    // A result that is still under way would be repeated.
    wait_until("all results have left", WAIT_MAX, || {
        Status::from(node.status().0).connectors().all(|connector| connector.outbox_entries == 0)
    });
    broker.kill();
    broker.forget();
    broker.start_again();
    let out = Subscriber::start(broker.port, Version::Mqtt5, "new", "out/#", Qos::ExactlyOnce);
    wait_topic(&out, "out/007/litres", "5");
    wait_topic(&out, "out/007/open", "true");
    assert_eq!(topics(&out).len(), 2);
}

/// Starts a node that has counted one retained opening of each door.
fn with_doors(doors: &[&str]) -> Option<(Home, Node)> {
    let home = Home::new("out/#")?;
    let mut node = Node::new(Path::new(FOGFUN), "", &[]);
    home.prepare(&mut node);
    replace_by_app(&node, DOORS);
    start(&mut node);
    for door in doors {
        ingress::send(home.broker.port, &format!("in/{door}"), "1", true);
        wait_topic(&home.out, &format!("out/{door}/count"), "1");
    }
    Some((home, node))
}

#[test]
fn a_class_with_a_wider_topic_repeats_no_retained_record_for_the_others() {
    let Some((home, mut node)) = with_doors(&["front", "back"]) else { return };
    expect(&node, "state delete home/door back --yes", 0, "removed");

    // The broker sends each further opening behind the retained records of the start.
    for (code, count) in [(format!("{DOORS}{DOOR_LOG}"), "11"), (DOORS.to_owned(), "21")] {
        node.stop();
        node.write_file("app.py", &code);
        start(&mut node);
        ingress::send(home.broker.port, "in/front", "10", false);
        wait_topic(&home.out, "out/front/count", count);
        wait_topic(&home.out, "out/lines", "3");
        assert!(!topics(&home.out).contains_key("out/back/count"), "the removed door is back");
    }
}

#[test]
fn a_plain_field_follows_a_new_topic_and_returns_after_a_lost_session() {
    let Some((Home { out, mut broker, .. }, mut node)) = with_doors(&["front"]) else { return };
    node.stop();
    node.write_file("app.py", &DOORS.replace("{id}/count", "{id}/openings"));
    start(&mut node);
    wait_topic(&out, "out/front/openings", "1");
    drop(out);

    // A result that is still under way would be repeated.
    wait_until("all results have left", WAIT_MAX, || {
        Status::from(node.status().0).connectors().all(|connector| connector.outbox_entries == 0)
    });
    broker.kill();
    broker.forget();
    broker.start_again();
    let out = Subscriber::start(broker.port, Version::Mqtt5, "new", "out/#", Qos::ExactlyOnce);
    wait_topic(&out, "out/front/openings", "1");
}

#[test]
fn a_table_is_checked_first_and_comes_back_as_it_was() {
    let Some((home, node)) = with_meter() else { return };
    let before = export(&node, "");
    let wrong = import_of(&node, "id;tariff;litres\n1;0,5;\n2;;many\n");
    expect(&node, &wrong, 1, "line 3, column `litres`");
    assert_eq!(export(&node, ""), before);

    let table = "\u{feff}Meters\nID;Tariff;Note;Checked;Mean;Places;litres\n\
                 007;0,35;=1+1;31.12.2026;1,5;\"[{\"\"street\"\": \"\"a;b\"\"}]\";\n08;;null;;;;9\n";
    expect(&node, &import_of(&node, table), 0, "new: 1 object (08)\nchanged: tariff of 1 object");
    expect(&node, &import_of(&node, "id,note\n7,x\n"), 1, "`7` is new, but `007` exists");
    expect(&node, &import_of(&node, "id,litres\n1,1\n,2\n"), 1, "line 3, column `id`: the id is empty");
    wait_topic(&home.out, "out/08/litres", "9");
    assert!(!topics(&home.out).contains_key("out/08/open"));
    let exported = export(&node, "");
    assert_eq!(
        exported,
        [
            r#"007,5,true,0.35,'=1+1,2026-12-31,1.5,"[{""street"": ""a;b""}]""#,
            "08,9,true,0.30,null,,,[]",
            "id,litres,is_open,tariff,note,checked,mean,places",
        ]
    );
    for options in ["", " --json"] {
        let (_, table) = run(&node, &format!("state export city/meter{options}"));
        expect(&node, "state delete city/meter 007 --yes", 0, "removed");
        expect(&node, &import_of(&node, &table), 0, "imported: 2 rows\nnew: 1 object (007)\n");
        assert_eq!(export(&node, ""), exported);
    }
}

#[test]
fn a_table_survives_a_spreadsheet() {
    let Some((_home, node)) = with_meter() else { return };
    check_tables_of_spreadsheets(&node);
}

/// Runs the cases of both languages, on a node that serves `city/meter`.
pub(super) fn check_tables_of_spreadsheets(node: &Node) {
    let import = |table: &str, code, words| expect(node, &import_of(node, table), code, words);
    import("id,litres,tariff,note,mean\nHall,100000000000,0.004,a;=1,0.30000000000000004\n", 0, "(Hall)");
    let before = export(node, "");
    assert!(before.iter().any(|row| row.starts_with(r#"Hall,100000000000,true,0.004,"a;=1",,0.3000"#)));

    import("id,litres\nHall,12.000\n", 1, "line 2, column `litres`: `12.000` is ambiguous");
    import("id,mean,tariff\nHall,1.250,\"0,35\"\n", 1, "because line 2 has `0,35`");
    import("id,litres\nHall,8.94902E+018\n", 1, "column `litres`: `8.94902E+018` looks like a long number");
    import("id;note\nnew;8,94902E+018\n", 1, "column `note`: `8,94902E+018` looks like a long number");
    import("id,litres,mean\nHall,1E+11,0.3\n", 0, "imported: 1 row");
    let (_, table) = run(node, "state export city/meter --decimal-comma");
    assert!(table.contains(r#"Hall;100000000000;true;"0,004";"a;=1";;"0,3000"#), "{table}");
    import(&table, 0, "imported");
    expect(node, "state export city/meter --decimal-comma --json", 2, "JSON has no decimal commas");

    let dry_run = |table| run(node, &format!("{} --dry-run", import_of(node, table)));
    let preview = "checked: 2 rows\nwould create: 1 object (hall)\nwould change: tariff of 1 object\n  \
                   Hall: 0.004 -> 4\nNothing was changed.\nwarning: line 3, column `id`: `hall` is new, and \
                   differs from `Hall` only in letter case\n";
    assert_eq!(dry_run("id,tariff,is_open\nHall,4,TRUE\nhall,1,\n"), (Some(0), preview.to_owned()));
    assert_eq!(dry_run("id,litres\nHall,many\n").0, Some(1));
    assert_eq!(export(node, ""), before);

    let file = node.write_file("table", "");
    std::fs::write(&file, b"id,note\nHall,Stra\xdfe\n").unwrap();
    expect(node, &format!("state import city/meter {}", file.display()), 1, "line 2 is not UTF-8: save");
    std::fs::write(&file, b"{\"id\": \"Hall\", \"note\": \"Stra\xdfe\"}\n").unwrap();
    expect(node, &format!("state import city/meter {}", file.display()), 1, "save the file as UTF-8");
    assert_eq!(export(node, ""), before);
    import(r#"{"id": "Hall", "note": "8.94902E+018"}"#, 0, "changed: note");
    import("id,note\nHall,8.94902E+018\n", 0, "imported: 1 row");

    let typed = "id, note, litres\nHall, East, 2\nTotal, , 2\n";
    import(typed, 0, "line 3, column `id`: `Total` looks like a row of sums");
    assert!(export(node, "").iter().any(|row| row.starts_with("Hall,2,true,0.004,East,")));
    assert_eq!(dry_run(typed), (Some(0), "checked: 2 rows\nNothing was changed.\n".to_owned()));
}

#[test]
fn a_time_from_a_spreadsheet_gets_the_zone_and_an_exported_one_does_not() {
    let Some((_home, mut node)) = with_meter() else { return };
    node.stop();
    let app = METER.replace("App(\"city\")", "App(\"city\", zone=\"Europe/Berlin\")");
    let app = app.replace("import date\n", "import date, datetime\n");
    node.write_file("app.py", &format!("{app}\n    seen: Optional[datetime] = None\n"));
    start(&mut node);
    wait_until("the field is declared", WAIT_MAX, || {
        run(&node, "state export city/meter").1.contains("seen")
    });
    expect(&node, &import_of(&node, "id;seen\na;31.12.2026 10:00:00\nb;2026-12-31T10:00:00\n"), 0, "new: 2");
    expect(&node, "state set city/meter c seen 2026-07-01T10:00", 0, "2026-07-01T10:00:00+02:00");
    let rows = export(&node, "");
    assert!(rows[1].ends_with(",2026-12-31T10:00:00+01:00"), "{rows:?}");
    assert!(rows[2].ends_with(",2026-12-31T10:00:00"), "{rows:?}");
    expect(&node, "state set city/meter d seen 2026-07-01T10:00:00", 0, "warning: this time has no zone");
    expect(&node, "state set city/meter d seen 2026-07-01T10:00:00Z", 0, "10:00:00+00:00");
    expect(&node, "state set city/meter d seen 2026-07-01T11:00:00", 0, "11:00:00+02:00\"; it was");

    node.stop();
    expect(&node, "state set city/meter d seen 2026-07-01T12:00:00", 0, "again with your offset");
    expect(&node, "state set city/meter a seen 2026-08-01T10:00", 0, "Repeat this command later");
    expect(&node, "state set city/meter c seen soon", 0, "Repeat this command later");
    start(&mut node);
    wait_until("the node serves", WAIT_MAX, || run(&node, &import_of(&node, "id,note\na,x\n")).0 == Some(0));
    for id in ["a", "c"] {
        expect(&node, &format!("state set city/meter {id} seen 2026-08-01T10:00"), 0, "10:00:00+02:00");
    }
}

#[test]
fn an_import_that_a_takeover_interrupts_can_be_repeated() {
    const ROWS: usize = 1_000;
    let Some(home) = Home::new("out/#") else { return };
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::with_binary(Path::new(FOGFUN), "", &places);
    for board in &mut boards {
        home.prepare(board);
        replace_by_app(board, &METER.replace(", home_assistant={}", ""));
        board.start_with(&[]);
    }
    boards.iter_mut().for_each(Node::wait_ready);
    boards::wait_for_equal_copies(&boards);
    let first = boards::serving(&boards, None);
    wait_serving(&boards[first]);
    let mut table = String::from("id,litres\n");
    for id in 1..=ROWS {
        writeln!(table, "{id},{id}").unwrap();
    }
    thread::scope(|scope| {
        let node = &boards[first];
        scope.spawn(|| run(node, &import_of(node, &table)));
        wait_until("the first row is set", WAIT_MAX, || home.out.count() > 0);
        node.kill_unreaped();
    });
    let node = &boards[boards::serving(&boards, Some(first))];
    wait_serving(node);
    expect(node, &import_of(node, &table), 0, "imported: 1,000 rows");
    let is_whole = |row: &&String| row.split(',').next() == row.split(',').nth(1);
    assert_eq!(export(node, "").iter().filter(is_whole).count(), ROWS);
    wait_until("each value is published", WAIT_MAX, || topics(&home.out).len() == ROWS);
    assert_eq!(home.out.count(), ROWS);
}
