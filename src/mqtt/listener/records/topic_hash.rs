//! Remembers which topics have a record in a queue, so that a later record of such a topic does not overtake
//! it.
//!
//! Invariant: [`WaitingTopics::contains`] never misses a topic. Where the topics are unknown, or too many, it
//! answers that any topic may wait.

use std::collections::HashMap;

use fogfun_core::limits::Limit;
use foldhash::fast::FixedState;
use xxhash_rust::xxh3::xxh3_64;

/// The hash of a topic. A collision is harmless: the records of the two topics only wait for each other
/// needlessly.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct TopicHash(pub(crate) u64);

impl TopicHash {
    pub(crate) fn new(topic: &str) -> Self {
        Self(xxh3_64(topic.as_bytes()))
    }
}

/// The topics that have a record waiting in one queue. Records have ascending positions, and each method's
/// `front` argument is the position of the first record that is still in the queue.
#[derive(Debug, Default)]
pub(crate) struct WaitingTopics {
    /// The position of each topic's last record.
    last: HashMap<TopicHash, u64, FixedState>,
    /// The topics of the records below this position are not known, so any topic counts as waiting there.
    unknown_below: u64,
}

impl WaitingTopics {
    pub(crate) fn insert(&mut self, topic: TopicHash, position: u64, front: u64) {
        if self.last.len() >= TOPICS_MAX.get() {
            self.last.retain(|_, last| front <= *last);
            if self.last.len() > TOPICS_MAX.get() / 2 {
                let highest = self.last.values().copied().max().unwrap_or(position);
                self.forget_below(highest + 1);
            }
        }
        let last = self.last.entry(topic).or_default();
        *last = position.max(*last);
    }

    pub(crate) fn contains(&self, topic: TopicHash, front: u64) -> bool {
        front < self.unknown_below || self.last.get(&topic).is_some_and(|last| front <= *last)
    }

    /// Frees the memory by forgetting all topics. Every topic then counts as waiting until the queue's front
    /// reaches `end`, which must be above all positions so far.
    pub(crate) fn forget_below(&mut self, end: u64) {
        self.last = HashMap::default();
        self.unknown_below = self.unknown_below.max(end);
    }

    /// Forgets all topics, for a queue that is empty or whose topics are all about to be inserted.
    pub(crate) fn clear(&mut self) {
        self.last.clear();
        self.last.shrink_to(TOPICS_KEPT);
        self.unknown_below = 0;
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.last.capacity() * size_of::<(TopicHash, u64)>()
    }
}

/// The topics that are remembered for one queue, in about 240 KiB (chosen: more than a large home has).
const TOPICS_MAX: Limit<usize> = Limit { real: 14_000, tiny: 64 };
/// The capacity that the map of topics keeps when it is cleared.
const TOPICS_KEPT: usize = 3;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn a_topic_that_waits_is_never_missed(
            steps in prop::collection::vec((0..200_u64, 0..8_u8), 0..600),
        ) {
            let mut topics = WaitingTopics::default();
            let mut queue = Vec::new();
            let mut front = 0;
            for (topic, action) in steps {
                if action == 0 && front < queue.len() {
                    front += 1;
                } else {
                    topics.insert(TopicHash(topic), queue.len() as u64, front as u64);
                    queue.push(TopicHash(topic));
                }
                prop_assert!(queue[front..].iter().all(|topic| topics.contains(*topic, front as u64)));
            }
        }
    }

    #[test]
    fn a_topic_is_free_once_its_last_record_has_left() {
        let mut topics = WaitingTopics::default();
        topics.insert(TopicHash(1), 0, 0);
        topics.insert(TopicHash(2), 1, 0);
        assert!(topics.contains(TopicHash(1), 0));
        assert!(!topics.contains(TopicHash(1), 1));
        assert!(!topics.contains(TopicHash(3), 0));
    }
}
