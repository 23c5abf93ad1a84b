//! The filters of one session, and how far each has read the retained values.

use std::collections::VecDeque;

use smol_str::SmolStr;

use super::cursor::code;
use super::queue::{Delivery, Queue};
use super::retained::{self, COST_MAX};
use super::stored::{StoredFilter, filter_key};
use super::tree::{Options, Tree, filter_bytes, is_filter};
use super::turn::Turn;
use crate::mqtt::codec::fields::{property, put_variable};
use crate::small_map::SmallMap;
use crate::state::value::to_cbor;

#[derive(Debug, Default)]
pub(super) struct Filters {
    incarnation: u64,
    is_persistent: bool,
    all: SmallMap<SmolStr, Options>,
    /// The filters that still get retained values, each with the key behind which these begin.
    readings: VecDeque<(SmolStr, Vec<u8>)>,
    memory_bytes: usize,
}

impl Filters {
    pub(super) fn new(incarnation: u64, stored_as: Option<u64>) -> Self {
        Self { incarnation, is_persistent: stored_as.is_some(), ..Self::default() }
    }

    pub(super) fn recover(&mut self, stored: &StoredFilter<'_>, tree: &mut Tree) {
        self.add(stored.filter.into(), Options { bits: stored.options, identifier: stored.identifier }, tree);
        self.readings.extend(stored.retained_after.map(|after| (stored.filter.into(), after.to_vec())));
    }

    /// Adds or replaces a filter, and returns its reason code. `room` is the memory left for new ones.
    pub(super) fn subscribe(
        &mut self,
        (filter, options): (SmolStr, Options),
        room: &mut usize,
        tree: &mut Tree,
        turn: &mut Turn<'_>,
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
            self.readings.retain(|(other, _)| is_new || *other != filter);
            self.readings.push_back((filter.clone(), Vec::new()));
        }
        let reading = self.readings.iter().rev().find(|(other, _)| *other == filter);
        self.store(&filter, options, reading.map(|(_, after)| &after[..]), turn);
        self.add(filter, options, tree);
        options.qos() as u8
    }

    /// Removes a filter, and returns its reason code.
    pub(super) fn unsubscribe(&mut self, filter: &str, tree: &mut Tree, turn: &mut Turn<'_>) -> u8 {
        if self.all.remove(filter).is_none() {
            return code::NO_SUBSCRIPTION;
        }
        self.memory_bytes -= filter_bytes(filter);
        self.readings.retain(|(other, _)| other != filter);
        tree.remove(filter, self.incarnation);
        if self.is_persistent {
            turn.write(filter_key(self.incarnation, filter), None);
        }
        code::SUCCESS
    }

    pub(super) fn remove_all(&self, tree: &mut Tree) {
        self.all.keys().for_each(|filter| tree.remove(filter, self.incarnation));
    }

    /// Adds retained values to the queue while that is short. `origin` is the hash of the client id.
    pub(super) fn read_retained(&mut self, origin: u64, queue: &mut Queue, turn: &mut Turn<'_>) {
        let mut cost = 0;
        while let Some((filter, after)) = self.readings.front().filter(|_| queue.is_short()) {
            if COST_MAX <= cost {
                return turn.resume_soon();
            } else if self.is_persistent && !turn.has_room() {
                return;
            }
            let Some(page) = retained::read_page(filter, after, turn) else { return };
            let options = self.all.get(filter).copied().unwrap_or_default();
            self.store(filter, options, page.after.as_deref(), turn);
            for record in page.records {
                let qos = record.parts().qos().min(options.qos());
                let is_own = record.parts().origin == Some(origin);
                if !is_own || !options.is_no_local() {
                    let mut identifiers = Vec::new();
                    add_identifier(options, &mut identifiers);
                    let delivery = Delivery { record: turn.share(record), qos, retain: true, identifiers };
                    queue.push(delivery, Some(turn.awaited()), turn);
                }
            }
            cost += page.cost;
            match page.after {
                Some(after) => self.readings[0].1 = after,
                None => _ = self.readings.pop_front(),
            }
        }
        if self.readings.is_empty() {
            self.readings.shrink_to_fit();
        }
    }

    pub(super) fn is_reading(&self) -> bool {
        !self.readings.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    fn add(&mut self, filter: SmolStr, options: Options, tree: &mut Tree) {
        let bytes = filter_bytes(&filter);
        tree.insert(&filter, self.incarnation, options);
        if self.all.insert(filter, options).is_none() {
            self.memory_bytes += bytes;
        }
    }

    fn store(&self, filter: &str, options: Options, after: Option<&[u8]>, turn: &mut Turn<'_>) {
        if self.is_persistent {
            let Options { bits: options, identifier } = options;
            let value =
                to_cbor(&StoredFilter { filter, options, identifier, retained_after: after.map(Into::into) });
            turn.write(filter_key(self.incarnation, filter), Some(value));
        }
    }
}

/// Appends the subscription's identifier as a property, if it has one [3.3.4-3].
pub(super) fn add_identifier(options: Options, properties: &mut Vec<u8>) {
    if options.identifier != 0 {
        properties.push(property::SUBSCRIPTION_ID);
        put_variable(properties, options.identifier as usize);
    }
}
