//! Home Assistant discovery: an egress announces each topic with its first record, in the same epoch.
//!
//! The announcement is stored, so a crash does not repeat it. A topic's next record announces it again when
//! the settings have changed, or the broker has lost the session.
//!
//! A [round](super::round) republishes all stored announcements without waiting for records. It begins when
//! Home Assistant comes online, because the user may have deleted entities, and when the broker has lost the
//! session, because it may have lost its retained messages too.
//!
//! An announcement is *obsolete* if no egress of the module makes it any more, for example because the topic
//! has changed. The egress withdraws it twice:
//!
//! | when | why | stored afterwards |
//! |---|---|---|
//! | in a [review](super::review) after the start | clears the retained record | its hash is [`WITHDRAWN`] |
//! | in the next round | Home Assistant may have been away, as it is while the listener starts | nothing |
//!
//! When an object (a function instance) is deleted, its entities are withdrawn twice too: at once, and in the
//! next republishing round. The review after a start also announces an entity again if its discovery settings
//! have changed.
//!
//! An object may also ask for the announcement of its topic without a record. It then lists the entities that
//! the current ones replace, because their stored announcements may have expired. These are withdrawn twice
//! too.
//!
//! A withdrawal is committed with the change to its stored announcement, so a crash loses or keeps both.

use std::any::Any;
use std::collections::HashSet;
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::objects::{ANNOUNCE_TYPENAME, FORGET_TYPENAME};
use fogfun_core::connector::{AllConfigs, OutgoingValue, RENEWAL_MS, SendError, StoredKeysApi};
use fogfun_core::limits::Limit;
use fogfun_core::state::key::{Key, address_of};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::{Address, TypedValue};
use foldhash::fast::FixedState;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::review::DiscoveryCleanup;
use super::round::DiscoveryRepublish;
use crate::config::{DiscoveryEntity, EgressConfig, Role, SessionConfig};
use crate::format::outbox_of;
use crate::home_assistant::{announcement, announces, entity_id, withdrawal};
use crate::publish::OutboxRecord;

/// Produces the Home Assistant discovery announcements of one egress. The egress publishes the returned
/// records.
#[derive(Debug)]
pub(super) struct DiscoveryAnnouncer {
    config: Arc<SessionConfig>,
    /// A cache of the topics that are already announced, to save database reads. Each hash includes the
    /// generation number of the broker session, so a new session makes every topic miss.
    known: HashSet<u64, FixedState>,
    module: AllConfigs,
    pub(super) round: DiscoveryRepublish,
    review: DiscoveryCleanup,
}

/// The most topics that one egress caches as already announced, about 100 KiB. A full cache is cleared.
const TOPICS_KNOWN_MAX: Limit<usize> = Limit { real: 8_192, tiny: 2 };

impl DiscoveryAnnouncer {
    /// Returns `None` unless the settings are those of an egress with entities.
    pub(super) fn new(
        config: &Arc<SessionConfig>,
        incarnation: u64,
        module: &AllConfigs,
    ) -> Option<Box<Self>> {
        egress_with_entities(config)?;
        Some(Box::new(Self {
            config: Arc::clone(config),
            known: HashSet::default(),
            module: Arc::clone(module),
            round: DiscoveryRepublish::new(config.name.clone(), incarnation),
            review: DiscoveryCleanup::new(config.name.clone()),
        }))
    }

