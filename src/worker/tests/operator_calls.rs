//! An operator's calls that are slow, are interrupted, or wait behind failing messages.
//!
//! The numbers are schedules of docs/internals/protocols/objects.md.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::objects::{ObjectAnswer, ObjectAsk, ObjectRequest, OperatorCall, SET_ASIDE_MINUTES};
use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_core::compute::message::HelperOutcome;
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::function::{Context, FunctionError, PersistedValue, StatefulFunction};
use fogfun_core::remote::call::{AttemptFailureKind, CallKind, CallOutcome};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::value::{TypedValue, Value};
use fogfun_module::Module;
use fogfun_objects::{App, State, function};

use super::bench::{Bench, address, limits, linked_with, module};
use super::linked::application;

const DEADLINE: Duration = Duration::from_secs(20);

#[derive(Default, State)]
struct Member {
    bills: i64,
}

#[function("test/member")]
impl Member {
    #[on("in/{id}")]
    fn bill(&mut self) {
        self.bills += 1;
    }
}

/// Stands in for `Member` in a program, but sends no answers. It fails on the text `bad`.
fn program(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    if message.typename == CALL_TYPENAME {
        PersistedValue::<i64>::new("bills").update(context, |bills| bills.unwrap_or(0) + 1)?;
    } else if message.get::<String>()? == "bad" {
        return Err("division by zero".into());
    }
    Ok(())
}

/// A worker whose object `x` has had one call, and runs in another process.
struct Club {
    bench: Bench,
    function_type: &'static str,
    endpoint: Endpoint,
}

impl Club {
    fn in_program() -> Self {
        let app = "---\nkind: fogfun.python.v1/app\nspec: {file: app.py}\n";
        Self::new(
            Bench::with_application(1, limits(), linked_with(module(|_, _| Ok(())), app)),
            "program/member",
        )
    }

    fn in_helper() -> Self {
        let module = Module::from(App::new("test").with::<Member>());
        let broker = "kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://broker'}\n";
        let application = application(&module.with_wiring(broker), module);
        Self::new(Bench::with_application(1, limits(), application).with_helpers(), "test/member")
    }

    fn in_both() -> [Self; 2] {
        [Self::in_program(), Self::in_helper()]
    }

    fn new(bench: Bench, function_type: &'static str) -> Self {
        let make = |_: &_| Some(Box::new(program) as Box<dyn StatefulFunction>);
        let endpoint = Endpoint::new(make, vec![("bills", i64::TYPENAME)]).replying_in_part();
        let mut club = Self { bench, function_type, endpoint };
        club.call();
        club.serve();
        club.answer_after(DEADLINE);
        club
    }

    fn call(&mut self) {
        let call = OperatorCall { name: "bill".to_owned(), arguments: [].into(), may_create: true };
        self.ask(ObjectRequest::Call(call));
    }

    fn ask(&mut self, request: ObjectRequest) {
        let asks = vec![ObjectAsk { id: "x".to_owned(), request }];
        self.bench.ask("x", AdminRequest::Objects { function_type: self.function_type.to_owned(), asks });
        self.bench.settle();
    }

    fn send(&mut self, id: &str, texts: &[&str]) {
        for &text in texts {
            self.bench.send(&address(self.function_type, id), text);
        }
        self.bench.settle();
    }

    /// Answers all requests. Returns the number of messages in each, or 1 for a helper's.
    fn serve(&mut self) -> Vec<usize> {
        let mut sizes = Vec::new();
        loop {
            self.bench.settle();
            if !self.bench.jobs.is_empty() {
                self.bench.end_job(None);
                sizes.push(1);
            } else if !self.bench.calls.is_empty() {
                sizes.push(self.bench.end_call(|body| self.endpoint.answer(body)).invocations.len());
            } else {
                return sizes;
            }
        }
    }

    /// Fails the program's request in this way, or lets the helper exit.
    fn fail(&mut self, failure: AttemptFailureKind) {
        let text = "as planned".to_owned();
        if self.bench.jobs.is_empty() {
            self.bench.end_call(|_| CallOutcome::Failed { failure, text });
        } else {
            self.bench.end_job(Some(HelperOutcome::Ended(text)));
        }
        self.bench.settle();
    }

