//! The ingresses and egresses of a worker, whatever their kind.
//!
//! [`Connectors`] holds each [`Connector`] that runs on this worker, with its routers and backlog, and sums
//! up their conditions. `drive` passes inputs to them, and `refill` drains their backlogs. `records` is the
//! [`WorkerApi`](fogfun_core::connector::WorkerApi) through which they call back.
//!
//! A connector with a *home* belongs to the key group of its name, and has an address there. Other workers
//! send its values to that address, and its backlog and dead letters are stored under it.
//!
//! Invariant: the total of memory is the sum over each connector's last read condition. A connector whose
//! condition may have changed since that read is in the list of connectors to flush.

use std::collections::BTreeMap;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{ConnectionStatus, ConnectorStatus, QueueKind, Stopped, WorkerStatus};
use fogfun_core::connector::flink_move::MovePhase;
use fogfun_core::connector::io::WallClock;
use fogfun_core::connector::shared_session::{OutboxLoad, RESULT_TYPENAME, SessionUpdate};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorConfig, ConnectorPlacement, ConnectorRole, KeptKeys, MemoryUse,
    MessageId, SenderOutboxUsage, StoredEntries,
};
use fogfun_core::function::router::Router;
use fogfun_core::state::base::BaseError;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::Envelope;
use fogfun_core::support::DataFeatures;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::Message;
use fogfun_core::value::{Address, TypeName};
use fogfun_core::watch::RecentOutcomes;
use smol_str::SmolStr;

use super::CONNECTOR_TYPE;
use super::io::{ConnectorIndex, WorkerIndex};

mod awake;
mod backlog;
mod deadlines;
mod discard;
mod drive;
mod expired_results;
mod flink_move;
mod former_outboxes;
mod growth;
mod held_senders;
mod listings;
mod order;
mod orphans;
mod outages;
mod outflow;
mod outrun;
mod overload;
mod paced_results;
mod per_connector;
mod questions;
mod readings;
mod records;
mod refill;
mod refused_results;
mod retries;
mod shared_session;
mod stored_keys;

use awake::AwakeConnectors;
use backlog::StoredBacklog;
use deadlines::OutboxLoadSubscription;
pub(super) use drive::ValueOutcome;
use flink_move::MoveState;
pub(super) use flink_move::{relayed_timer, stand_in};
use former_outboxes::FormerOutbox;
use growth::{BacklogGrowth, OutrunDetector};
use held_senders::{AllowanceLeft, SenderAllowance};
use listings::IdListings;
use order::OrderGroup;
use orphans::OrphanedConnector;
use outages::SourceOutages;
use outflow::{EgressCounts, OutflowMonitor};
use outrun::OutrunEgresses;
use overload::WaitingTopics;
use per_connector::PerConnector;
use questions::QuestionFailures;
pub(super) use questions::complete_answer;
pub(super) use refused_results::TopicHash;
pub(super) use stored_keys::StoredConnectors;

pub(super) struct Connectors {
    slots: PerConnector<ConnectorSlot>,
    /// The slots whose connector runs here, in ascending order.
    open: Vec<ConnectorIndex>,
    /// The first open slot for each name under which connectors store their data.
    by_name: BTreeMap<SmolStr, ConnectorIndex>,
    awake: AwakeConnectors,
    order_groups: Vec<OrderGroup>,
    former_outboxes: Vec<FormerOutbox>,
    load_reports: Vec<OutboxLoadSubscription>,
    /// The number of egresses that share the storage for backlogs, and of those among them on this worker.
    all_egresses: usize,
    own_egresses: usize,
    /// The number of outboxes that share the memory for outboxes. An order group counts as one.
    outboxes: usize,
    /// False only if all backlogs were empty at the end of a turn, and still are.
    may_have_backlog: bool,
    growth: BacklogGrowth,
    /// How large the backlogs may grow on this disk, by the last measurement of its free space.
    disk_bytes_max: u64,
    /// The last trusted reading of the wall clock.
    trusted_clock: Option<WallClock>,
    outrun: OutrunEgresses,
    outages: SourceOutages,
    /// The slots whose connector has received a value since its last flush.
    unflushed: Vec<ConnectorIndex>,
    bytes: MemoryUse,
    /// The stored sessions that the module does not name, with their unsent records; or why they cannot be
    /// read. A running node lists only those that have some.
    orphans: Result<Vec<OrphanedConnector>, BaseError>,
    /// Stored keys that no connector of the module uses. They are kept because a later module may need them
    /// again.
    kept: Vec<Box<dyn KeptKeys>>,
    /// The messages of one record. Kept to save an allocation.
    routed: Vec<Message>,
    listings: IdListings,
    moving: MoveState,
    /// Whether the module has an MQTT listener, on any worker.
    has_listener: bool,
    /// The features that all members of the cluster support.
    features: DataFeatures,
    failures: QuestionFailures,
    /// When to read a backlog again, if no commit will trigger that read.
    next_read: Option<Instant>,
}

