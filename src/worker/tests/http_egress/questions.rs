//! Questions and their answers. The numbers Q1 to Q14 are those of the schedules in
//! docs/internals/protocols/questions.md.

use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::function::{Answer, Context, FunctionError, Handlers, PersistedValue};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::credentials::Secret;
use fogfun_core::value::question::Question;
use fogfun_core::value::{Address, HttpRequest, TypedValue};
use fogfun_http::egress::{AbortRequest, Reply};

use super::*;
use crate::io::AddressedEnvelope;

pub(super) const ASKED: &str = "url: 'http://web/{caller.id}', format: text, answers: true";
pub(super) const TIMEOUT_MS: u64 = 60_000;
const HEARD: PersistedValue<String> = PersistedValue::new("heard");
const OTHER: TypeName = TypeName::from_static("test/other");

/// Asks with each text as value and ticket, and notes the answers in a state, which a crash rolls back.
pub(super) fn asking() -> Module {
    fn ask(context: &mut Context<'_>, text: String) -> Result<(), FunctionError> {
        match text.as_str() {
            "plain" => context.egress(&WEB, text),
            "broker" => context.ask(&OUT, text.clone(), &text, Duration::from_secs(1)),
            "hasty" => context.ask(&WEB, text.clone(), &text, Duration::from_secs(4)),
            "patient" => context.ask(&WEB, text.clone(), &text, Duration::from_secs(600)),
            "slow" | "poll" => context.ask(&WEB, text.clone(), &text, Duration::from_secs(150)),
            "token" => context.ask(&WEB, with_token(), &text, Duration::from_millis(TIMEOUT_MS)),
            "plain token" => context.egress(&WEB, with_token()),
            "broker token" => context.egress(&OUT, with_token()),
            "function" => context.send(Address::new(OTHER, "x")?, question(&text)),
            _ => context.ask(&WEB, text.clone(), &text, Duration::from_millis(TIMEOUT_MS)),
        }
    }
    fn note(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let Answer { ticket, result, .. } = Answer::<String>::of(message).ok_or("no answer")?;
        if ticket == "poll" {
            return ask(context, "poll".to_owned());
        }
        let result = result.unwrap_or_else(|failed| {
            format!("{}: {failed}", if failed.is_rejected { "rejected" } else { "unknown" })
        });
        HEARD.update(context, |heard| format!("{}{ticket} {result}\n", heard.unwrap_or_default())).map(drop)
    }
    let fails = |_: &mut Context<'_>, _: &TypedValue| -> Result<(), FunctionError> { Err("broken".into()) };
    Module::new()
        .bind(TypeName::from_static("test/a"), Handlers::new().on(ask).fallback(note))
        .bind(OTHER, fails)
}

fn with_token() -> HttpRequest {
    HttpRequest::default().with("page", 2).with_secret("token", "topsecret")
}

fn question(ticket: &str) -> TypedValue {
    Question::new(ticket, TIMEOUT_MS, &ticket.into()).unwrap().to_value()
}

impl Rig {
    pub(super) fn asking(workers: usize, limits: WorkerLimits, spec: &str) -> Self {
        let mut bench = Bench::new(workers, limits, asking());
        let connector = bench.restart_with_kind(asking(), config(spec));
        Self { bench, connector }
    }

    pub(super) fn reply(
        &mut self,
        request: &OutgoingRequest,
        code: u16,
        body: &'static str,
    ) -> Vec<OutgoingRequest> {
        self.reply_after_redirect(request, None, code, body)
    }

    fn reply_after_redirect(
        &mut self,
        request: &OutgoingRequest,
        see_other: Option<&str>,
        code: u16,
        body: &'static str,
    ) -> Vec<OutgoingRequest> {
        let reply = Some(Reply::from_response(&Response::builder().status(code).body(body.into()).unwrap()));
        let outcome = answer(Response::builder().status(code), body);
        let see_other = see_other.map(|path| Secret(path.to_owned()));
        let message = DriverMessage::new(RequestReport { number: request.number, outcome, reply, see_other });
        let worker = self.bench.owner(&address("test/a", WEB.as_str()));
        self.bench.tell(worker, WorkerInput::DriverMessage { connector: self.connector, message });
        self.requests()
    }