    /// When [`announce_again`](Self::announce_again) is due to process its next batch of stored
    /// announcements.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.round.poll_timeout().into_iter().chain(self.review.poll_timeout()).min()
    }

    /// Removes the leading `$` from each entity's availability topic, because the node's status has moved
    /// from `$fogfun/` to `fogfun/`. The entities are then announced again.
    pub(super) fn move_availability(&mut self) {
        let Role::Egress(egress) = &mut Arc::make_mut(&mut self.config).role else { return };
        let mut has_moved = false;
        for topic in egress.home_assistant.iter_mut().filter_map(|entity| entity.availability_topic.as_mut())
        {
            if let Some(plain) = topic.strip_prefix('$') {
                *topic = plain.to_owned();
                has_moved = true;
            }
        }
        if has_moved {
            self.known = HashSet::default();
            self.review = DiscoveryCleanup::new(self.config.name.clone());
        }
    }

    /// Returns the Home Assistant announcements to publish before a value on `topic`. If the value says that
    /// its sender was deleted, returns the withdrawals of the topic's entities instead.
    pub(super) fn records_before(
        &mut self,
        now: Instant,
        incarnation: u64,
        value: &Envelope,
        topic: &str,
        worker: &mut dyn StoredKeysApi,
    ) -> Vec<OutboxRecord> {
        let caller = value.caller.as_ref();
        match value.value.typename.as_str() {
            FORGET_TYPENAME => self.withdraw(caller, topic, worker),
            ANNOUNCE_TYPENAME => {
                let mut records = self.withdraw_replaced(value, worker);
                records.extend(self.announce(now, incarnation, caller, topic, worker));
                records.dedup_by(|one, other| one.topic == other.topic);
                records
            }
            _ => self.announce(now, incarnation, caller, topic, worker),
        }
    }

    /// Withdraws the entities whose discovery topics are the lines of `value`, unless an egress has them.
    fn withdraw_replaced(&self, value: &Envelope, worker: &mut dyn StoredKeysApi) -> Vec<OutboxRecord> {
        let caller = value.caller.as_ref();
        let mut records = Vec::new();
        for announced_at in String::from_utf8_lossy(value.value.bytes()).lines() {
            if !self.is_current(caller, announced_at) {
                let record = withdrawal(&self.config, announced_at);
                let key = self.key(xxh3_64(announced_at.as_bytes()));
                worker.remember(&key, &with_caller(&head_of(REPLACED, &record), caller));
                records.push(record);
            }
        }
        records
    }

    fn withdraw(
        &mut self,
        caller: Option<&Address>,
        topic: &str,
        worker: &mut dyn StoredKeysApi,
    ) -> Vec<OutboxRecord> {
        self.known.clear();
        let mut records = Vec::new();
        let Role::Egress(egress) = &self.config.role else { return records };
        for entity in &egress.home_assistant {
            let Some(announced) = announcement(&self.config, entity, caller, topic) else { break };
            let key = self.key(xxh3_64(entity_id(entity, topic).as_bytes()));
            let before = worker.remember(&key, &with_caller(&head_of(WITHDRAWN, &announced), caller));
            records.extend(self.withdrawal_if_moved(&before, &announced));
            records.push(withdrawal(&self.config, &announced.topic));
        }
        records
    }

    /// Returns the announcements that Home Assistant needs to know the entities of `topic`.
    fn announce(
        &mut self,
        now: Instant,
        incarnation: u64,
        caller: Option<&Address>,
        topic: &str,
        worker: &mut dyn StoredKeysApi,
    ) -> Vec<OutboxRecord> {
        let mut records = Vec::new();
        if !self.cache_topic(now, xxh3_64(topic.as_bytes()), incarnation) {
            return records;
        }
        let Role::Egress(egress) = &self.config.role else { return records };
        for entity in &egress.home_assistant {
            let Some(record) = announcement(&self.config, entity, caller, topic) else { break };
            let head = head_of(hash_of(entity, &record, incarnation), &record);
            let key = self.key(xxh3_64(entity_id(entity, topic).as_bytes()));
            let before = worker.remember(&key, &with_caller(&head, caller));
            if before.starts_with(&head) {
                continue;
            }
            records.extend(self.withdrawal_if_moved(&before, &record));
            records.push(record);
        }
        records
    }

    /// Withdraws a stored announcement if the kind of its entity has changed, and so its discovery topic.
    fn withdrawal_if_moved(&self, stored: &[u8], current: &OutboxRecord) -> Option<OutboxRecord> {
        let earlier = texts_of(stored).next()?;
        (earlier != current.topic).then(|| withdrawal(&self.config, earlier))
    }

    /// Processes the next batch of stored announcements, if one is due. Returns the records that republish
    /// the current ones and withdraw the obsolete ones.
    pub(super) fn announce_again(
        &mut self,
        now: Instant,
        incarnation: u64,
        outbox_bytes: usize,
        worker: &mut dyn StoredKeysApi,
    ) -> Vec<OutboxRecord> {
        let mut records = Vec::new();
        for (topic, stored) in self.round.poll_page(now, outbox_bytes, worker) {
            match self.withdrawal_of(&stored) {
                Some(withdrawal) => {
                    worker.remember(&self.key(topic), &[]);
                    records.push(withdrawal);
                }
                None => records.extend(self.announcement_of(topic, &stored).map(|(_, record)| record)),
            }
        }

        for (topic, stored) in self.review.poll_page(now, outbox_bytes, worker) {
            let Some((hash, texts)) = stored.split_first_chunk::<8>() else { continue };
            if *hash == WITHDRAWN || *hash == REPLACED {
                continue;
            }

            let (new_hash, record) = match (self.withdrawal_of(&stored), self.announcement_of(topic, &stored))
            {
                (Some(withdrawal), _) => (WITHDRAWN, withdrawal),
                // Announce the entity again if its settings have changed. That is unnecessary while all
                // announcements are being republished anyway.
                (None, Some((entity, record))) if self.round.poll_timeout().is_none() => {
                    (hash_of(entity, &record, incarnation), record)
                }
                (None, _) => continue,
            };
            if new_hash != *hash {
                worker.remember(&self.key(topic), &[new_hash.as_slice(), texts].concat());
                records.push(record);
            }
        }
        records
    }

    fn key(&self, topic: u64) -> Key<'_> {
        Key::Announced { id: self.config.name.as_str(), topic }
    }

    /// Returns the record that withdraws a stored announcement from Home Assistant, if that is obsolete or
    /// was withdrawn before. Returns `None` if an older version stored it without its sender, so that this is
    /// unknown.
    fn withdrawal_of(&self, stored: &[u8]) -> Option<OutboxRecord> {
        let (announced_at, caller) = topic_and_caller(stored)?;
        let is_current = self.is_current(caller.as_ref(), announced_at);
        (!is_current || stored.starts_with(&WITHDRAWN)).then(|| withdrawal(&self.config, announced_at))
    }

    fn is_current(&self, caller: Option<&Address>, announced_at: &str) -> bool {
        self.egresses().any(|egress| announces(egress, caller, announced_at))
    }

    /// The module's egresses with entities at the same broker. This one comes first, since it usually makes
    /// its own announcements still.
    fn egresses(&self) -> impl Iterator<Item = &EgressConfig> {
        let sessions =
            self.module.iter().filter_map(|other| (&**other as &dyn Any).downcast_ref::<SessionConfig>());
        let at_broker = sessions.filter(|other| other.broker.place() == self.config.broker.place());
        std::iter::once(&*self.config).chain(at_broker).filter_map(egress_with_entities)
    }

    /// Caches a topic. Returns whether it was missing from the cache.
    fn cache_topic(&mut self, now: Instant, topic: u64, incarnation: u64) -> bool {
        if self.known.len() >= TOPICS_KNOWN_MAX.get() {
            self.known.clear();
        }
        // The cache key changes every `RENEWAL_MS`. The resulting cache miss rewrites the stored announcement
        // before it expires.
        self.known.insert(topic ^ incarnation ^ ((now.as_millis() / RENEWAL_MS) << 32))
    }

    /// Rebuilds the discovery record of a stored announcement from the current settings. Returns `None` if
    /// they no longer have its entity, or if an older version stored it without the sending function's
    /// address.
    fn announcement_of(&self, key: u64, stored: &[u8]) -> Option<(&DiscoveryEntity, OutboxRecord)> {
        let Role::Egress(egress) = &self.config.role else { return None };
        let (announced_at, caller) = topic_and_caller(stored)?;
        let topic = egress.topic.as_ref()?.fill(caller.as_ref()).ok()?;
        let mut entities = egress.home_assistant.iter();
        let entity = entities.find(|entity| xxh3_64(entity_id(entity, &topic).as_bytes()) == key)?;
        let record = announcement(&self.config, entity, caller.as_ref(), &topic)?;
        (record.topic == announced_at).then_some((entity, record))
    }
}

