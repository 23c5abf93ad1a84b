//! Decides whether a connection may have a declared session, and prepares a site's session for it.
//!
//! | situation | rule |
//! |---|---|
//! | another user has the client id | it is refused, and the session's own client stays connected |
//! | the listener's storage is damaged | it is refused, since a clean session would void its QoS handshakes |
//! | the site's session has found no room | it is refused, and the log says why |
//! | a renamed site or a copy ends its old session | it gets a clean one with an assigned id instead |
//! | an earlier run of the site gets its session back | `status` reports that the site has a second board |

use fogfun_core::admin::AlarmKind;
use smol_str::SmolStr;

use super::Hub;
use super::runs::RunRelation;
use crate::codec::cursor::code;
use crate::listener::config::ListenerConfig;
use crate::listener::context::{ListenerContext, quoted_excerpt};
use crate::listener::sessions::session::Session;
use crate::listener::sessions::table::SessionTable;
use crate::listener::wire::handshakes::CompletedConnect;

impl Hub {
    /// Returns the reason code with which to refuse a connection, if any. It may also clear the client id of
    /// an accepted connection, which then gets an assigned id.
    pub(crate) fn check_arrival(
        &self,
        arrival: &mut CompletedConnect,
        sessions: &SessionTable,
        context: &mut ListenerContext<'_>,
    ) -> Option<u8> {
        if is_site_without_access_list(arrival, &context.state.config) {
            let client_id = &arrival.connect.client_id;
            let client = quoted_excerpt(client_id);
            let text =
                format!("the client {client} of a site is refused, because the hub has no `accessFile`");
            context.event(AlarmKind::AccessListMissing, &text);
            return Some(code::NOT_AUTHORIZED);
        }
        if would_end_other_site(arrival, sessions, &context.state.config) {
            arrival.connect.client_id = SmolStr::default();
        }
        self.refusal_of(arrival, sessions, context)
    }

    /// Notes a site's new connection, and logs if it shows that two boards act as this site. Unless the same
    /// process had the last connection, saves hashes of the unfinished QoS 2 records, so that their repeats
    /// are still recognised.
    pub(crate) fn on_admitted(
        &mut self,
        session: &mut Session,
        arrival: &CompletedConnect,
        context: &mut ListenerContext<'_>,
    ) {
        let Some(site) = self.sites.get_mut(&session.id) else { return };
        let address = arrival.peer.ip();
        match site.on_connected(context.now, arrival.connect.run_id, address) {
            RunRelation::Continues => return,
            RunRelation::Unknown => {}
            RunRelation::ReturnsAfter(other) => {
                let name = session.name();
                let text = format!("a second board at {other} has used the session of {name} at {address}");
                context.worker.event(AlarmKind::SiteRunsTwice, &text);
            }
        }
        session.unreleased.keep_fingerprints(context);
    }

    /// Returns the reason code for a connection that must not have the declared session of its client id.
    fn refusal_of(
        &self,
        arrival: &CompletedConnect,
        sessions: &SessionTable,
        context: &mut ListenerContext<'_>,
    ) -> Option<u8> {
        let client_id = &arrival.connect.client_id;
        let user = arrival.connect.login.as_ref().map(|login| login.user.as_str());
        let existing = sessions.with_id(client_id).and_then(|session| session.declared.clone());
        let declared = existing.clone().or_else(|| context.state.config.declared(client_id, user))?;
        let refused = |why: &str| {
            format!(
                "the client {} at {} is refused, because {why}",
                quoted_excerpt(client_id),
                arrival.peer.ip()
            )
        };

        if user != declared.user.as_deref() {
            let name = |user: Option<&str>| user.map_or_else(|| "none".to_owned(), quoted_excerpt);
            let text = refused(&format!(
                "its session is declared for another user ({}), not for the one that it logged in as ({})",
                name(declared.user.as_deref()),
                name(user)
            ));
            context.note_refused_login(client_id, text);
            return Some(code::NOT_AUTHORIZED);
        }

        if context.state.is_damaged {
            let text = refused("the storage that holds its declared session is damaged");
            context.event(AlarmKind::ListenerUnread, &text);
            return Some(code::UNAVAILABLE);
        }

        if existing.is_none() {
            let why = self.left_out.get(user?).map_or("its site has no session", String::as_str);
            context.worker.event(AlarmKind::SiteLeftOut, &refused(why));
            return Some(code::QUOTA_EXCEEDED);
        }
        None
    }
}

/// Whether the user is a site that could read and write the topics of all others.
fn is_site_without_access_list(arrival: &CompletedConnect, config: &ListenerConfig) -> bool {
    let Some((login, sites)) = arrival.connect.login.as_ref().zip(config.sites.as_ref()) else {
        return false;
    };
    config.access_file.is_none() && sites.includes(&login.user)
}

/// Whether this connection only wants to discard a session that belongs to another or a removed site, as a
/// renamed site or a copied SD card does. It gets a throwaway session, since after a refusal it would retry
/// for a day.
fn would_end_other_site(
    arrival: &CompletedConnect,
    sessions: &SessionTable,
    config: &ListenerConfig,
) -> bool {
    let connect = &arrival.connect;
    let Some(login) = &connect.login else { return false };
    let is_site = config.sites.as_ref().is_some_and(|pattern| pattern.includes(&login.user));
    let is_of_other = |session: &Session| {
        let may_be_former = session.removed_at.is_some() || is_site && session.is_site();
        may_be_former && session.user.as_deref() != Some(login.user.as_str())
    };
    connect.is_clean_start
        && connect.expiry_s == 0
        && sessions.with_id(&connect.client_id).is_some_and(is_of_other)
}
