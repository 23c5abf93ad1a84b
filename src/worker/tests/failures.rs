//! What a worker does when a function fails.

use std::time::Duration;

use fogfun_core::admin::{AdminReply, AdminRequest, DeadLetterFilter};
use fogfun_core::function::{Context, FunctionError, PersistedValue, StatefulFunction};
use fogfun_core::value::TypedValue;
use fogfun_module::Module;

use super::bench::*;

const COUNT: PersistedValue<i64> = PersistedValue::new("count");

#[test]
fn a_failing_message_is_tried_again_after_growing_waits_and_then_is_a_dead_letter() {
    let ear = Ear::default();
    let heard = ear.clone();
    let mut bench = Bench::new(
        1,
        limits(),
        module(move |context, text| {
            heard.hear(context, text);
            if text == "bad" { Err(FunctionError::new("as asked")) } else { Ok(()) }
        }),
    );
    let target = address("test/a", "x");
    bench.send(&target, "bad");
    bench.send(&target, "good");
    bench.settle();
    assert_eq!(ear.take(), ["x bad"], "what comes behind waits");
    assert_eq!(bench.status(0).addresses_retrying, 1);
    bench.pass_time(Duration::from_millis(49));
    bench.settle();
    assert!(ear.take().is_empty(), "the first wait is at least half of 100 ms");
    bench.pass_time(Duration::from_millis(51));
    bench.settle();
    assert_eq!(ear.take(), ["x bad"]);
    bench.pass_time(Duration::from_millis(99));
    bench.settle();
    assert!(ear.take().is_empty(), "the second wait is at least half of 200 ms");
    bench.pass_time(Duration::from_millis(101));
    bench.settle();
    assert_eq!(ear.take(), ["x bad", "x good"]);
    let status = bench.status(0);
    assert_eq!((status.dead_letters, status.addresses_retrying, status.messages_waiting), (1, 0, 0));
    assert_eq!(bench.events_of("invocation-failed").len(), 2);
    assert_eq!(bench.events_of("dead-letter"), ["test/a/x: as asked"]);
}

#[test]
fn waiting_for_another_attempt_writes_nothing() {
    let mut bench = Bench::new(1, limits(), module(|_, _| Err(FunctionError::new("as asked"))));
    bench.send(&address("test/a", "x"), "bad");
    bench.settle();
    assert_eq!(keys_of_kind(&bench.commit(), "letter").0.len(), 1);
    bench.pass_time(Duration::from_millis(100));
    bench.settle();
    assert_eq!(bench.commit(), Frame::new());
}

#[test]
fn nothing_of_a_failed_invocation_stays() {
    let ear = Ear::default();
    let heard = ear.clone();
    let mut bench = Bench::new(
        1,
        limits(),
        module(move |context, text| {
            if text != "listen" {
                COUNT.set(context, 5)?;
                context.send(address("test/b", "y"), "listen")?;
                context.send_after(Duration::ZERO, address("test/b", "y"), "listen")?;
                context.egress(&OUT, fogfun_mqtt::record::MqttRecord::new("out", "x"))?;
                return Err(FunctionError::new("as asked"));
            }
            heard.hear(context, text);
            Ok(())
        }),
    );
    bench.send(&address("test/a", "x"), "bad");
    for _ in 0..5 {
        bench.settle();
        bench.pass_time(Duration::from_secs(1));
    }
    assert!(ear.take().is_empty());
    assert_eq!(bench.status(0).messages_delayed, 0);
    let frame = bench.commit();
    assert_eq!(
        frame.keys().map(|key| key.split(' ').next().unwrap()).collect::<Vec<_>>(),
        ["counter", "dead"]
    );
}

/// Panics on request. Otherwise reports how many messages this object has seen.
struct Fragile {
    seen: u64,
    ear: Ear,
}

impl StatefulFunction for Fragile {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        self.seen += 1;
        COUNT.set(context, 7)?;
        context.send(address("test/other", "y"), "effect")?;
        // Without the hook, which would print it.
        if message.get::<String>()? == "panic" {
            std::panic::resume_unwind(Box::new("as asked"));
        }
        self.ear.hear(context, &self.seen.to_string());
        Ok(())
    }
}

#[test]
fn a_panic_has_no_effect_and_the_next_message_gets_a_new_object() {
    let ear = Ear::default();
    let other = Ear::default();
    let of_fragile = ear.clone();
    let of_other = other.clone();
    let fragile = move || Fragile { seen: 0, ear: of_fragile.clone() };
    let bound: Module = module(move |context, text| {
        of_other.hear(context, text);
        Ok(())
    });
    let mut bench = Bench::new(1, limits(), bound.function("test/fragile", fragile));
    let first = address("test/fragile", "1");
    let second = address("test/fragile", "2");
    for text in ["a", "b"] {
        bench.send(&first, text);
        bench.settle();
    }
    bench.send(&first, "panic");
    bench.settle();
    bench.send(&second, "c");
    bench.settle();
    assert_eq!(ear.take(), ["1 1", "1 2", "2 1"]);
    assert_eq!(other.take().len(), 3, "the one that panicked sent nothing");
    assert!(bench.events_of("invocation-failed")[0].contains("it panicked: as asked"));
    bench.commit();
    assert!(matches!(
        bench.ask("2", AdminRequest::StateGet { function_type: "test/fragile".into(), id: "2".into(), name: "count".into() }),
        Some(AdminReply::State { entries, .. }) if entries.len() == 1
    ));
}

