//! Gives each recorded call an id, which the messages and timers that it sends carry as their cause.

use embassy_time::Instant;
use fogfun_core::function::effects::{DelayedEffect, Effects};
use fogfun_core::state::value::CallId;
use fogfun_core::value::message::Message;

/// The causes of the effects that the worker is about to apply. Both lists are empty between calls.
#[derive(Default)]
pub(crate) struct CallCauses {
    last_id: u64,
    /// The last first, as are those of the timers.
    of_messages: Vec<Option<CallId>>,
    of_timers: Vec<Option<CallId>>,
}

impl CallCauses {
    /// Returns an id for a call with these effects, unless it sends nothing that could carry one.
    pub(crate) fn new_id(&mut self, now: Instant, effects: &Effects) -> Option<CallId> {
        if effects.messages.is_empty() && timers(effects).next().is_none() {
            return None;
        }
        self.last_id = now.as_micros().max(self.last_id + 1);
        CallId::new(self.last_id)
    }

    /// Notes which of the `calls` of a batch has sent each message and timer among the batch's `effects`.
    pub(crate) fn assign(&mut self, effects: &Effects, calls: &[(Option<CallId>, &Effects)]) {
        let sent = calls.iter().flat_map(|(id, call)| call.messages.iter().map(|message| (*id, message)));
        push_causes(effects.messages.iter(), sent, &mut self.of_messages);

        let set = calls.iter().flat_map(|(id, call)| timers(call).map(|timer| (*id, timer)));
        push_causes(timers(effects), set, &mut self.of_timers);
    }

    #[inline]
    pub(crate) fn take_of_message(&mut self) -> Option<CallId> {
        self.of_messages.pop().flatten()
    }

    #[inline]
    pub(crate) fn take_of_timer(&mut self) -> Option<CallId> {
        self.of_timers.pop().flatten()
    }

    pub(crate) fn clear(&mut self) {
        self.of_messages.clear();
        self.of_timers.clear();
    }
}

fn timers(effects: &Effects) -> impl DoubleEndedIterator<Item = &Message> {
    effects.delayed.iter().filter_map(|effect| match effect {
        DelayedEffect::Send { message, .. } => Some(message),
        DelayedEffect::Cancel { .. } => None,
    })
}

/// Pairs the messages from the end, because the removal of an object has dropped the timers before it.
fn push_causes<'a>(
    applied: impl DoubleEndedIterator<Item = &'a Message>,
    mut sent: impl DoubleEndedIterator<Item = (Option<CallId>, &'a Message)>,
    causes: &mut Vec<Option<CallId>>,
) {
    for message in applied.rev() {
        let found = sent.rfind(|(_, other)| *other == message);
        causes.push(found.and_then(|(id, _)| id));
    }
}
