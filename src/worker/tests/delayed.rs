//! Delayed messages, their tokens, and what a restart leaves of them.

use std::time::Duration;

use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_core::value::key_group::KeyGroup;

use super::bench::*;
use crate::effort::quick_or_thorough;

/// `test/*` runs each line of its text: `after <ms> <token or -> <text>`, `cancel <token>` or `fail`. It
/// records any other line.
fn bench(ear: &Ear, workers: usize) -> Bench {
    bench_with(ear, workers, limits())
}

/// An account of 64 KiB.
fn tight() -> WorkerLimits {
    WorkerLimits {
        memory_bytes: 64 * 1024,
        sizes: super::bench::with_effects(16 * 1024),
        channel_bytes: 300,
        ..limits()
    }
}

fn bench_with(ear: &Ear, workers: usize, mut limits: WorkerLimits) -> Bench {
    let ear = ear.clone();
    limits.attempts_max = 1;
    Bench::new(
        workers,
        limits,
        module(move |context, text| {
            for line in text.lines() {
                let words: Vec<&str> = line.splitn(4, ' ').collect();
                match words[..] {
                    ["after", milliseconds, token, said] => {
                        let delay = Duration::from_millis(milliseconds.parse().unwrap());
                        let target = address("test/ear", context.self_address().id());
                        match token {
                            "-" => context.send_after(delay, target, said)?,
                            token => context.send_after_with_token(delay, target, said, token)?,
                        }
                    }
                    ["cancel", token] => context.cancel(token)?,
                    _ => ear.hear(context, line),
                }
            }
            Ok(())
        }),
    )
}

#[test]
fn delayed_messages_fire_by_time_and_then_in_the_order_of_asking() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.send(
        &address("test/a", "x"),
        "after 30 - third\nafter 10 - first\nafter 30 - fourth\nafter 20 - second",
    );
    bench.settle();
    assert_eq!(bench.workers[0].timers.count(), 4);
    bench.pass_time(Duration::from_millis(9));
    bench.settle();
    assert!(ear.take().is_empty());
    bench.pass_time(Duration::from_millis(21));
    bench.settle();
    assert_eq!(ear.take(), ["x first", "x second", "x third", "x fourth"]);
    assert_eq!(
        keys_of_kind(&bench.commit(), "delayed"),
        (vec![], vec![]),
        "asked for and fired in one epoch"
    );
}

#[test]
fn a_message_that_is_sent_between_two_milliseconds_does_not_fire_early() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.pass_time(Duration::from_micros(900));
    bench.send(&address("test/a", "x"), "after 10 - due");
    bench.settle();
    for (micros, fired) in [(9_999, 0), (101, 1)] {
        bench.pass_time(Duration::from_micros(micros));
        bench.settle();
        assert_eq!(ear.take().len(), fired);
    }
}

#[test]
fn delayed_messages_survive_a_restart_and_are_deleted_when_they_fire() {
    let ear = Ear::default();
    for (folds, workers) in [(false, 1), (true, 1), (false, 3), (true, 3)] {
        let mut bench = bench(&ear, 2);
        bench.send(&address("test/a", "x"), "after 20 - second\nafter 10 - first\nafter 20 - third");
        bench.settle();
        assert_eq!(keys_of_kind(&bench.commit(), "delayed").0.len(), 3);
        if folds {
            bench.fold();
        }
        bench.restart(workers);
        bench.settle();
        assert!(ear.take().is_empty());
        bench.pass_time(Duration::from_millis(20));
        bench.settle();
        assert_eq!(ear.take(), ["x first", "x second", "x third"]);
        assert_eq!(keys_of_kind(&bench.commit(), "delayed").1.len(), 3);
        bench.restart(2);
        bench.pass_time(Duration::from_secs(1));
        bench.settle();
        assert!(ear.take().is_empty());
    }
}

#[test]
fn a_cancelled_message_stays_cancelled_if_the_fold_of_a_new_leader_ends_before_the_cancellation() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    let sender = address("test/a", "x");
    // The new leader reads the base from this message on.
    bench.send(&sender, "after 10 - first");
    bench.live();
    bench.fold();
    bench.send(&sender, "after 20 t cancelled\nafter 30 - last");
    bench.live();
    let fold_end = bench.log_records();
    bench.send(&sender, "cancel t");
    bench.live();

    bench.is_shared = true;
    bench.restart(1);
    bench.fold_first(fold_end);
    assert_eq!(bench.stored(|key| matches!(key, Key::Delayed { .. })), 3);
    bench.pass_time(Duration::from_secs(1));
    bench.live();
    assert_eq!(ear.take(), ["x first", "x last"]);
    assert_eq!(bench.status(0).messages_delayed, 0);
}

#[test]
fn a_token_cancels_from_any_type_of_the_same_id_and_no_other() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.send(&address("test/a", "x"), "after 10 t hello");
    bench.send(&address("test/b", "y"), "cancel t");
    bench.settle();
    assert_eq!(bench.status(0).messages_delayed, 1, "another id's token is another token");
    bench.commit();
    bench.restart(1);
    bench.send(&address("test/b", "x"), "cancel t");
    bench.settle();
    assert_eq!(bench.status(0).messages_delayed, 0);
    assert_eq!(keys_of_kind(&bench.commit(), "delayed").1.len(), 1);
    bench.restart(1);
    bench.pass_time(Duration::from_secs(1));
    bench.settle();
    assert!(ear.take().is_empty());
}

