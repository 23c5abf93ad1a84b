//! Built-in messages and removals, with the schedules of docs/internals/protocols/objects.md.

use std::time::Duration;

use fogfun_core::TypedValue;
use fogfun_core::admin::ended::{self, Ended};
use fogfun_core::admin::objects::{ExpectedValue, FORGET_TOKEN, ObjectAnswer, ObjectAsk, ObjectRequest};
use fogfun_core::admin::{Action, AdminValue, Migration};
use fogfun_core::admin::{AdminReply, AdminRequest, StateFilter, TimerEntry};
use fogfun_core::function::{Context, FunctionError, PersistedValue, WINDOWS_TYPENAME};
use fogfun_core::remote::call::{AttemptFailureKind, CallOutcome};

use super::bench::*;

const COUNT: PersistedValue<i64> = PersistedValue::new("count");
const DELAY: Duration = Duration::from_secs(1);

/// `set` stores a count, and sets one timer for the id itself and one for another id.
fn bench(ear: &Ear) -> Bench {
    let ear = ear.clone();
    let act = move |context: &mut Context<'_>, text: &str| -> Result<(), FunctionError> {
        match text {
            "set" => {
                COUNT.set(context, 1)?;
                context.send_after_with_token(DELAY, context.self_address().clone(), "own", "t")?;
                context.send_after(DELAY, address("test/a", "y"), "other")
            }
            "set failing" => {
                context.send_after_with_token(DELAY, context.self_address().clone(), "fail", "t")
            }
            "fail" => Err(FunctionError::new("it fails")),
            "forget" => context.cancel(FORGET_TOKEN),
            _ => {
                ear.hear(context, text);
                Ok(())
            }
        }
    };
    let app = "---\nkind: fogfun.python.v1/app\nspec: {file: app.py}\n";
    let mut bench = Bench::with_application(1, limits(), linked_with(module(act), app));
    bench.send(&address("test/a", "x"), "set");
    bench.live();
    bench
}

fn states(bench: &mut Bench) -> usize {
    match bench.ask_all(AdminRequest::StateList {
        states: StateFilter::default(),
        after: None,
        entries_max: 9,
    }) {
        AdminReply::State { entries, .. } => entries.len(),
        other => panic!("{other:?}"),
    }
}

fn timers(bench: &mut Bench) -> Vec<TimerEntry> {
    match bench.ask_all(AdminRequest::Timers { function_type: None, id: None, after: None, entries_max: 9 }) {
        AdminReply::Timers { timers, .. } => timers,
        other => panic!("{other:?}"),
    }
}

fn heard_when_due(bench: &mut Bench, ear: &Ear) -> Vec<String> {
    bench.pass_time(2 * DELAY);
    bench.live();
    ear.take()
}

fn removal() -> AdminRequest {
    let asks = vec![ObjectAsk { id: "x".to_owned(), request: ObjectRequest::Remove {} }];
    AdminRequest::Objects { function_type: "program/a".to_owned(), asks }
}

