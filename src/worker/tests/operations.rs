//! Asynchronous operations, interleaved with commits and crashes.

use fogfun_core::function::{Context, FunctionError, OperationOutcome, OperationResult, StatefulFunction};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_module::Module;

use super::bench::*;
use crate::io::{OperationNumber, WorkerInput};

const CHARGE: TypeName = TypeName::from_static("test/charge");

/// Registers an operation for every text it receives, and records the outcome.
struct Cashier(Ear);

impl StatefulFunction for Cashier {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let Ok(result) = message.get::<OperationResult>() else {
            return context.register_operation(&CHARGE, message.get::<String>()?);
        };
        let outcome = match result.outcome {
            OperationOutcome::Success(value) => value.get::<String>()?,
            OperationOutcome::Failure(text) => format!("failed: {text}"),
            OperationOutcome::Unknown => "unknown".to_owned(),
        };
        assert_eq!(context.caller(), Some(context.self_address()));
        self.0.hear(context, &format!("{}: {outcome}", result.request.get::<String>()?));
        Ok(())
    }
}

pub(super) fn bench(ear: &Ear, workers: usize) -> Bench {
    let ear = ear.clone();
    let module = Module::new()
        .namespace("test", move |_| Box::new(Cashier(ear.clone())))
        .operation("test/charge", |request: &TypedValue| Ok(request.clone()));
    Bench::new(workers, limits(), module)
}

#[test]
fn an_operation_begins_when_its_epoch_is_committed_and_not_before() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.send(&address("test/a", "x"), "card");
    bench.settle();
    bench.cut();
    bench.gather();
    assert!(bench.operations.is_empty());
    bench.tell_committed();
    assert_eq!(bench.operations.len(), 1);
    bench.end_operation(Ok("paid".into()));
    bench.settle();
    assert_eq!(ear.take(), ["x card: paid"]);
    let frame = bench.commit();
    assert_eq!(keys_of_kind(&frame, "AsyncOperation").1.len(), 1, "told and over in one epoch: {frame:?}");
}

#[test]
fn an_operation_that_a_crash_interrupts_is_reported_as_unknown_once() {
    for (folds, workers) in [(false, 1), (true, 1), (true, 3)] {
        let ear = Ear::default();
        let mut bench = bench(&ear, 2);
        bench.send(&address("test/a", "x"), "card");
        bench.settle();
        bench.commit();
        // The operation ends, but the epoch that delivers its outcome is never committed.
        bench.end_operation(Err("no money".into()));
        bench.settle();
        assert_eq!(ear.take(), ["x card: failed: no money"]);
        if folds {
            bench.fold();
        }
        bench.restart(workers);
        bench.settle();
        assert_eq!(ear.take(), ["x card: unknown"]);
        bench.commit();
        bench.restart(1);
        bench.settle();
        assert!(ear.take().is_empty() && bench.operations.is_empty());
    }
}

#[test]
fn what_is_registered_in_an_epoch_that_never_was_never_begins() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.send(&address("test/a", "x"), "card");
    bench.settle();
    bench.restart(1);
    bench.live();
    assert!(bench.operations.is_empty() && ear.take().is_empty());
}

#[test]
fn more_than_may_run_wait_their_turn_visibly() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    for text in ["1", "2", "3", "4"] {
        bench.send(&address("test/a", "x"), text);
    }
    bench.settle();
    bench.commit();
    let status = bench.status(0);
    assert_eq!((status.operations_running, status.operations_waiting), (3, 1));
    for ended in 1..=4 {
        bench.end_operation(Ok("paid".into()));
        bench.settle();
        assert_eq!(ear.take(), [format!("x {ended}: paid")]);
    }
    assert!(bench.operations.is_empty());
}

/// Has an id register this many operations.
fn register(bench: &mut Bench, id: &str, count: usize) {
    for _ in 0..count {
        bench.send(&address("test/a", id), "read");
    }
    bench.live();
}

#[test]
fn the_blocked_operations_of_one_id_leave_places_for_the_others() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    register(&mut bench, "silent", 20);
    let blocked = std::mem::take(&mut bench.operations);
    register(&mut bench, "good", 2);
    register(&mut bench, "other", 1);
    for id in ["good", "good", "other"] {
        assert_eq!((blocked.len(), bench.operations.len()), (3, 1));
        bench.end_operation(Ok("60".into()));
        bench.settle();
        assert_eq!(ear.take(), [format!("{id} read: 60")]);
    }
}

#[test]
fn the_blocked_operations_of_one_id_do_not_fill_the_memory() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.limits.memory_bytes = 64 * 1024;
    bench.restart(1);
    for _ in 0..1_000 {
        register(&mut bench, "silent", 1);
        bench.pass_time(std::time::Duration::from_secs(10));
    }
    assert_eq!(bench.counter(0, "intake-closed"), 0);
    let refused = ear.take();
    assert!(refused[0].starts_with("silent read: failed: it was not started"), "{refused:?}");
    assert_eq!(refused.len() as u64 + bench.status(0).operations_waiting + 3, 1_000);
}

impl Bench {
    /// Ends the oldest operation that runs.
    pub(super) fn end_operation(&mut self, result: Result<TypedValue, String>) {
        let (worker, number): (usize, OperationNumber) = self.operations.remove(0);
        self.tell(worker, WorkerInput::Operated { number, result });
    }
}
