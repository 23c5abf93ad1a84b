//! The dispatcher: it passes every record to all of its receivers, in one global order.
//!
//! The ingresses, the retained value and the in-memory queues get a record at once. Storing its copies for
//! persistent sessions may take several epochs, in the order of session numbers. Until then the record itself
//! is stored, with the number of the last session that has its copy, and later records wait behind it.
//!
//! A client's record with QoS 0 is *relayed*: its subscribers get it at once, even if storage is stuck or the
//! workers accept no records. Only its copy for the ingresses waits, in the client's connection.
//!
//! Invariants:
//! - The log entry that commits a record holds its queued copies, or the record itself.
//! - No record is relayed while an earlier one of its topic waits here.

use std::collections::VecDeque;
use std::rc::Rc;

use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::wording;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::value::to_cbor;

use super::connectors::SubscribedConnectors;
use super::missed_results::MissedResults;
use super::reception::{is_received, reception_of};
use super::roster::SubscriberRoster;
use crate::codec::cursor::code;
use crate::listener::access::TopicAction;
use crate::listener::context::{ListenerContext, ListenerState, quoted_excerpt};
use crate::listener::filter_tree::{FilterTree, SubscriptionOptions};
use crate::listener::records::record::{Record, RecordFields};
use crate::listener::records::topic_hash::{TopicHash, WaitingTopics};
use crate::listener::retained;
use crate::listener::sessions::delivery::Delivery;
use crate::listener::sessions::filters::add_identifier;
use crate::listener::sessions::table::SessionTable;
use crate::listener::storage_format::{DISPATCHER, StoredDelivery, queued_key};
use crate::topic::check_topic_name;

#[derive(Default)]
pub(crate) struct Dispatcher {
    pub(crate) tree: FilterTree,
    pub(crate) connectors: SubscribedConnectors,
    pub(crate) roster: SubscriberRoster,
    pub(crate) missed: MissedResults,
    waiting: VecDeque<WaitingRecord>,
    waiting_bytes: usize,
    waiting_topics: WaitingTopics,
    /// The bytes that were added to clients' queues since the last commit, and cannot be sent before the next
    /// one.
    fresh_bytes: usize,
    /// A scratch buffer for the subscriptions that match a record, reused to save an allocation.
    found: Vec<(u64, SubscriptionOptions)>,
}

/// A stored record that some sessions have not got yet.
struct WaitingRecord {
    number: u64,
    record: Record,
    /// The last persistent session that has received its copy; `None` if no receiver has the record yet.
    served: Option<u64>,
}

/// The receivers of a record.
struct Receivers {
    subscriptions: Vec<(u64, SubscriptionOptions)>,
    /// Whether an ingress or an egress receives the record.
    is_taken: bool,
}

enum FanOutProgress {
    /// All receivers have the record. The value is the reason code for its publisher.
    Done(u8),
    /// Storage has no room for more copies now. Holds the number of the last session that received one.
    Until(u64),
}

impl Dispatcher {
    pub(crate) fn new(connectors: SubscribedConnectors) -> Self {
        Self { connectors, ..Self::default() }
    }

    /// Restores a stored record that had not reached all subscribers before the restart. Call it in ascending
    /// order.
    pub(crate) fn recover(&mut self, number: u64, value: &[u8]) {
        let stored: StoredDelivery<'_> = minicbor::decode(value).unwrap_or_default();
        let record = stored.record.and_then(|bytes| Record::decode(bytes));
        // Replace an undecodable record by one with an empty topic, which is later dropped and logged.
        let record = record.unwrap_or_else(|| Record::new(&RecordFields::default()));
        self.push_waiting(WaitingRecord { number, record, served: stored.served });
    }

    /// Delivers a record to the ingresses and subscribers, or stores it for later if storage is short of room
    /// or earlier records wait. Returns the reason code for the publisher's acknowledgement.
    pub(crate) fn publish(
        &mut self,
        record: Record,
        sessions: &mut SessionTable,
        context: &mut ListenerContext<'_>,
    ) -> u8 {
        let mut served = None;
        if self.waiting.is_empty() {
            match self.spread(&record, None, sessions, context) {
                FanOutProgress::Done(reason) => return reason,
                FanOutProgress::Until(last) => served = Some(last),
            }
        }
        self.postpone(record, served, context);
        code::SUCCESS
    }

    /// Stores a record so that [`resume`](Self::resume) delivers it later. `served` is the last persistent
    /// session that already has its copy.
    pub(crate) fn postpone(
        &mut self,
        record: Record,
        served: Option<u64>,
        context: &mut ListenerContext<'_>,
    ) {
        let waiting =
            WaitingRecord { number: self.waiting.back().map_or(0, |last| last.number + 1), record, served };
        waiting.store(context);
        self.push_waiting(waiting);
    }

