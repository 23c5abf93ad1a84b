//! The further readings of a sliding window's step are stored apart, and nothing loses them.

use std::time::Duration;

use fogfun_core::admin::{Action, AdminReply, AdminRequest, MIGRATION_ID, Migration, StateFilter};
use fogfun_core::function::{Context, Handlers, Window, Windows};
use fogfun_core::value::TypeName;
use fogfun_module::Module;
use jiff::Timestamp;

use crate::tests::bench::*;

const STEP_SECONDS: u64 = 60;
const SIZE_SECONDS: u64 = 10 * STEP_SECONDS;
const START_SECONDS: u64 = 1_200_000_000;

/// A function that takes `NUMBER` or `NUMBER SECONDS`. The ear hears the start and the figures of each
/// window.
fn meter(ear: &Ear, name: &'static str) -> Module {
    let windows: Windows =
        Windows::sliding(name, Duration::from_secs(SIZE_SECONDS), Duration::from_secs(STEP_SECONDS))
            .with_lateness(Duration::from_secs(2 * STEP_SECONDS));
    let ear = ear.clone();
    let handlers = Handlers::new().on_window(&windows, move |context, window: Window| {
        let it = window.value;
        let figures = [it.count as f64, it.sum, it.min, it.max, it.first, it.last];
        ear.hear(context, &format!("{} {figures:?}", window.start.timestamp().as_second()));
        Ok(())
    });
    let handlers = handlers.on(move |context: &mut Context<'_>, text: String| {
        match text.split_once(' ') {
            Some((number, time)) => {
                windows.add_at(context, Timestamp::from_second(time.parse()?)?, number.parse()?)?
            }
            None => windows.add(context, text.parse()?)?,
        }
        Ok(())
    });
    Module::new().bind(TypeName::from_static("test/a"), handlers)
}

fn started(ear: &Ear) -> Bench {
    let mut bench = Bench::new(1, limits(), meter(ear, "recent"));
    bench.pass_time(Duration::from_secs(START_SECONDS - bench.now.as_secs()));
    bench
}

fn add(bench: &mut Bench, text: &str) {
    bench.send(&address("test/a", "m"), text);
    bench.live();
}

fn wait(bench: &mut Bench, seconds: u64) {
    for _ in 0..seconds {
        bench.pass_time(Duration::from_secs(1));
        bench.live();
    }
}

fn state_names(bench: &mut Bench) -> Vec<String> {
    let list = AdminRequest::StateList { states: StateFilter::default(), after: None, entries_max: 9 };
    let AdminReply::State { entries, .. } = bench.ask_all(list) else { panic!("a list of states") };
    let mut names: Vec<_> = entries.into_iter().map(|entry| entry.name).collect();
    names.sort();
    names
}

/// Three readings of one step are stored.
fn with_step(ear: &Ear) -> Bench {
    let mut bench = started(ear);
    ["1", "2", "4"].iter().for_each(|number| add(&mut bench, number));
    assert_eq!(state_names(&mut bench), ["_step_recent", "recent"]);
    bench.fold();
    bench.restart(1);
    bench
}

fn migrate(bench: &mut Bench, action: Action) {
    let migration = Migration { function_type: "test/a".to_owned(), name: Some("recent".to_owned()), action };
    bench.ask(MIGRATION_ID, AdminRequest::Migrate { migration });
    wait(bench, 30);
}

#[test]
fn seeded_readings_give_the_windows_of_a_plain_computation_through_restarts() {
    let mut random = fastrand::Rng::with_seed(1);
    let ear = Ear::default();
    let mut bench = started(&ear);
    let mut readings = Vec::new();
    for _ in 0..300 {
        let (time, number) = (bench.now.as_secs() - random.u64(..50), f64::from(random.u8(..)));
        readings.push((time, number));
        add(&mut bench, &format!("{number} {time}"));
        wait(&mut bench, random.u64(..8));
        if random.u32(..40) == 0 {
            bench.restart(1);
        }
    }

    // The bench has no broker, so the timer waits as in an outage, and only a reading closes the rest.
    wait(&mut bench, 2 * SIZE_SECONDS);
    assert_eq!(bench.status(0).messages_delayed, 1);
    let last = format!("0 {}", bench.now.as_secs());
    add(&mut bench, &last);

    readings.sort_by_key(|(time, _)| *time);
    let starts = (START_SECONDS - 2 * SIZE_SECONDS..bench.now.as_secs()).filter(|it| it % STEP_SECONDS == 0);
    let expected = starts.filter_map(|start| {
        let within = readings.iter().filter(|(time, _)| (start..start + SIZE_SECONDS).contains(time));
        let numbers: Vec<f64> = within.map(|(_, number)| *number).collect();
        let [min, max] = [f64::min, f64::max].map(|pick| numbers.iter().copied().reduce(pick));
        let figures =
            [numbers.len() as f64, numbers.iter().sum(), min?, max?, *numbers.first()?, *numbers.last()?];
        Some(format!("m {start} {figures:?}"))
    });
    assert_eq!(ear.take(), Vec::from_iter(expected));
}

#[test]
fn a_further_reading_writes_only_its_step() {
    let mut bench = started(&Ear::default());
    let mut written = Vec::new();
    for _ in 0..3 {
        let before = bench.log_bytes();
        add(&mut bench, "1");
        written.push(bench.log_bytes() - before);
    }
    assert!(written[1].max(written[2]) < written[0] / 3, "{written:?}");
}

#[test]
fn renamed_windows_keep_the_readings_of_their_step() {
    let ear = Ear::default();
    let mut bench = with_step(&ear);
    migrate(&mut bench, Action::Rename { to: "lately".to_owned(), replace: false });
    assert_eq!(state_names(&mut bench), ["lately"]);

    bench.restart_with(1, meter(&ear, "lately"));
    wait(&mut bench, 4 * STEP_SECONDS);
    assert!(ear.take()[0].ends_with("[3.0, 7.0, 1.0, 4.0, 1.0, 4.0]"));
}

#[test]
fn deleted_windows_take_their_step_along() {
    let mut bench = with_step(&Ear::default());
    migrate(&mut bench, Action::Delete);
    assert_eq!(state_names(&mut bench), [""; 0]);

    let mut bench = with_step(&Ear::default());
    let [function_type, id, name] = ["test/a", "m", "recent"].map(str::to_owned);
    bench.ask_all(AdminRequest::StateDelete { function_type, id, name });
    assert_eq!(state_names(&mut bench), [""; 0]);
}
