//! What an application of Python classes or Rust objects reports about its own code, and the declarations
//! (classes, fields, methods) that a node stores to detect later edits.
//!
//! The application prints its generated YAML documents, and then its declarations and warnings as a last line
//! of JSON. Python does that in a process of its own, and a program in Rust has the same text built in.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use fogfun_core::admin::SuspectedRename;
use fogfun_core::admin::objects::Declarations;
use fogfun_disk::files::{PathError, create_directory, read_generated, replace_file, sync_directory};
use fogfun_module::REVIEW_MARK;
use fogfun_objects::edits;
use serde::Deserialize;

/// What an application of classes or objects reports about its own code. Each finding is a complete message
/// for the user, with its source line and a remedy.
#[derive(Deserialize, Default, Debug, Clone)]
#[serde(default)]
pub(crate) struct Review {
    /// The documents that the application adds to its module.
    #[serde(skip)]
    pub(crate) wiring: String,
    /// The application's classes, fields, methods and their types, as JSON. They are stored, to be compared
    /// with the code after the next edit.
    pub(crate) declarations: Option<String>,
    /// Mistakes that fail `check` but only make a node warn, such as a method whose input never reaches it.
    pub(crate) unserved: Vec<String>,
    /// Warnings about what the code changes since the stored declarations will do to the stored data.
    pub(crate) changes: Vec<String>,
    /// Those of `changes` for which the alarm of a node has other advice.
    #[serde(skip)]
    pub(crate) superseded: Vec<String>,
    /// The stored names that seem renamed since the stored declarations.
    #[serde(skip)]
    pub(crate) suspects: Vec<SuspectedRename>,
    /// The declarations, with the earlier form of the classes that `suspects` hold.
    #[serde(skip)]
    pub(crate) with_held_classes: Option<String>,
    /// Further warnings about the code, such as those about unused values.
    pub(crate) unused_values: Vec<String>,
    /// Pairs of egress id and topic, for topics with placeholders that the code fills from keyword arguments
    /// when it sends. The generated module documents do not contain these topics.
    pub(crate) topics: Vec<(String, String)>,
}

impl Review {
    /// Splits an application's output into its module documents and the findings in its last line. An older
    /// Python module prints no findings.
    pub(crate) fn parse(printed: &str) -> Result<Self, serde_json::Error> {
        let Some((wiring, findings)) = printed.rsplit_once(REVIEW_MARK) else {
            return Ok(Self { wiring: printed.to_owned(), ..Self::default() });
        };
        Ok(Self { wiring: format!("{wiring}\n"), ..serde_json::from_str(findings)? })
    }

    /// The findings that are only warnings.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &String> {
        self.changes.iter().chain(&self.unused_values)
    }

    /// The warnings that a node logs if it holds the classes whose state seems renamed.
    pub(crate) fn warnings_of_node(&self) -> impl Iterator<Item = &String> {
        self.warnings().filter(|warning| !self.superseded.contains(warning))
    }

    /// The declarations that a node must store if it holds the classes whose state seems renamed.
    pub(crate) fn declarations_of_node(&self) -> Option<&str> {
        self.with_held_classes.as_deref().or(self.declarations.as_deref())
    }

    /// Merges the findings and declarations of the Rust objects into those of the Python application.
    /// `wiring` is not changed.
    pub(crate) fn add(&mut self, objects: Self) {
        self.declarations = match (self.declarations.take(), objects.declarations) {
            (Some(python), Some(rust)) => Some(edits::joined(&python, &rust)),
            (python, rust) => python.or(rust),
        };
        self.unserved.extend(objects.unserved);
        self.unused_values.extend(objects.unused_values);
        self.topics.extend(objects.topics);
    }

    /// Compares the code with the declarations that are kept in `data`, and allows for the module's renames.
    pub(crate) fn compare(&mut self, data: &Path, renames: &[BTreeMap<String, String>]) {
        let Some(now) = &self.declarations else { return };
        let compared = match kept_declarations(data) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return,
            before => before.and_then(|before| Ok(edits::compare(&before, now, renames)?)),
        };
        match compared {
            Ok(comparison) => {
                self.changes.extend(comparison.warnings);
                self.superseded = comparison.superseded;
                self.suspects = comparison.suspects;
                self.with_held_classes = Some(comparison.to_keep);
            }
            // A damaged file must not keep the application from starting.
            Err(error) => {
                let path = data.join(Declarations::FILE_NAME);
                let what = format!("cannot compare the code with {}", path.display());
                self.changes.push(format!(
                    "{what}, so check yourself that stored fields still fit the code: {error}"
                ));
            }
        }
    }
}

/// Returns the declarations of the code that last ran on `data`.
pub(crate) fn kept_declarations(data: &Path) -> io::Result<String> {
    read_generated(&data.join(Declarations::FILE_NAME))
}

/// Stores the declarations of the code that runs on `data`, for a comparison with the next edit.
pub(crate) fn keep_declarations(data: &Path, declarations: &str) -> Result<(), PathError> {
    keep_file(data, Declarations::FILE_NAME, declarations)
}

pub(crate) fn keep_file(data: &Path, name: &str, text: &str) -> Result<(), PathError> {
    let path = data.join(name);
    if read_generated(&path).is_ok_and(|before| before == text) {
        return Ok(());
    }
    create_directory(data)
        .and_then(|()| replace_file(&path, text))
        .and_then(|()| sync_directory(data))
        .map_err(PathError::at(data))
}
