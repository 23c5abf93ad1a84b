//! The channels to the other workers: FIFO and non-blocking, with credit-based flow control.
//!
//! A message without credit waits at the sender (*unsent*). The sender stores it when it cuts the epoch, so a
//! barrier, which needs no credit, may overtake it. The epoch in which it enters the channel deletes it. The
//! receiver grants credit in bytes when it has room, but never between its own cut and the channel's barrier.
//!
//! Invariant: at a cut, each message is either ahead of the barrier or in the sender's part of the log frame.

use std::collections::VecDeque;

use embassy_time::Instant;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::encode_unsent;
use fogfun_core::value::key_group::KeyGroup;

use super::epochs::EpochTracker;
use super::io::{AddressedEnvelope, ChannelItem, WorkerIndex, WorkerOutput};
use super::outputs::OutputQueue;
use super::{KeyGroupSet, WorkerConfig};

pub(super) struct WorkerChannels {
    own: WorkerIndex,
    /// One per other worker.
    channels: Vec<WorkerChannel>,
    capacity_bytes: u32,
    unsent_bytes: usize,
    /// The number of posts (messages that need no credit) that this worker has sent and received since the
    /// start.
    posts_sent: u64,
    posts_received: u64,
}

/// Both directions between this worker and one other.
#[derive(Default)]
struct WorkerChannel {
    outgoing: Vec<ChannelItem>,
    unsent: VecDeque<UnsentMessage>,
    /// Messages that have entered the channel since the start.
    sent: u64,
    /// Messages that have come from the other worker since the start.
    received: u64,
    /// Bytes that may still be sent; below zero by at most one message.
    credit: i64,
    /// The credit, in bytes, that this worker has yet to grant to the other worker: at first the channel's
    /// whole capacity, later the bytes of the received messages.
    owed: u32,
    /// Set from this worker's cut until the other worker's barrier arrives. Messages that arrive in between
    /// belong to the epoch that was cut.
    awaits_barrier: bool,
}

/// A message that waits for credit.
#[derive(Debug)]
struct UnsentMessage {
    /// The sender's key group, which together with `number` identifies the message.
    group: KeyGroup,
    number: u64,
    /// The epoch whose log frame stores this message; 0 if it is not stored yet.
    persisted: Epoch,
    message: AddressedEnvelope,
}

impl WorkerChannels {
    pub(super) fn new(config: &WorkerConfig) -> Self {
        let capacity_bytes = config.limits.channel_bytes;
        let channel = |_| WorkerChannel { owed: capacity_bytes, ..WorkerChannel::default() };
        let channels = (1..config.placement.worker_count()).map(channel).collect();
        Self {
            own: config.index,
            channels,
            capacity_bytes,
            unsent_bytes: 0,
            posts_sent: 0,
            posts_received: 0,
        }
    }

    /// Sends a message of the key group `group` if there is credit and no earlier one waits. Otherwise the
    /// message waits under the arrival number that `number` issues.
    pub(super) fn send(
        &mut self,
        to: WorkerIndex,
        group: KeyGroup,
        message: AddressedEnvelope,
        number: impl FnOnce() -> u64,
    ) {
        let channel = self.with(to);
        if channel.unsent.is_empty() && channel.credit > 0 {
            return self.transmit(to, message);
        }
        let bytes = credit_of(&message) as usize;
        channel.unsent.push_back(UnsentMessage { group, number: number(), persisted: Epoch(0), message });
        self.unsent_bytes += bytes;
    }

    /// Sends an item that needs no credit, ahead of the messages that wait for credit.
    pub(super) fn pass(&mut self, to: WorkerIndex, item: ChannelItem) {
        self.with(to).outgoing.push(item);
    }

    /// Sends an item that needs no credit to every other worker.
    pub(super) fn pass_to_all(&mut self, item: &ChannelItem) {
        for channel in &mut self.channels {
            channel.outgoing.push(item.clone());
        }
    }

    /// Sends a message that needs no credit, ahead of the messages that wait for credit.
    pub(super) fn post(&mut self, to: WorkerIndex, message: AddressedEnvelope) {
        self.posts_sent += 1;
        self.pass(to, ChannelItem::Post(message));
    }

    /// Counts a received post (a message that needs no credit). Returns whether it is late: it arrived after
    /// this worker's cut, but before the sender's barrier.
    pub(super) fn receive_post(&mut self, from: WorkerIndex) -> bool {
        self.posts_received += 1;
        self.with(from).awaits_barrier
    }

    /// The number of messages passed to the channel to worker `to` since the start, including those that
    /// still wait for credit.
    pub(super) fn queued(&mut self, to: WorkerIndex) -> u64 {
        self.with(to).sent + self.with(to).unsent.len() as u64
    }

    pub(super) fn received_from(&mut self, from: WorkerIndex) -> u64 {
        self.with(from).received
    }

    pub(super) fn has_sent(&self, to: WorkerIndex, messages: u64) -> bool {
        messages <= self.channels[self.position_of(to)].sent
    }

