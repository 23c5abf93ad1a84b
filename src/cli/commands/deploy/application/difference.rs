//! One line of the list that `deploy` shows before it changes a board. It never holds a secret.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Difference {
    pub(crate) effect: ChangeEffect,
    pub(crate) subject: ChangeSubject,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeEffect {
    Add,
    Change,
    /// The setting or user is missing from the application's folder, but stays on the boards.
    Keep,
    Remove,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChangeSubject {
    /// A variable, a secret file or an option.
    Setting(String),
    Users {
        list: String,
        names: Vec<String>,
    },
    File(String),
    Topic(String),
}

impl ChangeEffect {
    pub(crate) fn on(self, subject: ChangeSubject) -> Difference {
        Difference { effect: self, subject }
    }

    pub(crate) fn on_setting(self, text: impl Into<String>) -> Difference {
        self.on(ChangeSubject::Setting(text.into()))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = &self.subject;
        match self.effect {
            ChangeEffect::Add => write!(formatter, "add     {subject}"),
            ChangeEffect::Change => write!(formatter, "change  {subject}"),
            ChangeEffect::Keep => write!(formatter, "keep    {subject} (only on the boards)"),
            ChangeEffect::Remove => write!(formatter, "remove  {subject}"),
        }
    }
}

impl fmt::Display for ChangeSubject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setting(text) => formatter.write_str(text),
            Self::Users { list, names } => write!(formatter, "in {list}: {}", names.join(", ")),
            Self::File(name) => write!(formatter, "the file {name}"),
            Self::Topic(filter) => write!(formatter, "the subscription to {filter}"),
        }
    }
}
