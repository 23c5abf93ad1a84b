//! Renames and deletions for all ids, with a crash after each of their steps.

mod declared;
mod tokens;

use std::collections::BTreeMap;
use std::time::Duration;

use fogfun_core::admin::{
    Action, AdminReply, AdminRequest, AdminValue, DeadLetterFilter, MIGRATION_ID, Migration, MigrationStatus,
    StateFilter,
};
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::function::{
    Context, FunctionError, PersistedAppendingBuffer, PersistedTable, PersistedValue, StatefulFunction,
};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_core::state::migration::MIGRATION_KEY;
use fogfun_core::value::TypedValue;
use fogfun_core::value::key_group::Placement;
use fogfun_module::Module;

use super::bench::*;
use crate::memory::MemoryWatermark;

const COUNT: PersistedValue<i64> = PersistedValue::new("count");
const ROWS: PersistedTable<i64, i64> = PersistedTable::new("rows");
const NOTES: PersistedAppendingBuffer<String> = PersistedAppendingBuffer::new("notes");
const IDS: [&str; 6] = ["0", "1", "2", "3", "4", "5"];

/// The function of every type. Only `look` and `ring` tell the ear.
fn act(ear: &Ear, context: &mut Context<'_>, text: &str) -> Result<(), FunctionError> {
    let own = context.self_address().clone();
    let minute = Duration::from_secs(60);
    match text.split(' ').collect::<Vec<_>>()[..] {
        ["count", count] => COUNT.set(context, count.parse().unwrap()),
        ["rows", from, to] => {
            (from.parse().unwrap()..to.parse().unwrap()).try_for_each(|row: i64| ROWS.set(context, &row, row))
        }
        ["note", note] => NOTES.append(context, note.to_owned()),
        ["relay", id, note] => context.send(address("test/new", id), format!("note {note}")),
        ["timer", token] => context.send_after_with_token(minute, own, format!("ring {token}"), token),
        ["wake", id] => context.send_after(minute, address("test/old", id), "ring woken"),
        ["cancel", token] => context.cancel(token),
        ["ring", token] => {
            let caller = context.caller().unwrap().function_type().to_string();
            ear.hear(context, &format!("{} rings {token} from {caller}", own.function_type()));
            Ok(())
        }
        ["look"] => {
            let count = COUNT.get(context)?;
            let rows = ROWS.keys(context)?;
            let notes = NOTES.view(context)?;
            ear.hear(context, &format!("{count:?}, {} rows, {}", rows.len(), notes.join(" ")));
            Ok(())
        }
        _ => Err(FunctionError::new("as asked")),
    }
}

fn version(ear: &Ear, types: &[&'static str]) -> Module {
    let mut module = Module::new();
    for function_type in types.iter().copied().chain(["test/a"]) {
        let ear = ear.clone();
        module = module.function(function_type, move || {
            let ear = ear.clone();
            move |context: &mut Context<'_>, message: &TypedValue| {
                act(&ear, context, &message.get::<String>()?)
            }
        });
    }
    module
}

fn both_types(ear: &Ear, workers: usize, limits: WorkerLimits) -> Bench {
    Bench::new(workers, WorkerLimits { attempts_max: 1, ..limits }, version(ear, &["test/old", "test/new"]))
}

fn tell(bench: &mut Bench, function_type: &'static str, id: &str, text: &str) {
    bench.send(&address(function_type, id), text);
    bench.live();
}

/// Every id has a count under the old type, and the first has a table of several pages. Some are folded.
fn filled(ear: &Ear, workers: usize) -> Bench {
    let mut bench = both_types(ear, workers, limits());
    tell(&mut bench, "test/old", "0", "rows 0 100");
    bench.fold();
    tell(&mut bench, "test/old", "0", "rows 100 120");
    for id in IDS {
        tell(&mut bench, "test/old", id, "count 7");
    }
    bench
}

fn as_filled() -> Vec<String> {
    IDS.map(|id| format!("{id} Some(7), {} rows, ", if id == "0" { 120 } else { 0 })).into()
}

fn as_empty() -> Vec<String> {
    IDS.map(|id| format!("{id} None, 0 rows, ")).into()
}

fn migration(function_type: &str, name: Option<&str>, action: Action) -> Migration {
    Migration { function_type: function_type.to_owned(), name: name.map(str::to_owned), action }
}

