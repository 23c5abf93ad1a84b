//! The filters of one session, and how far each has read the retained values.
//!
//! Invariant: a retained value is never sent after a newer record of its topic. If such a record arrives
//! while a filter's retained values are still being delivered, that topic's value is sent first, and skipped
//! later.

use std::collections::VecDeque;
use std::rc::Rc;

use fogfun_core::limits::Limit;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::value::to_cbor;
use smol_str::SmolStr;

use super::delivery::Delivery;
use super::queue::DeliveryQueue;
use crate::codec::cursor::code;
use crate::codec::fields::{property, put_variable};
use crate::listener::access::{ClientIdentity, TopicAction};
use crate::listener::context::ListenerContext;
use crate::listener::filter_tree::{FilterTree, SubscriptionOptions, filter_bytes, is_filter, matches};
use crate::listener::records::pool::SharedRecord;
use crate::listener::records::topic_hash::TopicHash;
use crate::listener::retained::{self, COST_MAX};
use crate::listener::storage_format::{StoredFilter, filter_key, retained_key};
use crate::small_map::SmallMap;

#[derive(Debug, Default)]
pub(crate) struct SessionSubscriptions {
    session_number: u64,
    is_persistent: bool,
    all: SmallMap<SmolStr, SubscriptionOptions>,
    /// The filters whose retained values are still being delivered, each with its progress.
    readings: VecDeque<RetainedCursor>,
    /// The new filters whose SUBACK waits for the commit of `unconfirmed_until`.
    unconfirmed: Vec<SmolStr>,
    unconfirmed_until: Epoch,
    memory_bytes: usize,
}

#[derive(Debug)]
struct RetainedCursor {
    filter: SmolStr,
    /// The key after which the unread values begin.
    after: Vec<u8>,
    /// The hashes of the topics after `after` whose retained values were already sent early, and must be
    /// skipped.
    sent_ahead: Vec<u64>,
}

/// The session for which retained values are read.
pub(crate) struct RetainedRecipient<'a> {
    pub(crate) identity: ClientIdentity<'a>,
    /// The hash of the client id.
    pub(crate) origin: u64,
    pub(super) is_connected: bool,
    pub(crate) queue: &'a mut DeliveryQueue,
}

/// Why the delivery of retained values to a subscriber has stopped for now.
#[derive(PartialEq, Eq)]
pub(crate) enum PauseReason {
    /// The client's queue is long enough for now, or all retained values are delivered.
    Done,
    /// The delivery had to yield to other work, or lacked memory or storage. A retry is already scheduled.
    Retry,
}

impl SessionSubscriptions {
    pub(crate) fn new(session_number: u64, stored_as: Option<u64>) -> Self {
        Self { session_number, is_persistent: stored_as.is_some(), ..Self::default() }
    }

    pub(crate) fn recover(&mut self, stored: StoredFilter<'_>, tree: &mut FilterTree) {
        let filter = SmolStr::from(stored.filter);
        self.add(
            filter.clone(),
            SubscriptionOptions { bits: stored.options, identifier: stored.identifier },
            tree,
        );
        if let Some(after) = stored.retained_after {
            let sent_ahead = stored.sent_ahead.unwrap_or_default();
            self.memory_bytes += size_of_val(sent_ahead.as_slice());
            self.readings.push_back(RetainedCursor { filter, after: after.to_vec(), sent_ahead });
        }
    }

    /// Adds or replaces a filter, and returns its reason code. `room` is the memory left for new ones.
    pub(super) fn subscribe(
        &mut self,
        (filter, options): (SmolStr, SubscriptionOptions),
        room: &mut usize,
        tree: &mut FilterTree,
        context: &mut ListenerContext<'_>,
    ) -> u8 {
        let is_new = self.all.get(&filter).is_none();
        if filter.starts_with("$share/") {
            return code::SHARED_UNSUPPORTED;
        } else if !is_filter(&filter) {
            return code::FILTER_INVALID;
        } else if is_new {
            let Some(left) = room.checked_sub(filter_bytes(&filter)) else { return code::QUOTA_EXCEEDED };
            *room = left;
        }
        if options.wants_retained(is_new) {
            if !is_new {
                self.end_reading_of(&filter);
            }
            self.readings.push_back(RetainedCursor {
                filter: filter.clone(),
                after: Vec::new(),
                sent_ahead: Vec::new(),
            });
        }
        self.add(filter.clone(), options, tree);
        self.store(&filter, self.readings.iter().rev().find(|reading| reading.filter == filter), context);
        if is_new && self.is_persistent {
            self.forget_confirmed(context);
            self.unconfirmed.push(filter);
            self.unconfirmed_until = context.awaited();
        }
        options.qos() as u8
    }

