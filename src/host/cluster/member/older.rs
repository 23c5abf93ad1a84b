//! Whether a member of the cluster may not know questions to HTTP egresses.
//!
//! A member that is away has not gossiped to a process that started later. So the last result is kept in a
//! file, and stands in for such a member. Otherwise a power cut that one board does not survive would make
//! all questions fail.

use std::path::{Path, PathBuf};

use fogfun_process::detach;

use crate::cluster::outside;

pub struct OlderBoard {
    exists: bool,
    file: PathBuf,
}

impl OlderBoard {
    pub fn read(data: &Path) -> Self {
        let file = data.join("older-board");
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        Self { exists: text.parse().unwrap_or(true), file }
    }

    pub(super) fn exists(&self) -> bool {
        self.exists
    }

    /// Returns whether that is a change. Another thread saves a change, because the disk may hang.
    pub(super) fn replace(&mut self, exists: bool) -> bool {
        if exists == self.exists {
            return false;
        }
        self.exists = exists;
        let file = self.file.clone();
        detach(move || outside::note(&file, &exists.to_string()));
        true
    }
}
