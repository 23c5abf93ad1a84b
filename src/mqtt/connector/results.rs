//! Prepares an egress's result for a broker: formats it, announces its topic, and checks its age.
//!
//! With `giveUpAfter`, results wait in the worker's backlog while the session cannot publish, and expire
//! there. A result in the outbox carries its expiry, which the session and the broker enforce.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use embassy_time::Instant;
use fogfun_core::backoff::ticks;
use fogfun_core::connector::expiry::{OutboxExpiry, RecordLifetime, SentAt};
use fogfun_core::connector::io::ConnectorNotice;
use fogfun_core::connector::{AllConfigs, MessageId, NOT_AN_EGRESS, OutgoingValue, SendError, WorkerApi};
use fogfun_core::state::value::Envelope;
use smol_str::SmolStr;

use super::announcer::{DiscoveryAnnouncer, is_published, record_of};
use crate::config::{Qos, Role, SessionConfig};
use crate::format::outbox_of;
use crate::listener::record::Record;
use crate::publish::OutboxRecord;

#[derive(Default)]
pub(super) struct ResultPreparer {
    announcer: Option<Box<DiscoveryAnnouncer>>,
    /// Decides when a waiting result is too old to send. It is `None` without `giveUpAfter`.
    expiry: Option<OutboxExpiry>,
}

impl ResultPreparer {
    pub(super) fn new(
        now: Instant,
        config: &Arc<SessionConfig>,
        incarnation: u64,
        module: &AllConfigs,
    ) -> Self {
        Self {
            announcer: DiscoveryAnnouncer::new(config, incarnation, module),
            expiry: config.give_up_after().map(|age| OutboxExpiry::new(now, Some(ticks(age)))),
        }
    }

    /// Converts a value into the records to publish: any Home Assistant announcements, then the value's own
    /// record.
    pub(super) fn records_of(
        &mut self,
        now: Instant,
        config: &SessionConfig,
        value: &OutgoingValue<'_>,
        incarnation: u64,
        worker: &mut dyn WorkerApi,
    ) -> Result<impl Iterator<Item = OutboxRecord> + use<>, SendError> {
        let Role::Egress(egress) = &config.role else {
            return Err(SendError::Unfit(NOT_AN_EGRESS.to_owned()));
        };
        // Ignore a birth message that is left over from when the egress was at the listener.
        if Record::from_message(value.envelope).is_some() {
            return Ok(Vec::new().into_iter().chain(None));
        }
        let mut record = record_of(egress, value)?;
        set_expiry(&mut record, now, self.expiry.as_ref(), value.envelope);
        let may_wait = record.qos != Qos::AtMostOnce || config.is_paced();
        if !value.has_room && may_wait {
            return Err(SendError::NoRoom { time_ms: None });
        }
        let mut before = Vec::new();
        if let Some(announcer) = &mut self.announcer {
            // Before the first connect the session's generation (`incarnation`) is 0, so use the 1 that it
            // will get.
            before = announcer.records_before(
                now,
                incarnation.max(1),
                value.envelope,
                &record.topic,
                worker.keys(),
            );
        }
        let is_sent = is_published(value.envelope, &record);
        Ok(before.into_iter().chain(is_sent.then_some(record)))
    }

    /// Returns the next batch of Home Assistant announcements to republish. Call it only while the broker is
    /// reachable.
    pub(super) fn announce_again(
        &mut self,
        now: Instant,
        incarnation: u64,
        outbox_bytes: usize,
        worker: &mut dyn WorkerApi,
    ) -> Vec<OutboxRecord> {
        let Some(announcer) = &mut self.announcer else { return Vec::new() };
        announcer.round.on_incarnation(now, incarnation, worker.keys());
        announcer.announce_again(now, incarnation.max(1), outbox_bytes, worker.keys())
    }

    /// Starts republishing all announcements, because Home Assistant has come online.
    pub(super) fn on_birth(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        if let Some(announcer) = &mut self.announcer {
            announcer.round.begin(now, worker.keys());
        }
    }