/// One connector of the module, and what the worker keeps for it.
struct ConnectorSlot {
    config: Arc<dyn ConnectorConfig>,
    /// Properties of the config, cached here because each record needs them.
    role: ConnectorRole,
    orders_by_sender: bool,
    has_expiring_backlog: bool,
    answers_questions: bool,
    takes_requests: bool,
    outbox_owner: Option<ConnectorIndex>,
    posted_types: &'static [&'static str],
    /// An index into the order groups.
    order_group: Option<usize>,
    /// Whether the egress's values are [readings]. It is false on a board without late commits.
    takes_readings: bool,
    /// `None` if the connector runs on every worker.
    home: Option<StorageAddress>,
    /// The index of the first slot with the same `flow_name`. Such connectors share their counts in `status`.
    flow: usize,
    /// `None` if it does not run on this worker, and while the worker calls it.
    connector: Option<Box<dyn Connector>>,
    routers: Vec<Box<dyn Router>>,
    /// The common prefix of the message ids of its records.
    ids: MessageId,
    condition: ConnectorCondition,
    is_unflushed: bool,
    /// Updates about a shared MQTT session from its other connectors, delivered at this connector's next
    /// flush.
    session_updates: Vec<SessionUpdate>,
    /// The owners of the other sessions that may still have results of this egress. It is closed meanwhile.
    awaited_outboxes: Vec<ConnectorIndex>,
    /// The load of a shared outbox on another worker, with the results that were posted since its report.
    reported_load: Option<OutboxLoad>,
    backlog: StoredBacklog,
    /// Counts since the start the records that an ingress has received, or the results that have entered an
    /// egress's outbox.
    records: u64,
    away_since: Option<Instant>,
    outflow: OutflowMonitor,
    outrun: OutrunDetector,
    /// An [outrun] egress to which a record of this ingress has led, until the ingress asks for it.
    fed_egress: Option<ConnectorIndex>,
    waiting_topics: WaitingTopics,
    outcomes: RecentOutcomes,
}

struct StorageAddress {
    address: Address,
    key_group: KeyGroup,
}

impl Connectors {
    pub(super) fn new(module: &[Arc<dyn ConnectorConfig>]) -> Self {
        let slot = |(config, order_group)| ConnectorSlot::new(config, order_group, module);
        let find = |role| module.iter().position(|config| config.role() == role).map(ConnectorIndex);
        let (order_groups, group_of_each) = OrderGroup::all_of(module);
        let slots: Vec<_> = module.iter().zip(group_of_each).map(slot).collect();
        let egresses = slots.iter().filter(|slot| slot.stores_results());

        Self {
            all_egresses: egresses.clone().count(),
            own_egresses: 0,
            outboxes: order_groups.len() + egresses.filter(|slot| slot.order_group.is_none()).count(),
            slots: slots.into(),
            open: Vec::new(),
            by_name: BTreeMap::new(),
            awake: AwakeConnectors::new(module.len()),
            order_groups,
            former_outboxes: Vec::new(),
            load_reports: Vec::new(),
            may_have_backlog: true,
            growth: BacklogGrowth::default(),
            disk_bytes_max: u64::MAX,
            trusted_clock: None,
            outrun: OutrunEgresses::default(),
            outages: SourceOutages::default(),
            unflushed: Vec::new(),
            bytes: MemoryUse::default(),
            orphans: Ok(Vec::new()),
            kept: Vec::new(),
            routed: Vec::new(),
            listings: IdListings::default(),
            moving: MoveState::new(find(ConnectorRole::Gateway)),
            has_listener: find(ConnectorRole::Listener).is_some(),
            features: DataFeatures::LAST_RELEASE,
            failures: QuestionFailures::default(),
            next_read: None,
        }
    }

