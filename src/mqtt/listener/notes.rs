//! What the listener has noticed about the client of a declared session. It is only in memory, for `status`.

use std::net::IpAddr;

use embassy_time::Instant;
use fogfun_core::admin::{RivalStatus, SiteReport};

use super::runs::Runs;

#[derive(Default)]
pub(super) struct Notes {
    /// The last refused login since the session last had a connection.
    pub(super) refusal: Option<String>,
    /// The last topic that the access list has forbidden, since the client has connected.
    pub(super) forbidden_topic: Option<String>,
    /// The last topic for which no ingress and no subscriber was there, since the client has connected.
    pub(super) unrouted_topic: Option<String>,
    /// The newest report of the present or last connection, and when it came.
    pub(super) report: Option<(Box<SiteReport>, Instant)>,
    /// Whether the newest report could not be read, so that there is none.
    pub(super) has_invalid_report: bool,
    pub(super) rival: Option<RivalStatus>,
    pub(super) runs: Runs,
}

impl Notes {
    /// The client may have been updated, and has its faults anew if they remain. A site reports again.
    pub(super) fn on_connected(&mut self, now: Instant, address: IpAddr) {
        *self = Self { rival: self.rival.take(), runs: std::mem::take(&mut self.runs), ..Self::default() };
        // Behind one address, the rival cannot be told from the holder.
        if let Some(rival) = &mut self.rival
            && rival.persists(now.as_millis())
            && rival.address == address.to_string()
            && rival.address != rival.holder_address
        {
            rival.taken_ms = Some(now.as_millis());
        }
    }

    /// Notes that a client at `address` was refused, because that at `holder` is alive.
    pub(super) fn on_rival(&mut self, now: Instant, address: IpAddr, holder: IpAddr) {
        let now_ms = now.as_millis();
        let earlier = self.rival.as_ref().filter(|rival| !rival.has_left(now_ms));
        self.rival = Some(RivalStatus {
            address: address.to_string(),
            holder_address: holder.to_string(),
            first_refused_ms: earlier.map_or(now_ms, |rival| rival.first_refused_ms),
            last_refused_ms: now_ms,
            taken_ms: self.rival.as_ref().and_then(|rival| rival.taken_ms),
        });
    }

    /// Notes that a client at `address` has got the session, although that at `holder` was alive.
    pub(super) fn on_taken(&mut self, now: Instant, address: IpAddr, holder: IpAddr) {
        self.on_rival(now, address, holder);
        if let Some(rival) = &mut self.rival {
            rival.taken_ms = Some(now.as_millis());
        }
    }
}
