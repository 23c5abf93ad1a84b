use std::sync::Arc;

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::remote::call::{Call, CallFailure, CallNumber, CallOutcome, EndpointIndex, Trial};
use fogfun_core::remote::config::RetryPolicy;
use fogfun_core::remote::outcome::CONTENT_TYPE;
use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::Secret;
use hyper::{Response, StatusCode};

use super::Credentials;
use super::roster::{Dispatch, ReplicaNumber, Roster};
use super::wire::{self, Asked, FAILURES, TRIALS};
use crate::Whole;
use crate::server::answer;

fn reply(body: &'static [u8]) -> CallOutcome {
    let content_type = Some(CONTENT_TYPE.to_owned());
    CallOutcome::Answered { status: 200, content_type, body: Bytes::from_static(body), unix_us: Some(7) }
}

fn error(text: &'static str) -> CallOutcome {
    let content_type = Some("text/plain".to_owned());
    CallOutcome::Answered { status: 500, content_type, body: text.into(), unix_us: None }
}

/// A reply that stops at its second message, which has failed or is rejected.
const FAILED_LATER: &[u8] = b"\xc2\x3e\x05\x08\x01\x12\x01x";
const REJECTED_LATER: &[u8] = b"\xc2\x3e\x04\x08\x01\x18\x01";

struct Bench {
    roster: Roster,
    numbers: Vec<ReplicaNumber>,
    now_ms: u64,
}

impl Bench {
    fn new(count: usize) -> Self {
        let mut roster = Roster::default();
        let numbers: Vec<_> = (0..count).map(|at| roster.add(at.to_string())).collect();
        numbers.iter().for_each(|number| _ = roster.on_up(*number));
        Self { roster, numbers, now_ms: 0 }
    }

    fn now(&mut self) -> Instant {
        self.now_ms += 1;
        Instant::from_millis(self.now_ms)
    }

    fn begin(&mut self, dispatch: &mut Dispatch) -> Option<usize> {
        let now = self.now();
        let number = self.roster.begin(now, dispatch)?;
        self.numbers.iter().position(|known| *known == number)
    }

    fn end(&mut self, at: usize, dispatch: &mut Dispatch, outcome: CallOutcome) -> Option<CallOutcome> {
        let retry = RetryPolicy {
            attempts_max: 1,
            backoff_first: std::time::Duration::ZERO,
            backoff_max: std::time::Duration::ZERO,
            down_statuses: Vec::new(),
        };
        let now = self.now();
        self.roster.leave(self.numbers[at]);
        self.roster.end(now, dispatch, outcome, &retry)
    }

    /// Makes a whole call. Returns the replicas that got it, and its outcome.
    fn call(&mut self, answer: impl Fn(usize) -> CallOutcome) -> (Vec<usize>, CallOutcome) {
        let mut dispatch = Dispatch::new(Trial::Ordinary);
        let mut asked = Vec::new();
        while let Some(at) = self.begin(&mut dispatch) {
            asked.push(at);
            if let Some(outcome) = self.end(at, &mut dispatch, answer(at)) {
                return (asked, outcome);
            }
        }
        let now = self.now();
        (asked, self.roster.give_up(now, dispatch))
    }

    fn take_down(&mut self, at: usize) {
        let now = self.now();
        self.roster.on_down(now, self.numbers[at], "no power");
    }

    fn troubled(&mut self) -> Vec<String> {
        let now = self.now();
        self.roster.status(now).into_iter().filter(|it| it.trouble.is_some()).map(|it| it.url).collect()
    }
}

fn first_is_sick(at: usize) -> CallOutcome {
    if at == 0 { error("no such file") } else { reply(b"") }
}

fn is_unreachable(outcome: &CallOutcome) -> bool {
    matches!(outcome, CallOutcome::Failed { failure: CallFailure::Unreachable, .. })
}

#[test]
fn idle_replicas_take_turns_and_a_slow_one_keeps_its_call_and_gets_no_other() {
    let mut bench = Bench::new(3);
    assert_eq!([0; 3].map(|_| bench.call(|_| reply(b"")).0), [[0], [1], [2]]);
    assert_eq!(bench.begin(&mut Dispatch::new(Trial::Ordinary)), Some(0));
    assert_eq!([0; 4].map(|_| bench.call(|_| reply(b"")).0), [[1], [2], [1], [2]]);
}

#[test]
fn a_failure_reaches_the_worker_only_if_two_replicas_have_it() {
    let crash = CallOutcome::Failed { failure: CallFailure::Broken, text: String::new() };
    let hang = CallOutcome::Failed { failure: CallFailure::Hung, text: String::new() };
    for failure in [error("x"), reply(FAILED_LATER), crash, hang] {
        let only_first = |at| if at == 0 { failure.clone() } else { reply(b"") };
        assert_eq!(Bench::new(3).call(only_first), (vec![0, 1], reply(b"")));
        assert_eq!(Bench::new(3).call(|_| failure.clone()), (vec![0, 1], failure.clone()));
        assert_eq!(Bench::new(1).call(|_| failure.clone()), (vec![0], failure));
    }
}

#[test]
fn a_rejection_and_a_long_reply_run_once() {
    let too_long = CallOutcome::Failed { failure: CallFailure::TooLarge, text: String::new() };
    for outcome in [reply(REJECTED_LATER), too_long] {
        assert_eq!(Bench::new(3).call(|_| outcome.clone()), (vec![0], outcome));
    }
}

