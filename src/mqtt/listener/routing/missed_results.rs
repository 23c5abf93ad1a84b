//! Buffers results for a minute, for subscribers that were disconnected by a node restart, or by the shutdown
//! of the standby board that forwarded their connections.
//!
//! With a separate broker, these clients would have stayed connected. The [roster](super::roster) lists them,
//! each with the number of the first result that it has missed.
//!
//! A reconnecting client gets a missed result as soon as it subscribes to a matching filter. A persistent
//! session still has its filters, so the dispatcher queues these results for it, even those with QoS 0.
//!
//! | the node ends | the client gets the result |
//! |---|---|
//! | by a crash before the result's commit | after the next start, which makes the result again |
//! | by a stop that has closed the connections before the result | after the next start, which publishes it |
//! | after the commit, and before the result has left | never |
//! | after the result has left | not again |
//!
//! Invariants:
//! - A client gets a result at most once, after its commit, and before any later record of its topic.
//! - Dropping a result also drops the older ones of its topic.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use fogfun_core::state::epoch::Epoch;
use smol_str::SmolStr;

use super::reception::ResultReception;
use crate::config::Qos;
use crate::listener::access::TopicAction;
use crate::listener::config::PACKET_BYTES_DEFAULT;
use crate::listener::context::ListenerContext;
use crate::listener::filter_tree::matches;
use crate::listener::records::pool::SharedRecord;
use crate::listener::records::record::{Record, RecordFields};
use crate::listener::records::topic_hash::TopicHash;
use crate::listener::sessions::delivery::Delivery;
use crate::listener::sessions::filters::add_identifier;
use crate::listener::sessions::session::Session;

#[derive(Default)]
pub(crate) struct MissedResults {
    is_keeping: bool,
    next_number: u64,
    results: VecDeque<KeptResult>,
    /// The number of results of each topic.
    topics: BTreeMap<TopicHash, usize>,
    bytes: usize,
}

struct KeptResult {
    number: u64,
    record: Rc<SharedRecord>,
    awaited: Epoch,
    /// Whether a subscriber has received the result. It is counted only when the result leaves the buffer,
    /// because a reconnecting client may still receive it.
    reception: ResultReception,
}

/// Selects which of the buffered results must be added to a client's queue.
#[derive(Clone, Copy)]
pub(crate) enum MissedSelection<'a> {
    /// The results that match these newly subscribed filters, and none of the client's earlier filters.
    Filters(&'a [SmolStr]),
    /// The results with QoS 0, which a persistent session has discarded with its connection.
    Unstored,
}

impl MissedResults {
    /// Starts buffering results for clients that will reconnect. Returns the number that the next result
    /// gets.
    pub(crate) fn begin(&mut self) -> u64 {
        self.is_keeping = true;
        self.next_number
    }

    /// Discards the buffered results numbered below `first`. With `None` it discards all, and stops
    /// buffering.
    pub(crate) fn keep_from(&mut self, first: Option<u64>, context: &mut ListenerContext<'_>) {
        self.is_keeping = first.is_some();
        self.remove(context, |_, it| first.is_none_or(|first| it.number < first));
    }

    /// Whether this record would be buffered for reconnecting clients: only an egress's unretained result is.
    pub(crate) fn takes(&self, fields: &RecordFields<'_>) -> bool {
        self.is_keeping && fields.origin.is_none() && !fields.retain
    }

    /// Buffers a result for reconnecting clients. Returns how many results were dropped for lack of memory.
    pub(crate) fn push(
        &mut self,
        record: &Record,
        fields: &RecordFields<'_>,
        context: &mut ListenerContext<'_>,
    ) -> usize {
        // Request a commit, which the result must wait for before it is sent. Otherwise a crash could publish
        // a result from a stored backlog twice.
        context.worker.commit();
        let record = context.state.pool.share(record, fields);
        let bytes_max = (context.state.config.memory_bytes / 16).min(BYTES_MAX);
        let before = self.results.len();
        if record.memory_bytes() > bytes_max / 2 {
            self.remove_topic(record.topic_hash, context);
        } else {
            if self.bytes + record.memory_bytes() > bytes_max {
                // Free an extra eighth of the buffer, so that results need not be dropped again at the next
                // push.
                self.shrink_to(bytes_max / 8 * 7 - record.memory_bytes(), context);
            }
            self.bytes += record.memory_bytes();
            *self.topics.entry(record.topic_hash).or_default() += 1;
            let number = self.next_number;
            self.next_number += 1;
            self.results.push_back(KeptResult {
                number,
                record,
                awaited: context.awaited(),
                reception: ResultReception::Heard,
            });
        }
        before + 1 - self.results.len()
    }

    /// Notes whether a subscriber received the result that was just buffered, to be counted when it leaves
    /// the buffer. Returns false if that result did not fit into the buffer.
    pub(super) fn defer_count(&mut self, topic: &str, reception: ResultReception) -> bool {
        let Some(last) = self.results.back_mut().filter(|it| it.record.topic() == topic.as_bytes()) else {
            return false;
        };
        last.reception = reception;
        true
    }

