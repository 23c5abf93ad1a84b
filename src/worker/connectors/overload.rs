//! Decides which results yield while a `rate` cannot send all of them within `giveUpAfter`.
//!
//! A result is *outdated* if its topic has a newer one, and only an outdated result yields. If some waiting
//! results cannot leave in time, as many of the first ones must yield, so they compete for the next turn.
//! The topic that has waited longest gets that turn. Without this memory, topics that send in a fixed order
//! would lose the same competitions each time.
//!
//! | situation | what leaves |
//! |---|---|
//! | a burst or a backlog fits | every result |
//! | a burst does not fit | as many results as fit, and among them the newest of each topic |
//! | an outage was a little longer than the limit | all but the oldest results |
//! | the overload lasts | a result at each turn, with the topics taking turns |
//! | not even one result of each topic fits | the newest results in their order, until the rest expires |
//!
//! A result yields only if it or a later one would otherwise be lost, so yielding never wastes a turn.
//!
//! Nothing here is stored. After a restart, a result of the backlog is known only once a page contains it.

use std::collections::BTreeMap;
use std::iter;

use embassy_time::{Duration, Instant};

use super::refused_results::TopicHash;

/// The topics that have results in one egress's backlog.
#[derive(Default)]
pub(super) struct WaitingTopics {
    topics: BTreeMap<TopicHash, WaitingTopic>,
    /// The newest result of each topic when the last page was read, in the order of the backlog.
    newest_results: Vec<WaitingResult>,
    /// Counts the turns that the backlog's results have taken.
    turns_taken: u64,
}

struct WaitingTopic {
    newest: WaitingResult,
    /// The value of `turns_taken` after the topic's last turn, or when it began to wait.
    waits_since: u64,
}

impl WaitingTopics {
    /// Notes a result at the end of the backlog, which no page may reach for a long time.
    pub(super) fn on_stored(&mut self, result: WaitingResult) {
        let is_known = result.topic.is_some_and(|topic| self.topics.contains_key(&topic));
        if is_known || self.topics.len() < TOPICS_MAX {
            self.note(result);
        }
    }

    /// Notes the start of the backlog. Call it before `must_yield` judges the results of that page.
    pub(super) fn on_page_read(&mut self, page: &[WaitingResult]) {
        let Some(first) = page.first() else { return };
        for result in page {
            self.note(*result);
        }
        self.topics.retain(|_, topic| topic.newest.arrival >= first.arrival);

        self.newest_results = self.topics.values().map(|topic| topic.newest).collect();
        self.newest_results.sort_unstable_by_key(|result| result.arrival);
    }

    /// Whether the first result of the backlog must become a dead letter. `later` is the rest of its page.
    pub(super) fn must_yield(
        &self,
        first: &WaitingResult,
        later: &[WaitingResult],
        turns: ComingTurns,
    ) -> bool {
        let Some(topic) = self.topic_of(first) else { return false };
        if topic.newest.arrival == first.arrival {
            return false;
        }

        // On a tie the later result wins, because it is more recent.
        let excess = turns.count_late(iter::once(first).chain(later));
        let mut rivals = later.iter().take(excess).filter_map(|result| self.topic_of(result));
        if rivals.any(|rival| rival.waits_since <= topic.waits_since) {
            return true;
        }

        // Whatever its topic has waited, an outdated result takes no turn that a newest one needs.
        let newest = self.newest_results.iter().filter(|result| result.arrival > first.arrival);
        turns.count_late(iter::once(first).chain(newest)) > 0
    }

    pub(super) fn on_turn_taken(&mut self, result: &WaitingResult) {
        self.turns_taken += 1;
        if let Some(topic) = result.topic.and_then(|topic| self.topics.get_mut(&topic)) {
            topic.waits_since = self.turns_taken;
        }
    }

    fn note(&mut self, result: WaitingResult) {
        let Some(hash) = result.topic else { return };
        let new_topic = WaitingTopic { newest: result, waits_since: self.turns_taken };
        let topic = self.topics.entry(hash).or_insert(new_topic);
        if result.arrival >= topic.newest.arrival {
            topic.newest = result;
        }
    }

    fn topic_of(&self, result: &WaitingResult) -> Option<&WaitingTopic> {
        self.topics.get(&result.topic?)
    }
}

#[derive(Clone, Copy)]
pub(super) struct WaitingResult {
    pub(super) arrival: u64,
    /// `None` if the record publishes no value.
    pub(super) topic: Option<TopicHash>,
    pub(super) deadline: Instant,
}

/// The times at which an egress expects to send its next results.
#[derive(Clone, Copy)]
pub(super) struct ComingTurns {
    pub(super) first: Instant,
    pub(super) spacing: Duration,
}

impl ComingTurns {
    /// Counts the results that would get no turn by their deadline, if these results took turns in order.
    fn count_late<'a>(self, results: impl Iterator<Item = &'a WaitingResult>) -> usize {
        let mut turn = self.first;
        let mut late = 0;
        for result in results {
            if turn > result.deadline {
                late += 1;
            } else {
                turn += self.spacing;
            }
        }
        late
    }
}

/// The most topics whose newest result is known beyond the first page. The results of further topics are
/// compared only within a page. So many topics take about 128 KiB, which is twice as much as a page.
const TOPICS_MAX: usize = 1_000;
