//! Users and their password hashes, one per line in the file `users` of the data directory, or in the
//! listener's `usersFile`.
//!
//! ```text
//! name:iterations:salt:hash      salt and hash (PBKDF2 with HMAC-SHA-256) in hexadecimal digits
//! name:$7$iterations$salt$hash   Mosquitto 2.0: PBKDF2 with HMAC-SHA-512, in Base64
//! name:$6$salt$hash              Mosquitto 1: SHA-512 of password and salt, in Base64
//! # a comment
//! ```
//! FogFun writes only the first form, and keeps the other lines as they are.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::value::text::{NotUtf8, decode, is_garbled, lines};
use ring::digest::{SHA256, SHA512, SHA512_OUTPUT_LEN, digest};
use ring::pbkdf2::{self, PBKDF2_HMAC_SHA256, PBKDF2_HMAC_SHA512};

/// The PBKDF2 iterations for a password: about 0.2 s on a Raspberry Pi 3. More would slow down guessing, but
/// also a browser's first request.
const ITERATIONS: NonZeroU32 = NonZeroU32::MIN.saturating_add(99_999);
/// A check with this many iterations takes no noticeable time. Mosquitto uses 101 or 1,000.
const QUICK_ITERATIONS_MAX: u32 = 1_000;
const HASH_BYTES: usize = 32;
pub const SALT_BYTES: usize = 16;
/// Longest name and password, in bytes.
const NAME_BYTES_MAX: usize = 64;
const PASSWORD_BYTES_MAX: usize = 1_024;

#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub struct PasswordFile(Vec<PasswordFileLine>);

