//! Questions to a function of the application, without threads or programs.

use fogfun_core::value::TypedValue;
use fogfun_core::value::asked_function::FunctionVerdict;
use fogfun_core::value::question::BODY_BYTES_MAX;
use fogfun_http::egress::{AbortRequest, AskedFunctionConfig, QuestionCall, QuestionCallEnd};

use super::questions::{ASKED, TIMEOUT_MS, asking};
use super::*;

fn function(keys: &str) -> AskedFunctionConfig {
    let yaml =
        format!("kind: fogfun.http.v1/egress\nspec: {{id: {WEB}, function: {WEB}, answers: true, {keys}}}");
    let module = Specification::parse("module.yaml", &yaml, &|_| None).unwrap();
    AskedFunctionConfig::clone(&module.connectors_of_kind::<AskedFunctionConfig>()[0].1)
}

/// The module must bind the function, but the tests end its calls themselves.
fn with_function() -> Module {
    asking().operation("test/web", |_: &TypedValue| Ok(TypedValue::default()))
}

fn rig(keys: &str) -> Rig {
    let mut bench = Bench::new(1, limits(), asking());
    let connector = bench.restart_with_kind(with_function(), function(keys));
    Rig { bench, connector }
}

impl Rig {
    /// Has each id ask with its text, commits, and returns the calls that start.
    fn ask(&mut self, questions: &[(&str, &str)]) -> Vec<QuestionCall> {
        self.send(questions);
        self.bench.commit();
        self.calls_after(0)
    }

    fn calls_after(&mut self, milliseconds: u64) -> Vec<QuestionCall> {
        self.bench.pass_time(Duration::from_millis(milliseconds));
        let call = |request| match request {
            ShellRequest::DriverMessage { message, .. } => message.get::<QuestionCall>().cloned(),
            _ => None,
        };
        self.bench.heard_over_http().into_iter().filter_map(call).collect()
    }

    /// Ends a call, and returns the calls that start then.
    fn end_call(&mut self, call: &QuestionCall, end: QuestionCallEnd) -> Vec<QuestionCall> {
        let message = DriverMessage::new(call.report(end));
        self.bench.tell(0, WorkerInput::DriverMessage { connector: self.connector, message });
        self.calls_after(0)
    }

    /// Ends each call of the next `milliseconds` at once with `end`, and returns all these calls.
    fn fail_calls(
        &mut self,
        mut calls: Vec<QuestionCall>,
        milliseconds: u64,
        end: &QuestionCallEnd,
    ) -> Vec<QuestionCall> {
        let mut ended = Vec::new();
        for _ in 0..milliseconds / 10 {
            calls.extend(self.calls_after(10));
            while let Some(call) = calls.pop() {
                calls.extend(self.end_call(&call, end.clone()));
                ended.push(call);
                assert!(ended.len() < 1_000, "the calls are repeated without a pause");
            }
        }
        ended
    }

    /// Has `count` ids ask once, and returns the calls that start.
    fn ask_from_many(&mut self, count: usize) -> Vec<QuestionCall> {
        let ids: Vec<_> = (0..count).map(|number| format!("many{number}")).collect();
        self.ask(&ids.iter().map(|id| (id.as_str(), "1")).collect::<Vec<_>>())
    }

    /// The text and the advice of each alarm that names the egress. None may speak of HTTP or dead letters.
    fn sentences(&mut self) -> Vec<String> {
        let node = json!({ "serving": true, "runtime_ms": self.bench.now.as_millis() });
        let status = Status::from(json!({ "node": node, "workers": [self.bench.status(0)] }));
        let problems = judge(&status, 0).problems.into_iter().filter(|it| it.text.contains(WEB.as_str()));
        let sentences: Vec<_> =
            problems.map(|it| format!("{} {}. {}", it.kind, it.text, it.advice)).collect();
        for words in ["URL", "HTTP", "server", "service", "dead letter", "nothing is lost"] {
            assert!(sentences.iter().all(|it| !it.contains(words)), "{sentences:?}");
        }
        sentences
    }
}

