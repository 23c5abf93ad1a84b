//! Checks the counts after the loss of a majority, or after a restored snapshot.
//!
//! Records that only the lost boards had committed may be missing or repeated; all others count once. The
//! checker knows the state of the recovered board, and tolerates only what that board lacked:
//!
//! - every count is at least the recovered count plus the records published since;
//! - a sequence goes back at most once: to the count after the recovered one, or to one that was on its way
//!   to the egress in the recovered state;
//! - no message id is reused for another record.

use std::collections::BTreeMap;

use fogfun_core::state::key::Key;
use fogfun_core::state::value::{decode_envelope, decode_state, decode_unsent};
use fogfun_core::value::Value;
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::record::MqttRecord;

use super::unproven_releases::lost_counts;
use super::{SUBSCRIBER, count_of};
use crate::client::message_id_of;
use crate::counting::{mirror_of, without_repeats};
use crate::simulation::Simulation;

pub(super) struct Recovery {
    /// Records published before the recovery, by id.
    before: BTreeMap<String, i64>,
}

impl Recovery {
    /// Loses the majority of boards and recovers a survivor.
    pub(super) fn begin(simulation: &mut Simulation, before: BTreeMap<String, i64>) -> Result<Self, String> {
        if simulation.recover() {
            Ok(Self { before })
        } else {
            Err("the board that is to go on alone never serves".to_owned())
        }
    }

    /// Restores a snapshot. Later records may be missing, and their results may be repeated.
    pub(super) fn restore(
        simulation: &mut Simulation,
        before: BTreeMap<String, i64>,
    ) -> Result<Self, String> {
        if simulation.restore() {
            Ok(Self { before })
        } else {
            Err("the restored board never serves".to_owned())
        }
    }

    pub(super) fn check(
        &self,
        simulation: &mut Simulation,
        published: &BTreeMap<String, i64>,
    ) -> Result<(), String> {
        if simulation.posts_open() > 0 {
            return Err(format!("{} posted records have no answer", simulation.posts_open()));
        }
        let received = simulation.client(SUBSCRIBER).received().to_vec();
        check_ids(&received)?;
        let received = without_repeats(&received);
        let logged = lost_counts(simulation, &received);
        let mut repeated = 0;
        for (id, &published) in published {
            let since = published - self.before.get(id).copied().unwrap_or(0);
            let kept = kept_count(simulation, "sim/counter", id);
            let count = count_of(simulation, "sim/counter", id);
            if count < kept + since {
                return Err(format!("{id} counts {count}: it had {kept}, and {since} came since"));
            }
            repeated += (count - published).max(0);
            let topic = format!("out/{id}");
            check_sequence(&received, &topic, first_under_way(simulation, &topic, kept), count, &logged)?;
            let mirror = mirror_of(id);
            let kept = kept_count(simulation, "sim/mirror", &mirror);
            let count = count_of(simulation, "sim/mirror", &mirror);
            let topic = format!("mirror/{mirror}");
            check_sequence(&received, &topic, first_under_way(simulation, &topic, kept), count, &logged)?;
        }
        let unfinished = simulation
            .kept()
            .keys()
            .filter(|key| matches!(Key::decode(key), Some(Key::Accepted { .. })))
            .count();
        if i64::try_from(unfinished).unwrap_or(i64::MAX) < repeated {
            return Err(format!("{repeated} records count twice, and {unfinished} were under way"));
        }
        Ok(())
    }
}

/// The state `count` of an address with which the recovered board started.
fn kept_count(simulation: &Simulation, function_type: &str, id: &str) -> i64 {
    let key = Key::State { id, function_type, name: "count", subkey: &[] }.to_vec();
    let value = simulation.kept().get(&key).and_then(|value| decode_state(value));
    value.and_then(|value| i64::decode(&value.value).ok()).unwrap_or(0)
}

/// The first count that the recovered board may send with a new message id: the lowest that had not reached
/// the egress, or else the next one.
fn first_under_way(simulation: &Simulation, topic: &str, kept: i64) -> i64 {
    let count = |(key, value): (&Vec<u8>, &Vec<u8>)| {
        let letter = match Key::decode(key)? {
            Key::Unsent { .. } => decode_unsent(value)?.1,
            Key::Mailbox { .. } => decode_envelope(value)?,
            _ => return None,
        };
        let record = MqttRecord::decode(letter.value.bytes()).ok().filter(|record| record.topic == topic)?;
        String::from_utf8_lossy(&record.payload).parse().ok()
    };
    simulation.kept().iter().filter_map(count).min().unwrap_or(kept + 1)
}

/// Checks that different records have different message ids.
fn check_ids(received: &[Publish]) -> Result<(), String> {
    let mut records = BTreeMap::new();
    for publish in received {
        let Some(id) = message_id_of(publish) else { continue };
        let record = (&publish.topic, &publish.payload);
        let first = records.entry(id).or_insert(record);
        if *first != record {
            return Err(format!("{record:?} has the message id {id}, and so had {first:?}"));
        }
    }
    Ok(())
}

/// Checks the sequence 1, 2, 3 … up to `count`. It may go back to `first` once, and may lack only records
/// that the node has logged as lost.
fn check_sequence(
    received: &[Publish],
    topic: &str,
    first: i64,
    count: i64,
    logged: &BTreeMap<String, i64>,
) -> Result<(), String> {
    let mut last = 0;
    let mut went_back = false;
    let mut missing = 0;
    for publish in received.iter().filter(|publish| publish.topic == topic.as_bytes()) {
        let now = String::from_utf8_lossy(&publish.payload).parse::<i64>().unwrap_or(-1);
        if now <= last && (went_back || now != first) {
            return Err(format!("{topic}: {now} came after {last}; only {first} might"));
        }
        went_back |= now <= last;
        missing += (now - last - 1).max(0);
        last = now;
    }
    missing += count - last;
    if missing <= logged.get(topic).copied().unwrap_or(0) && last <= count {
        Ok(())
    } else {
        Err(format!("{topic}: {missing} of {count} are missing, told are {logged:?}"))
    }
}
