//! The HTTP egress in a worker, without sockets. The numbers H1 to H18 are those of the crash schedules in
//! docs/internals/protocols/http-egress.md.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use fogfun_advice::health::judge;
use fogfun_core::admin::{AdminReply, AdminRequest, ConnectorStatus, DeadLetterFilter, Status};
use fogfun_core::connector::io::{ClockSyncStatus, ConnectorNotice, DriverMessage, WallClock};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_core::value::TypeName;
use fogfun_http::egress::{
    EgressConfig, FailureCause, OutgoingRequest, REQUESTS_MAX, RequestOutcome, RequestReport, ResponseRules,
    SecretMask,
};
use fogfun_module::{Module, Specification};
use hyper::Response;
use serde_json::json;

use super::bench::*;
use crate::io::{Broadcast, ConnectorIndex, ShellRequest, WorkerInput};

mod asked_function;
mod overload;
mod parameters;
mod points;
mod questions;
mod servers;
pub(super) mod symptoms;
mod told;

const WEB: TypeName = TypeName::from_static("test/web");
const PER_ID: &str = "url: 'http://web/{caller.id}', format: text";
const SHARED: &str = "url: 'http://web/all', format: text";
const INFLUX: &str = "url: 'http://web/write', format: influx";
const NOON_MS: u64 = 1_767_268_800_000;

struct Rig {
    bench: Bench,
    connector: ConnectorIndex,
}

impl Rig {
    fn new(spec: &str) -> Self {
        Self::with(limits(), spec)
    }

    fn with(limits: WorkerLimits, spec: &str) -> Self {
        let mut rig = Self { bench: Bench::new(1, limits, forwarding()), connector: ConnectorIndex(0) };
        rig.restart_with(spec);
        rig
    }

    /// The egress's share of memory holds about 300 results.
    fn small() -> Self {
        Self::with(WorkerLimits { memory_bytes: 1024 * 1024, ..limits() }, PER_ID)
    }

    /// The sender `stuck` has 2,000 results, most of them in the base, and the first one has failed.
    fn with_stuck_sender() -> Self {
        let mut rig = Self::small();
        rig.flood("stuck", 0..2_000);
        rig.serve_all_but("stuck", 0);
        rig
    }

    fn restart_with(&mut self, spec: &str) {
        self.bench.restart_with(1, forwarding());
        self.connector = self.bench.restart_with_kind(forwarding(), config(spec));
        self.show_clock(NOON_MS);
    }

