//! Where a run prints its progress.

use crate::cli::{print, print_error};

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum Console {
    #[default]
    Output,
    /// Standard error, for a command whose output is a password.
    Errors,
    /// Each line begins with the name of this site, because several sites print at the same time.
    Site(String),
}

impl Console {
    pub(crate) fn say(&self, text: &str) {
        match self {
            Self::Output => print(text),
            Self::Errors => print_error(text),
            Self::Site(name) => print(&prefix_with_site(name, text)),
        }
    }

    pub(crate) fn warn(&self, text: &str) {
        match self {
            Self::Output | Self::Errors => print_error(text),
            Self::Site(name) => print_error(&prefix_with_site(name, text)),
        }
    }
}

fn prefix_with_site(name: &str, text: &str) -> String {
    let lines: Vec<String> =
        text.trim_start_matches('\n').lines().map(|line| format!("{name} | {line}")).collect();
    if lines.is_empty() { format!("{name} |") } else { lines.join("\n") }
}
