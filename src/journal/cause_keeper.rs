//! Keeps the calls that have led to a rare one, although the budget omits the calls of their addresses.

use std::collections::VecDeque;

use fogfun_core::journal::causes::{Cause, OmittedCall, OmittedCalls};
use fogfun_core::journal::{JournalEntry, JournalEvent};
use fogfun_core::state::value::to_cbor;

use super::block::BlockPacker;

/// The most causes that are awaited. It is what the rare calls of one burst need.
const AWAITED_MAX: usize = 256;

#[derive(Default)]
pub(super) struct CauseKeeper {
    omitted: OmittedCalls,
    /// Each worker hands over a whole epoch at once, so a cause may come after its effect.
    awaited: VecDeque<Cause>,
}

impl CauseKeeper {
    /// Whether a call that has sent a message was ever omitted.
    pub(super) fn is_needed(&self) -> bool {
        !self.omitted.is_empty()
    }

    pub(super) fn note_omitted(&mut self, encoded: &[u8], kept: &mut BlockPacker) {
        let Some(entry) = JournalEntry::decode_first(encoded) else { return };
        let JournalEntry { runtime_us, unix_ms, .. } = entry;
        let Some(call) = OmittedCall::from_entry(entry) else { return };

        let position = self.awaited.iter().position(|it| it.id == call.id && it.sender == call.address);
        self.omitted.push(call);
        if let Some(cause) = position.and_then(|position| self.awaited.remove(position)) {
            self.keep(cause, runtime_us, unix_ms, kept);
        }
    }

    pub(super) fn note_rare(&mut self, encoded: &[u8], kept: &mut BlockPacker) {
        if let Some(JournalEntry { runtime_us, unix_ms, event: JournalEvent::Call(call) }) =
            JournalEntry::decode_first(encoded)
            && let [message] = &call.messages[..]
            && let Some(cause) = Cause::new(&call.address, message)
        {
            self.keep(cause, runtime_us, unix_ms, kept);
        }
    }

    fn keep(&mut self, cause: Cause, runtime_us: u64, unix_ms: u64, kept: &mut BlockPacker) {
        let chain = self.omitted.take_chain(cause, runtime_us, unix_ms);
        for entry in &chain.entries {
            kept.push_encoded(&to_cbor(entry));
        }

        self.awaited.extend(chain.rest);
        if self.awaited.len() > AWAITED_MAX {
            self.awaited.pop_front();
        }
    }
}
