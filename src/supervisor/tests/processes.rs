//! The schedules of a process.

use fogfun_core::admin::AlarmKind;
use fogfun_core::remote::call::AttemptFailureKind::{Broken, Declined, Hung, TimedOut, Unreachable};
use fogfun_core::remote::call::{CallKind, CallNumber, CallOutcome};

use super::{Bench, CONNECT_MS, HEAD_START_MS, TIMEOUT_MS, failed, reply};
use crate::{CallTarget, ProcessNumber, SupervisorInput, SupervisorRole};

const FIRST: ProcessNumber = ProcessNumber(0);

fn serving(role: SupervisorRole) -> Bench {
    let mut bench = Bench::new(role, 1);
    bench.tell(SupervisorInput::Listens(FIRST));
    bench
}

impl Bench {
    fn end(&mut self) {
        self.tell(SupervisorInput::Ended(FIRST, "signal: 11".to_owned()));
    }

    /// Waits for the next start.
    fn await_start(&mut self) {
        let starts = self.starts;
        self.end();
        while self.starts == starts {
            self.pass(100);
        }
    }

    fn restart(&mut self) {
        self.restart_in(0);
    }

    fn restart_in(&mut self, start_ms: u64) {
        self.await_start();
        self.pass(start_ms);
        self.tell(SupervisorInput::Listens(FIRST));
    }
}

#[test]
fn a_call_waits_for_a_start_but_not_for_longer_than_connect() {
    let mut bench = Bench::new(SupervisorRole::Node, 1);
    bench.calls(&[1]);
    bench.pass(CONNECT_MS);
    assert_eq!(bench.failures(), [(1, Unreachable)]);
    bench.await_start();
    bench.calls(&[2]);
    bench.pass(CONNECT_MS - 100);
    bench.tell(SupervisorInput::Listens(FIRST));
    bench.pass(TIMEOUT_MS - 1);
    assert_eq!((bench.under_way(), bench.notices), (vec![2], 1));
}

#[test]
fn a_process_that_does_not_listen_is_replaced_and_the_next_gets_twice_the_time() {
    let mut bench = Bench::new(SupervisorRole::Node, 1);
    bench.pass(20_000);
    assert_eq!((bench.ends, bench.alarms[0].0), (1, AlarmKind::ProgramHung));
    bench.end();
    bench.pass(39_999);
    assert_eq!((bench.starts, bench.ends), (2, 1));
    assert_eq!(bench.supervisor.process_status(bench.now, FIRST).unwrap().for_ms, Some(59_999));
    bench.pass(1);
    assert_eq!(bench.ends, 2);
}

#[test]
fn only_the_first_start_after_an_end_with_messages_is_blamed_on_them() {
    let is_blamed =
        |bench: &Bench| bench.supervisor.process_status(bench.now, FIRST).unwrap().restarts_after_message;
    let mut bench = serving(SupervisorRole::Node);
    bench.await_start();
    assert!(!is_blamed(&bench));
    bench.tell(SupervisorInput::Listens(FIRST));
    bench.calls(&[1]);
    bench.await_start();
    assert!(is_blamed(&bench));
    bench.await_start();
    assert!(!is_blamed(&bench));
}

#[test]
fn during_a_long_pause_calls_fail_with_the_cause() {
    let mut bench = Bench::new(SupervisorRole::Node, 1);
    bench.calls(&[1]);
    (0..4).for_each(|_| bench.await_start());
    assert!(bench.outcomes.is_empty());
    bench.end();
    assert_eq!(bench.outcomes[&1], failed(Unreachable, "signal: 11"));
}

#[test]
fn an_end_is_blamed_on_the_only_call_with_messages() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1]);
    bench.call(2, CallKind::Probe);
    bench.break_connection(1);
    bench.restart();
    assert_eq!(bench.outcomes[&1], failed(Broken, "the program ended: signal: 11"));
    assert_eq!(bench.under_way(), [2]);
}

#[test]
fn after_an_end_with_several_calls_each_is_repeated_alone() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1, 2, 3]);
    bench.restart();
    assert_eq!(bench.under_way(), [1]);
    bench.answer(1);
    bench.calls(&[4]);
    assert_eq!(bench.under_way(), [2]);
    bench.restart();
    bench.answer(4);
    bench.answer(3);
    assert_eq!((bench.failures(), bench.outcomes.len()), (vec![(2, Broken)], 4));
}

#[test]
fn a_call_that_a_dead_process_refuses_waits_for_the_next_start() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1]);
    bench.break_connection(1);
    bench.calls(&[2]);
    bench.finish(2, failed(Unreachable, "refused"));
    bench.restart();
    assert_eq!((bench.failures(), bench.under_way()), (vec![(1, Broken)], vec![2]));
}

#[test]
fn a_connection_that_breaks_without_an_end_fails_only_its_call() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1, 2]);
    bench.break_connection(1);
    bench.pass(500);
    assert_eq!((&bench.outcomes[&1], bench.under_way()), (&failed(Broken, "reset"), vec![2]));
}