    /// Runs and commits all that waits, and returns the answers that an id has had.
    pub(super) fn heard(&mut self, id: &str) -> Vec<String> {
        let function_type = "test/a".to_owned();
        let name = "heard".to_owned();
        self.bench.settle();
        self.bench.commit();
        let request = AdminRequest::StateGet { function_type, id: id.to_owned(), name };
        let Some(AdminReply::State { entries, .. }) = self.bench.ask(id, request) else { panic!("no state") };
        let text = entries.first().and_then(|entry| fogfun_advice::value::text_of(&entry.value));
        text.unwrap_or_default().lines().map(str::to_owned).collect()
    }
}

fn rig() -> Rig {
    Rig::asking(1, limits(), ASKED)
}

#[test]
fn q1_an_answer_that_a_crash_has_undone_is_asked_for_again_with_the_same_key() {
    let mut rig = rig();
    let first = rig.commit(&[("a", "1")]);
    assert_eq!((bodies(&first), first[0].is_question()), (vec!["1"], true));
    rig.reply(&first[0], 201, "lost");
    rig.bench.settle();
    rig.bench.restart(1);
    assert_eq!(rig.requests(), first);
    rig.reply(&first[0], 201, "paid");
    assert_eq!(rig.heard("a"), ["1 paid"]);
}

#[test]
fn q2_one_frame_deletes_the_question_and_stores_its_answer_on_any_worker() {
    for worker in 0..2 {
        let mut rig = Rig::asking(2, limits(), ASKED);
        let id = id_of(worker, 2);
        let first = rig.commit(&[(&id, "1")]);
        rig.reply(&first[0], 200, "paid");
        rig.bench.commit();
        rig.bench.restart(2);
        assert_eq!(rig.wait(2 * TIMEOUT_MS), []);
        assert_eq!(rig.heard(&id), ["1 paid"]);
    }
}

#[test]
fn q3_the_timeout_ends_the_retries_through_a_restart_and_leaves_no_dead_letter() {
    let mut rig = rig();
    rig.commit(&[("a", "1")]);
    rig.wait(TIMEOUT_MS - 1);
    rig.bench.restart(1);
    let again = rig.requests();
    rig.end(&again[0], failed(FailureCause::Unreachable));
    assert_eq!(rig.heard("a"), [""; 0]);
    assert_eq!(rig.wait(1), []);
    assert_eq!(rig.heard("a"), ["1 unknown: the timeout has passed, because no way"]);
    rig.bench.restart(1);
    assert_eq!((rig.wait(TIMEOUT_MS), rig.dead_letters()), (vec![], vec![]));
    assert_eq!(rig.heard("a").len(), 1);
}

#[test]
fn q4_a_question_in_flight_fails_only_when_the_shell_has_ended_its_request() {
    let mut rig = rig();
    let first = rig.commit(&[("a", "1"), ("a", "hasty"), ("a", "plain")]);
    assert_eq!(first[0].question_ends.unwrap().duration_since(rig.bench.now).as_secs(), TIMEOUT_MS / 1000);
    assert_eq!(rig.wait(TIMEOUT_MS), []);
    assert_eq!(rig.heard("a"), ["hasty rejected: the timeout has passed"]);
    let mut next = rig.end(&first[0], failed(FailureCause::Unanswered));
    next.extend(rig.wait(1_000));
    assert_eq!(bodies(&next), ["plain"]);
    assert_eq!(rig.heard("a")[1..], ["1 unknown: the timeout has passed, because no way"]);
    rig.bench.restart(1);
    assert_eq!(bodies(&rig.requests()), ["plain"]);
}

#[test]
fn q5_a_refusal_is_a_rejection_only_if_no_earlier_attempt_can_have_counted() {
    let fate = |before: &dyn Fn(&mut Rig, &OutgoingRequest), code| {
        let mut rig = rig();
        let first = rig.commit(&[("a", "1")]);
        before(&mut rig, &first[0]);
        let last = rig.wait(5_000).pop().unwrap_or_else(|| first[0].clone());
        rig.reply(&last, code, "no");
        assert_eq!(rig.dead_letters(), [""; 0]);
        rig.heard("a").concat().split(':').next().unwrap().to_owned()
    };
    for code in [400, 402, 404, 405, 410, 412, 422, 451] {
        assert_eq!(fate(&|_, _| (), code), "1 rejected", "{code}");
    }
    assert_eq!(fate(&|_, _| (), 409), "1 unknown");
    for code in [401, 403, 408, 425, 429, 500] {
        assert_eq!(fate(&|_, _| (), code), "", "{code} is tried again");
    }
    assert_eq!(fate(&|rig, first| drop(rig.reply(first, 429, "")), 402), "1 rejected");
    assert_eq!(fate(&|rig, first| drop(rig.end(first, failed(FailureCause::Unanswered))), 402), "1 unknown");
    assert_eq!(fate(&|rig, _| rig.bench.restart(1), 402), "1 unknown");
}

