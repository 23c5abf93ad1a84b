use std::panic::{AssertUnwindSafe, catch_unwind};

use orders::{Budget, Searched, search};
use world::{Counts, Plan, Plant, Scene, World};

use super::*;
use crate::effort::quick_or_thorough;

mod answers;
mod disk;
mod orders;
mod world;

/// Returns the first failing seed with its error, and the totals of all runs.
fn run(seeds: std::ops::Range<u64>, change: impl Fn(&mut Plan)) -> (Option<(u64, String)>, Counts) {
    let mut all = Counts::default();
    for seed in seeds {
        let mut plan = Plan::from_seed(seed);
        change(&mut plan);
        let world = catch_unwind(AssertUnwindSafe(|| World::new(seed, plan).judge()));
        let wrong = match world {
            Ok(world) => {
                let counts = world.counts;
                all.leads += counts.leads;
                all.crashes += counts.crashes;
                all.published += counts.published;
                all.confirmed += counts.confirmed;
                all.copies += counts.copies;
                all.members += counts.members;
                all.messages += counts.messages;
                world.wrong
            }
            Err(panic) => {
                let text = panic.downcast_ref::<String>().cloned();
                Some(text.or(panic.downcast_ref::<&str>().map(|text| (*text).into())).unwrap_or_default())
            }
        };
        if let Some(wrong) = wrong {
            return (Some((seed, wrong)), all);
        }
    }
    (None, all)
}

#[test]
fn all_logs_are_the_same_whatever_fails() {
    let from = std::env::var("SEED").map_or(0, |seed| seed.parse().unwrap());
    let count = std::env::var("SEEDS").map_or(quick_or_thorough(300, 3_000), |count| count.parse().unwrap());
    let (wrong, seen) = run(from..from + count, |_| {});
    assert_eq!(wrong, None);
    let least = [seen.leads, seen.crashes, seen.published, seen.confirmed, seen.copies, seen.members];
    assert!(count < 100 || least.into_iter().all(|seen| seen > 0), "{seen:?}");
}

#[test]
fn planted_mistakes_are_found() {
    for plant in [
        Plant::AnswersBeforeSync,
        Plant::VoteFreed,
        Plant::MarkWithoutTerm,
        Plant::FoldsUncommitted,
        Plant::CommitsAsFollower,
        Plant::PublishesOwnSync,
        Plant::AnswersAlone,
        Plant::LateYes,
        Plant::ProposesAgain,
        Plant::LyingDisks,
    ] {
        // Few seeds find a freed vote, so its search begins at one that is known to.
        let first = if matches!(plant, Plant::VoteFreed) { 357 } else { 0 };
        let (wrong, _) = run(first..first + 1000, |plan| plan.plant = Some(plant));
        assert!(wrong.is_some(), "{plant:?}");
    }
}

/// Each scene passes, and fails with the planted mistake that it is meant to find.
#[test]
fn a_leader_with_a_majority_stays_and_a_wiped_board_has_no_vote() {
    let play = |scene, plant, seeds| {
        let change = |plan: &mut Plan| {
            plan.boards = 3;
            plan.members = 3;
            plan.reshapes = false;
            plan.scene = Some(scene);
            plan.plant = plant;
        };
        run(0..seeds, change).0
    };
    for (scene, plant) in [
        (Scene::OneWay, Plant::DeposesTheLiving),
        (Scene::LoosePlug, Plant::DeposesTheLiving),
        (Scene::Deaf, Plant::LeadsDeaf),
        (Scene::EmptyDisk, Plant::ForgetsWhatOthersHad),
    ] {
        assert_eq!(play(scene, None, quick_or_thorough(6, 60)), None, "{scene:?}");
        assert!(play(scene, Some(plant), 60).is_some(), "{scene:?}, {plant:?}");
    }
}

/// Explores one election and one entry on three boards, in every order of events. A thorough run adds one
/// power cut.
#[test]
fn in_every_order_there_is_one_leader_and_one_log() {
    let is_searched = |budget, states_min, states_max| {
        let searched = search(budget, states_max);
        let is_right = matches!(searched, Ok(Searched { states, committed: 2.. }) if states_min < states);
        assert!(is_right, "{budget:?}: {searched:?}");
    };
    let (crashes, states_min) = quick_or_thorough((0, 100), (1, 100_000));
    let budget = Budget { elections: 1, entries: 1, crashes, is_hasty: false };
    is_searched(budget, states_min, usize::MAX);
    if std::env::var_os("FOGFUN_NIGHTLY").is_some() {
        let two = Budget { elections: 2, entries: 0, crashes: 0, is_hasty: false };
        is_searched(two, 1_000_000, usize::MAX);
        is_searched(Budget { entries: 1, crashes: 1, ..two }, 1_000_000, 5_000_000);
    }
}

#[test]
fn a_vote_that_leaves_before_the_disk_has_it_elects_two_leaders_in_some_order() {
    let budget = Budget { elections: 2, entries: 0, crashes: 1, is_hasty: true };
    let wrong = search(budget, usize::MAX).unwrap_err();
    assert!(wrong.contains("Election Safety: two leaders in term 2"), "{wrong}");
}

#[test]
fn a_follower_keeps_answering_while_a_large_entry_arrives() {
    let leader = BoardId(2);
    let start = RaftStart {
        id: BoardId(1),
        term_and_vote: TermAndVote::default(),
        folded: FoldedPrefix::default(),
        entries: Vec::new(),
        lost_end: None,
        seed: 0,
    };
    let mut raft = Raft::new(Instant::from_millis(0), start);
    let rpc = Rpc::AppendEntries {
        previous: EntryPosition::default(),
        is_oldest: true,
        committed: 0,
        round: 1,
        runtime_ms: 0,
        had: None,
        entries: Vec::new(),
    };
    raft.handle_input(
        Instant::from_millis(0),
        RaftInput::Message { from: leader, message: RaftMessage { term: 1, rpc } },
    );
    let mut answered = Instant::from_millis(0);
    for now in (0..3_000).step_by(50).map(Instant::from_millis) {
        raft.handle_input(now, RaftInput::Heard { board: leader });
        while let Some(output) = raft.poll_output() {
            if matches!(output, RaftOutput::Event(RaftEvent::Send { .. })) {
                answered = now;
            }
        }
        assert!(now < answered + ELECTION_TIMEOUT, "the leader steps down at {now}");
    }
}
