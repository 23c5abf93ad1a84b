//! Admin requests.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::{
    AdminReply, AdminRequest, AdminValue, DeadLetterEntry, DeadLetterFilter, StateFilter,
};
use fogfun_core::function::{FunctionError, PersistedValue};

use super::bench::*;

const WORD: PersistedValue<String> = PersistedValue::new("word");

/// `bad…` fails until `fixed` is set. Any other text is stored as the address's word.
fn bench(ear: &Ear, fixed: &Ear) -> Bench {
    bench_of(1, ear, fixed)
}

fn bench_of(workers: usize, ear: &Ear, fixed: &Ear) -> Bench {
    let ear = ear.clone();
    let fixed = fixed.clone();
    let mut limits = limits();
    limits.attempts_max = 1;
    Bench::new(
        workers,
        limits,
        module(move |context, text| {
            if text.starts_with("bad") && !fixed.is_told() {
                return Err(FunctionError::new("as asked"));
            }
            if text == "forget" {
                return WORD.clear(context);
            }
            ear.hear(context, text);
            WORD.set(context, text.to_owned())
        }),
    )
}

fn get(bench: &mut Bench, id: &str) -> Option<Vec<String>> {
    let question =
        AdminRequest::StateGet { function_type: "test/a".into(), id: id.into(), name: "word".into() };
    bench.ask(id, question).map(bytes_of)
}

fn bytes_of(reply: AdminReply) -> Vec<String> {
    let AdminReply::State { entries, .. } = reply else { panic!("{reply:?}") };
    let bytes = entries.iter().map(|entry| BASE64_STANDARD.decode(&entry.value.bytes).unwrap());
    bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).collect()
}

fn list(bench: &mut Bench, after: Option<String>, entries_max: u32) -> (Vec<String>, Option<String>) {
    let question = AdminRequest::StateList { states: StateFilter::default(), after, entries_max };
    let reply = bench.ask_worker(0, question).expect("nothing is uncommitted");
    let AdminReply::State { entries, next } = reply else { panic!("{reply:?}") };
    (entries.into_iter().map(|entry| entry.id).collect(), next)
}

fn dead(bench: &mut Bench) -> Vec<DeadLetterEntry> {
    listed(bench, DeadLetterFilter::default())
}

fn listed(bench: &mut Bench, letters: DeadLetterFilter) -> Vec<DeadLetterEntry> {
    let question = AdminRequest::DeadLetterList { letters, after: None, entries_max: 100 };
    match bench.ask_worker(0, question) {
        Some(AdminReply::DeadLetters { letters, .. }) => letters,
        other => panic!("{other:?}"),
    }
}

fn retry(key: &str) -> AdminRequest {
    AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::from_key(key) }
}

#[test]
fn what_is_not_committed_is_answered_when_it_is() {
    let ear = Ear::default();
    let fixed = Ear::default();
    let mut bench = bench(&ear, &fixed);
    bench.send(&address("test/a", "x"), "hello");
    bench.settle();
    assert_eq!(get(&mut bench, "x"), None);
    bench.cut();
    assert!(bench.answer().is_none());
    bench.gather();
    assert!(bench.answer().is_none(), "durable, but the workers do not know yet");
    bench.tell_committed();
    let answer = bytes_of(bench.answer().unwrap());
    assert_eq!(answer.len(), 1);
    assert!(answer[0].ends_with("hello"));
    assert!(get(&mut bench, "x").is_some(), "with nothing under way it is answered at once");
}

#[test]
fn a_test_message_is_confirmed_when_it_is_committed() {
    let mut bench = bench(&Ear::default(), &Ear::default());
    let value = AdminValue::read("hello", "io.statefun.types/string").unwrap();
    let send = |function_type: &str| AdminRequest::MessageSend {
        function_type: function_type.to_owned(),
        id: "x".to_owned(),
        value: value.clone(),
    };
    for unbound in ["nothing/here", "fogfun/session"] {
        let reply = bench.ask("x", send(unbound));
        assert!(matches!(&reply, Some(AdminReply::Error { text }) if text.contains(unbound)), "{reply:?}");
    }
    assert!(bench.ask("x", send("test/a")).is_none());
    bench.commit();
    assert_eq!(bench.answer(), Some(AdminReply::Done { count: 1 }));
    bench.restart(1);
    bench.settle();
    bench.commit();
    assert!(get(&mut bench, "x").unwrap()[0].ends_with("hello"));
}

