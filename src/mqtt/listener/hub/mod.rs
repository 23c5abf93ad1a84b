//! The hub: what the listener does for *sites*, which are other nodes that connect to it as clients, and for
//! the other clients whose sessions module.yaml declares.
//!
//! To the rest of the listener, a site has an ordinary persistent session that never expires. The server
//! calls the hub wherever such a session needs more:
//!
//! | file | the server calls it when | it decides |
//! |---|---|---|
//! | [`users`] | the node starts, or the file of users changes | which declared sessions exist |
//! | [`connect`] | a client connects | whether the client may have a declared session |
//! | [`probe`] | a client connects while its site is connected | which of two boards is the site |
//! | [`publish`] | a client publishes | whether the record is a report, or would reach nothing |
//! | [`operator`] | the operator drops a queue, or accepts a loss | which sessions that concerns |
//! | [`status`] | the operator asks for `status` | what is wrong with each declared session |
//!
//! [`Hub`] has what the listener knows of a site only in memory. What must survive a restart is stored with
//! the site's [`Session`]: its declaration, the time of its removal, and the fingerprints of its records.
//!
//! Invariant: `sites` has an entry for each session of a site, and the context has [`ClientFaults`] for
//! each declared session.
//!
//! The hub neither creates nor ends a session. It asks the server for that, through [`users::SessionOwner`].

mod connect;
pub(super) mod operator;
pub(super) mod probe;
mod publish;
mod runs;
mod site;
mod status;
pub(super) mod users;

use std::collections::BTreeMap;

use fogfun_core::admin::AlarmKind;
use smol_str::SmolStr;

pub(super) use self::publish::note_unrouted;
use self::site::SiteState;
use super::client_faults::ClientFaults;
use super::context::ListenerContext;
use super::sessions::session::Session;

#[derive(Default)]
pub(super) struct Hub {
    /// What the hub knows of each site's session, by client id.
    sites: BTreeMap<SmolStr, SiteState>,
    /// The users who are sites but lack a session, each with the reason.
    left_out: BTreeMap<String, String>,
    /// How many queued records a restore has discarded, by client id. Kept here until the session is declared
    /// again.
    lost_in_restore: BTreeMap<String, u64>,
}

impl Hub {
    /// Notes that a restore discarded the declared session of this client id, with `records` queued records.
    pub(super) fn recover_loss(&mut self, client_id: String, records: u64) {
        self.lost_in_restore.insert(client_id, records);
    }

    /// Begins to track a session that has just been declared. The caller stores the session afterwards.
    pub(super) fn on_declared(&mut self, session: &mut Session, context: &mut ListenerContext<'_>) {
        session.lost_in_restore += self.lost_in_restore.remove(session.id.as_str()).unwrap_or(0);
        context.state.client_faults.insert(session.id.clone(), ClientFaults::default());
        if session.is_site() {
            self.sites.insert(session.id.clone(), SiteState::default());
        }
    }

    pub(super) fn on_ended(&mut self, session: &Session, context: &mut ListenerContext<'_>) {
        context.state.client_faults.remove(&session.id);
        self.sites.remove(&session.id);
    }
}

/// Raises the alarm `site-removed` with this text if the expired session is a site's and still had queued
/// records.
pub(super) fn on_expired(session: &Session, text: &str, context: &mut ListenerContext<'_>) {
    if session.is_site() && session.queue.records() > 0 {
        context.event(AlarmKind::SiteRemoved, text);
    }
}
