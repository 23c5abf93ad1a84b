//! A schedule's tick for all ids: the list moves at the speed of the function, and passes over damage.

use fogfun_core::connector::io::{ClockSource, Notice, WallClock};
use fogfun_core::state::key::group_of;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_module::Specification;
use fogfun_schedule::SchedulesConfig;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;

use super::*;

const IDS: usize = 1_200;

fn counter() -> Endpoint {
    fn count(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
        COUNT.update(context, |count| count.unwrap_or(0) + 1).map(drop)
    }
    Endpoint::new(
        |_| Some(Box::new(count) as Box<dyn StatefulFunction>),
        vec![("count", "io.statefun.types/long")],
    )
}

/// Each id of `remote/a` has counted once.
fn with_ids(workers: usize, endpoint: &mut Endpoint) -> Bench {
    let limits = WorkerLimits { memory_bytes: 8 * 1024 * 1024, ..limits() };
    let mut bench = Bench::new(workers, limits, module(|_, _| Ok(())));
    (0..IDS).for_each(|id| bench.send(&address("remote/a", &id.to_string()), "count"));
    answer_for(&mut bench, Duration::from_secs(1), |body| endpoint.answer(body));
    bench.live();
    bench.fold();
    bench
}

/// Restarts with a schedule that fires at the start.
fn tick(bench: &mut Bench) {
    schedule(bench, "at: start, ids: all");
}

fn schedule(bench: &mut Bench, keys: &str) {
    let spec = format!("{{id: test/clock, schedules: [{{targets: [remote/a], {keys}}}]}}");
    let text = &format!("kind: fogfun.schedule.v1/ingress\nspec: {spec}");
    let (_, config) = Specification::parse("", text, &|_| None).unwrap().of_kind().remove(0);
    bench.restart_with_kind(module(|_, _| Ok(())), SchedulesConfig::clone(&config));
    let clock = Notice::Clock(WallClock { at: bench.now, unix_ms: 0, source: ClockSource::Guess });
    (0..bench.workers.len()).for_each(|at| bench.tell(at, WorkerInput::Broadcast(Broadcast::Notice(clock))));
}

fn live_for(bench: &mut Bench, seconds: u64, mut answer: impl FnMut(&Bytes) -> CallOutcome) {
    for _ in 0..seconds {
        answer_for(bench, Duration::from_secs(1), &mut answer);
        bench.commit();
    }
}

#[test]
fn a_function_that_is_down_gets_one_page_and_later_the_rest() {
    for workers in [1, 3] {
        let mut endpoint = counter();
        let mut bench = with_ids(workers, &mut endpoint);
        tick(&mut bench);
        live_for(&mut bench, 5, |_| failed(CallFailure::Unreachable));
        let waiting: u64 = bench.statuses().iter().map(|status| status.messages_waiting).sum();
        assert!((129..=384).contains(&waiting), "{waiting}");
        live_for(&mut bench, 10, |body| endpoint.answer(body));
        (0..IDS).for_each(|id| assert_eq!(count(&mut bench, &id.to_string()), long(2), "{id}"));
    }
}

#[test]
fn a_damaged_key_group_is_named_and_all_others_get_the_tick() {
    let mut endpoint = counter();
    let damaged = KeyGroup::of("7");
    let mut bench = with_ids(2, &mut endpoint);
    bench.base.read_as(&SimBase::new(&SimDisk::default()), |key| group_of(key) == Some(damaged));
    tick(&mut bench);
    live_for(&mut bench, 10, |body| endpoint.answer(body));
    let others = (0..IDS).map(|id| id.to_string()).filter(|id| KeyGroup::of(id) != damaged);
    others.for_each(|id| assert_eq!(count(&mut bench, &id), long(2), "{id}"));
    let [event] = bench.events_of("tick-incomplete")[..] else { panic!("{:?}", bench.events) };
    assert!(event.contains(&format!("key group {},", damaged.number())), "{event}");
}

#[test]
fn one_id_gets_its_next_tick_when_it_has_taken_the_last() {
    for owner in 0..2 {
        let mut bench = bench(&Ear::default(), 2);
        let mut endpoint = counter();
        let id = id_of(owner, 2);
        schedule(&mut bench, &format!("every: 1 s, id: '{id}', missed: all"));
        live_for(&mut bench, 20, |_| failed(CallFailure::Unreachable));
        assert_eq!(bench.status(owner).messages_waiting, 1);
        live_for(&mut bench, 10, |body| endpoint.answer(body));
        assert!([long(29), long(30)].contains(&count(&mut bench, &id)));
    }
}
