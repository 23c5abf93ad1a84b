//! The directory of the log's segments: flat, and used by one process at a time.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fogfun_core::admin::wording::without_error_number;
use fogfun_core::limits::MODULE_BYTES_MAX;
use fogfun_process::failpoint::{self, FailPoint};
use fogfun_process::notify::ServiceManager;
use fogfun_process::platform::platform;
use fogfun_store::LogDirectory;
use rustix::fs::{CWD, Gid, RenameFlags, Uid, renameat_with};

/// How long a starting node waits for a directory that another node has locked. An exiting process releases
/// the lock much sooner, and a longer wait delays the error for a node that was started twice. If a CLI
/// command holds the lock, the node waits without limit.
pub const LOCK_WAIT_MAX: Duration = Duration::from_secs(5);
pub const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often a starting node asks the service manager for more time while a CLI command holds the lock.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(10);

/// The files of one directory. Holds the directory's lock until dropped; read-only processes share the lock.
#[derive(Debug)]
pub struct FileDisk {
    path: PathBuf,
    directory: File,
    is_read_only: bool,
    _lock: Option<File>,
}

#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Another process holds the lock; nothing was changed.
    #[error(
        "{}: another node or command uses this directory. Stop it, or use another `--data`",
        describe_use(path, *pid)
    )]
    InUse {
        path: PathBuf,
        /// The holder's process id, if it recorded one.
        pid: Option<u32>,
    },
    #[error("{}: {source}", path.display())]
    Failed { path: PathBuf, source: io::Error },
}

fn describe_use(path: &Path, pid: Option<u32>) -> String {
    let holder = pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"));
    format!("{} is in use by {holder}", path.display())
}

impl FileDisk {
    /// Opens and locks a directory, creating it durably if needed.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        Self::open_waiting(path, Duration::ZERO)
    }

    /// Like [`open`](Self::open), but waits for the directory's lock: up to `wait_max` if a node holds it,
    /// and without limit if a CLI command does. Logs the wait once. A zero `wait_max` marks this process as a
    /// CLI command, which does not wait.
    pub fn open_waiting(path: &Path, wait_max: Duration) -> Result<Self, DirectoryError> {
        let failed = |source| DirectoryError::Failed { path: path.to_owned(), source };
        create_directory(path).map_err(failed)?;
        let lock = private().create(true).truncate(false).open(path.join(LOCK));
        let mut lock = lock.map_err(unwritable).map_err(failed)?;
        lock_waiting(path, &mut lock, wait_max)?;
        note_process(&mut lock, wait_max.is_zero()).map_err(failed)?;
        let directory = File::open(path).map_err(failed)?;
        Ok(Self { path: path.to_owned(), directory, is_read_only: false, _lock: Some(lock) })
    }

    /// Opens a directory read-only. Does not even record this process's id in the lock file.
    pub fn open_read_only(path: &Path) -> Result<Self, DirectoryError> {
        let failed = |source| DirectoryError::Failed { path: path.to_owned(), source };
        let directory = File::open(path).map_err(failed)?;
        let lock = match File::open(path.join(LOCK)) {
            Ok(mut lock) => match lock.try_lock_shared() {
                Ok(()) => Some(lock),
                Err(TryLockError::WouldBlock) => return Err(in_use(path, &mut lock)),
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            },
            // A copied directory may lack the lock file. A node would have created it, so none is running.
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        Ok(Self { path: path.to_owned(), directory, is_read_only: true, _lock: lock })
    }
}

/// Reads a configuration file or a secret. Fails as soon as the file exceeds [`MODULE_BYTES_MAX`].
pub fn read_small(path: &Path) -> io::Result<Vec<u8>> {
    read_at_most(path, MODULE_BYTES_MAX)
}

/// Reads an application's declarations or its wiring, which FogFun has written. They grow with its code.
pub fn read_generated(path: &Path) -> io::Result<String> {
    /// Chosen: room for more than 10,000 fields, and little enough for the smallest board.
    const BYTES_MAX: usize = 16 * 1024 * 1024;
    String::from_utf8(read_at_most(path, BYTES_MAX)?).map_err(io::Error::other)
}

fn read_at_most(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(|error| unreadable(path, error))?;
    file.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        let text = format!("the file is larger than {bytes_max} bytes; check that it is the right file");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// Reads a file that the operator provides, of any size.
pub fn read_provided(path: &Path) -> io::Result<Vec<u8>> {
    fs::read(path).map_err(|error| unreadable(path, error))
}

/// Adds the remedy to the error of a file that this process may not read.
fn unreadable(path: &Path, error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::PermissionDenied => with_remedy(&error, &platform().remedy_to_read(path)),
        _ => error,
    }
}

/// Adds the remedy to the error of a data directory in which this process may not write.
fn unwritable(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::PermissionDenied => with_remedy(&error, &platform().remedy_to_write()),
        io::ErrorKind::ReadOnlyFilesystem if platform().is_contained() => {
            with_remedy(&error, "mount a writable volume, and pass its path with --data")
        }
        _ => error,
    }
}