/// The users who have logged in, each with every password hash that has admitted it.
#[derive(Default, Debug)]
pub struct LoggedInUsers(Vec<PasswordEntry>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct PasswordFileLine {
    text: String,
    /// The user that this line of the file defines; `None` if the line is a comment.
    user: Option<PasswordEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct PasswordEntry {
    name: String,
    method: HashMethod,
    salt: Vec<u8>,
    hash: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HashMethod {
    Pbkdf2Sha256(NonZeroU32),
    Pbkdf2Sha512(NonZeroU32),
    Sha512,
}

/// How hard a password is to guess, which decides how slow its hash must be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PasswordStrength {
    Chosen,
    /// A generated password of 128 random bits. It cannot be guessed, so its hash needs only one iteration.
    Random,
}

impl PasswordFile {
    /// Parses a users file. The error names the invalid line.
    pub fn read(bytes: &[u8]) -> Result<Self, PasswordFileError> {
        let text = decode(bytes);
        let lines = lines(&text).map(str::trim_end).zip(1..).filter(|(text, _)| !text.is_empty());
        let read_line = |(text, line)| match PasswordFileLine::read(text) {
            _ if !is_comment(text) && is_garbled(text) => Err(NotUtf8 { line }.into()),
            Some(read) => Ok(read),
            None if text.contains(":$argon2") => Err(PasswordFileError::Argon2 { line }),
            None => Err(PasswordFileError::Malformed { line }),
        };
        lines.map(read_line).collect::<Result<_, _>>().map(Self)
    }

    pub fn to_text(&self) -> String {
        self.0.iter().flat_map(|line| [&line.text, "\n"]).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.users().next().is_none()
    }

    pub fn contains(&self, name: &str) -> bool {
        self.user(name).is_some()
    }

    pub fn names(&self) -> BTreeSet<String> {
        self.users().map(|user| user.name.clone()).collect()
    }

    /// Adds a user or changes a password. `salt` must be random.
    pub fn set(
        &mut self,
        name: &str,
        password: &str,
        strength: PasswordStrength,
        salt: [u8; SALT_BYTES],
    ) -> Result<(), CredentialFormatError> {
        if name.is_empty()
            || name.len() > NAME_BYTES_MAX
            || name.contains(|letter: char| letter == ':' || letter.is_control())
        {
            return Err(CredentialFormatError::Name);
        }
        if is_comment(name) {
            return Err(CredentialFormatError::Comment);
        }
        if password.is_empty() || password.len() > PASSWORD_BYTES_MAX {
            return Err(CredentialFormatError::Password);
        }
        let mut hash = vec![0; HASH_BYTES];
        let iterations = if strength == PasswordStrength::Random { NonZeroU32::MIN } else { ITERATIONS };
        pbkdf2::derive(PBKDF2_HMAC_SHA256, iterations, &salt, password.as_bytes(), &mut hash);
        self.remove(name);
        let text = format!("{name}:{iterations}:{}:{}", hex::encode(salt), hex::encode(&hash));
        let user = PasswordEntry {
            name: name.to_owned(),
            method: HashMethod::Pbkdf2Sha256(iterations),
            salt: salt.to_vec(),
            hash,
        };
        self.0.push(PasswordFileLine { text, user: Some(user) });
        Ok(())
    }

    /// Returns whether the user existed.
    pub fn remove(&mut self, name: &str) -> bool {
        let before = self.0.len();
        self.0.retain(|line| line.user.as_ref().is_none_or(|user| user.name != name));
        self.0.len() < before
    }

    /// Whether checking this user's password takes no noticeable time.
    pub fn is_quick(&self, name: &str) -> bool {
        self.user(name).is_some_and(PasswordEntry::is_quick)
    }

    /// Checks a name and password. An unknown name takes as long as a wrong password.
    pub fn verified(&self, name: &str, password: impl AsRef<[u8]>) -> bool {
        let password = password.as_ref();
        let Some(user) = self.user(name).or(self.users().next()) else { return false };
        !password.is_empty() && user.has_password(password) && user.name == name
    }

    /// If two lines have the same name, the later one applies, as in Mosquitto.
    fn user(&self, name: &str) -> Option<&PasswordEntry> {
        self.users().rfind(|user| user.name == name)
    }

    fn users(&self) -> impl DoubleEndedIterator<Item = &PasswordEntry> {
        self.0.iter().filter_map(|line| line.user.as_ref())
    }
}

impl LoggedInUsers {
    /// Records that `name` has logged in, with its current password hash in `users`, to detect a later
    /// change.
    pub fn insert(&mut self, users: &PasswordFile, name: &str) {
        if let Some(user) = users.user(name).filter(|user| !self.0.contains(user)) {
            self.0.push(user.clone());
        }
    }

    /// Forgets each user that is missing in `users` or has another password there. Returns their names.
    pub fn take_revoked(&mut self, users: &PasswordFile) -> Vec<String> {
        let revoked = self.0.extract_if(.., |user| users.user(&user.name) != Some(user));
        revoked.map(|user| user.name).collect()
    }
}

impl PasswordFileLine {
    fn read(text: &str) -> Option<Self> {
        let user = if is_comment(text) {
            None
        } else {
            Some(PasswordEntry::read(text).or_else(|| PasswordEntry::read_of_mosquitto(text))?)
        };
        Some(Self { text: text.to_owned(), user })
    }
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

impl PasswordEntry {
    fn read(line: &str) -> Option<Self> {
        let [name, iterations, salt, hash] = line.split(':').collect::<Vec<_>>()[..] else { return None };
        let method = HashMethod::Pbkdf2Sha256(iterations.parse().ok()?);
        Self::new(name, method, hex::decode(salt).ok()?, hex::decode(hash).ok()?)
    }

    fn read_of_mosquitto(line: &str) -> Option<Self> {
        let (name, rest) = line.split_once(":$")?;
        let (method, salt, hash) = match rest.split('$').collect::<Vec<_>>()[..] {
            ["6", salt, hash] => (HashMethod::Sha512, salt, hash),
            ["7", iterations, salt, hash] => (HashMethod::Pbkdf2Sha512(iterations.parse().ok()?), salt, hash),
            _ => return None,
        };
        Self::new(name.trim(), method, BASE64_STANDARD.decode(salt).ok()?, BASE64_STANDARD.decode(hash).ok()?)
    }

    /// Refuses a hash that is cut short, because many passwords would match it.
    fn new(name: &str, method: HashMethod, salt: Vec<u8>, hash: Vec<u8>) -> Option<Self> {
        let hash_bytes = match method {
            HashMethod::Pbkdf2Sha256(_) => HASH_BYTES,
            HashMethod::Pbkdf2Sha512(_) | HashMethod::Sha512 => SHA512_OUTPUT_LEN,
        };
        let is_whole = !name.is_empty() && !salt.is_empty() && hash.len() == hash_bytes;
        is_whole.then(|| Self { name: name.to_owned(), method, salt, hash })
    }

    fn is_quick(&self) -> bool {
        match self.method {
            HashMethod::Pbkdf2Sha256(iterations) | HashMethod::Pbkdf2Sha512(iterations) => {
                iterations.get() <= QUICK_ITERATIONS_MAX
            }
            HashMethod::Sha512 => true,
        }
    }

    fn has_password(&self, password: &[u8]) -> bool {
        let verify = |algorithm, iterations| {
            pbkdf2::verify(algorithm, iterations, &self.salt, password, &self.hash).is_ok()
        };
        match self.method {
            HashMethod::Pbkdf2Sha256(iterations) => verify(PBKDF2_HMAC_SHA256, iterations),
            HashMethod::Pbkdf2Sha512(iterations) => verify(PBKDF2_HMAC_SHA512, iterations),
            HashMethod::Sha512 => {
                let hash = digest(&SHA512, &[password, &self.salt].concat());
                // Hash both values again, so that the comparison's timing reveals nothing about the stored
                // hash.
                digest(&SHA256, hash.as_ref()).as_ref() == digest(&SHA256, &self.hash).as_ref()
            }
        }
    }
}

/// Name and password of an `authorization` header (RFC 7617).
pub fn credentials(header: &[u8]) -> Option<(String, String)> {
    let (scheme, encoded) = std::str::from_utf8(header).ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = BASE64_STANDARD.decode(encoded.trim().as_bytes()).ok()?;
    let (name, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

/// Why a text is not a valid users file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PasswordFileError {
    #[error(transparent)]
    Encoding(#[from] NotUtf8),
    #[error("line {line} has an Argon2 hash, which FogFun cannot check; {REMEDY}")]
    Argon2 { line: usize },
    #[error("line {line} is invalid or cut short; {REMEDY}")]
    Malformed { line: usize },
}

const REMEDY: &str = "if this is the users file, remove that line, and set its password with `fogfun passwd`";

/// Why a name and a password cannot be stored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialFormatError {
    #[error("a user name must have 1 to {NAME_BYTES_MAX} bytes and no colon")]
    Name,
    #[error("a user name must not begin with `#`, which marks a comment")]
    Comment,
    #[error("a password must have 1 to {PASSWORD_BYTES_MAX} bytes")]
    Password,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_known_by_the_password_alone_that_was_set_last() {
        let mut users = PasswordFile::default();
        assert!(!users.verified("ada", ""));
        users.set("ada", "first", PasswordStrength::Random, [1; SALT_BYTES]).unwrap();
        users.set("ada", "se:cond", PasswordStrength::Chosen, [2; SALT_BYTES]).unwrap();
        let mut read = PasswordFile::read(users.to_text().as_bytes()).unwrap();
        assert_eq!(read, users);
        assert!(!read.to_text().contains("se:cond"));
        assert!(read.verified("ada", "se:cond"));
        assert!(!read.verified("ada", "first") && !read.verified("bob", "se:cond"));
        assert!(read.remove("ada") && read.is_empty());
        assert!(users.set("a:b", "x", PasswordStrength::Chosen, [0; SALT_BYTES]).is_err());
        assert!(PasswordFile::read(b"ada:secret\n").unwrap_err().to_string().contains("line 1"));
    }

    #[test]
    fn a_file_is_read_as_editors_save_it_but_no_name_is_guessed() {
        let mut users = PasswordFile::default();
        users.set("jürgen", "secret", PasswordStrength::Random, [0; SALT_BYTES]).unwrap();
        let text = users.to_text();

        let utf_16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let commented = [b"# K\xfcche\r\n", text.as_bytes()].concat();
        let joined = format!("\u{feff}# The house\n\u{feff}{text}").into_bytes();
        for saved in [utf_16, commented, joined] {
            assert!(PasswordFile::read(&saved).unwrap().verified("jürgen", "secret"));
        }

        let latin_1: Vec<u8> = text.chars().map(|letter| u8::try_from(letter).unwrap()).collect();
        assert_eq!(PasswordFile::read(&latin_1), Err(NotUtf8 { line: 1 }.into()));
    }

    #[test]
    fn a_carriage_return_ends_a_comment_and_a_new_password_keeps_the_other_users() {
        let text = format!("# The house\n{OF_MOSQUITTO}");
        let mut users = PasswordFile::read(text.replace('\n', "\r").as_bytes()).unwrap();
        assert!(users.verified("lamp", "sésame"));

        users.set("ada", "new", PasswordStrength::Random, [1; SALT_BYTES]).unwrap();
        assert!(users.to_text().starts_with(&text));
    }

    #[test]
    fn blanks_at_the_end_of_a_line_are_ignored() {
        let mut users = PasswordFile::default();
        users.set("ada", "first", PasswordStrength::Random, [1; SALT_BYTES]).unwrap();
        let edited = users.to_text().replace('\n', " \t\r\n  \n");
        assert_eq!(PasswordFile::read(edited.as_bytes()), Ok(users));
    }

    /// Written by `mosquitto_passwd` 2.0.11, the second line with `-H sha512`.
    const OF_MOSQUITTO: &str = "\
lamp:$7$101$E/tqstzgZ7SNzgNJ$vnDaiWoLmjxWVx/BWPO4ztb1GxH8CUTpEE2xog/C/ToCGth+l4mT/cbRlt+4tnEwVh6KH79mSlSUTRbX2Q9Y9w==
old plug:$6$D7EDRI+z5MFjE032$P0lNqoADlmasvyKVCz8hl0AJ1K5NU67Hx9RYf3Dz6XbMILrYyhBJHxZoDy9kKocyHIm7aQ37L/IPhZNqTu/W9A==
";

    #[test]
    fn the_hashes_of_mosquitto_are_checked_and_kept() {
        let text = format!("# The house\n  # and its lamps\n{OF_MOSQUITTO}");
        let mut users = PasswordFile::read(text.as_bytes()).unwrap();
        assert!(users.verified("lamp", "sésame") && users.verified("old plug", "a:b"));
        assert!(!users.verified("lamp", "a:b") && !users.verified("old plug", "sésame"));
        assert!(users.is_quick("lamp") && users.is_quick("old plug"));
        users.set("ada", "new", PasswordStrength::Random, [1; SALT_BYTES]).unwrap();
        assert!(users.to_text().starts_with(&text));
    }

    #[test]
    fn a_user_of_mosquitto_that_is_commented_out_has_no_login() {
        let users = PasswordFile::read(format!("#{OF_MOSQUITTO}").as_bytes()).unwrap();
        assert!(!users.verified("#lamp", "sésame") && !users.verified("lamp", "sésame"));
    }

    #[test]
    fn a_user_of_passwd_that_is_commented_out_has_no_login() {
        let mut users = PasswordFile::default();
        users.set("ada", "first", PasswordStrength::Random, [1; SALT_BYTES]).unwrap();
        for mark in ["#", "# ", " \t#"] {
            let name = format!("{mark}ada");
            let text = format!("{mark}{}", users.to_text());
            let mut read = PasswordFile::read(text.as_bytes()).unwrap();
            assert!(!read.verified(&name, "first") && !read.verified("ada", "first"));
            assert!(read.set(&name, "first", PasswordStrength::Random, [1; SALT_BYTES]).is_err());
            assert_eq!(read.to_text(), text);
        }
    }

    #[test]
    fn the_later_of_two_lines_counts_and_revokes_the_earlier() {
        let before = PasswordFile::read(OF_MOSQUITTO.as_bytes()).unwrap();
        let twice = PasswordFile::read(OF_MOSQUITTO.replace("old plug", "lamp").as_bytes()).unwrap();
        assert!(twice.verified("lamp", "a:b") && !twice.verified("lamp", "sésame"));
        let mut admitted = LoggedInUsers::default();
        admitted.insert(&before, "lamp");
        admitted.insert(&before, "old plug");
        assert!(admitted.take_revoked(&before).is_empty());
        assert_eq!(admitted.take_revoked(&twice), ["lamp", "old plug"]);
    }

    #[test]
    fn a_password_that_was_valid_only_for_a_moment_is_revoked() {
        let before = PasswordFile::read(OF_MOSQUITTO.as_bytes()).unwrap();
        let mut meanwhile = before.clone();
        meanwhile.set("lamp", "other", PasswordStrength::Random, [1; SALT_BYTES]).unwrap();
        let mut admitted = LoggedInUsers::default();
        admitted.insert(&meanwhile, "lamp");
        admitted.insert(&meanwhile, "old plug");
        assert_eq!(admitted.take_revoked(&before), ["lamp"]);
        assert!(admitted.take_revoked(&before).is_empty());
    }

    #[test]
    fn a_password_is_any_bytes_but_not_none() {
        let users_with = |password: &[u8]| {
            let hash = BASE64_STANDARD.encode(digest(&SHA512, &[password, b"salt"].concat()));
            PasswordFile::read(format!("ada:$6$c2FsdA==${hash}").as_bytes()).unwrap()
        };
        for password in [b"s\xe9same".as_slice(), &[b'x'; 1_500]] {
            assert!(users_with(password).verified("ada", password));
        }
        assert!(!users_with(b"").verified("ada", ""));
    }

    #[test]
    fn a_line_that_is_cut_short_anywhere_is_refused() {
        let mut own = PasswordFile::default();
        own.set("ada", "first", PasswordStrength::Random, [1; SALT_BYTES]).unwrap();
        for line in own.to_text().lines().chain(OF_MOSQUITTO.lines()) {
            for length in 1..line.len() {
                let error = PasswordFile::read(&line.as_bytes()[..length]).unwrap_err().to_string();
                assert!(error.starts_with("line 1 is invalid or cut short"), "{error}");
            }
        }
        assert!(
            PasswordFile::read(b"ada:$argon2id$v=19$m=1$c2FsdA$aGFzaA")
                .unwrap_err()
                .to_string()
                .contains("Argon2")
        );
    }

    #[test]
    fn a_password_may_have_colons() {
        let header = format!("Basic {}", BASE64_STANDARD.encode(b"ada:se:cond"));
        assert_eq!(credentials(header.as_bytes()), Some(("ada".to_owned(), "se:cond".to_owned())));
        assert_eq!(credentials(b"Bearer x"), None);
        assert_eq!(credentials(b"Basic eA=="), None);
    }
}
