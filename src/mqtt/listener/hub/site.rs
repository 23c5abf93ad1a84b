//! What the hub knows of one session of a site: its last status report, and signs that two boards use it.

use std::net::IpAddr;

use embassy_time::Instant;
use fogfun_core::admin::{RivalStatus, SiteReport};

use super::runs::{RunRelation, SiteRuns};
use crate::listener::wire::connect::RunId;

#[derive(Default)]
pub(super) struct SiteState {
    report: LastReport,
    second_board: Option<RivalStatus>,
    runs: SiteRuns,
}

/// The newest report of the site's present or last connection.
#[derive(Default)]
pub(super) enum LastReport {
    #[default]
    None,
    Invalid,
    Valid {
        report: Box<SiteReport>,
        received_at: Instant,
    },
}

impl SiteState {
    /// Notes a new connection and forgets the site's last report, since it sends a new one. Returns whether
    /// the connection comes from the same process as before, a new one, or an earlier one.
    pub(super) fn on_connected(
        &mut self,
        now: Instant,
        run_id: Option<RunId>,
        address: IpAddr,
    ) -> RunRelation {
        self.report = LastReport::None;
        let succession = self.runs.on_connected(run_id, address);
        if let RunRelation::ReturnsAfter(other) = succession {
            self.on_taken(now, other, address);
        }
        // Note a takeover if a second board that claims this site, and was refused earlier, has now
        // connected. That cannot be detected if both boards have the same address.
        if let Some(second) = &mut self.second_board
            && second.persists(now.as_millis())
            && second.address == address.to_string()
            && second.address != second.holder_address
        {
            second.taken_ms = Some(now.as_millis());
        }
        succession
    }

    /// Decodes and keeps a site's status report. Returns whether it is valid.
    pub(super) fn on_report(&mut self, now: Instant, payload: &[u8]) -> bool {
        self.report = match SiteReport::decode(payload) {
            Some(report) => LastReport::Valid { report: Box::new(report), received_at: now },
            None => LastReport::Invalid,
        };
        matches!(self.report, LastReport::Valid { .. })
    }

    /// Notes that a client at `address` was refused, because the client at `holder` is alive.
    pub(super) fn on_second_board(&mut self, now: Instant, address: IpAddr, holder: IpAddr) {
        let now_ms = now.as_millis();
        let earlier = self.second_board.as_ref().filter(|second| !second.has_left(now_ms));
        self.second_board = Some(RivalStatus {
            address: address.to_string(),
            holder_address: holder.to_string(),
            first_refused_ms: earlier.map_or(now_ms, |second| second.first_refused_ms),
            last_refused_ms: now_ms,
            taken_ms: self.second_board.as_ref().and_then(|second| second.taken_ms),
        });
    }

    /// Notes that a client at `address` took over the session, although the client at `holder` was alive.
    pub(super) fn on_taken(&mut self, now: Instant, address: IpAddr, holder: IpAddr) {
        self.on_second_board(now, address, holder);
        if let Some(second) = &mut self.second_board {
            second.taken_ms = Some(now.as_millis());
        }
    }

    pub(super) fn report(&self) -> &LastReport {
        &self.report
    }

    pub(super) fn second_board(&self) -> Option<&RivalStatus> {
        self.second_board.as_ref()
    }
}
