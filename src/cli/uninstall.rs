//! The command `uninstall`: removes the systemd service, and keeps its settings and data.

use super::arguments::Uninstall;
use super::install::InstallRoot;
use super::{Exit, Failure, print};

pub(super) fn uninstall(arguments: &Uninstall) -> Result<Exit, Failure> {
    let root = InstallRoot::new(arguments.root.as_deref(), arguments.dry_run)?;
    root.uninstall()?;
    print(
        "Kept: /var/lib/fogfun (the state of every function), /etc/fogfun, /etc/default/fogfun, the user fogfun",
    );
    Ok(Exit::Done)
}
