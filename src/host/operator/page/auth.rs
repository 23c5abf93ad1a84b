//! Authentication. With users, the page requires a name and a password. Without users, it requires its key,
//! and listens on loopback only.
//!
//! Checking a password takes a board a few tenths of a second, on a separate thread. So a successful login is
//! cached as a hash until the users file changes.

use std::cell::RefCell;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use fogfun_http::server::request::ErrorResponse;
use fogfun_module::users::{PasswordFile, credentials};
use fogfun_process::unblock;
use hyper::header::AUTHORIZATION;
use hyper::{HeaderMap, StatusCode};
use ring::digest::{SHA256, digest};
use smol::lock::Semaphore;

use crate::operator::page_key::PageKey;
use crate::users::{random_password, read};

/// The header with the page's key. It is not `authorization`, which a proxy may need for a login of its own.
const KEY_HEADER: &str = "fogfun-key";
/// Concurrent password checks; each occupies a core. Further ones queue, so guessing locks no user out.
const CHECKS_MAX: usize = 2;
/// Delay after a failed login.
const FAILURE_DELAY: Duration = Duration::from_secs(1);
/// The most successful logins that are cached.
const CACHED_MAX: usize = 32;

pub(super) struct Authenticator {
    path: PathBuf,
    address: SocketAddr,
    cache: RefCell<UsersFileCache>,
    checks: Arc<Semaphore>,
}

/// How a client has logged in.
pub(super) enum Login {
    User { name: String },
    Key { id: String },
}

pub(super) enum LoginError {
    /// The page has no users, and the request lacks the key with this id.
    NeedsKey {
        id: String,
    },
    Refused(ErrorResponse),
}

/// The cached content of the users file.
#[derive(Default)]
struct UsersFileCache {
    changed: Option<SystemTime>,
    users: Rc<PasswordFile>,
    error: Option<String>,
    /// Hashes of `authorization` headers that were accepted.
    accepted: Vec<Vec<u8>>,
}

impl Authenticator {
    /// Creates the authenticator for the users file `path`. If there are no users, the page listens on
    /// loopback instead of at `wanted`.
    pub(super) fn new(path: PathBuf, wanted: SocketAddr) -> Self {
        let authenticator = Self {
            path,
            address: wanted,
            cache: RefCell::default(),
            checks: Arc::new(Semaphore::new(CHECKS_MAX)),
        };
        let has_users = authenticator.users().is_ok_and(|users| !users.is_empty());
        if wanted.ip().is_loopback() || has_users {
            return authenticator;
        }
        log::warn!(
            "the page is served on this board only: to open it from another computer, add a user with `fogfun passwd NAME` and restart the node"
        );
        Self { address: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), wanted.port()), ..authenticator }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Checks the login. `key` is the page's key, or why the node could not store one.
    pub(super) async fn authenticate(
        &self,
        headers: &HeaderMap,
        key: &Result<PageKey, String>,
    ) -> Result<Login, LoginError> {
        if let Some(name) = self.check_user(headers).await.map_err(LoginError::Refused)? {
            return Ok(Login::User { name });
        }

        let key = key.as_ref().map_err(|error| {
            LoginError::Refused(ErrorResponse::new(StatusCode::INTERNAL_SERVER_ERROR, error.clone()))
        })?;
        match headers.get(KEY_HEADER) {
            Some(given) if key.matches(given.as_bytes()) => Ok(Login::Key { id: key.id() }),
            _ => Err(LoginError::NeedsKey { id: key.id() }),
        }
    }

    /// Checks name and password, and returns the name. Returns `None` if the login is the page's key instead.
    pub(super) async fn check_user(&self, headers: &HeaderMap) -> Result<Option<String>, ErrorResponse> {
        let users = self.users()?;
        if users.is_empty() && self.address.ip().is_loopback() {
            return Ok(None);
        }

        let refused = || {
            ErrorResponse::new(
                StatusCode::UNAUTHORIZED,
                "a user name and password are required: `fogfun passwd NAME` sets them",
            )
        };
        let header = headers.get(AUTHORIZATION).ok_or_else(refused)?.as_bytes();
        let (name, password) = credentials(header).ok_or_else(refused)?;
        let hash = digest(&SHA256, header).as_ref().to_vec();
        if self.cache.borrow().accepted.contains(&hash) {
            return Ok(Some(name));
        }

        let permit = self.checks.acquire_arc().await;
        // The users may have changed during the wait.
        let users = self.users()?;
        let checked_users = PasswordFile::clone(&users);
        let checked = name.clone();
        // Check and delay continue if the client disconnects, so disconnecting does not speed up guessing.
        let check = move || {
            let is_right = checked_users.verified(&checked, &password);
            if !is_right {
                thread::sleep(FAILURE_DELAY);
            }
            drop(permit);
            is_right
        };
        if !unblock(check).await {
            return Err(refused());
        }

        let mut cache = self.cache.borrow_mut();
        // The users may also have changed during the check.
        if Rc::ptr_eq(&cache.users, &users) {
            cache.accepted.truncate(CACHED_MAX - 1);
            cache.accepted.insert(0, hash);
        }
        Ok(Some(name))
    }

    /// Returns the users, and rereads the file if it has changed.
    fn users(&self) -> Result<Rc<PasswordFile>, ErrorResponse> {
        let changed = fs::metadata(&self.path).and_then(|found| found.modified()).ok();
        let mut cache = self.cache.borrow_mut();
        if cache.changed != changed {
            let (users, error) = match read(&self.path) {
                Ok(users) => (users, None),
                Err(error) => (PasswordFile::default(), Some(error.to_string())),
            };
            *cache = UsersFileCache { changed, users: Rc::new(users), error, accepted: Vec::new() };
        }
        match &cache.error {
            // An unreadable file refuses every client.
            Some(error) => Err(ErrorResponse::new(StatusCode::INTERNAL_SERVER_ERROR, error.clone())),
            None => Ok(Rc::clone(&cache.users)),
        }
    }
}

