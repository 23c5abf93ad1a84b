//! Renames that a module declares, and the messages of renamed windows.

use fogfun_core::admin::{NameCheck, RenameStatus};
use fogfun_core::function::{Handlers, Window, Windows};
use fogfun_core::state::migration::FORMER_NAMES_KEY;

use super::*;
use crate::io::{Broadcast, WorkerInput};

const FORWARD: &str = "function: test/new, formerly: test/old";
const BACK: &str = "function: test/old, formerly: test/new";

pub(super) fn start_module(bench: &mut Bench, module: Module, specs: &[&str]) {
    let documents =
        specs.iter().map(|spec| format!("\n---\nkind: fogfun.state.v1/rename\nspec: {{{spec}}}\n"));
    bench.application = linked_with(module, &documents.collect::<Vec<_>>().concat());
    bench.restart(2);
}

fn start(bench: &mut Bench, ear: &Ear, specs: &[&str]) {
    start_module(bench, version(ear, &["test/old", "test/new"]), specs);
}

fn tell_same_module(bench: &mut Bench) {
    tell_all(bench, Broadcast::SameModule);
}

fn tell_all(bench: &mut Bench, broadcast: Broadcast) {
    for worker in 0..bench.workers.len() {
        bench.tell(worker, WorkerInput::Broadcast(broadcast));
    }
    step(bench);
}

fn is_migrating(bench: &Bench) -> bool {
    bench.workers.iter().any(|worker| worker.passes.migrator.poll_timeout().is_some())
}

/// Lets all migrations end, and returns what the functions have said.
pub(super) fn heard(bench: &mut Bench, ear: &Ear) -> Vec<String> {
    for _ in 0..5_000 {
        step(bench);
        if !is_migrating(bench) {
            return ear.take();
        }
    }
    panic!("it never ends");
}

fn seen_by(bench: &mut Bench, ear: &Ear, function_type: &'static str) -> Vec<String> {
    tell(bench, function_type, "0", "look");
    heard(bench, ear)
}

fn reported(bench: &mut Bench) -> Vec<RenameStatus> {
    bench.statuses().into_iter().flat_map(|status| status.renames).collect()
}

fn has_former_names(bench: &mut Bench) -> bool {
    bench.fold();
    bench.stored(|key| *key == FORMER_NAMES_KEY) > 0
}

#[test]
fn messages_count_once_and_in_order_wherever_the_old_module_takes_over() {
    for steps in 0.. {
        let ear = Ear::default();
        let mut bench = filled(&ear, 2);
        start(&mut bench, &ear, &[FORWARD]);
        tell(&mut bench, "test/new", "0", "note a");
        (0..steps).for_each(|_| step(&mut bench));
        tell(&mut bench, "test/new", "0", "note b");
        let has_ended = !is_migrating(&bench);
        crash(&mut bench, steps);
        start(&mut bench, &ear, &[]);
        heard(&mut bench, &ear);
        tell(&mut bench, "test/old", "0", "note c");
        start(&mut bench, &ear, &[FORWARD]);
        assert_eq!(seen_by(&mut bench, &ear, "test/new"), ["0 Some(7), 120 rows, a b c"], "{steps} steps");
        if has_ended {
            assert!(steps >= 3);
            break;
        }
    }
}

#[test]
fn a_rename_waits_for_all_boards_only_once() {
    let ear = Ear::default();
    let mut bench = filled(&ear, 2);
    bench.is_shared = true;
    start(&mut bench, &ear, &[FORWARD]);
    assert!(seen_by(&mut bench, &ear, "test/new").is_empty());
    assert_eq!(seen_by(&mut bench, &ear, "test/a").len(), 1);
    assert!(matches!(begin(&mut bench, &old_to_new(false)), AdminReply::Error { .. }));
    assert!(!has_former_names(&mut bench));
    tell_same_module(&mut bench);
    assert_eq!(heard(&mut bench, &ear), as_filled()[..1]);
    bench.restart(3);
    assert_eq!(seen_by(&mut bench, &ear, "test/new"), as_filled()[..1]);
    assert_eq!(seen_by(&mut bench, &ear, "test/old"), as_filled()[..1]);
}

