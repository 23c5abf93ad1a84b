//! Handles an incoming PUBLISH: accepts it, answers it as a repeat, or buffers it during an overload.

use fogfun_core::admin::AlarmKind;
use smol_str::SmolStr;

use super::*;
use crate::client::subscriptions::RetainedVerdict;

impl Session {
    pub(super) fn on_publish(&mut self, now: Instant, mut incoming: IncomingPublish) {
        let Some(topic) = self.reader.topic_of(&incoming.publish) else {
            return self.give_up(
                now,
                TOPIC_ALIAS_INVALID,
                "the broker sent a PUBLISH without a topic".to_owned(),
            );
        };
        if incoming.publish.alias.is_some() && *incoming.publish.topic != *topic.as_bytes() {
            incoming.publish.topic = Bytes::copy_from_slice(topic.as_bytes());
        }

        if self.stopping.is_some() || self.catch_up.defers(incoming.publish.qos) {
            return;
        }
        self.catch_up.on_publish(&incoming.publish, self.inbound.in_flight() + self.held.count());

        // An egress never buffers a PUBLISH, since it passes none to a function. A full buffer would stop it
        // from reading the broker's acknowledgements, which the overloaded worker may be waiting for.
        let waits = !self.config.is_egress() && (self.intake != IntakeState::Open || !self.held.is_empty());
        if !waits || self.inbound.is_repeat(&incoming.publish, &self.wire) {
            self.take_publish(now, incoming, topic);
        } else if self.overflow.reads_on() && incoming.publish.qos != Qos::AtMostOnce {
            self.overflow = InboundOverflow::Skipped;
        } else if self.overflow.reads_on()
            || self.intake == IntakeState::Closed && self.held.is_surplus(&incoming.publish)
        {
            self.wire.event(
                AlarmKind::Qos0Dropped,
                "dropped a QoS 0 record because the node is overloaded; publish with QoS 1 or 2",
            );
        } else {
            self.held.push(incoming);
        }
    }

    fn take_publish(
        &mut self,
        now: Instant,
        IncomingPublish { publish, oversize }: IncomingPublish,
        topic: SmolStr,
    ) {
        self.unconfirmed.on_record();
        if publish.qos != Qos::AtMostOnce
            && self.inbound.judge(now, &publish, &mut self.wire) == DuplicateCheck::Repeat
        {
            return;
        }
        let verdict = if publish.retain {
            self.subscriptions.judge_retained(&topic, &publish, &self.inbound)
        } else {
            RetainedVerdict::Accept { had_by: Vec::new() }
        };
        let RetainedVerdict::Accept { had_by } = verdict else {
            let text = "the broker resent a retained record after a reconnect; the duplicate was ignored";
            self.wire.event(AlarmKind::RetainedAgain, format!("{topic}: {text}"));
            self.inbound.decline(&publish, &mut self.wire);
            return;
        };

        self.inbound.accept(&publish, &self.wire);
        if let Some(count) = self.received_by_qos.get_mut(publish.qos as usize)
            && !self.config.is_egress()
        {
            *count += 1;
        }
        let received = ReceivedPublish {
            topic,
            payload: publish.payload,
            qos: publish.qos,
            retain: publish.retain,
            is_queued: self.catch_up.is_in_queue(),
            user_properties: publish.user_properties,
            response_topic: publish.response_topic,
            correlation_data: publish.correlation_data,
            subscription_ids: publish.subscription_ids,
            had_by,
        };
        self.wire.outputs.push_back(match oversize {
            None => SessionOutput::Publish(received),
            Some(bytes) => SessionOutput::Oversized { publish: received, bytes },
        });
    }

    pub(super) fn on_intake(&mut self, now: Instant, intake: IntakeState) {
        self.intake = intake;
        if intake != IntakeState::Open {
            return;
        }
        // If records were skipped during the overload, reconnect so that the broker resends them. It resends
        // the buffered ones too, so they are not accepted now: this connection would close before they could
        // be acknowledged.
        if std::mem::take(&mut self.overflow) == InboundOverflow::Skipped {
            self.disconnect(0);
            return self.connect(now);
        }
        if !self.wants_bytes() {
            self.liveness.restart_wait(now);
        }
        self.release_held(now);
    }

    /// Returns whether buffered PUBLISHes can be passed to the worker now. They are passed in batches, so
    /// that the worker can stop accepting records as soon as an epoch is full.
    pub(super) fn releases_held(&self) -> bool {
        self.intake == IntakeState::Open && !self.held.is_empty()
    }

    pub(super) fn release_held(&mut self, now: Instant) {
        let mut released = 0;
        while released < RELEASED_BYTES
            && let Some((incoming, bytes)) = self.held.pop()
        {
            released += bytes;
            let topic = String::from_utf8_lossy(&incoming.publish.topic).into();
            self.take_publish(now, incoming, topic);
        }
        if self.held.is_empty() {
            self.read_packets(now);
        }
    }

    /// Drops the received PUBLISHes that the worker has not accepted. The broker resends them, except with
    /// QoS 0.
    pub(super) fn drop_held(&mut self) {
        self.overflow = InboundOverflow::None;
        let dropped = self.held.clear();
        if dropped > 0 {
            self.wire.event(
                AlarmKind::Qos0Dropped,
                format!("dropped {dropped} QoS 0 records that were still waiting when the connection closed"),
            );
        }
    }
}

/// The bytes of buffered PUBLISHes that are passed to the worker at a time: small relative to an epoch, and
/// large enough to amortise a call.
const RELEASED_BYTES: usize = 64 * 1024;
