//! A job that goes back, loses its state or skips records after the move (M7 to M9).
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use fogfun_core::admin::AlarmKind;
use fogfun_flink::order;
use fogfun_flink::parcel::Parcel;
use fogfun_kafka::pair::partition_of;

use super::{Job, Rig, application};
use crate::tests::flink::job::State;

/// A moved application whose job has answered everything.
fn settled() -> Rig {
    let mut rig = Rig::moved();
    rig.count_all();
    rig.assert_balanced();
    rig.pass(40_000);
    rig
}

/// Starts an empty job on a topic from which Kafka has deleted all that the last job had read.
fn lose_state(rig: &mut Rig) {
    let offsets = rig.job.state.offsets;
    rig.job = Job::new(application(""));
    rig.job.state.offsets = offsets;
}

/// Lets a job from an older checkpoint compute results that are held. Returns the right checkpoint.
fn go_back(rig: &mut Rig) -> (State, u64) {
    let older = rig.job.state.clone();
    rig.pass(40_000);
    let right = (rig.job.state.clone(), rig.job.now_ms);
    rig.job.state = older;
    rig.until(|status| status.has_restarted);
    rig.count_all();
    rig.pass(3_000);
    right
}

fn stop_and_discard(rig: &mut Rig) {
    rig.stops_at = |_| true;
    rig.pass(1_000);
    rig.order(order::DISCARD);
    assert!(rig.until(|status| !status.has_restarted).awaits_start);
    rig.pass(1_000);
}

pub(super) fn has_gap(rig: &mut Rig) -> bool {
    let sessions = rig.workers().into_iter().flat_map(|worker| worker.connectors);
    sessions.flat_map(|session| session.problems).any(|problem| problem.kind == AlarmKind::KafkaGap)
}

#[test]
fn m7_of_an_older_checkpoint_only_the_results_before_the_first_mark_repeat() {
    let mut rig = settled();
    let older = rig.job.state.clone();
    for _ in 0..3 {
        rig.count_all();
        rig.pass(6_000);
    }
    rig.assert_balanced();
    rig.simulation.crash_now();
    rig.job.state = older;
    rig.pass(60_000);
    let status = rig.status();
    assert!(status.has_restarted && !status.has_lost_state, "{status:?}");
    assert!(status.held_since_ms.is_some() && rig.simulation.logged.contains_key("flink-restarted"));
    let results = rig.results();
    assert!((0..12).all(|id| results[&id.to_string()].len() <= 5 + 1), "{results:?}");
}

#[test]
fn m7_of_a_job_without_its_state_only_the_results_before_the_first_mark_pass() {
    let mut rig = settled();
    let before = rig.results();
    rig.stops_at = |_| true;
    for _ in 0..4 {
        rig.count_all();
        rig.pass(6_000);
    }
    lose_state(&mut rig);
    // No hello is answered, as when its partition is the last that the job works off.
    let of_hellos = partition_of(b"hello", 2).unwrap();
    rig.job.state.offsets[of_hellos] = i64::MAX;
    rig.stops_at = |_| false;
    rig.read(1 - of_hellos);
    // Kafka orders only within a partition. Here the node reads the one with the marks first.
    let is_unmarked = |key: &str| partition_of(key.as_bytes(), 2) == Some(of_hellos);
    let (unmarked, marked) = rig.job.commit().into_iter().partition(|(_, key, _)| is_unmarked(key));
    rig.publish(marked, Some(true));
    assert!(rig.until(|status| status.has_restarted).has_lost_state);
    rig.publish(unmarked, Some(true));
    rig.pass(10_000);
    for (id, results) in rig.results() {
        assert!(results.len() <= before[&id].len() + 1, "{id}: {results:?}");
    }
}

#[test]
fn m7_discarded_results_come_once_from_the_right_checkpoint() {
    for has_checkpoint in [true, false] {
        let mut rig = settled();
        let older = rig.job.state.clone();
        rig.pass(40_000);
        let right = (rig.job.state.clone(), rig.job.now_ms);
        if has_checkpoint {
            rig.job.state = older;
        } else {
            lose_state(&mut rig);
        }
        assert_eq!(rig.until(|status| status.has_restarted).has_lost_state, !has_checkpoint);
        rig.count_all();
        rig.pass(10_000);
        rig.stops_at = |_| true;
        rig.pass(1_000);
        rig.order(order::DISCARD);
        rig.until(|status| !status.has_restarted && !status.has_lost_state);
        rig.pass(1_000);
        rig.simulation.crash_now();
        (rig.job.state, rig.job.now_ms) = right;
        rig.stops_at = |_| false;
        rig.assert_balanced();
        assert!(!rig.status().has_restarted && !has_gap(&mut rig));
    }
}

