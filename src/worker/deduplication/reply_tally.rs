//! Counts the bytes of the replies that are stored, by the period in which they were written.
//!
//! A worker stores its tally in its first key group. Its other groups may have those of earlier workers.
//! A period counts until its last reply has expired, so the tally is never too low.

use std::collections::BTreeMap;

use embassy_time::Instant;
use fogfun_core::connector::replies::id_in_group;
use fogfun_core::connector::replies::reply_key;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::{decode_remembered, encode_remembered};

use super::REPLY_KEPT_MS;
use crate::storage::Storage;

/// Chosen: a tally then has seven numbers.
const PERIOD_MS: u64 = REPLY_KEPT_MS / 6;

type BytesByPeriod = BTreeMap<u64, u64>;

#[derive(Default)]
pub(crate) struct ReplyTally {
    key: Vec<u8>,
    own: BytesByPeriod,
    inherited: BytesByPeriod,
    is_changed: bool,
}

impl ReplyTally {
    #[cold]
    pub(super) fn read(storage: &Storage<impl BaseRead>) -> Self {
        let mut tally = Self::default();
        for group in storage.groups(&[]) {
            let key = reply_key(&id_in_group("tally-".to_owned(), group)).to_vec();
            let stored = storage.read(&key).ok().flatten().unwrap_or_default();
            let periods: BytesByPeriod =
                serde_json::from_slice(decode_remembered(&stored).1).unwrap_or_default();

            if tally.key.is_empty() {
                tally.key = key;
                tally.own = periods;
            } else {
                for (period, bytes) in periods {
                    *tally.inherited.entry(period).or_default() += bytes;
                }
            }
        }
        tally
    }

    pub(super) fn stored_bytes(&self, now: Instant) -> u64 {
        let oldest = oldest_period(now);
        self.own.range(oldest..).chain(self.inherited.range(oldest..)).map(|(_, bytes)| bytes).sum()
    }

    pub(super) fn add(&mut self, now: Instant, bytes: u64) {
        *self.own.entry(now.as_millis() / PERIOD_MS).or_default() += bytes;
        self.is_changed = true;
    }

    /// Writes the tally into the working epoch, if that has changed it.
    pub(crate) fn store(&mut self, now: Instant, storage: &mut Storage<impl BaseRead>) {
        if !std::mem::take(&mut self.is_changed) {
            return;
        }

        self.own.retain(|period, _| *period >= oldest_period(now));
        let json = serde_json::to_vec(&self.own).unwrap_or_default();
        storage.write(self.key.clone(), Some(encode_remembered(now.as_millis() + REPLY_KEPT_MS, &json)));
    }
}

fn oldest_period(now: Instant) -> u64 {
    now.as_millis().saturating_sub(REPLY_KEPT_MS) / PERIOD_MS
}