    fn show_clock(&mut self, unix_ms: u64) {
        let clock = WallClock { at: self.bench.now, unix_ms, source: ClockSyncStatus::Synchronised };
        self.bench.tell(0, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::Clock(clock))));
    }

    /// Has each id send its text, without a commit.
    fn send(&mut self, records: &[(&str, &str)]) {
        for (id, text) in records {
            self.bench.send(&address("test/a", id), *text);
            self.bench.settle();
        }
    }

    /// Sends and commits, and returns the requests that start.
    fn commit(&mut self, records: &[(&str, &str)]) -> Vec<OutgoingRequest> {
        self.send(records);
        self.bench.commit();
        self.requests()
    }

    /// Has an id send these numbers, with commits and folds.
    fn flood(&mut self, id: &str, range: Range<usize>) {
        for texts in numbers(range).chunks(100) {
            self.send(&texts.iter().map(|text| (id, text.as_str())).collect::<Vec<_>>());
            self.bench.commit();
            self.bench.fold();
        }
    }

    fn requests(&mut self) -> Vec<OutgoingRequest> {
        let request = |request| match request {
            ShellRequest::DriverMessage { message, .. } => message.get::<OutgoingRequest>().cloned(),
            _ => None,
        };
        self.bench.heard_over_http().into_iter().filter_map(request).collect()
    }

    /// Ends a request, and returns the requests that start then.
    fn end(&mut self, request: &OutgoingRequest, outcome: RequestOutcome) -> Vec<OutgoingRequest> {
        let message = DriverMessage::new(RequestReport {
            number: request.number,
            outcome,
            reply: None,
            see_other: None,
        });
        self.bench.tell(0, WorkerInput::DriverMessage { connector: self.connector, message });
        self.requests()
    }

    fn wait(&mut self, milliseconds: u64) -> Vec<OutgoingRequest> {
        self.bench.pass_time(Duration::from_millis(milliseconds));
        self.requests()
    }

    /// Answers requests for this many seconds, and returns those that were answered.
    fn serve(
        &mut self,
        mut open: Vec<OutgoingRequest>,
        seconds: u64,
        answer: impl Fn(&OutgoingRequest) -> RequestOutcome,
    ) -> Vec<OutgoingRequest> {
        let mut answered = Vec::new();
        for step in 0..=10 * seconds {
            if step > 0 {
                self.bench.commit();
                open = self.wait(100);
            }
            while !open.is_empty() {
                let request = open.remove(0);
                open.extend(self.end(&request, answer(&request)));
                answered.push(request);
            }
        }
        answered
    }

    /// Answers 500 to one id and 200 to the others, whose requests it returns.
    fn serve_all_but(&mut self, id: &str, seconds: u64) -> Vec<OutgoingRequest> {
        let open = self.requests();
        let mut answered =
            self.serve(open, seconds, |request| status(if is_of(request, id) { 500 } else { 200 }));
        answered.retain(|request| !is_of(request, id));
        answered
    }

    fn set_aside(&mut self) -> AdminReply {
        self.bench.ask_all(AdminRequest::DeadLetterAdd { egress: WEB.to_string() })
    }

    fn status(&mut self) -> ConnectorStatus {
        self.bench.status(0).connectors.into_iter().find(|connector| connector.name == WEB.as_str()).unwrap()
    }

    /// The kind and text of each alarm that names the egress.
    fn alarms(&mut self) -> Vec<String> {
        let node = json!({ "serving": true, "runtime_ms": self.bench.now.as_millis() });
        let status = Status::from(json!({ "node": node, "workers": [self.bench.status(0)] }));
        let problems =
            judge(&status, 0).problems.into_iter().filter(|problem| problem.text.contains(WEB.as_str()));
        problems.map(|problem| format!("{} {}", problem.kind, problem.text)).collect()
    }

    fn dead_letters(&mut self) -> Vec<String> {
        self.bench.commit();
        let letters = DeadLetterFilter::default();
        match self.bench.ask_all(AdminRequest::DeadLetterList { letters, after: None, entries_max: 100 }) {
            AdminReply::DeadLetters { letters, .. } => {
                letters.into_iter().map(|letter| letter.reason).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    fn retry_dead_letters(&mut self) -> Vec<OutgoingRequest> {
        self.bench.commit();
        self.bench.ask_worker(0, AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
        self.commit(&[])
    }
}

fn config(spec: &str) -> EgressConfig {
    let yaml = format!("kind: fogfun.http.v1/egress\nspec: {{id: {WEB}, {spec}}}");
    let module = Specification::parse("module.yaml", &yaml, &|_| None).unwrap();
    EgressConfig::clone(&module.connectors_of_kind::<EgressConfig>()[0].1)
}

fn forwarding() -> Module {
    module(|context, text| context.egress(&WEB, text))
}

fn status(status: u16) -> RequestOutcome {
    answer(Response::builder().status(status), "why")
}

fn answer(head: hyper::http::response::Builder, body: &'static str) -> RequestOutcome {
    RequestOutcome::from_response(
        &head.body(Bytes::from(body)).unwrap(),
        &ResponseRules::default(),
        &SecretMask::new(std::iter::empty()),
        0,
    )
}

fn failed(cause: FailureCause) -> RequestOutcome {
    RequestOutcome::failed(cause, "no way".to_owned())
}

fn bodies(requests: &[OutgoingRequest]) -> Vec<&str> {
    requests.iter().map(|request| std::str::from_utf8(&request.body).unwrap()).collect()
}

fn is_of(request: &OutgoingRequest, id: &str) -> bool {
    request.caller.as_ref().unwrap().id() == id
}

fn has_text(request: &OutgoingRequest, text: &str) -> bool {
    std::str::from_utf8(&request.body).unwrap().contains(text)
}

fn numbers(range: Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

fn point(value: usize) -> String {
    json!({"measurement": "m", "fields": {"v": value}}).to_string()
}

fn line(value: usize, after_noon_ms: u64) -> String {
    format!("m v={value} {}000000\n", NOON_MS + after_noon_ms)
}

#[test]
fn h1_no_request_leaves_before_its_commit() {
    let mut rig = Rig::new(PER_ID);
    rig.send(&[("a", "lost")]);
    rig.bench.cut();
    assert_eq!(rig.requests(), []);
    rig.bench.restart(1);
    assert_eq!(bodies(&rig.commit(&[("a", "1")])), ["1"]);
}

#[test]
fn h2_a_restart_repeats_a_request_with_its_key_and_body() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1"), ("b", "1")]);
    assert_ne!(first[0].key, first[1].key);
    rig.bench.restart(1);
    assert_eq!(rig.requests(), first);
    rig.bench.fold();
    rig.bench.restart(3);
    assert_eq!(rig.requests(), first);
}

#[test]
fn h3_a_taken_record_is_repeated_only_until_its_delete_is_committed() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1")]);
    rig.end(&first[0], status(200));
    rig.bench.restart(1);
    assert_eq!(rig.requests(), first);
    rig.end(&first[0], status(200));
    rig.bench.commit();
    rig.bench.restart(1);
    let next = rig.commit(&[("a", "1")]);
    assert_eq!(bodies(&next), ["1"]);
    assert_ne!(next[0].key, first[0].key, "an equal record after an empty outbox is another record");
}

#[test]
fn h4_records_that_finish_out_of_order_leave_the_others_intact() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1"), ("b", "2"), ("c", "3"), ("d", "4")]);
    rig.end(&first[1], status(200));
    rig.end(&first[3], status(200));
    rig.bench.commit();
    rig.bench.restart(1);
    let again = rig.commit(&[("e", "5")]);
    assert_eq!(bodies(&again), ["1", "3", "5"]);
    rig.end(&again[1], status(200));
    rig.bench.commit();
    rig.bench.restart(1);
    assert_eq!(bodies(&rig.requests()), ["1", "5"]);
}

#[test]
fn h5_a_refused_record_is_in_the_outbox_or_a_dead_letter_and_never_both() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "bad"), ("a", "good")]);
    rig.end(&first[0], status(422));
    rig.bench.restart(1);
    assert_eq!(rig.requests(), first);
    assert_eq!(rig.dead_letters(), [""; 0]);
    assert_eq!(bodies(&rig.end(&first[0], status(422))), ["good"]);
    assert_eq!(rig.status().published, 0);
    rig.bench.commit();
    rig.bench.restart(1);
    assert_eq!(bodies(&rig.requests()), ["good"]);
    assert_eq!(rig.dead_letters(), ["the server answers 422 Unprocessable Entity: why"]);
}