#[test]
fn a_state_set_by_the_operator_goes_through_an_epoch_and_survives() {
    let ear = Ear::default();
    let fixed = Ear::default();
    let mut bench = bench(&ear, &fixed);
    bench.send(&address("test/a", "x"), "first");
    bench.settle();
    bench.commit();
    let state = get(&mut bench, "x").unwrap()[0].clone();
    let value = AdminValue {
        typename: "io.statefun.types/string".into(),
        bytes: BASE64_STANDARD.encode(state.replace("first", "other").as_bytes()),
        is_cut: false,
    };
    let function_type = "test/a".to_owned();
    let id = "x".to_owned();
    let name = "word".to_owned();
    let set = AdminRequest::StateSet {
        function_type: function_type.clone(),
        id: id.clone(),
        name: name.clone(),
        value,
        expected: None,
    };
    assert!(bench.ask("x", set).is_none());
    assert_eq!(keys_of_kind(&bench.commit(), "state").0.len(), 1);
    assert_eq!(bytes_of(bench.answer().unwrap()), [state], "what was there before");
    bench.restart(1);
    assert!(get(&mut bench, "x").unwrap()[0].ends_with("other"));
    assert!(bench.ask("x", AdminRequest::StateDelete { function_type, id, name }).is_none());
    bench.commit();
    assert_eq!(bench.answer(), Some(AdminReply::Done { count: 1 }));
    bench.fold();
    bench.restart(1);
    assert_eq!(get(&mut bench, "x"), Some(vec![]));
}

#[test]
fn a_list_in_pages_shows_every_state_once() {
    let ear = Ear::default();
    let fixed = Ear::default();
    let mut bench = bench(&ear, &fixed);
    for number in 0..30 {
        bench.send(&address("test/a", &format!("id{number}")), "word");
    }
    bench.settle();
    bench.commit();
    bench.fold();
    bench.restart(1);
    // In memory most of what the base still lists is gone, and a few are new.
    for number in 0..25 {
        bench.send(&address("test/a", &format!("id{number}")), "forget");
    }
    bench.send(&address("test/a", "new"), "word");
    bench.settle();
    bench.commit();
    let (mut found, mut after) = list(&mut bench, None, 2);
    while after.is_some() {
        let (page, next) = list(&mut bench, after, 2);
        found.extend(page);
        after = next;
    }
    found.sort();
    assert_eq!(found, ["id25", "id26", "id27", "id28", "id29", "new"]);
}

#[test]
fn dead_letters_are_sent_again_in_the_order_in_which_they_failed() {
    for (folds, restarts) in [(false, false), (true, false), (true, true)] {
        let ear = Ear::default();
        let fixed = Ear::default();
        let mut bench = bench(&ear, &fixed);
        for text in ["bad 1", "good", "bad 2", "bad 3"] {
            bench.send(&address("test/a", "x"), text);
        }
        bench.settle();
        bench.commit();
        if folds {
            bench.fold();
        }
        if restarts {
            bench.restart(1);
        }
        assert_eq!(ear.take(), ["x good"]);
        assert_eq!(dead(&mut bench).len(), 3);
        fixed.tell();
        assert!(bench.ask("x", retry("test/a/x")).is_none());
        bench.settle();
        bench.commit();
        assert_eq!(bench.answer(), Some(AdminReply::Done { count: 3 }));
        assert_eq!(ear.take(), ["x bad 1", "x bad 2", "x bad 3"]);
        bench.restart(1);
        bench.settle();
        assert!(dead(&mut bench).is_empty() && ear.take().is_empty());
    }
}

