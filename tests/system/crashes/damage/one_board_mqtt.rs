//! A single board that is killed with MQTT handshakes under way, and whose broker keeps the sessions.

use std::time::Duration;

use fastrand::Rng;
use fogfun::value::key_group::KeyGroup;

use super::books::{Books, results};
use super::harm::{Hit, inflict};
use super::{Moment, Outcome, campaign, has_ended, stop, try_to_start};
use crate::support::node::{Node, WAIT_MAX, example};
use crate::support::wait_until;
use crate::support::worn::{IDS, files_in, is_group_listed, is_listed};

#[test]
fn damage_after_a_kill_under_traffic_gives_no_wrong_result_and_no_unlisted_loss() {
    campaign("one board, MQTT, Killed", (3, 10), case);
}

fn case(random: &mut Rng) -> Option<Outcome> {
    let books = Books::open()?;
    let mut node = Node::new(&example("counting"), &books.module(), &[]);
    let (sent, mut history) = books.wear(std::slice::from_mut(&mut node));
    // A start frees the log, from which a repair could otherwise recover everything.
    node.stop();
    node.start();
    let traffic = sent.go_on(random.fork());
    traffic.go_on(2, &mut node);
    history.push(files_in(&node.data()));
    std::thread::sleep(Duration::from_millis(random.u64(..200)));
    node.kill();
    let hit = inflict(&node.data(), Moment::Killed, &history, random);
    try_to_start(&mut node);
    traffic.go_on(4, &mut node);
    stop(&mut node);
    let before_repair = wrong(&books);

    let output = node.command(&["doctor", "--accept"]);
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{said}");
    node.start();
    let count = books.subscriber.count();
    wait_until("results come again", WAIT_MAX, || {
        assert!(!has_ended(&mut node), "{said}\n{}", node.log_tail());
        count + 10 < books.subscriber.count()
    });
    let mut sent = traffic.end();
    sent.send(0..IDS, 10_000);
    let mut missing = Vec::new();
    let is_complete = |_| {
        std::thread::sleep(Duration::from_millis(100));
        let results = results(&books.subscriber.records());
        missing = (0..IDS).filter(|id| results[*id].last().unwrap().1 != sent.counts[*id]).collect();
        missing.is_empty()
    };
    assert!((0..10 * WAIT_MAX.as_secs()).any(is_complete), "{missing:?}\n{said}\n{}", node.log_tail());
    assert_eq!(node.status().1, Some(0), "{}", node.log_tail());

    let wrong = wrong(&books);
    match Outcome::from_repair(&said) {
        Outcome::EpochsListed => Some(Outcome::EpochsListed),
        Outcome::Harmless if hit == Hit::EndOfLog && !wrong.is_empty() => Some(Outcome::EndOfLogUnnoticed),
        outcome => {
            // A session in a listed group begins anew, without the records that were under way for any id.
            let is_renewed = |name| is_group_listed(&said, KeyGroup::from_id(name).number());
            let is_told = ["counting/in", "counting/out"].into_iter().any(is_renewed)
                || wrong.iter().all(|(id, _)| is_listed(&said, *id));
            assert!(
                before_repair.is_empty() && is_told,
                "{before_repair:?} {wrong:?}\n{said}\n{}",
                node.log_tail()
            );
            Some(outcome)
        }
    }
}

/// The ids whose results so far are not `1 1`, `2 2` and so on, with these results.
fn wrong(books: &Books) -> Vec<(usize, Vec<(u64, u64)>)> {
    let is_right = |results: &[(u64, u64)]| (1..).zip(results).all(|(next, result)| *result == (next, next));
    results(&books.subscriber.records()).into_iter().enumerate().filter(|(_, all)| !is_right(all)).collect()
}
