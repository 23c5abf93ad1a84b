//! Keeps a result that can expire out of an outbox from which it would leave too late.
//!
//! A result [expires](super::expired_results) only in the backlog. So it stays there until its turn in the
//! outbox would come before its deadline. Results that cannot expire need no such bound, and a long outbox
//! lets more of them share a commit.
//!
//! A shared outbox may be on another worker than its egress. That worker then reports the outbox's load.

use embassy_time::{Duration, Instant};
use fogfun_core::connector::shared_session::{OutboxLoad, SessionUpdate};
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::Envelope;

use super::{ConnectorSlot, Connectors};
use crate::WorkerConfig;
use crate::channels::WorkerChannels;
use crate::io::{ConnectorIndex, WorkerIndex};
use crate::storage::Storage;

/// The reports about a shared outbox on this worker to another worker, which has an expiring egress of it.
pub(super) struct OutboxLoadSubscription {
    owner: ConnectorIndex,
    worker: WorkerIndex,
    egress: ConnectorIndex,
    reported: Option<OutboxLoad>,
}

impl Connectors {
    /// Whether a result has not expired yet, but might before its turn in the outbox.
    #[inline]
    pub(super) fn would_leave_late(&self, now: Instant, index: ConnectorIndex, result: &Envelope) -> bool {
        let slot = &self.slots[index];
        if !slot.has_expiring_backlog {
            return false;
        }

        let deadline = slot.connector.as_ref().and_then(|egress| egress.deadline_of(result));
        let Some((deadline, load)) = deadline.zip(self.outbox_load(slot)) else { return false };
        let is_paced = load.spacing > Duration::MIN || now < load.paused_until;
        if !is_paced && load.queued < QUEUED_WINDOWS_MIN * load.window {
            return false;
        }

        now < deadline && load.next_turn(now) > deadline.max(now + QUEUED_TIME_MIN)
    }

    pub(super) fn outbox_load(&self, egress: &ConnectorSlot) -> Option<OutboxLoad> {
        let owner = egress.outbox_owner.map_or(egress, |owner| &self.slots[owner]);
        owner.connector.as_ref().map_or(owner.reported_load, |connector| connector.outbox_load())
    }

    /// Whether the first result of a backlog must stay there, and has a number up to `last`.
    pub(super) fn first_would_leave_late(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        last: u64,
        storage: &Storage<impl BaseRead>,
    ) -> bool {
        let slot = &self.slots[index];
        if !slot.has_expiring_backlog || self.outbox_load(slot).is_none() {
            return false;
        }

        let first = self.first_in_backlog(index, last, storage);
        first.is_some_and(|first| self.would_leave_late(now, index, &first))
    }

    /// At a start, finds the workers that need the load of a shared outbox on this one.
    pub(super) fn plan_load_reports(&mut self, config: &WorkerConfig) {
        let mut reports = Vec::<OutboxLoadSubscription>::new();
        for egress in self.slots.indices() {
            let slot = &self.slots[egress];
            if slot.has_expiring_backlog
                && let Some(owner) = slot.outbox_owner.filter(|owner| self.is_open(*owner))
                && let Some(worker) = self.other_worker_of(egress, config)
                && !reports.iter().any(|report| report.owner == owner && report.worker == worker)
            {
                reports.push(OutboxLoadSubscription { owner, worker, egress, reported: None });
            }
        }
        self.load_reports = reports;
    }

    #[inline]
    pub(crate) fn report_outbox_loads(
        &mut self,
        now: Instant,
        config: &WorkerConfig,
        channels: &mut WorkerChannels,
    ) {
        for position in 0..self.load_reports.len() {
            let OutboxLoadSubscription { owner, egress, reported, .. } = self.load_reports[position];
            if let Some(load) = self.outbox_load(&self.slots[owner])
                && reported != Some(load)
            {
                self.load_reports[position].reported = Some(load);
                self.send_session_update(
                    now,
                    egress,
                    SessionUpdate::OutboxLoad { owner, load },
                    config,
                    channels,
                );
            }
        }
    }
}

/// A result whose turn comes within this time may always enter the outbox. Under overload each result is
/// about to expire, and the outbox would otherwise run empty during every commit.
const QUEUED_TIME_MIN: Duration = Duration::from_secs(1);
/// For the same reason, this many windows may always be queued in a session that does not pause. A result is
/// published two commits after it could enter, and each commit can free a window.
const QUEUED_WINDOWS_MIN: u64 = 4;
