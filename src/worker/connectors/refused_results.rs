//! The refused results that an egress holds in its backlog, because its dead letters are full.
//!
//! ```text
//! backlog   A · · B A · A │ c d a c B       A, B: held, by topic     ·: has left
//!                         │ the line, whose reads skip what is held
//! ```
//! A held result has a header that names its topic. If the peer has refused the *topic*, the result returns
//! to its own arrival number, so it keeps its place and its message id. Later results of that topic are held
//! behind it. Any other refusal concerns one result, which gets a new number and holds up no other.
//!
//! A *pass* retries the refused results a page at a time, and waits until each page has left the outbox:
//!
//! ```text
//! Untried ─ its first result is sent ─▶ Trying ─ that has left ─▶ Taken: the others are sent
//!    ▲                                    │ refused                 │ refused
//!    └───────── the next pass ───────── Refused ◀───────────────────┘
//! ```
//! Invariants:
//! - A result moves between outbox and backlog atomically, in one log frame.
//! - The overlay hides each result that has left the backlog, so a read finds only those that wait.
//!
//! Only the results are stored. At startup, their headers give their topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, ConnectorProblem};
use fogfun_core::connector::expiry::SentAt;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::message::Headers;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Default, Debug)]
pub(super) struct RefusedResults {
    topics: BTreeMap<TopicHash, TopicRetryQueue>,
    records: u64,
    /// The stored size of all refused results in the backlog, keys included.
    bytes: u64,
    pass: RetryState,
    /// The bytes that the peer has refused in this pass of retries. They lengthen the pause before the next
    /// pass.
    refused_bytes: u64,
    /// The time of the first refusal since the start, and the reason of the last.
    refusal: Option<(Instant, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct TopicHash(u64);

#[derive(Debug)]
struct TopicRetryQueue {
    records: u64,
    /// A lower bound of the arrival numbers of this topic's held results.
    first: u64,
    state: TopicState,
    /// The age of the result that was last retried. It is kept here because a refusal does not include the
    /// age.
    sent: Option<SentAt>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TopicState {
    Untried,
    Trying,
    Taken,
    Refused,
}

#[derive(Clone, Copy, Default, Debug)]
enum RetryState {
    /// The next page of refused results is due to be read and retried.
    #[default]
    Reading,
    /// A page of refused results was passed to the outbox. The next page waits until the first `entered`
    /// results that ever entered the outbox have left it.
    Sent {
        entered: u64,
    },
    Paused {
        until: Instant,
    },
}

/// What the worker must do next to retry the refused results.
pub(super) enum RetryStep {
    Read { from: u64 },
    AwaitOutbox,
    Pause { until: Instant },
}

impl RefusedResults {
    /// Counts a result that is stored under this arrival number.
    pub(super) fn add(&mut self, topic: TopicHash, arrival: u64, bytes: usize) {
        let new = TopicRetryQueue { records: 0, first: arrival, state: TopicState::Untried, sent: None };
        let topic = self.topics.entry(topic).or_insert(new);
        topic.records += 1;
        topic.first = topic.first.min(arrival);
        self.records += 1;
        self.bytes += bytes as u64;
    }

    /// Stops counting a held result that was removed from the backlog.
    pub(super) fn remove(&mut self, topic: TopicHash, bytes: usize) {
        if let Some(topic) = self.topics.get_mut(&topic) {
            topic.records = topic.records.saturating_sub(1);
        }
        // Damaged storage may return other records than were counted.
        self.records = self.records.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes as u64);
    }

    /// Notes that the peer refused a result, and stops retrying its topic until the next pass. The result
    /// must already have been passed to `add`.
    pub(super) fn on_refusal(&mut self, now: Instant, topic: TopicHash, bytes: usize, reason: String) {
        if let Some(topic) = self.topics.get_mut(&topic) {
            topic.state = TopicState::Refused;
        }
        self.refused_bytes += bytes as u64;
        let since = self.refusal.take().map_or(now, |(since, _)| since);
        self.refusal = Some((since, reason));
    }

    /// Decides whether to retry another page of refused results, or to wait. `entered` counts all results
    /// that have entered the outbox, and `unsent` those that are still in it.
    pub(super) fn step(&mut self, now: Instant, entered: u64, unsent: u64) -> RetryStep {
        match self.pass {
            RetryState::Reading => {}
            RetryState::Sent { entered: before } if unsent > entered - before => {
                return RetryStep::AwaitOutbox;
            }
            RetryState::Sent { .. } => self.change_states(TopicState::Trying, TopicState::Taken),
            RetryState::Paused { until } if now < until => return RetryStep::Pause { until },
            RetryState::Paused { .. } => {
                self.refused_bytes = 0;
                self.change_states(TopicState::Refused, TopicState::Untried);
            }
        }
        self.pass = RetryState::Reading;
        self.forget_empty_topics();
        let due = self.topics.values().filter(|topic| topic.is_due());
        if let Some(from) = due.map(|topic| topic.first).min() {
            return RetryStep::Read { from };
        }
        let until = now + (PAUSE_MIN + Duration::from_millis(self.refused_bytes)).min(PAUSE_MAX);
        if !self.is_empty() {
            self.pass = RetryState::Paused { until };
        }
        RetryStep::Pause { until }
    }

    /// Whether a held result of this topic may be retried now.
    pub(super) fn is_due(&self, topic: TopicHash) -> bool {
        self.topics.get(&topic).is_some_and(TopicRetryQueue::is_due)
    }

    /// Notes that a refused result has moved from the backlog to the outbox for a retry.
    pub(super) fn on_retry(&mut self, topic: TopicHash, sent: Option<SentAt>, entered: u64) {
        self.pass = RetryState::Sent { entered };
        let Some(topic) = self.topics.get_mut(&topic) else { return };
        topic.sent = sent;
        if topic.state == TopicState::Untried {
            topic.state = TopicState::Trying;
        }
    }

    /// Finishes a read that has visited all results below `end`, or all results if `end` is `None`. Returns
    /// the number of results that were counted but are missing from storage.
    pub(super) fn end_read(&mut self, end: Option<u64>) -> u64 {
        let mut lost = 0;
        for topic in self.topics.values_mut().filter(|topic| topic.is_due()) {
            match end {
                Some(end) => topic.first = topic.first.max(end),
                None => lost += std::mem::take(&mut topic.records),
            }
        }
        self.records = self.records.saturating_sub(lost);
        lost
    }

    /// Ends the pause between two passes, so that the refused results are retried at once.
    pub(super) fn hasten(&mut self, now: Instant) {
        if let RetryState::Paused { until } = &mut self.pass {
            *until = now;
        }
    }

    /// Makes all refused results due, so that one read can drop them. Returns the arrival number at which
    /// that read starts.
    pub(super) fn begin_drop(&mut self) -> Option<u64> {
        self.forget_empty_topics();
        for topic in self.topics.values_mut() {
            topic.state = TopicState::Untried;
        }
        self.topics.values().map(|topic| topic.first).min()
    }

    /// The topic under which a refused result is held. If too many topics are held, the result is held
    /// without keeping its order.
    pub(super) fn hash_for(&self, topic: &str) -> TopicHash {
        let hash = TopicHash::new(topic);
        if self.topics.len() < TOPICS_MAX || self.holds(hash) { hash } else { TopicHash::UNORDERED }
    }

    pub(super) fn holds(&self, topic: TopicHash) -> bool {
        self.topics.contains_key(&topic)
    }

    /// The age of a result of this topic that was just refused. A retried result keeps its earlier age.
    pub(super) fn age_of_refused(&self, now: Instant, topic: TopicHash) -> SentAt {
        let is_retried =
            |topic: &&TopicRetryQueue| matches!(topic.state, TopicState::Trying | TopicState::Taken);
        let sent = self.topics.get(&topic).filter(is_retried).and_then(|topic| topic.sent);
        sent.unwrap_or(SentAt { runtime_ms: now.as_millis(), unix_ms: None })
    }

    /// Whether no result is held, and none is being tried.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) fn records(&self) -> u64 {
        self.records
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn problem(&self) -> Option<ConnectorProblem> {
        let (since, reason) = self.refusal.as_ref()?;
        let text = format!("no room for dead letters, so {} refused results wait: {reason}", self.records);
        Some(ConnectorProblem { kind: AlarmKind::ResultsRefused.into(), text, since_ms: since.as_millis() })
    }

    fn change_states(&mut self, from: TopicState, to: TopicState) {
        for topic in self.topics.values_mut().filter(|topic| topic.state == from) {
            topic.state = to;
        }
    }

    fn forget_empty_topics(&mut self) {
        self.topics.retain(|_, topic| topic.records > 0);
        if self.topics.is_empty() {
            *self = Self::default();
        }
    }
}

impl TopicRetryQueue {
    fn is_due(&self) -> bool {
        matches!(self.state, TopicState::Untried | TopicState::Taken)
    }
}

impl TopicHash {
    /// The pseudo-topic of the refused results that need no ordering, and so block no other result.
    pub(super) const UNORDERED: Self = Self(0);

    pub(super) fn new(topic: &str) -> Self {
        Self(xxh3_64(topic.as_bytes()).max(1))
    }

    /// Reads the topic hash from the header of a stored refused result. Returns `None` for any other record.
    pub(crate) fn read(envelope: &Envelope) -> Option<Self> {
        let bytes = envelope.headers.as_ref()?.bytes(HEADER)?;
        Some(Self(u64::from_be_bytes(bytes.try_into().ok()?)))
    }

    pub(super) fn write(self, envelope: &mut Envelope) {
        Arc::make_mut(envelope.headers.get_or_insert_default()).push(HEADER, self.0.to_be_bytes().as_slice());
    }

    /// Removes the header with the topic hash from a refused result that leaves the backlog.
    pub(super) fn erase(envelope: &mut Envelope) {
        Headers::remove(&mut envelope.headers, &[HEADER]);
    }
}

const HEADER: &str = "held";
/// The most refused topics for which an egress keeps the results in order. Tracking them takes about 300 KiB.
const TOPICS_MAX: usize = 4_096;
/// The shortest pause between two passes of retries. It grows by a millisecond per refused byte, so that
/// retries use at most about 1 kB/s of a metered link. Chosen: an operator who corrects an access list sees
/// the effect quickly.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(600);