#[test]
fn a_dead_letter_is_shown_and_dropped_by_its_key() {
    let ear = Ear::default();
    let fixed = Ear::default();
    let mut bench = bench(&ear, &fixed);
    for text in ["bad 1", "bad 2"] {
        bench.send(&address("test/a", "x"), text);
    }
    bench.settle();
    bench.commit();
    let letters = dead(&mut bench);
    assert_eq!(letters.iter().map(|letter| letter.reason.as_str()).collect::<Vec<_>>(), ["as asked"; 2]);
    let key = letters[0].key.clone();
    assert_eq!(listed(&mut bench, DeadLetterFilter::from_key(&key)), letters[..1]);
    let drop = AdminRequest::DeadLetterDrop { letters: DeadLetterFilter::from_key(key) };
    assert!(bench.ask("x", drop.clone()).is_none());
    bench.commit();
    assert_eq!(bench.answer(), Some(AdminReply::Done { count: 1 }));
    bench.restart(1);
    assert_eq!(dead(&mut bench), letters[1..]);
    assert_eq!(bench.ask("x", drop), Some(AdminReply::Done { count: 0 }));
}

#[test]
fn a_retry_that_fails_again_is_a_dead_letter_again() {
    let ear = Ear::default();
    let fixed = Ear::default();
    let mut bench = bench(&ear, &fixed);
    bench.send(&address("test/a", "x"), "bad");
    bench.settle();
    bench.commit();
    let first = dead(&mut bench);
    assert!(bench.ask("x", retry(&first[0].key)).is_none());
    bench.pass_time(Duration::from_secs(1));
    bench.settle();
    bench.commit();
    bench.restart(1);
    let second = dead(&mut bench);
    assert_eq!(second.len(), 1);
    assert_ne!(first[0].key, second[0].key);
}

#[test]
fn a_dead_letter_that_a_fold_has_shared_is_its_workers_alone() {
    let ear = Ear::default();
    let fixed = Ear::default();
    let mut bench = bench_of(3, &ear, &fixed);
    for text in ["bad 1", "bad 2"] {
        bench.send(&address("test/a", "x"), text);
    }
    bench.settle();
    bench.commit();
    // From here on every worker finds them in the base.
    bench.fold();
    fixed.tell();
    assert_eq!(bench.ask_all(retry("test/a/x")), AdminReply::Done { count: 2 });
    assert_eq!(ear.take(), ["x bad 1", "x bad 2"]);
    bench.send(&address("test/a", "x"), "newer");
    bench.settle();
    bench.commit();
    bench.fold();
    bench.restart(2);
    assert!(get(&mut bench, "x").unwrap()[0].ends_with("newer"));
}

#[test]
fn dead_letters_are_meant_by_type_id_and_reason() {
    let ear = Ear::default();
    let fixed = Ear::default();
    let mut bench = bench_of(2, &ear, &fixed);
    for (function_type, id) in [("test/a", "x"), ("test/a", "y"), ("test/b", "y"), ("test/a", "x")] {
        bench.send(&address(function_type, id), "bad");
    }
    bench.settle();
    bench.commit();
    let some = |text: &str| Some(text.to_owned());
    let any = DeadLetterFilter::default();
    let function_type = some("test/a");
    let of_type = DeadLetterFilter { function_type, ..any.clone() };
    let cases = [
        (any.clone(), 4),
        (DeadLetterFilter { id: some("y"), ..any.clone() }, 2),
        (DeadLetterFilter { reason: some("failed"), ..any.clone() }, 4),
        (DeadLetterFilter { reason: some("s ask"), ..any.clone() }, 4),
        (DeadLetterFilter { reason: some("fail"), ..any.clone() }, 0),
        (DeadLetterFilter { id: some("y"), ..of_type.clone() }, 1),
        (of_type.clone(), 3),
    ];
    for (letters, count) in cases {
        let counted = bench.ask_all(AdminRequest::DeadLetterCount { letters: letters.clone() });
        assert_eq!(counted, AdminReply::Done { count }, "{letters:?}");
    }
    fixed.tell();
    let retried = bench.ask_all(AdminRequest::DeadLetterRetry { letters: of_type });
    assert_eq!(retried, AdminReply::Done { count: 3 });
    assert_eq!(ear.take().len(), 3);
    assert_eq!(bench.ask_all(AdminRequest::DeadLetterDrop { letters: any }), AdminReply::Done { count: 1 });
}