    pub(super) fn bytes(&self) -> MemoryUse {
        self.bytes
    }

    /// Takes note that the intake of this worker or another one has closed or opened.
    pub(super) fn on_intake(&mut self, now: Instant, worker: WorkerIndex, is_closed: bool) {
        self.outages.on_intake(now, worker, is_closed);
    }

    /// Whether an outage keeps the records of this function from the node.
    pub(super) fn is_cut_off(&self, now: Instant, function_type: &TypeName) -> bool {
        self.outages.is_cut_off(now, function_type)
    }

    pub(super) fn has_listener(&self) -> bool {
        self.has_listener
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let own = self.awake_slots().filter_map(ConnectorSlot::poll_timeout).chain(self.awake.poll_timeout());
        own.chain(self.listings.poll_timeout()).chain(self.moving.poll_timeout()).chain(self.next_read).min()
    }

    pub(super) fn owes_page(&self) -> bool {
        self.listings.owes_page()
    }

    pub(super) fn listings(&mut self) -> &mut IdListings {
        &mut self.listings
    }

    pub(super) fn moving(&mut self) -> &mut MoveState {
        &mut self.moving
    }

    #[inline]
    pub(super) fn phase(&self) -> MovePhase {
        self.moving.phase()
    }

    /// Writes each connector's changes into the frame of `epoch`.
    pub(super) fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        self.awake.on_cut();
        for position in 0..self.awake.slots().len() {
            let index = self.awake.slots()[position];
            if let Some(connector) = &mut self.slots[index].connector {
                connector.cut(epoch, frame);
                self.read_condition(index);
            }
        }
    }

    pub(super) fn is_open(&self, connector: ConnectorIndex) -> bool {
        self.slots[connector].connector.is_some()
    }

    pub(super) fn are_stopped(&self) -> bool {
        self.slots.iter().all(|slot| !slot.condition.delays_stop)
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.may_have_backlog && self.awake_slots().any(|slot| !slot.backlog.is_empty())
    }

    pub(super) fn backlog_bytes(&self) -> u64 {
        self.awake_slots().map(|slot| slot.backlog.bytes()).sum()
    }

    /// Adds the connectors of damaged key groups, and their backlogs, to what waits for the repair.
    pub(super) fn add_stopped(&self, stopped: &mut Stopped) {
        let names = self.orphans.iter().flatten().map(|orphan| orphan.name.clone());
        stopped
            .connectors
            .extend(names.filter(|name| stopped.groups.contains(&KeyGroup::from_id(name).number())));
        let is_stopped = |home: &StorageAddress| stopped.groups.contains(&home.key_group.number());
        for slot in self.slots.iter().filter(|slot| slot.home.as_ref().is_some_and(is_stopped)) {
            let is_closed = slot.connector.is_none() || slot.condition.is_closed;
            stopped.connectors.extend(is_closed.then(|| slot.config.name().to_string()));
            if is_closed && !slot.is_ingress() {
                stopped.results += slot.backlog.records();
            } else {
                stopped.messages += slot.backlog.records();
            }
        }
    }

    /// Whether the peer of the ingress with this name may still resend old records. The worker then keeps
    /// their message ids, even if they have expired.
    pub(super) fn expects_repeats(&self, now: Instant, name: &str) -> bool {
        let connector = self.find(name).and_then(|index| self.slots[index].connector.as_ref());
        connector.is_some_and(|connector| connector.expects_repeats(now))
    }

    /// The first connector that still expects records from the downtime, and a description of them.
    pub(super) fn awaited(&self, now: Instant) -> Option<(&TypeName, &'static str)> {
        let mut open = self.open.iter().map(|&index| &self.slots[index]);
        open.find_map(|slot| Some((slot.config.name(), slot.awaited(now)?)))
    }

    /// The due time of the first overdue tick that has not been sent, in milliseconds of runtime time.
    pub(super) fn overdue_ms(&self, now: Instant, failing: &[Address]) -> Option<i64> {
        self.open
            .iter()
            .filter_map(|&index| self.slots[index].connector.as_ref()?.overdue_ms(now, failing))
            .min()
    }

    pub(super) fn flow_of(&self, connector: ConnectorIndex) -> usize {
        self.slots[connector].flow
    }

    pub(super) fn flow_names(&self) -> Vec<&str> {
        self.slots.iter().map(|slot| slot.config.flow_name()).collect()
    }

    /// Adds the connectors to `status`, and the records and keys that removed connectors have left in
    /// storage.
    pub(super) fn add_status(
        &self,
        now: Instant,
        mut status: WorkerStatus,
    ) -> Result<WorkerStatus, &BaseError> {
        for orphan in self.orphans.as_ref()?.iter().filter(|orphan| orphan.unsent() > 0) {
            status.records_without_session += orphan.unsent();
            status.egresses_without_session.push(orphan.name.clone());
        }
        for kept in &self.kept {
            kept.add_status(&mut status);
        }

        for &index in &self.open {
            self.slots[index].config.add_status(&mut status);
            self.slots[index].add_progress(now, &mut status);
        }

        // The egress with the largest backlog reports the storage that all of them fill, so that an outage
        // raises one alarm.
        let largest =
            self.slots.iter().filter(|slot| slot.is_held_up(now)).max_by_key(|slot| slot.backlog.bytes());
        for slot in self.slots.iter() {
            let Some(mut connector) = slot.status(&status) else { continue };
            if largest.is_some_and(|largest| largest.config.name() == slot.config.name()) {
                connector.backlog_percent = self.growth.percent();
                connector.backlog_full_in_ms = self.growth.full_in_ms();
                connector.is_backlog_bound_by_disk = self.growth.bytes_max() == self.disk_bytes_max;
            } else if slot.is_held_up(now) {
                connector.backlog_percent = self.growth.percent_of(slot.backlog.bytes());
            }
            if let Some(&owner) = slot.awaited_outboxes.first() {
                connector.waits_for = Some(self.slots[owner].config.name().to_string());
                connector.unmoved_since_ms = None;
            }
            status.connectors.push(connector);
        }

        Ok(status)
    }

    /// Resets the refusal statistics of the connector that owns the dead letter with this key, because the
    /// operator has retried or dropped that dead letter.
    pub(super) fn forget_refusals(&mut self, dead_letter: &[u8]) {
        if let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(dead_letter)
            && function_type == CONNECTOR_TYPE.as_str()
        {
            for slot in self.slots.iter_mut().filter(|slot| slot.is_named(id)) {
                slot.outcomes = RecentOutcomes::default();
            }
        }
    }

    /// Asserts that the cached memory size of each flushed connector is current, in debug builds only.
    pub(super) fn assert_sum(&self) {
        let is_counted = |slot: &ConnectorSlot| {
            slot.connector
                .as_ref()
                .is_none_or(|connector| connector.condition().bytes == slot.condition.bytes)
        };
        debug_assert!(self.slots.iter().all(|slot| slot.is_unflushed || is_counted(slot)));
    }

    /// Why the node must not start while stored keys of removed connectors are unused, one reason per line.
    /// `None` if it may start.
    fn refusal(&self) -> Option<String> {
        let refusals: Vec<String> = self.kept.iter().flat_map(|kept| kept.refusals()).cloned().collect();
        (!refusals.is_empty()).then(|| refusals.join("\n"))
    }

    /// Handles `doctor --accept` for the stored keys of removed connectors. Returns the entries to write,
    /// which record that the operator has accepted the data loss.
    fn accept_loss(&mut self) -> StoredEntries {
        self.kept.iter_mut().flat_map(|kept| kept.accept_loss()).collect()
    }

    /// The slot of the connector that runs on this worker and stores its data under this name.
    fn find(&self, name: &str) -> Option<ConnectorIndex> {
        self.by_name.get(name).copied()
    }

    fn runs_here(&self, index: ConnectorIndex) -> bool {
        self.open.binary_search(&index).is_ok()
    }

    fn awake_slots(&self) -> impl Iterator<Item = &ConnectorSlot> {
        self.awake.slots().iter().map(|&index| &self.slots[index])
    }

    /// The group whose order the results of an egress follow.
    #[inline]
    fn order_group(&self, index: ConnectorIndex) -> Option<&OrderGroup> {
        Some(&self.order_groups[self.slots[index].order_group?])
    }

    fn on_backlog_grown(&mut self, index: ConnectorIndex) {
        self.awake.wake(index);
        self.may_have_backlog = true;
    }

    fn on_backlogs_empty(&mut self) {
        self.may_have_backlog = false;
        self.growth = BacklogGrowth::default();
        for group in &mut self.order_groups {
            group.on_backlogs_empty();
        }
    }

    /// Whether this is an ingress that a move to Flink has closed. Records that are posted to it wait in its
    /// backlog.
    fn is_closed_by_move(&self, index: ConnectorIndex) -> bool {
        self.phase().closes_ingresses() && self.slots[index].is_ingress()
    }

    /// The slot of the ingress that a dead letter belongs to. If several ingresses store their data under
    /// this name, the dead letter's topic decides.
    fn find_ingress(&self, name: &str, letter: &Envelope) -> Option<ConnectorIndex> {
        let topic = letter.headers.as_ref().and_then(|headers| headers.text("topic")).unwrap_or_default();
        let reads = |slot: &ConnectorSlot| slot.is_named(name) && slot.config.pattern_of(topic).is_some();
        let index = self.open.iter().copied().find(|&index| reads(&self.slots[index])).or(self.find(name));
        index.filter(|&index| self.slots[index].takes_in(letter))
    }

    fn read_again_at(&mut self, at: Instant) {
        self.next_read = Some(self.next_read.map_or(at, |other| other.min(at)));
    }

    pub(super) fn features(&self) -> DataFeatures {
        self.features
    }

    /// Sets the features that all members support. A connector may have been waiting for one of them.
    pub(super) fn set_features(&mut self, features: DataFeatures) {
        if features != self.features {
            self.features = features;
            for position in 0..self.open.len() {
                self.flush_later(self.open[position]);
            }
        }
    }

    fn flush_later(&mut self, index: ConnectorIndex) {
        if !std::mem::replace(&mut self.slots[index].is_unflushed, true) {
            self.unflushed.push(index);
        }
    }

    fn read_condition(&mut self, index: ConnectorIndex) -> ConnectorCondition {
        let slot = &mut self.slots[index];
        let old = slot.condition.bytes;
        let sum = self.bytes;
        slot.condition = slot.current_condition();
        let new = slot.condition.bytes;
        self.bytes = MemoryUse {
            all: sum.all - old.all + new.all,
            held: sum.held - old.held + new.held,
            outbox: sum.outbox - old.outbox + new.outbox,
        };
        if let Some(group) = slot.order_group {
            self.order_groups[group].on_outbox_resized(old.outbox, new.outbox);
        }
        slot.condition
    }

    /// Whether an egress's outbox can take more: it is within its limit, and the connector itself has room.
    fn has_outbox_room(&self, index: ConnectorIndex, outboxes_bytes: usize) -> bool {
        let bytes_max = self.outbox_limit(index, outboxes_bytes);
        if let Some(group) = self.order_group(index) {
            return group.outbox_bytes() <= bytes_max;
        }
        let slot = &self.slots[index];
        slot.condition.bytes.outbox <= bytes_max && slot.room() > 0
    }

    /// The bytes that an egress's outbox may take: its equal share of `outboxes_bytes`. An outbox of its own
    /// at a connected peer may also take what the others leave, so that idle egresses do not slow it down.
    /// All outboxes together thus stay below twice `outboxes_bytes`.
    fn outbox_limit(&self, index: ConnectorIndex, outboxes_bytes: usize) -> usize {
        let share = self.outbox_bytes_max(outboxes_bytes);
        if self.order_group(index).is_some() {
            return share;
        }

        // The egresses of a group divide its share while they are still separate.
        let slot = &self.slots[index];
        let share = share / slot.order_group.map_or(1, |group| self.order_groups[group].egresses());
        if !slot.keeps_pace_with_peer() {
            return share;
        }
        let of_others = self.bytes.outbox - slot.condition.bytes.outbox;
        share.max(outboxes_bytes.saturating_sub(of_others))
    }

    /// Whether a new result of this sender must go to the stored backlog instead of the outbox, because the
    /// sender already has results held there, or has used up its share of the outbox.
    fn holds_back(&self, index: ConnectorIndex, sender: Option<&Address>, outboxes_bytes: usize) -> bool {
        let slot = &self.slots[index];
        let queue = slot.queue_of(sender);
        let is_trusted = queue.is_moving || !slot.condition.is_away;
        let allowance = if is_trusted { SenderAllowance::Moving } else { SenderAllowance::Still };
        slot.backlog.held.contains(sender)
            || allowance.room(queue, self.outbox_bytes_max(outboxes_bytes)) == AllowanceLeft::Used
    }

    /// How much of its share of an outbox a sender has left for records from the stored backlog.
    fn room_of(
        &self,
        index: ConnectorIndex,
        sender: Option<&Address>,
        outboxes_bytes: usize,
    ) -> AllowanceLeft {
        let queue = self.slots[index].queue_of(sender);
        let is_trusted = queue.is_moving && self.has_outbox_room(index, outboxes_bytes);
        let allowance = if is_trusted { SenderAllowance::Moving } else { SenderAllowance::Still };
        allowance.room(queue, self.outbox_bytes_max(outboxes_bytes))
    }

    /// If a sender whose records were left in the backlog has room in the outbox again, returns the arrival
    /// number from which to read them.
    fn held_due(&self, index: ConnectorIndex, outboxes_bytes: usize) -> Option<u64> {
        let is_due =
            |sender: Option<&Address>| self.room_of(index, sender, outboxes_bytes) == AllowanceLeft::Half;
        self.slots[index].backlog.held.first_of(is_due)
    }

    /// The part of the memory for all outboxes that one of them may take.
    fn outbox_bytes_max(&self, of_all: usize) -> usize {
        of_all / self.outboxes.max(1)
    }

    /// This worker's part of a storage that all backlogs share. It follows the number of its egresses.
    fn share_of(&self, of_node: u64) -> u64 {
        of_node / self.all_egresses.max(1) as u64 * self.own_egresses.max(1) as u64
    }
}

