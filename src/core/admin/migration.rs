//! A migration: the rename or the deletion of states for all ids, and its progress.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::wording::shell_quoted;
use crate::value::TypeName;

/// The id under which a state migration is stored. The worker that owns this id coordinates the other
/// workers.
pub const MIGRATION_ID: &str = "fogfun/migration";

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Migration {
    pub function_type: String,
    /// The name of one state. `None` stands for all states of the function type.
    pub name: Option<String>,
    pub action: Action,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Action {
    /// Counts what [`Delete`](Self::Delete) would delete, and changes nothing.
    Count,
    Delete,
    /// `to` is the new state name if the migration has a `name`, and otherwise the new function type.
    Rename {
        to: String,
        replace: bool,
    },
}

impl Migration {
    /// `None` unless the migration renames.
    pub fn rename(&self) -> Option<Rename> {
        let Action::Rename { to, .. } = &self.action else { return None };
        Some(Rename { function_type: self.function_type.clone(), name: self.name.clone(), to: to.clone() })
    }

    /// The command that starts this migration, or shows its progress if it is already running.
    pub fn command(&self) -> String {
        let mut source = shell_quoted(&self.function_type);
        if let Some(name) = &self.name {
            source = format!("{source} {}", shell_quoted(name));
        }
        match &self.action {
            Action::Count => format!("fogfun state delete {source} --all-ids"),
            Action::Delete => format!("fogfun state delete {source} --all-ids --yes"),
            Action::Rename { to, .. } => format!("fogfun state rename {source} {}", shell_quoted(to)),
        }
    }
}

/// A rename of a state or a function type that a module declares. Its fields have the same meaning as those
/// of a [`Migration`].
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct Rename {
    pub function_type: String,
    pub name: Option<String>,
    pub to: String,
}

impl Rename {
    pub fn migration(&self) -> Migration {
        let action = Action::Rename { to: self.to.clone(), replace: false };
        Migration { function_type: self.function_type.clone(), name: self.name.clone(), action }
    }

    /// The function type and the state's name before the rename.
    pub fn former(&self) -> (&str, Option<&str>) {
        (&self.function_type, self.name.as_deref())
    }

    /// The function type and the state's name after the rename.
    pub fn present(&self) -> (&str, Option<&str>) {
        match self.name {
            Some(_) => (&self.function_type, Some(&self.to)),
            None => (&self.to, None),
        }
    }

    /// The function type after the rename. `None` if its name is invalid.
    pub fn present_type(&self) -> Option<TypeName> {
        TypeName::parse(self.present().0).ok()
    }

    /// Describes [`NameCheck::Failed`], in a sentence without a full stop.
    pub fn mismatch(&self) -> String {
        let kind = if self.name.is_some() { "state" } else { "function" };
        format!("module.yaml renames {self}, but the program has no {kind} `{}`", self.to)
    }

    /// Whether this function type, or this state of it, is an old name from which the rename moves all data
    /// away.
    pub fn retires(&self, (function_type, name): (&str, Option<&str>)) -> bool {
        self.function_type == function_type && (self.name.is_none() || self.name.as_deref() == name)
    }
}

impl fmt::Display for Rename {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "the state `{name}` of {} to `{}`", self.function_type, self.to),
            None => write!(f, "{} to {}", self.function_type, self.to),
        }
    }
}

/// A rename of a state or function type that keeps a function from running, with the reason.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct RenameStatus {
    pub rename: Rename,
    /// Whether the module still declares the rename. If not, the data was already renamed, and the function
    /// is blocked because code that uses the old name would find no state.
    pub is_declared: bool,
    /// Why a declared rename was refused. If this is `None`, the rename is waiting for the other boards.
    pub problem: Option<String>,
    /// Whether the program declares the new name of the state or function. The function does not run until
    /// this check has passed.
    pub name_check: NameCheck,
}

/// Whether a function's program declares the new name of a rename.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
#[serde(rename_all = "kebab-case", from = "String")]
pub enum NameCheck {
    /// The program declares the new name, or cannot report its names.
    #[default]
    Passed,
    Unanswered,
    Failed,
}

/// Reads the check from a string, because the status reader passes an empty string for a missing field.
impl From<String> for NameCheck {
    fn from(keyword: String) -> Self {
        match keyword.as_str() {
            "unanswered" => Self::Unanswered,
            "failed" => Self::Failed,
            _ => Self::Passed,
        }
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct MigrationStatus {
    /// The result of [`Migration::command`].
    pub command: String,
    pub is_running: bool,
    /// What the migration's first stage, which only counts, has found so far. It is empty if the node has
    /// restarted since that stage.
    pub found: MigrationCounts,
    /// What the migration has moved or deleted since the node started.
    pub changed: MigrationCounts,
    /// Why a running migration cannot continue, or why a finished one was refused.
    pub problem: Option<String>,
    /// Whether the migration has released the old name of an earlier rename, so that a function can use it
    /// again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_freed_name: bool,
}

impl MigrationStatus {
    /// The migration's progress, in a few words.
    pub fn progress(&self) -> String {
        let done = self.changed.entries;
        match self.found.entries {
            0 => format!("{done} entries done"),
            found => format!("{done} of {found} entries done"),
        }
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
#[serde(default)]
pub struct MigrationCounts {
    /// The number of ids that have at least one of the counted entries.
    pub ids: u64,
    /// Persisted values, and the entries of tables and lists.
    pub entries: u64,
    /// States that exist under the old name and under the new one.
    pub conflicts: u64,
    pub timers: u64,
    pub messages: u64,
    pub dead_letters: u64,
}

impl MigrationCounts {
    pub fn add(&mut self, other: &Self) {
        self.ids += other.ids;
        self.entries += other.entries;
        self.conflicts += other.conflicts;
        self.timers += other.timers;
        self.messages += other.messages;
        self.dead_letters += other.dead_letters;
    }
}