#[test]
fn a_conflict_overwrites_nothing_and_holds_the_function_until_the_operator_decides() {
    let ear = Ear::default();
    let mut bench = filled(&ear, 2);
    tell(&mut bench, "test/new", "0", "count 1");
    start(&mut bench, &ear, &[FORWARD]);
    assert!(seen_by(&mut bench, &ear, "test/new").is_empty());
    assert!(reported(&mut bench)[0].problem.as_ref().unwrap().contains("exists already"));
    run(&mut bench, &migration("test/old", Some("count"), Action::Delete));
    assert_eq!(heard(&mut bench, &ear), ["0 Some(1), 120 rows, "]);
    assert_eq!(reported(&mut bench), []);
}

#[test]
fn old_code_runs_again_only_after_the_opposite_rename() {
    let of_state = [
        "function: test/old, state: total, formerly: count",
        "function: test/old, state: count, formerly: total",
    ];
    for [forward, back] in [[FORWARD, BACK], of_state] {
        let ear = Ear::default();
        let mut bench = filled(&ear, 2);
        start(&mut bench, &ear, &[forward]);
        heard(&mut bench, &ear);
        start(&mut bench, &ear, &[]);
        assert!(seen_by(&mut bench, &ear, "test/old").is_empty());
        assert!(!reported(&mut bench)[0].is_declared);
        start(&mut bench, &ear, &[back]);
        assert_eq!(heard(&mut bench, &ear), as_filled()[..1]);
    }
}

#[test]
fn a_command_frees_a_former_name_once_the_module_lacks_it() {
    let back = migration("test/new", None, rename("test/old", false));
    let delete = migration("test/old", None, Action::Delete);
    for (command, seen) in [(&back, as_filled()), (&delete, as_empty())] {
        let ear = Ear::default();
        let mut bench = filled(&ear, 2);
        start(&mut bench, &ear, &[FORWARD]);
        heard(&mut bench, &ear);
        assert!(matches!(begin(&mut bench, &back), AdminReply::Error { .. }));
        assert!(!run(&mut bench, &delete).has_freed_name);
        start(&mut bench, &ear, &[]);
        assert!(run(&mut bench, command).has_freed_name);
        assert_eq!(seen_by(&mut bench, &ear, "test/old"), seen[..1]);
        assert!(!has_former_names(&mut bench));
    }
}

#[test]
fn a_function_and_its_state_are_renamed_together() {
    let ear = Ear::default();
    let mut bench = filled(&ear, 2);
    run(&mut bench, &migration("test/old", Some("rows"), rename("lines", false)));
    start(&mut bench, &ear, &["function: test/new, state: rows, formerly: lines", FORWARD]);
    assert_eq!(seen_by(&mut bench, &ear, "test/new"), as_filled()[..1]);
}

/// Starts a module in which a program serves `test/new`.
fn start_with_program(bench: &mut Bench, ear: &Ear, spec: &str) {
    let program = "kind: io.statefun.endpoints.v2/http\nspec: {functions: test/new, program: sh}";
    let documents = format!("\n---\n{program}\n---\nkind: fogfun.state.v1/rename\nspec: {{{spec}}}\n");
    bench.application = linked_with(version(ear, &[]), &documents);
    bench.restart(2);
}

#[test]
fn nothing_moves_and_the_namespace_waits_until_the_program_has_the_new_type() {
    let ear = Ear::default();
    let mut bench = filled(&ear, 2);
    start_with_program(&mut bench, &ear, FORWARD);
    assert!(seen_by(&mut bench, &ear, "test/a").is_empty());
    assert_eq!(reported(&mut bench)[0].name_check, NameCheck::Unanswered);
    tell_all(&mut bench, Broadcast::NameChecked(0, NameCheck::Failed));
    assert!(heard(&mut bench, &ear).is_empty());
    assert_eq!(reported(&mut bench)[0].name_check, NameCheck::Failed);
    assert!(!has_former_names(&mut bench));
    tell_all(&mut bench, Broadcast::NameChecked(0, NameCheck::Passed));
    assert_eq!(heard(&mut bench, &ear).len(), 1);
    assert!(has_former_names(&mut bench));
    assert_eq!(reported(&mut bench), []);
}

