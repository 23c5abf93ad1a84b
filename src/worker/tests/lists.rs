//! Lists of objects. The L numbers are those of docs/internals/protocols/lists.md.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};

use fogfun_core::admin::objects::{Declarations, ObjectAsk, ObjectRequest};
use fogfun_core::admin::{Action, AdminRequest, MIGRATION_ID, Migration};
use fogfun_core::function::{Expiration, PersistedValue};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_core::support::{ClusterCapabilities, DataFeatures};
use fogfun_module::{Module, REVIEW_MARK};
use fogfun_objects::prelude::*;
use serde::{Deserialize, Serialize};

use super::bench::{Bench, address, limits, with_effects};
use super::draw::{Draw, rounds};
use super::journal::replay_application;
use super::linked::application;
use crate::io::{Broadcast, WorkerInput};

const TIMEOUT: Duration = Duration::from_secs(60);
const NOTE_LIFE: Duration = Duration::from_secs(1_000);
const DEFAULT_CENTS: i64 = 7;

/// The answers that continuations have got, each with the thread of its test.
static ANSWERS: Mutex<Vec<(ThreadId, Answer<Found<Row>>)>> = Mutex::new(Vec::new());

fn keep_answer(answer: Answer<Found<Row>>) {
    ANSWERS.lock().unwrap().push((thread::current().id(), answer));
}

/// Takes the oldest answer of this test.
fn take_answer() -> Option<Answer<Found<Row>>> {
    let mut answers = ANSWERS.lock().unwrap();
    let position = answers.iter().position(|(test, _)| *test == thread::current().id())?;
    Some(answers.remove(position).1)
}

#[derive(State)]
struct Member {
    cents: i64,
    note: Option<String>,
}

impl Default for Member {
    fn default() -> Self {
        Self { cents: DEFAULT_CENTS, note: None }
    }
}

#[function("test/member")]
impl Member {
    const VISITS: PersistedTable<i64, i64> = PersistedTable::new("visits");

    #[on_message]
    fn act(&self, cx: &mut Cx<Self>, text: String) -> Result {
        let note = PersistedValue::<String>::with_expiration("note", Expiration::AfterWrite(NOTE_LIFE));
        match text.split_once(' ') {
            Some(("cents", cents)) => PersistedValue::<i64>::new("cents").set(cx, cents.parse()?)?,
            Some(("text", text)) => PersistedValue::<String>::new("cents").set(cx, text.to_owned())?,
            Some(("note", text)) => note.set(cx, text.to_owned())?,
            Some(("visits", _)) => (0..30).try_for_each(|day| Self::VISITS.set(cx, &day, 1))?,
            Some(("list", _)) => cx.ask(Self::all(&["cents", "note"]), TIMEOUT, cx.me().found()),
            _ => cx.forget(),
        }
        Ok(())
    }

    #[then]
    fn found(&self, members: Answer<Found<Row>>) {
        keep_answer(members);
    }
}

#[derive(Deserialize, Clone, Debug, PartialEq)]
struct Row {
    id: String,
    cents: i64,
    note: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
struct Page {
    least_cents: i64,
    skip: usize,
    limit: usize,
}

const EVERYTHING: Page = Page { least_cents: 0, skip: 0, limit: 1_000 };

#[derive(Default, State)]
struct Desk {
    total: u64,
}

#[function("test/desk")]
impl Desk {
    #[on_request]
    fn last_total(&self) -> u64 {
        self.total
    }

    #[on_message]
    fn list(&self, cx: &mut Cx<Self>, json: String) -> Result {
        let Page { least_cents, skip, limit } = serde_json::from_str(&json)?;
        let members = Member::all(&["cents", "note"]).filter("cents", ">=", least_cents);
        cx.ask(members.order_by("-cents").skip(skip).limit(limit), TIMEOUT, cx.me().found());
        Ok(())
    }

    fn without_note(&self, cx: &mut Cx<Self>) {
        cx.ask(Member::all(&["cents"]), TIMEOUT, cx.me().found());
    }

    fn mistake(&self, cx: &mut Cx<Self>, field: String, operator: String, value: serde_json::Value) {
        cx.ask(Member::all(&["cents", "note"]).filter(&field, &operator, value), TIMEOUT, cx.me().found());
    }

