//! Finds the call that sent a message, while the journal is read backwards.
//!
//! A message names that call by its id. If the journal does not have the call, the message has no known
//! cause. The last methods of an ended object are caused by the call that has ended it, whatever they have
//! waited for.

use std::collections::BTreeMap;

use fogfun_core::admin::CallEntry;
use fogfun_core::admin::ended::{self, Ended};
use fogfun_core::admin::objects::END_TOKEN;
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::journal::causes::{CAUSES_MAX, Cause};
use fogfun_core::journal::{JournalEntry, JournalEvent, RecordedCall, RecordedEffect};
use fogfun_core::state::value::CallId;
use fogfun_core::value::question::ANSWER_TYPENAME;
use fogfun_core::value::{Address, TypedValue};

use super::block::{Block, COMMIT_MS_MAX};

#[derive(Default)]
pub(super) struct CauseSearch {
    /// The calls that are looked for, each with its address's id, because two workers may give one id.
    wanted: BTreeMap<(CallId, String), Vec<CauseChain>>,
    endings: Vec<WantedEnding>,
}

/// An ended object whose ending call is looked for.
struct WantedEnding {
    address: Address,
    name: String,
    /// About when it ended.
    runtime_ms: u64,
    chains: Vec<CauseChain>,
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
        !(self.wanted.is_empty() && self.endings.is_empty())
    }

    /// Whether the block may have the cause of a listed call.
    pub(super) fn needs(&self, block: &Block) -> bool {
        self.wanted.keys().any(|(_, sender)| block.may_have(sender))
            || self.endings.iter().any(|ending| block.may_have(ending.address.id()))
    }

    /// Looks for the cause of the call at this position of the search's list.
    pub(super) fn add_listed(&mut self, entry: &JournalEntry, call: &RecordedCall, position: usize) {
        self.add(entry, call, vec![CauseChain { position, causes: 0 }]);
    }

    /// Returns the chains that have this entry's call as their next cause, and looks for its own cause.
    pub(super) fn take(&mut self, entry: &JournalEntry) -> Vec<CauseChain> {
        let JournalEvent::Call(call) = &entry.event else { return Vec::new() };
        let by_id = call.id.and_then(|id| self.wanted.remove(&(id, call.address.id().to_owned())));
        let endings =
            self.endings.extract_if(.., |it| it.address == call.address && has_ended(call, &it.name));
        let chains: Vec<_> = by_id.into_iter().chain(endings.map(|ending| ending.chains)).flatten().collect();

        let longer = chains.iter().map(|chain| CauseChain { causes: chain.causes + 1, ..*chain });
        self.add(entry, call, longer.filter(|chain| chain.causes < CAUSES_MAX).collect());
        chains
    }

    /// Gives up the calls that would have come before an entry of this runtime time, in the backward search.
    pub(super) fn pass(&mut self, runtime_ms: u64) {
        self.wanted.retain(|(id, _), _| id.get() / 1000 <= runtime_ms + COMMIT_MS_MAX);
        self.endings.retain(|ending| ending.runtime_ms <= runtime_ms + COMMIT_MS_MAX);
    }

    fn add(&mut self, entry: &JournalEntry, call: &RecordedCall, chains: Vec<CauseChain>) {
        // Nothing says which message of a batch has caused an effect.
        let [message] = &call.messages[..] else { return };
        if chains.is_empty() {
            return;
        }

        if let Some(object) = ended_object(&message.value)
            && let Some(ended_ms) = object.ended_ms()
        {
            let runtime_ms = entry.runtime_ms().saturating_sub(entry.unix_ms.saturating_sub(ended_ms));
            let address = call.address.clone();
            return self.endings.push(WantedEnding { address, name: object.name, runtime_ms, chains });
        }

        let Some(Cause { id, sender }) = Cause::new(&call.address, message) else { return };
        // An answer that no recorded call has sent, such as a failure's, is caused by the call that asked.
        if message.value.typename == ANSWER_TYPENAME && sender.id() != call.address.id() {
            self.wanted.entry((id, call.address.id().to_owned())).or_default().extend(&chains);
        }
        self.wanted.entry((id, sender.id().to_owned())).or_default().extend(chains);
    }
}

fn ended_object(message: &TypedValue) -> Option<Ended> {
    if message.typename == ended::TYPENAME { Some(Ended::decode(message.bytes())?.0) } else { None }
}

/// Whether the call has ended the object with this name.
fn has_ended(call: &RecordedCall, name: &str) -> bool {
    let has_object = |bytes: &[u8]| ended::objects(bytes).any(|object| object.name == name);
    let adds_object = |effect: &RecordedEffect| match effect {
        RecordedEffect::State { name, before, after: Some(after), .. } if name == ended::STATE => {
            has_object(&after.value) && before.as_ref().is_none_or(|before| !has_object(&before.value))
        }
        RecordedEffect::Send(sent) => ended_object(&sent.value).is_some_and(|object| object.name == name),
        _ => false,
    };

    let ends =
        |effect: &RecordedEffect| matches!(effect, RecordedEffect::Cancel(token) if token == END_TOKEN);
    call.effects().iter().any(ends) && call.effects().iter().any(adds_object)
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
