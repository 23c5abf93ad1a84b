//! A schedule's tick for all ids: the list moves at the speed of the function, and passes over damage.

use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_core::connector::io::{ClockSyncStatus, ConnectorNotice, WallClock};
use fogfun_core::state::key::group_of;
use fogfun_core::value::Value;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_module::Specification;
use fogfun_schedule::SchedulesConfig;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;

use super::*;
use crate::tests::draw::rounds;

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
    schedule(bench, "remote/a", "at: start, ids: all");
}

fn schedule(bench: &mut Bench, target: &str, keys: &str) {
    let spec = format!("{{id: test/clock, schedules: [{{targets: [{target}], {keys}}}]}}");
    let text = &format!("kind: fogfun.schedule.v1/ingress\nspec: {spec}");
    let (_, config) = Specification::parse("", text, &|_| None).unwrap().connectors_of_kind().remove(0);
    bench.restart_with_kind(module(|_, _| Ok(())), SchedulesConfig::clone(&config));
    set_clock(bench, 0);
}

fn set_clock(bench: &mut Bench, unix_ms: u64) {
    let clock = ConnectorNotice::Clock(WallClock { at: bench.now, unix_ms, source: ClockSyncStatus::Guess });
    (0..bench.workers.len()).for_each(|at| bench.tell(at, WorkerInput::Broadcast(Broadcast::Notice(clock))));
}

fn live_for(bench: &mut Bench, seconds: u64, mut answer: impl FnMut(&Bytes) -> CallOutcome) {
    for _ in 0..seconds {
        answer_for(bench, Duration::from_secs(1), &mut answer);
        bench.commit();
    }
}

#[test]
fn a_tick_that_waits_for_room_behind_a_backlog_does_not_fold_each_epoch() {
    let limits = WorkerLimits { memory_bytes: 256 * 1024, usual_reply_bytes: 1024, ..limits() };
    let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
    schedule(&mut bench, "test/a", "every: 1 s, ids: all");
    let mut ids = (0..).map(|id| address("remote/a", &id.to_string()));
    while bench.workers[0].has_room_to_list() {
        bench.send(&ids.next().unwrap(), "count");
        bench.live();
    }
    bench.pass_time(Duration::from_secs(1));
    bench.live();
    assert!(bench.workers[0].connectors.owes_page());

    let before = bench.counter(0, "fold-wanted");
    for id in ids.take(20) {
        bench.send(&id, "count");
        bench.live();
    }
    assert!(bench.counter(0, "fold-wanted") <= before + 1);

    let mut endpoint = counter();
    while !bench.calls.is_empty() {
        bench.end_call(|body| endpoint.answer(body));
        bench.live();
    }
    assert!(bench.workers[0].has_room_to_list());
}

#[test]
fn a_function_that_is_down_gets_one_page_and_later_the_rest() {
    for workers in [1, 3] {
        let mut endpoint = counter();
        let mut bench = with_ids(workers, &mut endpoint);
        tick(&mut bench);
        live_for(&mut bench, 5, |_| failed(AttemptFailureKind::Unreachable));
        let waiting: u64 = bench.statuses().iter().map(|status| status.messages_waiting).sum();
        assert!((129..=384).contains(&waiting), "{waiting}");
        live_for(&mut bench, 10, |body| endpoint.answer(body));
        (0..IDS).for_each(|id| assert_eq!(count(&mut bench, &id.to_string()), long(2), "{id}"));
    }
}

#[test]
fn a_damaged_key_group_is_named_and_all_others_get_the_tick() {
    let mut endpoint = counter();
    let damaged = KeyGroup::from_id("7");
    let mut bench = with_ids(2, &mut endpoint);
    bench.base.read_as(&SimBase::new(&SimDisk::default()), |key| group_of(key) == Some(damaged));
    tick(&mut bench);
    live_for(&mut bench, 10, |body| endpoint.answer(body));
    let others = (0..IDS).map(|id| id.to_string()).filter(|id| KeyGroup::from_id(id) != damaged);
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
        schedule(&mut bench, "remote/a", &format!("every: 1 s, id: '{id}', missed: all"));
        live_for(&mut bench, 20, |_| failed(AttemptFailureKind::Unreachable));
        assert_eq!(bench.status(owner).messages_waiting, 1);
        live_for(&mut bench, 10, |body| endpoint.answer(body));
        assert!([long(29), long(30)].contains(&count(&mut bench, &id)));
    }
}

