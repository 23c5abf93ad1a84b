//! Queues records and retained values for a session, and sends them to its client.

use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;

use super::{BackpressureLimits, Session};
use crate::config::Qos;
use crate::listener::access::ClientIdentity;
use crate::listener::config::ListenerConfig;
use crate::listener::context::ListenerContext;
use crate::listener::records::record::RecordFields;
use crate::listener::sessions::connection::Connection;
use crate::listener::sessions::delivery::Delivery;
use crate::listener::sessions::filters::{PauseReason, RetainedRecipient, SessionSubscriptions};

impl Session {
    /// Queues a record, to be sent once the epoch `awaited` is committed. Drops the oldest records if the
    /// queue is full.
    pub(in crate::listener) fn deliver(
        &mut self,
        mut delivery: Delivery,
        fields: &RecordFields<'_>,
        awaited: Epoch,
        context: &mut ListenerContext<'_>,
    ) {
        // Apply a declared session's `qos` limit here. Its stored filters keep QoS 2, so that raising `qos`
        // again works.
        if let Some(declared) = &self.declared {
            delivery.qos = delivery.qos.min(declared.qos_max);
        }

        // If retained values are still being delivered, send this topic's value before the newer record. That
        // is unnecessary if the record is retained itself, because it has replaced that value.
        if self.filters.is_reading() && !fields.retain {
            let (filters, mut subscriber) = self.as_subscriber();
            if filters.send_ahead(fields.topic, &mut subscriber, context) {
                let text = format!("{} reads its retained values too slowly, and misses some", self.name());
                context.event(AlarmKind::ClientQueueFull, &text);
            }
        }

        // A record normally waits for its filter's SUBACK. A QoS 0 record does not while the node is
        // overloaded, because the SUBACK may then take long. MQTT allows this order.
        let is_urgent = fields.is_relayed() && !context.worker.is_intake_open();
        let awaited =
            if is_urgent { awaited } else { awaited.max(self.filters.awaited(fields.topic, context)) };
        // A QoS 0 record stays in memory even for an offline client. The caller passes one only if that
        // client is expected to reconnect after an outage.
        let is_in_memory = self.connection.is_some() || delivery.qos == Qos::AtMostOnce;
        self.queue.push(delivery, is_in_memory.then_some(awaited), context);

        // A full queue drops an extra sixteenth, so that drops and their log lines are rare.
        let bytes_max = self.stored_bytes_max(&context.state.config);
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

    pub(in crate::listener) fn is_queue_half_full(&self, config: &ListenerConfig) -> bool {
        self.queue.stored_bytes() > self.stored_bytes_max(config) / 2
            || self.queue.entry_bytes() > config.queue_memory_bytes_max() / 2
    }

    fn stored_bytes_max(&self, config: &ListenerConfig) -> u64 {
        self.declared.as_ref().and_then(|it| it.queue_bytes_max).unwrap_or(config.queue_bytes_max)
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

    /// Called after the client's packets are handled: sends the queued records and retained values that are
    /// ready.
    pub(in crate::listener) fn finish(
        &mut self,
        allowance: BackpressureLimits,
        context: &mut ListenerContext<'_>,
    ) {
        if self.owes_will {
            self.store(context);
        }
        self.send(context);
        if self.filters.is_reading() && self.connection.as_deref().is_some_and(Connection::is_open) {
            let pause = self.read_retained(context);
            self.send(context);
            if pause == PauseReason::Done && self.wants_retained() {
                context.resume_soon();
            }
        }
        if let Some(connection) = &mut self.connection {
            connection.finish(allowance.waiting, context);
            connection.lateness.observe(context.now, &self.queue);
        }
    }

    /// Whether the session has work that waits for the node to accept records or for storage, and so must be
    /// retried even without a new packet or a commit.
    pub(in crate::listener) fn is_blocked(&self) -> bool {
        let can_send = |connection: &Connection| {
            connection.writer.has_room()
                && (self.wants_retained() || self.queue.is_unread() || self.queue.awaits_clock)
        };
        self.connection.as_deref().is_some_and(|connection| {
            connection.has_waiting() || connection.is_throttled || can_send(connection)
        })
    }

    fn send(&mut self, context: &mut ListenerContext<'_>) {
        let Some(connection) = self.connection.as_deref_mut().filter(|it| it.is_open()) else { return };
        let skipped = self.queue.give_up_skipped(&mut connection.writer, context);
        context.state.status.discarded += self.queue.send(&mut connection.writer, context);
        if let Some(result) = self.queue.expired.take()
            && let Some(RecordFields { egress: Some(egress), topic, .. }) = result.expiring()
        {
            let text = format!(
                "a result of {egress} on `{}` expired before {} took it",
                topic.escape_debug(),
                self.name()
            );
            context.event(AlarmKind::ResultsExpired, &text);
        }
        if skipped > 0 {
            self.dropped += skipped;
            context.state.status.dropped += skipped;
            let text =
                format!("dropped a record that {} skipped: it acknowledged only later ones", self.name());
            context.event(AlarmKind::RecordUnacknowledged, &text);
        }
    }

    pub(super) fn read_retained(&mut self, context: &mut ListenerContext<'_>) -> PauseReason {
        let (filters, mut subscriber) = self.as_subscriber();
        filters.read_retained(&mut subscriber, context)
    }

    fn as_subscriber(&mut self) -> (&mut SessionSubscriptions, RetainedRecipient<'_>) {
        let identity = ClientIdentity { client_id: &self.id, user: self.user.as_deref() };
        let is_connected = self.connection.is_some();
        (
            &mut self.filters,
            RetainedRecipient { identity, origin: self.origin, is_connected, queue: &mut self.queue },
        )
    }

    fn wants_retained(&self) -> bool {
        self.filters.is_reading() && self.queue.is_short()
    }
}
