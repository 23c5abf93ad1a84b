//! The thread that checks the passwords of the listener's clients, one at a time.
//!
//! After a power cut hundreds of devices connect at once, and each gives up after seconds. So the thread
//! skips closed connections, and runs the quick checks first, then the newest ones. A login that was checked
//! stays in memory as a keyed hash until the file changes.
//!
//! A new wrong password delays the next check for the same IP address, and that address's checks then run in
//! order, oldest first. A repeat of a known wrong password is not a new guess, and is refused at once without
//! a delay. So a device with an outdated password does not slow down other devices.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::{ConnectionNumber, DriverMessage};
use fogfun_disk::files;
use fogfun_module::users::{LoggedInUsers, PasswordFile};
use fogfun_mqtt::listener::io::LoginCredentials;
use fogfun_process::inbox::Inbox;
use fogfun_process::{SpawnError, spawn_thread};
use fogfun_worker::io::ConnectorIndex;
use ring::hmac;

use super::admitted;
use super::files::{FileVersion, trouble, version_of};
use crate::event::ShellEvent;
use crate::users;

/// The handle to the thread that checks the passwords of MQTT clients. Dropping it ends the thread.
pub(super) struct LoginThread {
    checks: Arc<Inbox<PasswordCheck>>,
    key: hmac::Key,
    admitted: Arc<Mutex<LoggedInUsers>>,
}

struct PasswordCheck {
    connection: ConnectionNumber,
    address: IpAddr,
    socket: Weak<()>,
    login: LoginCredentials,
    hash: Vec<u8>,
}

impl LoginThread {
    /// Starts the thread that checks passwords against `file`. If a login finds the file changed, the thread
    /// calls `on_read` with the new users before it answers that login.
    pub(super) fn start(
        file: PathBuf,
        on_read: impl Fn(&PasswordFile) + Send + 'static,
        connector: ConnectorIndex,
        main: Arc<Inbox<ShellEvent>>,
    ) -> Result<Self, String> {
        let mut checker = PasswordChecker { file, ..PasswordChecker::default() };
        checker.refresh()?;
        let key = files::random::<32>().map_err(|error| format!("/dev/urandom: {error}"))?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
        let logins = Self { checks: Arc::default(), key, admitted: Arc::clone(&checker.admitted) };
        let checks = Arc::clone(&logins.checks);
        let body = move || {
            let mut wait = None;
            let mut is_unread = false;
            while !checks.is_closed() {
                checks.take_waiting(&mut checker.checks, wait);
                let version = checker.version;
                let error = checker.refresh().err();
                if checker.version != version {
                    on_read(&checker.users);
                }
                if std::mem::replace(&mut is_unread, error.is_some()) || is_unread {
                    let input = trouble(AlarmKind::UsersUnread, error);
                    main.push(ShellEvent::Confirm { connector, message: DriverMessage::new(vec![input]) });
                }
                let checked = checker.check_next(Instant::now());
                checked
                    .into_iter()
                    .for_each(|(connection, is_right)| main.push(admitted(connector, connection, is_right)));
                wait = (!checker.checks.is_empty()).then(|| checked.map_or(POLL, |_| Duration::ZERO));
            }
        };
        spawn_thread("logins", body).map(|_| logins).map_err(|error| SpawnError(error).to_string())
    }

    /// Returns a function that compares the admitted users with the file, and returns the names of revoked
    /// users.
    pub(super) fn revoker(&self) -> impl Fn(&PasswordFile) -> Vec<String> + use<> {
        let admitted = Arc::clone(&self.admitted);
        move |users| admitted.lock().unwrap_or_else(PoisonError::into_inner).take_revoked(users)
    }

    pub(super) fn check(
        &self,
        connection: ConnectionNumber,
        address: IpAddr,
        socket: Weak<()>,
        login: LoginCredentials,
    ) {
        // A zero byte separates user name and password unambiguously, because a user name cannot contain
        // U+0000.
        let hash = hmac::sign(&self.key, &[login.user.as_bytes(), b"\0", &login.password].concat());
        self.checks.push(PasswordCheck { connection, address, socket, login, hash: hash.as_ref().to_vec() });
    }
}

impl Drop for LoginThread {
    fn drop(&mut self) {
        self.checks.close();
    }
}

#[derive(Default)]
struct PasswordChecker {
    file: PathBuf,
    /// The version (inode, size and time) of the users file when it was last read.
    version: Option<FileVersion>,
    users: PasswordFile,
    admitted: Arc<Mutex<LoggedInUsers>>,
    /// The logins that wait to be checked, oldest first.
    checks: VecDeque<PasswordCheck>,
    /// The hashes of correct logins: at most one for each user.
    correct: Vec<Vec<u8>>,
    /// The hashes of wrong logins, the oldest first.
    refused: VecDeque<Vec<u8>>,
    /// The addresses that have recently sent a wrong password, and when.
    wrong: Vec<(IpAddr, Instant)>,
}

impl PasswordChecker {
    /// Reads the file if it has changed. After an error the users stay as they were.
    fn refresh(&mut self) -> Result<(), String> {
        let version = Some(version_of(&self.file)?);
        if self.version != version {
            self.users = users::read(&self.file).map_err(|error| error.to_string())?;
            self.version = version;
            self.correct = Vec::new();
            self.refused = VecDeque::new();
        }
        Ok(())
    }

