//! The listener's key `sessions`: the sessions that exist from the start, and never expire.

use std::sync::Arc;

use fogfun_mqtt::config::Qos;
use fogfun_mqtt::listener::{
    CLIENT_ID_BYTES_MAX, DECLARED_SESSIONS_MAX, DeclaredSession, ListenerConfig, SiteUsersDeclaration,
    is_filter,
};

use super::twice;
use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::yaml::Yaml;

/// Reads the listener's `sessions`. `listener` has the settings that were already read from the same
/// document.
pub(super) fn read(
    node: &Yaml,
    listener: &ListenerConfig,
    errors: &mut ErrorCollector,
) -> Vec<Arc<DeclaredSession>> {
    let is_site = |session: &DeclaredSession| {
        let site = listener.sites.as_ref().zip(session.user.as_ref());
        site.is_some_and(|(sites, user)| sites.session(&session.client_id, user).is_some())
    };
    let sessions = read_list(node, SessionListOwner::User, listener, errors).into_iter();
    sessions.map(|session| Arc::new(DeclaredSession { is_site: is_site(&session), ..session })).collect()
}

/// Whose sessions a list declares.
#[derive(Clone, Copy)]
pub(super) enum SessionListOwner {
    /// The list under `sessions`, in which each entry can name its user.
    User,
    /// The list under `sites`: every site gets each of these sessions, with its user name in place of `%u`.
    Sites,
}

pub(super) fn read_list(
    node: &Yaml,
    owner: SessionListOwner,
    listener: &ListenerConfig,
    errors: &mut ErrorCollector,
) -> Vec<DeclaredSession> {
    let nodes = fields::items(node, errors).unwrap_or_default();
    if nodes.len() > DECLARED_SESSIONS_MAX {
        let message = format!("a listener may list at most {DECLARED_SESSIONS_MAX} sessions");
        errors.add(node.place, message, "declare them with one pattern under `sites`".to_owned());
        return Vec::new();
    }
    let mut sessions = Vec::<(DeclaredSession, Span)>::new();
    for node in nodes {
        let Some(session) = read_session(node, owner, listener, errors) else { continue };
        if let Some((_, first)) = sessions.iter().find(|(other, _)| other.client_id == session.client_id) {
            twice(node.begin(), "the client id", &session.client_id, *first, errors);
        }
        sessions.push((session, node.begin()));
    }
    sessions.into_iter().map(|(session, _)| session).collect()
}

pub(super) fn queue_bytes_max(fields: &mut MappingReader<'_>, errors: &mut ErrorCollector) -> Option<u64> {
    fields.number("queueBytesMax", 4_096, 1 << 40, errors)
}

fn read_session(
    node: &Yaml,
    owner: SessionListOwner,
    listener: &ListenerConfig,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSession> {
    let mut fields = MappingReader::new(node, "a session", errors)?;
    let (client_id, user) = match owner {
        SessionListOwner::User => {
            let node = fields.required("clientId", "north-shop-hub");
            (node.and_then(|node| client_id(node, errors)), user(&mut fields, listener, errors))
        }
        SessionListOwner::Sites => {
            let node = fields.required("clientId", "\"%u-shop-hub\"");
            (node.and_then(|node| client_id_of_sites(node, errors)), None)
        }
    };
    let topics = fields.optional("topics").and_then(|node| fields::items(node, errors)).unwrap_or_default();
    if let SessionListOwner::Sites = owner {
        for node in topics.iter().chain(node.find("clientId")) {
            if node.text().is_some_and(|text| text.replace(SiteUsersDeclaration::USER, "").contains('%')) {
                let help = "write `%u` for the site's user".to_owned();
                errors.warn(node.place, "only `%u` is replaced, so this `%` stays as it is", help);
            }
        }
    }
    let topics = topics.iter().filter_map(|node| topic(node, errors)).collect();
    let queue_bytes_max = queue_bytes_max(&mut fields, errors);
    // QoS 0 is not allowed, because no record would be queued for an offline client.
    let levels = [("1", Qos::AtLeastOnce), ("2", Qos::ExactlyOnce)];
    let qos_max = fields.one_of("qos", &levels, errors).unwrap_or(Qos::ExactlyOnce);
    fields.finish(errors);
    Some(DeclaredSession { client_id: client_id?, user, topics, qos_max, queue_bytes_max, is_site: false })
}

fn client_id(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let text = fields::text(node, errors)?;
    if text.len() > CLIENT_ID_BYTES_MAX {
        let message = format!("the listener accepts client ids of at most {CLIENT_ID_BYTES_MAX} bytes");
        return errors.reject(node.place, message, None);
    }
    Some(text.to_owned())
}

fn client_id_of_sites(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let text = client_id(node, errors)?;
    if !text.contains(SiteUsersDeclaration::USER) {
        let help = "write `%u` for the site's user, as in `\"%u-shop-hub\"`".to_owned();
        return errors.reject(node.place, format!("all sites would have the client id `{text}`"), help);
    }
    Some(text)
}

fn user(
    fields: &mut MappingReader<'_>,
    listener: &ListenerConfig,
    errors: &mut ErrorCollector,
) -> Option<String> {
    let has_users = listener.users_file.is_some();
    let needs_login = has_users && !listener.is_login_optional;
    let node = if needs_login { fields.required("user", "north") } else { fields.optional("user") }?;
    if !has_users {
        let help = "add `usersFile: users`, or leave `user` out".to_owned();
        return errors.reject(
            node.place,
            "the session has a user, but the listener does not check \
            logins",
            help,
        );
    }
    fields::text(node, errors).map(str::to_owned)
}

fn topic(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let text = fields::text(node, errors)?;
    // Refuse a capture such as `{id}`: it is a valid filter, but would match only that literal text.
    if !is_filter(text) || text.starts_with('$') || text.contains(['{', '}']) {
        let help = "write `+` for one level and `#` for all the rest, as in `to/north/#`".to_owned();
        return errors.reject(node.place, format!("a session cannot have the topic `{text}`"), help);
    }
    Some(text.to_owned())
}
