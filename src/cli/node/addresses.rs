//! Parses addresses on the command line, and warns of a function type that the application does not have.

use std::path::Path;

use fogfun_core::admin::objects::Class;
use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_host::operator::declarations;

use super::ask;
use crate::cli::print_error;

/// The subcommand of `timers` that cancels a timer. It cannot be a function type, because it has no slash.
pub(crate) const CANCEL: &str = "cancel";

/// Splits an argument `TYPE/ID`, as `status` prints it, into the separate type and id that `state`, `call`,
/// `timers` and `messages drop` expect. Other commands are left unchanged; `why` parses both forms itself.
pub(crate) fn with_address_split<'w>(words: &[&'w str]) -> Vec<&'w str> {
    let (first, id_option) = match words {
        ["state", "get" | "set" | "delete", ..] | ["timers", CANCEL, ..] => (2, None),
        ["state", "list", ..] | ["messages", "drop", ..] => (2, Some("--id")),
        ["timers" | "call", ..] => (1, None),
        _ => return words.to_vec(),
    };
    let is_positional = |at: &usize| !words[*at].starts_with('-') && !takes_value(words[at - 1]);
    let mut split = words.to_vec();
    if let Some(at) = (first..words.len()).find(is_positional)
        && let Some((end, _)) = words[at].match_indices('/').nth(1)
    {
        let function_type = &words[at][..end];
        let id = &words[at][end + 1..];
        split.splice(at..=at, [function_type].into_iter().chain(id_option).chain([id]));
    }
    split
}

/// Whether the word is an option with a value, in the commands that take an address.
pub(crate) fn takes_value(word: &str) -> bool {
    word.starts_with("--") && !["--", "--json", "--yes", "--all-ids", "--all-objects"].contains(&word)
}

pub(crate) fn class_of(data: &Path, function_type: &str) -> Option<Class> {
    declarations::read(data).objects.remove(function_type)
}

/// Prints a warning if the application has no such function type. A command calls this when it finds nothing.
pub(crate) fn warn_of_unknown_type(data: &Path, function_type: &str) {
    if let Err(text) = check_type(data, function_type) {
        print_error(&text);
    }
}

/// Fails if the application is known to have no such function type.
pub(crate) fn check_type(data: &Path, function_type: &str) -> Result<(), String> {
    let declared = declarations::read(data);
    let known: Vec<&str> = declared.objects.keys().chain(&declared.functions).map(String::as_str).collect();
    if known.contains(&function_type) {
        return Ok(());
    }
    // The node routes every type in a Python application's namespace to that application, so only the stored
    // declarations show which of these types exist.
    let is_of_application = !known.is_empty()
        && function_type.split_once('/').is_none_or(|(namespace, _)| namespace == declared.name);
    let binds = AdminRequest::Binds { function_type: function_type.to_owned() };
    let is_unbound = || {
        let line = ask::running(data, &binds).ok().flatten().unwrap_or_default();
        matches!(AdminReply::decode(line.as_bytes()), Ok(AdminReply::Done { count: 0 }))
    };
    if is_of_application || is_unbound() {
        let others = if known.is_empty() { String::new() } else { format!("; it has {}", known.join(", ")) };
        return Err(format!("the application has no function type `{function_type}`{others}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_in_one_word_is_split_and_no_other_word_is() {
        for (given, expected) in [
            ("state get a/f/x/y n", "state get a/f x/y n"),
            ("state set --data /var/lib/d a/f/x n b/c/d", "state set --data /var/lib/d a/f x n b/c/d"),
            ("state set a/f b/c/d n 1", "state set a/f b/c/d n 1"),
            ("state delete --yes a/f/x", "state delete --yes a/f x"),
            ("messages drop a/f/x --yes", "messages drop a/f --id x --yes"),
            ("timers cancel a/f/x off", "timers cancel a/f x off"),
            ("call a/f/x move b/c/d", "call a/f x move b/c/d"),
            ("timers a/f/x", "timers a/f x"),
            ("state import a/f b/c/d.csv", "state import a/f b/c/d.csv"),
        ] {
            assert_eq!(with_address_split(&given.split(' ').collect::<Vec<_>>()).join(" "), expected);
        }
    }
}
