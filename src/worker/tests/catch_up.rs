//! After a downtime, records come before timers and ticks, and those keep their order.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::connector::io::{ClockSyncStatus, ConnectorNotice, WallClock};
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::remote::call::{AttemptFailureKind, CallOutcome};
use fogfun_core::value::TypedValue;
use fogfun_module::{Application, Module, Specification};

use super::bench::*;
use crate::io::{Broadcast, WorkerInput};

/// 2027-01-10T00:00:00Z.
const MIDNIGHT_MS: u64 = 1_799_539_200_000;
const HOUR: Duration = Duration::from_secs(3_600);
const HTTP: &str = "kind: fogfun.http.v1/ingress\nspec: {id: test/posts, port: 8090}\n";
const REMOTE: &str =
    "---\nkind: io.statefun.endpoints.v2/http\nspec: {functions: remote/*, urlPathTemplate: 'http://a/'}\n";
const NOTHING: [&str; 0] = [];

/// Workers with a wall clock that begins at midnight.
struct Rig {
    bench: Bench,
    ear: Ear,
    wall_ms: u64,
}

/// Takes commands. It passes each tick's name and each other text to the ear.
fn function(ear: &Ear, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    PersistedValue::<bool>::new("exists").set(context, true)?;
    let text = match context.headers().and_then(|headers| headers.text("schedule")) {
        Some(name) => name.to_owned(),
        None => message.get::<String>()?,
    };
    match text.split(' ').collect::<Vec<_>>()[..] {
        ["after", minutes, id, word] => {
            let delay = Duration::from_secs(60 * minutes.parse::<u64>().unwrap());
            context.send_after_with_token(delay, address("test/a", id), word, word)
        }
        ["soon", word] => {
            let own = context.self_address().clone();
            context.send_after_with_token(Duration::from_secs(2), own, word, word)
        }
        ["fail"] => Err("a bug".into()),
        ["cancel", word] => context.cancel(word),
        ["via", id, ref rest @ ..] => context.send(address("test/a", id), rest.join(" ")),
        _ => {
            ear.hear(context, &text);
            Ok(())
        }
    }
}

fn schedules(id: &str, list: &str) -> String {
    format!("---\nkind: fogfun.schedule.v1/ingress\nspec: {{id: {id}, timeZone: UTC, schedules: [{list}]}}\n")
}

impl Rig {
    fn new(workers: usize, documents: &str) -> Self {
        let ear = Ear::default();
        let heard = ear.clone();
        let module = Module::new().function("test/a", move || {
            let ear = heard.clone();
            move |context: &mut Context<'_>, message: &TypedValue| function(&ear, context, message)
        });
        let specification = Specification::parse("m", &format!("{HTTP}{documents}"), &|_| None).unwrap();
        let application = Arc::new(Application::link(module, specification).unwrap());
        let limits = WorkerLimits { attempts_max: u32::MAX, ..limits() };
        let mut rig =
            Self { bench: Bench::with_application(workers, limits, application), ear, wall_ms: MIDNIGHT_MS };
        rig.show_clock(ClockSyncStatus::Synchronised);
        rig
    }

    fn send(&mut self, id: &str, text: &str) {
        self.bench.send(&address("test/a", id), text);
    }

    fn broadcast(&mut self, broadcast: Broadcast) {
        for worker in 0..self.bench.workers.len() {
            self.bench.tell(worker, WorkerInput::Broadcast(broadcast));
        }
    }

    fn show_clock(&mut self, source: ClockSyncStatus) {
        let reading = WallClock { at: self.bench.now, unix_ms: self.wall_ms, source };
        self.broadcast(Broadcast::Notice(ConnectorNotice::Clock(reading)));
    }

    /// Finishes all work, and starts again after a downtime.
    fn restart_after(&mut self, downtime: Duration) {
        self.bench.live();
        self.crash_for(downtime);
    }