    /// Adds a filter that module.yaml declares for this session. If the client has already subscribed to it,
    /// its options are kept, except that QoS 0 is raised to 1.
    pub(crate) fn declare(&mut self, filter: &str, tree: &mut FilterTree, context: &mut ListenerContext<'_>) {
        let known = self.all.get(filter).copied();
        let options = known.map_or(SubscriptionOptions::OF_DECLARED, SubscriptionOptions::queueing);
        if known != Some(options) {
            self.add(filter.into(), options, tree);
            self.store(filter, self.readings.iter().find(|reading| reading.filter == filter), context);
        }
    }

    /// Removes a filter, and returns its reason code.
    pub(crate) fn unsubscribe(
        &mut self,
        filter: &str,
        tree: &mut FilterTree,
        context: &mut ListenerContext<'_>,
    ) -> u8 {
        if self.all.remove(filter).is_none() {
            return code::NO_SUBSCRIPTION;
        }
        self.memory_bytes -= filter_bytes(filter);
        self.end_reading_of(filter);
        self.unconfirmed.retain(|other| other != filter);
        tree.remove(filter, self.session_number);
        if self.is_persistent {
            context.write(filter_key(self.session_number, filter), None);
        }
        code::SUCCESS
    }

    pub(crate) fn remove_all(&self, tree: &mut FilterTree) {
        self.all.keys().for_each(|filter| tree.remove(filter, self.session_number));
    }

    /// The epoch that must be committed before a record of this topic is sent, so that it follows its
    /// filter's SUBACK.
    pub(crate) fn awaited(&mut self, topic: &str, context: &ListenerContext<'_>) -> Epoch {
        self.forget_confirmed(context);
        let is_unconfirmed = self.unconfirmed.iter().any(|filter| matches(filter, topic));
        if is_unconfirmed { self.unconfirmed_until } else { Epoch::default() }
    }

    /// Adds retained values to the queue while that is short.
    pub(crate) fn read_retained(
        &mut self,
        subscriber: &mut RetainedRecipient<'_>,
        context: &mut ListenerContext<'_>,
    ) -> PauseReason {
        let mut cost = 0;
        while let Some(reading) = self.readings.front()
            && subscriber.queue.is_short()
        {
            if cost >= COST_MAX {
                context.resume_soon();
                return PauseReason::Retry;
            } else if self.is_persistent && !context.has_room() || !context.may_read_page() {
                return PauseReason::Retry;
            }

            let Some(page) = retained::read_page(&reading.filter, &reading.after, context) else {
                return PauseReason::Retry;
            };
            cost += page.cost;

            let is_unsent = |record: &Rc<SharedRecord>| !reading.sent_ahead.contains(&record.topic_hash.0);
            let mut records: Vec<_> = page.records.into_iter().filter(is_unsent).collect();
            // Queue the committed values first, because one that waits for its commit would hold up those
            // behind it.
            records.sort_by_key(|record| context.state.retained.awaited(record));

            let filter = reading.filter.clone();
            match page.after {
                Some(after) => {
                    self.readings[0].after = after;
                    self.store(&filter, self.readings.front(), context);
                }
                None => self.end_reading(0, context),
            }
            for record in records {
                self.queue_value(&filter, record, subscriber, context);
            }
        }

        if self.readings.is_empty() {
            self.readings.shrink_to_fit();
        }
        PauseReason::Done
    }