fn with_remedy(error: &io::Error, remedy: &str) -> io::Error {
    io::Error::new(error.kind(), format!("{}; {remedy}", without_error_number(&error.to_string())))
}

/// Reads text with the bound of [`read_small`]. The caller must refuse the parts that are garbled.
pub fn read_small_text(path: &Path) -> io::Result<String> {
    Ok(fogfun_core::value::text::decode(&read_small(path)?).into_owned())
}

/// Random bytes from the kernel.
pub fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Options for a file that only its owner may access. Lock files need this too: any reader can lock a file.
pub fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

/// The user and group that own a data directory, if this process runs as root and the owner is not root.
pub fn other_owner(data: &Path) -> io::Result<Option<(u32, u32)>> {
    let owner = fs::metadata(data)?;
    let is_others = rustix::process::geteuid().is_root() && owner.uid() != 0;
    Ok(is_others.then_some((owner.uid(), owner.gid())))
}

/// If this process is root, permanently switches this thread and its future threads to the data directory's
/// owner. The node's user could not open files that root creates there.
pub fn become_owner(data: &Path) -> Result<(), OwnerError> {
    use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
    let owner = other_owner(data).map_err(PathError::at(data))?;
    let Some((user, group)) = owner else { return Ok(()) };
    let uid = Uid::from_raw(user);
    let gid = Gid::from_raw(group);
    set_thread_groups(&[])
        .and_then(|()| set_thread_res_gid(gid, gid, gid))
        .and_then(|()| set_thread_res_uid(uid, uid, uid))
        .map_err(|source| OwnerError::Switch { data: data.to_owned(), user, source })
}

/// Extends a file to `bytes` without holes. On a full disk, touching a hole in a mapped file raises SIGBUS.
pub fn allocate(file: &File, bytes: usize) -> io::Result<()> {
    let length = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    file.write_all_at(&vec![0; bytes.saturating_sub(length)], length as u64)
}

fn lock_waiting(path: &Path, lock: &mut File, wait_max: Duration) -> Result<(), DirectoryError> {
    let mut begin = Instant::now();
    let mut extended = begin;
    let mut is_logged = false;
    loop {
        match lock.try_lock() {
            Ok(()) => return Ok(()),
            Err(TryLockError::WouldBlock) => {}
            Err(TryLockError::Error(source)) => {
                return Err(DirectoryError::Failed { path: path.to_owned(), source });
            }
        }

        if begin.elapsed() >= wait_max {
            return Err(in_use(path, lock));
        }
        if !std::mem::replace(&mut is_logged, true) {
            let limit = wait_max.as_secs();
            log::info!(
                "{}: waiting for it, at most {limit} s if a node is using the directory",
                describe_use(path, holder_pid(lock))
            );
        }

        std::thread::sleep(LOCK_POLL_INTERVAL);
        // The time limit starts again for as long as a command holds the lock.
        if is_held_by_command(lock) {
            begin = Instant::now();
            if extended.elapsed() >= EXTENSION_INTERVAL {
                extended = begin;
                ServiceManager::from_environment().extend();
            }
        }
    }
}

fn in_use(path: &Path, lock: &mut File) -> DirectoryError {
    DirectoryError::InUse { path: path.to_owned(), pid: holder_pid(lock) }
}

fn holder_pid(lock: &mut File) -> Option<u32> {
    read_process(lock).map(|(pid, _)| pid)
}

/// Whether a CLI command, not a node, holds the directory's lock. A read-only command holds the lock shared;
/// any other command marks itself in the lock file.
fn is_held_by_command(lock: &mut File) -> bool {
    if lock.try_lock_shared().is_ok() {
        return lock.unlock().is_ok();
    }
    read_process(lock).is_some_and(|(_, is_command)| is_command)
}

/// The process id in the lock file, and whether that process is a CLI command, not a node.
fn read_process(lock: &mut File) -> Option<(u32, bool)> {
    let mut text = String::new();
    lock.seek(SeekFrom::Start(0)).and_then(|_| lock.read_to_string(&mut text)).ok()?;
    let (pid, is_command) = match text.trim().strip_suffix(COMMAND) {
        Some(pid) => (pid, true),
        None => (text.trim(), false),
    };
    // Ignore the id of a process that has exited. The lock file may still have one, because a read-only
    // process does not replace it.
    pid.parse()
        .ok()
        .filter(|pid: &u32| Path::new(&format!("/proc/{pid}")).exists())
        .map(|pid| (pid, is_command))
}

/// Records this process in the lock file. The text is only informative, so a full disk is not an error.
fn note_process(lock: &mut File, is_command: bool) -> io::Result<()> {
    lock.seek(SeekFrom::Start(0))?;
    lock.set_len(0)?;
    let _ = writeln!(lock, "{}{}", std::process::id(), if is_command { COMMAND } else { "" });
    Ok(())
}