    fn crash_for(&mut self, downtime: Duration) {
        self.bench.now += fogfun_core::backoff::ticks(downtime);
        self.wall_ms += 1_000 * downtime.as_secs();
        self.bench.restart(self.bench.workers.len());
        self.show_clock(ClockSyncStatus::Synchronised);
    }

    /// Lives for this long, meets each timeout on time, and returns what the ear has heard.
    fn wait(&mut self, seconds: u64) -> Vec<String> {
        let end = self.bench.now + embassy_time::Duration::from_secs(seconds);
        while self.bench.now < end {
            self.bench.live();
            let timeouts = self.bench.workers.iter().filter_map(|worker| worker.poll_timeout());
            let due = timeouts.fold(end, Ord::min);
            self.bench.pass_time(due.saturating_duration_since(self.bench.now).into());
        }
        self.bench.live();
        self.wall_ms += 1_000 * seconds;
        self.ear.take()
    }

    fn awaited(&mut self) -> String {
        self.bench.statuses().into_iter().filter_map(|status| status.timers_wait_for).collect()
    }

    /// Leaves a message for a function that is down, and restarts.
    fn restart_with_function_down(&mut self, downtime: Duration) {
        self.bench.send(&address("remote/a", "x"), "waits");
        self.restart_after(downtime);
        self.bench.live();
        self.bench.end_call(|_| CallOutcome::Failed {
            failure: AttemptFailureKind::Unreachable,
            text: String::new(),
        });
    }
}

#[test]
fn a_message_that_passes_three_workers_cancels_an_overdue_timer() {
    let mut rig = Rig::new(3, "");
    let [first, second, third] = [0, 1, 2].map(|worker| id_of(worker, 3));
    rig.send(&third, "after 1 x alarm");
    rig.send(&third, "after 2 x late");
    rig.bench.live();
    rig.send(&first, &format!("via {second} via {third} cancel alarm"));
    rig.bench.commit();
    rig.crash_for(HOUR);
    rig.bench.pass_time(Duration::ZERO);
    assert_eq!(rig.wait(1), ["x late"]);
}

#[test]
fn timers_and_ticks_of_all_workers_and_documents_come_in_their_order() {
    let one = schedules(
        "test/one",
        "{name: seven, at: '07:00', targets: [test/a], id: x}, \
         {name: odd, cron: '0 1,5 * * *', targets: [test/a], id: x, missed: all}",
    );
    let other = schedules(
        "test/other",
        "{name: start, at: start, targets: [test/a], id: x}, \
         {name: three, at: '03:00', targets: [test/a], ids: all}",
    );
    for workers in [1, 2, 4] {
        let mut rig = Rig::new(workers, &format!("{one}{other}"));
        for (worker, command) in ["after 360 x six", "after 120 x two", "after 240 x four"].iter().enumerate()
        {
            rig.send(&id_of(worker % workers, workers), command);
        }
        assert_eq!(rig.wait(1), ["x start"]);
        rig.restart_after(8 * HOUR);
        let heard = rig.wait(1);
        let of_x: Vec<_> = heard.iter().filter_map(|text| text.strip_prefix("x ")).collect();
        assert_eq!(
            of_x,
            ["odd", "two", "three", "four", "odd", "six", "seven", "start"],
            "{workers} workers"
        );
    }
}

#[test]
fn an_overdue_tick_cancels_a_later_overdue_timer() {
    let mut rig =
        Rig::new(2, &schedules("test/one", "{name: cancel off, at: '01:00', targets: [test/a], id: x}"));
    rig.send("x", "after 120 x off");
    rig.send("x", "after 180 x on");
    rig.restart_after(8 * HOUR);
    assert_eq!(rig.wait(1), ["x on"]);
}

#[test]
fn many_timers_keep_their_place_before_and_behind_a_tick() {
    let mut rig =
        Rig::new(3, &schedules("test/one", "{name: tick, at: '05:00:30', targets: [test/a], id: x}"));
    for minutes in 1..=400 {
        rig.send(&minutes.to_string(), &format!("after {minutes} x timer"));
    }
    rig.restart_after(8 * HOUR);
    let heard = rig.wait(1);
    assert_eq!(heard.len(), 401);
    assert_eq!(heard.iter().position(|text| text == "x tick"), Some(300));
}

