//! Work for more ids at once than the memory account holds.

use std::time::Duration;

use fogfun_core::admin::{AdminRequest, DeadLetterFilter};
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::function::{Context, FunctionError, StatefulFunction};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::value::TypedValue;

use super::bench::*;
use crate::instances::INSTANCE_BYTES;

/// Holds about 500 waiting ids.
const MEMORY_BYTES: usize = 256 * 1024;
const DELAY: Duration = Duration::from_secs(1);

/// `timers` and `messages` wake a hundred new remote ids. `branches` makes an id with a short name wake two
/// new ids, which do the same.
fn wake(context: &mut Context<'_>, text: &str) -> Result<(), FunctionError> {
    let own = context.self_address();
    let mut children = (0..100).map(|child| address("remote/a", &format!("{}.{child}", own.id())));
    match text {
        "timers" => children.try_for_each(|child| context.send_after(DELAY, child, "leaf")),
        "messages" => children.try_for_each(|child| context.send(child, "leaf")),
        "branches" if own.id().len() < 12 => ["0", "1"]
            .iter()
            .try_for_each(|side| context.send(address("test/a", &format!("{}{side}", own.id())), text)),
        "own timer" => context.send_after(DELAY, own.clone(), "leaf"),
        "tomorrow" => context.send_after(Duration::from_hours(24), own.clone(), "leaf"),
        _ => Ok(()),
    }
}

fn bench(workers: usize, memory_bytes: usize) -> Bench {
    let limits = WorkerLimits { memory_bytes, usual_reply_bytes: 1024, channel_bytes: 4096, ..limits() };
    Bench::new(workers, limits, module(wake))
}

fn send_to_ids(bench: &mut Bench, function_type: &'static str, ids: usize, text: &str) {
    for id in 0..ids {
        bench.send(&address(function_type, &id.to_string()), text);
    }
}

/// Does all work that needs no remote function, and answers one call.
fn step(bench: &mut Bench, endpoint: &mut Endpoint) {
    bench.live();
    if !bench.calls.is_empty() {
        bench.end_call(|body| endpoint.answer(body));
    }
}

fn endpoint() -> Endpoint {
    fn function(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        wake(context, &message.get::<String>()?)
    }
    Endpoint::new(|_| Some(Box::new(function) as Box<dyn StatefulFunction>), Vec::new())
}

/// Answers calls until there are none. Returns the highest use of an account, in percent.
fn finish(bench: &mut Bench) -> usize {
    let mut endpoint = endpoint();
    let mut bytes_max = 0;
    bench.live();
    while !bench.calls.is_empty() {
        bytes_max = bench.workers.iter().map(|worker| worker.memory_bytes()).fold(bytes_max, usize::max);
        step(bench, &mut endpoint);
        bench.live();
    }
    bytes_max * 100 / bench.limits.memory_bytes
}

fn invocations(bench: &mut Bench) -> u64 {
    (0..bench.workers.len()).map(|worker| bench.counter(worker, "invocations")).sum()
}

#[test]
fn timers_that_are_due_together_fire_as_their_ids_finish_and_leave_the_intake_open() {
    let mut bench = bench(1, MEMORY_BYTES);
    for id in 0..20 {
        bench.send(&address("test/a", &id.to_string()), "timers");
        bench.live();
    }
    bench.fold();
    bench.pass_time(DELAY);
    let percent = finish(&mut bench);
    assert_eq!(invocations(&mut bench), 20 + 2_000);
    assert_eq!(bench.counter(0, "intake-closed"), 0, "{percent} %");
}

