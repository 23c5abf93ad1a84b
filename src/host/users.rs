//! Reads and changes a password file: that of the live web page, or that of the built-in MQTT broker.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use fogfun_disk::files::{self, OwnerError, PathError, become_owner, create_directory};
use fogfun_module::users::{
    CredentialFormatError, PasswordFile, PasswordFileError, PasswordStrength, SALT_BYTES,
};

/// The name of the live page's password file in the data directory.
pub(crate) const USERS_FILE: &str = "users";

/// Returns the page's password file. First creates the data directory and, if root, switches to its owner.
pub fn users_file(data: &Path) -> Result<PathBuf, OwnerError> {
    let path = data.join(USERS_FILE);
    create_directory(data).map_err(PathError::at(&path))?;
    become_owner(data).map(|()| path)
}

/// Adds a user or changes a password. A running node sees the change at once.
pub fn set(path: &Path, name: &str, password: &str, strength: PasswordStrength) -> Result<(), UsersError> {
    let salt = random()?;
    change(path, &mut |users| {
        users.set(name, password, strength, salt)?;
        Ok(true)
    })
    .map(drop)
}

/// Returns whether the user existed.
pub fn remove(path: &Path, name: &str) -> Result<bool, UsersError> {
    change(path, &mut |users| Ok(users.remove(name)))
}

/// Returns 128 random bits as text.
pub fn random_password() -> Result<String, PathError> {
    random().map(hex::encode)
}

/// Reads a file of users. A missing file counts as one without users.
pub fn read(path: &Path) -> Result<PasswordFile, UsersError> {
    match files::read_provided(path) {
        Ok(bytes) => {
            PasswordFile::read(&bytes).map_err(|source| UsersError::Content { path: path.to_owned(), source })
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(PasswordFile::default()),
        Err(error) => Err(PathError::at(path)(error).into()),
    }
}

fn change(
    path: &Path,
    change: &mut dyn FnMut(&mut PasswordFile) -> Result<bool, UsersError>,
) -> Result<bool, UsersError> {
    // Follow a symbolic link first, because replacing the link itself would leave the real file unchanged.
    let target = if path.is_symlink() { fs::canonicalize(path).ok() } else { None };
    let path = target.as_deref().unwrap_or(path);
    let with_path = PathError::at(path);
    // The lock keeps concurrent commands from overwriting each other's change.
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let directory = fs::File::open(directory).map_err(with_path)?;
    directory.lock().map_err(with_path)?;
    let mut users = read(path)?;
    let before = fs::metadata(path);
    let changed = change(&mut users)?;
    files::replace_file(path, &users.to_text()).map_err(with_path)?;
    // Give the new file the old one's owner, group and mode, because the service reads it through its group.
    // This may fail, since only root may change an owner.
    if let Ok(before) = before
        && chown(path, Some(before.uid()), Some(before.gid())).is_ok()
    {
        fs::set_permissions(path, before.permissions()).map_err(with_path)?;
    }
    Ok(changed)
}

fn random() -> Result<[u8; SALT_BYTES], PathError> {
    files::random().map_err(PathError::at(Path::new("/dev/urandom")))
}

/// Why a file of users cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum UsersError {
    #[error(transparent)]
    File(#[from] PathError),
    #[error("{path}: {source}")]
    Content { path: PathBuf, source: PasswordFileError },
    #[error(transparent)]
    Login(#[from] CredentialFormatError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_symbolic_link_stays_and_its_target_changes() {
        let directory = tempfile::tempdir().unwrap();
        let [target, link] = ["target", "link"].map(|name| directory.path().join(name));
        set(&target, "ada", "one", PasswordStrength::Random).unwrap();
        std::os::unix::fs::symlink("target", &link).unwrap();
        set(&link, "bob", "two", PasswordStrength::Random).unwrap();
        assert!(link.is_symlink() && read(&target).unwrap().verified("bob", "two"));
    }
}
