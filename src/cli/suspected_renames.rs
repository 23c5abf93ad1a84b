//! Makes `install` refuse a version whose state seems renamed.
//!
//! Root must not import an application, so the service runs `check` before the first start of a version. The
//! node is stopped at that moment, and the data is still as the earlier version has left it.

use std::path::Path;

use fogfun_core::admin::SuspectedRename;
use fogfun_core::admin::suspected_rename::StoredName;

use super::{Failure, migrate};
use crate::loading::review::Review;

/// The variable with which `install` asks `check` to fail for a suspected rename.
pub(super) const INSTALL_VARIABLE: &str = "FOGFUN_INSTALLING";

/// In the `check` of `install`, fails if the new code would leave stored values behind.
pub(super) fn refuse_for_install(review: &Review, data: &Path) -> Result<(), Failure> {
    if std::env::var_os(INSTALL_VARIABLE).is_none() {
        return Ok(());
    }
    // If the data cannot be read here, the node itself decides whether the class waits.
    let has_values = |(function_type, name): StoredName<'_>| {
        migrate::count_ids(data, function_type, name).is_ok_and(|ids| ids > 0)
    };
    let harmful = review.suspects.iter().filter(|suspect| suspect.loses_values(has_values));
    let refusals: Vec<String> = harmful.map(SuspectedRename::refusal).collect();
    if refusals.is_empty() { Ok(()) } else { Err(refusals.join("\n").into()) }
}

/// Returns the refusals in the log of a first start, if there are any.
pub(super) fn refusals_in(log: &str) -> Option<String> {
    let lines: Vec<&str> = log.lines().collect();
    let refusals = lines.windows(3).filter(|lines| lines[0].ends_with(SuspectedRename::HARM));
    let mut refusals: Vec<String> = refusals.map(|lines| lines.join("\n")).collect();
    refusals.dedup();
    (!refusals.is_empty()).then(|| refusals.join("\n"))
}