#[test]
fn after_a_rename_only_its_function_waits_for_the_program_at_each_start() {
    for spec in [FORWARD, "function: test/new, state: total, formerly: count"] {
        let ear = Ear::default();
        let mut bench = filled(&ear, 2);
        start(&mut bench, &ear, &[spec]);
        heard(&mut bench, &ear);
        start_with_program(&mut bench, &ear, spec);
        let is_held = |bench: &Bench| {
            bench.workers[0].instances.is_paused_for_migration(address("test/new", "0").function_type())
        };
        assert!(is_held(&bench));
        assert_eq!(seen_by(&mut bench, &ear, "test/a").len(), 1);
        tell_all(&mut bench, Broadcast::NameChecked(0, NameCheck::Passed));
        assert!(!is_held(&bench));
    }
}

#[test]
fn a_misspelt_former_name_is_not_logged_as_done() {
    for (spec, text) in [
        (FORWARD, "the rename of "),
        (FORWARD, "is done"),
        ("function: test/new, formerly: test/odd", "check `formerly`"),
        ("function: test/old, state: total, formerly: cont", "check `formerly`"),
    ] {
        let ear = Ear::default();
        let mut bench = filled(&ear, 2);
        start(&mut bench, &ear, &[spec]);
        heard(&mut bench, &ear);
        let events = bench.events_of("states-migrated");
        assert!(matches!(events[..], [event] if event.contains(text)), "{events:?}");
    }
}

/// A function that counts the message `add` in its windows, and repeats any other.
fn with_windows(ear: &Ear, name: &'static str) -> Module {
    let windows: Windows = Windows::tumbling(name, Duration::from_secs(60));
    let of_windows = ear.clone();
    let of_texts = ear.clone();
    let handlers = Handlers::new().on_window(&windows, move |context, _: Window| {
        of_windows.hear(context, "closed");
        Ok(())
    });
    let handlers = handlers.on(move |context: &mut Context<'_>, text: String| {
        match text.as_str() {
            "add" => windows.add(context, 1.0)?,
            _ => of_texts.hear(context, &text),
        }
        Ok(())
    });
    version(ear, &[]).bind(fogfun_core::value::TypeName::from_static("test/old"), handlers)
}

#[test]
fn renamed_windows_close_by_a_timer_that_waits_or_has_fired_wherever_the_node_crashes() {
    for has_fired in [false, true] {
        for steps in 0.. {
            let ear = Ear::default();
            let mut bench = Bench::new(2, limits(), with_windows(&ear, "before"));
            bench.pass_time(Duration::from_secs(1_200_000_000));
            tell(&mut bench, "test/old", "0", "add");
            bench.is_shared = true;
            let spec = "function: test/old, state: after, formerly: before";
            start_module(&mut bench, with_windows(&ear, "after"), &[spec]);
            bench.pass_time(Duration::from_secs(if has_fired { 61 } else { 0 }));
            bench.live();
            tell(&mut bench, "test/old", "0", "a");
            tell_same_module(&mut bench);
            (0..steps).for_each(|_| step(&mut bench));
            tell(&mut bench, "test/old", "0", "b");
            let has_ended = !is_migrating(&bench);
            bench.is_shared = false;
            crash(&mut bench, steps);
            let mut said = Vec::new();
            for _ in 0..3 {
                said.extend(heard(&mut bench, &ear));
                bench.pass_time(Duration::from_secs(61));
            }
            assert_eq!(
                said.extract_if(.., |text| text == "0 closed").count(),
                1,
                "{steps} steps, {has_fired}"
            );
            assert_eq!(said, ["0 a", "0 b"], "{steps} steps, {has_fired}");
            if has_ended {
                break;
            }
        }
    }
}

#[test]
fn a_held_type_keeps_its_messages_until_its_release_and_other_types_go_on() {
    let ear = Ear::default();
    let mut bench = filled(&ear, 2);
    heard(&mut bench, &ear);
    let hold = |bench: &mut Bench, types: &[&'static str]| {
        for worker in 0..bench.workers.len() {
            let types = types.iter().map(|name| address(name, "0").function_type().clone());
            bench.tell(worker, WorkerInput::Hold(types.collect()));
        }
    };
    hold(&mut bench, &["test/old"]);
    assert!(seen_by(&mut bench, &ear, "test/old").is_empty());
    assert_eq!(seen_by(&mut bench, &ear, "test/new"), as_empty()[..1]);
    hold(&mut bench, &[]);
    assert_eq!(heard(&mut bench, &ear), as_filled()[..1]);
}