#[test]
fn h6_a_retried_dead_letter_has_its_sender_and_a_new_key() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1")]);
    rig.end(&first[0], status(400));
    let again = rig.retry_dead_letters();
    assert_eq!((&again[0].caller, &again[0].body), (&first[0].caller, &first[0].body));
    assert_ne!(again[0].key, first[0].key);
}

#[test]
fn h7_new_settings_change_neither_key_nor_body_of_a_stored_record() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "on")]);
    rig.restart_with("url: 'https://other/', format: json");
    assert_eq!(rig.requests(), first);
    assert_eq!(bodies(&rig.commit(&[("b", "on")])), ["\"on\""]);
}

#[test]
fn h8_the_records_of_a_removed_egress_wait_until_it_is_back() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1"), ("b", "2")]);
    rig.bench.restart_with(1, forwarding());
    assert_eq!(
        rig.alarms(),
        ["egress-removed 2 results wait for an egress that is no longer in the module: test/web"]
    );
    rig.restart_with(PER_ID);
    assert_eq!(rig.requests(), first);
}

#[test]
fn h9_a_point_keeps_its_time_and_no_later_point_of_its_series_gets_it() {
    let mut rig = Rig::new(INFLUX);
    let first = rig.commit(&[("a", &point(1)), ("b", &point(2))]);
    assert_eq!(bodies(&first), [line(1, 0) + &line(2, 1)]);
    assert_eq!(first[0].key, None);
    rig.restart_with(INFLUX);
    assert_eq!(rig.requests(), first);
    rig.end(&first[0], status(204));
    rig.bench.commit();
    rig.restart_with(INFLUX);
    assert_eq!(bodies(&rig.commit(&[("a", &point(3))])), [line(3, 2)]);
}

