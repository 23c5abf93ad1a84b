//! Stops the key groups that the base has lost data of. All other groups go on.
//!
//! A start only [peeks](BaseRead::peek) at pending work, because checking every group would read the whole
//! base. So a group is *unproven* until the worker first acts in it, and then either sound or stopped.
//!
//! | in a stopped group | what happens |
//! |---|---|
//! | an address | is not invoked; its messages are accepted, stored and wait |
//! | stored timers, unsent messages, operations and backlogs | stay where they are |
//! | a session, if the start knows of the damage | is not opened; records for it are stored as its backlog |
//! | a record whose message id cannot be looked up | is stored as the backlog of its ingress |
//!
//! Invariants:
//! - Damage makes no dead letter and deletes nothing.
//! - A group stays stopped as long as this worker lives, because its recovery may be incomplete.

use std::ops::ControlFlow;

use embassy_time::Instant;

use crate::admin::{AdminReply, AdminRequest, Stopped};
use crate::state::key::{Key, Kind, address_prefix};
use crate::store::audit::Visit;
use crate::store::{BaseError, BaseRead};
use crate::value::key_group::KeyGroup;
use crate::value::{Address, TypeName};

use super::instances::{InstanceIndex, Status};
use super::{GroupSet, Notes, SESSION_TYPE, Worker};

#[derive(Default, Debug)]
pub(super) struct Trust {
    /// The groups whose check this worker has asked for.
    proven: GroupSet,
    stopped: GroupSet,
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Whether the worker may act in a group. The first call has the base check it.
    #[inline]
    pub(super) fn is_sound(&mut self, group: KeyGroup) -> bool {
        self.prove(group);
        if self.base.is_damaged(group) {
            self.trust.stopped.insert(group);
        }
        !self.trust.stopped.contains(group)
    }

    /// Makes sure that what the start has read of a group is right, or else stops the group.
    #[inline]
    pub(super) fn prove(&mut self, group: KeyGroup) {
        if !self.trust.proven.contains(group) {
            self.prove_now(group);
        }
    }

    #[cold]
    fn prove_now(&mut self, group: KeyGroup) {
        self.trust.proven.insert(group);
        if self.base.check(group).is_err() {
            self.trust.stopped.insert(group);
            // The stored counter may be lost or old, and a number that is used twice overwrites a message.
            let highest = self.arrivals.iter().copied().max().unwrap_or(0);
            self.arrivals[group.index()] = highest + ARRIVALS_AHEAD;
        }
    }

    /// Makes an address wait for the repair if its group is stopped, and returns whether it does. The address
    /// must have no call in flight.
    #[inline]
    pub(super) fn waits_for_repair(&mut self, now: Instant, at: InstanceIndex) -> bool {
        let group = self.instances.at(at).group;
        if self.is_sound(group) {
            return false;
        }
        self.abandon_call(now, at);
        self.abandon_offload(at);
        self.instances.at(at).status = Status::Damaged;
        true
    }

    /// Answers a request, and says which of the groups that it concerns the answer leaves out.
    pub(super) fn answer_despite_damage(
        &mut self,
        question: AdminRequest,
        answer: impl FnOnce(&mut Self, AdminRequest) -> AdminReply,
    ) -> AdminReply {
        if matches!(question, AdminRequest::Status | AdminRequest::Why { .. }) {
            return answer(self, question);
        }
        let only = question.key_group();
        let groups = self.groups_behind(&[]).filter(|group| only.is_none_or(|only| only == *group));
        let groups: Vec<KeyGroup> = groups.collect();
        // Other lists check each group as they read it. Timers are read only where the start has seen some.
        if only.is_some() || matches!(question, AdminRequest::Timers { .. }) {
            groups.iter().for_each(|group| self.prove(*group));
        }
        let stopped = |worker: &Self| -> Vec<u16> {
            groups.iter().filter(|group| worker.is_damaged(**group)).map(|group| group.number()).collect()
        };
        let rest = (only.is_none() || stopped(self).is_empty()).then(|| answer(self, question));
        match (stopped(self), rest) {
            (groups, Some(reply)) if groups.is_empty() => reply,
            (groups, rest) => {
                AdminReply::Damaged { groups, rest: rest.filter(|_| only.is_none()).map(Box::new) }
            }
        }
    }

