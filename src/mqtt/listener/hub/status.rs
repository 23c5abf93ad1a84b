//! Describes the declared sessions and the sites for `status`.

use std::sync::Arc;

use fogfun_core::admin::{DeclaredStatus, LeftOutSite, ListenerStatus, SitesStatus};

use super::Hub;
use super::site::{LastReport, SiteState};
use crate::listener::access::TopicAction;
use crate::listener::context::ListenerState;
use crate::listener::declarations::DeclaredSession;
use crate::listener::routing::dispatcher::Dispatcher;
use crate::listener::sessions::session::Session;
use crate::listener::sessions::table::SessionTable;

impl Hub {
    /// Adds the declared sessions, and the sessions of sites that lack a declaration.
    pub(crate) fn add_status(
        &self,
        status: &mut ListenerStatus,
        sessions: &SessionTable,
        dispatcher: &Dispatcher,
        state: &ListenerState,
    ) {
        if state.config.sessions.is_empty() && state.config.sites.is_none() {
            return;
        }
        let of_list = |declared: &Arc<DeclaredSession>| sessions.with_id(&declared.client_id);
        let listed = state.config.sessions.iter().filter_map(of_list).filter(|session| !session.is_site());
        let of_sites = sessions.iter().filter(|session| session.is_site());
        let describe = |session| self.declared_status(session, sessions, dispatcher, state);
        status.declared = listed.chain(of_sites).filter_map(describe).collect();
        status.undeclared =
            sessions.iter().filter(|it| is_undeclared_site(it)).map(Session::status).collect();
    }

    /// Returns the part of `status` that concerns all sites together, or `None` if the listener has no
    /// `sites`.
    pub(crate) fn sites_status(
        &self,
        sessions: &SessionTable,
        dispatcher: &Dispatcher,
        state: &ListenerState,
    ) -> Option<SitesStatus> {
        let pattern = state.config.sites.as_ref()?;
        let away_max_ms = u64::try_from(pattern.away_max.as_millis()).unwrap_or(u64::MAX);
        let site = |(user, why): (&String, &String)| LeftOutSite { user: user.clone(), why: why.clone() };
        // Keep reporting a topic's lost results until a declared session subscribes to it. Any other
        // subscriber may just be the operator, who is debugging the problem.
        let is_fixed = |topic: &str| dispatcher.is_collected(topic, sessions, state);
        let unfixed = state.lost_results.iter().filter(|lost| !is_fixed(&lost.topic));
        Some(SitesStatus {
            away_max_ms,
            left_out: self.left_out.iter().map(site).collect(),
            lost_results: unfixed.cloned().collect(),
            awaited_topic: dispatcher.missed.awaited_topic().map(str::to_owned),
            lacks_access_list: state.config.access_file.is_none(),
        })
    }

    fn declared_status(
        &self,
        session: &Session,
        sessions: &SessionTable,
        dispatcher: &Dispatcher,
        state: &ListenerState,
    ) -> Option<DeclaredStatus> {
        let declared = session.declared.as_ref()?;
        let faults = state.client_faults.get(&session.id)?;
        let room = state.queues_bytes_max().saturating_sub(sessions.usage().stored);
        let is_unreadable = |topic: &&String| !state.allows(session.identity(), TopicAction::Read, topic);
        let is_unwritable = |topic: &&String| !state.allows(session.identity(), TopicAction::Write, topic);
        let is_unrouted = |topic: &&String| !dispatcher.has_receiver(topic, sessions, state);
        let is_away = session.connection.is_none();
        let queued_bytes = session.queue.stored_bytes();

        let site = self.sites.get(&session.id);
        let last_report = site.map_or(&LastReport::None, SiteState::report);
        let (report, reported_ms) = match last_report {
            LastReport::Valid { report, received_at } => {
                (Some((**report).clone()), Some(received_at.as_millis()))
            }
            LastReport::None | LastReport::Invalid => (None, None),
        };

        Some(DeclaredStatus {
            id: declared.client_id.clone(),
            user: declared.user.clone(),
            is_site: declared.is_site,
            has_connected: session.has_connected,
            away_since_ms: is_away.then(|| session.absent_since.as_millis()),
            expires_ms: session.expires_at().map(|at| at.as_millis()),
            queued: session.queue.records(),
            queued_bytes,
            queued_bytes_max: declared
                .queue_bytes_max
                .unwrap_or(state.config.queue_bytes_max)
                .min(queued_bytes + room),
            dropped: session.dropped,
            lost_in_restore: session.lost_in_restore,
            unreadable: declared.topics.iter().filter(is_unreadable).cloned().collect(),
            unwritable: faults.forbidden_topic.as_ref().filter(is_unwritable).cloned(),
            unrouted: faults.unrouted_topic.as_ref().filter(is_unrouted).cloned(),
            refusal: if is_away { faults.refusal.clone() } else { None },
            rival: site.and_then(SiteState::second_board).cloned(),
            report,
            has_invalid_report: matches!(last_report, LastReport::Invalid),
            reported_ms,
        })
    }
}

/// Whether the session seems to belong to a site, but is not declared: the hub could not add the site, or the
/// site renamed an ingress or egress. A site's client id has the form `user-namespace-name`.
fn is_undeclared_site(session: &Session) -> bool {
    let is_in_use = session.connection.is_some() || session.queue.records() > 0;
    let rest = || session.id.strip_prefix(session.user.as_deref()?)?.strip_prefix('-');
    session.is_persistent
        && session.declared.is_none()
        && is_in_use
        && rest().is_some_and(|it| it.contains('-'))
}
