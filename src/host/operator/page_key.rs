//! The key of the live page, which is its login while it has no users.
//!
//! The key lies in a file of the data directory that only the node's account can read. The commands read that
//! file to print a link, so the key passes through neither the log nor the status.
//!
//! The link has the key in its fragment, which a browser sends to no server. The page's script keeps the key
//! in the storage of its origin, and sends it in a header. A cookie would not do: browsers send it to every
//! port of a host, and so to the servers of the board's other accounts.

use std::net::SocketAddr;
use std::path::Path;

use fogfun_core::value::credentials::is_same;
use fogfun_disk::files::{self, PathError};
use ring::digest::{SHA256, digest};

use crate::users::{self, USERS_FILE};

/// The name of the key's file in the data directory.
pub const PAGE_KEY_FILE: &str = "page-key";
/// A key is 128 random bits in hexadecimal digits.
const KEY_DIGITS: usize = 32;
/// The length of a key's id. It only has to tell apart the keys that one browser has.
const ID_BYTES: usize = 8;

/// This type has neither `Debug` nor `Display`, so that it cannot be logged by mistake.
pub struct PageKey(String);

impl PageKey {
    /// Returns the key of a data directory. Stores a new one if the file is missing or damaged.
    pub fn read_or_create(data: &Path) -> Result<Self, PathError> {
        if let Some(key) = Self::read(data) {
            return Ok(key);
        }

        let key = Self::random()?;
        key.write(data)?;
        Ok(key)
    }

    pub fn random() -> Result<Self, PathError> {
        users::random_password().map(Self)
    }

    /// Stores the key durably in the existing directory `data`.
    pub fn write(&self, data: &Path) -> Result<(), PathError> {
        let path = data.join(PAGE_KEY_FILE);
        files::replace_file(&path, &format!("{}\n", self.0))
            .and_then(|()| files::sync_directory(data))
            .map_err(PathError::at(&path))
    }

    pub fn matches(&self, given: &[u8]) -> bool {
        is_same(given, self.0.as_bytes())
    }

    /// Returns a public name of the key. A browser finds the right key by it, if several nodes take turns at
    /// one address.
    pub fn id(&self) -> String {
        hex::encode(&digest(&SHA256, self.0.as_bytes()).as_ref()[..ID_BYTES])
    }

    fn read(data: &Path) -> Option<Self> {
        let text = files::read_small_text(&data.join(PAGE_KEY_FILE)).ok()?;
        let key = text.trim();
        let is_whole = key.len() == KEY_DIGITS && key.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_whole.then(|| Self(key.to_owned()))
    }
}

/// Returns the link that opens the page which the node of `data` serves at `address`. It contains the key if
/// the page accepts one, so it is only for a person's eyes.
pub fn link(address: SocketAddr, data: &Path) -> String {
    let has_no_users = users::read(&data.join(USERS_FILE)).is_ok_and(|users| users.is_empty());
    match PageKey::read(data) {
        Some(key) if has_no_users && address.ip().is_loopback() => format!("http://{address}/#key={}", key.0),
        _ => format!("http://{address}/"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_damaged_file_gets_a_new_key_and_admits_no_short_one() {
        let data = tempfile::tempdir().unwrap();
        for damaged in ["", "\n", "0123", &"\0".repeat(KEY_DIGITS)] {
            fs::write(data.path().join(PAGE_KEY_FILE), damaged).unwrap();
            let key = PageKey::read_or_create(data.path()).unwrap();
            assert!(!key.matches(damaged.trim().as_bytes()), "{damaged:?}");
            assert_eq!(PageKey::read_or_create(data.path()).unwrap().id(), key.id());
        }
    }
}
