//! Backpressure: a full memory account, log or dead-letter group closes the intake of all connectors.

use embassy_time::{Duration, Instant};

use crate::admin::judgement::intake::CLOSED_TOLD_AFTER_MS;

/// Whether the intake is closed, and since when.
#[derive(Default, Debug)]
pub(super) struct IntakeGate {
    closed_since: Option<Instant>,
    /// When to log the closure. A short one is not logged: storage or functions are only slightly behind.
    log_at: Option<Instant>,
}

pub(super) enum IntakeChange {
    Closed,
    /// The intake has been closed for long enough to be logged. Reported once per closure.
    StaysClosed,
    Opened,
}

impl IntakeGate {
    /// Closes the intake if the worker is full, and otherwise opens it.
    #[inline]
    pub(super) fn update(&mut self, now: Instant, is_full: bool) -> Option<IntakeChange> {
        match (self.closed_since, is_full) {
            (None, false) => None,
            (None, true) => {
                let log_at = Some(now + Duration::from_millis(CLOSED_TOLD_AFTER_MS));
                *self = Self { closed_since: Some(now), log_at };
                Some(IntakeChange::Closed)
            }
            (Some(_), true) => self.log_at.take_if(|at| *at <= now).map(|_| IntakeChange::StaysClosed),
            (Some(_), false) => {
                *self = Self::default();
                Some(IntakeChange::Opened)
            }
        }
    }

    pub(super) fn closed_since(&self) -> Option<Instant> {
        self.closed_since
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.log_at
    }
}
