//! Finds a function that uses one name for two kinds of state, such as a value and a table.
//!
//! Such states would share their storage: a value is stored like a table's entry with an empty key. Storage
//! does not record the kind, so each function object remembers the kinds that it has used.

use smol_str::SmolStr;

use crate::function::FunctionError;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StateKind {
    Value,
    Table,
    Buffer,
}

impl StateKind {
    fn type_name(self) -> &'static str {
        match self {
            Self::Value => "PersistedValue",
            Self::Table => "PersistedTable",
            Self::Buffer => "PersistedAppendingBuffer",
        }
    }
}

/// The kind of each state that a function object has used. The names are static, so they are few.
#[derive(Default, Debug)]
pub(super) struct StateKinds(Vec<(SmolStr, StateKind)>);

impl StateKinds {
    /// Notes that the function uses this state, and fails if it has used the name for another kind.
    #[inline]
    pub(super) fn note(&mut self, name: &SmolStr, kind: StateKind) -> Result<(), FunctionError> {
        // Fast path: names are static, so comparing their pointers is usually enough, and cheaper than
        // comparing text.
        let is_same = |known: &SmolStr| std::ptr::eq(known.as_str(), name.as_str());
        if self.0.iter().any(|(known, known_kind)| *known_kind == kind && is_same(known)) {
            return Ok(());
        }
        self.add(name, kind)
    }

    #[cold]
    fn add(&mut self, name: &SmolStr, kind: StateKind) -> Result<(), FunctionError> {
        if let Some((_, other)) = self.0.iter().find(|(known, other)| known == name && *other != kind) {
            return Err(FunctionError::new(format!(
                "a {} and a {} are both named `{name}`, so they would share their storage; rename one of them",
                other.type_name(),
                kind.type_name()
            )));
        }
        self.0.push((name.clone(), kind));
        Ok(())
    }
}
