//! Updates an application's stored class declarations after `state rename` and `state delete --all-ids`.
//!
//! `check` warns of a class or a field that is in the stored declarations but not in the code. After one of
//! these commands, no state is left under that name, so the warning must stop. The declarations are keyed by
//! function type and state name.

use std::error::Error;
use std::path::Path;

use fogfun_core::admin::Migration;
use fogfun_core::admin::objects::Declarations;
use fogfun_disk::files::{become_owner, lock_for_replacing};
use fogfun_objects::edits::UNCONFIRMED_KEY;
use serde_json::{Map, Value};

use crate::cli::print_error;
use crate::loading::review::{keep_declarations, kept_declarations};

/// Renames or removes the migrated class or field in the declarations that are stored in `data`, so that
/// `check` stops warning of it. Call it once no state is left under the old name.
pub(crate) fn follow(data: &Path, migration: &Migration) {
    if let Err(error) = rewrite(data, migration) {
        print_error(&format!(
            "warning: `check` may still warn about the old name of the function type or state, because the \
             stored declarations cannot be updated: {error}"
        ));
    }
}

fn rewrite(data: &Path, migration: &Migration) -> Result<(), Box<dyn Error>> {
    // A node edits the file too, when the migration releases a class.
    let _lock = lock_for_replacing(&data.join(Declarations::FILE_NAME));

    // Only applications of Python classes or Rust objects have stored declarations.
    let Ok(text) = kept_declarations(data) else { return Ok(()) };
    let mut declarations: Value = serde_json::from_str(&text)?;
    for key in ["classes", UNCONFIRMED_KEY] {
        if let Some(Value::Object(classes)) = declarations.get_mut(key) {
            apply(migration, classes);
        }
    }
    become_owner(data)?;
    Ok(keep_declarations(data, &format!("{declarations}\n"))?)
}

fn apply(migration: &Migration, classes: &mut Map<String, Value>) {
    let Some(name) = &migration.name else {
        return move_entry(classes, &migration.function_type, migration);
    };
    let Some(class) = classes.get_mut(&migration.function_type) else { return };
    for part in ["fields", "windows", "window_types", "reducers", "tables"] {
        if let Some(Value::Object(states)) = class.get_mut(part) {
            move_entry(states, name, migration);
        }
    }
}

/// Removes the declaration `name`. After a rename it is inserted under the new name, so that `check` still
/// notices a change of its type.
fn move_entry(entries: &mut Map<String, Value>, name: &str, migration: &Migration) {
    if let Some(entry) = entries.remove(name)
        && let Some(rename) = migration.rename()
        && entries.get(&rename.to).is_none_or(Value::is_null)
    {
        entries.insert(rename.to, entry);
    }
}
