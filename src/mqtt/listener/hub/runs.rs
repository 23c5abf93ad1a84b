//! Remembers which runs of a site have used its session. A *run* is one process lifetime, with a random id.
//!
//! A restart, a new SD card and a failover each begin a new run, and the previous run never connects again.
//! So an earlier run that does reconnect proves that there is a second board, even if both have the same
//! address and were never connected at the same time.

use std::net::IpAddr;

use crate::listener::wire::connect::RunId;

/// The run id and IP address of each recent process that connected as this site, oldest first.
#[derive(Default)]
pub(super) struct SiteRuns(Vec<(Option<RunId>, IpAddr)>);

/// How a connecting process of a site (a run) relates to the earlier ones that used the site's session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RunRelation {
    /// This process of the site also made the previous connection.
    Continues,
    /// The process has not connected before, or this or the previous connection sent no run id.
    Unknown,
    /// The process connected before, but another one has used the session since, so two boards act as this
    /// site. Holds the other process's address.
    ReturnsAfter(IpAddr),
}

impl SiteRuns {
    pub(super) fn on_connected(&mut self, run_id: Option<RunId>, address: IpAddr) -> RunRelation {
        let succession = run_id.map_or(RunRelation::Unknown, |run_id| self.succession_of(run_id));
        self.0.retain(|(known, _)| *known != run_id);
        if self.0.len() == RUNS_MAX {
            self.0.remove(0);
        }
        self.0.push((run_id, address));
        succession
    }

    fn succession_of(&self, run_id: RunId) -> RunRelation {
        let Some(at) = self.0.iter().position(|(known, _)| *known == Some(run_id)) else {
            return RunRelation::Unknown;
        };
        let later = &self.0[at + 1..];
        // Only a later connection with a run id proves a second board. One without may come from the site
        // itself, when it checks its session at a former address of this hub.
        match later.iter().rfind(|(other, _)| other.is_some()) {
            Some(&(_, address)) => RunRelation::ReturnsAfter(address),
            None if later.is_empty() => RunRelation::Continues,
            None => RunRelation::Unknown,
        }
    }
}

/// How many recent processes of a site are remembered, in 320 bytes per session (chosen: a cloned board under
/// test is restarted a few times).
const RUNS_MAX: usize = 8;