    #[track_caller]
    fn answer_after(&mut self, wait: Duration) -> ObjectAnswer {
        self.bench.pass_time(wait);
        self.bench.commit();
        match self.bench.answer() {
            Some(AdminReply::Objects { mut answers }) => answers.remove(0),
            other => panic!("{other:?}"),
        }
    }

    fn bills(&mut self) -> Option<i64> {
        let function_type = self.function_type.to_owned();
        let get = AdminRequest::StateGet { function_type, id: "x".into(), name: "bills".into() };
        let AdminReply::State { entries, .. } = self.bench.ask_all(get) else { panic!("no states") };
        let bytes = BASE64_STANDARD.decode(&entries.first()?.value.bytes).unwrap();
        Some(TypedValue::new(i64::TYPENAME, bytes).get().unwrap())
    }

    /// Asserts that no further request comes, even after a restart, and that no message is left.
    #[track_caller]
    fn assert_ends_with(&mut self, bills: Option<i64>) {
        for _ in 0..2 {
            self.bench.pass_time(10 * DEADLINE);
            assert_eq!(self.serve(), [0; 0], "{}", self.function_type);
            self.bench.commit();
            assert_eq!(self.bills(), bills, "{}", self.function_type);
            assert_eq!(self.bench.workers[0].instances.held().envelopes, 0);
            assert_eq!(self.bench.status(0).dead_letters, 0);
            self.bench.restart(1);
        }
    }
}

/// C1 and O10.
#[test]
fn a_late_result_is_applied_and_a_call_behind_it_is_withdrawn() {
    for mut club in Club::in_both() {
        club.call();
        club.bench.commit();
        let slow = club.answer_after(DEADLINE);
        assert!(slow.has_begun && slow.unanswered.is_none() && slow.error.is_none(), "{slow:?}");

        club.call();
        assert!(club.answer_after(DEADLINE).unanswered.is_some());
        assert_eq!(club.bench.status(0).messages_waiting, 1);
        assert_eq!(club.serve(), [1]);
        club.assert_ends_with(Some(2));
    }
}

/// C1.
#[test]
fn a_result_in_the_epoch_of_the_deadline_leaves_no_stored_message() {
    for mut club in Club::in_both() {
        club.call();
        club.bench.commit();
        club.bench.pass_time(DEADLINE);
        club.serve();
        club.bench.commit();
        club.bench.restart(1);
        assert_eq!(club.bench.workers[0].instances.held().envelopes, 0);
        club.assert_ends_with(Some(2));
    }
}

/// C2.
#[test]
fn the_supervisor_may_repeat_each_request_except_that_of_a_call() {
    let mut club = Club::in_program();
    club.call();
    club.send("x", &["reading"]);
    assert_eq!(club.bench.calls[0].1.kind, CallKind::Unrepeatable);

    club.bench.end_call(|body| club.endpoint.answer(body));
    club.bench.settle();
    assert_eq!(club.bench.calls[0].1.kind, CallKind::Ordinary);
}

/// C2.
#[test]
fn an_interrupted_call_is_reported_and_not_retried() {
    for failure in [
        AttemptFailureKind::Broken,
        AttemptFailureKind::TimedOut,
        AttemptFailureKind::Hung,
        AttemptFailureKind::BadResponse,
    ] {
        for mut club in Club::in_both() {
            club.call();
            club.fail(failure);
            let answer = club.answer_after(Duration::ZERO);
            assert!(answer.has_begun && answer.error.unwrap().contains("as planned"));
            club.assert_ends_with(Some(1));
        }
    }
}

/// C3.
#[test]
fn a_call_that_fails_after_its_deadline_is_only_logged() {
    for failure in [
        AttemptFailureKind::Broken,
        AttemptFailureKind::TimedOut,
        AttemptFailureKind::Unreachable,
        AttemptFailureKind::TooLarge,
    ] {
        for mut club in Club::in_both() {
            club.call();
            club.answer_after(DEADLINE);
            club.fail(failure);
            club.assert_ends_with(Some(1));
            assert!(club.bench.events_of("invocation-failed").iter().any(|it| it.contains("not retried")));
        }
    }
}

