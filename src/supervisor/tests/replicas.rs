//! The schedules of replicas.

use fogfun_core::admin::AlarmKind;
use fogfun_core::remote::call::AttemptFailureKind::{Broken, Hung, Refused, TimedOut, TooLarge, Unreachable};
use fogfun_core::remote::call::{CallKind, CallOutcome};
use fogfun_core::remote::url::{ServerAddress, Url};

use super::{Bench, CONNECT_MS, TIMEOUT_MS, failed, reply};
use crate::{CallTarget, ProbeResult, ReplicaUrls, SupervisorInput, SupervisorRole};

/// A reply that stops at its second message, which has failed or is rejected.
const FAILED_LATER: &[u8] = b"\xc2\x3e\x05\x08\x01\x12\x01x";
const REJECTED_LATER: &[u8] = b"\xc2\x3e\x04\x08\x01\x18\x01";

/// Tests name replicas by their ports, from 1 on.
fn with_replicas(count: u16) -> Bench {
    let mut bench = Bench::new(SupervisorRole::NodeWithReplicas, 1);
    bench.find(1..=count);
    bench.probe(|_| ProbeResult::Passed);
    bench
}

impl Bench {
    fn find(&mut self, ports: impl Iterator<Item = u16>) {
        let url = |port| Url::parse(&format!("http://replicas:{port}/")).unwrap();
        self.tell(SupervisorInput::Found { named: url(1), urls: ports.map(url).collect() });
    }

    fn probe(&mut self, result: impl Fn(u16) -> ProbeResult) {
        self.pass(500);
        for peer in std::mem::take(&mut self.probes) {
            let result = result(port_of(&peer));
            self.tell(SupervisorInput::Probed(peer, result));
        }
    }

    fn take_down(&mut self, down: u16) {
        self.probe(|port| if port == down { silence() } else { ProbeResult::Passed });
    }

    fn replica_of(&self, number: u64) -> Option<u16> {
        let (_, CallTarget::Replica(peer)) = self.sent.get(&number)? else { panic!("no process runs here") };
        Some(port_of(peer))
    }

    /// Makes a whole call. Returns the replicas that got it, and its outcome.
    fn ask(&mut self, answer: impl Fn(u16) -> CallOutcome) -> (Vec<u16>, CallOutcome) {
        self.calls(&[0]);
        let mut asked = Vec::new();
        while let Some(replica) = self.replica_of(0) {
            asked.push(replica);
            self.pass(1);
            self.finish(0, answer(replica));
        }
        (asked, self.outcomes.remove(&0).unwrap())
    }

    fn troubled(&self) -> usize {
        self.supervisor.replica_status(self.now).iter().filter(|it| it.trouble.is_some()).count()
    }
}

fn port_of(peer: &ReplicaUrls) -> u16 {
    let ServerAddress::Tcp { port, .. } = peer.url.server else { panic!("{peer:?}") };
    port
}

fn silence() -> ProbeResult {
    ProbeResult::Unanswered("no power".to_owned())
}

fn error(text: &'static str) -> CallOutcome {
    let content_type = Some("text/plain".to_owned());
    CallOutcome::Answered {
        status: 500,
        content_type,
        body: text.into(),
        unix_us: None,
        takes_extra_calls: false,
    }
}

fn first_is_sick(replica: u16) -> CallOutcome {
    if replica == 1 { error("no such file") } else { reply(b"") }
}

fn is_unreachable(outcome: &CallOutcome) -> bool {
    matches!(outcome, CallOutcome::Failed { failure: Unreachable, .. })
}

#[test]
fn a_call_waits_for_the_first_lookup_and_probe() {
    let mut bench = Bench::new(SupervisorRole::NodeWithReplicas, 1);
    bench.calls(&[1]);
    bench.find(1..=1);
    bench.probe(|_| ProbeResult::Passed);
    assert_eq!((bench.under_way(), bench.starts), (vec![1], 0));
}

#[test]
fn idle_replicas_take_turns_and_a_slow_one_keeps_its_call_and_gets_no_other() {
    let mut bench = with_replicas(3);
    assert_eq!([0; 3].map(|_| bench.ask(|_| reply(b"")).0), [[1], [2], [3]]);
    bench.calls(&[1]);
    assert_eq!([0; 4].map(|_| bench.ask(|_| reply(b"")).0), [[2], [3], [2], [3]]);
}

#[test]
fn a_failure_reaches_the_caller_only_if_two_replicas_have_it() {
    for failure in [error("x"), reply(FAILED_LATER), failed(Broken, ""), failed(Hung, "")] {
        let only_first = |replica| if replica == 1 { failure.clone() } else { reply(b"") };
        assert_eq!(with_replicas(3).ask(only_first), (vec![1, 2], reply(b"")));
        assert_eq!(with_replicas(3).ask(|_| failure.clone()), (vec![1, 2], failure.clone()));
        assert_eq!(with_replicas(1).ask(|_| failure.clone()), (vec![1], failure));
    }
}

#[test]
fn a_rejection_and_a_long_reply_run_once() {
    for outcome in [reply(REJECTED_LATER), failed(TooLarge, "")] {
        assert_eq!(with_replicas(3).ask(|_| outcome.clone()), (vec![1], outcome));
    }
}

#[test]
fn a_sick_replica_rests_and_returns_when_it_handles_a_call() {
    let mut bench = with_replicas(2);
    assert_eq!([0; 4].map(|_| bench.ask(first_is_sick).0.len()), [2, 2, 2, 1]);
    assert_eq!(bench.troubled(), 1);
    bench.pass(30_000);
    assert_eq!([0; 2].map(|_| bench.ask(first_is_sick).0.len()), [2, 1]);
    bench.pass(30_000);
    assert_eq!(bench.ask(|_| reply(b"")).0, [1]);
    assert_eq!(bench.troubled(), 0);
}