fn returned(text: &str) -> QuestionCallEnd {
    QuestionCallEnd::Verdict(FunctionVerdict::Returned(json!(text).to_string().into_bytes().into()))
}

fn refused() -> QuestionCallEnd {
    QuestionCallEnd::Verdict(FunctionVerdict::Refused("unknown tag".to_owned()))
}

fn busy() -> QuestionCallEnd {
    QuestionCallEnd::Verdict(FunctionVerdict::Busy("its call for test/a/stuck has not returned".to_owned()))
}

fn raised() -> QuestionCallEnd {
    QuestionCallEnd::Raised("the database is down".to_owned())
}

fn asked(calls: &[QuestionCall]) -> Vec<String> {
    calls.iter().map(|call| format!("{} {}", call.argument.id, call.argument.value)).collect()
}

const SHARED_CONNECTION: &str = "share no connection";

#[test]
fn by_default_one_call_runs_at_a_time_and_only_after_its_commit() {
    let mut rig = rig("");
    rig.send(&[("a", "1"), ("b", "2")]);
    assert!(rig.calls_after(0).is_empty());
    let first = rig.ask(&[]);
    assert_eq!((asked(&first), first[0].argument.calls_max), (vec![r#"a "1""#.to_owned()], 1));
    assert!(rig.calls_after(TIMEOUT_MS / 60).is_empty());
    assert_eq!(asked(&rig.end_call(&first[0], returned("Ada"))), [r#"b "2""#]);
    assert_eq!(rig.heard("a"), ["1 Ada"]);
}

#[test]
fn an_ids_questions_keep_their_order_while_other_ids_pass_a_failing_one() {
    let mut rig = rig("requestsMax: 8");
    let calls = rig.ask(&[("a", "1"), ("a", "2"), ("b", "3")]);
    assert_eq!(asked(&calls), [r#"a "1""#, r#"b "3""#]);
    rig.end_call(&calls[0], raised());
    rig.end_call(&calls[1], returned("Bob"));
    assert_eq!(rig.heard("b"), ["3 Bob"]);

    let again = rig.calls_after(1_000);
    assert_eq!((again.len(), &again[0].argument.key), (1, &calls[0].argument.key));
    assert_eq!(asked(&rig.end_call(&again[0], returned("Ada"))), [r#"a "2""#]);
}

#[test]
fn a_first_attempt_does_not_wait_for_ids_that_raise_even_after_a_restart() {
    let mut rig = rig("");
    let calls = rig.ask_from_many(30);
    assert_eq!(rig.fail_calls(calls, 10, &raised()).len(), 30);

    rig.bench.restart(1);
    assert_eq!(rig.fail_calls(Vec::new(), 10, &raised()).len(), 30);
    rig.fail_calls(Vec::new(), 3_000, &raised());
    assert_eq!(asked(&rig.ask(&[("healthy", "2")])), [r#"healthy "2""#]);
}

#[test]
fn in_an_outage_the_retries_are_paced_and_new_questions_do_not_starve_them() {
    let mut rig = rig("");
    let calls = rig.ask_from_many(30);
    rig.fail_calls(calls, 2_000, &raised());

    let mut calls = Vec::new();
    for number in 0..20 {
        let first = rig.ask(&[(&format!("new{number}"), "1")]);
        calls.extend(rig.fail_calls(first, 100, &raised()));
    }
    // Two seconds have room for eight retries.
    assert!((27..=29).contains(&calls.len()), "{:?}", asked(&calls));
}

#[test]
fn first_attempts_are_paced_by_the_rate_and_while_the_program_fails() {
    let unsent = QuestionCallEnd::Unsent("the program is starting".to_owned());
    let exited = QuestionCallEnd::Failed("the connection broke".to_owned());
    for (keys, end) in [("", unsent), ("", exited), ("", busy()), ("rate: 4/s", raised())] {
        let mut rig = rig(keys);
        let calls = rig.ask_from_many(30);
        let calls = rig.fail_calls(calls, 2_000, &end);
        assert!((7..=13).contains(&calls.len()), "{end:?}: {}", calls.len());
    }
}

#[test]
fn an_error_is_repeated_until_the_timeout_and_status_quotes_it() {
    let mut rig = rig("");
    let mut calls = rig.ask(&[("a", "1")]);
    for second in 0..TIMEOUT_MS / 1_000 {
        if second == 10 {
            let text = "http-failing test/web: the questions of test/a/a wait, because the call of the \
                        function failed: the database is down";
            assert!(rig.sentences()[0].starts_with(text), "{:?}", rig.sentences());
        }
        if let Some(call) = calls.pop() {
            rig.end_call(&call, raised());
        }
        calls = rig.calls_after(1_000);
    }
    let failure =
        "1 unknown: the timeout has passed, because the call of the function failed: the database is down";
    assert_eq!(rig.heard("a"), [failure]);
    assert!(rig.sentences()[0].starts_with("questions-failing"));
    assert_eq!(rig.dead_letters(), [""; 0]);
}

#[test]
fn a_refusal_is_a_rejection_unless_an_earlier_attempt_or_a_restart_leaves_doubt() {
    let unsent = QuestionCallEnd::Unsent("the program is starting".to_owned());
    for (earlier, answer) in [
        (Some(busy()), "1 rejected: unknown tag"),
        (Some(unsent), "1 rejected: unknown tag"),
        (Some(raised()), "1 unknown: unknown tag"),
        (None, "1 unknown: unknown tag"),
    ] {
        let mut rig = rig("");
        let first = rig.ask(&[("a", "1")]);
        match earlier {
            Some(end) => _ = rig.end_call(&first[0], end),
            None => rig.bench.restart(1),
        }
        let again = rig.calls_after(1_000);
        assert_eq!(again[0].argument.key, first[0].argument.key);
        rig.end_call(&again[0], refused());
        assert_eq!(rig.heard("a"), [answer]);
        assert_eq!(rig.dead_letters(), [""; 0]);
    }
}

#[test]
fn only_status_quotes_the_failure_that_kept_a_question_from_being_called() {
    let unsent = QuestionCallEnd::Unsent("the program is starting".to_owned());
    for (end, questions, cause) in [
        (raised(), &[("a", "patient"), ("a", "hasty")][..], "the database is down"),
        (busy(), &[("a", "hasty")], "test/a/stuck"),
        (unsent, &[("a", "hasty")], "the program is starting"),
    ] {
        let mut rig = rig("");
        let mut calls = rig.ask(questions);
        for _ in 0..50 {
            if let Some(call) = calls.pop() {
                rig.end_call(&call, end.clone());
            }
            calls = rig.calls_after(100);
        }

        assert_eq!(rig.heard("a"), ["hasty rejected: the timeout has passed"]);
        let failed = rig.sentences().into_iter().find(|it| it.starts_with("questions-failing")).unwrap();
        assert!(failed.contains(cause), "{failed}");
        assert!(rig.bench.events_of("http-retry")[0].contains(cause));
    }
}

#[test]
fn a_rejection_raises_no_alarm() {
    let mut rig = rig("");
    for _ in 0..50 {
        let calls = rig.ask(&[("a", "1")]);
        rig.end_call(&calls[0], refused());
    }
    rig.calls_after(10_000);
    assert_eq!(rig.sentences(), [""; 0]);
}

#[test]
fn a_hanging_call_fails_in_doubt_and_a_question_behind_it_is_rejected() {
    let mut rig = rig("");
    let stuck = rig.ask(&[("stuck", "1"), ("b", "hasty"), ("c", "patient")]);
    assert!(rig.calls_after(TIMEOUT_MS).is_empty());
    assert_eq!(rig.heard("b"), ["hasty rejected: the timeout has passed"]);
    let slow = rig.sentences().into_iter().find(|it| it.starts_with("results-late")).unwrap();
    assert!(slow.contains("the slow call for test/a/stuck holds up 1 other caller"), "{slow}");
    assert!(slow.contains("`requests_max`") && slow.contains(SHARED_CONNECTION), "{slow}");

    // The function still runs, so the code around it turns the next calls away.
    let mut calls = rig.end_call(&stuck[0], QuestionCallEnd::TimedOut);
    assert_eq!(
        rig.heard("stuck"),
        ["1 unknown: the timeout has passed, because the function has not returned"]
    );
    for second in 0..600 {
        if second == 10 {
            let waits = rig.sentences().into_iter().find(|it| it.starts_with("http-failing")).unwrap();
            assert!(waits.contains("`requests_max`") && waits.contains(SHARED_CONNECTION), "{waits}");
        }
        if let Some(call) = calls.pop() {
            rig.end_call(&call, busy());
        }
        calls = rig.calls_after(1_000);
    }
    assert_eq!(rig.heard("c"), ["patient rejected: too little time is left for a retry"]);
    assert!(rig.sentences().concat().contains("the function is busy: its call for test/a/stuck"));
}

#[test]
fn a_slow_call_that_holds_up_no_other_caller_is_reported_after_30_seconds() {
    for keys in ["", "requestsMax: 8"] {
        let mut rig = rig(keys);
        let calls = rig.ask(&[("a", "patient")]);
        rig.calls_after(29_000);
        assert_eq!(rig.sentences(), [""; 0]);

        rig.calls_after(1_000);
        let sentences = rig.sentences();
        let text = "results-late test/web: the call for test/a/a has not returned within 30 s";
        assert!(sentences.len() == 1 && sentences[0].starts_with(text), "{sentences:?}");

        rig.end_call(&calls[0], returned("Ada"));
        assert_eq!(rig.sentences(), [""; 0]);
    }
}

#[test]
fn an_unfit_answer_fails_in_doubt_and_is_not_repeated() {
    let wrong = QuestionCallEnd::Verdict(FunctionVerdict::UnfitAnswer("it must be a string".to_owned()));
    for (end, words) in
        [(wrong, "it must be a string"), (returned(&"a".repeat(BODY_BYTES_MAX)), "ask for less")]
    {
        let mut rig = rig("");
        let calls = rig.ask(&[("a", "1")]);
        assert!(rig.end_call(&calls[0], end).is_empty() && rig.calls_after(TIMEOUT_MS).is_empty());
        let heard = rig.heard("a");
        assert!(heard[0].starts_with("1 unknown: ") && heard[0].ends_with(words), "{heard:?}");
    }
}

#[test]
fn an_unfit_answer_is_logged_and_a_good_one_does_not_clear_its_notice() {
    let wrong = QuestionCallEnd::Verdict(FunctionVerdict::UnfitAnswer("it must be a string".to_owned()));
    for (end, words) in
        [(wrong, "it must be a string"), (returned(&"a".repeat(BODY_BYTES_MAX)), "ask for less")]
    {
        let mut rig = rig("");
        let first = rig.ask(&[("a", "1"), ("b", "2")]);
        let second = rig.end_call(&first[0], end);
        rig.end_call(&second[0], returned("Bob"));
        assert_eq!(rig.heard("b"), ["2 Bob"]);

        let notice = rig.sentences().concat();
        assert!(
            notice.starts_with("questions-failing An answer from test/web could not be read"),
            "{notice}"
        );
        assert!(notice.contains(words) && notice.contains("Correct the type"), "{notice}");
        let log = rig.bench.events_of("questions-failing");
        assert!(log.len() == 1 && log[0].contains(words), "{log:?}");
    }
}

#[test]
fn an_answer_that_a_crash_has_undone_is_asked_for_again() {
    let mut rig = rig("");
    let first = rig.ask(&[("a", "1")]);
    rig.end_call(&first[0], returned("lost"));
    rig.bench.settle();
    rig.bench.restart(1);
    let again = rig.calls_after(0);
    assert_eq!(again[0].argument.key, first[0].argument.key);
    rig.end_call(&again[0], returned("Ada"));
    assert_eq!(rig.heard("a"), ["1 Ada"]);
}

#[test]
fn the_operator_can_fail_a_question_without_a_dead_letter() {
    let mut rig = rig("");
    let first = rig.ask(&[("a", "1")]);
    rig.end_call(&first[0], raised());
    assert!(matches!(rig.set_aside(), AdminReply::Done { count: 1 }));
    assert!(rig.heard("a")[0].starts_with("1 unknown: the operator gave it up"));

    rig.calls_after(1_000);
    let running = rig.ask(&[("b", "2"), ("c", "3")]);
    let function_type = crate::CONNECTOR_TYPE.to_string();
    rig.bench.ask_all(AdminRequest::MessageDrop { function_type, id: Some(WEB.to_string()) });
    let is_abort = |request: &ShellRequest| matches!(request, ShellRequest::DriverMessage { message, .. } if message.get::<AbortRequest>().is_some());
    assert!(rig.bench.heard_over_http().iter().any(is_abort));
    rig.end_call(&running[0], returned("late"));
    assert_eq!(rig.heard("b"), ["2 unknown: the operator dropped it"]);
    assert_eq!(rig.heard("c"), ["3 rejected: the operator dropped it"]);
    assert_eq!(rig.dead_letters(), [""; 0]);
}

#[test]
fn the_advice_for_a_failed_question_fits_its_reason() {
    let notice =
        |rig: &mut Rig| rig.sentences().into_iter().find(|it| it.starts_with("questions-failing")).unwrap();

    let mut raising = rig("");
    let calls = raising.ask(&[("a", "hasty")]);
    raising.fail_calls(calls, 5_000, &raised());
    let text = notice(&mut raising);
    assert!(text.contains("Fix the cause") && !text.contains("requests_max"), "{text}");

    let mut given_up = rig("");
    let calls = given_up.ask(&[("a", "1")]);
    given_up.end_call(&calls[0], raised());
    given_up.set_aside();
    let text = notice(&mut given_up);
    assert!(!text.contains("Fix") && !text.contains("requests_max"), "{text}");

    let mut limited = rig("rate: 1/min");
    let calls = limited.ask(&[("a", "1"), ("b", "hasty")]);
    limited.end_call(&calls[0], returned("Ada"));
    limited.calls_after(5_000);
    let text = notice(&mut limited);
    assert!(text.contains("`rate`") && text.contains("`requests_max`"), "{text}");
}

#[test]
fn only_a_question_without_placeholders_reaches_the_function() {
    let mut rig = rig("");
    assert!(rig.ask(&[("a", "plain"), ("a", "token")]).is_empty());
    assert!(rig.heard("a")[0].starts_with("token rejected: "));
    assert_eq!(rig.dead_letters().len(), 1);
}

#[test]
fn a_function_that_replaces_a_url_gets_its_waiting_questions_but_no_result() {
    let mut rig = Rig::asking(1, limits(), &ASKED.replace("text", "json"));
    let requests = rig.commit(&[("a", "1"), ("b", "plain")]);
    rig.bench.restart_with(1, asking());
    rig.connector = rig.bench.restart_with_kind(with_function(), function("requestsMax: 8"));
    let calls = rig.calls_after(0);
    assert_eq!((calls.len(), Some(&calls[0].argument.key)), (1, requests[0].key.as_ref()));
    assert!(rig.alarms()[0].starts_with("other-kind"), "{:?}", rig.alarms());
}

#[test]
fn the_advice_for_an_asked_url_promises_no_dead_letter_either() {
    for code in [401, 500] {
        let mut rig = Rig::asking(1, limits(), ASKED);
        let requests = rig.commit(&[("a", "1")]);
        rig.serve(requests, 10, |_| status(code));
        let node = json!({ "serving": true, "runtime_ms": rig.bench.now.as_millis() });
        let status = Status::from(json!({ "node": node, "workers": [rig.bench.status(0)] }));
        let problem =
            judge(&status, 0).problems.into_iter().find(|it| it.text.contains(WEB.as_str())).unwrap();
        assert!(problem.text.contains("the questions of test/a/a for http://web"), "{}", problem.text);
        assert!(problem.advice.contains("until its timeout"), "{}", problem.advice);
        assert!(
            !problem.advice.contains("dead letter") && !problem.advice.contains("lost"),
            "{}",
            problem.advice
        );
    }
}
