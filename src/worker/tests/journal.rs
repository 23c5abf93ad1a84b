//! What a worker records, and what a replay of that finds.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::{AdminRequest, AdminValue};
use fogfun_core::compute::ComputeMode;
use fogfun_core::function::{Context, FunctionError, PersistedTable, PersistedValue};
use fogfun_core::journal::{
    GapCause, JournalEntry, JournalEvent, JournalGap, OmittedAddress, RecordedOutcome, SEGMENT_MS,
};
use fogfun_core::limits::{SizeLimits, WorkerLimits};
use fogfun_core::remote::call::{CallAttempt, CallOutcome};
use fogfun_core::value::Value;
use fogfun_core::value::key_group::{Placement, WorkerIndex};
use fogfun_module::{Application, Module};
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;

use super::bench::*;
use crate::replay::{ComparisonSide, Replay, ReplayError, ReplayReport, ReplayShell};
use crate::{NoMonitor, Worker, WorkerConfig};

const COUNT: PersistedValue<i64> = PersistedValue::new("count");
const TABLE: PersistedTable<i64, i64> = PersistedTable::new("table");

fn obey(context: &mut Context<'_>, text: &str) -> Result<(), FunctionError> {
    let own = context.self_address().clone();
    match text.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["after", ms, text] => {
            context.send_after_with_token(Duration::from_millis(ms.parse().unwrap()), own, text, "t")
        }
        ["cancel"] => context.cancel("t"),
        ["tell", id, text] => context.send(address("test/a", id), text),
        ["pass", id, text] => context.send(address("test/b", id), text),
        ["rows", count] => (0..count.parse().unwrap()).try_for_each(|row| TABLE.set(context, &row, row)),
        ["count"] => {
            let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
            context.egress(&OUT, count.to_string())
        }
        ["keep", text] => PersistedValue::<String>::new("text").set(context, text.to_owned()),
        ["say", text] => context.egress(&OUT, text),
        ["fail"] => Err(FunctionError::new("as asked")),
        _ => Ok(()),
    }
}

/// The code that takes the message `old` for `new`.
fn changed(old: &'static str, new: &'static str) -> Module {
    module(move |context, text| obey(context, if text == old { new } else { text }))
}

fn bench() -> Bench {
    Bench::new(1, limits(), module(obey))
}

/// Sends each text to the id `x`, with a second after each.
fn play(bench: &mut Bench, texts: &[&str]) {
    for text in texts {
        bench.send(&address("test/a", "x"), *text);
        bench.settle();
        bench.pass_time(Duration::from_secs(1));
        bench.settle();
    }
    bench.commit();
}

fn recorded(texts: &[&str]) -> Bench {
    let mut bench = bench();
    play(&mut bench, texts);
    bench
}

fn events(bench: &Bench) -> Vec<&'static str> {
    let word = |entry: &JournalEntry| match &entry.event {
        JournalEvent::Baseline(_) => "baseline",
        JournalEvent::Gap(_) => "gap",
        JournalEvent::Call(call) => match call.outcome {
            RecordedOutcome::Applied(_) if call.is_edit.is_some() => "edit",
            RecordedOutcome::Applied(_) if call.is_timer => "timer",
            RecordedOutcome::Applied(_) => "call",
            RecordedOutcome::Failed(_) => "failure",
            RecordedOutcome::GivenUp(_) => "dead letter",
        },
    };
    JournalEntry::decode_all(&bench.journal).unwrap().iter().map(word).collect()
}

/// Collects the new journal.
impl ReplayShell for Vec<u8> {
    fn call(&mut self, _: &CallAttempt, _: u64) -> CallOutcome {
        panic!("all functions are embedded")
    }

    fn record(&mut self, entry: &JournalEntry) {
        entry.append_to(self);
    }
}

/// Replaces the bench's journal by that of the new code.
fn replay_since(since_ms: u64, bench: &mut Bench, code: Module) -> Result<ReplayReport, ReplayError> {
    replay_application(since_ms, bench, linked(code), limits())
}