    /// Sends waiting messages as far as the new credit allows, and deletes their stored copies.
    pub(super) fn add_credit(
        &mut self,
        now: Instant,
        peer: WorkerIndex,
        bytes: u32,
        epochs: &mut EpochTracker,
    ) {
        self.with(peer).credit += i64::from(bytes);
        while self.with(peer).credit > 0
            && let Some(unsent) = self.with(peer).unsent.pop_front()
        {
            self.unsent_bytes -= credit_of(&unsent.message) as usize;
            epochs.mark_dirty(now);
            if unsent.persisted != Epoch(0) {
                epochs.delete(&Key::Unsent { group: unsent.group, number: unsent.number });
            }
            self.transmit(peer, unsent.message);
        }
    }

    /// Counts a received message, whose bytes are later granted to the sender as credit. Returns whether it
    /// is late: it arrived after this worker's cut, but before the sender's barrier.
    pub(super) fn receive(&mut self, from: WorkerIndex, message: &AddressedEnvelope) -> bool {
        let channel = self.with(from);
        channel.received += 1;
        channel.owed = channel.owed.saturating_add(credit_of(message));
        channel.awaits_barrier
    }

    /// Writes the waiting messages that are not stored yet into the frame, and sends a barrier ahead of them.
    /// The barrier from the worker `barrier_from` has already arrived.
    pub(super) fn cut(
        &mut self,
        epoch: Epoch,
        frame: &mut FrameBuilder,
        counters: &mut KeyGroupSet,
        barrier_from: Option<WorkerIndex>,
    ) {
        for channel in &mut self.channels {
            for unsent in channel.unsent.iter_mut().filter(|unsent| unsent.persisted == Epoch(0)) {
                let key = Key::Unsent { group: unsent.group, number: unsent.number };
                let AddressedEnvelope { target, envelope } = &unsent.message;
                frame.put(&key, |out| encode_unsent(target, envelope, out));
                unsent.persisted = epoch;
                counters.insert(unsent.group);
            }
            channel.outgoing.push(ChannelItem::Barrier(epoch));
            channel.awaits_barrier = true;
        }
        if let Some(peer) = barrier_from {
            self.end_barrier(peer);
        }
    }

    /// Notes that the barrier of worker `peer` has arrived, so its further messages belong to the new epoch.
    pub(super) fn end_barrier(&mut self, peer: WorkerIndex) {
        self.with(peer).awaits_barrier = false;
    }

    pub(super) fn awaits_barrier(&self) -> bool {
        self.channels.iter().any(|channel| channel.awaits_barrier)
    }

    /// Emits the outgoing items. If `has_room`, also grants the owed credit once it exceeds a quarter of the
    /// capacity.
    pub(super) fn flush(&mut self, has_room: bool, outputs: &mut OutputQueue) {
        for (position, channel) in self.channels.iter_mut().enumerate() {
            if has_room && !channel.awaits_barrier && channel.owed > self.capacity_bytes / 4 {
                channel.outgoing.push(ChannelItem::Credit(std::mem::take(&mut channel.owed)));
            }
            if !channel.outgoing.is_empty() {
                let to = WorkerIndex(position + usize::from(self.own.0 <= position));
                outputs.push(WorkerOutput::Channel { to, items: std::mem::take(&mut channel.outgoing) });
            }
        }
    }

    /// Whether this is the only worker.
    pub(super) fn is_empty(&self) -> bool {
        self.channels.is_empty()
    }

    /// The messages sent and received since the start.
    pub(super) fn traffic(&self) -> (u64, u64) {
        let sent: u64 = self.channels.iter().map(|channel| channel.sent).sum();
        let received: u64 = self.channels.iter().map(|channel| channel.received).sum();
        (sent + self.posts_sent, received + self.posts_received)
    }

    pub(super) fn unsent_count(&self) -> usize {
        self.channels.iter().map(|channel| channel.unsent.len()).sum()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.unsent_bytes
    }

    pub(super) fn assert_sum(&self) {
        let unsent = self.channels.iter().flat_map(|channel| &channel.unsent);
        debug_assert_eq!(self.unsent_bytes, unsent.map(|it| credit_of(&it.message) as usize).sum::<usize>());
    }

    fn transmit(&mut self, to: WorkerIndex, message: AddressedEnvelope) {
        let channel = self.with(to);
        channel.sent += 1;
        channel.credit -= i64::from(credit_of(&message));
        channel.outgoing.push(ChannelItem::Message(message));
    }

    fn with(&mut self, peer: WorkerIndex) -> &mut WorkerChannel {
        let position = self.position_of(peer);
        &mut self.channels[position]
    }

    #[inline]
    fn position_of(&self, peer: WorkerIndex) -> usize {
        debug_assert_ne!(peer, self.own);
        peer.0 - usize::from(self.own < peer)
    }
}

/// What a message costs in credit: about its bytes of memory.
pub(crate) fn credit_of(message: &AddressedEnvelope) -> u32 {
    u32::try_from(size_of::<AddressedEnvelope>() + message.envelope.heap_bytes()).unwrap_or(u32::MAX)
}
