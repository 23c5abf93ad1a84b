//! The exchange: every record passes through it, in one order, to all that take it.
//!
//! It serves the ingresses, the retained value and the queues in memory at once. Copies for persistent
//! sessions may take several epochs, in the order of incarnations. The record is stored meanwhile, with the
//! last incarnation that is served, and later records wait behind it.
//!
//! Invariant: the frame that commits a record holds its copies, or the record itself.

use std::collections::VecDeque;
use std::rc::Rc;

use super::clients::Clients;
use super::connectors::SubscribedConnectors;
use super::cursor::code;
use super::filters::add_identifier;
use super::queue::Delivery;
use super::record::{Parts, Record};
use super::retained;
use super::stored::{EXCHANGE, StoredDelivery, queued_key};
use super::tree::{Options, Tree};
use super::turn::{Shared, Turn, quoted};
use crate::mqtt::config::Qos;
use crate::mqtt::topic::check_topic_name;
use crate::state::value::to_cbor;

#[derive(Default)]
pub(super) struct Exchange {
    pub(super) tree: Tree,
    pub(super) connectors: SubscribedConnectors,
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    /// The memory that queues have gained since the last commit.
    fresh_bytes: usize,
    /// The subscriptions that match a record. Kept to save an allocation.
    found: Vec<(u64, Options)>,
}

/// A stored record that some sessions have not got yet.
struct Waiting {
    number: u64,
    record: Record,
    /// The last persistent session that has its copy; `None` if nothing is served.
    served: Option<u64>,
}

enum Spread {
    /// All have the record. This is the reason code for its publisher.
    Done(u8),
    /// There is no room for more copies. This is the last session that has one.
    Until(u64),
}

impl Exchange {
    pub(super) fn new(connectors: SubscribedConnectors) -> Self {
        Self { connectors, ..Self::default() }
    }

    /// Adds a record that a start has found, in ascending order.
    pub(super) fn recover(&mut self, number: u64, value: &[u8]) {
        let stored: StoredDelivery<'_> = minicbor::decode(value).unwrap_or_default();
        let record = stored.record.and_then(|bytes| Record::decode(bytes));
        // A value that cannot be decoded has the empty topic, and is dropped with an event.
        let record = record.unwrap_or_else(|| Record::new(&Parts::default()));
        self.push_waiting(Waiting { number, record, served: stored.served });
    }

    /// Takes a record, and returns the reason code for its publisher.
    pub(super) fn publish(&mut self, record: Record, clients: &mut Clients, turn: &mut Turn<'_>) -> u8 {
        let mut served = None;
        if self.waiting.is_empty() {
            match self.spread(&record, None, clients, turn) {
                Spread::Done(reason) => return reason,
                Spread::Until(last) => served = Some(last),
            }
        }
        let waiting =
            Waiting { number: self.waiting.back().map_or(0, |last| last.number + 1), record, served };
        waiting.store(turn);
        self.push_waiting(waiting);
        code::SUCCESS
    }

    /// Goes on with the records that wait, while there is room.
    pub(super) fn resume(&mut self, clients: &mut Clients, turn: &mut Turn<'_>) {
        while let Some(mut waiting) = self.waiting.pop_front_if(|_| turn.has_room()) {
            if let Spread::Until(last) = self.spread(&waiting.record, waiting.served, clients, turn) {
                waiting.served = Some(last);
                waiting.store(turn);
                return self.waiting.push_front(waiting);
            }
            self.waiting_bytes -= waiting.memory_bytes();
            turn.write(queued_key(EXCHANGE, waiting.number), None);
        }
    }

    /// Whether clients may publish. They wait for a commit before what waits for it fills a queue.
    pub(super) fn is_open(&self) -> bool {
        self.waiting.is_empty() && !self.is_congested() && self.connectors.are_open()
    }

    pub(super) fn is_congested(&self) -> bool {
        FRESH_BYTES_MAX <= self.fresh_bytes
    }