    /// Checks the password of one waiting login. Returns its connection and whether the password is right, or
    /// `None` if no login is due.
    fn check_next(&mut self, now: Instant) -> Option<(ConnectionNumber, bool)> {
        self.checks.retain(|check| check.socket.strong_count() > 0);
        if let Some(at) = self.checks.iter().position(|check| self.refused.contains(&check.hash)) {
            return self.checks.remove(at).map(|check| (check.connection, false));
        }

        self.wrong.retain(|(_, at)| now < *at + SERIAL_CHECK_TIME);
        let wrong_at =
            |check: &PasswordCheck| self.wrong.iter().rfind(|it| it.0 == check.address).map(|it| it.1);
        // No check is preferred for an address that recently sent a wrong password. If a cached correct
        // password could jump the queue, a client could test all its queued guesses at once.
        let is_quick = |check: &PasswordCheck| {
            wrong_at(check).is_none()
                && (self.correct.contains(&check.hash) || self.users.is_quick(&check.login.user))
        };
        let has_waited = |check: &PasswordCheck| wrong_at(check).is_some_and(|at| now >= at + DELAY);
        let checks = || self.checks.iter();
        let next = checks()
            .rposition(is_quick)
            .or_else(|| checks().position(has_waited))
            .or_else(|| checks().rposition(|check| wrong_at(check).is_none()))?;
        let PasswordCheck { connection, address, login, hash, .. } = self.checks.remove(next)?;

        if self.correct.contains(&hash) {
            return Some((connection, true));
        }
        if !self.users.verified(&login.user, &login.password) {
            self.wrong.push((address, now));
            if self.refused.len() >= REFUSED_MAX {
                self.refused.pop_front();
            }
            self.refused.push_back(hash);
            return Some((connection, false));
        }

        self.admitted.lock().unwrap_or_else(PoisonError::into_inner).insert(&self.users, &login.user);
        if self.correct.len() < CORRECT_MAX {
            self.correct.push(hash);
        }
        Some((connection, true))
    }
}

/// After a wrong password, the next login from the same IP address is checked only after this delay.
const DELAY: Duration = Duration::from_secs(1);
/// How long after a wrong password the checks for that address run strictly in order.
const SERIAL_CHECK_TIME: Duration = Duration::from_secs(3);
/// How often the thread looks at checks that are delayed.
const POLL: Duration = Duration::from_millis(50);
/// The most correct logins whose hashes are cached. They take 256 KiB.
const CORRECT_MAX: usize = 4_096;
/// The most wrong logins whose hashes are cached. They take 4 KiB.
const REFUSED_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use fogfun_module::users::PasswordStrength;

    use super::*;

    /// Has the user `slow` with a chosen password, and `quick` with a random one. Both passwords are `right`.
    fn checker() -> PasswordChecker {
        let mut checker = PasswordChecker::default();
        for (name, strength) in [("slow", PasswordStrength::Chosen), ("quick", PasswordStrength::Random)] {
            checker.users.set(name, "right", strength, [0; 16]).unwrap();
        }
        checker
    }

    /// Queues a check from the address 10.0.0.`host`, and returns what keeps its connection open.
    fn ask(checker: &mut PasswordChecker, number: u64, host: u8, user: &str, password: &str) -> Arc<()> {
        let socket = Arc::new(());
        let hash = format!("{user} {password}").into_bytes();
        let login = LoginCredentials { user: user.to_owned(), password: password.into() };
        let connection = ConnectionNumber(number);
        let address = [10, 0, 0, host].into();
        checker.checks.push_back(PasswordCheck {
            connection,
            address,
            socket: Arc::downgrade(&socket),
            login,
            hash,
        });
        socket
    }

    fn checked(checker: &mut PasswordChecker, now: Instant) -> Vec<(u64, bool)> {
        std::iter::from_fn(|| checker.check_next(now)).map(|(it, is_right)| (it.0, is_right)).collect()
    }

    #[test]
    fn a_closed_connection_costs_no_hash() {
        let mut checker = checker();
        let _open = [(1, "slow"), (2, "quick"), (3, "slow")]
            .map(|(it, user)| ask(&mut checker, it, 1, user, "right"));
        drop(ask(&mut checker, 4, 1, "slow", "right"));
        assert_eq!(checked(&mut checker, Instant::now()), [(2, true), (3, true), (1, true)]);
        checker.users = PasswordFile::default();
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

    #[test]
    fn a_repeated_wrong_password_delays_no_other_client_of_its_address() {
        let mut checker = checker();
        let now = Instant::now();
        let _first = ask(&mut checker, 1, 1, "slow", "old");
        assert_eq!(checked(&mut checker, now), [(1, false)]);
        let _open = [(2, "right"), (3, "old")]
            .map(|(number, password)| ask(&mut checker, number, 1, "slow", password));
        assert_eq!(checked(&mut checker, now + DELAY / 2), [(3, false)]);
        assert_eq!(checked(&mut checker, now + DELAY), [(2, true)]);
    }

    #[test]
    fn new_wrong_passwords_do_not_starve_an_earlier_login_of_their_address() {
        let mut checker = checker();
        let now = Instant::now();
        let _first = ask(&mut checker, 1, 1, "quick", "one");
        assert_eq!(checked(&mut checker, now), [(1, false)]);
        let _open = [(2, "right"), (3, "two"), (4, "three")]
            .map(|(number, password)| ask(&mut checker, number, 1, "quick", password));
        assert_eq!(checked(&mut checker, now + DELAY), [(2, true), (3, false)]);
    }
}