pub(super) fn replay_application(
    since_ms: u64,
    bench: &mut Bench,
    application: Arc<Application>,
    limits: WorkerLimits,
) -> Result<ReplayReport, ReplayError> {
    let config = WorkerConfig {
        index: WorkerIndex(0),
        placement: Placement::new(1),
        application,
        limits,
        seed: 0,
        suspects: Vec::new(),
        compute: ComputeMode::Leader,
        renames: Vec::new(),
    };
    let new_worker = || Box::new(Worker::new(config.clone(), SimBase::new(&SimDisk::default()), NoMonitor));
    let entries = JournalEntry::decode_all(&std::mem::take(&mut bench.journal)).unwrap();
    let mut replay = Replay::new(since_ms, &new_worker, &mut bench.journal);
    entries.into_iter().try_for_each(|entry| replay.push(entry))?;
    replay.finish(bench.now.as_millis())
}

fn replay(bench: &mut Bench, code: Module) -> ReplayReport {
    replay_since(0, bench, code).unwrap()
}

/// Each different result with its second. The bench begins at 1.
fn differences(report: &ReplayReport) -> Vec<String> {
    let words = report.results.first.iter().map(|it| {
        let sign = if it.side == ComparisonSide::Recorded { '-' } else { '+' };
        let text = it.result.as_ref().map_or_else(Clone::clone, |output| output.value.get().unwrap());
        format!("{sign}{text} at {}{}", it.unix_ms / 1000, if it.is_race { ", a race" } else { "" })
    });
    words.collect()
}

#[test]
fn a_call_is_passed_on_only_when_it_is_committed() {
    let mut bench = bench();
    bench.send(&address("test/a", "x"), "count");
    bench.settle();
    assert_eq!(events(&bench), [""; 0]);
    bench.commit();
    assert_eq!(events(&bench), ["baseline", "call"]);
}

#[test]
fn timers_failures_and_each_segment_are_recorded() {
    let mut bench = Bench::new(1, WorkerLimits { attempts_max: 2, ..limits() }, module(obey));
    play(&mut bench, &["after 500 count", "fail"]);
    bench.pass_time(Duration::from_millis(SEGMENT_MS));
    play(&mut bench, &["count"]);
    assert_eq!(
        events(&bench),
        ["baseline", "call", "timer", "failure", "failure", "dead letter", "baseline", "call"]
    );
    let report = replay(&mut bench, module(obey));
    assert_eq!((report.inputs, report.same_results, report.has_differences()), (3, 3, false));
}

#[test]
fn an_overload_is_a_gap_after_which_the_replay_goes_on() {
    let mut bench = bench();
    for text in [" ".repeat(20_000).as_str(), "count"].repeat(150) {
        bench.send(&address("test/a", "x"), text);
        bench.settle();
    }
    bench.pass_time(Duration::from_secs(5));
    play(&mut bench, &["count"]);
    assert!(events(&bench).ends_with(&["call", "gap", "baseline", "call"]));
    assert!(bench.journal.len() < 2_200_000);
    let report = replay(&mut bench, module(obey));
    assert_eq!((report.gaps.first[0].1.cause, report.has_differences()), (GapCause::Overload, false));
}

#[test]
fn a_call_above_the_default_limits_is_a_gap_of_its_own_id_alone() {
    let limits = WorkerLimits { memory_bytes: 256 << 20, sizes: SizeLimits::HIGHEST, ..limits() };
    let mut bench = Bench::new(1, limits, module(obey));
    let large = " ".repeat(300_000);
    play(&mut bench, &["count", &large, "tell y count", &large]);
    assert_eq!(
        events(&bench),
        ["baseline", "call", "gap", "baseline", "call"],
        "the last two are those of y"
    );
    bench.pass_time(Duration::from_secs(1));
    play(&mut bench, &["count"]);
    assert_eq!(events(&bench)[5..], ["baseline", "call"]);
    let report = replay(&mut bench, module(obey));
    assert_eq!((report.busy.count, report.gaps.count, report.same_results), (1, 0, 3));
    assert!(!report.has_differences());
}

#[test]
fn large_calls_within_the_limits_give_way_before_they_overload_the_journal() {
    let mut bench = Bench::new(
        1,
        WorkerLimits { memory_bytes: 64 << 20, sizes: SizeLimits::DEFAULT, ..limits() },
        module(obey),
    );
    for _ in 0..20 {
        bench.send(&address("test/a", "large"), " ".repeat(250_000));
        bench.send(&address("test/a", "small"), "count");
        bench.settle();
        bench.commit();
    }
    let report = replay(&mut bench, module(obey));
    assert_eq!((report.busy.count, report.gaps.count, report.same_results), (1, 0, 20));
}

