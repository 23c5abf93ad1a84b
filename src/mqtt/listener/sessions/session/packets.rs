//! Handles the packets of a session's client. An answer waits for the commit of what it confirms:
//!
//! | answer | waits |
//! |---|---|
//! | PUBACK, PUBREC | for the record's effects, its copies for persistent sessions, and its retained value |
//! | PUBCOMP, PUBREL, SUBACK, UNSUBACK | if the session is persistent |
//! | CONNACK | if a stored session with its client id has ended, or a declared one is reset |
//! | PINGRESP | never |

use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;
use smol_str::SmolStr;

use super::{BackpressureLimits, NextStep, SMALL_SESSION_BYTES, Session};
use crate::codec::cursor::{DisconnectReason, ProtocolVersion, code, refuse};
use crate::codec::fields::kind;
use crate::config::Qos;
use crate::listener::access::TopicAction;
use crate::listener::context::{ListenerContext, quoted_excerpt};
use crate::listener::filter_tree::{FilterTree, SubscriptionOptions};
use crate::listener::records::record::Record;
use crate::listener::sessions::interrupted_records::RecordFingerprint;
use crate::listener::sessions::queue::UNUSED_ID;
use crate::listener::wire::reader::{ClientPacket, Publish};
use crate::listener::wire::writer::PendingAck;

impl Session {
    /// Does one unit of work for the client: passes on a waiting PUBLISH if possible, or else handles its
    /// next packet.
    pub(in crate::listener) fn step(
        &mut self,
        allowance: BackpressureLimits,
        tree: &mut FilterTree,
        context: &mut ListenerContext<'_>,
    ) -> Result<NextStep, DisconnectReason> {
        let Some(connection) = self.connection.as_deref_mut() else { return Ok(NextStep::Done) };
        let has_quota = connection.writer.unanswered() < context.state.config.receive_maximum.into();
        if connection.has_waiting()
            && allowance.may_publish
            && has_quota
            && context.worker.is_intake_open()
            && let Some(publish) = connection.pop_waiting(context)
        {
            return self.on_publish(publish, context);
        }

        let dropped = connection.unblock(allowance.waiting, context);
        if dropped > 0 {
            self.note_unpassed(dropped, "the node is not accepting records", context);
            return Ok(NextStep::Again);
        }
        if connection.is_throttled {
            match context.state.retained.congested_until(context.now) {
                Some(until) => context.retry_at(until),
                None => connection.is_throttled = false,
            }
        }

        match connection.next(context.now, allowance.waiting)? {
            None if connection.is_over(context.now, allowance.waiting) => return Ok(NextStep::Left),
            None => return Ok(NextStep::Done),
            Some(ClientPacket::Publish(publish)) => {
                if publish.qos == Qos::AtMostOnce {
                    connection.uses_qos_0 = true;
                    if !connection.holds(publish.topic) {
                        return Ok(NextStep::Relay(publish));
                    }
                }
                // Ignore a repeat of a record that is not acknowledged yet, since one PUBACK answers both.
                // Some devices repeat a record each second on the same connection.
                if !publish.is_dup || !connection.has_copy_of(&publish) {
                    connection.push_waiting(context.now, publish);
                } else {
                    context.state.status.repeats += 1;
                }
            }
            // Do not answer PUBREL while storage is damaged. It may hold this packet id, so the client must
            // send the PUBREL again after the repair.
            Some(ClientPacket::Ack { kind: kind::PUBREL, .. }) if context.state.is_damaged => {}
            Some(ClientPacket::Ack { kind: kind::PUBREL, id, .. }) => {
                let held = self.unreleased.release(id, context);
                if held.is_some() {
                    connection.forget_waiting(id);
                }
                let waits = self.is_persistent || held.is_some_and(|held| held.is_repeated);
                let answer =
                    PendingAck::new(kind::PUBCOMP, id, held.map_or(code::ID_NOT_FOUND, |_| code::SUCCESS));
                connection.writer.answer(
                    if waits { context.awaited() } else { Epoch::default() },
                    answer,
                    context,
                );
            }
            Some(ClientPacket::Ack { kind: kind::PUBCOMP, id: UNUSED_ID, .. }) => return Ok(NextStep::Alive),
            Some(ClientPacket::Ack { kind, id, reason }) => {
                self.queue.on_ack(kind, id, reason, &mut connection.writer, context)
            }
            Some(ClientPacket::Subscribe { id, filters }) => {
                return Ok(NextStep::Subscribed(self.subscribe(id, filters, allowance.room, tree, context)));
            }
            Some(ClientPacket::Unsubscribe { id, filters }) => {
                return Ok(NextStep::Unsubscribed(self.on_unsubscribe(id, &filters, tree, context)));
            }
            Some(ClientPacket::Ping) => {
                connection.writer.answer(Epoch::default(), PendingAck::new(kind::PINGRESP, 0, 0), context)
            }
            Some(ClientPacket::Disconnect { reason, expiry_s }) => {
                self.on_disconnect(reason, expiry_s, context)?;
                return Ok(NextStep::Left);
            }
        }
        Ok(NextStep::Again)
    }

