//! The path of an ingress record, from the session that accepted it to the mailboxes of its targets.
//!
//! A record that cannot be decoded or routed becomes a dead letter of its ingress, and is acknowledged at the
//! commit like any other. A record whose message id is remembered for its scope is a duplicate: acknowledged
//! and counted, not routed.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use embassy_time::Instant;

use crate::connector::id::RepeatKey;
use crate::function::FunctionError;
use crate::function::panic_text;
use crate::function::router::Downstream;
use crate::mqtt::config::{Format, Qos, Retained, Role, SessionConfig, Subscription};
use crate::mqtt::format::{Decoded, record_of};
use crate::mqtt::session::ReceivedPublish;
use crate::state::key::Key;
use crate::state::value::Envelope;
use crate::store::BaseRead;
use crate::value::message::{Headers, IngressRecord, Message};
use crate::value::payload::Payload;
use crate::value::{Address, TypedValue};

use super::channel::{credit_of, join};
use super::dead_letters::Reason;
use super::sessions::OwnedSession;
use super::{Notes, Worker};

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Checks that a session's dead letter can be retried.
    pub(crate) fn check_record_can_go(&self, target: &Address, envelope: &Envelope) -> Result<(), String> {
        let session = target.id();
        if self.is_at_rest {
            return Err(format!("`{session}`: records of a session are sent again by a running node only"));
        }
        if self.sessions.iter().all(|owned| owned.address != *target) {
            return Err(format!("the module has no session `{session}`"));
        }
        if envelope.argument.typename == PUBLISHED_TYPENAME && envelope.argument.value.is_none() {
            return Err("its payload was too large and was not kept; drop it".to_owned());
        }
        Ok(())
    }

    pub(crate) fn retry_record(&mut self, now: Instant, target: &Address, envelope: Envelope) {
        let at = self.sessions.iter().position(|owned| owned.address == *target);
        match at.map(|at| (at, &self.sessions[at].config.role)) {
            Some((at, Role::Ingress { .. })) => {
                let publish = publish_of(&envelope);
                self.take_in(now, at, &publish);
            }
            _ => {
                self.deliver_to_session(now, join(target.clone(), envelope), None);
            }
        }
    }

    /// Routes a record that was accepted in the working epoch.
    pub(crate) fn take_in(&mut self, now: Instant, at: usize, publish: &ReceivedPublish) {
        self.count("records-in");
        self.route_or_bury(now, at, publish, Via::Broker);
    }

    /// Routes a record that has waited in its ingress's backlog, because its key group was damaged.
    pub(super) fn resume_record(&mut self, now: Instant, at: usize, envelope: &Envelope) {
        self.route_or_bury(now, at, &publish_of(envelope), Via::Backlog);
    }

    fn route_or_bury(&mut self, now: Instant, at: usize, publish: &ReceivedPublish, via: Via) {
        self.mark_dirty(now);
        let config = self.sessions[at].config.clone();
        let routed = match subscription_of(&config, &publish.topic) {
            Some(subscription) => self.decode_and_route(now, at, subscription, publish, via),
            None => Err(Reason::new("topic", "no topic of the ingress matches")),
        };
        if let Err(reason) = routed {
            let target = self.sessions[at].address.clone();
            self.bury(now, &target, envelope_of(publish), reason, 1);
        }
    }

    fn decode_and_route(
        &mut self,
        now: Instant,
        at: usize,
        subscription: &Subscription,
        publish: &ReceivedPublish,
        via: Via,
    ) -> Result<(), Reason> {
        if publish.retain && subscription.retained == Retained::Ignored {
            self.count("records-retained-ignored");
            return Ok(());
        }
        // An empty payload clears a retained topic. Brokers forward it to subscribers without RETAIN.
        if publish.payload.is_empty() && matches!(subscription.format, Format::Number | Format::Json) {
            self.count("records-empty");
            return Ok(());
        }
        let ingress = &self.sessions[at].config.name;
        let Decoded { record, repeat_key } =
            record_of(subscription, ingress, publish).map_err(|error| Reason::new(error.kind(), error))?;
        if let Some(RepeatKey { scope, id, remembered }) = repeat_key {
            let seen = Key::Seen { id: ingress.as_str(), scope: &scope }.to_vec();
            let group = self.sessions[at].group;
            let is_behind_others = via == Via::Broker && 0 < self.sessions[at].backlog.records;
            if is_behind_others || !self.is_sound(group) {
                self.hold_record(at, publish);
                return Ok(());
            }
            let was_seen = self.was_seen(now, &seen, &id, usize::from(remembered));
            if was_seen.is_err() && !self.is_sound(group) {
                self.hold_record(at, publish);
                return Ok(());
            }
            if was_seen.map_err(|error| Reason::new("storage", error))? {
                self.count("records-repeated");
                return Ok(());
            }
        }
        let messages = self.route(at, subscription, &record)?;
        let from = self.sessions[at].address.key_group();
        self.account.add_dirty(ACCEPTED_BYTES);
        for message in messages {
            self.account.add_dirty(credit_of(&message) as usize);
            if let Some(to) = self.send(now, from, message).to {
                self.flows.came_in(self.sessions[at].index.0, to);
            }
        }
        Ok(())
    }

    /// Stores a record until its message id can be looked up.
    fn hold_record(&mut self, at: usize, publish: &ReceivedPublish) {
        let group = self.sessions[at].group;
        let arrival = self.next_arrival(group);
        self.arrivals_used.insert(group);
        self.account.add_dirty(ACCEPTED_BYTES + publish.payload.len());
        self.push_backlog(at, arrival, &envelope_of(publish));
    }

    /// Returns all messages that the targets and routers make of a record, or the first error.
    fn route(
        &mut self,
        at: usize,
        subscription: &Subscription,
        record: &IngressRecord,
    ) -> Result<Vec<Message>, Reason> {
        let mut messages = Vec::new();
        for target in &subscription.targets {
            let id = record.id.as_deref().ok_or_else(|| Reason::new("id", "the record names no id"))?;
            // StateFun's SDKs refuse an empty id.
            if id.is_empty() {
                return Err(Reason::new("id", "the record's id is empty"));
            }
            let target = Address::new(target.clone(), id).map_err(|error| Reason::new("id", error))?;
            messages.push(Message {
                target,
                caller: None,
                argument: record.value.clone(),
                headers: Some(Arc::clone(&record.headers)),
            });
        }
        let application = Arc::clone(&self.config.application);
        for router in &mut self.sessions[at].routers {
            let call = || Downstream::route(&mut **router, record, &*application, &mut messages);
            let routed = catch_unwind(AssertUnwindSafe(call))
                .unwrap_or_else(|panic| Err(FunctionError::new(panic_text(&*panic))));
            routed.map_err(|error| Reason::new("router", format!("a router failed: {error}")))?;
        }
        Ok(messages)
    }

    /// Makes a dead letter, without the payload, of a record that exceeds the ingress's size bound.
    pub(crate) fn bury_oversized(
        &mut self,
        now: Instant,
        at: usize,
        publish: &ReceivedPublish,
        bytes: usize,
    ) {
        self.count("records-in");
        let OwnedSession { address, config, .. } = &self.sessions[at];
        let (target, bytes_max) = (address.clone(), config.packet_bytes_max);
        let text = format!(
            "the record on `{}` has {bytes} bytes, `packetBytesMax` is {bytes_max}: its payload was not kept",
            publish.topic
        );
        let mut envelope = envelope_of(publish);
        envelope.argument.value = None;
        self.bury(now, &target, envelope, Reason::new("too-large", text), 1);
    }
}

