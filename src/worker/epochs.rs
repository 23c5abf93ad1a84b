//! A worker's part in an epoch: it cuts at the first barrier, freezes what must outlive the epoch, and never
//! blocks.
//!
//! ```text
//! working e ──cut──▶ working e+1
//!                    in flight e: gathering ──all barriers──▶ complete ──frame durable──▶ committed
//! ```
//! - The first barrier of epoch e makes a worker cut e before it handles anything else from that channel. The
//!   barrier also implies that e−1 is committed, because at most one epoch is in flight.
//! - A *late* message arrives after the cut and before its channel's barrier. The worker processes it in e+1,
//!   and also puts it into the frame of e as waiting.
//! - Arrival counters are written when the section is complete, because late messages use numbers too.

use embassy_time::Instant;

use crate::connector::REPLY_TYPE;
use crate::connector::io::SessionInput;
use crate::state::epoch::Epoch;
use crate::state::frame::FrameBuilder;
use crate::state::key::Key;
use crate::state::value::{encode_counter, encode_envelope};
use crate::store::BaseRead;
use crate::value::message::Message;

use super::channels::{credit_of, split};
use super::io::{ShellRequest, WorkerOutput};
use super::mailbox::Waiting;
use super::{GroupSet, Notes, SESSION_TYPE, Worker};

#[derive(Default, Debug)]
pub(crate) struct Epochs {
    pub(crate) working: Epoch,
    pub(crate) in_flight: Option<InFlight>,
    pub(crate) committed: Epoch,
    /// The last epoch that the base is known to hold.
    pub(crate) folded: Epoch,
    /// A builder's memory, kept for the next cut.
    spare: FrameBuilder,
}

/// An epoch that was cut and is not yet committed.
#[derive(Debug)]
pub(crate) struct InFlight {
    pub(crate) epoch: Epoch,
    /// The contents of the worker's section. Late messages are added until every barrier has arrived.
    frame: FrameBuilder,
    /// Groups whose arrival counter the section must carry.
    arrivals_used: GroupSet,
    is_complete: bool,
}

impl Epochs {
    pub(crate) fn after(committed: Epoch) -> Self {
        Self { working: committed.next(), committed, ..Self::default() }
    }
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Ends the working epoch. `barrier_from` is the channel whose barrier caused the cut; `None` for the
    /// node.
    pub(crate) fn cut(&mut self, now: Instant, epoch: Epoch, barrier_from: Option<usize>) {
        assert_eq!(epoch, self.epochs.working, "a cut of an epoch that is not worked in");
        if let Some(in_flight) = &self.epochs.in_flight {
            assert!(in_flight.is_complete, "a cut while the epoch before still gathers");
            let before = in_flight.epoch;
            self.handle_committed(now, before);
        }
        // Pending outputs of connectors belong to this epoch.
        self.flush_connectors(now);
        self.freeze(epoch);
        self.notes.cut();
        self.epochs.working = epoch.next();
        self.activity.first_effect = None;
        self.account.begin_epoch();
        for (at, channel) in self.channels.iter_mut().enumerate() {
            channel.send_barrier(epoch);
            if barrier_from == Some(at) {
                channel.end_barrier();
            }
        }
        self.complete_if_gathered();
    }

    pub(crate) fn handle_barrier(&mut self, now: Instant, channel: usize, epoch: Epoch) {
        if epoch == self.epochs.working {
            self.cut(now, epoch, Some(channel));
            return;
        }
        let in_flight = self.epochs.in_flight.as_ref().map(|in_flight| in_flight.epoch);
        assert_eq!(in_flight, Some(epoch), "a barrier of an epoch that is neither worked in nor in flight");
        self.channels[channel].end_barrier();
        self.complete_if_gathered();
    }