fn answer_of(reply: Option<AdminReply>) -> ObjectAnswer {
    match reply {
        Some(AdminReply::Objects { mut answers }) if answers.len() == 1 => answers.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_removal_takes_states_and_own_timers_together_or_not_at_all() {
    for is_in_base in [false, true] {
        let ear = Ear::default();
        let mut bench = bench(&ear);
        if is_in_base {
            bench.fold();
            bench.restart(1);
        }
        bench.send(&address("test/a", "x"), "forget");
        bench.settle();
        bench.restart(1);
        assert_eq!((states(&mut bench), timers(&mut bench).len()), (1, 2));

        bench.send(&address("test/a", "x"), "forget");
        bench.live();
        bench.restart(1);
        assert_eq!(states(&mut bench), 0);
        assert_eq!(heard_when_due(&mut bench, &ear), ["y other"]);
    }
}

#[test]
fn a_due_timer_behind_the_removal_is_cancelled() {
    let ear = Ear::default();
    let mut bench = bench(&ear);
    bench.send(&address("test/a", "x"), "forget");
    assert_eq!(heard_when_due(&mut bench, &ear), ["y other"]);
}

#[test]
fn an_operator_removes_an_id_without_its_function() {
    let ear = Ear::default();
    let mut bench = bench(&ear);
    let delete = AdminRequest::ObjectDelete { function_type: "test/a".to_owned(), id: "x".to_owned() };
    assert_eq!(bench.ask_all(delete), AdminReply::Done { count: 2 });
    bench.restart(1);
    assert_eq!(states(&mut bench), 0);
    assert_eq!(heard_when_due(&mut bench, &ear), ["y other"]);
}

#[test]
fn an_operator_cancels_one_timer_once() {
    let ear = Ear::default();
    let mut bench = bench(&ear);
    let timer = timers(&mut bench).into_iter().find(|timer| timer.id == "y").unwrap();
    let cancel = AdminRequest::timer_cancellation(&timer.caller, &timer.key).unwrap();
    assert_eq!(bench.ask_all(cancel.clone()), AdminReply::Done { count: 1 });
    assert_eq!(bench.ask_all(cancel), AdminReply::Done { count: 0 });
    bench.restart(1);
    assert_eq!(heard_when_due(&mut bench, &ear), ["x own"]);
}

#[test]
fn a_timer_that_was_set_again_is_cancelled_by_its_token() {
    let ear = Ear::default();
    let mut bench = bench(&ear);
    let listed = timers(&mut bench).into_iter().find(|timer| timer.id == "x").unwrap();
    bench.send(&address("test/a", "x"), "set");
    bench.live();

    let cancel = |which| AdminRequest::timer_cancellation(&listed.caller, which).unwrap();
    assert_eq!(bench.ask_all(cancel(&listed.key)), AdminReply::Done { count: 0 });
    assert_eq!(bench.ask_all(cancel("t")), AdminReply::Done { count: 1 });
    bench.restart(1);
    assert_eq!(heard_when_due(&mut bench, &ear), ["y other", "y other"]);
}

#[test]
fn the_list_of_an_id_says_that_its_own_timer_has_fired_and_is_not_handled_yet() {
    let is_firing = |bench: &mut Bench, id: &str| {
        let function_type = Some("test/a".to_owned());
        let id = Some(id.to_owned());
        match bench.ask_all(AdminRequest::Timers { function_type, id, after: None, entries_max: 9 }) {
            AdminReply::Timers { is_firing, .. } => is_firing,
            other => panic!("{other:?}"),
        }
    };
    let mut bench = bench(&Ear::default());
    bench.send(&address("test/a", "z"), "set failing");
    bench.live();
    assert!(!is_firing(&mut bench, "z"));

    bench.pass_time(DELAY);
    bench.live();
    assert!(is_firing(&mut bench, "z"));
    assert!(!is_firing(&mut bench, "x"));
}

#[test]
fn a_message_that_is_reported_as_unanswered_is_never_delivered() {
    let mut bench = bench(&Ear::default());
    assert_eq!(bench.ask("x", removal()), None);
    bench.live();
    assert_eq!(bench.calls.len(), 1);
    bench.pass_time(Duration::from_secs(6));
    assert_eq!(bench.answer(), None, "the withdrawal is not committed");
    bench.live();
    assert!(answer_of(bench.answer()).unanswered.unwrap().contains("did not answer within"));

    bench.calls.clear();
    bench.restart(1);
    bench.live();
    assert!(bench.calls.is_empty());
    assert_eq!(bench.workers[0].instances.held().envelopes, 0);
}

fn correction() -> AdminRequest {
    let request = ObjectRequest::Correct { state: "n".to_owned(), text: None, expected: ExpectedValue::Any };
    AdminRequest::Objects {
        function_type: "program/a".to_owned(),
        asks: vec![ObjectAsk { id: "x".to_owned(), request }],
    }
}

/// Returns a bench in which a correction waits behind a call that has no answer, and behind another message.
fn with_waiting_correction() -> Bench {
    let mut bench = bench(&Ear::default());
    for text in ["first", "second"] {
        bench.send(&address("program/a", "x"), text);
        bench.live();
    }
    assert_eq!(bench.ask("x", correction()), None);
    bench.live();
    bench
}

/// Lets the call in flight fail, and returns the request of the next call.
fn next_request(bench: &mut Bench) -> String {
    bench.end_call(|_| CallOutcome::Failed { failure: AttemptFailureKind::Declined, text: String::new() });
    bench.live();
    String::from_utf8_lossy(&bench.calls[0].1.body).into_owned()
}

#[test]
fn a_correction_keeps_its_place_for_five_seconds_and_then_comes_first() {
    let mut bench = with_waiting_correction();
    bench.pass_time(Duration::from_secs(4));
    assert!(next_request(&mut bench).contains("first"));

    bench.pass_time(Duration::from_secs(2));
    let request = next_request(&mut bench);
    assert!(request.contains("fogfun.correct") && !request.contains("first"), "{request}");
    assert_eq!(bench.answer(), None);
}

#[test]
fn a_correction_without_an_answer_is_withdrawn_after_twenty_seconds_or_when_it_is_cancelled() {
    for (seconds, is_cancelled) in [(0, true), (6, true), (6, false)] {
        let mut bench = with_waiting_correction();
        bench.pass_time(Duration::from_secs(seconds));
        bench.live();
        if is_cancelled {
            let cancel =
                AdminRequest::CorrectionCancel { function_type: "program/a".to_owned(), id: "x".to_owned() };
            bench.ask_worker(0, cancel);
        } else {
            bench.pass_time(Duration::from_secs(15));
        }
        bench.live();

        let mut replies = std::iter::from_fn(|| bench.answer());
        let why =
            answer_of(replies.find(|reply| matches!(reply, AdminReply::Objects { .. }))).unanswered.unwrap();
        assert!(why.contains(if is_cancelled { "cancelled" } else { "within 20 s" }), "{why}");

        bench.calls.clear();
        bench.restart(1);
        bench.live();
        assert!(!next_request(&mut bench).contains("fogfun.correct"));
        assert_eq!(bench.status(0).messages_waiting, 2);
    }
}

#[test]
fn a_withdrawn_correction_hides_no_earlier_window_after_a_crash() {
    let mut bench = bench(&Ear::default());
    let window = TypedValue::new(WINDOWS_TYPENAME, br#"{"windows":"hours","closed":{}}"#.to_vec());
    bench.send(&address("program/a", "x"), window);
    assert_eq!(bench.ask("x", correction()), None);
    for seconds in [6, 15] {
        bench.live();
        bench.pass_time(Duration::from_secs(seconds));
    }
    bench.live();

    bench.calls.clear();
    bench.restart(1);
    bench.live();
    assert!(next_request(&mut bench).contains("hours"));
}

/// The states of the id `x` are those of an ended object.
fn ending_in_place() -> Bench {
    let mut bench = bench(&Ear::default());
    let objects = Ended { name: "1-1".to_owned(), in_place: true, ..Ended::default() }.encode();
    let [function_type, id, name] = ["test/a", "x", ended::STATE].map(str::to_owned);
    let value = AdminValue::new(ended::TYPENAME, &objects);
    bench.ask_all(AdminRequest::StateSet { function_type, id, name, value, expected: None });
    assert_eq!(states(&mut bench), 2);
    bench.fold();
    bench.restart(1);
    bench
}

#[test]
fn a_removal_by_the_node_spares_an_object_that_ends_in_place() {
    let mut bench = ending_in_place();
    bench.ask_all(AdminRequest::ObjectDelete { function_type: "test/a".to_owned(), id: "x".to_owned() });
    assert_eq!((states(&mut bench), timers(&mut bench).len()), (2, 2));
}

#[test]
fn the_fields_of_an_object_that_ends_in_place_go_with_the_ended_objects() {
    let [function_type, id, name] = ["test/a", "x", ended::STATE].map(str::to_owned);
    let migration =
        Migration { function_type: function_type.clone(), name: Some(name.clone()), action: Action::Delete };
    for request in
        [AdminRequest::StateDelete { function_type, id, name }, AdminRequest::Migrate { migration }]
    {
        let mut bench = ending_in_place();
        bench.ask("x", request);
        for _ in 0..100 {
            bench.pass_time(Duration::from_millis(1));
            bench.live();
        }
        assert_eq!(states(&mut bench), 0);
    }
}
