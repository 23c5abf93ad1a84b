//! Finds the call that sent a message, while the journal is read backwards.
//!
//! A message does not name the call that sent it. But messages from one address to another keep their order,
//! so among equal messages, the last one that was handled is the last one that was sent:
//!
//! ```text
//! room    19.9    19.5    19.0
//!           └───────│───────│───────┐
//!                   └───────│───────│───────┐
//!                           └───────│───────│───────┐
//! heater                          cold    cold    cold
//! ```
//!
//! So each handled message counts, whether the search lists its call or not. That includes the calls shortly
//! after the queried period, and those of the functions further up in a chain of causes. They may be in
//! blocks that the search has skipped, so it keeps the last of those.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};

use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::journal::{
    JournalEntry, JournalEvent, JournalGap, RecordedCall, RecordedEffect, RecordedOutcome, SentMessage,
};
use fogfun_core::state::key::CONNECTOR_TYPE;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::{Address, TypedValue};

use super::block::Block;

/// The longest chain of causes for one call. A timer that sets itself again would make the chain endless.
const CAUSES_MAX: usize = 8;
/// How many skipped blocks are read after all, if the block before them is needed. A function works through
/// its mailbox without a pause, and this many full blocks have several thousand calls.
const LOOK_AHEAD_BLOCKS: usize = 8;
/// The most messages whose sending calls are looked for at once. They take up to 8 MB, and are more than the
/// skipped blocks have.
const MESSAGES_MAX: usize = 20_000;

#[derive(Default)]
pub(super) struct CauseSearch {
    /// Keyed by the hash of the sender, the target and the value.
    queues: HashMap<u64, EqualMessages>,
    hasher: RandomState,
    /// The number of messages in `queues`.
    messages: usize,
    /// The blocks after the current one that have not been read, the newest first.
    skipped: VecDeque<Block>,
}

/// The handled messages of one sender, target and value, whose sending calls have not been found yet.
struct EqualMessages {
    sender: Address,
    /// The newest first.
    handled: VecDeque<HandledMessage>,
}

struct HandledMessage {
    handled_ms: u64,
    is_timer: bool,
    /// Whether the message is a retried dead letter. It was sent before the call that gave it up.
    is_retry: bool,
    /// The listed calls that this message caused, directly or through other calls.
    chains: Vec<CauseChain>,
}

#[derive(Clone, Copy)]
struct CauseChain {
    /// The position of a call in the search's list.
    position: usize,
    /// How many causes of that call have been found.
    causes: usize,
}

impl CauseSearch {
    /// Whether a listed call still lacks a cause.
    pub(super) fn is_open(&self) -> bool {
        self.queues.values().any(EqualMessages::is_wanted)
    }

    /// Whether the block may have the cause of a listed call. Such a block must not be skipped.
    pub(super) fn needs(&self, block: &Block) -> bool {
        self.queues.values().any(|queue| queue.is_wanted() && block.may_have(queue.sender.id()))
    }

    pub(super) fn skip(&mut self, block: &Block) {
        self.skipped.push_back(block.clone());
        if self.skipped.len() > LOOK_AHEAD_BLOCKS {
            self.skipped.pop_front();
            // The block may have sent some of these messages, which would then take earlier ones' causes.
            self.retain(EqualMessages::is_wanted);
        }
    }

    /// Reads the skipped blocks. Call it before the first entry of a block is passed to [`Self::take`].
    pub(super) fn catch_up(&mut self) {
        for block in std::mem::take(&mut self.skipped) {
            for entry in block.sorted_entries().iter().rev() {
                self.take(entry, None);
            }
        }
    }

    /// Gives up all messages, because the search passes calls that it cannot see.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Processes the next older entry. `listed` is the position of its call in the search's list, if it is
    /// there. Returns the positions of the listed calls that have this call as their next cause.
    pub(super) fn take(&mut self, entry: &JournalEntry, listed: Option<usize>) -> Vec<usize> {
        match &entry.event {
            JournalEvent::Call(call) => self.take_call(entry.runtime_ms(), call, listed),
            JournalEvent::Gap(gap) => {
                self.take_gap(gap);
                Vec::new()
            }
            JournalEvent::Baseline(_) => Vec::new(),
        }
    }

