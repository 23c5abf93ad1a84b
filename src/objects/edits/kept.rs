//! The declarations that a node keeps in its data directory.
//!
//! They describe the node's present code, which the commands and the live page need. But a class that waits
//! has not run with that code, so the next edit must be compared with what it had before. The key
//! `unconfirmed` has those earlier declarations by function type, and `null` for a type that is new.
//!
//! If the next edit removes such a new type again, its messages stay behind. The key `withdrawn` has the type
//! that should get them.

use std::collections::BTreeMap;

use fogfun_core::admin::SuspectedRename;
use serde_json::{Map, Value};

use super::DeclarationChange;
use super::suspects::could_replace;
use crate::declarations::{Declarations, DeclaredClass};

/// The key under which the kept declarations have the earlier form of each class that waits.
pub const UNCONFIRMED_KEY: &str = "unconfirmed";
const WITHDRAWN_KEY: &str = "withdrawn";

/// Reads kept declarations, with each class as it last ran.
pub(super) fn last_run(kept: &str) -> Result<Declarations, serde_json::Error> {
    let mut declarations = Declarations::parse(kept)?;
    for (function_type, class) in std::mem::take(&mut declarations.unconfirmed) {
        match class {
            Some(class) => declarations.classes.insert(function_type, class),
            None => declarations.classes.remove(&function_type),
        };
    }
    Ok(declarations)
}

impl DeclarationChange<'_> {
    /// Adds the earlier form of each class that waits to `now`, which are the new declarations as JSON.
    pub(super) fn to_keep(
        &self,
        now: &str,
        suspects: &[SuspectedRename],
    ) -> Result<String, serde_json::Error> {
        if suspects.is_empty() {
            return Ok(now.to_owned());
        }

        let mut unconfirmed = Map::new();
        for function_type in SuspectedRename::held_types(suspects) {
            let mut classes = self.before.classes.iter();
            let class = match classes.find(|(former, _)| self.present_type(former) == function_type.as_str())
            {
                Some((_, class)) => self.with_dataclasses(class)?,
                None => Value::Null,
            };
            unconfirmed.insert(function_type.to_string(), class);
        }

        let mut kept: Value = serde_json::from_str(now)?;
        kept[UNCONFIRMED_KEY] = unconfirmed.into();
        Ok(format!("{kept}\n"))
    }

    /// Adds to the declarations `to_keep` the types that have only waited, and are now gone.
    pub(super) fn with_withdrawn_types(
        &self,
        kept: &str,
        to_keep: String,
    ) -> Result<String, serde_json::Error> {
        let mut withdrawn = withdrawn_types(kept);
        let waiting: Declarations = serde_json::from_str(kept)?;
        for (new_type, new) in waiting.classes.iter().filter(|(it, _)| !self.before.classes.contains_key(*it))
        {
            // A class that still had the same inputs has its own copy of each record.
            let has_copies =
                |old: &str| waiting.classes.get(old).is_some_and(|it| !it.topics.is_disjoint(&new.topics));
            let mut classes = self.before.classes.iter();
            if let Some((old, _)) = classes.find(|(old, class)| could_replace(class, new) && !has_copies(old))
            {
                withdrawn.insert(new_type.clone(), old.clone());
            }
        }

        withdrawn
            .retain(|new, old| !self.now.classes.contains_key(new) && self.now.classes.contains_key(old));
        if withdrawn.is_empty() {
            return Ok(to_keep);
        }
        let mut declarations: Value = serde_json::from_str(&to_keep)?;
        declarations[WITHDRAWN_KEY] = serde_json::to_value(withdrawn)?;
        Ok(format!("{declarations}\n"))
    }

    fn with_dataclasses(&self, class: &DeclaredClass) -> Result<Value, serde_json::Error> {
        let mut value = serde_json::to_value(class)?;
        value["dataclasses"] = serde_json::to_value(self.dataclasses_of(class))?;
        Ok(value)
    }
}

/// Returns the kept declarations without the earlier form of the classes that none of `suspects` holds.
pub fn confirmed(kept: &str, suspects: &[SuspectedRename]) -> Result<String, serde_json::Error> {
    let mut declarations: Value = serde_json::from_str(kept)?;
    let Some(Value::Object(classes)) = declarations.get_mut(UNCONFIRMED_KEY) else {
        return Ok(kept.to_owned());
    };
    classes.retain(|function_type, _| suspects.iter().any(|suspect| suspect.holds(function_type)));
    Ok(format!("{declarations}\n"))
}

/// Returns each type that was gone before it ever ran, with the type that should get its messages.
pub fn withdrawn_types(kept: &str) -> BTreeMap<String, String> {
    let declarations: Value = serde_json::from_str(kept).unwrap_or_default();
    serde_json::from_value(declarations[WITHDRAWN_KEY].clone()).unwrap_or_default()
}

/// Merges two JSON declarations. A Rust object replaces a Python class of the same name, which is only a stub
/// for calls from Python.
pub fn joined(python: &str, rust: &str) -> String {
    let [mut joined, rust] =
        [python, rust].map(|text| serde_json::from_str::<Value>(text).unwrap_or_default());
    for (key, of_rust) in rust.as_object().into_iter().flatten() {
        match (joined.get_mut(key), of_rust.clone()) {
            (Some(Value::Object(entries)), Value::Object(more)) => entries.extend(more),
            (Some(Value::Array(items)), Value::Array(more)) => items.extend(more),
            _ => {}
        }
    }
    format!("{joined}\n")
}