/// Where a record comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Via {
    Broker,
    Backlog,
}

/// Wraps an undecoded record for storage as a dead letter or in a backlog.
fn envelope_of(publish: &ReceivedPublish) -> Envelope {
    let mut headers = Headers::new();
    headers.push("topic", publish.topic.as_bytes());
    for (name, value) in &publish.user_properties {
        headers.push(&format!("property.{name}"), value.as_bytes());
    }
    let argument = TypedValue::new(PUBLISHED_TYPENAME, Payload::from(publish.payload.clone()));
    Envelope { caller: None, argument, headers: Some(Arc::new(headers)) }
}

/// The inverse of [`envelope_of`], for routing a record again.
fn publish_of(envelope: &Envelope) -> ReceivedPublish {
    let headers = envelope.headers.as_deref();
    let properties = headers.into_iter().flat_map(Headers::iter).filter_map(|(name, value)| {
        let name = name.strip_prefix("property.")?;
        Some((name.to_owned(), String::from_utf8_lossy(value).into_owned()))
    });
    ReceivedPublish {
        topic: headers.and_then(|headers| headers.text("topic")).unwrap_or_default().into(),
        payload: envelope.argument.value.as_ref().map(Payload::to_bytes).unwrap_or_default(),
        qos: Qos::AtLeastOnce,
        retain: false,
        user_properties: properties.collect(),
        response_topic: None,
        correlation_data: None,
    }
}

pub(super) fn subscription_of<'a>(config: &'a SessionConfig, topic: &str) -> Option<&'a Subscription> {
    match &config.role {
        Role::Ingress { subscriptions } => {
            subscriptions.iter().find(|subscription| subscription.pattern.captures(topic).is_some())
        }
        Role::Egress(_) => None,
    }
}

/// The type name of an undecoded payload.
const PUBLISHED_TYPENAME: &str = "fogfun.types/payload";
/// Approximate frame bytes of an accepted record: its number is put, and deleted when its handshake ends.
const ACCEPTED_BYTES: usize = 128;
