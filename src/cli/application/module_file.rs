//! Completes a module with the ingresses and egresses of its Python application, which is imported for that.

use std::path::Path;

use super::wiring;
use super::wiring::WiringDiscoveryError;
use crate::cli::{Failure, print_error};
use crate::loading::module_file::ModuleFile;
use crate::loading::review::{self, Review};

impl ModuleFile {
    /// Imports the Python application, and returns its wiring: the ingresses and egresses that it declares.
    /// The text is empty if the module has no Python application.
    pub(crate) fn ask(&self) -> Result<String, Failure> {
        Ok(self.import(&[]).map_err(|error| self.explain(&error))?.wiring)
    }

    /// Imports the application, and compares it with the code that last ran on `data`.
    pub(crate) fn review(&self, data: &Path) -> Result<Review, Failure> {
        self.review_with(data, &[])
    }

    /// Like [`review`](Self::review), with further variables in the application's environment.
    pub(crate) fn review_with(&self, data: &Path, variables: &[(String, String)]) -> Result<Review, Failure> {
        Ok(self.complete(self.import(variables).map_err(|error| self.explain(&error))?, data))
    }

    /// Like [`review`](Self::review), but falls back to the last wiring stored in `data` if the application
    /// does not start.
    pub(crate) fn review_or_recall(&self, data: &Path) -> Result<Review, Failure> {
        let error = match self.import(&[]) {
            Ok(review) => return Ok(self.complete(review, data)),
            Err(error) => error,
        };
        let why = self.explain(&error);
        match wiring::kept(data) {
            Ok(kept) if !matches!(error, WiringDiscoveryError::UnderSudo) => {
                print_error(&why);
                log::warn!(
                    "the node uses the ingresses and egresses of its last start, and stores incoming \
                     records. Fix the application: the node keeps trying to start it. Restart the node only \
                     if you have also changed its classes, topics, schedules or outputs"
                );
                Ok(Review { wiring: kept, ..Review::default() })
            }
            _ => Err(why.into()),
        }
    }

    /// Returns the Python application's ingresses and egresses as they were stored in `data` at the node's
    /// last start. It runs no Python code.
    pub(crate) fn recall(&self, data: &Path) -> Result<String, Failure> {
        Ok(if self.app.is_some() { wiring::kept(data)? } else { String::new() })
    }

    fn import(&self, variables: &[(String, String)]) -> Result<Review, WiringDiscoveryError> {
        let Some(app) = &self.app else { return Ok(Review::default()) };
        wiring::ask(Path::new(&self.name).parent().unwrap_or(Path::new("")), &app.file, variables)
    }

    fn explain(&self, error: &WiringDiscoveryError) -> String {
        format!("{} {error}", self.app.as_ref().map_or(&self.name, |app| &app.file))
    }
}

/// Stores the declarations of the code that runs on `data`. If that fails, only the warnings about the next
/// edit are lost.
pub(crate) fn keep_declarations(data: &Path, declarations: Option<&str>) {
    if let Some(declarations) = declarations
        && let Err(error) = review::keep_declarations(data, declarations)
    {
        print_error(&format!(
            "warning: cannot store the code's declarations, so `check` will not see what the next edit \
             changes: {error}"
        ));
    }
}
