//! The PUBLISHes that wait in one connection, in their order.
//!
//! Invariant: `bytes` is the memory of all waiting PUBLISHes.

use std::collections::VecDeque;

use crate::listener::records::publish_order::{PLACE_BYTES, PublishArrivalOrder};
use crate::listener::wire::reader::Publish;

#[derive(Debug, Default)]
pub(crate) struct WaitingPublishes {
    publishes: VecDeque<Publish>,
    bytes: usize,
}

/// How many bytes of PUBLISHes may wait in a connection before its socket is not read.
#[derive(Clone, Copy)]
pub(crate) struct WaitingByteLimits {
    pub(crate) usual: usize,
    /// The higher limit for a stuck connection whose client also publishes with QoS 0, so that QoS 0 is still
    /// read.
    pub(crate) with_qos_0: usize,
}

impl WaitingPublishes {
    pub(crate) fn push_back(&mut self, publish: Publish) {
        self.insert(self.publishes.len(), publish);
    }

    pub(crate) fn insert(&mut self, index: usize, publish: Publish) {
        self.bytes += bytes_of(&publish);
        self.publishes.insert(index, publish);
    }

    pub(crate) fn pop_front(&mut self) -> Option<Publish> {
        self.remove(0)
    }

    /// Removes the first PUBLISH that is wanted, and returns it with its index.
    pub(super) fn take_first(&mut self, is_wanted: impl Fn(&Publish) -> bool) -> Option<(usize, Publish)> {
        let index = self.publishes.iter().position(is_wanted)?;
        Some((index, self.remove(index)?))
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Publish) -> bool) {
        self.publishes.retain(is_kept);
        self.bytes = self.publishes.iter().map(bytes_of).sum();
    }

    /// Called after the client was served. Enters the records that still wait into the arrival order of all
    /// connections, so that later records of their topics do not overtake them.
    pub(crate) fn finish(&mut self, held: &PublishArrivalOrder) {
        if self.publishes.is_empty() {
            self.publishes.shrink_to(1);
        }
        for publish in self.publishes.iter_mut().filter(|it| !it.is_relayed && it.place.is_none()) {
            publish.place = Some(held.insert(publish.topic, publish.qos));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Publish> {
        self.publishes.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.publishes.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    fn remove(&mut self, index: usize) -> Option<Publish> {
        let publish = self.publishes.remove(index)?;
        self.bytes -= bytes_of(&publish);
        Some(publish)
    }
}

fn bytes_of(publish: &Publish) -> usize {
    size_of::<Publish>() + PLACE_BYTES + publish.record.bytes().len()
}
