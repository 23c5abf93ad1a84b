//! Explains to the operator why the client started over with a new broker session (a new *incarnation*).
//!
//! `session-lost` means that the broker lost the session, and that records may be lost or repeated because of
//! it. Every other new incarnation is logged as `session-renewed`.

use fogfun_core::admin::AlarmKind;

use super::identity::Cause;
use super::*;

impl Session {
    /// Logs why a new broker session began, and what may be lost or repeated. `unfinished` is the number of
    /// outgoing records that are sent a second time.
    pub(super) fn log_renewal(&mut self, cause: Cause, unfinished: usize) {
        let is_ingress = !self.config.subscriptions().is_empty();
        let what = match cause {
            Cause::Forgotten => "the broker no longer has the session",
            Cause::Reconfigured if is_ingress => "started a new session because module.yaml changed",
            Cause::Reconfigured => {
                "started a new session because module.yaml changed or results were dropped"
            }
            Cause::Outdated => "started a new session because the node continues from an older state",
        };
        let resent = format!("unconfirmed records ({unfinished}) are resent and may arrive twice");
        let effect = match (cause, is_ingress, unfinished) {
            (Cause::Outdated, true, _) => "queued records are kept, but some may count twice",
            (Cause::Reconfigured, true, _) => {
                "any records that were queued for the old session are lost, unless it is a declared session \
                 at a hub"
            }
            (_, true, _) => "any records that were queued for the old session are lost",
            (_, false, 0) => "no record was in flight",
            (_, false, _) => &resent,
        };
        let effect = if is_ingress && unfinished > 0 { &format!("{effect}; {resent}") } else { effect };
        if matches!(cause, Cause::Forgotten) && (is_ingress || unfinished > 0) {
            let advice = "Check `sessionExpiry` and the broker's persistence";
            self.wire.error(AlarmKind::SessionLost, format!("{what}; {effect}. {advice}"));
        } else {
            self.wire.event(AlarmKind::SessionRenewed, format!("{what}; {effect}"));
        }
    }
}