    /// Whether a record of this topic must wait, because an earlier one does.
    pub(crate) fn holds(&self, topic: TopicHash) -> bool {
        self.waiting.front().is_some_and(|first| self.waiting_topics.contains(topic, first.number))
    }

    /// Whether a record on this topic would reach an ingress, or a subscriber that may read it and is either
    /// connected or has a persistent queue.
    pub(crate) fn has_receiver(&self, topic: &str, sessions: &SessionTable, state: &ListenerState) -> bool {
        if self.connectors.has_ingress_for(topic) {
            return true;
        }
        let mut found = Vec::new();
        self.tree.find(topic, &mut found);
        is_received(topic, &found, sessions, state)
    }

    /// Whether a session that module.yaml declares receives the records of this topic.
    pub(crate) fn is_collected(&self, topic: &str, sessions: &SessionTable, state: &ListenerState) -> bool {
        let mut found = Vec::new();
        self.tree.find(topic, &mut found);
        found.retain(|(number, _)| sessions.get(*number).is_some_and(|session| session.declared.is_some()));
        is_received(topic, &found, sessions, state)
    }

    /// Sends a client's QoS 0 record to its subscribers. Returns whether an ingress or egress subscribes to
    /// it too.
    pub(crate) fn relay(
        &mut self,
        record: &Record,
        sessions: &mut SessionTable,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let fields = record.fields();
        if refusal_of(&fields, context).is_some() {
            return false;
        }
        let is_taken = self.connectors.is_taken(&fields);
        if keep(record, &fields, context) {
            let found = Receivers { subscriptions: self.find(&fields), is_taken };
            self.finish_spread(record, &fields, found, None, sessions, context);
        }
        is_taken
    }

    /// Passes one of the node's metrics to its subscribers. It is retained in memory only.
    pub(crate) fn relay_metric(
        &mut self,
        topic: &str,
        payload: &str,
        sessions: &mut SessionTable,
        context: &mut ListenerContext<'_>,
    ) {
        let payload = payload.as_bytes();
        let record = Record::new(&RecordFields {
            topic,
            payload,
            retain: true,
            origin: Some(0),
            ..RecordFields::default()
        });
        let fields = record.fields();
        retained::retain_metric(&record, &fields, context);
        let found = Receivers { subscriptions: self.find(&fields), is_taken: false };
        self.finish_spread(&record, &fields, found, None, sessions, context);
    }

    /// Continues delivering the postponed records, in order, while storage has room.
    pub(crate) fn resume(&mut self, sessions: &mut SessionTable, context: &mut ListenerContext<'_>) {
        while let Some(mut waiting) = self.waiting.pop_front_if(|_| context.has_room()) {
            if let FanOutProgress::Until(last) =
                self.spread(&waiting.record, waiting.served, sessions, context)
            {
                waiting.served = Some(last);
                waiting.store(context);
                return self.waiting.push_front(waiting);
            }
            self.waiting_bytes -= waiting.memory_bytes();
            context.write(queued_key(DISPATCHER, waiting.number), None);
        }
    }

    /// Whether the listener may accept records from clients. It may not while postponed records wait, an
    /// ingress's worker is overloaded, or uncommitted records threaten to fill a queue.
    pub(crate) fn is_open(&self) -> bool {
        self.waiting.is_empty() && !self.is_congested() && self.connectors.are_open()
    }

    pub(crate) fn is_congested(&self) -> bool {
        self.fresh_bytes >= FRESH_BYTES_MAX
    }