    /// Delivers a message from a channel. If it precedes the channel's barrier, the epoch in flight stores
    /// it.
    pub(crate) fn take_from_channel(&mut self, now: Instant, channel: usize, message: Message) {
        self.mark_dirty(now);
        let late = self.channels[channel].awaits_barrier();
        if *message.target.function_type() == REPLY_TYPE {
            return self.deliver(now, message.target.key_group(), message);
        }
        let group = message.target.key_group();
        let arrival = self.next_arrival(group);
        self.account.add_dirty(credit_of(&message) as usize);
        if *message.target.function_type() == SESSION_TYPE {
            let stored = late.then(|| {
                self.put_late(&message, arrival);
                message.target.clone()
            });
            let is_in_backlog = self.deliver_to_connector(now, message, Some(arrival));
            if let Some(session) = stored.filter(|_| !is_in_backlog) {
                self.delete_late(&session, arrival);
            }
            return;
        }
        let (target, envelope) = split(message);
        let at = self.enqueue(&target, Waiting { arrival, persisted: Epoch(0), envelope });
        if let (true, Some(in_flight)) = (late, &mut self.epochs.in_flight) {
            let instance = self.instances.at(at);
            instance.mailbox.put_newest(&instance.address, in_flight.epoch, &mut in_flight.frame);
            in_flight.arrivals_used.insert(group);
        }
    }

    /// The epoch is durable: connectors may send and acknowledge, answers may go out.
    pub(crate) fn handle_committed(&mut self, now: Instant, epoch: Epoch) {
        if self.epochs.in_flight.as_ref().is_none_or(|in_flight| in_flight.epoch != epoch) {
            return; // A barrier of the next epoch told us before the node did.
        }
        if let Some(in_flight) = self.epochs.in_flight.take() {
            assert!(in_flight.is_complete, "committed without our section");
            self.epochs.spare = in_flight.frame;
        }
        self.epochs.committed = epoch;
        self.assert_sums();
        self.notes.committed();
        self.operations.committed(epoch);
        self.begin_operations();
        while let Some(request) = self.promises.pop(epoch) {
            self.shell_request(request);
        }
        self.notify_connectors(now, || SessionInput::Committed { epoch });
        self.look_for_expired(now);
    }

    /// Emits a request as soon as everything that has happened so far is committed.
    pub(crate) fn promise(&mut self, request: ShellRequest) {
        match (&self.activity.first_effect, &self.epochs.in_flight) {
            (Some(_), _) => self.promises.push(self.epochs.working, request),
            (None, Some(in_flight)) => self.promises.push(in_flight.epoch, request),
            (None, None) => self.shell_request(request),
        }
    }

    fn freeze(&mut self, epoch: Epoch) {
        let spare = std::mem::take(&mut self.epochs.spare);
        let mut frame = std::mem::replace(&mut self.frame, spare);
        let mut used = std::mem::take(&mut self.arrivals_used);
        for at in self.touched.drain(..) {
            let Some(instance) = self.instances.at_same_size(at) else { continue };
            self.expiry.note_written(instance.states.cut(&instance.address, epoch, &mut frame));
            if instance.mailbox.cut(&instance.address, epoch, &mut frame) {
                used.insert(instance.group);
            }
        }
        self.delete_expired(&mut frame);
        for channel in &mut self.channels {
            channel.cut(epoch, &mut frame, |group| used.insert(group));
        }
        self.delayed.cut(epoch, &mut frame, |group| used.insert(group));
        self.operations.cut(epoch, &mut frame, |group| used.insert(group));
        self.overlay.cut(&mut frame);
        self.connectors.cut(epoch, &mut frame);
        self.epochs.in_flight = Some(InFlight { epoch, frame, arrivals_used: used, is_complete: false });
    }

    fn complete_if_gathered(&mut self) {
        if self.channels.iter().any(super::channels::Channel::awaits_barrier) {
            return;
        }
        let Some(in_flight) = &mut self.epochs.in_flight else {
            return;
        };
        for group in in_flight.arrivals_used.iter() {
            let next = self.arrivals[group.index()];
            in_flight.frame.put(&Key::Counter { group }, |out| encode_counter(next, out));
        }
        in_flight.is_complete = true;
        let mut sections = Vec::with_capacity(in_flight.frame.finished_bytes_max());
        in_flight.frame.finish(&mut sections);
        self.outputs.push_back(WorkerOutput::Section { epoch: in_flight.epoch, sections });
    }

    fn put_late(&mut self, message: &Message, arrival: u64) {
        let Some(in_flight) = &mut self.epochs.in_flight else {
            return;
        };
        let (target, envelope) = split(message.clone());
        let (id, function_type) = (target.id(), target.function_type().as_str());
        let key = Key::Mailbox { id, function_type, arrival };
        in_flight.frame.put(&key, |out| encode_envelope(&envelope, out));
        in_flight.arrivals_used.insert(target.key_group());
    }
}