/// 2,000 timers of a remote function are due, and its calls stay open. The message `open` sets the timers
/// `1` and `2`, which the ear hears.
fn in_burst_of_timers(workers: usize, ear: &Ear) -> Bench {
    let mut bench = bench(workers, MEMORY_BYTES);
    let ear = ear.clone();
    let function = module(move |context, text| {
        let own = context.self_address().clone();
        match text {
            "open" => ["1", "2"].into_iter().try_for_each(|it| context.send_after(DELAY, own.clone(), it))?,
            "1" | "2" => ear.hear(context, text),
            _ => wake(context, text)?,
        }
        Ok(())
    });
    bench.restart_with(workers, function);
    for id in 0..20 {
        bench.send(&address("test/a", &id.to_string()), "timers");
        bench.live();
    }
    bench.fold();
    follow_timeouts(&mut bench, 2 * DELAY);
    bench
}

/// Lets time pass, and wakes the workers only when one has asked for it.
fn follow_timeouts(bench: &mut Bench, time: Duration) {
    for _ in 0..time.as_millis() / 10 {
        bench.now += embassy_time::Duration::from_millis(10);
        if bench.is_timeout_due() {
            bench.pass_time(Duration::ZERO);
            bench.live();
        }
    }
}

#[test]
fn a_burst_of_timers_for_a_slow_function_delays_no_timer_of_another() {
    for workers in [1, 2] {
        let ear = Ear::default();
        let mut bench = in_burst_of_timers(workers, &ear);
        bench.send(&address("test/a", "valve"), "open");
        bench.live();
        follow_timeouts(&mut bench, DELAY - Duration::from_millis(10));
        assert!(ear.take().is_empty());
        follow_timeouts(&mut bench, Duration::from_millis(10));
        assert_eq!(ear.take(), ["valve 1", "valve 2"], "{workers}");
        assert!(bench.status(0).messages_delayed > 100);
    }
}

#[test]
fn a_timer_set_during_a_burst_is_on_time_although_tomorrows_is_pending() {
    let ear = Ear::default();
    let mut bench = in_burst_of_timers(1, &ear);
    bench.send(&address("test/a", "report"), "tomorrow");
    bench.live();
    follow_timeouts(&mut bench, DELAY);

    bench.send(&address("test/a", "valve"), "open");
    bench.live();
    follow_timeouts(&mut bench, DELAY);

    assert_eq!(ear.take(), ["valve 1", "valve 2"]);
    assert!(bench.status(0).messages_delayed > 100);
}

#[test]
fn a_second_burst_overtakes_in_order_and_once_through_a_restart() {
    let ear = Ear::default();
    let mut bench = in_burst_of_timers(1, &ear);
    send_to_ids(&mut bench, "test/a", 60, "open");
    bench.live();
    bench.fold();
    follow_timeouts(&mut bench, DELAY + Duration::from_millis(10));
    bench.restart(1);
    follow_timeouts(&mut bench, DELAY);
    let heard = ear.take();
    for id in 0..60 {
        let of_id: Vec<_> = heard.iter().filter_map(|it| it.strip_prefix(&format!("{id} "))).collect();
        assert_eq!(of_id, ["1", "2"], "{id}");
    }
    let status = bench.status(0);
    assert_eq!(status.messages_waiting + status.messages_delayed, 2_000);
}

#[test]
fn a_slow_function_that_works_off_a_burst_of_timers_is_not_behind() {
    let mut bench = in_burst_of_timers(1, &Ear::default());
    let mut endpoint = endpoint();
    for _ in 0..100 {
        step(&mut bench, &mut endpoint);
        bench.pass_time(2 * DELAY);
        assert!(bench.status(0).queues.iter().all(|queue| !queue.is_behind));
    }
}

#[test]
fn messages_for_more_ids_than_fit_are_all_handled_within_the_account() {
    for (workers, sender) in [(1, "test/a"), (1, "remote/a"), (2, "test/a")] {
        let mut bench = bench(workers, MEMORY_BYTES);
        send_to_ids(&mut bench, sender, 20, "messages");
        let percent = finish(&mut bench);
        assert_eq!(invocations(&mut bench), 20 + 2_000, "{workers} {sender}");
        assert!(percent <= 100, "{workers} {sender}: {percent} %");
    }
}