#[test]
fn a_clock_that_is_set_after_the_start_brings_ticks_and_timers_in_their_order() {
    let list = "{name: three, at: '03:00', targets: [test/a], id: x}, \
                {name: one, at: '01:00', targets: [test/a], id: x}";
    let mut rig = Rig::new(2, &schedules("test/one", list));
    // The node has run for long enough that runtime time can go back by the downtime.
    rig.bench.now += embassy_time::Duration::from_secs(86_400);
    rig.show_clock(ClockSyncStatus::Synchronised);
    rig.send(&id_of(0, 2), "after 240 x four");
    rig.send(&id_of(1, 2), "after 120 x two");
    rig.bench.live();
    rig.bench.restart(2);
    rig.bench.workers.iter_mut().for_each(|worker| worker.await_downtime(rig.bench.now));
    rig.show_clock(ClockSyncStatus::Guess);
    assert_eq!(rig.wait(5), NOTHING);
    rig.broadcast(Broadcast::Downtime(fogfun_core::backoff::ticks(8 * HOUR)));
    assert_eq!(rig.wait(1), NOTHING);
    rig.wall_ms += 8 * 3_600_000;
    rig.show_clock(ClockSyncStatus::Synchronised);
    assert_eq!(rig.wait(1), ["x one", "x two", "x three", "x four"]);
}

#[test]
fn a_function_that_is_down_holds_timers_for_the_time_that_the_module_names() {
    let mut rig =
        Rig::new(2, &format!("{REMOTE}---\nkind: fogfun.time.v1/settings\nspec: {{catchUp: 10 s}}"));
    rig.send(&id_of(0, 2), "after 2 x second");
    rig.send(&id_of(1, 2), "after 1 x first");
    rig.restart_with_function_down(HOUR);
    rig.send("x", "record");
    assert_eq!(rig.wait(9), ["x record"]);
    assert_eq!(rig.awaited(), "`remote/a` to handle its messages");
    assert_eq!(rig.wait(2), ["x first", "x second"]);
    assert_eq!(rig.awaited(), "");
    let [event] = rig.bench.events_of("catch-up-incomplete")[..] else { panic!("{:?}", rig.bench.events) };
    assert!(event.contains("10 s for `remote/a`"), "{event}");
}

#[test]
fn a_tick_that_is_held_is_not_missed() {
    let every = schedules("test/one", "{name: tick, every: 1 s, targets: [test/a], id: x, missed: none}");
    let mut rig = Rig::new(1, &format!("{REMOTE}{every}"));
    rig.restart_with_function_down(HOUR + Duration::from_secs(1));
    assert_eq!(rig.wait(29), NOTHING);
    assert_eq!(rig.wait(11).len(), 41);
}

#[test]
fn an_absent_broker_holds_timers_for_five_seconds() {
    let ingress = "---\nkind: fogfun.mqtt.v1/ingress\n\
                   spec: {id: test/in, address: 'mqtt://a', topics: [{topic: 'in/{id}', format: text, targets: [test/a]}]}";
    let mut rig = Rig::new(1, ingress);
    rig.send("x", "after 1 x alarm");
    rig.restart_after(HOUR);
    assert_eq!(rig.wait(4), NOTHING);
    assert_eq!(rig.awaited(), "the broker's queue (`test/in`)");
    assert_eq!(rig.wait(2), ["x alarm"]);
}

#[test]
fn a_stop_releases_nothing() {
    let mut rig = Rig::new(1, REMOTE);
    rig.send("x", "after 1 x alarm");
    rig.restart_with_function_down(HOUR);
    rig.broadcast(Broadcast::Stop(rig.bench.now));
    assert_eq!(rig.wait(60), NOTHING);
}

