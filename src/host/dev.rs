//! Says whether the node runs under `fogfun dev`, or follows it.

use std::path::Path;
use std::{fs, io};

use fogfun_core::admin::Status;
use fogfun_disk::dev_mark;
use fogfun_disk::files::{read_small_text, replace_file, unless_missing};

/// The environment variable that `fogfun dev` sets for its node.
pub const DEV_VARIABLE: &str = "FOGFUN_DEV";

/// Returns whether `fogfun dev` started this process.
pub fn is_under_dev() -> bool {
    std::env::var_os(DEV_VARIABLE).is_some()
}

/// The file of the data directory in which `fogfun dev` tells its node why the last edit was not loaded.
const RELOAD_ERROR_FILE: &str = "reload-error";

pub fn set_reload_error(data: &Path, error: &str) -> io::Result<()> {
    replace_file(&data.join(RELOAD_ERROR_FILE), error)
}

pub fn clear_reload_error(data: &Path) -> io::Result<()> {
    unless_missing(fs::remove_file(data.join(RELOAD_ERROR_FILE)))
}

/// When `fogfun dev`, which deletes its MQTT sessions at its exit, has used a node's data directory.
#[derive(Clone, Copy)]
pub(crate) enum DevModeUsage {
    Now,
    UntilThisStart,
    None,
}

impl DevModeUsage {
    pub(crate) fn new(data: &Path) -> Self {
        if is_under_dev() {
            Self::Now
        } else if dev_mark::is_set(data) {
            Self::UntilThisStart
        } else {
            Self::None
        }
    }

    /// Returns why `fogfun dev` has not loaded the last edit. Any other node ignores a leftover file.
    pub(crate) fn reload_error(self, data: &Path) -> Option<String> {
        match self {
            Self::Now => read_small_text(&data.join(RELOAD_ERROR_FILE)).ok(),
            Self::UntilThisStart | Self::None => None,
        }
    }

    /// Removes the reports of lost sessions that `fogfun dev` may have caused.
    pub(crate) fn hide_lost_sessions(self, status: &mut Status) {
        for connector in status.workers.iter_mut().flat_map(|worker| &mut worker.connectors) {
            connector.lost_session.take_if(|lost| match self {
                Self::Now => true,
                Self::UntilThisStart => lost.from_ms.is_none(),
                Self::None => false,
            });
        }
    }
}