/// Converts a value into its record. The record of a request to announce only determines the topic.
pub(super) fn record_of(
    egress: &EgressConfig,
    outgoing: &OutgoingValue<'_>,
) -> Result<OutboxRecord, SendError> {
    let Envelope { caller, value, .. } = outgoing.envelope;
    let value = if value.typename == ANNOUNCE_TYPENAME { &TypedValue::default() } else { value };
    outbox_of(egress, caller.as_ref(), value, outgoing.message_id)
        .map_err(|error| SendError::Unfit(error.to_string()))
}

/// Whether a value's own record is published. The notice that its sender was deleted has an empty payload,
/// which is only needed to clear a retained topic.
pub(super) fn is_published(value: &Envelope, record: &OutboxRecord) -> bool {
    match value.value.typename.as_str() {
        ANNOUNCE_TYPENAME => false,
        FORGET_TYPENAME => record.retain,
        _ => true,
    }
}

fn hash_of(entity: &DiscoveryEntity, announcement: &OutboxRecord, incarnation: u64) -> [u8; 8] {
    // A contested entity is one that another egress also announces. Use another hash for it, so that it is
    // announced again once the conflict is gone: the broker may still hold the other egress's announcement.
    let seed = if entity.is_contested { !incarnation } else { incarnation };
    xxh3_64_with_seed(&announcement.payload, seed).to_be_bytes()
}

