//! A stored name that an edit of the code has removed, while it has added one that seems to replace it.

use serde::{Deserialize, Serialize};

use super::{Action, Migration, Rename};
use crate::value::TypeName;

/// A class, or a field, table or windows of one, that seems renamed. The new code would start again from
/// default values, so the class waits until the stored states or the user have decided.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct SuspectedRename {
    pub function_type: String,
    /// The name of the state that is gone. `None` if the function type is gone.
    pub name: Option<String>,
    /// The new states, or the new function types, of which any may be the replacement.
    pub new_names: Vec<String>,
    /// The function type of the new states, if a field has moved to another class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved_to: Option<String>,
    /// What seems renamed, with the line of the new code, in a sentence without a full stop.
    pub finding: String,
    /// What to write in the code to keep the stored name, such as "give it `Field(…, name="total")`".
    pub remedy: String,
    /// Whether the code spells out each new stored name, as the remedy of an earlier rename does.
    #[serde(skip)]
    pub is_spelled_out: bool,
}

/// A function type with one of its states, or with `None` for all of them.
pub type StoredName<'a> = (&'a str, Option<&'a str>);

impl SuspectedRename {
    /// The advice that follows [`text`](Self::text).
    pub const ADVICE: &str = "Its messages are kept.";
    /// The end of the first of the three lines of a [`refusal`](Self::refusal).
    pub const HARM: &str = ", so it would start again from default values.";

    /// Whether the new code would leave stored values behind. It does not if the old name has none, or if it
    /// returns to names that all have values.
    pub fn loses_values(&self, mut has_values: impl FnMut(StoredName<'_>) -> bool) -> bool {
        has_values(self.former()) && !self.present().all(has_values)
    }

    pub fn former(&self) -> StoredName<'_> {
        (&self.function_type, self.name.as_deref())
    }

    pub fn present(&self) -> impl Iterator<Item = StoredName<'_>> {
        self.new_names.iter().map(|new| match self.name {
            Some(_) => (self.moved_to.as_deref().unwrap_or(&self.function_type), Some(new.as_str())),
            None => (new.as_str(), None),
        })
    }

    /// Whether this function type must wait. A type that is gone waits too, so that its timers and messages
    /// do not become dead letters.
    pub fn holds(&self, function_type: &str) -> bool {
        self.function_type == function_type || self.present().any(|(new, _)| new == function_type)
    }

    /// The function types that must wait for any of `suspects`.
    pub fn held_types(suspects: &[Self]) -> Vec<TypeName> {
        let names = suspects.iter().flat_map(|suspect| suspect.present().chain([suspect.former()]));
        names.filter_map(|(function_type, _)| TypeName::parse(function_type).ok()).collect()
    }

    /// Tells the operator of a node that runs the new code which class waits, and how to keep its values.
    /// Each case has a way that needs no shell. The text has no final full stop.
    pub fn text(&self) -> String {
        let Self { function_type, name, .. } = self.clone();
        format!(
            "{}. If the two are unrelated, start once with both in the code, or delete the old values with \
             `{}`",
            self.text_of_rename(),
            Migration { function_type, name, action: Action::Count }.command()
        )
    }

    fn text_of_rename(&self) -> String {
        let Self { function_type, finding, remedy, .. } = self;
        let waits = format!("waits instead of starting again from default values. {finding}. If so,");
        if let Some(new) = &self.moved_to {
            return format!("{new}, and {function_type} too, {waits} {remedy}, and restart the node");
        }
        if self.name.is_some() {
            return format!("{function_type} {waits} {remedy}, and restart the node");
        }

        let new = if let [only] = &self.new_names[..] { only } else { "NEW_TYPE" };
        let rename = Rename { function_type: function_type.clone(), name: None, to: new.to_owned() };
        format!(
            "{} {waits} run `{}`, or add a document `fogfun.state.v1/rename` with `{{function: {new}, \
             formerly: {function_type}}}` to module.yaml. You can also {remedy}, but the messages that wait \
             now would stay behind",
            self.new_names.join(", "),
            rename.migration().command()
        )
    }

    /// Says why `install` and `deploy` refuse the new code. It advises no command, because the old code still
    /// runs, and would start again from default values after a `state rename` or a `state delete`.
    pub fn refusal(&self) -> String {
        format!(
            "{}{}\nIf so, {}.\nIf the two are \
             unrelated, take two steps: first add the new one beside the old one, and then remove the \
             old one.",
            self.finding,
            Self::HARM,
            self.remedy
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_lost_only_if_the_old_name_has_some_and_a_new_name_has_none() {
        let suspect = SuspectedRename {
            name: Some("old".to_owned()),
            new_names: vec!["one".to_owned(), "two".to_owned()],
            ..SuspectedRename::default()
        };
        let loses = |stored: &[&str]| suspect.loses_values(|(_, name)| stored.contains(&name.unwrap()));
        assert!(loses(&["old"]) && loses(&["old", "one"]));
        assert!(!loses(&[]) && !loses(&["one"]) && !loses(&["old", "one", "two"]));
    }
}
