//! Gives up a record of the outbox whose `giveUpAfter` has passed, instead of publishing it.
//!
//! ```text
//! QoS 2, and the broker may hold its id   release and expiry logged → PUBREL … PUBCOMP → dead letter
//! any other                               dead letter
//! ```
//! The broker would take a later record with that packet id for a repeat, so the id is released first. One
//! log entry has both the release and the expiry.
//!
//! | schedule | outcome |
//! |---|---|
//! | the node crashes before that entry is durable | the record is open, and expires again |
//! | it crashes before the dead letter is committed | PUBREL is repeated, and the letter is made once |
//! | the broker loses the session meanwhile | the record gets a new number, and needs no release |
//! | PUBREC has come before the expiry | the record goes on as any other, because the broker has it |
//! | the broker never answers PUBREL | the letter is made after [`STRIKES_MAX`] connections |
//! | the board starts without a clock | the record waits until the downtime is known, for a minute at most |

use std::num::NonZeroU64;

use fogfun_core::connector::expiry::CLOCK_WAIT_MAX;

use super::*;

impl Outbound {
    /// Takes the next step of an entry that has expired. Returns false if the entry goes on as any other.
    pub(super) fn continue_expired(
        &mut self,
        now: Instant,
        number: u64,
        peer: &BrokerLimits,
        wire: &mut OutputBuffer,
    ) -> bool {
        let is_released = self.is_released_after_expiry(number);
        let Some(entry) = self.window.entry_mut(number) else { return false };
        let Some(record) = &entry.of.record else { return false };
        let has_qos_2 = record.qos.min(peer.qos_max) == Qos::ExactlyOnce;

        if is_released {
            entry.of.releases += 1;
            let seems_ignored = entry.of.releases > STRIKES_MAX && self.learned.may_lack(Some(record.qos));
            if has_qos_2 && !seems_ignored {
                return false;
            }
        } else if entry.state != HandshakeState::Open || !record.has_expired(now) {
            return false;
        } else if has_qos_2 && entry.of.was_sent {
            self.window.recorder.progress.note_expired(number);
            self.window.release(now, number, now);
            self.on_answered(number);
            return true;
        }

        self.give_up(number, wire);
        true
    }

    pub(super) fn is_released_after_expiry(&self, number: u64) -> bool {
        self.window.recorder.progress.has_expired(number)
    }

    pub(super) fn give_up(&mut self, number: u64, wire: &mut OutputBuffer) {
        let Some(entry) = self.window.entry(number) else { return };
        let may_have_arrived = entry.of.was_sent || entry.of.history != RecordHistory::New;
        let reason = if may_have_arrived { UNACKNOWLEDGED } else { UNSENT };
        self.refuse(number, reason.to_owned(), RefusalScope::Expired, wire);
    }

    /// Holds back the stored records that can expire, because runtime time has missed the node's downtime.
    pub(in crate::client) fn await_downtime(&mut self, now: Instant) {
        let can_expire = self.stored_records().any(|record| record.expires_at_ms.is_some());
        self.downtime_awaited_until = can_expire.then(|| now + CLOCK_WAIT_MAX);
    }

    pub(super) fn awaits_downtime(&self, number: u64) -> bool {
        let may_be_older = |of: &SentRecord| {
            of.history == RecordHistory::Recovered
                && of.record.as_ref().is_some_and(|record| record.expires_at_ms.is_some())
        };
        self.downtime_awaited_until.is_some()
            && self.window.entry(number).is_some_and(|it| may_be_older(&it.of))
    }

    /// Lets the records from before the node's start expire earlier by the downtime.
    pub(in crate::client) fn subtract_downtime(&mut self, downtime: Duration) {
        self.downtime_awaited_until = None;
        let recovered = self.window.iter_mut().filter(|entry| entry.of.history == RecordHistory::Recovered);
        for at_ms in recovered.filter_map(|entry| entry.of.record.as_mut()?.expires_at_ms.as_mut()) {
            *at_ms =
                NonZeroU64::new(at_ms.get().saturating_sub(downtime.as_millis())).unwrap_or(NonZeroU64::MIN);
        }
    }

    /// Stops waiting for a clock that does not come.
    pub(in crate::client) fn handle_timeout(&mut self, now: Instant) {
        self.downtime_awaited_until.take_if(|until| *until <= now);
    }
}

pub(super) const UNSENT: &str = "it waited longer than `giveUpAfter` (`give_up_after`)";
const UNACKNOWLEDGED: &str = "the broker did not acknowledge it within `giveUpAfter` (`give_up_after`), so it \
    was not sent again. It may have arrived";
