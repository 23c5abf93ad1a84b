//! Values above the limits, and values that were stored under a higher limit than the one in force.

use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::limits::{SizeLimits, WorkerLimits};
use fogfun_core::support::ClusterCapabilities;

use super::bench::*;
use crate::instances::SchedulingState;
use crate::io::{Broadcast, WorkerInput};

const TEXT: PersistedValue<String> = PersistedValue::new("text");
const LARGE_BYTES: usize = 1_000_000;

fn function(context: &mut Context<'_>, text: &str) -> Result<(), FunctionError> {
    match text {
        "fill" => TEXT.set(context, "x".repeat(LARGE_BYTES)),
        "grow" => TEXT.set(context, "x".repeat(200_000)),
        "shrink" => TEXT.set(context, "x".repeat(190_000)),
        // It ignores the error of a read, and would overwrite the state as if it were empty.
        "append" => {
            let stored = TEXT.get(context).ok().flatten().unwrap_or_default();
            TEXT.set(context, stored + "y")
        }
        "check" if TEXT.get_or_default(context)?.len() == LARGE_BYTES + 1 => Ok(()),
        _ => Err(FunctionError::terminal("as asked")),
    }
}

fn on_server() -> Bench {
    let limits = WorkerLimits { memory_bytes: 256 << 20, sizes: SizeLimits::HIGHEST, ..limits() };
    Bench::new(1, limits, module(function))
}

fn send(bench: &mut Bench, id: &str, text: &str) {
    bench.send(&address("test/a", id), text);
    bench.settle();
    bench.commit();
}

fn change_sizes(bench: &mut Bench, sizes: SizeLimits) {
    bench.tell(0, WorkerInput::Broadcast(Broadcast::Support(ClusterCapabilities::newest(sizes))));
    bench.settle();
}

#[test]
fn a_value_above_the_limit_is_a_dead_letter_at_once_that_names_the_setting() {
    let mut bench = Bench::new(1, limits(), module(function));
    send(&mut bench, "x", "fill");
    let [letter] = bench.events_of("dead-letter")[..] else { panic!() };
    assert!(letter.contains("is 1000028 bytes long; the limit is 262144. Raise `memory_bytes`"), "{letter}");
    assert!(letter.contains("keep less if you can: a value of state `text` is"), "{letter}");
}

#[test]
fn a_state_near_its_limit_is_listed_while_it_is_large_and_its_field_is_logged_once() {
    let mut bench = on_server();
    change_sizes(&mut bench, SizeLimits::DEFAULT);
    for (text, listed) in [("shrink", 0), ("grow", 1), ("append", 1), ("shrink", 0), ("grow", 1)] {
        send(&mut bench, "x", text);
        assert_eq!(bench.status(0).large_states.len(), listed);
    }
    for id in 0..20 {
        send(&mut bench, &id.to_string(), "grow");
    }

    assert_eq!(bench.status(0).large_states.len(), 16);
    let [warning] = bench.events_of("state-large")[..] else { panic!() };
    assert!(
        warning.starts_with(r#"the state `text` of test/a "x" has 200028 of at most 262144"#),
        "{warning}"
    );
}

#[test]
fn under_a_lower_limit_only_the_ids_with_a_larger_state_wait() {
    let mut bench = on_server();
    send(&mut bench, "large", "fill");
    bench.fold();
    bench.limits.sizes = SizeLimits::DEFAULT;
    bench.restart(1);
    for (id, text) in [("large", "append"), ("large", "check"), ("small", "append")] {
        send(&mut bench, id, text);
    }
    let status = bench.status(0);
    assert_eq!((status.messages_waiting, status.dead_letters), (2, 0));
    assert!(status.memory_bytes < LARGE_BYTES as u64, "the state is not kept in memory");
    let [waiting] = &status.too_large[..] else { panic!() };
    assert_eq!((waiting.ids, waiting.id.as_str()), (1, "large"));
    assert!(
        waiting.reason.starts_with("state `text` is 1000004 bytes long; the limit is 262144"),
        "{waiting:?}"
    );

    change_sizes(&mut bench, SizeLimits::HIGHEST);
    let status = bench.status(0);
    assert_eq!((status.messages_waiting, status.dead_letters, status.too_large), (0, 0, vec![]));
}

#[test]
fn under_a_lower_limit_a_larger_message_waits_with_those_behind_it() {
    let mut bench = on_server();
    bench.send(&address("test/a", "x"), "x".repeat(LARGE_BYTES));
    bench.send(&address("test/a", "x"), "append");
    change_sizes(&mut bench, SizeLimits::DEFAULT);
    let status = bench.status(0);
    assert_eq!((status.messages_waiting, status.dead_letters), (2, 0));
    assert!(status.too_large[0].reason.starts_with("its next message is 1000004 bytes long"));
    let instance = bench.workers[0].instances.get(&address("test/a", "x")).unwrap();
    assert!(matches!(instance.status(), SchedulingState::WaitingForLimit { .. }));
}

#[test]
fn large_dead_letters_are_not_dropped_sooner_than_those_of_the_default_size() {
    let mut bench = on_server();
    let bound = bench.limits.dead_letter_bytes_max;
    for _ in 0..=bound / LARGE_BYTES {
        send(&mut bench, "x", &"x".repeat(LARGE_BYTES));
    }
    assert_eq!(bench.status(0).dead_letters, (bound / LARGE_BYTES + 1) as u64);
}

#[test]
fn the_journal_has_a_gap_in_place_of_a_call_above_the_default_limits() {
    let mut bench = on_server();
    bench.workers[0].start_journal();
    send(&mut bench, "x", "fill");
    assert!((1..100).contains(&bench.journal.len()), "{}", bench.journal.len());
}