#[test]
fn a_sender_has_one_request_at_a_time_and_needs_no_commit_between_them() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1"), ("a", "2"), ("b", "3"), ("a", "4")]);
    assert_eq!(bodies(&first), ["1", "3"]);
    let second = rig.end(&first[0], status(200));
    assert_eq!(bodies(&second), ["2"]);
    assert_eq!(bodies(&rig.end(&second[0], status(202))), ["4"]);
}

#[test]
fn a_record_that_keeps_failing_holds_up_only_its_sender() {
    let mut rig = Rig::new(PER_ID);
    let answer = |request: &OutgoingRequest| status(if is_of(request, "a") { 500 } else { 200 });
    let open = rig.commit(&[("a", "1"), ("a", "2")]);
    assert_eq!(bodies(&rig.serve(open, 100, answer)), ["1"; 10]);
    let mut open = rig.commit(&[("b", "3")]);
    open.extend(rig.wait(1_000));
    assert_eq!(bodies(&open), ["3"]);
    let alarm = "http-failing test/web: the results of test/a/a for http://web wait, because the server answers \
                 500 Internal Server Error: why";
    assert_eq!(rig.alarms(), [alarm]);
}

#[test]
fn the_results_of_other_senders_fill_no_memory_behind_a_stuck_one() {
    let mut rig = Rig::with(WorkerLimits { memory_bytes: 128 * 1024, ..limits() }, PER_ID);
    let stuck = rig.commit(&[("stuck", "x")]);
    rig.end(&stuck[0], status(500));
    rig.wait(10);
    let ids = numbers(0..10);
    for round in 0..400 {
        let open = rig.commit(&ids.iter().map(|id| (id.as_str(), "x")).collect::<Vec<_>>());
        assert_eq!(rig.serve(open, 0, |_| status(200)).len(), 10, "round {round}");
        if round % 20 == 0 {
            rig.bench.fold();
        }
    }
    assert_eq!(rig.status().outbox_entries, 1);
}

#[test]
fn many_senders_do_not_flood_a_server_that_is_away() {
    let mut rig = Rig::new(PER_ID);
    let ids: Vec<_> = (0..200).map(|id| id.to_string()).collect();
    let open = rig.commit(&ids.iter().map(|id| (id.as_str(), "x")).collect::<Vec<_>>());
    assert_eq!(open.len(), REQUESTS_MAX);
    assert!(rig.serve(open, 60, |_| failed(FailureCause::Unreachable)).len() < REQUESTS_MAX + 12);
    assert_eq!(rig.alarms(), ["peer-away test/web cannot reach http://web: no way"]);
    assert_eq!(rig.serve(Vec::new(), 11, |_| status(200)).len(), 200);
    assert_eq!(rig.alarms(), [""; 0]);
}

#[test]
fn retry_after_pauses_all_senders_despite_a_success() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1"), ("b", "2"), ("b", "3")]);
    rig.end(&first[0], answer(Response::builder().status(429).header("retry-after", "90"), ""));
    assert_eq!(rig.end(&first[1], status(200)), []);
    assert_eq!(rig.wait(89_999), []);
    assert_eq!(bodies(&rig.wait(1)), ["1", "3"]);
}

#[test]
fn a_wrong_login_or_address_holds_all_records_and_the_alarm_quotes_the_answer() {
    for (code, words) in [
        (401, "401 Unauthorized: why"),
        (403, "403 Forbidden: why. To turn such results into dead letters, write `refused: [403]`"),
        (404, "404 Not Found: why. To turn such results into dead letters, write `refused: [404]`"),
    ] {
        let mut rig = Rig::new(PER_ID);
        let open = rig.commit(&[("c", "earlier")]);
        rig.end(&open[0], status(200));
        let open = rig.commit(&[("a", "1"), ("b", "2"), ("a", "3")]);
        rig.serve(open, 60, |_| status(code));
        let alarm = format!(
            "http-held test/web: the results of test/a/a and of another sender for http://web wait, because the \
             server answers {words}"
        );
        assert_eq!(rig.alarms(), [alarm]);
        assert_eq!(rig.serve(Vec::new(), 70, |_| status(200)).len(), 3);
        assert_eq!(rig.alarms(), [""; 0]);
    }
}