/// Creates the token that requests need in order to change something.
pub(super) fn token() -> Result<String, String> {
    random_password().map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base64::prelude::{BASE64_STANDARD, Engine};
    use fogfun_module::users::PasswordStrength;
    use smol::block_on;
    use smol::future::poll_once;

    use super::*;
    use crate::users;
    use crate::users::{USERS_FILE, users_file};

    fn set_user(data: &Path, name: &str, password: &str) -> Result<(), users::UsersError> {
        users::set(&users_file(data).unwrap(), name, password, PasswordStrength::Chosen)
    }

    #[test]
    fn a_client_that_disconnects_during_the_check_locks_no_user_out() {
        let data = tempfile::tempdir().unwrap();
        set_user(data.path(), "ada", "secret").unwrap();
        let authenticator = Authenticator::new(data.path().join(USERS_FILE), crate::operator::PAGE_ADDRESS);
        let with = |password: &str| {
            let credentials = BASE64_STANDARD.encode(format!("ada:{password}").as_bytes());
            HeaderMap::from_iter([(AUTHORIZATION, format!("Basic {credentials}").parse().unwrap())])
        };
        for at in 0..CHECKS_MAX {
            let gone = block_on(poll_once(authenticator.check_user(&with(&at.to_string()))));
            assert!(gone.is_none(), "it is being checked");
        }
        assert_eq!(block_on(authenticator.check_user(&with("secret"))).unwrap().as_deref(), Some("ada"));
    }

    #[test]
    fn users_that_are_made_at_the_same_time_are_all_there() {
        let data = tempfile::tempdir().unwrap();
        let names = ["ada", "bob", "eve", "kim"];
        thread::scope(|scope| {
            for name in &names {
                scope.spawn(|| set_user(data.path(), name, "secret").unwrap());
            }
        });
        let all = read(&data.path().join(USERS_FILE)).unwrap().to_text();
        assert!(names.iter().all(|name| all.contains(&format!("{name}:"))), "{all}");
    }
}
