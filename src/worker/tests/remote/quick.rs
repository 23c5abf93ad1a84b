//! The replies for which a cut waits.

use super::*;

fn call(bench: &mut Bench) {
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
}

fn expects_reply(bench: &Bench) -> bool {
    !bench.workers[0].quick_calls.is_empty()
}

#[test]
fn a_reply_is_expected_until_it_is_applied() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    call(&mut bench);
    while !bench.calls.is_empty() {
        bench.end_call(|body| endpoint.answer(body));
        assert!(expects_reply(&bench));
        bench.settle();
    }
    assert!(!expects_reply(&bench));
}

#[test]
fn a_call_that_hangs_delays_only_one_cut() {
    let mut bench = bench(&Ear::default(), 1);
    call(&mut bench);
    assert!(expects_reply(&bench));
    bench.commit();
    assert!(!expects_reply(&bench));
}

#[test]
fn no_reply_is_expected_while_a_function_is_known_to_be_slow() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for (is_expected, takes_ms) in [(true, 0), (true, 11), (true, 11), (false, 1), (true, 1)] {
        call(&mut bench);
        assert_eq!(expects_reply(&bench), is_expected);
        bench.pass_time(Duration::from_millis(takes_ms));
        answer_all(&mut bench, &mut endpoint);
    }
}

#[test]
fn a_backlog_delays_cuts_only_while_its_function_replies() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    let has_backlog = |bench: &Bench| bench.workers[0].remote.has_backlog(bench.now);
    call(&mut bench);
    answer_all(&mut bench, &mut endpoint);
    assert!(!has_backlog(&bench));
    for id in 0..30 {
        bench.send(&address("remote/a", &id.to_string()), "count");
        bench.settle();
    }
    bench.end_call(|body| endpoint.answer(body));
    bench.settle();
    assert!(has_backlog(&bench));
    bench.pass_time(Duration::from_millis(10));
    assert!(!has_backlog(&bench));
}

#[test]
fn a_late_cut_does_not_wait_with_a_message_that_a_slow_call_holds_up() {
    let mut bench = bench(&Ear::default(), 1);
    // The message of a call that hangs, a change elsewhere, and a message behind that call.
    for has_message in [true, false, true] {
        bench.workers[0].epochs.mark_deferrable(bench.now);
        if has_message {
            let target = address("remote/a", "x");
            let group = target.key_group();
            let message = fogfun_core::value::message::Message {
                target,
                caller: None,
                argument: "count".into(),
                headers: None,
            };
            bench.workers[0].forward_locally(bench.now, group, message.into());
            bench.settle();
        }
        bench.pass_time(Duration::ZERO);
        bench.pass_time(Duration::from_millis(99));
        assert!(bench.workers[0].epochs.is_deferrable());
        let due = bench.workers[0].remote.poll_timeout();
        bench.pass_time(Duration::from_millis(1));
        assert_eq!(bench.workers[0].epochs.is_deferrable(), !has_message);
        assert_eq!(due, Some(bench.now));
        bench.commit();
    }
}
