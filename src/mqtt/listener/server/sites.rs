//! Keeps the sessions of the sites in step with the file of users, and takes the sites' reports.
//!
//! A site's sessions are [declared](super::declared) ones. While the file lacks its user, the site is
//! *removed*: its sessions still collect records, and end after `sessionExpiry`.
//!
//! | schedule | rule |
//! |---|---|
//! | a new user logs in before the file has settled | the shell has named the users before it admits one |
//! | a login finds the file half written | only a settled file removes a site |
//! | the node restarts while a site is removed | the time of the removal is stored |
//! | a board with an older file takes over | the newer sites are removed there, until it gets the file |
//! | the module changes from a list to the pattern | equal client ids and users keep their sessions |
//! | the file has more sites than fit | those with sessions keep them, and the others are refused |
//! | two users get one client id | the first keeps it, also after a restart |
//! | a renamed site or a copy ends its old session | it gets a clean one with an assigned id instead |

use std::collections::BTreeSet;
use std::sync::Arc;

use fogfun_core::admin::{AlarmKind, LeftOutSite, SiteReport, SitesStatus};

use super::Server;
use crate::codec::REPORT_TOPIC;
use crate::listener::config::ListenerConfig;
use crate::listener::connection::Arrival;
use crate::listener::context::{Common, ListenerContext, quoted};
use crate::listener::pattern::SitePattern;
use crate::listener::record::Record;
use crate::listener::session::{SESSION_BYTES, Session};

impl Server {
    /// Removes the sites whose users are not among these, and adds the new ones.
    pub(in crate::listener) fn follow_users(
        &mut self,
        users: &BTreeSet<String>,
        context: &mut ListenerContext<'_>,
    ) {
        let has_vanished = |session: &&Session| {
            session.is_site() && session.user.as_ref().is_some_and(|user| !users.contains(user))
        };
        let vanished = self.sessions.iter().filter(has_vanished);
        for session_number in vanished.map(|session| session.session_number).collect::<Vec<_>>() {
            if let Some(session) = self.sessions.touch(session_number) {
                session.on_user_removed(context);
            }
        }
        self.left_out.clear();
        self.add_sites(users, context);
    }

    /// Gives each site among these users the sessions that it lacks.
    pub(super) fn add_sites(&mut self, users: &BTreeSet<String>, context: &mut ListenerContext<'_>) {
        let config = Arc::clone(&context.common.config);
        let Some(pattern) = &config.sites else { return };
        if context.common.is_damaged {
            return;
        }
        for user in users.iter().filter(|user| pattern.includes(user)) {
            match self.add_site(pattern, user, context) {
                Ok(()) => self.left_out.remove(user),
                Err(why) => self.left_out.insert(user.clone(), why),
            };
        }
    }

    /// Whether one site asks to end the session of another, as a renamed site or a copied card does. A
    /// refusal would make it try again for a day.
    pub(super) fn would_end_other_site(&self, arrival: &Arrival, config: &ListenerConfig) -> bool {
        let connect = &arrival.connect;
        let Some(login) = &connect.login else { return false };
        let is_site = config.sites.as_ref().is_some_and(|pattern| pattern.includes(&login.user));
        let is_of_other = |session: &Session| {
            let may_be_former = session.removed_at.is_some() || is_site && session.is_site();
            may_be_former && session.user.as_deref() != Some(login.user.as_str())
        };
        connect.is_clean_start
            && connect.expiry_s == 0
            && self.sessions.with_id(&connect.client_id).is_some_and(is_of_other)
    }

    /// Returns false unless the record is a site's report, which then goes no further.
    pub(super) fn take_report(
        &self,
        session_number: u64,
        record: &Record,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        if context.common.config.sites.is_none() {
            return false;
        }
        let parts = record.parts();
        let Some(session) = self.sessions.get(session_number) else { return false };
        if parts.topic != REPORT_TOPIC || !session.is_site() {
            return false;
        }
        let Some(notes) = context.common.notes.get_mut(&session.id) else { return false };
        notes.report = SiteReport::decode(parts.payload).map(|report| (Box::new(report), context.now));
        notes.has_invalid_report = notes.report.is_none();
        if notes.has_invalid_report {
            let text = format!("dropped a record: {} has sent {}", session.name(), SiteReport::INVALID);
            context.event(AlarmKind::TopicRefused, &text);
            context.common.status.dropped += 1;
        }
        true
    }

    pub(in crate::listener) fn sites_status(&self, common: &Common) -> Option<SitesStatus> {
        let pattern = common.config.sites.as_ref()?;
        let away_max_ms = u64::try_from(pattern.away_max.as_millis()).unwrap_or(u64::MAX);
        let site = |(user, why): (&String, &String)| LeftOutSite { user: user.clone(), why: why.clone() };
        // A passing subscriber mends nothing. It may be the operator, who looks for the fault.
        let is_mended = |topic: &str| self.dispatcher.is_collected(topic, &self.sessions, common);
        let unmended = common.lost_results.iter().filter(|lost| !is_mended(&lost.topic));
        Some(SitesStatus {
            away_max_ms,
            left_out: self.left_out.iter().map(site).collect(),
            lost_results: unmended.cloned().collect(),
            awaited_topic: self.dispatcher.missed.awaited_topic().map(str::to_owned),
            lacks_access_list: common.config.access_file.is_none(),
        })
    }

    /// The error says why the site lacks a session, and what to do.
    fn add_site(
        &mut self,
        pattern: &SitePattern,
        user: &str,
        context: &mut ListenerContext<'_>,
    ) -> Result<(), String> {
        for declared in pattern.sessions_of(user)? {
            match self.sessions.with_id(&declared.client_id) {
                Some(session) if session.declared.is_some() && session.user != declared.user => {
                    let id = quoted(&declared.client_id);
                    return Err(format!("another user has the client id {id}, so choose another name"));
                }
                Some(session) if session.declared.is_some() => {
                    if session.removed_at.is_some()
                        && let Some(session) = self.sessions.touch(session.session_number)
                    {
                        session.on_user_returned(context);
                    }
                }
                Some(_) => self.declare(Arc::new(declared), &[], context),
                None => {
                    self.make_room_for_site(context)?;
                    self.declare(Arc::new(declared), &[], context);
                }
            }
        }
        Ok(())
    }

    fn make_room_for_site(&mut self, context: &mut ListenerContext<'_>) -> Result<(), String> {
        let sessions_max = context.common.config.persistent_sessions_max();
        if self.sessions.persistent() >= sessions_max && !self.evict_abandoned(context) {
            return Err(format!(
                "the listener has room for {sessions_max} sessions, so raise `connectionsMax`"
            ));
        }
        if !self.make_room(SESSION_BYTES, context) {
            return Err("the listener's memory is full, so raise `memory_bytes` in the board file".to_owned());
        }
        Ok(())
    }
}
