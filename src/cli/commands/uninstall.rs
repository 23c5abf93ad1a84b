//! The command `uninstall`: removes the systemd service, and keeps its settings and data.

use super::install::InstallRoot;
use crate::cli::arguments::Uninstall;
use crate::cli::{Exit, Failure, print};

pub(crate) fn uninstall(arguments: &Uninstall) -> Result<Exit, Failure> {
    let root = InstallRoot::new(arguments.root.as_deref(), arguments.dry_run)?;
    root.uninstall()?;
    print(
        "Kept: /var/lib/fogfun (the state of every function), /etc/fogfun, /etc/default/fogfun, the user fogfun",
    );
    Ok(Exit::Done)
}