/// C4.
#[test]
fn neither_a_restart_nor_a_new_leader_repeats_a_call_after_its_deadline() {
    for (is_folded, is_takeover) in [(false, false), (true, false), (false, true), (true, true)] {
        for mut club in Club::in_both() {
            club.call();
            if is_folded {
                club.bench.commit();
                club.bench.fold();
            }
            assert!(club.answer_after(DEADLINE).has_begun);
            club.bench.is_shared = is_takeover;
            club.bench.restart(1);
            club.assert_ends_with(Some(1));
        }
    }
}

/// O12.
#[test]
fn a_call_that_fails_after_a_restart_makes_no_dead_letter() {
    for mut club in Club::in_both() {
        club.call();
        club.bench.commit();
        club.bench.restart(1);
        club.bench.settle();
        club.fail(AttemptFailureKind::Broken);
        club.assert_ends_with(Some(1));
    }
}

/// C5.
#[test]
fn a_direct_edit_stays_and_does_not_repeat_the_call() {
    for mut club in Club::in_both() {
        club.call();
        let function_type = club.function_type.to_owned();
        club.bench.ask_all(AdminRequest::ObjectDelete { function_type, id: "x".to_owned() });
        assert_eq!(club.serve(), [1]);
        assert!(club.answer_after(Duration::ZERO).error.unwrap().contains("edited"));
        club.assert_ends_with(None);
    }
}

/// C6.
#[test]
fn a_call_shares_no_request_with_other_messages() {
    let mut club = Club::in_program();
    club.send("x", &["good"; 3]);
    club.call();
    club.call();
    club.send("x", &["good"; 2]);
    assert_eq!(club.serve(), [3, 1, 1, 2]);

    club.send("x", &["good"]);
    club.send("x", &["good"; 2]);
    club.call();
    assert_eq!(club.serve(), [1, 2, 1]);
}

/// C7.
#[test]
fn a_call_waits_for_a_program_that_is_down_until_its_deadline() {
    for (is_back, bills) in [(true, 2), (false, 1)] {
        let mut club = Club::in_program();
        club.call();
        club.fail(AttemptFailureKind::Unreachable);
        club.bench.pass_time(DEADLINE / 2);
        club.bench.settle();
        if !is_back {
            assert!(club.answer_after(DEADLINE).unanswered.is_some(), "only a probe is in flight");
        }
        club.serve();
        club.assert_ends_with(Some(bills));
    }
}

#[test]
fn a_withdrawn_call_counts_neither_as_waiting_nor_as_dropped() {
    let mut club = Club::in_program();
    club.send("x", &["good"]);
    club.call();
    club.send("x", &["good"]);
    club.answer_after(DEADLINE);
    club.bench.restart(1);

    let function_type = club.function_type.to_owned();
    let count = AdminRequest::MessageCount { function_type: function_type.clone(), id: None };
    for request in [count, AdminRequest::MessageDrop { function_type, id: None }] {
        assert_eq!(club.bench.ask_all(request), AdminReply::Done { count: 2 });
    }
    assert_eq!(club.bench.workers[0].instances.held().envelopes, 0);
}

/// O16.
#[test]
fn dlq_add_clears_the_way_for_some_minutes_but_only_for_a_request_that_needs_the_object() {
    let mut club = Club::in_program();
    club.bench.ask_all(AdminRequest::MessageSetAside { function_type: club.function_type.to_owned() });
    club.send("x", &["bad"; 3]);
    club.send("y", &["bad"]);
    club.ask(ObjectRequest::Remove {});
    club.serve();
    assert!(club.answer_after(DEADLINE).is_behind_failures);
    club.serve();
    assert_eq!(club.bench.status(0).dead_letters, 0);

    club.call();
    club.send("x", &["bad"]);
    club.serve();
    assert_eq!(club.bills(), Some(2));
    assert_eq!(club.bench.status(0).dead_letters, 3);

    club.answer_after(Duration::from_secs(60 * SET_ASIDE_MINUTES));
    club.call();
    club.serve();
    assert!(club.answer_after(DEADLINE).unanswered.unwrap().contains("division by zero"));
    assert_eq!(club.bench.status(0).dead_letters, 3);
}