    /// Gives up the messages that may have been sent in the gap, or an earlier call would be mistaken for
    /// their cause.
    fn take_gap(&mut self, gap: &JournalGap) {
        self.retain(|queue| gap.busy.as_ref().is_some_and(|busy| busy.address != queue.sender));
    }

    fn take_call(&mut self, at_ms: u64, call: &RecordedCall, listed: Option<usize>) -> Vec<usize> {
        let mut chains = Vec::new();
        for effect in call.effects().iter().rev() {
            if let RecordedEffect::Send(sent) = effect
                && let Some(message) = self.remove_sent(at_ms, &call.address, sent)
            {
                chains.extend(
                    message.chains.iter().map(|chain| CauseChain { causes: chain.causes + 1, ..*chain }),
                );
            }
        }
        let caused = chains.iter().map(|chain| chain.position).collect();

        chains.retain(|chain| chain.causes < CAUSES_MAX);
        chains.extend(listed.map(|position| CauseChain { position, causes: 0 }));
        // A batch is shown with its last message, so that one gets the chains.
        for message in call.messages.iter().rev() {
            self.add_handled(at_ms, call, message, std::mem::take(&mut chains));
        }

        if self.messages > MESSAGES_MAX {
            self.retain(|queue| queue.is_wanted() && queue.handled.len() <= MESSAGES_MAX / 2);
        }
        if self.messages > MESSAGES_MAX {
            self.reset();
        }
        caused
    }

    /// Removes the newest handled message that `sent` can be.
    fn remove_sent(&mut self, sent_ms: u64, sender: &Address, sent: &SentMessage) -> Option<HandledMessage> {
        let key = self.key(sender, &sent.target, &sent.value);
        let handled = &mut self.queues.get_mut(&key)?.handled;
        let mut late_enough = handled.iter().take_while(|message| message.handled_ms >= sent.due_ms(sent_ms));
        let position = late_enough
            .position(|message| !message.is_retry && (sent.delay_us.is_some() || !message.is_timer))?;

        let message = handled.remove(position);
        self.messages -= 1;
        if handled.is_empty() {
            self.queues.remove(&key);
        }
        message
    }

    fn add_handled(
        &mut self,
        at_ms: u64,
        call: &RecordedCall,
        message: &Envelope,
        mut chains: Vec<CauseChain>,
    ) {
        let Some(sender) = sending_function(message) else { return };
        let key = self.key(sender, &call.address, &message.value);
        let new_queue = || EqualMessages { sender: sender.clone(), handled: VecDeque::new() };
        let handled = &mut self.queues.entry(key).or_insert_with(new_queue).handled;

        // All attempts at a message have the same cause, also those after a retry.
        let later_attempt = match call.outcome {
            RecordedOutcome::Applied(_) => None,
            RecordedOutcome::Failed(_) => handled.pop_back(),
            RecordedOutcome::GivenUp(_) => {
                handled.iter().position(|later| later.is_retry).and_then(|position| handled.remove(position))
            }
        };
        match later_attempt {
            Some(later) => chains.extend(later.chains),
            None => self.messages += 1,
        }

        let is_retry = call.is_retry == Some(true);
        handled.push_back(HandledMessage { handled_ms: at_ms, is_timer: call.is_timer, is_retry, chains });
    }

    fn key(&self, sender: &Address, target: &Address, value: &TypedValue) -> u64 {
        self.hasher.hash_one((sender, target, &value.typename, value.bytes()))
    }

    fn retain(&mut self, is_kept: impl Fn(&EqualMessages) -> bool) {
        self.queues.retain(|_, queue| is_kept(queue));
        self.messages = self.queues.values().map(|queue| queue.handled.len()).sum();
    }
}

impl EqualMessages {
    fn is_wanted(&self) -> bool {
        self.handled.iter().any(|message| !message.chains.is_empty())
    }
}

/// The sender of a message, unless the message came from outside.
pub(super) fn sending_function(message: &Envelope) -> Option<&Address> {
    message.caller.as_ref().filter(|caller| ![REPLY_TYPE, CONNECTOR_TYPE].contains(caller.function_type()))
}
