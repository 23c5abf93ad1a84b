//! Keeps an egress closed until the shared session that it has left has sent its earlier results.
//!
//! A change of the module can give an egress another session. Its results in the former outbox must stay
//! there, because the broker may have them already. Newer results would overtake them on the new connection.
//!
//! An egress does not store which session it had. So after each start it waits for every outbox that could
//! hold its results, and the worker of that outbox releases it, usually at once.
//!
//! Invariants:
//! - An outbox drains without the egresses that wait for it, so two outboxes never wait for each other.
//! - The log has the outbox's progress before an egress is released. So no crash repeats an earlier result
//!   after a later one.
//! - No egress waits for an outbox in a damaged key group, because a repair may never come.

use embassy_time::Instant;
use fogfun_core::connector::AllConfigs;
use fogfun_core::connector::shared_session::{RESULT_TYPENAME, SessionUpdate};
use fogfun_core::state::base::BaseRead;

use super::Connectors;
use crate::io::ConnectorIndex;
use crate::storage::Storage;
use crate::{InvocationMonitor, Worker};

/// An outbox on this worker for which egresses of other sessions wait.
pub(super) struct FormerOutbox {
    owner: ConnectorIndex,
    waiting: Vec<ConnectorIndex>,
    /// The length of the outbox when it was last searched for their results.
    searched_length: Option<u64>,
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// At a start, closes the egresses whose earlier results may be in the outbox of another session.
    pub(super) fn await_former_outboxes(&mut self, now: Instant, module: &AllConfigs) {
        for (owner, config) in self.connectors.slots.indices().zip(module.iter()) {
            let waiting = config.possible_former_members(module);
            for &egress in &waiting {
                self.connectors.close_egress(egress, owner);
            }

            if !waiting.is_empty() && self.connectors.other_worker_of(owner, &self.config).is_none() {
                self.connectors.former_outboxes.push(FormerOutbox { owner, waiting, searched_length: None });
            }
        }

        self.release_waiting_egresses(now);
    }

    /// Releases the egresses whose results have all left the former outboxes on this worker.
    #[inline]
    pub(crate) fn release_waiting_egresses(&mut self, now: Instant) {
        if self.connectors.former_outboxes.is_empty() {
            return;
        }

        for mut outbox in std::mem::take(&mut self.connectors.former_outboxes) {
            if !self.connectors.probe_backlog_for_results(outbox.owner, &self.storage) {
                self.release_from(now, &mut outbox);
            }
            if !outbox.waiting.is_empty() {
                self.connectors.former_outboxes.push(outbox);
            }
        }
    }

    fn release_from(&mut self, now: Instant, outbox: &mut FormerOutbox) {
        let finished = outbox.take_finished(&self.connectors);
        if finished.is_empty() {
            return;
        }

        let owner = &mut self.connectors.slots[outbox.owner].connector;
        if owner.as_mut().is_some_and(|owner| owner.log_progress(now)) {
            self.drive(now, outbox.owner, |_, _| ());
        }

        for egress in finished {
            self.connectors.send_session_update(
                now,
                egress,
                SessionUpdate::FormerOutboxSent { owner: outbox.owner },
                &self.config,
                &mut self.channels,
            );
        }
    }
}

impl FormerOutbox {
    /// Removes and returns the waiting egresses that have no result in the outbox.
    fn take_finished(&mut self, connectors: &Connectors) -> Vec<ConnectorIndex> {
        // An owner in a damaged key group is not opened.
        let Some(owner) = &connectors.slots[self.owner].connector else {
            return std::mem::take(&mut self.waiting);
        };

        let length = Some(owner.unsent());
        if self.searched_length == length {
            return Vec::new();
        }
        self.searched_length = length;

        let unfinished = owner.egresses_in_outbox();
        let name_of = |egress: ConnectorIndex| connectors.slots[egress].config.name().as_str();
        self.waiting.extract_if(.., |egress| !unfinished.contains(name_of(*egress))).collect()
    }
}

impl Connectors {
    fn close_egress(&mut self, egress: ConnectorIndex, former_owner: ConnectorIndex) {
        if self.is_open(egress) {
            self.slots[egress].awaited_outboxes.push(former_owner);
            self.read_condition(egress);
        }
    }

    pub(super) fn release_egress(
        &mut self,
        now: Instant,
        egress: ConnectorIndex,
        former_owner: ConnectorIndex,
    ) {
        let slot = &mut self.slots[egress];
        slot.awaited_outboxes.retain(|owner| *owner != former_owner);
        slot.outflow.restart_measurement(now);
        self.read_condition(egress);
    }

    /// Whether results have yet to enter the outbox, because they were between two workers at the last cut.
    fn probe_backlog_for_results(&mut self, owner: ConnectorIndex, storage: &Storage<impl BaseRead>) -> bool {
        if !self.is_open(owner) {
            return false;
        }

        self.first_in_backlog(owner, u64::MAX, storage)
            .is_some_and(|first| first.value.typename == RESULT_TYPENAME)
    }
}