fn rename(to: &str, replace: bool) -> Action {
    Action::Rename { to: to.to_owned(), replace }
}

fn old_to_new(replace: bool) -> Migration {
    migration("test/old", None, rename("test/new", replace))
}

fn ask(bench: &mut Bench, id: &str, question: AdminRequest) -> AdminReply {
    bench.ask(id, question).unwrap_or_else(|| {
        bench.commit();
        bench.answer().unwrap()
    })
}

fn begin(bench: &mut Bench, migration: &Migration) -> AdminReply {
    ask(bench, MIGRATION_ID, AdminRequest::Migrate { migration: migration.clone() })
}

fn progress(bench: &mut Bench) -> Option<MigrationStatus> {
    match ask(bench, MIGRATION_ID, AdminRequest::MigrationProgress) {
        AdminReply::Migration { status } => status.map(|status| *status),
        other => panic!("{other:?}"),
    }
}

fn is_running(bench: &mut Bench) -> bool {
    progress(bench).is_some_and(|status| status.is_running)
}

/// Lets each worker make one step, and commits that.
fn step(bench: &mut Bench) {
    bench.pass_time(Duration::from_millis(1));
    bench.live();
}

fn finish(bench: &mut Bench) -> Option<MigrationStatus> {
    for _ in 0..5_000 {
        let has_ended = !is_running(bench);
        step(bench);
        if has_ended {
            return progress(bench);
        }
    }
    panic!("it never ends: {:?}", progress(bench));
}

fn run(bench: &mut Bench, migration: &Migration) -> MigrationStatus {
    begin(bench, migration);
    finish(bench).unwrap()
}

/// Sends `look` to all ids, also while their type is paused, and returns what they see.
fn look(bench: &mut Bench, ear: &Ear, function_type: &'static str) -> Vec<String> {
    for id in IDS {
        bench.send(&address(function_type, id), "look");
    }
    bench.live();
    finish(bench);
    let mut seen = ear.take();
    seen.sort();
    seen
}

/// Loses a step that is not committed, in the middle of a fold, and starts with another number of workers.
fn crash(bench: &mut Bench, steps: usize) {
    bench.pass_time(Duration::from_millis(1));
    bench.begin_fold(|index| (index + steps).is_multiple_of(3));
    bench.restart(1 + steps % 3);
}

/// Crashes a migration after 0, 1, 2 … steps. The function sees `before` until the migration is stored, and
/// `after` from then on.
fn crash_at_each_step(
    prepare: impl Fn(&Ear) -> Bench,
    migration: &Migration,
    function_type: &'static str,
    [before, after]: [Vec<String>; 2],
) {
    let mut resumed = 0;
    for steps in 0.. {
        let ear = Ear::default();
        let mut bench = prepare(&ear);
        begin(&mut bench, migration);
        (0..steps).for_each(|_| step(&mut bench));
        let has_ended = !is_running(&mut bench);
        crash(&mut bench, steps);
        let is_resumed = is_running(&mut bench);
        if !is_resumed && !has_ended {
            assert_eq!(resumed, 0, "a stored migration is forgotten after {steps} steps");
            assert_eq!(look(&mut bench, &ear, function_type), before, "after {steps} steps");
            continue;
        }
        resumed += usize::from(is_resumed);
        assert_eq!(look(&mut bench, &ear, function_type), after, "after {steps} steps");
        bench.fold();
        let is_left = |key: &Key<'_>| match key {
            Key::State { function_type, name, .. } => {
                *function_type == migration.function_type
                    && migration.name.as_deref().is_none_or(|it| it == *name)
            }
            key => *key == MIGRATION_KEY,
        };
        assert_eq!(bench.stored(is_left), 0, "after {steps} steps");
        if has_ended {
            break;
        }
    }
    assert!(resumed >= 3, "only {resumed} crashes came in the middle");
}

#[test]
fn a_function_sees_no_state_of_a_renamed_type_or_all_wherever_the_node_crashes() {
    crash_at_each_step(|ear| filled(ear, 2), &old_to_new(false), "test/new", [as_empty(), as_filled()]);
}