    #[then]
    fn found(&mut self, members: Answer<Found<Row>>) {
        self.total += members.as_ref().map_or(0, |members| members.total);
        keep_answer(members);
    }
}

fn app() -> App {
    App::new("test").with::<Member>().with::<Desk>()
}

fn bench(workers: usize) -> Bench {
    let module = Module::from(app());
    let limits = WorkerLimits { memory_bytes: 64 << 20, sizes: with_effects(1 << 20), ..limits() };
    Bench::with_application(workers, limits, application(&module.with_wiring(""), module))
}

/// Has members `0` to `99`, whose cents are their numbers.
fn club(workers: usize) -> Bench {
    let mut bench = bench(workers);
    for number in 0..100 {
        tell(&mut bench, number, &format!("cents {number}"));
    }
    bench.live();
    bench
}

fn tell(bench: &mut Bench, member: usize, text: &str) {
    bench.send(&address("test/member", &member.to_string()), text);
}

fn ask(bench: &mut Bench, desk: &str, page: Page) {
    bench.send(&address("test/desk", desk), serde_json::to_string(&page).unwrap());
    bench.live();
}

/// Lets each worker read a slice.
fn step(bench: &mut Bench) {
    bench.pass_time(Duration::from_millis(1));
    bench.live();
}

fn next_answer(bench: &mut Bench) -> Answer<Found<Row>> {
    for _ in 0..2_000 {
        step(bench);
        if let Some(answer) = take_answer() {
            return answer;
        }
    }
    panic!("the list has no answer");
}

fn list(bench: &mut Bench, page: Page) -> Answer<Found<Row>> {
    ask(bench, "desk", page);
    next_answer(bench)
}

fn assert_rejected(answer: Answer<Found<Row>>, words: &str) {
    let failed = answer.unwrap_err();
    assert!(failed.is_rejected && failed.reason.contains(words), "{failed:?}");
}

/// The stored values of each member, by its number.
#[derive(Default)]
struct Model(BTreeMap<usize, ModelMember>);

#[derive(Default)]
struct ModelMember {
    cents: Option<i64>,
    note: Option<String>,
    has_visits: bool,
}

impl ModelMember {
    fn exists(&self) -> bool {
        self.cents.is_some() || self.note.is_some() || self.has_visits
    }
}

impl Model {
    fn change(&mut self, bench: &mut Bench, draw: &mut Draw) {
        let number = draw.number("member", 0..=39);
        let cents = i64::try_from(draw.number("cents", 0..=12)).unwrap();
        let member = self.0.entry(number).or_default();
        let mut operate = |request| {
            let asks = vec![ObjectAsk { id: number.to_string(), request }];
            bench.ask(
                &number.to_string(),
                AdminRequest::Objects { function_type: "test/member".into(), asks },
            );
        };

        match draw
            .one_of("change", &["cents", "cents", "note", "note", "visits", "import", "remove", "forget"])
        {
            "import" => {
                operate(ObjectRequest::Import { values: [("cents".into(), Some(cents.to_string()))].into() });
                // An existing object goes on following a default that the import only repeats.
                let follows_default = member.exists() && member.cents.is_none() && cents == DEFAULT_CENTS;
                member.cents = (!follows_default).then_some(cents);
            }
            "remove" => {
                operate(ObjectRequest::Remove {});
                *member = ModelMember::default();
            }
            "forget" => {
                tell(bench, number, "forget");
                *member = ModelMember::default();
            }
            verb => {
                tell(bench, number, &format!("{verb} {cents}"));
                match verb {
                    "cents" => member.cents = Some(cents),
                    "note" => member.note = Some(cents.to_string()),
                    _ => member.has_visits = true,
                }
            }
        }
    }

