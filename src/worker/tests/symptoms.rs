//! Each queue is slowed and then blocked, and each entrance and exit refuses. `status` must say so.

use std::time::Duration;

use fogfun_advice::health::judge;
use fogfun_advice::health_check;
use fogfun_core::admin::{QueueKind, Status};
use serde_json::json;

use super::bench::*;
use super::http_egress::symptoms as http;
use super::listener::symptoms as listener;

/// Lives for a second, in which this many items arrive and this many may leave. Returns the status then.
pub(super) type Queue = Box<dyn FnMut(usize, usize) -> Status>;
/// Lives for a second with this many good items and this many bad ones. Returns the status then.
pub(super) type Gate = Box<dyn FnMut(usize, usize) -> Status>;

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const NONE: [&str; 0] = [];

pub(super) fn status_of(bench: &mut Bench) -> Status {
    let node = json!({ "serving": true, "runtime_ms": bench.now.as_millis() });
    let mut worker = bench.status(0);
    // The bench's module also has sessions at a broker, which is not there.
    worker.connectors.retain(|connector| connector.broker != "broker:1883");
    Status::from(json!({ "node": node, "workers": [worker] }))
}

pub(super) fn alarms(status: &Status) -> Vec<String> {
    judge(status, 0).problems.iter().map(|problem| problem.kind.to_string()).collect()
}

pub(super) fn after(seconds: usize, mut second: impl FnMut() -> Status) -> Status {
    (0..seconds).map(|_| second()).reduce(|_, last| last).unwrap()
}

/// The age in seconds of the oldest item of this kind, and whether its queue is behind.
fn oldest(status: &Status, kind: QueueKind) -> (u64, bool) {
    let queues = status.queues().into_iter().filter(|queue| queue.kind == kind);
    queues.map(|queue| (queue.age_ms / 1000, queue.is_behind)).max().unwrap_or_default()
}

fn mailboxes() -> Queue {
    let mut bench = Bench::new(1, limits(), module(|_, _| Ok(())));
    Box::new(move |arriving, leaving| {
        (0..arriving).for_each(|_| bench.send(&address("test/a", "x"), "work"));
        bench.run(0, leaving);
        bench.commit();
        bench.pass_time(SECOND);
        status_of(&mut bench)
    })
}

/// The mailboxes of a function, while another function works off a backlog faster than they grow.
fn mailboxes_beside_a_backlog() -> Queue {
    let mut bench = Bench::new(1, limits(), module(|_, _| Ok(())));
    (0..800).for_each(|number| bench.send(&address("test/b", &(number % 4).to_string()), "work"));
    Box::new(move |arriving, leaving| {
        (0..arriving).for_each(|_| bench.send(&address("test/a", "x"), "work"));
        (0..5 * leaving).for_each(|_| _ = bench.run(0, 1));
        bench.commit();
        bench.pass_time(SECOND);
        status_of(&mut bench)
    })
}

fn operations() -> Queue {
    let mut bench = super::operations::bench(&Ear::default(), 1);
    Box::new(move |arriving, leaving| {
        (0..arriving).for_each(|_| bench.send(&address("test/a", "x"), "card"));
        bench.settle();
        bench.commit();
        for _ in 0..leaving {
            if !bench.operations.is_empty() {
                bench.end_operation(Ok("paid".into()));
            }
        }
        bench.settle();
        bench.pass_time(SECOND);
        status_of(&mut bench)
    })
}

#[test]
fn each_queue_is_reported_while_it_falls_behind_and_not_while_it_drains() {
    let rows = [
        (QueueKind::Mailboxes, mailboxes(), "function-behind", "function-behind"),
        (QueueKind::Operations, operations(), "function-behind", "function-behind"),
        (QueueKind::Results, http::results(), "results-late", "results-stuck"),
        (QueueKind::Questions, http::questions(), "results-late", "results-late"),
        (QueueKind::Subscriber, listener::subscriber(), "results-late", "results-late"),
    ];
    for (kind, mut queue, if_slow, if_blocked) in rows {
        assert_eq!(alarms(&after(70, || queue(2, 2))), NONE, "{kind:?}");
        assert_eq!(alarms(&after(100, || queue(2, 1))), NONE, "{kind:?} are not a minute late yet");

        let slowed = after(50, || queue(2, 1));
        assert_eq!(alarms(&slowed), [if_slow], "{kind:?}");
        assert!(matches!(oldest(&slowed, kind), (72..=86, true)), "{kind:?}: {:?}", slowed.queues());
        assert!(health_check::check(&slowed, &judge(&slowed, 0)).is_ok(), "{kind:?}");

        let blocked = after(40, || queue(2, 0));
        assert_eq!(alarms(&blocked), [if_blocked], "{kind:?}");

        let draining = after(65, || queue(0, 1));
        assert_eq!(alarms(&draining), NONE, "{kind:?}");
        assert!(matches!(oldest(&draining, kind), (100.., false)), "{kind:?}: {:?}", draining.queues());
    }
}

/// One in every `period`th second, and zero in the others.
fn every(period: usize, second: usize) -> usize {
    usize::from(second.is_multiple_of(period))
}

