//! A validated migration: which states it applies to, and their new names.

use fogfun_core::admin::{Action, Migration, ended};
use fogfun_core::function::steps;
use fogfun_core::limits::STATE_NAME_BYTES_MAX;
use fogfun_core::state::migration::MigrationStage;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_core::wiring::RESERVED_NAMESPACE;

use super::windows;
use crate::instances::migration_pause::{EarlierMessagesLocation, MigrationPause, TypeRename};

/// The temporary function type under which messages wait while the rename of a state rewrites some of them.
const ASIDE: TypeName = TypeName::from_static("fogfun.rename/waiting");

pub(super) struct MigrationPlan {
    pub(super) action: Action,
    pub(super) source: StateScope,
    /// The new function type or state name of a rename; `None` for a count or a delete.
    pub(super) target: Option<StateScope>,
}

/// One state of a function type, or all its states.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct StateScope {
    pub(super) function_type: TypeName,
    pub(super) name: Option<String>,
}

impl MigrationPlan {
    /// Validates a migration and builds its plan. The error is a text for the operator.
    pub(super) fn new(migration: &Migration) -> Result<Self, String> {
        let source = StateScope::new(&migration.function_type, migration.name.as_deref())?;
        let target = match (&migration.action, &migration.name) {
            (Action::Rename { to, .. }, Some(_)) => {
                Some(StateScope::new(&migration.function_type, Some(to))?)
            }
            (Action::Rename { to, .. }, None) => Some(StateScope::new(to, None)?),
            (Action::Count | Action::Delete, _) => None,
        };
        if target.as_ref() == Some(&source) {
            return Err("the new name is the same as the old one".to_owned());
        }
        Ok(Self { action: migration.action.clone(), source, target })
    }

    /// The old and the new function type, if the migration renames a function type.
    pub(super) fn renaming(&self) -> Option<TypeRename> {
        let target = self.target.as_ref().filter(|target| target.name.is_none())?;
        Some(TypeRename { old: self.source.function_type.clone(), new: target.function_type.clone() })
    }

    /// The types between which a rename moves messages. If a state is renamed, its function's messages move
    /// to a temporary type and back.
    pub(super) fn mailboxes(&self) -> Option<TypeRename> {
        let target = self.target.as_ref()?;
        self.renaming().or_else(|| Some(TypeRename { old: ASIDE, new: target.function_type.clone() }))
    }

    /// If the renamed state holds time windows, and this message for `receiver` belongs to them, returns the
    /// message with the state's new name.
    pub(super) fn rename_windows(&self, receiver: &TypeName, message: &TypedValue) -> Option<TypedValue> {
        if *receiver != self.source.function_type {
            return None;
        }
        windows::renamed(message, self.source.name.as_deref()?, self.target.as_ref()?.name.as_deref()?)
    }

    /// Renames or deletes the state `name` in the content of `_ended`. Returns `None` if no object has it.
    pub(super) fn change_ended(&self, content: &[u8], name: &str) -> Option<Vec<u8>> {
        let new_name = self.target.as_ref().and_then(|target| target.name.as_deref());
        let mut changed = Vec::new();
        let mut is_found = false;
        for mut ended in ended::objects(content) {
            if let Some(value) = steps::take_state(&mut ended, name) {
                ended.states.extend(new_name.map(|new_name| (new_name.into(), value)));
                is_found = true;
            }
            for message in &mut ended.waiting {
                if let Some(renamed) = self.rename_windows(&self.source.function_type, message) {
                    *message = renamed;
                    is_found = true;
                }
            }
            changed.extend(ended.encode());
        }
        is_found.then_some(changed)
    }

    /// Which function types must not run during a stage of the migration; `None` if the migration only
    /// counts.
    pub(super) fn pause(&self, stage: MigrationStage) -> Option<MigrationPause> {
        if self.action == Action::Count {
            return None;
        }
        Some(match (self.mailboxes(), stage) {
            (None, _) => MigrationPause::Apart(vec![self.source.function_type.clone()]),
            (Some(TypeRename { old, new }), MigrationStage::Check) => MigrationPause::Apart(vec![old, new]),
            (Some(renaming), MigrationStage::Prepare) => {
                MigrationPause::Joined(renaming, EarlierMessagesLocation::Old)
            }
            (Some(renaming), MigrationStage::Move) => {
                MigrationPause::Joined(renaming, EarlierMessagesLocation::New)
            }
        })
    }
}

impl StateScope {
    fn new(function_type: &str, name: Option<&str>) -> Result<Self, String> {
        let function_type = TypeName::parse(function_type).map_err(|error| error.to_string())?;
        if function_type.namespace() == RESERVED_NAMESPACE {
            return Err(format!("the namespace `{RESERVED_NAMESPACE}` is reserved for FogFun"));
        }
        if name.is_some_and(|name| name.is_empty() || name.len() > STATE_NAME_BYTES_MAX) {
            return Err(format!("a state's name must have 1 to {STATE_NAME_BYTES_MAX} bytes"));
        }
        Ok(Self { function_type, name: name.map(str::to_owned) })
    }

    /// Translates a state's `name` from the other scope of a rename to this scope.
    pub(super) fn name_for<'a>(&'a self, name: &'a str) -> &'a str {
        self.name.as_deref().unwrap_or(name)
    }
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::ended::Ended;
    use fogfun_core::function::WINDOWS_TYPENAME;

    use super::*;

    #[test]
    fn a_rename_reaches_the_windows_that_wait_in_an_ended_object() {
        let window = |state: &str| {
            let json = format!(r#"{{"windows":"{state}","closed":{{"start":0}}}}"#);
            TypedValue::new(WINDOWS_TYPENAME, json.into_bytes())
        };
        let ended = Ended { name: "1-2".to_owned(), waiting: vec![window("hours")], ..Ended::default() };
        let action = Action::Rename { to: "slots".to_owned(), replace: false };
        let migration = Migration { function_type: "a/f".to_owned(), name: Some("hours".to_owned()), action };

        let changed = MigrationPlan::new(&migration).unwrap().change_ended(&ended.encode(), "hours").unwrap();
        let (changed, _) = Ended::decode(&changed).unwrap();
        let json: serde_json::Value = serde_json::from_slice(changed.waiting[0].bytes()).unwrap();
        assert_eq!(json["windows"], "slots");
    }
}