#[test]
fn a_sick_replica_that_is_left_alone_blames_no_message() {
    let mut bench = with_replicas(2);
    (0..3).for_each(|_| _ = bench.ask(first_is_sick));
    bench.take_down(2);
    assert!(is_unreachable(&bench.ask(first_is_sick).1));
    bench.pass(30_000);
    let (asked, outcome) = bench.ask(first_is_sick);
    assert!(asked == [1] && is_unreachable(&outcome));
}

#[test]
fn one_fault_that_fails_many_calls_makes_no_replica_sick() {
    let mut bench = with_replicas(2);
    bench.take_down(2);
    bench.calls(&[1, 2, 3, 4, 5]);
    bench.probe(|_| ProbeResult::Passed);
    for number in 1..=5 {
        bench.finish(number, error("killed"));
        assert_eq!(bench.replica_of(number), Some(2));
        bench.answer(number);
    }
    assert_eq!(bench.troubled(), 0);
}

#[test]
fn a_replica_that_declines_a_call_is_down_until_it_passes_a_probe() {
    let mut bench = with_replicas(2);
    let outcome = failed(Unreachable, "no replica serves; http://replicas:1/: other code");
    assert_eq!(bench.ask(|_| failed(Unreachable, "other code")), (vec![1, 2], outcome.clone()));
    assert_eq!((bench.ask(first_is_sick), bench.notices), ((vec![], outcome), 0));
    bench.take_down(1);
    assert_eq!((bench.ask(first_is_sick).0, bench.notices), (vec![2], 1));
}

#[test]
fn the_calls_of_a_silent_replica_move_unless_it_has_answered_one_meanwhile() {
    let mut bench = with_replicas(2);
    bench.calls(&[1, 2, 3]);
    bench.pass(500);
    bench.answer(3);
    bench.take_down(1);
    assert_eq!(bench.replica_of(1), Some(1));
    bench.probe(|_| ProbeResult::Refused("it is starting".to_owned()));
    assert_eq!(bench.replica_of(1), Some(1));
    bench.probe(|_| ProbeResult::Passed);
    bench.take_down(1);
    assert_eq!((bench.replica_of(1), bench.failures()), (Some(2), vec![]));
}

#[test]
fn calls_that_end_a_whole_replica_side_by_side_are_soon_sent_alone() {
    let mut bench = with_replicas(1);
    bench.calls(&[1, 2]);
    bench.break_connection(1);
    bench.break_connection(2);
    bench.finish(1, failed(Unreachable, "refused"));
    bench.finish(2, failed(Unreachable, "refused"));
    bench.probe(|_| ProbeResult::Passed);
    bench.break_connection(1);
    bench.break_connection(2);
    assert_eq!((bench.under_way(), bench.failures()), (vec![1], vec![]));
    bench.answer(1);
    bench.break_connection(2);
    assert_eq!(bench.failures(), [(2, Broken)]);
}

#[test]
fn a_proxy_that_refuses_one_call_takes_no_replica_down() {
    let mut bench = with_replicas(2);
    let refusal = failed(Refused, "status 413");
    assert_eq!(bench.ask(|_| refusal.clone()), (vec![1, 2], refusal));
    bench.probe(|_| ProbeResult::Passed);
    assert_eq!((bench.troubled(), bench.alarms.len(), bench.notices), (0, 0, 0));
}

#[test]
fn a_replica_whose_program_is_frozen_is_named() {
    let mut bench = with_replicas(2);
    bench.calls(&[1]);
    bench.pass(TIMEOUT_MS);
    let waits: Vec<_> =
        bench.supervisor.replica_status(bench.now).iter().map(|it| it.oldest_call_ms).collect();
    assert_eq!(waits, [Some(TIMEOUT_MS), None]);
    bench.finish(1, failed(TimedOut, "no answer"));
    assert_eq!(bench.alarms, [(AlarmKind::ProgramHung, "http://replicas:1/: no answer".to_owned())]);
}

#[test]
fn a_call_that_is_swallowed_on_the_way_times_out() {
    let mut bench = with_replicas(1);
    bench.calls(&[1]);
    bench.pass(CONNECT_MS + 3 * TIMEOUT_MS);
    assert_eq!(bench.failures(), [(1, TimedOut)]);
}

#[test]
fn a_replica_that_has_lost_its_address_finishes_its_calls_and_gets_no_more() {
    let mut bench = with_replicas(2);
    bench.calls(&[1]);
    bench.find(2..=2);
    bench.calls(&[2, 3]);
    assert_eq!([1, 2, 3].map(|number| bench.replica_of(number)), [Some(1), Some(2), Some(2)]);
    bench.answer(1);
    bench.pass(500);
    assert_eq!((&bench.outcomes[&1], bench.probes.len()), (&reply(b""), 1));
}

#[test]
fn a_call_of_an_operator_moves_only_if_no_replica_has_got_it() {
    let interruptions: [fn(&mut Bench); 3] = [
        |bench| bench.break_connection(1),
        |bench| bench.finish(1, error("it panicked")),
        |bench| bench.take_down(bench.replica_of(1).unwrap()),
    ];
    for interrupt in interruptions {
        let mut bench = with_replicas(2);
        bench.call(1, CallKind::Unrepeatable);
        bench.calls(&[2, 3]);

        interrupt(&mut bench);
        assert!(bench.outcomes.contains_key(&1));
        assert_eq!(bench.under_way(), [2, 3]);
    }

    let mut bench = with_replicas(2);
    bench.call(1, CallKind::Unrepeatable);
    bench.finish(1, failed(Unreachable, "refused"));
    assert_eq!(bench.under_way(), [1]);
}
