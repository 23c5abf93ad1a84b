//! The list of a class's objects: its question, its order, and the evaluation that finds its rows.
//!
//! An object asks the built-in function [`LIST_TYPE`] under its own id, as it would ask another object. The
//! worker and both test harnesses answer with a [`ListScan`], so they cannot disagree.
//!
//! docs/internals/protocols/lists.md has the protocol.

mod scan;
mod selection;
mod sort_key;

pub use scan::{ListError, ListScan};
pub use selection::{Condition, Operator, SelectedField, Selection};
pub use sort_key::SortKey;

use crate::value::TypeName;

/// The function type that answers the question for a list.
pub const LIST_TYPE: TypeName = TypeName::from_static("fogfun/all");

/// The name of the column that has an object's id.
pub const ID_COLUMN: &str = "id";

#[cfg(test)]
mod tests;
