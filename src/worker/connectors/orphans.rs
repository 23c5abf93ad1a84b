//! The stored sessions that the module no longer names. Each ends once it has no records to send.

use std::ops::ControlFlow;

use embassy_time::Instant;
use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::wording::{self, lacks_feature};
use fogfun_core::connector::SessionCleanupPlan;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{Key, group_of};
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;

use super::backlog::StoredBacklog;
use super::{Connectors, StoredConnectors};
use crate::damage::unless_damaged;
use crate::io::{ObsoleteSessionOwner, SessionCleanupRequest, ShellRequest};
use crate::storage::Storage;
use crate::{CONNECTOR_TYPE, InvocationMonitor, Worker, WorkerConfig};

#[derive(Default)]
pub(super) struct OrphanedConnector {
    pub(super) name: String,
    pub(super) retired: SessionCleanupPlan,
    /// Identifies each unsent result in the session's stored outbox, by the session's incarnation and the
    /// result's number.
    pub(super) outbox: Vec<(u64, u64)>,
    pub(super) backlog: StoredBacklog,
}

impl OrphanedConnector {
    pub(super) fn unsent(&self) -> u64 {
        self.retired.unsent + self.backlog.records()
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Ends the stored sessions of connectors that the module no longer declares. Fails if their stored data
    /// forbids a start with this module.
    pub(super) fn end_unnamed(
        &mut self,
        now: Instant,
        identity: u64,
        connectors: StoredConnectors,
    ) -> Result<(), BaseError> {
        let unnamed = self.connectors.retire_unnamed(identity, connectors, &self.storage, &self.config)?;
        if let Some(refusal) = self.connectors.refusal() {
            return Err(BaseError::Conflict(refusal));
        }
        for mut orphan in unnamed {
            if let Some(feature) = orphan.retired.missing_feature {
                let text = format!(
                    "the stored data of the ingress or egress `{}` is kept, but not used: {}",
                    orphan.name,
                    lacks_feature(feature)
                );
                self.outputs.event(AlarmKind::FeatureMissing, text);
            }
            if self.storage.check_sound(KeyGroup::from_id(&orphan.name)) {
                self.give_up_outbox(now, &mut orphan);
                self.end_session(now, orphan);
            }
        }
        if let Some((name, prefix)) = self.config.application.abandoned_queues() {
            self.report_queued(now, name, &prefix);
        }
        Ok(())
    }

    /// Replaces the outbox of a removed connector by the dead letters of its plan, if they cover all of it.
    fn give_up_outbox(&mut self, now: Instant, orphan: &mut OrphanedConnector) {
        let letters = std::mem::take(&mut orphan.retired.dead_letters);
        if letters.is_empty() || letters.len() as u64 != orphan.retired.unsent {
            return;
        }
        let Ok(address) = Address::new(CONNECTOR_TYPE, &orphan.name) else { return };

        for (letter, reason) in letters {
            self.dead_letter(now, &address, letter, reason, 1);
        }
        self.delete_outbox(orphan);
    }

    pub(super) fn delete_outbox(&mut self, orphan: &mut OrphanedConnector) {
        for (incarnation, number) in orphan.outbox.drain(..) {
            self.epochs.delete(&Key::Outbox { id: &orphan.name, incarnation, number });
        }
        orphan.retired.unsent = 0;
    }

    /// Reports the records that a removed connector has left under the keys with this prefix.
    fn report_queued(&mut self, now: Instant, name: &str, prefix: &[u8]) {
        if !group_of(prefix).is_some_and(|group| self.storage.owns(group) && self.storage.check_sound(group))
        {
            return;
        }
        let mut unsent = 0;
        let _audited = self.storage.scan(prefix, &[], &mut |_, _| {
            unsent += 1;
            ControlFlow::Continue(())
        });
        let retired = SessionCleanupPlan { unsent, ..SessionCleanupPlan::default() };
        self.end_session(
            now,
            OrphanedConnector { name: name.to_owned(), retired, ..OrphanedConnector::default() },
        );
    }

    /// Ends a session, unless it has unsent records. Those are sent when the module declares the session
    /// again.
    pub(super) fn end_session(&mut self, now: Instant, orphan: OrphanedConnector) {
        let name = &orphan.name;
        if let unsent @ 1.. = orphan.unsent() {
            let records = wording::count(unsent, "record");
            let text = format!(
                "module.yaml no longer declares `{name}`, which still has {records} to send: the node \
                 resumes sending once you add it again"
            );
            if let Ok(all) = &mut self.connectors.orphans {
                all.push(orphan);
            }
            return self.outputs.event(AlarmKind::EgressRemoved, text);
        }
        let key = Key::Session { id: name }.to_vec();
        if let Some(value) = orphan.retired.marked {
            self.handle_left(now, ObsoleteSessionOwner::Unnamed { key: key.clone(), value });
        }
        if let Some((formers, value)) = orphan.retired.to_delete {
            let of = ObsoleteSessionOwner::Unnamed { key, value };
            self.outputs.request(ShellRequest::Leave(Box::new(SessionCleanupRequest { formers, of })));
        }
    }
}

impl Connectors {
    /// Reads the stored sessions that the module does not name.
    fn retire_unnamed(
        &mut self,
        identity: u64,
        mut connectors: StoredConnectors,
        storage: &Storage<impl BaseRead>,
        config: &WorkerConfig,
    ) -> Result<Vec<OrphanedConnector>, BaseError> {
        let groups = storage.groups(&[]);
        let slots = &self.slots;
        let is_named = |name: &str| slots.iter().any(|slot| slot.is_named(name));
        let mut all = Vec::new();
        for (name, stored) in connectors.take_unnamed(storage.base(), groups, is_named)? {
            let mut outbox = Vec::new();
            for (key, _) in &stored {
                if let Some(Key::Outbox { incarnation, number, .. }) = Key::decode(key) {
                    outbox.push((incarnation, number));
                }
            }
            let mut retired = config.application.retire(&name, stored, identity);
            self.kept.extend(retired.kept.take());
            let backlog = match connectors.backlog_of(&name) {
                Some(address) => unless_damaged(StoredBacklog::recover(storage, address))?
                    .unwrap_or_else(|| StoredBacklog::read_surviving(storage, address)),
                None => StoredBacklog::default(),
            };
            all.push(OrphanedConnector { name, retired, outbox, backlog });
        }
        Ok(all)
    }

    /// Counts the records that wait for peers while the node is stopped. An offline command has no module, so
    /// all stored sessions count as undeclared.
    pub(crate) fn count_records_offline(
        &mut self,
        identity: u64,
        connectors: StoredConnectors,
        storage: &Storage<impl BaseRead>,
        config: &WorkerConfig,
    ) {
        self.orphans = self.retire_unnamed(identity, connectors, storage, config);
    }
}
