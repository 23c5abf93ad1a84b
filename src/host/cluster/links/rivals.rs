//! The startup check whether another board is already running with this board's state.
//!
//! The data directory may be a clone of another board's, or restored from a snapshot of a live cluster.
//! Brokers would take both for one node and split the records between them, and a duplicated member would
//! vote twice. So the board that starts later stays out.
//!
//! The check needs only greetings: a board that is checking says so, and gets no link yet.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::{Contact, Links, Origin, Stage};
use crate::host::cluster::greeting::Greeting;

/// The state of the check.
pub(super) struct RivalCheck {
    /// The identity at the brokers of a state that this board brings into a cluster.
    brings: Option<u64>,
    rival: Option<String>,
    /// A clone is checking too, and should yield. It may have missed this board, so ask it again until then.
    undecided_until: Option<Instant>,
}

impl Links {
    /// Returns the reason if this board must not run with its state. `brings` is its identity at the brokers
    /// if it has run alone so far. Blocks until all peers have been tried, or for `wait_max`.
    pub fn check_rivals(&mut self, brings: Option<u64>, wait_max: Duration) -> Option<String> {
        let until = Instant::now() + wait_max;
        self.own.checks = true;
        self.rival_check = Some(RivalCheck { brings, rival: None, undecided_until: None });
        loop {
            let now = Instant::now();
            let until = self.rival_check.as_ref()?.undecided_until.unwrap_or(until);
            if until <= now || self.is_checked() {
                break;
            }
            self.turn(Some(until - now));
        }
        self.own.checks = false;
        let now = Instant::now();
        self.peers.iter_mut().for_each(|peer| peer.reset_backoff(now));
        self.rival_check.take()?.rival
    }

    fn is_checked(&self) -> bool {
        let is_asked = |contact: &Contact| {
            matches!((contact.stage, contact.origin), (Stage::Greeting(_), Origin::Dialled(_)))
        };
        let Some(RivalCheck { rival, undecided_until, .. }) = &self.rival_check else { return true };
        rival.is_some()
            || undecided_until.is_none()
                && self.peers.iter().all(|peer| peer.was_tried())
                && !self.connections.values().any(is_asked)
    }

    /// Handles a greeting while either side is checking. Returns false if neither is, so a link may open.
    pub(super) fn on_rival_check(&mut self, at: SocketAddr, other: &Greeting) -> bool {
        let is_twin = other.board == self.own.board && other.start != self.own.start;
        let name = self.peers.iter().find(|peer| peer.addresses.contains(&at));
        let name = name.map_or_else(|| at.to_string(), |peer| peer.short_name());
        let Some(rival_check) = &mut self.rival_check else { return other.checks };
        if is_twin && (!other.checks || self.own.start < other.start) {
            rival_check.rival = Some(format!("{name} is running with a copy of this data directory"));
        } else if is_twin {
            let now = Instant::now();
            rival_check.undecided_until = Some(now + DECISION_TIME);
            self.peers.iter_mut().for_each(|peer| peer.reset_backoff(now));
        } else if rival_check.brings.is_some_and(|cluster| cluster == other.cluster) {
            rival_check.rival =
                Some(format!("{name} is still running with the state from which this one was copied"));
        }
        true
    }
}

/// Time for a clone to decide. It yields immediately, or shows in its next greeting that it is running.
const DECISION_TIME: Duration = Duration::from_millis(250);
