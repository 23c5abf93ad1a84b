//! The arrival order of the received PUBLISHes that wait in different clients' connections.
//!
//! Records of one topic from several clients reach their subscribers in any order if all of them have QoS 1
//! or 2, because none is acknowledged yet. One with QoS 0 keeps its place among the others.
//!
//! Invariant: a record only waits for earlier ones, so the earliest can always proceed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use super::topic_hash::TopicHash;
use crate::config::Qos;

/// The arrival order of the PUBLISHes that wait in clients' connections and have reached no subscriber yet.
#[derive(Debug, Default)]
pub(crate) struct PublishArrivalOrder(Rc<RecordPositions>);

#[derive(Debug, Default)]
struct RecordPositions {
    keys: RefCell<BTreeSet<PublishOrderKey>>,
    next: Cell<u64>,
    /// How many of the waiting records have QoS 0.
    with_qos_0: Cell<usize>,
    /// Whether a record with QoS 0 may be unblocked, because a record that it waited for is gone.
    has_freed: Cell<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PublishOrderKey {
    topic: TopicHash,
    is_qos_0: bool,
    position: u64,
}

/// A record's position among the [`PublishArrivalOrder`]. Dropping this value removes the record from them.
#[derive(Debug)]
pub(crate) struct RecordPosition {
    key: PublishOrderKey,
    all: Rc<RecordPositions>,
}

impl PublishArrivalOrder {
    pub(crate) fn insert(&self, topic: TopicHash, qos: Qos) -> Box<RecordPosition> {
        let position = self.0.next.replace(self.0.next.get() + 1);
        let key = PublishOrderKey { topic, is_qos_0: qos == Qos::AtMostOnce, position };
        self.0.keys.borrow_mut().insert(key);
        self.0.with_qos_0.update(|count| count + usize::from(key.is_qos_0));
        Box::new(RecordPosition { key, all: Rc::clone(&self.0) })
    }

    /// Whether a record with QoS 0 may have been unblocked since the last call.
    pub(crate) fn take_freed(&self) -> bool {
        self.0.has_freed.take()
    }

    /// Whether a record must wait for an earlier one of its topic, which it does if either has QoS 0. `place`
    /// is its position among the waiting records, or `None` if it has just arrived.
    pub(crate) fn delay(&self, topic: TopicHash, qos: Qos, place: Option<&RecordPosition>) -> bool {
        let keys = self.0.keys.borrow();
        if keys.is_empty() {
            return false;
        }
        let position = place.map_or(u64::MAX, |place| place.key.position);
        let has_earlier = |is_qos_0| {
            let first = PublishOrderKey { topic, is_qos_0, position: 0 };
            keys.range(first..PublishOrderKey { position, ..first }).next().is_some()
        };
        has_earlier(true) || qos == Qos::AtMostOnce && has_earlier(false)
    }
}

impl Drop for RecordPosition {
    fn drop(&mut self) {
        self.all.keys.borrow_mut().remove(&self.key);
        self.all.with_qos_0.update(|count| count - usize::from(self.key.is_qos_0));
        if self.all.with_qos_0.get() > 0 {
            self.all.has_freed.set(true);
        }
    }
}

/// The approximate memory needed to track one waiting record's position in the arrival order.
pub(crate) const PLACE_BYTES: usize = size_of::<RecordPosition>() + size_of::<PublishOrderKey>();
