//! A job that goes back, loses its state or skips records after the move (M7, M8).

use super::{Job, Rig, application};
use crate::admin::KAFKA_GAP;
use crate::flink::order;
use crate::kafka::pair::partition_of;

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

pub(super) fn has_gap(rig: &mut Rig) -> bool {
    let sessions = rig.workers().into_iter().flat_map(|worker| worker.sessions);
    sessions.flat_map(|session| session.problems).any(|problem| problem.kind == KAFKA_GAP)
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
    let results = rig.results();
    assert!((0..12).all(|id| results[&id.to_string()].len() <= 5 + 1), "{results:?}");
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
    rig.until(|status| 0 < status.states);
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
