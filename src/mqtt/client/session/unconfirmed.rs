//! Counts the newest records that the broker may still resend, so that methods remember their message ids.
//!
//! A broker resends a record with QoS 1 until it has read the PUBACK, and MQTT does not say when it has.
//! Receive Maximum is no bound either: MQTT 3.1.1 lacks it, and Mosquitto 2.0 exceeds it when it resumes a
//! queue. But a PINGRESP *confirms* each PUBACK that was sent before its PINGREQ.
//!
//! Nothing of this is stored. After a restart or a reconnect, the broker resends its unacknowledged records
//! before any new one, so the session has counted them again when a new id could displace theirs.

use std::collections::VecDeque;

use embassy_time::Instant;
use fogfun_core::state::epoch::Epoch;

use crate::config::{SessionConfig, Subscription};

/// Each count includes repeats, and covers all connections since the session was created.
#[derive(Debug, Default)]
pub(super) struct UnconfirmedRecords {
    /// Whether a method with a message id uses the session. Otherwise nothing is counted.
    is_needed: bool,
    received: u64,
    /// The value of `received` at the cut of each epoch that is not committed.
    cuts: VecDeque<(Epoch, u64)>,
    acknowledged: u64,
    acknowledged_at: Option<Instant>,
    /// The value of `acknowledged` at the last PINGREQ.
    pinged: u64,
    confirmed: u64,
}

impl UnconfirmedRecords {
    pub(super) fn new(config: &SessionConfig) -> Self {
        let is_needed = config.subscriptions().iter().any(Subscription::has_method_scope);
        Self { is_needed, ..Self::default() }
    }

    /// Counts a record that is acknowledged with the commit of the working epoch, or earlier.
    pub(super) fn on_record(&mut self) {
        self.received += u64::from(self.is_needed);
    }

    pub(super) fn on_cut(&mut self, epoch: Epoch) {
        if self.received > self.acknowledged {
            self.cuts.push_back((epoch, self.received));
        }
    }

    pub(super) fn on_committed(&mut self, now: Instant, epoch: Epoch) {
        while let Some((_, received)) = self.cuts.pop_front_if(|(cut, _)| *cut <= epoch) {
            self.acknowledged = received;
            self.acknowledged_at = Some(now);
        }
    }

    pub(super) fn ping_at(&self) -> Option<Instant> {
        if self.acknowledged - self.confirmed >= RECORDS_PER_PING { self.acknowledged_at } else { None }
    }

    pub(super) fn on_ping_sent(&mut self) {
        self.pinged = self.acknowledged;
    }

    pub(super) fn on_pong(&mut self) {
        self.confirmed = self.pinged;
    }

    /// No broker can have more records in flight than `u16::MAX`, because each needs a packet id.
    pub(super) fn count(&self) -> u16 {
        u16::try_from(self.received - self.confirmed).unwrap_or(u16::MAX)
    }
}

/// The session sends a PINGREQ when this many acknowledged records are unconfirmed. Chosen: half of the 32
/// ids that a method remembers anyway, so that steady traffic needs no longer lists.
const RECORDS_PER_PING: u64 = 16;