#[test]
fn a_changed_state_lasts_through_a_restart_until_the_operator_sets_it() {
    let mut bench = recorded(&["extra", "count"]);
    bench.restart(2);
    play(&mut bench, &["count"]);
    let [function_type, id, name] = ["test/a", "x", "count"].map(str::to_owned);
    let value = AdminValue::read("40", i64::TYPENAME).unwrap();
    bench.ask("x", AdminRequest::StateSet { function_type, id, name, value, expected: None });
    play(&mut bench, &["count"]);
    assert!(events(&bench).ends_with(&["edit", "baseline", "call"]));
    let report = replay(&mut bench, changed("extra", "count"));
    assert_eq!(differences(&report), ["+1 at 1", "-1 at 2", "+2 at 2", "-2 at 3", "+3 at 3"]);
    assert_eq!((report.same_results, report.states.count), (1, 0));
    assert!(!replay(&mut bench, changed("extra", "count")).has_differences(), "the new results are accepted");
}

#[test]
fn an_id_whose_timers_the_operator_has_removed_gets_a_new_baseline() {
    let mut bench = recorded(&["after 3500 say off"]);
    bench.ask("x", AdminRequest::ObjectDelete { function_type: "test/a".to_owned(), id: "x".to_owned() });
    play(&mut bench, &["say on"]);
    assert_eq!(events(&bench), ["baseline", "call", "baseline", "call"]);
}

#[test]
fn the_timers_of_the_new_code_fire_at_their_own_time() {
    let mut bench = recorded(&["after 1000 say off", "", "", ""]);
    let report = replay(&mut bench, changed("after 1000 say off", "after 3500 say off"));
    assert_eq!(differences(&report), ["-off at 2", "+off at 4"]);
}

#[test]
fn a_replay_begins_with_the_states_and_timers_of_its_time() {
    for is_in_base in [false, true] {
        let mut bench = recorded(&["count", "after 3500 count"]);
        if is_in_base {
            bench.fold();
            bench.restart(1);
            bench.journal.clear();
        }
        play(&mut bench, &["count", "cancel", ""]);
        let report = replay_since(4_000, &mut bench, changed("cancel", "")).unwrap();
        assert_eq!(differences(&report), ["+3 at 5"]);
        assert_eq!((report.inputs, report.states.count), (2, 1));
    }
}

#[test]
fn a_timer_that_was_late_is_late_again() {
    let mut bench = recorded(&["after 2000 say alarm"]);
    bench.now += embassy_time::Duration::from_secs(60);
    play(&mut bench, &["cancel"]);
    assert!(!replay(&mut bench, module(obey)).has_differences());
}

#[test]
fn a_message_that_the_new_code_leaves_out_shifts_no_other() {
    let mut bench = bench();
    for (id, text) in [("x", "tell y say 1"), ("x", "tell y say 2"), ("y", ""), ("y", ""), ("y", "")] {
        bench.send(&address("test/a", id), text);
    }
    play(&mut bench, &[""]);
    assert_eq!(differences(&replay(&mut bench, changed("tell y say 1", ""))), ["-1 at 1"]);
}

#[test]
fn a_result_that_moves_to_another_function_is_the_same() {
    for (old, new, expected) in [
        ("say 45", "pass x say 45", [].as_slice()),
        ("pass x say 45", "say 45", &[]),
        ("after 500 say 45", "pass x after 500 say 45", &[]),
        ("say 45", "pass x say 46", &["-45 at 1", "+46 at 1"]),
        ("say 45", "pass x after 1000 say 45", &["-45 at 1", "+45 at 2"]),
    ] {
        let mut bench = recorded(&[old, "say 90", ""]);
        let report = replay(&mut bench, moved(old, new));
        assert_eq!(differences(&report), expected, "{old} became {new}");
    }
}

/// Like [`changed`], but only for records, so that the new code can pass the old message on.
fn moved(old: &'static str, new: &'static str) -> Module {
    module(move |context, text| {
        let is_changed = text == old && context.caller().is_none();
        obey(context, if is_changed { new } else { text })
    })
}

#[test]
fn a_moved_result_is_the_same_even_if_the_recorded_one_was_late() {
    let (old, new) = ("after 2000 pass x say alarm", "pass x after 2000 say alarm");
    let mut bench = recorded(&[old]);
    bench.now += embassy_time::Duration::from_secs(60);
    play(&mut bench, &[""]);
    let report = replay(&mut bench, changed(old, new));
    assert_eq!((report.same_results, report.results.count), (1, 0));
}

