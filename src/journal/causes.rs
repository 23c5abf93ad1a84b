//! Finds the call that sent a message, while the journal is read backwards.
//!
//! A message names that call by its id. If the journal does not have the call, the message has no known
//! cause.

use std::collections::BTreeMap;

use fogfun_core::admin::{CallEntry, ended};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::journal::causes::{CAUSES_MAX, Cause};
use fogfun_core::journal::{JournalEntry, JournalEvent, RecordedCall};
use fogfun_core::state::value::CallId;
use fogfun_core::value::question::ANSWER_TYPENAME;

use super::block::{Block, COMMIT_MS_MAX};

#[derive(Default)]
pub(super) struct CauseSearch {
    /// The calls that are looked for, each with its address's id, because two workers may give one id.
    wanted: BTreeMap<(CallId, String), Vec<CauseChain>>,
}

#[derive(Clone, Copy)]
pub(super) struct CauseChain {
    /// The position of a call in the search's list.
    pub(super) position: usize,
    /// How many causes of that call have been found.
    causes: usize,
}

impl CauseSearch {
    /// Whether a listed call still lacks a cause.
    pub(super) fn is_open(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// Whether the block may have the cause of a listed call.
    pub(super) fn needs(&self, block: &Block) -> bool {
        self.wanted.keys().any(|(_, sender)| block.may_have(sender))
    }

    /// Looks for the cause of the call at this position of the search's list.
    pub(super) fn add_listed(&mut self, call: &RecordedCall, position: usize) {
        self.add(call, vec![CauseChain { position, causes: 0 }]);
    }

    /// Returns the chains that have this entry's call as their next cause, and looks for its own cause.
    pub(super) fn take(&mut self, entry: &JournalEntry) -> Vec<CauseChain> {
        let JournalEvent::Call(call @ RecordedCall { id: Some(id), .. }) = &entry.event else {
            return Vec::new();
        };
        let chains = self.wanted.remove(&(*id, call.address.id().to_owned())).unwrap_or_default();

        // An ended object passes a marker after each of its last methods. Those would hide the record that
        // has ended it.
        if call.messages.iter().all(|message| ended::is_marker(&message.value)) {
            self.add(call, chains);
            return Vec::new();
        }

        let longer = chains.iter().map(|chain| CauseChain { causes: chain.causes + 1, ..*chain });
        self.add(call, longer.filter(|chain| chain.causes < CAUSES_MAX).collect());
        chains
    }

    /// Gives up the calls that would have come before an entry of this runtime time, in the backward search.
    pub(super) fn pass(&mut self, runtime_ms: u64) {
        self.wanted.retain(|(id, _), _| id.get() / 1000 <= runtime_ms + COMMIT_MS_MAX);
    }

    fn add(&mut self, call: &RecordedCall, chains: Vec<CauseChain>) {
        // Nothing says which message of a batch has caused an effect.
        let [message] = &call.messages[..] else { return };
        let Some(Cause { id, sender }) = Cause::new(&call.address, message) else { return };
        if chains.is_empty() {
            return;
        }

        // An answer that no recorded call has sent, such as a failure's, is caused by the call that asked.
        if message.value.typename == ANSWER_TYPENAME && sender.id() != call.address.id() {
            self.wanted.entry((id, call.address.id().to_owned())).or_default().extend(&chains);
        }
        self.wanted.entry((id, sender.id().to_owned())).or_default().extend(chains);
    }
}

/// Notes why the chain of a call's causes has ended, if it has not reached a record or a request.
pub(super) fn mark_cut_chain(call: &mut CallEntry) {
    let is_of_function = |caller: &String| !caller.starts_with(&format!("{REPLY_TYPE}/"));
    let first = call.causes.last().unwrap_or(call);
    let ends_at_batch = !call.causes.is_empty() && first.batch_size.is_some();
    let is_cut = ends_at_batch || first.caller.as_ref().is_some_and(is_of_function);

    call.has_more_causes = is_cut && call.causes.len() >= CAUSES_MAX;
    call.has_unknown_cause = is_cut && !call.has_more_causes;
}
