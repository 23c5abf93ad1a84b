//! An *order group*: the egresses of a shared session whose results leave in the order of their arrival.
//!
//! ```text
//! backlog of valve   11       14 15     ─┐
//! backlog of pump       12 13       16  ─┴─ the lowest number first ─▶ the shared outbox
//! ```
//! Each egress keeps its own backlog. The order is stored only in the arrival numbers, which the backlogs'
//! keys have anyway.
//!
//! Invariants:
//! - A result's number is above those of all earlier results of its group on this worker. The counter of its
//!   key group stores that number, so a start continues from the highest counter of the group's egresses.
//! - While one egress of the group has a main queue, the new results of all of them enter their backlogs.
//! - An egress that is closed holds up the later results of the others. That ends when the session connects,
//!   the wait for the clock is over, or a former session has finished. Damage and refusals may last, so they
//!   hold up no other egress.
//! - A result that [would leave too late](super::deadlines) holds up the later ones until the outbox is
//!   shorter, or it expires.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::connector::ConnectorConfig;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;

use super::Connectors;
use super::backlog::MOVED_BYTES;
use crate::io::ConnectorIndex;
use crate::memory::MemoryShare;
use crate::storage::Storage;
use crate::{CONNECTOR_TYPE, InvocationMonitor, Worker};

#[derive(Default)]
pub(super) struct OrderGroup {
    /// The number of its egresses, on all workers.
    egresses: usize,
    last_arrival: u64,
    /// Whether one of its backlogs may have a main queue.
    has_main_queue: bool,
    /// The bytes that its egresses on this worker have in the shared outbox.
    outbox_bytes: usize,
}

impl OrderGroup {
    /// Returns the groups of a module, and for each connector the index of its group.
    pub(super) fn all_of(module: &[Arc<dyn ConnectorConfig>]) -> (Vec<Self>, Vec<Option<usize>>) {
        let mut keys = Vec::new();
        let mut groups = Vec::<Self>::new();
        let mut join = |key| {
            let order_index = keys.iter().position(|other| *other == key).unwrap_or(keys.len());
            if order_index == keys.len() {
                keys.push(key);
                groups.push(Self::default());
            }
            groups[order_index].egresses += 1;
            order_index
        };
        let of_connectors =
            module.iter().map(|config| config.outbox_policy()?.order_key.map(&mut join)).collect();
        (groups, of_connectors)
    }

    pub(super) fn egresses(&self) -> usize {
        self.egresses
    }

    #[inline]
    pub(super) fn has_main_queue(&self) -> bool {
        self.has_main_queue
    }

    pub(super) fn outbox_bytes(&self) -> usize {
        self.outbox_bytes
    }

    pub(super) fn on_backlog_grown(&mut self) {
        self.has_main_queue = true;
    }

    pub(super) fn on_backlogs_empty(&mut self) {
        self.has_main_queue = false;
    }

