//! The packet ids of the QoS 2 records that a client has published and not yet released.
//!
//! A PUBLISH with one of these ids is a repeat if the id was already used on the same connection, or if its
//! content is the same [4.3.3-10]. Otherwise the device has rebooted and forgotten its ids, and the record is
//! new. The DUP flag is ignored, because FogFun's own egress resends without it.
//!
//! A site (a remote node) with a new or copied SD card reuses the packet ids of its declared session. So for
//! declared sessions the compared content includes the message id, and for a site [`ResendDeduplicator`]
//! remembers the records even after their packet ids are gone.

use super::interrupted_records::{RecordFingerprint, ResendDeduplicator};
use crate::listener::context::{LAZILY, ListenerContext};
use crate::listener::storage_format::{INTERRUPTED_ID, held_key};
use crate::listener::wire::reader::Publish;
use crate::small_map::SmallMap;

#[derive(Debug, Default)]
pub(crate) struct UnreleasedIds {
    /// The session's number, if it is persistent.
    stored_as: Option<u64>,
    ids: SmallMap<u16, UnreleasedPublish>,
    interrupted: ResendDeduplicator,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct UnreleasedPublish {
    hash: u64,
    /// The hash of the record with its `fogfun-message-id`. Set only if module.yaml declares the session and
    /// the record has such an id.
    fingerprint: Option<RecordFingerprint>,
    /// Whether the current connection has sent a PUBLISH with this packet id.
    is_mentioned: bool,
    /// Whether the client repeated the PUBLISH, so that a second PUBREC is sent. The PUBCOMP must not
    /// overtake it.
    pub(super) is_repeated: bool,
}

impl UnreleasedIds {
    pub(crate) fn new(stored_as: Option<u64>) -> Self {
        Self { stored_as, ..Self::default() }
    }

    pub(crate) fn recover(&mut self, id: u16, value: &[u8]) {
        if id == INTERRUPTED_ID {
            self.interrupted.recover(value);
        } else if let Some(entry) = UnreleasedPublish::decode(value) {
            self.ids.insert(id, entry);
        }
    }

    /// Remembers a QoS 2 record's packet id until its PUBREL. Returns false if the record is a repeat.
    pub(crate) fn hold(
        &mut self,
        publish: &Publish,
        fingerprint: Option<RecordFingerprint>,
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
        let entry = UnreleasedPublish { hash, fingerprint, is_mentioned: true, is_repeated };
        self.ids.insert(id, entry);
        if let Some(session_number) = self.stored_as {
            context.write(held_key(session_number, id), Some(entry.encode()));
        }
        !is_repeated
    }

    /// Notes that the record with this packet id was accepted as new. That shows that a site (a remote node)
    /// has finished resending its old records.
    pub(crate) fn on_accepted(&mut self, id: u16) {
        if self.ids.get(&id).is_some_and(|entry| entry.fingerprint.is_some() && entry.is_mentioned) {
            self.interrupted.on_new_record();
        }
    }

    /// Saves hashes of the records that await PUBREL, so that their repeats are recognised even if a clone of
    /// the client takes over the session and reuses their packet ids.
    pub(crate) fn keep_fingerprints(&mut self, context: &mut ListenerContext<'_>) {
        let Some(session_number) = self.stored_as else { return };
        // Pass the records in reverse, so that the last one is evicted first. A resent record whose hash was
        // evicted looks new, and that stops the check for repeats among all later ones.
        let unreleased = self.ids.iter().rev().filter_map(|(_, entry)| entry.fingerprint);
        self.interrupted.begin_run(unreleased, session_number, context);
    }

    pub(crate) fn release(
        &mut self,
        id: u16,
        context: &mut ListenerContext<'_>,
    ) -> Option<UnreleasedPublish> {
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

    /// Forgets the unreleased packet ids for which the client has sent no PUBLISH on the current connection.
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
        self.ids.len() * size_of::<(u16, UnreleasedPublish)>() + self.interrupted.memory_bytes()
    }
}

impl UnreleasedPublish {
    fn has_content(&self, hash: u64, fingerprint: Option<RecordFingerprint>) -> bool {
        match (self.fingerprint, fingerprint) {
            (Some(held), Some(new)) => held == new,
            _ => self.hash == hash,
        }
    }

    /// Encodes the entry for storage. The hash comes last, and the fingerprint before it is optional.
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
            fingerprint: RecordFingerprint::decode(fingerprint),
            is_mentioned: false,
            is_repeated: false,
        })
    }
}
