//! Keeps the sessions of the sites in step with the file of users, and the other declared sessions
//! with module.yaml.
//!
//! A site's sessions are declared ones. While `usersFile` lacks its user, the site is *removed*: its sessions
//! still collect records, and end after `sessionExpiry`.
//!
//! | situation | rule |
//! |---|---|
//! | a new user logs in before the file has settled | the I/O layer sends the user list first |
//! | a login finds the file half written | only a settled file removes a site |
//! | the node restarts while a site is removed | the time of the removal is stored |
//! | a board with an older file takes over | the newer sites are removed there, until it gets the file |
//! | the module changes from a list to the pattern | equal client ids and users keep their sessions |
//! | the file has more sites than fit | those with sessions keep them, and the others are refused |
//! | two users get one client id | the first keeps it, also after a restart |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use embassy_time::Instant;

use super::Hub;
use crate::listener::config::ListenerConfig;
use crate::listener::context::{ListenerContext, quoted_excerpt};
use crate::listener::declarations::{DeclaredSession, SiteUsersDeclaration};
use crate::listener::sessions::session::Session;
use crate::listener::sessions::table::SessionTable;
use crate::listener::storage_format::StoredSession;

/// What the hub needs from the server, which creates and ends all sessions.
pub(crate) trait SessionOwner {
    fn hub(&mut self) -> &mut Hub;

    fn sessions(&mut self) -> &mut SessionTable;

    /// Makes the session with this client id a declared one, or creates it.
    fn declare(
        &mut self,
        declared: Arc<DeclaredSession>,
        former_topics: &[String],
        context: &mut ListenerContext<'_>,
    );

    /// Makes room for one more session. The error says why there is none, and what to do.
    fn make_room_to_declare(&mut self, context: &mut ListenerContext<'_>) -> Result<(), String>;
}

/// The stored sessions, by client id, that module.yaml declared before the restart and still declares.
#[derive(Default)]
pub(crate) struct RecoveredDeclaredSessions(BTreeMap<String, RecoveredDeclaredSession>);

struct RecoveredDeclaredSession {
    declared: Arc<DeclaredSession>,
    former_topics: Vec<String>,
    removed_ms: Option<u64>,
}

impl RecoveredDeclaredSessions {
    /// Remembers a stored session if it is still declared. Such a session stores the time of its site's
    /// removal in `absent_since_ms`, so this call takes that time out and puts in the time of the client's
    /// disconnect.
    pub(crate) fn add(&mut self, client_id: &str, stored: &mut StoredSession<'_>, config: &ListenerConfig) {
        let Some(declaration) = &stored.declaration else { return };
        let Some(declared) = config.declared(client_id, stored.user) else { return };
        let removed_ms = std::mem::replace(&mut stored.absent_since_ms, declaration.absent_since_ms);
        let former_topics = declaration.topics.iter().map(|topic| (*topic).to_owned()).collect();
        self.0.insert(client_id.to_owned(), RecoveredDeclaredSession { declared, former_topics, removed_ms });
    }

    /// Applies module.yaml's current declarations to the recovered sessions, and creates the declared ones
    /// that are not stored yet.
    pub(crate) fn declare_all(self, owner: &mut impl SessionOwner, context: &mut ListenerContext<'_>) {
        for declared in &Arc::clone(&context.state.config).sessions {
            if !self.0.contains_key(&declared.client_id) {
                owner.declare(Arc::clone(declared), &[], context);
            }
        }
        for (client_id, RecoveredDeclaredSession { declared, former_topics, removed_ms }) in self.0 {
            let sessions = owner.sessions();
            if declared.is_site
                && let Some(session_number) = sessions.with_id(&client_id).map(|it| it.session_number)
                && let Some(session) = sessions.touch(session_number)
            {
                session.removed_at = removed_ms.map(|ms| Instant::from_millis(ms).min(context.now));
                // The hub's own downtime does not count as an absence of the site.
                if session.is_expected {
                    session.absent_since = context.now;
                }
            }
            owner.declare(declared, &former_topics, context);
        }
    }
}

/// Applies the current list of users: marks each site whose user is missing as removed, and adds the new
/// sites.
pub(crate) fn follow(
    users: &BTreeSet<String>,
    owner: &mut impl SessionOwner,
    context: &mut ListenerContext<'_>,
) {
    let has_vanished = |session: &&Session| {
        session.is_site() && session.user.as_ref().is_some_and(|user| !users.contains(user))
    };
    let sessions = owner.sessions();
    let vanished = sessions.iter().filter(has_vanished);
    for session_number in vanished.map(|session| session.session_number).collect::<Vec<_>>() {
        if let Some(session) = sessions.touch(session_number) {
            session.on_user_removed(context);
        }
    }
    owner.hub().left_out.clear();
    add(users, owner, context);
}

/// Creates the missing sessions of each user that is a site, and notes the reason where that fails.
pub(crate) fn add(
    users: &BTreeSet<String>,
    owner: &mut impl SessionOwner,
    context: &mut ListenerContext<'_>,
) {
    let config = Arc::clone(&context.state.config);
    let Some(pattern) = &config.sites else { return };
    if context.state.is_damaged {
        return;
    }
    for user in users.iter().filter(|user| pattern.includes(user)) {
        match add_site(pattern, user, owner, context) {
            Ok(()) => owner.hub().left_out.remove(user),
            Err(why) => owner.hub().left_out.insert(user.clone(), why),
        };
    }
}

/// Creates or reactivates the declared sessions of one site. The error says why that failed, and what to do.
fn add_site(
    pattern: &SiteUsersDeclaration,
    user: &str,
    owner: &mut impl SessionOwner,
    context: &mut ListenerContext<'_>,
) -> Result<(), String> {
    for declared in pattern.sessions_of(user)? {
        let sessions = owner.sessions();
        match sessions.with_id(&declared.client_id) {
            Some(session) if session.declared.is_some() && session.user != declared.user => {
                let id = quoted_excerpt(&declared.client_id);
                return Err(format!("another user has the client id {id}, so choose another name"));
            }
            Some(session) if session.declared.is_some() => {
                if session.removed_at.is_some()
                    && let Some(session) = sessions.touch(session.session_number)
                {
                    session.on_user_returned(context);
                }
            }
            Some(_) => owner.declare(Arc::new(declared), &[], context),
            None => {
                owner.make_room_to_declare(context)?;
                owner.declare(Arc::new(declared), &[], context);
            }
        }
    }
    Ok(())
}
