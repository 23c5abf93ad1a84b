//! Passes records to the dispatcher: those of clients, the results of egresses, and wills.
//!
//! A client's record is *accepted* only while the workers can process records, and is then acknowledged. A
//! record with QoS 0 is first *relayed* to its subscribers, even while the workers are overloaded.

use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::{ConnectorIndex, ConnectorNotice};

use super::Server;
use crate::codec::cursor::code;
use crate::listener::context::{ListenerContext, quoted_excerpt};
use crate::listener::hub;
use crate::listener::records::record::{ForwardReason, Record};
use crate::listener::routing::reception::is_heard;
use crate::listener::wire::reader::Publish;

impl Server {
    /// Routes a client's record and acknowledges it. Call it only while the workers accept records.
    pub(super) fn accept(
        &mut self,
        session_number: u64,
        publish: &Publish,
        context: &mut ListenerContext<'_>,
    ) {
        let is_queued = self.catch_up.on_record(context.now, session_number, publish.qos);
        let marked = is_queued.then(|| publish.record.to_queued());
        let record = marked.as_ref().unwrap_or(&publish.record);
        if publish.is_relayed {
            self.note_publisher(session_number, record, context);
            self.dispatcher.connectors.pass(record, &record.fields(), context);
            return;
        }

        let is_report = self.hub.take_report(session_number, record, &self.sessions, context);
        if !is_report {
            context.count_received();
        }

        let is_allowed =
            self.sessions.get(session_number).is_some_and(|session| session.may_publish(record, context));
        let reason = if is_report {
            code::SUCCESS
        } else if !is_allowed {
            code::NOT_AUTHORIZED
        } else if hub::note_unrouted(session_number, record, &self.sessions, &self.dispatcher, context) {
            let topic = record.fields().topic;
            context.count_unrouted(topic, self.dispatcher.connectors.meant_pattern(topic));
            code::TOPIC_INVALID
        } else {
            self.note_publisher(session_number, record, context);
            self.publish(record.clone(), context)
        };

        if let Some(session) = self.sessions.get_mut(session_number) {
            if reason < code::FAILURE {
                session.unreleased.on_accepted(publish.id);
            }
            session.acknowledge(publish, reason, context);
        }
    }

    /// At a client's first record for an ingress, stores that this client feeds an ingress. After a restart,
    /// the functions' timers then wait until it has sent its queued records.
    fn note_publisher(&mut self, session_number: u64, record: &Record, context: &mut ListenerContext<'_>) {
        if let Some(session) = self.sessions.get_mut(session_number)
            && !session.may_feed_ingress
            && self.dispatcher.connectors.has_ingress_for(record.fields().topic)
        {
            session.may_feed_ingress = true;
            if session.is_persistent {
                session.store(context);
            }
        }
    }

    /// Sends a client's QoS 0 record to its subscribers at once, unless an earlier record of its topic still
    /// waits. The record stays buffered in the connection if it could not be sent, or if an ingress must get
    /// it too.
    pub(super) fn relay(
        &mut self,
        session_number: u64,
        mut publish: Publish,
        context: &mut ListenerContext<'_>,
    ) {
        if self.hub.take_report(session_number, &publish.record, &self.sessions, context) {
            return;
        }
        let is_held = self.dispatcher.holds(publish.topic) || publish.is_delayed_by(&context.state.held);
        let waits = is_held || self.pass_to_subscribers(session_number, &mut publish, context);
        let is_throttled =
            publish.is_retained && context.state.retained.congested_until(context.now).is_some();
        if (waits || is_throttled)
            && let Some(connection) = self.sessions.connection_mut(session_number)
        {
            connection.is_throttled = is_throttled;
            if waits {
                connection.push_waiting(context.now, publish);
            }
        }
    }

    /// Relays those of the client's QoS 0 records that no longer wait for an earlier record of their topic.
    pub(super) fn relay_freed(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        while let Some(connection) = self.sessions.connection_mut(session_number)
            && let Some((index, mut publish)) = connection
                .take_freed(|it| !self.dispatcher.holds(it.topic) && !it.is_delayed_by(&context.state.held))
        {
            if self.pass_to_subscribers(session_number, &mut publish, context)
                && let Some(connection) = self.sessions.connection_mut(session_number)
            {
                connection.put_back(index, publish);
            }
        }
    }

