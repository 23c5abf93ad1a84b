use embassy_time::Duration;

use super::*;

const MEMBER: BoardId = BoardId(1);
const WITNESS: BoardId = BoardId(2);

fn at(seconds: u64) -> Instant {
    Instant::from_secs(seconds)
}

/// Lets `listener` hear `speaker` on a connection that begins at `opened`, and takes 2 ms.
fn hear(listener: &mut TwinDetector, speaker: &TwinDetector, opened: Instant) -> ConnectionDecision {
    let introduction = speaker.introduce(opened + Duration::from_millis(1));
    listener.handle_introduction(opened + Duration::from_millis(2), opened, &introduction)
}

#[test]
fn the_later_of_two_running_twins_yields_whichever_hears_the_other_first() {
    for (original_number, clone_number) in [(7, 8), (8, 7)] {
        let original = || TwinDetector::new(at(0), MEMBER, original_number);
        let clone = || TwinDetector::new(at(10), MEMBER, clone_number);
        assert_eq!(hear(&mut clone(), &original(), at(5_000)), ConnectionDecision::Yield);
        let mut original = original();
        assert_eq!(hear(&mut original, &clone(), at(5_000)), ConnectionDecision::Refuse);
        assert_eq!(hear(&mut clone(), &original, at(5_001)), ConnectionDecision::Yield);
    }
}

#[test]
fn a_process_that_has_yielded_allows_no_link() {
    let mut clone = TwinDetector::new(at(10), MEMBER, 8);
    assert_eq!(hear(&mut clone, &TwinDetector::new(at(0), MEMBER, 7), at(20)), ConnectionDecision::Yield);
    assert_eq!(hear(&mut clone, &TwinDetector::new(at(0), WITNESS, 9), at(21)), ConnectionDecision::NoLink);
    assert!(!clone.allows_link(9));
}

#[test]
fn an_introduction_that_is_read_late_does_not_make_the_original_look_younger() {
    let original = TwinDetector::new(at(0), MEMBER, 7);
    let mut clone = TwinDetector::new(at(10), MEMBER, 8);
    let stale = original.introduce(at(11));
    assert_eq!(clone.handle_introduction(at(60), at(11), &stale), ConnectionDecision::NoLink);
    assert_eq!(hear(&mut clone, &original, at(61)), ConnectionDecision::Yield);
}

#[test]
fn a_witness_shuts_out_the_later_of_twins_that_never_meet() {
    let mut original = TwinDetector::new(at(0), MEMBER, 7);
    let mut clone = TwinDetector::new(at(10), MEMBER, 8);
    let mut witness = TwinDetector::new(at(0), WITNESS, 9);
    assert_eq!(hear(&mut witness, &original, at(1)), ConnectionDecision::Link);
    assert_eq!(hear(&mut witness, &clone, at(11)), ConnectionDecision::Link, "it may be a restart");
    assert_eq!(hear(&mut witness, &original, at(12)), ConnectionDecision::Link);
    assert!(!witness.allows_link(8));
    assert_eq!(hear(&mut witness, &clone, at(13)), ConnectionDecision::Refuse);
    assert_eq!(hear(&mut original, &witness, at(14)), ConnectionDecision::Link);
    assert_eq!(hear(&mut clone, &witness, at(14)), ConnectionDecision::Yield);
}

#[test]
fn a_restart_is_no_twin_although_an_introduction_of_the_old_process_arrives_late() {
    let before = TwinDetector::new(at(0), MEMBER, 7);
    let after = TwinDetector::new(at(10), MEMBER, 8);
    let mut witness = TwinDetector::new(at(0), WITNESS, 9);
    hear(&mut witness, &before, at(1));
    hear(&mut witness, &after, at(11));
    witness.handle_introduction(at(12), at(9), &before.introduce(at(9)));
    assert_eq!(hear(&mut witness, &after, at(13)), ConnectionDecision::Link);
    assert_eq!(witness.introduce(at(14)).shut_out, [0; 0]);
}

#[test]
fn one_of_two_twins_that_started_in_the_same_instant_yields() {
    let mut lower = TwinDetector::new(at(0), MEMBER, 7);
    let mut higher = TwinDetector::new(at(0), MEMBER, 8);
    for second in 0..u64::from(TIES_MAX) {
        assert_eq!(hear(&mut lower, &higher, at(second)), ConnectionDecision::NoLink);
        assert_eq!(hear(&mut higher, &lower, at(second)), ConnectionDecision::NoLink);
    }
    assert_eq!(hear(&mut higher, &lower, at(100)), ConnectionDecision::Refuse);
    assert_eq!(hear(&mut lower, &higher, at(100)), ConnectionDecision::Yield);
}

#[test]
fn a_checking_process_yields_to_a_running_twin_and_to_a_checking_one_with_a_higher_number() {
    let checking = |process| {
        let mut twins = TwinDetector::new(at(0), MEMBER, process);
        twins.begin_check();
        twins
    };
    let mut running = TwinDetector::new(at(1), MEMBER, 1);
    assert_eq!(hear(&mut checking(7), &running, at(2)), ConnectionDecision::Yield);
    assert_eq!(hear(&mut running, &checking(7), at(2)), ConnectionDecision::NoLink);
    assert_eq!(hear(&mut checking(7), &checking(8), at(2)), ConnectionDecision::Yield);
    assert_eq!(hear(&mut checking(8), &checking(7), at(2)), ConnectionDecision::AwaitDecision);
    assert_eq!(
        hear(&mut checking(7), &checking(7), at(2)),
        ConnectionDecision::NoLink,
        "it has dialled itself"
    );
}

#[test]
fn a_board_that_keeps_restarting_takes_bounded_memory() {
    let mut witness = TwinDetector::new(at(0), WITNESS, 0);
    for process in 1..1_000 {
        let restarted = TwinDetector::new(at(process), MEMBER, process);
        assert_eq!(hear(&mut witness, &restarted, at(process)), ConnectionDecision::Link);
    }
    assert_eq!(witness.met.len(), MET_MAX);
}
