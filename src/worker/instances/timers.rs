//! Cancels the timers that addresses have set for themselves, and that already wait in their mailboxes.
//!
//! The address that set a timer cancels it by any use of its token. Another function type of the same id may
//! cancel it too, but is free to set a timer of its own under that token.

use std::collections::BTreeSet;

use embassy_time::Instant;
use fogfun_core::admin::objects::FORGET_TOKEN;
use fogfun_core::admin::questions::{CONTINUATION_TYPENAME, TIMEOUT_TYPENAME};
use fogfun_core::function::effects::DelayedEffect;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::TimerCancellationTag;

use super::migration_pause::with_type;
use super::{Instance, InstanceIndex, Instances, SchedulingState};
use crate::io::AddressedEnvelope;
use crate::mailbox::WaitingMessage;

/// The timers in mailboxes that one invocation cancels.
#[derive(Default)]
pub(crate) struct CancelledTimers(Vec<(InstanceIndex, WaitingMessage)>);

impl CancelledTimers {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The size of the cancelled timers' values. The epoch must store those messages again, marked as
    /// cancelled.
    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(|(_, timer)| timer.envelope.value.bytes().len()).sum()
    }
}

impl Instances {
    /// Adds a timer that its target has set for itself.
    pub(crate) fn enqueue_timer(
        &mut self,
        now: Instant,
        timer: AddressedEnvelope,
        arrival: u64,
        tag: TimerCancellationTag,
    ) {
        let AddressedEnvelope { target, envelope } = timer;
        let index = self.find_or_insert(&target);
        let index = self.enqueue(now, index, arrival, envelope);
        self.tag_timer(index, arrival, tag);
    }

    /// Marks a message of this instance as its own timer.
    pub(crate) fn tag_timer(&mut self, index: InstanceIndex, arrival: u64, tag: TimerCancellationTag) {
        let instance = self.at(index);
        instance.mailbox.tag_timer(arrival, tag);
        let function_type = instance.address.function_type().clone();
        self.types_with_timers.insert(function_type);
    }

    /// Reads the timers that an invocation of `sender` cancels, so that cancelling them cannot fail.
    #[inline]
    pub(crate) fn prepare_cancellations(
        &mut self,
        sender: InstanceIndex,
        effects: &[DelayedEffect],
        base: &impl BaseRead,
    ) -> Result<CancelledTimers, BaseError> {
        let mut found = CancelledTimers::default();
        if effects.is_empty() {
            return Ok(found);
        }
        for index in self.with_timers_at_id_of(sender) {
            let is_sender = index == sender;
            let cancelling =
                effects.iter().filter(|it| is_sender || matches!(it, DelayedEffect::Cancel { .. }));
            let named: BTreeSet<_> =
                cancelling.filter_map(DelayedEffect::token).map(TimerCancellationTag::from_token).collect();
            let Instance { address, mailbox, status, called_envelopes, .. } = &*self.at(index);
            let is_removed = is_sender && effects.iter().any(DelayedEffect::is_removal);
            let all = is_removed.then(|| mailbox.timer_tags().collect());
            let spares_timeouts = is_removed && effects.iter().all(|it| it.token() != Some(FORGET_TOKEN));
            let closed: BTreeSet<u64> =
                if spares_timeouts { mailbox.find_timers(&named).collect() } else { BTreeSet::new() };
            // A timer is always the first message of its batch, so only the first message can be a timer
            // whose call has started.
            let is_in_call = is_sender || *status == SchedulingState::Calling || *called_envelopes > 0;
            let begun = if is_in_call && !mailbox.is_overtaking() { mailbox.first_arrival() } else { None };
            for arrival in mailbox.find_timers(all.as_ref().unwrap_or(&named)).filter(|it| Some(*it) != begun)
            {
                let timer = mailbox.read(address, arrival, base)?;
                let is_timeout = matches!(
                    timer.envelope.value.typename.as_str(),
                    TIMEOUT_TYPENAME | CONTINUATION_TYPENAME
                );
                if !(spares_timeouts && is_timeout) || closed.contains(&arrival) {
                    found.0.push((index, timer));
                }
            }
        }
        Ok(found)
    }

    #[inline]
    pub(crate) fn cancel_timers(&mut self, cancellations: CancelledTimers) {
        for (index, timer) in cancellations.0 {
            self.at(index).mailbox.cancel_timer(timer);
            self.touch(index);
        }
    }

    /// The instances of the sender's id that have timers of their own in their mailboxes.
    fn with_timers_at_id_of(&mut self, sender: InstanceIndex) -> Vec<InstanceIndex> {
        let sender = self.at(sender).address.clone();
        self.types_with_timers
            .iter()
            .filter_map(|function_type| self.find(&with_type(&sender, function_type)))
            .filter(|index| self.slots[index.0].as_ref().is_some_and(|it| it.mailbox.has_timers()))
            .collect()
    }
}
