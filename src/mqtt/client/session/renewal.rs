//! Explains to the operator why the client started over with a new broker session (a new *incarnation*).
//!
//! `session-lost` means that the broker lost the session, and that records may be lost or repeated because of
//! it. Every other new incarnation is logged as `session-renewed`.

use fogfun_core::admin::{AlarmKind, LostSession};

use super::identity::NewSessionCause;
use super::*;
use crate::config::{PayloadFormat, RetainedPolicy, Subscription};

/// Tracks the period in which records may be missing because the broker lost the session.
#[derive(Debug, Default)]
pub(super) struct LossPeriod {
    /// When the broker last sent anything within the session.
    heard_at: Option<Instant>,
    last: Option<LostSession>,
}

impl LossPeriod {
    pub(super) fn on_heard(&mut self, now: Instant) {
        self.heard_at = Some(now);
    }

    pub(super) fn last(&self) -> Option<LostSession> {
        self.last
    }

    /// Begins a period of loss, or extends the one that `status` still reports.
    fn on_lost(&mut self, now: Instant) {
        let until_ms = now.as_millis();
        let from_ms = match self.last {
            Some(last) if last.is_recent(until_ms) => last.from_ms,
            _ => self.heard_at.map(|at| at.as_millis()),
        };
        self.last = Some(LostSession { from_ms, until_ms });
    }
}

/// Whether functions rely on the broker to queue the records of this subscription. A shared session also
/// subscribes to Home Assistant's status, which reaches no function.
fn relies_on_queue(subscription: &Subscription) -> bool {
    let Subscription { pattern, qos, retained, format, targets, .. } = subscription;
    let is_of_home_assistant = targets.is_empty()
        && matches!((retained, format), (RetainedPolicy::Ignored, PayloadFormat::Raw))
        && pattern.text.ends_with("/status");
    *qos > Qos::AtMostOnce && !is_of_home_assistant
}

impl Session {
    /// Reports why a new broker session began, and what may be lost or repeated. `unfinished` is the number
    /// of outgoing records that are sent a second time.
    pub(super) fn report_renewal(&mut self, now: Instant, cause: NewSessionCause, unfinished: usize) {
        if matches!(cause, NewSessionCause::Forgotten)
            && self.config.subscriptions().iter().any(relies_on_queue)
        {
            self.losses.on_lost(now);
        }

        let is_ingress = !self.config.subscriptions().is_empty();
        let what = match cause {
            NewSessionCause::Forgotten => "the broker no longer has the session",
            NewSessionCause::Reconfigured if is_ingress => {
                "started a new session because module.yaml changed"
            }
            NewSessionCause::Reconfigured => {
                "started a new session because module.yaml changed or results were dropped"
            }
            NewSessionCause::Outdated => {
                "started a new session because the node continues from an older state"
            }
        };

        let resent = format!("unconfirmed records ({unfinished}) are resent and may arrive twice");
        let effect = match (cause, is_ingress, unfinished) {
            (NewSessionCause::Outdated, true, _) => "queued records are kept, but some may count twice",
            (NewSessionCause::Reconfigured, true, _) => {
                "any records that were queued for the old session are lost, unless it is a declared session \
                 at a hub"
            }
            (_, true, _) => "any records that were queued for the old session are lost",
            (_, false, 0) => "no record was in flight",
            (_, false, _) => &resent,
        };
        let effect = if is_ingress && unfinished > 0 { &format!("{effect}; {resent}") } else { effect };

        if matches!(cause, NewSessionCause::Forgotten) && (is_ingress || unfinished > 0) {
            let advice = "Check `sessionExpiry` and the broker's persistence";
            self.wire.error(AlarmKind::SessionLost, format!("{what}; {effect}. {advice}"));
        } else {
            self.wire.event(AlarmKind::SessionRenewed, format!("{what}; {effect}"));
        }
    }
}