#[test]
fn a_404_for_one_id_makes_dead_letters_unless_all_ids_share_the_url() {
    for (spec, dead, held) in [(PER_ID, 2, 0), (SHARED, 0, 2)] {
        let mut rig = Rig::new(spec);
        let open = rig.commit(&[("a", "1"), ("gone", "2"), ("gone", "3")]);
        rig.serve(open, 5, |request| status(if is_of(request, "gone") { 404 } else { 200 }));
        assert_eq!((rig.dead_letters().len(), rig.status().outbox_entries), (dead, held));
    }
}

#[test]
fn a_login_that_is_revoked_amid_requests_makes_no_dead_letter() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1"), ("b", "2"), ("a", "3"), ("b", "4")]);
    let second = rig.end(&first[0], status(200));
    rig.end(&second[0], status(403));
    let open = rig.end(&first[1], status(200));
    rig.serve(open, 60, |_| status(403));
    assert_eq!((rig.dead_letters().len(), rig.status().outbox_entries), (0, 2));
}

#[test]
fn a_server_that_refuses_everything_does_not_use_up_a_backlog() {
    let mut rig = Rig::new(PER_ID);
    let open = rig.commit(&[("a", "x"); 600]);
    rig.serve(open, 10, |_| status(400));
    assert_eq!(rig.status().outbox_entries, 100);
    let alarms = rig.alarms();
    assert!(alarms.iter().any(|it| it.starts_with("http-held") && it.contains("the last 500")), "{alarms:?}");
    assert_eq!(rig.serve(Vec::new(), 40, |_| status(200)).len(), 100);
}

#[test]
fn a_timeout_raises_its_alarm_at_once() {
    let mut rig = Rig::new(PER_ID);
    let open = rig.commit(&[("a", "1")]);
    rig.wait(30_000);
    rig.end(&open[0], failed(FailureCause::Unanswered));
    assert!(rig.alarms()[0].starts_with("http-failing"));
}

#[test]
fn a_conflict_is_final_unless_an_earlier_attempt_may_still_run() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "1"), ("b", "2")]);
    rig.end(&first[0], status(409));
    rig.end(&first[1], failed(FailureCause::Unanswered));
    rig.serve(Vec::new(), 20, |_| status(409));
    assert_eq!(rig.dead_letters().len(), 1);
    rig.serve(Vec::new(), 120, |_| status(409));
    assert_eq!(rig.dead_letters().len(), 2);
}

#[test]
fn a_sender_that_hangs_or_fails_with_many_results_holds_up_no_other() {
    let mut rig = Rig::small();
    rig.flood("stuck", 0..2_000);
    let hanging = rig.requests();
    let open = rig.commit(&[("good", "during the hang")]);
    assert_eq!(bodies(&open), ["during the hang"]);
    rig.end(&open[0], status(200));
    rig.end(&hanging[0], failed(FailureCause::Unanswered));
    for round in 1..4 {
        rig.flood("stuck", 2_000 * round..2_000 * (round + 1));
        rig.flood("good", 0..300);
        assert_eq!(bodies(&rig.serve_all_but("stuck", 5)), numbers(0..300));
    }
    assert_eq!(rig.status().outbox_entries, 8_000);
    assert!(rig.bench.status(0).intake_closed.is_none());
    assert!(rig.alarms()[0].starts_with("http-failing test/web: the results of test/a/stuck for"));
}

#[test]
fn dozens_of_stuck_senders_hold_up_no_other_and_then_all_catch_up() {
    // The results exceed this share. In a smaller one, the senders' lanes and failures would take half.
    let mut rig = Rig::with(WorkerLimits { memory_bytes: 2 * 1024 * 1024, ..limits() }, PER_ID);
    let ids: Vec<_> = (0..30).map(|id| format!("stuck {id}")).collect();
    let answer = |request: &OutgoingRequest| status(if is_of(request, "good") { 200 } else { 500 });
    for id in &ids {
        rig.flood(id, 0..1);
        let open = rig.requests();
        rig.serve(open, 2, answer);
        rig.flood(id, 1..50);
    }
    let open = rig.commit(&[("good", "x")]);
    assert!(rig.serve(open, 40, answer).iter().any(|request| is_of(request, "good")));
    let taken = rig.serve_all_but("good", 40);
    for id in &ids {
        let own: Vec<_> = taken.iter().filter(|request| is_of(request, id)).cloned().collect();
        assert_eq!(bodies(&own), numbers(0..50), "{id}");
    }
    assert_eq!(rig.status().outbox_entries, 0);
}