#[test]
fn a_replaced_table_keeps_none_of_its_rows_and_loses_none_of_the_moved_ones_in_a_crash() {
    let prepare = |ear: &Ear| {
        let mut bench = filled(ear, 2);
        tell(&mut bench, "test/new", "0", "rows 90 200");
        tell(&mut bench, "test/new", "1", "note stays");
        bench
    };
    let mut before = as_empty();
    let mut after = as_filled();
    before[0] = "0 None, 110 rows, ".to_owned();
    before[1] += "stays";
    after[1] += "stays";
    crash_at_each_step(prepare, &old_to_new(true), "test/new", [before, after]);
}

#[test]
fn a_function_sees_all_its_states_or_none_wherever_their_deletion_crashes() {
    let delete = migration("test/old", None, Action::Delete);
    crash_at_each_step(|ear| filled(ear, 2), &delete, "test/old", [as_filled(), as_empty()]);
}

#[test]
fn a_finished_deletion_is_logged_with_what_it_deleted() {
    for (name, text) in [
        (Some("rows"), "the state `rows` of test/old is deleted for all ids"),
        (None, "the states of test/old are deleted for all ids"),
    ] {
        let mut bench = filled(&Ear::default(), 1);
        run(&mut bench, &migration("test/old", name, Action::Delete));
        assert_eq!(bench.events_of("states-migrated"), [text]);
    }
}

#[test]
fn a_renamed_state_is_whole_wherever_the_node_crashes() {
    let prepare = |ear: &Ear| {
        let mut bench = filled(ear, 1);
        run(&mut bench, &migration("test/old", Some("rows"), rename("lines", false)));
        bench
    };
    let without_rows = IDS.map(|id| format!("{id} Some(7), 0 rows, ")).into();
    let back = migration("test/old", Some("lines"), rename("rows", false));
    crash_at_each_step(prepare, &back, "test/old", [without_rows, as_filled()]);
}

#[test]
fn waiting_messages_come_once_and_before_newer_ones_wherever_the_node_crashes() {
    const WAITING: usize = 150;
    let id = id_of(0, 2);
    let relay = id_of(1, 2);
    for steps in 0.. {
        let ear = Ear::default();
        let mut bench = Bench::new(2, limits(), version(&ear, &["test/new"]));
        for note in 0..WAITING {
            bench.send(&address("test/old", &id), format!("note {note}"));
        }
        bench.live();
        bench.fold();
        bench.restart(2);
        begin(&mut bench, &old_to_new(false));
        while bench.stored(|key| *key == MIGRATION_KEY) == 0 {
            step(&mut bench);
            bench.fold();
        }
        // Each of these messages is late: it reaches its worker between the cut and the sender's barrier.
        for note in WAITING..WAITING + steps {
            bench.pass_time(Duration::from_millis(1));
            bench.send(&address("test/a", &relay), format!("relay {id} {note}"));
            bench.cut();
            bench.run(1, 16);
            bench.pass_time(Duration::from_millis(1));
            bench.gather();
            bench.tell_committed();
        }
        let has_ended = !is_running(&mut bench);
        crash(&mut bench, steps);
        bench.send(&address("test/new", &id), "look");
        finish(&mut bench);
        let notes: Vec<String> = (0..WAITING + steps).map(|note| note.to_string()).collect();
        assert_eq!(ear.take(), [format!("{id} None, 0 rows, {}", notes.join(" "))], "after {steps} steps");
        if has_ended {
            assert!(steps >= 3);
            break;
        }
    }
}

#[test]
fn timers_keep_their_tokens_and_ring_once_under_the_new_type_wherever_the_node_crashes() {
    for steps in 0.. {
        let ear = Ear::default();
        let mut bench = both_types(&ear, 2, limits());
        let id = id_of(0, 2);
        let other = id_of(1, 2);
        tell(&mut bench, "test/old", &id, "timer cancelled");
        tell(&mut bench, "test/old", &id, "timer replaced");
        bench.fold();
        bench.restart(2);
        tell(&mut bench, "test/old", &id, "timer kept");
        tell(&mut bench, "test/a", &other, &format!("wake {id}"));
        begin(&mut bench, &old_to_new(false));
        (0..steps).for_each(|_| step(&mut bench));
        let has_ended = !is_running(&mut bench);
        crash(&mut bench, steps);
        run(&mut bench, &old_to_new(false));
        tell(&mut bench, "test/new", &id, "cancel cancelled");
        tell(&mut bench, "test/new", &id, "timer replaced");
        bench.pass_time(Duration::from_secs(61));
        bench.live();
        let mut rung = ear.take();
        rung.sort();
        let expected = ["kept from test/new", "replaced from test/new", "woken from test/a"];
        assert_eq!(rung, expected.map(|what| format!("{id} test/new rings {what}")), "after {steps} steps");
        if has_ended {
            break;
        }
    }
}