#[test]
fn cancelling_what_does_not_wait_is_nothing() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.send(&address("test/a", "x"), "cancel t\nafter 10 t hello");
    bench.settle();
    bench.pass_time(Duration::from_millis(10));
    bench.settle();
    bench.send(&address("test/a", "x"), "cancel t");
    bench.settle();
    assert_eq!(ear.take(), ["x hello"]);
    assert_eq!(bench.status(0).dead_letters, 0);
}

#[test]
fn a_token_of_another_function_fails_the_invocation_without_effect() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.send(&address("test/a", "x"), "after 10 t first");
    bench.settle();
    bench.commit();
    bench.restart(1);
    bench.send(&address("test/b", "x"), "after 5 - effect\nafter 20 t second");
    bench.settle();
    assert_eq!(bench.status(0).dead_letters, 1);
    assert!(bench.events_of("dead-letter")[0].contains("the token `t` is in use already, by test/a/x"));
    bench.pass_time(Duration::from_secs(1));
    bench.settle();
    assert_eq!(ear.take(), ["x first"]);
}

#[test]
fn a_token_is_free_again_once_it_was_cancelled_or_has_fired() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    let target = address("test/a", "x");
    bench.send(&target, "after 10 t first");
    bench.send(&target, "cancel t\nafter 10 t second");
    bench.settle();
    bench.pass_time(Duration::from_millis(10));
    bench.send(&target, "after 10 t third");
    bench.settle();
    bench.pass_time(Duration::from_millis(10));
    bench.settle();
    assert_eq!(ear.take(), ["x second", "x third"]);
}

#[test]
fn a_timer_that_is_set_again_replaces_the_first_wherever_that_is() {
    let keeps: [fn(&mut Bench); 4] = [
        |_| (),
        |bench| drop(bench.commit()),
        |bench| {
            bench.commit();
            bench.restart(1);
        },
        |bench| {
            bench.commit();
            bench.fold();
            bench.restart(1);
        },
    ];
    for keep in keeps {
        let ear = Ear::default();
        let mut bench = bench(&ear, 1);
        let target = address("test/a", "x");
        bench.send(&target, "after 10 t first");
        bench.settle();
        keep(&mut bench);
        bench.send(&target, "after 20 t second\nafter 30 t third");
        bench.settle();
        keep(&mut bench);
        assert_eq!((bench.status(0).messages_delayed, bench.status(0).dead_letters), (1, 0));
        bench.pass_time(Duration::from_secs(1));
        bench.settle();
        assert_eq!(ear.take(), ["x third"]);
    }
}

/// Schedules more messages than the account holds, with and without tokens. Each carries its number.
fn fill(bench: &mut Bench, count: usize, delay_ms: impl Fn(usize) -> usize) {
    for number in 0..count {
        let token = if number % 2 == 0 { "-".to_owned() } else { format!("t{number}") };
        let text = format!("after {} {token} {number:0200}", delay_ms(number));
        bench.send(&address("test/a", &(number % 10).to_string()), text);
        if number % 20 == 0 {
            bench.live();
        }
    }
    bench.live();
    bench.commit();
    bench.fold();
}

#[test]
fn what_waits_for_its_time_takes_storage_and_not_memory() {
    let ear = Ear::default();
    for workers in [1, 3] {
        let mut bench = bench_with(&ear, workers, tight());
        let count = 2_000;
        fill(&mut bench, count, |number| 100_000 + number * 7 % 1_000);
        for restart in [false, true] {
            if restart {
                bench.restart(workers);
            }
            let statuses = bench.statuses();
            assert_eq!(statuses.iter().map(|status| status.messages_delayed).sum::<u64>(), count as u64);
            for status in statuses {
                let percent = status.memory_bytes * 100 / status.memory_bytes_max;
                assert!(percent <= 30, "{percent} % of the account");
                assert!(status.connectors.iter().all(|connector| connector.intake_open));
            }
        }
        bench.pass_time(Duration::from_millis(99_000));
        bench.live();
        assert!(ear.take().is_empty());
        let mut heard = Vec::new();
        for _ in 0..120 {
            bench.pass_time(Duration::from_millis(20));
            bench.live();
            heard.extend(ear.take());
        }
        assert_eq!(heard.len(), count);
        assert_eq!(bench.statuses().iter().map(|status| status.messages_delayed).sum::<u64>(), 0);
    }
}

