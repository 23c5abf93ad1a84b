//! What the commands do about state that seems renamed: `check` warns, `install` refuses, and `state release`
//! ends the wait.
//!
//! Root must not import an application, so the service runs `check` before the first start of a version. The
//! node is stopped at that moment, and the data is still as the earlier version has left it.

use std::path::Path;

use fogfun_core::admin::suspected_rename::{StoredName, UnrelatedNames};
use fogfun_core::admin::{AdminReply, AdminRequest, SuspectedRename};

use super::migrate;
use crate::cli::arguments::StateRelease;
use crate::cli::commands::status;
use crate::cli::node::ask;
use crate::cli::{Exit, Failure, print, print_error};
use crate::loading::review::Review;

/// The variable with which `install` asks `check` to fail for a suspected rename.
pub(crate) const INSTALL_VARIABLE: &str = "FOGFUN_INSTALLING";

/// Says which classes will wait. The `check` of `install` fails instead.
pub(crate) fn check(review: &Review, data: &Path) -> Result<(), Failure> {
    if review.suspects.is_empty() {
        return Ok(());
    }

    // If the data cannot be read here, the node itself decides whether the class waits.
    let unrelated = unrelated_names(data).unwrap_or_default();
    let has_values = |(function_type, name): StoredName<'_>| {
        migrate::count_ids(data, function_type, name).is_ok_and(|ids| ids > 0)
    };
    let harmful = review.suspects.iter().filter(|it| !unrelated.excuses(it) && it.loses_values(has_values));

    if std::env::var_os(INSTALL_VARIABLE).is_none() {
        harmful.for_each(|suspect| print_error(&format!("warning: {}", suspect.forecast())));
        return Ok(());
    }
    let refusals: Vec<String> = harmful.map(SuspectedRename::refusal).collect();
    if refusals.is_empty() { Ok(()) } else { Err(refusals.join("\n").into()) }
}

/// Runs `state release`. Only the running node knows for which names a class waits.
pub(crate) fn release(StateRelease { function_type, data }: StateRelease) -> Result<Exit, Failure> {
    let mut suspects = status::ask_running_node(&data)?.node.suspected_renames;
    suspects.retain(|suspect| suspect.holds(&function_type));
    if suspects.is_empty() {
        let text =
            format!("{function_type} does not wait because of a rename; `fogfun status` shows what waits");
        return Err(Failure(Exit::NotFound, text));
    }

    let mut unrelated = unrelated_names(&data)?;
    for suspect in &suspects {
        unrelated.add(suspect);
    }
    let json = serde_json::to_string(&unrelated).map_err(|error| error.to_string())?;
    ask::count(&data, &AdminRequest::UnrelatedNamesSet { json })?;

    for suspect in &suspects {
        print(&format!("released, although {}", suspect.finding));
    }
    Ok(Exit::Done)
}

fn unrelated_names(data: &Path) -> Result<UnrelatedNames, Failure> {
    match ask::reply(data, &AdminRequest::UnrelatedNamesGet)? {
        AdminReply::StoredJson { json } => Ok(UnrelatedNames::parse(&json)),
        _ => Err(ask::unexpected()),
    }
}

/// Returns the refusals in the log of a first start, if there are any.
pub(crate) fn refusals_in(log: &str) -> Option<String> {
    let lines: Vec<&str> = log.lines().collect();
    let refusals =
        lines.windows(3).filter(|lines| SuspectedRename::HARMS.iter().any(|harm| lines[0].ends_with(harm)));
    let mut refusals: Vec<String> = refusals.map(|lines| lines.join("\n")).collect();
    refusals.dedup();
    (!refusals.is_empty()).then(|| refusals.join("\n"))
}
