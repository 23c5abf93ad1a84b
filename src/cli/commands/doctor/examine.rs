//! Readings of the machine and its brokers for `fogfun doctor`, which judges them.
//!
//! Each measurement is bounded in time and cleans up: it removes its test file or ends its session at the
//! broker. Nothing here touches the node's log or database.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fogfun_host::ram;

/// How long the storage test writes and syncs pages.
pub(crate) const SYNC_TIME: Duration = Duration::from_secs(2);
/// Size of the storage test's file.
pub(crate) const FILE_BYTES: usize = 8 * 1024 * 1024;
/// The test ends early after this many syncs, which are enough to judge a fast disk.
pub(crate) const SYNCS_MAX: usize = 2_000;
/// Each write of the test is one page, like a small commit of the node.
const WRITE_BYTES: usize = 4096;
const FILE_NAME: &str = "doctor.tmp";

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StorageMeasurements {
    /// Whether the file system is in RAM, where a power cut loses all data.
    pub(crate) is_memory: bool,
    /// Bytes per second of one long write with one sync at its end.
    pub(crate) bytes_per_second: u64,
    /// The time of each page write with its sync, in microseconds, ascending. Never empty.
    pub(crate) syncs_us: Vec<u64>,
}

/// Writes and syncs a file of [`FILE_BYTES`] in the directory for [`SYNC_TIME`], and removes it.
pub(crate) fn storage(directory: &Path) -> io::Result<StorageMeasurements> {
    let path = directory.join(FILE_NAME);
    let read = test_storage(&path);
    let removed = std::fs::remove_file(&path);
    let (bytes_per_second, syncs_us) = read?;
    removed?;
    Ok(StorageMeasurements { is_memory: ram::holds(directory), bytes_per_second, syncs_us })
}

fn test_storage(path: &Path) -> io::Result<(u64, Vec<u64>)> {
    let mut file = File::create(path)?;
    let begin = Instant::now();
    // Not zeros: some SD cards and file systems write zeros faster.
    let chunk: Vec<u8> = (0..=u8::MAX).cycle().take(WRITE_BYTES * 16).collect();
    for _ in 0..FILE_BYTES / chunk.len() {
        file.write_all(&chunk)?;
    }
    file.sync_data()?;
    let micros = u64::try_from(begin.elapsed().as_micros()).unwrap_or(u64::MAX).max(1);
    let bytes_per_second = FILE_BYTES as u64 * 1_000_000 / micros;
    let begin = Instant::now();
    let mut syncs_us = Vec::new();
    while syncs_us.is_empty() || (begin.elapsed() < SYNC_TIME && syncs_us.len() < SYNCS_MAX) {
        let one = Instant::now();
        let offset = (syncs_us.len() * WRITE_BYTES % FILE_BYTES) as u64;
        file.write_all_at(chunk.get(..WRITE_BYTES).unwrap_or_default(), offset)?;
        file.sync_data()?;
        syncs_us.push(u64::try_from(one.elapsed().as_micros()).unwrap_or(u64::MAX));
    }
    syncs_us.sort_unstable();
    Ok((bytes_per_second, syncs_us))
}

/// Returns the directory if it exists, or else its nearest existing ancestor.
pub(crate) fn nearest(directory: &Path) -> Option<PathBuf> {
    let absolute = std::path::absolute(directory).ok()?;
    absolute.ancestors().find(|above| above.is_dir()).map(Path::to_path_buf)
}

/// Bytes that an ordinary user may still write.
pub(crate) fn free_bytes(directory: &Path) -> io::Result<u64> {
    let status = rustix::fs::statvfs(directory)?;
    Ok(status.f_bavail.saturating_mul(status.f_frsize))
}

/// The process's limit of open files; `None` if unlimited.
pub(crate) fn descriptors_max() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// Whether the kernel's memory cgroup is enabled; `None` if unknown.
pub(crate) fn has_memory_groups() -> Option<bool> {
    let second = std::fs::read_to_string("/sys/fs/cgroup/cgroup.controllers").ok();
    let first = std::fs::read_to_string("/proc/cgroups").ok();
    memory_groups(second.as_deref(), first.as_deref())
}

fn memory_groups(controllers: Option<&str>, cgroups: Option<&str>) -> Option<bool> {
    if controllers.is_some_and(|controllers| controllers.split_whitespace().any(|word| word == "memory")) {
        return Some(true);
    }
    let of_memory = |line: &str| {
        let mut words = line.split_whitespace();
        (words.next() == Some("memory")).then(|| words.next_back() == Some("1"))
    };
    match cgroups {
        Some(cgroups) => Some(cgroups.lines().find_map(of_memory).unwrap_or(false)),
        None => controllers.map(|_| false),
    }
}

/// The file with the kernel's command line, on a Raspberry Pi.
pub(crate) fn command_line_file() -> Option<&'static str> {
    ["/boot/firmware/cmdline.txt", "/boot/cmdline.txt"].into_iter().find(|path| Path::new(path).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storage_is_measured_and_nothing_is_left() {
        let directory = tempfile::tempdir().unwrap();
        let storage = storage(directory.path()).unwrap();
        assert!(storage.bytes_per_second > 0);
        assert!(storage.syncs_us.is_sorted() && (1..=SYNCS_MAX).contains(&storage.syncs_us.len()));
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        assert!(super::storage(&directory.path().join("missing")).is_err());
    }

    #[test]
    fn the_machine_says_something() {
        assert!(fogfun_process::page_bytes().is_some_and(|bytes| bytes.is_power_of_two() && bytes >= 4096));
        let directory = tempfile::tempdir().unwrap();
        assert!(free_bytes(directory.path()).is_ok());
        assert_eq!(nearest(&directory.path().join("a/b")).as_deref(), Some(directory.path()));
    }

    #[test]
    fn memory_groups_are_found_in_both_versions() {
        assert_eq!(memory_groups(Some("cpuset cpu io memory pids\n"), None), Some(true));
        assert_eq!(memory_groups(Some("cpuset cpu io pids\n"), None), Some(false));
        let first = "#subsys_name hierarchy num_cgroups enabled\ncpuset 0 1 1\nmemory 0 60 0\n";
        assert_eq!(memory_groups(None, Some(first)), Some(false));
        assert_eq!(memory_groups(None, Some(&first.replace("60 0", "60 1"))), Some(true));
        assert_eq!(memory_groups(None, None), None);
    }
}
