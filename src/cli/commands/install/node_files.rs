//! Recognises what a node and its commands write into a data directory. The user may keep other files there.

use std::path::Path;

use crate::loading::module_file::has_application;

/// Files that only a node's directory has. They remain if the user deletes the state to start afresh.
const MARKS: [&str; 2] = ["dev-only", "page-key"];
const STATE: [&str; 2] = ["base", "log"];
/// The other entries, apart from sockets.
const OTHERS: [&str; 19] = [
    "addresses",
    "base.empty",
    "base.part",
    "base.rebuilt",
    "clock",
    "clock-set",
    "declarations",
    "doctor.tmp",
    "journal",
    "least-memory",
    "metrics-moved",
    "names",
    "notes",
    "older-board",
    "opened-files",
    "reload-error",
    "served",
    "users",
    "wiring",
];
/// The directories of state that was set aside. A time such as `20261222T162004Z` follows each prefix.
const SET_ASIDE: [&str; 3] = ["alone-", "damaged-", "given-up-"];

pub(super) fn is_data_directory(directory: &Path) -> bool {
    // An application may have packages that are called `base` and `log`.
    let has_state = STATE.iter().all(|name| directory.join(name).is_dir()) && !has_application(directory);
    has_state || MARKS.iter().any(|name| directory.join(name).is_file())
}

/// Whether the entry with this name in a data directory is the node's.
pub(super) fn is_of_node(name: &str) -> bool {
    // A file has this extension until it replaces its older version.
    let name = name.strip_suffix(".new").unwrap_or(name);
    let is_set_aside = SET_ASIDE.iter().filter_map(|prefix| name.strip_prefix(prefix)).any(begins_with_time);
    is_set_aside || [&MARKS[..], &STATE, &OTHERS].iter().any(|names| names.contains(&name))
}

fn begins_with_time(text: &str) -> bool {
    let Some((date, _)) = text.split_once('T') else { return false };
    date.len() == "20261222".len() && date.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_only_resembles_the_nodes_is_the_users() {
        for name in ["page-key.new", "base.new", "damaged-20261222T162004Z-2", "alone-20261222T162004Z"] {
            assert!(is_of_node(name), "{name}");
        }
        for name in ["users.csv", "notes.txt", "damaged-goods.csv", "damaged-2026.csv", "prices.new"] {
            assert!(!is_of_node(name), "{name}");
        }
    }
}