impl ConnectorSlot {
    fn new(
        config: &Arc<dyn ConnectorConfig>,
        order_group: Option<usize>,
        module: &[Arc<dyn ConnectorConfig>],
    ) -> Self {
        let index_of =
            |name: &TypeName| module.iter().position(|config| config.name() == name).map(ConnectorIndex);
        // The name's length was checked when the module was read.
        let address = Address::new(CONNECTOR_TYPE, config.home_id()).ok();
        let address = if config.placement() == ConnectorPlacement::Owner { address } else { None };
        let policy = config.outbox_policy();

        Self {
            config: Arc::clone(config),
            role: config.role(),
            orders_by_sender: policy.is_some_and(|policy| policy.orders_by_sender),
            has_expiring_backlog: policy.is_some_and(|policy| policy.has_expiring_backlog),
            answers_questions: policy.is_some_and(|policy| policy.answers_questions),
            takes_requests: policy.is_some_and(|policy| policy.takes_requests),
            takes_readings: false,
            outbox_owner: policy.and_then(|policy| index_of(policy.outbox_owner?)),
            posted_types: config.posted_types(),
            order_group,
            home: address.map(|address| StorageAddress { key_group: address.key_group(), address }),
            flow: module.iter().take_while(|other| other.flow_name() != config.flow_name()).count(),
            connector: None,
            routers: Vec::new(),
            ids: MessageId::NONE,
            condition: ConnectorCondition::default(),
            is_unflushed: false,
            session_updates: Vec::new(),
            awaited_outboxes: Vec::new(),
            reported_load: None,
            backlog: StoredBacklog::default(),
            records: 0,
            away_since: None,
            outflow: policy.map(|policy| OutflowMonitor::with_rate(policy.rate_interval)).unwrap_or_default(),
            outrun: OutrunDetector::default(),
            fed_egress: None,
            waiting_topics: WaitingTopics::default(),
            outcomes: RecentOutcomes::default(),
        }
    }