#[test]
fn an_end_that_is_reported_late_is_not_blamed_on_several_calls() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1, 2]);
    bench.break_connection(1);
    bench.break_connection(2);
    bench.pass(500);
    bench.finish(1, failed(Unreachable, "refused"));
    bench.restart();
    assert_eq!((bench.failures(), bench.under_way()), (vec![], vec![1]));
}

#[test]
fn new_calls_and_suspects_take_turns_although_each_of_them_ends_the_process() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1, 2]);
    let mut turns = Vec::new();
    for new in 10..14 {
        bench.await_start();
        bench.calls(&[new]);
        bench.tell(SupervisorInput::Listens(FIRST));
        turns.push(bench.under_way());
    }
    assert_eq!(turns, [vec![10], vec![1], vec![11, 12], vec![2]]);
}

#[test]
fn suspects_stay_apart_across_a_slow_start() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1, 2]);
    bench.await_start();
    bench.pass(2 * CONNECT_MS);
    bench.tell(SupervisorInput::Listens(FIRST));
    assert_eq!((bench.failures(), bench.under_way()), (vec![], vec![1]));
}

#[test]
fn after_a_suspect_has_ended_a_process_other_calls_catch_up_for_as_long_as_the_start_took() {
    for (start_ms, reserved_ms) in [(1_000, 1_000), (15_000, 5_000)] {
        let mut bench = serving(SupervisorRole::Node);
        bench.calls(&[1, 2]);
        bench.restart();
        bench.restart_in(start_ms);
        bench.pass(reserved_ms - 1);
        for new in [3, 4] {
            bench.calls(&[new]);
            assert_eq!(bench.under_way(), [new]);
            bench.answer(new);
        }
        bench.pass(1);
        assert_eq!((bench.failures(), bench.under_way()), (vec![(1, Broken)], vec![2]));
    }
}

#[test]
fn a_new_call_that_ends_a_reserved_process_passes_the_turn_to_the_suspects() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1, 2]);
    bench.restart();
    bench.restart_in(1_000);
    bench.calls(&[3]);
    bench.await_start();
    bench.calls(&[4]);
    bench.pass(1_000);
    bench.tell(SupervisorInput::Listens(FIRST));
    assert_eq!((bench.failures(), bench.under_way()), (vec![(1, Broken), (3, Broken)], vec![2]));
}

#[test]
fn a_slow_suspect_holds_others_up_for_a_head_start_that_doubles_if_they_break_it() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1, 2]);
    bench.restart();
    for (new, head_start_ms) in [(3, HEAD_START_MS), (4, 2 * HEAD_START_MS)] {
        bench.calls(&[new]);
        bench.pass(head_start_ms - 1);
        assert_eq!(bench.under_way(), [1]);
        bench.pass(1);
        assert_eq!(bench.under_way(), [1, new]);
        bench.restart();
    }
    assert!(bench.outcomes.is_empty());
}

#[test]
fn a_message_is_blamed_for_a_hang_only_in_a_process_that_was_sound() {
    let mut bench = serving(SupervisorRole::Node);
    for (number, kind, ends) in
        [(1, CallKind::Ordinary, 0), (2, CallKind::Suspects, 0), (3, CallKind::Suspect, 1)]
    {
        bench.call(number, kind);
        bench.pass(TIMEOUT_MS);
        assert_eq!((bench.failures().pop(), bench.ends), (Some((number, TimedOut)), ends));
    }
    bench.restart();
    bench.call(4, CallKind::Suspect);
    bench.pass(TIMEOUT_MS);
    assert_eq!(bench.failures().pop(), Some((4, Hung)));
    let hangs = |bench: &Bench| bench.supervisor.process_status(bench.now, FIRST).unwrap().hangs_in_a_row;
    assert_eq!(hangs(&bench), 2);
    bench.restart();
    bench.call(5, CallKind::Probe);
    bench.answer(5);
    assert_eq!(hangs(&bench), 0);
}

#[test]
fn the_calls_that_a_replacement_interrupts_are_suspects_only_if_the_whole_process_hangs() {
    for (answers, repeated) in [(true, vec![2, 3]), (false, vec![2])] {
        let mut bench = serving(SupervisorRole::Node);
        bench.call(1, CallKind::Probe);
        bench.pass(TIMEOUT_MS - 1);
        bench.calls(&[2, 3, 4]);
        if answers {
            bench.answer(4);
        }
        bench.pass(1);
        bench.restart();
        assert_eq!((bench.failures(), bench.under_way()), (vec![(1, TimedOut)], repeated));
    }
}

#[test]
fn a_suspect_is_not_blamed_if_another_call_may_have_blocked_it() {
    for (answers, failure) in [(true, Hung), (false, TimedOut)] {
        let mut bench = serving(SupervisorRole::Node);
        bench.call(1, CallKind::Suspect);
        bench.pass(1);
        bench.calls(&[2]);
        bench.pass(TIMEOUT_MS - 2);
        bench.calls(&[3]);
        if answers {
            bench.answer(3);
        }
        bench.pass(1);
        assert_eq!(bench.failures(), [(1, failure)]);
    }
}

