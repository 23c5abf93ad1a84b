//! A stored name that an edit of the code has removed, while it has added one that seems to replace it.

use serde::{Deserialize, Serialize};

use super::Rename;
use super::wording::shell_quoted;
use crate::value::TypeName;

/// A class, or a field, attribute, fixed id, table or windows of one, that seems renamed. The new code would
/// start again from default values, so the class waits until the stored states or the user have decided.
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
    /// Set if the state `name` stays. There are no `new_names` then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<RenamedPart>,
    /// What seems renamed, with the line of the new code, in a sentence without a full stop.
    pub finding: String,
    /// What to write in the code to keep the stored name, such as "mark it with `#[stored("total")]`".
    pub remedy: String,
    /// Whether the code spells out each new stored name, as the remedy of an earlier rename does.
    #[serde(skip)]
    pub is_spelled_out: bool,
    /// Whether the node runs under `dev`, which loads the code when it is saved.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_under_dev: bool,
}

/// What seems renamed within a state, or beside it.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum RenamedPart {
    /// The key of an attribute that is gone, and those that may replace it.
    Attribute { old: String, new: Vec<String> },
    /// The fixed id of a class that publishes the state.
    Id { old: String, new: String },
    /// The position of an item of a `NamedTuple`.
    Position { old: usize, new: usize },
}

/// The pairs of names that an operator has declared unrelated with `state release`, the newest last.
///
/// The node stores them with its data, so that they hold on every board. A pair has no direction, so it also
/// holds when the earlier code returns.
#[derive(Serialize, Deserialize, Debug, Default)]
pub struct UnrelatedNames(Vec<[String; 2]>);

impl UnrelatedNames {
    /// Reads what the node has stored. An empty text has no pairs.
    pub fn parse(json: &str) -> Self {
        serde_json::from_str(json).unwrap_or_default()
    }

    pub fn add(&mut self, suspect: &SuspectedRename) {
        self.0.extend(suspect.pairs());
        self.0.drain(..self.0.len().saturating_sub(UNRELATED_PAIRS_MAX));
    }

    pub fn excuses(&self, suspect: &SuspectedRename) -> bool {
        suspect.pairs().iter().all(|pair| self.0.contains(pair))
    }
}

/// The most pairs that a node remembers, in about 100 KB. Each takes an edit and a command of the operator.
const UNRELATED_PAIRS_MAX: usize = 1_000;

/// A function type with one of its states, or with `None` for all of them.
pub type StoredName<'a> = (&'a str, Option<&'a str>);

impl SuspectedRename {
    /// The advice that follows [`text`](Self::text).
    pub const ADVICE: &str = "Its messages are kept.";
    /// The possible ends of the first of the three lines of a [`refusal`](Self::refusal).
    pub const HARMS: [&str; 2] =
        [", so it would start again from default values.", ", so it would read another item's values."];