#[test]
fn q6_a_question_that_has_timed_out_in_the_backlog_is_not_sent() {
    let mut rig = Rig::asking(1, WorkerLimits { memory_bytes: 1024 * 1024, ..limits() }, ASKED);
    rig.flood("a", 0..400);
    assert!(rig.bench.stored(|key| matches!(key, Key::Mailbox { .. })) > 0);
    rig.bench.pass_time(Duration::from_millis(TIMEOUT_MS));
    rig.bench.restart(1);
    for _ in 0..100 {
        rig.bench.live();
        assert_eq!(rig.wait(1), []);
    }
    let tickets: Vec<_> =
        rig.heard("a").iter().map(|line| line.split(' ').next().unwrap().to_owned()).collect();
    assert_eq!(tickets, numbers(0..400));
}

#[test]
fn q7_the_time_without_power_counts() {
    let mut rig = rig();
    rig.show_clock(NOON_MS);
    rig.commit(&[("a", "1")]);
    rig.bench.restart(1);
    assert_eq!(rig.requests(), []);
    rig.show_clock(NOON_MS + TIMEOUT_MS);
    assert_eq!((rig.requests(), rig.heard("a")), (vec![], vec!["1 unknown: the timeout has passed".into()]));
}

#[test]
fn q7_a_clock_that_was_read_after_the_turn_began_ends_the_question_before_its_request() {
    let mut rig = rig();
    rig.show_clock(NOON_MS);
    rig.commit(&[("a", "1")]);
    rig.bench.restart(1);
    let at = rig.bench.now + embassy_time::Duration::from_millis(1);
    let clock = WallClock { at, unix_ms: NOON_MS + 2 * TIMEOUT_MS, source: ClockSyncStatus::Synchronised };
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::Clock(clock))));
    assert_eq!(rig.requests(), []);
}

#[test]
fn q7_the_time_on_the_way_to_the_egress_counts() {
    let mut rig = rig();
    rig.show_clock(NOON_MS + TIMEOUT_MS);
    let mut envelope = Envelope::new(Some(address("test/a", "a")), question("1"), None);
    fogfun_core::value::message::Headers::stamp(&mut envelope.headers, NOON_MS);
    let message =
        AddressedEnvelope { target: Address::new(crate::CONNECTOR_TYPE, WEB.as_str()).unwrap(), envelope };
    let now = rig.bench.now;
    rig.bench.workers[0].take_from_gateway(now, rig.connector, message);
    assert_eq!(rig.commit(&[]), []);
    assert_eq!(rig.heard("a"), ["1 rejected: the timeout has passed"]);
}

#[test]
fn q7_a_question_from_flink_waits_for_a_trusted_clock() {
    for (age_ms, requests) in [(1, 1), (TIMEOUT_MS, 0)] {
        let mut rig = rig();
        let now = rig.bench.now;
        let guess = WallClock { at: now, unix_ms: NOON_MS, source: ClockSyncStatus::Guess };
        rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::Clock(guess))));

        let mut headers = fogfun_core::value::message::Headers::new();
        headers.mark_queued();
        headers.push("time", NOON_MS.to_string().as_bytes());
        let caller = Some(address("test/a", "a"));
        let envelope = Envelope::new(caller, question("1"), Some(headers.into()));
        let message = AddressedEnvelope {
            target: Address::new(crate::CONNECTOR_TYPE, WEB.as_str()).unwrap(),
            envelope,
        };
        rig.bench.workers[0].take_from_gateway(now, rig.connector, message);
        assert_eq!(rig.commit(&[]), []);

        rig.show_clock(NOON_MS + age_ms);
        assert_eq!(rig.requests().len(), requests);
    }
}

#[test]
fn q7_only_older_questions_and_results_wait_for_the_clock() {
    let mut rig = rig();
    rig.show_clock(NOON_MS);
    rig.commit(&[("a", "old")]);
    rig.bench.restart(1);
    let guess = WallClock { at: rig.bench.now, unix_ms: NOON_MS, source: ClockSyncStatus::Guess };
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::Clock(guess))));
    assert_eq!(bodies(&rig.commit(&[("b", "plain"), ("c", "new")])), ["new"]);
    rig.show_clock(NOON_MS + 1);
    assert_eq!(bodies(&rig.requests()), ["old", "plain"]);
}