    /// Whether a group is known to be damaged. Checks nothing.
    pub(super) fn is_damaged(&self, group: KeyGroup) -> bool {
        self.trust.stopped.contains(group) || self.base.is_damaged(group)
    }

    /// What waits for the repair; `None` if this worker has no stopped group.
    pub(super) fn stopped_status(&self) -> Option<Stopped> {
        let groups = self.groups_behind(&[]).filter(|group| self.is_damaged(*group));
        let groups: Vec<u16> = groups.map(KeyGroup::number).collect();
        if groups.is_empty() {
            return None;
        }
        let waiting = self.instances.iter().filter(|(_, instance)| self.is_damaged(instance.group));
        let messages: u64 = waiting.map(|(_, instance)| instance.mailbox.count()).sum();
        let messages = messages + self.connectors.backlog_records(|group| self.is_damaged(group));
        let sessions = self.connectors.unopened(|group| self.owns(group));
        let is_egress = |name: &&String| {
            TypeName::parse(name).is_ok_and(|name| self.config.application.egress(&name).is_some())
        };
        let egresses = sessions.iter().filter(is_egress).flat_map(|name| Address::new(SESSION_TYPE, name));
        let results = egresses.map(|egress| self.count_stored_for(&egress)).sum();
        Some(Stopped { groups, messages, sessions, results })
    }

    /// Counts what can be read of the backlog of a session that is not opened.
    fn count_stored_for(&self, session: &Address) -> u64 {
        let (prefix, mut count) = (address_prefix(Kind::Mailbox, session, None), 0);
        let _never_fails = self.overlay.scan(&Glean(&self.base), &prefix, &[], &mut |_, _| {
            count += 1;
            if count < COUNTED_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        count
    }
}

/// What can still be read of a damaged group. A seek takes its first key as a prefix.
struct Glean<'b, B>(&'b B);

impl<B: BaseRead> BaseRead for Glean<'_, B> {
    fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, BaseError> {
        self.0.get(key, value)
    }

    fn seek(&self, prefix: &[u8], visit: &mut Visit<'_>) -> Result<(), BaseError> {
        self.0.glean(prefix, visit);
        Ok(())
    }
}

/// The base as a start reads it: without checks.
pub(super) struct Peek<'b, B>(pub(super) &'b B);

impl<B: BaseRead> BaseRead for Peek<'_, B> {
    fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, BaseError> {
        let mut is_found = false;
        value.clear();
        self.seek(key, &mut |first, stored| {
            is_found = first == key;
            value.extend_from_slice(if is_found { stored } else { &[] });
            ControlFlow::Break(())
        })?;
        Ok(is_found)
    }

    fn seek(&self, from: &[u8], visit: &mut Visit<'_>) -> Result<(), BaseError> {
        self.0.peek(from, visit)
    }
}

/// Peeks at every key with a prefix. `visit` returns `None` for an entry that it cannot decode.
pub(super) fn scan<B: BaseRead>(
    base: &B,
    prefix: &[u8],
    mut visit: impl FnMut(Key<'_>, &[u8]) -> Option<()>,
) -> Result<(), BaseError> {
    let mut damage = Ok(());
    base.peek(prefix, &mut |bytes, value| {
        if !bytes.starts_with(prefix) {
            return ControlFlow::Break(());
        }
        match Key::decode(bytes).and_then(|key| visit(key, value)) {
            Some(()) => ControlFlow::Continue(()),
            None => {
                damage = Err(BaseError::Damaged { key: bytes.escape_ascii().to_string() });
                ControlFlow::Break(())
            }
        }
    })?;
    damage
}

/// Turns the failure of a read in a damaged group into `None`. The base has recorded the damage.
pub(super) fn unless_damaged<T>(read: Result<T, BaseError>) -> Result<Option<T>, BaseError> {
    match read {
        Err(BaseError::GroupDamaged { .. }) => Ok(None),
        read => read.map(Some),
    }
}

/// More arrival numbers than one group can be ahead of all others: 13 years of 10 messages a second.
const ARRIVALS_AHEAD: u64 = 1 << 32;
/// Each `status` counts a closed session's records anew, up to this many (chosen).
const COUNTED_MAX: u64 = 100_000;