/// Two ids that get a tick every second. The calls of `SLOW` can hang.
struct Meters {
    bench: Bench,
    endpoint: Endpoint,
}

/// A function type whose endpoint allows several calls at a time.
const METER: &str = "shared/meter";
const SLOW: &str = "slow-meter";
const QUICK: &str = "quick-meter";

/// The ticks that a meter has missed. `COUNT` has the second of its last tick.
const MISSED: PersistedValue<i64> = PersistedValue::new("missed");

/// Checks that the meter handles or misses each tick once.
fn poll_meter(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let Ok(tick) = serde_json::from_slice::<serde_json::Value>(message.bytes()) else {
        return COUNT.set(context, 0);
    };
    let second = second_of(&tick);
    let missed = tick["missed"].as_i64().unwrap();
    assert_eq!(second, COUNT.get(context)?.unwrap() + 1 + missed);

    MISSED.update(context, |total| total.unwrap_or(0) + missed)?;
    COUNT.set(context, second)
}

fn second_of(tick: &serde_json::Value) -> i64 {
    tick["time"].as_str().unwrap()[17..19].parse().unwrap()
}

impl Meters {
    fn new(workers: usize, missed: &str) -> Self {
        let mut meters = Self::without_schedule(workers);
        schedule(&mut meters.bench, METER, &format!("every: 1 s, ids: all, missed: {missed}"));
        meters.live(3);
        meters
    }

    fn without_schedule(workers: usize) -> Self {
        let endpoint = Endpoint::new(
            |_| Some(Box::new(poll_meter) as Box<dyn StatefulFunction>),
            vec![("count", "io.statefun.types/long"), ("missed", "io.statefun.types/long")],
        );

        let mut meters = Self { bench: bench(&Ear::default(), workers), endpoint };
        for id in [SLOW, QUICK] {
            meters.bench.send(&address(METER, id), "count");
        }
        meters.live(1);
        meters
    }

    fn live(&mut self, seconds: u64) {
        live_for(&mut self.bench, seconds, |body| self.endpoint.answer(body));
    }

    fn hang(&mut self, seconds: u64) {
        for _ in 0..20 * seconds {
            self.bench.pass_time(Duration::from_millis(50));
            self.bench.live();
            while let Some(at) = self.bench.calls.iter().position(|(_, call)| !says(&call.body, SLOW)) {
                self.bench.calls.swap(0, at);
                self.bench.end_call(|body| self.endpoint.answer(body));
                self.bench.settle();
            }
            self.bench.live();
        }
    }

    /// Answers all calls, step by step, until `SLOW` has handled the tick of this second. Returns the
    /// milliseconds that have passed.
    fn answer_until(&mut self, second: i64) -> u64 {
        const STEP_MS: u64 = 20;

        let mut passed_ms = 0;
        while self.state(SLOW, "count") < second {
            while !self.bench.calls.is_empty() {
                self.bench.end_call(|body| self.endpoint.answer(body));
                self.bench.settle();
            }
            self.bench.pass_time(Duration::from_millis(STEP_MS));
            self.bench.live();

            passed_ms += STEP_MS;
            assert!(passed_ms < 30_000, "{SLOW} does not reach second {second}");
        }
        passed_ms
    }

    fn crash(&mut self, workers: usize, clock_ms: u64) {
        self.bench.restart(workers);
        set_clock(&mut self.bench, clock_ms);
    }

    fn waiting(&mut self) -> u64 {
        self.bench.statuses().iter().map(|status| status.messages_waiting).sum()
    }

    /// Checks that an id has reached the tick of `last_second`, and returns how many it has missed.
    fn missed_by(&mut self, id: &str, last_second: i64) -> i64 {
        let second = self.state(id, "count");
        assert!(second >= last_second, "{id} has reached second {second}");
        self.state(id, "missed")
    }

    fn state(&mut self, id: &str, name: &str) -> i64 {
        let request =
            AdminRequest::StateGet { function_type: METER.into(), id: id.into(), name: name.into() };
        let AdminReply::State { entries, .. } = self.bench.ask_all(request) else { panic!() };
        i64::decode(&BASE64_STANDARD.decode(&entries[0].value.bytes).unwrap()).unwrap()
    }
}

