//! What the operator does to stored sessions: ends those of a retired site, and acknowledges the records lost
//! by restoring a backup.

use fogfun_core::admin::wording::shell_quoted;

use crate::listener::context::{ListenerContext, quoted_excerpt};
use crate::listener::sessions::session::Session;
use crate::listener::sessions::table::SessionTable;

/// Returns the persistent sessions that `name` selects: those of the site with this user name, and the
/// session with this client id.
pub(crate) fn named<'a>(name: &str, sessions: &'a SessionTable) -> impl Iterator<Item = &'a Session> {
    let is_named = move |it: &&Session| it.id == name || it.is_site() && it.user.as_deref() == Some(name);
    sessions.iter().filter(|session| session.is_persistent).filter(is_named)
}

/// Returns the numbers of the [`named`] sessions, for the operator to delete. Returns an error if one of them
/// is still declared or connected, because its client may still resume its QoS handshakes.
pub(crate) fn sessions_to_end(name: &str, sessions: &SessionTable) -> Result<Vec<u64>, String> {
    let mut numbers = Vec::new();
    for session in named(name, sessions) {
        let why_not = match session.expires_at() {
            None if session.is_site() => {
                let user = shell_quoted(session.user.as_deref().unwrap_or(name));
                let command = format!("fogfun passwd --file FILE --delete {user}");
                format!(
                    "is still a site: first remove its user with `{command}`, where FILE is the `usersFile`"
                )
            }
            None => "is declared: first remove it from `sessions`".to_owned(),
            Some(_) if session.connection.is_some() => "is connected: first stop it".to_owned(),
            Some(_) => {
                numbers.push(session.session_number);
                continue;
            }
        };
        return Err(format!("{} {why_not}", quoted_excerpt(name)));
    }
    Ok(numbers)
}

pub(crate) fn accept_losses(sessions: &mut SessionTable, context: &mut ListenerContext<'_>) {
    let with_loss = sessions.iter().filter(|session| session.lost_in_restore > 0);
    for session_number in with_loss.map(|session| session.session_number).collect::<Vec<_>>() {
        if let Some(session) = sessions.touch(session_number) {
            session.lost_in_restore = 0;
            session.store(context);
            context.worker.commit();
        }
    }
}
