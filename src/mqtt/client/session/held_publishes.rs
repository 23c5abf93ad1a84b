//! Buffers received PUBLISHes while the worker accepts no records, and decides when to stop reading.

use std::collections::VecDeque;

use fogfun_core::connector::queue::shrink;
use fogfun_core::limits::PUBLISH_RESERVE_BYTES;
use fogfun_core::value::message::HEADER_BYTES;
use fogfun_core::value::payload::allocation_bytes;

use crate::codec::{Publish, RECEIVE_MAXIMUM_V311, publish_bytes};
use crate::config::{Protocol, Qos, SessionConfig};

/// A received PUBLISH, which may have to wait until the worker accepts records.
#[derive(Debug)]
pub(super) struct IncomingPublish {
    pub(super) publish: Publish,
    /// The packet's length if it exceeds the size limit. The payload is then omitted.
    pub(super) oversize: Option<usize>,
}

#[derive(Debug)]
pub(super) struct HeldPublishes {
    queue: VecDeque<IncomingPublish>,
    /// The heap size of the PUBLISHes.
    heap_bytes: usize,
    /// How many have QoS 0. Receive Maximum does not count them, and the broker never resends them.
    uncounted: usize,
    /// The most QoS 1 and 2 PUBLISHes that can wait here if the broker obeys Receive Maximum.
    count_max: usize,
    /// With this many waiting PUBLISHes, the session stops reading the socket. A broker that obeys Receive
    /// Maximum reaches this number only with QoS 0.
    unread_beyond: usize,
    /// When the waiting PUBLISHes take this many bytes, the session stops reading the socket. Limiting their
    /// count is not enough: a packet may be larger than planned, and empty properties take ten times their
    /// wire size.
    bytes_max: usize,
}

impl HeldPublishes {
    pub(super) fn new(config: &SessionConfig) -> Self {
        let (count_max, tolerance) = match config.broker.protocol {
            Protocol::V5 => (usize::from(config.receive_maximum), RECEIVE_MAXIMUM_TOLERANCE),
            Protocol::V311 => (usize::from(config.receive_maximum.max(RECEIVE_MAXIMUM_V311)), 1),
        };
        let reserve = config.packet_bytes_max.min(PUBLISH_RESERVE_BYTES);
        let bytes_max = usize::try_from(reserve).unwrap_or(usize::MAX).saturating_mul(count_max);
        let queue = VecDeque::new();
        let unread_beyond = count_max * tolerance;
        Self { queue, heap_bytes: 0, uncounted: 0, count_max, unread_beyond, bytes_max }
    }

    pub(super) fn push(&mut self, incoming: IncomingPublish) {
        self.heap_bytes += bytes_of(&incoming.publish);
        self.uncounted += usize::from(!is_counted(&incoming.publish));
        self.queue.push_back(incoming);
    }

    /// Removes the oldest PUBLISH, and returns it with its heap size.
    pub(super) fn pop(&mut self) -> Option<(IncomingPublish, usize)> {
        let incoming = self.queue.pop_front()?;
        let bytes = bytes_of(&incoming.publish);
        self.heap_bytes -= bytes;
        self.uncounted -= usize::from(!is_counted(&incoming.publish));
        if self.queue.is_empty() {
            shrink(&mut self.queue);
        }
        Some((incoming, bytes))
    }

    /// Drops all waiting PUBLISHes. Returns how many had QoS 0, and so will not be resent by the broker.
    pub(super) fn clear(&mut self) -> usize {
        self.queue.clear();
        self.heap_bytes = 0;
        std::mem::take(&mut self.uncounted)
    }

    pub(super) fn count(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether to drop this PUBLISH while the worker accepts no records: it has QoS 0, and enough others
    /// wait.
    pub(super) fn is_surplus(&self, publish: &Publish) -> bool {
        !is_counted(publish) && self.queue.len() >= self.count_max
    }

    pub(super) fn has_room(&self) -> bool {
        self.queue.len() < self.unread_beyond && self.memory_bytes() < self.bytes_max
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.heap_bytes + self.queue.len() * size_of::<IncomingPublish>()
    }
}

/// Returns whether the PUBLISH counts towards Receive Maximum.
fn is_counted(publish: &Publish) -> bool {
    publish.qos != Qos::AtMostOnce
}

/// The approximate heap size of a PUBLISH: the packet buffer that it refers to, plus its properties, each
/// counted at the size of the header that it becomes when accepted.
fn bytes_of(publish: &Publish) -> usize {
    let text = |text: &String| allocation_bytes(text.capacity());
    let properties = &publish.user_properties;
    publish_bytes(&publish.borrowed(), Protocol::V5)
        + allocation_bytes(properties.capacity() * HEADER_BYTES)
        + properties.iter().map(|(name, value)| text(name) + text(value)).sum::<usize>()
        + publish.subscription_ids.capacity() * size_of::<u32>()
        + publish.response_topic.as_ref().map_or(0, text)
}

/// The session buffers this multiple of Receive Maximum before it stops reading the socket, because Mosquitto
/// 2.0 ignores Receive Maximum when it resumes a backlog.
const RECEIVE_MAXIMUM_TOLERANCE: usize = 2;
