//! Queues records and retained values for a session, and sends them to its client.

use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;

use super::{Allowance, Session};
use crate::config::Qos;
use crate::listener::access::Identity;
use crate::listener::context::ListenerContext;
use crate::listener::records::record::Parts;
use crate::listener::sessions::connection::Connection;
use crate::listener::sessions::delivery::Delivery;
use crate::listener::sessions::filters::{Filters, Pause, Subscriber};

impl Session {
    /// Queues a record that leaves after `awaited`, and enforces the bounds of the queue.
    pub(in crate::listener) fn deliver(
        &mut self,
        mut delivery: Delivery,
        parts: &Parts<'_>,
        awaited: Epoch,
        context: &mut ListenerContext<'_>,
    ) {
        // The stored filters of declared topics keep QoS 2, so that a change of `qos` can be taken back.
        if let Some(declared) = &self.declared {
            delivery.qos = delivery.qos.min(declared.qos_max);
        }
        // A retained record has replaced the value that is still to be read.
        if self.filters.is_reading() && !parts.retain {
            let (filters, mut subscriber) = self.as_subscriber();
            if filters.send_ahead(parts.topic, &mut subscriber, context) {
                let text = format!("{} reads its retained values too slowly, and misses some", self.name());
                context.event(AlarmKind::ClientQueueFull, &text);
            }
        }
        // MQTT allows a record before its SUBACK, which may be far off while the node accepts no records.
        let is_urgent = parts.is_relayed() && !context.worker.is_intake_open();
        let awaited =
            if is_urgent { awaited } else { awaited.max(self.filters.awaited(parts.topic, context)) };
        // An absent client gets QoS 0 only while the listener expects it back.
        let is_in_memory = self.connection.is_some() || delivery.qos == Qos::AtMostOnce;
        self.queue.push(delivery, is_in_memory.then_some(awaited), context);
        // Drop more than necessary, so that drops and their events are rare.
        let bytes_max =
            self.declared.as_ref().map_or(context.state.config.queue_bytes_max, |it| it.queue_bytes_max);
        if self.queue.stored_bytes() > bytes_max {
            let dropped = self.queue.drop_from_storage(bytes_max - bytes_max / 16, context);
            self.note_dropped(dropped, "exceeds `queueBytesMax`", context);
        }
        let bytes_max = context.state.config.queue_memory_bytes_max();
        if self.queue.entry_bytes() > bytes_max {
            let dropped = self.queue.drop_from_memory(bytes_max / 16 * 15);
            self.note_dropped(dropped, &format!("exceeds {} MiB of memory", bytes_max >> 20), context);
        }
    }

    pub(in crate::listener) fn note_dropped(
        &mut self,
        dropped: u64,
        why: &str,
        context: &mut ListenerContext<'_>,
    ) {
        if dropped > 0 {
            self.dropped += dropped;
            context.state.status.dropped += dropped;
            let text = format!("the queue of {} {why}, so its oldest records are dropped", self.name());
            context.event(AlarmKind::ClientQueueFull, &text);
        }
    }

    /// Ends the client's turn: sends what may leave.
    pub(in crate::listener) fn finish(&mut self, allowance: Allowance, context: &mut ListenerContext<'_>) {
        if self.owes_will {
            self.store(context);
        }
        self.send(context);
        if self.filters.is_reading() && self.connection.as_deref().is_some_and(Connection::is_open) {
            let pause = self.read_retained(context);
            self.send(context);
            if pause == Pause::Done && self.wants_retained() {
                context.resume_soon();
            }
        }
        if let Some(connection) = &mut self.connection {
            connection.finish(allowance.waiting, context);
            connection.lateness.observe(context.now, &self.queue);
        }
    }

    /// Whether the session waits only for the dispatcher or for storage, and not for an input or a commit.
    pub(in crate::listener) fn is_blocked(&self) -> bool {
        let can_send = |connection: &Connection| {
            connection.writer.has_room() && (self.wants_retained() || self.queue.is_unread())
        };
        self.connection.as_deref().is_some_and(|connection| {
            connection.has_waiting() || connection.is_throttled || can_send(connection)
        })
    }

    fn send(&mut self, context: &mut ListenerContext<'_>) {
        let Some(connection) = self.connection.as_deref_mut().filter(|it| it.is_open()) else { return };
        let skipped = self.queue.give_up_skipped(&mut connection.writer, context);
        context.state.status.discarded += self.queue.send(&mut connection.writer, context);
        if skipped > 0 {
            self.dropped += skipped;
            context.state.status.dropped += skipped;
            let text =
                format!("dropped a record that {} skipped: it acknowledged only later ones", self.name());
            context.event(AlarmKind::RecordUnacknowledged, &text);
        }
    }

    pub(super) fn read_retained(&mut self, context: &mut ListenerContext<'_>) -> Pause {
        let (filters, mut subscriber) = self.as_subscriber();
        filters.read_retained(&mut subscriber, context)
    }

    fn as_subscriber(&mut self) -> (&mut Filters, Subscriber<'_>) {
        let identity = Identity { client_id: &self.id, user: self.user.as_deref() };
        let is_connected = self.connection.is_some();
        (
            &mut self.filters,
            Subscriber { identity, origin: self.origin, is_connected, queue: &mut self.queue },
        )
    }

    fn wants_retained(&self) -> bool {
        self.filters.is_reading() && self.queue.is_short()
    }
}