    /// Whether the new code would leave stored values behind. It does not if the old name has none, or if it
    /// returns to names that all have values.
    pub fn loses_values(&self, mut has_values: impl FnMut(StoredName<'_>) -> bool) -> bool {
        has_values(self.former()) && !self.returns_to_values(has_values)
    }

    /// Whether all new names have values already. Those of a part cannot be told from the state's.
    pub fn returns_to_values(&self, has_values: impl FnMut(StoredName<'_>) -> bool) -> bool {
        self.part.is_none() && self.present().all(has_values)
    }

    /// Returns the old name with each new one, both in full and in sorted order.
    fn pairs(&self) -> Vec<[String; 2]> {
        let full = |(function_type, name): StoredName<'_>| format!("{function_type} {}", name.unwrap_or(""));
        let state = full(self.former());
        let (old, new): (_, Vec<_>) = match &self.part {
            None => (state, self.present().map(full).collect()),
            Some(RenamedPart::Attribute { old, new }) => {
                (format!("{state}.{old}"), new.iter().map(|new| format!("{state}.{new}")).collect())
            }
            Some(RenamedPart::Id { old, new }) => {
                (format!("{state} of {old}"), vec![format!("{state} of {new}")])
            }
            Some(RenamedPart::Position { old, new }) => {
                (format!("{state}[{old}]"), vec![format!("{state}[{new}]")])
            }
        };

        let sorted = |new: String| if old <= new { [old.clone(), new] } else { [new, old.clone()] };
        new.into_iter().map(sorted).collect()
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

    /// Tells the operator of a node that runs the new code which class waits, and what ends the wait. The
    /// text has no final full stop.
    pub fn text(&self) -> String {
        let harm =
            if self.has_moved() { "mixing up its values" } else { "starting again from default values" };
        format!(
            "{} waits instead of {harm}. {}. {} If so, {}. If not, run `fogfun state release {}`, which deletes \
             nothing",
            self.waiting_types(),
            self.finding,
            self.question(),
            self.remedy_on_node(),
            shell_quoted(&self.function_type)
        )
    }

    /// Tells the author of the new code what a node will do with it.
    pub fn forecast(&self) -> String {
        format!(
            "{}, so {} will wait. {} If so, {}",
            self.finding,
            self.waiting_types(),
            self.question(),
            self.remedy
        )
    }

    fn has_moved(&self) -> bool {
        matches!(self.part, Some(RenamedPart::Position { .. }))
    }

    fn question(&self) -> &'static str {
        if self.has_moved() { "Is it still the same value?" } else { "Is it a rename?" }
    }

    fn waiting_types(&self) -> String {
        match (&self.name, &self.moved_to) {
            (None, _) => self.new_names.join(", "),
            (Some(_), None) => self.function_type.clone(),
            (Some(_), Some(new)) => format!("{new}, and {} too,", self.function_type),
        }
    }

    /// A new name in the code would leave the messages behind that wait for a renamed class.
    fn remedy_on_node(&self) -> String {
        if self.name.is_some() {
            let load = if self.is_under_dev { "save the file" } else { "restart the node" };
            return format!("{}, and {load}", self.remedy);
        }

        let new = if let [only] = &self.new_names[..] { only } else { "NEW_TYPE" };
        let rename = Rename { function_type: self.function_type.clone(), name: None, to: new.to_owned() };
        format!("run `{}`", rename.migration().command())
    }

    /// Says why `install` and `deploy` refuse the new code. It advises no command, because the old code still
    /// runs, and would start again from default values after a `state rename`.
    pub fn refusal(&self) -> String {
        let steps = match self.part {
            Some(RenamedPart::Id { .. }) => {
                "first stop publishing the field, and then change the id and publish it again"
            }
            Some(RenamedPart::Position { .. }) => {
                "give it a new name together with its new position, and then its old name again"
            }
            Some(RenamedPart::Attribute { .. }) | None => {
                "first add the new one beside the old one, and then remove the old one"
            }
        };
        let Self { finding, remedy, .. } = self;
        let harm = Self::HARMS[usize::from(self.has_moved())];
        format!("{finding}{harm}\n{} If so, {remedy}.\nIf not, take two steps: {steps}.", self.question())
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

    #[test]
    fn a_status_is_read_with_the_renamed_part() {
        let part = Some(RenamedPart::Position { old: 0, new: 1 });
        let suspect = SuspectedRename { part, ..SuspectedRename::default() };
        let status =
            crate::admin::Status::from(serde_json::json!({ "node": { "suspected_renames": [suspect] } }));
        assert_eq!(status.node.suspected_renames, [suspect]);
    }

    #[test]
    fn names_that_were_released_are_unrelated_in_both_directions() {
        let suspect = |old: &str, new: &[&str]| SuspectedRename {
            name: Some(old.to_owned()),
            new_names: new.iter().map(|&name| name.to_owned()).collect(),
            ..SuspectedRename::default()
        };
        let mut unrelated = UnrelatedNames::parse("");
        unrelated.add(&suspect("motions", &["level"]));

        let unrelated = UnrelatedNames::parse(&serde_json::to_string(&unrelated).unwrap());
        assert!(unrelated.excuses(&suspect("motions", &["level"])));
        assert!(unrelated.excuses(&suspect("level", &["motions"])));
        assert!(!unrelated.excuses(&suspect("motions", &["level", "count"])));
    }
}
