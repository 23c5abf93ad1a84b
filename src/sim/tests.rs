mod base_letters;
mod flink;
mod late_cuts;
mod replays;

use fogfun_core::compute::ComputeMode;
use fogfun_core::state::key::KeyKind;
use fogfun_kafka::fake_broker::KafkaMistake;
use fogfun_store::fake::disk::IgnoredSyncs;

use super::hunt::attempt;
use super::simulation::EventCounts;
use super::simulation::planted_mistakes::{ListenerMistake, PlantedMistake};
use super::workload::{SimulationCase, Workload};
use crate::effort::quick_or_thorough;

fn seeds(by_default: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().and_then(|value| value.parse().ok());
    match number("SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("SEEDS").unwrap_or(by_default),
    }
}

/// Asserts that every seed passes, and that the runs included crashes.
fn holds(boards: usize, workload: Workload, seeds: std::ops::Range<u64>) {
    holds_with(ComputeMode::Leader, boards, workload, seeds);
}

fn holds_with(compute: ComputeMode, boards: usize, workload: Workload, seeds: std::ops::Range<u64>) {
    let has_helpers = compute != ComputeMode::Leader;
    let mut wanted: Vec<Wanted> = vec![("a crash", |counts| counts.crashes > 0)];
    if boards > 1 {
        wanted.push(("a comparison of boards", |counts| counts.comparisons > 0));
    }
    if has_helpers {
        wanted.push(("a call of a helper", |counts| counts.helper_calls > 0));
    }
    if has_helpers && boards > 1 {
        wanted.push(("a stale reply", |counts| counts.replies_ignored > 0));
    }
    let runs =
        pass(|seed| SimulationCase { boards, compute, ..SimulationCase::new(workload, seed) }, seeds, wanted);
    assert!(has_helpers || runs.iter().all(|counts| counts.helper_calls == 0), "a helper was called");
}

