//! A worker's part in an epoch: it cuts at the first barrier, snapshots what must outlive the epoch, and
//! never blocks.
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
use fogfun_core::admin::objects::OBJECT_ANSWER_TYPENAME;
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::connector::io::ConnectorInput;
use fogfun_core::function::OperationOutcome;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::value::encode_envelope;

use super::channels::credit_of;
use super::connectors::{ValueOutcome, complete_answer};
use super::epochs::Urgency;
use super::io::AddressedEnvelope;
use super::io::{ChannelItem, WorkerIndex};
use super::mailbox::key_of;
use super::memory::MemoryShare;
use super::operations::BLOCKED;
use super::{CONNECTOR_TYPE, InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Ends the working epoch, and writes its changes into the frame. `barrier_from` is the worker whose
    /// barrier caused the cut; `None` if the coordinator asked for it.
    pub(super) fn cut(&mut self, now: Instant, epoch: Epoch, barrier_from: Option<WorkerIndex>) {
        assert_eq!(epoch, self.epochs.working(), "a cut of an epoch that is not worked in");
        if let Some(before) = self.epochs.in_flight() {
            self.handle_committed(now, before);
        }
        // Pending outputs of connectors belong to this epoch.
        self.flush_connectors(now);
        if let Some(tally) = &mut self.reply_tally {
            tally.store(now, &mut self.storage);
        }
        self.free_spare_memory();
        let folded = self.epochs.folded();
        let (frame, counters) = self.epochs.cut();
        self.expiry.note_written(self.instances.cut(epoch, frame, counters));
        self.expiry.cut(frame, &self.storage, &self.instances, folded);
        self.channels.cut(epoch, frame, counters, barrier_from);
        self.timers.cut(epoch, frame, counters);
        self.operations.cut(epoch, frame, counters);
        self.storage.cut(epoch, frame);
        self.connectors.cut(epoch, frame);
        self.quick_calls.clear();
        self.journal.cut();
        self.monitor.cut();
        self.complete_if_gathered();
    }

    pub(super) fn handle_channel(&mut self, now: Instant, from: WorkerIndex, items: Vec<ChannelItem>) {
        for item in items {
            match item {
                ChannelItem::Message(message) => {
                    let is_late = self.channels.receive(from, &message);
                    self.receive(now, message, is_late);
                }
                ChannelItem::Post(message) => {
                    let is_late = self.channels.receive_post(from);
                    self.receive(now, message, is_late);
                }
                ChannelItem::SessionUpdate(addressed) => {
                    let (to, update) = *addressed;
                    self.connectors.send_session_update(now, to, update, &self.config, &mut self.channels)
                }
                ChannelItem::Barrier(epoch) if epoch == self.epochs.working() => {
                    self.cut(now, epoch, Some(from))
                }
                ChannelItem::Barrier(epoch) => {
                    assert_eq!(self.epochs.in_flight(), Some(epoch), "a barrier of an unknown epoch");
                    self.channels.end_barrier(from);
                    self.complete_if_gathered();
                }
                ChannelItem::Credit(bytes) => self.channels.add_credit(now, from, bytes, &mut self.epochs),
                ChannelItem::IdQuery(asked) => {
                    self.connectors.listings().receive(now, from, asked.0, asked.1)
                }
                ChannelItem::IdPage(page) => {
                    self.handle_connector_input(now, page.0, ConnectorInput::Ids(page.1))
                }
                ChannelItem::Scan(scan) => self.receive_scan(now, *scan),
                ChannelItem::Cause(cause) => {
                    self.journal.write_causes(now, self.monitor.wall_ms_of_call(now), *cause);
                }
                ChannelItem::CatchUp(item) => {
                    if let Some(catch_up) = self.lifecycle.catch_up_mut() {
                        catch_up.receive(now, from, *item);
                    }
                }
                ChannelItem::Move(item) => self.connectors.moving().receive(now, from, *item),
                ChannelItem::Outrun(news) => self.handle_outrun_news(now, *news),
                ChannelItem::Migration(item) => self.passes.migrator.receive(now, from, *item),
            }
        }
    }

    /// Delivers a message from another worker. `is_late` says that it was sent in an epoch that this worker
    /// has already cut, whose frame must then store it.
    fn receive(&mut self, now: Instant, mut message: AddressedEnvelope, is_late: bool) {
        self.epochs.mark_deferrable(now);
        complete_answer(&mut message, &mut self.timers, &self.storage);
        let group = message.target.key_group();
        if *message.target.function_type() == REPLY_TYPE {
            if message.envelope.value.typename == OBJECT_ANSWER_TYPENAME {
                return self.deliver(now, group, message);
            }
            self.epochs.mark_dirty(now);
            return self.reply(now, message.target.id(), message.envelope.value, is_late);
        }
        let arrival = self.connectors.next_arrival_at(&message.target, group, &mut self.storage);
        self.epochs.add_dirty(credit_of(&message) as usize);
        let AddressedEnvelope { target, envelope } = message;
        if *target.function_type() == CONNECTOR_TYPE {
            if is_late && let Some((_, frame)) = self.epochs.late_frame(group) {
                frame.put(&key_of(&target, arrival), |out| encode_envelope(&envelope, out));
            }
            // A late value has missed the commit that its sender has asked for.
            let urgency = if is_late {
                Urgency::Prompt
            } else {
                self.connectors.urgency_from_channel(&target, &envelope)
            };
            let outcome = self.deliver_to_connector(now, &target, envelope, Some(arrival), urgency);
            if is_late && outcome == ValueOutcome::Handled {
                self.connectors.delete_late(&target, arrival, &mut self.storage, &mut self.epochs);
            }
            return;
        }
        let index = self.instances.find_or_insert(&target);
        let index = self.instances.enqueue(now, index, arrival, envelope);
        if is_late && let Some((epoch, frame)) = self.epochs.late_frame(group) {
            let instance = self.instances.at(index);
            instance.mailbox.put_newest(&instance.address, epoch, frame);
        }
    }

    fn complete_if_gathered(&mut self) {
        if !self.channels.awaits_barrier()
            && let Some(section) = self.epochs.complete(self.storage.arrivals())
        {
            self.outputs.push(section);
        }
    }

    /// The epoch is durable: connectors may send and acknowledge, answers may go out.
    pub(super) fn handle_committed(&mut self, now: Instant, epoch: Epoch) {
        if !self.epochs.commit(epoch) {
            return;
        }
        self.assert_sums();
        self.monitor.committed();
        for refused in self.operations.committed(now, epoch, self.account.share(MemoryShare::Operations)) {
            self.end_operation(now, refused, OperationOutcome::Failure(BLOCKED.to_owned()));
        }
        self.operations.begin(&mut self.outputs);
        // Pass on the journal's entries first, so that an answer to `why` includes the earlier calls.
        self.journal.committed(&mut self.outputs);
        self.outputs.committed(epoch);
        self.tell_committed(now, epoch);
        self.sweep(now);
    }
}