    /// If the newest buffered result has reached no subscriber, counts that for `status` now rather than when
    /// the result is discarded.
    pub(crate) fn count_last(&mut self, context: &mut ListenerContext<'_>) {
        if let Some(last) = self.results.back_mut() {
            last.count_reception(context);
        }
    }

    /// Discards the buffered results of a topic that has a new retained value. Otherwise a reconnecting
    /// subscriber would get that value first, and the older results after it.
    pub(super) fn on_retained(&mut self, fields: &RecordFields<'_>, context: &mut ListenerContext<'_>) {
        if !self.results.is_empty() && !fields.payload.is_empty() {
            self.remove_topic(TopicHash::new(fields.topic), context);
        }
    }

    /// Adds to a client's queue the buffered results that it has missed, from the number `first` on.
    pub(crate) fn deliver(
        &mut self,
        first: u64,
        lack: MissedSelection<'_>,
        session: &mut Session,
        context: &mut ListenerContext<'_>,
    ) {
        for kept in self.results.iter_mut().filter(|kept| kept.number >= first) {
            if matches!(lack, MissedSelection::Filters(added) if !kept.matches_any(added)) {
                continue;
            }

            let fields = kept.record.fields();
            let mut granted = None;
            let mut identifiers = Vec::new();
            let mut is_new = true;
            for (filter, options) in session.filters.matching(fields.topic) {
                is_new &= matches!(lack, MissedSelection::Filters(added) if added.contains(filter));
                granted = granted.max(Some(options.qos()));
                add_identifier(*options, &mut identifiers);
            }
            let Some(granted) = granted else { continue };

            let mut qos = fields.qos().min(granted);
            let is_lacking = match lack {
                MissedSelection::Filters(_) => is_new,
                // The stored queue may hold a later record of this topic, which the result must not follow. A
                // QoS 0 subscription is safe, because nothing is stored for it.
                MissedSelection::Unstored if session.queue.stored_bytes() > 0 => granted == Qos::AtMostOnce,
                MissedSelection::Unstored => qos == Qos::AtMostOnce,
            };
            let is_allowed = context.state.allows(session.identity(), TopicAction::Read, fields.topic);
            if !is_lacking || !is_allowed {
                continue;
            }

            // If storage has no room, send the result with QoS 0. Waiting for room would let later records
            // overtake it.
            if session.queue.stores(qos) && !context.worker.has_room() {
                qos = Qos::AtMostOnce;
            }
            let is_heard = granted >= fields.qos().min(Qos::AtLeastOnce);
            kept.reception =
                kept.reception.max(if is_heard { ResultReception::Heard } else { ResultReception::Unheard });
            let delivery = Delivery { record: Rc::clone(&kept.record), qos, retain: false, identifiers };
            session.deliver(delivery, &fields, kept.awaited, context);
        }
    }

    /// Returns the topic of a buffered result that has reached no client, and is lost unless one reconnects
    /// in time.
    pub(crate) fn awaited_topic(&self) -> Option<&str> {
        self.results
            .iter()
            .find(|kept| kept.reception == ResultReception::Lost)
            .map(|kept| kept.record.fields().topic)
    }

    pub(crate) fn has_match(&self, filters: &[SmolStr]) -> bool {
        self.results.iter().any(|kept| kept.matches_any(filters))
    }

    pub(crate) fn count(&self) -> usize {
        self.results.len()
    }

    /// Drops results until the rest fit into `bytes`. Keeps the last result of each topic if possible, so
    /// that a busy topic does not push out a command on another topic.
    fn shrink_to(&mut self, bytes: usize, context: &mut ListenerContext<'_>) {
        self.remove(context, |all, it| all.bytes > bytes && all.topics[&it.record.topic_hash] > 1);
        self.remove(context, |all, _| all.bytes > bytes);
    }

    fn remove_topic(&mut self, topic: TopicHash, context: &mut ListenerContext<'_>) {
        if self.topics.contains_key(&topic) {
            self.remove(context, |_, it| it.record.topic_hash == topic);
        }
    }

    /// Visits the results from the oldest on, and removes those that are `unwanted`.
    fn remove(&mut self, context: &mut ListenerContext<'_>, unwanted: impl Fn(&Self, &KeptResult) -> bool) {
        for mut kept in std::mem::take(&mut self.results) {
            if unwanted(self, &kept) {
                self.bytes -= kept.record.memory_bytes();
                self.topics.entry(kept.record.topic_hash).and_modify(|count| *count -= 1);
                kept.count_reception(context);
            } else {
                self.results.push_back(kept);
            }
        }
        self.topics.retain(|_, count| *count > 0);
    }
}

impl KeptResult {
    fn matches_any(&self, filters: &[SmolStr]) -> bool {
        let topic = str::from_utf8(self.record.topic()).unwrap_or_default();
        filters.iter().any(|filter| matches(filter, topic))
    }

    /// If the result reached no subscriber, adds it to the counters for `status`. A second call counts
    /// nothing.
    fn count_reception(&mut self, context: &mut ListenerContext<'_>) {
        self.reception.count(self.record.fields().topic, context);
        self.reception = ResultReception::Heard;
    }
}

/// The most memory for results that are buffered for reconnecting clients: half of one queue's default limit.
const BYTES_MAX: usize = PACKET_BYTES_DEFAULT;
