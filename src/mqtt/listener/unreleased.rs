//! The packet ids of the QoS 2 records that a client has published and not yet released.
//!
//! A held id makes a PUBLISH a repeat if it comes on the same connection, or has the same content [4.3.3-10].
//! Otherwise the device has rebooted and forgotten its ids, and the record is new. DUP does not decide,
//! because FogFun's own egress repeats without it.

use super::context::{LAZILY, ListenerContext};
use super::reader::Publish;
use super::small_map::SmallMap;
use super::stored::held_key;

#[derive(Debug, Default)]
pub(super) struct UnreleasedIds {
    /// The session's number, if it is persistent.
    stored_as: Option<u64>,
    ids: SmallMap<u16, Entry>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    hash: u64,
    /// Whether the current connection has sent a PUBLISH with the id.
    is_mentioned: bool,
    /// Whether a second PUBREC was due. PUBCOMP must not overtake that.
    pub(super) is_repeated: bool,
}

impl UnreleasedIds {
    pub(super) fn new(stored_as: Option<u64>) -> Self {
        Self { stored_as, ids: SmallMap::default() }
    }

    pub(super) fn recover(&mut self, id: u16, hash: u64) {
        self.ids.insert(id, Entry { hash, is_mentioned: false, is_repeated: false });
    }

    /// Holds the record's id. Returns false if the record is a repeat.
    pub(super) fn hold(&mut self, publish: &Publish, context: &mut ListenerContext<'_>) -> bool {
        let Publish { id, hash, .. } = *publish;
        if let Some(entry) = self.ids.get_mut(&id).filter(|entry| entry.is_mentioned || entry.hash == hash) {
            entry.is_mentioned = true;
            entry.is_repeated = true;
            return false;
        }
        self.ids.insert(id, Entry { hash, is_mentioned: true, is_repeated: false });
        if let Some(session_number) = self.stored_as {
            context.write(held_key(session_number, id), Some(hash.to_be_bytes().to_vec()));
        }
        true
    }

    pub(super) fn release(&mut self, id: u16, context: &mut ListenerContext<'_>) -> Option<Entry> {
        let entry = self.ids.remove(&id)?;
        if let Some(session_number) = self.stored_as {
            context.write(held_key(session_number, id), None);
        }
        Some(entry)
    }

    pub(super) fn on_disconnected(&mut self) {
        self.ids.iter_mut().for_each(|(_, entry)| entry.is_mentioned = false);
    }

    /// Forgets all ids of an absent client.
    pub(super) fn forget_all(&mut self, context: &mut ListenerContext<'_>) {
        self.on_disconnected();
        self.forget_unmentioned(context);
    }

    /// Forgets the ids that the current connection has not used.
    pub(super) fn forget_unmentioned(&mut self, context: &mut ListenerContext<'_>) {
        let Some(session_number) = self.stored_as else { return };
        self.ids.retain(|id, entry| {
            if !entry.is_mentioned {
                context.write_lazily(held_key(session_number, *id), None, LAZILY);
            }
            entry.is_mentioned
        });
    }

    pub(super) fn count(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.ids.len() * size_of::<(u16, Entry)>()
    }
}