    fn home(&self) -> &StorageAddress {
        let Some(home) = &self.home else { unreachable!("{} has no home to store in", self.config.name()) };
        home
    }

    #[inline]
    fn is_ingress(&self) -> bool {
        self.role == ConnectorRole::Ingress
    }

    fn only_sends(&self) -> bool {
        matches!(self.role, ConnectorRole::Egress | ConnectorRole::SharedOutbox)
    }

    /// Whether the results of functions can wait in this connector's backlog.
    fn stores_results(&self) -> bool {
        self.home.is_some() && self.counts_results()
    }

    /// Whether the connector has results of its own. Those in a shared outbox count at their egresses.
    fn counts_results(&self) -> bool {
        !matches!(self.role, ConnectorRole::Ingress | ConnectorRole::SharedOutbox)
    }

    #[inline]
    fn shares_outbox(&self) -> bool {
        self.outbox_owner.is_some()
    }

    fn is_idle(&self) -> bool {
        let has_work = |connector: &dyn Connector| !self.only_sends() || connector.unsent() > 0;
        !self.connector.as_deref().is_some_and(has_work)
            && !self.condition.is_dirty
            && self.backlog.is_empty()
            && self.outrun.since().is_none()
    }

    /// Whether this is an egress whose backlog can grow until the storage is full.
    fn is_held_up(&self, now: Instant) -> bool {
        let is_slow = self.outrun.since().is_some_and(|since| now >= since + BURST_TIME);
        let can_grow = is_slow || !self.keeps_pace_with_peer() || !self.backlog.refused.is_empty();
        self.role == ConnectorRole::Egress && can_grow && !self.backlog.is_empty()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.connector.as_ref()?.poll_timeout()
    }