    /// Checks that the access list lets the client publish to the record's topic, and to its response topic,
    /// where another client would publish on its behalf. Otherwise logs and counts the record as forbidden.
    pub(in crate::listener) fn may_publish(
        &self,
        record: &Record,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        if context.state.access.is_none() {
            return true;
        }
        let fields = record.fields();
        // Skip the access list for topics that begin with `$`: the dispatcher refuses them for all clients
        // anyway.
        if fields.topic.starts_with('$') {
            return true;
        }

        let mut topics = std::iter::once(fields.topic).chain(fields.response_topic());
        let Some(topic) =
            topics.find(|topic| !context.state.allows(self.identity(), TopicAction::Write, topic))
        else {
            return true;
        };

        let login = self
            .user
            .as_deref()
            .map_or_else(|| "no login".to_owned(), |user| format!("the user {}", quoted_excerpt(user)));
        let text = format!(
            "{}, with {login}, may not publish to {}, so its record is dropped",
            self.name(),
            quoted_excerpt(topic)
        );
        context.refuse(AlarmKind::RecordForbidden, 1, &text);

        context.state.status.forbidden += 1;
        if let Some(faults) = context.state.client_faults.get_mut(&self.id) {
            faults.forbidden_topic = Some(topic.to_owned());
        }
        false
    }

    /// Acknowledges a PUBLISH once all changes made so far are committed.
    pub(in crate::listener) fn acknowledge(
        &mut self,
        publish: &Publish,
        reason: u8,
        context: &mut ListenerContext<'_>,
    ) {
        if publish.qos == Qos::AtMostOnce {
            return;
        }
        let Some(connection) = &mut self.connection else {
            return;
        };
        let kind = if publish.qos == Qos::AtLeastOnce { kind::PUBACK } else { kind::PUBREC };
        // Under MQTT 5, a PUBREC with a failure code ends the handshake, so free the packet id [4.3.3-9].
        if kind == kind::PUBREC && reason >= code::FAILURE && connection.writer.version == ProtocolVersion::V5
        {
            self.unreleased.release(publish.id, context);
        }
        connection.writer.answer(
            context.awaited(),
            PendingAck { hash: publish.hash, ..PendingAck::new(kind, publish.id, reason) },
            context,
        );
    }

    fn on_publish(
        &mut self,
        publish: Publish,
        context: &mut ListenerContext<'_>,
    ) -> Result<NextStep, DisconnectReason> {
        if publish.qos != Qos::ExactlyOnce {
            return Ok(NextStep::Publish(publish));
        }
        self.uses_qos_2 = true;
        let fingerprint =
            if self.declared.is_some() { RecordFingerprint::from_publish(&publish) } else { None };
        if !self.unreleased.hold(&publish, fingerprint, context) {
            context.state.status.repeats += 1;
            context.state.status.repeats_without_dup += u64::from(!publish.is_dup);
            self.acknowledge(&publish, code::SUCCESS, context);
            return Ok(NextStep::Again);
        }
        // Do not enforce the Receive Maximum on a resumed session. It may resend more records than that, and
        // would do so again after every reconnect.
        let knows_maximum = self
            .connection
            .as_ref()
            .is_some_and(|it| it.writer.version == ProtocolVersion::V5 && !it.is_resumed);
        if knows_maximum && self.unreleased.count() > usize::from(context.state.config.receive_maximum) {
            self.unreleased.release(publish.id, context);
            return refuse(
                code::RECEIVE_MAXIMUM_EXCEEDED,
                "more unfinished QoS 2 records than the Receive Maximum allows",
            );
        }
        Ok(NextStep::Publish(publish))
    }

