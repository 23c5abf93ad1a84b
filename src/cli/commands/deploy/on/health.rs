//! Adds the shared address to the commands that say whether all is well. The nodes do not know that address.

use crate::cli::arguments::{ClusterCommand, Command};
use crate::cli::{Exit, Failure, print, print_error};

/// The output of a command that says whether all is well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HealthReport {
    /// A plain `status`, which also names the holder of the shared address.
    Summary,
    Tables,
    Json,
}

impl HealthReport {
    pub(super) fn from_command(command: &Command) -> Option<Self> {
        match command {
            // These options ask about one node.
            Command::Status(status) if status.healthy || status.ready || status.serves => None,
            Command::Status(status) if status.json => Some(Self::Json),
            Command::Status(status) if status.all => Some(Self::Tables),
            Command::Status(_) => Some(Self::Summary),
            Command::Cluster(cluster) => match &cluster.command {
                ClusterCommand::Status(status) if status.json => Some(Self::Json),
                ClusterCommand::Status(_) => Some(Self::Tables),
                _ => None,
            },
            _ => None,
        }
    }

    /// Runs the command with `ask_nodes`. `address` is the row of `status` about the shared address, or else
    /// its problem. That comes first, and changes the exit code.
    pub(super) fn with_address(
        self,
        address: Result<Option<String>, String>,
        ask_nodes: impl FnOnce() -> Result<Exit, Failure>,
    ) -> Result<Exit, Failure> {
        match &address {
            Err(problem) if self == Self::Json => print_error(problem),
            Err(problem) => print(&format!("{problem}\n\nApart from the shared address:")),
            Ok(_) => {}
        }

        let exit = ask_nodes()?;
        if let (Self::Summary, Ok(Some(row))) = (self, &address) {
            print(row);
        }
        Ok(if exit == Exit::Done && address.is_err() { Exit::Degraded } else { exit })
    }
}
