//! Remembers the features and size limits that all members support.
//!
//! A process learns what a member supports from gossip, so it knows nothing about a member that has been
//! offline since the process started. The last result is therefore stored in files, and used for such a
//! member. Otherwise, if one board did not come back after a power cut, the size limits and the
//! features would drop.

use std::path::{Path, PathBuf};

use fogfun_core::limits::SizeLimits;
use fogfun_core::support::{ClusterCapabilities, DataFeatures};
use fogfun_process::detach;

use crate::cluster::exclusion_markers;

pub struct StoredCapabilities {
    support: ClusterCapabilities,
    data: PathBuf,
}

impl StoredCapabilities {
    pub fn read(data: &Path) -> Self {
        let read = |name| std::fs::read_to_string(data.join(name)).unwrap_or_default();
        // After an upgrade with all boards stopped, the file is that of a version that no member runs.
        let features = DataFeatures(read(FEATURES_FILE).parse().unwrap_or(0)).max(DataFeatures::LAST_RELEASE);
        let sizes = SizeLimits::from_memory(read(MEMORY_FILE).parse().unwrap_or(0));
        Self {
            support: ClusterCapabilities { features, sizes, is_short_of_room: false },
            data: data.to_owned(),
        }
    }

    pub(super) fn get(&self) -> ClusterCapabilities {
        self.support
    }

    /// Returns whether `support` differs from the previous value. Another thread saves a change, because the
    /// disk may hang.
    pub(super) fn replace(&mut self, support: ClusterCapabilities) -> bool {
        if support == self.support {
            return false;
        }
        self.support = support;
        let data = self.data.clone();
        detach(move || save(&data, support));
        true
    }
}

fn save(data: &Path, ClusterCapabilities { features, sizes, .. }: ClusterCapabilities) {
    exclusion_markers::note(&data.join(FEATURES_FILE), &features.0.to_string());
    exclusion_markers::note(&data.join(MEMORY_FILE), &sizes.memory_bytes().to_string());
}

const FEATURES_FILE: &str = "older-board";
const MEMORY_FILE: &str = "least-memory";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_saved_is_read_and_has_at_least_the_features_of_the_last_release() {
        let data = tempfile::tempdir().unwrap();
        for memory_bytes in [0, 200_000_007, u64::MAX] {
            let support = ClusterCapabilities::newest(SizeLimits::from_memory(memory_bytes));
            save(data.path(), support);
            assert_eq!(StoredCapabilities::read(data.path()).get(), support);
        }
        for text in ["", "false", "9", "13"] {
            std::fs::write(data.path().join(FEATURES_FILE), text).unwrap();
            let features = StoredCapabilities::read(data.path()).get().features;
            assert_eq!(features, DataFeatures::LAST_RELEASE);
        }
    }
}