#[test]
fn a_new_message_beside_another_senders_is_a_race() {
    let mut bench = bench();
    bench.send(&address("test/a", "w"), "tell y say 1");
    play(&mut bench, &["idle"]);
    let report = replay(&mut bench, changed("idle", "tell y say 2"));
    assert_eq!(differences(&report), ["+2 at 1, a race"]);
    assert_eq!(report.unknown.first, [address("test/a", "y")]);
}

#[test]
fn a_failure_of_the_new_code_is_a_difference_and_stops_nothing() {
    let report = replay(&mut recorded(&["say 1", "say 2"]), changed("say 1", "fail"));
    assert_eq!(differences(&report), ["-1 at 1", "+as asked at 1"]);
    assert_eq!(report.same_results, 1);
}

#[test]
fn an_endless_loop_ends_the_replay() {
    for again in ["tell x go", "after 0 go"] {
        let ended = replay_since(0, &mut recorded(&["go"]), changed("go", again));
        assert!(matches!(ended, Err(ReplayError::Loop { .. })));
    }
}

#[test]
fn an_id_with_a_large_table_is_left_out_and_its_messages_still_arrive() {
    let mut bench = recorded(&["rows 200"]);
    bench.restart(1);
    bench.journal.clear();
    play(&mut bench, &["tell y count"]);
    let report = replay(&mut bench, module(obey));
    assert_eq!((report.calls_left_out, report.same_results, report.has_differences()), (1, 1, false));
}

#[test]
fn json_is_compared_as_values() {
    let said = r#"say {"a":1,"b":[1,2]}"#;
    assert!(!replay(&mut recorded(&[said]), changed(said, r#"say {"b":[1,2],"a":1}"#)).has_differences());
    assert!(replay(&mut recorded(&[said]), changed(said, r#"say {"a":1,"b":[2,1]}"#)).has_differences());
    let large = "say [18446744073709551617]";
    assert!(replay(&mut recorded(&[large]), changed(large, "say [18446744073709551618]")).has_differences());
    assert!(replay(&mut recorded(&["say 1.5"]), changed("say 1.5", "say 1.50")).has_differences());
}

#[test]
fn an_id_that_has_given_way_goes_on_from_its_next_baseline_and_the_others_keep_their_new_states() {
    let mut bench = recorded(&["tell y extra", "count", "after 2500 count"]);
    let kept = bench.journal.len();
    play(&mut bench, &["count", "", ""]);
    bench.journal.truncate(kept);
    let busy = Some(OmittedAddress { address: address("test/a", "x"), is_too_large: None });
    let event = JournalEvent::Gap(JournalGap { until_unix_ms: SEGMENT_MS, cause: GapCause::Overload, busy });
    JournalEntry { runtime_us: 4_000_000, unix_ms: 4_000, event }.append_to(&mut bench.journal);
    bench.pass_time(Duration::from_millis(SEGMENT_MS));
    play(&mut bench, &["count", "tell y count"]);
    let report = replay(&mut bench, changed("extra", "count"));
    assert_eq!(differences(&report), ["+1 at 1", "-1 at 908", "+2 at 908"]);
    assert_eq!((report.busy.count, report.gaps.count, report.same_results), (1, 0, 2));
}

#[test]
fn an_answer_that_must_not_wait_leaves_before_its_commit() {
    let mut bench = bench();
    bench.send(&address("test/a", "x"), "count");
    bench.settle();
    assert_eq!(bench.ask("x", AdminRequest::DeadLetterGroups), None);
    bench.tell(0, crate::io::WorkerInput::AnswerNow { request: bench.requests });
    assert!(bench.answer().is_some());
    bench.commit();
    assert_eq!(bench.answer(), None);
}

#[test]
fn one_moment_in_two_zones_is_the_same_state_but_another_result() {
    let differs = |old, new| replay(&mut recorded(&[old]), changed(old, new)).has_differences();
    assert!(!differs("keep 2026-06-01T10:00:00+00:00", "keep 2026-06-01T12:00:00+02:00"));
    assert!(!differs(
        r#"keep [{"at":"2026-06-01T10:00:00Z"}]"#,
        r#"keep [{"at":"2026-06-01T12:00:00+02:00"}]"#
    ));
    assert!(differs("keep 2026-06-01T10:00:00+00:00", "keep 2026-06-01T10:00:00+02:00"));
    assert!(differs("say 2026-06-01T10:00:00+00:00", "say 2026-06-01T12:00:00+02:00"));
}
