//! A single board whose clients post visits over HTTP, and compare each answer with what they know.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fastrand::Rng;

use super::harm::{Hit, inflict};
use super::{Moment, Outcome, Traffic, campaign, fold, has_ended, stop, try_to_start};
use crate::support::worn::{Files, IDS, Worn, id, is_listed, visits};

/// Each id has this many visits in the base when a case begins.
const FOLDED: u64 = 3;
/// The ids below this one have one more visit in the log.
const IDS_IN_LOG: usize = 60;

#[test]
fn damage_after_a_stop_gives_no_wrong_answer_and_no_unlisted_loss() {
    run(Moment::Stopped, (12, 1));
}

#[test]
fn damage_after_a_kill_under_traffic_gives_no_wrong_answer_and_no_unlisted_loss() {
    run(Moment::Killed, (6, 5));
}

#[test]
fn damage_under_a_running_node_gives_wrong_answers_only_in_groups_that_the_next_check_stops() {
    run(Moment::Running, (6, 5));
}

fn run(moment: Moment, cases: (u64, u64)) {
    let (mut worn, history) = Worn::after(usize::try_from(FOLDED).unwrap());
    worn.node.start();
    worn.visit(0..IDS_IN_LOG, 10);
    worn.node.stop();
    let whole = worn.files();
    campaign(&format!("one board, HTTP, {moment:?}"), cases, |random| {
        worn.put(&whole);
        Some(case(&mut worn, moment, history.clone(), random))
    });
}

fn case(worn: &mut Worn, moment: Moment, mut history: Vec<Files>, random: &mut Rng) -> Outcome {
    let is_damaged = Arc::<AtomicBool>::default();
    let traffic = visitors(worn.port, Arc::clone(&is_damaged), random.fork());
    if moment != Moment::Stopped {
        worn.node.start();
        traffic.go_on(2, &mut worn.node);
        history.push(worn.files());
        assert!(random.bool() || fold(&worn.node), "{}", worn.node.log_tail());
        traffic.go_on(2, &mut worn.node);
    }
    if moment == Moment::Killed {
        std::thread::sleep(Duration::from_micros(random.u64(..20_000)));
        worn.node.kill();
    }
    let hit = inflict(&worn.node.data(), moment, &history, random);
    is_damaged.store(true, Ordering::SeqCst);
    if moment != Moment::Running {
        try_to_start(&mut worn.node);
    }
    let has_lost_epochs =
        !has_ended(&mut worn.node) && worn.command(&["status", "--json"]).1.contains("lost epochs");
    traffic.go_on(2, &mut worn.node);
    if random.bool() && !has_ended(&mut worn.node) {
        fold(&worn.node);
    }
    let visits = traffic.end();
    stop(&mut worn.node);

    let may_be_unnoticed = moment == Moment::Killed && hit == Hit::EndOfLog;
    let mut known = Known::after(&visits, has_lost_epochs || may_be_unnoticed);
    for &number in &known.misled {
        let (code, said) = worn.command(&["state", "get", "visitors/greeter", &id(number), "visits"]);
        let is_in_window = moment == Moment::Running && hit == Hit::Base && code == Some(4);
        assert!(is_in_window, "a wrong answer for id {number}: {said}\n{}", worn.node.log_tail());
    }
    let (code, said) = worn.command(&["doctor", "--accept"]);
    assert_eq!(code, Some(0), "{said}");
    if said.contains("lost epochs") && !has_lost_epochs {
        known.right.iter_mut().for_each(|(least, _)| *least = FOLDED);
    }
    worn.node.start();
    let counts = worn.counts();
    let wrong = known.wrong(&counts).filter(|number| !is_listed(&said, *number));
    assert_eq!(wrong.map(|id| (id, counts[id], known.right[id])).collect::<Vec<_>>(), [], "{said}");
    assert_eq!(worn.node.status().1, Some(0), "{}", worn.node.log_tail());
    worn.node.kill();
    let exact = Known::after(&visits, false);
    let has_lost = !exact.misled.is_empty() || exact.wrong(&counts).next().is_some();
    match Outcome::from_repair(&said) {
        _ if !known.misled.is_empty() => Outcome::InWindow,
        Outcome::Harmless if has_lost => Outcome::EndOfLogUnnoticed,
        outcome => outcome,
    }
}

/// A request that has reached the node.
struct Visit {
    id: usize,
    count: Option<u64>,
    is_after_damage: bool,
}

/// Each round posts one visit for a twelfth of the ids.
fn visitors(port: u16, is_damaged: Arc<AtomicBool>, mut random: Rng) -> Traffic<Vec<Visit>> {
    Traffic::begin(Vec::new(), move |all| {
        let is_after_damage = is_damaged.load(Ordering::SeqCst);
        let ids: Vec<usize> = (random.usize(..12)..IDS).step_by(12).collect();
        let before = all.len();
        let answers = ids.iter().zip(visits(port, &ids, 1));
        all.extend(
            answers.filter_map(|(&id, count)| Some(Visit { id, count: count.ok()?, is_after_damage })),
        );
        // Clients pause, so that the log has room for a node that cannot fold.
        std::thread::sleep(Duration::from_millis(10));
        before < all.len()
    })
}

/// What the clients know.
struct Known {
    /// The least and the greatest count that is right for each id.
    right: Vec<(u64, u64)>,
    /// The ids that have got a wrong answer.
    misled: BTreeSet<usize>,
}

impl Known {
    /// With `is_log_lost`, only the base and the visits after the damage are sure to count.
    fn after(visits: &[Visit], is_log_lost: bool) -> Self {
        let counts = (0..IDS).map(|id| FOLDED + u64::from(id < IDS_IN_LOG));
        let right = counts.map(|count| (if is_log_lost { FOLDED } else { count }, count)).collect();
        let mut known = Self { right, misled: BTreeSet::new() };
        for &Visit { id, count, is_after_damage } in visits {
            let (least, greatest) = known.right[id];
            known.right[id] = match count {
                Some(count) if count <= least || greatest + 1 < count => {
                    known.misled.insert(id);
                    (count, count)
                }
                Some(count) if is_after_damage || !is_log_lost => (count, count),
                // A visit without an answer may have been accepted.
                _ => (least, greatest + 1),
            };
        }
        known
    }

    /// The ids whose stored count is wrong, although all their answers were right.
    fn wrong(&self, counts: &[u64]) -> impl Iterator<Item = usize> {
        let is_right = |id: usize| (self.right[id].0..=self.right[id].1).contains(&counts[id]);
        (0..IDS).filter(move |id| !is_right(*id) && !self.misled.contains(id))
    }
}