#[test]
fn m9_a_wrong_job_that_goes_on_after_a_discard_is_held_until_the_right_one_starts() {
    let mut rig = settled();
    let right = go_back(&mut rig);
    for _ in 0..2 {
        stop_and_discard(&mut rig);
        rig.simulation.crash_now();
        rig.pass(5_000);
        // The answer to a hello comes before the mark that shows the gap.
        rig.stops_at = |parcel| matches!(parcel, Parcel::States(_));
        rig.pass(2_000);
        rig.stops_at = |_| false;
        assert!(rig.until(|status| status.has_restarted).lacks_discarded);
    }
    stop_and_discard(&mut rig);
    (rig.job.state, rig.job.now_ms) = right;
    rig.stops_at = |_| false;
    rig.assert_balanced();
    rig.pass(40_000);
    let status = rig.status();
    assert!(!status.has_restarted && !status.awaits_start && !has_gap(&mut rig), "{status:?}");
}

#[test]
fn m9_the_operator_can_go_on_without_the_discarded_results() {
    let mut rig = settled();
    go_back(&mut rig);
    stop_and_discard(&mut rig);
    rig.stops_at = |_| false;
    assert!(rig.until(|status| status.has_restarted).lacks_discarded);
    rig.order(order::MOVE_ANYWAY);
    rig.count_all();
    rig.pass(70_000);
    let status = rig.status();
    assert!(!status.has_restarted && !status.lacks_discarded && !has_gap(&mut rig), "{status:?}");
    assert_eq!(rig.results()["0"].len() as i64, rig.counts["0"] - 1);
}

#[test]
fn m9_a_round_of_marks_follows_a_hold_even_without_records() {
    let mut rig = settled();
    let older = rig.job.state.clone();
    rig.pass(40_000);
    rig.job.state = older;
    rig.until(|status| status.has_restarted);
    rig.pass(3_000);
    stop_and_discard(&mut rig);
    rig.stops_at = |_| false;
    assert!(rig.until(|status| status.has_restarted).lacks_discarded);
}

#[test]
fn nothing_is_discarded_unless_results_are_held() {
    let mut rig = settled();
    rig.count_all();
    rig.order(order::DISCARD);
    rig.assert_balanced();
}

#[test]
fn m7_the_guard_is_on_again_after_the_operator_has_agreed() {
    let mut rig = settled();
    for loses_state in [true, false, true] {
        let older = rig.job.state.clone();
        rig.pass(40_000);
        if loses_state {
            lose_state(&mut rig);
        } else {
            rig.job.state = older;
        }
        assert_eq!(rig.until(|status| status.has_restarted).has_lost_state, loses_state);
        rig.order(order::MOVE_ANYWAY);
        rig.pass(70_000);
        let status = rig.status();
        assert!(!status.has_restarted && !status.has_lost_state && !has_gap(&mut rig), "{status:?}");
    }
}

#[test]
fn m7_consent_to_repeats_is_none_to_a_loss_of_state() {
    let mut rig = settled();
    let older = rig.job.state.clone();
    rig.pass(40_000);
    rig.job.state = older;
    assert!(!rig.until(|status| status.has_restarted).has_lost_state);
    lose_state(&mut rig);
    rig.order(order::MOVE_ANYWAY);
    assert!(rig.until(|status| status.has_lost_state).has_restarted);
}

#[test]
fn m7_a_job_that_goes_back_while_the_states_travel_ends_the_move() {
    let mut rig = Rig::calm("");
    rig.stops_at = super::is_state;
    rig.order(order::MOVE);
    rig.until(|status| status.step == "rest");
    let older = rig.job.state.clone();
    rig.until(|status| status.states > 0);
    rig.pass(1_000);
    rig.job.state = older;
    assert!(rig.until(|status| status.is_here()).findings[0].contains("older checkpoint"));
}

#[test]
fn m8_records_that_kafka_deletes_from_a_partition_without_hellos_are_a_gap() {
    let mut rig = settled();
    let trimmed = 1 - partition_of(b"hello", 2).unwrap();
    rig.stops_at = |_| true;
    rig.count_all();
    rig.pass(8_000);
    assert!(!has_gap(&mut rig));
    rig.job.state.offsets[trimmed] = rig.simulation.kafka().topic("home.in")[trimmed].end;
    rig.stops_at = |_| false;
    rig.pass(40_000);
    rig.simulation.crash_now();
    assert!(has_gap(&mut rig) && !rig.status().has_restarted);
}