#[test]
fn a_conflict_on_one_worker_refuses_the_rename_on_all() {
    let ear = Ear::default();
    let mut bench = filled(&ear, 3);
    tell(&mut bench, "test/new", "4", "count 1");
    let written = bench.log_bytes();
    let refusal = run(&mut bench, &old_to_new(false)).problem.unwrap();
    assert!(refusal.starts_with("the state `count` of test/new/4 exists already"), "{refusal}");
    assert_eq!(bench.log_bytes(), written);
    assert_eq!(look(&mut bench, &ear, "test/old"), as_filled());
    let status = run(&mut bench, &old_to_new(true));
    assert_eq!((status.found.conflicts, status.changed.ids, status.changed.entries), (1, 6, 126));
    assert_eq!(look(&mut bench, &ear, "test/new"), as_filled());
}

#[test]
fn a_count_writes_nothing_and_pauses_nothing() {
    let mut bench = filled(&Ear::default(), 2);
    let written = bench.log_bytes();
    begin(&mut bench, &migration("test/old", Some("rows"), Action::Count));
    step(&mut bench);
    assert!(
        is_running(&mut bench) && bench.workers.iter().all(|worker| !worker.instances.has_migration_pause())
    );
    let found = finish(&mut bench).unwrap().found;
    assert_eq!((found.ids, found.entries, bench.log_bytes()), (1, 120, written));
}

#[test]
fn other_functions_run_meanwhile_and_other_changes_of_the_type_are_refused() {
    let ear = Ear::default();
    let mut bench = filled(&ear, 1);
    begin(&mut bench, &old_to_new(false));
    step(&mut bench);
    tell(&mut bench, "test/a", "x", "look");
    tell(&mut bench, "test/new", "1", "look");
    assert_eq!(ear.take(), ["x None, 0 rows, "]);
    let delete =
        AdminRequest::StateDelete { function_type: "test/old".into(), id: "1".into(), name: "count".into() };
    assert!(
        matches!(ask(&mut bench, "1", delete), AdminReply::Error { text } if text.contains("being renamed"))
    );
    let other = begin(&mut bench, &migration("test/a", None, Action::Delete));
    assert!(
        matches!(other, AdminReply::Error { text } if text.contains("`fogfun state rename test/old test/new`"))
    );
    assert!(matches!(begin(&mut bench, &old_to_new(false)), AdminReply::Migration { .. }));
    finish(&mut bench);
    assert_eq!(ear.take(), ["1 Some(7), 0 rows, "]);
}

#[test]
fn a_wrong_name_is_refused() {
    let mut bench = filled(&Ear::default(), 1);
    for (name, to, cause) in [
        (None, "test/nwe", "no function is bound to the type `test/nwe`"),
        (None, "test/old", "the same as the old one"),
        (None, "fogfun/session", "reserved"),
        (None, "total", "namespace/name"),
        (Some("count"), "", "1 to 64 bytes"),
    ] {
        let reply = begin(&mut bench, &migration("test/old", name, rename(to, false)));
        assert!(matches!(&reply, AdminReply::Error { text } if text.contains(cause)), "{reply:?}");
    }
}

#[test]
fn dead_letters_follow_their_function() {
    let mut bench = filled(&Ear::default(), 2);
    IDS.iter().for_each(|id| tell(&mut bench, "test/old", id, "fail"));
    assert_eq!(run(&mut bench, &old_to_new(false)).changed.dead_letters, 6);
    for is_restarted in [false, true] {
        for (function_type, count) in [("test/old", 0), ("test/new", 6)] {
            let letters =
                DeadLetterFilter { function_type: Some(function_type.into()), ..Default::default() };
            let counted = bench.ask_all(AdminRequest::DeadLetterCount { letters });
            assert_eq!(counted, AdminReply::Done { count }, "{function_type}, restarted: {is_restarted}");
        }
        bench.restart(2);
    }
}

