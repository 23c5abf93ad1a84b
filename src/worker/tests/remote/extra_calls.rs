//! The calls beyond `pool_size`, which keep a quick program busy.

use super::*;

const IDS: usize = 500;
/// The replies that must ask for extra calls before the worker sends any.
const REQUESTS_MIN: usize = 256;

/// A worker with the memory of a Raspberry Pi 3B+, whose ids all wait for their first call.
fn new_bench() -> Bench {
    let limits = WorkerLimits { memory_bytes: 52 * 1024 * 1024, ..limits() };
    let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
    send_to_all(&mut bench, "count");
    bench
}

/// A worker whose ids are all known to be quick.
fn busy_bench(endpoint: &mut Endpoint, text: &str) -> Bench {
    let mut bench = new_bench();
    answer_all(&mut bench, endpoint);
    send_to_all(&mut bench, text);
    bench
}

fn send_to_all(bench: &mut Bench, text: &str) {
    for id in 0..IDS {
        bench.send(&address("program/a", &id.to_string()), text);
    }
    bench.settle();
}

fn answer_unblocked(bench: &mut Bench, endpoint: &mut Endpoint, calls: usize) {
    for _ in 0..calls {
        bench.end_call(|body| {
            let mut outcome = endpoint.answer(body);
            let CallOutcome::Answered { takes_extra_calls, .. } = &mut outcome else { panic!("{outcome:?}") };
            *takes_extra_calls = true;
            outcome
        });
        bench.settle();
    }
}

/// Lets the first call block, so that the program declines all extra ones behind it. Returns their bodies.
fn decline_extra_calls(bench: &mut Bench) -> Vec<Bytes> {
    let mut declined = Vec::new();
    while let Some(at) = bench.calls.iter().skip(1).position(|(_, call)| call.is_extra) {
        let (worker, call) = bench.calls.remove(1 + at);
        declined.push(call.body);
        bench.tell(worker, WorkerInput::Called { call: call.number, outcome: CallOutcome::DECLINED });
        bench.settle();
    }
    declined
}

/// The calls in flight that may run at once, and the extra ones.
fn in_flight(bench: &Bench) -> (usize, usize) {
    let extra = bench.calls.iter().filter(|(_, call)| call.is_extra).count();
    (bench.calls.len() - extra, extra)
}

#[test]
fn a_program_gets_four_times_the_calls_in_the_same_memory_once_it_asks() {
    let mut endpoint = endpoint();
    let mut bench = busy_bench(&mut endpoint, "count");
    assert_eq!(in_flight(&bench), (24, 0));
    let usual_bytes = bench.workers[0].remote.calls().memory_bytes();

    answer_unblocked(&mut bench, &mut endpoint, REQUESTS_MIN - 1);
    assert_eq!(in_flight(&bench), (24, 0));

    answer_unblocked(&mut bench, &mut endpoint, 60);
    assert_eq!(in_flight(&bench), (0, 96));
    assert!(bench.calls.iter().all(|(_, call)| call.reply_bytes_max == Some(512 * 1024)));
    assert!(bench.workers[0].remote.calls().memory_bytes() < usual_bytes + usual_bytes / 100);
}

#[test]
fn large_calls_get_no_extra_ones() {
    let mut endpoint = endpoint();
    let mut bench = busy_bench(&mut endpoint, &"x".repeat(9_000));
    answer_unblocked(&mut bench, &mut endpoint, REQUESTS_MIN + 60);
    assert_eq!(in_flight(&bench), (24, 0));
}

#[test]
fn declined_calls_go_first_within_the_usual_limit_and_count_once() {
    for answered in [0, 10, 60] {
        let mut endpoint = endpoint();
        let mut bench = busy_bench(&mut endpoint, "count");
        answer_unblocked(&mut bench, &mut endpoint, REQUESTS_MIN + answered);

        let declined = decline_extra_calls(&mut bench);
        assert_eq!(bench.calls.len(), 24, "after {answered} answers");

        bench.end_call(|body| endpoint.answer(body));
        bench.settle();
        assert!(declined.contains(&bench.calls[23].1.body), "after {answered} answers");

        answer_all(&mut bench, &mut endpoint);
        for id in 0..IDS {
            assert_eq!(
                count_at(&mut bench, "program/a", &id.to_string()),
                long(2),
                "id {id} after {answered} answers"
            );
        }
        assert!(bench.events.is_empty(), "{:?}", bench.events);
    }
}

#[test]
fn declined_first_calls_of_new_ids_all_run() {
    let mut endpoint = endpoint();
    let mut bench = new_bench();
    answer_unblocked(&mut bench, &mut endpoint, REQUESTS_MIN + 60);
    assert!(!decline_extra_calls(&mut bench).is_empty());

    answer_all(&mut bench, &mut endpoint);
    for id in 0..IDS {
        assert_eq!(count_at(&mut bench, "program/a", &id.to_string()), long(1), "id {id}");
    }
}