/// Encodes the first part of a stored announcement: its hash and its discovery topic.
fn head_of(hash: [u8; 8], announcement: &OutboxRecord) -> Vec<u8> {
    [&hash, announcement.topic.as_bytes(), &[SEPARATOR]].concat()
}

fn egress_with_entities(config: &SessionConfig) -> Option<&EgressConfig> {
    match &config.role {
        Role::Egress(egress) if !egress.home_assistant.is_empty() => Some(egress),
        Role::Egress(_) | Role::Ingress { .. } => None,
    }
}

/// Replaces the hash of a stored announcement that was withdrawn. So if the earlier settings return, the
/// topic's next record announces it again.
const WITHDRAWN: [u8; 8] = [0; 8];
/// The hash of a withdrawn announcement that is stored under its discovery topic, because another entity has
/// its usual key. The next round withdraws it again, unless the earlier settings have returned.
const REPLACED: [u8; 8] = [0xFF; 8];

/// Separates the fields of a stored announcement: its discovery topic, and the sender's function type and id.
/// This byte never occurs in UTF-8, so older versions cannot mistake all three for one topic to withdraw.
const SEPARATOR: u8 = 0xFF;

fn with_caller(head: &[u8], caller: Option<&Address>) -> Vec<u8> {
    let Some(caller) = caller else { return head.to_vec() };
    [head, caller.function_type().as_str().as_bytes(), &[SEPARATOR], caller.id().as_bytes()].concat()
}

/// Returns the discovery topic of a stored announcement, and the address of the function whose record caused
/// it. Returns `None` if an older version stored it without that address.
fn topic_and_caller(stored: &[u8]) -> Option<(&str, Option<Address>)> {
    let mut texts = texts_of(stored);
    let announced_at = texts.next()?;
    let function_type = texts.next()?;
    Some((announced_at, texts.next().and_then(|id| address_of(function_type, id))))
}

/// Returns the texts that follow the hash of a stored announcement.
fn texts_of(stored: &[u8]) -> impl Iterator<Item = &str> {
    let texts = stored.get(size_of::<u64>()..).into_iter();
    texts.flat_map(|texts| texts.split(|byte| *byte == SEPARATOR)).map_while(|text| str::from_utf8(text).ok())
}