/// Durably creates a directory and its missing parents. If the directory exists, syncs its parent where
/// permitted, because an interrupted start may have created it without a sync.
pub fn create_directory(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if path.is_dir() {
        let _as_far_as_permitted = sync_directory(parent);
        return Ok(());
    }
    if !parent.is_dir() {
        create_directory(parent)?;
    }
    match fs::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(unwritable(error)),
        _ => {}
    }
    sync_directory(parent)
}

pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Treats a missing file as success, for example when removing a leftover file.
pub fn unless_missing(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Replaces a private file, so that a crash leaves either its old or its new content.
pub fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    replace_file_with(path, &mut |file| file.write_all(text.as_bytes()))
}

/// Like `replace_file`, with the content that `write` writes. If that fails, the old content stays.
pub fn replace_file_with(
    path: &Path,
    write: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let new = path.with_added_extension("new");
    let mut file = private().create(true).truncate(true).open(&new)?;
    let replaced = write(&mut file).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&new, path));
    if replaced.is_err() {
        let _left_behind = fs::remove_file(&new);
    }
    replaced
}

/// Waits until no other process or thread edits the file, which `replace_file` may replace meanwhile. The
/// lock lasts until the result is dropped.
pub fn lock_for_replacing(path: &Path) -> io::Result<fs::File> {
    loop {
        let file = fs::File::open(path)?;
        file.lock()?;
        if file.metadata()?.ino() == fs::metadata(path)?.ino() {
            return Ok(file);
        }
    }
}

/// Hashes a file's content in chunks, so that a large file takes little memory.
pub fn hash(path: &Path, mut seed: u64) -> io::Result<u64> {
    let file = File::open(path)?;
    let mut chunk = Vec::new();
    while (&file).take(64 * 1024).read_to_end(&mut chunk)? > 0 {
        seed = xxhash_rust::xxh3::xxh3_64_with_seed(&chunk, seed);
        chunk.clear();
    }
    Ok(seed)
}

impl LogDirectory for FileDisk {
    type File = File;

    fn list(&mut self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_type()?.is_file()
                && let Ok(name) = entry.file_name().into_string()
                && name != LOCK
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create(&mut self, name: &str) -> io::Result<File> {
        private().create_new(true).open(self.path.join(name))
    }

    fn open(&mut self, name: &str) -> io::Result<File> {
        private().write(!self.is_read_only).open(self.path.join(name))
    }

    fn length(&mut self, file: &mut File) -> io::Result<u64> {
        Ok(file.metadata()?.len())
    }

    fn read(&mut self, file: &mut File, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        file.read_exact_at(buffer, offset)
    }

    fn write(&mut self, file: &mut File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    fn sync(&mut self, file: &mut File) -> io::Result<()> {
        failpoint::pass(FailPoint::AfterWrite);
        file.sync_data()?;
        failpoint::pass(FailPoint::AfterSync);
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        if from.starts_with("log-") {
            failpoint::pass(FailPoint::AtSegmentRelease);
        }
        let from = self.path.join(from);
        let to = self.path.join(to);
        match renameat_with(CWD, &from, CWD, &to, RenameFlags::NOREPLACE) {
            // Some file systems (NFS, overlays on old kernels) do not support `NOREPLACE`. Checking before
            // the rename is safe, because this process holds the directory's lock.
            Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOSYS) => {
                if to.try_exists()? {
                    return Err(io::ErrorKind::AlreadyExists.into());
                }
                fs::rename(&from, &to)
            }
            result => Ok(result?),
        }
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        failpoint::pass(FailPoint::AtSegmentRelease);
        fs::remove_file(self.path.join(name))
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        self.directory.sync_all()
    }
}

const LOCK: &str = "lock";
/// The text after the process id in the lock file if a CLI command, not a node, holds the lock.
const COMMAND: &str = " command";

/// An operation on a file or a directory has failed.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {source}")]
pub struct PathError {
    path: PathBuf,
    source: io::Error,
}

impl PathError {
    /// Returns a function for `map_err` that attaches `path` to an I/O error.
    pub fn at(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self { path: path.to_owned(), source }
    }
}

/// Why a thread cannot act as the owner of a data directory.
#[derive(Debug, thiserror::Error)]
pub enum OwnerError {
    #[error(transparent)]
    Directory(#[from] PathError),
    #[error(
        "{data} belongs to user {user}, and this process cannot switch to that user ({source}); \
         run the command as that user"
    )]
    Switch { data: PathBuf, user: u32, source: rustix::io::Errno },
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn only_a_denied_access_gets_the_remedy_of_the_platform() {
        let key = Path::new("key");
        let denied = [unreadable(key, Errno::ACCESS.into()), unwritable(Errno::ACCESS.into())];
        for (error, remedy) in
            denied.iter().zip([platform().remedy_to_read(key), platform().remedy_to_write()])
        {
            assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
            assert_eq!(error.to_string(), format!("Permission denied; {remedy}"));
        }
        assert!(unreadable(key, Errno::NOENT.into()).raw_os_error().is_some());
        assert!(unwritable(Errno::NOSPC.into()).raw_os_error().is_some());
    }
}
