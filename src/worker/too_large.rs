//! Suspends an address whose stored state or message exceeds the current size limit.
//!
//! Such a value was stored under a higher limit. The function could not write it back or forward it, so each
//! message of the address would become a dead letter. The address resumes when the limits change, or when the
//! operator changes its states or drops its messages.
//!
//! The status also lists the addresses that keep retrying a message that is too large, because their endpoint
//! has `onFailure: block`.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, EventText, IdsTooLarge};
use fogfun_core::limits::SizeLimits;
use fogfun_core::state::base::BaseRead;

use super::instances::{InstanceIndex, Instances};
use super::{InvocationMonitor, Worker};

/// The addresses that wait for a higher size limit, each with the reason. Each is removed at its next turn.
#[derive(Default)]
pub(super) struct OversizedIds {
    reasons: BTreeMap<InstanceIndex, String>,
}

impl OversizedIds {
    pub(super) fn insert(&mut self, index: InstanceIndex, reason: String) {
        self.reasons.insert(index, reason);
    }

    #[inline]
    pub(super) fn remove(&mut self, index: InstanceIndex) {
        if !self.reasons.is_empty() {
            self.reasons.remove(&index);
        }
    }

    /// Ends the wait of an address whose states or messages the operator has changed.
    pub(super) fn look_again(&self, index: InstanceIndex, instances: &mut Instances) {
        if self.reasons.contains_key(&index) {
            instances.retry(Instant::MAX, |waiting| waiting == index);
        }
    }

    /// Counts the waiting ids of each function type, and gives one id and its reason as an example.
    pub(super) fn status(&self, instances: &Instances) -> Vec<IdsTooLarge> {
        let mut by_type = BTreeMap::new();
        for (index, reason) in &self.reasons {
            let Some(instance) = instances.peek(*index) else { continue };
            let function_type = instance.address.function_type();
            let waiting = by_type.entry(function_type).or_insert_with(|| IdsTooLarge {
                function_type: function_type.to_string(),
                ids: 0,
                id: instance.address.id().to_owned(),
                reason: reason.clone(),
            });
            waiting.ids += 1;
        }
        by_type.into_values().collect()
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Makes an address wait if this turn has found a value that is too large, and returns whether it does.
    /// The address must have no call in flight.
    #[inline]
    pub(super) fn waits_for_limit(&mut self, now: Instant, index: InstanceIndex) -> bool {
        let Some(reason) = self.storage.take_too_large() else { return false };
        self.wait_for_limit(now, index, reason);
        true
    }

    #[cold]
    pub(super) fn wait_for_limit(&mut self, now: Instant, index: InstanceIndex, reason: String) {
        self.abandon_call(now, index);
        let folded = self.epochs.folded();
        let instance = self.instances.at(index);
        instance.spill(folded, 0);
        instance.states.evict(folded);
        self.outputs.event(AlarmKind::ValueTooLarge, EventText::from_address(&instance.address, &reason));
        self.too_large.insert(index, reason);
        self.instances.wait_for_limit(index, now + LOOK_AGAIN_AFTER);
    }

    /// Applies the cluster's size limits. Calls in flight are repeated, because their requests were built
    /// with the old limits.
    pub(super) fn change_sizes(&mut self, sizes: SizeLimits) {
        let sizes = sizes.within(self.account.limit());
        if sizes != self.config.limits.sizes {
            self.config.limits.sizes = sizes;
            self.large_states.forget(|_| true);
            let remote = self.remote.calls().iter().map(|(index, _)| index);
            let calling: Vec<_> = remote.chain(self.offload.calls().iter().map(|(index, _)| index)).collect();
            for index in calling {
                self.remote.outdate(index);
                self.offload.discard_response(index);
            }
            self.instances.retry(Instant::MAX, |index| self.too_large.reasons.contains_key(&index));
        }
    }
}

/// How often a waiting address is checked again, because its state may expire or be deleted for all ids.
/// Chosen to be long, because each check reads the large value.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(600);
