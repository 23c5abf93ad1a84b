//! What the operator does to stored sessions: ends those of a retired site, and accepts what a restore has
//! lost.

use super::Server;
use crate::listener::context::{ListenerContext, quoted};
use crate::listener::session::Session;

impl Server {
    /// The stored sessions of the site with this name, and the one with this client id.
    pub(in crate::listener) fn named(&self, name: &str) -> impl Iterator<Item = &Session> {
        let is_named = move |it: &&Session| it.id == name || it.is_site() && it.user.as_deref() == Some(name);
        self.sessions.iter().filter(|session| session.is_persistent).filter(is_named)
    }

    /// Ends only sessions that would expire anyway. Any other may have handshakes that its client resumes.
    pub(in crate::listener) fn end_named(
        &mut self,
        name: &str,
        context: &mut ListenerContext<'_>,
    ) -> Result<(), String> {
        let mut numbers = Vec::new();
        for session in self.named(name) {
            let obstacle = match session.expires_at() {
                None if session.is_site() => {
                    "is still a site: first remove its user with `fogfun passwd --delete`"
                }
                None => "is declared: first remove it from `sessions`",
                Some(_) if session.connection.is_some() => "is connected: first stop it",
                Some(_) => {
                    numbers.push(session.session_number);
                    continue;
                }
            };
            return Err(format!("{} {obstacle}", quoted(name)));
        }
        for session_number in numbers {
            self.end(session_number, context);
        }
        context.worker.commit();
        Ok(())
    }

    pub(super) fn accept_losses(&mut self, context: &mut ListenerContext<'_>) {
        let with_loss = self.sessions.iter().filter(|session| session.lost_in_restore > 0);
        for session_number in with_loss.map(|session| session.session_number).collect::<Vec<_>>() {
            if let Some(session) = self.sessions.touch(session_number) {
                session.lost_in_restore = 0;
                session.store(context);
                context.worker.commit();
            }
        }
    }
}