#[test]
fn a_rare_result_does_not_queue_behind_the_repeats_of_stuck_senders() {
    let ids: Vec<_> = (0..40).map(|id| format!("stuck {id}")).collect();
    for do_repeats_hang in [false, true] {
        let mut rig = Rig::new(&format!("{PER_ID}, requestsMax: {REQUESTS_MAX}"));
        let open = rig.commit(&ids.iter().map(|id| (id.as_str(), "x")).collect::<Vec<_>>());
        rig.serve(open, 90, |_| status(500));
        if do_repeats_hang {
            assert_eq!((0..60).flat_map(|_| rig.wait(1_000)).count(), REQUESTS_MAX - 1);
        }
        let open = rig.commit(&[("good", "x")]);
        let answered = rig.serve(open, 1, |request| status(if is_of(request, "good") { 200 } else { 500 }));
        assert!(answered.iter().any(|request| is_of(request, "good")), "{do_repeats_hang}");
    }
}

#[test]
fn refused_results_beyond_the_dead_letters_wait_and_hold_up_no_other() {
    let mut rig = Rig::with(WorkerLimits { dead_letters_max: 2, ..limits() }, PER_ID);
    let open = rig.commit(&["bad 1", "bad 2", "bad 3", "bad 4", "good"].map(|text| ("a", text)));
    let is_bad = |request: &OutgoingRequest| request.body.starts_with(b"bad");
    let answered = rig.serve(open, 20, |request| status(if is_bad(request) { 400 } else { 200 }));
    assert_eq!(bodies(&answered)[4], "good");
    assert_eq!((rig.dead_letters().len(), rig.status().outbox_entries), (2, 2));
    assert!(rig.alarms()[0].starts_with("results-refused"), "{:?}", rig.alarms());
    let taken = rig.serve(Vec::new(), 20, |_| status(200));
    assert_eq!(BTreeSet::from_iter(bodies(&taken)), BTreeSet::from(["bad 3", "bad 4"]));
    assert_eq!((taken.len(), rig.status().outbox_entries), (2, 0));
}

#[test]
fn a_result_that_is_set_aside_earns_its_sender_no_memory() {
    let mut rig = Rig::small();
    let answer = |request: &OutgoingRequest| status(if is_of(request, "good") { 200 } else { 500 });
    for id in numbers(0..10) {
        rig.flood(&id, 0..1);
        let open = rig.requests();
        rig.serve(open, 2, answer);
        rig.flood(&id, 1..150);
    }
    for _ in 0..10 {
        assert_eq!(rig.set_aside(), AdminReply::Done { count: 1 });
        let open = rig.commit(&[]);
        rig.serve(open, 3, answer);
    }
    let open = rig.commit(&[("good", "x")]);
    assert!(rig.serve(open, 3, answer).iter().any(|request| is_of(request, "good")));
}

#[test]
fn the_alarm_says_when_stuck_results_fill_the_memory() {
    for (senders, bytes, whose) in [(1, 30_000, "test/a/0"), (30, 1_000, "test/a/0 and of 10 other senders")]
    {
        let mut rig = Rig::with(WorkerLimits { memory_bytes: 256 * 1024, ..limits() }, PER_ID);
        (0..senders).for_each(|id| rig.send(&[(&id.to_string(), &"x".repeat(bytes))]));
        let open = rig.commit(&[]);
        rig.serve(open, 40, |_| status(500));
        rig.commit(&[("good", "x")]);
        let alarm = format!(
            "http-failing test/web: the results of {whose} fill the memory, and all results for http://web \
             wait, because the server answers 500 Internal Server Error: why"
        );
        assert_eq!(rig.alarms(), [alarm]);
    }
}