    fn list(&self, page: Page) -> Found<Row> {
        let existing = self.0.iter().filter(|(_, it)| it.exists());
        let mut rows: Vec<_> = existing
            .map(|(number, it)| Row {
                id: number.to_string(),
                cents: it.cents.unwrap_or(DEFAULT_CENTS),
                note: it.note.clone(),
            })
            .filter(|row| row.cents >= page.least_cents)
            .collect();
        rows.sort_by_key(|row| Reverse(row.cents));
        Found { total: rows.len() as u64, rows: rows.into_iter().skip(page.skip).take(page.limit).collect() }
    }
}

#[test]
fn l1_lists_equal_a_plain_model_through_changes_expiry_folds_and_restarts() {
    for mut draw in rounds(6) {
        let mut bench = bench(draw.number("workers", 1..=3));
        let mut model = Model::default();
        for _ in 0..12 {
            for _ in 0..draw.number("changes", 0..=20) {
                model.change(&mut bench, &mut draw);
                bench.live();
            }
            match draw.one_of("event", &["none", "fold", "restart", "expiry"]) {
                "fold" => bench.fold(),
                "restart" => bench.restart(draw.number("workers", 1..=3)),
                "expiry" => {
                    bench.pass_time(NOTE_LIFE);
                    model.0.values_mut().for_each(|member| member.note = None);
                }
                _ => {}
            }

            let least_cents = i64::try_from(draw.number("least", 0..=9)).unwrap();
            let page =
                Page { least_cents, skip: draw.number("skip", 0..=3), limit: draw.number("limit", 0..=30) };
            assert_eq!(list(&mut bench, page).unwrap(), model.list(page));
        }
    }
}

#[test]
fn l2_an_object_counts_once_while_objects_change_and_folds_happen() {
    let mut bench = club(2);
    ask(&mut bench, "desk", EVERYTHING);
    for number in 0..10 {
        step(&mut bench);
        tell(&mut bench, number, "visits 0");
        tell(&mut bench, 99 - number, "cents 50");
        bench.live();
        bench.fold();
    }
    assert!(take_answer().is_none(), "the scan must still be under way");

    let found = next_answer(&mut bench).unwrap();
    assert_eq!((found.total, found.rows.len()), (100, 100));
}

#[test]
fn l3_a_crash_starts_the_scan_again_and_the_continuation_runs_once() {
    let mut bench = club(2);
    ask(&mut bench, "desk", EVERYTHING);
    for workers in [3, 1, 2] {
        (0..3).for_each(|_| step(&mut bench));
        bench.restart(workers);
    }
    assert_eq!(next_answer(&mut bench).unwrap().total, 100);

    bench.restart(1);
    bench.pass_time(2 * TIMEOUT);
    (0..200).for_each(|_| step(&mut bench));
    assert!(take_answer().is_none());
}

#[test]
fn a_long_list_waits_once_for_the_commit_of_a_record_before_each_slice() {
    let mut bench = club(1);
    ask(&mut bench, "desk", EVERYTHING);
    step(&mut bench);
    assert!(bench.is_timeout_due());

    tell(&mut bench, 0, "cents 5");
    for _ in 0..2 {
        bench.pass_time(Duration::ZERO);
        assert!(!bench.is_timeout_due(), "the record goes first");
        bench.pass_time(Duration::from_millis(2));
        assert!(bench.is_timeout_due(), "the list goes on without the commit");
    }
    assert_eq!(next_answer(&mut bench).unwrap().total, 100);
}

#[test]
fn l4_a_question_that_has_timed_out_gets_no_scan() {
    let mut bench = club(1);
    ask(&mut bench, "desk", EVERYTHING);
    bench.pass_time(2 * TIMEOUT);
    assert!(bench.workers[0].lists.poll_timeout().is_none());
    assert!(!next_answer(&mut bench).unwrap_err().is_rejected);
    assert_eq!(bench.status(0).messages_waiting, 0);
}

#[test]
fn l5_a_list_is_never_silently_short() {
    let mut bench = club(2);
    tell(&mut bench, 42, "text many");
    bench.live();
    assert_rejected(list(&mut bench, EVERYTHING), "`cents` of test/member/42 is stored with an old type");

    let mut bench = club(2);
    for worker in 0..2 {
        bench.tell(worker, WorkerInput::Hold(vec![Member::NAME]));
    }
    assert_rejected(list(&mut bench, EVERYTHING), "test/member is held");
    assert!(bench.statuses().iter().any(|status| !status.failed_questions.is_empty()));

    let mut bench = club(2);
    bench.fold();
    bench.damage(|key| matches!(key, Key::State { id: "42", .. }));
    bench.restart(2);
    assert_rejected(list(&mut bench, EVERYTHING), "damaged");
}

#[test]
fn l6_a_list_waits_for_a_migration_that_begins_during_its_scan() {
    let mut bench = club(2);
    ask(&mut bench, "desk", Page { least_cents: 8, ..EVERYTHING });
    (0..10).for_each(|_| step(&mut bench));

    let name = Some("cents".to_owned());
    let migration = Migration { function_type: "test/member".to_owned(), name, action: Action::Delete };
    bench.ask(MIGRATION_ID, AdminRequest::Migrate { migration });
    assert_eq!(next_answer(&mut bench).unwrap().total, 0);
}

#[test]
fn l7_beside_a_board_of_the_last_release_a_list_is_rejected_and_nothing_new_is_stored() {
    let mut bench = club(1);
    let newest = ClusterCapabilities::newest(bench.limits.sizes);
    let support = ClusterCapabilities { features: DataFeatures::LAST_RELEASE, ..newest };
    bench.tell(0, WorkerInput::Broadcast(Broadcast::Support(support)));

    assert_rejected(list(&mut bench, EVERYTHING), "upgrade all boards");
    assert!(bench.status(0).functions.iter().all(|function| function.function_type != "fogfun/all"));
}

#[test]
fn l8_a_dropped_question_gives_its_answer_to_no_later_one() {
    let mut bench = club(1);
    ask(&mut bench, "desk", EVERYTHING);
    step(&mut bench);
    bench.ask_all(AdminRequest::MessageDrop { function_type: "fogfun/all".to_owned(), id: None });
    assert_eq!(list(&mut bench, Page { least_cents: 90, ..EVERYTHING }).unwrap().total, 10);
}

#[test]
fn the_questions_of_many_objects_take_turns() {
    let mut bench = club(3);
    for desk in 0..9 {
        ask(&mut bench, &desk.to_string(), EVERYTHING);
    }
    for _ in 0..9 {
        assert_eq!(next_answer(&mut bench).unwrap().total, 100);
    }
}

#[test]
fn an_id_with_only_an_open_question_has_no_row() {
    let mut bench = club(1);
    tell(&mut bench, 500, "list all");
    assert_eq!(next_answer(&mut bench).unwrap().total, 100);
}

#[test]
fn a_short_list_is_answered_in_the_epoch_that_has_asked() {
    let mut bench = bench(1);
    tell(&mut bench, 1, "cents 1");
    list(&mut bench, EVERYTHING).unwrap();

    bench.send(&address("test/desk", "desk"), serde_json::to_string(&EVERYTHING).unwrap());
    bench.settle();
    assert!(!bench.workers[0].quick_calls.is_empty(), "the cut must wait");
    bench.pass_time(Duration::ZERO);
    bench.settle();
    assert!(take_answer().is_some());
    assert!(take_answer().is_none());
    assert!(bench.workers[0].quick_calls.is_empty());
}

#[test]
fn a_replay_gives_an_equal_question_its_recorded_answer() {
    let mut bench = club(1);
    list(&mut bench, EVERYTHING).unwrap();

    let application = Arc::clone(&bench.application);
    let limits = bench.limits.clone();
    let report = replay_application(0, &mut bench, application, limits).unwrap();
    assert!(report.states.first.is_empty());
    assert_eq!(take_answer().unwrap().unwrap().total, 100);
}

#[test]
fn the_harness_answers_at_once_and_fails_a_call_with_a_mistake() -> Result {
    let mut harness = Harness::new(app())?;
    for number in 8..12 {
        harness.send(Member::of(number.to_string()).act(format!("cents {}", number / 2)))?;
    }
    harness.send(Desk::of("desk").list(serde_json::to_string(&Page { skip: 1, ..EVERYTHING })?))?;
    let rows = take_answer().unwrap()?.rows;
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row.id)), ["11", "8", "9"]);

    let error = harness.send(Desk::of("desk").without_note()).unwrap_err().to_string();
    assert!(error.contains("have no `note`: add it to `all`"), "{error}");

    for (field, operator, value, words) in [
        ("cent", "==", "1", r#"no field `cent` to list. Its fields are ["cents", "note"]"#),
        ("visits", "==", "1", "no field `visits`"),
        ("cents", "=", "1", "the operator for `cents` is wrong"),
        ("cents", "<", r#""1""#, "does not fit `cents`"),
        ("cents", "contains", "1", "`contains` needs a string"),
        ("note", "<", "null", "only `==` and `!=`"),
        ("id", ">", "5", "does not fit `id`"),
    ] {
        let call = Desk::of("desk").mistake(field.into(), operator.into(), serde_json::from_str(value)?);
        let error = harness.send(call).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
    Ok(())
}

#[test]
fn the_declarations_name_the_continuations_that_flink_cannot_serve() {
    let printed = Module::from(app()).built_in().objects.unwrap();
    let review: serde_json::Value = serde_json::from_str(printed.split_once(REVIEW_MARK).unwrap().1).unwrap();
    let declarations = Declarations::parse(review["declarations"].as_str().unwrap());
    assert_eq!(declarations.objects["test/desk"].list_continuations, ["found"]);
}