#[test]
fn each_situation_is_reported_for_as_long_as_its_work_falls_behind() {
    /// The items that arrive and that may leave in a second.
    type Load = fn(usize) -> [usize; 2];
    let bursts: Load = |second| [40 * every(200, second), every(8, second)];
    let one_burst: Load = |second| [40 * every(999, second), every(8, second)];
    let slow_rate = || http::results_at("1/5min");
    // The last columns are the seconds of the run, and the second from which it is reported without a break.
    let rows: [(&str, Queue, Load, usize, Option<usize>); _] = [
        ("bursts of messages", mailboxes(), bursts, 450, Some(200)),
        ("bursts of results", http::results(), bursts, 450, Some(200)),
        ("a single backlog", http::results(), one_burst, 330, None),
        ("a function beside one that catches up", mailboxes_beside_a_backlog(), |_| [3, 1], 150, Some(88)),
        ("a hung service", http::questions_of_many_ids(), |it| [every(5, it), 0], 200, Some(60)),
        (
            "a hung service, asked rarely",
            http::questions_of_many_ids(),
            |it| [every(65, it), 0],
            595,
            Some(520),
        ),
        ("twenty long polls", http::questions_of_many_ids(), |it| [20 * every(999, it), 0], 300, None),
        ("two results at a rate", slow_rate(), |it| [3 * every(999, it), 1], 100, None),
        (
            "two results at a rate, apart",
            slow_rate(),
            |it| [usize::from([0, 50, 200].contains(&it)), 1],
            320,
            None,
        ),
        ("a backlog at a rate", slow_rate(), |it| [9 * every(999, it), 1], 400, None),
        ("growth at a rate", slow_rate(), |it| [every(70, it), 1], 700, Some(210)),
        ("a sleeping client", listener::sleeping_subscriber(), |it| [every(10, it), 0], 200, None),
        ("a sleeping client's queue fills", listener::sleeping_subscriber(), |_| [1, 0], 150, Some(85)),
    ];
    let mut wrong = Vec::new();
    for (name, mut queue, load, seconds, reported_from) in rows {
        let is_reported = |second: &usize| {
            let [arriving, leaving] = load(*second);
            let alarms = alarms(&queue(arriving, leaving));
            assert!(
                ["", "results-late", "function-behind"].contains(&&*alarms.concat()),
                "{name}: {alarms:?}"
            );
            !alarms.is_empty()
        };
        let reported: Vec<_> = (0..seconds).filter(is_reported).collect();
        if reported != Vec::from_iter(reported_from.unwrap_or(seconds)..seconds) {
            wrong.push(format!("{name}: {reported:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_rate_that_is_too_low_is_no_excuse() {
    let mut queue = http::results_at("1/s");
    assert_eq!(alarms(&after(150, || queue(2, 2))), ["results-late"]);
}

#[test]
fn long_polls_are_not_late() {
    let mut queue = http::questions();
    queue(1, 0);
    assert_eq!(alarms(&after(200, || queue(0, 0))), NONE);
}

#[test]
fn timers_age_from_their_due_time_and_are_behind_unless_they_become_fewer() {
    let schedule = module(|context, text| match text {
        "schedule" => (0..100).try_for_each(|child| {
            let target = address("test/a", &format!("{}.{child}", context.self_address().id()));
            context.send_after(SECOND * 100, target, "work")
        }),
        _ => Ok(()),
    });
    let limits = fogfun_core::limits::WorkerLimits { memory_bytes: 256 * 1024, ..limits() };
    let mut bench = Bench::new(1, limits, schedule);
    for id in 0..20 {
        bench.send(&address("test/a", &id.to_string()), "schedule");
        bench.live();
    }
    let mut second = |invocations| {
        bench.pass_time(SECOND);
        bench.run(0, invocations);
        bench.commit();
        bench.fold();
        status_of(&mut bench)
    };
    assert_eq!(oldest(&after(99, || second(5)), QueueKind::Timers), (0, false));
    let draining = after(91, || second(5));
    assert_eq!(oldest(&draining, QueueKind::Timers), (90, false));
    assert_eq!(alarms(&draining), NONE);
    assert_eq!(oldest(&after(70, || second(0)), QueueKind::Timers), (160, true));
}

#[test]
fn each_entrance_and_exit_is_reported_while_it_refuses_most() {
    // A row with another alarm has a known cause, which is reported instead.
    let rows = [
        ("fogfun/listener", listener::forbidden_topic(), "mostly-refused"),
        ("test/in", listener::unreadable_payload(), "dead-letter"),
        ("test/web", http::answering_questions_with(400), "mostly-refused"),
        ("test/web", http::answering_questions_with(404), "questions-failing"),
        ("test/web", http::answering_results_with(400), "dead-letter"),
    ];
    for (name, mut gate, alarm) in rows {
        let percent = |status: &Status| {
            let outcomes = status.refusals().find(|outcomes| outcomes.name == name).unwrap();
            outcomes.refused * 100 / outcomes.all
        };
        let has_share_alarm = |status: &Status| alarms(status).iter().any(|it| it == "mostly-refused");
        assert!(!has_share_alarm(&after(9, || gate(0, 1))), "{name}: nine refusals are too few");

        let some = after(90, || gate(2, 1));
        assert!(matches!(percent(&some), 32..=34) && !has_share_alarm(&some), "{name}: {}", percent(&some));

        let all = after(80, || gate(0, 1));
        assert_eq!((percent(&all), alarms(&all)), (100, vec![alarm.to_owned()]), "{name}");
        assert!(health_check::check(&all, &judge(&all, 0)).is_ok(), "{name}");

        assert!(!has_share_alarm(&after(60, || gate(1, 0))), "{name}");
    }
}

#[test]
fn a_webhook_that_answers_404_is_reported() {
    let mut gate = http::answering_results_with(404);
    assert_eq!(alarms(&after(80, || gate(0, 1))), ["http-held"]);
}

#[test]
fn business_answers_raise_no_alarm() {
    for code in [402, 412] {
        let mut gate = http::answering_questions_with(code);
        assert_eq!(alarms(&after(80, || gate(0, 1))), NONE, "{code}");
    }
}

#[test]
fn the_queue_of_an_absent_client_raises_no_alarm() {
    let mut queue = listener::absent_subscriber();
    assert_eq!(alarms(&after(130, || queue(1, 0))), NONE);
}
