//! Messages that are stuck at one function: they leave memory, and the operator can drop them.

use fogfun_core::admin::{AdminReply, AdminRequest};

use super::*;
use crate::effort::quick_or_thorough;

/// Drops all messages of `remote/a`, and returns how many there were.
fn drop_all(bench: &mut Bench) -> u64 {
    let mut dropped = 0;
    loop {
        match bench.ask_all(AdminRequest::MessageDrop { function_type: "remote/a".to_owned(), id: None }) {
            AdminReply::Done { count: 0 } => return dropped,
            AdminReply::Done { count } => dropped += count,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn one_message_each_for_many_ids_of_a_bad_endpoint_leaves_the_intake_open() {
    for outcome in [failed(AttemptFailureKind::Unreachable), answered(500, None, Vec::new())] {
        let limits = WorkerLimits { memory_bytes: 1024 * 1024, ..limits() };
        let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
        let mut endpoint = endpoint();
        let pass = |bench: &mut Bench| {
            answer_for(bench, Duration::from_millis(100), |_| outcome.clone());
            bench.commit();
            bench.fold();
            answer_for(bench, Duration::from_millis(500), |_| outcome.clone());
            assert_eq!(bench.status(0).intake_closed, None);
        };
        for id in 0..200 {
            bench.send(&address("remote/a", &id.to_string()), format!("{:10000}", "count").as_str());
            if id % 20 == 19 {
                pass(&mut bench);
            }
        }
        bench.restart(1);
        pass(&mut bench);
        answer_for(&mut bench, Duration::from_secs(2), |body| endpoint.answer(body));
        bench.live();
        answer_for(&mut bench, Duration::from_secs(2), |body| endpoint.answer(body));
        assert_eq!((bench.counter(0, "invocations"), bench.events_of("dead-letter").len()), (200, 0));
    }
}

#[test]
fn a_mailbox_spills_although_messages_keep_arriving() {
    let limits = WorkerLimits { memory_bytes: 1024 * 1024, ..limits() };
    let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
    let mut endpoint = endpoint();
    let send =
        |bench: &mut Bench| bench.send(&address("remote/a", "x"), format!("{:10000}", "count").as_str());
    for _ in 0..10 {
        (0..20).for_each(|_| send(&mut bench));
        answer_for(&mut bench, Duration::from_millis(100), |_| failed(AttemptFailureKind::Unreachable));
        bench.commit();
        send(&mut bench);
        bench.fold();
        assert_eq!(bench.status(0).intake_closed, None);
    }
    answer_for(&mut bench, Duration::from_secs(2), |body| endpoint.answer(body));
    assert_eq!(count(&mut bench, "x"), long(210));
}

#[test]
fn dropped_messages_have_no_effect_and_hold_nothing_wherever_their_addresses_waited() {
    for seed in 0..quick_or_thorough(10, 100) {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut bench = bench(&Ear::default(), 1);
        let mut endpoint = endpoint();
        let ids = ["a", "b", "c", "d", "e"];
        for _ in 0..random.u32(1..30) {
            match random.u8(0..8) {
                0..3 => bench.send(&address("remote/a", ids[random.usize(..ids.len())]), "here"),
                3 => bench.pass_time(Duration::from_millis(300)),
                _ if bench.calls.is_empty() => {}
                4 => drop(bench.end_call(|_| failed(AttemptFailureKind::TimedOut))),
                5 => drop(bench.end_call(|_| failed(AttemptFailureKind::Broken))),
                _ => drop(bench.end_call(|body| endpoint.answer(body))),
            }
            if random.bool() {
                bench.settle();
            }
        }
        drop_all(&mut bench);
        let before = bench.counter(0, "invocations");
        let letters = bench.events_of("dead-letter").len();
        let later = random.usize(0..3);
        ids[..later].iter().for_each(|id| bench.send(&address("remote/a", id), "count"));
        answer_for(&mut bench, Duration::from_secs(3), |body| endpoint.answer(body));
        assert_eq!(bench.counter(0, "invocations") - before, later as u64, "seed {seed}");
        let status = bench.status(0);
        let held: u64 = status.endpoints.iter().map(|url| url.in_flight + url.waiting).sum();
        assert_eq!((status.messages_waiting, status.addresses_held, held), (0, 0, 0), "seed {seed}");
        // All permits are back.
        ids.iter().for_each(|id| bench.send(&address("remote/a", id), "count"));
        answer_for(&mut bench, Duration::from_secs(1), |body| endpoint.answer(body));
        assert_eq!((bench.status(0).messages_waiting, bench.events_of("dead-letter").len()), (0, letters));
    }
}

#[test]
fn a_drop_reaches_messages_on_storage_spares_other_functions_and_survives_a_restart() {
    let limits = WorkerLimits { epoch_bytes: 2_000, ..limits() };
    let mut bench = Bench::new(2, limits, module(|_, _| Ok(())));
    (0..300).for_each(|id| bench.send(&address("remote/a", &(id % 3).to_string()), "count"));
    bench.send(&address("remote/b", "0"), "count");
    bench.commit();
    bench.fold();
    bench.restart(2);
    assert_eq!(drop_all(&mut bench), 300);
    bench.restart(1);
    assert_eq!(bench.status(0).messages_waiting, 1);
}