    pub(super) fn on_notice(&mut self, notice: ConnectorNotice) {
        match (notice, &mut self.announcer, &mut self.expiry) {
            (ConnectorNotice::PlainMetrics, Some(announcer), _) => announcer.move_availability(),
            (ConnectorNotice::Clock(clock), _, Some(expiry)) => expiry.handle_clock(clock),
            _ => {}
        }
    }

    /// When the next announcements are due.
    pub(super) fn announces_at(&self) -> Option<Instant> {
        self.announcer.as_ref()?.poll_timeout()
    }

    /// Until when the egress holds back its waiting results because the system clock is not trusted yet. The
    /// correct time may show that they have expired.
    pub(super) fn held_until(&self, now: Instant) -> Option<Instant> {
        self.expiry.as_ref().map(OutboxExpiry::held_until).filter(|until| now < *until)
    }

    pub(super) fn expire(&self) -> bool {
        self.expiry.is_some()
    }

    pub(super) fn stamp(&self, now: Instant, envelope: &mut Envelope) {
        if let Some(expiry) = &self.expiry {
            let sent = expiry.sent_at_of(now, envelope);
            envelope.headers = None;
            sent.write(envelope);
        }
    }

    pub(super) fn check_expired(&mut self, now: Instant, waiting: &Envelope) -> bool {
        let Some(expiry) = &mut self.expiry else { return false };
        expiry.sweep(now, age_of(waiting))
    }

    pub(super) fn deadline_of(&self, waiting: &Envelope) -> Option<Instant> {
        self.expiry.as_ref()?.deadline(age_of(waiting))
    }
}

/// Lets the peer drop a result when its `giveUpAfter` ends.
pub(super) fn set_expiry(
    record: &mut OutboxRecord,
    now: Instant,
    expiry: Option<&OutboxExpiry>,
    result: &Envelope,
) {
    if let Some(expiry) = expiry.filter(|_| !record.retain) {
        let sent = expiry.sent_at_of(now, result);
        let deadline = expiry.deadline(RecordLifetime { sent: Some(sent), timeout_ms: None });
        record.expires_at_ms = deadline.and_then(|deadline| NonZeroU64::new(deadline.as_millis().max(1)));
    }
}

fn age_of(waiting: &Envelope) -> RecordLifetime {
    RecordLifetime { sent: SentAt::read(waiting), timeout_ms: None }
}

/// Returns the topic within which a value must keep its order. Returns `None` with QoS 0, which promises
/// none.
pub(super) fn topic_of(config: &SessionConfig, value: &Envelope) -> Option<SmolStr> {
    let Role::Egress(egress) = &config.role else { return None };
    let record = outbox_of(egress, value.caller.as_ref(), &value.value, MessageId::NONE).ok()?;
    (record.qos != Qos::AtMostOnce).then_some(record.topic)
}

/// Returns `None` for a value that cannot be published, or that only causes announcements.
pub(super) fn published_topic_of(config: &SessionConfig, envelope: &Envelope) -> Option<SmolStr> {
    let Role::Egress(egress) = &config.role else { return None };
    if Record::from_message(envelope).is_some() {
        return None;
    }

    let value = OutgoingValue { envelope, message_id: MessageId::NONE, has_room: true };
    let record = record_of(egress, &value).ok()?;
    is_published(envelope, &record).then_some(record.topic)
}

/// Returns how many more results fit into an outbox that holds `unsent` results. A `rate` keeps the outbox
/// short, because a result there cannot yield to a newer one, and delays the other egresses of a shared
/// session. The outbox is refilled when it is half empty, since each refill costs a commit.
pub(super) fn room(config: &SessionConfig, unsent: u64) -> Option<usize> {
    if !config.is_paced() {
        return None;
    }
    let half = (PACED_OUTBOX.as_nanos() / config.spacing().as_nanos() / 2).max(1);
    let room = if u128::from(unsent) < half { 2 * half - u128::from(unsent) } else { 0 };
    usize::try_from(room).ok()
}

/// An egress with a `rate` keeps in its outbox only as many results as it can send in this time (chosen: half
/// of that lasts longer than a commit and a handshake, so a refill arrives in time).
const PACED_OUTBOX: Duration = Duration::from_secs(10);