#[test]
fn one_of_all_ids_misses_the_ticks_that_have_waited_ten_seconds_for_it() {
    for (workers, missed) in [(1, "one"), (2, "one"), (2, "none")] {
        let mut meters = Meters::new(workers, missed);
        meters.hang(30);
        assert_eq!(meters.waiting(), 1);
        assert_eq!(meters.missed_by(QUICK, 32), 0);

        meters.live(5);
        let count = meters.missed_by(SLOW, 37);
        assert!((18..=21).contains(&count), "{count}");
    }
}

#[test]
fn an_id_that_is_busy_for_five_seconds_gets_every_tick() {
    for missed in ["one", "none"] {
        let mut meters = Meters::new(2, missed);
        meters.hang(5);
        meters.live(5);
        assert_eq!(meters.missed_by(SLOW, 12), 0);
    }
}

#[test]
fn a_busy_id_misses_no_tick_with_missed_all() {
    let mut meters = Meters::new(2, "all");
    meters.hang(30);
    meters.live(5);
    assert_eq!(meters.missed_by(SLOW, 37), 0);
}

#[test]
fn the_missed_ticks_of_a_busy_id_are_counted_through_a_crash() {
    for missed in ["one", "none"] {
        let mut meters = Meters::new(2, missed);
        meters.hang(20);
        meters.crash(3, 23_000);

        meters.live(10);
        assert!(meters.missed_by(SLOW, 32) >= 8);
    }
}

#[test]
fn a_waiting_tick_that_was_handled_just_before_a_crash_is_neither_repeated_nor_missed() {
    for handled in 4..9 {
        let mut meters = Meters::new(2, "one");
        meters.hang(5);
        let clock_ms = 8_000 + meters.answer_until(handled);
        meters.crash(2, clock_ms + 500);

        // `poll_meter` fails if a tick that it has handled comes again, or counts as missed.
        meters.live(5);
        meters.missed_by(SLOW, 12);
    }
}

#[test]
fn each_tick_is_handled_or_missed_once_after_any_stall_and_a_crash_at_any_tick() {
    for mut draw in rounds(8) {
        let missed = draw.one_of("missed", &["none", "one", "all"]);
        let mut meters = Meters::new(draw.workers(), missed);

        // A tick is missed once it has waited for ten seconds.
        let stall = draw.around("seconds of the stall", 10);
        meters.hang(stall as u64);
        let handled = draw.number("last tick before the crash", 3..=3 + stall);
        let clock_ms = 1_000 * (3 + stall as u64) + meters.answer_until(handled.try_into().unwrap());
        let clock_ms = clock_ms + draw.one_of("downtime in ms", &[0, 500, 3_000]);
        meters.crash(draw.workers(), clock_ms);

        meters.live(5);
        for id in [SLOW, QUICK] {
            let count = meters.missed_by(id, (clock_ms / 1_000 + 4).try_into().unwrap());
            assert!(count == 0 || missed != "all", "{id} has missed {count}");
        }
    }
}

#[test]
fn a_busy_id_gets_the_ticks_of_two_schedules_in_the_order_of_their_times() {
    fn check_order(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let second = second_of(&serde_json::from_slice(message.bytes()).unwrap());
        let previous = COUNT.get(context)?.unwrap();
        assert!(second >= previous, "{} gets {second} after {previous}", context.self_address());
        COUNT.set(context, second)
    }

    for (missed, stall_seconds) in [("one", 8), ("one", 25), ("all", 8)] {
        let mut meters = Meters::without_schedule(1);
        meters.endpoint = Endpoint::new(
            |_| Some(Box::new(check_order) as Box<dyn StatefulFunction>),
            vec![("count", "io.statefun.types/long")],
        );
        let second_schedule = format!("targets: [{METER}], every: 3 s, ids: all, missed: {missed}");
        schedule(&mut meters.bench, METER, &format!("every: 1 s, ids: all}}, {{{second_schedule}"));
        meters.live(3);

        meters.hang(stall_seconds);
        meters.live(5);
        assert!(meters.state(SLOW, "count").unsigned_abs() >= stall_seconds + 5);
    }
}
