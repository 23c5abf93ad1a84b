//! A channel between two workers: FIFO and non-blocking, with credit-based flow control.
//!
//! A message without credit waits at the sender (*unsent*). The sender's section stores it at the cut, so a
//! barrier, which needs no credit, may overtake it. The epoch in which it enters the channel deletes it. The
//! receiver grants credit in bytes when it has room, but never between its own cut and the channel's barrier.

use std::collections::VecDeque;

use crate::state::epoch::Epoch;
use crate::state::frame::FrameBuilder;
use crate::state::key::Key;
use crate::state::value::{Envelope, encode_unsent};
use crate::value::Address;
use crate::value::key_group::KeyGroup;
use crate::value::message::Message;

use super::io::{ChannelItem, WorkerIndex};
use super::mailbox::heap_bytes;

/// Both directions between this worker and one other.
#[derive(Debug)]
pub(crate) struct Channel {
    pub(crate) peer: WorkerIndex,
    outgoing: Vec<ChannelItem>,
    unsent: VecDeque<Unsent>,
    unsent_bytes: usize,
    /// Bytes that may still be sent; below zero by at most one message.
    credit: i64,
    /// Capacity not yet granted to the peer: at first all of it, later the bytes of the received messages.
    owed: u32,
    /// Set between this worker's cut and the peer's barrier, while messages belong to the epoch in flight.
    awaits_barrier: bool,
}

/// A message that waits for credit.
#[derive(Debug)]
pub(crate) struct Unsent {
    /// The sender's key group, which together with `number` identifies the message.
    pub(crate) group: KeyGroup,
    pub(crate) number: u64,
    /// The epoch whose frame holds it; 0 if none does yet.
    pub(crate) persisted: Epoch,
    pub(crate) message: Message,
}

impl Channel {
    pub(crate) fn new(peer: WorkerIndex, capacity_bytes: u32) -> Self {
        Self {
            peer,
            outgoing: Vec::new(),
            unsent: VecDeque::new(),
            unsent_bytes: 0,
            credit: 0,
            owed: capacity_bytes,
            awaits_barrier: false,
        }
    }

    /// Sends a message if there is credit and no earlier one waits. Otherwise returns it, and the caller must
    /// pass it to [`wait`](Self::wait).
    #[expect(clippy::result_large_err, reason = "the message moves on to the queue of those that wait")]
    pub(crate) fn try_send(&mut self, message: Message) -> Result<(), Message> {
        if !self.unsent.is_empty() || self.credit <= 0 {
            return Err(message);
        }
        self.hand_over(message);
        Ok(())
    }

    pub(crate) fn wait(&mut self, unsent: Unsent) {
        self.unsent_bytes += unsent.memory_bytes();
        self.unsent.push_back(unsent);
    }

    /// Sends waiting messages as far as credit allows, and calls `handed` for each.
    pub(crate) fn hand_over_waiting(&mut self, mut handed: impl FnMut(&Unsent)) {
        while 0 < self.credit {
            let Some(unsent) = self.unsent.pop_front() else {
                return;
            };
            self.unsent_bytes -= unsent.memory_bytes();
            handed(&unsent);
            self.hand_over(unsent.message);
        }
    }

    /// Puts the waiting messages that no frame holds yet, and calls `put` with the group of each.
    pub(crate) fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder, mut put: impl FnMut(KeyGroup)) {
        for unsent in self.unsent.iter_mut().filter(|unsent| unsent.persisted == Epoch(0)) {
            let key = Key::Unsent { group: unsent.group, number: unsent.number };
            let (target, envelope) = split(unsent.message.clone());
            frame.put(&key, |out| encode_unsent(&target, &envelope, out));
            unsent.persisted = epoch;
            put(unsent.group);
        }
    }

    /// Sends the barrier ahead of all unsent messages.
    pub(crate) fn send_barrier(&mut self, epoch: Epoch) {
        self.outgoing.push(ChannelItem::Barrier(epoch));
        self.awaits_barrier = true;
    }

    /// The peer's barrier has come.
    pub(crate) fn end_barrier(&mut self) {
        self.awaits_barrier = false;
    }

    pub(crate) fn awaits_barrier(&self) -> bool {
        self.awaits_barrier
    }

    /// Counts a received message, whose bytes return to the peer as credit.
    pub(crate) fn take(&mut self, message: &Message) {
        self.owed = self.owed.saturating_add(credit_of(message));
    }

    /// Grants the owed credit once it exceeds a quarter of the capacity.
    pub(crate) fn give(&mut self, capacity_bytes: u32) {
        if !self.awaits_barrier && capacity_bytes / 4 < self.owed {
            self.outgoing.push(ChannelItem::Credit(std::mem::take(&mut self.owed)));
        }
    }

    pub(crate) fn add_credit(&mut self, bytes: u32) {
        self.credit += i64::from(bytes);
    }

    pub(crate) fn unsent_count(&self) -> usize {
        self.unsent.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.unsent_bytes
    }

    pub(crate) fn assert_sum(&self) {
        debug_assert_eq!(self.unsent_bytes, self.unsent.iter().map(Unsent::memory_bytes).sum::<usize>());
    }

    pub(crate) fn take_outgoing(&mut self) -> Option<Vec<ChannelItem>> {
        (!self.outgoing.is_empty()).then(|| std::mem::take(&mut self.outgoing))
    }

    fn hand_over(&mut self, message: Message) {
        self.credit -= i64::from(credit_of(&message));
        self.outgoing.push(ChannelItem::Message(message));
    }
}

impl Unsent {
    fn memory_bytes(&self) -> usize {
        credit_of(&self.message) as usize
    }
}

/// What a message costs in credit: about its bytes of memory.
pub(crate) fn credit_of(message: &Message) -> u32 {
    let heap = heap_bytes(message.caller.as_ref(), &message.argument, message.headers.as_deref());
    u32::try_from(size_of::<Message>() + heap).unwrap_or(u32::MAX)
}

pub(crate) fn split(message: Message) -> (Address, Envelope) {
    let Message { target, caller, argument, headers } = message;
    (target, Envelope { caller, argument, headers })
}

pub(crate) fn join(target: Address, envelope: Envelope) -> Message {
    let Envelope { caller, argument, headers } = envelope;
    Message { target, caller, argument, headers }
}
