//! Adapts the stored keys of every kind of connector to a restore.

use fogfun_core::connector::flink_move::PHASE_KEY;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::frame::encode_record;
use fogfun_core::state::key::{Key, KeyKind, kind_prefix};
use fogfun_core::state::value::{decode_counter, encode_counter};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_mqtt::client::session;
use fogfun_store::BaseWriter;
use fogfun_store::part::BaseChunk;

use crate::protocols::PROTOCOLS;

/// Adapts restored key groups, so that peers do not take new records for duplicates: advances their message
/// ids by a large random step, makes their MQTT sessions start clean, and deletes the sessions of the
/// listener's clients. The stored phase of a migration to Flink is marked as outdated, so that the migration
/// waits for the operator.
pub fn renew(
    base: &mut impl BaseWriter,
    reader: &impl BaseRead,
    groups: impl Iterator<Item = KeyGroup>,
    random: u32,
) -> Result<(), BaseError> {
    let ahead = u64::from(random % RESTORES + 1) << 32;
    let mut records = Vec::new();
    let mut value = Vec::new();

    for group in groups {
        let key = Key::Counter { group }.to_vec();
        reader.get(&key, &mut value)?;
        let next = decode_counter(&value).map_or_else(|| highest_number(reader, group), Ok)?;
        value.clear();
        encode_counter(next + ahead, &mut value);
        encode_record(&mut records, &key, Some(&value));

        let key = PHASE_KEY.to_vec();
        if group == PHASE_KEY.group()
            && reader.get(&key, &mut value)?
            && let Some(protocol) = PROTOCOLS.iter().find(|protocol| protocol.owns(&PHASE_KEY))
            && let Some(value) = protocol.outdated(&value).map_err(BaseError::Conflict)?
        {
            encode_record(&mut records, &key, Some(&value));
        }

        for kind in [KeyKind::Session, KeyKind::Client] {
            reader.visit_prefix(&kind_prefix(group, kind), &mut |key, value| {
                if kind == KeyKind::Client {
                    // CBOR's null is not a valid session, so the listener deletes the session and logs that.
                    encode_record(&mut records, key, Some(&[0xf6]));
                } else if let Some(value) = session::outdated(value) {
                    encode_record(&mut records, key, Some(&value));
                }
            })?;
        }
    }

    BaseChunk { records, next_key: Vec::new() }.put(base, None)
}

/// The highest number that the group's counter has given to a key that is still stored. It stands in for a
/// counter that damage has taken, because new messages must sort after the waiting ones.
fn highest_number(reader: &impl BaseRead, group: KeyGroup) -> Result<u64, BaseError> {
    use KeyKind::*;

    let mut highest = 0;
    for kind in [Mailbox, Unsent, Delayed, AsyncOperation, DeadLetter] {
        reader.visit_prefix(&kind_prefix(group, kind), &mut |key, _| {
            if let Some(
                Key::Mailbox { arrival: number, .. }
                | Key::Unsent { number, .. }
                | Key::Delayed { number, .. }
                | Key::AsyncOperation { number, .. }
                | Key::DeadLetter { number, .. },
            ) = Key::decode(key)
            {
                highest = highest.max(number);
            }
        })?;
    }
    Ok(highest)
}

/// A restore advances the message ids into one of this many ranges, at random, so that two restores rarely
/// reuse the same ids.
const RESTORES: u32 = 1 << 20;

#[cfg(test)]
mod tests {
    use fogfun_store::fake::base::SimBase;
    use fogfun_store::fake::disk::SimDisk;

    use super::*;

    #[test]
    fn a_lost_counter_continues_above_the_numbers_that_are_left() {
        let id = "attic";
        let function_type = "a/room";
        let group = KeyGroup::from_id(id);
        let number = 7 << 40;

        for left in [
            Key::Mailbox { id, function_type, arrival: number },
            Key::Unsent { group, number },
            Key::Delayed { due_ms: 1, id, function_type, number },
            Key::AsyncOperation { id, function_type, number },
            Key::DeadLetter { id, function_type, number },
        ] {
            let mut base = SimBase::new(&SimDisk::default());
            let key = left.to_vec();
            base.apply(&mut std::iter::once((&key[..], Some(&b"x"[..]))), None).unwrap();

            let reader = base.clone();
            renew(&mut base, &reader, std::iter::once(group), 0).unwrap();

            let counter = decode_counter(&base.values()[&Key::Counter { group }.to_vec()]);
            assert_eq!(counter, Some(number + (1 << 32)), "{left:?}");
        }
    }
}