#[test]
fn a_tree_whose_every_id_wakes_two_more_is_finished_within_the_account() {
    let mut bench = bench(1, MEMORY_BYTES);
    bench.send(&address("test/a", "r"), "branches");
    while bench.status(0).messages_waiting > 0 {
        assert!(bench.workers[0].memory_bytes() <= MEMORY_BYTES);
        if !bench.run(0, 16) {
            assert!(bench.workers[0].epochs.first_effect().is_some(), "the worker is stuck");
            bench.commit();
            bench.fold();
        }
    }
    assert_eq!(invocations(&mut bench), (1 << 12) - 1);
}

/// With one of these numbers, the last ids finish during the pause after a fold that freed little. Which one
/// it is depends on the size of an instance.
#[test]
fn a_start_that_finds_more_waiting_ids_than_fit_finishes_them() {
    for ids in [2_000, 2_100] {
        let mut bench = bench(1, 16 * MEMORY_BYTES);
        send_to_ids(&mut bench, "remote/a", ids, "leaf");
        bench.commit();
        bench.fold();
        bench.limits.memory_bytes = MEMORY_BYTES;
        bench.restart(1);
        assert!(bench.workers[0].memory_bytes() > MEMORY_BYTES);

        finish(&mut bench);
        assert_eq!(invocations(&mut bench), ids as u64);
        assert_eq!(bench.status(0).intake_closed, None, "{ids} ids");
    }
}

/// A fold frees neither the waiting ids nor the room for replies, which comes and goes with the calls.
#[test]
fn a_backlog_for_more_ids_than_fit_is_folded_only_as_its_ids_finish() {
    const IDS: usize = 3_000;
    let limits = WorkerLimits { memory_bytes: MEMORY_BYTES, usual_reply_bytes: 16 * 1024, ..limits() };
    let mut bench = Bench::new(1, limits, module(wake));
    let mut endpoint = endpoint();

    let mut ids = (0..IDS).map(|id| address("remote/a", &id.to_string())).peekable();
    while ids.peek().is_some() || !bench.calls.is_empty() {
        while let Some(id) = ids.next_if(|_| bench.workers[0].account.is_intake_open()) {
            bench.send(&id, "leaf");
        }
        bench.live();
        for _ in 0..bench.calls.len() {
            bench.end_call(|body| endpoint.answer(body));
        }
        bench.live();
    }

    assert_eq!(invocations(&mut bench), IDS as u64);
    let folds = bench.counter(0, "fold-wanted");
    let ids_of_step = MEMORY_BYTES / 20 / INSTANCE_BYTES;
    assert!(folds <= 2 * (IDS / ids_of_step) as u64, "{folds} folds");
}

#[test]
fn a_steady_overload_holds_up_no_timer() {
    let mut bench = bench(1, MEMORY_BYTES);
    let mut endpoint = endpoint();
    for id in 0..30 {
        bench.send(&address("test/a", &id.to_string()), "own timer");
    }
    send_to_ids(&mut bench, "remote/a", 150, "leaf");
    bench.live();
    bench.pass_time(DELAY);
    assert!(bench.status(0).messages_delayed > 0, "the waiting ids have their share");
    for id in 150..300 {
        bench.send(&address("remote/a", &id.to_string()), "leaf");
        step(&mut bench, &mut endpoint);
    }
    assert_eq!(bench.status(0).messages_delayed, 0);
}

#[test]
fn a_retry_of_dead_letters_wakes_only_a_share_of_their_ids_at_a_time() {
    let mut bench = bench(1, MEMORY_BYTES);
    bench.restart_with(1, module(|_, _| Err(FunctionError::new("no").into_terminal())));
    for id in 0..600 {
        bench.send(&address("test/a", &id.to_string()), "leaf");
        bench.live();
    }
    bench.restart_with(1, module(wake));
    while bench.status(0).dead_letters > 0 {
        bench.ask_worker(0, AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
        assert!((1..200).contains(&bench.status(0).messages_waiting));
        bench.live();
    }
    assert_eq!(invocations(&mut bench), 600);
}
