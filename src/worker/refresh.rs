//! Reads and writes the stored data that the node compares with the objects' code.
//!
//! The worker does not interpret that data: `src/objects/refresh.rs` and `src/host/node/held_classes.rs` do.

use std::ops::ControlFlow;

use base64::prelude::{BASE64_STANDARD, Engine};
use embassy_time::Instant;
use fogfun_core::admin::AdminReply;
use fogfun_core::admin::objects::ENTITY_SETTINGS_ID;
use fogfun_core::limits::Limit;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{Key, KeyKind, listener_key};
use fogfun_core::state::value::{decode_remembered, encode_remembered};

use super::epochs::EpochTracker;
use super::storage::Storage;
use super::task_error::TaskError;

pub(super) fn read_json(key: Key<'_>, storage: &Storage<impl BaseRead>) -> Result<AdminReply, TaskError> {
    let stored = storage.read(&key.to_vec())?;
    let (_, json) = decode_remembered(stored.as_deref().unwrap_or_default());
    Ok(AdminReply::StoredJson { json: String::from_utf8_lossy(json).into_owned() })
}

pub(super) fn write_json(
    now: Instant,
    key: Key<'_>,
    json: &str,
    storage: &mut Storage<impl BaseRead>,
    epochs: &mut EpochTracker,
) -> AdminReply {
    epochs.mark_dirty(now);
    epochs.add_dirty(json.len());
    storage.write(key.to_vec(), Some(encode_remembered(NEVER_MS, json.as_bytes())));
    AdminReply::Done { count: 1 }
}

pub(super) fn list_retained(after: &[u8], storage: &Storage<impl BaseRead>) -> Result<AdminReply, BaseError> {
    let mut records = Vec::new();
    let mut bytes = 0;
    let mut next = None;
    storage.scan(&listener_key(KeyKind::Retained, &[]), after, &mut |key, value| {
        records.push(BASE64_STANDARD.encode(value));
        bytes += value.len();
        if bytes < PAGE_BYTES.get() {
            return ControlFlow::Continue(());
        }
        next = Some(hex::encode(key));
        ControlFlow::Break(())
    })?;
    Ok(AdminReply::Retained { records, next })
}

// No egress has the id of these keys.
pub(super) const ENTITY_SETTINGS: Key<'static> = Key::Announced { id: ENTITY_SETTINGS_ID, topic: 0 };
pub(super) const UNRELATED_NAMES: Key<'static> = Key::Announced { id: ENTITY_SETTINGS_ID, topic: 1 };
const NEVER_MS: u64 = u64::MAX;
/// The size at which a page of retained values ends. Chosen: about 1,000 values, like a page of states.
const PAGE_BYTES: Limit<usize> = Limit { real: 64 * 1024, tiny: 64 };
