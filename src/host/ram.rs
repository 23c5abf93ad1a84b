//! Finds out whether a directory is kept in RAM, where a reboot erases it.
//!
//! A directory is in RAM on tmpfs, ramfs and zram, and under an overlay whose upper layer is on one of them.
//! A container cannot see the upper layer of an overlay of its host, so such an overlay is treated as a disk.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::{statfs, statvfs};

use super::hardware;

pub const REMEDY: &str = "put the data directory on a disk; if Raspberry Pi OS uses its overlay file system, \
    also set `overlayroot=tmpfs:recurse=0` in cmdline.txt";

/// Returns a sentence for the operator if `data` is in RAM.
pub fn warning(data: &Path) -> Option<String> {
    holds(data).then(|| format!("{} is in RAM, so a reboot erases all state: {REMEDY}", data.display()))
}

/// Whether RAM holds `path`, or its nearest ancestor if it does not exist yet.
pub fn holds(path: &Path) -> bool {
    let directory = hardware::nearest_real(path);
    let written = upper_layer(&directory).unwrap_or(directory);
    // The field's width and signedness differ between architectures.
    let kind = statfs(&written).map(|status| i128::from(status.f_type) & 0xFFFF_FFFF);
    matches!(kind, Ok(TMPFS | RAMFS))
        || hardware::read(&written).disks.iter().any(|disk| disk.name.starts_with("zram"))
}

/// If `directory` is on an overlay file system, returns the overlay's upper directory, which receives the
/// writes.
fn upper_layer(directory: &Path) -> Option<PathBuf> {
    let mounts = fs::read("/proc/self/mountinfo").ok()?;
    let upper = hardware::nearest_real(&upper_path(&String::from_utf8_lossy(&mounts), directory)?);
    // In a container, the upper directory's path may lead to another file system. Accept it only if the sizes
    // match, since an overlay reports the size of its upper layer.
    (statvfs(&upper).ok()?.f_blocks == statvfs(directory).ok()?.f_blocks).then_some(upper)
}

fn upper_path(mounts: &str, directory: &Path) -> Option<PathBuf> {
    let options = hardware::mount_of(mounts, directory)?.options;
    let escaped = options.split(',').find_map(|option| option.strip_prefix("upperdir="))?;
    Some(escaped.replace(r"\040", " ").into())
}

const TMPFS: i128 = 0x0102_1994;
const RAMFS: i128 = 0x8584_58F6;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_innermost_mount_names_the_upper_layer() {
        let mounts = "1 0 0:52 / / rw - overlay overlayroot rw,lowerdir=/a,upperdir=/my\\040ram/up,workdir=/w\n\
                      2 1 8:1 / /stick rw - ext4 /dev/sda1 rw\n";
        assert_eq!(upper_path(mounts, Path::new("/var/lib/fogfun")), Some("/my ram/up".into()));
        assert_eq!(upper_path(mounts, Path::new("/stick/fogfun")), None);
    }
}