#[test]
fn a_rename_of_more_than_fits_in_memory_never_closes_the_intake() {
    let mut bench = both_types(&Ear::default(), 1, WorkerLimits { memory_bytes: 512 * 1024, ..limits() });
    for from in (0..3_000).step_by(100) {
        tell(&mut bench, "test/old", "0", &format!("rows {from} {}", from + 100));
    }
    (0..500).for_each(|id| tell(&mut bench, "test/old", &id.to_string(), "count 7"));
    let folds = bench.counter(0, "fold-wanted");
    begin(&mut bench, &old_to_new(false));
    while is_running(&mut bench) {
        bench.pass_time(Duration::from_millis(10));
        assert!(
            bench.workers[0].memory_used() <= bench.workers[0].account.stage(MemoryWatermark::CloseIntake)
        );
        bench.live();
    }
    assert!(folds + 2 <= bench.counter(0, "fold-wanted"), "the data fits in memory");
    bench.fold();
    assert_eq!(bench.stored(|key| matches!(key, Key::State { function_type: "test/new", .. })), 3_500);
    assert_eq!(bench.stored(|key| matches!(key, Key::State { function_type: "test/old", .. })), 0);
}

#[test]
fn the_reply_to_a_call_from_before_the_rename_changes_nothing() {
    fn counts(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
        COUNT.update(context, |count| count.unwrap_or(0) + 1).map(drop)
    }
    let make = |_: &_| Some(Box::new(counts) as Box<dyn StatefulFunction>);
    let mut endpoint = Endpoint::new(make, vec![("count", "io.statefun.types/long")]);
    let mut answer_all = |bench: &mut Bench| {
        while !bench.calls.is_empty() {
            bench.end_call(|body| endpoint.answer(body));
            bench.live();
        }
    };
    let mut bench = both_types(&Ear::default(), 1, limits());
    tell(&mut bench, "remote/old", "x", "first");
    answer_all(&mut bench);
    tell(&mut bench, "remote/old", "x", "second");
    assert_eq!(bench.calls.len(), 1);
    assert_eq!(
        run(&mut bench, &migration("remote/old", None, rename("remote/new", false))).changed.messages,
        1
    );
    answer_all(&mut bench);
    let list = AdminRequest::StateList { states: StateFilter::default(), after: None, entries_max: 10 };
    let AdminReply::State { entries, .. } = bench.ask_all(list) else { panic!() };
    let [entry] = &entries[..] else { panic!("{entries:?}") };
    let two = AdminValue::read("2", "io.statefun.types/long").unwrap();
    assert_eq!((&entry.function_type[..], &entry.value), ("remote/new", &two));
}

#[test]
fn damage_refuses_a_rename_and_keeps_one_that_has_begun_from_ending() {
    for has_begun in [false, true] {
        let ear = Ear::default();
        let mut bench = filled(&ear, 1);
        bench.fold();
        begin(&mut bench, &old_to_new(false));
        while has_begun && bench.stored(|key| *key == MIGRATION_KEY) == 0 {
            step(&mut bench);
            bench.fold();
        }
        bench.damage(|key| matches!(key, Key::State { id: "0", .. }));
        bench.restart(1);
        begin(&mut bench, &old_to_new(false));
        for _ in 0..20 {
            bench.pass_time(Duration::from_secs(1));
            bench.live();
        }
        let status = progress(&mut bench).unwrap();
        assert!(status.problem.unwrap().starts_with("storage is damaged"));
        assert_eq!(
            (status.is_running, bench.workers[0].instances.has_migration_pause()),
            (has_begun, has_begun)
        );
    }
}

#[test]
fn stored_states_are_counted_by_id_across_pages_and_workers() {
    let mut bench = filled(&Ear::default(), 3);
    for id in 0..200 {
        bench.send(&address("test/new", &id.to_string()), "count 1");
        bench.send(&address("test/new", &id.to_string()), "rows 0 3");
    }
    bench.live();
    let mut after = None;
    let mut counts = BTreeMap::<String, u64>::new();
    loop {
        let question = AdminRequest::StoredStates { after, only: None };
        let worker = question.workers(Placement::new(3))[0].0;
        let Some(AdminReply::StoredStates { states, next }) = bench.ask_worker(worker, question) else {
            panic!()
        };
        for stored in states {
            *counts.entry(stored.function_type).or_default() += stored.ids;
        }
        after = next;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(counts, BTreeMap::from([("test/new".to_owned(), 200), ("test/old".to_owned(), 6)]));
    assert!(bench.workers.iter().all(|worker| worker.epochs.first_effect().is_none()));
}