    /// Relays a record with QoS 0, unless it is forbidden. Returns whether an ingress is to get it too.
    fn pass_to_subscribers(
        &mut self,
        session_number: u64,
        publish: &mut Publish,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        context.count_received();
        let record = &publish.record;
        if !self.sessions.get(session_number).is_some_and(|session| session.may_publish(record, context)) {
            return false;
        }
        hub::note_unrouted(session_number, record, &self.sessions, &self.dispatcher, context);
        publish.is_relayed = true;
        self.wills.on_published(record, &mut self.sessions, context);
        self.dispatcher.relay(record, &mut self.sessions, context)
    }

    /// Publishes an egress's result, or registers the egress's request to be told when a topic has a
    /// subscriber.
    pub(in crate::listener) fn take_result(
        &mut self,
        record: Record,
        purpose: ForwardReason,
        context: &mut ListenerContext<'_>,
    ) {
        if purpose == ForwardReason::Awaited {
            self.awaited.push(record);
            return self.release_egresses(context);
        }
        // The shutdown has closed all connections. Store the result, so that the subscribers get it when they
        // reconnect after the next start.
        if self.is_closed && !self.dispatcher.roster.is_empty() {
            return self.dispatcher.postpone(record, None, context);
        }
        let unheard = context.state.status.unheard;
        self.publish(record, context);
        if purpose == ForwardReason::Moved {
            self.dispatcher.missed.count_last(context);
        }
        if purpose == ForwardReason::Moved && context.state.status.unheard > unheard {
            context.state.status.dropped += 1;
            let topic = quoted_excerpt(&context.state.status.unheard_topic);
            let text = format!(
                "a result on {topic} found no subscriber with QoS 1 or 2, just after the switch from a \
                 broker to the listener"
            );
            context.event(AlarmKind::ResultsUnheard, &text);
        }
    }

    /// Notifies each egress that holds back its results for a topic which now has a subscriber.
    pub(super) fn release_egresses(&mut self, context: &mut ListenerContext<'_>) {
        self.awaited.retain(|record| {
            let fields = record.fields();
            let mut found = Vec::new();
            self.dispatcher.tree.find(fields.topic, &mut found);
            let is_heard = is_heard(fields.qos(), &found);
            if let Some(of) = fields.origin.and_then(|it| it.try_into().ok())
                && is_heard
            {
                context.worker.notify(ConnectorNotice::Intake { of: ConnectorIndex(of), is_closed: false });
            }
            !is_heard
        });
    }

    fn publish(&mut self, record: Record, context: &mut ListenerContext<'_>) -> u8 {
        self.wills.on_published(&record, &mut self.sessions, context);
        self.dispatcher.publish(record, &mut self.sessions, context)
    }

    pub(super) fn publish_will(&mut self, will: Option<Record>, context: &mut ListenerContext<'_>) {
        if self.is_stopping {
            return;
        }
        let Some(will) = will else { return };
        let fields = will.fields();
        let leaves_at_once = fields.is_relayed()
            && self.dispatcher.waiting() == 0
            && !self.dispatcher.connectors.is_taken(&fields);
        let is_late = !leaves_at_once && !context.state.is_damaged && !context.worker.has_room();
        if is_late {
            self.late_will_bytes += WILL_BYTES + will.bytes().len();
        }
        if is_late && self.late_will_bytes > context.state.config.memory_bytes / 4 {
            let topic = quoted_excerpt(fields.topic);
            let text = format!("a will on {topic} is dropped: storage is stuck, and wills fill the memory");
            context.event(AlarmKind::ListenerMemory, &text);
            context.state.status.dropped += 1;
        } else if !context.state.is_damaged {
            self.publish(will, context);
        } else if self.dispatcher.relay(&will, &mut self.sessions, context) {
            context.event(
                AlarmKind::Qos0Dropped,
                "a will does not reach the functions, because storage is damaged",
            );
            context.state.status.dropped += 1;
        }
    }
}

/// About the memory that a published will takes until its commit, apart from its record.
const WILL_BYTES: usize = 256;