    /// Queues a topic's retained value now, ahead of a newer record, for each filter that has not got it yet.
    /// Returns whether a filter exceeded the limit on such early values, and so gets no more retained values.
    pub(super) fn send_ahead(
        &mut self,
        topic: &str,
        subscriber: &mut RetainedRecipient<'_>,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let value = match retained::read_page(topic, &[], context) {
            Some(page) if page.records.is_empty() => return false,
            // If the retained value cannot be read now, skip it for good: later it would arrive after a newer
            // record.
            page => page.and_then(|mut page| page.records.pop()),
        };
        let key = retained_key(topic);
        let TopicHash(hash) = TopicHash::new(topic);
        let mut has_given_up = false;
        for at in (0..self.readings.len()).rev() {
            let reading = &mut self.readings[at];
            if key <= reading.after || !matches(&reading.filter, topic) || reading.sent_ahead.contains(&hash)
            {
                continue;
            }
            let filter = reading.filter.clone();
            if reading.sent_ahead.len() >= SENT_AHEAD_MAX.get() {
                has_given_up = true;
                self.end_reading(at, context);
            } else {
                reading.sent_ahead.push(hash);
                self.memory_bytes += size_of_val(&hash);
                self.store(&filter, self.readings.get(at), context);
            }
            if let Some(value) = &value {
                self.queue_value(&filter, Rc::clone(value), subscriber, context);
            }
        }
        has_given_up
    }

    pub(crate) fn matching(&self, topic: &str) -> impl Iterator<Item = (&SmolStr, &SubscriptionOptions)> {
        self.all.iter().filter(move |(filter, _)| matches(filter, topic))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&SmolStr, &SubscriptionOptions)> {
        self.all.iter()
    }

    pub(crate) fn contains(&self, filter: &str) -> bool {
        self.all.get(filter).is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn is_reading(&self) -> bool {
        !self.readings.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    fn queue_value(
        &self,
        filter: &str,
        record: Rc<SharedRecord>,
        subscriber: &mut RetainedRecipient<'_>,
        context: &mut ListenerContext<'_>,
    ) {
        let options = self.all.get(filter).copied().unwrap_or_default();
        let fields = record.fields();
        let is_unwanted = options.is_no_local() && fields.origin == Some(subscriber.origin);
        if is_unwanted || !context.state.allows(subscriber.identity, TopicAction::Read, fields.topic) {
            return;
        }
        let qos = fields.qos().min(options.qos());
        // For a persistent session, send the value only after the commit that stores the subscription and its
        // progress through the retained values. The SUBACK waits for the same commit.
        let written_in = context.state.retained.awaited(&record);
        let awaited = if self.is_persistent { context.awaited() } else { written_in };
        // The value may be a reading, whose late commit a new subscriber should not wait for.
        context.hasten(written_in);
        let mut identifiers = Vec::new();
        add_identifier(options, &mut identifiers);
        let delivery = Delivery { record, qos, retain: true, identifiers };
        subscriber.queue.push(delivery, subscriber.is_connected.then_some(awaited), context);
    }

    fn add(&mut self, filter: SmolStr, options: SubscriptionOptions, tree: &mut FilterTree) {
        let bytes = filter_bytes(&filter);
        tree.insert(&filter, self.session_number, options);
        if self.all.insert(filter, options).is_none() {
            self.memory_bytes += bytes;
        }
    }

    fn forget_confirmed(&mut self, context: &ListenerContext<'_>) {
        if !self.unconfirmed.is_empty() && context.is_committed(self.unconfirmed_until) {
            self.unconfirmed = Vec::new();
        }
    }

    /// Stops delivering retained values for the filter at index `at`, and stores that it needs no more.
    fn end_reading(&mut self, at: usize, context: &mut ListenerContext<'_>) {
        if let Some(reading) = self.remove_reading(at) {
            self.store(&reading.filter, None, context);
        }
    }

    fn end_reading_of(&mut self, filter: &str) {
        if let Some(at) = self.readings.iter().position(|reading| reading.filter == filter) {
            self.remove_reading(at);
        }
    }

    fn remove_reading(&mut self, at: usize) -> Option<RetainedCursor> {
        let reading = self.readings.remove(at)?;
        self.memory_bytes -= size_of_val(reading.sent_ahead.as_slice());
        Some(reading)
    }

    fn store(&self, filter: &str, reading: Option<&RetainedCursor>, context: &mut ListenerContext<'_>) {
        if !self.is_persistent {
            return;
        }
        let options = self.all.get(filter).copied().unwrap_or_default();
        let stored = StoredFilter {
            filter,
            options: options.bits,
            identifier: options.identifier,
            retained_after: reading.map(|reading| reading.after.as_slice().into()),
            sent_ahead: reading.map(|reading| reading.sent_ahead.clone()).filter(|all| !all.is_empty()),
            entries: None,
        };
        context.write(filter_key(self.session_number, filter), Some(to_cbor(&stored)));
    }
}

/// Appends the subscription's identifier as a property, if it has one [3.3.4-3].
pub(crate) fn add_identifier(options: SubscriptionOptions, properties: &mut Vec<u8>) {
    if options.identifier != 0 {
        properties.push(property::SUBSCRIPTION_ID);
        put_variable(properties, options.identifier as usize);
    }
}

/// The most retained values that one filter sends early, ahead of newer records. Their hashes add 9 KiB to
/// the stored filter.
const SENT_AHEAD_MAX: Limit<usize> = Limit { real: 1_024, tiny: 8 };