    /// Notes a commit, after which the queued records may be sent.
    pub(crate) fn on_committed(&mut self) {
        self.fresh_bytes = 0;
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    fn push_waiting(&mut self, waiting: WaitingRecord) {
        let front = self.waiting.front().map_or(waiting.number, |first| first.number);
        if self.waiting.is_empty() {
            self.waiting_topics.clear();
        }
        self.waiting_topics.insert(TopicHash::new(waiting.record.fields().topic), waiting.number, front);
        self.waiting_bytes += waiting.memory_bytes();
        self.waiting.push_back(waiting);
    }

    fn spread(
        &mut self,
        record: &Record,
        served: Option<u64>,
        sessions: &mut SessionTable,
        context: &mut ListenerContext<'_>,
    ) -> FanOutProgress {
        let fields = record.fields();
        let mut is_taken = served.is_some();
        if served.is_none() {
            if let Some(reason) = refusal_of(&fields, context) {
                return FanOutProgress::Done(reason);
            }
            is_taken = self.connectors.pass(record, &fields, context);
            if !keep(record, &fields, context) {
                return FanOutProgress::Done(code::SUCCESS);
            }
        }
        let found = Receivers { subscriptions: self.find(&fields), is_taken };
        self.finish_spread(record, &fields, found, served, sessions, context)
    }

    /// Returns the subscriptions that match a record, in the order of their sessions.
    fn find(&mut self, fields: &RecordFields<'_>) -> Vec<(u64, SubscriptionOptions)> {
        let mut found = std::mem::take(&mut self.found);
        self.tree.find(fields.topic, &mut found);
        found.sort_unstable_by_key(|(session_number, _)| *session_number);
        found
    }

    /// Copies a record into its subscribers' queues, and updates the counters of records that reached no
    /// receiver.
    fn finish_spread(
        &mut self,
        record: &Record,
        fields: &RecordFields<'_>,
        Receivers { mut subscriptions, is_taken }: Receivers,
        served: Option<u64>,
        sessions: &mut SessionTable,
        context: &mut ListenerContext<'_>,
    ) -> FanOutProgress {
        let is_kept = served.is_none() && self.keep_for_return(record, fields, context);
        if fields.origin.is_none() && !is_taken {
            let reception = reception_of(fields, &subscriptions, sessions, context.state);
            let is_deferred = is_kept && self.missed.defer_count(fields.topic, reception);
            if !is_deferred {
                reception.count(fields.topic, context);
            }
        }
        let status = &mut context.state.status;
        if fields.origin.is_some() && served.is_none() && !fields.topic.starts_with('$') {
            status.without_ingress += u64::from(!is_taken);
            status.relayed += u64::from(!subscriptions.is_empty());
        }
        let spread = if !subscriptions.is_empty() {
            self.copy(record, fields, &subscriptions, served, sessions, context)
        } else if is_taken {
            FanOutProgress::Done(code::SUCCESS)
        } else {
            self.note_no_receiver(fields, context);
            FanOutProgress::Done(if fields.retain { code::SUCCESS } else { code::NO_SUBSCRIBERS })
        };
        subscriptions.clear();
        self.found = subscriptions;
        spread
    }

    /// Counts a client's record as unrouted. A retained record is usually meant for a later subscriber, so it
    /// counts only if its topic looks misspelt.
    fn note_no_receiver(&self, fields: &RecordFields<'_>, context: &mut ListenerContext<'_>) {
        if fields.origin.is_none() {
            return;
        }
        let meant_pattern = self.connectors.meant_pattern(fields.topic);
        if !fields.retain || meant_pattern.is_some() {
            context.count_unrouted(fields.topic, meant_pattern);
        }
    }

    /// Buffers an egress's result for the subscribers that are expected to reconnect after an outage. Returns
    /// false if buffering is off, or if the record is retained or comes from a client.
    fn keep_for_return(
        &mut self,
        record: &Record,
        fields: &RecordFields<'_>,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        if fields.retain {
            self.missed.on_retained(fields, context);
        }
        if !self.missed.takes(fields) {
            return false;
        }
        let given_up = self.missed.push(record, fields, context);
        if given_up > 0 && self.roster.expected() > 0 {
            let results = wording::count(given_up as u64, "result");
            let text = format!("clients that have not reconnected yet may miss {results}");
            context.event(AlarmKind::ResultsNotKept, &format!("{text}: their buffer is full"));
        }
        true
    }

