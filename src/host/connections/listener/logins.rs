//! The thread that checks the passwords of the listener's clients, one at a time.
//!
//! After a power cut hundreds of devices connect at once, and each gives up after seconds. So the thread
//! skips closed connections, and takes the quick checks first, then the newest. A correct login stays in
//! memory as a keyed hash until the file changes. A wrong one delays the next check of its address.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ring::hmac;

use super::admitted;
use crate::connector::io::{ConnectionNumber, Parcel};
use crate::host::event::Event;
use crate::host::process::inbox::Inbox;
use crate::host::process::{no_thread, spawn_thread};
use crate::host::storage::{files, users};
use crate::mqtt::listener::io::{Input, Login};
use crate::value::users::Users;
use crate::worker::io::ConnectorIndex;

/// Dropping it ends the thread.
pub(super) struct Logins {
    checks: Arc<Inbox<Check>>,
    key: hmac::Key,
}

struct Check {
    connection: ConnectionNumber,
    address: IpAddr,
    socket: Weak<()>,
    login: Login,
    hash: Vec<u8>,
}

impl Logins {
    pub(super) fn start(
        file: PathBuf,
        session: ConnectorIndex,
        main: Arc<Inbox<Event>>,
    ) -> Result<Self, String> {
        let mut checker = Checker { file, ..Checker::default() };
        checker.refresh()?;
        let key = files::random::<32>().map_err(|error| format!("/dev/urandom: {error}"))?;
        let logins = Self { checks: Arc::default(), key: hmac::Key::new(hmac::HMAC_SHA256, &key) };
        let checks = Arc::clone(&logins.checks);
        let body = move || {
            let mut wait = None;
            let mut is_unread = false;
            while !checks.is_closed() {
                checks.take_waiting(&mut checker.checks, wait);
                let error = checker.refresh().err();
                if std::mem::replace(&mut is_unread, error.is_some()) || is_unread {
                    let input = error.map_or(Input::UsersRead, Input::UsersUnread);
                    main.push(Event::Confirm { session, parcel: Parcel::new(vec![input]) });
                }
                let checked = checker.check_next(Instant::now());
                checked
                    .into_iter()
                    .for_each(|(connection, is_right)| main.push(admitted(session, connection, is_right)));
                wait = (!checker.checks.is_empty()).then(|| checked.map_or(POLL, |_| Duration::ZERO));
            }
        };
        spawn_thread("logins", body).map(|_| logins).map_err(no_thread)
    }

    pub(super) fn check(
        &self,
        connection: ConnectionNumber,
        address: IpAddr,
        socket: Weak<()>,
        login: Login,
    ) {
        // A user name has no U+0000.
        let hash = hmac::sign(&self.key, format!("{}\0{}", login.user, login.password.0).as_bytes());
        self.checks.push(Check { connection, address, socket, login, hash: hash.as_ref().to_vec() });
    }
}

impl Drop for Logins {
    fn drop(&mut self) {
        self.checks.close();
    }
}

#[derive(Default)]
struct Checker {
    file: PathBuf,
    /// The inode, size and time of the file as it was last read.
    version: Option<[u64; 4]>,
    users: Users,
    /// The oldest come first.
    checks: VecDeque<Check>,
    /// The hashes of correct logins: at most one for each user.
    correct: Vec<Vec<u8>>,
    /// The addresses that have recently sent a wrong password, and when.
    wrong: Vec<(IpAddr, Instant)>,
}

impl Checker {
    /// Reads the file if it has changed. After an error the users stay as they were.
    fn refresh(&mut self) -> Result<(), String> {
        let found =
            std::fs::metadata(&self.file).map_err(|error| format!("{}: {error}", self.file.display()))?;
        let version = Some([
            found.ino(),
            found.size(),
            found.ctime().cast_unsigned(),
            found.ctime_nsec().cast_unsigned(),
        ]);
        if self.version != version {
            self.users = users::read(&self.file)?;
            self.version = version;
            self.correct = Vec::new();
        }
        Ok(())
    }

