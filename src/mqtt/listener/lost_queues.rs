//! Finds the queued records of declared sessions that a restore discards.

use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{KeyKind, PREFIX_BYTES, listener_key};
use fogfun_core::state::value::to_cbor;

use super::sessions::queue::is_release;
use super::storage_format::{StoredLoss, StoredSession, client_key, session_prefix};

pub struct LostQueue {
    pub client_id: String,
    pub records: u64,
}

impl LostQueue {
    /// Counts the queued records of each declared session in a database that is being restored, before the
    /// restore discards those sessions. Empty queues are omitted.
    pub fn find_all(reader: &impl BaseRead) -> Result<Vec<Self>, BaseError> {
        let mut declared = Vec::new();
        reader.visit_prefix(&listener_key(KeyKind::Client, &[]), &mut |key, value| {
            if let Ok(StoredSession { session_number, declaration: Some(declaration), .. }) =
                minicbor::decode(value)
            {
                let client_id = String::from_utf8_lossy(&key[PREFIX_BYTES..]).into_owned();
                let records = declaration.lost_in_restore.unwrap_or(0);
                declared.push((session_number, Self { client_id, records }));
            }
        })?;
        let mut queues = Vec::new();
        for (session_number, mut queue) in declared {
            let prefix = session_prefix(KeyKind::Queued, session_number);
            reader.visit_prefix(&prefix, &mut |_, value| queue.records += u64::from(!is_release(value)))?;
            if queue.records > 0 {
                queues.push(queue);
            }
        }
        Ok(queues)
    }

    /// Returns the key and the value to store in place of the session. They record how many records were
    /// lost, which the listener reports until the operator accepts the loss.
    pub fn entry(&self) -> (Vec<u8>, Vec<u8>) {
        (client_key(&self.client_id), to_cbor(&StoredLoss { records: self.records }))
    }
}