    /// Gives each session one copy, with the highest QoS and all identifiers of its filters [3.3.4-2, -4].
    fn copy(
        &mut self,
        record: &Record,
        fields: &RecordFields<'_>,
        found: &[(u64, SubscriptionOptions)],
        served: Option<u64>,
        sessions: &mut SessionTable,
        context: &mut ListenerContext<'_>,
    ) -> FanOutProgress {
        let awaited = awaited_by_copies(fields, found, sessions, context);
        let record = context.state.pool.share(record, fields);
        let mut last = None;
        let mut is_full = false;
        if !context.is_committed(awaited) {
            self.fresh_bytes += record.bytes().len() + found.len() * COPY_BYTES;
        }

        for filters in found.chunk_by(|one, other| one.0 == other.0) {
            let session_number = filters[0].0;
            let Some(slot) = sessions.touch_slot(session_number) else { continue };
            let session = &mut slot.session;
            if !context.state.allows(session.identity(), TopicAction::Read, fields.topic) {
                continue;
            }

            let mut qos = None;
            let mut retain = false;
            let mut identifiers = Vec::new();
            let is_own = fields.origin == Some(session.origin);
            for &(_, options) in filters.iter().filter(|(_, options)| !is_own || !options.is_no_local()) {
                qos = qos.max(Some(fields.qos().min(options.qos())));
                retain |= fields.retain && options.keeps_retain();
                add_identifier(options, &mut identifiers);
            }
            let Some(qos) = qos else { continue };

            let is_expected = || self.missed.takes(fields) && self.roster.is_owed(session);
            if session.queue.stores(qos) {
                // Stop when storage has no room, but always store the first copy: it takes no more room than
                // postponing the record would.
                is_full = is_full || last.is_some() && !context.has_room();
                if is_full || served.is_some_and(|served| session_number <= served) {
                    continue;
                }
                last = Some(session_number);
            } else if served.is_some() || session.connection.is_none() && !is_expected() {
                continue;
            }

            let delivery = Delivery { record: Rc::clone(&record), qos, retain, identifiers };
            session.deliver(delivery, fields, awaited, context);
            if slot.has_queue_grown() {
                sessions.recount(session_number);
            }
        }

        drop(record);
        sessions.shed(context);
        match last {
            Some(last) if is_full => FanOutProgress::Until(last),
            _ => FanOutProgress::Done(code::SUCCESS),
        }
    }
}

/// Returns the epoch that must be committed before the record's copies may be sent to subscribers.
fn awaited_by_copies(
    fields: &RecordFields<'_>,
    found: &[(u64, SubscriptionOptions)],
    sessions: &SessionTable,
    context: &mut ListenerContext<'_>,
) -> Epoch {
    if fields.is_relayed() {
        return Epoch::default();
    }
    let is_stored = |(session_number, options): &(u64, SubscriptionOptions)| {
        sessions.get(*session_number).is_some_and(|it| it.queue.stores(fields.qos().min(options.qos())))
    };
    if found.iter().any(is_stored) {
        context.worker.commit();
    }
    context.awaited()
}

/// If the listener refuses the record's topic, counts the record and returns the reason code for its
/// publisher.
fn refusal_of(fields: &RecordFields<'_>, context: &mut ListenerContext<'_>) -> Option<u8> {
    if fields.topic.starts_with(BRIDGE_STATE) {
        context.state.status.discarded += 1;
        return Some(code::NO_SUBSCRIBERS);
    }
    // Refuse control characters, because subscribers disconnect when they receive one.
    if fields.topic.starts_with('$') || check_topic_name(fields.topic).is_err() {
        let why = "begins with `$`, contains a control character or has too many levels";
        context.refuse(
            AlarmKind::TopicRefused,
            1,
            &format!("dropped a record: the topic {} {why}", quoted_excerpt(fields.topic)),
        );
        context.state.status.dropped += 1;
        return Some(code::TOPIC_INVALID);
    }
    None
}

/// Updates the topic's retained value if the record has the retain flag. Returns false if the record must be
/// dropped, because its payload was too large to be read.
fn keep(record: &Record, fields: &RecordFields<'_>, context: &mut ListenerContext<'_>) -> bool {
    // An oversized record has an empty payload here, so retaining it clears the topic's older value.
    if fields.retain {
        retained::retain(record, fields, context);
    }
    if let Some(bytes) = fields.skipped_bytes {
        let topic = quoted_excerpt(fields.topic);
        let bytes_max = context.state.config.packet_bytes_max;
        let text =
            format!("a record of {bytes} bytes on {topic} was dropped: `packetBytesMax` is {bytes_max}");
        context.refuse(AlarmKind::PacketTooLarge, 1, &text);
        context.state.status.dropped += 1;
        return false;
    }
    true
}

impl WaitingRecord {
    fn store(&self, context: &mut ListenerContext<'_>) {
        let record = Some(self.record.bytes().into());
        let served = self.served;
        let value = to_cbor(&StoredDelivery { record, served, ..StoredDelivery::default() });
        context.write(queued_key(DISPATCHER, self.number), Some(value));
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.record.bytes().len()
    }
}

/// A Mosquitto bridge publishes its connection state below this topic by default. Such records are discarded
/// without the alarm that other `$` topics raise.
const BRIDGE_STATE: &str = "$SYS/broker/connection/";
/// Publishers are paused once clients' queues have grown by this many bytes since the last commit. It is half
/// of one queue's default memory limit.
const FRESH_BYTES_MAX: usize = crate::listener::config::PACKET_BYTES_DEFAULT;
/// About the memory of a record's entry in a queue.
const COPY_BYTES: usize = 64;
