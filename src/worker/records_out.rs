//! The path of an egress record, from the function that sent it to its session's outbox.
//!
//! The outbox is part of the epoch; the session publishes from it only what is committed.

use std::sync::Arc;

use embassy_time::Instant;

use crate::mqtt::config::{Qos, Role};
use crate::mqtt::format::outbox_of;
use crate::mqtt::record::MqttRecord;
use crate::mqtt::session::{OutboxRecord, SessionInput};
use crate::state::value::Envelope;
use crate::store::BaseRead;
use crate::value::message::{Headers, Message};
use crate::value::{Address, TypedValue};

use super::channel::split;
use super::dead_letters::Reason;
use super::sessions::OwnedSession;
use super::{Notes, Worker};

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Passes an egress record to its session. `arrival` is set if the record came from a channel and already
    /// has a number. Returns whether the record has entered the backlog.
    pub(crate) fn deliver_to_session(
        &mut self,
        now: Instant,
        message: Message,
        arrival: Option<u64>,
    ) -> bool {
        let group = message.target.key_group();
        let arrival = arrival.unwrap_or_else(|| self.next_arrival(group));
        self.arrivals_used.insert(group);
        let (target, envelope) = split(message);
        let Some(at) = self.sessions.iter().position(|owned| owned.address == target) else {
            // A session in a damaged key group is not opened.
            if !self.is_sound(group) {
                self.store_for_session(&target, arrival, &envelope);
                return true;
            }
            let reason = Reason::new("no-session", "the module has no session of this name");
            self.bury(now, &target, envelope, reason, 1);
            return false;
        };
        self.queue_record(now, at, arrival, envelope)
    }

    /// Passes an egress record directly to a session of this worker.
    pub(crate) fn egress(&mut self, now: Instant, at: usize, caller: Option<Address>, argument: TypedValue) {
        self.mark_dirty(now);
        let group = self.sessions[at].group;
        let arrival = self.next_arrival(group);
        self.arrivals_used.insert(group);
        self.queue_record(now, at, arrival, Envelope { caller, argument, headers: None });
    }

    /// Returns whether the record has entered the backlog instead of the outbox.
    fn queue_record(&mut self, now: Instant, at: usize, arrival: u64, envelope: Envelope) -> bool {
        let record = self.sessions[at].record_of(arrival, &envelope);
        let waits =
            self.needs_backlog(at) && record.as_ref().is_ok_and(|record| record.qos != Qos::AtMostOnce);
        if waits {
            self.push_backlog(at, arrival, &envelope);
        } else {
            self.put_into_outbox(now, at, record, envelope);
        }
        waits
    }

    pub(super) fn put_into_outbox(
        &mut self,
        now: Instant,
        at: usize,
        record: Result<OutboxRecord, String>,
        envelope: Envelope,
    ) {
        match record {
            Ok(record) => {
                self.announce(now, at, envelope.caller.as_ref(), &record.topic);
                let owned = &mut self.sessions[at];
                owned.session.handle_input(now, SessionInput::Send(record));
                if !std::mem::replace(&mut owned.is_stirred, true) {
                    self.stirred.push(at);
                }
            }
            Err(reason) => {
                let target = self.sessions[at].address.clone();
                self.bury(now, &target, envelope, Reason::new("not-publishable", reason), 1);
            }
        }
    }

    /// Makes a dead letter of a record that the broker has refused permanently.
    pub(crate) fn bury_refused(&mut self, now: Instant, at: usize, record: OutboxRecord, reason: &str) {
        let target = self.sessions[at].address.clone();
        let mut headers = Headers::new();
        headers.push("topic", record.topic.as_bytes());
        let mut again = MqttRecord::new(record.topic, &*record.payload).qos(record.qos).retain(record.retain);
        again.properties = record.properties;
        let envelope = Envelope { caller: None, argument: again.into(), headers: Some(Arc::new(headers)) };
        self.bury(now, &target, envelope, Reason::new("refused", reason), 1);
    }
}

impl OwnedSession {
    /// Formats a message for this session's broker. The error says why it cannot be published.
    pub(super) fn record_of(&self, arrival: u64, envelope: &Envelope) -> Result<OutboxRecord, String> {
        match &self.config.role {
            Role::Egress(egress) => {
                outbox_of(egress, envelope.caller.as_ref(), &envelope.argument, self.ids.with(arrival))
                    .map_err(|error| error.to_string())
            }
            Role::Ingress { .. } => Err("an ingress takes no records from functions".to_owned()),
        }
    }
}