#[test]
fn more_than_memory_holds_may_be_due_at_one_time() {
    let ear = Ear::default();
    let mut bench = bench_with(&ear, 1, tight());
    fill(&mut bench, 1_000, |_| 1_000_000);
    // All of them are due at midnight, and the board was off.
    bench.restart(1);
    bench.pass_time(Duration::from_secs(2_000));
    let mut most = 0;
    for _ in 0..1_000 {
        most = most.max(bench.status(0).memory_bytes * 100 / bench.status(0).memory_bytes_max);
        bench.run(0, 10);
        bench.commit();
        if bench.fold_wanted {
            bench.fold();
        }
    }
    assert!(most <= 75, "{most} % of the account");
    assert_eq!(bench.counter(0, "invocations"), 1_000);
    // One whose effects did not fit was invoked again.
    let heard = ear.take();
    for id in 0..10 {
        let of_id: Vec<&String> = heard.iter().filter(|text| text.starts_with(&format!("{id} "))).collect();
        assert!(of_id.is_sorted(), "in the order of asking");
    }
}

#[test]
fn a_token_finds_its_message_in_the_base() {
    let ear = Ear::default();
    let mut bench = bench_with(&ear, 1, tight());
    fill(&mut bench, 500, |_| 1_000);
    for number in (1..500).step_by(4) {
        bench.send(&address("test/b", &(number % 10).to_string()), format!("cancel t{number}"));
    }
    bench.send(&address("test/b", "3"), "after 10 t3 again");
    bench.live();
    assert_eq!(bench.status(0).messages_delayed, 500 - 125);
    assert_eq!(bench.status(0).dead_letters, 1, "its token is in use");
    bench.pass_time(Duration::from_secs(2));
    bench.live();
    let heard = ear.take();
    assert_eq!(heard.len(), 500 - 125);
    let number = |text: &String| text.split(' ').next_back().unwrap().parse::<usize>().unwrap();
    assert!(heard.iter().all(|text| number(text) % 4 != 1));
}

#[test]
fn a_damaged_timer_blocks_none_of_another_key_group() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.send(&address("test/a", "x"), "after 10 - first\nafter 10 - second\nafter 10 - third");
    bench.send(&address("test/a", "y"), "after 20 - other");
    bench.settle();
    bench.commit();
    bench.fold();
    let folded = bench.workers[0].epochs.folded();
    bench.workers[0].timers.spill(folded);
    bench.damage(|key| matches!(key, Key::Delayed { number, .. } if *number == 3));
    bench.pass_time(Duration::from_secs(1));
    bench.settle();
    assert_eq!(ear.take(), ["y other"]);
    assert_eq!(bench.status(0).stopped.unwrap().groups, [KeyGroup::from_id("x").number()]);
}

/// The expected timers: due time, id, token and text.
type Model = Vec<(u64, String, String, String)>;

/// Under any crash, each timer that is not cancelled fires on time, and once in the committed history.
#[test]
fn each_fires_once_whatever_was_committed_folded_and_left_to_the_base() {
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok());
    for seed in seed.map_or(0..quick_or_thorough(6, 60), |seed: u64| seed..seed + 1) {
        let mut random = fastrand::Rng::with_seed(seed);
        let ear = Ear::default();
        let workers = random.usize(1..4);
        let mut bench = bench(&ear, workers);
        let mut model = Model::new();
        let mut committed = Model::new();
        for step in 0..200 {
            match random.u8(0..12) {
                0..=4 => {
                    let id = random.u8(0..4).to_string();
                    let token = format!("t{}", random.u8(0..4));
                    let is_free = model.iter().all(|(_, of, held, _)| (of, held) != (&id, &token));
                    let delay = random.u64(1..40);
                    let text = format!("{step}");
                    let token = if is_free && random.bool() { token } else { "-".to_owned() };
                    bench.send(&address("test/a", &id), format!("after {delay} {token} {text}"));
                    model.push((bench.now.as_millis() + delay, id, token, text));
                }
                5 => {
                    let id = random.u8(0..4).to_string();
                    let token = format!("t{}", random.u8(0..4));
                    bench.send(&address("test/b", &id), format!("cancel {token}"));
                    model.retain(|(_, of, held, _)| (of, held) != (&id, &token));
                }
                6 => {
                    bench.commit();
                    committed.clone_from(&model);
                }
                7 | 8 => {
                    bench.fold();
                    for worker in &mut bench.workers {
                        let folded = worker.epochs.folded();
                        worker.timers.spill(folded);
                    }
                }
                9 => {
                    if random.bool() {
                        let modulus = random.usize(1..4);
                        let rest = random.usize(0..3);
                        bench.begin_fold(|at| at % modulus == rest);
                    }
                    bench.restart(random.usize(1..4));
                    model.clone_from(&committed);
                }
                _ => {
                    bench.pass_time(Duration::from_millis(random.u64(0..15)));
                }
            }
            bench.settle();
            // Timers that are already due fire after a start.
            bench.pass_time(Duration::ZERO);
            bench.settle();
            let now_ms = bench.now.as_millis();
            let due = model.extract_if(.., |(due_ms, ..)| *due_ms <= now_ms);
            let mut due: Vec<String> = due.map(|(_, id, _, text)| format!("{id} {text}")).collect();
            let mut heard = ear.take();
            due.sort();
            heard.sort();
            assert_eq!(heard, due, "seed {seed}, step {step}");
            let count: u64 = bench.statuses().iter().map(|status| status.messages_delayed).sum();
            assert_eq!(count, model.len() as u64, "seed {seed}, step {step}");
        }
    }
}
