//! Prints the warnings about an application's code at each reload, and stores its declarations (classes,
//! fields and methods) for comparison with the next edit.
//!
//! If an edit endangers stored data, the stored declarations are not replaced until `dev` exits. So the
//! warning is repeated at each save and in `check`, and disappears as soon as the code is fixed.

use std::path::Path;

use crate::cli::module_file::keep_declarations;
use crate::cli::print_error;
use crate::loading::review::Review;

#[derive(Default)]
pub(super) struct DeclarationTracker {
    /// The running code's report on itself, while its declarations (classes, fields and methods) are not yet
    /// stored in the data directory.
    unkept: Option<Review>,
    /// The declarations of the running code, as JSON. Empty for an application without classes.
    running: String,
}

impl DeclarationTracker {
    /// Prints the warnings about newly loaded code, and remembers its declarations for storing later.
    pub(super) fn on_load(&mut self, review: Review) {
        for finding in review.unserved.iter().chain(review.warnings()) {
            print_error(&format!("warning: {finding}"));
        }
        self.running = review.declarations.clone().unwrap_or_default();
        self.unkept = Some(review);
    }

    /// Returns the declarations of the running code. The stored ones may be those of an earlier edit.
    pub(super) fn declarations(&self) -> &str {
        &self.running
    }

    /// Stores the code's declarations in `data` once the node runs, unless an edit endangers stored data.
    pub(super) fn on_running(&mut self, data: &Path) {
        if let Some(review) = self.unkept.take_if(|review| review.changes.is_empty()) {
            keep_declarations(data, review.declarations.as_deref());
        }
    }

    /// Stores the last code's declarations in `data` when `dev` exits, even if an edit endangers stored data.
    pub(super) fn on_end(&mut self, data: &Path) {
        if let Some(review) = self.unkept.take() {
            keep_declarations(data, review.declarations.as_deref());
        }
    }
}