#[test]
fn q8_the_request_of_a_question_that_the_operator_drops_is_abandoned() {
    let mut rig = rig();
    let first = rig.commit(&[("a", "1"), ("a", "2")]);
    let function_type = crate::CONNECTOR_TYPE.to_string();
    rig.bench.ask_all(AdminRequest::MessageDrop { function_type, id: Some(WEB.to_string()) });
    let abandoned = |request| match request {
        ShellRequest::DriverMessage { message, .. } => {
            message.get::<AbortRequest>().map(|AbortRequest(number)| *number)
        }
        _ => None,
    };
    let abandoned: Vec<_> = rig.bench.heard_over_http().into_iter().filter_map(abandoned).collect();
    assert_eq!(abandoned, [first[0].number]);
    let dropped = ["1 unknown", "2 rejected"].map(|fate| format!("{fate}: the operator dropped it"));
    assert_eq!(rig.heard("a"), dropped);
}

#[test]
fn q8_a_question_that_the_operator_removes_has_one_answer() {
    let mut rig = Rig::asking(1, WorkerLimits { memory_bytes: 1024 * 1024, ..limits() }, ASKED);
    rig.flood("a", 0..400);
    let first = rig.requests();
    rig.end(&first[0], status(500));
    rig.set_aside();
    assert!(rig.heard("a")[0].starts_with("0 unknown: the operator gave it up"));
    let drop = AdminRequest::MessageDrop {
        function_type: crate::CONNECTOR_TYPE.to_string(),
        id: Some(WEB.to_string()),
    };
    while rig.status().outbox_entries > 0 {
        rig.bench.ask_all(drop.clone());
    }
    rig.bench.live();
    let heard = rig.heard("a");
    let tickets: BTreeSet<_> = heard.iter().map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!((heard.len(), tickets.len(), rig.dead_letters().len()), (400, 400, 0));
}

#[test]
fn q10_a_question_at_which_a_function_keeps_failing_is_rejected_and_no_dead_letter() {
    let mut rig = rig();
    rig.send(&[("a", "function")]);
    let client = Envelope::new(Some(Address::new(REPLY_TYPE, "1").unwrap()), question("x"), None);
    let target = Address::new(OTHER, "y").unwrap();
    let now = rig.bench.now;
    rig.bench.workers[0].deliver(now, target.key_group(), AddressedEnvelope { target, envelope: client });
    for _ in 0..5 {
        rig.wait(1_000);
        rig.bench.settle();
    }
    assert_eq!(rig.heard("a"), ["function rejected: broken"]);
    assert_eq!(rig.dead_letters(), ["broken"], "what an HTTP client posts is no question");
    assert_eq!(rig.bench.counter(0, "questions-failed"), 1);
    let failed = rig.bench.status(0).failed_questions.remove(0);
    assert_eq!((&*failed.asked, &*failed.reason), ("test/other", "broken"));
}

#[test]
fn q12_after_a_303_only_its_get_is_repeated_and_no_refusal_is_a_rejection() {
    let mut rig = rig();
    let first = rig.commit(&[("a", "1")]);
    rig.reply_after_redirect(&first[0], Some("/charges/7"), 429, "");
    let again = rig.wait(1_000);
    let filled = again[0].fill(&config(ASKED), &[]).unwrap().request().unwrap();
    assert_eq!((filled.method().as_str(), filled.uri().path()), ("GET", "/charges/7"));
    assert!(!filled.headers().contains_key("idempotency-key") && filled.body().0.is_none());
    rig.reply(&again[0], 404, "");
    assert!(rig.heard("a")[0].starts_with("1 unknown: the server answers 404"));
}

/// Asks once, and returns the milliseconds at which a server that always gives this answer gets a request.
fn attempts_ms(rig: &mut Rig, outcome: &RequestOutcome) -> Vec<u64> {
    let mut requests = rig.commit(&[("a", "1")]);
    let mut attempts = Vec::new();
    for now_ms in (0..TIMEOUT_MS).step_by(50) {
        for request in &requests {
            rig.end(request, outcome.clone());
            attempts.push(now_ms);
        }
        requests = rig.wait(50);
    }
    attempts
}

#[test]
fn the_pauses_of_a_question_grow_except_for_one_last_attempt() {
    for code in [429, 503] {
        let attempts = attempts_ms(&mut rig(), &status(code));
        assert_eq!(attempts, [0, 250, 750, 1_750, 3_750, 7_750, 15_750, 31_750, 52_950]);
    }
}