    /// What is in the queues may leave now.
    pub(super) fn on_committed(&mut self) {
        self.fresh_bytes = 0;
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    fn push_waiting(&mut self, waiting: Waiting) {
        self.waiting_bytes += waiting.memory_bytes();
        self.waiting.push_back(waiting);
    }

    fn spread(
        &mut self,
        record: &Record,
        served: Option<u64>,
        clients: &mut Clients,
        turn: &mut Turn<'_>,
    ) -> Spread {
        let parts = record.parts();
        let mut is_taken = served.is_some();
        if served.is_none() {
            if parts.topic.starts_with(BRIDGE_STATE) {
                turn.common.status.discarded += 1;
                return Spread::Done(code::NO_SUBSCRIBERS);
            }
            // Subscribers disconnect at a control character.
            if parts.topic.starts_with('$') || check_topic_name(parts.topic).is_err() {
                let why = "begins with `$`, has a control character or too many levels";
                turn.event("topic-refused", &format!("dropped a record: {} {why}", quoted(parts.topic)));
                turn.common.status.dropped += 1;
                return Spread::Done(code::TOPIC_INVALID);
            }
            is_taken = self.connectors.pass(record, &parts, turn);
            if let Some(bytes) = parts.skipped_bytes {
                let text = format!(
                    "skipped a record of {bytes} bytes on {}: the limit is 1 MiB",
                    quoted(parts.topic)
                );
                turn.event("packet-too-large", &text);
                turn.common.status.dropped += 1;
                return Spread::Done(code::SUCCESS);
            }
            if parts.retain {
                retained::retain(record, &parts, turn);
            }
        }
        let mut found = std::mem::take(&mut self.found);
        self.tree.find(Some(parts.topic), &mut found);
        found.sort_unstable_by_key(|(incarnation, _)| *incarnation);
        if parts.origin.is_none() && !is_taken && !parts.retain && !is_heard(parts.qos(), &found) {
            turn.common.status.unheard += 1;
            parts.topic.clone_into(&mut turn.common.status.unheard_topic);
        }
        let spread = if !found.is_empty() {
            self.copy((turn.share(record.clone()), &parts), &found, served, clients, turn)
        } else if is_taken || parts.retain {
            Spread::Done(code::SUCCESS)
        } else {
            if parts.origin.is_some() {
                turn.common.status.unrouted += 1;
                parts.topic.clone_into(&mut turn.common.status.unrouted_topic);
            }
            Spread::Done(code::NO_SUBSCRIBERS)
        };
        found.clear();
        self.found = found;
        spread
    }

    /// Gives each session one copy, with the highest QoS and all identifiers of its filters [3.3.4-2, -4].
    fn copy(
        &mut self,
        (record, parts): (Rc<Shared>, &Parts<'_>),
        found: &[(u64, Options)],
        served: Option<u64>,
        clients: &mut Clients,
        turn: &mut Turn<'_>,
    ) -> Spread {
        let is_stored = |(incarnation, options): &(u64, Options)| {
            clients.get(*incarnation).is_some_and(|it| it.queue.stores(parts.qos().min(options.qos())))
        };
        if found.iter().any(is_stored) {
            turn.port.commit();
        }
        let awaited = turn.awaited();
        let mut last = None;
        let mut is_full = false;
        self.fresh_bytes += record.bytes().len() + found.len() * COPY_BYTES;
        for filters in found.chunk_by(|one, other| one.0 == other.0) {
            let incarnation = filters[0].0;
            let Some(client) = clients.touch(incarnation) else { continue };
            let mut qos = None;
            let mut retain = false;
            let mut identifiers = Vec::new();
            let is_own = parts.origin == Some(client.origin);
            for &(_, options) in filters.iter().filter(|(_, options)| !is_own || !options.is_no_local()) {
                qos = qos.max(Some(parts.qos().min(options.qos())));
                retain |= parts.retain && options.keeps_retain();
                add_identifier(options, &mut identifiers);
            }
            let Some(qos) = qos else { continue };
            if client.queue.stores(qos) {
                // The first copy takes no more room than the record would if it waited.
                is_full = is_full || last.is_some() && !turn.has_room();
                if is_full || Some(incarnation) <= served {
                    continue;
                }
                last = Some(incarnation);
            } else if served.is_some() {
                continue;
            }
            client.deliver(Delivery { record: Rc::clone(&record), qos, retain, identifiers }, awaited, turn);
            clients.recount(incarnation);
        }
        clients.shed(turn);
        last.filter(|_| is_full).map_or(Spread::Done(code::SUCCESS), Spread::Until)
    }
}

impl Waiting {
    fn store(&self, turn: &mut Turn<'_>) {
        let record = Some(self.record.bytes().into());
        let served = self.served;
        let value = to_cbor(&StoredDelivery { record, served, ..StoredDelivery::default() });
        turn.write(queued_key(EXCHANGE, self.number), Some(value));
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.record.bytes().len()
    }
}

/// Whether a result with this QoS reaches a subscriber. One with QoS 0 may only be watching, so it counts
/// only for a result with QoS 0.
pub(super) fn is_heard(qos: Qos, found: &[(u64, Options)]) -> bool {
    found.iter().any(|(_, options)| qos.min(Qos::AtLeastOnce) <= options.qos())
}

/// Below this topic a Mosquitto that bridges says, unasked, whether it is connected. That is no trouble.
const BRIDGE_STATE: &str = "$SYS/broker/connection/";
/// The memory that queues may gain between two commits: half of what one of them holds.
const FRESH_BYTES_MAX: usize = super::client::QUEUE_MEMORY_BYTES_MAX / 2;
/// About the memory of a record's entry in a queue.
const COPY_BYTES: usize = 64;