    /// Accounts for a change in the bytes that one of its egresses has in the shared outbox.
    pub(super) fn on_outbox_resized(&mut self, old_bytes: usize, new_bytes: usize) {
        self.outbox_bytes = self.outbox_bytes - old_bytes + new_bytes;
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Moves a page of a group's oldest results to the shared outbox, if that has room.
    pub(super) fn refill_in_order(&mut self, now: Instant, order_index: usize) {
        let outbox_bytes = self.connectors.order_groups[order_index].outbox_bytes;
        let bytes_max = self.connectors.outbox_bytes_max(self.account.share(MemoryShare::Outboxes));
        if outbox_bytes > bytes_max || !self.has_room_to_refill(outbox_bytes) {
            return;
        }

        let merged = self.connectors.main_queues_of(order_index, &self.storage);
        let mut heads: BinaryHeap<_> = merged.map(|index| self.connectors.head_of(index)).collect();

        let mut room = self.account.page_bytes();
        while room > 0
            && let Some(Reverse((_, index))) = heads.pop()
            && !self.connectors.slots[index].condition.is_closed
        {
            let last = heads.peek().map_or(u64::MAX, |Reverse((first, _))| *first);
            if self.connectors.first_would_leave_late(now, index, last, &self.storage) {
                break;
            }

            match self.refill_up_to(now, index, last, room) {
                Ok(bytes) => room = room.saturating_sub(bytes),
                Err(error) => {
                    self.connectors.slots[index].report_unreadable(error, &mut self.outputs);
                    continue;
                }
            }
            if self.connectors.slots[index].backlog.has_main_queue() {
                heads.push(self.connectors.head_of(index));
            }
        }

        let has_main_queue = self.connectors.main_queues_of(order_index, &self.storage).next().is_some();
        self.connectors.order_groups[order_index].has_main_queue = has_main_queue;
        self.flush_connectors(now);
    }

    /// Moves an egress's results up to the number `last` to the outbox. Returns how much of `room` they took.
    fn refill_up_to(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        last: u64,
        room: usize,
    ) -> Result<usize, BaseError> {
        let slot = &mut self.connectors.slots[index];
        let address = slot.home().address.clone();
        let page = slot.backlog.read_main_queue_up_to(&self.storage, &address, last, room)?;
        let bytes = page.records.iter().map(|record| record.bytes + MOVED_BYTES).sum();
        for record in page.records {
            if record.envelope.as_ref().is_some_and(|it| self.connectors.would_leave_late(now, index, it)) {
                return Ok(bytes);
            }
            self.move_to_outbox(now, index, &address, record);
        }
        if let Some(next) = page.next {
            self.connectors.slots[index].backlog.skip_to(next);
        }
        self.connectors.slots[index].report_lost(&mut self.outputs);
        Ok(bytes)
    }
}

impl Connectors {
    /// At a start, makes the new results of an egress's group follow those that the egress has stored.
    pub(super) fn recover_order(&mut self, index: ConnectorIndex, storage: &Storage<impl BaseRead>) {
        let slot = &self.slots[index];
        let Some(order_index) = slot.order_group else { return };
        let order_group = &mut self.order_groups[order_index];
        order_group.last_arrival =
            order_group.last_arrival.max(storage.arrivals()[slot.home().key_group.index()]);
        order_group.has_main_queue |= slot.backlog.has_main_queue();
    }

    /// Issues the arrival number of a value for a connector on this worker.
    #[inline]
    pub(super) fn next_arrival_of(
        &mut self,
        index: ConnectorIndex,
        key_group: KeyGroup,
        storage: &mut Storage<impl BaseRead>,
    ) -> u64 {
        let Some(order_index) = self.slots[index].order_group else {
            return storage.next_arrival(key_group);
        };
        let order_group = &mut self.order_groups[order_index];
        storage.restore_arrival(key_group, order_group.last_arrival);
        order_group.last_arrival = storage.next_arrival(key_group);
        order_group.last_arrival
    }

    /// Issues the arrival number of a message to a function or a connector.
    #[inline]
    pub(crate) fn next_arrival_at(
        &mut self,
        target: &Address,
        key_group: KeyGroup,
        storage: &mut Storage<impl BaseRead>,
    ) -> u64 {
        if !self.order_groups.is_empty()
            && *target.function_type() == CONNECTOR_TYPE
            && let Some(index) = self.find(target.id())
        {
            return self.next_arrival_of(index, key_group, storage);
        }
        storage.next_arrival(key_group)
    }

    /// The undamaged egresses of a group whose backlogs have a main queue.
    fn main_queues_of(
        &self,
        order_index: usize,
        storage: &Storage<impl BaseRead>,
    ) -> impl Iterator<Item = ConnectorIndex> {
        self.awake.slots().iter().copied().filter(move |&index| {
            let slot = &self.slots[index];
            slot.order_group == Some(order_index)
                && slot.backlog.has_main_queue()
                && !storage.is_damaged(slot.home().key_group)
        })
    }

    /// An egress's entry in the heap of a merge.
    fn head_of(&self, index: ConnectorIndex) -> Reverse<(u64, ConnectorIndex)> {
        Reverse((self.slots[index].backlog.first(), index))
    }
}