/// The name of an event without which a test shows nothing, and whether a run has met it.
type Wanted = (&'static str, fn(&EventCounts) -> bool);

/// Asserts that the seeds pass, and that several seeds meet each wanted event between them.
///
/// A quick run takes a tenth of the seeds, and then only as many more as it needs to meet those events.
fn pass(
    case_of: impl Fn(u64) -> SimulationCase,
    seeds: std::ops::Range<u64>,
    mut wanted: Vec<Wanted>,
) -> Vec<EventCounts> {
    let count = seeds.clone().count();
    let is_given = std::env::var_os("SEEDS").is_some();
    let runs_min = if is_given { count } else { quick_or_thorough(count.div_ceil(10), count) };
    let mut runs = Vec::new();
    let mut failed = Vec::new();
    for seed in seeds {
        match attempt(&case_of(seed), None) {
            Ok(passed) => {
                wanted.retain(|(_, is_met)| !is_met(&passed.counts));
                runs.push(passed.counts);
            }
            Err(error) => failed.push(format!("seed {seed}: {error}")),
        }
        if runs.len() >= runs_min && wanted.is_empty() {
            break;
        }
    }
    let first = &failed[..failed.len().min(6)];
    assert!(failed.is_empty(), "{} seeds failed; the first: {first:#?}", failed.len());
    let missed: Vec<&str> = wanted.iter().map(|(name, _)| *name).collect();
    assert!(count == 1 || missed.is_empty(), "no seed met {missed:?}: nothing was shown");
    runs
}

#[test]
fn books_balance_whatever_crashes() {
    holds(1, Workload::Counting, seeds(60));
}

#[test]
fn trees_of_commands_come_to_their_sums_whatever_crashes() {
    holds(1, Workload::Trees, seeds(40));
}

#[test]
fn timers_states_and_backlogs_outgrow_memory_on_one_board() {
    holds(1, Workload::Growth, seeds(20));
}

#[test]
fn timers_states_and_backlogs_outgrow_memory_on_three_boards() {
    holds(3, Workload::Growth, seeds(8));
}

#[test]
fn bursts_for_more_ids_than_fit_in_memory_end_whatever_crashes() {
    holds(1, Workload::Bursts, seeds(20));
    holds(3, Workload::Bursts, seeds(8));
}

#[test]
fn outputs_keep_the_order_of_their_calls_whatever_crashes() {
    let wanted: Vec<Wanted> = vec![
        ("a crash", |counts| counts.crashes > 0),
        ("an expired result", |counts| counts.results_expired > 0),
        ("a result in flight in a lost session", |counts| counts.results_repeated > 0),
    ];
    pass(|seed| SimulationCase::new(Workload::Order, seed), seeds(40), wanted);
    holds(3, Workload::Order, seeds(6));
}

#[test]
fn several_boards_are_one_whatever_fails() {
    holds(3, Workload::Counting, seeds(60));
    holds(3, Workload::Trees, seeds(40));
    holds(5, Workload::Counting, seeds(10));
}

#[test]
fn helpers_on_all_boards_count_once_whatever_fails() {
    holds_with(ComputeMode::All, 3, Workload::Counting, seeds(30));
    holds_with(ComputeMode::All, 3, Workload::Trees, seeds(20));
    holds_with(ComputeMode::All, 5, Workload::Counting, seeds(10));
    holds_with(ComputeMode::Auto, 3, Workload::Trees, seeds(20));
}

#[test]
fn helpers_on_one_board_count_once_whatever_fails() {
    holds_with(ComputeMode::All, 1, Workload::Counting, seeds(30));
    holds_with(ComputeMode::All, 1, Workload::Growth, seeds(10));
    holds_with(ComputeMode::Auto, 1, Workload::Trees, seeds(20));
}

#[test]
fn the_same_seed_is_the_same_run() {
    for workload in Workload::ALL {
        for boards in [1, 3] {
            let run = || SimulationCase { boards, ..SimulationCase::new(workload, 4) }.run().unwrap();
            assert_eq!(run(), run());
        }
    }
}

/// Asserts that at least one seed detects the planted mistake.
fn found(mistake: PlantedMistake) {
    find_failing(|seed| SimulationCase::planted(seed, mistake), ANY_SYMPTOM);
}

/// Asserts that a case fails with `symptom` because of its planted mistake, and passes without it.
fn found_and_passes_without(case_of: impl Fn(u64) -> SimulationCase, symptom: &str) {
    let case = find_failing(case_of, symptom);
    let mistake = case.mistake;
    assert_eq!(
        SimulationCase { mistake: PlantedMistake::None, ..case }.run().err(),
        None,
        "without {mistake:?}"
    );
}

/// Returns the case of a seed whose run fails with an error that contains `symptom`.
fn find_failing(case_of: impl Fn(u64) -> SimulationCase, symptom: &str) -> SimulationCase {
    let mistake = case_of(0).mistake;
    let likely = LIKELY_SEEDS.iter().filter(|(known, _)| *known == mistake).map(|(_, seed)| *seed);
    let mut other_error = None;
    for case in likely.chain(0..MISTAKE_SEEDS).map(case_of) {
        match attempt(&case, None) {
            Err(error) if error.to_string().contains(symptom) => {
                println!("{mistake:?} is found with seed {}", case.seed);
                return case;
            }
            Err(error) => other_error = Some(error.to_string()),
            Ok(_) => {}
        }
    }
    panic!("{mistake:?} is found in none of {MISTAKE_SEEDS} seeds; another error: {other_error:?}");
}

const MISTAKE_SEEDS: u64 = 200;
const ANY_SYMPTOM: &str = "";

/// The seeds to try first for mistakes that few seeds find quickly. An outdated entry only makes its test
/// slow, and `tests/run-slow NAME -- --nocapture` prints the new seed.
const LIKELY_SEEDS: &[(PlantedMistake, u64)] = &[
    (PlantedMistake::ConnectsLate, 39),
    (PlantedMistake::Defers(KeyKind::Retained), 8),
    (PlantedMistake::FiresBeforeRecords, 7),
    (PlantedMistake::HearsOldSession, 49),
    (PlantedMistake::HidesLosses, 44),
    (PlantedMistake::Kafka(KafkaMistake::SendsAsFollower), 57),
    (PlantedMistake::LateYes, 28),
    (PlantedMistake::Listener(ListenerMistake::AnswersFromOldSession), 14),
    (PlantedMistake::Listener(ListenerMistake::PublishesUncommitted), 32),
    (PlantedMistake::PositionWithoutTerm, 4),
    (PlantedMistake::OperatesAfterUnknown, 19),
    (PlantedMistake::SortsOwnTimersOnly, 11),
    (PlantedMistake::TrustsSilentReplica, 30),
    (PlantedMistake::VoteFreed, 6),
];

// Two tests, so that two cores share the longest of the library's tests.
#[test]
fn without_a_mistake_the_first_seeds_pass() {
    pass_without_mistake(quick_or_thorough(0..1, 0..10));
}

#[test]
fn without_a_mistake_the_next_seeds_pass() {
    pass_without_mistake(quick_or_thorough(10..11, 10..20));
}

fn pass_without_mistake(seeds: std::ops::Range<u64>) {
    let scenes = [
        PlantedMistake::None,
        PlantedMistake::GuardOutlives,
        PlantedMistake::SharesNoMemory,
        PlantedMistake::HearsOldSession,
        PlantedMistake::TrustsSession,
        PlantedMistake::TrustsFormer,
        PlantedMistake::ResendsWithDup,
        PlantedMistake::HidesLosses,
        PlantedMistake::IgnoresFullLog,
        PlantedMistake::AnswersPostsEarly,
        PlantedMistake::RepeatsSlowBatch,
        PlantedMistake::Forgets(KeyKind::Dropped),
        PlantedMistake::AnswersAlone,
        PlantedMistake::ConnectsLate,
        PlantedMistake::OperatesAfterUnknown,
        PlantedMistake::CopyBehindFold,
        PlantedMistake::IdsAgain,
        PlantedMistake::ServesWithoutBroker,
        PlantedMistake::ServesWithoutFunctions,
        PlantedMistake::TakesLateReply,
    ];
    for (seed, scene) in seeds.flat_map(|seed| scenes.map(|scene| (seed, scene))) {
        let case = SimulationCase { mistake: PlantedMistake::None, ..SimulationCase::planted(seed, scene) };
        let run = case.run();
        assert!(run.is_ok(), "seed {seed} as for {scene:?}: {:?}", run.err());
    }
}

#[test]
fn an_answer_before_the_sync_is_found() {
    found(PlantedMistake::AnswersBeforeSync);
}

#[test]
fn an_answer_over_http_before_its_time_is_found() {
    found(PlantedMistake::AnswersPostsEarly);
}

#[test]
fn a_slow_batch_that_is_never_halved_is_found() {
    found(PlantedMistake::RepeatsSlowBatch);
}

#[test]
fn a_record_believed_before_its_sync_is_found() {
    found(PlantedMistake::TellsRecordsBeforeSync);
}

#[test]
fn a_packet_id_freed_early_is_found() {
    found(PlantedMistake::FreesPacketId);
}

#[test]
fn a_session_outside_the_cut_is_found() {
    found(PlantedMistake::Defers(KeyKind::Accepted));
    found(PlantedMistake::Defers(KeyKind::Outbox));
}

#[test]
fn a_frame_torn_between_workers_is_found() {
    found(PlantedMistake::TearsFrame);
}

#[test]
fn a_barrier_that_overtakes_messages_is_found() {
    found(PlantedMistake::BarrierOvertakes);
}

#[test]
fn messages_that_overtake_a_barrier_are_found() {
    found(PlantedMistake::BarrierLags);
}

#[test]
fn forgetting_what_came_between_cut_and_barrier_is_found() {
    found(PlantedMistake::ForgetsLate);
}

#[test]
fn messages_out_of_order_are_found() {
    found(PlantedMistake::ReversesBatch);
}

#[test]
fn messages_for_another_worker_are_found() {
    found(PlantedMistake::Misroutes);
}

#[test]
fn queues_that_wait_for_each_other_are_found() {
    found(PlantedMistake::CreditWaits);
}

#[test]
fn a_guard_that_outlives_its_handshake_is_found() {
    found(PlantedMistake::GuardOutlives);
}

#[test]
fn an_acknowledgement_from_an_older_session_is_found() {
    found(PlantedMistake::HearsOldSession);
}

#[test]
fn a_subscription_that_a_broker_forgot_and_the_session_believes_in_is_found() {
    found(PlantedMistake::TrustsSession);
}

#[test]
fn a_session_that_outlives_its_name_is_found() {
    found(PlantedMistake::TrustsFormer);
}

#[test]
fn a_resend_with_dup_to_a_broker_that_believes_it_is_found() {
    found(PlantedMistake::ResendsWithDup);
}

#[test]
fn a_record_that_the_broker_has_and_the_node_gives_up_is_found() {
    found(PlantedMistake::InUseIsRefusal);
}

#[test]
fn an_account_beyond_its_share_is_found() {
    found(PlantedMistake::SharesNoMemory);
}

#[test]
fn a_log_that_grows_beyond_its_bound_is_found() {
    found(PlantedMistake::IgnoresFullLog);
}

#[test]
fn a_loss_that_the_log_hides_is_found() {
    found(PlantedMistake::HidesLosses);
}

#[test]
fn what_only_the_leaders_disk_has_is_found_to_leave() {
    found(PlantedMistake::PublishesOwnSync);
}

#[test]
fn a_member_that_speaks_before_its_disk_has_it_is_found() {
    found(PlantedMistake::SaysBeforeSync);
}

#[test]
fn a_board_that_publishes_when_it_leads_no_more_is_found() {
    found(PlantedMistake::CommitsAsFollower);
}

#[test]
fn a_fold_of_what_is_not_committed_is_found() {
    found(PlantedMistake::FoldsUncommitted);
}

#[test]
fn a_fold_that_ends_before_its_workers_began_is_found() {
    found(PlantedMistake::FoldsBelowStart);
}

#[test]
fn a_board_that_connects_and_leads_no_more_is_found() {
    found(PlantedMistake::ConnectsLate);
}

#[test]
fn a_leader_whose_clock_is_behind_is_found() {
    found(PlantedMistake::ForgetsTime);
}

#[test]
fn no_duration_ends_early_whenever_the_clock_is_synchronised() {
    holds(1, Workload::Timers, seeds(20));
    holds(3, Workload::Timers, seeds(6));
}

#[test]
fn a_late_synchronisation_that_ages_fresh_data_is_found() {
    found(PlantedMistake::AgesFreshData);
}

#[test]
fn no_cancelled_timer_fires_in_a_helper() {
    holds_with(ComputeMode::All, 1, Workload::Timers, seeds(4));
}

#[test]
fn a_cancelled_timer_that_fires_after_a_crash_is_found() {
    found_and_passes_without(
        |seed| SimulationCase::planted(seed, PlantedMistake::ForgetsCancellation),
        "was cancelled",
    );
}

#[test]
fn a_reply_that_leaves_without_being_stored_is_found() {
    found_and_passes_without(
        |seed| SimulationCase::planted(seed, PlantedMistake::ForgetsReplies),
        "but not stored",
    );
}

#[test]
fn a_window_that_is_handled_again_after_a_crash_is_found() {
    found_and_passes_without(
        |seed| SimulationCase::planted(seed, PlantedMistake::ForgetsTombstone),
        "closed window",
    );
}

#[test]
fn each_tick_counts_once_on_one_board_and_on_three() {
    holds(1, Workload::Schedules, seeds(20));
    holds(3, Workload::Schedules, seeds(8));
}

#[test]
fn ticks_that_repeat_come_early_or_miss_an_id_are_found() {
    [
        PlantedMistake::NotesTickLate,
        PlantedMistake::ForgetsTicks,
        PlantedMistake::TrustsGuess,
        PlantedMistake::ShortensPage,
    ]
    .into_iter()
    .for_each(found);
}

#[test]
fn a_lower_limit_on_sizes_loses_nothing_and_holds_up_only_large_ids() {
    holds(1, Workload::Sizes, seeds(20));
    holds(3, Workload::Sizes, seeds(6));
    holds_with(ComputeMode::All, 1, Workload::Sizes, seeds(6));
}

#[test]
fn a_downtime_raises_no_false_alarm_and_keeps_the_order_of_timers_and_ticks() {
    holds(1, Workload::Downtime, seeds(20));
    holds(3, Workload::Downtime, seeds(5));
}

#[test]
fn a_live_timer_that_is_held_is_found_by_a_seed_that_passes_without() {
    found_and_passes_without(
        |seed| SimulationCase::planted(seed, PlantedMistake::HoldsLiveTimers),
        "stays open",
    );
}

#[test]
fn timers_that_overtake_records_or_ticks_are_found_by_a_seed_that_passes_without() {
    for (mistake, symptom) in [
        (PlantedMistake::FiresBeforeRecords, "raises its alarm"),
        (PlantedMistake::SortsOwnTimersOnly, "arrives after an event"),
    ] {
        found_and_passes_without(|seed| SimulationCase::planted(seed, mistake), symptom);
    }
}

#[test]
fn a_damaged_base_gives_no_wrong_result_and_costs_a_cluster_nothing() {
    holds_showing(1, Workload::Damage, seeds(30), |counts| counts.groups_damaged > 0);
    holds_showing(3, Workload::Damage, seeds(12), |counts| counts.groups_damaged > 0 && counts.copies > 0);
}

#[test]
fn messages_that_hang_a_program_leave_it_to_the_others() {
    holds_showing(1, Workload::Hangs, seeds(20), |counts| counts.programs_replaced > 0);
    holds_showing(3, Workload::Hangs, seeds(4), |counts| counts.programs_replaced > 0);
}

#[test]
fn sick_processes_and_replicas_cost_no_good_message_and_stop_no_healthy_id() {
    holds_showing(1, Workload::Programs, seeds(100), |counts| counts.sicknesses > 0);
    holds_showing(3, Workload::Programs, seeds(20), |counts| counts.sicknesses > 0);
}

/// Asserts that every seed passes, and that one of several seeds meets the fault in question.
fn holds_showing(
    boards: usize,
    workload: Workload,
    seeds: std::ops::Range<u64>,
    shows: fn(&EventCounts) -> bool,
) {
    pass(
        |seed| SimulationCase { boards, ..SimulationCase::new(workload, seed) },
        seeds,
        vec![("the fault", shows)],
    );
}

#[test]
fn kafka_gets_each_result_once_whatever_fails() {
    holds(1, Workload::Kafka, seeds(40));
    holds(3, Workload::Kafka, seeds(12));
}

#[test]
fn each_broken_rule_for_kafka_is_found_by_a_seed_that_passes_without() {
    for (_, mistake) in PlantedMistake::NAMED.into_iter().filter(|(name, _)| name.starts_with("kafka-")) {
        found_and_passes_without(|seed| SimulationCase::planted(seed, mistake), ANY_SYMPTOM);
    }
}

#[test]
fn a_server_that_honours_the_key_gets_each_result_once_whatever_fails() {
    holds(1, Workload::Http, seeds(40));
    holds(3, Workload::Http, seeds(12));
}

#[test]
fn each_broken_rule_of_the_http_egress_is_found_by_a_seed_that_passes_without() {
    for (_, mistake) in PlantedMistake::NAMED.into_iter().filter(|(name, _)| name.starts_with("http-")) {
        found_and_passes_without(|seed| SimulationCase::planted(seed, mistake), " of id ");
    }
}

#[test]
fn a_table_with_a_unique_key_gets_each_result_once_whatever_fails() {
    holds(1, Workload::Database, seeds(40));
    holds(3, Workload::Database, seeds(12));
}

#[test]
fn a_slow_peer_of_any_kind_stops_no_other_object() {
    holds(1, Workload::SlowPeers, seeds(80));
    holds(3, Workload::SlowPeers, seeds(40));
}

#[test]
fn each_broken_rule_of_an_output_to_a_function_is_found_by_a_seed_that_passes_without() {
    for (_, mistake) in PlantedMistake::NAMED.into_iter().filter(|(name, _)| name.starts_with("database-")) {
        found_and_passes_without(|seed| SimulationCase::planted(seed, mistake), "the rows of id ");
    }
}

#[test]
fn each_question_has_one_true_answer_whatever_fails() {
    holds(1, Workload::Questions, seeds(40));
    holds(3, Workload::Questions, seeds(12));
}

#[test]
fn each_session_that_ends_has_its_own_bill_whatever_fails() {
    holds(1, Workload::Sessions, seeds(40));
    holds(3, Workload::Sessions, seeds(12));
}

#[test]
fn each_list_has_what_was_confirmed_before_it_whatever_fails() {
    holds(1, Workload::Lists, seeds(20));
    holds(3, Workload::Lists, seeds(12));
}

#[test]
fn each_question_to_a_function_has_one_true_answer_whatever_fails() {
    holds(1, Workload::AskedFunctions, seeds(40));
    holds(3, Workload::AskedFunctions, seeds(12));
}

#[test]
fn a_second_answer_to_a_question_is_found_by_a_seed_that_passes_without() {
    found_and_passes_without(
        |seed| SimulationCase::planted(seed, PlantedMistake::DeletesQuestionLate),
        "\", \"",
    );
}

#[test]
fn a_rejected_question_that_the_server_has_taken_is_found_by_a_seed_that_passes_without() {
    let symptom = "[\"rejected\"], and was taken 1 times";
    found_and_passes_without(
        |seed| SimulationCase::planted(seed, PlantedMistake::CallsSilenceRejected),
        symptom,
    );
}

#[test]
fn a_read_without_a_check_is_found() {
    found(PlantedMistake::TrustsBase);
}

#[test]
fn damage_that_is_never_repaired_is_found() {
    found(PlantedMistake::HidesDamage);
}

#[test]
fn a_hang_that_is_not_ended_or_not_blamed_is_found() {
    found(PlantedMistake::KeepsHungProgram);
    found(PlantedMistake::BlamesNoMessage);
}

#[test]
fn a_good_message_that_is_blamed_for_an_end_is_found_by_a_seed_that_passes_without() {
    let symptom = "a harmless message is a dead letter";
    found_and_passes_without(|seed| SimulationCase::planted(seed, PlantedMistake::BlamesBystanders), symptom);
}

#[test]
fn an_id_that_waits_for_a_silent_replica_is_found_by_a_seed_that_passes_without() {
    let symptom = "a healthy id was not served";
    found_and_passes_without(
        |seed| SimulationCase::planted(seed, PlantedMistake::TrustsSilentReplica),
        symptom,
    );
}

#[test]
fn a_board_that_serves_without_its_functions_is_found() {
    found(PlantedMistake::ServesWithoutFunctions);
}

#[test]
fn a_position_without_its_term_is_found() {
    found(PlantedMistake::PositionWithoutTerm);
}

#[test]
fn a_member_that_votes_with_a_shortened_log_is_found() {
    found(PlantedMistake::ForgetsLogEnd);
}

#[test]
fn a_vote_that_a_fold_frees_is_found() {
    found(PlantedMistake::VoteFreed);
}

#[test]
fn an_old_yes_that_counts_for_a_new_question_is_found() {
    found(PlantedMistake::LateYes);
}

#[test]
fn an_answer_of_a_board_that_leads_no_more_is_found() {
    found(PlantedMistake::AnswersAlone);
}

#[test]
fn an_acknowledgement_that_only_the_leaders_disk_has_is_found() {
    found(PlantedMistake::AcksAlone);
}

#[test]
fn an_operation_that_begins_when_another_board_has_told_its_end_is_found() {
    found(PlantedMistake::OperatesAfterUnknown);
}

/// Only the comparison of bases finds these mistakes before a board with wrong data becomes leader.
#[test]
fn boards_that_hold_different_things_are_found_when_they_compare() {
    for mistake in [PlantedMistake::PassesCheckpoint, PlantedMistake::ChangesBase] {
        find_failing(|seed| SimulationCase::planted(seed, mistake), "hold different things at checkpoint");
    }
}

#[test]
fn half_a_copy_of_a_base_is_found() {
    found(PlantedMistake::HalfACopy);
}

#[test]
fn a_copy_that_lacks_what_was_folded_meanwhile_is_found() {
    found(PlantedMistake::CopyBehindFold);
}

#[test]
fn a_board_that_serves_without_a_broker_is_found() {
    found(PlantedMistake::ServesWithoutBroker);
}

#[test]
fn a_reply_of_an_older_term_is_found() {
    found(PlantedMistake::TakesOlderTerm);
}

#[test]
fn a_reply_of_another_module_is_found() {
    found(PlantedMistake::TakesOtherModule);
}

#[test]
fn a_reply_that_is_applied_twice_is_found() {
    found(PlantedMistake::TakesReplyTwice);
}

#[test]
fn a_reply_to_a_call_that_went_to_another_board_is_found() {
    found(PlantedMistake::TakesLateReply);
}

#[test]
fn lost_boards_that_serve_again_are_found() {
    found(PlantedMistake::RecoveredAndBack);
}

#[test]
fn boards_that_serve_and_are_given_up_by_mistake_are_found() {
    found(PlantedMistake::MistakeWins);
}

#[test]
fn a_clone_that_is_missed_after_its_start_is_found() {
    let case = |seed| SimulationCase::planted(seed, PlantedMistake::SeeksTwinOnlyAtStart);
    find_failing(case, "with one identity");
    for seed in seeds(quick_or_thorough(1, 10)) {
        assert_eq!(
            SimulationCase { mistake: PlantedMistake::None, ..case(seed) }.run().err(),
            None,
            "seed {seed}"
        );
    }
}

#[test]
fn a_restored_board_that_never_serves_is_found() {
    found(PlantedMistake::WaitsForEver);
}

#[test]
fn message_ids_that_consumers_have_seen_are_found() {
    let case_of = |seed| SimulationCase::planted(seed, PlantedMistake::IdsAgain);
    found_and_passes_without(case_of, "has the message id");
}

#[test]
fn whatever_a_frame_forgets_is_found() {
    for kind in [
        KeyKind::State,
        KeyKind::Mailbox,
        KeyKind::Unsent,
        KeyKind::Delayed,
        KeyKind::Counter,
        KeyKind::Accepted,
        KeyKind::Outbox,
        KeyKind::Dropped,
    ] {
        found(PlantedMistake::Forgets(kind));
    }
}

#[test]
fn whatever_a_frame_does_not_delete_is_found() {
    for kind in [KeyKind::Mailbox, KeyKind::Unsent, KeyKind::Delayed] {
        found(PlantedMistake::Keeps(kind));
    }
}

#[test]
fn an_operation_that_a_frame_forgets_or_does_not_delete_is_found() {
    for mistake in
        [PlantedMistake::Forgets(KeyKind::AsyncOperation), PlantedMistake::Keeps(KeyKind::AsyncOperation)]
    {
        find_failing(
            |seed| SimulationCase { mistake, ..SimulationCase::new(Workload::Trees, seed) },
            ANY_SYMPTOM,
        );
    }
}

#[test]
fn removing_any_sync_is_found() {
    let syncs = [
        IgnoredSyncs::Always,
        IgnoredSyncs::Of("log-"),
        IgnoredSyncs::Of("spare-"),
        IgnoredSyncs::OfDirectory,
    ];
    for lie in syncs {
        found(PlantedMistake::Skips(lie));
    }
}

#[test]
fn a_start_that_trusts_unsynced_data_is_found() {
    found(PlantedMistake::StartTrusts);
}

#[test]
fn what_the_listener_acknowledges_counts_whatever_fails() {
    holds(1, Workload::Listener, seeds(40));
    holds(3, Workload::Listener, seeds(12));
}

#[test]
fn each_mistake_of_the_listener_is_found_by_its_checker() {
    for (name, symptom) in [
        ("acknowledges-at-reading", "in the state: record"),
        ("reverses-answers", "acknowledged out of order"),
        ("publishes-uncommitted", "is not committed"),
        ("ignores-full-socket", "holds too many bytes"),
        ("admits-outdated", "counts twice"),
        ("forgets-session", "session is lost"),
        ("forgets-subscription", "witness"),
        ("forgets-handshake", "counts twice"),
        ("forgets-queue", "witness"),
        ("commits-record-before-copies", "witness"),
        ("forgets-retained", "the last value"),
        ("sends-old-value-last", "an older value"),
    ] {
        finds_in_listener(name, 1, symptom);
    }
}

#[test]
fn each_mistake_of_the_listener_on_three_boards_is_found_by_its_checker() {
    finds_in_listener("answers-from-old-session", 3, "a deposed leader admits");
    finds_in_listener("serves-without-majority", 3, "is not answered");
    finds_in_listener("forgets-handshake", 3, "counts twice");
    finds_in_listener("admits-outdated", 3, "counts twice");
}

#[test]
fn lamps_get_the_commands_of_a_restart_or_a_takeover_once() {
    holds(1, Workload::Lamps, seeds(16));
    holds(3, Workload::Lamps, seeds(6));
}

#[test]
fn lamps_show_each_mistake_of_the_roster() {
    for boards in [1, 3] {
        finds_in_listener("forgets-roster", boards, "plain misses a command");
        finds_in_listener("keeps-roster", boards, "old commands");
    }
}

/// Finds a seed in which the mistake has this symptom, and which passes without the mistake.
fn finds_in_listener(name: &str, boards: usize, symptom: &str) {
    let mistake = PlantedMistake::named(&format!("listener-{name}")).unwrap();
    found_and_passes_without(
        |seed| SimulationCase { boards, ..SimulationCase::planted(seed, mistake) },
        symptom,
    );
}