#[test]
fn a_sick_replica_rests_and_returns_when_it_handles_a_call() {
    let mut bench = Bench::new(2);
    assert_eq!([0; 4].map(|_| bench.call(first_is_sick).0.len()), [2, 2, 2, 1]);
    assert_eq!(bench.troubled(), ["0"]);
    bench.now_ms += 30_000;
    assert_eq!([0; 2].map(|_| bench.call(first_is_sick).0.len()), [2, 1]);
    bench.now_ms += 30_000;
    assert_eq!(bench.call(|_| reply(b"")).0, [0]);
    assert!(bench.troubled().is_empty());
}

#[test]
fn a_sick_replica_that_is_left_alone_blames_no_message() {
    let mut bench = Bench::new(2);
    (0..3).for_each(|_| _ = bench.call(first_is_sick));
    bench.take_down(1);
    assert!(is_unreachable(&bench.call(first_is_sick).1));
    bench.now_ms += 30_000;
    let (asked, outcome) = bench.call(first_is_sick);
    assert!(asked == [0] && is_unreachable(&outcome));
}

#[test]
fn one_crash_that_breaks_many_calls_makes_no_replica_sick() {
    let mut bench = Bench::new(2);
    bench.take_down(1);
    let mut dispatches = [0; 5].map(|_| Dispatch::new(Trial::Ordinary));
    dispatches.iter_mut().for_each(|dispatch| _ = bench.begin(dispatch));
    bench.roster.on_up(bench.numbers[1]);
    for dispatch in &mut dispatches {
        assert_eq!(bench.end(0, dispatch, error("killed")), None);
        assert_eq!(bench.begin(dispatch), Some(1));
        assert_eq!(bench.end(1, dispatch, reply(b"")), Some(reply(b"")));
    }
    assert!(bench.troubled().is_empty());
}

#[test]
fn without_a_replica_a_call_says_why_and_a_retired_one_finishes_its_calls() {
    let mut bench = Bench::new(2);
    let mut dispatch = Dispatch::new(Trial::Ordinary);
    bench.begin(&mut dispatch);
    bench.roster.retire(bench.numbers[0]);
    bench.take_down(1);
    let text = "no replica serves; 1: no power".to_owned();
    assert_eq!(bench.call(first_is_sick).1, CallOutcome::Failed { failure: CallFailure::Unreachable, text });
    assert!(!bench.roster.remove_if_done(bench.numbers[0]));
    assert_eq!(bench.end(0, &mut dispatch, reply(b"")), Some(reply(b"")));
    assert!(bench.roster.remove_if_done(bench.numbers[0]));
}

fn credentials(version: u64, secret: Option<&str>) -> Credentials {
    Credentials { version, secret: secret.map(|secret| Secret(secret.to_owned())) }
}

fn url() -> Url {
    Url::parse("http://replica:8000/").unwrap()
}

fn received(response: Response<Whole>) -> Result<CallOutcome, String> {
    wire::read_response(&response.map(|body| body.0.unwrap_or_default()))
}

#[test]
fn a_call_and_each_outcome_cross_the_wire_unchanged() {
    let own = credentials(1, Some("open"));
    for (_, trial) in TRIALS {
        let endpoint = EndpointIndex(2);
        let reply_bytes_max = Some(9);
        let url = Arc::new(url());
        let call = Call { number: CallNumber(0), endpoint, url, body: Bytes::new(), trial, reply_bytes_max };
        let request = wire::request(&own, &call.url, Some(&call)).unwrap();
        assert_eq!(
            wire::read_request(&own, &request).unwrap(),
            Asked::Call { endpoint, trial, reply_bytes_max }
        );
    }
    let failures =
        FAILURES[1..].iter().map(|&(_, failure)| CallOutcome::Failed { failure, text: "why".into() });
    for outcome in failures.chain([reply(b"x"), error("y")]) {
        assert_eq!(received(wire::response(outcome.clone())), Ok(outcome));
    }
}

#[test]
fn a_replica_refuses_another_secret_another_version_and_a_web_page() {
    let own = credentials(1, Some("open"));
    let probe = |of: &Credentials| wire::request(of, &url(), None).unwrap();
    let status = |request| wire::read_request(&own, &request).map_err(|refusal| refusal.status.as_u16());
    assert_eq!(status(probe(&own)), Ok(Asked::Probe));
    assert_eq!(status(probe(&credentials(1, None))), Err(401));
    assert_eq!(status(probe(&credentials(2, Some("shut")))), Err(401));
    assert_eq!(status(probe(&credentials(2, Some("open")))), Err(503));
    let mut of_page = probe(&own);
    of_page.headers_mut().insert("origin", "http://example.org".try_into().unwrap());
    assert_eq!(status(of_page), Err(403));
}

#[test]
fn the_answer_of_a_proxy_or_another_server_is_no_outcome() {
    assert!(received(wire::probe_response()).is_ok());
    for status in [StatusCode::OK, StatusCode::INTERNAL_SERVER_ERROR, StatusCode::BAD_GATEWAY] {
        assert!(received(answer::text(status, "hello")).is_err(), "{status}");
    }
}