#[test]
fn a_timer_of_a_live_record_fires_on_time_and_once_also_behind_a_chain() {
    let mut rig = Rig::new(3, REMOTE);
    let [first, second, third] = [0, 1, 2].map(|worker| id_of(worker, 3));
    rig.send("x", "after 1 x alarm");
    rig.restart_with_function_down(HOUR);
    rig.send(&first, &format!("via {second} via {third} soon close"));
    assert_eq!(rig.wait(1), NOTHING);
    assert_eq!(rig.wait(1), [format!("{third} close")]);
    assert!(rig.bench.statuses().iter().any(|status| status.timers_held));
    rig.restart_after(HOUR);
    assert_eq!(rig.wait(31), ["x alarm"]);
    assert!(rig.bench.statuses().iter().all(|status| !status.timers_held));
}

#[test]
fn a_timer_of_a_live_record_waits_while_its_id_has_an_overdue_one() {
    let mut rig = Rig::new(1, REMOTE);
    rig.send("x", "soon old");
    rig.send("y", "soon old");
    rig.restart_with_function_down(HOUR);
    rig.send("x", "soon new");
    rig.send("y", "soon new");
    assert_eq!(rig.wait(5), NOTHING);
    rig.send("y", "cancel old");
    assert_eq!(rig.wait(1), ["y new"]);
    assert_eq!(rig.wait(25), ["x old", "x new"]);
}

#[test]
fn a_timer_of_a_message_from_before_the_crash_is_held() {
    let mut rig = Rig::new(2, REMOTE);
    rig.bench.send(&address("remote/a", "x"), "waits");
    rig.send("y", "via x soon alarm");
    rig.bench.commit();
    rig.crash_for(HOUR);
    assert_eq!(rig.wait(29), NOTHING);
    assert_eq!(rig.wait(2), ["x alarm"]);
}

#[test]
fn a_failing_function_holds_no_timer_by_its_messages_or_its_ticks() {
    for worker in 0..2 {
        let id = id_of(worker, 2);
        let list = format!("{{name: fail, every: 10 min, targets: [test/a], id: '{id}', missed: all}}");
        let mut rig = Rig::new(2, &schedules("test/one", &list));
        rig.send(&id, "fail");
        rig.send("x", "after 50 x alarm");
        rig.restart_after(HOUR);
        assert_eq!(rig.wait(1), ["x alarm"]);
    }
}

#[test]
fn a_rename_that_waits_for_a_board_holds_no_timer() {
    let rename = "---\nkind: fogfun.state.v1/rename\nspec: {function: remote/b, formerly: remote/a}\n";
    let renamed = Rig::new(1, &format!("{REMOTE}{rename}"));
    let mut rig = Rig::new(2, REMOTE);
    rig.send("x", "after 1 x alarm");
    rig.bench.send(&address("remote/a", "x"), "waits");
    rig.bench.application = Arc::clone(&renamed.bench.application);
    rig.ear = renamed.ear;
    rig.bench.is_shared = true;
    rig.restart_after(HOUR);
    assert_eq!(rig.wait(1), ["x alarm"]);
}

#[test]
fn a_failing_remote_function_holds_no_timer() {
    let mut rig = Rig::new(1, REMOTE);
    rig.send("x", "after 1 x alarm");
    rig.bench.send(&address("remote/a", "x"), "waits");
    rig.restart_after(HOUR);
    rig.bench.live();
    while !rig.bench.calls.is_empty() {
        rig.bench.end_call(|_| CallOutcome::Answered {
            status: 500,
            content_type: None,
            body: "a bug".into(),
            unix_us: None,
            takes_extra_calls: false,
        });
        rig.bench.live();
    }
    assert_eq!(rig.wait(1), ["x alarm"]);
}

#[test]
fn a_record_that_has_waited_through_a_freeze_cancels_its_timer() {
    let mut rig = Rig::new(2, "");
    rig.send("x", "after 1 x alarm");
    rig.send("x", "after 2 x late");
    rig.wait(1);
    rig.bench.pass_time(HOUR);
    rig.bench.live();
    rig.send("y", "via x cancel alarm");
    assert_eq!(rig.wait(1), ["x late"]);
}