    /// Whether a value is a record for this ingress, and not a result for the outbox of its session.
    #[inline]
    fn takes_in(&self, envelope: &Envelope) -> bool {
        self.is_ingress() && envelope.value.typename != RESULT_TYPENAME
    }

    /// Whether results leave as fast as the peer takes them, and none expires for being late. Only such an
    /// egress can be [outrun].
    #[inline]
    fn keeps_pace_with_peer(&self) -> bool {
        !self.condition.is_away && !self.has_expiring_backlog && self.awaited_outboxes.is_empty()
    }

    /// Whether this value comes from another connector of the node, and not from a function. It is recognised
    /// by its type, because it may have crossed a channel or a backlog since.
    #[inline]
    fn is_posted(&self, Envelope { caller, value: argument, .. }: &Envelope) -> bool {
        caller.is_none()
            && argument.value.is_some()
            && self.posted_types.contains(&argument.typename.as_str())
    }

    fn queue_of(&self, sender: Option<&Address>) -> SenderOutboxUsage {
        self.connector.as_ref().map(|connector| connector.queue_of(sender)).unwrap_or_default()
    }

    fn is_named(&self, name: &str) -> bool {
        self.home.as_ref().is_some_and(|home| home.address.id() == name)
    }

    fn status(&self, worker: &WorkerStatus) -> Option<ConnectorStatus> {
        let connector = self.connector.as_ref()?;
        let mut general = ConnectorStatus {
            name: self.config.name().to_string(),
            peer: Some(self.config.place()),
            connection: if self.away_since.is_some() {
                ConnectionStatus::Waiting
            } else {
                ConnectionStatus::Connected
            },
            away_since_ms: self.away_since.map(|since| since.as_millis()),
            intake_open: worker.intake_closed.is_none(),
            outbox_entries: connector.unsent(),
            ..ConnectorStatus::default()
        };
        if self.is_ingress() {
            general.received = self.records;
        } else {
            general.published = self.records.saturating_sub(general.outbox_entries);
        }
        let mut status = connector.status(general)?;
        status.outbox_entries += self.backlog.records();
        status.outrun_since_ms = self.outrun.since().map(|since| since.as_millis());
        status.has_expiry |= self.has_expiring_backlog;
        let grace_until_ms = status.unmoved_since_ms.unwrap_or(0);
        status.unmoved_since_ms =
            self.outflow.unmoved_since().map(|since| since.as_millis().max(grace_until_ms));
        status.is_unmoved_since_start = self.outflow.is_unmoved_since_start();
        status.problems.extend(self.backlog.refused.problem());
        Some(status)
    }

