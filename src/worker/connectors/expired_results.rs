//! Makes dead letters of the results that have waited in a backlog for longer than their egress allows.
//!
//! A backlog is ordered by age, so only its first record needs checking. The egress decides whether that
//! record has expired. The connector itself gives up the results in its outbox, which the peer may have
//! received already.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::DeadLetterKind;
use fogfun_core::connector::DeadLetterReason;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::Envelope;

use super::ConnectorSlot;
use super::backlog::MOVED_BYTES;
use crate::io::ConnectorIndex;
use crate::{InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Makes dead letters of the backlog's results that have waited longer than `giveUpAfter`, one page per
    /// call. The commit of that page triggers the next call.
    pub(super) fn give_up_expired(&mut self, now: Instant, index: ConnectorIndex) -> Result<(), BaseError> {
        let due = self.connectors.slots[index].backlog.next_sweep.unwrap_or(now);
        let swept = if due <= now { self.sweep_page(now, index) } else { Ok(()) };
        let next = self.connectors.slots[index].backlog.next_sweep.filter(|next| now < *next);
        self.connectors.read_again_at(next.unwrap_or(now + SWEEP_PAUSE));
        swept
    }

    fn sweep_page(&mut self, now: Instant, index: ConnectorIndex) -> Result<(), BaseError> {
        let address = self.connectors.slots[index].home().address.clone();
        let mut room = self.account.page_bytes();
        // An expired record takes no room in the outbox.
        while room > 0 && self.has_room_to_refill(0) {
            let slot = &mut self.connectors.slots[index];
            let first = slot.backlog.read_main_queue(&self.storage, &address, 1)?.pop();
            let Some(first) =
                first.filter(|it| it.envelope.as_ref().is_none_or(|it| slot.check_expired(now, it)))
            else {
                slot.backlog.next_sweep = Some(now + SWEEP_PAUSE);
                break;
            };
            room = room.saturating_sub(first.bytes + MOVED_BYTES);
            self.move_to_outbox(now, index, &address, first);
        }
        // Re-read the egress's condition: checking a result's age may have made it wait for the wall clock.
        self.connectors.read_condition(index);
        Ok(())
    }
}

impl ConnectorSlot {
    pub(super) fn check_expired(&mut self, now: Instant, waiting: &Envelope) -> bool {
        self.connector.as_mut().is_some_and(|connector| connector.check_expired(now, waiting))
    }
}

pub(super) fn reason() -> DeadLetterReason {
    DeadLetterReason::new(DeadLetterKind::Expired, "it waited longer than `giveUpAfter` (`give_up_after`)")
}

/// The interval between checks of a record that has not expired. It is short because the clock may jump.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);
