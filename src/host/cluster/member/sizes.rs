//! The memory of the cluster's smallest worker, from which the limits on sizes follow.
//!
//! A member that is away has not gossiped to a process that started later. So the last result is kept in a
//! file, and stands in for such a member. Otherwise a power cut that one board does not survive would lower
//! the limits.

use std::path::{Path, PathBuf};

use fogfun_core::limits::SizeLimits;
use fogfun_process::detach;

use crate::cluster::outside;

pub struct LeastMemory {
    /// 0 until all members have gossiped more than the default limits need.
    bytes: u64,
    file: PathBuf,
}

impl LeastMemory {
    pub fn read(data: &Path) -> Self {
        let file = data.join("least-memory");
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        Self { bytes: text.parse().unwrap_or(0), file }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn sizes(&self) -> SizeLimits {
        SizeLimits::of_memory(self.bytes)
    }

    /// Returns whether the limits change. Another thread saves a change, because the disk may hang.
    pub(super) fn replace(&mut self, bytes: u64) -> bool {
        if SizeLimits::of_memory(bytes) == self.sizes() {
            return false;
        }
        self.bytes = bytes;
        let file = self.file.clone();
        detach(move || outside::note(&file, &bytes.to_string()));
        true
    }
}
