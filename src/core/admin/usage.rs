//! Which states are stored, and which of them no function uses.

use serde::{Deserialize, Serialize};

/// Counts the ids that have a state of this name. Without a name, it counts those with any state of the
/// function type.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct StoredStates {
    pub function_type: String,
    pub name: Option<String>,
    pub ids: u64,
}

/// Stored states that no function reads.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct UnusedStates {
    pub function_type: String,
    /// The name of the stored state that the function does not declare. `None` if there is no such function.
    pub name: Option<String>,
    pub ids: u64,
    /// The program that reported the state or function as unknown. `None` if the module does not bind the
    /// type.
    pub program: Option<String>,
}

impl UnusedStates {
    /// Describes the unused states for the operator, in a sentence without a full stop.
    pub fn text(&self) -> String {
        let function_type = &self.function_type;
        let ids = if self.ids == 1 { "1 id has".to_owned() } else { format!("{} ids have", self.ids) };
        let owner = self.program.as_ref().map_or_else(|| "the module".to_owned(), |it| format!("`{it}`"));
        match &self.name {
            Some(name) => {
                format!("{ids} the state `{name}` of {function_type}, which {owner} does not declare")
            }
            None => format!("{ids} states of {function_type}, and {owner} has no such function"),
        }
    }
}
