//! The packet ids of the QoS 2 records that a client has published and not yet released.
//!
//! A held id makes a PUBLISH a repeat if it comes on the same connection, or has the same content [4.3.3-10].
//! Otherwise the device has rebooted and forgotten its ids, and the record is new. DUP does not decide,
//! because FogFun's own egress repeats without it.
//!
//! A new card or a copy of one uses the packet ids of a declared session again. So the content of its records
//! includes their message ids, and for a site [`InterruptedRecords`] outlasts the packet ids.

use super::interrupted_records::{Fingerprint, InterruptedRecords};
use crate::listener::context::{LAZILY, ListenerContext};
use crate::listener::small_map::SmallMap;
use crate::listener::storage_format::{INTERRUPTED_ID, held_key};
use crate::listener::wire::reader::Publish;

#[derive(Debug, Default)]
pub(crate) struct UnreleasedIds {
    /// The session's number, if it is persistent.
    stored_as: Option<u64>,
    ids: SmallMap<u16, Entry>,
    interrupted: InterruptedRecords,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    hash: u64,
    /// Set if the session is declared, and the record has a message id.
    fingerprint: Option<Fingerprint>,
    /// Whether the current connection has sent a PUBLISH with the id.
    is_mentioned: bool,
    /// Whether a second PUBREC was due. PUBCOMP must not overtake that.
    pub(super) is_repeated: bool,
}

impl UnreleasedIds {
    pub(crate) fn new(stored_as: Option<u64>) -> Self {
        Self { stored_as, ..Self::default() }
    }

    pub(crate) fn recover(&mut self, id: u16, value: &[u8]) {
        if id == INTERRUPTED_ID {
            self.interrupted.recover(value);
        } else if let Some(entry) = Entry::decode(value) {
            self.ids.insert(id, entry);
        }
    }

    /// Holds the record's id. Returns false if the record is a repeat.
    pub(crate) fn hold(
        &mut self,
        publish: &Publish,
        fingerprint: Option<Fingerprint>,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let Publish { id, hash, .. } = *publish;
        if let Some(entry) = self.ids.get_mut(&id)
            && (entry.is_mentioned || entry.has_content(hash, fingerprint))
        {
            entry.is_mentioned = true;
            entry.is_repeated = true;
            return false;
        }
        let is_repeated = fingerprint.is_some_and(|it| self.interrupted.is_resent(it));
        let entry = Entry { hash, fingerprint, is_mentioned: true, is_repeated };
        self.ids.insert(id, entry);
        if let Some(session_number) = self.stored_as {
            context.write(held_key(session_number, id), Some(entry.encode()));
        }
        !is_repeated
    }

    /// Notes that the record with this id was neither a repeat nor refused.
    pub(crate) fn on_accepted(&mut self, id: u16) {
        if self.ids.get(&id).is_some_and(|entry| entry.fingerprint.is_some() && entry.is_mentioned) {
            self.interrupted.on_new_record();
        }
    }

    /// Lets the unreleased records outlast their ids, because another board may get the session.
    pub(crate) fn keep_fingerprints(&mut self, context: &mut ListenerContext<'_>) {
        let Some(session_number) = self.stored_as else { return };
        // A forgotten record ends the search for later ones, so the last record must be forgotten first.
        let unreleased = self.ids.iter().rev().filter_map(|(_, entry)| entry.fingerprint);
        self.interrupted.begin_run(unreleased, session_number, context);
    }

    pub(crate) fn release(&mut self, id: u16, context: &mut ListenerContext<'_>) -> Option<Entry> {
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
    pub(crate) fn forget_all(&mut self, context: &mut ListenerContext<'_>) {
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

    pub(crate) fn count(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.ids.len() * size_of::<(u16, Entry)>() + self.interrupted.memory_bytes()
    }
}

impl Entry {
    fn has_content(&self, hash: u64, fingerprint: Option<Fingerprint>) -> bool {
        match (self.fingerprint, fingerprint) {
            (Some(held), Some(new)) => held == new,
            _ => self.hash == hash,
        }
    }

    /// The hash comes last, because older versions read only the last eight bytes.
    fn encode(&self) -> Vec<u8> {
        match self.fingerprint {
            Some(fingerprint) => [fingerprint.encode(), self.hash.to_be_bytes()].concat(),
            None => self.hash.to_be_bytes().to_vec(),
        }
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let (fingerprint, hash) = value.split_last_chunk()?;
        Some(Self {
            hash: u64::from_be_bytes(*hash),
            fingerprint: Fingerprint::decode(fingerprint),
            is_mentioned: false,
            is_repeated: false,
        })
    }
}