#[test]
fn the_last_attempt_of_a_question_leaves_a_slow_server_its_time() {
    let mut rig = rig();
    let slow = rig.commit(&[("b", "1")]);
    rig.wait(10_000);
    rig.reply(&slow[0], 200, "paid");
    let attempts = attempts_ms(&mut rig, &status(503));
    assert_eq!(attempts[attempts.len() - 2..], [31_750, 38_000]);
}

#[test]
fn no_attempt_of_a_question_comes_before_retry_after() {
    let busy = answer(Response::builder().status(429).header("retry-after", "31"), "");
    assert_eq!(attempts_ms(&mut rig(), &busy), [0, 31_000]);
}

#[test]
fn a_question_that_has_only_been_refused_or_has_never_left_is_rejected_at_its_timeout() {
    for (outcome, fate) in [
        (failed(FailureCause::Unreachable), "1 rejected"),
        (status(401), "1 rejected"),
        (status(503), "1 unknown"),
    ] {
        let mut rig = rig();
        let first = rig.commit(&[("a", "1")]);
        rig.end(&first[0], outcome);
        assert_eq!(rig.wait(TIMEOUT_MS), []);
        assert!(rig.heard("a")[0].starts_with(&format!("{fate}: the timeout has passed, because")), "{fate}");
    }
}

#[test]
fn a_long_question_is_no_stall_unless_results_wait_behind_it() {
    let mut rig = rig();
    rig.commit(&[("a", "1")]);
    rig.wait(TIMEOUT_MS - 1);
    assert_eq!(rig.alarms(), [""; 0]);
    rig.commit(&[("a", "plain")]);
    assert!(rig.alarms()[0].starts_with("results-stuck"));
}

#[test]
fn a_question_leaves_within_a_quarter_of_a_second_after_a_long_outage() {
    let mut rig = rig();
    let mut requests = rig.commit(&[("a", "1")]);
    for _ in 0..TIMEOUT_MS / 500 {
        requests = requests.iter().flat_map(|request| rig.reply(request, 503, "")).collect();
        requests.extend(rig.wait(500));
    }
    let mut requests = rig.commit(&[("b", "2")]);
    requests.extend(rig.wait(250));
    assert_eq!(bodies(&requests), ["2"]);
}

#[test]
fn status_names_failed_questions_until_the_service_answers_or_declines() {
    let mut rig = rig();
    let mut alarms_after = |code| {
        let request = rig.commit(&[("a", "1")]).remove(0);
        rig.reply(&request, code, "no");
        rig.heard("a");
        rig.alarms().concat()
    };
    assert!(alarms_after(404).starts_with(&format!("questions-failing A question to {WEB} failed")));
    assert!(alarms_after(404).contains("2 questions"));
    assert_eq!(alarms_after(402), "");
    assert!(alarms_after(404).contains("A question"));
    assert_eq!(alarms_after(200), "");
}

#[test]
fn an_answer_that_does_not_fit_its_type_stays_in_status_through_later_answers() {
    let module = || {
        let ask =
            |context: &mut Context<'_>, text: String| context.ask(&WEB, text, "", Duration::from_secs(9));
        let handlers = Handlers::new().on(ask).on_answer(&WEB, |_, _: Answer<u8>| Ok(()));
        Module::new().bind(TypeName::from_static("test/a"), handlers)
    };
    let mut bench = Bench::new(1, limits(), module());
    let connector = bench.restart_with_kind(module(), config(ASKED));
    let mut rig = Rig { bench, connector };
    for body in ["<html>", "<html>", "7"] {
        let request = rig.commit(&[("a", "1")]).remove(0);
        rig.reply(&request, 200, body);
        rig.bench.settle();
    }
    let alarm = rig.alarms().concat();
    assert!(
        alarm.contains(&format!("2 answers from {WEB} could not be read")) && alarm.contains("not fit"),
        "{alarm}"
    );
}

#[test]
fn an_egress_without_answers_rejects_a_question_with_the_remedy() {
    let mut rig = Rig::asking(1, limits(), PER_ID);
    assert_eq!(rig.commit(&[("a", "1"), ("a", "broker")]), []);
    let remedy = "gives no answers: it must be an HTTP egress with `answers: true`";
    let expected = [format!("1 rejected: `{WEB}` {remedy}"), format!("broker rejected: `{OUT}` {remedy}")];
    assert_eq!(rig.heard("a"), expected);
}
