//! Work on a few objects finds all that they have, and does not read the others.

use std::time::Duration;

use fogfun_core::admin::{
    Action, AdminReply, AdminRequest, MIGRATION_ID, Migration, StateEntry, StateFilter, TimerEntry,
};
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::value::TypedValue;
use fogfun_module::Module;

use super::bench::*;

const COUNT: PersistedValue<i64> = PersistedValue::new("count");
const FEW: &str = "test/few";
const MANY: &str = "test/a";
/// The type whose objects a rename moves to [`FEW`].
const FORMER: &str = "test/former";

fn act(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let text = message.get::<String>()?;
    let hours = |hours: &str| Duration::from_hours(hours.parse().unwrap());
    let own = context.self_address().clone();
    match text.split(' ').collect::<Vec<_>>()[..] {
        ["count"] => COUNT.set(context, 1),
        ["clear"] => COUNT.clear(context),
        ["timer", delay] => context.send_after_with_token(hours(delay), own, "ring", delay),
        ["cancel", token] => context.cancel(token),
        ["wake", delay, id] => context.send_after_with_token(hours(delay), address(FEW, id), "ring", &text),
        ["plain", delay, id] => context.send_after(hours(delay), address(FEW, id), "ring"),
        _ => Ok(()),
    }
}

/// A worker with so little memory that each fold evicts.
fn bench() -> Bench {
    let module = [FEW, MANY, FORMER].into_iter().fold(Module::new(), |it, name| it.function(name, || act));
    Bench::new(1, WorkerLimits { memory_bytes: 64 * 1024, ..limits() }, module)
}

fn tell(bench: &mut Bench, function_type: &'static str, id: impl ToString, text: &str) {
    bench.send(&address(function_type, &id.to_string()), text);
    bench.live();
}

fn states_page(
    bench: &mut Bench,
    function_type: Option<&str>,
    after: Option<String>,
) -> (Vec<StateEntry>, Option<String>) {
    let states = StateFilter { function_type: function_type.map(str::to_owned), ..StateFilter::default() };
    match bench.ask_all(AdminRequest::StateList { states, after, entries_max: 1_000 }) {
        AdminReply::State { entries, next } => (entries, next),
        other => panic!("{other:?}"),
    }
}

/// Returns the items of all pages, and the number of pages.
fn all_pages<T>(mut page: impl FnMut(Option<String>) -> (Vec<T>, Option<String>)) -> (Vec<T>, usize) {
    let (mut items, mut next) = page(None);
    let mut pages = 1;
    while next.is_some() {
        let more;
        (more, next) = page(next);
        items.extend(more);
        pages += 1;
    }
    (items, pages)
}

fn states(bench: &mut Bench, function_type: Option<&str>) -> (Vec<StateEntry>, usize) {
    all_pages(|after| states_page(bench, function_type, after))
}

fn timers(bench: &mut Bench, id: Option<&str>) -> (Vec<TimerEntry>, usize) {
    all_pages(|after| {
        let id = id.map(str::to_owned);
        match bench.ask_all(AdminRequest::Timers { function_type: None, id, after, entries_max: 7 }) {
            AdminReply::Timers { timers, next, .. } => (timers, next),
            other => panic!("{other:?}"),
        }
    })
}

fn rename_former(bench: &mut Bench) {
    let action = Action::Rename { to: FEW.to_owned(), replace: true };
    let migration = Migration { function_type: FORMER.to_owned(), name: None, action };
    bench.ask(MIGRATION_ID, AdminRequest::Migrate { migration });
    while !states(bench, Some(FORMER)).0.is_empty() {
        bench.pass_time(Duration::from_millis(1));
        bench.live();
    }
}

#[test]
fn a_second_scan_of_a_small_type_does_not_read_the_other_types() {
    let mut bench = bench();
    (0..600).for_each(|id| tell(&mut bench, MANY, id, "count"));
    (0..3).for_each(|id| tell(&mut bench, FEW, id, "count"));
    bench.fold();
    bench.restart(1);

    let (first, pages) = states(&mut bench, Some(FEW));
    assert_eq!(first.len(), 3);
    assert!(pages > 5, "{pages}");
    assert_eq!(states(&mut bench, Some(FEW)), (first, 1));

    tell(&mut bench, FEW, "new", "count");
    let (entries, pages) = states(&mut bench, Some(FEW));
    assert_eq!((entries.len(), pages), (4, 1));
}

#[test]
fn a_scan_of_one_type_finds_what_a_scan_of_all_finds() {
    for seed in 0..6 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut bench = bench();
        (0..120).for_each(|id| tell(&mut bench, MANY, id, "count"));
        // With the later seeds, the type outgrows what is remembered of it.
        let ids = if seed < 4 { 10 } else { 60 };

        for step in 0..150 {
            let id = random.u32(..ids);
            match random.u32(..20) {
                0..5 => tell(&mut bench, FEW, id, "count"),
                5..7 => tell(&mut bench, FEW, id, "clear"),
                7..9 => tell(&mut bench, FORMER, id, "count"),
                9 => rename_former(&mut bench),
                10..13 => bench.fold(),
                13 => bench.restart(1),
                // A client gives up after the first page.
                14..16 => drop(states_page(&mut bench, Some(FEW), None)),
                _ => {
                    let (mut expected, _) = states(&mut bench, None);
                    expected.retain(|entry| entry.function_type == FEW);
                    assert_eq!(states(&mut bench, Some(FEW)).0, expected, "seed {seed}, step {step}");
                }
            }
        }
    }
}

#[test]
fn the_timers_of_an_id_are_listed_without_reading_those_of_others() {
    let mut bench = bench();
    (0..300).for_each(|id| tell(&mut bench, MANY, id, &format!("timer {}", 1 + id % 50)));
    tell(&mut bench, FEW, "valve", "timer 60");
    tell(&mut bench, MANY, 0, "wake 70 valve");
    bench.fold();
    bench.restart(1);

    let (found, pages) = timers(&mut bench, Some("valve"));
    let callers: Vec<_> = found.iter().map(|timer| timer.caller.as_str()).collect();
    assert_eq!((callers, pages), (vec!["test/few/valve", "test/a/0"], 1));
}

#[test]
fn the_timers_of_an_id_are_those_that_the_list_of_all_has_for_it() {
    for seed in 0..4 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut bench = bench();

        for step in 0..300 {
            let id = random.u32(..8).to_string();
            let hours = random.u32(1..12);
            let function_type = if random.bool() { FEW } else { MANY };
            match random.u32(..20) {
                0..6 => tell(&mut bench, function_type, id, &format!("timer {hours}")),
                // With the later seeds, some messages have no token.
                6 if seed >= 2 => tell(&mut bench, function_type, &id, &format!("plain {hours} {id}")),
                7 if seed >= 3 => tell(&mut bench, function_type, id, &format!("plain {hours} 0")),
                6..12 => tell(&mut bench, function_type, id, &format!("wake {hours} {}", random.u32(..8))),
                12..14 => tell(&mut bench, function_type, id, &format!("cancel {hours}")),
                14 => bench.fold(),
                15 => bench.restart(1),
                16 => {
                    bench.pass_time(Duration::from_mins(20));
                    bench.live();
                }
                _ => {
                    let (mut expected, _) = timers(&mut bench, None);
                    expected.retain(|timer| timer.id == id);
                    assert_eq!(timers(&mut bench, Some(&id)).0, expected, "seed {seed}, step {step}");
                }
            }
        }
    }
}