    /// Handles DISCONNECT, which may change the session expiry. A normal disconnect discards the will.
    fn on_disconnect(
        &mut self,
        reason: u8,
        expiry_s: Option<u32>,
        context: &ListenerContext<'_>,
    ) -> Result<(), DisconnectReason> {
        if self.expiry_s == 0 && expiry_s.is_some_and(|seconds| seconds > 0) {
            return refuse(code::PROTOCOL_ERROR, "a session expiry in a clean session's DISCONNECT");
        }

        self.expiry_s = expiry_s.map_or(self.expiry_s, |seconds| self.granted_expiry_s(seconds, context));
        if reason == code::SUCCESS {
            self.will = None;
        }
        Ok(())
    }

    /// Handles SUBSCRIBE: adds the filters, sends SUBACK and queues retained values. Returns the filters that
    /// are new.
    fn subscribe(
        &mut self,
        id: u16,
        filters: Vec<(SmolStr, SubscriptionOptions)>,
        mut room: usize,
        tree: &mut FilterTree,
        context: &mut ListenerContext<'_>,
    ) -> Vec<SmolStr> {
        let of_bridge = if self.connection.as_ref().is_some_and(|connection| connection.is_bridge) {
            SubscriptionOptions::OF_BRIDGE
        } else {
            0
        };
        // Always allow a session a few filters, which is all that a device needs, even if others have filled
        // the memory.
        room = room.max(SMALL_SESSION_BYTES.saturating_sub(self.filters.memory_bytes()));

        let mut reasons = Vec::with_capacity(filters.len());
        let mut added = Vec::new();
        for (filter, options) in filters {
            let is_new = !self.filters.contains(&filter);
            let options = SubscriptionOptions { bits: options.bits | of_bridge, ..options };
            let options = if self.declares(&filter) { options.queueing() } else { options };
            let options = self.declared.as_ref().map_or(options, |it| options.at_most(it.qos_max));

            let reason = self.filters.subscribe((filter.clone(), options), &mut room, tree, context);
            if reason >= code::FAILURE && reasons.last() != Some(&reason) {
                let text = format!("{} cannot subscribe to {}", self.name(), quoted_excerpt(&filter));
                match reason {
                    code::QUOTA_EXCEEDED => {
                        context.event(AlarmKind::ListenerMemory, &format!("{text}: memory is full"))
                    }
                    _ => context
                        .event(AlarmKind::FilterRefused, &format!("{text}: the filter is invalid or shared")),
                }
            }
            reasons.push(reason);
            if is_new && reason < code::FAILURE {
                added.push(filter);
            }
        }

        self.answer_filters(
            PendingAck { reasons: reasons.into(), ..PendingAck::new(kind::SUBACK, id, 0) },
            context,
        );
        // Queue the retained values now, so that they precede any record that the client's next packets
        // cause.
        self.read_retained(context);
        added
    }

    /// Handles UNSUBSCRIBE, and sends UNSUBACK. Returns the filters that were removed.
    fn on_unsubscribe(
        &mut self,
        id: u16,
        filters: &[(SmolStr, SubscriptionOptions)],
        tree: &mut FilterTree,
        context: &mut ListenerContext<'_>,
    ) -> Vec<SmolStr> {
        let named = filters.iter().map(|(filter, _)| filter);
        let is_removed = |filter: &&SmolStr| self.filters.contains(filter) && !self.declares(filter);
        let removed = named.filter(is_removed).cloned().collect();

        let reasons = filters.iter().map(|(filter, _)| self.unsubscribe(filter, tree, context)).collect();
        self.answer_filters(PendingAck { reasons, ..PendingAck::new(kind::UNSUBACK, id, 0) }, context);
        removed
    }

    fn unsubscribe(&mut self, filter: &str, tree: &mut FilterTree, context: &mut ListenerContext<'_>) -> u8 {
        if self.declares(filter) {
            code::NOT_AUTHORIZED
        } else {
            self.filters.unsubscribe(filter, tree, context)
        }
    }

    fn declares(&self, filter: &str) -> bool {
        self.declared.as_ref().is_some_and(|declared| declared.topics.iter().any(|topic| topic == filter))
    }

    fn answer_filters(&mut self, answer: PendingAck, context: &mut ListenerContext<'_>) {
        if let Some(connection) = &mut self.connection {
            connection.writer.answer(
                if self.is_persistent { context.awaited() } else { Epoch::default() },
                answer,
                context,
            );
        }
    }
}
