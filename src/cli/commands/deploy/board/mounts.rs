//! Where a Swarm's container sees the secret files of the application's folder.

use std::path::{Component, Path};

pub(crate) const PAGE_USERS: &str = "page-users";
pub(crate) const PAGE_USERS_TARGET: &str = "/var/lib/fogfun/users";
const FOLDER_TARGET: &str = "/etc/fogfun/";

/// Returns where a container sees a secret file of the folder.
pub(crate) fn target_of(name: &str) -> String {
    if name == PAGE_USERS { PAGE_USERS_TARGET.to_owned() } else { format!("{FOLDER_TARGET}{name}") }
}

/// Undoes [`target_of`]. Returns `None` for a path outside the application's folder.
pub(crate) fn name_in_folder(path: &str) -> Option<&str> {
    let name =
        if path == PAGE_USERS_TARGET { PAGE_USERS } else { path.strip_prefix(FOLDER_TARGET).unwrap_or(path) };
    Path::new(name).components().all(|part| matches!(part, Component::Normal(_))).then_some(name)
}