#[test]
fn h10_a_restart_keeps_the_order_of_a_held_sender_and_the_others_go_on() {
    let mut rig = Rig::with_stuck_sender();
    for round in 0..3 {
        rig.bench.restart(1);
        rig.flood("stuck", 2_000 + round..2_001 + round);
        rig.flood("good", 0..20);
        assert_eq!(bodies(&rig.serve_all_but("stuck", 5)), numbers(0..20));
        rig.bench.commit();
    }
    assert_eq!(bodies(&rig.serve_all_but("good", 20)), numbers(0..2_003));
    assert_eq!(rig.status().outbox_entries, 0);
}

#[test]
fn h11_results_that_leave_the_middle_of_a_backlog_have_one_key_each_through_crashes() {
    let mut rig = Rig::with_stuck_sender();
    rig.flood("good", 0..300);
    let mut taken = Vec::new();
    for steps in 0..20 {
        for _ in 0..steps {
            rig.bench.commit();
            rig.bench.pass_time(Duration::from_millis(1));
            taken.extend(rig.serve_all_but("stuck", 0));
        }
        rig.bench.restart(1);
    }
    let mut keys = BTreeSet::new();
    taken.retain(|request| keys.insert(request.key.clone()));
    assert_eq!(bodies(&taken), numbers(0..300));
}

#[test]
fn h12_a_fold_that_ends_within_the_log_of_a_new_leader_brings_no_result_back() {
    let mut rig = Rig::with_stuck_sender();
    let in_base = |rig: &Rig| rig.bench.stored(|key| matches!(key, Key::Mailbox { .. }));
    let of_stuck = in_base(&rig);
    let open = rig.commit(&[("good", "x"); 20]);
    let fold_end = rig.bench.log_records();
    let answered = rig.serve(open, 3, |request| status(if is_of(request, "good") { 200 } else { 500 }));
    assert_eq!(answered.iter().filter(|request| is_of(request, "good")).count(), 20);
    rig.bench.commit();

    rig.bench.is_shared = true;
    rig.bench.restart(1);
    rig.bench.fold_first(fold_end);
    assert!(of_stuck < in_base(&rig));
    assert_eq!(rig.serve_all_but("stuck", 5), []);
    assert_eq!(rig.status().outbox_entries, 2_000);
}

#[test]
fn h13_the_operator_sets_aside_the_result_that_fails_longest_even_in_flight() {
    let mut rig = Rig::new(PER_ID);
    let first = rig.commit(&[("a", "poison"), ("a", "next")]);
    assert_eq!(rig.set_aside(), AdminReply::Done { count: 0 }, "nothing has failed yet");
    rig.end(&first[0], status(500));
    let again = rig.wait(1_000);
    let other = rig.commit(&[("b", "younger")]).pop().or_else(|| rig.wait(1_000).pop()).unwrap();
    rig.wait(1);
    rig.end(&other, status(500));
    assert_eq!(rig.set_aside(), AdminReply::Done { count: 1 });
    rig.end(&again[0], status(200));
    rig.bench.commit();
    rig.bench.restart(1);
    assert_eq!(bodies(&rig.requests()), ["next", "younger"]);
    assert_eq!(
        rig.dead_letters(),
        ["the operator gave it up; the last error: the server answers 500 Internal Server Error: why"]
    );
}

#[test]
fn a_302_or_303_makes_the_server_act_once_and_a_login_page_loses_nothing() {
    let cases = [(303, "/done", 0, 0), (302, "/done", 2, 0), (303, "/login", 0, 2), (302, "/login", 0, 2)];
    for (code, to, dead, held) in cases {
        let mut rig = Rig::new(PER_ID);
        let open = rig.commit(&[("a", "1"), ("a", "2")]);
        let requests =
            rig.serve(open, 10, |_| answer(Response::builder().status(code).header("location", to), ""));
        assert_eq!((rig.dead_letters().len(), rig.status().outbox_entries), (dead, held), "{code} {to}");
        assert_eq!(bodies(&requests) == ["1", "2"], held == 0, "{code} {to}");
        assert_eq!(rig.bench.counter(0, "http-see-other"), if dead == 0 && held == 0 { 2 } else { 0 });
    }
}