    /// Checks one login, unless all have to wait. Returns its connection, and whether it is right.
    fn check_next(&mut self, now: Instant) -> Option<(ConnectionNumber, bool)> {
        self.checks.retain(|check| 0 < check.socket.strong_count());
        self.wrong.retain(|(_, at)| now < *at + SUSPICION);
        let wrong_at = |check: &Check| self.wrong.iter().rfind(|it| it.0 == check.address).map(|it| it.1);
        // Preferring the right password of a suspect address would test all its guesses at once.
        let is_quick = |check: &Check| {
            wrong_at(check).is_none()
                && (self.correct.contains(&check.hash) || self.users.is_quick(&check.login.user))
        };
        let is_due = |check: &Check| wrong_at(check).is_none_or(|at| at + DELAY <= now);
        let next = self.checks.iter().rposition(is_quick).or_else(|| self.checks.iter().rposition(is_due))?;
        let Check { connection, address, login, hash, .. } = self.checks.remove(next)?;
        if self.correct.contains(&hash) {
            return Some((connection, true));
        }
        let is_right = self.users.verified(&login.user, &login.password.0);
        if !is_right {
            self.wrong.push((address, now));
        } else if self.correct.len() < CORRECT_MAX {
            self.correct.push(hash);
        }
        Some((connection, is_right))
    }
}

/// A wrong password delays the next check of its address by this much.
const DELAY: Duration = Duration::from_secs(1);
/// How long the checks of that address then come strictly newest first.
const SUSPICION: Duration = Duration::from_secs(3);
/// How often the thread looks at checks that are delayed.
const POLL: Duration = Duration::from_millis(50);
/// The correct logins that are remembered, in 256 KiB.
const CORRECT_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::credentials::Secret;
    use crate::value::users::Strength;

    /// Has the user `slow` with a chosen password, and `quick` with a random one. Both passwords are `right`.
    fn checker() -> Checker {
        let mut checker = Checker::default();
        for (name, strength) in [("slow", Strength::Chosen), ("quick", Strength::Random)] {
            checker.users.set(name, "right", strength, [0; 16]).unwrap();
        }
        checker
    }

    /// Queues a check from the address 10.0.0.`host`, and returns what keeps its connection open.
    fn ask(checker: &mut Checker, number: u64, host: u8, user: &str, password: &str) -> Arc<()> {
        let socket = Arc::new(());
        let hash = format!("{user} {password}").into_bytes();
        let login = Login { user: user.to_owned(), password: Secret(password.to_owned()) };
        let connection = ConnectionNumber(number);
        let address = [10, 0, 0, host].into();
        checker.checks.push_back(Check { connection, address, socket: Arc::downgrade(&socket), login, hash });
        socket
    }

    fn checked(checker: &mut Checker, now: Instant) -> Vec<(u64, bool)> {
        std::iter::from_fn(|| checker.check_next(now)).map(|(it, is_right)| (it.0, is_right)).collect()
    }

    #[test]
    fn a_closed_connection_costs_no_hash() {
        let mut checker = checker();
        let _open = [(1, "slow"), (2, "quick"), (3, "slow")]
            .map(|(it, user)| ask(&mut checker, it, 1, user, "right"));
        drop(ask(&mut checker, 4, 1, "slow", "right"));
        assert_eq!(checked(&mut checker, Instant::now()), [(2, true), (3, true), (1, true)]);
        checker.users = Users::default();
        let _open = ask(&mut checker, 5, 1, "slow", "right");
        assert_eq!(checked(&mut checker, Instant::now()), [(5, true)], "it costs no second hash");
    }

    #[test]
    fn a_wrong_password_delays_its_address_and_not_its_user() {
        let mut checker = checker();
        let now = Instant::now();
        let _open = [(1, 2, "right"), (2, 1, "right"), (3, 1, "wrong")]
            .map(|(number, host, password)| ask(&mut checker, number, host, "quick", password));
        assert_eq!(checked(&mut checker, now), [(3, false), (1, true)]);
        assert_eq!(checked(&mut checker, now + DELAY), [(2, true)]);
    }
}