#[test]
fn messages_of_an_unbound_type_wait_visibly_and_run_once_it_is_bound() {
    let ear = Ear::default();
    let heard = ear.clone();
    let listen = move || {
        let heard = heard.clone();
        module(move |context, text| {
            heard.hear(context, text);
            Ok(())
        })
    };
    let mut bench = Bench::new(1, limits(), listen());
    bench.send(&address("gone/away", "x"), "first");
    bench.send(&address("gone/away", "x"), "second");
    bench.settle();
    assert_eq!(bench.status(0).messages_unbound, [("gone/away".to_owned(), 2)]);
    assert_eq!(keys_of_kind(&bench.commit(), "letter").0.len(), 2);
    bench.restart(1);
    bench.settle();
    assert_eq!(bench.status(0).messages_unbound, [("gone/away".to_owned(), 2)]);
    let again = ear.clone();
    let bound = listen().namespace("gone", move |_| {
        let again = again.clone();
        Box::new(move |context: &mut Context<'_>, message: &TypedValue| {
            again.hear(context, &message.get::<String>()?);
            Ok(())
        })
    });
    bench.restart_with(1, bound);
    bench.settle();
    assert_eq!(ear.take(), ["x first", "x second"]);
    assert_eq!(keys_of_kind(&bench.commit(), "letter").1.len(), 2);
}

#[test]
fn effects_over_the_bound_are_the_functions_error() {
    let mut limits = limits();
    limits.attempts_max = 1;
    let mut bench = Bench::new(
        1,
        limits,
        module(|context, text| match text {
            "much" => (0..100).try_for_each(|_| context.send(address("test/b", "y"), "z".repeat(1024))),
            _ => Ok(()),
        }),
    );
    bench.send(&address("test/a", "x"), "much");
    bench.settle();
    assert_eq!(bench.status(0).dead_letters, 1);
    assert!(bench.events_of("dead-letter")[0].contains("the limit is 65536"), "{:?}", bench.events);
    assert_eq!(bench.status(0).messages_waiting, 0);
}

fn pass(bench: &mut Bench) {
    for _ in 0..6 {
        bench.settle();
        bench.pass_time(Duration::from_millis(300));
    }
    bench.settle();
}

fn is_open(bench: &mut Bench) -> bool {
    bench.status(0).connectors.iter().all(|connector| connector.intake_open)
}

#[test]
fn the_first_and_the_newest_of_too_many_dead_letters_stay_and_the_rest_is_counted() {
    let limits = fogfun_core::limits::WorkerLimits { dead_letters_max: 5, attempts_max: 1, ..limits() };
    let ear = Ear::default();
    let heard = ear.clone();
    let invoke = module(move |context, text| {
        heard.hear(context, text);
        if text == "good" { Ok(()) } else { Err(FunctionError::new(text)) }
    });
    let mut bench = Bench::new(1, limits, invoke);
    let kept = |bench: &mut Bench| -> Vec<String> {
        let letters = DeadLetterFilter::default();
        let question = AdminRequest::DeadLetterList { letters, after: None, entries_max: 100 };
        match bench.ask_worker(0, question) {
            Some(AdminReply::DeadLetters { letters, .. }) => {
                letters.into_iter().map(|letter| letter.reason).collect()
            }
            other => panic!("{other:?}"),
        }
    };
    for number in 1..=8 {
        bench.send(&address("test/a", "x"), number.to_string());
        pass(&mut bench);
        bench.commit();
        if number == 7 {
            bench.fold();
            bench.restart(1);
        }
    }
    assert_eq!(kept(&mut bench), ["1", "2", "6", "7", "8"]);
    bench.restart(1);
    let status = bench.status(0);
    assert_eq!(status.dead_letters, 5);
    let pile = &status.dead_letter_piles[0];
    assert_eq!(
        (pile.of.as_str(), pile.letters, pile.dropped, pile.full.as_ref().map(|full| full.as_str())),
        ("test/a", 5, 3, Some("drops"))
    );
    // Other functions and the ingress are unaffected.
    ear.take();
    bench.send(&address("test/b", "x"), "bad");
    bench.send(&address("test/b", "x"), "good");
    pass(&mut bench);
    bench.commit();
    assert_eq!(ear.take(), ["x bad", "x good"]);
    assert!(is_open(&mut bench));
    assert_eq!(kept(&mut bench), ["1", "2", "6", "7", "8", "bad"]);
}

#[test]
fn a_module_may_rather_wait_than_drop_dead_letters() {
    let limits = fogfun_core::limits::WorkerLimits { dead_letters_max: 2, ..limits() };
    let mut bench = Bench::new(1, limits, module(|_, _| Err(FunctionError::new("as asked"))));
    bench.wait_when_full();
    for id in ["x", "y"] {
        assert!(is_open(&mut bench));
        bench.send(&address("test/a", id), "bad");
        pass(&mut bench);
    }
    bench.send(&address("test/a", "z"), "bad");
    pass(&mut bench);
    assert!(!is_open(&mut bench));
    let status = bench.status(0);
    assert_eq!((status.dead_letters, status.addresses_retrying, status.messages_waiting), (2, 1, 1));
    assert!(!bench.events_of("dead-letters-full").is_empty());
    bench.commit();
    let letters = DeadLetterFilter::from_key("test/a/x");
    let dropped = bench.ask("x", AdminRequest::DeadLetterDrop { letters });
    assert_eq!(dropped, None, "answered when it is committed");
    bench.commit();
    assert_eq!(bench.answer(), Some(AdminReply::Done { count: 1 }));
    pass(&mut bench);
    let status = bench.status(0);
    assert_eq!((status.dead_letters, status.addresses_retrying, status.messages_waiting), (2, 0, 0));
}
