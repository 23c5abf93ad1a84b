//! Decides which results yield while a `rate` cannot send all of them within `giveUpAfter`.
//!
//! A result is *outdated* if its topic has a newer one. During an overload, outdated results yield. The
//! exception is a topic that has been skipped for a whole *round*, which is one turn for each waiting topic.
//!
//! | situation | what leaves |
//! |---|---|
//! | a burst fits | every result, because there is no overload |
//! | a burst does not fit | the newest result of each topic, as early as possible |
//! | the rest of that burst would just fit | only the newest, because a small delay could lose them |
//! | a topic always gets a newer result before its turn | an outdated one, if all the newest still fit |
//! | several such topics compete for the spare turns | a result of the topic that has waited longest |
//! | not even one result of each topic fits | the newest results in their order, until the rest expires |
//!
//! Nothing here is stored. After a restart, the backlog is judged anew.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use embassy_time::{Duration, Instant};

use super::refused_results::TopicHash;

/// An overload begins when a waiting result would expire. It ends when the backlog is empty and a turn is
/// free.
#[derive(Default)]
pub(super) struct RateOverload {
    /// The arrival number of the last result that was seen during the overload. `None` without an overload.
    last_arrival: Option<u64>,
    /// The first turn that no result has taken yet.
    free_turn: Option<Instant>,
    /// When each topic first yielded since its last turn. It holds only the topics of one page.
    skipped_since: BTreeMap<TopicHash, Instant>,
    round: Duration,
}

impl RateOverload {
    /// Begins, continues or ends the overload. `page` is the start of the backlog.
    pub(super) fn observe(&mut self, now: Instant, page: &[WaitingResult], turns: ComingTurns) {
        let has_backlog = page.first().zip(self.last_arrival).is_some_and(|(it, last)| it.arrival <= last);
        let is_busy = self.free_turn.is_some_and(|turn| now <= turn);
        if !has_backlog && !is_busy {
            *self = Self::default();
        }
        if !self.is_active() && turns.suffice_for(page.iter().filter(|result| now < result.deadline)) {
            return;
        }

        let topics: BTreeSet<_> = page.iter().filter_map(|result| result.topic).collect();
        self.skipped_since.retain(|topic, _| topics.contains(topic));
        self.round = Duration::from_ticks(topics.len() as u64 * turns.spacing.as_ticks());
        self.last_arrival = page.last().map(|result| result.arrival);
    }

    /// Whether the first result of the backlog must become a dead letter. `later` is the rest of its page.
    pub(super) fn must_yield(
        &self,
        now: Instant,
        result: &WaitingResult,
        later: &[WaitingResult],
        turns: ComingTurns,
    ) -> bool {
        if result.is_newest || !self.is_active() {
            return false;
        }

        let Some(since) = self.first_skip_of(result) else { return true };
        if now < since + self.round {
            return true;
        }

        // Each topic that has waited longer keeps a spare turn, or the first topics would take them all.
        let mut reserved = BTreeSet::new();
        let preferred = later.iter().filter(|other| {
            let has_waited_longer = self.first_skip_of(other).is_some_and(|skip| skip < since);
            other.is_newest || (has_waited_longer && reserved.insert(other.topic))
        });
        !turns.suffice_for(iter::once(result).chain(preferred))
    }

    pub(super) fn on_yielded(&mut self, now: Instant, result: &WaitingResult) {
        if let Some(topic) = result.topic {
            self.skipped_since.entry(topic).or_insert(now);
        }
    }

    pub(super) fn on_turn_taken(&mut self, result: &WaitingResult, free_turn: Instant) {
        self.free_turn = Some(free_turn);
        if let Some(topic) = result.topic {
            self.skipped_since.remove(&topic);
        }
    }

    fn is_active(&self) -> bool {
        self.last_arrival.is_some()
    }

    fn first_skip_of(&self, result: &WaitingResult) -> Option<Instant> {
        self.skipped_since.get(&result.topic?).copied()
    }
}

pub(super) struct WaitingResult {
    pub(super) arrival: u64,
    /// `None` if the record publishes no value.
    pub(super) topic: Option<TopicHash>,
    pub(super) deadline: Instant,
    /// Whether the page has no later result for the same topic.
    pub(super) is_newest: bool,
}

/// The times at which an egress expects to send its next results.
#[derive(Clone, Copy)]
pub(super) struct ComingTurns {
    pub(super) first: Instant,
    pub(super) spacing: Duration,
}

impl ComingTurns {
    /// Whether each of these results would leave by its deadline.
    fn suffice_for<'a>(self, results: impl Iterator<Item = &'a WaitingResult>) -> bool {
        let mut turn = self.first;
        for result in results {
            if turn > result.deadline {
                return false;
            }
            turn += self.spacing;
        }
        true
    }
}