    fn add_progress(&self, now: Instant, status: &mut WorkerStatus) {
        let Some(connector) = &self.connector else { return };
        connector.add_progress(now, status);
        // Skip a connector that runs on every worker (it has no `home`). Those are the HTTP ports, whose
        // server counts their requests.
        if self.home.is_none() || !matches!(self.role, ConnectorRole::Ingress | ConnectorRole::Egress) {
            return;
        }
        let name = self.config.name().as_str();
        status.refusals.push(self.outcomes.status(now, name));
        if !self.is_ingress() {
            let kind = if self.answers_questions { QueueKind::Questions } else { QueueKind::Results };
            status.queues.push(self.outflow.status(now, (kind, name), connector.records_since_oldest()));
        }
    }

    /// Notes whether the peer is away, and whether results are being delivered. `self.condition` must be
    /// current.
    fn observe(&mut self, now: Instant) {
        if self.condition.is_away {
            self.away_since.get_or_insert(now);
        } else if let Some(since) = self.away_since.take() {
            self.outflow.on_peer_back(now, since);
        }
        self.observe_outflow(now);
    }

    fn observe_outflow(&mut self, now: Instant) {
        if let Some(connector) = &self.connector
            && self.counts_results()
        {
            let counts = EgressCounts {
                entered: self.records,
                in_outbox: connector.unsent(),
                in_backlog: self.backlog.records(),
                at_peer: connector.questions_at_peer(),
            };
            self.outflow.observe_transfer(connector.last_slow_transfer());
            let left = self.outflow.observe(now, counts);
            self.outcomes.count(now, left);
        }
    }

    fn awaited(&self, now: Instant) -> Option<&'static str> {
        if self.is_ingress() && !self.backlog.is_empty() {
            return Some("the records that wait on storage");
        }
        let is_absent = self.away_since.is_some_and(|since| now >= since + ABSENT_AFTER);
        if is_absent {
            return None;
        }
        self.connector.as_ref()?.awaited()
    }

    fn current_condition(&self) -> ConnectorCondition {
        let mut condition = self.connector.as_ref().map_or(self.condition, |connector| connector.condition());
        condition.is_closed |= !self.awaited_outboxes.is_empty();
        condition
    }

    fn room(&self) -> usize {
        self.connector.as_ref().and_then(|connector| connector.room()).unwrap_or(usize::MAX)
    }
}

/// An egress that is outrun for less than this time only has a burst, so `status` does not warn that its
/// backlog fills. It waits as long before it reports an absent peer.
const BURST_TIME: Duration = Duration::from_secs(5);
/// A catch-up stops holding timers back for a peer that has been away for this long. Chosen: enough for a TLS
/// handshake on a small board, and for a peer that boots together with the node.
const ABSENT_AFTER: Duration = Duration::from_secs(5);
