//! Says whether the node runs under `fogfun dev`, or follows it.

use std::path::Path;

use fogfun_core::admin::Status;
use fogfun_disk::dev_mark;

/// The environment variable that `fogfun dev` sets for its node.
pub const DEV_VARIABLE: &str = "FOGFUN_DEV";

/// Returns whether `fogfun dev` started this process.
pub fn is_under_dev() -> bool {
    std::env::var_os(DEV_VARIABLE).is_some()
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
