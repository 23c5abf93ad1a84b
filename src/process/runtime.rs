//! The directory for a node's files that need not survive a power cut: notes on which message was running at
//! a crash, and programs' sockets.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Returns the node's own directory below the service's `RUNTIME_DIRECTORY`, or `data` if there is none.
///
/// One service may start several nodes. Device and inode of `data` tell them apart, even if each has its data
/// at the same path of a container.
pub fn directory(data: &Path) -> PathBuf {
    let own = || {
        // systemd separates several directories by colons.
        let service = std::env::split_paths(&std::env::var_os("RUNTIME_DIRECTORY")?).next()?;
        if !service.is_dir() {
            return None;
        }
        let data = fs::metadata(data).ok()?;
        let own = service.join(format!("{:x}-{:x}", data.dev(), data.ino()));
        fs::create_dir_all(&own).is_ok().then_some(own)
    };
    own().unwrap_or_else(|| data.to_owned())
}
