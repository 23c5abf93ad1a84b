//! The runs of a site that have had its session. A *run* lasts from a start of the site to its end.
//!
//! A restart, a new card and a takeover each begin a run, and the one before never returns. So a run that
//! does return proves a second board, even if both have one address and were never connected together.

use std::net::IpAddr;

use crate::listener::wire::connect::RunId;

/// The newest comes last.
#[derive(Default)]
pub(super) struct Runs(Vec<(Option<RunId>, IpAddr)>);

/// How a run relates to those that have had the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Succession {
    /// The run has had the last connection.
    Continues,
    /// The run is new, or this or the last connection has no run id.
    Unknown,
    /// The run has had the session before another one, which was at this address.
    ReturnsAfter(IpAddr),
}

impl Runs {
    pub(super) fn on_connected(&mut self, run_id: Option<RunId>, address: IpAddr) -> Succession {
        let succession = run_id.map_or(Succession::Unknown, |run_id| self.succession_of(run_id));
        self.0.retain(|(known, _)| *known != run_id);
        if self.0.len() == RUNS_MAX {
            self.0.remove(0);
        }
        self.0.push((run_id, address));
        succession
    }

    fn succession_of(&self, run_id: RunId) -> Succession {
        let Some(at) = self.0.iter().position(|(known, _)| *known == Some(run_id)) else {
            return Succession::Unknown;
        };
        let later = &self.0[at + 1..];
        // A connection without an id may be the site's own check of a former address.
        match later.iter().rfind(|(other, _)| other.is_some()) {
            Some(&(_, address)) => Succession::ReturnsAfter(address),
            None if later.is_empty() => Succession::Continues,
            None => Succession::Unknown,
        }
    }
}

/// The most runs that are remembered, in 320 bytes per session (chosen: a clone under test is restarted a few
/// times).
const RUNS_MAX: usize = 8;
