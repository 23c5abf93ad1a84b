//! The records that a restore loses or repeats for a node's peers, whose own data was not rolled back.

use std::collections::BTreeMap;

use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::frame::encode_record;
use fogfun_core::state::key::{CONNECTOR_TYPE, Key, KeyKind, kind_prefix};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_mqtt::client::session::{self, RecoveredSession};
use fogfun_mqtt::listener::LostQueue;
use fogfun_store::BaseWriter;
use fogfun_store::part::BaseChunk;

pub struct RestoreImpact {
    pub lost: Vec<LostQueue>,
    /// The number of unsent results in the snapshot, for any egress. They may repeat, because the node may
    /// have sent them after the snapshot was made.
    pub repeated: u64,
    /// The storage entry that makes `status` warn of repeated results. Set only if the node is a site of a
    /// hub.
    of_site: Option<(Vec<u8>, Vec<u8>)>,
}

impl RestoreImpact {
    /// Finds the lost queues and repeated results in a restored database. Call it before
    /// [`renew`](crate::renew), which ends the sessions.
    pub fn read(reader: &impl BaseRead) -> Result<Self, BaseError> {
        let mut sessions = BTreeMap::<String, RecoveredSession>::new();
        let mut values = Vec::new();
        let mut repeated = 0;
        visit_kinds(
            reader,
            &[KeyKind::Session, KeyKind::Progress, KeyKind::Outbox, KeyKind::Mailbox],
            |bytes, value| match Key::decode(bytes) {
                Some(Key::Mailbox { function_type, .. }) => {
                    repeated += u64::from(function_type == CONNECTOR_TYPE.as_str());
                }
                Some(key @ (Key::Session { id } | Key::Progress { id, .. } | Key::Outbox { id, .. })) => {
                    sessions.entry(id.to_owned()).or_default().take(&key, Some(value));
                    if matches!(key, Key::Session { .. }) {
                        values.push((bytes.to_vec(), value.to_vec()));
                    }
                }
                _ => {}
            },
        )?;
        repeated += sessions.values().map(|session| session.waiting() as u64).sum::<u64>();
        let noted = |(key, value): (Vec<u8>, Vec<u8>)| Some((key, session::repeating(&value, repeated)?));
        let of_site = if repeated > 0 { values.into_iter().find_map(noted) } else { None };
        Ok(Self { lost: LostQueue::find_all(reader)?, repeated, of_site })
    }

    /// Whether the restore has effects that `status` reports until the operator runs
    /// `fogfun doctor --accept`.
    pub fn needs_acceptance(&self) -> bool {
        !self.lost.is_empty() || self.of_site.is_some()
    }

    /// Stores the restore's effects for `status` to report. Call it after [`renew`](crate::renew).
    pub fn store(&self, base: &mut impl BaseWriter) -> Result<(), BaseError> {
        let mut records = Vec::new();
        for (key, value) in self.lost.iter().map(LostQueue::entry).chain(self.of_site.clone()) {
            encode_record(&mut records, &key, Some(&value));
        }
        BaseChunk { records, next_key: Vec::new() }.put(base, None)
    }
}

fn visit_kinds(
    reader: &impl BaseRead,
    kinds: &[KeyKind],
    mut visit: impl FnMut(&[u8], &[u8]),
) -> Result<(), BaseError> {
    for group in KeyGroup::all() {
        for kind in kinds {
            reader.visit_prefix(&kind_prefix(group, *kind), &mut visit)?;
        }
    }
    Ok(())
}
