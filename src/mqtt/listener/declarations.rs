//! The settings of the sessions that module.yaml declares, and the templates for the sessions of sites.

use std::time::Duration;

use super::storage_format::CLIENT_ID_BYTES_MAX;
use crate::config::Qos;
use crate::topic::refused_character;

/// A persistent session that module.yaml declares. It exists before its client first connects, and never
/// expires.
#[derive(Clone, Debug, PartialEq)]
pub struct DeclaredSession {
    pub client_id: String,
    /// The user who must log in to use this session; `None` if the listener checks no logins.
    pub user: Option<String>,
    /// The topic filters to which the session is subscribed from the start. They have been validated.
    pub topics: Vec<String>,
    /// The highest QoS with which the client gets a record: 1 or 2.
    pub qos_max: Qos,
    /// `None` if the listener's limit applies.
    pub queue_bytes_max: Option<u64>,
    /// Whether the session belongs to a site, and was generated from the templates under `sites`.
    pub is_site: bool,
}

/// Says which users are sites, and which sessions each has.
#[derive(Clone, Debug, PartialEq)]
pub struct SiteUsersDeclaration {
    /// Names of users. One `*` in a name stands for any text.
    pub users: Vec<String>,
    /// The users that are not sites although they match `users`. `*` works as it does there.
    pub except: Vec<String>,
    /// The templates for a site's sessions. They have no user, and contain [`USER`](Self::USER) in their
    /// client ids and perhaps in their topics.
    pub sessions: Vec<DeclaredSession>,
    /// How long a site may be offline before `status` reports a problem.
    pub away_max: Duration,
}

impl SiteUsersDeclaration {
    pub const USER: &str = "%u";

    pub fn includes(&self, user: &str) -> bool {
        let fits = |name: &String| Self::fits(name, user);
        self.users.iter().any(fits) && !self.except.iter().any(fits)
    }

    /// The topic filters of all session templates. There are none if the sites only publish.
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        self.sessions.iter().flat_map(|session| &session.topics)
    }

    /// Whether a name under `users` or `except` stands for this user.
    pub fn fits(name: &str, user: &str) -> bool {
        match name.split_once('*') {
            Some((start, end)) => user.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
            None => name == user,
        }
    }

    /// Returns the session with this client id, if the user is a site and has one.
    pub fn session(&self, client_id: &str, user: &str) -> Option<DeclaredSession> {
        if !self.includes(user) {
            return None;
        }
        self.sessions_of(user).ok()?.into_iter().find(|session| session.client_id == client_id)
    }

    /// Returns a site's sessions, by filling its user name into the templates. The error says why a user with
    /// this name cannot be a site.
    pub(super) fn sessions_of(&self, user: &str) -> Result<Vec<DeclaredSession>, &'static str> {
        // The name is inserted into topic filters, where these characters could make it match other sites'
        // topics.
        if user.contains(['/', '+', '#']) || user.starts_with('$') || refused_character(user).is_some() {
            return Err(
                "its name is not valid as a topic level, so choose one without `/`, `+`, `#` and `$`",
            );
        }
        let session = |pattern: &DeclaredSession| DeclaredSession {
            client_id: pattern.client_id.replace(Self::USER, user),
            user: Some(user.to_owned()),
            topics: pattern.topics.iter().map(|topic| topic.replace(Self::USER, user)).collect(),
            is_site: true,
            ..*pattern
        };
        let sessions: Vec<_> = self.sessions.iter().map(session).collect();
        if sessions.iter().any(|session| session.client_id.len() > CLIENT_ID_BYTES_MAX) {
            return Err("its client id would be too long, so choose a shorter name");
        }
        Ok(sessions)
    }
}