#[test]
fn a_process_that_accepts_no_connection_for_a_whole_timeout_is_replaced() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1]);
    bench.finish(1, failed(Unreachable, "refused"));
    bench.pass(TIMEOUT_MS - 1);
    bench.finish(1, failed(Unreachable, "refused"));
    assert_eq!((bench.failures(), bench.ends), (vec![(1, Unreachable)], 0));
    bench.pass(1);
    bench.calls(&[2]);
    bench.finish(2, failed(Unreachable, "refused"));
    assert_eq!((bench.failures().len(), bench.ends), (2, 1));
}

#[test]
fn a_reload_repeats_the_calls_side_by_side_and_ends_the_pause_after_a_failed_start() {
    let mut bench = serving(SupervisorRole::Dev);
    bench.calls(&[1, 2]);
    bench.tell(SupervisorInput::Reload);
    bench.restart();
    assert_eq!((bench.under_way(), bench.alarms.len()), (vec![1, 2], 0));
    bench.tell(SupervisorInput::Reload);
    bench.await_start();
    bench.end();
    bench.pass(29_000);
    assert_eq!(bench.starts, 3);
    bench.tell(SupervisorInput::Reload);
    assert_eq!(bench.starts, 4);
}

#[test]
fn a_cancelled_call_has_no_outcome_and_may_be_what_ends_the_process() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1, 2]);
    bench.tell(SupervisorInput::Cancel(CallNumber(1)));
    bench.restart();
    assert_eq!((bench.under_way(), bench.outcomes.len()), (vec![2], 0));
}

#[test]
fn after_a_stop_calls_fail_and_nothing_starts() {
    let mut bench = serving(SupervisorRole::Node);
    bench.calls(&[1]);
    bench.tell(SupervisorInput::Stop);
    bench.end();
    assert_eq!((bench.failures(), bench.supervisor.poll_timeout()), (vec![(1, Unreachable)], None));
    assert!(bench.supervisor.process_status(bench.now, FIRST).is_none());
}

#[test]
fn a_replica_keeps_no_process_in_which_a_call_has_timed_out() {
    let mut bench = serving(SupervisorRole::Replica);
    bench.calls(&[1]);
    bench.pass(TIMEOUT_MS);
    assert_eq!((bench.failures(), bench.ends), (vec![(1, TimedOut)], 1));
}

#[test]
fn a_replica_chooses_its_least_busy_process_and_refuses_a_call_while_none_serves() {
    let mut bench = Bench::new(SupervisorRole::Replica, 2);
    bench.calls(&[1]);
    assert_eq!(bench.outcomes[&1], failed(Unreachable, "`f.py` is starting"));
    assert!(bench.supervisor.obstacle().is_some());
    (0..2).for_each(|number| bench.tell(SupervisorInput::Listens(ProcessNumber(number))));
    bench.calls(&[2, 3]);
    assert_eq!(
        (&bench.sent[&3].1, bench.supervisor.obstacle()),
        (&CallTarget::Process(ProcessNumber(1)), None)
    );
}

#[test]
fn an_interrupted_call_of_an_operator_fails_and_only_the_other_call_is_repeated() {
    let exit: fn(&mut Bench) = |_| {};
    let reload: fn(&mut Bench) = |bench| bench.tell(SupervisorInput::Reload);
    let break_both: fn(&mut Bench) = |bench| {
        bench.break_connection(1);
        bench.break_connection(2);
        bench.pass(1_000);
    };

    for (interrupt, is_restarted) in [(exit, true), (reload, true), (break_both, false)] {
        let mut bench = serving(SupervisorRole::Node);
        bench.call(1, CallKind::Unrepeatable);
        bench.calls(&[2]);

        interrupt(&mut bench);
        if is_restarted {
            bench.restart();
        }
        assert_eq!(bench.failures(), [(1, Broken)]);
        assert_eq!(bench.under_way(), [2]);
    }
}

#[test]
fn only_a_process_that_has_asked_gets_extra_calls_but_a_crash_makes_them_suspects() {
    let mut bench = serving(SupervisorRole::Node);
    bench.extra_call(1);
    assert_eq!(bench.failures(), [(1, Declined)]);

    let mut asking = reply(b"");
    let CallOutcome::Answered { takes_extra_calls, .. } = &mut asking else { panic!("{asking:?}") };
    *takes_extra_calls = true;
    bench.calls(&[2]);
    bench.finish(2, asking);
    bench.extra_call(3);
    bench.extra_call(4);
    assert_eq!(bench.under_way(), [3, 4]);

    bench.await_start();
    bench.extra_call(5);
    bench.tell(SupervisorInput::Listens(FIRST));
    assert_eq!(bench.under_way(), [3]);
    bench.answer(3);
    assert_eq!(bench.under_way(), [4]);
    assert_eq!(bench.failures(), [(1, Declined), (5, Declined)]);
}
